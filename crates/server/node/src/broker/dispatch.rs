//! Decodes requests and calls their handlers. This file has the one table of served APIs.
//!
//! ApiVersions and the fuzz targets derive from [`SERVED`], and a test compares the table in
//! `docs/reference/compatibility.md` with it. For a client, an API that is not in the table does not exist.
//! To serve another API, add one line, sorted by name, and a file in `handlers`. An API that
//! brokers and controllers answer differently (Fetch) has two lines.
//!
//! Requests that cannot be served are treated as in Kafka. An unsupported version of ApiVersions
//! gets a response in version 0, with UNSUPPORTED_VERSION and the supported versions. Any other
//! unknown key or version closes the connection, and so does a request that cannot be decoded.
//! Source: `RequestContext.parseRequest`, `SocketServer.processCompletedReceives`.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Instant;

use bytes::Bytes;

use super::access::Resource;
use super::context::{Broker, Node, Role};
use super::handlers;
use super::quota::account::Measured;
pub use super::reply::DispatchError;
use ottla_wire::protocol::acls::AclOperation;
use ottla_wire::protocol::api_key::{Api, ApiKey};
use ottla_wire::protocol::codec::{DecodeError, Message, Reader};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::frame;
use ottla_wire::protocol::messages::api_versions_response::ApiVersion;

use super::reply::{IntoReply, Reply};
use super::request_context::{ListenerKind, Peer, RequestContext, Waited};
use crate::controller::refusal::Refuse;

/// A reply, and how long the node must not read from the client after it (KIP-219).
#[derive(Debug)]
pub(crate) struct Handled {
    pub(crate) reply: Reply,
    pub(crate) throttle_ms: u32,
}

impl Handled {
    /// Returns whether the connection serves another request right after this one.
    pub(crate) fn lets_next_begin(&self) -> bool {
        self.throttle_ms == 0 && !matches!(self.reply, Reply::Close(_))
    }
}

type Outcome<'a> = Pin<Box<dyn Future<Output = Result<Reply, DispatchError>> + Send + 'a>>;

/// One line of the table of served APIs.
pub struct ServedApi {
    pub api: Api,
    /// The same as `api.key()`.
    pub key: ApiKey,
    /// The lowest and the highest version that is served.
    pub min: i16,
    pub max: i16,
    /// Decodes a body and drops the result. The fuzz targets use this.
    pub check: fn(Bytes, i16) -> Result<(), DecodeError>,
    handler: Handler,
}

/// Decodes a body and answers it. The variant says which listeners serve the API, as `listeners`
/// does in Kafka's schemas of the requests. It also decides what the handler may use, because a
/// node with only the controller's role has no [`Broker`].
enum Handler {
    Broker(for<'a> fn(&'a Arc<Broker>, &'a RequestContext, Bytes) -> Outcome<'a>),
    Both(for<'a> fn(&'a Node, &'a RequestContext, Bytes) -> Outcome<'a>),
    Controller(for<'a> fn(&'a Node, &'a RequestContext, Bytes) -> Outcome<'a>),
}

