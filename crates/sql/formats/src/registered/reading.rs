//! Converts Connect values to SQL values. Names and types are matched once per schema.
//!
//! A new version of a schema may give a field another type than its column has. Values that the
//! column holds exactly are still read. Any other is a [`SchemaMismatch`], not an invalid record.

use std::collections::HashMap;

use ottla_data::{Logical, Schema, Type, Value as Connect};
use ottla_sql_language::{Entries, Field, SqlType, Value};

use super::to_columns;
use crate::decimals;
use crate::error::{RecordError, SchemaMismatch};
use crate::format::{Format, FormatSpec};
use crate::layout::{iso_time, java_map, type_mismatch};
use crate::widening::{widens, wider_type, with_field_type};

pub(super) enum ReadPlan {
    Scalar(SqlType),
    /// A time in ISO 8601, and whether it keeps its microseconds.
    IsoTime(SqlType, bool),
    /// A column that may not hold the value, and the error if it does not.
    Converted(SqlType, RecordError),
    Array(Box<ReadPlan>),
    /// A singular Protobuf field in an array column.
    OneItem(Box<ReadPlan>),
    /// A repeated Protobuf field in a singular column, and the error if it has several items.
    OnlyItem(Box<ReadPlan>, RecordError),
    Map(Box<[ReadPlan; 2]>),
    /// The number of SQL fields, and the target of each Connect field.
    Struct(usize, Vec<Member>),
    /// A union in a column that is not declared as one. Each branch has a plan.
    Union(Vec<ReadPlan>),
    /// The record has other contents than the columns, such as a bare string.
    Unrelated(String),
}

pub(super) enum Member {
    Ignored,
    Field(usize, ReadPlan),
    /// A Protobuf `oneof` whose fields have their own columns.
    OneOf(Vec<Member>),
}

/// A column, or a part of one, for which a plan is made.
#[derive(Clone, Copy)]
struct Target<'a> {
    spec: &'a FormatSpec,
    schema_id: i32,
    path: &'a str,
    /// Returns the type of the whole record if this part had another type.
    record_type_with: &'a dyn Fn(SqlType) -> SqlType,
}

impl ReadPlan {
    pub(super) fn for_record(
        root: &SqlType,
        schema: &Schema,
        spec: &FormatSpec,
        schema_id: i32,
    ) -> ReadPlan {
        let target = Target {
            spec,
            schema_id,
            path: "",
            record_type_with: &|root| root,
        };
        target.plan(root, schema)
    }

    /// Converts a struct's fields. Those for which `uses` is false may stay NULL.
    pub(super) fn fields(
        &self,
        value: Connect,
        uses: &dyn Fn(usize) -> bool,
    ) -> Result<Vec<Value>, RecordError> {
        match (self, value) {
            (ReadPlan::Struct(count, members), value @ Connect::Struct(_)) => {
                let mut values = vec![Value::Null; *count];
                read_members(members, value, uses, &mut values)?;
                Ok(values)
            }
            (ReadPlan::Union(branches), value) => match active_branch(branches, value) {
                Some((branch, value)) => branch.fields(value, uses),
                None => Err(type_mismatch("STRUCT")),
            },
            (ReadPlan::Unrelated(reason), _) => Err(RecordError::bad_record(reason)),
            _ => Err(type_mismatch("STRUCT")),
        }
    }

    pub(super) fn value(&self, value: Connect) -> Result<Value, RecordError> {
        Ok(match (self, value) {
            (_, Connect::Null) => Value::Null,
            (ReadPlan::Scalar(sql_type), value) => {
                scalar(sql_type, value).ok_or_else(|| type_mismatch(sql_type))?
            }
            (ReadPlan::IsoTime(sql_type, keeps_microseconds), Connect::String(text)) => {
                iso_time(&text, sql_type, *keeps_microseconds)
                    .ok_or_else(|| type_mismatch(sql_type))?
            }
            (ReadPlan::Converted(sql_type, error), value) => {
                convert_exactly(sql_type, value).ok_or_else(|| error.clone())?
            }
            (ReadPlan::Array(reading), Connect::Array(items)) => Value::Array(
                items
                    .into_iter()
                    .map(|item| reading.value(item))
                    .collect::<Result<_, _>>()?,
            ),
            (ReadPlan::OneItem(reading), item) => Value::array([reading.value(item)?]),
            (ReadPlan::OnlyItem(reading, error), Connect::Array(mut items)) => {
                if items.len() > 1 {
                    return Err(error.clone());
                }
                reading.value(items.pop().unwrap_or_default())?
            }
            (ReadPlan::Map(readings), Connect::Map(entries)) => {
                let entries = entries
                    .into_iter()
                    .map(|(key, value)| Ok((readings[0].value(key)?, readings[1].value(value)?)));
                java_map(entries.collect::<Result<Entries, RecordError>>()?, false)
            }
            (ReadPlan::Union(branches), value) => match active_branch(branches, value) {
                Some((branch, value)) => branch.value(value)?,
                None => Value::Null,
            },
            (_, value) => Value::Struct(self.fields(value, &|_| true)?.into()),
        })
    }
}

