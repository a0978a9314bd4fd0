//! Limits each group's state to the maximum record size. One oversized group would otherwise stop
//! the whole query.

use std::sync::Arc;

use ottla_sql_functions::row_bytes;
use ottla_sql_language::{Column, Row, SqlType, Value};

use super::data::Key;
use super::rows::apply_after_store;
use crate::processing_log::{Logger, ProcessingLog};
use crate::property_map::Properties;
use crate::step::{Aggregation, Channel, Sink, Step};

const LIMIT_PROPERTY: &str = "max.request.size";
/// The producer's default size limit, which just fits the broker's default message limit.
const DEFAULT_LIMIT_BYTES: usize = 1 << 20;
/// 1/32 of a record is reserved for headers and for small states that keep growing.
const RESERVE_DIVISOR: usize = 32;
/// An upper bound on serialized size divided by [`row_bytes`]. JSON comes closest, at six bytes per
/// control character.
const MAX_EXPANSION: usize = 8;
/// States below this size are always updated, so that a COUNT continues next to a full list.
const SMALL_STATE_BYTES: usize = 512;

pub(super) fn can_grow(state: &SqlType) -> bool {
    state.contains(&|part| {
        matches!(
            part,
            SqlType::String | SqlType::Bytes | SqlType::Array(_) | SqlType::Map(..)
        )
    })
}

/// A topic to which every update of a group is written.
struct Destination {
    topic: String,
    channel: Channel,
}

impl Destination {
    /// Returns the serialized size. A row that cannot be serialized counts as empty; the real write
    /// reports it.
    fn record_bytes(&self, key: &Key, row: &[Value]) -> usize {
        let mut bytes = Vec::new();
        let _ = self
            .channel
            .key
            .write(&self.topic, &key.columns, &mut bytes);
        let _ = self.channel.value.write(&self.topic, row, &mut bytes);
        bytes.len()
    }
}

pub(crate) struct StateLimit {
    limit_bytes: usize,
    /// The last step of the query, which turns a state into the row for `sink`.
    step: Step,
    changelog: Destination,
    sink: Destination,
    columns: Vec<Column>,
    /// A no-op logger: errors in `step` are logged when the row is actually written.
    silence: Logger,
}

impl StateLimit {
    pub(crate) fn new(
        step: &Step,
        (changelog, store): (String, &Channel),
        sink: &Sink,
        properties: &Properties,
    ) -> StateLimit {
        let limit = properties
            .get(&format!("producer.{LIMIT_PROPERTY}"))
            .or(properties.get(LIMIT_PROPERTY));
        let silence: ProcessingLog = Arc::new(|_| {});
        StateLimit {
            limit_bytes: limit
                .and_then(|limit| limit.trim().parse().ok())
                .unwrap_or(DEFAULT_LIMIT_BYTES),
            step: step.clone(),
            changelog: Destination {
                topic: changelog,
                channel: store.clone(),
            },
            sink: Destination {
                topic: sink.source.topic.clone(),
                channel: sink.channel.clone(),
            },
            columns: store.layout.schema.value().cloned().collect(),
            silence: Logger::new("", &silence),
        }
    }

    /// Picks the larger state of each aggregate call, as the fallback if two merged sessions are
    /// too large.
    pub(super) fn pick_larger_states(&self, first: &[Value], second: &[Value]) -> Row {
        let pick_larger_states = |index| {
            if self.size(first, index) < self.size(second, index) {
                &second[index]
            } else {
                &first[index]
            }
        };
        (0..first.len()).map(pick_larger_states).cloned().collect()
    }

    fn size(&self, state: &[Value], index: usize) -> usize {
        row_bytes(&state[index..=index], &self.columns[index..])
    }

    /// Reverts aggregate states to `before`, largest first, until the group fits in a record.
    pub(super) fn enforce_limit(
        &self,
        aggregation: &Aggregation,
        key: &Key,
        state: &mut [Value],
        before: &[Value],
        report: impl Fn(String),
    ) {
        let first_call = aggregation.kept.len();
        while !self.fits(key, state) {
            let size = |index: &usize| self.size(state, *index);
            let changed = (first_call..state.len()).filter(|index| {
                size(index) >= SMALL_STATE_BYTES && state[*index] != before[*index]
            });
            let Some(largest) = changed.max_by_key(size) else {
                return;
            };

            state[largest] = before[largest].clone();
            report(format!(
                "Error computing {}, which leaves out the row: its group is full, because it must \
                 fit a record of {} bytes. To keep more, raise {LIMIT_PROPERTY}, and \
                 max.message.bytes of the topics {} and {}.",
                aggregation.calls[largest - first_call].0,
                self.limit_bytes,
                self.sink.topic,
                self.changelog.topic
            ));
        }
    }

    fn fits(&self, key: &Key, state: &[Value]) -> bool {
        let usable_bytes = self.limit_bytes - self.limit_bytes / RESERVE_DIVISOR;
        if row_bytes(state, &self.columns) < usable_bytes / MAX_EXPANSION {
            return true;
        }
        if self.changelog.record_bytes(key, state) > usable_bytes {
            return false;
        }
        let result = apply_after_store(&self.step, key, state.to_vec(), None, &self.silence)
            .ok()
            .flatten();
        result.is_none_or(|row| self.sink.record_bytes(key, &row) <= usable_bytes)
    }
}
