//! The transaction coordinator's core: the transactional ids of one partition of
//! `__transaction_state`. Source: `TransactionCoordinator`, `TransactionStateManager`,
//! `TransactionMarkerChannelManager`; KIP-98, KIP-360, KIP-890.
//!
//! A PrepareCommit or PrepareAbort record fixes a transaction's outcome. Once it is committed,
//! markers are written to all of the transaction's partitions. A CompleteCommit or CompleteAbort
//! record then allows the next transaction to start. A new coordinator resends the markers of
//! prepared transactions, so they always complete.
//!
//! A [`TransactionShard`] handles requests, deadlines and reports of markers. It returns
//! [`Effects`]: records to append, and a step to run once they are committed. It uses its broker
//! through [`Environment`].
//!
//! Invariant: markers are sent only after the Prepare record is committed.
//!
//! Invariant: while a transaction is prepared but not complete, other operations on its
//! transactional id fail with CONCURRENT_TRANSACTIONS.
//!
//! Differs: Kafka also returns CONCURRENT_TRANSACTIONS while any record is being appended. Here the
//! request is queued instead.

mod add_partitions;
mod completion;
pub mod config;
pub(crate) mod confirmation;
mod describe;
mod end_transaction;
mod expiry;
mod init_producer_id;
pub(crate) mod lost_state;
pub mod metadata;
pub mod records;

#[cfg(test)]
mod sim;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;

use completion::Retries;
pub use completion::{MarkersWritten, TransactionMarkers};
use config::TransactionCoordinatorConfig;
pub use describe::TransactionFilter;
pub use end_transaction::EndTransaction;
pub use init_producer_id::{InitProducerId, validate_init_producer_id};
pub use metadata::{ProducerIdAndEpoch, TransactionMetadata, TransactionState};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::codec::EncodeError;
use ottla_wire::protocol::error_code::ErrorCode;

use super::runtime::{self, LogEntry, Shard};
use super::timers::{Now, Timers};
use lost_state::LoadedProducer;
use records::TransactionRecord;

/// The broker services that a transaction shard needs. None of them blocks.
pub trait Environment: Send + Sync + 'static {
    /// Returns an unused producer id, or a retriable error if none is available yet.
    fn next_producer_id(&self) -> Result<i64, ErrorCode>;

    /// Returns the finalized level of the feature transaction.version.
    fn transaction_version(&self) -> i16;

    /// Starts writing markers to local and remote partitions. The results are passed to
    /// [`TransactionShard::markers_written`].
    fn write_markers(&self, markers: TransactionMarkers);
}

/// The effects of an operation on a [`TransactionShard`] besides its own result. All records are
/// replayed, and no request is parked.
pub type Effects = runtime::Effects<TransactionRecord, AfterCommit, Infallible>;

