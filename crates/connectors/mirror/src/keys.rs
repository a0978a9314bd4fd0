//! The three mirror connectors' config keys. Each accepts all, as they share one config.
//!
//! Source: `MirrorConnectorConfig`, `MirrorSourceConfig`, `MirrorCheckpointConfig`,
//! `MirrorHeartbeatConfig`.

use ottla_connect_api::ConfigType::{Boolean, Class, Int, List, Long, Short, String as Text};
use ottla_connect_api::{ConfigDef, ConfigKey, ConfigType};

pub const SOURCE_CLASS: &str = "org.apache.kafka.connect.mirror.MirrorSourceConnector";
pub const CHECKPOINT_CLASS: &str = "org.apache.kafka.connect.mirror.MirrorCheckpointConnector";
pub const HEARTBEAT_CLASS: &str = "org.apache.kafka.connect.mirror.MirrorHeartbeatConnector";
pub(crate) const IDENTITY_POLICY: &str =
    "org.apache.kafka.connect.mirror.IdentityReplicationPolicy";
/// Third-party policy classes that predate Kafka's `IdentityReplicationPolicy`.
const STRIMZI_POLICY: &str = "io.strimzi.kafka.connect.mirror.IdentityReplicationPolicy";
pub(crate) const AWS_POLICY: &str = "com.amazonaws.kafka.samples.CustomMM2ReplicationPolicy";
pub const BYTE_CONVERTER: &str = "org.apache.kafka.connect.converters.ByteArrayConverter";
pub(crate) const DEFAULT_POLICY: &str = "org.apache.kafka.connect.mirror.DefaultReplicationPolicy";

#[rustfmt::skip]
pub(crate) const CLIENT_PREFIXES: [&str; 11] = [
    "source.cluster.", "source.consumer.", "source.producer.", "source.admin.",
    "target.cluster.", "target.consumer.", "target.producer.", "target.admin.",
    "consumer.", "producer.", "admin.",
];

const NO_JAVA: &str = "Java classes do not run in ottla";
const NO_JMX: &str = "ottla has no JMX, and its worker has /metrics";
/// Differs: also excludes schema validation configs, which would make the target reject records.
const EXCLUDED_CONFIGS: &str = "follower.replication.throttled.replicas,leader.replication.throttled.replicas,\
                           message.timestamp.difference.max.ms,log.message.timestamp.before.max.ms,log.message.timestamp.after.max.ms,\
                           message.timestamp.type,unclean.leader.election.enable,min.insync.replicas,\
                           .*schema.validation.*,.*subject.name.strategy";

const fn key(
    name: &'static str,
    ty: ConfigType,
    default: &'static str,
    doc: &'static str,
) -> ConfigKey {
    ConfigKey::new(name, ty, doc).default(default)
}

const fn interval_key(name: &'static str, default: &'static str) -> ConfigKey {
    key(
        name,
        Long,
        default,
        "The seconds between two times. A negative number means never.",
    )
    .between(i64::MIN, i32::MAX as i64)
}

const fn replication_factor_key(
    name: &'static str,
    ty: ConfigType,
    default: &'static str,
) -> ConfigKey {
    key(
        name,
        ty,
        default,
        "The replicas of a new topic. The default is lowered to the number of brokers.",
    )
    .between(-1, i16::MAX as i64)
}

const fn class(name: &'static str, default: &'static str) -> ConfigKey {
    key(name, Class, default, "Only the default exists.").fixed(NO_JAVA)
}

