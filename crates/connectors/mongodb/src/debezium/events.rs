//! Converts documents and change events to Debezium's records.
//!
//! Source: `MongoDbSchema`, `MongoDbCollectionSchema`, `MongoDbSourceInfoStructMaker`.

use std::collections::HashMap;
use std::sync::Arc;

use mongodb::bson::{Bson, Document, doc};
use ottla_connect_api::{
    Config, ConnectError, Context, Data, Discrepancy, Field, JsonMap, Record, Result, Schema,
    SchemaRef, Struct, Type, Value,
};
use ottla_connector_capture::types::logical_schema;
use ottla_connector_capture::{
    DatabaseFlavor, Events, NameAdjustment, Patterns, Snapshot, Source, legal_topic, now_nanos,
};

use super::config::{self, MODE, OVERSIZE};
use super::fields::{self, EXCLUDES, FieldRules, RENAMES, Rule};
use super::filter::{Filter, SNAPSHOT_LIST, UnmatchedEntries};
use super::offset;
use crate::copy::SnapshotDocument;
use crate::headers::{DOCUMENT_GONE, flag};
use crate::json::Formatter;
use crate::losses::LossRecorder;
use crate::scope::Namespace;
use crate::task::Format;

/// The type of the stub that replaces an event skipped by `cursor.oversize.handling.mode`.
pub(super) const OVERSIZED: &str = "oversized";
/// Bounds the collection cache, since temporary collections can appear without end.
const MAX_COLLECTIONS: usize = 10_000;
const ENABLE_IMAGES: &str = "enable changeStreamPreAndPostImages with collMod";

fn field(name: &str, ty: Type, optional: bool) -> Field {
    Field::new(name, Schema::shared(ty, optional))
}

fn structure(schema: &SchemaRef, values: Vec<Value>) -> Value {
    Struct::new(schema.clone(), values).into()
}

struct Schemas {
    source: SchemaRef,
    update: SchemaRef,
    truncation: SchemaRef,
    envelope: Vec<Field>,
}

impl Schemas {
    fn new(events: &Events, adjustment: NameAdjustment) -> Schemas {
        let json: SchemaRef = logical_schema(Type::String, "io.debezium.data.Json")
            .with_optional(true)
            .into();

        let named = |name, fields| {
            Schema::structure(fields)
                .with_name(format!("io.debezium.connector.mongodb.changestream.{name}"))
                .with_version(1)
        };
        let truncation: SchemaRef = named(
            "truncatedarray",
            vec![
                field("field", Type::String, false),
                field("size", Type::Int32, false),
            ],
        )
        .into();

        let parts = vec![
            field(
                "removedFields",
                Type::Array(Schema::shared(Type::String, false)),
                true,
            ),
            Field::new("updatedFields", json.clone()),
            field("truncatedArrays", Type::Array(truncation.clone()), true),
        ];

        let update: SchemaRef = named("updatedescription", parts).with_optional(true).into();
        let source: SchemaRef = Schema::clone(events.source_schema())
            .with_name(adjustment.schema("io.debezium.connector.mongo.Source"))
            .into();
        let envelope = vec![
            Field::new("before", json.clone()),
            Field::new("after", json),
            Field::new("updateDescription", update.clone()),
            Field::new("source", source.clone()),
            field("op", Type::String, true),
            field("ts_ms", Type::Int64, true),
            Field::new("transaction", events.transaction_schema().clone()),
        ];

        Schemas {
            source,
            update,
            truncation,
            envelope,
        }
    }
}

struct Collection {
    name: String,
    topic: Arc<str>,
    key: SchemaRef,
    envelope: SchemaRef,
    fields: FieldRules,
}

/// The envelope fields that describe the change.
#[derive(Default)]
struct Change {
    before: Value,
    after: Value,
    update: Value,
}

