//! Java's string hash, with which Kafka maps groups to partitions and breaks assignor ties.

use ottla_wire::common::java::hash;
pub use ottla_wire::common::java::hash::hash_code;

/// Returns the key's bucket in a default-sized Java `HashMap`, and so its iteration order.
pub fn bucket(text: &str) -> u32 {
    hash::bucket(text, hash::DEFAULT_CAPACITY) as u32
}

/// Returns the partition of a coordinator topic, such as `__consumer_offsets`, that owns `key`.
pub fn partition_for(key: &str, partitions: i32) -> i32 {
    // Match Kafka's `Utils.abs`, which returns 0 for `i32::MIN`.
    hash_code(key).checked_abs().unwrap_or(0) % partitions.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_partition_matches_kafka() {
        for (group, partition) in [
            ("g1", 42),
            ("my-group", 12),
            ("console-consumer-1", 24),
            ("kr-txn", 44),
        ] {
            assert_eq!(partition_for(group, 50), partition, "{group}");
        }
    }

    #[test]
    fn minimum_hash_maps_to_partition_zero() {
        assert_eq!(hash_code("polygenelubricants"), i32::MIN);
        assert_eq!(partition_for("polygenelubricants", 50), 0);
    }
}
