//! A topic as a table of one query: the offsets to scan, and further schema sampling.

use std::sync::Arc;

use ottla_sql::Source;
use ottla_sql_formats::{Part, UsedFields};
use ottla_sql_language::ast::SourceKind;
use ottla_sql_standard::{Scan, TableColumn};

use crate::cluster::{OffsetRanges, Snapshot};
use crate::decoder::Decoder;
use crate::inferred::InferredTopic;
use crate::layout::Layout;
use crate::reading::{MergeReader, Record};
use crate::run::QueryContext;

const MAX_SCHEMA_REVISIONS: usize = 50;
/// The limit on inferences that change nothing, as after a corrupt record.
const MAX_FUTILE_GUESSES: usize = 1_000;

pub(crate) enum Columns {
    Declared(Arc<Source>),
    Guessed(Box<InferredTopic>),
}

pub(crate) struct Table {
    pub(crate) columns: Columns,
    pub(crate) snapshot: Snapshot,
    /// Whether the whole topic has been searched for the query's columns.
    pub(crate) is_searched: bool,
    /// How many records the last search has read.
    searched: u64,
    guesses: usize,
    futile_guesses: usize,
}

/// When to stop sampling, unless the records end first.
pub(crate) enum SamplingStop {
    /// Once the schema has changed and this many records have been read.
    Change(u64),
    Records(u64),
}

impl Table {
    pub(crate) fn new(columns: Columns, snapshot: Snapshot) -> Table {
        let is_searched = match &columns {
            Columns::Guessed(inferred) => inferred.is_whole,
            Columns::Declared(_) => true,
        };
        Table {
            columns,
            snapshot,
            is_searched,
            searched: 0,
            guesses: 0,
            futile_guesses: 0,
        }
    }

    pub(crate) fn source(&self) -> &Arc<Source> {
        match &self.columns {
            Columns::Declared(source) => source,
            Columns::Guessed(inferred) => &inferred.source,
        }
    }

    /// Returns `None` for a declared source.
    pub(crate) fn inferred_topic(&self) -> Option<&InferredTopic> {
        if let Columns::Guessed(inferred) = &self.columns {
            Some(inferred)
        } else {
            None
        }
    }

    pub(crate) fn layout(&self) -> Layout {
        Layout {
            source: Arc::clone(self.source()),
            guesses: self
                .inferred_topic()
                .map(|inferred| inferred.guesses.clone()),
        }
    }

    /// Returns whether a record outside the sample could change the columns.
    pub(crate) fn may_change(&self) -> bool {
        self.inferred_topic()
            .is_some_and(|inferred| !inferred.is_whole)
    }

    /// Returns the offsets to scan. Timestamps may be out of order, so their upper bound is unused.
    pub(crate) fn spans_of(
        &self,
        scan: &Scan,
        run: &QueryContext<'_>,
    ) -> anyhow::Result<OffsetRanges> {
        let mut spans = self.snapshot.spans.clone();

        // Scan tables fully: a record outside the bounds may update or delete a row inside.
        if self.source().kind == SourceKind::Table {
            return Ok(spans);
        }

        for span in spans.values_mut() {
            *span = span.start.max(*scan.offsets.start())
                ..span.end.min(scan.offsets.end().saturating_add(1));
        }

        let is_bounded_by_time = self.layout().is_bounded_by_time();
        let has_empty_time_range = is_bounded_by_time && scan.times.is_empty();
        spans.retain(|partition, span| {
            !has_empty_time_range
                && span.start < span.end
                && scan
                    .partitions
                    .as_ref()
                    .is_none_or(|wanted| wanted.contains(&partition.partition))
        });

        if is_bounded_by_time && *scan.times.start() > 0 && !spans.is_empty() {
            run.worker
                .wait(run.cluster().skip_to_time(&mut spans, *scan.times.start()))?;
        }

        Ok(spans)
    }

    /// Adds a record's key and/or value to the sample. Returns whether the schema changed.
    pub(crate) fn widen(
        &mut self,
        parts: [bool; 2],
        record: &Record<'_>,
        run: &QueryContext<'_>,
    ) -> bool {
        let Columns::Guessed(inferred) = &mut self.columns else {
            return false;
        };
        if self.guesses >= MAX_SCHEMA_REVISIONS
            || self.futile_guesses >= MAX_FUTILE_GUESSES
            || !add_to_sample(inferred, parts, record)
        {
            return false;
        }
        let has_changed = inferred.reinfer_schema(run).unwrap_or(false);
        self.guesses += usize::from(has_changed);
        self.futile_guesses += usize::from(!has_changed);
        has_changed
    }

