//! The server config, with ksqlDB's keys. Unsupported keys are rejected by name, unless they are
//! stray environment variables.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::Uri;
use hyper::header::HeaderValue;
use ottla_security::text_file::read_properties_text;
use ottla_security::tls::ClientTls;
use ottla_service::browsers::AllowedHosts;
use ottla_service::http_server::{Limits, Options};
use ottla_service::logins::{Logins, Users};
use ottla_service::rest_config::keys::Keys;
use ottla_service::rest_config::listeners::{self, Endpoint};
use ottla_service::rest_config::{access, securing};
use ottla_service::variables;
use ottla_sql::{Properties, SYSTEM_TOPICS, default_properties};
use ottla_streams_core::StreamsPool;
use ottla_wire::common::pattern::Pattern;
use ottla_wire::common::{config_providers, escape, properties, suggest, topic_name};

use crate::budgets::Budgets;

pub const DEFAULT_PORT: u16 = 8088;
/// The prefix of the environment variables that set properties in a container.
pub const ENV_PREFIX: &str = "KSQL_";
/// The environment variable for JVM options in ksqlDB's scripts.
pub const JAVA_OPTIONS: &str = "KSQL_OPTS";

/// The server or session property that enables `${NAME}` variable substitution.
pub const SUBSTITUTION_KEY: &str = "ksql.variable.substitution.enable";

pub(crate) const STREAMS_PREFIX: &str = "ksql.streams.";
pub(crate) const REGISTRY: &str = "ksql.schema.registry.";
pub(crate) const REGISTRY_USER: &str = "ksql.schema.registry.basic.auth.user.info";
pub(crate) const CONNECT_URL: &str = "ksql.connect.url";
pub(crate) const CONNECT_USER: &str = "ksql.connect.basic.auth.user.info";
pub(crate) const PUSH_LIMIT: &str = "ksql.max.concurrent.push.queries";
pub(crate) const PULL_LIMIT: &str = "ksql.query.pull.max.concurrent.requests";

/// The properties of Streams that the server sets for each query.
const DERIVED_KEYS: [&str; 2] = ["application.id", "application.server"];

/// Common ksqlDB keys that have no effect here. They only cause a warning.
const IGNORED_KEYS: [&str; 12] = [
    "confluent.support.metrics.enable",
    "heap.opts",
    "jmx.opts",
    "ksql.heartbeat.enable",
    "ksql.lag.reporting.enable",
    "ksql.query.pull.metrics.enabled",
    "ksql.server.ui.enabled",
    "ksql.udf.collect.metrics",
    "ksql.udf.enable.security.manager",
    "ksql.udfs.enabled",
    "log4j.opts",
    "opts",
];

pub(crate) struct Config {
    pub(crate) service_id: String,
    /// The properties as given, for `SHOW PROPERTIES`.
    pub(crate) given: Properties,
    pub(crate) engine: Properties,
    /// The properties of Streams and its clients, without their prefix.
    pub(crate) streams: Properties,
    pub(crate) registry: Properties,
    pub(crate) connect: Option<ConnectConfig>,
    pub(crate) processing_log: ProcessingLogConfig,
    pub(crate) queries_file: Option<String>,
    pub(crate) command_replicas: i16,
    pub(crate) command_configs: Properties,
    pub(crate) command_timeout: Duration,
    pub(crate) insert_timeout: Duration,
    pub(crate) assert_timeout: Duration,
    pub(crate) forward_timeout: Duration,
    pub(crate) first_retry: Duration,
    pub(crate) longest_retry: Duration,
    pub(crate) kept_errors: usize,
    pub(crate) push_limit: usize,
    pub(crate) pull_limit: usize,
    pub(crate) budgets: Budgets,
    pub(crate) substitutes_variables: bool,
    pub(crate) denied_overrides: Vec<String>,
    hidden_topics: Vec<Pattern>,
}

pub(crate) struct ConnectConfig {
    /// The base URL, without a trailing slash.
    pub(crate) url: String,
    /// The server's configured credentials for Connect.
    pub(crate) authorization: Option<HeaderValue>,
    /// Whether to forward the caller's credentials when none are configured, like ksqlDB.
    pub(crate) forwards_credentials: bool,
    pub(crate) tls: Option<Arc<ClientTls>>,
    pub(crate) timeout: Duration,
}

