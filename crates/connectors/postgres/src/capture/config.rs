//! The PostgreSQL CDC connector's config keys and parsed settings.
//!
//! Source: `PostgresConnectorConfig`.

use std::time::Duration;

use ottla_connect_api::ConfigType::{Boolean, Int, Long, Password, Short, String as Text};
use ottla_connect_api::{Config, ConfigDef, ConfigKey, ConnectError, Result};
use ottla_connector_capture::{Filter, Patterns};
use ottla_connector_datum::Placeholder;
use ottla_security::secret::Secret;

use super::session::Session;
use crate::connection::{Options, SslMode, TlsOptions, quoted};

const SNAPSHOT_MODES: &[&str] = &[
    "initial",
    "initial_only",
    "no_data",
    "never",
    "always",
    "when_needed",
];
const LSN_FLUSH_NOTE: &str = "the slot is always confirmed up to the stored offset";

const fn regex_list_key(name: &'static str, doc: &'static str) -> ConfigKey {
    ConfigKey::new(name, Text, doc).check(Patterns::check)
}

const KEYS: &[ConfigKey] = &[
    ConfigKey::new("database.port", Int, "The server's port.")
        .default("5432")
        .between(1, 65535),
    ConfigKey::new(
        "database.dbname",
        Text,
        "The database whose changes are captured.",
    )
    .required(),
    ConfigKey::new(
        "database.sslmode",
        Text,
        "Whether TLS is used, and what is checked.",
    )
    .default("prefer")
    .one_of(SslMode::NAMES),
    ConfigKey::new(
        "database.sslrootcert",
        Text,
        "The file with the authorities that are trusted.",
    ),
    ConfigKey::new(
        "database.sslcert",
        Text,
        "The file with the client's certificate.",
    ),
    ConfigKey::new(
        "database.sslkey",
        Text,
        "The file with the client's private key.",
    ),
    ConfigKey::new(
        "database.sslpassword",
        Password,
        "The password of that key.",
    ),
    ConfigKey::new(
        "database.tcpKeepAlive",
        Boolean,
        "Lets the kernel probe idle connections.",
    )
    .default("true"),
    ConfigKey::new("plugin.name", Text, "The server's decoder.")
        .default("pgoutput")
        .fixed("use pgoutput, which every server has"),
    ConfigKey::new(
        "slot.name",
        Text,
        "The replication slot. Each connector needs its own.",
    )
    .default("debezium")
    .check(check_slot),
    ConfigKey::new(
        "slot.failover",
        Boolean,
        "Makes a slot that standbys keep too, from PostgreSQL 17 on.",
    )
    .default("false"),
    ConfigKey::new(
        "slot.max.retries",
        Int,
        "A slot in use is awaited for so many times slot.retry.delay.ms.",
    )
    .default("6")
    .at_least(0),
    ConfigKey::new("slot.retry.delay.ms", Long, "See slot.max.retries.")
        .default("1000")
        .at_least(0),
    ConfigKey::new(
        "slot.drop.on.stop",
        Boolean,
        "Drops the slot when the task stops.",
    )
    .default("false")
    .fixed(
        "each restart would lose changes; drop the slot with pg_drop_replication_slot after \
         deleting the connector",
    ),
    ConfigKey::new(
        "offset.mismatch.strategy",
        Text,
        "All but trust_offset accept a slot that is past the offset, and lose changes.",
    )
    .default("trust_offset")
    .one_of(&["trust_offset", "trust_greater_lsn", "no_validation"]),
    ConfigKey::new("publication.name", Text, "The publication.")
        .default("dbz_publication")
        .check(check_length),
    ConfigKey::new(
        "publication.autocreate.mode",
        Text,
        "The tables of a publication that the connector makes.",
    )
    .default("all_tables")
    .one_of(&["all_tables", "filtered", "no_tables", "disabled"]),
    ConfigKey::new(
        "publish.via.partition.root",
        Boolean,
        "Makes a publication that reports partitions as their table.",
    )
    .default("false"),
    ConfigKey::new(
        "replica.identity.autoset.values",
        Text,
        "Sets replica identities: TABLE:FULL,TABLE:INDEX NAME",
    )
    .check(|text| parse_replica_identities(text).map(drop)),
    regex_list_key(
        "schema.include.list",
        "Regular expressions for the schemas to capture.",
    ),
    regex_list_key(
        "schema.exclude.list",
        "Regular expressions for the schemas to leave out.",
    ),
    regex_list_key(
        "message.prefix.include.list",
        "Regular expressions for the prefixes of the logical messages to capture.",
    ),
    regex_list_key(
        "message.prefix.exclude.list",
        "Regular expressions for the prefixes to leave out.",
    ),
    ConfigKey::new("snapshot.mode", Text, "When the rows that exist are read.")
        .default("initial")
        .one_of(SNAPSHOT_MODES),
    ConfigKey::new(
        "snapshot.locking.mode",
        Text,
        "With shared, no table can be altered from the start of a snapshot.",
    )
    .default("none")
    .one_of(&["none", "shared"]),
    ConfigKey::new(
        "snapshot.lock.timeout.ms",
        Long,
        "The longest wait for a lock: in a snapshot, a change of a replica identity, or the read \
         of a large value.",
    )
    .default("10000")
    .between(1, i32::MAX as i64),
    ConfigKey::new(
        "snapshot.isolation.mode",
        Text,
        "The isolation of a snapshot. Both see the slot's moment.",
    )
    .default("serializable")
    .one_of(&["serializable", "repeatable_read"]),
    ConfigKey::new("hstore.handling.mode", Text, "The form of an hstore.")
        .default("json")
        .one_of(&["json", "map"]),
    ConfigKey::new("interval.handling.mode", Text, "The form of an interval.")
        .default("numeric")
        .one_of(&["numeric", "string"]),
    ConfigKey::new("money.fraction.digits", Short, "The scale of money.")
        .default("2")
        .between(0, 100),
    ConfigKey::new(
        "include.unknown.datatypes",
        Boolean,
        "Gives columns of other types as the bytes of their text.",
    )
    .default("false"),
    ConfigKey::new(
        "unavailable.value.placeholder",
        Text,
        "If set, it stands for unchanged large values, which are otherwise read from the table.",
    )
    .default("__debezium_unavailable_value")
    .check(|text| {
        Placeholder::parse(text)
            .map(drop)
            .ok_or_else(|| "pairs of hexadecimal digits must follow hex:".to_owned())
    }),
    ConfigKey::new(
        "status.update.interval.ms",
        Int,
        "The time between reports to the server, and looks at its catalog.",
    )
    .default("10000")
    .at_least(1),
    ConfigKey::new(
        "include.schema.changes",
        Boolean,
        "As in Debezium, PostgreSQL has no events of this kind either way.",
    )
    .default("true"),
    ConfigKey::new("flush.lsn.source", Boolean, "Confirms the slot.")
        .default("true")
        .fixed(LSN_FLUSH_NOTE),
    ConfigKey::new(
        "lsn.flush.mode",
        Text,
        "With both, the slot also moves while only other tables change.",
    )
    .default("connector")
    .one_of(&["connector", "connector_and_driver"]),
    ConfigKey::new("xmin.fetch.interval.ms", Long, "How often xmin is read.")
        .default("0")
        .fixed("events have no xmin"),
    ConfigKey::new("schema.refresh.mode", Text, "When a table is looked up.")
        .default("columns_diff")
        .fixed("the stream says when"),
];

