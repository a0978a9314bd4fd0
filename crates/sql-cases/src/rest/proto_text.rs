//! Prints a Protobuf message in the text form in which cases expect rows.

use std::fmt::Write;

use ottla_schema::protobuf::outline::{KindOutline, MessageOutline, outline};
use ottla_schema::{SchemaType, Strictness};
use ottla_serdes::prost::encoding::{WireType, decode_key, decode_varint};
use ottla_sql_language::double_text;

pub(super) fn print(schema: &str, bytes: &[u8]) -> Result<String, String> {
    let message = ottla_schema::parse(SchemaType::Protobuf, schema, &[], Strictness::Stored).and_then(|parsed| outline(&*parsed, &[0]));
    let (message, mut text) = (message.map_err(|error| format!("the protoSchema is invalid: {error}"))?, String::new());
    fields(&message, bytes, "", &mut text).ok_or("a row does not fit the protoSchema")?;
    Ok(text)
}

fn sized<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let size = usize::try_from(decode_varint(bytes).ok()?).ok()?;
    bytes.split_off(..size)
}

/// Knows the scalars that SQL's types have, and prints the fields in their order on the wire.
fn fields(message: &MessageOutline, mut bytes: &[u8], indent: &str, out: &mut String) -> Option<()> {
    while !bytes.is_empty() {
        let (number, wire) = decode_key(&mut bytes).ok()?;
        let field = message.fields.iter().find(|field| field.number == number)?;
        let name = &field.name;
        match (&field.kind, wire) {
            (KindOutline::Message(inner), WireType::LengthDelimited) => {
                writeln!(out, "{indent}{name} {{").ok()?;
                fields(inner, sized(&mut bytes)?, &format!("{indent}  "), out)?;
                writeln!(out, "{indent}}}").ok()?;
            }
            (KindOutline::Scalar("string" | "bytes"), WireType::LengthDelimited) => {
                writeln!(out, "{indent}{name}: \"{}\"", escaped(sized(&mut bytes)?)).ok()?;
            }
            (KindOutline::Scalar(scalar), WireType::LengthDelimited) => {
                let mut packed = sized(&mut bytes)?;
                while !packed.is_empty() {
                    writeln!(out, "{indent}{name}: {}", number_text(scalar, &mut packed)?).ok()?;
                }
            }
            (KindOutline::Scalar(scalar), _) => writeln!(out, "{indent}{name}: {}", number_text(scalar, &mut bytes)?).ok()?,
            _ => return None,
        }
    }
    Some(())
}

fn number_text(scalar: &str, bytes: &mut &[u8]) -> Option<String> {
    match scalar {
        "double" => Some(double_text(f64::from_le_bytes(bytes.split_off(..8)?.try_into().ok()?))),
        "bool" => Some((decode_varint(bytes).ok()? != 0).to_string()),
        "int32" | "int64" | "uint32" => Some((decode_varint(bytes).ok()? as i64).to_string()),
        _ => None,
    }
}

fn escaped(bytes: &[u8]) -> String {
    let escape = |byte: &u8| match b"\x07\x08\x0c\n\r\t\x0b\\'\"".iter().position(|special| special == byte) {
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
        let schema = "syntax = \"proto3\"; message M { repeated int32 A = 1; N B = 2; message N { string C = 1; } }";
        assert_eq!(print(schema, b"\x0a\x02\x01\x02\x12\x05\x0a\x03\"\xc3\xa9").unwrap(), "A: 1\nA: 2\nB {\n  C: \"\\\"\\303\\251\"\n}\n");
        assert!(print(schema, b"\x12\x05").is_err());
    }
}
