//! Turns parsed JSON into values.
//!
//! Source: `JsonConverter.convertToConnect`.

use std::borrow::Cow;
use std::collections::HashMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_java::json::{self, Dialect, Json, Members, is_integer};
use ottla_java::time::calendar::DAY_MS;
use ottla_wire::common::text::without_mark;

use super::write::add_field_context;
use crate::validation::validate_value;
use crate::{
    BigDecimal, ConnectError, Logical, Result, SchemaRef, Struct, Type, Value, decimal, maps,
};

/// The maximum memory for filling one record's missing fields with nulls and defaults. An array of
/// empty objects could otherwise expand hugely if the schema has many fields.
const MAX_DEFAULT_FILL_BYTES: usize = 256 << 20;

/// The maximum nesting depth of arrays and objects. Prevents stack overflows in recursive code.
pub const MAX_DEPTH: usize = 200;

/// The JSON syntax that Kafka Connect's Jackson parser accepts.
pub const DIALECT: Dialect = Dialect {
    has_leading_zeros: true,
    keeps_repeated_names: true,
    lone_surrogate: Some(char::REPLACEMENT_CHARACTER),
    max_depth: MAX_DEPTH,
    ..Dialect::STANDARD
};

/// Decodes a record as Jackson does: UTF-8 or UTF-16, with or without a byte order mark.
pub fn decode_text(bytes: &[u8]) -> Result<Cow<'_, str>> {
    let (bytes, to_code_unit): (_, fn([u8; 2]) -> u16) = match bytes {
        [0, 0, ..] => {
            return Err(ConnectError::data(
                "the data starts with zero bytes, like the Schema Registry wire format. Use a \
                 Schema Registry converter",
            ));
        }
        [0xfe, 0xff, rest @ ..] => (rest, u16::from_be_bytes),
        [0xff, 0xfe, rest @ ..] => (rest, u16::from_le_bytes),
        // JSON starts with an ASCII character, so a zero byte reveals UTF-16 and its byte order.
        [0, _, ..] => (bytes, u16::from_be_bytes),
        [_, 0, ..] => (bytes, u16::from_le_bytes),
        _ => {
            let text = str::from_utf8(bytes).map_err(|error| {
                ConnectError::data(format!("byte {} is not UTF-8", error.valid_up_to()))
            })?;
            return Ok(without_mark(text).into());
        }
    };

    let units: Vec<u16> = bytes
        .as_chunks()
        .0
        .iter()
        .map(|pair| to_code_unit(*pair))
        .collect();
    String::from_utf16(&units)
        .map(Cow::Owned)
        .map_err(|_| ConnectError::data("the bytes are neither UTF-8 nor UTF-16"))
}

/// Like [`decode_text`], but allows non-UTF-8 bytes after the first value, such as the window
/// suffix of a key. `is_document` returns whether the caller can parse a string.
pub fn decode_leading_text(
    bytes: &[u8],
    is_document: impl FnOnce(&str) -> bool,
) -> Result<Cow<'_, str>> {
    decode_text(bytes).or_else(|error| {
        let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        // The appended U+FFFD makes parsing fail unless the value ends before the invalid bytes.
        let text = format!("{}\u{fffd}", without_mark(valid));
        if is_document(&text) {
            Ok(text.into())
        } else {
            Err(error)
        }
    })
}

/// Reads one JSON document into a value without a schema. Unlike `JsonConverter`, it loses nothing:
/// members keep their order, a number that neither `Int64` nor `Float64` can hold is a `Decimal`,
/// and text after the document is an error.
pub fn read_plain(bytes: &[u8]) -> Result<Value> {
    to_schemaless_value(
        &json::read(&decode_text(bytes)?, DIALECT).map_err(ConnectError::data)?,
        true,
    )
}

