//! One execution of a query plan: feeds records to the engine and collects its rows.
//!
//! A record that widens the inferred columns ends the attempt, unless rows were already shown.

use std::fmt;
use std::ops::RangeInclusive;

use anyhow::bail;
use ottla_sql_formats::UsedFields;
use ottla_sql_language::Row;
use ottla_sql_standard::{Entry, Host, PlannedQuery, Scan, TableColumn};

use crate::cluster::{OffsetRanges, count_offsets};
use crate::decoder::{DecodeOutcome, Decoder};
use crate::inferred::SMALL_TOPIC_RECORDS;
use crate::layout::Layout;
use crate::output::Output;
use crate::reading::MergeReader;
use crate::run::QueryContext;
use crate::table::{SamplingStop, Table};
use crate::tail::Tail;

/// A scan of up to this many records holds its rows until it has seen all types.
const MAX_CHECKED_RECORDS: u64 = 1_000_000;

/// Signals a restart, because the inferred columns changed.
#[derive(Debug)]
pub(crate) struct RestartQuery;

impl fmt::Display for RestartQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the query must start again")
    }
}

impl std::error::Error for RestartQuery {}

struct Task {
    scan: Scan,
    spans: OffsetRanges,
    /// The number of offsets in `spans`.
    size: u64,
    columns: Vec<TableColumn>,
    is_done: bool,
}

impl Task {
    fn is_for(&self, scan: &Scan) -> bool {
        let Scan {
            table,
            columns,
            times,
            offsets,
            partitions,
        } = &self.scan;
        (table, columns, times, offsets, partitions)
            == (
                &scan.table,
                &scan.columns,
                &scan.times,
                &scan.offsets,
                &scan.partitions,
            )
    }
}

struct TableState {
    layout: Layout,
    has_warned_of_loss: bool,
}

struct ActiveScan<'a> {
    task: usize,
    table: usize,
    reading: MergeReader<'a>,
    decoder: Decoder,
    times: RangeInclusive<i64>,
    /// Whether the reader is positioned at the record last passed to the engine.
    has_record: bool,
}

pub(crate) struct Attempt<'a, 't> {
    run: &'a QueryContext<'a>,
    tables: &'t mut [Table],
    watches: Vec<TableState>,
    interest: UsedFields,
    tasks: Vec<Task>,
    scanning: Option<ActiveScan<'a>>,
    /// In place of `scanning`: the remaining rows from a server, and the columns to read.
    server_scan: Option<(std::slice::Iter<'a, Row>, Vec<usize>)>,
    /// Whether to verify the inferred schemas before showing rows. Done at most once.
    checks_ahead: &'t mut bool,
    pub(crate) output: Output<'a>,
    /// Set for a query with EMIT CHANGES.
    pub(crate) tail: Option<Tail<'a>>,
}

impl<'a, 't> Attempt<'a, 't> {
    pub(crate) fn new(
        run: &'a QueryContext<'a>,
        tables: &'t mut [Table],
        planned: &PlannedQuery,
        interest: &UsedFields,
        checks_ahead: &'t mut bool,
    ) -> anyhow::Result<Attempt<'a, 't>> {
        let watch = |table: &Table| TableState {
            layout: table.layout(),
            has_warned_of_loss: false,
        };
        let mut attempt = Attempt {
            run,
            watches: tables.iter().map(watch).collect(),
            tables,
            interest: UsedFields {
                has_star: planned.has_star || interest.has_star,
                ..interest.clone()
            },
            tasks: Vec::new(),
            scanning: None,
            server_scan: None,
            tail: None,
            checks_ahead,
            output: Output::new(run, planned.schema.clone(), None),
        };

        // Fetch all offsets up front: a blocked sink could make later requests time out.
        planned
            .scans()
            .iter()
            .try_for_each(|scan| attempt.task_of(scan).map(drop))?;
        Ok(attempt)
    }

    /// Returns the index of the scan's task, creating it and fetching its offsets on first use.
    fn task_of(&mut self, scan: &Scan) -> anyhow::Result<usize> {
        if let Some(known) = self.tasks.iter().position(|task| task.is_for(scan)) {
            return Ok(known);
        }
        let spans = self.tables[scan.table].spans_of(scan, self.run)?;
        let all = self.watches[scan.table].layout.to_engine_table().columns;
        let columns = scan
            .columns
            .iter()
            .map(|place| all[*place].clone())
            .collect();
        self.tasks.push(Task {
            scan: scan.clone(),
            size: count_offsets(&spans),
            spans,
            columns,
            is_done: false,
        });
        Ok(self.tasks.len() - 1)
    }

