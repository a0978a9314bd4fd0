//! Filters, decodes and formats records from any source, and passes them to the writer.

use std::ops::Range;
use std::time::Duration;

use ottla_cli::session::Session;
use ottla_client::consumer::ConsumerRecord;
use tokio::time::Instant;

use super::decoding::RecordDecoder;
use super::formatter::FormatError;
use super::options::{ConsumerArgs, StartPosition};
use super::progress::Progress;
use super::reading::{EndReason, with_record_position};
use super::search::Search;
use super::stop::{StopReason, StopSignal};
use super::transactions::TransactionTracker;
use super::writer::Writer;
use crate::readable;
use crate::to_print::{DataFormat, PrintableRecord};

/// The size at which the buffer is passed to the writer, even if more records are available.
const FLUSH_BYTES: usize = 256 << 10;
/// How long a search buffers its matches, to batch the writes.
const FLUSH_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Printer<'a> {
    request: &'a ConsumerArgs,
    compat: bool,
    stop: &'a StopSignal,
    pub(super) decoding: Option<Box<RecordDecoder>>,
    pub(super) search: Search,
    pub(super) progress: Progress,
    pub(super) count: u64,
    pub(super) transactions: TransactionTracker,
    /// The timestamp range and the minimum offset of the records to print.
    times: Range<i64>,
    first_offset: i64,
    /// Formatted output that has not been sent to the writer yet.
    pub(super) buffer: Vec<u8>,
    /// Whether the user was warned that the template prints tombstones like empty values.
    warned_of_tombstones: bool,
    /// Whether to print a decoding hint for the next value that looks schema-encoded.
    hints_at_schemas: bool,
    handed_over: Instant,
}

