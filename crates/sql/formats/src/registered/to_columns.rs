//! Maps the types of registered schemas to SQL types.

use ottla_data::{Logical, Schema, Type};
use ottla_sql_language::{Field, SqlResult, SqlType};

use super::from_columns::{DEFAULT_PRECISION, PRECISION};

/// Returns `None` for a type that SQL lacks. Structs omit such fields.
pub(crate) fn sql_type(schema: &Schema, keeps_case: bool) -> SqlResult<Option<SqlType>> {
    Ok(Some(match (&schema.ty, schema.logical()) {
        (_, Some(Logical::Date)) => SqlType::Date,
        (_, Some(Logical::Time)) => SqlType::Time,
        (_, Some(Logical::Timestamp)) => SqlType::Timestamp,
        (_, Some(Logical::Decimal)) => {
            let precision = schema
                .parameters
                .get(PRECISION)
                .and_then(|precision| precision.parse().ok());
            SqlType::decimal(
                precision.unwrap_or(DEFAULT_PRECISION),
                schema.scale().unwrap_or(0).into(),
            )?
        }
        (Type::Int8 | Type::Int16 | Type::Int32, _) => SqlType::Integer,
        (Type::Int64, _) => SqlType::BigInt,
        (Type::Float32 | Type::Float64, _) => SqlType::Double,
        (Type::Boolean, _) => SqlType::Boolean,
        (Type::String, _) => SqlType::String,
        (Type::Bytes, _) => SqlType::Bytes,
        (Type::Array(items), _) => return Ok(sql_type(items, keeps_case)?.map(SqlType::array)),
        (Type::Map(key, value), _) => {
            let key_converts_to_string = matches!(
                key.ty,
                Type::Int8 | Type::Int16 | Type::Int32 | Type::Int64 | Type::Boolean | Type::String
            );
            return Ok(sql_type(value, keeps_case)?
                .filter(|_| key_converts_to_string)
                .map(|value| SqlType::map(SqlType::String, value)));
        }
        (Type::Struct(fields), _) => {
            let mut supported = Vec::new();
            for field in fields {
                let name = if keeps_case {
                    field.name.clone()
                } else {
                    field.name.to_uppercase()
                };
                supported.extend(
                    sql_type(&field.schema, keeps_case)?.map(|sql_type| Field::new(name, sql_type)),
                );
            }
            SqlType::structure(supported)?
        }
    }))
}
