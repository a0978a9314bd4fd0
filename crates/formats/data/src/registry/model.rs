//! Code shared by Avro, Protobuf and JSON Schema: the codec trait, limits, and the coercion of a
//! value to a registered schema, which may differ from its own.

use std::borrow::Cow;
use std::fmt::Write;

use indexmap::IndexMap;

use super::options::Options;
use crate::json::size_of_value;
use crate::{
    Bytes, ConnectError, Data, Logical, Result, Schema, SchemaRef, Struct, Type, Value, decimal,
};

pub(super) const MAX_DEPTH: usize = 64;
/// The maximum number of types in a schema. A named type counts once per use.
const MAX_TYPES: usize = 200_000;
/// The maximum number of types in a Protobuf schema. It equals the registry's limit.
const MAX_PROTOBUF_TYPES: usize = 500_000;

/// A callback that receives a one-line warning for the user.
pub type WarnFn<'a> = &'a dyn Fn(&str);

/// Reads and writes record payloads for one registered schema, excluding the schema id prefix.
pub trait ValueCodec: Send + Sync {
    /// Returns `None` if the schema allows every value.
    fn schema(&self) -> Option<&SchemaRef>;

    /// Reads a record and warns about data that is lost. Each warning is reported only once.
    fn read(&self, bytes: Bytes, tell: WarnFn<'_>) -> Result<Data>;

    /// Writes a record and warns about values that readers may decode differently.
    fn write(&self, value: &Value, out: &mut Vec<u8>, tell: WarnFn<'_>) -> Result<()>;

    /// Returns whether a null in the field at `path` is read back as zero or empty.
    fn loses_null(&self, _path: &[&str]) -> bool {
        false
    }
}

/// Limits the types or values created from an input, because a few bytes can expand to many.
pub(super) struct ExpansionBudget(usize);

impl ExpansionBudget {
    pub(super) fn new_for_schema() -> ExpansionBudget {
        ExpansionBudget(MAX_TYPES)
    }

    pub(super) fn new_for_protobuf() -> ExpansionBudget {
        ExpansionBudget(MAX_PROTOBUF_TYPES)
    }

    pub(super) fn from_record_size(bytes: usize) -> ExpansionBudget {
        ExpansionBudget(bytes.saturating_mul(4).saturating_add(1_000_000))
    }

    pub(super) fn spend(&mut self, count: usize) -> Result<()> {
        let rest = self.0.checked_sub(count);
        self.0 = rest.unwrap_or(0);
        rest.map(drop)
            .ok_or_else(|| ConnectError::data("the input expands to too many types or values"))
    }

    /// Clones a default and charges it to the budget, because one record may need many copies.
    pub(super) fn copy(&mut self, default: &Value) -> Result<Value> {
        self.spend((size_of_value(default) - size_of::<Value>()) / 64)
            .map(|()| default.clone())
    }
}

pub(super) fn increment_depth(depth: usize) -> Result<usize> {
    if depth < MAX_DEPTH {
        Ok(depth + 1)
    } else {
        Err(ConnectError::data(format!(
            "the input nests deeper than {MAX_DEPTH} levels"
        )))
    }
}

pub(super) fn type_mismatch(value: &Value, schema: &Schema) -> ConnectError {
    let found = match value {
        Value::Null => "null",
        Value::Boolean(_) => "a boolean",
        Value::Int8(_) | Value::Int16(_) | Value::Int32(_) | Value::Int64(_) => "this integer",
        Value::Float32(_) | Value::Float64(_) => "this floating-point number",
        Value::String(_) => "this string",
        Value::Bytes(_) => "these bytes",
        Value::Array(_) => "an array",
        Value::Map(_) => "a map",
        Value::Struct(_) => "a struct",
        Value::Decimal(_) => "this decimal",
        Value::Date(_) | Value::Time(_) | Value::Timestamp(_) => "this time",
    };
    ConnectError::data(format!(
        "the type {} cannot hold {found}",
        schema.name.as_deref().unwrap_or(schema.ty.name())
    ))
}

pub(super) fn from_integer(number: i64, schema: &Schema) -> Result<Value> {
    let value = match (&schema.ty, schema.logical()) {
        (_, Some(Logical::Date)) => number.try_into().ok().map(Value::Date),
        (_, Some(Logical::Time)) => number.try_into().ok().map(Value::Time),
        (_, Some(Logical::Timestamp)) => Some(Value::Timestamp(number)),
        (Type::Int8, _) => number.try_into().ok().map(Value::Int8),
        (Type::Int16, _) => number.try_into().ok().map(Value::Int16),
        (Type::Int32, _) => number.try_into().ok().map(Value::Int32),
        _ => Some(Value::Int64(number)),
    };
    value.ok_or_else(|| type_mismatch(&Value::Int64(number), schema))
}

/// Converts a value to an integer, if it fits the schema's range and logical type.
pub(super) fn to_integer(value: &Value, schema: &Schema) -> Result<i64> {
    let number = match (value, schema.logical()) {
        (Value::Date(number), None | Some(Logical::Date))
        | (Value::Time(number), None | Some(Logical::Time)) => Some(i64::from(*number)),
        (Value::Timestamp(number), None | Some(Logical::Timestamp)) => Some(*number),
        _ => value.as_i64(),
    };
    let number = number.ok_or_else(|| type_mismatch(value, schema))?;
    from_integer(number, schema).map(|_| number)
}

/// Converts a value to a double. Fails if the schema's type cannot represent it exactly.
pub(super) fn to_double(value: &Value, schema: &Schema) -> Result<f64> {
    let number = match *value {
        Value::Float32(number) => Some(number.into()),
        Value::Float64(number) => Some(number),
        _ => value
            .as_i64()
            .filter(|number| number.unsigned_abs() <= 1 << 53)
            .map(|number| number as f64),
    };
    let fits = |number: &f64| {
        schema.ty != Type::Float32 || number.is_nan() || f64::from(*number as f32) == *number
    };
    number
        .filter(fits)
        .ok_or_else(|| type_mismatch(value, schema))
}

pub(super) fn from_bytes(bytes: Bytes, schema: &Schema) -> Result<Value> {
    match schema.logical() {
        Some(Logical::Decimal) => decimal::from_bytes(schema, &bytes).map(Value::from),
        _ => Ok(Value::Bytes(bytes)),
    }
}

/// Converts a value to bytes. Fails if a decimal would need rounding.
pub(super) fn to_bytes<'a>(value: &'a Value, schema: &Schema) -> Result<Cow<'a, [u8]>> {
    match (value, schema.logical()) {
        (Value::Bytes(bytes), None) => Ok(Cow::Borrowed(bytes)),
        (Value::Decimal(number), Some(Logical::Decimal)) => {
            decimal::to_bytes(schema, number).map(Cow::Owned)
        }
        _ => Err(type_mismatch(value, schema)),
    }
}

