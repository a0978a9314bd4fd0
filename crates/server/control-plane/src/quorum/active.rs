//! Runs the controller while this node leads the quorum: executes operations, appends their
//! records, and holds the responses until the records are committed.
//!
//! Invariant: each leadership starts a new controller from the committed image, so uncommitted
//! state is always discarded. Source: Kafka's `QuorumController`.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_controller::decision::Decision;
use ottla_controller::operation::{Operation, OperationResponse, PeriodicTask};
use ottla_controller::topic_policy::TopicPolicy;
use ottla_controller::{Controller, ControllerOptions, ControllerResult, unlimited};
use ottla_log::metadata::image::MetadataImage;
use ottla_log::metadata::record::{MetadataRecord, VersionedRecord};
use ottla_log::metadata::schema::ConfigSchema;
use ottla_log::raft::control::data_batch;
use ottla_log::raft::log::{RaftLog, RaftLogError};
use ottla_security::sasl::UserStore;
use ottla_wire::common::clock::Clock;
use ottla_wire::common::random::Random;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{ControllerRegistrationRequest, NoOpRecord};

use super::QuorumError;
use super::feed::{ReplayedBatch, WaitingResponse};
use super::handle::SubmittedOperation;
use super::metadata_log::MetadataLog;

/// The largest batch that one operation may write. Raft's batches have the same limit.
const MAX_BATCH_BYTES: usize = 8 << 20;
/// The maximum number of records per batch for non-atomic operations.
const MAX_RECORDS_PER_SPLIT_BATCH: usize = 20_000;
/// The maximum number of config records per non-atomic batch. Each value can be 96 KiB.
const MAX_CONFIGS_PER_SPLIT_BATCH: usize = 80;
/// The retry backoff of a periodic task after a disk-full error.
const DISK_FULL_RETRY_MS: u64 = 1000;

#[derive(Debug, Clone, Copy)]
pub(super) struct PeriodicTaskIntervals {
    /// `leader.imbalance.check.interval.seconds`, or `None` if `auto.leader.rebalance.enable` is
    /// off.
    pub(super) balance_ms: Option<u64>,
    /// `unclean.leader.election.interval.ms`.
    pub(super) unclean_election_ms: u64,
    /// `metadata.max.idle.interval.ms`; 0 for never.
    pub(super) max_idle_ms: u64,
}

/// The parameters for starting a controller, other than the image.
pub(super) struct ControllerParameters {
    pub(super) cluster_id: String,
    pub(super) schema: Arc<dyn ConfigSchema>,
    /// `broker.session.timeout.ms`.
    pub(super) session_timeout_ms: u64,
    pub(super) intervals: PeriodicTaskIntervals,
    /// Whether the file system of the metadata log ignores case.
    pub(super) ignores_case: bool,
    pub(super) topic_policy: Arc<TopicPolicy>,
    pub(super) user_store: Option<Arc<UserStore>>,
    /// The bootstrap records for a new cluster.
    pub(super) bootstrap: Vec<VersionedRecord>,
    pub(super) registration: ControllerRegistrationRequest,
}

/// The leader epoch and kraft.version with which a controller starts.
#[derive(Debug, Clone, Copy)]
pub(super) struct Leadership {
    pub(super) epoch: i32,
    pub(super) kraft_version: i16,
}

