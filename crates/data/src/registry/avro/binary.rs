//! Converts between Connect's values and Avro's binary encoding.

use bytes::Buf;
use ottla_schema::avro::varint::{read_long, write_long};

use super::ANYTHING_FIELDS;
use super::types::{self, Node, Shape};
use crate::registry::model::{
    Budget, Plan, Registered, aligned, deeper, from_bytes, from_integer, map_of, misfit, to_bytes, to_integer, to_real, union_member,
};
use crate::registry::options::Options;
use crate::{Bytes, ConnectError, Data, Logical, Result, Schema, SchemaRef, Struct, Type, Value};

pub(super) fn plan(schema: &Registered<'_>, options: Options) -> Result<Box<dyn Plan>> {
    let text = schema.parsed.formatted("resolved").map_err(ConnectError::data)?;
    Ok(Box::new(AvroPlan { root: types::read(&text, options)?, options }))
}

struct AvroPlan {
    root: Option<Node>,
    options: Options,
}

/// Returns whether a record is nothing but bytes, which the registry's clients write without their
/// length.
fn is_bare(root: &Node) -> bool {
    matches!(root.shape, Shape::Primitive) && root.schema.ty == Type::Bytes
}

impl Plan for AvroPlan {
    fn schema(&self) -> Option<&SchemaRef> {
        self.root.as_ref().map(|root| &root.schema)
    }

    fn read(&self, bytes: Bytes) -> Result<Data> {
        let mut input = Input { budget: Budget::of_record(bytes.len()), bytes };
        let data = match &self.root {
            Some(root) if is_bare(root) => return Ok(Data::new(root.schema.clone(), from_bytes(input.bytes, &root.schema)?)),
            Some(root) => Data::new(root.schema.clone(), input.value(root)?),
            None => Data::schemaless(input.anything(0)?),
        };
        match input.bytes.len() {
            left @ 1.. if self.options.refuses_leftovers => {
                Err(ConnectError::data(format!("{left} bytes follow the value; another schema may have written it")))
            }
            _ => Ok(data),
        }
    }

    fn write(&self, value: &Value, out: &mut Vec<u8>) -> Result<()> {
        match &self.root {
            Some(root) if is_bare(root) => to_bytes(value, &root.schema).map(|bytes| out.extend_from_slice(&bytes)),
            Some(root) => write(root, value, self.options, out),
            None => write_anything(value, 0, out),
        }
    }
}

struct Input {
    bytes: Bytes,
    budget: Budget,
}

fn damaged() -> ConnectError {
    ConnectError::data("the bytes do not fit the schema")
}

impl Input {
    fn long(&mut self) -> Result<i64> {
        let mut rest = &self.bytes[..];
        let number = read_long(&mut rest).ok_or_else(damaged)?;
        self.bytes.advance(self.bytes.len() - rest.len());
        Ok(number)
    }

    fn size(&mut self) -> Result<usize> {
        self.long()?.try_into().map_err(|_| damaged())
    }

    fn take(&mut self, size: usize) -> Result<Bytes> {
        if size <= self.bytes.len() { Ok(self.bytes.split_to(size)) } else { Err(damaged()) }
    }

    fn primitive(&mut self, schema: &Schema) -> Result<Value> {
        match schema.ty {
            Type::Boolean => Ok(Value::Boolean(self.bytes.try_get_u8().map_err(|_| damaged())? != 0)),
            Type::Float32 => self.bytes.try_get_f32_le().map(Value::Float32).map_err(|_| damaged()),
            Type::Float64 => self.bytes.try_get_f64_le().map(Value::Float64).map_err(|_| damaged()),
            Type::String => {
                let bytes = self.size().and_then(|size| self.take(size))?;
                str::from_utf8(&bytes).map(Value::from).map_err(|_| ConnectError::data("a string is not UTF-8"))
            }
            Type::Bytes => from_bytes(self.size().and_then(|size| self.take(size))?, schema),
            _ => from_integer(self.long()?, schema),
        }
    }

    fn blocks<T>(&mut self, mut item: impl FnMut(&mut Input) -> Result<T>) -> Result<Vec<T>> {
        let mut items = Vec::new();
        loop {
            let count = self.long()?;
            match count {
                0 => return Ok(items),
                // The block's size follows a negative count.
                ..0 => drop(self.long()?),
                _ => {}
            }
            for _ in 0..count.unsigned_abs() {
                items.push(item(self)?);
            }
        }
    }

