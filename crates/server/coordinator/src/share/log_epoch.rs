//! Stores a state's log epoch: the leader epoch of the topic's partition when the state was last
//! written or reset. If that epoch now ends below the state's offsets, the log has lost its tail,
//! and these offsets belong to other records.
//!
//! Differs: Kafka has no such field. Its stored leader epoch cannot serve, because it falls to 0 at
//! a reset, and stays behind if the epoch rises under the same leader. The log epoch is a tagged
//! field of records and requests, so a write by Kafka or ottla 0.4 leaves it unknown, never wrong.

use std::collections::HashMap;

use bytes::Bytes;
use ottla_wire::protocol::codec::{EncodeError, TaggedField, TaggedFields};
use ottla_wire::protocol::error_code::ErrorCode;

use super::records::{self, ShareRecord};
use super::{Effects, SharePartitionKey, ShareShard, ShareStateError, WriteState};
use crate::runtime::{EffectsOf, LogEntry, Shard};
use crate::timers::Now;

const LOG_EPOCH_TAG: u32 = 10_070;

pub fn to_fields(log_epoch: Option<i32>) -> TaggedFields {
    let mut fields = TaggedFields::default();
    if let Some(log_epoch) = log_epoch {
        fields.push(TaggedField {
            tag: LOG_EPOCH_TAG,
            data: Bytes::copy_from_slice(&log_epoch.to_be_bytes()),
        });
    }
    fields
}

pub fn from_fields(fields: &TaggedFields) -> Option<i32> {
    let mut fields = fields.as_slice().iter();
    let field = fields.find(|field| field.tag == LOG_EPOCH_TAG)?;
    Some(i32::from_be_bytes(*field.data.first_chunk()?))
}

/// A [`ShareShard`] whose records also have a log epoch.
pub struct LogEpochShard {
    pub states: ShareShard,
    log_epochs: HashMap<SharePartitionKey, i32>,
}

impl LogEpochShard {
    pub fn new(states: ShareShard) -> LogEpochShard {
        LogEpochShard {
            states,
            log_epochs: HashMap::new(),
        }
    }

    pub fn log_epoch(&self, key: &SharePartitionKey) -> Option<i32> {
        self.log_epochs.get(key).copied()
    }

    /// Like [`ShareShard::write_state`], but fences a write with a log epoch if this coordinator
    /// has lost the last reset. Otherwise the offsets from before it would get the new epoch.
    pub fn write_state(
        &self,
        now: Now,
        key: SharePartitionKey,
        write: WriteState,
        log_epoch: Option<i32>,
        topic_exists: bool,
    ) -> Result<EffectsOf<Self>, ShareStateError> {
        let stored = self.states.state(&key);
        let has_lost_reset = stored.is_some_and(|stored| stored.state_epoch < write.state_epoch);
        if has_lost_reset && log_epoch.is_some() {
            return Err(ErrorCode::FencedStateEpoch.into());
        }

        let effects = self.states.write_state(now, key, write, topic_exists)?;
        Ok(with_log_epochs(effects, |_| log_epoch))
    }

    /// Converts effects that change no offsets, so that each state keeps its log epoch.
    pub fn keep_log_epochs(&self, effects: Effects) -> EffectsOf<Self> {
        with_log_epochs(effects, |key| self.log_epoch(key))
    }
}

/// Adds a log epoch to each record of a [`ShareShard`]'s operation.
pub fn with_log_epochs(
    effects: Effects,
    log_epoch_of: impl Fn(&SharePartitionKey) -> Option<i32>,
) -> EffectsOf<LogEpochShard> {
    let records = effects.records.into_iter().map(|record| {
        let log_epoch = log_epoch_of(record.key());
        (record, log_epoch)
    });
    EffectsOf::<LogEpochShard> {
        records: records.collect(),
        divisible: effects.divisible,
        replay: effects.replay,
        after_commit: effects.after_commit,
        completed: effects.completed,
    }
}

impl Shard for LogEpochShard {
    type Record = (ShareRecord, Option<i32>);
    type AfterCommit = ();
    type Parked = ();

