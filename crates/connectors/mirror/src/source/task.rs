//! Copies records from the assigned partitions. Their bytes stay in the fetch buffers until sent.
//!
//! Source: `MirrorSourceTask`.
//!
//! Differs: stored offsets include the topic id, to detect a topic re-created while the task was
//! down. Java reads only `offset`, which may point at a transaction marker.

mod held;

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use ottla_client_core::cluster::AutoCreate;
use ottla_client_core::{ClientKind, Consumer, ConsumerError, ConsumerRecord};
use ottla_connect_api::{
    Bytes, ConnectError, Context, Data, Header, JsonMap, Offsets, Record, Result, Schema,
    SchemaRef, SourceBatch, SourceTask, TopicPartition, Type, Value, Written,
};
use ottla_wire::common::clock::{Clock, SystemClock};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::progress::Progress;
use super::syncs::OffsetSyncWriter;
use crate::extents::fetch_offset_ranges;
use crate::flow::{Flow, Side};
use crate::formats::{FROM_LATEST, json_map};
use crate::runs::OffsetRun;
use crate::window::Stats;

pub(super) const ASSIGNED_PARTITIONS_KEY: &str = "task.assigned.partitions";
const TOPIC_ID: &str = "topic_id";
const MAX_POLL_WAIT: Duration = Duration::from_millis(500);
/// The minimum interval between logging the same consumer error.
const ERROR_LOG_INTERVAL: Duration = Duration::from_secs(60);
/// How often the metrics are updated with the positions of idle partitions.
const POSITIONS_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout for looking up offsets at startup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

struct Partition {
    id: TopicPartition,
    remote_topic: Arc<str>,
    /// `None` if the brokers do not support topic ids, or the topic does not exist.
    topic_id: Option<String>,
    /// The offset after the last record that was read, or where reading began.
    next: i64,
    /// The furthest position after `next` for which no new offset needs to be stored.
    passed: i64,
    /// Whether reading started at the log end, and no record has been mirrored since.
    skips_old: bool,
    /// Whether that log end is not stored yet, so that the next task would start at a later one.
    needs_start_offset: bool,
}

/// A range of consecutive source records from one partition, not yet acknowledged by the target.
struct InFlightRange {
    index: usize,
    /// See [`OffsetRun::from`].
    from: i64,
    upstream: i64,
    count: usize,
    value_bytes: usize,
    timestamps: Stats,
}

pub(super) struct Task {
    flow: Flow,
    context: Context,
    consumer: Consumer,
    partitions: Vec<Partition>,
    indexes: HashMap<TopicPartition, usize>,
    in_flight: VecDeque<Vec<InFlightRange>>,
    /// The partitions whose records the target rejects, and when to resume them.
    held: Vec<(usize, Instant)>,
    syncs: Option<OffsetSyncWriter>,
    schema: SchemaRef,
    last_error: Option<(ConsumerError, Instant)>,
    progress: Arc<Progress>,
    positions_due: Instant,
}

impl Task {
    pub(super) async fn start(flow: Flow, context: Context, offsets: &Offsets) -> Result<Task> {
        let assigned = flow
            .config
            .originals()
            .get(ASSIGNED_PARTITIONS_KEY)
            .map_or("", String::as_str);
        let parse = |text: &str| {
            text.trim()
                .rsplit_once('-')
                .and_then(|(topic, index)| Some(TopicPartition::new(topic, index.parse().ok()?)))
        };
        let ids: Option<Vec<_>> = assigned.split(',').map(parse).collect();
        let ids = ids.ok_or_else(|| {
            ConnectError::config(format!(
                "{ASSIGNED_PARTITIONS_KEY} is not a list of partitions; restart the connector"
            ))
        })?;
        let progress = Progress::watch(&flow, &context, &ids)?;

        let consumer = flow.consumer(Side::Source, &[]).await?;
        let mut names: Vec<_> = ids.iter().map(|id| id.topic.clone()).collect();
        names.dedup();
        let topics = consumer.cluster().topics(&names, AutoCreate::Never).await;
        let topics =
            topics.map_err(|error| flow.failure(Side::Source, "describe the topics", &error))?;
        let has_syncs = flow.config.boolean("emit.offset-syncs.enabled");
        let syncs = if has_syncs {
            Some(OffsetSyncWriter::connect(&flow, &ids, &context).await?)
        } else {
            None
        };

        let partition = |id: &TopicPartition| {
            let topic = topics.get(&id.topic).and_then(|topic| topic.as_ref().ok());
            let topic_id = topic
                .filter(|topic| !topic.id.is_zero())
                .map(|topic| topic.id.to_string());
            Partition {
                id: id.clone(),
                remote_topic: flow.remote_topic(&id.topic).into(),
                topic_id,
                next: 0,
                passed: 0,
                skips_old: false,
                needs_start_offset: false,
            }
        };

        let partitions = ids.iter().map(partition).collect();
        let indexes = ids.iter().cloned().zip(0..).collect();
        consumer.assign(ids);

        let schema = Schema::shared(Type::Bytes, true);
        let in_flight = VecDeque::new();
        let positions_due = Instant::now();
        let mut task = Task {
            flow,
            context,
            consumer,
            partitions,
            indexes,
            in_flight,
            held: Vec::new(),
            syncs,
            schema,
            last_error: None,
            progress,
            positions_due,
        };

        let from_start = task.seek_to_stored(offsets).await;
        let from_start = from_start.map_err(|error| {
            task.flow
                .failure(Side::Source, "find the start offsets", &error)
        })?;

        if !from_start.is_empty() {
            let _ = timeout(
                LOOKUP_TIMEOUT,
                warn_of_earlier_copies(&task.flow, &task.context, &from_start, offsets),
            )
            .await;
        }

        Ok(task)
    }

