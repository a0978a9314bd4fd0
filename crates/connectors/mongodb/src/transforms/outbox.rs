//! `MongoEventRouter`, which converts an outbox document to a row for `EventRouter`.
//!
//! Source: `MongoEventRouter`, `MongoEventRouterConfigDefinition`.

use std::ops::Range;

use mongodb::bson::{Bson, DateTime, Document};
use ottla_connect_api::ConfigType::{Boolean, List, String as Text};
use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, ConnectError, Data, Discrepancy, Field, Origin, Properties,
    Record, Result, Schema, SchemaRef, Struct, Transformation, Type, Value, is_envelope,
};
use ottla_connector_capture::{NameAdjustment, RecentSchemas};

use super::structs::StructConverter;
use super::{collection_of, delegate, document};
use crate::json::Formatter;

const ROUTER: &str = "io.debezium.transforms.outbox.EventRouter";
const ID: &str = "collection.field.event.id";
const PAYLOAD: &str = "collection.field.event.payload";
const TIMESTAMP: &str = "collection.field.event.timestamp";
const EXPAND: &str = "collection.expand.json.payload";

/// Doubles accepted as epoch milliseconds (`Date.now()`). Smaller ones look like seconds, and fail.
const EPOCH_MILLIS_RANGE: Range<f64> = 1e11..1e14;

const KEYS: &[ConfigKey] = &[
    ConfigKey::new(ID, Text, "The field for the header id.").default("_id"),
    ConfigKey::new(
        "collection.field.event.key",
        Text,
        "The field for the record's key.",
    )
    .default("aggregateid"),
    ConfigKey::new(
        "collection.field.event.type",
        Text,
        "Has no effect, as in Debezium.",
    )
    .default("type"),
    ConfigKey::new(PAYLOAD, Text, "The field for the record's value.").default("payload"),
    ConfigKey::new(
        TIMESTAMP,
        Text,
        "The field for the record's timestamp: a date, or milliseconds since the epoch.",
    ),
    ConfigKey::new(
        "collection.fields.additional.placement",
        List,
        "Further fields, each as FIELD:header, envelope or partition[:ALIAS].",
    ),
    ConfigKey::new(
        "collection.field.additional.missing",
        Text,
        "What happens if a document lacks one of those fields.",
    )
    .default("error")
    .one_of(&["error", "ignore"]),
    ConfigKey::new(
        "collection.field.event.schema.version",
        Text,
        "The field for the version of the envelope's schema.",
    ),
    ConfigKey::new(
        EXPAND,
        Boolean,
        "Whether a payload that is a subdocument becomes a struct, and not JSON text.",
    )
    .default("false"),
];

/// Returns whether a key of `EventRouter` has the same name here.
fn is_shared_router_key(key: &str) -> bool {
    key.starts_with("route.") || key.starts_with("tracing.") || key == "table.op.invalid.behavior"
}

pub(super) fn config_def() -> ConfigDef {
    let plugins = ottla_connector_capture::plugins();
    let router = plugins
        .iter()
        .find(|plugin| plugin.facts().class == ROUTER)
        .map(|plugin| (plugin.facts().config_def)())
        .unwrap_or_default();
    let shared: Vec<ConfigKey> = router
        .keys()
        .iter()
        .filter(|key| is_shared_router_key(key.facts().name))
        .cloned()
        .collect();
    ConfigDef::new(KEYS).with_keys(&shared)
}

/// Rewrites an `EventRouter` error message to use this transform's key names.
fn rename_keys_in_error(error: &ConnectError) -> String {
    error.to_string().replace("table.field", "collection.field")
}

pub(super) struct MongoEventRouter {
    config: Config,
    router: Box<dyn Transformation>,
    schemas: RecentSchemas,
    discrepancies: Vec<Discrepancy>,
}

