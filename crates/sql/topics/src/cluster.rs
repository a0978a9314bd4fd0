//! Lists partition offsets, and positions a groupless consumer at them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::cluster::AutoCreate;
use ottla_client_core::{Admin, Consumer, ConsumerRecord, TopicPartition, with_latency_allowance};

use crate::confinement::Confinement;

pub(crate) const POLL_TIMEOUT: Duration = Duration::from_millis(100);
pub(crate) const PARTITION_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout of a check for new partitions, which delays records.
const METADATA_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) type OffsetRanges = BTreeMap<TopicPartition, Range<i64>>;

/// Returns the number of offsets, an upper bound on the record count.
pub(crate) fn count_offsets(spans: &OffsetRanges) -> u64 {
    spans
        .values()
        .map(|span| u64::try_from(span.end.saturating_sub(span.start)).unwrap_or(0))
        .fold(0, u64::saturating_add)
}

/// A topic's committed offset ranges at a point in time.
#[derive(Clone)]
pub(crate) struct Snapshot {
    pub(crate) spans: OffsetRanges,
    /// An upper bound on the records blocked behind open transactions.
    pub(crate) held_up: i64,
}

pub(crate) struct Cluster {
    pub(crate) admin: Admin,
    pub(crate) consumer: Consumer,
    pub(crate) confinement: Confinement,
}

impl Cluster {
    pub(crate) async fn snapshot(&self, topic: &str) -> anyhow::Result<Snapshot> {
        if self.confinement.protects_secrets
            && let Some(owner) = self
                .admin
                .topic_owner(topic)
                .await?
                .filter(|owner| owner.has_secrets())
        {
            return Err(ottla_sql_language::SqlError::new(owner.query_error(topic)).into());
        }

        let count = self
            .admin
            .cluster()
            .topic(topic, AutoCreate::Never)
            .await?
            .partitions
            .len();

        let partitions: Vec<_> = (0..)
            .take(count)
            .map(|partition| TopicPartition::new(topic, partition))
            .collect();
        let starts = self
            .offsets(
                &partitions,
                OffsetSpec::Earliest,
                IsolationLevel::ReadCommitted,
            )
            .await?;

        // Get the high watermark first, so that a concurrent write does not count as blocked.
        let written = self
            .offsets(
                &partitions,
                OffsetSpec::Latest,
                IsolationLevel::ReadUncommitted,
            )
            .await?;

        let ends = self
            .offsets(
                &partitions,
                OffsetSpec::Latest,
                IsolationLevel::ReadCommitted,
            )
            .await?;

        let held_up = written
            .values()
            .zip(ends.values())
            .map(|(written, end)| written.saturating_sub(*end).max(0))
            .sum();
        let spans = starts
            .into_iter()
            .zip(ends.into_values())
            .map(|((partition, start), end)| (partition, start..end))
            .collect();
        Ok(Snapshot { spans, held_up })
    }

    /// Advances each range's start to the first record with a timestamp of at least `time`.
    pub(crate) async fn skip_to_time(
        &self,
        spans: &mut OffsetRanges,
        time: i64,
    ) -> anyhow::Result<()> {
        let partitions: Vec<_> = spans.keys().cloned().collect();
        let firsts = self
            .offsets(
                &partitions,
                OffsetSpec::Timestamp(time),
                IsolationLevel::ReadCommitted,
            )
            .await?;
        for (partition, span) in spans {
            // A negative offset means that no record is that recent.
            span.start = firsts.get(partition).map_or(span.start, |first| {
                if *first < 0 {
                    span.end
                } else {
                    span.start.max(*first)
                }
            });
        }
        Ok(())
    }

    /// Returns whether any partition's log start offset has moved past its range's start.
    pub(crate) async fn has_log_start_advanced(
        &self,
        spans: &OffsetRanges,
    ) -> anyhow::Result<bool> {
        let partitions: Vec<_> = spans.keys().cloned().collect();
        let starts = self
            .offsets(
                &partitions,
                OffsetSpec::Earliest,
                IsolationLevel::ReadCommitted,
            )
            .await?;
        Ok(starts
            .values()
            .zip(spans.values())
            .any(|(start, span)| *start > span.start))
    }

    async fn offsets(
        &self,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
        isolation: IsolationLevel,
    ) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
        let specs = partitions
            .iter()
            .map(|partition| (partition.clone(), spec))
            .collect();
        self.admin
            .list_offsets(&specs, isolation)
            .await
            .into_iter()
            .map(|(partition, listed)| Ok((partition, listed?.offset)))
            .collect()
    }

    pub(crate) fn assign(&self, starts: Vec<(TopicPartition, i64)>) -> anyhow::Result<()> {
        self.consumer.assign([]);
        self.consumer
            .assign(starts.iter().map(|(partition, _)| partition.clone()));
        Ok(starts
            .iter()
            .try_for_each(|(partition, start)| self.consumer.seek(partition, *start))?)
    }

    /// Seeks to the end of each range, so that [`Cluster::poll`] tails the partitions.
    pub(crate) fn follow(&self, spans: &OffsetRanges) -> anyhow::Result<()> {
        self.assign(
            spans
                .iter()
                .map(|(partition, span)| (partition.clone(), span.end))
                .collect(),
        )
    }

    /// Assigns newly added partitions, from their beginning.
    pub(crate) async fn assign_new_partitions(
        &self,
        spans: &mut OffsetRanges,
    ) -> anyhow::Result<()> {
        let mut topics: Vec<String> = spans
            .keys()
            .map(|partition| partition.topic.to_string())
            .collect();
        topics.dedup();

        let limit = with_latency_allowance(self.admin.cluster(), METADATA_TIMEOUT);

        // Ignore a timeout; the next check retries.
        let Ok(described) = tokio::time::timeout(limit, self.admin.describe_topics(&topics)).await
        else {
            return Ok(());
        };

        let mut starts = Vec::new();
        for (topic, description) in described {
            let count = description.map_or(0, |description| description.partitions.len());
            let partitions = (0..)
                .take(count)
                .map(|partition| TopicPartition::new(topic.as_str(), partition));
            starts.extend(
                partitions
                    .filter(|partition| !spans.contains_key(partition))
                    .map(|partition| (partition, 0)),
            );
        }

        if starts.is_empty() {
            return Ok(());
        }

        for partition in spans.keys() {
            starts.push((partition.clone(), self.consumer.position(partition).await?));
        }

        *spans = starts
            .iter()
            .map(|(partition, start)| (partition.clone(), *start..*start))
            .collect();
        self.follow(spans)
    }

    pub(crate) async fn poll(&self) -> anyhow::Result<Vec<ConsumerRecord>> {
        Ok(self.consumer.poll(POLL_TIMEOUT).await?)
    }

    /// Stops fetching.
    pub(crate) fn rest(&self) {
        self.consumer.assign([]);
    }
}
