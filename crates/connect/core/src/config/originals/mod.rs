//! Rules for config keys that the original Java plugins have or had and the native ones do not:
//! renamed keys, JVM tuning keys and unsupported keys.
//!
//! Invariant: for a class with complete rules, every such key is listed. Any other key only needs a
//! warning, because Java ignores it too.

mod community;
mod confluent;
mod debezium;
pub(super) mod drivers;
mod kafka;

use ottla_client_core::ClientKind;

pub(super) use self::debezium::{OLD_CLASSES, note_implicit_settings, old_defaults};

#[derive(Clone, Copy)]
pub(super) enum KeyPolicy {
    /// The key is applied under a new name.
    Renamed(ReplacementKey),
    /// The deprecated value named by the rule is replaced with this one.
    OldValue(&'static str),
    /// Unsupported values. Holds the fallback for stored configs, and how it differs.
    Fallback(&'static str, &'static str),
    /// Still applied here, but ignored by newer Java versions. Holds the advice.
    Outdated(&'static str),
    /// The key has no effect, for this reason.
    NoEffect(&'static str),
    /// Unsupported, but ignoring it loses or exposes no record. Rejected only in new configs.
    Ignored(&'static str),
    /// Unsupported, and ignoring it would change the records. Holds the reason and the advice.
    Unsupported(&'static str),
    /// A prefix for Kafka client properties.
    ClientPrefix(ClientKind),
    /// A prefix for a cluster's address and authentication properties.
    ConnectionPrefix,
    /// A prefix for parameters that Debezium passes to a JDBC driver.
    DebeziumDriverPrefix,
    /// A prefix for parameters that a JDBC connector passes to its driver.
    DriverPrefix,
    /// The value is a JDBC URL, which selects the driver.
    Url,
}

#[derive(Clone, Copy)]
pub(super) struct ReplacementKey {
    pub(super) name: &'static str,
    /// (old value, new value) pairs. Unlisted values are unchanged.
    pub(super) values: &'static [(&'static str, &'static str)],
    /// Whether the Java plugin prefers the old key when both are set.
    pub(super) old_key_wins: bool,
}

/// Space-separated keys, and how they are handled. `NAME*` matches a prefix, and `NAME=A|B` lists
/// the values that match ottla's behavior.
pub(super) type Rule = (&'static str, KeyPolicy);

const fn rename_rule(old: &'static str, name: &'static str) -> Rule {
    conversion_rule(old, name, &[])
}

const fn conversion_rule(
    old: &'static str,
    name: &'static str,
    values: &'static [(&'static str, &'static str)],
) -> Rule {
    (
        old,
        KeyPolicy::Renamed(ReplacementKey {
            name,
            values,
            old_key_wins: false,
        }),
    )
}

const JAVA_TUNING: KeyPolicy = KeyPolicy::NoEffect("it only tunes the Java original");
const JDBC_DRIVER_RULES: &[Rule] = &[
    ("connection.url", KeyPolicy::Url),
    ("connection.*", KeyPolicy::DriverPrefix),
];
const NO_JMX: KeyPolicy = KeyPolicy::NoEffect("ottla has no JMX, and its worker has /metrics");

/// A class name prefix and its rules. The first rule that matches a key wins.
type JavaPluginRules = (&'static str, &'static [&'static [Rule]]);

const COMPLETE_RULES: [&[JavaPluginRules]; 4] = [
    kafka::PLUGIN_RULES,
    debezium::PLUGIN_RULES,
    confluent::PLUGIN_RULES,
    community::PLUGIN_RULES,
];

fn rules_of(class: &str) -> Option<&'static [&'static [Rule]]> {
    let mut originals = COMPLETE_RULES
        .into_iter()
        .flatten()
        .chain(confluent::COMMERCIAL_PLUGINS)
        .chain(debezium::INCOMPLETE_RULES);
    originals
        .find(|(beginning, _)| class.starts_with(beginning))
        .map(|(_, rules)| *rules)
}

/// Returns whether the rules list every key of the Java plugin.
pub(super) fn has_complete_rules(class: &str) -> bool {
    COMPLETE_RULES
        .into_iter()
        .flatten()
        .any(|(beginning, _)| class.starts_with(beginning))
}

#[derive(Clone, Copy)]
pub(super) struct RuleKey {
    /// The key or key prefix.
    pub(super) name: &'static str,
    pub(super) is_prefix: bool,
    values: &'static str,
    pub(super) policy: KeyPolicy,
}

impl RuleKey {
    fn new(word: &'static str, policy: KeyPolicy) -> RuleKey {
        let (name, values) = word.split_once('=').unwrap_or((word, ""));
        RuleKey {
            name: name.trim_end_matches('*'),
            is_prefix: name.ends_with('*'),
            values,
            policy,
        }
    }

    /// If `key` matches this entry, returns the part after the entry's name.
    pub(super) fn match_suffix<'a>(&self, key: &'a str) -> Option<&'a str> {
        key.strip_prefix(self.name)
            .filter(|rest| self.is_prefix || rest.is_empty())
    }

    pub(super) fn lists(&self, value: &str) -> bool {
        self.values
            .split('|')
            .any(|listed| listed.eq_ignore_ascii_case(value.trim()))
    }
}

fn entries(rules: &'static [Rule]) -> impl Iterator<Item = RuleKey> {
    rules.iter().flat_map(|(words, policy)| {
        words
            .split_whitespace()
            .map(|word| RuleKey::new(word, *policy))
    })
}

/// Returns a class's rule keys. For a connector, includes the rules for common connector keys.
pub(super) fn rule_keys_for_class(class: &str, is_connector: bool) -> Vec<RuleKey> {
    let common = is_connector.then_some(kafka::CONNECTOR_RULES);
    common
        .into_iter()
        .chain(rules_of(class).unwrap_or_default().iter().copied())
        .flat_map(entries)
        .collect()
}

/// Returns (old name, new name) for each renamed key of a class.
pub fn renamed_keys(class: &str) -> Vec<(&'static str, &'static str)> {
    let names = |entry: RuleKey| {
        if let KeyPolicy::Renamed(successor) = entry.policy {
            Some((entry.name, successor.name))
        } else {
            None
        }
    };
    rule_keys_for_class(class, false)
        .into_iter()
        .filter_map(names)
        .collect()
}

/// Returns a key and a value for each entry of a class, so that a test can try them all.
pub fn samples_of_original_keys(class: &str) -> Vec<(String, &'static str)> {
    let sample = |entry: RuleKey| {
        let key = format!(
            "{}{}",
            entry.name,
            if entry.is_prefix { "kafka.topic" } else { "" }
        );

        match entry.policy {
            KeyPolicy::Renamed(successor) => {
                (key, successor.values.first().map_or("7", |(old, _)| *old))
            }
            KeyPolicy::OldValue(_) | KeyPolicy::Fallback(..) => {
                (key, entry.values.split('|').next().unwrap_or_default())
            }
            _ => (key, "7"),
        }
    };

    rule_keys_for_class(class, false)
        .into_iter()
        .map(sample)
        .collect()
}
