//! Encodes Connect values as Protobuf field contents. `ottla_schema` does the framing.

use jiff::ToSpan;
use ottla_schema::protobuf::codec::{
    EnumType, GroupLikelihood, Kind, Member, MessageType, Scalar, Types, WireValue, groups,
};

use super::EPOCH;
use super::types::{FieldMapping, Message, Node, NodeKind, StructSlot, unknown_enum_prefix};
use crate::registry::model::{
    WarnFn, align_fields, to_bytes, to_double, to_integer, type_mismatch,
};
use crate::registry::options::Options;
use crate::{ConnectError, Logical, Result, Schema, Struct, Value};

/// The fix for a group field error. The registry preserves groups if given the `.proto` source.
const GROUP_FIELD_HINT: &str =
    "register the text of the original .proto file, and write with that schema";

pub(super) struct Writer<'a> {
    pub(super) types: &'a Types,
    pub(super) options: Options,
    pub(super) tell: WarnFn<'a>,
}

impl Writer<'_> {
    /// Writes a message's fields or a scalar value, without the leading field tag.
    pub(super) fn content(
        &self,
        node: &Node,
        kind: Kind,
        value: &Value,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let declared = match kind {
            Kind::Scalar(scalar) => return self.scalar(node, scalar, value, out),
            Kind::Enum(index) => {
                return encode_enum_value(&self.types.enums[index], value)
                    .map(|raw| raw.write(out))
                    .ok_or_else(|| type_mismatch(value, &node.schema));
            }
            Kind::Message(index) => &self.types.messages[index],
        };
        match &node.shape {
            NodeKind::Message(message) => self.fields(&node.schema, message, declared, value, out),
            NodeKind::Wrapper(scalar) => {
                let member = declared
                    .well_known_scalar(1, *scalar, false)
                    .map_err(ConnectError::data)?;
                member.write(out, |out| self.scalar(node, *scalar, value, out))
            }
            NodeKind::Plain => write_logical(&node.schema, value, out),
        }
    }

    /// Writes fields in the order of their numbers, as Java does, so equal keys have equal bytes.
    fn fields(
        &self,
        schema: &Schema,
        message: &Message,
        declared: &MessageType,
        value: &Value,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let mut given = vec![None; declared.members.len()];
        for ((name, slot), own) in
            message
                .slots
                .iter()
                .zip(align_fields(value, schema, &message.slots, self.options)?)
        {
            match (slot, own.filter(|own| !own.is_null())) {
                (_, None) => {}
                (StructSlot::Member(index), own) => given[*index] = own,
                (StructSlot::Oneof(indexes), Some(own)) => {
                    let choices =
                        indexes
                            .values()
                            .zip(align_fields(own, schema, indexes, self.options)?);
                    let mut set = choices
                        .filter(|(_, choice)| choice.is_some_and(|choice| !choice.is_null()));
                    if let Some((index, choice)) = set.next() {
                        given[*index] = choice;
                    }

                    if set.next().is_some() {
                        return Err(ConnectError::data(format!(
                            "the oneof {name} has several values, and readers would keep only one"
                        )));
                    }
                }
            }
        }

        for ((member, mapping), own) in declared.members.iter().zip(&message.mappings).zip(given) {
            match own {
                Some(own) => self
                    .field(member, mapping, own, out)
                    .map_err(|error| error.context(&member.name))?,
                None if mapping.is_required => {
                    return Err(ConnectError::data(format!(
                        "the required field {} has no value",
                        member.name
                    )));
                }
                None => {}
            }
        }

        Ok(())
    }

    fn field(
        &self,
        member: &Member,
        mapping: &FieldMapping,
        value: &Value,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let node = &mapping.node;
        let content = |value: &Value, out: &mut Vec<u8>| {
            match member.was_group {
                GroupLikelihood::No => {}
                GroupLikelihood::Possibly => node
                    .group_written
                    .call_once(|| (self.tell)(&groups::warning(&node.field, GROUP_FIELD_HINT))),
                // Fail the task: the record is valid, so `errors.tolerance` must not skip it.
                GroupLikelihood::Probably => {
                    return Err(ConnectError::failed(groups::rejection_message(
                        GROUP_FIELD_HINT,
                    )));
                }
            }
            self.content(node, member.kind, value, out)
        };

        match value {
            _ if !member.is_list => member.write(out, |out| content(value, out)),
            Value::Array(items) if !mapping.is_map => member.write_list(items.iter(), out, content),
            Value::Map(entries) if mapping.is_map => {
                member.write_list(entries.iter(), out, |(key, value), out| {
                    content(
                        &Struct::new(node.schema.clone(), vec![key.clone(), value.clone()]).into(),
                        out,
                    )
                })
            }
            _ => Err(ConnectError::data(
                "the field is repeated, and the value is of another kind",
            )),
        }
    }

    fn scalar(&self, node: &Node, scalar: Scalar, value: &Value, out: &mut Vec<u8>) -> Result<()> {
        let schema = &node.schema;
        match (scalar, value) {
            (Scalar::Bool, Value::Boolean(value)) => WireValue::Varint((*value).into()).write(out),
            (Scalar::String, Value::String(text)) => WireValue::Sized(text.as_bytes()).write(out),
            (Scalar::Bool | Scalar::String, _) => return Err(type_mismatch(value, schema)),
            (Scalar::Bytes, _) => WireValue::Sized(&to_bytes(value, schema)?).write(out),
            (Scalar::Float, _) => {
                WireValue::Four((to_double(value, schema)? as f32).to_bits()).write(out)
            }
            (Scalar::Double, _) => WireValue::Eight(to_double(value, schema)?.to_bits()).write(out),
            _ => scalar
                .integer(self.integer(node, scalar, value)?)
                .ok_or_else(|| type_mismatch(value, schema))?
                .write(out),
        }
        Ok(())
    }

    /// Returns the integer to encode. For an unsigned 64-bit field, a negative value wraps, with a
    /// warning.
    fn integer(&self, node: &Node, scalar: Scalar, value: &Value) -> Result<i128> {
        let number = to_integer(value, &node.schema)?;
        if number >= 0 || !matches!(scalar, Scalar::Uint64 | Scalar::Fixed64) {
            return Ok(number.into());
        }
        // A truly negative number is indistinguishable from an unsigned one that wrapped on read.
        let text = || {
            format!(
                "{} has no sign, so a negative number is written with 2^64 added; check that it \
                 came from an unsigned field",
                node.field
            )
        };
        node.negative_written.call_once(|| (self.tell)(&text()));
        Ok(number.cast_unsigned().into())
    }
}

