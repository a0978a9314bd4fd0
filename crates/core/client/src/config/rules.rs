//! Rules that involve several properties, and warnings about properties that have no effect here.
//!
//! Source: `CommonClientConfigs`, `ProducerConfig`, `ConsumerConfig`, `KafkaAdminClient`,
//! `AdminBootstrapAddresses`.

use std::collections::BTreeMap;

use ottla_security::oauth::TokenCallback;
use ottla_security::security_protocol::SecurityProtocol;
use ottla_security::settings::Settings;
use ottla_security::tls::ClientTls;

use super::definitions::{self, PropertyHandling};
use super::logging::IGNORED_KEYS_WARNING;
use super::value::{Value, find_list_violation};
use super::{BootstrapServer, ClientConfig, ClientKind, ConfigError, Source};
use crate::credentials::Credentials;

/// The only supported value of `partitioner.class`.
const ROUND_ROBIN_PARTITIONER: &str = "org.apache.kafka.clients.producer.RoundRobinPartitioner";
/// The package of Confluent's interceptors that only count records for Control Center.
const MONITORING_PACKAGE: &str = "io.confluent.monitoring.clients.interceptor.";

/// Properties that may not be set with `group.protocol=consumer`, in Kafka's order.
const CONSUMER_UNSUPPORTED: &[&str] = &[
    "partition.assignment.strategy",
    "heartbeat.interval.ms",
    "session.timeout.ms",
    "share.acknowledgement.mode",
    "share.acquire.mode",
];

const CLASSIC_UNSUPPORTED: &[&str] = &[
    "group.remote.assignor",
    "share.acknowledgement.mode",
    "share.acquire.mode",
];

const SHARE_GROUP_UNSUPPORTED: &[&str] = &[
    "auto.offset.reset",
    "enable.auto.commit",
    "group.instance.id",
    "isolation.level",
    "partition.assignment.strategy",
    "interceptor.classes",
    "session.timeout.ms",
    "heartbeat.interval.ms",
    "group.protocol",
    "group.remote.assignor",
];

impl ClientConfig {
    /// Returns a warning that lists the ignored properties. Fails if one is unsafe to ignore.
    pub(super) fn check_ignored(&self) -> Result<Option<String>, ConfigError> {
        let mut ignored: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (key, (value, _)) in self
            .values
            .iter()
            .filter(|(_, (_, source))| *source != Source::Default)
        {
            let Some(definition) = definitions::find(key, self.kind.bit()) else {
                continue;
            };

            let text = value.to_string();
            match definition.effect {
                PropertyHandling::Refused(_)
                    if text
                        .split(',')
                        .all(|class| class.starts_with(MONITORING_PACKAGE)) =>
                {
                    ignored
                        .entry("this client reports no metrics")
                        .or_default()
                        .push(key);
                }
                PropertyHandling::Refused(reason) if !text.is_empty() => {
                    return Err(ConfigError::invalid(key, text, reason));
                }
                PropertyHandling::Ignored { harmless, reason }
                    if !harmless.contains(&text.as_str()) =>
                {
                    ignored.entry(reason).or_default().push(key);
                }
                PropertyHandling::Applied
                | PropertyHandling::Security
                | PropertyHandling::Ignored { .. }
                | PropertyHandling::Refused(_) => {}
            }
        }

        let ignored: Vec<String> = ignored
            .into_iter()
            .map(|(reason, keys)| format!("{} ({reason})", keys.join(", ")))
            .collect();
        Ok(
            (!ignored.is_empty())
                .then(|| format!("{IGNORED_KEYS_WARNING}: {}", ignored.join(", "))),
        )
    }

    /// Checks that no list from a user repeats an item or contains an empty one.
    pub(super) fn check_lists(&self) -> Result<(), ConfigError> {
        for (key, (value, source)) in &self.values {
            let Value::List(items) = value else { continue };
            if *source == Source::Default {
                continue;
            }
            if let Some(fault) = find_list_violation(items) {
                return Err(ConfigError::rule(
                    key,
                    format!("Configuration '{key}' values must not be {fault}."),
                ));
            }
        }
        Ok(())
    }

