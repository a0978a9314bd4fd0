//! `Flatten` moves the fields of nested structs or maps to the top, under joined names.

use ottla_connect_api::{
    Config, ConfigKey, ConfigType, ConnectError, Data, Field, Origin, Record, Result,
};
use ottla_connect_api::{Schema, SchemaRef, Struct, Type, Value};
use ottla_connect_converters::schema_cache::SchemaCache;
use ottla_data::maps::{self, Entries};
use ottla_data::validation::java_class;

use crate::common::{self, NullHandling, SideTransform};

pub(crate) const KEYS: &[ConfigKey] =
    &[ConfigKey::new("delimiter", ConfigType::String, "What joins the names.").default(".")];

const PURPOSE: &str = "flattening";
/// Limits the total size of flattened names, as a parent's name is repeated for each child.
const MAX_NAME_BYTES: usize = 64 << 20;

pub(crate) struct Flatten {
    delimiter: String,
    schemas: SchemaCache<SchemaRef>,
}

impl Flatten {
    pub(crate) fn new(config: &Config) -> Result<Flatten> {
        Ok(Flatten {
            delimiter: config.string("delimiter").to_owned(),
            schemas: SchemaCache::default(),
        })
    }
}

impl SideTransform for Flatten {
    fn apply(&mut self, data: Data, _: &mut Record, _: Option<&Origin>) -> Result<Data> {
        let mut names = FlatNameBuilder {
            delimiter: &self.delimiter,
            bytes: 0,
        };
        if data.value.is_null() {
            return Ok(data);
        }

        if data.schema.is_none() {
            let mut flat = Vec::new();
            names.entries(common::require_map(data.value, PURPOSE)?, "", &mut flat)?;
            return Ok(Data::schemaless(Value::Map(maps::dedup_keys(flat))));
        }

        let fields = common::require_struct(data.value, PURPOSE)?;
        let source = fields.schema().clone();
        let schema = self.schemas.get(&source, || {
            let mut flat = Vec::new();
            names.fields(
                &source,
                "",
                source.optional,
                source.default.as_ref(),
                &mut flat,
            )?;
            Ok(common::copy_schema_basics(&source, common::struct_schema(flat)?).into())
        })?;

        let mut values = Vec::with_capacity(schema.fields().len());
        collect_leaf_values(&source, fields.into(), &mut values);
        Ok(Data::new(
            schema.clone(),
            Struct::new(schema.clone(), values),
        ))
    }
}

struct FlatNameBuilder<'a> {
    delimiter: &'a str,
    bytes: usize,
}

impl FlatNameBuilder<'_> {
    fn join(&mut self, prefix: &str, name: &str) -> Result<String> {
        self.bytes += prefix.len() + name.len();
        if self.bytes > MAX_NAME_BYTES {
            return Err(ConnectError::data(
                "The names of the flattened record exceed the limit of 64 MiB.",
            ));
        }
        Ok(if prefix.is_empty() {
            name.to_owned()
        } else {
            [prefix, self.delimiter, name].concat()
        })
    }

    /// Flattens a schemaless map, appending its leaves to `flat`.
    fn entries(&mut self, entries: Entries, prefix: &str, flat: &mut Entries) -> Result<()> {
        for (key, value) in entries {
            let name = self.join(prefix, &key.to_string())?;
            match value {
                Value::Map(inner) => self.entries(inner, &name, flat)?,
                Value::Struct(_) => {
                    return Err(unsupported(
                        &format!("class {}", java_class(&value)),
                        "without",
                        &name,
                    ));
                }
                _ => flat.push((name.into(), value)),
            }
        }
        Ok(())
    }

    /// Flattens the schema. Fields inherit optionality and defaults from enclosing structs.
    fn fields(
        &mut self,
        schema: &Schema,
        prefix: &str,
        optional: bool,
        default: Option<&Value>,
        flat: &mut Vec<Field>,
    ) -> Result<()> {
        for (index, field) in schema.fields().iter().enumerate() {
            let name = self.join(prefix, &field.name)?;
            let optional = optional || field.schema.optional;
            let inherited = if let Some(Value::Struct(outer)) = default {
                outer.values().get(index)
            } else {
                None
            };
            let default = field
                .schema
                .default
                .as_ref()
                .or(inherited)
                .filter(|default| !default.is_null());

            match field.schema.ty {
                Type::Struct(_) => self.fields(&field.schema, &name, optional, default, flat)?,
                Type::Map(..) => return Err(unsupported("MAP", "with", &name)),
                _ => {
                    let mut leaf = Schema::clone(&field.schema).with_optional(optional);
                    leaf.default = default.cloned();
                    flat.push(Field::new(name, leaf));
                }
            }
        }

        Ok(())
    }
}

fn unsupported(what: &str, with: &str, name: &str) -> ConnectError {
    ConnectError::data(format!(
        "Flatten transformation does not support {what} for record {with} schemas (for field {}).",
        name.escape_debug()
    ))
}

/// Appends the value of each leaf field. All fields of a null struct are null.
fn collect_leaf_values(schema: &Schema, value: Value, flat: &mut Vec<Value>) {
    let mut values = if let Value::Struct(fields) = value {
        fields.into_values()
    } else {
        Vec::new()
    }
    .into_iter();
    for field in schema.fields() {
        match field.schema.ty {
            Type::Struct(_) => {
                collect_leaf_values(&field.schema, values.next().unwrap_or_default(), flat)
            }
            _ => flat.push(
                values
                    .next()
                    .map(|value| NullHandling::Replaced.value(field, value))
                    .unwrap_or_default(),
            ),
        }
    }
}
