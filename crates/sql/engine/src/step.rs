//! The steps of a checked query, with their expressions compiled and their internal topics named.

use std::sync::Arc;

use ottla_sql_formats::Serde;
use ottla_sql_functions::{Aggregate, CompiledExpr, TableFunction, TimestampFormat};
use ottla_sql_language::ast::{Expr, JoinKind, SourceKind};
use ottla_sql_language::{Column, LogicalSchema, Name};

use crate::source::{KeyFormat, QueryTopic, Source};

/// One node of a query plan. Expressions see only value columns, so rows carry a copy of the key
/// until the last projection.
#[derive(Clone)]
pub(crate) struct Step {
    /// The step's name in ksqlDB, used in the processing log and internal topic names.
    pub(crate) name: String,
    pub(crate) op: Op,
    /// The upstream steps: zero for a source, two for a join, otherwise one.
    pub(crate) inputs: Vec<Step>,
    pub(crate) schema: LogicalSchema,
    pub(crate) kind: SourceKind,
    pub(crate) key: KeyFormat,
}

#[derive(Clone)]
pub(crate) enum Op {
    Read(Arc<SourceStep>),
    Filter(CompiledTerm),
    /// Computes a new key, and appends any key parts that are not already columns of the row.
    Rekey(Vec<KeyPart>),
    Repartition(Channel),
    /// Keeps the last row of each key in a store.
    Materialize(Channel),
    Rename,
    /// Adds a column for each table function.
    Explode(Vec<TableFunction>),
    Project(Vec<(Name, CompiledTerm)>),
    Aggregate(Arc<Aggregation>),
    Join(Arc<JoinStep>),
}

impl Op {
    /// The operator's name in EXPLAIN.
    pub(crate) fn title(&self) -> &'static str {
        match self {
            Op::Read(_) => "SOURCE",
            Op::Filter(_) => "FILTER",
            Op::Rekey(_) => "REKEY",
            Op::Repartition(_) => "REPARTITION",
            Op::Materialize(_) => "STORE",
            Op::Rename | Op::Project(_) => "PROJECT",
            Op::Explode(_) => "FLAT_MAP",
            Op::Aggregate(_) => "AGGREGATE",
            Op::Join(_) => "JOIN",
        }
    }
}

#[derive(Clone)]
pub(crate) struct CompiledTerm {
    pub(crate) expression: Arc<Expr>,
    pub(crate) code: CompiledExpr,
}

#[derive(Clone)]
pub(crate) struct KeyPart {
    pub(crate) term: CompiledTerm,
    pub(crate) is_new_column: bool,
    /// The (row index, old key index) of each column the expression reads. Set only if all are key
    /// columns, so that the part can be computed even for a record with a null value.
    pub(crate) from_key: Option<Vec<(usize, usize)>>,
}

/// A topic or state store, together with its serdes.
#[derive(Clone)]
pub(crate) struct Channel {
    /// Internal names omit the application id and the `-repartition` or `-changelog` suffix.
    pub(crate) layout: Arc<QueryTopic>,
    pub(crate) key: Serde,
    pub(crate) value: Serde,
}

#[derive(Clone)]
pub(crate) struct SourceStep {
    pub(crate) source: Arc<Source>,
    pub(crate) channel: Channel,
    pub(crate) time: Option<TimeColumn>,
    pub(crate) from_beginning: bool,
    /// Whether records with a null key are dropped.
    pub(crate) needs_key: bool,
}

pub(crate) struct Sink {
    pub(crate) source: Arc<Source>,
    pub(crate) channel: Channel,
    pub(crate) time: Option<TimeColumn>,
}

#[derive(Clone)]
pub(crate) struct TimeColumn {
    pub(crate) in_key: bool,
    pub(crate) index: usize,
    pub(crate) format: Option<TimestampFormat>,
}

/// An aggregation step. Output columns: `kept`, the results of `calls`, `from_key`, then any window
/// bounds.
pub(crate) struct Aggregation {
    /// The GROUP BY expressions. Empty if the input is already keyed by them.
    pub(crate) by: Vec<CompiledTerm>,
    pub(crate) repartition: Option<Channel>,
    /// The state store. Each row holds the `kept` columns and the aggregate states.
    pub(crate) store: Channel,
    /// Indexes of the input columns that are used outside aggregate calls.
    pub(crate) kept: Vec<usize>,
    /// Indexes of the key columns that are used outside aggregate calls but not stored.
    pub(crate) from_key: Vec<usize>,
    pub(crate) calls: Vec<(Expr, Aggregate)>,
    pub(crate) window: Option<Windowing>,
}

/// Window parameters. All durations are in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Windowing {
    /// The window size, or the inactivity gap for session windows.
    pub(crate) size: i64,
    /// The hop size. `None` for session windows.
    pub(crate) advance: Option<i64>,
    pub(crate) grace: i64,
    pub(crate) retention: Option<i64>,
    pub(crate) is_final: bool,
}

