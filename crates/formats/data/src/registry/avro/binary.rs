//! Converts between Connect's values and Avro's binary encoding.

use ottla_schema::avro::Fault;
use ottla_schema::avro::binary::{Input, end_block, write_bytes, write_long};
use ottla_schema::limits;

use super::SCHEMALESS_FIELDS;
use super::node::{Node, NodeKind};
use crate::registry::model::{
    align_fields, from_bytes, from_integer, increment_depth, map_from_entries, to_bytes, to_double,
    to_integer, type_mismatch, union_member,
};
use crate::registry::options::Options;
use crate::{Bytes, ConnectError, Logical, Result, Schema, Struct, Type, Value};

pub(super) struct Reader<'a> {
    /// The record's buffer. Byte values are zero-copy slices of it.
    record: &'a Bytes,
    pub(super) input: Input<'a>,
}

fn to_connect_error(fault: Fault) -> ConnectError {
    ConnectError::data(fault)
}

impl<'a> Reader<'a> {
    pub(super) fn new(record: &'a Bytes) -> Reader<'a> {
        Reader {
            record,
            input: Input::new(record, limits::max_avro_values(record.len())),
        }
    }

    fn read_primitive(&mut self, schema: &Schema) -> Result<Value> {
        match schema.ty {
            Type::Boolean => self
                .input
                .boolean()
                .map(Value::Boolean)
                .map_err(to_connect_error),
            Type::Float32 => self
                .input
                .float()
                .map(Value::Float32)
                .map_err(to_connect_error),
            Type::Float64 => self
                .input
                .double()
                .map(Value::Float64)
                .map_err(to_connect_error),
            Type::String => self
                .input
                .string()
                .map(Value::from)
                .map_err(to_connect_error),
            Type::Bytes => from_bytes(
                self.record
                    .slice_ref(self.input.bytes().map_err(to_connect_error)?),
                schema,
            ),
            _ => from_integer(self.input.long().map_err(to_connect_error)?, schema),
        }
    }

    fn blocks<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = Vec::new();
        while let count @ 1.. = self.input.block().map_err(to_connect_error)? {
            for _ in 0..count {
                items.push(item(self)?);
            }
        }
        Ok(items)
    }

    pub(super) fn value(&mut self, node: &Node) -> Result<Value> {
        match &node.shape {
            NodeKind::Primitive | NodeKind::FineTime => self.read_primitive(&node.schema),
            NodeKind::Fixed(size) => from_bytes(
                self.record
                    .slice_ref(self.input.fixed(*size).map_err(to_connect_error)?),
                &node.schema,
            ),
            NodeKind::Enum(symbols) => {
                let symbol =
                    &symbols[self.input.symbol(symbols.len()).map_err(to_connect_error)?];
                self.input
                    .spend(symbol.len() / 64)
                    .map(|()| symbol.as_str().into())
                    .map_err(to_connect_error)
            }
            NodeKind::Array(items) => self.blocks(|reader| reader.value(items)).map(Value::Array),
            NodeKind::Map(values) => {
                let key = Schema::new(Type::String);
                self.blocks(|reader| Ok((reader.read_primitive(&key)?, reader.value(values)?)))
                    .map(map_from_entries)
            }
            NodeKind::Entries(entry) => self
                .blocks(|reader| Ok((reader.value(&entry[0])?, reader.value(&entry[1])?)))
                .map(map_from_entries),
            NodeKind::Record(fields) => {
                self.input.spend(fields.len()).map_err(to_connect_error)?;
                let mut values = Vec::with_capacity(fields.len());
                for (name, (field, _)) in fields {
                    values.push(self.value(field).map_err(|error| error.context(name))?);
                }
                Ok(Struct::new(node.schema.clone(), values).into())
            }
            NodeKind::Nullable(branches) => branches[self
                .input
                .branch(branches.len())
                .map_err(to_connect_error)?]
            .as_ref()
            .map_or(Ok(Value::Null), |branch| self.value(branch)),
            NodeKind::Union(branches) => {
                let index = self
                    .input
                    .branch(branches.len())
                    .map_err(to_connect_error)?;
                let Some(branch) = &branches[index] else {
                    return Ok(Value::Null);
                };
                self.input.spend(branches.len()).map_err(to_connect_error)?;
                // The struct has one field per non-null branch. Those before this branch are null.
                let mut values = vec![Value::Null; branches[..index].iter().flatten().count()];
                values.push(self.value(branch)?);
                Ok(Struct::new(node.schema.clone(), values).into())
            }
        }
    }

