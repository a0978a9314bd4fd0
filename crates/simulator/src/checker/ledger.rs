//! The reference log of a partition: every record that a leader has reported as committed.
//!
//! If a replica contradicts the reference log, a suspected violation is recorded and the replica's
//! records are adopted. The violation is evaluated after the cluster converges, because an election
//! that permits the loss may not have been observed yet.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use super::durability::Durability;
use super::objects::RemoteObjects;
use super::retention::Retention;
use super::segments::{Record, RecordKind, Records, first_marker, visible_records};
use crate::violation::Violation;

#[derive(Default)]
pub(super) struct ReferenceLog {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) records: Records,
    /// The committed records that a leader has replaced.
    pub(super) lost: Vec<(i64, Record)>,
    /// Admin actions or configs permit deleting records below this offset.
    pub(super) deletable_below: i64,
    /// The highest log start offset that a node has reported.
    pub(super) deleted_below: i64,
    /// The most recently reported log start offset.
    pub(super) log_start_offset: i64,
    /// Topic configs permit compacting records below this offset.
    pub(super) compactable_below: i64,
    /// Offsets that compaction may have removed because of newer records that were later lost.
    pub(super) superseded: BTreeSet<i64>,
    /// The end of the log after the last permitted loss. Below it, replicas may have compacted by
    /// markers and tombstones that were lost.
    pub(super) exact_from: i64,
    pub(super) durability: Durability,
    /// The size of the batches in all fetch responses.
    pub(super) fetched_bytes: u64,
    /// The first suspected violation since the cluster last converged.
    pub(super) suspect_violation: Option<Violation>,
    /// Whether an election since the last convergence could lose records in Apache Kafka too.
    pub(super) may_lose: bool,
    /// Whether an election that may lose records has ever occurred.
    pub(super) may_have_lost: bool,
    /// Whether tiered storage was ever enabled for the topic.
    pub(super) was_tiered: bool,
    /// Whether tiering was disabled since the last convergence, which discards remote segments.
    pub(super) drops_remote: bool,
    pub(super) objects: RemoteObjects,
    /// Below this offset, at least one replica depends on remote storage.
    pub(super) offloaded_below: i64,
    pub(super) retention: Retention,
}

impl ReferenceLog {
    pub(super) fn end(&self) -> i64 {
        self.records
            .last_key_value()
            .map_or(0, |(offset, _)| offset + 1)
    }

    pub(super) fn is_tiered(&self) -> bool {
        self.was_tiered && !self.drops_remote
    }

    pub(super) fn suspect_violation(&mut self, invariant: &'static str, detail: String) {
        self.suspect_violation.get_or_insert(Violation {
            invariant,
            detail: format!("{}-{}: {detail}", self.topic, self.partition),
        });
    }

    pub(super) fn may_be_missing(&self, offset: i64, replica: &Records) -> bool {
        offset < self.deletable_below
            || self.superseded.contains(&offset)
            || self.is_compactable(offset, replica)
    }

    /// Returns whether compaction may have removed the reference record at `offset` from `replica`.
    fn is_compactable(&self, offset: i64, replica: &Records) -> bool {
        let record = &self.records[&offset];
        let is_replaced = || {
            self.records
                .range(offset + 1..)
                .chain(replica.range(offset + 1..))
                .any(|(_, later)| later.key == record.key)
        };
        let is_compacted = || match record.kind {
            RecordKind::Plain => record.value.is_none() || is_replaced(),
            RecordKind::Transactional(producer_id) => {
                let later = self.records.range(offset..).chain(replica.range(offset..));
                let is_aborted = matches!(first_marker(later, producer_id), Some((_, false)));
                is_aborted || record.value.is_none() || is_replaced()
            }
            RecordKind::Marker { .. } => true,
        };
        offset < self.compactable_below && is_compacted()
    }

