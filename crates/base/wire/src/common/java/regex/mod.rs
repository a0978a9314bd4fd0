//! Regular expressions with the meaning that `java.util.regex` gives them in Java 17.
//!
//! Expressions are translated for `fancy-regex`, where the same syntax often means something else.
//! So nothing is passed through: untranslatable syntax is rejected. Some syntax that Java rejects
//! is accepted if it is unambiguous.
//!
//! Matching takes linear time unless it needs look-around, back-references or atomic groups.
//! Backtracking has a limit: a match that reaches it is an error, where Java could run for years.
//! Java's anchors need look-around, but only for rare inputs, so an expression has a quick and an
//! exact translation (`anchors`).
//!
//! Differs: the Unicode tables are newer, and an empty match never splits a surrogate pair. Java's
//! quirks are not copied: there a group can keep a capture from a failed attempt, and a count such
//! as `(a??){2}` ends at the first empty iteration.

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
pub use self::matcher::{Regex, RegexMatch};
pub use self::replacement::{MissingGroup, Replacement};
