//! Indexes the fields of an encoded message before conversion, as they may repeat in any order.
//!
//! Invariant: only the current message and its ancestors are indexed, as slices of the record, so
//! memory use is a small multiple of the record size for any schema.

use std::collections::HashMap;
use std::ops::Range;

use super::fault::CodecResult;
use super::scalar::{Scalar, ScalarValue, wire_type_error};
use super::types::{Member, MessageType};
use crate::fault::Fault;
use crate::protobuf::wire::WireValue;

/// A range of adjacent occurrences: those of one field, or of all fields of a message.
pub type OccurrenceRange = Range<usize>;

/// A stack of wire values, each paired with its field index.
pub struct Occurrences<'a> {
    stack: Vec<(usize, WireValue<'a>)>,
    /// The number of unknown field values.
    pub unknown: usize,
    /// Whether to keep oneof values that a later member of the same oneof overwrote.
    pub(super) keeps_replaced: bool,
}

impl Default for Occurrences<'_> {
    fn default() -> Self {
        Occurrences {
            stack: Vec::with_capacity(24),
            unknown: 0,
            keeps_replaced: false,
        }
    }
}

impl<'a> Occurrences<'a> {
    /// Pushes a top-level message.
    #[inline]
    pub fn push(&mut self, bytes: &'a [u8]) -> OccurrenceRange {
        self.stack.push((0, WireValue::Sized(bytes)));
        self.stack.len() - 1..self.stack.len()
    }

    /// Pushes a message's fields in field number order, merging its repeated occurrences `parts`.
    pub fn open(
        &mut self,
        message: &MessageType,
        parts: OccurrenceRange,
    ) -> CodecResult<OccurrenceRange> {
        let start = self.stack.len();
        let mut in_oneofs = 0_usize;
        for part in parts {
            let mut bytes = self.raw(part).message().unwrap_or_default();
            while !bytes.is_empty() {
                let (number, raw) = WireValue::read_field(&mut bytes)?;
                let Some(index) = message
                    .index_of(number)
                    .filter(|&index| !message.members[index].is_hidden)
                else {
                    self.unknown += 1;
                    continue;
                };

                let member = &message.members[index];
                if !member.accepts_wire_type(raw) {
                    return Err(wire_type_error(raw).in_field(&member.name));
                }

                in_oneofs += usize::from(member.oneof.is_some());
                self.stack.push((index, raw));
            }
        }

        if in_oneofs > 1 && !self.keeps_replaced {
            self.drop_overwritten_oneofs(message, start);
        }

        self.stack[start..].sort_by_key(|(index, _)| *index);
        Ok(start..self.stack.len())
    }

    /// Keeps only the last member set in each oneof, among the fields from `start` on.
    fn drop_overwritten_oneofs(&mut self, message: &MessageType, start: usize) {
        let mut winners = HashMap::new();
        let mut fields = self.stack.split_off(start);
        fields.reverse();
        fields.retain(|&(index, _)| {
            let Some(oneof) = message.members[index].oneof else {
                return true;
            };
            let winner = winners.entry(oneof).or_insert(Some(index));
            // Also drop the winning field's values from before another oneof member was set.
            *winner = winner.filter(|winner| *winner == index);
            winner.is_some()
        });
        self.stack.extend(fields.into_iter().rev());
    }

    #[inline]
    pub fn check_required(&self, message: &MessageType, fields: &OccurrenceRange) -> CodecResult {
        let mut required = message
            .required
            .iter()
            .map(|index| &message.members[*index]);
        match required
            .find(|member| !member.is_hidden && self.of(message, fields, member).is_empty())
        {
            Some(missing) => Err(Fault::missing(&missing.name)),
            None => Ok(()),
        }
    }

    /// Pops a message's fields, and everything above them, off the stack.
    #[inline]
    pub fn close(&mut self, fields: OccurrenceRange) {
        self.stack.truncate(fields.start);
    }

    #[inline]
    pub fn raw(&self, at: usize) -> WireValue<'a> {
        self.stack[at].1
    }

    /// Removes the first field from `fields`, and returns its index and occurrences.
    pub(super) fn next_field(
        &self,
        fields: &mut OccurrenceRange,
    ) -> Option<(usize, OccurrenceRange)> {
        let index = self.stack[fields.clone()].first()?.0;
        Some((index, self.take_field(fields, index)))
    }

    /// Removes and returns the occurrences of field `index` from the front of `fields`.
    #[inline]
    pub fn take_field(&self, fields: &mut OccurrenceRange, index: usize) -> OccurrenceRange {
        let start = fields.start;
        fields.start += self.stack[fields.clone()]
            .iter()
            .take_while(|(other, _)| *other == index)
            .count();
        start..fields.start
    }

    /// Returns the occurrences of `member` within a message's `fields`.
    pub(super) fn of(
        &self,
        message: &MessageType,
        fields: &OccurrenceRange,
        member: &Member,
    ) -> OccurrenceRange {
        let all = &self.stack[fields.clone()];
        let before = |number: u32| {
            fields.start + all.partition_point(|(index, _)| message.members[*index].number < number)
        };
        before(member.number)..before(member.number + 1)
    }

    /// Returns the value of a singular scalar or enum: its last occurrence, or else its default.
    #[inline]
    pub fn last(&self, member: &'a Member, mut own: OccurrenceRange) -> CodecResult<WireValue<'a>> {
        match own.next_back() {
            Some(at) => Ok(self.raw(at)),
            None => Ok(WireValue::read(
                member.kind.wire_type(),
                &mut &member.default[..],
            )?),
        }
    }

    /// Returns the value of a singular field of a well-known type.
    pub fn part(
        &self,
        message: &'a MessageType,
        fields: &OccurrenceRange,
        number: u32,
        scalar: Scalar,
    ) -> CodecResult<ScalarValue<'a>> {
        let member = message.well_known_scalar(number, scalar, false)?;
        scalar.read(self.last(member, self.of(message, fields, member))?)
    }
}