impl ControllerParameters {
    /// Starts this epoch's controller from the committed image, and finishes its predecessor's
    /// incomplete work. `in_transaction` means that the image excludes an open metadata
    /// transaction.
    pub(super) fn start(
        &self,
        leadership: Leadership,
        image: Arc<MetadataImage>,
        in_transaction: bool,
        random: Random,
        clock: Arc<dyn Clock>,
        log: &mut MetadataLog,
    ) -> Result<ActiveController, QuorumError> {
        let mut controller = Controller::new(ControllerOptions {
            node_id: self.registration.controller_id,
            cluster_id: self.cluster_id.clone(),
            schema: Arc::clone(&self.schema),
            random,
            session_timeout_ms: self.session_timeout_ms,
        });
        controller.set_time(clock.monotonic_ms());
        controller.set_kraft_version(leadership.kraft_version);
        controller.set_ignores_case(self.ignores_case);
        controller.set_topic_policy(Arc::clone(&self.topic_policy));
        controller.set_user_store(self.user_store.clone());
        controller.load_snapshot(image, log.end_offset());
        if in_transaction {
            controller.resume_transaction();
        }

        let activation = controller.activation_records(&self.bootstrap);
        let decision = Decision::from_activation(&controller, &activation);
        let mut active = ActiveController::new(controller, clock, leadership.epoch, self.intervals);
        active
            .decisions
            .extend(decision.map(|decision| (log.end_offset(), decision)));
        active.append(activation, usize::MAX, log)?;

        let reconciled = active.controller.reconcile_backups();
        let decision = Decision::from_restored_configs(&active.controller, &reconciled);
        active
            .decisions
            .extend(decision.map(|decision| (log.end_offset(), decision)));
        active.append_in_batches(reconciled, MAX_CONFIGS_PER_SPLIT_BATCH, usize::MAX, log)?;
        active.append(active.controller.user_revocation_records(), usize::MAX, log)?;
        active.append(active.controller.user_import_records(), usize::MAX, log)?;

        // An old metadata.version rejects controller registrations, which is harmless.
        active.execute(
            &self.registration.clone().into(),
            &mut unlimited,
            usize::MAX,
            log,
        )?;

        let elections = active.controller.missed_election_records();
        let decision = Decision::from_missed_elections(&active.controller, &elections);
        active
            .decisions
            .extend(decision.map(|decision| (log.end_offset(), decision)));
        active.append_in_batches(elections, MAX_RECORDS_PER_SPLIT_BATCH, usize::MAX, log)?;
        Ok(active)
    }
}

pub(super) enum ControllerState {
    /// Inactive, because this node is not the leader.
    No,
    /// Elected, and waiting for all earlier records to be committed and loaded.
    Elected {
        epoch: i32,
        epoch_start_offset: i64,
        is_image_awaited: bool,
    },
    Active(Box<ActiveController>),
}

/// The batches and responses that a commit releases.
#[derive(Default)]
pub(super) struct CommittedWork {
    pub(super) batches: Vec<ReplayedBatch>,
    pub(super) responses: Vec<WaitingResponse>,
    /// The epoch of this node's controller, if it has just begun to wait for the image.
    pub(super) awaited_in: Option<i32>,
}

impl ControllerState {
    /// Takes the batches and responses that are committed at `high_watermark`.
    pub(super) fn take_committed(&mut self, high_watermark: i64) -> CommittedWork {
        match self {
            ControllerState::Active(active) => active.take_committed(high_watermark),
            // Once the start of the epoch is committed, ask once for the image.
            ControllerState::Elected {
                epoch,
                epoch_start_offset,
                is_image_awaited,
            } if !*is_image_awaited && high_watermark > *epoch_start_offset => {
                *is_image_awaited = true;
                CommittedWork {
                    awaited_in: Some(*epoch),
                    ..CommittedWork::default()
                }
            }
            _ => CommittedWork::default(),
        }
    }
}

pub(super) struct ActiveController {
    pub(super) controller: Controller,
    clock: Arc<dyn Clock>,
    epoch: i32,
    /// Batches that are in the log but not committed yet.
    uncommitted: VecDeque<ReplayedBatch>,
    /// Responses that wait for a commit, each with the high watermark that releases it.
    responses: VecDeque<(i64, WaitingResponse)>,
    /// Decisions to log once committed, each with its batch's offset.
    decisions: VecDeque<(i64, Decision)>,
    intervals: PeriodicTaskIntervals,
    next_fencing_ms: u64,
    /// The time of the next preferred leader election. Never reached if auto-rebalance is off.
    next_balance_ms: u64,
    next_unclean_election_ms: u64,
    last_append_ms: u64,
}

