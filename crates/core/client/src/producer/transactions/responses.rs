//! Applies coordinator responses and errors to the transactional producer's state.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{
    AddOffsetsToTxnResponse, AddPartitionsToTxnResponse, EndTxnResponse, InitProducerIdResponse,
    TxnOffsetCommitResponse,
};
use tokio::time::Instant;

use super::{Job, State, Transactions, TxnRequest, api_error};
use crate::cluster::CoordinatorKind;
use crate::error::ClientError;
use crate::producer::sequences::ProducerIdAndEpoch;

/// The backoff for a transaction's first AddPartitionsToTxn while the previous one completes.
pub(super) const ADD_PARTITIONS_BACKOFF: Duration = Duration::from_millis(20);

/// A coordinator's response, or the request's error.
#[derive(Debug)]
pub(in crate::producer) enum JobResponse {
    /// The coordinator could not be found.
    NoCoordinator(ClientError),
    /// The request did not reach the coordinator, or its response did not arrive.
    Failed(ClientError),
    InitProducerId(InitProducerIdResponse),
    AddPartitions(AddPartitionsToTxnResponse),
    AddOffsets(AddOffsetsToTxnResponse),
    CommitOffsets(TxnOffsetCommitResponse),
    End(EndTxnResponse),
}

impl JobResponse {
    fn retriable_error(&self) -> Option<ClientError> {
        let retriable = |code| {
            Some(ErrorCode::from_code(code))
                .filter(|code| code.is_retriable())
                .map(ClientError::from)
        };

        match self {
            JobResponse::NoCoordinator(error) | JobResponse::Failed(error) => {
                error.recovery().is_retriable().then(|| error.clone())
            }
            JobResponse::InitProducerId(response) => retriable(response.error_code),
            JobResponse::AddOffsets(response) => retriable(response.error_code),
            JobResponse::End(response) => retriable(response.error_code),
            JobResponse::AddPartitions(response) => {
                let mut partitions = response
                    .results_by_topic_v3_and_below
                    .iter()
                    .flat_map(|topic| &topic.results_by_partition);
                partitions.find_map(|partition| retriable(partition.partition_error_code))
            }
            JobResponse::CommitOffsets(response) => response
                .topics
                .iter()
                .flat_map(|topic| &topic.partitions)
                .find_map(|partition| retriable(partition.error_code)),
        }
    }
}

/// What the sender has to do after a response.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::producer) struct FollowUp {
    /// The producer has a new id or epoch, so its sequences start again from 0.
    pub(in crate::producer) reset_sequences: bool,
    pub(in crate::producer) find_coordinator: bool,
}

/// What to do with a job after an error.
enum ErrorAction {
    Retry(Option<Duration>),
    FindCoordinator,
    Fenced,
    Fatal(ClientError),
    Abortable(ClientError),
    /// Abortable if the coordinator can bump epochs, otherwise fatal.
    AbortableIfPossible(ClientError),
}

impl Transactions {
    /// Handles the response to a job. `coordinator_bumps_epochs` comes from the connection to the
    /// coordinator, if there was one.
    pub(in crate::producer) fn answered(
        &mut self,
        mut job: Job,
        answer: JobResponse,
        coordinator_bumps_epochs: Option<bool>,
        now: Instant,
    ) -> FollowUp {
        self.in_flight = None;
        if let Some(bumps_epochs) = coordinator_bumps_epochs {
            self.coordinator_bumps_epochs = bumps_epochs;
        }

        let mut follow_up = FollowUp::default();
        if self.state == State::FatalError {
            let error = self
                .error
                .clone()
                .unwrap_or(ClientError::Closed("producer"));
            job.done.complete(Err(error));
            return follow_up;
        }

        if let Some(error) = answer.retriable_error() {
            job.retry_timer.failed(&error);
        }

        // Each handler returns whether the caller's operation is complete.
        let outcome = match answer {
            JobResponse::NoCoordinator(error) => Err(no_coordinator(error, &job)),
            JobResponse::Failed(error) if error.recovery().is_retriable() => {
                Err(ErrorAction::FindCoordinator)
            }
            JobResponse::Failed(error) => Err(ErrorAction::Fatal(error)),
            JobResponse::InitProducerId(response) => {
                self.on_init_producer_id(&job, &response, &mut follow_up)
            }
            JobResponse::AddPartitions(response) => self.on_add_partitions(response),
            JobResponse::AddOffsets(response) => self.on_add_offsets(&job, &response),
            JobResponse::CommitOffsets(response) => {
                return self.on_offset_commit(job, response, now);
            }
            JobResponse::End(response) => self.on_end_txn(&job, &response, &mut follow_up),
        };

        match outcome {
            Ok(true) => job.done.complete(Ok(())),
            // The follow-up request will complete the call.
            Ok(false) => {}
            Err(action) => self.on_error(job, action, now, &mut follow_up),
        }
        follow_up
    }

