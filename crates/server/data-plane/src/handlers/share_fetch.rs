//! ShareFetch, versions 1-2: a member of a share group gets records, and may acknowledge those that
//! it already has (KIP-932). Sources: `KafkaApis.handleShareFetchRequest`, `ShareSessionContext`.
//!
//! - The broker reads all partitions of the member's session. The request names only the partitions
//!   that it adds, removes or acknowledges.
//! - The broker handles the acknowledgements before it reads, and answers both together.
//! - The records count towards the quota for fetches. Differs: if a request is throttled, this
//!   broker releases the records that it acquired; Kafka lets their locks expire.
//! - From version 2 on, a client may set an exact limit of records (KIP-1206) and renew its locks
//!   (KIP-1222). A request that renews locks gets no records.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::Read;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use ottla_wire::protocol::messages::{ShareFetchRequest, ShareFetchResponse};
use ottla_wire::protocol::records::Records;

use crate::access::Resource;
use crate::context::Broker;
use crate::leader_endpoints;
use crate::respond::{ReplyFuture, respond};
use crate::share::acknowledgements::{self, AcknowledgementRules};
use crate::share::{
    AcknowledgementBatch, AcquireMode, FetchedPartition, SessionContext, SessionKey, ShareError,
    ShareFetch, TopicIdPartition, acknowledge_type,
};

fn error_response(error: ErrorCode) -> ShareFetchResponse {
    ShareFetchResponse {
        error_code: error.code(),
        ..Default::default()
    }
}

pub fn serve<'a>(broker: &'a Arc<Broker>, ctx: &'a RequestContext, body: Bytes) -> ReplyFuture<'a> {
    respond(broker, ctx, body, handle)
}

async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: ShareFetchRequest,
) -> ShareFetchResponse {
    if !broker.share_groups_enabled() {
        return error_response(ErrorCode::UnsupportedVersion);
    }

    let key = match acknowledgements::authorized_key(
        broker.access(ctx),
        request.group_id.clone(),
        request.member_id.clone(),
    ) {
        Ok(key) => key,
        Err(error) => return error_response(error),
    };

    let renews = ctx.api_version >= 2 && request.is_renew_ack;
    // A request that renews locks fetches nothing, so all its limits must be 0.
    if renews
        && (
            request.max_bytes,
            request.min_bytes,
            request.max_records,
            request.max_wait_ms,
        ) != (0, 0, 0, 0)
    {
        return error_response(ErrorCode::InvalidRequest);
    }

    let requested: Vec<TopicIdPartition> = request
        .topics
        .iter()
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|partition| (topic.topic_id, partition.partition_index))
        })
        .collect();

    let forgotten: Vec<TopicIdPartition> = request
        .forgotten_topics_data
        .iter()
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|&index| (topic.topic_id, index))
        })
        .collect();
    let has_acknowledgements = request
        .topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .any(|partition| !partition.acknowledgement_batches.is_empty());
    let shares = &broker.shares;
    let max_wait_ms = u64::try_from(request.max_wait_ms).unwrap_or(0);

    let opened = shares.sessions.open(
        &key,
        request.share_session_epoch,
        ctx.client_address,
        &requested,
        &forgotten,
        has_acknowledgements,
    );

    let context = match opened {
        Ok(context) => context,
        Err(ErrorCode::ShareSessionLimitReached) => {
            // Delay the error, so that a client that got no session does not retry in a tight loop.
            tokio::time::sleep(Duration::from_millis(max_wait_ms)).await;
            return error_response(ErrorCode::ShareSessionLimitReached);
        }
        Err(error) => return error_response(error),
    };

    let acknowledgements = if has_acknowledgements {
        let batches =
            request.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|partition| {
                    let batches = partition.acknowledgement_batches.iter().map(|batch| {
                        AcknowledgementBatch {
                            first_offset: batch.first_offset,
                            last_offset: batch.last_offset,
                            acknowledge_types: batch.acknowledge_types.clone(),
                        }
                    });
                    (
                        (topic.topic_id, partition.partition_index),
                        batches.collect(),
                    )
                })
            });

        let rules = AcknowledgementRules {
            supports_renew: ctx.api_version >= 2,
            is_renew: request.is_renew_ack,
        };
        Some(acknowledgements::apply_acknowledgements(
            broker,
            broker.access(ctx),
            &key,
            rules,
            batches.collect(),
        ))
    } else {
        None
    };

    if let SessionContext::Initial(added) | SessionContext::Subsequent { added, .. } = &context
        && !added.is_empty()
    {
        shares.drop_outdated(&key.group_id, added).await;
    }

    let mut fetched = if renews {
        Vec::new()
    } else {
        fetch(broker, ctx, &request, &key, &context, max_wait_ms).await
    };

    if ctx.account.is_some() {
        let bytes = fetched.iter().map(|result| result.records.len()).sum();
        let throttle_ms = broker.quotas.charge_fetch(ctx, bytes);
        if throttle_ms > 0 {
            release_acquired(broker, &key, &fetched);
            fetched.clear();
        }
    }

    let acknowledged = match acknowledgements {
        Some(acknowledgements) => acknowledgements.finish().await,
        None => HashMap::new(),
    };

    let response = match select_response_partitions(broker, &key, &context, fetched) {
        Ok(fetched) => build_response(broker, ctx, &key.group_id, fetched, acknowledged),
        Err(error) => error_response(error),
    };
    if context == SessionContext::Final {
        shares.release_session(&key);
    }

    response
}

