//! The types, defaults and validators of all admin, consumer and producer properties.
//!
//! Source: `AdminClientConfig`, `ConsumerConfig`, `ProducerConfig` of Kafka 4.4.

use ottla_wire::common::duration;
use ottla_wire::protocol::config_def::Validator;

pub(super) use ottla_wire::protocol::config_type::ConfigType as Type;

/// A set of client kinds, as bits.
pub(super) type ClientKinds = u8;
pub(super) const ADMIN: ClientKinds = 1;
pub(super) const CONSUMER: ClientKinds = 2;
pub(super) const PRODUCER: ClientKinds = 4;
pub(super) const ALL: ClientKinds = ADMIN | CONSUMER | PRODUCER;

/// How the client treats a property. Every property has one, so none is ignored silently.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum PropertyHandling {
    /// The property is supported.
    Applied,
    /// A TLS or SASL property, which applies only if `security.protocol` enables that.
    Security,
    /// The property has no effect. Any value that is not in `harmless` causes a warning.
    Ignored {
        harmless: &'static [&'static str],
        reason: &'static str,
    },
    /// Any value is an error, because ignoring it would give wrong results.
    Refused(&'static str),
}

const NO_METRICS: PropertyHandling = PropertyHandling::Ignored {
    harmless: &[],
    reason: "this client reports no metrics",
};

/// Serializer classes are ignored, without a warning if they pass strings or bytes through.
const BYTES: PropertyHandling = PropertyHandling::Ignored {
    harmless: &[
        "org.apache.kafka.common.serialization.ByteArrayDeserializer",
        "org.apache.kafka.common.serialization.ByteArraySerializer",
        "org.apache.kafka.common.serialization.ByteBufferDeserializer",
        "org.apache.kafka.common.serialization.ByteBufferSerializer",
        "org.apache.kafka.common.serialization.BytesDeserializer",
        "org.apache.kafka.common.serialization.BytesSerializer",
        "org.apache.kafka.common.serialization.StringDeserializer",
        "org.apache.kafka.common.serialization.StringSerializer",
    ],
    reason: "keys and values are bytes here",
};

/// A property definition, and the client kinds that share it.
#[derive(Debug)]
pub(super) struct Definition {
    pub(super) name: &'static str,
    pub(super) clients: ClientKinds,
    pub(super) ty: Type,
    pub(super) default: Option<&'static str>,
    pub(super) validator: Validator,
    pub(super) effect: PropertyHandling,
}

pub(super) fn find(name: &str, client: ClientKinds) -> Option<&'static Definition> {
    let start = DEFINITIONS.partition_point(|definition| definition.name < name);
    DEFINITIONS[start..]
        .iter()
        .take_while(|definition| definition.name == name)
        .find(|definition| definition.clients & client != 0)
}

/// Checks a value of `auto.offset.reset`.
fn validate_offset_reset(text: &str) -> Result<(), String> {
    let is_duration =
        |text: &str| duration::parse(text).is_some_and(|length| !length.is_negative());
    if matches!(text, "earliest" | "latest" | "none")
        || text.strip_prefix("by_duration:").is_some_and(is_duration)
    {
        return Ok(());
    }
    Err(format!(
        "Invalid value `{text}` for configuration auto.offset.reset. The value must be either \
         'earliest', 'latest', 'none' or of the format 'by_duration:<PnDTnHnMn.nS.>'."
    ))
}