    /// Queues the job for a retry, or fails it and enters an error state.
    fn on_error(
        &mut self,
        mut job: Job,
        action: ErrorAction,
        now: Instant,
        follow_up: &mut FollowUp,
    ) {
        let error = match action {
            ErrorAction::Retry(_) | ErrorAction::FindCoordinator => {
                follow_up.find_coordinator = matches!(action, ErrorAction::FindCoordinator);
                let pause = match action {
                    ErrorAction::Retry(Some(pause)) => pause.min(self.retry_pause),
                    _ => self.retry_pause,
                };

                job.not_before = Some(now + pause);
                self.jobs.push(job);
                return;
            }
            ErrorAction::Fenced => self.fatal(self.fenced()),
            ErrorAction::Fatal(error) => self.fatal(error),
            ErrorAction::Abortable(error) => self.abortable(error),
            ErrorAction::AbortableIfPossible(error) if self.can_abort() => {
                self.bump_epoch |= self.client_bumps_epochs();
                self.abortable(error)
            }
            ErrorAction::AbortableIfPossible(error) => self.fatal(error),
        };

        job.done.complete(Err(error));
    }

    /// Stores the new producer id and epoch. `Ok(true)` means that the call is complete.
    fn on_init_producer_id(
        &mut self,
        job: &Job,
        response: &InitProducerIdResponse,
        follow_up: &mut FollowUp,
    ) -> Result<bool, ErrorAction> {
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {
                self.producer = Some(ProducerIdAndEpoch {
                    id: response.producer_id,
                    epoch: response.producer_epoch,
                });
                follow_up.reset_sequences = job.work == TxnRequest::InitProducerId { raise: true };
                self.is_of_old_cluster = false;
                self.move_to(State::Ready).map_err(ErrorAction::Fatal)?;
                Ok(true)
            }
            code @ (ErrorCode::TransactionalIdAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed) => Err(ErrorAction::Abortable(code.into())),
            code @ (ErrorCode::InvalidTxnState
            | ErrorCode::InvalidProducerIdMapping
            | ErrorCode::UnknownProducerId) => {
                let message = format!(
                    "Unexpected error in InitProducerIdResponse; {}",
                    code.message()
                );
                Err(ErrorAction::Fatal(api_error(code, message)))
            }
            code => Err(classify(code, |text| {
                format!("Unexpected error in InitProducerIdResponse; {text}")
            })),
        }
    }

    fn on_add_partitions(
        &mut self,
        response: AddPartitionsToTxnResponse,
    ) -> Result<bool, ErrorAction> {
        let mut partitions = BTreeSet::new();
        let mut errors = Vec::new();
        let mut unauthorized = BTreeSet::new();
        for topic in response.results_by_topic_v3_and_below {
            for result in topic.results_by_partition {
                let partition = TopicPartition::new(topic.name.clone(), result.partition_index);
                match ErrorCode::from_code(result.partition_error_code) {
                    ErrorCode::None => {}
                    // The previous transaction is still completing, which is usually quick.
                    ErrorCode::ConcurrentTransactions => {
                        let pause = self.partitions.is_empty().then_some(ADD_PARTITIONS_BACKOFF);
                        return Err(ErrorAction::Retry(pause));
                    }
                    ErrorCode::TopicAuthorizationFailed => {
                        unauthorized.insert(topic.name.clone());
                    }
                    code if is_common_error(code) => return Err(classify(code, str::to_owned)),
                    code => errors.push(format!("{partition}={}", code.name())),
                }
                partitions.insert(partition);
            }
        }

        // The requests for these partitions are finished, whether they succeeded or not.
        self.pending_partitions
            .retain(|partition| !partitions.contains(partition));

        if !unauthorized.is_empty() {
            let topics: Vec<String> = unauthorized.into_iter().collect();
            let message = format!("Not authorized to access topics: [{}]", topics.join(", "));
            return Err(ErrorAction::Abortable(api_error(
                ErrorCode::TopicAuthorizationFailed,
                message,
            )));
        }
        if !errors.is_empty() {
            let message = format!(
                "Could not add partitions to transaction due to errors: {{{}}}",
                errors.join(", ")
            );
            return Err(ErrorAction::Abortable(api_error(
                ErrorCode::UnknownServerError,
                message,
            )));
        }

        self.partitions.append(&mut partitions);
        self.started = true;
        Ok(true)
    }

    /// Queues the TxnOffsetCommit that follows. Returns `Ok(false)`, because that request completes
    /// the call.
    fn on_add_offsets(
        &mut self,
        job: &Job,
        response: &AddOffsetsToTxnResponse,
    ) -> Result<bool, ErrorAction> {
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {
                self.started = true;
                if let TxnRequest::AddOffsets { group, offsets } = &job.work {
                    let request = TxnRequest::CommitOffsets {
                        group: group.clone(),
                        offsets: offsets.clone(),
                    };
                    self.enqueue(request, Arc::clone(&job.done));
                }
                Ok(false)
            }
            code @ ErrorCode::GroupAuthorizationFailed => Err(ErrorAction::Abortable(code.into())),
            code => Err(classify(code, |text| {
                format!("Unexpected error in AddOffsetsToTxnResponse: {text}")
            })),
        }
    }

    /// Handles a TxnOffsetCommit response: completes the job, fails it, or retries the rest.
    fn on_offset_commit(
        &mut self,
        mut job: Job,
        response: TxnOffsetCommitResponse,
        now: Instant,
    ) -> FollowUp {
        let mut follow_up = FollowUp::default();
        let TxnRequest::CommitOffsets { offsets, .. } = &mut job.work else {
            return follow_up;
        };

        // Committed offsets are removed from the job, so that a retry sends only the others.
        let mut first_error = None;
        for topic in response.topics {
            for result in topic.partitions {
                let code = ErrorCode::from_code(result.error_code);
                let action = match code {
                    ErrorCode::None => {
                        offsets.remove(&TopicPartition::new(
                            topic.name.clone(),
                            result.partition_index,
                        ));
                        continue;
                    }
                    ErrorCode::RequestTimedOut => ErrorAction::FindCoordinator,
                    ErrorCode::GroupAuthorizationFailed | ErrorCode::FencedInstanceId => {
                        ErrorAction::Abortable(code.into())
                    }
                    ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration => {
                        let message = format!(
                            "Transaction offset Commit failed due to consumer group metadata \
                             mismatch: {}",
                            code.message()
                        );
                        ErrorAction::Abortable(api_error(code, message))
                    }
                    code => classify(code, |text| {
                        format!("Unexpected error in TxnOffsetCommitResponse: {text}")
                    }),
                };

                match action {
                    ErrorAction::Retry(_) => {}
                    ErrorAction::FindCoordinator => follow_up.find_coordinator = true,
                    action => first_error = first_error.or(Some(action)),
                }
            }
        }

        match first_error {
            Some(action) => self.on_error(job, action, now, &mut FollowUp::default()),
            None if offsets.is_empty() => job.done.complete(Ok(())),
            None => self.on_error(job, ErrorAction::Retry(None), now, &mut FollowUp::default()),
        }
        follow_up
    }

    /// Ends the transaction. Returns `Ok(false)` if the call must still await an epoch bump.
    fn on_end_txn(
        &mut self,
        job: &Job,
        response: &EndTxnResponse,
        follow_up: &mut FollowUp,
    ) -> Result<bool, ErrorAction> {
        let is_abort = matches!(job.work, TxnRequest::End { commit: false, .. });
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {
                // With `transaction.version` 2 EndTxn returns the epoch for the next transaction,
                // or a new producer id if the epochs are exhausted.
                if response.producer_id != -1 {
                    self.producer = Some(ProducerIdAndEpoch {
                        id: response.producer_id,
                        epoch: response.producer_epoch,
                    });
                    follow_up.reset_sequences = true;
                }
                Ok(self.reset(&job.done))
            }
            // An abortable error during an abort is fatal, to avoid an endless abort loop.
            code @ ErrorCode::TransactionAbortable if is_abort => Err(ErrorAction::Fatal(
                api_error(code, "Failed to abort transaction"),
            )),
            code => Err(classify(code, |text| {
                format!("Unhandled error in EndTxnResponse: {text}")
            })),
        }
    }
}