pub(super) struct EnvelopeBuilder {
    config: Config,
    events: Events,
    schemas: Schemas,
    adjustment: NameAdjustment,
    filter: Filter,
    rules: Vec<Rule>,
    snapshot: Patterns,
    overrides: HashMap<Namespace, Document>,
    /// Cached per-collection state. `None` marks a collection that is not captured.
    collections: HashMap<Namespace, Option<Arc<Collection>>>,
    /// The first collection that has used each topic.
    topics: HashMap<Arc<str>, String>,
    losses: LossRecorder,
}

impl EnvelopeBuilder {
    pub(super) fn new(config: &Config, context: &Context) -> Result<EnvelopeBuilder> {
        let mut source_fields = vec![
            field("collection", Type::String, false),
            field("ord", Type::Int32, false),
        ];
        source_fields.extend([
            field("lsid", Type::String, true),
            field("txnNumber", Type::Int64, true),
            field("wallTime", Type::Int64, true),
        ]);

        let flavor = DatabaseFlavor {
            connector: "mongodb",
            source_fields,
            placeholder: Vec::new(),
        };
        let events = Events::new(&config::with_relational_defaults(config)?, context, flavor)?;
        let adjustment = NameAdjustment::from_mode(config.string("schema.name.adjustment.mode"));
        let rules =
            |key| fields::rules(config.string(key), key == RENAMES).map_err(ConnectError::config);

        Ok(EnvelopeBuilder {
            config: config.clone(),
            schemas: Schemas::new(&events, adjustment),
            events,
            adjustment,
            filter: Filter::new(config)?,
            rules: [rules(EXCLUDES)?, rules(RENAMES)?].concat(),
            snapshot: Patterns::from_config(config, SNAPSHOT_LIST)?,
            overrides: config::snapshot_filters(config).map_err(ConnectError::config)?,
            collections: HashMap::new(),
            topics: HashMap::new(),
            losses: LossRecorder(context.clone()),
        })
    }

    /// Returns the cached description of a collection, or `None` if it is not captured.
    fn collection(&mut self, namespace: &Namespace) -> Result<Option<Arc<Collection>>> {
        if let Some(known) = self.collections.get(namespace) {
            return Ok(known.clone());
        }
        if self.collections.len() >= MAX_COLLECTIONS {
            self.collections.clear();
            self.topics.clear();
        }
        let collection = if self.filter.includes(namespace)? {
            Some(Arc::new(self.describe(namespace)?))
        } else {
            None
        };
        self.collections
            .insert(namespace.clone(), collection.clone());
        Ok(collection)
    }

    fn describe(&mut self, namespace: &Namespace) -> Result<Collection> {
        let parts = [
            self.config.string("topic.prefix"),
            &namespace.database,
            &namespace.collection,
        ];
        let name = namespace.to_string();
        let topic: Arc<str> =
            legal_topic(&parts.join(self.config.string("topic.delimiter"))).into();
        let first = self
            .topics
            .entry(topic.clone())
            .or_insert_with(|| name.clone());

        if *first != name {
            let problem =
                format!("it shares the topic {topic} with {first}, so their keys may collide");
            self.events.note(&Discrepancy::new(
                "shared-topic",
                &name,
                problem,
                "capture one of them with another connector and topic.prefix",
            ));
        }

        let schema = |suffix, fields| {
            Schema::structure(fields)
                .with_name(self.adjustment.schema(&format!("{topic}.{suffix}")))
                .into()
        };
        let key = schema("Key", vec![field("id", Type::String, false)]);
        let envelope = schema("Envelope", self.schemas.envelope.clone());
        Ok(Collection {
            name,
            topic,
            key,
            envelope,
            fields: FieldRules::from_rules(&self.rules, namespace)?,
        })
    }

