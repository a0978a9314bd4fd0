//! Converts between Connect's values and Protobuf's binary encoding.

use jiff::ToSpan;
use jiff::civil::{Date, date};
use ottla_schema::protobuf::outline::outline;
use ottla_schema::protobuf::wire;
use prost::encoding::WireType;

use super::types::{self, Count, Member, Message, Node, Shape, Slot};
use crate::registry::model::{Budget, Plan, Registered, aligned, from_bytes, from_integer, map_of, misfit, to_bytes, to_integer, to_real};
use crate::registry::options::Options;
use crate::{Bytes, ConnectError, Data, Logical, Result, Schema, SchemaRef, Struct, Value};

const EPOCH: Date = date(1970, 1, 1);

pub(super) fn plan(schema: &Registered<'_>, options: Options) -> Result<Box<dyn Plan>> {
    let message = outline(schema.parsed, schema.path).map_err(ConnectError::data)?;
    Ok(Box::new(ProtobufPlan { root: types::root(message, options)?, options }))
}

struct ProtobufPlan {
    root: Node,
    options: Options,
}

impl Plan for ProtobufPlan {
    fn schema(&self) -> Option<&SchemaRef> {
        Some(&self.root.schema)
    }

    fn read(&self, bytes: Bytes) -> Result<Data> {
        let mut budget = Budget::of_record(bytes.len());
        Ok(Data::new(self.root.schema.clone(), read(&self.root, &[Raw::Sized(bytes)], &mut budget)?))
    }

    fn write(&self, value: &Value, out: &mut Vec<u8>) -> Result<()> {
        if let Raw::Sized(bytes) = raw(&self.root, value, self.options)? {
            out.extend_from_slice(&bytes);
        }
        Ok(())
    }
}

type Raw = wire::Raw<Bytes>;

fn damaged() -> ConnectError {
    ConnectError::data("the bytes do not fit the schema")
}

/// Visits the fields of a message. One that occurs several times is the sum of its parts.
fn each_field(parts: &[Raw], mut visit: impl FnMut(u32, Raw) -> Result<()>) -> Result<()> {
    for part in parts {
        let mut bytes = part.message().ok_or_else(damaged)?.clone();
        while !bytes.is_empty() {
            let (number, raw) = Raw::read_field(&mut bytes).map_err(|_| damaged())?;
            visit(number, raw)?;
        }
    }
    Ok(())
}

/// Returns the fields 1 to 4 of a well-known message.
fn first_fields(parts: &[Raw]) -> Result<[Option<Raw>; 4]> {
    let mut fields = [None, None, None, None];
    each_field(parts, |number, raw| {
        if let Some(field) = fields.get_mut(number as usize - 1) {
            *field = Some(raw);
        }
        Ok(())
    })?;
    Ok(fields)
}

fn read_scalar(scalar: &str, schema: &Schema, raw: &Raw) -> Result<Value> {
    let number = match (scalar, raw) {
        ("bool", Raw::Varint(number)) => return Ok(Value::Boolean(*number != 0)),
        ("float", Raw::Four(bits)) => return Ok(Value::Float32(f32::from_bits(*bits))),
        ("double", Raw::Eight(bits)) => return Ok(Value::Float64(f64::from_bits(*bits))),
        ("bytes", Raw::Sized(bytes)) => return Ok(Value::Bytes(bytes.clone())),
        ("string", Raw::Sized(bytes)) => {
            return str::from_utf8(bytes).map(Value::from).map_err(|_| ConnectError::data("a string is not UTF-8"));
        }
        ("int32", Raw::Varint(number)) => (*number as i32).into(),
        ("uint32", Raw::Varint(number)) => (*number as u32).into(),
        ("sint32" | "sint64", Raw::Varint(number)) => (number >> 1) as i64 ^ -((number & 1) as i64),
        ("int64" | "uint64", Raw::Varint(number)) | ("fixed64" | "sfixed64", Raw::Eight(number)) => *number as i64,
        ("fixed32", Raw::Four(number)) => (*number).into(),
        ("sfixed32", Raw::Four(number)) => (*number as i32).into(),
        _ => return Err(damaged()),
    };
    from_integer(number, schema)
}

