//! Classifies how ottla supports each config: a value is applied, ignored with a warning, or
//! rejected at startup. Only harmless configs are ignored silently.

use super::{ConfigError, Definition};

/// The effect that setting a config has on an ottla node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The config is supported and takes effect.
    Applied,
    /// The config can safely be ignored. Holds the reason.
    Harmless(&'static str),
    /// The config has no effect, but users may rely on it, so the node logs this reason once.
    Ignored(&'static str),
    /// Only the default and the `accepted` values are allowed. `reason` describes the unsupported
    /// feature that other values need.
    Refused {
        accepted: &'static [&'static str],
        reason: &'static str,
    },
}

impl Definition {
    /// Rejects a value that needs an unsupported feature.
    pub fn check_effect(&self, text: &str) -> Result<(), ConfigError> {
        let Effect::Refused { accepted, reason } = self.effect else {
            return Ok(());
        };

        let default = self.default_text().unwrap_or_default();
        let is_accepted = |item: &str| {
            accepted.contains(&item) || split_list_items(default).any(|known| known == item)
        };
        if self.is_default(text) || split_list_items(text).all(is_accepted) {
            return Ok(());
        }

        Err(ConfigError::Config(format!(
            "{}={}: {reason}; remove the setting to go on without it",
            self.name,
            text.trim()
        )))
    }

    /// Returns why setting this value has no effect, if a user may rely on it.
    pub fn no_effect(&self, text: &str) -> Option<&'static str> {
        match self.effect {
            Effect::Ignored(reason) if !text.trim().is_empty() && !self.is_default(text) => {
                Some(reason)
            }
            _ => None,
        }
    }

    fn is_default(&self, text: &str) -> bool {
        match (self.parse(text), self.default_value()) {
            (Ok(value), Ok(default)) => value == default,
            _ => false,
        }
    }
}

