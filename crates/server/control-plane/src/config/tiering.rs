//! Static tiered storage configs, for the remote store and the remote log metadata topic. Sources:
//! `RemoteLogManagerConfig`, `TopicBasedRemoteLogMetadataManagerConfig`.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client_core::conn::Credentials;
use ottla_log::settings;
use ottla_tiered_storage::RemoteStorage;

use super::{BrokerConfig, Properties, SecurityProtocol, with_prefix};

const TOPIC_BASED_RLMM_CLASS: &str =
    "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager";
const DEFAULT_MANAGER_PREFIX: &str = "rlmm.config.remote.log.metadata.";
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

        let manager = text(config, "remote.log.metadata.manager.class.name");
        if manager != TOPIC_BASED_RLMM_CLASS {
            return Err(format!(
                "remote.log.metadata.manager.class.name={manager}: ottla has only Kafka's \
                 default, which uses a topic"
            ));
        }

        let storage = remote_storage(config)?;

        let prefix = text(config, "remote.log.metadata.manager.impl.prefix");
        let prefix = format!("{prefix}remote.log.metadata.");
        let of_manager = with_prefix(&config.originals, &prefix);
        let client = metadata_client_config(config, &of_manager)
            .map_err(|reason| format!("{prefix}common.client.*: {reason}"))?;

        let mut warnings = storage.warnings().to_vec();
        for name in of_manager.keys().filter(|name| !is_manager_config(name)) {
            warnings.push(format!("unknown configuration '{prefix}{name}' is ignored"));
        }

        let number = |name: &str| {
            settings::named(&format!("{DEFAULT_MANAGER_PREFIX}{name}"))
                .read_as(&format!("{prefix}{name}"), &config.originals)
                .map(|value| value.as_i64())
                .map_err(|error| error.to_string())
        };

        // Differs: Kafka's defaults are 3 and 2, with which a smaller cluster never tiers.
        let default_replicas = config.offsets_topic_replication_factor.min(3);
        let replicas = number("topic.replication.factor")?.unwrap_or(default_replicas.into());
        let consume_wait_ms = number("consume.wait.ms")?.unwrap_or_default();

        Ok(Some(TieringConfig {
            storage,
            partitions: number("topic.num.partitions")?.unwrap_or_default() as i32,
            replication_factor: replicas as i16,
            min_isr: number("topic.min.isr")?.unwrap_or((replicas - 1).clamp(1, 2)),
            retention_ms: number("topic.retention.ms")?.unwrap_or_default(),
            consume_wait: Duration::from_millis(consume_wait_ms.unsigned_abs()),
            client,
            warnings,
        }))
    }
}

fn text<'a>(config: &'a BrokerConfig, name: &str) -> &'a str {
    config.value(name).as_str().unwrap_or_default().trim()
}

fn remote_storage(config: &BrokerConfig) -> Result<RemoteStorage, String> {
    let prefix = text(config, "remote.log.storage.manager.impl.prefix");
    let of_store = with_prefix(&config.originals, prefix);
    let class = match text(config, "remote.log.storage.manager.class.name") {
        "" if of_store.is_empty() => {
            return Err(format!(
                "remote.log.storage.system.enable=true needs a store; set \
                 {prefix}storage.url=s3://BUCKET/PREFIX"
            ));
        }
        "" => ottla_tiered_storage::AIVEN_CLASS,
        class => class,
    };

    let storage =
        RemoteStorage::from_config(class, &of_store).map_err(|error| error.to_string())?;
    let ttl_ms = config.value("remote.log.index.file.cache.ttl.ms").as_u64();
    storage.expire_indexes_after(ttl_ms.map(Duration::from_millis));
    Ok(storage)
}

/// Returns whether the metadata manager knows a setting, which is given without its prefix.
fn is_manager_config(name: &str) -> bool {
    let row = format!("{DEFAULT_MANAGER_PREFIX}{name}");

    // Kafka stops if the topic is not ready in time. ottla keeps serving and retrying.
    settings::named(&row).definition.name == row
        || name.starts_with("initialization.retry.")
        || CLIENT_CONFIG_PREFIXES
            .iter()
            .any(|client| name.starts_with(client))
}

fn metadata_client_config(
    config: &BrokerConfig,
    settings: &Properties,
) -> Result<Option<(String, Credentials)>, String> {
    let properties: Properties = CLIENT_CONFIG_PREFIXES
        .iter()
        .flat_map(|prefix| with_prefix(settings, prefix))
        .collect::<BTreeMap<_, _>>();

    let servers = properties
        .get("bootstrap.servers")
        .map_or("", String::as_str);
    let ports: Vec<u16> = servers
        .split(',')
        .filter_map(|server| server.rsplit(':').next()?.trim().parse::<u16>().ok())
        .collect();
    let by_port = config
        .advertised_listeners
        .iter()
        .chain(config.broker_listeners())
        .find(|endpoint| ports.contains(&endpoint.port));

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
pub(super) fn has_custom_prefix(properties: &Properties, name: &str) -> bool {
    let configs = [
        "remote.log.storage.manager.impl.prefix",
        "remote.log.metadata.manager.impl.prefix",
    ];
    configs
        .iter()
        .filter_map(|config| properties.get(*config))
        .any(|prefix| name.starts_with(prefix.trim()))
}
