//! JSON text as Jackson reads and writes it, which decides a schema's canonical text and so its id.
//!
//! `serde_json` cannot do it: it rounds long numbers, refuses `NaN`, and escapes in lower case.

use std::collections::HashMap;
use std::fmt::Write;
use std::hash::{DefaultHasher, Hash, Hasher};

use indexmap::IndexMap;

use super::decimal::Decimal;

/// Jackson refuses longer numbers.
const NUMBER_DIGITS: usize = 1_000;

pub(super) type Members = IndexMap<String, Json>;

/// A JSON value whose numbers are exact and whose members keep their order.
#[derive(Debug)]
pub(super) enum Json {
    Null,
    Bool(bool),
    /// The number as it is printed.
    Number(String),
    String(String),
    Array(Vec<Json>),
    Object(Box<Members>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    Compact,
    /// Compact, with the members of each object in the order of their names.
    Sorted,
    Indented,
}

impl Json {
    pub(super) fn members(&self) -> Option<&Members> {
        if let Json::Object(members) = self { Some(members) } else { None }
    }

    pub(super) fn get(&self, name: &str) -> Option<&Json> {
        self.members()?.get(name)
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        if let Json::String(text) = self { Some(text) } else { None }
    }

    /// Returns what tells this value from an equal one elsewhere in its document.
    pub(super) fn address(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Returns a hash that ignores the order of members. `known` keeps those of arrays and objects
    /// by their addresses, so that nested values are hashed once.
    pub(super) fn fingerprint(&self, known: &mut HashMap<usize, u64>) -> u64 {
        if let Some(hash) = known.get(&self.address()) {
            return *hash;
        }
        let mut hasher = DefaultHasher::new();
        match self {
            Json::Array(items) => items.iter().for_each(|item| item.fingerprint(known).hash(&mut hasher)),
            Json::Object(members) => {
                let mut entries: Vec<_> = members.iter().map(|(name, value)| (name, value.fingerprint(known))).collect();
                entries.sort_unstable();
                entries.hash(&mut hasher);
            }
            _ => return fingerprint(&self.to_text(Layout::Compact)),
        }
        *known.entry(self.address()).or_insert(hasher.finish())
    }

    pub(super) fn to_text(&self, layout: Layout) -> String {
        let mut out = String::new();
        self.write(layout, 0, &mut out);
        out
    }

    fn write(&self, layout: Layout, depth: usize, out: &mut String) {
        let (brackets, mut entries): (_, Vec<(Option<&str>, &Json)>) = match self {
            Json::Null => return out.push_str("null"),
            Json::Bool(value) => return out.push_str(if *value { "true" } else { "false" }),
            Json::Number(text) => return out.push_str(text),
            Json::String(text) => return write_string(text, out),
            Json::Array(items) => (['[', ']'], items.iter().map(|item| (None, item)).collect()),
            Json::Object(members) => (['{', '}'], members.iter().map(|(name, value)| (Some(name.as_str()), value)).collect()),
        };
        if layout == Layout::Sorted && self.members().is_some() {
            // Java orders strings by their UTF-16 units.
            entries.sort_by(|a, b| a.0.unwrap_or_default().encode_utf16().cmp(b.0.unwrap_or_default().encode_utf16()));
        }
        let break_line = |depth: usize, out: &mut String| {
            if layout == Layout::Indented && !entries.is_empty() {
                out.push('\n');
                out.extend(std::iter::repeat_n("  ", depth));
            }
        };
        out.push(brackets[0]);
        for (index, (name, value)) in entries.iter().enumerate() {
            if index > 0 {
                out.push(',');
            }
            break_line(depth + 1, out);
            if let Some(name) = name {
                write_string(name, out);
                out.push_str(if layout == Layout::Indented { ": " } else { ":" });
            }
            value.write(layout, depth + 1, out);
        }
        break_line(depth, out);
        out.push(brackets[1]);
    }

    /// Returns the value for the validator, which holds long numbers as the nearest `f64`.
    pub(super) fn to_value(&self) -> serde_json::Value {
        match self {
            Json::Null => serde_json::Value::Null,
            Json::Bool(value) => (*value).into(),
            Json::Number(text) => match (text.parse::<i64>(), text.parse::<u64>()) {
                (Ok(number), _) => number.into(),
                (_, Ok(number)) => number.into(),
                _ => text.parse::<f64>().unwrap_or_default().clamp(f64::MIN, f64::MAX).into(),
            },
            Json::String(text) => text.as_str().into(),
            Json::Array(items) => items.iter().map(Json::to_value).collect(),
            Json::Object(members) => members.iter().map(|(name, value)| (name.clone(), value.to_value())).collect(),
        }
    }
}

pub(super) fn fingerprint(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}

/// Returns a stranger's text for an error: on one line, without control characters, and short.
pub(super) fn excerpt(text: &str) -> String {
    let mut out = String::new();
    for (index, c) in text.chars().enumerate() {
        match c {
            _ if index == 300 => return out + "...",
            _ if c.is_control() => out.extend(c.escape_default()),
            _ => out.push(c),
        }
    }
    out
}

fn write_string(text: &str, out: &mut String) {
    out.push('"');
    let mut start = 0;
    for (at, byte) in text.bytes().enumerate().filter(|(_, byte)| matches!(byte, 0..0x20 | b'"' | b'\\')) {
        out.push_str(&text[start..at]);
        start = at + 1;
        let _ = match byte {
            8 => out.write_str("\\b"),
            12 => out.write_str("\\f"),
            b'\t' => out.write_str("\\t"),
            b'\n' => out.write_str("\\n"),
            b'\r' => out.write_str("\\r"),
            b'"' | b'\\' => write!(out, "\\{}", char::from(byte)),
            _ => write!(out, "\\u{byte:04X}"),
        };
    }
    out.push_str(&text[start..]);
    out.push('"');
}

/// Why a text cannot be read. The message ends in the line and the column.
pub(super) struct SyntaxError {
    pub(super) message: String,
    pub(super) too_deep: bool,
}

pub(super) struct Reader<'a> {
    text: &'a str,
    at: usize,
    max_depth: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(text: &'a str, max_depth: usize) -> Reader<'a> {
        Reader { text, at: 0, max_depth }
    }

    /// Reads the first value and leaves what follows it.
    pub(super) fn first(&mut self) -> Result<Json, SyntaxError> {
        self.value(0)
    }

    /// Reads a value that nothing but white space follows.
    pub(super) fn only(&mut self) -> Result<Json, SyntaxError> {
        let value = self.value(0)?;
        if self.peek().is_some() { Err(self.expected("the end of the text")) } else { Ok(value) }
    }

    fn error(&self, what: &str) -> SyntaxError {
        let before = &self.text[..self.at];
        let (line, column) = (before.matches('\n').count() + 1, before.chars().rev().take_while(|c| *c != '\n').count() + 1);
        SyntaxError { message: format!("{what} at line {line}, column {column}"), too_deep: false }
    }

    fn expected(&self, what: &str) -> SyntaxError {
        self.error(&match self.text[self.at..].chars().next() {
            Some('\u{feff}') => format!("expected {what} but found a byte order mark"),
            Some(c) => format!("expected {what} but found {c:?}"),
            None => format!("expected {what} but the text ends"),
        })
    }

    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn peek(&mut self) -> Option<u8> {
        while self.take(b" \t\n\r") {}
        self.byte()
    }

    fn take(&mut self, any_of: &[u8]) -> bool {
        let found = self.byte().is_some_and(|byte| any_of.contains(&byte));
        self.at += usize::from(found);
        found
    }

    fn take_token(&mut self, token: u8) -> bool {
        self.peek() == Some(token) && self.take(&[token])
    }

    fn value(&mut self, depth: usize) -> Result<Json, SyntaxError> {
        let close = match self.peek() {
            Some(b'{') => b'}',
            Some(b'[') => b']',
            Some(b'"') => return self.string().map(Json::String),
            _ => return self.scalar(),
        };
        if depth == self.max_depth {
            return Err(SyntaxError { too_deep: true, ..self.error(&format!("arrays and objects nest deeper than the limit of {depth}")) });
        }
        self.at += 1;
        let mut container = if close == b'}' { Json::Object(Box::default()) } else { Json::Array(Vec::new()) };
        let mut is_first = true;
        while !self.take_token(close) {
            if !std::mem::take(&mut is_first) && !self.take_token(b',') {
                return Err(self.expected(if close == b'}' { "',' or '}'" } else { "',' or ']'" }));
            }
            if let Json::Object(members) = &mut container {
                // A repeated name keeps its first place and gets its last value.
                members.insert(self.name()?, self.value(depth + 1)?);
            } else if let Json::Array(items) = &mut container {
                items.push(self.value(depth + 1)?);
            }
        }
        Ok(container)
    }

    fn name(&mut self) -> Result<String, SyntaxError> {
        if self.peek() != Some(b'"') {
            return Err(self.expected("a name in double quotes"));
        }
        let name = self.string()?;
        if self.take_token(b':') { Ok(name) } else { Err(self.expected("':'")) }
    }

    fn string(&mut self) -> Result<String, SyntaxError> {
        let start = self.at;
        let mut is_plain = true;
        self.at += 1;
        while !self.take(b"\"") {
            match self.byte() {
                None | Some(0..0x20) => return Err(self.expected("the closing '\"'")),
                Some(b'\\') => {
                    is_plain = false;
                    self.at += 1;
                    self.take(b"\"\\");
                }
                Some(_) => self.at += 1,
            }
        }
        if is_plain {
            return Ok(self.text[start + 1..self.at - 1].to_owned());
        }
        serde_json::from_str(&self.text[start..self.at]).map_err(|_| {
            self.at = start;
            self.error("an invalid escape, or half of a surrogate pair, is in the string")
        })
    }

    fn scalar(&mut self) -> Result<Json, SyntaxError> {
        let rest = &self.text[self.at..];
        let word = &rest[..rest.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || b"+-._".contains(byte)).count()];
        let value = match word {
            "null" => Json::Null,
            "true" => Json::Bool(true),
            "false" => Json::Bool(false),
            // Jackson reads these as numbers and writes them as strings.
            "NaN" | "Infinity" | "-Infinity" => Json::String(word.to_owned()),
            "+Infinity" | "+INF" => Json::String("Infinity".to_owned()),
            "-INF" => Json::String("-Infinity".to_owned()),
            _ => return self.number(),
        };
        self.at += word.len();
        Ok(value)
    }

    fn digits(&mut self) -> Result<usize, SyntaxError> {
        let count = self.text[self.at..].bytes().take_while(u8::is_ascii_digit).count();
        self.at += count;
        if count == 0 { Err(self.expected("a digit")) } else { Ok(count) }
    }

    fn number(&mut self) -> Result<Json, SyntaxError> {
        let start = self.at;
        if !self.take(b"-") && !self.byte().is_some_and(|byte| byte.is_ascii_digit()) {
            return Err(self.expected("a value"));
        }
        let mut digits = if self.take(b"0") { 1 } else { self.digits()? };
        let whole_end = self.at;
        if self.take(b".") {
            digits += self.digits()?;
        }
        if self.take(b"eE") {
            self.take(b"+-");
            digits += self.digits()?;
        }
        match &self.text[start..self.at] {
            _ if digits > NUMBER_DIGITS => Err(self.error(&format!("a number of more than {NUMBER_DIGITS} digits ends"))),
            text if self.at == whole_end && text != "-0" => Ok(Json::Number(text.to_owned())),
            text => match Decimal::parse(text) {
                Some(number) => Ok(Json::Number(number.to_string())),
                None => Err(self.error("a number whose exponent is out of range ends")),
            },
        }
    }
}
