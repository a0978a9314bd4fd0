//! The table of served APIs. [`ottla_data_plane::dispatch`] looks up each request in it.
//!
//! ApiVersions and the fuzz targets derive from [`SERVED`], and a test compares the table in
//! `docs/reference/compatibility.md` with it. To serve another API, add one line, sorted by name,
//! and a file in `handlers`. An API that brokers and controllers answer differently (Fetch) has two
//! lines.

use std::sync::LazyLock;

use ottla_controller::refusal::Refuse;
pub use ottla_data_plane::dispatch::{DispatchError, ServedApi};
use ottla_data_plane::dispatch::{Handler, ListenerApis, decode};
use ottla_data_plane::respond;
use ottla_security::acl::Resource;
use ottla_server_common::request_context::ListenerKind;
use ottla_wire::protocol::acls::AclOperation;
use ottla_wire::protocol::api_key::Api;

use crate::handlers;

/// Calls a handler if the client has the permission that the table requires:
/// - `Nothing`: every client is served.
/// - `Cluster(operation)`: checked before the handler. `ClusterAction` also exempts from quotas.
/// - `PerItem`: the check depends on the request, so the handler calls `Node::access`.
///   `tests/it/authorization` tries every API without permissions.
macro_rules! authorized {
    (Nothing, $node:ident, $ctx:ident, $request:ident, $handle:expr) => {
        $handle
    };
    (PerItem, $node:ident, $ctx:ident, $request:ident, $handle:expr) => {
        $handle
    };
    (Cluster($operation:ident), $node:ident, $ctx:ident, $request:ident, $handle:expr) => {
        match $node
            .access($ctx)
            .check(AclOperation::$operation, Resource::CLUSTER)
        {
            Ok(()) => {
                if AclOperation::$operation == AclOperation::ClusterAction {
                    $ctx.exempt_from_quotas();
                }
                $handle
            }
            Err(error) => $request.refuse(error),
        }
    };
}

/// Returns the function that serves an API, from this crate unless the table names another.
macro_rules! handler {
    ($module:ident in $owner:ident, $message:ident, PerItem) => {
        $owner::handlers::$module
    };
    ($module:ident, $message:ident, $($permission:tt)+) => {
        |node, ctx, body| respond!(node, ctx, body, |request: $message| {
            authorized!($($permission)+, node, ctx, request, handlers::$module::handle(node, ctx, request).await)
        })
    };
}

/// Each line has the form
/// `Name(Request): min..=max on listeners needs permission => handler module;`.
macro_rules! served_apis {
    ($($name:ident($message:ident): $min:literal..=$max:literal on $listeners:ident
       needs $permission:ident $(($operation:ident))? => $module:ident $(in $owner:ident)?;)*) => {
        /// Every API that this broker serves, sorted by name.
        pub static SERVED: &[ServedApi] = &[$(ServedApi {
            api: Api::$name,
            key: Api::$name.key(),
            min: $min,
            max: $max,
            check: |body, version| decode::<ottla_wire::protocol::messages::$message>(body, version).map(drop),
            handler: Handler::$listeners(handler!($module $(in $owner)?, $message, $permission $(($operation))?)),
        }),*];
    };
}

