//! A map of bounded size whose entries may expire.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use tokio::time::Instant;

const MAX_ENTRIES: usize = 10_000;
const MAX_TOTAL_BYTES: usize = 64 << 20;

#[derive(Debug)]
pub struct Cache<K, V> {
    entries: HashMap<K, Entry<V>>,
    weight: usize,
    max_entries: usize,
}

#[derive(Debug)]
struct Entry<V> {
    value: V,
    weight: usize,
    expires: Option<Instant>,
}

impl<K, V> Default for Cache<K, V> {
    fn default() -> Self {
        Cache::with_max_entries(MAX_ENTRIES)
    }
}

impl<K, V> Cache<K, V> {
    pub(crate) fn with_max_entries(max_entries: usize) -> Self {
        Cache {
            entries: HashMap::new(),
            weight: 0,
            max_entries,
        }
    }
}

impl<K: Clone + Eq + Hash, V> Cache<K, V> {
    /// Returns an unexpired entry. Skips the clock read for entries without an expiry.
    pub fn get<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: std::borrow::Borrow<Q>,
    {
        self.entries
            .get(key)
            .filter(|entry| entry.expires.is_none_or(|expires| Instant::now() < expires))
            .map(|entry| &entry.value)
    }

    /// Evicts arbitrary entries if full, because oldest-first thrashes on cyclic access.
    pub fn insert(&mut self, key: K, value: V, weight: usize, lifetime: Option<Duration>) {
        self.remove(&key);
        while self.entries.len() >= self.max_entries || self.weight + weight > MAX_TOTAL_BYTES {
            let Some(victim) = self.entries.keys().next().cloned() else {
                break;
            };
            self.remove(&victim);
        }
        self.weight += weight;
        self.entries.insert(
            key,
            Entry {
                value,
                weight,
                expires: lifetime.map(|lifetime| Instant::now() + lifetime),
            },
        );
    }

    pub(crate) fn remove(&mut self, key: &K) {
        self.weight -= self.entries.remove(key).map_or(0, |entry| entry.weight);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_entry_stays_and_the_limits_hold() {
        for (weight, most) in [(1, MAX_ENTRIES), (MAX_TOTAL_BYTES / 3, 3)] {
            let mut cache = Cache::default();
            for key in 0..most + 10 {
                cache.insert(key, (), weight, None);
                assert!(cache.get(&key).is_some());
            }
            assert_eq!((cache.entries.len(), cache.weight), (most, most * weight));
        }
    }

    #[test]
    fn an_entry_expires() {
        let mut cache = Cache::default();
        cache.insert(1, (), 1, Some(Duration::ZERO));
        assert!(cache.get(&1).is_none());
    }
}
