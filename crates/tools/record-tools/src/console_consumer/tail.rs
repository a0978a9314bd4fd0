//! `--tail N` prints the newest N records across all partitions, ordered by timestamp.
//!
//! The newest N records may all be in one partition, so N records are read from each. Offsets have
//! gaps where transactions ended and where a topic was compacted. If a partition returns too few
//! records for this reason, reading starts again from an earlier offset.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use ottla_client_core::consumer::{Consumer, ConsumerRecord};
use ottla_operations::scan::Newest;
use ottla_wire::common::topic_partition::TopicPartition;

use super::decoding::RecordDecoder;
use super::filter::Filter;
use super::format_error::with_record_position;
use super::outcome::EndReason;
use super::partitions::known_position;
use super::progress::Progress;
use super::request::ConsumerRequest;
use super::search::Search;
use crate::to_print::PrintableRecord;

/// The factor by which the scanned offset range grows on each pass.
pub(super) const GROWTH_FACTOR: i64 = 8;
/// How often to check for the end, since the last offset may not be a data record.
const END_CHECK_INTERVAL: Duration = Duration::from_millis(50);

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

/// The last offsets of a partition, which one pass reads.
struct Window {
    end: i64,
    /// Whether the partition has offsets before these.
    has_earlier: bool,
    matches: usize,
    is_read: bool,
}

/// Returns the last `count` records of these partitions that pass the filter. Afterwards the
/// consumer is still assigned to the partitions, at unspecified positions.
pub(super) async fn last_records(
    consumer: &Consumer,
    request: &ConsumerRequest,
    partitions: &BTreeMap<TopicPartition, Range<i64>>,
    count: usize,
    mut filter: TailFilter<'_>,
) -> Result<Vec<ConsumerRecord>, EndReason> {
    let mut size = i64::try_from(count).unwrap_or(i64::MAX);
    loop {
        consumer.assign(partitions.keys().cloned());
        let mut windows = BTreeMap::new();
        for (partition, offsets) in partitions {
            let start = offsets.end.saturating_sub(size).max(offsets.start);
            consumer.seek(partition, start)?;
            let window = Window {
                end: offsets.end,
                has_earlier: start > offsets.start,
                matches: 0,
                is_read: start >= offsets.end,
            };
            windows.insert(partition.clone(), window);
        }

        filter.search.restart();
        let mut newest = Newest::new(count);
        while windows.values().any(|window| !window.is_read) {
            for record in consumer.poll(END_CHECK_INTERVAL).await? {
                let partition = TopicPartition::new(&*record.topic, record.partition);
                if let Some(window) = windows.get_mut(&partition)
                    && record.offset < window.end
                    && !request.is_too_new(record.timestamp)
                {
                    let is_wanted = filter.passes(&PrintableRecord::from(&record)).await?;
                    window.matches += usize::from(is_wanted);
                    newest.add(record, is_wanted);
                }
            }
            filter.progress.add(0, 0);

            for (partition, window) in windows.iter_mut().filter(|(_, window)| !window.is_read) {
                // A position that is not known yet is checked again next time.
                let position = known_position(consumer, partition).await?;
                window.is_read = position.is_some_and(|position| position >= window.end);
            }
        }

        let is_too_small = |window: &Window| window.matches < count && window.has_earlier;
        if !windows.values().any(is_too_small) {
            return Ok(newest.into_records());
        }
        size = size.saturating_mul(GROWTH_FACTOR);
    }
}
