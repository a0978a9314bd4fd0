//! Validates an encoded Protobuf message. Like generated code, accepts unknown fields and values
//! that cannot be converted to JSON, such as an `Any` of an unknown type.

use super::fault::{CodecResult, check_depth};
use super::occurrences::{OccurrenceRange, Occurrences};
use super::types::{Kind, Member, MessageType, Types};
use crate::protobuf::wire::WireValue;

pub(super) fn validate(types: &Types, message: &MessageType, bytes: &[u8]) -> CodecResult {
    let mut walk = MessageValidator {
        types,
        found: Occurrences::default(),
    };
    // Validate overwritten oneof values too, because generated code fails if they are corrupt.
    walk.found.keeps_replaced = true;
    let record = walk.found.push(bytes);
    walk.message(message, record, 1)
}

struct MessageValidator<'a> {
    types: &'a Types,
    found: Occurrences<'a>,
}

impl MessageValidator<'_> {
    fn message(
        &mut self,
        message: &MessageType,
        parts: OccurrenceRange,
        depth: usize,
    ) -> CodecResult {
        check_depth(depth)?;
        let fields = self.found.open(message, parts)?;
        self.found.check_required(message, &fields)?;
        let mut rest = fields.clone();
        while let Some((index, occurrences)) = self.found.next_field(&mut rest) {
            let member = &message.members[index];
            self.field(member, occurrences, depth)
                .map_err(|fault| fault.in_field(&member.name))?;
        }
        self.found.close(fields);
        Ok(())
    }

    fn field(&mut self, member: &Member, mut own: OccurrenceRange, depth: usize) -> CodecResult {
        let types = self.types;
        match member.kind {
            Kind::Message(index) if member.is_list => {
                own.try_for_each(|at| self.message(&types.messages[index], at..at + 1, depth + 1))
            }
            Kind::Message(index) => self.message(&types.messages[index], own, depth + 1),
            kind => own.try_for_each(|at| check_scalars(kind, self.found.raw(at))),
        }
    }
}

/// Checks one scalar or enum, or the items of a packed field.
fn check_scalars(kind: Kind, raw: WireValue<'_>) -> CodecResult {
    match (kind, raw) {
        (_, WireValue::Sized(_)) if kind.is_packable() => {
            Ok(kind.items(raw).try_for_each(|item| item.map(drop))?)
        }
        (Kind::Scalar(scalar), _) => scalar.read(raw).map(drop),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use crate::{CodecOptions, SchemaType, Strictness};

    #[test]
    fn a_message_needs_its_required_fields_and_may_have_unknown_ones() {
        let text = "syntax = \"proto2\"; package p; message A { repeated B b = 1; message B { \
                    required int32 n = 1; } }";
        let codec = crate::parse(SchemaType::Protobuf, text, &[], Strictness::New)
            .unwrap()
            .codec(&CodecOptions::default())
            .unwrap();
        let validate = |path: &[i32], bytes: &[u8]| codec.validate(path, bytes, &mut Vec::new());
        assert_eq!(validate(&[0], b"\x0a\x02\x08\x00\x10\x01"), Ok(()));
        assert_eq!(validate(&[0, 0], b"\x08\x01"), Ok(()));

        for (path, bytes) in [
            (&[0][..], &b"\x0a\x00"[..]),
            (&[0], b"\x0a\x05\x08"),
            (&[1], b""),
        ] {
            assert!(validate(path, bytes).is_err(), "{path:?} {bytes:?}");
        }

        assert_eq!(
            (codec.message_name(&[0, 0]), codec.message_name(&[1])),
            (Some("p.A.B"), None)
        );
    }

    #[test]
    fn a_corrupt_oneof_value_fails_even_if_overwritten() {
        let text = "syntax = \"proto3\"; message A { oneof o { A a = 1; int32 n = 2; } }";
        let codec = crate::parse(SchemaType::Protobuf, text, &[], Strictness::New)
            .unwrap()
            .codec(&CodecOptions::default())
            .unwrap();
        assert_eq!(
            codec.validate(&[0], b"\x0a\x00\x10\x01", &mut Vec::new()),
            Ok(())
        );
        assert!(
            codec
                .validate(&[0], b"\x0a\x01\x10\x10\x01", &mut Vec::new())
                .is_err()
        );
    }
}