fn read_logical(schema: &Schema, fields: [Option<Raw>; 4]) -> Result<Value> {
    let long = |index: usize| if let Some(Raw::Varint(number)) = fields[index] { number as i64 } else { 0 };
    let int = |index: usize| i64::from(long(index) as i32);
    let number = match schema.logical() {
        Some(Logical::Decimal) => {
            let unscaled = if let Some(Raw::Sized(bytes)) = &fields[0] { bytes.clone() } else { Bytes::from_static(&[0]) };
            return from_bytes(unscaled, &Schema::decimal(long(2) as i32));
        }
        Some(Logical::Date) => {
            let day = || Date::new(int(0).try_into().ok()?, int(1).try_into().ok()?, int(2).try_into().ok()?).ok();
            day().map(|day| (day - EPOCH).get_days().into())
        }
        Some(Logical::Time) => Some(((int(0) * 60 + int(1)) * 60 + int(2)) * 1000 + int(3) / 1_000_000),
        _ => long(0).checked_mul(1000).and_then(|ms| ms.checked_add(int(1) / 1_000_000)),
    };
    from_integer(number.ok_or_else(|| ConnectError::data("the date or time does not exist"))?, schema)
}

/// Returns the value of a field that occurs at least once.
fn read(node: &Node, parts: &[Raw], budget: &mut Budget) -> Result<Value> {
    budget.spend(1)?;
    match (&node.shape, parts.last().ok_or_else(damaged)?) {
        (Shape::Scalar(scalar), last) => read_scalar(scalar, &node.schema, last),
        (Shape::Enum(constants), Raw::Varint(number)) => {
            let known = constants.iter().find(|constant| constant.1 == *number as i32).map(|constant| constant.0.clone());
            let name = known.unwrap_or_else(|| format!("{}{}", unknown_prefix(&node.schema), *number as i32));
            budget.spend(name.len() / 64).map(|()| name.into())
        }
        (Shape::Enum(_), _) => Err(damaged()),
        (Shape::Wrapper(scalar), _) => match &first_fields(parts)?[0] {
            Some(raw) => read_scalar(scalar, &node.schema, raw),
            None => types::zero(&node.schema, &node.shape),
        },
        (Shape::Logical, _) => read_logical(&node.schema, first_fields(parts)?),
        (Shape::Message(message), _) => Ok(Struct::new(node.schema.clone(), read_message(node, message, parts, budget)?).into()),
    }
}

/// Returns how Java begins the name of a constant that the schema lacks.
fn unknown_prefix(schema: &Schema) -> String {
    format!("UNKNOWN_ENUM_VALUE_{}_", schema.parameters.get(super::ENUM).map_or("", String::as_str))
}

fn read_message(node: &Node, message: &Message, parts: &[Raw], budget: &mut Budget) -> Result<Vec<Value>> {
    budget.spend(message.members.len())?;
    // For each slot, the member that was last set, and its occurrences.
    let mut found = vec![(usize::MAX, Vec::new()); message.slots.len()];
    each_field(parts, |number, raw| {
        if let Some(&index) = message.numbers.get(&number) {
            let slot = &mut found[message.members[index].slot];
            if slot.0 != index {
                *slot = (index, Vec::new());
            }
            slot.1.push(raw);
        }
        Ok(())
    })?;
    let mut values = Vec::with_capacity(found.len());
    for ((field, slot), (last, raws)) in node.schema.fields().iter().zip(message.slots.values()).zip(found) {
        let value = match slot {
            Slot::Member(index) => read_member(&message.members[*index], &raws, budget),
            Slot::Oneof(_) if raws.is_empty() => Ok(Value::Null),
            Slot::Oneof(indexes) => {
                let own =
                    indexes.values().map(|index| read_member(&message.members[*index], if *index == last { &raws } else { &[] }, budget));
                own.collect::<Result<_>>().map(|own| Struct::new(field.schema.clone(), own).into())
            }
        };
        values.push(value.map_err(|error| error.context(&field.name))?);
    }
    Ok(values)
}

