//! Infers the union branch for a JSON value that has no branch name.
//!
//! | Value | Branch |
//! |---|---|
//! | integer | the first int or long that fits, else the rule for numbers |
//! | number | the first double or decimal that fits, else the first type that fits |
//! | string | the first branch that accepts it, with decimals as a last resort |
//! | object | the first record with no unknown or missing fields, else the map |
//! | other | the first branch that accepts it |
//!
//! Plain JSON output adds the branch name where these rules would pick the wrong branch.

use super::logical::Logical;
use super::scalar::{self, Notation};
use super::syntax::Json;
use super::types::{Id, Kind, Record, Types};

pub(super) fn choose_branch(
    types: &Types,
    branches: &[Id],
    json: &Json<'_>,
    notation: Notation,
) -> Option<usize> {
    let mut nodes = branches.iter().map(|&branch| &types[branch]);
    match json {
        Json::Array(_) => nodes.position(|node| matches!(node.kind, Kind::Array(_))),
        Json::Object(members) => choose_for_object(types, branches, members.len(), &|key| {
            members.contains_key(key)
        }),
        Json::Number(_) if notation != Notation::Default => {
            let rank = |kind: &Kind| match kind {
                Kind::Int | Kind::Long if json.as_long().is_some() => 0,
                Kind::Double | Kind::Bytes | Kind::Fixed(_) => 1,
                _ => 2,
            };
            let suited = nodes
                .enumerate()
                .filter(|(_, node)| scalar::read(node, json, notation).is_some());
            suited
                .min_by_key(|(_, node)| rank(&node.kind))
                .map(|(position, _)| position)
        }
        Json::String(_) if notation == Notation::Plain => {
            let suited = nodes
                .enumerate()
                .filter(|(_, node)| scalar::read(node, json, notation).is_some());
            suited
                .min_by_key(|(_, node)| matches!(node.logical, Some(Logical::Decimal { .. })))
                .map(|(position, _)| position)
        }
        _ => nodes.position(|node| scalar::read(node, json, notation).is_some()),
    }
}

/// Returns the position of the branch for an object with `size` keys.
pub(super) fn choose_for_object(
    types: &Types,
    branches: &[Id],
    size: usize,
    has_key: &dyn Fn(&str) -> bool,
) -> Option<usize> {
    let fits = |record: &Record| {
        let mut used = 0;
        for (name, field) in &record.fields {
            let is_given = has_key(name)
                || field
                    .aliases
                    .iter()
                    .any(|alias| !record.fields.contains_key(alias) && has_key(alias));
            if !is_given && field.default.is_none() {
                return false;
            }
            used += usize::from(is_given);
        }
        used == size
    };
    let kinds = || branches.iter().map(|&branch| &types[branch].kind);
    kinds()
        .position(|kind| matches!(kind, Kind::Record(record) if fits(record)))
        .or_else(|| kinds().position(|kind| matches!(kind, Kind::Map(_))))
}
