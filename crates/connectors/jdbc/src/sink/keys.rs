//! The config keys of Confluent's and Debezium's JDBC sinks.

use ottla_connect_api::ConfigType::{Boolean, Int, List, Long, String as Text};
use ottla_connect_api::{ConfigDef, ConfigKey};
use ottla_connector_datum::{Placeholder, time};
use ottla_wire::common::pattern::Pattern;

use crate::database::{self, CONNECTION_KEYS};

const OTTLA_KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        "query.timeout.ms",
        Int,
        "The longest wait for an answer of the database.",
    )
    .default("60000")
    .at_least(1),
    Placeholder::KEY,
    ConfigKey::new(
        "replica.mode",
        Text,
        "When writes bypass foreign keys and PostgreSQL's triggers. Auto does so for a CDC row \
         that they would reject or damage. Cascade also lets every delete cascade.",
    )
    .default("auto")
    .one_of(&["auto", "cascade", "always", "never"]),
    ConfigKey::new(
        "unique.conflict.timeout.ms",
        Int,
        "How long a row that violates a unique index waits for later records.",
    )
    .default("30000")
    .at_least(0),
    ConfigKey::new(
        "inexact.value.handling.mode",
        Text,
        "With adjust, a value may lose fractions of a second, NULs or leading zeros.",
    )
    .default("fail")
    .one_of(&["fail", "adjust"]),
    ConfigKey::new(
        "binary.handling.mode",
        Text,
        "How the source has written bytes.",
    )
    .default("bytes")
    .one_of(&["bytes", "base64", "base64-url-safe", "hex"]),
];

const CONFLUENT: &[ConfigKey] = &[
    ConfigKey::new(
        "insert.mode",
        Text,
        "How a record is written. Multi is the same as insert.",
    )
    .default("insert")
    .one_of(&["insert", "upsert", "update", "multi"]),
    ConfigKey::new("pk.mode", Text, "Where the primary key comes from.")
        .default("none")
        .one_of(&["none", "kafka", "record_key", "record_value"]),
    ConfigKey::new(
        "pk.fields",
        List,
        "The fields of the primary key. The default is all fields of its source.",
    )
    .default(""),
    ConfigKey::new(
        "delete.enabled",
        Boolean,
        "Whether a null value deletes the row of its key.",
    )
    .default("false"),
    ConfigKey::new(
        "table.name.format",
        Text,
        "The table, in which ${topic} stands for the topic.",
    )
    .default("${topic}"),
    ConfigKey::new(
        "table.name.normalize",
        Boolean,
        "Whether _ replaces all but letters and digits in the table's name.",
    )
    .default("false"),
    ConfigKey::new(
        "topics.to.tables.mapping",
        List,
        "The table of each topic, as TOPIC:TABLE.",
    )
    .default(""),
    ConfigKey::new(
        "table.types",
        List,
        "The kinds of table to which the sink may write.",
    )
    .default("TABLE,PARTITIONED TABLE"),
    ConfigKey::new(
        "fields.whitelist",
        List,
        "The fields of the value that are written. The default is all.",
    )
    .default(""),
    ConfigKey::new(
        "auto.create",
        Boolean,
        "Whether the sink creates a missing table.",
    )
    .default("false"),
    ConfigKey::new(
        "auto.evolve",
        Boolean,
        "Whether the sink adds a missing column.",
    )
    .default("false"),
    ConfigKey::new(
        "replace.null.with.default",
        Boolean,
        "Whether a field's default replaces a null.",
    )
    .default("true"),
    ConfigKey::new(
        "string.output.value.column.name",
        Text,
        "The column for a value that is one string.",
    )
    .default("record_value"),
    ConfigKey::new("batch.size", Int, "The most rows in one statement.")
        .default("3000")
        .at_least(0),
    ConfigKey::new(
        "max.retries",
        Int,
        "How often a task repeats a write while the database is busy or away.",
    )
    .default("10")
    .at_least(0),
    ConfigKey::new(
        "retry.backoff.ms",
        Int,
        "The wait before a write is repeated.",
    )
    .default("3000")
    .at_least(0),
    ConfigKey::new("date.timezone", Text, "The time zone of dates.")
        .default("UTC")
        .fixed("a date is written as the day that it names"),
    ConfigKey::new(
        "trim.sensitive.log",
        Boolean,
        "Whether values are removed from the database's messages.",
    )
    .default("false")
    .fixed("messages leave out the failing row, but the database may quote one value"),
];

