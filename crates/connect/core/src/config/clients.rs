//! The properties of a connector's clients: our defaults, then the worker's `producer.`,
//! `consumer.` or `admin.` keys, then the connector's overrides.
//!
//! Source: `Worker.baseProducerConfigs` and its siblings, `ConnectorClientConfigOverridePolicy`.
//!
//! Differs: a producer or consumer without its own address or security settings inherits the
//! worker's TLS settings and credentials. In Java it would fail to connect.

use ottla_client_core::{ClientConfig, ClientKind, ConfigError};
use ottla_connect_api::{ConfigProblem, ConnectError, Properties, Result};

use super::worker::{WorkerConfig, is_security_key};
use crate::storage::LogClients;

const KINDS: [ClientKind; 3] = [
    ClientKind::Producer,
    ClientKind::Consumer,
    ClientKind::Admin,
];
const FOREVER_MS: &str = "2147483647";

pub fn client_config(kind: ClientKind, properties: &Properties) -> Result<ClientConfig> {
    build(kind, properties).map_err(ConnectError::config)
}

fn build(kind: ClientKind, properties: &Properties) -> Result<ClientConfig, ConfigError> {
    ClientConfig::builder(kind).file(properties.clone()).build()
}

fn client_kind_name(kind: ClientKind) -> &'static str {
    match kind {
        ClientKind::Producer => "producer",
        ClientKind::Consumer => "consumer",
        ClientKind::Admin => "admin",
    }
}

pub(super) fn is_override(key: &str) -> bool {
    KINDS.iter().any(|kind| {
        key.strip_prefix(client_kind_name(*kind))
            .is_some_and(|rest| rest.starts_with(".override."))
    })
}

#[derive(Clone, Copy)]
pub struct Clients<'a> {
    pub(super) worker: &'a WorkerConfig,
    pub(super) connector: &'a Properties,
}

