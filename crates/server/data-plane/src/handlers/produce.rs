//! Produce, versions 3-13: appends one record batch to each of any number of partitions. Sources:
//! `KafkaApis.handleProduceRequest`, `ReplicaManager.appendRecords`,
//! `ProduceRequest.validateRecords`.
//!
//! - With `acks=0` the broker sends no response. After an error it closes the connection, because
//!   this is the only way to tell the client. With `acks=1` it answers after the leader's append.
//!   With `acks=-1` it answers when the high watermark has passed the records, or with
//!   REQUEST_TIMED_OUT after the request's timeout. Both also wait for a sync that `flush.messages`
//!   asks for, and `acks=-1` for that of the only in-sync replica. The connection appends its next
//!   produce requests meanwhile.
//! - From version 8 on, the response to a refused batch names the records at fault (KIP-467). From
//!   version 10 on, a response with NOT_LEADER_OR_FOLLOWER names the leader (KIP-951).
//! - From version 13 on, requests name topics by id; an unknown id is UNKNOWN_TOPIC_ID.
//! - Before the first batch of a transaction is appended to a partition, the transaction
//!   coordinator verifies that the partition belongs to the transaction. From version 12 on it adds
//!   the partition (KIP-890). Clients know TRANSACTION_ABORTABLE from version 11 on.
//! - Differs: a topic can have its records checked against their schemas before the append.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ottla_coordinator::transaction::ProducerIdAndEpoch;
use ottla_log::metadata::image::MetadataImage;
use ottla_log::storage::errors::{AppendError, RecordError};
use ottla_log::storage::inflate::BatchInspection;
use ottla_log::storage::log::{AppendInfo, AppendOrigin, AppendTransaction, LeaderAppend};
use ottla_replication::partition::{Partition, PartitionAppendError};
use ottla_replication::waiters::Waiter;
use ottla_server_common::request_context::RequestContext;
use ottla_tiered_storage::records::{CLIENT_ID_PREFIX, is_tiering_topic};
use ottla_wire::common::topic_name;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::AclOperation::Write;
use ottla_wire::protocol::batch::{BatchError, BatchHeader, BatchView, Batches};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_wire::protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    TopicProduceResponse,
};
use ottla_wire::protocol::messages::{ProduceRequest, ProduceResponse};
use ottla_wire::protocol::records::Records;

use crate::access::{Access, Resource};
use crate::context::Broker;
use crate::coordinators::transaction_verification::{self, TransactionSupport, VerificationResult};
use crate::disk_wait::DiskWait;
use crate::leader_endpoints;
use crate::reply::OptionalResponse;
use crate::respond::{ReplyFuture, respond};
use crate::schema_validation::topic::{ProducedBatch, RETRIABLE_ERROR, Rejection};
use crate::time_slice::TimeSlice;

/// The client id that may write to internal topics.
const ADMIN_CLIENT_ID: &str = "__admin_client";

#[derive(Debug)]
struct ProduceError {
    code: ErrorCode,
    /// A custom error message, set only where Kafka sends one.
    message: Option<String>,
    record_errors: Vec<RecordError>,
    /// The log start offset, or -1 for errors where Kafka omits it.
    log_start_offset: i64,
    /// The error cause to log, if the response does not include it.
    cause: Option<String>,
    /// Whether to skip logging, because the error is routine or was logged elsewhere.
    is_silent: bool,
}

impl From<ErrorCode> for ProduceError {
    fn from(code: ErrorCode) -> ProduceError {
        ProduceError {
            code,
            message: None,
            record_errors: Vec::new(),
            log_start_offset: -1,
            cause: None,
            is_silent: false,
        }
    }
}

impl From<PartitionAppendError> for ProduceError {
    fn from(error: PartitionAppendError) -> ProduceError {
        let code = error.error_code();
        let cause = matches!(error, PartitionAppendError::Log(_)).then(|| error.to_string());
        match error {
            PartitionAppendError::Log(
                AppendError::InvalidRecord {
                    message,
                    record_errors,
                }
                | AppendError::InvalidTimestamp {
                    message,
                    record_errors,
                },
            ) => ProduceError {
                // Kafka sends the message only together with per-record errors.
                message: (!record_errors.is_empty()).then_some(message),
                record_errors,
                cause,
                ..code.into()
            },
            _ => ProduceError {
                cause,
                ..code.into()
            },
        }
    }
}

