//! Reads the parts of a source's records for an ad-hoc query, as a stream's first step does.

use ottla_sql_formats::{ErrorCause, RecordError, Serde};
use ottla_sql_language::{Row, Value};
use ottla_streams::{BoxError, Format, Unavailable};

use crate::properties::{LAMBDAS, Settings, THROW_ON_TIMESTAMP};
use crate::run::data::Key;
use crate::run::records::key_format;
use crate::step::{SourceStep, TimeColumn};

/// What a session's properties mean to an ad-hoc query.
#[derive(Clone)]
pub struct AdHocSettings {
    pub functions: ottla_sql_functions::Settings,
    pub allows_lambdas: bool,
    /// Whether a record that cannot be read ends the query.
    pub stops_at_unreadable: bool,
    /// Whether a record with an invalid TIMESTAMP column ends the query.
    pub stops_without_time: bool,
}

impl AdHocSettings {
    pub(crate) fn from_settings(settings: &Settings) -> AdHocSettings {
        let fails = |(name, handler): (&String, &String)| {
            name.ends_with("deserialization.exception.handler") && handler.to_ascii_lowercase().contains("fail")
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
}

impl SourceReader {
    /// A column of the value whose entry in `used` is false may be NULL.
    pub(crate) fn new(reading: &SourceStep, used: &[bool]) -> SourceReader {
        let mut used = used.to_vec();
        if let Some(time) = reading.time.as_ref().filter(|time| !time.in_key) {
            used[time.index] = true;
        }
        SourceReader {
            topic: reading.source.topic.clone(),
            keys: key_format(&reading.channel, None),
            values: reading.channel.value.clone().only(&used),
            time: reading.time.clone(),
        }
    }

    /// Returns the columns of a key, and after them the bounds of its window.
    pub fn key(&self, bytes: &[u8]) -> Result<Option<Row>, RecordError> {
        let failure = |error: BoxError| {
            let fault = if error.is::<Unavailable>() { ErrorCause::Setup } else { ErrorCause::Record };
            RecordError { fault, message: error.to_string() }
        };
        Ok(self.keys.decode(&self.topic, Some(bytes)).map_err(failure)?.map(|Key { mut columns, window }| {
            columns.extend(window.iter().flat_map(|(start, end)| [Value::BigInt(*start), Value::BigInt(*end)]));
            columns
        }))
    }

    pub fn value(&self, bytes: &[u8]) -> Result<Option<Row>, RecordError> {
        self.values.read(&self.topic, bytes)
    }

    /// Returns the time in the source's TIMESTAMP column, if it has one, or why the column gives none.
    pub fn time(&self, key: &[Value], value: &[Value]) -> Option<Result<i64, String>> {
        self.time.as_ref().map(|time| time.read_in(if time.in_key { key } else { value }))
    }
}
