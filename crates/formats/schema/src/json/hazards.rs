//! Finds tightened JSON Schema constraints that a registry's compatibility check misses: behind
//! `$ref` chains, under `then` and `else`, and in keywords that it ignores.
//!
//! Each reader subschema is compared with all writer subschemas for the same value, one of which
//! must be at least as strict. Under `not` the roles swap: a wider subschema rejects more.

use std::collections::{HashMap, HashSet, VecDeque};

use ottla_wire::common::errors::escaped_excerpt;

use super::JsonSchema;
use super::decimal::MultipleOf;
use super::documents::{self, Documents, Draft, SCHEMA_MAP_KEYWORDS};
use super::graph::Type;
use super::load::typed_keyword;
use super::text::Json;
use super::value_types::{
    SchemaSide, TypeSet, array_items, expand_refs_and_all_of, string_or_strings,
};
use crate::compatibility::Policy;
use crate::hazards::HazardReport;
use crate::model::{Schema, SchemaError};

/// The keywords that add constraints when an object has a given property.
const DEPENDENCY_KEYWORDS: [&str; 3] = ["dependencies", "dependentRequired", "dependentSchemas"];

pub(crate) fn find_hazards(
    reader: &dyn Schema,
    writer: &dyn Schema,
    policy: Policy,
    report: &mut HazardReport,
) -> Result<(), SchemaError> {
    let (Some(reader), Some(writer)) = (
        reader.downcast::<JsonSchema>(),
        writer.downcast::<JsonSchema>(),
    ) else {
        return Ok(());
    };

    let (our_root, our_dependencies) = (
        documents::read(&reader.canonical)?,
        documents::read_all(&reader.dependencies)?,
    );
    let (their_root, their_dependencies) = (
        documents::read(&writer.canonical)?,
        documents::read_all(&writer.dependencies)?,
    );
    let ours = Documents::new(&our_root, &our_dependencies)?;
    let theirs = Documents::new(&their_root, &their_dependencies)?;
    let (seen, waiting, fingerprints, retyped) = Default::default();
    let parties = [
        [SchemaSide::reader(&ours), SchemaSide::writer(&theirs)],
        [SchemaSide::reader(&theirs), SchemaSide::writer(&ours)],
    ];

    let mut search = HazardSearch {
        reader: &ours,
        writer: &theirs,
        parties,
        policy,
        report,
        seen,
        waiting,
        fingerprints,
        retyped,
    };

    let place = Location {
        field: escaped_excerpt(reader.title.as_deref().unwrap_or_default()),
        branch: None,
        is_negated: false,
    };
    search.visit(&our_root, vec![&their_root], &place)?;

    while let Some((schema, written, place)) = search.waiting.pop_front() {
        (search.reader, search.writer) = if place.is_negated {
            (&theirs, &ours)
        } else {
            (&ours, &theirs)
        };
        search.pair(schema, &written, &place)?;
    }

    Ok(())
}

pub(crate) fn find_tags(schema: &dyn Schema, report: &mut HazardReport) -> Result<(), SchemaError> {
    let Some(schema) = schema.downcast::<JsonSchema>() else {
        return Ok(());
    };
    collect_tags(&documents::read(&schema.canonical)?, "", report)?;
    documents::read_all(&schema.dependencies)?
        .iter()
        .try_for_each(|(name, document)| collect_tags(document, name, report))
}

fn collect_tags(schema: &Json, field: &str, report: &mut HazardReport) -> Result<(), SchemaError> {
    if let Json::Array(items) = schema {
        return items
            .iter()
            .try_for_each(|item| collect_tags(item, field, report));
    }

    let Some(members) = schema.members() else {
        return Ok(());
    };

    report.spend(1 + field.len() / 32)?;
    report.tag(
        field,
        crate::tags::parse_tag_list(schema.get(crate::tags::TAGS_PROPERTY)).unwrap_or_default(),
    );

    for (keyword, value) in members {
        match value
            .members()
            .filter(|_| SCHEMA_MAP_KEYWORDS.contains(&&**keyword))
        {
            Some(named) => {
                for (name, member) in named {
                    let field = report.name(field, name)?;
                    collect_tags(member, &field, report)?;
                }
            }
            None => collect_tags(value, field, report)?,
        }
    }

    Ok(())
}

