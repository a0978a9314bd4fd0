//! Keeps the state of each group small enough for one record. A group whose state or result could
//! not be written would stop the query, and with it all other groups.

use std::sync::Arc;

use ottla_sql_functions::row_bytes;
use ottla_sql_language::{Column, Row, SqlType, Value};

use super::data::Key;
use super::rows::since_store;
use crate::processing_log::{Logger, ProcessingLog};
use crate::property_map::Properties;
use crate::step::{Aggregation, Channel, Sink, Step};

const LIMIT: &str = "max.request.size";
/// The producer's default, which the brokers' default for a topic just allows.
const DEFAULT_LIMIT_BYTES: usize = 1 << 20;
/// This part of a record stays free for its headers, and for the small states that go on growing.
const SPARE_PART: usize = 32;
/// No format makes a row this many times as large as [`row_bytes`] says. JSON comes closest, with
/// six bytes for a control character.
const MOST_EXPANSION: usize = 8;
/// A state below this size never leaves out a row, so that a count goes on beside a full list.
const SMALL_STATE_BYTES: usize = 512;

/// Whether a state of this type has no fixed size.
pub(super) fn can_grow(state: &SqlType) -> bool {
    state.contains(&|part| matches!(part, SqlType::String | SqlType::Bytes | SqlType::Array(_) | SqlType::Map(..)))
}

/// A topic that gets a record for each change of a group.
struct Destination {
    topic: String,
    channel: Channel,
}

impl Destination {
    /// A row that the format refuses counts as empty. Writing it reports that.
    fn record_bytes(&self, key: &Key, row: &[Value]) -> usize {
        let mut bytes = Vec::new();
        let _ = self.channel.key.write(&self.topic, &key.columns, &mut bytes);
        let _ = self.channel.value.write(&self.topic, row, &mut bytes);
        bytes.len()
    }
}

/// The room that the records of a persistent query have for the state of a group.
pub(crate) struct Room {
    limit_bytes: usize,
    /// The last step of the query, which turns a state into the row for `sink`.
    step: Step,
    changelog: Destination,
    sink: Destination,
    /// The columns of the store's rows.
    columns: Vec<Column>,
    /// What fails in `step` is logged when the row is really written.
    silence: Logger,
}

impl Room {
    pub(crate) fn new(step: &Step, (changelog, store): (String, &Channel), sink: &Sink, properties: &Properties) -> Room {
        let limit = properties.get(&format!("producer.{LIMIT}")).or(properties.get(LIMIT));
        let silence: ProcessingLog = Arc::new(|_| {});
        Room {
            limit_bytes: limit.and_then(|limit| limit.trim().parse().ok()).unwrap_or(DEFAULT_LIMIT_BYTES),
            step: step.clone(),
            changelog: Destination { topic: changelog, channel: store.clone() },
            sink: Destination { topic: sink.source.topic.clone(), channel: sink.channel.clone() },
            columns: store.layout.schema.value().cloned().collect(),
            silence: Logger::new("", &silence),
        }
    }

    /// Takes the larger of two states for each call. It stays if two sessions do not fit together.
    pub(super) fn larger(&self, first: &[Value], second: &[Value]) -> Row {
        let larger = |index| if self.size(first, index) < self.size(second, index) { &second[index] } else { &first[index] };
        (0..first.len()).map(larger).cloned().collect()
    }

    fn size(&self, state: &[Value], index: usize) -> usize {
        row_bytes(&state[index..=index], &self.columns[index..])
    }

    /// Gives calls the states that they had `before`, the largest first, until the group fits.
    pub(super) fn make_fit(&self, aggregation: &Aggregation, key: &Key, state: &mut [Value], before: &[Value], report: impl Fn(String)) {
        let first_call = aggregation.kept.len();
        while !self.fits(key, state) {
            let size = |index: &usize| self.size(state, *index);
            let changed = (first_call..state.len()).filter(|index| size(index) >= SMALL_STATE_BYTES && state[*index] != before[*index]);
            let Some(largest) = changed.max_by_key(size) else { return };
            state[largest] = before[largest].clone();
            report(format!(
                "Error computing {}, which leaves out the row: its group is full, because it must fit a record of {} bytes. \
                 To keep more, raise {LIMIT}, and max.message.bytes of the topics {} and {}.",
                aggregation.calls[largest - first_call].0,
                self.limit_bytes,
                self.sink.topic,
                self.changelog.topic
            ));
        }
    }

    fn fits(&self, key: &Key, state: &[Value]) -> bool {
        let usable_bytes = self.limit_bytes - self.limit_bytes / SPARE_PART;
        if row_bytes(state, &self.columns) < usable_bytes / MOST_EXPANSION {
            return true;
        }
        if self.changelog.record_bytes(key, state) > usable_bytes {
            return false;
        }
        let result = since_store(&self.step, key, state.to_vec(), None, &self.silence).ok().flatten();
        result.is_none_or(|row| self.sink.record_bytes(key, &row) <= usable_bytes)
    }
}
