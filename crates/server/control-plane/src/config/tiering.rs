//! Static tiered storage configs, for the remote store and the remote log metadata topic. Sources:
//! `RemoteLogManagerConfig`, `TopicBasedRemoteLogMetadataManagerConfig`.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::conn::Credentials;
use ottla_tiered_storage::RemoteStorage;
use ottla_wire::internal::Collect;

use super::{BrokerConfig, SecurityProtocol};

const TOPIC_BASED_RLMM_CLASS: &str =
    "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager";
/// The prefixes of Kafka's three clients, merged into one here. Later prefixes win.
const CLIENT_CONFIG_PREFIXES: [&str; 4] = ["common.client.", "admin.", "consumer.", "producer."];

pub struct TieringConfig {
    pub storage: RemoteStorage,
    pub partitions: i32,
    pub replication_factor: i16,
    pub min_isr: i64,
    pub retention_ms: i64,
    /// How long a writer waits to read its records back.
    pub consume_wait: Duration,
    /// The listener and credentials for `__remote_log_metadata`. `None` uses the inter-broker ones.
    pub client: Option<(String, Credentials)>,
    pub warnings: Vec<String>,
}

impl TieringConfig {
    /// Parses the config without network access. Returns `None` if tiered storage is disabled.
    pub fn of(config: &BrokerConfig) -> Result<Option<TieringConfig>, String> {
        if !config.is_remote_storage_enabled() || !config.is_broker() {
            return Ok(None);
        }

        let text = |name: &str| config.value(name).as_str().unwrap_or_default().trim();
        let keeper = text("remote.log.metadata.manager.class.name");
        if keeper != TOPIC_BASED_RLMM_CLASS {
            return Err(format!(
                "remote.log.metadata.manager.class.name={keeper}: ottla has only Kafka's default, \
                 which uses a topic"
            ));
        }

        let class = text("remote.log.storage.manager.class.name");
        let prefix = text("remote.log.storage.manager.impl.prefix");
        let of_store = configs_with_prefix(config.originals(), prefix);
        if class.is_empty() && of_store.is_empty() {
            return Err(format!(
                "remote.log.storage.system.enable=true needs a store; set \
                 {prefix}storage.url=s3://BUCKET/PREFIX"
            ));
        }

        let class = if class.is_empty() {
            ottla_tiered_storage::AIVEN_CLASS
        } else {
            class
        };
        let storage =
            RemoteStorage::from_config(class, &of_store).map_err(|error| error.to_string())?;
        storage.expire_indexes_after(
            u64::try_from(config.long("remote.log.index.file.cache.ttl.ms"))
                .ok()
                .map(Duration::from_millis),
        );

        let prefix = format!(
            "{}remote.log.metadata.",
            text("remote.log.metadata.manager.impl.prefix")
        );
        let mut settings = configs_with_prefix(config.originals(), &prefix);
        let client = metadata_client_config(config, &settings)
            .map_err(|reason| format!("{prefix}common.client.*: {reason}"))?;

        let mut number = |name: &str, default: i64, least: i64, most: i64| {
            let Some(text) = settings.remove(name) else {
                return Ok(default);
            };
            let number = text
                .trim()
                .parse::<i64>()
                .ok()
                .filter(|number| (least..=most).contains(number));
            number.ok_or_else(|| {
                format!("{prefix}{name}={text}: expected a whole number from {least} to {most}")
            })
        };

        // Differs: Kafka's defaults are 3 and 2, with which a smaller cluster never tiers.
        let replicas = number(
            "topic.replication.factor",
            config.offsets_topic_replication_factor.min(3).into(),
            1,
            i16::MAX.into(),
        )?;

        let mut tiering = TieringConfig {
            partitions: number("topic.num.partitions", 50, 1, i32::MAX.into())? as i32,
            replication_factor: replicas as i16,
            min_isr: number(
                "topic.min.isr",
                (replicas - 1).clamp(1, 2),
                1,
                i16::MAX.into(),
            )?,
            retention_ms: number("topic.retention.ms", -1, -1, i64::MAX)?,
            consume_wait: Duration::from_millis(
                number("consume.wait.ms", 120_000, 0, i64::MAX)?.unsigned_abs(),
            ),
            warnings: storage.warnings().to_vec(),
            client,
            storage,
        };

        // Kafka stops if the topic is not ready in time. ottla keeps serving and retrying.
        settings.retain(|name, _| {
            !name.starts_with("initialization.retry.")
                && !CLIENT_CONFIG_PREFIXES
                    .iter()
                    .any(|client| name.starts_with(client))
        });
        tiering.warnings.extend(
            settings
                .keys()
                .map(|name| format!("unknown configuration '{prefix}{name}' is ignored")),
        );
        Ok(Some(tiering))
    }
}

