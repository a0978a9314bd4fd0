//! `--remote` reads records directly from the tiered storage bucket, without a broker.
//!
//! Invariant: every skipped offset range is reported on standard error. Missing segments also make
//! the tool fail, after it has printed the other records.

mod compacted;
mod cursor;
mod find;

use std::collections::VecDeque;
use std::ops::Range;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::session::Session;
use ottla_client_core::consumer::ConsumerRecord;
use ottla_operations::scan::Newest;
use ottla_tiered_storage::backup::Store;
use ottla_tiered_storage::{History, RemoteError, RemoteStorage};

use super::outcome::{EndReason, report_outcome};
use super::printer::Printer;
use super::request::{ConsumerRequest, Remote, StartPosition};
use super::stop::StopSignal;
use super::tail::GROWTH_FACTOR;
use super::writer::Writer;
use super::{close_output, start_writer};
use crate::remote_options::to_user_error;
use crate::to_print::PrintableRecord;
use cursor::{Cursor, SegmentRun};

impl From<RemoteError> for EndReason {
    fn from(error: RemoteError) -> EndReason {
        EndReason::Failed(to_user_error(error))
    }
}

pub(super) async fn consume(
    session: &mut Session,
    request: &ConsumerRequest,
    remote: &Remote,
    stop: &StopSignal,
    mut printer: Printer<'_>,
) -> anyhow::Result<Exit> {
    let mut writer = start_writer(session, None);
    let end = tokio::select! {
        result = read(session, request, remote, &mut printer, &mut writer) => {
            result.err().unwrap_or(EndReason::Done)
        }
        reason = stop.wait() => EndReason::Stopped(reason),
    };
    let end = printer.ended(end);

    tokio::select! {
        _ = printer.write_remaining(&mut writer) => {}
        () = stop.wait_for_second_signal() => {}
    }

    printer.report_decoding_totals(session);
    printer.search.conclude(session);
    if matches!(end, EndReason::Done)
        && let Some(key) = &mut printer.search.key
        && let Some(notice) = key.not_found(None, false)
    {
        session.warn(notice);
    }

    let end = end.or_fail(printer.shortfall());
    match close_output(session, writer, stop, end).await {
        // Fail even in compatibility mode, since Kafka's tool has no `--remote` to mimic.
        EndReason::Failed(error) if request.mode.kafka_errors => Err(error),
        end => report_outcome(session, request.systest_events, printer.count, end),
    }
}

/// Prints the requested records of the tiered partitions, then those of the compacted ones.
async fn read(
    session: &mut Session,
    request: &ConsumerRequest,
    remote: &Remote,
    printer: &mut Printer<'_>,
    writer: &mut Writer,
) -> Result<(), EndReason> {
    let storage = remote.bucket.open(session).await?;
    let mut lagging_partitions = 0;
    let (tiered, backups) = find::load_partitions(
        session,
        request,
        remote.topic_id,
        &storage,
        &mut lagging_partitions,
    )
    .await?;

    // The number of gaps in the output, and with `--tail` the records to print at the end.
    let mut holes = 0;
    let tail = match request.start {
        StartPosition::Tail(count) => Some(count as usize),
        _ => None,
    };
    let mut newest = Newest::new(tail.unwrap_or(0));
    for history in tiered {
        if printer.has_reached_limit() {
            break;
        }

        let partition = Partition::new(request, &storage, &history).await?;
        let wanted = partition.wanted(&history).await?;
        let covered = if let Some(count) = tail {
            let mut last = VecDeque::new();
            let start = partition
                .extend_tail(printer, wanted.clone(), count, &mut last)
                .await?;
            last.into_iter().for_each(|record| newest.add(record, true));
            start..wanted.end
        } else {
            partition.print(session, printer, writer, wanted).await?
        };

        printer.progress.hide();
        holes += partition.report(session, &history, &covered);
    }

    for backup in &backups {
        if printer.has_reached_limit() {
            break;
        }

        let store = Store::new(storage.clone());
        let last = compacted::read(session, request, &store, backup, printer, writer).await?;
        last.into_iter().for_each(|record| newest.add(record, true));
        holes += usize::from(backup.has_missing_objects);
    }

    if !printer.has_reached_limit() {
        holes += lagging_partitions;
    }

    // Report and reset the counters now, since printing filters the tail again.
    printer.search.conclude(session);
    let printed = printer.print_all(session, &newest.into_records()).await;
    printer.search.restart();

    if holes > 0 {
        let failure =
            Failure::new("the output is incomplete, because the bucket lacks some offsets")
                .advise("'ottla check --remote' lists all damage");
        return Err(failure.into());
    }
    printed
}