impl Target<'_> {
    /// Avro with no schema id set rescales decimals, and maps `.` in names to `_`.
    fn is_own_avro(self) -> bool {
        self.spec.format == Format::Avro && self.spec.schema_id().is_none()
    }

    fn plan(self, sql_type: &SqlType, schema: &Schema) -> ReadPlan {
        let is_decimal = schema.logical() == Some(Logical::Decimal);
        let is_protobuf = self.spec.format == Format::Protobuf;
        let is_record = self.path.is_empty() && !self.spec.is_unwrapped();

        match (sql_type, &schema.ty) {
            (SqlType::Decimal { .. }, _) if is_decimal && !self.is_own_avro() => {
                ReadPlan::Scalar(sql_type.clone())
            }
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
                ReadPlan::IsoTime(sql_type.clone(), self.spec.keeps_microseconds)
            }
            (SqlType::Array(item), Type::Array(items)) => {
                ReadPlan::Array(self.plan_part("ARRAY", item, items, &SqlType::array).into())
            }
            (SqlType::Map(key, value), Type::Map(keys, values)) => {
                let with_key = |key| SqlType::Map(key, value.clone());
                let with_value = |value| SqlType::Map(key.clone(), value);
                let plans = [
                    self.plan_part("MAP_KEY", key, keys, &|key| with_key(key.into())),
                    self.plan_part("MAP_VAL", value, values, &|value| with_value(value.into())),
                ];
                ReadPlan::Map(plans.into())
            }
            (_, Type::Struct(branches)) if is_union(schema) && !declares(sql_type, branches) => {
                let plan = |branch: &ottla_data::Field| self.plan(sql_type, &branch.schema);
                ReadPlan::Union(branches.iter().map(plan).collect())
            }
            (SqlType::Struct(fields), Type::Struct(members)) => {
                ReadPlan::Struct(fields.len(), self.plan_members(fields, members))
            }
            _ if is_record => ReadPlan::Unrelated(self.describe_mismatch(sql_type, schema)),
            (SqlType::Array(item), _) if is_protobuf => ReadPlan::OneItem(
                self.plan_part("ARRAY", item, schema, &SqlType::array)
                    .into(),
            ),
            (_, Type::Array(items)) if is_protobuf => ReadPlan::OnlyItem(
                self.plan(sql_type, items).into(),
                self.mismatch(sql_type, schema),
            ),
            _ => ReadPlan::Converted(sql_type.clone(), self.mismatch(sql_type, schema)),
        }
    }

    /// Plans a part of this target. `parent_type_with` puts a type for the part in its place.
    fn plan_part(
        self,
        name: &str,
        sql_type: &SqlType,
        schema: &Schema,
        parent_type_with: &dyn Fn(SqlType) -> SqlType,
    ) -> ReadPlan {
        let part = Target {
            path: &format!("{}->{name}", self.path),
            record_type_with: &|part| (self.record_type_with)(parent_type_with(part)),
            ..self
        };
        part.plan(sql_type, schema)
    }

    fn plan_members(self, fields: &[Field], members: &[ottla_data::Field]) -> Vec<Member> {
        let name = |field: &Field| {
            if self.is_own_avro() {
                field.name.replace('.', "_")
            } else {
                field.name.to_string()
            }
        };
        let places: HashMap<String, usize> = fields.iter().map(name).zip(0..).collect();

        let plan_member = |member: &ottla_data::Field| {
            let place = places
                .get(&member.name)
                .or_else(|| places.get(&member.name.to_uppercase()));
            match place {
                Some(&place) => {
                    let Field { name, sql_type } = &fields[place];
                    let with_type = |sql_type| with_field_type(fields, place, sql_type);
                    let plan = self.plan_part(name, sql_type, &member.schema, &with_type);
                    Member::Field(place, plan)
                }
                None if has_name(&member.schema, "protobuf.Union") => {
                    Member::OneOf(self.plan_members(fields, member.schema.fields()))
                }
                None => Member::Ignored,
            }
        };
        members.iter().map(plan_member).collect()
    }

    fn describe_mismatch(self, sql_type: &SqlType, schema: &Schema) -> String {
        let found = if schema.logical() == Some(Logical::Decimal) {
            "decimal".to_owned()
        } else {
            schema.ty.name().to_lowercase()
        };
        format!(
            "Cannot deserialize type {found} as type {} for path: {}",
            sql_type.base_name(),
            self.path
        )
    }

    fn mismatch(self, sql_type: &SqlType, schema: &Schema) -> RecordError {
        let reason = self.describe_mismatch(sql_type, schema);
        let format = self.spec.format;
        let written = to_columns::sql_type(schema, false).ok().flatten();

        // A decimal that does not fit a column of its schema's size is invalid for that schema.
        let is_decimal = matches!(sql_type, SqlType::Decimal { .. });
        if is_decimal
            && written
                .as_ref()
                .is_some_and(|written| widens(written, sql_type, format))
        {
            return RecordError::bad_record(format_args!("Numeric field overflow: {reason}"));
        }

        let wider = written.and_then(|written| wider_type(sql_type, written, format));
        let schema_id = self.schema_id;
        RecordError::schema_mismatch(
            format_args!("A value of the schema {schema_id} does not fit its column: {reason}."),
            SchemaMismatch {
                schema_id,
                wider_type: wider.map(self.record_type_with),
            },
        )
    }
}

