//! The source that is compatible with the config, records and offsets of MongoDB's own connector.

use mongodb::bson::{Document, Timestamp, doc};
use mongodb::options::{ChangeStreamOptions, FullDocumentBeforeChangeType, FullDocumentType};
use ottla_connect_api::{
    Bytes, Config, ConfigDef, ConfigKey, ConfigProblem, ConfigType, ConnectError, Connector,
    Context, Data, JsonMap, Offsets, Record, Result, Schema, SourceConnector, SourceTask, Type,
    async_trait,
};
use ottla_wire::common::pattern::Pattern;

use crate::connection::{self, Connection, URI, default_only_key, simple_name};
use crate::copy::SnapshotDocument;
use crate::documents::{parse, parse_pipeline};
use crate::json::Formatter;
use crate::losses::LossRecorder;
use crate::scope::{Namespace, Scope};
use crate::stream::{MAX_AWAIT_TIME, Request, Stream};
use crate::task::{Format, Plan, Task};

const COPY_PIPELINE: &str = "startup.mode.copy.existing.pipeline";
const COPY_NAMESPACES: &str = "startup.mode.copy.existing.namespace.regex";
const START_TIME: &str = "startup.mode.timestamp.start.at.operation.time";
const ONLY_DOCUMENTS: &str = "publish.full.document.only";
const TOMBSTONES: &str = "publish.full.document.only.tombstone.on.delete";

pub(crate) fn config_def() -> ConfigDef {
    let text = |name, doc| ConfigKey::new(name, ConfigType::String, doc);
    let flag = |name, default, doc| ConfigKey::new(name, ConfigType::Boolean, doc).default(default);
    let format = |name| {
        text(name, "Whether a document becomes JSON text or BSON bytes.")
            .default("json")
            .one_of(&["json", "bson"])
    };
    let pipeline = |name, doc| {
        text(name, doc).default("[]").check(|text| {
            parse_pipeline(text)
                .map(drop)
                .map_err(|error| error.to_string())
        })
    };

    ConfigDef::new(&connection::KEYS).with_keys(&[
        text("database", "The database. The default is all."),
        text("collection", "The collection. The default is all."),
        pipeline("pipeline", "The stages that filter and change the events."),
        text(
            "topic.prefix",
            "What stands before DATABASE.COLLECTION in a topic's name.",
        ),
        text("topic.suffix", "What stands after it."),
        text(
            "topic.separator",
            "What stands between the parts of a topic's name.",
        )
        .default("."),
        text(
            "topic.namespace.map",
            "A JSON object with topics for DATABASE.COLLECTION, DATABASE or *.",
        )
        .check(|text| topic_map(text).map(drop).map_err(|error| error.to_string())),
        format("output.format.key"),
        format("output.format.value"),
        text("output.json.formatter", "The form of JSON.")
            .default("DefaultJson")
            .check(|class| {
                Formatter::from_class(simple_name(class))
                    .map(drop)
                    .ok_or_else(|| "use DefaultJson, ExtendedJson or SimplifiedJson".to_owned())
            }),
        flag(
            ONLY_DOCUMENTS,
            "false",
            "Whether a record has the document instead of the event.",
        ),
        flag(
            TOMBSTONES,
            "false",
            "Whether a deletion then becomes a tombstone.",
        ),
        flag(
            "change.stream.document.key.as.key",
            "true",
            "Whether the key names the document instead of the event.",
        ),
        flag(
            "change.stream.show.expanded.events",
            "false",
            "Whether changes of collections and indexes are events too.",
        ),
        text(
            "change.stream.full.document",
            "Whether an update's event has the document.",
        )
        .default("")
        .one_of(&["", "default", "updateLookup", "whenAvailable", "required"]),
        text(
            "change.stream.full.document.before.change",
            "Whether an event has the document as it was before.",
        )
        .default("")
        .one_of(&["", "off", "whenAvailable", "required"]),
        text("startup.mode", "Where a connector without offsets begins.")
            .default("")
            .one_of(&["", "latest", "timestamp", "copy_existing"]),
        flag(
            "copy.existing",
            "false",
            "The older form of startup.mode=copy_existing.",
        ),
        text(
            START_TIME,
            "The time to begin at, in ISO 8601 or in seconds.",
        )
        .check(|text| start_time(text).map(drop)),
        pipeline(
            COPY_PIPELINE,
            "The stages that filter and change the documents to copy.",
        ),
        text(
            COPY_NAMESPACES,
            "An expression that is searched in DATABASE.COLLECTION.",
        )
        .check(|text| {
            Pattern::new(text)
                .map(drop)
                .map_err(|error| error.to_string())
        }),
        ConfigKey::new(
            "poll.max.batch.size",
            ConfigType::Int,
            "The most records in a batch.",
        )
        .default("1000")
        .at_least(1),
        ConfigKey::new(
            "poll.await.time.ms",
            ConfigType::Long,
            "The longest wait for events; at most 200 counts.",
        )
        .default("5000")
        .at_least(1),
        ConfigKey::new(
            "batch.size",
            ConfigType::Int,
            "The events in an answer of the server; 0 leaves it to the server.",
        )
        .default("0")
        .at_least(0),
        text(
            "offset.partition.name",
            "The name of the source partition. A new name starts again.",
        ),
        default_only_key("output.schema.infer.value", "false"),
    ])
}

