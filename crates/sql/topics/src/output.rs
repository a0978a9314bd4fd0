//! The rows and warnings of a query attempt. Early output is buffered to allow a restart.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_sql::OutputRow;
use ottla_sql_language::{Column, LogicalSchema, Row, SqlType, Value};

use crate::reading::Record;
use crate::run::{QueryContext, Request};
use crate::spelling::{json_case_warning, with_original_case};
use crate::table::Table;
use crate::worker::Event;

/// The initial rows are buffered until any of these limits is reached.
const MAX_BUFFERED_ROWS: usize = 10_000;
const MAX_BUFFERED_BYTES: usize = 64 << 20;
const MAX_BUFFER_TIME: Duration = Duration::from_secs(1);
/// The maximum number of rows per batch sent to the sink.
const BATCH_ROWS: usize = 1_000;
const BATCH_BYTES: usize = 1 << 20;
/// The number of errors of each kind that are shown. The rest are only counted.
const MAX_SHOWN_ERRORS: u64 = 3;
/// The limit on skipped records that are tracked, so that a second scan does not recount them.
const MAX_TRACKED_SKIPS: usize = 100_000;

pub(crate) struct Output<'a> {
    run: &'a QueryContext<'a>,
    schema: LogicalSchema,
    held: Option<BufferedOutput>,
    rows: Vec<OutputRow>,
    /// The size of `rows`.
    bytes: usize,
    /// The number of rows remaining under the row limit.
    left: u64,
    unreadable: u64,
    failed: u64,
    empty: u64,
    skipped: HashSet<(Arc<str>, i32, i64)>,
}

struct BufferedOutput {
    since: Instant,
    warnings: Vec<String>,
}

/// Sends the result of EXPLAIN, with a row for each line.
pub(crate) fn show_plan(
    run: &QueryContext<'_>,
    dialect: &str,
    schema: &LogicalSchema,
    plan: &str,
) -> anyhow::Result<bool> {
    let mut output = Output::new(
        run,
        LogicalSchema::new(vec![Column::value("PLAN", SqlType::String)]),
        None,
    );
    for line in format!("Dialect: {dialect}\nColumns: {schema}\n{plan}").lines() {
        output.show(vec![Value::String(line.replace('\t', " ").into())], false)?;
    }
    output.finish(&[])
}

