//! Passes the records of topics through a query, and prints its rows.
//!
//! Tables are read first and whole, so a join sees their present rows. A record that does not fit the
//! guessed columns widens them, and the query starts again, unless rows have been printed by then.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ottla_cli::exit::Failure;
use ottla_client::ConsumerRecord;
use ottla_sql::{Engine, FinalRows, Incident, IncidentKind, MemoryTopics, OutputRow, ProcessingLog, Properties, Source, TransientQuery};
use ottla_sql_formats::{Omissions, Part, SchemaRegistry};
use ottla_sql_language::ast::{Query, SelectItem, SourceKind};
use ottla_sql_language::{SqlError, SqlType, quoted_if_needed};
use ottla_streams::Batch;
use tokio::time::Instant;

use super::offer::{Coverage, Offer, declaration};
use super::reader::{Cluster, Spans};
use crate::cell;
use crate::screen::Screen;

/// The first rows are held back until one of these is reached, so that a query can start again unseen.
const HELD_ROWS: usize = 10_000;
const HELD_BYTES: usize = 64 << 20;
const HELD_FOR: Duration = Duration::from_secs(1);
/// How often a query that follows its topics looks for new partitions.
const PARTITION_CHECK: Duration = Duration::from_secs(5);
/// After so many records that did not fit, the columns stay as they are.
const MAX_GUESSES: usize = 50;
/// So many failures of each kind are shown, and the others only counted.
const SHOWN: u64 = 3;

pub(super) struct Question<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) engine: &'a Engine,
    pub(super) registry: Option<&'a dyn SchemaRegistry>,
    pub(super) topics: &'a MemoryTopics,
    pub(super) properties: &'a Properties,
    pub(super) query: &'a Query,
    /// The query has `EMIT CHANGES`.
    pub(super) follows: bool,
    /// For the state, and the rows that cannot be printed yet.
    pub(super) max_bytes: usize,
}

/// An offered topic in one attempt.
struct Guessed<'a> {
    offer: &'a mut Offer,
    source: Source,
    /// Set while the result would show a member that the columns lack.
    coverage: Option<Coverage>,
    omissions: Omissions,
}

#[derive(PartialEq)]
enum Next {
    GoOn,
    /// There are enough rows.
    Stop,
    StartAgain,
}

impl Question<'_> {
    /// Returns false if records could not be read.
    pub(super) async fn answer(&self, screen: &mut Screen<'_>, mut offers: Vec<Offer>) -> anyhow::Result<bool> {
        let _rests = Rests(self.cluster);
        let mut guesses = 0;
        loop {
            let mut attempt = self.attempt(screen, &mut offers, &mut guesses)?;
            if attempt.run().await? != Next::StartAgain {
                return attempt.finish();
            }
        }
    }

    fn attempt<'a, 's>(
        &'a self,
        screen: &'a mut Screen<'s>,
        offers: &'a mut [Offer],
        guesses: &'a mut usize,
    ) -> anyhow::Result<Attempt<'a, 's>> {
        let (mut engine, mut guessed) = (self.engine.clone(), Vec::new());
        for offer in offers {
            let source = offer.source(self.registry)?;
            engine.declare(source.clone());
            guessed.push(Guessed { offer, source, coverage: None, omissions: Omissions::default() });
        }
        let query = engine.one_off(self.query, self.properties, self.topics).map_err(|error| with_columns(error, &guessed))?;
        let is_scalar = |sql_type: &SqlType| sql_type.depth() == 1;
        if self.query.select.iter().any(|item| !matches!(item, SelectItem::Single { .. }))
            || !query.schema.columns.iter().all(|column| is_scalar(&column.sql_type))
        {
            guessed.iter_mut().for_each(|each| each.coverage = Some(Coverage::of(&each.source)));
        }
        let ((row_sender, rows), (incident_sender, incidents)) = (mpsc::channel(), mpsc::channel());
        let log: ProcessingLog = Arc::new(move |incident| _ = incident_sender.send(incident));
        let properties = query.streams_properties();
        let properties = properties.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let (waiting_bytes, max_bytes) = (Arc::new(AtomicUsize::new(0)), self.max_bytes);
        let waiting = Arc::clone(&waiting_bytes);
        // One record can give any number of rows in a join. A row that is dropped here fails the query.
        let take = move |row: OutputRow| {
            if waiting.fetch_add(row.bytes(), Ordering::Relaxed) <= max_bytes {
                let _ = row_sender.send(row);
            }
        };
        let task = Batch::new(properties, |app| query.build(app, &log, Arc::new(take)))?;
        Ok(Attempt {
            question: self,
            finals: (query.kind == SourceKind::Table).then(FinalRows::default),
            left: query.limit.map_or(u64::MAX, u64::from).min(screen.row_limit.unwrap_or(u64::MAX)),
            held: Some(Held { since: Instant::now(), rows: Vec::new(), bytes: 0, warnings: Vec::new() }),
            counts: Counts::default(),
            screen,
            guessed,
            guesses,
            query,
            task,
            rows,
            waiting_bytes,
            log,
            incidents,
        })
    }
}

