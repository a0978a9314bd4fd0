//! The config keys and connection setup of Debezium's MongoDB connector.
//!
//! Source: `MongoDbConnectorConfig`, `DefaultMongoDbClientFactory`.

use std::collections::HashMap;

use mongodb::bson::{Bson, Document};
use mongodb::options::{Tls, TlsOptions};
use ottla_connect_api::ConfigType::{Boolean, Class, Int, List, Long, Password, String as Text};
use ottla_connect_api::{Config, ConfigDef, ConfigKey, ConfigProblem, Result};

use super::fields::{self, EXCLUDES, RENAMES};
use super::filter::{NamePatterns, SNAPSHOT_LIST};
use crate::connection::{self, Connection};
use crate::documents::{parse, parse_pipeline};
use crate::scope::{Namespace, Scope};

pub(super) const URI: &str = "mongodb.connection.string";
pub(super) const MODE: &str = "capture.mode";
pub(super) const SNAPSHOT: &str = "snapshot.mode";
pub(super) const START_TIME: &str = "capture.start.op.time";
pub(super) const PIPELINE: &str = "cursor.pipeline";
pub(super) const OVERSIZE: &str = "cursor.oversize.handling.mode";
pub(super) const THRESHOLD: &str = "cursor.oversize.skip.threshold";
pub(super) const OVERRIDES: &str = "snapshot.collection.filter.overrides";
const OVERRIDE: &str = "snapshot.collection.filter.overrides.";
const TIMEOUT: &str = "mongodb.socket.timeout.ms";
const USE_PEM_HINT: &str =
    "name PEM files in mongodb.connection.string, as tlsCAFile and tlsCertificateKeyFile";
const NO_SIGNALS: &str = "signals are not read; ottla connect snapshot reads a collection again";
const NO_JAVA_REASON: &str = "Java classes do not run here";
const HISTORY_KEY_DOC: &str = "Has no effect, as in Debezium, whose examples have it.";

/// Keys shared with Debezium's relational connectors.
const SHARED_CDC_KEYS: [&str; 22] = [
    "topic.prefix",
    "topic.delimiter",
    "topic.heartbeat.prefix",
    "topic.heartbeat.name",
    "topic.transaction",
    "tombstones.on.delete",
    "skipped.operations",
    "extended.headers.enabled",
    "heartbeat.interval.ms",
    "schema.name.adjustment.mode",
    "field.name.adjustment.mode",
    "snapshot.include.collection.list",
    "snapshot.max.threads",
    "snapshot.delay.ms",
    "max.batch.size",
    "max.queue.size",
    "max.queue.size.in.bytes",
    "poll.interval.ms",
    "event.processing.failure.handling.mode",
    "converters",
    "errors.max.retries",
    "retriable.restart.connector.wait.ms",
];

const KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        URI,
        Password,
        "The servers, and optionally the login and TLS.",
    )
    .required(),
    ConfigKey::new(
        "mongodb.user",
        Text,
        "The user who logs in, unless the connection string has one.",
    ),
    ConfigKey::new("mongodb.password", Password, "The user's password."),
    ConfigKey::new(
        "mongodb.authsource",
        Text,
        "The database that has the user.",
    )
    .default("admin"),
    ConfigKey::new(
        "mongodb.ssl.enabled",
        Boolean,
        "Whether the connection uses TLS.",
    )
    .default("false"),
    ConfigKey::new(
        "mongodb.connect.timeout.ms",
        Int,
        "How long opening a connection may take.",
    )
    .default("10000")
    .at_least(0),
    ConfigKey::new(
        "mongodb.server.selection.timeout.ms",
        Int,
        "How long the search for a server may take.",
    )
    .default("30000")
    .at_least(1),
    ConfigKey::new(
        "mongodb.heartbeat.frequency.ms",
        Int,
        "The time between checks of each server.",
    )
    .default("10000")
    .at_least(500),
    ConfigKey::new(
        TIMEOUT,
        Int,
        "How long an answer may take. With 0, as long as the server answers pings.",
    )
    .default("0")
    .at_least(0),
    ConfigKey::new(
        "mongodb.poll.interval.ms",
        Long,
        "Has no effect, as in Debezium.",
    )
    .default("30000")
    .at_least(1),
    ConfigKey::new("database.include.list", Text, "The databases to capture."),
    ConfigKey::new("database.exclude.list", Text, "The databases to leave out."),
    ConfigKey::new(
        "collection.include.list",
        Text,
        "The collections to capture, as DATABASE.COLLECTION.",
    ),
    ConfigKey::new(
        "collection.exclude.list",
        Text,
        "The collections to leave out.",
    ),
    ConfigKey::new("filters.match.mode", Text, "What those four lists hold.")
        .default("regex")
        .one_of(&["regex", "literal"]),
    ConfigKey::new(
        EXCLUDES,
        Text,
        "The fields to leave out, as DATABASE.COLLECTION.FIELD.",
    )
    .check(|text| fields::rules(text, false).map(drop)),
    ConfigKey::new(
        RENAMES,
        Text,
        "The fields to rename, as DATABASE.COLLECTION.FIELD:NAME.",
    )
    .check(|text| fields::rules(text, true).map(drop)),
    ConfigKey::new(
        MODE,
        Text,
        "Whether events have the document after and before a change.",
    )
    .default("change_streams_update_full")
    .one_of(&[
        "change_streams",
        "change_streams_update_full",
        "change_streams_with_pre_image",
        "change_streams_update_full_with_pre_image",
    ]),
    ConfigKey::new(
        "capture.mode.full.update.type",
        Text,
        "Where an update's document comes from.",
    )
    .default("lookup")
    .one_of(&["lookup", "post_image"]),
    ConfigKey::new("capture.scope", Text, "What the change stream covers.")
        .default("deployment")
        .one_of(&["deployment", "database", "collection"]),
    ConfigKey::new(
        "capture.target",
        Text,
        "That database, or that DATABASE.COLLECTION.",
    ),
    ConfigKey::new(
        START_TIME,
        Long,
        "The timestamp at which a connector without offsets begins.",
    )
    .default("-1")
    .at_least(-1),
    ConfigKey::new(SNAPSHOT, Text, "When the documents that exist are read.")
        .default("initial")
        .one_of(&[
            "initial",
            "initial_only",
            "when_needed",
            "always",
            "no_data",
            "never",
        ]),
    ConfigKey::new(
        OVERRIDES,
        List,
        "The collections whose snapshot has a filter, in this key + .DATABASE.COLLECTION.",
    ),
    ConfigKey::new(
        "snapshot.fetch.size",
        Int,
        "The documents in an answer of the server; 0 leaves it to the server.",
    )
    .default("0")
    .at_least(0),
    ConfigKey::new(
        "cursor.max.await.time.ms",
        Int,
        "The longest wait for events; at most 200 counts.",
    )
    .default("0")
    .at_least(0),
    ConfigKey::new(
        PIPELINE,
        Text,
        "The stages that filter and change the events.",
    )
    .check(|text| {
        parse_pipeline(text)
            .map(drop)
            .map_err(|error| error.to_string())
    }),
    ConfigKey::new(
        "cursor.pipeline.order",
        Text,
        "Where they stand beside the connector's own filter.",
    )
    .default("internal_first")
    .one_of(&["internal_first", "user_first", "user_only"]),
    ConfigKey::new(OVERSIZE, Text, "What an event above 16 MB does.")
        .default("fail")
        .one_of(&["fail", "skip", "split"]),
    ConfigKey::new(
        THRESHOLD,
        Int,
        "The bytes of a document above which skip leaves out its event.",
    )
    .default("0")
    .at_least(0),
    ConfigKey::new(
        "schema.history.internal.kafka.bootstrap.servers",
        Text,
        HISTORY_KEY_DOC,
    ),
    ConfigKey::new(
        "database.history.kafka.bootstrap.servers",
        Text,
        HISTORY_KEY_DOC,
    ),
    ConfigKey::new(
        "mongodb.ssl.invalid.hostname.allowed",
        Boolean,
        "Accepts a certificate for another host.",
    )
    .default("false")
    .fixed("the host's name is always checked"),
    ConfigKey::new("mongodb.ssl.keystore", Text, "The client's certificate.").fixed(USE_PEM_HINT),
    ConfigKey::new("mongodb.ssl.keystore.password", Password, "Its password.").fixed(USE_PEM_HINT),
    ConfigKey::new("mongodb.ssl.keystore.type", Text, "Its format.")
        .default("PKCS12")
        .fixed(USE_PEM_HINT),
    ConfigKey::new("mongodb.ssl.truststore", Text, "The certificates to trust.")
        .fixed(USE_PEM_HINT),
    ConfigKey::new(
        "mongodb.ssl.truststore.password",
        Password,
        "Their password.",
    )
    .fixed(USE_PEM_HINT),
    ConfigKey::new("mongodb.ssl.truststore.type", Text, "Their format.")
        .default("PKCS12")
        .fixed(USE_PEM_HINT),
    ConfigKey::new(
        "mongodb.authentication.class",
        Text,
        "The class that logs in.",
    )
    .default("io.debezium.connector.mongodb.connection.DefaultMongoDbAuthProvider")
    .fixed(NO_JAVA_REASON),
    ConfigKey::new("post.processors", List, "Java classes that change events.")
        .fixed(NO_JAVA_REASON),
    ConfigKey::new(
        "topic.naming.strategy",
        Class,
        "The class that names topics.",
    )
    .default("io.debezium.schema.DefaultTopicNamingStrategy")
    .fixed("rename topics with a transform, such as RegexRouter"),
    ConfigKey::new(
        "provide.transaction.metadata",
        Boolean,
        "Reports where transactions begin and end.",
    )
    .default("false")
    .fixed("source.lsid and source.txnNumber name an event's transaction"),
    ConfigKey::new("signal.data.collection", Text, "The collection of signals.").fixed(NO_SIGNALS),
    ConfigKey::new("signal.enabled.channels", List, "Where signals come from.")
        .default("source")
        .fixed(NO_SIGNALS),
    ConfigKey::new(
        "incremental.snapshot.chunk.size",
        Int,
        "The documents in a chunk.",
    )
    .default("1024")
    .fixed(NO_SIGNALS),
];

