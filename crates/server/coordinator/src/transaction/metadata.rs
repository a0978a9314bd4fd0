//! Transaction metadata and its state transitions. Source: `TransactionMetadata`,
//! `TransactionState`.
//!
//! ```text
//!             InitProducerId        AddPartitions           EndTxn                 all markers written
//!   (nothing) ---------------> Empty -------------> Ongoing --------> PrepareCommit -----------------> CompleteCommit
//!                                |                     |  \  or timeout
//!                                |  transaction.version 2 `---------> PrepareAbort ------------------> CompleteAbort
//!                                `----- abort of nothing -------------^
//! ```
//! CompleteCommit and CompleteAbort lead to Ongoing (new transaction) or Empty (new producer).
//!
//! Invariant: transitions return new metadata instead of mutating it. The new metadata takes effect
//! through replay, after it is appended to the log.

use std::collections::BTreeSet;

use ottla_wire::common::topic_partition::TopicPartition;

/// Sentinel values for an unset producer id and epoch.
pub const NO_PRODUCER_ID: i64 = -1;
pub const NO_PRODUCER_EPOCH: i16 = -1;
/// From this level of transaction.version on, each transaction has its own epoch (KIP-890).
pub const EPOCH_BUMP_VERSION: i16 = 2;

/// The state of a transactional id. Kafka's transient `Dead` and `PrepareEpochFence` states are not
/// needed, because those transitions take a single step here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum TransactionState {
    Empty,
    Ongoing,
    PrepareCommit,
    PrepareAbort,
    CompleteCommit,
    CompleteAbort,
}

impl TransactionState {
    pub const ALL: [TransactionState; 6] = [
        TransactionState::Empty,
        TransactionState::Ongoing,
        TransactionState::PrepareCommit,
        TransactionState::PrepareAbort,
        TransactionState::CompleteCommit,
        TransactionState::CompleteAbort,
    ];

    /// Returns the state's number in a transaction log record.
    pub fn id(self) -> i8 {
        match self {
            TransactionState::Empty => 0,
            TransactionState::Ongoing => 1,
            TransactionState::PrepareCommit => 2,
            TransactionState::PrepareAbort => 3,
            TransactionState::CompleteCommit => 4,
            TransactionState::CompleteAbort => 5,
        }
    }

    pub fn from_id(id: i8) -> Option<TransactionState> {
        TransactionState::ALL
            .into_iter()
            .find(|state| state.id() == id)
    }

    /// Returns the state's name, as used in DescribeTransactions and ListTransactions.
    pub fn name(self) -> &'static str {
        match self {
            TransactionState::Empty => "Empty",
            TransactionState::Ongoing => "Ongoing",
            TransactionState::PrepareCommit => "PrepareCommit",
            TransactionState::PrepareAbort => "PrepareAbort",
            TransactionState::CompleteCommit => "CompleteCommit",
            TransactionState::CompleteAbort => "CompleteAbort",
        }
    }

    pub fn from_name(name: &str) -> Option<TransactionState> {
        TransactionState::ALL
            .into_iter()
            .find(|state| state.name() == name)
    }

    /// Returns whether the state is PrepareCommit or PrepareAbort, which block other operations.
    pub fn is_prepared(self) -> bool {
        matches!(
            self,
            TransactionState::PrepareCommit | TransactionState::PrepareAbort
        )
    }

    /// Returns whether the transactional id may expire in this state.
    pub fn is_expiration_allowed(self) -> bool {
        !self.is_prepared() && self != TransactionState::Ongoing
    }
}

/// A producer's id and epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ProducerIdAndEpoch {
    pub producer_id: i64,
    pub producer_epoch: i16,
}

impl ProducerIdAndEpoch {
    pub const NONE: ProducerIdAndEpoch = ProducerIdAndEpoch {
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
    };
}

/// The coordinator's state for one transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionMetadata {
    pub producer_id: i64,
    /// The producer id before the last state transition.
    pub previous_producer_id: i64,
    /// The producer id to use after this transaction, because the current one has no epochs left.
    pub next_producer_id: i64,
    pub producer_epoch: i16,
    /// The previous epoch, accepted on retried requests. Not persisted, so lost on restart.
    pub last_producer_epoch: i16,
    /// `i32::MAX` for a two-phase commit, which does not time out.
    pub timeout_ms: i32,
    pub state: TransactionState,
    pub partitions: BTreeSet<TopicPartition>,
    /// -1 if there was no transaction yet.
    pub start_timestamp_ms: i64,
    pub last_update_timestamp_ms: i64,
    /// The transaction.version that the client uses.
    pub client_transaction_version: i16,
}

