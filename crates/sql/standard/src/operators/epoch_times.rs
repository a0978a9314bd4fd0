//! Times that a schema stores as a count, such as Avro's `timestamp-micros` and `time-micros`. They
//! are shown as text, and are that count wherever a number is expected, as in a declared stream.

use ottla_sql_language::Value;
use ottla_sql_language::times::parse_count;

use super::values::{checked_integer, text};
use crate::expression::Expr;
use crate::function::Outcome;
use crate::types::{TimeForm, Type};

/// Returns the digits of a second that the count has.
pub(crate) fn epoch_digits(ty: &Type) -> Option<u8> {
    match ty {
        Type::TimeText(TimeForm::Epoch { digits, .. }) => Some(*digits),
        Type::TimeText(TimeForm::OfDay) => Some(6),
        _ => None,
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
    checked_integer(parse_count(text(time), digits), false)
}