/// Returns a struct's field names and values, replacing nulls with defaults.
/// With `keeps_nulls`, an optional field keeps its null.
pub(super) fn field_values(
    fields: &Struct,
    options: Options,
) -> impl Iterator<Item = (&str, &Value)> {
    fields
        .schema()
        .fields()
        .iter()
        .zip(fields.values())
        .map(move |(field, value)| {
            let default = field
                .schema
                .default
                .as_ref()
                .filter(|_| value.is_null() && !(options.keeps_nulls && field.schema.optional));
            (field.name.as_str(), default.unwrap_or(value))
        })
}

/// If the value is a struct that represents a union, returns its non-null member.
/// If all members are null, returns an empty name and null.
pub(super) fn union_member(value: &Value) -> Option<(&str, &Value)> {
    let Value::Struct(fields) = value else {
        return None;
    };
    let set = fields
        .schema()
        .fields()
        .iter()
        .zip(fields.values())
        .find(|(_, value)| !value.is_null());
    is_union(fields.schema()).then(|| {
        set.map_or(("", &Value::Null), |(field, value)| {
            (field.name.as_str(), value)
        })
    })
}

pub(super) fn is_union(schema: &Schema) -> bool {
    let format = schema
        .name
        .as_deref()
        .and_then(|name| name.strip_prefix("io.confluent.connect."));
    format.is_some_and(|name| {
        name == "avro.Union" || name == "json.OneOf" || name.starts_with("protobuf.Union")
    })
}

