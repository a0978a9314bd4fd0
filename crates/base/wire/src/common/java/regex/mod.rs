//! Regular expressions with the meaning that `java.util.regex` gives them in Java 17.
//!
//! An expression is translated for `fancy-regex`, which spells many things alike and means others
//! by them. So nothing is passed through: what has no translation is refused. Some syntax that Java
//! refuses is accepted, where it can mean only one thing.
//!
//! Matching takes linear time unless it needs look-around, back-references or atomic groups.
//! Backtracking has a limit: a match that reaches it is an error, where Java could run for years.
//! Java's anchors need look-around, but only in rare texts, so an expression has a quick and an
//! exact translation (`anchors`).
//!
//! Differs: the tables of Unicode are newer, and an empty match never splits a surrogate pair.
//! Java's accidents are not copied: there a group can keep a text from an attempt that has failed,
//! and a count such as `(a??){2}` ends at the first empty round.

mod anchors;
mod case;
mod class;
mod error;
mod escape;
mod literal;
mod matcher;
mod properties;
mod reader;
mod replacement;
#[cfg(test)]
mod tests;
mod translate;

pub use self::error::{InvalidRegex, TooSlow};
pub use self::matcher::{Found, Regex};
pub use self::replacement::{MissingGroup, Replacement};
