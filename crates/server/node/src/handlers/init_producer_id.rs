//! InitProducerId, versions 0-5: assigns a producer id and epoch (KIP-98, KIP-360). Source:
//! `KafkaApis.handleInitProducerIdRequest`, `TransactionCoordinator.handleInitProducerId`.
//!
//! - Without a transactional id, the producer always gets a new id with epoch 0.
//! - With a transactional id, the previous producer is fenced and its transaction aborted. The
//!   response is CONCURRENT_TRANSACTIONS until the abort completes.
//! - Since version 3, a producer may send its current id and epoch.
//! - A fenced producer gets PRODUCER_FENCED, or INVALID_PRODUCER_EPOCH before version 4.
//!
//! As in Kafka 4.3, version 6 (KIP-939) is not advertised, because it is not stable yet.
//!
//! Differs: a denied idempotent producer is audit-logged at INFO; in Kafka only at TRACE.

use std::sync::Arc;

use ottla_coordinator::transaction::{InitProducerId, ProducerIdAndEpoch};
use ottla_data_plane::access::{Access, Resource};
use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::{IdempotentWrite, TwoPhaseCommit, Write};
use ottla_wire::protocol::acls::ResourceType;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    match init(broker, broker.access(ctx), request).await {
        Ok(ProducerIdAndEpoch {
            producer_id,
            producer_epoch,
        }) => InitProducerIdResponse {
            producer_id,
            producer_epoch,
            ..Default::default()
        },
        Err(error) => {
            let error = if ctx.api_version < 4 {
                error.before_producer_fenced()
            } else {
                error
            };
            InitProducerIdResponse {
                error_code: error.code(),
                producer_id: -1,
                producer_epoch: -1,
                ..Default::default()
            }
        }
    }
}

fn authorize(access: Access<'_>, request: &InitProducerIdRequest) -> Result<(), ErrorCode> {
    let Some(id) = &request.transactional_id else {
        // Since KIP-679, WRITE permission on any topic can replace IDEMPOTENT_WRITE.
        let is_writer = !access
            .without_audit_log()
            .may(IdempotentWrite, Resource::CLUSTER)
            && access.is_allowed_on_any(Write, ResourceType::Topic);
        return if is_writer {
            Ok(())
        } else {
            access.check(IdempotentWrite, Resource::CLUSTER)
        };
    };
    access.check(Write, Resource::transactional_id(id))?;
    if request.enable2_pc {
        access.check(TwoPhaseCommit, Resource::transactional_id(id))
    } else {
        Ok(())
    }
}

async fn init(
    broker: &Arc<Broker>,
    access: Access<'_>,
    request: InitProducerIdRequest,
) -> Result<ProducerIdAndEpoch, ErrorCode> {
    authorize(access, &request)?;
    let expected = match (request.producer_id, request.producer_epoch) {
        (-1, -1) => None,
        (-1, _) | (_, -1) => return Err(ErrorCode::InvalidRequest),
        (producer_id, producer_epoch) => Some(ProducerIdAndEpoch {
            producer_id,
            producer_epoch,
        }),
    };

    let Some(transactional_id) = request.transactional_id else {
        broker.producer_ids.wait_for_block(&broker.controller).await;
        return Ok(ProducerIdAndEpoch {
            producer_id: broker.producer_ids.take()?,
            producer_epoch: 0,
        });
    };

    let request = InitProducerId {
        transactional_id,
        timeout_ms: request.transaction_timeout_ms,
        enable_two_phase_commit: request.enable2_pc,
        keep_prepared_transaction: request.keep_prepared_txn,
        expected,
    };

    if broker.producer_ids.is_empty() {
        // An existing transactional id keeps its producer id, so try without awaiting an id block.
        match broker.transactions.init_producer_id(request.clone()).await {
            Err(ErrorCode::CoordinatorLoadInProgress) => {
                broker.producer_ids.wait_for_block(&broker.controller).await
            }
            answer => return answer,
        }
    }

    broker.transactions.init_producer_id(request).await
}
