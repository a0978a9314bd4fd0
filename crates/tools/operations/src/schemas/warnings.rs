//! Warns about compatible but risky schema changes: values whose meaning changes, and fields that
//! lose a tag that a data contract rule depends on.

use std::collections::{BTreeSet, HashSet};
use std::fmt::Display;

use ottla_schema::SchemaError;
use ottla_schema::compatibility::{Level, Policy};
use ottla_schema::hazards::{self, Direction, Hazard, Tags};
use ottla_serdes_core::Rule;
use serde_json::{Map, Value, json};

use super::breaks::{NamedSchema, insert_schema_names};

struct Warning {
    hazard: Hazard,
    /// The direction, reader and writer, if the warning comes from comparing two schemas.
    comparison: Option<(Direction, String, String)>,
}

#[derive(Default)]
pub struct Warnings(Vec<Warning>);

impl Warnings {
    /// Collects the warnings that depend only on the new schema.
    pub fn from_schema(new: NamedSchema<'_>) -> Warnings {
        let mut warnings = Warnings::default();
        warnings.add(hazards::find_in_schema(new.schema), None);
        warnings
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds hazards for the directions that the compatibility level requires.
    pub fn compare(
        &mut self,
        old: NamedSchema<'_>,
        new: NamedSchema<'_>,
        level: Level,
        policy: Policy,
    ) {
        let directions = [
            (level.is_backward(), Direction::Backward, new, old),
            (level.is_forward(), Direction::Forward, old, new),
        ];
        for (_, direction, reader, writer) in directions
            .into_iter()
            .filter(|(is_protected, ..)| *is_protected)
        {
            let found = hazards::find_in_change(reader.schema, writer.schema, direction, policy);
            self.add(
                found,
                Some((direction, reader.name.to_owned(), writer.name.to_owned())),
            );
        }
    }

    /// Warns about fields that a rule inherited from the latest version no longer covers. `others`
    /// has that version's `ruleSet` and `metadata`.
    pub fn compare_tags(
        &mut self,
        old: NamedSchema<'_>,
        others: &Map<String, Value>,
        new: NamedSchema<'_>,
    ) {
        let rules: Vec<Rule<'_>> = Rule::all(others)
            .filter(|rule| rule.is_enabled() && rule.tags().next().is_some())
            .collect();
        if !rules.is_empty() {
            let tags = |schema: NamedSchema<'_>| {
                hazards::collect_tags(schema.schema).map(|tags| with_metadata(tags, others))
            };
            self.add(
                tags(old)
                    .and_then(|before| Ok(dropped_tags(&before, &tags(new)?, &rules, old.name))),
                None,
            );
        }
    }

    /// Records a failed analysis, which must neither look clean nor change the compatibility
    /// result.
    pub fn add_analysis_failure(&mut self, cause: impl Display) {
        self.add_gap(format!("it was not searched for harmful changes: {cause}"));
    }

    /// Records that part of the analysis was skipped.
    pub fn add_gap(&mut self, reason: String) {
        let hazard = Hazard {
            kind: "NOT_CHECKED",
            field: String::new(),
            reason,
        };
        self.0.push(Warning {
            hazard,
            comparison: None,
        });
    }

    /// Adds hazards, each only once even if found in both directions or against several versions.
    fn add(
        &mut self,
        found: Result<Vec<Hazard>, SchemaError>,
        comparison: Option<(Direction, String, String)>,
    ) {
        let mut found = match found {
            Ok(found) => found,
            Err(error) => return self.add_analysis_failure(error),
        };
        let known: HashSet<(&str, &str)> = self
            .0
            .iter()
            .map(|known| (known.hazard.kind, known.hazard.field.as_str()))
            .collect();
        found.retain(|hazard| !known.contains(&(hazard.kind, hazard.field.as_str())));
        for mut hazard in found {
            if let Some((_, reader, writer)) = &comparison {
                hazard.reason = insert_schema_names(&hazard.reason, reader, writer);
            }
            self.0.push(Warning {
                hazard,
                comparison: comparison.clone(),
            });
        }
    }

    pub fn lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|Warning { hazard, .. }| {
            format!(
                "{}: {}",
                if hazard.field.is_empty() {
                    "the schema"
                } else {
                    &hazard.field
                },
                hazard.reason
            )
        })
    }

    pub fn to_json(&self) -> Value {
        let entry = |Warning { hazard, comparison }: &Warning| {
            let comparison = comparison.as_ref();
            json!({
                "field": hazard.field,
                "kind": hazard.kind,
                "direction": comparison.map(|(direction, ..)| {
                    if *direction == Direction::Backward {
                        "BACKWARD"
                    } else {
                        "FORWARD"
                    }
                }),
                "reader": comparison.map(|(_, reader, _)| reader),
                "writer": comparison.map(|(.., writer)| writer),
                "reason": hazard.reason,
            })
        };
        self.0.iter().map(entry).collect()
    }
}