/// Parses the JSON map from namespaces to topics. Keys that are regular expressions are rejected.
fn topic_map(text: &str) -> Result<Document> {
    let parsed = if text.is_empty() {
        Document::new().into()
    } else {
        parse(text)?
    };
    let is_plain = |map: &&Document| {
        map.iter()
            .all(|(key, topic)| !key.starts_with('/') && topic.as_str().is_some())
    };
    parsed
        .as_document()
        .filter(is_plain)
        .cloned()
        .ok_or_else(|| ConnectError::config("it must map names, not expressions, to topics"))
}

fn start_time(text: &str) -> Result<Option<Timestamp>, String> {
    let seconds = text.parse().ok().or_else(|| {
        text.parse::<jiff::Timestamp>()
            .ok()?
            .as_second()
            .try_into()
            .ok()
    });
    match seconds {
        None if !text.is_empty() => Err("use ISO 8601, or the seconds since 1970".to_owned()),
        _ => Ok(seconds.map(|time| Timestamp { time, increment: 0 })),
    }
}

fn should_copy_existing(config: &Config) -> bool {
    config
        .optional("startup.mode")
        .map_or(config.boolean("copy.existing"), |mode| {
            mode == "copy_existing"
        })
}

/// Returns the source partition, which names the servers without credentials.
fn partition(config: &Config) -> JsonMap {
    let (scheme, rest) = config.string(URI).split_once("://").unwrap_or_default();
    let hosts = rest
        .split(['/', '?'])
        .next()
        .and_then(|authority| authority.rsplit('@').next())
        .unwrap_or("");
    let collection = config
        .optional("collection")
        .map(|name| format!(".{name}"))
        .unwrap_or_default();
    let own = format!(
        "{scheme}://{hosts}/{}{collection}",
        config.string("database")
    );
    JsonMap::from_iter([(
        "ns".to_owned(),
        config
            .optional("offset.partition.name")
            .map_or(own, str::to_owned)
            .into(),
    )])
}

/// Fails if an offset for the same data is stored under different hosts. Otherwise, replacing a
/// replica set member in the URI would silently skip the changes since that offset.
fn check_hosts(config: &Config, offsets: &Offsets) -> Result<()> {
    fn partition_namespace(partition: &JsonMap) -> Option<&str> {
        let (_scheme, rest) = partition.get("ns")?.as_str()?.split_once("://")?;
        let (_hosts, namespace) = rest.split_once('/')?;
        Some(namespace)
    }

    let own = partition(config);
    let is_unnamed = config.optional("offset.partition.name").is_none();
    match offsets
        .iter()
        .find(|(other, _)| is_unnamed && partition_namespace(other) == partition_namespace(&own))
    {
        None => Ok(()),
        Some((other, _)) => Err(ConnectError::config(format!(
            "the stored offset is for other hosts than those in {URI}; to continue from it, set \
             offset.partition.name to {}, and to begin again, stop the connector and reset its \
             offsets",
            other["ns"]
        ))),
    }
}