/// Converts JSON without a schema. With `is_exact`, long numbers become decimals, and members keep
/// their order instead of taking that of Java's `HashMap`.
fn to_schemaless_value(node: &Json<'_>, is_exact: bool) -> Result<Value> {
    Ok(match node {
        Json::Null => Value::Null,
        Json::Bool(value) => Value::Boolean(*value),
        Json::String(text) => Value::String(text.as_ref().to_owned()),
        Json::Number(text) => match text.parse() {
            Ok(number) => Value::Int64(number),
            Err(_) if is_exact && !fits_64_bits(text) => parse_decimal(text)?.into(),
            Err(_) if is_integer(text) => Value::Int64(long_value(node)?),
            Err(_) => Value::Float64(float_text(node).parse().unwrap_or_default()),
        },
        Json::Double(number) => Value::Float64(*number),
        Json::Array(items) => {
            let mut values = Vec::with_capacity(items.len());
            for item in items {
                values.push(to_schemaless_value(item, is_exact)?);
            }
            Value::Array(values)
        }
        Json::Object(members) => {
            let mut entries = Vec::with_capacity(members.len());
            for (name, member) in members {
                entries.push((name.as_ref().into(), to_schemaless_value(member, is_exact)?));
            }
            if is_exact {
                Value::Map(maps::dedup_keys(entries))
            } else {
                to_hash_ordered_map(entries)
            }
        }
    })
}

fn fits_64_bits(text: &str) -> bool {
    match text {
        _ if is_integer(text) => text.parse::<i64>().is_ok(),
        _ if text.len() <= 15 && !text.contains(['e', 'E']) => true,
        _ => text
            .parse::<f64>()
            .ok()
            .and_then(|near| ottla_java::decimal::parse(&format!("{near:e}")))
            .is_some_and(|near| Some(near) == ottla_java::decimal::parse(text)),
    }
}

fn to_hash_ordered_map(entries: maps::Entries) -> Value {
    let mut entries = maps::dedup_keys(entries);
    maps::sort_as_hash_map(&mut entries, 16);
    Value::Map(entries)
}

fn parse_decimal(text: &str) -> Result<BigDecimal> {
    ottla_java::decimal::parse(text)
        .ok_or_else(|| ConnectError::data("A number's exponent is beyond the limit of 16383."))
}

/// Converts a node to a long like Jackson: overflow wraps around, and non-numbers become zero.
pub(super) fn long_value(node: &Json<'_>) -> Result<i64> {
    match node {
        Json::Number(text) => text
            .parse()
            .or_else(|_| Ok(ottla_java::decimal::long_value(&parse_decimal(text)?))),
        _ => Ok(0),
    }
}

/// Returns the string to parse as a float. Like Java, drops the sign of negative zero.
fn float_text<'a>(node: &'a Json<'_>) -> &'a str {
    match node {
        Json::Number(text) if !text.bytes().all(|byte| matches!(byte, b'-' | b'0' | b'.')) => text,
        _ => "0",
    }
}

fn decode_base64(text: &str) -> Result<Vec<u8>> {
    let without_space = || text.bytes().filter(|byte| *byte > b' ').collect::<Vec<_>>();
    STANDARD
        .decode(text)
        .or_else(|_| STANDARD.decode(without_space()))
        .map_err(|_| ConnectError::data("the value is not Base64"))
}

pub(crate) fn size_of_value(value: &Value) -> usize {
    size_of::<Value>()
        + match value {
            Value::String(text) => text.len(),
            Value::Decimal(number) => number.as_bigint_and_scale().0.bits() as usize / 8,
            Value::Array(items) => items.iter().map(size_of_value).sum(),
            Value::Map(entries) => entries
                .iter()
                .map(|(key, value)| size_of_value(key) + size_of_value(value))
                .sum(),
            Value::Struct(fields) => fields.values().iter().map(size_of_value).sum(),
            _ => 0,
        }
}

pub struct Reader {
    replace_null_with_default: bool,
    filled_bytes: usize,
    /// Whether a mistyped JSON node was read as null, which may be invalid for a required field.
    has_made_null: bool,
}

impl Reader {
    pub fn new(replace_null_with_default: bool) -> Reader {
        Reader {
            replace_null_with_default,
            filled_bytes: 0,
            has_made_null: false,
        }
    }

