//! Chooses the partition of a record.
//!
//! A record with a key goes to a partition by a hash of the key: murmur2 as in the Java client,
//! unless librdkafka's `partitioner` property selects another. Records without a key stay with one
//! partition for about a batch's worth of bytes; then another partition is chosen at random, with a
//! lower probability for longer queues (KIP-794). With `partitioner.rack.aware` it is one whose
//! leader is in the producer's rack, if there is any.
//!
//! Source: `BuiltInPartitioner`, `RoundRobinPartitioner`, `Utils.murmur2`, librdkafka's
//! `rdkafka_msg.c`, Sarama's `NewHashPartitioner`.

use ottla_wire::common::random::Random;

use crate::config::ClientConfig;
use crate::metadata::{Metadata, TopicMetadata};

/// Returns the 32-bit MurmurHash2 of `data`, in Kafka's variant and with its seed.
pub fn murmur2(data: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    const R: u32 = 24;

    let mut h = 0x9747_b28c ^ data.len() as u32;
    let (words, rest) = data.as_chunks();
    for word in words {
        let mut k = u32::from_le_bytes(*word);
        k = k.wrapping_mul(M);
        k ^= k >> R;
        k = k.wrapping_mul(M);
        h = h.wrapping_mul(M) ^ k;
    }

    if !rest.is_empty() {
        for (place, byte) in rest.iter().enumerate() {
            h ^= u32::from(*byte) << (8 * place);
        }
        h = h.wrapping_mul(M);
    }

    h ^= h >> 13;
    h = h.wrapping_mul(M);
    h ^ (h >> 15)
}

/// Returns the partition of a key. `partitions` is at least 1.
pub fn partition_for_key(key: &[u8], partitions: usize) -> i32 {
    ((murmur2(key) & 0x7fff_ffff) as usize % partitions.max(1)) as i32
}

/// The hash by which a client chooses the partition of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyHash {
    /// The default of the Java client.
    Murmur2,
    /// The default of librdkafka, and so of kcat and Confluent's Python, Go and .NET clients.
    Crc32,
    /// The default of Sarama.
    Fnv1a,
}

impl KeyHash {
    pub const ALL: [KeyHash; 3] = [KeyHash::Murmur2, KeyHash::Crc32, KeyHash::Fnv1a];

    /// Returns the partition of a key. `partitions` is at least 1.
    pub fn partition(self, key: &[u8], partitions: usize) -> i32 {
        let hash = match self {
            KeyHash::Murmur2 => return partition_for_key(key, partitions),
            KeyHash::Crc32 => libdeflater::crc32(key),
            // Sarama negates a negative hash, whereas Java clears its sign bit.
            KeyHash::Fnv1a => (fnv1a(key) as i32).unsigned_abs(),
        };
        (hash as usize % partitions.max(1)) as i32
    }
}

fn fnv1a(data: &[u8]) -> u32 {
    data.iter().fold(0x811c_9dc5, |hash, byte| {
        (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193)
    })
}

/// How a producer's properties map keys to partitions.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyPartitioner {
    /// `None` if keys do not determine partitions.
    hash: Option<KeyHash>,
    /// Whether a null key is hashed like an empty one, so that all go to one partition.
    hashes_null: bool,
    /// Whether each record with a key gets a random partition instead of the sticky one.
    pub(super) is_random: bool,
}

impl KeyPartitioner {
    pub fn of(config: &ClientConfig) -> KeyPartitioner {
        if config.ignores_keys() {
            return KeyPartitioner::default();
        }

        let name = config.string("partitioner").unwrap_or_default();
        let hash = match name.trim_end_matches("_random") {
            "random" => None,
            "consistent" => Some(KeyHash::Crc32),
            "fnv1a" => Some(KeyHash::Fnv1a),
            _ => Some(KeyHash::Murmur2),
        };
        KeyPartitioner {
            hash,
            hashes_null: !name.ends_with("random"),
            is_random: hash.is_none(),
        }
    }

    /// Returns the partition of a key, or `None` if the record may go to any.
    pub fn partition(self, key: Option<&[u8]>, partitions: usize) -> Option<i32> {
        let hash = self.hash?;
        // Only `consistent_random` treats an empty key like a null one.
        let key = key.filter(|key| !key.is_empty() || hash != KeyHash::Crc32);

        (key.is_some() || self.hashes_null)
            .then(|| hash.partition(key.unwrap_or_default(), partitions))
    }
}

