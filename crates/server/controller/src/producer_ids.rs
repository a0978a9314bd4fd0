//! Allocates blocks of producer IDs. Source: Kafka's `ProducerIdControlManager`.

use ottla_log::metadata::record::VersionedRecord;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::*;

use super::{Controller, ControllerResult};

/// The number of IDs in a block.
pub const BLOCK_SIZE: i32 = 1000;

impl Controller {
    /// Handles AllocateProducerIds.
    pub fn allocate_producer_ids(
        &mut self,
        request: &AllocateProducerIdsRequest,
    ) -> ControllerResult<AllocateProducerIdsResponse> {
        let refuse = |code: ErrorCode| {
            ControllerResult::without_records(AllocateProducerIdsResponse {
                error_code: code.code(),
                ..Default::default()
            })
        };
        let broker = self.broker_with_epoch(request.broker_id, request.broker_epoch);
        if broker.is_none() {
            return refuse(ErrorCode::StaleBrokerEpoch);
        }

        let first = self.image.producer_ids.next_producer_id.unwrap_or(0);
        let Some(next) = first.checked_add(i64::from(BLOCK_SIZE)) else {
            return refuse(ErrorCode::UnknownServerError);
        };

        let record = ProducerIdsRecord {
            broker_id: request.broker_id,
            broker_epoch: request.broker_epoch,
            next_producer_id: next,
            ..Default::default()
        };
        let response = AllocateProducerIdsResponse {
            producer_id_start: first,
            producer_id_len: BLOCK_SIZE,
            ..Default::default()
        };
        ControllerResult {
            records: vec![VersionedRecord::new(record, 0)],
            response,
        }
    }
}
