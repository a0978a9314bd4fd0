//! Reads committed records without a group, up to the ends that the partitions had at the start.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use ottla_cli::exit::Failure;
use ottla_client::admin::{IsolationLevel, OffsetSpec};
use ottla_client::cluster::AutoCreate;
use ottla_client::{Admin, Consumer, ConsumerRecord, TopicPartition};
use tokio::time::Instant;

const POLL: Duration = Duration::from_millis(100);
/// A look for new partitions keeps records waiting for no longer than this.
const LOOK: Duration = Duration::from_secs(1);
/// A partition with so many bytes of waiting records is not fetched, until the others have caught up in time.
const MAX_WAITING_BYTES: usize = 1 << 20;

pub(super) type Spans = BTreeMap<TopicPartition, Range<i64>>;

pub(super) struct Cluster {
    pub(super) admin: Admin,
    pub(super) consumer: Consumer,
}

impl Cluster {
    /// Returns the offsets that each partition of a topic has now.
    pub(super) async fn spans(&self, topic: &str) -> anyhow::Result<Spans> {
        let count = self.admin.cluster().topic(topic, AutoCreate::Never).await?.partitions.len();
        let mut spans: Spans = (0..).take(count).map(|partition| (TopicPartition::new(topic, partition), 0..0)).collect();
        for (spec, is_end) in [(OffsetSpec::Earliest, false), (OffsetSpec::Latest, true)] {
            let specs = spans.keys().map(|partition| (partition.clone(), spec)).collect();
            for (partition, listed) in self.admin.list_offsets(&specs, IsolationLevel::ReadCommitted).await {
                let span = spans.entry(partition).or_insert(0..0);
                *(if is_end { &mut span.end } else { &mut span.start }) = listed?.offset;
            }
        }
        Ok(spans)
    }

    /// Returns where open transactions keep the rest of a topic's partitions from being read.
    pub(super) async fn held_up(&self, topic: &str) -> anyhow::Result<Spans> {
        let count = self.admin.cluster().topic(topic, AutoCreate::Never).await?.partitions.len();
        let specs = (0..).take(count).map(|partition| (TopicPartition::new(topic, partition), OffsetSpec::Latest)).collect();
        let mut spans = Spans::new();
        // In this order, a record that comes between the two answers is not counted.
        for (partition, listed) in self.admin.list_offsets(&specs, IsolationLevel::ReadUncommitted).await {
            spans.insert(partition, 0..listed?.offset);
        }
        for (partition, listed) in self.admin.list_offsets(&specs, IsolationLevel::ReadCommitted).await {
            spans.entry(partition).or_insert(0..0).start = listed?.offset;
        }
        spans.retain(|_, span| span.start < span.end);
        Ok(spans)
    }

    fn assign(&self, starts: Vec<(TopicPartition, i64)>) -> anyhow::Result<()> {
        self.consumer.assign([]);
        self.consumer.assign(starts.iter().map(|(partition, _)| partition.clone()));
        Ok(starts.iter().try_for_each(|(partition, start)| self.consumer.seek(partition, *start))?)
    }

    /// Begins to read the spans. Only one reading can go on at a time.
    pub(super) fn read(&self, spans: &Spans) -> anyhow::Result<Reading<'_>> {
        let spans = || spans.iter().filter(|(_, span)| !span.is_empty());
        self.assign(spans().map(|(partition, span)| (partition.clone(), span.start)).collect())?;
        let lane = |end| Lane { end, waiting: VecDeque::new(), bytes: 0, is_fetched: false, is_paused: false };
        Ok(Reading { cluster: self, lanes: spans().map(|(partition, span)| (partition.clone(), lane(span.end))).collect() })
    }

    /// Goes to the ends of the spans, from where [`Cluster::poll`] follows the partitions.
    pub(super) fn follow(&self, spans: &Spans) -> anyhow::Result<()> {
        self.assign(spans.iter().map(|(partition, span)| (partition.clone(), span.end)).collect())
    }

    /// Adds the partitions that the followed topics have got, and follows those from their starts.
    pub(super) async fn follow_new(&self, spans: &mut Spans) -> anyhow::Result<()> {
        let mut topics: Vec<String> = spans.keys().map(|partition| partition.topic.to_string()).collect();
        topics.dedup();
        // The next look may find the brokers again.
        let Ok(described) = tokio::time::timeout(LOOK, self.admin.describe_topics(&topics)).await else { return Ok(()) };
        let mut starts = Vec::new();
        for (topic, description) in described {
            let count = description.map_or(0, |description| description.partitions.len());
            let partitions = (0..).take(count).map(|partition| TopicPartition::new(topic.as_str(), partition));
            starts.extend(partitions.filter(|partition| !spans.contains_key(partition)).map(|partition| (partition, 0)));
        }
        if starts.is_empty() {
            return Ok(());
        }
        for partition in spans.keys() {
            starts.push((partition.clone(), self.consumer.position(partition).await?));
        }
        *spans = starts.iter().map(|(partition, start)| (partition.clone(), *start..*start)).collect();
        self.follow(spans)
    }

    pub(super) async fn poll(&self) -> anyhow::Result<Vec<ConsumerRecord>> {
        // Records that are there already must not keep Ctrl-C from being heard.
        tokio::task::yield_now().await;
        Ok(self.consumer.poll(POLL).await?)
    }

    /// Stops fetching.
    pub(super) fn rest(&self) {
        self.consumer.assign([]);
    }
}

