//! Replication metrics for each partition, and for selected topics that no task copies.
//!
//! Invariant: end offsets are polled in the background, so lag grows even if the task is stuck.
//!
//! Source: `MirrorSourceMetrics`, which has no lag or staleness and freezes with its task.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::{Admin, ClientConfig, ClientKind};
use ottla_connect_api::{Context, Gauge, Gauges, Result, SampleCallback, TopicPartition};
use parking_lot::{Mutex, MutexGuard};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::flow::{Flow, Side};
use crate::window::{Stats, Window};

const WATCH_INTERVAL: Duration = Duration::from_secs(2);
/// How long a leaderless partition may delay fetching the other end offsets.
const WATCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than a typical transaction, whose records count only after its commit.
const STALL_THRESHOLD: Duration = Duration::from_secs(120);
const MAX_TRACKED_END_OFFSETS: usize = 64;

macro_rules! gauge {
    ($name:literal, $help:literal) => {
        Gauge {
            name: concat!("kafka_connect_mirror_mirrorsourceconnector_", $name),
            help: $help,
        }
    };
}

const RECORDS: Gauge<'_> = gauge!("record", "The records that were copied.");
const BYTES: Gauge<'_> = gauge!("byte", "The bytes of the values that were copied.");
const AGE: Gauge<'_> = gauge!("record_age_ms", "The age of records when they were read.");
const LATENCY: Gauge<'_> = gauge!(
    "replication_latency_ms",
    "The age of records when the target acknowledged them."
);
const LAG: Gauge<'_> = gauge!("lag", "The offsets of the source that are not copied yet.");
const STALENESS: Gauge<'_> = gauge!(
    "staleness_ms",
    "How far the target is behind the source, in milliseconds."
);
const LOST_OFFSETS: Gauge<'_> = gauge!(
    "lost_offsets",
    "The offsets that the source deleted before they were copied."
);
const LAST_COMMIT: Gauge<'_> = gauge!(
    "last_commit_timestamp_seconds",
    "When the partition's position was last stored."
);
const UNMIRRORED_TOPICS: Gauge<'_> = gauge!(
    "uncopied_topics",
    "The selected topics that are not fully mirrored."
);

pub(super) struct PartitionMetrics {
    remote_topic: String,
    partition: String,
    pub(super) records: Window,
    pub(super) bytes: Window,
    age: Window,
    pub(super) latency: Window,
    pub(super) lost: i64,
    pub(super) last_commit_ms: Option<i64>,
    /// All source records before this offset have been replicated.
    copied: Option<i64>,
    end: Option<i64>,
    /// The source end offsets not yet replicated, each with the time it was observed.
    unreached: VecDeque<(Instant, i64)>,
    /// The target is up to date as of this time. Initially the task's start time.
    complete_at: Instant,
    /// The age of the first records read, until an end offset is reached. Each new topic restarts
    /// the tasks, which must not make a lagging partition look fresh.
    backlog_ms: Option<f64>,
    /// When replication last advanced or was caught up.
    moved_at: Instant,
}

impl PartitionMetrics {
    fn new(remote_topic: String, partition: i32, now: Instant) -> PartitionMetrics {
        PartitionMetrics {
            remote_topic,
            partition: partition.to_string(),
            records: Window::default(),
            bytes: Window::default(),
            age: Window::default(),
            latency: Window::default(),
            lost: 0,
            last_commit_ms: None,
            copied: None,
            end: None,
            unreached: VecDeque::new(),
            complete_at: now,
            backlog_ms: None,
            moved_at: now,
        }
    }

    /// Updates the metrics for a fetch that starts at offset `first`.
    pub(super) fn note_read(&mut self, first: i64, ages: &Stats, now: Instant) {
        self.age.add(ages, now);
        self.copied.get_or_insert(first);
        self.backlog_ms
            .get_or_insert(ages.max().unwrap_or(0.0).max(0.0));
    }

    /// Counts records that the target has acknowledged.
    pub(super) fn count(&mut self, records: usize, bytes: usize, ages: &Stats, now: Instant) {
        self.records.add(&Stats::from_value(records as f64), now);
        self.bytes.add(&Stats::from_value(bytes as f64), now);
        self.latency.add(ages, now);
    }

    pub(super) fn advance(&mut self, copied: i64, now: Instant) {
        if self
            .copied
            .replace(copied)
            .is_some_and(|before| before < copied)
        {
            self.moved_at = now;
        }
        self.drop_reached_end_offsets();
    }

