//! Validates a value against its schema, using Java's error messages.
//!
//! Source: `ConnectSchema.validateValue`, `Struct.validate`.

use std::fmt::Arguments;
use std::sync::Arc;

use crate::error::{ConnectError, Result};
use crate::schema::{Logical, Schema, Type};
use crate::value::Value;

pub fn java_class(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Boolean(_) => "java.lang.Boolean",
        Value::Int8(_) => "java.lang.Byte",
        Value::Int16(_) => "java.lang.Short",
        Value::Int32(_) => "java.lang.Integer",
        Value::Int64(_) => "java.lang.Long",
        Value::Float32(_) => "java.lang.Float",
        Value::Float64(_) => "java.lang.Double",
        Value::String(_) => "java.lang.String",
        Value::Bytes(_) => "[B",
        Value::Array(_) => "java.util.ArrayList",
        Value::Map(_) => "java.util.HashMap",
        Value::Struct(_) => "org.apache.kafka.connect.data.Struct",
        Value::Decimal(_) => "java.math.BigDecimal",
        Value::Date(_) | Value::Time(_) | Value::Timestamp(_) => "java.util.Date",
    }
}

/// Returns whether the value's top-level type matches the schema. Nested values are not checked.
#[inline(always)]
pub fn has_type(schema: &Schema, value: &Value) -> bool {
    match (value, &schema.ty) {
        (Value::Int32(_), Type::Int32)
        | (Value::Int64(_), Type::Int64)
        | (Value::Bytes(_), Type::Bytes) => schema.logical().is_none(),
        (Value::Decimal(_), _) => schema.logical() == Some(Logical::Decimal),
        (Value::Date(_), _) => schema.logical() == Some(Logical::Date),
        (Value::Time(_), _) => schema.logical() == Some(Logical::Time),
        (Value::Timestamp(_), _) => schema.logical() == Some(Logical::Timestamp),
        (Value::Boolean(_), Type::Boolean)
        | (Value::Int8(_), Type::Int8)
        | (Value::Int16(_), Type::Int16)
        | (Value::Float32(_), Type::Float32)
        | (Value::Float64(_), Type::Float64)
        | (Value::String(_), Type::String)
        | (Value::Array(_), Type::Array(_))
        | (Value::Map(_), Type::Map(..))
        | (Value::Struct(_), Type::Struct(_)) => true,
        _ => false,
    }
}

/// Validates a value recursively. `field` is the field name for error messages, if any.
pub fn validate_value(schema: &Schema, value: &Value, field: Option<&str>) -> Result<()> {
    match field {
        Some(field) => check(schema, value, format_args!("field: \"{field}\"")),
        None => check(schema, value, format_args!("value")),
    }
}

/// Validates recursively. `place` describes the value's location in error messages.
fn check(schema: &Schema, value: &Value, place: Arguments<'_>) -> Result<()> {
    let ty = schema.ty.name();
    match (value, &schema.ty) {
        (Value::Null, _) if schema.optional => Ok(()),
        (Value::Null, _) => Err(ConnectError::data(format!(
            "Invalid value: null used for required {place}, schema type: {ty}"
        ))),
        _ if !has_type(schema, value) => {
            let name = schema
                .name
                .as_ref()
                .map(|name| format!(" \"{name}\""))
                .unwrap_or_default();
            let class = java_class(value);
            Err(ConnectError::data(format!(
                "Invalid Java object for schema{name} with type {ty}: class {class} for {place}"
            )))
        }
        (Value::Array(items), Type::Array(of)) => items
            .iter()
            .try_for_each(|item| check(of, item, format_args!("element of array {place}"))),
        (Value::Map(entries), Type::Map(keys, values)) => {
            entries.iter().try_for_each(|(key, value)| {
                check(keys, key, format_args!("key of map {place}"))?;
                check(values, value, format_args!("value of map {place}"))
            })
        }
        (Value::Struct(given), Type::Struct(fields)) => {
            // Compare only the fields, because a struct default cannot refer to its own schema.
            if !std::ptr::eq(Arc::as_ptr(given.schema()), schema) && given.schema().ty != schema.ty
            {
                return Err(ConnectError::data("Struct schemas do not match."));
            }
            let mut not_defaulted = fields
                .iter()
                .zip(given.values())
                .filter(|(field, value)| !value.is_null() || field.schema.default.is_none());
            not_defaulted.try_for_each(|(field, value)| {
                validate_value(&field.schema, value, Some(&field.name))
            })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::Field;
    use crate::value::Struct;

    #[test]
    fn a_type_mismatch_reports_its_location() {
        let schema = Arc::new(Schema::structure(vec![Field::new(
            "days",
            Schema::new(Type::Array(Schema::date().into())),
        )]));
        let checked = |item| {
            validate_value(
                &schema,
                &Struct::new(schema.clone(), vec![Value::Array(vec![item])]).into(),
                None,
            )
        };
        assert_eq!(checked(Value::Date(1)), Ok(()));

        let null = "Invalid value: null used for required element of array field: \"days\", schema \
                    type: INT32";
        assert_eq!(checked(Value::Null), Err(ConnectError::data(null)));
        assert!(
            checked(Value::Int32(1))
                .unwrap_err()
                .to_string()
                .contains("with type INT32: class java.lang.Integer")
        );
    }
}
