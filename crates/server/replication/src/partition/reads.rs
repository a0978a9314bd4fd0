//! Serves client and follower fetches from a partition. Source: `Partition.fetchRecords`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_log::metadata::image::PartitionRegistration;
use ottla_log::storage::errors::{ReadError, StorageError};
use ottla_log::storage::log::{FetchIsolation, Log, ReadInfo};
use ottla_wire::protocol::error_code::ErrorCode;

use super::Partition;
use super::outdated::hold_deletions;
use super::tiering::TierStatus;
use crate::leader::{FollowerFetch, Moment, Reader};
use crate::replica_log::ReplicaLog;
use crate::waiters::dirty_partitions::Watch;

#[derive(Debug, Clone, Copy)]
pub struct FetchParams {
    pub fetch_offset: i64,
    /// The leader epoch that the reader expects, or -1 if unknown.
    pub current_leader_epoch: i32,
    /// The epoch of the reader's last record, or -1. Used to detect log divergence (KIP-595).
    pub last_fetched_epoch: i32,
    pub max_bytes: usize,
    /// Return the first batch even if it is larger than `max_bytes`.
    pub min_one_message: bool,
    pub isolation: FetchIsolation,
}

#[derive(Debug)]
pub enum FetchOutcome {
    Data(ReadInfo),
    /// The reader's log has diverged. Holds the latest common epoch and its end offset here.
    Diverging {
        epoch: i32,
        end_offset: i64,
        high_watermark: i64,
        log_start_offset: i64,
        last_stable_offset: i64,
    },
}

/// What remains to be done after a follower's fetch is recorded.
struct FetchEffects<L> {
    /// The high watermark or the follower's log start offset has moved.
    wakes_clients: bool,
    wants_isr_change: bool,
    /// The follower's offsets have changed although its fetch session skips this partition.
    moved_while_idle: bool,
    /// Set if the follower is stuck at records that may be corrupt.
    log_to_verify: Option<Arc<L>>,
}

impl Partition {
    /// Returns whether a read of `bytes` has records from an older segment, which no wait for
    /// `min_bytes` could enlarge. A throttled follower gets no records, and so keeps waiting.
    /// Source: case F of `DelayedFetch.tryComplete`.
    pub fn has_backlog(&self, bytes: usize, fetch_offset: i64, isolation: FetchIsolation) -> bool {
        bytes > 0
            && self
                .log()
                .is_ok_and(|log| log.is_in_older_segment(fetch_offset, isolation))
    }

    /// Serves an in-sync follower from the page cache during a stall, if a hand-over could
    /// otherwise lose records. It takes no lock that the disk may hold, so the high watermark
    /// does not advance.
    #[cold]
    pub fn fetch_as_follower_while_stalled(
        &self,
        params: &FetchParams,
        replica_id: i32,
    ) -> Result<FetchOutcome, ErrorCode> {
        self.check_not_deposed()?;

        let epoch = params.current_leader_epoch;
        let log = self
            .state
            .try_read()
            .filter(|state| state.registration.leader_epoch == epoch)
            .filter(|state| state.registration.isr.contains(&replica_id))
            .and_then(|state| state.leader_log(self.host.broker_id).ok().cloned())
            .filter(|log| self.end_of_records_at_risk(log).is_some())
            .filter(|log| log.is_online() && !log.has_locked_indexes())
            .ok_or(ErrorCode::KafkaStorageError)?;

        let outcome = self.read(&log, params, Log::read)?;
        if let FetchOutcome::Data(_) = outcome {
            self.stalled_fetches
                .lock()
                .insert(replica_id, (epoch, params.fetch_offset));
        }
        Ok(outcome)
    }

    /// Returns whether this leader has taken records with `acks=1` or `acks=0` that an in-sync
    /// follower lacks. The controller may elect any of them.
    pub fn would_lose_records(&self, log: &Log, registration: &PartitionRegistration) -> bool {
        let Some(end_offset) = self.end_of_records_at_risk(log) else {
            return false;
        };

        let own_id = self.host.broker_id;
        let fetches = self.stalled_fetches.lock();
        // A follower without a fetch (`None`), or with one in an older epoch, compares as less.
        let needed = (registration.leader_epoch, end_offset);
        let lacks_records = |id: &i32| *id != own_id && fetches.get(id) < Some(&needed);
        registration.leader == own_id && registration.isr.iter().any(lacks_records)
    }

