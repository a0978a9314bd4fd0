//! What a sink does with a record that the other system will never take.

use ottla_connect_api::{Config, ConnectError, Context, Rejection, SinkOffsets, SinkRecord, TopicPartition};

/// The meaning of a key such as `behavior.on.error`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnBadRecord {
    /// The worker fails the task.
    Fail,
    /// The worker skips the record, and writes it to the dead letter queue if there is one.
    Report,
    Warn,
    Ignore,
}

impl OnBadRecord {
    /// Reads the value of such a key. With `errors.tolerance=all` the worker gets the record in any
    /// case, so that it is not missing from the dead letter queue.
    pub fn new(config: &Config, word: &str) -> OnBadRecord {
        match word {
            _ if config.originals().get("errors.tolerance").is_some_and(|it| it.trim().eq_ignore_ascii_case("all")) => OnBadRecord::Report,
            "ignore" => OnBadRecord::Ignore,
            "warn" | "log" => OnBadRecord::Warn,
            _ => OnBadRecord::Fail,
        }
    }

    /// Returns what the worker must be told about the record at `index`.
    pub fn apply(self, records: &[SinkRecord], index: usize, error: ConnectError, context: &Context) -> Option<Rejection> {
        match self {
            OnBadRecord::Fail | OnBadRecord::Report => return Some(Rejection { index, error }),
            OnBadRecord::Warn => context.warn(&format!("Skipped {}: {error}", place(&records[index]))),
            OnBadRecord::Ignore => tracing::debug!("Skipped {}: {error}", place(&records[index])),
        }
        None
    }
}

/// The partitions in which a record is about to fail the task, each with that record's offset. The
/// next task begins there, so what this one wrote after it would be out of order, and written twice.
#[derive(Default)]
pub struct Stops(SinkOffsets);

impl Stops {
    /// Notes a bad record, if it fails the task.
    pub fn add(&mut self, record: &SinkRecord, on_bad: OnBadRecord) {
        if on_bad == OnBadRecord::Fail {
            let offset = self.0.entry(TopicPartition::clone(&record.origin.partition)).or_insert(i64::MAX);
            *offset = record.origin.offset.min(*offset);
        }
    }

    /// Returns whether a record lies after a bad one, and must be left to the next task.
    pub fn holds(&self, record: &SinkRecord) -> bool {
        self.0.get(&*record.origin.partition).is_some_and(|offset| record.origin.offset > *offset)
    }

    /// Keeps offsets from passing the records that were left.
    pub fn limit(&self, offsets: &mut SinkOffsets) {
        for (partition, offset) in offsets {
            *offset = self.0.get(partition).map_or(*offset, |stop| *stop.min(offset));
        }
    }
}

/// Says where a record was read.
pub fn place(record: &SinkRecord) -> String {
    let origin = &record.origin;
    format!("the record at offset {} of {}-{}", origin.offset, origin.partition.topic, origin.partition.partition)
}

/// Returns the error of a tombstone that `behavior.on.null.values=fail` forbids.
pub fn null_value(alternatives: &str) -> ConnectError {
    ConnectError::data(format!("the record's value is null; set behavior.on.null.values to {alternatives}"))
}