    /// Loads the TLS keys and SASL credentials that `security.protocol` requires.
    pub(super) fn load_credentials(
        &mut self,
        settings: &Settings,
        token_callback: Option<TokenCallback>,
    ) -> Result<(), ConfigError> {
        const KEY: &str = "security.protocol";
        let protocol = self
            .string(KEY)
            .and_then(SecurityProtocol::from_name)
            .unwrap_or(SecurityProtocol::Plaintext);
        let credentials = match token_callback {
            Some(callback) => Credentials::with_token_callback(protocol, settings, callback),
            None => Credentials::new(protocol, settings),
        };
        self.credentials = credentials.map_err(|error| ConfigError::rule(KEY, error.0))?;
        self.warnings.extend(
            self.credentials
                .tls()
                .into_iter()
                .flat_map(ClientTls::warnings),
        );
        Ok(())
    }

    pub(super) fn check_rules(&mut self) -> Result<(), ConfigError> {
        if self.is_set("reconnect.backoff.ms") && !self.is_set("reconnect.backoff.max.ms") {
            let backoff = self.long("reconnect.backoff.ms");
            self.put("reconnect.backoff.max.ms", Value::Integer(backoff));
        }
        match self.kind {
            ClientKind::Producer => self.check_producer(),
            ClientKind::Consumer => self.check_consumer(),
            ClientKind::Admin => self.check_admin(),
        }
    }

    /// Source: `KafkaAdminClient.configureDefaultApiTimeoutMs`.
    pub(super) fn check_admin(&mut self) -> Result<(), ConfigError> {
        let of_call = self.int("default.api.timeout.ms");
        let of_request = self.int("request.timeout.ms");
        if of_call < of_request {
            if self.is_set("default.api.timeout.ms") {
                let message = "The specified value of default.api.timeout.ms must be no smaller \
                               than the value of request.timeout.ms.";
                return Err(ConfigError::rule("default.api.timeout.ms", message));
            }
            self.put("default.api.timeout.ms", Value::Integer(of_request.into()));
        }
        Ok(())
    }

    /// Returns whether one of Java's properties makes a producer partition without regard to keys.
    pub(crate) fn ignores_keys(&self) -> bool {
        self.boolean("partitioner.ignore.keys") || self.string("partitioner.class").is_some()
    }

    /// Checks the producer's rules, and adjusts defaults that conflict with explicit settings.
    pub(super) fn check_producer(&mut self) -> Result<(), ConfigError> {
        if self.is_set("partitioner") && self.ignores_keys() {
            let warning =
                "partitioner has no effect with partitioner.class or partitioner.ignore.keys";
            self.warnings.push(warning.to_owned());
        }

        // Differs: Kafka 4.4 requires `client.rack` here, but older clients did not.
        if self.boolean("partitioner.rack.aware")
            && self.string("client.rack").is_none_or(str::is_empty)
        {
            self.warnings
                .push("partitioner.rack.aware has no effect without client.rack".to_owned());
        }

        if self.boolean("enable.idempotence") {
            let explicit = self.is_set("enable.idempotence");
            let in_flight = self.int("max.in.flight.requests.per.connection");

            let conflict = if self.int("retries") == 0 {
                Some((
                    "retries",
                    "Must set retries to non-zero when using the idempotent producer.",
                ))
            } else if !matches!(self.string("acks"), Some("all" | "-1")) {
                let message = "Must set acks to all in order to use the idempotent producer. \
                               Otherwise we cannot guarantee idempotence.";
                Some(("acks", message))
            } else {
                None
            };

            match conflict {
                Some((key, message)) if explicit => return Err(ConfigError::rule(key, message)),
                Some(_) => self.put("enable.idempotence", Value::Boolean(false)),
                None => {}
            }

            if in_flight > 5 {
                let key = "max.in.flight.requests.per.connection";
                let message = format!(
                    "To use the idempotent producer, {key} must be set to at most 5. Current value \
                     is {in_flight}."
                );
                return Err(ConfigError::rule(key, message));
            }
        }

        if self.is_set("transactional.id") && !self.boolean("enable.idempotence") {
            let message = "Cannot set a transactional.id without also enabling idempotence.";
            return Err(ConfigError::rule("transactional.id", message));
        }

        if self.boolean("transaction.two.phase.commit.enable")
            && self.is_set("transaction.timeout.ms")
        {
            let message = "Cannot set transaction.timeout.ms when \
                           transaction.two.phase.commit.enable is set to true. Transactions will \
                           not expire with two-phase commit enabled.";
            return Err(ConfigError::rule("transaction.timeout.ms", message));
        }

        let min_delivery_timeout = self
            .long("linger.ms")
            .saturating_add(self.long("request.timeout.ms"))
            .min(i64::from(i32::MAX));
        if self.long("delivery.timeout.ms") < min_delivery_timeout {
            if self.is_set("delivery.timeout.ms") {
                let message = "delivery.timeout.ms should be equal to or larger than linger.ms + \
                               request.timeout.ms";
                return Err(ConfigError::rule("delivery.timeout.ms", message));
            }
            self.put("delivery.timeout.ms", Value::Integer(min_delivery_timeout));
        }

        self.apply_message_timeout();
        match self.string("partitioner.class").map(str::to_owned) {
            None => Ok(()),
            Some(class) if class == ROUND_ROBIN_PARTITIONER => Ok(()),
            Some(class) => {
                let reason = format!(
                    "Class {class} could not be found; {ROUND_ROBIN_PARTITIONER} and the default \
                     are built in"
                );
                Err(ConfigError::invalid("partitioner.class", class, reason))
            }
        }
    }