pub(crate) struct ProcessingLogConfig {
    /// The processing log topic. If `None`, errors go only to the server log.
    pub(crate) topic: Option<String>,
    /// The partitions and replicas of the topic, if the server creates it.
    pub(crate) creation: Option<(i32, i16)>,
    /// The name of the processing log stream to auto-create for a new service.
    pub(crate) stream: Option<String>,
    pub(crate) includes_rows: bool,
}

pub(crate) struct ListenerConfig {
    pub(crate) listeners: Vec<Endpoint>,
    pub(crate) options: Options,
    pub(crate) advertised: Option<Uri>,
    pub(crate) host_name: Option<String>,
}

/// The security settings that a co-located server inherits from its node.
#[derive(Default)]
pub(crate) struct InheritedSecurity {
    /// The users who may log in, unless the properties configure others.
    pub(crate) users: Option<Users>,
    /// Topics of co-located services, which the server may access but its users must not.
    pub(crate) kept_topics: Vec<String>,
    /// Whether the Schema Registry credentials are the administrator's.
    pub(crate) has_registry_login: bool,
    /// Whether Connect is co-located, and so may receive the passwords of cluster users.
    pub(crate) has_own_connect: bool,
}

impl Config {
    pub(crate) fn read(
        mut given: Properties,
        inherited: &InheritedSecurity,
        warnings: &mut Vec<String>,
    ) -> anyhow::Result<(Config, ListenerConfig)> {
        let unresolved = given.clone();
        warnings.extend(config_providers::resolve_strictly(&mut given, |_| true)?);
        given.retain(|key, _| !key.starts_with("config.providers"));

        let keys = &mut Keys(given);
        if keys
            .0
            .get("ksql.readonly.topics")
            .is_some_and(|topics| topics.trim().is_empty())
        {
            bail!(
                "ksql.readonly.topics is empty, so statements could write to the system's topics; \
                 name a topic, or remove the key"
            );
        }

        let service_id = keys
            .0
            .get("ksql.service.id")
            .map_or("default_", |id| id.trim())
            .to_owned();
        topic_name::validate(&format!("{service_id}_command_topic"))
            .map_err(|problem| anyhow!("ksql.service.id: {problem}"))?;

        let shared_tls: Properties = keys
            .0
            .iter()
            .filter(|(key, _)| is_client_tls(key))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        let protocol = [
            &format!("{STREAMS_PREFIX}security.protocol"),
            "security.protocol",
        ]
        .iter()
        .find_map(|key| keys.0.get(*key));
        let brokers_have_tls =
            protocol.is_some_and(|protocol| protocol.to_ascii_uppercase().contains("SSL"));
        let ports = read_listeners(keys, inherited, brokers_have_tls, warnings)?;

        let hidden = keys
            .list("ksql.hidden.topics")
            .unwrap_or_else(|| SYSTEM_TOPICS.split(',').map(str::to_owned).collect());
        let mut config = Config {
            given: unresolved,
            registry: prefixed(REGISTRY, keys.take(&|key| key.strip_prefix(REGISTRY))),
            connect: read_connect_config(
                keys,
                inherited.has_own_connect
                    || !ports
                        .options
                        .logins
                        .as_ref()
                        .is_some_and(Logins::uses_cluster_users),
            )?,
            processing_log: processing_log(keys, &service_id)?,
            queries_file: keys.text("ksql.queries.file"),
            command_replicas: keys.number("ksql.internal.topic.replicas")?.unwrap_or(3),
            command_configs: keys.take(&|key| {
                key.strip_prefix("ksql.internal.topic.")
                    .filter(|key| *key == "min.insync.replicas")
            }),
            command_timeout: keys.millis("ksql.server.command.response.timeout.ms", 15_000)?,
            insert_timeout: keys.millis("ksql.insert.into.values.timeout.ms", 10_000)?,
            assert_timeout: keys.millis("ksql.assert.topic.default.timeout.ms", 1_000)?,
            forward_timeout: keys.millis("ksql.query.pull.forwarding.timeout.ms", 20_000)?,
            first_retry: keys.millis("ksql.query.retry.backoff.initial.ms", 1_000)?,
            longest_retry: keys.millis("ksql.query.retry.backoff.max.ms", 60_000)?,
            kept_errors: keys
                .number("ksql.query.error.max.queue.size")?
                .unwrap_or(10),
            push_limit: keys.number(PUSH_LIMIT)?.unwrap_or(100),
            pull_limit: keys.number(PULL_LIMIT)?.unwrap_or(256),
            budgets: Budgets::read(keys)?,
            substitutes_variables: keys.boolean(SUBSTITUTION_KEY)?.unwrap_or(true),
            denied_overrides: keys
                .list("ksql.properties.overrides.denylist")
                .unwrap_or_default(),
            hidden_topics: hidden
                .iter()
                .map(|pattern| Pattern::whole(pattern))
                .collect::<Result<_, _>>()
                .context("ksql.hidden.topics")?,
            engine: keys.take(&|key| is_engine_key(key).then_some(key)),
            streams: if brokers_have_tls {
                shared_tls
            } else {
                Properties::new()
            },
            service_id,
        };

        let ignored = keys.take(&|key| IGNORED_KEYS.contains(&key).then_some(key));
        if !ignored.is_empty() {
            warnings.push(format!(
                "these properties have no effect: {}",
                ignored.into_keys().collect::<Vec<_>>().join(", ")
            ));
        }

        for key in stray_variables(&config.given, keys) {
            keys.0.remove(&key);
            // The value may be a client's password, which `SHOW PROPERTIES` must not have.
            config.given.remove(&key);
            warnings.push(format!(
                "{ENV_PREFIX}{} has no effect, because the server has no such property",
                escape::line(&key.to_ascii_uppercase().replace('.', "_"))
            ));
        }

        let prefixed_streams = keys.take(&|key| key.strip_prefix(STREAMS_PREFIX));
        config.streams.extend(
            keys.take(&|key| (!key.starts_with("ksql.")).then_some(key))
                .into_iter()
                .chain(prefixed_streams),
        );
        config.streams.retain(|_, value| !value.trim().is_empty());
        config
            .streams
            .entry("bootstrap.servers".to_owned())
            .or_insert_with(|| "localhost:9092".to_owned());

        if let Some(key) = DERIVED_KEYS
            .iter()
            .find(|key| config.streams.contains_key(**key))
        {
            bail!(
                "{key} is not supported: the server derives it from ksql.service.id and \
                 ksql.advertised.listener"
            );
        }

        // Reading a key removes it, so any that remains is unknown.
        if let Some((key, _)) = keys.0.iter().find(|(_, value)| !value.trim().is_empty()) {
            let hint =
                suggest::closest(key, default_properties().into_iter().map(|(name, _)| name));
            bail!(
                "{} is not supported; {}",
                escape::line(key),
                hint.map_or("remove it".to_owned(), |near| format!(
                    "did you mean {near}?"
                ))
            );
        }

        config
            .engine
            .extend(prefixed(STREAMS_PREFIX, config.streams.clone()));
        Ok((config, ports))
    }

