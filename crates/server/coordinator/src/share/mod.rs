//! The share coordinator's core: the progress of each share group in each partition, stored in one
//! partition of `__share_group_state` (KIP-932).
//!
//! Source: `ShareCoordinatorShard`, `ShareGroupOffset`, `ShareCoordinatorOffsetsManager`.
//!
//! The leader of a topic's partition decides which member gets which record. The state that must
//! survive that leader is stored here: the share partition's start offset, and the delivery states
//! of later records unless they are simply "not delivered yet". A write is a small update record.
//! After a number of updates the whole state is written as a snapshot. Everything before the oldest
//! snapshot that is still in use has become redundant ([`ShareShard::last_redundant_offset`]) and
//! is deleted from the log.
//!
//! Invariants:
//! - A state exists only after it was initialized. Reads and writes of other states are refused.
//! - Epochs never decrease. A leader with an earlier leader epoch is fenced, and so is a write for
//!   an earlier state epoch.
//! - A write never lowers the start offset.
//! - Only [`ShareShard::replay`] changes state, so a restart restores every state that was
//!   returned.
//!
//! Differs: an epoch of -1 skips its check, as in Kafka 4.3. Kafka 4.4 refuses it.
//!
//! Differs: writes to newly initialized state are fenced until a leader has read it. A recreated
//! group reuses its epochs, so epochs alone cannot fence a leader's stale cache. Unread state is
//! stored with leader epoch -1. Kafka's coordinator keeps that value until it sees a new highest
//! epoch, so a leader may be fenced once when ottla takes over from Kafka.

pub mod batches;
pub mod log_epoch;
mod offsets;
pub mod records;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::codec::EncodeError;
use ottla_wire::protocol::error_code::ErrorCode;

use self::batches::{StateBatch, combine};
use self::offsets::SnapshotOffsets;
use self::records::ShareRecord;
use super::java_hash;
use super::runtime::{self, LogEntry, Shard};
use super::timers::{Now, Timers};

/// An unset start offset. The partition leader chooses one by `share.auto.offset.reset`.
pub const UNINITIALIZED_START_OFFSET: i64 = -1;
/// The delivery complete count of a state without a start offset.
pub const UNINITIALIZED_DELIVERY_COMPLETE_COUNT: i32 = -1;
/// The leader epoch stored until a partition leader first reads the share state.
const UNREAD_LEADER_EPOCH: i32 = -1;

/// The key of a share group's state for one partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SharePartitionKey {
    pub group_id: String,
    pub topic_id: Uuid,
    pub partition: i32,
}

impl SharePartitionKey {
    /// Returns the partition of `__share_group_state` that stores this state.
    pub fn coordinator_partition(&self, partitions: i32) -> i32 {
        java_hash::partition_for(&self.to_string(), partitions)
    }
}

/// Formats the key as in FindCoordinator.
impl fmt::Display for SharePartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group_id, self.topic_id, self.partition)
    }
}

/// The state of one share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupOffset {
    /// Increases with every snapshot of this state.
    pub snapshot_epoch: i32,
    /// Increases whenever the offsets are reset.
    pub state_epoch: i32,
    /// The leader epoch of the topic's partition, as its leader last reported it.
    pub leader_epoch: i32,
    /// -1 if it was not chosen yet; in an update, -1 means unchanged.
    pub start_offset: i64,
    /// The number of records at or after the start offset whose delivery is complete (KIP-1226), or
    /// -1 if unknown.
    pub delivery_complete_count: i32,
    /// Sorted and without overlaps.
    pub state_batches: Vec<StateBatch>,
    /// Milliseconds since 1970.
    pub create_timestamp: i64,
    /// Epoch milliseconds. Later than the creation time after a cold partition snapshot.
    pub write_timestamp: i64,
}

/// The share partition state that a leader sends in WriteShareGroupState.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteState {
    /// The state epoch, or -1 to skip the fencing check.
    pub state_epoch: i32,
    /// The leader epoch, or -1 to skip the fencing check.
    pub leader_epoch: i32,
    /// The new start offset, or -1 to leave it unchanged.
    pub start_offset: i64,
    pub delivery_complete_count: i32,
    pub state_batches: Vec<StateBatch>,
}

