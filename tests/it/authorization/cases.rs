//! A request for each API with its minimal ACLs, in check order (`KafkaApis`, `ControllerApis`).

use std::ops::RangeInclusive;

use ottla_wire::protocol::acls::ResourceType;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::batch::BatchBuilder;
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::records::Records;
use test_support::records::batch_of;

use super::*;

const C: Resource = Resource::CLUSTER;
const T: Resource = Resource {
    resource_type: ResourceType::Topic,
    name: "t",
};
const G: Resource = Resource {
    resource_type: ResourceType::Group,
    name: "g",
};
const X: Resource = Resource {
    resource_type: ResourceType::TransactionalId,
    name: "x",
};

/// Sends the request at the given API version, and returns the response's error codes.
type SendRequest = Box<dyn Fn(&mut Connection, i16) -> Vec<ErrorCode>>;

pub(super) struct Case {
    pub(super) key: ApiKey,
    pub(super) versions: RangeInclusive<i16>,
    pub(super) is_on_brokers: bool,
    pub(super) rights: Vec<Permission>,
    /// The expected denial, if it differs from the resource type's usual error.
    pub(super) denial: Option<ErrorCode>,
    pub(super) call: SendRequest,
}

impl Case {
    fn versions(self, versions: RangeInclusive<i16>) -> Case {
        Case { versions, ..self }
    }

    fn on_controller(self) -> Case {
        Case {
            is_on_brokers: false,
            ..self
        }
    }

    fn denied_with(self, error: ErrorCode) -> Case {
        Case {
            denial: Some(error),
            ..self
        }
    }
}

fn case<R: Request + 'static>(rights: &[Permission], request: R) -> Case {
    let api = ottla_node::dispatch::SERVED
        .iter()
        .find(|api| api.api == R::KEY)
        .expect("served");
    let call =
        Box::new(move |connection: &mut Connection, version| connection.errors(&request, version));
    Case {
        key: R::KEY,
        versions: api.min..=api.max,
        is_on_brokers: api.is_on_brokers(),
        rights: rights.to_vec(),
        denial: None,
        call,
    }
}

/// Returns the test cases for all APIs. `id` is the topic id of `t`.
pub(super) fn all(id: Uuid) -> Vec<Case> {
    [
        no_acl_cases(),
        inter_node_cases(id),
        admin_cases(),
        config_cases(),
        topic_cases(id),
        group_cases(id),
        transaction_cases(id),
    ]
    .into_iter()
    .flatten()
    .collect()
}

pub(super) fn transactional_records(producer_id: i64) -> Option<Records> {
    Some(
        batch_of(
            BatchBuilder::new(Compression::None)
                .producer(producer_id, 0, 0)
                .transactional(true),
            &["x"],
        )
        .into(),
    )
}

/// Requests that need no ACL: lists are filtered, and tokens are restricted to their owners.
#[rustfmt::skip]
fn no_acl_cases() -> Vec<Case> {
    vec![
        case(&[], request!(ApiVersionsRequest {})),
        case(&[], request!(CreateDelegationTokenRequest {})),
        case(&[], request!(DescribeClusterRequest {})),
        case(&[], request!(DescribeDelegationTokenRequest {})),
        case(&[], request!(ExpireDelegationTokenRequest {})),
        case(&[], request!(GetTelemetrySubscriptionsRequest {})),
        case(&[], request!(ListGroupsRequest {})),
        case(&[], request!(ListTransactionsRequest {})),
        case(&[], request!(PushTelemetryRequest {})),
        case(&[], request!(RenewDelegationTokenRequest {})),
        case(&[], request!(SaslAuthenticateRequest {})),
        case(&[], request!(SaslHandshakeRequest {})),
    ]
}

