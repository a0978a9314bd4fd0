//! The configs of a node: [`BrokerConfig`] contains its properties, and [`DynamicConfig`] the
//! current configs, which also have the changes from the metadata log. Other files here parse and
//! check the configs, and describe them to clients.
//!
//! Every setting is defined in the table in `crates/server/config/src/broker.rs`.
//!
//! Invariant: a `BrokerConfig` never changes; a change creates a new one. Sources: `KafkaConfig`,
//! `AbstractKafkaConfig`, `DynamicBrokerConfig`.

mod authorizer;
mod backup;
pub mod balancer;
pub mod describe;
mod dynamic;
pub mod endpoint;
mod fallbacks;
mod group_bounds;
mod listeners;
mod log_config;
mod metrics;
pub mod overrides;
mod parse;
mod prefixes;
pub mod references;
mod schema;
pub mod schema_validation;
mod stored_warnings;
mod structured;
pub mod tiering;
mod validate;
mod warnings;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_controller::topic_policy::TopicPolicy;
use ottla_log::metadata::config::rules::Properties;
use ottla_log::metadata::config::{self, ConfigValue, ConfigValues};
use ottla_log::settings::TypedValues;
use ottla_log::storage::config::LogConfig;
use ottla_security::acl::Authorizer;
use ottla_security::settings::Settings;

pub(crate) use backup::BackupConfig;
pub use describe::describe;
pub use dynamic::DynamicConfig;
pub(crate) use dynamic::{Reconfigurable, is_reconfigurable};
pub use endpoint::{Endpoint, SecurityProtocol};
pub use listeners::connections_max_idle;
pub use metrics::{MetricsConfig, split_scheme};
pub use schema::NodeConfigSchema;
pub use structured::connection_overrides;

/// The ottla-only config that enables the metrics endpoint, as `[https://]HOST:PORT`. Kafka treats
/// it as a plug-in config.
pub const METRICS_LISTENER: &str = "metrics.listener";
/// The services that `ottla serve` runs beside the node, in the syntax of `--with`. Not in Kafka.
pub const SERVICES: &str = "ottla.services";
/// Whether the controller connects to brokers to detect crashes early. Not in Kafka.
pub const DEATH_WATCH_ENABLE: &str = "controller.death.watch.enable";
/// How long an empty voter waits for the others before it starts a new cluster. Not in Kafka.
pub(crate) const BOOTSTRAP_TIMEOUT: &str = "controller.quorum.bootstrap.timeout.ms";
/// The timeout for a new client's first message on a secured listener. Not in Kafka.
pub(crate) const FIRST_MESSAGE_TIMEOUT: &str = "connection.first.message.timeout.ms";
const FETCHERS: &str = "num.replica.fetchers";

/// The role of a node in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessRole {
    Broker,
    Controller,
}

/// The replication configs that a single-node cluster sets to 1.
pub const SINGLE_NODE_REPLICA_CONFIGS: [&str; 5] = [
    "offsets.topic.replication.factor",
    "share.coordinator.state.topic.min.isr",
    "share.coordinator.state.topic.replication.factor",
    "transaction.state.log.min.isr",
    "transaction.state.log.replication.factor",
];

/// The configs of a node, parsed and checked.
///
/// The configs that the node reads often are fields. [`BrokerConfig::value`] and the methods for
/// single types find every other config by its name. Times have the unit with which the config's
/// name ends, and sizes are in bytes.
#[derive(Clone, Debug)]
pub struct BrokerConfig {
    /// `node.id`, which is never negative.
    pub node_id: i32,
    pub process_roles: Vec<ProcessRole>,
    pub broker_rack: Option<String>,
    /// All listeners of the node, including those for controllers.
    pub listeners: Vec<Endpoint>,
    /// The endpoints advertised to clients, excluding controller listeners. The host is never empty
    /// or 0.0.0.0, unless `advertised.listeners` is not set and `listeners` has such a host.
    pub advertised_listeners: Vec<Endpoint>,
    /// The advertised controller endpoints, if configured.
    pub advertised_controller_listeners: Vec<Endpoint>,
    pub controller_listener_names: Vec<String>,
    pub inter_broker_listener_name: String,
    /// The log directories. Never empty.
    pub log_dirs: Vec<PathBuf>,
    pub metadata_log_dir: PathBuf,

    pub socket_request_max_bytes: i32,
    pub socket_send_buffer_bytes: i32,
    pub socket_receive_buffer_bytes: i32,
    pub socket_listen_backlog_size: i32,
    pub max_connections: i32,
    pub max_connections_per_ip: i32,
    pub connections_max_idle_ms: i64,
    pub queued_max_request_bytes: i64,
    pub request_timeout_ms: i32,

    pub message_max_bytes: i32,
    pub fetch_max_bytes: i32,
    pub max_incremental_fetch_session_cache_slots: i32,
    pub max_request_partition_size_limit: i32,
    pub auto_create_topics_enable: bool,
    pub delete_topic_enable: bool,
    pub num_partitions: i32,
    pub default_replication_factor: i32,
    pub min_insync_replicas: i32,

