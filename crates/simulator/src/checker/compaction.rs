//! Checks that an in-sync replica of a compacted log means what the reference log means.
//!
//! Compaction may remove a transaction marker or a tombstone, but only after the records that it
//! applies to. A replica that was away meanwhile can keep those records and never get the marker or
//! the tombstone.

use std::collections::BTreeMap;
use std::ops::Range;

use super::ledger::ReferenceLog;
use super::segments::{Record, RecordKind, Records, first_marker, visible_records};
use super::{InvariantChecker, Node, PartitionKey};

/// The name of an invariant, and how it is violated.
type Finding = (&'static str, String);

impl ReferenceLog {
    /// Returns a record that a replica has kept without its marker or its tombstone.
    pub(super) fn find_outdated_record(&self, replica: &Records) -> Option<Finding> {
        if self.compactable_below == 0 {
            return None;
        }
        self.find_missed_marker(replica)
            .or_else(|| self.find_missed_tombstone(replica))
    }

    /// Returns the offsets at which a replica can be compared with the reference log.
    fn comparable_offsets(&self, replica: &Records) -> Range<i64> {
        let start = self.exact_from.max(self.deleted_below);
        let end = replica.last_key_value().map_or(0, |(last, _)| last + 1);
        start..end.max(start)
    }

    /// Finds a transactional record whose next marker in `replica` is missing, or has another
    /// outcome than in the reference log.
    fn find_missed_marker(&self, replica: &Records) -> Option<Finding> {
        let offsets = self.comparable_offsets(replica);
        replica
            .range(offsets.clone())
            .find_map(|(&offset, record)| {
                let RecordKind::Transactional(producer_id) = record.kind else {
                    return None;
                };
                let committed = self.records.range(offset..offsets.end);
                let (marker_offset, commits) = first_marker(committed, producer_id)?;

                let invariant = match first_marker(replica.range(offset..), producer_id) {
                    Some((_, replica_commits)) if replica_commits == commits => return None,
                    Some((_, true)) => "aborted_records_stay_hidden",
                    Some((_, false)) => "committed_records_survive",
                    None => "stable_offsets_advance",
                };
                let marker = if commits { "commit" } else { "abort" };
                let detail =
                    format!("has {record:?} at {offset}, but not its {marker} at {marker_offset}");
                Some((invariant, detail))
            })
    }

    /// Finds a key that still has a value in `replica`, although a later tombstone has deleted it.
    fn find_missed_tombstone(&self, replica: &Records) -> Option<Finding> {
        let latest_by_key: BTreeMap<_, (i64, &Record)> = visible_records(replica)
            .into_iter()
            .map(|(offset, record)| (&record.key, (offset, record)))
            .collect();

        let committed = self.visible();
        committed
            .range(self.comparable_offsets(replica))
            .filter(|(offset, record)| record.value.is_none() && !replica.contains_key(offset))
            .find_map(|(&deleted_at, tombstone)| {
                let &(offset, record) = latest_by_key.get(&tombstone.key)?;
                let detail =
                    format!("has {record:?} at {offset}, but no tombstone at {deleted_at}");
                (offset < deleted_at && record.value.is_some())
                    .then_some(("deleted_keys_stay_deleted", detail))
            })
    }
}

impl InvariantChecker {
    /// Returns whether a partition's last committed record is part of an open transaction.
    pub(crate) fn ends_in_open_transaction(&self, key: PartitionKey) -> bool {
        let last = self.ledgers[&key].records.last_key_value();
        last.is_some_and(|(_, record)| matches!(record.kind, RecordKind::Transactional(_)))
    }

    /// Returns whether a leader has compacted away a marker beyond the end of `absent`'s log.
    pub(crate) fn has_expired_beyond(
        &self,
        key: PartitionKey,
        leader: &Node,
        absent: &Node,
    ) -> bool {
        let absent_log = self.replica(absent, key, 0);
        let from = absent_log.last_key_value().map_or(0, |(last, _)| last + 1);
        let leader_log = self.replica(leader, key, from);
        let leader_end = leader_log.last_key_value().map_or(from, |(&last, _)| last);

        let is_marker = |record: &Record| matches!(record.kind, RecordKind::Marker { .. });
        let mut missed = self.ledgers[&key].records.range(from..leader_end);
        missed.any(|(offset, record)| is_marker(record) && !leader_log.contains_key(offset))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRODUCER: i64 = 7;

    fn write(key: &'static str, value: Option<&'static str>) -> Record {
        Record {
            kind: RecordKind::Transactional(PRODUCER),
            key: Some(key.into()),
            value: value.map(Into::into),
        }
    }

    fn marker(commits: bool) -> Record {
        Record {
            kind: RecordKind::Marker {
                producer_id: PRODUCER,
                commits,
            },
            key: None,
            value: None,
        }
    }

    /// Returns the invariant that a replica with only these offsets violates.
    fn violated(offsets: &[i64]) -> Option<&'static str> {
        let plain = Record {
            kind: RecordKind::Plain,
            ..write("z", Some("4"))
        };
        let records = [
            write("a", Some("1")),
            marker(true),
            write("b", Some("2")),
            marker(false),
            write("a", None),
            marker(true),
            write("c", Some("3")),
            marker(true),
            plain,
        ];
        let ledger = ReferenceLog {
            records: (0..).zip(records).collect(),
            compactable_below: i64::MAX,
            ..Default::default()
        };

        let mut replica = ledger.records.clone();
        replica.retain(|offset, _| offsets.contains(offset));
        let finding = ledger.find_outdated_record(&replica);
        finding.map(|(invariant, _)| invariant)
    }

    #[test]
    fn a_replica_may_be_behind_or_compacted_to_any_degree() {
        assert_eq!(violated(&[0, 1, 2]), None);
        assert_eq!(violated(&[0, 1, 2, 3, 4, 5, 6, 7, 8]), None);
        assert_eq!(violated(&[1, 3, 4, 5, 6, 7, 8]), None);
        assert_eq!(violated(&[6, 7, 8]), None);
    }

    #[test]
    fn a_record_must_not_outlive_its_marker_or_its_tombstone() {
        assert_eq!(violated(&[2, 6, 7, 8]), Some("aborted_records_stay_hidden"));
        assert_eq!(violated(&[6, 8]), Some("stable_offsets_advance"));
        assert_eq!(
            violated(&[0, 1, 6, 7, 8]),
            Some("deleted_keys_stay_deleted")
        );
    }
}
