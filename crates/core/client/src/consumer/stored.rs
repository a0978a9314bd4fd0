//! Lets the caller choose the offsets that commits send, as librdkafka's offset store does.

use std::sync::Arc;

use ottla_wire::common::topic_partition::TopicPartition;

use super::{Consumer, ConsumerError, ConsumerRecord, OffsetAndMetadata};
use crate::config::ConfigError;

impl Consumer {
    /// Declares that all of the partition's records before `next` are processed. This needs
    /// `enable.auto.offset.store=false`. All commits then send the stored offsets instead of the
    /// positions, and automatic commits continue between polls.
    ///
    /// Fails with [`ConsumerError::NotAssigned`] if the partition has gone to another member.
    /// Ignores an offset that is behind the stored or committed one, or ahead of the position,
    /// because it comes from work that began before a rebalance or a seek.
    pub fn store_offset(
        &self,
        partition: &TopicPartition,
        next: impl Into<OffsetAndMetadata>,
    ) -> Result<(), ConsumerError> {
        self.store(partition, next.into(), None)
    }

    /// As [`Consumer::store_offset`], with the offset after a record that this consumer returned.
    /// All earlier records of its partition must be processed too. Also ignores a record from
    /// before the partition was assigned again or reset, or its topic or cluster was recreated.
    ///
    /// Fails with [`ConsumerError::UnknownRecord`] if the record is from another consumer or its
    /// `topic` was replaced. A clone of the record is accepted.
    pub fn store_offset_from_record(&self, record: &ConsumerRecord) -> Result<(), ConsumerError> {
        let mut next = OffsetAndMetadata::from(record.offset.saturating_add(1));
        next.leader_epoch = record.leader_epoch;
        let partition = TopicPartition::new(&*record.topic, record.partition);
        self.store(&partition, next, Some(record))
    }

    /// Stores `next` for later commits. It is silently ignored if it is outside the accepted range,
    /// or if `record` is from an earlier assignment of the partition.
    fn store(
        &self,
        partition: &TopicPartition,
        next: OffsetAndMetadata,
        record: Option<&ConsumerRecord>,
    ) -> Result<(), ConsumerError> {
        const KEY: &str = "enable.auto.offset.store";
        if !self.shared.settings.commits_stored_offsets {
            return Err(ConfigError::rule(KEY, format!("store_offset needs {KEY}=false")).into());
        }

        let mut state = self.shared.state();
        state.check_usable()?;
        state.should_explain_store = false;
        let is_known = record.is_none_or(|record| state.is_record_topic(partition, &record.topic));
        let assigned = state
            .partition_mut(partition)
            .ok_or_else(|| ConsumerError::NotAssigned(partition.clone()))?;
        if !is_known {
            return Err(ConsumerError::UnknownRecord(partition.clone()));
        }

        let is_current = record.is_none_or(|record| {
            let topic = assigned.record_topic.as_ref();
            topic.is_some_and(|topic| Arc::ptr_eq(topic, &record.topic))
        });
        // An unknown position is -1, so it accepts no offset.
        if is_current && (assigned.min_stored_offset..=assigned.offset).contains(&next.offset) {
            assigned.store(next);
        }
        Ok(())
    }
}
