//! Finds compatible Avro changes that silently alter values. Schema resolution ignores logical
//! types, rounds when it promotes, and uses defaults for missing fields.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use super::logical::Logical;
use super::matching::{self, BranchIndex};
use super::text::join_first_names;
use super::types::{Enum, Id, Kind, Node, Record, Types};
use super::types_of;
use crate::hazards::{Direction, HazardReport};
use crate::model::{Schema, SchemaError};

pub(crate) fn find_hazards(
    reader: &dyn Schema,
    writer: &dyn Schema,
    direction: Direction,
    report: &mut HazardReport,
) -> Result<(), SchemaError> {
    let (Some(reader), Some(writer)) = (types_of(reader), types_of(writer)) else {
        return Ok(());
    };
    let mut search = HazardSearch {
        reader,
        writer,
        direction,
        report,
        seen: HashSet::new(),
        waiting: VecDeque::new(),
    };
    search.visit(reader.root, writer.root, "")?;
    while let Some((ours, theirs, field)) = search.waiting.pop_front() {
        search.pair(ours, theirs, &field)?;
    }
    Ok(())
}

pub(crate) fn collect_tags(
    schema: &dyn Schema,
    report: &mut HazardReport,
) -> Result<(), SchemaError> {
    for node in types_of(schema).iter().flat_map(|types| &types.nodes) {
        let Kind::Record(record) = &node.kind else {
            continue;
        };
        for (name, field) in &record.fields {
            let name = report.name(node.full_name(), name)?;
            report.tag(&name, super::tags::read_tags(&field.properties));
        }
    }
    Ok(())
}

struct HazardSearch<'a> {
    reader: &'a Types,
    writer: &'a Types,
    direction: Direction,
    report: &'a mut HazardReport,
    seen: HashSet<(Id, Id)>,
    /// The queue of (reader type, writer type, field name) still to compare.
    waiting: VecDeque<(Id, Id, String)>,
}

impl HazardSearch<'_> {
    fn visit(&mut self, ours: Id, theirs: Id, field: &str) -> Result<(), SchemaError> {
        self.report.spend(1 + field.len() / 32)?;
        if self.seen.insert((ours, theirs)) {
            self.waiting.push_back((ours, theirs, field.to_owned()));
        }
        Ok(())
    }

    /// Compares the reader's type `ours` with the writer's type `theirs`, both at `field`.
    fn pair(&mut self, ours: Id, theirs: Id, field: &str) -> Result<(), SchemaError> {
        let reader = self.reader;
        let writer = self.writer;
        match (&reader[ours].kind, &writer[theirs].kind) {
            (Kind::Union(read), Kind::Union(written)) => self.branches(read, written, field),
            (Kind::Union(read), _) => self.branches(read, &[theirs], field),
            (_, Kind::Union(written)) => self.branches(&[ours], written, field),
            (Kind::Array(read), Kind::Array(written)) | (Kind::Map(read), Kind::Map(written)) => {
                self.visit(*read, *written, &format!("{field}[]"))
            }
            (Kind::Record(read), Kind::Record(written)) => {
                self.records(reader[ours].simple_name(), read, written)
            }
            (Kind::Enum(read), Kind::Enum(written)) => self.enums(read, written, field),
            _ => {
                if let Some((kind, reason)) = find_semantic_change(&reader[ours], &writer[theirs]) {
                    self.report.add(kind, field, reason);
                } else if let Some(reason) =
                    lossy_promotion(&reader[ours].kind, &writer[theirs].kind)
                {
                    self.report.add("LOSSY_PROMOTION", field, reason);
                }
                Ok(())
            }
        }
    }

    /// Pairs each writer union branch with the reader branch that it resolves to.
    fn branches(&mut self, read: &[Id], written: &[Id], field: &str) -> Result<(), SchemaError> {
        let reader = self.reader;
        let writer = self.writer;

        self.report.spend(
            read.iter()
                .map(|&id| {
                    1 + reader[id]
                        .named
                        .as_ref()
                        .map_or(0, |named| named.aliases.len())
                })
                .sum(),
        )?;

        let index = BranchIndex::new(reader, read);
        for &theirs in written {
            let candidates = index.candidates(&writer[theirs]);
            self.report.spend(candidates.len())?;
            if let Some(position) = matching::best_reader_branch(
                reader,
                read,
                candidates.iter().copied(),
                &writer[theirs],
            ) {
                self.visit(read[position], theirs, field)?;
            }
        }

        Ok(())
    }

    /// Compares the reader's record, `ours`, with the writer's, and reports likely renames.
    fn records(&mut self, record: &str, ours: &Record, theirs: &Record) -> Result<(), SchemaError> {
        let mut read = HashSet::new();
        let mut unwritten = Vec::new();
        for (position, (name, field)) in ours.fields.iter().enumerate() {
            self.report.spend(field.aliases.len())?;
            let place = self.report.name(record, name)?;
            match matching::matching_writer_fields(name, field, theirs).next() {
                Some(source) => {
                    read.insert(source);
                    self.visit(field.id, theirs.fields[source].id, &place)?;
                }
                None => unwritten.push((position, field.id, place)),
            }
        }

        self.report.spend(theirs.fields.len())?;

        // A new field with the type of a removed one was probably renamed, especially if it has the
        // same position. At another position, the type's details must match too.
        for may_have_moved in [false, true] {
            let mut unread_by_type: HashMap<_, BTreeMap<_, _>> = HashMap::new();
            for (position, (name, field)) in theirs
                .fields
                .iter()
                .enumerate()
                .filter(|(position, _)| !read.contains(position))
            {
                unread_by_type
                    .entry(type_names(
                        self.writer,
                        field.id,
                        may_have_moved,
                        self.report,
                    )?)
                    .or_default()
                    .insert(position, name);
            }

            for (position, id, place) in std::mem::take(&mut unwritten) {
                let alike = unread_by_type.get_mut(&type_names(
                    self.reader,
                    id,
                    may_have_moved,
                    self.report,
                )?);
                let found = alike.and_then(|alike| {
                    if may_have_moved {
                        alike.pop_first()
                    } else {
                        alike.remove_entry(&position)
                    }
                });
                let Some((source, name)) = found else {
                    unwritten.push((position, id, place));
                    continue;
                };

                read.insert(source);
                let how = if may_have_moved {
                    "of the same type"
                } else {
                    "in its place"
                };
                let reason = format!(
                    "the writer has {name} {how}, and the reader has no alias for that, so it \
                     takes the default"
                );
                self.report.add("FIELD_RENAMED", &place, reason);
            }
        }

        Ok(())
    }

    fn enums(&mut self, ours: &Enum, theirs: &Enum, field: &str) -> Result<(), SchemaError> {
        self.report.spend(theirs.symbols.len())?;
        // An enum default is meant for old readers of new symbols, so that direction is safe.
        if let (Direction::Backward, Some(default)) = (self.direction, &ours.default)
            && !theirs.symbols.is_subset(&ours.symbols)
        {
            let lost =
                join_first_names(theirs.symbols.difference(&ours.symbols).map(String::as_str));
            self.report.add(
                "ENUM_SYMBOL_REMOVED",
                field,
                format!("the writer can write {lost}, which the reader reads as {default}"),
            );
        }
        Ok(())
    }
}