#[rustfmt::skip]
const KEYS: &[ConfigKey] = &[
    key("enabled", Boolean, "true", "Whether the flow copies records and translates offsets."),
    ConfigKey::new("source.cluster.alias", Text, "The name of the cluster that is read.").required(),
    key("target.cluster.alias", Text, "target", "The name of the cluster that is written."),
    key("admin.timeout.ms", Long, "60000", "How long a request about topics or groups may take.").between(1, i32::MAX as i64),
    key("consumer.poll.timeout.ms", Long, "1000", "How long a poll waits for records, up to half a second.").at_least(0),
    key("replication.policy.class", Class, DEFAULT_POLICY, "Whether a copy's name begins with the source's alias.")
        .one_of(&[DEFAULT_POLICY, IDENTITY_POLICY, STRIMZI_POLICY, AWS_POLICY]),
    key("replication.policy.separator", Text, ".", "What stands between the alias and the name."),
    key("replication.policy.internal.topic.separator.enabled", Boolean, "true", "Whether internal topics have that separator too."),
    key("topics", List, ".*", "The topics to copy, as regular expressions."),
    key("topics.exclude", List, r"mm2.*\.internal,.*\.replica,__.*", "The topics to leave out, as regular expressions."),
    key("groups", List, ".*", "The groups whose offsets are translated, as regular expressions."),
    key("groups.exclude", List, "console-consumer-.*,connect-.*,__.*", "The groups to leave out, as regular expressions."),
    key("config.properties.exclude", List, EXCLUDED_CONFIGS, "The topic configs that are not copied, as regular expressions."),
    key("use.defaults.from", Text, "target", "Whose default a topic config has that the source \
                                              does not set.").one_of(&["source", "target"]),
    key("refresh.topics.enabled", Boolean, "true", "Whether to look for new topics and partitions."),
    interval_key("refresh.topics.interval.seconds", "10"),
    key("refresh.groups.enabled", Boolean, "true", "Whether to look for new groups."),
    interval_key("refresh.groups.interval.seconds", "60"),
    key("sync.topic.configs.enabled", Boolean, "true", "Whether to copy changes of topic configs."),
    interval_key("sync.topic.configs.interval.seconds", "600"),
    key("sync.topic.acls.enabled", Boolean, "true", "Whether to copy the ACLs of topics, without the right to write."),
    interval_key("sync.topic.acls.interval.seconds", "600"),
    key("emit.checkpoints.enabled", Boolean, "true", "Whether to write translated offsets to the topic of checkpoints."),
    interval_key("emit.checkpoints.interval.seconds", "60"),
    key("sync.group.offsets.enabled", Boolean, "false", "Whether to commit translated offsets for the target's groups without members."),
    interval_key("sync.group.offsets.interval.seconds", "60"),
    key("emit.heartbeats.enabled", Boolean, "true", "Whether to write heartbeats."),
    interval_key("emit.heartbeats.interval.seconds", "1"),
    key("heartbeats.replication.enabled", Boolean, "true", "Whether heartbeats are copied even if topics does not name them."),
    key("emit.offset-syncs.enabled", Boolean, "true", "Whether to note where the copies are. Checkpoints need that."),
    key("offset-syncs.topic.location", Text, "source", "The cluster that has those notes.").one_of(&["source", "target"]),
    key("offset.lag.max", Long, "100", "The most records between two such notes.").at_least(0),
    replication_factor_key("replication.factor", Int, "2"),
    replication_factor_key("offset-syncs.topic.replication.factor", Short, "3"),
    replication_factor_key("checkpoints.topic.replication.factor", Short, "3"),
    replication_factor_key("heartbeats.topic.replication.factor", Short, "3"),
    class("topic.filter.class", "org.apache.kafka.connect.mirror.DefaultTopicFilter"),
    class("group.filter.class", "org.apache.kafka.connect.mirror.DefaultGroupFilter"),
    class("config.property.filter.class", "org.apache.kafka.connect.mirror.DefaultConfigPropertyFilter"),
    class("forwarding.admin.class", "org.apache.kafka.clients.admin.ForwardingAdmin"),
    key("metric.reporters", List, "org.apache.kafka.common.metrics.JmxReporter", "Only the default exists.").fixed(NO_JMX),
    key("metric.names.formats", List, "legacy", "Only the default exists.").fixed(NO_JMX),
];

pub fn definition() -> ConfigDef {
    CLIENT_PREFIXES
        .into_iter()
        .fold(ConfigDef::new(KEYS), ConfigDef::with_prefix)
}

/// Returns whether a key is a connector setting rather than a client property.
pub fn is_connector_key(key: &str) -> bool {
    KEYS.iter().any(|own| own.facts().name == key)
}

/// Returns whether a key is an address or security setting, which every client type accepts.
pub fn is_connection_key(key: &str) -> bool {
    ["bootstrap.servers", "security.protocol"].contains(&key)
        || key.starts_with("sasl.")
        || key.starts_with("ssl.")
}