pub(crate) fn config_def() -> ConfigDef {
    let relational = ottla_connector_capture::config_def();
    let shared: Vec<ConfigKey> = relational
        .keys()
        .iter()
        .filter(|key| SHARED_CDC_KEYS.contains(&key.facts().name))
        .cloned()
        .collect();
    ConfigDef::new(&shared)
        .with_keys(KEYS)
        .with_prefix(OVERRIDE)
}

/// Adds defaults for the relational connectors' keys, which the shared event builder reads.
pub(super) fn with_relational_defaults(config: &Config) -> Result<Config> {
    let unused =
        ["database.hostname", "database.user"].map(|name| ConfigKey::new(name, Text, "Not used."));
    ottla_connector_capture::config_def()
        .with_keys(&unused)
        .with_keys(KEYS)
        .parse(config.originals())
}

pub(super) fn has_pipeline(config: &Config) -> bool {
    parse_pipeline(config.string(PIPELINE)).is_ok_and(|stages| !stages.is_empty())
}

/// Returns the advice for a snapshot that would emit data that the pipeline filters out.
pub(super) fn pipeline_advice(name: &str) -> String {
    format!(
        "{PIPELINE} applies only to changes, so a snapshot would send what it leaves out: list \
         {name} in {OVERRIDES}, set {OVERRIDE}{name} to a filter, or to {{}} for all documents, \
         and hide fields with {EXCLUDES}"
    )
}

pub(super) fn has_pre_images(config: &Config) -> bool {
    config.string(MODE).ends_with("with_pre_image")
}

pub(super) fn has_post_images(config: &Config) -> bool {
    config.string("capture.mode.full.update.type") == "post_image"
}

pub(super) fn scope(config: &Config) -> Result<Scope, &'static str> {
    match (
        config.string("capture.scope"),
        config.optional("capture.target"),
    ) {
        ("deployment", None) => Ok(Scope::Deployment),
        ("deployment", Some(_)) => {
            Err("capture.target has no effect without capture.scope=database or collection.")
        }
        ("database", Some(name)) if !name.contains('.') => Ok(Scope::Database(name.to_owned())),
        ("database", _) => Err("Set capture.target to the name of a database."),
        (_, name) => name
            .and_then(Namespace::parse)
            .map(Scope::Collection)
            .ok_or("Set capture.target to DATABASE.COLLECTION."),
    }
}

pub(super) fn snapshot_filters(config: &Config) -> Result<HashMap<Namespace, Document>, String> {
    let listed = config.list(OVERRIDES);
    let given = config.with_prefix(OVERRIDE);
    if let Some(name) = given.keys().find(|name| !listed.contains(name)) {
        return Err(format!(
            "List {name} in {OVERRIDES}, or its filter has no effect."
        ));
    }

    let entry = |name: &String| match (
        Namespace::parse(name),
        given.get(name).map(|text| parse(text)),
    ) {
        (None, _) => Err(format!(
            "Write {name} in {OVERRIDES} as DATABASE.COLLECTION."
        )),
        (Some(namespace), Some(Ok(Bson::Document(filter)))) => Ok((namespace, filter)),
        _ => Err(format!(
            "Set {OVERRIDE}{name} to a filter in JSON, with quoted names."
        )),
    };

    listed
        .iter()
        .filter(|name| !name.is_empty())
        .map(entry)
        .collect()
}

