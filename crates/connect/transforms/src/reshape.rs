//! The transforms `HoistField`, `ReplaceField`, `SetSchemaMetadata` and `ValueToKey`.

use std::collections::{HashMap, HashSet};

use ottla_connect_api::{
    Config, ConfigKey, ConfigType, ConnectError, Data, Field, Importance, Origin, Record, Result,
};
use ottla_connect_api::{Schema, SchemaRef, Transformation, Value};
use ottla_connect_converters::schema_cache::SchemaCache;
use ottla_data::maps;

use crate::common::{self, NullHandling, REPLACE_NULL, SideTransform};
use crate::field_path::{self, SYNTAX_VERSION};

pub(crate) const HOIST_KEYS: &[ConfigKey] = &[ConfigKey::new(
    "field",
    ConfigType::String,
    "The one field of the new struct or map.",
)
.required()
.importance(Importance::Medium)];

pub(crate) struct HoistField {
    field: String,
    schemas: SchemaCache<SchemaRef>,
}

impl HoistField {
    pub(crate) fn new(config: &Config) -> Result<HoistField> {
        Ok(HoistField {
            field: config.string("field").to_owned(),
            schemas: SchemaCache::default(),
        })
    }
}

impl SideTransform for HoistField {
    fn apply(&mut self, data: Data, _: &mut Record, _: Option<&Origin>) -> Result<Data> {
        let Some(inner) = data.schema else {
            return Ok(Data::schemaless(Value::Map(vec![(
                self.field.as_str().into(),
                data.value,
            )])));
        };
        let schema = self.schemas.get(&inner, || {
            Ok(common::struct_schema(vec![Field::new(&self.field, inner.clone())])?.into())
        })?;
        common::struct_data(schema, vec![data.value])
    }
}

pub(crate) const REPLACE_KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        "exclude",
        ConfigType::List,
        "The fields to drop, even if they are included.",
    )
    .default(""),
    ConfigKey::new(
        "include",
        ConfigType::List,
        "The fields to keep. If it is empty, all are kept.",
    )
    .default(""),
    ConfigKey::new("renames", ConfigType::List, "Pairs of the form old:new.").default(""),
    REPLACE_NULL,
];

struct FieldSelection {
    exclude: HashSet<String>,
    include: HashSet<String>,
    renames: HashMap<String, String>,
}

impl FieldSelection {
    /// Returns the new name of a field, unless it is dropped.
    fn name<'a>(&'a self, field: &'a str) -> Option<&'a str> {
        let is_kept = !self.exclude.contains(field)
            && (self.include.is_empty() || self.include.contains(field));
        is_kept.then(|| self.renames.get(field).map_or(field, String::as_str))
    }
}

pub(crate) struct ReplaceField {
    choice: FieldSelection,
    nulls: NullHandling,
    /// The output schema, and the input index of each of its fields.
    schemas: SchemaCache<(SchemaRef, Vec<usize>)>,
}

impl ReplaceField {
    pub(crate) fn new(config: &Config) -> Result<ReplaceField> {
        let rename = |mapping: &String| match common::split_pair(mapping)[..] {
            [old, new] => Ok((old.to_owned(), new.to_owned())),
            _ => Err(common::invalid_config(
                config,
                "renames",
                &format!("Invalid rename mapping: {mapping}"),
            )),
        };

        let set = |key| common::parse_name_list(config, key, true).map(HashSet::from_iter);
        let renames = config
            .list("renames")
            .iter()
            .map(rename)
            .collect::<Result<_>>()?;
        let choice = FieldSelection {
            exclude: set("exclude")?,
            include: set("include")?,
            renames,
        };
        Ok(ReplaceField {
            choice,
            nulls: NullHandling::from_config(config),
            schemas: SchemaCache::default(),
        })
    }
}

