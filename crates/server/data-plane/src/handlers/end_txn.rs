//! EndTxn, versions 0-5: commits or aborts a producer's transaction. Source:
//! `KafkaApis.handleEndTxnRequest`.
//!
//! The coordinator responds once the commit or abort is in its log, and writes the markers later.
//!
//! - From version 2 on, a fenced producer gets PRODUCER_FENCED; before, it gets
//!   INVALID_PRODUCER_EPOCH.
//! - From version 5 on, every transaction has its own epoch, and the response contains the next one
//!   (KIP-890, transaction.version 2).

use std::sync::Arc;

use bytes::Bytes;
use ottla_coordinator::transaction::metadata::EPOCH_BUMP_VERSION;
use ottla_coordinator::transaction::{EndTransaction, ProducerIdAndEpoch};
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::Write;
use ottla_wire::protocol::messages::{EndTxnRequest, EndTxnResponse};

use crate::access::Resource;
use crate::context::Broker;
use crate::respond::{ReplyFuture, respond};

pub fn serve<'a>(broker: &'a Arc<Broker>, ctx: &'a RequestContext, body: Bytes) -> ReplyFuture<'a> {
    respond(broker, ctx, body, handle)
}

async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: EndTxnRequest,
) -> EndTxnResponse {
    if let Err(error) = broker
        .access(ctx)
        .check(Write, Resource::transactional_id(&request.transactional_id))
    {
        return EndTxnResponse {
            error_code: error.code(),
            ..Default::default()
        };
    }

    let end = EndTransaction {
        transactional_id: request.transactional_id,
        producer: ProducerIdAndEpoch {
            producer_id: request.producer_id,
            producer_epoch: request.producer_epoch,
        },
        commit: request.committed,
        client_version: if ctx.api_version > 4 {
            EPOCH_BUMP_VERSION
        } else {
            0
        },
    };

    match broker.transactions.end_transaction(end).await {
        Ok(ProducerIdAndEpoch {
            producer_id,
            producer_epoch,
        }) => EndTxnResponse {
            producer_id,
            producer_epoch,
            ..Default::default()
        },
        Err(error) => {
            let error = if ctx.api_version < 2 {
                error.before_producer_fenced()
            } else {
                error
            };
            EndTxnResponse {
                error_code: error.code(),
                producer_id: -1,
                producer_epoch: -1,
                ..Default::default()
            }
        }
    }
}
