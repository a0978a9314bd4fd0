//! Defines every group config of Kafka 4.3, with the broker config that supplies its default.
//!
//! Source: `GroupConfig`.

use super::ConfigType::{Boolean, Int, List, Long, String};
use super::Validator::{AnyDistinct, OneOf, ShareOffsetReset};
use super::broker::{REASON_THREADS, REASON_WARMUP};
use super::setting::{Setting, define, no_default, table};

pub(crate) const GROUP_CONFIGS: &[Setting] = table! {
    /// The time after which a consumer group removes a member that sends no heartbeat, in
    /// milliseconds.
    define("consumer.session.timeout.ms", Int, "45000").at_least(1).synonym("group.consumer.session.timeout.ms"),
    /// The time between two heartbeats of a consumer group's member, in milliseconds.
    define("consumer.heartbeat.interval.ms", Int, "5000").at_least(1).synonym("group.consumer.heartbeat.interval.ms"),
    /// The shortest time between two assignments of a consumer group, in milliseconds.
    define("consumer.assignment.interval.ms", Int, "1000").at_least(0).synonym("group.consumer.assignment.interval.ms"),
    define("consumer.assignor.offload.enable", Boolean, "true").synonym("group.consumer.assignor.offload.enable").internal().harmless(REASON_THREADS),
    /// The time after which a share group removes a member that sends no heartbeat, in
    /// milliseconds.
    define("share.session.timeout.ms", Int, "45000").at_least(1).synonym("group.share.session.timeout.ms"),
    /// The time between two heartbeats of a share group's member, in milliseconds.
    define("share.heartbeat.interval.ms", Int, "5000").at_least(1).synonym("group.share.heartbeat.interval.ms"),
    /// How long a member of a share group locks a record before another member may get it, in
    /// milliseconds.
    define("share.record.lock.duration.ms", Int, "30000").at_least(1000).synonym("group.share.record.lock.duration.ms"),
    /// How often a record is delivered to members of a share group before it is archived.
    define("share.delivery.count.limit", Int, "5").at_least(2).synonym("group.share.delivery.count.limit"),
    /// The largest number of records of a partition that a share group may lock at a time.
    define("share.partition.max.record.locks", Int, "2000").at_least(100).synonym("group.share.partition.max.record.locks"),
    /// Where a share group without offsets starts: `earliest`, `latest` or `by_duration:` and a
    /// duration.
    define("share.auto.offset.reset", String, "latest").valid(ShareOffsetReset),
    /// The topic for the records that a share group rejects or has delivered too often. It needs
    /// share.version 2.
    define("errors.deadletterqueue.topic.name", String, ""),
    /// Whether a share group's dead letters have the key and value of their records.
    define("errors.deadletterqueue.copy.record.enable", Boolean, "false"),
    /// Whether a share group reads the records of open and aborted transactions.
    define("share.isolation.level", String, "read_uncommitted").valid(OneOf(&["read_committed", "read_uncommitted"])),
    define("share.renew.acknowledge.enable", Boolean, "true"),
    define("share.assignor.offload.enable", Boolean, "true").internal().synonym("group.share.assignor.offload.enable").harmless(REASON_THREADS),
    define("share.assignment.interval.ms", Int, "1000").at_least(0).synonym("group.share.assignment.interval.ms"),
    /// The time after which a streams group removes a member that sends no heartbeat, in
    /// milliseconds.
    define("streams.session.timeout.ms", Int, "45000").at_least(1).synonym("group.streams.session.timeout.ms"),
    /// The time between two heartbeats of a streams group's member, in milliseconds.
    define("streams.heartbeat.interval.ms", Int, "5000").at_least(1).synonym("group.streams.heartbeat.interval.ms"),
    /// The number of standby copies of a streams group's state.
    define("streams.num.standby.replicas", Int, "0").at_least(0).synonym("group.streams.num.standby.replicas"),
    define("streams.initial.rebalance.delay.ms", Int, "3000").at_least(0).synonym("group.streams.initial.rebalance.delay.ms"),
    define("streams.assignment.interval.ms", Int, "1000").at_least(0).synonym("group.streams.assignment.interval.ms"),
    define("streams.assignor.offload.enable", Boolean, "true").internal().synonym("group.streams.assignor.offload.enable").harmless(REASON_THREADS),
    define("streams.task.offset.interval.ms", Int, "60000").at_least(1).internal().synonym("group.streams.task.offset.interval.ms"),
    define("streams.num.warmup.replicas", Int, "2").at_least(0).internal().synonym("group.streams.num.warmup.replicas").ignored(REASON_WARMUP),
    /// The client tags, such as `zone`, over whose values a streams group spreads the copies of a
    /// task.
    define("streams.rack.aware.assignment.tags", List, "").valid(AnyDistinct).low().synonym("group.streams.rack.aware.assignment.tags"),
    define("streams.acceptable.recovery.lag", Long, "10000").at_least(0).internal().synonym("group.streams.acceptable.recovery.lag"),
    /// The assignor of a streams group's tasks. Only `sticky` is built in.
    no_default("streams.assignor.name", String).synonym("group.streams.assignors"),
};