struct Partition<'a> {
    request: &'a ConsumerRequest,
    storage: &'a RemoteStorage,
    only_committed: bool,
    runs: Vec<SegmentRun>,
}

impl<'a> Partition<'a> {
    async fn new(
        request: &'a ConsumerRequest,
        storage: &'a RemoteStorage,
        history: &History,
    ) -> Result<Partition<'a>, EndReason> {
        let only_committed = request
            .config
            .string("isolation.level")
            .is_some_and(|level| level.eq_ignore_ascii_case("read_committed"));

        let mut runs = Vec::new();
        for history in history.runs() {
            let open = if only_committed {
                storage.open_txns(&history).await?
            } else {
                Vec::new()
            };

            // With `read_committed`, a run ends before the first transaction of unknown outcome.
            let start = history.start_offset();
            let undecided = open.iter().find(|txn| txn.is_aborted.is_none());
            let end = undecided.map_or(history.end_offset(), |txn| txn.first_offset.max(start));
            runs.push(SegmentRun {
                offsets: start..end,
                history,
            });
        }

        Ok(Partition {
            request,
            storage,
            only_committed,
            runs,
        })
    }

    fn cursor(&self, offsets: Range<i64>) -> Cursor<'_> {
        Cursor::new(self.storage, &self.runs, offsets, self.only_committed)
    }

    /// Returns the requested offset range, which may not all be in the bucket.
    async fn wanted(&self, history: &History) -> Result<Range<i64>, EndReason> {
        let start = match self.request.start {
            StartPosition::Offset(offset) | StartPosition::AtLeast(offset) => offset,
            StartPosition::Time(time) => self.offset_for_time(history, time).await?,
            _ => history.start_offset(),
        };
        let end = self.request.end_offset.unwrap_or(i64::MAX);

        let Some(to) = self.request.to else {
            return Ok(start..end);
        };

        // The first data record past `--to` shows whether older ones can follow it.
        let first_candidate = self.offset_for_time(history, to).await?.max(start);
        let mut cursor = self.cursor(first_candidate..end);
        while let Some(batch) = cursor.next().await? {
            for record in batch.records() {
                let record = record?;
                if self
                    .request
                    .ends_at(record.timestamp, record.timestamp_type)
                {
                    return Ok(start..record.offset);
                }
                if record.timestamp >= to {
                    return Ok(start..end);
                }
            }
        }
        Ok(start..end)
    }

    /// Returns the offset after the leading records older than `time`. Does not skip over a gap,
    /// since the missing records may be newer.
    async fn offset_for_time(&self, history: &History, time: i64) -> Result<i64, EndReason> {
        let mut end = history.start_offset();
        for segment in &history.segments {
            let usable = history.offsets_of(segment);
            if segment.max_timestamp_ms >= time
                && let Some(found) = self
                    .storage
                    .find_by_timestamp(segment, time, usable.start.max(end))
                    .await?
                && found.offset < usable.end
            {
                // If the segment's first record matches, a gap before it may have matches too.
                return Ok(if found.offset > usable.start {
                    found.offset
                } else {
                    end
                });
            }
            end = usable.end;
        }
        Ok(end)
    }

    /// Prints a partition's records and returns the offset range covered.
    async fn print(
        &self,
        session: &mut Session,
        printer: &mut Printer<'_>,
        writer: &mut Writer,
        wanted: Range<i64>,
    ) -> Result<Range<i64>, EndReason> {
        let mut cursor = self.cursor(wanted.clone());
        while let Some(batch) = cursor.next().await? {
            let count_before = printer.count;
            for record in batch.records() {
                let record = record?;
                printer
                    .print_all(session, std::slice::from_ref(&record))
                    .await?;
                if printer.has_reached_limit() {
                    return Ok(wanted.start..record.offset);
                }
                if printer.should_flush() {
                    printer.progress.add(0, printer.buffer.len() as u64);
                    printer.flush_to_writer(writer).await?;
                }
            }
            printer.progress.add(printer.count - count_before, 0);
        }

        printer.flush_to_writer(writer).await?;
        Ok(wanted)
    }

    /// Prepends the last `wanted` records to `last`, up to `count`. Returns the first offset
    /// covered.
    async fn extend_tail(
        &self,
        printer: &mut Printer<'_>,
        wanted: Range<i64>,
        count: usize,
        last: &mut VecDeque<ConsumerRecord>,
    ) -> Result<i64, EndReason> {
        let mut filter = printer.tail_filter();
        let readable_end = self.runs.last().map_or(0, |run| run.offsets.end);
        let mut end = readable_end.min(wanted.end);

        // Read ever larger windows backwards, until enough records have passed the filter.
        let mut window = count as i64;
        while last.len() < count && end > wanted.start {
            let start = end.saturating_sub(window).max(wanted.start);
            let mut cursor = self.cursor(start..end);
            let mut earlier = VecDeque::new();
            while let Some(batch) = cursor.next().await? {
                for record in batch.records() {
                    let record = record?;
                    if !self.request.is_too_new(record.timestamp)
                        && filter.passes(&PrintableRecord::from(&record)).await?
                    {
                        earlier.push_back(record);
                    }
                    if earlier.len() + last.len() > count {
                        earlier.pop_front();
                    }
                }
                filter.progress.add(0, 0);
            }

            earlier.append(last);
            *last = earlier;
            end = start;
            window = window.saturating_mul(GROWTH_FACTOR);
        }

        let first_covered = match last.front() {
            Some(record) if last.len() == count => record.offset,
            _ => end,
        };
        Ok(first_covered.max(wanted.start))
    }

    /// Reports the offsets in `covered` that were not read, and returns the number of gaps.
    fn report(&self, session: &mut Session, history: &History, covered: &Range<i64>) -> usize {
        let name = format!("{}-{}", history.topic, history.partition);
        let overlaps =
            |offsets: &Range<i64>| offsets.start.max(covered.start) < offsets.end.min(covered.end);

        let start = history.start_offset();
        let end = history.end_offset();
        let starts_outside_bucket = covered.start < start || covered.start > end;
        if starts_outside_bucket || (covered.end > end && !session.quiet()) {
            session.warn(format_args!(
                "the bucket has the offsets {start} to {} of {name}",
                end - 1
            ));
        }

        let undecided = self
            .runs
            .iter()
            .map(|run| run.offsets.end..run.history.end_offset());
        for withheld in undecided.filter(overlaps) {
            session.warn(format_args!(
                "the offsets {} to {} of {name} are left out, because the bucket does not say how \
                 a transaction in them ended; --isolation-level read_uncommitted prints them",
                withheld.start,
                withheld.end - 1
            ));
        }

        let holes: Vec<Range<i64>> = history.holes().into_iter().filter(overlaps).collect();
        for hole in &holes {
            session.warn(format_args!(
                "the offsets {} to {} of {name} are missing in the bucket",
                hole.start,
                hole.end - 1
            ));
        }
        holes.len()
    }
}
