//! Why an expression is refused, or a match is given up.

pub(super) const TOO_DEEP: &str = "groups or classes are nested too deeply";
pub(super) const TOO_LARGE: &str = "the expression is too large";

/// Why an expression is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidRegex(pub(super) String);

/// A match has been given up, because it needs too much backtracking.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("takes too long to match")]
pub struct TooSlow;

pub(super) fn refuse<T>(reason: impl Into<String>) -> Result<T, InvalidRegex> {
    Err(InvalidRegex(reason.into()))
}
