//! Computes the JSON types that subschemas allow, following `$ref`s and alternatives.

use std::collections::{HashMap, HashSet};
use std::fmt;

use super::documents::{Documents, Draft, RefTarget};
use super::text::Json;
use crate::hazards::HazardReport;
use crate::model::SchemaError;

/// The maximum nesting of alternatives that is followed.
const MAX_DEPTH: usize = 32;

/// A bit set of JSON types. Integers and fractional numbers have separate bits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct TypeSet(u8);

const NAMES: [(&str, u8); 7] = [
    ("null", 1),
    ("boolean", 2),
    ("number", 12),
    ("integer", 4),
    ("string", 16),
    ("array", 32),
    ("object", 64),
];

impl TypeSet {
    pub(super) const NONE: TypeSet = TypeSet(0);
    const ALL: TypeSet = TypeSet(127);

    pub(super) fn is_subset_of(self, other: TypeSet) -> bool {
        self.0 & !other.0 == 0
    }

    pub(super) fn meets(self, other: TypeSet) -> bool {
        self.0 & other.0 != 0
    }

    fn from_names<'a>(names: impl Iterator<Item = &'a str>) -> TypeSet {
        TypeSet(
            names
                .filter_map(|name| NAMES.iter().find(|known| known.0 == name))
                .fold(0, |all, (_, bits)| all | bits),
        )
    }
}

impl fmt::Display for TypeSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == TypeSet::ALL {
            return f.write_str("any type");
        }
        let mut left = self.0;
        let mut names = Vec::new();
        for (name, bits) in NAMES {
            if left & bits == bits {
                left &= !bits;
                names.push(name);
            }
        }
        f.write_str(&names.join(" or "))
    }
}

/// A reader's or writer's schema. If its types are unknown, a reader accepts all and a writer
/// produces none, which avoids false warnings.
pub(super) struct SchemaSide<'a> {
    documents: &'a Documents<'a>,
    is_writer: bool,
    /// Caches the allowed types of each alternative by address.
    known: HashMap<usize, TypeSet>,
}

impl<'a> SchemaSide<'a> {
    pub(super) fn reader(documents: &'a Documents<'a>) -> SchemaSide<'a> {
        SchemaSide {
            documents,
            is_writer: false,
            known: HashMap::new(),
        }
    }

    pub(super) fn writer(documents: &'a Documents<'a>) -> SchemaSide<'a> {
        SchemaSide {
            is_writer: true,
            ..SchemaSide::reader(documents)
        }
    }

    /// Returns the types allowed by all of `schemas`, which must come from
    /// [`expand_refs_and_all_of`].
    pub(super) fn types(
        &mut self,
        schemas: &[&'a Json],
        report: &mut HazardReport,
    ) -> Result<TypeSet, SchemaError> {
        self.common(schemas, 0, report)
    }

    /// Returns the types that all of `schemas` allow.
    fn common(
        &mut self,
        schemas: &[&'a Json],
        depth: usize,
        report: &mut HazardReport,
    ) -> Result<TypeSet, SchemaError> {
        let mut common = TypeSet::ALL;
        for &schema in schemas {
            if matches!(schema, Json::Bool(false)) {
                return Ok(TypeSet::NONE);
            }

            if let Some(names) = schema.get("type") {
                common.0 &= TypeSet::from_names(string_or_strings(Some(names))).0;
            }

            // The reader's `const` and `enum` values are checked by a separate warning.
            let constants = schema
                .get("const")
                .map_or_else(|| array_items(schema.get("enum")), std::slice::from_ref);
            if self.is_writer && !constants.is_empty() {
                report.spend(constants.len() / 16)?;
                common.0 &= TypeSet::from_names(constants.iter().map(type_name)).0;
            }

            for list in ["anyOf", "oneOf"]
                .into_iter()
                .filter_map(|keyword| schema.get(keyword))
            {
                let mut any = TypeSet::NONE;
                for alternative in array_items(Some(list)) {
                    any.0 |= self.alternative(alternative, depth + 1, report)?.0;
                }
                common.0 &= any.0;
            }
        }

        Ok(common)
    }

    /// Returns the types that a member of `anyOf` or `oneOf` allows. The result is cached.
    fn alternative(
        &mut self,
        schema: &'a Json,
        depth: usize,
        report: &mut HazardReport,
    ) -> Result<TypeSet, SchemaError> {
        report.spend(1)?;
        // If the types cannot be determined, assume those that cause no warning.
        let in_doubt = if self.is_writer {
            TypeSet::NONE
        } else {
            TypeSet::ALL
        };

        if let Some(types) = self
            .known
            .get(&schema.address())
            .copied()
            .or((depth > MAX_DEPTH).then_some(in_doubt))
        {
            return Ok(types);
        }

        // Insert a placeholder first, in case the alternative is recursive.
        self.known.insert(schema.address(), in_doubt);
        let types = self.common(
            &expand_refs_and_all_of(self.documents, &[schema], report)?,
            depth,
            report,
        )?;
        self.known.insert(schema.address(), types);
        Ok(types)
    }
}

fn type_name(value: &Json) -> &'static str {
    match value {
        Json::Null => "null",
        Json::Bool(_) => "boolean",
        Json::Number(number)
            if number
                .parse()
                .is_ok_and(|number: f64| number.fract() == 0.0) =>
        {
            "integer"
        }
        Json::Number(_) | Json::Double(_) => "number",
        Json::String(_) => "string",
        Json::Array(_) => "array",
        Json::Object(_) => "object",
    }
}

/// Returns `schemas` and all subschemas that apply to the same value through `$ref` or `allOf`.
pub(super) fn expand_refs_and_all_of<'a>(
    documents: &Documents<'a>,
    schemas: &[&'a Json],
    report: &mut HazardReport,
) -> Result<Vec<&'a Json>, SchemaError> {
    let mut all = Vec::new();
    let mut seen = HashSet::new();
    let mut pending = schemas.to_vec();
    while let Some(schema) = pending.pop() {
        report.spend(1)?;
        if !seen.insert(schema.address()) {
            continue;
        }

        let reference = schema.get("$ref").and_then(Json::as_str);
        if let Some(Ok(RefTarget::Schema(target))) =
            reference.map(|reference| documents.resolve(schema, reference))
        {
            pending.push(target);
        }

        // Up to draft 7, a `$ref` overrides its sibling keywords.
        if reference.is_none() || documents.draft(schema) == Draft::Modern {
            pending.extend(array_items(schema.get("allOf")));
            all.push(schema);
        }
    }

    Ok(all)
}

pub(super) fn array_items(list: Option<&Json>) -> &[Json] {
    if let Some(Json::Array(items)) = list {
        items
    } else {
        &[]
    }
}

pub(super) fn string_or_strings(value: Option<&Json>) -> impl Iterator<Item = &str> {
    value
        .into_iter()
        .chain(array_items(value))
        .filter_map(Json::as_str)
}