/// The share partition state returned by ReadShareGroupState.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadState {
    pub state_epoch: i32,
    pub start_offset: i64,
    pub state_batches: Vec<StateBatch>,
}

/// The share partition state returned by ReadShareGroupStateSummary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateSummary {
    pub state_epoch: i32,
    pub leader_epoch: i32,
    pub start_offset: i64,
    pub delivery_complete_count: i32,
}

/// The error for a rejected share state request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ShareStateError {
    pub code: ErrorCode,
    pub message: String,
}

impl ShareStateError {
    fn new(code: ErrorCode, message: &str) -> ShareStateError {
        ShareStateError {
            code,
            message: message.to_owned(),
        }
    }
}

impl From<ErrorCode> for ShareStateError {
    fn from(code: ErrorCode) -> ShareStateError {
        ShareStateError::new(code, code.message())
    }
}

/// The share coordinator's settings.
#[derive(Clone, Debug)]
pub struct ShareCoordinatorConfig {
    /// `share.coordinator.snapshot.update.records.per.snapshot`.
    pub update_records_per_snapshot: i32,
    /// `share.coordinator.cold.partition.snapshot.interval.ms`: the age at which an unchanged state
    /// is written again, so that the log before it can be deleted.
    pub cold_partition_snapshot_interval_ms: i64,
}

/// The side effects of a share coordinator operation.
pub type Effects = runtime::Effects<ShareRecord, (), ()>;

fn write_records(records: Vec<ShareRecord>) -> Effects {
    Effects {
        records,
        replay: true,
        divisible: true,
        ..Effects::default()
    }
}

struct State {
    offset: ShareGroupOffset,
    /// The highest leader epoch reported so far.
    leader_epoch: i32,
    /// The highest state epoch so far.
    state_epoch: i32,
    /// The number of updates since the update count last triggered a snapshot.
    updates: i32,
}

