//! Writes records to a topic, each exactly once and without a transaction.
//!
//! Why records are neither duplicated nor lost:
//! 1. All runs of a copy share one producer id and sequence. A record's sequence number and source
//!    offset are synced to the journal before it is sent, so a sequence number always refers to the
//!    same record.
//! 2. A broker appends only a producer's next sequence number. So of two requests with the same
//!    record only the first is applied, even if it comes from a killed process.
//! 3. After any failure, the sink reads the target and resumes after its producer's last batch.
//!    This does not rely on the broker's producer state, which expires.
//! 4. Without producer state, a broker accepts any sequence number. So each attempt waits for its
//!    first batch per partition to be acknowledged before pipelining. Rule 2 does not cover a
//!    request delayed until the newer producer state has expired too.
//! 5. If the source has lost an unconfirmed record, rule 1 cannot hold. The sink rereads the target
//!    and then bumps the epoch to fence older requests. If a late request slips in between, the
//!    next batch's offset reveals it and the copy fails.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use anyhow::Context;
use bytes::Bytes;
use ottla_cli::exit::Failure;
use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::pool::Use;
use ottla_client_core::{ApiError, ClientError};
use ottla_serdes_core::validation;
use ottla_wire::protocol::batch::{
    BatchError, BatchHeader, BatchViewMut, Batches, NO_PARTITION_LEADER_EPOCH, NO_TIMESTAMP,
    TimestampType,
};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::ProduceRequest;
use ottla_wire::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_wire::protocol::messages::produce_response::PartitionProduceResponse;

use super::description::Description;
use super::journal::{Journal, JournalStep};
use super::pack::{pack, push_range};
use super::select::PartitionChunk;
use super::topic::{RetriableError, Topic};

const MAX_IN_FLIGHT_REQUESTS: usize = 32;
const RESTART_ADVICE: &str = "copy again to a new topic";

/// Upper bounds for the bytes of a Produce request beside its batches: once, and for each batch.
const REQUEST_OVERHEAD_BYTES: usize = 512;
const BATCH_OVERHEAD_BYTES: usize = 16;

/// The target's size limits, and the user's options for writing to it.
#[derive(Clone, Copy, Debug)]
pub struct WriteOptions {
    pub max_batch_bytes: usize,
    pub max_request_bytes: usize,
    /// Whether other producers may also write to the target.
    pub appends: bool,
    pub allows_gaps: bool,
}

impl WriteOptions {
    /// Returns the bytes that a request has for its batches and their overhead.
    fn request_room(&self) -> usize {
        self.max_request_bytes
            .saturating_sub(REQUEST_OVERHEAD_BYTES)
    }

    fn batch_limit(&self) -> usize {
        let alone = self.request_room().saturating_sub(BATCH_OVERHEAD_BYTES);
        self.max_batch_bytes.min(alone)
    }
}

pub struct TopicSink {
    pub topic: Topic,
    pub journal: Journal,
    /// The number of records assumed to be copied because of [`WriteOptions::allows_gaps`].
    pub assumed: i64,
    writing: WriteOptions,
    /// The partitions that have acknowledged a batch in this attempt.
    acknowledged: BTreeSet<i32>,
    /// The partitions whose unconfirmed records cannot be resent, each with its position then.
    diverged: BTreeMap<i32, i64>,
    /// A partition that another producer has written to since this copy's last write.
    shared: Option<i32>,
    /// The records and bytes confirmed since the last [`TopicSink::take_confirmed_counts`].
    arrived: (u64, u64),
}

/// The queue of batches to send for each partition.
type Queues = BTreeMap<i32, VecDeque<(BatchHeader, Bytes)>>;

/// The batches of one request.
#[derive(Default)]
struct RequestBatches {
    data: Vec<PartitionProduceData>,
    /// The partition and header of each batch.
    headers: Vec<(i32, BatchHeader)>,
    size_bytes: usize,
}

/// Returns the parts of the ranges that lie within `limits`.
fn clamp_ranges<'a>(
    ranges: impl IntoIterator<Item = &'a Range<i64>>,
    limits: Range<i64>,
) -> Vec<Range<i64>> {
    let mut parts = Vec::new();
    ranges.into_iter().for_each(|range| {
        push_range(
            &mut parts,
            range.start.max(limits.start)..range.end.min(limits.end),
        )
    });
    parts
}

