//! Decides which topic configs to set on a remote topic, and which to remove.
//!
//! Source: `MirrorSourceConnector.targetConfig`, `DefaultConfigPropertyFilter`.
//!
//! Differs: Java ignores configs that come from the source's static broker config. So removing a
//! retention override from such a topic never reaches the remote topic.
//!
//! Differs: tiering is never disabled on a remote topic, as that would delete tiered records.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::admin::{ConfigEntry, ConfigSource};

use crate::flow::Flow;

/// A remote topic's desired configs. `None` means the target's default.
pub(super) type DesiredConfigs = BTreeMap<String, Option<String>>;

/// Per-topic history, which distinguishes synced config values from those set by a user.
#[derive(Default)]
pub(super) struct ConfigHistory {
    /// The last source value of each config, excluding values from the static broker config.
    values: BTreeMap<String, String>,
    /// The configs that [`ConfigHistory::divergent_configs`] has already reported.
    reported: BTreeSet<String>,
}

const TIERING: &str = "remote.storage.enable";

/// A config set on the remote topic that differs from the source's static broker config.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct DivergentConfig {
    pub(super) name: String,
    pub(super) of_copy: String,
    pub(super) of_source: String,
}

pub(super) fn topic_level_value<'a>(entries: &'a [ConfigEntry], name: &str) -> Option<&'a str> {
    entries
        .iter()
        .find(|entry| entry.name == name && entry.source == ConfigSource::DynamicTopicConfig)?
        .value
        .as_deref()
}

fn mirrored_configs<'a>(
    flow: &'a Flow,
    entries: &'a [ConfigEntry],
) -> impl Iterator<Item = &'a ConfigEntry> {
    entries.iter().filter(|entry| {
        !entry.is_read_only && !entry.is_sensitive && !flow.excluded_configs.has(&entry.name)
    })
}

/// Keeps the tiered storage configs of a copy that is tiered although its source is not.
fn keep_tiered(wanted: &mut DesiredConfigs, source: &[ConfigEntry], copy: Option<&[ConfigEntry]>) {
    let is_tiered = |entries: &[ConfigEntry]| {
        let entry = entries.iter().find(|entry| entry.name == TIERING);
        let value = entry.and_then(|entry| entry.value.as_deref());
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    };
    match copy {
        _ if is_tiered(source) => {}
        Some(copy) if is_tiered(copy) => wanted.retain(|name, _| {
            !name.starts_with("remote.") && !name.starts_with("local.retention.")
        }),
        Some(_) => {}
        // Without this setting, the target rejects disabling tiering.
        None => {
            _ = wanted
                .get_mut("remote.log.delete.on.disable")
                .and_then(Option::take)
        }
    }
}

impl ConfigHistory {
    /// `copy` holds the remote topic's current configs, if known.
    pub(super) fn wanted(
        &mut self,
        flow: &Flow,
        source: &[ConfigEntry],
        copy: Option<&[ConfigEntry]>,
    ) -> DesiredConfigs {
        let copies_defaults = flow.config.string("use.defaults.from") == "source";
        let mut wanted = DesiredConfigs::new();
        for entry in mirrored_configs(flow, source) {
            let name = &entry.name;
            // ottla's default tiers a topic as an override does, so its copy must be tiered too.
            if entry.source != ConfigSource::StaticBrokerConfig || name == TIERING {
                let value = entry
                    .value
                    .clone()
                    .filter(|_| copies_defaults || !entry.is_default());
                self.values
                    .extend(value.clone().map(|value| (name.clone(), value)));
                wanted.insert(name.clone(), value);
            } else if let Some(last) = self.values.get(name) {
                // The source has gone back to its broker's value. Remove the one that was set here,
                // unless the copy has since been given another.
                if copy.is_none_or(|copy| topic_level_value(copy, name) == Some(last.as_str())) {
                    wanted.insert(name.clone(), None);
                } else {
                    self.values.remove(name);
                }
            }
        }

        keep_tiered(&mut wanted, source, copy);
        wanted
    }

