//! The transactional producer's state machine.
//!
//! This module only keeps state, under the accumulator's lock: it gets the calls of the user and
//! the responses of coordinators, and returns the next request to send
//! ([`Transactions::next_job`]). [`super::coordination`] sends the requests, and [`super::sender`]
//! decides when.
//!
//! With `transaction.version` 0 and 1, the client sends AddPartitionsToTxn before producing to a
//! partition, and bumps the epoch only after an error. With version 2 (KIP-890), brokers add
//! partitions implicitly, and every commit or abort bumps the epoch.
//!
//! Invariants: there is one request at a time. A transaction only ends when none of its batches is
//! in flight. After an abortable error the producer sends nothing except the abort; after a fatal
//! error it sends nothing at all.
//!
//! Source: `TransactionManager`; KIP-98, KIP-360, KIP-447, KIP-588, KIP-890, KIP-939, KIP-1050.

mod jobs;
mod responses;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

pub(super) use jobs::{Completion, Job, Offsets, TxnRequest};
pub(super) use responses::JobResponse;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::sequences::ProducerIdAndEpoch;
use crate::consumer::ConsumerGroupMetadata;
use crate::error::{ApiError, ClientError, TransactionError};
use crate::retry::RetryTimer;

/// The first version of InitProducerId that can bump an epoch.
pub(super) const EPOCH_BUMP_VERSION: i16 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Uninitialized,
    Initializing,
    Ready,
    InTransaction,
    Committing,
    Aborting,
    AbortableError,
    FatalError,
}

impl State {
    fn name(self) -> &'static str {
        match self {
            State::Uninitialized => "UNINITIALIZED",
            State::Initializing => "INITIALIZING",
            State::Ready => "READY",
            State::InTransaction => "IN_TRANSACTION",
            State::Committing => "COMMITTING_TRANSACTION",
            State::Aborting => "ABORTING_TRANSACTION",
            State::AbortableError => "ABORTABLE_ERROR",
            State::FatalError => "FATAL_ERROR",
        }
    }

    fn can_transition_to(self, next: State) -> bool {
        use State::{
            AbortableError, Aborting, Committing, FatalError, InTransaction, Initializing, Ready,
            Uninitialized,
        };
        match next {
            Uninitialized => matches!(self, Ready | AbortableError),
            Initializing => matches!(self, Uninitialized | Committing | Aborting),
            Ready => matches!(self, Initializing | Committing | Aborting),
            InTransaction => matches!(self, Ready),
            Committing => matches!(self, InTransaction),
            Aborting => matches!(self, InTransaction | AbortableError),
            AbortableError => matches!(
                self,
                InTransaction | Committing | AbortableError | Initializing
            ),
            FatalError => true,
        }
    }
}

/// The cluster's finalized `transaction.version`, and its features epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ClusterTxnVersion {
    pub(super) epoch: i64,
    pub(super) level: i16,
}

/// A pending operation whose result the caller has not yet received.
struct Transition {
    state: State,
    operation: &'static str,
    done: Arc<Completion>,
}

pub(super) struct Transactions {
    id: Arc<str>,
    timeout_ms: i32,
    retry_pause: Duration,
    state: State,
    /// The error returned to callers while in an error state.
    error: Option<ClientError>,
    producer: Option<ProducerIdAndEpoch>,
    /// Whether `producer` comes from a cluster that was replaced. No record is sent with it.
    is_of_old_cluster: bool,
    /// Whether the transaction may have started on the coordinator.
    started: bool,
    /// Whether to bump the epoch after the transaction ends.
    bump_epoch: bool,
    version_2: bool,
    features_epoch: i64,
    coordinator_bumps_epochs: bool,
    /// Partitions with records, for which no AddPartitionsToTxn is queued yet.
    new_partitions: BTreeSet<TopicPartition>,
    /// Partitions whose AddPartitionsToTxn is queued or in flight.
    pending_partitions: BTreeSet<TopicPartition>,
    /// Partitions that belong to the transaction.
    partitions: BTreeSet<TopicPartition>,
    jobs: Vec<Job>,
    next_order: u64,
    in_flight: Option<Job>,
    transition: Option<Transition>,
}

fn api_error(code: ErrorCode, message: impl Into<String>) -> ClientError {
    ApiError::new(code, Some(message.into())).into()
}

