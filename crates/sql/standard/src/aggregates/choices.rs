//! Aggregates that return the value of one row: the smallest, the largest, the first or the last.

use std::cmp::Ordering;

use ottla_sql_functions::bytes_of;
use ottla_sql_language::{SqlResult, Value};

use super::accumulator::{Aggregate, argument};
use super::call::Call;
use super::fold::Fold;
use crate::function::Outcome;
use crate::ordering::compare;

#[derive(Clone, Copy)]
pub(super) enum RowSelector {
    Extreme(Ordering),
    /// Picks the row with the lowest or highest second argument. The first row wins a tie.
    ExtremeBy(Ordering),
    First {
        skips_null: bool,
    },
    Last {
        skips_null: bool,
    },
    /// The value common to all rows, or NULL if they differ.
    Shared,
}

pub(super) fn resolve_row_selector(call: &mut Call, choice: RowSelector) -> SqlResult<Aggregate> {
    let ty = if let RowSelector::ExtremeBy(_) = choice {
        call.types().map(|[ty, _]| ty)?
    } else {
        call.types().map(|[ty]| ty)?
    };
    Ok(choice.aggregate(ty).with_order_sensitivity(!matches!(
        choice,
        RowSelector::Extreme(_) | RowSelector::Shared
    )))
}

#[derive(Clone)]
pub(super) struct SelectedRow {
    value: Value,
    key: Value,
    held_bytes: usize,
}

impl Fold for RowSelector {
    type State = SelectedRow;

    /// Returns the state for one row, or `None` if the row is skipped for a NULL.
    fn single(self, arguments: &[Value]) -> Option<SelectedRow> {
        let keeps_null = matches!(
            self,
            RowSelector::Shared
                | RowSelector::First { skips_null: false }
                | RowSelector::Last { skips_null: false }
        );
        if !keeps_null && arguments.iter().any(Value::is_null) {
            return None;
        }
        let held_bytes = arguments
            .iter()
            .map(|value| bytes_of(value) - size_of::<Value>())
            .sum();
        Some(SelectedRow {
            value: argument(arguments, 0).clone(),
            key: argument(arguments, 1).clone(),
            held_bytes,
        })
    }

    fn merge(self, chosen: &mut SelectedRow, later: &SelectedRow) {
        match self {
            RowSelector::Extreme(wanted) if compare(&later.value, &chosen.value) == wanted => {
                *chosen = later.clone()
            }
            RowSelector::ExtremeBy(wanted) if compare(&later.key, &chosen.key) == wanted => {
                *chosen = later.clone()
            }
            RowSelector::Last { .. } => *chosen = later.clone(),
            RowSelector::Shared if compare(&later.value, &chosen.value).is_ne() => {
                chosen.value = Value::Null
            }
            _ => {}
        }
    }

    fn result(self, chosen: &SelectedRow) -> Outcome {
        Ok(chosen.value.clone())
    }

    fn held_bytes(chosen: &SelectedRow) -> usize {
        chosen.held_bytes
    }
}