    fn record_end_offset(&mut self, end: i64, seen_at: Instant) {
        self.end = Some(end);
        // Drop earlier samples that are equal (superseded) or higher (the log was truncated).
        self.unreached.retain(|(_, earlier)| *earlier < end);
        if self.unreached.len() >= MAX_TRACKED_END_OFFSETS {
            let mut index = 0..;
            self.unreached
                .retain(|_| index.next().is_some_and(|index| index % 2 == 0));
        }
        self.unreached.push_back((seen_at, end));
        self.drop_reached_end_offsets();
    }

    fn drop_reached_end_offsets(&mut self) {
        while let Some(&(seen_at, _)) = self
            .unreached
            .front()
            .filter(|(_, end)| Some(*end) <= self.copied)
        {
            self.unreached.pop_front();
            self.complete_at = seen_at;
            self.backlog_ms = Some(0.0);
            self.moved_at = self.moved_at.max(seen_at);
        }
    }

    fn staleness_ms(&self, now: Instant) -> f64 {
        (now - self.complete_at).as_millis() as f64 + self.backlog_ms.unwrap_or(0.0)
    }

    fn lag(&self) -> Option<i64> {
        Some((self.end? - self.copied?).max(0))
    }
}

/// Replication progress for each of a task's partitions, in config order.
pub(super) struct Progress {
    aliases: [String; 2],
    lanes: Mutex<Vec<PartitionMetrics>>,
    watcher: Mutex<JoinSet<()>>,
}

impl Progress {
    /// Returns the task's metrics, and polls source end offsets until the metrics are dropped.
    pub(super) fn watch(
        flow: &Flow,
        context: &Context,
        partitions: &[TopicPartition],
    ) -> Result<Arc<Progress>> {
        let lane = |id: &TopicPartition| {
            PartitionMetrics::new(flow.remote_topic(&id.topic), id.partition, Instant::now())
        };
        let progress = context.gauges(|| Progress {
            aliases: flow.aliases(),
            lanes: Mutex::new(partitions.iter().map(lane).collect()),
            watcher: Mutex::default(),
        });
        let client = flow
            .client(Side::Source, ClientKind::Admin, &[], &[])?
            .with_call_timeout(WATCH_TIMEOUT);
        let mut watcher = JoinSet::new();
        watcher.spawn(poll_end_offsets(
            Arc::downgrade(&progress),
            client,
            partitions.to_vec(),
        ));
        *progress.watcher.lock() = watcher;
        Ok(progress)
    }

    pub(super) fn lanes(&self) -> MutexGuard<'_, Vec<PartitionMetrics>> {
        self.lanes.lock()
    }
}

/// Errors are not reported here: the task hits them too, and staleness shows them.
async fn poll_end_offsets(
    progress: Weak<Progress>,
    client: ClientConfig,
    partitions: Vec<TopicPartition>,
) {
    let source = loop {
        match Admin::connect(&client).await {
            Ok(source) => break source,
            Err(_) => sleep(WATCH_TIMEOUT).await,
        }
    };
    let latest: BTreeMap<_, _> = partitions
        .iter()
        .map(|partition| (partition.clone(), OffsetSpec::Latest))
        .collect();

    loop {
        let asked_at = Instant::now();

        // Use `read_uncommitted`, so that records blocked by an open transaction count as lag.
        let ends = source
            .list_offsets(&latest, IsolationLevel::ReadUncommitted)
            .await;
        let Some(progress) = progress.upgrade() else {
            return;
        };

        for (lane, partition) in progress.lanes().iter_mut().zip(&partitions) {
            if let Some(Ok(end)) = ends.get(partition) {
                lane.record_end_offset(end.offset, asked_at);
            }
        }

        drop(progress);
        sleep(WATCH_INTERVAL).await;
    }
}

impl Gauges for Progress {
    fn read(&self, report: &mut SampleCallback<'_>) {
        let [source, target] = &self.aliases;
        let now = Instant::now();
        for lane in self.lanes().iter() {
            let labels: &[(&str, &str)] = &[
                ("source", source),
                ("target", target),
                ("topic", &lane.remote_topic),
                ("partition", &lane.partition),
            ];
            lane.records
                .report_count_and_rate(RECORDS, labels, now, report);
            lane.bytes.report_count_and_rate(BYTES, labels, now, report);
            lane.age.report_values(AGE, labels, now, report);
            lane.latency.report_values(LATENCY, labels, now, report);
            report(STALENESS, labels, lane.staleness_ms(now));
            report(LOST_OFFSETS, labels, lane.lost as f64);
            if let Some(lag) = lane.lag() {
                report(LAG, labels, lag as f64);
            }

            if let Some(ms) = lane.last_commit_ms {
                report(LAST_COMMIT, labels, ms as f64 / 1000.0);
            }
        }
    }

    fn staleness_ms(&self) -> Option<i64> {
        self.lanes()
            .iter()
            .map(|lane| lane.staleness_ms(Instant::now()) as i64)
            .max()
    }