impl SideTransform for ReplaceField {
    fn apply(&mut self, data: Data, _: &mut Record, _: Option<&Origin>) -> Result<Data> {
        const PURPOSE: &str = "field replacement";

        if data.value.is_null() {
            return Ok(data);
        }

        if data.schema.is_none() {
            let entries = common::require_map(data.value, PURPOSE)?;
            let capacity = entries.len();
            let kept = entries.into_iter().filter_map(|(key, value)| {
                Some((self.choice.name(&key.to_string())?.into(), value))
            });
            let mut entries = maps::dedup_keys(kept.collect());
            maps::sort_as_hash_map(&mut entries, capacity);
            return Ok(Data::schemaless(Value::Map(entries)));
        }

        let fields = common::require_struct(data.value, PURPOSE)?;
        let (schema, indexes) = self.schemas.get(fields.schema(), || {
            let kept = |(index, field): (usize, &Field)| {
                Some((
                    Field::new(self.choice.name(&field.name)?, field.schema.clone()),
                    index,
                ))
            };
            let (kept, indexes) = fields
                .schema()
                .fields()
                .iter()
                .enumerate()
                .filter_map(kept)
                .unzip();

            Ok((
                common::copy_schema_basics(fields.schema(), common::struct_schema(kept)?).into(),
                indexes,
            ))
        })?;

        let mut values = self.nulls.values(fields);
        common::struct_data(
            schema,
            indexes
                .iter()
                .map(|index| std::mem::take(&mut values[*index]))
                .collect(),
        )
    }
}

pub(crate) const METADATA_KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        "schema.name",
        ConfigType::String,
        "The new name of the schema.",
    )
    .importance(Importance::High),
    ConfigKey::new(
        "schema.version",
        ConfigType::Int,
        "The new version of the schema.",
    )
    .importance(Importance::High),
    REPLACE_NULL,
];

/// Differs: Java fails on a schema that is not a struct.
pub(crate) struct SetSchemaMetadata {
    name: Option<String>,
    version: Option<i32>,
    nulls: NullHandling,
    schemas: SchemaCache<SchemaRef>,
}

impl SetSchemaMetadata {
    pub(crate) fn new(config: &Config) -> Result<SetSchemaMetadata> {
        let name = common::optional_string(config, "schema.name").map(str::to_owned);
        let version = config
            .optional_integer("schema.version")
            .map(|version| version as i32);
        if name.is_none() && version.is_none() {
            return Err(ConnectError::config(
                "Neither schema name nor version configured",
            ));
        }
        Ok(SetSchemaMetadata {
            name,
            version,
            nulls: NullHandling::from_config(config),
            schemas: SchemaCache::default(),
        })
    }
}

impl SideTransform for SetSchemaMetadata {
    fn apply(&mut self, data: Data, _: &mut Record, _: Option<&Origin>) -> Result<Data> {
        let source = match &data.value {
            Value::Struct(fields) if data.schema.is_some() => fields.schema(),
            Value::Null if data.schema.is_none() => return Ok(data),
            _ => data.schema.as_ref().ok_or_else(|| {
                ConnectError::data("Schema required for [updating schema metadata]")
            })?,
        };
        let schema = self.schemas.get(source, || {
            let mut schema = Schema::clone(source);
            schema.name = self.name.clone().or(schema.name);
            schema.version = self.version.or(schema.version);
            Ok(schema.into())
        })?;
        match data.value {
            Value::Struct(fields) => common::struct_data(schema, self.nulls.values(fields)),
            value => Ok(Data::new(schema.clone(), value)),
        }
    }
}

pub(crate) const VALUE_TO_KEY_CONFIG: &[ConfigKey] = &[
    ConfigKey::new(
        "fields",
        ConfigType::List,
        "The fields of the value that make the key.",
    )
    .required(),
    REPLACE_NULL,
    SYNTAX_VERSION,
];

