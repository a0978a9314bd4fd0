//! Finds the remote records that a leader needs on its disk before it stops being tiered. It may
//! have skipped them as a follower, have been restored, or have had a lower local retention.

use ottla_log::storage::log::Log;
use ottla_replication::partition::Partition;
use ottla_tiered_storage::list::{Retention, SegmentSpan};

use super::{Tiering, TieringError, partition_key, view};

impl Tiering {
    /// Returns the first offset within local retention. Blocks.
    pub fn local_retention_start(
        &self,
        partition: &Partition,
        log: &Log,
    ) -> Result<i64, TieringError> {
        let config = log.config();
        let history = log.history();
        let tier = self
            .config
            .current()
            .tier_config(&self.replicas.host().image(), &log.topic_partition().topic);

        // The total retention does not apply to a topic that is only compacted.
        let limit = |local: i64, total: i64| {
            if local == total && !config.cleanup_policy.delete {
                -1
            } else {
                local
            }
        };

        let retention = Retention {
            ms: limit(tier.local_retention_ms, config.retention_ms),
            bytes: limit(tier.local_retention_bytes, config.retention_bytes),
        };

        // This needs no segment list, so that the records can always be given up.
        if u64::try_from(retention.bytes).is_ok_and(|limit| log.size_bytes() >= limit) {
            return Ok(history.local_log_start_offset);
        }

        let local: Vec<_> = log
            .local_segments()?
            .iter()
            .map(|segment| (segment.base_offset, segment.size_bytes))
            .collect();
        self.tier.lists.with(partition_key(partition), |list| {
            view(list, &history).first_retained_offset(retention, &local, self.clock.now_ms())
        })
    }

    /// Returns the remote segments from `offset` to the local log start, or none if the partition
    /// has no objects at all, as after an Apache Kafka leader has disabled tiering.
    pub async fn spans_before_local_log(
        &self,
        partition: &Partition,
        log: &Log,
        offset: i64,
    ) -> Result<Vec<SegmentSpan>, TieringError> {
        let key = partition_key(partition);
        let history = log.history();
        let end = history.local_log_start_offset;
        if let Some(spans) = self
            .tier
            .lists
            .with(key, |list| view(list, &history).spans_covering(offset..end))?
        {
            return Ok(spans);
        }

        // Check ownership first, because a wrong bucket would look empty.
        self.create_store_if_unused().await?;
        self.check_store(false).await?;

        let listed = self
            .storage()
            .list_partition(&log.topic_partition().topic, key.0, key.1)
            .await?;
        if listed.is_empty() {
            Ok(Vec::new())
        } else {
            Err(format!(
                "the remote segment list lacks some offsets from {offset} to {}",
                end - 1
            )
            .into())
        }
    }
}
