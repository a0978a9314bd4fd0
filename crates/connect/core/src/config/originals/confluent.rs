//! The keys of Confluent's plugins.
//!
//! Source: the config classes of kafka-connect-jdbc, -elasticsearch, -storage-cloud and -datagen,
//! and of the converters in schema-registry, from Confluent Platform 5.5 on.

use super::KeyPolicy::{Ignored, NoEffect, Outdated, Unsupported};
use super::{JAVA_TUNING, JDBC_DRIVER_RULES, JavaPluginRules, Rule};

pub(super) const PLUGIN_RULES: &[JavaPluginRules] = &[
    ("io.confluent.connect.jdbc.", &[JDBC, JDBC_DRIVER_RULES]),
    ("io.confluent.connect.elasticsearch.", &[ELASTICSEARCH]),
    ("io.confluent.connect.s3.", &[S3]),
    ("io.confluent.kafka.connect.datagen.", &[DATAGEN]),
    ("io.confluent.connect.avro.", &[REGISTRY]),
    ("io.confluent.connect.protobuf.", &[REGISTRY]),
    ("io.confluent.connect.json.", &[REGISTRY]),
];

/// Closed-source plugins, whose key lists here may be incomplete.
pub(super) const COMMERCIAL_PLUGINS: &[JavaPluginRules] = &[
    ("io.confluent.connect.http.", &[REPORTER_RULES]),
    ("io.confluent.connect.aws.lambda.", &[REPORTER_RULES]),
    ("io.confluent.connect.salesforce.", &[REPORTER_RULES]),
];

const REPORTER_RULES: &[Rule] = &[
    (
        "reporter.result.topic.name",
        Ignored("responses are not written to a topic"),
    ),
    (
        "reporter.result.topic.partitions reporter.result.topic.key.* \
         reporter.result.topic.value.* reporter.error.topic.partitions reporter.error.topic.key.* \
         reporter.error.topic.value.* reporter.admin.* reporter.producer.* report.errors.as",
        NoEffect(
            "only sinks report responses, as text without a key, and with the worker's clients",
        ),
    ),
    (
        "curl.logging",
        NoEffect("requests hold secrets, and are never logged"),
    ),
];

const JDBC: &[Rule] = &[
    (
        "max.buffer.size poll.linger.ms table.monitoring.startup.polling.limit.ms \
         mssql.use.merge.holdlock",
        JAVA_TUNING,
    ),
    (
        "connection.ds.* connection.pool.*",
        NoEffect("a task has one connection"),
    ),
    (
        "connection.username",
        NoEffect("the user's key is connection.user"),
    ),
    (
        "trim.sensitive.log",
        Ignored("messages leave out the failing row, but the database may quote one value"),
    ),
    (
        "jdbc.credentials.provider.class=\
         io.confluent.connect.jdbc.util.DefaultJdbcCredentialsProvider",
        Unsupported(
            "Java classes do not run here. Set connection.user and connection.password instead",
        ),
    ),
    (
        "date.calendar.system=legacy",
        Unsupported("there is one calendar. Remove it if no date is before the year 1582"),
    ),
    (
        "timestamp.fields.list",
        Unsupported("a field keeps its type. Convert the fields with TimestampConverter instead"),
    ),
];

const ELASTICSEARCH: &[Rule] = &[
    (
        "topic.index.map",
        Outdated(
            "Remove it if the records belong in the indexes that have the names of their topics",
        ),
    ),
    (
        "auto.create.indices.at.start",
        NoEffect("an index is made for its first record"),
    ),
    ("max.external.resource.mappings", JAVA_TUNING),
    (
        "kerberos.keytab.path",
        Unsupported(
            "Kerberos is not supported. Set connection.username and connection.password instead",
        ),
    ),
];

const S3: &[Rule] = &[
    (
        "max.files.scan.limit max.write.duration.ms s3.elastic.buffer.init.capacity \
         s3.http.send.expect.continue s3.wan.mode retry.backoff.ms shutdown.timeout.ms \
         schema.cache.size schemas.cache.config",
        JAVA_TUNING,
    ),
    (
        "schema.generator.class hive.*",
        NoEffect("only the connector for HDFS writes to Hive"),
    ),
    (
        "schema.compatibility",
        Ignored("only BACKWARD and FULL project records, so a new schema begins new objects"),
    ),
    ("s3.object.tagging", Ignored("objects get no tags")),
    (
        "report.null.values.to.dlq=false",
        Ignored("a record without a value that is ignored gets no dead letter"),
    ),
    (
        "s3.sse.customer.key",
        Unsupported(
            "objects would not be encrypted with it. Use s3.ssea.name=aws:kms and \
             s3.sse.kms.key.id instead",
        ),
    ),
    (
        "s3.schema.partition.affix.type=none",
        Unsupported("folders are not named after schemas. Remove it if their readers allow that"),
    ),
    (
        "allow.optional.map.keys=false",
        Unsupported("the keys of a map cannot be optional. Remove it if no record has such a map"),
    ),
];

const DATAGEN: &[Rule] = &[(
    "kafka.topic max.interval iterations quickstart random.seed schema.filename schema.keyfield \
     schema.string",
    Unsupported("the generator does not have it. Remove it if other records will do"),
)];

const REGISTRY: &[Rule] = &[
    (
        "schemas.cache.config max.schemas.per.subject latest.cache.* missing.* url.randomize \
         use.apache.http.client json.indent.output id.compatibility.strict",
        JAVA_TUNING,
    ),
    (
        "use.schema.id=-1 use.schema.guid use.latest.with.metadata",
        Unsupported("a version cannot be chosen. Use use.latest.version instead"),
    ),
    (
        "context.name.strategy reference.subject.name.strategy reference.lookup.only=false \
         skip.known.types=true avro.remove.java.properties=false json.oneof.for.nullables=true",
        Unsupported(
            "schemas are named and registered only in the usual way. Remove it if their readers \
             allow that",
        ),
    ),
    (
        "rule.executors* rule.actions* validation.rules.execution=disabled",
        Unsupported(
            "rules are never run, so no field is encrypted or checked. Remove it only if no schema \
             has rules",
        ),
    ),
    (
        "bearer.auth.client.assertion.* bearer.auth.custom.* bearer.auth.uami.* request.header.*",
        Unsupported(
            "the registry gets only a token or a password. Set bearer.auth.client.secret, \
             bearer.auth.token or basic.auth.user.info instead",
        ),
    ),
    (
        "ssl.*",
        NoEffect("the keys of TLS begin with schema.registry.ssl, as in Java"),
    ),
];