/// Sorted by name.
#[rustfmt::skip]
pub(super) const DEFINITIONS: &[Definition] = &[
    Definition { name: "acks", clients: PRODUCER, ty: Type::String, default: Some("all"), validator: Validator::OneOf(&["all", "-1", "0", "1"]), effect: PropertyHandling::Applied },
    Definition { name: "allow.auto.create.topics", clients: CONSUMER, ty: Type::Boolean, default: Some("true"), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "auto.commit.interval.ms", clients: CONSUMER, ty: Type::Int, default: Some("5000"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "auto.offset.reset", clients: CONSUMER, ty: Type::String, default: Some("latest"), validator: Validator::Custom(validate_offset_reset), effect: PropertyHandling::Applied },
    Definition { name: "batch.size", clients: PRODUCER, ty: Type::Int, default: Some("16384"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "bootstrap.controllers", clients: ADMIN, ty: Type::List, default: Some(""), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "bootstrap.resolve.timeout.ms", clients: ALL, ty: Type::Long, default: Some("0"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "bootstrap.servers", clients: ADMIN, ty: Type::List, default: Some(""), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "bootstrap.servers", clients: CONSUMER, ty: Type::List, default: None, validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "bootstrap.servers", clients: PRODUCER, ty: Type::List, default: None, validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "buffer.memory", clients: PRODUCER, ty: Type::Long, default: Some("33554432"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "buffer.memory.allocation.strategy", clients: PRODUCER, ty: Type::String, default: Some("full"), validator: Validator::OneOfIgnoreCase(&["FULL", "INCREMENTAL"]), effect: PropertyHandling::Ignored { harmless: &["full", "FULL"], reason: "every batch reserves batch.size" } },
    Definition { name: "check.crcs", clients: CONSUMER, ty: Type::Boolean, default: Some("true"), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "client.dns.lookup", clients: ALL, ty: Type::String, default: Some("use_all_dns_ips"), validator: Validator::OneOf(&["use_all_dns_ips", "resolve_canonical_bootstrap_servers_only"]), effect: PropertyHandling::Applied },
    Definition { name: "client.id", clients: ALL, ty: Type::String, default: Some(""), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "client.rack", clients: CONSUMER | PRODUCER, ty: Type::String, default: Some(""), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "compression.gzip.level", clients: PRODUCER, ty: Type::Int, default: Some("-1"), validator: Validator::GzipLevel, effect: PropertyHandling::Applied },
    Definition { name: "compression.lz4.level", clients: PRODUCER, ty: Type::Int, default: Some("9"), validator: Validator::Between(1, 17), effect: PropertyHandling::Applied },
    Definition { name: "compression.type", clients: PRODUCER, ty: Type::String, default: Some("none"), validator: Validator::OneOf(&["none", "gzip", "snappy", "lz4", "zstd"]), effect: PropertyHandling::Applied },
    Definition { name: "compression.zstd.level", clients: PRODUCER, ty: Type::Int, default: Some("3"), validator: Validator::Between(-131072, 22), effect: PropertyHandling::Applied },
    Definition { name: "config.providers", clients: ALL, ty: Type::List, default: Some(""), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "connections.max.idle.ms", clients: ADMIN, ty: Type::Long, default: Some("300000"), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "connections.max.idle.ms", clients: CONSUMER, ty: Type::Long, default: Some("540000"), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "connections.max.idle.ms", clients: PRODUCER, ty: Type::Long, default: Some("540000"), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "default.api.timeout.ms", clients: ADMIN | CONSUMER, ty: Type::Int, default: Some("60000"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "delivery.timeout.ms", clients: PRODUCER, ty: Type::Int, default: Some("120000"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "enable.auto.commit", clients: CONSUMER, ty: Type::Boolean, default: Some("true"), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "enable.auto.offset.store", clients: CONSUMER, ty: Type::Boolean, default: Some("true"), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "enable.idempotence", clients: PRODUCER, ty: Type::Boolean, default: Some("true"), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "enable.metrics.push", clients: ADMIN, ty: Type::Boolean, default: Some("false"), validator: Validator::Any, effect: PropertyHandling::Ignored { harmless: &["false"], reason: "this client reports no metrics" } },
    Definition { name: "enable.metrics.push", clients: CONSUMER, ty: Type::Boolean, default: Some("true"), validator: Validator::Any, effect: PropertyHandling::Ignored { harmless: &["false"], reason: "this client reports no metrics" } },
    Definition { name: "enable.metrics.push", clients: PRODUCER, ty: Type::Boolean, default: Some("true"), validator: Validator::Any, effect: PropertyHandling::Ignored { harmless: &["false"], reason: "this client reports no metrics" } },
    Definition { name: "exclude.internal.topics", clients: CONSUMER, ty: Type::Boolean, default: Some("true"), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "fetch.max.bytes", clients: CONSUMER, ty: Type::Int, default: Some("52428800"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "fetch.max.wait.ms", clients: CONSUMER, ty: Type::Int, default: Some("500"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "fetch.min.bytes", clients: CONSUMER, ty: Type::Int, default: Some("1"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "group.id", clients: CONSUMER, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "group.instance.id", clients: CONSUMER, ty: Type::String, default: None, validator: Validator::NonEmpty, effect: PropertyHandling::Applied },
    Definition { name: "group.protocol", clients: CONSUMER, ty: Type::String, default: Some("classic"), validator: Validator::OneOfIgnoreCase(&["CONSUMER", "CLASSIC"]), effect: PropertyHandling::Applied },
    Definition { name: "group.remote.assignor", clients: CONSUMER, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "heartbeat.interval.ms", clients: CONSUMER, ty: Type::Int, default: Some("3000"), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "interceptor.classes", clients: CONSUMER | PRODUCER, ty: Type::List, default: Some(""), validator: Validator::Any, effect: PropertyHandling::Refused("this client cannot run interceptors, which are Java classes; to do without them, remove the property or override it with an empty value") },
    Definition { name: "internal.throw.on.fetch.stable.offset.unsupported", clients: CONSUMER, ty: Type::Boolean, default: Some("false"), validator: Validator::Any, effect: PropertyHandling::Ignored { harmless: &["false"], reason: "it is internal to Kafka Streams" } },
    Definition { name: "isolation.level", clients: CONSUMER, ty: Type::String, default: Some("read_uncommitted"), validator: Validator::OneOf(&["read_committed", "read_uncommitted"]), effect: PropertyHandling::Applied },
    Definition { name: "key.deserializer", clients: CONSUMER, ty: Type::Class, default: None, validator: Validator::Any, effect: BYTES },
    Definition { name: "key.serializer", clients: PRODUCER, ty: Type::Class, default: None, validator: Validator::Any, effect: BYTES },
    Definition { name: "linger.ms", clients: PRODUCER, ty: Type::Long, default: Some("5"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "max.block.ms", clients: PRODUCER, ty: Type::Long, default: Some("60000"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "max.in.flight.requests.per.connection", clients: PRODUCER, ty: Type::Int, default: Some("5"), validator: Validator::AtLeast(1), effect: PropertyHandling::Applied },
    Definition { name: "max.partition.fetch.bytes", clients: CONSUMER, ty: Type::Int, default: Some("1048576"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "max.poll.interval.ms", clients: CONSUMER, ty: Type::Int, default: Some("300000"), validator: Validator::AtLeast(1), effect: PropertyHandling::Applied },
    Definition { name: "max.poll.records", clients: CONSUMER, ty: Type::Int, default: Some("500"), validator: Validator::AtLeast(1), effect: PropertyHandling::Applied },
    Definition { name: "max.request.size", clients: PRODUCER, ty: Type::Int, default: Some("1048576"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "message.timeout.ms", clients: PRODUCER, ty: Type::Int, default: None, validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "metadata.cluster.check.enable", clients: ALL, ty: Type::Boolean, default: Some("true"), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "metadata.max.age.ms", clients: ALL, ty: Type::Long, default: Some("300000"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "metadata.max.idle.ms", clients: PRODUCER, ty: Type::Long, default: Some("300000"), validator: Validator::AtLeast(5000), effect: PropertyHandling::Applied },
    Definition { name: "metadata.recovery.rebootstrap.trigger.ms", clients: ALL, ty: Type::Long, default: Some("300000"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "metadata.recovery.strategy", clients: ALL, ty: Type::String, default: Some("rebootstrap"), validator: Validator::OneOfIgnoreCase(&["REBOOTSTRAP", "NONE"]), effect: PropertyHandling::Applied },
    Definition { name: "metric.reporters", clients: ALL, ty: Type::List, default: Some("org.apache.kafka.common.metrics.JmxReporter"), validator: Validator::Any, effect: PropertyHandling::Ignored { harmless: &["", "org.apache.kafka.common.metrics.JmxReporter"], reason: "this client reports no metrics" } },
    Definition { name: "metrics.num.samples", clients: ALL, ty: Type::Int, default: Some("2"), validator: Validator::AtLeast(1), effect: NO_METRICS },
    Definition { name: "metrics.recording.level", clients: ALL, ty: Type::String, default: Some("INFO"), validator: Validator::OneOf(&["INFO", "DEBUG", "TRACE"]), effect: NO_METRICS },
    Definition { name: "metrics.sample.window.ms", clients: ALL, ty: Type::Long, default: Some("30000"), validator: Validator::AtLeast(0), effect: NO_METRICS },
    Definition { name: "partition.assignment.strategy", clients: CONSUMER, ty: Type::List, default: Some("org.apache.kafka.clients.consumer.RangeAssignor,org.apache.kafka.clients.consumer.CooperativeStickyAssignor"), validator: Validator::Any, effect: PropertyHandling::Applied },
    // librdkafka's property, with the default that partitions as Java does.
    Definition { name: "partitioner", clients: PRODUCER, ty: Type::String, default: Some("murmur2_random"), validator: Validator::OneOf(&["random", "consistent", "consistent_random", "murmur2", "murmur2_random", "fnv1a", "fnv1a_random"]), effect: PropertyHandling::Applied },
    Definition { name: "partitioner.adaptive.partitioning.enable", clients: PRODUCER, ty: Type::Boolean, default: Some("true"), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "partitioner.availability.timeout.ms", clients: PRODUCER, ty: Type::Long, default: Some("0"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "partitioner.class", clients: PRODUCER, ty: Type::Class, default: None, validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "partitioner.ignore.keys", clients: PRODUCER, ty: Type::Boolean, default: Some("false"), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "partitioner.rack.aware", clients: PRODUCER, ty: Type::Boolean, default: Some("false"), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "receive.buffer.bytes", clients: ADMIN, ty: Type::Int, default: Some("65536"), validator: Validator::AtLeast(-1), effect: PropertyHandling::Applied },
    Definition { name: "receive.buffer.bytes", clients: CONSUMER, ty: Type::Int, default: Some("65536"), validator: Validator::AtLeast(-1), effect: PropertyHandling::Applied },
    Definition { name: "receive.buffer.bytes", clients: PRODUCER, ty: Type::Int, default: Some("32768"), validator: Validator::AtLeast(-1), effect: PropertyHandling::Applied },
    Definition { name: "reconnect.backoff.max.ms", clients: ALL, ty: Type::Long, default: Some("1000"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "reconnect.backoff.ms", clients: ALL, ty: Type::Long, default: Some("50"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "request.timeout.ms", clients: ALL, ty: Type::Int, default: Some("30000"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "retries", clients: ADMIN | PRODUCER, ty: Type::Int, default: Some("2147483647"), validator: Validator::Between(0, 2147483647), effect: PropertyHandling::Applied },
    Definition { name: "retry.backoff.max.ms", clients: ALL, ty: Type::Long, default: Some("1000"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "retry.backoff.ms", clients: ALL, ty: Type::Long, default: Some("100"), validator: Validator::AtLeast(0), effect: PropertyHandling::Applied },
    Definition { name: "sasl.client.callback.handler.class", clients: ALL, ty: Type::Class, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.jaas.config", clients: ALL, ty: Type::Password, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.kerberos.kinit.cmd", clients: ALL, ty: Type::String, default: Some("/usr/bin/kinit"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.kerberos.min.time.before.relogin", clients: ALL, ty: Type::Long, default: Some("60000"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.kerberos.service.name", clients: ALL, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.kerberos.ticket.renew.jitter", clients: ALL, ty: Type::Double, default: Some("0.05"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.kerberos.ticket.renew.window.factor", clients: ALL, ty: Type::Double, default: Some("0.8"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.login.callback.handler.class", clients: ALL, ty: Type::Class, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.login.class", clients: ALL, ty: Type::Class, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.login.connect.timeout.ms", clients: ALL, ty: Type::Int, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.login.read.timeout.ms", clients: ALL, ty: Type::Int, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.login.refresh.buffer.seconds", clients: ALL, ty: Type::Short, default: Some("300"), validator: Validator::Between(0, 3600), effect: PropertyHandling::Security },
    Definition { name: "sasl.login.refresh.min.period.seconds", clients: ALL, ty: Type::Short, default: Some("60"), validator: Validator::Between(0, 900), effect: PropertyHandling::Security },
    Definition { name: "sasl.login.refresh.window.factor", clients: ALL, ty: Type::Double, default: Some("0.8"), validator: Validator::BetweenReal(0.5, 1.0), effect: PropertyHandling::Security },
    Definition { name: "sasl.login.refresh.window.jitter", clients: ALL, ty: Type::Double, default: Some("0.05"), validator: Validator::BetweenReal(0.0, 0.25), effect: PropertyHandling::Security },
    Definition { name: "sasl.login.retry.backoff.max.ms", clients: ALL, ty: Type::Long, default: Some("10000"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.login.retry.backoff.ms", clients: ALL, ty: Type::Long, default: Some("100"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.mechanism", clients: ALL, ty: Type::String, default: Some("GSSAPI"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.allow.unverified.audience", clients: ALL, ty: Type::Boolean, default: Some("false"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.allow.unverified.issuer", clients: ALL, ty: Type::Boolean, default: Some("false"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.assertion.algorithm", clients: ALL, ty: Type::String, default: Some("RS256"), validator: Validator::OneOfIgnoreCase(&["ES256", "RS256"]), effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.assertion.claim.aud", clients: ALL, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.assertion.claim.exp.seconds", clients: ALL, ty: Type::Int, default: Some("300"), validator: Validator::Between(0, 86400), effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.assertion.claim.iss", clients: ALL, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.assertion.claim.jti.include", clients: ALL, ty: Type::Boolean, default: Some("false"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.assertion.claim.nbf.seconds", clients: ALL, ty: Type::Int, default: Some("60"), validator: Validator::Between(0, 3600), effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.assertion.claim.sub", clients: ALL, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.assertion.file", clients: ALL, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.assertion.private.key.file", clients: ALL, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.assertion.private.key.passphrase", clients: ALL, ty: Type::Password, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.assertion.template.file", clients: ALL, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.client.credentials.client.id", clients: ALL, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.client.credentials.client.secret", clients: ALL, ty: Type::Password, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.clock.skew.seconds", clients: ALL, ty: Type::Int, default: Some("30"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.expected.audience", clients: ALL, ty: Type::List, default: Some(""), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.expected.issuer", clients: ALL, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.header.urlencode", clients: ALL, ty: Type::Boolean, default: Some("false"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.jwks.endpoint.refresh.ms", clients: ALL, ty: Type::Long, default: Some("3600000"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", clients: ALL, ty: Type::Long, default: Some("10000"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", clients: ALL, ty: Type::Long, default: Some("100"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.jwks.endpoint.url", clients: ALL, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.jwt.retriever.class", clients: ALL, ty: Type::Class, default: Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.jwt.validator.class", clients: ALL, ty: Type::Class, default: Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.scope", clients: ALL, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.scope.claim.name", clients: ALL, ty: Type::String, default: Some("scope"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.sub.claim.name", clients: ALL, ty: Type::String, default: Some("sub"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "sasl.oauthbearer.token.endpoint.url", clients: ALL, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "security.protocol", clients: ALL, ty: Type::String, default: Some("PLAINTEXT"), validator: Validator::OneOfIgnoreCase(&["SASL_SSL", "PLAINTEXT", "SSL", "SASL_PLAINTEXT"]), effect: PropertyHandling::Applied },
    Definition { name: "security.providers", clients: ALL, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "send.buffer.bytes", clients: ALL, ty: Type::Int, default: Some("131072"), validator: Validator::AtLeast(-1), effect: PropertyHandling::Applied },
    Definition { name: "session.timeout.ms", clients: CONSUMER, ty: Type::Int, default: Some("45000"), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "share.acknowledgement.mode", clients: CONSUMER, ty: Type::String, default: Some("implicit"), validator: Validator::OneOf(&["implicit", "explicit"]), effect: PropertyHandling::Applied },
    Definition { name: "share.acquire.mode", clients: CONSUMER, ty: Type::String, default: Some("BATCH_OPTIMIZED"), validator: Validator::OneOfIgnoreCase(&["BATCH_OPTIMIZED", "RECORD_LIMIT"]), effect: PropertyHandling::Applied },
    Definition { name: "socket.connection.setup.timeout.max.ms", clients: ALL, ty: Type::Long, default: Some("30000"), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "socket.connection.setup.timeout.ms", clients: ALL, ty: Type::Long, default: Some("10000"), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "ssl.cipher.suites", clients: ALL, ty: Type::List, default: Some(""), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "ssl.enabled.protocols", clients: ALL, ty: Type::List, default: Some("TLSv1.2,TLSv1.3"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "ssl.endpoint.identification.algorithm", clients: ALL, ty: Type::String, default: Some("https"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "ssl.engine.factory.class", clients: ALL, ty: Type::Class, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "ssl.key.password", clients: ALL, ty: Type::Password, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "ssl.keymanager.algorithm", clients: ALL, ty: Type::String, default: Some("SunX509"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "ssl.keystore.certificate.chain", clients: ALL, ty: Type::Password, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "ssl.keystore.key", clients: ALL, ty: Type::Password, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "ssl.keystore.location", clients: ALL, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "ssl.keystore.password", clients: ALL, ty: Type::Password, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "ssl.keystore.type", clients: ALL, ty: Type::String, default: Some("JKS"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "ssl.protocol", clients: ALL, ty: Type::String, default: Some("TLSv1.3"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "ssl.provider", clients: ALL, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "ssl.secure.random.implementation", clients: ALL, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "ssl.trustmanager.algorithm", clients: ALL, ty: Type::String, default: Some("PKIX"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "ssl.truststore.certificates", clients: ALL, ty: Type::Password, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "ssl.truststore.location", clients: ALL, ty: Type::String, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "ssl.truststore.password", clients: ALL, ty: Type::Password, default: None, validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "ssl.truststore.type", clients: ALL, ty: Type::String, default: Some("JKS"), validator: Validator::Any, effect: PropertyHandling::Security },
    Definition { name: "transaction.timeout.ms", clients: PRODUCER, ty: Type::Int, default: Some("60000"), validator: Validator::Any, effect: PropertyHandling::Applied },
    Definition { name: "transaction.two.phase.commit.enable", clients: PRODUCER, ty: Type::Boolean, default: Some("false"), validator: Validator::Any, effect: PropertyHandling::Ignored { harmless: &["false"], reason: "Kafka 4.3 clients do not send it to brokers either" } },
    Definition { name: "transactional.id", clients: PRODUCER, ty: Type::String, default: None, validator: Validator::NonEmpty, effect: PropertyHandling::Applied },
    Definition { name: "value.deserializer", clients: CONSUMER, ty: Type::Class, default: None, validator: Validator::Any, effect: BYTES },
    Definition { name: "value.serializer", clients: PRODUCER, ty: Type::Class, default: None, validator: Validator::Any, effect: BYTES },
];