/// A post-commit action, with the transactional ids it applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AfterCommit {
    /// The transactions' Prepare records are committed, so their markers can be sent.
    SendMarkers(Vec<String>),
    /// The same, for transactions that have timed out.
    AbortTimedOut(Vec<String>),
    /// The transaction is complete.
    Complete(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum TimerKey {
    /// The next check for transactions that have timed out.
    AbortTimedOut,
    /// The next check for unused transactional ids.
    RemoveExpired,
    /// The next attempt to complete a prepared transaction.
    Resume(String),
    /// The next step for the ids that a loss of records has fenced.
    RetireFenced,
}

/// The maximum number of transactional ids changed per sweep. Reaching it triggers another sweep.
const IDS_PER_SWEEP: usize = 1000;
/// The pause after a full sweep of expired ids. If its append has failed, the next one finds the
/// same ids, so without a pause the shard would do nothing else.
const SWEEP_BACKOFF_MS: i64 = 1000;

#[derive(Clone, Copy)]
struct StartTime {
    /// The time in the transaction's record, which identifies the transaction.
    wall_ms: i64,
    monotonic_ms: i64,
}

/// The transactional ids of one partition of `__transaction_state`.
pub struct TransactionShard {
    config: TransactionCoordinatorConfig,
    environment: Arc<dyn Environment>,
    /// The coordinator epoch for the markers.
    leader_epoch: i32,
    transactions: BTreeMap<String, TransactionMetadata>,
    /// For each prepared transaction, the partitions that have not acknowledged their marker.
    awaiting_markers: BTreeMap<String, BTreeSet<TopicPartition>>,
    retries: Retries,
    /// When each open transaction began.
    start_times: BTreeMap<String, StartTime>,
    /// When open transactions were last checked, in monotonic milliseconds.
    last_check_ms: Option<i64>,
    /// The log may have lost records that followed those below this offset.
    loss_offset: i64,
    has_crashed: bool,
    /// The ids whose loaded state is not known to be complete; see `lost_state`.
    loaded: BTreeMap<String, LoadedProducer>,
    /// The open transactions whose partitions may have lost records.
    unchecked: BTreeSet<String>,
    timers: Timers<TimerKey, ()>,
}

impl TransactionShard {
    /// Returns an empty shard.
    pub fn new(
        config: TransactionCoordinatorConfig,
        environment: Arc<dyn Environment>,
    ) -> TransactionShard {
        TransactionShard {
            config,
            environment,
            leader_epoch: -1,
            transactions: BTreeMap::new(),
            awaiting_markers: BTreeMap::new(),
            retries: Retries::default(),
            start_times: BTreeMap::new(),
            last_check_ms: None,
            loss_offset: 0,
            has_crashed: false,
            loaded: BTreeMap::new(),
            unchecked: BTreeSet::new(),
            timers: Timers::default(),
        }
    }

    pub fn transaction(&self, transactional_id: &str) -> Option<&TransactionMetadata> {
        self.transactions.get(transactional_id)
    }

    pub fn transactions(&self) -> impl Iterator<Item = (&str, &TransactionMetadata)> {
        self.transactions
            .iter()
            .map(|(id, metadata)| (id.as_str(), metadata))
    }

    /// Returns the effects that write a transactional id's new state.
    fn write_transition(&self, transactional_id: &str, metadata: TransactionMetadata) -> Effects {
        let after_commit = metadata
            .state
            .is_prepared()
            .then(|| AfterCommit::SendMarkers(vec![transactional_id.to_owned()]));
        Effects {
            records: vec![self.record(transactional_id, Some(metadata))],
            replay: true,
            after_commit,
            ..Effects::default()
        }
    }

    fn record(
        &self,
        transactional_id: &str,
        metadata: Option<TransactionMetadata>,
    ) -> TransactionRecord {
        let has_tagged_fields = self.environment.transaction_version() >= 1;
        TransactionRecord {
            transactional_id: transactional_id.to_owned(),
            metadata,
            value_version: if has_tagged_fields { 1 } else { 0 },
        }
    }

    /// Returns the state of the transactional id in a producer's request.
    fn find(
        &self,
        transactional_id: &str,
        producer: ProducerIdAndEpoch,
    ) -> Result<&TransactionMetadata, ErrorCode> {
        if transactional_id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        self.check_not_retired(transactional_id, producer)?;
        self.transactions
            .get(transactional_id)
            .ok_or(ErrorCode::InvalidProducerIdMapping)
    }
}

impl Shard for TransactionShard {
    type Record = TransactionRecord;
    type AfterCommit = AfterCommit;
    type Parked = Infallible;

    const SERVES_BROKERS: bool = true;

    fn encode(record: &TransactionRecord) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        record.encode()
    }

    fn begin_epoch(&mut self, leader_epoch: i32) {
        self.leader_epoch = leader_epoch;
    }

    fn continue_in_epoch(&mut self, leader_epoch: i32) {
        self.leader_epoch = leader_epoch;
        self.request_markers_again();
    }

    fn replay(&mut self, _offset: i64, record: TransactionRecord) {
        let next = record.metadata.as_ref();
        self.track_producer_id(&record.transactional_id, next);
        if !next.is_some_and(|next| next.state.is_prepared()) {
            self.awaiting_markers.remove(&record.transactional_id);
            self.retries.end(&record.transactional_id);
        }
        if !next.is_some_and(|next| next.state == TransactionState::Ongoing) {
            self.unchecked.remove(&record.transactional_id);
        }

        match record.metadata {
            Some(metadata) => self.transactions.insert(record.transactional_id, metadata),
            None => self.transactions.remove(&record.transactional_id),
        };
    }

    fn load(&mut self, entry: LogEntry) {
        let LogEntry::Record {
            offset, key, value, ..
        } = entry
        else {
            return;
        };
        match TransactionRecord::decode(key, value) {
            Ok(Some(record)) => {
                let loaded = record
                    .metadata
                    .as_ref()
                    .map(|_| record.transactional_id.clone());
                self.replay(offset, record);
                if let Some(transactional_id) = loaded {
                    self.note_loaded(transactional_id, offset);
                }
            }
            Ok(None) => tracing::warn!(
                offset,
                "skipping a transaction log record of an unknown type or version"
            ),
            Err(error) => {
                tracing::warn!(
                    offset,
                    %error,
                    "skipping a transaction log record that cannot be read"
                )
            }
        }
    }

    /// Resumes the completion of prepared transactions.
    fn on_loaded(&mut self, now: Now) -> Effects {
        self.suspect_partitions(|_| true);
        let fenced_count = self.fenced_ids().count();
        if fenced_count > 0 {
            tracing::warn!(
                "the transaction log may have lost records, as after a power failure; the \
                 producers of {fenced_count} transactional ids are fenced, and must be restarted"
            );
            self.timers.schedule(now, TimerKey::RetireFenced, 0, ());
        }

        self.track_open_transactions(now);
        self.timers.schedule(
            now,
            TimerKey::AbortTimedOut,
            self.config.abort_timed_out_interval_ms,
            (),
        );
        self.timers.schedule(
            now,
            TimerKey::RemoveExpired,
            self.config.remove_expired_interval_ms,
            (),
        );

        let prepared = self
            .transactions
            .iter()
            .filter(|(_, metadata)| metadata.state.is_prepared());
        let prepared: Vec<String> = prepared.map(|(id, _)| id.clone()).collect();
        Effects {
            after_commit: (!prepared.is_empty()).then_some(AfterCommit::SendMarkers(prepared)),
            ..Effects::default()
        }
    }

    fn on_unloaded(&mut self, _now: Now) -> Effects {
        self.awaiting_markers.clear();
        self.timers.clear();
        Effects::default()
    }

    fn next_deadline(&self) -> Option<u64> {
        self.timers.next_deadline()
    }

    fn poll(&mut self, now: Now) -> Option<Effects> {
        let (key, ()) = self.timers.pop_due(now)?;
        Some(match key {
            TimerKey::AbortTimedOut => self.abort_timed_out(now),
            TimerKey::RemoveExpired => self.remove_expired(now),
            TimerKey::RetireFenced => self.retire_fenced(now),
            TimerKey::Resume(transactional_id) => self.resume(now, &transactional_id),
        })
    }

    fn committed(
        &mut self,
        after: AfterCommit,
        result: Result<(), ErrorCode>,
        now: Now,
    ) -> Effects {
        match (after, result) {
            (AfterCommit::SendMarkers(ids), Ok(())) => self.on_prepare_committed(now, &ids),
            (AfterCommit::AbortTimedOut(ids), Ok(())) => {
                for transactional_id in &ids {
                    tracing::info!(transactional_id, "a transaction timed out and is aborted");
                }
                // A full sweep may have left some. Only its success triggers the next one early.
                if ids.len() == IDS_PER_SWEEP {
                    self.timers.schedule(now, TimerKey::AbortTimedOut, 0, ());
                }
                self.on_prepare_committed(now, &ids)
            }
            (AfterCommit::Complete(_), Ok(())) => Effects::default(),

            // The runtime logs the failure, once for the whole shard.
            (AfterCommit::SendMarkers(ids) | AfterCommit::AbortTimedOut(ids), Err(_)) => {
                ids.into_iter().for_each(|id| self.resume_later(now, id));
                Effects::default()
            }
            (AfterCommit::Complete(id), Err(_)) => {
                self.resume_later(now, id);
                Effects::default()
            }
        }
    }
}
