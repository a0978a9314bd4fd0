//! Creates, writes and reads `__remote_log_metadata` and `__remote_log_owner`. Locally led
//! partitions are accessed directly, so a single node needs no credentials.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client_core::conn::{ConnectionOptions, Credentials};
use ottla_client_core::nodes::{NodeConnections, NodeCredentials, Purpose};
use ottla_control_plane::config::tiering::TieringConfig;
use ottla_control_plane::quorum::ControllerHandle;
use ottla_log::metadata::image::TopicImage;
use ottla_log::storage::fs;
use ottla_log::storage::log::{AppendOrigin, FetchIsolation, LATEST_TIMESTAMP};
use ottla_replication::partition::{FetchOutcome, FetchParams, Partition};
use ottla_replication::replicas::Replicas;
use ottla_replication::waiters::Waiter;
use ottla_tiered_storage::records::CLIENT_ID_PREFIX;
use ottla_wire::protocol::batch::{BatchBuilder, BatchError, Batches, Record};
use ottla_wire::protocol::codec::Request;
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_wire::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_wire::protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsTopic,
};
use ottla_wire::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_wire::protocol::messages::{
    CreateTopicsRequest, FetchRequest, ListOffsetsRequest, ProduceRequest,
};
use ottla_wire::protocol::records::Records;
use tokio::sync::watch;
use tokio::time::timeout;

use super::{TieringError, TieringParts};

/// The produce timeout and maximum fetch wait for the internal topics.
const WAIT_MS: u16 = 10_000;
const WAIT: Duration = Duration::from_millis(WAIT_MS as u64);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
const PARTITION_BYTES: i32 = 1 << 18;

pub(super) struct InternalTopics {
    replicas: Arc<Replicas>,
    controller: ControllerHandle,
    listener: String,
    credentials: NodeCredentials,
    connections: NodeConnections,
}

/// The read position in an internal topic partition.
#[derive(Clone, Copy)]
pub(super) struct Cursor {
    pub(super) partition: i32,
    pub(super) start_offset: i64,
    pub(super) next_offset: i64,
    last_epoch: i32,
}

pub(super) enum FetchResult {
    Records {
        bytes: Bytes,
        high_watermark: i64,
    },
    /// The partition was truncated below the read position.
    Truncated,
}

impl Cursor {
    pub(super) fn new(partition: i32, start_offset: i64) -> Cursor {
        Cursor {
            partition,
            start_offset,
            next_offset: start_offset,
            last_epoch: -1,
        }
    }

    /// Advances over fetched batches, and calls `visit` for each new record.
    pub(super) fn advance(
        &mut self,
        bytes: &Bytes,
        visit: &mut dyn FnMut(Record),
    ) -> Result<(), BatchError> {
        for batch in Batches::new(bytes)
            .take_while(|batch| !matches!(batch, Err(BatchError::Truncated { .. })))
        {
            let batch = batch?;
            batch.verify_crc()?;
            for record in batch
                .records_shared(bytes)
                .filter(|_| !batch.header().is_control())
            {
                let record = record?;
                if record.offset >= self.next_offset {
                    visit(record);
                }
            }
            self.next_offset = batch.header().next_offset();
            self.last_epoch = batch.header().partition_leader_epoch;
        }
        Ok(())
    }
}

impl InternalTopics {
    /// Creates the topic client. If `client` is `None`, uses the inter-broker connection settings.
    pub(super) fn new(
        parts: &TieringParts,
        client: Option<(String, Credentials)>,
    ) -> InternalTopics {
        let (listener, credentials) = match client {
            Some((listener, credentials)) => (listener, watch::channel(Ok(credentials)).1),
            None => (
                parts
                    .config
                    .static_config()
                    .inter_broker_listener_name
                    .clone(),
                parts.credentials.clone(),
            ),
        };
        InternalTopics::with(
            Arc::clone(&parts.replicas),
            parts.controller.clone(),
            listener,
            credentials,
        )
    }

