//! Helpers shared by transforms: config keys, type requirements, and rebuilding structs and maps.
//!
//! Source: `Requirements`, `SchemaUtil`.

use std::collections::HashSet;

use ottla_connect_api::{
    Config, ConfigKey, ConfigType, ConnectError, Data, Field, Origin, Record, Result,
};
use ottla_connect_api::{Schema, SchemaRef, Struct, Transformation, Value};
use ottla_data::maps::{self, Entries};
use ottla_data::validation::{java_class, validate_value};

pub(crate) const REPLACE_NULL: ConfigKey = ConfigKey::new(
    "replace.null.with.default",
    ConfigType::Boolean,
    "Whether a null becomes the default of its field.",
)
.default("true");

/// How a transform treats a null whose field has a default.
#[derive(Clone, Copy)]
pub(crate) enum NullHandling {
    Kept,
    Replaced,
}

impl NullHandling {
    pub(crate) fn from_config(config: &Config) -> NullHandling {
        if config.boolean("replace.null.with.default") {
            NullHandling::Replaced
        } else {
            NullHandling::Kept
        }
    }

    pub(crate) fn value(self, field: &Field, value: Value) -> Value {
        match (self, &field.schema.default) {
            (NullHandling::Replaced, Some(default)) if value.is_null() => default.clone(),
            _ => value,
        }
    }

    pub(crate) fn values(self, fields: Struct) -> Vec<Value> {
        let schema = fields.schema().clone();
        fields
            .into_values()
            .into_iter()
            .zip(schema.fields())
            .map(|(value, field)| self.value(field, value))
            .collect()
    }
}

/// Whether a transform applies to the key (`$Key`) or the value (`$Value`).
#[derive(Clone, Copy)]
pub(crate) enum Side {
    Key,
    Value,
}

pub(crate) trait SideTransform: Send {
    /// `data` is the key or value, which has been moved out of `record`.
    fn apply(&mut self, data: Data, record: &mut Record, origin: Option<&Origin>) -> Result<Data>;
}

pub(crate) struct KeyOrValueTransform(pub(crate) Side, pub(crate) Box<dyn SideTransform>);

impl Transformation for KeyOrValueTransform {
    fn apply(&mut self, mut record: Record, origin: Option<&Origin>) -> Result<Option<Record>> {
        let Self(side, transform) = self;
        match side {
            Side::Key => {
                record.key =
                    transform.apply(std::mem::take(&mut record.key), &mut record, origin)?
            }
            Side::Value => {
                record.value =
                    transform.apply(std::mem::take(&mut record.value), &mut record, origin)?
            }
        }
        Ok(Some(record))
    }
}

pub(crate) fn require_map(value: Value, purpose: &str) -> Result<Entries> {
    if let Value::Map(entries) = value {
        Ok(entries)
    } else {
        Err(not_a_map(&value, purpose))
    }
}

pub(crate) fn not_a_map(value: &Value, purpose: &str) -> ConnectError {
    ConnectError::data(format!(
        "Only Map objects supported in absence of schema for [{purpose}], found: {}",
        java_class(value)
    ))
}

pub(crate) fn require_struct(value: Value, purpose: &str) -> Result<Struct> {
    if let Value::Struct(fields) = value {
        Ok(fields)
    } else {
        Err(not_a_struct(&value, purpose))
    }
}

pub(crate) fn not_a_struct(value: &Value, purpose: &str) -> ConnectError {
    ConnectError::data(format!(
        "Only Struct objects supported for [{purpose}], found: {}",
        java_class(value)
    ))
}

/// Edits a schemaless map, ordering its entries as Java's copy of the map would.
pub(crate) fn change_map(
    value: Value,
    purpose: &str,
    change: &mut dyn FnMut(&mut Entries) -> Result<()>,
) -> Result<Data> {
    let mut entries = require_map(value, purpose)?;
    let capacity = maps::hash_map_copy_capacity(entries.len());
    change(&mut entries)?;
    maps::sort_as_hash_map(&mut entries, capacity);
    Ok(Data::schemaless(Value::Map(entries)))
}

/// Returns the value of a key. A key that is absent is added with null, as Java's transforms do.
pub(crate) fn get_or_insert_null<'a>(entries: &'a mut Entries, name: &str) -> &'a mut Value {
    let index = entries
        .iter()
        .position(|(key, _)| key.as_str() == Some(name))
        .unwrap_or_else(|| {
            entries.push((name.into(), Value::Null));
            entries.len() - 1
        });
    &mut entries[index].1
}

/// Copies the name, version, doc and parameters of `source` to `schema`.
pub(crate) fn copy_schema_basics(source: &Schema, mut schema: Schema) -> Schema {
    schema.name = source.name.clone();
    schema.version = source.version;
    schema.doc = source.doc.clone();
    schema.parameters = source.parameters.clone();
    schema
}

/// Builds a non-optional struct schema. Fails on an empty or duplicate field name.
pub(crate) fn struct_schema(fields: Vec<Field>) -> Result<Schema> {
    let mut names = HashSet::new();
    match fields
        .iter()
        .map(|field| field.name.as_str())
        .find(|name| name.is_empty() || !names.insert(*name))
    {
        Some("") => Err(ConnectError::data("fieldName cannot be null.")),
        Some(name) => Err(ConnectError::data(format!(
            "Cannot create field because of field name duplication {}",
            name.escape_debug()
        ))),
        None => Ok(Schema::structure(fields)),
    }
}

/// Builds a struct. Only nulls are validated, because other values already match their schema.
pub(crate) fn struct_data(schema: &SchemaRef, values: Vec<Value>) -> Result<Data> {
    for (field, value) in schema
        .fields()
        .iter()
        .zip(&values)
        .filter(|(_, value)| value.is_null())
    {
        validate_value(&field.schema, value, Some(&field.name))?;
    }
    Ok(Data::new(
        schema.clone(),
        Struct::new(schema.clone(), values),
    ))
}

pub(crate) fn invalid_config(config: &Config, key: &str, reason: &str) -> ConnectError {
    ConnectError::config(format!(
        "Invalid value [{}] for configuration {key}: {reason}",
        config.list(key).join(", ")
    ))
}

/// Returns a list of names without repeats. As in Java, a name may not be empty.
pub(crate) fn parse_name_list(
    config: &Config,
    key: &str,
    may_be_empty: bool,
) -> Result<Vec<String>> {
    let list = config.list(key);
    if list.is_empty() && !may_be_empty {
        return Err(ConnectError::config(format!(
            "Configuration '{key}' must not be empty. Valid values include: any non-empty value"
        )));
    }
    if list.iter().any(String::is_empty) {
        return Err(ConnectError::config(format!(
            "Configuration '{key}' values must not be empty."
        )));
    }
    let mut seen = HashSet::new();
    Ok(list
        .iter()
        .filter(|name| seen.insert(*name))
        .cloned()
        .collect())
}

/// Returns a possibly empty string setting, or `None` if the key is absent.
pub(crate) fn optional_string<'a>(config: &'a Config, key: &str) -> Option<&'a str> {
    config.is_set(key).then(|| config.string(key))
}

pub(crate) fn non_empty(text: &str) -> Result<(), String> {
    if text.is_empty() {
        Err("String must be non-empty".to_owned())
    } else {
        Ok(())
    }
}

/// Splits at colons as Java's `split` does, which drops empty parts at the end.
pub(crate) fn split_pair(text: &str) -> Vec<&str> {
    text.trim_end_matches(':').split(':').collect()
}
