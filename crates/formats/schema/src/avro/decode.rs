//! Decodes a binary Avro record to JSON text in one pass, without building a tree.
//!
//! Differs from `kafka-avro-console-consumer`: bytes after the value and strings that are not UTF-8
//! are errors, and a record without fields is `{}`, where Java prints nothing.

use super::binary::{Input, decode_utf8};
use super::map_order::MapOrder;
use super::plan::CodecPlan;
use super::scalar::Notation;
use super::types::{Id, Kind, Node, Record};
use super::{syntax, text, union};
use crate::fault::Fault;
use crate::limits::{self, AVRO_DEPTH};

/// Decodes a value of the type `id`.
pub(super) fn decode(
    plan: &CodecPlan,
    id: Id,
    bytes: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), Fault> {
    let start = out.len();
    let limit = limits::avro_converted_bytes(bytes.len());

    // Each item prints at least two bytes, so at most `limit / 2` items can fit.
    let input = Input::new(bytes, limit / 2);
    let mut decoder = Decoder {
        plan,
        input,
        out,
        start,
        limit,
        depth: 0,
        map_order: MapOrder::default(),
    };

    let root = &plan.types[id];
    match &root.kind {
        _ if plan.types.is_bare() => decoder
            .input
            .fixed(bytes.len())
            .map(|bytes| decoder.bytes(root, bytes))?,
        // Confluent's consumer prints a top-level union without its branch name.
        Kind::Union(branches) if !plan.is_plain => {
            let position = decoder.input.branch(branches.len())?;
            decoder.value(branches[position])?;
        }
        _ => decoder.value(id)?,
    }

    decoder.input.finish()
}

struct Decoder<'a> {
    plan: &'a CodecPlan,
    input: Input<'a>,
    out: &'a mut Vec<u8>,
    /// The record's start offset in `out`, and its maximum length.
    start: usize,
    limit: usize,
    depth: usize,
    map_order: MapOrder,
}

impl<'a> Decoder<'a> {
    fn value(&mut self, id: Id) -> Result<(), Fault> {
        if self.depth >= AVRO_DEPTH {
            return Err(Fault::too_deep());
        }
        if self.out.len() - self.start > self.limit {
            return Err(Fault::too_large(self.limit));
        }
        let node = &self.plan.types[id];
        self.depth += 1;
        let result = match &node.kind {
            Kind::Record(record) => self.record(id, record),
            Kind::Union(branches) => self.union(id, branches),
            Kind::Array(items) => self.array(*items),
            Kind::Map(values) => self.map(id, *values),
            _ => self.scalar(id, node),
        };
        self.depth -= 1;
        result
    }

    fn scalar(&mut self, id: Id, node: &Node) -> Result<(), Fault> {
        match &node.kind {
            Kind::Boolean => match self.input.boolean()? {
                false => self.out.extend_from_slice(b"false"),
                true => self.out.extend_from_slice(b"true"),
            },
            Kind::Int | Kind::Long => {
                let value = if matches!(node.kind, Kind::Int) {
                    self.input.int()?.into()
                } else {
                    self.input.long()?
                };
                let wrote_logical = self.plan.is_plain
                    && node
                        .logical
                        .is_some_and(|logical| logical.write_number(value, self.out));
                if !wrote_logical {
                    text::integer(self.out, value);
                }
            }
            Kind::Float => {
                let value = self.input.float()?;
                // Java adds `0.0` as a double, which prints more digits and turns -0 into 0.
                if self.plan.is_plain {
                    text::real(self.out, value)
                } else {
                    text::real(self.out, f64::from(value) + 0.0)
                }
            }
            Kind::Double => text::real(self.out, self.input.double()?),
            Kind::String => {
                self.string()?;
            }
            Kind::Bytes => self.input.bytes().map(|bytes| self.bytes(node, bytes))?,
            Kind::Fixed(size) => self
                .input
                .fixed(*size)
                .map(|bytes| self.bytes(node, bytes))?,
            Kind::Enum(_) => {
                let symbols = &self.plan.prepared[id].texts;
                let position = self.input.symbol(symbols.len())?;
                self.out.extend_from_slice(&symbols[position]);
            }
            _ => self.out.extend_from_slice(b"null"),
        }

        Ok(())
    }

    fn record(&mut self, id: Id, record: &Record) -> Result<(), Fault> {
        self.out.push(b'{');
        for ((name, field), key) in record.fields.iter().zip(&self.plan.prepared[id].texts) {
            self.out.extend_from_slice(key);
            self.value(field.id).map_err(|fault| fault.in_field(name))?;
            self.out.push(b',');
        }
        text::close(self.out, b'}');
        Ok(())
    }

