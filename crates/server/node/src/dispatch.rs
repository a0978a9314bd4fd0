//! The table of served APIs. [`ottla_data_plane::dispatch`] looks up each request in it.
//!
//! The handlers are in two crates. Those of running producers and consumers are in
//! [`ottla_data_plane::handlers`], which is optimized for speed. The others are in this crate,
//! which is optimized for size. The table is here because only this crate sees both.
//!
//! ApiVersions and the fuzz targets derive from [`SERVED`], and a test compares the table in
//! `docs/reference/differences.md` with it. To serve another API, add a row, sorted by name, and
//! a file in `handlers`. An API that brokers and controllers answer differently (Fetch) has two
//! rows.

use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use ottla_controller::refusal::Refuse;
use ottla_data_plane::context::{Node, Role};
use ottla_data_plane::dispatch::Handler::{self, Both, Broker, Controller};
pub use ottla_data_plane::dispatch::{DispatchError, ServedApi};
use ottla_data_plane::dispatch::{Dispatcher, ListenerApis};
use ottla_data_plane::handlers as data_plane;
use ottla_data_plane::respond::{
    HandlerState, ReplyFuture, decode_request, finalize_response, respond,
};
use ottla_security::acl::Resource;
use ottla_server_common::request_context::{ListenerKind, RequestContext};
use ottla_wire::protocol::acls::AclOperation;
use ottla_wire::protocol::codec::{Reader, Request};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::*;

use crate::handlers;

/// Turns an async handler into a function pointer for the table. The first argument is the
/// permission that the client needs:
/// - `Nothing`: every client is served.
/// - `PerItem`: the check depends on the request, so the handler calls `Node::access`.
///   `tests/it/authorization` tries every API without permissions.
/// - `Cluster(operation)`: checked before the handler. `ClusterAction` also exempts from quotas.
///
/// The `serve` functions of the data plane are such pointers already, and check per item.
macro_rules! serve {
    ($(Nothing)? $(PerItem)?, $handle:path) => {
        |state, ctx, body| respond(state, ctx, body, $handle)
    };
    (Cluster($operation:ident), $handle:path) => {
        |state, ctx, body| {
            respond_if_authorized(state, ctx, body, AclOperation::$operation, $handle)
        }
    };
}

