//! The operators of a join.

use ottla_sql_functions::Meter;
use ottla_sql_language::Value;
use ottla_sql_language::ast::JoinKind;
use ottla_streams_core::Within;

use super::data::{Key, Values};
use super::flow::{Flow, with_formats};
use super::records::duration;
use super::rows::unwrap_or_unwind;
use crate::planner::context::INFINITE_GRACE_MS;
use crate::processing_log::Logger;
use crate::step::{JoinStep, JoinStrategy, Step};

const DAY_MS: i64 = 86_400_000;

/// The column counts of the left and right side.
#[derive(Clone, Copy)]
struct ColumnCounts(usize, usize);

impl ColumnCounts {
    fn join(self, left: Option<&Values>, right: Option<&Values>) -> Values {
        let mut row = Vec::with_capacity(self.0 + self.1 + 1);
        for (side, end) in [(left, self.0), (right, self.0 + self.1)] {
            row.extend_from_slice(side.map_or(&[], |side| &side.0));
            row.resize(end, Value::Null);
        }
        Values(row)
    }
}

pub(super) fn add_join(
    step: &Step,
    joining: &JoinStep,
    left: Flow,
    right: Flow,
    log: Logger,
) -> Flow {
    let name = &step.name;
    let widths = ColumnCounts(step.inputs[0].width(), step.inputs[1].width());
    let is_inner = joining.kind == JoinKind::Inner;
    // The planner turns RIGHT into LEFT, so `_` among the join kinds means LEFT.
    let joined = match (&joining.how, left, right) {
        (JoinStrategy::ForeignKey(key), Flow::Table(left), Flow::Table(right)) => {
            let key = key.clone();
            let foreign_key = move |row: &Values| {
                let report = &mut |failure| {
                    log.failed(
                        format_args!(
                            "Error calculating left join expression: `{}`: {failure}",
                            key.expression
                        ),
                        &row.0,
                    )
                };

                Some(unwrap_or_unwind(key.code.evaluate(
                    &row.0,
                    &mut Meter::default(),
                    report,
                )))
                .filter(|value| !value.is_null())
                .map(|value| Some(Key::from_row(vec![value])))
            };

            Flow::Table(match is_inner {
                true => left.join_by(name, &right, foreign_key, move |a, b| {
                    widths.join(Some(a), Some(b))
                }),
                false => left.left_join_by(name, &right, foreign_key, move |a, b| {
                    widths.join(Some(a), b)
                }),
            })
        }
        (
            JoinStrategy::Streams {
                before,
                after,
                grace,
                stores,
            },
            left,
            right,
        ) => {
            let left = with_formats(&left.into_stream(), &stores[0], &log);
            let right = with_formats(&right.into_stream(), &stores[1], &log);

            let within = Within::between(duration(*before), duration(*after));
            let within = within.store_names(
                &stores[0].layout.name,
                &stores[1].layout.name,
                &format!("{name}-unmatched-store"),
            );
            let within = match *grace {
                Some(INFINITE_GRACE_MS) => within.until_end(),
                Some(grace) => within.grace(duration(grace)),
                None => within
                    .grace(duration(
                        DAY_MS.saturating_sub(before.saturating_mul(2)).max(0),
                    ))
                    .eager(),
            };

            let join = move |a: Option<&Option<Values>>, b: Option<&Option<Values>>| {
                Some(widths.join(a.and_then(Option::as_ref), b.and_then(Option::as_ref)))
            };
            Flow::Stream(match joining.kind {
                JoinKind::Inner => {
                    left.join_within(name, &right, within, move |a, b| join(Some(a), Some(b)))
                }
                JoinKind::Outer => left.outer_join_within(name, &right, within, join),
                _ => left.left_join_within(name, &right, within, move |a, b| join(Some(a), b)),
            })
        }
        (_, Flow::Table(left), Flow::Table(right)) => Flow::Table(match joining.kind {
            JoinKind::Inner => left.join(name, &right, move |a, b| widths.join(Some(a), Some(b))),
            JoinKind::Outer => left.outer_join(name, &right, move |a, b| widths.join(a, b)),
            _ => left.left_join(name, &right, move |a, b| widths.join(Some(a), b)),
        }),
        (_, left, Flow::Table(right)) => Flow::Stream(match is_inner {
            true => left.into_stream().join(name, &right, move |a, b| {
                Some(widths.join(a.as_ref(), Some(b)))
            }),
            false => left
                .into_stream()
                .left_join(name, &right, move |a, b| Some(widths.join(a.as_ref(), b))),
        }),
        (_, _, Flow::Stream(_) | Flow::Windows(_)) => {
            unreachable!("the planner gives every join with a stream on its right a WITHIN")
        }
    };
    let Some(position) = joining.copies_key_to else {
        return joined;
    };

    let copy = move |key: &Option<Key>, mut row: Values| {
        row.0.resize(row.0.len().max(position + 1), Value::Null);
        row.0[position] = key
            .as_ref()
            .and_then(|key| key.columns.first())
            .cloned()
            .unwrap_or_default();
        row
    };

    match joined {
        Flow::Stream(stream) => {
            Flow::Stream(stream.map_with_key(move |key, row| row.map(|row| copy(key, row))))
        }
        Flow::Table(table) => Flow::Table(table.map_with_key(copy)),
        windows @ Flow::Windows(_) => windows,
    }
}
