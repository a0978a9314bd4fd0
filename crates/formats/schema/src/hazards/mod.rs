//! Finds hazards: schema changes that pass the compatibility check, but make readers misread or
//! reject records. The rules are in each format's `hazards` module.
//!
//! Invariant: hazards never affect compatibility results, which must match Confluent's.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use crate::compatibility::Policy;
use crate::model::{Schema, SchemaError, SchemaType};
use crate::{avro, json, protobuf};

const MAX_HAZARDS: usize = 1_000;
/// The maximum number of types, fields and keywords that one search visits.
const MAX_STEPS: usize = 2_000_000;

/// A schema change or flaw that can make readers misread or reject records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hazard {
    /// A machine-readable code, such as `DECIMAL_SCALE_CHANGED`.
    pub kind: &'static str,
    pub field: String,
    /// A human-readable explanation that refers to the schemas as "the reader" and "the writer".
    pub reason: String,
}

/// Which schema is the reader: the newer one (`Backward`) or the older one (`Forward`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Backward,
    Forward,
}

/// Maps field names, such as `Order.card`, to their tags. Most fields have no tags.
pub type Tags = BTreeMap<String, BTreeSet<String>>;

/// Returns the hazards of reading `writer`'s records with the compatible schema `reader`.
pub fn find_in_change(
    reader: &dyn Schema,
    writer: &dyn Schema,
    direction: Direction,
    policy: Policy,
) -> Result<Vec<Hazard>, SchemaError> {
    let mut report = HazardReport::default();
    match reader.schema_type() {
        SchemaType::Avro => avro::hazards::find_hazards(reader, writer, direction, &mut report),
        SchemaType::Json => json::hazards::find_hazards(reader, writer, policy, &mut report),
        SchemaType::Protobuf => protobuf::hazards::between(reader, writer, direction, &mut report),
    }?;
    Ok(report.found)
}

/// Returns the flaws of a single schema that a registry would accept.
pub fn find_in_schema(schema: &dyn Schema) -> Result<Vec<Hazard>, SchemaError> {
    let mut report = HazardReport::default();
    protobuf::hazards::within(schema, &mut report)?;
    Ok(report.found)
}

/// Returns the inline tags of a schema and its dependencies.
pub fn collect_tags(schema: &dyn Schema) -> Result<Tags, SchemaError> {
    let mut report = HazardReport::default();
    match schema.schema_type() {
        SchemaType::Avro => avro::hazards::collect_tags(schema, &mut report),
        SchemaType::Json => json::hazards::find_tags(schema, &mut report),
        SchemaType::Protobuf => protobuf::hazards::find_tags(schema, &mut report),
    }?;
    Ok(report.tags)
}

/// The results and step count of a hazard search.
#[derive(Default)]
pub(crate) struct HazardReport {
    found: Vec<Hazard>,
    tags: Tags,
    steps: usize,
}

impl HazardReport {
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), SchemaError> {
        self.steps = self.steps.saturating_add(steps);
        if self.steps > MAX_STEPS {
            return Err(SchemaError::TooLarge(format!(
                "the search takes more than the limit of {MAX_STEPS} steps"
            )));
        }
        Ok(())
    }

    pub(crate) fn add(&mut self, kind: &'static str, field: &str, reason: String) {
        if self.found.len() < MAX_HAZARDS {
            self.found.push(Hazard {
                kind,
                field: field.to_owned(),
                reason,
            });
        }
    }

    /// Builds `owner.member` and charges its length to the step budget.
    pub(crate) fn name(&mut self, owner: &str, member: &str) -> Result<String, SchemaError> {
        self.spend(1 + (owner.len() + member.len()) / 32)?;
        Ok(if owner.is_empty() {
            member.to_owned()
        } else {
            format!("{owner}.{member}")
        })
    }

    pub(crate) fn tag(&mut self, field: &str, tags: impl IntoIterator<Item = String>) {
        self.tags.entry(field.to_owned()).or_default().extend(tags);
    }
}