    pub(crate) fn command_topic(&self) -> String {
        format!("_confluent-ksql-{}_command_topic", self.service_id)
    }

    /// The name prefix of the groups and internal topics of persistent queries.
    pub(crate) fn query_prefix(&self) -> String {
        let kind = self
            .engine
            .get("ksql.persistent.prefix")
            .map_or("query_", |prefix| prefix.trim());
        format!("_confluent-ksql-{}{kind}", self.service_id)
    }

    pub(crate) fn is_hidden_topic(&self, topic: &str) -> bool {
        self.hidden_topics
            .iter()
            .any(|pattern| pattern.is_match(topic).unwrap_or(false))
    }
}

pub(crate) fn prefixed(prefix: &str, properties: Properties) -> Properties {
    properties
        .into_iter()
        .map(|(key, value)| (format!("{prefix}{key}"), value))
        .collect()
}

/// Returns the `unread` keys that come from environment variables and that Streams lacks too. Such
/// a variable may be meant for another program, as `KSQL_URL` is. Security keys are left to be
/// rejected, because the server must not start without a protection that was asked for.
fn stray_variables(given: &Properties, unread: &Keys) -> Vec<String> {
    let is_unsupported = |key: &str, value: &str| {
        let name = key.strip_prefix(STREAMS_PREFIX).unwrap_or(key);
        let property = Properties::from([(name.to_owned(), value.to_owned())]);
        // Streams says "NAME is not …" about a name, and "NAME must be …" about a value.
        let about_name = format!("{} is not ", escape::line(name));
        DERIVED_KEYS.contains(&name)
            || StreamsPool::check(&property)
                .is_err_and(|error| error.to_string().contains(&about_name))
    };

    let mut variables = variables::properties(ENV_PREFIX);
    variables.retain(|key, value| {
        unread.0.contains_key(key)
            && given.get(key) == Some(&*value)
            && !securing::is_security_key(key)
            && is_unsupported(key, value)
    });
    variables.into_keys().collect()
}

