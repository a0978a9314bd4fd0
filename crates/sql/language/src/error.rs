//! The error of every step from a statement's text to its result, and places in that text.

use std::fmt;

/// A stretch of a statement's text. The default stands for "nowhere", as in a node that a rewrite made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Place {
    /// The first byte, counted from the start of the text that was parsed.
    pub start: u32,
    /// The byte after the last.
    pub end: u32,
    /// The line of the first character, from 1.
    pub line: u32,
    /// The column of the first character, in characters and from 1.
    pub column: u32,
}

impl Place {
    /// Whether this is a place in a text.
    pub fn is_known(self) -> bool {
        self.line != 0
    }

    /// The stretch from this place's start to the end of `last`.
    pub fn through(self, last: Place) -> Place {
        Place { end: last.end.max(self.end), ..self }
    }
}

/// Prints `Line: 1, Col: 8`, as ksqlDB does.
impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Line: {}, Col: {}", self.line, self.column)
    }
}

/// Why a statement was refused or an evaluation failed. It prints its message alone.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct SqlError {
    /// The whole text, which holds ksqlDB's words where clients match on them.
    pub message: String,
    /// The words of the statement that are to blame.
    pub place: Option<Place>,
}

/// The result of a step that can refuse a statement.
pub type SqlResult<T> = Result<T, SqlError>;

impl SqlError {
    /// An error without a place.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), place: None }
    }

    /// Points at `place`, unless the error has a place already: the innermost one is the most useful.
    #[must_use]
    pub fn at(mut self, place: Place) -> Self {
        if self.place.is_none() && place.is_known() {
            self.place = Some(place);
        }
        self
    }

    /// Puts `prefix` before the message, with nothing between them.
    #[must_use]
    pub fn prefixed(mut self, prefix: impl fmt::Display) -> Self {
        self.message = format!("{prefix}{}", self.message);
        self
    }
}