/// Every API that this broker serves, sorted by name.
// A row has the request, its versions, the listeners that serve it, and its handler.
#[rustfmt::skip]
pub static SERVED: &[ServedApi] = &[
    api::<AddOffsetsToTxnRequest>(0..=4,
        Broker(data_plane::add_offsets_to_txn::serve)),
    api::<AddPartitionsToTxnRequest>(0..=5,
        Broker(data_plane::add_partitions_to_txn::serve)),
    api::<AddRaftVoterRequest>(0..=1,
        Both(serve!(Cluster(Alter), handlers::add_raft_voter::handle))),
    api::<AllocateProducerIdsRequest>(0..=0,
        Controller(serve!(Cluster(ClusterAction), handlers::allocate_producer_ids::handle))),
    api::<AlterClientQuotasRequest>(0..=1,
        Both(serve!(Cluster(AlterConfigs), handlers::alter_client_quotas::handle))),
    api::<AlterConfigsRequest>(0..=2,
        Both(serve!(PerItem, handlers::alter_configs::handle))),
    api::<AlterPartitionRequest>(2..=3,
        Controller(serve!(Cluster(ClusterAction), handlers::alter_partition::handle))),
    api::<AlterPartitionReassignmentsRequest>(0..=1,
        Both(serve!(Cluster(Alter), handlers::alter_partition_reassignments::handle))),
    api::<AlterReplicaLogDirsRequest>(1..=2,
        Broker(serve!(Cluster(Alter), handlers::alter_replica_log_dirs::handle))),
    api::<AlterShareGroupOffsetsRequest>(0..=0,
        Broker(serve!(PerItem, handlers::alter_share_group_offsets::handle))),
    api::<AlterUserScramCredentialsRequest>(0..=0,
        Both(serve!(Cluster(Alter), handlers::alter_user_scram_credentials::handle))),
    api::<ApiVersionsRequest>(0..=5,
        Both(serve!(Nothing, data_plane::api_versions::handle))),
    api::<AssignReplicasToDirsRequest>(0..=0,
        Controller(serve!(Cluster(ClusterAction), handlers::assign_replicas_to_dirs::handle))),
    api::<BeginQuorumEpochRequest>(0..=1,
        Controller(serve!(Cluster(ClusterAction), handlers::begin_quorum_epoch::handle))),
    api::<BrokerHeartbeatRequest>(0..=2,
        Controller(serve!(Cluster(ClusterAction), handlers::broker_heartbeat::handle))),
    api::<BrokerRegistrationRequest>(0..=4,
        Controller(serve!(Cluster(ClusterAction), handlers::broker_registration::handle))),
    api::<ConsumerGroupDescribeRequest>(0..=1,
        Broker(serve!(PerItem, handlers::consumer_group_describe::handle))),
    api::<ConsumerGroupHeartbeatRequest>(0..=1,
        Broker(data_plane::consumer_group_heartbeat::serve)),
    api::<ControllerRegistrationRequest>(0..=0,
        Controller(serve!(Cluster(ClusterAction), handlers::controller_registration::handle))),
    api::<CreateAclsRequest>(1..=3,
        Both(serve!(Cluster(Alter), handlers::create_acls::handle))),
    api::<CreateDelegationTokenRequest>(1..=3,
        Both(serve!(PerItem, handlers::create_delegation_token::handle))),
    api::<CreatePartitionsRequest>(0..=3,
        Both(serve!(PerItem, handlers::create_partitions::handle))),
    api::<CreateTopicsRequest>(2..=7,
        Both(serve!(PerItem, handlers::create_topics::handle))),
    api::<DeleteAclsRequest>(1..=3,
        Both(serve!(Cluster(Alter), handlers::delete_acls::handle))),
    api::<DeleteGroupsRequest>(0..=3,
        Broker(serve!(PerItem, handlers::delete_groups::handle))),
    api::<DeleteRecordsRequest>(0..=2,
        Broker(serve!(PerItem, handlers::delete_records::handle))),
    api::<DeleteShareGroupOffsetsRequest>(0..=0,
        Broker(serve!(PerItem, handlers::delete_share_group_offsets::handle))),
    api::<DeleteShareGroupStateRequest>(0..=0,
        Broker(serve!(Cluster(ClusterAction), handlers::delete_share_group_state::handle))),
    api::<DeleteTopicsRequest>(1..=6,
        Broker(serve!(PerItem, handlers::delete_topics::handle))),
    api::<DeleteTopicsRequest>(1..=6,
        Controller(serve!(PerItem, handlers::delete_topics_on_controller::handle))),
    api::<DescribeAclsRequest>(1..=3,
        Both(serve!(Cluster(Describe), handlers::describe_acls::handle))),
    api::<DescribeClientQuotasRequest>(0..=1,
        Broker(serve!(Cluster(DescribeConfigs), handlers::describe_client_quotas::handle))),
    api::<DescribeClusterRequest>(0..=2,
        Both(serve!(PerItem, handlers::describe_cluster::handle))),
    api::<DescribeConfigsRequest>(1..=4,
        Both(serve!(PerItem, handlers::describe_configs::handle))),
    api::<DescribeDelegationTokenRequest>(1..=3,
        Both(serve!(PerItem, handlers::describe_delegation_token::handle))),
    api::<DescribeGroupsRequest>(0..=6,
        Broker(serve!(PerItem, handlers::describe_groups::handle))),
    api::<DescribeLogDirsRequest>(1..=5,
        Broker(serve!(Cluster(Describe), handlers::describe_log_dirs::handle))),
    api::<DescribeProducersRequest>(0..=0,
        Broker(serve!(PerItem, handlers::describe_producers::handle))),
    api::<DescribeQuorumRequest>(0..=2,
        Both(serve!(Cluster(Describe), handlers::describe_quorum::handle))),
    api::<DescribeShareGroupOffsetsRequest>(0..=1,
        Broker(serve!(PerItem, handlers::describe_share_group_offsets::handle))),
    api::<DescribeTopicPartitionsRequest>(0..=0,
        Broker(serve!(PerItem, handlers::describe_topic_partitions::handle))),
    api::<DescribeTransactionsRequest>(0..=0,
        Broker(serve!(PerItem, handlers::describe_transactions::handle))),
    api::<DescribeUserScramCredentialsRequest>(0..=0,
        Both(serve!(Cluster(Describe), handlers::describe_user_scram_credentials::handle))),
    api::<ElectLeadersRequest>(0..=2,
        Both(serve!(PerItem, handlers::elect_leaders::handle))),
    api::<EndQuorumEpochRequest>(0..=1,
        Controller(serve!(Cluster(ClusterAction), handlers::end_quorum_epoch::handle))),
    api::<EndTxnRequest>(0..=5,
        Broker(data_plane::end_txn::serve)),
    api::<EnvelopeRequest>(0..=0,
        Controller(serve!(Cluster(ClusterAction), handle_envelope))),
    api::<ExpireDelegationTokenRequest>(1..=2,
        Both(serve!(PerItem, handlers::expire_delegation_token::handle))),
    api::<FetchRequest>(4..=18,
        Broker(data_plane::fetch::serve)),
    api::<FetchRequest>(4..=18,
        Controller(serve!(Cluster(ClusterAction), handlers::fetch_metadata_log::handle))),
    api::<FetchSnapshotRequest>(0..=1,
        Controller(serve!(Cluster(ClusterAction), handlers::fetch_snapshot::handle))),
    api::<FindCoordinatorRequest>(0..=6,
        Broker(serve!(PerItem, handlers::find_coordinator::handle))),
    api::<GetTelemetrySubscriptionsRequest>(0..=0,
        Broker(serve!(Nothing, handlers::get_telemetry_subscriptions::handle))),
    api::<HeartbeatRequest>(0..=4,
        Broker(data_plane::heartbeat::serve)),
    api::<IncrementalAlterConfigsRequest>(0..=1,
        Both(serve!(PerItem, handlers::incremental_alter_configs::handle))),
    api::<InitProducerIdRequest>(0..=5,
        Broker(serve!(PerItem, handlers::init_producer_id::handle))),
    api::<InitializeShareGroupStateRequest>(0..=0,
        Broker(serve!(Cluster(ClusterAction), handlers::initialize_share_group_state::handle))),
    api::<JoinGroupRequest>(0..=9,
        Broker(serve!(PerItem, handlers::join_group::handle))),
    api::<LeaveGroupRequest>(0..=5,
        Broker(serve!(PerItem, handlers::leave_group::handle))),
    api::<ListConfigResourcesRequest>(0..=1,
        Broker(serve!(Cluster(DescribeConfigs), handlers::list_config_resources::handle))),
    api::<ListGroupsRequest>(0..=5,
        Broker(serve!(PerItem, handlers::list_groups::handle))),
    api::<ListOffsetsRequest>(1..=11,
        Broker(data_plane::list_offsets::serve)),
    api::<ListPartitionReassignmentsRequest>(0..=0,
        Both(serve!(Cluster(Describe), handlers::list_partition_reassignments::handle))),
    api::<ListTransactionsRequest>(0..=2,
        Broker(serve!(PerItem, handlers::list_transactions::handle))),
    api::<MetadataRequest>(0..=13,
        Broker(data_plane::metadata::serve)),
    api::<OffsetCommitRequest>(2..=10,
        Broker(data_plane::offset_commit::serve)),
    api::<OffsetDeleteRequest>(0..=0,
        Broker(serve!(PerItem, handlers::offset_delete::handle))),
    api::<OffsetFetchRequest>(1..=10,
        Broker(serve!(PerItem, handlers::offset_fetch::handle))),
    api::<OffsetForLeaderEpochRequest>(2..=4,
        Broker(serve!(PerItem, handlers::offset_for_leader_epoch::handle))),
    api::<ProduceRequest>(3..=13,
        Broker(data_plane::produce::serve)),
    api::<PushTelemetryRequest>(0..=0,
        Broker(serve!(Nothing, handlers::push_telemetry::handle))),
    api::<ReadShareGroupStateRequest>(0..=0,
        Broker(serve!(Cluster(ClusterAction), handlers::read_share_group_state::handle))),
    api::<ReadShareGroupStateSummaryRequest>(0..=1,
        Broker(serve!(Cluster(ClusterAction), handlers::read_share_group_state_summary::handle))),
    api::<RemoveRaftVoterRequest>(0..=0,
        Both(serve!(Cluster(Alter), handlers::remove_raft_voter::handle))),
    api::<RenewDelegationTokenRequest>(1..=2,
        Both(serve!(PerItem, handlers::renew_delegation_token::handle))),
    api::<SaslAuthenticateRequest>(0..=2,
        Both(serve!(Nothing, handlers::sasl_authenticate::handle))),
    api::<SaslHandshakeRequest>(0..=1,
        Both(serve!(Nothing, handlers::sasl_handshake::handle))),
    api::<ShareAcknowledgeRequest>(1..=2,
        Broker(data_plane::share_acknowledge::serve)),
    api::<ShareFetchRequest>(1..=2,
        Broker(data_plane::share_fetch::serve)),
    api::<ShareGroupDescribeRequest>(1..=1,
        Broker(serve!(PerItem, handlers::share_group_describe::handle))),
    api::<ShareGroupHeartbeatRequest>(1..=1,
        Broker(serve!(PerItem, handlers::share_group_heartbeat::handle))),
    api::<StreamsGroupDescribeRequest>(0..=1,
        Broker(serve!(PerItem, handlers::streams_group_describe::handle))),
    api::<StreamsGroupHeartbeatRequest>(0..=1,
        Broker(serve!(PerItem, handlers::streams_group_heartbeat::handle))),
    api::<StreamsGroupTopologyDescriptionUpdateRequest>(0..=0,
        Broker(serve!(PerItem, handlers::streams_group_topology_description_update::handle))),
    api::<SyncGroupRequest>(0..=5,
        Broker(serve!(PerItem, handlers::sync_group::handle))),
    api::<TxnOffsetCommitRequest>(0..=6,
        Broker(data_plane::txn_offset_commit::serve)),
    api::<UnregisterBrokerRequest>(0..=0,
        Both(serve!(Cluster(Alter), handlers::unregister_broker::handle))),
    api::<UnregisterControllerRequest>(0..=0,
        Both(serve!(Cluster(Alter), handlers::unregister_controller::handle))),
    api::<UpdateFeaturesRequest>(0..=2,
        Both(serve!(Cluster(Alter), handlers::update_features::handle))),
    api::<UpdateRaftVoterRequest>(0..=0,
        Controller(serve!(Cluster(ClusterAction), handlers::update_raft_voter::handle))),
    api::<VoteRequest>(0..=2,
        Controller(serve!(Cluster(ClusterAction), handlers::vote::handle))),
    api::<WriteShareGroupStateRequest>(0..=1,
        Broker(serve!(Cluster(ClusterAction), handlers::write_share_group_state::handle))),
    api::<WriteTxnMarkersRequest>(1..=2,
        Broker(data_plane::write_txn_markers::serve)),
];

