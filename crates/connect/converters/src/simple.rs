//! The converters of strings, bytes, numbers and booleans.
//!
//! Source: `StringConverter`, `ByteArrayConverter`, `NumberConverter`, `BooleanConverter`.

use ottla_connect_api::{
    Bytes, Config, ConfigKey, ConfigType, ConnectError, Data, HeaderConverter, Importance, Result,
};
use ottla_connect_api::{Schema, SchemaRef, Type, Value};
use ottla_data::validation::java_class;

pub(crate) const STRING_KEYS: &[ConfigKey] = &[ConfigKey::new(
    "converter.encoding",
    ConfigType::String,
    "The character set of the bytes.",
)
.default("UTF-8")
.check(|name| Encoding::from_name(name).map(drop))
.importance(Importance::High)];

/// The characters of windows-1252's bytes 0x80 to 0x9f. All others are those of ISO-8859-1.
const WINDOWS_1252: &str = "€\u{fffd}‚ƒ„…†‡ˆ‰Š‹Œ\u{fffd}Ž\u{fffd}\u{fffd}‘’“”•–—˜™š›œ\u{fffd}žŸ";

#[derive(Clone, Copy, PartialEq)]
enum Encoding {
    Utf8,
    /// Big-endian with a byte order mark. Either order is read.
    Utf16,
    Utf16Be,
    Utf16Le,
    Ascii,
    Latin1,
    Windows1252,
}

impl Encoding {
    fn from_name(name: &str) -> Result<Encoding, String> {
        Ok(
            match name.to_ascii_uppercase().replace(['-', '_'], "").as_str() {
                "UTF8" => Encoding::Utf8,
                "UTF16" => Encoding::Utf16,
                "UTF16BE" => Encoding::Utf16Be,
                "UTF16LE" => Encoding::Utf16Le,
                "USASCII" | "ASCII" => Encoding::Ascii,
                "ISO88591" | "LATIN1" => Encoding::Latin1,
                "WINDOWS1252" | "CP1252" => Encoding::Windows1252,
                _ => return Err(
                    "Use UTF-8, UTF-16, UTF-16BE, UTF-16LE, US-ASCII, ISO-8859-1 or windows-1252"
                        .to_owned(),
                ),
            },
        )
    }

    /// Unmappable characters become question marks, as in Java.
    fn encode(self, text: String) -> Vec<u8> {
        let byte = |character: char| match (self, u8::try_from(character)) {
            (Encoding::Ascii, Ok(0x80..)) | (Encoding::Windows1252, Ok(0x80..0xa0)) => b'?',
            (_, Ok(byte)) => byte,
            (Encoding::Windows1252, _) if character != char::REPLACEMENT_CHARACTER => WINDOWS_1252
                .chars()
                .position(|known| known == character)
                .map_or(b'?', |index| 0x80 + index as u8),
            _ => b'?',
        };

        match self {
            Encoding::Utf8 => text.into_bytes(),
            Encoding::Utf16 if !text.is_empty() => {
                Encoding::Utf16Be.encode(format!("\u{feff}{text}"))
            }
            Encoding::Utf16 | Encoding::Utf16Be => {
                text.encode_utf16().flat_map(u16::to_be_bytes).collect()
            }
            Encoding::Utf16Le => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            _ => text.chars().map(byte).collect(),
        }
    }

    /// Invalid bytes become U+FFFD, as in Java.
    fn decode(self, bytes: &[u8]) -> String {
        let decode_utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
            let (pairs, odd) = bytes.as_chunks();
            String::from_utf16_lossy(
                &pairs
                    .iter()
                    .map(|pair| unit(*pair))
                    .chain(odd.iter().map(|_| 0xfffd))
                    .collect::<Vec<_>>(),
            )
        };

        let character = |byte: &u8| match (self, *byte) {
            (Encoding::Ascii, 0x80..) => char::REPLACEMENT_CHARACTER,
            (Encoding::Windows1252, 0x80..0xa0) => WINDOWS_1252
                .chars()
                .nth(usize::from(byte - 0x80))
                .unwrap_or_default(),
            _ => char::from(*byte),
        };

        match (self, bytes) {
            // The strict check is several times as fast as the lossy one.
            (Encoding::Utf8, _) => str::from_utf8(bytes).map_or_else(
                |_| String::from_utf8_lossy(bytes).into_owned(),
                str::to_owned,
            ),
            (Encoding::Utf16, [0xff, 0xfe, rest @ ..]) | (Encoding::Utf16Le, rest) => {
                decode_utf16(rest, u16::from_le_bytes)
            }
            (Encoding::Utf16, [0xfe, 0xff, rest @ ..])
            | (Encoding::Utf16 | Encoding::Utf16Be, rest) => decode_utf16(rest, u16::from_be_bytes),
            _ => bytes.iter().map(character).collect(),
        }
    }
}

