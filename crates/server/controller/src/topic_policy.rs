//! An operator's rules for topics, which take the place of Kafka's `CreateTopicPolicy` and
//! `AlterConfigPolicy` classes.
//!
//! The rules come from the node's properties, as with those classes. Clients therefore cannot
//! change them, and the metadata log stays compatible with Apache Kafka.
//!
//! Invariant: a topic that already violates a rule may change, unless the violation gets worse.

use std::collections::BTreeMap;

use ottla_log::metadata::config::{ConfigError, ConfigValue};
use ottla_log::metadata::image::MetadataImage;
use ottla_log::settings;
use ottla_tiered_storage::records::is_tiering_topic;
use ottla_wire::common::pattern::Pattern;
use ottla_wire::common::topic_name;
use ottla_wire::protocol::error_code::ErrorCode;
use tracing::warn;

use super::api_error::ApiError;
use super::config_names::LOG_REMOTE_STORAGE_ENABLE;
use super::config_source::{DYNAMIC_BROKER, DYNAMIC_DEFAULT_BROKER, STATIC_BROKER};

const MIN_REPLICAS: &str = "topic.policy.min.replication.factor";
const MIN_ISR: &str = "topic.policy.min.insync.replicas";
const MAX_PARTITIONS: &str = "topic.policy.max.partitions";
const NAME_PATTERN_CONFIG: &str = "topic.policy.name.pattern";
const EXEMPT_TOPICS_CONFIG: &str = "topic.policy.exempt.pattern";
const PROTECTED_TOPICS_CONFIG: &str = "topic.policy.protected.pattern";

/// A policy setting's value, and its properties line for error messages.
#[derive(Clone, Debug)]
struct Rule<T> {
    value: T,
    line: String,
}

impl<T> Rule<T> {
    fn read(
        properties: &BTreeMap<String, String>,
        name: &str,
        convert: fn(&ConfigValue) -> Result<T, String>,
    ) -> Result<Option<Self>, ConfigError> {
        let value = settings::read(name, properties)?;
        if value.is_null() {
            return Ok(None);
        }

        let line = format!("{name}={value}");
        let value =
            convert(&value).map_err(|reason| ConfigError::Config(format!("{line}: {reason}")))?;
        Ok(Some(Rule { value, line }))
    }

    fn refuse(&self, topic: &str, why: &str) -> Result<(), ApiError> {
        Err(ApiError::new(
            ErrorCode::PolicyViolation,
            format!("Topic '{topic}' {why} ({}).", self.line),
        ))
    }
}

/// A node's topic policy. A request is rejected if matching a pattern takes too long.
#[derive(Clone, Debug, Default)]
pub struct TopicPolicy {
    min_replicas: Option<Rule<usize>>,
    min_isr: Option<Rule<usize>>,
    max_partitions: Option<Rule<usize>>,
    name: Option<Rule<Pattern>>,
    exempt: Option<Rule<Pattern>>,
    protected: Option<Rule<Pattern>>,
    /// Whether tiered storage is enabled, which protects its internal topics too.
    can_tier: bool,
    tiers_new_topics: bool,
}

impl TopicPolicy {
    pub fn of(properties: &BTreeMap<String, String>) -> Result<TopicPolicy, ConfigError> {
        Ok(TopicPolicy {
            min_replicas: Rule::read(properties, MIN_REPLICAS, to_count)?,
            min_isr: Rule::read(properties, MIN_ISR, to_count)?,
            max_partitions: Rule::read(properties, MAX_PARTITIONS, to_count)?,
            name: Rule::read(properties, NAME_PATTERN_CONFIG, parse_pattern)?,
            exempt: Rule::read(properties, EXEMPT_TOPICS_CONFIG, parse_pattern)?,
            protected: Rule::read(properties, PROTECTED_TOPICS_CONFIG, parse_pattern)?,
            can_tier: is_true(properties.get("remote.log.storage.system.enable")),
            tiers_new_topics: is_true(properties.get(LOG_REMOTE_STORAGE_ENABLE)),
        })
    }

