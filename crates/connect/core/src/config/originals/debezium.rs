//! The keys of Debezium's plugins, and the defaults that Debezium 1 had.
//!
//! Source: the config classes of Debezium 0.9, 1.2, 1.9, 2.7 and 3.6.

use ottla_client_core::ClientKind::{Consumer, Producer};
use ottla_connect_api::Properties;
use ottla_connect_rest::ConfigCompat;

use super::KeyPolicy::{
    ClientPrefix, DebeziumDriverPrefix, Fallback, Ignored, NoEffect, OldValue, Renamed, Unsupported,
};
use super::{
    JAVA_TUNING, JDBC_DRIVER_RULES, JavaPluginRules, NO_JMX, ReplacementKey, Rule, conversion_rule,
    rename_rule,
};
use crate::config::layout::{MAX_ALIASES, list_values};

pub(super) const PLUGIN_RULES: &[JavaPluginRules] = &[
    (POSTGRES_PACKAGE, &[POSTGRES, COMMON_CDC_RULES]),
    ("io.debezium.connector.mysql.", &[MYSQL, COMMON_CDC_RULES]),
    ("io.debezium.connector.mariadb.", &[MYSQL, COMMON_CDC_RULES]),
    ("io.debezium.connector.jdbc.", &[SINK, JDBC_DRIVER_RULES]),
    (EXTRACT_STATE_CLASS, &[EXTRACT_KEYS]),
    ("io.debezium.transforms.outbox.EventRouter", &[OUTBOX]),
    ("io.debezium.transforms.ByLogicalTableRouter", &[]),
    ("io.debezium.converters.BinaryDataConverter", &[]),
];

/// Plugins whose key lists are incomplete, so an unknown key is rejected.
pub(super) const INCOMPLETE_RULES: &[JavaPluginRules] = &[
    ("io.debezium.connector.mongodb.MongoDbConnector", &[MONGODB]),
    (
        "io.debezium.connector.mongodb.transforms.ExtractNewDocumentState",
        &[&[SANITIZED_NAMES]],
    ),
];

const POSTGRES_PACKAGE: &str = "io.debezium.connector.postgresql.";
const EXTRACT_STATE_CLASS: &str = "io.debezium.transforms.ExtractNewRecordState";

/// Simple names of classes that Debezium has removed but that are still accepted as aliases.
pub(in crate::config) const OLD_CLASSES: [&str; 2] = ["UnwrapFromEnvelope", "ByteBufferConverter"];

const SANITIZED_NAMES: Rule = conversion_rule(
    "sanitize.field.names",
    "field.name.adjustment.mode",
    &[("true", "avro"), ("false", "none")],
);