/// Releases the records that a throttled request has acquired but does not receive.
fn release_acquired(broker: &Broker, key: &SessionKey, fetched: &[FetchedPartition]) {
    for result in fetched.iter().filter(|result| !result.acquired.is_empty()) {
        let batches: Vec<AcknowledgementBatch> = result
            .acquired
            .iter()
            .map(|acquired| AcknowledgementBatch {
                first_offset: acquired.first_offset,
                last_offset: acquired.last_offset,
                acknowledge_types: vec![acknowledge_type::RELEASE],
            })
            .collect();
        // The release takes effect even if nobody waits for its result.
        drop(broker.shares.acknowledge(key, result.partition, &batches));
    }
}

/// Acquires records from the session's partitions. Unknown and denied partitions get an error.
async fn fetch(
    broker: &Broker,
    ctx: &RequestContext,
    request: &ShareFetchRequest,
    key: &SessionKey,
    context: &SessionContext,
    max_wait_ms: u64,
) -> Vec<FetchedPartition> {
    let partitions = match context {
        SessionContext::Initial(partitions) | SessionContext::Subsequent { partitions, .. } => {
            partitions
        }
        SessionContext::Final => return Vec::new(),
    };
    let image = broker.image();
    let mut fetched = Vec::new();
    let mut known = Vec::new();

    for of_topic in partitions.chunk_by(|a, b| a.0 == b.0) {
        let access = broker.access(ctx).for_partitions(of_topic.len());
        let topic = image
            .topics
            .topic_by_id(of_topic[0].0)
            .ok_or(ErrorCode::UnknownTopicId);
        let topic = topic.and_then(|topic| {
            access
                .check(Read, Resource::topic(&topic.name))
                .map(|()| topic)
        });

        for &(topic_id, index) in of_topic {
            match topic.and_then(|topic| {
                topic
                    .partition(index)
                    .ok_or(ErrorCode::UnknownTopicOrPartition)
            }) {
                Ok(_) => known.push((topic_id, index)),
                Err(code) => fetched.push(FetchedPartition::failed(
                    (topic_id, index),
                    ShareError {
                        code,
                        message: None,
                    },
                )),
            }
        }
    }

    if known.is_empty() {
        return fetched;
    }

    let max_bytes =
        usize::try_from(request.max_bytes.min(broker.config().fetch_max_bytes)).unwrap_or(0);
    let max_bytes = max_bytes.min(
        broker
            .quotas
            .max_fetch_burst_bytes(ctx)
            .unwrap_or(usize::MAX),
    );

    let fetch = ShareFetch {
        group_id: key.group_id.clone(),
        member_id: key.member_id.as_str().into(),
        mode: if request.share_acquire_mode == 1 {
            AcquireMode::RecordLimit
        } else {
            AcquireMode::BatchOptimized
        },
        batch_size: i64::from(request.batch_size),
        max_records: i64::from(request.max_records),
        min_bytes: usize::try_from(request.min_bytes)
            .unwrap_or(0)
            .min(max_bytes),
        max_bytes,
        max_wait_ms,
    };

    let _waiting = broker.metrics.requests.waits(ctx.api);
    fetched.extend(broker.shares.fetch(&fetch, known).await);
    fetched
}