impl ProduceError {
    fn from_append_error(partition: &Partition, error: PartitionAppendError) -> ProduceError {
        let log_start_offset = if should_report_log_start(&error) {
            partition.log().map_or(-1, |log| log.log_start_offset())
        } else {
            -1
        };
        ProduceError {
            log_start_offset,
            ..error.into()
        }
    }

    fn from_schema_rejection(partition: &Partition, rejection: Rejection) -> ProduceError {
        match rejection {
            Rejection::Records(error) => {
                ProduceError::from_append_error(partition, PartitionAppendError::Log(error))
            }
            // Schema validation already logs its retriable errors.
            Rejection::Batch(code, message) => ProduceError {
                message,
                is_silent: code == RETRIABLE_ERROR,
                ..code.into()
            },
        }
    }

    /// Logs the rejection with the most specific reason that is known.
    fn log(&self, broker: &Broker, ctx: &RequestContext, topic: &str, partition: i32) {
        if self.is_silent {
            return;
        }

        let reason = self
            .record_errors
            .first()
            .map(|error| error.message.as_str())
            .or(self.cause.as_deref())
            .or(self.message.as_deref())
            .unwrap_or(self.code.message());
        let now_ms = broker.clock.monotonic_ms();
        broker
            .rejected_records
            .log(now_ms, ctx, (topic, partition), self.code, reason);
    }
}

/// A partition that awaits replication or fsync up to `last_offset`.
struct PendingAck {
    partition: Arc<Partition>,
    /// The position of the topic in the response, and of the partition in that topic.
    topic_index: usize,
    partition_index: usize,
    last_offset: i64,
    leader_epoch: i32,
}

impl PendingAck {
    /// Returns whether the records satisfy `acks`, which is 1 or -1.
    fn is_complete(&self, acks: i16) -> Result<bool, ErrorCode> {
        self.partition.check_not_deposed()?;
        if acks == -1 {
            self.partition
                .is_replicated(self.last_offset, self.leader_epoch)
        } else {
            self.partition
                .is_settled(self.last_offset, self.leader_epoch)
        }
    }

    fn fail(&self, responses: &mut [TopicProduceResponse], error: ErrorCode) {
        let topic = &mut responses[self.topic_index];
        topic.partition_responses[self.partition_index].error_code = error.code();
    }
}

/// The entry point for the API table. [`crate::handlers`] explains why it is not async.
pub fn serve<'a>(broker: &'a Arc<Broker>, ctx: &'a RequestContext, body: Bytes) -> ReplyFuture<'a> {
    respond(broker, ctx, body, handle)
}

async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: ProduceRequest,
) -> OptionalResponse<ProduceResponse> {
    if let Some(reason) = reason_to_close(ctx) {
        return OptionalResponse::Close(reason.to_owned());
    }

    let image = broker.image();
    let acks = request.acks;
    let transaction = match Transaction::verify_request(broker, ctx, &image, &request).await {
        Ok(transaction) => transaction,
        Err(error) => {
            log_rejected_request(broker, ctx, &image, &request, error);
            return reject_all(request, error);
        }
    };

    // With `acks=0` no client would retry, so the wait for a stalled disk has no timeout.
    let disk_wait = DiskWait::new(if acks == 0 {
        i32::MAX
    } else {
        request.timeout_ms
    });
    let produce = ProduceContext {
        broker,
        ctx,
        image: &image,
        acks,
        transaction,
        disk_wait,
    };

    let mut pending = Vec::new();
    let mut slice = TimeSlice::default();
    let mut responses: Vec<TopicProduceResponse> = Vec::with_capacity(request.topic_data.len());
    for topic in request
        .topic_data
        .into_iter()
        .filter(|topic| !topic.partition_data.is_empty())
    {
        let topic_index = responses.len();
        responses.push(append_topic(&produce, topic, topic_index, &mut pending, &mut slice).await);
    }

    if acks == 0 {
        return finish_acks_zero(&responses);
    }

    if !pending.is_empty() {
        let started = Instant::now();
        let _waiting = broker.metrics.requests.waits(ctx.api);
        ctx.connection.set_produce_waits(true);
        wait_for_partitions(&mut responses, pending, acks, request.timeout_ms).await;
        ctx.waited.add(started.elapsed());
    }

    let node_endpoints = add_current_leaders(broker, ctx, &mut responses);
    OptionalResponse::Response(ProduceResponse {
        responses,
        node_endpoints,
        ..Default::default()
    })
}