impl TopicSink {
    pub fn new(topic: Topic, journal: Journal, writing: WriteOptions) -> TopicSink {
        TopicSink {
            topic,
            journal,
            assumed: 0,
            writing,
            acknowledged: BTreeSet::new(),
            diverged: BTreeMap::new(),
            shared: None,
            arrived: (0, 0),
        }
    }

    /// Returns the source offset to resume from, or `None` if the partition was not started.
    pub fn position(&self, partition: i32) -> Option<i64> {
        self.journal
            .has_partition(partition)
            .then(|| self.journal.partition_state(partition).position())
    }

    /// Returns the source offset following the last record sent to `partition`.
    pub fn sent_end_offset(&self, partition: i32) -> i64 {
        self.journal.partition_state(partition).read
    }

    /// Returns the target's offset for the record at [`TopicSink::position`].
    pub fn target_position(&self, partition: i32) -> i64 {
        self.journal.partition_state(partition).target_end
    }

    /// Adds a new partition to the journal, starting at source offset `start`.
    pub fn begin(&mut self, partition: i32, start: i64) -> anyhow::Result<()> {
        if self.journal.has_partition(partition) {
            Ok(())
        } else {
            self.journal.begin(partition, start)
        }
    }

    /// Returns the first partition and offsets that `source` has but an earlier run skipped.
    pub fn find_skipped_range(&self, source: &Description) -> Option<(i32, Range<i64>)> {
        (0..)
            .zip(&source.partitions)
            .find_map(|(partition, extent)| {
                let gaps = source
                    .gaps
                    .get(&partition)
                    .map(Vec::as_slice)
                    .unwrap_or_default();
                // The source has the ranges between its gaps.
                let starts = std::iter::once(extent.start).chain(gaps.iter().map(|gap| gap.end));
                let ends = gaps.iter().map(|gap| gap.start).chain([extent.end]);
                let missed = &self.journal.partition_state(partition).missed;
                Some((
                    partition,
                    starts.zip(ends).find_map(|(start, end)| {
                        clamp_ranges(missed, start..end).into_iter().next()
                    })?,
                ))
            })
    }

    /// Returns the number of copied records that the target has deleted, and `source` has not.
    pub async fn deleted(&self, source: &Description) -> anyhow::Result<i64> {
        let first = self
            .topic
            .list(OffsetSpec::Earliest, IsolationLevel::ReadUncommitted)
            .await?;
        let starts: Vec<(i64, i64)> = source
            .partitions
            .iter()
            .zip(first)
            .map(|(extent, first)| (extent.start, first.offset))
            .collect();
        self.journal.count_deleted(&starts)
    }

    /// Returns whether another producer has written to the target since this copy's last write.
    pub fn is_shared(&self) -> bool {
        self.shared.is_some()
    }

    /// Fails if another producer has written to the target, unless the user allowed that.
    pub fn check_sole_writer(&self) -> Result<(), Failure> {
        let Some(partition) = self.shared.filter(|_| !self.writing.appends) else {
            return Ok(());
        };
        Err(Failure::new(format!(
            "{} has records that this copy has not written",
            self.topic.partition(partition)
        ))
        .advise("add --append to continue after them"))
    }

    pub(super) fn take_confirmed_counts(&mut self) -> (u64, u64) {
        std::mem::take(&mut self.arrived)
    }

    /// Reads the target to find out which unconfirmed records have arrived. Writes nothing.
    pub async fn settle(&mut self) -> anyhow::Result<()> {
        self.acknowledged.clear();
        self.topic.refresh().await?;

        for (partition, range) in
            (0..).zip(self.topic.ranges(IsolationLevel::ReadUncommitted).await?)
        {
            let known = self.journal.partition_state(partition).target_end;
            if range.end < known {
                let text = format!(
                    "{} ends at offset {}, but had acknowledged {known}",
                    self.topic.partition(partition),
                    range.end
                );
                return Err(Failure::new(text).advise(RESTART_ADVICE).into());
            }

            self.search(partition, &range).await?;
            if self.journal.partition_state(partition).target_end < range.end {
                self.shared = Some(partition);
            }

            if self.diverged.remove(&partition)
                == Some(self.journal.partition_state(partition).position())
            {
                self.journal.take(partition, JournalStep::Abandon)?;
            }
        }

        Ok(())
    }