pub(super) fn config_def() -> ConfigDef {
    ottla_connector_capture::config_def().with_keys(KEYS)
}

fn check_length(name: &str) -> Result<(), String> {
    if (1..=63).contains(&name.len()) {
        Ok(())
    } else {
        Err("a name has 1 to 63 bytes".to_owned())
    }
}

fn check_slot(name: &str) -> Result<(), String> {
    let is_legal = name
        .bytes()
        .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'));
    if is_legal {
        check_length(name)
    } else {
        Err("a slot's name has only lower-case letters, digits and '_'".to_owned())
    }
}

/// Parses `replica.identity.autoset.values` into (table pattern, replica identity) pairs.
pub(super) fn parse_replica_identities(text: &str) -> Result<Vec<(Patterns, String)>, String> {
    let entry = |entry: &str| {
        let (tables, identity) = entry.rsplit_once(':').unwrap_or_default();
        let words = match identity.split_whitespace().collect::<Vec<_>>()[..] {
            [word] if ["FULL", "DEFAULT", "NOTHING"].contains(&&*word.to_uppercase()) => {
                word.to_uppercase()
            }
            [word, index] if word.eq_ignore_ascii_case("INDEX") => {
                format!("USING INDEX {}", quoted(index))
            }
            _ => {
                return Err(format!(
                    "{entry} is not a table with :FULL, :DEFAULT, :NOTHING or :INDEX NAME"
                ));
            }
        };
        Ok((Patterns::parse(tables)?, words))
    };

    text.split(',')
        .filter(|entry| !entry.trim().is_empty())
        .map(entry)
        .collect()
}