    pub fn read(&mut self, schema: Option<&SchemaRef>, node: &Json<'_>) -> Result<Value> {
        let Some(schema) = schema else {
            return to_schemaless_value(node, false);
        };
        let value = self.typed(schema, node)?;
        if std::mem::take(&mut self.has_made_null) && !value.is_null() {
            validate_value(schema, &value, None)?;
        }
        Ok(value)
    }

    fn typed(&mut self, schema: &SchemaRef, node: &Json<'_>) -> Result<Value> {
        match (&schema.ty, node) {
            (_, Json::Null) => self.null_or_default(schema),
            (Type::Struct(_), Json::Object(members)) => self.read_struct(schema, members),
            (Type::Array(of), Json::Array(items)) => self.array(of, &mut items.iter()),
            (Type::Array(of), Json::Object(members)) => self.array(of, &mut members.values()),
            (Type::Map(keys, values), _) => self.map(keys, values, node),
            _ => self.read_primitive(schema, node),
        }
    }

    /// Returns the value for a JSON null. Its size counts against a limit for the record.
    fn null_or_default(&mut self, schema: &SchemaRef) -> Result<Value> {
        let value = match &schema.default {
            Some(default) if self.replace_null_with_default => default,
            _ if schema.optional => &Value::Null,
            _ => {
                return Err(ConnectError::data(format!(
                    "Invalid null value for required {} field",
                    schema.ty.name()
                )));
            }
        };
        self.filled_bytes += size_of_value(value);
        if self.filled_bytes > MAX_DEFAULT_FILL_BYTES {
            return Err(ConnectError::data(
                "The record's nulls and defaults exceed the limit of 256 MiB.",
            ));
        }
        Ok(value.clone())
    }

    /// Reads a scalar. Also handles an array or struct schema whose node has the wrong JSON type.
    fn read_primitive(&mut self, schema: &SchemaRef, node: &Json<'_>) -> Result<Value> {
        if let Some(logical) = schema.logical() {
            return logical_value(logical, schema, node);
        }

        Ok(match (&schema.ty, node) {
            (Type::Boolean, _) => Value::Boolean(matches!(node, Json::Bool(true))),
            (Type::Int8, _) => Value::Int8(long_value(node)? as i8),
            (Type::Int16, _) => Value::Int16(long_value(node)? as i16),
            (Type::Int32, _) => Value::Int32(long_value(node)? as i32),
            (Type::Int64, _) => Value::Int64(long_value(node)?),
            // JSON has no NaN or infinity, so they are written as strings. Java reads them as 0.
            (Type::Float32 | Type::Float64, Json::String(text))
                if ["NaN", "Infinity", "-Infinity"].contains(&text.as_ref()) =>
            {
                let number: f64 = text.parse().unwrap_or_default();
                if schema.ty == Type::Float32 {
                    Value::Float32(number as f32)
                } else {
                    Value::Float64(number)
                }
            }
            (Type::Float32, _) => Value::Float32(float_text(node).parse().unwrap_or_default()),
            (Type::Float64, _) => Value::Float64(float_text(node).parse().unwrap_or_default()),
            (Type::String, Json::String(text)) => text.as_ref().into(),
            (Type::Bytes, Json::String(text)) => Value::Bytes(
                decode_base64(text)
                    .map_err(|error| error.context("Invalid bytes field"))?
                    .into(),
            ),
            (Type::Array(_), _) => Value::Array(Vec::new()),
            (Type::Struct(_), _) => {
                return Err(structure_error(
                    "Structs should be encoded as JSON objects, but found",
                    node,
                ));
            }
            _ => {
                self.has_made_null = true;
                Value::Null
            }
        })
    }

    fn array(
        &mut self,
        of: &SchemaRef,
        items: &mut dyn ExactSizeIterator<Item = &Json<'_>>,
    ) -> Result<Value> {
        let mut values = Vec::with_capacity(items.len());
        for item in items {
            values.push(self.typed(of, item)?);
        }
        Ok(Value::Array(values))
    }