/// Selects the partitions to return. Incremental responses include only partitions with updates.
fn select_response_partitions(
    broker: &Broker,
    key: &SessionKey,
    context: &SessionContext,
    fetched: Vec<FetchedPartition>,
) -> Result<Vec<FetchedPartition>, ErrorCode> {
    let SessionContext::Subsequent { epoch, .. } = context else {
        return Ok(fetched);
    };
    let answers: Vec<_> = fetched
        .iter()
        .map(|result| {
            (
                result.partition,
                !result.records.is_empty(),
                result.error.is_some(),
            )
        })
        .collect();
    let selected = broker.shares.sessions.select(key, *epoch, &answers)?;
    Ok(fetched
        .into_iter()
        .zip(selected)
        .filter(|(_, selected)| *selected)
        .map(|(result, _)| result)
        .collect())
}

fn build_response(
    broker: &Broker,
    ctx: &RequestContext,
    group_id: &str,
    fetched: Vec<FetchedPartition>,
    mut acknowledged: HashMap<TopicIdPartition, Result<(), ShareError>>,
) -> ShareFetchResponse {
    let image = broker.image();
    let mut leaders = Vec::new();
    let mut topics: BTreeMap<_, Vec<PartitionData>> = BTreeMap::new();
    let acknowledge = |data: &mut PartitionData, result: Result<(), ShareError>| {
        if let Err(error) = result {
            data.acknowledge_error_code = error.code.code();
            data.acknowledge_error_message = error.message;
        }
    };

    for share in fetched {
        let (topic_id, partition_index) = share.partition;
        if let Some(topic) = image.topics.topic_by_id(topic_id) {
            broker
                .metrics
                .topics
                .of(&topic.name)
                .fetched(share.error.is_none().then_some(share.records.len()));
        }

        let mut data = PartitionData {
            partition_index,
            records: Some(share.records),
            acquired_records: share
                .acquired
                .iter()
                .map(|acquired| AcquiredRecords {
                    first_offset: acquired.first_offset,
                    last_offset: acquired.last_offset,
                    delivery_count: acquired.delivery_count,
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        };

        if let Some(error) = share.error {
            data.error_code = error.code.code();
            data.error_message = error.message;

            if matches!(
                error.code,
                ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch
            ) && let Some(partition) = image
                .topics
                .topic_by_id(topic_id)
                .and_then(|topic| topic.partition(partition_index))
            {
                data.current_leader = LeaderIdAndEpoch {
                    leader_id: partition.leader,
                    leader_epoch: partition.leader_epoch,
                    ..Default::default()
                };
                leaders.push(partition.leader);
            }
        }

        if let Some(result) = acknowledged.remove(&share.partition) {
            acknowledge(&mut data, result);
        }
        topics.entry(topic_id).or_default().push(data);
    }

    for ((topic_id, partition_index), result) in acknowledged {
        let mut data = PartitionData {
            partition_index,
            records: Some(Records::default()),
            ..Default::default()
        };
        acknowledge(&mut data, result);
        topics.entry(topic_id).or_default().push(data);
    }

    ShareFetchResponse {
        acquisition_lock_timeout_ms: broker.shares.lock_duration_ms(group_id),
        responses: topics
            .into_iter()
            .map(|(topic_id, partitions)| ShareFetchableTopicResponse {
                topic_id,
                partitions,
                ..Default::default()
            })
            .collect(),
        node_endpoints: leader_endpoints::resolve_endpoints(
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
        ),
        ..Default::default()
    }
}
