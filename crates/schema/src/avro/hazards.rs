//! Finds what an Avro reader reads as another value than was written. Schema resolution ignores
//! logical types, rounds when it promotes, and fills in a default for what it does not find.

use std::any::Any;
use std::collections::{HashMap, HashSet, VecDeque};

use super::AvroSchema;
use super::logical::Logical;
use super::text::listed;
use super::types::{Enum, Id, Kind, Node, Record, Types};
use crate::hazards::{Direction, Report};
use crate::model::{Schema, SchemaError};

fn types_of(schema: &dyn Schema) -> Option<&Types> {
    (schema as &dyn Any).downcast_ref::<AvroSchema>().map(|schema| &*schema.types)
}

pub(crate) fn between(reader: &dyn Schema, writer: &dyn Schema, direction: Direction, report: &mut Report) -> Result<(), SchemaError> {
    let (Some(reader), Some(writer)) = (types_of(reader), types_of(writer)) else { return Ok(()) };
    let mut search = Search { reader, writer, direction, report, seen: HashSet::new(), waiting: VecDeque::new() };
    search.visit(reader.root, writer.root, "")?;
    while let Some((ours, theirs, field)) = search.waiting.pop_front() {
        search.pair(ours, theirs, &field)?;
    }
    Ok(())
}

pub(crate) fn tags(schema: &dyn Schema, report: &mut Report) -> Result<(), SchemaError> {
    for node in types_of(schema).iter().flat_map(|types| &types.nodes) {
        let Kind::Record(record) = &node.kind else { continue };
        for (name, field) in &record.fields {
            let name = report.name(node.full_name(), name)?;
            report.tag(&name, super::tags::among(&field.properties));
        }
    }
    Ok(())
}

struct Search<'a> {
    reader: &'a Types,
    writer: &'a Types,
    direction: Direction,
    report: &'a mut Report,
    seen: HashSet<(Id, Id)>,
    /// A type of the reader, the writer's type that it reads, and the name of their field.
    waiting: VecDeque<(Id, Id, String)>,
}

impl Search<'_> {
    fn visit(&mut self, ours: Id, theirs: Id, field: &str) -> Result<(), SchemaError> {
        self.report.spend(1 + field.len() / 32)?;
        if self.seen.insert((ours, theirs)) {
            self.waiting.push_back((ours, theirs, field.to_owned()));
        }
        Ok(())
    }

    fn pair(&mut self, ours: Id, theirs: Id, field: &str) -> Result<(), SchemaError> {
        let (reader, writer) = (self.reader, self.writer);
        match (&reader[ours].kind, &writer[theirs].kind) {
            (Kind::Union(read), Kind::Union(written)) => self.branches(read, written, field),
            (Kind::Union(read), _) => self.branches(read, &[theirs], field),
            (_, Kind::Union(written)) => self.branches(&[ours], written, field),
            (Kind::Array(read), Kind::Array(written)) | (Kind::Map(read), Kind::Map(written)) => {
                self.visit(*read, *written, &format!("{field}[]"))
            }
            (Kind::Record(read), Kind::Record(written)) => self.records(reader[ours].simple_name(), read, written),
            (Kind::Enum(read), Kind::Enum(written)) => self.enums(read, written, field),
            _ => {
                if let Some((kind, reason)) = changed_meaning(&reader[ours], &writer[theirs]) {
                    self.report.add(kind, field, reason);
                } else if let Some(reason) = lossy_promotion(&reader[ours].kind, &writer[theirs].kind) {
                    self.report.add("LOSSY_PROMOTION", field, reason);
                }
                Ok(())
            }
        }
    }

    /// Pairs each branch of the writer with the reader's of its name, or else with the first one to
    /// which it can be promoted.
    fn branches(&mut self, read: &[Id], written: &[Id], field: &str) -> Result<(), SchemaError> {
        let (reader, writer) = (self.reader, self.writer);
        self.report.spend(read.len())?;
        let mut by_name: HashMap<&str, Id> = read.iter().map(|&id| (reader[id].full_name(), id)).collect();
        for &id in read {
            let aliases = reader[id].named.iter().flat_map(|named| &named.aliases).map(|alias| alias.0.as_str());
            for name in aliases.chain([reader[id].simple_name()]) {
                self.report.spend(1)?;
                by_name.entry(name).or_insert(id);
            }
        }
        for &theirs in written {
            let node = &writer[theirs];
            let named = by_name.get(node.full_name()).or_else(|| by_name.get(node.simple_name())).copied();
            let promoted = || read.iter().copied().find(|&id| is_promotion(&reader[id].kind, &node.kind));
            if let Some(ours) = if node.named.is_some() { named } else { named.or_else(promoted) } {
                self.visit(ours, theirs, field)?;
            }
        }
        Ok(())
    }

    fn records(&mut self, record: &str, ours: &Record, theirs: &Record) -> Result<(), SchemaError> {
        let (mut read, mut unwritten) = (HashSet::new(), Vec::new());
        for (position, (name, field)) in ours.fields.iter().enumerate() {
            self.report.spend(field.aliases.len())?;
            let place = self.report.name(record, name)?;
            match [name].into_iter().chain(&field.aliases).find_map(|name| theirs.fields.get_full(name)) {
                Some((source_position, _, source)) => {
                    read.insert(source_position);
                    self.visit(field.id, source.id, &place)?;
                }
                None => unwritten.push((position, field.id, place)),
            }
        }
        // A field that takes the place and the type of one that is gone is most likely that field.
        for (position, id, place) in unwritten.into_iter().filter(|(position, ..)| !read.contains(position)) {
            let Some((lost, source)) = theirs.fields.get_index(position) else { continue };
            if branch_names(self.reader, id).eq(branch_names(self.writer, source.id)) {
                let reason = format!("the writer has {lost} in its place, and the reader has no alias for that, so it takes the default");
                self.report.add("FIELD_RENAMED", &place, reason);
            }
        }
        Ok(())
    }

    fn enums(&mut self, ours: &Enum, theirs: &Enum, field: &str) -> Result<(), SchemaError> {
        self.report.spend(theirs.symbols.len())?;
        // An enum has its default so that older readers can take newer symbols.
        if let (Direction::Backward, Some(default)) = (self.direction, &ours.default)
            && !theirs.symbols.is_subset(&ours.symbols)
        {
            let lost = listed(theirs.symbols.difference(&ours.symbols).map(String::as_str));
            self.report.add("ENUM_SYMBOL_REMOVED", field, format!("the writer can write {lost}, which the reader reads as {default}"));
        }
        Ok(())
    }
}