    fn value(&mut self, node: &Node) -> Result<Value> {
        self.budget.spend(1)?;
        match &node.shape {
            Shape::Primitive | Shape::FineTime => self.primitive(&node.schema),
            Shape::Fixed(size) => from_bytes(self.take(*size)?, &node.schema),
            Shape::Enum(symbols) => {
                let symbol = symbols.get(self.size()?).ok_or_else(damaged)?;
                self.budget.spend(symbol.len() / 64).map(|()| symbol.as_str().into())
            }
            Shape::Array(items) => self.blocks(|input| input.value(items)).map(Value::Array),
            Shape::Map(values) => {
                let key = Schema::new(Type::String);
                self.blocks(|input| Ok((input.primitive(&key)?, input.value(values)?))).map(map_of)
            }
            Shape::Entries(entry) => self.blocks(|input| Ok((input.value(&entry[0])?, input.value(&entry[1])?))).map(map_of),
            Shape::Record(fields) => {
                let mut values = Vec::with_capacity(fields.len());
                for (name, (field, _)) in fields {
                    values.push(self.value(field).map_err(|error| error.context(name))?);
                }
                Ok(Struct::new(node.schema.clone(), values).into())
            }
            Shape::Nullable(branches) => {
                branches.get(self.size()?).ok_or_else(damaged)?.as_ref().map_or(Ok(Value::Null), |it| self.value(it))
            }
            Shape::Union(branches) => {
                let index = self.size()?;
                let Some(branch) = branches.get(index).ok_or_else(damaged)? else { return Ok(Value::Null) };
                self.budget.spend(branches.len())?;
                let mut values = vec![Value::Null; branches[..index].iter().flatten().count()];
                values.push(self.value(branch)?);
                Ok(Struct::new(node.schema.clone(), values).into())
            }
        }
    }

    fn anything(&mut self, depth: usize) -> Result<Value> {
        let (depth, mut found) = (deeper(depth)?, Value::Null);
        for field in ANYTHING_FIELDS {
            if self.long()? == 0 {
                continue;
            }
            found = match field {
                "array" => Value::Array(self.blocks(|input| input.anything(depth))?),
                "map" => map_of(self.blocks(|input| Ok((input.anything(depth)?, input.anything(depth)?)))?),
                "boolean" => self.primitive(&Schema::new(Type::Boolean))?,
                "bytes" => self.primitive(&Schema::new(Type::Bytes))?,
                "double" => self.primitive(&Schema::new(Type::Float64))?,
                "float" => self.primitive(&Schema::new(Type::Float32))?,
                "int" => self.primitive(&Schema::new(Type::Int32))?,
                "long" => self.primitive(&Schema::new(Type::Int64))?,
                _ => self.primitive(&Schema::new(Type::String))?,
            };
        }
        Ok(found)
    }
}

fn write_sized(bytes: &[u8], out: &mut Vec<u8>) {
    write_long(bytes.len() as i64, out);
    out.extend_from_slice(bytes);
}

fn write_block<T>(items: &[T], out: &mut Vec<u8>, mut write: impl FnMut(&T, &mut Vec<u8>) -> Result<()>) -> Result<()> {
    if !items.is_empty() {
        write_long(items.len() as i64, out);
        items.iter().try_for_each(|item| write(item, out))?;
    }
    out.push(0);
    Ok(())
}

fn write_primitive(schema: &Schema, value: &Value, out: &mut Vec<u8>) -> Result<()> {
    match (&schema.ty, value) {
        (Type::Boolean, Value::Boolean(value)) => out.push((*value).into()),
        (Type::String, Value::String(text)) => write_sized(text.as_bytes(), out),
        (Type::Boolean | Type::String, _) => return Err(misfit(value, schema)),
        (Type::Float32, _) => out.extend((to_real(value, schema)? as f32).to_le_bytes()),
        (Type::Float64, _) => out.extend(to_real(value, schema)?.to_le_bytes()),
        (Type::Bytes, _) => write_sized(&to_bytes(value, schema)?, out),
        _ => write_long(to_integer(value, schema)?, out),
    }
    Ok(())
}

