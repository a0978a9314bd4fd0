//! Converts a record from the writer's schema to the reader's, by Avro's "Schema Resolution".
//!
//! Invariant: the output is valid for the reader's schema, and time and memory are bounded by the
//! input size. Nulls, empty records and defaults use no input, so they are charged to a budget.
//!
//! Differs from Java: a mismatch in decimal scale or time unit is an error.

use std::mem::discriminant;
use std::ops::Range;
use std::sync::Arc;

use super::binary::{Input, write_bytes, write_long};
use super::encode::write_default;
use super::matching;
use super::types::{Enum, Field, Id, Kind, Node, Record, Types};
use super::validate::skip;
use crate::fault::Fault;
use crate::limits::{AVRO_DEPTH, max_avro_values};
use crate::model::CodecError;

/// How to handle a field that only the writer has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ExtraFields {
    Drop,
    Refuse,
}

pub struct Resolver {
    writer: Arc<Types>,
    reader: Arc<Types>,
    handle_extra_field: ExtraFields,
    /// The decimal scale or time unit of each writer type, indexed by type id.
    written_units: Vec<Option<LogicalUnit>>,
    read_units: Vec<Option<LogicalUnit>>,
}

impl Resolver {
    pub fn new(
        writer: &Arc<Types>,
        reader: &Arc<Types>,
        handle_extra_field: ExtraFields,
    ) -> Resolver {
        let [written_units, read_units] = [writer, reader].map(|types| {
            types
                .nodes
                .iter()
                .map(LogicalUnit::from_node)
                .collect::<Vec<_>>()
        });
        Resolver {
            writer: Arc::clone(writer),
            reader: Arc::clone(reader),
            handle_extra_field,
            written_units,
            read_units,
        }
    }

    pub fn reader(&self) -> &Types {
        &self.reader
    }

    /// Appends the resolved value to `out`. Top-level `bytes` are length-prefixed on both sides.
    pub fn resolve(&self, value: &[u8], out: &mut Vec<u8>) -> Result<(), CodecError> {
        let mut pass = RecordRewriter {
            resolver: self,
            input: Input::new(value, max_avro_values(value.len())),
            out,
        };
        let result = pass
            .value(self.writer.root, self.reader.root, 0)
            .and_then(|()| pass.input.finish());
        result.map_err(|fault| {
            if fault.has_path() {
                fault.with_path(&self.writer)
            } else {
                CodecError(fault.to_string())
            }
        })
    }

    /// Like [`resolve`](Self::resolve), but for a whole record, which may be
    /// [bare](Types::is_bare).
    pub fn resolve_record(&self, data: &[u8], out: &mut Vec<u8>) -> Result<(), CodecError> {
        if !self.writer.is_bare() {
            return self.resolve(data, out);
        }
        let mut value = Vec::new();
        write_bytes(&mut value, data);
        self.resolve(&value, out)
    }

    pub fn matches_writer_schema(&self, data: &[u8]) -> bool {
        let mut input = Input::new(data, max_avro_values(data.len()));
        self.writer.is_bare()
            || skip(&self.writer, self.writer.root, 0, &mut input)
                .and_then(|()| input.finish())
                .is_ok()
    }

    /// Returns whether both schemas have the same binary encoding, so that no conversion is needed.
    pub fn is_identity(&self) -> bool {
        let is_alike = |(ours, theirs): (&Node, &Node)| match (&ours.kind, &theirs.kind) {
            _ if ours.full_name() != theirs.full_name() => false,
            (Kind::Record(a), Kind::Record(b)) => {
                a.fields.keys().eq(b.fields.keys())
                    && a.fields
                        .values()
                        .zip(b.fields.values())
                        .all(|(a, b)| a.id == b.id)
            }
            (Kind::Enum(a), Kind::Enum(b)) => a.symbols.iter().eq(&b.symbols),
            (Kind::Union(a), Kind::Union(b)) => a == b,
            (Kind::Array(a), Kind::Array(b))
            | (Kind::Map(a), Kind::Map(b))
            | (Kind::Fixed(a), Kind::Fixed(b)) => a == b,
            (a, b) => discriminant(a) == discriminant(b),
        };

        let reader = &self.reader;
        let writer = &self.writer;
        reader.root == writer.root
            && self.read_units == self.written_units
            && reader.nodes.iter().zip(&writer.nodes).all(is_alike)
    }

    /// Checks that a non-union reader type can read the writer's type with the same unit.
    fn check(&self, written: Id, read: Id) -> Result<(), Fault> {
        let theirs = &self.writer[written];
        let ours = &self.reader[read];
        Err(Fault::new(
            match (self.written_units[written], self.read_units[read]) {
                _ if matching::match_quality(ours, theirs).is_none() => {
                    format!(
                        "{} cannot be read as {}",
                        theirs.full_name(),
                        ours.full_name()
                    )
                }
                (Some(LogicalUnit::Scale(a)), Some(LogicalUnit::Scale(b))) if a != b => {
                    format!("a decimal with the scale {a} cannot be read with the scale {b}")
                }
                (Some(LogicalUnit::Time(a)), Some(LogicalUnit::Time(b))) if a != b => {
                    format!("a time in {a} cannot be read in {b}")
                }
                _ => return Ok(()),
            },
        ))
    }
}

