//! Translates a config for any version of a Java plugin into one for the native plugin, using the
//! rules in [`super::originals`]. The stored config is unchanged.

use std::collections::BTreeMap;

use ottla_client_core::ClientKind;
use ottla_connect_api::{ConfigDef, ConfigKey, PluginSpec, Properties, find_near_miss};

use super::clients::{is_ignored_property, is_only_for_workers};
use super::connector_keys::check_version;
use super::diagnostic::{Diagnostic, Severity};
use super::java_classes::drop_reporting_classes;
use super::layout::{sub_plugins, with_prefix_removed};
use super::originals::{
    KeyPolicy, OLD_CLASSES, ReplacementKey, RuleKey, drivers, old_defaults, rule_keys_for_class,
};
use super::worker::is_security_key;
use crate::plugins::Plugins;

pub(super) struct AdaptedConfig {
    pub(super) properties: Properties,
    pub(super) remarks: Vec<Diagnostic>,
    /// Maps each renamed key to the old name that the user wrote.
    pub(super) old_names: BTreeMap<String, String>,
    /// For each legacy key, the old defaults that it implies, as `KEY=VALUE`.
    defaults: BTreeMap<String, Vec<String>>,
}

impl AdaptedConfig {
    pub(super) fn new(
        plugins: &Plugins,
        connector: &PluginSpec,
        given: &Properties,
    ) -> AdaptedConfig {
        let mut this = AdaptedConfig::unchanged(given);
        for (legacy_key, key, value) in old_defaults(connector.class, given) {
            this.defaults
                .entry(legacy_key)
                .or_default()
                .push(format!("{key}={value}"));
            this.properties.insert(key, value);
        }

        let warnings = drop_reporting_classes(&mut this.properties);
        this.remarks
            .extend(warnings.into_iter().map(|problem| Diagnostic {
                weight: Severity::Warning,
                problem,
            }));
        this.drop_versions();
        this.adapt_plugin("", connector);

        for part in sub_plugins(plugins, given) {
            let Ok(plugin) = part.plugin else { continue };
            this.warn_deprecated_class(&part.class_key, plugin);
            this.adapt_plugin(&part.prefix, plugin);
        }

        this
    }

    fn unchanged(given: &Properties) -> AdaptedConfig {
        AdaptedConfig {
            properties: given.clone(),
            remarks: Vec::new(),
            old_names: BTreeMap::new(),
            defaults: BTreeMap::new(),
        }
    }

    /// Adapts only the keys below the prefix of one plugin.
    pub(super) fn from_sub_plugin(
        prefix: &str,
        plugin: &PluginSpec,
        given: &Properties,
    ) -> AdaptedConfig {
        let mut this = AdaptedConfig::unchanged(given);
        this.adapt_plugin(prefix, plugin);
        this
    }

    fn drop_versions(&mut self) {
        let others = self.properties.extract_if(.., |key, value| {
            key.ends_with(".plugin.version") && check_version(value.trim()).is_err()
        });
        self.remarks.extend(
            others.map(|(key, _)| reject_if_new(&key, "ottla has only one version of each plugin")),
        );
    }

    fn warn_deprecated_class(&mut self, key: &str, plugin: &PluginSpec) {
        let class = self
            .properties
            .get(key)
            .and_then(|class| class.trim().rsplit('.').next());
        if let Some(old) = OLD_CLASSES.into_iter().find(|old| class == Some(old)) {
            let message = format!(
                "{key} has the old class {old}. Replace it with {key}={}{}.",
                plugin.class,
                self.old_defaults_hint(key)
            );
            self.remarks
                .push(Diagnostic::new(Severity::Warning, key, message));
        }
    }

    /// Returns a hint suffix that lists the old defaults to set when `key` is replaced.
    fn old_defaults_hint(&self, key: &str) -> String {
        self.defaults
            .get(key)
            .map(|settings| format!(", and set {}", settings.join(" and ")))
            .unwrap_or_default()
    }

    /// Adapts one plugin's keys. `prefix` is empty for the connector itself.
    fn adapt_plugin(&mut self, prefix: &str, plugin: &PluginSpec) {
        let entries = rule_keys_for_class(plugin.class, prefix.is_empty());
        if entries.is_empty() {
            return;
        }

        // If two old names of the same key are set, rule order decides which wins.
        for entry in &entries {
            let KeyPolicy::Renamed(successor) = entry.policy else {
                continue;
            };

            let old = format!("{prefix}{}", entry.name);
            for rest in with_prefix_removed(&self.properties, &old)
                .into_keys()
                .filter(|rest| entry.is_prefix || rest.is_empty())
            {
                self.rename(
                    &format!("{old}{rest}"),
                    &format!("{prefix}{}{rest}", successor.name),
                    successor,
                );
            }
        }

        let definition = (plugin.config_def)();
        for (name, value) in with_prefix_removed(&self.properties, prefix) {
            if let Some(entry) = entries
                .iter()
                .find(|entry| entry.match_suffix(&name).is_some())
            {
                let key = format!("{prefix}{name}");
                let written = self.old_names.get(&key).unwrap_or(&key).clone();
                self.apply(
                    entry,
                    &definition,
                    &ConfigEntry {
                        key,
                        written,
                        name: &name,
                        value: &value,
                    },
                );
            }
        }
    }

