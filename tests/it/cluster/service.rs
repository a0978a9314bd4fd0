//! Tests that a broker stays responsive with the controller down, a stalled replica or stale
//! clients. No test measures time: a wrongly blocked request hits the connection's timeout.

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_wire::protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_wire::protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_wire::protocol::messages::*;
use rustix::process::Signal;
use test_support::cluster::Cluster;
use test_support::connection::{Connection, produce_request};
use test_support::programs::tool;
use test_support::records::batch;
use test_support::wait::wait_until;

/// Starts three nodes that never shrink an ISR, and connects to the first.
fn start(properties: &str) -> (Cluster, Connection) {
    let cluster = Cluster::start_with(&format!(
        "broker.session.timeout.ms=600000\nreplica.lag.time.max.ms=600000\n{properties}"
    ));
    let connection = cluster.nodes[0]
        .process
        .as_ref()
        .expect("it runs")
        .connect();
    (cluster, connection)
}

fn metadata(topic: &str, allow_auto_topic_creation: bool) -> MetadataRequest {
    let topics = Some(vec![MetadataRequestTopic {
        name: Some(topic.to_owned()),
        ..Default::default()
    }]);
    MetadataRequest {
        topics,
        allow_auto_topic_creation,
        ..Default::default()
    }
}

/// Creates a one-partition topic on `replicas`, waits until node 1 sees it, and returns its id.
fn create(cluster: &Cluster, connection: &mut Connection, topic: &str, replicas: &str) -> Uuid {
    let servers = cluster.bootstrap();
    let words = [
        "--bootstrap-server",
        &servers,
        "--create",
        "--topic",
        topic,
        "--replica-assignment",
        replicas,
    ];
    tool("kafka-topics", &words);
    wait_until("the topic appears", || {
        connection.call(&metadata(topic, false), 12).topics[0].error_code == 0
    });
    connection.call(&metadata(topic, false), 12).topics[0].topic_id
}