/// Returns why the connection must close instead of appending, if a disk failed an earlier request.
fn reason_to_close(ctx: &RequestContext) -> Option<&'static str> {
    // These records would overtake the ones that the client is about to send again.
    if ctx.connection.has_skipped_append.load(Ordering::Relaxed) {
        return Some("an earlier produce request has timed out on an unresponsive disk");
    }

    // After the close, the client sends all its batches again, in order. Closing while the disk is
    // still full would keep interrupting its reads and its writes to other disks.
    if let Some(disk) = ctx.connection.full_disk.get()
        && !disk.is_full()
    {
        return Some("a disk that rejected an earlier produce request is no longer full");
    }

    None
}

/// Logs an error of the whole request, once for each topic.
fn log_rejected_request(
    broker: &Broker,
    ctx: &RequestContext,
    image: &MetadataImage,
    request: &ProduceRequest,
    error: ErrorCode,
) {
    for topic in &request.topic_data {
        let name = image
            .topics
            .topic_by_id(topic.topic_id)
            .map_or(topic.name.as_str(), |found| found.name.as_str());
        if let Some(data) = topic.partition_data.first() {
            ProduceError::from(error).log(broker, ctx, name, data.index);
        }
    }
}

/// Returns the outcome for `acks=0`: no response, or closing the connection to signal an error.
fn finish_acks_zero(responses: &[TopicProduceResponse]) -> OptionalResponse<ProduceResponse> {
    for topic in responses {
        for partition in &topic.partition_responses {
            if partition.error_code != ErrorCode::None.code() {
                return OptionalResponse::Close(format!(
                    "a produce request with acks=0 failed for {}-{}: {}",
                    topic.name,
                    partition.index,
                    ErrorCode::from_code(partition.error_code).name()
                ));
            }
        }
    }
    OptionalResponse::Nothing
}

fn reject_all(request: ProduceRequest, error: ErrorCode) -> OptionalResponse<ProduceResponse> {
    let topics = request.topic_data.into_iter();
    let responses: Vec<TopicProduceResponse> = topics
        .map(|topic| TopicProduceResponse {
            partition_responses: topic
                .partition_data
                .iter()
                .map(|data| error_response(data.index, error.into()))
                .collect(),
            name: topic.name,
            topic_id: topic.topic_id,
            ..Default::default()
        })
        .collect();

    if request.acks == 0 {
        return finish_acks_zero(&responses);
    }
    OptionalResponse::Response(ProduceResponse {
        responses,
        ..Default::default()
    })
}

/// The transaction state of a produce request. The default means non-transactional.
#[derive(Default)]
struct Transaction {
    /// Whether the log must reject batches from an unverified transaction.
    verify: bool,
    verified: HashMap<TopicPartition, VerificationResult>,
    support: Option<TransactionSupport>,
}