    /// Reads an `Anything` record, which has a nullable field for each type. The value is the field
    /// that is set, or null.
    pub(super) fn read_schemaless(&mut self, depth: usize) -> Result<Value> {
        let depth = increment_depth(depth)?;
        let mut found = Value::Null;
        for field in SCHEMALESS_FIELDS {
            if self.input.branch(2).map_err(to_connect_error)? == 0 {
                continue;
            }

            found = match field {
                "array" => Value::Array(self.blocks(|reader| reader.read_schemaless(depth))?),
                "map" => map_from_entries(self.blocks(|reader| {
                    Ok((
                        reader.read_schemaless(depth)?,
                        reader.read_schemaless(depth)?,
                    ))
                })?),
                "boolean" => self.read_primitive(&Schema::new(Type::Boolean))?,
                "bytes" => self.read_primitive(&Schema::new(Type::Bytes))?,
                "double" => self.read_primitive(&Schema::new(Type::Float64))?,
                "float" => self.read_primitive(&Schema::new(Type::Float32))?,
                "int" => self.read_primitive(&Schema::new(Type::Int32))?,
                "long" => self.read_primitive(&Schema::new(Type::Int64))?,
                _ => self.read_primitive(&Schema::new(Type::String))?,
            };
        }

        Ok(found)
    }
}

fn write_block<T>(
    items: &[T],
    out: &mut Vec<u8>,
    mut write: impl FnMut(&T, &mut Vec<u8>) -> Result<()>,
) -> Result<()> {
    write_long(out, items.len() as i64);
    items.iter().try_for_each(|item| write(item, out))?;
    end_block(out, items.len());
    Ok(())
}

fn write_primitive(schema: &Schema, value: &Value, out: &mut Vec<u8>) -> Result<()> {
    match (&schema.ty, value) {
        (Type::Boolean, Value::Boolean(value)) => out.push((*value).into()),
        (Type::String, Value::String(text)) => write_bytes(out, text.as_bytes()),
        (Type::Boolean | Type::String, _) => return Err(type_mismatch(value, schema)),
        (Type::Float32, _) => out.extend((to_double(value, schema)? as f32).to_le_bytes()),
        (Type::Float64, _) => out.extend(to_double(value, schema)?.to_le_bytes()),
        (Type::Bytes, _) => write_bytes(out, &to_bytes(value, schema)?),
        _ => write_long(out, to_integer(value, schema)?),
    }
    Ok(())
}

pub(super) fn write(node: &Node, value: &Value, options: Options, out: &mut Vec<u8>) -> Result<()> {
    let unfit = || type_mismatch(value, &node.schema);
    match (&node.shape, value) {
        (NodeKind::FineTime, Value::Date(_) | Value::Time(_) | Value::Timestamp(_)) => {
            Err(ConnectError::data(
                "the registered type has a finer unit than this time; convert the time to an \
                 integer of that unit",
            ))
        }
        (NodeKind::Primitive | NodeKind::FineTime, _) => write_primitive(&node.schema, value, out),
        (NodeKind::Fixed(size), _) => {
            let bytes = to_bytes(value, &node.schema)?;
            // Only a decimal may be shorter than the fixed size. It is sign-extended.
            let padding = size.checked_sub(bytes.len()).filter(|padding| {
                *padding == 0
                    || (*padding < 1024 && node.schema.logical() == Some(Logical::Decimal))
            });
            out.resize(
                out.len() + padding.ok_or_else(unfit)?,
                if bytes.first() >= Some(&0x80) {
                    0xff
                } else {
                    0
                },
            );

            out.extend_from_slice(&bytes);
            Ok(())
        }
        (NodeKind::Enum(symbols), Value::String(text)) => symbols
            .iter()
            .position(|symbol| symbol == text)
            .map(|index| write_long(out, index as i64))
            .ok_or_else(unfit),
        (NodeKind::Array(items), Value::Array(values)) => {
            write_block(values, out, |value, out| write(items, value, options, out))
        }
        (NodeKind::Map(values), Value::Map(entries)) => {
            write_block(entries, out, |(key, value), out| {
                write_bytes(out, key.as_str().ok_or_else(unfit)?.as_bytes());
                write(values, value, options, out)
            })
        }
        (NodeKind::Entries(entry), Value::Map(entries)) => {
            write_block(entries, out, |(key, value), out| {
                write(&entry[0], key, options, out)
                    .and_then(|()| write(&entry[1], value, options, out))
            })
        }
        (NodeKind::Record(fields), _) => {
            for ((name, (field, default)), member) in
                fields
                    .iter()
                    .zip(align_fields(value, &node.schema, fields, options)?)
            {
                write(
                    field,
                    member.or(default.as_ref()).unwrap_or(&Value::Null),
                    options,
                    out,
                )
                .map_err(|error| error.context(name))?;
            }

            Ok(())
        }
        (NodeKind::Nullable(branches) | NodeKind::Union(branches), _) => {
            write_branch(node, branches, value, options, out)
        }
        _ => Err(unfit()),
    }
}

