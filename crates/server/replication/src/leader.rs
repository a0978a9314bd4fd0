//! Tracks follower progress, and derives the high watermark and ISR changes from it. No I/O: the
//! caller passes the time, offsets and metadata. Sources: `Partition`, `Replica`, `ReplicaState`.
//!
//! Invariants:
//! - While an ISR change is pending, the high watermark uses the larger of the old and new ISR (the
//!   *maximal* ISR), because the controller may have committed either (KIP-497).
//! - A replica joins the ISR only after reaching the high watermark and the epoch start offset.

mod idle_followers;

use std::sync::Arc;

use ottla_log::metadata::image::{ClusterImage, PartitionRegistration};
use ottla_wire::protocol::error_code::ErrorCode;

use super::waiters::dirty_partitions::Watch;

/// A snapshot of the inputs to the leader's ISR and high watermark decisions.
#[derive(Clone, Copy)]
pub struct Moment<'a> {
    pub registration: &'a PartitionRegistration,
    pub cluster: &'a ClusterImage,
    /// `min.insync.replicas`, capped at the replica count.
    pub min_insync_replicas: i64,
    pub high_watermark: i64,
    pub log_end_offset: i64,
    pub now_ms: u64,
    /// `replica.lag.time.max.ms`.
    pub max_lag_ms: u64,
}

/// A follower's identity and log start offset, from its fetch request.
#[derive(Debug, Clone, Copy)]
pub struct FollowerFetch {
    pub replica_id: i32,
    /// The follower's broker epoch, or -1 if unknown.
    pub broker_epoch: i64,
    pub log_start_offset: i64,
}

/// Which of a follower's offsets changed with a fetch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progressed {
    pub end: bool,
    pub start: bool,
}

/// A consumer that may fetch from the closest replica (KIP-392).
#[derive(Debug, Clone, Copy)]
pub struct Reader<'a> {
    pub rack: &'a str,
    /// The listener that the client connects to.
    pub listener: &'a str,
    pub fetch_offset: i64,
}

/// The progress of one follower. Source: `ReplicaState`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct FollowerProgress {
    replica_id: i32,
    /// The follower's log end offset, or -1 until it first fetches from this leader.
    log_end_offset: i64,
    log_start_offset: i64,
    /// The leader's log end offset at the follower's last fetch.
    leader_end_at_last_fetch: i64,
    last_fetch_ms: Option<u64>,
    /// When the follower was last caught up with the leader; `None` if never.
    last_caught_up_ms: Option<u64>,
    /// The broker epoch in the follower's last fetch (-1 if absent), or `None` before any fetch.
    broker_epoch: Option<i64>,
}

impl FollowerProgress {
    fn new(replica_id: i32) -> FollowerProgress {
        FollowerProgress {
            replica_id,
            log_end_offset: -1,
            log_start_offset: -1,
            leader_end_at_last_fetch: 0,
            last_fetch_ms: None,
            last_caught_up_ms: None,
            broker_epoch: None,
        }
    }

    /// Returns whether the follower is at the log end, or was within `replica.lag.time.max.ms`.
    fn is_caught_up(&self, moment: &Moment<'_>) -> bool {
        let is_recent =
            |caught_up_ms| moment.now_ms.saturating_sub(caught_up_ms) <= moment.max_lag_ms;
        self.log_end_offset == moment.log_end_offset
            || self.last_caught_up_ms.is_some_and(is_recent)
    }

    /// Returns whether the follower is eligible for the ISR: it is not fenced or shutting down, has
    /// not restarted since its last fetch, and its log directory is online.
    fn may_join(&self, moment: &Moment<'_>) -> bool {
        let directory = moment.registration.directory(self.replica_id);
        let Some(broker) = moment.cluster.broker(self.replica_id) else {
            return false;
        };

        broker.is_active()
            && directory.is_none_or(|id| broker.has_online_directory(id))
            && self
                .broker_epoch
                .is_some_and(|epoch| epoch == -1 || epoch == broker.epoch)
    }
}

