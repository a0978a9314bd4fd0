//! Converts Connect values to SQL values. Names and types are matched once per schema.

use std::collections::HashMap;

use ottla_data::{Logical, Schema, Type, Value as Connect};
use ottla_sql_language::{Entries, Field, SqlType, Value};

use crate::decimals;
use crate::error::RecordError;
use crate::format::{Format, FormatSpec};
use crate::layout::{iso_time, java_map, type_mismatch};

pub(super) enum ReadPlan {
    Scalar(SqlType),
    /// A time in ISO 8601, and whether it keeps its microseconds.
    IsoTime(SqlType, bool),
    /// A decimal to rescale to the column's precision and scale.
    Fitted(u32, u32),
    Array(Box<ReadPlan>),
    Map(Box<[ReadPlan; 2]>),
    /// The number of SQL fields, and the target of each Connect field.
    Struct(usize, Vec<Option<(usize, ReadPlan)>>),
    /// The types do not match. Even a null is rejected.
    Mismatch(String),
}

impl ReadPlan {
    pub(super) fn new(
        sql_type: &SqlType,
        schema: &Schema,
        spec: &FormatSpec,
        path: &str,
    ) -> ReadPlan {
        // Avro with no schema id set rescales decimals, and maps `.` in names to `_`.
        let is_own_avro = spec.format == Format::Avro && spec.schema_id().is_none();
        let below = |sql_type, schema, step: &str| {
            ReadPlan::new(sql_type, schema, spec, &format!("{path}->{step}"))
        };
        let is_decimal = schema.logical() == Some(Logical::Decimal);

        match (sql_type, &schema.ty) {
            (SqlType::Decimal { precision, scale }, _) if is_decimal && is_own_avro => {
                ReadPlan::Fitted(*precision, *scale)
            }
            (SqlType::Decimal { .. }, _) if is_decimal => ReadPlan::Scalar(sql_type.clone()),
            (SqlType::Bytes, Type::Bytes) if !is_decimal => ReadPlan::Scalar(SqlType::Bytes),
            (SqlType::Boolean | SqlType::String, Type::Boolean)
            | (
                SqlType::Integer | SqlType::Date | SqlType::Time,
                Type::Int8 | Type::Int16 | Type::Int32,
            )
            | (
                SqlType::BigInt | SqlType::Timestamp | SqlType::String,
                Type::Int8 | Type::Int16 | Type::Int32 | Type::Int64,
            )
            | (SqlType::Double | SqlType::String, Type::Float32 | Type::Float64)
            | (SqlType::String, Type::String) => ReadPlan::Scalar(sql_type.clone()),
            (SqlType::Date | SqlType::Time | SqlType::Timestamp, Type::String) => {
                ReadPlan::IsoTime(sql_type.clone(), spec.keeps_microseconds)
            }
            (SqlType::Array(item), Type::Array(items)) => {
                ReadPlan::Array(below(item, items, "ARRAY").into())
            }
            (SqlType::Map(key, value), Type::Map(keys, values)) => {
                ReadPlan::Map([below(key, keys, "MAP_KEY"), below(value, values, "MAP_VAL")].into())
            }
            (SqlType::Struct(fields), Type::Struct(members)) => {
                let name = |field: &Field| {
                    if is_own_avro {
                        field.name.replace('.', "_")
                    } else {
                        field.name.to_string()
                    }
                };

                let places: HashMap<String, usize> = fields
                    .iter()
                    .enumerate()
                    .map(|(place, field)| (name(field), place))
                    .collect();

                let member = |member: &ottla_data::Field| {
                    let place = *places
                        .get(&member.name)
                        .or_else(|| places.get(&member.name.to_uppercase()))?;
                    let path = format!("{path}->{}", fields[place].name);
                    Some((
                        place,
                        ReadPlan::new(&fields[place].sql_type, &member.schema, spec, &path),
                    ))
                };
                ReadPlan::Struct(fields.len(), members.iter().map(member).collect())
            }
            _ => {
                let found = if is_decimal {
                    "decimal".to_owned()
                } else {
                    schema.ty.name().to_lowercase()
                };
                ReadPlan::Mismatch(format!(
                    "Cannot deserialize type {found} as type {} for path: {path}",
                    sql_type.base_name()
                ))
            }
        }
    }