fn metadata_client_config(
    config: &BrokerConfig,
    settings: &BTreeMap<String, String>,
) -> Result<Option<(String, Credentials)>, String> {
    let properties: BTreeMap<String, String> = CLIENT_CONFIG_PREFIXES
        .iter()
        .flat_map(|prefix| configs_with_prefix(settings, prefix))
        .collect_map();
    let servers = properties.get("bootstrap.servers");
    let port_of = |server: &str| {
        server
            .rsplit(':')
            .next()
            .and_then(|port| port.trim().parse::<u16>().ok())
    };
    let mut endpoints = config
        .advertised_listeners
        .iter()
        .chain(config.broker_listeners());
    let by_port = endpoints.find(|it| {
        servers.is_some_and(|servers| {
            servers
                .split(',')
                .any(|server| port_of(server) == Some(it.port))
        })
    });

    let named = config
        .value("remote.log.metadata.manager.listener.name")
        .as_str()
        .map(|name| name.trim().to_uppercase());
    let listener = by_port
        .map(|endpoint| endpoint.listener.clone())
        .or(named)
        .unwrap_or_else(|| config.inter_broker_listener_name.clone());

    if config
        .broker_listeners()
        .all(|endpoint| endpoint.listener != listener)
    {
        return Err(format!(
            "remote.log.metadata.manager.listener.name={listener} is not a listener of this broker"
        ));
    }

    let protocol = config.security_protocol(&listener);
    let has_login = properties
        .keys()
        .any(|name| name.starts_with("sasl.") || name.starts_with("ssl."));
    if protocol == SecurityProtocol::Plaintext || !has_login {
        return Ok(None);
    }

    let credentials =
        Credentials::new(protocol, &properties.iter().collect()).map_err(|error| error.0)?;
    Ok(Some((listener, credentials)))
}

/// Returns whether `name` has the user-defined prefix of the remote storage or metadata manager.
pub(super) fn has_custom_prefix(properties: &BTreeMap<String, String>, name: &str) -> bool {
    let configs = [
        "remote.log.storage.manager.impl.prefix",
        "remote.log.metadata.manager.impl.prefix",
    ];
    configs
        .iter()
        .filter_map(|config| properties.get(*config))
        .any(|prefix| name.starts_with(prefix.trim()))
}

pub(super) fn is_secret(name: &str) -> bool {
    let ends = [
        ".secret.access.key",
        ".account.key",
        ".token",
        ".connection.string",
        ".json",
        ".password",
        ".jaas.config",
        ".keystore.key",
    ];
    (name.starts_with("rsm.config.") || name.starts_with("rlmm.config."))
        && ends.iter().any(|end| name.ends_with(end))
}

fn configs_with_prefix(
    settings: &BTreeMap<String, String>,
    prefix: &str,
) -> BTreeMap<String, String> {
    settings
        .iter()
        .filter_map(|(name, value)| Some((name.strip_prefix(prefix)?.to_owned(), value.clone())))
        .collect_map()
}
