//! Transient queries, which return rows to the caller: push queries, pull queries on streams, and
//! the shell's direct streaming queries.

use std::sync::Arc;

use indexmap::IndexMap;
use ottla_sql_functions::bytes_of;
use ottla_sql_language::ast::{Emit, Query, SourceKind};
use ottla_sql_language::{LogicalSchema, ROWOFFSET, ROWPARTITION, Row, SqlResult, Value};
use ottla_streams_core::Topology;

use crate::analysis::scope::column_name;
use crate::analysis::{Analysis, QueryKind};
use crate::catalog::Catalog;
use crate::explain::Explanation;
use crate::planner::context::{Context, Registry};
use crate::planner::{self, KeyField};
use crate::processing_log::{Logger, ProcessingLog};
use crate::properties::{SCALABLE_PUSH, Settings, THROW_ON_TIMESTAMP};
use crate::property_map::Properties;
use crate::run::Builder;
use crate::run::data::Key;
use crate::source::Source;
use crate::step::Step;
use crate::topics::{Topics, require_topic};

/// A query that runs without a consumer group, changelogs or a sink topic.
#[derive(Clone)]
pub struct TransientQuery {
    /// The result schema, as sent in the response header.
    pub schema: LogicalSchema,
    pub sources: Vec<Arc<Source>>,
    pub kind: SourceKind,
    /// The LIMIT, which the caller enforces.
    pub limit: Option<u32>,
    /// Whether the query reads from the beginning and stops at the current end offsets.
    pub ends: bool,
    /// Whether ksqlDB would run it as a scalable push query.
    pub is_scalable: bool,
    pub warnings: Vec<String>,
    step: Arc<Step>,
    repeats_key: Arc<[Option<KeyField>]>,
    streams: Properties,
    stops_without_time: bool,
    is_one_off: bool,
}

/// A result row. In a table, `key` and `window` identify the row, and a tombstone has NULL in all
/// non-key columns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutputRow {
    pub columns: Row,
    pub tombstone: bool,
    pub key: Row,
    pub window: Option<(i64, i64)>,
}

impl OutputRow {
    /// The row's approximate memory size.
    pub fn bytes(&self) -> usize {
        size_of::<OutputRow>() + bytes_of_row(&self.columns) + bytes_of_row(&self.key)
    }
}

fn bytes_of_row(row: &[Value]) -> usize {
    row.iter().map(bytes_of).sum()
}

#[derive(Clone, Copy)]
pub(crate) struct PlanContext<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) settings: &'a Settings,
    pub(crate) registry: &'a Registry,
    pub(crate) topics: &'a dyn Topics,
}

impl TransientQuery {
    pub(crate) fn new(
        query: &Query,
        analysis: &Analysis,
        purpose: QueryKind,
        around: PlanContext<'_>,
    ) -> SqlResult<TransientQuery> {
        let settings = around.settings;
        let planned = planner::plan(
            analysis,
            &Context::new(settings, purpose, around.registry),
            None,
        )?;
        let step = &planned.step;
        let sources = planned.step.sources();
        sources
            .iter()
            .try_for_each(|source| require_topic(around.topics, &source.topic).map(drop))
            .map_err(|error| error.at(query.from.source.place))?;
        planned
            .copartitioned
            .iter()
            .try_for_each(|pair| pair.check(around.topics))?;

        let is_scalable = purpose == QueryKind::Push && is_scalable(query, analysis, around);

        // A scalable push query emits only new records, even for a table.
        let step = if is_scalable {
            step.as_latest_changes()
        } else {
            step.clone()
        };
        let streams =
            settings.streams_config(step.source_steps().all(|reading| reading.from_beginning));

        Ok(TransientQuery {
            schema: step.schema.value().cloned().collect(),
            sources,
            kind: planned.step.kind,
            limit: query.limit,
            ends: purpose == QueryKind::Pull,
            is_scalable,
            warnings: planned.warnings,
            repeats_key: planned.repeats_key.into(),
            streams,
            stops_without_time: settings.is_on(THROW_ON_TIMESTAMP),
            is_one_off: purpose == QueryKind::OneOff,
            step: Arc::new(step),
        })
    }

