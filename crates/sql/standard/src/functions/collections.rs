//! The functions on arrays and maps.

use std::cmp::Ordering;
use std::sync::Arc;

use ottla_sql_language::{Entries, SqlResult, Value};

use super::binding::Param::{Any, Integer, List, Text};
use super::binding::{Call, Definition};
use super::conditional::min_or_max;
use super::fallback;
use crate::expression::{ColumnId, Expr};
use crate::function::{Function, Outcome};
use crate::operators::values::{
    check_value_size, collect_array, excerpt, int_from_usize, items, join_non_null, no_value,
    null_result, text,
};
use crate::operators::{array, cast_to, coerce, in_array, key_of, to_display_expr, unify};
use crate::ordering::compare;
use crate::types::Type;

pub(super) const FUNCTIONS: &[Definition] = &[
    (&["= ANY"], |call| {
        let [value, array] = call.takes(&[Any, Any])?.into_arguments();
        in_array(value, array)
    }),
    (&["CARDINALITY"], cardinality),
    (&["ARRAY_LENGTH"], array_length),
    (&["LIST_CONTAINS"], contains),
    (&["ARRAY_POSITION", "LIST_POSITION"], position),
    (&["ARRAY_TO_STRING"], to_text),
    (&["ARRAY_APPEND"], append),
    (&["ARRAY_MAX"], |call| {
        min_or_max_element(call, Ordering::Greater)
    }),
    (&["ARRAY_MIN"], |call| {
        min_or_max_element(call, Ordering::Less)
    }),
    (&["ARRAY_SORT"], sort),
    (&["ARRAY_CONTAINS"], |call| {
        fallback::call(unify_with_element(call)?)
    }),
    (&["ARRAY_REMOVE"], |call| {
        call_keeping_first_type(unify_with_element(call)?)
    }),
    (&["ARRAY_CAT"], |call| {
        call_with_common_type(Call {
            name: "ARRAY_CONCAT",
            ..call
        })
    }),
    (
        &[
            "ARRAY_CONCAT",
            "ARRAY_EXCEPT",
            "ARRAY_INTERSECT",
            "ARRAY_UNION",
            "MAP_UNION",
        ],
        call_with_common_type,
    ),
    (&["ARRAY_DISTINCT", "SLICE"], call_keeping_first_type),
    (&["MAP_VALUES"], map_values),
    (&["MAP_ENTRIES"], entries),
    (&["MAP_FROM_ENTRIES"], from_entries),
];

fn item_type(array: &Type) -> Type {
    if let Type::Array(item) = array {
        Type::clone(item)
    } else {
        Type::Null
    }
}

/// Returns whether values of this type pass through ksqlDB's functions unchanged.
fn passes_unchanged(ty: &Type) -> bool {
    !ty.contains(&|inner| *inner == Type::Interval)
}

/// Calls a ksqlDB function that returns its first argument's type, keeping the richer ad-hoc type.
fn call_keeping_first_type(call: Call) -> SqlResult<Expr> {
    let first = call.ty(0).clone();
    let result = fallback::call(call)?;
    Ok(if first != Type::Null && passes_unchanged(&first) {
        Expr {
            ty: first,
            ..result
        }
    } else {
        result
    })
}

fn call_with_common_type(call: Call) -> SqlResult<Expr> {
    let call = call.takes(&[Any, Any])?;
    call_keeping_first_type(Call {
        arguments: unify(call.arguments)?.1,
        ..call
    })
}

fn map_values(call: Call) -> SqlResult<Expr> {
    let map = call.ty(0).clone();
    let values = fallback::call(call)?;
    Ok(match map {
        Type::Map(_, value) if passes_unchanged(&value) => Expr {
            ty: Type::Array(value),
            ..values
        },
        _ => values,
    })
}

/// Coerces the array's elements and the second argument to a common type.
fn unify_with_element(call: Call) -> SqlResult<Call> {
    let mut call = call.takes(&[List, Any])?;
    // Use a placeholder column: a constant would be coerced to the other type.
    let elements = Expr::column(ColumnId(0), item_type(call.ty(0)));
    let (common, mut converted) = unify(
        [elements]
            .into_iter()
            .chain(call.arguments.drain(1..))
            .collect(),
    )?;
    converted[0] = coerce(call.arguments.remove(0), &Type::array(common))?;
    Ok(Call {
        arguments: converted,
        ..call
    })
}

pub(super) fn cardinality(call: Call) -> SqlResult<Expr> {
    let first = if matches!(call.ty(0), Type::Map(..)) {
        Any
    } else {
        List
    };
    call.takes(&[first])?.build(Type::Integer, |values| {
        Ok(int_from_usize(if let Value::Map(entries) = &values[0] {
            entries.len()
        } else {
            items(&values[0]).len()
        }))
    })
}

fn array_length(call: Call) -> SqlResult<Expr> {
    let mut call = call.takes_at_least(1, &[List, Integer])?;
    if call
        .arguments
        .drain(1..)
        .any(|dimension| dimension.as_constant().and_then(Value::as_i64) != Some(1))
    {
        return Err(call.refusal("takes only the dimension 1"));
    }
    cardinality(call)
}

