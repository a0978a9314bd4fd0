//! Keeps each key in one partition of its topic, so that its records keep their order, and a search
//! or a tombstone finds them all. A record is routed, unless it is imported with a partition.

use ottla_cli::exit::{Failure, excerpt};
use ottla_client_core::producer::ProducerRecord;
use ottla_operations::placement::{ImportCheck, KeySample, Partitioner};
use ottla_operations::routing::{KeyRouter, Route};

use super::{Input, PendingRecord, SendLoop, import};
use crate::console_producer::destination::sent_so_far;
use crate::record_json;

/// How many topics are sampled in any case. A further one is sampled only for a key that is where
/// no partitioner puts it, so that an import of thousands of topics stays fast.
const MAX_ROUTINE_SAMPLES: usize = 16;

impl SendLoop<'_> {
    /// Chooses the partitions of an encoded record. Returns `None` if its topic is not sampled yet.
    pub(super) fn route(&self, record: &ProducerRecord<'_>) -> Result<Option<Route>, Failure> {
        let is_routed = self.request.routes_keys && record.partition.is_none();
        let Some(key) = record.key.filter(|_| is_routed) else {
            return Ok(Some(Route::Default));
        };
        let Some(router) = self.routers.get(record.topic) else {
            return Ok(None);
        };

        if matches!(self.request.input, Input::Keys | Input::OneTombstone) {
            return Ok(Some(router.route_tombstone(key)));
        }
        let route = router.route(key, record.value.is_some());
        route.map(Some).map_err(|error| {
            let problem = format!(
                "an update could leave a key's old value in another partition of compacted topic \
                 '{}', because {error} ({})",
                record.topic,
                sent_so_far(self.deliveries.accepted)
            );
            Failure::new(problem).advise(
                "delete the keys with --tombstone, then send them with --partitioner murmur2 or \
                 that of the topic's producers, until compaction has removed the old values",
            )
        })
    }

    pub(super) async fn sample_topic(&mut self, topic: &str) {
        let router = if self.destination.is_new(topic) {
            KeyRouter::default()
        } else {
            KeyRouter::for_topic(self.producer.cluster(), topic).await
        };
        self.routers.insert(topic.to_owned(), router);
    }

    /// Checks the imported records at the start of a pipe, before the first of them is sent.
    pub(super) async fn check_import_ahead(&mut self, block: &[u8]) -> anyhow::Result<()> {
        let request = self.request;
        let lines = block.split(|byte| *byte == b'\n');

        // Invalid lines are reported when their turn comes.
        for parsed in lines.filter_map(|line| record_json::read(line, 0, [false; 2]).ok()) {
            let Some(source) = parsed.topic.as_deref().or(request.topic.as_deref()) else {
                continue;
            };
            let record = ProducerRecord {
                topic: source,
                partition: parsed.partition,
                timestamp: parsed.timestamp,
                key: parsed.key.as_deref(),
                ..request.base_record()
            };
            let record = import::with_overrides(request, record);

            let pending = PendingRecord {
                record,
                line: 0,
                exported_from: Some(source),
                partition_source: None,
                sent: 0,
                needed: None,
            };
            self.destination.check_age(&pending).await?;
            if request.checks_placement && self.encoder.is_none() {
                self.check_placement(&record, source).await?;
            }
        }
        Ok(())
    }

    /// Checks the partition of a record that was exported from `source`. Its key must be encoded.
    pub(super) async fn check_placement(
        &mut self,
        record: &ProducerRecord<'_>,
        source: &str,
    ) -> Result<(), Failure> {
        let topic = record.topic;
        // librdkafka sends an empty key to any partition.
        let key = record.key.filter(|key| !key.is_empty());
        let Some((key, chosen)) = key.zip(record.partition) else {
            return Ok(());
        };

        if !self.import_checks.contains_key(topic) {
            // The destination reports a missing topic, or creates it to match the records.
            let count = self.destination.partition_count(topic).await;
            let Some(count) = count.filter(|_| !self.destination.is_new(topic)) else {
                self.import_checks
                    .insert(topic.to_owned(), ImportCheck::default());
                return Ok(());
            };

            let mut usual = Partitioner::ALL.iter();
            let is_usual = usual.any(|one| one.hash.partition(key, count as usize) == chosen);
            if is_usual && self.import_checks.len() >= MAX_ROUTINE_SAMPLES {
                return Ok(());
            }

            // After an error, the import is checked against the keys that could be read.
            let (sample, _) = KeySample::take(self.producer.cluster(), topic).await;
            let source_count = self.destination.partition_count(source).await;
            let has_smaller_source = source_count.is_some_and(|of_source| of_source < count);
            let check = ImportCheck::new(sample, has_smaller_source);
            self.import_checks.insert(topic.to_owned(), check);
        }

        // A tombstone may be a copy that was sent to every partition, so only a source with fewer
        // partitions shows that it would miss.
        let check = self.import_checks.get(topic);
        let check = check.filter(|check| record.value.is_some() || check.has_smaller_source);
        let Some(expected) = check.and_then(|check| check.better_partition(key, chosen)) else {
            return Ok(());
        };

        let problem = format!(
            "key '{}' belongs in partition {expected} of topic '{topic}', but the import puts it \
             in partition {chosen} ({})",
            excerpt(key),
            sent_so_far(self.deliveries.accepted)
        );
        Err(Failure::new(problem).advise(
            "add --repartition to let keys choose the partitions, or --keep-partitions to keep \
             those of the input",
        ))
    }
}