impl State {
    fn is_unread(&self) -> bool {
        self.offset.leader_epoch == UNREAD_LEADER_EPOCH
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct ColdSnapshotTimer;

/// The states in one partition of `__share_group_state`.
pub struct ShareShard {
    config: ShareCoordinatorConfig,
    states: BTreeMap<SharePartitionKey, State>,
    offsets: SnapshotOffsets,
    timers: Timers<ColdSnapshotTimer, ()>,
}

impl ShareShard {
    pub fn new(config: ShareCoordinatorConfig) -> ShareShard {
        ShareShard {
            config,
            states: BTreeMap::new(),
            offsets: SnapshotOffsets::default(),
            timers: Timers::default(),
        }
    }

    /// Returns the state of a share partition, if it was initialized.
    pub fn state(&self, key: &SharePartitionKey) -> Option<&ShareGroupOffset> {
        self.states.get(key).map(|state| &state.offset)
    }

    /// Returns the offset below which the log can be deleted, if there is one.
    pub fn last_redundant_offset(&self) -> Option<i64> {
        self.offsets.last_redundant_offset()
    }

    /// Initializes a share partition, or resets it with a higher state epoch. `topic_exists` is
    /// whether the topic partition is in the cluster metadata.
    pub fn initialize_state(
        &self,
        now: Now,
        key: SharePartitionKey,
        state_epoch: i32,
        start_offset: i64,
        topic_exists: bool,
    ) -> Result<Effects, ShareStateError> {
        check_partition(&key)?;
        let current = self.states.get(&key);
        if state_epoch != -1 && current.is_some_and(|current| current.state_epoch > state_epoch) {
            // Use the error code's default message, as Kafka does.
            return Err(ErrorCode::FencedStateEpoch.into());
        }
        check_exists(topic_exists)?;

        let uninitialized = start_offset == UNINITIALIZED_START_OFFSET;
        let state = ShareGroupOffset {
            snapshot_epoch: current
                .map_or(0, |current| current.offset.snapshot_epoch.wrapping_add(1)),
            state_epoch,
            leader_epoch: 0,
            start_offset,
            delivery_complete_count: if uninitialized {
                UNINITIALIZED_DELIVERY_COMPLETE_COUNT
            } else {
                0
            },
            state_batches: Vec::new(),
            create_timestamp: now.wall_ms,
            write_timestamp: now.wall_ms,
        };

        Ok(write_records(vec![ShareRecord::Snapshot(key, Some(state))]))
    }

    /// Like [`ShareShard::initialize_state`], but also requires the leader to read the state before
    /// writing it, unless the state epoch already fences all stale writers.
    pub fn initialize_and_fence(
        &self,
        now: Now,
        key: SharePartitionKey,
        state_epoch: i32,
        start_offset: i64,
        topic_exists: bool,
    ) -> Result<Effects, ShareStateError> {
        let needs_read = self
            .states
            .get(&key)
            .is_none_or(|current| current.is_unread() || current.state_epoch >= state_epoch);
        let mut effects =
            self.initialize_state(now, key, state_epoch, start_offset, topic_exists)?;
        if needs_read
            && let [ShareRecord::Snapshot(_, Some(state))] = effects.records.as_mut_slice()
        {
            state.leader_epoch = UNREAD_LEADER_EPOCH;
        }
        Ok(effects)
    }

    /// Stores the state that a partition's leader reports.
    pub fn write_state(
        &self,
        now: Now,
        key: SharePartitionKey,
        mut write: WriteState,
        topic_exists: bool,
    ) -> Result<Effects, ShareStateError> {
        check_partition(&key)?;
        let current = self.states.get(&key).ok_or_else(|| {
            let message = "Write operation on uninitialized share partition not allowed.";
            ShareStateError::new(ErrorCode::InvalidRequest, message)
        })?;

        if write.leader_epoch != -1 && current.leader_epoch > write.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch.into());
        }
        if write.state_epoch != -1
            && (current.state_epoch > write.state_epoch || current.is_unread())
        {
            return Err(ErrorCode::FencedStateEpoch.into());
        }

        check_exists(topic_exists)?;

        // Kafka's leaders send writes concurrently, so an older one may arrive late.
        let stored = &current.offset;
        if write.start_offset == stored.start_offset {
            write.delivery_complete_count = write
                .delivery_complete_count
                .max(stored.delivery_complete_count);
        } else if (0..stored.start_offset).contains(&write.start_offset) {
            write.start_offset = stored.start_offset;
            write.delivery_complete_count = stored.delivery_complete_count;
        }

        // Only a read changes the stored leader epoch.
        write.leader_epoch = stored.leader_epoch;
        let record = self.state_record(now, key, current, write);
        Ok(write_records(vec![record]))
    }