impl Clients<'_> {
    /// Checks the worker's own and prefixed client properties, and returns warnings about them.
    pub fn check_worker(worker: &WorkerConfig) -> Result<Vec<String>> {
        let clients = Clients {
            worker,
            connector: &Properties::new(),
        };
        let mut warnings = Vec::new();

        for kind in KINDS {
            let context = |error| {
                ConnectError::config(format!(
                    "the properties of the {}: {error}",
                    client_kind_name(kind)
                ))
            };
            let config = build(
                kind,
                &clients.merge_properties(kind, "connector", Properties::new()),
            )
            .map_err(context)?;
            warnings.extend(
                config
                    .warnings()
                    .iter()
                    .map(|warning| format!("the {}: {warning}", client_kind_name(kind))),
            );
        }

        Ok(warnings)
    }

    /// Returns a client's properties. Fails if the connector has a forbidden override.
    pub fn properties(&self, kind: ClientKind, client_id: &str) -> Result<Properties> {
        let overrides = self.overrides(kind);
        match overrides
            .iter()
            .find_map(|(key, value)| self.override_denial_reason(key, value))
        {
            Some(reason) => Err(ConnectError::config(reason)),
            None => Ok(self.merge_properties(kind, client_id, overrides)),
        }
    }

    pub fn config(&self, kind: ClientKind, client_id: &str) -> Result<ClientConfig> {
        self.config_with(kind, &self.properties(kind, client_id)?)
    }

    /// Builds a client config from properties that the caller has extended.
    pub fn config_with(&self, kind: ClientKind, properties: &Properties) -> Result<ClientConfig> {
        let mut config = client_config(kind, properties)?;
        if kind == ClientKind::Producer && !config.boolean("enable.idempotence") {
            // Otherwise a retry could change the order of records.
            config = config
                .or_default("max.in.flight.requests.per.connection", "1")
                .map_err(ConnectError::config)?;
        }
        // Kafka's tasks wait for unreachable brokers. By default ours fail visibly and restart.
        Ok(if self.worker.like_kafka() {
            config.with_lazy_connect()
        } else {
            config
        })
    }

    /// Returns the clients for a source's own offsets topic, which is in the producer's cluster.
    /// Clients configured for another cluster get the producer's address and credentials.
    pub fn of_offsets(&self, client_id: &str) -> Result<LogClients> {
        let producer = self.properties(ClientKind::Producer, client_id)?;
        let beside_producer = |kind| {
            let mut properties = self.properties(kind, client_id)?;
            properties.remove("group.id");
            if properties.get("bootstrap.servers") != producer.get("bootstrap.servers") {
                properties = producer.clone();
                properties.retain(|key, _| {
                    key == "bootstrap.servers" || key == "client.id" || is_security_key(key)
                });
            }
            Result::<_>::Ok(properties)
        };
        Ok(LogClients {
            admin: beside_producer(ClientKind::Admin)?,
            consumer: beside_producer(ClientKind::Consumer)?,
            producer: Some(producer),
        })
    }

    pub fn group(&self) -> String {
        self.merge_properties(
            ClientKind::Consumer,
            "",
            self.overrides(ClientKind::Consumer),
        )
        .remove("group.id")
        .unwrap_or_default()
    }

    fn overrides(&self, kind: ClientKind) -> Properties {
        let prefix = format!("{}.override.", client_kind_name(kind));
        self.connector
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix(&prefix)?.to_owned(), value.clone())))
            .collect()
    }

    /// Returns one client's properties. A producer or consumer inherits the worker's security
    /// settings only if it is given no address or security setting of its own, and the worker is
    /// not set to behave like Kafka's.
    fn merge_properties(
        &self,
        kind: ClientKind,
        client_id: &str,
        overrides: Properties,
    ) -> Properties {
        let values = self.worker.values();
        let mut given = values.with_prefix(&format!("{}.", client_kind_name(kind)));

        // `admin.listeners` configures the REST server, not the admin client.
        given.retain(|key, _| !key.starts_with("listeners"));
        given.extend(overrides);

        let mut properties = self.worker.client_properties(kind);
        if kind != ClientKind::Admin {
            let inherits = !self.worker.like_kafka()
                && !given
                    .keys()
                    .any(|key| key == "bootstrap.servers" || is_security_key(key));
            properties
                .retain(|key, _| key == "bootstrap.servers" || (inherits && is_security_key(key)));
        }

        properties.insert("client.id".to_owned(), client_id.to_owned());
        properties.extend(
            self.defaults(kind, &given)
                .into_iter()
                .map(|(key, value)| (key.to_owned(), value)),
        );
        properties.extend(given);
        properties
    }

    fn defaults(&self, kind: ClientKind, given: &Properties) -> Vec<(&'static str, String)> {
        let like_kafka = self.worker.like_kafka();
        let mut defaults = Vec::new();
        let mut set = |key, value: &str| defaults.push((key, value.to_owned()));
        match kind {
            ClientKind::Producer => {
                set("delivery.timeout.ms", FOREVER_MS);
                if like_kafka {
                    set("max.block.ms", FOREVER_MS);
                } else {
                    set("batch.size", "65536");
                }
                // An idempotent producer allows at most 5 requests in flight.
                if given
                    .get("max.in.flight.requests.per.connection")
                    .and_then(|count| count.trim().parse::<i32>().ok())
                    > Some(5)
                {
                    set("enable.idempotence", "false");
                }
            }
            ClientKind::Consumer => {
                set(
                    "group.id",
                    &format!(
                        "connect-{}",
                        self.connector.get("name").map_or("", String::as_str)
                    ),
                );

                set("enable.auto.commit", "false");
                set("auto.offset.reset", "earliest");

                // After a crash, the new task waits this long for the partitions of the old one.
                if !like_kafka
                    && !["group.protocol", "heartbeat.interval.ms"]
                        .iter()
                        .any(|key| given.contains_key(*key))
                {
                    set("session.timeout.ms", "10000");
                }

                if !like_kafka
                    && self
                        .connector
                        .get("topics.regex")
                        .is_some_and(|regex| !regex.trim().is_empty())
                {
                    set("metadata.max.age.ms", "10000");
                }
            }
            ClientKind::Admin => {}
        }

        defaults
    }

    /// Returns why a connector may not override this client property, or `None` if it may.
    fn override_denial_reason(&self, key: &str, value: &str) -> Option<String> {
        let values = self.worker.values();
        let policy = values.string("connector.client.config.override.policy");
        let policy = policy
            .rsplit('.')
            .next()
            .unwrap_or(policy)
            .trim_end_matches("ConnectorClientConfigOverridePolicy");

        let is_allowed = match policy {
            "All" => true,
            "Principal" => {
                ["sasl.jaas.config", "sasl.mechanism", "security.protocol"].contains(&key)
            }
            "Allowlist" => values
                .list("connector.client.config.override.allowlist")
                .iter()
                .any(|allowed| allowed == key),
            _ => false,
        };

        let reason = match key {
            _ if !is_allowed => {
                return Some(format!(
                    "The '{policy}' policy does not allow '{key}' to be overridden in the \
                     connector configuration."
                ));
            }
            _ if key.ends_with(".command") => {
                "only the worker's properties may name a program to run"
            }
            _ if key.starts_with("config.providers") => {
                "only the worker's properties may say where secrets come from"
            }
            "enable.auto.commit" if !value.trim().eq_ignore_ascii_case("false") => {
                "a sink commits only what it has written"
            }
            "transactional.id" => "each task has an id of its own",
            _ => return None,
        };

        Some(format!("A connector cannot override {key}: {reason}."))
    }

    /// Validates the connector's client overrides.
    pub(super) fn problems(&self) -> Vec<ConfigProblem> {
        let mut problems = Vec::new();
        for kind in KINDS {
            let overrides = self.overrides(kind);
            let Some(first) = overrides.keys().next() else {
                continue;
            };

            let problem = |key: &str, message: String| {
                ConfigProblem::new(
                    format!("{}.override.{key}", client_kind_name(kind)),
                    message,
                )
            };
            let before = problems.len();

            for (key, value) in &overrides {
                problems.extend(
                    self.override_denial_reason(key, value)
                        .map(|reason| problem(key, reason)),
                );
            }

            if problems.len() == before
                && let Err(error) = build(
                    kind,
                    &self.merge_properties(kind, "connector", overrides.clone()),
                )
            {
                problems.push(problem(
                    if overrides.contains_key(error.key()) {
                        error.key()
                    } else {
                        first
                    },
                    error.to_string(),
                ));
            }
        }

        problems
    }
}

/// Returns whether a client property runs a command or configures a secret source.
pub(super) fn is_only_for_workers(key: &str) -> bool {
    key.ends_with(".command") || key.starts_with("config.providers")
}

/// Returns whether setting this property has no effect on a worker's client of this kind.
pub(super) fn is_ignored_property(kind: ClientKind, key: &str, value: &str) -> bool {
    // A worker chooses the offsets to commit, and sets `delivery.timeout.ms`, which overrides this.
    if ["enable.auto.offset.store", "message.timeout.ms"].contains(&key) {
        return true;
    }
    if ottla_client_core::properties(kind)
        .iter()
        .any(|(name, _)| *name == key)
    {
        return false;
    }
    // A dummy address, used only to validate the property.
    let config = ClientConfig::builder(kind)
        .flag("bootstrap.servers", "localhost:9092")
        .property(key, value)
        .build();
    config.is_ok_and(|config| !config.warnings().is_empty())
}
