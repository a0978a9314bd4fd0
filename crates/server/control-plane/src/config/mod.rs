//! The configs of a node: [`BrokerConfig`] contains its properties, and [`DynamicConfig`] the
//! current configs, which also have the changes from the metadata log. Other files here check
//! changes and describe the configs to clients.
//!
//! Invariant: a `BrokerConfig` never changes; a change creates a new one. Sources: `KafkaConfig`,
//! `AbstractKafkaConfig`, `DynamicBrokerConfig`.

pub(crate) mod authorizer;
mod backup;
#[doc(hidden)]
pub mod balancer;
#[doc(hidden)]
pub mod describe;
mod dynamic;
#[doc(hidden)]
pub mod endpoint;
mod fallbacks;
mod group_bounds;
mod listeners;
mod log_config;
mod metrics;
#[doc(hidden)]
pub mod overrides;
mod prefixes;
#[doc(hidden)]
pub mod references;
mod schema;
#[doc(hidden)]
pub mod schema_validation;
mod scrub;
mod stored_warnings;
mod structured;
#[doc(hidden)]
pub mod tiering;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_log::internal::broker_definition as definition;
use ottla_wire::internal::Collect;

pub(crate) use backup::BackupConfig;
pub use describe::describe;
pub use dynamic::DynamicConfig;
pub(crate) use dynamic::{Reconfigurable, is_reconfigurable};
pub use endpoint::{Endpoint, SecurityProtocol};
#[doc(hidden)]
pub use listeners::connections_max_idle;
#[doc(hidden)]
pub use metrics::{MetricsConfig, split_scheme};
pub use schema::NodeConfigSchema;
#[doc(hidden)]
pub use scrub::ScrubConfig;
#[doc(hidden)]
pub use structured::connection_overrides;

use ottla_controller::topic_policy::{self, TopicPolicy};
use ottla_log::metadata::config::{
    self, ConfigError, ConfigValue, ConfigValues, Definition, directory_names, variables,
};
use ottla_log::storage::config::LogConfig;
use ottla_security::acl::Authorizer;
use ottla_security::internal::{INITIAL_USERS_FILE, METADATA_USERS_ENABLE};
use ottla_security::settings::Settings;
use ottla_wire::common::properties::EXTRA_SECURITY_PROPERTIES;
use ottla_wire::common::{config_providers, suggest};

use crate::config::authorizer as access_settings;

/// The ottla-only config that enables the metrics endpoint, as `[https://]HOST:PORT`. Kafka treats
/// it as a plug-in config.
#[doc(hidden)]
pub const METRICS_LISTENER: &str = "metrics.listener";
/// The services that `ottla serve` runs beside the node, in the syntax of `--with`. Not in Kafka.
#[doc(hidden)]
pub const SERVICES: &str = "ottla.services";
/// Validates compressed batches by their header alone. Not in Kafka.
const TRUST_COMPRESSED_BATCHES: &str = "log.trust.compressed.batches";
/// How long a file call may take before its directory fails. Not in Kafka.
const HANG_TIMEOUT: &str = "log.dir.hang.timeout.ms";
/// Whether the controller connects to brokers to detect crashes early. Not in Kafka.
#[doc(hidden)]
pub const DEATH_WATCH_ENABLE: &str = "controller.death.watch.enable";
/// How long an empty voter waits for the others before it starts a new cluster. Not in Kafka.
pub(crate) const BOOTSTRAP_TIMEOUT: &str = "controller.quorum.bootstrap.timeout.ms";
/// The timeout for a new client's first message on a secured listener. Not in Kafka.
pub(crate) const FIRST_MESSAGE_TIMEOUT: &str = "connection.first.message.timeout.ms";

/// The role of a node in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessRole {
    Broker,
    Controller,
}

/// The replication configs that a single-node cluster sets to 1.
#[doc(hidden)]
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
    pub queued_max_requests: i32,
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
    pub controlled_shutdown_enable: bool,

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
    pub offset_metadata_max_bytes: i32,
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
    originals: BTreeMap<String, String>,
    /// The unresolved provider references in `originals` that may yield renewed certificates.
    references: BTreeMap<String, String>,
    /// Whether `process.roles` was set explicitly.
    roles_are_given: bool,
    protocols: listeners::Protocols,
    values: ConfigValues,
    /// The default topic config values. The next field holds them as a log config.
    topic_values: ConfigValues,
    log_defaults: Arc<LogConfig>,
    warnings: Vec<String>,
    /// The initial authorizer, with no ACLs loaded.
    #[doc(hidden)]
    pub authorizer: Option<Authorizer>,
    #[doc(hidden)]
    pub topic_policy: Arc<TopicPolicy>,
}

