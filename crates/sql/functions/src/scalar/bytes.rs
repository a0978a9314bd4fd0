//! Functions that convert bytes to and from strings and numbers.

use bytes::Bytes;
use md5::{Digest, Md5};
use ottla_java::text::exact_text;
use ottla_sql_language::Value;

use crate::arguments::Arguments;
use crate::failure::{Failure, Outcome, fail};
use crate::function::{Function, functions};
use crate::java;

pub(crate) const FUNCTIONS: &[Function] = functions! { "STRING":
    "ENCODE" ["VARCHAR str, VARCHAR inputEncoding, VARCHAR outputEncoding -> VARCHAR"]
        "Converts a string from one of the encodings 'hex', 'utf8', 'ascii' and 'base64' to \
         another." Plain(encode);
    "FROM_BYTES" ["BYTES value, VARCHAR encoding -> VARCHAR"] "Converts bytes to a string in 'hex', 'utf8', 'ascii' or 'base64'."
        Plain(from_bytes);
    "MD5" ["VARCHAR s -> VARCHAR"] "Returns the MD5 digest of a string's UTF-8, in hexadecimal \
                                    digits."
        Plain(|a| Ok(hex(&Md5::digest(a.text(0)?)).into()));
    "TO_BYTES" ["VARCHAR value, VARCHAR encoding -> BYTES"] "Converts a string in 'hex', 'utf8', 'ascii' or 'base64' to bytes."
        Plain(|a| Encoding::from_name(a.text(1)?)?.read(a.text(0)?).map(Value::from));
    "UUID" ["-> VARCHAR", "BYTES bytes -> VARCHAR"] "Returns a random UUID, or the one that 16 bytes stand for." Plain(uuid).in_upper_case();
};

pub(crate) const CONVERSIONS: &[Function] = functions! { "CONVERSIONS":
    "BIGINT_FROM_BYTES" ["BYTES value -> BIGINT", "BYTES value, VARCHAR byteOrder -> BIGINT"]
        "Reads 8 bytes as a BIGINT, in the order 'BIG_ENDIAN' unless 'LITTLE_ENDIAN' is given."
        Plain(|a| big_endian(a).map(|bytes| i64::from_be_bytes(bytes).into()));
    "DOUBLE_FROM_BYTES" ["BYTES value -> DOUBLE", "BYTES value, VARCHAR byteOrder -> DOUBLE"]
        "Reads 8 bytes as a DOUBLE, in the order 'BIG_ENDIAN' unless 'LITTLE_ENDIAN' is given."
        Plain(|a| big_endian(a).map(|bytes| f64::from_be_bytes(bytes).into()));
    "INT_FROM_BYTES" ["BYTES value -> INT", "BYTES value, VARCHAR byteOrder -> INT"]
        "Reads 4 bytes as an INT, in the order 'BIG_ENDIAN' unless 'LITTLE_ENDIAN' is given."
        Plain(|a| big_endian(a).map(|bytes| i32::from_be_bytes(bytes).into()));
};

#[derive(Clone, Copy, PartialEq)]
enum Encoding {
    Hex,
    Utf8,
    Ascii,
    Base64,
}

impl Encoding {
    fn from_name(name: &str) -> Outcome<Encoding> {
        Ok(match name.to_ascii_lowercase().as_str() {
            "hex" => Encoding::Hex,
            "utf8" => Encoding::Utf8,
            "ascii" => Encoding::Ascii,
            "base64" => Encoding::Base64,
            _ => fail!(
                "Unknown encoding type '{name}'. Supported formats are 'hex', 'utf8', 'ascii', and \
                 'base64'."
            ),
        })
    }

    fn read(self, text: &str) -> Outcome<Bytes> {
        match self {
            Encoding::Hex => {
                let digit = |byte: Option<&u8>| char::from(*byte?).to_digit(16);
                let bytes = text
                    .as_bytes()
                    .chunks(2)
                    .map(|pair| Some((digit(pair.first())? * 16 + digit(pair.get(1))?) as u8));
                bytes.collect::<Option<Bytes>>().ok_or_else(|| {
                    Failure::new("The string is not made of pairs of hexadecimal digits")
                })
            }
            Encoding::Utf8 => Ok(Bytes::copy_from_slice(text.as_bytes())),
            Encoding::Ascii => Ok(text
                .chars()
                .map(|character| {
                    if character.is_ascii() {
                        character as u8
                    } else {
                        b'?'
                    }
                })
                .collect()),
            Encoding::Base64 => java::from_base64(text),
        }
    }