const COMMON_CDC_RULES: &[Rule] = &[
    rename_rule("database.server.name", "topic.prefix"),
    rename_rule("table.whitelist", "table.include.list"),
    rename_rule("table.blacklist", "table.exclude.list"),
    rename_rule("column.whitelist", "column.include.list"),
    rename_rule("column.blacklist", "column.exclude.list"),
    rename_rule("heartbeat.topics.prefix", "topic.heartbeat.prefix"),
    SANITIZED_NAMES,
    ("signal.consumer.*", ClientPrefix(Consumer)),
    (
        "connection.validation.timeout.ms executor.shutdown.timeout.ms legacy.snapshot.max.threads \
         poll.dispatch.interval.ms query.fetch.size rows.fetch.size queue.provider.type \
         snapshot.max.threads.multiplier snapshot.tables.order.by.row.count \
         snapshot.scan.all.columns.force topic.cache.size signal.emit.failure.* \
         offset.activity.monitor.interval.ms",
        JAVA_TUNING,
    ),
    (
        "custom.metric.tags advanced.metrics.enable statistics.metrics.enabled",
        NO_JMX,
    ),
    (
        "errors.max.retries retriable.restart.connector.wait.ms",
        NoEffect("the worker restarts a failed task, with its own backoff"),
    ),
    (
        "snapshot.delay.ms=0 streaming.delay.ms=0",
        NoEffect("a snapshot and the stream begin at once"),
    ),
    (
        "event.processing.failure.handling.mode",
        NoEffect("a change that cannot be read always fails the task, and is never skipped"),
    ),
    (
        "include.schema.comments",
        Ignored("schemas get no comments"),
    ),
    (
        "notification.enabled.channels",
        Ignored("no notifications are sent"),
    ),
    (
        "guardrail.collections.max=0",
        Ignored("the number of tables has no limit"),
    ),
    (
        "openlineage.integration.enabled=false",
        Ignored("no lineage is reported"),
    ),
    (
        "column.mask.* column.truncate.*",
        Unsupported(
            "values cannot be hashed. Mask the columns with column.mask.with.N.chars instead",
        ),
    ),
    (
        "snapshot.query.mode=select_all",
        Unsupported(
            "Java classes do not run here. Write the queries in \
             snapshot.select.statement.overrides",
        ),
    ),
    (
        "source.struct.version=v2 sourceinfo.struct.maker transaction.metadata.factory",
        Unsupported("events have only the usual form. Remove it if their consumers can read that"),
    ),
    (
        "transaction.topic=${database.server.name}.transaction",
        Unsupported(
            "that topic's name begins with topic.prefix and a dot. Put the rest of the name into \
             topic.transaction instead",
        ),
    ),
    (
        "database.connection.factory.class",
        Unsupported("Java classes do not run here. Remove it if the host and the password will do"),
    ),
    ("database.* driver.*", DebeziumDriverPrefix),
];

const POSTGRES: &[Rule] = &[
    rename_rule("schema.whitelist", "schema.include.list"),
    rename_rule("schema.blacklist", "schema.exclude.list"),
    (
        "toasted.value.placeholder",
        Renamed(ReplacementKey {
            name: "unavailable.value.placeholder",
            values: &[],
            old_key_wins: true,
        }),
    ),
    conversion_rule(
        "truncate.handling.mode",
        "skipped.operations",
        &[("include", "none"), ("skip", "t")],
    ),
    conversion_rule(
        "database.ssl",
        "database.sslmode",
        &[("true", "verify-full"), ("false", "prefer")],
    ),
    ("snapshot.mode=exported", OldValue("initial")),
    (
        "database.history database.history.* schema.history.*",
        NoEffect("the connector for PostgreSQL keeps no history of schemas"),
    ),
    (
        "database.whitelist database.blacklist database.include.list database.exclude.list",
        NoEffect("only database.dbname is captured"),
    ),
    (
        "create.slot.command.timeout lsn.flush.timeout.* slot.seek.to.known.offset.on.start \
         schema.refresh.mode",
        JAVA_TUNING,
    ),
    (
        "plugin.name=decoderbufs|wal2json|wal2json_rds|wal2json_streaming|wal2json_rds_streaming",
        Fallback(
            "pgoutput",
            "only pgoutput is read, which needs a publication and a slot of its own",
        ),
    ),
    (
        "snapshot.isolation.mode=read_committed|read_uncommitted",
        Fallback("repeatable_read", "a snapshot always sees one moment"),
    ),
    (
        "slot.drop.on.stop slot.drop_on_stop=false",
        NoEffect(
            "each restart would lose changes. The slot outlasts the connector, and fills the disk \
             until you drop it",
        ),
    ),
    ("xmin.fetch.interval.ms", Ignored("events have no xmin")),
    (
        "slot.stream.params",
        Unsupported("they may choose tables. Choose those with table.include.list instead"),
    ),
    (
        "database.initial.statements",
        Unsupported("no statements are run. Give the user those settings with ALTER ROLE instead"),
    ),
    (
        "topic.selection.strategy=topic_per_table",
        Unsupported("each table has its topic. Join topics with ByLogicalTableRouter instead"),
    ),
    (
        "database.sslfactory=org.postgresql.ssl.NonValidatingFactory|\
         org.postgresql.ssl.LibPQFactory",
        Unsupported(
            "there is no JDBC driver to take it. Replace it with database.sslmode=verify-full",
        ),
    ),
    (
        "driver.ssl*",
        Unsupported(
            "there is no JDBC driver to take it. Begin its name with database in place of driver",
        ),
    ),
];