impl BrokerConfig {
    /// Parses and checks the properties of a node.
    ///
    /// Unknown keys are kept and named in [`BrokerConfig::warnings`]. `broker.id` and `node.id` are
    /// two names for the same config.
    ///
    /// `ottla serve` needs no properties file. Kafka requires some configs in that file, and this
    /// function sets them if the properties do not: `node.id=1`, `process.roles=broker,controller`
    /// and `controller.listener.names=CONTROLLER`. If the properties do not set `process.roles`,
    /// the node is a cluster of its own, and the topics of its coordinators have one replica, as in
    /// Kafka's example file.
    pub fn from_properties(
        properties: &BTreeMap<String, String>,
    ) -> Result<BrokerConfig, ConfigError> {
        let mut originals = properties.clone();

        // Directory names are validated at startup instead, which accepts existing directories.
        let matters =
            |name: &str| is_known(name) && !directory_names::DIRECTORY_CONFIGS.contains(&name);
        let unresolved = config_providers::resolve_strictly(&mut originals, matters)
            .map_err(|error| ConfigError::Config(error.to_string()))?;

        // Validate before copying the id to its synonym, so that an error has the original name.
        if let (Some(definition), Some(id)) =
            (config::broker().get("node.id"), originals.get("node.id"))
        {
            definition.parse(id)?;
        }

        match (
            originals.get("broker.id").cloned(),
            originals.get("node.id").cloned(),
        ) {
            (None, Some(id)) => originals.insert("broker.id".to_owned(), id),
            (Some(id), None) => originals.insert("node.id".to_owned(), id),
            (None, None) => {
                originals.insert("broker.id".to_owned(), "1".to_owned());
                originals.insert("node.id".to_owned(), "1".to_owned())
            }
            (Some(_), Some(_)) => None,
        };

        let roles_are_given = originals.contains_key("process.roles");
        if !roles_are_given {
            for name in SINGLE_NODE_REPLICA_CONFIGS {
                originals
                    .entry(name.to_owned())
                    .or_insert_with(|| "1".to_owned());
            }
        }

        if originals
            .get("remote.log.storage.system.enable")
            .is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
        {
            // Differs: Kafka defaults to false, so a new replica copies the leader's whole local
            // log.
            originals
                .entry(log_config::SKIP_UPLOADED.to_owned())
                .or_insert_with(|| "true".to_owned());
        }

        originals
            .entry("process.roles".to_owned())
            .or_insert_with(|| "broker,controller".to_owned());
        originals
            .entry("controller.listener.names".to_owned())
            .or_insert_with(|| "CONTROLLER".to_owned());

        let mut config = BrokerConfig::parse(originals, roles_are_given)?;
        config.references = config_providers::reloadable_ssl_values(properties);
        if !unresolved.is_empty() {
            config.warnings.push(unresolved.join("; "));
        }

        config.warnings.extend(
            config
                .topic_policy
                .warning_for_roles(config.is_broker(), config.is_controller()),
        );
        config.warnings.extend(balancer::check_static_configs(
            &config.originals,
            config.is_controller(),
        )?);

        // Check listener prefixes only in static properties. A dynamic config may target a listener
        // that is added later, and must not block the other dynamic configs.
        config.warnings.extend(prefixes::check(&config)?);
        structured::check_properties(&config)?;
        parse_trust_compressed_batches(&config.originals)?;
        parse_hang_timeout(&config.originals)?;

        // Check only static properties, because Kafka does not validate dynamic compaction lags.
        config::rules::compaction_lags(&config.topic_values)?;
        Ok(config)
    }

    /// Returns `log.dir.hang.timeout.ms`, or `u64::MAX` if it is not set.
    #[doc(hidden)]
    pub fn hang_timeout_ms(&self) -> u64 {
        parse_hang_timeout(&self.originals).unwrap_or(u64::MAX)
    }

    /// Returns `log.trust.compressed.batches`.
    #[doc(hidden)]
    pub fn trusts_compressed_batches(&self) -> bool {
        parse_trust_compressed_batches(&self.originals).unwrap_or(false)
    }

    /// Parses updated properties for the same node. `originals` already has the implicit defaults.
    fn reparse(
        originals: BTreeMap<String, String>,
        node: &BrokerConfig,
    ) -> Result<BrokerConfig, ConfigError> {
        let mut config = BrokerConfig::parse(originals, node.roles_are_given)?;
        // An old dynamic protocol map must not weaken the security set in the properties.
        let fixed = node
            .listeners
            .iter()
            .map(|endpoint| &endpoint.listener)
            .chain(&node.controller_listener_names);
        config.protocols.extend(
            fixed.map(|listener| (listener.to_uppercase(), node.security_protocol(listener))),
        );
        Ok(config)
    }

    fn parse(
        originals: BTreeMap<String, String>,
        roles_are_given: bool,
    ) -> Result<BrokerConfig, ConfigError> {
        let values = config::broker().parse(&originals)?;
        let mut config = BrokerConfig::from_values(originals, values, roles_are_given)?;
        config.validate()?;
        config.topic_values = config::topic().parse(&config.topic_defaults())?;
        config.log_defaults = Arc::new(log_config::from_values(&config.topic_values));
        Ok(config)
    }

