//! The keys of Apache Kafka's own plugins.
//!
//! Source: `ReplaceField`, `MirrorSourceConfig` and `MirrorCheckpointConfig` of Kafka 3, and
//! `ConfigUtils.translateDeprecatedConfigs`, which prefers a new key to an old one.

use ottla_client_core::ClientKind::{Admin, Consumer, Producer};

use super::KeyPolicy::{ClientPrefix, ConnectionPrefix, Ignored, NoEffect};
use super::{JAVA_TUNING, JavaPluginRules, NO_JMX, Rule, rename_rule};

pub(super) const PLUGIN_RULES: &[JavaPluginRules] = &[
    (
        "org.apache.kafka.connect.transforms.ReplaceField",
        &[REPLACE_FIELD],
    ),
    ("org.apache.kafka.connect.mirror.", &[MIRROR]),
    ("org.apache.kafka.connect.", &[]),
];

pub(super) const CONNECTOR_RULES: &[Rule] = &[
    (
        "consumer.override.enable.auto.commit=false",
        Ignored("a sink commits only what it has written"),
    ),
    (
        "producer.override.transactional.id",
        Ignored("each task has an id of its own"),
    ),
    ("producer.override.*", ClientPrefix(Producer)),
    ("consumer.override.*", ClientPrefix(Consumer)),
    ("admin.override.*", ClientPrefix(Admin)),
];

const REPLACE_FIELD: &[Rule] = &[
    rename_rule("whitelist", "include"),
    rename_rule("blacklist", "exclude"),
];

const MIRROR: &[Rule] = &[
    rename_rule("topics.blacklist", "topics.exclude"),
    rename_rule("groups.blacklist", "groups.exclude"),
    rename_rule("config.properties.blacklist", "config.properties.exclude"),
    ("use.incremental.alter.configs", JAVA_TUNING),
    (
        "metric.reporters metric.names.formats add.source.alias.to.metrics \
         auto.include.jmx.reporter",
        NO_JMX,
    ),
    (
        "consumer.group.id source.consumer.group.id target.consumer.group.id \
         producer.transactional.id source.producer.transactional.id \
         target.producer.transactional.id",
        NoEffect("the worker keeps the positions and the transactions"),
    ),
    ("source.cluster.* target.cluster.*", ConnectionPrefix),
    (
        "consumer.* source.consumer.* target.consumer.*",
        ClientPrefix(Consumer),
    ),
    (
        "producer.* source.producer.* target.producer.*",
        ClientPrefix(Producer),
    ),
    ("admin.* source.admin.* target.admin.*", ClientPrefix(Admin)),
];
