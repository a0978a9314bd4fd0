//! Reads a few records from many partitions, within limits of time and bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::fetch_request::FetchPartition;
use ottla_wire::protocol::records::Records;
use tokio::time::Instant;

use super::fetcher::Fetcher;
use super::position::{NextRecord, Position, UnreadRecord};
use crate::admin::IsolationLevel;
use crate::consumer::ConsumerRecord;
use crate::consumer::fetched::{CompletedFetch, ReadOptions};

/// The size of a partition's first fetch, which is the default `batch.size` of Java's producer.
const FIRST_FETCH_BYTES: i32 = 16 << 10;
const MAX_FETCH_BYTES: i32 = 1 << 20;

/// Gets a record and its producer id, and returns the offset at which the scan continues.
type RecordVisitor<'a> =
    dyn FnMut(&TopicPartition, &ConsumerRecord, Option<i64>) -> i64 + Send + 'a;

/// Positions whose next records are wanted.
type Positions<'a> = [(&'a TopicPartition, &'a mut Position)];

pub struct Scanner<'a> {
    fetcher: &'a dyn Fetcher,
    deadline: Instant,
    bytes_left: usize,
    /// Topics without read permission. They are not retried, because brokers log every denial.
    pub denied: &'a mut BTreeSet<String>,
}

