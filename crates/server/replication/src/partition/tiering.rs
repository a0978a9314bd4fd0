//! Tiered storage operations on a partition: leader expiry and early rolls, follower rebuilds.

use std::sync::Arc;

use ottla_log::metadata::image::LeaderRecoveryState;
use ottla_log::storage::errors::{AppendError, ReadError, StorageError};
use ottla_log::storage::log::Log;
use ottla_log::storage::log::continuation::RemoteEndState;
use ottla_tiered_storage::backup::plan::is_restored;
use ottla_tiered_storage::records::{METADATA_TOPIC, OWNER_TOPIC};
use ottla_wire::protocol::batch::Batches;
use ottla_wire::protocol::error_code::ErrorCode;

use super::{Partition, PartitionAppendError, State};
use crate::follower::Position;
use crate::gaps::Gaps;
use crate::host::Host;
use crate::replica_log::ReplicaLog;

/// Whether a tiered replica's log can be trusted to be complete. A log may be empty because it is
/// new, lost its disk, was truncated below its local start, or crashed during a rebuild.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TierStatus {
    Unknown,
    /// A follower in the ISR, which has all committed records.
    InSync,
    /// Elected, but serves no requests until it has checked remote storage.
    AwaitsStore,
    /// Elected, and reconciled with remote storage.
    Compared,
    /// Elected from the ISR, so it knows the previous leader's log start offset.
    ElectedFromIsr,
}

/// The remote log state from which a new leader continues if its local log is empty or behind.
pub struct RemoteLogState {
    pub log_start_offset: i64,
    /// The end of the remote log, and the markers for the transactions open there.
    pub end: Option<(RemoteEndState, Vec<u8>)>,
}

impl RemoteLogState {
    /// Continues `log` after the remote log if that reaches at least as far. Otherwise only adopts
    /// the remote log start offset.
    fn apply(self, log: &Log) -> Result<(), StorageError> {
        let start = self.log_start_offset;
        let Some((end, markers)) = self
            .end
            .filter(|(end, _)| end.next_offset >= log.log_end_offset())
        else {
            if start > log.log_end_offset() {
                return log.truncate_fully_and_start_at(start);
            }
            // Only committed records are ever deleted, so the high watermark is at least the log
            // start offset.
            log.maybe_increment_high_watermark(start);
            return log.maybe_increment_log_start_offset(start).map(drop);
        };

        log.continue_after(start, &end)?;
        if markers.is_empty() {
            return Ok(());
        }

        match log.append_as_follower(&markers) {
            Ok(_) => log.flush(),
            Err(AppendError::Storage(error)) => Err(error),
            Err(error) => Err(StorageError::new(
                log.dir(),
                std::io::Error::other(error.to_string()),
            )),
        }
    }
}

impl<L: ReplicaLog> State<L> {
    /// Returns the status that follows from the current one and the current registration.
    pub(super) fn next_tier_status(&self, host: &Host) -> TierStatus {
        let registration = &self.registration;
        let Some(log) = self
            .log
            .as_ref()
            .filter(|log| log.is_tiered() && host.is_registered())
        else {
            return TierStatus::Unknown;
        };

        if registration.leader != host.broker_id {
            let is_in_sync =
                registration.has_leader() && registration.isr.contains(&host.broker_id);
            return if is_in_sync {
                TierStatus::InSync
            } else {
                TierStatus::Unknown
            };
        }

        let is_elected_from_isr = self.tier_status == TierStatus::InSync
            && registration.leader_recovery_state == LeaderRecoveryState::Recovered;

        // A paused leader may see both its replacement and its re-election in one delta.
        let has_kept_leading = self.leading_since.is_some()
            && !(self.is_unclean() && log.latest_epoch() < Some(registration.leader_epoch));
        let is_trusted = is_elected_from_isr
            || self.tier_status == TierStatus::Compared
            || has_kept_leading
            || registration.leader_epoch == 0;

        let store_may_have_records = || {
            [METADATA_TOPIC, OWNER_TOPIC]
                .iter()
                .any(|name| host.image().topics.topic(name).is_some())
                || is_restored(&host.image())
        };

        // With one replica, nothing else would reveal that the disk was rolled back.
        let is_alone = registration.replicas.len() == 1;
        let must_check_store = !is_trusted
            && (is_alone || self.may_lack_log_tail(log) || self.replaces_lost_disk(host))
            && store_may_have_records();

        if must_check_store {
            TierStatus::AwaitsStore
        } else if is_elected_from_isr || self.tier_status == TierStatus::ElectedFromIsr {
            TierStatus::ElectedFromIsr
        } else {
            TierStatus::Unknown
        }
    }

