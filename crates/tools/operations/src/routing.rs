//! Chooses the partitions of a keyed record from a sample of its topic's keys.
//!
//! A record replaces or deletes its key only in its own partition. Which one that is depends on the
//! client that wrote the key, and on how many partitions the topic had then.
//!
//! Invariant: a tombstone goes to a single partition only if the sample has the whole topic.

use ottla_client_core::KeyHash;
use ottla_client_core::admin::Admin;
use ottla_client_core::cluster::Cluster;

use crate::placement::{KeySample, Partitioner, SampleError};
use crate::produce;

/// Where a record goes.
#[derive(Debug, PartialEq, Eq)]
pub enum Route {
    /// The producer chooses, by Java's partitioner.
    Default,
    One(i32),
    /// Each of these partitions gets a copy.
    Each(Vec<i32>),
}

/// Why an update to a compacted topic could leave the key's old value in another partition.
#[derive(Debug, thiserror::Error)]
pub enum RouteError {
    #[error("no partitioner fits its keys, as when partitions were added")]
    NothingFits,
    #[error("its keys cannot be sampled: {0}")]
    Unreadable(SampleError),
}

/// The default leaves every record to the producer, which suits a topic without records.
#[derive(Default)]
pub struct KeyRouter {
    sample: KeySample,
    /// The hash for new keys, unless it is Java's.
    hash: Option<KeyHash>,
    /// Whether that hash has placed every sampled key.
    fits: bool,
    /// It is false if the configs cannot be read, or make no difference.
    is_compacted: bool,
    update_error: Option<RouteError>,
}

impl KeyRouter {
    /// Samples the topic. For a user who may not read it, values go where Java would put them.
    pub async fn for_topic(cluster: &Cluster, topic: &str) -> KeyRouter {
        let (sample, error) = KeySample::take(cluster, topic).await;

        let is_proven = sample.is_complete() && !sample.fitting().is_empty();
        let is_readable = sample.key_count() > 0 || error.is_some();
        let is_compacted = is_readable
            && !is_proven
            && produce::is_compacted(&Admin::new(cluster.clone()), topic).await;

        KeyRouter::new(sample, error, is_compacted)
    }

    fn new(sample: KeySample, error: Option<SampleError>, is_compacted: bool) -> KeyRouter {
        let fitting = sample.fitting().first().copied();
        let partitioner = fitting.unwrap_or_else(|| most_used(&sample));

        let update_error = match error {
            _ if !is_compacted => None,
            Some(error) if sample.key_count() == 0 => Some(RouteError::Unreadable(error)),
            _ if fitting.is_none() && !sample.is_complete() => Some(RouteError::NothingFits),
            _ => None,
        };

        KeyRouter {
            hash: (partitioner != Partitioner::JAVA).then_some(partitioner.hash),
            fits: fitting.is_some(),
            is_compacted,
            update_error,
            sample,
        }
    }

    /// Routes a record. One without a value is a tombstone only in a compacted topic.
    pub fn route(&self, key: &[u8], has_value: bool) -> Result<Route, &RouteError> {
        if !has_value && self.is_compacted {
            return Ok(self.route_tombstone(key));
        }
        if let Some(error) = &self.update_error {
            return Err(error);
        }

        // After partitions were added, the other producers of an ordinary topic hash anew too.
        if self.is_compacted && !self.fits {
            let partitions: Vec<i32> = self.sample.partitions_of(key).collect();
            if !partitions.is_empty() {
                return Ok(Route::Each(partitions));
            }
        }

        let count = self.sample.partition_count();
        let by_hash = |hash: KeyHash| Route::One(hash.partition(key, count));
        Ok(self.hash.map_or(Route::Default, by_hash))
    }

    /// Routes a record that must delete its key, wherever that is.
    pub fn route_tombstone(&self, key: &[u8]) -> Route {
        let count = self.sample.partition_count();
        if count < 2 {
            Route::Default
        } else if self.fits && self.sample.is_complete() && !key.is_empty() {
            Route::One(self.hash.unwrap_or(KeyHash::Murmur2).partition(key, count))
        } else {
            Route::Each((0..).take(count).collect())
        }
    }
}

/// Returns Java's partitioner, unless another one has clearly placed more of the sampled keys.
fn most_used(sample: &KeySample) -> Partitioner {
    let by_java = sample.placed_by(Partitioner::JAVA);

    // This is a sign test at three standard deviations.
    let is_clearly_ahead = |other: &Partitioner| {
        let by_other = sample.placed_by(*other);
        by_other.saturating_sub(by_java).pow(2) > 9 * (by_other + by_java)
    };
    let others = Partitioner::ALL.into_iter().filter(is_clearly_ahead);
    others
        .max_by_key(|other| sample.placed_by(*other))
        .unwrap_or(Partitioner::JAVA)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a partial sample of 12 partitions, with 100 keys for each of the earlier `counts`.
    fn sample(hash: KeyHash, counts: &[usize]) -> KeySample {
        let mut sample = KeySample::new(12);
        for count in counts {
            for number in 0..100 {
                let key = format!("{count}-{number}");
                let partition = hash.partition(key.as_bytes(), *count);
                sample.add(key.as_bytes(), partition, number, true);
            }
        }
        sample
    }

    #[test]
    fn a_partial_sample_places_values_but_no_tombstones() {
        let by_crc32 = || Route::One(KeyHash::Crc32.partition(b"k", 12));
        let everywhere = Route::Each((0..12).collect());

        for (hash, counts, is_compacted, expected) in [
            (KeyHash::Murmur2, &[12][..], true, Some(Route::Default)),
            (KeyHash::Crc32, &[12], true, Some(by_crc32())),
            (KeyHash::Murmur2, &[5, 12], false, Some(Route::Default)),
            (KeyHash::Crc32, &[5, 12], false, Some(by_crc32())),
            (KeyHash::Murmur2, &[5, 12], true, None),
        ] {
            let router = KeyRouter::new(sample(hash, counts), None, is_compacted);
            assert_eq!(router.route(b"k", true).ok(), expected, "{counts:?}");
            assert_eq!(router.route_tombstone(b"k"), everywhere);

            let null = router.route(b"k", false).unwrap();
            assert_eq!(null == everywhere, is_compacted);
        }
    }

    #[test]
    fn a_failed_sample_stops_only_updates_to_a_compacted_topic() {
        for is_compacted in [true, false] {
            let error = Some(SampleError::TimedOut);
            let router = KeyRouter::new(KeySample::new(3), error, is_compacted);
            assert_eq!(router.route(b"k", true).is_err(), is_compacted);
        }
    }
}
