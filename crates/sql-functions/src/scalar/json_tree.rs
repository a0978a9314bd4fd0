//! JSON as the JSON functions see it: numbers keep their digits, and text after the first value is ignored.

use std::borrow::Cow;
use std::fmt::Write;

use indexmap::IndexMap;

use crate::decimal;
use crate::failure::{Failure, Outcome};
use crate::limits::{ELEMENT_BYTES, MAX_VALUE_BYTES, push};

const MAX_DEPTH: usize = 200;

pub(super) enum Json<'a> {
    /// `true`, `false` or `null`.
    Word(&'a str),
    Number(&'a str),
    Text(Cow<'a, str>),
    Array(Vec<Json<'a>>),
    Object(IndexMap<Cow<'a, str>, Json<'a>>),
}

struct Reader<'a> {
    rest: &'a str,
    /// How many more values may follow.
    room: usize,
}

/// Returns nothing for a text of white space alone.
pub(super) fn parse(text: &str) -> Outcome<Option<Json<'_>>> {
    let mut reader = Reader { rest: text, room: MAX_VALUE_BYTES / ELEMENT_BYTES };
    if reader.peek().is_none() {
        return Ok(None);
    }
    let is_ended = |json: &Json, rest: &str| !matches!(json, Json::Number(_)) || rest.is_empty() || rest.starts_with(is_space);
    let json = reader.value(0).filter(|json| is_ended(json, reader.rest));
    json.map(Some).ok_or_else(|| {
        Failure::new(format!(
            "Invalid JSON format at byte {}, or more than {MAX_DEPTH} levels or a million values",
            text.len() - reader.rest.len()
        ))
    })
}

fn is_space(character: char) -> bool {
    matches!(character, ' ' | '\t' | '\n' | '\r')
}

impl<'a> Reader<'a> {
    fn peek(&mut self) -> Option<u8> {
        self.rest = self.rest.trim_start_matches(is_space);
        self.rest.bytes().next()
    }

    fn take(&mut self, byte: u8) -> Option<()> {
        self.peek().filter(|next| *next == byte).map(|_| self.rest = &self.rest[1..])
    }

    fn value(&mut self, depth: usize) -> Option<Json<'a>> {
        self.room = self.room.checked_sub(1).filter(|_| depth <= MAX_DEPTH)?;
        match self.peek()? {
            b'"' => self.text().map(Json::Text),
            b'[' => {
                let mut items = Vec::new();
                self.list(b']', &mut |reader| reader.value(depth + 1).map(|item| items.push(item)))?;
                Some(Json::Array(items))
            }
            b'{' => {
                let mut members = IndexMap::new();
                self.list(b'}', &mut |reader| {
                    let name = reader.text()?;
                    reader.take(b':')?;
                    members.insert(name, reader.value(depth + 1)?);
                    Some(())
                })?;
                Some(Json::Object(members))
            }
            _ => {
                let length = self.rest.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || b"+-._".contains(byte)).count();
                let word;
                (word, self.rest) = self.rest.split_at(length);
                if matches!(word, "true" | "false" | "null") {
                    Some(Json::Word(word))
                } else {
                    is_number(word).then_some(Json::Number(word))
                }
            }
        }
    }

    fn list(&mut self, close: u8, item: &mut dyn FnMut(&mut Self) -> Option<()>) -> Option<()> {
        self.rest = &self.rest[1..];
        if self.take(close).is_some() {
            return Some(());
        }
        loop {
            item(self)?;
            if self.take(b',').is_none() {
                return self.take(close);
            }
        }
    }

    fn text(&mut self) -> Option<Cow<'a, str>> {
        self.peek().filter(|next| *next == b'"')?;
        let (bytes, mut end, mut is_plain) = (self.rest.as_bytes(), 1, true);
        while *bytes.get(end)? != b'"' {
            is_plain &= bytes[end] >= b' ' && bytes[end] != b'\\';
            end += if bytes[end] == b'\\' { 2 } else { 1 };
        }
        let quoted;
        (quoted, self.rest) = self.rest.split_at(end + 1);
        if is_plain { Some(quoted[1..end].into()) } else { serde_json::from_str::<String>(quoted).ok().map(Cow::Owned) }
    }
}

fn is_number(word: &str) -> bool {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let (mantissa, exponent) = word.split_once(['e', 'E']).unwrap_or((word, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
    let whole = whole.strip_prefix('-').unwrap_or(whole);
    [whole, fraction, exponent.strip_prefix(['+', '-']).unwrap_or(exponent)].into_iter().all(is_digits)
        && (whole == "0" || !whole.starts_with('0'))
}

impl Json<'_> {
    /// Prints without white space. `is_plain` says that a number must not have an exponent.
    pub(super) fn to_json(&self, is_plain: bool) -> Outcome<String> {
        let mut out = String::new();
        self.write(is_plain, &mut out)?;
        Ok(out)
    }

    /// Returns the characters of a string, and anything else as JSON.
    pub(super) fn to_text(&self) -> Outcome<String> {
        if let Json::Text(text) = self { Ok(text.to_string()) } else { self.to_json(false) }
    }

    fn write(&self, is_plain: bool, out: &mut String) -> Outcome<()> {
        match self {
            Json::Word(word) => push(out, word),
            Json::Number(digits) if is_plain => push(out, &decimal::parse(digits)?.to_plain_string()),
            Json::Number(digits) => push(out, &decimal::java_text(&decimal::parse(digits)?)),
            Json::Text(text) => push(out, &quoted(text)),
            Json::Array(items) => write_list(out, ["[", "]"], items, |item, out| item.write(is_plain, out)),
            Json::Object(members) => write_list(out, ["{", "}"], members, |(name, value), out| {
                push(out, &(quoted(name) + ":"))?;
                value.write(is_plain, out)
            }),
        }
    }
}

pub(super) fn write_list<T>(
    out: &mut String,
    [open, close]: [&str; 2],
    items: impl IntoIterator<Item = T>,
    write: impl Fn(T, &mut String) -> Outcome<()>,
) -> Outcome<()> {
    push(out, open)?;
    for (index, item) in items.into_iter().enumerate() {
        push(out, if index == 0 { "" } else { "," })?;
        write(item, out)?;
    }
    push(out, close)
}

/// Quotes as Jackson does, whose hexadecimal digits are capitals.
pub(super) fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    for character in text.chars() {
        match "\"\\\u{8}\u{c}\n\r\t".find(character) {
            Some(index) => out.extend(['\\', char::from(b"\"\\bfnrt"[index])]),
            // Writing to a string cannot fail.
            None if character < ' ' => _ = write!(out, "\\u{:04X}", u32::from(character)),
            None => out.push(character),
        }
    }
    out + "\""
}
