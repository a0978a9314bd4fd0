//! Predicate pushdown.

use ottla_sql_language::standard::JoinKind;

use crate::expression::{Expr, Kind};
use crate::plan::{Columns, Op, Plan};

/// Splits a condition into conjuncts, including those common to all branches of an OR.
pub(crate) fn conjuncts(condition: Expr) -> Vec<Expr> {
    match condition.kind {
        Kind::And => condition
            .arguments
            .into_iter()
            .flat_map(conjuncts)
            .collect(),
        Kind::Or => {
            let mut common = condition
                .arguments
                .first()
                .cloned()
                .map(conjuncts)
                .unwrap_or_default();
            common.retain(Expr::is_pure);
            for branch in condition.arguments.iter().skip(1) {
                common.retain(|part| has_conjunct(branch, part));
            }
            common.push(condition);
            common
        }
        _ => vec![condition],
    }
}

fn has_conjunct(branch: &Expr, part: &Expr) -> bool {
    branch == part
        || branch.kind == Kind::And
            && branch
                .arguments
                .iter()
                .any(|operand| has_conjunct(operand, part))
}

/// Removes and returns the conditions that reference only `columns`.
fn take_evaluable(conditions: &mut Vec<Expr>, columns: &Columns) -> Vec<Expr> {
    conditions
        .extract_if(.., |condition| {
            condition.is_pure() && condition.columns().is_subset(columns)
        })
        .collect()
}

/// Applies `conditions` to `plan`, as close to the scans as possible.
pub(super) fn push_down(plan: &mut Plan, mut conditions: Vec<Expr>) {
    let Plan { op, inputs } = plan;
    match (op, &mut inputs[..]) {
        (Op::Filter(own), _) => {
            let all = std::mem::take(own)
                .into_iter()
                .flat_map(conjuncts)
                .chain(conditions)
                .collect();
            plan.pop();
            return push_down(plan, all);
        }
        (
            Op::Join {
                kind,
                conditions: own,
            },
            [left, right],
        ) => {
            *own = std::mem::take(own)
                .into_iter()
                .flat_map(conjuncts)
                .collect();

            let of_left = left.output_columns();
            let of_right = right.output_columns();
            let (to_left, to_right) = match kind {
                JoinKind::Inner => {
                    own.extend(take_evaluable(&mut conditions, &(&of_left | &of_right)));
                    (
                        take_evaluable(own, &of_left),
                        take_evaluable(own, &of_right),
                    )
                }
                JoinKind::Left => (
                    take_evaluable(&mut conditions, &of_left),
                    take_evaluable(own, &of_right),
                ),
                JoinKind::Right | JoinKind::Full => (Vec::new(), Vec::new()),
            };
            push_down(left, to_left);
            push_down(right, to_right);
        }
        (Op::Compute(_) | Op::Unnest { .. }, [input]) => push_down(
            input,
            take_evaluable(&mut conditions, &input.output_columns()),
        ),
        // Don't push below a global aggregate, which emits a row even for empty input.
        (Op::Aggregate(grouping), [input]) if !grouping.keys.is_empty() => {
            push_down(
                input,
                take_evaluable(&mut conditions, &grouping.keys.iter().copied().collect()),
            );
        }
        (Op::Window(calls), [input]) => {
            let is_key = |column: &_| {
                calls
                    .iter()
                    .all(|(_, call)| call.partition.contains(column))
            };
            push_down(
                input,
                take_evaluable(
                    &mut conditions,
                    &input.output_columns().into_iter().filter(is_key).collect(),
                ),
            );
        }
        (_, inputs) => inputs
            .iter_mut()
            .for_each(|input| push_down(input, Vec::new())),
    }

    plan.filter(conditions);
}
