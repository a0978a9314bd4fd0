//! Config keys shared by Debezium's relational database connectors.
//!
//! Source: `CommonConnectorConfig`, `RelationalDatabaseConnectorConfig`.

use ottla_connect_api::ConfigType::{Boolean, Class, Int, List, Long, Password, String as Text};
use ottla_connect_api::{Config, ConfigDef, ConfigKey, ConfigProblem};

use crate::filter::{Patterns, key_columns};
use crate::incremental;
use crate::names::{NameAdjustment, is_topic_character};
use crate::reselect::{self, Reselectors};
use crate::table::mask_rules;

const TIME_MODES: &[&str] = &[
    "adaptive",
    "adaptive_time_microseconds",
    "connect",
    "isostring",
    "microseconds",
    "nanoseconds",
];
const RESTART_NOTE: &str = "the worker restarts a failed task, with its own backoff";

const fn regex_list_key(name: &'static str, doc: &'static str) -> ConfigKey {
    ConfigKey::new(name, Text, doc).check(Patterns::check)
}

const fn topic_part_key(name: &'static str, doc: &'static str) -> ConfigKey {
    ConfigKey::new(name, Text, doc).check(|text| match text.chars().all(is_topic_character) {
        true => Ok(()),
        false => Err("a topic's name has only letters, digits, '.', '_' and '-'".to_owned()),
    })
}

const KEYS: &[ConfigKey] = &[
    topic_part_key(
        "topic.prefix",
        "Begins the names of the topics, and names the connector's offset.",
    )
    .required(),
    ConfigKey::new("database.hostname", Text, "The server's name or address.").required(),
    ConfigKey::new("database.user", Text, "The user who logs in.").required(),
    ConfigKey::new("database.password", Password, "The user's password."),
    ConfigKey::new(
        "database.query.timeout.ms",
        Int,
        "How long a query may stay silent. 0 is for ever.",
    )
    .default("600000")
    .at_least(0),
    regex_list_key(
        "table.include.list",
        "Regular expressions for the qualified names of the tables to capture.",
    ),
    regex_list_key(
        "table.exclude.list",
        "Regular expressions for the tables to leave out.",
    ),
    regex_list_key(
        "column.include.list",
        "Regular expressions for the qualified names of the columns in values.",
    ),
    regex_list_key(
        "column.exclude.list",
        "Regular expressions for the columns to leave out of values.",
    ),
    regex_list_key(
        "column.propagate.source.type",
        "Regular expressions for the columns whose schemas name their SQL type.",
    ),
    regex_list_key(
        "datatype.propagate.source.type",
        "The same, with the name of the type in place of the column's.",
    ),
    regex_list_key(
        "snapshot.include.collection.list",
        "Regular expressions for the captured tables that a snapshot reads.",
    ),
    ConfigKey::new(
        "snapshot.select.statement.overrides",
        List,
        "The tables that have a query of their own, in this key + .TABLE.",
    ),
    ConfigKey::new(
        "message.key.columns",
        Text,
        "Keys other than the primary key: TABLE:COLUMN,COLUMN;TABLE:COLUMN",
    )
    .check(|text| key_columns(text).map(drop)),
    ConfigKey::new(
        "tombstones.on.delete",
        Boolean,
        "Whether a tombstone follows each delete.",
    )
    .default("true"),
    ConfigKey::new(
        "skipped.operations",
        List,
        "The operations to leave out: c, u, d and t, or none.",
    )
    .default("t"),
    ConfigKey::new(
        "skip.messages.without.change",
        Boolean,
        "Leaves out updates that change no captured column.",
    )
    .default("false"),
    ConfigKey::new(
        "provide.transaction.metadata",
        Boolean,
        "Reports where transactions begin and end.",
    )
    .default("false"),
    ConfigKey::new(
        "extended.headers.enabled",
        Boolean,
        "Names the connector in each change's headers.",
    )
    .default("true"),
    ConfigKey::new(
        "heartbeat.interval.ms",
        Int,
        "The time between heartbeat records. 0 sends none.",
    )
    .default("0")
    .at_least(0),
    ConfigKey::new(
        "heartbeat.action.query",
        Text,
        "A statement that runs with each heartbeat.",
    ),
    topic_part_key(
        "topic.heartbeat.prefix",
        "Begins the name of the topic of heartbeats.",
    )
    .default("__debezium-heartbeat"),
    topic_part_key(
        "topic.heartbeat.name",
        "The whole name of the topic of heartbeats.",
    ),
    topic_part_key(
        "topic.transaction",
        "Ends the name of the topic of transactions.",
    )
    .default("transaction"),
    topic_part_key(
        "topic.delimiter",
        "Stands between the parts of a topic's name.",
    )
    .default("."),
    ConfigKey::new("decimal.handling.mode", Text, "The form of decimals.")
        .default("precise")
        .one_of(&["precise", "double", "string"]),
    ConfigKey::new("time.precision.mode", Text, "The form of dates and times.")
        .default("adaptive")
        .one_of(TIME_MODES),
    ConfigKey::new("binary.handling.mode", Text, "The form of bytes.")
        .default("bytes")
        .one_of(&["bytes", "base64", "base64-url-safe", "hex"]),
    ConfigKey::new(
        "schema.name.adjustment.mode",
        Text,
        "Makes the names of schemas fit Avro.",
    )
    .default("none")
    .one_of(NameAdjustment::NAMES),
    ConfigKey::new(
        "field.name.adjustment.mode",
        Text,
        "Makes the names of fields fit Avro.",
    )
    .default("none")
    .one_of(NameAdjustment::NAMES),
    ConfigKey::new(
        "event.converting.failure.handling.mode",
        Text,
        "What a value does that its field cannot hold.",
    )
    .default("warn")
    .one_of(&["fail", "warn", "skip"]),
    ConfigKey::new("max.batch.size", Int, "The most changes in a batch.")
        .default("2048")
        .at_least(1),
    ConfigKey::new(
        "max.queue.size",
        Int,
        "An upper limit that always holds: no changes are queued.",
    )
    .default("8192")
    .at_least(1),
    ConfigKey::new(
        "max.queue.size.in.bytes",
        Long,
        "An upper limit that always holds: no changes are queued.",
    )
    .default("0")
    .at_least(0),
    ConfigKey::new(
        "poll.interval.ms",
        Long,
        "An upper limit that always holds: changes are passed on at once.",
    )
    .default("500")
    .at_least(1),
    ConfigKey::new(
        "snapshot.fetch.size",
        Int,
        "An upper limit that always holds: a snapshot's rows are streamed.",
    )
    .at_least(0),
    ConfigKey::new(
        "snapshot.max.threads",
        Int,
        "An upper limit that always holds: a snapshot has one thread.",
    )
    .default("1")
    .at_least(1),
    ConfigKey::new("snapshot.delay.ms", Long, "The wait before a snapshot.")
        .default("0")
        .fixed("a snapshot begins at once"),
    ConfigKey::new(
        "event.processing.failure.handling.mode",
        Text,
        "What a change does that cannot be read.",
    )
    .default("fail")
    .fixed("a change that cannot be read always fails the task"),
    ConfigKey::new(
        "table.ignore.builtin",
        Boolean,
        "Leaves out the system's tables.",
    )
    .default("true")
    .fixed("they are never captured"),
    ConfigKey::new(
        "include.schema.comments",
        Boolean,
        "Puts comments into schemas.",
    )
    .default("false")
    .fixed("comments are not read"),
    ConfigKey::new(
        "topic.naming.strategy",
        Class,
        "The class that names topics.",
    )
    .default("io.debezium.schema.SchemaTopicNamingStrategy")
    .fixed("rename topics with a transform, such as RegexRouter"),
    ConfigKey::new("converters", Text, "Java classes that convert values.")
        .fixed("Java classes do not run here"),
    ConfigKey::new(
        "post.processors",
        List,
        "The aliases of ReselectColumnsPostProcessor, whose keys follow this one and the alias.",
    ),
    ConfigKey::new(
        "errors.max.retries",
        Int,
        "How often a lost connection is opened again.",
    )
    .default("-1")
    .fixed(RESTART_NOTE),
    ConfigKey::new(
        "retriable.restart.connector.wait.ms",
        Long,
        "The wait before a restart.",
    )
    .default("10000")
    .fixed(RESTART_NOTE),
];

