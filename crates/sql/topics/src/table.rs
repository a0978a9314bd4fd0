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
}

/// When to stop sampling, unless the records end first.
pub(crate) enum SamplingStop {
    /// Once the schema has changed and this many records have been read.
    Change(u64),
    Records(u64),
    Bytes(usize),
}

impl Table {
    pub(crate) fn new(columns: Columns, snapshot: Snapshot) -> Table {
        let is_searched = match &columns {
            Columns::Guessed(offer) => offer.is_whole,
            Columns::Declared(_) => true,
        };
        Table { columns, snapshot, is_searched, searched: 0, guesses: 0 }
    }

    pub(crate) fn source(&self) -> &Arc<Source> {
        match &self.columns {
            Columns::Declared(source) => source,
            Columns::Guessed(offer) => &offer.source,
        }
    }

    pub(crate) fn offer(&self) -> Option<&InferredTopic> {
        if let Columns::Guessed(offer) = &self.columns { Some(offer) } else { None }
    }

    pub(crate) fn layout(&self) -> Layout {
        Layout { source: Arc::clone(self.source()), guesses: self.offer().map(|offer| offer.guesses.clone()) }
    }

    /// Returns whether a record outside the sample could change the columns.
    pub(crate) fn may_change(&self) -> bool {
        self.offer().is_some_and(|offer| !offer.is_whole && !offer.source.value_format.format.uses_registry())
    }

    /// Returns the offsets to scan. Timestamps may be out of order, so their upper bound is unused.
    pub(crate) fn spans_of(&self, scan: &Scan, run: &QueryContext<'_>) -> anyhow::Result<OffsetRanges> {
        let mut spans = self.snapshot.spans.clone();
        // Scan tables fully: a record outside the bounds may update or delete a row inside.
        if self.source().kind == SourceKind::Table {
            return Ok(spans);
        }
        for span in spans.values_mut() {
            *span = span.start.max(*scan.offsets.start())..span.end.min(scan.offsets.end().saturating_add(1));
        }
        let is_bounded_by_time = self.layout().is_bounded_by_time();
        let is_timeless = is_bounded_by_time && scan.times.is_empty();
        spans.retain(|partition, span| {
            !is_timeless && span.start < span.end && scan.partitions.as_ref().is_none_or(|wanted| wanted.contains(&partition.partition))
        });
        if is_bounded_by_time && *scan.times.start() > 0 && !spans.is_empty() {
            run.worker.wait(run.cluster().skip_to_time(&mut spans, *scan.times.start()))?;
        }
        Ok(spans)
    }

    /// Adds a record's key and/or value to the sample. Returns whether the schema changed.
    pub(crate) fn widen(&mut self, parts: [bool; 2], record: &Record<'_>, run: &QueryContext<'_>) -> bool {
        let Columns::Guessed(offer) = &mut self.columns else { return false };
        if self.guesses >= MAX_SCHEMA_REVISIONS || !add_to_sample(offer, parts, record) {
            return false;
        }
        self.guesses += 1;
        offer.reinfer_schema(run.registry()).unwrap_or(false)
    }

    /// Reads the topic until a referenced column changes. Returns whether one did.
    pub(crate) fn search(&mut self, interest: &UsedFields, run: &QueryContext<'_>) -> anyhow::Result<bool> {
        // A registered schema already lists all value columns.
        if self.is_searched || !self.may_change() && !interest.names("ROWKEY") {
            return Ok(false);
        }
        let mut reading = run.read(&self.snapshot.spans, false)?;
        // Searches restart from the beginning, so each must read much further than the last.
        let has_changed = self.sample_more(&mut reading, &[], interest, SamplingStop::Change(self.searched.saturating_mul(4)), run)?;
        (self.searched, self.is_searched) = (reading.count, reading.has_ended());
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
        let (mut has_changed, mut bytes, mut row, mut decoder) = (false, 0, Vec::new(), None);
        loop {
            let mut current = match decoder.take() {
                Some(current) => current,
                None => {
                    let is_wanted = |column: &TableColumn| {
                        interest.has_star || interest.names(&column.name) || scanned.iter().any(|own| own.name == column.name)
                    };
                    let layout = self.layout();
                    let columns = layout.to_engine_table().columns;
                    Decoder::new(&layout, &Vec::from_iter((0..columns.len()).filter(|place| is_wanted(&columns[*place]))), interest, run)?
                }
            };
            let Columns::Guessed(offer) = &mut self.columns else { return Ok(false) };
            // If values look unwrapped, sample every record: the majority may still be objects.
            let takes_all = !offer.guesses[1].is_json_object() && !offer.source.value_format.format.uses_registry();
            while reading.advance() {
                let record = reading.current();
                current.read(&record, &mut row)?;
                let parts = current.take_unknown_data().parts;
                add_to_sample(offer, [parts[0], parts[1] || takes_all], &record);
                bytes += record.size();
            }
            match offer.reinfer_schema(run.registry())? {
                true => has_changed = true,
                false => decoder = Some(current),
            }
            let is_enough = match until {
                SamplingStop::Change(count) => has_changed && reading.count >= count,
                SamplingStop::Records(count) => reading.count >= count,
                SamplingStop::Bytes(count) => bytes >= count,
            };
            if is_enough || !reading.fetch()? {
                return Ok(has_changed);
            }
        }
    }
}

fn add_to_sample(offer: &mut InferredTopic, parts: [bool; 2], record: &Record<'_>) -> bool {
    (parts[0] && offer.learn(Part::Key, record)) | (parts[1] && offer.learn(Part::Value, record))
}
