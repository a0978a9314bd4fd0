//! Balancer configs (ottla-only). Cluster-wide values override the active controller's properties.

use std::time::Duration;

use ottla_balance::{ActionDelays, DiskLimit, Mode, Rules, excluded_topics};
use ottla_controller::balancer::{StoredSettings, stored_settings};
use ottla_controller::config_names::BALANCER_CONFIGS as NAMES;
use ottla_log::metadata::config::ConfigError;
use ottla_log::metadata::image::{ConfigResource, MetadataImage};
use ottla_log::settings;
use ottla_wire::common::pattern::Pattern;

use super::Properties;

#[derive(Clone)]
pub struct BalancerConfig {
    pub rules: Rules,
    pub timers: ActionDelays,
    pub bytes_per_second: u64,
    excluded: Option<Pattern>,
    delete_strays: bool,
}

impl Default for BalancerConfig {
    fn default() -> BalancerConfig {
        BalancerConfig::from_properties(&Properties::new()).expect("the defaults are valid")
    }
}

impl BalancerConfig {
    fn from_properties(properties: &Properties) -> Result<BalancerConfig, ConfigError> {
        let value = |name| settings::read(name, properties);
        let number = |name| settings::read_number(name, properties);

        let mode_name = value("balancer.mode")?.to_string();
        let mode = Mode::ALL
            .into_iter()
            .find(|mode| mode.name().eq_ignore_ascii_case(&mode_name));

        let excluded = match value("balancer.exclude.topics")?.as_str() {
            None | Some("") => None,
            Some(list) => Some(Pattern::whole(&excluded_topics(list).join("|")).map_err(
                |error| ConfigError::Config(format!("balancer.exclude.topics={list}: {error}")),
            )?),
        };

        Ok(BalancerConfig {
            rules: Rules {
                mode: mode.unwrap_or(Mode::Advise),
                is_paused: value("balancer.paused")?.as_bool() == Some(true),
                disk_limit: DiskLimit(number("balancer.disk.max.percent")? as u8),
                max_moves: number("balancer.max.moves")? as usize,
            },
            timers: ActionDelays {
                heal_after: Duration::from_millis(number("balancer.broker.failure.ms")?),
                even_after: Duration::from_millis(number("balancer.skew.ms")?),
            },
            bytes_per_second: number("balancer.throttle.bytes.per.second")?,
            excluded,
            delete_strays: value("balancer.delete.strays")?.as_bool() == Some(true),
        })
    }

    /// Merges the stored settings over the file. Invalid ones are an error, because skipping them
    /// could move topics that an operator meant to exclude.
    pub fn with_overrides(
        file: &Properties,
        stored: &StoredSettings,
    ) -> Result<BalancerConfig, ConfigError> {
        let set = NAMES.iter().zip(stored).filter_map(|(name, value)| {
            let text = value.as_ref().or(file.get(*name))?;
            Some((name.to_string(), text.clone()))
        });
        BalancerConfig::from_properties(&set.collect())
    }

    pub fn deletes_strays(&self) -> bool {
        self.delete_strays && self.rules.allows_moves()
    }

    pub fn excludes(&self, topic: &str) -> bool {
        self.excluded
            .as_ref()
            .is_some_and(|pattern| pattern.is_match(topic).unwrap_or(true))
    }
}

/// Returns a bitmask of the balancer configs that are set cluster-wide.
pub fn stored_settings_bitmask(stored: &StoredSettings) -> i32 {
    stored
        .iter()
        .rev()
        .fold(0, |bits, value| bits << 1 | i32::from(value.is_some()))
}

/// Returns whether the controller's permission to delete strays still holds. `ordered_with` is the
/// bitmask of the settings that were stored then. If one was removed since, the controller's
/// properties apply, and may disable the balancer without notifying brokers.
pub fn may_delete_strays(image: &MetadataImage, ordered_with: i32) -> bool {
    let stored = stored_settings(image);
    let file = [
        ("balancer.mode", "heal"),
        ("balancer.delete.strays", "true"),
    ]
    .map(|(name, value)| (name.to_owned(), value.to_owned()));

    ordered_with & !stored_settings_bitmask(&stored) == 0
        && BalancerConfig::with_overrides(&file.into(), &stored)
            .is_ok_and(|config| config.deletes_strays())
}

/// Warns about dynamic configs that look like misspelt balancer configs. The cluster accepts
/// unknown names, because they may belong to plug-ins.
pub(crate) fn misspelling_warnings(image: &MetadataImage) -> impl Iterator<Item = String> {
    let names = image
        .configs
        .resource(&ConfigResource::broker_default())
        .into_iter()
        .flat_map(|configs| configs.keys());
    names
        .filter(|name| name.starts_with("balancer.") && !settings::is_known(name))
        .map(|name| {
            let hint = settings::similar(name)
                .map(|near| format!(", and probably means {near}"))
                .unwrap_or_default();
            format!("the setting {name} is unknown{hint}")
        })
}

/// Validates per-broker or cluster-wide balancer configs.
pub(super) fn check_dynamic_configs(
    configs: &Properties,
    per_broker: bool,
) -> Result<(), ConfigError> {
    match NAMES
        .iter()
        .find(|name| per_broker && configs.contains_key(**name))
    {
        Some(name) => Err(ConfigError::Config(format!(
            "{name} is a cluster-wide config; set it with --entity-default"
        ))),
        None => BalancerConfig::from_properties(configs).map(drop),
    }
}

/// Validates the balancer properties, and returns a warning if they have no effect on this node.
pub(super) fn check_static_configs(
    properties: &Properties,
    is_controller: bool,
) -> Result<Option<String>, ConfigError> {
    BalancerConfig::from_properties(properties)?;
    let idle = NAMES
        .iter()
        .find(|name| !is_controller && properties.contains_key(**name));
    Ok(idle.map(|name| {
        format!(
            "{name} has no effect on this node; set it on every controller, or with kafka-configs \
             --entity-default"
        )
    }))
}
