//! Builds a [`BrokerConfig`] from a node's properties.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_controller::topic_policy::TopicPolicy;
use ottla_log::metadata::config::directory_names::DIRECTORY_CONFIGS;
use ottla_log::metadata::config::{self, ConfigError, ConfigValues};
use ottla_log::settings;
use ottla_log::settings::{Setting, TypedValues};
use ottla_wire::common::config_providers;

use super::{
    BrokerConfig, DEATH_WATCH_ENABLE, ProcessRole, Properties, SINGLE_NODE_REPLICA_CONFIGS,
    authorizer, balancer, listeners, log_config, prefixes, structured, validate, warnings,
};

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
        let matters = |name: &str| settings::is_known(name) && !DIRECTORY_CONFIGS.contains(&name);
        let unresolved = config_providers::resolve_strictly(&mut originals, matters)
            .map_err(|error| ConfigError::Config(error.to_string()))?;

        // Validate before copying the id to its synonym, so that an error has the original name.
        if let Some(id) = originals.get("node.id") {
            settings::named("node.id").definition.parse(id)?;
        }

        let roles_are_given = originals.contains_key("process.roles");
        add_implicit_properties(&mut originals, roles_are_given);

        let mut values = config::broker().parse(&originals)?;
        for setting in settings::own() {
            values.insert(setting.definition.name, setting.read(&originals)?);
        }

        let mut config = BrokerConfig::from_values(originals, values, roles_are_given)?;
        config.references = config_providers::reloadable_ssl_values(properties);
        if !unresolved.is_empty() {
            config.warnings.push(unresolved.join("; "));
        }

        config.check_static_properties()?;
        Ok(config)
    }

    /// Runs the checks that do not apply to dynamic configs. A dynamic config may target a listener
    /// that is added later, and Kafka does not validate dynamic compaction lags.
    fn check_static_properties(&mut self) -> Result<(), ConfigError> {
        let is_controller = self.is_controller();
        let of_policy = self
            .topic_policy
            .warning_for_roles(self.is_broker(), is_controller);
        let of_balancer = balancer::check_static_configs(&self.originals, is_controller)?;
        let of_listeners = prefixes::check(self)?;
        self.warnings
            .extend(of_policy.into_iter().chain(of_balancer).chain(of_listeners));

        structured::check_properties(self)?;
        config::rules::compaction_lags(&self.topic_values)
    }

    /// Parses the node's properties with dynamic configs merged in. `self` is the static config.
    pub(super) fn reparse(&self, originals: Properties) -> Result<BrokerConfig, ConfigError> {
        let mut values = self.values.clone();
        values.extend(config::broker().parse(&originals)?);

        // The death watch is read-only, but releases have applied a stored value at the next start.
        let applies = |setting: &&Setting| {
            setting.is_dynamic() || setting.definition.name == DEATH_WATCH_ENABLE
        };

        // Apache Kafka's brokers store any value of ottla's settings, so skip an invalid one.
        for setting in settings::own().filter(applies) {
            if let Ok(value) = setting.read(&originals) {
                values.insert(setting.definition.name, value);
            }
        }

        let mut config = BrokerConfig::from_values(originals, values, self.roles_are_given)?;
        config.cores = self.cores;
        if self.is_ephemeral {
            config = config.ephemeral();
        }

        // An old dynamic protocol map must not weaken the security set in the properties.
        for listener in self.listener_names() {
            let protocol = self.security_protocol(listener);
            config.protocols.insert(listener.to_uppercase(), protocol);
        }

        Ok(config)
    }

    /// Fills in the fields, and rejects configs that contradict each other.
    fn from_values(
        originals: Properties,
        values: ConfigValues,
        roles_are_given: bool,
    ) -> Result<BrokerConfig, ConfigError> {
        let short = |name| values.value(name).as_i16().unwrap_or_default();
        let int = |name| values.int(name);
        let long = |name| values.long(name);
        let boolean = |name| values.boolean(name);

        let log_dirs = log_dirs(&values);
        let metadata_log_dir = match values.value("metadata.log.dir").as_str() {
            Some(dir) => dir.into(),
            None => log_dirs[0].clone(),
        };

        let protocols = listeners::security_protocols(&originals, &values)?;
        let listeners = listeners::parse_endpoints(values.list("listeners"), &protocols, true)?;
        let advertised = match values.value("advertised.listeners").as_list() {
            Some(advertised) => listeners::parse_endpoints(advertised, &protocols, false)?,
            None => listeners.clone(),
        };

        let controller_listener_names = values.list("controller.listener.names").to_vec();
        let (advertised_controller_listeners, advertised_listeners) = advertised
            .into_iter()
            .partition(|endpoint| controller_listener_names.contains(&endpoint.listener));
        let inter_broker_listener_name =
            listeners::inter_broker_listener_name(&originals, &values, &protocols)?;

        let config = BrokerConfig {
            node_id: int("node.id"),
            process_roles: process_roles(&values),
            broker_rack: values.value("broker.rack").to_text(),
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
            authorizer: authorizer::build_authorizer(&originals)
                .map_err(|error| ConfigError::Config(error.0))?,
            topic_policy: Arc::new(TopicPolicy::of(&originals)?),
            warnings: warnings::of_properties(&originals),
            roles_are_given,
            protocols,
            cores: std::thread::available_parallelism().map_or(1, usize::from),
            topic_values: ConfigValues::new(),
            log_defaults: Arc::default(),
            is_ephemeral: false,
            references: Properties::new(),
            originals,
            values,
        };

        validate::check(&config)?;
        config.with_topic_defaults()
    }

    fn with_topic_defaults(mut self) -> Result<BrokerConfig, ConfigError> {
        self.topic_values = config::topic().parse(&self.topic_defaults())?;
        let syncs_sole_replica = !self.originals.contains_key("log.flush.interval.messages");
        self.log_defaults = Arc::new(log_config::from_values(
            &self.topic_values,
            syncs_sole_replica,
        ));
        Ok(self)
    }
}

/// Sets what Kafka requires in a properties file, and the defaults that depend on other settings.
fn add_implicit_properties(originals: &mut Properties, roles_are_given: bool) {
    let id = originals.get("node.id").or(originals.get("broker.id"));
    let id = id.map_or("1", String::as_str).to_owned();
    let has_tiering = originals
        .get("remote.log.storage.system.enable")
        .is_some_and(|text| text.trim().eq_ignore_ascii_case("true"));

    let mut set_default = |name: &str, value: &str| {
        originals.entry(name.to_owned()).or_insert(value.to_owned());
    };
    set_default("node.id", &id);
    set_default("broker.id", &id);
    set_default("process.roles", "broker,controller");
    set_default("controller.listener.names", "CONTROLLER");

    if !roles_are_given {
        for name in SINGLE_NODE_REPLICA_CONFIGS {
            set_default(name, "1");
        }
    }

    // Differs: Kafka defaults to false, so a new replica copies the leader's whole local log.
    if has_tiering {
        set_default(log_config::SKIP_UPLOADED, "true");
    }
}

fn process_roles(values: &ConfigValues) -> Vec<ProcessRole> {
    let role = |name: &String| match name.as_str() {
        "broker" => ProcessRole::Broker,
        _ => ProcessRole::Controller,
    };
    values.list("process.roles").iter().map(role).collect()
}

/// Returns at least one directory, because neither config may be an empty list.
fn log_dirs(values: &ConfigValues) -> Vec<PathBuf> {
    let dirs = values
        .value("log.dirs")
        .as_list()
        .unwrap_or(values.list("log.dir"));
    dirs.iter().map(PathBuf::from).collect()
}
