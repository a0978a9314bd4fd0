//! A transactional producer's coordinator requests and their completions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use ottla_wire::common::topic_partition::TopicPartition;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::cluster::CoordinatorKind;
use crate::consumer::{ConsumerGroupMetadata, OffsetAndMetadata};
use crate::error::ClientError;
use crate::producer::sequences::ProducerIdAndEpoch;
use crate::retry::RetryTimer;

pub(in crate::producer) type Offsets = BTreeMap<TopicPartition, OffsetAndMetadata>;

/// The future result of a call.
#[derive(Debug, Default)]
pub(in crate::producer) struct Completion {
    pub(super) outcome: OnceLock<Result<(), ClientError>>,
    done: Notify,
    /// Whether the caller has got the result.
    pub(super) seen: AtomicBool,
}

impl Completion {
    /// Sets the result, unless it is already set.
    pub(super) fn complete(&self, outcome: Result<(), ClientError>) {
        if self.outcome.set(outcome).is_ok() {
            self.done.notify_waiters();
        }
    }

    pub(in crate::producer) async fn wait(&self) -> Result<(), ClientError> {
        loop {
            let done = self.done.notified();
            tokio::pin!(done);
            // Register before the check, to avoid a lost wake-up.
            done.as_mut().enable();
            if let Some(outcome) = self.outcome.get() {
                self.seen.store(true, Ordering::Relaxed);
                return outcome.clone();
            }
            done.await;
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(in crate::producer) enum TxnRequest {
    /// `raise` requests an epoch bump after an error, instead of the initial epoch.
    InitProducerId {
        raise: bool,
    },
    AddPartitions(BTreeSet<TopicPartition>),
    /// Only before `transaction.version` 2. [`TxnRequest::CommitOffsets`] follows.
    AddOffsets {
        group: ConsumerGroupMetadata,
        offsets: Offsets,
    },
    CommitOffsets {
        group: ConsumerGroupMetadata,
        offsets: Offsets,
    },
    /// `version_2` is the protocol with which the transaction began.
    End {
        commit: bool,
        version_2: bool,
    },
}

impl TxnRequest {
    /// Returns the send priority, lowest first. Only an epoch bump comes after EndTxn.
    pub(super) fn priority(&self) -> u8 {
        match self {
            TxnRequest::InitProducerId { raise: false } => 1,
            TxnRequest::AddPartitions(_)
            | TxnRequest::AddOffsets { .. }
            | TxnRequest::CommitOffsets { .. } => 2,
            TxnRequest::End { .. } => 3,
            TxnRequest::InitProducerId { raise: true } => 4,
        }
    }
}

/// A queued coordinator request, with the producer state needed to build it.
#[derive(Clone, Debug)]
pub(in crate::producer) struct Job {
    pub(in crate::producer) work: TxnRequest,
    pub(in crate::producer) transactional_id: Arc<str>,
    pub(in crate::producer) transaction_timeout_ms: i32,
    /// `None` before the producer has its first id.
    pub(in crate::producer) producer: Option<ProducerIdAndEpoch>,
    pub(in crate::producer) version_2: bool,
    pub(super) done: Arc<Completion>,
    /// The position among jobs of equal priority.
    pub(super) order: u64,
    /// The end of the backoff, if the job is being retried.
    pub(super) not_before: Option<Instant>,
    pub(super) retry_timer: RetryTimer,
}

impl Job {
    pub(in crate::producer) fn coordinator(&self) -> (CoordinatorKind, &str) {
        match &self.work {
            TxnRequest::CommitOffsets { group, .. } => (CoordinatorKind::Group, &group.group_id),
            _ => (CoordinatorKind::Transaction, &self.transactional_id),
        }
    }
}
