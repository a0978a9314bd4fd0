//! The fetch state of the partitions that one fetcher replicates from one leader. Its only I/O is
//! to the logs; [`super::fetcher`] has the requests. Source: `AbstractFetcherThread`.
//!
//! Invariant: a partition is not fetched until its truncation has ended, even if it is assigned
//! again meanwhile. A late truncation could otherwise remove newly replicated records.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_log::storage::errors::AppendError;
use ottla_log::workers::Task;
use ottla_wire::common::lookup_map::LookupMap;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::fetch_response::PartitionData;
use ottla_wire::protocol::records::Records;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::task::{JoinSet, spawn_blocking};
use tracing::{debug, info, warn};

use super::follower::{EpochEnd, Position, backoff_ms};
use super::host::Host;
use super::leader_session::{LeaderSession, PartitionKey};
use super::partition::{FetchedRecords, Partition, PartitionAppendError};
use super::tier_rebuild::{RebuildCause, RebuildResult};

/// The maximum pause of a partition after the replication quota was exceeded.
const THROTTLE_PAUSE_MS: u64 = 100;
/// A fetch offset that always diverges in the leader's epoch. The leader returns its log start and
/// end without counting the fetch as progress. ListOffsets would need an ACL on the topic.
const PROBE_OFFSET: i64 = i64::MAX;

/// How often a lagging follower checks whether it can skip ahead to the uploaded offset.
const SKIP_CHECK_INTERVAL_MS: u64 = 1000;
/// The longer skip-ahead check interval after two object store failures, to favour replication.
const SKIP_AFTER_FAILURES_MS: u64 = 60_000;

/// A leader failure can leave thousands of partitions diverged, and each truncation takes a thread.
const MAX_CONCURRENT_DISK_WORK: usize = 32;
/// The longest wait of a fetch during [`DiskWork`]. Interrupting the fetch whenever one ends could
/// cost a session and a connection each time.
const DISK_WORK_FETCH_WAIT_MS: u64 = 2;

/// The fetcher creates a segment itself, which is quicker for that partition, if no other has begun
/// for this long.
const SEGMENT_BURST_GAP_MS: u64 = 100;
/// The records that may wait for [`DiskWork::NewSegment`].
const MAX_QUEUED_BYTES: usize = 16 << 20;

/// Work that syncs or creates files, for which the other partitions must not wait.
#[derive(Clone, Copy)]
enum DiskWork {
    /// Appends records that begin a segment. If the queue has no room for them, it only makes a new
    /// log's topic id durable, and they are fetched again.
    NewSegment,
    /// Truncates to the point of divergence, given the diverging epoch from the leader's response.
    Diverged(EpochEnd),
    /// Resets the log into the range of the leader's.
    Reset { start: i64, end: i64 },
    /// Empties a compacted log that may have missed tombstones; see [`super::absence`].
    Refill,
}

type DiskJob = Box<dyn FnOnce() -> Result<Position, PartitionAppendError> + Send>;

/// The state of a follower's rebuilds from remote storage; see [`super::tier_rebuild`].
#[derive(Default)]
struct Rebuilds {
    /// The running rebuild. Dropping the receiver cancels it.
    running: Option<(RebuildCause, oneshot::Receiver<RebuildResult>)>,
    /// The earliest time of the next attempt to skip ahead.
    next_skip_ms: u64,
    failures: u32,
}

#[derive(Clone)]
struct FollowedPartition {
    partition: Arc<Partition>,
    leader_epoch: i32,
    /// When the follower last reached the leader's high watermark.
    caught_up_ms: Option<u64>,
    /// Whether the log is known to continue the leader's. Checked only before the first fetch and
    /// after a truncation, because later the leader may be adding the replica to the ISR.
    is_start_verified: bool,
    /// The failures since the last response that could be appended.
    failures: u32,
    is_failure_logged: bool,
}