/// Returns an offset's resume token. An offset from an unfinished Java snapshot has none.
fn token(offset: &JsonMap) -> Option<Document> {
    parse(offset.get("_id")?.as_str()?)
        .ok()?
        .as_document()
        .filter(|token| token.contains_key("_data"))
        .cloned()
}

/// Also handles events whose `operationType` was removed by a pipeline.
fn is_deletion(event: &Document) -> bool {
    event.get_str("operationType").map_or_else(
        |_| !event.contains_key("fullDocument"),
        |operation| operation == "delete",
    )
}

pub(crate) struct MongoSource;

#[async_trait]
impl Connector for MongoSource {
    fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
        if config.optional("collection").is_some() && config.optional("database").is_none() {
            return vec![ConfigProblem::new(
                "database",
                "collection needs a database",
            )];
        }
        if config.optional(START_TIME).is_some() && config.string("startup.mode") != "timestamp" {
            return vec![ConfigProblem::new(
                START_TIME,
                format!("{START_TIME} needs startup.mode=timestamp"),
            )];
        }
        Vec::new()
    }

    async fn validate(&self, config: &Config) -> Vec<ConfigProblem> {
        let problems = self.problems(config);
        if problems.is_empty() {
            connection::validate(config).await
        } else {
            problems
        }
    }
}

#[async_trait]
impl SourceConnector for MongoSource {
    async fn start_task(
        &self,
        config: &Config,
        context: Context,
        offsets: Offsets,
    ) -> Result<Box<dyn SourceTask>> {
        connection::warn_of_ignored_options(config, URI, &context);
        let stored = offsets.get(&partition(config));
        if stored.is_none() {
            check_hosts(config, &offsets)?;
        }

        let is_copying =
            should_copy_existing(config) && stored.is_none_or(|offset| offset.contains_key("copy"));
        let token = stored.and_then(token);
        if stored.is_some() && token.is_none() && !is_copying {
            return Err(ConnectError::failed(
                "the stored offset has no resume token; stop the connector, and reset its offsets",
            ));
        }

        let is_unfiltered = parse_pipeline(config.string("pipeline"))?.is_empty();
        let plan = Plan {
            copies_first: is_copying,
            follows: true,
            recovers: false,
            checks_collections: is_unfiltered,
            max_records: config.count("poll.max.batch.size"),
            copy_batch_size: None,
        };

        let stream = Stream::new(
            Connection::open(config).await?,
            change_stream_request(config)?,
            token,
        );
        Task::start(RecordBuilder::new(config, &context)?, plan, stream, context).await
    }

    fn reads_tables_again(&self) -> bool {
        true
    }

    fn supports_exactly_once(&self, config: &Config) -> bool {
        !should_copy_existing(config)
    }

    async fn alter_offsets(
        &self,
        _: &Config,
        offsets: &[(JsonMap, Option<JsonMap>)],
    ) -> Result<bool> {
        match offsets
            .iter()
            .all(|(_, offset)| offset.as_ref().is_none_or(|offset| token(offset).is_some()))
        {
            true => Ok(true),
            false => Err(ConnectError::failed(
                r#"an offset must have a resume token, as in {"_id": "{\"_data\": \"82...\"}"}"#,
            )),
        }
    }
}

