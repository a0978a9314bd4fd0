//! The replication quota for out-of-sync replicas (KIP-73). Source: `ReplicationQuotaManager`.
//!
//! Invariant: neither side throttles a follower for which the high watermark waits. Differs:
//! Kafka's leader throttles a follower that is about to join the ISR, and its follower throttles
//! itself at each new leader epoch, even in the ISR. Both stall writes with `acks=all`.
//!
//! Exception: a just-restarted follower outside the ISR does not know that it was caught up, so it
//! throttles itself while the high watermark still waits for it.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_log::metadata::image::{ConfigResource, MetadataImage};
use ottla_wire::common::topic_partition::TopicPartition;
use parking_lot::Mutex;

/// The rate window in seconds, as with Kafka's default `replication.quota.window.num`.
const WINDOW_SECS: u64 = 11;
const NO_LIMIT: u64 = i64::MAX as u64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Leader,
    Follower,
}

impl Side {
    fn rate_config(self) -> &'static str {
        match self {
            Side::Leader => "leader.replication.throttled.rate",
            Side::Follower => "follower.replication.throttled.rate",
        }
    }

    fn replicas_config(self) -> &'static str {
        match self {
            Side::Leader => "leader.replication.throttled.replicas",
            Side::Follower => "follower.replication.throttled.replicas",
        }
    }
}

/// The replication rate limit of one side, and its recent usage.
#[derive(Debug)]
pub struct Throttle {
    side: Side,
    bytes_per_second: AtomicU64,
    /// The bytes replicated in each second of the rate window, oldest first.
    used: Mutex<VecDeque<(u64, u64)>>,
}

impl Throttle {
    pub fn new(side: Side) -> Throttle {
        Throttle {
            side,
            bytes_per_second: AtomicU64::new(NO_LIMIT),
            used: Mutex::default(),
        }
    }

    /// Reloads the rate limit from the broker's dynamic configs.
    pub fn update(&self, image: &MetadataImage, broker_id: i32) {
        let set_on =
            |resource: &ConfigResource| image.configs.value(resource, self.side.rate_config());
        let text = set_on(&ConfigResource::broker(broker_id))
            .or_else(|| set_on(&ConfigResource::broker_default()));
        let limit = text
            .and_then(|text| text.trim().parse().ok())
            .unwrap_or(NO_LIMIT);
        self.bytes_per_second.store(limit, Ordering::Relaxed);
    }

    /// Returns whether there is a rate limit.
    #[inline]
    pub fn is_set(&self) -> bool {
        self.bytes_per_second.load(Ordering::Relaxed) != NO_LIMIT
    }

    /// Returns whether the broker's replica of this partition is throttled.
    pub fn applies_to(
        &self,
        image: &MetadataImage,
        broker_id: i32,
        partition: &TopicPartition,
    ) -> bool {
        if !self.is_set() {
            return false;
        }
        let replicas = image.configs.value(
            &ConfigResource::topic(&partition.topic),
            self.side.replicas_config(),
        );
        replicas.is_some_and(|replicas| contains_replica(replicas, partition.partition, broker_id))
    }

    pub fn record(&self, bytes: usize, now_ms: u64) {
        let second = now_ms / 1000;
        let bytes = bytes as u64;
        let mut used = self.used.lock();
        match used.back_mut() {
            Some((latest, sum)) if *latest == second => *sum += bytes,
            _ => used.push_back((second, bytes)),
        }

        while used
            .front()
            .is_some_and(|&(oldest, _)| oldest + WINDOW_SECS <= second)
        {
            used.pop_front();
        }
    }

    /// Returns whether the measured replication rate exceeds the limit.
    pub fn is_exceeded(&self, now_ms: u64) -> bool {
        self.is_exceeded_with(0, now_ms)
    }

    /// Like [`Throttle::is_exceeded`], but also counts `unrecorded_bytes`.
    pub fn is_exceeded_with(&self, unrecorded_bytes: usize, now_ms: u64) -> bool {
        let limit = self.bytes_per_second.load(Ordering::Relaxed);
        if limit == NO_LIMIT {
            return false;
        }

        let used = self.used.lock();
        let mut oldest_second = u64::MAX;
        let mut total_bytes = unrecorded_bytes as u64;
        for &(second, bytes) in used.iter() {
            if second + WINDOW_SECS > now_ms / 1000 {
                oldest_second = oldest_second.min(second);
                total_bytes += bytes;
            }
        }

        // Measure over at least a second, so that the first bytes do not count as a huge rate.
        let elapsed_ms = now_ms
            .saturating_sub(oldest_second.saturating_mul(1000))
            .max(1000);
        u128::from(total_bytes) * 1000 > u128::from(limit) * u128::from(elapsed_ms)
    }
}

/// Returns whether a list such as `0:1,0:2` or `*` contains the replica.
fn contains_replica(replicas: &str, partition: i32, broker_id: i32) -> bool {
    let is_match = |replica: &str| {
        let ids = replica
            .split_once(':')
            .map(|(partition, broker)| (partition.trim().parse(), broker.trim().parse()));
        ids == Some((Ok(partition), Ok(broker_id)))
    };
    replicas.trim() == "*" || replicas.split(',').any(is_match)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_traffic_above_the_limit_is_throttled() {
        let throttle = Throttle::new(Side::Leader);
        throttle.record(1_000_000, 5_000);
        assert!(!throttle.is_exceeded(5_000), "there is no limit yet");
        throttle.bytes_per_second.store(100_000, Ordering::Relaxed);
        assert!(throttle.is_exceeded(5_500));
        assert!(throttle.is_exceeded(14_000));
        assert!(!throttle.is_exceeded(15_000));
        throttle.record(1, 100_000);
        assert!(!throttle.is_exceeded(100_000));
        assert!(throttle.is_exceeded_with(100_000, 100_000));
    }

    #[test]
    fn replicas_are_listed_by_partition_and_broker() {
        assert!(contains_replica("0:1, 3:2", 3, 2) && contains_replica("*", 5, 5));
        assert!(
            !contains_replica("0:1,3:2", 3, 1)
                && !contains_replica("", 0, 0)
                && !contains_replica("3", 3, 3)
        );
    }
}