    /// Returns an event's `source`. Snapshot documents get the current time.
    fn source(&self, namespace: &Namespace, event: &Document, snapshot: Snapshot) -> Value {
        let time = event.get_timestamp("clusterTime").ok();
        let wall_time = event
            .get_datetime("wallTime")
            .ok()
            .map(|moment| moment.timestamp_millis());
        let millis = wall_time
            .or(time.map(|time| i64::from(time.time) * 1000))
            .unwrap_or_else(|| now_nanos() / 1_000_000);

        let (session, number) = event
            .get_document("lsid")
            .ok()
            .zip(event.get_i64("txnNumber").ok())
            .unzip();
        let own: [Value; 5] = [
            namespace.collection.as_str().into(),
            time.map_or(-1, |time| time.increment.cast_signed()).into(),
            session
                .map(|session| Formatter::DEBEZIUM.text(session))
                .into(),
            number.into(),
            wall_time.into(),
        ];

        let shared = Source {
            micros: millis.saturating_mul(1000),
            snapshot,
            database: &namespace.database,
            sequence: None,
        };

        match self.events.source(shared, own) {
            Value::Struct(source) => structure(&self.schemas.source, source.into_values()),
            other => other,
        }
    }

    /// Formats a document as JSON, and records a loss if the text is ambiguous.
    fn json(
        &self,
        formatter: Formatter,
        document: &Document,
        collection: &Collection,
        event: &Document,
    ) -> Value {
        let written = formatter.write(document);
        if written.is_ambiguous {
            self.losses.ambiguous(
                &collection.name,
                Some(event),
                "MongoSourceConnector with output.format.value=bson keeps them apart",
            );
        }
        written.text.into()
    }

    /// Extracts the pre- or post-image `name` from a change event.
    fn image(&self, event: &mut Document, name: &str, collection: &Collection) -> Result<Value> {
        let Some(Bson::Document(document)) = event.get_mut(name).map(std::mem::take) else {
            return Ok(Value::Null);
        };
        Ok(self.json(
            Formatter::DEBEZIUM,
            &collection.fields.document(document)?,
            collection,
            event,
        ))
    }

    /// Takes an event's `updateDescription`, and converts it with the field rules applied.
    fn update(&self, event: &mut Document, collection: &Collection) -> Result<Value> {
        let Some(Bson::Document(mut description)) = event.remove("updateDescription") else {
            return Ok(Value::Null);
        };
        let updated = match description.remove("updatedFields") {
            Some(Bson::Document(updated)) => self.json(
                Formatter::DEBEZIUM_UPDATE,
                &collection.fields.update(updated)?,
                collection,
                event,
            ),
            _ => Value::Null,
        };

        let removal = |path: &Bson| collection.fields.path(path.as_str()?).map(Value::from);
        let truncation = |entry: &Bson| {
            let entry = entry.as_document()?;
            let path = collection.fields.path(entry.get_str("field").ok()?)?;
            let size = entry.get_i32("newSize").ok()?;
            Some(structure(
                &self.schemas.truncation,
                vec![path.into(), size.into()],
            ))
        };

        let list = |name: &str, convert: &dyn Fn(&Bson) -> Option<Value>| {
            let items: Vec<Value> = description
                .get_array(name)
                .into_iter()
                .flatten()
                .filter_map(convert)
                .collect();
            if items.is_empty() {
                Value::Null
            } else {
                Value::Array(items)
            }
        };

        Ok(structure(
            &self.schemas.update,
            vec![
                list("removedFields", &removal),
                updated,
                list("truncatedArrays", &truncation),
            ],
        ))
    }

    /// Records in the ledger the missing pre- and post-images that `capture.mode` requires.
    fn check_images(&self, op: &str, change: &Change, collection: &Collection, event: &Document) {
        let missing = |kind, side, suggested_fix: String| {
            let problem =
                format!("MongoDB has kept no image of a document, so an event's {side} is null");
            self.losses.record(
                &Discrepancy::new(kind, &collection.name, problem, suggested_fix),
                Some(event),
            );
        };

        if op != "c" && change.before.is_null() && config::has_pre_images(&self.config) {
            missing("missing-pre-image", "before", ENABLE_IMAGES.to_owned());
        }

        if op != "u" || !change.after.is_null() || !self.config.string(MODE).contains("update_full")
        {
            return;
        }

        if config::has_post_images(&self.config) {
            let suggested_fix = Namespace::parse(&collection.name)
                .map(|namespace| self.losses.read_again(&namespace))
                .unwrap_or_default();
            missing(
                "missing-post-image",
                "after",
                format!("{ENABLE_IMAGES}, and {suggested_fix}"),
            );
        } else if !self.is_delete_next() {
            let suggested_fix =
                format!("{ENABLE_IMAGES}, and set capture.mode.full.update.type=post_image");
            self.losses
                .record_failed_lookup(&collection.name, event, &suggested_fix);
        }
    }