impl Transaction {
    /// Verifies the partitions for which the request has transactional batches.
    async fn verify_request(
        broker: &Broker,
        ctx: &RequestContext,
        image: &MetadataImage,
        request: &ProduceRequest,
    ) -> Result<Transaction, ErrorCode> {
        let mut batches = Vec::new();
        let mut producer = None;
        let mut transactional_id = None;

        for topic in &request.topic_data {
            for data in &topic.partition_data {
                let Some(Records::Bytes(records)) = &data.records else {
                    continue;
                };
                let Some(header) = BatchHeader::parse(records)
                    .ok()
                    .filter(|header| header.is_transactional())
                else {
                    continue;
                };

                if transactional_id.is_none() {
                    transactional_id =
                        Some(authorized_transactional_id(broker.access(ctx), request)?);
                }

                if !header.has_producer_id() {
                    continue;
                }
                // All transactional batches of a request must have the same producer.
                let batch_producer = ProducerIdAndEpoch {
                    producer_id: header.producer_id,
                    producer_epoch: header.producer_epoch,
                };
                if *producer.get_or_insert(batch_producer) != batch_producer {
                    return Err(ErrorCode::InvalidProducerIdMapping);
                }

                let name = match ctx.api_version {
                    13.. => image
                        .topics
                        .topic_by_id(topic.topic_id)
                        .map(|topic| topic.name.as_str()),
                    _ => Some(topic.name.as_str()),
                };
                // A batch that will be rejected must not add its partition to the transaction.
                let may_join = |name: &&str| {
                    image.topics.partition(name, data.index).is_some()
                        && validate(ctx.api_version, records).is_ok()
                        && broker
                            .access(ctx)
                            .without_audit_log()
                            .may(Write, Resource::topic(name))
                };
                if let Some(name) = name.filter(may_join) {
                    batches.push((TopicPartition::new(name, data.index), header.base_sequence));
                }
            }
        }

        let (Some(producer), Some(transactional_id)) = (producer, transactional_id) else {
            return Ok(Transaction::default());
        };
        let support = TransactionSupport::from_produce_version(ctx.api_version);
        let verified =
            transaction_verification::verify(broker, transactional_id, producer, &batches, support)
                .await;
        Ok(Transaction {
            verify: transaction_verification::is_required(broker),
            verified,
            support: Some(support),
        })
    }

    /// Returns the transaction state for an append to a partition, or why the append is rejected.
    fn for_partition(
        &self,
        topic: &str,
        partition: i32,
    ) -> Result<AppendTransaction, ProduceError> {
        if self.support.is_none() {
            return Ok(AppendTransaction::default());
        }

        let verified = self
            .verified
            .get(&TopicPartition::new(topic, partition))
            .copied()
            .unwrap_or(Ok(None));
        let guard = verified.map_err(|error| self.verification_error(error))?;

        Ok(AppendTransaction {
            verify: self.verify,
            guard,
            ..AppendTransaction::default()
        })
    }

    /// Converts the transaction coordinator's error into the one that the producer receives.
    fn verification_error(&self, error: ErrorCode) -> ProduceError {
        // Older clients do not retry the coordinator's transient errors, so they get
        // NOT_ENOUGH_REPLICAS, which they retry without a metadata refresh.
        let retriable = || ProduceError {
            message: Some(format!(
                "Unable to verify the partition has been added to the transaction. Underlying \
                 error: {}",
                error.name()
            )),
            is_silent: true,
            ..ErrorCode::NotEnoughReplicas.into()
        };

        match error {
            ErrorCode::InvalidTxnState => ProduceError {
                message: Some("Partition was not added to the transaction".to_owned()),
                ..error.into()
            },
            ErrorCode::NetworkException
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator => retriable(),
            ErrorCode::ConcurrentTransactions
                if self.support != Some(TransactionSupport::AddPartition) =>
            {
                retriable()
            }
            _ => error.into(),
        }
    }
}

/// Returns the transactional id of a request with transactional batches, if the client may use it.
fn authorized_transactional_id<'a>(
    access: Access<'_>,
    request: &'a ProduceRequest,
) -> Result<&'a str, ErrorCode> {
    let id = request
        .transactional_id
        .as_deref()
        .ok_or(ErrorCode::TransactionalIdAuthorizationFailed)?;
    access
        .check(Write, Resource::transactional_id(id))
        .map(|()| id)
}

/// The request state shared by the appends to all its partitions.
struct ProduceContext<'a> {
    broker: &'a Broker,
    ctx: &'a RequestContext,
    image: &'a MetadataImage,
    acks: i16,
    transaction: Transaction,
    disk_wait: DiskWait,
}

