//! Converts a record to the schema of an open object, for `schema.compatibility`.
//!
//! Source: `SchemaProjector`.
//!
//! Differs: Java requires schema versions, and drops the fields that the target schema lacks.

use ottla_connect_api::{Schema, SchemaRef, Struct, Type, Value};

/// Returns `None` if `from` is newer than `to`, or if the value would lose a field or its type.
/// `is_older` says that the versions of the enclosing schemas prove `from` to be the older one.
pub(super) fn project(
    value: &Value,
    from: &Schema,
    to: &SchemaRef,
    is_older: bool,
) -> Option<Value> {
    if from.version > to.version
        || from.name != to.name
        || from.parameters != to.parameters
        || (from.optional && !to.optional)
    {
        return None;
    }

    let is_older = is_older || (from.version.is_some() && from.version < to.version);
    match (value, &from.ty, &to.ty) {
        _ if from.ty == to.ty => Some(value.clone()),
        (Value::Null, Type::Struct(_), Type::Struct(_)) => Some(Value::Null),
        (Value::Array(items), Type::Array(from), Type::Array(to)) => items
            .iter()
            .map(|item| project(item, from, to, is_older))
            .collect::<Option<_>>()
            .map(Value::Array),
        (Value::Struct(row), Type::Struct(from_fields), Type::Struct(to_fields))
            if from_fields
                .iter()
                .all(|field| to.index_of(&field.name).is_some()) =>
        {
            let values = to_fields
                .iter()
                .map(|field| match from.index_of(&field.name) {
                    Some(at) => project(
                        row.get(&field.name)?,
                        &from_fields[at].schema,
                        &field.schema,
                        is_older,
                    ),
                    // The field may have been dropped instead, and then its default would be
                    // invented.
                    None if field.schema.default.is_some() && !is_older => None,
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

#[cfg(test)]
mod tests {
    use ottla_connect_api::Field;

    use super::*;

    /// Projects a row without fields to a schema with one optional field, and returns its value.
    fn filled(versions: [Option<i32>; 2], default: Option<Value>) -> Option<Value> {
        let mut added = Schema::new(Type::Int32);
        added.optional = true;
        added.default = default;
        let mut from = Schema::structure(Vec::new());
        let mut to = Schema::structure(vec![Field::new("added", added)]);
        [from.version, to.version] = versions;

        let from: SchemaRef = from.into();
        let to: SchemaRef = to.into();
        let row: Value = Struct::new(from.clone(), Vec::new()).into();
        match project(&row, &from, &to, false)? {
            Value::Struct(row) => Some(row.values()[0].clone()),
            _ => None,
        }
    }

    #[test]
    fn a_default_fills_a_field_only_in_a_record_that_is_known_to_be_older() {
        let seven = || Some(Value::Int32(7));
        assert_eq!(filled([Some(1), Some(2)], seven()), seven());
        for versions in [[None, None], [Some(1), Some(1)], [None, Some(1)]] {
            assert_eq!(filled(versions, seven()), None);
            assert_eq!(filled(versions, None), Some(Value::Null));
        }
    }
}
