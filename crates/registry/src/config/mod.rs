//! The registry's configuration, using Confluent's property names.

mod unused_keys;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use ottla_client_core::admin::NewTopic;
use ottla_client_core::{ClientConfig, ClientKind, GroupSettings};
use ottla_schema::compatibility::Level;
use ottla_security::http as http_client;
use ottla_security::tls::ClientTls;
use ottla_service::advertised::advertised_host;
use ottla_service::browsers::AllowedHosts;
use ottla_service::http_server;
use ottla_service::logins::Users;
use ottla_service::rest_config::access;
use ottla_service::rest_config::keys::Keys;
use ottla_service::rest_config::listeners::{self, Endpoint};
use ottla_wire::common::config_providers;

use crate::store::{SearchLimits, Settings};

pub(crate) const DEFAULT_PORT: u16 = 8081;
/// The environment variable from which Confluent's scripts read JVM options.
pub(crate) const JAVA_OPTIONS: &str = "SCHEMA_REGISTRY_OPTS";
pub(crate) const BOOTSTRAP_SERVERS: &str = "kafkastore.bootstrap.servers";

pub(crate) struct Config {
    pub(crate) listeners: Vec<Endpoint>,
    /// The index of the listener used for requests between instances.
    pub(crate) inter_instance: usize,
    pub(crate) host_name: String,
    pub(crate) host_port: Option<u16>,
    pub(crate) http: http_server::Options,
    pub(crate) forwarding: http_client::Limits,
    pub(crate) forwarding_tls: Option<Arc<ClientTls>>,
    pub(crate) client: ClientConfig,
    /// How long to wait for a broker at startup.
    pub(crate) init_timeout: Duration,
    pub(crate) topic: NewTopic,
    pub(crate) validates_topic: bool,
    pub(crate) write_timeout: Duration,
    pub(crate) group: GroupSettings,
    pub(crate) is_eligible: bool,
    pub(crate) is_sticky: bool,
    pub(crate) settings: Settings,
    pub(crate) warnings: Vec<String>,
}

impl Config {
    /// Parses the configuration. `is_deployed` (properties from a file or container) selects
    /// Confluent's defaults: listen on all addresses, and wait for the brokers. `users` are the
    /// accounts to use if the properties configure none.
    pub(crate) fn new(
        mut properties: BTreeMap<String, String>,
        is_deployed: bool,
        users: Option<Users>,
    ) -> anyhow::Result<Config> {
        let mut warnings = config_providers::resolve_strictly(&mut properties, |_| true)?;
        properties.retain(|key, _| !key.starts_with("config.providers"));

        let mut keys = Keys(properties);
        let host_port: Option<u16> = keys.number("host.port")?;
        let host = match listeners::default_port(&keys, DEFAULT_PORT) {
            _ if is_deployed => "0.0.0.0".to_owned(),
            Some(port) => listeners::default_host(
                "host.name",
                keys.0.get("host.name").map(String::as_str),
                host_port.is_none_or(|host_port| host_port == port),
            ),
            None => "localhost".to_owned(),
        };

        let listeners = listeners::read(&mut keys, &host, DEFAULT_PORT, &mut warnings)?;
        let inter_instance = inter_instance_listener(&mut keys, &listeners)?;
        let own = &listeners[inter_instance];

        let settings = settings(&mut keys)?;
        let group = GroupSettings::new(
            settings.group_id.clone(),
            keys.millis("kafkagroup.heartbeat.interval.ms", 1000)?,
            keys.millis("kafkagroup.session.timeout.ms", 10_000)?,
            keys.millis("kafkagroup.rebalance.timeout.ms", 300_000)?,
        );
        if group.heartbeat_interval >= group.session_timeout {
            bail!(
                "kafkagroup.heartbeat.interval.ms must be less than kafkagroup.session.timeout.ms"
            );
        }

        let legacy_eligibility = keys.boolean("master.eligibility")?;
        let host_name = keys.text("host.name").unwrap_or_else(|| {
            if own.is_on_all_addresses() {
                let servers = keys.0.get(BOOTSTRAP_SERVERS);
                advertised_host(
                    own.tls.is_some(),
                    servers.map_or("localhost:9092", String::as_str),
                )
            } else {
                own.host.clone()
            }
        });

        let names = listeners
            .iter()
            .map(|listener| listener.host.clone())
            .chain([host_name.clone()])
            .collect();

        let mut config = Config {
            host_name,
            host_port,
            http: http_config(&mut keys, users, names)?,
            forwarding: http_client::Limits {
                connect_timeout: keys.millis("leader.connect.timeout.ms", 3000)?,
                response_timeout: keys.millis("leader.read.timeout.ms", 60_000)?,
                ..Default::default()
            },
            forwarding_tls: own.client_tls()?,
            topic: NewTopic {
                name: keys
                    .text("kafkastore.topic")
                    .unwrap_or_else(|| "_schemas".to_owned()),
                replication_factor: Some(
                    keys.number("kafkastore.topic.replication.factor")?
                        .unwrap_or(3),
                ),
                configs: keys.take(&|key| key.strip_prefix("kafkastore.topic.config.")),
                ..Default::default()
            },
            validates_topic: !keys
                .boolean("kafkastore.topic.skip.validation")?
                .unwrap_or(false),
            // This outlasts the fencing of a lost broker that was also the active controller.
            write_timeout: keys.millis("kafkastore.timeout.ms", 20_000)?,
            is_eligible: keys
                .boolean("leader.eligibility")?
                .or(legacy_eligibility)
                .unwrap_or(true),
            is_sticky: keys.boolean("leader.election.sticky")?.unwrap_or(false),
            init_timeout: keys.millis(
                "kafkastore.init.timeout.ms",
                if is_deployed { 60_000 } else { 0 },
            )?,
            client: client_config(&mut keys)?,
            listeners,
            inter_instance,
            group,
            settings,
            warnings,
        };

        config.warnings.extend(
            config
                .client
                .warnings()
                .iter()
                .map(|warning| format!("kafkastore: {warning}")),
        );

        config.warnings.extend(unused_keys::check_unused(keys)?);
        Ok(config)
    }
}