/// The decimal scale or time unit of a logical type. Reader and writer must agree on it.
#[derive(Clone, Copy, PartialEq)]
enum LogicalUnit {
    Scale(i64),
    Time(&'static str),
}

impl LogicalUnit {
    /// Returns a type's unit, even if its logical type is invalid (a decimal without precision).
    fn from_node(node: &Node) -> Option<LogicalUnit> {
        Some(
            match node
                .text_property("logicalType")?
                .trim_start_matches("local-")
            {
                "decimal" if matches!(node.kind, Kind::Bytes | Kind::Fixed(_)) => {
                    LogicalUnit::Scale(node.long_property("scale").unwrap_or(0))
                }
                _ if !matches!(node.kind, Kind::Int | Kind::Long) => return None,
                "date" => LogicalUnit::Time("days"),
                "time-millis" | "timestamp-millis" => LogicalUnit::Time("milliseconds"),
                "time-micros" | "timestamp-micros" => LogicalUnit::Time("microseconds"),
                "timestamp-nanos" => LogicalUnit::Time("nanoseconds"),
                _ => return None,
            },
        )
    }
}

struct RecordRewriter<'a> {
    resolver: &'a Resolver,
    input: Input<'a>,
    out: &'a mut Vec<u8>,
}

struct ReaderField {
    /// The position of the writer's field, or [`NO_WRITER_FIELD`].
    source: usize,
    position: usize,
    /// The range of the field's value in the output.
    span: Range<usize>,
}

const NO_WRITER_FIELD: usize = usize::MAX;

