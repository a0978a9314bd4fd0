//! The binary operators `+`, `-`, `*`, `/` and `%`, and unary plus and minus.

use bigdecimal::{BigDecimal, Zero};
use ottla_sql_language::ast::ArithmeticOperator;
use ottla_sql_language::{SqlError, SqlResult, Value};

use super::constants::parse_if_numeric;
use super::decimals::{self, exact};
use super::epoch_times::{as_epoch_count, epoch_digits};
use super::interval::Interval;
use super::mismatch::unsupported;
use super::time_arithmetic;
use super::values::{check_bytes, checked_integer, double, integer, no_value, null_result, text};
use crate::expression::{Expr, Kind, Origin};
use crate::function::Outcome;
use crate::types::Type;

/// The internal function name for decimal division.
const EXACT_DIVISION: &str = "DECIMAL /";

pub(crate) fn arithmetic(operator: ArithmeticOperator, left: Expr, right: Expr) -> SqlResult<Expr> {
    if left.ty == Type::Null || right.ty == Type::Null {
        return Ok(null_result(vec![left, right]));
    }

    if operator == ArithmeticOperator::Add && left.ty.is_text() && right.ty.is_text() {
        return Ok(Expr::strict_call(
            "STRING +",
            Type::String,
            vec![left, right],
            |values| {
                let parts = [text(&values[0]), text(&values[1])];
                check_bytes(parts[0].len() + parts[1].len()).map(|()| parts.concat().into())
            },
        ));
    }

    let is_temporal = |ty: &Type| {
        matches!(
            ty,
            Type::Date | Type::Time | Type::Timestamp | Type::TimeText(_) | Type::Interval
        )
    };
    if is_temporal(&left.ty) || is_temporal(&right.ty) {
        return time_arithmetic::arithmetic(operator, left, right);
    }

    let left = parse_if_numeric(left);
    let right = parse_if_numeric(right);
    if !left.ty.is_number() || !right.ty.is_number() {
        return Err(unsupported(
            operator,
            &left.ty,
            &right.ty,
            "Cast both sides to numbers or times.",
        ));
    }

    Ok(numeric_operation(operator, left, right))
}

/// Binds an operator that the query itself writes. A time inferred from a count since 1970 acts as
/// that count next to a number, or to another count in the same unit.
pub(crate) fn written_arithmetic(
    operator: ArithmeticOperator,
    left: Expr,
    right: Expr,
) -> SqlResult<Expr> {
    let shared_digits =
        epoch_digits(&left.ty).filter(|digits| epoch_digits(&right.ty) == Some(*digits));
    if shared_digits.is_none() && !left.ty.is_number() && !right.ty.is_number() {
        return arithmetic(operator, left, right);
    }
    let result = arithmetic(operator, as_epoch_count(left), as_epoch_count(right))?;
    Ok(match shared_digits {
        Some(digits) if operator == ArithmeticOperator::Subtract => {
            result.with_origin(Origin::EpochDifference(digits))
        }
        _ => result,
    })
}

/// Binds an operator on two numbers. The function name includes the numeric type, because a
/// coercion may change the call's type.
fn numeric_operation(operator: ArithmeticOperator, left: Expr, right: Expr) -> Expr {
    let name = |kind: &str| format!("{kind} {}", operator.symbol());
    if left.ty == Type::Double || right.ty == Type::Double {
        let body = move |values: &[Value]| {
            Ok(apply_to_doubles(operator, double(&values[0]), double(&values[1])).into())
        };
        return Expr::strict_call(&name("DOUBLE"), Type::Double, vec![left, right], body);
    }

    if left.ty.is_integer() && right.ty.is_integer() {
        let is_int = left.ty == Type::Integer && right.ty == Type::Integer;
        let body = move |values: &[Value]| {
            checked_integer(
                apply_to_integers(operator, integer(&values[0]), integer(&values[1]))?,
                is_int,
            )
        };
        return Expr::strict_call(
            &name("INTEGER"),
            if is_int { Type::Integer } else { Type::BigInt },
            vec![left, right],
            body,
        );
    }

    let ty = decimals::result_type(operator, &left.ty, &right.ty);
    let places = if let Type::Decimal { scale, .. } = ty {
        scale
    } else {
        0
    };
    let body = move |values: &[Value]| {
        decimals::compute_with_scale(operator, &*exact(&values[0])?, &*exact(&values[1])?, places)
            .map(Value::from)
    };
    Expr::strict_call(&name("DECIMAL"), ty, vec![left, right], body)
}

/// Returns `None` on overflow.
fn apply_to_integers(operator: ArithmeticOperator, left: i64, right: i64) -> Outcome<Option<i64>> {
    Ok(match operator {
        ArithmeticOperator::Add => left.checked_add(right),
        ArithmeticOperator::Subtract => left.checked_sub(right),
        ArithmeticOperator::Multiply => left.checked_mul(right),
        _ if right == 0 => return no_value("Division by zero"),
        ArithmeticOperator::Divide => left.checked_div(right),
        ArithmeticOperator::Modulus => Some(left.wrapping_rem(right)),
    })
}

fn apply_to_doubles(operator: ArithmeticOperator, left: f64, right: f64) -> f64 {
    match operator {
        ArithmeticOperator::Add => left + right,
        ArithmeticOperator::Subtract => left - right,
        ArithmeticOperator::Multiply => left * right,
        ArithmeticOperator::Divide => left / right,
        ArithmeticOperator::Modulus => left % right,
    }
}

/// Whether a decimal quotient may be inexact. Folded constants are judged by digit count.
pub(crate) fn may_be_inexact(expression: &Expr) -> bool {
    let always_ends = |divisor: &Value| {
        exact(divisor).is_ok_and(|divisor| {
            let inverse =
                decimals::compute(ArithmeticOperator::Divide, &BigDecimal::from(1), &divisor);
            inverse.is_ok_and(|inverse| (&inverse * &*divisor - BigDecimal::from(1)).is_zero())
        })
    };
    expression
        .walk()
        .any(|part| match (&part.kind, &part.arguments[..]) {
            (Kind::Call(function), [_, divisor]) if &*function.name == EXACT_DIVISION => {
                !divisor.as_constant().is_some_and(always_ends)
            }
            (Kind::Constant(Value::Decimal(number)), _) => {
                number.digits() >= decimals::QUOTIENT_DIGITS as u64
            }
            _ => false,
        })
}

pub(crate) fn unary_sign(is_negative: bool, value: Expr) -> SqlResult<Expr> {
    let ty = value.ty.clone();
    if !ty.is_number() && !matches!(ty, Type::Null | Type::Interval) {
        return Err(SqlError::new(format!(
            "Unary plus or minus needs a number or an INTERVAL, not {ty}. Cast the value to a \
             number."
        )));
    }
    Ok(if is_negative {
        Expr::strict_call("NEGATE", ty, vec![value], |values| negated(&values[0]))
    } else {
        value
    })
}

fn negated(value: &Value) -> Outcome {
    match value {
        Value::Double(number) => Ok((-number).into()),
        Value::Decimal(number) => Ok((-&**number).into()),
        Value::Struct(_) => Ok(Interval::from_value(value).negated().into()),
        _ => checked_integer(
            integer(value).checked_neg(),
            matches!(value, Value::Integer(_)),
        ),
    }
}
