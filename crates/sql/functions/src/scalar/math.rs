//! The functions on numbers.

use std::cmp::Ordering;

use bigdecimal::{BigDecimal, RoundingMode, Signed};
use ottla_sql_language::{MAX_PRECISION, Value};
use ottla_wire::common::java::trim;

use crate::arguments::Arguments;
use crate::failure::{Failure, Outcome, fail};
use crate::function::{Function, functions};
use crate::{decimal, java};

pub(crate) const FUNCTIONS: &[Function] = functions! { "MATHEMATICAL":
    "ABS" ["INT|BIGINT|DOUBLE|DECIMAL: # val -> #"] "Returns the number without its sign." Plain(abs).with_spelling("Abs");
    "ACOS" ["INT|BIGINT|DOUBLE: # value -> DOUBLE"] "Returns the inverse cosine, in radians." Plain(|a| apply(a, f64::acos));
    "ASIN" ["INT|BIGINT|DOUBLE: # value -> DOUBLE"] "Returns the inverse sine, in radians." Plain(|a| apply(a, f64::asin));
    "ATAN" ["INT|BIGINT|DOUBLE: # value -> DOUBLE"] "Returns the inverse tangent, in radians." Plain(|a| apply(a, f64::atan));
    "ATAN2" ["INT|BIGINT|DOUBLE: # y, # x -> DOUBLE"] "Returns the angle of the point (x, y), in radians."
        Plain(|a| Ok(a.double(0)?.atan2(a.double(1)?).into()));
    "CBRT" ["INT|BIGINT|DOUBLE: # value -> DOUBLE"] "Returns the cube root." Plain(|a| apply(a, f64::cbrt));
    "CEIL" ["INT|BIGINT|DOUBLE|DECIMAL: # val -> #"] "Rounds up to a whole number."
        Plain(|a| round_to_integer(a, f64::ceil, RoundingMode::Ceiling)).with_spelling("Ceil");
    "COS" ["INT|BIGINT|DOUBLE: # value -> DOUBLE"] "Returns the cosine of an angle in radians." Plain(|a| apply(a, f64::cos));
    "COSH" ["INT|BIGINT|DOUBLE: # value -> DOUBLE"] "Returns the hyperbolic cosine." Plain(|a| apply(a, f64::cosh));
    "COT" ["INT|BIGINT|DOUBLE: # value -> DOUBLE"] "Returns the cotangent of an angle in radians." Plain(|a| apply(a, |x| 1.0 / x.tan()));
    "DEGREES" ["INT|BIGINT|DOUBLE: # value -> DOUBLE"] "Converts radians to degrees." Plain(|a| apply(a, f64::to_degrees));
    "EXP" ["INT|BIGINT|DOUBLE: # exponent -> DOUBLE"] "Raises e to a power." Plain(|a| apply(a, f64::exp));
    "FLOOR" ["INT|BIGINT|DOUBLE|DECIMAL: # val -> #"] "Rounds down to a whole number."
        Plain(|a| round_to_integer(a, f64::floor, RoundingMode::Floor)).with_spelling("Floor");
    "GREATEST" ["INT|BIGINT|DOUBLE|DECIMAL|VARCHAR|BYTES|DATE|TIME|TIMESTAMP: # val, #... vals -> #"]
        "Returns the largest argument that is not NULL." Plain(|a| java::min_or_max(a.0, Ordering::Greater)).accepting_null();
    "LEAST" ["INT|BIGINT|DOUBLE|DECIMAL|VARCHAR|BYTES|DATE|TIME|TIMESTAMP: # val, #... vals -> #"]
        "Returns the smallest argument that is not NULL." Plain(|a| java::min_or_max(a.0, Ordering::Less)).accepting_null();
    "LN" ["INT|BIGINT|DOUBLE: # value -> DOUBLE"] "Returns the natural logarithm." Plain(|a| apply(a, f64::ln));
    "LOG" ["INT|BIGINT|DOUBLE: # value -> DOUBLE", "INT|BIGINT|DOUBLE: # base, # value -> DOUBLE"]
        "Returns the logarithm to a base, or the natural one." Plain(log);
    "PI" ["-> DOUBLE"] "Returns π." Plain(|_| Ok(std::f64::consts::PI.into()));
    "POWER" ["INT|BIGINT|DOUBLE: # base, # exponent -> DOUBLE"] "Raises a number to a power." Plain(power);
    "RADIANS" ["INT|BIGINT|DOUBLE: # value -> DOUBLE"] "Converts degrees to radians." Plain(|a| apply(a, f64::to_radians));
    "RANDOM" ["-> DOUBLE"] "Returns a random number that is at least 0 and less than 1." Plain(random);
    "ROUND" ["INT|BIGINT: #! val -> BIGINT", "DOUBLE val -> BIGINT", "DECIMAL val -> WHOLE", "DOUBLE|DECIMAL: # val, INT decimalPlaces -> #"]
        "Rounds to a whole number, or to a number of places, which may be negative. A half goes \
         up: -2.5 becomes -2."
        Plain(|a| round(a, round_half_up, |number| if number.is_positive() { RoundingMode::HalfUp } else { RoundingMode::HalfDown }))
        .with_spelling("Round");
    "SIGN" ["INT|BIGINT|DOUBLE: # value -> INT"] "Returns -1, 0 or 1 for a number below, at or above 0."
        Plain(|a| Ok(a.double(0)?.partial_cmp(&0.0).map_or(0, |order| order as i32).into()));
    "SIN" ["INT|BIGINT|DOUBLE: # value -> DOUBLE"] "Returns the sine of an angle in radians." Plain(|a| apply(a, f64::sin));
    "SINH" ["INT|BIGINT|DOUBLE: # value -> DOUBLE"] "Returns the hyperbolic sine." Plain(|a| apply(a, f64::sinh));
    "SQRT" ["INT|BIGINT|DOUBLE: # value -> DOUBLE"] "Returns the square root." Plain(|a| apply(a, f64::sqrt));
    "TAN" ["INT|BIGINT|DOUBLE: # value -> DOUBLE"] "Returns the tangent of an angle in radians." Plain(|a| apply(a, f64::tan));
    "TANH" ["INT|BIGINT|DOUBLE: # value -> DOUBLE"] "Returns the hyperbolic tangent." Plain(|a| apply(a, f64::tanh));
    "TRUNC" ["INT|BIGINT|DOUBLE: # val -> BIGINT", "DECIMAL val -> WHOLE", "DOUBLE|DECIMAL: # val, INT decimalPlaces -> #"]
        "Drops the fraction, or the digits after a number of places, which may be negative."
        Plain(|a| round(a, f64::trunc, |_| RoundingMode::Down));
};

