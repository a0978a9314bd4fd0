//! Conditional functions, such as `COALESCE`.

use std::cmp::Ordering;

use ottla_sql_language::{SqlResult, Value};

use super::binding::Param::Any;
use super::binding::{Call, Definition};
use crate::expression::{Expr, Kind};
use crate::function::{Function, Outcome};
use crate::operators::{coerce, key_of, unify};
use crate::ordering::compare;
use crate::types::Type;

pub(super) const FUNCTIONS: &[Definition] = &[
    (&["COALESCE"], |call| coalesce(call.require_min_args(1)?)),
    (&["IFNULL", "NVL"], |call| {
        coalesce(call.takes(&[Any, Any])?)
    }),
    (&["NULLIF"], null_if),
    (&["IF", "IIF"], bind_if),
    (&["GREATEST"], |call| {
        greatest_or_least(call, Ordering::Greater)
    }),
    (&["LEAST"], |call| greatest_or_least(call, Ordering::Less)),
    (&["AS_VALUE"], |call| {
        call.takes(&[Any])
            .map(Call::into_arguments)
            .map(|[value]| value)
    }),
    (&["TYPEOF", "PG_TYPEOF"], type_name),
];

fn coalesce(call: Call) -> SqlResult<Expr> {
    let (ty, values) = unify(call.arguments)?;
    Ok(Expr::new(Kind::Coalesce, ty, values))
}

fn null_if(call: Call) -> SqlResult<Expr> {
    let call = call.takes(&[Any, Any])?;
    let first = call.ty(0).clone();
    let (common, values) = unify(call.arguments)?;
    let ty = match (&first, &common) {
        (Type::Decimal { .. }, Type::Decimal { .. }) | (Type::TimeText(_), Type::String) => first,
        _ => common.clone(),
    };
    let function = Function::new("NULLIF", move |values| {
        let is_equal =
            compare(&key_of(&values[0], &common)?, &key_of(&values[1], &common)?).is_eq();
        Ok(if is_equal {
            Value::Null
        } else {
            values[0].clone()
        })
    });
    Ok(Expr::call(function.accepting_null(), ty, values))
}

fn bind_if(call: Call) -> SqlResult<Expr> {
    let [condition, then, otherwise] = call.takes(&[Any, Any, Any])?.into_arguments();
    let (ty, mut parts) = unify(vec![then, otherwise])?;
    parts.insert(0, coerce(condition, &Type::Boolean)?);
    Ok(Expr::new(Kind::Case, ty, parts))
}

fn greatest_or_least(call: Call, wanted: Ordering) -> SqlResult<Expr> {
    let call = call.require_min_args(1)?;
    let (ty, values) = unify(call.arguments)?;
    let common = ty.clone();
    Ok(Expr::call(
        Function::new(call.identity, move |values| {
            min_or_max(values, &common, wanted)
        })
        .accepting_null(),
        ty,
        values,
    ))
}

/// Returns the largest or smallest non-NULL value, and the first one on a tie.
pub(super) fn min_or_max(values: &[Value], ty: &Type, wanted: Ordering) -> Outcome {
    let mut best: Option<(Value, &Value)> = None;
    for value in values.iter().filter(|value| !value.is_null()) {
        let key = key_of(value, ty)?;
        if best
            .as_ref()
            .is_none_or(|(best, _)| compare(&key, best) == wanted)
        {
            best = Some((key, value));
        }
    }
    Ok(best.map(|(_, value)| value.clone()).into())
}

fn type_name(call: Call) -> SqlResult<Expr> {
    let call = call.takes(&[Any])?;
    let name = Value::from(call.ty(0).to_string());
    Ok(Expr::call(
        Function::new("TYPEOF", move |_| Ok(name.clone())).accepting_null(),
        Type::String,
        call.arguments,
    ))
}
