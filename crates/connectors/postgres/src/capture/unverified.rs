//! Detects events whose re-read TOAST value was actually written by a later change.
//!
//! A lookup returns the current row, which may be newer than the event. Such a value stays
//! unverified until the stream reaches the lookup's LSN. Only a change to that column of that row
//! is recorded in the ledger, so updates of other columns cause no entry.
//!
//! Unverified values are stored in the offset, because the deciding change may follow a restart.

use std::collections::{BTreeMap, HashMap};

use md5::{Digest, Md5};
use ottla_connect_api::JsonMap;
use ottla_connector_capture::Events;

use super::pgoutput::{Cell, RowChange, Tuple};
use super::position::Lsn;
use super::tables::TableVersion;

pub(super) const OFFSET_KEY: &str = "values_in_doubt";
/// The maximum keys tracked in memory and in an offset. Beyond that, any row's change counts.
const MAX_KEYS: usize = 200_000;
const MAX_STORED_KEYS: usize = 1000;

/// (table OID, column name, key columns used for the lookup).
pub(super) type TrackedColumn = (u32, String, Vec<String>);
/// The serialized form: the column, its `any_key` and its `keys`.
type StoredEntry = (TrackedColumn, u64, Vec<(u64, u64)>);

/// The rows with unverified values. Each applies to commits that begin before its LSN.
#[derive(Default)]
struct UnverifiedRows {
    /// Keyed by the digest of the row's key.
    keys: HashMap<u64, Lsn>,
    /// The LSN that covers all keys beyond the tracking limit.
    any_key: Lsn,
}

#[derive(Default)]
pub(super) struct UnverifiedValues {
    subjects: BTreeMap<TrackedColumn, UnverifiedRows>,
    /// The start LSN of the latest transaction's commit record.
    pub(super) commit: Lsn,
}

/// Returns a cell from the new row, falling back to the old row if it was logged only there.
pub(super) fn logged_cell<'a>(old: Option<&Tuple<'a>>, new: &Tuple<'a>, index: usize) -> Cell<'a> {
    match (new.cells[index], old.and_then(|old| old.cells.get(index))) {
        (Cell::Unchanged, Some(logged_cell @ Cell::Text(_))) => *logged_cell,
        (cell, _) => cell,
    }
}

/// A digest that is stable across processes, or `None` for a key with a null.
pub(super) fn digest<'a>(key: impl Iterator<Item = Cell<'a>>) -> Option<u64> {
    let mut hasher = Md5::new();
    for cell in key {
        let Cell::Text(bytes) = cell else { return None };
        hasher.update(bytes);
        hasher.update([0]);
    }
    Some(u128::from_be_bytes(hasher.finalize().into()) as u64)
}

impl UnverifiedValues {
    /// Returns an empty set for an offset in another format.
    pub(super) fn from_offset(offset: &JsonMap) -> UnverifiedValues {
        let text = offset.get(OFFSET_KEY).and_then(|text| text.as_str());
        let stored: Vec<StoredEntry> = text
            .and_then(|text| serde_json::from_str(text).ok())
            .unwrap_or_default();
        let restored = |(subject, any_key, keys): StoredEntry| {
            (
                subject,
                UnverifiedRows {
                    keys: keys.into_iter().map(|(key, end)| (key, Lsn(end))).collect(),
                    any_key: Lsn(any_key),
                },
            )
        };
        UnverifiedValues {
            subjects: stored.into_iter().map(restored).collect(),
            commit: Lsn(0),
        }
    }

    /// Returns the LSN just after the start of the open transaction's commit record.
    pub(super) fn after_commit_lsn(&self) -> Lsn {
        Lsn(self.commit.0.saturating_add(1))
    }

    /// Tracks a row's value as unverified until `end`. Beyond `MAX_KEYS`, new keys share one entry.
    pub(super) fn add(&mut self, subject: TrackedColumn, key: u64, end: Lsn) {
        let is_full = self
            .subjects
            .values()
            .map(|rows| rows.keys.len())
            .sum::<usize>()
            >= MAX_KEYS;
        let rows = self.subjects.entry(subject).or_default();
        let known = if is_full && !rows.keys.contains_key(&key) {
            &mut rows.any_key
        } else {
            rows.keys.entry(key).or_default()
        };
        *known = end.max(*known);
    }

    /// Records in the ledger the unverified values that this change has written.
    pub(super) fn see(
        &mut self,
        relation: u32,
        captured: &TableVersion,
        change: &RowChange<'_>,
        events: &Events,
    ) {
        let (old, new) = match change {
            RowChange::Insert(new) => (None, new),
            RowChange::Update(old, new) => (old.as_ref(), new),
            // If a lookup found the row despite this delete, a later insert wrote it.
            RowChange::Delete(_) => return,
        };
        let index_of = |name: &String| {
            captured
                .attributes
                .iter()
                .take(new.cells.len())
                .position(|attribute| attribute.name == *name)
        };

        let of_table = self
            .subjects
            .range_mut((relation, String::new(), Vec::new())..)
            .take_while(|((oid, ..), _)| *oid == relation);
        for ((_, column, key), rows) in of_table {
            let (Some(column), Some(key)) = (
                index_of(column),
                key.iter().map(index_of).collect::<Option<Vec<_>>>(),
            ) else {
                continue;
            };

            let has_key_changed = old.is_some_and(|old| {
                key.iter()
                    .any(|&index| old.cells.get(index) != Some(&logged_cell(Some(old), new, index)))
            });
            if new.cells[column] == Cell::Unchanged && !has_key_changed {
                continue;
            }

            let unverified_until = digest(key.iter().map(|&index| logged_cell(old, new, index)))
                .and_then(|key| rows.keys.remove(&key));
            if self.commit < unverified_until.unwrap_or_default().max(rows.any_key) {
                captured.record_later_value(column, events);
            }
        }
    }

