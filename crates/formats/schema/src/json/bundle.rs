//! Bundles a schema and all its references into one document for the validator.
//!
//! The validator then resolves references like the compatibility check and fetches nothing. This
//! also measures subschema chains, which the validator follows recursively.

use std::collections::HashMap;
use std::sync::Arc;

use fancy_regex::Expr;
use jsonschema::PatternSyntax;
use ottla_wire::common::errors::escaped_excerpt;
use serde_json::{Map, Value};

use super::documents::{Documents, Draft, RefTarget, SCHEMA_MAP_KEYWORDS};
use super::extra_costs::{ENUM_SET_KEYWORD, EnumSet, ExtraCost, is_only_reference};
use super::load::typed_keyword;
use super::matching::MatchCost;
use super::pattern::{
    estimate_states, expand_posix_classes, has_horizontal_space, has_subroutine_call,
    make_classes_ascii,
};
use super::text::Json;
use crate::limits;
use crate::model::SchemaError;

/// The minimum cost charged for a compiled pattern, in regex states.
const MIN_PATTERN_STATES: usize = 200;

pub(super) struct Bundle {
    pub(super) schema: Value,
    /// The validation cost of each subschema, which the bundled schema references by index.
    pub(super) tolls: Vec<ExtraCost>,
    /// The longest chain of subschemas that apply to one value.
    pub(super) chain: usize,
    /// For each nesting depth, the maximum number of subschemas applied to a value and its
    /// ancestors. Empty if the schema has no `anyOf` or `oneOf`.
    pub(super) visits: Vec<usize>,
    /// Whether any pattern is known to use Java-specific regex syntax.
    pub(super) is_for_java: bool,
}

pub(super) fn bundle(
    documents: &Documents<'_>,
    syntax: PatternSyntax,
) -> Result<Bundle, SchemaError> {
    let mut copier = BundleBuilder {
        documents,
        indexes: HashMap::new(),
        targets: Vec::new(),
        subschemas: Vec::new(),
        has_alternatives: false,
        syntax,
        patterns: HashMap::new(),
        states: 0,
        tolls: Vec::new(),
    };

    let root = copier.target(documents.root, "#");
    let mut definitions = Map::new();
    while let Some((index, schema)) = copier.targets.pop() {
        definitions.insert(index.to_string(), copier.copy(schema, index)?);
    }

    let (chain, order) = sort_and_measure_depth(&copier.subschemas)?;

    // A cycle through `contains` can hide part of a chain, so also check without following it.
    for follows_contains in [false, true] {
        check_unevaluated(&copier.subschemas, follows_contains)?;
    }

    check_evaluated_names(&copier.subschemas, &order)?;
    shorten_references(&mut definitions, &copier.subschemas, &order);

    // Nest under a custom keyword to skip meta-schema validation, which is stricter than a
    // registry.
    let schema = serde_json::json!({
        "$ref": format!("#/subschemas/{root}"),
        "subschemas": Value::Object(definitions),
    });
    let visits = if copier.has_alternatives {
        count_visits(&copier.subschemas, &order, root)
    } else {
        Vec::new()
    };
    let is_for_java = copier
        .patterns
        .keys()
        .any(|pattern| has_horizontal_space(pattern));
    Ok(Bundle {
        schema,
        tolls: copier.tolls,
        chain,
        visits,
        is_for_java,
    })
}

/// Collapses `$ref` chains, because following a `$ref` is not charged to the step budget.
fn shorten_references(
    definitions: &mut Map<String, Value>,
    subschemas: &[Subschema<'_>],
    order: &[usize],
) {
    for index in order {
        let reference = |index: &usize| {
            definitions
                .get(&index.to_string())
                .filter(|definition| definition.as_object().is_some_and(is_only_reference))
        };
        if let [target] = &subschemas[*index].applies[..]
            && let Some(further) = reference(index).and(reference(target)).cloned()
        {
            definitions.insert(index.to_string(), further);
        }
    }
}

#[derive(Default)]
struct Subschema<'a> {
    /// The enclosing `$ref`, for error messages.
    place: &'a str,
    /// The subschemas that apply to the same value.
    applies: Vec<usize>,
    /// The subschemas in `properties`. At most one applies to each member.
    properties: Vec<usize>,
    /// The other subschemas that apply to members or items.
    inner: Vec<usize>,
    /// The entry of `inner` that is the `contains` subschema.
    contains: Option<usize>,
    has_unevaluated: bool,
}

