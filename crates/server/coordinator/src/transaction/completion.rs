//! Completes prepared transactions: sends their markers, handles the results, and retries failures.
//! Source: `TransactionMarkerChannelManager`, `TransactionMarkerRequestCompletionHandler`.
//!
//! Invariant: a transaction completes only when all its existing partitions have the marker, or a
//! later epoch of its producer.
//!
//! Differs: Kafka leaves a transaction prepared for ever if a partition has a later epoch, which
//! happens when the coordinator's log has lost its tail.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::metadata::{ProducerIdAndEpoch, TransactionMetadata};
use super::records::TransactionRecord;
use super::{AfterCommit, Effects, TimerKey, TransactionShard};
use crate::runtime::{TransactionMarker, retry_delay_ms};
use crate::timers::Now;

/// A transaction marker and the partitions to write it to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionMarkers {
    pub transactional_id: String,
    pub marker: TransactionMarker,
    pub partitions: BTreeSet<TopicPartition>,
}

/// The result of writing markers. A partition that no longer exists counts as having its marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MarkersWritten {
    pub transactional_id: String,
    pub marker: TransactionMarker,
    pub results: Vec<(TopicPartition, ErrorCode)>,
}

/// The failures after which markers count as blocked. A change of leader causes a few.
const FAILURES_TO_REPORT: u32 = 3;

/// The prepared transactions whose completion has failed.
#[derive(Debug, Default)]
pub(super) struct Retries {
    /// How often each has failed since the last change of the partitions.
    failures: BTreeMap<String, u32>,
    /// Whether the log says that markers are blocked.
    is_reported: bool,
}

impl Retries {
    pub(super) fn end(&mut self, transactional_id: &str) {
        self.failures.remove(transactional_id);
        if self.failures.is_empty() && std::mem::take(&mut self.is_reported) {
            tracing::info!("transaction markers are written again");
        }
    }

    /// Logs the first lasting failure of the shard's markers.
    fn report(&mut self, transactional_id: &str, partition: &TopicPartition, error: ErrorCode) {
        let is_lasting = self.failures.get(transactional_id) >= Some(&FAILURES_TO_REPORT);
        if is_lasting && !std::mem::replace(&mut self.is_reported, true) {
            tracing::warn!(
                transactional_id,
                %partition,
                %error,
                "a transaction marker cannot be written, so the transaction waits; others may too"
            );
        }
    }
}

/// What to do after a partition has responded to a marker write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MarkerOutcome {
    Done,
    Retry,
    /// The partition has a later epoch of the producer, so the transaction has already ended there.
    Superseded,
    /// Stop sending markers: a newer coordinator has fenced this write.
    Abandon,
}

fn marker_outcome(error: ErrorCode) -> MarkerOutcome {
    match error {
        // A log whose format does not support transactions needs no marker.
        ErrorCode::None
        | ErrorCode::UnsupportedForMessageFormat
        | ErrorCode::UnsupportedVersion => MarkerOutcome::Done,
        ErrorCode::InvalidProducerEpoch => MarkerOutcome::Superseded,
        ErrorCode::TransactionCoordinatorFenced => MarkerOutcome::Abandon,
        _ => MarkerOutcome::Retry,
    }
}

impl TransactionShard {
    /// Sends the markers of transactions whose Prepare records are committed. Those without
    /// partitions are complete at once.
    pub(super) fn on_prepare_committed(&mut self, now: Now, ids: &[String]) -> Effects {
        let mut effects = Effects {
            replay: true,
            divisible: true,
            ..Effects::default()
        };
        for id in ids {
            effects.records.extend(self.send_markers(now, id));
        }

        if let [record] = effects.records.as_slice() {
            effects.after_commit = Some(AfterCommit::Complete(record.transactional_id.clone()));
        } else {
            // Each transaction is checked again later, in case this append fails.
            for record in &effects.records {
                self.resume_later(now, record.transactional_id.clone());
            }
        }
        effects
    }

    /// Sends a prepared transaction's markers. Returns its Complete record if none are needed.
    pub(super) fn send_markers(
        &mut self,
        now: Now,
        transactional_id: &str,
    ) -> Option<TransactionRecord> {
        let metadata = self
            .transactions
            .get(transactional_id)
            .filter(|metadata| metadata.state.is_prepared())?;

        if metadata.partitions.is_empty() {
            self.awaiting_markers
                .insert(transactional_id.to_owned(), BTreeSet::new());
            return Some(self.record(transactional_id, Some(metadata.completed(now.wall_ms))));
        }

        let markers = self.markers(transactional_id, metadata, metadata.partitions.clone());
        self.awaiting_markers
            .insert(transactional_id.to_owned(), markers.partitions.clone());
        self.environment.write_markers(markers);
        None
    }

