//! Applies coordinator responses and errors to the transactional producer's state.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{
    AddOffsetsToTxnResponse, AddPartitionsToTxnResponse, EndTxnResponse, InitProducerIdResponse, TxnOffsetCommitResponse,
};
use tokio::time::Instant;

use super::{Job, State, Transactions, Work, api};
use crate::cluster::CoordinatorKind;
use crate::error::ClientError;
use crate::producer::sequences::ProducerIdAndEpoch;

/// The backoff for a transaction's first AddPartitionsToTxn while the previous one completes.
pub(super) const FIRST_PARTITIONS_PAUSE: Duration = Duration::from_millis(20);

/// The response to a job, or why there is none.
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

/// What the sender has to do after a response.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::producer) struct FollowUp {
    /// The producer has a new id or epoch, so its sequences start again from 0.
    pub(in crate::producer) reset_sequences: bool,
    /// The coordinator has moved and has to be found again.
    pub(in crate::producer) find_coordinator: bool,
}

/// What to do with a job after an error.
enum Fate {
    Again(Option<Duration>),
    FindCoordinator,
    Fenced,
    Fatal(ClientError),
    Abortable(ClientError),
    /// Abortable if the coordinator can bump epochs, otherwise fatal.
    AbortableIfPossible(ClientError),
}

impl Transactions {
    /// Handles the response to a job. `coordinator_raises_epochs` comes from the connection to the
    /// coordinator, if there was one.
    pub(in crate::producer) fn answered(
        &mut self,
        job: Job,
        answer: JobResponse,
        coordinator_raises_epochs: Option<bool>,
        now: Instant,
    ) -> FollowUp {
        self.in_flight = false;
        if let Some(raises) = coordinator_raises_epochs {
            self.coordinator_raises_epochs = raises;
        }
        let mut follow_up = FollowUp::default();
        if self.state == State::FatalError {
            job.done.complete(Err(self.error.clone().unwrap_or(ClientError::Closed("producer"))));
            return follow_up;
        }
        let fate = match answer {
            JobResponse::NoCoordinator(error) => Err(no_coordinator(error, &job)),
            JobResponse::Failed(error) if error.recovery().is_retriable() => Err(Fate::FindCoordinator),
            JobResponse::Failed(error) => Err(Fate::Fatal(error)),
            JobResponse::InitProducerId(response) => self.initialized(&job, &response, &mut follow_up),
            JobResponse::AddPartitions(response) => self.added(response),
            JobResponse::AddOffsets(response) => self.offsets_added(&job, &response),
            JobResponse::CommitOffsets(response) => return self.offsets_committed(job, response, now),
            JobResponse::End(response) => self.ended(&job, &response, &mut follow_up),
        };
        match fate {
            Ok(true) => job.done.complete(Ok(())),
            // The follow-up request will complete the call.
            Ok(false) => {}
            Err(fate) => self.settle(job, fate, now, &mut follow_up),
        }
        follow_up
    }

    fn settle(&mut self, mut job: Job, fate: Fate, now: Instant, follow_up: &mut FollowUp) {
        let error = match fate {
            Fate::Again(_) | Fate::FindCoordinator => {
                follow_up.find_coordinator = matches!(fate, Fate::FindCoordinator);
                let pause = if let Fate::Again(Some(pause)) = fate { pause.min(self.retry_pause) } else { self.retry_pause };
                job.not_before = Some(now + pause);
                self.jobs.push(job);
                return;
            }
            Fate::Fenced => self.fatal(self.fenced()),
            Fate::Fatal(error) => self.fatal(error),
            Fate::Abortable(error) => self.abortable(error),
            Fate::AbortableIfPossible(error) if self.can_abort() => {
                self.raise_epoch |= self.client_raises_epochs();
                self.abortable(error)
            }
            Fate::AbortableIfPossible(error) => self.fatal(error),
        };
        job.done.complete(Err(error));
    }

