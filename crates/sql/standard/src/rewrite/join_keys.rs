//! Turns join key expressions into columns, because SQLite indexes only columns.

use ottla_sql_language::ast::ComparisonOperator;
use ottla_sql_language::standard::JoinKind;

use crate::expression::{ColumnId, Expr, Kind};
use crate::plan::{Op, Plan};
use crate::types::Type;

pub(super) fn compute_keys(plan: &mut Plan, types: &mut Vec<Type>) {
    plan.inputs
        .iter_mut()
        .for_each(|input| compute_keys(input, types));

    let Plan {
        op: Op::Join { conditions, .. } | Op::Filter(conditions),
        inputs,
    } = plan
    else {
        return;
    };

    // Reuse columns, so that SQLite can apply both bounds of a range to one index.
    let mut known: Vec<(Expr, ColumnId)> = Vec::new();
    for condition in conditions {
        let Kind::Compare(operator) = condition.kind else {
            continue;
        };
        if matches!(
            operator,
            ComparisonOperator::NotEqual | ComparisonOperator::IsDistinctFrom
        ) {
            continue;
        }

        let owner = |side: &Expr| {
            let columns = side.columns();
            inputs
                .iter()
                .position(|input| !columns.is_empty() && columns.is_subset(&input.output_columns()))
        };
        let owners: Vec<Option<usize>> = condition.arguments.iter().map(owner).collect();

        // `owners` has the input that supplies each side. A key relates different inputs, or an
        // input and an outer query.
        if owners[0] == owners[1]
            || condition
                .arguments
                .iter()
                .any(|side| side.columns().is_empty())
        {
            continue;
        }

        for (side, owner) in condition.arguments.iter_mut().zip(owners) {
            let Some(input) = owner.map(|owner| &mut inputs[owner]) else {
                continue;
            };
            if side.as_column().is_none() && side.is_pure() && !input.reads_working_table() {
                let id = known
                    .iter()
                    .find(|(value, _)| value == side)
                    .map(|(_, id)| *id)
                    .unwrap_or_else(|| {
                        let id = ColumnId(types.len());
                        types.push(side.ty.clone());
                        push_down_column(input, id, side.clone());
                        known.push((side.clone(), id));
                        id
                    });
                *side = Expr::column(id, side.ty.clone());
            }
        }
    }
}

/// Pushes a computed column down to its table, but not into an outer join's nullable side.
fn push_down_column(plan: &mut Plan, id: ColumnId, value: Expr) {
    let non_nullable_sides = match plan.op {
        Op::Join {
            kind: JoinKind::Inner,
            ..
        } => 2,
        Op::Join {
            kind: JoinKind::Left,
            ..
        } => 1,
        _ => 0,
    };

    let columns = value.columns();
    match plan
        .inputs
        .iter_mut()
        .take(non_nullable_sides)
        .find(|input| columns.is_subset(&input.output_columns()))
    {
        Some(input) => push_down_column(input, id, value),
        None => plan.push(Op::Compute(vec![(id, value)])),
    }
}
