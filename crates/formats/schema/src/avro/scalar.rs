//! Converts JSON values to Avro scalars and writes them in the binary encoding.

use std::borrow::Cow;

use num_bigint::{BigInt, Sign};

use super::binary::{Input, write_bytes, write_long};
use super::logical::{self, Logical};
use super::syntax::{self, Json};
use super::text::join_first_names;
use super::types::{Kind, Node};
use crate::limits::AVRO_DIGITS;

/// The JSON representation of an Avro value.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Notation {
    /// Avro's standard JSON encoding, in which union values are tagged with the branch name.
    Avro,
    /// Union tags are optional, and logical types are human-readable instead of raw bytes.
    Plain,
    /// The notation of field defaults, in which union values are untagged.
    Default,
}

/// A scalar value that has been checked against its type.
pub(super) enum Scalar<'a> {
    Null,
    Boolean(bool),
    Long(i64),
    Float(f32),
    Double(f64),
    String(&'a str),
    /// Bytes given as a string with one Latin-1 character per byte.
    Latin1(&'a str),
    Decimal(BigInt),
    Uuid([u8; 16]),
}

/// Converts JSON to a scalar of the type `node`. `None` if it does not fit.
pub(super) fn read<'a>(node: &Node, json: &'a Json<'_>, notation: Notation) -> Option<Scalar<'a>> {
    let logical = node.logical.filter(|_| notation == Notation::Plain);
    match (&node.kind, json) {
        (Kind::Null, Json::Null) => Some(Scalar::Null),
        (Kind::Boolean, Json::Bool(value)) => Some(Scalar::Boolean(*value)),
        (Kind::Int | Kind::Long, _) => {
            let value = match json {
                Json::Number(text) => json
                    .as_long()
                    .or_else(|| logical::parse_unscaled(text, 19, 0)?.try_into().ok()),
                Json::String(text) => logical?.read_number(text),
                _ => None,
            }?;
            (matches!(node.kind, Kind::Long) || i32::try_from(value).is_ok())
                .then_some(Scalar::Long(value))
        }
        (Kind::Float, Json::Number(text)) => text
            .parse()
            .ok()
            .filter(|value: &f32| value.is_finite())
            .map(Scalar::Float),
        (Kind::Double, Json::Number(text)) => text
            .parse()
            .ok()
            .filter(|value: &f64| value.is_finite())
            .map(Scalar::Double),
        (Kind::Float | Kind::Double, _) => {
            let value = match json {
                Json::Double(value) => *value,
                Json::String(text) if matches!(&**text, "NaN" | "Infinity" | "-Infinity") => {
                    text.parse().ok()?
                }
                _ => return None,
            };
            Some(if matches!(node.kind, Kind::Float) {
                Scalar::Float(value as f32)
            } else {
                Scalar::Double(value)
            })
        }
        (Kind::String, Json::String(text)) => Some(Scalar::String(text)),
        (Kind::Enum(enumeration), Json::String(text)) => enumeration
            .symbols
            .get_index_of(&**text)
            .map(|index| Scalar::Long(index as i64)),
        // Fixed decimals often have the too-short default "\u0000". Accept it only for zero, where
        // Java's reader (which pads it) and Confluent's converter (which does not) agree.
        (Kind::Fixed(size), Json::String(text))
            if notation == Notation::Default && is_short_zero(text, *size) =>
        {
            Some(Scalar::Decimal(BigInt::ZERO))
        }
        (Kind::Bytes | Kind::Fixed(_), _) => match logical {
            Some(Logical::Decimal { precision, scale }) if scale <= AVRO_DIGITS => {
                parse_decimal(json, precision, scale).map(Scalar::Decimal)
            }
            Some(Logical::Uuid) => logical::read_uuid(json.as_str()?).map(Scalar::Uuid),
            // These decimals are shown as bytes, so a quoted number would be misread.
            Some(Logical::Decimal { .. } | Logical::Other)
                if matches!(node.kind, Kind::Bytes) && number_text(json).is_some() =>
            {
                None
            }
            Some(Logical::Other) if matches!(node.kind, Kind::Bytes) => as_latin1(node, json)
                .filter(|text| is_big_decimal(text))
                .map(Scalar::Latin1),
            _ => as_latin1(node, json).map(Scalar::Latin1),
        },
        _ => None,
    }
}

fn is_short_zero(text: &str, size: usize) -> bool {
    text.len() < size && text.bytes().all(|byte| byte == 0)
}

fn as_latin1<'a>(node: &Node, json: &'a Json<'_>) -> Option<&'a str> {
    let text = json
        .as_str()
        .filter(|text| text.chars().all(|c| c <= '\u{ff}'))?;
    (!matches!(node.kind, Kind::Fixed(size) if size != text.chars().count())).then_some(text)
}

/// Returns whether the characters encode a `big-decimal`: length-prefixed digits, then the scale.
fn is_big_decimal(text: &str) -> bool {
    let bytes: Vec<u8> = text.chars().map(|c| c as u8).collect();
    let mut input = Input::new(&bytes, 0);
    input.bytes().is_ok_and(|digits| !digits.is_empty())
        && input.long().is_ok()
        && input.finish().is_ok()
}

/// Returns the text of a JSON number, which may be quoted.
fn number_text<'a>(json: &'a Json<'_>) -> Option<Cow<'a, str>> {
    match json {
        Json::Number(text) => Some(Cow::Borrowed(text)),
        Json::String(text) => match syntax::read(text, syntax::RECORD_DIALECT) {
            Ok(Json::Number(text)) => Some(text),
            _ => None,
        },
        _ => None,
    }
}

fn parse_decimal(json: &Json<'_>, precision: usize, scale: usize) -> Option<BigInt> {
    // Cap the precision, because a short input with a large exponent could expand hugely.
    logical::parse_unscaled(&number_text(json)?, precision.min(2 * AVRO_DIGITS), scale)
}

/// Describes the expected input, for error messages.
pub(super) fn expectation(node: &Node, notation: Notation) -> String {
    if let Some(description) = node
        .logical
        .filter(|_| notation == Notation::Plain)
        .and_then(Logical::describe_expected)
    {
        return description;
    }

    match &node.kind {
        Kind::Null => "null".to_owned(),
        Kind::Boolean => "true or false".to_owned(),
        Kind::Int => "an int (a whole number of 32 bits)".to_owned(),
        Kind::Long => "a long (a whole number of 64 bits)".to_owned(),
        Kind::Bytes
            if notation == Notation::Plain && matches!(node.logical, Some(Logical::Other)) =>
        {
            r#"the encoded bytes of a big-decimal, such as "\u0002\u007d\u0002" for 12.5"#
                .to_owned()
        }
        Kind::Bytes => "bytes (a string of characters up to \\u00FF)".to_owned(),
        Kind::Fixed(size) => format!("{size} bytes (a string of characters up to \\u00FF)"),
        Kind::Enum(enumeration) => format!(
            "one of the symbols {}",
            join_first_names(enumeration.symbols.iter().map(String::as_str))
        ),
        Kind::Array(_) => "an array".to_owned(),
        Kind::Map(_) | Kind::Record(_) => "an object".to_owned(),
        kind => format!("a {}", kind.name()),
    }
}

impl Scalar<'_> {
    /// Encodes the value. `size` is set for a fixed type; other bytes get a length prefix.
    pub(super) fn write(&self, size: Option<usize>, out: &mut Vec<u8>) {
        match self {
            Scalar::Null => {}
            Scalar::Boolean(value) => out.push(u8::from(*value)),
            Scalar::Long(value) => write_long(out, *value),
            Scalar::Float(value) => out.extend_from_slice(&value.to_le_bytes()),
            Scalar::Double(value) => out.extend_from_slice(&value.to_le_bytes()),
            Scalar::String(text) => write_bytes(out, text.as_bytes()),
            Scalar::Uuid(bytes) => out.extend_from_slice(bytes),
            Scalar::Latin1(text) => {
                if size.is_none() {
                    write_long(out, text.chars().count() as i64);
                }
                out.extend(text.chars().map(|c| c as u8));
            }
            Scalar::Decimal(value) => {
                let bytes = value.to_signed_bytes_be();
                let padding = if value.sign() == Sign::Minus { 0xff } else { 0 };
                match size {
                    Some(size) => out.resize(out.len() + size.saturating_sub(bytes.len()), padding),
                    None => write_long(out, bytes.len() as i64),
                }
                out.extend_from_slice(&bytes);
            }
        }
    }
}
