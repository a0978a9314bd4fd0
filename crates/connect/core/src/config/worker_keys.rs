//! The worker's config keys, excluding those of its Kafka clients and REST server.
//!
//! Source: `WorkerConfig`, `StandaloneConfig`, `DistributedConfig`.

use ottla_connect_api::ConfigKey;
use ottla_connect_api::ConfigType::{Boolean, Class, Int, List, Long, Short, String};
use ottla_wire::common::topic_name;

const OVERRIDE_POLICIES: &[&str] = &[
    "All",
    "None",
    "Principal",
    "Allowlist",
    "org.apache.kafka.connect.connector.policy.AllConnectorClientConfigOverridePolicy",
    "org.apache.kafka.connect.connector.policy.NoneConnectorClientConfigOverridePolicy",
    "org.apache.kafka.connect.connector.policy.PrincipalConnectorClientConfigOverridePolicy",
    "org.apache.kafka.connect.connector.policy.AllowlistConnectorClientConfigOverridePolicy",
    "AllConnectorClientConfigOverridePolicy",
    "NoneConnectorClientConfigOverridePolicy",
    "PrincipalConnectorClientConfigOverridePolicy",
    "AllowlistConnectorClientConfigOverridePolicy",
];

const HMAC_ALGORITHMS: &[&str] = &["HmacSHA1", "HmacSHA256", "HmacSHA384", "HmacSHA512"];

pub(super) const COMMON: &[ConfigKey] = &[
    ConfigKey::new(
        "bootstrap.servers",
        List,
        "The brokers to connect to first.",
    )
    .required(),
    ConfigKey::new(
        "key.converter",
        Class,
        "The converter of keys, unless a connector names one.",
    )
    .required(),
    ConfigKey::new(
        "value.converter",
        Class,
        "The converter of values, unless a connector names one.",
    )
    .required(),
    ConfigKey::new(
        "header.converter",
        Class,
        "The converter of headers, unless a connector names one.",
    )
    .default("org.apache.kafka.connect.storage.SimpleHeaderConverter"),
    ConfigKey::new(
        "task.shutdown.graceful.timeout.ms",
        Long,
        "How long tasks may take to stop.",
    )
    .default("5000")
    .at_least(0),
    ConfigKey::new(
        "offset.flush.interval.ms",
        Long,
        "How often tasks commit their offsets.",
    )
    .default("5000")
    .at_least(0),
    ConfigKey::new(
        "offset.flush.timeout.ms",
        Long,
        "The timeout for an offset commit.",
    )
    .default("5000")
    .at_least(1),
    ConfigKey::new(
        "config.providers",
        List,
        "The names of the config providers.",
    ),
    ConfigKey::new(
        "connector.client.config.override.policy",
        String,
        "Which client properties a connector may override.",
    )
    .default("All")
    .one_of(OVERRIDE_POLICIES),
    ConfigKey::new(
        "connector.client.config.override.allowlist",
        List,
        "The properties that the policy Allowlist allows.",
    ),
    ConfigKey::new(
        "topic.creation.enable",
        Boolean,
        "Whether sources may create their topics.",
    )
    .default("true"),
    ConfigKey::new(
        "topic.tracking.enable",
        Boolean,
        "Whether the worker tracks the topics of each connector.",
    )
    .default("true"),
    ConfigKey::new(
        "topic.tracking.allow.reset",
        Boolean,
        "Whether users may reset a connector's topics.",
    )
    .default("true"),
    ConfigKey::new(
        "errors.restart.enable",
        Boolean,
        "Whether failed connectors and tasks restart by themselves.",
    )
    .default("true"),
    ConfigKey::new(
        "errors.restart.delay.max.ms",
        Long,
        "The longest pause before a restart.",
    )
    .default("60000")
    .at_least(1),
    ConfigKey::new(
        "worker.tasks.max",
        Int,
        "The maximum number of tasks in this process. Defaults from the open file limit.",
    )
    .at_least(1),
    ConfigKey::new(
        "connector.tasks.max",
        Int,
        "The maximum number of tasks per connector, cluster-wide.",
    )
    .default("1000")
    .at_least(1),
    ConfigKey::new(
        "rest.hide.passwords",
        Boolean,
        "Whether responses hide the passwords in configs. Java shows them.",
    )
    .default("true"),
    ConfigKey::new(
        "state.dir",
        String,
        "Where to record connectors that crash the worker. Defaults to a temporary directory.",
    ),
];

/// The defaults that differ with `KAFKA_CLI_COMPAT=4.3`.
pub(super) const KAFKAS_DEFAULTS: [(&str, &str); 2] = [
    ("offset.flush.interval.ms", "60000"),
    ("errors.restart.enable", "false"),
];

pub(super) const STANDALONE: &[ConfigKey] = &[ConfigKey::new(
    "offset.storage.file.filename",
    String,
    "The file with the offsets of sources.",
)
.required()];