/// An ISR change awaiting the controller's response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrChange {
    pub leader_epoch: i32,
    /// The partition epoch that the change is based on.
    pub partition_epoch: i32,
    /// The new ISR with each broker's epoch, or -1 if the leader does not know it.
    pub isr: Vec<(i32, i64)>,
}

impl IsrChange {
    fn contains(&self, replica_id: i32) -> bool {
        self.isr.iter().any(|&(member, _)| member == replica_id)
    }
}

/// The followers of a partition that this broker leads.
#[derive(Debug, Clone, Default)]
pub struct Followers {
    progress: Vec<FollowerProgress>,
    epoch_start_offset: i64,
    pending: Option<IsrChange>,
    /// The followers whose fetch sessions skip this partition as idle, or did so recently.
    idle: Vec<(i32, Arc<Watch>)>,
}

impl Followers {
    /// Applies a registration's replica set. `is_new` means that its partition epoch is new, in
    /// which case it supersedes any pending ISR change.
    pub fn register(&mut self, broker_id: i32, registration: &PartitionRegistration, is_new: bool) {
        self.progress
            .retain(|follower| registration.replicas.contains(&follower.replica_id));

        for &replica_id in &registration.replicas {
            if replica_id != broker_id && self.progress_of(replica_id).is_none() {
                self.progress.push(FollowerProgress::new(replica_id));
            }
        }

        if is_new {
            self.pending = None;
        }
    }

    /// Resets follower progress for a new leader epoch. Source: `Replica.resetReplicaState`.
    pub fn begin_epoch(
        &mut self,
        isr: &[i32],
        epoch_start_offset: i64,
        is_new_leader: bool,
        now_ms: u64,
    ) {
        self.epoch_start_offset = epoch_start_offset;
        self.pending = None;

        for follower in &mut self.progress {
            // A follower outside the ISR must not hold the high watermark back.
            let caught_up_ms = isr.contains(&follower.replica_id).then_some(now_ms);

            *follower = if is_new_leader {
                FollowerProgress {
                    leader_end_at_last_fetch: -1,
                    last_fetch_ms: None,
                    last_caught_up_ms: caught_up_ms,
                    ..FollowerProgress::new(follower.replica_id)
                }
            } else {
                FollowerProgress {
                    leader_end_at_last_fetch: epoch_start_offset,
                    last_fetch_ms: caught_up_ms,
                    last_caught_up_ms: caught_up_ms,
                    ..*follower
                }
            };
        }
    }

    pub fn epoch_start_offset(&self) -> i64 {
        self.epoch_start_offset
    }

    fn progress_of(&self, replica_id: i32) -> Option<&FollowerProgress> {
        self.progress
            .iter()
            .find(|follower| follower.replica_id == replica_id)
    }

    pub fn contains(&self, replica_id: i32) -> bool {
        self.progress_of(replica_id).is_some()
    }

    /// Returns whether a follower refetches records that were available at its previous fetch.
    pub(crate) fn is_stuck(&self, replica_id: i32, fetch_offset: i64) -> bool {
        self.progress_of(replica_id).is_some_and(|follower| {
            follower.log_end_offset == fetch_offset
                && follower.leader_end_at_last_fetch > fetch_offset
        })
    }

