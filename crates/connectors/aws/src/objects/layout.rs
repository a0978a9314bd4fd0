//! Builds object names: `TOPICS.DIR/TOPIC/FOLDER/TOPIC+PARTITION+OFFSET.EXTENSION`.
//!
//! Invariant: text from a record never spans more than one path segment.

use std::fmt::Write;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use ottla_connect_api::{Config, ConnectError, Data, Result, SinkRecord, TopicPartition, Value};
use ottla_connector_kit::bad_records::{missing_field, shape_error};
use ottla_connector_kit::keys::{ConfigResult, problem};
use ottla_java::time::{DateTimeFormatter, Temporal, ZoneId};

/// The usual file name limit of file systems.
const MAX_SEGMENT_BYTES: usize = 255;
/// S3 allows 1,024 bytes, of which the last segment may take 300.
const MAX_FOLDER_BYTES: usize = 700;
const HOUR_MS: i64 = 3_600_000;

enum Partitioner {
    Default,
    Fields(Vec<String>),
    Time {
        duration_ms: i64,
        format: DateTimeFormatter,
    },
}

enum TimestampExtractor {
    Wallclock,
    Record,
    Field(String),
}

pub(super) struct Layout {
    topics_dir: String,
    partitioner: Partitioner,
    extractor: TimestampExtractor,
    zone: TimeZone,
    delimiter: String,
    offset_digits: usize,
    extension: String,
}

pub(super) fn simple_name(class: &str) -> &str {
    class.rsplit(['.', '$']).next().unwrap_or(class)
}

impl Layout {
    pub(super) fn new(config: &Config, extension: String) -> ConfigResult<Layout> {
        let by_time = |duration_ms: i64, pattern: &str| {
            let format = joda_format(pattern, config.string("locale"))
                .map_err(|reason| problem("path.format", &reason))?;
            // Format a sample time, to reject a bad pattern before the first record.
            path(&format, 0, &ZoneId::UTC).map_err(|reason| problem("path.format", &reason))?;
            Ok(Partitioner::Time {
                duration_ms,
                format,
            })
        };

        let fields = config.list("partition.field.name");
        let duration_ms = config.integer("partition.duration.ms");
        let partitioner = match simple_name(config.string("partitioner.class")) {
            "DefaultPartitioner" => Partitioner::Default,
            "FieldPartitioner" if fields.is_empty() => {
                return Err(problem("partition.field.name", "FieldPartitioner needs it"));
            }
            "FieldPartitioner" => Partitioner::Fields(fields.to_vec()),
            "TimeBasedPartitioner" if duration_ms < 1 => {
                return Err(problem(
                    "partition.duration.ms",
                    "TimeBasedPartitioner needs it",
                ));
            }
            "TimeBasedPartitioner" => by_time(
                duration_ms,
                config
                    .optional("path.format")
                    .ok_or_else(|| problem("path.format", "it is empty"))?,
            )?,
            "DailyPartitioner" => by_time(24 * HOUR_MS, "'year'=YYYY/'month'=MM/'day'=dd")?,
            "HourlyPartitioner" => by_time(HOUR_MS, "'year'=YYYY/'month'=MM/'day'=dd/'hour'=HH")?,
            _ => {
                const KNOWN: &str = "expected DefaultPartitioner, FieldPartitioner, \
                                     TimeBasedPartitioner, DailyPartitioner or HourlyPartitioner";
                return Err(problem("partitioner.class", KNOWN));
            }
        };

        let extractor = match simple_name(config.string("timestamp.extractor"))
            .trim_end_matches("TimestampExtractor")
        {
            "Wallclock" => TimestampExtractor::Wallclock,
            "Record" => TimestampExtractor::Record,
            "RecordField" => TimestampExtractor::Field(config.string("timestamp.field").to_owned()),
            _ => {
                return Err(problem(
                    "timestamp.extractor",
                    "expected Wallclock, Record or RecordField",
                ));
            }
        };

        let zone = config
            .optional("timezone")
            .map_or(Ok(TimeZone::UTC), TimeZone::get);
        let delimiter = config.string("file.delim").to_owned();

        // Without a delimiter, topic `a` partition 11 would collide with topic `a1` partition 1.
        if delimiter.is_empty()
            || delimiter.contains(|character: char| character == '/' || character.is_ascii_digit())
        {
            return Err(problem(
                "file.delim",
                "expected text without digits and slashes",
            ));
        }

        if extension.contains('/') {
            return Err(problem(
                "format.bytearray.extension",
                "it must not have a slash",
            ));
        }

        Ok(Layout {
            topics_dir: normalize_path(config.string("topics.dir"))
                .map_err(|reason| problem("topics.dir", reason))?,
            partitioner,
            extractor,
            zone: zone
                .map_err(|_| problem("timezone", "expected a zone such as UTC or Europe/Berlin"))?,
            delimiter,
            offset_digits: config.count("filename.offset.zero.pad.width"),
            extension,
        })
    }

