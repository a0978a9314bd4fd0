//! The keys of the connectors of Aiven, MongoDB and Redis.
//!
//! Source: their config classes.

use super::KeyPolicy::{Ignored, NoEffect, Unsupported};
use super::{JAVA_TUNING, JavaPluginRules, Rule, conversion_rule, rename_rule};

pub(super) const PLUGIN_RULES: &[JavaPluginRules] = &[
    ("io.aiven.kafka.connect.opensearch.", &[OPENSEARCH]),
    ("io.aiven.kafka.connect.http.", &[HTTP]),
    (
        "com.mongodb.kafka.connect.MongoSink",
        &[MONGODB_SINK, MONGODB],
    ),
    (
        "com.mongodb.kafka.connect.MongoSource",
        &[MONGODB_SOURCE, MONGODB],
    ),
    ("com.redis.kafka.connect.", &[REDIS]),
    (
        "com.github.jcustenborder.kafka.connect.redis.",
        &[PLAIN_REDIS],
    ),
];

const OPENSEARCH: &[Rule] = &[(
    "aws.*",
    Unsupported(
        "requests are not signed for AWS. Set connection.username and connection.password instead",
    ),
)];

const HTTP: &[Rule] = &[
    (
        "kafka.retry.backoff.ms oauth2.token.renew.on.status.codes",
        JAVA_TUNING,
    ),
    (
        "oauth2.request.client.id.property=client_id \
         oauth2.request.client.secret.property=client_secret \
         oauth2.request.grant.type.property=grant_type",
        Unsupported(
            "a request for a token has the standard names. Remove it if the issuer takes those",
        ),
    ),
];

const COMMANDS: &[(&str, &str)] = &[
    ("HSET", "HASH"),
    ("JSONSET", "JSON"),
    ("SET", "STRING"),
    ("XADD", "STREAM"),
    ("SADD", "SET"),
    ("ZADD", "ZSET"),
];

const REDIS: &[Rule] = &[
    rename_rule("redis.key", "redis.keyspace"),
    conversion_rule("redis.command", "redis.type", COMMANDS),
];

const PLAIN_REDIS: &[Rule] = &[(
    "redis.ssl.provider redis.auto.reconnect.enabled redis.request.queue.size \
     redis.socket.tcp.no.delay.enabled redis.socket.keep.alive.enabled",
    JAVA_TUNING,
)];

const MONGODB: &[Rule] = &[
    (
        "mongo.errors.tolerance mongo.errors.log.enable",
        Ignored("errors.tolerance and errors.log.enable decide alone"),
    ),
    (
        "server.api.version",
        Ignored("no version of the server's API is demanded"),
    ),
    (
        "connection.ssl.* mongo.custom.auth.mechanism.enable=false",
        Unsupported("TLS and the login come from connection.uri alone. Put them there instead"),
    ),
];

const MONGODB_SINK: &[Rule] = &[
    ("max.num.retries retries.defer.timeout", JAVA_TUNING),
    (
        "rate.limiting.every.n=0 rate.limiting.timeout=0",
        Ignored("the sink makes no pauses"),
    ),
    (
        "bulk.write.ordered",
        Ignored("documents are always written in order"),
    ),
    (
        "key.projection.type=none key.projection.list value.projection.type=none \
         value.projection.list field.renamer.*=[] field.value.transformer*",
        Unsupported("the sink changes no fields. Drop or rename them with ReplaceField instead"),
    ),
    (
        "namespace.mapper=com.mongodb.kafka.connect.sink.namespace.mapping.DefaultNamespaceMapper",
        Unsupported(
            "Java classes do not run here. Name each topic's collection in \
             topic.override.TOPIC.collection instead",
        ),
    ),
    (
        "delete.writemodel.strategy=\
         com.mongodb.kafka.connect.sink.writemodel.strategy.DeleteOneDefaultStrategy",
        Unsupported(
            "a tombstone deletes the document with its _id. Remove it if that is the right one",
        ),
    ),
    (
        "document.id.strategy.uuid.format=string",
        Unsupported("a UUID is written as a string. Remove it if the readers allow that"),
    ),
    (
        "timeseries.*=false",
        Unsupported(
            "the sink makes no time series and converts no times. Create the collection, remove \
             this key, and set writemodel.strategy=InsertOneDefaultStrategy",
        ),
    ),
    (
        "csfle.*=false",
        Unsupported("fields would not be encrypted. Run this connector on a Java worker"),
    ),
];

const MONGODB_SOURCE: &[Rule] = &[
    rename_rule(
        "copy.existing.pipeline",
        "startup.mode.copy.existing.pipeline",
    ),
    rename_rule(
        "copy.existing.namespace.regex",
        "startup.mode.copy.existing.namespace.regex",
    ),
    (
        "copy.existing.max.threads copy.existing.queue.size copy.existing.allow.disk.use \
         startup.mode.copy.existing.max.threads startup.mode.copy.existing.queue.size \
         startup.mode.copy.existing.allow.disk.use",
        JAVA_TUNING,
    ),
    (
        "heartbeat.interval.ms",
        NoEffect("the offset advances without heartbeats"),
    ),
    (
        "errors.deadletterqueue.topic.name mongo.errors.deadletterqueue.topic.name",
        Ignored("the source writes no dead letters"),
    ),
    (
        "collation",
        Unsupported("the pipeline would match other documents. Remove it if it compares no text"),
    ),
    (
        "topic.mapper=com.mongodb.kafka.connect.source.topic.mapping.DefaultTopicMapper",
        Unsupported("Java classes do not run here. Name the topics in topic.namespace.map instead"),
    ),
];