struct BundleBuilder<'a> {
    documents: &'a Documents<'a>,
    /// Maps the address of each `$ref` target to its subschema index.
    indexes: HashMap<usize, usize>,
    targets: Vec<(usize, &'a Json)>,
    subschemas: Vec<Subschema<'a>>,
    has_alternatives: bool,
    syntax: PatternSyntax,
    /// The distinct patterns seen so far, with their estimated cost. Each is compiled only once.
    patterns: HashMap<&'a str, Arc<MatchCost>>,
    states: usize,
    tolls: Vec<ExtraCost>,
}

impl<'a> BundleBuilder<'a> {
    fn target(&mut self, schema: &'a Json, place: &'a str) -> usize {
        *self.indexes.entry(schema.address()).or_insert_with(|| {
            self.targets.push((self.subschemas.len(), schema));
            self.subschemas.push(Subschema {
                place,
                ..Subschema::default()
            });
            self.subschemas.len() - 1
        })
    }

    /// Copies a keyword's value, which is a subschema or a list of subschemas.
    fn child(
        &mut self,
        value: &'a Json,
        parent: usize,
        keyword: &str,
    ) -> Result<Value, SchemaError> {
        if let Json::Array(items) = value {
            return items
                .iter()
                .map(|item| self.child(item, parent, keyword))
                .collect();
        }

        let index = self.subschemas.len();
        self.subschemas.push(Subschema {
            place: self.subschemas[parent].place,
            ..Subschema::default()
        });

        let parent = &mut self.subschemas[parent];
        parent.has_unevaluated |= matches!(keyword, "unevaluatedProperties" | "unevaluatedItems");

        match keyword {
            "allOf" | "anyOf" | "oneOf" | "not" | "if" | "then" | "else" | "dependencies"
            | "dependentSchemas" => parent.applies.push(index),
            "properties" => parent.properties.push(index),
            "contains" => {
                parent.contains = Some(index);
                parent.inner.push(index);
            }
            _ => parent.inner.push(index),
        }

        self.copy(value, index)
    }

