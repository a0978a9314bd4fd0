//! Errors from compiling and matching regular expressions.

pub(super) const TOO_DEEP: &str = "groups or classes are nested too deeply";
pub(super) const TOO_LARGE: &str = "the expression is too large";

/// The reason why an expression does not compile.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidRegex(pub(super) String);

/// A match exceeded the backtracking limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("takes too long to match")]
pub struct TooSlow;

pub(super) fn syntax_error<T>(reason: impl Into<String>) -> Result<T, InvalidRegex> {
    Err(InvalidRegex(reason.into()))
}