    /// Returns whether the leader was elected uncleanly from several replicas.
    fn is_unclean(&self) -> bool {
        self.registration.leader_recovery_state != LeaderRecoveryState::Recovered
            && self.registration.replicas.len() > 1
    }

    /// Returns whether this replica was elected from outside the ISR while another one's disk is
    /// lost. That replica may have uploaded records that this log lacks.
    fn replaces_lost_disk(&self, host: &Host) -> bool {
        let image = host.image();
        let has_lost_disk = |&id: &i32| {
            let placement = image
                .cluster
                .broker(id)
                .zip(self.registration.directory(id));
            placement.is_some_and(|(broker, directory)| !broker.has_online_directory(directory))
        };
        self.is_unclean() && self.registration.replicas.iter().any(has_lost_disk)
    }

    fn may_lack_log_tail(&self, log: &L) -> bool {
        let end = log.log_end_offset();
        // A log that was just rebuilt lacks the markers of the transactions that are open in the
        // store.
        let is_rebuilt = log.local_log_start_offset() == end
            && (self.is_unclean() || log.last_stable_offset() < end);
        log.log_start_offset() == end || is_rebuilt || log.has_lost_end()
    }

    /// Persists a non-leader's completeness status in its log, so that it survives a restart.
    pub(super) fn persist_tier_status(&self) -> Result<(), StorageError> {
        match (&self.log, self.tier_status) {
            (Some(log), TierStatus::InSync) => log.set_lost_end(false),
            (Some(log), TierStatus::AwaitsStore) if self.is_unclean() => log.set_lost_end(true),
            _ => Ok(()),
        }
    }
}

impl Partition {
    /// Returns whether this broker was elected but must first check remote storage for missing
    /// records.
    pub fn awaits_remote_state(&self) -> bool {
        self.state().tier_status == TierStatus::AwaitsStore
    }

    /// Returns whether local state suggests that remote storage has records past the log end.
    pub fn may_lack_log_tail(&self) -> bool {
        let state = self.state();
        state
            .log
            .as_ref()
            .is_none_or(|log| state.may_lack_log_tail(log))
    }

    /// Returns whether this replica may have missed an earlier leader's log start offset update.
    pub fn may_have_missed_start(&self) -> bool {
        let state = self.state();
        state.tier_status != TierStatus::ElectedFromIsr && state.registration.replicas.len() > 1
    }

    /// Starts leading in `leader_epoch`, continuing from the state in remote storage.
    pub fn lead_from_remote_state(
        &self,
        leader_epoch: i32,
        remote: RemoteLogState,
    ) -> Result<(), ErrorCode> {
        self.check_disk()?;
        let role_change = {
            let mut state = self.state_mut();
            state.check_leader_epoch(leader_epoch)?;
            if state.gone || state.tier_status != TierStatus::AwaitsStore {
                return Ok(());
            }

            let log = state.log.clone().ok_or(ErrorCode::KafkaStorageError)?;
            let applied = if log.is_tiered() {
                remote.apply(&log)
            } else {
                Ok(())
            };
            applied.and_then(|()| {
                state.tier_status = TierStatus::Compared;
                state.take_role(&self.host, true)
            })
        };

        self.wake_all();
        role_change
            .inspect_err(|error| self.log_failed(error))
            .map_err(|_| ErrorCode::KafkaStorageError)
    }

    /// Durably advances the log start offset, if this broker is the leader in `leader_epoch`.
    pub fn expire_before(&self, leader_epoch: i32, offset: i64) -> Result<(), ErrorCode> {
        self.check_disk()?;

        let state = self.state();
        state.check_leader_epoch(leader_epoch)?;
        let log = Arc::clone(state.leader_log(self.host.broker_id)?);
        let deleted = log.advance_log_start_offset(offset);
        drop(state);

        let deleted = deleted.and_then(|_| match log.sync_log_start_offset() {
            // A move has closed the log, and has checkpointed its start.
            Err(_) if log.is_online() => Ok(()),
            synced => Ok(synced?),
        });
        self.wake_all();

        match deleted {
            Ok(_) => Ok(()),
            Err(ReadError::OffsetOutOfRange { .. }) => Err(ErrorCode::OffsetOutOfRange),
            Err(ReadError::Storage(error)) => {
                self.log_failed(&error);
                Err(ErrorCode::KafkaStorageError)
            }
        }
    }

