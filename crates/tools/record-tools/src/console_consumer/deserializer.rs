//! Equivalents of Kafka's deserializers that produce the same text as Java's `toString`. Those with
//! lower-case names are ottla extensions. This is the list of formats for every reader of records.
//!
//! Source: `org.apache.kafka.common.serialization`.

use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_cli::exit::Failure;
use ottla_java::text::{exact_text, mixed_text};
use ottla_wire::common::java::number as java_number;

use super::format_error::FormatError;
use crate::readable;
use crate::schemaless::Encoding;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deserializer {
    Boolean,
    /// Prints the bytes unchanged.
    ByteArray,
    ByteBuffer,
    /// Prints ASCII characters as they are, and every other byte as `\xNN`.
    Bytes,
    Double,
    Float,
    Integer,
    Long,
    Short,
    String,
    Uuid,
    Void,
    Hex,
    Base64,
    /// Prints JSON.
    Schemaless(Encoding),
    /// Prints text as it is, other values of 4 or 8 bytes as numbers, and the rest as hex.
    Mixed,
}

const ALL: [(&str, Deserializer); 17] = [
    ("BooleanDeserializer", Deserializer::Boolean),
    ("ByteArrayDeserializer", Deserializer::ByteArray),
    ("ByteBufferDeserializer", Deserializer::ByteBuffer),
    ("BytesDeserializer", Deserializer::Bytes),
    ("DoubleDeserializer", Deserializer::Double),
    ("FloatDeserializer", Deserializer::Float),
    ("IntegerDeserializer", Deserializer::Integer),
    ("LongDeserializer", Deserializer::Long),
    ("ShortDeserializer", Deserializer::Short),
    ("StringDeserializer", Deserializer::String),
    ("UUIDDeserializer", Deserializer::Uuid),
    ("VoidDeserializer", Deserializer::Void),
    ("hex", Deserializer::Hex),
    ("base64", Deserializer::Base64),
    ("msgpack", Deserializer::Schemaless(Encoding::MessagePack)),
    ("protobuf", Deserializer::Schemaless(Encoding::Protobuf)),
    ("mixed", Deserializer::Mixed),
];

const PACKAGE: &str = "org.apache.kafka.common.serialization.";
/// Kafka's distribution has this class too. It prints JSON compactly, and ottla as it is stored.
const CONNECT_JSON: &str = "org.apache.kafka.connect.json.JsonDeserializer";

/// Returns the short names for help texts.
pub fn names() -> String {
    ALL.map(|(name, _)| name).join(", ")
}

/// Returns the deserializer that a flag or property names.
pub(crate) fn named(class: &str) -> Result<Deserializer, Failure> {
    Deserializer::parse(class, false).ok_or_else(|| {
        Failure::new(format!("unknown deserializer '{class}'"))
            .advise(format!("use one of {}", names()))
    })
}

impl Deserializer {
    /// Returns the deserializer with this class name. `strict` accepts only full class names;
    /// otherwise `IntegerDeserializer` and `integer` are accepted too.
    pub fn parse(class: &str, strict: bool) -> Option<Deserializer> {
        let class = class.trim();
        let find = |name: &str| {
            ALL.iter()
                .find(|(known, _)| *known == name)
                .map(|(_, found)| *found)
        };

        match class.strip_prefix(PACKAGE) {
            None if class == CONNECT_JSON => Some(Deserializer::String),
            Some(name) => find(name).filter(|found| found.is_kafkas()),
            None if strict => None,
            None if class == "text" => Some(Deserializer::String),
            None => find(class).or_else(|| {
                let wanted = format!("{class}Deserializer");
                ALL.iter()
                    .find(|(known, _)| known.eq_ignore_ascii_case(&wanted))
                    .map(|(_, found)| *found)
            }),
        }
    }

    fn is_kafkas(self) -> bool {
        self.name().ends_with("Deserializer")
    }

    /// Returns whether this only re-encodes the bytes, like hex, without interpreting them.
    pub(crate) fn is_byte_encoding(self) -> bool {
        matches!(self, Deserializer::Hex | Deserializer::Base64)
    }

    /// Returns whether the output is JSON.
    pub fn prints_json(self) -> bool {
        self.size() > 1 || matches!(self, Deserializer::Boolean | Deserializer::Schemaless(_))
    }

