//! The topic of a dead letter queue: checks it, creates it, and appends to it with `acks=all`.
//! Source: `ShareGroupDLQStateManager.ProduceRequestHandler`.
//!
//! Differs: Kafka sends a Produce request even to itself. This broker appends directly, because a
//! containerized node often cannot reach its own advertised address.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_log::metadata::image::ConfigResource;
use ottla_log::storage::log::AppendOrigin;
use ottla_replication::partition::PartitionAppendError;
use ottla_replication::partition::leader_wait::LeaderWaitBudget;
use ottla_replication::waiters::Waiter;
use ottla_server_common::request_context::Waited;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::BatchView;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::ProduceRequest;
use ottla_wire::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_wire::protocol::records::Records;

use super::is_config_true;
use crate::context::Broker;
use crate::coordinators::auto_topic_creation;
use crate::inter_broker::LeaderLocation;
use crate::schema_validation::topic::{ProducedBatch, Rejection};
use crate::share::ShareError;

const DLQ_ENABLE_CONFIG: &str = "errors.deadletterqueue.group.enable";
const NAME_PREFIX_CONFIG: &str = "errors.deadletterqueue.topic.name.prefix";
const AUTO_CREATE: &str = "errors.deadletterqueue.auto.create.topics.enable";
/// The replication timeout for an append.
const TIMEOUT_MS: u16 = 30_000;

/// The queue partition that receives the dead-letter records of one share partition.
pub(super) struct Queue<'a> {
    pub(super) name: &'a str,
    topic_id: Uuid,
    partition: i32,
    pub(super) max_message_bytes: usize,
}

impl<'a> Queue<'a> {
    /// Checks that the topic `name` is a dead letter queue, creating it if allowed, and picks the
    /// partition for the records of `source_partition`.
    pub(super) async fn open(
        broker: &Arc<Broker>,
        name: &'a str,
        source_partition: i32,
    ) -> Result<Queue<'a>, String> {
        let config = broker.config();
        let prefix = config
            .value(NAME_PREFIX_CONFIG)
            .as_str()
            .unwrap_or_default();

        if name.starts_with("__") || !name.starts_with(prefix) {
            return Err(format!(
                "the name of queue {name} must begin with '{prefix}' ({NAME_PREFIX_CONFIG}), and \
                 not with '__'"
            ));
        }

        if broker.image().topics.topic(name).is_none()
            && config.value(AUTO_CREATE).as_bool() == Some(true)
        {
            let configs = [
                (DLQ_ENABLE_CONFIG, "true"),
                ("message.timestamp.type", "CreateTime"),
            ];
            auto_topic_creation::create_with_configs(broker, None, &[name], &configs).await;
        }

        let image = broker.image();
        let topic = image.topics.topic(name).ok_or_else(|| {
            format!("topic {name} does not exist; create it with {DLQ_ENABLE_CONFIG}=true")
        })?;
        if !is_config_true(&image, &ConfigResource::topic(name), DLQ_ENABLE_CONFIG) {
            return Err(format!(
                "topic {name} is not a dead letter queue; set {DLQ_ENABLE_CONFIG}=true on it"
            ));
        }

        Ok(Queue {
            name,
            topic_id: topic.id,
            partition: source_partition
                % i32::try_from(topic.partition_count())
                    .unwrap_or(i32::MAX)
                    .max(1),
            max_message_bytes: usize::try_from(
                broker
                    .dynamic_config
                    .log_config(&image, name)
                    .max_message_bytes,
            )
            .unwrap_or(0),
        })
    }

    /// Appends a batch, and waits until the ISR has replicated it.
    pub(super) async fn append(&self, broker: &Broker, batch: Bytes) -> Result<(), ShareError> {
        match broker
            .inter_broker
            .leader(self.name, self.partition)
            .ok_or(ErrorCode::LeaderNotAvailable)?
        {
            LeaderLocation::ThisBroker => self.append_local(broker, &batch).await,
            LeaderLocation::Other(leader) => self.produce(broker, leader, batch).await,
        }
    }

    async fn append_local(&self, broker: &Broker, bytes: &[u8]) -> Result<(), ShareError> {
        let partition = broker.replicas.partition(self.name, self.partition)?;
        if partition.topic_id() != self.topic_id {
            return Err(ErrorCode::UnknownTopicId.into());
        }

        if partition.is_stalled() {
            crate::disk_wait::DiskWait::default()
                .wait(&partition)
                .await?;
        }

        if let Some(validated) = broker.schema_validation.of(self.name) {
            let batch = &BatchView::parse(bytes).map_err(|_| ErrorCode::CorruptMessage)?;
            let waited = &Waited::default();
            let leader_wait = &LeaderWaitBudget::default();
            let produced = ProducedBatch {
                client: &"a share group",
                waited,
                leader_wait,
                queue: &broker.append_queue,
                partition: &partition,
                batch,
            };

            validated
                .check(produced)
                .await
                .map_err(|rejection| match rejection {
                    Rejection::Records(error) => {
                        PartitionAppendError::Log(error).error_code().into()
                    }
                    Rejection::Batch(code, message) => ShareError { code, message },
                })?;
        }

        let info = partition
            .check_disk_reserve()
            .and_then(|()| partition.append_as_leader(bytes, AppendOrigin::Client, -1))
            .map_err(|error| error.error_code())?;
        broker
            .metrics
            .topics
            .of(self.name)
            .produced(bytes.len(), usize::try_from(info.record_count).ok());

        let waiter = Waiter::new();
        let _registration = partition.register(&waiter);

        let deadline = tokio::time::Instant::now() + Duration::from_millis(TIMEOUT_MS.into());
        while !partition.is_replicated(info.last_offset, info.last_leader_epoch)? {
            tokio::time::timeout_at(deadline, waiter.woken())
                .await
                .map_err(|_| ErrorCode::RequestTimedOut)?;
        }

        Ok(())
    }

    /// Sends `batch` to the queue's remote `leader` with `acks=all`.
    async fn produce(&self, broker: &Broker, leader: i32, batch: Bytes) -> Result<(), ShareError> {
        let partition_data = vec![PartitionProduceData {
            index: self.partition,
            records: Some(Records::Bytes(batch)),
            ..Default::default()
        }];
        let topic = TopicProduceData {
            name: self.name.to_owned(),
            topic_id: self.topic_id,
            partition_data,
            ..Default::default()
        };
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: TIMEOUT_MS.into(),
            topic_data: vec![topic],
            ..Default::default()
        };

        let response = broker.inter_broker.call(leader, &request).await?;
        let result = response
            .responses
            .into_iter()
            .flat_map(|topic| topic.partition_responses)
            .next()
            .ok_or(ErrorCode::UnknownServerError)?;

        match ErrorCode::from_code(result.error_code) {
            ErrorCode::None => Ok(()),
            code @ ErrorCode::TopicAuthorizationFailed => Err(ShareError {
                code,
                message: Some("allow the brokers' own user to write to it".to_owned()),
            }),
            code => Err(ShareError {
                code,
                message: result.error_message,
            }),
        }
    }
}
