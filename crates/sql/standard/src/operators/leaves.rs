//! Maps over the scalar leaves of nested types and values.

use std::sync::Arc;

use ottla_sql_language::Value;

use crate::function::Outcome;
use crate::ordering::compare;
use crate::types::Type;

pub(super) fn map_leaf_types(ty: &Type, replace: &dyn Fn(&Type) -> Type) -> Type {
    match ty {
        Type::Array(item) => Type::array(map_leaf_types(item, replace)),
        Type::Map(key, value) => Type::Map(
            Arc::new(map_leaf_types(key, replace)),
            Arc::new(map_leaf_types(value, replace)),
        ),
        Type::Struct(fields) => Type::Struct(
            fields
                .iter()
                .map(|(name, field)| (name.clone(), map_leaf_types(field, replace)))
                .collect(),
        ),
        leaf => replace(leaf),
    }
}

pub(super) fn map_leaves(
    value: &Value,
    ty: &Type,
    sorts_maps: bool,
    replace: &dyn Fn(&Value, &Type) -> Outcome,
) -> Outcome {
    let inner = |value: &Value, ty: &Type| map_leaves(value, ty, sorts_maps, replace);
    Ok(match (value, ty) {
        (Value::Null, _) => Value::Null,
        (Value::Array(elements), Type::Array(item)) => Value::Array(
            elements
                .iter()
                .map(|element| inner(element, item))
                .collect::<Outcome<_>>()?,
        ),
        (Value::Struct(values), Type::Struct(fields)) => Value::Struct(
            values
                .iter()
                .zip(fields.iter())
                .map(|(value, (_, field))| inner(value, field))
                .collect::<Outcome<_>>()?,
        ),
        (Value::Map(entries), Type::Map(key_type, value_type)) => {
            let entries = entries
                .iter()
                .map(|(key, value)| Ok((inner(key, key_type)?, inner(value, value_type)?)));
            let mut entries = entries.collect::<Outcome<Vec<_>>>()?;
            if sorts_maps {
                entries.sort_by(|left, right| compare(&left.0, &right.0));
            }
            Value::map(entries)
        }
        _ => replace(value, ty)?,
    })
}