    pub(super) fn is_time_based(&self) -> bool {
        matches!(self.partitioner, Partitioner::Time { .. })
    }

    pub(super) fn uses_wallclock(&self) -> bool {
        matches!(self.extractor, TimestampExtractor::Wallclock)
    }

    /// Returns the time that `timestamp.extractor` gives a record.
    pub(super) fn time_of(&self, given: &SinkRecord, now_ms: i64) -> Result<i64> {
        match &self.extractor {
            TimestampExtractor::Wallclock => Ok(now_ms),
            TimestampExtractor::Record => given
                .record
                .timestamp
                .ok_or_else(|| ConnectError::data("the record has no timestamp")),
            TimestampExtractor::Field(name) => {
                let not_a_time = || {
                    format!("the field {name} holds neither milliseconds nor a time of ISO 8601")
                };
                let time_ms = match field(&given.record.value, name)? {
                    Value::Timestamp(ms) => Some(*ms),
                    Value::Date(days) => Some(i64::from(*days) * 24 * HOUR_MS),
                    Value::String(text) => self.parse_time(text),
                    Value::Null => None,
                    value => Some(
                        value
                            .as_i64()
                            .ok_or_else(|| shape_error(&given.record.value, not_a_time()))?,
                    ),
                };
                time_ms.ok_or_else(|| ConnectError::data(not_a_time()))
            }
        }
    }

    fn parse_time(&self, text: &str) -> Option<i64> {
        let local = || {
            Some(
                text.parse::<jiff::civil::DateTime>()
                    .ok()?
                    .to_zoned_datetime(self.zone.clone())
                    .ok()?
                    .timestamp(),
            )
        };
        text.parse::<Timestamp>()
            .ok()
            .or_else(local)
            .map(Timestamp::as_millisecond)
    }

    pub(super) fn folder(&self, given: &SinkRecord, time_ms: i64) -> Result<String> {
        let mut folder = format!(
            "{}/{}",
            self.topics_dir,
            escape_segment(&given.record.topic)
        );

        match &self.partitioner {
            Partitioner::Default => {
                _ = write!(folder, "/partition={}", given.origin.partition.partition)
            }
            Partitioner::Fields(names) => {
                for name in names {
                    let value = field(&given.record.value, name)?;
                    if !matches!(value, Value::String(_) | Value::Boolean(_) | Value::Null)
                        && value.as_i64().is_none()
                    {
                        return Err(shape_error(
                            &given.record.value,
                            format!(
                                "the field {name} is neither a string, an integer nor a boolean"
                            ),
                        ));
                    }
                    _ = write!(folder, "/{}", escape_segment(&format!("{name}={value}")));
                }
            }
            Partitioner::Time {
                duration_ms,
                format,
            } => {
                let start = self.period(time_ms, *duration_ms).ok_or_else(|| {
                    ConnectError::data(format!("the time {time_ms} is out of range"))
                })?;
                folder += "/";
                folder += &path(
                    format,
                    start.timestamp().as_millisecond(),
                    &self.zone.clone().into(),
                )
                .map_err(ConnectError::data)?;
            }
        }

        if folder.len() > MAX_FOLDER_BYTES
            || folder
                .split('/')
                .any(|segment| segment.len() > MAX_SEGMENT_BYTES)
        {
            return Err(ConnectError::data("the record's folder name is too long"));
        }

        // An empty `topics.dir` has left a leading slash.
        Ok(if self.topics_dir.is_empty() {
            folder.split_off(1)
        } else {
            folder
        })
    }

    /// Returns the start of the period that contains `time_ms`, in the configured time zone.
    fn period(&self, time_ms: i64, duration_ms: i64) -> Option<jiff::ZonedDateTime> {
        let time = Timestamp::from_millisecond(time_ms).ok()?;
        let local_ms = time_ms + i64::from(self.zone.to_offset(time).seconds()) * 1000;
        let start =
            Timestamp::from_millisecond(local_ms.checked_sub(local_ms.rem_euclid(duration_ms))?)
                .ok()?;
        TimeZone::UTC
            .to_datetime(start)
            .to_zoned_datetime(self.zone.clone())
            .ok()
    }

