//! Which type, branch or field of a reader matches a writer's. The registry's verdict, the search
//! for hazards and the reading of records all ask here, so a record of a compatible schema can be
//! read.

use std::collections::HashMap;
use std::mem::discriminant;

use super::types::{Field, Id, Kind, Node, Record, Types};

/// How a reader's type matches a writer's, from the best way to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Closeness {
    Same,
    Alias,
    SimpleName,
    Promotion,
}

/// Compares two types that are not unions, without looking at the types in them.
pub(super) fn closeness(read: &Node, written: &Node) -> Option<Closeness> {
    if discriminant(&read.kind) != discriminant(&written.kind) {
        return is_promotion(&read.kind, &written.kind).then_some(Closeness::Promotion);
    }
    match (&read.kind, &written.kind, read.named.as_ref().zip(written.named.as_ref())) {
        (Kind::Fixed(ours), Kind::Fixed(theirs), _) if ours != theirs => None,
        (_, _, Some((ours, theirs))) if ours.name != theirs.name => match ours.aliases.contains(&theirs.name) {
            true => Some(Closeness::Alias),
            false => answers_to(read, written).then_some(Closeness::SimpleName),
        },
        _ => Some(Closeness::Same),
    }
}

/// Returns whether the names match for the registry. Namespaces count only in aliases. Java's
/// check, unlike its reader and [`closeness`], overlooks an alias that leaves the type's namespace
/// for none.
pub(super) fn answers_to(read: &Node, written: &Node) -> bool {
    read.simple_name() == written.simple_name()
        || read.named.as_ref().zip(written.named.as_ref()).is_some_and(|(ours, theirs)| ours.has_alias(&theirs.name))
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

/// Returns which of the `candidates` among a reader's branches reads a writer's type: the closest,
/// and of those the first.
pub(super) fn branch(reader: &Types, branches: &[Id], candidates: impl Iterator<Item = usize> + Clone, written: &Node) -> Option<usize> {
    let mut ranked = candidates.filter_map(|position| Some((closeness(&reader[branches[position]], written)?, position)));
    let (best, first) = ranked.clone().min()?;
    let (Closeness::SimpleName, Kind::Record(theirs)) = (best, &written.kind) else { return Some(first) };
    // Records of several namespaces can share the name, and the registry asks that one fits.
    let is_given = |(name, field): (&String, &Field)| field.default.is_some() || sources(name, field, theirs).next().is_some();
    let fits = |id: Id| matches!(&reader[id].kind, Kind::Record(ours) if ours.fields.iter().all(is_given));
    Some(ranked.find(|&(rank, position)| rank == best && fits(branches[position])).map_or(first, |(_, position)| position))
}

/// Returns the positions of the writer's fields with the name, and then an alias, of a reader's.
pub(super) fn sources<'a>(name: &'a str, field: &'a Field, theirs: &'a Record) -> impl Iterator<Item = usize> {
    [name].into_iter().chain(field.aliases.iter().map(String::as_str)).filter_map(|name| theirs.fields.get_index_of(name))
}

/// The positions of a union's branches under each simple name and alias, and under "" for the
/// branches without a name. Without it, pairing two wide unions takes quadratic time.
pub(super) struct BranchIndex<'a>(HashMap<&'a str, Vec<usize>>);

impl<'a> BranchIndex<'a> {
    pub(super) fn new(reader: &'a Types, branches: &[Id]) -> BranchIndex<'a> {
        let mut index: HashMap<_, Vec<_>> = HashMap::new();
        for (position, &branch) in branches.iter().enumerate() {
            let named = reader[branch].named.as_deref();
            let aliases = named.into_iter().flat_map(|named| &named.aliases).map(|alias| alias.0.as_str());
            for key in aliases.chain([named.map_or("", |named| named.name.simple())]) {
                index.entry(key).or_default().push(position);
            }
        }
        BranchIndex(index)
    }

    /// Returns the positions of the branches that may match a writer's type, in their order.
    pub(super) fn candidates(&self, written: &Node) -> Vec<usize> {
        let keys = written.named.as_ref().map_or(["", ""], |named| [named.name.simple(), &named.name.0]);
        let mut positions: Vec<usize> = keys.iter().filter_map(|key| self.0.get(*key)).flatten().copied().collect();
        positions.sort_unstable();
        positions.dedup();
        positions
    }
}