#[rustfmt::skip]
fn inter_node_cases(id: Uuid) -> Vec<Case> {
    vec![
        case(&[(ClusterAction, C)], request!(AllocateProducerIdsRequest {})),
        case(&[(ClusterAction, C)], request!(AlterPartitionRequest {})),
        case(&[(ClusterAction, C)], request!(AssignReplicasToDirsRequest {})),
        case(&[(ClusterAction, C)], request!(BeginQuorumEpochRequest {})),
        case(&[(ClusterAction, C)], request!(BrokerHeartbeatRequest {})),
        case(&[(ClusterAction, C)], request!(BrokerRegistrationRequest {})),
        case(&[(ClusterAction, C)], request!(ControllerRegistrationRequest {})),
        case(&[(ClusterAction, C)], request!(EndQuorumEpochRequest {})),
        case(&[(ClusterAction, C)], request!(EnvelopeRequest {})),
        case(&[(ClusterAction, C)], request!(FetchSnapshotRequest {})),
        case(&[(ClusterAction, C)], request!(UpdateRaftVoterRequest {})),
        case(&[(ClusterAction, C)], request!(VoteRequest {})),
        case(&[(ClusterAction, C)], request!(FetchRequest { topics[{ partitions[{}] }] })).on_controller(),
        case(&[(ClusterAction, C)], request!(FetchRequest {
            replica_id = 2, topics[{ topic: "t", topic_id = id, partitions[{}] }]
        })).versions(4..=14).denied_with(TOPIC_DENIED),
        case(&[(ClusterAction, C)], request!(FetchRequest {
            replica_state = request!(fetch_request::ReplicaState { replica_id = 2 }), topics[{ topic_id = id, partitions[{}] }]
        })).versions(15..=18).denied_with(TOPIC_DENIED),
        case(&[(ClusterAction, C)], request!(OffsetForLeaderEpochRequest { topics[{ topic: "t", partitions[{}] }] })).denied_with(TOPIC_DENIED),
        case(&[(ClusterAction, C)], request!(AddPartitionsToTxnRequest {})).versions(4..=5),
        case(&[(ClusterAction, C)], request!(FindCoordinatorRequest {
            key_type = 2, coordinator_keys: &format!("g:{id}:0")
        })).versions(6..=6),
        case(&[(ClusterAction, C)], request!(WriteTxnMarkersRequest {
            markers[{ producer_id = 7, topics[{ name: "t", partition_indexes = vec![0] }] }]
        })),
        case(&[(ClusterAction, C)], request!(InitializeShareGroupStateRequest {
            group_id: "s", topics[{ topic_id = id, partitions[{}] }]
        })),
        case(&[(ClusterAction, C)], request!(ReadShareGroupStateRequest {
            group_id: "s", topics[{ topic_id = id, partitions[{}] }]
        })),
        case(&[(ClusterAction, C)], request!(ReadShareGroupStateSummaryRequest {
            group_id: "s", topics[{ topic_id = id, partitions[{}] }]
        })),
        case(&[(ClusterAction, C)], request!(WriteShareGroupStateRequest {
            group_id: "s", topics[{ topic_id = id, partitions[{}] }]
        })),
        case(&[(ClusterAction, C)], request!(DeleteShareGroupStateRequest {
            group_id: "s", topics[{ topic_id = id, partitions[{}] }]
        })),
    ]
}

#[rustfmt::skip]
fn admin_cases() -> Vec<Case> {
    vec![
        case(&[(Alter, C)], request!(AddRaftVoterRequest {})),
        case(&[(Alter, C)], request!(RemoveRaftVoterRequest {})),
        case(&[(Alter, C)], request!(UnregisterBrokerRequest {})),
        case(&[(Alter, C)], request!(UnregisterControllerRequest {})),
        case(&[(Alter, C)], request!(UpdateFeaturesRequest {})),
        case(&[(Alter, C)], request!(AlterPartitionReassignmentsRequest { topics[{ name: "t", partitions[{}] }] })),
        case(&[(Alter, C)], request!(AlterReplicaLogDirsRequest { dirs[{ topics[{ name: "t", partitions = vec![0] }] }] })),
        case(&[(Alter, C)], request!(AlterUserScramCredentialsRequest { deletions[{ name: "bob", mechanism = 1 }] })),
        case(&[(Alter, C)], request!(CreateAclsRequest { creations = vec![acl((Read, T))] })),
        case(&[(Alter, C)], request!(DeleteAclsRequest { filters[{}] })),
        case(&[(Alter, C)], request!(DescribeClusterRequest { endpoint_type = 2 })).versions(1..=2).on_controller(),
        case(&[(Alter, C)], request!(ElectLeadersRequest { topic_partitions[{ topic: "t", partitions = vec![0] }] })),
        case(&[(Alter, C)], request!(WriteTxnMarkersRequest {
            markers[{ producer_id = 7, topics[{ name: "t", partition_indexes = vec![0] }] }]
        })),
        case(&[(Describe, C)], request!(DescribeAclsRequest {})),
        case(&[(Describe, C)], request!(DescribeQuorumRequest {})),
        case(&[(Describe, C)], request!(DescribeUserScramCredentialsRequest {})),
        case(&[(Describe, C)], request!(ListPartitionReassignmentsRequest {})),
        case(&[(Describe, C)], request!(DescribeLogDirsRequest {})).versions(3..=5),
        // These versions have no field for the error.
        case(&[], request!(DescribeLogDirsRequest {})).versions(1..=2),
        case(&[(AlterConfigs, C)], request!(AlterClientQuotasRequest {
            entries[{ entity[{ entity_type: "user", entity_name: "bob" }], ops[{ key: "producer_byte_rate", value = 1e6 }] }]
        })),
        case(&[(DescribeConfigs, C)], request!(DescribeClientQuotasRequest {})),
        case(&[(DescribeConfigs, C)], request!(ListConfigResourcesRequest {})),
        case(&[(ClusterAction, C)], request!(IncrementalAlterConfigsRequest {
            resources[{ resource_type = 8, resource_name: "1" }]
        })).on_controller(),
    ]
}

