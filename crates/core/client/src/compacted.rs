//! Creates and reads the single-partition compacted topic in which a service stores its state.
//!
//! Invariant: the reader never skips records or restarts. It fails if the log has diverged.

use std::time::Duration;

use bytes::Bytes;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::{BatchError, BatchHeader, Batches, Record};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::FetchRequest;
use ottla_wire::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_wire::protocol::messages::fetch_response::PartitionData;
use ottla_wire::protocol::records::Records;

use crate::admin::{Admin, IsolationLevel, NewTopic, OffsetSpec};
use crate::cluster::{AutoCreate, Cluster};
use crate::error::{ApiError, ClientError};
use crate::group::classic::BoxFuture;
use crate::pool::Use;
use crate::service_replicas::service_replicas;
use crate::service_topics::{create_synced_topic, sync_topic, topic_config};

const FETCH_BYTES: i32 = 1 << 20;
/// The last version of Fetch that has a topic's name instead of its id.
const MAX_TOPIC_NAME_VERSION: i16 = 12;
/// The time added to a fetch's maximum wait to get its request timeout.
const FETCH_GRACE: Duration = Duration::from_secs(10);

/// A compacted topic that was opened with [`CompactedTopic::open`].
#[derive(Clone)]
#[non_exhaustive]
pub struct CompactedTopic {
    cluster: Cluster,
    pub partition: TopicPartition,
    /// Zero if the brokers do not support topic ids.
    pub id: Uuid,
    pub partitions: usize,
    pub replication_factor: usize,
    pub is_new: bool,
}

/// An error from reading the compacted topic.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// A retriable error.
    #[error(transparent)]
    Unavailable(#[from] ClientError),
    /// A fatal error. The message is worded to follow the topic's name.
    #[error("{0}")]
    Broken(String),
}

#[derive(Clone, Copy, Debug, Default)]
pub struct ReadPosition {
    /// `None` until the broker has reported the log start offset.
    next: Option<i64>,
    /// The leader epoch of the last batch, by which a broker recognizes a log that has diverged.
    epoch: Option<i32>,
    start: i64,
    end: i64,
}

impl ReadPosition {
    /// Returns the offset of the next record.
    pub fn offset(&self) -> i64 {
        self.next.unwrap_or(0)
    }

    /// Returns the topic's first offset at the last read.
    pub fn start(&self) -> i64 {
        self.start
    }

    /// Returns whether the reader has all records that the topic had at the last read.
    pub fn is_at_end(&self) -> bool {
        self.next.is_some_and(|next| next >= self.end)
    }
}

