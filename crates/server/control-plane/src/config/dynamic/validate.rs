//! Decides which dynamic configs a request may set, and which stored ones a node applies.
//!
//! Source: `DynamicBrokerConfig.validate`.

use std::collections::BTreeMap;

use ottla_controller::config_names::BALANCER_CONFIGS;
use ottla_log::metadata::config::{self, ConfigError, UpdateMode, rules, synonyms};
use ottla_log::settings;
use ottla_log::settings::needs_restart;

use super::DynamicConfig;
use crate::config::references::{self, resolve_all};
use crate::config::{
    BrokerConfig, DEATH_WATCH_ENABLE, FETCHERS, Properties, balancer, listeners, structured,
};

/// The listener configs that may be set cluster-wide. All others are per-broker.
const CLUSTER_WIDE_LISTENER_CONFIGS: [&str; 3] = [
    "max.connections",
    "max.connection.creation.rate",
    "num.network.threads",
];

/// Thread counts that one change may at most double or halve.
const THREAD_COUNTS: [&str; 4] = [
    "num.io.threads",
    FETCHERS,
    "num.recovery.threads.per.data.dir",
    "background.threads",
];

impl DynamicConfig {
    /// Validates the full set of dynamic configs for this broker (`per_broker`) or the cluster.
    pub fn validate(
        &self,
        configs: &BTreeMap<String, String>,
        per_broker: bool,
    ) -> Result<(), ConfigError> {
        reject_names(
            configs,
            needs_restart,
            "Cannot update these configs dynamically",
        )?;
        reject_names(
            configs,
            is_ssl_config,
            "These security configs can be dynamically updated only per-listener using the \
             listener prefix",
        )?;

        balancer::check_dynamic_configs(configs, per_broker)?;
        for setting in settings::own().filter(|setting| setting.is_dynamic()) {
            setting.read(configs)?;
        }

        // This has no effect as a dynamic config, but older nodes cannot apply an invalid value.
        settings::read(DEATH_WATCH_ENABLE, configs)?;

        let snapshot = self.snapshot();
        let (stored, layers) = if per_broker {
            (&snapshot.broker, [&snapshot.defaults, configs])
        } else {
            (&snapshot.defaults, [configs, &snapshot.broker])
        };
        references::check_request(configs, stored, &self.static_config)?;
        validate_values(&resolve_all(configs, &self.static_config)?)?;

        if !per_broker {
            reject_names(
                configs,
                is_per_broker,
                "Cannot update these configs at default cluster level, broker id must be specified",
            )?;
        }

        let merged = self.merged(&layers).map_err(|error| match error {
            ConfigError::Requirement(text) => {
                ConfigError::Requirement(format!("requirement failed: {text}"))
            }
            error => error,
        })?;

        // The message is odd because Kafka mixes up the cause and the message of its exception.
        self.validate_change(&merged).map_err(|reason| {
            ConfigError::Config(format!(
                "Invalid value org.apache.kafka.common.config.ConfigException: {reason} for \
                 configuration Invalid dynamic configuration"
            ))
        })
    }

    /// Resolves and validates one of the `stored` configs. Rejects static configs, invalid values,
    /// and configs that are set at the wrong level.
    pub(super) fn resolve_stored(
        &self,
        name: &str,
        text: &str,
        stored: &Properties,
        per_broker: bool,
    ) -> Result<String, ConfigError> {
        let value = references::resolve(name, text, stored, &self.static_config)?;
        validate_values(&[(name.to_owned(), value.clone())].into())?;

        let is_misplaced = if per_broker {
            BALANCER_CONFIGS.contains(&name)
        } else {
            is_per_broker(name)
        };
        if needs_restart(name) || is_ssl_config(name) || is_misplaced {
            return Err(ConfigError::Config(
                "the config cannot be set dynamically at this level".to_owned(),
            ));
        }

        Ok(value)
    }

    /// Returns the node's properties, overridden by each of the `layers` in turn.
    fn merged(&self, layers: &[&Properties]) -> Result<BrokerConfig, ConfigError> {
        let mut values = Vec::new();
        for layer in layers {
            values.extend(resolve_all(layer, &self.static_config)?);
        }
        self.apply_overrides(values, layers)
    }

    /// Rejects otherwise valid changes that cannot be applied at runtime.
    fn validate_change(&self, new: &BrokerConfig) -> Result<(), String> {
        let current = self.current();
        validate_thread_counts(&current, new)?;
        validate_cleaner_threads(current.log_cleaner_threads, new.log_cleaner_threads)?;

        let retentions = [
            ("ms", new.log_retention_ms()),
            ("bytes", new.long("log.retention.bytes")),
        ];
        rules::validate_local_retention(&new.values, "log.", retentions)
            .map_err(|error| error.to_string())?;

        self.validate_listeners(&current, new)?;

        match self.reconfigurable.get() {
            Some(part) => part.validate(&current, new),
            None => Ok(()),
        }
    }

