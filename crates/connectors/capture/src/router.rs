//! `ByLogicalTableRouter`, which merges several tables into one topic and keeps keys unique.
//!
//! Source: `ByLogicalTableRouter`.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_connect_api::ConfigType::{Boolean, Int, String as Text};
use ottla_connect_api::{
    Config, ConfigKey, ConnectError, Data, Field, Origin, Record, Result, Schema, SchemaRef,
    Struct, Transformation, Type, Value, is_envelope,
};
use ottla_connect_converters::schema_cache::SchemaCache;
use ottla_connect_transforms::regex::{self, Pattern, Replacement};

use crate::names::NameAdjustment;

const MAX_ROUTES: usize = 10_000;

pub(crate) const KEYS: &[ConfigKey] = &[
    ConfigKey::new("topic.regex", Text, "The topics whose records are routed.")
        .required()
        .check(regex::check),
    ConfigKey::new(
        "topic.replacement",
        Text,
        "Their new topic, in which $1 is a group.",
    )
    .required(),
    ConfigKey::new(
        "key.enforce.uniqueness",
        Boolean,
        "Adds a field that names the old topic to each key.",
    )
    .default("true"),
    ConfigKey::new("key.field.name", Text, "The name of that field.")
        .default("__dbz__physicalTableIdentifier"),
    ConfigKey::new(
        "key.field.regex",
        Text,
        "Takes the old topic apart for that field.",
    )
    .check(regex::check),
    ConfigKey::new(
        "key.field.replacement",
        Text,
        "The field's value, in which $1 is a group.",
    ),
    ConfigKey::new(
        "schema.name.adjustment.mode",
        Text,
        "Makes the names of schemas fit Avro.",
    )
    .default("none")
    .one_of(NameAdjustment::NAMES),
    ConfigKey::new(
        "logical.table.cache.size",
        Int,
        "Has no effect on records: a larger cache is always kept.",
    )
    .default("16"),
];

struct Rewrite(Pattern, Replacement);

impl Rewrite {
    fn new(config: &Config, what: &str) -> Result<Rewrite> {
        let pattern =
            Pattern::new(config.string(&format!("{what}.regex"))).map_err(ConnectError::config)?;
        let replacement = config
            .optional(&format!("{what}.replacement"))
            .and_then(|text| pattern.replacement(text));
        let invalid = || {
            ConnectError::config(format!(
                "{what}.replacement must be set, and name only groups that {what}.regex has"
            ))
        };
        Ok(Rewrite(pattern, replacement.ok_or_else(invalid)?))
    }

    fn apply(&self, topic: &str) -> Result<Option<String>> {
        self.0
            .matches(topic)?
            .then(|| self.0.replace_first(topic, &self.1))
            .transpose()
    }
}

struct Route {
    topic: Arc<str>,
    identifier: String,
    keys: SchemaCache<SchemaRef>,
    envelopes: SchemaCache<SchemaRef>,
}

pub(crate) struct ByLogicalTableRouter {
    topic: Rewrite,
    identifier: Option<Rewrite>,
    key_field: Option<Field>,
    names: NameAdjustment,
    routes: HashMap<Arc<str>, Option<Route>>,
}

impl ByLogicalTableRouter {
    pub(crate) fn new(config: &Config) -> Result<ByLogicalTableRouter> {
        let key_field = Field::new(
            config.string("key.field.name"),
            Schema::shared(Type::String, false),
        );
        Ok(ByLogicalTableRouter {
            topic: Rewrite::new(config, "topic")?,
            identifier: config
                .optional("key.field.regex")
                .map(|_| Rewrite::new(config, "key.field"))
                .transpose()?,
            key_field: config
                .boolean("key.enforce.uniqueness")
                .then_some(key_field),
            names: NameAdjustment::from_mode(config.string("schema.name.adjustment.mode")),
            routes: HashMap::new(),
        })
    }

    /// Returns the route for the topic `old`, or `None` if its records are not rerouted.
    fn route(&self, old: &str) -> Result<Option<Route>> {
        let Some(topic) = self.topic.apply(old)?.filter(|topic| !topic.is_empty()) else {
            return Ok(None);
        };
        let identifier = self
            .identifier
            .as_ref()
            .map(|rewrite| rewrite.apply(old))
            .transpose()?
            .flatten()
            .unwrap_or_else(|| old.to_owned());
        Ok(Some(Route {
            topic: topic.into(),
            identifier,
            keys: SchemaCache::new(8),
            envelopes: SchemaCache::new(8),
        }))
    }
}

fn is_row(field: &Field) -> bool {
    field.name == "before" || field.name == "after"
}

impl Transformation for ByLogicalTableRouter {
    fn apply(&mut self, mut record: Record, _: Option<&Origin>) -> Result<Option<Record>> {
        if !self.routes.contains_key(&record.topic) {
            if self.routes.len() >= MAX_ROUTES {
                self.routes.clear();
            }
            self.routes
                .insert(record.topic.clone(), self.route(&record.topic)?);
        }

        // A cached `None` means that the topic is not rerouted.
        let Some(Some(route)) = self.routes.get_mut(&record.topic) else {
            return Ok(Some(record));
        };
        record.topic = route.topic.clone();
        let renamed = |old: &Schema, fields, suffix| {
            let mut schema = old
                .clone()
                .with_name(self.names.schema(&format!("{}.{suffix}", route.topic)));
            schema.ty = Type::Struct(fields);
            SchemaRef::new(schema)
        };

        record.key = match record.key.value {
            Value::Null => Data::default(),
            Value::Struct(key) => {
                let old = key.schema();
                let schema = route
                    .keys
                    .get(old, || {
                        Ok(renamed(
                            old,
                            [old.fields(), self.key_field.as_slice()].concat(),
                            "Key",
                        ))
                    })?
                    .clone();

                let mut values = key.into_values();
                values.extend(
                    self.key_field
                        .as_ref()
                        .map(|_| route.identifier.as_str().into()),
                );
                Data::new(schema.clone(), Struct::new(schema, values))
            }
            _ => {
                return Err(ConnectError::data(
                    "ByLogicalTableRouter needs a key that is a struct with a schema",
                ));
            }
        };

        record.value = match record.value.value {
            Value::Struct(event) if is_envelope(event.schema()) => {
                let field = |field: &Field| match is_row(field) {
                    true => Field::new(
                        &field.name,
                        renamed(&field.schema, field.schema.fields().to_vec(), "Value"),
                    ),
                    false => field.clone(),
                };

                let old = event.schema();
                let schema = route
                    .envelopes
                    .get(old, || {
                        Ok(renamed(
                            old,
                            old.fields().iter().map(field).collect(),
                            "Envelope",
                        ))
                    })?
                    .clone();

                let value = |(value, field): (Value, &Field)| match value {
                    Value::Struct(row) if is_row(field) => {
                        Struct::new(field.schema.clone(), row.into_values()).into()
                    }
                    other => other,
                };
                let values = event
                    .into_values()
                    .into_iter()
                    .zip(schema.fields())
                    .map(value)
                    .collect();
                Data::new(schema.clone(), Struct::new(schema, values))
            }
            value => Data {
                schema: record.value.schema,
                value,
            },
        };

        Ok(Some(record))
    }
}
