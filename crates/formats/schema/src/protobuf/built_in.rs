//! The built-in `.proto` files, which a schema can import without a schema reference.

use std::sync::LazyLock;

use prost_reflect::DescriptorPool;

use super::tree::{ElementBudget, File};
use super::{descriptor, parser};

/// The `google/protobuf` files that are up to date in `prost-reflect`.
const WELL_KNOWN: [&str; 8] = [
    "any",
    "duration",
    "empty",
    "field_mask",
    "source_context",
    "struct",
    "timestamp",
    "wrappers",
];

/// Copies of the files that are outdated in `prost-reflect`. Each states its origin.
const VENDORED_FILES: [(&str, &str); 3] = [
    ("api", include_str!("built_in/api.proto")),
    ("descriptor", include_str!("built_in/descriptor.proto")),
    ("type", include_str!("built_in/type.proto")),
];

/// Files that only declare code generation features. Their content is not needed.
const LANGUAGE_FEATURES: [&str; 3] = ["cpp_features", "go_features", "java_features"];

/// The other built-in files as (path without `.proto`, content). The directory is the package.
const INLINE_FILES: [(&str, &str); 19] = [
    (
        "confluent/meta",
        "message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; repeated Rule rules = 4; }
         message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
         extend google.protobuf.FileOptions { .confluent.Meta file_meta = 1088; }
         extend google.protobuf.MessageOptions { .confluent.Meta message_meta = 1088; }
         extend google.protobuf.FieldOptions { .confluent.Meta field_meta = 1088; }
         extend google.protobuf.EnumOptions { .confluent.Meta enum_meta = 1088; }
         extend google.protobuf.EnumValueOptions { .confluent.Meta enum_value_meta = 1088; }",
    ),
    ("confluent/type/decimal", "message Decimal { bytes value = 1; uint32 precision = 2; int32 \
                                scale = 3; }"),
    ("confluent/type/variant", "message Variant { bytes metadata = 1; bytes value = 2; }"),
    (
        "google/type/calendar_period",
        "enum CalendarPeriod {
           CALENDAR_PERIOD_UNSPECIFIED = 0; DAY = 1; WEEK = 2; FORTNIGHT = 3; MONTH = 4; QUARTER = 5; HALF = 6; YEAR = 7; }",
    ),
    ("google/type/color", "message Color { float red = 1; float green = 2; float blue = 3; \
                           google.protobuf.FloatValue alpha = 4; }"),
    ("google/type/date", "message Date { int32 year = 1; int32 month = 2; int32 day = 3; }"),
    (
        "google/type/datetime",
        "message DateTime {
           int32 year = 1; int32 month = 2; int32 day = 3; int32 hours = 4; int32 minutes = 5; int32 seconds = 6; int32 nanos = 7;
           oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; } }
         message TimeZone { string id = 1; string version = 2; }",
    ),
    (
        "google/type/dayofweek",
        "enum DayOfWeek {
           DAY_OF_WEEK_UNSPECIFIED = 0; MONDAY = 1; TUESDAY = 2; WEDNESDAY = 3; THURSDAY = 4; FRIDAY = 5; SATURDAY = 6; SUNDAY = 7; }",
    ),
    ("google/type/decimal", "message Decimal { string value = 1; }"),
    ("google/type/expr", "message Expr { string expression = 1; string title = 2; string \
                          description = 3; string location = 4; }"),
    ("google/type/fraction", "message Fraction { int64 numerator = 1; int64 denominator = 2; }"),
    ("google/type/interval", "message Interval { google.protobuf.Timestamp start_time = 1; \
                              google.protobuf.Timestamp end_time = 2; }"),
    ("google/type/latlng", "message LatLng { double latitude = 1; double longitude = 2; }"),
    ("google/type/money", "message Money { string currency_code = 1; int64 units = 2; int32 nanos \
                           = 3; }"),
    (
        "google/type/month",
        "enum Month {
           MONTH_UNSPECIFIED = 0; JANUARY = 1; FEBRUARY = 2; MARCH = 3; APRIL = 4; MAY = 5; JUNE = 6; JULY = 7; AUGUST = 8;
           SEPTEMBER = 9; OCTOBER = 10; NOVEMBER = 11; DECEMBER = 12; }",
    ),
    (
        "google/type/phone_number",
        "message PhoneNumber {
           message ShortCode { string region_code = 1; string number = 2; }
           oneof kind { string e164_number = 1; ShortCode short_code = 2; } string extension = 3; }",
    ),
    (
        "google/type/postal_address",
        "message PostalAddress {
           int32 revision = 1; string region_code = 2; string language_code = 3; string postal_code = 4; string sorting_code = 5;
           string administrative_area = 6; string locality = 7; string sublocality = 8; repeated string address_lines = 9;
           repeated string recipients = 10; string organization = 11; }",
    ),
    ("google/type/quaternion", "message Quaternion { double x = 1; double y = 2; double z = 3; \
                                double w = 4; }"),
    ("google/type/timeofday", "message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 \
                               seconds = 3; int32 nanos = 4; }"),
];

pub fn is_built_in(import: &str) -> bool {
    import
        .strip_suffix(".proto")
        .is_some_and(|stem| match stem.strip_prefix("google/protobuf/") {
            Some(name) => {
                WELL_KNOWN.contains(&name)
                    || LANGUAGE_FEATURES.contains(&name)
                    || VENDORED_FILES.iter().any(|copied| copied.0 == name)
            }
            None => INLINE_FILES.iter().any(|declared| declared.0 == stem),
        })
}

pub(super) fn files() -> &'static [(String, File)] {
    static FILES: LazyLock<Vec<(String, File)>> = LazyLock::new(|| {
        let pool = DescriptorPool::global();
        let well_known = WELL_KNOWN.iter().map(|name| {
            let path = format!("google/protobuf/{name}.proto");
            let bytes = pool
                .get_file_by_name(&path)
                .expect("the global pool has the well-known types")
                .encode_to_vec();
            (
                path,
                descriptor::read(&bytes, &mut ElementBudget::default()),
            )
        });

        let copied = VENDORED_FILES.iter().map(|(name, text)| {
            (
                format!("google/protobuf/{name}.proto"),
                parser::parse(text, &mut ElementBudget::default()),
            )
        });

        let declared = INLINE_FILES.iter().map(|(stem, declarations)| {
            let package = stem
                .rsplit_once('/')
                .map_or("", |(directory, _)| directory)
                .replace('/', ".");
            let text = format!("syntax = \"proto3\"; package {package}; {declarations}");
            (
                format!("{stem}.proto"),
                parser::parse(&text, &mut ElementBudget::default()),
            )
        });

        well_known
            .chain(copied)
            .chain(declared)
            .map(|(path, file)| (path, file.expect("a built-in file is valid")))
            .collect()
    });

    &FILES
}