    /// Returns a copy with its own connections, so that dropping it cancels a waiting fetch.
    pub(super) fn detached(&self) -> InternalTopics {
        InternalTopics::with(
            Arc::clone(&self.replicas),
            self.controller.clone(),
            self.listener.clone(),
            self.credentials.clone(),
        )
    }

    fn with(
        replicas: Arc<Replicas>,
        controller: ControllerHandle,
        listener: String,
        credentials: NodeCredentials,
    ) -> InternalTopics {
        let options = ConnectionOptions {
            client_id: format!("{CLIENT_ID_PREFIX}{}", replicas.broker_id()),
            setup_timeout: WAIT,
            request_timeout: RESPONSE_TIMEOUT,
            send_buffer: None,
            receive_buffer: None,
            max_response_bytes: 100 << 20,
        };
        InternalTopics {
            connections: NodeConnections::with_credentials(options, credentials.clone()),
            replicas,
            controller,
            listener,
            credentials,
        }
    }

    pub(super) fn topic(&self, name: &str) -> Result<Arc<TopicImage>, TieringError> {
        self.replicas
            .image()
            .topics
            .topic(name)
            .cloned()
            .ok_or_else(|| format!("the topic {name} does not exist yet").into())
    }

    /// Creates a topic if missing. It fsyncs every write, because segment deletions rely on its
    /// records.
    pub(super) async fn create(
        &self,
        name: &str,
        partitions: i32,
        settings: &TieringConfig,
        configs: &[(&str, &str)],
    ) -> Result<(), TieringError> {
        if self.topic(name).is_ok() {
            return Ok(());
        }

        let min_isr = settings.min_isr.to_string();
        let common = [
            ("flush.messages", "1"),
            ("min.insync.replicas", min_isr.as_str()),
            ("remote.storage.enable", "false"),
            ("retention.bytes", "-1"),
            ("unclean.leader.election.enable", "false"),
        ];

        let config = |&(name, value): &(&str, &str)| CreatableTopicConfig {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            ..Default::default()
        };

        let topic = CreatableTopic {
            name: name.to_owned(),
            num_partitions: partitions,
            replication_factor: settings.replication_factor,
            configs: common
                .iter()
                .map(config)
                .chain(configs.iter().map(config))
                .collect(),
            ..Default::default()
        };

        let request = CreateTopicsRequest {
            topics: vec![topic],
            timeout_ms: WAIT_MS.into(),
            ..Default::default()
        };
        let result = self
            .controller
            .create_topics(request, None)
            .await
            .topics
            .pop()
            .unwrap_or_default();

        match ErrorCode::from_code(result.error_code) {
            ErrorCode::None | ErrorCode::TopicAlreadyExists => Ok(()),
            ErrorCode::InvalidReplicationFactor => Err(format!(
                "the topic {name} needs {} brokers; start them, or lower \
                 rlmm.config.remote.log.metadata.topic.replication.factor",
                settings.replication_factor
            )
            .into()),
            code => Err(format!(
                "the topic {name} cannot be created: {}",
                result.error_message.as_deref().unwrap_or(code.name())
            )
            .into()),
        }
    }

    /// Returns the partition if this broker leads it.
    fn led(&self, topic: &TopicImage, index: i32) -> Option<Arc<Partition>> {
        topic
            .partition(index)
            .filter(|partition| partition.leader == self.replicas.broker_id())?;
        self.replicas
            .partition(&topic.name, index)
            .ok()
            .filter(|partition| partition.topic_id() == topic.id)
    }

    /// Sends a request to the leader of the topic's partition `index`.
    async fn call<R: Request>(
        &self,
        topic: &TopicImage,
        index: i32,
        request: &R,
    ) -> Result<R::Response, TieringError> {
        let image = self.replicas.image();
        let name = &topic.name;
        let leader = topic
            .partition(index)
            .and_then(|partition| image.cluster.broker(partition.leader));
        let leader = leader.ok_or_else(|| format!("{name}-{index} has no leader"))?;
        let endpoint = leader
            .listener(&self.listener)
            .ok_or_else(|| format!("broker {} has no listener {}", leader.id, self.listener))?;
        let response = self
            .connections
            .call(
                Purpose::Coordination(R::KEY),
                (&endpoint.host, endpoint.port),
                request,
                RESPONSE_TIMEOUT,
            )
            .await;
        response
            .map_err(|error| format!("broker {} does not serve {name}: {error}", leader.id).into())
    }