    /// Returns the end of the uncommitted records whose producers did not wait for the followers.
    fn end_of_records_at_risk(&self, log: &Log) -> Option<i64> {
        // The log may have been truncated since this broker last led.
        let end_offset = self
            .unawaited_end_offset
            .load(Ordering::Acquire)
            .min(log.log_end_offset());
        (end_offset > log.high_watermark()).then_some(end_offset)
    }
}

impl<L: ReplicaLog> Partition<L> {
    /// Serves a consumer fetch. Fails unless this broker is the leader.
    pub fn fetch(&self, params: &FetchParams) -> Result<FetchOutcome, ErrorCode> {
        self.check_disk()?;
        let log = self.leader_log(params.current_leader_epoch)?;
        self.read(&log, params, L::read)
    }

    /// Serves a consumer fetch on either a leader or a follower (KIP-392).
    pub fn fetch_from_replica(&self, params: &FetchParams) -> Result<FetchOutcome, ErrorCode> {
        self.check_disk()?;
        let log = self.replica_log(params.current_leader_epoch)?;
        self.read(&log, params, L::read)
    }

    /// Serves a client's fetch, without the empty batches that would break it. Unless the client
    /// `reads_followers`, fails if this broker is not the leader.
    pub fn fetch_as_consumer(
        &self,
        params: &FetchParams,
        reads_followers: bool,
    ) -> Result<FetchOutcome, ErrorCode> {
        self.check_disk()?;

        let epoch = params.current_leader_epoch;
        let log = if reads_followers {
            self.replica_log(epoch)?
        } else {
            self.leader_log(epoch)?
        };

        self.read(&log, params, L::read_for_consumer)
    }

