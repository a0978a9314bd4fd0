//! Stops `--repartition` from putting a key's older record after a newer one. An export has no
//! order between partitions, so this can happen to a key that is in several of them.

use std::collections::HashMap;
use std::hash::BuildHasher;

use ottla_cli::exit::{Failure, excerpt};
use ottla_client_core::producer::ProducerRecord;

use super::SendLoop;
use crate::console_producer::destination::sent_so_far;

/// How many keys are checked. They take about 50 MB.
const MAX_KEYS: usize = 1_000_000;

/// The newest timestamp and its partition, by the hash of a source topic and a key.
pub(super) type NewestRecords = HashMap<u64, (i64, i32)>;

impl SendLoop<'_> {
    /// Checks a record that has the topic and partition from which it was exported.
    pub(super) fn check_key_order(&mut self, exported: &ProducerRecord<'_>) -> Result<(), Failure> {
        let is_checked = self.request.repartition && !self.is_validated;
        let (true, Some(key), Some(timestamp), Some(partition)) = (
            is_checked,
            exported.key,
            exported.timestamp,
            exported.partition,
        ) else {
            return Ok(());
        };

        let hash = self.newest_records.hasher().hash_one((exported.topic, key));
        match self.newest_records.get(&hash).copied() {
            Some((newest, other)) if timestamp < newest && other != partition => {
                let problem = format!(
                    "key '{}' is in partitions {other} and {partition} of the input, and line {} \
                     would come after a newer record ({})",
                    excerpt(key),
                    self.line,
                    sent_so_far(self.deliveries.accepted)
                );
                let advice = "sort the input first, as with: jq -sc 'sort_by(.timestamp)[]'";
                return Err(Failure::new(problem).advise(advice));
            }
            Some((newest, _)) if timestamp < newest => {}
            None if self.newest_records.len() == MAX_KEYS => {}
            _ => {
                self.newest_records.insert(hash, (timestamp, partition));
            }
        }
        Ok(())
    }
}