    fn encode((record, log_epoch): &Self::Record) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        record.encode_with_fields(to_fields(*log_epoch))
    }

    fn replay(&mut self, offset: i64, (record, log_epoch): Self::Record) {
        let is_tombstone = matches!(record, ShareRecord::Snapshot(_, None));
        match log_epoch.filter(|_| !is_tombstone) {
            Some(log_epoch) => self.log_epochs.insert(record.key().clone(), log_epoch),
            None => self.log_epochs.remove(record.key()),
        };
        self.states.replay(offset, record);
    }

    fn load(&mut self, entry: LogEntry) {
        if let Some((offset, record, fields)) = records::decode_entry(entry) {
            self.replay(offset, (record, from_fields(&fields)));
        }
    }

    fn on_loaded(&mut self, now: Now) -> EffectsOf<Self> {
        let effects = self.states.on_loaded(now);
        self.keep_log_epochs(effects)
    }

    fn on_unloaded(&mut self, now: Now) -> EffectsOf<Self> {
        let effects = self.states.on_unloaded(now);
        self.keep_log_epochs(effects)
    }

    fn next_deadline(&self) -> Option<u64> {
        self.states.next_deadline()
    }

    fn poll(&mut self, now: Now) -> Option<EffectsOf<Self>> {
        let effects = self.states.poll(now)?;
        Some(self.keep_log_epochs(effects))
    }

    fn committed(&mut self, after: (), result: Result<(), ErrorCode>, now: Now) -> EffectsOf<Self> {
        let effects = self.states.committed(after, result, now);
        self.keep_log_epochs(effects)
    }
}

#[cfg(test)]
mod tests {
    use ottla_wire::common::uuid::Uuid;

    use super::*;
    use crate::share::ShareCoordinatorConfig;

    const STATE_EPOCH: i32 = 2;

    fn time_at(ms: u32) -> Now {
        Now {
            wall_ms: ms.into(),
            monotonic_ms: ms.into(),
        }
    }

    fn key() -> SharePartitionKey {
        SharePartitionKey {
            group_id: "g".to_owned(),
            topic_id: Uuid::from_u128(1),
            partition: 0,
        }
    }

    /// Applies records as a coordinator does that loads them from its log.
    fn load(shard: &mut LogEpochShard, effects: EffectsOf<LogEpochShard>) {
        assert_eq!(effects.records.len(), 1);
        let (key, value) = LogEpochShard::encode(&effects.records[0]).expect("encoded");
        shard.load(LogEntry::Record {
            offset: 0,
            producer_id: None,
            key,
            value,
        });
    }

    fn initialized_shard() -> LogEpochShard {
        let mut shard = LogEpochShard::new(ShareShard::new(ShareCoordinatorConfig {
            update_records_per_snapshot: 2,
            cold_partition_snapshot_interval_ms: 1000,
        }));
        let effects = shard
            .states
            .initialize_state(time_at(0), key(), STATE_EPOCH, 0, true)
            .expect("initialized");
        load(&mut shard, with_log_epochs(effects, |_| Some(3)));
        shard
    }

    fn write(
        shard: &mut LogEpochShard,
        state_epoch: i32,
        log_epoch: Option<i32>,
    ) -> Result<(), ErrorCode> {
        let write = WriteState {
            state_epoch,
            leader_epoch: 0,
            start_offset: 5,
            delivery_complete_count: 0,
            state_batches: Vec::new(),
        };
        let effects = shard.write_state(time_at(0), key(), write, log_epoch, true);
        load(shard, effects.map_err(|error| error.code)?);
        Ok(())
    }

    #[test]
    fn each_update_and_snapshot_replaces_the_log_epoch() {
        let mut shard = initialized_shard();
        for log_epoch in [Some(4), None, Some(5), Some(6), Some(7), None] {
            assert_eq!(write(&mut shard, STATE_EPOCH, log_epoch), Ok(()));
            assert_eq!(shard.log_epoch(&key()), log_epoch);
        }
    }

    #[test]
    fn a_cold_snapshot_keeps_the_log_epoch() {
        let mut shard = initialized_shard();
        shard.on_loaded(time_at(0));
        let effects = shard.poll(time_at(1000)).expect("due");
        load(&mut shard, effects);
        assert_eq!(shard.log_epoch(&key()), Some(3));
    }

    #[test]
    fn a_write_for_a_lost_state_epoch_is_fenced_unless_it_comes_from_kafka() {
        let mut shard = initialized_shard();
        assert_eq!(
            write(&mut shard, STATE_EPOCH + 1, Some(4)),
            Err(ErrorCode::FencedStateEpoch)
        );
        assert_eq!(write(&mut shard, STATE_EPOCH + 1, None), Ok(()));
    }
}
