//! The keys of Apache Kafka's own plugins.
//!
//! Source: `ReplaceField`, `MirrorSourceConfig` and `MirrorCheckpointConfig` of Kafka 3, and
//! `ConfigUtils.translateDeprecatedConfigs`, which prefers a new key to an old one.

use ottla_client::ClientKind::{Admin, Consumer, Producer};

use super::Fate::{Idle, Missed, OfClient, OfConnection};
use super::{NO_JMX, Original, Rule, TUNES_JAVA, renamed};

pub(super) const ORIGINALS: &[Original] = &[
    ("org.apache.kafka.connect.transforms.ReplaceField", &[REPLACE_FIELD]),
    ("org.apache.kafka.connect.mirror.", &[MIRROR]),
    ("org.apache.kafka.connect.", &[]),
];

pub(super) const OF_CONNECTORS: &[Rule] = &[
    ("consumer.override.enable.auto.commit=false", Missed("a sink commits only what it has written")),
    ("producer.override.transactional.id", Missed("each task has an id of its own")),
    ("producer.override.*", OfClient(Producer)),
    ("consumer.override.*", OfClient(Consumer)),
    ("admin.override.*", OfClient(Admin)),
];

const REPLACE_FIELD: &[Rule] = &[renamed("whitelist", "include"), renamed("blacklist", "exclude")];

const MIRROR: &[Rule] = &[
    renamed("topics.blacklist", "topics.exclude"),
    renamed("groups.blacklist", "groups.exclude"),
    renamed("config.properties.blacklist", "config.properties.exclude"),
    ("use.incremental.alter.configs", TUNES_JAVA),
    ("metric.reporters metric.names.formats add.source.alias.to.metrics auto.include.jmx.reporter", NO_JMX),
    (
        "consumer.group.id source.consumer.group.id target.consumer.group.id \
         producer.transactional.id source.producer.transactional.id target.producer.transactional.id",
        Idle("the worker keeps the positions and the transactions"),
    ),
    ("source.cluster.* target.cluster.*", OfConnection),
    ("consumer.* source.consumer.* target.consumer.*", OfClient(Consumer)),
    ("producer.* source.producer.* target.producer.*", OfClient(Producer)),
    ("admin.* source.admin.* target.admin.*", OfClient(Admin)),
];
