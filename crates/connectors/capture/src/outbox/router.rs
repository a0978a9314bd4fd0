//! `EventRouter`, which turns each row inserted into an outbox table into a message.
//!
//! Source: `EventRouterDelegate`, `EventRouterConfigDefinition`.
//!
//! Differs: truncates are dropped like deletes instead of failing. Nulls are not replaced by column
//! defaults. Envelope schemas are named after their own route, not the first route seen.
//! Incremental snapshot rows are dropped by default.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_connect_api::ConfigType::{Boolean, List, String as Text};
use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, ConnectError, Data, Discrepancy, Field, Header, Origin, Record,
    Result, Schema, Struct, Transformation, Value, extract_row, is_envelope, table_or_topic_name,
};
use ottla_connect_converters::schema_cache::SchemaCache;
use ottla_connect_transforms::regex::{self, Pattern, Replacement};

use super::columns::{
    Columns, ID, KEY, LEGACY_ON_MISSING_KEY, Layout, ON_MISSING_KEY, PAYLOAD, PLACEMENT, ROUTE,
    Row, TIMESTAMP, VERSION,
};
use super::payload::{EMPTY_ARRAYS, ExpandError, Expander, ExpansionLoss, NULL_BEHAVIOR_KEY};
use super::recent::RecentSchemas;
use crate::names::NameAdjustment;

const ON_UPDATE_KEY: &str = "table.op.invalid.behavior";
const ROUTE_SNAPSHOTS_KEY: &str = "route.incremental.snapshots";
const EXPAND_JSON_KEY: &str = "table.expand.json.payload";
const NO_TRACING: &str =
    "ottla records no spans; table.fields.additional.placement can put their context into a header";
const SEND_AS_TEXT_HINT: &str = "to send the text unchanged, set table.expand.json.payload=false \
                                 and use StringConverter for values";
const MAX_ROUTES: usize = 1000;

const KEYS: &[ConfigKey] = &[
    ConfigKey::new(ID, Text, "The column for the header id.").default("id"),
    ConfigKey::new(
        KEY,
        Text,
        "The column for the record's key. If this is empty, records have no key.",
    )
    .default("aggregateid"),
    ConfigKey::new(
        "table.field.event.type",
        Text,
        "Has no effect, as in Debezium.",
    )
    .default("type"),
    ConfigKey::new(PAYLOAD, Text, "The column for the record's value.").default("payload"),
    ConfigKey::new(
        TIMESTAMP,
        Text,
        "The column for the record's timestamp, in place of the time of the capture.",
    ),
    ConfigKey::new(
        PLACEMENT,
        List,
        "Further columns, each as COLUMN:header, envelope or partition, and optionally :ALIAS.",
    ),
    ConfigKey::new(
        ON_MISSING_KEY,
        Text,
        "What happens if a table lacks one of those columns.",
    )
    .default("error")
    .one_of(&["error", "ignore"]),
    ConfigKey::new(
        LEGACY_ON_MISSING_KEY,
        Boolean,
        "The older key for missing columns.",
    )
    .default("true"),
    ConfigKey::new(
        VERSION,
        Text,
        "The column for the version of the envelope's schema.",
    ),
    ConfigKey::new(
        ON_UPDATE_KEY,
        Text,
        "An update is dropped, or with fatal is a bad record.",
    )
    .default("warn")
    .one_of(&["warn", "error", "fatal"]),
    ConfigKey::new(
        EXPAND_JSON_KEY,
        Boolean,
        "Turns a payload of JSON text into a struct.",
    )
    .default("false"),
    ConfigKey::new(
        NULL_BEHAVIOR_KEY,
        Text,
        "Whether that struct keeps fields that are null.",
    )
    .default("ignore")
    .one_of(&["ignore", "optional_bytes"]),
    ConfigKey::new(EMPTY_ARRAYS, Text, "Whether it keeps empty arrays.")
        .default("ignore")
        .one_of(&["ignore", "optional_string"]),
    ConfigKey::new(
        "field.name.adjustment.mode",
        Text,
        "Makes the names of its fields fit Avro.",
    )
    .default("none")
    .one_of(NameAdjustment::NAMES),
    ConfigKey::new(ROUTE, Text, "The column that chooses the topic.").default("aggregatetype"),
    ConfigKey::new(
        "route.topic.regex",
        Text,
        "Takes that column's value apart.",
    )
    .default("(?<routedByValue>.*)")
    .check(regex::check),
    ConfigKey::new(
        "route.topic.replacement",
        Text,
        "The topic, if the value matches.",
    )
    .default("outbox.event.${routedByValue}"),
    ConfigKey::new(
        "route.tombstone.on.empty.payload",
        Boolean,
        "Makes a tombstone of a null or blank payload.",
    )
    .default("false"),
    ConfigKey::new(
        ROUTE_SNAPSHOTS_KEY,
        Boolean,
        "Sends the rows of an incremental snapshot as messages again.",
    )
    .default("false"),
    ConfigKey::new(
        "tracing.span.context.field",
        Text,
        "The column with a span's context.",
    )
    .default("tracingspancontext")
    .fixed(NO_TRACING),
    ConfigKey::new(
        "tracing.operation.name",
        Text,
        "The name of the capture's span.",
    )
    .default("debezium-read")
    .fixed(NO_TRACING),
    ConfigKey::new(
        "tracing.with.context.field.only",
        Boolean,
        "Traces only rows with a context.",
    )
    .default("false")
    .fixed(NO_TRACING),
];