    /// Returns whether an update without its document means that a delete event follows.
    fn is_delete_next(&self) -> bool {
        self.config.string(MODE).contains("update_full")
            && !config::has_post_images(&self.config)
            && self.filter.operation("delete").is_some()
    }

    /// Returns whether a snapshot could emit data that `cursor.pipeline` filters out.
    fn bypasses_pipeline(&self, namespace: &Namespace) -> bool {
        config::has_pipeline(&self.config) && !self.overrides.contains_key(namespace)
    }

    /// Appends a change record, and after a delete its tombstone if enabled.
    fn emit(
        &self,
        collection: &Collection,
        id: String,
        op: &str,
        change: Change,
        source: Value,
        out: &mut Vec<Record>,
    ) {
        let key = Data::new(
            collection.key.clone(),
            structure(&collection.key, vec![id.into()]),
        );
        let is_gone = op == "u" && change.after.is_null() && self.is_delete_next();

        let values = vec![
            change.before,
            change.after,
            change.update,
            source,
            op.into(),
            (now_nanos() / 1_000_000).into(),
            Value::Null,
        ];

        let value = Data::new(
            collection.envelope.clone(),
            structure(&collection.envelope, values),
        );
        let tombstone = (op == "d" && self.config.boolean("tombstones.on.delete"))
            .then(|| (key.clone(), Data::default()));

        for (key, value) in [(key, value)].into_iter().chain(tombstone) {
            let mut record = Record::new(collection.topic.clone(), key, value);
            record.headers = self.events.headers().to_vec();
            record.headers.extend(is_gone.then(|| flag(DOCUMENT_GONE)));
            out.push(record);
        }
    }
}

fn document_id(document: Option<&Document>) -> Result<String> {
    let id = document.and_then(|document| document.get("_id"));
    let id = id.ok_or_else(|| {
        ConnectError::config(
            "an event has no document key; let cursor.pipeline keep the field documentKey",
        )
    })?;
    Ok(Formatter::DEBEZIUM_KEY.value_text(id))
}

impl Format for EnvelopeBuilder {
    fn partition(&self) -> JsonMap {
        offset::partition(self.config.string("topic.prefix"))
    }

    fn offset(&self, token: &Document, is_copying: bool) -> Result<JsonMap> {
        offset::offset(token, is_copying)
    }

    fn captures(&self, namespace: &Namespace) -> Result<bool> {
        self.filter.includes(namespace)
    }

    fn captures_database(&self, name: &str) -> Result<bool> {
        self.filter.includes_database(name)
    }

    fn copies(&self, namespace: &Namespace) -> Result<bool> {
        Ok(self.snapshot.is_empty() || self.snapshot.matches(&namespace.to_string())?)
    }

    fn check_names(&mut self, collections: &[Namespace], views: &[Namespace]) -> Result<()> {
        let misses = UnmatchedEntries::find(&self.config, collections, views)?;
        misses
            .found
            .iter()
            .for_each(|found| self.events.note(found));
        misses
            .warnings
            .iter()
            .for_each(|warning| self.events.warn_once(warning));
        Ok(())
    }

    fn check_reread(&self, namespace: &Namespace) -> Result<()> {
        if self.bypasses_pipeline(namespace) {
            return Err(ConnectError::config(config::pipeline_advice(
                &namespace.to_string(),
            )));
        }
        Ok(())
    }