/// Calls a handler if the client has the rights that the table asks for:
/// - `Nothing`: every client is served.
/// - `Cluster(operation)`: a client that may not do this on the cluster never reaches the handler.
///   `ClusterAction` is the right of nodes, whose requests no quota holds back.
/// - `PerItem`: the rights or the refusal depend on the request, so the handler asks
///   [`Node::access`]. `tests/it/authorization` tries every API without rights.
macro_rules! authorized {
    (Nothing, $node:ident, $ctx:ident, $request:ident, $handle:expr) => {
        $handle
    };
    (PerItem, $node:ident, $ctx:ident, $request:ident, $handle:expr) => {
        $handle
    };
    (Cluster($operation:ident), $node:ident, $ctx:ident, $request:ident, $handle:expr) => {
        match $node.access($ctx).check(AclOperation::$operation, Resource::CLUSTER) {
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

/// Each line has the form `Name: min..=max on listeners needs rights => handler module;`. The lines
/// are sorted by name.
macro_rules! served_apis {
    ($($name:ident($request:ident): $min:literal..=$max:literal on $listeners:ident
       needs $rights:ident $(($operation:ident))? => $handler:ident;)*) => {
        /// Every API that this broker serves, sorted by name.
        pub static SERVED: &[ServedApi] = &[$(ServedApi {
            api: Api::$name,
            key: Api::$name.key(),
            min: $min,
            max: $max,
            check: |body, version| decode::<ottla_wire::protocol::messages::$request>(body, version).map(drop),
            handler: Handler::$listeners(|context, ctx, body| Box::pin(async move {
                let request = decode::<ottla_wire::protocol::messages::$request>(body, ctx.api_version)
                    .map_err(|source| DispatchError::Malformed { key: ctx.api_key, version: ctx.api_version, source })?;
                let mut answer = authorized!($rights $(($operation))?, context, ctx, request,
                    handlers::$handler::handle(context, ctx, request).await);
                if ctx.account.is_some() {
                    let throttle_ms = context.quotas.settle(ctx, answer.has_response());
                    IntoReply::set_throttle_time_ms(&mut answer, throttle_ms);
                }
                context.metrics.requests.answered(ctx.api, |visit| answer.visit_error_codes(visit));
                if let Some(is_refused) = &ctx.forwarded {
                    answer.visit_error_codes(&mut |code| {
                        is_refused.fetch_or(code == ErrorCode::NotController.code(), Ordering::Relaxed);
                    });
                }
                answer.into_reply(ctx)
            })),
        }),*];
    };
}

served_apis! {
    AddOffsetsToTxn(AddOffsetsToTxnRequest): 0..=4 on Broker needs PerItem => add_offsets_to_txn;
    AddPartitionsToTxn(AddPartitionsToTxnRequest): 0..=5 on Broker needs PerItem => add_partitions_to_txn;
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
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest): 0..=1 on Broker needs PerItem => consumer_group_heartbeat;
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
    DeleteTopics(DeleteTopicsRequest): 1..=6 on Both needs PerItem => delete_topics;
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
    EndTxn(EndTxnRequest): 0..=5 on Broker needs PerItem => end_txn;
    Envelope(EnvelopeRequest): 0..=0 on Controller needs Cluster(ClusterAction) => envelope;
    ExpireDelegationToken(ExpireDelegationTokenRequest): 1..=2 on Both needs PerItem => expire_delegation_token;
    Fetch(FetchRequest): 4..=18 on Broker needs PerItem => fetch;
    Fetch(FetchRequest): 4..=18 on Controller needs Cluster(ClusterAction) => fetch_metadata_log;
    FetchSnapshot(FetchSnapshotRequest): 0..=1 on Controller needs Cluster(ClusterAction) => fetch_snapshot;
    FindCoordinator(FindCoordinatorRequest): 0..=6 on Broker needs PerItem => find_coordinator;
    GetTelemetrySubscriptions(GetTelemetrySubscriptionsRequest): 0..=0 on Broker needs Nothing => get_telemetry_subscriptions;
    Heartbeat(HeartbeatRequest): 0..=4 on Broker needs PerItem => heartbeat;
    IncrementalAlterConfigs(IncrementalAlterConfigsRequest): 0..=1 on Both needs PerItem => incremental_alter_configs;
    InitProducerId(InitProducerIdRequest): 0..=5 on Broker needs PerItem => init_producer_id;
    InitializeShareGroupState(InitializeShareGroupStateRequest): 0..=0 on Broker needs Cluster(ClusterAction) => initialize_share_group_state;
    JoinGroup(JoinGroupRequest): 0..=9 on Broker needs PerItem => join_group;
    LeaveGroup(LeaveGroupRequest): 0..=5 on Broker needs PerItem => leave_group;
    ListConfigResources(ListConfigResourcesRequest): 0..=1 on Broker needs Cluster(DescribeConfigs) => list_config_resources;
    ListGroups(ListGroupsRequest): 0..=5 on Broker needs PerItem => list_groups;
    ListOffsets(ListOffsetsRequest): 1..=11 on Broker needs PerItem => list_offsets;
    ListPartitionReassignments(ListPartitionReassignmentsRequest): 0..=0 on Both needs Cluster(Describe) => list_partition_reassignments;
    ListTransactions(ListTransactionsRequest): 0..=2 on Broker needs PerItem => list_transactions;
    Metadata(MetadataRequest): 0..=13 on Broker needs PerItem => metadata;
    OffsetCommit(OffsetCommitRequest): 2..=10 on Broker needs PerItem => offset_commit;
    OffsetDelete(OffsetDeleteRequest): 0..=0 on Broker needs PerItem => offset_delete;
    OffsetFetch(OffsetFetchRequest): 1..=10 on Broker needs PerItem => offset_fetch;
    OffsetForLeaderEpoch(OffsetForLeaderEpochRequest): 2..=4 on Broker needs PerItem => offset_for_leader_epoch;
    Produce(ProduceRequest): 3..=13 on Broker needs PerItem => produce;
    PushTelemetry(PushTelemetryRequest): 0..=0 on Broker needs Nothing => push_telemetry;
    ReadShareGroupState(ReadShareGroupStateRequest): 0..=0 on Broker needs Cluster(ClusterAction) => read_share_group_state;
    ReadShareGroupStateSummary(ReadShareGroupStateSummaryRequest): 0..=1 on Broker needs Cluster(ClusterAction) => read_share_group_state_summary;
    RemoveRaftVoter(RemoveRaftVoterRequest): 0..=0 on Both needs Cluster(Alter) => remove_raft_voter;
    RenewDelegationToken(RenewDelegationTokenRequest): 1..=2 on Both needs PerItem => renew_delegation_token;
    SaslAuthenticate(SaslAuthenticateRequest): 0..=2 on Both needs Nothing => sasl_authenticate;
    SaslHandshake(SaslHandshakeRequest): 0..=1 on Both needs Nothing => sasl_handshake;
    ShareAcknowledge(ShareAcknowledgeRequest): 1..=2 on Broker needs PerItem => share_acknowledge;
    ShareFetch(ShareFetchRequest): 1..=2 on Broker needs PerItem => share_fetch;
    ShareGroupDescribe(ShareGroupDescribeRequest): 1..=1 on Broker needs PerItem => share_group_describe;
    ShareGroupHeartbeat(ShareGroupHeartbeatRequest): 1..=1 on Broker needs PerItem => share_group_heartbeat;
    StreamsGroupDescribe(StreamsGroupDescribeRequest): 0..=1 on Broker needs PerItem => streams_group_describe;
    StreamsGroupHeartbeat(StreamsGroupHeartbeatRequest): 0..=1 on Broker needs PerItem => streams_group_heartbeat;
    StreamsGroupTopologyDescriptionUpdate(StreamsGroupTopologyDescriptionUpdateRequest): 0..=0 on Broker needs PerItem => streams_group_topology_description_update;
    SyncGroup(SyncGroupRequest): 0..=5 on Broker needs PerItem => sync_group;
    TxnOffsetCommit(TxnOffsetCommitRequest): 0..=6 on Broker needs PerItem => txn_offset_commit;
    UnregisterBroker(UnregisterBrokerRequest): 0..=0 on Both needs Cluster(Alter) => unregister_broker;
    UnregisterController(UnregisterControllerRequest): 0..=0 on Both needs Cluster(Alter) => unregister_controller;
    UpdateFeatures(UpdateFeaturesRequest): 0..=2 on Both needs Cluster(Alter) => update_features;
    UpdateRaftVoter(UpdateRaftVoterRequest): 0..=0 on Controller needs Cluster(ClusterAction) => update_raft_voter;
    Vote(VoteRequest): 0..=2 on Controller needs Cluster(ClusterAction) => vote;
    WriteShareGroupState(WriteShareGroupStateRequest): 0..=1 on Broker needs Cluster(ClusterAction) => write_share_group_state;
    WriteTxnMarkers(WriteTxnMarkersRequest): 1..=2 on Broker needs PerItem => write_txn_markers;
}

impl ServedApi {
    /// Returns whether brokers serve the API to their clients.
    pub fn is_on_brokers(&self) -> bool {
        self.is_on(ListenerKind::Broker)
    }

    /// Returns whether listeners of this kind serve the API.
    fn is_on(&self, kind: ListenerKind) -> bool {
        match self.handler {
            Handler::Broker(_) => kind == ListenerKind::Broker,
            Handler::Controller(_) => kind == ListenerKind::Controller,
            Handler::Both(_) => true,
        }
    }
}

/// Returns the APIs of a listener of this kind with their versions, in the order of their keys.
pub(crate) fn versions_on(kind: ListenerKind) -> &'static [ApiVersion] {
    static BROKER: LazyLock<Vec<ApiVersion>> = LazyLock::new(|| versions(ListenerKind::Broker));
    static CONTROLLER: LazyLock<Vec<ApiVersion>> = LazyLock::new(|| versions(ListenerKind::Controller));
    match kind {
        ListenerKind::Broker => &BROKER,
        ListenerKind::Controller => &CONTROLLER,
    }
}

fn versions(kind: ListenerKind) -> Vec<ApiVersion> {
    let served = SERVED.iter().filter(|api| api.is_on(kind));
    let mut versions: Vec<ApiVersion> = served
        .map(|line| ApiVersion { api_key: line.api.code(), min_version: line.min, max_version: line.max, ..Default::default() })
        .collect();
    versions.sort_unstable_by_key(|api| api.api_key);
    versions
}

/// Decodes a request. Bytes after the message are ignored, as in Kafka, because librdkafka sends a
/// few after a Metadata request for all topics.
fn decode<M: Message>(body: Bytes, version: i16) -> Result<M, DecodeError> {
    M::decode(&mut Reader::new(body), version)
}

/// Answers the request in `frame`, which arrived on a listener of `role`.
pub(crate) async fn handle(role: &Role, peer: &Peer, frame: Bytes) -> Result<Handled, DispatchError> {
    let node = role.node();
    let (ctx, body) = read_header(node, peer, frame)?;
    let unsupported = || DispatchError::UnsupportedVersion { key: ctx.api_key, version: ctx.api_version };
    let api = SERVED.iter().find(|line| line.api == ctx.api && line.is_on(role.listener_kind())).ok_or_else(unsupported)?;
    if !(api.min..=api.max).contains(&ctx.api_version) {
        if ctx.api != Api::ApiVersions {
            return Err(unsupported());
        }
        let ctx = RequestContext { api_version: 0, ..ctx };
        let reply = handlers::api_versions::unsupported_version(&ctx).into_reply(&ctx)?;
        return Ok(Handled { reply, throttle_ms: 0 });
    }
    let started = Instant::now();
    let work = match (&api.handler, role) {
        (Handler::Both(handle) | Handler::Controller(handle), _) => handle(node, &ctx, body),
        (Handler::Broker(handle), Role::Broker(broker)) => handle(broker, &ctx, body),
        (Handler::Broker(_), Role::Controller(_)) => return Err(unsupported()),
    };
    let handled = match &ctx.account {
        None => work.await.map(|reply| Handled { reply, throttle_ms: 0 }),
        Some(account) => {
            Measured::new(work, Arc::clone(account)).await.map(|reply| Handled { reply, throttle_ms: node.quotas.settle(&ctx, true) })
        }
    };
    let kind = (ctx.api, ctx.connection.fetches_as_follower());
    node.metrics.requests.handled(kind, ctx.api_version, ctx.request_bytes, started.elapsed(), ctx.waited.duration());
    handled
}

/// Answers a request of `client` that a broker has forwarded in an Envelope. Returns `None` if this
/// node turns out not to be the active controller.
pub(crate) async fn handle_forwarded(node: &Node, client: &Peer, frame: Bytes) -> Result<Option<Reply>, DispatchError> {
    let (ctx, body) = read_header(node, client, frame)?;
    let is_refused = Arc::<AtomicBool>::default();
    let ctx = RequestContext { forwarded: Some(Arc::clone(&is_refused)), ..ctx };
    let api = SERVED.iter().find(|line| line.api == ctx.api && (line.min..=line.max).contains(&ctx.api_version));
    let reply = match api.map(|api| &api.handler) {
        Some(Handler::Both(handle) | Handler::Controller(handle)) => handle(node, &ctx, body).await?,
        Some(Handler::Broker(_)) | None => {
            return Err(DispatchError::UnsupportedVersion { key: ctx.api_key, version: ctx.api_version });
        }
    };
    Ok(Some(reply).filter(|_| !is_refused.load(Ordering::Relaxed)))
}

/// Returns the request's context and its body.
fn read_header(node: &Node, peer: &Peer, frame: Bytes) -> Result<(RequestContext, Bytes), DispatchError> {
    let request_bytes = frame.len();
    let mut reader = Reader::new(frame);
    let mut ahead = reader.clone();
    let (Ok(key), Ok(api_version)) = (ahead.i16(), ahead.i16()) else { return Err(DispatchError::Short { bytes: request_bytes }) };
    let api = Api::from_code(key).ok_or(DispatchError::UnknownKey { key, version: api_version })?;
    let header = frame::decode_request_header(&mut reader).map_err(DispatchError::MalformedHeader)?;
    let ctx = RequestContext {
        api,
        api_key: api.key(),
        api_version,
        correlation_id: header.correlation_id,
        client_id: header.client_id,
        client_address: peer.address,
        listener_name: Arc::clone(&peer.listener_name),
        listener_kind: peer.listener_kind,
        served_apis: peer.served_apis,
        principal: Arc::clone(&peer.principal),
        security_protocol: peer.security_protocol,
        token_authenticated: peer.token_authenticated,
        connection: Arc::clone(&peer.connection),
        request_bytes,
        account: node.quotas.account(),
        waited: Waited::default(),
        forwarded: None,
    };
    Ok((ctx, reader.into_rest()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_brokers_serve_records() {
        let serves = |kind, key: Api| versions_on(kind).iter().any(|api| api.api_key == key.code());
        for key in [Api::Produce, Api::Metadata] {
            assert!(serves(ListenerKind::Broker, key) && !serves(ListenerKind::Controller, key), "{key:?}");
        }
        for kind in [ListenerKind::Broker, ListenerKind::Controller] {
            assert!(serves(kind, Api::CreateTopics), "{kind:?}");
        }
    }
}
