//! The MySQL connector's config keys and parsed settings.
//!
//! Source: `BinlogConnectorConfig`, `MySqlConnectorConfig`, `KafkaSchemaHistory`.

use std::path::PathBuf;
use std::time::Duration;

use ottla_connect_api::ConfigType::{Boolean, Class, Int, Long, Password, String as Text};
use ottla_connect_api::{Config, ConfigDef, ConfigKey, Context, Result};
use ottla_connector_capture::{Filter, Patterns, TableId, now_nanos};

use crate::connection::{MAX_PACKET_BYTES, Options, TlsMode};

pub(super) const KAFKA_HISTORY: &str = "io.debezium.storage.kafka.history.KafkaSchemaHistory";
pub(super) const FILE_HISTORY: &str = "io.debezium.storage.file.history.FileSchemaHistory";
const SYSTEM_DATABASES: [&str; 4] = ["mysql", "performance_schema", "sys", "information_schema"];
/// The maximum value of the server's timeouts.
const YEAR_SECONDS: i64 = 31_536_000;

const SNAPSHOT_MODES: &[&str] = &[
    "initial",
    "initial_only",
    "when_needed",
    "always",
    "no_data",
    "recovery",
    "schema_only",
    "schema_only_recovery",
];
const LOCKING_MODES: &[&str] = &["minimal", "extended", "none"];
const TIME_MODES: &[&str] = &[
    "adaptive_time_microseconds",
    "connect",
    "isostring",
    "microseconds",
    "nanoseconds",
];
const FAILURE_MODES: &[&str] = &["fail", "warn", "skip", "ignore"];
const NO_GTID_FILTER_REASON: &str = "the transactions of all servers are captured";
const ONLY_PEM: &str = "the store must be a PEM file without a password";
const TIME_ZONE_DOC: &str = "Any zone is right: the connector reads a TIMESTAMP in UTC.";
const HISTORY_RECOVERY_DOC: &str =
    "A limit that is never reached: the history is read to its end without pauses.";

macro_rules! client_secrets {
    ($($client:literal),*) => {&[$(
        client_secret(concat!("schema.history.internal.", $client, ".sasl.jaas.config")),
        client_secret(concat!("schema.history.internal.", $client, ".ssl.key.password")),
        client_secret(concat!("schema.history.internal.", $client, ".ssl.keystore.key")),
        client_secret(concat!("schema.history.internal.", $client, ".ssl.keystore.password")),
        client_secret(concat!("schema.history.internal.", $client, ".ssl.truststore.password")),
    )*]};
}

const fn client_secret(name: &'static str) -> ConfigKey {
    ConfigKey::new(name, Password, "A secret of the history's client.")
}

const CLIENT_SECRETS: &[ConfigKey] = client_secrets!("producer", "consumer");