fn index_of(array: &Value, wanted: &Value, ty: &Type) -> Outcome<Option<usize>> {
    let wanted = key_of(wanted, ty)?;
    for (index, element) in items(array).iter().enumerate() {
        if compare(&key_of(element, ty)?, &wanted).is_eq() {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

pub(super) fn contains(call: Call) -> SqlResult<Expr> {
    let call = unify_with_element(call)?;
    let ty = call.ty(1).clone();
    call.build(Type::Boolean, move |values| {
        Ok(index_of(&values[0], &values[1], &ty)?.is_some().into())
    })
}

/// Finds an element's position in an array. Like in PostgreSQL, NULL can be searched for.
fn position(call: Call) -> SqlResult<Expr> {
    let call = unify_with_element(call)?;
    let ty = call.ty(1).clone();
    let function = Function::new(call.identity, move |values| {
        Ok(index_of(&values[0], &values[1], &ty)?
            .map(|index| int_from_usize(index + 1))
            .into())
    });
    Ok(Expr::call(
        function.accepting_null(),
        Type::Integer,
        call.arguments,
    ))
}

fn to_text(call: Call) -> SqlResult<Expr> {
    let [list, separator] = call.takes(&[List, Text])?.into_arguments();
    let arguments = vec![cast_to(list, &Type::array(Type::String))?, separator];
    Ok(Expr::strict_call(
        "ARRAY_TO_STRING",
        Type::String,
        arguments,
        |values| join_non_null(items(&values[0]), &values[1], false),
    ))
}

fn concat_arrays(arrays: &[Value]) -> Outcome {
    collect_array(&mut arrays.iter().flat_map(items).cloned().map(Ok))
}

/// `||` of two arrays, or of an array and an element.
pub(super) fn concatenation(mut call: Call) -> SqlResult<Expr> {
    for element in call
        .arguments
        .iter_mut()
        .filter(|side| !matches!(side.ty, Type::Array(_) | Type::Null))
    {
        *element = array(vec![element.clone()])?;
    }

    let (ty, arrays) = unify(call.takes(&[List, List])?.arguments)?;

    // As in PostgreSQL, an array that is NULL counts as empty.
    let body = |arrays: &[Value]| {
        if arrays.iter().any(Value::is_null) {
            let other_side = usize::from(arrays[0].is_null());
            Ok(arrays[other_side].clone())
        } else {
            concat_arrays(arrays)
        }
    };

    Ok(Expr::call(
        Function::new("ARRAY ||", body).accepting_null(),
        ty,
        arrays,
    ))
}

fn append(call: Call) -> SqlResult<Expr> {
    let [list, element] = unify_with_element(call)?.into_arguments();
    Ok(Expr::call(
        Function::new("ARRAY_APPEND", concat_arrays).accepting_null(),
        list.ty.clone(),
        vec![list, array(vec![element])?],
    ))
}

fn min_or_max_element(call: Call, wanted: Ordering) -> SqlResult<Expr> {
    let call = call.takes(&[List])?;
    let item = item_type(call.ty(0));
    call.build(item.clone(), move |values| {
        min_or_max(items(&values[0]), &item, wanted)
    })
}

/// NULLs come last in both directions.
fn sort(call: Call) -> SqlResult<Expr> {
    let call = call.takes_at_least(1, &[List, Text])?;
    let item = item_type(call.ty(0));
    call.build(Type::array(item.clone()), move |values| {
        let direction = values.get(1).map_or("ASC", text);
        let is_descending = match direction.to_ascii_uppercase().as_str() {
            "ASC" | "ASCENDING" => false,
            "DESC" | "DESCENDING" => true,
            _ => {
                return no_value(format!(
                    "The direction of ARRAY_SORT must be 'ASC' or 'DESC', not {}",
                    excerpt(direction)
                ));
            }
        };

        let mut keyed = items(&values[0])
            .iter()
            .map(|element| Ok((key_of(element, &item)?, element)))
            .collect::<Outcome<Vec<_>>>()?;
        keyed.sort_by(|(left, _), (right, _)| {
            let is_reversed = is_descending && !left.is_null() && !right.is_null();
            if is_reversed {
                compare(right, left)
            } else {
                compare(left, right)
            }
        });

        Ok(Value::array(
            keyed.into_iter().map(|(_, element)| element.clone()),
        ))
    })
}

fn entries(call: Call) -> SqlResult<Expr> {
    let call = call.takes(&[Any])?;
    let (key, value) = match call.ty(0) {
        Type::Map(key, value) => (Type::clone(key), Type::clone(value)),
        Type::Null => (Type::Null, Type::Null),
        other => return Err(call.refusal(&format!("takes a MAP, not {other}"))),
    };

    call.build(
        Type::array(Type::Struct(Arc::new([
            ("KEY".into(), key),
            ("VALUE".into(), value),
        ]))),
        |values| {
            let Value::Map(entries) = &values[0] else {
                return Ok(Value::Null);
            };
            collect_array(
                &mut entries
                    .iter()
                    .map(|(key, value)| Ok(Value::structure([key.clone(), value.clone()]))),
            )
        },
    )
}

fn from_entries(call: Call) -> SqlResult<Expr> {
    let mut call = call.takes(&[List])?;
    if passes_unchanged(call.ty(0)) {
        // Normalize scales, or 1.5 and 1.50 would be two keys.
        call.arguments = call.arguments.into_iter().map(to_display_expr).collect();
    }

    let ty = match item_type(call.ty(0)) {
        Type::Struct(fields) if fields.len() == 2 => {
            Type::Map(Arc::new(fields[0].1.clone()), Arc::new(fields[1].1.clone()))
        }
        Type::Null => return Ok(null_result(call.arguments)),
        other => {
            return Err(call.refusal(&format!("takes structs of a key and a value, not {other}")));
        }
    };

    call.build(ty, |values| {
        let mut entries = Entries::new();
        for entry in items(&values[0]) {
            let [key, value] = items(entry) else {
                return no_value("An entry of the new map is NULL");
            };
            if entries.insert(key.clone(), value.clone()).is_some() {
                return no_value("Two entries of the new map have the same key");
            }
        }
        check_value_size(Value::Map(Arc::new(entries)))
    })
}