/// Adds tags from the schema metadata. Paths like `**.card` match by their last component.
fn with_metadata(mut tags: Tags, others: &Map<String, Value>) -> Tags {
    let paths = others
        .get("metadata")
        .and_then(|metadata| metadata["tags"].as_object());
    for (path, given) in paths.into_iter().flatten() {
        let given: Vec<String> = given
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .map(str::to_owned)
            .collect();
        for (_, own) in tags
            .iter_mut()
            .filter(|(field, _)| field.rsplit('.').next() == path.rsplit('.').next())
        {
            own.extend(given.iter().cloned());
        }
    }
    tags
}

/// Returns a hazard for each field that loses a tag which a rule uses. `old` names the earlier
/// schema.
fn dropped_tags(before: &Tags, after: &Tags, rules: &[Rule<'_>], old: &str) -> Vec<Hazard> {
    let added: Vec<&BTreeSet<String>> = after
        .iter()
        .filter(|(field, _)| !before.contains_key(*field))
        .map(|(_, tags)| tags)
        .collect();
    let added_tags: HashSet<&String> = added.iter().copied().flatten().collect();
    let mut found = Vec::new();

    for (field, tag) in before
        .iter()
        .flat_map(|(field, tags)| tags.iter().map(move |tag| (field, tag)))
    {
        let Some(rule) = rules
            .iter()
            .find(|rule| rule.tags().any(|own| own == tag.as_str()))
        else {
            continue;
        };

        let loss = match after.get(field) {
            Some(tags) if !tags.contains(tag) => "has lost it",
            // The field may have been renamed.
            None if !added.is_empty() && !added_tags.contains(tag) => {
                "is gone, and no new field has it"
            }
            _ => continue,
        };

        let reason =
            format!("the rule {rule} finds it by the tag {tag} in {old}, but the field {loss}");
        found.push(Hazard {
            kind: "RULE_TAG_DROPPED",
            field: field.clone(),
            reason,
        });
    }

    found
}

#[cfg(test)]
mod tests {
    use ottla_schema::{SchemaType, Strictness};

    use super::*;

    /// Returns the fields that the rule no longer covers. A name that ends in `!` has the tag.
    fn uncovered_fields(old: &[&str], new: &[&str], others: &Value) -> Vec<String> {
        let [old, new] = [old, new].map(|names| {
            let field = |name: &&str| {
                json!({"name": name.trim_end_matches('!'), "type": "string", "confluent:tags": name.ends_with('!').then_some(["PII"])})
            };
            let text = json!({"type": "record", "name": "R", "fields": names.iter().map(field).collect::<Vec<_>>()}).to_string();
            ottla_schema::parse(SchemaType::Avro, &text, &[], Strictness::Stored).unwrap()
        });

        let mut warnings = Warnings::default();
        warnings.compare_tags(
            NamedSchema {
                name: "old",
                schema: &*old,
            },
            others.as_object().unwrap(),
            NamedSchema {
                name: "new",
                schema: &*new,
            },
        );

        warnings
            .0
            .into_iter()
            .map(|warning| warning.hazard.field)
            .collect()
    }

    #[test]
    fn field_that_loses_a_rules_tag_is_reported() {
        let mut others = json!({"ruleSet": {"domainRules": [{"name": "hide", "type": "ENCRYPT", "tags": ["PII"]}]}});
        assert_eq!(
            uncovered_fields(&["card!", "iban!"], &["card", "iban!"], &others),
            ["R.card"]
        );
        assert_eq!(uncovered_fields(&["card!"], &["pan"], &others), ["R.card"]);
        for harmless in [&["card!", "note"][..], &["pan!"], &[]] {
            assert!(
                uncovered_fields(&["card!"], harmless, &others).is_empty(),
                "{harmless:?}"
            );
        }
        others["metadata"] = json!({"tags": {"**.iban": ["PII"]}});
        assert_eq!(
            uncovered_fields(&["iban"], &["account"], &others),
            ["R.iban"]
        );
        others["ruleSet"]["domainRules"][0]["disabled"] = true.into();
        assert!(uncovered_fields(&["card!"], &["card"], &others).is_empty());
    }
}
