//! `InsertField` adds the record's topic, partition, offset or timestamp, or a constant.

use ottla_connect_api::{
    Config, ConfigKey, ConfigType, ConnectError, Data, Field, Origin, Record, Result,
};
use ottla_connect_api::{Schema, SchemaRef, Struct, Type, Value};
use ottla_connect_converters::schema_cache::SchemaCache;

use crate::common::{self, NullHandling, REPLACE_NULL, SideTransform};

pub(crate) const KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        "topic.field",
        ConfigType::String,
        "The field for the topic. A ! at its end makes it required.",
    ),
    ConfigKey::new(
        "partition.field",
        ConfigType::String,
        "The field for the partition. A ! at its end makes it required.",
    ),
    ConfigKey::new(
        "offset.field",
        ConfigType::String,
        "The field for the offset, in a sink. A ! at its end makes it required.",
    ),
    ConfigKey::new(
        "timestamp.field",
        ConfigType::String,
        "The field for the timestamp. A ! at its end makes it required.",
    ),
    ConfigKey::new(
        "static.field",
        ConfigType::String,
        "The field for static.value. A ! at its end makes it required.",
    ),
    ConfigKey::new(
        "static.value",
        ConfigType::String,
        "The string in static.field.",
    ),
    REPLACE_NULL,
];

const PURPOSE: &str = "field insertion";

enum Source {
    Topic,
    Partition,
    Offset,
    Timestamp,
    Static(String),
}

impl Source {
    fn value(&self, record: &Record, origin: Option<&Origin>, has_schema: bool) -> Result<Value> {
        let no_offset_message = || {
            format!(
                "Only SinkRecord supported for [{PURPOSE}], found: \
                 org.apache.kafka.connect.source.SourceRecord"
            )
        };
        Ok(match self {
            Source::Topic => (*record.topic).into(),
            Source::Partition => record.partition.into(),
            Source::Offset => origin
                .ok_or_else(|| ConnectError::data(no_offset_message()))?
                .offset
                .into(),
            Source::Timestamp if has_schema => record.timestamp.map(Value::Timestamp).into(),
            Source::Timestamp => record.timestamp.into(),
            Source::Static(text) => text.as_str().into(),
        })
    }
}

pub(crate) struct InsertField {
    insertions: Vec<(Field, Source)>,
    nulls: NullHandling,
    schemas: SchemaCache<SchemaRef>,
}

impl InsertField {
    pub(crate) fn new(config: &Config) -> Result<InsertField> {
        let all = [
            ("topic.field", Schema::new(Type::String), Source::Topic),
            (
                "partition.field",
                Schema::new(Type::Int32),
                Source::Partition,
            ),
            ("offset.field", Schema::new(Type::Int64), Source::Offset),
            ("timestamp.field", Schema::timestamp(), Source::Timestamp),
            (
                "static.field",
                Schema::new(Type::String),
                Source::Static(config.string("static.value").to_owned()),
            ),
        ];

        // A name that ends in `!` is required. With `?` or no suffix, the field is optional.
        let insertion = |(key, schema, source): (&str, Schema, Source)| {
            let spec = common::optional_string(config, key)?;
            Some((
                Field::new(
                    spec.strip_suffix(['!', '?']).unwrap_or(spec),
                    schema.with_optional(!spec.ends_with('!')),
                ),
                source,
            ))
        };

        let insertions: Vec<_> = all.into_iter().filter_map(insertion).collect();
        if insertions.is_empty() {
            return Err(ConnectError::config("No field insertion configured"));
        }

        if let Some(field) = common::optional_string(config, "static.field")
            && !config.is_set("static.value")
        {
            let reason = format!(
                "Invalid value null for configuration static.value: No value specified for static \
                 field: {field}"
            );
            return Err(ConnectError::config(reason));
        }

        Ok(InsertField {
            insertions,
            nulls: NullHandling::from_config(config),
            schemas: SchemaCache::default(),
        })
    }
}

impl SideTransform for InsertField {
    fn apply(&mut self, data: Data, record: &mut Record, origin: Option<&Origin>) -> Result<Data> {
        if data.value.is_null() {
            return Ok(data);
        }

        if data.schema.is_none() {
            return common::change_map(data.value, PURPOSE, &mut |entries| {
                for (field, source) in &self.insertions {
                    let value = source.value(record, origin, false)?;
                    if !value.is_null() {
                        *common::get_or_insert_null(entries, &field.name) = value;
                    }
                }
                Ok(())
            });
        }

        let fields = common::require_struct(data.value, PURPOSE)?;
        let schema = self.schemas.get(fields.schema(), || {
            let all = fields
                .schema()
                .fields()
                .iter()
                .chain(self.insertions.iter().map(|(field, _)| field));
            Ok(common::copy_schema_basics(
                fields.schema(),
                common::struct_schema(all.cloned().collect())?,
            )
            .into())
        })?;

        let mut values = self.nulls.values(fields);
        for (_, source) in &self.insertions {
            values.push(source.value(record, origin, true)?);
        }

        Ok(Data::new(
            schema.clone(),
            Struct::new(schema.clone(), values),
        ))
    }
}
