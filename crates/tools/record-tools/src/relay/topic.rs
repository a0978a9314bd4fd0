//! Leader lookups, offsets and raw fetches for a topic pinned by id, and the retry policy.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use ottla_cli::exit::Failure;
use ottla_client_core::admin::{Admin, IsolationLevel, ListedOffset, OffsetSpec};
use ottla_client_core::cluster::{AutoCreate, Topics};
use ottla_client_core::pool::Use;
use ottla_client_core::{ApiError, ClientError};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::FetchRequest;
use ottla_wire::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_wire::protocol::messages::fetch_response::PartitionData;
use tokio::time::{Instant, sleep};

use super::READ_ROUND_BYTES;

/// The last version of Fetch and of Produce that identifies topics by name.
pub(super) const LAST_VERSION_WITH_TOPIC_NAME: i16 = 12;
/// The minimum fetch size per partition, because a trailing partial batch is fetched twice.
const MIN_FETCH_BYTES: usize = 1 << 20;

/// A retriable failure that does not come from the client library.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct RetriableError(pub(super) String);

/// Retry backoff, which gives up when nothing has succeeded for the client's API timeout.
pub struct RetryBackoff {
    admin: Admin,
    /// The start time and count of the current run of consecutive failures.
    failing: Option<(Instant, u32)>,
}

impl RetryBackoff {
    pub fn new(topic: &Topic) -> RetryBackoff {
        RetryBackoff {
            admin: topic.admin.clone(),
            failing: None,
        }
    }

    pub(super) fn succeeded(&mut self) {
        self.failing = None;
    }

    /// Waits before the next attempt, or returns the error if it should not be retried.
    pub async fn pause(&mut self, error: anyhow::Error) -> anyhow::Result<()> {
        let may_pass = error.is::<RetriableError>()
            || error
                .downcast_ref::<ClientError>()
                .is_some_and(|error| error.recovery().is_retriable());
        let (since, failures) = self.failing.get_or_insert_with(|| (Instant::now(), 0));
        if !may_pass || (*failures > 0 && since.elapsed() >= self.admin.cluster().call_timeout()) {
            return Err(error);
        }
        sleep(self.admin.cluster().backoff().pause(*failures)).await;
        *failures += 1;
        Ok(())
    }
}

#[derive(Clone)]
pub struct Topic {
    pub admin: Admin,
    pub name: String,
    /// Zero if the brokers do not support topic ids.
    pub id: Uuid,
    pub partitions: i32,
}

impl Topic {
    pub fn partition(&self, partition: i32) -> TopicPartition {
        TopicPartition::new(self.name.clone(), partition)
    }

    /// Refreshes the partition leaders, and checks that the topic was not recreated.
    pub async fn refresh(&self) -> anyhow::Result<()> {
        let cluster = self.admin.cluster();
        let response = cluster
            .refresh(
                Topics::Named(std::slice::from_ref(&self.name)),
                AutoCreate::Never,
            )
            .await?;

        for topic in response.topics {
            ApiError::check(topic.error_code, None)
                .with_context(|| format!("topic '{}'", self.name))?;
            if !self.id.is_zero() && !topic.topic_id.is_zero() && topic.topic_id != self.id {
                let failure = Failure::new(format!(
                    "topic '{}' was deleted and created again during the copy",
                    self.name
                ));
                return Err(failure
                    .advise("rerun the command to plan a new copy")
                    .into());
            }
        }

        Ok(())
    }

    /// Returns the leader of a partition and its epoch, as of the last [`Topic::refresh`].
    pub fn leader(&self, partition: i32) -> anyhow::Result<(i32, i32)> {
        let partition = self.partition(partition);
        let leader = self.admin.cluster().metadata().leader(&partition);
        leader
            .ok_or(ClientError::from(ErrorCode::LeaderNotAvailable))
            .with_context(|| partition.to_string())
    }

