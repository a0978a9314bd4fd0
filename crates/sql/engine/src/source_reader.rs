//! Decodes a source's records for ad-hoc queries, the same way streaming queries do.

use ottla_sql_formats::{RecordError, Serde};
use ottla_sql_language::{Row, SqlType, Value};
use ottla_streams_core::{BoxError, Format, Unavailable};

use crate::properties::{LAMBDAS, Settings, THROW_ON_TIMESTAMP};
use crate::run::data::Key;
use crate::run::records::key_format;
use crate::step::{SourceStep, TimeColumn};

/// The session properties that apply to ad-hoc queries.
#[derive(Clone)]
pub struct AdHocSettings {
    pub functions: ottla_sql_functions::Settings,
    pub allows_lambdas: bool,
    /// Whether a deserialization error fails the query.
    pub stops_at_unreadable: bool,
    /// Whether a record with an invalid TIMESTAMP column ends the query.
    pub stops_without_time: bool,
}

impl AdHocSettings {
    pub(crate) fn from_settings(settings: &Settings) -> AdHocSettings {
        let fails = |(name, handler): (&String, &String)| {
            name.ends_with("deserialization.exception.handler")
                && handler.to_ascii_lowercase().contains("fail")
        };
        AdHocSettings {
            functions: settings.functions.clone(),
            allows_lambdas: settings.is_on(LAMBDAS),
            stops_at_unreadable: settings.streams_config(true).iter().any(fails),
            stops_without_time: settings.is_on(THROW_ON_TIMESTAMP),
        }
    }
}

pub struct SourceReader {
    topic: String,
    keys: Format<Key>,
    values: Serde,
    time: Option<TimeColumn>,
    /// Whether that column is a TIMESTAMP, in which a BIGINT is microseconds.
    has_typed_time: bool,
}

impl SourceReader {
    /// Creates a reader. Value columns not flagged in `used` may be decoded as NULL.
    pub(crate) fn new(reading: &SourceStep, used: &[bool]) -> SourceReader {
        let mut used = used.to_vec();
        if let Some(time) = reading.time.as_ref().filter(|time| !time.in_key) {
            used[time.index] = true;
        }
        let source = &reading.source;
        let time_column = source
            .timestamp
            .as_ref()
            .and_then(|time| source.schema.find(&time.column));
        SourceReader {
            has_typed_time: time_column.is_some_and(|column| column.sql_type == SqlType::Timestamp),
            topic: reading.source.topic.clone(),
            keys: key_format(&reading.channel, None),
            values: reading.channel.value.clone().only(&used),
            time: reading.time.clone(),
        }
    }

    /// Decodes the key columns, followed by the window bounds.
    pub fn key(&self, bytes: &[u8]) -> Result<Option<Row>, RecordError> {
        let failure = |error: BoxError| {
            if error.is::<Unavailable>() {
                RecordError::bad_setup(error)
            } else {
                RecordError::bad_record(error)
            }
        };

        Ok(self
            .keys
            .decode(&self.topic, Some(bytes))
            .map_err(failure)?
            .map(
                |Key {
                     mut columns,
                     window,
                 }| {
                    columns.extend(
                        window
                            .iter()
                            .flat_map(|(start, end)| [Value::BigInt(*start), Value::BigInt(*end)]),
                    );
                    columns
                },
            ))
    }

    pub fn value(&self, bytes: &[u8]) -> Result<Option<Row>, RecordError> {
        self.values.read(&self.topic, bytes)
    }

    /// Extracts the TIMESTAMP column's value. `None` if the source has no such column.
    pub fn time(&self, key: &[Value], value: &[Value]) -> Option<Result<i64, String>> {
        let time = self.time.as_ref()?;
        let columns = if time.in_key { key } else { value };
        let is_finer =
            self.has_typed_time && matches!(columns.get(time.index), Some(Value::BigInt(_)));
        Some(
            time.read_in(columns)
                .map(|count| if is_finer { count / 1000 } else { count }),
        )
    }
}