impl ActiveController {
    fn new(
        controller: Controller,
        clock: Arc<dyn Clock>,
        epoch: i32,
        intervals: PeriodicTaskIntervals,
    ) -> ActiveController {
        let now = clock.monotonic_ms();
        ActiveController {
            controller,
            clock,
            epoch,
            uncommitted: VecDeque::new(),
            responses: VecDeque::new(),
            decisions: VecDeque::new(),
            intervals,
            next_fencing_ms: now,
            next_balance_ms: now.saturating_add(intervals.balance_ms.unwrap_or(u64::MAX)),
            next_unclean_election_ms: now.saturating_add(intervals.unclean_election_ms),
            last_append_ms: now,
        }
    }

    /// Executes an operation. A rejection is sent at once, a response after the commit.
    pub(super) fn serve(
        &mut self,
        submitted: SubmittedOperation,
        log: &mut MetadataLog,
    ) -> Result<(), QuorumError> {
        let SubmittedOperation {
            operation,
            requester,
            quota,
            deadline_ms,
            awaits_publication,
            reply,
        } = submitted;

        let refusal =
            if deadline_ms.is_some_and(|deadline_ms| self.clock.monotonic_ms() >= deadline_ms) {
                ErrorCode::RequestTimedOut
            } else {
                let earlier_decisions = self.decisions.len();
                let executed = match quota {
                    Some(mut quota) => self.execute(&operation, &mut *quota, MAX_BATCH_BYTES, log),
                    None => self.execute(&operation, &mut unlimited, MAX_BATCH_BYTES, log),
                };

                if let Some((_, decision)) = self.decisions.get_mut(earlier_decisions)
                    && let Some(requester) = &requester
                {
                    decision.set_requester(requester);
                }

                match executed {
                    // Even a read-only response must wait, because it may reflect uncommitted
                    // records.
                    Ok(response) => {
                        self.responses.push_back((
                            log.end_offset(),
                            WaitingResponse {
                                response,
                                awaits_publication,
                                reply,
                            },
                        ));
                        return Ok(());
                    }
                    Err(QuorumError::Log(RaftLogError::Full(_))) => ErrorCode::KafkaStorageError,
                    Err(QuorumError::BatchTooLarge { .. }) => ErrorCode::PolicyViolation,
                    Err(QuorumError::Unwritable(error)) => {
                        tracing::error!(
                            %error,
                            operation = operation.name(),
                            "the operation returned a record that cannot be encoded"
                        );
                        ErrorCode::UnknownServerError
                    }
                    Err(error) => return Err(error),
                }
            };

        tracing::debug!(
            operation = operation.name(),
            error = refusal.name(),
            "refused"
        );

        // The send fails harmlessly if the client has disconnected.
        let _ = reply.send(Err(refusal));
        Ok(())
    }

    /// Executes `operation`, and appends the resulting records in one batch of at most
    /// `max_batch_bytes`, or in several if the operation [`may_span_batches`].
    ///
    /// Invalid records or a full disk leave the failed batch unapplied. Any other error is fatal.
    pub(super) fn execute(
        &mut self,
        operation: &Operation,
        quota: &mut dyn FnMut(usize) -> bool,
        max_batch_bytes: usize,
        log: &mut MetadataLog,
    ) -> Result<OperationResponse, QuorumError> {
        self.controller.set_time(self.clock.monotonic_ms());
        let ControllerResult { records, response } = self.controller.execute(operation, quota);
        if !records.is_empty() {
            tracing::debug!(
                operation = operation.name(),
                records = records.len(),
                offset = log.end_offset(),
                "appending"
            );
        }

        let decision = Decision::of(&self.controller, operation, &records)
            .map(|decision| (log.end_offset(), decision));
        let max_batch_records = if may_span_batches(operation) {
            MAX_RECORDS_PER_SPLIT_BATCH
        } else {
            usize::MAX
        };
        self.append_in_batches(records, max_batch_records, max_batch_bytes, log)?;
        self.decisions.extend(decision);

        // A node gets its bucket at a restart, after which it registers.
        if let Operation::BrokerRegistration(_) | Operation::ControllerRegistration(_) = operation {
            ignore_disk_full(self.tier_existing_topics(log))?;
        }
        Ok(response)
    }

