//! Detects data contract rules, such as field encryption, which ottla does not run.
//!
//! Invariant: building a registered schema's [`Frame`] requires a [`NoWriteRules`], so writers
//! never skip a rule unless the user sets [`RULES_DISABLED`](crate::config::RULES_DISABLED).

use std::collections::HashSet;
use std::fmt;

use serde_json::{Map, Value};

use crate::entities::{RegisteredSchema, Version};
use crate::error::{BoxedFuture, Result, SerdesError, bounded};
use crate::notices::Notices;
use crate::registry::Registry;
use crate::wire::{Frame, IdLocation, SchemaId};

/// The error hint for producers that accept the registry client's properties directly.
pub const DISABLE_RULES_HINT: &str = "set rule.executors._default_.disabled=true";

/// A data contract rule. It stays raw JSON, so that an unknown keyword cannot hide a rule.
pub struct Rule<'a> {
    /// The rule list that contains this rule, such as `domainRules`.
    phase: &'a str,
    json: &'a Value,
}

impl<'a> Rule<'a> {
    /// Returns all rules of a schema version. `others` holds the version's extra response fields.
    pub fn all(others: &'a Map<String, Value>) -> impl Iterator<Item = Rule<'a>> {
        others
            .get("ruleSet")
            .into_iter()
            .flat_map(Rule::from_rule_set)
    }

    fn from_rule_set(rule_set: &'a Value) -> impl Iterator<Item = Rule<'a>> {
        rule_set
            .as_object()
            .into_iter()
            .flatten()
            .flat_map(|(phase, list)| {
                list.as_array()
                    .into_iter()
                    .flatten()
                    .filter(|json| json.is_object())
                    .map(move |json| Rule { phase, json })
            })
    }

    pub fn is_enabled(&self) -> bool {
        self.json["disabled"] != true
    }

    /// Returns the tags that select the fields to which this rule applies.
    pub fn tags(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.json["tags"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
    }

    fn text(&self, field: &str) -> &'a str {
        self.json[field].as_str().unwrap_or_default()
    }
}

/// Shows the name and the type, as in `hide (ENCRYPT)`.
impl fmt::Display for Rule<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} ({}{})",
            self.text("name"),
            self.text("type"),
            if self.is_enabled() { "" } else { ", disabled" }
        )
    }
}

pub fn has_metadata(others: &Map<String, Value>) -> bool {
    others
        .get("metadata")
        .and_then(Value::as_object)
        .is_some_and(|metadata| !metadata.is_empty())
}

/// Proof that a subject has no write rules. It is required to frame records.
#[derive(Clone, Copy, Debug)]
pub struct NoWriteRules {
    /// The hint on how to disable rules, or `None` if they are disabled.
    advice: Option<&'static str>,
}

impl NoWriteRules {
    /// Fails if the subject has a write rule in its latest version, or in its config's default or
    /// override rule set. This applies even when writing an older version without the rule, which
    /// would put the same sensitive data in the topic unprotected.
    ///
    /// `advice` tells the user how to disable rules. The error is a [`SerdesError::Config`].
    pub fn verify<'a>(
        registry: &'a Registry,
        subject: Option<&'a str>,
        advice: &'static str,
    ) -> BoxedFuture<'a, Result<NoWriteRules>> {
        Box::pin(async move {
            if registry.ignores_rules() {
                return Ok(NoWriteRules::without_registry());
            }

            let config = none_if_unreadable(registry.config(subject, true).await)?
                .flatten()
                .unwrap_or_default();

            let latest = match subject {
                Some(subject) => none_if_unreadable(
                    registry
                        .version_in_context(subject, Version::Latest, false)
                        .await,
                )?,
                None => None,
            };

            let layers = [
                &config["defaultRuleSet"],
                latest.as_ref().map_or(&Value::Null, rule_set),
                &config["overrideRuleSet"],
            ];
            let permit = NoWriteRules {
                advice: Some(advice),
            };
            permit.check(
                &subject.map_or("the registry's config".to_owned(), |subject| {
                    format!("subject {subject}")
                }),
                &layers,
            )?;
            Ok(permit)
        })
    }

    /// Skips the rule check, for a schema id that was given without a registry.
    pub fn without_registry() -> NoWriteRules {
        NoWriteRules { advice: None }
    }

    /// Returns a schema's record framing, or fails if it has a write rule. `path` is for Protobuf.
    pub fn frame(
        self,
        registered: &RegisteredSchema,
        place: IdLocation,
        path: &[i32],
    ) -> Result<Frame> {
        self.check(
            &registered
                .id
                .map_or("the schema".to_owned(), |id| format!("schema {id}")),
            &[rule_set(registered)],
        )?;
        match (place, registered.id) {
            (IdLocation::Header(part), _) => Frame::new_header(part, registered.guid, path),
            (IdLocation::Prefix, Some(id)) => Ok(Frame::new_prefix(id, path)),
            (IdLocation::Prefix, None) => Err(SerdesError::Protocol(
                "the registry returned no schema id".to_owned(),
            )),
        }
    }

    fn check(self, owner: &str, layers: &[&Value]) -> Result<()> {
        let Some((advice, rule)) = self.advice.zip(first_rule(layers, runs_on_write)) else {
            return Ok(());
        };
        Err(SerdesError::Config(bounded(&format!(
            "{owner} has the rule {rule} for every write, and ottla runs no rules; use a client \
             that does, or {advice} to write without it"
        ))))
    }
}