    /// Copies a subschema's validation keywords, translated to draft 7 or 2020-12 syntax.
    fn copy(&mut self, schema: &'a Json, index: usize) -> Result<Value, SchemaError> {
        let Some(members) = schema.members() else {
            return Ok(schema.to_value());
        };

        let draft = self.documents.draft(schema);
        let is_modern = draft == Draft::Modern;
        let mut copy = Map::new();
        // Up to draft 7, a `$ref` overrides its siblings.
        for (name, value) in members
            .iter()
            .filter(|(name, _)| is_modern || *name == "$ref" || !members.contains_key("$ref"))
        {
            self.has_alternatives |= matches!(&**name, "anyOf" | "oneOf");
            let copied = match &**name {
                "$ref" => self.reference(schema, value, index)?,
                "$dynamicRef" if is_modern && !members.contains_key("$ref") => {
                    copy.insert("$ref".to_owned(), self.reference(schema, value, index)?);
                    continue;
                }
                "allOf" | "anyOf" | "oneOf" | "not" => self.child(value, index, name)?,
                "if" | "then" | "else" if draft >= Draft::Seven && members.contains_key("if") => {
                    self.child(value, index, name)?
                }
                "pattern" => self.pattern(value.as_str().unwrap_or_default())?.into(),
                "type" => value.to_value(),
                "enum" => {
                    let values = value.to_value();
                    copy.insert(
                        if EnumSet::is_worth_hashing(&values) {
                            ENUM_SET_KEYWORD
                        } else {
                            "enum"
                        }
                        .to_owned(),
                        values,
                    );
                    continue;
                }
                "const" if draft > Draft::Four => value.to_value(),
                "minContains" | "maxContains" | "format" if is_modern => value.to_value(),
                _ if typed_keyword(name, draft).is_none() => continue,
                // In draft 4 these are flags that modify `minimum` and `maximum`.
                "exclusiveMinimum" | "exclusiveMaximum" if draft == Draft::Four => {
                    match (
                        value,
                        members.get(&name["exclusive".len()..].to_lowercase()),
                    ) {
                        (Json::Bool(true), Some(bound)) => bound.to_value(),
                        _ => continue,
                    }
                }
                "dependentRequired" | "required" => value.to_value(),
                keyword if SCHEMA_MAP_KEYWORDS.contains(&keyword) => {
                    let mut map = Map::new();
                    for (name, member) in value.members().into_iter().flatten() {
                        let mut key = if keyword == "patternProperties" {
                            self.pattern(name)?
                        } else {
                            name.to_string()
                        };
                        // Translated patterns can collide, so add a no-op prefix.
                        if map.contains_key(&key) {
                            key = format!("(?:{}){{0}}{key}", map.len());
                            self.spend(&key, name)?;
                        }
                        map.insert(key, self.child(member, index, keyword)?);
                    }

                    Value::Object(map)
                }
                _ => self.child(value, index, name)?,
            };
            copy.insert(name.to_string(), copied);
        }

        Ok(self
            .extra_cost(schema, &copy, index)
            .attach(copy, &mut self.tolls))
    }

    fn extra_cost(&self, schema: &Json, copy: &Map<String, Value>, index: usize) -> ExtraCost {
        let copied = |keyword: &str| schema.get(keyword).filter(|_| copy.contains_key(keyword));
        let matching = |pattern: &str| self.patterns.get(pattern).cloned();
        let names = copied("patternProperties")
            .and_then(Json::members)
            .into_iter()
            .flat_map(|patterns| patterns.keys());
        ExtraCost {
            subschemas: self.subschemas[index].applies.len(),
            pattern: copied("pattern").and_then(Json::as_str).and_then(matching),
            names: names.filter_map(matching).collect(),
            divisor: copy
                .get("multipleOf")
                .filter(|divisor| divisor.is_f64())
                .and_then(Value::as_f64),
            compiles: matches!(self.syntax, PatternSyntax::Engine)
                && copied("format").and_then(Json::as_str) == Some("regex"),
        }
    }

    /// Translates a pattern to the validator's regex syntax.
    fn pattern(&mut self, pattern: &'a str) -> Result<String, SchemaError> {
        let escaped = expand_posix_classes(&escape_literal_hyphens(pattern));
        if !self.patterns.contains_key(pattern) {
            let matching = self.spend(&escaped, pattern)?;
            self.patterns.insert(pattern, Arc::new(matching));
        }
        Ok(if matches!(self.syntax, PatternSyntax::Engine) {
            make_classes_ascii(&escaped)
        } else {
            escaped
        })
    }

    /// Counts a pattern's states and returns its matching cost. `written` is the original text.
    fn spend(&mut self, pattern: &str, written: &str) -> Result<MatchCost, SchemaError> {
        let refusal = |why: &str| {
            format!(
                "cannot validate records: the pattern '{}' {why}",
                escaped_excerpt(written)
            )
        };
        let pattern = make_classes_ascii(pattern);
        let tree = Expr::parse_tree(&pattern).map_err(|error| {
            SchemaError::Invalid(refusal(&format!(
                "is not supported: {}",
                escaped_excerpt(&error.to_string())
            )))
        })?;
        if has_subroutine_call(&tree.expr) {
            return Err(SchemaError::Invalid(refusal("calls a group")));
        }

        self.states =
            (self.states + MIN_PATTERN_STATES).saturating_add(estimate_states(&tree.expr));

        if self.states > limits::JSON_PATTERN_STATES {
            return Err(SchemaError::TooLarge(refusal(&format!(
                "and the preceding patterns need more than {} states",
                limits::JSON_PATTERN_STATES
            ))));
        }

        Ok(MatchCost::new(&pattern, tree.expr))
    }

