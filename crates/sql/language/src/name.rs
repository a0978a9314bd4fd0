//! Names of sources, columns, fields and functions, and how they are quoted.

use std::sync::Arc;

use crate::lexer::is_plain_identifier;

/// A name after the case rules: an unquoted one is in upper case, a quoted one as it was written.
pub type Name = Arc<str>;

/// The name in backquotes, which is how ksqlDB's messages and schemas print it.
pub fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// Backquotes the name unless it is an unreserved upper-case word.
pub fn quoted_if_needed(name: &str) -> String {
    if is_plain_identifier(name) { name.to_owned() } else { quoted(name) }
}

/// Which names are printed in backquotes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quoting {
    /// All, as in the text of a type or a schema.
    Always,
    /// Those that would not read back otherwise, as in the text of a statement.
    IfNeeded,
    /// None, as in the text of an expression in most messages.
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
