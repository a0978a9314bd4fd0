//! Stops an import that would put a key into a second partition of its topic, where the key's
//! records lose their order and a search or a tombstone misses some of them.
//!
//! Invariant: only the topic's own keys can stop an import. Weaker evidence causes one warning.

use ottla_cli::exit::{Failure, excerpt};
use ottla_cli::session::Session;
use ottla_client_core::producer::ProducerRecord;

use super::{SendLoop, import};
use crate::console_producer::destination::sent_so_far;
use crate::console_producer::key_sample::KeySample;
use crate::partitioner_flag::{PARTITIONERS, Partitioner};
use crate::record_json;

/// How many topics are sampled in any case. A further one is sampled only for a key that is where
/// no partitioner puts it, so that an import of thousands of topics stays fast.
const MAX_ROUTINE_SAMPLES: usize = 16;
/// A partitioner has placed the sampled keys if the odds against a coincidence are this high.
const MIN_ODDS: usize = 1_000_000;

const WAYS_FORWARD: &str =
    "to let keys choose the partitions, or --keep-partitions to keep those of the input";

/// Where the keys of a target topic are.
#[derive(Default)]
pub(super) struct Placement {
    sample: KeySample,
    fitting: Vec<Partitioner>,
    /// Whether the records were exported from a topic with fewer partitions.
    has_smaller_source: bool,
    has_warned: bool,
}

impl SendLoop<'_> {
    /// Checks the records that are at the start of a pipe, before the first of them is sent.
    pub(super) async fn check_placement_ahead(
        &mut self,
        session: &mut Session,
        block: &[u8],
    ) -> Result<(), Failure> {
        let lines = block.split(|byte| *byte == b'\n');
        // Invalid lines are reported when their turn comes.
        for parsed in lines.filter_map(|line| record_json::read(line, 0, [false; 2]).ok()) {
            let source = parsed.topic.as_deref().unwrap_or_default();
            let record = ProducerRecord {
                topic: source,
                partition: parsed.partition,
                key: parsed.key.as_deref(),
                ..self.args.base_record()
            };

            let record = import::with_overrides(self.args, record);
            self.check_placement(session, &record, source).await?;
        }
        Ok(())
    }

    /// Checks the partition of a record that was exported from `source`. Its key must be encoded.
    pub(super) async fn check_placement(
        &mut self,
        session: &mut Session,
        record: &ProducerRecord<'_>,
        source: &str,
    ) -> Result<(), Failure> {
        let topic = record.topic;
        // librdkafka sends an empty key to any partition.
        let Some(key) = record.key.filter(|key| !key.is_empty()) else {
            return Ok(());
        };
        let partition_among = |count| {
            let hashed = || self.repartitioner?.partition(Some(key), count);
            record.partition.or_else(hashed)
        };

        if !self.placements.contains_key(topic) {
            let Some(count) = self.destination.partition_count(topic).await else {
                // The destination reports or creates a missing topic.
                self.placements
                    .insert(topic.to_owned(), Placement::default());
                return Ok(());
            };

            let partition = partition_among(count as usize);
            let is_usual = PARTITIONERS.iter().any(|(.., hash)| {
                partition.is_none_or(|partition| partition == hash.partition(key, count as usize))
            });
            if is_usual && self.placements.len() >= MAX_ROUTINE_SAMPLES {
                return Ok(());
            }

            let mut sample = KeySample::default();
            sample.take(self.producer.cluster(), topic).await;
            let source_count = self.destination.partition_count(source).await;
            let placement = Placement {
                fitting: sample.fitting(),
                sample,
                has_smaller_source: source_count.is_some_and(|of_source| of_source < count),
                has_warned: false,
            };
            self.placements.insert(topic.to_owned(), placement);
        }

        let Some(Placement {
            sample,
            fitting,
            has_smaller_source,
            has_warned,
        }) = self.placements.get_mut(topic)
        else {
            return Ok(());
        };
        let count = sample.partition_count;
        // The destination also reports a missing partition.
        let Some(partition) = partition_among(count.max(1)).filter(|at| (*at as usize) < count)
        else {
            return Ok(());
        };

        let is_hashed_there = |(.., hash): &Partitioner| hash.partition(key, count) == partition;
        // An empty sample fits every partitioner, so any of them may have chosen the partition.
        if fitting.iter().any(is_hashed_there) || sample.keys.contains(&(key.to_vec(), partition)) {
            return Ok(());
        }

        let found = sample.keys.range((key.to_vec(), 0)..).next();
        let found = found.filter(|(other, _)| other == key);
        let is_complete = sample.unread_offsets <= 0;
        let is_conclusive = count.saturating_pow(sample.keys.len() as u32) >= MIN_ODDS;

        let (name, _, hash) = *fitting.first().unwrap_or(&PARTITIONERS[0]);
        let hashed = hash.partition(key, count);
        let is_hashed = !fitting.is_empty();

        let (other, is_split) = match found {
            Some((_, other)) if is_hashed => (*other, true),
            None if is_hashed && is_conclusive => (hashed, !is_complete),
            // No other partitioner is known to be better for `--repartition`.
            _ if record.partition.is_none() => return Ok(()),
            // If partitions were added, no partitioner fits, and the key may be in both already.
            Some((_, other)) => (*other, is_complete),
            None if *has_smaller_source && hashed != partition => (hashed, false),
            None => return Ok(()),
        };
        if !is_split && std::mem::replace(has_warned, true) {
            return Ok(());
        }

        let problem = format!(
            "key '{}' belongs in partition {other} of topic '{topic}', but the import puts it in \
             partition {partition}",
            excerpt(key)
        );
        let advice = match (record.partition, name) {
            (None, _) => {
                format!("add --partitioner {name} to follow the topic, or name another one")
            }
            (_, "murmur2") => format!("add --repartition {WAYS_FORWARD}"),
            _ => format!("add --repartition --partitioner {name} {WAYS_FORWARD}"),
        };
        if is_split {
            let so_far = sent_so_far(self.deliveries.accepted);
            return Err(Failure::new(format!("{problem} ({so_far})")).advise(advice));
        }

        self.progress.hide();
        session.warn(format_args!("{problem}; {advice}"));
        Ok(())
    }
}