    /// Reads the state, and fences leaders with an older epoch. Non-leaders pass -1.
    pub fn read_state(
        &self,
        now: Now,
        key: SharePartitionKey,
        leader_epoch: i32,
        topic_exists: bool,
    ) -> Result<(ReadState, Effects), ShareStateError> {
        check_partition(&key)?;
        let current = self.states.get(&key).ok_or_else(|| {
            let message = "Read operation on uninitialized share partition not allowed.";
            ShareStateError::new(ErrorCode::InvalidRequest, message)
        })?;
        if current.leader_epoch > leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch.into());
        }
        check_exists(topic_exists)?;

        let offset = &current.offset;
        let read = ReadState {
            state_epoch: offset.state_epoch,
            start_offset: offset.start_offset,
            state_batches: offset.state_batches.clone(),
        };
        if leader_epoch == -1 || (current.leader_epoch == leader_epoch && !current.is_unread()) {
            return Ok((read, Effects::default()));
        }

        // Store the new leader's epoch, which fences its predecessors.
        let write = WriteState {
            state_epoch: offset.state_epoch,
            leader_epoch,
            start_offset: offset.start_offset,
            delivery_complete_count: offset.delivery_complete_count,
            state_batches: Vec::new(),
        };
        let record = self.state_record(now, key, current, write);
        Ok((read, write_records(vec![record])))
    }

    /// Returns the epochs and offsets, or the uninitialized defaults for an unknown state.
    pub fn read_state_summary(
        &self,
        key: &SharePartitionKey,
        topic_exists: bool,
    ) -> Result<StateSummary, ShareStateError> {
        check_partition(key)?;
        check_exists(topic_exists)?;
        Ok(match self.state(key) {
            Some(state) => StateSummary {
                state_epoch: state.state_epoch,
                leader_epoch: state.leader_epoch.max(0),
                start_offset: state.start_offset,
                delivery_complete_count: state.delivery_complete_count,
            },
            None => StateSummary {
                state_epoch: 0,
                leader_epoch: 0,
                start_offset: UNINITIALIZED_START_OFFSET,
                delivery_complete_count: UNINITIALIZED_DELIVERY_COMPLETE_COUNT,
            },
        })
    }

    /// Deletes a share partition's state, if it exists.
    pub fn delete_state(
        &self,
        key: SharePartitionKey,
        topic_exists: bool,
    ) -> Result<Effects, ShareStateError> {
        check_partition(&key)?;
        check_exists(topic_exists)?;
        if !self.states.contains_key(&key) {
            return Ok(Effects::default());
        }
        Ok(write_records(vec![ShareRecord::Snapshot(key, None)]))
    }

    /// Deletes the states of deleted topics.
    pub fn on_topics_deleted(&self, topic_ids: &[Uuid]) -> Effects {
        let tombstones = self
            .states
            .keys()
            .filter(|key| topic_ids.contains(&key.topic_id))
            .map(|key| ShareRecord::Snapshot(key.clone(), None));
        write_records(tombstones.collect())
    }

    /// Returns the record that stores `write`: an update, or a snapshot after enough updates.
    fn state_record(
        &self,
        now: Now,
        key: SharePartitionKey,
        current: &State,
        write: WriteState,
    ) -> ShareRecord {
        let offset = &current.offset;

        if current.updates >= self.config.update_records_per_snapshot {
            let start_offset = if write.start_offset == -1 {
                offset.start_offset
            } else {
                write.start_offset
            };

            let snapshot = ShareGroupOffset {
                snapshot_epoch: offset.snapshot_epoch.wrapping_add(1),
                state_epoch: offset.state_epoch,
                leader_epoch: write.leader_epoch,
                start_offset,
                delivery_complete_count: write.delivery_complete_count,
                state_batches: combine(&offset.state_batches, &write.state_batches, start_offset),
                create_timestamp: now.wall_ms,
                write_timestamp: now.wall_ms,
            };
            return ShareRecord::Snapshot(key, Some(snapshot));
        }

        let update = ShareGroupOffset {
            snapshot_epoch: offset.snapshot_epoch,
            state_epoch: 0,
            leader_epoch: write.leader_epoch,
            start_offset: write.start_offset,
            delivery_complete_count: write.delivery_complete_count,
            state_batches: combine(&[], &write.state_batches, write.start_offset),
            create_timestamp: 0,
            write_timestamp: 0,
        };
        ShareRecord::Update(key, update)
    }

    /// Snapshots idle share partitions again, so that the log before them can be deleted.
    fn snapshot_cold_partitions(&mut self, now: Now) -> Effects {
        let interval_ms = self.config.cold_partition_snapshot_interval_ms;
        self.timers
            .schedule(now, ColdSnapshotTimer, interval_ms, ());

        // If no state has changed since its last cold snapshot, new ones would free nothing.
        let is_cold = |state: &ShareGroupOffset| state.create_timestamp != state.write_timestamp;
        if self.states.values().all(|state| is_cold(&state.offset)) {
            return Effects::default();
        }

        let idle = self.states.iter().filter(|(_, state)| {
            now.wall_ms.saturating_sub(state.offset.write_timestamp) >= interval_ms
        });
        let snapshots = idle.map(|(key, state)| {
            let snapshot_epoch = state.offset.snapshot_epoch.wrapping_add(1);
            let snapshot = ShareGroupOffset {
                snapshot_epoch,
                write_timestamp: now.wall_ms,
                ..state.offset.clone()
            };
            ShareRecord::Snapshot(key.clone(), Some(snapshot))
        });
        write_records(snapshots.collect())
    }

    fn replay_snapshot(
        &mut self,
        offset: i64,
        key: SharePartitionKey,
        value: Option<ShareGroupOffset>,
    ) {
        self.offsets.update(&key, offset, value.is_none());
        let Some(value) = value else {
            self.states.remove(&key);
            return;
        };

        match self.states.get_mut(&key) {
            Some(state) => {
                state.leader_epoch = state.leader_epoch.max(value.leader_epoch);
                state.state_epoch = state.state_epoch.max(value.state_epoch);
                state.offset = value;
                if state.updates >= self.config.update_records_per_snapshot {
                    state.updates = 0;
                }
            }
            None => {
                let state = State {
                    leader_epoch: value.leader_epoch.max(0),
                    state_epoch: value.state_epoch,
                    offset: value,
                    updates: 0,
                };
                self.states.insert(key, state);
            }
        }
    }

    /// Merges an update record into the stored state. A start offset or leader epoch of -1 leaves
    /// the stored value unchanged.
    fn replay_update(&mut self, key: SharePartitionKey, value: ShareGroupOffset) {
        let Some(state) = self.states.get_mut(&key) else {
            let state = State {
                leader_epoch: value.leader_epoch,
                state_epoch: value.state_epoch,
                offset: value,
                updates: 1,
            };
            self.states.insert(key, state);
            return;
        };

        // `state.leader_epoch` fences former leaders, so it never decreases. The epoch in
        // `state.offset` is the one last stored, and shows whether a leader has read the state.
        state.leader_epoch = state.leader_epoch.max(value.leader_epoch);
        state.updates = state.updates.saturating_add(1);

        let offset = &mut state.offset;
        if value.start_offset != -1 {
            offset.start_offset = value.start_offset;
        }
        if value.leader_epoch != -1 {
            offset.leader_epoch = value.leader_epoch;
        }
        offset.delivery_complete_count = value.delivery_complete_count;
        offset.state_batches = combine(
            &offset.state_batches,
            &value.state_batches,
            offset.start_offset,
        );
    }
}

