//! Formats user input for error messages.

pub(super) use ottla_java::json::{
    close, integer, is_plain_ascii, latin1, real, stream_string, string, value, write_formatted,
};

use ottla_wire::common::errors::truncate;

use super::syntax::Json;

/// Truncates and quotes user input, escaping control characters.
pub(super) fn quote_excerpt(text: &str) -> String {
    format!("{:?}", truncate(text, 100))
}

pub(super) fn describe_json(json: &Json<'_>) -> String {
    match json {
        Json::Null => "null".to_owned(),
        Json::Bool(flag) => flag.to_string(),
        Json::Number(text) if text.len() > 100 => format!("{}...", &text[..100]),
        Json::Number(text) => text.to_string(),
        Json::Double(number) => format!("{number:?}"),
        Json::String(text) => quote_excerpt(text),
        Json::Array(_) => "an array".to_owned(),
        Json::Object(_) => "an object".to_owned(),
    }
}

pub(super) fn join_first_names<'a>(mut names: impl Iterator<Item = &'a str>) -> String {
    let mut shown: Vec<String> = names
        .by_ref()
        .take(12)
        .map(|name| name.escape_debug().take(200).collect())
        .collect();
    shown.extend(names.next().map(|_| "...".to_owned()));
    shown.join(", ")
}