    fn tier_existing_topics(&mut self, log: &mut MetadataLog) -> Result<(), QuorumError> {
        let records = self.controller.tier_existing_topics();
        let decision = Decision::from_tiered_topics(&self.controller, &records)
            .map(|decision| (log.end_offset(), decision));

        self.append_in_batches(records, MAX_CONFIGS_PER_SPLIT_BATCH, usize::MAX, log)?;
        self.decisions.extend(decision);
        Ok(())
    }

    /// Appends records in batches of at most `max_batch_records` records each.
    fn append_in_batches(
        &mut self,
        records: Vec<VersionedRecord>,
        max_batch_records: usize,
        max_batch_bytes: usize,
        log: &mut MetadataLog,
    ) -> Result<(), QuorumError> {
        let mut records = records.into_iter();
        while !records.as_slice().is_empty() {
            self.append(
                records.by_ref().take(max_batch_records).collect(),
                max_batch_bytes,
                log,
            )?;
        }
        Ok(())
    }

    /// Appends records as one batch, and replays them in the controller.
    pub(super) fn append(
        &mut self,
        records: Vec<VersionedRecord>,
        max_batch_bytes: usize,
        log: &mut MetadataLog,
    ) -> Result<(), QuorumError> {
        if records.is_empty() {
            return Ok(());
        }

        let base_offset = log.end_offset();
        let epoch = self.epoch;
        let timestamp_ms = self.clock.now_ms();
        let values: Result<Vec<_>, _> = records.iter().map(VersionedRecord::to_value).collect();
        let batch = data_batch(
            base_offset,
            epoch,
            timestamp_ms,
            values.map_err(QuorumError::Unwritable)?,
        )?;

        if batch.len() > max_batch_bytes {
            return Err(QuorumError::BatchTooLarge {
                size_bytes: batch.len(),
            });
        }

        log.append_as_leader(&batch, epoch)?;
        let records: Vec<MetadataRecord> =
            records.into_iter().map(|record| record.record).collect();
        let replayed = self.controller.replay(base_offset, &records);
        replayed.map_err(|source| QuorumError::Replay {
            offset: base_offset,
            source,
        })?;
        self.last_append_ms = self.clock.monotonic_ms();
        self.uncommitted.push_back(ReplayedBatch {
            base_offset,
            epoch,
            timestamp_ms,
            size_bytes: batch.len() as u64,
            records,
        });

        Ok(())
    }

    /// Returns when [`ActiveController::tick`] is due, in monotonic milliseconds. `has_followers`
    /// is true if other nodes replicate the log.
    pub(super) fn next_deadline_ms(&self, has_followers: bool) -> u64 {
        let fencing = self
            .controller
            .next_session_expiry_ms()
            .map_or(u64::MAX, |expiry_ms| expiry_ms.max(self.next_fencing_ms));
        fencing
            .min(self.next_balance_ms)
            .min(self.unclean_election_due_ms())
            .min(self.next_no_op_ms(has_followers))
    }

    fn unclean_election_due_ms(&self) -> u64 {
        let report_deadline_ms = self.controller.next_report_deadline_ms();
        self.next_unclean_election_ms
            .min(report_deadline_ms.unwrap_or(u64::MAX))
    }

    fn next_no_op_ms(&self, has_followers: bool) -> u64 {
        match self.intervals.max_idle_ms {
            interval_ms @ 1.. if has_followers => self.last_append_ms.saturating_add(interval_ms),
            _ => u64::MAX,
        }
    }

