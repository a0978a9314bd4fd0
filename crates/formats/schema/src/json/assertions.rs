//! Compares keywords without subschemas: bounds, patterns and value sets.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use super::graph::Constraints;
use super::report::{Breakage, Change, PathStep};

/// Defines a bound keyword and its four change kinds: added, removed, increased and decreased.
macro_rules! bound {
    ($keyword:literal, $kind:literal, $increased:ident, $decreased:ident) => {
        (
            $keyword,
            [
                Change(concat!($kind, "_ADDED"), Breakage::KeywordAdded),
                Change(concat!($kind, "_REMOVED"), Breakage::None),
                Change(concat!($kind, "_INCREASED"), Breakage::$increased),
                Change(concat!($kind, "_DECREASED"), Breakage::$decreased),
            ],
        )
    };
}

type Bound = (&'static str, [Change; 4]);

const BOUNDS: [Bound; 10] = [
    bound!("maxLength", "MAX_LENGTH", None, Lowered),
    bound!("minLength", "MIN_LENGTH", Raised, None),
    bound!("maximum", "MAXIMUM", None, Lowered),
    bound!("minimum", "MINIMUM", Raised, None),
    bound!("exclusiveMaximum", "EXCLUSIVE_MAXIMUM", None, Lowered),
    bound!("exclusiveMinimum", "EXCLUSIVE_MINIMUM", Raised, None),
    bound!("maxProperties", "MAX_PROPERTIES", None, Lowered),
    bound!("minProperties", "MIN_PROPERTIES", Raised, None),
    bound!("maxItems", "MAX_ITEMS", None, Lowered),
    bound!("minItems", "MIN_ITEMS", Raised, None),
];
const CONTAINS_BOUNDS: [Bound; 2] = [
    bound!("maxContains", "MAX_CONTAINS", None, Lowered),
    bound!("minContains", "MIN_CONTAINS", Raised, None),
];

/// Returns the differences between the old and new constraints, in the registry's order.
pub(super) fn diff_assertions(
    old: &Constraints,
    new: &Constraints,
) -> Vec<(PathStep<'static>, Change)> {
    let bound = |(keyword, [added, removed, increased, decreased]): &Bound| {
        let change = match (old.bound(keyword), new.bound(keyword)) {
            (None, Some(_)) => added,
            (Some(_), None) => removed,
            (old, new) if old < new => increased,
            (old, new) if old > new => decreased,
            _ => return None,
        };
        Some((PathStep::Keyword(keyword), *change))
    };

    let pattern = match (old.pattern, new.pattern) {
        (None, Some(_)) => Some(Change("PATTERN_ADDED", Breakage::KeywordAdded)),
        (Some(_), None) => Some(Change("PATTERN_REMOVED", Breakage::None)),
        (old, new) => (old != new).then_some(Change("PATTERN_CHANGED", Breakage::ValueChanged)),
    };

    let multiple_of = match (&old.multiple_of, &new.multiple_of) {
        (None, None) => None,
        (None, Some(_)) => Some(Change("MULTIPLE_OF_ADDED", Breakage::KeywordAdded)),
        (Some(_), None) => Some(Change("MULTIPLE_OF_REMOVED", Breakage::None)),
        (Some(old), Some(new)) if old.equals_numerically(new) => None,
        (Some(old), Some(new)) if new.is_multiple_of(old) => {
            Some(Change("MULTIPLE_OF_EXPANDED", Breakage::Raised))
        }
        (Some(old), Some(new)) if old.is_multiple_of(new) => {
            Some(Change("MULTIPLE_OF_REDUCED", Breakage::None))
        }
        _ => Some(Change("MULTIPLE_OF_CHANGED", Breakage::ValueChanged)),
    };

    let flag = |old: bool, new: bool, set, cleared| {
        (old != new).then_some(if new {
            set
        } else {
            Change(cleared, Breakage::None)
        })
    };

    let integer = flag(
        old.is_integer,
        new.is_integer,
        Change("TYPE_NARROWED", Breakage::TypeChanged),
        "TYPE_EXTENDED",
    );
    let unique = flag(
        old.has_unique_items,
        new.has_unique_items,
        Change("UNIQUE_ITEMS_ADDED", Breakage::KeywordAdded),
        "UNIQUE_ITEMS_REMOVED",
    );
    let others = [
        (PathStep::Keyword("pattern"), pattern),
        (PathStep::Keyword("multipleOf"), multiple_of),
        (PathStep::Here, integer),
        (PathStep::Keyword("uniqueItems"), unique),
    ];
    let others = others
        .into_iter()
        .filter_map(|(step, change)| Some((step, change?)));
    BOUNDS
        .iter()
        .filter_map(bound)
        .chain(others)
        .chain(CONTAINS_BOUNDS.iter().filter_map(bound))
        .collect()
}

/// Returns whether `new` is a subset of, equal to or a superset of `old`, or else `None`.
fn compare_sets(old: &BTreeSet<u64>, new: &BTreeSet<u64>) -> Option<Ordering> {
    (old.is_subset(new) || new.is_subset(old)).then(|| new.len().cmp(&old.len()))
}

pub(super) fn enum_change(old: &BTreeSet<u64>, new: &BTreeSet<u64>) -> Option<Change> {
    match compare_sets(old, new) {
        Some(Ordering::Equal) => None,
        Some(Ordering::Greater) => Some(Change("ENUM_ARRAY_EXTENDED", Breakage::None)),
        Some(Ordering::Less) => Some(Change("ENUM_ARRAY_NARROWED", Breakage::Fewer)),
        None => Some(Change("ENUM_ARRAY_CHANGED", Breakage::TypeChanged)),
    }
}

/// Compares the old and new sets of properties required by a property dependency.
pub(super) fn dependency_change(
    old: Option<&BTreeSet<u64>>,
    new: Option<&BTreeSet<u64>>,
) -> Option<Change> {
    let Some(old) = old else {
        return Some(Change("DEPENDENCY_ARRAY_ADDED", Breakage::KeywordAdded));
    };
    let Some(new) = new else {
        return Some(Change("DEPENDENCY_ARRAY_REMOVED", Breakage::None));
    };
    match compare_sets(old, new) {
        Some(Ordering::Equal) => None,
        Some(Ordering::Greater) => Some(Change("DEPENDENCY_ARRAY_EXTENDED", Breakage::More)),
        Some(Ordering::Less) => Some(Change("DEPENDENCY_ARRAY_NARROWED", Breakage::None)),
        None => Some(Change("DEPENDENCY_ARRAY_CHANGED", Breakage::ValueChanged)),
    }
}