/// Returns the row for the API whose request is `R`.
const fn api<R: Request>(versions: RangeInclusive<i16>, handler: Handler) -> ServedApi {
    ServedApi {
        api: R::KEY,
        min: *versions.start(),
        max: *versions.end(),
        check: |body, version| R::decode(&mut Reader::new(body), version).map(drop),
        handler,
    }
}

/// Like [`respond`], but refuses the request unless the client may do `operation` on the cluster.
fn respond_if_authorized<'a, S: HandlerState, R: Refuse, F: Future<Output = R::Response> + Send>(
    state: &'a S,
    ctx: &'a RequestContext,
    body: Bytes,
    operation: AclOperation,
    handle: impl FnOnce(&'a S, &'a RequestContext, R) -> F + Send + 'a,
) -> ReplyFuture<'a> {
    Box::pin(async move {
        let request: R = decode_request(ctx, body)?;
        let response = match authorize(state.node(), ctx, operation) {
            Ok(()) => handle(state, ctx, request).await,
            Err(error) => request.refuse(error),
        };
        finalize_response(response, state.node(), ctx)
    })
}

fn authorize(node: &Node, ctx: &RequestContext, operation: AclOperation) -> Result<(), ErrorCode> {
    node.access(ctx).check(operation, Resource::CLUSTER)?;
    if operation == AclOperation::ClusterAction {
        ctx.exempt_from_quotas();
    }
    Ok(())
}

