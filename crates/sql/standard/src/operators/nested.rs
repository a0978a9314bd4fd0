//! Constructors and accessors of arrays, maps and structs.

use std::collections::HashSet;
use std::sync::Arc;

use ottla_sql_language::{Name, SqlError, SqlResult, Value, quoted};
use ottla_wire::common::suggest::closest;

use super::cast::{cast_to, to_integer};
use super::common_type::{coerce, common_type, unify};
use super::constants::{constant_text, parse_if_numeric};
use super::decimals::pad_to_scale;
use super::field_names::{equals_ignoring_case, exactly_one, position_of};
use super::values::{check_value_size, integer, items, null_result, text};
use crate::expression::Expr;
use crate::function::Function;
use crate::ordering::compare;
use crate::types::Type;

/// Limits type size, which a short query could otherwise grow exponentially.
const MAX_TYPE_PARTS: usize = 100_000;
const MAX_TYPE_DEPTH: usize = 200;

pub(crate) fn array(elements: Vec<Expr>) -> SqlResult<Expr> {
    let (item, elements) = unify_elements(elements)?;
    constructor_call("ARRAY", Type::array(item), elements, |values| {
        Value::Array(values.into())
    })
}

/// Binds a MAP constructor. For duplicate keys, the last entry wins.
pub(crate) fn map(entries: Vec<(Expr, Expr)>) -> SqlResult<Expr> {
    let (keys, values) = entries.into_iter().unzip();
    let (key, mut parts) = unify_elements(keys)?;
    let (value, values) = unify_elements(values)?;
    parts.extend(values);

    let places = if let Type::Decimal { scale, .. } = key {
        i64::from(scale)
    } else {
        0
    };
    constructor_call(
        "MAP",
        Type::Map(Arc::new(key), Arc::new(value)),
        parts,
        move |parts| {
            let (keys, values) = parts.split_at(parts.len() / 2);
            // Normalize scales, or 1.5 and 1.50 would be two keys.
            let keys = keys.iter().map(|key| {
                if let Value::Decimal(number) = key {
                    pad_to_scale(number, places).into()
                } else {
                    key.clone()
                }
            });
            Value::map(keys.zip(values.iter().cloned()))
        },
    )
}

pub(crate) fn structure(fields: Vec<(Name, Expr)>) -> SqlResult<Expr> {
    let mut seen = HashSet::new();
    if let Some((name, _)) = fields.iter().find(|(name, _)| !seen.insert(name.clone())) {
        return Err(SqlError::new(format!(
            "The STRUCT has two fields named {}. Rename one.",
            quoted(name)
        )));
    }
    let ty = Type::Struct(
        fields
            .iter()
            .map(|(name, value)| (name.clone(), value.ty.clone()))
            .collect(),
    );
    constructor_call(
        "STRUCT",
        ty,
        fields.into_iter().map(|(_, value)| value).collect(),
        |values| Value::Struct(values.into()),
    )
}

/// As in ksqlDB, constants become strings if other elements are strings that cannot be coerced.
fn unify_elements(elements: Vec<Expr>) -> SqlResult<(Type, Vec<Expr>)> {
    let can_be_text = |element: &Expr| {
        element.ty.is_text()
            || element.ty == Type::Null
            || element.as_constant().is_some() && !element.ty.is_nested()
    };
    if !elements.iter().any(|element| element.ty.is_text()) || !elements.iter().all(can_be_text) {
        return unify(elements);
    }
    unify(elements.clone()).or_else(|_| {
        unify(
            elements
                .into_iter()
                .map(|element| cast_to(element, &Type::String))
                .collect::<SqlResult<_>>()?,
        )
    })
}

fn constructor_call(
    name: &str,
    ty: Type,
    parts: Vec<Expr>,
    make: impl Fn(&[Value]) -> Value + Send + Sync + 'static,
) -> SqlResult<Expr> {
    if !is_within_type_limits(&ty, 0, &mut 0) {
        let limits = format!("{MAX_TYPE_PARTS} parts or {MAX_TYPE_DEPTH} levels");
        return Err(SqlError::new(format!(
            "The type of this {name} has more than {limits}. Nest fewer values."
        )));
    }
    Ok(Expr::call(
        Function::new(name, move |values| check_value_size(make(values))).accepting_null(),
        ty,
        parts,
    ))
}

/// Checks the depth and size of `ty`. `parts` is the running count of the types visited.
fn is_within_type_limits(ty: &Type, depth: usize, parts: &mut usize) -> bool {
    *parts += 1;
    *parts <= MAX_TYPE_PARTS
        && depth <= MAX_TYPE_DEPTH
        && match ty {
            Type::Array(item) => is_within_type_limits(item, depth + 1, parts),
            Type::Map(key, value) => {
                is_within_type_limits(key, depth + 1, parts)
                    && is_within_type_limits(value, depth + 1, parts)
            }
            Type::Struct(fields) => fields
                .iter()
                .all(|(_, field)| is_within_type_limits(field, depth + 1, parts)),
            _ => true,
        }
}