/// Adds a notice if a record's writer schema has a read rule, unless rules are disabled.
pub fn warn_about_read_rules(
    registry: &Registry,
    id: SchemaId,
    registered: &RegisteredSchema,
    notices: &Notices,
) {
    if let Some(rule) = first_rule(&[rule_set(registered)], |mode| mode != "WRITE")
        .filter(|_| !registry.ignores_rules())
    {
        notices.warn(&format!(
            "schema {id} has the rule {rule} for readers, and ottla runs no rules; its records are \
             read as they are stored"
        ));
    }
}

fn rule_set(registered: &RegisteredSchema) -> &Value {
    registered.others.get("ruleSet").unwrap_or(&Value::Null)
}

/// Returns whether a rule mode applies to writes. Unknown modes count as write modes.
fn runs_on_write(mode: &str) -> bool {
    !matches!(mode, "READ" | "UPGRADE" | "DOWNGRADE" | "UPDOWN")
}

/// Describes the first enabled rule with a `wanted` mode. Later layers override rules by name.
fn first_rule(layers: &[&Value], wanted: fn(&str) -> bool) -> Option<String> {
    // Like other clients, skip rules that are disabled or run on a gateway or server.
    if matches!(
        layers
            .iter()
            .rev()
            .find_map(|layer| layer["enableAt"].as_str()),
        Some("GATEWAY" | "SERVER" | "NONE")
    ) {
        return None;
    }
    let mut seen = HashSet::new();
    let mut in_force = layers
        .iter()
        .rev()
        .flat_map(|layer| Rule::from_rule_set(layer))
        .filter(|rule| seen.insert((rule.phase, rule.text("name"))));
    let rule = in_force.find(|rule| {
        rule.is_enabled() && wanted(rule.json["mode"].as_str().unwrap_or("WRITEREAD"))
    })?;
    Some(format!("'{}' ({})", rule.text("name"), rule.text("type")))
}

/// Returns `None` if the item is missing or unsupported, or if the user may not read it.
fn none_if_unreadable<T>(answer: Result<T>) -> Result<Option<T>> {
    match answer {
        Err(SerdesError::Registry {
            status: 401 | 403..=405 | 501,
            ..
        }) => Ok(None),
        answer => answer.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn blocks_producer(layers: &[Value]) -> bool {
        first_rule(&layers.iter().collect::<Vec<_>>(), runs_on_write).is_some()
    }

    #[test]
    fn only_enabled_write_rules_block_a_producer() {
        for (rule_set, expected) in [
            (json!({"domainRules": [{"name": "r", "type": "CEL"}]}), true),
            (
                json!({"domainRules": [{"name": "r", "mode": "WRITE"}], "enableAt": "CLIENT"}),
                true,
            ),
            (
                json!({"encodingRules": [{"name": "r", "mode": "WRITEREAD", "disabled": false}]}),
                true,
            ),
            (
                json!({"domainRules": [{"name": "q", "mode": "READ"}, {"name": "r", "mode": "NEW", "kind": "NEW"}]}),
                true,
            ),
            (json!({"newRules": [{"name": "r"}]}), true),
            (
                json!({"domainRules": [{"name": "r", "mode": "READ"}]}),
                false,
            ),
            (
                json!({"domainRules": [{"name": "r", "disabled": true}]}),
                false,
            ),
            (
                json!({"domainRules": [{"name": "r"}], "enableAt": "GATEWAY"}),
                false,
            ),
            (
                json!({"migrationRules": [{"name": "r", "mode": "UPDOWN"}]}),
                false,
            ),
            (Value::Null, false),
        ] {
            assert_eq!(
                blocks_producer(std::slice::from_ref(&rule_set)),
                expected,
                "{rule_set}"
            );
        }
    }

    #[test]
    fn a_later_layer_replaces_only_the_rule_of_its_name() {
        let layer = |name: &str, disabled: bool| json!({"domainRules": [{"name": name, "disabled": disabled}]});
        assert!(!blocks_producer(&[
            layer("a", false),
            Value::Null,
            layer("a", true)
        ]));
        assert!(blocks_producer(&[layer("a", true), layer("a", false)]));
        assert!(blocks_producer(&[layer("a", false), layer("b", true)]));
    }
}