    /// Seeks to the stored offsets. Returns the partitions that start from the beginning instead.
    async fn seek_to_stored(
        &mut self,
        offsets: &Offsets,
    ) -> Result<Vec<TopicPartition>, ConsumerError> {
        let mut without_offset = Vec::new();
        for index in 0..self.partitions.len() {
            let stored = offsets.get(&self.source_partition(index));
            let is_from_latest = stored.is_some_and(|stored| stored.contains_key(FROM_LATEST));
            // A start at the end of an empty partition is stored as -1.
            let lowest = if is_from_latest { -1 } else { 0 };
            let last = stored
                .and_then(|stored| stored.get("offset")?.as_i64())
                .filter(|last| *last >= lowest);
            let stored_id = stored.and_then(|stored| stored.get(TOPIC_ID)?.as_str());
            let partition = &mut self.partitions[index];

            match (last, stored_id.zip(partition.topic_id.as_deref())) {
                (None, _) => without_offset.push(partition.id.clone()),
                (_, Some((stored, present))) if stored != present => {
                    self.restart_recreated_topic(index)?
                }
                (Some(last), _) => {
                    partition.next = last.saturating_add(1);
                    partition.skips_old = is_from_latest;
                    self.consumer.seek(&partition.id, partition.next)?;
                    partition.topic_id = partition.topic_id.take().or(stored_id.map(str::to_owned));
                }
            }
        }

        let reset = self
            .flow
            .properties(Side::Source, ClientKind::Consumer)
            .remove("auto.offset.reset");
        match reset.as_deref().map(str::trim) {
            _ if without_offset.is_empty() => Ok(without_offset),
            Some("latest") => {
                self.consumer.seek_to_end(&without_offset)?;
                let deadline = Instant::now() + LOOKUP_TIMEOUT;
                for id in &without_offset {
                    let partition = &mut self.partitions[self.indexes[id]];
                    partition.skips_old = true;
                    partition.needs_start_offset = true;
                    // The first poll stores the positions that are known, and later polls the rest.
                    let _ = timeout_at(deadline, self.consumer.position(id)).await;
                }
                Ok(Vec::new())
            }
            Some("none") => Err(ConsumerError::NoOffsetForPartition(without_offset)),
            _ => self
                .consumer
                .seek_to_beginning(&without_offset)
                .map(|()| without_offset),
        }
    }

    fn source_partition(&self, index: usize) -> JsonMap {
        let id = &self.partitions[index].id;
        let cluster = self.flow.alias(Side::Source);
        json_map(&[
            ("cluster", cluster.into()),
            ("partition", id.partition.into()),
            ("topic", id.topic.as_str().into()),
        ])
    }

    /// Returns the offset to store, from which a task continues at `position`.
    fn source_offset(&self, index: usize, position: i64) -> JsonMap {
        let mut offset = json_map(&[("offset", (position - 1).into())]);
        offset.extend(
            self.partitions[index]
                .topic_id
                .as_deref()
                .map(|id| (TOPIC_ID.to_owned(), id.into())),
        );
        offset
    }

