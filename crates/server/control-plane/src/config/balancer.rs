//! Balancer configs (ottla-only). Cluster-wide values override the active controller's properties.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use ottla_balance::{ActionDelays, DiskLimit, Mode, Rules, excluded_topics};
use ottla_controller::balancer::{StoredSettings, stored_settings};
pub(super) use ottla_controller::config_names::BALANCER_CONFIGS as NAMES;
use ottla_log::metadata::config::ConfigError;
use ottla_log::metadata::image::{ConfigResource, MetadataImage};
use ottla_wire::common::pattern::Pattern;
use ottla_wire::common::suggest;

type Properties = BTreeMap<String, String>;

/// The valid range of durations. Less than a second is probably a unit mistake.
const DURATION_RANGE_MS: RangeInclusive<u64> = 1000..=i64::MAX as u64;

#[derive(Clone)]
pub struct BalancerConfig {
    pub rules: Rules,
    pub timers: ActionDelays,
    pub bytes_per_second: u64,
    excluded: Option<Pattern>,
    delete_strays: bool,
}

impl Default for BalancerConfig {
    /// Passive defaults: an upgrade must not move data, and a stray may have a record's last copy.
    fn default() -> BalancerConfig {
        let rules = Rules {
            mode: Mode::Advise,
            ..Rules::default()
        };
        BalancerConfig {
            rules,
            timers: ActionDelays::default(),
            bytes_per_second: 50 << 20,
            excluded: None,
            delete_strays: false,
        }
    }
}

impl BalancerConfig {
    pub(crate) fn from_properties(properties: &Properties) -> Result<BalancerConfig, ConfigError> {
        let [
            mode,
            paused,
            failure_ms,
            skew_ms,
            disk_percent,
            throttle,
            max_moves,
            exclude,
            delete_strays,
        ] = NAMES;

        let text = |name: &str| properties.get(name).map(|text| text.trim());
        let invalid = |name: &str, reason: &str| {
            ConfigError::Config(format!(
                "{name}={}: {reason}",
                text(name).unwrap_or_default()
            ))
        };

        let number = |name: &str, range: RangeInclusive<u64>, default: u64| {
            let (least, most) = range.clone().into_inner();
            let bounds = if most > u64::from(u32::MAX) {
                format!("of at least {least}")
            } else {
                format!("from {least} to {most}")
            };
            let number = text(name).map_or(Some(default), |text| {
                text.parse().ok().filter(|number| range.contains(number))
            });
            number.ok_or_else(|| invalid(name, &format!("expected a whole number {bounds}")))
        };

        let time = |name: &str, default: Duration| {
            number(name, DURATION_RANGE_MS, default.as_millis() as u64).map(Duration::from_millis)
        };
        let BalancerConfig {
            rules,
            timers,
            bytes_per_second,
            ..
        } = BalancerConfig::default();
        let chosen = text(mode).map_or(Some(rules.mode), |text| {
            Mode::ALL
                .into_iter()
                .find(|it| it.name().eq_ignore_ascii_case(text))
        });
        let is_on = |name: &str| {
            text(name)
                .map_or(Ok(false), |text| text.to_ascii_lowercase().parse())
                .map_err(|_| invalid(name, "expected true or false"))
        };

        let excluded = text(exclude)
            .filter(|text| !text.is_empty())
            .map(|text| Pattern::whole(&excluded_topics(text).join("|")));
        Ok(BalancerConfig {
            rules: Rules {
                mode: chosen
                    .ok_or_else(|| invalid(mode, "expected off, advise, heal or balance"))?,
                is_paused: is_on(paused)?,
                disk_limit: DiskLimit(
                    number(disk_percent, 10..=90, rules.disk_limit.0.into())? as u8
                ),
                max_moves: number(max_moves, 1..=100, rules.max_moves as u64)? as usize,
            },
            timers: ActionDelays {
                heal_after: time(failure_ms, timers.heal_after)?,
                even_after: time(skew_ms, timers.even_after)?,
            },
            bytes_per_second: number(throttle, 1024..=i64::MAX as u64, bytes_per_second)?,
            excluded: excluded
                .transpose()
                .map_err(|error| invalid(exclude, &error.to_string()))?,
            delete_strays: is_on(delete_strays)?,
        })
    }

    /// Merges the stored settings over the file. Invalid ones are an error, because skipping them
    /// could move topics that an operator meant to exclude.
    pub fn with_overrides(
        file: &Properties,
        stored: &StoredSettings,
    ) -> Result<BalancerConfig, ConfigError> {
        let set = NAMES.iter().zip(stored).filter_map(|(name, value)| {
            Some((
                (*name).to_owned(),
                value.as_ref().or(file.get(*name))?.clone(),
            ))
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
    let [mode, .., delete_strays] = NAMES;
    let file = [(mode, Mode::Heal.name()), (delete_strays, "true")]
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
        .filter(|name| name.starts_with("balancer.") && !NAMES.contains(&name.as_str()))
        .map(|name| {
            let hint = suggest::closest(name, NAMES)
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
