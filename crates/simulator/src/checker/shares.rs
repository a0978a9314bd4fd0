//! Tracks which records of [`INPUT_TOPIC`] the share group has acquired, received and accepted.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::ledger::ReferenceLog;
use crate::load::{DELIVERY_COUNT_LIMIT, INPUT_TOPIC};

type PartitionOffset = (i32, i64);

#[derive(Default)]
pub(super) struct ShareGroupTracker {
    /// The first offset acquired per partition. The group must receive all records from there on.
    first_acquired: BTreeMap<i32, i64>,
    /// The records that were delivered to a member or reached the delivery count limit.
    pub(super) delivered: BTreeSet<PartitionOffset>,
    pub(super) accepted: BTreeSet<PartitionOffset>,
    /// The first record that was redelivered after being accepted.
    pub(super) acquired_again: Option<PartitionOffset>,
}

impl ShareGroupTracker {
    /// Records an acquisition. As in Kafka, an isolated former leader may deliver from stale state.
    pub(super) fn acquired(
        &mut self,
        partition: i32,
        offsets: RangeInclusive<i64>,
        delivery_count: i16,
        is_leader: bool,
    ) {
        let (first, last) = offsets.clone().into_inner();
        self.first_acquired
            .entry(partition)
            .and_modify(|offset| *offset = first.min(*offset))
            .or_insert(first);
        // The broker gives a record up after its last attempt, so that counts as a delivery.
        if delivery_count >= DELIVERY_COUNT_LIMIT {
            self.delivered
                .extend(offsets.map(|offset| (partition, offset)));
        }
        let already_accepted = self
            .accepted
            .range((partition, first)..=(partition, last))
            .next()
            .filter(|_| is_leader);
        self.acquired_again = self.acquired_again.or(already_accepted.copied());
    }

    /// Returns a record that has not been delivered to the share group yet.
    pub(super) fn find_undelivered<'a>(
        &self,
        ledgers: impl Iterator<Item = &'a ReferenceLog>,
    ) -> Option<PartitionOffset> {
        ledgers
            .filter(|ledger| ledger.topic == INPUT_TOPIC)
            .find_map(|ledger| {
                let owed = ledger
                    .records
                    .range(self.first_acquired.get(&ledger.partition)?..);
                owed.map(|(&offset, _)| (ledger.partition, offset))
                    .find(|spot| !self.delivered.contains(spot))
            })
    }
}