/// Uses the partitions in rotation, and leaves out those without a leader.
#[derive(Debug, Default)]
pub(super) struct RoundRobin {
    next: u32,
}

impl RoundRobin {
    pub(super) fn partition(&mut self, topic: &TopicMetadata) -> i32 {
        let index = (self.next & 0x7fff_ffff) as usize;
        self.next = self.next.wrapping_add(1);
        nth_available_partition(topic, index)
    }
}

/// Returns the partition at `index` among those with a leader, falling back to all partitions.
fn nth_available_partition(topic: &TopicMetadata, index: usize) -> i32 {
    let available: Vec<i32> = topic
        .partitions
        .iter()
        .filter(|partition| partition.leader.is_some())
        .map(|partition| partition.partition)
        .collect();
    match available.len() {
        0 => (index % topic.partitions.len().max(1)) as i32,
        count => available[index % count],
    }
}

/// The current partition of a topic for records without a key.
#[derive(Debug, Default)]
pub(super) struct StickyPartitioner {
    current: Option<i32>,
    produced_bytes: usize,
    load: Option<PartitionWeights>,
    /// The partitions whose leaders are in the producer's rack, in ascending order.
    in_rack: Vec<i32>,
}

/// Partitions and the running sum of their weights.
#[derive(Debug, PartialEq)]
struct PartitionWeights {
    cumulative: Vec<u64>,
    partitions: Vec<i32>,
}

impl StickyPartitioner {
    /// Returns the current partition, and chooses one if there is none.
    pub(super) fn current(&mut self, topic: &TopicMetadata, random: &mut Random) -> i32 {
        if let Some(current) = self.current {
            return current;
        }

        let next = self.draw(topic, random);
        self.current = Some(next);
        self.produced_bytes = 0;
        next
    }

    /// Chooses a partition at random, by the weights if there are any.
    pub(super) fn draw(&self, topic: &TopicMetadata, random: &mut Random) -> i32 {
        match &self.load {
            None if !self.in_rack.is_empty() => {
                self.in_rack[random.below(self.in_rack.len() as u64) as usize]
            }
            None => nth_available_partition(topic, random.below(1 << 31) as usize),
            Some(load) => {
                let place = random.below(load.cumulative.last().copied().unwrap_or(0));
                let index = load.cumulative.partition_point(|sum| *sum <= place);
                load.partitions.get(index).copied().unwrap_or_default()
            }
        }
    }

    /// Counts bytes for the current partition. Switches after `sticky_bytes` if `may_switch` is set
    /// (no batch is partly filled), and always after twice as many.
    pub(super) fn produced(&mut self, bytes: usize, sticky_bytes: usize, may_switch: bool) {
        let sticky_bytes = sticky_bytes.max(1);
        self.produced_bytes += bytes;
        if (self.produced_bytes >= sticky_bytes && may_switch)
            || self.produced_bytes >= sticky_bytes * 2
        {
            self.current = None;
        }
    }

    /// Sets the queue length of each available partition; those without a ready leader count only
    /// in `all`. With `None` all partitions are equally likely.
    pub(super) fn set_load(&mut self, queues: Option<&[(i32, usize)]>, all: usize) {
        self.load = queues.and_then(|queues| {
            let near: Vec<_> = queues
                .iter()
                .copied()
                .filter(|(partition, _)| self.in_rack.binary_search(partition).is_ok())
                .collect();
            PartitionWeights::from_queues(if near.is_empty() { queues } else { &near }, all)
        });
    }

    /// Makes later partition choices prefer leaders in `rack`.
    pub(super) fn prefer_rack(&mut self, rack: &str, topic: &TopicMetadata, cluster: &Metadata) {
        let is_near = |leader: i32| {
            cluster
                .brokers
                .get(&leader)
                .is_some_and(|broker| broker.rack.as_deref() == Some(rack))
        };
        self.in_rack = topic
            .partitions
            .iter()
            .filter(|partition| partition.leader.is_some_and(is_near))
            .map(|partition| partition.partition)
            .collect();
        self.in_rack.sort_unstable();
    }
}

