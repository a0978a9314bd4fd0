//! Runs an `EMIT CHANGES` query that aggregates, joins or reads a table, with the streaming engine.
//!
//! A single task reads all partitions, so joins and aggregations see all data. Tables are fully
//! loaded first. A record that does not fit the inferred columns widens them and restarts the
//! query, unless rows have already been printed.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Instant;

use anyhow::bail;
use ottla_client_core::ConsumerRecord;
use ottla_sql::{
    FinalRows, Incident, IncidentKind, MemoryTopics, OutputRow, ProcessingLog, TransientQuery,
};
use ottla_sql_formats::UsedFields;
use ottla_sql_language::SqlError;
use ottla_sql_language::ast::{
    Emit, Identifier, Interval, Query, SelectItem, SourceKind, Statement, TimeUnit, Within,
};
use ottla_sql_language::standard::parse_query;
use ottla_streams_core::Batch;

use crate::attempt::RestartQuery;
use crate::cluster::{OffsetRanges, PARTITION_CHECK_INTERVAL};
use crate::confinement::STATE_MEMORY_ADVICE;
use crate::decoder::BlankValuePolicy;
use crate::layout::Layout;
use crate::mentions::names_in;
use crate::naming::resolve_tables;
use crate::output::{Output, show_plan};
use crate::reading::Record;
use crate::run::QueryContext;
use crate::stream_input::StreamInput;
use crate::table::{Columns, Table, add_aliases};

/// The default window for a stream-stream join without WITHIN.
const UNBOUNDED_JOIN_WINDOW: Interval = Interval {
    amount: 100_000,
    unit: TimeUnit::Days,
};

/// Runs until the query's limit, if any. Returns false if unreadable records were skipped.
pub(crate) fn follow(run: &QueryContext<'_>, text: &str, explains: bool) -> anyhow::Result<bool> {
    let mut query = parse(run, text)?;
    let relations =
        std::iter::once(&query.from).chain(query.joins.iter().map(|join| &join.relation));
    let mut tables = resolve_tables(
        run,
        &Vec::from_iter(relations.map(|relation| relation.source.clone())),
        text,
    )?;

    let is_stream = |name: &Identifier| {
        run.engine
            .source(&name.name)
            .is_none_or(|source| source.kind == SourceKind::Stream)
    };
    for join in query
        .joins
        .iter_mut()
        .filter(|join| is_stream(&query.from.source) && is_stream(&join.relation.source))
    {
        join.within.get_or_insert(Within {
            before: UNBOUNDED_JOIN_WINDOW,
            after: UNBOUNDED_JOIN_WINDOW,
            grace: None,
        });
    }

    let has_star = query
        .select
        .iter()
        .any(|item| !matches!(item, SelectItem::Single { .. }));
    let used_fields = UsedFields {
        names: names_in(text),
        has_star,
        ..UsedFields::default()
    };

    for table in &mut tables {
        if let Columns::Guessed(inferred) = &mut table.columns {
            inferred.truncate_times(run)?;
        }
    }

    if plan(run, &query, &tables).is_err() {
        add_aliases(&mut tables, &used_fields, run)?;
    }

    let lacks_name = |error: SqlError| {
        [SqlError::UNRESOLVED, SqlError::UNKNOWN_FIELD]
            .iter()
            .any(|words| error.message.contains(words))
    };

    // Sample further while the query names a column or field that has not been seen yet.
    for index in 0..tables.len() {
        while plan(run, &query, &tables).is_err_and(lacks_name)
            && tables[index].search(&used_fields, run)?
        {}
        let table = &mut tables[index];
        while table
            .inferred_topic()
            .is_some_and(|inferred| inferred.uses_unseen_field(&used_fields))
            && table.search(&used_fields, run)?
        {}
    }

    loop {
        let mut following = LiveQuery::new(run, &query, &used_fields, &mut tables)?;
        if explains {
            return show_plan(
                run,
                "ksqlDB",
                &following.query.schema,
                &following.query.explain().execution_plan,
            );
        }

        match following.run() {
            Ok(()) => return following.output.finish(following.tables),
            Err(error) if error.is::<RestartQuery>() => {}
            Err(error) => return following.output.flush().and(Err(error)),
        }
    }
}

/// Returns the query without its EMIT.
fn parse(run: &QueryContext<'_>, text: &str) -> Result<Query, SqlError> {
    match run.engine.parse(text) {
        Ok(Statement::Query(query)) if query.emit == Some(Emit::Final) => Err(SqlError::new(
            "EMIT FINAL needs a server. Without EMIT, a query gives the final results of all \
             windows.",
        )),
        Ok(Statement::Query(query)) => Ok(Query {
            emit: None,
            ..Query::clone(&query)
        }),
        Ok(_) => Err(SqlError::new("This statement is not a query.")),
        Err(mut error) => {
            if parse_query(text, run.engine).is_ok() {
                error.message += "\nWith EMIT, a query that aggregates, joins or reads a table has \
                                  ksqlDB's grammar, not standard SQL.";
            }
            Err(error)
        }
    }
}