    fn restart_recreated_topic(&mut self, index: usize) -> Result<(), ConsumerError> {
        let Partition {
            id,
            remote_topic,
            next,
            skips_old,
            ..
        } = &mut self.partitions[index];
        self.context.warn(&format!(
            "the topic {} was deleted and made again in the cluster {}; {id} is copied from its \
             start, after the old records in {remote_topic}",
            id.topic,
            self.flow.label(Side::Source)
        ));
        *next = 0;
        *skips_old = false;
        self.consumer.seek_to_beginning(std::slice::from_ref(id))
    }

    /// Handles an out-of-range position: reports the cause, and resumes at an available offset.
    async fn recover(
        &mut self,
        id: &TopicPartition,
        diverges_at: Option<i64>,
    ) -> Result<(), ConsumerError> {
        let Some(&index) = self.indexes.get(id) else {
            return Ok(());
        };

        self.consumer.cluster().expire_topic(&id.topic);
        let topic = self.consumer.partitions_for(&id.topic).await?;
        let partition = &mut self.partitions[index];
        if !topic.id.is_zero() {
            let old_id = partition.topic_id.replace(topic.id.to_string());
            if old_id.is_some_and(|old| old != topic.id.to_string()) {
                return self.restart_recreated_topic(index);
            }
        }

        let start = self
            .consumer
            .beginning_offsets(std::slice::from_ref(id))
            .await
            .remove(id)
            .transpose()?
            .map_or(0, |listed| listed.offset);

        let cluster = self.flow.label(Side::Source);
        let next = partition.next;
        partition.next = diverges_at.unwrap_or(start).max(start);

        if next < start {
            self.progress.lanes()[index].lost += start - next;
            self.context.warn(&format!(
                "the cluster {cluster} deleted the offsets {next} to {} of {id} before they were \
                 copied, so {} lacks their records; raise the topic's retention",
                start - 1,
                partition.remote_topic
            ));
        } else if next > partition.next {
            self.context.warn(&format!(
                "{id} in the cluster {cluster} has lost records before the offset {next}, or its \
                 topic was made again; it is copied again from the offset {}",
                partition.next
            ));
        }

        self.consumer.seek(id, partition.next)
    }

    /// Recovers from a consumer error if possible. Client errors other than failed authentication
    /// are only logged.
    async fn handle(&mut self, error: ConsumerError) -> Result<()> {
        let recovered = match &error {
            ConsumerError::OffsetOutOfRange { partition, .. } => {
                self.recover(partition, None).await
            }
            ConsumerError::LogTruncation {
                partition,
                end_offset,
                ..
            } => self.recover(partition, *end_offset).await,
            ConsumerError::NoOffsetForPartition(partitions) => {
                let mut result = Ok(());
                for partition in partitions {
                    result = result.and(self.recover(partition, None).await);
                }
                result
            }
            // An unauthorized topic must not block the other topics.
            ConsumerError::Client(cause) if cause.authentication().is_none() => {
                if self.last_error.as_ref().is_none_or(|(last, logged_at)| {
                    *last != error || logged_at.elapsed() >= ERROR_LOG_INTERVAL
                }) {
                    self.context
                        .warn(&self.flow.failure(Side::Source, "read", &error).to_string());
                    self.last_error = Some((error, Instant::now()));
                }
                sleep(Duration::from_millis(10)).await;
                return Ok(());
            }
            _ => Err(error),
        };

        recovered.map_err(|error| self.flow.failure(Side::Source, "read", &error))
    }

