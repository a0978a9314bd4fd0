//! The functions on numbers.

use bigdecimal::{BigDecimal, RoundingMode, Signed, ToPrimitive};
use ottla_java::decimal::double_value;
use ottla_sql_language::ast::ArithmeticOperator;
use ottla_sql_language::{SqlResult, Value, double_text};

use super::binding::Param::{Integer, Number};
use super::binding::{Call, Definition};
use crate::expression::Expr;
use crate::function::Outcome;
use crate::operators::decimals::{self, ANY_DECIMAL, MAX_DIGITS, exact};
use crate::operators::values::{checked_integer, double, integer, no_value};
use crate::operators::{arithmetic, may_be_inexact};
use crate::types::Type;

pub(super) const FUNCTIONS: &[Definition] = &[
    (&["ABS"], |call| type_preserving_call(call, absolute)),
    (&["CEIL", "CEILING"], |call| {
        type_preserving_call(call, |value| {
            round_to_integer(value, f64::ceil, RoundingMode::Ceiling)
        })
    }),
    (&["FLOOR"], |call| {
        type_preserving_call(call, |value| {
            round_to_integer(value, f64::floor, RoundingMode::Floor)
        })
    }),
    (&["ROUND"], |call| {
        round(call, f64::round, RoundingMode::HalfUp)
    }),
    (&["TRUNC", "TRUNCATE"], |call| {
        round(call, f64::trunc, RoundingMode::Down)
    }),
    (&["SIGN"], |call| {
        call.takes(&[Number])?
            .build(Type::Integer, |values| Ok(signum(&values[0]).into()))
    }),
    (&["MOD"], |call| {
        let [dividend, divisor] = call.takes(&[Number, Number])?.into_arguments();
        arithmetic(ArithmeticOperator::Modulus, dividend, divisor)
    }),
    (&["POWER", "POW"], |call| {
        call.takes(&[Number, Number])?
            .build(Type::Double, |values| {
                power(double(&values[0]), double(&values[1]))
            })
    }),
    (&["SQRT"], |call| {
        domain_checked_call(call, f64::sqrt, |number| number < 0.0)
    }),
    (&["EXP"], |call| {
        domain_checked_call(call, f64::exp, |_| false)
    }),
    (&["LN"], |call| {
        domain_checked_call(call, f64::ln, |number| number <= 0.0)
    }),
    (&["LOG10"], |call| {
        domain_checked_call(call, f64::log10, |number| number <= 0.0)
    }),
    (&["LOG2"], |call| {
        domain_checked_call(call, f64::log2, |number| number <= 0.0)
    }),
    (&["LOG"], logarithm),
    (&["ACOS"], |call| {
        domain_checked_call(call, f64::acos, |number| number.abs() > 1.0)
    }),
    (&["ASIN"], |call| {
        domain_checked_call(call, f64::asin, |number| number.abs() > 1.0)
    }),
    (&["WIDTH_BUCKET"], |call| {
        call.takes(&[Number, Number, Number, Integer])?
            .build(Type::Integer, width_bucket)
    }),
    (&["ISNAN"], |call| {
        call.takes(&[Number])?.build(Type::Boolean, |values| {
            Ok(double(&values[0]).is_nan().into())
        })
    }),
];

fn type_preserving_call(call: Call, body: fn(&Value) -> Outcome) -> SqlResult<Expr> {
    let call = call.takes(&[Number])?;
    let ty = call.ty(0).clone();
    call.build(ty, move |values| body(&values[0]))
}

fn absolute(value: &Value) -> Outcome {
    match value {
        Value::Double(number) => Ok(number.abs().into()),
        Value::Decimal(number) => Ok(BigDecimal::abs(number).into()),
        _ => checked_integer(
            integer(value).checked_abs(),
            matches!(value, Value::Integer(_)),
        ),
    }
}

fn signum(value: &Value) -> i32 {
    match value {
        Value::Decimal(number) => i32::from(number.is_positive()) - i32::from(number.is_negative()),
        _ => double(value)
            .partial_cmp(&0.0)
            .map_or(0, |order| order as i32),
    }
}

fn round_to_integer(value: &Value, of_double: fn(f64) -> f64, mode: RoundingMode) -> Outcome {
    Ok(match value {
        Value::Double(number) => of_double(*number).into(),
        Value::Decimal(number) => round_to_places(number, 0, mode).into(),
        _ => value.clone(),
    })
}

fn round_to_places(number: &BigDecimal, places: i64, mode: RoundingMode) -> BigDecimal {
    // Clamp the scale: extra decimal places would only waste memory.
    let rounded = number.with_scale_round(
        places
            .max(-MAX_DIGITS - 1)
            .min(number.fractional_digit_count()),
        mode,
    );
    if rounded.fractional_digit_count() < 0 {
        rounded.with_scale(0)
    } else {
        rounded
    }
}

