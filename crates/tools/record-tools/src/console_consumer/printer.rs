//! Filters, decodes and formats records from any source, and passes them to the writer.

use std::fmt::Display;
use std::ops::Range;
use std::time::Duration;

use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client_core::consumer::ConsumerRecord;
use tokio::time::Instant;

use super::decoding::RecordDecoder;
use super::format_error::{FormatError, with_record_position};
use super::formatter::Formatter;
use super::outcome::EndReason;
use super::progress::Progress;
use super::request::{ConsumerRequest, StartPosition};
use super::search::Search;
use super::stop::{StopReason, StopSignal};
use super::tail::TailFilter;
use super::writer::Writer;
use crate::readable;
use crate::schemaless;
use crate::to_print::PrintableRecord;

/// The size at which the buffer is passed to the writer, even if more records are available.
const FLUSH_BYTES: usize = 256 << 10;
/// How long a search buffers its matches, to batch the writes.
const FLUSH_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Printer<'a> {
    request: &'a ConsumerRequest,
    stop: &'a StopSignal,
    pub(super) decoding: Option<Box<RecordDecoder>>,
    pub(super) search: Search,
    pub(super) progress: Progress,
    /// The number of printed records.
    pub(super) count: u64,
    /// The timestamp range and the minimum offset of the records to print.
    times: Range<i64>,
    first_offset: i64,
    /// Formatted output that has not been sent to the writer yet.
    pub(super) buffer: Vec<u8>,
    /// Whether to warn at the next tombstone that the template prints it like an empty value.
    warns_of_tombstones: bool,
    /// Whether to print a decoding hint for the next value that looks encoded.
    hints_at_schemas: bool,
    flushed_at: Instant,
}

impl<'a> Printer<'a> {
    pub(super) fn new(
        session: &Session,
        request: &'a ConsumerRequest,
        stop: &'a StopSignal,
        decoding: Option<Box<RecordDecoder>>,
        search: Search,
    ) -> Printer<'a> {
        let from = request.start.time().unwrap_or(i64::MIN);
        let latest_before = request.latest.and_then(|latest| latest.before);
        let to = request.to.or(latest_before).unwrap_or(i64::MAX);
        let first_offset = match request.start {
            StartPosition::AtLeast(offset) => offset,
            _ => i64::MIN,
        };