    /// Returns the log for reading, whether this broker leads or follows.
    fn replica_log(&self, current_leader_epoch: i32) -> Result<Arc<L>, ErrorCode> {
        let state = self.state();
        state.check_leader_epoch(current_leader_epoch)?;

        let awaits_store = state.tier_status == TierStatus::AwaitsStore;
        // A broker whose registration was replaced has a stale log, and would reject valid offsets.
        if state.gone || !self.host.is_registered() || awaits_store {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        state.log.clone().ok_or(ErrorCode::KafkaStorageError)
    }

    /// Returns the follower from which a client should read instead of this leader.
    pub fn preferred_replica(&self, reader: &Reader<'_>) -> Option<i32> {
        self.check_disk().ok()?;
        let state = self.state();
        let log = state.leader_log(self.host.broker_id).ok()?;

        let image = self.host.image();
        let followers = state.followers()?;
        followers.preferred_replica(reader, &state.moment(&self.host, log, &image.cluster))
    }

    /// Returns whether the high watermark has reached the leader epoch's start offset. Until then,
    /// clients may have seen a higher high watermark from the previous leader.
    pub fn knows_committed_offsets(&self) -> bool {
        let state = self.state();
        let high_watermark = state.log.as_ref().map_or(-1, |log| log.high_watermark());
        state
            .followers()
            .is_none_or(|followers| followers.epoch_start_offset() <= high_watermark)
    }

    /// Serves a follower fetch. The first read of a request (`is_new`) also records the follower's
    /// progress, which may advance the high watermark and expand the ISR.
    pub fn fetch_as_follower(
        &self,
        params: &FetchParams,
        follower: &FollowerFetch,
        is_new: bool,
    ) -> Result<FetchOutcome, ErrorCode> {
        self.check_disk()?;
        let log = {
            let state = self.state();
            state.check_leader_epoch(params.current_leader_epoch)?;
            let log = state.leader_log(self.host.broker_id)?;

            let is_known_follower = state
                .followers()
                .is_some_and(|followers| followers.contains(follower.replica_id));
            if !is_known_follower {
                // The follower may have newer metadata, so let it retry.
                let has_epoch = params.current_leader_epoch >= 0;
                return Err(if has_epoch {
                    ErrorCode::UnknownLeaderEpoch
                } else {
                    ErrorCode::NotLeaderOrFollower
                });
            }
            Arc::clone(log)
        };

        let outcome = self.read(&log, params, L::read)?;
        if let FetchOutcome::Data(info) = &outcome
            && params.fetch_offset < info.log_end_offset
            && self.may_have_hole_in(params.fetch_offset..params.fetch_offset + 1)
        {
            return Err(ErrorCode::KafkaStorageError);
        }

        if let FetchOutcome::Data(info) = &outcome
            && is_new
        {
            self.note_fetch(params, follower, info.log_end_offset)?;
        }
        Ok(outcome)
    }

    /// Marks a caught-up follower idle until the partition changes, if the leader needs nothing
    /// more from its fetches. Returns the watch that `begin` creates.
    pub fn mark_follower_idle(
        &self,
        follower: &FollowerFetch,
        fetch_offset: i64,
        begin: impl FnOnce() -> Option<Arc<Watch>>,
    ) -> Option<Arc<Watch>> {
        let state = self.state();
        let isr = &state.registration.isr;
        let mut followers = state
            .followers()
            .filter(|followers| followers.may_go_idle(follower, fetch_offset, isr))?;

        let watch = begin()?;
        followers.mark_idle(follower.replica_id, Arc::clone(&watch), isr);
        Some(watch)
    }

    /// Records a follower's progress. Source: `Partition.updateFollowerFetchState`.
    fn note_fetch(
        &self,
        params: &FetchParams,
        follower: &FollowerFetch,
        log_end_offset: i64,
    ) -> Result<(), ErrorCode> {
        let image = self.host.image();

        // Decide under the locks, and act on the decisions after releasing them.
        let effects = {
            let state = self.state();
            state.check_leader_epoch(params.current_leader_epoch)?;
            let log = state.leader_log(self.host.broker_id)?;
            let mut followers = state.followers().ok_or(ErrorCode::NotLeaderOrFollower)?;
            let moment = state.moment(&self.host, log, &image.cluster);

            // Use the log end offset at read time, so that later appends do not count as lag.
            let at_read = Moment {
                log_end_offset,
                ..moment
            };
            // A follower that fetches the same records again may have rejected them as corrupt.
            // Reads below the high watermark are always verified, so only later offsets count.
            let is_stuck = params.fetch_offset >= moment.high_watermark
                && followers.is_stuck(follower.replica_id, params.fetch_offset);

            let progressed = followers.note_fetch(follower, params.fetch_offset, &at_read)?;
            if !moment.registration.isr.contains(&follower.replica_id) {
                hold_deletions(&**log, follower.replica_id, params.fetch_offset, &moment);
            }
            let wants_isr_change = followers.maybe_expand(follower.replica_id, &at_read);

            let high_watermark = if progressed.end {
                followers.high_watermark(&moment)
            } else {
                None
            };
            let advanced = high_watermark.is_some_and(|offset| log.maybe_commit(offset));
            if progressed.end {
                self.mark_for_isr_check();
            }

            FetchEffects {
                wakes_clients: advanced || progressed.start,
                wants_isr_change,
                moved_while_idle: (progressed.end || progressed.start)
                    && followers.is_follower_idle(follower.replica_id),
                log_to_verify: is_stuck.then(|| Arc::clone(log)),
            }
        };

        if let Some(log) = effects.log_to_verify {
            log.look_for_damage(params.fetch_offset, params.max_bytes);
        }
        if effects.moved_while_idle {
            // This may be a stale, abandoned request. Wake the session to report the true position.
            self.follower_waiters.wake_all();
        }
        if effects.wants_isr_change {
            self.host.request_isr_change(&self.topic_partition);
        }
        if effects.wakes_clients {
            self.waiters.wake_chained();
        }
        Ok(())
    }

    /// Checks that the reader's log has not diverged from `log`, and then reads with `read_log`.
    fn read(
        &self,
        log: &L,
        params: &FetchParams,
        read_log: impl FnOnce(&L, i64, usize, bool, FetchIsolation) -> Result<ReadInfo, ReadError>,
    ) -> Result<FetchOutcome, ErrorCode> {
        if params.last_fetched_epoch >= 0 {
            let (epoch, end_offset) = log
                .end_offset_for_epoch(params.last_fetched_epoch)
                .ok_or(ErrorCode::OffsetOutOfRange)?;
            // An offset below the log start offset is out of range, regardless of its epoch
            // (KAFKA-12996).
            if params.fetch_offset < log.log_start_offset() {
                return Err(ErrorCode::OffsetOutOfRange);
            }

            if epoch < params.last_fetched_epoch || end_offset < params.fetch_offset {
                return Ok(FetchOutcome::Diverging {
                    epoch,
                    end_offset,
                    high_watermark: log.high_watermark(),
                    log_start_offset: log.log_start_offset(),
                    last_stable_offset: log.last_stable_offset(),
                });
            }
        }

        // Only the leader checks: a follower verified its offset gaps before joining the ISR.
        if log.is_in_unchecked_gap(params.fetch_offset) && self.is_leader() {
            return Err(ErrorCode::KafkaStorageError);
        }

        let result = read_log(
            log,
            params.fetch_offset,
            params.max_bytes,
            params.min_one_message,
            params.isolation,
        );
        match result {
            Ok(info) => Ok(FetchOutcome::Data(info)),
            // The offset is within the log, but only remote storage has its records.
            Err(ReadError::OffsetOutOfRange {
                offset,
                log_start_offset,
                log_end_offset,
            }) if (log_start_offset..log_end_offset).contains(&offset) => {
                if params.isolation == FetchIsolation::LogEnd {
                    // Upload the active segment, so the follower can skip it too.
                    self.host.request_upload(&self.topic_partition);
                }
                Err(ErrorCode::OffsetMovedToTieredStorage)
            }
            Err(ReadError::OffsetOutOfRange { .. }) => Err(ErrorCode::OffsetOutOfRange),
            Err(ReadError::Storage(error)) => {
                // A read holds no lock, so a move may have replaced the log and renamed its files.
                let is_current_log = self
                    .log()
                    .is_ok_and(|current| std::ptr::eq(Arc::as_ptr(&current), log));
                if is_current_log {
                    self.log_failed(&error);
                }
                Err(self.read_error_code(&error))
            }
        }
    }

    /// Returns the error code for a failed read: the retriable KAFKA_STORAGE_ERROR while repair is
    /// possible, and otherwise Kafka's code, which clients report to their user.
    pub fn read_error_code(&self, error: &StorageError) -> ErrorCode {
        let is_only_copy = || {
            self.registration().replicas.len() == 1 && !self.log().is_ok_and(|log| log.is_tiered())
        };
        let is_lost = || is_only_copy() || self.host.repairs.is_lost(&self.topic_partition);

        // A transaction index is rebuilt without another replica.
        let is_txn_index = error
            .path
            .extension()
            .is_some_and(|extension| extension == "txnindex");

        if error.is_damage() && !is_txn_index && is_lost() {
            ErrorCode::CorruptMessage
        } else {
            ErrorCode::KafkaStorageError
        }
    }

    /// Returns the lowest log start offset among the live replicas.
    pub fn low_watermark(&self) -> Result<i64, ErrorCode> {
        let state = self.state();
        let log_start_offset = state.leader_log(self.host.broker_id)?.log_start_offset();
        Ok(state.followers().map_or(log_start_offset, |followers| {
            followers.low_watermark(log_start_offset, &self.host.image().cluster)
        }))
    }
}

impl Partition {
    /// For DeleteRecords: deletes the records before `offset`, where -1 stands for the high
    /// watermark. Returns the offset that the low watermark must reach. The new log start
    /// offset is durable with the directory's next checkpoint, within a second.
    ///
    /// Fails for a topic whose only cleanup policy is compact. A topic with an empty
    /// `cleanup.policy` keeps every record, so this is the only way to free its space.
    pub fn delete_records(&self, offset: i64) -> Result<i64, ErrorCode> {
        self.check_disk()?;

        // Hold the lock, so that a concurrent replica move cannot close the log or miss the new
        // start offset.
        let state = self.state();
        let log = state.leader_log(self.host.broker_id)?;

        let policy = log.config().cleanup_policy;
        if policy.compact && !policy.delete {
            return Err(ErrorCode::PolicyViolation);
        }

        let offset = if offset == -1 {
            log.high_watermark()
        } else {
            offset
        };
        if offset < 0 {
            return Err(ErrorCode::OffsetOutOfRange);
        }

        let deleted = log.advance_log_start_offset(offset);
        drop(state);

        let result = match deleted {
            Ok(_) => Ok(offset),
            Err(ReadError::OffsetOutOfRange { .. }) => Err(ErrorCode::OffsetOutOfRange),
            Err(ReadError::Storage(error)) => {
                self.log_failed(&error);
                Err(ErrorCode::KafkaStorageError)
            }
        };
        self.wake_all();
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::Host;
    use ottla_log::metadata::delta::MetadataDelta;
    use ottla_log::metadata::image::Provenance;
    use ottla_log::storage::log::{AppendOrigin, Log, LogOptions};
    use ottla_wire::common::clock::SystemClock;
    use ottla_wire::common::topic_partition::TopicPartition;
    use ottla_wire::common::uuid::Uuid;
    use ottla_wire::protocol::batch::BatchBuilder;
    use ottla_wire::protocol::compression::Compression;
    use ottla_wire::protocol::messages::{PartitionRecord, TopicRecord};

    #[test]
    fn a_read_of_a_log_that_a_move_has_replaced_leaves_the_partition_online() {
        let dir = tempfile::tempdir().expect("a directory");
        let name = TopicPartition::new("t", 0);
        let topic_id = Uuid::from_u128(1000);

        let open = |disk: &str| {
            Arc::new(
                Log::open(LogOptions::new(
                    dir.path().join(disk),
                    name.clone(),
                    Arc::default(),
                    SystemClock::shared(),
                ))
                .expect("opened"),
            )
        };

        let mut batch = BatchBuilder::new(Compression::None);
        batch
            .append(1, None, Some(b"value"), &[])
            .expect("a small record");
        open("old")
            .append_as_leader(&batch.finish().expect("a batch"), 0, AppendOrigin::Client)
            .expect("appended");

        let mut delta = MetadataDelta::new(Arc::default());
        delta
            .replay(
                &TopicRecord {
                    name: "t".to_owned(),
                    topic_id,
                    ..Default::default()
                }
                .into(),
            )
            .expect("valid");

        let record = PartitionRecord {
            partition_id: 0,
            topic_id,
            replicas: vec![1],
            isr: vec![1],
            leader: 1,
            leader_epoch: 0,
            ..Default::default()
        };
        delta.replay(&record.into()).expect("valid");

        let registration = Arc::clone(
            delta
                .apply(Provenance::default())
                .topics
                .topic("t")
                .and_then(|topic| topic.partition(0))
                .expect("there"),
        );

        // A log that was just opened has no open files.
        let old = open("old");
        let host = Arc::new(Host::new(1, SystemClock::shared(), 30_000));
        let partition = Partition::new(
            &host,
            name.clone(),
            topic_id,
            registration,
            Some(Arc::clone(&old)),
        );

        assert_eq!(
            partition.replace_log(|| Ok::<_, ()>(Some(open("new")))),
            Ok(true)
        );

        std::fs::remove_dir_all(old.dir()).expect("removed");
        let params = FetchParams {
            fetch_offset: 0,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            max_bytes: 1000,
            min_one_message: true,
            isolation: FetchIsolation::LogEnd,
        };
        assert_eq!(
            partition.read(&old, &params, ReplicaLog::read).err(),
            Some(ErrorCode::KafkaStorageError)
        );
        assert!(partition.fetch(&params).is_ok());
    }
}
