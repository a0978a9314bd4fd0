//! Aggregate, window and table function calls that are bound but not yet added to the plan.

use ottla_sql_language::standard::{Call, OrderItem};
use ottla_sql_language::{Span, SqlResult, Value};

use super::reject_at;
use crate::aggregates::Aggregate;
use crate::expression::{ColumnId, Expr, Kind};
use crate::plan::{WindowFrame, WindowFunction};

/// The window functions that are not aggregates, as SQLite names them.
pub(super) const POSITIONAL_FUNCTIONS: [&str; 11] = [
    "cume_dist",
    "dense_rank",
    "first_value",
    "lag",
    "last_value",
    "lead",
    "nth_value",
    "ntile",
    "percent_rank",
    "rank",
    "row_number",
];

#[derive(Default)]
pub(super) struct PendingCalls {
    pub(super) aggregates: Vec<(ColumnId, PendingAggregate)>,
    pub(super) groupings: Vec<PendingGrouping>,
    pub(super) windows: Vec<PendingWindow>,
    /// The column of each table function, and the array of its values.
    pub(super) tables: Vec<(ColumnId, Expr)>,
}

#[derive(PartialEq)]
pub(super) struct PendingAggregate {
    pub(super) aggregate: Aggregate,
    pub(super) arguments: Vec<Expr>,
    pub(super) is_distinct: bool,
    pub(super) filter: Option<Expr>,
    pub(super) order: Vec<SortExpr>,
}

pub(super) struct PendingGrouping {
    pub(super) id: ColumnId,
    pub(super) arguments: Vec<Expr>,
    pub(super) place: Span,
}

pub(super) struct PendingWindow {
    pub(super) id: ColumnId,
    pub(super) function: WindowFunction,
    pub(super) arguments: Vec<Expr>,
    pub(super) filter: Option<Expr>,
    pub(super) partition: Vec<Expr>,
    pub(super) order: Vec<SortExpr>,
    pub(super) frame: Option<WindowFrame>,
}

impl PendingWindow {
    pub(super) fn inputs(&mut self) -> impl Iterator<Item = &mut Expr> {
        let order = self.order.iter_mut().map(|key| &mut key.value);
        self.arguments
            .iter_mut()
            .chain(&mut self.filter)
            .chain(&mut self.partition)
            .chain(order)
    }

    pub(super) fn is_same_call(&self, other: &PendingWindow) -> bool {
        (&self.function, &self.arguments, &self.filter)
            == (&other.function, &other.arguments, &other.filter)
            && (&self.partition, &self.order, &self.frame)
                == (&other.partition, &other.order, &other.frame)
    }
}

#[derive(Clone, PartialEq)]
pub(super) struct SortExpr {
    pub(super) value: Expr,
    pub(super) is_descending: bool,
    pub(super) nulls_first: bool,
    /// The index of the SELECT item that this sort key references.
    pub(super) item: Option<usize>,
}

impl SortExpr {
    /// By default NULL sorts as the largest value, like in PostgreSQL.
    pub(super) fn from_order_item(item: &OrderItem, value: Expr) -> SortExpr {
        SortExpr {
            value,
            is_descending: item.is_descending,
            nulls_first: item.nulls_first.unwrap_or(item.is_descending),
            item: None,
        }
    }
}

/// The kinds of calls, in the order in which a SELECT computes them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Aggregate,
    Window,
    Table,
}

impl PendingCalls {
    fn stages_in(&self, value: &Expr) -> impl Iterator<Item = Stage> {
        value.columns().into_iter().filter_map(|id| match () {
            () if self.aggregates.iter().any(|(own, _)| *own == id) => Some(Stage::Aggregate),
            () if self.groupings.iter().any(|call| call.id == id) => Some(Stage::Aggregate),
            () if self.windows.iter().any(|window| window.id == id) => Some(Stage::Window),
            () => self
                .tables
                .iter()
                .any(|(own, _)| *own == id)
                .then_some(Stage::Table),
        })
    }

    pub(super) fn has_aggregates(&self) -> bool {
        !self.aggregates.is_empty() || !self.groupings.is_empty()
    }

    pub(super) fn earliest_stage(&self, value: &Expr) -> Option<Stage> {
        self.stages_in(value).min()
    }

    /// Rejects an expression containing a call of stage `first` or later.
    pub(super) fn reject_from_stage(
        &self,
        first: Stage,
        value: &Expr,
        clause: &str,
        place: Span,
    ) -> SqlResult<()> {
        let (what, advice) = match self.stages_in(value).filter(|stage| *stage >= first).min() {
            None => return Ok(()),
            Some(Stage::Aggregate) if clause == "WHERE" => {
                ("An aggregate", "Use HAVING to choose groups.")
            }
            Some(Stage::Window) if clause == "WHERE" => (
                "A window function",
                "Use QUALIFY, or select it in a subquery.",
            ),
            Some(Stage::Aggregate) => ("An aggregate", "Select it in a subquery."),
            Some(Stage::Window) => ("A window function", "Select it in a subquery."),
            Some(Stage::Table) => (
                "A table function",
                "Join it instead: FROM topic, UNNEST(array) AS item.",
            ),
        };

        reject_at(
            place,
            format!("{what} is not allowed in {clause}. {advice}"),
        )
    }

    pub(super) fn reject_calls_in(&self, value: &Expr, clause: &str, place: Span) -> SqlResult<()> {
        self.reject_from_stage(Stage::Aggregate, value, clause, place)
    }

    /// Rejects table functions in `clause`, and in HAVING also window functions.
    pub(super) fn reject_later_stages(
        &self,
        value: &Expr,
        clause: &str,
        place: Span,
    ) -> SqlResult<()> {
        self.reject_from_stage(
            if clause == "HAVING" {
                Stage::Window
            } else {
                Stage::Table
            },
            value,
            clause,
            place,
        )
    }
}

/// Skips evaluating an argument for rows excluded by FILTER, where it might fail.
pub(super) fn guard_with_filter(filter: Option<&Expr>, value: &Expr) -> Expr {
    let Some(filter) = filter.filter(|_| !value.arguments.is_empty()) else {
        return value.clone();
    };
    null_unless(filter.clone(), value)
}

pub(super) fn null_unless(condition: Expr, value: &Expr) -> Expr {
    Expr::new(
        Kind::Case,
        value.ty.clone(),
        vec![
            condition,
            value.clone(),
            Expr::constant(Value::Null, value.ty.clone()),
        ],
    )
}

pub(super) fn reject_aggregate_clauses(call: &Call, place: Span) -> SqlResult<()> {
    if call.is_distinct
        || call.filter.is_some()
        || !call.order_by.is_empty()
        || !call.within_group.is_empty()
    {
        return reject_at(
            place,
            format!(
                "{} is not an aggregate, so it takes no DISTINCT, ORDER BY or FILTER.",
                call.name.name
            ),
        );
    }
    Ok(())
}