    fn from_values(
        originals: BTreeMap<String, String>,
        values: ConfigValues,
        roles_are_given: bool,
    ) -> Result<BrokerConfig, ConfigError> {
        let int = |name: &str| {
            values
                .get(name)
                .and_then(ConfigValue::as_i32)
                .unwrap_or_default()
        };
        let short = |name: &str| {
            values
                .get(name)
                .and_then(ConfigValue::as_i16)
                .unwrap_or_default()
        };
        let long = |name: &str| {
            values
                .get(name)
                .and_then(ConfigValue::as_i64)
                .unwrap_or_default()
        };

        let boolean = |name: &str| {
            values
                .get(name)
                .and_then(ConfigValue::as_bool)
                .unwrap_or_default()
        };
        let string = |name: &str| {
            values
                .get(name)
                .and_then(ConfigValue::as_str)
                .map(str::to_owned)
        };

        let list = |name: &str| {
            values
                .get(name)
                .and_then(ConfigValue::as_list)
                .map(<[String]>::to_vec)
        };

        let process_roles = list("process.roles").unwrap_or_default();
        let process_roles = process_roles
            .iter()
            .map(|role| {
                if role == "broker" {
                    ProcessRole::Broker
                } else {
                    ProcessRole::Controller
                }
            })
            .collect();

        let log_dirs: Vec<PathBuf> = list("log.dirs")
            .or_else(|| list("log.dir"))
            .unwrap_or_default()
            .into_iter()
            .map(PathBuf::from)
            .collect();
        let metadata_log_dir = string("metadata.log.dir")
            .map(PathBuf::from)
            .or_else(|| log_dirs.first().cloned())
            .unwrap_or_default();
        let controller_listener_names = list("controller.listener.names").unwrap_or_default();
        let protocols = listeners::security_protocols(&originals, &values)?;
        let listeners =
            listeners::parse_endpoints(&list("listeners").unwrap_or_default(), &protocols, true)?;
        let advertised = match list("advertised.listeners") {
            Some(advertised) => listeners::parse_endpoints(&advertised, &protocols, false)?,
            None => listeners.clone(),
        };
        let (advertised_controller_listeners, advertised_listeners) = advertised
            .into_iter()
            .partition(|endpoint| controller_listener_names.contains(&endpoint.listener));

        let inter_broker_listener_name =
            listeners::inter_broker_listener_name(&originals, &values, &protocols)?;

        Ok(BrokerConfig {
            node_id: int("node.id"),
            process_roles,
            broker_rack: string("broker.rack"),
            listeners,
            advertised_listeners,
            advertised_controller_listeners,
            controller_listener_names,
            inter_broker_listener_name,
            log_dirs,
            metadata_log_dir,
            socket_request_max_bytes: int("socket.request.max.bytes"),
            socket_send_buffer_bytes: int("socket.send.buffer.bytes"),
            socket_receive_buffer_bytes: int("socket.receive.buffer.bytes"),
            socket_listen_backlog_size: int("socket.listen.backlog.size"),
            max_connections: int("max.connections"),
            max_connections_per_ip: int("max.connections.per.ip"),
            connections_max_idle_ms: long("connections.max.idle.ms"),
            queued_max_requests: int("queued.max.requests"),
            queued_max_request_bytes: long("queued.max.request.bytes"),
            request_timeout_ms: int("request.timeout.ms"),
            message_max_bytes: int("message.max.bytes"),
            fetch_max_bytes: int("fetch.max.bytes"),
            max_incremental_fetch_session_cache_slots: int(
                "max.incremental.fetch.session.cache.slots",
            ),
            max_request_partition_size_limit: int("max.request.partition.size.limit"),
            auto_create_topics_enable: boolean("auto.create.topics.enable"),
            delete_topic_enable: boolean("delete.topic.enable"),
            num_partitions: int("num.partitions"),
            default_replication_factor: int("default.replication.factor"),
            min_insync_replicas: int("min.insync.replicas"),
            replica_lag_time_max_ms: long("replica.lag.time.max.ms"),
            replica_high_watermark_checkpoint_interval_ms: long(
                "replica.high.watermark.checkpoint.interval.ms",
            ),
            broker_heartbeat_interval_ms: int("broker.heartbeat.interval.ms"),
            broker_session_timeout_ms: int("broker.session.timeout.ms"),
            controlled_shutdown_enable: boolean("controlled.shutdown.enable"),
            log_retention_check_interval_ms: long("log.retention.check.interval.ms"),
            log_flush_scheduler_interval_ms: long("log.flush.scheduler.interval.ms"),
            log_flush_offset_checkpoint_interval_ms: int("log.flush.offset.checkpoint.interval.ms"),
            log_flush_start_offset_checkpoint_interval_ms: int(
                "log.flush.start.offset.checkpoint.interval.ms",
            ),
            log_initial_task_delay_ms: long("log.initial.task.delay.ms"),
            num_recovery_threads_per_data_dir: int("num.recovery.threads.per.data.dir"),
            log_cleaner_enable: boolean("log.cleaner.enable"),
            log_cleaner_threads: int("log.cleaner.threads"),
            log_cleaner_backoff_ms: long("log.cleaner.backoff.ms"),
            log_cleaner_dedupe_buffer_size: long("log.cleaner.dedupe.buffer.size"),
            producer_id_expiration_ms: int("producer.id.expiration.ms"),
            producer_id_expiration_check_interval_ms: int(
                "producer.id.expiration.check.interval.ms",
            ),
            transaction_max_timeout_ms: int("transaction.max.timeout.ms"),
            transactional_id_expiration_ms: int("transactional.id.expiration.ms"),
            offsets_topic_num_partitions: int("offsets.topic.num.partitions"),
            offsets_topic_replication_factor: short("offsets.topic.replication.factor"),
            offsets_topic_segment_bytes: int("offsets.topic.segment.bytes"),
            offsets_topic_compression_codec: int("offsets.topic.compression.codec"),
            offsets_load_buffer_size: int("offsets.load.buffer.size"),
            offsets_retention_minutes: int("offsets.retention.minutes"),
            offsets_retention_check_interval_ms: long("offsets.retention.check.interval.ms"),
            offsets_commit_timeout_ms: int("offsets.commit.timeout.ms"),
            offset_metadata_max_bytes: int("offset.metadata.max.bytes"),
            group_min_session_timeout_ms: int("group.min.session.timeout.ms"),
            group_max_session_timeout_ms: int("group.max.session.timeout.ms"),
            group_initial_rebalance_delay_ms: int("group.initial.rebalance.delay.ms"),
            group_max_size: int("group.max.size"),
            transaction_state_log_num_partitions: int("transaction.state.log.num.partitions"),
            transaction_state_log_replication_factor: short(
                "transaction.state.log.replication.factor",
            ),
            transaction_state_log_min_isr: int("transaction.state.log.min.isr"),
            transaction_state_log_segment_bytes: int("transaction.state.log.segment.bytes"),
            metadata_log_segment_bytes: int("metadata.log.segment.bytes"),
            metadata_log_segment_ms: long("metadata.log.segment.ms"),
            metadata_max_retention_bytes: long("metadata.max.retention.bytes"),
            metadata_max_retention_ms: long("metadata.max.retention.ms"),
            metadata_max_idle_interval_ms: int("metadata.max.idle.interval.ms"),
            metadata_log_max_record_bytes_between_snapshots: long(
                "metadata.log.max.record.bytes.between.snapshots",
            ),
            metadata_log_max_snapshot_interval_ms: long("metadata.log.max.snapshot.interval.ms"),
            authorizer: access_settings::build_authorizer(&originals)
                .map_err(|error| ConfigError::Config(error.0))?,
            topic_policy: Arc::new(TopicPolicy::of(&originals)?),
            warnings: warnings(&originals),
            roles_are_given,
            protocols,
            topic_values: ConfigValues::new(),
            log_defaults: Arc::default(),
            references: BTreeMap::new(),
            originals,
            values,
        })
    }

