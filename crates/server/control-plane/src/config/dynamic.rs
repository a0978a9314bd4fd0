//! A node's effective configs. In order of precedence: per-broker dynamic configs, cluster-wide
//! dynamic defaults, and static properties.
//!
//! Invariant: the current configs are always valid as a whole. A change that would make them
//! invalid has no effect and is logged, because a record in the metadata log can no longer be
//! refused. Source: `DynamicBrokerConfig`.
//!
//! Differs: after one invalid change, Kafka drops all other changes too. A starting node would use
//! only its static properties, and delete records according to their retention.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use ottla_log::internal::unapplied::{DROPPED_CONFIGS_WARNING, PROVIDERS, is_provider_reference};
use ottla_log::metadata::config::{self, ConfigError, UpdateMode, synonyms};
use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::{ConfigResource, ConfigResourceType, MetadataImage};
use ottla_log::metadata::publisher::Publisher;
use ottla_log::storage::config::LogConfig;
use ottla_wire::common::properties::EXTRA_SECURITY_PROPERTIES;
use ottla_wire::internal::Collect;
use ottla_wire::internal::sync::Mutex;
use tokio::sync::watch;

use super::references::{self, resolve_all};
use super::stored_warnings::LoggedWarnings;
use super::{BrokerConfig, Endpoint, fallbacks};
use crate::config::authorizer::AUTHORIZER_CONFIGS;

type Properties = BTreeMap<String, String>;

/// The listener configs that may be set cluster-wide. All others are per-broker.
const CLUSTER_WIDE_LISTENER_CONFIGS: [&str; 3] = [
    "max.connections",
    "max.connection.creation.rate",
    "num.network.threads",
];

/// Configs with these prefixes change atomically, so that no listener is half secured.
const LISTENER_PREFIXES: [&str; 5] = [
    "listener",
    "advertised.listeners",
    "ssl.",
    "sasl.",
    "principal.",
];

const TIMESTAMP_TYPE: &str = "log.message.timestamp.type";
const TIMESTAMP_TYPE_WARNING: &str =
    "; topics without a message.timestamp.type of their own refuse records until it is set again";

/// Thread counts that one change may at most double or halve.
const THREAD_COUNTS: [&str; 4] = [
    "num.io.threads",
    "num.replica.fetchers",
    "num.recovery.threads.per.data.dir",
    "background.threads",
];

/// Dynamic configs (other than listeners') that need a restart, with their warnings.
const RESTART_REQUIRED_CONFIGS: [(&str, &str); 2] = [
    (
        "num.replica.fetchers",
        "counts only after a restart of this broker",
    ),
    (
        "num.recovery.threads.per.data.dir",
        "counts only after a restart of this broker, and only in its properties file",
    ),
];

/// A component that can reject a config change.
pub trait Reconfigurable: std::fmt::Debug + Send + Sync {
    fn validate(&self, old: &BrokerConfig, new: &BrokerConfig) -> Result<(), String>;
}

/// A config's raw value and its value with provider references resolved.
#[derive(Clone, Debug, PartialEq)]
struct ConfigEntry {
    text: String,
    value: String,
}

impl ConfigEntry {
    fn literal(text: &str) -> ConfigEntry {
        ConfigEntry {
            text: text.to_owned(),
            value: text.to_owned(),
        }
    }
}

/// The dynamic configs: [cluster-wide, per-broker].
type ConfigLayers = [BTreeMap<String, ConfigEntry>; 2];

/// The stored configs that are individually valid, and the errors to log.
#[derive(Debug, Default, PartialEq)]
struct ParsedLayers {
    layers: ConfigLayers,
    errors: BTreeSet<String>,
    lacks_timestamp_type: bool,
}

/// The cached result of the last update, to avoid repeating its work and its error logs.
#[derive(Debug, Default)]
struct LastUpdate {
    seen: ParsedLayers,
    applied: ConfigLayers,
    logged: BTreeSet<String>,
}

/// The dynamic configs by source, and the resulting effective config.
#[derive(Debug)]
pub struct Snapshot {
    /// The configs that are set for all brokers of the cluster.
    pub defaults: Properties,
    /// The configs that are set for this broker.
    pub broker: Properties,
    pub(super) current: Arc<BrokerConfig>,
}

