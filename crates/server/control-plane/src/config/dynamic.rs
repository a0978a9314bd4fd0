//! A node's effective configs. In order of precedence: per-broker dynamic configs, cluster-wide
//! dynamic defaults, and static properties.
//!
//! Invariant: the current configs are always valid as a whole. A change that would make them
//! invalid has no effect and is logged, because a record in the metadata log can no longer be
//! refused. Source: `DynamicBrokerConfig`.
//!
//! Differs: after one invalid change, Kafka drops all other changes too. A starting node would use
//! only its static properties, and delete records according to their retention.

mod layers;
mod validate;

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use ottla_log::metadata::config::{ConfigError, synonyms};
use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::{ConfigResource, MetadataImage};
use ottla_log::metadata::publisher::Publisher;
use ottla_log::storage::config::LogConfig;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::stored_warnings::LoggedWarnings;
use super::{BrokerConfig, Properties, references};
use layers::{ConfigLayers, ParsedLayers, to_properties};
pub(crate) use validate::is_reconfigurable;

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
    logged_warnings: LoggedWarnings,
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
            logged_warnings: LoggedWarnings::default(),
            last_update: Mutex::default(),
            lacks_timestamp_type: AtomicBool::new(false),
            has_lacked_timestamp_type: AtomicBool::new(false),
            reconfigurable: OnceLock::new(),
        }
    }

    /// Adds `part` to the checks of [`DynamicConfig::validate`].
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

    pub fn snapshot(&self) -> Arc<Snapshot> {
        Arc::clone(&self.snapshot.borrow())
    }

    /// Returns whether this node has ever been unable to determine the default timestamp type.
    pub fn has_lacked_timestamp_type(&self) -> bool {
        self.has_lacked_timestamp_type.load(Ordering::Relaxed)
    }

    /// Returns whether `of_log` has the timestamp type configured for `topic`. There is no safe
    /// fallback: `CreateTime` can expire records early, and `LogAppendTime` overwrites timestamps.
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
        let resource = ConfigResource::topic(topic);
        let none = Properties::new();
        self.current()
            .log_config(image.configs.resource(&resource).map_or(&none, |set| set))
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

        let has_changed = layers != last.applied;
        if has_changed {
            let [defaults, broker] = to_properties(&layers);
            self.snapshot.send_replace(Arc::new(Snapshot {
                defaults,
                broker,
                current,
            }));
            last.applied = layers;
        }

        // This comes last, so that no reader sees the flag cleared before the new config is there.
        self.lacks_timestamp_type
            .store(lacks_timestamp_type, Ordering::Release);
        has_changed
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

        let mut config = self.static_config.reparse(merged)?;
        config.references = references::certificate_references(layers, &self.static_config);
        Ok(config)
    }

    /// Logs the config warnings that publishing `image` for the first time would log.
    pub fn log_config_warnings(&self, image: &MetadataImage) {
        self.logged_warnings.log_warnings(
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
            for (name, advice) in RESTART_REQUIRED_CONFIGS {
                let count = new.thread_count(name);
                if count != old.thread_count(name) {
                    tracing::warn!("{name}={count} {advice}");
                }
            }
        }

        self.logged_warnings
            .log_warnings(image, &self.static_config, delta.changed_configs());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_log::metadata::image::{ConfigResourceType, Provenance};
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

    fn validate(node: &DynamicConfig, name: &str, value: &str) -> Result<(), ConfigError> {
        node.validate(&[(name.to_owned(), value.to_owned())].into(), false)
    }

    #[test]
    fn read_only_settings_are_rejected_unless_a_release_accepted_them() {
        let node = node(&[]);
        for name in [
            "remote.backup.interval.ms",
            "super.users",
            "confluent.ssl.protocol",
        ] {
            let error = validate(&node, name, "1").expect_err(name);
            assert_eq!(
                error.to_string(),
                format!("Cannot update these configs dynamically: [{name}]")
            );
        }

        for name in [
            "log.trust.compressed.batches",
            "rsm.config.chunk.size",
            "my.plugin.key",
        ] {
            validate(&node, name, "anything").expect(name);
        }
        validate(&node, "controller.death.watch.enable", "off").expect_err("not a boolean");
    }

    #[test]
    fn stored_values_of_ottlas_settings_apply_only_if_they_are_dynamic_and_valid() {
        let node = node(&[("balancer.max.moves", "7")]);
        node.update(&image(&[
            ("", "balancer.skew.ms", "2000"),
            ("", "balancer.max.moves", "many"),
            ("", "log.trust.compressed.batches", "true"),
            ("", "controller.death.watch.enable", "false"),
        ]));

        let current = node.current();
        assert_eq!(current.long("balancer.skew.ms"), 2000);
        assert_eq!(current.long("balancer.max.moves"), 7);
        assert!(!current.trusts_compressed_batches());
        assert!(!current.has_death_watch(), "as in the releases");
        // An operator must see the invalid value to delete it.
        assert_eq!(node.snapshot().defaults["balancer.max.moves"], "many");
    }

    #[test]
    fn the_number_of_fetchers_may_change_from_kafkas_default_or_from_the_described_one() {
        let mut config = BrokerConfig::from_properties(&Properties::new()).expect("valid");
        config.cores = 16;
        let node = DynamicConfig::new(Arc::new(config));

        for count in ["1", "4", "8"] {
            validate(&node, "num.replica.fetchers", count).expect(count);
        }
        validate(&node, "num.replica.fetchers", "9").expect_err("more than twice as many");

        node.update(&image(&[("", "num.replica.fetchers", "8")]));
        node.validate(&Properties::new(), false)
            .expect("the default of 4 is half as many");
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
