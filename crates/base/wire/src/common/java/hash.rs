//! Java's `hashCode`, and the order in which a `HashMap` or `HashSet` lists its keys. Kafka's
//! responses, its tools and the results of its assignors depend on both.

use crate::common::topic_partition::TopicPartition;

/// The number of buckets of a map that was created without a size.
pub const DEFAULT_CAPACITY: usize = 16;

/// Computes `String.hashCode`, over UTF-16 units in wrapping 32-bit arithmetic.
#[inline]
pub fn hash_code(text: &str) -> i32 {
    text.encode_utf16().fold(0i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(i32::from(unit))
    })
}

/// Java's `hashCode` of a key.
pub trait JavaHash {
    fn java_hash(&self) -> i32;
}

impl JavaHash for str {
    fn java_hash(&self) -> i32 {
        hash_code(self)
    }
}

impl JavaHash for TopicPartition {
    fn java_hash(&self) -> i32 {
        (31 + self.partition)
            .wrapping_mul(31)
            .wrapping_add(self.topic.java_hash())
    }
}

/// Returns the table size of a default-sized map that has held `len` keys.
pub fn capacity(len: usize) -> usize {
    grown_capacity(DEFAULT_CAPACITY, len)
}

/// Returns the table size of a map with `initial` capacity that has held `len` keys.
fn grown_capacity(initial: usize, len: usize) -> usize {
    // A map doubles above a load factor of 0.75, preserving the order within a bucket.
    let mut capacity = initial.next_power_of_two();
    while len * 4 > capacity * 3 {
        capacity *= 2;
    }
    capacity
}

/// Returns the index of a key's bucket in a table of this size.
pub fn bucket<K: JavaHash + ?Sized>(key: &K, capacity: usize) -> usize {
    let hash = key.java_hash() as u32;
    (hash ^ (hash >> 16)) as usize & (capacity - 1)
}

/// Sorts keys from insertion order into `HashMap` iteration order.
pub fn sort_in_java_hash_map_order<T, K: JavaHash + ?Sized>(
    items: &mut [T],
    key: impl Fn(&T) -> &K,
) {
    let capacity = capacity(items.len());
    items.sort_by_key(|item| bucket(key(item), capacity));
}

/// Returns the keys' indexes in the iteration order of a map with this initial `capacity`.
pub fn map_order<'a>(keys: impl ExactSizeIterator<Item = &'a str>, capacity: usize) -> Vec<usize> {
    let capacity = grown_capacity(capacity, keys.len());
    let mut order: Vec<(usize, usize)> = keys
        .enumerate()
        .map(|(index, key)| (bucket(key, capacity), index))
        .collect();
    order.sort_unstable();
    order.into_iter().map(|(_, index)| index).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_codes_match_java() {
        for (text, hash) in [
            ("", 0),
            ("hello", 99_162_322),
            ("é😀", 1_996_812),
            ("polygenelubricants", i32::MIN),
        ] {
            assert_eq!(hash_code(text), hash, "{text}");
        }
    }

    #[test]
    fn the_size_of_the_map_decides_on_the_order() {
        let keys = ["producer_byte_rate", "consumer_byte_rate"];
        assert_eq!(map_order(keys.into_iter(), 2), [1, 0]);
        assert_eq!(map_order(keys.into_iter(), 16), [0, 1]);
    }

    /// The expected orders are what Java prints.
    #[test]
    fn a_map_grows_only_when_it_is_more_than_three_quarters_full() {
        let full = [
            5, 12, 23, 6, 13, 7, 10, 21, 8, 11, 22, 9, 20, 18, 19, 16, 17, 14, 15, 0, 1, 2, 3, 4,
        ];
        let doubled = [
            5, 23, 6, 24, 7, 21, 8, 22, 9, 20, 12, 13, 10, 11, 18, 19, 16, 17, 14, 15, 0, 1, 2, 3,
            4,
        ];

        for order in [&full[..], &doubled[..]] {
            let mut keys: Vec<String> =
                (0..order.len()).map(|index| format!("/d{index}")).collect();
            assert_eq!(
                map_order(keys.iter().map(String::as_str), DEFAULT_CAPACITY),
                order
            );

            sort_in_java_hash_map_order(&mut keys, String::as_str);
            assert_eq!(
                keys,
                order
                    .iter()
                    .map(|index| format!("/d{index}"))
                    .collect::<Vec<_>>()
            );
        }
    }
}