pub(super) const SINGLE_SOURCE: &str = "truncate.single.source.tables";
pub(super) const PASSTHROUGH: &str = "io.debezium.sink.naming.PassthroughCollectionNamingStrategy";
const TABLE_STRATEGIES: &[&str] = &[
    "io.debezium.sink.naming.DefaultCollectionNamingStrategy",
    "io.debezium.connector.jdbc.naming.DefaultTableNamingStrategy",
    PASSTHROUGH,
];
const COLUMN_STRATEGIES: &[&str] = &[
    "io.debezium.connector.jdbc.naming.DefaultColumnNamingStrategy",
    "io.debezium.sink.naming.DefaultColumnNamingStrategy",
];

const DEBEZIUM: &[ConfigKey] = &[
    ConfigKey::new("connection.username", Text, "The user."),
    ConfigKey::new("insert.mode", Text, "How a row is written.")
        .default("insert")
        .one_of(&["insert", "upsert", "update"]),
    ConfigKey::new(
        "primary.key.mode",
        Text,
        "Where the primary key comes from.",
    )
    .default("none")
    .one_of(&[
        "none",
        "kafka",
        "record_key",
        "record_value",
        "record_header",
    ]),
    ConfigKey::new(
        "primary.key.fields",
        List,
        "The fields of the primary key. The default is all fields of its source.",
    )
    .default(""),
    ConfigKey::new(
        "delete.enabled",
        Boolean,
        "Whether a delete or a tombstone deletes the row of its key.",
    )
    .default("false"),
    ConfigKey::new(
        "truncate.enabled",
        Boolean,
        "Whether a truncate empties the table.",
    )
    .default("false"),
    ConfigKey::new(
        SINGLE_SOURCE,
        Text,
        "Regular expressions for the tables that have one source each, whose truncate may empty \
         them.",
    )
    .check(|list| patterns(list).map(drop)),
    ConfigKey::new(
        "schema.evolution",
        Text,
        "With basic, the sink creates missing tables and columns.",
    )
    .default("none")
    .one_of(&["none", "basic"]),
    ConfigKey::new(
        "collection.name.format",
        Text,
        "The table, with ${topic} or fields such as ${source.table}.",
    )
    .default("${topic}"),
    ConfigKey::new(
        "table.name.format",
        Text,
        "The older name of collection.name.format.",
    ),
    ConfigKey::new(
        "collection.naming.strategy",
        Text,
        "Whether _ replaces the dots of ${topic}, or they stay.",
    )
    .default(TABLE_STRATEGIES[0])
    .one_of(TABLE_STRATEGIES),
    ConfigKey::new(
        "table.naming.strategy",
        Text,
        "The older name of collection.naming.strategy.",
    )
    .one_of(TABLE_STRATEGIES),
    ConfigKey::new(
        "column.naming.strategy",
        Text,
        "A column has the name of its field.",
    )
    .default(COLUMN_STRATEGIES[0])
    .one_of(COLUMN_STRATEGIES),
    ConfigKey::new(
        "quote.identifiers",
        Boolean,
        "With false, PostgreSQL gets names in lower case.",
    )
    .default("false"),
    ConfigKey::new(
        "field.include.list",
        List,
        "The fields that are written, as FIELD or TOPIC:FIELD.",
    )
    .default(""),
    ConfigKey::new(
        "field.exclude.list",
        List,
        "The fields that are left out, as FIELD or TOPIC:FIELD.",
    )
    .default(""),
    ConfigKey::new(
        "use.time.zone",
        Text,
        "The time zone of timestamp columns that have none.",
    )
    .default("UTC")
    .check(check_zone),
    ConfigKey::new(
        "database.time_zone",
        Text,
        "The older name of use.time.zone.",
    )
    .check(check_zone),
    ConfigKey::new("batch.size", Int, "The most rows in one statement.")
        .default("500")
        .at_least(0),
    ConfigKey::new(
        "flush.max.retries",
        Int,
        "How often a task repeats a write while the database is busy or away.",
    )
    .default("5")
    .at_least(0),
    ConfigKey::new(
        "flush.retry.delay.ms",
        Long,
        "The wait before a write is repeated.",
    )
    .default("1000")
    .at_least(0),
    ConfigKey::new(
        "cloud.events.schema.name.pattern",
        Text,
        "The schemas of CloudEvents.",
    )
    .default(r".*CloudEvents\.Envelope$")
    .fixed("the sink does not read CloudEvents"),
    ConfigKey::new(
        "collection.table.format",
        Text,
        "Has no effect, as in Debezium.",
    )
    .default("${table}")
    .fixed("use collection.name.format"),
];

