//! Adds operators to a plan, and keeps track of the order of its rows.

use ottla_sql_language::ast::ComparisonOperator;
use ottla_sql_language::{SqlResult, Value};

use super::Binder;
use crate::aggregates::{self, Aggregate};
use crate::expression::{ColumnId, Expr, Kind};
use crate::operators::{needs_normalization, sort_key};
use crate::plan::{AggregateCall, Grouping, Op, Plan, SortKey, WindowCall, WindowFunction};
use crate::types::Type;

#[derive(Default)]
pub(super) struct Rows {
    pub(super) plan: Plan,
    /// The current row order, which breaks ties in a later ORDER BY. It starts as record order, so
    /// that results are deterministic.
    pub(super) order: Vec<SortKey>,
    /// The event time for WINDOW and WITHIN. Only streams and their joins have one.
    pub(super) time: Option<Expr>,
}

impl Rows {
    pub(super) fn sort(&mut self, keys: Vec<SortKey>) {
        self.order = append_tiebreakers(keys, &self.order);
    }
}

pub(super) fn append_tiebreakers(mut first: Vec<SortKey>, ties: &[SortKey]) -> Vec<SortKey> {
    for key in ties {
        if first.iter().all(|known| known.column != key.column) {
            first.push(*key);
        }
    }
    first
}

impl Binder<'_> {
    /// Returns a column for each expression, adding computed columns to `rows` as needed.
    pub(super) fn columns_for(&mut self, rows: &mut Rows, values: Vec<Expr>) -> Vec<ColumnId> {
        let output_columns = rows.plan.output_columns();
        let mut added = Vec::<(ColumnId, Expr)>::new();
        let mut columns = Vec::new();
        for value in values {
            let own = value.as_column().filter(|id| {
                output_columns.contains(id)
                    && self.types[id.0] == value.ty
                    && self.origins[id.0] == value.origin
            });
            let known = own.or_else(|| {
                added
                    .iter()
                    .find(|(_, earlier)| *earlier == value && earlier.origin == value.origin)
                    .map(|(id, _)| *id)
            });
            columns.push(known.unwrap_or_else(|| {
                let id = self.new_column_with(value.origin, value.ty.clone());
                added.push((id, value));
                id
            }));
        }

        if !added.is_empty() {
            rows.plan.push(Op::Compute(added));
        }

        columns
    }

    pub(super) fn column_for(&mut self, rows: &mut Rows, value: Expr) -> ColumnId {
        self.columns_for(rows, vec![value])[0]
    }

    /// Returns the equality keys for `columns`.
    pub(super) fn keys_of(&mut self, rows: &mut Rows, columns: &[ColumnId]) -> Vec<ColumnId> {
        let keys = columns
            .iter()
            .map(|id| sort_key(self.column(*id)))
            .collect();
        self.columns_for(rows, keys)
    }

    /// Resolves a single-column aggregate for the binder's internal use.
    pub(super) fn aggregate_of(&self, name: &str, column: ColumnId) -> SqlResult<Aggregate> {
        Ok(aggregates::resolve(name, vec![self.column(column)], None, self.context.settings)?.0)
    }

    /// Returns a call of the aggregate `name` on `column`, and a new column for its result.
    pub(super) fn simple_call(
        &mut self,
        name: &str,
        column: ColumnId,
    ) -> SqlResult<(ColumnId, AggregateCall)> {
        let aggregate = self.aggregate_of(name, column)?;
        let id = self.new_column(aggregate.ty.clone());
        Ok((
            id,
            AggregateCall {
                aggregate,
                arguments: vec![column],
                is_distinct: false,
                filter: None,
                order: Vec::new(),
            },
        ))
    }

    /// Adds a GROUP BY. Groups are ordered by their first rows.
    pub(super) fn group(
        &mut self,
        rows: &mut Rows,
        mut keys: Vec<ColumnId>,
        mut calls: Vec<(ColumnId, AggregateCall)>,
    ) -> SqlResult<()> {
        let mut seen = std::collections::HashSet::new();
        keys.retain(|key| seen.insert(*key));

        // If several strings denote the same time, the group shows the smallest.
        for key in keys
            .iter()
            .filter(|key| needs_normalization(&self.types[key.0]))
            .collect::<Vec<_>>()
        {
            calls.push((*key, self.simple_call("MIN", *key)?.1));
        }

        let keys = self.keys_of(rows, &keys);
        let mut order = Vec::new();
        if let Some(first) = rows.order.first().filter(|_| !keys.is_empty()) {
            let (column, call) = self.simple_call(
                if first.is_descending { "MAX" } else { "MIN" },
                first.column,
            )?;
            calls.push((column, call));
            order.push(SortKey { column, ..*first });
        }

        // The first sort column alone may not decide the order, so break ties by the keys.
        if rows.order.len() != 1 {
            order.extend(keys.iter().copied().map(SortKey::ascending));
        }

        rows.plan.push(Op::Aggregate(Grouping { keys, calls }));
        rows.order = order;
        rows.time = None;
        Ok(())
    }

    /// Adds a window function with the default frame.
    pub(super) fn add_window(
        &mut self,
        rows: &mut Rows,
        (function, arguments): (WindowFunction, Vec<ColumnId>),
        partition: &[ColumnId],
        order: Vec<SortKey>,
    ) -> ColumnId {
        let id = self.new_column(if let WindowFunction::Aggregate(aggregate) = &function {
            aggregate.ty.clone()
        } else {
            Type::BigInt
        });
        let call = WindowCall {
            function,
            arguments,
            filter: None,
            partition: self.keys_of(rows, partition),
            order,
            frame: None,
        };
        rows.plan.push(Op::Window(vec![(id, call)]));
        id
    }

    pub(super) fn add_partition_aggregate(
        &mut self,
        rows: &mut Rows,
        name: &str,
        column: ColumnId,
        partition: &[ColumnId],
    ) -> SqlResult<ColumnId> {
        let function = WindowFunction::Aggregate(self.aggregate_of(name, column)?);
        Ok(self.add_window(rows, (function, vec![column]), partition, Vec::new()))
    }

    pub(super) fn add_row_number(
        &mut self,
        rows: &mut Rows,
        partition: &[ColumnId],
        order: Vec<SortKey>,
    ) -> ColumnId {
        self.add_window(
            rows,
            (WindowFunction::Positional("row_number"), Vec::new()),
            partition,
            order,
        )
    }

    /// Keeps only the first row for each distinct value of the `partition` columns.
    pub(super) fn keep_first(
        &mut self,
        rows: &mut Rows,
        partition: &[ColumnId],
        order: Vec<SortKey>,
    ) {
        let number = self.add_row_number(rows, partition, order);
        let sides = vec![
            self.column(number),
            Expr::constant(Value::BigInt(1), Type::BigInt),
        ];
        rows.plan.filter(vec![Expr::predicate(
            Kind::Compare(ComparisonOperator::Equal),
            sides,
        )]);
    }
}