    /// Serializes `text`: the inverse of this deserializer.
    pub fn bytes_of(self, text: &str) -> Option<Vec<u8>> {
        Some(match self {
            Deserializer::String | Deserializer::ByteArray => text.into(),
            Deserializer::Short => text.parse::<i16>().ok()?.to_be_bytes().into(),
            Deserializer::Integer => text.parse::<i32>().ok()?.to_be_bytes().into(),
            Deserializer::Long => text.parse::<i64>().ok()?.to_be_bytes().into(),
            Deserializer::Float => text.parse::<f32>().ok()?.to_be_bytes().into(),
            Deserializer::Double => text.parse::<f64>().ok()?.to_be_bytes().into(),
            Deserializer::Boolean => vec![text.parse::<bool>().ok()?.into()],
            Deserializer::Uuid => uuid(text.as_bytes())?.into(),
            Deserializer::Hex => text
                .strip_prefix("0x")
                .unwrap_or(text)
                .as_bytes()
                .chunks(2)
                .map(hex_byte)
                .collect::<Option<_>>()?,
            Deserializer::Base64 => STANDARD.decode(text).ok()?,
            Deserializer::Bytes => {
                let mut parts = text.split("\\x").map(str::as_bytes);
                let mut bytes = parts.next()?.to_vec();
                for part in parts {
                    let (digits, rest) = part.split_at_checked(2)?;
                    bytes.push(hex_byte(digits)?);
                    bytes.extend_from_slice(rest);
                }
                bytes
            }
            Deserializer::ByteBuffer
            | Deserializer::Void
            | Deserializer::Schemaless(_)
            | Deserializer::Mixed => return None,
        })
    }

    pub fn name(self) -> &'static str {
        ALL.iter()
            .find(|(_, deserializer)| *deserializer == self)
            .map_or("", |(name, _)| name)
    }

    /// Deserializes `bytes` and appends the result as text.
    pub(crate) fn write(self, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), FormatError> {
        let wrong_size = |_| {
            FormatError::new(format!(
                "Size of data received by {} is not {}",
                self.name(),
                self.size()
            ))
        };

        let invalid = |text: String| Err(FormatError::new(text));

        match self {
            Deserializer::ByteArray => out.extend_from_slice(bytes),
            Deserializer::String => match std::str::from_utf8(bytes) {
                Ok(_) => out.extend_from_slice(bytes),
                Err(_) => out.extend_from_slice(String::from_utf8_lossy(bytes).as_bytes()),
            },
            Deserializer::Short => {
                let number = i16::from_be_bytes(bytes.try_into().map_err(wrong_size)?);
                append(out, format_args!("{number}"));
            }
            Deserializer::Integer => {
                let number = i32::from_be_bytes(bytes.try_into().map_err(wrong_size)?);
                append(out, format_args!("{number}"));
            }
            Deserializer::Long => {
                let number = i64::from_be_bytes(bytes.try_into().map_err(wrong_size)?);
                append(out, format_args!("{number}"));
            }
            Deserializer::Float => {
                let number = f32::from_be_bytes(bytes.try_into().map_err(wrong_size)?);
                out.extend_from_slice(java_number::float(number).as_bytes());
            }
            Deserializer::Double => {
                let number = f64::from_be_bytes(bytes.try_into().map_err(wrong_size)?);
                out.extend_from_slice(java_number::double(number).as_bytes());
            }
            Deserializer::Boolean => match bytes {
                [0] => out.extend_from_slice(b"false"),
                [1] => out.extend_from_slice(b"true"),
                [other] => {
                    return invalid(format!(
                        "Unexpected byte received by BooleanDeserializer: {other}"
                    ));
                }
                _ => {
                    return invalid(
                        "Size of data received by BooleanDeserializer is not 1".to_owned(),
                    );
                }
            },
            Deserializer::Bytes => {
                for &byte in bytes {
                    match byte {
                        b'\\' => out.extend_from_slice(b"\\x5C"),
                        b' '..=b'~' => out.push(byte),
                        _ => append(out, format_args!("\\x{byte:02X}")),
                    }
                }
            }
            Deserializer::ByteBuffer => append(
                out,
                format_args!(
                    "java.nio.HeapByteBuffer[pos=0 lim={0} cap={0}]",
                    bytes.len()
                ),
            ),
            Deserializer::Uuid => match uuid(bytes) {
                Some(text) => out.extend_from_slice(text.as_bytes()),
                None => {
                    return invalid(format!(
                        "Error parsing data into UUID: {}",
                        String::from_utf8_lossy(bytes)
                    ));
                }
            },
            Deserializer::Hex => readable::append_hex(bytes, out),
            Deserializer::Base64 => out.extend_from_slice(STANDARD.encode(bytes).as_bytes()),
            Deserializer::Schemaless(encoding) => match encoding.to_json(bytes) {
                Some(json) => out.extend_from_slice(json.as_bytes()),
                None => return invalid(format!("the data is not {}", encoding.description())),
            },
            Deserializer::Mixed => out.extend_from_slice(mixed_text(bytes).as_bytes()),
            Deserializer::Void => {
                return invalid("Data should be null for a VoidDeserializer.".to_owned());
            }
        }

        Ok(())
    }

    /// Like [`Deserializer::write`], for text that is compared: invalid UTF-8 stays distinct.
    pub(crate) fn write_exact(self, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), FormatError> {
        match self {
            Deserializer::String => self.write(exact_text(bytes).as_bytes(), out),
            _ => self.write(bytes, out),
        }
    }

    /// Deserializes `bytes` into one JSON value.
    pub(crate) fn to_json(self, bytes: &[u8]) -> Result<Vec<u8>, FormatError> {
        let mut text = Vec::new();
        self.write_exact(bytes, &mut text)?;

        // JSON has no numbers for NaN and the infinities.
        if !self.prints_json() || text == b"NaN" || text.ends_with(b"Infinity") {
            text = serde_json::Value::from(exact_text(&text))
                .to_string()
                .into();
        }
        Ok(text)
    }

    /// Returns the size of a value in bytes, for types with a fixed size.
    fn size(self) -> usize {
        match self {
            Deserializer::Short => 2,
            Deserializer::Integer | Deserializer::Float => 4,
            Deserializer::Long | Deserializer::Double => 8,
            _ => 1,
        }
    }
}

