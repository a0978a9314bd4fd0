//! Compares object and array schemas: their declared and additional properties and items.

use fancy_regex::{Expr, RegexBuilder};
use indexmap::IndexMap;
use ottla_wire::common::errors::escaped_excerpt;
use ottla_wire::common::java::hash::sort_in_java_hash_map_order;

use super::Comparison;
use crate::json::assertions;
use crate::json::graph::{AdditionalRule, Constraints, Graph, NodeId, NodeKind};
use crate::json::pattern::{estimate_states, expand_posix_classes, make_classes_ascii};
use crate::json::report::{Breakage, Change, PathStep, SubschemaDiff};
use crate::limits;
use crate::model::SchemaError;

/// The step costs of compiling a pattern and of matching a property name.
const COMPILE_STEPS: usize = 1_000;
const MATCH_STEPS: usize = 100;

/// The keywords and change kinds for additional properties or additional items.
struct ContentModel {
    additional: &'static str,
    unevaluated: &'static str,
    /// The change kinds for each keyword, in order: allowed, forbidden, narrowed, extended.
    additional_kinds: [&'static str; 4],
    unevaluated_kinds: [&'static str; 4],
    /// The kinds of removal: from an open schema, covered, not covered, `false` from a closed,
    /// other.
    removed: [&'static str; 5],
    /// The kinds of addition: `{}` to an open schema, covered, not covered.
    added: [&'static str; 3],
}

macro_rules! content {
    ($keyword:literal, $one:literal, $many:literal) => {
        ContentModel {
            additional: concat!("additional", $keyword),
            unevaluated: concat!("unevaluated", $keyword),
            additional_kinds: content!("ADDITIONAL_", $many),
            unevaluated_kinds: content!("UNEVALUATED_", $many),
            removed: [
                concat!($one, "_REMOVED_FROM_OPEN_CONTENT_MODEL"),
                concat!($one, "_REMOVED_IS_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"),
                concat!($one, "_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"),
                concat!($one, "_WITH_FALSE_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
                concat!($one, "_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
            ],
            added: [
                concat!($one, "_WITH_EMPTY_SCHEMA_ADDED_TO_OPEN_CONTENT_MODEL"),
                concat!($one, "_ADDED_IS_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"),
                concat!($one, "_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"),
            ],
        }
    };
    ($a:literal, $b:literal) => {
        [
            concat!($a, $b, "_ADDED"),
            concat!($a, $b, "_REMOVED"),
            concat!($a, $b, "_NARROWED"),
            concat!($a, $b, "_EXTENDED"),
        ]
    };
}

static PROPERTIES: ContentModel = content!("Properties", "PROPERTY", "PROPERTIES");
static ITEMS: ContentModel = content!("Items", "ITEM", "ITEMS");

impl<'a> Comparison<'a> {
    pub(super) fn compare_objects(
        &mut self,
        out: &mut SubschemaDiff<'a>,
        old: &'a Constraints,
        new: &'a Constraints,
    ) -> Result<(), SchemaError> {
        for name in self.names(&old.properties, None)? {
            let Some(&property) = new.properties.get(name) else {
                continue;
            };
            let (kind, harm) = match (old.required.contains(name), new.required.contains(name)) {
                (true, false) => ("REQUIRED_ATTRIBUTE_REMOVED", Breakage::None),
                (false, true) if self.new.nodes[property].default.is_some() => {
                    ("REQUIRED_ATTRIBUTE_WITH_DEFAULT_ADDED", Breakage::None)
                }
                (false, true) => ("REQUIRED_ATTRIBUTE_ADDED", Breakage::KeywordAdded),
                _ => continue,
            };
            self.record_change(out, PathStep::Name("required", name), kind, harm);
        }

        for name in self.names(&old.properties, Some(&new.properties))? {
            let step = PathStep::Name("properties", name);
            match (old.properties.get(name), new.properties.get(name)) {
                (Some(&old), Some(&new)) => _ = self.compare_children(out, step, old, new)?,
                (Some(&property), None) => self.removed(out, step, property, new, &PROPERTIES)?,
                (None, Some(&property)) => {
                    self.added(out, step, property, old, new, &PROPERTIES)?
                }
                (None, None) => {}
            }
        }

        for name in self.names(&old.dependent_required, Some(&new.dependent_required))? {
            let old = old.dependent_required.get(name);
            let new = new.dependent_required.get(name);
            self.spend(old.map_or(0, |names| names.len() / 16))?;
            if let Some(Change(kind, harm)) = assertions::dependency_change(old, new) {
                self.record_change(out, PathStep::Name("dependencies", name), kind, harm);
            }
        }

        for name in self.names(&old.dependent_schemas, Some(&new.dependent_schemas))? {
            let step = PathStep::Name("dependencies", name);
            match (
                old.dependent_schemas.get(name),
                new.dependent_schemas.get(name),
            ) {
                (Some(&old), Some(&new)) => _ = self.compare_children(out, step, old, new)?,
                (Some(_), None) => {
                    self.record_change(out, step, "DEPENDENCY_SCHEMA_REMOVED", Breakage::None)
                }
                (None, _) => {
                    self.record_change(out, step, "DEPENDENCY_SCHEMA_ADDED", Breakage::KeywordAdded)
                }
            }
        }

        self.compare_unlisted(out, old, new, &PROPERTIES)
    }

    /// Returns the keys of both maps in Java `HashSet` order, as in the registry's messages.
    fn names<T>(
        &mut self,
        old: &'a IndexMap<String, T>,
        new: Option<&'a IndexMap<String, T>>,
    ) -> Result<Vec<&'a str>, SchemaError> {
        let added = new
            .into_iter()
            .flat_map(IndexMap::keys)
            .filter(|name| !old.contains_key(*name));
        let mut names: Vec<&str> = old.keys().chain(added).map(String::as_str).collect();
        self.spend(names.iter().map(|name| 32 + name.len()).sum::<usize>() / 128)?;
        sort_in_java_hash_map_order(&mut names, |name| *name);
        Ok(names)
    }

    pub(super) fn compare_arrays(
        &mut self,
        out: &mut SubschemaDiff<'a>,
        old: &'a Constraints,
        new: &'a Constraints,
    ) -> Result<(), SchemaError> {
        let step = PathStep::Keyword("items");
        match (old.items, new.items) {
            (Some(old), Some(new)) => _ = self.compare_children(out, step, old, new)?,
            (Some(_), None) => self.record_change(out, step, "SCHEMA_REMOVED", Breakage::None),
            (None, Some(_)) => {
                self.record_change(out, step, "SCHEMA_ADDED", Breakage::ItemsConstrained)
            }
            (None, None) => {}
        }
        for index in 0..old.tuple.len().max(new.tuple.len()) {
            let step = PathStep::Index("items", index);
            match (old.tuple.get(index), new.tuple.get(index)) {
                (Some(&old), Some(&new)) => _ = self.compare_children(out, step, old, new)?,
                (Some(&item), None) => self.removed(out, step, item, new, &ITEMS)?,
                (None, _) => self.added(out, step, new.tuple[index], old, new, &ITEMS)?,
            }
        }
        self.compare_unlisted(out, old, new, &ITEMS)
    }

    /// Returns the rule for the undeclared property or item at `step`. If `patternProperties` is
    /// present, the registry treats non-matching names as forbidden.
    fn additional_rule(
        &mut self,
        graph: &Graph,
        rules: &'a Constraints,
        step: PathStep<'_>,
    ) -> Result<AdditionalRule, SchemaError> {
        for (pattern, schema) in &rules.pattern_properties {
            if let PathStep::Name(_, name) = step
                && self.matches(pattern, name)?
            {
                return Ok(AdditionalRule::Matching(*schema));
            }
        }

        let rule = if rules.additional == AdditionalRule::Allowed {
            unevaluated_rule(graph, rules)
        } else {
            rules.additional
        };
        Ok(match rule {
            AdditionalRule::Allowed if !rules.pattern_properties.is_empty() => {
                AdditionalRule::Forbidden
            }
            rule => rule,
        })
    }

    /// Returns whether a property name matches a pattern. Each pattern is compiled only once.
    fn matches(&mut self, pattern: &'a str, name: &str) -> Result<bool, SchemaError> {
        let refusal = |error: fancy_regex::Error| {
            let error = escaped_excerpt(&error.to_string());
            SchemaError::TooLarge(format!(
                "cannot match the property '{}' with the pattern '{}': {error}",
                escaped_excerpt(name),
                escaped_excerpt(pattern)
            ))
        };

        self.spend(MATCH_STEPS + pattern.len() + name.len())?;
        if !self.patterns.contains_key(pattern) {
            let translated = make_classes_ascii(&expand_posix_classes(pattern));
            self.spend(
                COMPILE_STEPS
                    + estimate_states(&Expr::parse_tree(&translated).map_err(refusal)?.expr)
                        .min(limits::JSON_COMPARE_STEPS),
            )?;
            self.patterns.insert(
                pattern,
                RegexBuilder::new(&translated)
                    .backtrack_limit(limits::JSON_BACKTRACKS)
                    .build()
                    .map_err(refusal)?,
            );
        }

        self.patterns[pattern].is_match(name).map_err(refusal)
    }

    /// Records that the new schema no longer declares the property or item `old`. Whether that
    /// breaks depends on the new rule for undeclared ones.
    fn removed(
        &mut self,
        out: &mut SubschemaDiff<'a>,
        step: PathStep<'a>,
        old: NodeId,
        new: &'a Constraints,
        content: &ContentModel,
    ) -> Result<(), SchemaError> {
        let [from_open, covered, uncovered, impossible, from_closed] = content.removed;
        let (kind, breakage) = match self.additional_rule(self.new, new, step)? {
            AdditionalRule::Allowed => (from_open, Breakage::None),
            AdditionalRule::Matching(rule) if self.compare_children(out, step, old, rule)? => {
                (covered, Breakage::None)
            }
            AdditionalRule::Matching(_) => (uncovered, Breakage::RemovedUncovered),
            AdditionalRule::Forbidden if matches!(self.old.nodes[old].shape, NodeKind::Nothing) => {
                (impossible, Breakage::None)
            }
            AdditionalRule::Forbidden => (from_closed, Breakage::RemovedFromClosed),
        };
        self.record_change(out, step, kind, breakage);
        Ok(())
    }

    /// Records a property or item that only the new schema declares.
    fn added(
        &mut self,
        out: &mut SubschemaDiff<'a>,
        step: PathStep<'a>,
        id: NodeId,
        old: &'a Constraints,
        new: &Constraints,
        content: &ContentModel,
    ) -> Result<(), SchemaError> {
        let [empty, covered, uncovered] = content.added;
        let rule = self.additional_rule(self.old, old, step)?;
        if let AdditionalRule::Matching(rule) = rule {
            let (kind, harm) = if self.compare_children(out, step, rule, id)? {
                (covered, Breakage::None)
            } else {
                (uncovered, Breakage::AddedUncovered)
            };
            self.record_change(out, step, kind, harm);
        }

        let node = &self.new.nodes[id];
        // `None` for an array item.
        let is_required = if let PathStep::Name(_, name) = step {
            Some(new.required.contains(name))
        } else {
            None
        };

        let (kind, harm) = match (rule, is_required, node.default.is_some()) {
            (AdditionalRule::Allowed, ..) if matches!(node.shape, NodeKind::Anything) => {
                (empty, Breakage::None)
            }
            (AdditionalRule::Allowed, None, _) => {
                ("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", Breakage::AddedToOpen)
            }
            (AdditionalRule::Allowed, Some(false), _) => (
                "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                Breakage::AddedToOpen,
            ),
            (AdditionalRule::Allowed, Some(true), true) => (
                "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
                Breakage::AddedToOpen,
            ),
            (AdditionalRule::Allowed, Some(true), false) => (
                "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                Breakage::AddedToOpen,
            ),
            (AdditionalRule::Matching(_), None, _) => return Ok(()),
            (AdditionalRule::Forbidden, None, _) => {
                ("ITEM_ADDED_TO_CLOSED_CONTENT_MODEL", Breakage::None)
            }
            (_, Some(false), _) => (
                "OPTIONAL_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL",
                Breakage::None,
            ),
            (_, Some(true), true) => (
                "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_UNOPEN_CONTENT_MODEL",
                Breakage::None,
            ),
            (_, Some(true), false) => (
                "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL",
                Breakage::RequiredAdded,
            ),
        };
        self.record_change(out, step, kind, harm);
        Ok(())
    }

    /// Compares the old and new rules for additional (undeclared) properties or items.
    fn compare_unlisted(
        &mut self,
        out: &mut SubschemaDiff<'a>,
        old: &Constraints,
        new: &Constraints,
        content: &ContentModel,
    ) -> Result<(), SchemaError> {
        self.additional(
            out,
            content.additional,
            old.additional,
            new.additional,
            content.additional_kinds,
        )?;

        let old_rule = unevaluated_rule(self.old, old);
        let new_rule = unevaluated_rule(self.new, new);
        let (step, [_, _, narrowed, extended]) = (
            PathStep::Keyword(content.unevaluated),
            content.unevaluated_kinds,
        );

        match (old.unevaluated, new.unevaluated) {
            // The registry treats an explicit `true` differently from a missing keyword.
            (None, Some(_)) if new_rule == AdditionalRule::Allowed => {
                self.record_change(out, step, narrowed, Breakage::Fewer)
            }
            (Some(_), None) if old_rule == AdditionalRule::Allowed => {
                self.record_change(out, step, extended, Breakage::None)
            }
            _ => self.additional(
                out,
                content.unevaluated,
                old_rule,
                new_rule,
                content.unevaluated_kinds,
            )?,
        }

        Ok(())
    }

    /// Compares two rules of `keyword`. `kinds` are the registry's names for the possible changes.
    fn additional(
        &mut self,
        out: &mut SubschemaDiff<'a>,
        keyword: &'static str,
        old: AdditionalRule,
        new: AdditionalRule,
        kinds: [&'static str; 4],
    ) -> Result<(), SchemaError> {
        let step = PathStep::Keyword(keyword);
        let [allowed, forbidden, narrowed, extended] = kinds;
        match (old, new) {
            (AdditionalRule::Matching(old), AdditionalRule::Matching(new)) => {
                _ = self.compare_children(out, step, old, new)?
            }
            _ if old == new => {}
            (AdditionalRule::Forbidden, _) => {
                self.record_change(out, step, allowed, Breakage::None)
            }
            (_, AdditionalRule::Forbidden) => {
                self.record_change(out, step, forbidden, Breakage::KeywordAdded)
            }
            (AdditionalRule::Allowed, _) => {
                self.record_change(out, step, narrowed, Breakage::Fewer)
            }
            (AdditionalRule::Matching(_), _) => {
                self.record_change(out, step, extended, Breakage::None)
            }
        }

        Ok(())
    }
}

fn unevaluated_rule(graph: &Graph, rules: &Constraints) -> AdditionalRule {
    match rules.unevaluated.map(|id| (id, &graph.nodes[id].shape)) {
        None | Some((_, NodeKind::Anything)) => AdditionalRule::Allowed,
        Some((_, NodeKind::Nothing)) => AdditionalRule::Forbidden,
        Some((id, _)) => AdditionalRule::Matching(id),
    }
}
