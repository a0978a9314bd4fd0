//! Changes that a registry calls compatible, although a reader then gets other values than were
//! written, or refuses the records. Each format has its rules in its own `hazards`.
//!
//! Invariant: no verdict of the registry depends on this module. Those must equal Confluent's.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use crate::compatibility::Policy;
use crate::model::{Schema, SchemaError, SchemaType};
use crate::{avro, json, protobuf};

/// The hazards that one search reports.
const REPORTED: usize = 1_000;
/// The types, fields and keywords that one search visits.
const STEPS: usize = 2_000_000;

/// One way in which records come to harm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hazard {
    /// A name for scripts, such as `DECIMAL_SCALE_CHANGED`.
    pub kind: &'static str,
    pub field: String,
    /// The reason in plain words, which call the two schemas "the reader" and "the writer".
    pub reason: String,
}

/// Which of two schemas reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// The newer one.
    Backward,
    /// The older one.
    Forward,
}

/// The tags of each field of a schema, by a name such as `Order.card`. Most fields have none.
pub type Tags = BTreeMap<String, BTreeSet<String>>;

/// Returns what `reader` gets wrong in the records of `writer`, given that the two are compatible.
pub fn between(reader: &dyn Schema, writer: &dyn Schema, direction: Direction, policy: Policy) -> Result<Vec<Hazard>, SchemaError> {
    let mut report = Report::default();
    match reader.schema_type() {
        SchemaType::Avro => avro::hazards::between(reader, writer, direction, &mut report),
        SchemaType::Json => json::hazards::between(reader, writer, policy, &mut report),
        SchemaType::Protobuf => protobuf::hazards::between(reader, writer, direction, &mut report),
    }?;
    Ok(report.found)
}

/// Returns what is wrong with a schema on its own, although a registry takes it.
pub fn within(schema: &dyn Schema) -> Result<Vec<Hazard>, SchemaError> {
    let mut report = Report::default();
    protobuf::hazards::within(schema, &mut report)?;
    Ok(report.found)
}

/// Returns the tags that stand in the text of a schema and of its dependencies.
pub fn tags(schema: &dyn Schema) -> Result<Tags, SchemaError> {
    let mut report = Report::default();
    match schema.schema_type() {
        SchemaType::Avro => avro::hazards::tags(schema, &mut report),
        SchemaType::Json => json::hazards::tags(schema, &mut report),
        SchemaType::Protobuf => protobuf::hazards::tags(schema, &mut report),
    }?;
    Ok(report.tags)
}

/// What a search has found, and what it has cost.
#[derive(Default)]
pub(crate) struct Report {
    found: Vec<Hazard>,
    tags: Tags,
    steps: usize,
}

impl Report {
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), SchemaError> {
        self.steps = self.steps.saturating_add(steps);
        if self.steps > STEPS {
            return Err(SchemaError::TooLarge(format!("the search takes more than the limit of {STEPS} steps")));
        }
        Ok(())
    }

    pub(crate) fn add(&mut self, kind: &'static str, field: &str, reason: String) {
        if self.found.len() < REPORTED {
            self.found.push(Hazard { kind, field: field.to_owned(), reason });
        }
    }

    /// Returns the name of a member. Long names cost steps, because each repeats that of its owner.
    pub(crate) fn name(&mut self, owner: &str, member: &str) -> Result<String, SchemaError> {
        self.spend(1 + (owner.len() + member.len()) / 32)?;
        Ok(if owner.is_empty() { member.to_owned() } else { format!("{owner}.{member}") })
    }

    pub(crate) fn tag(&mut self, field: &str, tags: impl IntoIterator<Item = String>) {
        self.tags.entry(field.to_owned()).or_default().extend(tags);
    }
}
