//! Derives timestamp, offset and partition bounds from conditions, to limit what is fetched.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use ottla_sql_language::ast::ComparisonOperator;
use ottla_sql_language::{ROWOFFSET, ROWPARTITION, ROWTIME, Value};

use crate::expression::{ColumnId, Expr, Kind};
use crate::plan::{Read, Step};
use crate::tables::Table;

const FULL_RANGE: RangeInclusive<i64> = i64::MIN..=i64::MAX;
/// The largest partition range that is expanded into an explicit set.
const MAX_PARTITIONS: i64 = 100_000;

/// Tightens the scan's bounds using a filter that is being pushed into it.
pub(super) fn narrow_scan(read: &mut Read, table: &Table, condition: &Expr) {
    // A filter after a LIMIT cannot narrow the scan without changing the result.
    if read
        .steps
        .iter()
        .any(|step| matches!(step, Step::Limit { .. }))
    {
        return;
    }
    let scan = &mut read.scan;
    for (position, id) in scan.columns.iter().zip(&read.columns) {
        match &*table.columns[*position].name {
            ROWTIME => scan.times = overlap(&scan.times, &implied_range(condition, *id)),
            ROWOFFSET => scan.offsets = overlap(&scan.offsets, &implied_range(condition, *id)),
            ROWPARTITION => {
                scan.partitions =
                    intersect_partitions(scan.partitions.take(), partitions(condition, *id))
            }
            _ => {}
        }
    }
}

fn overlap(one: &RangeInclusive<i64>, other: &RangeInclusive<i64>) -> RangeInclusive<i64> {
    *one.start().max(other.start())..=*one.end().min(other.end())
}

fn intersect_partitions(
    one: Option<BTreeSet<i32>>,
    other: Option<BTreeSet<i32>>,
) -> Option<BTreeSet<i32>> {
    match (one, other) {
        (Some(one), Some(other)) => Some(&one & &other),
        (one, other) => one.or(other),
    }
}

/// Returns a range that contains the column `id` in every row that satisfies `condition`.
fn implied_range(condition: &Expr, id: ColumnId) -> RangeInclusive<i64> {
    let parts = condition
        .arguments
        .iter()
        .map(|part| implied_range(part, id));
    match (&condition.kind, &condition.arguments[..]) {
        (Kind::And, _) => parts.fold(FULL_RANGE, |all, part| overlap(&all, &part)),
        (Kind::Or, _) => parts
            .reduce(|one, other| *one.start().min(other.start())..=*one.end().max(other.end()))
            .unwrap_or(FULL_RANGE),
        (Kind::Compare(operator), [left, right]) => {
            let (column_is_left, number) = match (number_of(left), number_of(right)) {
                (_, Some(number)) if refers_to_column(left, id) => (true, number),
                (Some(number), _) if refers_to_column(right, id) => (false, number),
                _ => return FULL_RANGE,
            };

            match (operator, column_is_left) {
                (ComparisonOperator::Equal, _) => number..=number,
                (ComparisonOperator::LessThan, true) | (ComparisonOperator::GreaterThan, false) => {
                    i64::MIN..=number.saturating_sub(1)
                }
                (ComparisonOperator::LessThanOrEqual, true)
                | (ComparisonOperator::GreaterThanOrEqual, false) => i64::MIN..=number,
                (ComparisonOperator::GreaterThan, true) | (ComparisonOperator::LessThan, false) => {
                    number.saturating_add(1)..=i64::MAX
                }
                (ComparisonOperator::GreaterThanOrEqual, true)
                | (ComparisonOperator::LessThanOrEqual, false) => number..=i64::MAX,
                _ => FULL_RANGE,
            }
        }
        _ => FULL_RANGE,
    }
}

fn number_of(side: &Expr) -> Option<i64> {
    match side.as_constant()? {
        Value::Timestamp(ms) => Some(*ms),
        // A TIMESTAMP with microseconds is in another unit than ROWTIME.
        number => number.as_i64().filter(|_| side.ty.is_integer()),
    }
}

fn refers_to_column(side: &Expr, id: ColumnId) -> bool {
    match (&side.kind, &side.arguments[..]) {
        (Kind::Call(function), [only]) => {
            &*function.name == "FROM_UNIXTIME" && only.as_column() == Some(id)
        }
        _ => side.as_column() == Some(id),
    }
}

/// Returns the partitions that `condition` allows for the column `id`, or `None` for any.
fn partitions(condition: &Expr, id: ColumnId) -> Option<BTreeSet<i32>> {
    let parts = condition.arguments.iter().map(|part| partitions(part, id));
    match condition.kind {
        Kind::And => parts.fold(None, intersect_partitions),
        Kind::Or => parts
            .collect::<Option<Vec<_>>>()
            .map(|sets| sets.into_iter().flatten().collect()),
        _ => {
            let numbers = overlap(&implied_range(condition, id), &(0..=i64::MAX));
            (*numbers.end() < MAX_PARTITIONS).then(|| {
                numbers
                    .filter_map(|number| number.try_into().ok())
                    .collect()
            })
        }
    }
}
