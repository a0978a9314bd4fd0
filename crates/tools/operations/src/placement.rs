//! Finds out from a sample of a topic's keys which partitioner placed them.
//!
//! Clients hash keys differently, and ordering and compaction are per partition. So a record or a
//! tombstone that is added to another client's topic must follow that client's partitioner.
//!
//! Invariant: the evidence is the set of keys that have a value. Repeating a key adds nothing, and
//! the order in which records are added does not matter.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use ottla_client_core::admin::{Admin, IsolationLevel, OffsetSpec};
use ottla_client_core::cluster::{AutoCreate, Cluster};
use ottla_client_core::{
    ClientError, ErrorCode, KeyHash, PeekRequest, TopicPartition, peek, with_latency_allowance,
};
use tokio::time::timeout;

/// A partitioner has placed the sampled keys if the odds against a coincidence are this high.
const MIN_ODDS: usize = 1_000_000;

const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_PARTITIONS: usize = 32;
/// How many offsets are sampled at each end of a partition.
const OFFSETS_PER_END: i64 = 100;
/// The fetch size per partition. A broker exceeds it to return at least one batch.
const FETCH_BYTES: usize = 64 << 10;

/// The default partitioner of a family of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Partitioner {
    /// The name of its hash, by which users choose it.
    pub name: &'static str,
    /// The value of the producer's `partitioner` property that selects it.
    pub property: &'static str,
    pub client: &'static str,
    pub hash: KeyHash,
}

impl Partitioner {
    pub const JAVA: Partitioner = Partitioner {
        name: "murmur2",
        property: "murmur2_random",
        client: "Java's producer",
        hash: KeyHash::Murmur2,
    };

    /// If several fit a sample, the first is preferred.
    pub const ALL: [Partitioner; 3] = [
        Partitioner::JAVA,
        Partitioner {
            name: "crc32",
            property: "consistent_random",
            client: "librdkafka",
            hash: KeyHash::Crc32,
        },
        Partitioner {
            name: "fnv1a",
            property: "fnv1a_random",
            client: "Sarama",
            hash: KeyHash::Fnv1a,
        },
    ];

    pub fn named(name: &str) -> Option<Partitioner> {
        Partitioner::ALL.into_iter().find(|one| one.name == name)
    }
}

/// Why [`KeySample::take`] has stopped early.
#[derive(Debug, thiserror::Error)]
pub enum SampleError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("reading them timed out")]
    TimedOut,
}

/// The newest sampled record of a key in one partition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Newest {
    offset: i64,
    has_value: bool,
}

/// Some keys of a topic, each with the partitions in which it was seen.
#[derive(Default)]
pub struct KeySample {
    partition_count: usize,
    keys: BTreeMap<Vec<u8>, BTreeMap<i32, Newest>>,
    /// Whether no record of the topic was left out.
    is_complete: bool,
}

impl KeySample {
    /// Returns an empty sample, for a caller that reads the records itself.
    pub fn new(partition_count: usize) -> KeySample {
        KeySample {
            partition_count,
            ..KeySample::default()
        }
    }

    /// Samples the first and the last committed records of several partitions, which shows both an
    /// older and a newer way of partitioning. After an error, the keys read so far are returned.
    ///
    /// It takes at most five seconds plus the delay of the network. A topic that is missing, or
    /// that the user may not read, has an empty sample.
    pub async fn take(cluster: &Cluster, topic: &str) -> (KeySample, Option<SampleError>) {
        let mut sample = KeySample::default();
        let limit = with_latency_allowance(cluster, TIMEOUT);

        let error = match timeout(limit, sample.read(cluster, topic)).await {
            // Most producers may not read their topics, and would be told so at every run.
            Ok(Err(error)) if !error.is(ErrorCode::TopicAuthorizationFailed) => Some(error.into()),
            Ok(_) => None,
            Err(_) => Some(SampleError::TimedOut),
        };
        (sample, error)
    }

    async fn read(&mut self, cluster: &Cluster, topic: &str) -> Result<(), ClientError> {
        let Ok(metadata) = cluster.topic(topic, AutoCreate::Never).await else {
            return Ok(());
        };
        self.partition_count = metadata.partitions.len();
        if self.partition_count < 2 {
            return Ok(());
        }

        let admin = Admin::new(cluster.clone());
        let list = async |spec| {
            let with_leader = metadata
                .partitions
                .iter()
                .filter(|info| info.leader.is_some());
            let specs = with_leader
                .map(|info| (TopicPartition::new(topic, info.partition), spec))
                .collect();
            admin
                .list_offsets(&specs, IsolationLevel::ReadCommitted)
                .await
        };
        let (starts, ends) = tokio::join!(list(OffsetSpec::Earliest), list(OffsetSpec::Latest));

        let mut unread = BTreeMap::new();
        let mut is_each_partition_read = starts.len() == self.partition_count;
        for ((partition, start), end) in starts.into_iter().zip(ends.into_values()) {
            let offsets = start?.offset..end?.offset;
            if offsets.is_empty() {
                continue;
            }

            if unread.len() < MAX_PARTITIONS {
                unread.insert(partition.partition, offsets);
            } else {
                is_each_partition_read = false;
            }
        }

        let oldest = |offsets: &Range<i64>| offsets.start;
        let newest = |offsets: &Range<i64>| offsets.start.max(offsets.end - OFFSETS_PER_END);
        self.fetch(cluster, topic, &mut unread, oldest).await?;
        self.fetch(cluster, topic, &mut unread, newest).await?;

        self.is_complete = is_each_partition_read && unread.is_empty();
        Ok(())
    }