    /// Returns warnings for the log about settings that have no effect, one for each kind.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Returns the configs that were set, by name.
    pub fn originals(&self) -> &BTreeMap<String, String> {
        &self.originals
    }

    /// Returns the configs that were set, in the form that TLS, SASL and the authorizer read.
    #[doc(hidden)]
    pub fn settings(&self) -> Settings {
        self.originals
            .iter()
            .collect::<Settings>()
            .with_references(self.references.clone())
    }

    /// Returns the names of the configs whose values differ in `other`.
    #[doc(hidden)]
    pub fn differences<'a>(&'a self, other: &'a BrokerConfig) -> impl Iterator<Item = &'a String> {
        self.originals
            .keys()
            .chain(other.originals.keys())
            .filter(|name| self.originals.get(*name) != other.originals.get(*name))
    }

    /// Returns the security protocol of a local or remote listener.
    #[doc(hidden)]
    pub fn security_protocol(&self, listener: &str) -> SecurityProtocol {
        self.protocols
            .get(&listener.to_uppercase())
            .copied()
            .unwrap_or(SecurityProtocol::Plaintext)
    }

    #[doc(hidden)]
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
        self.values.get(name).unwrap_or(&ConfigValue::Null)
    }

    /// Returns the value of a config that has an integer type, or 0 if it is null.
    pub fn long(&self, name: &str) -> i64 {
        self.value(name).as_i64().unwrap_or_default()
    }

    /// Returns whether a log directory is cordoned (accepts no new replicas).
    pub fn is_cordoned(&self, log_dir: &Path) -> bool {
        let cordoned = self
            .value("cordoned.log.dirs")
            .as_list()
            .unwrap_or_default();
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
    #[doc(hidden)]
    pub fn is_remote_storage_enabled(&self) -> bool {
        self.value("remote.log.storage.system.enable")
            .as_bool()
            .unwrap_or(false)
    }

    /// Returns `controller.death.watch.enable`.
    #[doc(hidden)]
    pub fn has_death_watch(&self) -> bool {
        self.originals
            .get(DEATH_WATCH_ENABLE)
            .is_none_or(|text| !text.trim().eq_ignore_ascii_case("false"))
    }

    /// Returns `controller.quorum.bootstrap.timeout.ms` if it is set, with `u64::MAX` for no limit.
    #[doc(hidden)]
    pub fn bootstrap_timeout_ms(&self) -> Option<u64> {
        match self.originals.get(BOOTSTRAP_TIMEOUT)?.trim() {
            "-1" => Some(u64::MAX),
            text => text.parse().ok(),
        }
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
        let voters = self
            .value("controller.quorum.voters")
            .as_list()
            .unwrap_or_default();
        voters.iter().filter_map(|voter| {
            let (id, server) = voter.split_once('@')?;
            Some((id.parse().ok()?, server))
        })
    }

    /// Returns how long a topic keeps its records by default, in milliseconds. -1 means for ever.
    pub fn log_retention_ms(&self) -> i64 {
        let ms = match (
            self.value("log.retention.ms"),
            self.value("log.retention.minutes"),
        ) {
            (ConfigValue::Long(ms), _) => *ms,
            (_, ConfigValue::Int(minutes)) => i64::from(*minutes) * 60_000,
            _ => self.long("log.retention.hours") * 3_600_000,
        };
        ms.max(-1)
    }

    /// Returns the default topic configs as strings, keyed by topic config name.
    pub fn topic_defaults(&self) -> BTreeMap<String, String> {
        let text = |topic_config: &str, broker_config: &str| match topic_config {
            "retention.ms" => Some(self.log_retention_ms().to_string()),
            "segment.ms" => Some(
                self.hours_as_ms("log.roll.ms", "log.roll.hours")
                    .to_string(),
            ),
            "segment.jitter.ms" => Some(
                self.hours_as_ms("log.roll.jitter.ms", "log.roll.jitter.hours")
                    .to_string(),
            ),
            "flush.ms" => self
                .value("log.flush.interval.ms")
                .to_text()
                .or_else(|| self.value("log.flush.scheduler.interval.ms").to_text()),
            _ => self.value(broker_config).to_text(),
        };

        config::topic()
            .iter()
            .filter_map(|definition| {
                Some((
                    definition.name.to_owned(),
                    text(definition.name, definition.synonym?)?,
                ))
            })
            .collect_map()
    }

    fn hours_as_ms(&self, ms: &str, hours: &str) -> i64 {
        self.value(ms)
            .as_i64()
            .unwrap_or_else(|| self.long(hours) * 3_600_000)
    }

    /// Rejects unsupported or contradictory settings.
    fn validate(&self) -> Result<(), ConfigError> {
        if let Some(text) = self.originals.get(DEATH_WATCH_ENABLE)
            && !["true", "false"]
                .iter()
                .any(|valid| text.trim().eq_ignore_ascii_case(valid))
        {
            return Err(ConfigError::Config(format!(
                "{DEATH_WATCH_ENABLE}={text}: expected true or false"
            )));
        }

        if let (Some(text), None) = (
            self.originals.get(BOOTSTRAP_TIMEOUT),
            self.bootstrap_timeout_ms(),
        ) {
            return Err(ConfigError::Config(format!(
                "{BOOTSTRAP_TIMEOUT}={text}: expected milliseconds, or -1 for no limit"
            )));
        }

        ScrubConfig::of(&self.originals)?;
        BackupConfig::from_properties(&self.originals)?;
        self.originals.iter().try_for_each(|(name, text)| {
            definition(name).map_or(Ok(()), |definition| definition.check_effect(text))
        })?;

        let require = |holds: bool, text: &str| {
            if holds {
                Ok(())
            } else {
                Err(ConfigError::Requirement(text.to_owned()))
            }
        };

        if self.value("broker.id") != self.value("node.id") {
            return Err(ConfigError::Config(
                "You must set `node.id` to the same value as `broker.id`.".to_owned(),
            ));
        }

        require(
            self.hours_as_ms("log.roll.ms", "log.roll.hours") >= 1,
            "log.roll.ms must be greater than or equal to 1",
        )?;
        require(
            self.hours_as_ms("log.roll.jitter.ms", "log.roll.jitter.hours") >= 0,
            "log.roll.jitter.ms must be greater than or equal to 0",
        )?;
        require(
            self.log_retention_ms() != 0,
            "log.retention.ms must be unlimited (-1) or, greater than or equal to 1",
        )?;
        require(
            !self.log_dirs.is_empty(),
            "At least one log directory must be defined via log.dirs or log.dir.",
        )?;

        // Kafka cannot start with 0 cleaner threads (division by zero). ottla uses at least one.
        require(
            self.log_cleaner_dedupe_buffer_size / i64::from(self.log_cleaner_threads.max(1))
                > 1024 * 1024,
            "log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread.",
        )?;

        let fetch_wait_ms = self.long("replica.fetch.wait.max.ms");
        require(
            fetch_wait_ms <= self.long("replica.socket.timeout.ms"),
            "replica.socket.timeout.ms should always be at least replica.fetch.wait.max.ms to \
             prevent unnecessary socket timeouts",
        )?;
        require(
            fetch_wait_ms <= self.replica_lag_time_max_ms,
            "replica.fetch.wait.max.ms should always be less than or equal to \
             replica.lag.time.max.ms to prevent frequent changes in ISR",
        )?;
        require(
            self.queued_max_request_bytes <= 0
                || self.queued_max_request_bytes >= i64::from(self.socket_request_max_bytes),
            "queued.max.bytes must be larger or equal to socket.request.max.bytes",
        )?;

        require(
            self.max_connections_per_ip != 0
                || self
                    .value("max.connections.per.ip.overrides")
                    .as_str()
                    .is_some_and(|text| !text.is_empty()),
            "max.connections.per.ip can be set to zero only if max.connections.per.ip.overrides \
             property is set.",
        )?;

        let delay_ms = self.long("connection.failed.authentication.delay.ms");
        require(
            self.connections_max_idle_ms < 0 || delay_ms < self.connections_max_idle_ms,
            &format!(
                "connection.failed.authentication.delay.ms={delay_ms} should always be less than \
                 connections.max.idle.ms={} to prevent failed authentication responses from timing \
                 out",
                self.connections_max_idle_ms
            ),
        )?;

        self.validate_cordoned_log_dirs()?;
        group_bounds::validate(&self.values)?;
        listeners::validate(self)
    }

    fn validate_cordoned_log_dirs(&self) -> Result<(), ConfigError> {
        let cordoned = self
            .value("cordoned.log.dirs")
            .as_list()
            .unwrap_or_default();
        if cordoned.iter().any(|dir| dir == "*") {
            return match cordoned.len() {
                1 => Ok(()),
                _ => Err(ConfigError::Requirement(
                    "When cordoned.log.dirs is set to *, it must not contain other values"
                        .to_owned(),
                )),
            };
        }

        let unknown: Vec<_> = cordoned
            .iter()
            .filter(|dir| !self.log_dirs.contains(&PathBuf::from(dir)))
            .map(String::as_str)
            .collect();
        if unknown.is_empty() {
            return Ok(());
        }

        Err(ConfigError::Requirement(format!(
            "All entries in cordoned.log.dirs must be present in log.dirs or log.dir. Missing \
             entries : {}",
            unknown.join(", ")
        )))
    }
}