    /// Returns the lowest log start offset last reported by the in-sync replicas.
    pub fn isr_log_start_offset(&self) -> Result<i64, ErrorCode> {
        self.check_disk()?;
        let state = self.state();
        let own = state.leader_log(self.host.broker_id)?.log_start_offset();
        Ok(state.followers().map_or(own, |followers| {
            followers.min_log_start_offset(&state.registration.isr, own)
        }))
    }

    /// Runs `work` while preventing a replica move or repair from replacing the log.
    pub(crate) fn with_same_log<T>(&self, work: impl FnOnce() -> T) -> T {
        let _state = self.state();
        work()
    }

    /// Rolls the active segment if this broker uploads the partition. Returns false while earlier
    /// segments still await upload, because rolling would only create more files.
    pub fn roll_for_upload(&self) -> bool {
        if self.is_stalled() {
            return false;
        }

        let state = self.state();
        let Ok(log) = state.leader_log(self.host.broker_id) else {
            return true;
        };
        if log.tier_config().is_none_or(|config| config.copy_disable) {
            return true;
        }

        // Ignore errors: either the log directory is already offline or the disk is full.
        let highest_uploaded = log.highest_remote_offset();
        let active = log
            .local_segments()
            .ok()
            .and_then(|mut segments| segments.pop());
        let (Some(highest_uploaded), Some(active)) = (highest_uploaded, active) else {
            return false;
        };
        if active.size_bytes == 0 {
            return true;
        }

        let first_to_upload = log.log_start_offset().max(highest_uploaded + 1);
        active.base_offset <= first_to_upload && log.roll().is_ok()
    }

    /// Returns the offset that uploads must reach before skipping ahead pays off. A skip discards
    /// the local records, so it must save more than those, or a whole segment. `records` are the
    /// next to replicate, and give an estimate of the bytes per offset.
    pub(crate) fn min_skip_offset(&self, records: &[u8]) -> Option<i64> {
        let log = self.log().ok().filter(|log| {
            log.tier_config()
                .is_some_and(|config| config.skips_uploaded)
        })?;

        let log_end_offset = log.log_end_offset();
        let last_batch = Batches::new(records).map_while(Result::ok).last()?;
        let fetched_offsets = last_batch
            .header()
            .next_offset()
            .saturating_sub(log_end_offset);
        let fetched_offsets = u64::try_from(fetched_offsets).ok()?;
        let bytes_per_offset = (records.len() as u64).checked_div(fetched_offsets)?.max(1);

        let bytes_to_save = log
            .size_bytes()
            .min(log.config().segment_bytes.unsigned_abs().into());
        Some(log_end_offset.saturating_add_unsigned(bytes_to_save / bytes_per_offset))
    }

    /// Resets this follower's log to start after a remote segment. If it is ahead of the segment,
    /// it keeps its later records and drops only those up to its gap.
    pub(crate) fn continue_after(
        &self,
        leader_epoch: i32,
        start: i64,
        end: &RemoteEndState,
    ) -> Result<Position, PartitionAppendError> {
        let is_electable = self.is_electable(&self.registration());
        let refusal = |reason: &str| Err(AppendError::UnexpectedAppendOffset(reason.to_owned()));

        self.follow(leader_epoch, |log| {
            if !log.is_tiered() || start < 0 {
                return refusal(
                    "this broker and the leader do not agree yet that the topic is tiered",
                );
            }

            // The local log extends past the remote segment only if the fetch was checking an
            // offset gap.
            if end.next_offset < log.log_end_offset() {
                let gap_end = self
                    .gaps()
                    .first_gap_end()
                    .filter(|gap_end| *gap_end <= end.next_offset.min(log.high_watermark()));
                if let Some(gap_end) = gap_end {
                    log.delete_local_before(gap_end)?;
                    self.gaps().forget_below(gap_end);
                    return Ok(());
                }

                if is_electable {
                    return refusal(
                        "cannot reset this replica's log while it may have a gap and is eligible \
                         for election",
                    );
                }
            }

            log.continue_after(start, end)?;
            *self.gaps() = Gaps::default();
            Ok(())
        })
        .inspect(|_| self.waiters.wake_all())
    }
}
