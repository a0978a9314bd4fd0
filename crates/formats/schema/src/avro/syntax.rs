//! JSON parsing rules for Avro schemas and records.

pub use ottla_java::json::Json;
pub(super) use ottla_java::json::Members;
use ottla_java::json::{Dialect, Parser, SyntaxError};

use crate::limits::{AVRO_DEPTH, AVRO_DIGITS};

/// Three extra digits allow for a decimal's leading zero, and for numbers in stored schemas.
pub(super) const RECORD_DIALECT: Dialect = Dialect {
    max_depth: AVRO_DEPTH,
    max_digits: AVRO_DIGITS + 3,
    ..Dialect::STANDARD
};
/// The JSON dialect for schemas. Lone surrogates become `?`, as in Java's canonical text.
pub(super) const SCHEMA_DIALECT: Dialect = Dialect {
    has_comments: true,
    lone_surrogate: Some('?'),
    ..RECORD_DIALECT
};

/// Parses a document. Allows trailing white space (per Java's `trim`), but no trailing comment.
pub(super) fn read(text: &str, dialect: Dialect) -> Result<Json<'_>, SyntaxError> {
    let mut parser = Parser::new(text, dialect);
    let json = parser.value()?;
    if parser.rest().bytes().all(|byte| byte <= b' ') {
        Ok(json)
    } else {
        Err(parser.expected("nothing after the value"))
    }
}

pub(super) fn has_big_integer(json: &Json<'_>) -> bool {
    match json {
        Json::Number(_) => json.as_long().is_none(),
        Json::Array(items) => items.iter().any(has_big_integer),
        Json::Object(members) => members.values().any(has_big_integer),
        _ => false,
    }
}

/// Converts a value to the form stored in a schema. Returns `None` if it exceeds `depth`.
pub(super) fn to_stored(json: &Json<'_>, depth: usize) -> Option<Json<'static>> {
    Some(match json {
        Json::Number(text) if !ottla_java::json::is_integer(text) => {
            Json::Double(text.parse().ok()?)
        }
        Json::Number(text) if text == "-0" => Json::Number("0".into()),
        Json::Array(items) => {
            let depth = depth.checked_sub(1)?;
            Json::Array(
                items
                    .iter()
                    .map(|item| to_stored(item, depth))
                    .collect::<Option<_>>()?,
            )
        }
        Json::Object(members) => {
            let depth = depth.checked_sub(1)?;
            Json::Object(
                members
                    .iter()
                    .map(|(key, value)| Some((key.to_string().into(), to_stored(value, depth)?)))
                    .collect::<Option<_>>()?,
            )
        }
        _ => json.clone().into_owned(),
    })
}
