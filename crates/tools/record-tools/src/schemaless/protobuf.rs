//! Decodes Protobuf without a schema, to JSON with field numbers as names, like
//! `protoc --decode_raw`.

use std::collections::BTreeMap;

use ottla_java::text::{as_text, hex_text};
use ottla_schema::limits;
use ottla_schema::protobuf::codec::WireValue;
use ottla_serdes_core::{Envelope, Framed, Part};
use serde_json::Value;

use super::MAX_BYTES;

const MAX_DEPTH: usize = 16;

/// Decodes a message, after the frame of Confluent, AWS Glue or Apicurio if it has one.
pub(super) fn to_json(bytes: &[u8]) -> Option<Value> {
    if let Some(fields) = Envelope::protobuf_fields(bytes) {
        return (fields.len() <= MAX_BYTES).then(|| decode(&fields, 0))?;
    }

    let payload = Framed::read(Part::Value, &[], bytes)
        .and_then(|framed| Some(framed.message(&mut [0; limits::DEPTH]).ok()?.1));
    decode(payload.unwrap_or(bytes), 0)
}

/// Returns `None` if the bytes are not a message, or are nested too deeply.
fn decode(mut bytes: &[u8], depth: usize) -> Option<Value> {
    if depth >= MAX_DEPTH {
        return None;
    }

    let mut fields = BTreeMap::<u32, Vec<Value>>::new();
    while !bytes.is_empty() {
        let (number, value) = WireValue::read_field(&mut bytes).ok()?;
        fields.entry(number).or_default().push(match value {
            WireValue::Varint(bits) => (bits as i64).into(),
            // Only a schema says whether these are integers or floating-point numbers.
            WireValue::Four(bits) => format!("{bits:#010x}").into(),
            WireValue::Eight(bits) => format!("{bits:#018x}").into(),
            WireValue::Sized(inner) | WireValue::Group(inner) => decode_delimited(inner, depth + 1),
        });
    }

    let unwrapped = |mut values: Vec<Value>| {
        if values.len() == 1 {
            values.remove(0)
        } else {
            values.into()
        }
    };

    Some(
        fields
            .into_iter()
            .map(|(number, values)| (number.to_string(), unwrapped(values)))
            .collect(),
    )
}

/// Prefers printable text to a message, because many short words are also valid messages.
fn decode_delimited(bytes: &[u8], depth: usize) -> Value {
    let text = as_text(bytes);
    let message = text
        .is_none_or(|text| text.contains(char::is_control))
        .then(|| decode(bytes, depth))
        .flatten();
    message
        .or_else(|| text.map(Value::from))
        .unwrap_or_else(|| hex_text(bytes).into())
}
