//! Converts SQL values to Connect values of the writer schema.

use std::collections::HashMap;

use ottla_data::{SchemaRef, Struct, Type, Value as Connect};
use ottla_sql_language::{SqlType, Value};

use crate::decimals;
use crate::error::RecordError;
use crate::format::Format;
use crate::layout::type_mismatch;

/// A conversion plan for one type. The format's writer rejects scalars that do not fit.
pub(super) enum WritePlan {
    Scalar,
    /// A decimal to rescale to this precision and scale.
    Fitted(u32, u32),
    Array(Box<WritePlan>),
    Map(Box<[WritePlan; 2]>),
    /// For each Connect field, the index and plan of the SQL field that supplies it.
    Struct(SchemaRef, Vec<Option<(usize, WritePlan)>>),
}

impl WritePlan {
    pub(super) fn new(
        sql_type: &SqlType,
        schema: &SchemaRef,
        format: Format,
    ) -> Result<WritePlan, RecordError> {
        Ok(match (sql_type, &schema.ty) {
            (SqlType::Decimal { precision, scale }, _) if format == Format::Avro => {
                WritePlan::Fitted(*precision, *scale)
            }
            (SqlType::Array(item), Type::Array(items)) => {
                WritePlan::Array(WritePlan::new(item, items, format)?.into())
            }
            (SqlType::Map(key, value), Type::Map(keys, values)) => WritePlan::Map(
                [
                    WritePlan::new(key, keys, format)?,
                    WritePlan::new(value, values, format)?,
                ]
                .into(),
            ),
            (SqlType::Struct(fields), Type::Struct(members)) => {
                // Insert exact names last, so that they override uppercased ones.
                let upper = members
                    .iter()
                    .enumerate()
                    .map(|(index, member)| (member.name.to_uppercase(), index));
                let indexes: HashMap<String, usize> = upper
                    .chain(members.iter().map(|member| member.name.clone()).zip(0..))
                    .collect();
                // For each member of the schema: the index of the SQL field that fills it, and its
                // plan.
                let mut filled = Vec::from_iter(members.iter().map(|_| None));

                for (place, field) in fields.iter().enumerate() {
                    let index = indexes
                        .get(&*field.name)
                        .or_else(|| indexes.get(&field.name.replace('.', "_")));
                    let missing = || {
                        RecordError::bad_setup(format!(
                            "Schema from Schema Registry misses field with name: {}",
                            field.name
                        ))
                    };
                    let index = *index
                        .filter(|index| filled[**index].is_none())
                        .ok_or_else(missing)?;
                    filled[index] = Some((
                        place,
                        WritePlan::new(&field.sql_type, &members[index].schema, format)?,
                    ));
                }

                let is_needed = |schema: &SchemaRef| {
                    format == Format::Avro && !schema.optional && schema.default.is_none()
                };
                if let Some((member, _)) = members
                    .iter()
                    .zip(&filled)
                    .find(|(member, own)| own.is_none() && is_needed(&member.schema))
                {
                    return Err(RecordError::bad_setup(format!(
                        "Missing default value for required Avro field: [{}]. This field appears \
                         in Avro schema in Schema Registry",
                        member.name
                    )));
                }

                WritePlan::Struct(schema.clone(), filled)
            }
            (SqlType::Array(_) | SqlType::Map(..) | SqlType::Struct(_), ty) => {
                return Err(RecordError::bad_setup(format!(
                    "Schema from Schema Registry has {} in the place of {sql_type}",
                    ty.name()
                )));
            }
            _ => WritePlan::Scalar,
        })
    }

    pub(super) fn fields(&self, values: &[Value]) -> Result<Connect, RecordError> {
        let WritePlan::Struct(schema, members) = self else {
            return Err(type_mismatch("STRUCT"));
        };
        let member = |member: &Option<(usize, WritePlan)>| match member {
            Some((place, writing)) => {
                writing.value(values.get(*place).ok_or_else(|| type_mismatch("STRUCT"))?)
            }
            None => Ok(Connect::Null),
        };
        Ok(Struct::new(
            schema.clone(),
            members.iter().map(member).collect::<Result<_, _>>()?,
        )
        .into())
    }

    pub(super) fn value(&self, value: &Value) -> Result<Connect, RecordError> {
        Ok(match (value, self) {
            (Value::Null, _) => Connect::Null,
            (Value::Boolean(value), _) => Connect::Boolean(*value),
            (Value::Integer(number), _) => Connect::Int32(*number),
            (Value::BigInt(number), _) => Connect::Int64(*number),
            (Value::Double(number), _) => Connect::Float64(*number),
            (Value::Decimal(number), WritePlan::Fitted(precision, scale)) => {
                decimals::rescale_exact((**number).clone(), *precision, *scale)
                    .map_err(RecordError::bad_record)?
                    .into()
            }
            (Value::Decimal(number), _) => (**number).clone().into(),
            (Value::String(text), _) => Connect::from(&**text),
            (Value::Bytes(bytes), _) => Connect::Bytes(bytes.clone()),
            (Value::Date(days), _) => Connect::Date(*days),
            (Value::Time(ms), _) => Connect::Time(*ms),
            (Value::Timestamp(ms), _) => Connect::Timestamp(*ms),
            (Value::Array(items), WritePlan::Array(writing)) => Connect::Array(
                items
                    .iter()
                    .map(|item| writing.value(item))
                    .collect::<Result<_, _>>()?,
            ),
            (Value::Map(entries), WritePlan::Map(writings)) => {
                let entries = entries
                    .iter()
                    .map(|(key, value)| Ok((writings[0].value(key)?, writings[1].value(value)?)));
                Connect::Map(entries.collect::<Result<_, RecordError>>()?)
            }
            (Value::Struct(values), _) => self.fields(values)?,
            (Value::Array(_) | Value::Map(_), _) => return Err(type_mismatch("of its column")),
        })
    }
}
