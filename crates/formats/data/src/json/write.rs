//! Writes values as JSON, byte for byte like Jackson.
//!
//! Source: `JsonConverter.convertToJson`.

use std::sync::Arc;

use ottla_java::json::{base64, integer, list, stream_string as string};
use ottla_java::time::calendar::{DAY_MS, format_date, format_time, format_timestamp};

use crate::validation::{has_type, java_class};
use crate::{ConnectError, Data, Logical, Result, Schema, Struct, Type, Value, decimal};

/// The output size limit for writing defaults, because nested defaults can expand a record hugely.
const MAX_BYTES_WITH_DEFAULTS: usize = 1 << 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decimals {
    /// The unscaled value in Base64 (`JsonConverter`'s default). A schemaless decimal is written as
    /// a number instead, because its scale would be lost.
    Base64,
    /// A JSON number with full precision.
    Numeric,
    /// Like `Numeric`, but in a JSON string.
    Text,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Times {
    /// Days or milliseconds, as `JsonConverter` writes them.
    Numeric,
    /// ISO 8601 strings: `2026-03-07`, `14:05:09.042` and `2026-03-07T14:05:09.042Z`.
    Iso,
}

/// JSON output options. The defaults match `JsonConverter`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Style {
    pub decimals: Decimals,
    pub times: Times,
    pub replace_null_with_default: bool,
}

impl Default for Style {
    fn default() -> Style {
        Style {
            decimals: Decimals::Base64,
            times: Times::Numeric,
            replace_null_with_default: true,
        }
    }
}

/// Appends data as one line of JSON without a schema envelope. On error, `out` is left unchanged.
pub fn write_plain(out: &mut Vec<u8>, data: &Data, style: Style) -> Result<()> {
    let start = out.len();
    style
        .write(out, data.schema.as_deref(), &data.value)
        .inspect_err(|_| out.truncate(start))
}

impl Style {
    pub fn write(self, out: &mut Vec<u8>, schema: Option<&Schema>, value: &Value) -> Result<()> {
        if let Some(schema) = schema
            && !has_type(schema, value)
        {
            return self.write_absent(out, schema, value);
        }
        match value {
            Value::Array(items) => {
                let item_schema =
                    if let Some(Type::Array(item_schema)) = schema.map(|schema| &schema.ty) {
                        Some(&**item_schema)
                    } else {
                        None
                    };
                list(out, b"[]", items, |out, item| {
                    self.write(out, item_schema, item)
                })
            }
            Value::Map(entries) => self.write_map(out, schema, entries),
            Value::Struct(fields) => self.write_struct(out, schema, fields),
            _ => self.write_simple(out, schema, value),
        }
    }

    /// Writes null or the schema's default. Rejects a value of the wrong type.
    fn write_absent(self, out: &mut Vec<u8>, schema: &Schema, value: &Value) -> Result<()> {
        if !value.is_null() {
            let ty = schema.ty.name();
            let class = java_class(value);
            return Err(ConnectError::data(match schema.logical() {
                Some(Logical::Decimal) => {
                    format!("Invalid type for Decimal, expected BigDecimal but was class {class}")
                }
                Some(logical) => {
                    format!("Invalid type for {logical:?}, expected Date but was class {class}")
                }
                None => format!("Invalid type for {ty}: class {class}"),
            }));
        }

        match schema
            .default
            .as_ref()
            .filter(|default| self.replace_null_with_default && !default.is_null())
        {
            Some(_) if out.len() > MAX_BYTES_WITH_DEFAULTS => Err(ConnectError::data(
                "The record's defaults make its JSON exceed 1 GiB.",
            )),
            Some(default) => self.write(out, Some(schema), default),
            None if schema.optional => self.write_simple(out, None, value),
            None => Err(ConnectError::data(
                "Conversion error: null value for field that is required and has no default value",
            )),
        }
    }