pub(super) fn write(node: &Node, value: &Value, options: Options, out: &mut Vec<u8>) -> Result<()> {
    let unfit = || misfit(value, &node.schema);
    match (&node.shape, value) {
        (Shape::FineTime, Value::Date(_) | Value::Time(_) | Value::Timestamp(_)) => {
            Err(ConnectError::data("the registered type has a finer unit than this time; convert the time to an integer of that unit"))
        }
        (Shape::Primitive | Shape::FineTime, _) => write_primitive(&node.schema, value, out),
        (Shape::Fixed(size), _) => {
            let bytes = to_bytes(value, &node.schema)?;
            let padding =
                size.checked_sub(bytes.len()).filter(|it| *it == 0 || (*it < 1024 && node.schema.logical() == Some(Logical::Decimal)));
            out.resize(out.len() + padding.ok_or_else(unfit)?, if bytes.first() >= Some(&0x80) { 0xff } else { 0 });
            out.extend_from_slice(&bytes);
            Ok(())
        }
        (Shape::Enum(symbols), Value::String(text)) => {
            symbols.iter().position(|symbol| symbol == text).map(|index| write_long(index as i64, out)).ok_or_else(unfit)
        }
        (Shape::Array(items), Value::Array(values)) => write_block(values, out, |value, out| write(items, value, options, out)),
        (Shape::Map(values), Value::Map(entries)) => write_block(entries, out, |(key, value), out| {
            write_sized(key.as_str().ok_or_else(unfit)?.as_bytes(), out);
            write(values, value, options, out)
        }),
        (Shape::Entries(entry), Value::Map(entries)) => write_block(entries, out, |(key, value), out| {
            write(&entry[0], key, options, out).and_then(|()| write(&entry[1], value, options, out))
        }),
        (Shape::Record(fields), _) => {
            for ((name, (field, default)), member) in fields.iter().zip(aligned(value, &node.schema, fields, options)?) {
                write(field, member.or(default.as_ref()).unwrap_or(&Value::Null), options, out).map_err(|error| error.context(name))?;
            }
            Ok(())
        }
        (Shape::Nullable(branches) | Shape::Union(branches), _) => write_branch(node, branches, value, options, out),
        _ => Err(unfit()),
    }
}

/// Writes the branch that a union's struct has by name or by place, or else the first one that can
/// hold the value.
fn write_branch(node: &Node, branches: &[Option<Node>], value: &Value, options: Options, out: &mut Vec<u8>) -> Result<()> {
    let member = union_member(value).filter(|_| matches!(node.shape, Shape::Union(_)));
    let field = member.and_then(|(name, _)| match value {
        Value::Struct(own) if own.schema().fields().len() == node.schema.fields().len() => {
            node.schema.index_of(name).or_else(|| own.schema().index_of(name))
        }
        _ => node.schema.index_of(name),
    });
    let type_name = match (member, value) {
        (Some((name, _)), Value::Struct(own)) => own.schema().index_of(name).and_then(|at| own.schema().fields()[at].schema.name.as_ref()),
        _ => None,
    };
    let value = member.map_or(value, |(_, value)| value);
    let mut typed = branches.iter().enumerate().filter_map(|(index, branch)| Some((index, branch.as_ref()?)));
    if value.is_null() {
        let index = branches.iter().position(Option::is_none).ok_or_else(|| misfit(value, &node.schema))?;
        write_long(index as i64, out);
        return Ok(());
    }
    // A member's name may lack its namespace, so `U` can be `a.U` in one union and `b.U` in another.
    let has_type_name = |(_, branch): &(usize, &Node)| type_name.is_some() && branch.schema.name.as_ref() == type_name;
    let by_field = field.and_then(|field| typed.clone().nth(field));
    let named = by_field.filter(has_type_name).or_else(|| typed.clone().find(has_type_name)).or(by_field);
    let same_name = |(_, branch): &(usize, &Node)| matches!(value, Value::Struct(own) if own.schema().name == branch.schema.name);
    let (start, mut failure) = (out.len(), None);
    let chosen = named.or_else(|| typed.clone().find(same_name));
    for (index, branch) in chosen.into_iter().chain(typed.by_ref().filter(|_| chosen.is_none())) {
        write_long(index as i64, out);
        match write(branch, value, options, out) {
            Ok(()) => return Ok(()),
            Err(error) => failure = failure.or(Some(error)),
        }
        out.truncate(start);
    }
    Err(failure.unwrap_or_else(|| misfit(value, &node.schema)))
}

pub(super) fn write_anything(value: &Value, depth: usize, out: &mut Vec<u8>) -> Result<()> {
    let depth = deeper(depth)?;
    let (own, ty) = match value {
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
        _ => return Err(ConnectError::data("a struct, a decimal or a time needs a schema")),
    };
    for field in ANYTHING_FIELDS {
        write_long((field == own).into(), out);
        match value {
            _ if field != own => {}
            Value::Array(items) => write_block(items, out, |item, out| write_anything(item, depth, out))?,
            Value::Map(entries) => {
                write_block(entries, out, |(key, value), out| {
                    write_anything(key, depth, out).and_then(|()| write_anything(value, depth, out))
                })?;
            }
            _ => write_primitive(&Schema::new(ty.clone()), value, out)?,
        }
    }
    Ok(())
}