    pub replica_lag_time_max_ms: i64,
    pub replica_high_watermark_checkpoint_interval_ms: i64,
    pub broker_heartbeat_interval_ms: i32,
    pub broker_session_timeout_ms: i32,

    pub log_retention_check_interval_ms: i64,
    pub log_flush_scheduler_interval_ms: i64,
    pub log_flush_offset_checkpoint_interval_ms: i32,
    pub log_flush_start_offset_checkpoint_interval_ms: i32,
    pub log_initial_task_delay_ms: i64,
    pub num_recovery_threads_per_data_dir: i32,
    pub log_cleaner_enable: bool,
    pub log_cleaner_threads: i32,
    pub log_cleaner_backoff_ms: i64,
    pub log_cleaner_dedupe_buffer_size: i64,
    pub producer_id_expiration_ms: i32,
    pub producer_id_expiration_check_interval_ms: i32,
    pub transaction_max_timeout_ms: i32,
    pub transactional_id_expiration_ms: i32,

    pub offsets_topic_num_partitions: i32,
    pub offsets_topic_replication_factor: i16,
    pub offsets_topic_segment_bytes: i32,
    pub offsets_topic_compression_codec: i32,
    pub offsets_load_buffer_size: i32,
    pub offsets_retention_minutes: i32,
    pub offsets_retention_check_interval_ms: i64,
    pub offsets_commit_timeout_ms: i32,
    pub group_min_session_timeout_ms: i32,
    pub group_max_session_timeout_ms: i32,
    pub group_initial_rebalance_delay_ms: i32,
    pub group_max_size: i32,

    pub transaction_state_log_num_partitions: i32,
    pub transaction_state_log_replication_factor: i16,
    pub transaction_state_log_min_isr: i32,
    pub transaction_state_log_segment_bytes: i32,

    pub metadata_log_segment_bytes: i32,
    pub metadata_log_segment_ms: i64,
    pub metadata_max_retention_bytes: i64,
    pub metadata_max_retention_ms: i64,
    pub metadata_max_idle_interval_ms: i32,
    pub metadata_log_max_record_bytes_between_snapshots: i64,
    pub metadata_log_max_snapshot_interval_ms: i64,

    /// The configs that were set, by name: those of the properties file and those that the node has
    /// added (see [`BrokerConfig::from_properties`]).
    originals: Properties,
    /// The unresolved provider references in `originals` that may yield renewed certificates.
    references: Properties,
    /// Whether `process.roles` was set explicitly.
    roles_are_given: bool,
    protocols: listeners::Protocols,
    /// The number of CPU cores that this process may use.
    cores: usize,
    values: ConfigValues,
    /// The default topic config values. The next field holds them as a log config.
    topic_values: ConfigValues,
    log_defaults: Arc<LogConfig>,
    is_ephemeral: bool,
    warnings: Vec<String>,
    /// The initial authorizer, with no ACLs loaded.
    pub authorizer: Option<Authorizer>,
    pub topic_policy: Arc<TopicPolicy>,
}

impl BrokerConfig {
    /// Returns warnings for the log about settings that have no effect, one for each kind.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Returns the configs that were set, by name.
    pub fn originals(&self) -> &BTreeMap<String, String> {
        &self.originals
    }

    /// Returns the configs that were set, in the form that TLS, SASL and the authorizer read.
    pub fn settings(&self) -> Settings {
        self.originals
            .iter()
            .collect::<Settings>()
            .with_references(self.references.clone())
    }

    /// Returns the names of the configs whose values differ in `other`.
    pub fn differences<'a>(&'a self, other: &'a BrokerConfig) -> impl Iterator<Item = &'a String> {
        self.originals
            .keys()
            .chain(other.originals.keys())
            .filter(|name| self.originals.get(*name) != other.originals.get(*name))
    }

    /// Returns the security protocol of a local or remote listener.
    pub fn security_protocol(&self, listener: &str) -> SecurityProtocol {
        self.protocols
            .get(&listener.to_uppercase())
            .copied()
            .unwrap_or(SecurityProtocol::Plaintext)
    }

    pub fn has_secured_listener(&self) -> bool {
        self.listeners
            .iter()
            .any(|endpoint| endpoint.security_protocol != SecurityProtocol::Plaintext)
    }

    /// Returns whether `process.roles` was set explicitly.
    pub fn roles_are_given(&self) -> bool {
        self.roles_are_given
    }

    /// Returns the value of every defined config, by name.
    pub fn values(&self) -> &ConfigValues {
        &self.values
    }

    /// Returns the value of a config, or null if the config does not exist.
    pub fn value(&self, name: &str) -> &ConfigValue {
        self.values.value(name)
    }

    /// Returns the value of a config that has an integer type, or 0 if it is null.
    pub fn long(&self, name: &str) -> i64 {
        self.values.long(name)
    }

    /// Returns whether a log directory is cordoned (accepts no new replicas).
    pub fn is_cordoned(&self, log_dir: &Path) -> bool {
        let cordoned = self.values.list("cordoned.log.dirs");
        cordoned
            .iter()
            .any(|dir| dir == "*" || Path::new(dir) == log_dir)
    }