pub(super) fn config_def() -> ConfigDef {
    ConfigDef::new(KEYS)
}

/// Maps values of `route.by.field` to topics.
struct Topics {
    pattern: Pattern,
    replacement: Replacement,
    known: HashMap<String, Arc<str>>,
}

impl Topics {
    fn new(config: &Config) -> Result<Topics> {
        let pattern =
            Pattern::new(config.string("route.topic.regex")).map_err(ConnectError::config)?;
        let invalid = || {
            ConnectError::config(
                "route.topic.replacement must name only groups that route.topic.regex has",
            )
        };
        let replacement = pattern
            .replacement(config.string("route.topic.replacement"))
            .ok_or_else(invalid)?;
        Ok(Topics {
            pattern,
            replacement,
            known: HashMap::new(),
        })
    }

    /// Returns the topic for a value of the route column. One that the regex does not match is
    /// kept.
    fn of(&mut self, route: &str) -> Result<Arc<str>> {
        if let Some(topic) = self.known.get(route) {
            return Ok(topic.clone());
        }
        let topic: Arc<str> = if self.pattern.matches(route)? {
            self.pattern.replace_first(route, &self.replacement)?.into()
        } else {
            Arc::from(route)
        };
        if self.known.len() >= MAX_ROUTES {
            self.known.clear();
        }
        self.known.insert(route.to_owned(), topic.clone());
        Ok(topic)
    }
}

struct ValueBuilder {
    expander: Option<Expander>,
    /// The losses that the config explicitly accepts, which the ledger does not record.
    accepted: Vec<ExpansionLoss>,
    makes_tombstones: bool,
    envelopes: RecentSchemas,
}

impl ValueBuilder {
    fn new(config: &Config) -> ValueBuilder {
        let choices = [
            (NULL_BEHAVIOR_KEY, ExpansionLoss::Null),
            (EMPTY_ARRAYS, ExpansionLoss::EmptyArray),
        ];
        ValueBuilder {
            expander: config
                .boolean(EXPAND_JSON_KEY)
                .then(|| Expander::new(config)),
            accepted: choices
                .into_iter()
                .filter(|(key, _)| config.is_set(key))
                .map(|(_, loss)| loss)
                .collect(),
            makes_tombstones: config.boolean("route.tombstone.on.empty.payload"),
            envelopes: RecentSchemas::default(),
        }
    }

