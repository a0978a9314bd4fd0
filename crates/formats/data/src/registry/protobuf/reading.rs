//! Converts the Protobuf fields that `ottla_schema` parses into Connect values.

use jiff::civil::Date;
use ottla_schema::protobuf::codec::{
    EnumType, Kind, Member, MessageType, OccurrenceRange, Occurrences, Scalar, ScalarValue, Types,
    WireValue,
};

use super::EPOCH;
use super::types::{FieldMapping, Message, Node, NodeKind, unknown_enum_prefix};
use crate::registry::model::{ExpansionBudget, WarnFn, from_bytes, from_integer, map_from_entries};
use crate::{Bytes, ConnectError, Logical, Result, Schema, Struct, Value};

/// Returns the record's value, and whether unknown fields were dropped.
pub(super) fn read(
    types: &Types,
    root: &Node,
    record: &Bytes,
    tell: WarnFn<'_>,
) -> Result<(Value, bool)> {
    let mut reader = Reader {
        types,
        record,
        found: Occurrences::default(),
        budget: ExpansionBudget::from_record_size(record.len()),
        tell,
    };
    let whole = reader.found.push(record);
    let value = reader.message(root, &types.messages[0], whole)?;
    Ok((value, reader.found.unknown > 0))
}

struct Reader<'a> {
    types: &'a Types,
    /// The record's buffer. Byte values are zero-copy slices of it.
    record: &'a Bytes,
    found: Occurrences<'a>,
    budget: ExpansionBudget,
    tell: WarnFn<'a>,
}

impl<'a> Reader<'a> {
    /// Decodes a message. `parts` are its occurrences in the record, which Protobuf merges.
    fn message(
        &mut self,
        node: &Node,
        declared: &'a MessageType,
        parts: OccurrenceRange,
    ) -> Result<Value> {
        self.budget.spend(1)?;
        let fields = self
            .found
            .open(declared, parts)
            .map_err(ConnectError::data)?;

        let value = match &node.shape {
            NodeKind::Message(message) => Struct::new(
                node.schema.clone(),
                self.slots(node, message, declared, fields.clone())?,
            )
            .into(),
            NodeKind::Wrapper(scalar) => self.plain(
                node,
                self.found
                    .part(declared, &fields, 1, *scalar)
                    .map_err(ConnectError::data)?,
            )?,
            NodeKind::Plain => self.logical(node, declared, &fields)?,
        };

        self.found.close(fields);
        Ok(value)
    }

    /// Decodes a message into the field values of a Connect struct.
    fn slots(
        &mut self,
        node: &Node,
        message: &Message,
        declared: &'a MessageType,
        mut fields: OccurrenceRange,
    ) -> Result<Vec<Value>> {
        self.budget.spend(declared.members.len())?;
        self.found
            .check_required(declared, &fields)
            .map_err(ConnectError::data)?;

        let mut values = vec![Value::Null; message.slots.len()];
        for (index, (member, mapping)) in declared.members.iter().zip(&message.mappings).enumerate()
        {
            let occurrences = self.found.take_field(&mut fields, index);
            if occurrences.is_empty() && mapping.is_nullable {
                continue;
            }

            let mut value = self
                .field(member, mapping, occurrences)
                .map_err(|error| error.context(&member.name))?;
            if member.oneof.is_some() {
                let union = &node.schema.fields()[mapping.slot].schema;
                let mut choices = vec![Value::Null; union.fields().len()];
                choices[mapping.choice] = value;
                value = Struct::new(union.clone(), choices).into();
            }
            values[mapping.slot] = value;
        }

        Ok(values)
    }

    /// Decodes a field from all its occurrences in a message.
    fn field(
        &mut self,
        member: &'a Member,
        mapping: &FieldMapping,
        occurrences: OccurrenceRange,
    ) -> Result<Value> {
        let types = self.types;
        let node = &mapping.node;
        match member.kind {
            Kind::Message(index) if mapping.is_map => {
                let entries = occurrences.map(|at| {
                    self.message(node, &types.messages[index], at..at + 1)
                        .map(key_and_value)
                });
                entries.collect::<Result<_>>().map(map_from_entries)
            }
            Kind::Message(index) if member.is_list => occurrences
                .map(|at| self.message(node, &types.messages[index], at..at + 1))
                .collect::<Result<_>>()
                .map(Value::Array),
            Kind::Message(index) => self.message(node, &types.messages[index], occurrences),
            kind if member.is_list => {
                let mut items = Vec::with_capacity(occurrences.len());
                for at in occurrences {
                    for item in kind.items(self.found.raw(at)) {
                        items.push(self.scalar(node, kind, item.map_err(ConnectError::data)?)?);
                    }
                }
                Ok(Value::Array(items))
            }
            kind => self.scalar(
                node,
                kind,
                self.found
                    .last(member, occurrences)
                    .map_err(ConnectError::data)?,
            ),
        }
    }