    /// Appends one batch with `acks=all` and returns the next offset. A failed append may still
    /// commit.
    pub(super) async fn append(
        &self,
        topic: &TopicImage,
        index: i32,
        records: &[(Option<Bytes>, Option<Bytes>)],
    ) -> Result<i64, TieringError> {
        let batch = {
            let mut batch = BatchBuilder::new(Compression::None);
            let now_ms = self.replicas.host().clock.now_ms();
            for (key, value) in records {
                batch.append(now_ms, key.as_deref(), value.as_deref(), &[])?;
            }
            batch.finish()?
        };

        if let Some(partition) = self.led(topic, index) {
            return append_local(&partition, &batch)
                .await
                .map_err(|code| partition_error(topic, index, code));
        }

        let partition_data = vec![PartitionProduceData {
            index,
            records: Some(Records::Bytes(batch)),
            ..Default::default()
        }];
        let topic_data = vec![TopicProduceData {
            name: topic.name.clone(),
            topic_id: topic.id,
            partition_data,
            ..Default::default()
        }];
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: WAIT_MS.into(),
            topic_data,
            ..Default::default()
        };

        let result = self
            .call(topic, index, &request)
            .await?
            .responses
            .pop()
            .and_then(|mut topic| topic.partition_responses.pop());
        to_partition_result(
            topic,
            index,
            result.map(|partition| {
                (
                    partition.error_code,
                    partition.base_offset + records.len() as i64,
                )
            }),
        )
    }

    /// Returns the earliest or the latest offset, as ListOffsets does.
    pub(super) async fn offset(
        &self,
        topic: &TopicImage,
        index: i32,
        timestamp: i64,
    ) -> Result<i64, TieringError> {
        self.epoch_and_offset(topic, index, timestamp)
            .await
            .map(|(_, offset)| offset)
    }

    /// Returns the leader epoch (or -1) and offset for a ListOffsets sentinel timestamp.
    pub(super) async fn epoch_and_offset(
        &self,
        topic: &TopicImage,
        index: i32,
        timestamp: i64,
    ) -> Result<(i32, i64), TieringError> {
        if let Some(partition) = self.led(topic, index) {
            let log = partition
                .check_disk()
                .and_then(|()| partition.leader_log(-1))
                .map_err(|code| partition_error(topic, index, code))?;
            let offset = match timestamp {
                LATEST_TIMESTAMP if partition.knows_committed_offsets() => log.high_watermark(),
                LATEST_TIMESTAMP => {
                    return Err(partition_error(topic, index, ErrorCode::OffsetNotAvailable));
                }
                _ => log.log_start_offset(),
            };
            return Ok((log.epoch_of(offset).unwrap_or(-1), offset));
        }

        let current_leader_epoch = leader_epoch(topic, index);
        let partitions = vec![ListOffsetsPartition {
            partition_index: index,
            current_leader_epoch,
            timestamp,
            ..Default::default()
        }];
        let topics = vec![ListOffsetsTopic {
            name: topic.name.clone(),
            partitions,
            ..Default::default()
        }];
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics,
            ..Default::default()
        };
        let result = self
            .call(topic, index, &request)
            .await?
            .topics
            .pop()
            .and_then(|mut topic| topic.partitions.pop());
        to_partition_result(
            topic,
            index,
            result.map(|partition| {
                (
                    partition.error_code,
                    (partition.leader_epoch, partition.offset),
                )
            }),
        )
    }

    /// Reads partitions that have the same leader, and returns a result for each. With `waits`,
    /// waits for records if there are none.
    pub(super) async fn fetch(
        &self,
        topic: &TopicImage,
        cursors: &[Cursor],
        waits: bool,
    ) -> Result<Vec<Result<FetchResult, TieringError>>, TieringError> {
        let led: Option<Vec<Arc<Partition>>> = cursors
            .iter()
            .map(|cursor| self.led(topic, cursor.partition))
            .collect();
        let results = match led {
            Some(partitions) => fetch_local(&partitions, cursors, waits).await,
            None => self.fetch_remote(topic, cursors, waits).await?,
        };
        let results = results
            .into_iter()
            .zip(cursors)
            .map(|(result, cursor)| match result {
                Err(ErrorCode::OffsetOutOfRange) => Ok(FetchResult::Truncated),
                result => result.map_err(|code| partition_error(topic, cursor.partition, code)),
            });
        Ok(results.collect())
    }

    /// Fetches from another broker, and returns a result for each cursor. All cursors must have the
    /// same leader, because a single request goes to the leader of the first.
    async fn fetch_remote(
        &self,
        topic: &TopicImage,
        cursors: &[Cursor],
        waits: bool,
    ) -> Result<Vec<Result<FetchResult, ErrorCode>>, TieringError> {
        let wanted = |cursor: &Cursor| FetchPartition {
            partition: cursor.partition,
            current_leader_epoch: leader_epoch(topic, cursor.partition),
            fetch_offset: cursor.next_offset,
            last_fetched_epoch: cursor.last_epoch,
            partition_max_bytes: PARTITION_BYTES,
            ..Default::default()
        };

        let partitions = cursors.iter().map(wanted).collect();
        let topics = vec![FetchTopic {
            topic: topic.name.clone(),
            topic_id: topic.id,
            partitions,
            ..Default::default()
        }];
        let max_wait_ms = if waits { WAIT_MS.into() } else { 0 };
        let request = FetchRequest {
            max_wait_ms,
            min_bytes: 1,
            max_bytes: 32 * PARTITION_BYTES,
            topics,
            ..Default::default()
        };

        let response = self.call(topic, cursors[0].partition, &request).await?;
        let result = |cursor: &Cursor| {
            // A throttled response has no partitions.
            let data = response
                .responses
                .iter()
                .flat_map(|topic| &topic.partitions)
                .find(|partition| partition.partition_index == cursor.partition);
            let data = data.ok_or(ErrorCode::ThrottlingQuotaExceeded)?;

            let has_diverged = data.diverging_epoch.end_offset >= 0;
            let has_log_start_advanced = data.log_start_offset > cursor.start_offset;
            match ErrorCode::from_code(data.error_code) {
                ErrorCode::None if has_diverged || has_log_start_advanced => {
                    Ok(FetchResult::Truncated)
                }
                ErrorCode::None => {
                    let bytes = data
                        .records
                        .as_ref()
                        .and_then(Records::as_bytes)
                        .cloned()
                        .unwrap_or_default();

                    // No records below the high watermark means a slow disk, not the end of the
                    // log. With several partitions, the others may have filled the response.
                    if !waits && cursors.len() == 1 {
                        fail_if_empty_before_end(&bytes, cursor, data.high_watermark)?;
                    }

                    Ok(FetchResult::Records {
                        bytes,
                        high_watermark: data.high_watermark,
                    })
                }
                code => Err(code),
            }
        };

        Ok(cursors.iter().map(result).collect())
    }
}