    pub(crate) fn tables(&self) -> &[Table] {
        self.tables
    }

    pub(crate) fn finish(&mut self) -> anyhow::Result<bool> {
        self.output.finish(self.tables)
    }

    /// Emits the buffered rows, unless the unread records may require wider columns.
    fn release(&mut self) -> anyhow::Result<()> {
        let may_widen_columns = |scan: &&mut ActiveScan<'a>| {
            let task = &self.tasks[scan.task];
            *self.checks_ahead
                && !task.is_done
                && self.tables[scan.table].may_change()
                && task.size <= MAX_CHECKED_RECORDS
        };

        if let Some(scan) = self.scanning.as_mut().filter(may_widen_columns) {
            // Holding rows is cheapest. Records take less memory, but are then decoded twice.
            if self.output.buffered_bytes() < self.run.max_bytes() / 16 {
                return Ok(());
            }
            *self.checks_ahead = false;
            scan.has_record = false;
            if self.tables[scan.table].widen_for_all(
                scan.reading.read_ahead(self.run.max_bytes() / 4)?,
                &mut scan.decoder,
                self.run,
            )? {
                return Err(RestartQuery.into());
            }
        }

        self.output.release(self.tables)
    }

    /// Handles a record that is not a plain row. Returns its entry, if any.
    fn handle_decode_outcome(&mut self, verdict: DecodeOutcome) -> anyhow::Result<Option<Entry>> {
        let Some(ActiveScan {
            task,
            table,
            reading,
            decoder,
            ..
        }) = &mut self.scanning
        else {
            return Ok(None);
        };

        let record = reading.current();
        let unknown = decoder.take_unknown_data();
        let output = &mut self.output;
        let watch = &mut self.watches[*table];
        let table = &mut self.tables[*table];
        let run = self.run;
        let is_known_loss = watch.has_warned_of_loss
            && unknown.loss().is_some()
            && !matches!(verdict, DecodeOutcome::Unreadable(_));
        let is_wider = !is_known_loss && table.widen(unknown.parts, &record, run);
        let is_scanned = |name: &str| {
            self.tasks
                .iter()
                .flat_map(|task| &task.columns)
                .any(|column| &*column.name == name)
        };
        let is_used =
            |name: &str| self.interest.has_star || self.interest.names(name) || is_scanned(name);

        // While the output is held, no row has been shown, so the query can start over.
        if is_wider && output.is_held() && !table.layout().reads_like(&watch.layout, is_used) {
            // Scale the look-ahead with the wasted work, to keep restarts few.
            let until =
                SamplingStop::Records(reading.count.saturating_mul(4).max(SMALL_TOPIC_RECORDS));
            table.sample_more(
                reading,
                &self.tasks[*task].columns,
                &self.interest,
                until,
                run,
            )?;
            return Err(RestartQuery.into());
        }

        if is_wider
            && !output.is_held()
            && self
                .tail
                .as_ref()
                .is_some_and(|tail| tail.prepare_resume(reading, &watch.layout, table))
        {
            return Err(RestartQuery.into());
        }

        if let Some(loss) = unknown.loss().filter(|_| !watch.has_warned_of_loss) {
            watch.has_warned_of_loss = true;
            output.warn_of_loss(&record, &loss)?;
        }

        match verdict {
            DecodeOutcome::Row => return Ok(Some(Entry::Row)),
            DecodeOutcome::Tombstone => return Ok(Some(Entry::Tombstone)),
            DecodeOutcome::Unreadable(message) if run.settings.stops_at_unreadable => {
                bail!("cannot read {}: {message}", record.place())
            }
            DecodeOutcome::BadTimestamp(cause) if run.settings.stops_without_time => {
                bail!("{} has no time: {cause}", record.place())
            }
            _ if !output.is_first_skip(table, &record) => {}
            DecodeOutcome::Empty => output.count_empty(),
            DecodeOutcome::BadTimestamp(cause) => output.fail(
                Some(&record),
                &format!("Failed to extract timestamp from row: {cause}"),
            )?,
            DecodeOutcome::Unreadable(message) => {
                output.skip_unreadable(&record, &message, is_wider.then_some(table))?
            }
        }

        Ok(None)
    }

