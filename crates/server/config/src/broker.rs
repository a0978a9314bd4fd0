//! The table of all broker settings: first ottla's own and those of plug-ins, then every config of
//! a Kafka 4.4 node, in Kafka's order. `setting.rs` explains the parts of a row.
//!
//! Parsing, DescribeConfigs, "did you mean" and `docs/reference/broker-configs.md` derive from this
//! table. A row's doc comment is its description. Without one, it has that of the topic config
//! whose default it is, or the reason why it is harmless.
//!
//! Source: `AbstractKafkaConfig.CONFIG_DEF`, `DynamicBrokerConfig` (update modes).

use super::ConfigType::{Boolean, Class, Double, Int, List, Long, Password, Short, String};
use super::Validator::{
    AnyDistinct, AnyDistinctOrNull, BetweenDoubles, BootstrapServers, GzipLevel, NonEmptyDistinct,
    NonEmptyDistinctOrNull, NonEmptyString, NonEmptySubsetOf, NonNull, OneOf, OneOfIgnoreCase,
    QuorumVoters, SubsetOf,
};
use super::setting::IfDynamic::{Reject, Warn};
use super::setting::{
    Setting, define, no_default, own, own_prefix, plugin, prefix, required, security, table,
};

const U32_MAX: i64 = u32::MAX as i64;

const REASON_BUILT_IN: &str = "The storage back ends and the metadata manager are built in.";
const REASON_UNUSED_BY_KAFKA: &str = "Kafka does not read it either.";
pub(crate) const REASON_LZ4_LEVEL: &str = "ottla supports only the fastest lz4 level";
pub(crate) const REASON_PREALLOCATE: &str = "files grow as they are written";
pub(crate) const REASON_THREADS: &str = "One thread pool, with a thread per CPU, does this work.";
const REASON_LINGER: &str = "Concurrent records are written together, without lingering.";
const REASON_METRICS: &str = "Metrics are cumulative; the monitoring system chooses the window.";
const REASON_REPORTERS: &str = "ottla loads no Java classes, so it sends metrics nowhere; \
                                metrics.listener=HOST:PORT serves them to Prometheus";
const REASON_ASSIGNORS: &str =
    "no group could use this assignor, since ottla loads no Java classes";
pub(crate) const REASON_WARMUP: &str =
    "as in Kafka 4.4, no warm-up tasks are assigned; standby replicas shorten a restore";
const REASON_TOPOLOGY_PLUGIN: &str = "ottla loads no Java classes; \
                                      org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin \
                                      is built in";
const REASON_TEST_ONLY: &str = "Only for Kafka's own tests.";