/// Returns whether a schema's name is one that Confluent's converters give to their own structs.
fn has_name(schema: &Schema, start: &str) -> bool {
    schema
        .name
        .as_deref()
        .and_then(|name| name.strip_prefix("io.confluent.connect."))
        .is_some_and(|name| name.starts_with(start))
}

fn is_union(schema: &Schema) -> bool {
    has_name(schema, "avro.Union") || has_name(schema, "json.OneOf")
}

/// Returns whether a column is a struct with a field for one of a union's branches.
fn declares(sql_type: &SqlType, branches: &[ottla_data::Field]) -> bool {
    let SqlType::Struct(fields) = sql_type else {
        return false;
    };
    let normalize = |name: &str| name.replace('.', "_").to_uppercase();
    fields.iter().any(|field| {
        branches
            .iter()
            .any(|branch| normalize(&branch.name) == normalize(&field.name))
    })
}

fn active_branch(branches: &[ReadPlan], union: Connect) -> Option<(&ReadPlan, Connect)> {
    let Connect::Struct(union) = union else {
        return None;
    };
    branches
        .iter()
        .zip(union.into_values())
        .find(|(_, value)| !matches!(value, Connect::Null))
}

fn read_members(
    members: &[Member],
    value: Connect,
    uses: &dyn Fn(usize) -> bool,
    values: &mut [Value],
) -> Result<(), RecordError> {
    let Connect::Struct(own) = value else {
        return Ok(());
    };

    for (member, value) in members.iter().zip(own.into_values()) {
        match member {
            Member::Ignored => {}
            Member::Field(place, ReadPlan::Scalar(_)) if !uses(*place) => {}
            Member::Field(place, reading) => match reading.value(value) {
                Err(error) if error.mismatch.is_some() && !uses(*place) => {}
                value => values[*place] = value?,
            },
            Member::OneOf(members) => read_members(members, value, uses, values)?,
        }
    }
    Ok(())
}

/// Converts a value of another type than its column's. Only a DOUBLE may round, as in Avro.
fn convert_exactly(sql_type: &SqlType, value: Connect) -> Option<Value> {
    let whole = |number: f64| {
        let is_exact = number.fract() == 0.0 && number.abs() < i64::MAX as f64;
        is_exact.then_some(number as i64)
    };
    let integer = match value {
        Connect::Boolean(flag) => Some(i64::from(flag)),
        Connect::Float32(number) => whole(number.into()),
        Connect::Float64(number) => whole(number),
        _ => value.as_i64(),
    };

    Some(match (sql_type, value) {
        (SqlType::Decimal { precision, scale }, Connect::Decimal(number)) => {
            decimals::rescale_exact(*number, *precision, *scale)
                .ok()?
                .into()
        }
        (SqlType::Boolean, _) => Value::Boolean(integer.filter(|n| matches!(n, 0 | 1))? == 1),
        (SqlType::Integer, _) => Value::Integer(integer?.try_into().ok()?),
        (SqlType::BigInt, _) => Value::BigInt(integer?),
        (SqlType::Double, _) => Value::Double(integer? as f64),
        (SqlType::String, Connect::Bytes(bytes)) => str::from_utf8(&bytes).ok()?.into(),
        (SqlType::Bytes, Connect::String(text)) => Value::Bytes(text.into()),
        _ => return None,
    })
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