/// Binds a rounding function. `of_double` is a fast path for doubles that rounds like `mode`.
fn round(call: Call, of_double: fn(f64) -> f64, mode: RoundingMode) -> SqlResult<Expr> {
    let call = call.takes_at_least(1, &[Number, Integer])?;
    let ty = rounded_type(&call.arguments[0], call.arguments.get(1));
    call.build(ty, move |values| {
        match (&values[0], values.get(1).map(integer)) {
            // Below this bound, a double represents every integer.
            (Value::Double(number), None) if number.abs() < 9e15 => {
                Ok(BigDecimal::from(of_double(*number) as i64).into())
            }
            (Value::Double(number), Some(_)) if !number.is_finite() => Ok(values[0].clone()),
            (Value::Double(_), Some(places)) => {
                Ok(double_value(&round_to_places(&*exact(&values[0])?, places, mode)).into())
            }
            (Value::Double(_) | Value::Decimal(_), places) => {
                Ok(round_to_places(&*exact(&values[0])?, places.unwrap_or(0), mode).into())
            }
            (number, Some(places @ ..0)) => checked_integer(
                round_to_places(&*exact(number)?, places, mode).to_i64(),
                false,
            ),
            (number, _) => Ok(integer(number).into()),
        }
    })
}

/// Returns the result type of rounding, matching streaming queries where they support it.
fn rounded_type(number: &Expr, places: Option<&Expr>) -> Type {
    let (whole, scale) = decimals::digit_counts(&number.ty);
    match (&number.ty, places.map(Expr::as_constant)) {
        (Type::Integer | Type::BigInt, _) => Type::BigInt,
        // Not BIGINT like ksqlDB, which would make ROUND(x * 100) / 100 an integer division.
        (Type::Double, None) => ANY_DECIMAL,
        (Type::Decimal { .. }, None) => decimals::decimal_type(whole.max(1), 0),
        // Inexact quotients have 20 or more places, and do not occur in streaming queries.
        (Type::Decimal { .. }, Some(Some(places))) if may_be_inexact(number) => {
            decimals::decimal_type(whole, integer(places).min(scale))
        }
        (own, _) => own.clone(),
    }
}

/// Builds a DOUBLE function that is undefined where `is_outside` returns true.
fn domain_checked_call(
    call: Call,
    function: fn(f64) -> f64,
    is_outside: fn(f64) -> bool,
) -> SqlResult<Expr> {
    let name = call.identity.to_owned();
    call.takes(&[Number])?
        .build(Type::Double, move |values| match double(&values[0]) {
            number if is_outside(number) => {
                no_value(format!("{name} is not defined for {}", double_text(number)))
            }
            number => Ok(function(number).into()),
        })
}

/// Bucket 0 is before the first bound, and bucket `count + 1` starts at the second.
fn width_bucket(values: &[Value]) -> Outcome {
    let number = exact(&values[0])?;
    let start = exact(&values[1])?;
    let end = exact(&values[2])?;
    let count = integer(&values[3]);
    if count <= 0 || start == end {
        return no_value("WIDTH_BUCKET needs two different bounds and a positive count");
    }
    let position = decimals::compute(
        ArithmeticOperator::Divide,
        &((&*number - &*start) * BigDecimal::from(count)),
        &(&*end - &*start),
    )?;
    let index = position
        .with_scale_round(0, RoundingMode::Floor)
        .clamp(BigDecimal::from(-1), BigDecimal::from(count));
    checked_integer(index.to_i64().and_then(|index| index.checked_add(1)), true)
}

fn power(base: f64, exponent: f64) -> Outcome {
    if base == 0.0 && exponent < 0.0
        || base < 0.0 && exponent.is_finite() && exponent.fract() != 0.0
    {
        return no_value(format!(
            "POWER is not defined for {} and {}",
            double_text(base),
            double_text(exponent)
        ));
    }
    Ok(base.powf(exponent).into())
}

/// With one argument it is the natural logarithm, as in ksqlDB and MySQL.
fn logarithm(call: Call) -> SqlResult<Expr> {
    let call = call.takes_at_least(1, &[Number, Number])?;
    if call.arguments.len() == 1 {
        return domain_checked_call(call, f64::ln, |number| number <= 0.0);
    }

    call.build(Type::Double, |values| {
        let base = double(&values[0]);
        let number = double(&values[1]);
        if base <= 0.0 || base == 1.0 || number <= 0.0 {
            return no_value(format!(
                "LOG is not defined for {} and {}",
                double_text(base),
                double_text(number)
            ));
        }

        // Floating-point division can narrowly miss an integer result, as in LOG(10, 1000).
        let exponent = number.ln() / base.ln();
        Ok(if base.powf(exponent.round()) == number {
            exponent.round()
        } else {
            exponent
        }
        .into())
    })
}
