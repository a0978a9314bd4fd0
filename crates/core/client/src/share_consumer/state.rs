//! The state that the caller's handle and the tasks of a share consumer share.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::acknowledgements::Acknowledgements;
use super::acquired::{AcquiredItem, AcquiredRecordIter};
use super::in_flight::{InFlight, PartitionAndBroker};
use super::{ShareConsumerError, ShareRecord};
use crate::error::ClientError;

/// Partitions by topic id.
pub(super) type Assignment = BTreeMap<Uuid, BTreeSet<i32>>;

pub(super) type AckResult = (TopicPartition, Result<(), ClientError>);

/// Acknowledgements that are queued for a broker or in flight.
pub(super) struct PendingAcks {
    pub(super) origin: PartitionAndBroker,
    pub(super) acknowledgements: Acknowledgements,
    /// The deadline for retrying these acknowledgements.
    pub(super) deadline: Instant,
    pub(super) settled: Option<mpsc::UnboundedSender<AckResult>>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) subscription: BTreeSet<String>,
    /// The number of running polls.
    pub(super) polls: usize,
    pub(super) last_poll: Option<Instant>,
    /// The partitions that the group coordinator assigned.
    pub(super) assignment: Assignment,
    /// Whether the last poll was empty and no records have arrived since.
    pub(super) wants_records: bool,
    pub(super) acquired: VecDeque<AcquiredRecordIter>,
    pub(super) in_flight: InFlight,
    /// The queued acknowledgements, by broker id.
    pub(super) outgoing: BTreeMap<i32, Vec<PendingAcks>>,
    /// The record lock duration that a broker last reported.
    pub(super) acquisition_lock_timeout: Option<Duration>,
    pub(super) errors: VecDeque<ShareConsumerError>,
}

impl State {
    /// Returns about `max` records. Like Kafka, it never splits an acquired batch.
    pub(super) fn take(
        &mut self,
        max: usize,
        may_renew: bool,
    ) -> Result<Vec<ShareRecord>, ShareConsumerError> {
        let mut records = Vec::new();
        while let Some(acquired) = self.acquired.front_mut() {
            let batch = self.in_flight.batch(&acquired.origin);
            while records.len() < max || !acquired.is_between_batches() {
                match acquired.next() {
                    Some(AcquiredItem::Record(record)) => {
                        batch.add(&record, may_renew);
                        records.push(record);
                    }
                    Some(AcquiredItem::Gap(first, last)) => batch.add_gap(first, last),
                    // Return the valid records before the error.
                    Some(item @ AcquiredItem::Broken(..)) if !records.is_empty() => {
                        acquired.put_back(item);
                        return Ok(records);
                    }
                    Some(AcquiredItem::Broken(first, last, error)) => {
                        batch.add_corrupt_range(first, last);
                        let partition = acquired.origin.0.topic_partition.clone();
                        return Err(ShareConsumerError::Corrupt {
                            partition,
                            offset: first,
                            error,
                        });
                    }
                    None => break,
                }
            }

            if acquired.is_done() {
                self.acquired.pop_front();
            }

            if records.len() >= max {
                break;
            }
        }

        Ok(records)
    }

    /// Queues pending acknowledgements for the driver. Returns their partitions.
    pub(super) fn send_acknowledged(
        &mut self,
        deadline: Instant,
        settled: Option<&mpsc::UnboundedSender<AckResult>>,
    ) -> Vec<TopicPartition> {
        let mut partitions = Vec::new();
        for (origin, acknowledgements) in self.in_flight.take_acknowledged() {
            partitions.push(origin.0.topic_partition.clone());
            let outgoing = PendingAcks {
                acknowledgements,
                deadline,
                settled: settled.cloned(),
                origin,
            };
            self.outgoing
                .entry(outgoing.origin.1)
                .or_default()
                .push(outgoing);
        }
        partitions
    }
}