/// The current configs of a node.
#[derive(Debug)]
pub struct DynamicConfig {
    static_config: Arc<BrokerConfig>,
    snapshot: watch::Sender<Arc<Snapshot>>,
    mentions: LoggedWarnings,
    last_update: Mutex<LastUpdate>,
    lacks_timestamp_type: AtomicBool,
    has_lacked_timestamp_type: AtomicBool,
    /// The wrapper keeps this public type unwind safe.
    reconfigurable: OnceLock<AssertUnwindSafe<Arc<dyn Reconfigurable>>>,
}

impl DynamicConfig {
    /// Creates the initial config from the static properties alone.
    pub fn new(static_config: Arc<BrokerConfig>) -> DynamicConfig {
        let current = Arc::clone(&static_config);
        let snapshot = Snapshot {
            defaults: Properties::new(),
            broker: Properties::new(),
            current,
        };
        DynamicConfig {
            static_config,
            snapshot: watch::Sender::new(Arc::new(snapshot)),
            mentions: LoggedWarnings::default(),
            last_update: Mutex::default(),
            lacks_timestamp_type: AtomicBool::new(false),
            has_lacked_timestamp_type: AtomicBool::new(false),
            reconfigurable: OnceLock::new(),
        }
    }

    /// Adds `part` to the checks of [`DynamicConfig::validate`].
    #[doc(hidden)]
    pub fn add_validator(&self, part: Arc<dyn Reconfigurable>) {
        self.reconfigurable.get_or_init(|| AssertUnwindSafe(part));
    }

    /// Returns the static config from the properties file.
    pub fn static_config(&self) -> &Arc<BrokerConfig> {
        &self.static_config
    }

    /// Returns the current configs.
    pub fn current(&self) -> Arc<BrokerConfig> {
        Arc::clone(&self.snapshot.borrow().current)
    }

    /// Waits until the config differs from `known`, and returns the new config.
    pub async fn changed(&self, known: &Arc<BrokerConfig>) -> Arc<BrokerConfig> {
        let mut changes = self.snapshot.subscribe();
        // The wait cannot fail, because `self` owns the sender.
        let _ = changes
            .wait_for(|snapshot| !Arc::ptr_eq(&snapshot.current, known))
            .await;
        self.current()
    }

    #[doc(hidden)]
    pub fn snapshot(&self) -> Arc<Snapshot> {
        Arc::clone(&self.snapshot.borrow())
    }

    /// Returns whether this node has ever been unable to determine the default timestamp type.
    #[doc(hidden)]
    pub fn has_lacked_timestamp_type(&self) -> bool {
        self.has_lacked_timestamp_type.load(Ordering::Relaxed)
    }

    /// Returns whether `of_log` has the timestamp type configured for `topic`. There is no safe
    /// fallback: `CreateTime` can expire records early, and `LogAppendTime` overwrites timestamps.
    #[doc(hidden)]
    pub fn has_correct_timestamp_type(
        &self,
        image: &MetadataImage,
        topic: &str,
        of_log: &LogConfig,
    ) -> bool {
        let is_own = image
            .configs
            .value(&ConfigResource::topic(topic), "message.timestamp.type")
            .is_some();
        // Log configs are updated slightly later than the node's config.
        (is_own || !self.lacks_timestamp_type.load(Ordering::Acquire))
            && of_log.message_timestamp_type == self.log_config(image, topic).message_timestamp_type
    }

    /// Returns a topic's log config: its overrides in `image` on top of this node's defaults.
    pub fn log_config(&self, image: &MetadataImage, topic: &str) -> Arc<LogConfig> {
        let resource = ConfigResource {
            type_: ConfigResourceType::Topic,
            name: topic.to_owned(),
        };
        let none = Properties::new();
        self.current()
            .log_config(image.configs.resource(&resource).map_or(&none, |set| set))
    }

    /// Returns the topic's `max.decompressed.message.bytes`, or `None` if unlimited (the default).
    /// Adding it to [`LogConfig`] would break the public API.
    #[doc(hidden)]
    pub fn max_decompressed_message_bytes(
        &self,
        image: &MetadataImage,
        topic: &str,
    ) -> Option<NonZeroU32> {
        let definition = config::topic().get("max.decompressed.message.bytes")?;
        let resource = ConfigResource {
            type_: ConfigResourceType::Topic,
            name: topic.to_owned(),
        };
        let own = image
            .configs
            .value(&resource, definition.name)
            .and_then(|text| definition.parse(text).ok());
        let value = own.or_else(|| self.current().topic_values.get(definition.name).cloned())?;
        let limit = value.as_i32().filter(|_| {
            definition
                .default_value()
                .is_ok_and(|default| default != value)
        })?;
        NonZeroU32::new(limit.unsigned_abs())
    }