#[derive(Clone)]
struct Location {
    field: String,
    /// The enclosing conditional keyword, such as `then`, if any.
    branch: Option<&'static str>,
    /// Whether reader and writer are swapped, as under `not`.
    is_negated: bool,
}

impl Location {
    fn at(&self, field: &str) -> Location {
        Location {
            field: escaped_excerpt(field),
            ..*self
        }
    }

    fn under_keyword(&self, keyword: &'static str) -> Location {
        Location {
            branch: Some(keyword),
            ..self.clone()
        }
    }
}

struct HazardSearch<'a, 'r> {
    reader: &'a Documents<'a>,
    writer: &'a Documents<'a>,
    /// The reader and writer schemas: one pair for normal use, and one for use under `not`.
    parties: [[SchemaSide<'a>; 2]; 2],
    policy: Policy,
    report: &'r mut HazardReport,
    /// The addresses of the subschemas that have already been queued.
    seen: HashSet<(usize, Vec<usize>)>,
    waiting: VecDeque<(&'a Json, Vec<&'a Json>, Location)>,
    fingerprints: HashMap<usize, u64>,
    /// The fields whose type change was already reported, to avoid duplicates from alternatives.
    retyped: HashSet<String>,
}

impl<'a> HazardSearch<'a, '_> {
    /// Queues a comparison. An empty `written` means that the writer allows every value.
    fn visit(
        &mut self,
        schema: &'a Json,
        written: Vec<&'a Json>,
        place: &Location,
    ) -> Result<(), SchemaError> {
        self.report
            .spend(4 + written.len() + place.field.len() / 32)?;
        let mut addresses: Vec<usize> = written.iter().map(|schema| schema.address()).collect();
        addresses.sort_unstable();
        addresses.dedup();
        if self.seen.insert((schema.address(), addresses)) {
            self.waiting.push_back((schema, written, place.clone()));
        }
        Ok(())
    }

    fn add(&mut self, kind: &'static str, place: &Location, reason: String) {
        if place.is_negated {
            let reason = "under \"not\", the reader refuses values that the writer allows";
            return self
                .report
                .add("CONSTRAINT_CHANGED", &place.field, reason.to_owned());
        }
        let branch = place
            .branch
            .map(|branch| format!("under \"{branch}\", "))
            .unwrap_or_default();
        self.report
            .add(kind, &place.field, format!("{branch}{reason}"));
    }

    fn child_location(&mut self, place: &Location, name: &str) -> Result<Location, SchemaError> {
        Ok(place.at(&self.report.name(&place.field, name)?))
    }

    /// Reports what the reader's `schema` demands beyond `written`, the writer's subschemas for the
    /// same value.
    fn pair(
        &mut self,
        schema: &'a Json,
        written: &[&'a Json],
        place: &Location,
    ) -> Result<(), SchemaError> {
        let read = expand_refs_and_all_of(self.reader, &[schema], self.report)?;
        let written = expand_refs_and_all_of(self.writer, written, self.report)?;
        // The writer cannot write any value here.
        if written
            .iter()
            .any(|schema| matches!(schema, Json::Bool(false)))
        {
            return Ok(());
        }

        let has = |keywords: [&str; 2]| {
            keywords
                .iter()
                .any(|keyword| keyword_values(&written, keyword).next().is_some())
        };
        let has_alternatives = has(["anyOf", "oneOf"]);
        let has_constants = has(["enum", "const"]);
        let lists_all = !has_alternatives || constant_lists(&written).next().is_some();
        let written_types = self.types(&read, &written, place)?;

        for schema in read {
            if matches!(schema, Json::Bool(false)) {
                self.add(
                    "CONSTRAINT_ADDED",
                    place,
                    "the reader allows no value here, and the writer does".to_owned(),
                );
            }

            if let Json::Array(_) = schema {
                self.required(schema, &written, place)?;
            }

            for (keyword, value) in schema.members().into_iter().flatten() {
                self.report.spend(1 + written.len() / 8)?;
                let constrained =
                    typed_keyword(keyword, self.reader.draft(schema)).map(|(_, of)| of);
                if constrained.is_some_and(|of| !allows_type(&written, of)) {
                    continue;
                }

                if let Some(allowed) =
                    constants(keyword, value).filter(|_| lists_all && keyword != "type")
                {
                    self.constants(&allowed, &written, place)?;
                    continue;
                }

                // The writer's alternatives or constants may imply an omitted constraint.
                self.descend(
                    schema,
                    (keyword, value),
                    &written,
                    !has_alternatives && !has_constants,
                    place,
                )?;

                let is_stated = keyword_values(&written, keyword).next().is_some();
                match &**keyword {
                    _ if has_constants || (has_alternatives && !is_stated) => {}
                    "not" => self.compare_not(value, &written, written_types, place)?,
                    "required" => self.required(schema, &written, place)?,
                    "additionalProperties" if matches!(value, Json::Bool(false)) => {
                        self.closed(schema, &written, place)?
                    }
                    _ if constrained.is_some() || (keyword == "format" && is_stated) => {
                        self.assertion(keyword, value, &written, place)
                    }
                    _ => {}
                }
            }
        }

        Ok(())
    }

    /// Pairs the subschemas under a reader keyword with the writer's. Unpaired subschemas are
    /// reported only if `is_complete`, meaning that `written` has all the writer's constraints.
    fn descend(
        &mut self,
        schema: &'a Json,
        (keyword, value): (&str, &'a Json),
        written: &[&'a Json],
        is_complete: bool,
        place: &Location,
    ) -> Result<(), SchemaError> {
        match (keyword, value) {
            ("properties" | "patternProperties", Json::Object(members)) => {
                for (name, member) in members.iter() {
                    self.report.spend(written.len() / 8)?;
                    let place = self.child_location(place, name)?;
                    let same: Vec<&Json> = keyword_values(written, keyword)
                        .filter_map(|map| map.get(name))
                        .collect();
                    // Undeclared properties are rare, but a `not` that drops one rejects more.
                    if !same.is_empty() || (is_complete && place.is_negated) {
                        self.visit(member, same, &place)?;
                    }
                }
                Ok(())
            }
            ("dependencies" | "dependentRequired" | "dependentSchemas", _) => {
                self.dependencies((keyword, value), written, is_complete, place)
            }
            ("items" | "prefixItems", Json::Array(first)) => {
                first.iter().enumerate().try_for_each(|(index, item)| {
                    self.item(
                        item,
                        index,
                        written,
                        is_complete,
                        &place.at(&format!("{}[{index}]", place.field)),
                    )
                })
            }
            ("items" | "additionalItems", _)
                if additional_items(schema)
                    .is_some_and(|further| further.address() == value.address()) =>
            {
                let first = prefix_items(schema).len();
                let last = written
                    .iter()
                    .map(|other| prefix_items(other).len())
                    .fold(first, usize::max);
                let place = place.at(&format!("{}[]", place.field));
                (first..=last)
                    .try_for_each(|index| self.item(value, index, written, is_complete, &place))
            }
            ("contains" | "additionalProperties" | "propertyNames", Json::Object(_)) => {
                let same: Vec<&Json> = keyword_values(written, keyword).collect();
                // Adding either of the other two keywords is reported as a new assertion.
                let may_be_new = is_complete
                    && keyword == "additionalProperties"
                    && self.policy != Policy::Lenient;
                if same.is_empty() && !may_be_new {
                    return Ok(());
                }
                self.visit(value, same, &place.at(&format!("{}[]", place.field)))
            }
            ("anyOf" | "oneOf", Json::Array(alternatives)) => {
                self.compare_alternatives(alternatives, written, place)
            }
            ("if", _) if self.reader.draft(schema) >= Draft::Seven => {
                self.compare_conditional(schema, value, written, place)
            }
            _ => Ok(()),
        }
    }

    /// Pairs the reader's subschema for the item at `index` with the writer's.
    /// `is_complete` means that `written` has all the writer's constraints.
    fn item(
        &mut self,
        ours: &'a Json,
        index: usize,
        written: &[&'a Json],
        is_complete: bool,
        place: &Location,
    ) -> Result<(), SchemaError> {
        self.report.spend(1 + written.len() / 8)?;
        let theirs: Vec<&Json> = written
            .iter()
            .filter_map(|&other| {
                prefix_items(other)
                    .get(index)
                    .or_else(|| additional_items(other))
            })
            .collect();
        let ends_before = keyword_values(written, "maxItems")
            .filter_map(number)
            .any(|most| most <= index as f64);
        if ends_before || (theirs.is_empty() && !is_complete) {
            Ok(())
        } else {
            self.visit(ours, theirs, place)
        }
    }

    /// Pairs each property dependency with the writer's constraints on objects with that property.
    /// `is_complete` means that `written` has all the writer's constraints.
    fn dependencies(
        &mut self,
        (keyword, ours): (&str, &'a Json),
        written: &[&'a Json],
        is_complete: bool,
        place: &Location,
    ) -> Result<(), SchemaError> {
        let place = Location {
            branch: DEPENDENCY_KEYWORDS
                .into_iter()
                .find(|known| *known == keyword),
            ..place.clone()
        };
        for (name, dependency) in ours.members().into_iter().flatten() {
            self.report.spend(1 + written.len() / 2)?;
            let maps = DEPENDENCY_KEYWORDS
                .into_iter()
                .flat_map(|keyword| keyword_values(written, keyword));
            let same: Vec<&Json> = maps.filter_map(|map| map.get(name)).collect();
            if (is_complete || !same.is_empty())
                && !written.iter().any(|other| forbids_property(other, name))
            {
                self.visit(dependency, [&same[..], written].concat(), &place)?;
            }
        }
        Ok(())
    }

    /// Compares a reader's `not` with an identical writer `not`, or with the writer's only `not`.
    fn compare_not(
        &mut self,
        ours: &'a Json,
        written: &[&'a Json],
        written_types: TypeSet,
        place: &Location,
    ) -> Result<(), SchemaError> {
        let refused = expand_refs_and_all_of(self.reader, &[ours], self.report)?;
        if !self.parties[usize::from(place.is_negated)][0]
            .types(&refused, self.report)?
            .meets(written_types)
        {
            return Ok(());
        }

        let fingerprint = ours.fingerprint(&mut self.fingerprints);
        let theirs = keyword_values(written, "not").collect::<Vec<_>>();
        let alike = theirs
            .iter()
            .find(|other| other.fingerprint(&mut self.fingerprints) == fingerprint);

        let Some(&their_not) = alike.or(theirs.first().filter(|_| theirs.len() == 1)) else {
            self.add(
                "CONSTRAINT_ADDED",
                place,
                "the reader has a \"not\" that the writer lacks".to_owned(),
            );
            return Ok(());
        };

        // Negation swaps the roles: the writer must exclude all that the reader excludes.
        self.visit(
            their_not,
            vec![ours],
            &Location {
                is_negated: !place.is_negated,
                ..place.under_keyword("not")
            },
        )
    }

    /// Pairs each writer alternative with an identical reader alternative, or else with the only
    /// reader alternative of the same type. Ambiguous cases are skipped.
    fn compare_alternatives(
        &mut self,
        ours: &'a [Json],
        written: &[&'a Json],
        place: &Location,
    ) -> Result<(), SchemaError> {
        let lists: Vec<&Json> = keyword_values(written, "anyOf")
            .chain(keyword_values(written, "oneOf"))
            .collect();
        let [theirs] = lists[..] else { return Ok(()) };

        let mut by_fingerprint = HashMap::new();
        let mut by_type = HashMap::<_, Vec<&Json>>::new();
        for alternative in ours {
            by_fingerprint.insert(alternative.fingerprint(&mut self.fingerprints), alternative);
            by_type
                .entry(self.type_of(self.reader, alternative)?)
                .or_default()
                .push(alternative);
        }

        for alternative in array_items(Some(theirs)) {
            let alike = by_type
                .get(&self.type_of(self.writer, alternative)?)
                .filter(|alike| alike.len() == 1)
                .map(|alike| alike[0]);
            if let Some(partner) = by_fingerprint
                .get(&alternative.fingerprint(&mut self.fingerprints))
                .copied()
                .or(alike)
            {
                self.visit(partner, vec![alternative], place)?;
            }
        }

        Ok(())
    }

    fn type_of(
        &mut self,
        documents: &Documents<'a>,
        schema: &'a Json,
    ) -> Result<Option<u64>, SchemaError> {
        let applied = expand_refs_and_all_of(documents, &[schema], self.report)?;
        let first = keyword_values(&applied, "type").next();
        Ok(first.map(|names| names.fingerprint(&mut self.fingerprints)))
    }

    /// Compares the reader's `then` and `else` with those of an identical writer `if`, or reports
    /// that there is none.
    fn compare_conditional(
        &mut self,
        schema: &'a Json,
        condition: &Json,
        written: &[&'a Json],
        place: &Location,
    ) -> Result<(), SchemaError> {
        self.report.spend(written.len())?;
        let fingerprint = condition.fingerprint(&mut self.fingerprints);
        let is_alike = |other: &&Json| {
            other
                .get("if")
                .is_some_and(|other| other.fingerprint(&mut self.fingerprints) == fingerprint)
        };
        let alike: Vec<&Json> = written.iter().copied().filter(is_alike).collect();

        if alike.is_empty() {
            let reason = "the reader has an \"if\" that the writer lacks, so its \"then\" or \
                          \"else\" may refuse records";
            self.add("CONDITION_CHANGED", place, reason.to_owned());
            return Ok(());
        }

        for branch in ["then", "else"] {
            let Some(ours) = schema.get(branch) else {
                continue;
            };
            let theirs = keyword_values(&alike, branch)
                .chain(written.iter().copied())
                .collect();
            self.visit(ours, theirs, &place.under_keyword(branch))?;
        }

        Ok(())
    }

    /// Compares the types allowed by the reader and the writer, and returns the writer's types.
    fn types(
        &mut self,
        read: &[&'a Json],
        written: &[&'a Json],
        place: &Location,
    ) -> Result<TypeSet, SchemaError> {
        let [reader, writer] = &mut self.parties[usize::from(place.is_negated)];
        let ours = reader.types(read, self.report)?;
        let theirs = writer.types(written, self.report)?;
        if ours != TypeSet::NONE
            && !theirs.is_subset_of(ours)
            && self.retyped.insert(place.field.clone())
        {
            self.add(
                "TYPE_CHANGED",
                place,
                format!("the writer can write {theirs}, and the reader takes only {ours}"),
            );
        }
        Ok(theirs)
    }

    /// Reports a narrowed enum, unless one of the writer's value lists is a subset of `ours`.
    fn constants(
        &mut self,
        ours: &[&Json],
        written: &[&'a Json],
        place: &Location,
    ) -> Result<(), SchemaError> {
        let allowed: HashSet<u64> = ours
            .iter()
            .map(|value| value.fingerprint(&mut self.fingerprints))
            .collect();
        for theirs in constant_lists(written) {
            self.report.spend((ours.len() + theirs.len()) / 4)?;
            if theirs
                .iter()
                .all(|value| allowed.contains(&value.fingerprint(&mut self.fingerprints)))
            {
                return Ok(());
            }
        }
        self.add(
            "ENUM_NARROWED",
            place,
            "the writer allows values that the reader does not".to_owned(),
        );
        Ok(())
    }

    /// Reports the properties that only the reader requires.
    fn required(
        &mut self,
        schema: &Json,
        written: &[&'a Json],
        place: &Location,
    ) -> Result<(), SchemaError> {
        let present: HashSet<&str> = written
            .iter()
            .flat_map(|other| required_names(other))
            .collect();
        self.report.spend(present.len() / 4)?;

        // Registries allow a new required property with a default: Confluent's reader fills it in.
        let has_default = |name: &str| {
            schema
                .get("properties")
                .and_then(|properties| properties.get(name)?.get("default"))
                .is_some()
        };

        for name in
            required_names(schema).filter(|name| !present.contains(name) && !has_default(name))
        {
            let place = self.child_location(place, name)?;
            self.add(
                "REQUIRED_ADDED",
                &place,
                "the reader requires it, and the writer may leave it out".to_owned(),
            );
        }

        Ok(())
    }

    /// Reports writer properties that the reader rejects because it forbids additional properties.
    fn closed(
        &mut self,
        schema: &Json,
        written: &[&'a Json],
        place: &Location,
    ) -> Result<(), SchemaError> {
        if self.policy == Policy::Lenient || schema.get("patternProperties").is_some() {
            return Ok(());
        }

        let is_listed = |name: &str| {
            schema
                .get("properties")
                .is_some_and(|properties| properties.get(name).is_some())
        };
        let mut lost = None;

        // The writer is safe if any of its closed subschemas has only properties that are listed.
        for other in written
            .iter()
            .filter(|other| matches!(other.get("additionalProperties"), Some(Json::Bool(false))))
        {
            let properties = other.get("properties").and_then(Json::members);
            self.report
                .spend(properties.map_or(0, |properties| properties.len() / 4))?;
            lost = properties.into_iter().flatten().find(|(name, property)| {
                !is_listed(name) && !matches!(property, Json::Bool(false))
            });
            if lost.is_none() {
                return Ok(());
            }
        }

        let place = lost.map_or_else(
            || Ok(place.clone()),
            |(name, _)| self.child_location(place, name),
        )?;
        self.add(
            "PROPERTY_FORBIDDEN",
            &place,
            "the reader allows only the properties that it lists, and the writer allows more"
                .to_owned(),
        );
        Ok(())
    }

    /// Reports the reader's constraint `keyword` unless the writer's constraints imply it. For
    /// `contains` and `propertyNames`, it is enough that the writer has the keyword.
    fn assertion(&mut self, keyword: &str, ours: &Json, written: &[&'a Json], place: &Location) {
        let is_subschema = matches!(keyword, "contains" | "propertyNames");
        let is_assertion = matches!(ours, Json::Number(_) | Json::String(_))
            || matches!((keyword, ours), ("uniqueItems", Json::Bool(true)));
        if !(is_subschema || is_assertion)
            || keyword_values(written, keyword)
                .any(|theirs| is_subschema || implies(keyword, theirs, ours))
        {
            return;
        }

        if is_redundant(keyword, ours, written) {
            return;
        }

        let (kind, theirs) = match keyword_values(written, keyword).next() {
            Some(theirs) => ("CONSTRAINT_CHANGED", format_value(theirs)),
            None => ("CONSTRAINT_ADDED", "not set".to_owned()),
        };
        self.add(
            kind,
            place,
            format!(
                "{keyword} is {} for the reader and {theirs} for the writer",
                format_value(ours)
            ),
        );
    }
}

/// Returns the values that a keyword enumerates, including titled values written as alternatives.
fn constants<'a>(keyword: &str, value: &'a Json) -> Option<Vec<&'a Json>> {
    let of_alternative = |alternative: &'a Json| {
        ["const", "enum", "type"]
            .into_iter()
            .find_map(|name| constants(name, alternative.get(name)?))
    };
    match keyword {
        "const" => Some(vec![value]),
        "type" if value.as_str() == Some("null") => Some(vec![&Json::Null]),
        "enum" => Some(array_items(Some(value)).iter().collect()),
        "anyOf" | "oneOf" => array_items(Some(value))
            .iter()
            .map(of_alternative)
            .collect::<Option<Vec<_>>>()
            .map(|lists| lists.concat()),
        _ => None,
    }
}

/// Returns the enumerated values of each subschema that has them.
fn constant_lists<'a>(schemas: &[&'a Json]) -> impl Iterator<Item = Vec<&'a Json>> {
    let keywords = ["enum", "const", "type", "anyOf", "oneOf"].into_iter();
    keywords.flat_map(move |keyword| {
        keyword_values(schemas, keyword).filter_map(move |value| constants(keyword, value))
    })
}

/// Returns whether the writer's constraint `theirs` implies the reader's constraint `ours`.
fn implies(keyword: &str, theirs: &Json, ours: &Json) -> bool {
    match (theirs, ours) {
        (Json::Number(theirs), Json::Number(ours)) if keyword == "multipleOf" => {
            theirs == ours
                || MultipleOf::parse(theirs)
                    .zip(MultipleOf::parse(ours))
                    .is_some_and(|(theirs, ours)| theirs.is_multiple_of(&ours))
        }
        (Json::Number(theirs), Json::Number(ours)) => {
            let [theirs, ours] =
                [theirs, ours].map(|number| number.parse::<f64>().unwrap_or_default());
            if keyword.starts_with("min") || keyword == "exclusiveMinimum" {
                theirs >= ours
            } else {
                theirs <= ours
            }
        }
        (Json::String(theirs), Json::String(ours)) => theirs == ours,
        // The remaining case is `uniqueItems`.
        (theirs, _) => matches!(theirs, Json::Bool(true)),
    }
}

/// Returns whether the reader's keyword has no effect or is implied by other writer keywords.
fn is_redundant(keyword: &str, ours: &Json, written: &[&Json]) -> bool {
    let Some(bound) = number(ours) else {
        return keyword == "pattern"
            && matches!(ours, Json::String(pattern) if pattern.is_empty() || pattern == ".*");
    };
    let theirs = |keyword: &'static str| keyword_values(written, keyword).filter_map(number);
    match keyword {
        "minLength" | "minItems" | "minProperties" => bound == 0.0,
        "minContains" => bound == 0.0 || (bound == 1.0 && theirs("minContains").next().is_none()),
        "minimum" => theirs("exclusiveMinimum").any(|other| other >= bound),
        "maximum" => theirs("exclusiveMaximum").any(|other| other <= bound),
        "exclusiveMinimum" => theirs("minimum").any(|other| other > bound),
        "exclusiveMaximum" => theirs("maximum").any(|other| other < bound),
        "multipleOf" => {
            bound == 1.0
                && keyword_values(written, "type")
                    .any(|names| string_or_strings(Some(names)).all(|name| name != "number"))
        }
        _ => false,
    }
}

fn number(value: &Json) -> Option<f64> {
    if let Json::Number(text) = value {
        text.parse().ok()
    } else {
        None
    }
}

/// Returns the names that a subschema requires, or that a dependency lists.
fn required_names(schema: &Json) -> impl Iterator<Item = &str> {
    array_items(Some(schema.get("required").unwrap_or(schema)))
        .iter()
        .filter_map(Json::as_str)
}

fn forbids_property(schema: &Json, name: &str) -> bool {
    let unlisted = schema
        .get("additionalProperties")
        .filter(|_| schema.get("patternProperties").is_none());
    matches!(
        schema
            .get("properties")
            .and_then(|properties| properties.get(name))
            .or(unlisted),
        Some(Json::Bool(false))
    )
}

fn prefix_items(schema: &Json) -> &[Json] {
    array_items(schema.get("prefixItems").or(schema.get("items")))
}

fn additional_items(schema: &Json) -> Option<&Json> {
    schema.get("items").and_then(|items| {
        if let Json::Array(_) = items {
            schema.get("additionalItems")
        } else {
            Some(items)
        }
    })
}

fn allows_type(written: &[&Json], of: Type) -> bool {
    let fits = |name: &str| {
        matches!(
            (of, name),
            (Type::Number, "number" | "integer")
                | (Type::String, "string")
                | (Type::Array, "array")
                | (Type::Object, "object")
        )
    };
    keyword_values(written, "type").all(|names| string_or_strings(Some(names)).any(fits))
}

fn keyword_values<'a>(schemas: &[&'a Json], keyword: &str) -> impl Iterator<Item = &'a Json> {
    schemas
        .iter()
        .filter_map(move |&schema| schema.get(keyword))
}

fn format_value(value: &Json) -> String {
    escaped_excerpt(&value.to_string())
}