fn encode_enum_value(enumeration: &EnumType, value: &Value) -> Option<WireValue<'static>> {
    let name = value.as_str()?;
    enumeration
        .numbers
        .get(name)
        .copied()
        .or_else(|| {
            name.strip_prefix(&unknown_enum_prefix(enumeration))?
                .parse()
                .ok()
        })
        .map(WireValue::int32)
}

/// Writes the fields of the well-known message for a decimal, date, time of day or timestamp.
fn write_logical(schema: &Schema, value: &Value, out: &mut Vec<u8>) -> Result<()> {
    let varint = |number: i64| WireValue::Varint(number as u64);
    match (schema.logical(), value) {
        (Some(Logical::Decimal), Value::Decimal(number)) => {
            let (unscaled, scale) = number.as_bigint_and_scale();
            write_well_known(
                [
                    WireValue::Sized(&unscaled.to_signed_bytes_be()),
                    WireValue::Varint(number.digits()),
                    varint(scale),
                ],
                out,
            );
        }
        (Some(Logical::Date), _) => {
            let days = Some(to_integer(value, schema)?).filter(|days| days.abs() < 7_000_000);
            let day = days
                .and_then(|days| EPOCH.checked_add(days.days()).ok())
                .ok_or_else(|| type_mismatch(value, schema))?;
            write_well_known(
                [day.year().into(), day.month().into(), day.day().into()].map(varint),
                out,
            );
        }
        (Some(Logical::Time), _) => {
            let ms = to_integer(value, schema)?;
            write_well_known(
                [
                    ms / 3_600_000,
                    ms / 60_000 % 60,
                    ms / 1000 % 60,
                    ms % 1000 * 1_000_000,
                ]
                .map(varint),
                out,
            );
        }
        (Some(Logical::Timestamp), _) => {
            let ms = to_integer(value, schema)?;
            write_well_known(
                [ms.div_euclid(1000), ms.rem_euclid(1000) * 1_000_000].map(varint),
                out,
            );
        }
        _ => return Err(type_mismatch(value, schema)),
    }

    Ok(())
}

/// Writes the fields of a well-known message, which are numbered from 1.
fn write_well_known<const N: usize>(fields: [WireValue<'_>; N], out: &mut Vec<u8>) {
    (1..)
        .zip(fields)
        .filter(|(_, raw)| !raw.is_zero())
        .for_each(|(number, raw)| raw.write_field(number, out));
}