    /// Applies the dynamic broker configs in `image`. Returns whether anything changed.
    pub fn update(&self, image: &MetadataImage) -> bool {
        let mut last = self.last_update.lock();
        let seen = self.read(image, &last.applied, false);
        if seen == last.seen {
            return false;
        }

        last.seen = seen;
        let ParsedLayers {
            layers: wanted,
            mut errors,
            lacks_timestamp_type,
        } = self.read(image, &last.applied, true);
        let (layers, current) = match self.build_config(&wanted) {
            Ok(current) => (wanted, Arc::new(current)),
            Err(_) => self.apply_valid_changes(&last.applied, &wanted, &mut errors),
        };
        for error in errors.difference(&last.logged) {
            tracing::error!("{error}");
        }

        last.logged = errors;
        self.has_lacked_timestamp_type
            .fetch_or(lacks_timestamp_type, Ordering::Relaxed);

        if layers == last.applied {
            self.lacks_timestamp_type
                .store(lacks_timestamp_type, Ordering::Release);
            return false;
        }

        let [defaults, broker] = to_properties(&layers);
        self.snapshot.send_replace(Arc::new(Snapshot {
            defaults,
            broker,
            current,
        }));
        self.lacks_timestamp_type
            .store(lacks_timestamp_type, Ordering::Release);
        last.applied = layers;
        true
    }

    /// Parses this node's dynamic configs from `image`. Entries in `applied` are re-resolved only
    /// if `refresh` is set, and keep their old value if a referenced file is missing.
    fn read(&self, image: &MetadataImage, applied: &ConfigLayers, refresh: bool) -> ParsedLayers {
        let own = ConfigResource {
            type_: ConfigResourceType::Broker,
            name: self.static_config.node_id.to_string(),
        };
        let mut reading = ParsedLayers::default();

        for (resource, per_broker, scope) in [
            (ConfigResource::broker_default(), false, "all brokers"),
            (own, true, "this broker"),
        ] {
            let Some(set) = image.configs.resource(&resource) else {
                continue;
            };

            let at = usize::from(per_broker);
            for (name, text) in set.iter() {
                let known = applied[at].get(name).filter(|entry| entry.text == *text);
                let value = match known {
                    Some(entry) if !refresh => Ok(entry.value.clone()),
                    _ => resolve_dynamic_value(name, text, set, per_broker, &self.static_config),
                };
                let decides_timestamps =
                    name == TIMESTAMP_TYPE && (value.is_ok() || is_provider_reference(text));

                if value.is_err() && is_provider_reference(text) && self.static_config.is_broker() {
                    let advice = "mend or delete it before one of them runs";
                    reading.errors.insert(format!(
                        "Apache Kafka's brokers may fail on {name} of {scope} too, \
                         {DROPPED_CONFIGS_WARNING}; {advice}"
                    ));
                }

                let entry = match value {
                    Ok(value) => Some(ConfigEntry {
                        text: text.clone(),
                        value,
                    }),
                    Err(error) if known.is_some() => {
                        reading.errors.insert(format!(
                            "a dynamic broker config keeps its last value: {name} of {scope}: \
                             {error}"
                        ));
                        known.cloned()
                    }
                    Err(error) => {
                        let stand_in = fallbacks::broker_config_fallback(name);
                        let remark = if decides_timestamps {
                            TIMESTAMP_TYPE_WARNING.to_owned()
                        } else {
                            fallbacks::warning_suffix(stand_in)
                        };
                        reading.errors.insert(format!(
                            "a dynamic broker config is ignored: {name} of {scope}: {error}{remark}"
                        ));
                        stand_in.map(ConfigEntry::literal)
                    }
                };

                if decides_timestamps {
                    reading.lacks_timestamp_type = entry.is_none();
                }
                reading.layers[at].extend(entry.map(|entry| (name.clone(), entry)));
            }
        }

        reading
    }

