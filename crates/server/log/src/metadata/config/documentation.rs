//! One-sentence documentation for user-facing configs, returned to clients on request.

/// Returns the documentation of a topic, group, client metrics or broker config, or None for
/// configs that users do not set.
pub fn of(name: &str) -> Option<&'static str> {
    let direct = |name: &str| {
        DOCUMENTATION
            .iter()
            .find(|(documented, _)| *documented == name)
            .map(|(_, text)| *text)
    };
    direct(name).or_else(|| {
        // A broker's default for topics is documented once, as the topic config.
        super::topic()
            .iter()
            .find(|definition| definition.synonym == Some(name))
            .and_then(|definition| direct(definition.name))
    })
}

/// (config name, documentation) pairs, sorted by name.
#[rustfmt::skip]
const DOCUMENTATION: &[(&str, &str)] = &[
    ("advertised.listeners", "The addresses that clients connect to, if they differ from \
                              `listeners`: `NAME://host:port`, separated by commas."),
    ("auto.create.topics.enable", "Whether a missing topic is created when a client asks for its \
                                   metadata."),
    ("background.threads", "The number of threads for background tasks."),
    ("broker.heartbeat.interval.ms", "The time between two heartbeats of a broker to the \
                                      controller, in milliseconds."),
    ("broker.id", "The old name of node.id."),
    ("broker.rack", "The rack or zone of this broker. The replicas of a partition are spread over \
                     racks."),
    ("broker.session.timeout.ms", "How long the controller waits for a heartbeat before it fences \
                                   a broker, in milliseconds."),
    ("cleanup.policy", "How old data is removed: `delete` removes segments by age and size, \
                        `compact` keeps the last record of each key. Both may be set. If the list \
                        is empty, everything is kept."),
    ("compression.gzip.level", "The gzip level if the broker compresses: 1 to 9, or -1 for the \
                                library's default."),
    ("compression.lz4.level", "The lz4 level if the broker compresses."),
    ("compression.type", "The compression of stored records. `producer` keeps the producer's \
                          compression, `uncompressed` removes it."),
    ("compression.zstd.level", "The zstd level if the broker compresses."),
    ("confluent.key.schema.validation", "Whether the broker refuses a record whose key does not \
                                         name a schema of its subject in the Schema Registry."),
    ("confluent.key.subject.name.strategy", "The subject under which the schema of a key must be \
                                             registered: TopicNameStrategy, RecordNameStrategy or \
                                             TopicRecordNameStrategy."),
    ("confluent.value.schema.validation", "Whether the broker refuses a record whose value does \
                                           not name a schema of its subject in the Schema \
                                           Registry."),
    ("confluent.value.subject.name.strategy", "The subject under which the schema of a value must be registered: TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy."),
    ("connections.max.idle.ms", "The time after which an idle connection is closed, in \
                                 milliseconds."),
    ("consumer.assignment.interval.ms", "The shortest time between two assignments of a consumer \
                                         group, in milliseconds."),
    ("consumer.heartbeat.interval.ms", "The time between two heartbeats of a consumer group's \
                                        member, in milliseconds."),
    ("consumer.session.timeout.ms", "The time after which a consumer group removes a member that \
                                     sends no heartbeat, in milliseconds."),
    ("controlled.shutdown.enable", "Whether a broker transfers its partitions to other leaders \
                                    before it stops."),
    ("controller.listener.names", "The names of the controllers' listeners."),
    ("controller.quorum.bootstrap.servers", "Addresses for finding the controllers: `host:port`, \
                                             separated by commas."),
    ("controller.quorum.election.timeout.ms", "How long a controller waits for the result of an election before it starts another, in milliseconds."),
    ("controller.quorum.fetch.timeout.ms", "How long a controller waits for a response of the \
                                            leader before it starts an election, in milliseconds."),
    ("controller.quorum.voters", "The controllers of a quorum with fixed members: `id@host:port`, \
                                  separated by commas."),
    ("cordoned.log.dirs", "Log directories that take no new replicas. `*` stands for all of them."),
    ("default.replication.factor", "The replication factor of topics that are created without one."),
    ("delete.retention.ms", "How long a compacted topic keeps the tombstone of a deleted key, in \
                             milliseconds. Consumers that read the topic within this time see all \
                             deletions."),
    ("delete.topic.enable", "Whether topics can be deleted."),
    ("errors.deadletterqueue.auto.create.topics.enable", "Whether a share group's missing dead letter queue is created."),
    ("errors.deadletterqueue.copy.record.enable", "Whether a share group's dead letters have the key and value of their records."),
    ("errors.deadletterqueue.group.enable", "Whether share groups may use the topic as their dead \
                                             letter queue."),
    ("errors.deadletterqueue.topic.name", "The topic for the records that a share group rejects or \
                                           has delivered too often. It needs share.version 2."),
    ("errors.deadletterqueue.topic.name.prefix", "How the names of share groups' dead letter queues must begin."),
    ("fetch.max.bytes", "The largest response to a fetch request, in bytes."),
    ("file.delete.delay.ms", "How long a deleted segment stays on disk under another name, in \
                              milliseconds."),
    ("flush.messages", "The number of records after which the log is synced to disk. Replication \
                        protects data better and faster."),
    ("flush.ms", "The time after which the log is synced to disk, in milliseconds. Replication \
                  protects data better and faster."),
    ("follower.replication.throttled.replicas", "The replicas whose copying is throttled at the follower: `partition:broker`, separated by commas, or `*`."),
    ("group.initial.rebalance.delay.ms", "How long the coordinator waits for more members before \
                                          the first rebalance of a new classic group, in \
                                          milliseconds."),
    ("group.max.session.timeout.ms", "The longest session timeout that a member of a classic group \
                                      may request, in milliseconds."),
    ("group.max.size", "The largest number of members in a classic group."),
    ("group.min.session.timeout.ms", "The shortest session timeout that a member of a classic \
                                      group may request, in milliseconds."),
    ("index.interval.bytes", "The bytes of records between two index entries. A smaller value \
                              makes the index larger and lookups more exact."),
    ("inter.broker.listener.name", "The listener on which brokers talk to each other."),
    ("interval.ms", "The time between two pushes of a client's metrics, in milliseconds."),
    ("key.schema.validation.mode", "What schema validation checks of a key: `id` only the schema's \
                                    id, `full` also that the bytes fit the schema."),
    ("leader.replication.throttled.replicas", "The replicas whose copying is throttled at the leader: `partition:broker`, separated by commas, or `*`."),
    ("listener.security.protocol.map", "The security protocol of each listener: `NAME:PROTOCOL`, \
                                        separated by commas."),
    ("listeners", "The addresses on which this node listens: `NAME://host:port`, separated by \
                   commas. Without a host it listens on all addresses."),
    ("local.retention.bytes", "The size up to which a tiered partition stays on local disk. -2 \
                               stands for retention.bytes."),
    ("local.retention.ms", "How long a tiered partition stays on local disk, in milliseconds. -2 \
                            stands for retention.ms."),
    ("log.cleaner.enable", "Whether logs with the cleanup policy `compact` are compacted."),
    ("log.cleaner.threads", "The number of threads that compact logs."),
    ("log.dir", "The directory that holds the data, unless log.dirs is set."),
    ("log.dirs", "The directories that hold the data, separated by commas."),
    ("log.flush.scheduler.interval.ms", "The time between two checks for logs that are due to be \
                                         synced to disk, in milliseconds."),
    ("log.remote.storage.enable", "Whether a new topic is tiered, unless it is compacted or sets \
                                   remote.storage.enable itself."),
    ("log.retention.check.interval.ms", "The time between two checks for segments that are due for \
                                         deletion, in milliseconds."),
    ("log.retention.hours", "How long records are kept, in hours. log.retention.minutes and \
                             log.retention.ms take precedence."),
    ("log.retention.minutes", "How long records are kept, in minutes. log.retention.ms takes \
                               precedence."),
    ("log.roll.hours", "The time after which a new segment begins, in hours. log.roll.ms takes \
                        precedence."),
    ("match", "The clients that a subscription applies to: `parameter=regular expression`, \
               separated by commas."),
    ("max.compaction.lag.ms", "The longest time that a record of a compacted topic may stay \
                               uncompacted, in milliseconds."),
    ("max.connections", "The largest number of connections to this node at a time."),
    ("max.connections.per.ip", "The largest number of connections from one address at a time."),
    ("max.decompressed.message.bytes", "The size of the largest record that is accepted in a \
                                        compressed batch, after decompression."),
    ("max.incremental.fetch.session.cache.slots", "The largest number of incremental fetch sessions that are kept."),
    ("max.message.bytes", "The size of the largest record batch that is accepted, after \
                           compression."),
    ("message.timestamp.after.max.ms", "How far a record's timestamp may lie after the broker's \
                                        time, in milliseconds."),
    ("message.timestamp.before.max.ms", "How far a record's timestamp may lie before the broker's \
                                         time, in milliseconds."),
    ("message.timestamp.type", "Whether a record's timestamp is the time of its creation \
                                (`CreateTime`) or of its arrival (`LogAppendTime`)."),
    ("metadata.log.dir", "The directory of the metadata log. The default is the first log \
                          directory."),
    ("metrics", "The metrics that clients push: prefixes of their names, separated by commas. `*` \
                 stands for all."),
    ("min.cleanable.dirty.ratio", "The share of a compacted log that must be uncompacted before it \
                                   is compacted again."),
    ("min.compaction.lag.ms", "The shortest time that a record of a compacted topic stays \
                               uncompacted, in milliseconds."),
    ("min.insync.replicas", "The number of replicas that must be in sync for a write with \
                             acks=all. With fewer, the producer gets an error."),
    ("node.id", "This node's number, which must be unique in the cluster."),
    ("num.io.threads", "The number of threads that serve requests."),
    ("num.network.threads", "The number of threads of each listener that read requests and write \
                             responses."),
    ("num.partitions", "The number of partitions of topics that are created without one."),
    ("num.recovery.threads.per.data.dir", "The number of threads for each log directory that load \
                                           and recover logs at the start."),
    ("num.replica.fetchers", "The number of connections that copy records from each other broker."),
    ("offset.metadata.max.bytes", "The longest text that may be committed with an offset, in bytes."),
    ("offsets.retention.check.interval.ms", "The time between two checks for expired offsets, in \
                                             milliseconds."),
    ("offsets.retention.minutes", "How long the offsets of a group are kept after its last member \
                                   has left, in minutes."),
    ("offsets.topic.num.partitions", "The number of partitions of the topic for committed offsets. \
                                      It must not change."),
    ("offsets.topic.replication.factor", "The replication factor of the topic for committed \
                                          offsets."),
    ("offsets.topic.segment.bytes", "The segment size of the topic for committed offsets."),
    ("preallocate", "Whether a segment's file has its full size from the start."),
    ("process.roles", "The roles of this node: `broker`, `controller` or both."),
    ("producer.id.expiration.ms", "The time after which a partition forgets an idle idempotent \
                                   producer, in milliseconds."),
    ("queued.max.requests", "The number of waiting requests at which the node stops reading from \
                             connections."),
    ("remote.copy.lag.bytes", "The size of newer data at which a tiered segment is copied. -1 \
                               stands for local.retention.bytes."),
    ("remote.copy.lag.ms", "The age at which a tiered segment is copied, in milliseconds. -1 \
                            stands for local.retention.ms."),
    ("remote.log.copy.disable", "Whether a tiered topic stops copying segments to remote storage."),
    ("remote.log.delete.delay.ms", "How long the objects of an expired segment stay in remote \
                                    storage, in milliseconds."),
    ("remote.log.delete.on.disable", "Whether remote data is deleted when a topic stops being \
                                      tiered."),
    ("remote.log.deleted.topic.retention.ms", "How long the objects of a deleted topic stay in remote storage, in milliseconds."),
    ("remote.log.metadata.min.obsolete.records", "How many records of a partition of \
                                                  __remote_log_metadata must be obsolete before \
                                                  they are deleted."),
    ("remote.log.storage.system.enable", "Whether topics can be tiered."),
    ("remote.log.storage.takeover", "The code with which this cluster takes over a store that it \
                                     does not own. A broker's log has it."),
    ("remote.log.sweep.interval.ms", "The shortest time between two searches for a partition's \
                                      leftover objects, in milliseconds."),
    ("remote.storage.enable", "Whether a topic is tiered: old segments move to remote storage."),
    ("remote.upload.interval.ms", "The age in milliseconds at which a tiered partition closes and \
                                   uploads its active segment; -1 is no limit."),
    ("replica.lag.time.max.ms", "The time after which a follower that has not caught up is no \
                                 longer in sync, in milliseconds."),
    ("request.timeout.ms", "How long a request to another node may take, in milliseconds."),
    ("retention.bytes", "The size of a partition above which its oldest segments are deleted; -1 \
                         is no limit."),
    ("retention.ms", "The age in milliseconds above which segments are deleted; -1 is no limit."),
    ("security.inter.broker.protocol", "The security protocol between brokers, unless \
                                        inter.broker.listener.name is set."),
    ("segment.bytes", "The size at which a new segment begins; whole segments are deleted and \
                       compacted."),
    ("segment.index.bytes", "The largest size of an index file."),
    ("segment.jitter.ms", "The largest random reduction of segment.ms, which keeps segments from \
                           all rolling at once, in milliseconds."),
    ("segment.ms", "The age in milliseconds at which a new segment begins, full or not."),
    ("share.auto.offset.reset", "Where a share group without offsets starts: `earliest`, `latest` \
                                 or `by_duration:` and a duration."),
    ("share.delivery.count.limit", "How often a record is delivered to members of a share group \
                                    before it is archived."),
    ("share.heartbeat.interval.ms", "The time between two heartbeats of a share group's member, in \
                                     milliseconds."),
    ("share.isolation.level", "Whether a share group reads the records of open and aborted \
                               transactions."),
    ("share.partition.max.record.locks", "The largest number of records of a partition that a \
                                          share group may lock at a time."),
    ("share.record.lock.duration.ms", "How long a member of a share group locks a record before \
                                       another member may get it, in milliseconds."),
    ("share.session.timeout.ms", "The time after which a share group removes a member that sends \
                                  no heartbeat, in milliseconds."),
    ("socket.receive.buffer.bytes", "The size of a socket's receive buffer. -1 stands for the \
                                     operating system's default."),
    ("socket.request.max.bytes", "The size of the largest request that is read. A larger one \
                                  closes its connection."),
    ("socket.send.buffer.bytes", "The size of a socket's send buffer. -1 stands for the operating \
                                  system's default."),
    ("streams.assignor.name", "The assignor of a streams group's tasks. Only `sticky` is built in."),
    ("streams.heartbeat.interval.ms", "The time between two heartbeats of a streams group's \
                                       member, in milliseconds."),
    ("streams.num.standby.replicas", "The number of standby copies of a streams group's state."),
    ("streams.rack.aware.assignment.tags", "The client tags, such as `zone`, over whose values a \
                                            streams group spreads the copies of a task."),
    ("streams.session.timeout.ms", "The time after which a streams group removes a member that \
                                    sends no heartbeat, in milliseconds."),
    ("transaction.max.timeout.ms", "The longest transaction timeout that a producer may request, \
                                    in milliseconds."),
    ("transaction.state.log.replication.factor", "The replication factor of the topic for transactions."),
    ("transactional.id.expiration.ms", "The time after which an idle transactional id is \
                                        forgotten, in milliseconds."),
    ("unclean.leader.election.enable", "Whether a replica that is not in sync may become leader if \
                                        there is no other. Records may be lost."),
    ("value.schema.validation.mode", "What schema validation checks of a value: `id` only the \
                                      schema's id, `full` also that the bytes fit the schema."),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::config::{broker, client_metrics, group, topic};

    #[test]
    fn every_documented_config_is_defined() {
        for (name, _) in DOCUMENTATION {
            assert!(
                [broker(), topic(), group(), client_metrics()]
                    .iter()
                    .any(|def| def.get(name).is_some()),
                "{name}"
            );
        }
        assert!(DOCUMENTATION.is_sorted_by_key(|(name, _)| name));
    }

    #[test]
    fn every_topic_config_is_documented_and_so_is_its_default() {
        for definition in topic().iter().filter(|definition| !definition.internal) {
            assert!(of(definition.name).is_some(), "{}", definition.name);
            assert!(
                definition
                    .synonym
                    .is_none_or(|synonym| of(synonym).is_some()),
                "{:?}",
                definition.synonym
            );
        }
    }
}