fn split_list_items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use regex::Regex;

    use super::super::{
        broker, client_metrics, dynamic_broker, group, settings, suggestion, synonyms, topic,
    };
    use super::*;

    fn rejection_message(name: &str, text: &str) -> Option<String> {
        broker()
            .get(name)
            .expect(name)
            .check_effect(text)
            .err()
            .map(|error| error.to_string())
    }

    #[test]
    fn plugins_are_rejected_unless_built_in() {
        assert_eq!(
            rejection_message("create.topic.policy.class.name", "com.example.Policy").as_deref(),
            Some(
                "create.topic.policy.class.name=com.example.Policy: topics would be created \
                 without asking it, since ottla loads no Java classes (its topic.policy.* settings \
                 have the usual rules); remove the setting to go on without it"
            )
        );

        for name in [
            "alter.config.policy.class.name",
            "client.quota.callback.class",
        ] {
            assert!(rejection_message(name, "com.example.X").is_some(), "{name}");
            assert_eq!(rejection_message(name, ""), None, "{name}");
        }

        for (name, value) in [
            (
                "group.consumer.assignors",
                "range, org.apache.kafka.coordinator.group.assignor.UniformAssignor",
            ),
            ("remote.log.storage.system.enable", "FALSE"),
        ] {
            assert_eq!(rejection_message(name, value), None, "{name}");
        }
    }

    /// These plugins do not affect how clients are served, so the broker still starts.
    #[test]
    fn non_enforcing_plugins_only_cause_a_warning() {
        let no_effect = |name: &str, text: &str| {
            assert_eq!(rejection_message(name, text), None, "{name}={text}");
            broker().get(name).expect(name).no_effect(text).is_some()
        };
        for name in [
            "metric.reporters",
            "kafka.metrics.reporters",
            "principal.builder.class",
        ] {
            assert!(no_effect(name, "com.example.X"), "{name}");
            assert!(!no_effect(name, ""), "{name}");
        }
        assert!(no_effect(
            "metric.reporters",
            "org.apache.kafka.common.metrics.JmxReporter,com.example.X"
        ));
        for name in ["replica.selector.class", "security.providers"] {
            assert!(!no_effect(name, "com.example.X"), "{name}");
        }
    }

    #[test]
    fn default_values_cause_no_warning() {
        let level = broker().get("compression.lz4.level").expect("defined");
        assert_eq!(level.no_effect("9"), None);
        assert!(level.no_effect("3").is_some());

        for definition in [
            broker(),
            topic(),
            group(),
            client_metrics(),
            dynamic_broker(),
        ]
        .iter()
        .flat_map(|def| def.iter())
        {
            if let Some(text) = definition.default_text() {
                assert_eq!(
                    (definition.check_effect(text), definition.no_effect(text)),
                    (Ok(()), None),
                    "{}",
                    definition.name
                );
            }
        }
    }

    #[test]
    fn a_misspelt_or_misplaced_name_gets_a_suggestion() {
        assert_eq!(
            suggestion("log.retention.hour", broker()),
            Some("log.retention.hours")
        );
        assert_eq!(
            suggestion("retention.ms", broker()),
            Some("log.retention.ms")
        );
        assert_eq!(
            suggestion("message.max.bytes", topic()),
            Some("max.message.bytes")
        );
        assert_eq!(suggestion("zookeeper.connect", broker()), None);
    }

    fn collect_source_files(folder: &Path, found: &mut Vec<(PathBuf, String)>) {
        for entry in std::fs::read_dir(folder).expect("the sources") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                collect_source_files(&path, found);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let text = std::fs::read_to_string(&path).expect("a readable file");
                // Exclude test modules from the search.
                let text = text
                    .split("#[cfg(test)]\nmod tests {")
                    .next()
                    .unwrap_or_default()
                    .to_owned();
                found.push((path, text));
            }
        }
    }

    /// The files that define, explain and parse configs. A config whose name occurs only here has
    /// no effect.
    const DEFINITION_FILES: [&str; 8] = [
        "config/src/broker.rs",
        "config/src/topic.rs",
        "config/src/group.rs",
        "config/src/client_metrics.rs",
        "config/src/synonyms.rs",
        "control-plane/src/config/mod.rs",
        "control-plane/src/config/parse.rs",
        "control-plane/src/config/validate.rs",
    ];

    /// A config without a declared effect counts as applied, so some code must read it: by its
    /// name, by a name made of parts such as `group.{kind}.max.size`, or as the `BrokerConfig`
    /// field of that name.
    #[test]
    fn every_config_that_counts_as_applied_is_read_somewhere() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let mut files = Vec::new();
        let other_crates = [
            "../base/wire/src/common",
            "config/src",
            "log/src/metadata",
            "../base/security/src",
            "coordinator/src",
        ];

        for module in other_crates.into_iter().chain([
            "control-plane",
            "controller",
            "data-plane",
            "node",
            "replication",
            "tiering",
        ]) {
            collect_source_files(&root.join(module), &mut files);
        }

        // ottla's own settings are always read by their whole name.
        for name in settings::own().map(|setting| setting.definition.name) {
            let is_read = files.iter().any(|(path, text)| {
                !path.ends_with("config/src/broker.rs") && text.contains(&format!("\"{name}\""))
            });
            // The names of the registry's settings are passed on to its client.
            assert!(
                is_read || name.starts_with("confluent."),
                "nothing reads {name}"
            );
        }

        files.retain(|(path, _)| {
            !DEFINITION_FILES
                .iter()
                .any(|defining| path.ends_with(defining))
        });

        let code: String = files.iter().map(|(_, text)| text.as_str()).collect();
        let quoted: std::collections::HashSet<&str> = code.split('"').collect();
        let is_quoted = |text: &str| quoted.contains(text);
        let made_of_parts = composed_name_patterns(&code);

        let access = Regex::new(r"(?-u)(config|config\(\)|current)\s*\.").expect("a pattern");
        let fields: std::collections::HashSet<&str> = access
            .find_iter(&code)
            .filter_map(|found| {
                code[found.end()..]
                    .split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
                    .next()
            })
            .collect();

        let is_read = |name: &str| {
            let is_made = |parts: &Regex| {
                parts.captures(name).is_some_and(|found| {
                    found
                        .iter()
                        .skip(1)
                        .flatten()
                        .all(|part| is_quoted(part.as_str()))
                })
            };
            is_quoted(name)
                || made_of_parts.iter().any(is_made)
                || fields.contains(name.replace('.', "_").as_str())
        };

        // Synonyms are read implicitly: a topic config's broker defaults and node.id's old name.
        let applied = topic()
            .iter()
            .filter(|definition| definition.effect == Effect::Applied);
        let mut with_others: Vec<&str> = applied
            .flat_map(|definition| synonyms::of_topic_config(definition.name))
            .map(|(name, _)| name)
            .collect();
        with_others.push("broker.id");

        let all = [
            broker(),
            topic(),
            group(),
            client_metrics(),
            dynamic_broker(),
        ];

        let unread: Vec<&str> = all
            .iter()
            .flat_map(|def| def.iter())
            .filter(|definition| definition.effect == Effect::Applied)
            .map(|definition| definition.name)
            .filter(|name| !is_read(name) && !with_others.contains(name))
            .collect();
        assert!(
            unread.is_empty(),
            "nothing reads these, so what does setting them do? {unread:?}"
        );
    }

    #[test]
    fn every_quota_that_can_be_set_is_enforced() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let definitions = std::fs::read_to_string(root.join("controller/src/quotas.rs"))
            .expect("the names of quotas");
        let mut enforcing = Vec::new();
        collect_source_files(&root.join("data-plane/src/quota"), &mut enforcing);
        let quota = Regex::new(r#"pub const (\w+): &str = "[a-z]+_\w+";"#).expect("a pattern");
        let quotas: Vec<String> = quota
            .captures_iter(&definitions)
            .map(|found| found[1].to_owned())
            .collect();
        assert_eq!(quotas.len(), 5, "{quotas:?}");
        for quota in quotas {
            assert!(
                enforcing.iter().any(|(_, text)| text.contains(&quota)),
                "{quota}"
            );
        }
    }

    /// Returns the config names that the code assembles, as patterns with a group for each variable
    /// part.
    fn composed_name_patterns(code: &str) -> Vec<Regex> {
        let template = Regex::new(r#""((?:[a-z]+\.|\{\w*\}\.?)+[a-z.]*)""#).expect("a pattern");
        let part = Regex::new(r"\\\{\w*\\\}").expect("a pattern");
        let templates = template
            .captures_iter(code)
            .map(|found| found[1].to_owned())
            .filter(|text| text.contains('{') && text.contains('.'));
        templates
            .map(|text| {
                Regex::new(&format!(
                    "^{}$",
                    part.replace_all(&regex::escape(&text), "([a-z.]*?)")
                ))
                .expect("a pattern")
            })
            .collect()
    }
}