    /// Builds a message's value: the payload, in an envelope if additional fields go there.
    fn of(
        &mut self,
        row: &Row<'_>,
        layout: &Layout,
        discrepancies: &mut Vec<Discrepancy>,
    ) -> Result<Data> {
        let payload = row.data(layout.payload);
        let is_empty = payload.value.is_null()
            || payload
                .value
                .as_str()
                .is_some_and(|text| text.bytes().all(|byte| byte <= b' '));
        if is_empty && self.makes_tombstones {
            return Ok(Data::default());
        }

        let payload = self.expanded(payload, row.table, row.name(layout.payload), discrepancies);
        let (Some(additional), Some(schema)) = (&layout.envelope, &payload.schema) else {
            return Ok(payload);
        };

        let fields = [Field::new("payload", schema.clone())]
            .into_iter()
            .chain(additional.iter().map(|(_, field)| field.clone()));
        let mut schema = Schema::structure(fields.collect())
            .with_name(envelope_name(row.fields.schema(), row.route(layout.route)?));
        schema.version = row.number(layout.version)?;

        let schema = self.envelopes.share(schema.into());
        let values = [payload.value].into_iter().chain(
            additional
                .iter()
                .map(|(place, _)| row.fields.values()[*place].clone()),
        );
        Ok(Data::new(
            schema.clone(),
            Struct::new(schema, values.collect()),
        ))
    }

    /// Expands a JSON payload if configured. One that cannot be expanded is reported and returned
    /// as is.
    fn expanded(
        &mut self,
        payload: Data,
        table: &str,
        column: &str,
        discrepancies: &mut Vec<Discrepancy>,
    ) -> Data {
        let Some(expander) = self.expander.as_mut().filter(|_| !payload.value.is_null()) else {
            return payload;
        };
        match payload
            .value
            .as_str()
            .ok_or("its column is not text")
            .and_then(|text| expander.expand(column, text))
        {
            Ok((expanded, losses)) => {
                let unaccepted = losses
                    .into_iter()
                    .filter(|loss| !self.accepted.contains(loss));
                discrepancies
                    .extend(unaccepted.map(|loss| loss_discrepancy(loss, table).in_column(column)));
                expanded
            }
            Err(refusal) => {
                discrepancies.push(unexpanded_discrepancy(refusal, table).in_column(column));
                payload
            }
        }
    }
}

/// Inserts the route into the row's schema name, as in `db.public.outbox.order.Value`.
fn envelope_name(row: &Schema, route: &str) -> String {
    match row
        .name
        .as_deref()
        .map(|name| name.rsplit_once('.').ok_or(name))
    {
        Some(Ok((namespace, last))) => format!("{namespace}.{route}.{last}"),
        Some(Err(name)) => format!("{route}.{name}"),
        None => route.to_owned(),
    }
}

fn loss_discrepancy(loss: ExpansionLoss, table: &str) -> Discrepancy {
    let (kind, what, suggested_fix) = match loss {
        ExpansionLoss::Digits => (
            "rounded-payload-number",
            "rounded a number of a payload to a double",
            SEND_AS_TEXT_HINT.to_owned(),
        ),
        ExpansionLoss::Null => (
            "dropped-payload-null",
            "left a null out of a payload",
            format!("set {NULL_BEHAVIOR_KEY}=optional_bytes"),
        ),
        ExpansionLoss::EmptyArray => (
            "dropped-payload-array",
            "left an empty array out of a payload",
            format!("set {EMPTY_ARRAYS}=optional_string"),
        ),
    };

    Discrepancy::new(
        kind,
        table,
        format!("EventRouter has {what}"),
        suggested_fix,
    )
}

fn unexpanded_discrepancy(refusal: ExpandError, table: &str) -> Discrepancy {
    Discrepancy::new(
        "unexpanded-payload",
        table,
        format!("EventRouter has not expanded a payload, because {refusal}"),
        SEND_AS_TEXT_HINT,
    )
}