/// Returns the index of the inter-instance listener: by default the last one without TLS.
fn inter_instance_listener(keys: &mut Keys, listeners: &[Endpoint]) -> anyhow::Result<usize> {
    let scheme = keys.renamed(
        "inter.instance.protocol",
        "schema.registry.inter.instance.protocol",
    );

    if let Some(name) = keys.text("inter.instance.listener.name") {
        let found = listeners
            .iter()
            .position(|listener| listener.name.eq_ignore_ascii_case(&name));
        return found.with_context(|| {
            format!("inter.instance.listener.name is {name:?}, but no listener has that name")
        });
    }

    let last_with_scheme = |scheme: &str| {
        listeners
            .iter()
            .rposition(|listener| listener.scheme().eq_ignore_ascii_case(scheme))
    };

    match scheme {
        Some(scheme) => last_with_scheme(&scheme).with_context(|| {
            format!("inter.instance.protocol is {scheme:?}, but no listener uses that protocol")
        }),
        None => Ok(last_with_scheme("http").unwrap_or(listeners.len() - 1)),
    }
}

/// Reads the HTTP server's options. `own` are the host names of this instance.
fn http_config(
    keys: &mut Keys,
    users: Option<Users>,
    own: Vec<String>,
) -> anyhow::Result<http_server::Options> {
    // Allow connections half of the file descriptors, since the registry opens few files.
    let mut limits = http_server::Limits::with_fd_fraction(2);
    limits.read_timeout = keys
        .number("idle.timeout.ms")?
        .map_or(limits.read_timeout, Duration::from_millis);

    if keys.boolean("size.limit.filter.enabled")? == Some(true) {
        limits.body_bytes = keys
            .number("size.limit.filter.max.request.body.size")?
            .unwrap_or(1 << 20);
        limits.all_bodies_bytes = limits.all_bodies_bytes.max(limits.body_bytes);
    }

    let name = "schema-registry";
    let names = AllowedHosts {
        own,
        key: "host.name",
        include_private: true,
        pages: None,
    };
    Ok(http_server::Options {
        name,
        names,
        logins: access::logins(keys, users, name, JAVA_OPTIONS)?,
        cors: access::cors(keys)?,
        limits,
    })
}

/// Builds the Kafka client config from the remaining `kafkastore.*` properties.
fn client_config(keys: &mut Keys) -> anyhow::Result<ClientConfig> {
    let protocol = keys
        .0
        .get("kafkastore.security.protocol")
        .map_or("PLAINTEXT", |protocol| protocol.trim())
        .to_owned();
    let servers = match keys.list(BOOTSTRAP_SERVERS) {
        Some(servers) => servers,
        None if keys.0.contains_key("kafkastore.connection.url") => {
            bail!("ZooKeeper is not supported; set {BOOTSTRAP_SERVERS}")
        }
        None => vec!["localhost:9092".to_owned()],
    };

    let addresses = servers
        .iter()
        .filter_map(|server| match server.split_once("://") {
            Some((scheme, address)) => scheme.eq_ignore_ascii_case(&protocol).then_some(address),
            None => Some(server.as_str()),
        });
    let addresses = addresses.collect::<Vec<_>>().join(",");

    if addresses.is_empty() {
        bail!(
            "{BOOTSTRAP_SERVERS} has no address for {protocol}; set kafkastore.security.protocol \
             to the protocol of its addresses"
        );
    }

    let non_client_prefixes = [
        "checkpoint.",
        "connection.url",
        "group.id",
        "init.",
        "update.handlers",
        "write.max.retries",
        "zk.",
    ];

    let properties = keys.take(&|key| {
        key.strip_prefix("kafkastore.")
            .filter(|key| !non_client_prefixes.iter().any(|own| key.starts_with(own)))
    });
    let builder = ClientConfig::builder(ClientKind::Admin)
        .file(properties)
        .flag("bootstrap.servers", addresses);
    builder.build().context("in the kafkastore.* properties")
}