/// Returns the names of the types that a field can hold besides null.
fn branch_names(types: &Types, id: Id) -> impl Iterator<Item = &str> {
    let (single, branches) = match &types[id].kind {
        Kind::Union(branches) => (None, branches.as_slice()),
        _ => (Some(id), &[][..]),
    };
    single.into_iter().chain(branches.iter().copied()).map(|id| types[id].simple_name()).filter(|name| *name != "null")
}

fn is_promotion(read: &Kind, written: &Kind) -> bool {
    matches!(
        (written, read),
        (Kind::Int, Kind::Long)
            | (Kind::Int | Kind::Long, Kind::Float)
            | (Kind::Int | Kind::Long | Kind::Float, Kind::Double)
            | (Kind::String, Kind::Bytes)
            | (Kind::Bytes, Kind::String)
    )
}

fn lossy_promotion(read: &Kind, written: &Kind) -> Option<String> {
    let loss = match (written, read) {
        (Kind::Int | Kind::Long, Kind::Float) => "rounds numbers above 16,777,216",
        (Kind::Long, Kind::Double) => "rounds numbers of more than 15 digits",
        (Kind::Bytes, Kind::String) => "cannot hold bytes that are not UTF-8",
        _ => return None,
    };
    Some(format!("the writer writes {}, and the reader takes {}, which {loss}", written.name(), read.name()))
}

/// Returns the logical type, or else the name by which Kafka Connect and Debezium give a number its
/// unit.
fn meaning(node: &Node) -> Option<&str> {
    let key = match node.kind {
        _ if node.logical.is_some() => "logicalType",
        Kind::Int | Kind::Long => "connect.name",
        _ => return None,
    };
    node.property(key)?.as_str()
}

fn changed_meaning(ours: &Node, theirs: &Node) -> Option<(&'static str, String)> {
    if let (Some(Logical::Decimal { precision, scale }), Some(Logical::Decimal { precision: digits, scale: written })) =
        (ours.logical, theirs.logical)
    {
        return if scale != written {
            let reason = format!("the writer has the scale {written} and the reader {scale}, which moves the point of every amount");
            Some(("DECIMAL_SCALE_CHANGED", reason))
        } else {
            let reason = format!("the writer can write {digits} digits, and the reader takes only {precision}");
            (precision < digits).then_some(("DECIMAL_PRECISION_NARROWED", reason))
        };
    }
    let (read, written) = (meaning(ours), meaning(theirs));
    // A UUID in a string is the same text without its logical type.
    if read == written || (read.is_none() && matches!((theirs.logical, &theirs.kind), (Some(Logical::Uuid), Kind::String))) {
        return None;
    }
    let [read, written] = [(read, ours), (written, theirs)]
        .map(|(meaning, node)| meaning.map_or_else(|| format!("plain {}", node.kind.name()), |name| listed([name].into_iter())));
    Some(("LOGICAL_TYPE_CHANGED", format!("the writer writes {written}, which the reader takes for {read} without converting it")))
}