    fn scalar(&mut self, node: &Node, kind: Kind, raw: WireValue<'_>) -> Result<Value> {
        self.budget.spend(1)?;
        let types = self.types;
        // An enum is encoded like an int32.
        let scalar = if let Kind::Scalar(scalar) = kind {
            scalar
        } else {
            Scalar::Int32
        };
        match (kind, scalar.read(raw).map_err(ConnectError::data)?) {
            (Kind::Enum(index), ScalarValue::Int(number)) => {
                self.read_enum_value(&types.enums[index], number as i32)
            }
            (_, plain) => self.plain(node, plain),
        }
    }

    fn read_enum_value(&mut self, enumeration: &EnumType, number: i32) -> Result<Value> {
        let name = enumeration.name_of(number).map_or_else(
            || format!("{}{number}", unknown_enum_prefix(enumeration)),
            str::to_owned,
        );
        self.budget.spend(name.len() / 64).map(|()| name.into())
    }

    /// Converts a decoded scalar to a Connect value.
    fn plain(&self, node: &Node, plain: ScalarValue<'_>) -> Result<Value> {
        Ok(match plain {
            ScalarValue::Bool(value) => Value::Boolean(value),
            ScalarValue::Int(number) | ScalarValue::Long(number) => {
                from_integer(number, &node.schema)?
            }
            ScalarValue::UnsignedLong(number) => {
                // Connect has no uint64. The cast keeps all 64 bits, so the value round-trips.
                let signed = number.cast_signed();
                if signed < 0 {
                    let text = || {
                        format!(
                            "{} has a value of 2^63 or more, which is read as a negative number; \
                             add 2^64 to those",
                            node.field
                        )
                    };
                    node.changed_on_read.call_once(|| (self.tell)(&text()));
                }
                Value::Int64(signed)
            }
            ScalarValue::Float(number) => Value::Float32(number),
            ScalarValue::Double(number) => Value::Float64(number),
            ScalarValue::Text(text) => text.into(),
            ScalarValue::Bytes(bytes) => Value::Bytes(self.record.slice_ref(bytes)),
        })
    }

    /// Reads a decimal, date, time of day or timestamp. Integer literals are the field numbers in
    /// that type's message.
    fn logical(
        &self,
        node: &Node,
        declared: &'a MessageType,
        fields: &OccurrenceRange,
    ) -> Result<Value> {
        let schema = &node.schema;
        let part = |number: u32, scalar: Scalar| {
            self.found
                .part(declared, fields, number, scalar)
                .map_err(ConnectError::data)
        };

        let integer = |number: u32, scalar: Scalar| {
            part(number, scalar).map(|plain| {
                if let ScalarValue::Int(integer) | ScalarValue::Long(integer) = plain {
                    integer
                } else {
                    0
                }
            })
        };

        let int = |number: u32| integer(number, Scalar::Int32);
        let milliseconds = |number: u32| {
            let nanos = int(number)?;
            if nanos % 1_000_000 != 0 {
                node.changed_on_read.call_once(|| {
                    (self.tell)(&format!(
                        "{} has a time with microseconds or nanoseconds; it is truncated to \
                         milliseconds",
                        node.field
                    ))
                });
            }
            Result::<i64>::Ok(nanos / 1_000_000)
        };

        let number = match schema.logical() {
            Some(Logical::Decimal) => {
                let unscaled = match part(1, Scalar::Bytes)? {
                    ScalarValue::Bytes(bytes) if !bytes.is_empty() => self.record.slice_ref(bytes),
                    _ => Bytes::from_static(&[0]),
                };
                return from_bytes(unscaled, &Schema::decimal(int(3)? as i32));
            }
            Some(Logical::Date) => to_epoch_day(int(1)?, int(2)?, int(3)?),
            Some(Logical::Time) => {
                Some(((int(1)? * 60 + int(2)?) * 60 + int(3)?) * 1000 + milliseconds(4)?)
            }
            _ => {
                let seconds = integer(1, Scalar::Int64)?;
                let rest = milliseconds(2)?;
                seconds
                    .checked_mul(1000)
                    .and_then(|ms| ms.checked_add(rest))
            }
        };

        from_integer(
            number.ok_or_else(|| ConnectError::data("the date or time does not exist"))?,
            schema,
        )
    }
}

fn to_epoch_day(year: i64, month: i64, day: i64) -> Option<i64> {
    let date = Date::new(
        year.try_into().ok()?,
        month.try_into().ok()?,
        day.try_into().ok()?,
    )
    .ok()?;
    Some((date - EPOCH).get_days().into())
}

fn key_and_value(entry: Value) -> (Value, Value) {
    let Value::Struct(entry) = entry else {
        unreachable!("the node of a map is a message")
    };
    <[Value; 2]>::try_from(entry.into_values())
        .expect("an entry has two fields")
        .into()
}