fn is_incremental_row(event: &Value) -> bool {
    event
        .get("source")
        .and_then(|source| source.get("snapshot"))
        .and_then(Value::as_str)
        == Some("incremental")
}

fn dropped_row_discrepancy(table: &str) -> Discrepancy {
    let problem = "EventRouter has dropped a row of an incremental snapshot, because its message \
                   may have been sent";
    let suggested_fix = format!(
        "if messages are missing and consumers recognize repeated ones, set \
         {ROUTE_SNAPSHOTS_KEY}=true and ask for the snapshot again"
    );
    Discrepancy::new("dropped-outbox-snapshot", table, problem, suggested_fix)
}

pub(super) struct EventRouter {
    columns: Columns,
    layouts: SchemaCache<Layout>,
    topics: Topics,
    values: ValueBuilder,
    rejects_updates: bool,
    repeats_messages: bool,
    discrepancies: Vec<Discrepancy>,
}

impl EventRouter {
    pub(super) fn new(config: &Config) -> Result<EventRouter> {
        Ok(EventRouter {
            columns: Columns::new(config)?,
            layouts: SchemaCache::default(),
            topics: Topics::new(config)?,
            values: ValueBuilder::new(config),
            rejects_updates: config.string(ON_UPDATE_KEY) == "fatal",
            repeats_messages: config.boolean(ROUTE_SNAPSHOTS_KEY),
            discrepancies: Vec::new(),
        })
    }

    fn drop_update(&mut self, table: &str) -> Result<()> {
        if self.rejects_updates {
            return Err(ConnectError::data(format!(
                "a row of the outbox {table} was updated: set {ON_UPDATE_KEY}=warn to drop the \
                 update"
            )));
        }
        let problem = "EventRouter has dropped an update, because only an insert makes a message";
        let suggested_fix = "insert a new row for each message; if the update is no message, set \
                             the connector's skipped.operations=u,t";
        self.discrepancies.push(Discrepancy::new(
            "dropped-outbox-update",
            table,
            problem,
            suggested_fix,
        ));
        Ok(())
    }
}

impl Transformation for EventRouter {
    fn apply(&mut self, mut record: Record, _: Option<&Origin>) -> Result<Option<Record>> {
        match &record.value.value {
            Value::Null => return Ok(None),
            Value::Struct(event) if is_envelope(event.schema()) => {}
            _ => return Ok(Some(record)),
        }

        let event = std::mem::take(&mut record.value).value;
        let table = table_or_topic_name(&event, &record.topic);
        match event.get("op").and_then(Value::as_str) {
            Some("d" | "t") => return Ok(None),
            Some("u") => return self.drop_update(&table).map(|()| None),
            Some("r") if !self.repeats_messages && is_incremental_row(&event) => {
                self.discrepancies.push(dropped_row_discrepancy(&table));
                return Ok(None);
            }
            _ => {}
        }

        let fields = extract_row(&event).ok_or_else(|| {
            ConnectError::data(format!("a change event of {table} has no new row"))
        })?;
        let layout = self.layouts.get(fields.schema(), || {
            self.columns.layout(fields.schema(), &table)
        })?;
        let row = Row {
            fields,
            table: &table,
        };
        record.topic = self.topics.of(row.route(layout.route)?)?;
        record.partition = row.number(layout.partition)?;
        record.timestamp = row
            .millis(layout.timestamp)?
            .or_else(|| event.get("ts_ms")?.as_i64());

        record.key = layout.key.map(|place| row.data(place)).unwrap_or_default();
        record.headers.push(Header {
            key: "id".to_owned(),
            data: row.data(layout.id),
        });
        record
            .headers
            .extend(layout.headers.iter().map(|(place, alias)| Header {
                key: alias.clone(),
                data: row.data(*place),
            }));
        record.value = self.values.of(&row, layout, &mut self.discrepancies)?;
        Ok(Some(record))
    }

    fn take_discrepancies(&mut self) -> Vec<Discrepancy> {
        std::mem::take(&mut self.discrepancies)
    }
}