    fn map(&mut self, keys: &SchemaRef, values: &SchemaRef, node: &Json<'_>) -> Result<Value> {
        let mut entries = Vec::new();
        match (&keys.ty, node) {
            (Type::String, Json::Object(members)) => {
                for (name, member) in members {
                    entries.push((name.as_ref().into(), self.typed(values, member)?));
                }
            }
            (Type::String, _) => {
                return Err(structure_error(
                    "Maps with string fields should be encoded as JSON objects, but found",
                    node,
                ));
            }
            (_, Json::Array(pairs)) => {
                for pair in pairs {
                    let Json::Array(pair) = pair else {
                        return Err(structure_error(
                            "Found invalid map entry instead of array tuple:",
                            pair,
                        ));
                    };
                    let [key, value] = &pair[..] else {
                        return Err(ConnectError::data(format!(
                            "Found invalid map entry, expected length 2 but found :{}",
                            pair.len()
                        )));
                    };
                    entries.push((self.typed(keys, key)?, self.typed(values, value)?));
                }
            }
            _ => {
                return Err(structure_error(
                    "Maps with non-string fields should be encoded as JSON array of tuples, but \
                     found",
                    node,
                ));
            }
        }

        Ok(to_hash_ordered_map(entries))
    }

    fn read_struct(&mut self, schema: &SchemaRef, members: &Members<'_>) -> Result<Value> {
        let fields = schema.fields();
        // If the members match the fields by position, no lookup table is needed.
        let is_in_order = fields.len() == members.len()
            && fields
                .iter()
                .zip(members.iter())
                .all(|(field, (name, _))| field.name == *name);
        let by_name: Option<HashMap<&str, &Json<'_>>> = (!is_in_order).then(|| {
            members
                .iter()
                .map(|(name, member)| (name.as_ref(), member))
                .collect()
        });
        let mut values = Vec::with_capacity(fields.len());

        for (index, field) in fields.iter().enumerate() {
            let node = match &by_name {
                Some(by_name) => by_name
                    .get(field.name.as_str())
                    .copied()
                    .unwrap_or(&Json::Null),
                None => &members[index].1,
            };
            values.push(
                self.typed(&field.schema, node)
                    .map_err(|error| add_field_context(&error, &field.name))?,
            );
        }

        Ok(Struct::new(schema.clone(), values).into())
    }
}

fn logical_value(logical: Logical, schema: &SchemaRef, node: &Json<'_>) -> Result<Value> {
    let wrong = |wanted| {
        structure_error(
            &format!(
                "Invalid type for {logical:?}, underlying representation should be {wanted} but was"
            ),
            node,
        )
    };

    match (logical, node) {
        (Logical::Decimal, Json::Number(text)) => parse_decimal(text).map(Value::from),
        (Logical::Decimal, Json::String(text)) => {
            let number = decode_base64(text).and_then(|bytes| decimal::from_bytes(schema, &bytes));
            number
                .map(Value::from)
                .map_err(|error| error.context("Invalid bytes for Decimal field"))
        }
        (Logical::Decimal, _) => Err(wrong("numeric or bytes")),
        (Logical::Timestamp, Json::Number(text)) if is_integer(text) => {
            long_value(node).map(Value::Timestamp)
        }
        (Logical::Timestamp, _) => Err(wrong("integral")),
        (Logical::Date, Json::Number(text)) => {
            text.parse().map(Value::Date).map_err(|_| wrong("integer"))
        }
        (Logical::Time, Json::Number(text)) => match text.parse::<i32>() {
            Ok(ms) if (0..=DAY_MS).contains(&ms.into()) => Ok(Value::Time(ms)),
            Ok(_) => Err(ConnectError::data(
                "Time values must use number of milliseconds greater than 0 and less than 86400000",
            )),
            Err(_) => Err(wrong("integer")),
        },
        _ => Err(wrong("integer")),
    }
}

#[cold]
fn structure_error(message: &str, node: &Json<'_>) -> ConnectError {
    let kind = match node {
        Json::Null => "NULL",
        Json::Bool(_) => "BOOLEAN",
        Json::Number(_) | Json::Double(_) => "NUMBER",
        Json::String(_) => "STRING",
        Json::Array(_) => "ARRAY",
        Json::Object(_) => "OBJECT",
    };
    ConnectError::data(format!("{message} {kind}"))
}
