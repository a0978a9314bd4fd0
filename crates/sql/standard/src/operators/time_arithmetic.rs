//! Arithmetic on dates, times and intervals.

use ottla_sql_language::ast::ArithmeticOperator;
use ottla_sql_language::ast::ArithmeticOperator::{Add, Divide, Multiply, Subtract};
use ottla_sql_language::times::{DAY_US, parse_instant, time_of_day, time_value, timestamp_value};
use ottla_sql_language::{SqlResult, Value};

use super::cast::{cast_to, to_integer, to_timestamp, typed_time_of_day};
use super::common_type::coerce;
use super::constants::{constant_text, parse_if_numeric};
use super::decimals::{self, exact};
use super::interval::{Interval, on_day, out_of_range};
use super::mismatch::unsupported;
use super::values::{checked_integer, double, integer};
use crate::expression::{Expr, Origin};
use crate::function::Outcome;
use crate::types::{TimeForm, Type};

/// Binds arithmetic in which at least one operand is a time or an interval.
pub(super) fn arithmetic(operator: ArithmeticOperator, left: Expr, right: Expr) -> SqlResult<Expr> {
    let left = typed_time_of_day(left)?;
    let right = typed_time_of_day(right)?;
    let left = coerce_literal(left, operator, &right.ty)?;
    let right = coerce_literal(right, operator, &left.ty)?;
    let is_moment = |ty: &Type| {
        matches!(
            ty,
            Type::Date | Type::Timestamp | Type::TimeText(_) | Type::String
        )
    };
    let is_count = |ty: &Type| ty.is_integer() || matches!(ty, Type::Decimal { scale: 0, .. });
    // Order commutative operands one way, so that each case below needs only one arm.
    let is_swapped = match operator {
        Add => is_moment(&right.ty) || right.ty == Type::Time && left.ty == Type::Interval,
        Multiply => right.ty == Type::Interval,
        _ => false,
    };

    let (written_left, written_right) = (left.ty.clone(), right.ty.clone());
    let (left, right) = if is_swapped {
        (right, left)
    } else {
        (left, right)
    };

    let symbol = operator.symbol();
    let call = |name: &str,
                ty: Type,
                operands: Vec<Expr>,
                body: fn(ArithmeticOperator, &Value, &Value) -> Outcome| {
        Ok(Expr::strict_call(
            &format!("{name} {symbol}"),
            ty,
            operands,
            move |values| body(operator, &values[0], &values[1]),
        ))
    };

    let is_shift = matches!(operator, Add | Subtract);
    let left = if is_shift && right.ty == Type::Interval {
        days_as_interval(left)?
    } else {
        left
    };
    let right = if is_shift && !(left.ty.is_date() && is_count(&right.ty)) {
        days_as_interval(right)?
    } else {
        right
    };

    match (operator, &left.ty, &right.ty) {
        (Add | Subtract, Type::Interval, Type::Interval) => call(
            "INTERVAL",
            Type::Interval,
            vec![left, right],
            sum_of_intervals,
        ),
        (Multiply | Divide, Type::Interval, factor) if factor.is_number() => call(
            "INTERVAL",
            Type::Interval,
            vec![left, right],
            scale_interval,
        ),
        (Add | Subtract, Type::Time, Type::Interval) => {
            call("TIME", Type::Time, vec![left, right], shifted_time)
        }
        (Add | Subtract, moment, Type::Interval) if is_moment(moment) => {
            let start = if moment.is_date() {
                to_timestamp(left, symbol)?.with_origin(Origin::LocalTime)
            } else {
                to_timestamp(left, symbol)?
            };
            call(
                "TIMESTAMP",
                Type::Timestamp,
                vec![start, right],
                shifted_timestamp,
            )
        }
        (Add | Subtract, date, days) if date.is_date() && is_count(days) => call(
            "DATE",
            Type::Date,
            vec![
                cast_to(left, &Type::Date)?,
                to_integer(right, &Type::BigInt)?,
            ],
            shifted_date,
        ),
        (Add | Subtract, Type::TimeText(_), days) if is_count(days) => {
            let days = arithmetic(
                Multiply,
                Expr::constant(Interval::DAY, Type::Interval),
                right,
            )?;
            arithmetic(operator, left, days)
        }
        (Add, date, Type::Time) if date.is_date() => call(
            "DATE AND TIME",
            Type::Timestamp,
            vec![
                cast_to(left, &Type::Date)?.with_origin(Origin::LocalTime),
                right,
            ],
            |_, date, time| on_day(integer(date), integer(time)).map(timestamp_value),
        ),
        (Subtract, Type::Date, Type::Date) => call(
            "DAYS",
            Type::Integer,
            vec![left, right],
            |_, later, earlier| checked_integer(Some(integer(later) - integer(earlier)), true),
        ),
        (Subtract, later, earlier) if later.is_date() && earlier.is_date() => Ok(arithmetic(
            Subtract,
            cast_to(left, &Type::Date)?,
            cast_to(right, &Type::Date)?,
        )?
        .with_origin(Origin::DayCount)),
        (Subtract, Type::Time, Type::Time) => {
            call("SPAN", Type::Interval, vec![left, right], time_difference)
        }
        (Subtract, later, earlier) if is_moment(later) && is_moment(earlier) => call(
            "SPAN",
            Type::Interval,
            vec![to_timestamp(left, symbol)?, to_timestamp(right, symbol)?],
            time_difference,
        ),
        _ => Err(unsupported(
            operator,
            &written_left,
            &written_right,
            error_hint(&written_left, &written_right),
        )),
    }
}