fn replaced_cluster_error() -> ClientError {
    api_error(
        ErrorCode::InconsistentClusterId,
        "another cluster has replaced the one that this producer wrote to",
    )
}

fn invalid_state_error(message: String) -> ClientError {
    TransactionError::InvalidState(message).into()
}

impl Transactions {
    pub(super) fn new(id: &str, timeout_ms: i32, retry_pause: Duration) -> Transactions {
        Transactions {
            id: Arc::from(id),
            timeout_ms,
            retry_pause,
            state: State::Uninitialized,
            error: None,
            producer: None,
            is_of_old_cluster: false,
            started: false,
            bump_epoch: false,
            version_2: false,
            features_epoch: -1,
            coordinator_bumps_epochs: false,
            new_partitions: BTreeSet::new(),
            pending_partitions: BTreeSet::new(),
            partitions: BTreeSet::new(),
            jobs: Vec::new(),
            next_order: 0,
            in_flight: None,
            transition: None,
        }
    }

    pub(super) fn id(&self) -> &Arc<str> {
        &self.id
    }

    pub(super) fn producer(&self) -> Option<ProducerIdAndEpoch> {
        self.producer
    }

    pub(super) fn is_transaction_v2(&self) -> bool {
        self.version_2
    }

    pub(super) fn is_completing(&self) -> bool {
        matches!(self.state, State::Committing | State::Aborting)
    }

    /// Returns whether a transaction is open and has not failed fatally.
    pub(super) fn is_ongoing(&self) -> bool {
        matches!(
            self.state,
            State::InTransaction | State::Committing | State::Aborting | State::AbortableError
        )
    }

    pub(super) fn has_jobs(&self) -> bool {
        self.in_flight.is_some() || !self.jobs.is_empty()
    }

    pub(super) fn fatal_error(&self) -> Option<&ClientError> {
        self.error
            .as_ref()
            .filter(|_| self.state == State::FatalError)
    }

    fn move_to(&mut self, next: State) -> Result<(), ClientError> {
        if !self.state.can_transition_to(next) {
            let id = &self.id;
            let from = self.state.name();
            let to = next.name();
            return Err(invalid_state_error(format!(
                "TransactionalId {id}: Invalid transition attempted from state {from} to state {to}"
            )));
        }

        tracing::debug!(
            from = self.state.name(),
            to = next.name(),
            "transaction state"
        );
        self.state = next;
        self.error = None;
        Ok(())
    }

    fn check_error(&self) -> Result<(), ClientError> {
        match (&self.state, &self.error) {
            (State::AbortableError | State::FatalError, Some(error)) => Err(error.clone()),
            _ => Ok(()),
        }
    }

    /// Fails if a different operation timed out or was cancelled, because it must be retried first.
    fn check_transition(&mut self, operation: &str) -> Result<(), ClientError> {
        match &self.transition {
            Some(transition) if transition.done.seen.load(Ordering::Relaxed) => {
                self.transition = None;
                Ok(())
            }
            Some(Transition {
                operation: earlier, ..
            }) => Err(invalid_state_error(format!(
                "Cannot attempt operation `{operation}` because the previous call to `{earlier}` \
                 timed out and must be retried"
            ))),
            None => Ok(()),
        }
    }

    /// Starts an operation with `begin`, unless this call repeats one that timed out or was
    /// cancelled. In that case it returns the completion of the earlier call.
    fn in_transition(
        &mut self,
        state: State,
        operation: &'static str,
        begin: impl FnOnce(&mut Transactions) -> Result<Arc<Completion>, ClientError>,
    ) -> Result<Arc<Completion>, ClientError> {
        if let Some(transition) = &self.transition
            && transition.state == state
            && !transition.done.seen.load(Ordering::Relaxed)
        {
            return Ok(Arc::clone(&transition.done));
        }

        self.check_transition(operation)?;
        let done = begin(self)?;
        self.transition = Some(Transition {
            state,
            operation,
            done: Arc::clone(&done),
        });
        Ok(done)
    }

    fn enqueue(&mut self, work: TxnRequest, done: Arc<Completion>) {
        self.next_order += 1;
        self.jobs.push(Job {
            work,
            transactional_id: Arc::clone(&self.id),
            transaction_timeout_ms: self.timeout_ms,
            producer: self.producer,
            version_2: self.version_2,
            done,
            order: self.next_order,
            not_before: None,
            retry_timer: RetryTimer::default(),
        });
    }