const HISTORY_CLASSES: &[(&str, &str)] = &[
    (
        "io.debezium.relational.history.KafkaDatabaseHistory",
        "io.debezium.storage.kafka.history.KafkaSchemaHistory",
    ),
    (
        "io.debezium.relational.history.FileDatabaseHistory",
        "io.debezium.storage.file.history.FileSchemaHistory",
    ),
];

const MYSQL: &[Rule] = &[
    rename_rule("database.whitelist", "database.include.list"),
    rename_rule("database.blacklist", "database.exclude.list"),
    conversion_rule(
        "database.history",
        "schema.history.internal",
        HISTORY_CLASSES,
    ),
    rename_rule(
        "database.history.store.only.monitored.tables.ddl",
        "schema.history.internal.store.only.captured.tables.ddl",
    ),
    rename_rule("database.history.*", "schema.history.internal."),
    conversion_rule(
        "snapshot.minimal.locks",
        "snapshot.locking.mode",
        &[("true", "minimal"), ("false", "extended")],
    ),
    (
        "schema.history.internal.producer.key.serializer \
         schema.history.internal.producer.value.serializer \
         schema.history.internal.consumer.key.deserializer \
         schema.history.internal.consumer.value.deserializer",
        NoEffect("the history is always text"),
    ),
    ("schema.history.internal.producer.*", ClientPrefix(Producer)),
    ("schema.history.internal.consumer.*", ClientPrefix(Consumer)),
    (
        "binlog.net.read.timeout database.server.id.offset database.jdbc.driver database.protocol \
         ddl.parser.mode ddl.parser.type use.nongraceful.disconnect \
         schema.history.internal.memory.optimization \
         schema.history.internal.kafka.buffer.batch.size",
        JAVA_TUNING,
    ),
    (
        "gtid.new.channel.position=earliest",
        NoEffect("the transactions of a new server are read from the first"),
    ),
    (
        "gtid.ignore.on.recovery=false",
        Ignored("the task continues at the GTIDs of its offset"),
    ),
    (
        "snapshot.new.tables=off",
        Ignored("the rows of a table that joins the lists are read only by ottla connect snapshot"),
    ),
    (
        "snapshot.mode=never",
        Fallback(
            "no_data",
            "without an offset, the task begins at the end of the binlog and not at its start",
        ),
    ),
    (
        "snapshot.locking.mode=minimal_percona|minimal_percona_no_table_locks",
        Fallback(
            "minimal",
            "a snapshot stops all writers for a moment, and takes no backup lock",
        ),
    ),
    // Debezium always sets the driver's sslMode, which makes the driver ignore these.
    (
        "database.useSSL=false database.requireSSL=false database.verifyServerCertificate=false",
        NoEffect("database.ssl.mode alone asks for TLS, as in Debezium"),
    ),
    (
        "database.trustCertificateKeyStoreUrl database.clientCertificateKeyStoreUrl \
         database.serverSslCert",
        Unsupported(
            "there is no JDBC driver to take it. Name PEM files in database.ssl.truststore and \
             database.ssl.keystore instead",
        ),
    ),
];