impl RecordRewriter<'_> {
    /// Rewrites one value from the writer's type `written` to the reader's type `read`.
    fn value(&mut self, written: Id, read: Id, depth: usize) -> Result<(), Fault> {
        if depth >= AVRO_DEPTH {
            return Err(Fault::too_deep());
        }
        let resolver = self.resolver;
        let theirs = &resolver.writer[written];
        if let Kind::Union(branches) = &theirs.kind {
            let position = self.input.branch(branches.len())?;
            return self.value(branches[position], read, depth + 1);
        }
        let ours = &resolver.reader[self.target(written, read)?];
        match (&theirs.kind, &ours.kind) {
            (Kind::Record(theirs), Kind::Record(ours)) => self.record(theirs, ours, depth + 1),
            (Kind::Array(written), Kind::Array(read)) => {
                self.blocks(false, *written, *read, depth + 1)
            }
            (Kind::Map(written), Kind::Map(read)) => self.blocks(true, *written, *read, depth + 1),
            (Kind::Enum(written), Kind::Enum(read)) => self.symbol(written, read, ours.full_name()),
            (written, read) => self.scalar(written, read),
        }
    }

    /// Selects the reader's type for a value. If the reader has a union, writes the branch index.
    fn target(&mut self, written: Id, mut read: Id) -> Result<Id, Fault> {
        let reader = &*self.resolver.reader;
        let theirs = &self.resolver.writer[written];

        // Untrusted names can be long and are compared for every value, so charge for their length.
        self.input.spend(
            theirs
                .named
                .as_ref()
                .map_or(0, |named| named.name.0.len() / 256),
        )?;

        if let Kind::Union(branches) = &reader[read].kind {
            let position =
                matching::best_reader_branch(reader, branches, 0..branches.len(), theirs);
            let position = position.ok_or_else(|| {
                Fault::new(format!(
                    "the reader's union has no branch for {}",
                    theirs.full_name()
                ))
            })?;
            write_long(self.out, position as i64);
            read = branches[position];
        }

        self.resolver.check(written, read).map(|()| read)
    }

    fn scalar(&mut self, written: &Kind, read: &Kind) -> Result<(), Fault> {
        match (written, read) {
            (Kind::Boolean, _) => self.out.push(self.input.boolean()?.into()),
            (Kind::Int | Kind::Long, _) => {
                let number = if matches!(written, Kind::Int) {
                    self.input.int()?.into()
                } else {
                    self.input.long()?
                };
                match read {
                    Kind::Float => self.out.extend((number as f32).to_le_bytes()),
                    Kind::Double => self.out.extend((number as f64).to_le_bytes()),
                    _ => write_long(self.out, number),
                }
            }
            (Kind::Float, Kind::Double) => self
                .out
                .extend(f64::from(self.input.float()?).to_le_bytes()),
            (Kind::Float, _) => self.out.extend(self.input.float()?.to_le_bytes()),
            (Kind::Double, _) => self.out.extend(self.input.double()?.to_le_bytes()),
            (Kind::Fixed(size), _) => self.out.extend_from_slice(self.input.fixed(*size)?),
            (_, Kind::String) => write_bytes(self.out, self.input.string_bytes()?),
            (_, Kind::Bytes) => write_bytes(self.out, self.input.bytes()?),
            _ => {}
        }

        Ok(())
    }

    fn symbol(&mut self, written: &Enum, read: &Enum, name: &str) -> Result<(), Fault> {
        let symbol = &written.symbols[self.input.symbol(written.symbols.len())?];
        self.input.spend(symbol.len() / 256)?;
        let position = read
            .symbols
            .get_index_of(symbol)
            .or_else(|| read.symbols.get_index_of(read.default.as_ref()?));
        let position = position
            .ok_or_else(|| Fault::new(format!("{name} has no symbol {symbol}, and no default")))?;
        write_long(self.out, position as i64);
        Ok(())
    }

    /// Converts the blocks of an array or map to the reader's schema.
    fn blocks(&mut self, has_keys: bool, written: Id, read: Id, depth: usize) -> Result<(), Fault> {
        while let count @ 1.. = self.input.block()? {
            write_long(self.out, count as i64);
            for _ in 0..count {
                if has_keys {
                    write_bytes(self.out, self.input.string_bytes()?);
                }
                self.value(written, read, depth)?;
            }
        }
        write_long(self.out, 0);
        Ok(())
    }

    /// Writes the fields in the writer's order and then the defaults, and reorders them at the end.
    fn record(&mut self, theirs: &Record, ours: &Record, depth: usize) -> Result<(), Fault> {
        self.input
            .spend(theirs.fields.len().max(ours.fields.len()))?;
        let start = self.out.len();

        let mut parts = match_reader_fields(theirs, ours)?;
        let mut waiting = parts.iter_mut().peekable();
        for (source, (name, field)) in theirs.fields.iter().enumerate() {
            if waiting.peek().is_none_or(|part| part.source != source) {
                self.handle_extra_field(field.id, depth)
                    .map_err(|fault| fault.in_field(name))?;
            }

            // Save the position: with aliases, several reader fields can read the same writer
            // field.
            let before = self.input.rest();
            while let Some(part) = waiting.next_if(|part| part.source == source) {
                self.input.rewind(before)?;
                part.span.start = self.out.len();
                self.value(field.id, ours.fields[part.position].id, depth)
                    .map_err(|fault| fault.in_field(name))?;
                part.span.end = self.out.len();
            }
        }

        // The remaining fields have no writer field.
        for part in waiting {
            let (name, field) = ours
                .fields
                .get_index(part.position)
                .expect("each part is a field");
            part.span = self
                .default(field, depth)
                .map_err(|fault| fault.in_field(name))?;
        }

        self.reorder(start, parts);
        Ok(())
    }

    fn handle_extra_field(&mut self, written: Id, depth: usize) -> Result<(), Fault> {
        match self.resolver.handle_extra_field {
            ExtraFields::Drop => skip(&self.resolver.writer, written, depth, &mut self.input),
            ExtraFields::Refuse => Err(Fault::new(
                "the schema has no such field, so its value would be lost",
            )),
        }
    }

    /// Writes the default of a reader's field, and returns its range in the output.
    fn default(&mut self, field: &Field, depth: usize) -> Result<Range<usize>, Fault> {
        let default = field
            .default
            .as_ref()
            .ok_or_else(|| Fault::new("the field is missing from the record and has no default"))?;
        let start = self.out.len();
        let (result, cost) =
            write_default(&self.resolver.reader, field.id, default, depth, self.out);
        result
            .and_then(|()| self.input.spend(cost))
            .map(|()| start..self.out.len())
    }

    /// Reorders the fields written since offset `start` to match the reader's schema.
    fn reorder(&mut self, start: usize, mut parts: Vec<ReaderField>) {
        if !parts.is_sorted_by_key(|part| part.position) {
            let end = self.out.len();
            parts.sort_unstable_by_key(|part| part.position);
            parts
                .into_iter()
                .for_each(|part| self.out.extend_from_within(part.span));
            self.out.drain(start..end);
        }
    }
}

/// Matches reader fields to writer fields, and returns them in the writer's order.
fn match_reader_fields(theirs: &Record, ours: &Record) -> Result<Vec<ReaderField>, Fault> {
    let mut parts = Vec::with_capacity(ours.fields.len());

    // Fields are usually in the same order, so try the next index before searching.
    let mut next = 0;
    for (position, (name, field)) in ours.fields.iter().enumerate() {
        let has_name = |source: usize| {
            theirs
                .fields
                .get_index(source)
                .is_some_and(|(written, _)| written == name)
        };
        let mut sources = matching::matching_writer_fields(name, field, theirs);
        let source = if has_name(next) {
            next
        } else {
            sources.next().unwrap_or(NO_WRITER_FIELD)
        };

        if !has_name(source) && sources.next().is_some() {
            return Err(
                Fault::new("the field's aliases match several writer fields").in_field(name),
            );
        }

        if source != NO_WRITER_FIELD {
            next = source + 1;
        }

        parts.push(ReaderField {
            source,
            position,
            span: 0..0,
        });
    }

    parts.sort_unstable_by_key(|part| (part.source, part.position));
    Ok(parts)
}
