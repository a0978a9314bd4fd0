//! `--tail N` prints the newest N records across all partitions, ordered by timestamp.
//!
//! The newest N records may all be in one partition, so N records are read from each. Offsets have
//! gaps where transactions ended and where a topic was compacted. If a partition returns too few
//! records for this reason, reading starts again from an earlier offset.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client_core::consumer::{Consumer, ConsumerRecord};
use ottla_operations::scan::Newest;
use ottla_wire::common::topic_partition::TopicPartition;

use super::decoding::RecordDecoder;
use super::filter::Filter;
use super::format_error::with_record_position;
use super::outcome::EndReason;
use super::partitions::offsets_known_before_time;
use super::progress::Progress;
use super::search::Search;
use crate::to_print::PrintableRecord;

/// The factor by which the scanned offset range grows on each pass.
pub(super) const GROWTH_FACTOR: i64 = 8;
/// How often to check for the end, since the last offset may not be a data record.
const END_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The first offset of a partition, and the offset after its last record.
#[derive(Clone, Copy, Debug)]
pub(super) struct OffsetBounds {
    pub(super) beginning: i64,
    pub(super) end: i64,
}

/// The filters that a record must pass to count towards `--tail`.
pub(super) struct TailFilter<'a> {
    pub(super) filter: &'a Filter,
    pub(super) decoding: Option<&'a mut RecordDecoder>,
    pub(super) search: &'a mut Search,
    pub(super) progress: &'a mut Progress,
    pub(super) skips_errors: bool,
}

impl TailFilter<'_> {
    pub(super) async fn passes(&mut self, record: &PrintableRecord<'_>) -> anyhow::Result<bool> {
        self.progress.scan();
        if let Some(decoding) = &mut self.search.decoding {
            decoding.fetch_and_decode(record).await?;
        }

        let is_found = match self.search.passes(record).transpose() {
            Ok(is_found) => is_found == Some(true),
            // Keep the record: printing will report and skip it like any other unprintable one.
            Err(_) if self.skips_errors => true,
            Err(error) => return Err(with_record_position(record, error)),
        };

        if !is_found {
            return Ok(false);
        }
        RecordDecoder::matches_filter(self.decoding.as_deref_mut(), self.filter, record).await
    }
}

/// Returns the last `count` records of these partitions that pass the filter. Afterwards the
/// consumer is still assigned to the partitions, at unspecified positions.
pub(super) async fn last_records(
    consumer: &Consumer,
    partitions: &BTreeMap<TopicPartition, OffsetBounds>,
    count: usize,
    mut filter: TailFilter<'_>,
) -> Result<Vec<ConsumerRecord>, EndReason> {
    let mut window = i64::try_from(count).unwrap_or(i64::MAX);
    loop {
        let ranges = partitions.iter().map(|(partition, bounds)| {
            let start = bounds.end.saturating_sub(window).max(bounds.beginning);
            (partition.clone(), ScanRange::new(start, bounds.end))
        });
        let mut pass = ScanPass {
            ranges: ranges.collect(),
            newest: Newest::new(count),
        };
        filter.search.restart();
        pass.read(consumer, &mut filter).await?;

        // A partition needs a larger window if it gave too few records and has earlier ones.
        let may_have_more = |(partition, range): (&TopicPartition, &ScanRange)| {
            let beginning = partitions
                .get(partition)
                .map_or(0, |bounds| bounds.beginning);
            range.records < count && range.start > beginning
        };
        if !pass.ranges.iter().any(may_have_more) {
            return Ok(pass.newest.into_records());
        }

        window = window.saturating_mul(GROWTH_FACTOR);
    }
}