/// An Envelope holds another request, so its handler is the only one that needs the table.
fn handle_envelope(
    node: &Node,
    ctx: &RequestContext,
    request: EnvelopeRequest,
) -> impl Future<Output = EnvelopeResponse> + Send {
    handlers::envelope::handle(node, apis_on(ListenerKind::Controller), ctx, request)
}

/// Returns the dispatcher for a listener of `role`.
pub(crate) fn dispatcher(role: Role) -> Arc<Dispatcher> {
    let apis = apis_on(role.listener_kind());
    Arc::new(Dispatcher { role, apis })
}

pub(crate) fn apis_on(kind: ListenerKind) -> &'static ListenerApis {
    static BROKER: LazyLock<ListenerApis> =
        LazyLock::new(|| ListenerApis::new(SERVED, ListenerKind::Broker));
    static CONTROLLER: LazyLock<ListenerApis> =
        LazyLock::new(|| ListenerApis::new(SERVED, ListenerKind::Controller));

    match kind {
        ListenerKind::Broker => &BROKER,
        ListenerKind::Controller => &CONTROLLER,
    }
}

#[cfg(test)]
mod tests {
    use ottla_wire::protocol::api_key::ApiKey;

    use super::*;

    #[test]
    fn only_brokers_serve_records() {
        let serves = |kind, key: ApiKey| {
            apis_on(kind)
                .versions
                .iter()
                .any(|api| api.api_key == key.code())
        };
        for key in [ApiKey::Produce, ApiKey::Metadata] {
            assert!(
                serves(ListenerKind::Broker, key) && !serves(ListenerKind::Controller, key),
                "{key:?}"
            );
        }
        for kind in [ListenerKind::Broker, ListenerKind::Controller] {
            assert!(serves(kind, ApiKey::CreateTopics), "{kind:?}");
        }
    }
}
