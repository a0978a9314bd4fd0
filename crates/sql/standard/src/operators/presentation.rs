//! Converts values to their display form.

use ottla_sql_language::Value;
use ottla_sql_language::times::format_microseconds;

use super::decimals::pad_to_scale;
use super::interval::Interval;
use super::leaves::{map_leaf_types, map_leaves};
use crate::expression::Expr;
use crate::function::Outcome;
use crate::types::Type;

/// Pads or trims decimals to their type's scale, and converts intervals to strings.
pub(crate) fn to_display_expr(value: Expr) -> Expr {
    if !value
        .ty
        .contains(&|ty| matches!(ty, Type::Decimal { .. } | Type::Interval))
    {
        return value;
    }
    let from = value.ty.clone();
    Expr::strict_call("PRESENT", display_type(&from), vec![value], move |values| {
        to_display_value(&values[0], &from)
    })
}

pub(super) fn display_type(ty: &Type) -> Type {
    map_leaf_types(ty, &|leaf| {
        if *leaf == Type::Interval {
            Type::String
        } else {
            leaf.clone()
        }
    })
}

pub(super) fn to_display_value(value: &Value, ty: &Type) -> Outcome {
    map_leaves(value, ty, false, &|leaf, ty| {
        Ok(match (leaf, ty) {
            (Value::Decimal(number), &Type::Decimal { scale, .. })
                if number.fractional_digit_count() != i64::from(scale) =>
            {
                pad_to_scale(number, scale.into()).into()
            }
            (_, Type::Interval) => Interval::from_value(leaf).to_string().into(),
            _ => leaf.clone(),
        })
    })
}

/// Turns the times that ksqlDB's functions cannot format into text.
pub(crate) fn spell_microseconds(value: &Value, ty: &Type) -> Outcome {
    map_leaves(value, ty, false, &|leaf, ty| {
        Ok(match (leaf, ty) {
            (Value::BigInt(micros), Type::Time | Type::Timestamp) => {
                format_microseconds(*micros, &ty.to_sql()).into()
            }
            _ => leaf.clone(),
        })
    })
}