/// Converts a difference of inferred dates, or of counts since 1970, where an INTERVAL is expected.
pub(crate) fn days_as_interval(value: Expr) -> SqlResult<Expr> {
    match value.origin {
        Origin::DayCount => arithmetic(
            Multiply,
            Expr::constant(Interval::DAY, Type::Interval),
            value,
        ),
        Origin::EpochDifference(digits) => {
            let per_micro = 10_f64.powi(i32::from(digits) - 6);
            let micros =
                Expr::strict_call("MICROSECONDS", Type::Double, vec![value], move |values| {
                    Ok((double(&values[0]) / per_micro).into())
                });
            arithmetic(
                Multiply,
                Expr::constant(Interval::from_micros(1), Type::Interval),
                micros,
            )
        }
        _ => Ok(value),
    }
}

fn error_hint(left: &Type, right: &Type) -> &'static str {
    match (left, right) {
        (Type::BigInt, Type::Interval | Type::Timestamp | Type::TimeText(_))
        | (Type::Interval, Type::BigInt) => {
            "Convert milliseconds since 1970 to a time with FROM_UNIXTIME."
        }
        (Type::Interval, Type::Interval) => "Convert an interval to seconds with EPOCH.",
        (Type::Timestamp, Type::BigInt) => {
            "Use an INTERVAL, or convert milliseconds since 1970 to a time with FROM_UNIXTIME."
        }
        _ => "Add or subtract an interval, such as INTERVAL '1 day'.",
    }
}

/// Parses a string literal operand as a number, a time or an interval.
fn coerce_literal(operand: Expr, operator: ArithmeticOperator, other: &Type) -> SqlResult<Expr> {
    let Some(text) = constant_text(&operand).filter(|_| operand.ty == Type::String) else {
        return Ok(operand);
    };
    if matches!(operator, Multiply | Divide) {
        return Ok(parse_if_numeric(operand));
    }
    let to = match other {
        Type::Time if operator == Subtract && time_of_day(text).is_some() => Type::Time,
        _ if parse_instant(text).is_none() => Type::Interval,
        Type::Date => Type::Date,
        Type::TimeText(TimeForm::Date) if TimeForm::of(text) == TimeForm::Date => Type::Date,
        _ => Type::Timestamp,
    };
    coerce(operand, &to)
}

fn signed_interval(operator: ArithmeticOperator, interval: &Value) -> Interval {
    if operator == Subtract {
        Interval::from_value(interval).negated()
    } else {
        Interval::from_value(interval)
    }
}

fn sum_of_intervals(operator: ArithmeticOperator, left: &Value, right: &Value) -> Outcome {
    Interval::from_value(left)
        .plus(signed_interval(operator, right))
        .map(Value::from)
}

fn scale_interval(operator: ArithmeticOperator, interval: &Value, factor: &Value) -> Outcome {
    if operator == Multiply {
        return Interval::from_value(interval)
            .times(factor)
            .map(Value::from);
    }
    let divisor = exact(factor)?;
    Interval::from_value(interval)
        .scaled(&|part| decimals::compute(Divide, part, &divisor))
        .map(Value::from)
}

fn shifted_time(operator: ArithmeticOperator, time: &Value, interval: &Value) -> Outcome {
    Ok(time_value(
        integer(time) + signed_interval(operator, interval).micros % DAY_US,
    ))
}

fn shifted_timestamp(operator: ArithmeticOperator, timestamp: &Value, interval: &Value) -> Outcome {
    signed_interval(operator, interval)
        .added_to(integer(timestamp))
        .map(timestamp_value)
}

fn shifted_date(operator: ArithmeticOperator, date: &Value, days: &Value) -> Outcome {
    let date = integer(date);
    let days = integer(days);
    let shifted = if operator == Subtract {
        date.checked_sub(days)
    } else {
        date.checked_add(days)
    };
    shifted
        .and_then(|days| i32::try_from(days).ok())
        .map(Value::Date)
        .ok_or_else(out_of_range)
}

fn time_difference(_: ArithmeticOperator, later: &Value, earlier: &Value) -> Outcome {
    Interval::try_from_parts(Some(0), integer(later).checked_sub(integer(earlier))).map(Value::from)
}