/// Accesses a struct field, or a map entry by key.
pub(crate) fn field(base: Expr, name: &str) -> SqlResult<Expr> {
    match base.ty.clone() {
        Type::Null => Ok(null_result(vec![base])),
        Type::Struct(fields) => {
            let position =
                position_of(&fields, name).ok_or_else(|| unknown_field(&fields, name))?;
            let body = move |values: &[Value]| {
                Ok(items(&values[0]).get(position).cloned().unwrap_or_default())
            };
            Ok(Expr::strict_call(
                &format!("FIELD {position}"),
                fields[position].1.clone(),
                vec![base],
                body,
            ))
        }
        Type::Map(key, value) if key.is_text() || *key == Type::Null => Ok(Expr::strict_call(
            "ENTRY BY NAME",
            Type::clone(&value),
            vec![base, Expr::constant(name, Type::String)],
            |values| {
                let Value::Map(entries) = &values[0] else {
                    return Ok(Value::Null);
                };
                let similar = || {
                    exactly_one(
                        entries
                            .iter()
                            .filter(|(key, _)| equals_ignoring_case(text(key), text(&values[1]))),
                    )
                    .map(|(_, value)| value)
                };

                Ok(entries
                    .get(&values[1])
                    .or_else(similar)
                    .cloned()
                    .unwrap_or_default())
            },
        )),
        other => {
            let advice = match other {
                Type::String => "Use EXTRACTJSONFIELD to read a field of a JSON string.",
                Type::Array(_) | Type::Map(..) => "Take an element first, as in list[1].",
                _ => "Only a STRUCT has fields.",
            };
            Err(SqlError::new(format!(
                "A value of the type {other} has no field {}. {advice}",
                quoted(name)
            )))
        }
    }
}

fn unknown_field(fields: &[(Name, Type)], name: &str) -> SqlError {
    let names = || fields.iter().map(|(own, _)| &**own);
    let advice = match names()
        .find(|own| equals_ignoring_case(own, name))
        .or_else(|| closest(name, names()))
    {
        Some(similar) => format!("Did you mean {}?", quoted(similar)),
        None => "DESCRIBE lists the fields.".to_owned(),
    };
    SqlError::new(format!("Could not find field {}. {advice}", quoted(name)))
}

/// Binds `base[index]`. Indexes are 1-based; negative ones count from the end. NULL if absent.
pub(crate) fn subscript(base: Expr, index: Expr) -> SqlResult<Expr> {
    match (base.ty.clone(), constant_text(&index)) {
        (Type::Null, _) => Ok(null_result(vec![base, index])),
        (Type::Struct(_), Some(name)) => field(base, name),
        (Type::Array(item), _) => {
            let index = to_integer(parse_if_numeric(index), &Type::BigInt)
                .map_err(|error| error.prefixed("The index of an ARRAY: "))?;
            Ok(Expr::strict_call(
                "ELEMENT",
                Type::clone(&item),
                vec![base, index],
                |values| {
                    let elements = items(&values[0]);
                    let position = integer(&values[1]);
                    let index = if position < 0 {
                        elements.len() as i64 + position
                    } else {
                        position - 1
                    };
                    Ok(usize::try_from(index)
                        .ok()
                        .and_then(|index| elements.get(index))
                        .cloned()
                        .unwrap_or_default())
                },
            ))
        }
        (Type::Map(key, value), _) => map_lookup(base, &key, value, index),
        (other, _) => Err(SqlError::new(format!(
            "A subscript needs an ARRAY or a MAP, not {other}. Use a dot for struct fields, and \
             SUBSTR for strings."
        ))),
    }
}

fn map_lookup(map: Expr, key_type: &Type, value_type: Arc<Type>, key: Expr) -> SqlResult<Expr> {
    let key = if key_type.is_text() && key.as_constant().is_some() {
        cast_to(key, &Type::String)?
    } else {
        key
    };

    let Some(common) = common_type((key_type, false), (&key.ty, key.as_constant().is_some()))
    else {
        return Err(SqlError::new(format!(
            "The keys of the MAP are {key_type}, not {}. Cast the key.",
            key.ty
        )));
    };

    // Hashing would distinguish 1.5 from 1.50, and 0.0 from -0.0.
    let has_one_form = !common.contains(&|ty| matches!(ty, Type::Decimal { .. } | Type::Double));
    let key = coerce(key, &common)?;
    let ty = Type::clone(&value_type);
    let map = coerce(map, &Type::Map(Arc::new(common), value_type))?;

    Ok(Expr::strict_call(
        "ENTRY",
        ty,
        vec![map, key],
        move |values| {
            let Value::Map(entries) = &values[0] else {
                return Ok(Value::Null);
            };
            let search = || {
                entries
                    .iter()
                    .find(|(key, _)| compare(key, &values[1]).is_eq())
                    .map(|(_, value)| value)
            };
            Ok(if has_one_form {
                entries.get(&values[1])
            } else {
                search()
            }
            .cloned()
            .unwrap_or_default())
        },
    ))
}