impl MongoEventRouter {
    pub(super) fn new(config: &Config) -> Result<MongoEventRouter> {
        let mut properties = Properties::from([(
            "table.field.event.id".to_owned(),
            config.string(ID).to_owned(),
        )]);
        properties.extend(
            config
                .with_prefix("collection.field")
                .into_iter()
                .map(|(rest, value)| (format!("table.field{rest}"), value)),
        );
        properties.extend(
            config
                .originals()
                .clone()
                .into_iter()
                .filter(|(key, _)| is_shared_router_key(key)),
        );

        let router = delegate(&ottla_connector_capture::plugins(), ROUTER, &properties)
            .map_err(|error| ConnectError::config(rename_keys_in_error(&error)))?;
        Ok(MongoEventRouter {
            config: config.clone(),
            router,
            schemas: RecentSchemas::default(),
            discrepancies: Vec::new(),
        })
    }

    /// Converts an outbox document to the struct that `EventRouter` expects as a row.
    fn row(&mut self, mut document: Document, table: &str) -> Result<(SchemaRef, Value)> {
        if let Some(name) = self.config.optional(TIMESTAMP)
            && let Some(time) = document.get_mut(name)
        {
            *time = match *time {
                Bson::Int64(millis) => DateTime::from_millis(millis).into(),
                Bson::Double(millis) if EPOCH_MILLIS_RANGE.contains(&millis) => {
                    DateTime::from_millis(millis as i64).into()
                }
                Bson::DateTime(_) | Bson::Timestamp(_) => std::mem::take(time),
                _ => {
                    let advice =
                        format!("store a date or epoch milliseconds, or remove {TIMESTAMP}");
                    return Err(ConnectError::data(format!(
                        "{table}.{name} is neither a date nor milliseconds since 1970: {advice}"
                    )));
                }
            };
        }

        if let Some(payload) = document
            .get_mut(self.config.string(PAYLOAD))
            .filter(|_| !self.config.boolean(EXPAND))
            && let Bson::Document(own) = &*payload
        {
            *payload = Formatter::DEBEZIUM_PAYLOAD.text(own).into();
        }

        // As in Debezium, the struct keeps the schema name of the original `after` string.
        let structs = StructConverter {
            numbers_items: false,
            adjustment: NameAdjustment::None,
        };
        let name = "io.debezium.data.Json";
        let (fields, values) = structs.convert(document, name, table, &mut self.discrepancies)?;
        let schema = self
            .schemas
            .share(Schema::structure(fields).with_name(name).into());
        Ok((schema.clone(), Struct::new(schema, values).into()))
    }

    /// Returns the insert event with its JSON string replaced by a struct.
    fn with_row(&mut self, event: Struct, table: &str) -> Result<Data> {
        let mut schema = Schema::clone(event.schema());
        let mut values = event.into_values();
        let mut fields = schema.fields().to_vec();
        if let Some(place) = schema.index_of("after")
            && let Some(document) = document(values.get(place))?
        {
            let (row, value) = self.row(document, table)?;
            fields[place] = Field::new("after", row);
            values[place] = value;
        }
        schema.ty = Type::Struct(fields);
        let schema: SchemaRef = schema.into();
        Ok(Data::new(schema.clone(), Struct::new(schema, values)))
    }
}

impl Transformation for MongoEventRouter {
    fn apply(&mut self, mut record: Record, origin: Option<&Origin>) -> Result<Option<Record>> {
        let table = collection_of(&record.value.value, &record.topic);
        let is_new = matches!(
            record.value.value.get("op").and_then(Value::as_str),
            Some("c" | "r")
        );

        match std::mem::take(&mut record.value.value) {
            Value::Struct(event) if is_new && is_envelope(event.schema()) => {
                record.value = self.with_row(event, &table)?
            }
            other => record.value.value = other,
        }

        // Documents vary within a collection, so a missing field is a data error, not a fatal one.
        let routed = self
            .router
            .apply(record, origin)
            .map_err(|error| ConnectError::data(rename_keys_in_error(&error)));

        self.discrepancies
            .extend(
                self.router
                    .take_discrepancies()
                    .into_iter()
                    .map(|found| Discrepancy {
                        table: table.clone(),
                        ..found
                    }),
            );

        routed
    }

    fn take_discrepancies(&mut self) -> Vec<Discrepancy> {
        std::mem::take(&mut self.discrepancies)
    }
}
