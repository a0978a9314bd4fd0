//! AddOffsetsToTxn, versions 0-4: a producer announces that it will commit offsets of a group
//! within its transaction. Source: `KafkaApis.handleAddOffsetsToTxnRequest`.
//!
//! The group's partition of `__consumer_offsets` joins the transaction like any other partition.
//! Clients no longer send this request when the cluster has transaction.version 2.
//!
//! - A fenced producer gets PRODUCER_FENCED, or INVALID_PRODUCER_EPOCH before version 2.

use std::sync::Arc;

use bytes::Bytes;
use ottla_coordinator::transaction::ProducerIdAndEpoch;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::topic_name;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::acls::AclOperation::{Read, Write};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use crate::access::Resource;
use crate::context::Broker;
use crate::respond::{ReplyFuture, respond};

pub fn serve<'a>(broker: &'a Arc<Broker>, ctx: &'a RequestContext, body: Bytes) -> ReplyFuture<'a> {
    respond(broker, ctx, body, handle)
}

async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let access = broker.access(ctx);
    let allowed = access.check(Write, Resource::transactional_id(&request.transactional_id));
    let allowed = allowed.and_then(|()| access.check(Read, Resource::group(&request.group_id)));
    if let Err(error) = allowed {
        return AddOffsetsToTxnResponse {
            error_code: error.code(),
            ..Default::default()
        };
    }

    let partition = TopicPartition::new(
        topic_name::CONSUMER_OFFSETS,
        broker.groups.partition_for(&request.group_id),
    );
    let producer = ProducerIdAndEpoch {
        producer_id: request.producer_id,
        producer_epoch: request.producer_epoch,
    };
    // Client version 0: only clients without transaction.version 2 send this request.
    let added = broker
        .transactions
        .add_partitions(request.transactional_id, producer, [partition].into(), 0)
        .await;
    let error = added.err().unwrap_or(ErrorCode::None);
    let error = if ctx.api_version < 2 {
        error.before_producer_fenced()
    } else {
        error
    };
    AddOffsetsToTxnResponse {
        error_code: error.code(),
        ..Default::default()
    }
}