/// Returns whether the error code is handled the same way for all coordinator requests.
fn is_common_error(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::InvalidProducerEpoch
            | ErrorCode::ProducerFenced
            | ErrorCode::TransactionalIdAuthorizationFailed
            | ErrorCode::InvalidTxnState
            | ErrorCode::InvalidProducerIdMapping
            | ErrorCode::UnknownProducerId
            | ErrorCode::TransactionAbortable
    ) || ClientError::from(code).recovery().is_retriable()
}

/// Returns the default action for a coordinator error code. `unexpected` builds the message for an
/// unhandled code from the code's own text.
fn classify(code: ErrorCode, unexpected: impl Fn(&str) -> String) -> ErrorAction {
    match code {
        ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => {
            ErrorAction::FindCoordinator
        }
        // Older coordinators signal fencing with INVALID_PRODUCER_EPOCH.
        ErrorCode::InvalidProducerEpoch | ErrorCode::ProducerFenced => ErrorAction::Fenced,
        ErrorCode::TransactionalIdAuthorizationFailed
        | ErrorCode::InvalidTxnState
        | ErrorCode::InvalidProducerIdMapping => ErrorAction::Fatal(code.into()),
        ErrorCode::UnknownProducerId => ErrorAction::AbortableIfPossible(code.into()),
        ErrorCode::TransactionAbortable => ErrorAction::Abortable(code.into()),
        code if ClientError::from(code).recovery().is_retriable() => ErrorAction::Retry(None),
        code => ErrorAction::Fatal(api_error(code, unexpected(code.message()))),
    }
}

/// Returns the action after the lookup of the coordinator for `job` has failed.
fn no_coordinator(error: ClientError, job: &Job) -> ErrorAction {
    match error.code() {
        _ if error.recovery().is_retriable() => ErrorAction::FindCoordinator,
        Some(ErrorCode::GroupAuthorizationFailed | ErrorCode::TransactionAbortable) => {
            ErrorAction::Abortable(error)
        }
        Some(ErrorCode::TransactionalIdAuthorizationFailed) | None => ErrorAction::Fatal(error),
        Some(code) => {
            let (kind, key) = job.coordinator();
            let kind = if kind == CoordinatorKind::Group {
                "GROUP"
            } else {
                "TRANSACTION"
            };
            let message = format!(
                "Could not find a coordinator with type {kind} with key {key} due to unexpected \
                 error: {error}"
            );
            ErrorAction::Fatal(api_error(code, message))
        }
    }
}