const KEYS: &[ConfigKey] = &[
    ConfigKey::new("database.port", Int, "The server's port.")
        .default("3306")
        .between(1, 65_535),
    ConfigKey::new(
        "database.server.id",
        Long,
        "An id that no server or replica has. The default is random.",
    )
    .between(1, u32::MAX as i64),
    ConfigKey::new(
        "database.dbname",
        Text,
        "The database in which the connector's own queries look for tables.",
    ),
    ConfigKey::new(
        "database.include.list",
        Text,
        "Regular expressions for the databases to capture.",
    )
    .check(Patterns::check),
    ConfigKey::new(
        "database.exclude.list",
        Text,
        "Regular expressions for the databases to leave out.",
    )
    .check(Patterns::check),
    ConfigKey::new(
        "database.initial.statements",
        Text,
        "Statements that each connection runs. ; parts them, and ;; is a semicolon.",
    ),
    ConfigKey::new(
        "database.ssl.mode",
        Text,
        "Whether TLS is used, and what it checks.",
    )
    .default("preferred")
    .check(|word| {
        TlsMode::parse(word).map(drop).ok_or_else(|| {
            "use disabled, preferred, required, verify_ca or verify_identity".to_owned()
        })
    }),
    ConfigKey::new(
        "database.ssl.truststore",
        Text,
        "A PEM file with the authorities to trust.",
    ),
    ConfigKey::new(
        "database.ssl.keystore",
        Text,
        "A PEM file with the client's key and certificate.",
    ),
    ConfigKey::new(
        "database.ssl.truststore.password",
        Password,
        "The password of a Java store.",
    )
    .fixed(ONLY_PEM),
    ConfigKey::new(
        "database.ssl.keystore.password",
        Password,
        "The password of a Java store.",
    )
    .fixed(ONLY_PEM),
    ConfigKey::new(
        "database.allowPublicKeyRetrieval",
        Boolean,
        "Lets a login without TLS ask for the server's key.",
    )
    .default("true")
    .fixed("set database.ssl.mode=verify_identity to check the server"),
    ConfigKey::new("database.connectionTimeZone", Text, TIME_ZONE_DOC),
    ConfigKey::new("database.serverTimezone", Text, TIME_ZONE_DOC),
    ConfigKey::new(
        "connect.timeout.ms",
        Int,
        "The limit for connecting and logging in.",
    )
    .default("30000")
    .at_least(1),
    ConfigKey::new(
        "connect.keep.alive",
        Boolean,
        "Connects again at once after a connection is lost.",
    )
    .default("true"),
    ConfigKey::new(
        "connect.keep.alive.interval.ms",
        Long,
        "How long the binlog may stay silent.",
    )
    .default("60000")
    .at_least(1000),
    ConfigKey::new(
        "binlog.net.write.timeout",
        Long,
        "The seconds that the server waits for a paused task. 0 is a year.",
    )
    .default("0")
    .between(0, YEAR_SECONDS),
    ConfigKey::new(
        "binlog.buffer.size",
        Int,
        "Any size is right: rows that may be rolled back are always held.",
    )
    .default("0")
    .at_least(0),
    ConfigKey::new("snapshot.mode", Text, "When the tables are read.")
        .default("initial")
        .one_of(SNAPSHOT_MODES),
    ConfigKey::new(
        "snapshot.locking.mode",
        Text,
        "How long a snapshot stops writers.",
    )
    .default("minimal")
    .one_of(LOCKING_MODES),
    ConfigKey::new(
        "snapshot.lock.timeout.ms",
        Long,
        "How long a snapshot waits for a lock.",
    )
    .default("10000")
    .at_least(0),
    ConfigKey::new(
        "min.row.count.to.stream.results",
        Int,
        "Any count is right: all rows are streamed.",
    )
    .default("1000")
    .at_least(0),
    ConfigKey::new("time.precision.mode", Text, "The form of dates and times.")
        .default(TIME_MODES[0])
        .one_of(TIME_MODES),
    ConfigKey::new(
        "bigint.unsigned.handling.mode",
        Text,
        "The form of BIGINT UNSIGNED.",
    )
    .default("long")
    .one_of(&["long", "precise"]),
    ConfigKey::new(
        "enable.time.adjuster",
        Boolean,
        "Moves the years 0 to 99 to 1970 to 2069.",
    )
    .default("true"),
    ConfigKey::new(
        "include.query",
        Boolean,
        "Puts each change's statement into its source. Only for MySQL.",
    )
    .default("false"),
    ConfigKey::new(
        "include.schema.changes",
        Boolean,
        "Writes changes of tables to the topic that topic.prefix names.",
    )
    .default("true"),
    ConfigKey::new(
        "event.deserialization.failure.handling.mode",
        Text,
        "What changes do that the binlog does not fully have.",
    )
    .default("fail")
    .one_of(FAILURE_MODES),
    ConfigKey::new(
        "inconsistent.schema.handling.mode",
        Text,
        "What rows do whose columns are unknown.",
    )
    .default("fail")
    .one_of(FAILURE_MODES),
    ConfigKey::new(
        "gtid.source.includes",
        Text,
        "The servers whose transactions count.",
    )
    .fixed(NO_GTID_FILTER_REASON),
    ConfigKey::new(
        "gtid.source.excludes",
        Text,
        "The servers whose transactions do not count.",
    )
    .fixed(NO_GTID_FILTER_REASON),
    ConfigKey::new(
        "topic.naming.strategy",
        Class,
        "The class that names topics.",
    )
    .default("io.debezium.schema.DefaultTopicNamingStrategy")
    .fixed("rename topics with a transform, such as RegexRouter"),
    ConfigKey::new(
        "schema.history.internal",
        Text,
        "Where the history of the tables is kept.",
    )
    .default(KAFKA_HISTORY)
    .one_of(&[KAFKA_HISTORY, FILE_HISTORY]),
    ConfigKey::new(
        "schema.history.internal.file.filename",
        Text,
        "The file of a FileSchemaHistory.",
    ),
    ConfigKey::new(
        "schema.history.internal.kafka.topic",
        Text,
        "The history's topic. The default is schema-history.PREFIX.",
    ),
    ConfigKey::new(
        "schema.history.internal.kafka.bootstrap.servers",
        Text,
        "The history's cluster. The default is the worker's.",
    ),
    ConfigKey::new(
        "schema.history.internal.kafka.recovery.poll.interval.ms",
        Int,
        HISTORY_RECOVERY_DOC,
    )
    .default("100")
    .at_least(0),
    ConfigKey::new(
        "schema.history.internal.kafka.recovery.attempts",
        Int,
        HISTORY_RECOVERY_DOC,
    )
    .default("100")
    .at_least(0),
    ConfigKey::new(
        "schema.history.internal.kafka.query.timeout.ms",
        Int,
        "The limit for a request to that cluster.",
    )
    .at_least(1),
    ConfigKey::new(
        "schema.history.internal.kafka.create.timeout.ms",
        Int,
        "The limit for creating the topic.",
    )
    .at_least(1),
    ConfigKey::new(
        "schema.history.internal.store.only.captured.tables.ddl",
        Boolean,
        "Follows only the captured tables.",
    )
    .default("false"),
    ConfigKey::new(
        "schema.history.internal.store.only.captured.databases.ddl",
        Boolean,
        "Follows only the captured databases.",
    )
    .default("false"),
    ConfigKey::new(
        "schema.history.internal.skip.unparseable.ddl",
        Boolean,
        "Goes on after a statement that names no table readably.",
    )
    .default("false"),
];

