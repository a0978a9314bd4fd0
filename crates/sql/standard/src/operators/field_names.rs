//! Case-insensitive lookup of struct fields.

use ottla_sql_language::Name;

use crate::types::Type;

/// Finds a field by exact name, or else by a unique case-insensitive match.
pub(super) fn position_of(fields: &[(Name, Type)], name: &str) -> Option<usize> {
    let similar = || {
        exactly_one(
            (0..fields.len()).filter(|position| equals_ignoring_case(&fields[*position].0, name)),
        )
    };
    fields
        .iter()
        .position(|(own, _)| &**own == name)
        .or_else(similar)
}

pub(super) fn equals_ignoring_case(left: &str, right: &str) -> bool {
    left.chars()
        .flat_map(char::to_uppercase)
        .eq(right.chars().flat_map(char::to_uppercase))
}

pub(super) fn exactly_one<T>(mut candidates: impl Iterator<Item = T>) -> Option<T> {
    candidates.next().filter(|_| candidates.next().is_none())
}
