//! JSON text that is taken apart level by level. Numbers stay text, so that all 64 bits are exact.

use std::borrow::Cow;
use std::fmt;

use indexmap::IndexMap;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::misfit::{Fit, Misfit, excerpt};

/// Turns `{id: 'a', state: NEW}`, which Java's parser takes too, into JSON.
pub(super) fn with_double_quotes(text: &str) -> String {
    let mut json = String::with_capacity(text.len());
    let mut letters = text.chars().peekable();
    while let Some(first) = letters.next() {
        if first == '"' || first == '\'' {
            json.push('"');
            while let Some(letter) = letters.next() {
                match letter {
                    '\\' if letters.next_if_eq(&'\'').is_some() => json.push('\''),
                    '\\' => json.extend([letter].into_iter().chain(letters.next())),
                    _ if letter == first => {
                        json.push('"');
                        break;
                    }
                    '"' => json.push_str("\\\""),
                    _ => json.push(letter),
                }
            }
        } else if first.is_alphanumeric() || first == '_' || first == '-' {
            let mut word = String::from(first);
            word.extend(std::iter::from_fn(|| letters.next_if(|&letter| letter.is_alphanumeric() || "_-+.".contains(letter))));
            let is_value = letters.peek() != Some(&':') && serde_json::from_str::<&RawValue>(&word).is_ok();
            json.extend(if is_value { ["", &word, ""] } else { ["\"", &word, "\""] });
        } else {
            json.push(first);
        }
    }
    json
}

/// The text of one valid JSON value.
#[derive(Clone, Copy)]
pub(super) struct Json<'a>(pub(super) &'a str);

pub(super) type Members<'a> = IndexMap<String, Json<'a>>;

impl<'a> Json<'a> {
    pub(super) fn unlike(self, expected: &str) -> Misfit {
        Misfit::new(format!("expected {expected} but found {}", excerpt(self.0)))
    }

    pub(super) fn members(self) -> Fit<Members<'a>> {
        serde_json::Deserializer::from_str(self.0).deserialize_map(MembersVisitor).map_err(|_| self.unlike("an object"))
    }

    pub(super) fn items(self) -> Fit<Vec<&'a RawValue>> {
        serde_json::from_str(self.0).map_err(|_| self.unlike("an array"))
    }

    /// Returns the content of a string, or the text of a number or a boolean.
    pub(super) fn text(self) -> Option<Cow<'a, str>> {
        match self.0.as_bytes() {
            [b'"', ..] => serde_json::from_str(self.0).ok().map(Cow::Owned),
            [b'{' | b'[' | b'n', ..] => None,
            _ => Some(Cow::Borrowed(self.0)),
        }
    }
}

struct MembersVisitor;

impl<'a> Visitor<'a> for MembersVisitor {
    type Value = Members<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Members<'a>, A::Error> {
        let mut members = Members::new();
        while let Some((key, value)) = map.next_entry::<String, &RawValue>()? {
            members.insert(key, Json(value.get()));
        }
        Ok(members)
    }
}

/// Parses a number whose value is whole, also if it is written as `5.0` or `1e3`.
pub(super) fn integer(text: &str) -> Option<i128> {
    if let Ok(plain) = text.parse() {
        return Some(plain);
    }
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let fraction = fraction.trim_end_matches('0');
    let digits: i128 = format!("{whole}{fraction}").parse().ok()?;
    let shift = exponent.parse::<i32>().ok()?.checked_sub(fraction.len().try_into().ok()?)?;
    let factor = 10_i128.checked_pow(shift.unsigned_abs())?;
    if shift >= 0 { digits.checked_mul(factor) } else { (digits % factor == 0).then(|| digits / factor) }
}
