//! A non-recursive JSON tokenizer that preserves digits, escapes, key order and duplicate keys.
//! Validation is left to serde_json.

use ottla_wire::common::text::without_mark;
use serde::de::IgnoredAny;

/// How many levels of JSON within a string are unescaped.
const MAX_NESTED_DOCUMENTS: usize = 3;

/// Returns whether `text` is a single valid JSON value, with no depth limit.
pub(crate) fn is_json(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// An iterator over the tokens of valid JSON. A token's first byte indicates its kind.
pub(crate) struct Tokens<'a>(&'a str);

impl<'a> Tokens<'a> {
    pub(crate) fn new(json: &'a str) -> Tokens<'a> {
        Tokens(json)
    }

    /// Returns the first byte of the next token.
    pub(crate) fn peek(&self) -> Option<u8> {
        self.0.trim_ascii_start().bytes().next()
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let rest = self.0.trim_ascii_start();
        let bytes = rest.as_bytes();
        let length = match bytes.first()? {
            b'{' | b'}' | b'[' | b']' | b',' | b':' => 1,
            b'"' => string_length(bytes)?,
            _ => bytes
                .iter()
                .position(|byte| matches!(byte, b',' | b']' | b'}' | ..=b' '))
                .unwrap_or(bytes.len())
                .max(1),
        };
        let (token, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        Some(token)
    }
}

/// Returns JSON with the escapes in its strings decoded, for searching. A string that holds JSON is
/// decoded again. Returns `None` if the bytes have no escapes or are not JSON.
pub(crate) fn unescaped(bytes: &[u8]) -> Option<String> {
    unescape_strings(bytes, MAX_NESTED_DOCUMENTS)
}

fn unescape_strings(bytes: &[u8], levels: usize) -> Option<String> {
    memchr::memchr(b'\\', bytes)?;
    let mut rest = without_mark(str::from_utf8(bytes).ok()?);
    if !is_json(rest) {
        return None;
    }

    let mut text = String::with_capacity(rest.len());
    while let Some(start) = rest.find('"') {
        let end = start + string_length(&rest.as_bytes()[start..])?;
        match serde_json::from_str::<String>(&rest[start..end]) {
            Ok(content) => {
                let nested = levels
                    .checked_sub(1)
                    .and_then(|levels| unescape_strings(content.as_bytes(), levels));
                text.extend([&rest[..=start], nested.as_deref().unwrap_or(&content), "\""]);
            }
            // Half of a surrogate pair is no character.
            Err(_) => text.push_str(&rest[..end]),
        }
        rest = &rest[end..];
    }
    Some(text + rest)
}

/// Returns the length of the JSON string at the start of `bytes`, including its quotes.
pub(crate) fn string_length(bytes: &[u8]) -> Option<usize> {
    let mut at = 1;
    loop {
        at += memchr::memchr2(b'"', b'\\', bytes.get(at..)?)?;
        if bytes[at] == b'"' {
            return Some(at + 1);
        }
        at += 2;
    }
}
