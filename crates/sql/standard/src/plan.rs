//! The logical query plan.
//!
//! Invariant: each column has one producing operator, and one id throughout the query.

use std::collections::BTreeSet;

use ottla_sql_language::standard::{FrameBound, FrameUnit, JoinKind, SetOperator};

use crate::aggregates::Aggregate;
use crate::expression::{ColumnId, Expr};
use crate::tables::Scan;
use crate::types::Type;

pub(crate) type Columns = BTreeSet<ColumnId>;

#[derive(Debug)]
pub(crate) struct QueryPlan {
    pub(crate) root: Plan,
    pub(crate) outputs: Vec<ColumnId>,
    /// The display expression of each output, since SQLite drops decimals' trailing zeros.
    pub(crate) shown: Vec<Expr>,
    pub(crate) order: Vec<SortKey>,
    pub(crate) subqueries: Vec<Subquery>,
    /// The plans of the CTEs. Each may use earlier ones.
    pub(crate) shared: Vec<Plan>,
    pub(crate) types: Vec<Type>,
    /// The columns that any operator uses, as computed by pruning.
    pub(crate) needed: Columns,
}

#[derive(Debug)]
pub(crate) struct Subquery {
    pub(crate) usage: SubqueryKind,
    pub(crate) plan: Plan,
    pub(crate) outputs: Vec<ColumnId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SubqueryKind {
    Exists,
    Value,
    In,
}

#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) op: Op,
    pub(crate) inputs: Vec<Plan>,
}

#[derive(Debug)]
pub(crate) enum Op {
    Read(Box<Read>),
    Values {
        columns: Vec<ColumnId>,
        rows: Vec<Vec<Expr>>,
    },
    Filter(Vec<Expr>),
    /// Adds computed columns, which must not depend on each other.
    Compute(Vec<(ColumnId, Expr)>),
    /// The kind is never `Right`.
    Join {
        kind: JoinKind,
        conditions: Vec<Expr>,
    },
    /// Repeats each row for every item of an array. The ordinal counts from 1.
    Unnest {
        array: Expr,
        item: ColumnId,
        ordinal: ColumnId,
        keeps_empty: bool,
    },
    Aggregate(Grouping),
    Window(Vec<(ColumnId, WindowCall)>),
    Limit {
        order: Vec<SortKey>,
        skip: u64,
        take: Option<u64>,
    },
    Set(Set),
    /// A recursive CTE's working table: the rows from the previous iteration.
    Working(Vec<ColumnId>),
    /// A CTE reference: pairs of (local column, CTE column). `outer` has its correlated columns.
    Shared {
        index: usize,
        columns: Vec<(ColumnId, ColumnId)>,
        outer: Vec<ColumnId>,
    },
}

/// A table scan with its pushed-down per-record steps.
#[derive(Debug)]
pub(crate) struct Read {
    pub(crate) scan: Scan,
    pub(crate) columns: Vec<ColumnId>,
    /// The column holding each record's sequence number.
    pub(crate) sequence: ColumnId,
    pub(crate) is_tombstone: ColumnId,
    pub(crate) steps: Vec<Step>,
    /// The columns that the operators above need.
    pub(crate) outputs: Vec<ColumnId>,
}

#[derive(Debug)]
pub(crate) enum Step {
    Filter(Expr),
    Compute(ColumnId, Expr),
    Limit { skip: u64, take: Option<u64> },
}

#[derive(Debug)]
pub(crate) struct Grouping {
    pub(crate) keys: Vec<ColumnId>,
    pub(crate) calls: Vec<(ColumnId, AggregateCall)>,
}

#[derive(Debug)]
pub(crate) struct AggregateCall {
    pub(crate) aggregate: Aggregate,
    pub(crate) arguments: Vec<ColumnId>,
    pub(crate) is_distinct: bool,
    pub(crate) filter: Option<ColumnId>,
    pub(crate) order: Vec<SortKey>,
}

#[derive(Debug)]
pub(crate) struct WindowCall {
    pub(crate) function: WindowFunction,
    pub(crate) arguments: Vec<ColumnId>,
    pub(crate) filter: Option<ColumnId>,
    pub(crate) partition: Vec<ColumnId>,
    pub(crate) order: Vec<SortKey>,
    pub(crate) frame: Option<WindowFrame>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum WindowFunction {
    /// A ranking or value window function, by its SQLite name.
    Positional(&'static str),
    Aggregate(Aggregate),
}

/// A window frame, with offsets as SQLite number literals.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct WindowFrame {
    pub(crate) unit: FrameUnit,
    pub(crate) start: FrameBound<String>,
    pub(crate) end: FrameBound<String>,
}

#[derive(Debug)]
pub(crate) struct Set {
    pub(crate) operator: SetOperator,
    pub(crate) is_all: bool,
    pub(crate) columns: Vec<ColumnId>,
    /// The output columns of each input.
    pub(crate) parts: [Vec<ColumnId>; 2],
    /// For a recursive CTE, the working table's columns in the second input.
    pub(crate) working: Option<Vec<ColumnId>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SortKey {
    pub(crate) column: ColumnId,
    pub(crate) is_descending: bool,
    pub(crate) nulls_first: bool,
}

impl SortKey {
    pub(crate) fn ascending(column: ColumnId) -> SortKey {
        SortKey {
            column,
            is_descending: false,
            nulls_first: false,
        }
    }
}

pub(crate) fn columns_of_order(order: &[SortKey]) -> impl Iterator<Item = ColumnId> {
    order.iter().map(|key| key.column)
}

impl Read {
    /// Returns every column that the scan or its steps set.
    pub(crate) fn produced(&self) -> Vec<ColumnId> {
        let computed = self.steps.iter().filter_map(|step| {
            if let Step::Compute(id, _) = step {
                Some(*id)
            } else {
                None
            }
        });
        self.columns
            .iter()
            .copied()
            .chain([self.sequence, self.is_tombstone])
            .chain(computed)
            .collect()
    }