fn read_member(member: &Member, raws: &[Raw], budget: &mut Budget) -> Result<Value> {
    let node = &member.node;
    match &member.count {
        Count::One { absent, .. } if raws.is_empty() => Ok(absent.clone()),
        Count::One { .. } => read(node, raws, budget),
        Count::Many { .. } => {
            let packed_as = match node.shape {
                Shape::Scalar("float" | "fixed32" | "sfixed32") => Some(WireType::ThirtyTwoBit),
                Shape::Scalar("double" | "fixed64" | "sfixed64") => Some(WireType::SixtyFourBit),
                Shape::Scalar("string" | "bytes") | Shape::Wrapper(_) | Shape::Logical | Shape::Message(_) => None,
                Shape::Scalar(_) | Shape::Enum(_) => Some(WireType::Varint),
            };
            let mut items = Vec::new();
            for raw in raws {
                match (raw.clone(), packed_as) {
                    (Raw::Sized(mut bytes), Some(wire_type)) => {
                        while !bytes.is_empty() {
                            items.push(read(node, &[Raw::read(wire_type, &mut bytes).map_err(|_| damaged())?], budget)?);
                        }
                    }
                    (raw, _) => items.push(read(node, &[raw], budget)?),
                }
            }
            Ok(Value::Array(items))
        }
        Count::Map => {
            let entry = |raw: &Raw| match read(node, std::slice::from_ref(raw), budget)? {
                Value::Struct(entry) => <[Value; 2]>::try_from(entry.into_values()).map(|[key, value]| (key, value)).map_err(|_| damaged()),
                _ => Err(damaged()),
            };
            raws.iter().map(entry).collect::<Result<_>>().map(map_of)
        }
    }
}

fn raw_scalar(scalar: &str, schema: &Schema, value: &Value) -> Result<Raw> {
    let number = match (scalar, value) {
        ("bool", Value::Boolean(value)) => return Ok(Raw::Varint((*value).into())),
        ("string", Value::String(text)) => return Ok(Raw::Sized(Bytes::copy_from_slice(text.as_bytes()))),
        ("bool" | "string", _) => return Err(misfit(value, schema)),
        ("bytes", _) => return Ok(Raw::Sized(to_bytes(value, schema)?.into_owned().into())),
        ("float", _) => return Ok(Raw::Four((to_real(value, schema)? as f32).to_bits())),
        ("double", _) => return Ok(Raw::Eight(to_real(value, schema)?.to_bits())),
        _ => to_integer(value, schema)?,
    };
    Ok(match scalar {
        "uint32" | "fixed32" if u32::try_from(number).is_err() => return Err(misfit(value, schema)),
        "sint32" | "sint64" => Raw::Varint(((number << 1) ^ (number >> 63)) as u64),
        "fixed32" | "sfixed32" => Raw::Four(number as u32),
        "fixed64" | "sfixed64" => Raw::Eight(number as u64),
        _ => Raw::Varint(number as u64),
    })
}

/// Returns a well-known message with these fields, which are numbered from 1.
fn well_known(fields: &[Raw]) -> Raw {
    let mut out = Vec::new();
    (1..).zip(fields).filter(|(_, raw)| !raw.is_zero()).for_each(|(number, raw)| raw.write_field(number, &mut out));
    Raw::Sized(out.into())
}

fn raw_logical(schema: &Schema, value: &Value) -> Result<Raw> {
    let numbers = |numbers: &[i64]| well_known(&numbers.iter().map(|number| Raw::Varint(*number as u64)).collect::<Vec<_>>());
    Ok(match (schema.logical(), value) {
        (Some(Logical::Decimal), Value::Decimal(number)) => {
            let (unscaled, scale) = number.as_bigint_and_scale();
            well_known(&[Raw::Sized(unscaled.to_signed_bytes_be().into()), Raw::Varint(number.digits()), Raw::Varint(scale as u64)])
        }
        (Some(Logical::Date), _) => {
            let days = Some(to_integer(value, schema)?).filter(|days| days.abs() < 7_000_000);
            let day = days.and_then(|days| EPOCH.checked_add(days.days()).ok()).ok_or_else(|| misfit(value, schema))?;
            numbers(&[day.year().into(), day.month().into(), day.day().into()])
        }
        (Some(Logical::Time), _) => {
            let ms = to_integer(value, schema)?;
            numbers(&[ms / 3_600_000, ms / 60_000 % 60, ms / 1000 % 60, ms % 1000 * 1_000_000])
        }
        (Some(Logical::Timestamp), _) => {
            let ms = to_integer(value, schema)?;
            numbers(&[ms.div_euclid(1000), ms.rem_euclid(1000) * 1_000_000])
        }
        _ => return Err(misfit(value, schema)),
    })
}