impl ProduceContext<'_> {
    /// Returns whether `topic` exists and is one that only brokers and admin tools may write to.
    fn is_reserved_topic(&self, topic: &str) -> bool {
        let client_id = self.ctx.client_id.as_deref();

        // Differs: only brokers may write remote log metadata. In Kafka, mirroring all topics can
        // copy another cluster's segment deletions into it.
        let is_internal = topic_name::is_internal(topic)
            || (self.broker.tiering.is_some()
                && is_tiering_topic(topic)
                && !client_id.is_some_and(|id| id.starts_with(CLIENT_ID_PREFIX)));

        is_internal
            && self.image.topics.topic(topic).is_some()
            && client_id != Some(ADMIN_CLIENT_ID)
    }

    /// Returns whether the log may have another timestamp type than the one configured for `topic`.
    fn has_wrong_timestamp_type(&self, topic: &str, partition: &Partition) -> bool {
        let configs = &self.broker.dynamic_config;
        configs.has_lacked_timestamp_type()
            && !is_tiering_topic(topic)
            && partition.log().is_ok_and(|log| {
                !configs.has_correct_timestamp_type(self.image, topic, &log.config())
            })
    }

    /// Makes one attempt to append `batch`. Also returns whether it already satisfies `acks`.
    fn try_append(
        &self,
        partition: &Partition,
        batch: &BatchView<'_>,
        content: BatchInspection,
        transaction: AppendTransaction,
    ) -> Result<(AppendInfo, bool), ProduceError> {
        // The disk may have stalled while the batch waited in the append queue.
        partition.check_disk()?;
        self.check_full_disk(partition)?;

        let append = LeaderAppend {
            transaction,
            inspection: content,
            ..LeaderAppend::from(AppendOrigin::Client)
        };
        let info = partition
            .check_disk_reserve()
            .and_then(|()| partition.append_as_leader(batch.bytes(), append, self.acks))
            .inspect_err(|error| self.note_full_disk(partition, error))
            .map_err(|error| ProduceError::from_append_error(partition, error))?;

        let is_acked = is_acknowledged(
            partition,
            self.acks,
            info.last_offset,
            info.last_leader_epoch,
        )?;
        Ok((info, is_acked))
    }

    /// Waits for a stalled disk. After a timeout, the connection accepts no more produce requests.
    async fn await_disk(&self, partition: &Partition) -> Result<(), ErrorCode> {
        let waited = self.disk_wait.wait(partition).await;
        self.ctx
            .connection
            .has_skipped_append
            .fetch_or(waited == Err(ErrorCode::RequestTimedOut), Ordering::Relaxed);
        waited
    }

    /// Remembers the partition's disk for this connection, if `error` says that it is full.
    fn note_full_disk(&self, partition: &Partition, error: &PartitionAppendError) {
        if let PartitionAppendError::Log(AppendError::Storage(error)) = error
            && error.is_full()
            && let Some(disk) = partition.disk()
        {
            let _ = self.ctx.connection.full_disk.set(disk);
        }
    }

    /// Keeps a batch from overtaking one for which the disk had no space. Sequence numbers do not
    /// prevent this, because a log accepts any from a producer that it does not know yet.
    fn check_full_disk(&self, partition: &Partition) -> Result<(), ErrorCode> {
        if let Some(full_disk) = self.ctx.connection.full_disk.get()
            && partition
                .disk()
                .is_some_and(|disk| Arc::ptr_eq(&disk, full_disk))
        {
            return partition
                .check_not_deposed()
                .and(partition.leader_log(-1))
                .and(Err(ErrorCode::KafkaStorageError));
        }
        Ok(())
    }
}