fn config_cases() -> Vec<Case> {
    let resources = [
        (2, "t", T),
        (4, "1", C),
        (4, "", C),
        (8, "1", C),
        (16, "metrics", C),
        (32, "g", G),
    ];
    let cases = resources.map(|(code, name, resource)| {
        let describe = [(DescribeConfigs, resource)];
        let alter = [(AlterConfigs, resource)];
        [
            case(&describe, request!(DescribeConfigsRequest { resources[{ resource_type = code, resource_name: name }] })),
            case(&alter, request!(AlterConfigsRequest { resources[{ resource_type = code, resource_name: name }] })),
            case(&alter, request!(IncrementalAlterConfigsRequest { resources[{ resource_type = code, resource_name: name }] })),
        ]
    });
    cases.into_iter().flatten().collect()
}

#[rustfmt::skip]
fn topic_cases(id: Uuid) -> Vec<Case> {
    vec![
        case(&[(Write, T)], request!(ProduceRequest {
            acks = -1, topic_data[{ name: "t", topic_id = id, partition_data[{ records = Some(batch(&["x"]).into()) }] }]
        })),
        case(&[(Read, T)], request!(FetchRequest { topics[{ topic: "t", topic_id = id, partitions[{}] }] })),
        case(&[(Read, T)], request!(FetchRequest { replica_id = -2, topics[{ topic: "t", topic_id = id, partitions[{}] }] })).versions(4..=14),
        case(&[(Describe, T)], request!(ListOffsetsRequest { topics[{ name: "t", partitions[{}] }] })),
        case(&[(Describe, T)], request!(OffsetForLeaderEpochRequest { topics[{ topic: "t", partitions[{}] }] })),
        case(&[(Describe, T)], request!(MetadataRequest { topics[{ name: "t" }] })),
        case(&[(Describe, topic("auto")), (Create, topic("auto"))], request!(MetadataRequest { topics[{ name: "auto" }] })),
        case(&[(Describe, T)], request!(DescribeTopicPartitionsRequest { topics[{ name: "t" }] })),
        case(&[(Read, T)], request!(DescribeProducersRequest { topics[{ name: "t", partition_indexes = vec![0] }] })),
        case(&[(Delete, T)], request!(DeleteRecordsRequest { topics[{ name: "t", partitions[{ offset = -1 }] }] })),
        case(&[(Alter, T)], request!(CreatePartitionsRequest { topics[{ name: "t", count = 2, assignments = None }] })),
        case(&[(Create, topic("new"))], new_topic("new")).versions(2..=4),
        case(&[(Create, T)], new_topic("t")).on_controller(),
        case(&[(Create, C)], new_topic("t")).denied_with(TOPIC_DENIED),
        case(&[(Delete, topic("u"))], request!(DeleteTopicsRequest { topic_names: "u" })).versions(1..=5),
        case(&[(Delete, C)], request!(DeleteTopicsRequest { topics[{ name: "new" }] })).versions(6..=6).denied_with(TOPIC_DENIED),
        case(&[(Delete, C)], request!(DeleteTopicsRequest { topic_names: "w" })).versions(1..=5)
            .on_controller().denied_with(TOPIC_DENIED),
        case(&[(Delete, C)], request!(DeleteTopicsRequest { topics[{ name: "x" }] })).versions(6..=6)
            .on_controller().denied_with(TOPIC_DENIED),
    ]
}

