//! Prints a Protobuf message in text format, as used for expected rows in test cases.

use std::fmt::Write;

use ottla_schema::protobuf::codec::{Kind, MessageType, ScalarValue, Types, WireValue};
use ottla_schema::protobuf::outline::resolve_message_types;
use ottla_schema::{SchemaType, Strictness};
use ottla_sql_language::double_text;

pub(super) fn print(schema: &str, bytes: &[u8]) -> Result<String, String> {
    let types = ottla_schema::parse(SchemaType::Protobuf, schema, &[], Strictness::Stored)
        .and_then(|parsed| resolve_message_types(&*parsed, &[0]));
    let types = types.map_err(|error| format!("the protoSchema is invalid: {error}"))?;
    let mut text = String::new();
    print_fields(&types, &types.messages[0], bytes, "", &mut text)
        .ok_or("a row does not fit the protoSchema")?;
    Ok(text)
}

/// Prints fields in wire order. Supports only the scalar types that SQL uses.
fn print_fields(
    types: &Types,
    message: &MessageType,
    mut bytes: &[u8],
    indent: &str,
    out: &mut String,
) -> Option<()> {
    while !bytes.is_empty() {
        let (number, raw) = WireValue::read_field(&mut bytes).ok()?;
        let member = &message.members[message.index_of(number)?];
        let name = &member.name;
        match member.kind {
            Kind::Message(inner) => {
                writeln!(out, "{indent}{name} {{").ok()?;
                print_fields(
                    types,
                    &types.messages[inner],
                    raw.message()?,
                    &format!("{indent}  "),
                    out,
                )?;
                writeln!(out, "{indent}}}").ok()?;
            }
            Kind::Scalar(scalar) => {
                for item in member.kind.items(raw) {
                    writeln!(
                        out,
                        "{indent}{name}: {}",
                        scalar_text(scalar.read(item.ok()?).ok()?)?
                    )
                    .ok()?;
                }
            }
            Kind::Enum(_) => return None,
        }
    }

    Some(())
}

fn scalar_text(value: ScalarValue<'_>) -> Option<String> {
    match value {
        ScalarValue::Double(number) => Some(double_text(number)),
        ScalarValue::Bool(value) => Some(value.to_string()),
        ScalarValue::Int(number) | ScalarValue::Long(number) => Some(number.to_string()),
        ScalarValue::Text(text) => Some(format!("\"{}\"", escape_bytes(text.as_bytes()))),
        ScalarValue::Bytes(bytes) => Some(format!("\"{}\"", escape_bytes(bytes))),
        ScalarValue::UnsignedLong(_) | ScalarValue::Float(_) => None,
    }
}

fn escape_bytes(bytes: &[u8]) -> String {
    let escape = |byte: &u8| match b"\x07\x08\x0c\n\r\t\x0b\\'\""
        .iter()
        .position(|special| special == byte)
    {
        Some(index) => format!("\\{}", char::from(b"abfnrtv\\'\""[index])),
        None if (b' '..=b'~').contains(byte) => char::from(*byte).to_string(),
        None => format!("\\{byte:03o}"),
    };
    bytes.iter().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_nest_and_text_is_escaped() {
        let schema = "syntax = \"proto3\"; message M { repeated int32 A = 1; N B = 2; message N { \
                      string C = 1; } }";
        assert_eq!(
            print(schema, b"\x0a\x02\x01\x02\x12\x05\x0a\x03\"\xc3\xa9").unwrap(),
            "A: 1\nA: 2\nB {\n  C: \"\\\"\\303\\251\"\n}\n"
        );
        assert!(print(schema, b"\x12\x05").is_err());
    }
}