    /// Records a follower's fetch offset as its log end offset. Fails if the fetch has a stale
    /// broker epoch. Source: `Replica.updateFetchStateOrThrow`.
    pub fn note_fetch(
        &mut self,
        fetch: &FollowerFetch,
        fetch_offset: i64,
        moment: &Moment<'_>,
    ) -> Result<Progressed, ErrorCode> {
        let registered = moment
            .cluster
            .broker(fetch.replica_id)
            .filter(|broker| !broker.fenced);
        let has_stale_epoch = fetch.broker_epoch != -1
            && registered.is_some_and(|broker| broker.epoch > fetch.broker_epoch);
        if has_stale_epoch {
            return Err(ErrorCode::NotLeaderOrFollower);
        }

        let follower = self
            .progress
            .iter_mut()
            .find(|follower| follower.replica_id == fetch.replica_id)
            .ok_or(ErrorCode::NotLeaderOrFollower)?;

        // Under steady writes a follower may never reach the log end. If it has everything that the
        // leader had at its previous fetch, it was caught up at that time.
        let caught_up_ms = if fetch_offset >= moment.log_end_offset {
            Some(moment.now_ms)
        } else if fetch_offset >= follower.leader_end_at_last_fetch {
            follower.last_fetch_ms
        } else {
            None
        };

        let progressed = Progressed {
            end: follower.log_end_offset != fetch_offset,
            start: follower.log_start_offset != fetch.log_start_offset,
        };
        *follower = FollowerProgress {
            replica_id: fetch.replica_id,
            log_end_offset: fetch_offset,
            log_start_offset: fetch.log_start_offset,
            leader_end_at_last_fetch: follower.leader_end_at_last_fetch.max(moment.log_end_offset),
            last_fetch_ms: Some(moment.now_ms),
            last_caught_up_ms: follower.last_caught_up_ms.max(caught_up_ms),
            broker_epoch: Some(fetch.broker_epoch),
        };
        Ok(progressed)
    }

    /// Returns the lowest log end offset among the maximal ISR and the replicas about to join it,
    /// which could otherwise never reach the high watermark. Returns `None` while the ISR is below
    /// `min.insync.replicas` (KAFKA-15583). Source: `Partition.maybeIncrementLeaderHW`.
    pub fn high_watermark(&self, moment: &Moment<'_>) -> Option<i64> {
        if (moment.registration.isr.len() as i64) < moment.min_insync_replicas {
            return None;
        }

        let slowest_end_offset = self
            .progress
            .iter()
            .filter(|follower| follower.log_end_offset < moment.log_end_offset)
            .filter(|follower| self.limits_high_watermark(follower, moment))
            .map(|follower| follower.log_end_offset)
            .min();
        Some(slowest_end_offset.unwrap_or(moment.log_end_offset))
    }

    fn limits_high_watermark(&self, follower: &FollowerProgress, moment: &Moment<'_>) -> bool {
        self.is_in_maximal_isr(follower.replica_id, moment)
            || (follower.is_caught_up(moment) && follower.may_join(moment))
    }

    /// Returns whether the high watermark waits for this follower.
    pub(crate) fn waits_for(&self, replica_id: i32, moment: &Moment<'_>) -> bool {
        self.progress_of(replica_id)
            .is_some_and(|follower| self.limits_high_watermark(follower, moment))
    }

    fn is_in_maximal_isr(&self, replica_id: i32, moment: &Moment<'_>) -> bool {
        moment.registration.isr.contains(&replica_id)
            || self
                .pending
                .as_ref()
                .is_some_and(|change| change.contains(replica_id))
    }

    pub fn maximal_isr_len(&self, registration: &PartitionRegistration) -> usize {
        let pending_len = self.pending.as_ref().map_or(0, |change| change.isr.len());
        pending_len.max(registration.isr.len())
    }

    /// Returns the lowest log start offset of the replicas whose brokers are alive, for
    /// DeleteRecords. Source: `Partition.lowWatermarkIfLeader`.
    pub fn low_watermark(&self, log_start_offset: i64, cluster: &ClusterImage) -> i64 {
        let is_alive = |follower: &&FollowerProgress| {
            cluster
                .broker(follower.replica_id)
                .is_some_and(|broker| !broker.fenced)
        };
        self.progress
            .iter()
            .filter(is_alive)
            .map(|follower| follower.log_start_offset)
            .fold(log_start_offset, i64::min)
    }

    pub(super) fn min_log_start_offset(&self, replicas: &[i32], log_start_offset: i64) -> i64 {
        self.progress
            .iter()
            .filter(|follower| replicas.contains(&follower.replica_id))
            .map(|follower| follower.log_start_offset)
            .fold(log_start_offset, i64::min)
    }