    /// Returns whether the node is a broker.
    pub fn is_broker(&self) -> bool {
        self.process_roles.contains(&ProcessRole::Broker)
    }

    /// Returns whether the node is a controller.
    pub fn is_controller(&self) -> bool {
        self.process_roles.contains(&ProcessRole::Controller)
    }

    /// Returns `remote.log.storage.system.enable`.
    pub fn is_remote_storage_enabled(&self) -> bool {
        self.values.boolean("remote.log.storage.system.enable")
    }

    pub fn has_death_watch(&self) -> bool {
        self.values.boolean(DEATH_WATCH_ENABLE)
    }

    pub fn trusts_compressed_batches(&self) -> bool {
        self.values.boolean("log.trust.compressed.batches")
    }

    /// Returns `log.dir.hang.timeout.ms`, or `u64::MAX` for no limit.
    pub fn hang_timeout_ms(&self) -> u64 {
        match self.value("log.dir.hang.timeout.ms") {
            ConfigValue::Long(i64::MAX) => u64::MAX,
            timeout_ms => timeout_ms.as_u64().unwrap_or(u64::MAX),
        }
    }

    /// Returns `controller.quorum.bootstrap.timeout.ms` if it is set, with `u64::MAX` for no limit.
    pub fn bootstrap_timeout_ms(&self) -> Option<u64> {
        let timeout_ms = self.value(BOOTSTRAP_TIMEOUT).as_i64()?;
        Some(timeout_ms.try_into().unwrap_or(u64::MAX))
    }

    /// Returns the effective `num.replica.fetchers`.
    pub fn fetcher_count(&self) -> i64 {
        if self.originals.contains_key(FETCHERS) {
            self.long(FETCHERS)
        } else {
            self.default_fetcher_count()
        }
    }

    /// Returns the effective value of a setting that is a number of threads or fetchers.
    fn thread_count(&self, name: &str) -> i64 {
        match name {
            FETCHERS => self.fetcher_count(),
            _ => self.long(name),
        }
    }

    /// Returns one fetcher for every four cores, but only a few, because each takes a fetch session
    /// on its leader and memory for a response.
    ///
    /// Differs: Kafka's default is 1. A fetcher uses at most one core, so that would limit a large
    /// broker.
    fn default_fetcher_count(&self) -> i64 {
        (self.cores / 4).clamp(1, 4) as i64
    }

    /// Returns the names of the node's listeners and of the controllers', possibly twice.
    fn listener_names(&self) -> impl Iterator<Item = &String> {
        self.listeners
            .iter()
            .map(|endpoint| &endpoint.listener)
            .chain(&self.controller_listener_names)
    }

    /// Returns the listeners for clients and brokers.
    pub fn broker_listeners(&self) -> impl Iterator<Item = &Endpoint> {
        self.listeners
            .iter()
            .filter(|endpoint| !self.controller_listener_names.contains(&endpoint.listener))
    }

    /// Returns the listeners for controllers.
    pub fn controller_listeners(&self) -> impl Iterator<Item = &Endpoint> {
        self.listeners
            .iter()
            .filter(|endpoint| self.controller_listener_names.contains(&endpoint.listener))
    }

    /// Returns the nodes in `controller.quorum.voters`, each with its `host:port`.
    pub fn quorum_voters(&self) -> impl Iterator<Item = (i32, &str)> {
        let voters = self.values.list("controller.quorum.voters");
        voters.iter().filter_map(|voter| {
            let (id, server) = voter.split_once('@')?;
            Some((id.parse().ok()?, server))
        })
    }

    /// Returns how long a topic keeps its records by default, in milliseconds. -1 means for ever.
    pub fn log_retention_ms(&self) -> i64 {
        self.topic_default_ms("retention.ms").max(-1)
    }

    /// Returns the default topic configs as strings, keyed by topic config name.
    pub fn topic_defaults(&self) -> BTreeMap<String, String> {
        let text = |topic_config: &str, broker_config: &str| match topic_config {
            "retention.ms" => Some(self.log_retention_ms().to_string()),
            "segment.ms" | "segment.jitter.ms" | "flush.ms" => {
                Some(self.topic_default_ms(topic_config).to_string())
            }
            _ => self.value(broker_config).to_text(),
        };

        config::topic()
            .iter()
            .filter_map(|definition| {
                let default = text(definition.name, definition.synonym?)?;
                Some((definition.name.to_owned(), default))
            })
            .collect()
    }

    /// Returns the default of a topic's duration, which several broker configs can supply, each in
    /// its own unit.
    fn topic_default_ms(&self, topic_config: &str) -> i64 {
        config::synonyms::of_topic_config(topic_config)
            .into_iter()
            .find_map(|(name, unit_ms)| Some(self.value(name).as_i64()? * unit_ms))
            .unwrap_or_default()
    }
}

/// Returns the properties whose names begin with `prefix`, without it.
fn with_prefix(properties: &Properties, prefix: &str) -> Properties {
    properties
        .iter()
        .filter_map(|(name, value)| Some((name.strip_prefix(prefix)?.to_owned(), value.clone())))
        .collect()
}

#[cfg(test)]
mod tests;
