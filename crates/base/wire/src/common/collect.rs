//! Collects an iterator into a `BTreeMap` or a `BTreeSet` with little generated code.
//!
//! `Iterator::collect` sorts the items and bulk-builds the tree, which instantiates a sort for
//! every map call site and every set type. These methods insert the items instead. Prefer `collect`
//! on hot paths with large, sorted input.

use std::collections::{BTreeMap, BTreeSet};

/// Iterator extension methods that collect by insertion.
pub trait Collect: Iterator + Sized {
    /// Collects pairs into a map. If a key comes twice, the later value wins.
    fn collect_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: Iterator<Item = (K, V)>,
    {
        let mut map = BTreeMap::new();
        for (key, value) in self {
            map.insert(key, value);
        }
        map
    }

    /// As [`Collect::collect_map`], but stops at the first error and returns it.
    fn try_collect_map<K: Ord, V, E>(self) -> Result<BTreeMap<K, V>, E>
    where
        Self: Iterator<Item = Result<(K, V), E>>,
    {
        let mut map = BTreeMap::new();
        for pair in self {
            let (key, value) = pair?;
            map.insert(key, value);
        }
        Ok(map)
    }

    /// Collects the items into a set.
    fn collect_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        let mut set = BTreeSet::new();
        for item in self {
            set.insert(item);
        }
        set
    }
}

impl<I: Iterator> Collect for I {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_results_equal_those_of_collect() {
        let pairs = [(2, "first"), (1, "only"), (2, "last")];
        assert_eq!(pairs.into_iter().collect_map(), BTreeMap::from_iter(pairs));
        assert_eq!(pairs.into_iter().collect_set(), BTreeSet::from_iter(pairs));
        assert_eq!(
            pairs.into_iter().map(Ok::<_, ()>).try_collect_map(),
            Ok(BTreeMap::from_iter(pairs))
        );
    }

    #[test]
    fn the_first_error_stops_collecting() {
        let mut pairs = [Ok((1, 1)), Err("first"), Err("second")].into_iter();
        assert_eq!(pairs.by_ref().try_collect_map(), Err("first"));
        assert_eq!(pairs.next(), Some(Err("second")));
    }
}