#[derive(Clone)]
pub(super) struct Settings {
    pub(super) config: Config,
    pub(super) filter: Filter,
    options: Options,
    /// The timeout for server responses.
    pub(super) limit: Duration,
}

impl Settings {
    pub(super) fn new(config: &Config) -> Result<Settings> {
        let port = config
            .integer("database.port")
            .try_into()
            .map_err(ConnectError::config)?;
        let text = |key| config.string(key);
        let path = |key| config.optional(key).map(str::to_owned);
        let mut options = Options::new(
            text("database.hostname"),
            port,
            text("database.dbname"),
            text("database.user"),
        );
        options.password = config.optional("database.password").map(Secret::new);
        options.tcp_keepalive = config.boolean("database.tcpKeepAlive");
        options.tls = TlsOptions {
            mode: SslMode::parse(text("database.sslmode")).unwrap_or(SslMode::VerifyFull),
            root_certificate: path("database.sslrootcert"),
            certificate: path("database.sslcert"),
            key: path("database.sslkey"),
            key_password: config.optional("database.sslpassword").map(Secret::new),
        };

        let limit = Some(config.millis("database.query.timeout.ms"))
            .filter(|limit| !limit.is_zero())
            .unwrap_or(Duration::MAX);
        Ok(Settings {
            config: config.clone(),
            filter: Filter::new(config, "schema")?,
            options,
            limit,
        })
    }

    pub(super) async fn connect(&self) -> Result<Session> {
        Session::open(&self.options, false, self.limit).await
    }

    /// Opens a replication session, which also accepts SQL.
    pub(super) async fn connect_to_replicate(&self) -> Result<Session> {
        Session::open(&self.options, true, self.limit).await
    }

    pub(super) fn slot(&self) -> &str {
        self.config.string("slot.name")
    }

    pub(super) fn publication(&self) -> &str {
        self.config.string("publication.name")
    }

    pub(super) fn is_filtered(&self) -> bool {
        self.config.string("publication.autocreate.mode") == "filtered"
    }

    /// Returns whether the operation `code` is not listed in `skipped.operations`.
    pub(super) fn emits_operation(&self, code: &str) -> bool {
        !self
            .config
            .list("skipped.operations")
            .iter()
            .any(|skipped| skipped == code)
    }

    pub(super) fn database(&self) -> &str {
        &self.options.database
    }
}

/// Builds settings from the required keys plus these `KEY=VALUE` pairs.
#[cfg(test)]
pub(super) fn test_settings(pairs: &str) -> Settings {
    let required = [
        "topic.prefix",
        "database.hostname",
        "database.user",
        "database.dbname",
    ]
    .map(|key| (key, "x"));

    let properties = required.into_iter().chain(
        pairs
            .split_whitespace()
            .filter_map(|pair| pair.split_once('=')),
    );

    Settings::new(
        &config_def()
            .parse(
                &properties
                    .map(|(key, value)| (key.into(), value.into()))
                    .collect(),
            )
            .unwrap(),
    )
    .unwrap()
}
