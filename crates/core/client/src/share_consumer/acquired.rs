//! Iterates over the records that a ShareFetch response acquired in one partition.
//!
//! A broker sends whole batches and says which offsets in them it has acquired for this consumer.
//! An acquired offset without a record is a gap, which is acknowledged too, because the partition's
//! start offset does not move past it otherwise.
//! Source: `ShareCompletedFetch`.

use std::collections::VecDeque;

use ottla_wire::protocol::batch::BatchError;
use ottla_wire::protocol::messages::share_fetch_response::AcquiredRecords;

use super::ShareRecord;
use super::in_flight::PartitionAndBroker;
use crate::consumer::ConsumerRecord;
use crate::consumer::fetched::CompletedFetch;

pub(super) struct AcquiredRecordIter {
    pub(super) origin: PartitionAndBroker,
    fetched: CompletedFetch,
    /// Sorted, disjoint ranges: first offset, last offset and delivery count.
    ranges: VecDeque<(i64, i64, i16)>,
    /// The look-ahead record.
    next: Option<ConsumerRecord>,
    /// An item that was put back, to be returned next.
    again: Option<AcquiredItem>,
}

#[derive(Debug)]
pub(super) enum AcquiredItem {
    Record(ShareRecord),
    /// Offsets without records: the first and the last.
    Gap(i64, i64),
    /// Offsets whose records cannot be read.
    Broken(i64, i64, BatchError),
}

impl AcquiredRecordIter {
    pub(super) fn new(
        origin: PartitionAndBroker,
        fetched: CompletedFetch,
        mut acquired: Vec<AcquiredRecords>,
    ) -> AcquiredRecordIter {
        acquired.sort_by_key(|range| range.first_offset);
        // Trim overlaps, so that the ranges are disjoint and ascending.
        let mut ranges = VecDeque::new();
        let mut end = 0;
        for range in acquired {
            let last = range.last_offset.min(i64::MAX - 1);
            let first = range.first_offset.max(end);
            if first <= last {
                ranges.push_back((first, last, range.delivery_count));
                end = last + 1;
            }
        }
        AcquiredRecordIter {
            origin,
            fetched,
            ranges,
            next: None,
            again: None,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.ranges.is_empty() && self.again.is_none()
    }

    /// Returns whether the next record begins a batch.
    pub(super) fn is_between_batches(&self) -> bool {
        self.next.is_none() && self.fetched.is_between_batches()
    }

    pub(super) fn put_back(&mut self, item: AcquiredItem) {
        self.again = Some(item);
    }

    /// Removes and returns the first range's offsets up to `last`, which must not precede it.
    fn take_to(&mut self, last: i64) -> Option<(i64, i64, i16)> {
        let range = self.ranges.front_mut()?;
        let (first, end, delivery_count) = *range;
        let last = last.min(end);
        if last == end {
            self.ranges.pop_front();
        } else {
            range.0 = last + 1;
        }
        Some((first, last, delivery_count))
    }

    /// Returns the next acquired item, or `None` at the end.
    pub(super) fn next(&mut self) -> Option<AcquiredItem> {
        if let Some(item) = self.again.take() {
            return Some(item);
        }

        loop {
            let (first, _, _) = *self.ranges.front()?;
            let record = match self.next.take() {
                Some(record) => Ok(Some(record)),
                None => self.fetched.next(),
            };

            match record {
                // The record is in a fetched batch, but was not acquired.
                Ok(Some(record)) if record.offset < first => {}
                Ok(Some(record)) if record.offset == first => {
                    let (_, _, delivery_count) = self.take_to(first)?;
                    return Some(AcquiredItem::Record(ShareRecord {
                        record,
                        delivery_count,
                    }));
                }
                // The acquired offsets before this record have no records.
                Ok(Some(record)) => {
                    let before = record.offset - 1;
                    self.next = Some(record);
                    return self
                        .take_to(before)
                        .map(|(first, last, _)| AcquiredItem::Gap(first, last));
                }
                Ok(None) => {
                    return self
                        .take_to(i64::MAX)
                        .map(|(first, last, _)| AcquiredItem::Gap(first, last));
                }
                Err(error) => {
                    // If the batch header is corrupt too, treat all remaining offsets as corrupt.
                    let end = self.fetched.skip_batch().unwrap_or(i64::MAX);
                    if end > first {
                        return self
                            .take_to(end - 1)
                            .map(|(first, last, _)| AcquiredItem::Broken(first, last, error));
                    }
                }
            }
        }
    }
}
