//! The parser for the JSON functions. Preserves number precision and ignores trailing text.

use ottla_java::json::{Dialect, Json, Parser};

use crate::decimal;
use crate::failure::{Failure, Outcome};
use crate::limits::{ELEMENT_BYTES, MAX_VALUE_BYTES, check_bytes};

/// Overlong numbers are accepted when parsing, and fail only if printed.
const DIALECT: Dialect = Dialect {
    max_depth: 200,
    max_digits: usize::MAX,
    max_values: MAX_VALUE_BYTES / ELEMENT_BYTES,
    ..Dialect::STANDARD
};

/// Returns `None` for blank input.
pub(super) fn parse(text: &str) -> Outcome<Option<Json<'_>>> {
    let mut parser = Parser::new(text, DIALECT);
    let json = parser.peek().map(|_| parser.first()).transpose();
    json.map_err(|error| Failure::new(format!("Invalid JSON format: {}", error.reason)))
}

/// Serializes compact JSON. With `is_plain`, numbers are written without exponents.
pub(super) fn to_compact_string(mut json: Json<'_>, is_plain: bool) -> Outcome<String> {
    // A short exponent can expand to many digits, so check the size along the way.
    let mut bytes = 0;
    let mut reprint = |json: &mut Json<'_>| {
        if let Json::Number(digits) = json {
            let number = decimal::parse(digits)?;
            *digits = if is_plain {
                decimal::to_plain_string(&number)
            } else {
                ottla_java::decimal::to_java_string(&number)
            }
            .into();
            bytes += digits.len();
        }
        check_bytes(bytes)
    };

    let mut outcome = Ok(());
    json.edit(&mut |json| {
        if outcome.is_ok() {
            outcome = reprint(json);
        }
    });
    outcome?;
    let text = json.to_string();
    check_bytes(text.len()).map(|()| text)
}

/// Returns a string without quotes, and any other value as JSON.
pub(super) fn unquoted(json: Json<'_>) -> Outcome<String> {
    if let Json::String(text) = json {
        Ok(text.into_owned())
    } else {
        to_compact_string(json, false)
    }
}

pub(super) fn quoted(text: &str) -> String {
    Json::String(text.into()).to_string()
}