fn plan(
    run: &QueryContext<'_>,
    parsed: &Query,
    tables: &[Table],
) -> Result<TransientQuery, SqlError> {
    let mut engine = run.engine.clone();
    let topics = MemoryTopics::default();
    let inferred_topics = || tables.iter().filter_map(Table::inferred_topic);
    inferred_topics().for_each(|inferred| engine.declare(StreamInput::source(&inferred.source)));
    // Declare every topic with one partition, because a single task reads them all.
    tables
        .iter()
        .for_each(|table| topics.insert(&table.source().topic, 1, 1));
    engine
        .one_off(parsed, run.properties, &topics)
        .map_err(|mut error| {
            error
                .message
                .extend(inferred_topics().map(|inferred| inferred.explanation()));
            error
        })
}

struct TableState {
    layout: Layout,
    blanks: BlankValuePolicy,
    input: Option<StreamInput>,
    has_warned_of_loss: bool,
}

struct LiveQuery<'a> {
    run: &'a QueryContext<'a>,
    tables: &'a mut [Table],
    table_states: Vec<TableState>,
    query: TransientQuery,
    task: Batch,
    rows: mpsc::Receiver<OutputRow>,
    /// The size of `rows`.
    waiting_bytes: Arc<AtomicUsize>,
    incidents: mpsc::Receiver<Incident>,
    /// A table's rows, buffered until the query has caught up.
    finals: Option<FinalRows>,
    output: Output<'a>,
}

impl<'a> LiveQuery<'a> {
    fn new(
        run: &'a QueryContext<'a>,
        parsed: &Query,
        used_fields: &UsedFields,
        tables: &'a mut [Table],
    ) -> anyhow::Result<LiveQuery<'a>> {
        let query = plan(run, parsed, tables)?;
        let new_table_state = |layout: Layout| {
            let input = StreamInput::new(&layout, used_fields, run)?;
            anyhow::Ok(TableState {
                blanks: BlankValuePolicy::from_layout(&layout),
                layout,
                input,
                has_warned_of_loss: false,
            })
        };

        let (row_sender, rows) = mpsc::channel();
        let (incident_sender, incidents) = mpsc::channel();
        let log: ProcessingLog = Arc::new(move |incident| _ = incident_sender.send(incident));
        let properties = query.streams_properties();
        let properties = properties
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        let waiting_bytes = Arc::new(AtomicUsize::new(0));
        let max_bytes = run.max_bytes();
        let waiting = Arc::clone(&waiting_bytes);

        // Cap the buffer, since a join's fan-out is unbounded. Rows over the cap are dropped here,
        // but still counted in `waiting_bytes`, so `collect` then fails the query.
        let buffer_row = move |row: OutputRow| {
            if waiting.fetch_add(row.bytes(), Ordering::Relaxed) <= max_bytes {
                let _ = row_sender.send(row);
            }
        };
        let task = Batch::new(properties, |app| {
            query.build(app, &log, Arc::new(buffer_row))
        })?;
        let mut output = Output::new(run, query.schema.clone(), query.limit.map(u64::from));
        query
            .warnings
            .iter()
            .try_for_each(|warning| output.warn(warning.clone()))?;