    fn initialized(&mut self, job: &Job, response: &InitProducerIdResponse, follow_up: &mut FollowUp) -> Result<bool, Fate> {
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {
                self.producer = Some(ProducerIdAndEpoch { id: response.producer_id, epoch: response.producer_epoch });
                follow_up.reset_sequences = job.work == Work::InitProducerId { raise: true };
                match self.move_to(State::Ready) {
                    Ok(()) => Ok(true),
                    Err(error) => Err(Fate::Fatal(error)),
                }
            }
            code @ (ErrorCode::TransactionalIdAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed) => {
                Err(Fate::Abortable(code.into()))
            }
            code @ (ErrorCode::InvalidTxnState | ErrorCode::InvalidProducerIdMapping | ErrorCode::UnknownProducerId) => {
                Err(Fate::Fatal(api(code, format!("Unexpected error in InitProducerIdResponse; {}", code.message()))))
            }
            code => Err(fate(code, |text| format!("Unexpected error in InitProducerIdResponse; {text}"))),
        }
    }

    fn added(&mut self, response: AddPartitionsToTxnResponse) -> Result<bool, Fate> {
        let mut partitions = BTreeSet::new();
        let mut errors = Vec::new();
        let mut unauthorized = BTreeSet::new();
        for topic in response.results_by_topic_v3_and_below {
            for it in topic.results_by_partition {
                let partition = TopicPartition::new(topic.name.clone(), it.partition_index);
                match ErrorCode::from_code(it.partition_error_code) {
                    ErrorCode::None => {}
                    // The previous transaction is still completing, which is usually quick.
                    ErrorCode::ConcurrentTransactions => {
                        return Err(Fate::Again(self.partitions.is_empty().then_some(FIRST_PARTITIONS_PAUSE)));
                    }
                    ErrorCode::TopicAuthorizationFailed => {
                        unauthorized.insert(topic.name.clone());
                    }
                    code if is_told_apart(code) => return Err(fate(code, str::to_owned)),
                    code => errors.push(format!("{partition}={}", code.name())),
                }
                partitions.insert(partition);
            }
        }
        // The requests for these partitions are finished, whether they succeeded or not.
        self.pending_partitions.retain(|partition| !partitions.contains(partition));
        if !unauthorized.is_empty() {
            let topics: Vec<String> = unauthorized.into_iter().collect();
            let message = format!("Not authorized to access topics: [{}]", topics.join(", "));
            return Err(Fate::Abortable(api(ErrorCode::TopicAuthorizationFailed, message)));
        }
        if !errors.is_empty() {
            let message = format!("Could not add partitions to transaction due to errors: {{{}}}", errors.join(", "));
            return Err(Fate::Abortable(api(ErrorCode::UnknownServerError, message)));
        }
        self.partitions.append(&mut partitions);
        self.started = true;
        Ok(true)
    }

    fn offsets_added(&mut self, job: &Job, response: &AddOffsetsToTxnResponse) -> Result<bool, Fate> {
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {
                self.started = true;
                if let Work::AddOffsets { group, offsets } = &job.work {
                    self.enqueue(Work::CommitOffsets { group: group.clone(), offsets: offsets.clone() }, Arc::clone(&job.done));
                }
                Ok(false)
            }
            code @ ErrorCode::GroupAuthorizationFailed => Err(Fate::Abortable(code.into())),
            code => Err(fate(code, |text| format!("Unexpected error in AddOffsetsToTxnResponse: {text}"))),
        }
    }

    fn offsets_committed(&mut self, mut job: Job, response: TxnOffsetCommitResponse, now: Instant) -> FollowUp {
        let mut follow_up = FollowUp::default();
        let Work::CommitOffsets { offsets, .. } = &mut job.work else { return follow_up };
        let mut final_fate = None;
        for topic in response.topics {
            for it in topic.partitions {
                let code = ErrorCode::from_code(it.error_code);
                let what = match code {
                    ErrorCode::None => {
                        offsets.remove(&TopicPartition::new(topic.name.clone(), it.partition_index));
                        continue;
                    }
                    ErrorCode::RequestTimedOut => Fate::FindCoordinator,
                    ErrorCode::GroupAuthorizationFailed | ErrorCode::FencedInstanceId => Fate::Abortable(code.into()),
                    ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration => {
                        let what = "Transaction offset Commit failed due to consumer group metadata mismatch";
                        Fate::Abortable(api(code, format!("{what}: {}", code.message())))
                    }
                    code => fate(code, |text| format!("Unexpected error in TxnOffsetCommitResponse: {text}")),
                };
                match what {
                    Fate::Again(_) => {}
                    Fate::FindCoordinator => follow_up.find_coordinator = true,
                    what => final_fate = final_fate.or(Some(what)),
                }
            }
        }
        match final_fate {
            Some(what) => self.settle(job, what, now, &mut FollowUp::default()),
            None if offsets.is_empty() => job.done.complete(Ok(())),
            None => self.settle(job, Fate::Again(None), now, &mut FollowUp::default()),
        }
        follow_up
    }

    fn ended(&mut self, job: &Job, response: &EndTxnResponse, follow_up: &mut FollowUp) -> Result<bool, Fate> {
        let is_abort = matches!(job.work, Work::End { commit: false, .. });
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {
                // With `transaction.version` 2 each end returns the epoch for the next transaction,
                // or a new producer id if the epochs are exhausted.
                if response.producer_id != -1 {
                    self.producer = Some(ProducerIdAndEpoch { id: response.producer_id, epoch: response.producer_epoch });
                    follow_up.reset_sequences = true;
                }
                Ok(self.reset(&job.done))
            }
            // If the abort itself fails with an abortable error, another abort would never end.
            code @ ErrorCode::TransactionAbortable if is_abort => Err(Fate::Fatal(api(code, "Failed to abort transaction"))),
            code => Err(fate(code, |text| format!("Unhandled error in EndTxnResponse: {text}"))),
        }
    }
}