    fn stall(&self) -> Option<&'static str> {
        let has_stalled = self
            .lanes()
            .iter()
            .any(|lane| lane.moved_at.elapsed() >= STALL_THRESHOLD);
        has_stalled.then_some(
            "for two minutes a lagging partition has made no progress, or the source was \
             unreachable",
        )
    }
}

pub(super) struct ConnectorMetrics {
    aliases: [String; 2],
    uncopied: AtomicUsize,
    /// When the topic refresh counts as stalled. `None` if refreshing is disabled.
    stalls_at: Mutex<Option<Instant>>,
}

impl ConnectorMetrics {
    fn new(aliases: [String; 2]) -> ConnectorMetrics {
        ConnectorMetrics {
            aliases,
            uncopied: AtomicUsize::new(0),
            stalls_at: Mutex::new(None),
        }
    }

    pub(super) fn set(flow: &Flow, context: &Context, uncopied: usize) {
        let coverage = context.gauges(|| ConnectorMetrics::new(flow.aliases()));
        coverage.uncopied.store(uncopied, Ordering::Relaxed);
        coverage.expect_refresh(
            flow.interval(super::TOPICS)
                .map(|pause| Instant::now() + pause),
        );
    }

    fn expect_refresh(&self, due: Option<Instant>) {
        *self.stalls_at.lock() = due.map(|due| due + STALL_THRESHOLD);
    }

    fn has_stalled(&self, now: Instant) -> bool {
        self.stalls_at
            .lock()
            .is_some_and(|stalls_at| now >= stalls_at)
    }
}

impl Gauges for ConnectorMetrics {
    fn read(&self, report: &mut SampleCallback<'_>) {
        let [source, target] = &self.aliases;
        report(
            UNMIRRORED_TOPICS,
            &[("source", source), ("target", target)],
            self.uncopied.load(Ordering::Relaxed) as f64,
        );
    }

    /// Each refresh opens new connections, so it can fail while the tasks keep working.
    fn stall(&self) -> Option<&'static str> {
        self.has_stalled(Instant::now())
            .then_some("topic refresh has been failing for two minutes; the log has the cause")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overdue_topic_refresh_is_a_stall() {
        let coverage = ConnectorMetrics::new(Default::default());
        let due = Instant::now();
        coverage.expect_refresh(Some(due));
        assert_eq!(
            [due, due + STALL_THRESHOLD].map(|now| coverage.has_stalled(now)),
            [false, true]
        );
        coverage.expect_refresh(Some(due + STALL_THRESHOLD));
        assert!(!coverage.has_stalled(due + STALL_THRESHOLD));
        coverage.expect_refresh(None);
        assert!(!coverage.has_stalled(due + 10 * STALL_THRESHOLD));
    }

    #[test]
    fn initial_staleness_is_the_age_of_the_first_record() {
        let now = Instant::now();
        let mut lane = PartitionMetrics::new("A.t".to_owned(), 0, now);
        lane.advance(5, now);
        lane.note_read(5, &Stats::from_value(600_000.0), now);
        lane.record_end_offset(10, now);
        lane.note_read(6, &Stats::from_value(900_000.0), now);
        assert_eq!(
            (lane.lag(), lane.staleness_ms(now + Duration::from_secs(1))),
            (Some(5), 601_000.0)
        );
        lane.advance(10, now);
        assert_eq!(lane.staleness_ms(now), 0.0);
    }

    #[test]
    fn staleness_counts_from_the_last_end_offset_reached() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut lane = PartitionMetrics::new("A.t".to_owned(), 0, start);
        let state = |lane: &PartitionMetrics| {
            (
                lane.lag(),
                (lane.complete_at - start).as_secs(),
                (lane.moved_at - start).as_secs(),
            )
        };
        lane.record_end_offset(10, at(1));
        assert_eq!(state(&lane), (None, 0, 0));
        lane.advance(0, at(2));
        lane.record_end_offset(20, at(3));
        // Repeated restarts from the same offset are not progress.
        lane.advance(0, at(4));
        assert_eq!(state(&lane), (Some(20), 0, 0));
        lane.advance(15, at(5));
        assert_eq!(state(&lane), (Some(5), 1, 5));
        lane.advance(20, at(6));
        lane.record_end_offset(20, at(500));
        assert_eq!(state(&lane), (Some(0), 500, 500));

        (21..1000).for_each(|end| lane.record_end_offset(end, at(500 + end as u64)));
        assert!(lane.unreached.len() <= MAX_TRACKED_END_OFFSETS);
        assert_eq!(state(&lane), (Some(979), 500, 500));
        // The topic was re-created.
        lane.advance(0, at(1600));
        lane.record_end_offset(0, at(1601));
        assert_eq!(state(&lane), (Some(0), 1601, 1601));
    }
}
