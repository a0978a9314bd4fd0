//! JSON input for the Protobuf codec. Numbers stay strings, so that 64-bit values are exact.

use ottla_java::decimal;
use ottla_java::json::{self, Dialect};
use ottla_wire::common::errors::escaped_excerpt;

use super::fault::CodecResult;
use crate::fault::Fault;

/// The JSON input dialect. Like Gson, which Java uses here, it allows numbers of any length.
pub(super) const DIALECT: Dialect = Dialect {
    max_digits: usize::MAX,
    ..Dialect::STANDARD
};

/// Converts lenient input that Java accepts, such as `{id: 'a', state: NEW}`, to standard JSON.
pub(super) fn normalize_quotes(text: &str) -> String {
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
            word.extend(std::iter::from_fn(|| {
                letters.next_if(|&letter| letter.is_alphanumeric() || "_-+.".contains(letter))
            }));
            let is_value = letters.peek() != Some(&':') && json::read(&word, DIALECT).is_ok();
            json.extend(if is_value {
                ["", &word, ""]
            } else {
                ["\"", &word, "\""]
            });
        } else {
            json.push(first);
        }
    }

    json
}

#[derive(Clone, Copy)]
pub(super) struct Json<'a>(pub(super) &'a json::Json<'a>);

pub(super) type Members<'a> = Vec<(&'a str, Json<'a>)>;

impl<'a> Json<'a> {
    pub(super) fn type_error(self, expected: &str) -> Fault {
        Fault::new(format!(
            "expected {expected} but found {}",
            escaped_excerpt(&self.0.to_string())
        ))
    }

    pub(super) fn members(self) -> CodecResult<Members<'a>> {
        let members = self
            .0
            .members()
            .ok_or_else(|| self.type_error("an object"))?;
        Ok(members.keys().zip(members.values().map(Json)).collect())
    }

    pub(super) fn items(self) -> CodecResult<&'a [json::Json<'a>]> {
        if let json::Json::Array(items) = self.0 {
            Ok(items)
        } else {
            Err(self.type_error("an array"))
        }
    }

    /// Returns the content of a string, or the text of a number or a boolean.
    pub(super) fn text(self) -> Option<&'a str> {
        match self.0 {
            json::Json::String(text) | json::Json::Number(text) => Some(text),
            json::Json::Bool(value) => Some(if *value { "true" } else { "false" }),
            _ => None,
        }
    }
}

/// Parses an integer, also accepting forms such as `5.0` and `1e3`.
pub(super) fn parse_integer(text: &str) -> Option<i128> {
    if let Ok(plain) = text.parse() {
        return Some(plain);
    }
    decimal::set_scale(&decimal::parse(text)?, 0)?
        .into_bigint_and_scale()
        .0
        .try_into()
        .ok()
}