pub(super) fn problems(config: &Config) -> Vec<ConfigProblem> {
    let mut problems = Vec::new();
    let mut add = |key: &str, message: Option<String>| {
        problems.extend(message.map(|message| ConfigProblem::new(key, message)))
    };
    add(
        "topic.prefix",
        config
            .string("topic.prefix")
            .is_empty()
            .then(|| "topic.prefix must not be empty.".to_owned()),
    );

    for what in ["database", "collection"] {
        let include = format!("{what}.include.list");
        let exclude = format!("{what}.exclude.list");
        let has_both = config
            .optional(&include)
            .and(config.optional(&exclude))
            .is_some();
        add(
            &exclude,
            has_both.then(|| format!("Set either {include} or {exclude}, not both.")),
        );

        for key in [&include, &exclude] {
            add(
                key,
                NamePatterns::from_config(config, key)
                    .err()
                    .map(|error| error.to_string()),
            );
        }
    }

    add(
        SNAPSHOT_LIST,
        NamePatterns::from_config(config, SNAPSHOT_LIST)
            .err()
            .map(|error| error.to_string()),
    );

    let unknown = config
        .list("skipped.operations")
        .iter()
        .find(|code| !["c", "u", "d", "t", "none"].contains(&code.as_str()));
    add(
        "skipped.operations",
        unknown.map(|code| format!("{code} is not an operation: use c, u, d or none.")),
    );
    add("capture.target", scope(config).err().map(str::to_owned));
    add(OVERRIDES, snapshot_filters(config).err());

    let lacks_threshold = config.string(OVERSIZE) == "skip" && config.integer(THRESHOLD) == 0;
    add(
        THRESHOLD,
        lacks_threshold.then(|| format!("{OVERSIZE}=skip needs {THRESHOLD}.")),
    );

    let ignores_time = config.integer(START_TIME) >= 0 && super::takes_snapshots(config);
    add(
        START_TIME,
        ignores_time.then(|| format!("{START_TIME} needs {SNAPSHOT}=no_data.")),
    );
    problems
}

/// Connects and authenticates. The connection string takes precedence over other keys.
pub(super) async fn connect(config: &Config) -> Result<Connection> {
    let mut options = connection::options(config, URI).await?;
    let mut login = URI;
    if let Some(user) = config.optional("mongodb.user") {
        let credential = options.credential.get_or_insert_default();
        if credential.username.is_none() {
            credential.username = Some(user.to_owned());
            credential.password = config.optional("mongodb.password").map(str::to_owned);
            credential.source = Some(config.string("mongodb.authsource").to_owned());
            login = "mongodb.user and mongodb.password";
        }
    }

    if config.boolean("mongodb.ssl.enabled") {
        options
            .tls
            .get_or_insert_with(|| Tls::Enabled(TlsOptions::default()));
    }

    options
        .connect_timeout
        .get_or_insert(config.millis("mongodb.connect.timeout.ms"));
    options
        .server_selection_timeout
        .get_or_insert(config.millis("mongodb.server.selection.timeout.ms"));
    options
        .heartbeat_freq
        .get_or_insert(config.millis("mongodb.heartbeat.frequency.ms"));
    let limit = Some((config.millis(TIMEOUT), TIMEOUT)).filter(|(limit, _)| !limit.is_zero());
    Connection::from_options(options, limit, login).await
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::debezium) fn config(more: &[(&str, &str)]) -> Config {
        let all = [("topic.prefix", "p"), (URI, "mongodb://localhost")]
            .into_iter()
            .chain(more.iter().copied());
        config_def()
            .parse(
                &all.map(|(key, value)| (key.to_owned(), value.to_owned()))
                    .collect(),
            )
            .unwrap()
    }

    #[test]
    fn every_shared_key_exists() {
        assert_eq!(
            SHARED_CDC_KEYS.iter().find(|name| !config_def().has(name)),
            None
        );
    }

    #[test]
    fn a_key_that_would_have_no_effect_is_refused() {
        assert_eq!(problems(&config(&[])), []);
        for pair in [
            ("capture.target", "shop"),
            (START_TIME, "1"),
            (OVERSIZE, "skip"),
            (OVERRIDES, "a.b"),
            ("collection.include.list", "*"),
        ] {
            assert_eq!(problems(&config(&[pair])).len(), 1, "{pair:?}");
        }
        assert_eq!(
            problems(&config(&[(
                "snapshot.collection.filter.overrides.a.b",
                "{}"
            )]))
            .len(),
            1
        );
    }
}