    /// Applies each change from `applied` to `wanted` that keeps the config valid, and reports the
    /// rest in `errors`. Both layers change together, so an overridden default is never exposed.
    fn apply_valid_changes(
        &self,
        applied: &ConfigLayers,
        wanted: &ConfigLayers,
        errors: &mut BTreeSet<String>,
    ) -> (ConfigLayers, Arc<BrokerConfig>) {
        let names = applied
            .iter()
            .chain(wanted)
            .flat_map(BTreeMap::keys)
            .map(String::as_str);

        let changed = names
            .filter(|name| {
                applied
                    .iter()
                    .zip(wanted)
                    .any(|(old, new)| old.get(*name) != new.get(*name))
            })
            .collect_set();

        let (of_listeners, others): (Vec<&str>, Vec<&str>) =
            changed.into_iter().partition(|name| {
                LISTENER_PREFIXES
                    .iter()
                    .any(|prefix| name.starts_with(*prefix))
            });
        let mut steps: Vec<Vec<&str>> = others
            .into_iter()
            .map(|name| vec![name])
            .chain([of_listeners])
            .collect();

        let mut reached = (applied.clone(), self.current());
        let mut take = |names: &[&str], stand_in: Option<&str>| -> Result<(), ConfigError> {
            let mut layers = reached.0.clone();
            for (layer, wanted) in layers.iter_mut().zip(wanted) {
                for &name in names {
                    match wanted.get(name) {
                        Some(entry) => layer.insert(
                            name.to_owned(),
                            stand_in.map_or_else(|| entry.clone(), ConfigEntry::literal),
                        ),
                        None => layer.remove(name),
                    };
                }
            }

            let current = Arc::new(self.build_config(&layers)?);
            reached = (layers, current);
            Ok(())
        };

        // Repeat, because one change may make another valid.
        loop {
            let before = steps.len();
            steps.retain(|names| take(names, None).is_err());
            if steps.len() == before {
                break;
            }
        }

        for names in &steps {
            let Err(error) = take(names, None) else {
                continue;
            };
            let stand_in = names
                .first()
                .copied()
                .and_then(fallbacks::broker_config_fallback);
            let remark =
                fallbacks::warning_suffix(stand_in.filter(|_| take(names, stand_in).is_ok()));
            errors.insert(format!(
                "a dynamic broker config could not be applied: {}: {error}{remark}",
                names.join(", ")
            ));
        }

        reached
    }

    fn build_config(&self, layers: &ConfigLayers) -> Result<BrokerConfig, ConfigError> {
        let entries = layers
            .iter()
            .flatten()
            .filter(|(name, _)| !name.starts_with(PROVIDERS));
        self.apply_overrides(
            entries
                .map(|(name, entry)| (name.clone(), entry.value.clone()))
                .collect(),
            &to_properties(layers).each_ref(),
        )
    }

    /// Validates the full set of dynamic configs for this broker (`per_broker`) or the cluster.
    pub fn validate(&self, configs: &Properties, per_broker: bool) -> Result<(), ConfigError> {
        let none = |names: BTreeSet<&str>, text: &str| {
            if names.is_empty() {
                return Ok(());
            }
            let names: Vec<_> = names.into_iter().collect();
            Err(ConfigError::Config(format!(
                "{text}: [{}]",
                names.join(", ")
            )))
        };

        let named = |wanted: fn(&str) -> bool| {
            configs
                .keys()
                .map(String::as_str)
                .filter(|name| wanted(name))
                .collect_set()
        };
        none(named(is_static), "Cannot update these configs dynamically")?;
        none(
            named(is_ssl_config),
            "These security configs can be dynamically updated only per-listener using the \
             listener prefix",
        )?;
        super::balancer::check_dynamic_configs(configs, per_broker)?;

        let snapshot = self.snapshot();
        references::check_request(
            configs,
            if per_broker {
                &snapshot.broker
            } else {
                &snapshot.defaults
            },
            &self.static_config,
        )?;

        validate_values(&resolve_all(configs, &self.static_config)?)?;
        if !per_broker {
            none(
                named(is_per_broker),
                "Cannot update these configs at default cluster level, broker id must be specified",
            )?;
        }

        let merged = if per_broker {
            self.merged(&[&snapshot.defaults, configs])
        } else {
            self.merged(&[configs, &snapshot.broker])
        };
        let merged = merged.map_err(|error| match error {
            ConfigError::Requirement(text) => {
                ConfigError::Requirement(format!("requirement failed: {text}"))
            }
            error => error,
        })?;
        self.validate_change(&merged)
    }