impl<'a> Output<'a> {
    pub(crate) fn new(
        run: &'a QueryContext<'a>,
        schema: LogicalSchema,
        limit: Option<u64>,
    ) -> Output<'a> {
        Output {
            run,
            schema,
            held: Some(BufferedOutput {
                since: Instant::now(),
                warnings: Vec::new(),
            }),
            rows: Vec::new(),
            bytes: 0,
            left: limit
                .into_iter()
                .chain(run.row_limit)
                .min()
                .unwrap_or(u64::MAX),
            unreadable: 0,
            failed: 0,
            empty: 0,
            skipped: HashSet::new(),
        }
    }

    /// Prepares for a continuous query's next attempt, whose columns may have wider types.
    pub(crate) fn resumed(
        mut self,
        schema: LogicalSchema,
        limit: Option<u64>,
        tables: &[Table],
    ) -> anyhow::Result<Output<'a>> {
        if self.is_held() {
            return Ok(Output::new(self.run, schema, limit));
        }
        self.flush()?;
        self.schema = schema;
        self.begin(tables).map(|()| self)
    }

    pub(crate) fn is_held(&self) -> bool {
        self.held.is_some()
    }

    pub(crate) fn wants_rows(&self) -> bool {
        self.left > 0
    }

    pub(crate) fn is_full(&self) -> bool {
        self.is_held() && (self.rows.len() >= MAX_BUFFERED_ROWS || self.bytes >= MAX_BUFFERED_BYTES)
    }

    /// Returns whether the buffering time limit has expired.
    pub(crate) fn is_overdue(&self) -> bool {
        let may_be_released = !self.rows.is_empty() && !self.run.cluster().confinement.holds_rows;
        may_be_released
            && self
                .held
                .as_ref()
                .is_some_and(|held| held.since.elapsed() > MAX_BUFFER_TIME)
    }

    pub(crate) fn show(&mut self, columns: Row, tombstone: bool) -> anyhow::Result<()> {
        if !self.wants_rows() {
            return Ok(());
        }
        let row = OutputRow {
            columns,
            tombstone,
            key: Vec::new(),
            window: None,
        };
        self.left -= 1;
        self.bytes += row.bytes();
        self.rows.push(row);
        if self.rows.len() >= BATCH_ROWS || self.bytes >= BATCH_BYTES {
            self.flush()
        } else {
            Ok(())
        }
    }

    /// Sends pending rows to the sink, unless output is still being held back.
    pub(crate) fn flush(&mut self) -> anyhow::Result<()> {
        if self.is_held() || self.rows.is_empty() {
            return Ok(());
        }
        self.bytes = 0;
        self.run
            .worker
            .send(Event::Rows(std::mem::take(&mut self.rows)))
    }

    /// Sends the buffered output to the sink. After this, the query cannot restart.
    pub(crate) fn release(&mut self, tables: &[Table]) -> anyhow::Result<()> {
        let Some(held) = self.held.take() else {
            return Ok(());
        };
        let worker = self.run.worker;
        let inferred_topics = || tables.iter().filter_map(Table::inferred_topic);
        inferred_topics()
            .filter_map(|inferred| inferred.hint())
            .try_for_each(|hint| worker.send(Event::Notice(hint)))?;
        let hidden = inferred_topics().flat_map(|inferred| inferred.hidden_fields());
        hidden
            .chain(held.warnings)
            .try_for_each(|warning| worker.send(Event::Warning(warning)))?;
        self.begin(tables)?;
        self.bytes = 0;
        worker.send(Event::Rows(std::mem::take(&mut self.rows)))
    }

    /// Sends the result's schema, with the records' letter case if the request asks for that.
    fn begin(&self, tables: &[Table]) -> anyhow::Result<()> {
        let worker = self.run.worker;
        let Request {
            text, keeps_case, ..
        } = self.run.request;
        let columns = Vec::from_iter(
            tables
                .iter()
                .flat_map(|table| Vec::from_iter(table.layout().members().cloned())),
        );
        json_case_warning(&columns, text)
            .into_iter()
            .try_for_each(|warning| worker.send(Event::Warning(warning)))?;
        worker.send(Event::Begin(if *keeps_case {
            with_original_case(&self.schema, &columns, text)
        } else {
            self.schema.clone()
        }))
    }

    pub(crate) fn warn(&mut self, warning: String) -> anyhow::Result<()> {
        self.flush()?;
        match &mut self.held {
            Some(held) => held.warnings.push(warning),
            None => self.run.worker.send(Event::Warning(warning))?,
        }
        Ok(())
    }

    pub(crate) fn warn_for_registry(&mut self) -> anyhow::Result<()> {
        self.run
            .registry()
            .map(|registry| registry.notices())
            .unwrap_or_default()
            .into_iter()
            .try_for_each(|notice| self.warn(notice))
    }

    pub(crate) fn warn_of_loss(&mut self, record: &Record<'_>, loss: &str) -> anyhow::Result<()> {
        self.warn(format!("{} has {loss}", record.place()))
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.bytes
    }

    /// Records an evaluation error that produced NULL or dropped a row.
    pub(crate) fn fail(
        &mut self,
        record: Option<&Record<'_>>,
        message: &str,
    ) -> anyhow::Result<()> {
        self.failed += 1;
        match record {
            _ if self.failed > MAX_SHOWN_ERRORS => Ok(()),
            Some(record) => self.warn(format!("{}: {message}", record.place())),
            None => self.warn(message.to_owned()),
        }
    }

    pub(crate) fn is_first_skip(&mut self, table: &Table, record: &Record<'_>) -> bool {
        self.skipped.len() >= MAX_TRACKED_SKIPS
            || self
                .skipped
                .insert((table.source().name.clone(), record.partition, record.offset))
    }

    pub(crate) fn count_empty(&mut self) {
        self.empty += 1;
    }

    /// Reports a skipped record. `wider` is its table, if the inferred schema was widened for it.
    pub(crate) fn skip_unreadable(
        &mut self,
        record: &Record<'_>,
        message: &str,
        wider: Option<&Table>,
    ) -> anyhow::Result<()> {
        self.unreadable += 1;
        if self.unreadable > MAX_SHOWN_ERRORS {
            return Ok(());
        }
        // A declared stream maps schemas to other types.
        let plain = wider.and_then(Table::inferred_topic).filter(|inferred| {
            inferred
                .guesses
                .iter()
                .all(|guess| !guess.spec.format.uses_registry())
        });
        let advice = plain
            .map(|inferred| format!("; it fits after: {}", inferred.declaration()))
            .unwrap_or_default();
        self.warn(format!("skipped {}: {message}{advice}", record.place()))
    }

    /// Finishes the output. Returns false if unreadable records were skipped.
    pub(crate) fn finish(&mut self, tables: &[Table]) -> anyhow::Result<bool> {
        self.warn_for_registry()?;
        self.release(tables)?;
        self.flush()?;
        let worker = self.run.worker;
        let Output {
            unreadable,
            failed,
            empty,
            ..
        } = &*self;
        worker.send(Event::End)?;

        if *empty > 0 {
            worker.send(Event::Notice(format!(
                "records left out because they are blank, or lack the value or key that their \
                 declaration needs: {empty}"
            )))?;
        }

        if *failed > MAX_SHOWN_ERRORS {
            worker.send(Event::Warning(format!(
                "failures in all, each of which gave NULL or left out its row: {failed}"
            )))?;
        }

        if *unreadable > 0 {
            worker.send(Event::Warning(format!(
                "the result is incomplete; records that could not be read: {unreadable}"
            )))?;
        }

        Ok(*unreadable == 0)
    }
}
