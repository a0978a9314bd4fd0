//! The SQL error type, and source spans.

use std::fmt;

/// A span of a statement's text. The default means unknown, as for a generated node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Span {
    /// The start byte offset in the parsed text.
    pub start: u32,
    /// The end byte offset (exclusive).
    pub end: u32,
    /// The 1-based start line.
    pub line: u32,
    /// The 1-based start column, in characters.
    pub column: u32,
}

impl Span {
    pub fn is_known(self) -> bool {
        self.line != 0
    }

    /// The span from the start of this one to the end of `last`.
    pub fn through(self, last: Span) -> Span {
        Span {
            end: last.end.max(self.end),
            ..self
        }
    }
}

/// Prints `Line: 1, Col: 8`, as ksqlDB does.
impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Line: {}, Col: {}", self.line, self.column)
    }
}

/// A rejected statement or a failed evaluation. `Display` prints only the message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct SqlError {
    /// Uses ksqlDB's wording where clients match on it.
    pub message: String,
    /// The offending part of the statement.
    pub place: Option<Span>,
}

pub type SqlResult<T> = Result<T, SqlError>;

impl SqlError {
    /// Part of the message for an unknown column.
    pub const UNRESOLVED: &str = "cannot be resolved";
    /// Begins the message for an unknown field of a struct.
    pub const UNKNOWN_FIELD: &str = "Could not find field";

    pub fn new(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            place: None,
        }
    }

    /// Sets the span unless already set, so that the innermost location wins.
    #[must_use]
    pub fn at(mut self, place: Span) -> Self {
        if self.place.is_none() && place.is_known() {
            self.place = Some(place);
        }
        self
    }

    #[must_use]
    pub fn prefixed(mut self, prefix: impl fmt::Display) -> Self {
        self.message = format!("{prefix}{}", self.message);
        self
    }
}