    /// Turns consumed records into a batch, and queues their offset ranges for `written`.
    fn convert(&mut self, records: Vec<ConsumerRecord>) -> SourceBatch {
        let mut batch = SourceBatch::default();
        let mut spans = Vec::<InFlightRange>::new();
        batch.records.reserve(records.len());

        let data = |bytes: Option<Bytes>| Data {
            schema: Some(self.schema.clone()),
            value: bytes.map_or(Value::Null, Value::Bytes),
        };
        let mut index = 0;
        for record in records {
            let last = &self.partitions[index].id;
            if last.partition != record.partition || *last.topic != *record.topic {
                index = self.indexes[&TopicPartition::new(&*record.topic, record.partition)];
            }

            let partition = &mut self.partitions[index];
            let value_bytes = record.value.as_ref().map_or(0, Bytes::len);
            let timestamps = if record.timestamp < 0 {
                Stats::default()
            } else {
                Stats::from_value(record.timestamp as f64)
            };

            match spans.last_mut() {
                Some(span) if span.index == index && partition.next == record.offset => {
                    span.count += 1;
                    span.value_bytes += value_bytes;
                    span.timestamps.merge(&timestamps);
                }
                _ => {
                    let from = partition.next.min(record.offset);
                    spans.push(InFlightRange {
                        index,
                        from,
                        upstream: record.offset,
                        count: 1,
                        value_bytes,
                        timestamps,
                    });
                }
            }

            partition.next = record.offset + 1;
            partition.needs_start_offset = false;
            let mut copy = Record::new(
                partition.remote_topic.clone(),
                data(record.key),
                data(record.value),
            );
            copy.partition = Some(record.partition);
            copy.timestamp = Some(record.timestamp).filter(|timestamp| *timestamp >= 0);

            for header in record.headers {
                copy.headers.push(Header {
                    key: String::from_utf8_lossy(&header.key).into_owned(),
                    data: data(header.value),
                });
            }
            batch.records.push(copy);
        }

        for index in spans
            .chunk_by(|one, next| one.index == next.index)
            .map(|spans| spans[0].index)
        {
            batch.offsets.insert(
                self.source_partition(index),
                self.source_offset(index, self.partitions[index].next),
            );
        }

        if !spans.is_empty() {
            self.note_read(&spans);
            self.in_flight.push_back(spans);
        }

        batch
    }

    fn note_read(&self, spans: &[InFlightRange]) {
        let (mut lanes, now, now_ms) = (
            self.progress.lanes(),
            Instant::now(),
            SystemClock::new().now_ms(),
        );
        for span in spans {
            lanes[span.index].note_read(span.upstream, &span.timestamps.ages(now_ms), now);
        }
    }

    /// Updates the metrics after an acknowledgement. `records` holds the results of all `spans`, in
    /// order.
    fn note_written(&self, spans: &[InFlightRange], mut records: &[Option<Written>]) {
        let (mut lanes, now, now_ms) = (
            self.progress.lanes(),
            Instant::now(),
            SystemClock::new().now_ms(),
        );
        for span in spans {
            let own = records.split_off(..span.count).unwrap_or_default();
            // Filtered and skipped records do not count as mirrored.
            let Some(last) = own.iter().rposition(Option::is_some) else {
                continue;
            };
            lanes[span.index].count(
                own.iter().flatten().count(),
                span.value_bytes,
                &span.timestamps.ages(now_ms),
                now,
            );
            lanes[span.index].advance(span.upstream + last as i64 + 1, now);
        }
    }

    /// Advances `offsets` past the transaction markers and aborted records that the consumer
    /// skipped. They would otherwise count as lag, and as lost once retention deletes them.
    async fn advance_past_markers(&mut self, offsets: &mut Offsets) -> Result<(), ConsumerError> {
        self.positions_due = Instant::now() + POSITIONS_INTERVAL;
        let busy: BTreeSet<usize> = self
            .in_flight
            .iter()
            .flatten()
            .map(|span| span.index)
            .collect();

        for index in 0..self.partitions.len() {
            let partition = &mut self.partitions[index];
            if partition.needs_start_offset
                && let Ok(Ok(start)) =
                    timeout(Duration::ZERO, self.consumer.position(&partition.id)).await
            {
                partition.next = start;
                partition.needs_start_offset = false;
                let mut offset = self.source_offset(index, start);
                offset.insert(FROM_LATEST.to_owned(), true.into());
                offsets.insert(self.source_partition(index), offset);
            }

            let id = &self.partitions[index].id;

            // A partition with a known lag also has a known position, so this does not block.
            if !busy.contains(&index)
                && self.consumer.current_lag(id).is_some()
                && let Ok(position) = timeout(Duration::ZERO, self.consumer.position(id)).await
            {
                let position = position?;
                let partition = &mut self.partitions[index];
                self.progress.lanes()[index].advance(position, Instant::now());
                let has_skipped = 0 < partition.next && partition.next < position;
                if has_skipped && partition.passed != position {
                    partition.passed = position;
                    offsets.insert(
                        self.source_partition(index),
                        self.source_offset(index, position),
                    );
                }
            }
        }

        Ok(())
    }
}

