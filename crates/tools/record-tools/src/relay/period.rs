//! Restricts a copy to a time range.
//!
//! Invariant: a time maps to each partition's first committed record at or after it. Copies thus
//! have no holes, and adjacent periods cover each record once, even with unordered timestamps.

use std::ops::Range;

use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_wire::protocol::batch::{BatchError, BatchView, DecompressionLimits};

use super::description::{Description, PartitionRange};
use super::select::PartitionChunk;
use super::source::Source;
use super::topic::RetryBackoff;

/// A time range in non-negative Unix milliseconds. `to` is exclusive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Period {
    pub from: Option<i64>,
    pub to: Option<i64>,
}

impl Period {
    /// Restricts a source and its description to the period. Returns how many in-range records are
    /// excluded by out-of-order timestamps, checking only one round past the end.
    pub async fn narrow(
        &self,
        source: &mut Source,
        description: &mut Description,
    ) -> anyhow::Result<u64> {
        let whole: Vec<Range<i64>> = description
            .partitions
            .iter()
            .map(|extent| extent.start..extent.end)
            .collect();
        let mut narrow = whole.clone();

        if let Some(from) = self.from {
            let starts = offsets_for_time(source, &whole, from).await?;
            narrow
                .iter_mut()
                .zip(starts)
                .for_each(|(range, start)| range.start = start);
            description.oldest_ms = description.oldest_ms.map(|oldest| oldest.max(from));
        }

        let mut late = 0;
        if let Some(to) = self.to {
            let ends = offsets_for_time(source, &narrow, to).await?;
            narrow
                .iter_mut()
                .zip(ends)
                .for_each(|(range, end)| range.end = end);
            let rest = narrow
                .iter()
                .zip(&whole)
                .map(|(narrow, whole)| narrow.end..whole.end)
                .collect();
            late = count_in_time_range(source, rest, self.from.unwrap_or(0)..to).await?;
        }

        for (partition, (extent, range)) in
            (0..).zip(description.partitions.iter_mut().zip(&narrow))
        {
            let fraction_kept =
                (range.end - range.start) as f64 / (extent.end - extent.start).max(1) as f64;
            *extent = PartitionRange {
                start: range.start,
                end: range.end,
                bytes: extent
                    .bytes
                    .map(|bytes| (bytes as f64 * fraction_kept) as u64),
            };
            if let Some(gaps) = description.gaps.get_mut(&partition) {
                gaps.iter_mut()
                    .for_each(|gap| *gap = gap.start.max(range.start)..gap.end.min(range.end));
                gaps.retain(|gap| !gap.is_empty());
            }
        }

        source.set_unread(narrow);
        Ok(late)
    }
}

/// Returns the first offset at or after `time` in each range, or its end if there is none.
async fn offsets_for_time(
    source: &mut Source,
    ranges: &[Range<i64>],
    time: i64,
) -> anyhow::Result<Vec<i64>> {
    let mut scan_starts: Vec<i64> = ranges.iter().map(|range| range.start).collect();
    if let Some(topic) = source.topic() {
        // Use ListOffsets only as a starting point: it may return an aborted record or a
        // transaction marker, which carries the commit time.
        let listed = topic
            .list(OffsetSpec::Timestamp(time), IsolationLevel::ReadCommitted)
            .await?;
        let within = |range: &Range<i64>, offset: i64| {
            if offset < 0 {
                range.end
            } else {
                offset.clamp(range.start, range.end)
            }
        };

        scan_starts = ranges
            .iter()
            .zip(listed)
            .map(|(range, listed)| within(range, listed.offset))
            .collect();
    }

    let mut found: Vec<Option<i64>> = vec![None; ranges.len()];
    let mut reader = Reader::new(
        source,
        scan_starts
            .into_iter()
            .zip(ranges)
            .map(|(place, range)| place..range.end)
            .collect(),
    );

    loop {
        let round = reader.next().await?;
        if round.is_empty() {
            return Ok(ranges
                .iter()
                .zip(found)
                .map(|(range, first)| first.unwrap_or(range.end))
                .collect());
        }

        for piece in round {
            let first = &mut found[piece.partition as usize];
            for batch in &piece.batches {
                if first.is_none() && BatchView::parse(batch)?.header().max_timestamp >= time {
                    visit_times(batch, &mut |offset, timestamp| {
                        *first = first.or((timestamp >= time).then_some(offset))
                    })?;
                }
            }
            if first.is_some() {
                reader.source.skip_partition(piece.partition);
            }
        }
    }
}

/// Reads parts of a source before the copy starts, retrying transient errors.
struct Reader<'a> {
    source: &'a mut Source,
    backoff: Option<RetryBackoff>,
    /// Whether leaders must be looked up before reading: initially and after an error.
    must_seek: bool,
}

impl Reader<'_> {
    fn new(source: &mut Source, offsets: Vec<Range<i64>>) -> Reader<'_> {
        source.set_unread(offsets);
        Reader {
            backoff: source.topic().map(RetryBackoff::new),
            source,
            must_seek: true,
        }
    }

    /// Returns the next round of chunks. With a backoff, it retries a failed read from the same
    /// positions.
    async fn next(&mut self) -> anyhow::Result<Vec<PartitionChunk>> {
        let positions = self.source.positions();
        loop {
            let attempt = async {
                if std::mem::take(&mut self.must_seek) {
                    self.source.seek(&positions).await?;
                }
                self.source.next().await
            };

            match (attempt.await, &mut self.backoff) {
                (Err(error), Some(backoff)) => {
                    self.must_seek = true;
                    backoff.pause(error).await?;
                }
                (round, backoff) => {
                    backoff.iter_mut().for_each(RetryBackoff::succeeded);
                    // Discard gaps found while scanning, since the copy reports its own.
                    self.source.gaps.clear();
                    return round;
                }
            }
        }
    }
}

/// Counts the records with a timestamp in `times`, reading only one round of `offsets`.
async fn count_in_time_range(
    source: &mut Source,
    offsets: Vec<Range<i64>>,
    times: Range<i64>,
) -> anyhow::Result<u64> {
    let round = Reader::new(source, offsets).next().await?;
    let mut count = 0;
    for batch in round.iter().flat_map(|piece| &piece.batches) {
        visit_times(batch, &mut |_, timestamp| {
            count += u64::from(times.contains(&timestamp))
        })?;
    }
    Ok(count)
}

/// Visits the offset and the timestamp of each record.
fn visit_times(batch: &[u8], visit: &mut dyn FnMut(i64, i64)) -> Result<(), BatchError> {
    BatchView::parse(batch)?.visit_records(DecompressionLimits::default(), |record| {
        visit(record.offset, record.timestamp);
        Ok(())
    })
}
