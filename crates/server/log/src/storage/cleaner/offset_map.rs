//! The last offset of each key, in bounded memory. Source: `SkimpyOffsetMap`.
//!
//! Each key is stored as a 128-bit keyed hash, so an entry takes 24 bytes. The table is split into
//! shards that grow independently, so small logs use little memory and resizing never copies the
//! whole table.
//!
//! Invariant: an entry is never evicted.

use std::hash::{BuildHasher, RandomState};

const SHARD_COUNT: usize = 256;
const ENTRY_BYTES: u64 = 24;
const MIN_SHARD_SLOTS: usize = 8;

/// The 128-bit hash of a key.
#[derive(Clone, Copy, Default, PartialEq)]
struct KeyHash {
    high: u64,
    low: u64,
}

impl KeyHash {
    /// The top byte selects one of the [`SHARD_COUNT`] shards.
    fn shard(self) -> usize {
        (self.high >> 56) as usize
    }
}

#[derive(Clone, Copy, Default)]
struct Slot {
    hash: KeyHash,
    /// 0 if the slot is free.
    offset_plus_one: u64,
}

impl Slot {
    fn is_free(&self) -> bool {
        self.offset_plus_one == 0
    }
}

/// A hash table with linear probing.
#[derive(Default)]
struct Shard {
    slots: Vec<Slot>,
    len: usize,
}

impl Shard {
    /// Returns the slot index for `hash`, occupied or free. The shard must have a free slot.
    fn slot_index(&self, hash: KeyHash) -> usize {
        // This scales the hash to the number of slots without a division.
        let mut index = ((u128::from(hash.low) * self.slots.len() as u128) >> 64) as usize;
        while !self.slots[index].is_free() && self.slots[index].hash != hash {
            index = if index + 1 == self.slots.len() {
                0
            } else {
                index + 1
            };
        }
        index
    }

    /// Inserts or updates an entry. Returns whether the key is new.
    fn put(&mut self, hash: KeyHash, offset: i64, limit: usize) -> bool {
        // Keep the load factor at or below 90%.
        if (self.len + 1) * 10 > self.slots.len() * 9 {
            self.grow(limit);
        }

        let index = self.slot_index(hash);
        let is_new = self.slots[index].is_free();
        self.slots[index] = Slot {
            hash,
            offset_plus_one: offset as u64 + 1,
        };
        if is_new {
            self.len += 1;
        }
        is_new
    }

    fn grow(&mut self, limit: usize) {
        let current = self.slots.len();
        let half_more = (current + current / 2).max(MIN_SHARD_SLOTS);
        // A shard exceeds its share of keys only by chance, so it then grows in small steps.
        let wanted = if half_more <= limit {
            half_more
        } else {
            limit.max(current + current / 8 + 1)
        };

        let old = std::mem::replace(&mut self.slots, vec![Slot::default(); wanted]);
        for slot in old.into_iter().filter(|slot| !slot.is_free()) {
            let index = self.slot_index(slot.hash);
            self.slots[index] = slot;
        }
    }

    fn get(&self, hash: KeyHash) -> Option<i64> {
        if self.slots.is_empty() {
            return None;
        }
        let slot = &self.slots[self.slot_index(hash)];
        (!slot.is_free()).then(|| slot.offset_plus_one as i64 - 1)
    }
}

pub(super) struct OffsetMap {
    hashers: (RandomState, RandomState),
    shards: Vec<Shard>,
    /// Each shard's share of the slots.
    shard_limit: usize,
    len: usize,
    max_len: usize,
    /// The last offset that has been scanned into the map. Initially -1.
    latest_offset: i64,
}

impl OffsetMap {
    /// Returns a map that uses about `memory_bytes` and is full when `load_factor` of its slots are
    /// used.
    pub(super) fn new(memory_bytes: u64, load_factor: f64) -> OffsetMap {
        let slots = (memory_bytes / ENTRY_BYTES).max(1);
        OffsetMap {
            hashers: (RandomState::new(), RandomState::new()),
            shards: (0..SHARD_COUNT).map(|_| Shard::default()).collect(),
            shard_limit: (slots as usize / SHARD_COUNT).max(MIN_SHARD_SLOTS),
            len: 0,
            max_len: ((slots as f64 * load_factor.clamp(0.01, 1.0)) as usize).max(1),
            latest_offset: -1,
        }
    }

    fn hash(&self, key: &[u8]) -> KeyHash {
        KeyHash {
            high: self.hashers.0.hash_one(key),
            low: self.hashers.1.hash_one(key),
        }
    }

    pub(super) fn put(&mut self, key: &[u8], offset: i64) {
        let hash = self.hash(key);
        let is_new = self.shards[hash.shard()].put(hash, offset, self.shard_limit);
        if is_new {
            self.len += 1;
        }
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<i64> {
        let hash = self.hash(key);
        self.shards[hash.shard()].get(hash)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns whether `more` new keys could exceed the limit.
    pub(super) fn would_overflow(&self, more: usize) -> bool {
        self.len + more > self.max_len
    }

    pub(super) fn latest_offset(&self) -> i64 {
        self.latest_offset
    }

    pub(super) fn set_latest_offset(&mut self, offset: i64) {
        self.latest_offset = self.latest_offset.max(offset);
    }

    /// Returns the fraction of the capacity in use, from 0 to 1.
    pub(super) fn utilization(&self) -> f64 {
        self.len as f64 / self.max_len as f64
    }

    #[cfg(test)]
    fn memory_bytes(&self) -> u64 {
        self.shards
            .iter()
            .map(|shard| shard.slots.len() as u64 * ENTRY_BYTES)
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_offset_of_each_key_is_found() {
        let mut map = OffsetMap::new(1 << 20, 0.9);
        for n in 0..30_000i64 {
            map.put(format!("key {}", n % 10_000).as_bytes(), n);
        }
        assert_eq!(map.len, 10_000);
        for n in 0..10_000 {
            assert_eq!(map.get(format!("key {n}").as_bytes()), Some(20_000 + n));
        }
        assert_eq!(map.get(b"unknown"), None);
    }

    #[test]
    fn offset_zero_and_an_empty_key_are_entries() {
        let mut map = OffsetMap::new(1 << 20, 0.9);
        map.put(b"", 0);
        assert_eq!((map.get(b""), map.get(b"x")), (Some(0), None));
    }

    #[test]
    fn memory_stays_within_the_budget_when_full() {
        for budget in [40_000, 1 << 20, 5 << 20] {
            let mut map = OffsetMap::new(budget, 0.9);
            let mut n = 0i64;
            while !map.would_overflow(1) {
                map.put(&n.to_be_bytes(), n);
                n += 1;
            }
            assert!(
                n as u64 >= budget / ENTRY_BYTES * 8 / 10,
                "{n} keys in {budget} bytes"
            );
            assert!(
                map.memory_bytes() <= budget * 5 / 4 + 50_000,
                "{} of {budget}",
                map.memory_bytes()
            );
        }
    }

    #[test]
    fn a_small_map_takes_little_memory() {
        let mut map = OffsetMap::new(128 << 20, 0.9);
        for n in 0..1000i64 {
            map.put(&n.to_be_bytes(), n);
        }
        assert!(map.memory_bytes() < 100_000, "{}", map.memory_bytes());
    }
}