/// Appends a topic's batches. Those that are not yet acknowledged are added to `pending`.
async fn append_topic(
    produce: &ProduceContext<'_>,
    topic: TopicProduceData,
    topic_index: usize,
    pending: &mut Vec<PendingAck>,
    slice: &mut TimeSlice,
) -> TopicProduceResponse {
    let &ProduceContext {
        broker, ctx, image, ..
    } = produce;
    let mut response = TopicProduceResponse {
        name: topic.name,
        topic_id: topic.topic_id,
        partition_responses: Vec::new(),
        ..Default::default()
    };

    let by_id = ctx.api_version >= 13;
    // An error that applies to all partitions of the topic.
    let mut refusal = None;
    if by_id {
        match image.topics.topic_by_id(response.topic_id) {
            Some(found) => response.name = found.name.clone(),
            None => refusal = Some(ErrorCode::UnknownTopicId),
        }
    }
    if refusal.is_none() {
        refusal = broker
            .access(ctx)
            .for_partitions(topic.partition_data.len())
            .check(Write, Resource::topic(&response.name))
            .err();
    }

    let has_metrics = refusal.is_none() && image.topics.topic(&response.name).is_some();
    if produce.is_reserved_topic(&response.name) {
        refusal = refusal.or(Some(ErrorCode::InvalidTopicException));
    }

    let counters = has_metrics.then(|| broker.metrics.topics.of(&response.name));
    for data in topic.partition_data {
        slice.next_partition().await;

        let index = data.index;
        let partition_index = response.partition_responses.len();
        let bytes = data.records.as_ref().map_or(0, Records::len);

        let appended = match refusal {
            Some(code) => Err(code.into()),
            None => {
                append_partition(
                    produce,
                    &response.name,
                    by_id.then_some(response.topic_id),
                    data,
                )
                .await
            }
        };

        if let Some(counters) = &counters {
            counters.produced(
                bytes,
                appended.as_ref().ok().map(|appended| appended.records),
            );
        }
        if let Err(error) = &appended {
            error.log(broker, ctx, &response.name, index);
        }

        response.partition_responses.push(match appended {
            Ok(AppendedBatch {
                response: appended,
                wait_for,
                ..
            }) => {
                if let Some((partition, leader_epoch, last_offset)) = wait_for {
                    pending.push(PendingAck {
                        partition,
                        topic_index,
                        partition_index,
                        last_offset,
                        leader_epoch,
                    });
                }
                PartitionProduceResponse { index, ..appended }
            }
            Err(error) => error_response(index, error),
        });
    }

    response
}

struct AppendedBatch {
    response: PartitionProduceResponse,
    /// The number of records to count in the metrics.
    records: usize,
    /// The partition, its leader epoch and the last offset, if the request must wait for them.
    wait_for: Option<(Arc<Partition>, i32, i64)>,
}

/// Validates one partition's batch and appends it to the log.
async fn append_partition(
    produce: &ProduceContext<'_>,
    topic: &str,
    topic_id: Option<Uuid>,
    data: PartitionProduceData,
) -> Result<AppendedBatch, ProduceError> {
    let &ProduceContext {
        broker, ctx, acks, ..
    } = produce;

    let partition = broker.replicas.partition(topic, data.index)?;
    if topic_id.is_some_and(|id| id != partition.topic_id()) {
        return Err(ErrorCode::UnknownTopicId.into());
    }
    if produce.has_wrong_timestamp_type(topic, &partition) {
        return Err(ErrorCode::KafkaStorageError.into());
    }

    let records = match data.records {
        Some(Records::Bytes(bytes)) => bytes,
        // Requests never hold file-backed records. A null field means no batches.
        Some(Records::File(_)) | None => Bytes::new(),
    };
    let batch = validate(ctx.api_version, &records)?;
    if !(-1..=1).contains(&acks) {
        return Err(ErrorCode::InvalidRequiredAcks.into());
    }

    if partition.is_stalled() {
        Box::pin(produce.await_disk(&partition)).await?;
    }
    let transaction = produce.transaction.for_partition(topic, data.index)?;

    // Schema validation inspects the batch, so the append queue need not do that again.
    let mut inspection = None;
    if let Some(validation) = broker.schema_validation.of(topic) {
        let produced = ProducedBatch {
            client: &ctx.client_address,
            waited: &ctx.waited,
            leader_wait: &ctx.connection.leader_wait_budget,
            queue: &broker.append_queue,
            partition: &partition,
            batch: &batch,
        };
        match Box::pin(validation.check(produced)).await {
            Ok(content) => inspection = Some(content),
            Err(rejection) => {
                return Err(ProduceError::from_schema_rejection(&partition, rejection));
            }
        }
    }

    // Retry as often as the disk stalls. If this broker is about to become the leader, wait for
    // that and make one last attempt.
    let mut is_last_attempt = false;
    let (info, is_acked) = loop {
        let append = |content| produce.try_append(&partition, &batch, content, transaction);
        let queue = &broker.append_queue;
        let attempt = queue.run(&partition, &batch, inspection.as_ref(), append);
        let error = match attempt.await {
            Ok(appended) => break appended,
            Err(error) if is_last_attempt => return Err(error),
            Err(error) => error,
        };

        if error.code == ErrorCode::KafkaStorageError && partition.is_stalled() {
            Box::pin(produce.await_disk(&partition)).await?;
        } else if error.code == ErrorCode::NotLeaderOrFollower
            && partition
                .await_leadership(&ctx.connection.leader_wait_budget)
                .await
        {
            is_last_attempt = true;
        } else {
            return Err(error);
        }
    };

    let response = PartitionProduceResponse {
        base_offset: info.first_offset,
        log_append_time_ms: info.log_append_time_ms,
        log_start_offset: info.log_start_offset,
        ..Default::default()
    };
    let wait_for = (!is_acked).then_some((partition, info.last_leader_epoch, info.last_offset));

    // Exclude duplicate batches from the metrics.
    let records = if info.duplicate {
        0
    } else {
        usize::try_from(info.record_count).unwrap_or(0)
    };
    Ok(AppendedBatch {
        response,
        records,
        wait_for,
    })
}