    /// Returns newly found remote configs that are left unchanged because their origin is unknown.
    pub(super) fn divergent_configs(
        &mut self,
        flow: &Flow,
        source: &[ConfigEntry],
        copy: &[ConfigEntry],
    ) -> Vec<DivergentConfig> {
        let mut divergent_configs = Vec::new();
        for entry in mirrored_configs(flow, source)
            .filter(|entry| entry.source == ConfigSource::StaticBrokerConfig)
        {
            let Some((of_copy, of_source)) =
                topic_level_value(copy, &entry.name).zip(entry.value.as_deref())
            else {
                continue;
            };

            if of_copy != of_source
                && !self.values.contains_key(&entry.name)
                && self.reported.insert(entry.name.clone())
            {
                divergent_configs.push(DivergentConfig {
                    name: entry.name.clone(),
                    of_copy: of_copy.to_owned(),
                    of_source: of_source.to_owned(),
                });
            }
        }

        divergent_configs
    }
}

#[cfg(test)]
mod tests {
    use ConfigSource::{DynamicTopicConfig, StaticBrokerConfig};
    use ottla_client_core::admin::ConfigType;
    use ottla_connect_api::Properties;

    use super::*;

    fn retention(value: &str, source: ConfigSource) -> [ConfigEntry; 1] {
        let name = "retention.ms".to_owned();
        let value = Some(value.to_owned());
        let synonyms = Vec::new();
        let type_ = ConfigType::Long;
        [ConfigEntry {
            name,
            value,
            source,
            is_sensitive: false,
            is_read_only: false,
            synonyms,
            type_,
            documentation: None,
        }]
    }

    #[test]
    fn disabling_tiering_on_the_source_keeps_the_target_tiered() {
        let entry = |name: &str, value| ConfigEntry {
            name: name.to_owned(),
            ..retention(value, DynamicTopicConfig)[0].clone()
        };
        let properties = [("source.cluster.alias".to_owned(), "A".to_owned())];
        let flow = Flow::new(
            &crate::keys::definition().parse(&properties.into()).unwrap(),
            &Properties::new(),
        )
        .unwrap();
        let source = [
            entry("remote.storage.enable", "false"),
            entry("remote.log.delete.on.disable", "true"),
            entry("retention.ms", "7"),
        ];
        let wanted = ConfigHistory::default().wanted(
            &flow,
            &source,
            Some(&[entry("remote.storage.enable", "true")]),
        );
        assert_eq!(Vec::from_iter(wanted.into_keys()), ["retention.ms"]);
        assert_eq!(
            ConfigHistory::default().wanted(&flow, &source, None)["remote.log.delete.on.disable"],
            None
        );
    }

    #[test]
    fn only_synced_configs_are_removed_from_the_target() {
        let properties = [("source.cluster.alias".to_owned(), "A".to_owned())];
        let flow = Flow::new(
            &crate::keys::definition().parse(&properties.into()).unwrap(),
            &Properties::new(),
        )
        .unwrap();
        let short = retention("60", DynamicTopicConfig);
        let of_broker = retention("1000", StaticBrokerConfig);
        let mut followed = ConfigHistory::default();
        assert_eq!(
            followed.wanted(&flow, &short, None)["retention.ms"].as_deref(),
            Some("60")
        );

        // The first attempt to remove it may fail.
        for _ in 0..2 {
            assert_eq!(
                followed.wanted(&flow, &of_broker, Some(&short))["retention.ms"],
                None
            );
            assert_eq!(followed.divergent_configs(&flow, &of_broker, &short), []);
        }

        let of_user = retention("-1", DynamicTopicConfig);
        assert!(
            followed
                .wanted(&flow, &of_broker, Some(&of_user))
                .is_empty()
        );

        let stray = DivergentConfig {
            name: "retention.ms".to_owned(),
            of_copy: "-1".to_owned(),
            of_source: "1000".to_owned(),
        };
        assert_eq!(
            followed.divergent_configs(&flow, &of_broker, &of_user),
            [stray]
        );
        assert_eq!(followed.divergent_configs(&flow, &of_broker, &of_user), []);
        assert!(
            ConfigHistory::default()
                .wanted(&flow, &of_broker, Some(&short))
                .is_empty()
        );
    }
}