pub(super) fn is_oneof(schema: &Schema) -> bool {
    schema
        .name
        .as_deref()
        .is_some_and(|name| name.starts_with("io.confluent.connect.protobuf.Union."))
}

/// Returns the members of a struct or map in the registered schema's field order. A member with no
/// matching field is an error, because it would be lost.
pub(super) fn align_fields<'a, T>(
    value: &'a Value,
    schema: &Schema,
    fields: &IndexMap<String, T>,
    options: Options,
) -> Result<Vec<Option<&'a Value>>> {
    let mut slots = vec![None; fields.len()];
    let scrubs_names =
        options.scrubs_names || matches!(value, Value::Struct(own) if is_union(own.schema()));
    let mut place = |index: usize, name: &str, member: &'a Value| {
        let slot = match fields.get_index(index) {
            Some((known, _)) if known == name => Some(index),
            _ => fields
                .get_index_of(name)
                .or_else(|| scrubs_names.then(|| find_scrubbed(fields, name))?),
        };

        match slot {
            Some(slot) => slots[slot] = Some(member),
            None if member.is_null() => {}
            None => {
                return Err(ConnectError::data(format!(
                    "the registered schema has no field {name}"
                )));
            }
        }

        Ok(())
    };

    match value {
        Value::Struct(own) => field_values(own, options)
            .enumerate()
            .try_for_each(|(index, (name, member))| place(index, name, member))?,
        Value::Map(entries) => {
            for (index, (key, member)) in entries.iter().enumerate() {
                place(
                    index,
                    key.as_str().ok_or_else(|| type_mismatch(value, schema))?,
                    member,
                )?;
            }
        }
        _ => return Err(type_mismatch(value, schema)),
    }

    Ok(slots)
}

/// Finds a field by its scrubbed name. Only Protobuf puts a letter before a leading underscore.
pub(super) fn find_scrubbed<T>(fields: &IndexMap<String, T>, name: &str) -> Option<usize> {
    let scrubbed = scrub_name(name);
    fields
        .get_index_of(&scrubbed)
        .or_else(|| fields.get_index_of(&format!("x{scrubbed}")))
}

/// Replaces each invalid byte in a name with `_` and its code, as Confluent does.
pub(super) fn scrub_name(name: &str) -> String {
    let mut valid = String::from(if name.starts_with(|first: char| first.is_ascii_digit()) {
        "x"
    } else {
        ""
    });
    for byte in name.bytes() {
        match byte {
            b' ' | b'.' | b'-' | b'*' | b'_' => valid.push('_'),
            _ if byte.is_ascii_alphanumeric() => valid.push(byte.into()),
            _ => drop(write!(valid, "_{byte:02X}")),
        }
    }
    valid
}

/// Returns the name as a valid Avro or Protobuf identifier.
pub(super) fn to_identifier(name: &str, options: Options) -> Result<String> {
    let valid = scrub_name(name);
    if !name.is_empty() && (options.scrubs_names || valid == name) {
        return Ok(valid);
    }
    Err(ConnectError::failed(format!(
        "{name:?} is not a valid name in this format; rename it, or set the converter's \
         scrub.invalid.names"
    )))
}

/// Returns the symbols and their mapped values, for a string schema that represents an enum.
pub(super) fn enum_symbols<'a>(
    schema: &'a Schema,
    parameter: &'a str,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    schema.parameters.iter().filter_map(move |(key, value)| {
        Some((
            key.strip_prefix(parameter)?.strip_prefix('.')?,
            value.as_str(),
        ))
    })
}

/// Returns whether this key schema is valid for a JSON object or an Avro map.
pub(super) fn is_plain_key(key: &Schema) -> bool {
    key.ty == Type::String && !key.optional
}

/// Builds a map from decoded entries. For duplicate keys, the last entry wins.
pub(super) fn map_from_entries(entries: Vec<(Value, Value)>) -> Value {
    if entries.len() < 2 {
        return Value::Map(entries);
    }
    let key_text = |key: &Value| {
        key.as_str()
            .map_or_else(|| format!("\0{key:?}"), str::to_owned)
    };
    Value::Map(
        entries
            .into_iter()
            .map(|entry| (key_text(&entry.0), entry))
            .collect::<IndexMap<_, _>>()
            .into_values()
            .collect(),
    )
}
