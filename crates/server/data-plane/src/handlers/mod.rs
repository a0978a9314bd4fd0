//! The handlers of the requests that running producers and consumers send. All other handlers are
//! in `ottla-node`, whose `handlers` module describes the conventions.

pub(crate) mod add_offsets_to_txn;
pub(crate) mod add_partitions_to_txn;
pub mod api_versions;
pub(crate) mod consumer_group_heartbeat;
pub(crate) mod end_txn;
pub mod fetch;
pub(crate) mod heartbeat;
pub(crate) mod list_offsets;
pub(crate) mod metadata;
pub(crate) mod offset_commit;
pub(crate) mod produce;
pub(crate) mod share_acknowledge;
pub(crate) mod share_fetch;
pub(crate) mod txn_offset_commit;
pub(crate) mod write_txn_markers;

use std::sync::Arc;

use bytes::Bytes;
use ottla_server_common::request_context::RequestContext;

use crate::context::Broker;
use crate::dispatch::DispatchOutcome;

/// Defines a plain function for each handler, so that it is compiled in this crate, for speed.
macro_rules! entry_points {
    ($($module:ident($message:ident);)*) => {$(
        pub fn $module<'a>(broker: &'a Arc<Broker>, ctx: &'a RequestContext, body: Bytes) -> DispatchOutcome<'a> {
            crate::respond!(broker, ctx, body, |request: $message| $module::handle(broker, ctx, request).await)
        }
    )*};
}

entry_points! {
    add_offsets_to_txn(AddOffsetsToTxnRequest);
    add_partitions_to_txn(AddPartitionsToTxnRequest);
    consumer_group_heartbeat(ConsumerGroupHeartbeatRequest);
    end_txn(EndTxnRequest);
    fetch(FetchRequest);
    heartbeat(HeartbeatRequest);
    list_offsets(ListOffsetsRequest);
    metadata(MetadataRequest);
    offset_commit(OffsetCommitRequest);
    produce(ProduceRequest);
    share_acknowledge(ShareAcknowledgeRequest);
    share_fetch(ShareFetchRequest);
    txn_offset_commit(TxnOffsetCommitRequest);
    write_txn_markers(WriteTxnMarkersRequest);
}
