//! Diagnoses config keys that neither the native plugin nor the Java original is known to have.

use ottla_client_core::{ClientKind, properties};
use ottla_connect_api::{ConfigDef, Properties, UNKNOWN_KEY, find_near_miss};

use super::connector_keys::RUNTIME_KEY;
use super::diagnostic::{Diagnostic, Severity};
use super::originals::{KeyPolicy, has_complete_rules, rule_keys_for_class};
use super::worker::is_security_key;
use super::worker_keys::{COMMON, DISTRIBUTED, STANDALONE};
use crate::plugins::{PluginType, Plugins};

/// Prefixes of keys often pasted into any connector: bare converter settings, licenses, notes.
const MISPLACED_KEY_PREFIXES: [&str; 6] = [
    "schemas.enable",
    "schema.registry.",
    "internal.",
    "confluent.",
    "plugin.path",
    "_",
];
/// Prefixes of keys used as comments, which JSON lacks.
const COMMENT_KEY_PREFIXES: [&str; 5] = ["comment", "_comment", "__comment", "#", "//"];
/// Settings often left over after switching to a converter that does not use them.
const LEFTOVER_CONVERTER_KEYS: [&str; 5] = [
    "schemas.enable",
    "converter.type",
    "schema.registry.",
    "basic.auth.",
    "plugin.version",
];

pub(super) struct KeyOwner<'a> {
    pub(super) config: &'a Properties,
    /// Empty for the connector.
    pub(super) prefix: &'a str,
    pub(super) class: &'a str,
    pub(super) definition: &'a ConfigDef,
}

impl KeyOwner<'_> {
    /// Diagnoses an unknown key. `name` excludes the prefix.
    pub(super) fn diagnose(&self, name: &str) -> Diagnostic {
        let key = format!("{}{name}", self.prefix);
        if let Some(meant) = self.intended_key(name) {
            return Diagnostic::misspelled_key(&key, &format!("{}{meant}", self.prefix));
        }

        let short_class = self.class.rsplit('.').next().unwrap_or(self.class);
        let is_of_connector = self.prefix.is_empty();
        let ending = [".list", ".ms"]
            .into_iter()
            .find(|ending| self.definition.has(&format!("{name}{ending}")));

        match to_override_key(name)
            .filter(|_| is_of_connector)
            .or(ending.map(|ending| format!("{key}{ending}")))
        {
            Some(meant) => Diagnostic::new(
                Severity::Warning,
                &key,
                format!("{key} has no effect. Remove it, or make it count by the name {meant}."),
            ),
            None if has_complete_rules(self.class) || is_misplaced_key(name) => {
                Diagnostic::no_effect(&key, &format!("{short_class} does not read it"))
            }
            None => {
                let message =
                    format!("{UNKNOWN_KEY} {key}. Remove it if {short_class} may do without it.");
                Diagnostic::new(Severity::RejectNew, &key, message)
            }
        }
    }

    /// Returns the key that was probably intended, excluding keys that are already set.
    fn intended_key(&self, name: &str) -> Option<&'static str> {
        let by_old_name = || {
            rule_keys_for_class(self.class, false)
                .into_iter()
                .find_map(|entry| match entry.policy {
                    KeyPolicy::Renamed(successor)
                        if successor.values.is_empty() && !entry.is_prefix =>
                    {
                        find_near_miss(name, [entry.name]).map(|_| successor.name)
                    }
                    _ => None,
                })
        };
        let meant = find_near_miss(
            name,
            self.definition.keys().iter().map(|key| key.facts().name),
        )
        .or_else(by_old_name)?;
        Some(meant).filter(|meant| !self.config.contains_key(&format!("{}{meant}", self.prefix)))
    }
}

/// Maps a worker-style key such as `producer.X` to its connector form, `producer.override.X`.
fn to_override_key(name: &str) -> Option<String> {
    let (role, property) = name.split_once('.')?;
    let kind = match role {
        "producer" => ClientKind::Producer,
        "consumer" => ClientKind::Consumer,
        "admin" => ClientKind::Admin,
        _ => return None,
    };
    properties(kind)
        .iter()
        .any(|(known, _)| *known == property)
        .then(|| format!("{role}.override.{property}"))
}

pub(super) fn is_comment(key: &str) -> bool {
    COMMENT_KEY_PREFIXES
        .iter()
        .any(|beginning| key.starts_with(beginning))
}

/// Returns whether any converter defines this setting, as it may be left over from a class change.
pub(super) fn is_converter_setting(plugins: &Plugins, setting: &str) -> bool {
    let mut converters = plugins
        .iter()
        .filter(|plugin| PluginType::from_spec(plugin) == PluginType::Converter);
    LEFTOVER_CONVERTER_KEYS
        .iter()
        .any(|leftover| setting.starts_with(leftover))
        || converters.any(|plugin| (plugin.config_def)().has(setting))
}

/// Returns the diagnostic for `connector.runtime` in a config that will run natively.
pub(super) fn diagnose_runtime(value: &str) -> Diagnostic {
    let message = match value.to_ascii_lowercase().as_str() {
        "native" | "" => {
            return Diagnostic::no_effect(
                RUNTIME_KEY,
                "a new connector runs natively wherever it can",
            );
        }
        "java" => format!(
            "{RUNTIME_KEY}=java needs Java's worker. Set plugin.path and java.kafka.libs on this \
             worker; a stored connector then needs `ottla connect move NAME --java`."
        ),
        _ => format!("{RUNTIME_KEY} takes only the value java. Correct it, or remove it."),
    };
    Diagnostic::new(Severity::RejectNew, RUNTIME_KEY, message)
}

fn is_misplaced_key(name: &str) -> bool {
    let is_of_worker = [COMMON, STANDALONE, DISTRIBUTED]
        .into_iter()
        .flatten()
        .any(|key| key.facts().name == name);
    is_of_worker
        || is_security_key(name)
        || MISPLACED_KEY_PREFIXES
            .iter()
            .any(|beginning| name.starts_with(beginning))
}