impl<'a> Scanner<'a> {
    /// The limits apply to all scans together. The last round of fetches may exceed `max_bytes`.
    pub fn new(
        fetcher: &'a dyn Fetcher,
        timeout: Duration,
        max_bytes: usize,
        denied: &'a mut BTreeSet<String>,
    ) -> Scanner<'a> {
        Scanner {
            fetcher,
            deadline: Instant::now() + timeout,
            bytes_left: max_bytes,
            denied,
        }
    }

    /// Visits the records in these ranges. Returns the partitions whose scan is complete.
    pub async fn scan(
        &mut self,
        ranges: BTreeMap<TopicPartition, Range<i64>>,
        isolation_level: IsolationLevel,
        visit: &mut RecordVisitor<'_>,
    ) -> BTreeSet<TopicPartition> {
        let allowed = ranges
            .into_iter()
            .filter(|(partition, _)| !self.denied.contains(&partition.topic));
        // For each partition: the range that is left, and the size of its next fetch.
        let mut pending = allowed
            .map(|(partition, range)| (partition, (range, FIRST_FETCH_BYTES)))
            .collect::<BTreeMap<_, _>>();
        let mut complete = BTreeSet::new();

        while !pending.is_empty() && self.bytes_left > 0 && Instant::now() < self.deadline {
            let mut wanted = Vec::new();
            for (partition, (range, max_bytes)) in &pending {
                let fetch_offset = range.start;
                let partition_max_bytes = *max_bytes;
                let fetch = FetchPartition {
                    partition: partition.partition,
                    fetch_offset,
                    partition_max_bytes,
                    ..Default::default()
                };
                wanted.push((partition.topic.clone(), fetch));
            }

            // A partition without a response, or with an error, is not requested again.
            let mut requested = std::mem::take(&mut pending);
            let mut has_progress = false;
            for topic in self
                .fetcher
                .fetch(wanted, isolation_level, self.deadline)
                .await
            {
                for data in topic.partitions {
                    let partition = TopicPartition::new(&topic.topic, data.partition_index);
                    if data.error_code == ErrorCode::TopicAuthorizationFailed.code() {
                        self.denied.insert(topic.topic.clone());
                    }

                    let Some((range, max_bytes)) = requested
                        .remove(&partition)
                        .filter(|_| data.error_code == 0)
                    else {
                        continue;
                    };

                    let bytes = data
                        .records
                        .as_ref()
                        .and_then(Records::as_bytes)
                        .cloned()
                        .unwrap_or_default();
                    self.bytes_left = self.bytes_left.saturating_sub(bytes.len());

                    let aborted = data.aborted_transactions.unwrap_or_default();
                    let reading = ReadOptions {
                        isolation_level,
                        check_crcs: true,
                    };

                    let mut fetched = CompletedFetch::new(
                        partition.clone(),
                        0,
                        range.start,
                        bytes,
                        aborted,
                        reading,
                    );
                    let Some(next) = visit_records(&partition, &mut fetched, &range, visit) else {
                        continue;
                    };

                    has_progress |= next > range.start;
                    if next >= range.end {
                        complete.insert(partition);
                    } else {
                        // Grow the fetch size, unless the scan skips far past the fetched data.
                        let (reached, _) = fetched.position();
                        let factor = if next - reached <= (reached - range.start).saturating_mul(4)
                        {
                            4
                        } else {
                            1
                        };
                        pending.insert(
                            partition,
                            (next..range.end, MAX_FETCH_BYTES.min(max_bytes * factor)),
                        );
                    }
                }
            }

            if !has_progress {
                break;
            }
        }

        complete
    }

    /// Looks up the next records that are still unknown, as far as the limits allow.
    pub async fn find_next_records(&mut self, positions: &mut Positions<'_>) {
        // The first pass detects blocked groups, and the second reads the blocking records.
        for isolation in [
            IsolationLevel::ReadCommitted,
            IsolationLevel::ReadUncommitted,
        ] {
            // For each partition: the offsets to search from, each with the indexes of its
            // positions.
            let mut searches = BTreeMap::<TopicPartition, BTreeMap<i64, Vec<usize>>>::new();
            let mut ranges = BTreeMap::<TopicPartition, Range<i64>>::new();
            for (index, (partition, position)) in positions.iter().enumerate() {
                let Some(range) = range_to_search(position, isolation) else {
                    continue;
                };
                searches
                    .entry((*partition).clone())
                    .or_default()
                    .entry(range.start)
                    .or_default()
                    .push(index);
                let whole = ranges.entry((*partition).clone()).or_insert(range.clone());
                whole.start = whole.start.min(range.start);
            }

            // Resolves the searches that the record satisfies, and returns the next offset wanted.
            let mut visit =
                |partition: &TopicPartition, record: &ConsumerRecord, producer_id: Option<i64>| {
                    let Some(searches) = searches.get_mut(partition) else {
                        return i64::MAX;
                    };

                    let found = UnreadRecord::new(record, producer_id);
                    while let Some(search) = searches
                        .first_entry()
                        .filter(|search| *search.key() <= record.offset)
                    {
                        for index in search.remove() {
                            let position = &mut *positions[index].1;
                            position.next = if position.is_blocked() {
                                NextRecord::Blocked(Some(found))
                            } else {
                                NextRecord::Readable(found)
                            };
                        }
                    }

                    searches
                        .first_key_value()
                        .map_or(i64::MAX, |(offset, _)| *offset)
                };

            // A search that is still open after a complete scan has no record left to read.
            for partition in self.scan(ranges, isolation, &mut visit).await {
                for index in searches
                    .remove(&partition)
                    .unwrap_or_default()
                    .into_values()
                    .flatten()
                {
                    positions[index].1.next = positions[index].1.at_readable_end(None);
                }
            }
        }
    }
}

fn range_to_search(position: &Position, isolation: IsolationLevel) -> Option<Range<i64>> {
    let is_read_committed = isolation == IsolationLevel::ReadCommitted;
    match position.next {
        NextRecord::Unknown if position.is_read_committed() == is_read_committed => {
            Some(position.first_unread()?..position.readable_end()?)
        }
        NextRecord::Blocked(None) if !is_read_committed => {
            Some(position.readable_end()?..position.log.end?)
        }
        _ => None,
    }
}

/// Returns the offset at which the scan continues, or `None` if a batch is corrupt.
fn visit_records(
    partition: &TopicPartition,
    fetched: &mut CompletedFetch,
    range: &Range<i64>,
    visit: &mut RecordVisitor<'_>,
) -> Option<i64> {
    let mut next = range.start;
    while next < range.end {
        let Some(record) = fetched.next().ok()? else {
            break;
        };
        if (next..range.end).contains(&record.offset) {
            next = visit(partition, &record, fetched.producer_id());
        }
    }
    Some(next.max(fetched.position().0))
}
