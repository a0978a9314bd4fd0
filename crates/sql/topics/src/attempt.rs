//! One execution of a query plan: feeds records to the engine and collects its rows.
//!
//! A record that widens the inferred columns ends the attempt, unless rows were already shown.

use std::fmt;
use std::ops::RangeInclusive;

use anyhow::bail;
use ottla_sql_formats::{OmittedFieldFinder, UsedFields};
use ottla_sql_language::Row;
use ottla_sql_standard::{Entry, Host, PlannedQuery, Scan, TableColumn};

use crate::cluster::{OffsetRanges, count_offsets};
use crate::coverage::Coverage;
use crate::decoder::{DecodeOutcome, Decoder};
use crate::inferred::SMALL_TOPIC_RECORDS;
use crate::layout::Layout;
use crate::output::Output;
use crate::reading::MergeReader;
use crate::run::QueryContext;
use crate::table::{SamplingStop, Table};

/// Limits on checking unread records against the inferred schema, which delays the first row.
const MAX_CHECKED_RECORDS: u64 = 1_000_000;
const MAX_CHECKED_BYTES: usize = 256 << 20;

/// Signals a restart, because the inferred columns changed or need verifying.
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
    columns: Vec<TableColumn>,
    is_done: bool,
}

impl Task {
    fn is_for(&self, scan: &Scan) -> bool {
        let Scan { table, columns, times, offsets, partitions } = &self.scan;
        (table, columns, times, offsets, partitions) == (&scan.table, &scan.columns, &scan.times, &scan.offsets, &scan.partitions)
    }
}

struct TableState {
    layout: Layout,
    omissions: OmittedFieldFinder,
    /// Detects JSON fields missing from the schema. Set only if they would be in the result.
    coverage: Option<Coverage>,
    has_warned_of_member: bool,
}

struct ActiveScan<'a> {
    task: usize,
    table: usize,
    reading: MergeReader<'a>,
    decoder: Decoder,
    times: RangeInclusive<i64>,
    has_guessed_schemas: bool,
    /// Whether the reader is positioned at the record last passed to the engine.
    has_record: bool,
}

pub(crate) struct Attempt<'a> {
    run: &'a QueryContext<'a>,
    tables: &'a mut [Table],
    watches: Vec<TableState>,
    interest: UsedFields,
    tasks: Vec<Task>,
    scanning: Option<ActiveScan<'a>>,
    /// Whether to verify the inferred schemas before showing rows. Done at most once.
    checks_ahead: &'a mut bool,
    pub(crate) output: Output<'a>,
}

