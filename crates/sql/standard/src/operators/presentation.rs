//! Gives values the form in which they are printed.

use ottla_sql_language::Value;

use super::decimals::padded;
use super::interval::Interval;
use super::leaves::{with_leaf_types, with_leaves};
use crate::expression::Expr;
use crate::function::Outcome;
use crate::types::Type;

/// Pads and trims decimals as their types say, and turns intervals into texts.
pub(crate) fn presented(value: Expr) -> Expr {
    if !value.ty.contains(&|ty| matches!(ty, Type::Decimal { .. } | Type::Interval)) {
        return value;
    }
    let from = value.ty.clone();
    Expr::strict("PRESENT", presented_type(&from), vec![value], move |values| present(&values[0], &from))
}

pub(super) fn presented_type(ty: &Type) -> Type {
    with_leaf_types(ty, &|leaf| if *leaf == Type::Interval { Type::String } else { leaf.clone() })
}

pub(super) fn present(value: &Value, ty: &Type) -> Outcome {
    with_leaves(value, ty, false, &|leaf, ty| {
        Ok(match (leaf, ty) {
            (Value::Decimal(number), &Type::Decimal { scale, .. }) if number.fractional_digit_count() != i64::from(scale) => {
                padded(number, scale.into()).into()
            }
            (_, Type::Interval) => Interval::of(leaf).to_string().into(),
            _ => leaf.clone(),
        })
    })
}
