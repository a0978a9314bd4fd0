//! Builds images from the committed batches of the metadata log. Committed means here, as in
//! [`crate::raft::engine`], that a majority of the voters has synced them to disk.
//!
//! The records of a metadata transaction (KIP-868) become visible together at its end, or not at
//! all if it is aborted. Source: Kafka's `MetadataBatchLoader`.

use std::sync::Arc;

use super::delta::MetadataDelta;
use super::image::{MetadataImage, Provenance};
use super::record::MetadataRecord;
use super::replay::ReplayError;

/// A batch of committed records.
#[derive(Debug)]
pub struct CommittedBatch<'a> {
    pub base_offset: i64,
    pub epoch: i32,
    pub timestamp_ms: i64,
    pub records: &'a [MetadataRecord],
}

/// Builds images from committed batches.
#[derive(Debug, Clone)]
pub struct MetadataLoader {
    image: Arc<MetadataImage>,
    /// The records committed since `image`.
    delta: MetadataDelta,
    /// The records of the open transaction, on top of `delta`.
    transaction: Option<MetadataDelta>,
    provenance: Provenance,
}

impl MetadataLoader {
    /// Returns a loader that continues after `image`.
    pub fn new(image: Arc<MetadataImage>) -> MetadataLoader {
        let delta = MetadataDelta::new(Arc::clone(&image));
        let provenance = image.provenance;
        MetadataLoader {
            image,
            delta,
            transaction: None,
            provenance,
        }
    }

    /// Continues from the state in a snapshot, which replaces everything that was loaded before.
    pub fn load_snapshot(
        &mut self,
        records: &[MetadataRecord],
        provenance: Provenance,
    ) -> Result<(), ReplayError> {
        let mut state = MetadataDelta::new(Arc::default());
        for record in records {
            state.replay(record)?;
        }
        self.delta = MetadataDelta::between(Arc::clone(&self.image), state.next().clone());
        self.transaction = None;
        self.provenance = provenance;
        Ok(())
    }

    /// Peeks at the image that [`MetadataLoader::take`] would return.
    pub fn next(&self) -> &MetadataImage {
        self.delta.next()
    }

    /// Returns the image from the last call to `take`.
    pub fn image(&self) -> &Arc<MetadataImage> {
        &self.image
    }

    /// Returns the last offset that was loaded, or -1 if there is none.
    pub fn last_offset(&self) -> i64 {
        self.provenance.offset
    }

    /// Returns whether a metadata transaction is open, in which case snapshots must not be taken.
    pub fn in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Applies a batch.
    pub fn load(&mut self, batch: &CommittedBatch<'_>) -> Result<(), ReplayError> {
        for record in batch.records {
            match record {
                MetadataRecord::BeginTransaction(_) => {
                    let unfinished = self.transaction.replace(self.delta.clone());
                    if unfinished.is_some() {
                        return Err(ReplayError::Transaction("BeginTransactionRecord"));
                    }
                }
                MetadataRecord::EndTransaction(_) => {
                    self.delta = self
                        .transaction
                        .take()
                        .ok_or(ReplayError::Transaction("EndTransactionRecord"))?;
                }
                MetadataRecord::AbortTransaction(_) => {
                    self.transaction
                        .take()
                        .ok_or(ReplayError::Transaction("AbortTransactionRecord"))?;
                }
                record => match &mut self.transaction {
                    Some(transaction) => transaction.replay(record)?,
                    None => self.delta.replay(record)?,
                },
            }
        }

        let last_offset = batch.base_offset + batch.records.len() as i64 - 1;
        self.passed(last_offset, batch.epoch, batch.timestamp_ms);
        Ok(())
    }

    /// Advances the loaded position to `offset`. Also called for control records.
    pub fn passed(&mut self, offset: i64, epoch: i32, timestamp_ms: i64) {
        self.provenance = Provenance {
            offset,
            epoch,
            timestamp_ms,
        };
    }

    /// Returns the delta since the previous call and the new image, excluding any open transaction.
    /// Returns `None` if no batch was loaded since then.
    pub fn take(&mut self) -> Option<(MetadataDelta, Arc<MetadataImage>)> {
        if self.provenance == self.image.provenance {
            return None;
        }
        let image = Arc::new(self.delta.apply(self.provenance));
        let delta = std::mem::replace(&mut self.delta, MetadataDelta::new(Arc::clone(&image)));
        if let Some(transaction) = &mut self.transaction {
            // The transaction's changes so far must still be part of the next delta.
            transaction.rebase(&image);
        }
        self.image = Arc::clone(&image);
        Some((delta, image))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::common::uuid::Uuid;
    use ottla_wire::protocol::messages::{ConfigRecord, PartitionRecord, TopicRecord};

    fn topic(name: &str, id: u128, partition_epoch: i32) -> Vec<MetadataRecord> {
        let topic_id = Uuid::from_u128(id);
        vec![
            MetadataRecord::Topic(TopicRecord {
                name: name.to_owned(),
                topic_id,
                ..Default::default()
            }),
            MetadataRecord::Partition(PartitionRecord {
                topic_id,
                partition_epoch,
                ..Default::default()
            }),
            MetadataRecord::Config(ConfigRecord {
                resource_type: 2,
                resource_name: name.to_owned(),
                name: "retention.ms".to_owned(),
                value: Some(id.to_string()),
                ..Default::default()
            }),
        ]
    }

    #[test]
    fn a_snapshot_that_skips_records_is_published_as_a_difference() {
        let mut loader = MetadataLoader::new(Arc::default());
        let at = |offset| Provenance {
            offset,
            epoch: 1,
            timestamp_ms: 0,
        };

        loader
            .load_snapshot(
                &[
                    topic("same", 1, 0),
                    topic("gone", 2, 0),
                    topic("changed", 3, 0),
                ]
                .concat(),
                at(9),
            )
            .expect("loaded");

        let (delta, _) = loader.take().expect("an image");
        assert_eq!(
            delta
                .changed_topics()
                .filter(|(_, changes)| changes.created)
                .count(),
            3
        );

        loader
            .load_snapshot(
                &[
                    topic("same", 1, 0),
                    topic("changed", 3, 1),
                    topic("new", 4, 0),
                ]
                .concat(),
                at(20),
            )
            .expect("loaded");

        let (delta, image) = loader.take().expect("an image");
        let changed: Vec<_> = delta
            .changed_topics()
            .map(|(topic, changes)| (topic.name.as_str(), changes.created))
            .collect();
        assert_eq!(changed, [("changed", false), ("new", true)]);
        assert_eq!(
            delta
                .deleted_topics()
                .map(|topic| topic.name.as_str())
                .collect::<Vec<_>>(),
            ["gone"]
        );
        assert_eq!(
            delta
                .changed_configs()
                .iter()
                .map(|resource| resource.name.as_str())
                .collect::<Vec<_>>(),
            ["new"]
        );
        assert_eq!((image.topics.len(), image.provenance.offset), (3, 20));
    }
}