/// Fails for the empty response of a slow or stalled disk, which looks like the end of the log.
fn fail_if_empty_before_end(
    bytes: &[u8],
    cursor: &Cursor,
    high_watermark: i64,
) -> Result<(), ErrorCode> {
    if bytes.is_empty() && cursor.next_offset < high_watermark {
        Err(ErrorCode::RequestTimedOut)
    } else {
        Ok(())
    }
}

async fn append_local(partition: &Partition, batch: &[u8]) -> Result<i64, ErrorCode> {
    partition.check_disk()?;
    let info = partition
        .append_as_leader(batch, AppendOrigin::Client, -1)
        .map_err(|error| error.error_code())?;
    let next_offset = info.last_offset + 1;
    timeout(
        WAIT,
        partition.committed(next_offset, info.last_leader_epoch),
    )
    .await
    .map_err(|_| ErrorCode::RequestTimedOut)??;
    Ok(next_offset)
}

/// Reads partitions that this broker leads. With `waits`, returns only once one of them has
/// records, an error or a truncation.
async fn fetch_local(
    partitions: &[Arc<Partition>],
    cursors: &[Cursor],
    waits: bool,
) -> Vec<Result<FetchResult, ErrorCode>> {
    let waiter = Waiter::new();
    let _registrations: Vec<_> = partitions
        .iter()
        .map(|partition| partition.register(&waiter))
        .collect();
    loop {
        let results: Vec<_> = partitions
            .iter()
            .zip(cursors)
            .map(|(partition, cursor)| read(partition, cursor))
            .collect();
        if !waits || !results.iter().all(|result| matches!(result, Ok(FetchResult::Records { bytes, .. }) if bytes.is_empty())) {
            return results;
        }
        waiter.woken().await;
    }
}