/// A join step. Output columns: the first input's, the second's, then optionally the key.
pub(crate) struct JoinStep {
    /// Never RIGHT: a right join is planned as a LEFT join with swapped inputs.
    pub(crate) kind: JoinKind,
    pub(crate) is_swapped: bool,
    pub(crate) how: JoinStrategy,
    /// The row index to copy the key to, if the key is not a source column.
    pub(crate) copies_key_to: Option<usize>,
}

pub(crate) enum JoinStrategy {
    Streams {
        before: i64,
        after: i64,
        grace: Option<i64>,
        stores: Box<[Channel; 2]>,
    },
    StreamTable,
    Tables,
    ForeignKey(CompiledTerm),
}

impl Step {
    /// Appends a step with the same kind and key format.
    pub(crate) fn then(self, name: impl Into<String>, op: Op, schema: LogicalSchema) -> Step {
        Step {
            name: name.into(),
            op,
            schema,
            kind: self.kind,
            key: self.key.clone(),
            inputs: vec![self],
        }
    }

    /// Returns the plan's steps in post-order, from the leftmost source to this step.
    pub(crate) fn walk(&self) -> Vec<&Step> {
        let mut steps: Vec<_> = self.inputs.iter().flat_map(Step::walk).collect();
        steps.push(self);
        steps
    }

    pub(crate) fn source_steps(&self) -> std::vec::IntoIter<&Arc<SourceStep>> {
        let source_steps = self.walk().into_iter().filter_map(|step| {
            if let Op::Read(reading) = &step.op {
                Some(reading)
            } else {
                None
            }
        });
        source_steps.collect::<Vec<_>>().into_iter()
    }

    /// Returns the sources in statement order.
    pub(crate) fn sources(&self) -> Vec<Arc<Source>> {
        let mut inputs: Vec<_> = self.inputs.iter().collect();
        match &self.op {
            Op::Read(reading) => return vec![reading.source.clone()],
            Op::Join(joining) if joining.is_swapped => inputs.reverse(),
            _ => {}
        }
        inputs.into_iter().flat_map(Step::sources).collect()
    }

    pub(crate) fn reads_from_beginning(&self, topic: &str) -> bool {
        self.source_steps()
            .any(|reading| reading.source.topic == topic && reading.from_beginning)
    }

    /// Returns the plan for a scalable push query: only new records, and tables as changelogs. As
    /// in ksqlDB, keyed sources drop null keys.
    pub(crate) fn as_latest_changes(&self) -> Step {
        let op = match &self.op {
            Op::Materialize(_) => return self.inputs[0].as_latest_changes(),
            Op::Read(reading) => {
                let needs_key = reading.source.schema.key().next().is_some();
                Op::Read(Arc::new(SourceStep {
                    from_beginning: false,
                    needs_key,
                    ..SourceStep::clone(reading)
                }))
            }
            other => other.clone(),
        };

        let inputs = self.inputs.iter().map(Step::as_latest_changes).collect();
        Step {
            name: self.name.clone(),
            op,
            inputs,
            schema: self.schema.clone(),
            kind: SourceKind::Stream,
            key: self.key.clone(),
        }
    }

    /// An upper bound on stateful sub-topologies. Only a repartition starts a new sub-topology.
    pub(crate) fn max_stateful_tasks(&self) -> usize {
        let mut stores = 0;
        let mut parts = 1;
        for step in self.walk() {
            stores += usize::from(matches!(
                step.op,
                Op::Materialize(_) | Op::Aggregate(_) | Op::Join(_)
            ));
            parts += match &step.op {
                Op::Repartition(_) => 1,
                Op::Aggregate(aggregation) => usize::from(aggregation.repartition.is_some()),
                Op::Join(joining) => {
                    usize::from(matches!(joining.how, JoinStrategy::ForeignKey(_)))
                }
                _ => 0,
            };
        }
        stores.min(parts)
    }

    pub(crate) fn key_columns(&self) -> Vec<Column> {
        self.schema.key().cloned().collect()
    }

    pub(crate) fn width(&self) -> usize {
        self.schema.value().count()
    }

    /// Returns the nearest step, going upstream, that is not a filter or per-row mapping.
    pub(crate) fn origin(&self) -> &Step {
        match self.op {
            Op::Filter(_) | Op::Rename | Op::Explode(_) | Op::Project(_) => self.inputs[0].origin(),
            _ => self,
        }
    }

    /// Whether the key has changed without a subsequent repartition.
    pub(crate) fn is_rekeyed(&self) -> bool {
        matches!(self.origin().op, Op::Rekey(_))
    }

    /// The store from which this step's rows can be computed.
    pub(crate) fn store(&self) -> Option<&Channel> {
        match &self.origin().op {
            Op::Materialize(store) => Some(store),
            Op::Aggregate(aggregation) => Some(&aggregation.store),
            _ => None,
        }
    }
}
