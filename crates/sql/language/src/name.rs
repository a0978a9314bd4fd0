//! Names of sources, columns, fields and functions, and how they are quoted.

use std::sync::Arc;

use crate::lexer::is_plain_identifier;

/// A normalized identifier: uppercased if unquoted, verbatim if quoted.
pub type Name = Arc<str>;

/// The name in backquotes, which is how ksqlDB's messages and schemas print it.
pub fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// Backquotes the name unless it is an unreserved upper-case word.
pub fn quoted_if_needed(name: &str) -> String {
    if is_plain_identifier(name) {
        name.to_owned()
    } else {
        quoted(name)
    }
}

/// Which names are printed in backquotes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quoting {
    /// Quote every name. Used for types and schemas.
    Always,
    /// Quote only names that would not parse back unchanged. Used for statements.
    IfNeeded,
    /// Never quote. Used for expressions in most error messages.
    Never,
}

impl Quoting {
    pub fn apply(self, name: &str) -> String {
        match self {
            Self::Always => quoted(name),
            Self::IfNeeded => quoted_if_needed(name),
            Self::Never => name.to_owned(),
        }
    }
}