    fn write_simple(self, out: &mut Vec<u8>, schema: Option<&Schema>, value: &Value) -> Result<()> {
        match *value {
            Value::Null => out.extend_from_slice(b"null"),
            Value::Boolean(value) => out.extend_from_slice(if value { b"true" } else { b"false" }),
            Value::String(ref text) => string(out, text),
            Value::Bytes(ref bytes) => base64(out, bytes),
            Value::Int8(number) => integer(out, number.into()),
            Value::Int16(number) => integer(out, number.into()),
            Value::Int32(number) => integer(out, number.into()),
            Value::Int64(number) => integer(out, number),
            Value::Float32(number) if !number.is_finite() => string(out, &value.to_string()),
            Value::Float64(number) if !number.is_finite() => string(out, &value.to_string()),
            Value::Decimal(ref number) => match (self.decimals, schema) {
                (Decimals::Base64, Some(schema)) => {
                    base64(out, &decimal::to_bytes(schema, number)?)
                }
                (Decimals::Text, _) => string(out, &value.to_string()),
                _ => out.extend_from_slice(value.to_string().as_bytes()),
            },
            Value::Time(ms) if !(0..=DAY_MS).contains(&ms.into()) => {
                return Err(ConnectError::data(
                    "Kafka Connect Time type should not have any date fields set to non-zero \
                     values.",
                ));
            }
            Value::Date(days) if self.times == Times::Iso => string(out, &format_date(days.into())),
            Value::Time(ms) if self.times == Times::Iso && i64::from(ms) == DAY_MS => {
                string(out, "24:00:00.000")
            }
            Value::Time(ms) if self.times == Times::Iso => string(out, &format_time(ms.into())),
            Value::Timestamp(ms) if self.times == Times::Iso => {
                string(out, &(format_timestamp(ms) + "Z"))
            }
            Value::Date(number) | Value::Time(number) => integer(out, number.into()),
            Value::Timestamp(ms) => integer(out, ms),
            _ => out.extend_from_slice(value.to_string().as_bytes()),
        }

        Ok(())
    }

    /// A map is an object if its keys are strings, and otherwise an array of pairs.
    fn write_map(
        self,
        out: &mut Vec<u8>,
        schema: Option<&Schema>,
        entries: &[(Value, Value)],
    ) -> Result<()> {
        let (keys, values, is_object) = match schema.map(|schema| &schema.ty) {
            Some(Type::Map(keys, values)) => (
                Some(&**keys),
                Some(&**values),
                matches!(keys.ty, Type::String),
            ),
            _ => (
                None,
                None,
                entries.iter().all(|(key, _)| key.as_str().is_some()),
            ),
        };

        if !is_object {
            return list(out, b"[]", entries, |out, (key, value)| {
                list(
                    out,
                    b"[]",
                    [(keys, key), (values, value)],
                    |out, (of, part)| self.write(out, of, part),
                )
            });
        }

        list(out, b"{}", entries, |out, (key, value)| {
            let start = out.len();
            self.write(out, keys, key)?;
            // A null key was written as a bare `null`, but a member name must be a string.
            if out[start] != b'"' {
                out.truncate(start);
                string(out, "null");
            }
            out.push(b':');
            self.write(out, values, value)
        })
    }

    fn write_struct(
        self,
        out: &mut Vec<u8>,
        schema: Option<&Schema>,
        fields: &Struct,
    ) -> Result<()> {
        let own = fields.schema();
        if schema
            .is_some_and(|schema| !std::ptr::eq(schema, Arc::as_ptr(own)) && schema.ty != own.ty)
        {
            return Err(ConnectError::data("Mismatching schema."));
        }
        list(
            out,
            b"{}",
            own.fields().iter().zip(fields.values()),
            |out, (field, value)| {
                string(out, &field.name);
                out.push(b':');
                self.write(out, Some(&field.schema), value)
                    .map_err(|error| add_field_context(&error, &field.name))
            },
        )
    }
}

/// Adds the field name to an error, because Java's messages omit it.
#[cold]
pub(super) fn add_field_context(error: &ConnectError, name: &str) -> ConnectError {
    ConnectError::data(format!("{error} (in field {name:?})"))
}