    /// Returns the first multiple of an interval after `now_ms`, counted from the zone's midnight.
    pub(super) fn next_rotation_ms(&self, now_ms: i64, interval_ms: i64) -> i64 {
        let midnight_ms = self
            .period(now_ms, 24 * HOUR_MS)
            .map_or(now_ms, |start| start.timestamp().as_millisecond());
        let next_ms =
            (now_ms - (now_ms - midnight_ms).rem_euclid(interval_ms)).saturating_add(interval_ms);
        let next_day_ms = self
            .period(midnight_ms + 36 * HOUR_MS, 24 * HOUR_MS)
            .map(|start| start.timestamp().as_millisecond());
        next_day_ms
            .filter(|_| interval_ms <= 24 * HOUR_MS)
            .map_or(next_ms, |next_day_ms| next_ms.min(next_day_ms))
    }

    /// Uses the original topic name, because the offsets belong to that topic.
    pub(super) fn name(&self, folder: &str, partition: &TopicPartition, offset: i64) -> String {
        let Layout {
            delimiter,
            offset_digits,
            extension,
            ..
        } = self;
        format!(
            "{folder}/{}{delimiter}{}{delimiter}{offset:0offset_digits$}{extension}",
            escape_segment(&partition.topic),
            partition.partition
        )
    }
}

fn field<'a>(data: &'a Data, name: &str) -> Result<&'a Value> {
    let value = &data.value;
    let found = value
        .get(name)
        .or_else(|| name.split('.').try_fold(value, Value::get));
    found.ok_or_else(|| {
        missing_field(
            data,
            name,
            format!("the record's value has no field {name}"),
        )
    })
}

/// Escapes text from a record as Hive does, so that it is one segment.
fn escape_segment(text: &str) -> String {
    match text {
        "" => return "%".to_owned(),
        "." | ".." => return text.replace('.', "%2E"),
        _ => {}
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '/' | '\\' | '%' | '\0'..='\x1f' | '\x7f' => {
                _ = write!(escaped, "%{:02X}", u32::from(character))
            }
            _ => escaped.push(character),
        }
    }
    escaped
}

/// Removes empty segments from a configured path.
fn normalize_path(path: &str) -> Result<String, &'static str> {
    let segments: Vec<&str> = path
        .split('/')
        .filter(|segment| !segment.is_empty())
        .collect();
    if segments
        .iter()
        .any(|segment| matches!(*segment, "." | ".."))
    {
        Err("a path must not have . or ..")
    } else {
        Ok(segments.join("/"))
    }
}

fn path(format: &DateTimeFormatter, time_ms: i64, zone: &ZoneId) -> Result<String, String> {
    Ok(normalize_path(
        &format.format(Temporal::instant(time_ms, zone))?,
    )?)
}