    /// Returns the node's properties, overridden by each of the `layers` in turn.
    fn merged(&self, layers: &[&Properties]) -> Result<BrokerConfig, ConfigError> {
        let mut values = Vec::new();
        for layer in layers {
            values.extend(resolve_all(layer, &self.static_config)?);
        }
        self.apply_overrides(values, layers)
    }

    /// Returns the node's properties, overridden by the resolved `values` of `layers`. A config
    /// also replaces its earlier synonyms.
    fn apply_overrides(
        &self,
        values: Vec<(String, String)>,
        layers: &[&Properties],
    ) -> Result<BrokerConfig, ConfigError> {
        let mut merged = self.static_config.originals().clone();
        for (name, value) in values {
            if synonyms::without_listener_prefix(&name).is_none() {
                for synonym in synonyms::of_broker_config(&name) {
                    merged.remove(synonym);
                }
            }
            merged.insert(name, value);
        }
        let mut config = BrokerConfig::reparse(merged, &self.static_config)?;
        config.references = references::certificate_references(layers, &self.static_config);
        Ok(config)
    }

    /// Rejects otherwise valid changes that cannot be applied at runtime.
    fn validate_change(&self, new: &BrokerConfig) -> Result<(), ConfigError> {
        let current = self.current();
        for name in THREAD_COUNTS {
            let old = current.long(name);
            let new = new.long(name);
            let count = format!("Dynamic thread count update validation failed for {name}={new}");
            if new < old / 2 {
                return Err(reconfiguration_error(&format!(
                    "{count}, value should be at least half the current value {old}"
                )));
            }
            if new > old * 2 {
                return Err(reconfiguration_error(&format!(
                    "{count}, value should not be greater than double the current value {old}"
                )));
            }
        }

        let old = current.log_cleaner_threads;
        let new_threads = new.log_cleaner_threads;
        if new_threads < 1 {
            return Err(reconfiguration_error(
                "Log cleaner threads should be at least 1",
            ));
        } else if new_threads < old / 2 {
            return Err(reconfiguration_error(&format!(
                "Log cleaner threads cannot be reduced to less than half the current value {old}"
            )));
        } else if new_threads > old * 2 {
            return Err(reconfiguration_error(&format!(
                "Log cleaner threads cannot be increased to more than double the current value \
                 {old}"
            )));
        }

        for (name, whole, local) in [
            (
                "retention.ms",
                new.log_retention_ms(),
                new.long("log.local.retention.ms"),
            ),
            (
                "retention.bytes",
                new.long("log.retention.bytes"),
                new.long("log.local.retention.bytes"),
            ),
        ] {
            let reason = match local {
                -2 => continue,
                -1 if whole > -1 => {
                    format!("Value must not be -1 as log.{name} value is set as {whole}.")
                }
                _ if whole > -1 && local > whole => {
                    format!("Value must not be more than log.{name} property value: {whole}")
                }
                _ => continue,
            };

            return Err(reconfiguration_error(
                &ConfigError::invalid_value(&format!("log.local.{name}"), local, &reason)
                    .to_string(),
            ));
        }

        for (unit, retention) in [
            ("ms", new.log_retention_ms()),
            ("bytes", new.long("log.retention.bytes")),
        ] {
            let checked =
                ottla_log::internal::check_remote_copy_lag(unit, retention, &|name| new.long(name));
            checked.map_err(|error| reconfiguration_error(&error.to_string()))?;
        }

        let moved = |new: &&Endpoint| {
            self.static_config
                .listeners
                .iter()
                .any(|old| old.listener == new.listener && old != *new)
        };

        if let Some(Endpoint { listener, .. }) = new.listeners.iter().find(moved) {
            let text = format!(
                "listener {listener} has its address in the node's properties, and only a restart \
                 changes it"
            );
            return Err(reconfiguration_error(&text));
        }

        let names = |endpoints: &[Endpoint]| {
            endpoints
                .iter()
                .map(|endpoint| endpoint.listener.clone())
                .collect::<Vec<_>>()
        };

        // Differs: if `advertised.listeners` is not set, it has the value of `listeners`, and Kafka
        // then refuses to remove any listener. This broker allows it.
        let advertised = if current.originals().contains_key("advertised.listeners") {
            &*current.advertised_listeners
        } else {
            &[]
        };
        let advertised = names(advertised);
        let listeners = names(&new.listeners);

        if !advertised
            .iter()
            .all(|listener| listeners.contains(listener))
        {
            let sets = (advertised.join(", "), listeners.join(", "));
            return Err(reconfiguration_error(&format!(
                "Advertised listeners 'Set({})' must be a subset of listeners 'Set({})'",
                sets.0, sets.1
            )));
        }

        self.reconfigurable.get().map_or(Ok(()), |part| {
            part.validate(&current, new)
                .map_err(|reason| reconfiguration_error(&reason))
        })
    }
}