    /// Moves the value of the key `old` to `new`, unless `new` is set and wins. Adds a remark.
    fn rename(&mut self, old: &str, new: &str, successor: ReplacementKey) {
        let Some(given) = self.properties.remove(old) else {
            return;
        };

        let is_overruled = self.properties.contains_key(new) && !successor.old_key_wins;
        if is_overruled && let Some(settings) = self.defaults.get(old) {
            // The values of the old and the new key were merged.
            let message = format!(
                "{old} is an old name. Replace it with {}.",
                settings.join(" and ")
            );
            return self
                .remarks
                .push(Diagnostic::new(Severity::Warning, old, message));
        }

        if is_overruled {
            return self.remarks.push(Diagnostic::no_effect(
                old,
                &format!("{new} has replaced it and is set"),
            ));
        }

        let new_spelling = |item: &str| {
            successor
                .values
                .iter()
                .find(|(old, _)| old.eq_ignore_ascii_case(item.trim()))
                .map(|(_, new)| *new)
        };

        let value = given
            .split(',')
            .map(|item| new_spelling(item).unwrap_or(item))
            .collect::<Vec<_>>()
            .join(",");
        let advice = if value == given {
            format!("Rename it to {new}")
        } else {
            format!("Replace it with {new}={value}")
        };
        let message = format!(
            "{old} is an old name. It is obeyed, although newer originals may ignore it. \
             {advice}{}.",
            self.old_defaults_hint(old)
        );
        self.remarks
            .push(Diagnostic::new(Severity::Warning, old, message));
        self.old_names.insert(new.to_owned(), old.to_owned());
        self.properties.insert(new.to_owned(), value);
    }

    /// Applies a rule to one setting. The arms that return keep the setting; the others remove it,
    /// with an optional remark.
    fn apply(&mut self, entry: &RuleKey, definition: &ConfigDef, setting: &ConfigEntry<'_>) {
        let key = &setting.written;
        let remark = match entry.policy {
            KeyPolicy::OldValue(new) if entry.lists(setting.value) => {
                self.properties.insert(setting.key.clone(), new.to_owned());
                let message = format!("{key} has an old value. Replace it with {key}={new}.");
                return self
                    .remarks
                    .push(Diagnostic::new(Severity::Warning, key, message));
            }
            KeyPolicy::Fallback(new, difference) if entry.lists(setting.value) => {
                self.properties.insert(setting.key.clone(), new.to_owned());
                let message = format!(
                    "{key}={} is not supported: {difference}. Replace it with {key}={new}.",
                    setting.value.trim()
                );
                return self
                    .remarks
                    .push(Diagnostic::new(Severity::RejectNew, key, message));
            }
            KeyPolicy::Url if drivers::is_unsupported_url(setting.value) => {
                let advice = "ottla has drivers only for PostgreSQL, MySQL, MariaDB and SQLite. \
                              Run it in Java with connector.runtime=java";
                return self.remarks.push(unsupported_key_error(key, advice));
            }
            KeyPolicy::Outdated(advice) => {
                let message =
                    format!("{key} is obeyed, although newer originals ignore it. {advice}.");
                return self
                    .remarks
                    .push(Diagnostic::new(Severity::Warning, key, message));
            }
            KeyPolicy::Renamed(_)
            | KeyPolicy::OldValue(_)
            | KeyPolicy::Fallback(..)
            | KeyPolicy::Url => return,
            // If the plugin gains support for a key, the rules need no update.
            _ if setting.is_accepted_by(definition) => return,
            _ if entry.is_prefix && setting.find_definition(definition).is_some() => return,
            KeyPolicy::Unsupported(_) if definition.has(setting.name) => return,
            KeyPolicy::ClientPrefix(_) | KeyPolicy::ConnectionPrefix => {
                match setting.diagnose_client_property(entry) {
                    None => return,
                    remark => remark,
                }
            }
            KeyPolicy::DriverPrefix | KeyPolicy::DebeziumDriverPrefix => {
                match setting.diagnose_driver_parameter(entry, definition) {
                    None => return,
                    remark => remark,
                }
            }
            _ if entry.lists(setting.value) || setting.value.trim().is_empty() => None,
            KeyPolicy::NoEffect(reason) => Some(Diagnostic::no_effect(key, reason)),
            KeyPolicy::Ignored(result) => Some(reject_if_new(key, result)),
            KeyPolicy::Unsupported(advice) => Some(unsupported_key_error(key, advice)),
        };

        self.properties.remove(&setting.key);
        if self.old_names.remove(&setting.key).is_some() {
            // Drop any earlier hint to rename the key, which would not help.
            self.remarks.retain(|earlier| earlier.problem.key != *key);
        }
        self.remarks.extend(remark);
    }
}

