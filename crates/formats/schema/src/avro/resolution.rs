//! Checks reader and writer schemas for compatibility, by Avro's schema resolution rules.
//!
//! As in Java, results are memoized per pair of types, so a repeated pair reports the path of its
//! first occurrence. A recursive pair is assumed compatible while its comparison is in progress.

use std::collections::HashMap;

use super::findings::{self, Findings, FindingsRef, Mismatch, PathId, PathStep};
use super::matching::{self, BranchIndex, is_promotion, names_match};
use super::types::{Field, Id, Kind, Record, Types};
use crate::limits::{AVRO_DEPTH, AVRO_STEPS};
use crate::model::{Incompatibility, SchemaError};

/// The step limit for the exhaustive comparison, which follows Java's order.
const MAX_EXHAUSTIVE_STEPS: usize = 100_000;

pub(super) fn find_incompatibilities(
    reader: &Types,
    writer: &Types,
) -> Result<Vec<Incompatibility>, SchemaError> {
    // First try Java's all-pairs comparison of union branches, which determines the reported paths.
    // It is quadratic, so fall back to pairing branches by name for large schemas.
    for (is_exhaustive, steps_left) in [(true, MAX_EXHAUSTIVE_STEPS), (false, AVRO_STEPS)] {
        let (outcomes, branch_indexes, findings) = Default::default();
        let mut comparison = Comparison {
            reader,
            writer,
            is_exhaustive,
            steps_left,
            depth: 0,
            outcomes,
            branch_indexes,
            findings,
        };

        match comparison.pair(reader.root, writer.root, PathId::ROOT) {
            Ok(outcome) => return Ok(comparison.findings.report(outcome, reader, writer)),
            Err(AbortReason::Ambiguous(place, record)) => {
                return Ok(vec![findings::ambiguous_field_error(
                    &comparison.findings,
                    place,
                    record,
                    reader,
                    writer,
                )?]);
            }
            Err(AbortReason::TooLarge) => {}
        }
    }

    Err(SchemaError::TooLarge(format!(
        "comparing the schemas exceeds the limit of {AVRO_STEPS} steps or {AVRO_DEPTH} levels"
    )))
}

enum AbortReason {
    TooLarge,
    /// The reader field at this path matches several fields of the given writer record.
    Ambiguous(PathId, Id),
}

struct Comparison<'a> {
    reader: &'a Types,
    writer: &'a Types,
    is_exhaustive: bool,
    steps_left: usize,
    depth: usize,
    outcomes: HashMap<(Id, Id), FindingsRef>,
    branch_indexes: HashMap<Id, BranchIndex<'a>>,
    findings: Findings<'a>,
}

impl<'a> Comparison<'a> {
    fn spend(&mut self, steps: usize) -> Result<(), AbortReason> {
        self.steps_left = self
            .steps_left
            .checked_sub(steps)
            .ok_or(AbortReason::TooLarge)?;
        Ok(())
    }

    /// Returns the findings for reading `writer` as `reader`, or `None` if they are compatible.
    fn pair(&mut self, reader: Id, writer: Id, place: PathId) -> Result<FindingsRef, AbortReason> {
        self.spend(1)?;
        if let Some(&outcome) = self.outcomes.get(&(reader, writer)) {
            return Ok(outcome);
        }
        if self.depth >= AVRO_DEPTH {
            return Err(AbortReason::TooLarge);
        }

        // While the pair is being compared, a recursive use of it counts as compatible.
        self.outcomes.insert((reader, writer), None);
        self.depth += 1;

        let outcome = match (&self.reader[reader].kind, &self.writer[writer].kind) {
            (_, Kind::Union(branches)) => self.compare_writer_union(reader, branches, place),
            (Kind::Union(branches), _) => {
                self.compare_reader_union(reader, branches, writer, place)
            }
            (Kind::Record(ours), Kind::Record(theirs)) => {
                self.records((reader, ours), (writer, theirs), place)
            }
            (Kind::Array(ours), Kind::Array(theirs)) => {
                self.compare_child(*ours, *theirs, place, PathStep::Items)
            }
            (Kind::Map(ours), Kind::Map(theirs)) => {
                self.compare_child(*ours, *theirs, place, PathStep::Values)
            }
            _ => self.compare_leaf_types(reader, writer, place),
        }?;

        self.depth -= 1;
        self.outcomes.insert((reader, writer), outcome);
        Ok(outcome)
    }

    fn compare_child(
        &mut self,
        reader: Id,
        writer: Id,
        place: PathId,
        step: PathStep<'a>,
    ) -> Result<FindingsRef, AbortReason> {
        let place = self.findings.step(place, step);
        self.pair(reader, writer, place)
    }

    /// Checks that the reader's type can read every branch of the writer's union.
    fn compare_writer_union(
        &mut self,
        reader: Id,
        branches: &[Id],
        place: PathId,
    ) -> Result<FindingsRef, AbortReason> {
        let mut outcome = None;
        for (position, &branch) in branches.iter().enumerate() {
            let place = self.findings.step(place, PathStep::Branch(position));
            let found = if matches!(self.reader[reader].kind, Kind::Union(_)) {
                let cause = self.compare_child(reader, branch, place, PathStep::Restart)?;
                cause.and_then(|_| {
                    self.findings
                        .add(Mismatch::Branch(cause), reader, branch, place)
                })
            } else {
                self.pair(reader, branch, place)?
            };
            outcome = self.findings.join(outcome, found);
        }
        Ok(outcome)
    }