fn to_properties(layers: &ConfigLayers) -> [Properties; 2] {
    layers.each_ref().map(|layer| {
        layer
            .iter()
            .map(|(name, entry)| (name.clone(), entry.text.clone()))
            .collect_map()
    })
}

/// Returns Kafka's error for a rejected reconfiguration. The message is odd because Kafka mixes up
/// the cause and the message of its exception.
fn reconfiguration_error(reason: &str) -> ConfigError {
    ConfigError::Config(format!(
        "Invalid value org.apache.kafka.common.config.ConfigException: {reason} for configuration \
         Invalid dynamic configuration"
    ))
}

impl DynamicConfig {
    /// Logs the config warnings that publishing `image` for the first time would log.
    #[doc(hidden)]
    pub fn log_config_warnings(&self, image: &MetadataImage) {
        self.mentions.log_warnings(
            image,
            &self.static_config,
            image.configs.iter().map(|(resource, _)| resource),
        );
    }
}

impl Publisher for DynamicConfig {
    fn name(&self) -> &str {
        "DynamicConfig"
    }

    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        let old = self.current();
        if self.update(image) && old.is_broker() {
            let new = self.current();
            for (name, advice) in RESTART_REQUIRED_CONFIGS
                .into_iter()
                .filter(|(name, _)| old.long(name) != new.long(name))
            {
                tracing::warn!("{name}={} {advice}", new.long(name));
            }
        }
        self.mentions
            .log_warnings(image, &self.static_config, delta.changed_configs());
    }
}

/// Returns whether changing this broker config requires a restart.
pub(super) fn is_static(name: &str) -> bool {
    AUTHORIZER_CONFIGS.contains(&name)
        || super::metrics::is_known(name)
        || super::schema_validation::is_known(name)
        || super::backup::CONFIG_NAMES.contains(&name)
        || super::scrub::CONFIG_NAMES.contains(&name)
        || config::formatting::NAMES.contains(&name)
        || ottla_controller::topic_policy::CONFIG_NAMES.contains(&name)
        || name == super::SERVICES
        || name == super::HANG_TIMEOUT
        || name == super::BOOTSTRAP_TIMEOUT
        || name == super::INITIAL_USERS_FILE
        || name == super::METADATA_USERS_ENABLE
        || config::broker()
            .get(name)
            .is_some_and(|definition| definition.update_mode == UpdateMode::ReadOnly)
}

/// Returns whether this is a key or certificate config without a listener prefix.
fn is_ssl_config(name: &str) -> bool {
    const CONFIGS: [&str; 10] = [
        "ssl.keystore.type",
        "ssl.keystore.location",
        "ssl.keystore.password",
        "ssl.key.password",
        "ssl.keystore.certificate.chain",
        "ssl.keystore.key",
        "ssl.truststore.type",
        "ssl.truststore.location",
        "ssl.truststore.password",
        "ssl.truststore.certificates",
    ];
    CONFIGS.contains(&name)
        || (name.starts_with("ssl.")
            && EXTRA_SECURITY_PROPERTIES
                .iter()
                .any(|(known, _)| *known == name))
}

/// Returns whether an open listener can apply a change to this (unprefixed) config.
pub(crate) fn is_reconfigurable(name: &str) -> bool {
    is_ssl_config(name) || CLUSTER_WIDE_LISTENER_CONFIGS.contains(&name)
}

/// Returns whether this config can only be set per broker.
fn is_per_broker(name: &str) -> bool {
    match synonyms::without_listener_prefix(name) {
        Some(base) => !CLUSTER_WIDE_LISTENER_CONFIGS.contains(&base),
        None => config::broker()
            .get(name)
            .is_some_and(|definition| definition.update_mode == UpdateMode::PerBroker),
    }
}