/// Writes a union, selecting the branch by name or index, or else the first matching branch.
fn write_branch(
    node: &Node,
    branches: &[Option<Node>],
    value: &Value,
    options: Options,
    out: &mut Vec<u8>,
) -> Result<()> {
    let member = union_member(value).filter(|_| matches!(node.shape, NodeKind::Union(_)));
    let field = member.and_then(|(name, _)| match value {
        Value::Struct(own) if own.schema().fields().len() == node.schema.fields().len() => node
            .schema
            .index_of(name)
            .or_else(|| own.schema().index_of(name)),
        _ => node.schema.index_of(name),
    });

    let type_name = match (member, value) {
        (Some((name, _)), Value::Struct(own)) => own
            .schema()
            .index_of(name)
            .and_then(|at| own.schema().fields()[at].schema.name.as_ref()),
        _ => None,
    };

    let value = member.map_or(value, |(_, value)| value);
    let mut typed = branches
        .iter()
        .enumerate()
        .filter_map(|(index, branch)| Some((index, branch.as_ref()?)));

    if value.is_null() {
        let index = branches
            .iter()
            .position(Option::is_none)
            .ok_or_else(|| type_mismatch(value, &node.schema))?;
        write_long(out, index as i64);
        return Ok(());
    }

    // A member's name may lack its namespace, so `U` can be `a.U` in one union and `b.U` in
    // another.
    let has_type_name = |(_, branch): &(usize, &Node)| {
        type_name.is_some() && branch.schema.name.as_ref() == type_name
    };
    let by_field = field.and_then(|field| typed.clone().nth(field));
    let named = by_field
        .filter(has_type_name)
        .or_else(|| typed.clone().find(has_type_name))
        .or(by_field);
    let same_name = |(_, branch): &(usize, &Node)| match value {
        Value::Struct(own) => own.schema().name == branch.schema.name,
        _ => false,
    };
    let start = out.len();
    let mut first_error = None;
    let chosen = named.or_else(|| typed.clone().find(same_name));

    // Try only the chosen branch if there is one, and otherwise each in turn.
    for (index, branch) in chosen
        .into_iter()
        .chain(typed.by_ref().filter(|_| chosen.is_none()))
    {
        write_long(out, index as i64);
        match write(branch, value, options, out) {
            Ok(()) => return Ok(()),
            Err(error) => first_error = first_error.or(Some(error)),
        }
        out.truncate(start);
    }

    Err(first_error.unwrap_or_else(|| type_mismatch(value, &node.schema)))
}

/// Writes an `Anything` record, in which only the field for the value's type is not null.
pub(super) fn write_schemaless(value: &Value, depth: usize, out: &mut Vec<u8>) -> Result<()> {
    let depth = increment_depth(depth)?;
    // `ty` is unused for null, arrays and maps.
    let (set_field, ty) = match value {
        Value::Null => ("", Type::Bytes),
        Value::Boolean(_) => ("boolean", Type::Boolean),
        Value::Int8(_) | Value::Int16(_) | Value::Int32(_) => ("int", Type::Int32),
        Value::Int64(_) => ("long", Type::Int64),
        Value::Float32(_) => ("float", Type::Float32),
        Value::Float64(_) => ("double", Type::Float64),
        Value::String(_) => ("string", Type::String),
        Value::Bytes(_) => ("bytes", Type::Bytes),
        Value::Array(_) => ("array", Type::Bytes),
        Value::Map(_) => ("map", Type::Bytes),
        _ => {
            return Err(ConnectError::data(
                "a struct, a decimal or a time needs a schema",
            ));
        }
    };

    for field in SCHEMALESS_FIELDS {
        write_long(out, (field == set_field).into());
        match value {
            _ if field != set_field => {}
            Value::Array(items) => {
                write_block(items, out, |item, out| write_schemaless(item, depth, out))?
            }
            Value::Map(entries) => {
                write_block(entries, out, |(key, value), out| {
                    write_schemaless(key, depth, out)
                        .and_then(|()| write_schemaless(value, depth, out))
                })?;
            }
            _ => write_primitive(&Schema::new(ty.clone()), value, out)?,
        }
    }

    Ok(())
}
