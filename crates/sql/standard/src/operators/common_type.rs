//! Implicit conversions, and finding the common type of several values.

use std::sync::Arc;

use ottla_sql_language::times::parse_instant;
use ottla_sql_language::{Name, SqlError, SqlResult};

use super::cast::{DecimalRounding, cast_to, is_identity_cast};
use super::constants::{constant_text, parse_if_numeric};
use super::decimals::common_decimal_type;
use super::values::excerpt;
use crate::expression::Expr;
use crate::types::{TimeForm, Type};

/// An operand's type and whether it is constant, since string literals coerce to any type.
type Operand<'a> = (&'a Type, bool);

/// Widens a value, or parses a time. A string literal converts to any type that it parses as.
pub(crate) fn coerce(value: Expr, to: &Type) -> SqlResult<Expr> {
    let is_constant = value.as_constant().is_some();
    if !is_implicit(&value.ty, to, is_constant) {
        return Err(SqlError::new(format!(
            "Expected {to}, not {}. {}",
            value.ty,
            conversion_hint(&value.ty, to)
        )));
    }

    if is_identity_cast(&value.ty, to, DecimalRounding::Kept) {
        return Ok(Expr {
            ty: to.clone(),
            ..value
        });
    }

    let shown = constant_text(&value).map_or_else(|| "a constant".to_owned(), excerpt);
    let converted = cast_to(value, to)?;

    // If a constant was not folded, its conversion has failed.
    if is_constant && converted.as_constant().is_none() {
        return Err(SqlError::new(format!(
            "Cannot read {shown} as {to}. Correct it, or cast the other operand to STRING."
        )));
    }

    Ok(converted)
}

/// Returns whether `from` converts to `to` without a cast.
fn is_implicit(from: &Type, to: &Type, is_constant: bool) -> bool {
    match (from, to) {
        (Type::Null, _)
        | (Type::Integer, Type::BigInt)
        | (Type::Date, Type::Timestamp)
        | (Type::TimeText(_), Type::String | Type::TimeText(_)) => true,
        (
            Type::Integer | Type::BigInt | Type::Decimal { .. },
            Type::Decimal { .. } | Type::Double,
        ) => true,
        (Type::Array(from), Type::Array(to)) => is_implicit(from, to, is_constant),
        (Type::Map(from_key, from), Type::Map(to_key, to)) => {
            is_implicit(from_key, to_key, is_constant) && is_implicit(from, to, is_constant)
        }
        (Type::Struct(from), Type::Struct(to)) => {
            from.iter().enumerate().all(|(position, (name, from))| {
                find_field_type(to, name, position)
                    .is_some_and(|to| is_implicit(from, to, is_constant))
            })
        }
        _ => from == to || from.is_text() && string_coerces_to(to, is_constant),
    }
}

fn string_coerces_to(to: &Type, is_constant: bool) -> bool {
    match to {
        Type::Date | Type::Time | Type::Timestamp | Type::Bytes => true,
        Type::Null | Type::Array(_) | Type::Map(..) | Type::Struct(_) => false,
        _ => is_constant,
    }
}

/// Finds a field by its name, which is usually at the `expected` position.
fn find_field_type<'a>(
    fields: &'a [(Name, Type)],
    name: &Name,
    expected: usize,
) -> Option<&'a Type> {
    fields
        .get(expected)
        .into_iter()
        .chain(fields)
        .find(|(own, _)| own == name)
        .map(|(_, ty)| ty)
}

pub(super) fn conversion_hint(left: &Type, right: &Type) -> &'static str {
    match (left, right) {
        (Type::BigInt, Type::Timestamp | Type::Date | Type::TimeText(_))
        | (Type::Timestamp | Type::Date | Type::TimeText(_), Type::BigInt) => {
            "Convert milliseconds since 1970 to a time with FROM_UNIXTIME."
        }
        _ => "Convert a value with CAST or TRY_CAST.",
    }
}

/// Returns the common type of values, and the values converted to it.
pub(crate) fn unify(mut values: Vec<Expr>) -> SqlResult<(Type, Vec<Expr>)> {
    if values.iter().any(|value| value.ty.is_number()) {
        values = values.into_iter().map(parse_if_numeric).collect();
    }

    let has_time_text = values.iter().any(|value| value.ty.is_time_text());
    let mut common = Type::Null;
    let mut are_constants = true;
    for value in values.iter_mut().filter(|value| value.ty != Type::Null) {
        if has_time_text
            && let Some(text) = constant_text(value).filter(|text| parse_instant(text).is_some())
        {
            value.ty = Type::TimeText(TimeForm::of(text));
        }

        let is_constant = value.as_constant().is_some();
        common =
            common_type((&common, are_constants), (&value.ty, is_constant)).ok_or_else(|| {
                SqlError::new(format!(
                    "{common} and {} have no common type. {}",
                    value.ty,
                    conversion_hint(&common, &value.ty)
                ))
            })?;
        are_constants &= is_constant;
    }

    let converted = values
        .into_iter()
        .map(|value| coerce(value, &common))
        .collect::<SqlResult<_>>()?;
    Ok((common, converted))
}

pub(super) fn common_type(
    (left, left_is_constant): Operand,
    (right, right_is_constant): Operand,
) -> Option<Type> {
    let inner = |left: &Type, right: &Type| {
        common_type((left, left_is_constant), (right, right_is_constant))
    };
    Some(match (left, right) {
        _ if left == right => left.clone(),
        (Type::Null, other) | (other, Type::Null) => other.clone(),
        (Type::Double, other) | (other, Type::Double) if other.is_number() => Type::Double,
        _ if left.is_integer() && right.is_integer() => Type::BigInt,
        _ if left.is_number() && right.is_number() => common_decimal_type(left, right),
        (Type::TimeText(left), Type::TimeText(right)) => {
            Type::TimeText(left.without_epoch().max(right.without_epoch()))
        }
        _ if left.is_date() && right.is_date() => Type::Date,
        _ if left.is_text() && right.is_text() => Type::String,
        (
            Type::Date | Type::Timestamp | Type::TimeText(_),
            Type::Date | Type::Timestamp | Type::TimeText(_),
        ) => Type::Timestamp,
        _ if left.is_text() && string_coerces_to(right, left_is_constant) => right.clone(),
        _ if right.is_text() && string_coerces_to(left, right_is_constant) => left.clone(),
        (Type::Array(left), Type::Array(right)) => Type::array(inner(left, right)?),
        (Type::Map(left_key, left), Type::Map(right_key, right)) => Type::Map(
            Arc::new(inner(left_key, right_key)?),
            Arc::new(inner(left, right)?),
        ),
        // Like ksqlDB, use the union of both structs' fields, with the right side's first.
        (Type::Struct(left), Type::Struct(right)) => {
            let mut fields = Vec::new();
            for (position, (name, right)) in right.iter().enumerate() {
                fields.push((
                    name.clone(),
                    inner(
                        find_field_type(left, name, position).unwrap_or(&Type::Null),
                        right,
                    )?,
                ));
            }

            let only_left = left
                .iter()
                .enumerate()
                .filter(|(position, (name, _))| find_field_type(right, name, *position).is_none());
            fields.extend(only_left.map(|(_, field)| field.clone()));
            Type::Struct(fields.into())
        }
        _ => return None,
    })
}
