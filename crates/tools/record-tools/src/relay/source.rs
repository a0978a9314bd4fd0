//! Reads a topic or archive in rounds, up to the end offsets fixed during planning.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::Context;
use ottla_cli::exit::Failure;
use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::{ApiError, FetchOrder};
use ottla_wire::protocol::error_code::ErrorCode;

use super::archive::Archive;
use super::description::Description;
use super::select::{PartitionChunk, select_committed};
use super::topic::{RetriableError, Topic};

enum Origin {
    Topic(Topic),
    File(Archive),
}

pub struct Source {
    origin: Origin,
    /// The offsets of each partition that are still to be read.
    unread: Vec<Range<i64>>,
    order: FetchOrder<i32>,
    allows_gaps: bool,
    /// The offsets that the source had deleted before they were read, by partition.
    pub gaps: BTreeMap<i32, Range<i64>>,
}

pub fn deleted_offsets_error(partition: i32, offsets: &Range<i64>) -> Failure {
    let first = offsets.start;
    let last = offsets.end - 1;
    Failure::new(format!(
        "the source no longer has offsets {first} to {last} of partition {partition}, which were \
         not copied yet"
    ))
    .advise("add --allow-gaps to continue without them")
}

impl Source {
    pub fn from_topic(topic: Topic, description: &Description, allows_gaps: bool) -> Source {
        Source::new(Origin::Topic(topic), description, allows_gaps)
    }

    pub fn from_file(archive: Archive, description: &Description, allows_gaps: bool) -> Source {
        Source::new(Origin::File(archive), description, allows_gaps)
    }

    fn new(origin: Origin, description: &Description, allows_gaps: bool) -> Source {
        let unread = description
            .partitions
            .iter()
            .map(|extent| extent.start..extent.end)
            .collect();
        Source {
            origin,
            unread,
            order: FetchOrder::default(),
            allows_gaps,
            gaps: BTreeMap::new(),
        }
    }

    /// Returns the topic, unless the source is a file.
    pub(super) fn topic(&self) -> Option<&Topic> {
        if let Origin::Topic(topic) = &self.origin {
            Some(topic)
        } else {
            None
        }
    }

    /// Sets the offset range left to read for each partition.
    pub(super) fn set_unread(&mut self, unread: Vec<Range<i64>>) {
        self.unread = unread;
        if let Origin::File(archive) = &mut self.origin {
            archive.rewind();
        }
    }

    /// Returns the next offset to read for each partition.
    pub(super) fn positions(&self) -> Vec<i64> {
        self.unread.iter().map(|unread| unread.start).collect()
    }

    pub(super) fn skip_partition(&mut self, partition: i32) {
        let unread = &mut self.unread[partition as usize];
        unread.start = unread.end;
    }

    /// Returns the number of offsets between `positions` and the end offsets.
    pub(super) fn count_remaining(&self, positions: &[i64]) -> u64 {
        self.unread
            .iter()
            .zip(positions)
            .map(|(unread, position)| (unread.end - position).max(0) as u64)
            .fold(0, u64::saturating_add)
    }

    pub(super) async fn seek(&mut self, positions: &[i64]) -> anyhow::Result<()> {
        self.unread
            .iter_mut()
            .zip(positions)
            .for_each(|(unread, position)| unread.start = *position);
        match &mut self.origin {
            Origin::Topic(topic) => topic.refresh().await,
            Origin::File(archive) => {
                archive.rewind();
                Ok(())
            }
        }
    }

    /// Reads the next round: at most one chunk per partition. Empty when done.
    pub(super) async fn next(&mut self) -> anyhow::Result<Vec<PartitionChunk>> {
        let topic = match &mut self.origin {
            Origin::Topic(topic) => &*topic,
            Origin::File(archive) => return archive.next(&mut self.unread),
        };
        let mut wanted: Vec<(i32, i64)> = (0..)
            .zip(&self.unread)
            .filter(|(_, range)| !range.is_empty())
            .map(|(at, range)| (at, range.start))
            .collect();
        self.order.arrange(&mut wanted, |(partition, _)| partition);

        let Some(&(first, offset)) = wanted.first() else {
            return Ok(Vec::new());
        };

        let mut pieces = Vec::new();
        let mut log_starts = Vec::new();
        for data in topic.fetch(&wanted, IsolationLevel::ReadCommitted).await? {
            let partition = data.partition_index;
            let unread = self
                .unread
                .get_mut(partition as usize)
                .context("a broker returned a partition that was not requested")?;

            // The code is retriable, but a broker sends it only when it has no good copy.
            if data.error_code == ErrorCode::CorruptMessage.code() {
                let error =
                    ApiError::damaged_batch(&topic.partition(partition), Some(unread.start));
                return Err(Failure::new(error.to_string()).with_code(error.code).into());
            }

            let piece = if data.error_code == ErrorCode::OffsetOutOfRange.code() {
                if log_starts.is_empty() {
                    log_starts = topic
                        .list(OffsetSpec::Earliest, IsolationLevel::ReadUncommitted)
                        .await?;
                }

                let lost = unread.start
                    ..log_starts
                        .get(partition as usize)
                        .map_or(0, |start| start.offset)
                        .min(unread.end);

                if lost.is_empty() {
                    return Err(RetriableError(format!(
                        "{} ends before offset {}",
                        topic.partition(partition),
                        unread.start
                    ))
                    .into());
                } else if !self.allows_gaps {
                    return Err(deleted_offsets_error(partition, &lost).into());
                }

                self.gaps
                    .entry(partition)
                    .or_insert_with(|| lost.clone())
                    .end = lost.end;
                let mut piece = PartitionChunk::empty(partition, lost.end);
                piece.lost.push(lost);
                piece
            } else {
                let aborted = data.aborted_transactions.clone().unwrap_or_default();
                select_committed(partition, &topic.bytes_of(&data)?, aborted, unread.clone())
                    .with_context(|| {
                        format!(
                            "{} is damaged after offset {}",
                            topic.partition(partition),
                            unread.start
                        )
                    })?
            };

            if piece.next > unread.start {
                unread.start = piece.next;
                self.order.move_to_end(&partition);
                pieces.push(piece);
            }
        }

        if pieces.is_empty() {
            // An empty fetch is not the end: quotas, remote storage or a new leader can cause it.
            return Err(RetriableError(format!(
                "{} returns no records at offset {offset}",
                topic.partition(first)
            ))
            .into());
        }

        Ok(pieces)
    }
}
