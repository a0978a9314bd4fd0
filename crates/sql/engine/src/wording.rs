//! Helpers for error messages. The wording is ksqlDB's, because clients match on it.

use std::fmt::Display;

use ottla_sql_language::ast::SourceKind;
use ottla_sql_language::{Span, SqlError, SqlResult};

/// Appended to the error for a rejected pull query.
pub(crate) const PULL_HELP: &str = "\nAdd EMIT CHANGES if you intended to issue a push query.";

pub(crate) fn reject_at<T>(place: Span, message: impl Into<String>) -> SqlResult<T> {
    Err(SqlError::new(message).at(place))
}

pub(crate) fn error_with_position(place: Span, message: impl Display) -> SqlError {
    SqlError::new(if place.is_known() {
        format!("{place}: {message}")
    } else {
        message.to_string()
    })
    .at(place)
}

pub(crate) fn join_commas(parts: impl IntoIterator<Item = impl Display>) -> String {
    parts
        .into_iter()
        .map(|part| part.to_string())
        .collect::<Vec<_>>()
        .join(", ")
}

/// Joins items into a list such as `A, B and C`, with `word` as the conjunction.
pub(crate) fn join_with_conjunction(
    parts: impl IntoIterator<Item = impl Display>,
    word: &str,
) -> String {
    let mut parts: Vec<_> = parts.into_iter().map(|part| part.to_string()).collect();
    match parts.pop() {
        Some(last) if parts.is_empty() => last,
        Some(last) => format!("{} {word} {last}", parts.join(", ")),
        None => String::new(),
    }
}

pub(crate) fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

pub(crate) fn lowercase_kind(kind: SourceKind) -> &'static str {
    match kind {
        SourceKind::Stream => "stream",
        SourceKind::Table => "table",
    }
}

pub(crate) fn capitalized_kind(kind: SourceKind) -> &'static str {
    match kind {
        SourceKind::Stream => "Stream",
        SourceKind::Table => "Table",
    }
}