    fn validate_listeners(&self, current: &BrokerConfig, new: &BrokerConfig) -> Result<(), String> {
        for endpoint in &new.listeners {
            let mut of_file = self.static_config.listeners.iter();
            if of_file.any(|old| old.listener == endpoint.listener && old != endpoint) {
                return Err(format!(
                    "listener {} has its address in the node's properties, and only a restart \
                     changes it",
                    endpoint.listener
                ));
            }
        }

        // Differs: if `advertised.listeners` is not set, it has the value of `listeners`, and Kafka
        // then refuses to remove any listener. This broker allows it.
        let advertised = listeners::names(&current.advertised_listeners);
        let listeners = listeners::names(&new.listeners);
        if current.originals.contains_key("advertised.listeners")
            && advertised.iter().any(|name| !listeners.contains(name))
        {
            return Err(format!(
                "Advertised listeners 'Set({})' must be a subset of listeners 'Set({})'",
                advertised.join(", "),
                listeners.join(", ")
            ));
        }

        Ok(())
    }
}

fn validate_thread_counts(current: &BrokerConfig, new: &BrokerConfig) -> Result<(), String> {
    for name in THREAD_COUNTS {
        let old = current.long(name);
        let count = new.thread_count(name);
        let failure = format!("Dynamic thread count update validation failed for {name}={count}");
        if count < old / 2 {
            return Err(format!(
                "{failure}, value should be at least half the current value {old}"
            ));
        }

        // The default number of fetchers may be above Kafka's. Scripts may start from either.
        // Deleting the setting returns to the default, however far away that is.
        let old = current.thread_count(name);
        if new.long(name) > old * 2 {
            return Err(format!(
                "{failure}, value should not be greater than double the current value {old}"
            ));
        }
    }

    Ok(())
}

fn validate_cleaner_threads(old: i32, new: i32) -> Result<(), String> {
    if new < 1 {
        Err("Log cleaner threads should be at least 1".to_owned())
    } else if new < old / 2 {
        Err(format!(
            "Log cleaner threads cannot be reduced to less than half the current value {old}"
        ))
    } else if new > old * 2 {
        Err(format!(
            "Log cleaner threads cannot be increased to more than double the current value {old}"
        ))
    } else {
        Ok(())
    }
}

/// Checks each value's type and bounds, and that it needs no unsupported feature.
fn validate_values(configs: &Properties) -> Result<(), ConfigError> {
    structured::check(configs)?;

    for definition in config::dynamic_broker().iter() {
        let of_listener = configs
            .iter()
            .find(|(name, _)| synonyms::without_listener_prefix(name) == Some(definition.name));
        if let Some((_, text)) = configs.get_key_value(definition.name).or(of_listener) {
            definition.parse(text)?;
            definition.check_effect(text)?;
        }
    }

    Ok(())
}

fn reject_names(
    configs: &Properties,
    is_forbidden: fn(&str) -> bool,
    message: &str,
) -> Result<(), ConfigError> {
    let names: Vec<&str> = configs
        .keys()
        .map(String::as_str)
        .filter(|name| is_forbidden(name))
        .collect();
    if names.is_empty() {
        return Ok(());
    }
    Err(ConfigError::Config(format!(
        "{message}: [{}]",
        names.join(", ")
    )))
}

/// Returns whether this is a key or certificate config without a listener prefix.
fn is_ssl_config(name: &str) -> bool {
    let is_of_store = name.starts_with("ssl.keystore.") || name.starts_with("ssl.truststore.");
    settings::get(name).is_some_and(|setting| {
        is_of_store || name == "ssl.key.password" || (name.starts_with("ssl.") && setting.is_own)
    })
}

/// Returns whether an open listener can apply a change to this (unprefixed) config.
pub(crate) fn is_reconfigurable(name: &str) -> bool {
    is_ssl_config(name) || CLUSTER_WIDE_LISTENER_CONFIGS.contains(&name)
}

/// Returns whether this config can only be set per broker.
fn is_per_broker(name: &str) -> bool {
    match synonyms::without_listener_prefix(name) {
        Some(base) => !CLUSTER_WIDE_LISTENER_CONFIGS.contains(&base),
        None => settings::get(name)
            .is_some_and(|setting| setting.definition.update_mode == UpdateMode::PerBroker),
    }
}