impl FollowedPartition {
    /// Appends the records of a response to a fetch at `asked`, and returns the new position.
    fn append(
        &mut self,
        host: &Host,
        asked: Position,
        data: &PartitionData,
    ) -> Result<Position, PartitionAppendError> {
        let records = records_of(data);
        let now_ms = host.clock.monotonic_ms();
        if self.is_throttled(host, now_ms) {
            host.follower_throttle.record(records.len(), now_ms);
        }

        let fetched = FetchedRecords {
            fetch_offset: asked.fetch_offset,
            records,
            high_watermark: data.high_watermark,
            log_start_offset: data.log_start_offset,
        };
        let position = self
            .partition
            .append_as_follower(self.leader_epoch, &fetched)?;
        if self.partition.awaits_refill() {
            return Ok(position);
        }

        self.failures = 0;
        if std::mem::take(&mut self.is_failure_logged) {
            info!(
                "{}: copying from the leader again",
                self.partition.topic_partition()
            );
        }
        self.partition.copy_state.copied(data.high_watermark);

        if !records.is_empty() {
            let registration = self.partition.registration();
            let is_reassigned = registration.adding_replicas.contains(&host.broker_id);
            host.counters.incoming.add(records.len(), is_reassigned);
        }

        if position.fetch_offset >= data.high_watermark {
            self.caught_up_ms = Some(now_ms);
        }

        Ok(position)
    }

    /// Returns [`FollowedPartition::append`] as a job for another thread. The job changes only a
    /// copy of this state, which the partition's next response brings up to date.
    fn deferred_append(
        &self,
        host: &Arc<Host>,
        asked: Position,
        data: &PartitionData,
        room: OwnedSemaphorePermit,
    ) -> DiskJob {
        // Sharing the records would keep the whole response in memory.
        let data = PartitionData {
            records: Some(Records::Bytes(records_of(data).to_vec().into())),
            ..data.clone()
        };
        let host = Arc::clone(host);
        let mut followed = self.clone();

        Box::new(move || {
            let _room = room;
            followed.append(&host, asked, &data)
        })
    }

    /// Returns whether the replication quota applies. It exempts ISR members and followers caught
    /// up within `replica.lag.time.max.ms`: the high watermark, and so producers, wait for them.
    fn is_throttled(&self, host: &Host, now_ms: u64) -> bool {
        let is_lagging = self
            .caught_up_ms
            .is_none_or(|at_ms| now_ms.saturating_sub(at_ms) > host.max_lag_ms);
        is_lagging
            && host.follower_throttle.applies_to(
                &host.image(),
                host.broker_id,
                self.partition.topic_partition(),
            )
            && !self.partition.registration().isr.contains(&host.broker_id)
    }
}

/// The partitions that one fetcher replicates from one leader.
pub(crate) struct FetchStates {
    leader: i32,
    host: Arc<Host>,
    /// `replica.fetch.backoff.ms`.
    max_backoff_ms: u64,
    followed: LookupMap<PartitionKey, FollowedPartition>,
    pub(crate) session: LeaderSession,
    /// The partitions in backoff, with the time of their next fetch.
    retries: BTreeMap<PartitionKey, u64>,
    rebuilds: BTreeMap<PartitionKey, Rebuilds>,
    /// The partitions that must finish an fsync before their next fetch.
    syncing: Vec<PartitionKey>,
    /// The partitions in `disk_work`. `None` if the assignment has changed since.
    busy: BTreeMap<PartitionKey, Option<DiskWork>>,
    disk_work: JoinSet<(PartitionKey, Result<Position, PartitionAppendError>)>,
    disk_permits: Arc<Semaphore>,
    /// Appends without a sync run one at a time, because they need the CPU rather than the disk.
    append_permit: Arc<Semaphore>,
    queued_bytes: Arc<Semaphore>,
    /// Until when a new segment counts as part of a burst.
    burst_until_ms: u64,
}

impl FetchStates {
    pub(crate) fn new(leader: i32, host: Arc<Host>, max_backoff_ms: u64) -> FetchStates {
        FetchStates {
            leader,
            host,
            max_backoff_ms,
            followed: LookupMap::default(),
            session: LeaderSession::default(),
            retries: BTreeMap::new(),
            rebuilds: BTreeMap::new(),
            syncing: Vec::new(),
            busy: BTreeMap::new(),
            disk_work: JoinSet::new(),
            disk_permits: Arc::new(Semaphore::new(MAX_CONCURRENT_DISK_WORK)),
            append_permit: Arc::new(Semaphore::new(1)),
            queued_bytes: Arc::new(Semaphore::new(MAX_QUEUED_BYTES)),
            burst_until_ms: 0,
        }
    }

