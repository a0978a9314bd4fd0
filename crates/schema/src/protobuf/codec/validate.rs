//! Checks that bytes are a message, as a generated parser does. So it accepts unknown fields, and
//! values that have no JSON, such as an `Any` of a foreign type.

use prost_reflect::{DynamicMessage, MessageDescriptor, ReflectMessage, Value};

use super::misfit::{Fit, Misfit};

pub(super) fn validate(message: &MessageDescriptor, bytes: &[u8]) -> Fit {
    let decoded = DynamicMessage::decode(message.clone(), bytes).map_err(|error| Misfit::new(error.to_string()))?;
    check_required(&decoded)
}

/// The decoder has limited the depth.
fn check_required(message: &DynamicMessage) -> Fit {
    if let Some(missing) = message.descriptor().fields().find(|field| field.is_required() && !message.has_field(field)) {
        return Err(Misfit::missing(missing.name()));
    }
    message.fields().try_for_each(|(field, value)| check_inside(value).map_err(|misfit| misfit.in_field(field.name())))
}

fn check_inside(value: &Value) -> Fit {
    match value {
        Value::Message(message) => check_required(message),
        Value::List(items) => items.iter().try_for_each(check_inside),
        Value::Map(entries) => entries.values().try_for_each(check_inside),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use crate::{CodecOptions, SchemaType, Strictness};

    #[test]
    fn a_message_needs_its_required_fields_and_may_have_unknown_ones() {
        let text = "syntax = \"proto2\"; package p; message A { repeated B b = 1; message B { required int32 n = 1; } }";
        let codec = crate::parse(SchemaType::Protobuf, text, &[], Strictness::New).unwrap().codec(&CodecOptions::default()).unwrap();
        let validate = |path: &[i32], bytes: &[u8]| codec.validate(path, bytes, &mut Vec::new());
        assert_eq!(validate(&[0], b"\x0a\x02\x08\x00\x10\x01"), Ok(()));
        assert_eq!(validate(&[0, 0], b"\x08\x01"), Ok(()));
        for (path, bytes) in [(&[0][..], &b"\x0a\x00"[..]), (&[0], b"\x0a\x05\x08"), (&[1], b"")] {
            assert!(validate(path, bytes).is_err(), "{path:?} {bytes:?}");
        }
        assert_eq!((codec.message_name(&[0, 0]), codec.message_name(&[1])), (Some("p.A.B"), None));
    }
}