    /// Returns a warning if a broker-only or controller-only node cannot enforce all its rules.
    pub fn warning_for_roles(&self, is_broker: bool, is_controller: bool) -> Option<String> {
        let has_counts =
            self.min_isr.is_some() || self.min_replicas.is_some() || self.max_partitions.is_some();
        let has_rules = has_counts || self.protected.is_some() || self.name.is_some();
        if has_rules && !is_controller {
            return Some(
                "topic.policy.* stops only the deletion of records on this node; every controller \
                 needs these settings too"
                    .to_owned(),
            );
        }
        (self.protected.is_some() && !is_broker).then(|| {
            format!(
                "{PROTECTED_TOPICS_CONFIG} does not stop the deletion of records on this node; \
                 every broker needs the setting too"
            )
        })
    }

    /// Warns about each `|` alternative of the protection pattern that matches no topic. They are
    /// checked separately, so that a match such as `_schemas` does not hide a typo.
    pub fn warn_of_unmatched_patterns(&self, image: &MetadataImage) {
        let Some(rule) = self
            .protected
            .as_ref()
            .filter(|_| image.topics.iter().next().is_some())
        else {
            return;
        };

        let text = rule.line.split_once('=').map_or("", |(_, text)| text);
        for alternative in split_alternatives(text) {
            let Ok(pattern) = Pattern::whole(alternative) else {
                continue;
            };
            let has_match = image
                .topics
                .iter()
                .any(|topic| pattern.is_match(topic.name.as_str()).unwrap_or(true));
            if !has_match {
                warn!(
                    "'{alternative}' in {PROTECTED_TOPICS_CONFIG} protects no topic; it is a \
                     regular expression that must match the whole name"
                );
            }
        }
    }

    pub(super) fn has_min_isr(&self) -> bool {
        self.min_isr.is_some()
    }

    pub(super) fn has_rules_for_configs(&self) -> bool {
        self.min_isr.is_some() || self.protected.is_some() || self.can_tier
    }

    /// Returns the config source of `log.remote.storage.enable`, if that is true.
    pub(super) fn tiering_default_source(
        &self,
        broker: &BTreeMap<String, String>,
        cluster: &BTreeMap<String, String>,
    ) -> Option<i8> {
        for (layer, source) in [(broker, DYNAMIC_BROKER), (cluster, DYNAMIC_DEFAULT_BROKER)] {
            if let set @ Some(_) = layer.get(LOG_REMOTE_STORAGE_ENABLE) {
                return is_true(set).then_some(source);
            }
        }
        self.tiers_new_topics.then_some(STATIC_BROKER)
    }

    /// Rejects a change that would lose remote log metadata. The error includes `consequence`.
    pub(super) fn check_tiering(&self, topic: &str, consequence: &str) -> Result<(), ApiError> {
        if !self.can_tier || !is_tiering_topic(topic) {
            return Ok(());
        }
        let text = format!(
            "Tiered storage needs topic '{topic}', so {consequence} \
             (remote.log.storage.system.enable=true)."
        );
        Err(ApiError::new(ErrorCode::PolicyViolation, text))
    }

    /// Internal topics are exempt: they have their own settings, and the brokers need them.
    fn is_exempt(&self, topic: &str) -> bool {
        topic_name::is_internal(topic)
            || is_tiering_topic(topic)
            || self
                .exempt
                .as_ref()
                .is_some_and(|rule| rule.value.is_match(topic).unwrap_or(false))
    }

    fn find_protection_rule(&self, topic: &str) -> Option<&Rule<Pattern>> {
        self.protected
            .as_ref()
            .filter(|rule| rule.value.is_match(topic).unwrap_or(true))
    }

    pub(super) fn check_name(&self, topic: &str) -> Result<(), ApiError> {
        match &self.name {
            Some(rule)
                if !rule.value.is_match(topic).unwrap_or(false) && !self.is_exempt(topic) =>
            {
                rule.refuse(topic, "needs a name that matches the cluster's pattern")
            }
            _ => Ok(()),
        }
    }

    pub(super) fn check_partitions(&self, topic: &str, partitions: usize) -> Result<(), ApiError> {
        match &self.max_partitions {
            Some(rule) if partitions > rule.value && !self.is_exempt(topic) => {
                rule.refuse(topic, &format!("needs fewer partitions than {partitions}"))
            }
            _ => Ok(()),
        }
    }