    /// Starts replicating a partition under this leader epoch.
    pub(crate) fn follow(
        &mut self,
        key: PartitionKey,
        partition: Arc<Partition>,
        leader_epoch: i32,
    ) {
        self.leave(key);
        self.followed.insert(
            key,
            FollowedPartition {
                partition,
                leader_epoch,
                caught_up_ms: None,
                is_start_verified: false,
                failures: 0,
                is_failure_logged: false,
            },
        );
        self.start_fetching(key);
    }

    /// Returns a followed partition and its leader epoch.
    pub(crate) fn followed(&self, key: PartitionKey) -> Option<(Arc<Partition>, i32)> {
        self.followed
            .get(&key)
            .map(|followed| (Arc::clone(&followed.partition), followed.leader_epoch))
    }

    #[cfg(test)]
    pub(crate) fn failures(&self, key: PartitionKey) -> u32 {
        self.followed[&key].failures
    }

    /// Starts fetching a partition at its log end offset, unless it has disk work.
    fn start_fetching(&mut self, key: PartitionKey) {
        if self.busy.contains_key(&key) {
            return;
        }
        let Some(followed) = self.followed.get(&key) else {
            return;
        };
        let position = followed.partition.position(followed.leader_epoch);
        self.handle_result(key, position);
    }

    /// Stops replicating a partition. The result of its running disk work will be ignored.
    pub(crate) fn leave(&mut self, key: PartitionKey) {
        self.followed.remove(&key);
        self.rebuilds.remove(&key);
        self.busy.entry(key).and_modify(|work| *work = None);
        self.retries.remove(&key);
        self.session.forget(key);
        self.session.order.remove(&key);
    }

    /// Resumes partitions whose disk work or backoff has ended. Returns the milliseconds until the
    /// next call is due.
    pub(crate) fn resume_due(&mut self) -> Option<u64> {
        self.resume_after_disk_work();

        let now_ms = self.host.clock.monotonic_ms();
        let due: Vec<PartitionKey> = self
            .retries
            .iter()
            .filter(|&(_, &at_ms)| at_ms <= now_ms)
            .map(|(&key, _)| key)
            .collect();
        for key in due {
            self.retries.remove(&key);
            self.start_fetching(key);
        }

        let awaits_disk = self.busy.keys().any(|key| self.followed.contains_key(key));
        self.retries
            .values()
            .map(|&at_ms| at_ms.saturating_sub(now_ms))
            .chain(awaits_disk.then_some(DISK_WORK_FETCH_WAIT_MS))
            .min()
    }

    /// Waits for the fsyncs that `flush.messages` requires before the next fetch reports the new
    /// offsets. They started with the appends, so they run concurrently.
    pub(crate) async fn wait_for_syncs(&mut self) {
        while let Some(key) = self.syncing.pop() {
            let Some(followed) = self.followed.get(&key) else {
                continue;
            };
            followed.partition.wait_for_follower_sync().await;
            if followed.partition.leader_to_follow() == Some((self.leader, followed.leader_epoch)) {
                self.start_fetching(key);
            } else {
                // Stop fetching: the fsync failed or the leader epoch changed.
                self.leave(key);
            }
        }
    }