fn parse_hang_timeout(originals: &BTreeMap<String, String>) -> Result<u64, ConfigError> {
    let Some(text) = originals.get(HANG_TIMEOUT) else {
        return Ok(u64::MAX);
    };
    let parsed = text
        .trim()
        .parse()
        .ok()
        .filter(|&timeout_ms| timeout_ms >= 1000);
    parsed.ok_or_else(|| {
        ConfigError::Config(format!(
            "{HANG_TIMEOUT}={text}: expected milliseconds, at least 1000"
        ))
    })
}

fn parse_trust_compressed_batches(
    originals: &BTreeMap<String, String>,
) -> Result<bool, ConfigError> {
    let Some(text) = originals.get(TRUST_COMPRESSED_BATCHES) else {
        return Ok(false);
    };
    let parsed = text.trim().to_ascii_lowercase().parse();
    parsed.map_err(|_| {
        ConfigError::Config(format!(
            "{TRUST_COMPRESSED_BATCHES}={text}: expected true or false"
        ))
    })
}

/// Returns whether the value of a config is a password or a key.
#[doc(hidden)]
pub fn is_secret(name: &str) -> bool {
    let name = metrics::tls_setting(name).unwrap_or(name);
    name == metrics::PASSWORD
        || name == config::formatting::SCRAM_CREDENTIALS
        || schema_validation::is_secret(name)
        || tiering::is_secret(name)
        || definition(name).is_some_and(Definition::is_sensitive)
        || EXTRA_SECURITY_PROPERTIES.contains(&(variables::strip_prefixes(name), true))
}