/// Stops the fetching however a question ends, also by Ctrl-C.
struct Rests<'a>(&'a Cluster);

impl Drop for Rests<'_> {
    fn drop(&mut self) {
        self.0.rest();
    }
}

fn with_columns(mut error: SqlError, guessed: &[Guessed]) -> SqlError {
    for Guessed { source, .. } in guessed {
        let columns: Vec<String> = source
            .schema
            .columns
            .iter()
            .map(|column| format!("{} {}", quoted_if_needed(&column.name), column.sql_type.base_name()))
            .collect();
        error.message += &format!("\nThe records of {} show: {}", source.topic, columns.join(", "));
    }
    error
}

struct Held {
    since: Instant,
    rows: Vec<OutputRow>,
    bytes: usize,
    warnings: Vec<String>,
}

#[derive(Default)]
struct Counts {
    unreadable: u64,
    failed: u64,
    /// The records of streams that have no value, and those of tables that have no key.
    empty: u64,
}

struct Attempt<'a, 's> {
    question: &'a Question<'a>,
    screen: &'a mut Screen<'s>,
    guessed: Vec<Guessed<'a>>,
    guesses: &'a mut usize,
    query: TransientQuery,
    task: Batch,
    rows: mpsc::Receiver<OutputRow>,
    /// The size of `rows`.
    waiting_bytes: Arc<AtomicUsize>,
    log: ProcessingLog,
    incidents: mpsc::Receiver<Incident>,
    /// The rows of a table, until the present end is reached.
    finals: Option<FinalRows>,
    held: Option<Held>,
    /// How many more rows are wanted.
    left: u64,
    counts: Counts,
}

impl Attempt<'_, '_> {
    async fn run(&mut self) -> anyhow::Result<Next> {
        let (cluster, mut all) = (self.question.cluster, Spans::new());
        for kind in [SourceKind::Table, SourceKind::Stream] {
            let mut spans = Spans::new();
            for source in self.query.sources.iter().filter(|source| source.kind == kind) {
                spans.extend(cluster.spans(&source.topic).await?.into_iter().filter(|(partition, _)| !all.contains_key(partition)));
            }
            let mut reading = cluster.read(&spans)?;
            while let records @ [_, ..] = &reading.next().await?[..] {
                match self.take(records)? {
                    Next::GoOn => {}
                    other => return Ok(other),
                }
            }
            all.extend(spans);
        }
        if !self.question.follows {
            self.task.finish()?;
        }
        self.collect()?;
        self.release()?;
        let mut rows = self.finals.take().map(FinalRows::into_rows).unwrap_or_default();
        if rows.is_empty() && !self.question.follows {
            rows.extend(self.query.row_of_nothing(&self.log)?);
            self.collect()?;
        }
        for columns in rows {
            self.show(OutputRow { columns, tombstone: false, key: Vec::new(), window: None })?;
        }
        if self.question.follows {
            cluster.follow(&all)?;
            let mut checked = Instant::now();
            while self.left > 0 {
                self.screen.flush()?;
                if checked.elapsed() > PARTITION_CHECK {
                    cluster.follow_new(&mut all).await?;
                    checked = Instant::now();
                }
                self.take(&cluster.poll().await?)?;
            }
        }
        Ok(Next::Stop)
    }

    fn take(&mut self, records: &[ConsumerRecord]) -> anyhow::Result<Next> {
        for record in records {
            if self.left == 0 {
                return Ok(Next::Stop);
            }
            let is_of = |kind| self.query.sources.iter().any(|source| source.kind == kind && source.topic == *record.topic);
            self.counts.empty +=
                u64::from(record.value.is_none() && is_of(SourceKind::Stream) || record.key.is_none() && is_of(SourceKind::Table));
            self.task.process(record)?;
            if self.check(record)? == Next::StartAgain {
                return Ok(Next::StartAgain);
            }
            self.collect()?;
        }
        if self.held.as_ref().is_some_and(|held| held.since.elapsed() > HELD_FOR && !held.rows.is_empty()) {
            self.release()?;
        }
        self.screen.flush()?;
        Ok(Next::GoOn)
    }