fn is_engine_key(key: &str) -> bool {
    key.starts_with("ksql.functions.") || default_properties().iter().any(|(name, _)| *name == key)
}

/// Whether `key` is a TLS setting shared by the listeners and Kafka clients, like in ksqlDB.
fn is_client_tls(key: &str) -> bool {
    key.starts_with("ssl.") && !key.starts_with("ssl.client.auth")
}

fn read_listeners(
    keys: &mut Keys,
    inherited: &InheritedSecurity,
    brokers_have_tls: bool,
    warnings: &mut Vec<String>,
) -> anyhow::Result<ListenerConfig> {
    // Without an HTTPS listener, the client TLS keys are meant only for the brokers.
    if brokers_have_tls
        && !keys
            .0
            .get("listeners")
            .is_some_and(|urls| urls.to_ascii_lowercase().contains("https:"))
    {
        keys.0.retain(|key, _| !is_client_tls(key));
    }

    const ADVERTISED: &str = "ksql.advertised.listener";

    let advertised = keys.text(ADVERTISED).map(|text| {
        let is_valid = |url: &Uri| {
            matches!(url.scheme_str(), Some("http" | "https"))
                && url.port_u16().is_some()
                && !text.contains('@')
        };
        text.parse().ok().filter(is_valid).with_context(|| {
            format!("{ADVERTISED} must be a URL such as http://sql-1:{DEFAULT_PORT}")
        })
    });

    let mut limits = Limits::with_fd_fraction(4);
    limits.read_timeout = keys
        .number("ksql.idle.connection.timeout.seconds")?
        .map_or(limits.read_timeout, Duration::from_secs);

    let mut logins = access::logins(keys, inherited.users.clone(), "ksql", JAVA_OPTIONS)?;
    if let Some(logins) = logins
        .as_mut()
        .filter(|logins| !logins.uses_cluster_users())
    {
        logins.kept_topics = inherited.kept_topics.as_slice().into();
    }

    let advertised: Option<Uri> = advertised.transpose()?;
    let host = advertised
        .as_ref()
        .zip(listeners::default_port(keys, DEFAULT_PORT))
        .map(|(url, port)| {
            listeners::default_host(
                ADVERTISED,
                url.host(),
                url.scheme_str() == Some("http") && url.port_u16() == Some(port),
            )
        });

    Ok(ListenerConfig {
        listeners: listeners::read(
            keys,
            host.as_deref().unwrap_or("localhost"),
            DEFAULT_PORT,
            warnings,
        )?,
        options: Options {
            name: "sql",
            names: AllowedHosts {
                key: "host.name",
                ..AllowedHosts::default()
            },
            logins,
            cors: access::cors(keys)?,
            limits,
        },
        advertised,
        host_name: keys.text("host.name"),
    })
}