    fn warn_of_copy(&mut self, namespaces: &[Namespace]) {
        let unfiltered = Vec::from_iter(
            namespaces
                .iter()
                .filter(|namespace| self.bypasses_pipeline(namespace)),
        );
        let Some((first, others)) = unfiltered.split_first() else {
            return;
        };
        let more = if others.is_empty() {
            String::new()
        } else {
            format!(". Other collections without a filter: {}", others.len())
        };
        self.events.warn_once(&format!(
            "{}{more}",
            config::pipeline_advice(&first.to_string())
        ));
    }

    fn publishes_drops(&self) -> bool {
        false
    }

    fn copy_pipeline(&self, namespace: &Namespace) -> Result<Vec<Document>> {
        if let Some(filter) = self.overrides.get(namespace) {
            return Ok(vec![doc! {"$match": filter}]);
        }
        // Include lists ignore case, so a filter whose name differs in case would be silently
        // skipped.
        match self.overrides.keys().find(|listed| {
            listed
                .to_string()
                .eq_ignore_ascii_case(&namespace.to_string())
        }) {
            Some(listed) => Err(ConnectError::config(format!(
                "{} has {listed}: write the name as {namespace}",
                config::OVERRIDES
            ))),
            None => Ok(Vec::new()),
        }
    }

    fn copied(
        &mut self,
        SnapshotDocument {
            namespace,
            read,
            is_last,
        }: SnapshotDocument,
        out: &mut Vec<Record>,
    ) -> Result<()> {
        let Some(collection) = self.collection(&namespace)? else {
            return Ok(());
        };

        let id = document_id(Some(&read.document))?;
        let no_event = Document::new();
        let document = collection
            .fields
            .document(read.document)
            .map_err(|error| error.context(&namespace))?;
        let change = Change {
            after: self.json(Formatter::DEBEZIUM, &document, &collection, &no_event),
            ..Change::default()
        };

        let source = self.source(
            &namespace,
            &no_event,
            if is_last {
                Snapshot::Last
            } else {
                Snapshot::True
            },
        );
        self.emit(&collection, id, "r", change, source, out);
        Ok(())
    }

    fn changed(&mut self, mut event: Document, out: &mut Vec<Record>) -> Result<()> {
        let lacks = |field| {
            ConnectError::config(format!(
                "an event has no {field}; let cursor.pipeline keep that field"
            ))
        };
        let kind = event
            .get_str("operationType")
            .map_err(|_| lacks("operationType"))?;
        let op = self.filter.operation(kind);
        if op.is_none() && kind != OVERSIZED {
            return Ok(());
        }

        let namespace = Namespace::from_event(&event, "ns").ok_or_else(|| lacks("ns"))?;
        let Some(collection) = self.collection(&namespace)? else {
            return Ok(());
        };

        // Only the stub of an oversized event gets here without an operation.
        let Some(op) = op else {
            let problem =
                "a change of a document above cursor.oversize.skip.threshold was left out";
            let suggested_fix = format!(
                "set {OVERSIZE}=split, and {}",
                self.losses.read_again(&namespace)
            );
            self.losses.record(
                &Discrepancy::new("skipped-large-event", &namespace, problem, suggested_fix),
                Some(&event),
            );
            return Ok(());
        };

        let id = document_id(event.get_document("documentKey").ok())?;
        let change = Change {
            before: self
                .image(&mut event, "fullDocumentBeforeChange", &collection)
                .map_err(|error| error.context(&namespace))?,
            after: self
                .image(&mut event, "fullDocument", &collection)
                .map_err(|error| error.context(&namespace))?,
            update: self
                .update(&mut event, &collection)
                .map_err(|error| error.context(&namespace))?,
        };
        self.check_images(op, &change, &collection, &event);

        self.emit(
            &collection,
            id,
            op,
            change,
            self.source(&namespace, &event, Snapshot::False),
            out,
        );

        Ok(())
    }

    fn heartbeat(&mut self) -> Option<Record> {
        self.events.heartbeat()
    }
}
