//! Defines every group config of Kafka 4.3, with the broker config that supplies its default.
//!
//! Source: `GroupConfig`.

use super::ConfigType::{Boolean, Int, List, Long, String};
use super::Importance::{Low, Medium};
use super::Validator::{Any, AnyDistinct, AtLeast, OneOf, ShareOffsetReset};
use super::broker::REASON_WARMUP;
use super::{Definition, define, no_default};

#[rustfmt::skip]
pub(super) const GROUP_CONFIGS: &[Definition] = &[
    define("consumer.session.timeout.ms", Int, "45000", AtLeast(1), Medium).synonym("group.consumer.session.timeout.ms"),
    define("consumer.heartbeat.interval.ms", Int, "5000", AtLeast(1), Medium).synonym("group.consumer.heartbeat.interval.ms"),
    define("consumer.assignment.interval.ms", Int, "1000", AtLeast(0), Medium).synonym("group.consumer.assignment.interval.ms"),
    define("consumer.assignor.offload.enable", Boolean, "true", Any, Medium).synonym("group.consumer.assignor.offload.enable").internal().harmless("this setting only selects which thread does the work"),
    define("share.session.timeout.ms", Int, "45000", AtLeast(1), Medium).synonym("group.share.session.timeout.ms"),
    define("share.heartbeat.interval.ms", Int, "5000", AtLeast(1), Medium).synonym("group.share.heartbeat.interval.ms"),
    define("share.record.lock.duration.ms", Int, "30000", AtLeast(1000), Medium).synonym("group.share.record.lock.duration.ms"),
    define("share.delivery.count.limit", Int, "5", AtLeast(2), Medium).synonym("group.share.delivery.count.limit"),
    define("share.partition.max.record.locks", Int, "2000", AtLeast(100), Medium).synonym("group.share.partition.max.record.locks"),
    define("share.auto.offset.reset", String, "latest", ShareOffsetReset, Medium),
    define("errors.deadletterqueue.topic.name", String, "", Any, Medium),
    define("errors.deadletterqueue.copy.record.enable", Boolean, "false", Any, Medium),
    define("share.isolation.level", String, "read_uncommitted", OneOf(&["read_committed", "read_uncommitted"]), Medium),
    define("share.renew.acknowledge.enable", Boolean, "true", Any, Medium),
    define("share.assignor.offload.enable", Boolean, "true", Any, Medium).internal().synonym("group.share.assignor.offload.enable").harmless("this setting only selects which thread does the work"),
    define("share.assignment.interval.ms", Int, "1000", AtLeast(0), Medium).synonym("group.share.assignment.interval.ms"),
    define("streams.session.timeout.ms", Int, "45000", AtLeast(1), Medium).synonym("group.streams.session.timeout.ms"),
    define("streams.heartbeat.interval.ms", Int, "5000", AtLeast(1), Medium).synonym("group.streams.heartbeat.interval.ms"),
    define("streams.num.standby.replicas", Int, "0", AtLeast(0), Medium).synonym("group.streams.num.standby.replicas"),
    define("streams.initial.rebalance.delay.ms", Int, "3000", AtLeast(0), Medium).synonym("group.streams.initial.rebalance.delay.ms"),
    define("streams.assignment.interval.ms", Int, "1000", AtLeast(0), Medium).synonym("group.streams.assignment.interval.ms"),
    define("streams.assignor.offload.enable", Boolean, "true", Any, Medium).internal().synonym("group.streams.assignor.offload.enable").harmless("this setting only selects which thread does the work"),
    define("streams.task.offset.interval.ms", Int, "60000", AtLeast(1), Medium).internal().synonym("group.streams.task.offset.interval.ms"),
    define("streams.num.warmup.replicas", Int, "2", AtLeast(0), Medium).internal().synonym("group.streams.num.warmup.replicas").ignored(REASON_WARMUP),
    define("streams.rack.aware.assignment.tags", List, "", AnyDistinct, Low).synonym("group.streams.rack.aware.assignment.tags"),
    define("streams.acceptable.recovery.lag", Long, "10000", AtLeast(0), Medium).internal().synonym("group.streams.acceptable.recovery.lag"),
    no_default("streams.assignor.name", String, Any, Medium).synonym("group.streams.assignors"),
];