fn reject_if_new(key: &str, result: &str) -> Diagnostic {
    Diagnostic::new(
        Severity::RejectNew,
        key,
        format!("{key} is not supported: {result}. Remove it."),
    )
}

fn unsupported_key_error(key: &str, advice: &str) -> Diagnostic {
    Diagnostic::new(
        Severity::RejectAll,
        key,
        format!("{key} is not supported: {advice}."),
    )
}

struct ConfigEntry<'a> {
    key: String,
    /// The key as the user wrote it, which may be an old name.
    written: String,
    /// The key without the prefix of its plugin.
    name: &'a str,
    value: &'a str,
}

impl ConfigEntry<'_> {
    fn find_definition<'a>(&self, definition: &'a ConfigDef) -> Option<&'a ConfigKey> {
        definition
            .keys()
            .iter()
            .find(|key| key.facts().name == self.name)
    }

    fn is_accepted_by(&self, definition: &ConfigDef) -> bool {
        let Some(key) = self.find_definition(definition) else {
            return false;
        };
        ConfigDef::new(std::slice::from_ref(key))
            .problems(&[(self.name.to_owned(), self.value.to_owned())].into())
            .is_empty()
    }

    /// Diagnoses a JDBC driver parameter, unless the plugin or the unknown-key check handles it.
    fn diagnose_driver_parameter(
        &self,
        entry: &RuleKey,
        definition: &ConfigDef,
    ) -> Option<Diagnostic> {
        let parameter = entry
            .match_suffix(self.name)
            .filter(|_| !self.value.trim().is_empty())?;
        let has_driver = matches!(entry.policy, KeyPolicy::DriverPrefix);
        if has_driver
            && drivers::SUPPORTED
                .split_whitespace()
                .any(|taken| taken.eq_ignore_ascii_case(parameter))
        {
            return None;
        }

        let significant = drivers::significant_rule(parameter, has_driver)
            .filter(|significant| !significant.lists(self.value));
        if let Some(RuleKey {
            policy: KeyPolicy::Unsupported(advice),
            ..
        }) = significant
        {
            return Some(unsupported_key_error(&self.written, advice));
        }

        let defined = definition
            .keys()
            .iter()
            .filter_map(|key| key.facts().name.strip_prefix(entry.name));
        has_driver.then(|| {
            match find_near_miss(
                parameter,
                drivers::SUPPORTED.split_whitespace().chain(defined),
            ) {
                Some(meant) => {
                    Diagnostic::misspelled_key(&self.written, &format!("{}{meant}", entry.name))
                }
                None => Diagnostic::no_effect(
                    &self.written,
                    "ottla's drivers do without that parameter",
                ),
            }
        })
    }

    /// Diagnoses a pass-through property that the Kafka client does not support.
    fn diagnose_client_property(&self, entry: &RuleKey) -> Option<Diagnostic> {
        // Skip worker-only properties, which validation rejects.
        let property = entry
            .match_suffix(self.name)
            .filter(|property| !is_only_for_workers(property))?;
        let is_of_connection =
            |property: &str| property == "bootstrap.servers" || is_security_key(property);

        let (kind, reason) = match entry.policy {
            KeyPolicy::ClientPrefix(kind) if is_ignored_property(kind, property, self.value) => {
                (kind, "the client does not use that property")
            }
            KeyPolicy::ConnectionPrefix if !is_of_connection(property) => (
                ClientKind::Admin,
                "its prefix takes only the address and the login",
            ),
            _ => return None,
        };

        let known = ottla_client_core::properties(kind);
        Some(
            match find_near_miss(property, known.iter().map(|(name, _)| *name))
                .filter(|meant| *meant != property)
            {
                Some(meant) => {
                    Diagnostic::misspelled_key(&self.written, &format!("{}{meant}", entry.name))
                }
                None => Diagnostic::no_effect(&self.written, reason),
            },
        )
    }
}