pub(super) fn config_def() -> ConfigDef {
    let keys = ottla_connector_capture::config_def()
        .with_keys(KEYS)
        .with_keys(CLIENT_SECRETS);
    keys.with_prefix("schema.history.internal.producer.")
        .with_prefix("schema.history.internal.consumer.")
}

pub(super) struct Settings {
    pub(super) config: Config,
    pub(super) context: Context,
    /// `mysql` or `mariadb`, from the connector class. Both classes work with both servers.
    pub(super) connector: &'static str,
    pub(super) options: Options,
    pub(super) filter: Filter,
    pub(super) replica_id: u32,
    pub(super) query_timeout: Duration,
}

impl Settings {
    pub(super) fn new(
        config: &Config,
        context: Context,
        connector: &'static str,
    ) -> Result<Settings> {
        let host = config.string("database.hostname");
        let port = config.integer("database.port") as u16;
        let mut options = Options::new(
            host,
            port,
            config.string("database.user"),
            config.string("database.password"),
        );
        options.database = config.optional("database.dbname").map(str::to_owned);
        options.tls = TlsMode::parse(config.string("database.ssl.mode")).unwrap_or_default();
        options.truststore = config
            .optional("database.ssl.truststore")
            .map(PathBuf::from);
        options.keystore = config.optional("database.ssl.keystore").map(PathBuf::from);
        options.connect_timeout = config.millis("connect.timeout.ms");

        options.max_packet = Some(MAX_PACKET_BYTES);
        // `;;` is an escaped semicolon, which a NUL stands in for during the split.
        let statements = config
            .string("database.initial.statements")
            .replace(";;", "\0");
        options.init = statements
            .split(';')
            .filter(|statement| !statement.trim().is_empty())
            .map(|statement| statement.replace('\0', ";"))
            .collect();

        // Fetch text unconverted, as in the binlog. The timeout must cover a paused task.
        let write_timeout = Some(config.integer("binlog.net.write.timeout"))
            .filter(|seconds| *seconds > 0)
            .unwrap_or(YEAR_SECONDS);
        options.init.push(format!(
            "SET NAMES utf8mb4, character_set_results = NULL, time_zone = '+00:00', sql_mode = '', \
             sql_quote_show_create = 1, autocommit = 1, sql_select_limit = {}, net_write_timeout = \
             {write_timeout}, wait_timeout = {YEAR_SECONDS}",
            u64::MAX
        ));

        Ok(Settings {
            filter: Filter::new(config, "database")?,
            replica_id: config
                .optional_integer("database.server.id")
                .unwrap_or(now_nanos() % (1 << 30) + (1 << 30)) as u32,
            query_timeout: Some(config.millis("database.query.timeout.ms"))
                .filter(|limit| !limit.is_zero())
                .unwrap_or(Duration::MAX),
            config: config.clone(),
            context,
            connector,
            options,
        })
    }

    pub(super) fn captures(&self, table: &TableId) -> Result<bool> {
        Ok(!is_system_database(&table.namespace) && self.filter.includes(table)?)
    }

    pub(super) fn tracks_database(&self, name: &str) -> Result<bool> {
        Ok(!is_system_database(name)
            && (self.tracks_all_tables() || self.filter.includes_namespace(name)?))
    }

    /// Whether the history tracks a table. An uncaptured table may be renamed to a captured one.
    pub(super) fn follows(&self, table: &TableId) -> Result<bool> {
        if self.tracks_only_captured() {
            self.captures(table)
        } else {
            self.tracks_database(&table.namespace)
        }
    }

    /// Returns whether the schema history covers every table visible to the user.
    pub(super) fn tracks_all_tables(&self) -> bool {
        !self.tracks_only_captured()
            && !self
                .config
                .boolean("schema.history.internal.store.only.captured.databases.ddl")
    }

    fn tracks_only_captured(&self) -> bool {
        self.config
            .boolean("schema.history.internal.store.only.captured.tables.ddl")
    }

    /// Returns `snapshot.mode`, with deprecated names normalized.
    pub(super) fn snapshot_mode(&self) -> &str {
        match self.config.string("snapshot.mode") {
            "schema_only" => "no_data",
            "schema_only_recovery" => "recovery",
            mode => mode,
        }
    }
}

pub(super) fn is_system_database(database: &str) -> bool {
    SYSTEM_DATABASES
        .iter()
        .any(|name| name.eq_ignore_ascii_case(database))
}

/// Builds settings from the required keys plus `keys`.
#[cfg(test)]
pub(super) fn test_settings(keys: &[(&str, &str)]) -> Settings {
    let required = [
        ("topic.prefix", "p"),
        ("database.hostname", "h"),
        ("database.user", "u"),
    ];
    let keys = required
        .iter()
        .chain(keys)
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    Settings::new(
        &config_def().parse(&keys.collect()).unwrap(),
        Context::new("c", None, |_| {}),
        "mariadb",
    )
    .unwrap()
}
