//! Infers the types of constants, and parses string literals.

use std::sync::Arc;

use ottla_java::decimal;
use ottla_sql_language::{Name, Value};
use ottla_wire::common::java::trim;

use super::decimals;
use super::epoch_times::as_epoch_count;
use crate::expression::Expr;
use crate::types::Type;

pub(crate) fn literal(value: Value) -> Expr {
    let ty = type_of(&value);
    Expr::constant(value, ty)
}

fn type_of(value: &Value) -> Type {
    fn first_type<'a>(mut values: impl Iterator<Item = &'a Value>) -> Arc<Type> {
        Arc::new(
            values
                .find(|value| !value.is_null())
                .map_or(Type::Null, type_of),
        )
    }

    match value {
        Value::Null => Type::Null,
        Value::Boolean(_) => Type::Boolean,
        Value::Integer(_) => Type::Integer,
        Value::BigInt(_) => Type::BigInt,
        Value::Double(_) => Type::Double,
        Value::Decimal(number) => decimals::decimal_type(
            decimal::integer_digit_count(number).max(1),
            number.fractional_digit_count(),
        ),
        Value::String(_) => Type::String,
        Value::Bytes(_) => Type::Bytes,
        Value::Date(_) => Type::Date,
        Value::Time(_) => Type::Time,
        Value::Timestamp(_) => Type::Timestamp,
        Value::Array(items) => Type::Array(first_type(items.iter())),
        Value::Map(entries) => Type::Map(first_type(entries.keys()), first_type(entries.values())),
        Value::Struct(fields) => Type::Struct(
            (1..)
                .zip(fields.iter())
                .map(|(at, field)| (Name::from(format!("F{at}")), type_of(field)))
                .collect(),
        ),
    }
}

/// Returns a string literal's value. Like in PostgreSQL, context may coerce its type.
pub(crate) fn constant_text(expression: &Expr) -> Option<&str> {
    expression
        .as_constant()
        .filter(|_| expression.ty.is_text())?
        .as_str()
}

/// Converts a numeric string literal, or a time that is stored as a count, to a number.
pub(crate) fn parse_if_numeric(expression: Expr) -> Expr {
    let number = constant_text(&expression)
        .map(trim)
        .and_then(|text| match text.parse::<i64>() {
            Ok(number) => Some(i32::try_from(number).map_or(Value::BigInt(number), Value::Integer)),
            Err(_) => decimals::parse(text).map(Value::from),
        });
    number.map_or_else(|| as_epoch_count(expression), literal)
}