    /// Applies one partition's fetch response, and records any follow-up work in `follow_ups`.
    pub(crate) fn apply_response(
        &mut self,
        key: PartitionKey,
        data: &PartitionData,
        follow_ups: &mut FollowUps,
    ) {
        let (Some(followed), Some(asked)) =
            (self.followed.get_mut(&key), self.session.position(key))
        else {
            return;
        };

        let records = records_of(data);
        if !records.is_empty() {
            self.session.order.move_to_end(&key);
        }

        match ErrorCode::from_code(data.error_code) {
            ErrorCode::None => {}
            ErrorCode::OffsetMovedToTieredStorage => {
                return follow_ups.tiered.push((key, RebuildCause::Moved));
            }
            ErrorCode::OffsetOutOfRange => return follow_ups.out_of_range.push(key),
            error => return self.handle_failure(key, PartitionAppendError::Refused(error)),
        }

        let diverging = &data.diverging_epoch;
        // A probe asks only for the leader's log start and end. The end comes as a divergence.
        if asked.fetch_offset == PROBE_OFFSET {
            return self.reset(key, Ok(data.log_start_offset), Ok(diverging.end_offset));
        }

        // Ignore the rest of the response until the divergence is resolved.
        if diverging.epoch >= 0 {
            let leader = EpochEnd {
                epoch: diverging.epoch,
                end_offset: diverging.end_offset,
            };
            return self.start_disk_work(key, asked, DiskWork::Diverged(leader));
        }

        let partition = &followed.partition;
        // If this log lacks records that the leader has, truncate it as if it had diverged there.
        match partition.has_hole(asked.fetch_offset, records) {
            Ok(false) => {}
            Ok(true) => {
                let hole = EpochEnd {
                    epoch: asked.last_fetched_epoch,
                    end_offset: asked.fetch_offset,
                };
                return self.start_disk_work(key, asked, DiskWork::Diverged(hole));
            }
            Err(error) => return self.handle_failure(key, error),
        }

        // A follower that is far behind may skip the records that are in remote storage.
        let is_skip_due =
            |rebuilds: &Rebuilds| rebuilds.next_skip_ms <= self.host.clock.monotonic_ms();
        if asked.fetch_offset < data.high_watermark
            && let Some(offset) = partition.min_skip_offset(records)
            && offset < data.high_watermark
            && self.rebuilds.get(&key).is_none_or(is_skip_due)
        {
            return follow_ups.tiered.push((key, RebuildCause::Behind(offset)));
        }

        if !records.is_empty()
            && let Ok(log) = partition.log()
            && (log.has_unsynced_id() || log.would_create_segment(records))
        {
            let needs_sync = log.has_unsynced_id();
            let now_ms = self.host.clock.monotonic_ms();
            let is_burst = now_ms < self.burst_until_ms;
            self.burst_until_ms = now_ms + SEGMENT_BURST_GAP_MS;

            let room = Arc::clone(&self.queued_bytes).try_acquire_many_owned(records.len() as u32);
            match room {
                Ok(room) if needs_sync || is_burst => {
                    let append = followed.deferred_append(&self.host, asked, data, room);
                    return self.spawn_disk_work(key, DiskWork::NewSegment, needs_sync, append);
                }
                Err(_) if needs_sync => {
                    return self.start_disk_work(key, asked, DiskWork::NewSegment);
                }
                _ => {}
            }
        }

        let result = followed.append(&self.host, asked, data);
        self.handle_result(key, result);
    }

    /// Stops fetching a partition until its rebuild finishes and [`FetchStates::resume`] is called.
    pub(crate) fn suspend(
        &mut self,
        key: PartitionKey,
        cause: RebuildCause,
    ) -> oneshot::Sender<RebuildResult> {
        let (sender, receiver) = oneshot::channel();
        self.session.forget(key);
        self.rebuilds.entry(key).or_default().running = Some((cause, receiver));
        sender
    }

    /// Resumes fetching a partition if its rebuild has finished.
    pub(crate) fn resume(&mut self, key: PartitionKey) {
        let (Some(followed), Some(rebuilds)) =
            (self.followed.get(&key), self.rebuilds.get_mut(&key))
        else {
            return;
        };

        let Some((cause, receiver)) = &mut rebuilds.running else {
            return;
        };
        let cause = *cause;
        let Ok(outcome) = receiver.try_recv() else {
            return;
        };

        let now_ms = self.host.clock.monotonic_ms();
        let failures = if outcome.is_ok() {
            0
        } else {
            rebuilds.failures + 1
        };
        let skip_pause_ms = if failures > 1 {
            SKIP_AFTER_FAILURES_MS
        } else {
            SKIP_CHECK_INTERVAL_MS
        };
        *rebuilds = Rebuilds {
            running: None,
            next_skip_ms: now_ms + skip_pause_ms,
            failures,
        };

        let Err(problem) = outcome else {
            return self.start_fetching(key);
        };

        // The first attempt often fails because the remote segment list lags slightly.
        if failures > 1 && failures.is_power_of_two() {
            let name = followed.partition.topic_partition();
            warn!("{name}: failed to rebuild the log from remote storage, retrying: {problem}");
        }

        // A follower that only wanted to skip ahead can still get its records from the leader.
        if cause == RebuildCause::Moved {
            followed.partition.copy_state.failed();
            let pause_ms = backoff_ms(failures + 3, self.max_backoff_ms);
            self.retries.insert(key, now_ms + pause_ms);
        } else {
            self.start_fetching(key);
        }
    }

