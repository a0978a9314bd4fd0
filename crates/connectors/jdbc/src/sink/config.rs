//! The JDBC sink's settings, parsed from Confluent's or Debezium's config keys.

use std::time::Duration;

use ottla_connect_api::{Config, ConfigProblem};
use ottla_connector_datum::Placeholder;

use super::encoding::Encoding;
use super::keys::{IGNORED_TUNING_KEYS, PASSTHROUGH};
use super::naming::{Naming, Rule};
use super::topics::Subscription;
use crate::database::{Database, Drivers, table_kinds};
use crate::dialect::Dialect;
use crate::driver::TableKind;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flavor {
    Confluent,
    Debezium,
}

/// The config key names to use in error messages.
pub(super) struct KeyNames {
    pub(super) pk_mode: &'static str,
    pub(super) pk_fields: &'static str,
    pub(super) create: &'static str,
    pub(super) evolve: &'static str,
    pub(super) field_list: &'static str,
    pub(super) zone: &'static str,
}

const CONFLUENT_NAMES: KeyNames = KeyNames {
    pk_mode: "pk.mode",
    pk_fields: "pk.fields",
    create: "auto.create=true",
    evolve: "auto.evolve=true",
    field_list: "fields.whitelist",
    zone: "db.timezone",
};

const DEBEZIUM_NAMES: KeyNames = KeyNames {
    pk_mode: "primary.key.mode",
    pk_fields: "primary.key.fields",
    create: "schema.evolution=basic",
    evolve: "schema.evolution=basic",
    field_list: "field.include.list or field.exclude.list",
    zone: "use.time.zone",
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Insert,
    Upsert,
    Update,
    Delete,
    Truncate,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PkMode {
    None,
    Kafka,
    RecordKey,
    RecordValue,
    RecordHeader,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReplicaMode {
    Auto,
    /// Like `Auto`, but deletes always cascade.
    Cascade,
    Always,
    Never,
}

pub(super) struct FieldFilter {
    /// The listed fields, each with a topic if the entry applies only to that topic.
    listed: Vec<(Option<String>, String)>,
    are_excluded: bool,
}

impl FieldFilter {
    fn from_debezium(config: &Config) -> Result<FieldFilter, ConfigProblem> {
        let included = config.list("field.include.list");
        let excluded = config.list("field.exclude.list");
        if !included.is_empty() && !excluded.is_empty() {
            return Err(ConfigProblem::new(
                "field.exclude.list",
                "set either it or field.include.list",
            ));
        }
        let entry = |entry: &String| match entry.split_once(':') {
            Some((topic, field)) => (Some(topic.trim().to_owned()), field.trim().to_owned()),
            None => (None, entry.clone()),
        };
        Ok(FieldFilter {
            listed: included.iter().chain(excluded).map(entry).collect(),
            are_excluded: !excluded.is_empty(),
        })
    }

    pub(super) fn includes(&self, topic: &str, field: &str) -> bool {
        self.admits(topic, |name| name == field)
    }

    /// Matches case-insensitively, because a column's case may differ from its field's.
    pub(super) fn includes_column(&self, topic: &str, column: &str) -> bool {
        self.admits(topic, |name| name.eq_ignore_ascii_case(column))
    }

    pub(super) fn has_include_list(&self) -> bool {
        !self.listed.is_empty() && !self.are_excluded
    }

    fn admits(&self, topic: &str, is_meant: impl Fn(&str) -> bool) -> bool {
        let is_listed = self.listed.iter().any(|(only, name)| {
            is_meant(name.as_str()) && only.as_ref().is_none_or(|only| only == topic)
        });
        self.listed.is_empty() || is_listed != self.are_excluded
    }
}

pub(super) struct Settings {
    pub(super) original: Flavor,
    pub(super) words: &'static KeyNames,
    pub(super) dialect: Dialect,
    pub(super) operation: Operation,
    pub(super) pk_mode: PkMode,
    pub(super) pk_fields: Vec<String>,
    pub(super) deletes: bool,
    pub(super) truncates: bool,
    pub(super) kinds: Vec<TableKind>,
    pub(super) fields: FieldFilter,
    pub(super) creates: bool,
    pub(super) evolves: bool,
    pub(super) uses_defaults: bool,
    /// The column that stores a plain string record value.
    pub(super) string_column: Option<String>,
    pub(super) batch_rows: usize,
    pub(super) retries: usize,
    pub(super) backoff: Duration,
    pub(super) naming: Naming,
    pub(super) placeholder: Placeholder,
    pub(super) encoding: Option<Encoding>,
    pub(super) replica_mode: ReplicaMode,
    pub(super) subscription: Subscription,
    pub(super) conflict_timeout: Duration,
    pub(super) adjusts_values: bool,
}

pub(super) fn read(
    drivers: Drivers,
    config: &Config,
    original: Flavor,
) -> Result<(Database, Settings), ConfigProblem> {
    if original == Flavor::Confluent {
        let database = Database::new(drivers, config, config.boolean("auto.create"))?;
        let settings = Settings::from_confluent(config, database.dialect())?;
        return Ok((database, settings));
    }

    let mut parameters = config.with_prefix("connection.");
    parameters.retain(|name, _| {
        IGNORED_TUNING_KEYS
            .iter()
            .all(|key| key.facts().name.strip_prefix("connection.") != Some(name))
    });
    if let Some(user) = parameters.remove("username") {
        parameters.insert("user".to_owned(), user);
    }

    let zone_key = new_or_legacy_key(config, "use.time.zone", "database.time_zone");
    let database = Database::with_parameters(
        drivers,
        config,
        config.string("schema.evolution") == "basic",
        zone_key,
        parameters,
    )?;
    let settings = Settings::from_debezium(config, database.dialect())?;
    Ok((database, settings))
}

/// Returns `old` if only the legacy key is set, otherwise `new`.
fn new_or_legacy_key(config: &Config, new: &'static str, old: &'static str) -> &'static str {
    if config.is_set(old) && !config.is_set(new) {
        old
    } else {
        new
    }
}

impl Settings {
    fn from_confluent(config: &Config, dialect: Dialect) -> Result<Settings, ConfigProblem> {
        let pair = |entry: &String| match entry.split_once(':') {
            Some((topic, table)) => Ok((topic.trim().to_owned(), table.trim().to_owned())),
            None => Err(ConfigProblem::new(
                "topics.to.tables.mapping",
                format!("write {entry} as TOPIC:TABLE"),
            )),
        };

        let tables = config
            .list("topics.to.tables.mapping")
            .iter()
            .map(pair)
            .collect::<Result<_, _>>()?;
        let rule = Rule::Confluent {
            normalizes: config.boolean("table.name.normalize"),
            tables,
        };
        let quotes = config.string("quote.sql.identifiers") == "always"
            && config.boolean("sql.quote.identifiers");
        let (operation, pk_mode, pk_fields) = write_mode(config, &CONFLUENT_NAMES)?;

        Ok(Settings {
            original: Flavor::Confluent,
            words: &CONFLUENT_NAMES,
            dialect,
            operation,
            pk_mode,
            pk_fields,
            deletes: config.boolean("delete.enabled"),
            truncates: false,
            kinds: table_kinds(config)?,
            fields: FieldFilter {
                listed: config
                    .list("fields.whitelist")
                    .iter()
                    .map(|name| (None, name.clone()))
                    .collect(),
                are_excluded: false,
            },
            creates: config.boolean("auto.create"),
            evolves: config.boolean("auto.evolve"),
            uses_defaults: config.boolean("replace.null.with.default"),
            string_column: Some(config.string("string.output.value.column.name").to_owned()),
            batch_rows: config.count("batch.size").max(1),
            retries: config.count("max.retries"),
            backoff: config.millis("retry.backoff.ms"),
            naming: Naming::new(config.string("table.name.format"), rule, dialect, quotes),
            placeholder: Placeholder::new(config),
            encoding: Encoding::from_config(config),
            replica_mode: replica_mode(config),
            subscription: Subscription::new(config),
            conflict_timeout: config.millis("unique.conflict.timeout.ms"),
            adjusts_values: config.string("inexact.value.handling.mode") == "adjust",
        })
    }

    fn from_debezium(config: &Config, dialect: Dialect) -> Result<Settings, ConfigProblem> {
        let format = config.string(new_or_legacy_key(
            config,
            "collection.name.format",
            "table.name.format",
        ));
        let keeps_dots = config.string(new_or_legacy_key(
            config,
            "collection.naming.strategy",
            "table.naming.strategy",
        )) == PASSTHROUGH;

        let (operation, pk_mode, pk_fields) = write_mode(config, &DEBEZIUM_NAMES)?;
        if config.boolean("use.reduction.buffer")
            && operation == Operation::Insert
            && !matches!(pk_mode, PkMode::None | PkMode::Kafka)
        {
            return Err(ConfigProblem::new(
                "use.reduction.buffer",
                "the sink writes every change, so set insert.mode=upsert",
            ));
        }

        let evolves = config.string("schema.evolution") == "basic";
        Ok(Settings {
            original: Flavor::Debezium,
            words: &DEBEZIUM_NAMES,
            dialect,
            operation,
            pk_mode,
            pk_fields,
            deletes: config.boolean("delete.enabled"),
            truncates: config.boolean("truncate.enabled"),
            kinds: TableKind::ALL.to_vec(),
            fields: FieldFilter::from_debezium(config)?,
            creates: evolves,
            evolves,
            uses_defaults: false,
            string_column: None,
            batch_rows: config.count("batch.size").max(1),
            retries: config.count("flush.max.retries"),
            backoff: config.millis("flush.retry.delay.ms"),
            naming: Naming::new(
                format,
                Rule::Debezium { keeps_dots },
                dialect,
                config.boolean("quote.identifiers"),
            ),
            placeholder: Placeholder::new(config),
            encoding: Encoding::from_config(config),
            replica_mode: replica_mode(config),
            subscription: Subscription::new(config),
            conflict_timeout: config.millis("unique.conflict.timeout.ms"),
            adjusts_values: config.string("inexact.value.handling.mode") == "adjust",
        })
    }
}

fn replica_mode(config: &Config) -> ReplicaMode {
    match config.string("replica.mode") {
        "always" => ReplicaMode::Always,
        "cascade" => ReplicaMode::Cascade,
        "never" => ReplicaMode::Never,
        _ => ReplicaMode::Auto,
    }
}

/// Returns how a row is written, where its key comes from, and the key's fields.
fn write_mode(
    config: &Config,
    words: &KeyNames,
) -> Result<(Operation, PkMode, Vec<String>), ConfigProblem> {
    let operation = match config.string("insert.mode") {
        "upsert" => Operation::Upsert,
        "update" => Operation::Update,
        _ => Operation::Insert,
    };
    let pk_mode = match config.string(words.pk_mode) {
        "kafka" => PkMode::Kafka,
        "record_key" => PkMode::RecordKey,
        "record_value" => PkMode::RecordValue,
        "record_header" => PkMode::RecordHeader,
        _ => PkMode::None,
    };

    if pk_mode == PkMode::None && operation != Operation::Insert {
        let message = format!(
            "insert.mode={} needs a key; choose record_key, record_value or kafka",
            config.string("insert.mode")
        );
        return Err(ConfigProblem::new(words.pk_mode, message));
    }

    if config.boolean("delete.enabled") && pk_mode != PkMode::RecordKey {
        return Err(ConfigProblem::new(
            words.pk_mode,
            "delete.enabled=true needs record_key, because a tombstone has only its key",
        ));
    }

    let mut pk_fields = config.list(words.pk_fields).to_vec();
    if pk_mode == PkMode::Kafka && pk_fields.is_empty() {
        pk_fields = ["__connect_topic", "__connect_partition", "__connect_offset"]
            .map(str::to_owned)
            .to_vec();
    } else if pk_mode == PkMode::Kafka && pk_fields.len() != 3 {
        let message = format!(
            "{}=kafka needs three columns: for the topic, the partition and the offset",
            words.pk_mode
        );
        return Err(ConfigProblem::new(words.pk_fields, message));
    }

    Ok((operation, pk_mode, pk_fields))
}
