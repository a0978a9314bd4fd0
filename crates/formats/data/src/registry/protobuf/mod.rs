//! Protobuf. `text` generates a schema from a Connect schema, and `types` does the reverse.
//! `reading` and `writing` convert the values of records, whose wire format is implemented in
//! `ottla_schema`.

pub(super) mod plan;
mod reading;
#[cfg(test)]
mod tests;
pub(super) mod text;
mod types;
mod writing;

use jiff::civil::{Date, date};

const EPOCH: Date = date(1970, 1, 1);

// Connect schema parameters that preserve Protobuf metadata.
const ENUM: &str = "io.confluent.connect.protobuf.Enum";
const TAG: &str = "io.confluent.connect.protobuf.Tag";
const TYPE: &str = "io.confluent.connect.protobuf.Type";
const UNION: &str = "io.confluent.connect.protobuf.Union.";
const PRECISION: &str = "connect.decimal.precision";

const DECIMAL: &str = "confluent.type.Decimal";
const DATE: &str = "google.type.Date";
const TIME: &str = "google.type.TimeOfDay";
const TIMESTAMP: &str = "google.protobuf.Timestamp";
/// Maps each scalar type to its `google.protobuf` wrapper message.
const WRAPPERS: [(&str, &str); 9] = [
    ("double", "DoubleValue"),
    ("float", "FloatValue"),
    ("int64", "Int64Value"),
    ("uint64", "UInt64Value"),
    ("int32", "Int32Value"),
    ("uint32", "UInt32Value"),
    ("bool", "BoolValue"),
    ("string", "StringValue"),
    ("bytes", "BytesValue"),
];
