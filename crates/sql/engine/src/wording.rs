//! Pieces of messages that several checks share. Clients match on ksqlDB's words, so these are its
//! words.

use std::fmt::Display;

use ottla_sql_language::ast::SourceKind;
use ottla_sql_language::{Place, SqlError, SqlResult};

/// Follows each refusal of a pull query.
pub(crate) const PULL_HELP: &str = "\nAdd EMIT CHANGES if you intended to issue a push query.";

/// Refuses a statement because of the words at `place`.
pub(crate) fn refuse<T>(place: Place, message: impl Into<String>) -> SqlResult<T> {
    Err(SqlError::new(message).at(place))
}

/// An error whose text begins with its place.
pub(crate) fn placed(place: Place, message: impl Display) -> SqlError {
    SqlError::new(if place.is_known() { format!("{place}: {message}") } else { message.to_string() }).at(place)
}

/// `A, B, C`.
pub(crate) fn commas(parts: impl IntoIterator<Item = impl Display>) -> String {
    parts.into_iter().map(|part| part.to_string()).collect::<Vec<_>>().join(", ")
}

/// `A, B and C`, where `word` is "and".
pub(crate) fn series(parts: impl IntoIterator<Item = impl Display>, word: &str) -> String {
    let mut parts: Vec<_> = parts.into_iter().map(|part| part.to_string()).collect();
    match parts.pop() {
        Some(last) if parts.is_empty() => last,
        Some(last) => format!("{} {word} {last}", parts.join(", ")),
        None => String::new(),
    }
}

/// The ending of a noun for so many things.
pub(crate) fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

/// "stream" or "table".
pub(crate) fn noun(kind: SourceKind) -> &'static str {
    match kind {
        SourceKind::Stream => "stream",
        SourceKind::Table => "table",
    }
}

/// "Stream" or "Table".
pub(crate) fn title(kind: SourceKind) -> &'static str {
    match kind {
        SourceKind::Stream => "Stream",
        SourceKind::Table => "Table",
    }
}