fn change_stream_request(config: &Config) -> Result<Request> {
    let mut options = ChangeStreamOptions::default();

    // Without the lookup an update may have no document, and so would not be published.
    let full = if config.boolean(ONLY_DOCUMENTS) {
        "updateLookup"
    } else {
        config.string("change.stream.full.document")
    };
    options.full_document = match full {
        "updateLookup" => Some(FullDocumentType::UpdateLookup),
        "whenAvailable" => Some(FullDocumentType::WhenAvailable),
        "required" => Some(FullDocumentType::Required),
        _ => None,
    };
    options.full_document_before_change =
        match config.string("change.stream.full.document.before.change") {
            "whenAvailable" => Some(FullDocumentBeforeChangeType::WhenAvailable),
            "required" => Some(FullDocumentBeforeChangeType::Required),
            _ => None,
        };

    options.show_expanded_events = config
        .boolean("change.stream.show.expanded.events")
        .then_some(true);
    options.batch_size = config
        .count("batch.size")
        .try_into()
        .ok()
        .filter(|size| *size > 0);
    options.max_await_time = Some(MAX_AWAIT_TIME.min(config.millis("poll.await.time.ms")));

    if config.string("startup.mode") == "timestamp" {
        options.start_at_operation_time =
            start_time(config.string(START_TIME)).map_err(ConnectError::config)?;
    }

    let scope = match (config.optional("database"), config.optional("collection")) {
        (Some(database), Some(collection)) => {
            Scope::Collection(Namespace::new(database, collection))
        }
        (Some(database), None) => Scope::Database(database.to_owned()),
        (None, _) => Scope::Deployment,
    };

    Ok(Request {
        scope,
        options,
        pipeline: parse_pipeline(config.string("pipeline"))?,
        // Otherwise a document from a split event would be keyed by the resume token.
        joins_fragments: config.boolean(ONLY_DOCUMENTS),
        lost_history_advice: "stop the connector, reset its offsets, and use \
                              startup.mode=copy_existing",
        large_event_advice: r#"end pipeline with the stage {"$changeStreamSplitLargeEvent": {}}"#,
    })
}

struct RecordBuilder {
    config: Config,
    formatter: Formatter,
    topics: Document,
    copied_namespaces: Pattern,
    losses: LossRecorder,
}

impl RecordBuilder {
    fn new(config: &Config, context: &Context) -> Result<RecordBuilder> {
        Ok(RecordBuilder {
            config: config.clone(),
            formatter: Formatter::from_class(simple_name(config.string("output.json.formatter")))
                .unwrap_or(Formatter::DEFAULT),
            topics: topic_map(config.string("topic.namespace.map"))?,
            copied_namespaces: Pattern::new(config.string(COPY_NAMESPACES))
                .map_err(ConnectError::config)?,
            losses: LossRecorder(context.clone()),
        })
    }

    /// Returns an event's topic, or `None` if its database is unknown.
    fn topic(&self, event: &Document) -> Option<String> {
        let namespace = event.get_document("ns").ok();
        let part = |key: &str, setting: &str| {
            namespace
                .and_then(|namespace| namespace.get_str(key).ok())
                .or(self.config.optional(setting))
        };
        let database = part("db", "database")?;
        let collection = part("coll", "collection");
        let separator = self.config.string("topic.separator");

        let mapped = |key: &str| self.topics.get_str(key).ok();
        // A mapping for the collection, or else `*`, replaces both names. One for the database
        // takes precedence over `*`, and replaces only the database's name.
        let middle = match (
            collection.and_then(|name| mapped(&format!("{database}.{name}"))),
            mapped(database),
            mapped("*"),
        ) {
            (Some(topic), ..) | (None, None, Some(topic)) => [Some(topic), None],
            (None, own, _) => [own.or(Some(database)), collection],
        };

        let parts = [
            self.config.optional("topic.prefix"),
            middle[0],
            middle[1],
            self.config.optional("topic.suffix"),
        ];
        Some(
            parts
                .into_iter()
                .flatten()
                .collect::<Vec<_>>()
                .join(separator),
        )
    }

    /// Returns an event's collection name for ledger entries.
    fn table(&self, event: &Document) -> String {
        Namespace::from_event(event, "ns")
            .map(|namespace| namespace.to_string())
            .or_else(|| self.topic(event))
            .unwrap_or_default()
    }

    /// Encodes a document as BSON or JSON, as the config key `format` says.
    fn data(&self, document: &Document, format: &str, event: &Document) -> Result<Data> {
        if self.config.string(format) == "bson" {
            return Ok(Data::new(
                Schema::shared(Type::Bytes, false),
                Bytes::from(document.to_vec().map_err(ConnectError::failed)?),
            ));
        }
        let written = self.formatter.write(document);
        if written.is_ambiguous {
            self.losses.ambiguous(
                &self.table(event),
                Some(event),
                &format!("set {format}=bson, with ByteArrayConverter"),
            );
        }
        Ok(Data::new(Schema::shared(Type::String, false), written.text))
    }