/// Returns whether the records up to and including `last_offset` satisfy the `acks` setting.
fn is_acknowledged(
    partition: &Partition,
    acks: i16,
    last_offset: i64,
    leader_epoch: i32,
) -> Result<bool, ErrorCode> {
    match acks {
        -1 => partition.is_replicated(last_offset, leader_epoch),
        1 if partition.awaits_sync() => partition.is_settled(last_offset, leader_epoch),
        _ => Ok(true),
    }
}

/// Returns whether the error response includes the log start offset. Kafka omits it for expected
/// errors. Source: `ReplicaManager.appendToLocalLog`.
fn should_report_log_start(error: &PartitionAppendError) -> bool {
    use AppendError::{CorruptMessage, MessageTooLarge, RecordListTooLarge, Storage};
    match error {
        PartitionAppendError::Refused(code) => *code == ErrorCode::NotEnoughReplicas,
        PartitionAppendError::Log(error) => !matches!(
            error,
            Storage(_) | CorruptMessage(_) | MessageTooLarge(_) | RecordListTooLarge(_)
        ),
    }
}

/// Checks that a partition's records are exactly one batch with magic 2, and returns that batch.
fn validate(version: i16, records: &[u8]) -> Result<BatchView<'_>, ProduceError> {
    let invalid = |cause: &str| {
        Err(ProduceError {
            cause: Some(cause.to_owned()),
            ..ErrorCode::InvalidRecord.into()
        })
    };
    let corrupt = |message| {
        Err(ProduceError {
            message: Some(message),
            ..ErrorCode::CorruptMessage.into()
        })
    };

    let mut batches = Batches::new(records);
    let batch = match batches.next() {
        // Like Kafka, this broker treats an incomplete batch as if it were absent.
        None | Some(Err(BatchError::Truncated { .. })) => {
            return invalid("The request has no complete record batch.");
        }
        Some(Err(BatchError::OldMagic { .. })) => {
            return invalid("Message formats before version 2 are not supported.");
        }
        Some(Err(BatchError::InvalidMagic { magic, .. })) => {
            return corrupt(format!("Invalid magic found in record: {magic}"));
        }
        Some(Err(BatchError::InvalidLength { length, .. })) if length < 14 => {
            return corrupt(format!(
                "Record size {length} is less than the minimum record overhead (14)"
            ));
        }
        Some(Err(_)) => return Err(ErrorCode::CorruptMessage.into()),
        Some(Ok(batch)) => batch,
    };

    if version < 7
        && batch
            .header()
            .compression()
            .is_ok_and(|compression| compression == Compression::Zstd)
    {
        return Err(ErrorCode::UnsupportedCompressionType.into());
    }

    let has_second_batch = batches
        .next()
        .is_some_and(|next| !matches!(next, Err(BatchError::Truncated { .. })));
    if has_second_batch {
        return invalid("The request has more than one record batch for the partition.");
    }

    Ok(batch)
}

fn error_response(index: i32, error: ProduceError) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        error_code: error.code.code(),
        base_offset: -1,
        log_start_offset: error.log_start_offset,
        record_errors: error
            .record_errors
            .into_iter()
            .map(|record| BatchIndexAndErrorMessage {
                batch_index: record.batch_index,
                batch_index_error_message: Some(record.message),
                ..Default::default()
            })
            .collect(),
        error_message: error.message,
        ..Default::default()
    }
}

