//! Matches a reader's types, union branches and fields to a writer's. The compatibility check, the
//! hazard search and decoding share this code, so records of a compatible schema are readable.

use std::collections::HashMap;
use std::mem::discriminant;

use super::types::{Field, Id, Kind, Node, Record, Types};

/// How well a reader's type matches a writer's type, ordered from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum MatchQuality {
    Same,
    Alias,
    SimpleName,
    Promotion,
}

/// Compares two non-union types, ignoring their nested types.
pub(super) fn match_quality(read: &Node, written: &Node) -> Option<MatchQuality> {
    if discriminant(&read.kind) != discriminant(&written.kind) {
        return is_promotion(&read.kind, &written.kind).then_some(MatchQuality::Promotion);
    }
    match (
        &read.kind,
        &written.kind,
        read.named.as_ref().zip(written.named.as_ref()),
    ) {
        (Kind::Fixed(ours), Kind::Fixed(theirs), _) if ours != theirs => None,
        (_, _, Some((ours, theirs))) if ours.name != theirs.name => {
            match ours.aliases.contains(&theirs.name) {
                true => Some(MatchQuality::Alias),
                false => names_match(read, written).then_some(MatchQuality::SimpleName),
            }
        }
        _ => Some(MatchQuality::Same),
    }
}

/// Whether type names match for the compatibility check. Namespaces matter only in aliases. Like
/// Java's check, but unlike [`match_quality`], ignores a namespaced type's null-namespace aliases.
pub(super) fn names_match(read: &Node, written: &Node) -> bool {
    read.simple_name() == written.simple_name()
        || read
            .named
            .as_ref()
            .zip(written.named.as_ref())
            .is_some_and(|(ours, theirs)| ours.has_alias(&theirs.name))
}

pub(super) fn is_promotion(read: &Kind, written: &Kind) -> bool {
    matches!(
        (written, read),
        (Kind::Int, Kind::Long)
            | (Kind::Int | Kind::Long, Kind::Float)
            | (Kind::Int | Kind::Long | Kind::Float, Kind::Double)
            | (Kind::String, Kind::Bytes)
            | (Kind::Bytes, Kind::String)
    )
}

/// Picks the reader union branch that best matches a writer's type. Ties go to the first.
pub(super) fn best_reader_branch(
    reader: &Types,
    branches: &[Id],
    candidates: impl Iterator<Item = usize> + Clone,
    written: &Node,
) -> Option<usize> {
    let mut ranked = candidates.filter_map(|position| {
        Some((
            match_quality(&reader[branches[position]], written)?,
            position,
        ))
    });
    let (best, first) = ranked.clone().min()?;
    let (MatchQuality::SimpleName, Kind::Record(theirs)) = (best, &written.kind) else {
        return Some(first);
    };

    // Records in different namespaces can share a name. The registry needs only one to match.
    let is_given = |(name, field): (&String, &Field)| {
        field.default.is_some() || matching_writer_fields(name, field, theirs).next().is_some()
    };
    let fits =
        |id: Id| matches!(&reader[id].kind, Kind::Record(ours) if ours.fields.iter().all(is_given));
    Some(
        ranked
            .find(|&(rank, position)| rank == best && fits(branches[position]))
            .map_or(first, |(_, position)| position),
    )
}

/// Returns the indexes of the writer's fields that match a reader's field by name, then by alias.
pub(super) fn matching_writer_fields<'a>(
    name: &'a str,
    field: &'a Field,
    theirs: &'a Record,
) -> impl Iterator<Item = usize> {
    [name]
        .into_iter()
        .chain(field.aliases.iter().map(String::as_str))
        .filter_map(|name| theirs.fields.get_index_of(name))
}

/// Indexes union branches by simple name and alias ("" if unnamed), to avoid quadratic matching.
pub(super) struct BranchIndex<'a>(HashMap<&'a str, Vec<usize>>);

impl<'a> BranchIndex<'a> {
    pub(super) fn new(reader: &'a Types, branches: &[Id]) -> BranchIndex<'a> {
        let mut index: HashMap<_, Vec<_>> = HashMap::new();
        for (position, &branch) in branches.iter().enumerate() {
            let named = reader[branch].named.as_deref();
            let aliases = named
                .into_iter()
                .flat_map(|named| &named.aliases)
                .map(|alias| alias.0.as_str());
            for key in aliases.chain([named.map_or("", |named| named.name.simple())]) {
                index.entry(key).or_default().push(position);
            }
        }
        BranchIndex(index)
    }

    /// Returns the indexes of the branches that may match a writer's type, in ascending order.
    pub(super) fn candidates(&self, written: &Node) -> Vec<usize> {
        // Unnamed branches are indexed under the empty string.
        let keys = written
            .named
            .as_ref()
            .map_or(["", ""], |named| [named.name.simple(), &named.name.0]);
        let mut positions: Vec<usize> = keys
            .iter()
            .filter_map(|key| self.0.get(*key))
            .flatten()
            .copied()
            .collect();
        positions.sort_unstable();
        positions.dedup();
        positions
    }
}