fn init_producer_id(connection: &mut Connection, id: Option<&str>) -> ErrorCode {
    let request = InitProducerIdRequest {
        transactional_id: id.map(str::to_owned),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    ErrorCode::from_code(connection.call(&request, 4).error_code)
}

#[test]
fn partitions_that_another_broker_leads_are_refused_together() {
    let (cluster, mut connection) = start("");
    create(&cluster, &mut connection, "t", "2:1");
    let mut request = produce_request("t", 0, batch(&["value"]), -1);
    request.topic_data = vec![request.topic_data[0].clone(); 5000];
    let response = connection.call(&request, 9);
    let mut partitions = response
        .responses
        .iter()
        .flat_map(|topic| &topic.partition_responses);
    assert!(
        partitions.all(|partition| partition.error_code == ErrorCode::NotLeaderOrFollower.code())
    );
}

#[test]
fn no_request_of_a_producer_or_consumer_waits_for_an_absent_controller() {
    let (mut cluster, mut connection) = start("request.timeout.ms=600000");
    create(&cluster, &mut connection, "t", "1");
    create(&cluster, &mut connection, "__transaction_state", "1");
    wait_until("a producer id is given", || {
        init_producer_id(&mut connection, Some("known")) == ErrorCode::None
    });
    // Restart the broker, so that it has no producer id block.
    assert_eq!(cluster.take(1).terminate(), Some(0));
    cluster.start_nodes(&[1]);
    let mut connection = cluster.nodes[0]
        .process
        .as_ref()
        .expect("it runs")
        .connect();
    wait_until("the broker leads", || {
        let describe = DescribeTransactionsRequest {
            transactional_ids: vec!["known".to_owned()],
            ..Default::default()
        };
        connection.call(&describe, 0).transaction_states[0].error_code == 0
            && connection.produce("t", 0, batch(&["a"]), -1).error_code == 0
    });
    let others = [cluster.take(2), cluster.take(3)];
    others.iter().for_each(|node| node.signal(Signal::STOP));

    assert_eq!(
        connection.call(&metadata("absent", true), 12).topics[0].error_code,
        ErrorCode::UnknownTopicOrPartition.code()
    );
    for (key_type, key) in [(0, "g"), (2, "g:AAAAAAAAAAAAAAAAAAAAAQ:0")] {
        let request = FindCoordinatorRequest {
            key_type,
            coordinator_keys: vec![key.to_owned(); 100],
            ..Default::default()
        };
        assert!(
            connection
                .call(&request, 6)
                .coordinators
                .iter()
                .all(|coordinator| coordinator.error_code
                    == ErrorCode::CoordinatorNotAvailable.code())
        );
    }
    assert_eq!(
        init_producer_id(&mut connection, None),
        ErrorCode::CoordinatorLoadInProgress
    );
    assert_eq!(
        init_producer_id(&mut connection, Some("new")),
        ErrorCode::CoordinatorLoadInProgress
    );
    assert_eq!(
        init_producer_id(&mut connection, Some("known")),
        ErrorCode::None
    );
    assert_eq!(connection.produce("t", 0, batch(&["b"]), -1).error_code, 0);

    others.iter().for_each(|node| node.signal(Signal::CONT));
    wait_until("the topic is created in the background", || {
        connection.call(&metadata("absent", false), 12).topics[0].error_code == 0
    });
    wait_until("producer ids arrive", || {
        init_producer_id(&mut connection, None) == ErrorCode::None
    });
}

/// Sends a write to each coordinator: an offset commit, joins for two group types, a producer epoch
/// bump and a share partition start offset. Returns the error codes.
fn write_everywhere(connection: &mut Connection, topic_id: Uuid, round: i32) -> [i16; 5] {
    let partitions = vec![OffsetCommitRequestPartition {
        committed_offset: round.into(),
        ..Default::default()
    }];
    let topics = vec![OffsetCommitRequestTopic {
        name: "t".to_owned(),
        partitions,
        ..Default::default()
    }];
    let commit = OffsetCommitRequest {
        group_id: "offsets".to_owned(),
        topics,
        ..Default::default()
    };

    // Subscribe to an unused topic, so that no group needs an assignment.
    let member_id = format!("member-{round}");
    let topics = Some(vec!["other".to_owned()]);
    let consume = ConsumerGroupHeartbeatRequest {
        group_id: "consumers".to_owned(),
        member_id: member_id.clone(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: topics.clone(),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };

    let share = ShareGroupHeartbeatRequest {
        group_id: "sharers".to_owned(),
        member_id,
        subscribed_topic_names: topics,
        ..Default::default()
    };

    [
        connection.call(&commit, 8).topics[0].partitions[0].error_code,
        connection.call(&consume, 1).error_code,
        connection.call(&share, 1).error_code,
        init_producer_id(connection, Some(&format!("producer-{round}"))).code(),
        connection
            .call(&initialize_share_state(topic_id, round, 1), 0)
            .results[0]
            .partitions[0]
            .error_code,
    ]
}

fn initialize_share_state(
    topic_id: Uuid,
    round: i32,
    times: usize,
) -> InitializeShareGroupStateRequest {
    use initialize_share_group_state_request::{InitializeStateData, PartitionData};
    let partitions = vec![
        PartitionData {
            state_epoch: round,
            start_offset: round.into(),
            ..Default::default()
        };
        times
    ];
    let topics = vec![InitializeStateData {
        topic_id,
        partitions,
        ..Default::default()
    }];
    InitializeShareGroupStateRequest {
        group_id: "state".to_owned(),
        topics,
        ..Default::default()
    }
}

fn offsets_of(group_id: &str) -> OffsetFetchRequestGroup {
    OffsetFetchRequestGroup {
        group_id: group_id.to_owned(),
        topics: None,
        ..Default::default()
    }
}

fn read_everything(connection: &mut Connection, topic_id: Uuid) -> Vec<String> {
    use describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
    use read_share_group_state_summary_request::{PartitionData, ReadStateSummaryData};

    let groups = || {
        ["offsets", "consumers", "sharers"]
            .map(str::to_owned)
            .to_vec()
    };
    let topics = vec![ReadStateSummaryData {
        topic_id,
        partitions: vec![PartitionData::default()],
        ..Default::default()
    }];
    let shared = DescribeShareGroupOffsetsRequestGroup {
        group_id: "sharers".to_owned(),
        topics: None,
        ..Default::default()
    };

    let transactional_ids = ["producer-1", "producer-2"].map(str::to_owned).to_vec();

    macro_rules! responses {
        ($($version:literal: $request:ident { $($fields:tt)* })*) => {
            vec![$(format!("{:?}", connection.call(&$request { $($fields)* ..Default::default() }, $version))),*]
        };
    }

    responses! {
        5: ListGroupsRequest {}
        5: DescribeGroupsRequest { groups: groups(), }
        1: ConsumerGroupDescribeRequest { group_ids: groups(), }
        1: ShareGroupDescribeRequest { group_ids: groups(), }
        0: StreamsGroupDescribeRequest { group_ids: groups(), }
        8: OffsetFetchRequest { groups: vec![offsets_of("offsets")], }
        8: OffsetFetchRequest { groups: vec![offsets_of("consumers")], require_stable: true, }
        1: DescribeShareGroupOffsetsRequest { groups: vec![shared], }
        1: ReadShareGroupStateSummaryRequest { group_id: "state".to_owned(), topics, }
        1: ListTransactionsRequest {}
        0: DescribeTransactionsRequest { transactional_ids, }
    }
}

#[test]
#[ignore = "slow"]
fn coordinators_serve_committed_state_while_a_replica_is_stalled() {
    let (mut cluster, mut connection) = start(
        "offsets.commit.timeout.ms=3000\nshare.coordinator.write.timeout.ms=3000\nrequest.timeout.ms=5000\n\
         group.consumer.session.timeout.ms=600000\ngroup.consumer.max.session.timeout.ms=600000\n\
         group.share.session.timeout.ms=600000\ngroup.share.max.session.timeout.ms=600000",
    );
    let topic_id = create(&cluster, &mut connection, "t", "1");
    for topic in [
        "__consumer_offsets",
        "__transaction_state",
        "__share_group_state",
    ] {
        create(&cluster, &mut connection, topic, "1:2");
    }
    wait_until("all coordinators write", || {
        write_everywhere(&mut connection, topic_id, 1) == [0; 5]
    });
    let committed = read_everything(&mut connection, topic_id);
    let follower = cluster.take(2);
    follower.signal(Signal::STOP);
    let unavailable = ErrorCode::CoordinatorNotAvailable.code();
    assert_eq!(
        write_everywhere(&mut connection, topic_id, 2),
        [unavailable; 5]
    );
    for (now, before) in read_everything(&mut connection, topic_id)
        .iter()
        .zip(&committed)
    {
        assert_eq!(now, before);
    }

    // The groups in one request must wait concurrently, not one after another.
    let stable = OffsetFetchRequest {
        groups: vec![offsets_of("offsets"); 100],
        require_stable: true,
        ..Default::default()
    };
    assert!(
        connection
            .call(&stable, 8)
            .groups
            .iter()
            .all(|group| group.error_code == ErrorCode::NotCoordinator.code())
    );
    let delete = DeleteGroupsRequest {
        groups_names: (0..100).map(|number| number.to_string()).collect(),
        ..Default::default()
    };
    assert!(
        connection
            .call(&delete, 2)
            .results
            .iter()
            .all(|result| result.error_code == unavailable)
    );
    let initialized = connection.call(&initialize_share_state(topic_id, 2, 100), 0);
    assert!(
        initialized.results[0]
            .partitions
            .iter()
            .all(|partition| partition.error_code == unavailable)
    );

    follower.signal(Signal::CONT);
    wait_until("the later offset is committed", || {
        let fetched = connection.call(&stable, 8).groups.remove(0);
        fetched
            .topics
            .first()
            .is_some_and(|topic| topic.partitions[0].committed_offset == 2)
    });
}