/// Reads committed batches at `cursor`. Returns `Truncated` if the log has diverged from the
/// cursor, or now starts after the cursor's start offset.
fn read(partition: &Partition, cursor: &Cursor) -> Result<FetchResult, ErrorCode> {
    let params = FetchParams {
        fetch_offset: cursor.next_offset,
        current_leader_epoch: -1,
        last_fetched_epoch: cursor.last_epoch,
        max_bytes: PARTITION_BYTES as usize,
        min_one_message: true,
        isolation: FetchIsolation::HighWatermark,
    };

    let info = match partition.fetch(&params)? {
        FetchOutcome::Data(info) if info.log_start_offset <= cursor.start_offset => info,
        _ => return Ok(FetchResult::Truncated),
    };
    let bytes = match info.records {
        Records::Bytes(bytes) => bytes,
        Records::File(slice) => {
            let mut buffer = vec![0; slice.len];
            let count = fs::read_at(
                &slice.file,
                &partition.log()?.dir(),
                &mut buffer,
                slice.position,
            );
            buffer.truncate(count.map_err(|_| ErrorCode::KafkaStorageError)?);
            buffer.into()
        }
    };

    Ok(FetchResult::Records {
        bytes,
        high_watermark: info.high_watermark,
    })
}

fn leader_epoch(topic: &TopicImage, index: i32) -> i32 {
    topic
        .partition(index)
        .map_or(-1, |partition| partition.leader_epoch)
}

/// Converts a partition's error code and result. `None`, a partition missing from the response, is
/// an error.
fn to_partition_result<T>(
    topic: &TopicImage,
    index: i32,
    code_and_result: Option<(i16, T)>,
) -> Result<T, TieringError> {
    match code_and_result {
        Some((0, result)) => Ok(result),
        other => Err(partition_error(
            topic,
            index,
            other.map_or(ErrorCode::UnknownServerError, |(code, _)| {
                ErrorCode::from_code(code)
            }),
        )),
    }
}

fn partition_error(topic: &TopicImage, index: i32, code: ErrorCode) -> TieringError {
    let message = match code {
        ErrorCode::TopicAuthorizationFailed => format!(
            "this broker may not use the topic {}; allow its user Read and Write",
            topic.name
        ),
        _ => format!("{}-{index} answers {}", topic.name, code.name()),
    };
    TieringError::from(code).explained(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_response_is_the_end_only_at_the_high_watermark() {
        let check =
            |bytes: &[u8], offset| fail_if_empty_before_end(bytes, &Cursor::new(0, offset), 5);
        assert_eq!(
            [check(b"", 4), check(b"", 5), check(b"batch", 4)],
            [Err(ErrorCode::RequestTimedOut), Ok(()), Ok(())]
        );
    }
}