const MONGODB: &[Rule] = &[
    rename_rule("mongodb.name", "topic.prefix"),
    rename_rule("database.whitelist", "database.include.list"),
    rename_rule("database.blacklist", "database.exclude.list"),
    rename_rule("collection.whitelist", "collection.include.list"),
    rename_rule("collection.blacklist", "collection.exclude.list"),
    rename_rule("field.blacklist", "field.exclude.list"),
    rename_rule("heartbeat.topics.prefix", "topic.heartbeat.prefix"),
    rename_rule("initial.sync.max.threads", "snapshot.max.threads"),
    (
        "mongodb.hosts",
        Unsupported(
            "the servers are named in another form now. Write them into mongodb.connection.string \
             instead",
        ),
    ),
    // A user coming from a relational connector who just removed these would capture everything.
    (
        "table.include.list table.exclude.list",
        Unsupported(
            "MongoDB has no tables. Choose its collections with collection.include.list or \
             collection.exclude.list instead",
        ),
    ),
    (
        "column.exclude.list",
        Unsupported("MongoDB has no columns. Leave its fields out with field.exclude.list instead"),
    ),
];

const SINK: &[Rule] = &[
    rename_rule("table.name.format", "collection.name.format"),
    rename_rule("table.naming.strategy", "collection.naming.strategy"),
    rename_rule("database.time_zone", "use.time.zone"),
    (
        "collection.table.format",
        NoEffect("Debezium ignores it too"),
    ),
    (
        "hibernate.default_schema hibernate.default_catalog",
        Unsupported("there is no Hibernate. Name it in collection.name.format instead"),
    ),
    ("hibernate.* dialect.starrocks.catalog.name", JAVA_TUNING),
    (
        "collection.naming.prefix collection.naming.suffix collection.naming.style=default",
        Unsupported(
            "the names of tables come from collection.name.format alone. Write the whole name \
             there instead",
        ),
    ),
    (
        "column.naming.prefix column.naming.suffix column.naming.style=default",
        Unsupported(
            "a column has the name of its field. Rename the fields with ReplaceField instead",
        ),
    ),
];

const EXTRACT_KEYS: &[Rule] = &[
    (
        "drop.deletes",
        Renamed(ReplacementKey {
            name: "delete.handling.mode",
            values: &[("true", "drop"), ("false", "none")],
            old_key_wins: true,
        }),
    ),
    // Without the `source.` prefix, `ts_ms` would mean the processing time.
    conversion_rule(
        "add.source.fields",
        "add.fields",
        &[("ts_ms", "source.ts_ms:ts_ms")],
    ),
    (
        "operation.header=false",
        Unsupported("the header has another name now. Replace it with add.headers=op"),
    ),
];

const OUTBOX: &[Rule] = &[
    rename_rule("debezium.op.invalid.behavior", "table.op.invalid.behavior"),
    // Debezium 1 took the key from this column unless the newer key was set.
    rename_rule("table.field.event.payload.id", "table.field.event.key"),
    rename_rule("table.field.payload.id", "table.field.event.key"),
    rename_rule("table.field.payload", "table.field.event.payload"),
    rename_rule(
        "table.field.schema.version",
        "table.field.event.schema.version",
    ),
    (
        "tracing.span.context.field tracing.operation.name tracing.with.context.field.only",
        NoEffect("ottla records no spans"),
    ),
];

const SERVER_NAME: &str = "database.server.name";
const DELETE_KEYS: [&str; 4] = [
    "delete.tombstone.handling.mode",
    "delete.handling.mode",
    "drop.tombstones",
    "drop.deletes",
];

fn is_debezium_1(class: &str, config: &Properties) -> bool {
    let is_source = class.starts_with("io.debezium.connector.") && !class.contains(".jdbc.");
    is_source && config.contains_key(SERVER_NAME) && !config.contains_key("topic.prefix")
}