    /// Scans a target partition for unconfirmed records, starting after the last confirmed one.
    /// Always reads one round, since a journal restored from backup may be behind the target.
    async fn search(&mut self, partition: i32, range: &Range<i64>) -> anyhow::Result<()> {
        let name = self.topic.partition(partition);
        let mut scanned_to = self.journal.partition_state(partition).target_end;
        let mut unconfirmed_count = self.journal.partition_state(partition).unconfirmed_count();

        // Counts the offsets removed by retention or compaction since this copy's last batch.
        let mut removed = 0;
        while scanned_to.max(range.start) < range.end {
            let before = scanned_to;
            for data in self
                .topic
                .fetch(
                    &[(partition, scanned_to.max(range.start))],
                    IsolationLevel::ReadUncommitted,
                )
                .await?
            {
                if data.error_code == ErrorCode::OffsetOutOfRange.code() {
                    break;
                }

                for batch in Batches::new(&self.topic.bytes_of(&data)?) {
                    let header = match batch {
                        Err(BatchError::Truncated { .. }) => break,
                        batch => *batch
                            .with_context(|| format!("cannot read {name}"))?
                            .header(),
                    };
                    if header.next_offset() <= scanned_to {
                        continue;
                    }

                    removed += (header.base_offset - scanned_to).max(0);
                    scanned_to = header.next_offset();

                    if header.producer_id == self.journal.notes().producer_id {
                        unconfirmed_count -= self.found(
                            partition,
                            &header,
                            std::mem::take(&mut removed),
                            unconfirmed_count,
                        )?;
                    } else {
                        self.shared = Some(partition);
                    }
                }
            }

            // A throttled or stalled broker returns no records, which says nothing about the
            // target.
            if scanned_to == before {
                return Err(RetriableError(format!(
                    "{name} returns no records at offset {scanned_to}"
                ))
                .into());
            } else if unconfirmed_count == 0 {
                break;
            }
        }

        // Unconfirmed records may have been at the offsets that no longer exist.
        let unknown = (removed + (range.end - scanned_to).max(0)).min(unconfirmed_count);
        if unknown > 0 && !self.writing.allows_gaps {
            let text = format!("{name} has already removed records that show how far the copy got");
            return Err(Failure::new(text)
                .advise("add --allow-gaps to count them as copied")
                .into());
        }

        self.assumed += unknown;
        if unknown > 0 {
            self.confirm_records(partition, 0, unknown, 0)
        } else {
            Ok(())
        }
    }

    /// Records one of this copy's batches found in the target, preceded by `removed` deleted
    /// offsets. Returns the number of records that it confirms.
    fn found(
        &mut self,
        partition: i32,
        header: &BatchHeader,
        removed: i64,
        unconfirmed_count: i64,
    ) -> anyhow::Result<i64> {
        let partition_state = self.journal.partition_state(partition);
        // The number of this copy's unconfirmed records before the batch. Sequence numbers wrap at
        // 31 bits.
        let ahead = i64::from(
            header
                .base_sequence
                .wrapping_sub(partition_state.sequence(0))
                & i32::MAX,
        );
        let skip = header.base_offset - partition_state.target_end - ahead;

        let count = header.count_from_offsets();
        if header.producer_epoch != self.epoch(partition)
            || ahead > removed
            || ahead + count > unconfirmed_count
        {
            let name = self.topic.partition(partition);
            let text = format!(
                "{name} has records of this copy at offset {} that its journal does not expect",
                header.base_offset
            );
            return Err(Failure::new(text)
                .advise(format!("use the latest journal, or {RESTART_ADVICE}"))
                .into());
        }

        if header.timestamp_type() == TimestampType::LogAppendTime {
            return Err(self.log_append_time_error(partition).into());
        }

        self.confirm_records(partition, 0, ahead, 0)?;
        self.confirm_records(partition, skip, count, header.size_bytes())?;
        Ok(ahead + count)
    }

    fn log_append_time_error(&self, partition: i32) -> Failure {
        Failure::new(format!(
            "{} overwrote record timestamps, because it now uses LogAppendTime",
            self.topic.partition(partition)
        ))
        .advise(RESTART_ADVICE)
    }

    fn epoch(&self, partition: i32) -> i16 {
        self.journal
            .notes()
            .producer_epoch
            .saturating_add(self.journal.partition_state(partition).epochs)
    }

    fn confirm_records(
        &mut self,
        partition: i32,
        skip: i64,
        count: i64,
        bytes: usize,
    ) -> anyhow::Result<()> {
        self.arrived = (self.arrived.0 + count as u64, self.arrived.1 + bytes as u64);
        self.journal
            .take(partition, JournalStep::Arrive { skip, count })
    }