    fn write(self, bytes: &[u8]) -> String {
        match self {
            Encoding::Hex => hex(bytes),
            Encoding::Utf8 => exact_text(bytes).into_owned(),
            // A byte above 127 is invalid in UTF-8 too, if it stands alone.
            Encoding::Ascii => bytes.chunks(1).map(exact_text).collect(),
            Encoding::Base64 => java::base64(bytes),
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes
        .iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .filter_map(|digit| char::from_digit(digit.into(), 16))
        .collect()
}

fn from_bytes(arguments: Arguments) -> Outcome {
    let encoding = Encoding::from_name(arguments.text(1)?)?;
    let text = encoding.write(arguments.bytes(0)?);
    Ok(if encoding == Encoding::Hex {
        text.to_ascii_uppercase()
    } else {
        text
    }
    .into())
}

/// More lenient than `TO_BYTES`: accepts `0x…`, `x'…'`, and standard or URL-safe Base64 mixed with
/// other characters.
fn encode(arguments: Arguments) -> Outcome {
    let text = arguments.text(0)?;
    let from = Encoding::from_name(arguments.text(1)?)?;
    let to = Encoding::from_name(arguments.text(2)?)?;
    let plain = match from {
        _ if from == to => fail!("The two encodings must differ"),
        Encoding::Hex => match text.strip_prefix("0x") {
            Some(digits) => "0".repeat(digits.len() % 2) + digits,
            None => text
                .strip_prefix(['x', 'X'])
                .and_then(|rest| rest.strip_prefix('\'')?.strip_suffix('\''))
                .unwrap_or(text)
                .to_owned(),
        },
        Encoding::Base64 => {
            let mut digits = text
                .split('=')
                .next()
                .unwrap_or("")
                .replace('-', "+")
                .replace('_', "/");
            digits
                .retain(|character| character.is_ascii_alphanumeric() || "+/".contains(character));
            // A single leftover Base64 digit encodes no byte.
            digits.truncate(digits.len() - usize::from(digits.len() % 4 == 1));
            digits
        }
        _ => text.to_owned(),
    };

    Ok(to.write(&from.read(&plain)?).into())
}

fn uuid(arguments: Arguments) -> Outcome {
    let mut bytes = [0; 16];
    match arguments.get(0) {
        Value::Bytes(given) if given.len() == 16 => bytes.copy_from_slice(given),
        Value::Bytes(_) => return Ok(Value::Null),
        _ => {
            getrandom::fill(&mut bytes).map_err(|error| Failure::new(error.to_string()))?;
            // Set the UUID's version (4) and variant (1) bits.
            (bytes[6], bytes[8]) = (bytes[6] & 0x0f | 0x40, bytes[8] & 0x3f | 0x80);
        }
    }
    Ok([0..4, 4..6, 6..8, 8..10, 10..16]
        .map(|part| hex(&bytes[part]))
        .join("-")
        .into())
}

/// Returns the first argument in big-endian order. The second names its byte order.
fn big_endian<const N: usize>(arguments: Arguments) -> Outcome<[u8; N]> {
    let given = arguments.bytes(0)?;
    let Ok(mut bytes) = <[u8; N]>::try_from(&given[..]) else {
        fail!(
            "Number of bytes must be equal to {N}, but found {}",
            given.len()
        )
    };
    match arguments
        .text_or(1, "BIG_ENDIAN")
        .to_ascii_uppercase()
        .as_str()
    {
        "BIG_ENDIAN" => {}
        "LITTLE_ENDIAN" => bytes.reverse(),
        other => {
            fail!("Byte order must be BIG_ENDIAN or LITTLE_ENDIAN. Unknown byte order '{other}'.")
        }
    }
    Ok(bytes)
}
