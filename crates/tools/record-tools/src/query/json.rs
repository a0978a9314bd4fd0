//! Converts between JSON text and jaq's values. Integers stay exact, and other numbers keep their
//! digits until a filter calculates with them.

use std::borrow::Cow;
use std::fmt;
use std::io::Write;

use jaq_json::{Map, Num, Rc, Val};
use ottla_wire::common::text::without_mark;
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::meter::MAX_DEPTH;
use crate::json_tokens::{Tokens, is_json};

/// Integers with more digits are treated as decimals, because converting them takes quadratic time.
const MAX_INTEGER_DIGITS: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JsonError {
    NotJson,
    TooDeep,
}

/// Parses JSON. With `fields`, an object's other members are validated but may be omitted.
pub(super) fn read(bytes: &[u8], fields: Option<&[String]>) -> Result<Val, JsonError> {
    let text = str::from_utf8(bytes).map_err(|_| JsonError::NotJson)?;
    let text = without_mark(text);
    if let Some(fields) = fields.filter(|_| text.trim_ascii_start().starts_with('{')) {
        let mut reader = serde_json::Deserializer::from_str(text);
        if let Ok(object) = reader.deserialize_map(FieldFilter(fields))
            && reader.end().is_ok()
        {
            return object.ok_or(JsonError::TooDeep);
        }
    }
    if is_json(text) {
        parse_value(&mut Tokens::new(text), MAX_DEPTH).ok_or(JsonError::TooDeep)
    } else {
        Err(JsonError::NotJson)
    }
}

/// Deserializes only the listed fields of an object. Fails on escaped field names.
struct FieldFilter<'a>(&'a [String]);

impl<'de> Visitor<'de> for FieldFilter<'_> {
    type Value = Option<Val>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Option<Val>, A::Error> {
        let mut object = Map::default();
        let mut is_too_deep = false;
        while let Some(name) = members.next_key::<&str>()? {
            if !self.0.iter().any(|field| field == name) {
                members.next_value::<IgnoredAny>()?;
                continue;
            }
            match parse_value(
                &mut Tokens::new(members.next_value::<&RawValue>()?.get()),
                MAX_DEPTH - 1,
            ) {
                Some(value) => drop(object.insert(string(name), value)),
                None => is_too_deep = true,
            }
        }
        Ok((!is_too_deep).then(|| Val::obj(object)))
    }
}

/// Parses the next value from validated JSON. Returns `None` if nested deeper than `levels`.
fn parse_value(tokens: &mut Tokens<'_>, levels: usize) -> Option<Val> {
    let token = tokens.next()?;
    Some(match token.as_bytes()[0] {
        b'[' => {
            let mut items = Vec::new();
            let levels = levels.checked_sub(1)?;
            while has_more(tokens)? {
                items.push(parse_value(tokens, levels)?);
            }
            Val::Arr(Rc::new(items))
        }
        b'{' => {
            let mut members = Map::default();
            let levels = levels.checked_sub(1)?;
            while has_more(tokens)? {
                let name = tokens.next()?;
                let _colon = tokens.next()?;
                members.insert(string(&unquoted(name)), parse_value(tokens, levels)?);
            }
            Val::obj(members)
        }
        b'"' => string(&unquoted(token)),
        b't' => Val::Bool(true),
        b'f' => Val::Bool(false),
        b'n' => Val::Null,
        _ => {
            let is_integer = token.len() <= MAX_INTEGER_DIGITS
                && token != "-0"
                && token
                    .bytes()
                    .all(|byte| byte == b'-' || byte.is_ascii_digit());
            let integer = if is_integer {
                Num::from_str_radix(token, 10)
            } else {
                None
            };
            Val::Num(integer.unwrap_or_else(|| Num::Dec(Rc::new(token.to_owned()))))
        }
    })
}

/// Skips a comma or a closing bracket, and returns whether another member follows.
fn has_more(tokens: &mut Tokens<'_>) -> Option<bool> {
    match tokens.peek()? {
        b',' | b']' | b'}' => Some(tokens.next()? == ","),
        _ => Some(true),
    }
}

/// Unquotes a JSON string. If it has a lone surrogate, its escapes are left as is.
fn unquoted(token: &str) -> Cow<'_, str> {
    let inside = &token[1..token.len() - 1];
    if inside.bytes().any(|byte| byte == b'\\') {
        serde_json::from_str::<String>(token).map_or(inside.into(), Cow::Owned)
    } else {
        inside.into()
    }
}

pub(super) fn string(text: &str) -> Val {
    Val::utf8_str(text.as_bytes().to_vec())
}

/// Appends one-line JSON. Unlike jaq's printer, it writes non-JSON values the way jq does.
pub(super) fn write(value: &Val, out: &mut Vec<u8>) {
    // Writing to a `Vec` cannot fail.
    match value {
        Val::TStr(bytes) | Val::BStr(bytes) => {
            _ = serde_json::to_writer(out, &String::from_utf8_lossy(bytes))
        }
        Val::Num(Num::Float(number)) if number.is_nan() => out.extend_from_slice(b"null"),
        Val::Num(Num::Float(number)) if number.is_infinite() => {
            _ = write!(out, "{:e}", f64::MAX.copysign(*number))
        }
        Val::Num(Num::Float(number)) if number.fract() == 0.0 && number.abs() < 1e16 => {
            _ = write!(out, "{number}")
        }
        Val::Null | Val::Bool(_) | Val::Num(_) => _ = write!(out, "{value}"),
        Val::Arr(items) => {
            out.push(b'[');
            for (at, item) in items.iter().enumerate() {
                out.extend((at > 0).then_some(b','));
                write(item, out);
            }
            out.push(b']');
        }
        Val::Obj(members) => {
            out.push(b'{');
            for (at, (name, member)) in members.iter().enumerate() {
                out.extend((at > 0).then_some(b','));
                if matches!(name, Val::TStr(_)) {
                    write(name, out)
                } else {
                    write(&string(&name.to_string()), out)
                }
                out.push(b':');
                write(member, out);
            }
            out.push(b'}');
        }
    }
}