pub(crate) struct StringConverter {
    encoding: Encoding,
    schema: SchemaRef,
}

impl StringConverter {
    pub(crate) fn new(config: &Config) -> Result<StringConverter> {
        let encoding = Encoding::from_name(config.string("converter.encoding"))
            .map_err(ConnectError::config)?;
        Ok(StringConverter {
            encoding,
            schema: Schema::shared(Type::String, true),
        })
    }
}

impl HeaderConverter for StringConverter {
    fn encode(&mut self, data: &Data) -> Result<Option<Bytes>> {
        let text = match &data.value {
            Value::Null => return Ok(None),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        Ok(Some(self.encoding.encode(text).into()))
    }

    fn decode(&mut self, bytes: Option<&Bytes>) -> Result<Data> {
        Ok(Data::new(
            self.schema.clone(),
            bytes.map(|bytes| self.encoding.decode(bytes)),
        ))
    }
}

/// Passes bytes through, and encodes numbers and booleans as big-endian bytes.
pub(crate) struct BinaryConverter {
    /// The first word of Java's class, such as `Long`.
    name: &'static str,
    schema: SchemaRef,
}

impl BinaryConverter {
    pub(crate) fn new(name: &'static str, ty: Type) -> BinaryConverter {
        BinaryConverter {
            name,
            schema: Schema::shared(ty, true),
        }
    }
}

impl HeaderConverter for BinaryConverter {
    fn encode(&mut self, data: &Data) -> Result<Option<Bytes>> {
        let name = self.name;
        let ty = &self.schema.ty;
        let is_number = !matches!(ty, Type::Bytes | Type::Boolean);
        if let Some(given) = data
            .schema
            .as_ref()
            .filter(|given| !is_number && given.ty != *ty)
        {
            return Err(ConnectError::data(format!(
                "Invalid schema type for {name}Converter: {}",
                given.ty.name()
            )));
        }

        Ok(Some(match (ty, &data.value) {
            (_, Value::Null) => return Ok(None),
            (Type::Bytes, Value::Bytes(bytes)) => bytes.clone(),
            (Type::Boolean, Value::Boolean(value)) => {
                Bytes::from_static(if *value { &[1] } else { &[0] })
            }
            (Type::Int16, Value::Int16(number)) => Bytes::copy_from_slice(&number.to_be_bytes()),
            (Type::Int32, Value::Int32(number)) => Bytes::copy_from_slice(&number.to_be_bytes()),
            (Type::Int64, Value::Int64(number)) => Bytes::copy_from_slice(&number.to_be_bytes()),
            (Type::Float32, Value::Float32(number)) => {
                Bytes::copy_from_slice(&number.to_be_bytes())
            }
            // Java serializes every NaN with the same bits.
            (Type::Float64, Value::Float64(number)) if number.is_nan() => {
                Bytes::from_static(&[0x7f, 0xf8, 0, 0, 0, 0, 0, 0])
            }
            (Type::Float64, Value::Float64(number)) => {
                Bytes::copy_from_slice(&number.to_be_bytes())
            }
            (_, other) => {
                let class = java_class(other);
                return Err(ConnectError::data(match is_number {
                    true => format!(
                        "Failed to serialize to {} (was class {class})",
                        name.to_lowercase()
                    ),
                    false => format!(
                        "{name}Converter is not compatible with objects of type class {class}"
                    ),
                }));
            }
        }))
    }

    fn decode(&mut self, bytes: Option<&Bytes>) -> Result<Data> {
        let Some(bytes) = bytes else {
            return Ok(Data::new(self.schema.clone(), Value::Null));
        };
        let value = match (&self.schema.ty, &bytes[..]) {
            (Type::Bytes, _) => Some(Value::Bytes(bytes.clone())),
            (Type::Boolean, [byte @ (0 | 1)]) => Some(Value::Boolean(*byte == 1)),
            (Type::Int16, bytes) => bytes
                .try_into()
                .ok()
                .map(i16::from_be_bytes)
                .map(Value::Int16),
            (Type::Int32, bytes) => bytes
                .try_into()
                .ok()
                .map(i32::from_be_bytes)
                .map(Value::Int32),
            (Type::Int64, bytes) => bytes
                .try_into()
                .ok()
                .map(i64::from_be_bytes)
                .map(Value::Int64),
            (Type::Float32, bytes) => bytes
                .try_into()
                .ok()
                .map(f32::from_be_bytes)
                .map(Value::Float32),
            (Type::Float64, bytes) => bytes
                .try_into()
                .ok()
                .map(f64::from_be_bytes)
                .map(Value::Float64),
            _ => None,
        };

        let invalid = || {
            format!(
                "Failed to deserialize {}: the {} bytes are not one. Check the converter.",
                self.name.to_lowercase(),
                bytes.len()
            )
        };

        Ok(Data::new(
            self.schema.clone(),
            value.ok_or_else(|| ConnectError::data(invalid()))?,
        ))
    }
}
