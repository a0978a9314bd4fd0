//! Times that a schema stores as a count since 1970, such as Avro's `timestamp-micros`. They are
//! shown as text, and are that count wherever a number is expected, as in a declared stream.

use ottla_sql_language::Value;

use super::time_text::parse_instant;
use super::values::{checked_integer, text};
use crate::expression::Expr;
use crate::function::Outcome;
use crate::types::{TimeForm, Type};

/// Returns the digits of a second that the count has.
pub(crate) fn epoch_digits(ty: &Type) -> Option<u8> {
    if let Type::TimeText(TimeForm::Epoch { digits, .. }) = ty {
        Some(*digits)
    } else {
        None
    }
}

/// Converts such a time to its count. Other values are unchanged.
pub(crate) fn as_epoch_count(value: Expr) -> Expr {
    let Some(digits) = epoch_digits(&value.ty) else {
        return value;
    };
    Expr::strict_call("EPOCH COUNT", Type::BigInt, vec![value], move |values| {
        epoch_count(&values[0], digits)
    })
}

pub(super) fn epoch_count(time: &Value, digits: u8) -> Outcome {
    let last_digits = text(time)
        .split_once('.')
        .and_then(|(_, fraction)| fraction.get(6..9)?.parse::<i128>().ok());
    let nanos = parse_instant(text(time))
        .map(|micros| i128::from(micros) * 1000 + last_digits.unwrap_or(0));
    checked_integer(
        nanos.and_then(|nanos| {
            i64::try_from(nanos.div_euclid(10_i128.pow(9 - u32::from(digits)))).ok()
        }),
        false,
    )
}