impl CompactedTopic {
    /// Opens the topic, creating it with one partition if needed. A small cluster gets fewer
    /// replicas. Each replica fsyncs every write, to survive a power failure.
    pub fn open(
        cluster: &Cluster,
        mut topic: NewTopic,
    ) -> BoxFuture<'_, Result<CompactedTopic, ClientError>> {
        Box::pin(async move {
            let name = topic.name.clone();
            let is_missing = |error: &ClientError| error.is(ErrorCode::UnknownTopicOrPartition);
            let mut found = cluster.topic(&name, AutoCreate::Never).await;
            let mut is_new = false;
            let admin = Admin::new(cluster.clone());
            if found.as_ref().is_err_and(is_missing) {
                if let Some(wanted) = &mut topic.replication_factor {
                    *wanted = service_replicas(&admin, &name, *wanted).await?;
                }

                topic.num_partitions = Some(1);
                topic
                    .configs
                    .insert("cleanup.policy".to_owned(), "compact".to_owned());

                match create_synced_topic(&admin, topic).await {
                    Err(error) if !error.is(ErrorCode::TopicAlreadyExists) => return Err(error),
                    created => is_new = created.is_ok(),
                }

                // Brokers learn of a new topic a moment after the controller.
                let mut attempts = cluster.attempts("finding the new topic");
                loop {
                    found = cluster.topic(&name, AutoCreate::Never).await;
                    match &found {
                        Err(error) if is_missing(error) => attempts.pause(error.clone()).await?,
                        _ => break,
                    }
                }
            }

            let found = found?;
            if !is_new {
                sync_topic(&admin, &name).await;
            }

            let partitions = found.partitions.len();
            let replication_factor = found
                .partition(0)
                .map_or(0, |partition| partition.replicas.len());
            let partition = TopicPartition::new(name, 0);
            Ok(CompactedTopic {
                cluster: cluster.clone(),
                partition,
                id: found.id,
                partitions,
                replication_factor,
                is_new,
            })
        })
    }

    /// Returns the topic's `cleanup.policy`.
    pub fn cleanup_policy(&self) -> BoxFuture<'_, Result<String, ClientError>> {
        Box::pin(async move {
            let admin = Admin::new(self.cluster.clone());
            let policy = topic_config(&admin, &self.partition.topic, "cleanup.policy").await?;
            Ok(policy.and_then(|entry| entry.value).unwrap_or_default())
        })
    }

    /// Fetches the high watermark once. `offset` must be a position that a reader has reached.
    pub fn end(&self, offset: i64) -> BoxFuture<'_, Result<i64, ReadError>> {
        Box::pin(async move {
            let wanted = FetchPartition {
                fetch_offset: offset,
                partition_max_bytes: 1,
                ..Default::default()
            };
            let data = self.fetch(Use::General, wanted, Duration::ZERO).await?;
            ApiError::check(data.error_code, None)?;
            Ok(data.high_watermark)
        })
    }

    /// Fetches once, waiting up to `wait`, and passes each new batch to `apply`. Records of open
    /// and aborted transactions are included.
    pub fn read<'a>(
        &'a self,
        position: &'a mut ReadPosition,
        wait: Duration,
        apply: &'a mut (dyn FnMut(&BatchHeader, &[Record]) + Send),
    ) -> BoxFuture<'a, Result<(), ReadError>> {
        Box::pin(async move {
            let wanted = FetchPartition {
                fetch_offset: position.offset(),
                last_fetched_epoch: position.epoch.unwrap_or(-1),
                partition_max_bytes: FETCH_BYTES,
                ..Default::default()
            };
            let data = self.fetch(Use::Fetch, wanted, wait).await?;

            // The only error that a fetch passes on is OFFSET_OUT_OF_RANGE. Before the first read,
            // it means that the log starts later.
            if data.error_code != 0 && position.next.is_none() {
                // The end stays unknown until the next read.
                let first = self.first_offset().await?;
                position.next = Some(first);
                position.start = first;
                position.end = i64::MAX;
                return Ok(());
            }

            if data.error_code != 0 || data.diverging_epoch.end_offset >= 0 {
                return Err(ReadError::Broken(format!(
                    "has lost records: it no longer continues at offset {}",
                    position.offset()
                )));
            }

            position.next = Some(position.offset());
            position.start = data.log_start_offset;
            position.end = data.high_watermark;

            apply_batches(
                &data
                    .records
                    .as_ref()
                    .and_then(Records::as_bytes)
                    .cloned()
                    .unwrap_or_default(),
                position,
                apply,
            )
            .map_err(|error| {
                ReadError::Broken(format!(
                    "cannot be read at offset {}: {error}",
                    position.offset()
                ))
            })
        })
    }

    async fn first_offset(&self) -> Result<i64, ClientError> {
        let wanted = [(self.partition.clone(), OffsetSpec::Earliest)].into();
        let mut listed = Admin::new(self.cluster.clone())
            .list_offsets(&wanted, IsolationLevel::ReadUncommitted)
            .await;
        Ok(listed
            .remove(&self.partition)
            .ok_or(ErrorCode::UnknownTopicOrPartition)??
            .offset)
    }

    /// Returns the partition's data, whose error code is none or OFFSET_OUT_OF_RANGE.
    async fn fetch(
        &self,
        use_: Use,
        wanted: FetchPartition,
        wait: Duration,
    ) -> Result<PartitionData, ReadError> {
        let fetched = self.try_fetch(use_, wanted, wait).await;
        if fetched.is_err() {
            self.cluster.expire_topic(&self.partition.topic);
        }
        fetched
    }

    /// Fetches once from the leader. OFFSET_OUT_OF_RANGE is left in the data for the caller.
    async fn try_fetch(
        &self,
        use_: Use,
        wanted: FetchPartition,
        wait: Duration,
    ) -> Result<PartitionData, ReadError> {
        let name = &self.partition.topic;
        let (leader, current_leader_epoch) = self.cluster.leader(&self.partition).await?;

        if !self.id.is_zero()
            && self
                .cluster
                .metadata()
                .topic(name)
                .is_some_and(|topic| !topic.id.is_zero() && topic.id != self.id)
        {
            return Err(ReadError::Broken(
                "was deleted and created again".to_owned(),
            ));
        }

        let connection = self.cluster.connection(leader, use_).await?;
        let newest = if self.id.is_zero() {
            MAX_TOPIC_NAME_VERSION
        } else {
            i16::MAX
        };
        let version = connection
            .version_up_to::<FetchRequest>(newest)
            .map_err(ClientError::from)?;
        // Version 12, the last with topic names, is also the first with this field.
        let last_fetched_epoch = if version >= MAX_TOPIC_NAME_VERSION {
            wanted.last_fetched_epoch
        } else {
            -1
        };
        let partitions = vec![FetchPartition {
            current_leader_epoch,
            last_fetched_epoch,
            ..wanted
        }];

        let topic = match version > MAX_TOPIC_NAME_VERSION {
            true => FetchTopic {
                topic_id: self.id,
                partitions,
                ..Default::default()
            },
            false => FetchTopic {
                topic: name.clone(),
                partitions,
                ..Default::default()
            },
        };

        let max_wait_ms = i32::try_from(wait.as_millis()).unwrap_or(i32::MAX);
        let request = FetchRequest {
            max_wait_ms,
            min_bytes: 1,
            topics: vec![topic],
            ..Default::default()
        };
        let pending = connection
            .start_at(&request, version, wait + FETCH_GRACE, true)
            .map_err(ClientError::from)?
            .long_poll(wait);
        let response = pending.answer().await.map_err(ClientError::from)?;
        ApiError::check(response.error_code, None)?;

        // A broker that throttles a client leaves the partition out.
        let data = response
            .responses
            .into_iter()
            .flat_map(|topic| topic.partitions)
            .next();
        let data = data.ok_or(ClientError::from(ErrorCode::ThrottlingQuotaExceeded))?;

        match ErrorCode::from_code(data.error_code) {
            ErrorCode::None | ErrorCode::OffsetOutOfRange => Ok(data),
            code => Err(ClientError::from(code).into()),
        }
    }
}

/// Passes each fetched batch's records from `position` on to `apply`, and advances `position`. A
/// control batch is passed without records.
fn apply_batches(
    bytes: &Bytes,
    position: &mut ReadPosition,
    apply: &mut dyn FnMut(&BatchHeader, &[Record]),
) -> Result<(), BatchError> {
    for batch in Batches::new(bytes) {
        let batch = match batch {
            // A fetch may end in a partial batch, but not begin with one.
            Err(BatchError::Truncated { position: 1.., .. }) => break,
            batch => batch?,
        };
        let header = batch.header();
        if header.next_offset() <= position.offset() {
            continue;
        }

        batch.verify_crc()?;
        let mut records = if header.is_control() {
            Vec::new()
        } else {
            batch.records_shared(bytes).collect::<Result<Vec<_>, _>>()?
        };
        records.retain(|record| record.offset >= position.offset());
        apply(header, &records);
        position.next = Some(header.next_offset());

        // A broker may have dropped the epochs of old batches, and would then report divergence.
        position.epoch = position
            .is_at_end()
            .then_some(header.partition_leader_epoch);
    }

    Ok(())
}