    /// Returns the first offset in a range where a replica differs from the reference log, and how.
    /// The tuple has the offset, the violated invariant and a description.
    pub(super) fn find_mismatch(
        &self,
        replica: &Records,
        from: i64,
        to: i64,
    ) -> Option<(i64, &'static str, String)> {
        // As in Kafka, a follower cannot learn where it diverges below the leader's log start
        // offset.
        let from = from.max(self.deleted_below.min(self.deletable_below));
        self.records
            .range(from..to.max(from))
            .find_map(|(&offset, record)| match replica.get(&offset) {
                Some(own) if own != record => Some((
                    offset,
                    "no_offset_is_given_twice",
                    format!("has {own:?} at {offset}, not {record:?}"),
                )),
                None if !self.may_be_missing(offset, replica) => Some((
                    offset,
                    "committed_records_survive",
                    format!("lacks {record:?} at {offset}"),
                )),
                _ => None,
            })
    }

    /// Records a range of a leader's log as committed. Returns the first record lost as a result.
    pub(super) fn adopt(
        &mut self,
        node: i32,
        replica: &Records,
        mut from: i64,
        to: i64,
    ) -> Option<(i64, Record)> {
        let mut first_lost = None;
        if let Some((offset, invariant, detail)) = self.find_mismatch(replica, from, to) {
            self.suspect_violation(invariant, format!("the leader {node} {detail}"));
            first_lost = Some((offset, self.records[&offset].clone()));
            self.mark_lost_from(offset);
        }
        from = from.max(self.end());
        self.records.extend(
            replica
                .range(from..to.max(from))
                .map(|(&offset, record)| (offset, record.clone())),
        );
        first_lost
    }

    /// Resyncs with the converged leader after an election that may lose records. Lost records that
    /// were deletable or compactable went unnoticed, and new records at their offsets must not
    /// inherit that status.
    pub(super) fn resync_after_loss(&mut self, leader: &Records) {
        let known_end = self.end();
        let end = leader.last_key_value().map_or(0, |(last, _)| last + 1);
        self.exact_from = end;
        let mut served = leader.range(self.log_start_offset..);
        let first_differing = served
            .find(|&(offset, own)| self.records.get(offset).is_some_and(|record| record != own));
        let from = first_differing.map_or(end, |(&offset, _)| offset);
        if from >= known_end {
            return;
        }

        self.mark_lost_from(from);
        self.records.extend(
            leader
                .range(from..known_end)
                .map(|(&offset, record)| (offset, record.clone())),
        );

        let kept_from = from.max(self.log_start_offset);
        self.deleted_below = self.deleted_below.min(kept_from);
        if self.deletable_below != i64::MAX {
            self.deletable_below = self.deletable_below.min(kept_from);
        }
    }

    fn mark_lost_from(&mut self, offset: i64) {
        let compactable = self
            .records
            .range(..offset)
            .map(|(&kept, _)| kept)
            .filter(|&kept| self.is_compactable(kept, &Records::new()));
        self.superseded = compactable
            .chain(self.superseded.range(..offset).copied())
            .collect();
        self.lost.extend(self.records.split_off(&offset));
    }

    /// Returns the records that a `read_committed` consumer sees.
    pub(super) fn visible(&self) -> BTreeMap<i64, &Record> {
        visible_records(&self.records)
    }