pub(crate) static BROKER_SETTINGS: &[Setting] = table! {
    // The node.

    /// The [services beside the
    /// broker](../broker/one-node.md#run-the-registry-connect-sql-and-the-console), in the syntax
    /// of `--with`.
    own("ottla.services", List, ""),
    /// The services of `--nodes`, which sets it. `ottla health` reports those that are gone.
    own("ottla.parent.services", List, ""),
    /// The cluster ID with which a node [formats its empty
    /// directories](../broker/containers.md#the-first-start-and-lost-volumes). `ottla restore` uses
    /// it too. With it, keep `metadata.log.dir` out of `log.dirs`, because the controller
    /// recognizes lost partitions by the new ID of their directory.
    own("format.cluster.id", String, ""),
    /// The first voters of a dynamic quorum, as for `kafka-storage format --initial-controllers`.
    own("format.initial.controllers", List, ""),
    /// The first users, as for `kafka-storage format --add-scram`, separated by spaces.
    own("format.scram.credentials", Password, ""),
    /// How long a secured listener waits for a client's first message.
    own("connection.first.message.timeout.ms", Long, "10000").between(1, U32_MAX).empty_is_unset().checked_on_use().per_listener().if_dynamic(Warn),
    /// Whether the controller fences a broker immediately when its heartbeat connection closes and
    /// its listener refuses connections. A network fault with these symptoms can fence a live
    /// broker until its next heartbeat, but loses no records.
    own("controller.death.watch.enable", Boolean, "true").if_dynamic(Warn),
    /// How long an empty voter [waits for the
    /// others](../broker/containers.md#the-first-start-and-lost-volumes) before it starts a new
    /// cluster; `-1` is no limit. The default is `-1` if the node formatted itself, and otherwise
    /// `0`.
    own("controller.quorum.bootstrap.timeout.ms", Long, "").at_least(0).or_minus_one(),
    /// Overrides a TLS, SASL or connection setting for one listener, as
    /// `listener.name.LISTENER.SETTING`.
    prefix("listener.name.*"),
    /// A config provider's class and parameters.
    prefix("config.providers.*").cluster_wide(),

    // Logs. The default rate scrubs 20 TB within the default interval of two weeks.

    /// The time after which [a hung disk](failures.md#a-hung-disk) is treated as failed; at least
    /// 1000. By default it never is.
    own("log.dir.hang.timeout.ms", Long, "").at_least(1000),
    /// The interval between the starts of two [scrubs](failures.md#corrupt-logs); -1 disables
    /// periodic scrubs.
    own("log.scrub.interval.ms", Long, "1209600000").at_least(1).or_minus_one(),
    /// The scrub's read rate per log directory.
    own("log.scrub.io.max.bytes.per.second", Long, "16777216").at_least(1),
    /// Checks only the checksum and header of a compressed batch, which saves most of the CPU cost
    /// of compressed writes. Topics that are compacted, have another codec, limit the decompressed
    /// size or validate schemas are still checked. **Use it only if you control every producer:**
    /// one faulty batch can stop a partition's consumers, make them silently skip records, or break
    /// retention and lookups by time.
    own("log.trust.compressed.batches", Boolean, "false").if_dynamic(Warn),

    // The topic policy.

    /// The lowest replication factor that the [topic
    /// policy](../tools/topics.md#topic-policy-rules-and-deletion-protection) allows.
    own("topic.policy.min.replication.factor", Long, "").at_least(1).empty_is_unset(),
    /// The lowest allowed `min.insync.replicas`.
    own("topic.policy.min.insync.replicas", Long, "").at_least(1).empty_is_unset(),
    /// The maximum number of partitions per topic.
    own("topic.policy.max.partitions", Long, "").at_least(1).empty_is_unset(),
    /// A regular expression that new topic names must match.
    own("topic.policy.name.pattern", String, "").empty_is_unset(),
    /// Topics that are exempt from the rules for replicas, partitions and names.
    own("topic.policy.exempt.pattern", String, "").empty_is_unset(),
    /// Topics that are protected from deletion and from shorter retention.
    own("topic.policy.protected.pattern", String, "").empty_is_unset(),

    // The balancer. Its defaults are passive, because an upgrade must not move data, and a stray
    // may have a record's last copy. A duration below a second is probably in the wrong unit.

    /// `off`, `advise`, `heal` or `balance`; see [the
    /// balancer](../broker/scaling.md#heal-and-rebalance-automatically).
    own("balancer.mode", String, "advise").valid(OneOfIgnoreCase(&["OFF", "ADVISE", "HEAL", "BALANCE"])).cluster_wide(),
    /// Whether new moves are suspended.
    own("balancer.paused", Boolean, "false").cluster_wide(),
    /// How long a broker or disk must be offline before its replicas are replaced.
    own("balancer.broker.failure.ms", Long, "900000").at_least(1000).cluster_wide(),
    /// How long an imbalance must last before it is corrected.
    own("balancer.skew.ms", Long, "600000").at_least(1000).cluster_wide(),
    /// The disk usage above which replicas move off a volume, from 10 to 90.
    own("balancer.disk.max.percent", Int, "80").between(10, 90).cluster_wide(),
    /// Each broker's rate limit for sending, receiving and moving between its directories.
    own("balancer.throttle.bytes.per.second", Long, "52428800").at_least(1024).cluster_wide(),
    /// Concurrent copies per broker, plus as many for lost replicas. 20 copies of up to 1 MiB count
    /// as one.
    own("balancer.max.moves", Int, "5").between(1, 100).cluster_wide(),
    /// Regular expressions for whole topic names, separated by commas. These topics are healed, but
    /// not rebalanced.
    own("balancer.exclude.topics", String, "").cluster_wide(),
    /// Whether a returning broker deletes its replaced replicas, in the modes `heal` and `balance`.
    own("balancer.delete.strays", Boolean, "false").cluster_wide(),

    // Backups. The default shutdown timeout is below the ten seconds that Docker waits.

    /// Whether the cluster [backs itself up](../broker/backup.md) to the bucket.
    own("remote.backup.enable", Boolean, "false"),
    /// How often changes are backed up.
    own("remote.backup.interval.ms", Long, "60000").between(1, U32_MAX).checked_on_use(),
    /// A regular expression for compacted topics that are backed up only with encryption; by
    /// default Connect's and MirrorMaker's config topics.
    own("remote.backup.secret.topics", String, ".*connect.*config.*|mm2-configs.*"),
    /// How long the final backup may delay a shutdown; 0 skips it.
    own("remote.backup.shutdown.timeout.ms", Long, "8000").between(0, U32_MAX).checked_on_use(),
    /// How long superseded versions of a backup stay. A [copy of the
    /// bucket](../broker/backup.md#restore-from-a-copy-of-the-bucket) must finish in half of this
    /// time.
    own("remote.backup.version.retention.ms", Long, "86400000").between(0, U32_MAX).checked_on_use(),

    // The remote log metadata topic.

    /// The settings for `__remote_log_metadata`. The broker logs each one that it does not know.
    prefix("rlmm.config.*"),
    /// TLS and SASL for `__remote_log_metadata`. `admin.`, `consumer.` and `producer.` work too.
    prefix("rlmm.config.remote.log.metadata.common.client.*"),
    /// How long a broker waits to read back the segment metadata that it wrote.
    plugin("rlmm.config.remote.log.metadata.consume.wait.ms", Long, "120000").at_least(0),
    /// The `min.insync.replicas` of `__remote_log_metadata`; by default 2, or 1 with fewer than
    /// three replicas.
    plugin("rlmm.config.remote.log.metadata.topic.min.isr", Short, "").between(1, 32767),
    /// The partition count of `__remote_log_metadata`.
    plugin("rlmm.config.remote.log.metadata.topic.num.partitions", Int, "50").between(1, i32::MAX as i64),
    /// The replication factor of `__remote_log_metadata`; by default 3, or
    /// `offsets.topic.replication.factor` if that is lower.
    plugin("rlmm.config.remote.log.metadata.topic.replication.factor", Short, "").between(1, 32767),
    /// The retention of `__remote_log_metadata`.
    plugin("rlmm.config.remote.log.metadata.topic.retention.ms", Long, "-1").at_least(-1),

    // The object store. The crate `tiered-storage` parses these, since the tools take them too.

    /// The settings of Aiven's plug-in for [compression, encryption and
    /// caches](../broker/tiered-storage.md#encryption). The broker logs each one that has no
    /// effect. Caches are only in memory: `fetch.chunk.cache.size` is 192 MiB, and
    /// `fetch.chunk.cache.prefetch.max.size` 16 MiB.
    prefix("rsm.config.*"),
    /// The unit of compression, encryption and download; at most 64 MiB.
    plugin("rsm.config.chunk.size", Int, "1048576"),
    /// Whether segments are compressed with zstd before upload.
    plugin("rsm.config.compression.enabled", Boolean, "false"),
    /// Whether segments and backups are encrypted before upload.
    plugin("rsm.config.encryption.enabled", Boolean, "false"),
    /// How long an unused chunk stays cached.
    plugin("rsm.config.fetch.chunk.cache.retention.ms", Long, "600000"),
    /// How long an unused index stays cached.
    plugin("rsm.config.fetch.indexes.cache.retention.ms", Long, "600000"),
    /// How long an unused manifest stays cached.
    plugin("rsm.config.fetch.manifest.cache.retention.ms", Long, "3600000"),
    /// The prefix of all object keys. It cannot begin with a slash or have two in a row. After a
    /// change, only segments that were uploaded with `OBJECT_PREFIX` in
    /// `custom.metadata.fields.include` are found.
    plugin("rsm.config.key.prefix", String, ""),
    /// The settings of Aiven's plug-in for [S3, GCS and Azure](../broker/tiered-storage.md), with
    /// [some differences](differences.md#storage-replication-and-tiering). Object Lock needs
    /// `aws.checksum.check.enabled=true`. `s3.api.call.attempt.timeout` limits how long a request
    /// may transfer nothing, by default 60 seconds; raise it behind a proxy that buffers uploads.
    /// Parts are 8 MiB by default, and path-style access is the default with `s3.endpoint.url`.
    /// `proxy.*` serves S3 too; without it, `HTTPS_PROXY` and `NO_PROXY` apply.
    prefix("rsm.config.storage.*"),
    /// `role` uses the cloud role of the instance or pod.
    plugin("rsm.config.storage.credentials", String, "").not_in_kafka(),
    /// A custom address of the cloud's metadata service.
    plugin("rsm.config.storage.credentials.endpoint", String, "").not_in_kafka(),
    /// The [bucket's URL](../broker/tiered-storage.md#bucket-urls-and-credentials).
    plugin("rsm.config.storage.url", String, "").not_in_kafka(),

    // Metrics.

    /// `HOST:PORT` or `https://HOST:PORT` for [metrics](../broker/monitoring.md) and probes.
    own("metrics.listener", String, "").if_dynamic(Warn),
    /// The number of series of groups above which some lose their series by partition, and then are
    /// summed as `consumergroup="__summed_groups"`. Active groups keep theirs longest, and
    /// `ottla_metrics_summed_groups` counts the others.
    own("metrics.max.group.series", Long, "100000").at_least(0).empty_is_unset().checked_on_use(),
    /// Whether per-partition series are exported, 17 for each partition that the node leads.
    own("metrics.per.partition.enable", Boolean, "true").empty_is_unset().checked_on_use(),
    /// The user for HTTP basic authentication.
    own("metrics.username", String, ""),
    /// The password for HTTP basic authentication.
    own("metrics.password", Password, ""),
    /// Overrides `ssl.*` for the metrics listener, which otherwise also inherits `ssl.client.auth`.
    own_prefix("metrics.ssl.*"),

    // TLS, SASL and ACLs. The crate `security` parses these, since clients take most of them too.
    // As in Kafka, PEM texts are passwords, because a config provider may read them from any file.

    /// The CA certificates' PEM file, as in librdkafka.
    security("ssl.ca.location", String, "").per_broker(),
    /// The CA certificates as PEM text, as in librdkafka.
    security("ssl.ca.pem", Password, "").per_broker(),
    /// The certificate's PEM file, as in librdkafka.
    security("ssl.certificate.location", String, "").per_broker(),
    /// The certificate as PEM text, as in librdkafka.
    security("ssl.certificate.pem", Password, "").per_broker(),
    /// A file with [certificate revocation lists](../security/certificates.md).
    security("ssl.crl.location", String, "").per_broker(),
    /// Whether certificates of a CA without a revocation list are accepted.
    security("ssl.crl.partial", Boolean, "false").per_broker(),
    /// The private key's PEM file, as in librdkafka.
    security("ssl.key.location", String, "").per_broker(),
    /// The private key as PEM text, as in librdkafka.
    security("ssl.key.pem", Password, "").per_broker(),
    /// librdkafka's name for the OAuth client ID.
    security("sasl.oauthbearer.client.id", String, ""),
    /// librdkafka's name for the OAuth client secret.
    security("sasl.oauthbearer.client.secret", Password, ""),
    /// `oidc` fetches tokens from the token endpoint, as in librdkafka.
    security("sasl.oauthbearer.method", String, ""),
    /// Whether the client ID and secret are URL-encoded in the token request.
    plugin("sasl.oauthbearer.header.urlencode", Boolean, "false").per_listener(),
    /// A generated `logins.properties`. Imports its passwords, and gives [each user one
    /// password](../broker/users.md), as `--secure` does. If you unset it later, the generated
    /// passwords of changed and removed users work again.
    own("sasl.initial.users.file", String, ""),
    /// Gives [each user one password](../broker/users.md): PLAIN also accepts the SCRAM users in
    /// the metadata.
    own("sasl.metadata.users.enable", Boolean, "false").checked_on_use(),
    /// Principals that bypass ACLs, separated by `;`. Include the controllers, because only super
    /// users are authorized until the ACLs are loaded. A node that is only a broker needs just
    /// ClusterAction, Describe and Create on the cluster, and Describe on all topics. The metric of
    /// lag in seconds also needs Read on them.
    plugin("super.users", String, "").if_dynamic(Reject),
    /// Whether a resource without ACLs is open to all. **That includes the cluster:** until it has
    /// an ACL, everyone may change ACLs.
    plugin("allow.everyone.if.no.acl.found", Boolean, "false").if_dynamic(Reject),

    // Schema validation. The crate `serdes` parses these, and an invalid one only causes a warning.
    // A registry's URL may contain a password.

    /// The registry's URLs, for [schema
    /// validation](../registry/first-steps.md#validate-records-on-the-broker).
    own("confluent.schema.registry.url", List, "").hidden(),
    /// The connect timeout, after which the next URL is tried.
    own("confluent.schema.registry.http.connect.timeout.ms", Int, "2000").checked_on_use(),
    /// The read timeout, after which the next URL is tried.
    own("confluent.schema.registry.http.read.timeout.ms", Int, "5000").checked_on_use(),
    /// The number of cached schema IDs.
    own("confluent.schema.registry.max.cache.size", Int, "10000").checked_on_use(),
    /// The retries of a failed registry request.
    own("confluent.schema.registry.max.retries", Int, "1").checked_on_use(),
    /// The backoff between retries.
    own("confluent.schema.registry.retries.wait.ms", Int, "50").checked_on_use(),
    /// Other settings of the registry's client.
    own_prefix("confluent.schema.registry.*"),
    /// `USER:PASSWORD` for the registry.
    own("confluent.basic.auth.user.info", Password, ""),
    /// Other settings for basic authentication with the registry.
    own_prefix("confluent.basic.auth.*"),
    /// A bearer token for the registry.
    own("confluent.bearer.auth.token", Password, ""),
    /// Other settings for bearer authentication with the registry.
    own_prefix("confluent.bearer.auth.*"),
    /// TLS settings for the registry.
    own_prefix("confluent.ssl.*"),
    /// **No effect:** missing IDs are not cached.
    own_prefix("confluent.missing.*"),
    /// How long a schema ID stays valid after its version or subject is deleted.
    own("schema.validation.cache.ttl.ms", Long, "60000").checked_on_use(),

    // Kafka's configs, and a few of ottla's for tiered storage that follow the same rules.

    /// Whether topics can be tiered.
    define("remote.log.storage.system.enable", Boolean, "false"),
    /// The prefix of the object store's settings.
    define("remote.log.storage.manager.impl.prefix", String, "rsm.config.").valid(NonEmptyString),
    /// The prefix of the settings for `__remote_log_metadata`.
    define("remote.log.metadata.manager.impl.prefix", String, "rlmm.config.").valid(NonEmptyString),
    /// Optional. Only Aiven's plug-in and Kafka's `LocalTieredStorage` are supported.
    no_default("remote.log.storage.manager.class.name", String).valid(NonEmptyString),
    no_default("remote.log.storage.manager.class.path", String).harmless(REASON_BUILT_IN),
    /// Only the default is supported.
    define("remote.log.metadata.manager.class.name", String, "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager").valid(NonEmptyString),
    no_default("remote.log.metadata.manager.class.path", String).harmless(REASON_BUILT_IN),
    /// The listener used for `__remote_log_metadata`; by default the inter-broker listener.
    no_default("remote.log.metadata.manager.listener.name", String).valid(NonEmptyString),
    /// The maximum size of a segment's custom metadata.
    define("remote.log.metadata.custom.metadata.max.bytes", Int, "128").at_least(0).low(),
    /// The size limit for cached indexes of remote segments.
    define("remote.log.index.file.cache.total.size.bytes", Long, "1073741824").at_least(1).low().cluster_wide(),
    /// How long an unused remote index stays cached.
    define("remote.log.index.file.cache.ttl.ms", Long, "900000").at_least(-1).low().internal(),
    define("remote.log.manager.thread.pool.size", Int, "2").at_least(1).harmless(REASON_THREADS),
    /// The maximum number of concurrent segment uploads.
    define("remote.log.manager.copier.thread.pool.size", Int, "10").at_least(1).cluster_wide(),
    /// The maximum number of concurrent remote deletions.
    define("remote.log.manager.expiration.thread.pool.size", Int, "10").at_least(1).cluster_wide(),
    define("remote.log.manager.follower.thread.pool.size", Int, "2").at_least(1).cluster_wide().harmless(REASON_THREADS),
    /// The interval between checks for segments to upload or expire.
    define("remote.log.manager.task.interval.ms", Long, "30000").at_least(1).low(),
    define("remote.log.manager.task.retry.backoff.ms", Long, "500").at_least(1).low().internal().harmless(REASON_UNUSED_BY_KAFKA),
    define("remote.log.manager.task.retry.backoff.max.ms", Long, "30000").at_least(1).low().internal().harmless(REASON_UNUSED_BY_KAFKA),
    define("remote.log.manager.task.retry.jitter", Double, "0.2").valid(BetweenDoubles(0.0, 0.5)).low().internal().harmless(REASON_UNUSED_BY_KAFKA),
    /// Added to `remote.log.reader.max.pending.tasks`, the limit on concurrent remote reads.
    define("remote.log.reader.threads", Int, "10").at_least(1).cluster_wide(),
    /// See `remote.log.reader.threads`.
    define("remote.log.reader.max.pending.tasks", Int, "100").at_least(1),
    define("log.local.retention.ms", Long, "-2").at_least(-2).cluster_wide(),
    define("log.local.retention.bytes", Long, "-2").at_least(-2).cluster_wide(),
    define("log.remote.copy.lag.ms", Long, "0").at_least(-1).cluster_wide(),
    define("log.remote.copy.lag.bytes", Long, "-1").at_least(-1).cluster_wide(),
    /// The broker's upload quota.
    define("remote.log.manager.copy.max.bytes.per.second", Long, "9223372036854775807").at_least(1).cluster_wide(),
    /// The number of samples kept for the upload quota.
    define("remote.log.manager.copy.quota.window.num", Int, "11").at_least(1),
    /// The length of each sample for the upload quota.
    define("remote.log.manager.copy.quota.window.size.seconds", Int, "1").at_least(1),
    /// The broker's remote read quota.
    define("remote.log.manager.fetch.max.bytes.per.second", Long, "9223372036854775807").at_least(1).cluster_wide(),
    /// The number of samples kept for the remote read quota.
    define("remote.log.manager.fetch.quota.window.num", Int, "11").at_least(1),
    /// The length of each sample for the remote read quota.
    define("remote.log.manager.fetch.quota.window.size.seconds", Int, "1").at_least(1),
    /// How long a fetch waits for a remote read.
    define("remote.fetch.max.wait.ms", Int, "500").at_least(1).cluster_wide(),
    /// The timeout of an offset lookup in remote storage.
    define("remote.list.offsets.request.timeout.ms", Long, "30000").at_least(1).cluster_wide(),
    /// Whether new topics are tiered unless compacted. With backups, existing ones too.
    define("log.remote.storage.enable", Boolean, "false").cluster_wide().not_in_kafka(),
    define("log.remote.upload.interval.ms", Long, "-1").at_least(-1).cluster_wide().not_in_kafka(),
    /// How long an expired segment stays in the bucket.
    define("remote.log.delete.delay.ms", Long, "300000").at_least(0).cluster_wide().not_in_kafka(),
    /// How long a deleted topic stays in the bucket and the quarantine.
    define("remote.log.deleted.topic.retention.ms", Long, "86400000").at_least(0).cluster_wide().not_in_kafka(),
    /// The minimum interval between scans for a partition's orphaned objects.
    define("remote.log.sweep.interval.ms", Long, "21600000").at_least(1).low().cluster_wide().not_in_kafka(),
    /// How many records of a partition of `__remote_log_metadata` must be obsolete before they are
    /// deleted.
    define("remote.log.metadata.min.obsolete.records", Long, "10000").at_least(1).low().cluster_wide().not_in_kafka(),
    /// The code, from a broker's log, that lets this cluster take over a bucket prefix.
    no_default("remote.log.storage.takeover", String).low().cluster_wide().not_in_kafka(),
    /// The old name of node.id.
    define("broker.id", Int, "-1").high(),
    define("message.max.bytes", Int, "1048588").at_least(0).high().cluster_wide(),
    /// The size of the largest record that is accepted in a compressed batch, after decompression.
    /// Unlike in Kafka, larger stored records do not stop compaction or lookups by time.
    define("max.decompressed.message.bytes", Int, "2147483639").between(1, 2147483639).cluster_wide(),
    define("num.io.threads", Int, "8").at_least(1).high().cluster_wide().harmless(REASON_THREADS),
    no_default("num.replica.alter.log.dirs.threads", Int).high().harmless(REASON_THREADS),
    define("background.threads", Int, "10").at_least(1).high().cluster_wide().harmless(REASON_THREADS),
    /// How long a request to another node may take, in milliseconds.
    define("request.timeout.ms", Int, "30000").high(),
    define("socket.connection.setup.timeout.ms", Long, "10000").harmless("Nodes wait three seconds for a connection to each other."),
    define("socket.connection.setup.timeout.max.ms", Long, "30000").harmless("Nodes wait three seconds for a connection to each other."),
    /// The names of [config providers](../security/secrets.md).
    define("config.providers", List, "").valid(AnyDistinct).low().cluster_wide(),
    /// `org.apache.kafka.metadata.authorizer.StandardAuthorizer` enables
    /// [ACLs](../broker/users.md). A custom class prevents startup.
    define("authorizer.class.name", String, "").valid(NonNull).low(),
    no_default("early.start.listeners", List).valid(AnyDistinctOrNull).high().harmless("Each listener opens as soon as it can serve."),
    /// The rack or zone of this broker. The replicas of a partition are spread over racks.
    no_default("broker.rack", String),
    define("controlled.shutdown.enable", Boolean, "true").harmless("A broker always hands its partitions over."),
    /// Whether topics can be deleted.
    define("delete.topic.enable", Boolean, "true").high(),
    define("compression.type", String, "producer").valid(OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"])).high().cluster_wide(),
    define("compression.gzip.level", Int, "-1").valid(GzipLevel).cluster_wide(),
    /// The broker always uses the fastest lz4 level.
    define("compression.lz4.level", Int, "9").between(1, 17).cluster_wide().ignored(REASON_LZ4_LEVEL),
    define("compression.zstd.level", Int, "3").between(-131072, 22).cluster_wide(),
    /// The largest number of incremental fetch sessions that are kept.
    define("max.incremental.fetch.session.cache.slots", Int, "1000").at_least(0),
    /// The largest response to a fetch request, in bytes.
    define("fetch.max.bytes", Int, "57671680").at_least(1024),
    /// The maximum number of partitions in a DescribeTopicPartitions response.
    define("max.request.partition.size.limit", Int, "2000").at_least(1),
    define("unstable.api.versions.enable", Boolean, "false").high().internal().harmless(REASON_TEST_ONLY),
    define("unstable.feature.versions.enable", Boolean, "false").high().internal().harmless("Only `kafka-storage` reads it."),
    /// `broker`, `controller` or both. If unset, the node is a single-node cluster, and its
    /// internal topics have one replica.
    required("process.roles", List).valid(NonEmptySubsetOf(&["broker", "controller"])).high(),
    /// The node's unique ID. `ottla serve` uses 1 if it is unset.
    required("node.id", Int).at_least(0).high(),
    /// How long a starting broker tries to register before it exits.
    define("initial.broker.registration.timeout.ms", Int, "60000"),
    /// The time between two heartbeats of a broker to the controller, in milliseconds.
    define("broker.heartbeat.interval.ms", Int, "2000"),
    /// How long the controller waits for a heartbeat before it fences a broker, in milliseconds.
    define("broker.session.timeout.ms", Int, "9000"),
    /// The names of the controller listeners. `ottla serve` uses `CONTROLLER` if it is unset.
    required("controller.listener.names", List).valid(NonEmptyDistinct).high(),
    /// The SASL mechanism for connections to controllers.
    define("sasl.mechanism.controller.protocol", String, "GSSAPI").high(),
    define("controller.performance.sample.period.ms", Long, "60000").at_least(100).internal().harmless(REASON_TEST_ONLY),
    define("controller.performance.always.log.threshold.ms", Long, "2000").at_least(0).internal().harmless(REASON_TEST_ONLY),
    define("server.max.startup.time.ms", Long, "9223372036854775807").at_least(0).internal().harmless(REASON_TEST_ONLY),
    /// The amount of new metadata that triggers a snapshot.
    define("metadata.log.max.record.bytes.between.snapshots", Long, "20971520").at_least(1).high(),
    /// The maximum time until new metadata is included in a snapshot.
    define("metadata.log.max.snapshot.interval.ms", Long, "3600000").at_least(0).high(),
    /// The directory of the metadata log. The default is the first log directory.
    no_default("metadata.log.dir", String).high(),
    /// The segment size of the metadata log.
    define("metadata.log.segment.bytes", Int, "1073741824").at_least(8388608).high(),
    /// The age at which the metadata log rolls a segment.
    define("metadata.log.segment.ms", Long, "604800000").high(),
    /// The size above which old metadata segments and snapshots are deleted.
    define("metadata.max.retention.bytes", Long, "104857600").high(),
    /// The age above which old metadata segments and snapshots are deleted.
    define("metadata.max.retention.ms", Long, "604800000").high(),
    /// The interval between no-op records of an idle controller; 0 disables them, but the alert
    /// `KafkaMetadataStale` needs them.
    define("metadata.max.idle.interval.ms", Int, "500").at_least(0).low(),
    no_default("internal.metadata.log.segment.bytes", Int).low().internal().harmless(REASON_TEST_ONLY),
    define("internal.metadata.max.batch.size.in.bytes", Int, "8388608").low().internal().harmless(REASON_TEST_ONLY),
    define("internal.metadata.delete.delay.millis", Long, "60000").low().internal().harmless(REASON_TEST_ONLY),
    /// The addresses to listen on, as `NAME://host:port`. `ottla serve` without a properties file
    /// uses `localhost:9092`. An empty host, `0.0.0.0` and `[::]` all listen on IPv4 and IPv6. A
    /// dynamic change opens and closes ports at once, but a listener from the file keeps its
    /// address. If a dynamic listener cannot be opened at the start, the node runs without it.
    define("listeners", List, "PLAINTEXT://:9092").valid(NonEmptyDistinct).high().per_broker(),
    /// The addresses that clients connect to, if they differ from `listeners`: `NAME://host:port`,
    /// separated by commas.
    no_default("advertised.listeners", List).valid(NonEmptyDistinctOrNull).high(),
    /// The security protocol of each listener: `NAME:PROTOCOL`, separated by commas.
    define("listener.security.protocol.map", String, "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT").low().per_broker(),
    /// The socket send buffer. Unless you set it, the kernel sizes the buffer.
    define("socket.send.buffer.bytes", Int, "102400").high(),
    /// The socket receive buffer. Unless you set it, the kernel sizes the buffer.
    define("socket.receive.buffer.bytes", Int, "102400").high(),
    /// The size of the largest request that is read. A larger one closes its connection.
    define("socket.request.max.bytes", Int, "104857600").at_least(1).high(),
    /// The length of a listener's queue of pending connections.
    define("socket.listen.backlog.size", Int, "50").at_least(1),
    /// The largest number of connections from one address at a time.
    define("max.connections.per.ip", Int, "2147483647").at_least(0).cluster_wide(),
    /// Connection limits for individual hosts, as `host:count`.
    define("max.connections.per.ip.overrides", String, "").cluster_wide(),
    /// The largest number of connections to this node at a time, including unauthenticated ones and
    /// those to controller listeners. Lowering it closes those that have been idle longest.
    define("max.connections", Int, "2147483647").at_least(0).cluster_wide(),
    /// The maximum number of new connections per second.
    define("max.connection.creation.rate", Int, "2147483647").at_least(0).cluster_wide(),
    /// The time after which an idle connection is closed, in milliseconds.
    define("connections.max.idle.ms", Long, "600000"),
    /// The delay before a connection is closed after failed authentication.
    define("connection.failed.authentication.delay.ms", Int, "100").at_least(0).low(),
    /// There is no request queue. Limit memory with `queued.max.request.bytes`.
    define("queued.max.requests", Int, "500").at_least(1).high().ignored("each connection has one request at a time, and none waits in a queue; queued.max.request.bytes limits their memory"),
    /// The memory limit for all large requests together. Unless you set it, it is a quarter of the
    /// node's memory; -1 is no limit. A request above 20 KiB waits until it fits, and stalled
    /// uploads are then closed. Replication has a separate pool, and controller listeners are
    /// exempt.
    define("queued.max.request.bytes", Long, "-1"),
    define("num.network.threads", Int, "3").at_least(1).high().cluster_wide().harmless(REASON_THREADS),
    define("controller.socket.timeout.ms", Int, "30000").harmless("It is always 30 seconds."),
    /// The replication factor of topics that are created without one.
    define("default.replication.factor", Int, "1"),
    /// The time after which a follower that has not caught up is no longer in sync, in
    /// milliseconds.
    define("replica.lag.time.max.ms", Long, "30000").high(),
    /// The timeout of a follower's requests.
    define("replica.socket.timeout.ms", Int, "30000").high(),
    define("replica.socket.receive.buffer.bytes", Int, "65536").high().harmless("The system sizes the buffers between brokers."),
    /// The bytes that a follower fetches per partition and request.
    define("replica.fetch.max.bytes", Int, "1048576").at_least(0),
    /// How long a follower's fetch waits for records.
    define("replica.fetch.wait.max.ms", Int, "500").high(),
    /// A follower's maximum backoff after a fetch error.
    define("replica.fetch.backoff.ms", Int, "1000").at_least(0),
    /// The bytes that a follower's fetch waits for.
    define("replica.fetch.min.bytes", Int, "1").high(),
    /// The bytes that a follower fetches per request.
    define("replica.fetch.response.max.bytes", Int, "10485760").at_least(0),
    /// The number of replication connections to each other broker. Unless you set it, the broker
    /// uses one for every four cores, between 1 and 4. A change is described at once, but applies
    /// only after a restart.
    define("num.replica.fetchers", Int, "1").at_least(1).high().cluster_wide(),
    /// How often high watermarks are saved to disk.
    define("replica.high.watermark.checkpoint.interval.ms", Long, "5000").high(),
    define("fetch.purgatory.purge.interval.requests", Int, "1000").harmless("Completed requests are removed immediately."),
    define("producer.purgatory.purge.interval.requests", Int, "1000").harmless("Completed requests are removed immediately."),
    define("delete.records.purgatory.purge.interval.requests", Int, "1").harmless("Completed requests are removed immediately."),
    /// Whether the controller periodically elects preferred leaders.
    define("auto.leader.rebalance.enable", Boolean, "true").high(),
    /// The interval between automatic preferred leader elections.
    define("leader.imbalance.check.interval.seconds", Long, "300").at_least(1).high(),
    /// How often the controller retries unclean elections where they are enabled.
    define("unclean.leader.election.interval.ms", Long, "300000").at_least(1).internal(),
    /// Whether a replica that is not in sync may become leader if there is no other. Records may be
    /// lost. A value for one broker applies only while that node is the active controller.
    define("unclean.leader.election.enable", Boolean, "false").high().cluster_wide(),
    /// The security protocol between brokers, unless inter.broker.listener.name is set.
    define("security.inter.broker.protocol", String, "PLAINTEXT").valid(OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"])),
    /// The listener on which brokers talk to each other.
    no_default("inter.broker.listener.name", String),
    /// Kafka's `RackAwareReplicaSelector` enables fetching from followers. Other classes have no
    /// effect.
    no_default("replica.selector.class", String),
    /// Whether a new replica skips uploaded records. **With tiered storage the default is `true`**,
    /// unlike in Kafka.
    define("follower.fetch.last.tiered.offset.enable", Boolean, "false").cluster_wide(),
    /// The enabled group protocols.
    define("group.coordinator.rebalance.protocols", List, "classic,consumer,streams").valid(NonEmptySubsetOf(&["consumer", "classic", "share", "streams"])),
    define("group.coordinator.threads", Int, "4").at_least(1).high().harmless(REASON_THREADS),
    define("group.coordinator.background.threads", Int, "2").at_least(1).high().harmless(REASON_THREADS),
    define("group.coordinator.append.linger.ms", Int, "-1").at_least(-1).harmless(REASON_LINGER),
    /// How long an offset commit waits for replication.
    define("offsets.commit.timeout.ms", Int, "5000").at_least(1).high(),
    /// The read size with which the coordinator loads its state.
    define("offsets.load.buffer.size", Int, "5242880").at_least(1).high(),
    /// The replication factor of `__consumer_offsets`.
    define("offsets.topic.replication.factor", Short, "3").at_least(1).high(),
    /// The partition count of `__consumer_offsets`. Do not change it later.
    define("offsets.topic.num.partitions", Int, "50").at_least(1).high(),
    /// The segment size of `__consumer_offsets`.
    define("offsets.topic.segment.bytes", Int, "104857600").at_least(1).high(),
    /// The compression codec ID of `__consumer_offsets`.
    define("offsets.topic.compression.codec", Int, "0").high(),
    define("group.coordinator.cached.buffer.max.bytes", Int, "1048588").at_least(524288).cluster_wide().harmless("It tunes a write buffer of Kafka's coordinator."),
    /// The longest text that may be committed with an offset, in bytes.
    define("offset.metadata.max.bytes", Int, "4096").high(),
    /// How long a group without members keeps its offsets. If unset, their topic's retention is
    /// added, up to a year.
    define("offsets.retention.minutes", Int, "10080").at_least(1).high(),
    /// The time between two checks for expired offsets, in milliseconds.
    define("offsets.retention.check.interval.ms", Long, "600000").at_least(1).high(),
    /// The shortest session timeout that a member of a classic group may request, in milliseconds.
    define("group.min.session.timeout.ms", Int, "6000"),
    /// The longest session timeout that a member of a classic group may request, in milliseconds.
    define("group.max.session.timeout.ms", Int, "1800000"),
    /// How long a new classic group waits for more members. 0 without a properties file.
    define("group.initial.rebalance.delay.ms", Int, "3000"),
    /// The largest number of members in a classic group.
    define("group.max.size", Int, "2147483647").at_least(1),
    /// How long a member may send no heartbeat before it is removed (`group.protocol=consumer`).
    define("group.consumer.session.timeout.ms", Int, "45000").at_least(1),
    /// The lowest session timeout that a group may configure.
    define("group.consumer.min.session.timeout.ms", Int, "45000").at_least(1),
    /// The highest session timeout that a group may configure.
    define("group.consumer.max.session.timeout.ms", Int, "60000").at_least(1),
    /// The heartbeat interval of members (`group.protocol=consumer`).
    define("group.consumer.heartbeat.interval.ms", Int, "5000").at_least(1),
    /// The lowest heartbeat interval that a group may configure.
    define("group.consumer.min.heartbeat.interval.ms", Int, "5000").at_least(1),
    /// The highest heartbeat interval that a group may configure.
    define("group.consumer.max.heartbeat.interval.ms", Int, "15000").at_least(1),
    /// The maximum number of members in a consumer group.
    define("group.consumer.max.size", Int, "2147483647").at_least(1),
    /// Server-side assignors. Kafka's built-in ones are supported, by name or by class.
    define("group.consumer.assignors", List, "uniform,range").valid(NonEmptyDistinct).only(&["org.apache.kafka.coordinator.group.assignor.UniformAssignor", "org.apache.kafka.coordinator.group.assignor.RangeAssignor"], REASON_ASSIGNORS),
    /// The directions in which a running group may switch between the classic and consumer
    /// protocols.
    define("group.consumer.migration.policy", String, "bidirectional").valid(OneOfIgnoreCase(&["DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"])),
    /// The minimum time between two assignments of a group (`group.protocol=consumer`).
    define("group.consumer.assignment.interval.ms", Int, "1000").at_least(0).cluster_wide(),
    /// The lowest assignment interval that a group may configure.
    define("group.consumer.min.assignment.interval.ms", Int, "0").at_least(0),
    /// The highest assignment interval that a group may configure.
    define("group.consumer.max.assignment.interval.ms", Int, "15000").at_least(0),
    define("group.consumer.assignor.offload.enable", Boolean, "true").internal().cluster_wide().harmless(REASON_THREADS),
    /// How often subscribed regular expressions are resolved again.
    define("group.consumer.regex.refresh.interval.ms", Int, "600000").at_least(10000).internal(),
    /// How long a member may send no heartbeat before it is removed.
    define("group.share.session.timeout.ms", Int, "45000").at_least(1),
    /// The lowest session timeout that a group may configure.
    define("group.share.min.session.timeout.ms", Int, "45000").at_least(1),
    /// The highest session timeout that a group may configure.
    define("group.share.max.session.timeout.ms", Int, "60000").at_least(1),
    /// The heartbeat interval of members.
    define("group.share.heartbeat.interval.ms", Int, "5000").at_least(1),
    /// The lowest heartbeat interval that a group may configure.
    define("group.share.min.heartbeat.interval.ms", Int, "5000").at_least(1),
    /// The highest heartbeat interval that a group may configure.
    define("group.share.max.heartbeat.interval.ms", Int, "15000").at_least(1),
    /// The maximum number of members in a share group.
    define("group.share.max.size", Int, "200").between(1, 1000),
    /// Server-side assignors. Kafka's built-in ones are supported, by name or by class.
    define("group.share.assignors", List, "simple").valid(NonEmptyDistinct).only(&["org.apache.kafka.coordinator.group.assignor.SimpleAssignor"], REASON_ASSIGNORS),
    /// The minimum time between two assignments of a group.
    define("group.share.assignment.interval.ms", Int, "1000").at_least(0).cluster_wide(),
    define("group.share.assignor.offload.enable", Boolean, "true").internal().cluster_wide().harmless(REASON_THREADS),
    /// The lowest assignment interval that a group may configure.
    define("group.share.min.assignment.interval.ms", Int, "0").at_least(0),
    /// The highest assignment interval that a group may configure.
    define("group.share.max.assignment.interval.ms", Int, "15000").at_least(0),
    /// The delay before the initialization of share partitions is retried.
    define("group.share.initialize.retry.interval.ms", Int, "30000").at_least(1).low().internal(),
    /// Whether a share group's missing dead letter queue is created.
    define("errors.deadletterqueue.auto.create.topics.enable", Boolean, "false").cluster_wide(),
    /// How the names of share groups' dead letter queues must begin.
    define("errors.deadletterqueue.topic.name.prefix", String, "dlq.").cluster_wide(),
    /// How long a member may send no heartbeat before it is removed.
    define("group.streams.session.timeout.ms", Int, "45000").at_least(1),
    /// The lowest session timeout that a group may configure.
    define("group.streams.min.session.timeout.ms", Int, "45000").at_least(1),
    /// The highest session timeout that a group may configure.
    define("group.streams.max.session.timeout.ms", Int, "60000").at_least(1),
    /// The heartbeat interval of members.
    define("group.streams.heartbeat.interval.ms", Int, "5000").at_least(1),
    /// The lowest heartbeat interval that a group may configure.
    define("group.streams.min.heartbeat.interval.ms", Int, "5000").at_least(1),
    /// The highest heartbeat interval that a group may configure.
    define("group.streams.max.heartbeat.interval.ms", Int, "15000").at_least(1),
    /// The maximum number of members in a streams group.
    define("group.streams.max.size", Int, "2147483647").at_least(1),
    /// The default number of standby replicas per task.
    define("group.streams.num.standby.replicas", Int, "0").at_least(0),
    /// The most standby replicas that a group may configure.
    define("group.streams.max.standby.replicas", Int, "2").at_least(0),
    /// How long a new group waits for more members.
    define("group.streams.initial.rebalance.delay.ms", Int, "3000").at_least(0),
    /// The minimum time between two assignments of a group.
    define("group.streams.assignment.interval.ms", Int, "1000").at_least(0).cluster_wide(),
    /// The lowest assignment interval that a group may configure.
    define("group.streams.min.assignment.interval.ms", Int, "0").at_least(0),
    /// The highest assignment interval that a group may configure.
    define("group.streams.max.assignment.interval.ms", Int, "15000").at_least(0),
    /// Server-side assignors. Kafka's built-in ones are supported, by name or by class.
    define("group.streams.assignors", List, "sticky").valid(NonEmptyDistinct).only(&["org.apache.kafka.coordinator.group.streams.assignor.StickyTaskAssignor"], REASON_ASSIGNORS),
    define("group.streams.assignor.offload.enable", Boolean, "true").internal().cluster_wide().harmless(REASON_THREADS),
    /// How often members report their task offsets.
    define("group.streams.task.offset.interval.ms", Int, "60000").at_least(1).internal(),
    /// The lowest task offset interval that a group may configure.
    define("group.streams.min.task.offset.interval.ms", Int, "15000").at_least(1).internal(),
    /// As in Kafka 4.4, no warm-up tasks are assigned.
    define("group.streams.num.warmup.replicas", Int, "2").at_least(0).internal().ignored(REASON_WARMUP),
    /// The most warm-up replicas that a group may configure; none are assigned.
    define("group.streams.max.warmup.replicas", Int, "20").at_least(0).internal(),
    /// The client tags, such as `zone`, over which standbys are spread.
    define("group.streams.rack.aware.assignment.tags", List, "").valid(AnyDistinct).low(),
    /// Only [Kafka's in-memory plug-in](differences.md#streams-groups) is supported.
    no_default("group.streams.topology.description.plugin.class", Class).only(&["org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin"], REASON_TOPOLOGY_PLUGIN),
    /// The lag up to which a task's state counts as caught up.
    define("group.streams.acceptable.recovery.lag", Long, "10000").at_least(0).internal(),
    /// The number of threads that compact logs.
    define("log.cleaner.threads", Int, "1").at_least(0).cluster_wide(),
    /// The I/O rate limit of compaction.
    define("log.cleaner.io.max.bytes.per.second", Double, "1.7976931348623157E308").cluster_wide(),
    /// The memory for the offset maps of all cleaner threads.
    define("log.cleaner.dedupe.buffer.size", Long, "134217728").cluster_wide(),
    /// The size of the cleaner's I/O buffers.
    define("log.cleaner.io.buffer.size", Int, "524288").at_least(0).cluster_wide(),
    /// How full the cleaner's offset map may get.
    define("log.cleaner.io.buffer.load.factor", Double, "0.9").cluster_wide(),
    /// How long the cleaner sleeps when no log needs compaction.
    define("log.cleaner.backoff.ms", Long, "15000").at_least(0).cluster_wide(),
    define("log.cleaner.min.cleanable.ratio", Double, "0.5").valid(BetweenDoubles(0.0, 1.0)).cluster_wide(),
    /// Whether logs with the cleanup policy `compact` are compacted.
    define("log.cleaner.enable", Boolean, "true"),
    define("log.cleaner.delete.retention.ms", Long, "86400000").at_least(0).cluster_wide(),
    define("log.cleaner.min.compaction.lag.ms", Long, "0").at_least(0).cluster_wide(),
    define("log.cleaner.max.compaction.lag.ms", Long, "9223372036854775807").at_least(1).cluster_wide(),
    /// The number of partitions of topics that are created without one.
    define("num.partitions", Int, "1").at_least(1),
    /// The data directory, unless `log.dirs` is set. Without either, `ottla serve` uses
    /// `$XDG_DATA_HOME/ottla`, or else `~/.local/share/ottla`.
    define("log.dir", List, "/tmp/kafka-logs").valid(NonEmptyDistinct).high(),
    /// The directories that hold the data, separated by commas.
    no_default("log.dirs", List).valid(NonEmptyDistinctOrNull).high(),
    /// Log directories that take no new replicas. `*` stands for all of them.
    define("cordoned.log.dirs", List, "").valid(AnyDistinctOrNull).per_broker(),
    define("log.segment.bytes", Int, "1073741824").at_least(1048576).high().cluster_wide(),
    no_default("log.roll.ms", Long).high().cluster_wide(),
    /// The time after which a new segment begins, in hours. log.roll.ms takes precedence.
    define("log.roll.hours", Int, "168").at_least(1).high(),
    no_default("log.roll.jitter.ms", Long).high().cluster_wide(),
    /// As `log.roll.jitter.ms`, which takes precedence.
    define("log.roll.jitter.hours", Int, "0").at_least(0).high(),
    no_default("log.retention.ms", Long).high().cluster_wide(),
    /// How long records are kept, in minutes. log.retention.ms takes precedence.
    no_default("log.retention.minutes", Int).high(),
    /// How long records are kept, in hours. log.retention.minutes and log.retention.ms take
    /// precedence.
    define("log.retention.hours", Int, "168").high(),
    define("log.retention.bytes", Long, "-1").high().cluster_wide(),
    /// The time between two checks for segments that are due for deletion, in milliseconds.
    define("log.retention.check.interval.ms", Long, "300000").at_least(1),
    define("log.cleanup.policy", List, "delete").valid(SubsetOf(&["compact", "delete"])).cluster_wide(),
    define("log.index.size.max.bytes", Int, "10485760").at_least(4).cluster_wide(),
    define("log.index.interval.bytes", Int, "4096").at_least(0).cluster_wide(),
    define("log.flush.interval.messages", Long, "9223372036854775807").at_least(1).high().cluster_wide(),
    define("log.segment.delete.delay.ms", Long, "60000").at_least(0).high().cluster_wide(),
    /// The time between two checks for logs that are due to be synced to disk, in milliseconds.
    define("log.flush.scheduler.interval.ms", Long, "9223372036854775807").high(),
    no_default("log.flush.interval.ms", Long).high().cluster_wide(),
    /// How often recovery points are saved to disk.
    define("log.flush.offset.checkpoint.interval.ms", Int, "60000").at_least(0).high(),
    /// How often log start offsets are saved to disk.
    define("log.flush.start.offset.checkpoint.interval.ms", Int, "60000").at_least(0).high(),
    /// Segment files grow as they are written.
    define("log.preallocate", Boolean, "false").cluster_wide().ignored(REASON_PREALLOCATE),
    /// The threads per log directory that load logs at startup. Only the properties file's value
    /// applies.
    define("num.recovery.threads.per.data.dir", Int, "2").at_least(1).high().cluster_wide(),
    /// Whether a missing topic is created when a client asks for its metadata.
    define("auto.create.topics.enable", Boolean, "true").high(),
    define("min.insync.replicas", Int, "1").at_least(1).high().cluster_wide(),
    define("log.message.timestamp.type", String, "CreateTime").valid(OneOf(&["CreateTime", "LogAppendTime"])).cluster_wide(),
    define("log.message.timestamp.before.max.ms", Long, "9223372036854775807").at_least(0).cluster_wide(),
    define("log.message.timestamp.after.max.ms", Long, "3600000").at_least(0).cluster_wide(),
    /// Use the [`topic.policy.*` settings](../tools/topics.md) instead.
    no_default("create.topic.policy.class.name", Class).low().refused("topics would be created without asking it, since ottla loads no Java classes (its topic.policy.* settings have the usual rules)"),
    /// Use the [`topic.policy.*` settings](../tools/topics.md) instead.
    no_default("alter.config.policy.class.name", Class).low().refused("configs would change without asking it, since ottla loads no Java classes (its topic.policy.* settings have the usual rules)"),
    define("log.dir.failure.timeout.ms", Long, "30000").at_least(1).low().harmless("A broker reports the failure until the controller answers."),
    /// The delay after startup before retention and other background tasks run.
    define("log.initial.task.delay.ms", Long, "30000").at_least(0).low().internal(),
    /// The maximum number of delivery attempts for a record.
    define("group.share.delivery.count.limit", Int, "5").between(2, 10),
    /// The highest delivery limit that a group may configure.
    define("group.share.max.delivery.count.limit", Int, "10").between(5, 25),
    /// The lowest delivery limit that a group may configure.
    define("group.share.min.delivery.count.limit", Int, "2").between(2, 5),
    /// How long a member holds the lock on an acquired record.
    define("group.share.record.lock.duration.ms", Int, "30000").between(1000, 3600000),
    /// The lowest lock duration that a group may configure.
    define("group.share.min.record.lock.duration.ms", Int, "15000").between(1000, 30000),
    /// The highest lock duration that a group may configure.
    define("group.share.max.record.lock.duration.ms", Int, "60000").between(30000, 3600000),
    /// The maximum number of locked records per group and partition.
    define("group.share.partition.max.record.locks", Int, "2000").between(100, 10000),
    /// The highest limit on record locks that a group may configure.
    define("group.share.max.partition.max.record.locks", Int, "4000").between(2000, 10000),
    /// The lowest limit on record locks that a group may configure.
    define("group.share.min.partition.max.record.locks", Int, "100").between(100, 2000),
    define("share.fetch.purgatory.purge.interval.requests", Int, "1000").harmless("Completed requests are removed immediately."),
    /// The maximum number of share sessions per broker.
    define("group.share.max.share.sessions", Int, "2000").at_least(1),
    /// Only the default is supported.
    define("group.share.persister.class.name", String, "org.apache.kafka.server.share.persister.DefaultStatePersister").internal().refused("the state of share groups would be kept elsewhere, since ottla loads no Java classes"),
    /// Only the default is supported.
    define("group.share.dlq.manager.class.name", String, "org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager").internal().refused("dead letters would go elsewhere, since ottla loads no Java classes"),
    /// The partition count of `__share_group_state`. Do not change it later.
    define("share.coordinator.state.topic.num.partitions", Int, "50").at_least(1).high(),
    /// The replication factor of `__share_group_state`.
    define("share.coordinator.state.topic.replication.factor", Short, "3").at_least(1).high(),
    /// The `min.insync.replicas` of `__share_group_state`.
    define("share.coordinator.state.topic.min.isr", Short, "2").at_least(1).high(),
    /// The segment size of `__share_group_state`.
    define("share.coordinator.state.topic.segment.bytes", Int, "104857600").at_least(1).high(),
    define("share.coordinator.threads", Int, "1").at_least(1).harmless(REASON_THREADS),
    /// The number of update records between two state snapshots.
    define("share.coordinator.snapshot.update.records.per.snapshot", Int, "500").between(0, 500),
    /// The read size with which the coordinator loads its state.
    define("share.coordinator.load.buffer.size", Int, "5242880").at_least(1).high(),
    /// The compression codec ID of `__share_group_state`.
    define("share.coordinator.state.topic.compression.codec", Int, "0").high(),
    define("share.coordinator.append.linger.ms", Int, "-1").at_least(-1).harmless(REASON_LINGER),
    /// How long a state write waits for replication.
    define("share.coordinator.write.timeout.ms", Int, "5000").at_least(1).high(),
    /// How often obsolete state records are deleted.
    define("share.coordinator.state.topic.prune.interval.ms", Int, "300000").at_least(1).low().internal(),
    /// How often idle share partitions get a new snapshot.
    define("share.coordinator.cold.partition.snapshot.interval.ms", Int, "300000").at_least(1).low().internal(),
    define("share.coordinator.cached.buffer.max.bytes", Int, "1048588").at_least(524288).cluster_wide().harmless("It tunes a write buffer of Kafka's coordinator."),
    /// The `min.insync.replicas` of `__transaction_state`.
    define("transaction.state.log.min.isr", Int, "2").at_least(1).high(),
    /// The read size with which the coordinator loads its state.
    define("transaction.state.log.load.buffer.size", Int, "5242880").at_least(1).high(),
    /// The replication factor of `__transaction_state`.
    define("transaction.state.log.replication.factor", Short, "3").at_least(1).high(),
    /// The partition count of `__transaction_state`. Do not change it later.
    define("transaction.state.log.num.partitions", Int, "50").at_least(1).high(),
    /// The segment size of `__transaction_state`.
    define("transaction.state.log.segment.bytes", Int, "104857600").at_least(1).high(),
    /// Whether the leader verifies that a partition belongs to the transaction before it appends.
    define("transaction.partition.verification.enable", Boolean, "true").low().cluster_wide(),
    /// The time after which a partition forgets an idle idempotent producer, in milliseconds.
    define("producer.id.expiration.ms", Int, "86400000").at_least(1).low().cluster_wide(),
    /// How often expired producer IDs are removed.
    define("producer.id.expiration.check.interval.ms", Int, "600000").at_least(1).low().internal(),
    /// The time after which an idle transactional id is forgotten, in milliseconds.
    define("transactional.id.expiration.ms", Int, "604800000").at_least(1).high(),
    /// The longest transaction timeout that a producer may request, in milliseconds.
    define("transaction.max.timeout.ms", Int, "900000").at_least(1).high(),
    /// How often timed-out transactions are aborted.
    define("transaction.abort.timed.out.transaction.cleanup.interval.ms", Int, "10000").at_least(1).low(),
    /// How often expired transactional IDs are removed.
    define("transaction.remove.expired.transaction.cleanup.interval.ms", Int, "3600000").at_least(1).low(),
    /// Allows two-phase commit (KIP-939), whose InitProducerId version 6 the broker does not serve.
    define("transaction.two.phase.commit.enable", Boolean, "false").low(),
    /// The controllers of a quorum with fixed members: `id@host:port`, separated by commas.
    define("controller.quorum.voters", List, "").valid(QuorumVoters).high(),
    /// Addresses for finding the controllers: `host:port`, separated by commas.
    define("controller.quorum.bootstrap.servers", List, "").valid(BootstrapServers).high(),
    /// How long a controller waits for the result of an election before it starts another, in
    /// milliseconds.
    define("controller.quorum.election.timeout.ms", Int, "1000").at_least(0).high(),
    /// How long a controller waits for a response of the leader before it starts an election, in
    /// milliseconds.
    define("controller.quorum.fetch.timeout.ms", Int, "2000").at_least(0).high(),
    /// The maximum backoff before a new election.
    define("controller.quorum.election.backoff.max.ms", Int, "1000").at_least(0).high(),
    define("controller.quorum.append.linger.ms", Int, "25").at_least(0).harmless("Pending changes are committed together, without lingering."),
    /// The timeout of quorum requests.
    define("controller.quorum.request.timeout.ms", Int, "2000").at_least(0),
    /// The backoff after a failed quorum request.
    define("controller.quorum.retry.backoff.ms", Int, "20").at_least(0).low(),
    /// Whether a controller adds itself to a dynamic quorum.
    define("controller.quorum.auto.join.enable", Boolean, "false").low(),
    /// The bytes of a metadata snapshot fetched per request.
    define("controller.quorum.fetch.snapshot.max.bytes", Int, "1048576").at_least(1).low(),
    /// The bytes of the metadata log fetched per request.
    define("controller.quorum.fetch.max.bytes", Int, "1048576").at_least(1).low(),
    define("metrics.num.samples", Int, "2").at_least(1).low().harmless(REASON_METRICS),
    define("metrics.sample.window.ms", Long, "30000").at_least(1).low().harmless(REASON_METRICS),
    /// Use `metrics.listener` instead of Java reporters.
    define("metric.reporters", List, "org.apache.kafka.common.metrics.JmxReporter").valid(AnyDistinct).low().cluster_wide().ignored(REASON_REPORTERS),
    define("metrics.recording.level", String, "INFO").low().harmless("Metrics have no recording levels."),
    /// Use `metrics.listener` instead of Java reporters.
    define("kafka.metrics.reporters", List, "").valid(AnyDistinct).low().ignored(REASON_REPORTERS),
    define("kafka.metrics.polling.interval.secs", Int, "10").at_least(1).low().harmless("There are no Java reporters."),
    /// The maximum size of a client's metrics push.
    define("telemetry.max.bytes", Int, "1048576").at_least(1).low(),
    /// The number of samples kept for client quotas.
    define("quota.window.num", Int, "11").at_least(1).low(),
    define("replication.quota.window.num", Int, "11").at_least(1).low().harmless("The window is always 11 seconds."),
    define("alter.log.dirs.replication.quota.window.num", Int, "11").at_least(1).low().harmless("Replicas that move to another directory are throttled without windows."),
    /// The number of samples kept for controller mutation quotas.
    define("controller.quota.window.num", Int, "11").at_least(1).low(),
    /// The length of each sample for client quotas.
    define("quota.window.size.seconds", Int, "1").at_least(1).low(),
    define("replication.quota.window.size.seconds", Int, "1").at_least(1).low().harmless("The window is always 11 seconds."),
    define("alter.log.dirs.replication.quota.window.size.seconds", Int, "1").at_least(1).low().harmless("Replicas that move to another directory are throttled without windows."),
    /// The length of each sample for controller mutation quotas.
    define("controller.quota.window.size.seconds", Int, "1").at_least(1).low(),
    /// Use Kafka's standard quotas instead.
    no_default("client.quota.callback.class", Class).low().refused("clients would have other quotas than it gives them, since ottla loads no Java classes"),
    /// The time after which a SASL client must reauthenticate; 0 is never.
    define("connections.max.reauth.ms", Long, "0"),
    /// The maximum request size before authentication.
    define("sasl.server.max.receive.size", Int, "524288"),
    no_default("security.providers", String).low().harmless("ottla has its own cryptography."),
    /// A custom class is ignored on PLAINTEXT listeners, and prevents startup with a secured
    /// listener.
    define("principal.builder.class", Class, "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder").per_broker().ignored("ottla loads no Java classes, so every client of a PLAINTEXT listener is User:ANONYMOUS"),
    /// Whether client certificates are `required`, `requested` or not used.
    define("ssl.client.auth", String, "none").valid(OneOf(&["required", "requested", "none"])).per_broker(),
    /// Rules that map a certificate's distinguished name to a principal.
    define("ssl.principal.mapping.rules", String, "DEFAULT").low(),
    /// Whether a reloaded certificate may have another distinguished name.
    define("ssl.allow.dn.changes", Boolean, "false").low(),
    /// Whether a reloaded certificate may have other subject alternative names.
    define("ssl.allow.san.changes", Boolean, "false").low(),
    /// The TLS version: `TLSv1.2` or `TLSv1.3`.
    define("ssl.protocol", String, "TLSv1.3").per_broker(),
    /// **No effect:** it selects a Java implementation.
    no_default("ssl.provider", String).per_broker(),
    /// The enabled TLS versions.
    define("ssl.enabled.protocols", List, "TLSv1.2,TLSv1.3").valid(AnyDistinct).per_broker(),
    /// `JKS`, `PKCS12` or `PEM`.
    define("ssl.keystore.type", String, "JKS").per_broker(),
    /// The file with the node's private key and certificate.
    no_default("ssl.keystore.location", String).per_broker(),
    /// The keystore's password.
    no_default("ssl.keystore.password", Password).per_broker(),
    /// The private key's password.
    no_default("ssl.key.password", Password).per_broker(),
    /// The private key as PEM text.
    no_default("ssl.keystore.key", Password).per_broker(),
    /// The certificate chain as PEM text.
    no_default("ssl.keystore.certificate.chain", Password).per_broker(),
    /// `JKS`, `PKCS12` or `PEM`.
    define("ssl.truststore.type", String, "JKS").per_broker(),
    /// The file with the trusted CA certificates.
    no_default("ssl.truststore.location", String).per_broker(),
    /// The truststore's password.
    no_default("ssl.truststore.password", Password).per_broker(),
    /// The trusted CA certificates as PEM text.
    no_default("ssl.truststore.certificates", Password).per_broker(),
    /// **No effect:** it selects a Java implementation.
    define("ssl.keymanager.algorithm", String, "SunX509").per_broker(),
    /// Only Java's standard X.509 algorithms are accepted.
    define("ssl.trustmanager.algorithm", String, "PKIX").per_broker(),
    /// `https` verifies the server's host name; an empty value disables that.
    define("ssl.endpoint.identification.algorithm", String, "https").low().per_broker(),
    /// **No effect:** it selects a Java implementation.
    no_default("ssl.secure.random.implementation", String).low().per_broker(),
    /// The allowed cipher suites; by default all supported ones.
    define("ssl.cipher.suites", List, "").valid(AnyDistinct).per_broker(),
    /// Only Kafka's `DefaultSslEngineFactory` is accepted.
    no_default("ssl.engine.factory.class", Class).low().per_broker(),
    /// The SASL mechanism between brokers.
    define("sasl.mechanism.inter.broker.protocol", String, "GSSAPI").per_broker(),
    /// The SASL mechanisms that a listener offers: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512,
    /// [OAUTHBEARER](../security/oauth.md) or [GSSAPI](../security/kerberos.md).
    define("sasl.enabled.mechanisms", List, "GSSAPI").valid(AnyDistinct).per_broker(),
    /// Only the classes that ottla implements are accepted; custom classes are rejected.
    no_default("sasl.server.callback.handler.class", Class),
    /// Rules that map [Kerberos](../security/kerberos.md) principals to user names.
    define("sasl.kerberos.principal.to.local.rules", List, "DEFAULT").valid(AnyDistinct).per_broker(),
    /// The JAAS entry, set with the prefix `listener.name.LISTENER.MECHANISM.`.
    no_default("sasl.jaas.config", Password).per_broker(),
    /// Only the classes that ottla implements are accepted; custom classes are rejected.
    no_default("sasl.client.callback.handler.class", Class),
    /// Only the classes that ottla implements are accepted; custom classes are rejected.
    no_default("sasl.login.class", Class),
    /// Only the classes that ottla implements are accepted; custom classes are rejected.
    no_default("sasl.login.callback.handler.class", Class),
    /// The service name in the brokers' Kerberos principals.
    no_default("sasl.kerberos.service.name", String).per_broker(),
    /// **No effect:** ottla renews tickets itself.
    define("sasl.kerberos.kinit.cmd", String, "/usr/bin/kinit").per_broker(),
    /// The fraction of a ticket's lifetime after which it is renewed.
    define("sasl.kerberos.ticket.renew.window.factor", Double, "0.8").per_broker(),
    /// The random jitter added to the ticket renewal time.
    define("sasl.kerberos.ticket.renew.jitter", Double, "0.05").per_broker(),
    /// The minimum time between renewal attempts, in milliseconds.
    define("sasl.kerberos.min.time.before.relogin", Long, "60000").per_broker(),
    /// The fraction of an OAuth token's lifetime after which it is refreshed.
    define("sasl.login.refresh.window.factor", Double, "0.8").per_broker(),
    /// The random jitter added to the token refresh time.
    define("sasl.login.refresh.window.jitter", Double, "0.05").per_broker(),
    /// The minimum wait before a token refresh.
    define("sasl.login.refresh.min.period.seconds", Short, "60").per_broker(),
    /// How long before its expiry a token is refreshed at the latest.
    define("sasl.login.refresh.buffer.seconds", Short, "300").per_broker(),
    /// The connect timeout for the identity provider.
    no_default("sasl.login.connect.timeout.ms", Int).low(),
    /// The read timeout for the identity provider.
    no_default("sasl.login.read.timeout.ms", Int).low(),
    /// The maximum backoff between token requests.
    define("sasl.login.retry.backoff.max.ms", Long, "10000").low(),
    /// The initial backoff between token requests.
    define("sasl.login.retry.backoff.ms", Long, "100").low(),
    /// Only the classes that ottla implements are accepted; custom classes are rejected.
    define("sasl.oauthbearer.jwt.retriever.class", Class, "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever"),
    /// Only the classes that ottla implements are accepted; custom classes are rejected.
    define("sasl.oauthbearer.jwt.validator.class", Class, "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator"),
    /// The scope that the node requests for its own token.
    no_default("sasl.oauthbearer.scope", String),
    /// The node's [OAuth](../security/oauth.md) client ID.
    no_default("sasl.oauthbearer.client.credentials.client.id", String),
    /// The node's OAuth client secret.
    no_default("sasl.oauthbearer.client.credentials.client.secret", Password),
    /// The assertion's signature algorithm: `RS256` or `ES256`.
    define("sasl.oauthbearer.assertion.algorithm", String, "RS256").valid(OneOfIgnoreCase(&["ES256", "RS256"])),
    /// The assertion's audience.
    no_default("sasl.oauthbearer.assertion.claim.aud", String),
    /// The assertion's lifetime.
    define("sasl.oauthbearer.assertion.claim.exp.seconds", Int, "300").between(0, 86400).low(),
    /// The assertion's issuer.
    no_default("sasl.oauthbearer.assertion.claim.iss", String),
    /// Whether the assertion has a unique ID.
    define("sasl.oauthbearer.assertion.claim.jti.include", Boolean, "false"),
    /// How long before its creation the assertion is valid.
    define("sasl.oauthbearer.assertion.claim.nbf.seconds", Int, "60").between(0, 3600).low(),
    /// The assertion's subject.
    no_default("sasl.oauthbearer.assertion.claim.sub", String),
    /// A file with a signed assertion.
    no_default("sasl.oauthbearer.assertion.file", String),
    /// The key that signs assertions.
    no_default("sasl.oauthbearer.assertion.private.key.file", String),
    /// The passphrase of the signing key.
    no_default("sasl.oauthbearer.assertion.private.key.passphrase", Password),
    /// A JSON file with headers and claims for assertions.
    no_default("sasl.oauthbearer.assertion.template.file", String),
    define("sasl.oauthbearer.scope.claim.name", String, "scope").low().harmless("Authorization does not use a token's scope."),
    /// The claim that holds the user name.
    define("sasl.oauthbearer.sub.claim.name", String, "sub").low(),
    /// The identity provider's token endpoint.
    no_default("sasl.oauthbearer.token.endpoint.url", String),
    /// The URL of the keys that verify tokens (JWKS).
    no_default("sasl.oauthbearer.jwks.endpoint.url", String),
    /// How often the JWKS is reloaded.
    define("sasl.oauthbearer.jwks.endpoint.refresh.ms", Long, "3600000").low(),
    /// The initial backoff between JWKS requests.
    define("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", Long, "100").low(),
    /// The maximum backoff between JWKS requests.
    define("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", Long, "10000").low(),
    /// The tolerated clock difference to the identity provider.
    define("sasl.oauthbearer.clock.skew.seconds", Int, "30").low(),
    /// The audiences of which a token must name one.
    define("sasl.oauthbearer.expected.audience", List, "").valid(AnyDistinct).low(),
    /// The issuer that a token must name.
    no_default("sasl.oauthbearer.expected.issuer", String).low(),
    /// Whether the expected audience may be unset. With `true`, any audience is then accepted.
    define("sasl.oauthbearer.allow.unverified.audience", Boolean, "false").low(),
    /// Whether the expected issuer may be unset.
    define("sasl.oauthbearer.allow.unverified.issuer", Boolean, "false").low(),
    /// Enables delegation tokens. It must be the same on all nodes. **Without an authorizer, every
    /// user can create and read the tokens of all others.**
    no_default("delegation.token.secret.key", Password),
    /// The age after which a token cannot be renewed.
    define("delegation.token.max.lifetime.ms", Long, "604800000").at_least(1),
    /// How long a token is valid without renewal.
    define("delegation.token.expiry.time.ms", Long, "86400000").at_least(1),
    /// How often expired tokens are removed.
    define("delegation.token.expiry.check.interval.ms", Long, "3600000").at_least(1).low(),
    /// How long the broker retries adding a partition while the previous transaction completes.
    define("add.partitions.to.txn.retry.backoff.max.ms", Int, "100").at_least(0).high(),
    /// The backoff between attempts to add a partition to a transaction.
    define("add.partitions.to.txn.retry.backoff.ms", Int, "20").at_least(1).high(),
};

/// The replication quota configs, which can only be set dynamically.
pub(crate) static REPLICATION_QUOTAS: &[Setting] = table! {
    /// The bytes per second that a leader sends for throttled replicas. Dynamic only.
    define("leader.replication.throttled.rate", Long, "9223372036854775807").at_least(0).cluster_wide(),
    /// The bytes per second that a follower fetches for throttled replicas. Dynamic only.
    define("follower.replication.throttled.rate", Long, "9223372036854775807").at_least(0).cluster_wide(),
    /// The rate limit for moves between log directories. Dynamic only.
    define("replica.alter.log.dirs.io.max.bytes.per.second", Long, "9223372036854775807").at_least(0).cluster_wide(),
};