/// Like [`is_secret`], but also true for unknown configs, which may be a plug-in's secrets.
#[doc(hidden)]
pub fn may_be_secret(name: &str) -> bool {
    is_secret(name) || (definition(name).is_none() && !is_non_secret_extension(name))
}

/// Returns whether this is an ottla-only config whose value is safe to display.
fn is_non_secret_extension(name: &str) -> bool {
    topic_policy::CONFIG_NAMES.contains(&name) || balancer::NAMES.contains(&name)
}

/// Returns whether a config is known, or belongs to a plug-in that is rejected elsewhere.
fn is_known(name: &str) -> bool {
    let prefixes = ["config.providers.", "rsm.config.", "rlmm.config."];
    [
        METRICS_LISTENER,
        SERVICES,
        TRUST_COMPRESSED_BATCHES,
        HANG_TIMEOUT,
        DEATH_WATCH_ENABLE,
        BOOTSTRAP_TIMEOUT,
        INITIAL_USERS_FILE,
        METADATA_USERS_ENABLE,
    ]
    .contains(&name)
        || metrics::is_known(name)
        || schema_validation::is_known(name)
        || backup::CONFIG_NAMES.contains(&name)
        || scrub::CONFIG_NAMES.contains(&name)
        || config::formatting::NAMES.contains(&name)
        || is_non_secret_extension(name)
        || variables::is_known(name)
        || access_settings::AUTHORIZER_CONFIGS.contains(&name)
        || definition(name).is_some()
        || variables::strip_prefixes(name) == FIRST_MESSAGE_TIMEOUT
        || prefixes.iter().any(|prefix| name.starts_with(prefix))
}