    pub(super) fn initialize(&mut self) -> Result<Arc<Completion>, ClientError> {
        self.in_transition(State::Initializing, "initTransactions", |this| {
            this.check_error()?;
            this.move_to(State::Initializing)?;

            let done = Arc::<Completion>::default();
            this.enqueue(
                TxnRequest::InitProducerId { raise: false },
                Arc::clone(&done),
            );
            Ok(done)
        })
    }

    /// Updates the cluster's `transaction.version`. An upgrade to version 2 requires an epoch bump,
    /// because the previous transaction's markers may still be in flight.
    pub(super) fn update_txn_version(&mut self, announced: ClusterTxnVersion, initializing: bool) {
        if self.features_epoch >= announced.epoch {
            return;
        }

        self.features_epoch = announced.epoch;
        let was_version_2 = self.version_2;
        self.version_2 = announced.level >= 2;
        if !initializing && !was_version_2 && self.version_2 {
            self.bump_epoch = true;
        }
    }

    pub(super) fn begin(&mut self) -> Result<(), ClientError> {
        self.check_transition("beginTransaction")?;
        self.check_error()?;
        self.move_to(State::InTransaction)?;

        if self.is_of_old_cluster {
            self.abortable(replaced_cluster_error());
        }
        Ok(())
    }

    pub(super) fn commit(
        &mut self,
        announced: Option<ClusterTxnVersion>,
    ) -> Result<Arc<Completion>, ClientError> {
        self.in_transition(State::Committing, "commitTransaction", |this| {
            this.check_error()?;
            this.move_to(State::Committing)?;
            Ok(this.end_transaction(true, announced))
        })
    }

    pub(super) fn abort(
        &mut self,
        announced: Option<ClusterTxnVersion>,
    ) -> Result<Arc<Completion>, ClientError> {
        self.in_transition(State::Aborting, "abortTransaction", |this| {
            if this.state != State::AbortableError {
                this.check_error()?;
            }
            this.move_to(State::Aborting)?;
            // Nothing more will be sent to these partitions.
            this.new_partitions.clear();
            Ok(this.end_transaction(false, announced))
        })
    }

    /// Queues the EndTxn request that commits or aborts the transaction.
    fn end_transaction(
        &mut self,
        commit: bool,
        announced: Option<ClusterTxnVersion>,
    ) -> Arc<Completion> {
        self.add_new_partitions();
        let done = Arc::<Completion>::default();

        // Enqueue before the version can change: a transaction must end in its original protocol.
        let request = TxnRequest::End {
            commit,
            version_2: self.version_2,
        };
        self.enqueue(request, Arc::clone(&done));

        if let Some(announced) = announced {
            self.update_txn_version(announced, false);
        }
        done
    }

    pub(super) fn send_offsets(
        &mut self,
        offsets: Offsets,
        group: ConsumerGroupMetadata,
    ) -> Result<Arc<Completion>, ClientError> {
        self.check_transition("sendOffsetsToTransaction")?;
        self.check_error()?;

        if self.state != State::InTransaction {
            let state = self.state.name();
            return Err(invalid_state_error(format!(
                "Cannot send offsets if a transaction is not in progress (currentState= {state})"
            )));
        }

        let done = Arc::<Completion>::default();
        if self.version_2 {
            self.started = true;
            self.enqueue(
                TxnRequest::CommitOffsets { group, offsets },
                Arc::clone(&done),
            );
        } else {
            self.enqueue(TxnRequest::AddOffsets { group, offsets }, Arc::clone(&done));
        }
        Ok(done)
    }

    /// Returns an error if a record cannot be accepted now.
    pub(super) fn check_send(&mut self) -> Result<(), ClientError> {
        if self.state == State::InTransaction {
            return Ok(());
        }

        self.check_error()?;
        self.check_transition("send")?;
        if self.producer.is_none() {
            return Err(invalid_state_error(
                "Cannot send to a transaction before completing a call to initTransactions"
                    .to_owned(),
            ));
        }

        Err(invalid_state_error(format!(
            "Cannot send to a transaction while in state {}",
            self.state.name()
        )))
    }