    /// Reports what has gone wrong with a record, or asks for a new start with wider columns.
    fn check(&mut self, record: &ConsumerRecord) -> anyhow::Result<Next> {
        let place = || format!("{}, partition {}, offset {}", record.topic, record.partition, record.offset);
        while let Ok(incident) = self.incidents.try_recv() {
            if !matches!(incident.kind, IncidentKind::Deserialization { .. }) {
                self.counts.failed += 1;
                if self.counts.failed <= SHOWN {
                    self.warn(format!("{}: {}", place(), incident.message))?;
                }
                continue;
            }
            let wider = self.widen(record);
            if wider.is_some() && self.held.is_some() {
                return Ok(Next::StartAgain);
            }
            self.counts.unreadable += 1;
            if self.counts.unreadable <= SHOWN {
                let advice = wider.map(|source| format!("; it fits after: {}", declaration(&source))).unwrap_or_default();
                self.warn(format!("skipped {}: {}{advice}", place(), incident.message))?;
            }
        }
        for notice in self.question.registry.map(|registry| registry.notices()).unwrap_or_default() {
            self.warn(notice)?;
        }
        let Some(index) = self.guessed.iter().position(|each| each.source.topic == *record.topic) else { return Ok(Next::GoOn) };
        for (part, bytes) in [(Part::Key, &record.key), (Part::Value, &record.value)] {
            let Guessed { source, omissions, .. } = &mut self.guessed[index];
            let spec = if part == Part::Key { &source.key_format } else { &source.value_format };
            if let Some((registry, bytes)) = self.question.registry.zip(bytes.as_ref())
                && let Some(field) = omissions.find(&source.topic, (part, &bytes[..]), spec, &source.schema.columns, registry)
            {
                self.warn(format!(
                    "{} has a schema with the field {field}, which the columns leave out; CREATE STREAM declares others",
                    place()
                ))?;
            }
        }
        if let Some(member) = self.guessed[index].coverage.as_ref().and_then(|coverage| coverage.missed(record)) {
            if self.held.is_some() && self.widen(record).is_some() {
                return Ok(Next::StartAgain);
            }
            self.guessed[index].coverage = None;
            self.warn(format!("{} has the field '{member}', which the guessed columns leave out; CREATE STREAM declares others", place()))?;
        }
        Ok(Next::GoOn)
    }

    /// Adds a record to the sample of its topic. Returns the new guess if it has other columns.
    fn widen(&mut self, record: &ConsumerRecord) -> Option<Source> {
        let guessed = self.guessed.iter_mut().find(|each| each.source.topic == *record.topic).filter(|_| *self.guesses < MAX_GUESSES)?;
        *self.guesses += 1;
        guessed.offer.add(record);
        guessed.offer.source(self.question.registry).ok().filter(|wider| *wider != guessed.source)
    }

    fn warn(&mut self, warning: String) -> anyhow::Result<()> {
        match &mut self.held {
            Some(held) => held.warnings.push(warning),
            None => self.screen.warn(&warning)?,
        }
        Ok(())
    }

    fn collect(&mut self) -> anyhow::Result<()> {
        let kept = self.task.state_bytes() + self.finals.as_ref().map_or(0, FinalRows::bytes);
        if kept + self.waiting_bytes.swap(0, Ordering::Relaxed) > self.question.max_bytes {
            let failure = Failure::new(format!("the query needs more than {} MB of memory", self.question.max_bytes >> 20));
            return Err(failure.advise("narrow it with WHERE, raise --max-memory, or use a server, which keeps state on disk").into());
        }
        while let Ok(row) = self.rows.try_recv() {
            match &mut self.finals {
                Some(finals) => finals.add(row),
                None => self.show(row)?,
            }
        }
        Ok(())
    }

    fn show(&mut self, row: OutputRow) -> anyhow::Result<()> {
        if self.left == 0 {
            return Ok(());
        }
        self.left -= 1;
        let Some(held) = &mut self.held else { return self.print(&row) };
        held.bytes += row.bytes();
        held.rows.push(row);
        if held.rows.len() < HELD_ROWS && held.bytes < HELD_BYTES { Ok(()) } else { self.release() }
    }

    fn print(&mut self, row: &OutputRow) -> anyhow::Result<()> {
        let cells = row.columns.iter().zip(&self.query.schema.columns).map(|(value, column)| cell::of_value(value, &column.sql_type));
        self.screen.row(cells.collect(), row.tombstone)?;
        Ok(())
    }

    /// Prints what was held back. From then on the query cannot start again.
    fn release(&mut self) -> anyhow::Result<()> {
        let Some(held) = self.held.take() else { return Ok(()) };
        for Guessed { offer, source, .. } in &self.guessed {
            for name in offer.hidden_fields(source, self.question.registry) {
                self.screen.warn(&format!("the field {name} of {} is left out, because SQL has a column of that name", source.topic))?;
            }
        }
        self.query.warnings.iter().chain(&held.warnings).try_for_each(|warning| self.screen.warn(warning))?;
        self.screen.begin(&self.query.schema, None)?;
        held.rows.iter().try_for_each(|row| self.print(row))
    }

    fn finish(&mut self) -> anyhow::Result<bool> {
        self.release()?;
        self.screen.end()?;
        let Counts { unreadable, failed, empty } = self.counts;
        if empty > 0 {
            self.screen.notice(&format!("records left out because a stream needs a value, and a table a key: {empty}"))?;
        }
        if failed > SHOWN {
            self.screen.warn(&format!("failures in all, each of which gave NULL or left out its row: {failed}"))?;
        }
        if unreadable > 0 {
            self.screen.warn(&format!("the result is incomplete; records that could not be read: {unreadable}"))?;
        }
        Ok(unreadable == 0)
    }
}