/// Warns if remote topics already have records but this flow has no offsets for them. It is not an
/// error, because a task killed before its first commit looks the same.
async fn warn_of_earlier_copies(
    flow: &Flow,
    context: &Context,
    partitions: &[TopicPartition],
    offsets: &Offsets,
) {
    let Ok(target) = flow.admin(Side::Target).await else {
        return;
    };
    let mut copies = fetch_offset_ranges(
        &target,
        partitions
            .iter()
            .map(|id| flow.remote_partition(id))
            .collect(),
    )
    .await;

    let has_records = |id: &&TopicPartition| {
        let copied = copies.remove(&flow.remote_partition(id));
        matches!(copied, Some(Ok(range)) if !range.is_empty())
    };
    let filled: Vec<_> = partitions.iter().filter(has_records).collect();
    let Some(first) = filled.first() else { return };
    let of_topic = offsets
        .iter()
        .map(|(key, _)| key)
        .filter(|key| key.get("topic").is_some_and(|topic| *topic == *first.topic));

    let advice = match of_topic
        .filter_map(|key| key.get("cluster")?.as_str())
        .find(|alias| *alias != flow.alias(Side::Source))
    {
        Some(alias) => format!(
            "offsets are stored for source.cluster.alias={alias}, so go back to that alias to \
             continue from them"
        ),
        None => "to continue an earlier flow, keep its aliases, its connector's name and its \
                 offset.storage.topic"
            .to_owned(),
    };

    let others = if filled.len() > 1 {
        format!(" (one of {} such partitions)", filled.len())
    } else {
        String::new()
    };
    context.warn(&format!(
        "{first} has no stored offset, but its copy {} has records{others}; it is copied from its \
         start, which may repeat them; {advice}",
        flow.remote_partition(first)
    ));
}

#[async_trait]
impl SourceTask for Task {
    async fn poll(&mut self) -> Result<SourceBatch> {
        if let Some(syncs) = &mut self.syncs {
            syncs.flush_if_due().await;
        }

        self.release_due();
        let mut passed = SourceBatch::default();
        if Instant::now() >= self.positions_due
            && let Err(error) = self.advance_past_markers(&mut passed.offsets).await
        {
            self.handle(error).await?;
        }

        if !passed.offsets.is_empty() {
            return Ok(passed);
        }

        // Acknowledgements are reported only between polls, which must not delay the syncs.
        let longest = if self.in_flight.is_empty() {
            MAX_POLL_WAIT
        } else {
            MAX_POLL_WAIT / 10
        };

        match self
            .consumer
            .poll(
                self.flow
                    .config
                    .millis("consumer.poll.timeout.ms")
                    .min(longest),
            )
            .await
        {
            Ok(records) => Ok(self.convert(records)),
            Err(error) => self.handle(error).await.map(|()| SourceBatch::default()),
        }
    }

    async fn written(&mut self, records: &[Option<Written>]) -> Result<()> {
        let Some(spans) = self.in_flight.pop_front() else {
            return Ok(());
        };
        self.note_written(&spans, records);
        let Some(syncs) = &mut self.syncs else {
            return Ok(());
        };

        let mut records = records.iter();
        for InFlightRange {
            index,
            mut from,
            upstream,
            count,
            ..
        } in spans
        {
            for (upstream, written) in (upstream..).zip(records.by_ref().take(count)) {
                // A transform may have dropped the record, or moved it to another partition.
                let Some(written) = written.filter(|written| {
                    written.partition == self.partitions[index].id.partition && written.offset >= 0
                }) else {
                    continue;
                };

                // An earlier flow may have copied the skipped records, which groups still need.
                if std::mem::take(&mut self.partitions[index].skips_old) {
                    from = if written.offset > 0 { upstream } else { 0 };
                }

                let run = OffsetRun {
                    from,
                    upstream,
                    downstream: written.offset,
                    count: 1,
                };
                let is_sync_due = syncs.note(index, run);
                if is_sync_due {
                    syncs.send(index).await;
                }
                from = upstream + 1;
            }
        }

        Ok(())
    }

    fn hold_back(&mut self, refused: &[usize], pause: Duration) -> Vec<JsonMap> {
        self.hold(refused, pause)
    }

    async fn commit(&mut self, stored: &Offsets) -> Result<()> {
        let (mut lanes, now_ms) = (self.progress.lanes(), SystemClock::new().now_ms());
        for (key, _) in stored.iter() {
            let id = || {
                Some(TopicPartition::new(
                    key.get("topic")?.as_str()?,
                    key.get("partition")?.as_i64()?.try_into().ok()?,
                ))
            };
            if let Some(index) = id().and_then(|id| self.indexes.get(&id)) {
                lanes[*index].last_commit_ms = Some(now_ms);
            }
        }
        Ok(())
    }

    async fn stop(&mut self) {
        if let Some(syncs) = &mut self.syncs {
            syncs.close().await;
        }
    }
}