    /// Writes one round of chunks, each starting at its partition's current position.
    pub(super) async fn write(&mut self, pieces: Vec<PartitionChunk>) -> anyhow::Result<()> {
        let mut queues = self.prepare(pieces)?;
        self.journal.sync()?;
        while !queues.is_empty() {
            self.send(&mut queues).await?;
            queues.retain(|_, queue| !queue.is_empty());
        }
        Ok(())
    }

    /// Assigns producer sequence numbers to the records of a round.
    fn prepare(&mut self, pieces: Vec<PartitionChunk>) -> anyhow::Result<Queues> {
        let mut queues = Queues::new();
        for piece in pieces {
            let partition = piece.partition;
            let packed = pack(&piece, self.writing.batch_limit())?;
            let partition_state = self.journal.partition_state(partition);
            // Unconfirmed records can be resent only if the source still has exactly those offsets.
            if clamp_ranges(&packed.offsets, 0..partition_state.read)
                != clamp_ranges(&partition_state.in_doubt, 0..piece.next)
            {
                self.diverged.insert(partition, partition_state.position());
                continue;
            }

            let unsent = partition_state.read..piece.next;
            for lost in clamp_ranges(&piece.lost, unsent.clone()) {
                self.journal.take(
                    partition,
                    JournalStep::Miss {
                        start: lost.start,
                        count: lost.end - lost.start,
                    },
                )?;
            }

            for offsets in clamp_ranges(&packed.offsets, unsent) {
                let skip = offsets.start - self.journal.partition_state(partition).read;
                self.journal.take(
                    partition,
                    JournalStep::Send {
                        skip,
                        count: offsets.end - offsets.start,
                    },
                )?;
            }

            if let skip @ 1.. = piece.next - self.journal.partition_state(partition).read {
                self.journal
                    .take(partition, JournalStep::Send { skip, count: 0 })?;
            }

            let mut queued_records = 0;
            for mut bytes in packed.batches {
                let mut batch = BatchViewMut::parse(&mut bytes)?;
                batch.set_base_offset(0);
                batch.set_partition_leader_epoch(NO_PARTITION_LEADER_EPOCH);
                let sequence = self
                    .journal
                    .partition_state(partition)
                    .sequence(queued_records);
                batch.set_producer_state(
                    self.journal.notes().producer_id,
                    self.epoch(partition),
                    sequence,
                    false,
                );

                let header = batch.header();
                queued_records += i64::from(header.record_count);
                queues
                    .entry(partition)
                    .or_default()
                    .push_back((header, bytes.into()));
            }
        }

        if self.diverged.is_empty() {
            Ok(queues)
        } else {
            Err(RetriableError("the source has changed".to_owned()).into())
        }
    }

    /// Sends the first batches of each queue, and waits for all responses.
    async fn send(&mut self, queues: &mut Queues) -> anyhow::Result<()> {
        // A request has at most one batch for each partition.
        // The key is the leader, and the batch's position in its partition's queue.
        let mut turns: BTreeMap<(i32, usize), Vec<RequestBatches>> = BTreeMap::new();
        for (&index, queue) in queues {
            let (leader, _) = self.topic.leader(index)?;
            // Pipeline only after the partition has acknowledged a batch in this attempt.
            let count = if self.acknowledged.contains(&index) {
                MAX_IN_FLIGHT_REQUESTS.min(queue.len())
            } else {
                1
            };

            for (turn, (header, bytes)) in queue.drain(..count).enumerate() {
                let needed = bytes.len() + BATCH_OVERHEAD_BYTES;
                let requests = turns.entry((leader, turn)).or_default();
                let mut request = requests
                    .pop_if(|last| last.size_bytes + needed <= self.writing.request_room())
                    .unwrap_or_default();

                request.size_bytes += needed;
                request.data.push(PartitionProduceData {
                    index,
                    records: Some(bytes.into()),
                    ..Default::default()
                });
                request.headers.push((index, header));
                requests.push(request);
            }
        }

        let mut requests = Vec::new();
        for ((leader, _), turn) in turns {
            requests.extend(turn.into_iter().map(|batches| (leader, batches)));
        }

        let cluster = self.topic.admin.cluster().clone();
        let timeout_ms = i32::try_from(cluster.request_timeout().as_millis()).unwrap_or(i32::MAX);
        let mut connections = BTreeMap::new();
        let mut pending = Vec::new();
        for (leader, batches) in requests {
            // Requests stay in order only if they use the same connection.
            if let Entry::Vacant(entry) = connections.entry(leader) {
                entry.insert(cluster.connection(leader, Use::General).await?);
            }

            let topic = TopicProduceData {
                name: self.topic.name.clone(),
                topic_id: self.topic.id,
                partition_data: batches.data,
                ..Default::default()
            };
            let request = ProduceRequest {
                transactional_id: None,
                acks: -1,
                timeout_ms,
                topic_data: vec![topic],
                ..Default::default()
            };

            let connection = &connections[&leader];
            let version = connection
                .version_up_to::<ProduceRequest>(self.topic.highest_version())
                .map_err(ClientError::from)?;
            pending.push((
                connection
                    .start_at(&request, version, self.topic.response_timeout(), true)
                    .map_err(ClientError::from)?,
                batches.headers,
            ));
        }

        for (pending, headers) in pending {
            let response = pending.answer().await.map_err(ClientError::from)?;
            let mut answers = response
                .responses
                .into_iter()
                .flat_map(|topic| topic.partition_responses)
                .map(|answer| (answer.index, answer))
                .collect::<BTreeMap<_, _>>();

            for (partition, header) in headers {
                self.handle_response(
                    answers
                        .remove(&partition)
                        .context("a broker's response is missing a partition")?,
                    &header,
                )?;
            }
        }

        Ok(())
    }