    /// Stops fetching a partition while a blocking thread works on its log, so that the other
    /// partitions do not wait for the fsyncs. The partition checks the leader epoch on that thread.
    fn start_disk_work(&mut self, key: PartitionKey, asked: Position, work: DiskWork) {
        let Some((partition, leader_epoch)) = self.followed(key) else {
            return;
        };

        let run = move || match work {
            DiskWork::NewSegment => {
                let log = partition.log().map_err(PartitionAppendError::Refused)?;
                log.sync_topic_id_and_epochs().map_err(AppendError::from)?;
                partition.position(leader_epoch)
            }
            DiskWork::Diverged(leader) => {
                debug!(
                    "{}: the leader's epoch {} ends at {}",
                    partition.topic_partition(),
                    leader.epoch,
                    leader.end_offset
                );
                require_new_position(asked, partition.truncate_to_leader(leader_epoch, leader))
            }
            DiskWork::Reset { start, end } => require_new_position(
                asked,
                partition.restart_as_follower(leader_epoch, start, end),
            ),
            DiskWork::Refill => partition.begin_refill(leader_epoch),
        };

        self.spawn_disk_work(key, work, true, Box::new(run));
    }

    fn spawn_disk_work(&mut self, key: PartitionKey, work: DiskWork, syncs: bool, run: DiskJob) {
        self.session.forget(key);
        self.busy.insert(key, Some(work));

        let permits = Arc::clone(if syncs {
            &self.disk_permits
        } else {
            &self.append_permit
        });
        self.disk_work.spawn(Task::new(async move {
            let _permit = permits.acquire().await;
            // After a panic the partition backs off, as after any other failure.
            let panicked = PartitionAppendError::Refused(ErrorCode::UnknownServerError);
            let result = spawn_blocking(run).await.unwrap_or(Err(panicked));
            (key, result)
        }));
    }

    /// Resumes fetching the partitions whose disk work has ended.
    fn resume_after_disk_work(&mut self) {
        while let Some(Ok((key, result))) = self.disk_work.try_join_next() {
            let work = self.busy.remove(&key).flatten();
            if let (Some(work), Some(followed)) = (work, self.followed.get_mut(&key)) {
                match work {
                    DiskWork::NewSegment | DiskWork::Refill => {}
                    DiskWork::Diverged(_) => followed.is_start_verified = false,
                    DiskWork::Reset { .. } => followed.is_start_verified |= result.is_ok(),
                }
                self.handle_result(key, result);
            } else {
                // The result belongs to an earlier assignment.
                self.start_fetching(key);
            }
        }
    }

    /// Resets a possibly out-of-range partition from the leader's log start and end offsets.
    pub(crate) fn reset(
        &mut self,
        key: PartitionKey,
        start: Result<i64, ErrorCode>,
        end: Result<i64, ErrorCode>,
    ) {
        let Some(asked) = self.session.position(key) else {
            return;
        };
        match (start, end) {
            (Ok(start), Ok(end)) => {
                self.start_disk_work(key, asked, DiskWork::Reset { start, end })
            }
            (Err(error), _) | (_, Err(error)) => {
                self.handle_failure(key, PartitionAppendError::Refused(error))
            }
        }
    }

    /// Resumes fetching at the new position, backs off on error, or stops on a leader epoch change.
    fn handle_result(&mut self, key: PartitionKey, result: Result<Position, PartitionAppendError>) {
        match result {
            Ok(position) => self.fetch_from(key, position),
            Err(error) => self.handle_failure(key, error),
        }
    }