    /// Whether the scan already yields this order.
    pub(crate) fn is_sorted_by_keys(&self, order: &[SortKey]) -> bool {
        order
            .first()
            .is_none_or(|first| *first == SortKey::ascending(self.sequence))
    }
}

impl Default for Plan {
    /// Returns a plan that yields a single row with no columns.
    fn default() -> Plan {
        Plan::leaf(Op::Values {
            columns: Vec::new(),
            rows: vec![Vec::new()],
        })
    }
}

impl Plan {
    pub(crate) fn leaf(op: Op) -> Plan {
        Plan {
            op,
            inputs: Vec::new(),
        }
    }

    pub(crate) fn push(&mut self, op: Op) {
        *self = Plan {
            op,
            inputs: vec![std::mem::take(self)],
        };
    }

    pub(crate) fn filter(&mut self, conditions: Vec<Expr>) {
        if !conditions.is_empty() {
            self.push(Op::Filter(conditions));
        }
    }

    /// Removes the root operator, which must have exactly one input.
    pub(crate) fn pop(&mut self) {
        *self = self.inputs.pop().unwrap_or_default();
    }

    pub(crate) fn walk(&self) -> impl Iterator<Item = &Plan> {
        let mut pending = vec![self];
        std::iter::from_fn(move || {
            let next = pending.pop()?;
            pending.extend(next.inputs.iter().rev());
            Some(next)
        })
    }

    pub(crate) fn output_columns(&self) -> Columns {
        let mut columns: Columns = self.op.produced().into_iter().collect();
        match &self.op {
            Op::Aggregate(grouping) => columns.extend(&grouping.keys),
            Op::Set(_) => {}
            _ => self
                .inputs
                .iter()
                .for_each(|input| columns.extend(input.output_columns())),
        }
        columns
    }

    /// The correlated columns, which come from an enclosing query.
    pub(crate) fn outer(&self) -> Columns {
        let produced: Columns = self.walk().flat_map(|plan| plan.op.produced()).collect();
        self.walk()
            .flat_map(|plan| plan.op.used())
            .filter(|column| !produced.contains(column))
            .collect()
    }

    /// Whether it reads the working table of an enclosing recursive CTE.
    pub(crate) fn reads_working_table(&self) -> bool {
        match &self.op {
            Op::Working(_) => true,
            Op::Set(Set {
                working: Some(_), ..
            }) => false,
            _ => self.inputs.iter().any(Plan::reads_working_table),
        }
    }
}

impl Op {
    pub(crate) fn produced(&self) -> Vec<ColumnId> {
        match self {
            Op::Read(read) => read.produced(),
            Op::Values { columns, .. } | Op::Set(Set { columns, .. }) | Op::Working(columns) => {
                columns.clone()
            }
            Op::Compute(columns) => columns.iter().map(|(id, _)| *id).collect(),
            Op::Unnest { item, ordinal, .. } => vec![*item, *ordinal],
            Op::Aggregate(grouping) => grouping.calls.iter().map(|(id, _)| *id).collect(),
            Op::Window(calls) => calls.iter().map(|(id, _)| *id).collect(),
            Op::Shared { columns, .. } => columns.iter().map(|(id, _)| *id).collect(),
            Op::Filter(_) | Op::Join { .. } | Op::Limit { .. } => Vec::new(),
        }
    }

    /// The operator's expressions, except a `Read`'s, which are self-contained.
    pub(crate) fn expressions(&self) -> Vec<&Expr> {
        match self {
            Op::Values { rows, .. } => rows.iter().flatten().collect(),
            Op::Filter(conditions) | Op::Join { conditions, .. } => conditions.iter().collect(),
            Op::Compute(columns) => columns.iter().map(|(_, expression)| expression).collect(),
            Op::Unnest { array, .. } => vec![array],
            _ => Vec::new(),
        }
    }

    /// Returns the columns that the operator reads from its inputs or an enclosing query.
    pub(crate) fn used(&self) -> Columns {
        let mut used: Columns = self
            .expressions()
            .into_iter()
            .flat_map(Expr::columns)
            .collect();

        match self {
            Op::Aggregate(Grouping { keys, calls }) => {
                used.extend(keys);
                for (_, call) in calls {
                    used.extend(
                        call.arguments
                            .iter()
                            .copied()
                            .chain(call.filter)
                            .chain(columns_of_order(&call.order)),
                    );
                }
            }
            Op::Window(calls) => {
                for (_, call) in calls {
                    used.extend(
                        call.arguments
                            .iter()
                            .chain(&call.partition)
                            .copied()
                            .chain(call.filter)
                            .chain(columns_of_order(&call.order)),
                    );
                }
            }
            Op::Limit { order, .. } => used.extend(columns_of_order(order)),
            Op::Set(set) => used.extend(set.parts.iter().flatten()),
            Op::Shared { outer, .. } => used.extend(outer),
            _ => {}
        }

        used
    }
}