/// Returns the shared keys, which [`problems`] checks. A connector adds `database.port`,
/// `snapshot.mode` and its namespace lists.
pub fn config_def() -> ConfigDef {
    ConfigDef::new(KEYS)
        .with_keys(incremental::config::KEYS)
        .with_prefix(incremental::config::CONSUMER_PREFIX)
        .with_prefix("column.truncate.to.")
        .with_prefix("column.mask.with.")
        .with_prefix(reselect::PREFIX)
        .with_prefix(reselect::OLD_PREFIX)
        .with_prefix("snapshot.select.statement.overrides.")
}

pub fn problems(config: &Config) -> Vec<ConfigProblem> {
    let mut problems = incremental::config::problems(config);
    let is_given = |key: &str| {
        config
            .originals()
            .get(key)
            .is_some_and(|value| !value.trim().is_empty())
    };

    for key in ["topic.prefix", "database.hostname", "database.user"]
        .into_iter()
        .filter(|key| !is_given(key))
    {
        problems.push(ConfigProblem::new(key, format!("{key} must not be empty.")));
    }

    for what in ["database", "schema", "table", "column", "message.prefix"] {
        let include = format!("{what}.include.list");
        let exclude = format!("{what}.exclude.list");
        if is_given(&include) && is_given(&exclude) {
            problems.push(ConfigProblem::new(
                &exclude,
                format!("Set either {include} or {exclude}, not both."),
            ));
        }
    }

    if let Some(other) = config
        .list("skipped.operations")
        .iter()
        .find(|code| !["c", "u", "d", "t", "none"].contains(&code.as_str()))
    {
        problems.push(ConfigProblem::new(
            "skipped.operations",
            format!("{other} is not an operation: use c, u, d, t or none."),
        ));
    }

    let tables = config.list("snapshot.select.statement.overrides");
    let queries = config.with_prefix("snapshot.select.statement.overrides.");
    for table in tables.iter().filter(|table| {
        queries
            .get(*table)
            .is_none_or(|query| query.trim().is_empty())
    }) {
        let message =
            format!("Set snapshot.select.statement.overrides.{table} to the table's query.");
        problems.push(ConfigProblem::new(
            "snapshot.select.statement.overrides",
            message,
        ));
    }

    for table in queries.keys().filter(|table| !tables.contains(table)) {
        let message = format!(
            "List {table} in snapshot.select.statement.overrides, or its query has no effect."
        );
        problems.push(ConfigProblem::new(
            "snapshot.select.statement.overrides",
            message,
        ));
    }

    problems.extend(mask_rules(config).err());
    problems.extend(Reselectors::from_config(config).err());
    problems
}
