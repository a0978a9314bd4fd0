//! Stops an import that would put a key into a second partition of its topic, where the key's
//! records lose their order and a search or a tombstone misses some of them.
//!
//! Invariant: only the topic's own keys can stop an import. Weaker evidence causes one warning.

use ottla_cli::exit::{Failure, excerpt};
use ottla_cli::session::Session;
use ottla_client_core::producer::ProducerRecord;
use ottla_operations::placement::{ImportCheck, KeySample, Partitioner};

use super::{SendLoop, import};
use crate::console_producer::destination::sent_so_far;
use crate::record_json;

/// How many topics are sampled in any case. A further one is sampled only for a key that is where
/// no partitioner puts it, so that an import of thousands of topics stays fast.
const MAX_ROUTINE_SAMPLES: usize = 16;

const WAYS_FORWARD: &str =
    "to let keys choose the partitions, or --keep-partitions to keep those of the input";

/// Where the keys of a target topic are.
#[derive(Default)]
pub(super) struct Placement {
    check: ImportCheck,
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
                ..self.request.base_record()
            };

            let record = import::with_overrides(self.request, record);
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

        if !self.placements.contains_key(topic) {
            let Some(count) = self.destination.partition_count(topic).await else {
                // The destination reports or creates a missing topic.
                self.placements
                    .insert(topic.to_owned(), Placement::default());
                return Ok(());
            };

            let hashed = || self.repartitioner?.partition(Some(key), count as usize);
            let is_usual = record.partition.or_else(hashed).is_none_or(|partition| {
                let mut usual = Partitioner::ALL.iter();
                usual.any(|one| one.hash.partition(key, count as usize) == partition)
            });
            if is_usual && self.placements.len() >= MAX_ROUTINE_SAMPLES {
                return Ok(());
            }

            // After an error, the import is checked against the keys that could be read.
            let (sample, _) = KeySample::take(self.producer.cluster(), topic).await;
            let source_count = self.destination.partition_count(source).await;
            let has_smaller_source = source_count.is_some_and(|of_source| of_source < count);
            let placement = Placement {
                check: ImportCheck::new(sample, has_smaller_source),
                has_warned: false,
            };
            self.placements.insert(topic.to_owned(), placement);
        }

        let Some(Placement { check, has_warned }) = self.placements.get_mut(topic) else {
            return Ok(());
        };
        let Some(conflict) = check.conflict(key, record.partition, self.repartitioner) else {
            return Ok(());
        };
        if !conflict.splits_key && std::mem::replace(has_warned, true) {
            return Ok(());
        }

        let problem = format!(
            "key '{}' belongs in partition {} of topic '{topic}', but the import puts it in \
             partition {}",
            excerpt(key),
            conflict.expected,
            conflict.chosen
        );
        let name = conflict.partitioner.name;
        let advice = if record.partition.is_none() {
            format!("add --partitioner {name} to follow the topic, or name another one")
        } else if conflict.partitioner == Partitioner::JAVA {
            format!("add --repartition {WAYS_FORWARD}")
        } else {
            format!("add --repartition --partitioner {name} {WAYS_FORWARD}")
        };
        if conflict.splits_key {
            let so_far = sent_so_far(self.deliveries.accepted);
            return Err(Failure::new(format!("{problem} ({so_far})")).advise(advice));
        }

        self.progress.hide();
        session.warn(format_args!("{problem}; {advice}"));
        Ok(())
    }
}