pub(super) fn append(out: &mut Vec<u8>, text: std::fmt::Arguments<'_>) {
    out.write_fmt(text)
        .expect("a Vec takes all that is written");
}

/// Parses exactly two hexadecimal digits.
fn hex_byte(digits: &[u8]) -> Option<u8> {
    let [high, low] = digits else {
        return None;
    };
    let high = char::from(*high).to_digit(16)?;
    let low = char::from(*low).to_digit(16)?;
    u8::try_from(high * 16 + low).ok()
}

/// Returns the lower-case form of a UUID that was sent as text.
fn uuid(bytes: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(bytes).ok()?;
    let parts: Vec<&str> = text.split('-').collect();
    let widths = [8, 4, 4, 4, 12];
    if parts.len() != widths.len() {
        return None;
    }

    // Like Java, zero-pad UUID groups that are too short.
    let filled: Option<Vec<String>> = parts
        .iter()
        .zip(widths)
        .map(|(part, width)| {
            let fits = (1..=width).contains(&part.len())
                && part.bytes().all(|byte| byte.is_ascii_hexdigit());
            fits.then(|| format!("{:0>width$}", part.to_ascii_lowercase()))
        })
        .collect();
    Some(filled?.join("-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(class: &str, bytes: &[u8]) -> Result<String, String> {
        let mut out = Vec::new();
        let deserializer = Deserializer::parse(class, false).ok_or("unknown")?;
        deserializer
            .write(bytes, &mut out)
            .map_err(|error| error.to_string())?;
        Ok(String::from_utf8(out).unwrap())
    }

    #[test]
    fn classes_are_known_by_whole_and_by_short_names() {
        let whole = "org.apache.kafka.common.serialization.LongDeserializer";
        for name in [whole, "LongDeserializer", "long"] {
            assert_eq!(
                Deserializer::parse(name, false),
                Some(Deserializer::Long),
                "{name}"
            );
        }
        assert_eq!(Deserializer::parse(whole, true), Some(Deserializer::Long));
        assert_eq!(Deserializer::parse("long", true), None);
        assert_eq!(Deserializer::parse("no.such.Deserializer", false), None);
    }

    #[test]
    fn numbers_are_big_endian_with_fixed_size() {
        assert_eq!(text("integer", b"ABCD"), Ok("1094861636".into()));
        assert_eq!(text("long", b"ABCDEFGH"), Ok("4702394921427289928".into()));
        assert_eq!(text("short", &[0xff, 0xfe]), Ok("-2".into()));
        assert_eq!(
            text("integer", b"ABCDE"),
            Err("Size of data received by IntegerDeserializer is not 4".into())
        );
        assert_eq!(text("boolean", &[1]), Ok("true".into()));
    }

    #[test]
    fn floating_point_is_written_as_java_does() {
        let double = |number: f64| text("double", &number.to_be_bytes()).unwrap();
        for (number, expected) in [
            (4.0, "4.0"),
            (-0.0, "-0.0"),
            (0.001, "0.001"),
            (0.00099, "9.9E-4"),
            (9_999_999.0, "9999999.0"),
            (10_000_000.0, "1.0E7"),
            (123.456, "123.456"),
            (1.5e300, "1.5E300"),
            (f64::NAN, "NaN"),
            (f64::NEG_INFINITY, "-Infinity"),
            (f64::MIN_POSITIVE, "2.2250738585072014E-308"),
        ] {
            assert_eq!(double(number), expected);
        }
        assert_eq!(text("float", &2.5f32.to_be_bytes()), Ok("2.5".into()));
        assert_eq!(text("float", &0.1f32.to_be_bytes()), Ok("0.1".into()));
    }

    #[test]
    fn bytes_and_uuids_print_as_in_java() {
        assert_eq!(
            text("bytes", b"a\\\x00\xff~"),
            Ok("a\\x5C\\x00\\xFF~".into())
        );
        assert_eq!(
            text("uuid", b"1-2-3-4-ABC"),
            Ok("00000001-0002-0003-0004-000000000abc".into())
        );
        assert!(text("uuid", b"hello").is_err());
        assert!(text("void", b"x").is_err());
        assert_eq!(text("string", b"\xff"), Ok("\u{fffd}".into()));
    }
}