        Printer {
            request,
            stop,
            decoding,
            search,
            progress: Progress::new(session, request.is_search || request.latest.is_some()),
            count: 0,
            times: from..to,
            first_offset,
            buffer: Vec::with_capacity(2 * FLUSH_BYTES),
            warns_of_tombstones: !session.quiet() && request.formatter.hides_tombstones(),
            hints_at_schemas: request.hints_at_schemas,
            flushed_at: Instant::now(),
        }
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
            // `try_print` returns false if a schema must be fetched first.
            while !self.try_print(session, &record)? {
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
        let decoders = [&mut self.search.decoding, &mut self.decoding];
        for decoding in decoders.into_iter().flatten() {
            tokio::select! {
                fetched = decoding.fetch(record) => fetched?,
                reason = stop.wait() => return Err(EndReason::Stopped(reason)),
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
    pub(super) fn try_print(
        &mut self,
        session: &mut Session,
        record: &PrintableRecord<'_>,
    ) -> Result<bool, EndReason> {
        // A record without a timestamp is in every time range.
        let is_in_time_range = record.timestamp < 0 || self.times.contains(&record.timestamp);
        if record.offset < self.first_offset || !is_in_time_range {
            return Ok(true);
        }

        let record_start = self.buffer.len();
        let Some(is_found) = self.search.passes(record) else {
            return Ok(false);
        };
        let search = &self.search;
        // `Ok(false)` here means that the search or the filter has rejected the record.
        let written = match (is_found, &mut self.decoding) {
            (Ok(false), _) => Ok(false),
            // A filter also fails when it is interrupted, which is not the record's fault.
            (Err(_), _) if self.stop.now() != StopReason::No => {
                return Err(EndReason::Stopped(self.stop.now()));
            }
            (Err(error), _) => Err(error),
            (Ok(true), None) => {
                write_if_matching(self.request, record, record, search, &mut self.buffer)
            }
            (Ok(true), Some(decoding)) => {
                if !decoding.decode(record) {
                    return Ok(false);
                }
                if decoding.problem().is_some() {
                    self.progress.hide();
                }
                let keeps_stored = decoding.keeps_stored;
                decoding.current(session, record).and_then(|decoded| {
                    let [with_key, with_value] =
                        keeps_stored.map(|keeps| if keeps { *record } else { decoded });
                    let printed = PrintableRecord {
                        key: with_key.key,
                        shown: &[with_key.shown[0], with_value.shown[1]],
                        ..with_value
                    };
                    write_if_matching(self.request, &decoded, &printed, search, &mut self.buffer)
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

        // Each of these hints is printed once.
        if record.value.is_none() && std::mem::take(&mut self.warns_of_tombstones) {
            self.warn(
                session,
                "a tombstone is printed like an empty value; --formatter-property \
                 null.literal=NULL tells them apart",
            );
        }
        if self.hints_at_schemas
            && let Some(hint) = self.decoding_hint(record)
        {
            self.hints_at_schemas = false;
            self.warn(session, hint);
        }

        let Err(error) = written else {
            self.count += 1;
            return Ok(true);
        };

        // The buffer may have the columns before the one that has failed.
        if self.request.mode.counts_unprintable_records {
            self.count += 1;
        } else {
            self.buffer.truncate(record_start);
        }

        let error = with_record_position(record, error);
        if !self.request.skip_errors {
            return Err(EndReason::Failed(error));
        }
        self.warn(
            session,
            format_args!("skipped: {}", ottla_cli::exit::one_line(&error)),
        );
        Ok(true)
    }

    /// Names the flag that would decode the value of the record that was just printed.
    fn decoding_hint(&self, record: &PrintableRecord<'_>) -> Option<String> {
        let decoding = self.decoding.as_ref();
        let shown = decoding.map_or(*record, |decoding| decoding.view(record));
        let value = shown.value?;
        if !readable::may_have_schema_id(value) {
            return schemaless::decoding_hint(value);
        }

        let is_explained = decoding.is_some_and(|decoding| decoding.explains(record.topic, value));
        let hint = match &self.request.formatter {
            _ if is_explained => return None,
            Formatter::Json(_) => "--decode always prints it as JSON",
            _ => "--schema-registry URL prints it as JSON",
        };
        Some(format!("a value seems to have a schema; {hint}"))
    }

    /// Returns the error with which the tool ends if its output lacks records or parts of them.
    pub(super) fn shortfall(&self) -> Option<Failure> {
        if self.request.skip_errors {
            return None;
        }

        let undecoded = self.decoding.as_deref().and_then(RecordDecoder::shortfall);
        let unsearched = || {
            let message = "the search could not read every record";
            self.search.has_gaps().then(|| message.to_owned())
        };
        let failure = Failure::new(undecoded.or_else(unsearched)?);
        Some(failure.advise("--skip-message-on-error accepts that"))
    }

    /// Returns the filters of this printer, for `--tail` to count the records that pass them.
    pub(super) fn tail_filter(&mut self) -> TailFilter<'_> {
        TailFilter {
            filter: &self.request.filter,
            decoding: self.decoding.as_deref_mut(),
            search: &mut self.search,
            progress: &mut self.progress,
            skips_errors: self.request.skip_errors,
        }
    }

    /// Prints a notice on standard error, in place of the progress line.
    pub(super) fn warn(&mut self, session: &mut Session, notice: impl Display) {
        self.progress.hide();
        session.warn(notice);
    }

    pub(super) fn report_decoding_totals(&self, session: &mut Session) {
        if let Some(decoding) = &self.decoding {
            decoding.conclude(session);
        }
    }

    /// Adds what was formatted since the count and the buffer had these sizes to the progress line.
    pub(super) fn update_progress(&mut self, count_before: u64, bytes_before: usize) {
        let bytes = self.buffer.len().saturating_sub(bytes_before);
        self.progress.add(self.count - count_before, bytes as u64);
    }

    /// Returns whether to flush the buffer now, even though more records are available.
    pub(super) fn should_flush(&self) -> bool {
        self.buffer.len() >= FLUSH_BYTES
            || (self.request.is_search && self.flushed_at.elapsed() >= FLUSH_INTERVAL)
    }

    pub(super) async fn flush_to_writer(&mut self, writer: &mut Writer) -> Result<(), EndReason> {
        let stop = self.stop;
        self.flushed_at = Instant::now();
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
            reason = stop.wait() => Err(EndReason::Stopped(reason)),
        }
    }

    /// Prints the rest of the buffer. Returns whether it was written.
    pub(super) async fn write_remaining(&mut self, writer: &mut Writer) -> bool {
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

/// Formats `record`, once per `--select` result, if its `decoded` form passes the filter. Returns
/// whether it passed.
#[inline]
fn write_if_matching(
    request: &ConsumerRequest,
    decoded: &PrintableRecord<'_>,
    record: &PrintableRecord<'_>,
    search: &Search,
    out: &mut Vec<u8>,
) -> Result<bool, FormatError> {
    if !request.filter.passes(decoded)? {
        return Ok(false);
    }

    if search.selected().is_empty() {
        request.formatter.write(record, out)?;
    }
    for text in search.selected() {
        let is_tombstone = record.value.is_none() && text == b"null";
        let with_selection = PrintableRecord {
            value: (!is_tombstone).then_some(text.as_slice()),
            shown: &[record.shown[0], search.selected_format],
            ..*record
        };
        request.formatter.write(&with_selection, out)?;
    }
    Ok(true)
}