fn raw(node: &Node, value: &Value, options: Options) -> Result<Raw> {
    let schema = &node.schema;
    match &node.shape {
        Shape::Scalar(scalar) => raw_scalar(scalar, schema, value),
        Shape::Enum(constants) => {
            let known = constants.iter().find(|constant| Some(constant.0.as_str()) == value.as_str()).map(|constant| constant.1);
            let number = known.or_else(|| value.as_str()?.strip_prefix(&unknown_prefix(schema))?.parse().ok());
            number.map(|number| Raw::Varint(i64::from(number) as u64)).ok_or_else(|| misfit(value, schema))
        }
        Shape::Wrapper(scalar) => Ok(well_known(&[raw_scalar(scalar, schema, value)?])),
        Shape::Logical => raw_logical(schema, value),
        Shape::Message(message) => {
            let mut set = Vec::new();
            for ((name, slot), own) in message.slots.iter().zip(aligned(value, schema, &message.slots, options)?) {
                match (slot, own.filter(|own| !own.is_null())) {
                    (Slot::Member(index), None) if message.members[*index].is_required => {
                        return Err(ConnectError::data(format!("the required field {name} has no value")));
                    }
                    (_, None) => {}
                    (Slot::Member(index), Some(own)) => set.push((name, &message.members[*index], own)),
                    (Slot::Oneof(indexes), Some(own)) => {
                        let members = indexes.iter().zip(aligned(own, schema, indexes, options)?);
                        set.extend(
                            members
                                .filter_map(|((name, index), own)| Some((name, &message.members[*index], own.filter(|it| !it.is_null())?))),
                        );
                    }
                }
            }
            raw_message(set, options)
        }
    }
}

/// Writes fields in the order of their numbers, as Java does, so that equal keys have equal bytes.
fn raw_message(mut set: Vec<(&String, &Member, &Value)>, options: Options) -> Result<Raw> {
    let mut out = Vec::new();
    set.sort_by_key(|(_, member, _)| member.number);
    for (name, member, value) in set {
        write_member(member, value, options, &mut out).map_err(|error| error.context(name))?;
    }
    Ok(Raw::Sized(out.into()))
}

fn write_member(member: &Member, value: &Value, options: Options, out: &mut Vec<u8>) -> Result<()> {
    let node = &member.node;
    let raw = |value: &Value| match raw(node, value, options) {
        Ok(Raw::Sized(fields)) if member.is_delimited => Ok(Raw::Group(fields)),
        other => other,
    };
    match (&member.count, value) {
        (Count::One { writes_zero, .. }, _) => {
            let raw = raw(value)?;
            if *writes_zero || !raw.is_zero() {
                raw.write_field(member.number, out);
            }
        }
        (Count::Many { is_packed: true }, Value::Array(items)) if !items.is_empty() => {
            let mut packed = Vec::new();
            for item in items {
                raw(item)?.write(&mut packed);
            }
            Raw::Sized(packed.into()).write_field(member.number, out);
        }
        (Count::Many { .. }, Value::Array(items)) => {
            for item in items {
                raw(item)?.write_field(member.number, out);
            }
        }
        (Count::Map, Value::Map(entries)) => {
            for (key, value) in entries {
                let entry = Struct::new(node.schema.clone(), vec![key.clone(), value.clone()]);
                raw(&entry.into())?.write_field(member.number, out);
            }
        }
        _ => return Err(ConnectError::data("the field is repeated, and the value is of another kind")),
    }
    Ok(())
}
