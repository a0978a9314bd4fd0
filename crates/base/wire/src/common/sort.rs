//! A stable sort that is compiled only once, instead of once per caller.
//!
//! The standard sort is compiled again for each element type and closure, which adds minutes to the
//! build. This one sorts indices through a `dyn` comparison. It is slower, so it does not belong on
//! the record path. New code can use the standard sort.

use std::cmp::Ordering;

/// The stable sorts of a slice, with the same results as the methods without `shared_`.
pub trait SharedSort<T> {
    fn shared_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    fn shared_sort_by_cached_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K);

    fn shared_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.shared_sort_by(|a, b| key(a).cmp(&key(b)));
    }

    fn shared_sort(&mut self)
    where
        T: Ord,
    {
        self.shared_sort_by(T::cmp);
    }
}

impl<T> SharedSort<T> for [T] {
    fn shared_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let order = sorted_indices(self.len(), &mut |a, b| compare(&self[a], &self[b]));
        permute(order, &mut |a, b| self.swap(a, b));
    }

    fn shared_sort_by_cached_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K) {
        let keys: Vec<K> = self.iter().map(key).collect();
        let order = sorted_indices(keys.len(), &mut |a, b| keys[a].cmp(&keys[b]));
        permute(order, &mut |a, b| self.swap(a, b));
    }
}

/// Returns the indices in sorted order, or nothing if the elements are already sorted.
fn sorted_indices(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    if (1..len).all(|index| compare(index, index - 1).is_ge()) {
        return Vec::new();
    }
    let mut order: Vec<usize> = (0..len).collect();
    order.sort_by(|a, b| compare(*a, *b));
    order
}

/// Moves the element at `order[i]` to `i`, one cycle of the permutation at a time.
fn permute(mut order: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..order.len() {
        let mut target = start;
        while order[target] != start {
            let source = std::mem::replace(&mut order[target], target);
            swap(target, source);
            target = source;
        }
        order[target] = target;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_short_sequence_is_sorted_and_equal_keys_keep_their_order() {
        for (len, digits) in
            (0..=6).flat_map(|len| (0..5_u32.pow(len)).map(move |digits| (len, digits)))
        {
            let mut expected: Vec<(u32, u32)> = (0..len)
                .map(|index| (digits / 5_u32.pow(index) % 5, index))
                .collect();
            let mut by_key = expected.clone();
            let mut by_cached_key = expected.clone();
            expected.sort_unstable();
            by_key.shared_sort_by_key(|item| item.0);
            by_cached_key.shared_sort_by_cached_key(|item| item.0);
            assert_eq!((&by_key, &by_cached_key), (&expected, &expected));
        }
    }
}