impl<'a> Printer<'a> {
    pub(super) fn new(
        session: &Session,
        request: &'a ConsumerArgs,
        stop: &'a StopSignal,
        decoding: Option<Box<RecordDecoder>>,
        search: Search,
    ) -> Printer<'a> {
        let from = if let StartPosition::Time(from) = request.start {
            from
        } else {
            i64::MIN
        };
        Printer {
            request,
            compat: session.compat(),
            stop,
            decoding,
            search,
            progress: Progress::new(session, request.is_search || request.latest_limit.is_some()),
            count: 0,
            transactions: TransactionTracker::default(),
            times: from..request.to.or(request.latest_before).unwrap_or(i64::MAX),
            first_offset: if let StartPosition::AtLeast(first) = request.start {
                first
            } else {
                i64::MIN
            },
            buffer: Vec::with_capacity(2 * FLUSH_BYTES),
            warned_of_tombstones: session.quiet() || !request.formatter.hides_tombstones(),
            hints_at_schemas: request.hints_at_schemas,
            handed_over: Instant::now(),
        }
    }

    /// Returns whether to flush the buffer now, even though more records are available.
    pub(super) fn is_due(&self) -> bool {
        self.buffer.len() >= FLUSH_BYTES
            || (self.request.is_search && self.handed_over.elapsed() >= FLUSH_INTERVAL)
    }

    /// Formats records consumed without a group, fetching their schemas as needed.
    pub(super) async fn print_all(
        &mut self,
        session: &mut Session,
        records: &[ConsumerRecord],
    ) -> Result<(), EndReason> {
        for record in records {
            if self.has_reached_limit() {
                return Err(EndReason::Done);
            }
            let record = PrintableRecord::from(record);
            while !self.print_one(session, &record)? {
                self.fetch_schemas(&record).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn fetch_schemas(
        &mut self,
        record: &PrintableRecord<'_>,
    ) -> Result<(), EndReason> {
        let stop = self.stop;
        for decoding in [&mut self.search.decoding, &mut self.decoding]
            .into_iter()
            .flatten()
        {
            tokio::select! {
                fetched = decoding.fetch(record) => fetched?,
                ending = stop.wait() => return Err(EndReason::Stopped(ending)),
            }
        }
        Ok(())
    }

    pub(super) fn has_reached_limit(&self) -> bool {
        self.request
            .max_messages
            .is_some_and(|max| self.count >= max)
    }

    /// Formats a record if it is in the requested time range and passes the filter. Returns false,
    /// and does nothing, if its schemas have to be fetched first.
    pub(super) fn print_one(
        &mut self,
        session: &mut Session,
        record: &PrintableRecord<'_>,
    ) -> Result<bool, EndReason> {
        // A record without a timestamp is in every time range.
        if record.offset < self.first_offset
            || (record.timestamp >= 0 && !self.times.contains(&record.timestamp))
        {
            return Ok(true);
        }
        let start = self.buffer.len();
        let Some(is_found) = self.search.passes(record) else {
            return Ok(false);
        };
        let selected = self.search.selected();
        let written = match (is_found, &mut self.decoding) {
            (Ok(false), _) => Ok(false),
            (Err(_), _) if self.stop.now() != StopReason::No => {
                return Err(EndReason::Stopped(self.stop.now()));
            }
            (Err(error), _) => Err(error),
            (Ok(true), None) => write_if_matching(self.request, record, selected, &mut self.buffer),
            (Ok(true), Some(decoding)) => {
                if !decoding.decode(record) {
                    return Ok(false);
                }
                if decoding.problem().is_some() {
                    self.progress.hide();
                }
                decoding.current(session, record).and_then(|decoded| {
                    write_if_matching(self.request, &decoded, selected, &mut self.buffer)
                })
            }
        };
        self.progress.scan();
        for decoding in [&self.search.decoding, &self.decoding]
            .into_iter()
            .flatten()
        {
            decoding.print_warnings(session, || self.progress.hide());
        }
        if matches!(written, Ok(false)) {
            return Ok(true);
        }
        if record.value.is_none() && !std::mem::replace(&mut self.warned_of_tombstones, true) {
            self.progress.hide();
            session.warn(
                "a tombstone is printed like an empty value; --formatter-property \
                 null.literal=NULL tells them apart",
            );
        }
        let stays_bytes = |value| {
            self.decoding
                .as_ref()
                .is_none_or(|decoding| decoding.treats_as_long(value))
        };
        if self.hints_at_schemas
            && record
                .value
                .is_some_and(|value| readable::may_have_schema_id(value) && stays_bytes(value))
        {
            self.hints_at_schemas = false;
            self.progress.hide();
            session.warn("a value seems to have a schema; --schema-registry URL prints it as JSON");
        }
        let Err(error) = written else {
            self.count += 1;
            if self.transactions.exist() {
                self.transactions.add_printed(record);
            }
            return Ok(true);
        };
        // Kafka's tool prints the columns before the one that fails, and counts the record.
        if self.compat {
            self.count += 1;
        } else {
            self.buffer.truncate(start);
        }
        if !self.request.skip_errors {
            return Err(EndReason::Failed(with_record_position(record, error)));
        }
        self.progress.hide();
        session.warn(format_args!(
            "skipped: {}",
            ottla_cli::exit::one_line(&with_record_position(record, error))
        ));
        Ok(true)
    }

    pub(super) async fn flush_to_writer(&mut self, writer: &mut Writer) -> Result<(), EndReason> {
        let stop = self.stop;
        self.handed_over = Instant::now();
        let must_wait = self.progress.clear_for_output(&self.buffer);
        let sending = async {
            writer.send(&mut self.buffer).await?;
            if must_wait {
                writer.drain().await
            } else {
                Ok(())
            }
        };
        tokio::select! {
            sent = sending => sent.map_err(|_| EndReason::Stopped(StopReason::HangUp)),
            ending = stop.wait() => Err(EndReason::Stopped(ending)),
        }
    }

    /// Prints the rest of the buffer. Returns whether it was written.
    pub(super) async fn print(&mut self, writer: &mut Writer) -> bool {
        writer.send(&mut self.buffer).await.is_ok() && writer.drain().await.is_ok()
    }

    /// Removes the progress line, and returns the actual reason why reading ended.
    pub(super) fn ended(&mut self, end: EndReason) -> EndReason {
        self.progress.hide();
        match (end, self.stop.now()) {
            // A signal has interrupted a filter.
            (EndReason::Failed(error), signal @ StopReason::Signal(_))
                if self.request.is_search && error.is::<FormatError>() =>
            {
                EndReason::Stopped(signal)
            }
            (end, _) => end,
        }
    }
}

/// Formats a record that passes the filter, once per `--select` result. Returns whether it passed.
#[inline]
fn write_if_matching(
    request: &ConsumerArgs,
    record: &PrintableRecord<'_>,
    selected: &[Vec<u8>],
    out: &mut Vec<u8>,
) -> Result<bool, FormatError> {
    if !request.filter.passes(record)? {
        return Ok(false);
    }
    if selected.is_empty() {
        request.formatter.write(record, out)?;
    }
    for text in selected {
        request.formatter.write(
            &PrintableRecord {
                value: Some(text),
                shown: &[record.shown[0], DataFormat::Bytes],
                ..*record
            },
            out,
        )?;
    }
    Ok(true)
}
