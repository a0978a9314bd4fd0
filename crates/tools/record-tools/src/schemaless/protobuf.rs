//! Decodes Protobuf without a schema, to JSON with field numbers as names, like
//! `protoc --decode_raw`.

use std::collections::BTreeMap;

use ottla_schema::protobuf::codec::WireValue;
use serde_json::Value;

use crate::readable;

const MAX_DEPTH: usize = 16;
/// Limits memory use, because a field of two bytes becomes a much larger value.
const MAX_BYTES: usize = 2 << 20;

/// Returns `None` if the bytes are not a message, or exceed a limit.
pub(crate) fn decode(mut bytes: &[u8], depth: usize) -> Option<Value> {
    if depth >= MAX_DEPTH || bytes.len() > MAX_BYTES {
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
    let text = readable::as_text(bytes);
    let message = text
        .is_none_or(|text| text.contains(char::is_control))
        .then(|| decode(bytes, depth))
        .flatten();
    message
        .or_else(|| text.map(Value::from))
        .unwrap_or_else(|| readable::render(bytes, readable::Layout::OneLine).into())
}