    /// Drops entries that the stream has passed, and serializes the rest for the offset. The open
    /// transaction's entries are omitted, because a restart replays that transaction.
    pub(super) fn settle(&mut self, reached: Lsn) -> Option<String> {
        self.subjects.retain(|_, rows| {
            rows.keys.retain(|_, end| *end > reached);
            !rows.keys.is_empty() || rows.any_key > reached
        });

        let horizon = self.after_commit_lsn().max(reached);
        let mut room = MAX_STORED_KEYS;
        let mut stored = Vec::<StoredEntry>::new();
        for (subject, rows) in &self.subjects {
            let mut open = rows
                .keys
                .iter()
                .filter(|(_, end)| **end > horizon)
                .map(|(key, end)| (*key, end.0));
            let keys: Vec<_> = open.by_ref().take(room).collect();
            let any_key = open.map(|(_, end)| end).fold(rows.any_key.0, u64::max);
            room -= keys.len();
            if !keys.is_empty() || any_key > horizon.0 {
                stored.push((subject.clone(), any_key, keys));
            }
        }

        (!stored.is_empty()).then(|| serde_json::json!(stored).to_string())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use ottla_connect_api::Context;
    use ottla_connector_capture::TableId;

    use super::super::catalog::{Attribute, Types};
    use super::super::changes::Changes;
    use super::super::config::test_settings;
    use super::*;

    fn row<'a>(id: &'a str, body: Cell<'a>) -> Tuple<'a> {
        Tuple {
            cells: vec![Cell::Text(id.as_bytes()), body],
            is_partial: false,
        }
    }

    /// Marks the bodies of the first `count` rows as unverified up to LSN 20.
    fn with_unverified_rows(count: usize) -> UnverifiedValues {
        let mut doubts = UnverifiedValues::default();
        for id in (0..count).map(|id| id.to_string()) {
            doubts.add(
                (1, "body".into(), vec!["id".into()]),
                digest([Cell::Text(id.as_bytes())].into_iter()).unwrap(),
                Lsn(20),
            );
        }
        doubts
    }

    fn simulate_restart(mut doubts: UnverifiedValues) -> UnverifiedValues {
        UnverifiedValues::from_offset(
            &doubts
                .settle(Lsn(5))
                .map(|text| (OFFSET_KEY.to_owned(), text.into()))
                .into_iter()
                .collect(),
        )
    }

    fn adds_ledger_entry(
        mut doubts: UnverifiedValues,
        commit: u64,
        change: &RowChange<'_>,
    ) -> bool {
        let entries = Arc::new(AtomicUsize::new(0));
        let counted = entries.clone();
        let count = move |text: &str| {
            counted.fetch_add(text.matches("later change").count(), Ordering::Relaxed);
        };
        let Changes {
            mut events, forms, ..
        } = Changes::new(&test_settings(""), &Context::new("x", Some(0), count)).unwrap();
        let attributes = ["id", "body"].map(|name| Attribute {
            name: name.into(),
            ..Attribute::default()
        });

        let captured = TableVersion::new(
            TableId::new("s", "t"),
            attributes.into(),
            Types::default(),
            &forms,
            &mut events,
        )
        .unwrap();

        doubts.commit = Lsn(commit);
        doubts.see(1, &captured, change, &events);
        entries.load(Ordering::Relaxed) > 0
    }

    #[test]
    fn only_changes_that_the_lookup_may_have_seen_are_recorded() {
        let text = Cell::Text(b"new");
        let kept = Cell::Unchanged;
        let cases = [
            (19, RowChange::Update(None, row("0", text)), true),
            (19, RowChange::Update(None, row("0", Cell::Null)), true),
            (19, RowChange::Insert(row("0", text)), true),
            (
                19,
                RowChange::Update(Some(row("7", Cell::Null)), row("0", kept)),
                true,
            ),
            (
                19,
                RowChange::Update(Some(row("0", text)), row("0", kept)),
                false,
            ),
            (19, RowChange::Update(None, row("0", kept)), false),
            (19, RowChange::Update(None, row("7", text)), false),
            (19, RowChange::Delete(row("0", Cell::Null)), false),
            (20, RowChange::Update(None, row("0", text)), false),
        ];

        for (commit, change, wanted) in cases {
            assert_eq!(
                [
                    with_unverified_rows(1),
                    simulate_restart(with_unverified_rows(1))
                ]
                .map(|unverified| adds_ledger_entry(unverified, commit, &change)),
                [wanted; 2],
                "{commit} {change:?}"
            );
        }
        assert_eq!(with_unverified_rows(1).settle(Lsn(20)), None);
    }

    #[test]
    fn beyond_the_key_limit_every_row_counts() {
        let other = RowChange::Insert(row("other", Cell::Null));
        let counts = [MAX_STORED_KEYS, MAX_STORED_KEYS + 1];
        assert_eq!(
            counts.map(|count| adds_ledger_entry(
                simulate_restart(with_unverified_rows(count)),
                19,
                &other
            )),
            [false, true]
        );
    }
}