/// Checks each value's type and bounds, and that it needs no unsupported feature.
fn validate_values(configs: &Properties) -> Result<(), ConfigError> {
    super::structured::check(configs)?;
    let text_of = |name: &str| {
        configs.get(name).or_else(|| {
            configs
                .iter()
                .find(|(set, _)| synonyms::without_listener_prefix(set) == Some(name))
                .map(|(_, text)| text)
        })
    };
    config::dynamic_broker()
        .iter()
        .filter_map(|definition| Some((definition, text_of(definition.name)?)))
        .try_for_each(|(definition, text)| {
            definition
                .parse(text)
                .and_then(|_| definition.check_effect(text))
        })
}

/// Resolves and validates a dynamic config. Rejects static configs, invalid values, and per-broker
/// configs that are set cluster-wide.
fn resolve_dynamic_value(
    name: &str,
    text: &str,
    configs: &Properties,
    per_broker: bool,
    node: &BrokerConfig,
) -> Result<String, ConfigError> {
    let value = references::resolve(name, text, configs, node)?;
    validate_values(&BTreeMap::from([(name.to_owned(), value.clone())]))?;
    let is_misplaced = if per_broker {
        super::balancer::NAMES.contains(&name)
    } else {
        is_per_broker(name)
    };
    if is_static(name) || is_ssl_config(name) || is_misplaced {
        return Err(ConfigError::Config(
            "the config cannot be set dynamically at this level".to_owned(),
        ));
    }
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_log::metadata::image::Provenance;
    use ottla_log::metadata::record::MetadataRecord;
    use ottla_wire::protocol::messages::ConfigRecord;

    fn node(pairs: &[(&str, &str)]) -> DynamicConfig {
        let properties = pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        DynamicConfig::new(Arc::new(
            BrokerConfig::from_properties(&properties).expect("valid"),
        ))
    }

    /// Returns an image with these configs, given as (broker id or "", name, value).
    fn image(configs: &[(&str, &str, &str)]) -> MetadataImage {
        let mut delta = MetadataDelta::new(Arc::default());
        for (broker, name, value) in configs {
            let record = ConfigRecord {
                resource_type: ConfigResourceType::Broker.code(),
                resource_name: (*broker).to_owned(),
                name: (*name).to_owned(),
                value: Some((*value).to_owned()),
                ..Default::default()
            };
            delta
                .replay(&MetadataRecord::from(record))
                .expect("replayed");
        }
        delta.apply(Provenance::default())
    }

    #[test]
    fn precedence_is_broker_then_cluster_then_file() {
        let node = node(&[("message.max.bytes", "100")]);
        assert_eq!(node.current().message_max_bytes, 100);
        assert!(node.update(&image(&[("", "message.max.bytes", "200")])));
        assert_eq!(node.current().message_max_bytes, 200);
        let both = image(&[
            ("", "message.max.bytes", "200"),
            ("1", "message.max.bytes", "300"),
            ("2", "message.max.bytes", "400"),
        ]);
        assert!(node.update(&both));
        assert_eq!(node.current().message_max_bytes, 300);
        assert!(!node.update(&both), "nothing new");
        assert!(node.update(&image(&[])));
        assert_eq!(node.current().message_max_bytes, 100);
    }

    #[test]
    fn a_dynamic_config_hides_its_synonyms_in_the_file() {
        let node = node(&[("log.retention.ms", "5")]);
        node.update(&image(&[("", "log.retention.ms", "7")]));
        assert_eq!(node.log_config(&image(&[]), "t").retention_ms, 7);
    }

    #[test]
    fn inapplicable_dynamic_configs_are_ignored() {
        let node = node(&[]);
        node.update(&image(&[
            ("", "num.partitions", "7"),
            ("", "message.max.bytes", "many"),
            ("", "listeners", "PLAINTEXT://:1"),
            ("", "log.retention.bytes", "9"),
        ]));
        let current = node.current();
        assert_eq!(
            (
                current.num_partitions,
                current.message_max_bytes,
                current.long("log.retention.bytes")
            ),
            (1, 1_048_588, 9)
        );
        assert_eq!(current.listeners[0].port, 9092);
    }

    #[test]
    fn an_invalid_change_does_not_block_others() {
        let node = node(&[]);
        node.update(&image(&[("", "message.max.bytes", "200")]));
        assert!(node.update(&image(&[
            ("", "message.max.bytes", "300"),
            ("", "log.roll.ms", "0")
        ])));
        assert_eq!(node.current().message_max_bytes, 300);
    }
}