fn read_connect_config(
    keys: &mut Keys,
    forwards_credentials: bool,
) -> anyhow::Result<Option<ConnectConfig>> {
    const SOURCE: &str = "ksql.connect.basic.auth.credentials.source";
    const FILE: &str = "ksql.connect.basic.auth.credentials.file";

    // An empty value turns Connect off. Only an absent key gets the default.
    let url = if keys.0.contains_key(CONNECT_URL) {
        keys.text(CONNECT_URL)
    } else {
        Some("http://localhost:8083".to_owned())
    };

    let user = match keys
        .text(SOURCE)
        .map(|source| source.to_ascii_uppercase())
        .as_deref()
    {
        None | Some("NONE") => keys.text(CONNECT_USER),
        Some("FILE") => {
            let file = keys
                .text(FILE)
                .with_context(|| format!("{SOURCE} is FILE, but {FILE} is not set"))?;
            let entries = properties::parse(
                &read_properties_text(Path::new(&file)).map_err(anyhow::Error::msg)?,
            )?;
            let both = entries.get("username").zip(entries.get("password"));
            Some(
                both.map(|(user, password)| format!("{user}:{password}"))
                    .with_context(|| format!("{file} needs username and password"))?,
            )
        }
        Some(other) => bail!("{SOURCE} must be NONE or FILE, not {other:?}"),
    };

    let tls = keys.take(&|key| {
        key.strip_prefix("ksql.connect.")
            .filter(|key| key.starts_with("ssl."))
    });
    let tls = (!tls.is_empty())
        .then(|| ClientTls::new(&tls.into_iter().collect()))
        .transpose()
        .context("in ksql.connect.ssl.*")?;
    let timeout = keys.millis("ksql.connect.request.timeout.ms", 30_000)?;

    let Some(url) = url else { return Ok(None) };
    if url.contains('@')
        || !url
            .parse()
            .is_ok_and(|url: Uri| matches!(url.scheme_str(), Some("http" | "https")))
    {
        bail!(
            "{CONNECT_URL} must be a URL such as http://localhost:8083; a login belongs in \
             {CONNECT_USER}"
        );
    }

    let authorization = user
        .map(|user| HeaderValue::try_from(format!("Basic {}", STANDARD.encode(user))))
        .transpose()?;
    Ok(Some(ConnectConfig {
        url: url.trim_end_matches('/').to_owned(),
        authorization,
        forwards_credentials,
        tls: tls.map(Arc::new),
        timeout,
    }))
}

fn processing_log(keys: &mut Keys, service_id: &str) -> anyhow::Result<ProcessingLogConfig> {
    let key = |name: &str| format!("ksql.logging.processing.{name}");
    let partitions_and_replicas = (
        keys.number(&key("topic.partitions"))?.unwrap_or(1),
        keys.number(&key("topic.replication.factor"))?.unwrap_or(3),
    );
    let creation = keys
        .boolean(&key("topic.auto.create"))?
        .unwrap_or(false)
        .then_some(partitions_and_replicas);
    let stream = keys
        .text(&key("stream.name"))
        .unwrap_or_else(|| "KSQL_PROCESSING_LOG".to_owned());
    let stream = keys
        .boolean(&key("stream.auto.create"))?
        .unwrap_or(false)
        .then_some(stream);
    let default_topic = (creation.is_some() || stream.is_some())
        .then(|| format!("{service_id}ksql_processing_log"));
    let topic = keys.text(&key("topic.name")).or(default_topic);
    Ok(ProcessingLogConfig {
        topic,
        creation,
        stream,
        includes_rows: keys.boolean(&key("rows.include"))?.unwrap_or(false),
    })
}

#[cfg(test)]
mod tests {
    use ottla_wire::common::errors::one_line;

    use super::*;

    fn read(text: &str) -> Result<(Config, ListenerConfig), String> {
        Config::read(
            properties::parse(text).unwrap(),
            &InheritedSecurity::default(),
            &mut Vec::new(),
        )
        .map_err(|error| one_line(&error))
    }

    #[test]
    fn server_listens_on_localhost_by_default() {
        assert_eq!(
            read("").unwrap().1.listeners[0].url(),
            "http://localhost:8088"
        );
    }

    #[test]
    fn streams_prefix_takes_precedence_and_tls_applies_to_broker_clients() {
        let (config, _) = read("security.protocol=SSL\nssl.truststore.location=a\nlinger.ms=1\nksql.streams.linger.ms=2").unwrap();
        assert_eq!(
            (
                &*config.streams["linger.ms"],
                &*config.streams["ssl.truststore.location"]
            ),
            ("2", "a")
        );
    }

    #[test]
    fn unsupported_keys_are_rejected_by_name() {
        for (text, named) in [
            ("ksql.extension.dir=/a", "ksql.extension.dir"),
            ("ksql.service.ID=a", "did you mean ksql.service.id?"),
            ("ksql.service.id=a b", "ksql.service.id"),
            ("ksql.advertised.listener=a:1", "ksql.advertised.listener"),
            ("ksql.connect.url=http://ann:hunter2@a:1", CONNECT_USER),
            (
                "authentication.method=BASIC",
                "authentication.password.file",
            ),
        ] {
            let error = read(text).err().expect(text);
            assert!(
                error.contains(named) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