impl PartitionWeights {
    /// Gives shorter queues more weight. Returns `None` if a uniform choice is as good.
    /// `queues` has pairs of a partition and its queue length.
    fn from_queues(queues: &[(i32, usize)], all: usize) -> Option<PartitionWeights> {
        let longest = queues.iter().map(|(_, length)| *length).max()?;
        let equally_loaded =
            queues.len() == all && queues.iter().all(|(_, length)| *length == longest);
        if all < 2 || equally_loaded {
            return None;
        }

        // The longest queue gets weight 1.
        let mut sum = 0;
        let weights = queues.iter().map(|(_, length)| {
            sum += (longest + 1 - length) as u64;
            sum
        });
        Some(PartitionWeights {
            cumulative: weights.collect(),
            partitions: queues.iter().map(|(partition, _)| *partition).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use ottla_wire::common::uuid::Uuid;
    use ottla_wire::protocol::error_code::ErrorCode;
    use tokio::time::Instant;

    use super::*;
    use crate::config::ClientKind;
    use crate::metadata::PartitionMetadata;

    fn topic(leaders: &[Option<i32>]) -> TopicMetadata {
        let partitions = leaders
            .iter()
            .enumerate()
            .map(|(partition, leader)| PartitionMetadata {
                partition: partition as i32,
                error: ErrorCode::None,
                leader: *leader,
                leader_epoch: None,
                replicas: Vec::new(),
                isr: Vec::new(),
                offline_replicas: Vec::new(),
            });
        TopicMetadata {
            name: "t".to_owned(),
            id: Uuid::ZERO,
            is_internal: false,
            partitions: partitions.collect(),
            fetched: Instant::now(),
        }
    }

    /// The expected values are from Kafka's `Utils.murmur2`, with partitions out of 3 and 7.
    #[test]
    fn murmur2_matches_the_java_client() {
        let golden = [
            ("", 0x106e_08d9, 0, 2),
            ("a", 0xa2d0_b27c, 1, 5),
            ("ab", 0x12d8_262a, 2, 0),
            ("abc", 0x1c94_221b, 0, 4),
            ("abcd", 0xb11a_b5f4, 2, 5),
            ("abcde", 0x1b89_7edd, 1, 4),
            ("UA", 0xdac8_76fa, 1, 1),
            ("B6", 0x9fda_81d8, 0, 2),
            ("kafka", 0xd067_cf64, 1, 3),
            (
                "the quick brown fox jumps over the lazy dog",
                0xcaf2_a908,
                1,
                3,
            ),
            ("é中😀", 0x6cb9_b9c7, 2, 3),
            ("00000000000000000", 0xbea8_637e, 2, 3),
        ];

        for (key, hash, of_3, of_7) in golden {
            let key = key.as_bytes();
            assert_eq!(
                (
                    murmur2(key),
                    partition_for_key(key, 3),
                    partition_for_key(key, 7)
                ),
                (hash, of_3, of_7),
                "{key:?}"
            );
        }

        let all: Vec<u8> = (0..=255).collect();
        let sum = (0..=256).fold(0u32, |sum, len| {
            sum.wrapping_mul(31).wrapping_add(murmur2(&all[..len]))
        });
        assert_eq!(sum, 0xb248_5885);
    }

    /// The partitions out of 6, 7 and 1,000 are from librdkafka 2.0.2 and 2.16.0, for `murmur2`,
    /// `consistent` and `fnv1a`. Sarama 1.43.3 with its defaults returns the last column too.
    #[test]
    fn hashes_match_librdkafka_and_sarama() {
        let golden: [(&[u8], _); 9] = [
            (b"u1", [[4, 5, 584], [2, 5, 422], [3, 4, 235]]),
            (b"kafka", [[4, 3, 580], [5, 6, 399], [5, 4, 545]]),
            (b"\xff\0", [[1, 5, 367], [3, 0, 293], [2, 3, 234]]),
            // The FNV-1a hashes of these keys are negative, and that of the last is `i32::MIN`.
            (b"", [[3, 2, 681], [0, 0, 0], [3, 2, 35]]),
            (b"a", [[4, 5, 524], [3, 4, 907], [0, 6, 76]]),
            (b"foobar", [[0, 0, 166], [5, 6, 69], [0, 4, 576]]),
            ("é中😀".as_bytes(), [[5, 3, 47], [5, 2, 815], [5, 2, 499]]),
            (
                &17i64.to_be_bytes(),
                [[5, 4, 493], [1, 5, 931], [4, 3, 902]],
            ),
            (b"074cpxe", [[5, 0, 949], [1, 4, 259], [2, 2, 648]]),
        ];
        for (key, expected) in golden {
            let partitions =
                KeyHash::ALL.map(|hash| [6, 7, 1000].map(|count| hash.partition(key, count)));
            assert_eq!(partitions, expected, "{key:?}");
        }
    }

    fn config(properties: &[(&str, &str)]) -> ClientConfig {
        ClientConfig::builder(ClientKind::Producer)
            .flag("bootstrap.servers", "localhost:9092")
            .file(properties.iter().copied())
            .build()
            .expect("valid")
    }

    /// Returns the partitions, out of 1,000, of a null key, an empty key and the key `a`.
    fn partitions(config: &ClientConfig) -> [Option<i32>; 3] {
        [None, Some(""), Some("a")]
            .map(|key| KeyPartitioner::of(config).partition(key.map(str::as_bytes), 1000))
    }

    #[test]
    fn null_and_empty_keys_are_partitioned_as_in_librdkafka() {
        for (name, expected) in [
            ("random", [None, None, None]),
            ("consistent", [Some(0), Some(0), Some(907)]),
            ("consistent_random", [None, None, Some(907)]),
            ("murmur2", [Some(681), Some(681), Some(524)]),
            ("murmur2_random", [None, Some(681), Some(524)]),
            ("fnv1a", [Some(35), Some(35), Some(76)]),
            ("fnv1a_random", [None, Some(35), Some(76)]),
        ] {
            let config = config(&[("partitioner", name)]);
            assert_eq!(partitions(&config), expected, "{name}");
            assert!(config.warnings().is_empty(), "{name}");
        }
        assert_eq!(partitions(&config(&[])), [None, Some(681), Some(524)]);
    }

    #[test]
    fn ignoring_keys_overrides_the_partitioner_with_a_warning() {
        let ignore_keys = ("partitioner.ignore.keys", "true");
        assert!(config(&[ignore_keys]).warnings().is_empty());

        let both = config(&[ignore_keys, ("partitioner", "consistent")]);
        assert_eq!(partitions(&both), [None; 3]);
        assert!(both.warnings()[0].starts_with("partitioner has no effect"));
    }

    #[test]
    fn round_robin_leaves_out_partitions_without_a_leader() {
        let mut partitioner = RoundRobin::default();
        let some = topic(&[Some(1), None, Some(1)]);
        assert_eq!([0; 4].map(|_| partitioner.partition(&some)), [0, 2, 0, 2]);
        let none = topic(&[None, None, None]);
        assert_eq!([0; 3].map(|_| partitioner.partition(&none)), [1, 2, 0]);
    }

    #[test]
    fn a_sticky_partition_lasts_for_a_batch_and_at_most_for_two() {
        let mut sticky = StickyPartitioner::default();
        let mut random = Random::new(1);
        let topic = topic(&[Some(1); 100]);
        let first = sticky.current(&topic, &mut random);
        sticky.produced(99, 100, true);
        assert_eq!(sticky.current(&topic, &mut random), first);
        sticky.produced(1, 100, false);
        assert_eq!(
            sticky.current(&topic, &mut random),
            first,
            "a half-full batch keeps it"
        );
        sticky.produced(100, 100, false);
        assert_ne!(sticky.current(&topic, &mut random), first);
    }

    #[test]
    fn longer_queues_get_fewer_records() {
        let load =
            PartitionWeights::from_queues(&[(7, 0), (8, 3), (9, 1)], 3).expect("they differ");
        assert_eq!(
            load,
            PartitionWeights {
                cumulative: vec![4, 5, 8],
                partitions: vec![7, 8, 9]
            }
        );
        assert_eq!(PartitionWeights::from_queues(&[(7, 2), (8, 2)], 2), None);
        assert_eq!(PartitionWeights::from_queues(&[(7, 2)], 1), None);

        let only =
            PartitionWeights::from_queues(&[(7, 2)], 2).expect("the other is not to be drawn");
        assert_eq!(only.partitions, [7]);
        let mut sticky = StickyPartitioner::default();
        sticky.set_load(Some(&[(0, 0), (1, 1000)]), 2);

        let mut random = Random::new(1);
        let topic = topic(&[Some(1); 2]);
        let drawn = (0..1000)
            .filter(|_| sticky.draw(&topic, &mut random) == 1)
            .count();
        assert!(drawn < 10, "{drawn}");
    }
}
