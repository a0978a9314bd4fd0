//! ShareAcknowledge, versions 1-2: a member of a share group acknowledges the records that it has
//! acquired (KIP-932). Source: `KafkaApis.handleShareAcknowledgeRequest`.
//!
//! - The broker answers when everything is persisted. When a session ends, the broker releases the
//!   records that its member still has.
//! - From version 2 on, a member may renew its locks (KIP-1222).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};
use ottla_wire::protocol::messages::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};

use crate::context::Broker;
use crate::leader_endpoints;
use crate::respond::{ReplyFuture, respond};
use crate::share::acknowledgements::{self, AcknowledgementRules};
use crate::share::{AcknowledgementBatch, FINAL_EPOCH};

fn error_response(error: ErrorCode) -> ShareAcknowledgeResponse {
    ShareAcknowledgeResponse {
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
    request: ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    if !broker.share_groups_enabled() {
        return error_response(ErrorCode::UnsupportedVersion);
    }

    let key = match acknowledgements::authorized_key(
        broker.access(ctx),
        request.group_id,
        request.member_id,
    ) {
        Ok(key) => key,
        Err(error) => return error_response(error),
    };

    if let Err(error) = broker
        .shares
        .sessions
        .acknowledge(&key, request.share_session_epoch)
    {
        return error_response(error);
    }

    let batches =
        request.topics.into_iter().flat_map(|topic| {
            topic.partitions.into_iter().map(move |partition| {
                let batches = partition.acknowledgement_batches.into_iter().map(|batch| {
                    AcknowledgementBatch {
                        first_offset: batch.first_offset,
                        last_offset: batch.last_offset,
                        acknowledge_types: batch.acknowledge_types,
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
    let acknowledged = acknowledgements::apply_acknowledgements(
        broker,
        broker.access(ctx),
        &key,
        rules,
        batches.collect(),
    )
    .finish()
    .await;

    if request.share_session_epoch == FINAL_EPOCH {
        broker.shares.release_session(&key);
    }

    let image = broker.image();
    let mut leaders = Vec::new();
    let mut topics: BTreeMap<_, Vec<PartitionData>> = BTreeMap::new();
    for ((topic_id, partition_index), result) in acknowledged {
        let mut data = PartitionData {
            partition_index,
            ..Default::default()
        };
        if let Err(error) = result {
            data.error_code = error.code.code();
            data.error_message = error.message;

            if matches!(
                error.code,
                ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch
            ) && let Some(topic) = image.topics.topic_by_id(topic_id)
                && let Some((leader_id, leader_epoch)) =
                    leader_endpoints::leader_of(broker, &image, &topic.name, partition_index)
            {
                data.current_leader = LeaderIdAndEpoch {
                    leader_id,
                    leader_epoch,
                    ..Default::default()
                };
                leaders.push(leader_id);
            }
        }

        topics.entry(topic_id).or_default().push(data);
    }

    ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: broker.shares.lock_duration_ms(&key.group_id),
        responses: topics
            .into_iter()
            .map(|(topic_id, partitions)| ShareAcknowledgeTopicResponse {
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
