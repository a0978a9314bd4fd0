//! `ROLLUP`, `CUBE` and `GROUPING SETS`. Each row is repeated for every set, with NULL for the keys
//! that the set lacks, and one GROUP BY does the rest.

use ottla_sql_language::standard::{Call, JoinKind};
use ottla_sql_language::{Span, SqlResult, Value};

use super::pending::{PendingCalls, PendingGrouping, null_unless, reject_aggregate_clauses};
use super::rows::Rows;
use super::{Binder, reject_at};
use crate::expression::{ColumnId, Expr, Kind};
use crate::operators::literal;
use crate::plan::{Op, Plan};
use crate::types::Type;

/// Limited because `GROUPING` returns an INT with one bit per argument.
const MAX_ARGUMENTS: usize = 31;

/// The columns that distinguish a row's copies for each grouping set.
pub(super) struct GroupingSetColumns {
    /// For each key, the column that is NULL in the sets without that key.
    pub(super) keys: Vec<ColumnId>,
    /// The column holding the grouping set's index.
    pub(super) set: ColumnId,
    /// The results of `GROUPING`.
    pub(super) groupings: Vec<ColumnId>,
}

impl Binder<'_> {
    pub(super) fn grouping_call(&mut self, call: &Call, place: Span) -> SqlResult<Expr> {
        reject_aggregate_clauses(call, place)?;
        if !(1..=MAX_ARGUMENTS).contains(&call.arguments.len()) {
            return reject_at(
                place,
                format!("GROUPING takes 1 to {MAX_ARGUMENTS} keys of GROUP BY."),
            );
        }

        let arguments = self.scalars(&call.arguments, "GROUPING")?;
        if let Some(known) = self
            .level
            .calls
            .groupings
            .iter()
            .find(|known| known.arguments == arguments)
        {
            return Ok(self.column(known.id));
        }

        let id = self.new_column(Type::Integer);
        self.level.calls.groupings.push(PendingGrouping {
            id,
            arguments,
            place,
        });
        Ok(self.column(id))
    }

    /// Duplicates each row once per grouping set. Sets are lists of indexes into `keys`.
    pub(super) fn repeat_for_sets(
        &mut self,
        rows: &mut Rows,
        keys: &[Expr],
        sets: &[Vec<usize>],
        calls: &mut PendingCalls,
    ) -> SqlResult<GroupingSetColumns> {
        if let Some(call) = calls.groupings.iter().find(|call| {
            !call
                .arguments
                .iter()
                .all(|argument| keys.contains(argument))
        }) {
            return reject_at(
                call.place,
                "GROUPING takes only keys of GROUP BY, written exactly as in that clause.",
            );
        }

        // Map duplicate keys to their first occurrence.
        let first_like = |key: &Expr| keys.iter().position(|other| other == key).unwrap_or(0);
        let firsts: Vec<usize> = keys.iter().map(first_like).collect();
        // One row per set: its number, whether it is empty, whether it has each key, and the result
        // of each GROUPING call.
        let mut table = Vec::new();
        for (set, number) in sets.iter().zip(0_i64..) {
            let mut is_in_set = vec![false; keys.len()];
            set.iter().for_each(|key| is_in_set[firsts[*key]] = true);
            let bits = |call: &PendingGrouping| {
                call.arguments.iter().fold(0, |bits, key| {
                    bits * 2 + i32::from(!is_in_set[first_like(key)])
                })
            };
            let mut row = vec![literal(number.into()), literal(set.is_empty().into())];
            row.extend(firsts.iter().map(|first| literal(is_in_set[*first].into())));
            row.extend(
                calls
                    .groupings
                    .iter()
                    .map(|call| literal(Value::Integer(bits(call)))),
            );
            table.push(row);
        }

        let set = self.new_column(Type::BigInt);
        let is_total = self.new_column(Type::Boolean);
        let has_keys: Vec<ColumnId> = keys
            .iter()
            .map(|_| self.new_column(Type::Boolean))
            .collect();
        let groupings: Vec<ColumnId> = calls.groupings.iter().map(|call| call.id).collect();
        let table = Plan::leaf(Op::Values {
            columns: [&[set, is_total][..], &has_keys, &groupings].concat(),
            rows: table,
        });

        // The empty set yields a group even without rows. An outer join adds a placeholder row,
        // which aggregates must ignore.
        let values = self.columns_for(rows, keys.to_vec());
        let is_real = self.column_for(rows, literal(true.into()));
        let join = Op::Join {
            kind: JoinKind::Left,
            conditions: Vec::new(),
        };
        rows.plan = Plan {
            op: join,
            inputs: vec![table, std::mem::take(&mut rows.plan)],
        };
        rows.plan.filter(vec![Expr::predicate(
            Kind::Or,
            vec![self.column(is_real), self.column(is_total)],
        )]);

        for (_, call) in &mut calls.aggregates {
            call.filter = Some(call.filter.take().map_or_else(
                || self.column(is_real),
                |own| null_unless(self.column(is_real), &own),
            ));
        }

        let masked = firsts
            .iter()
            .map(|first| null_unless(self.column(has_keys[*first]), &self.column(values[*first])))
            .collect();
        Ok(GroupingSetColumns {
            keys: self.columns_for(rows, masked),
            set,
            groupings,
        })
    }
}