    /// Widens the columns for the records that `decoder` cannot read whole. Returns whether they
    /// changed.
    pub(crate) fn widen_for_all<'r>(
        &mut self,
        records: impl Iterator<Item = Record<'r>>,
        decoder: &mut Decoder,
        run: &QueryContext<'_>,
    ) -> anyhow::Result<bool> {
        let Columns::Guessed(inferred) = &mut self.columns else {
            return Ok(false);
        };
        let mut row = Vec::new();
        for record in records {
            decoder.read(&record, &mut row)?;
            add_to_sample(inferred, decoder.take_unknown_data().parts, &record);
        }
        Ok(inferred.reinfer_schema(run)?)
    }

    /// Reads the topic until a referenced column changes. Returns whether one did.
    pub(crate) fn search(
        &mut self,
        interest: &UsedFields,
        run: &QueryContext<'_>,
    ) -> anyhow::Result<bool> {
        if self.is_searched {
            return Ok(false);
        }
        let mut reading = run.read(&self.snapshot.spans, false)?;
        // Searches restart from the beginning, so each must read much further than the last.
        let has_changed = self.sample_more(
            &mut reading,
            &[],
            interest,
            SamplingStop::Change(self.searched.saturating_mul(4)),
            run,
        )?;
        self.searched = reading.count;
        self.is_searched = reading.has_ended();
        Ok(has_changed)
    }

    /// Widens the named and `scanned` columns from further records. Returns whether they changed.
    pub(crate) fn sample_more(
        &mut self,
        reading: &mut MergeReader<'_>,
        scanned: &[TableColumn],
        interest: &UsedFields,
        until: SamplingStop,
        run: &QueryContext<'_>,
    ) -> anyhow::Result<bool> {
        let mut has_changed = false;
        let mut row = Vec::new();
        // Rebuilt whenever the inferred schema changes.
        let mut decoder = None;
        loop {
            let mut current = match decoder.take() {
                Some(current) => current,
                None => {
                    let is_wanted = |column: &TableColumn| {
                        interest.has_star
                            || interest.names(&column.name)
                            || scanned.iter().any(|own| own.name == column.name)
                    };
                    let layout = self.layout();
                    let mut columns = layout.to_engine_table().columns;
                    columns.truncate(layout.source.schema.columns.len());

                    Decoder::new(
                        &layout,
                        &Vec::from_iter(
                            (0..columns.len()).filter(|place| is_wanted(&columns[*place])),
                        ),
                        interest,
                        run,
                    )?
                }
            };

            let Columns::Guessed(inferred) = &mut self.columns else {
                return Ok(false);
            };

            // If values look unwrapped, sample every record: the majority may still be objects.
            let takes_all = !inferred.guesses[1].is_json_object()
                && !inferred.source.value_format.format.uses_registry();
            while reading.advance() {
                let record = reading.current();
                current.read(&record, &mut row)?;
                let [key_is_unknown, value_is_unknown] = current.take_unknown_data().parts;
                add_to_sample(
                    inferred,
                    [key_is_unknown, value_is_unknown || takes_all],
                    &record,
                );
            }

            match inferred.reinfer_schema(run)? {
                true => has_changed = true,
                false => decoder = Some(current),
            }

            let is_enough = match until {
                SamplingStop::Change(count) => has_changed && reading.count >= count,
                SamplingStop::Records(count) => reading.count >= count,
            };
            if is_enough || !reading.fetch()? {
                return Ok(has_changed);
            }
        }
    }
}

/// Adds the aliases that a rejected query names. Returns whether there are any. A valid query gets
/// none, so they cannot change its meaning.
pub(crate) fn add_aliases(
    tables: &mut [Table],
    interest: &UsedFields,
    run: &QueryContext<'_>,
) -> anyhow::Result<bool> {
    let mut has_any = false;
    for table in tables {
        if let Columns::Guessed(inferred) = &mut table.columns
            && inferred.add_aliases(interest, run)?
        {
            has_any = true;
            table.is_searched = false;
        }
    }
    Ok(has_any)
}

fn add_to_sample(inferred: &mut InferredTopic, parts: [bool; 2], record: &Record<'_>) -> bool {
    (parts[0] && inferred.learn(Part::Key, record))
        | (parts[1] && inferred.learn(Part::Value, record))
}