struct Lane {
    end: i64,
    waiting: VecDeque<ConsumerRecord>,
    /// The size of `waiting`.
    bytes: usize,
    is_fetched: bool,
    is_paused: bool,
}

fn bytes_of(record: &ConsumerRecord) -> usize {
    size_of::<ConsumerRecord>() + record.key.iter().chain(&record.value).map(|bytes| bytes.len()).sum::<usize>()
}

/// Gives the records of several partitions in the order of their timestamps, so that a result does not
/// depend on which broker answers first.
pub(super) struct Reading<'a> {
    cluster: &'a Cluster,
    lanes: BTreeMap<TopicPartition, Lane>,
}

impl Reading<'_> {
    /// Returns the next records, and none at the end.
    pub(super) async fn next(&mut self) -> anyhow::Result<Vec<ConsumerRecord>> {
        let (mut last_progress, limit) = (Instant::now(), self.cluster.admin.cluster().call_timeout());
        let mut positions = 0;
        loop {
            let before = std::mem::take(&mut positions);
            for (partition, lane) in self.lanes.iter_mut().filter(|(_, lane)| !lane.is_fetched) {
                let position = self.cluster.consumer.position(partition).await?;
                positions += i128::from(position);
                lane.is_fetched = position >= lane.end;
                let pauses = lane.is_fetched || lane.bytes >= MAX_WAITING_BYTES;
                match (std::mem::replace(&mut lane.is_paused, pauses), pauses) {
                    (false, true) => self.cluster.consumer.pause(std::slice::from_ref(partition))?,
                    (true, false) => self.cluster.consumer.resume(std::slice::from_ref(partition))?,
                    _ => {}
                }
            }
            let merged = self.merge();
            if !merged.is_empty() || self.lanes.values().all(|lane| lane.is_fetched) {
                return Ok(merged);
            }
            if positions != before {
                last_progress = Instant::now();
            } else if last_progress.elapsed() > limit {
                return Err(Failure::new(format!("the brokers have sent no record for {} ms", limit.as_millis())).into());
            }
            for record in self.cluster.poll().await? {
                if let Some(lane) =
                    self.lanes.get_mut(&TopicPartition::new(&*record.topic, record.partition)).filter(|lane| record.offset < lane.end)
                {
                    lane.bytes += bytes_of(&record);
                    lane.waiting.push_back(record);
                }
            }
        }
    }

    /// Takes records for as long as it is known which is the oldest.
    fn merge(&mut self) -> Vec<ConsumerRecord> {
        let (mut lanes, mut merged): (Vec<&mut Lane>, _) = (self.lanes.values_mut().collect(), Vec::new());
        if lanes.iter().any(|lane| lane.waiting.is_empty() && !lane.is_fetched) {
            return merged;
        }
        let head = |lane: &Lane, index: usize| lane.waiting.front().map(|record| std::cmp::Reverse((record.timestamp, index)));
        let mut heads: std::collections::BinaryHeap<_> = lanes.iter().enumerate().filter_map(|(index, lane)| head(lane, index)).collect();
        while let Some(std::cmp::Reverse((_, index))) = heads.pop() {
            let record = lanes[index].waiting.pop_front();
            lanes[index].bytes -= record.as_ref().map_or(0, bytes_of);
            merged.extend(record);
            match head(lanes[index], index) {
                None if !lanes[index].is_fetched => break,
                next => heads.extend(next),
            }
        }
        merged
    }
}