    /// Flushes output and waits for records. Returns false at the end of the scan.
    fn fetch(&mut self) -> anyhow::Result<bool> {
        self.output.warn_for_registry()?;
        self.output.flush()?;
        let Some(scanning) = &mut self.scanning else {
            return Ok(false);
        };

        let has_more = scanning.reading.fetch()?;
        if let Some(tail) = self.tail.as_mut().filter(|_| !has_more) {
            self.output.release(self.tables)?;
            tail.poll(&mut scanning.reading, &self.tables[scanning.table])?;
            return Ok(self.output.wants_rows());
        }

        let task = &mut self.tasks[scanning.task];
        task.is_done |= !has_more;

        // Offset gaps may mean compaction, or records deleted during the scan. A blocked sink can
        // make this check time out, which must not fail a finished query.
        let has_gaps = !has_more && scanning.reading.count < task.size;
        if has_gaps
            && self
                .run
                .worker
                .wait(self.run.cluster().has_log_start_advanced(&task.spans))
                .unwrap_or(false)
        {
            let topic = &self.tables[scanning.table].source().topic;
            self.output.warn(format!(
                "the result may be incomplete, because records of {topic} were deleted while the \
                 query ran"
            ))?;
        }

        if self.output.is_overdue() {
            self.release()?;
        }

        Ok(has_more)
    }
}

impl Host for Attempt<'_, '_> {
    fn begin(&mut self, scan: &Scan) -> anyhow::Result<()> {
        let task = self.task_of(scan)?;
        let layout = &self.watches[scan.table].layout;
        let server_rows = self.run.server_rows.get(&layout.source.name);
        self.server_scan = server_rows.map(|rows| (rows.iter(), scan.columns.clone()));
        if self.server_scan.is_some() {
            self.scanning = None;
            return Ok(());
        }

        let decoder = Decoder::new(layout, &scan.columns, &self.interest, self.run)?;
        self.scanning = Some(ActiveScan {
            task,
            table: scan.table,
            reading: self
                .run
                .read(&self.tasks[task].spans, decoder.needs_headers())?,
            decoder,
            times: if layout.is_bounded_by_time() {
                scan.times.clone()
            } else {
                i64::MIN..=i64::MAX
            },
            has_record: false,
        });
        Ok(())
    }

    fn max_records(&self, scan: &Scan) -> u64 {
        self.tasks
            .iter()
            .find(|task| task.is_for(scan))
            .map_or(u64::MAX, |task| task.size)
    }

    fn next(&mut self, row: &mut Row) -> anyhow::Result<Option<Entry>> {
        if let Some((rows, columns)) = &mut self.server_scan {
            return Ok(rows.next().map(|own| {
                *row = Row::from_iter(
                    columns
                        .iter()
                        .map(|place| own.get(*place).cloned().unwrap_or_default()),
                );
                Entry::Row
            }));
        }

        while let Some(scanning) = &mut self.scanning {
            scanning.has_record = scanning.reading.advance();
            if !scanning.has_record {
                if self.fetch()? {
                    continue;
                }
                break;
            }

            let record = scanning.reading.current();
            if !scanning.times.contains(&record.timestamp) {
                continue;
            }

            let entry = match scanning.decoder.read(&record, row)? {
                DecodeOutcome::Row if !scanning.decoder.has_unknown_data() => Some(Entry::Row),
                verdict => self.handle_decode_outcome(verdict)?,
            };
            if entry.is_some() {
                return Ok(entry);
            }
        }

        Ok(None)
    }

    fn emit(&mut self, row: Row) -> anyhow::Result<bool> {
        self.output.show(row, false)?;
        if self.output.is_full() || self.output.is_overdue() {
            self.release()?;
        }
        Ok(self.output.wants_rows())
    }

    fn warn(&mut self, warning: String) -> anyhow::Result<()> {
        self.output.warn(warning)
    }

    fn report(&mut self, message: &str, is_of_record: bool) {
        let scanning = self
            .scanning
            .as_ref()
            .filter(|scanning| is_of_record && scanning.has_record);
        // Ignore the error: it can only be a cancellation, which the next fetch or row detects.
        let _ = self.output.fail(
            scanning.map(|scanning| scanning.reading.current()).as_ref(),
            message,
        );
    }
}