    /// A leader caps `min.insync.replicas` at the number of replicas, so that rule applies too.
    pub(super) fn check_replicas(&self, topic: &str, replicas: usize) -> Result<(), ApiError> {
        let strictest = [&self.min_isr, &self.min_replicas]
            .into_iter()
            .flatten()
            .max_by_key(|rule| rule.value);
        match strictest {
            Some(rule) if replicas < rule.value && !self.is_exempt(topic) => rule.refuse(
                topic,
                &format!("needs a higher replication factor than {replicas}"),
            ),
            _ => Ok(()),
        }
    }

    pub(super) fn check_min_isr(&self, topic: &str, min_isr: usize) -> Result<(), ApiError> {
        match &self.min_isr {
            Some(rule) if min_isr < rule.value && !self.is_exempt(topic) => rule.refuse(
                topic,
                &format!("needs a higher min.insync.replicas than {min_isr}"),
            ),
            _ => Ok(()),
        }
    }

    /// Rejects a destructive change of a protected topic. The error includes `consequence`.
    pub fn check_destructive_change(&self, topic: &str, consequence: &str) -> Result<(), ApiError> {
        self.check_tiering(topic, consequence)?;
        self.find_protection_rule(topic).map_or(Ok(()), |rule| {
            rule.refuse(topic, &format!("is protected, so {consequence}"))
        })
    }
}

/// Returns warnings for pattern characters that properties file parsing would drop.
pub fn warnings_for_file(text: &str) -> Vec<String> {
    let mut warnings = Vec::new();
    for name in [
        NAME_PATTERN_CONFIG,
        EXEMPT_TOPICS_CONFIG,
        PROTECTED_TOPICS_CONFIG,
    ] {
        let values = || {
            text.lines()
                .filter_map(|line| line.trim_start().strip_prefix(name))
        };
        if values().count() > 1 {
            warnings.push(format!(
                "only the last line with {name} counts; join the patterns with |"
            ));
        }

        // Look for a class such as `\d` among the backslashes that are not doubled.
        let is_class = |escaped: &str| escaped.starts_with(['d', 'D', 'w', 'W', 'S', 'p', 'Q']);
        if values().any(|value| value.replace(r"\\", "").split('\\').skip(1).any(is_class)) {
            warnings.push(format!(
                r"a single backslash in {name} is dropped; write two, as in \\d"
            ));
        }
    }

    warnings
}

/// Splits a pattern at each `|` outside brackets. A case-insensitive pattern is not split, because
/// its flag also applies to the later alternatives.
fn split_alternatives(text: &str) -> impl Iterator<Item = &str> {
    let is_case_insensitive = text.contains("(?i)");
    // Starting inside a bracket keeps the pattern whole.
    let mut depth = if is_case_insensitive { 1 } else { 0 };
    text.split(move |character: char| {
        match character {
            '(' | '[' => depth += 1,
            ')' | ']' => depth -= 1,
            _ => {}
        }
        character == '|' && depth == 0
    })
}

/// Detects a glob-style trailing `*`. As a regex, `prod-*` repeats only the hyphen.
fn ends_in_wildcard(part: &str) -> bool {
    let is_literal =
        |character: char| character.is_ascii_alphanumeric() || matches!(character, '-' | '_');
    part.strip_suffix('*')
        .and_then(|rest| rest.strip_suffix(is_literal))
        .is_some_and(|rest| !rest.ends_with('\\'))
}

pub(super) fn is_true(text: Option<&String>) -> bool {
    text.is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
}

fn to_count(value: &ConfigValue) -> Result<usize, String> {
    Ok(value.as_u64().unwrap_or_default() as usize)
}

/// Parses a regex. Rejects lists, quotes, trailing comments and globs, which would not match.
fn parse_pattern(value: &ConfigValue) -> Result<Pattern, String> {
    let text = value.as_str().unwrap_or_default();
    let mut depth = 0;
    for character in text.chars() {
        match character {
            '[' | '{' => depth += 1,
            ']' | '}' => depth -= 1,
            _ if depth == 0 && (!character.is_ascii() || ",; \t\"'`/#".contains(character)) => {
                return Err(format!(
                    "topic names cannot contain {character:?}; expected one regular expression, \
                     such as orders|audit-.*"
                ));
            }
            _ => {}
        }
    }

    if text.split(['|', ')', '$']).any(ends_in_wildcard) {
        return Err("* repeats only the character before it; write .* for any text".to_owned());
    }
    Pattern::whole(text).map_err(|error| error.to_string())
}
