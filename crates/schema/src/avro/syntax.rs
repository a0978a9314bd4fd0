//! Reads JSON. `serde_json` does not serve here: schemas may have comments, decimals need all their
//! digits, and records nest deeper than it allows.

use std::borrow::Cow;

use indexmap::IndexMap;

use crate::limits::{AVRO_DEPTH, AVRO_DIGITS};

/// Of two members with one key, the first gives the position and the last gives the value.
pub(super) type Members<'a> = IndexMap<Cow<'a, str>, Json<'a>>;

#[derive(Clone, Debug, PartialEq)]
pub enum Json<'a> {
    Null,
    Bool(bool),
    /// A number as it was written.
    Number(Cow<'a, str>),
    /// What a schema keeps of a number with a fraction or an exponent.
    Double(f64),
    String(Cow<'a, str>),
    Array(Vec<Json<'a>>),
    Object(Box<Members<'a>>),
}

impl<'a> Json<'a> {
    pub(super) fn get(&self, key: &str) -> Option<&Json<'a>> {
        if let Json::Object(members) = self { members.get(key) } else { None }
    }

    pub fn as_str(&self) -> Option<&str> {
        if let Json::String(text) = self { Some(text) } else { None }
    }

    /// Returns a number that has no fraction or exponent and fits 64 bits.
    pub(super) fn as_long(&self) -> Option<i64> {
        if let Json::Number(text) = self { text.parse().ok() } else { None }
    }

    pub(super) fn as_int(&self) -> Option<i32> {
        self.as_long()?.try_into().ok()
    }

    /// Returns whether the value contains an integer that does not fit 64 bits.
    pub(super) fn has_big_integer(&self) -> bool {
        match self {
            Json::Number(_) => self.as_long().is_none(),
            Json::Array(items) => items.iter().any(Json::has_big_integer),
            Json::Object(members) => members.values().any(Json::has_big_integer),
            _ => false,
        }
    }

    /// Returns the value as a schema keeps it, unless it nests deeper than `depth`.
    pub(super) fn kept(&self, depth: usize) -> Option<Json<'static>> {
        Some(match self {
            Json::Null => Json::Null,
            Json::Bool(value) => Json::Bool(*value),
            Json::Number(text) if text.contains(['.', 'e', 'E']) => Json::Double(text.parse().ok()?),
            Json::Number(text) if text == "-0" => Json::Number("0".into()),
            Json::Number(text) => Json::Number(text.to_string().into()),
            Json::Double(value) => Json::Double(*value),
            Json::String(text) => Json::String(text.to_string().into()),
            Json::Array(items) => {
                let depth = depth.checked_sub(1)?;
                Json::Array(items.iter().map(|item| item.kept(depth)).collect::<Option<_>>()?)
            }
            Json::Object(members) => {
                let depth = depth.checked_sub(1)?;
                let members = members.iter().map(|(key, value)| Some((key.to_string().into(), value.kept(depth)?)));
                Json::Object(Box::new(members.collect::<Option<_>>()?))
            }
        })
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Dialect {
    /// Comments are allowed before the end, and half a surrogate pair becomes `?`, as in Java.
    Schema,
    Record,
}

pub(super) enum SyntaxError {
    Malformed(String),
    TooDeep(String),
}

pub(super) fn read(text: &str, dialect: Dialect) -> Result<Json<'_>, SyntaxError> {
    let mut reader = Reader { text, at: 0, dialect };
    reader.document().map_err(|problem| {
        let before = &text.as_bytes()[..reader.at.min(text.len())];
        let line = before.iter().filter(|&&byte| byte == b'\n').count() + 1;
        let column = before.iter().rev().take_while(|&&byte| byte != b'\n').filter(|&&byte| byte & 0xc0 != 0x80).count() + 1;
        let place = format!("line {line}, column {column}");
        match problem {
            Problem::TooDeep => SyntaxError::TooDeep(format!("the JSON nests deeper than the limit of {AVRO_DEPTH} levels at {place}")),
            Problem::Expected(what) if reader.at >= text.len() => {
                SyntaxError::Malformed(format!("the JSON ends too early at {place}: expected {what}"))
            }
            Problem::Expected(what) => SyntaxError::Malformed(format!("invalid JSON at {place}: expected {what}")),
        }
    })
}

enum Problem {
    Expected(&'static str),
    TooDeep,
}

/// An array that is being read, or an object with the key whose value comes next.
enum Open<'a> {
    Array(Vec<Json<'a>>),
    Object(Box<Members<'a>>, Cow<'a, str>),
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
    dialect: Dialect,
}

impl<'a> Reader<'a> {
    fn document(&mut self) -> Result<Json<'a>, Problem> {
        let mut open = Vec::new();
        loop {
            let Some(mut value) = self.begin_value(&mut open)? else { continue };
            loop {
                match open.pop() {
                    None if self.text[self.at..].bytes().all(|byte| byte <= b' ') => return Ok(value),
                    None => return Err(Problem::Expected("nothing after the value")),
                    Some(Open::Array(mut items)) => {
                        items.push(value);
                        if self.token(b',')? {
                            open.push(Open::Array(items));
                            break;
                        }
                        self.expect(b']', "',' or ']'")?;
                        value = Json::Array(items);
                    }
                    Some(Open::Object(mut members, key)) => {
                        members.insert(key, value);
                        if self.token(b',')? {
                            open.push(Open::Object(members, self.key()?));
                            break;
                        }
                        self.expect(b'}', "',' or '}'")?;
                        value = Json::Object(members);
                    }
                }
            }
        }
    }

    /// Returns the next value, or adds to `open` if that value has content.
    fn begin_value(&mut self, open: &mut Vec<Open<'a>>) -> Result<Option<Json<'a>>, Problem> {
        if open.len() > AVRO_DEPTH {
            return Err(Problem::TooDeep);
        }
        if self.token(b'[')? {
            if self.token(b']')? {
                return Ok(Some(Json::Array(Vec::new())));
            }
            open.push(Open::Array(Vec::new()));
            return Ok(None);
        }
        if self.take("{") {
            if self.token(b'}')? {
                return Ok(Some(Json::Object(Box::default())));
            }
            open.push(Open::Object(Box::default(), self.key()?));
            return Ok(None);
        }
        Ok(Some(match self.peek() {
            Some(b'-' | b'0'..=b'9') => self.number()?,
            _ if self.take("\"") => Json::String(self.string()?),
            _ if self.take("null") => Json::Null,
            _ if self.take("true") => Json::Bool(true),
            _ if self.take("false") => Json::Bool(false),
            _ if self.text[self.at..].starts_with('\u{feff}') => return Err(Problem::Expected("a value, not a byte order mark")),
            _ => return Err(Problem::Expected("a value")),
        }))
    }

    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn take(&mut self, word: &str) -> bool {
        let found = self.text.as_bytes()[self.at..].starts_with(word.as_bytes());
        self.at += if found { word.len() } else { 0 };
        found
    }

    /// Skips spaces and comments, and takes `byte` if it comes next.
    fn token(&mut self, byte: u8) -> Result<bool, Problem> {
        loop {
            match self.peek() {
                Some(b' ' | b'\t' | b'\n' | b'\r') => self.at += 1,
                Some(b'/') if self.dialect == Dialect::Schema && self.take("//") => {
                    self.at = self.text[self.at..].find(['\n', '\r']).map_or(self.text.len(), |end| self.at + end);
                }
                Some(b'/') if self.dialect == Dialect::Schema && self.take("/*") => {
                    self.at += self.text[self.at..].find("*/").ok_or(Problem::Expected("the end of this comment"))? + 2;
                }
                next => {
                    self.at += usize::from(next == Some(byte));
                    return Ok(next == Some(byte));
                }
            }
        }
    }

    fn expect(&mut self, byte: u8, what: &'static str) -> Result<(), Problem> {
        if self.token(byte)? { Ok(()) } else { Err(Problem::Expected(what)) }
    }

    fn key(&mut self) -> Result<Cow<'a, str>, Problem> {
        self.expect(b'"', "a key in double quotes")?;
        let key = self.string()?;
        self.expect(b':', "':'")?;
        Ok(key)
    }

    fn digits(&mut self) -> Result<(), Problem> {
        let count = self.text[self.at..].bytes().take_while(u8::is_ascii_digit).count();
        self.at += count;
        if count == 0 { Err(Problem::Expected("a digit")) } else { Ok(()) }
    }

    fn number(&mut self) -> Result<Json<'a>, Problem> {
        let start = self.at;
        self.take("-");
        if !self.take("0") {
            self.digits()?;
        }
        if self.take(".") {
            self.digits()?;
        }
        if self.take("e") || self.take("E") {
            let _sign = self.take("+") || self.take("-");
            self.digits()?;
        }
        let text = &self.text[start..self.at];
        // A sign, a zero and a point may come before the digits of a decimal.
        if text.len() > AVRO_DIGITS + 3 {
            self.at = start;
            return Err(Problem::Expected("a shorter number"));
        }
        Ok(Json::Number(text.into()))
    }

    /// Reads what follows an opening quote.
    fn string(&mut self) -> Result<Cow<'a, str>, Problem> {
        let mut unescaped = String::new();
        loop {
            let start = self.at;
            self.at += self.text[start..].bytes().take_while(|&byte| byte >= b' ' && byte != b'"' && byte != b'\\').count();
            let run = &self.text[start..self.at];
            if self.take("\"") {
                return Ok(if unescaped.is_empty() { run.into() } else { (unescaped + run).into() });
            }
            if !self.take("\\") {
                return Err(Problem::Expected("a closing quote; a line break or a tab in a string needs an escape"));
            }
            unescaped.push_str(run);
            unescaped.push(self.escape()?);
        }
    }

    fn escape(&mut self) -> Result<char, Problem> {
        if self.take("u") {
            return self.code_point();
        }
        let position = b"\"\\/bfnrt".iter().position(|&letter| Some(letter) == self.peek());
        let position = position.ok_or(Problem::Expected("an escape such as \\n or \\\\"))?;
        self.at += 1;
        Ok(char::from(b"\"\\/\x08\x0c\n\r\t"[position]))
    }

    fn code_point(&mut self) -> Result<char, Problem> {
        let first = self.code_unit()?;
        if let Some(character) = char::from_u32(first.into()) {
            return Ok(character);
        }
        let after_first = self.at;
        if self.take("\\u")
            && let Some(Ok(character)) = char::decode_utf16([first, self.code_unit()?]).next()
        {
            return Ok(character);
        }
        self.at = after_first;
        if self.dialect == Dialect::Schema { Ok('?') } else { Err(Problem::Expected("both halves of a surrogate pair")) }
    }

    fn code_unit(&mut self) -> Result<u16, Problem> {
        let digits = self.text.get(self.at..self.at + 4).filter(|digits| !digits.starts_with('+'));
        let unit = digits.and_then(|digits| u16::from_str_radix(digits, 16).ok()).ok_or(Problem::Expected("four hexadecimal digits"))?;
        self.at += 4;
        Ok(unit)
    }
}