/// Returns whether an error means the same in every response of a coordinator.
fn is_told_apart(code: ErrorCode) -> bool {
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

/// Returns what to do after a coordinator's error, unless the response gives it another meaning.
fn fate(code: ErrorCode, unexpected: impl Fn(&str) -> String) -> Fate {
    match code {
        ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => Fate::FindCoordinator,
        // Old coordinators send the first code, new ones the second.
        ErrorCode::InvalidProducerEpoch | ErrorCode::ProducerFenced => Fate::Fenced,
        ErrorCode::TransactionalIdAuthorizationFailed | ErrorCode::InvalidTxnState | ErrorCode::InvalidProducerIdMapping => {
            Fate::Fatal(code.into())
        }
        ErrorCode::UnknownProducerId => Fate::AbortableIfPossible(code.into()),
        ErrorCode::TransactionAbortable => Fate::Abortable(code.into()),
        code if ClientError::from(code).recovery().is_retriable() => Fate::Again(None),
        code => Fate::Fatal(api(code, unexpected(code.message()))),
    }
}

fn no_coordinator(error: ClientError, job: &Job) -> Fate {
    match error.code() {
        _ if error.recovery().is_retriable() => Fate::FindCoordinator,
        Some(ErrorCode::GroupAuthorizationFailed | ErrorCode::TransactionAbortable) => Fate::Abortable(error),
        Some(ErrorCode::TransactionalIdAuthorizationFailed) | None => Fate::Fatal(error),
        Some(code) => {
            let (kind, key) = job.coordinator();
            let kind = if kind == CoordinatorKind::Group { "GROUP" } else { "TRANSACTION" };
            let message = format!("Could not find a coordinator with type {kind} with key {key} due to unexpected error: {error}");
            Fate::Fatal(api(code, message))
        }
    }
}