    /// Adds the query's operators to `app`. `rows` is called for each result, on a stream thread.
    pub fn build(
        &self,
        app: &Topology,
        log: &ProcessingLog,
        rows: Arc<dyn Fn(OutputRow) + Send + Sync>,
    ) {
        let log = Logger::new("transient", log);
        let builder = Builder {
            app,
            log,
            stops_without_time: self.stops_without_time,
            is_persistent: false,
            is_one_off: self.is_one_off,
            is_changelog: self.is_scalable && self.kind == SourceKind::Table,
            room: None,
        };

        let repeats_key = self.repeats_key.clone();
        let is_table = self.kind == SourceKind::Table;
        builder.transient(&self.step, move |key, row| {
            let Key {
                columns: key,
                window,
            } = key.unwrap_or_default();
            match row {
                Some(columns) => rows(OutputRow {
                    columns,
                    tombstone: false,
                    key,
                    window,
                }),
                None if is_table => {
                    // A tombstone keeps the columns that copy the key. All others are NULL.
                    let field = |field: &Option<KeyField>| match field {
                        Some(KeyField::Column(index)) => {
                            key.get(*index).cloned().unwrap_or_default()
                        }
                        Some(KeyField::Start) => window.map(|(start, _)| start).into(),
                        Some(KeyField::End) => window.map(|(_, end)| end).into(),
                        None => Value::Null,
                    };

                    rows(OutputRow {
                        columns: repeats_key.iter().map(field).collect(),
                        tombstone: true,
                        key,
                        window,
                    });
                }
                None => {}
            }
        });
    }

    /// The number of stateful tasks that the query may have per partition.
    pub fn max_stateful_tasks(&self) -> usize {
        self.step.max_stateful_tasks()
    }

    /// Where to start in a topic: tables start at the beginning, streams at the end, unless
    /// `auto.offset.reset` says otherwise. A table that is joined always starts at the beginning.
    pub fn from_beginning(&self, topic: &str) -> bool {
        self.step.reads_from_beginning(topic)
    }

    pub fn streams_properties(&self) -> Properties {
        self.streams.clone()
    }

    pub fn explain(&self) -> Explanation {
        Explanation {
            schema: self.schema.clone(),
            ..Explanation::new("transient", &self.step, None)
        }
    }
}

/// Returns whether a query qualifies as a scalable push query.
fn is_scalable(query: &Query, analysis: &Analysis, around: PlanContext<'_>) -> bool {
    let mut columns = analysis
        .selected_exprs()
        .map(|(expression, _)| expression)
        .chain(&analysis.filter)
        .flat_map(|each| each.walk())
        .filter_map(column_name);
    around.settings.is_on(SCALABLE_PUSH)
        && query.emit == Some(Emit::Changes)
        && !analysis.scope.is_join()
        && !analysis.is_aggregation
        && analysis.partition_by.is_empty()
        && around.settings.starts_at_beginning() != Some(true)
        && around.catalog.writers(&query.from.source.name).count() == 1
        && !columns.any(|name| matches!(&**name, ROWPARTITION | ROWOFFSET))
}

/// Collects the latest row per key of a one-off table query, in first-seen key order.
#[derive(Default)]
pub struct FinalRows {
    rows: IndexMap<Key, Option<Row>>,
    bytes: usize,
}

impl FinalRows {
    /// Keeps `row` as the latest of its key, and updates the memory estimate.
    pub fn add(&mut self, row: OutputRow) {
        let key_bytes = size_of::<OutputRow>() + bytes_of_row(&row.key);
        let columns = (!row.tombstone).then_some(row.columns);
        self.bytes += columns.as_deref().map_or(0, bytes_of_row);
        match self.rows.insert(
            Key {
                columns: row.key,
                window: row.window,
            },
            columns,
        ) {
            Some(old) => self.bytes -= old.as_deref().map_or(0, bytes_of_row),
            None => self.bytes += key_bytes,
        }
    }

    /// The rows' approximate memory size.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn into_rows(self) -> Vec<Row> {
        self.rows.into_values().flatten().collect()
    }
}