    /// Adds the records of one fetch from each partition, at the offset that `choose` picks among
    /// its `unread` ones. Removes the partitions of which nothing is left to read.
    async fn fetch(
        &mut self,
        cluster: &Cluster,
        topic: &str,
        unread: &mut BTreeMap<i32, Range<i64>>,
        choose: fn(&Range<i64>) -> i64,
    ) -> Result<(), ClientError> {
        let max_bytes = MAX_PARTITIONS * FETCH_BYTES;
        let request = |(partition, offsets): (&i32, &Range<i64>)| PeekRequest {
            partition: *partition,
            offset: choose(offsets),
            max_bytes: FETCH_BYTES,
        };
        let mut wanted: Vec<PeekRequest> = unread.iter().map(request).collect();

        // Each round returns at least one partition.
        while !wanted.is_empty() {
            let peeked = peek(
                cluster,
                topic,
                &wanted,
                max_bytes,
                IsolationLevel::ReadCommitted,
            );
            for mut batches in peeked.await? {
                let partition = batches.partition();
                let request = wanted
                    .extract_if(.., |request| request.partition == partition)
                    .next();
                let first_offset = request.map_or(0, |request| request.offset);

                // The first batch may start earlier, even with records that were deleted.
                let records = std::iter::from_fn(|| batches.next_record().ok()?)
                    .skip_while(|record| record.offset < first_offset);
                for record in records.take(OFFSETS_PER_END as usize) {
                    if let Some(key) = &record.key {
                        self.add(key, partition, record.offset, record.value.is_some());
                    }
                }

                if let Some(offsets) = unread.get_mut(&partition)
                    && offsets.start == first_offset
                {
                    offsets.start = batches.position().max(first_offset);
                }
            }
        }

        unread.retain(|_, offsets| !offsets.is_empty());
        Ok(())
    }

    /// Adds a record that was not aborted.
    pub fn add(&mut self, key: &[u8], partition: i32, offset: i64, has_value: bool) {
        // librdkafka sends an empty key to any partition.
        if key.is_empty() {
            return;
        }

        let seen = Newest { offset, has_value };
        let partitions = self.keys.entry(key.to_vec()).or_default();
        let newest = partitions.entry(partition).or_insert(seen);
        *newest = seen.max(*newest);
    }

    /// Returns the partitions in which `key` has a value. A tombstone is no evidence, because it
    /// may be in the wrong partition itself.
    pub(crate) fn partitions_of(&self, key: &[u8]) -> impl Iterator<Item = i32> {
        let partitions = self.keys.get(key).into_iter().flatten();
        partitions
            .filter(|(_, newest)| newest.has_value)
            .map(|(partition, _)| *partition)
    }

    fn places(&self) -> impl Iterator<Item = (&[u8], i32)> {
        self.keys.keys().flat_map(|key| {
            let partitions = self.partitions_of(key);
            partitions.map(|partition| (key.as_slice(), partition))
        })
    }

    /// Counts the keys that have a value, once for each of their partitions.
    pub fn key_count(&self) -> usize {
        self.places().count()
    }

    pub(crate) fn partition_count(&self) -> usize {
        self.partition_count
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Counts the keys that are where `partitioner` puts them.
    pub(crate) fn placed_by(&self, partitioner: Partitioner) -> usize {
        let count = self.partition_count;
        self.places()
            .filter(|(key, partition)| partitioner.hash.partition(key, count) == *partition)
            .count()
    }

    /// Returns the partitioners that would have placed every sampled key where it is.
    pub fn fitting(&self) -> Vec<Partitioner> {
        let fits = |partitioner: &Partitioner| self.placed_by(*partitioner) == self.key_count();
        Partitioner::ALL.into_iter().filter(fits).collect()
    }

    /// Returns whether the sample is so large that no partitioner fits it by chance.
    fn is_conclusive(&self) -> bool {
        let keys = u32::try_from(self.key_count()).unwrap_or(u32::MAX);
        self.partition_count.saturating_pow(keys) >= MIN_ODDS
    }

    /// Returns the partitioner that a new key should follow. Java's is the default, so it only has
    /// to fit, whereas another one also needs a conclusive sample.
    pub fn partitioner(&self) -> Option<Partitioner> {
        let first = *self.fitting().first()?;
        (first == Partitioner::JAVA || self.is_conclusive()).then_some(first)
    }
}

/// Compares the partitions of imported records with the keys of their target topic.
#[derive(Default)]
pub struct ImportCheck {
    sample: KeySample,
    fitting: Vec<Partitioner>,
    is_conclusive: bool,
    pub has_smaller_source: bool,
}

impl ImportCheck {
    /// `has_smaller_source` says that the records come from a topic with fewer partitions.
    pub fn new(sample: KeySample, has_smaller_source: bool) -> ImportCheck {
        ImportCheck {
            fitting: sample.fitting(),
            is_conclusive: sample.is_conclusive(),
            sample,
            has_smaller_source,
        }
    }