#[rustfmt::skip]
fn group_cases(id: Uuid) -> Vec<Case> {
    vec![
        case(&[(Describe, G)], request!(FindCoordinatorRequest { key: "g" })).versions(0..=3),
        case(&[(Describe, G)], request!(FindCoordinatorRequest { coordinator_keys: "g" })).versions(4..=6),
        case(&[(Read, G)], request!(JoinGroupRequest { group_id: "g" })),
        case(&[(Read, G)], request!(HeartbeatRequest { group_id: "g" })),
        case(&[(Read, G)], request!(LeaveGroupRequest { group_id: "g" })),
        case(&[(Read, G)], request!(SyncGroupRequest { group_id: "g", protocol_type: "consumer", protocol_name: "range" })),
        case(&[(Describe, G)], request!(DescribeGroupsRequest { groups: "g" })),
        case(&[(Describe, G)], request!(ConsumerGroupDescribeRequest { group_ids: "g" })),
        case(&[(Describe, G)], request!(ShareGroupDescribeRequest { group_ids: "g" })),
        case(&[(Describe, G)], request!(StreamsGroupDescribeRequest { group_ids: "g" })),
        case(&[(Read, G), (Read, T)], request!(OffsetCommitRequest {
            group_id: "g", topics[{ name: "t", topic_id = id, partitions[{}] }]
        })),
        case(&[(Describe, G), (Describe, T)], request!(OffsetFetchRequest {
            group_id: "g", topics[{ name: "t", partition_indexes = vec![0] }]
        })).versions(1..=7),
        case(&[(Describe, G), (Describe, T)], request!(OffsetFetchRequest {
            groups[{ group_id: "g", topics[{ name: "t", topic_id = id, partition_indexes = vec![0] }] }]
        })).versions(8..=10),
        case(&[(Delete, G), (Read, T)], request!(OffsetDeleteRequest {
            group_id: "g", topics[{ name: "t", partitions[{}] }]
        })),
        case(&[(Delete, G)], request!(DeleteGroupsRequest { groups_names: "g" })),
        case(&[(Read, G), (Describe, T)], request!(ConsumerGroupHeartbeatRequest {
            group_id: "g", member_id: "m", member_epoch = 1, subscribed_topic_names: "t"
        })),
        case(&[(Read, G), (Describe, T)], request!(ShareGroupHeartbeatRequest {
            group_id: "g", member_id: "m", member_epoch = 1, subscribed_topic_names: "t"
        })),
        case(&[(Read, G), (Describe, T)], request!(StreamsGroupHeartbeatRequest {
            group_id: "g", topology = Some(request!(streams_group_heartbeat_request::Topology { subtopologies[{ source_topics: "t" }] }))
        })),
        case(&[(Read, G)], request!(StreamsGroupTopologyDescriptionUpdateRequest { group_id: "g", member_id: "m" })),
        case(&[(Read, G), (Read, T)], request!(AlterShareGroupOffsetsRequest {
            group_id: "g", topics[{ topic_name: "t", partitions[{}] }]
        })),
        case(&[(Describe, G), (Describe, T)], request!(DescribeShareGroupOffsetsRequest {
            groups[{ group_id: "g", topics[{ topic_name: "t", partitions = vec![0] }] }]
        })),
        case(&[(Read, G)], request!(ShareFetchRequest { group_id: "g", member_id: "m" })),
        // The session of "m" ends some time after its connection, so its response would be a race.
        case(&[(Read, G)], request!(ShareAcknowledgeRequest { group_id: "g", member_id: "other", share_session_epoch = 1 })),
        case(&[(Delete, G), (Read, T)], request!(DeleteShareGroupOffsetsRequest {
            group_id: "g", topics[{ topic_name: "t" }]
        })),
    ]
}

#[rustfmt::skip]
fn transaction_cases(id: Uuid) -> Vec<Case> {
    vec![
        case(&[(Describe, X)], request!(FindCoordinatorRequest { key_type = 1, key: "x" })).versions(1..=3),
        case(&[(IdempotentWrite, C)], request!(InitProducerIdRequest { transactional_id = None })),
        case(&[(Write, T)], request!(InitProducerIdRequest { transactional_id = None })).denied_with(CLUSTER_DENIED),
        case(&[(Write, X)], request!(InitProducerIdRequest { transactional_id: "x", transaction_timeout_ms = 60_000 })),
        case(&[(Write, X), (Write, T)], request!(AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: "x", v3_and_below_topics[{ name: "t", partitions = vec![0] }]
        })).versions(0..=3),
        case(&[(Write, X), (Write, T)], request!(ProduceRequest {
            transactional_id: "x",
            acks = -1, topic_data[{ name: "t", topic_id = id, partition_data[{ records = transactional_records(0) }] }]
        })),
        case(&[(Write, X), (Read, G)], request!(AddOffsetsToTxnRequest { transactional_id: "x", group_id: "g" })),
        case(&[(Write, X), (Read, G), (Read, T)], request!(TxnOffsetCommitRequest {
            transactional_id: "x", group_id: "g", topics[{ name: "t", topic_id = id, partitions[{}] }]
        })),
        case(&[(Write, X)], request!(EndTxnRequest { transactional_id: "x" })),
        case(&[(Describe, X)], request!(DescribeTransactionsRequest { transactional_ids: "x" })),
    ]
}