    fn markers(
        &self,
        transactional_id: &str,
        metadata: &TransactionMetadata,
        partitions: BTreeSet<TopicPartition>,
    ) -> TransactionMarkers {
        TransactionMarkers {
            transactional_id: transactional_id.to_owned(),
            marker: TransactionMarker {
                producer_id: metadata.producer_id,
                producer_epoch: metadata.producer_epoch,
                coordinator_epoch: self.leader_epoch,
                commit: metadata.state == super::TransactionState::PrepareCommit,
                transaction_version: metadata.client_transaction_version,
            },
            partitions,
        }
    }

    /// Resends pending markers in a new coordinator epoch, as older results are ignored.
    pub(super) fn request_markers_again(&self) {
        for (id, waiting) in &self.awaiting_markers {
            // If a retry is scheduled, it will resend the markers.
            if waiting.is_empty() || self.timers.is_set(&TimerKey::Resume(id.clone())) {
                continue;
            }
            if let Some(metadata) = self.transactions.get(id) {
                self.environment
                    .write_markers(self.markers(id, metadata, waiting.clone()));
            }
        }
    }

    /// Handles the results of writing transaction markers.
    pub fn markers_written(&mut self, now: Now, report: &MarkersWritten) -> Effects {
        let id = &report.transactional_id;
        let Some(metadata) = self.transactions.get(id) else {
            return Effects::default();
        };

        let marker = &report.marker;
        let producer = ProducerIdAndEpoch {
            producer_id: marker.producer_id,
            producer_epoch: marker.producer_epoch,
        };
        // Ignore stale results from an earlier transaction or coordinator epoch.
        let is_current = metadata.state.is_prepared()
            && metadata.producer() == producer
            && marker.coordinator_epoch == self.leader_epoch;
        if !is_current {
            return Effects::default();
        }
        let Some(waiting) = self.awaiting_markers.get_mut(id) else {
            return Effects::default();
        };

        let mut diverged_partition = None;
        for (partition, error) in &report.results {
            match marker_outcome(*error) {
                MarkerOutcome::Done => {
                    waiting.remove(partition);
                }
                MarkerOutcome::Superseded => {
                    waiting.remove(partition);
                    diverged_partition = Some(partition);
                }
                MarkerOutcome::Retry => self.retries.report(id, partition, *error),
                MarkerOutcome::Abandon => {
                    tracing::warn!(
                        transactional_id = id,
                        %partition,
                        %error,
                        "a transaction marker was rejected with a fatal error; not retrying"
                    );
                    self.awaiting_markers.remove(id);
                    return Effects::default();
                }
            }
        }

        let is_complete = waiting.is_empty();
        if let Some(partition) = diverged_partition {
            self.fence_after_loss(now, id, partition);
        }

        if is_complete {
            return self.complete(now, id);
        }
        self.resume_later(now, id.clone());
        Effects::default()
    }

    /// Writes the CompleteCommit or CompleteAbort record.
    fn complete(&self, now: Now, transactional_id: &str) -> Effects {
        let Some(metadata) = self.transactions.get(transactional_id) else {
            return Effects::default();
        };
        let effects = self.write_transition(transactional_id, metadata.completed(now.wall_ms));
        Effects {
            after_commit: Some(AfterCommit::Complete(transactional_id.to_owned())),
            ..effects
        }
    }

    /// Schedules the next attempt to complete a transaction, unless it was never prepared.
    pub(super) fn resume_later(&mut self, now: Now, transactional_id: String) {
        let metadata = self.transactions.get(&transactional_id);
        if !metadata.is_some_and(|metadata| metadata.state.is_prepared()) {
            return;
        }

        let failures = self.retries.failures.entry(transactional_id.clone());
        let failures = failures.or_default();
        let delay_ms = retry_delay_ms(*failures).cast_signed();
        *failures = failures.saturating_add(1);
        self.timers
            .schedule(now, TimerKey::Resume(transactional_id), delay_ms, ());
    }

    /// Retries soon, because the leader or the ISR of a partition may have changed.
    pub fn end_backoffs(&mut self, now: Now) {
        for (id, failures) in &mut self.retries.failures {
            let key = TimerKey::Resume(id.clone());
            if std::mem::take(failures) > 1 && self.timers.is_set(&key) {
                let delay_ms = retry_delay_ms(0).cast_signed();
                self.timers.schedule(now, key, delay_ms, ());
            }
        }
    }

    /// Retries the completion of a prepared transaction.
    pub(super) fn resume(&mut self, now: Now, transactional_id: &str) -> Effects {
        let Some(metadata) = self
            .transactions
            .get(transactional_id)
            .filter(|metadata| metadata.state.is_prepared())
        else {
            return Effects::default();
        };

        match self.awaiting_markers.get(transactional_id) {
            // The Prepare record may not be committed, so write it again.
            None => self.write_transition(transactional_id, metadata.clone()),
            Some(waiting) if waiting.is_empty() => self.complete(now, transactional_id),
            Some(waiting) => {
                let markers = self.markers(transactional_id, metadata, waiting.clone());
                self.environment.write_markers(markers);
                Effects::default()
            }
        }
    }
}