pub(crate) const MISC_FUNCTIONS: &[Function] = functions! { "OTHER":
    "GEO_DISTANCE" [
        "DOUBLE! lat1, DOUBLE! lon1, DOUBLE! lat2, DOUBLE! lon2 -> DOUBLE",
        "DOUBLE! lat1, DOUBLE! lon1, DOUBLE! lat2, DOUBLE! lon2, VARCHAR units -> DOUBLE"
    ] "Returns the distance between two points on the globe, in kilometres or with 'miles' in \
       miles." Plain(geo_distance).accepting_null();
};

fn apply(arguments: Arguments, function: fn(f64) -> f64) -> Outcome {
    Ok(function(arguments.double(0)?).into())
}

fn abs(arguments: Arguments) -> Outcome {
    Ok(match arguments.get(0) {
        Value::Integer(number) => number.wrapping_abs().into(),
        Value::BigInt(number) => number.wrapping_abs().into(),
        Value::Decimal(number) => BigDecimal::abs(number).into(),
        _ => arguments.double(0)?.abs().into(),
    })
}

fn round_to_integer(
    arguments: Arguments,
    of_double: fn(f64) -> f64,
    mode: RoundingMode,
) -> Outcome {
    Ok(match arguments.get(0) {
        Value::Double(number) => of_double(*number).into(),
        Value::Decimal(number) => number
            .with_scale_round(0, mode)
            .with_scale(number.fractional_digit_count())
            .into(),
        integer => integer.clone(),
    })
}

fn round_half_up(number: f64) -> f64 {
    number.floor() + f64::from(number - number.floor() >= 0.5)
}

/// Rounds to the decimal places in the second argument, if any. `of_double` rounds a DOUBLE to a
/// whole number, and `mode` chooses the rounding of everything else.
fn round(
    arguments: Arguments,
    of_double: fn(f64) -> f64,
    mode: fn(&BigDecimal) -> RoundingMode,
) -> Outcome {
    let to_places = |number: &BigDecimal, places: i64| {
        // Clamp the scale: extra decimal places would only waste memory.
        number.with_scale_round(
            places
                .max(-i64::from(MAX_PRECISION) - 1)
                .min(number.fractional_digit_count()),
            mode(number),
        )
    };
    Ok(match (arguments.get(0), arguments.get(1).as_i64()) {
        (Value::Decimal(number), None) => to_places(number, 0).into(),
        (Value::Decimal(number), Some(places)) => to_places(number, places)
            .with_scale(number.fractional_digit_count())
            .into(),
        (Value::Double(number), None) => (of_double(*number) as i64).into(),
        (number, Some(places)) => {
            decimal::double_value(&to_places(&decimal::from_value(number)?, places)).into()
        }
        (_, None) => arguments.integer(0)?.into(),
    })
}

fn log(arguments: Arguments) -> Outcome {
    let first = arguments.double(0)?;
    Ok(Value::Double(match arguments.0.len() {
        1 => first.ln(),
        _ if first <= 0.0 || first == 1.0 => f64::NAN,
        _ => arguments.double(1)?.ln() / first.ln(),
    }))
}

fn power(arguments: Arguments) -> Outcome {
    let base = arguments.double(0)?;
    let exponent = arguments.double(1)?;
    // For ±1 to a non-finite power, return NaN like Java. C's `pow` gives 1.
    Ok(Value::Double(
        if base.abs() == 1.0 && !exponent.is_finite() {
            f64::NAN
        } else {
            base.powf(exponent)
        },
    ))
}

fn random(_: Arguments) -> Outcome {
    let bits = getrandom::u64().map_err(|error| Failure::new(error.to_string()))?;
    Ok(Value::Double((bits >> 11) as f64 / (1_u64 << 53) as f64))
}

fn geo_distance(arguments: Arguments) -> Outcome {
    let lat1 = arguments.double(0)?;
    let lon1 = arguments.double(1)?;
    let lat2 = arguments.double(2)?;
    let lon2 = arguments.double(3)?;
    if lat1.abs().max(lat2.abs()) > 90.0 || lon1.abs().max(lon2.abs()) > 180.0 {
        fail!("A latitude must lie between -90 and 90, and a longitude between -180 and 180");
    }
    let radius = match trim(arguments.text_or(4, "")).to_ascii_lowercase().as_str() {
        "" | "km" | "kilometer" | "kilometers" | "kilometre" | "kilometres" => 6371.0,
        "mi" | "mile" | "miles" => 3959.0,
        other => fail!("The unit must be 'km' or 'miles', not '{other}'"),
    };
    let haversine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
    let angle_haversine = haversine(lat2 - lat1)
        + haversine(lon2 - lon1) * lat1.to_radians().cos() * lat2.to_radians().cos();
    Ok(Value::Double(2.0 * angle_haversine.sqrt().asin() * radius))
}