    /// Returns the in-sync follower in the reader's rack that has the most records, or `None` if
    /// the reader should read from the leader. Sources: `ReplicaManager.findPreferredReadReplica`,
    /// `RackAwareReplicaSelector`.
    pub fn preferred_replica(&self, reader: &Reader<'_>, moment: &Moment<'_>) -> Option<i32> {
        let is_in_readers_rack = |replica_id| {
            let broker = moment
                .cluster
                .broker(replica_id)
                .filter(|broker| !broker.fenced && broker.listener(reader.listener).is_some());
            broker.is_some_and(|broker| broker.rack.as_deref() == Some(reader.rack))
        };
        if is_in_readers_rack(moment.registration.leader) {
            return None;
        }

        let has_records = |follower: &&FollowerProgress| {
            follower.log_start_offset <= reader.fetch_offset
                && reader.fetch_offset <= follower.log_end_offset
        };
        let candidates = self
            .progress
            .iter()
            .filter(|follower| moment.registration.isr.contains(&follower.replica_id))
            .filter(has_records)
            .filter(|follower| is_in_readers_rack(follower.replica_id));

        let best = candidates.max_by_key(|follower| {
            (
                follower.log_end_offset,
                follower.last_caught_up_ms,
                follower.replica_id,
            )
        });
        best.map(|follower| follower.replica_id)
    }

    pub fn pending(&self) -> Option<&IsrChange> {
        self.pending.as_ref()
    }

    /// Clears the pending ISR change after the controller accepted or rejected it.
    pub fn end_change(&mut self) {
        self.pending = None;
    }

    /// Proposes adding `replica_id` to the ISR if it is in sync, and returns whether it did.
    /// Source: `Partition.maybeExpandIsr`.
    ///
    /// Differs: Kafka does not check that the replica is caught up. So while an ISR below min ISR
    /// freezes the high watermark, a slow replica keeps joining and leaving (KAFKA-19996).
    pub fn maybe_expand(&mut self, replica_id: i32, moment: &Moment<'_>) -> bool {
        let isr = &moment.registration.isr;
        if self.pending.is_some() || isr.contains(&replica_id) {
            return false;
        }

        let is_in_sync = |follower: &FollowerProgress| {
            follower.log_end_offset >= moment.high_watermark.max(self.epoch_start_offset)
                && follower.is_caught_up(moment)
                && follower.may_join(moment)
        };
        if !self.progress_of(replica_id).is_some_and(is_in_sync) {
            return false;
        }

        self.propose(isr.iter().copied().chain([replica_id]).collect(), moment);
        true
    }

    /// Proposes removing replicas that lag by more than `replica.lag.time.max.ms` from the ISR, and
    /// returns whether it did. Source: `Partition.maybeShrinkIsr`.
    pub fn maybe_shrink(&mut self, broker_id: i32, moment: &Moment<'_>) -> bool {
        if self.pending.is_some() {
            return false;
        }

        let stays_in_isr = |replica_id| {
            replica_id == broker_id
                || self
                    .progress_of(replica_id)
                    .is_some_and(|follower| follower.is_caught_up(moment))
        };
        let new_isr: Vec<i32> = moment
            .registration
            .isr
            .iter()
            .copied()
            .filter(|&replica_id| stays_in_isr(replica_id))
            .collect();
        if new_isr.len() == moment.registration.isr.len() {
            return false;
        }

        self.propose(new_isr, moment);
        true
    }

    /// Makes `isr` the pending change, which `isr_changes` sends to the controller.
    fn propose(&mut self, isr: Vec<i32>, moment: &Moment<'_>) {
        let broker_epoch = |replica_id| match self.progress_of(replica_id) {
            Some(follower) => follower.broker_epoch.unwrap_or(-1),
            // The leader has no follower state, so take its broker epoch from the metadata.
            None => moment
                .cluster
                .broker(replica_id)
                .map_or(-1, |broker| broker.epoch),
        };

        self.pending = Some(IsrChange {
            leader_epoch: moment.registration.leader_epoch,
            partition_epoch: moment.registration.partition_epoch,
            isr: isr
                .into_iter()
                .map(|replica_id| (replica_id, broker_epoch(replica_id)))
                .collect(),
        });
    }
}

#[cfg(test)]
mod tests;