/// Waits until every pending partition is acknowledged or fails, or the timeout expires.
async fn wait_for_partitions(
    responses: &mut [TopicProduceResponse],
    mut pending: Vec<PendingAck>,
    acks: i16,
    timeout_ms: i32,
) {
    let waiter = Waiter::new();
    let _registrations: Vec<_> = pending
        .iter()
        .map(|pending| pending.partition.register(&waiter))
        .collect();

    // As in Kafka, the request timeout applies only to replication, and not to the leader's disk.
    let timeout_ms = if acks == -1 { timeout_ms } else { i32::MAX };
    let deadline =
        tokio::time::Instant::now() + Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));

    let mut is_late = false;
    loop {
        pending.retain(|pending| {
            // This comes first, because a sync commits its records before it ends.
            let has_timed_out = is_late && !pending.partition.syncs_as_sole_replica();
            let error = match pending.is_complete(acks) {
                Ok(true) => return false,
                Ok(false) if has_timed_out => ErrorCode::RequestTimedOut,
                Ok(false) => return true,
                Err(error) => error,
            };
            pending.fail(responses, error);
            false
        });
        if pending.is_empty() {
            return;
        }

        if is_late {
            waiter.woken().await;
        } else {
            let woken = tokio::time::timeout_at(deadline, waiter.woken());
            is_late = woken.await.is_err();
        }
    }
}

/// Adds the current leader to wrong-leader errors, and returns those leaders' endpoints.
fn add_current_leaders(
    broker: &Broker,
    ctx: &RequestContext,
    responses: &mut [TopicProduceResponse],
) -> Vec<NodeEndpoint> {
    if ctx.api_version < 10 {
        return Vec::new();
    }

    let image = broker.image();
    let mut leaders = Vec::new();
    for topic in responses {
        for partition in &mut topic.partition_responses {
            if partition.error_code != ErrorCode::NotLeaderOrFollower.code() {
                continue;
            }
            let Some((leader_id, leader_epoch)) =
                leader_endpoints::leader_of(broker, &image, &topic.name, partition.index)
            else {
                continue;
            };
            partition.current_leader = LeaderIdAndEpoch {
                leader_id,
                leader_epoch,
                ..Default::default()
            };
            leaders.push(leader_id);
        }
    }

    leader_endpoints::resolve_endpoints(
        &image,
        &ctx.listener_name,
        leaders,
        |node_id, host, port, rack| NodeEndpoint {
            node_id,
            host,
            port,
            rack,
            ..Default::default()
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::protocol::batch::BatchBuilder;

    fn batch(compression: Compression) -> Vec<u8> {
        let mut builder = BatchBuilder::new(compression);
        builder
            .append(1, None, Some(b"value"), &[])
            .expect("a small record");
        builder.finish_vec().expect("a batch")
    }

    fn validation_error(version: i16, records: &[u8]) -> ErrorCode {
        validate(version, records)
            .err()
            .map_or(ErrorCode::None, |refusal| refusal.code)
    }

    #[test]
    fn a_partition_gets_exactly_one_batch() {
        let one = batch(Compression::None);
        assert_eq!(validation_error(3, &one), ErrorCode::None);
        assert_eq!(
            validation_error(3, &[one.clone(), one.clone()].concat()),
            ErrorCode::InvalidRecord
        );
        assert_eq!(validation_error(3, b""), ErrorCode::InvalidRecord);
        assert_eq!(validation_error(3, &one[..20]), ErrorCode::InvalidRecord);
    }

    #[test]
    fn zstd_needs_version_7() {
        let zstd = batch(Compression::Zstd);
        assert_eq!(
            validation_error(6, &zstd),
            ErrorCode::UnsupportedCompressionType
        );
        assert_eq!(validation_error(7, &zstd), ErrorCode::None);
    }

    #[test]
    fn old_formats_are_invalid_records() {
        let mut old = batch(Compression::None);
        old[16] = 1;
        assert_eq!(validation_error(9, &old), ErrorCode::InvalidRecord);
    }
}
