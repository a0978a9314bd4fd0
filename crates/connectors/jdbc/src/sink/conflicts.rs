//! Defers upserts that violate a unique index, until later records resolve the conflict.
//!
//! In a replay, an old row can need a value that a newer row holds. A later record for its key then
//! supersedes it. Across partitions, a row can also arrive before the change that frees its value.
//! Storing offsets in the target would help with neither a source's duplicates nor that order.
//!
//! Invariant: no offset is committed past a deferred record, and no other key's row is changed.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use ottla_connect_api::{
    ConnectError, ErrorKind, Origin, Result, SinkOffsets, SinkRecord, TopicPartition, Value,
};
use ottla_connector_datum::Placeholder;
use ottla_data::java_text::exact_text;
use tokio::time::Instant;

use super::change::Change;
use crate::dialect::TableId;
use crate::error_codes::{mysql_code, sqlstate};

pub(super) const OTHER_KEY: &str = "a row with another key has the same value in a unique index";
pub(super) const EQUAL_KEYS: &str = "the key's collation treats two different keys as equal";

const MAX_ROWS: usize = 10_000;
const MAX_BYTES: usize = 32 << 20;
/// While records keep arriving, a replay may still be under way, so the timeout is this much
/// longer.
const BUSY_FACTOR: u32 = 10;

pub(super) type RowKey = (TableId, Vec<String>);

pub(super) fn row_key(id: &TableId, change: &Change) -> RowKey {
    (
        id.clone(),
        change.entries[..change.key_count]
            .iter()
            .map(|entry| exact_text(&entry.value))
            .collect(),
    )
}

pub(super) fn is_conflict(error: &ConnectError) -> bool {
    let signs: [&str; _] = [
        &sqlstate("23505"),
        &sqlstate("23P01"),
        &mysql_code(1062),
        &mysql_code(1586),
        "UNIQUE constraint failed",
        OTHER_KEY,
        EQUAL_KEYS,
    ];
    let message = error.to_string();
    error.kind() == ErrorKind::Data && signs.iter().any(|sign| message.contains(sign))
}

struct DeferredRow {
    record: SinkRecord,
    /// The row's values, which a later record may lack because they are large and unchanged.
    values: Vec<(String, Value)>,
    size_bytes: usize,
    /// The key's first unwritten record, and when it arrived.
    first: (Origin, Instant),
}

#[derive(Default)]
pub(super) struct Conflicts {
    rows: BTreeMap<RowKey, DeferredRow>,
    /// The records that timed out. The worker redelivers them, so that they can be rejected.
    expired: BTreeMap<RowKey, Origin>,
    pub(super) needs_redelivery: bool,
    /// A commit precedes the redelivery, which would otherwise reject earlier bad records again.
    is_ready_to_redeliver: bool,
    next_retry: Option<Instant>,
}

impl Conflicts {
    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns false if the record has already timed out, or too many are waiting.
    pub(super) fn defer(&mut self, key: RowKey, record: &SinkRecord, change: &Change) -> bool {
        let origin = &record.origin;
        let has_expired = self
            .expired
            .get(&key)
            .is_some_and(|last| last.partition == origin.partition && last.offset >= origin.offset);
        let is_full = self.rows.len() >= MAX_ROWS
            || self.rows.values().map(|row| row.size_bytes).sum::<usize>() >= MAX_BYTES;
        if has_expired || is_full {
            return false;
        }

        let earlier = self
            .rows
            .remove(&key)
            .map(|row| row.first)
            .filter(|(first, _)| first.partition == origin.partition);

        let row = DeferredRow {
            record: record.clone(),
            values: change
                .entries
                .iter()
                .map(|entry| (entry.name.to_owned(), Value::clone(&entry.value)))
                .collect(),
            size_bytes: exact_text(&record.record.value.value).len(),
            first: earlier.unwrap_or_else(|| (origin.clone(), Instant::now())),
        };
        self.rows.insert(key, row);
        true
    }

    /// Fills a change's unavailable values from the deferred row that it supersedes.
    pub(super) fn complete(&self, key: &RowKey, change: &mut Change, placeholder: &Placeholder) {
        let Some(row) = self.rows.get(key) else {
            return;
        };
        for entry in change
            .entries
            .iter_mut()
            .filter(|entry| placeholder.matches(&entry.value))
        {
            if let Some((_, value)) = row.values.iter().find(|(name, _)| name == entry.name) {
                entry.value = Cow::Owned(value.clone());
            }
        }
    }

    /// Drops what a committed change has superseded. A truncate has an empty key.
    pub(super) fn resolve(&mut self, key: &RowKey) {
        if key.1.is_empty() {
            self.rows.retain(|(table, _), _| *table != key.0);
        }
        self.rows.remove(key);
    }

    /// Returns each table's deferred records, if it is time to try them again.
    pub(super) fn due(&self) -> Vec<Vec<SinkRecord>> {
        let mut tables: BTreeMap<&TableId, Vec<SinkRecord>> = BTreeMap::new();
        if self.next_retry.is_none_or(|next| next <= Instant::now()) {
            self.rows.iter().for_each(|((table, _), row)| {
                tables.entry(table).or_default().push(row.record.clone())
            });
        }
        tables.into_values().collect()
    }

    /// Schedules the next retries so that they take a fifth of the time at most, and applies the
    /// timeout.
    pub(super) fn finish_retries(&mut self, began: Instant, timeout: Duration, is_idle: bool) {
        self.next_retry =
            Some(Instant::now() + (began.elapsed() * 4).max(Duration::from_millis(500)));
        let limit = if is_idle {
            timeout
        } else {
            timeout * BUSY_FACTOR
        };
        // Once one row has reached `limit`, all that are past the plain timeout expire with it.
        if self.rows.values().any(|row| row.first.1.elapsed() >= limit) {
            let late = self
                .rows
                .iter()
                .filter(|(_, row)| row.first.1.elapsed() >= timeout);
            self.expired
                .extend(late.map(|(key, row)| (key.clone(), row.record.origin.clone())));
            self.needs_redelivery = true;
        }
    }

    /// Lowers `offsets` so that no deferred row is committed. After a row has expired, one more
    /// call succeeds, and the next fails with a retriable error so that the records are
    /// redelivered.
    pub(super) fn safe_offsets(&mut self, mut offsets: SinkOffsets) -> Result<SinkOffsets> {
        if std::mem::take(&mut self.is_ready_to_redeliver) {
            self.needs_redelivery = false;
            return Err(ConnectError::retriable(
                "a row still violates a unique index after unique.conflict.timeout.ms",
            ));
        }
        self.is_ready_to_redeliver = self.needs_redelivery;
        for (first, _) in self.rows.values().map(|row| &row.first) {
            if let Some(offset) = offsets.get_mut(&*first.partition) {
                *offset = first.offset.min(*offset);
            }
        }
        self.expired.retain(|_, last| {
            offsets
                .get(&*last.partition)
                .is_none_or(|next| *next <= last.offset)
        });
        Ok(offsets)
    }

    pub(super) fn forget(&mut self, partitions: &[TopicPartition]) {
        self.rows
            .retain(|_, row| !partitions.contains(&row.record.origin.partition));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_commit_precedes_a_redelivery() {
        let mut conflicts = Conflicts {
            needs_redelivery: true,
            ..Conflicts::default()
        };
        assert_eq!(
            [(); 4].map(|()| conflicts.safe_offsets(SinkOffsets::new()).is_ok()),
            [true, false, true, true]
        );
    }
}
