//! Converts a record to the schema of an open object, for `schema.compatibility`.
//!
//! Source: `SchemaProjector`.
//!
//! Differs: Java requires schema versions, and drops the fields that the target schema lacks.

use ottla_connect_api::{Schema, SchemaRef, Struct, Type, Value};

/// Returns `None` if `from` is newer than `to`, or if the value would lose a field or its type.
pub(super) fn project(value: &Value, from: &Schema, to: &SchemaRef) -> Option<Value> {
    if from.version > to.version
        || from.name != to.name
        || from.parameters != to.parameters
        || (from.optional && !to.optional)
    {
        return None;
    }
    match (value, &from.ty, &to.ty) {
        _ if from.ty == to.ty => Some(value.clone()),
        (Value::Null, Type::Struct(_), Type::Struct(_)) => Some(Value::Null),
        (Value::Array(items), Type::Array(from), Type::Array(to)) => items
            .iter()
            .map(|item| project(item, from, to))
            .collect::<Option<_>>()
            .map(Value::Array),
        (Value::Struct(row), Type::Struct(own), Type::Struct(fields))
            if own.iter().all(|it| to.index_of(&it.name).is_some()) =>
        {
            let values = fields.iter().map(|field| match from.index_of(&field.name) {
                Some(at) => project(row.get(&field.name)?, &own[at].schema, &field.schema),
                None => field
                    .schema
                    .default
                    .clone()
                    .or(field.schema.optional.then_some(Value::Null)),
            });
            Some(Struct::new(to.clone(), values.collect::<Option<_>>()?).into())
        }
        _ => None,
    }
}
