//! Continues the scan of a standard query past the end of its topic, for `EMIT CHANGES`.

use std::time::Instant;

use ottla_sql_language::lexer::tokens;
use ottla_sql_language::standard::Query;
use ottla_sql_language::{Name, SqlType};
use ottla_sql_standard::{PlannedQuery, plan};

use crate::cluster::{OffsetRanges, PARTITION_CHECK_INTERVAL};
use crate::layout::Layout;
use crate::reading::MergeReader;
use crate::run::QueryContext;
use crate::table::Table;

pub(crate) const NOT_STREAMING: &str = "This query needs the end of its input, for example to sort \
                                        or for a subquery. Remove EMIT CHANGES.";

pub(crate) struct Tail<'a> {
    run: &'a QueryContext<'a>,
    /// The query without its outermost LIMIT, which the output enforces.
    query: &'a Query,
    /// The result's columns, which cannot change after the header is printed.
    columns: Vec<Name>,
    /// Whether the plan counts rows, which a new plan would count again.
    counts_rows: bool,
    /// The followed partitions. `None` until the existing records are read.
    partitions: Option<OffsetRanges>,
    checked: Instant,
}

impl<'a> Tail<'a> {
    pub(crate) fn new(
        run: &'a QueryContext<'a>,
        query: &'a Query,
        planned: &PlannedQuery,
        has_limit: bool,
    ) -> Tail<'a> {
        let limits = tokens(&run.request.text)
            .filter(|token| token.is("LIMIT") || token.is("FETCH") || token.is("OFFSET"))
            .count();
        Tail {
            run,
            query,
            columns: column_names(planned),
            counts_rows: limits > usize::from(has_limit),
            partitions: None,
            checked: Instant::now(),
        }
    }

    /// Waits briefly for new records. Call it whenever `reading` has none left.
    pub(crate) fn poll(
        &mut self,
        reading: &mut MergeReader<'_>,
        table: &Table,
    ) -> anyhow::Result<()> {
        let known_count = self.partitions.as_ref().map(OffsetRanges::len);
        let partitions = self
            .partitions
            .get_or_insert_with(|| table.snapshot.spans.clone());
        if known_count.is_some() && self.checked.elapsed() > PARTITION_CHECK_INTERVAL {
            self.run
                .worker
                .wait(self.run.cluster().assign_new_partitions(partitions))?;
            self.checked = Instant::now();
        }
        if known_count != Some(partitions.len()) {
            reading.seek_to_ends(partitions)?;
        }
        reading.poll_new_records()
    }

    /// Lets the next attempt start at the current record, for which `table` was widened. Returns
    /// false if the query cannot continue with those columns.
    pub(crate) fn prepare_resume(
        &self,
        reading: &MergeReader<'_>,
        earlier: &Layout,
        table: &mut Table,
    ) -> bool {
        // One bad value must not turn a column of numbers into text, and so fail every comparison.
        let names = self.query.names();
        let columns = &table.source().schema.columns;
        let mut used = earlier.source.schema.columns.iter().filter(|old| {
            names
                .iter()
                .any(|name| name.eq_ignore_ascii_case(&old.name))
        });

        if used.any(|old| {
            columns
                .iter()
                .any(|new| new.name == old.name && becomes_text(&old.sql_type, &new.sql_type))
        }) {
            return false;
        }

        let planned = plan(
            self.query,
            &[table.layout().to_engine_table()],
            &self.run.settings.functions,
        );
        let can_resume = !self.counts_rows
            && planned.is_ok_and(|planned| column_names(&planned) == self.columns);

        if can_resume {
            for (partition, start) in reading.next_offsets() {
                let span = table.snapshot.spans.entry(partition).or_insert(0..0);
                *span = start..span.end.max(start);
            }
        }

        can_resume
    }
}

fn column_names(planned: &PlannedQuery) -> Vec<Name> {
    planned
        .schema
        .columns
        .iter()
        .map(|column| column.name.clone())
        .collect()
}

fn becomes_text(old: &SqlType, new: &SqlType) -> bool {
    match (old, new) {
        (SqlType::Array(old), SqlType::Array(new))
        | (SqlType::Map(_, old), SqlType::Map(_, new)) => becomes_text(old, new),
        (SqlType::Struct(old), SqlType::Struct(new)) => old.iter().any(|old| {
            new.iter()
                .any(|new| new.name == old.name && becomes_text(&old.sql_type, &new.sql_type))
        }),
        _ => old != new && *new == SqlType::String,
    }
}