impl<'a> Attempt<'a> {
    pub(crate) fn new(
        run: &'a QueryContext<'a>,
        tables: &'a mut [Table],
        planned: &PlannedQuery,
        interest: &UsedFields,
        checks_ahead: &'a mut bool,
    ) -> anyhow::Result<Attempt<'a>> {
        let shows_whole = planned.has_star || planned.schema.columns.iter().any(|column| column.sql_type.depth() > 1);
        let watch = |table: &Table| TableState {
            layout: table.layout(),
            omissions: OmittedFieldFinder::default(),
            coverage: table.offer().filter(|_| shows_whole).map(|offer| Coverage::from_registry_formats(&offer.source)),
            has_warned_of_member: false,
        };
        let mut attempt = Attempt {
            run,
            watches: tables.iter().map(watch).collect(),
            tables,
            interest: UsedFields { has_star: planned.has_star || interest.has_star, ..interest.clone() },
            tasks: Vec::new(),
            scanning: None,
            checks_ahead,
            output: Output::new(run, planned.schema.clone(), None),
        };
        // Fetch all offsets up front: a blocked sink could make later requests time out.
        planned.scans().iter().try_for_each(|scan| attempt.task_of(scan).map(drop))?;
        Ok(attempt)
    }

    fn task_of(&mut self, scan: &Scan) -> anyhow::Result<usize> {
        if let Some(known) = self.tasks.iter().position(|task| task.is_for(scan)) {
            return Ok(known);
        }
        let (spans, all) = (self.tables[scan.table].spans_of(scan, self.run)?, self.watches[scan.table].layout.to_engine_table().columns);
        let columns = scan.columns.iter().map(|place| all[*place].clone()).collect();
        self.tasks.push(Task { scan: scan.clone(), spans, columns, is_done: false });
        Ok(self.tasks.len() - 1)
    }

    /// Returns the tables that still have unsampled, unread records.
    pub(crate) fn unread_tables(&self) -> impl Iterator<Item = &Table> {
        let is_read = |index: usize, table: &Table| {
            let is_all =
                |task: &Task| count_offsets(&task.spans) == count_offsets(&table.snapshot.spans) && *task.scan.times.end() == i64::MAX;
            table.is_searched || self.tasks.iter().any(|task| task.scan.table == index && task.is_done && is_all(task))
        };
        self.tables.iter().enumerate().filter(move |(index, table)| !is_read(*index, table)).map(|(_, table)| table)
    }

    pub(crate) fn tables(&self) -> &[Table] {
        self.tables
    }

    pub(crate) fn finish(&mut self) -> anyhow::Result<bool> {
        self.output.finish(self.tables)
    }

    /// Emits the buffered rows, unless the unread records require wider columns first.
    fn release(&mut self) -> anyhow::Result<()> {
        let open: Vec<&Task> = self.tasks.iter().filter(|task| !task.is_done && self.tables[task.scan.table].may_change()).collect();
        let size = open.iter().map(|task| count_offsets(&task.spans)).fold(0, u64::saturating_add);
        if !std::mem::take(self.checks_ahead) || open.is_empty() || size > MAX_CHECKED_RECORDS {
            return self.output.release(self.tables);
        }
        for task in open {
            let mut reading = self.run.read(&task.spans, false)?;
            self.tables[task.scan.table].sample_more(
                &mut reading,
                &task.columns,
                &self.interest,
                SamplingStop::Bytes(MAX_CHECKED_BYTES),
                self.run,
            )?;
        }
        Err(RestartQuery.into())
    }

    /// Handles a record that is not a plain row or has a schema. Returns its entry, if any.
    fn handle_decode_outcome(&mut self, verdict: DecodeOutcome) -> anyhow::Result<Option<Entry>> {
        let Some(ActiveScan { task, table, reading, decoder, has_guessed_schemas, .. }) = &mut self.scanning else { return Ok(None) };
        let (record, mut unknown, output) = (reading.current(), decoder.take_unknown_data(), &mut self.output);
        let (watch, table, run) = (&mut self.watches[*table], &mut self.tables[*table], self.run);
        let is_told = watch.has_warned_of_member && unknown.member.is_some() && !matches!(verdict, DecodeOutcome::Unreadable(_));
        let is_wider = !is_told && table.widen(unknown.parts, &record, run);
        if is_wider && output.is_held() {
            // Scale the look-ahead with the wasted work, to keep restarts few.
            let until = SamplingStop::Records(reading.count.saturating_mul(4).max(SMALL_TOPIC_RECORDS));
            table.sample_more(reading, &self.tasks[*task].columns, &self.interest, until, run)?;
            return Err(RestartQuery.into());
        }
        if *has_guessed_schemas {
            watch.layout.omitted(&mut watch.omissions, &record, run).into_iter().try_for_each(|warning| output.warn(warning))?;
            let coverage = watch.coverage.as_ref().filter(|_| !watch.has_warned_of_member);
            unknown.member = unknown.member.or_else(|| coverage?.missed(&record));
        }
        if let Some(member) = unknown.member.filter(|_| !watch.has_warned_of_member) {
            watch.has_warned_of_member = true;
            output.warn_omitted_field(&record, &member)?;
        }
        match verdict {
            DecodeOutcome::Row => return Ok(Some(Entry::Row)),
            DecodeOutcome::Tombstone => return Ok(Some(Entry::Tombstone)),
            DecodeOutcome::Unreadable(message) if run.settings.stops_at_unreadable => bail!("cannot read {}: {message}", record.place()),
            DecodeOutcome::BadTimestamp(cause) if run.settings.stops_without_time => bail!("{} has no time: {cause}", record.place()),
            _ if !output.is_first_skip(table, &record) => {}
            DecodeOutcome::Empty => output.count_empty(),
            DecodeOutcome::BadTimestamp(cause) => output.fail(Some(&record), &format!("Failed to extract timestamp from row: {cause}"))?,
            DecodeOutcome::Unreadable(message) => output.skip_unreadable(&record, &message, is_wider.then_some(table))?,
        }
        Ok(None)
    }

    /// Flushes output and waits for records. Returns false at the end of the scan.
    fn fetch(&mut self) -> anyhow::Result<bool> {
        self.output.warn_for_registry()?;
        self.output.flush()?;
        let Some(scanning) = &mut self.scanning else { return Ok(false) };
        let has_more = scanning.reading.fetch()?;
        let task = &mut self.tasks[scanning.task];
        task.is_done |= !has_more;
        // Offset gaps may mean compaction, or records deleted during the scan. A blocked sink can
        // make this check time out, which must not fail a finished query.
        let has_gaps = !has_more && scanning.reading.count < count_offsets(&task.spans);
        if has_gaps && self.run.worker.wait(self.run.cluster().has_log_start_advanced(&task.spans)).unwrap_or(false) {
            let topic = &self.tables[scanning.table].source().topic;
            self.output.warn(format!("the result may be incomplete, because records of {topic} were deleted while the query ran"))?;
        }
        if self.output.is_overdue() {
            self.release()?;
        }
        Ok(has_more)
    }
}

impl Host for Attempt<'_> {
    fn begin(&mut self, scan: &Scan) -> anyhow::Result<()> {
        let task = self.task_of(scan)?;
        let layout = &self.watches[scan.table].layout;
        let decoder = Decoder::new(layout, &scan.columns, &self.interest, self.run)?;
        self.scanning = Some(ActiveScan {
            task,
            table: scan.table,
            reading: self.run.read(&self.tasks[task].spans, decoder.needs_headers())?,
            decoder,
            times: if layout.is_bounded_by_time() { scan.times.clone() } else { i64::MIN..=i64::MAX },
            has_guessed_schemas: layout.has_guessed_schemas(),
            has_record: false,
        });
        Ok(())
    }

    fn next(&mut self, row: &mut Row) -> anyhow::Result<Option<Entry>> {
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
                DecodeOutcome::Row if !scanning.decoder.has_unknown_data() && !scanning.has_guessed_schemas => Some(Entry::Row),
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
        let scanning = self.scanning.as_ref().filter(|scanning| is_of_record && scanning.has_record);
        // Ignore the error: it can only be a cancellation, which the next fetch or row detects.
        let _ = self.output.fail(scanning.map(|scanning| scanning.reading.current()).as_ref(), message);
    }
}