    fn union(&mut self, id: Id, branches: &[Id]) -> Result<(), Fault> {
        let position = self.input.branch(branches.len())?;
        let branch = branches[position];
        let start = self.out.len();
        let name = &self.plan.prepared[id].texts[position];
        if matches!(self.plan.types[branch].kind, Kind::Null) {
            return self.value(branch);
        }

        if !self.plan.is_plain {
            self.out.extend_from_slice(name);
        }

        self.value(branch)?;
        if self.plan.is_plain {
            let needs_name = match self.plan.is_for_sql {
                true => branches.iter().any(|&other| {
                    other != branch && !matches!(self.plan.types[other].kind, Kind::Null)
                }),
                false => !self.plan.is_bare && self.needs_name(id, branches, position, start),
            };
            if !needs_name {
                return Ok(());
            }
            self.out.extend_from_slice(name);
            // Whether the name is needed can depend on the printed value, so move it in front
            // afterwards.
            self.out[start..].rotate_right(name.len());
        }

        self.out.push(b'}');
        Ok(())
    }

    /// Returns whether the union value written at `start` is ambiguous without its branch name.
    fn needs_name(&self, id: Id, branches: &[Id], position: usize, start: usize) -> bool {
        let types = &self.plan.types;
        let prepared = self.plan.union(id);
        let printed = &self.out[start..];
        match &types[branches[position]].kind {
            Kind::Boolean | Kind::Array(_) => false,
            // The record could be mistaken for a tagged value, or for another branch.
            Kind::Record(record) => *prepared.needs_name[position].get_or_init(|| {
                let fields = &record.fields;
                (fields.len() == 1
                    && fields
                        .keys()
                        .any(|name| prepared.positions.contains_key(name)))
                    || union::choose_for_object(types, branches, fields.len(), &|key| {
                        fields.contains_key(key)
                    }) != Some(position)
            }),
            Kind::Map(_) => {
                let first_key = printed
                    .split(|&byte| byte == b'"')
                    .nth(1)
                    .and_then(|key| str::from_utf8(key).ok());
                prepared.has_record
                    || first_key.is_some_and(|key| prepared.positions.contains_key(key))
            }
            _ if prepared.has_ambiguous_scalars => {
                let json = str::from_utf8(printed)
                    .ok()
                    .and_then(|printed| syntax::read(printed, syntax::RECORD_DIALECT).ok());
                json.and_then(|json| union::choose_branch(types, branches, &json, Notation::Plain))
                    != Some(position)
            }
            _ => false,
        }
    }

    fn array(&mut self, items: Id) -> Result<(), Fault> {
        self.out.push(b'[');
        let mut index = 0;
        while let count @ 1.. = self.input.block()? {
            for _ in 0..count {
                self.value(items).map_err(|fault| fault.in_item(index))?;
                self.out.push(b',');
                index += 1;
            }
        }
        text::close(self.out, b']');
        Ok(())
    }

    fn map(&mut self, id: Id, values: Id) -> Result<(), Fault> {
        self.out.push(b'{');
        let mark = self.map_order.open();

        while let count @ 1.. = self.input.block()? {
            for _ in 0..count {
                let start = self.out.len();
                let key = self.string()?;
                self.out.push(b':');
                self.value(values).map_err(|fault| fault.in_entry(key))?;
                self.out.push(b',');
                if !self.plan.is_plain {
                    self.map_order.add(
                        key,
                        self.plan.prepared[id].has_java_keys,
                        start..self.out.len(),
                    );
                }
            }
        }

        self.map_order.close(mark, self.out);
        text::close(self.out, b'}');
        Ok(())
    }

    /// Prints a string and returns its bytes.
    fn string(&mut self) -> Result<&'a [u8], Fault> {
        let bytes = self.input.bytes()?;
        if text::is_plain_ascii(bytes) {
            self.out.push(b'"');
            self.out.extend_from_slice(bytes);
            self.out.push(b'"');
        } else {
            let write = if self.plan.is_plain {
                text::string
            } else {
                text::stream_string
            };
            write(self.out, decode_utf8(bytes)?);
        }
        Ok(bytes)
    }

    fn bytes(&mut self, node: &Node, bytes: &[u8]) {
        match self.plan.is_plain
            && node
                .logical
                .is_some_and(|logical| logical.write_bytes(bytes, self.out))
        {
            true => {}
            false if self.plan.marks_bytes => {
                text::string(self.out, &crate::model::to_marked_string(bytes))
            }
            false if self.plan.is_for_sql => ottla_java::json::base64(self.out, bytes),
            false => text::latin1(self.out, bytes),
        }
    }
}