fn joda_format(pattern: &str, locale: &str) -> Result<DateTimeFormatter, String> {
    let format = DateTimeFormatter::of_joda_pattern(pattern)?;
    if format.has_text_fields() && !locale.is_empty() && !locale.starts_with("en") && locale != "US"
    {
        return Err(
            "months and days only have English names: use numbers, or locale=en".to_owned(),
        );
    }
    Ok(format)
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::{ConfigDef, ErrorKind, Origin, Record, Schema, Type};
    use proptest::prelude::*;

    use super::*;

    fn layout(pairs: &[(&str, &str)]) -> ConfigResult<Layout> {
        let pairs = [("flush.size", "1"), ("format.class", "JsonFormat")]
            .iter()
            .chain(pairs);
        let config = ConfigDef::new(crate::objects::KEYS).parse(
            &pairs
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                .collect(),
        );
        Layout::new(&config.unwrap(), ".json".to_owned())
    }

    fn record(topic: &str, field: &str) -> SinkRecord {
        let value = Data::schemaless(Value::Map(vec![("f".into(), field.into())]));
        SinkRecord {
            record: Record::new(topic, Data::default(), value),
            origin: Origin::new(TopicPartition::new("t", 3), 0),
        }
    }

    fn parse_epoch_ms(text: &str) -> i64 {
        text.parse::<Timestamp>().unwrap().as_millisecond()
    }

    #[test]
    fn object_names_match_confluent() {
        let usual = layout(&[]).unwrap();
        let record = record("t", "2026-12-31T23:59:59+01:00");
        assert_eq!(
            usual.name(
                &usual.folder(&record, 0).unwrap(),
                &record.origin.partition,
                42
            ),
            "topics/t/partition=3/t+3+0000000042.json"
        );

        let pairs = [
            ("partitioner.class", "HourlyPartitioner"),
            ("timestamp.extractor", "RecordField"),
            ("timestamp.field", "f"),
            ("topics.dir", ""),
        ];
        let hourly = layout(&pairs).unwrap();
        assert_eq!(
            hourly
                .folder(&record, hourly.time_of(&record, 0).unwrap())
                .unwrap(),
            "t/year=2026/month=12/day=31/hour=22"
        );
        assert!(
            hourly.folder(&record, i64::MAX).is_err()
                && layout(&[("topics.dir", "a/../..")]).is_err()
        );
    }

    #[test]
    fn folder_names_match_joda_time() {
        let by_time = [
            ("partitioner.class", "TimeBasedPartitioner"),
            ("partition.duration.ms", "1"),
        ];
        for line in include_str!("../../../../../tests/golden/dates/joda.jsonl").lines() {
            let (pattern, zone, time_ms, text): (String, String, i64, String) =
                serde_json::from_str(line).unwrap();
            let layout = layout(
                &[
                    &by_time[..],
                    &[("path.format", &pattern), ("timezone", &zone)],
                ]
                .concat(),
            )
            .unwrap();
            assert_eq!(
                layout.folder(&record("t", ""), time_ms).unwrap(),
                format!("topics/t/{text}"),
                "{line}"
            );
        }

        assert_eq!(
            joda_format("YYYY/ww", "").unwrap_err(),
            "Illegal pattern character 'w'"
        );
        assert!(joda_format("MMM", "de").is_err() && joda_format("'MMM'=MM", "de").is_ok());
    }

    #[test]
    fn days_and_schedules_follow_the_zone() {
        let mut daily = layout(&[("partitioner.class", "DailyPartitioner")]).unwrap();
        daily.zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        assert_eq!(
            daily
                .folder(&record("t", ""), parse_epoch_ms("2026-03-29T22:30:00Z"))
                .unwrap(),
            "topics/t/year=2026/month=03/day=30"
        );
        assert_eq!(
            daily.next_rotation_ms(parse_epoch_ms("2026-01-01T01:00:00Z"), 7 * HOUR_MS),
            parse_epoch_ms("2026-01-01T06:00:00Z")
        );
        assert_eq!(
            daily.next_rotation_ms(parse_epoch_ms("2026-01-01T21:00:00Z"), 7 * HOUR_MS),
            parse_epoch_ms("2026-01-01T23:00:00Z")
        );
    }

    proptest! {
        #[test]
        fn record_fields_cannot_cause_path_traversal(topic in "[./\\\\%a\\x00]{0,4}", value in "[./\\\\%a\\x00]{0,6}") {
            let layout = layout(&[("partitioner.class", "FieldPartitioner"), ("partition.field.name", "f")]).unwrap();
            let folder = layout.folder(&record(&topic, &value), 0).unwrap();
            prop_assert!(normalize_path(&folder) == Ok(folder.clone()) && folder.split('/').count() == 3 && !folder.contains(['\0', '\\']));
        }
    }

    #[test]
    fn a_mistyped_time_field_in_the_schema_is_not_a_data_error() {
        use ottla_connect_api::{Field, SchemaRef, Struct};

        let layout = layout(&[
            ("timestamp.extractor", "RecordField"),
            ("timestamp.field", "f"),
        ])
        .unwrap();
        let mut record = record("t", "");
        let schema: SchemaRef = Schema::structure(vec![Field::new(
            "f",
            Schema::new(Type::Float64).with_optional(true),
        )])
        .into();

        for (value, kind) in [
            (Value::Float64(1.5), ErrorKind::Failed),
            (Value::Null, ErrorKind::Data),
        ] {
            record.record.value =
                Data::new(schema.clone(), Struct::new(schema.clone(), vec![value]));
            assert_eq!(layout.time_of(&record, 0).unwrap_err().kind(), kind);
        }
    }

    #[test]
    fn a_field_that_the_schema_lacks_is_not_a_bad_record() {
        let layout = layout(&[
            ("partitioner.class", "FieldPartitioner"),
            ("partition.field.name", "typo"),
        ])
        .unwrap();
        let mut record = record("t", "");
        assert_eq!(
            layout.folder(&record, 0).unwrap_err().kind(),
            ErrorKind::Data
        );
        record.record.value = Data::new(Schema::shared(Type::String, true), "{}");
        assert_eq!(
            layout.folder(&record, 0).unwrap_err().kind(),
            ErrorKind::Failed
        );
    }
}