    /// Returns the highest usable Fetch or Produce version, which depends on topic id support.
    pub(super) fn highest_version(&self) -> i16 {
        if self.id.is_zero() {
            LAST_VERSION_WITH_TOPIC_NAME
        } else {
            i16::MAX
        }
    }

    /// Runs ListOffsets for all partitions.
    pub async fn list(
        &self,
        spec: OffsetSpec,
        isolation: IsolationLevel,
    ) -> anyhow::Result<Vec<ListedOffset>> {
        let specs = (0..self.partitions)
            .map(|partition| (self.partition(partition), spec))
            .collect::<BTreeMap<_, _>>();
        let listed = self.admin.list_offsets(&specs, isolation).await;
        listed
            .into_iter()
            .map(|(partition, listed)| {
                listed.with_context(|| format!("cannot find the offsets of {partition}"))
            })
            .collect()
    }

    /// Returns each partition's start and end offsets.
    pub async fn ranges(&self, isolation: IsolationLevel) -> anyhow::Result<Vec<Range<i64>>> {
        let starts = self.list(OffsetSpec::Earliest, isolation).await?;
        let ends = self.list(OffsetSpec::Latest, isolation).await?;
        Ok(starts
            .iter()
            .zip(ends)
            .map(|(start, end)| start.offset..end.offset.max(start.offset))
            .collect())
    }

    /// Fetches about one round of data at the given offsets, from all leaders concurrently.
    pub(super) async fn fetch(
        &self,
        wanted: &[(i32, i64)],
        isolation: IsolationLevel,
    ) -> anyhow::Result<Vec<PartitionData>> {
        let partition_max_bytes =
            (READ_ROUND_BYTES / wanted.len().max(1)).max(MIN_FETCH_BYTES) as i32;
        let mut by_leader: BTreeMap<i32, Vec<FetchPartition>> = BTreeMap::new();
        for &(partition, fetch_offset) in wanted {
            let (leader, current_leader_epoch) = self.leader(partition)?;
            let asked = FetchPartition {
                partition,
                current_leader_epoch,
                fetch_offset,
                partition_max_bytes,
                ..Default::default()
            };
            by_leader.entry(leader).or_default().push(asked);
        }

        let max_bytes = (READ_ROUND_BYTES / by_leader.len().max(1)).max(MIN_FETCH_BYTES) as i32;
        let mut pending = Vec::new();
        for (leader, partitions) in by_leader {
            let connection = self.admin.cluster().connection(leader, Use::Fetch).await?;
            let topics = vec![FetchTopic {
                topic: self.name.clone(),
                topic_id: self.id,
                partitions,
                ..Default::default()
            }];

            let request = FetchRequest {
                max_wait_ms: 500,
                min_bytes: 1,
                max_bytes,
                isolation_level: isolation as i8,
                topics,
                ..Default::default()
            };

            let version = connection
                .version_up_to::<FetchRequest>(self.highest_version())
                .map_err(ClientError::from)?;
            pending.push(
                connection
                    .start_at(&request, version, self.response_timeout(), true)
                    .map_err(ClientError::from)?,
            );
        }

        let mut fetched = Vec::new();
        for pending in pending {
            let response = pending.answer().await.map_err(ClientError::from)?;
            ApiError::check(response.error_code, None)?;
            fetched.extend(
                response
                    .responses
                    .into_iter()
                    .flat_map(|topic| topic.partitions),
            );
        }

        Ok(fetched)
    }

    /// Returns the response timeout, which exceeds the broker's replication timeout.
    pub(super) fn response_timeout(&self) -> Duration {
        self.admin.cluster().request_timeout() + Duration::from_secs(1)
    }

    /// Returns the batches of a partition, or its error.
    pub(super) fn bytes_of(&self, data: &PartitionData) -> anyhow::Result<Bytes> {
        ApiError::check(data.error_code, None)
            .with_context(|| format!("cannot read {}", self.partition(data.partition_index)))?;
        Ok(data
            .records
            .as_ref()
            .and_then(|records| records.as_bytes())
            .cloned()
            .unwrap_or_default())
    }
}