    /// Checks that at least one branch of the reader's union can read the writer's type.
    fn compare_reader_union(
        &mut self,
        reader: Id,
        branches: &'a [Id],
        writer: Id,
        place: PathId,
    ) -> Result<FindingsRef, AbortReason> {
        let mut cause = None;
        for position in self.candidates(reader, branches, writer) {
            let branch = branches[position];
            let outcome = self.compare_child(branch, writer, place, PathStep::Restart)?;
            if outcome.is_none() {
                return Ok(None);
            }
            let ours = &self.reader[branch];
            let theirs = &self.writer[writer];
            if ours.kind.name() == theirs.kind.name() && names_match(ours, theirs) {
                cause = cause.or(outcome);
            }
        }
        Ok(self
            .findings
            .add(Mismatch::Branch(cause), reader, writer, place))
    }

    fn candidates(&mut self, union: Id, branches: &'a [Id], writer: Id) -> Vec<usize> {
        if self.is_exhaustive {
            return (0..branches.len()).collect();
        }
        let index = self
            .branch_indexes
            .entry(union)
            .or_insert_with(|| BranchIndex::new(self.reader, branches));
        let positions = index.candidates(&self.writer[writer]);
        self.steps_left = self.steps_left.saturating_sub(positions.len());
        positions
    }

    fn names(&mut self, reader: Id, writer: Id, place: PathId) -> FindingsRef {
        if names_match(&self.reader[reader], &self.writer[writer]) {
            None
        } else {
            self.findings.add(Mismatch::Name, reader, writer, place)
        }
    }

    fn records(
        &mut self,
        (reader, ours): (Id, &'a Record),
        (writer, theirs): (Id, &Record),
        place: PathId,
    ) -> Result<FindingsRef, AbortReason> {
        let mut outcome = self.names(reader, writer, place);
        for (position, (name, field)) in ours.fields.iter().enumerate() {
            let place = self
                .findings
                .step(place, PathStep::Field(position, name, field.id));
            let found = match self.source(name, field, (writer, theirs), place)? {
                Some(source) => self.compare_child(field.id, source, place, PathStep::Type)?,
                None if field.default.is_some() => None,
                None => self.missing(reader, name, field, writer, place),
            };
            outcome = self.findings.join(outcome, found);
        }
        Ok(outcome)
    }

    /// Returns the type of the writer field that matches a reader field's name or alias.
    fn source(
        &mut self,
        name: &str,
        field: &Field,
        (writer, theirs): (Id, &Record),
        place: PathId,
    ) -> Result<Option<Id>, AbortReason> {
        self.spend(1 + field.aliases.len())?;
        let mut sources = matching::matching_writer_fields(name, field, theirs);
        let first = sources.next().map(|position| theirs.fields[position].id);
        if sources.next().is_some() {
            Err(AbortReason::Ambiguous(place, writer))
        } else {
            Ok(first)
        }
    }

    /// Reports a reader field that has no default and that the writer lacks.
    fn missing(
        &mut self,
        reader: Id,
        name: &'a str,
        field: &Field,
        writer: Id,
        place: PathId,
    ) -> FindingsRef {
        let has_enum_default = match &self.reader[field.id].kind {
            Kind::Enum(enumeration) => enumeration.default.is_some(),
            _ => false,
        };
        if !has_enum_default {
            return self
                .findings
                .add(Mismatch::Default(name), reader, writer, place);
        }
        // Java compares the enum with the writer's whole record here, and reports a type mismatch.
        let place = self.findings.step(place, PathStep::Type);
        *self.outcomes.entry((field.id, writer)).or_insert_with(|| {
            self.findings
                .add(Mismatch::EnumField, field.id, writer, place)
        })
    }

    fn compare_leaf_types(
        &mut self,
        reader: Id,
        writer: Id,
        place: PathId,
    ) -> Result<FindingsRef, AbortReason> {
        let mismatch = match (&self.reader[reader].kind, &self.writer[writer].kind) {
            (Kind::Fixed(ours), Kind::Fixed(theirs)) => {
                (ours != theirs).then_some(Mismatch::Size(*ours, *theirs))
            }
            (Kind::Enum(ours), Kind::Enum(theirs)) => {
                self.spend(theirs.symbols.len())?;
                (ours.default.is_none() && !theirs.symbols.is_subset(&ours.symbols))
                    .then_some(Mismatch::Symbols(ours, theirs))
            }
            (ours, theirs) if ours.name() == theirs.name() || is_promotion(ours, theirs) => {
                return Ok(None);
            }
            _ => return Ok(self.findings.add(Mismatch::Type, reader, writer, place)),
        };
        let names = self.names(reader, writer, place);
        let content =
            mismatch.and_then(|mismatch| self.findings.add(mismatch, reader, writer, place));
        Ok(self.findings.join(names, content))
    }
}