    /// Returns the partition in which a key belongs, if that is known not to be the `chosen` one.
    pub fn better_partition(&self, key: &[u8], chosen: i32) -> Option<i32> {
        let sample = &self.sample;
        let count = sample.partition_count;
        // A missing partition is another error, which the caller reports.
        if chosen as usize >= count {
            return None;
        }

        // An empty sample fits every partitioner, so any of them may have chosen the partition.
        let is_hashed_there = |one: &Partitioner| one.hash.partition(key, count) == chosen;
        if self.fitting.iter().any(is_hashed_there)
            || sample.partitions_of(key).any(|found| found == chosen)
        {
            return None;
        }

        let partitioner = *self.fitting.first().unwrap_or(&Partitioner::JAVA);
        let hashed = partitioner.hash.partition(key, count);
        let is_hashed = !self.fitting.is_empty();
        let is_usual = Partitioner::ALL.iter().any(is_hashed_there);

        match sample.partitions_of(key).next() {
            Some(found) if is_hashed || sample.is_complete => Some(found),
            // If partitions were added, no partitioner fits, and the key may be in both already.
            Some(found) => (!is_usual).then_some(found),
            None if is_hashed && self.is_conclusive => Some(hashed),
            None => (self.has_smaller_source && !is_usual).then_some(hashed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// librdkafka's partitions, out of six, for `user-0`, `user-1` and so on, by `zlib.crc32`.
    /// Java's differ for `user-0`, `user-2`, `user-4` and `user-10`.
    const CRC32_PARTITIONS: [i32; 11] = [2, 2, 4, 0, 3, 3, 3, 3, 0, 0, 4];
    const LIBRDKAFKA: Partitioner = Partitioner::ALL[1];

    fn librdkafka_sample(keys: usize) -> KeySample {
        let mut sample = KeySample::new(6);
        for (number, partition) in (0..).zip(&CRC32_PARTITIONS[..keys]) {
            let key = format!("user-{number}");
            sample.add(key.as_bytes(), *partition, number, true);
        }
        sample
    }

    #[test]
    fn only_a_conclusive_sample_overrides_javas_partitioner() {
        assert_eq!(KeySample::new(6).partitioner(), Some(Partitioner::JAVA));
        assert_eq!(librdkafka_sample(8).partitioner(), Some(LIBRDKAFKA));

        let small = librdkafka_sample(7);
        assert_eq!(small.fitting(), [LIBRDKAFKA]);
        assert_eq!(small.partitioner(), None);
    }

    #[test]
    fn repeated_and_empty_keys_are_no_evidence() {
        let mut sample = KeySample::new(6);
        for offset in 0..200 {
            sample.add(b"user-0", CRC32_PARTITIONS[0], offset, true);
            sample.add(b"", 5, offset, true);
        }

        assert_eq!(sample.key_count(), 1);
        assert_eq!(sample.partitioner(), None);
    }

    #[test]
    fn a_tombstone_cancels_an_older_value_in_either_order_of_reading() {
        for (records, expected) in [
            ([(20, true), (21, false)], Some(LIBRDKAFKA)),
            ([(21, false), (20, true)], Some(LIBRDKAFKA)),
            ([(20, false), (21, true)], None),
            ([(21, true), (20, false)], None),
        ] {
            let mut sample = librdkafka_sample(10);
            for (offset, has_value) in records {
                sample.add(b"user-0", 5, offset, has_value);
            }
            assert_eq!(sample.partitioner(), expected, "{records:?}");
        }
    }

    #[test]
    fn an_imported_key_belongs_where_the_topic_has_it_or_would_put_it() {
        let check = ImportCheck::new(librdkafka_sample(10), false);

        assert_eq!(check.better_partition(b"user-0", 2), None);
        assert_eq!(check.better_partition(b"user-0", 1), Some(2));
        assert_eq!(check.better_partition(b"user-10", 1), Some(4));
        assert_eq!(check.better_partition(b"user-0", 6), None, "it is missing");
    }
}