fn similar_config(name: &str) -> Option<&'static str> {
    config::suggestion(name, config::broker()).or_else(|| {
        suggest::closest(
            name,
            topic_policy::CONFIG_NAMES
                .into_iter()
                .chain(balancer::NAMES),
        )
    })
}

fn unknown_config_warning(name: &str) -> String {
    let hint = similar_config(name)
        .map(|near| format!("; did you mean '{near}'?"))
        .unwrap_or_default();
    format!("unknown configuration '{name}' is ignored{hint}")
}

/// Returns warnings about unknown and ignored settings.
fn warnings(originals: &BTreeMap<String, String>) -> Vec<String> {
    let mut warnings = Vec::new();
    let unknown: Vec<&String> = originals
        .keys()
        .filter(|name| !is_known(name) && !tiering::has_custom_prefix(originals, name))
        .collect();

    match unknown[..] {
        [] => {}
        [name] => warnings.push(unknown_config_warning(name)),
        _ => {
            let hint = |name: &str| {
                similar_config(name)
                    .map(|near| format!(" (did you mean '{near}'?)"))
                    .unwrap_or_default()
            };
            let names: Vec<String> = unknown
                .iter()
                .map(|name| format!("'{name}'{}", hint(name)))
                .collect();
            warnings.push(format!(
                "unknown configurations are ignored: {}",
                names.join(", ")
            ));
        }
    }

    let without_effect = originals.iter().filter_map(|(name, text)| {
        let reason = definition(name)?.no_effect(text)?;
        Some(format!("{name}={text} ({reason})"))
    });
    let without_effect: Vec<String> = without_effect.collect();

    if !without_effect.is_empty() {
        warnings.push(format!(
            "these settings have no effect: {}",
            without_effect.join(", ")
        ));
    }

    let selector = originals
        .get("replica.selector.class")
        .map(|class| class.trim());
    if let Some(class) =
        selector.filter(|class| !class.is_empty() && !class.ends_with(".RackAwareReplicaSelector"))
    {
        warnings.push(format!(
            "replica.selector.class={class} has no effect: ottla has only Kafka's \
             RackAwareReplicaSelector"
        ));
    }

    warnings.extend(access_settings::warnings(originals));
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(pairs: &[(&str, &str)]) -> Result<BrokerConfig, String> {
        let properties = pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        BrokerConfig::from_properties(&properties).map_err(|error| error.to_string())
    }

    fn error(pairs: &[(&str, &str)]) -> String {
        parse(pairs).expect_err("invalid")
    }

    #[test]
    fn a_node_needs_no_properties() {
        let config = parse(&[]).expect("valid");
        assert_eq!(
            (config.node_id, config.is_broker(), config.is_controller()),
            (1, true, true)
        );
        assert_eq!(config.log_dirs, [PathBuf::from("/tmp/kafka-logs")]);
        assert_eq!(config.metadata_log_dir, config.log_dirs[0]);
        assert_eq!(
            (
                config.num_partitions,
                config.offsets_topic_replication_factor,
                config.offsets_topic_num_partitions
            ),
            (1, 1, 50)
        );

        let [listener] = &config.listeners[..] else {
            panic!("{:?}", config.listeners)
        };
        assert_eq!(
            (
                listener.listener.as_str(),
                listener.host.as_deref(),
                listener.port
            ),
            ("PLAINTEXT", None, 9092)
        );
        assert_eq!(config.warnings(), &[] as &[String]);
    }

    #[test]
    fn values_are_parsed_and_checked() {
        assert_eq!(
            error(&[("num.partitions", "0")]),
            "Invalid value 0 for configuration num.partitions: Value must be at least 1"
        );
        assert_eq!(
            error(&[("node.id", "x")]),
            "Invalid value x for configuration node.id: Not a number of type INT"
        );
        assert_eq!(
            error(&[("auto.create.topics.enable", "maybe")]),
            "Invalid value maybe for configuration auto.create.topics.enable: Expected value to be \
             either true or false"
        );
        assert_eq!(
            error(&[("node.id", "1"), ("broker.id", "2")]),
            "You must set `node.id` to the same value as `broker.id`."
        );
    }

    #[test]
    fn conflicting_settings_are_rejected() {
        for (pairs, text) in [
            (
                &[("log.roll.ms", "0")][..],
                "log.roll.ms must be greater than or equal to 1",
            ),
            (
                &[("log.retention.ms", "0")],
                "log.retention.ms must be unlimited (-1) or, greater than or equal to 1",
            ),
            (
                &[("log.cleaner.dedupe.buffer.size", "1000")],
                "log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread.",
            ),
            (
                &[("queued.max.request.bytes", "1")],
                "queued.max.bytes must be larger or equal to socket.request.max.bytes",
            ),
            (
                &[("group.coordinator.rebalance.protocols", "consumer")],
                "Disabling the 'classic' protocol is not supported.",
            ),
            (
                &[("group.consumer.session.timeout.ms", "90000")],
                "group.consumer.session.timeout.ms must be less than or equal to \
                 group.consumer.max.session.timeout.ms",
            ),
            (
                &[
                    ("log.cleaner.min.compaction.lag.ms", "5"),
                    ("log.cleaner.max.compaction.lag.ms", "4"),
                ],
                "conflict topic config setting min.compaction.lag.ms (5) > max.compaction.lag.ms \
                 (4)",
            ),
            (
                &[("cordoned.log.dirs", "/x")],
                "All entries in cordoned.log.dirs must be present in log.dirs or log.dir. Missing \
                 entries : /x",
            ),
        ] {
            assert_eq!(error(pairs), text);
        }
    }

    #[test]
    fn listeners_are_checked() {
        for (pairs, text) in [
            (
                &[("listeners", "localhost:9092")][..],
                "Error creating broker listeners from '[localhost:9092]': Unable to parse \
                 localhost:9092 to a broker endpoint",
            ),
            (
                &[("listeners", "EXT://:9092")],
                "Error creating broker listeners from '[EXT://:9092]': No security protocol \
                 defined for listener EXT",
            ),
            (
                &[("listeners", "PLAINTEXT://:9092,SSL://:9092")],
                "Error creating broker listeners from '[PLAINTEXT://:9092, SSL://:9092]': Each \
                 listener must have a different port, listeners: [PLAINTEXT://:9092, SSL://:9092]",
            ),
            (
                &[("listener.security.protocol.map", "PLAINTEXT:TLS")],
                "Invalid security protocol `TLS` defined in listener.security.protocol.map",
            ),
            (
                &[("advertised.listeners", "PLAINTEXT://0.0.0.0:9092")],
                "advertised.listeners cannot use the nonroutable meta-address 0.0.0.0. Use a \
                 routable IP address.",
            ),
            (
                &[("listeners", "SSL://:9092")],
                "inter.broker.listener.name must be a listener name defined in \
                 advertised.listeners. The valid options based on currently configured listeners \
                 are SSL",
            ),
            (
                &[("process.roles", "broker,controller")],
                "If using process.roles, either controller.quorum.bootstrap.servers must contain \
                 the set of bootstrap controllers or controller.quorum.voters must contain a \
                 parseable set of controllers.",
            ),
            (
                &[
                    ("process.roles", "broker,controller"),
                    ("controller.quorum.voters", "2@localhost:9093"),
                ],
                "If process.roles contains the 'controller' role, the node id 1 must be included \
                 in the set of voters controller.quorum.voters=Set(2)",
            ),
            (
                &[
                    ("process.roles", "broker,controller"),
                    ("controller.quorum.voters", "1@localhost:9093"),
                ],
                "controller.listener.names must contain at least one value appearing in the \
                 'listeners' configuration when running the KRaft controller role",
            ),
        ] {
            assert_eq!(error(pairs), text);
        }
    }

    #[test]
    fn a_custom_named_listener_is_advertised() {
        let config = parse(&[
            ("listeners", "EXT://0.0.0.0:9092,INT://127.0.0.1:9093"),
            (
                "advertised.listeners",
                "ext://example.org:19092,INT://127.0.0.1:9093",
            ),
            (
                "listener.security.protocol.map",
                "EXT:PLAINTEXT,INT:PLAINTEXT",
            ),
            ("inter.broker.listener.name", "INT"),
        ])
        .expect("valid");

        let advertised: Vec<_> = config
            .advertised_listeners
            .iter()
            .map(|it| (it.listener.as_str(), it.host.as_deref(), it.port))
            .collect();
        assert_eq!(
            advertised,
            [
                ("EXT", Some("example.org"), 19092),
                ("INT", Some("127.0.0.1"), 9093)
            ]
        );
        assert_eq!(config.inter_broker_listener_name, "INT");
    }

    #[test]
    fn trusting_compressed_batches_requires_an_explicit_true() {
        assert!(!parse(&[]).expect("valid").trusts_compressed_batches());
        let config = parse(&[(TRUST_COMPRESSED_BATCHES, "True")]).expect("valid");
        assert!(config.trusts_compressed_batches() && config.warnings().is_empty());
        assert!(parse(&[(TRUST_COMPRESSED_BATCHES, "yes")]).is_err());
    }

    #[test]
    fn unknown_keys_are_warnings() {
        let config = parse(&[
            ("num.partitons", "3"),
            ("listener.name.plaintext.max.connections", "9"),
        ])
        .expect("valid");
        assert_eq!(
            config.warnings(),
            ["unknown configuration 'num.partitons' is ignored; did you mean 'num.partitions'?"]
        );

        let config = parse(&[
            ("num.partitons", "3"),
            ("foo", "1"),
            ("log.preallocate", "true"),
        ])
        .expect("valid");
        let said = [
            "unknown configurations are ignored: 'foo', 'num.partitons' (did you mean \
             'num.partitions'?)",
            "these settings have no effect: log.preallocate=true (files grow as they are written)",
        ];
        assert_eq!(config.warnings(), said);
    }
}