    /// Puts a partition in the next fetch, unless the replication quota pauses it.
    fn fetch_from(&mut self, key: PartitionKey, position: Position) {
        let Some(followed) = self.followed.get_mut(&key) else {
            return;
        };

        if followed.partition.awaits_refill() {
            return self.start_disk_work(key, position, DiskWork::Refill);
        }

        if !followed.is_start_verified && followed.partition.needs_leader_log_start() {
            let probe = Position {
                fetch_offset: PROBE_OFFSET,
                last_fetched_epoch: followed.leader_epoch,
                ..position
            };
            return self.session.want(key, followed.leader_epoch, probe);
        }
        followed.is_start_verified = true;

        let host = &self.host;
        let now_ms = host.clock.monotonic_ms();
        if followed.is_throttled(host, now_ms) && host.follower_throttle.is_exceeded(now_ms) {
            // Resume throttled partitions at the same time, or the first would always use up the
            // quota.
            let resume_ms = (now_ms + 1).next_multiple_of(THROTTLE_PAUSE_MS);
            self.retries.insert(key, resume_ms);
            return self.session.forget(key);
        }

        if followed.partition.awaits_sync() {
            self.syncing.push(key);
        }
        self.session.want(key, followed.leader_epoch, position);
    }

    /// Backs off from a partition, or stops fetching it if its leader epoch has changed.
    fn handle_failure(&mut self, key: PartitionKey, error: PartitionAppendError) {
        let Some(followed) = self.followed.get_mut(&key) else {
            return;
        };

        let name = followed.partition.topic_partition();
        let is_followed =
            followed.partition.leader_to_follow() == Some((self.leader, followed.leader_epoch));
        let is_fenced = matches!(
            error,
            PartitionAppendError::Refused(ErrorCode::FencedLeaderEpoch)
        );
        if !is_followed || is_fenced {
            debug!("{name}: waiting for newer metadata: {error}");
            return self.leave(key);
        }

        followed.failures += 1;
        if matches!(error, PartitionAppendError::Log(_)) {
            followed.partition.copy_state.failed();
        }

        match &error {
            // The directory logs once that it is full.
            PartitionAppendError::Log(AppendError::Storage(error)) if error.is_full() => {}
            PartitionAppendError::Log(_) if followed.is_failure_logged => {}
            PartitionAppendError::Log(_) => {
                followed.is_failure_logged = true;
                warn!(
                    "{name}: could not copy from broker {}, trying again: {error}",
                    self.leader
                );
            }
            PartitionAppendError::Refused(ErrorCode::TopicAuthorizationFailed)
                if followed.failures == 1 =>
            {
                warn!(
                    "{name}: broker {} did not return its log start offset; give the brokers \
                     Describe on the topic",
                    self.leader
                );
            }
            PartitionAppendError::Refused(_) => debug!(
                "{name}: broker {} rejected the replica fetch: {error}",
                self.leader
            ),
        }

        let pause_ms = backoff_ms(followed.failures, self.max_backoff_ms);
        self.retries
            .insert(key, self.host.clock.monotonic_ms() + pause_ms);
        self.session.forget(key);
    }
}

fn records_of(data: &PartitionData) -> &[u8] {
    data.records
        .as_ref()
        .and_then(|records| records.as_bytes())
        .map_or(&[], |bytes| bytes)
}

/// The partitions that need an offset reset or a rebuild before the next fetch.
#[derive(Default)]
pub(crate) struct FollowUps {
    /// Partitions whose fetch offset is outside the leader's log.
    pub(crate) out_of_range: Vec<PartitionKey>,
    /// Partitions whose next records may be in remote storage.
    pub(crate) tiered: Vec<(PartitionKey, RebuildCause)>,
}

/// Treats an unchanged position as an error, to avoid a busy loop of identical responses.
fn require_new_position(
    asked: Position,
    result: Result<Position, PartitionAppendError>,
) -> Result<Position, PartitionAppendError> {
    match result {
        Ok(position) if position == asked => {
            Err(PartitionAppendError::Refused(ErrorCode::OffsetOutOfRange))
        }
        result => result,
    }
}