/// Returns a field's non-null type names. `with_details` adds logical, item and map value types.
fn type_names<'a>(
    types: &'a Types,
    id: Id,
    with_details: bool,
    report: &mut HazardReport,
) -> Result<Vec<&'a str>, SchemaError> {
    let mut names = Vec::new();
    let mut pending = vec![id];
    while let Some(id) = pending.pop() {
        report.spend(1)?;
        let node = &types[id];
        match &node.kind {
            Kind::Null => {}
            Kind::Union(branches) => pending.extend(branches),
            Kind::Array(inner) | Kind::Map(inner) if with_details => {
                names.push(node.simple_name());
                pending.push(*inner);
            }
            _ => names.push(
                semantic_type(node)
                    .filter(|_| with_details)
                    .unwrap_or(node.simple_name()),
            ),
        }
    }

    Ok(names)
}

fn lossy_promotion(read: &Kind, written: &Kind) -> Option<String> {
    let loss = match (written, read) {
        (Kind::Int | Kind::Long, Kind::Float) => "rounds numbers above 16,777,216",
        (Kind::Long, Kind::Double) => "rounds numbers of more than 15 digits",
        (Kind::Bytes, Kind::String) => "cannot hold bytes that are not UTF-8",
        _ => return None,
    };
    Some(format!(
        "the writer writes {}, and the reader takes {}, which {loss}",
        written.name(),
        read.name()
    ))
}

/// Returns the logical type, or else the Kafka Connect or Debezium name that implies a unit.
fn semantic_type(node: &Node) -> Option<&str> {
    let key = match node.kind {
        _ if node.logical.is_some() => "logicalType",
        Kind::Int | Kind::Long => "connect.name",
        _ => return None,
    };
    node.text_property(key)
}

/// Returns the hazard's code and reason if the reader, `ours`, gives a value another meaning.
fn find_semantic_change(ours: &Node, theirs: &Node) -> Option<(&'static str, String)> {
    if let (
        Some(Logical::Decimal { precision, scale }),
        Some(Logical::Decimal {
            precision: digits,
            scale: written,
        }),
    ) = (ours.logical, theirs.logical)
    {
        return if scale != written {
            let reason = format!(
                "the writer has the scale {written} and the reader {scale}, which moves the point \
                 of every amount"
            );
            Some(("DECIMAL_SCALE_CHANGED", reason))
        } else {
            let reason = format!(
                "the writer can write {digits} digits, and the reader takes only {precision}"
            );
            (precision < digits).then_some(("DECIMAL_PRECISION_NARROWED", reason))
        };
    }

    let read = semantic_type(ours);
    let written = semantic_type(theirs);

    // Dropping the `uuid` logical type from a string does not change its value.
    if read == written
        || (read.is_none()
            && matches!(
                (theirs.logical, &theirs.kind),
                (Some(Logical::Uuid), Kind::String)
            ))
    {
        return None;
    }

    let [read, written] = [(read, ours), (written, theirs)].map(|(meaning, node)| {
        meaning.map_or_else(
            || format!("plain {}", node.kind.name()),
            |name| join_first_names([name].into_iter()),
        )
    });
    Some((
        "LOGICAL_TYPE_CHANGED",
        format!(
            "the writer writes {written}, which the reader takes for {read} without converting it"
        ),
    ))
}