/// Returns whether a producer id has no epochs left for clients. One is always reserved, so that
/// the coordinator can fence the producer.
pub fn is_epoch_exhausted(epoch: i16) -> bool {
    epoch >= i16::MAX - 1
}

impl TransactionMetadata {
    /// Creates the metadata for a new transactional id, with no producer epoch yet.
    pub fn new(producer_id: i64, timeout_ms: i32, now_ms: i64) -> TransactionMetadata {
        TransactionMetadata {
            producer_id,
            previous_producer_id: NO_PRODUCER_ID,
            next_producer_id: NO_PRODUCER_ID,
            producer_epoch: NO_PRODUCER_EPOCH,
            last_producer_epoch: NO_PRODUCER_EPOCH,
            timeout_ms,
            state: TransactionState::Empty,
            partitions: BTreeSet::new(),
            start_timestamp_ms: -1,
            last_update_timestamp_ms: now_ms,
            client_transaction_version: 0,
        }
    }

    pub fn producer(&self) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch {
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
        }
    }

    pub fn is_epoch_exhausted(&self) -> bool {
        is_epoch_exhausted(self.producer_epoch)
    }

    pub fn is_two_phase_commit(&self) -> bool {
        self.timeout_ms == i32::MAX
    }

    fn with_state(&self, state: TransactionState) -> TransactionMetadata {
        TransactionMetadata {
            state,
            previous_producer_id: self.producer_id,
            ..self.clone()
        }
    }

    /// Bumps the epoch for InitProducerId. Returns `None` if the producer is fenced, that is, if
    /// `expected_epoch` is neither the current nor the previous epoch.
    pub fn with_next_epoch(
        &self,
        timeout_ms: i32,
        expected_epoch: Option<i16>,
        now_ms: i64,
    ) -> Option<TransactionMetadata> {
        let bumped = self.producer_epoch.saturating_add(1);
        let (producer_epoch, last_producer_epoch) = match expected_epoch {
            None => (bumped, NO_PRODUCER_EPOCH),
            Some(expected)
                if self.producer_epoch == NO_PRODUCER_EPOCH || expected == self.producer_epoch =>
            {
                (bumped, self.producer_epoch)
            }
            // A retry: another producer's InitProducerId would have cleared the last epoch.
            Some(expected) if expected == self.last_producer_epoch => {
                (self.producer_epoch, self.last_producer_epoch)
            }
            Some(_) => return None,
        };

        Some(TransactionMetadata {
            producer_epoch,
            last_producer_epoch,
            timeout_ms,
            partitions: BTreeSet::new(),
            start_timestamp_ms: -1,
            last_update_timestamp_ms: now_ms,
            ..self.with_state(TransactionState::Empty)
        })
    }

    /// Rotates to a new producer id with epoch 0, because the epochs are exhausted.
    pub fn with_new_producer_id(
        &self,
        producer_id: i64,
        timeout_ms: i32,
        keep_last_epoch: bool,
        now_ms: i64,
    ) -> TransactionMetadata {
        TransactionMetadata {
            producer_id,
            producer_epoch: 0,
            last_producer_epoch: if keep_last_epoch {
                self.producer_epoch
            } else {
                NO_PRODUCER_EPOCH
            },
            timeout_ms,
            partitions: BTreeSet::new(),
            start_timestamp_ms: -1,
            last_update_timestamp_ms: now_ms,
            ..self.with_state(TransactionState::Empty)
        }
    }

    /// Adds partitions to the transaction, starting it if necessary.
    pub fn with_partitions(
        &self,
        added: &BTreeSet<TopicPartition>,
        client_version: i16,
        now_ms: i64,
    ) -> TransactionMetadata {
        let begins_now = self.state != TransactionState::Ongoing;
        TransactionMetadata {
            partitions: self.partitions.union(added).cloned().collect(),
            start_timestamp_ms: if begins_now {
                now_ms
            } else {
                self.start_timestamp_ms
            },
            last_update_timestamp_ms: now_ms,
            client_transaction_version: client_version,
            ..self.with_state(TransactionState::Ongoing)
        }
    }

    /// Transitions to PrepareCommit or PrepareAbort. `next_producer_id` takes over if the epochs
    /// are exhausted. With transaction.version 2, a producer may also end a transaction that has
    /// not begun (`begins_now`), which bumps its epoch.
    pub fn prepared(
        &self,
        commit: bool,
        client_version: i16,
        next_producer_id: i64,
        begins_now: bool,
        now_ms: i64,
    ) -> TransactionMetadata {
        let state = if commit {
            TransactionState::PrepareCommit
        } else {
            TransactionState::PrepareAbort
        };
        let (producer_epoch, last_producer_epoch) = match client_version {
            // The epoch can only be i16::MAX here because of an earlier bug. The abort is allowed,
            // so that the id recovers.
            EPOCH_BUMP_VERSION.. => (self.producer_epoch.saturating_add(1), self.producer_epoch),
            _ => (self.producer_epoch, self.last_producer_epoch),
        };

        TransactionMetadata {
            producer_epoch,
            last_producer_epoch,
            next_producer_id,
            start_timestamp_ms: if begins_now {
                now_ms
            } else {
                self.start_timestamp_ms
            },
            last_update_timestamp_ms: now_ms,
            client_transaction_version: client_version,
            ..self.with_state(state)
        }
    }

    /// Aborts the transaction and bumps the epoch to fence the producer (transaction.version < 2).
    pub fn fenced_and_prepared(&self, now_ms: i64) -> TransactionMetadata {
        let fenced = TransactionMetadata {
            producer_epoch: self.producer_epoch.saturating_add(1),
            last_producer_epoch: NO_PRODUCER_EPOCH,
            ..self.clone()
        };
        fenced.prepared(false, 0, NO_PRODUCER_ID, false, now_ms)
    }

    /// Completes the transaction after every partition has its marker.
    pub fn completed(&self, now_ms: i64) -> TransactionMetadata {
        let state = match self.state {
            TransactionState::PrepareCommit => TransactionState::CompleteCommit,
            _ => TransactionState::CompleteAbort,
        };
        let rotates = self.client_transaction_version >= EPOCH_BUMP_VERSION
            && self.next_producer_id != NO_PRODUCER_ID;
        let (producer_id, producer_epoch) = if rotates {
            (self.next_producer_id, 0)
        } else {
            (self.producer_id, self.producer_epoch)
        };
        TransactionMetadata {
            producer_id,
            producer_epoch,
            next_producer_id: NO_PRODUCER_ID,
            partitions: BTreeSet::new(),
            last_update_timestamp_ms: now_ms,
            ..self.with_state(state)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_have_kafkas_numbers_and_names() {
        for (number, state) in TransactionState::ALL.into_iter().enumerate() {
            assert_eq!(state.id(), number as i8);
            assert_eq!(TransactionState::from_id(state.id()), Some(state));
            assert_eq!(TransactionState::from_name(state.name()), Some(state));
        }
        assert_eq!(TransactionState::from_id(6), None);
        assert_eq!(TransactionState::from_name("Dead"), None);
    }

    #[test]
    fn a_completed_transaction_moves_to_the_next_producer_id_only_with_epoch_bumps() {
        let ongoing = TransactionMetadata {
            producer_epoch: i16::MAX - 1,
            ..TransactionMetadata::new(7, 1000, 0)
        };
        let prepared = ongoing.prepared(true, 2, 9, false, 5);
        assert_eq!(
            (
                prepared.producer_epoch,
                prepared.last_producer_epoch,
                prepared.next_producer_id
            ),
            (i16::MAX, i16::MAX - 1, 9)
        );

        let completed = prepared.completed(6);
        assert_eq!(
            (
                completed.producer_id,
                completed.producer_epoch,
                completed.previous_producer_id
            ),
            (9, 0, 7)
        );
        assert_eq!(
            (completed.next_producer_id, completed.last_producer_epoch),
            (NO_PRODUCER_ID, i16::MAX - 1)
        );

        let completed = TransactionMetadata {
            client_transaction_version: 0,
            ..prepared
        }
        .completed(6);
        assert_eq!(
            (completed.producer_id, completed.producer_epoch),
            (7, i16::MAX)
        );
    }
}