    /// Returns the offset of a visible record whose value occurs at an earlier offset too.
    pub(super) fn duplicate(&self) -> Option<i64> {
        let mut seen = HashSet::new();
        // Skip deletable records: as in Kafka, a replica starting after them lacks their producer
        // state.
        self.visible()
            .range(self.deletable_below..)
            .find(|(_, record)| record.value.is_some() && !seen.insert(&record.value))
            .map(|(&offset, _)| offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(records: &[(i64, &'static str, &'static str)]) -> Records {
        let record = |key: &'static str, value: &'static str| Record {
            kind: RecordKind::Plain,
            key: Some(key.into()),
            value: Some(value.into()),
        };
        records
            .iter()
            .map(|&(offset, key, value)| (offset, record(key, value)))
            .collect()
    }

    /// Returns the invariant violated when a new leader has the records in `second`.
    fn violated_invariant(
        ledger: ReferenceLog,
        second: &[(i64, &'static str, &'static str)],
    ) -> Option<&'static str> {
        let mut ledger = ledger;
        ledger.adopt(
            1,
            &log(&[(0, "a", "1"), (1, "b", "2"), (2, "a", "3")]),
            0,
            3,
        );
        ledger.adopt(2, &log(second), 0, 3);
        ledger
            .suspect_violation
            .map(|suspect_violation| suspect_violation.invariant)
    }

    #[test]
    fn missing_and_divergent_records_are_detected() {
        assert_eq!(
            violated_invariant(
                ReferenceLog::default(),
                &[(0, "a", "1"), (1, "b", "2"), (2, "a", "3"), (3, "c", "4")]
            ),
            None
        );
        assert_eq!(
            violated_invariant(ReferenceLog::default(), &[(0, "a", "1"), (2, "a", "3")]),
            Some("committed_records_survive")
        );
        assert_eq!(
            violated_invariant(
                ReferenceLog::default(),
                &[(0, "a", "1"), (1, "b", "2"), (2, "a", "4")]
            ),
            Some("no_offset_is_given_twice")
        );
    }

    #[test]
    fn only_compactable_or_deletable_records_may_be_missing() {
        let compacted = || ReferenceLog {
            compactable_below: i64::MAX,
            ..Default::default()
        };
        assert_eq!(
            violated_invariant(compacted(), &[(1, "b", "2"), (2, "a", "3")]),
            None
        );
        assert_eq!(
            violated_invariant(compacted(), &[(2, "a", "3")]),
            Some("committed_records_survive")
        );

        let deleted = || ReferenceLog {
            deletable_below: 1,
            ..Default::default()
        };
        assert_eq!(
            violated_invariant(deleted(), &[(1, "b", "2"), (2, "a", "3")]),
            None
        );
        assert_eq!(
            violated_invariant(deleted(), &[(2, "a", "3")]),
            Some("committed_records_survive")
        );
    }

    #[test]
    fn after_data_loss_only_superseded_records_may_be_missing() {
        let mut ledger = ReferenceLog {
            compactable_below: i64::MAX,
            ..Default::default()
        };
        ledger.adopt(
            1,
            &log(&[(0, "a", "1"), (1, "b", "2"), (2, "a", "3")]),
            0,
            3,
        );
        ledger.adopt(
            2,
            &log(&[(0, "a", "1"), (1, "b", "2"), (2, "c", "4")]),
            0,
            3,
        );
        assert_eq!(
            [0, 1, 2].map(|offset| ledger.may_be_missing(offset, &Records::new())),
            [true, false, false]
        );
    }

    #[test]
    fn records_at_the_offsets_of_deleted_ones_must_survive() {
        let mut ledger = ReferenceLog {
            deletable_below: 2,
            deleted_below: 2,
            ..Default::default()
        };
        let (old, new) = (
            log(&[(0, "a", "1"), (1, "b", "2")]),
            log(&[(0, "c", "3"), (1, "d", "4")]),
        );
        ledger.adopt(1, &old, 0, 2);
        ledger.resync_after_loss(&new);

        let verdicts = [&new, &old, &Records::new()].map(|replica| {
            ledger
                .find_mismatch(replica, 0, 2)
                .map(|(_, invariant, _)| invariant)
        });
        assert_eq!(
            verdicts,
            [
                None,
                Some("no_offset_is_given_twice"),
                Some("committed_records_survive")
            ]
        );
    }

    #[test]
    fn value_is_a_duplicate_only_if_both_transactions_commit() {
        let duplicate = |first_commits| {
            let record = |kind| Record {
                kind,
                key: None,
                value: Some("1".into()),
            };
            let marker = |commits| {
                record(RecordKind::Marker {
                    producer_id: 7,
                    commits,
                })
            };
            let records = [
                record(RecordKind::Transactional(7)),
                marker(first_commits),
                record(RecordKind::Transactional(7)),
                marker(true),
            ];
            ReferenceLog {
                records: (0..).zip(records).collect(),
                ..Default::default()
            }
            .duplicate()
        };

        assert_eq!((duplicate(false), duplicate(true)), (None, Some(2)));
    }
}