const NO_POOL_DOC: &str = "Has no effect, because a task has one connection.";

/// Debezium's tuning keys, which have no effect here.
pub(super) const IGNORED_TUNING_KEYS: &[ConfigKey] = &[
    ConfigKey::new("connection.provider", Text, NO_POOL_DOC),
    ConfigKey::new("connection.pool.min_size", Int, NO_POOL_DOC).default("5"),
    ConfigKey::new("connection.pool.max_size", Int, NO_POOL_DOC).default("32"),
    ConfigKey::new("connection.pool.acquire_increment", Int, NO_POOL_DOC).default("32"),
    ConfigKey::new("connection.pool.timeout", Long, NO_POOL_DOC).default("1800"),
    ConfigKey::new(
        "connection.restart.on.errors",
        Boolean,
        "Has no effect, because a task always connects again.",
    )
    .default("false"),
    ConfigKey::new(
        "use.reduction.buffer",
        Boolean,
        "Has no effect, because every change is written.",
    )
    .default("false"),
    ConfigKey::new(
        "hibernate.dialect",
        Text,
        "Has no effect, because the URL decides the kind of SQL.",
    ),
    ConfigKey::new(
        "dialect.postgres.unnest.insert.enabled",
        Boolean,
        "Has no effect, because a statement always has many rows.",
    )
    .default("false"),
    ConfigKey::new(
        "dialect.postgres.postgis.schema",
        Text,
        "Has no effect, because no function of PostGIS is called.",
    )
    .default("public"),
    ConfigKey::new(
        "dialect.sqlserver.identity.insert",
        Boolean,
        "Has no effect, because SQL Server is not supported.",
    )
    .default("false"),
];

/// Reads the value of [`SINGLE_SOURCE`].
pub(super) fn patterns(list: &str) -> Result<Vec<Pattern>, String> {
    let expressions = list
        .split(',')
        .map(str::trim)
        .filter(|text| !text.is_empty());
    expressions
        .map(|text| Pattern::whole(text).map_err(|error| error.to_string()))
        .collect()
}

fn check_zone(name: &str) -> Result<(), String> {
    time::parse_zone(name).map(drop)
}

pub(crate) fn confluent_keys() -> ConfigDef {
    database::config_def(CONFLUENT).with_keys(OTTLA_KEYS)
}

pub(crate) fn debezium_keys() -> ConfigDef {
    ConfigDef::new(CONNECTION_KEYS)
        .with_keys(DEBEZIUM)
        .with_keys(OTTLA_KEYS)
        .with_keys(IGNORED_TUNING_KEYS)
        .with_prefix("connection.")
}