/// Caps each end offset at the first record whose timestamp is at least `to`.
pub(super) async fn clamp_ends_to_time(
    consumer: &Consumer,
    ends: &mut BTreeMap<TopicPartition, i64>,
    to: i64,
) -> Result<(), EndReason> {
    let mut unsure = offsets_known_before_time(consumer, ends, Some(to)).await?;
    // The caller reports the partitions whose end is unknown.
    ends.retain(|partition, _| unsure.contains_key(partition));
    unsure.retain(|partition, offset| *offset < ends[partition]);

    // The broker's lookup gives only a lower bound, so read on from there.
    consumer.assign(unsure.keys().cloned());
    for (partition, offset) in &unsure {
        consumer.seek(partition, *offset)?;
    }

    while !unsure.is_empty() {
        let records = consumer.poll(END_CHECK_INTERVAL).await?;
        for record in records.into_iter().filter(|record| record.timestamp >= to) {
            ends.entry(TopicPartition::new(&*record.topic, record.partition))
                .and_modify(|end| *end = record.offset.min(*end));
        }

        for partition in consumer.assignment() {
            if consumer.position(&partition).await? >= ends[&partition] {
                unsure.remove(&partition);
            }
        }
        consumer.assign(unsure.keys().cloned());
    }
    Ok(())
}

/// The range of offsets that one pass reads from a partition.
struct ScanRange {
    start: i64,
    end: i64,
    records: usize,
    is_read: bool,
}

impl ScanRange {
    fn new(start: i64, end: i64) -> ScanRange {
        ScanRange {
            start,
            end,
            records: 0,
            is_read: start >= end,
        }
    }
}

/// Reads each range once and keeps the newest records.
struct ScanPass {
    ranges: BTreeMap<TopicPartition, ScanRange>,
    newest: Newest,
}

impl ScanPass {
    /// Reads every range to its end, and collects the newest records that pass the filter.
    async fn read(
        &mut self,
        consumer: &Consumer,
        filter: &mut TailFilter<'_>,
    ) -> Result<(), EndReason> {
        consumer.assign(self.ranges.keys().cloned());
        for (partition, range) in &self.ranges {
            consumer.seek(partition, range.start)?;
        }

        while self.ranges.values().any(|range| !range.is_read) {
            for record in consumer.poll(END_CHECK_INTERVAL).await? {
                let partition = TopicPartition::new(&*record.topic, record.partition);
                let is_within = self
                    .ranges
                    .get(&partition)
                    .is_some_and(|range| record.offset < range.end);
                let is_wanted = is_within && filter.passes(&PrintableRecord::from(&record)).await?;
                self.add(record, is_wanted);
            }
            filter.progress.add(0, 0);

            let unread = self.ranges.iter_mut().filter(|(_, range)| !range.is_read);
            for (partition, range) in unread {
                // A position that is not known yet is checked again next time.
                if let Ok(position) =
                    tokio::time::timeout(Duration::ZERO, consumer.position(partition)).await
                {
                    range.is_read = position? >= range.end;
                }
            }
        }
        Ok(())
    }

    /// Keeps a wanted record if it is among the newest `count` so far.
    fn add(&mut self, record: ConsumerRecord, is_wanted: bool) {
        let partition = TopicPartition::new(&*record.topic, record.partition);
        let Some(range) = self
            .ranges
            .get_mut(&partition)
            .filter(|range| record.offset < range.end)
        else {
            return;
        };

        range.records += usize::from(is_wanted);
        self.newest.add(record, is_wanted);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client_core::consumer::TimestampType;

    fn record(partition: i32, offset: i64, timestamp: i64) -> ConsumerRecord {
        ConsumerRecord {
            topic: "t".into(),
            partition,
            offset,
            leader_epoch: None,
            timestamp,
            timestamp_type: TimestampType::CreateTime,
            key: None,
            value: None,
            headers: Vec::new(),
        }
    }

    #[test]
    fn tail_keeps_the_newest_records_in_partition_order() {
        let ranges =
            [0, 1].map(|partition| (TopicPartition::new("t", partition), ScanRange::new(0, 10)));
        let mut pass = ScanPass {
            ranges: BTreeMap::from(ranges),
            newest: Newest::new(4),
        };

        // Partition 0's third record has an old timestamp, but must still sort in offset order.
        for (partition, offset, timestamp) in [
            (0, 0, 100),
            (0, 1, 500),
            (0, 2, 3),
            (1, 0, 200),
            (1, 1, 400),
            (1, 2, 600),
            (1, 3, 700),
            (1, 10, 900),
        ] {
            pass.add(record(partition, offset, timestamp), timestamp != 700);
        }

        let kept = pass
            .newest
            .into_records()
            .into_iter()
            .map(|record| (record.partition, record.offset));
        assert_eq!(kept.collect::<Vec<_>>(), [(1, 1), (0, 1), (0, 2), (1, 2)]);
    }
}