fn check_partition(key: &SharePartitionKey) -> Result<(), ShareStateError> {
    if key.partition < 0 {
        return Err(ShareStateError::new(
            ErrorCode::InvalidRequest,
            "The partition id cannot be a negative number.",
        ));
    }
    Ok(())
}

fn check_exists(topic_exists: bool) -> Result<(), ShareStateError> {
    if topic_exists {
        Ok(())
    } else {
        Err(ErrorCode::UnknownTopicOrPartition.into())
    }
}

impl Shard for ShareShard {
    type Record = ShareRecord;
    type AfterCommit = ();
    type Parked = ();

    const SERVES_BROKERS: bool = true;

    fn encode(record: &ShareRecord) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        record.encode()
    }

    fn replay(&mut self, offset: i64, record: ShareRecord) {
        match record {
            ShareRecord::Snapshot(key, value) => self.replay_snapshot(offset, key, value),
            ShareRecord::Update(key, value) => self.replay_update(key, value),
        }
    }

    fn load(&mut self, entry: LogEntry) {
        if let Some((offset, record, _)) = records::decode_entry(entry) {
            self.replay(offset, record);
        }
    }

    fn on_loaded(&mut self, now: Now) -> Effects {
        self.timers.schedule(
            now,
            ColdSnapshotTimer,
            self.config.cold_partition_snapshot_interval_ms,
            (),
        );
        Effects::default()
    }

    fn on_unloaded(&mut self, _now: Now) -> Effects {
        self.timers.clear();
        Effects::default()
    }

    fn next_deadline(&self) -> Option<u64> {
        self.timers.next_deadline()
    }

    fn poll(&mut self, now: Now) -> Option<Effects> {
        self.timers.pop_due(now)?;
        Some(self.snapshot_cold_partitions(now))
    }

    fn committed(&mut self, _after: (), _result: Result<(), ErrorCode>, _now: Now) -> Effects {
        Effects::default()
    }
}