pub(super) const DISTRIBUTED: &[ConfigKey] = &[
    ConfigKey::new("group.id", String, "The group of the workers.").required(),
    ConfigKey::new(
        "client.id",
        String,
        "The name by which brokers know this worker.",
    )
    .default(""),
    ConfigKey::new(
        "session.timeout.ms",
        Int,
        "How long a silent worker stays in the group.",
    )
    .default("10000")
    .at_least(1),
    ConfigKey::new(
        "rebalance.timeout.ms",
        Int,
        "How long a rebalance waits for a worker.",
    )
    .default("60000")
    .at_least(1),
    ConfigKey::new("heartbeat.interval.ms", Int, "The time between heartbeats.")
        .default("3000")
        .at_least(1),
    ConfigKey::new(
        "exactly.once.source.support",
        String,
        "Whether sources write in transactions.",
    )
    .default("disabled")
    .one_of(&["disabled", "preparing", "enabled"]),
    ConfigKey::new(
        "worker.sync.timeout.ms",
        Int,
        "How long a worker may take to catch up with the configs.",
    )
    .default("3000"),
    ConfigKey::new(
        "worker.unsync.backoff.ms",
        Int,
        "The rejoin backoff after failing to catch up with configs.",
    )
    .default("300000"),
    ConfigKey::new(
        "internal.topics.automatic.creation.enable",
        Boolean,
        "Whether the worker creates its missing topics.",
    )
    .default("true"),
    ConfigKey::new("config.storage.topic", String, "The topic of the configs.")
        .required()
        .check(topic_name::validate),
    ConfigKey::new(
        "config.storage.replication.factor",
        Short,
        "The config topic's replication factor.",
    )
    .default("3")
    .at_least(-1),
    ConfigKey::new(
        "offset.storage.topic",
        String,
        "The topic of the offsets of sources.",
    )
    .required()
    .check(topic_name::validate),
    ConfigKey::new(
        "offset.storage.partitions",
        Int,
        "The offset topic's partition count.",
    )
    .default("25")
    .at_least(-1),
    ConfigKey::new(
        "offset.storage.replication.factor",
        Short,
        "The offset topic's replication factor.",
    )
    .default("3")
    .at_least(-1),
    ConfigKey::new("status.storage.topic", String, "The topic of the statuses.")
        .required()
        .check(topic_name::validate),
    ConfigKey::new(
        "status.storage.partitions",
        Int,
        "The status topic's partition count.",
    )
    .default("5")
    .at_least(-1),
    ConfigKey::new(
        "status.storage.replication.factor",
        Short,
        "The status topic's replication factor.",
    )
    .default("3")
    .at_least(-1),
    ConfigKey::new(
        "connect.protocol",
        String,
        "The newest protocol that the worker offers.",
    )
    .default("sessioned")
    .one_of(&["eager", "compatible", "sessioned"]),
    ConfigKey::new(
        "scheduled.rebalance.max.delay.ms",
        Int,
        "The delay before a lost worker's tasks are reassigned.",
    )
    .default("300000")
    .at_least(0),
    ConfigKey::new(
        "inter.worker.key.ttl.ms",
        Int,
        "How long a session key lasts.",
    )
    .default("3600000")
    .at_least(0),
    ConfigKey::new(
        "inter.worker.key.generation.algorithm",
        String,
        "The algorithm of session keys.",
    )
    .default("HmacSHA256")
    .one_of(HMAC_ALGORITHMS),
    ConfigKey::new(
        "inter.worker.key.size",
        Int,
        "The size of session keys, in bits.",
    ),
    ConfigKey::new(
        "inter.worker.signature.algorithm",
        String,
        "The algorithm that signs requests.",
    )
    .default("HmacSHA256")
    .one_of(HMAC_ALGORITHMS),
    ConfigKey::new(
        "inter.worker.verification.algorithms",
        List,
        "The algorithms of accepted signatures.",
    )
    .default("HmacSHA256"),
];

/// Prefixes of common worker properties that have no effect here, each with the reason.
pub(super) const IGNORED_KEYS: &[(&str, &str)] = &[
    (
        "plugin.",
        "Java plug-ins run only if java.kafka.libs names the folder of Apache Kafka's jars",
    ),
    (
        "rest.port",
        "as in Kafka 3, the port belongs in listeners=http://HOST:PORT",
    ),
    (
        "rest.host.name",
        "as in Kafka 3, the address belongs in listeners=http://HOST:PORT",
    ),
    ("metric.reporters", "they are Java classes"),
    ("metrics.", "the worker does not sample metrics"),
    (
        "internal.key.converter",
        "the internal topics always hold JSON",
    ),
    (
        "internal.value.converter",
        "the internal topics always hold JSON",
    ),
    (
        "key.converter.plugin.version",
        "each plugin has one version",
    ),
    (
        "value.converter.plugin.version",
        "each plugin has one version",
    ),
    (
        "header.converter.plugin.version",
        "each plugin has one version",
    ),
    (
        "config.storage.partitions",
        "that topic always has one partition",
    ),
    (
        "config.storage.cleanup.policy",
        "that topic is always compacted",
    ),
    (
        "offset.storage.cleanup.policy",
        "that topic is always compacted",
    ),
    (
        "status.storage.cleanup.policy",
        "that topic is always compacted",
    ),
    (
        "consumer.enable.auto.commit",
        "a sink commits only what it has written",
    ),
    ("producer.transactional.id", "each task has its own id"),
];
