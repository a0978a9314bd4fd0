//! Determines until when each restored partition is complete. Transactions and group offsets from
//! after that time may refer to records that the bucket lacks.
//!
//! Record timestamps are only a rough guide, because a partition may have been idle or replayed old
//! records. The brokers' earlier checkpoints show when the first lost record was written.

use std::collections::{BTreeMap, BTreeSet};

use ottla_log::metadata::image::{ConfigResource, MetadataImage};
use ottla_wire::common::topic_name::is_internal;
use ottla_wire::common::uuid::Uuid;

use super::cluster::{Backup, Checkpoint, WITHHELD_RECORDS, brokers_of, positions_folder};
use super::partition::RestoredPartition;
use super::store::{Result, Store};

/// How far a restore can go back. Brokers do not compact offsets and transactions of this age.
pub const HISTORY_MS: i64 = 3_600_000;
/// How far the clocks of clients and brokers may differ.
pub(super) const MAX_CLOCK_SKEW_MS: i64 = 5000;

pub(super) struct Completeness {
    /// By topic id and partition, the time before which all writes are in the bucket.
    until_ms: BTreeMap<(Uuid, i32), i64>,
    /// The earliest time to which the restore goes back.
    pub(super) floor_ms: i64,
    pub(super) warning: Option<String>,
}

impl Completeness {
    /// Covers those of `partitions` that have a backup. `end_ms` is when their last writes came.
    pub(super) async fn read(
        store: &Store,
        backup: &Backup,
        image: &MetadataImage,
        partitions: Vec<&RestoredPartition>,
        end_ms: i64,
    ) -> Result<Completeness> {
        let partitions: BTreeMap<_, _> = partitions
            .into_iter()
            .filter(|partition| is_backed_up(partition, backup, image))
            .map(|partition| (partition.key(), partition))
            .collect();

        let mut loss_ms = BTreeMap::new();
        let mut stale_topics = BTreeSet::new();
        let mut oldest_checkpoint_ms = backup.time_ms();

        for broker in brokers_of(image) {
            let folder = positions_folder(&backup.cluster_id, broker);

            // The partitions that already had a lost record in the checkpoint after this one.
            let mut behind: Vec<&RestoredPartition> = Vec::new();
            for name in store.list(&folder).await?.iter().rev() {
                let checkpoint: Checkpoint = match store.get(name).await {
                    Err(error) if error.is_unavailable() => return Err(error),
                    Err(_) => continue,
                    Ok(checkpoint) => checkpoint,
                };

                if behind.is_empty() {
                    oldest_checkpoint_ms = oldest_checkpoint_ms.min(checkpoint.time_ms);
                }
                for partition in &behind {
                    let known_ms = loss_ms.entry(partition.key()).or_insert(i64::MAX);
                    *known_ms = checkpoint.time_ms.min(*known_ms);
                }

                let gone = checkpoint.gone.iter().map(|(_, position)| position);
                behind = gone
                    .chain(&checkpoint.present)
                    .filter_map(|position| {
                        let partition =
                            *partitions.get(&(position.topic_id, position.partition))?;
                        (position.high_watermark > partition.first_lost_offset())
                            .then_some(partition)
                    })
                    .collect();

                if checkpoint.time_ms < backup.time_ms().saturating_sub(HISTORY_MS) {
                    stale_topics.extend(behind.iter().map(|partition| partition.topic.as_str()));
                }
                if behind.is_empty() {
                    break;
                }
            }

            // These were behind even in the oldest checkpoint.
            loss_ms.extend(behind.iter().map(|partition| (partition.key(), 0)));
        }

        let until_ms = partitions.iter().map(|(key, partition)| {
            let by_records_ms = partition.complete_until_ms;
            let until_ms = match loss_ms.get(key) {
                // A coordinator that makes no backups, such as Apache Kafka's, says nothing about
                // which transactions are whole.
                Some(0) if is_internal(&partition.topic) && partition.index.is_none() => i64::MAX,
                Some(&loss_ms) => by_records_ms.saturating_sub(MAX_CLOCK_SKEW_MS).max(loss_ms),
                None if backup.positions.contains_key(key) => by_records_ms,
                // The partition is newer than the checkpoints of its brokers.
                None => oldest_checkpoint_ms,
            };
            (*key, until_ms)
        });

        let warning = (!stale_topics.is_empty()).then(|| {
            format!(
                "the lost records of {} go back more than an hour before the last backup, so \
                 transactions of that time may be torn, and groups may be ahead of their output",
                Vec::from_iter(stale_topics).join(", ")
            )
        });

        Ok(Completeness {
            until_ms: until_ms.collect(),
            floor_ms: end_ms.saturating_sub(HISTORY_MS),
            warning,
        })
    }

    /// Returns until when a partition is complete. One without a backup constrains nothing.
    pub(super) fn of(&self, partition: &RestoredPartition) -> i64 {
        *self.until_ms.get(&partition.key()).unwrap_or(&i64::MAX)
    }
}

/// Returns false if a partition's records are kept out of the bucket on purpose.
fn is_backed_up(partition: &RestoredPartition, backup: &Backup, image: &MetadataImage) -> bool {
    let topic = ConfigResource::topic(&partition.topic);
    let is_paused = image.configs.value(&topic, "remote.log.copy.disable");
    let withheld = format!("{WITHHELD_RECORDS}{}", partition.topic);

    !partition.is_only_local
        && !is_paused.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
        && !backup.metadata.withheld.contains(&withheld)
}
