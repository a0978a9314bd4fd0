//! Counts remote reads for the quota and the metrics, and reports their failures.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_control_plane::config::BrokerConfig;
use ottla_log::metadata::image::MetadataImage;
use ottla_replication::partition::Partition;
use ottla_server_common::rate::{Rate, SampleWindows};
use ottla_server_common::warning_limiter::WarningLimiter;
use ottla_wire::common::clock::Clock;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::Batches;
use parking_lot::Mutex;

/// The minimum interval between logged failures of one partition.
const LOG_INTERVAL_MS: u64 = 60_000;
/// A failure expires if no consumer hits it for this long.
const FAILURE_EXPIRY_MS: u64 = 300_000;

/// A topic's remote read counters since startup.
#[derive(Clone, Copy, Default)]
pub struct TopicFetchCounts {
    pub requests: u64,
    pub errors: u64,
    pub bytes: u64,
    pub time: Duration,
}

/// Distinguishes a failure from later ones of the same partition.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct FailureId(u64);

/// What a failure applies to. After an election, the consumers read from the new leader, which
/// reports its own failures. A re-created topic has the same name and epochs, but other segments.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Leadership {
    topic_id: Uuid,
    leader_epoch: i32,
}

impl Leadership {
    fn of(partition: &Partition) -> Leadership {
        Leadership {
            topic_id: partition.topic_id(),
            leader_epoch: partition.leader_epoch(),
        }
    }
}

#[derive(Default)]
struct LastFailure {
    id: FailureId,
    leadership: Leadership,
    /// The offset that could not be read, or `None` for a timestamp lookup.
    offset: Option<i64>,
    /// `None` once the failed read or search has succeeded.
    reason: Option<String>,
    at_ms: u64,
    logged_ms: Option<u64>,
}

impl LastFailure {
    fn is_current(&self, leadership: Leadership, now_ms: u64) -> bool {
        self.reason.is_some()
            && self.leadership == leadership
            && now_ms < self.at_ms + FAILURE_EXPIRY_MS
    }
}

#[derive(Default)]
struct State {
    rate: Rate,
    topics: BTreeMap<String, TopicFetchCounts>,
    last_failures: BTreeMap<TopicPartition, LastFailure>,
}

pub struct RemoteReadStats {
    clock: Arc<dyn Clock>,
    windows: SampleWindows,
    warning_limiter: WarningLimiter,
    state: Mutex<State>,
}

impl RemoteReadStats {
    pub(super) fn new(config: &BrokerConfig, clock: Arc<dyn Clock>) -> RemoteReadStats {
        let count = config
            .long("remote.log.manager.fetch.quota.window.num")
            .max(1) as usize;
        let size_ms = config
            .long("remote.log.manager.fetch.quota.window.size.seconds")
            .max(1)
            * 1000;
        RemoteReadStats {
            clock,
            windows: SampleWindows { count, size_ms },
            warning_limiter: WarningLimiter::default(),
            state: Mutex::default(),
        }
    }

    pub(super) fn is_over_quota(&self, config: &BrokerConfig) -> bool {
        self.throttle_ms(config) > 0
    }

    /// Returns how long the remote fetch quota delays new reads.
    pub fn throttle_ms(&self, config: &BrokerConfig) -> i64 {
        let limit = config.long("remote.log.manager.fetch.max.bytes.per.second") as f64;
        self.state
            .lock()
            .rate
            .throttle_ms(self.windows, limit, self.clock.monotonic_ms() as i64)
    }

    /// Counts a successful read, which also ends the failure of an offset that it has covered.
    pub(super) fn fetched(
        &self,
        partition: &Partition,
        offset: i64,
        records: &[u8],
        time: Duration,
    ) {
        let name = partition.topic_partition();
        let mut state = self.state.lock();
        let now_ms = self.clock.monotonic_ms() as i64;
        state
            .rate
            .record(self.windows, records.len() as f64, now_ms);

        let fetches = state.topics.entry(name.topic.clone()).or_default();
        fetches.requests += 1;
        fetches.bytes += records.len() as u64;
        fetches.time += time;

        if let Some(failure) = state.last_failures.get_mut(name)
            && failure.reason.is_some()
            && let Some(failed_offset) = failure.offset
        {
            let last_batch = Batches::new(records).map_while(Result::ok).last();
            let last_offset = last_batch.map_or(offset, |batch| batch.header().last_offset());
            if (offset..=last_offset.max(offset)).contains(&failed_offset) {
                failure.reason = None;
            }
        }
    }

    /// Records a client's failed read. `offset` is `None` for a timestamp search.
    pub(super) fn failed(
        &self,
        partition: &Partition,
        offset: Option<i64>,
        cause: &str,
    ) -> FailureId {
        let reason = match offset {
            Some(offset) => format!("offset {offset} cannot be read: {cause}"),
            None => format!("a search by time has failed: {cause}"),
        };

        let name = partition.topic_partition();
        let leadership = Leadership::of(partition);
        let now_ms = self.clock.monotonic_ms();
        let mut state = self.state.lock();
        let fetches = state.topics.entry(name.topic.clone()).or_default();
        fetches.requests += 1;
        fetches.errors += 1;

        let last_failure = state.last_failures.entry(name.clone()).or_default();
        let should_log = last_failure
            .logged_ms
            .is_none_or(|logged_ms| now_ms >= logged_ms + LOG_INTERVAL_MS)
            && self.warning_limiter.admit(now_ms).is_some();
        let id = FailureId(last_failure.id.0 + 1);
        *last_failure = LastFailure {
            id,
            leadership,
            offset,
            reason: Some(reason.clone()),
            at_ms: now_ms,
            logged_ms: should_log.then_some(now_ms).or(last_failure.logged_ms),
        };
        drop(state);
        if should_log {
            tracing::error!("{name}: {reason}; its clients keep trying");
        }

        id
    }

    /// Returns whether this is the partition's last failure, and has neither ended nor expired.
    pub(super) fn is_current(&self, partition: &Partition, id: FailureId) -> bool {
        let leadership = Leadership::of(partition);
        let state = self.state.lock();
        let last = state.last_failures.get(partition.topic_partition());
        last.is_some_and(|last| {
            last.id == id && last.is_current(leadership, self.clock.monotonic_ms())
        })
    }

    /// Ends a failure, unless a later one has replaced it.
    pub(super) fn end_failure(&self, partition: &Partition, id: FailureId) {
        let mut state = self.state.lock();
        if let Some(last) = state.last_failures.get_mut(partition.topic_partition())
            && last.id == id
        {
            last.reason = None;
        }
    }

    /// Returns the remote read counters of each existing topic.
    pub fn topics(&self, image: &MetadataImage) -> BTreeMap<String, TopicFetchCounts> {
        let mut state = self.state.lock();
        state
            .topics
            .retain(|name, _| image.topics.topic(name).is_some());
        state.topics.clone()
    }

    /// Returns why a recent read failed, unless it has since succeeded or its records are deleted.
    pub fn recent_failure(&self, partition: &Partition, log_start_offset: i64) -> Option<String> {
        let leadership = Leadership::of(partition);
        let state = self.state.lock();
        let failure = state.last_failures.get(partition.topic_partition())?;

        let is_current = failure.is_current(leadership, self.clock.monotonic_ms());
        let is_deleted = failure
            .offset
            .is_some_and(|offset| offset < log_start_offset);
        failure.reason.clone().filter(|_| is_current && !is_deleted)
    }
}