    /// Notes that a record for the partition has been accepted.
    pub(super) fn add_partition(&mut self, partition: &TopicPartition) {
        if self.partitions.contains(partition) {
            return;
        }
        if self.version_2 {
            self.partitions.insert(partition.clone());
            self.started = true;
        } else if !self.pending_partitions.contains(partition) {
            self.new_partitions.insert(partition.clone());
        }
    }

    /// Returns whether the partition belongs to the transaction, so that batches may be sent to it.
    pub(super) fn may_send_to(&self, partition: &TopicPartition) -> bool {
        self.state != State::FatalError && self.partitions.contains(partition)
    }

    /// Queues an AddPartitionsToTxn request, if there are new partitions.
    fn add_new_partitions(&mut self) {
        if !self.new_partitions.is_empty() {
            self.pending_partitions.append(&mut self.new_partitions);
            self.enqueue(
                TxnRequest::AddPartitions(self.pending_partitions.clone()),
                Arc::default(),
            );
        }
    }

    /// Returns the error with which to fail the unsent batches, if they must not be sent.
    pub(super) fn error_for_unsent(&self) -> Option<ClientError> {
        match self.state {
            State::AbortableError => self.error.clone(),
            State::Aborting => Some(TransactionError::Aborted.into()),
            _ => None,
        }
    }

    /// Clears an authorization error so that initialization can be retried. Returns the error to
    /// fail batches with.
    pub(super) fn leave_authorization_error(&mut self) -> Option<ClientError> {
        let error = self
            .error
            .clone()
            .filter(|_| self.state == State::AbortableError)?;
        let is_authorization_error = matches!(
            error.code(),
            Some(
                ErrorCode::TransactionalIdAuthorizationFailed
                    | ErrorCode::ClusterAuthorizationFailed
            )
        );
        if !is_authorization_error {
            return None;
        }

        for job in self.jobs.drain(..) {
            job.done.complete(Err(error.clone()));
        }
        if let Some(transition) = &self.transition {
            transition.done.complete(Err(error.clone()));
        }

        self.state = State::Uninitialized;
        self.error = None;
        Some(error)
    }

    /// Returns the next request if it is due. Otherwise sets `next` to its due time.
    pub(super) fn next_job(
        &mut self,
        batches_under_way: bool,
        now: Instant,
        next: &mut Option<Instant>,
    ) -> Option<Job> {
        if self.in_flight.is_some() {
            return None;
        }

        self.add_new_partitions();
        loop {
            let at = (0..self.jobs.len())
                .min_by_key(|at| (self.jobs[*at].work.priority(), self.jobs[*at].order))?;
            if let Err(error) = self.check_error() {
                self.jobs.remove(at).done.complete(Err(error));
                continue;
            }

            let is_end = matches!(self.jobs[at].work, TxnRequest::End { .. });
            if is_end && batches_under_way {
                return None;
            }
            if let Some(not_before) = self.jobs[at].not_before
                && not_before > now
            {
                *next = Some(next.map_or(not_before, |next| next.min(not_before)));
                return None;
            }

            let mut job = self.jobs.remove(at);
            if is_end && !self.started {
                // The transaction never started on the coordinator, so complete it locally.
                if self.reset(&job.done) {
                    job.done.complete(Ok(()));
                }
                continue;
            }

            if !is_end {
                job.producer = self.producer;
            }
            self.in_flight = Some(job.clone());
            return Some(job);
        }
    }

    /// Resets the state for the next transaction. Returns false if `done` must await an epoch bump.
    ///
    /// The epoch bump is decided here, because batches can fail until the transaction ends.
    fn reset(&mut self, done: &Arc<Completion>) -> bool {
        self.bump_epoch |= self.is_of_old_cluster;
        let next = if self.bump_epoch {
            State::Initializing
        } else {
            State::Ready
        };
        if self.move_to(next).is_err() {
            return true;
        }

        if std::mem::take(&mut self.bump_epoch) {
            self.enqueue(TxnRequest::InitProducerId { raise: true }, Arc::clone(done));
        }

        self.started = false;
        self.new_partitions.clear();
        self.pending_partitions.clear();
        self.partitions.clear();
        next == State::Ready
    }

    /// Returns whether an epoch bump takes an InitProducerId request. With `transaction.version` 2,
    /// EndTxn bumps the epoch.
    fn client_bumps_epochs(&self) -> bool {
        self.coordinator_bumps_epochs && !self.version_2
    }

    fn can_abort(&self) -> bool {
        self.coordinator_bumps_epochs || self.version_2
    }

