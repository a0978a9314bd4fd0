//! Removes offsets that have exceeded their retention, and groups that are left without members and
//! offsets. Source: `cleanupGroupMetadata`, `cleanupExpiredOffsets`,
//! `ClassicGroup.offsetExpirationCondition`; KIP-211.
//!
//! Differs: Kafka expires an offset after a week even if its topic still has the unread records.

use std::fmt;
use std::sync::Arc;

use ottla_log::metadata::image::MetadataImage;
use ottla_log::storage::config::LogConfig;

use super::offsets::OffsetAndMetadata;
use super::records::{group_tombstones, offset_commit_tombstone};
use super::{ClassicGroup, ClassicGroupState, Effects, GroupShard, TimerAction, TimerKey};
use crate::timers::Now;

/// The longest time for which an offset is kept by default.
const MAX_RETENTION_MS: i64 = 365 * 24 * 3_600_000;

type LogConfigs = dyn Fn(&MetadataImage, &str) -> Arc<LogConfig> + Send + Sync;

/// Keeps an offset until its topic has deleted the records that arrived during the offsets' usual
/// retention. Holds the look-up of a topic's config.
#[derive(Clone)]
pub struct TopicRetention(pub Arc<LogConfigs>);

impl fmt::Debug for TopicRetention {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("TopicRetention")
    }
}

impl TopicRetention {
    pub fn apply_to(&self, shard: &mut GroupShard) {
        shard.topic_retention = Some(self.clone());
    }

    fn extend(&self, usual_ms: i64, image: &MetadataImage, topic: &str) -> i64 {
        let config = self.0(image, topic);
        match config.retention_ms {
            ms @ 0.. if config.cleanup_policy.delete => {
                ms.saturating_add(usual_ms).min(MAX_RETENTION_MS)
            }
            _ => MAX_RETENTION_MS,
        }
    }
}

impl GroupShard {
    pub(super) fn schedule_expiration(&mut self, now: Now) {
        let interval_ms = self.config.offsets_retention_check_interval_ms;
        self.timers.schedule(
            now,
            TimerKey::Expiration,
            interval_ms,
            TimerAction::ExpireOffsets,
        );
    }

    /// Returns tombstones for everything that has expired, and schedules the next check.
    pub fn expire_offsets(&mut self, now: Now) -> Effects {
        let mut effects = Effects {
            replay: true,
            divisible: true,
            ..Effects::default()
        };
        for group in self.groups.values() {
            let group_id = group.group_id();
            // The topics of a member's regular expression are not known yet.
            if self.resolving.contains(group_id) {
                continue;
            }

            let mut all_expired = !self.offsets.has_pending(group_id);
            for (topic, partition, offset) in self.offsets.of_group(group_id) {
                let is_older_than = |retention_ms| {
                    group.is_offset_expired(topic, offset, now.wall_ms, retention_ms)
                };
                let usual_ms = self.config.offsets_retention_ms;
                let expired = is_older_than(usual_ms)
                    && self.topic_retention.as_ref().is_none_or(|topics| {
                        is_older_than(topics.extend(usual_ms, self.topics.image(), topic))
                    });

                if expired && !self.offsets.is_pending(group_id, topic, partition) {
                    effects
                        .records
                        .push(offset_commit_tombstone(group_id, topic, partition));
                } else {
                    all_expired = false;
                }
            }
            if all_expired && group.is_empty() && group.should_expire() {
                group_tombstones(group, &mut effects.records);
            }
        }

        self.schedule_expiration(now);
        effects
    }
}

impl ClassicGroup {
    pub(super) fn is_offset_expired(
        &self,
        topic: &str,
        offset: &OffsetAndMetadata,
        now_ms: i64,
        retention_ms: i64,
    ) -> bool {
        let since_ms = match (&self.protocol_type, self.state) {
            // For a simple consumer, retention counts from its last commit.
            (None, _) => offset.commit_timestamp_ms,
            // Retention counts from when the last member left.
            (Some(_), ClassicGroupState::Empty) => self
                .current_state_timestamp
                .unwrap_or(offset.commit_timestamp_ms),
            // In a stable group, only offsets of topics known to be unsubscribed can expire.
            (Some(_), ClassicGroupState::Stable)
                if self.uses_consumer_group_protocol() && self.subscribed_topics.is_some() =>
            {
                offset.commit_timestamp_ms
            }
            _ => return false,
        };

        if self.is_subscribed_to_topic(topic) {
            return false;
        }
        offset.has_expired(since_ms, now_ms, retention_ms)
    }
}

impl OffsetAndMetadata {
    /// Returns whether the offset has expired: by its own expiry time if it has one, and otherwise
    /// by the retention since `since_ms`.
    pub(super) fn has_expired(&self, since_ms: i64, now_ms: i64, retention_ms: i64) -> bool {
        match self.expire_timestamp_ms {
            Some(expire_ms) => now_ms >= expire_ms,
            None => now_ms.saturating_sub(since_ms) >= retention_ms,
        }
    }
}