        let finals = (query.kind == SourceKind::Table).then(FinalRows::default);
        Ok(LiveQuery {
            run,
            table_states: tables
                .iter()
                .map(Table::layout)
                .map(new_table_state)
                .collect::<anyhow::Result<_>>()?,
            tables,
            query,
            task,
            rows,
            waiting_bytes,
            incidents,
            finals,
            output,
        })
    }

    fn run(&mut self) -> anyhow::Result<()> {
        let run = self.run;
        let mut all = OffsetRanges::new();
        // Read the existing records first, tables before streams. Then follow all partitions.
        for kind in [SourceKind::Table, SourceKind::Stream] {
            let mut spans = OffsetRanges::new();
            self.tables
                .iter()
                .filter(|table| table.source().kind == kind)
                .for_each(|table| spans.extend(table.snapshot.spans.clone()));
            spans.retain(|partition, _| !all.contains_key(partition));
            if kind == SourceKind::Stream && run.request.starts_at_end {
                spans.values_mut().for_each(|span| span.start = span.end);
            }

            let mut reading = run.read(
                &spans,
                self.query
                    .sources
                    .iter()
                    .any(|source| source.schema.headers().next().is_some()),
            )?;

            while self.output.wants_rows() && reading.fetch()? {
                while self.output.wants_rows() && reading.advance() {
                    self.take(&reading.current().owned())?;
                }
                self.emit_current_rows()?;
            }
            all.extend(spans);
        }

        self.output.release(self.tables)?;
        let mut rows = self
            .finals
            .take()
            .map(FinalRows::into_rows)
            .unwrap_or_default()
            .into_iter();
        rows.try_for_each(|columns| self.output.show(columns, false))?;
        run.cluster().follow(&all)?;

        let mut checked = Instant::now();
        while self.output.wants_rows() {
            self.emit_current_rows()?;
            if checked.elapsed() > PARTITION_CHECK_INTERVAL {
                run.worker
                    .wait(run.cluster().assign_new_partitions(&mut all))?;
                checked = Instant::now();
            }
            for mut record in run.worker.wait(run.cluster().poll())? {
                if let Some(convert) = run.convert {
                    convert(&mut record);
                }
                if self.output.wants_rows() {
                    self.take(&record)?;
                }
            }
        }

        Ok(())
    }

    fn emit_current_rows(&mut self) -> anyhow::Result<()> {
        self.output.warn_for_registry()?;
        if self.output.is_overdue() {
            self.output.release(self.tables)?;
        }
        self.output.flush()
    }

    /// Runs one record through the task, and handles its errors and results.
    fn take(&mut self, record: &ConsumerRecord) -> anyhow::Result<()> {
        let readers = || {
            self.table_states
                .iter()
                .filter(|state| state.layout.source.topic == *record.topic)
        };
        let is_of = |kind| readers().any(|state| state.layout.source.kind == kind);
        let is_blank =
            readers().all(|state| state.blanks.skips(&Record::from_consumer_record(record)));

        if is_blank
            || record.value.is_none() && is_of(SourceKind::Stream)
            || record.key.is_none() && is_of(SourceKind::Table)
        {
            self.output.count_empty();
        }

        if is_blank {
            return Ok(());
        }
        let Some(converted) = self.convert(record)? else {
            return Ok(());
        };

        self.task.process(&converted)?;
        self.check(&Record::from_consumer_record(record))?;
        self.collect()
    }

    /// Reports a record's errors, or requests a restart with wider columns.
    fn check(&mut self, record: &Record<'_>) -> anyhow::Result<()> {
        let run = self.run;
        let output = &mut self.output;
        let guessed = self.tables.iter().position(|table| {
            table.inferred_topic().is_some() && table.source().topic == **record.topic
        });

        while let Ok(incident) = self.incidents.try_recv() {
            if !matches!(incident.kind, IncidentKind::Deserialization { .. }) {
                output.fail(Some(record), &incident.message)?;
                continue;
            }
            let wider = guessed.filter(|index| self.tables[*index].widen([true; 2], record, run));
            if wider.is_some() && output.is_held() {
                return Err(RestartQuery.into());
            }
            output.skip_unreadable(
                record,
                &incident.message,
                wider.map(|index| &self.tables[index]),
            )?;
        }

        Ok(())
    }

    /// Returns the record as the engine reads it, or `None` if it is skipped.
    fn convert(&mut self, record: &ConsumerRecord) -> anyhow::Result<Option<ConsumerRecord>> {
        let mut converted = record.clone();
        let record = Record::from_consumer_record(record);
        let reader = self
            .table_states
            .iter_mut()
            .zip(&mut *self.tables)
            .find(|(state, _)| state.layout.source.topic == **record.topic);

        let Some((
            TableState {
                input: Some(input),
                has_warned_of_loss,
                ..
            },
            table,
        )) = reader
        else {
            return Ok(Some(converted));
        };

        let failure = input.convert(&mut converted)?;
        let unknown = input.decoder.take_unknown_data();
        let is_only_truncated =
            unknown.truncated.is_some() && unknown.member.is_none() && failure.is_none();
        if self.output.is_held()
            && !is_only_truncated
            && table.widen(unknown.parts, &record, self.run)
        {
            return Err(RestartQuery.into());
        }

        if let Some(loss) = unknown.loss()
            && !*has_warned_of_loss
        {
            *has_warned_of_loss = true;
            self.output.warn_of_loss(&record, &loss)?;
        }

        match failure {
            Some(message) if self.run.settings.stops_at_unreadable => {
                bail!("cannot read {}: {message}", record.place())
            }
            Some(message) => self
                .output
                .skip_unreadable(&record, &message, None)
                .map(|()| None),
            None => Ok(Some(converted)),
        }
    }

    /// Checks the memory limit, and moves the rows that the task has produced to the output.
    fn collect(&mut self) -> anyhow::Result<()> {
        let kept = self.task.state_bytes() + self.finals.as_ref().map_or(0, FinalRows::bytes);
        if kept + self.waiting_bytes.swap(0, Ordering::Relaxed) > self.run.max_bytes() {
            bail!(
                "the query needs more than {} MB of memory; {STATE_MEMORY_ADVICE}",
                self.run.max_bytes() >> 20
            );
        }
        while let Ok(row) = self.rows.try_recv() {
            match &mut self.finals {
                Some(finals) => finals.add(row),
                None => self.output.show(row.columns, row.tombstone)?,
            }
            if self.output.is_full() {
                self.output.release(self.tables)?;
            }
        }
        Ok(())
    }
}