    /// Enters the abortable error state if possible. Returns the error for the caller.
    fn abortable(&mut self, error: ClientError) -> ClientError {
        let error = ClientError::from(TransactionError::Abortable(Box::new(error)));
        if self.state == State::Aborting {
            return error;
        }
        if self.state.can_transition_to(State::AbortableError) {
            tracing::info!(%error, "the transaction hit an abortable error and must be aborted");
            self.state = State::AbortableError;
            self.error = Some(error.clone());
        }
        error
    }

    /// Enters the fatal error state and fails all pending calls. Returns the error for the caller.
    fn fatal(&mut self, error: ClientError) -> ClientError {
        let error = match error {
            ClientError::Transaction(_) => error,
            error => TransactionError::Fatal(Box::new(error)).into(),
        };
        tracing::info!(%error, "the producer hit a fatal error and must be closed");

        self.state = State::FatalError;
        self.error = Some(error.clone());

        for job in self.jobs.drain(..) {
            job.done.complete(Err(error.clone()));
        }
        if let Some(transition) = &self.transition {
            transition.done.complete(Err(error.clone()));
        }
        error
    }

    /// Fails the open transaction, or else the next one, so that the caller learns that its earlier
    /// ones may be gone. The sender has cancelled the request in flight.
    ///
    /// The abort then asks for a new id and presents the old one. The coordinator refuses that if a
    /// successor already uses the transactional id, so this producer cannot fence it.
    pub(super) fn cluster_replaced(&mut self) {
        self.is_of_old_cluster = true;
        self.started = false;
        self.features_epoch = -1;
        self.new_partitions.clear();

        let mut error = replaced_cluster_error();
        if self.is_ongoing() {
            error = self.abortable(error);
        }

        self.jobs.extend(self.in_flight.take());
        self.jobs.retain(|job| {
            let still_applies = matches!(
                job.work,
                TxnRequest::InitProducerId { .. } | TxnRequest::End { commit: false, .. }
            );
            if !still_applies {
                job.done.complete(Err(error.clone()));
            }
            still_applies
        });
    }

    /// Fails all calls, because the producer is closed.
    pub(super) fn close(&mut self) {
        let closed = || Err(ClientError::Closed("producer"));
        for job in self.jobs.drain(..) {
            job.done.complete(closed());
        }
        if let Some(transition) = &self.transition {
            transition.done.complete(closed());
        }
    }

    /// Notes that a record was not accepted or not delivered.
    pub(super) fn delivery_failed(&mut self, error: &ClientError) {
        if self.state == State::FatalError {
            return;
        }

        let code = error.code();
        if let Some(
            ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed
            | ErrorCode::UnsupportedVersion
            | ErrorCode::InvalidProducerIdMapping,
        ) = code
        {
            self.fatal(error.clone());
        } else if code == Some(ErrorCode::ProducerFenced) {
            self.fatal(self.fenced());
        } else if !error.is_of_transaction() {
            let exhausted =
                error.recovery().is_retriable() || code == Some(ErrorCode::InvalidTxnState);
            let error = if exhausted {
                api_error(
                    ErrorCode::TransactionAbortable,
                    format!("Transaction Request was aborted after exhausting retries. ({error})"),
                )
            } else {
                error.clone()
            };

            // Without an epoch bump, a leader could mistake the next transaction's batch for a
            // duplicate of the failed batch, and acknowledge it without appending it.
            self.bump_epoch |= self.client_bumps_epochs();
            self.abortable(error);
        }
    }

    /// Records that the outcome of some sends is permanently unknown.
    pub(super) fn deliveries_unknown(&mut self) {
        let problem = "The client hasn't received acknowledgment for some previously sent messages \
                    and can no longer retry them.";
        if self.can_abort() {
            self.bump_epoch |= self.client_bumps_epochs();
            self.abortable(api_error(
                ErrorCode::TransactionAbortable,
                format!("{problem} It is safe to abort the transaction and continue."),
            ));
        } else {
            self.fatal(api_error(
                ErrorCode::UnknownServerError,
                format!("{problem} It isn't safe to continue."),
            ));
        }
    }

    fn fenced(&self) -> ClientError {
        TransactionError::Fenced {
            transactional_id: self.id.to_string(),
            producer: self.producer.map(|producer| (producer.id, producer.epoch)),
        }
        .into()
    }
}