    /// Confirms the `sent` batch in the journal, or turns the response into an error.
    fn handle_response(
        &mut self,
        answer: PartitionProduceResponse,
        sent: &BatchHeader,
    ) -> anyhow::Result<()> {
        let partition = answer.index;
        let code = ErrorCode::from_code(answer.error_code);
        let partition_state = self.journal.partition_state(partition);
        if code != ErrorCode::None {
            let reason = answer
                .record_errors
                .into_iter()
                .find_map(|error| error.batch_index_error_message)
                .or(answer.error_message);
            let is_schema_error = reason
                .as_deref()
                .is_some_and(validation::is_validation_error);
            let error = ApiError::new(code, reason);
            let place = format!("cannot write to {}", self.topic.partition(partition));
            let advised = |advice: &str| {
                Failure::new(format!("{place}: {error}"))
                    .advise(format!("{advice}, and run this again"))
                    .into()
            };

            return Err(match code {
                // A batch that was not visible during recovery already has this sequence number.
                ErrorCode::OutOfOrderSequenceNumber | ErrorCode::DuplicateSequenceNumber => {
                    RetriableError(format!("{place}: {error}")).into()
                }
                // Before Kafka 2.5, a producer whose state has expired must restart at sequence 0.
                ErrorCode::UnknownProducerId => {
                    self.diverged.insert(partition, partition_state.position());
                    RetriableError(format!("{place}: {error}")).into()
                }
                ErrorCode::InvalidTimestamp => advised(
                    "raise the target's message.timestamp.before.max.ms or \
                     message.timestamp.after.max.ms",
                ),
                ErrorCode::MessageTooLarge => advised("raise its max.message.bytes"),
                ErrorCode::InvalidRecord if is_schema_error => {
                    advised("disable the target's schema validation for the copy")
                }
                ErrorCode::InvalidRecord => advised(
                    "if these records have no key, copy them to a topic that is not compacted",
                ),
                _ => anyhow::Error::new(ClientError::from(error)).context(place),
            });
        }

        // For a duplicate batch, Apache Kafka returns the original batch's timestamp.
        if ![NO_TIMESTAMP, sent.max_timestamp].contains(&answer.log_append_time_ms) {
            return Err(self.log_append_time_error(partition).into());
        }

        let foreign_offsets = answer.base_offset - partition_state.target_end;
        let begins_epoch = partition_state.epochs > 0 && partition_state.arrived == 0;
        if foreign_offsets < 0 || (foreign_offsets > 0 && (!self.writing.appends || begins_epoch)) {
            // Recovery will determine which producer wrote the records before this batch.
            return Err(RetriableError(format!(
                "{} has stored a batch at an unexpected offset",
                self.topic.partition(partition)
            ))
            .into());
        }

        self.acknowledged.insert(partition);
        self.confirm_records(
            partition,
            foreign_offsets,
            sent.record_count.into(),
            sent.size_bytes(),
        )
    }
}