/// Returns the settings that preserve the defaults of the Debezium version a config was written
/// for, as (legacy key that reveals the version, key, value).
pub(in crate::config) fn old_defaults(
    class: &str,
    config: &Properties,
) -> Vec<(String, String, String)> {
    let is_old = is_debezium_1(class, config);
    let mut defaults = Vec::new();
    let mut add = |legacy_key: &str, key: &str, value: &str| {
        defaults.push((legacy_key.to_owned(), key.to_owned(), value.to_owned()))
    };

    if is_old {
        add(SERVER_NAME, "schema.name.adjustment.mode", "avro");
        let is_avro = |key: &&str| {
            config
                .get(*key)
                .is_some_and(|class| class.trim().ends_with(".AvroConverter"))
        };
        if ["key.converter", "value.converter"].iter().any(is_avro) {
            add(SERVER_NAME, "field.name.adjustment.mode", "avro");
        }
    }

    for (prefix, transform) in without_delete_mode(config) {
        match transform {
            "UnwrapFromEnvelope" => add(
                &format!("{prefix}type"),
                &format!("{prefix}{}", DELETE_KEYS[0]),
                "drop",
            ),
            "ExtractNewRecordState" if is_old => {
                add(SERVER_NAME, &format!("{prefix}{}", DELETE_KEYS[0]), "drop")
            }
            _ => {}
        }
    }

    defaults.retain(|(_, key, _)| !config.contains_key(key));
    defaults.extend(skipped_truncates(class, config));
    defaults
}

/// Returns the prefix and simple class name of each transform with no delete handling setting.
fn without_delete_mode(config: &Properties) -> impl Iterator<Item = (String, &str)> {
    list_values(config, "transforms")
        .take(MAX_ALIASES)
        .filter_map(|alias| {
            let prefix = format!("transforms.{alias}.");
            let class = config
                .get(&format!("{prefix}type"))?
                .trim()
                .rsplit('.')
                .next()?;
            let is_decided = DELETE_KEYS
                .iter()
                .any(|name| config.contains_key(&format!("{prefix}{name}")));
            (!is_decided).then_some((prefix, class))
        })
}

/// Debezium 1 skipped truncates besides the operations that a config lists.
fn skipped_truncates(class: &str, config: &Properties) -> Option<(String, String, String)> {
    const MODE: &str = "truncate.handling.mode";
    const SKIPPED: &str = "skipped.operations";
    let legacy_key = match config
        .get(MODE)
        .filter(|_| class.starts_with(POSTGRES_PACKAGE))
    {
        Some(mode) => mode.trim().eq_ignore_ascii_case("skip").then_some(MODE)?,
        None => is_debezium_1(class, config).then_some(SERVER_NAME)?,
    };
    if !config.contains_key(SKIPPED) || list_values(config, SKIPPED).any(|code| code == "t") {
        return None;
    }
    let codes: Vec<&str> = list_values(config, SKIPPED)
        .filter(|code| *code != "none")
        .chain(["t"])
        .collect();
    Some((legacy_key.to_owned(), SKIPPED.to_owned(), codes.join(",")))
}

/// Adds compatibility notes on implicit state: the slot's plugin, and version-specific defaults.
pub(in crate::config) fn note_implicit_settings(
    class: &str,
    config: &Properties,
    fit: &mut ConfigCompat,
) {
    let plugin = config
        .get("plugin.name")
        .map(|name| name.trim().to_ascii_lowercase());
    if class.starts_with(POSTGRES_PACKAGE)
        && plugin.is_some_and(|name| name == "decoderbufs" || name.starts_with("wal2json"))
    {
        fit.errors.push(
            "Its slot has the plugin that plugin.name names. ottla reads only a slot of pgoutput."
                .to_owned(),
        );
    }

    let is_old = is_debezium_1(class, config);
    for (prefix, _) in without_delete_mode(config)
        .filter(|(_, transform)| *transform == "ExtractNewRecordState" && !is_old)
    {
        let key = DELETE_KEYS[0];
        fit.differences.push(format!(
            "Deletes become tombstones. Before 3.2, Debezium dropped them; to keep that, set \
             {prefix}{key}=drop."
        ));
    }
}
