//! The records that the caller holds, with their acknowledgements so far.
//!
//! Source: `ShareFetch`, `ShareInFlightBatch`.

use std::collections::BTreeMap;

use ottla_wire::common::topic_partition::TopicPartition;

use super::acknowledgements::{AcknowledgeType, Acknowledgements};
use super::{ShareRecord, TopicIdPartition};

/// A partition and the broker that acquired its records, which must get their acknowledgements.
pub(super) type PartitionAndBroker = (TopicIdPartition, i32);

#[derive(Default)]
pub(super) struct InFlight {
    batches: BTreeMap<PartitionAndBroker, Batch>,
}

/// The in-flight records of one partition from one broker.
#[derive(Default)]
pub(super) struct Batch {
    records: BTreeMap<i64, DeliveredRecord>,
    acknowledgements: Acknowledgements,
    /// Offsets whose records could not be read.
    broken: Vec<(i64, i64)>,
    /// Records whose locks are being renewed.
    renewing: BTreeMap<i64, ShareRecord>,
    renewed: Vec<ShareRecord>,
}

#[derive(Default)]
struct DeliveredRecord {
    is_acknowledged: bool,
    /// A copy of the record, for redelivery after a lock renewal.
    record: Option<ShareRecord>,
}

impl Batch {
    /// Tracks a delivered record, keeping a copy if `may_renew` is set.
    pub(super) fn add(&mut self, record: &ShareRecord, may_renew: bool) {
        let delivered = DeliveredRecord {
            is_acknowledged: false,
            record: may_renew.then(|| record.clone()),
        };
        self.records.insert(record.record.offset, delivered);
    }

    pub(super) fn add_gap(&mut self, first: i64, last: i64) {
        self.acknowledgements.add_gap(first, last);
    }

    /// Marks corrupt records as rejected, unless the caller acknowledges them differently.
    pub(super) fn add_corrupt_range(&mut self, first: i64, last: i64) {
        self.acknowledgements
            .add(first, last, AcknowledgeType::Reject);
        self.broken.push((first, last));
    }
}

impl InFlight {
    pub(super) fn batch(&mut self, origin: &PartitionAndBroker) -> &mut Batch {
        self.batches.entry(origin.clone()).or_default()
    }

    /// Acknowledges one offset. Returns false if no record in flight has it.
    pub(super) fn acknowledge(
        &mut self,
        partition: &TopicPartition,
        offset: i64,
        acknowledge_type: AcknowledgeType,
    ) -> bool {
        for ((tip, _), batch) in &mut self.batches {
            if tip.topic_partition != *partition {
                continue;
            }
            if let Some(delivered) = batch.records.get_mut(&offset) {
                delivered.is_acknowledged = true;
                batch.acknowledgements.add(offset, offset, acknowledge_type);
                return true;
            }
            if batch
                .broken
                .iter()
                .any(|(first, last)| (*first..=*last).contains(&offset))
            {
                batch.acknowledgements.add(offset, offset, acknowledge_type);
                return true;
            }
        }
        false
    }

    /// Accepts all records without an acknowledgement.
    pub(super) fn accept_all(&mut self) {
        for batch in self.batches.values_mut() {
            for (offset, delivered) in batch
                .records
                .iter_mut()
                .filter(|(_, delivered)| !delivered.is_acknowledged)
            {
                delivered.is_acknowledged = true;
                batch
                    .acknowledgements
                    .add(*offset, *offset, AcknowledgeType::Accept);
            }
        }
    }

    pub(super) fn is_all_acknowledged(&self) -> bool {
        self.batches.values().all(|batch| {
            batch
                .records
                .values()
                .all(|delivered| delivered.is_acknowledged)
        })
    }

    /// Removes the acknowledged records and returns their acknowledgements. Records whose locks are
    /// being renewed are set aside until the result arrives.
    pub(super) fn take_acknowledged(&mut self) -> Vec<(PartitionAndBroker, Acknowledgements)> {
        let mut taken = Vec::new();
        self.batches.retain(|origin, batch| {
            let acknowledgements = std::mem::take(&mut batch.acknowledgements);
            let renewals = acknowledgements.renewals();
            let is_renewed = |offset: i64| {
                renewals
                    .iter()
                    .any(|(first, last)| (*first..=*last).contains(&offset))
            };
            let renewing = &mut batch.renewing;
            batch.records.retain(|offset, delivered| {
                if delivered.is_acknowledged && is_renewed(*offset) {
                    renewing.extend(delivered.record.take().map(|record| (*offset, record)));
                }
                !delivered.is_acknowledged
            });
            batch.broken.clear();

            if !acknowledgements.is_empty() {
                taken.push((origin.clone(), acknowledgements));
            }

            !batch.records.is_empty() || !batch.renewing.is_empty() || !batch.renewed.is_empty()
        });

        taken
    }

    /// Handles an acknowledgement result. Records whose locks were renewed are redelivered.
    pub(super) fn settled(
        &mut self,
        origin: &PartitionAndBroker,
        acknowledgements: &Acknowledgements,
        succeeded: bool,
    ) {
        let Some(batch) = self.batches.get_mut(origin) else {
            return;
        };
        for (first, last) in acknowledgements.renewals() {
            let offsets: Vec<i64> = batch
                .renewing
                .range(first..=last)
                .map(|(offset, _)| *offset)
                .collect();
            let records = offsets
                .iter()
                .filter_map(|offset| batch.renewing.remove(offset));
            let records: Vec<ShareRecord> = records.collect();
            if succeeded {
                batch.renewed.extend(records);
            }
        }
    }

    /// Returns whether records await a lock renewal or redelivery. They precede all others.
    pub(super) fn has_renewals(&self) -> bool {
        self.batches
            .values()
            .any(|batch| !batch.renewing.is_empty() || !batch.renewed.is_empty())
    }

    /// Hands out the records whose locks are renewed.
    pub(super) fn take_renewed(&mut self) -> Vec<ShareRecord> {
        let mut taken = Vec::new();
        for batch in self.batches.values_mut() {
            for record in batch.renewed.drain(..) {
                let delivered = DeliveredRecord {
                    is_acknowledged: false,
                    record: Some(record.clone()),
                };
                batch.records.insert(record.record.offset, delivered);
                taken.push(record);
            }
        }
        taken
    }
}
