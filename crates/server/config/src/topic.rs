//! Defines every topic config of Kafka 4.4, with the broker config that supplies its default.
//!
//! Source: `LogConfig`, `ServerTopicConfigSynonyms`.
//!
//! Differs: Kafka lacks `remote.upload.interval.ms` and the schema validation configs. They are
//! marked internal, so DescribeConfigs lists them only for topics that set them.

use super::ConfigType::{Boolean, Double, Int, List, Long, String};
use super::Validator::{BetweenDoubles, GzipLevel, OneOf, SubsetOf, ThrottledReplicas};
use super::broker::{REASON_LZ4_LEVEL, REASON_PREALLOCATE};
use super::setting::{Setting, define, no_default, table};

const TOPIC_NAME_STRATEGY: &str = "io.confluent.kafka.serializers.subject.TopicNameStrategy";

pub(crate) const TOPIC_CONFIGS: &[Setting] = table! {
    /// The size at which a new segment begins; whole segments are deleted and compacted.
    define("segment.bytes", Int, "1073741824").at_least(1048576).synonym("log.segment.bytes"),
    /// The age in milliseconds at which a new segment begins, full or not.
    define("segment.ms", Long, "604800000").at_least(1).synonym("log.roll.ms"),
    /// The largest random reduction of segment.ms, which keeps segments from all rolling at once,
    /// in milliseconds.
    define("segment.jitter.ms", Long, "0").at_least(0).synonym("log.roll.jitter.ms"),
    /// The largest size of an index file.
    define("segment.index.bytes", Int, "10485760").at_least(4).synonym("log.index.size.max.bytes"),
    /// The number of records after which the log is synced to disk. Unless this is set, only a sole
    /// in-sync replica syncs, for `acks=all`.
    define("flush.messages", Long, "9223372036854775807").at_least(1).synonym("log.flush.interval.messages"),
    /// The time after which the log is synced to disk, in milliseconds. Replication protects data
    /// better and faster.
    define("flush.ms", Long, "9223372036854775807").at_least(0).synonym("log.flush.interval.ms"),
    /// The size of a partition above which its oldest segments are deleted; -1 is no limit.
    define("retention.bytes", Long, "-1").synonym("log.retention.bytes"),
    /// The age in milliseconds above which segments are deleted; -1 is no limit.
    define("retention.ms", Long, "604800000").at_least(-1).synonym("log.retention.ms"),
    /// The size of the largest record batch that is accepted, after compression.
    define("max.message.bytes", Int, "1048588").at_least(0).synonym("message.max.bytes"),
    /// The size of the largest record that is accepted in a compressed batch, after decompression.
    define("max.decompressed.message.bytes", Int, "2147483639").between(1, 2147483639).synonym("max.decompressed.message.bytes"),
    /// The bytes of records between two index entries. A smaller value makes the index larger and
    /// lookups more exact.
    define("index.interval.bytes", Int, "4096").at_least(0).synonym("log.index.interval.bytes"),
    /// How long a compacted topic keeps the tombstone of a deleted key, in milliseconds. Consumers
    /// that read the topic within this time see all deletions.
    define("delete.retention.ms", Long, "86400000").at_least(0).synonym("log.cleaner.delete.retention.ms"),
    /// The shortest time that a record of a compacted topic stays uncompacted, in milliseconds.
    define("min.compaction.lag.ms", Long, "0").at_least(0).synonym("log.cleaner.min.compaction.lag.ms"),
    /// The longest time that a record of a compacted topic may stay uncompacted, in milliseconds.
    define("max.compaction.lag.ms", Long, "9223372036854775807").at_least(1).synonym("log.cleaner.max.compaction.lag.ms"),
    /// How long a deleted segment stays on disk under another name, in milliseconds.
    define("file.delete.delay.ms", Long, "60000").at_least(0).synonym("log.segment.delete.delay.ms"),
    /// The share of a compacted log that must be uncompacted before it is compacted again.
    define("min.cleanable.dirty.ratio", Double, "0.5").valid(BetweenDoubles(0.0, 1.0)).synonym("log.cleaner.min.cleanable.ratio"),
    /// How old data is removed: `delete` removes segments by age and size, `compact` keeps the last
    /// record of each key. Both may be set. If the list is empty, everything is kept.
    define("cleanup.policy", List, "delete").valid(SubsetOf(&["compact", "delete"])).synonym("log.cleanup.policy"),
    /// Whether a replica that is not in sync may become leader if there is no other. Records may be
    /// lost.
    define("unclean.leader.election.enable", Boolean, "false").synonym("unclean.leader.election.enable"),
    /// The number of replicas that must be in sync for a write with acks=all. With fewer, the
    /// producer gets an error.
    define("min.insync.replicas", Int, "1").at_least(1).synonym("min.insync.replicas"),
    /// The compression of stored records. `producer` keeps the producer's compression,
    /// `uncompressed` removes it.
    define("compression.type", String, "producer").valid(OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"])).synonym("compression.type"),
    /// The gzip level if the broker compresses: 1 to 9, or -1 for the library's default.
    define("compression.gzip.level", Int, "-1").valid(GzipLevel).synonym("compression.gzip.level"),
    /// The lz4 level if the broker compresses.
    define("compression.lz4.level", Int, "9").between(1, 17).synonym("compression.lz4.level").ignored(REASON_LZ4_LEVEL),
    /// The zstd level if the broker compresses.
    define("compression.zstd.level", Int, "3").between(-131072, 22).synonym("compression.zstd.level"),
    /// Whether a segment's file has its full size from the start.
    define("preallocate", Boolean, "false").synonym("log.preallocate").ignored(REASON_PREALLOCATE),
    /// Whether a record's timestamp is the time of its creation (`CreateTime`) or of its arrival
    /// (`LogAppendTime`).
    define("message.timestamp.type", String, "CreateTime").valid(OneOf(&["CreateTime", "LogAppendTime"])).synonym("log.message.timestamp.type"),
    /// How far a record's timestamp may lie before the broker's time, in milliseconds.
    define("message.timestamp.before.max.ms", Long, "9223372036854775807").at_least(0).synonym("log.message.timestamp.before.max.ms"),
    /// How far a record's timestamp may lie after the broker's time, in milliseconds.
    define("message.timestamp.after.max.ms", Long, "3600000").at_least(0).synonym("log.message.timestamp.after.max.ms"),
    /// The replicas whose copying is throttled at the leader: `partition:broker`, separated by
    /// commas, or `*`.
    define("leader.replication.throttled.replicas", List, "").valid(ThrottledReplicas),
    /// The replicas whose copying is throttled at the follower: `partition:broker`, separated by
    /// commas, or `*`.
    define("follower.replication.throttled.replicas", List, "").valid(ThrottledReplicas),
    /// Whether a topic is tiered: old segments move to remote storage.
    define("remote.storage.enable", Boolean, "false"),
    /// How long a tiered partition stays on local disk, in milliseconds. -2 stands for
    /// retention.ms.
    define("local.retention.ms", Long, "-2").at_least(-2).synonym("log.local.retention.ms"),
    /// The size up to which a tiered partition stays on local disk. -2 stands for retention.bytes.
    define("local.retention.bytes", Long, "-2").at_least(-2).synonym("log.local.retention.bytes"),
    /// Whether a tiered topic stops copying segments to remote storage.
    define("remote.log.copy.disable", Boolean, "false"),
    /// The age at which a tiered segment is copied, in milliseconds. -1 stands for
    /// local.retention.ms.
    define("remote.copy.lag.ms", Long, "0").at_least(-1).synonym("log.remote.copy.lag.ms"),
    /// The size of newer data at which a tiered segment is copied. -1 stands for
    /// local.retention.bytes.
    define("remote.copy.lag.bytes", Long, "-1").at_least(-1).synonym("log.remote.copy.lag.bytes"),
    /// Whether remote data is deleted when a topic stops being tiered.
    define("remote.log.delete.on.disable", Boolean, "false"),
    /// Whether share groups may use the topic as their dead letter queue.
    define("errors.deadletterqueue.group.enable", Boolean, "false"),
    no_default("internal.segment.bytes", Int).internal(),
    /// The age in milliseconds at which a tiered partition closes and uploads its active segment;
    /// -1 is no limit.
    define("remote.upload.interval.ms", Long, "-1").at_least(-1).synonym("log.remote.upload.interval.ms").internal(),
    /// Whether the broker refuses a record whose key does not name a schema of its subject in the
    /// Schema Registry.
    define("confluent.key.schema.validation", Boolean, "false").internal(),
    /// Whether the broker refuses a record whose value does not name a schema of its subject in the
    /// Schema Registry.
    define("confluent.value.schema.validation", Boolean, "false").internal(),
    // Confluent accepts any class name, so the controller validates these, not the tools.
    /// The subject under which the schema of a key must be registered: TopicNameStrategy,
    /// RecordNameStrategy or TopicRecordNameStrategy.
    define("confluent.key.subject.name.strategy", String, TOPIC_NAME_STRATEGY).internal(),
    /// The subject under which the schema of a value must be registered: TopicNameStrategy,
    /// RecordNameStrategy or TopicRecordNameStrategy.
    define("confluent.value.subject.name.strategy", String, TOPIC_NAME_STRATEGY).internal(),
    /// What schema validation checks of a key: `id` only the schema's id, `full` also that the
    /// bytes fit the schema.
    define("key.schema.validation.mode", String, "id").valid(OneOf(&["id", "full"])).internal(),
    /// What schema validation checks of a value: `id` only the schema's id, `full` also that the
    /// bytes fit the schema.
    define("value.schema.validation.mode", String, "id").valid(OneOf(&["id", "full"])).internal(),
};