served_apis! {
    AddOffsetsToTxn(AddOffsetsToTxnRequest): 0..=4 on Broker needs PerItem => add_offsets_to_txn in ottla_data_plane;
    AddPartitionsToTxn(AddPartitionsToTxnRequest): 0..=5 on Broker needs PerItem => add_partitions_to_txn in ottla_data_plane;
    AddRaftVoter(AddRaftVoterRequest): 0..=1 on Both needs Cluster(Alter) => add_raft_voter;
    AllocateProducerIds(AllocateProducerIdsRequest): 0..=0 on Controller needs Cluster(ClusterAction) => allocate_producer_ids;
    AlterClientQuotas(AlterClientQuotasRequest): 0..=1 on Both needs Cluster(AlterConfigs) => alter_client_quotas;
    AlterConfigs(AlterConfigsRequest): 0..=2 on Both needs PerItem => alter_configs;
    AlterPartition(AlterPartitionRequest): 2..=3 on Controller needs Cluster(ClusterAction) => alter_partition;
    AlterPartitionReassignments(AlterPartitionReassignmentsRequest): 0..=1 on Both needs Cluster(Alter) => alter_partition_reassignments;
    AlterReplicaLogDirs(AlterReplicaLogDirsRequest): 1..=2 on Broker needs Cluster(Alter) => alter_replica_log_dirs;
    AlterShareGroupOffsets(AlterShareGroupOffsetsRequest): 0..=0 on Broker needs PerItem => alter_share_group_offsets;
    AlterUserScramCredentials(AlterUserScramCredentialsRequest): 0..=0 on Both needs Cluster(Alter) => alter_user_scram_credentials;
    ApiVersions(ApiVersionsRequest): 0..=5 on Both needs Nothing => api_versions;
    AssignReplicasToDirs(AssignReplicasToDirsRequest): 0..=0 on Controller needs Cluster(ClusterAction) => assign_replicas_to_dirs;
    BeginQuorumEpoch(BeginQuorumEpochRequest): 0..=1 on Controller needs Cluster(ClusterAction) => begin_quorum_epoch;
    BrokerHeartbeat(BrokerHeartbeatRequest): 0..=2 on Controller needs Cluster(ClusterAction) => broker_heartbeat;
    BrokerRegistration(BrokerRegistrationRequest): 0..=4 on Controller needs Cluster(ClusterAction) => broker_registration;
    ConsumerGroupDescribe(ConsumerGroupDescribeRequest): 0..=1 on Broker needs PerItem => consumer_group_describe;
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest): 0..=1 on Broker needs PerItem => consumer_group_heartbeat in ottla_data_plane;
    ControllerRegistration(ControllerRegistrationRequest): 0..=0 on Controller needs Cluster(ClusterAction) => controller_registration;
    CreateAcls(CreateAclsRequest): 1..=3 on Both needs Cluster(Alter) => create_acls;
    CreateDelegationToken(CreateDelegationTokenRequest): 1..=3 on Both needs PerItem => create_delegation_token;
    CreatePartitions(CreatePartitionsRequest): 0..=3 on Both needs PerItem => create_partitions;
    CreateTopics(CreateTopicsRequest): 2..=7 on Both needs PerItem => create_topics;
    DeleteAcls(DeleteAclsRequest): 1..=3 on Both needs Cluster(Alter) => delete_acls;
    DeleteGroups(DeleteGroupsRequest): 0..=3 on Broker needs PerItem => delete_groups;
    DeleteRecords(DeleteRecordsRequest): 0..=2 on Broker needs PerItem => delete_records;
    DeleteShareGroupOffsets(DeleteShareGroupOffsetsRequest): 0..=0 on Broker needs PerItem => delete_share_group_offsets;
    DeleteShareGroupState(DeleteShareGroupStateRequest): 0..=0 on Broker needs Cluster(ClusterAction) => delete_share_group_state;
    DeleteTopics(DeleteTopicsRequest): 1..=6 on Broker needs PerItem => delete_topics;
    DeleteTopics(DeleteTopicsRequest): 1..=6 on Controller needs PerItem => delete_topics_on_controller;
    DescribeAcls(DescribeAclsRequest): 1..=3 on Both needs Cluster(Describe) => describe_acls;
    DescribeClientQuotas(DescribeClientQuotasRequest): 0..=1 on Broker needs Cluster(DescribeConfigs) => describe_client_quotas;
    DescribeCluster(DescribeClusterRequest): 0..=2 on Both needs PerItem => describe_cluster;
    DescribeConfigs(DescribeConfigsRequest): 1..=4 on Both needs PerItem => describe_configs;
    DescribeDelegationToken(DescribeDelegationTokenRequest): 1..=3 on Both needs PerItem => describe_delegation_token;
    DescribeGroups(DescribeGroupsRequest): 0..=6 on Broker needs PerItem => describe_groups;
    DescribeLogDirs(DescribeLogDirsRequest): 1..=5 on Broker needs Cluster(Describe) => describe_log_dirs;
    DescribeProducers(DescribeProducersRequest): 0..=0 on Broker needs PerItem => describe_producers;
    DescribeQuorum(DescribeQuorumRequest): 0..=2 on Both needs Cluster(Describe) => describe_quorum;
    DescribeShareGroupOffsets(DescribeShareGroupOffsetsRequest): 0..=1 on Broker needs PerItem => describe_share_group_offsets;
    DescribeTopicPartitions(DescribeTopicPartitionsRequest): 0..=0 on Broker needs PerItem => describe_topic_partitions;
    DescribeTransactions(DescribeTransactionsRequest): 0..=0 on Broker needs PerItem => describe_transactions;
    DescribeUserScramCredentials(DescribeUserScramCredentialsRequest): 0..=0 on Both needs Cluster(Describe) => describe_user_scram_credentials;
    ElectLeaders(ElectLeadersRequest): 0..=2 on Both needs PerItem => elect_leaders;
    EndQuorumEpoch(EndQuorumEpochRequest): 0..=1 on Controller needs Cluster(ClusterAction) => end_quorum_epoch;
    EndTxn(EndTxnRequest): 0..=5 on Broker needs PerItem => end_txn in ottla_data_plane;
    Envelope(EnvelopeRequest): 0..=0 on Controller needs Cluster(ClusterAction) => envelope;
    ExpireDelegationToken(ExpireDelegationTokenRequest): 1..=2 on Both needs PerItem => expire_delegation_token;
    Fetch(FetchRequest): 4..=18 on Broker needs PerItem => fetch in ottla_data_plane;
    Fetch(FetchRequest): 4..=18 on Controller needs Cluster(ClusterAction) => fetch_metadata_log;
    FetchSnapshot(FetchSnapshotRequest): 0..=1 on Controller needs Cluster(ClusterAction) => fetch_snapshot;
    FindCoordinator(FindCoordinatorRequest): 0..=6 on Broker needs PerItem => find_coordinator;
    GetTelemetrySubscriptions(GetTelemetrySubscriptionsRequest): 0..=0 on Broker needs Nothing => get_telemetry_subscriptions;
    Heartbeat(HeartbeatRequest): 0..=4 on Broker needs PerItem => heartbeat in ottla_data_plane;
    IncrementalAlterConfigs(IncrementalAlterConfigsRequest): 0..=1 on Both needs PerItem => incremental_alter_configs;
    InitProducerId(InitProducerIdRequest): 0..=5 on Broker needs PerItem => init_producer_id;
    InitializeShareGroupState(InitializeShareGroupStateRequest): 0..=0 on Broker needs Cluster(ClusterAction) => initialize_share_group_state;
    JoinGroup(JoinGroupRequest): 0..=9 on Broker needs PerItem => join_group;
    LeaveGroup(LeaveGroupRequest): 0..=5 on Broker needs PerItem => leave_group;
    ListConfigResources(ListConfigResourcesRequest): 0..=1 on Broker needs Cluster(DescribeConfigs) => list_config_resources;
    ListGroups(ListGroupsRequest): 0..=5 on Broker needs PerItem => list_groups;
    ListOffsets(ListOffsetsRequest): 1..=11 on Broker needs PerItem => list_offsets in ottla_data_plane;
    ListPartitionReassignments(ListPartitionReassignmentsRequest): 0..=0 on Both needs Cluster(Describe) => list_partition_reassignments;
    ListTransactions(ListTransactionsRequest): 0..=2 on Broker needs PerItem => list_transactions;
    Metadata(MetadataRequest): 0..=13 on Broker needs PerItem => metadata in ottla_data_plane;
    OffsetCommit(OffsetCommitRequest): 2..=10 on Broker needs PerItem => offset_commit in ottla_data_plane;
    OffsetDelete(OffsetDeleteRequest): 0..=0 on Broker needs PerItem => offset_delete;
    OffsetFetch(OffsetFetchRequest): 1..=10 on Broker needs PerItem => offset_fetch;
    OffsetForLeaderEpoch(OffsetForLeaderEpochRequest): 2..=4 on Broker needs PerItem => offset_for_leader_epoch;
    Produce(ProduceRequest): 3..=13 on Broker needs PerItem => produce in ottla_data_plane;
    PushTelemetry(PushTelemetryRequest): 0..=0 on Broker needs Nothing => push_telemetry;
    ReadShareGroupState(ReadShareGroupStateRequest): 0..=0 on Broker needs Cluster(ClusterAction) => read_share_group_state;
    ReadShareGroupStateSummary(ReadShareGroupStateSummaryRequest): 0..=1 on Broker needs Cluster(ClusterAction) => read_share_group_state_summary;
    RemoveRaftVoter(RemoveRaftVoterRequest): 0..=0 on Both needs Cluster(Alter) => remove_raft_voter;
    RenewDelegationToken(RenewDelegationTokenRequest): 1..=2 on Both needs PerItem => renew_delegation_token;
    SaslAuthenticate(SaslAuthenticateRequest): 0..=2 on Both needs Nothing => sasl_authenticate;
    SaslHandshake(SaslHandshakeRequest): 0..=1 on Both needs Nothing => sasl_handshake;
    ShareAcknowledge(ShareAcknowledgeRequest): 1..=2 on Broker needs PerItem => share_acknowledge in ottla_data_plane;
    ShareFetch(ShareFetchRequest): 1..=2 on Broker needs PerItem => share_fetch in ottla_data_plane;
    ShareGroupDescribe(ShareGroupDescribeRequest): 1..=1 on Broker needs PerItem => share_group_describe;
    ShareGroupHeartbeat(ShareGroupHeartbeatRequest): 1..=1 on Broker needs PerItem => share_group_heartbeat;
    StreamsGroupDescribe(StreamsGroupDescribeRequest): 0..=1 on Broker needs PerItem => streams_group_describe;
    StreamsGroupHeartbeat(StreamsGroupHeartbeatRequest): 0..=1 on Broker needs PerItem => streams_group_heartbeat;
    StreamsGroupTopologyDescriptionUpdate(StreamsGroupTopologyDescriptionUpdateRequest): 0..=0 on Broker needs PerItem => streams_group_topology_description_update;
    SyncGroup(SyncGroupRequest): 0..=5 on Broker needs PerItem => sync_group;
    TxnOffsetCommit(TxnOffsetCommitRequest): 0..=6 on Broker needs PerItem => txn_offset_commit in ottla_data_plane;
    UnregisterBroker(UnregisterBrokerRequest): 0..=0 on Both needs Cluster(Alter) => unregister_broker;
    UnregisterController(UnregisterControllerRequest): 0..=0 on Both needs Cluster(Alter) => unregister_controller;
    UpdateFeatures(UpdateFeaturesRequest): 0..=2 on Both needs Cluster(Alter) => update_features;
    UpdateRaftVoter(UpdateRaftVoterRequest): 0..=0 on Controller needs Cluster(ClusterAction) => update_raft_voter;
    Vote(VoteRequest): 0..=2 on Controller needs Cluster(ClusterAction) => vote;
    WriteShareGroupState(WriteShareGroupStateRequest): 0..=1 on Broker needs Cluster(ClusterAction) => write_share_group_state;
    WriteTxnMarkers(WriteTxnMarkersRequest): 1..=2 on Broker needs PerItem => write_txn_markers in ottla_data_plane;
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
    use super::*;

    #[test]
    fn only_brokers_serve_records() {
        let serves = |kind, key: Api| {
            apis_on(kind)
                .versions
                .iter()
                .any(|api| api.api_key == key.code())
        };
        for key in [Api::Produce, Api::Metadata] {
            assert!(
                serves(ListenerKind::Broker, key) && !serves(ListenerKind::Controller, key),
                "{key:?}"
            );
        }
        for kind in [ListenerKind::Broker, ListenerKind::Controller] {
            assert!(serves(kind, Api::CreateTopics), "{kind:?}");
        }
    }
}