fn settings(keys: &mut Keys) -> anyhow::Result<Settings> {
    let mut settings = Settings::default();
    if let Some(name) = keys.renamed("schema.compatibility.level", "avro.compatibility.level") {
        settings.default_level =
            Level::from_name(&name.to_ascii_uppercase()).with_context(|| {
                format!(
                    "schema.compatibility.level is {name:?}; it must be NONE, or BACKWARD, FORWARD \
                     or FULL with or without _TRANSITIVE"
                )
            })?;
    }

    for (key, setting) in [
        ("mode.mutability", &mut settings.mode_mutability),
        ("schema.validate.fields", &mut settings.validate_fields),
        (
            "schema.validate.new.schemas",
            &mut settings.validate_new_schemas,
        ),
        (
            "schema.reject.empty.subject",
            &mut settings.reject_empty_subject,
        ),
        (
            "schema.providers.reference.versions.strict",
            &mut settings.reference_versions_strict,
        ),
    ] {
        *setting = keys.boolean(key)?.unwrap_or(*setting);
    }

    for (name, SearchLimits { default, max }) in [
        ("schema", &mut settings.schema_search),
        ("subject", &mut settings.subject_search),
        ("subject.version", &mut settings.subject_version_search),
        ("context", &mut settings.context_search),
    ] {
        *default = keys
            .number(&format!("{name}.search.default.limit"))?
            .unwrap_or(*default);
        *max = keys
            .number(&format!("{name}.search.max.limit"))?
            .unwrap_or(*max);
    }

    settings.cache_size = keys
        .number("schema.cache.size")?
        .unwrap_or(settings.cache_size);
    settings.group_id = keys
        .text("schema.registry.group.id")
        .unwrap_or(settings.group_id);
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use ottla_wire::common::errors::one_line;
    use ottla_wire::common::properties;

    use super::*;

    fn config(text: &str, is_deployed: bool) -> Result<Config, String> {
        Config::new(
            properties::parse(text).expect("properties"),
            is_deployed,
            None,
        )
        .map_err(|error| one_line(&error))
    }

    #[test]
    fn only_a_deployed_instance_listens_on_all_addresses() {
        assert_eq!(
            config("", false).expect("valid").listeners[0].url(),
            "http://localhost:8081"
        );
        assert_eq!(
            config("port=9", true).expect("valid").listeners[0].url(),
            "http://0.0.0.0:9"
        );
    }

    #[test]
    fn keys_without_effect_share_one_warning() {
        let text = "debug=true\nkafkastore.bootstrap.servers=PLAINTEXT://a:1,SSL://a:2\nkafkastore.group.id=g\nenable.fips=false\n\
                    resource.extension.class=io.confluent.dekregistry.DekRegistryResourceExtension";
        let config = config(text, true).expect("valid");
        assert_eq!(
            config.warnings,
            [
                "these properties have no effect: debug, enable.fips, kafkastore.group.id, \
                 resource.extension.class"
            ]
        );
        assert_eq!(config.client.bootstrap_servers().len(), 1);
    }

    #[test]
    fn security_settings_are_applied_or_rejected() {
        for (text, named) in [
            (
                "resource.extension.class=com.example.Security",
                "resource.extension.class",
            ),
            ("metadata.encoder.secret=hunter2", "metadata.encoder.secret"),
            ("authentication.method=BEARER", "authentication.method"),
            (
                "authentication.method=BASIC",
                "authentication.password.file",
            ),
            ("authentication.roles=admin", "authentication.method=BASIC"),
            (
                "ssl.client.authentification=REQUIRED",
                "ssl.client.authentification",
            ),
            (
                "listener.name.other.ssl.client.auth=true",
                "listener.name.other",
            ),
            (
                "kafkastore.bootstrap.servers=SSL://a:1",
                "kafkastore.security.protocol",
            ),
            ("inter.instance.protocol=https", "inter.instance.protocol"),
            ("listeners=https://localhost:1", "ssl.keystore"),
        ] {
            let error = config(text, true).err().expect(text);
            assert!(
                error.contains(named) && !error.contains("hunter2"),
                "{text}: {error}"
            );
        }
    }
}