    /// Rewrites a `$ref` to point into the bundle, and records that its target applies to the
    /// subschema at `index`. A meta-schema stays a URL.
    fn reference(
        &mut self,
        schema: &'a Json,
        value: &'a Json,
        index: usize,
    ) -> Result<Value, SchemaError> {
        let reference = value.as_str().unwrap_or_default();
        Ok(
            match self
                .documents
                .resolve(schema, reference)
                .map_err(SchemaError::Invalid)?
            {
                RefTarget::Meta(url) => url.into(),
                RefTarget::Schema(target) => {
                    let target = self.target(target, reference);
                    self.subschemas[index].applies.push(target);
                    format!("#/subschemas/{target}").into()
                }
            },
        )
    }
}

/// Escapes the hyphen in `[\w-.]`. It is a literal in Java, but an invalid range in the validator.
fn escape_literal_hyphens(pattern: &str) -> String {
    let escape = |piece: &str| {
        ["\\w", "\\d", "\\s"]
            .iter()
            .fold(piece.to_owned(), |text, class| {
                text.replace(&format!("{class}-"), &format!("{class}\\-"))
            })
    };
    pattern
        .split("\\\\")
        .map(escape)
        .collect::<Vec<_>>()
        .join("\\\\")
}

/// Returns the longest subschema chain and a topological order (applied subschemas first). Rejects
/// cycles, and graphs with too many paths to validate in reasonable time.
fn sort_and_measure_depth(
    subschemas: &[Subschema<'_>],
) -> Result<(usize, Vec<usize>), SchemaError> {
    // For each finished subschema: its longest chain, and how many subschemas it applies.
    let mut sizes: Vec<Option<(usize, usize)>> = vec![None; subschemas.len()];
    let most = limits::max_applied_subschemas(subschemas.len());
    let mut order = Vec::new();
    let mut is_entered = vec![false; subschemas.len()];
    let mut stack: Vec<(usize, bool)> = (0..subschemas.len())
        .rev()
        .map(|index| (index, false))
        .collect();

    while let Some((index, is_leaving)) = stack.pop() {
        let Subschema { place, applies, .. } = &subschemas[index];
        let refusal = |why: &str| {
            format!(
                "cannot validate records: '{}' {why}",
                escaped_excerpt(place)
            )
        };
        if is_leaving {
            let below = applies.iter().filter_map(|other| sizes[*other]);
            let (chain, count) =
                below.fold((1, 1), |(chain, count), (inner_chain, inner_count)| {
                    (chain.max(inner_chain + 1), count + inner_count)
                });
            if chain > limits::DEPTH {
                return Err(SchemaError::TooLarge(refusal(&format!(
                    "starts a chain of more than {} subschemas",
                    limits::DEPTH
                ))));
            } else if count > most {
                return Err(SchemaError::TooLarge(refusal(&format!(
                    "applies more than {most} subschemas to a value"
                ))));
            }

            sizes[index] = Some((chain, count));
            order.push(index);
        } else if !std::mem::replace(&mut is_entered[index], true) {
            stack.push((index, true));
            stack.extend(applies.iter().map(|other| (*other, false)));
        } else if sizes[index].is_none() {
            // Entered but not finished, so this is a cycle.
            return Err(SchemaError::Invalid(refusal(
                "refers to itself without passing through a property or an item",
            )));
        }
    }

    Ok((
        sizes.iter().flatten().map(|size| size.0).max().unwrap_or(1),
        order,
    ))
}

/// Rejects a subschema chain with too many `unevaluated` keywords. A cycle ends the chain.
fn check_unevaluated(
    subschemas: &[Subschema<'_>],
    follows_contains: bool,
) -> Result<(), SchemaError> {
    let mut counts = vec![0; subschemas.len()];
    let mut is_entered = vec![false; subschemas.len()];
    // A depth-first search. Each subschema is counted on leaving it, after its successors.
    let mut stack: Vec<(usize, bool)> = (0..subschemas.len())
        .rev()
        .map(|index| (index, false))
        .collect();

    while let Some((index, is_leaving)) = stack.pop() {
        let Subschema {
            place,
            applies,
            contains,
            has_unevaluated,
            ..
        } = &subschemas[index];

        let next = applies
            .iter()
            .copied()
            .chain(contains.filter(|_| follows_contains));
        if is_leaving {
            counts[index] =
                usize::from(*has_unevaluated) + next.map(|other| counts[other]).max().unwrap_or(0);
            if counts[index] > limits::JSON_UNEVALUATED_DEPTH {
                return Err(SchemaError::TooLarge(format!(
                    "cannot validate records: '{}' nests more than {} subschemas with \
                     unevaluatedProperties or unevaluatedItems; remove the keyword from the inner \
                     ones, or turn validation off",
                    escaped_excerpt(place),
                    limits::JSON_UNEVALUATED_DEPTH
                )));
            }
        } else if !std::mem::replace(&mut is_entered[index], true) {
            stack.push((index, true));
            stack.extend(next.map(|other| (other, false)));
        }
    }

    Ok(())
}

/// Rejects a schema that would exhaust memory during compilation. For each `unevaluated` keyword,
/// the validator copies the property names of all subschemas that apply to the same value.
fn check_evaluated_names(subschemas: &[Subschema<'_>], order: &[usize]) -> Result<(), SchemaError> {
    let mut names = vec![0; subschemas.len()];
    let mut copied = 0_usize;
    for &index in order {
        let Subschema {
            place,
            applies,
            properties,
            inner,
            has_unevaluated,
            ..
        } = &subschemas[index];

        names[index] = applies
            .iter()
            .map(|other| names[*other])
            .fold(1 + properties.len() + inner.len(), usize::saturating_add);
        copied = copied.saturating_add(if *has_unevaluated { names[index] } else { 0 });

        if copied > limits::JSON_UNEVALUATED_INPUTS {
            return Err(SchemaError::TooLarge(format!(
                "cannot validate records: with '{}', unevaluatedProperties and unevaluatedItems \
                 depend on more than {} subschemas; use additionalProperties or items instead, or \
                 turn validation off",
                escaped_excerpt(place),
                limits::JSON_UNEVALUATED_INPUTS
            )));
        }
    }

    Ok(())
}

/// Returns, for each nesting depth of a record, an upper bound on the subschemas that apply along
/// one path from the root.
fn count_visits(subschemas: &[Subschema<'_>], order: &[usize], root: usize) -> Vec<usize> {
    let sum = |counts: &[usize], indexes: &[usize]| {
        indexes
            .iter()
            .map(|index| counts[*index])
            .fold(0, usize::saturating_add)
    };
    let mut visits = Vec::new();
    let mut shallower = vec![0; subschemas.len()];

    for _ in 0..=limits::DEPTH {
        let mut counts = vec![0; subschemas.len()];
        for &index in order {
            let Subschema {
                applies,
                properties,
                inner,
                ..
            } = &subschemas[index];
            let property = properties
                .iter()
                .map(|index| shallower[*index])
                .max()
                .unwrap_or(0);
            counts[index] = [property, sum(&shallower, inner), sum(&counts, applies)]
                .into_iter()
                .fold(1, usize::saturating_add);
        }

        visits.push(counts[root]);
        shallower = counts;
    }

    visits
}
