//! `--input values` sends each JSON document, or each element of a top-level array, as a record.
//!
//! Invariant: only the whitespace between tokens is removed. Numbers, escapes and the order of
//! fields stay as they were written.

use std::collections::BTreeMap;
use std::io;

use anyhow::{anyhow, bail};
use ottla_cli::exit::excerpt;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use super::stream::{Item, Stream};
use crate::console_producer::input::reject_nul;
use crate::json_tokens::Tokens;

pub(super) fn split(stream: &mut Stream, key_field: Option<&str>) -> anyhow::Result<()> {
    while let Some(first) = next_token(stream)? {
        if first == b'[' {
            split_array(stream, key_field)?;
        } else {
            read_value(stream, key_field)?;
        }
    }
    Ok(())
}

/// Skips whitespace, and returns the byte after it.
fn next_token(stream: &mut Stream) -> io::Result<Option<u8>> {
    while stream
        .peek(0)?
        .is_some_and(|byte| byte.is_ascii_whitespace())
    {
        stream.consume(1);
    }
    stream.peek(0)
}

/// Queues each element of the array whose `[` is next in the stream.
fn split_array(stream: &mut Stream, key_field: Option<&str>) -> anyhow::Result<()> {
    let first_line = stream.line;
    let mut needs_comma = false;
    stream.consume(1);

    loop {
        match next_token(stream)? {
            None => bail!(
                "the array that starts on line {first_line} has no closing ]; check that the input \
                 is complete"
            ),
            Some(b']') => break,
            Some(b',') if needs_comma => stream.consume(1),
            Some(_) if needs_comma => bail!(
                "line {} is not valid JSON: expected `,` or `]`",
                stream.line
            ),
            Some(_) => read_value(stream, key_field)?,
        }
        // Values and commas alternate.
        needs_comma = !needs_comma;
    }

    stream.consume(1);
    Ok(())
}

/// Checks the syntax of the next value, and queues it without whitespace.
fn read_value(stream: &mut Stream, key_field: Option<&str>) -> anyhow::Result<()> {
    let number = stream.line;
    let (parsed, length) = if matches!(stream.peek(0)?, Some(b'{' | b'[' | b'"')) {
        let mut deserializer = serde_json::Deserializer::from_reader(&mut *stream);
        let parsed = IgnoredAny::deserialize(&mut deserializer);
        (parsed, stream.cursor)
    } else {
        // Parse the whole token as one value, or `2026-11-30` would become three numbers.
        let mut length = 1;
        while !matches!(stream.peek(length)?, None | Some(b',' | b']' | ..=b' ')) {
            length += 1;
        }
        (serde_json::from_slice(&stream.pending()[..length]), length)
    };

    match parsed {
        Ok(IgnoredAny) => {}
        Err(error) if error.is_io() => return Err(io::Error::from(error).into()),
        Err(error) if error.is_eof() => {
            bail!(
                "the JSON value that starts on line {number} is incomplete; check for a missing \
                 bracket or quote"
            )
        }
        Err(error) => {
            // Quote the text around the error, from at most 20 bytes before it and within its line.
            let before = &stream.pending()[..length.saturating_sub(1)];
            let start = memchr::memrchr2(b'\r', b'\n', before)
                .map_or(0, |at| at + 1)
                .max(length.saturating_sub(20));
            stream.consume(start);
            let near: Vec<u8> = stream
                .pending()
                .iter()
                .copied()
                .take(40)
                .take_while(|byte| !b"\r\n".contains(byte))
                .collect();
            reject_nul(&near, stream.line)?;

            // The position in serde_json's message counts from the start of this value, so drop it.
            let message = error.to_string();
            let reason = message.split(" at line ").next().unwrap_or_default();
            bail!(
                "line {} is not valid JSON: {reason} near '{}'",
                stream.line,
                excerpt(near.trim_ascii())
            );
        }
    }

    let mut json = String::with_capacity(length);
    json.extend(Tokens::new(stream.text(length)?));
    let key = key_field
        .map(|field| extract_key(&json, field))
        .transpose()
        .map_err(|reason| anyhow!("line {number}: {reason}"))?;

    stream.consume(length);
    stream.push(Item::Record {
        number,
        key,
        value: json.into_bytes(),
    });
    Ok(())
}

/// Extracts a JSON field as the record key: strings unquoted, other values as compact JSON. Dots in
/// `field` select nested objects, unless a field has that exact name.
pub(super) fn extract_key(json: &str, field: &str) -> Result<Vec<u8>, String> {
    let mut fields: BTreeMap<String, &RawValue> = serde_json::from_str(json).map_err(|_| {
        "--key-field needs a JSON object; arrays of objects and indented JSON need --input values, \
         and CSV --input csv"
    })?;

    let mut path = field;
    while !fields.contains_key(path)
        && let Some((outer, rest)) = path.split_once('.')
        && let Some(Ok(inner)) = fields
            .get(outer)
            .copied()
            .map(|value| serde_json::from_str(value.get()))
    {
        fields = inner;
        path = rest;
    }

    match fields.get(path).copied().map(RawValue::get) {
        None => Err(format!(
            "the key field '{field}' is missing; found: {}",
            excerpt(fields.into_keys().collect::<Vec<_>>().join(", "))
        )),
        Some("null") => Err(format!("the key field '{field}' is null")),
        Some(text) if text.starts_with('"') => serde_json::from_str(text)
            .map(String::into_bytes)
            .map_err(|_| format!("the key field '{field}' is not valid Unicode")),
        Some(text) => Ok(Tokens::new(text).collect::<String>().into_bytes()),
    }
}