    /// Runs the periodic tasks that are due.
    pub(super) fn tick(
        &mut self,
        has_followers: bool,
        log: &mut MetadataLog,
    ) -> Result<(), QuorumError> {
        let now = self.clock.monotonic_ms();
        self.controller.set_time(now);

        if now >= self.next_fencing_ms
            && self
                .controller
                .next_session_expiry_ms()
                .is_some_and(|expiry_ms| now >= expiry_ms)
        {
            let has_more = self.run_periodic(PeriodicTask::FenceStaleBroker, log)?;
            self.next_fencing_ms = now + if has_more { 0 } else { DISK_FULL_RETRY_MS };
        }

        if let Some(interval_ms) = self.intervals.balance_ms
            && now >= self.next_balance_ms
        {
            let has_more = self.run_periodic(PeriodicTask::BalanceLeaders, log)?;
            self.next_balance_ms = now.saturating_add(if has_more { 0 } else { interval_ms });
        }

        if now >= self.unclean_election_due_ms() {
            let has_more = self.run_periodic(PeriodicTask::ElectUncleanLeaders, log)?;
            self.next_unclean_election_ms = now.saturating_add(if has_more {
                0
            } else {
                self.intervals.unclean_election_ms
            });
        }

        if now >= self.next_no_op_ms(has_followers) {
            // The NoOpRecord lets followers verify that they are still replicating (KIP-835).
            self.last_append_ms = now;
            ignore_disk_full(self.append(
                vec![VersionedRecord::new(NoOpRecord::default(), 0)],
                usize::MAX,
                log,
            ))?;
        }

        Ok(())
    }

    /// Runs one pass of a periodic task. Returns whether the next pass should follow at once.
    fn run_periodic(
        &mut self,
        task: PeriodicTask,
        log: &mut MetadataLog,
    ) -> Result<bool, QuorumError> {
        match self.execute(&Operation::Periodic(task), &mut unlimited, usize::MAX, log) {
            Ok(response) => Ok(response == OperationResponse::Periodic(true)),
            // The disk is full, so retry at the task's next interval.
            Err(QuorumError::Log(RaftLogError::Full(_))) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Takes the committed batches and their responses, and logs their decisions.
    fn take_committed(&mut self, high_watermark: i64) -> CommittedWork {
        let decisions = self
            .decisions
            .iter()
            .take_while(|(offset, _)| *offset < high_watermark)
            .count();
        self.decisions
            .drain(..decisions)
            .for_each(|(offset, decision)| decision.log(offset));

        let batches = self
            .uncommitted
            .iter()
            .take_while(|batch| batch.base_offset < high_watermark)
            .count();
        let responses = self
            .responses
            .iter()
            .take_while(|(end_offset, _)| *end_offset <= high_watermark)
            .count();
        let batches = self.uncommitted.drain(..batches).collect();
        let responses = self
            .responses
            .drain(..responses)
            .map(|(_, response)| response)
            .collect();
        CommittedWork {
            batches,
            responses,
            awaited_in: None,
        }
    }

    /// Stops the controller, and fails all pending operations with `error`.
    pub(super) fn end(self, error: ErrorCode) {
        if let Some(&(offset, _)) = self.decisions.front() {
            let decisions = self.decisions.len();
            tracing::info!(
                decisions,
                offset,
                "the controller is resigning with uncommitted records; the next controller may \
                 still commit them"
            );
        }
        for (_, WaitingResponse { reply, .. }) in self.responses {
            let _ = reply.send(Err(error));
        }
    }
}

/// Returns whether an operation writes a record for each partition of a broker. These may be too
/// many for one batch, and each is valid without the others. Source: Kafka's
/// `ControllerResult.isAtomic`.
fn may_span_batches(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::AssignReplicasToDirs(_)
            | Operation::BrokerHeartbeat(_)
            | Operation::BrokerRegistration(_)
            | Operation::EndSession(_)
            | Operation::UnregisterBroker(_)
            | Operation::Periodic(PeriodicTask::FenceStaleBroker)
    )
}

/// Ignores a full disk, which is the only non-fatal append error.
fn ignore_disk_full(appended: Result<(), QuorumError>) -> Result<(), QuorumError> {
    match appended {
        Err(QuorumError::Log(RaftLogError::Full(_))) => Ok(()),
        appended => appended,
    }
}