    /// Converts a struct's fields. Strings for which `uses` is false stay NULL.
    pub(super) fn fields(
        &self,
        value: Connect,
        uses: &dyn Fn(usize) -> bool,
    ) -> Result<Vec<Value>, RecordError> {
        match (self, value) {
            (ReadPlan::Struct(count, members), Connect::Struct(own)) => {
                let mut values = vec![Value::Null; *count];
                for (member, value) in members.iter().zip(own.into_values()) {
                    match member {
                        Some((place, ReadPlan::Scalar(_))) if !uses(*place) => {}
                        Some((place, reading)) => values[*place] = reading.value(value)?,
                        None => {}
                    }
                }
                Ok(values)
            }
            (ReadPlan::Mismatch(reason), _) => Err(RecordError::bad_record(reason)),
            _ => Err(type_mismatch("STRUCT")),
        }
    }

    pub(super) fn value(&self, value: Connect) -> Result<Value, RecordError> {
        Ok(match (self, value) {
            (ReadPlan::Mismatch(reason), _) => return Err(RecordError::bad_record(reason)),
            (_, Connect::Null) => Value::Null,
            (ReadPlan::Scalar(sql_type), value) => {
                scalar(sql_type, value).ok_or_else(|| type_mismatch(sql_type))?
            }
            (ReadPlan::IsoTime(sql_type, keeps_microseconds), Connect::String(text)) => {
                iso_time(&text, sql_type, *keeps_microseconds)
                    .ok_or_else(|| type_mismatch(sql_type))?
            }
            (ReadPlan::Fitted(precision, scale), Connect::Decimal(number)) => {
                decimals::rescale_exact(*number, *precision, *scale)
                    .map_err(RecordError::bad_record)?
                    .into()
            }
            (ReadPlan::Array(reading), Connect::Array(items)) => Value::Array(
                items
                    .into_iter()
                    .map(|item| reading.value(item))
                    .collect::<Result<_, _>>()?,
            ),
            (ReadPlan::Map(readings), Connect::Map(entries)) => {
                let entries = entries
                    .into_iter()
                    .map(|(key, value)| Ok((readings[0].value(key)?, readings[1].value(value)?)));
                java_map(entries.collect::<Result<Entries, RecordError>>()?, false)
            }
            (_, value) => Value::Struct(self.fields(value, &|_| true)?.into()),
        })
    }
}

fn scalar(sql_type: &SqlType, value: Connect) -> Option<Value> {
    let integer = match value {
        Connect::Date(number) | Connect::Time(number) => Some(i64::from(number)),
        Connect::Timestamp(number) => Some(number),
        _ => value.as_i64(),
    };

    Some(match (sql_type, value) {
        (SqlType::String, Connect::String(text)) => text.into(),
        (SqlType::String, value) => integer
            .map_or_else(|| value.to_string(), |number| number.to_string())
            .into(),
        (SqlType::Integer, _) => Value::Integer(integer? as i32),
        (SqlType::Date, _) => Value::Date(integer? as i32),
        (SqlType::Time, _) => Value::Time(integer? as i32),
        (SqlType::BigInt, _) => Value::BigInt(integer?),
        (SqlType::Timestamp, _) => Value::Timestamp(integer?),
        (_, Connect::Boolean(value)) => Value::Boolean(value),
        (_, Connect::Float32(number)) => Value::Double(number.into()),
        (_, Connect::Float64(number)) => Value::Double(number),
        (_, Connect::Bytes(bytes)) => Value::Bytes(bytes),
        (_, Connect::Decimal(number)) => (*number).into(),
        _ => return None,
    })
}