    /// Applies librdkafka's name for `delivery.timeout.ms`. Under this name it may be shorter than
    /// the request timeout, covers the wait for metadata too, and is unlimited if it is 0.
    fn apply_message_timeout(&mut self) {
        if !self.is_set("message.timeout.ms") {
            return;
        }
        if self.is_set("delivery.timeout.ms") {
            let warning = "message.timeout.ms has no effect with delivery.timeout.ms";
            return self.warnings.push(warning.to_owned());
        }

        let timeout = match self.long("message.timeout.ms") {
            0 => i32::MAX.into(),
            timeout => timeout,
        };
        self.put("delivery.timeout.ms", Value::Integer(timeout));

        // A record must be sent before it expires.
        if self.long("linger.ms") >= timeout {
            self.put("linger.ms", Value::Integer(timeout / 2));
        }
        // In a transactional producer, `max.block.ms` also limits the calls about transactions.
        if !self.is_set("max.block.ms") && !self.is_set("transactional.id") {
            let limit = timeout.min(self.long("max.block.ms"));
            self.put("max.block.ms", Value::Integer(limit));
        }
    }

    /// Rejects the properties that do not apply to the group protocol in use.
    pub(super) fn check_consumer(&mut self) -> Result<(), ConfigError> {
        let (circumstance, inapplicable): (_, &[&str]) = match self.string("group.protocol") {
            _ if self.of_share_group => ("using a share group.", SHARE_GROUP_UNSUPPORTED),
            Some(protocol) if protocol.eq_ignore_ascii_case("consumer") => {
                ("group.protocol=CONSUMER", CONSUMER_UNSUPPORTED)
            }
            _ => ("group.protocol=CLASSIC", CLASSIC_UNSUPPORTED),
        };

        let unsupported: Vec<&str> = inapplicable
            .iter()
            .copied()
            .filter(|key| self.is_set(key))
            .collect();
        let advice = match unsupported.iter().any(|key| key.starts_with("share.")) {
            true => {
                "; it is a property of share consumers, whose configuration is built with \
                 of_share_group()"
            }
            false => "",
        };

        match unsupported.first() {
            Some(key) => Err(ConfigError::rule(
                key,
                format!(
                    "{} cannot be set when {circumstance}{advice}",
                    unsupported.join(", ")
                ),
            )),
            None => Ok(()),
        }
    }

    pub(super) fn bootstrap(&self) -> Result<Vec<BootstrapServer>, ConfigError> {
        let controllers = if self.kind == ClientKind::Admin {
            self.list("bootstrap.controllers")
        } else {
            &[]
        };

        let (key, servers) = match (self.list("bootstrap.servers"), controllers) {
            ([], []) => {
                return Err(ConfigError::Missing {
                    key: "bootstrap.servers".to_owned(),
                });
            }
            ([], controllers) => ("bootstrap.controllers", controllers),
            (servers, []) => ("bootstrap.servers", servers),
            (_, _) => {
                let message = "You cannot set both bootstrap.servers and bootstrap.controllers";
                return Err(ConfigError::rule("bootstrap.controllers", message));
            }
        };

        servers
            .iter()
            .map(|text| BootstrapServer::parse(key, text))
            .collect()
    }

    pub(crate) fn uses_controllers(&self) -> bool {
        self.kind == ClientKind::Admin && self.list("bootstrap.servers").is_empty()
    }
}
