//! Builds an example of a message, for a user to edit.

use super::{Kind, Scalar, Types, WireValue};

/// Limits for schemas with very many or deeply nested fields.
const MAX_FIELDS: usize = 500;
const MAX_DEPTH: usize = 10;

/// Encodes the first message of `types`, with a value in each field and in each oneof.
pub fn sample(types: &Types) -> Vec<u8> {
    encode(types, 0, &[], &mut 0)
}

/// Encodes a sample of the message `index`. `parents` are the enclosing messages, and `count` is
/// the number of fields so far.
fn encode(types: &Types, index: usize, parents: &[usize], count: &mut usize) -> Vec<u8> {
    let message = &types.messages[index];
    let path = [parents, &[index]].concat();
    let mut bytes = Vec::new();
    let mut filled_oneofs = Vec::new();
    for member in message
        .members
        .iter()
        .filter(|_| message.full_name != "google.protobuf.Any")
    {
        if *count >= MAX_FIELDS
            || member
                .oneof
                .is_some_and(|oneof| filled_oneofs.contains(&oneof))
        {
            continue;
        }

        *count += 1;
        let nested;
        let value = match member.kind {
            Kind::Message(inner) if path.contains(&inner) || path.len() >= MAX_DEPTH => continue,
            Kind::Message(inner) => {
                nested = encode(types, inner, &path, count);
                WireValue::Sized(&nested)
            }
            // The first constant is the default, which JSON omits.
            Kind::Enum(at) => WireValue::int32(
                types.enums[at]
                    .numbers
                    .values()
                    .take(2)
                    .next_back()
                    .copied()
                    .unwrap_or(0),
            ),
            Kind::Scalar(Scalar::String | Scalar::Bytes) => WireValue::Sized(b"text"),
            Kind::Scalar(Scalar::Double) => WireValue::Eight(1.5_f64.to_bits()),
            Kind::Scalar(Scalar::Float) => WireValue::Four(1.5_f32.to_bits()),
            Kind::Scalar(Scalar::Fixed64 | Scalar::Sfixed64) => WireValue::Eight(1),
            Kind::Scalar(Scalar::Fixed32 | Scalar::Sfixed32) => WireValue::Four(1),
            Kind::Scalar(_) => WireValue::Varint(1),
        };
        value.write_field(member.number, &mut bytes);
        filled_oneofs.extend(member.oneof);
    }

    bytes
}