    fn record(&self, event: &Document) -> Result<Option<Record>> {
        // The Java connector does not publish invalidate events, which have no namespace.
        if event
            .get_str("operationType")
            .is_ok_and(|operation| operation == "invalidate")
        {
            return Ok(None);
        }

        // A lookup finds nothing if a delete follows, which matters only if that has no record.
        if event.get_null("fullDocument").is_ok()
            && !is_deletion(event)
            && self.config.boolean(ONLY_DOCUMENTS)
            && !self.config.boolean(TOMBSTONES)
        {
            let suggested_fix = format!(
                "enable changeStreamPreAndPostImages, and set change.stream.full.document=required \
                 without {ONLY_DOCUMENTS}"
            );
            self.losses
                .record_failed_lookup(&self.table(event), event, &suggested_fix);
        }

        let value = match (
            self.config.boolean(ONLY_DOCUMENTS),
            event.get_document("fullDocument"),
        ) {
            (false, _) => self.data(event, "output.format.value", event)?,
            (true, Ok(document)) => self.data(document, "output.format.value", event)?,
            (true, _)
                if self.config.boolean(TOMBSTONES)
                    && event.contains_key("documentKey")
                    && is_deletion(event) =>
            {
                Data::default()
            }
            (true, _) => return Ok(None),
        };

        let key = match event.get_document("documentKey") {
            Ok(key) if self.config.boolean("change.stream.document.key.as.key") => {
                self.data(key, "output.format.key", event)?
            }
            _ => self.data(&doc! {"_id": event.get("_id")}, "output.format.key", event)?,
        };
        let topic = self.topic(event).ok_or_else(|| {
            ConnectError::failed("an event names no database; let the pipeline keep the field ns")
        })?;
        Ok(Some(Record::new(topic, key, value)))
    }
}

impl Format for RecordBuilder {
    fn partition(&self) -> JsonMap {
        partition(&self.config)
    }

    fn offset(&self, token: &Document, is_copying: bool) -> Result<JsonMap> {
        let mut offset =
            JsonMap::from_iter([("_id".to_owned(), Formatter::DEFAULT.text(token).into())]);
        offset.extend(is_copying.then(|| ("copy".to_owned(), "true".into())));
        Ok(offset)
    }

    fn captures(&self, _: &Namespace) -> Result<bool> {
        Ok(true)
    }

    fn copies(&self, namespace: &Namespace) -> Result<bool> {
        self.copied_namespaces
            .is_match(&namespace.to_string())
            .map_err(ConnectError::config)
    }

    fn publishes_drops(&self) -> bool {
        !self.config.boolean(ONLY_DOCUMENTS)
    }

    /// Builds a pipeline that wraps documents as insert events, then runs the user's stages.
    fn copy_pipeline(&self, namespace: &Namespace) -> Result<Vec<Document>> {
        let mut pipeline = parse_pipeline(self.config.string(COPY_PIPELINE))?;
        pipeline.push(doc! {"$replaceRoot": {"newRoot": {
            "_id": {"_id": "$_id", "copyingData": true},
            "operationType": "insert",
            "documentKey": {"_id": "$_id"},
            "fullDocument": "$$ROOT",
            "ns": {"$literal": {"db": &namespace.database, "coll": &namespace.collection}},
        }}});
        // MongoDB allows this stage only in a change stream.
        let own = parse_pipeline(self.config.string("pipeline"))?;
        pipeline.extend(
            own.into_iter()
                .filter(|stage| !stage.contains_key("$changeStreamSplitLargeEvent")),
        );
        Ok(pipeline)
    }

    fn copied(
        &mut self,
        SnapshotDocument {
            namespace, read, ..
        }: SnapshotDocument,
        out: &mut Vec<Record>,
    ) -> Result<()> {
        let mut event = read.document;
        event.entry("ns").or_insert_with(|| {
            doc! {"db": &namespace.database, "coll": &namespace.collection}.into()
        });
        self.changed(event, out)
    }

    fn changed(&mut self, event: Document, out: &mut Vec<Record>) -> Result<()> {
        out.extend(self.record(&event)?);
        Ok(())
    }
}