pub(crate) struct ValueToKey {
    /// Each field's name in the key, and its path in the value.
    fields: Vec<(String, Vec<String>)>,
    nulls: NullHandling,
    /// The key schema, and each key field's index path within the value.
    schemas: SchemaCache<(SchemaRef, Vec<Vec<usize>>)>,
}

impl ValueToKey {
    pub(crate) fn new(config: &Config) -> Result<ValueToKey> {
        let with_path = |name: String| field_path::parse(config, &name).map(|path| (name, path));
        let fields = common::parse_name_list(config, "fields", false)?
            .into_iter()
            .map(with_path)
            .collect::<Result<_>>()?;
        Ok(ValueToKey {
            fields,
            nulls: NullHandling::from_config(config),
            schemas: SchemaCache::default(),
        })
    }
}

impl Transformation for ValueToKey {
    fn apply(&mut self, mut record: Record, _: Option<&Origin>) -> Result<Option<Record>> {
        const PURPOSE: &str = "copying fields from value to key";

        record.key = match (&record.value.schema, &record.value.value) {
            (None, map @ Value::Map(_)) => {
                let mut entries = Vec::with_capacity(self.fields.len());
                for (name, path) in &self.fields {
                    entries.push((name.as_str().into(), value_in_maps(map, path)?));
                }
                maps::sort_as_hash_map(&mut entries, self.fields.len());
                Data::schemaless(Value::Map(entries))
            }
            (None, other) => return Err(common::not_a_map(other, PURPOSE)),
            (Some(_), value @ Value::Struct(fields)) => {
                let (schema, index_paths) = self.schemas.get(fields.schema(), || {
                    key_schema(fields.schema(), &self.fields)
                })?;
                common::struct_data(
                    schema,
                    index_paths
                        .iter()
                        .map(|indexes| value_in_structs(value, indexes, self.nulls))
                        .collect(),
                )?
            }
            (Some(_), other) => return Err(common::not_a_struct(other, PURPOSE)),
        };

        Ok(Some(record))
    }
}

/// Returns the key's schema and, for each of its fields, the field indexes that lead to it in
/// `source`.
fn key_schema(
    source: &SchemaRef,
    paths: &[(String, Vec<String>)],
) -> Result<(SchemaRef, Vec<Vec<usize>>)> {
    let mut fields = Vec::new();
    let mut index_paths = Vec::new();
    for (name, path) in paths {
        let mut schema = source;
        let mut indexes = Vec::new();
        for step in path {
            let index = schema
                .index_of(step)
                .ok_or_else(|| ConnectError::data(format!("Field does not exist: {name}")))?;
            schema = &schema.fields()[index].schema;
            indexes.push(index);
        }
        fields.push(Field::new(name, schema.clone()));
        index_paths.push(indexes);
    }
    Ok((Schema::structure(fields).into(), index_paths))
}

fn value_in_maps(mut value: &Value, path: &[String]) -> Result<Value> {
    for step in path {
        if !matches!(value, Value::Map(_) | Value::Null) {
            return Err(common::not_a_map(value, "nested field access"));
        }
        let Some(inner) = value.get(step) else {
            return Ok(Value::Null);
        };
        value = inner;
    }
    Ok(value.clone())
}

/// `nulls` applies only to the leaf. Null parent structs are always replaced by their default.
fn value_in_structs(value: &Value, indexes: &[usize], nulls: NullHandling) -> Value {
    let (Value::Struct(fields), [index, rest @ ..]) = (value, indexes) else {
        return Value::Null;
    };
    let Some((field, inner)) = fields
        .schema()
        .fields()
        .get(*index)
        .zip(fields.values().get(*index))
    else {
        return Value::Null;
    };

    if rest.is_empty() {
        return nulls.value(field, inner.clone());
    }

    let parent = field
        .schema
        .default
        .as_ref()
        .filter(|_| inner.is_null())
        .unwrap_or(inner);
    value_in_structs(parent, rest, nulls)
}
