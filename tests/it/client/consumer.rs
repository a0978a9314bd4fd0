//! Tests of the consumer with leader changes, broker errors and rebalances.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ottla_client_core::config::{ClientConfig, ClientKind};
use ottla_client_core::consumer::{Consumer, ConsumerError, ConsumerRecord, RebalanceEvent};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::{BatchBuilder, ControlRecord};
use ottla_wire::protocol::codec::{Message, Writer};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::consumer_protocol_assignment::TopicPartition as AssignedTopic;
use ottla_wire::protocol::messages::fetch_response::{
    AbortedTransaction, FetchableTopicResponse, PartitionData,
};
use ottla_wire::protocol::messages::find_coordinator_response::Coordinator;
use ottla_wire::protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use ottla_wire::protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_wire::protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use ottla_wire::protocol::messages::{
    ConsumerProtocolAssignment, FetchRequest, FetchResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, ListOffsetsRequest,
    ListOffsetsResponse, MetadataRequest, OffsetCommitRequest, OffsetCommitResponse,
    OffsetFetchRequest, OffsetFetchResponse, SyncGroupRequest, SyncGroupResponse,
};

use super::fake_broker::{Action, FakeBroker, FakeBrokerBuilder, Gate, metadata, metadata_for};

pub(super) const LONG_TIMEOUT: Duration = Duration::from_secs(60);

/// Builds a batch with one record per value.
pub(super) fn batch(base_offset: i64, values: &[&'static str]) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None)
        .base_offset(base_offset)
        .partition_leader_epoch(0);
    for value in values {
        builder
            .append(1, None, Some(value.as_bytes()), &[])
            .expect("fits");
    }
    builder.finish().expect("a batch")
}

fn transactional(base_offset: i64, producer_id: i64, values: &[&'static str]) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None)
        .base_offset(base_offset)
        .producer(producer_id, 0, 0)
        .transactional(true);
    for value in values {
        builder
            .append(1, None, Some(value.as_bytes()), &[])
            .expect("fits");
    }
    builder.finish().expect("a batch")
}

fn marker(offset: i64, producer_id: i64, committed: bool) -> Bytes {
    let builder = BatchBuilder::new(Compression::None)
        .base_offset(offset)
        .producer(producer_id, 0, -1);
    let mut builder = builder.transactional(true).control(true);
    builder
        .append_control(1, &ControlRecord::end_transaction(committed, 0))
        .expect("fits");
    builder.finish().expect("a batch")
}

pub(super) fn fetch_response(
    request: &FetchRequest,
    data: impl Fn(i64) -> PartitionData,
) -> Action<FetchResponse> {
    let responses = request.topics.iter().map(|topic| FetchableTopicResponse {
        topic: topic.topic.clone(),
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|partition| PartitionData {
                partition_index: partition.partition,
                ..data(partition.fetch_offset)
            })
            .collect(),
        ..Default::default()
    });
    Action::Answer(FetchResponse {
        responses: responses.collect(),
        ..Default::default()
    })
}

/// Builds a fetch response from a log of (base offset, next offset, batch).
pub(super) fn from_log(log: &[(i64, i64, Bytes)], offset: i64) -> PartitionData {
    let end = log.last().map_or(0, |(_, end, _)| *end);
    let found = log.iter().find(|(_, end, _)| *end > offset);
    let records = found.map(|(_, _, bytes)| bytes.clone()).unwrap_or_default();
    PartitionData {
        high_watermark: end,
        last_stable_offset: end,
        records: Some(records.into()),
        ..Default::default()
    }
}

/// Builds a ListOffsets response. `offset` maps a timestamp to its offset.
pub(super) fn list_offsets_response(
    request: &ListOffsetsRequest,
    offset: impl Fn(i64) -> i64,
) -> Action<ListOffsetsResponse> {
    let topics = request.topics.iter().map(|topic| ListOffsetsTopicResponse {
        name: topic.name.clone(),
        partitions: topic
            .partitions
            .iter()
            .map(|partition| ListOffsetsPartitionResponse {
                partition_index: partition.partition_index,
                offset: offset(partition.timestamp),
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    });
    Action::Answer(ListOffsetsResponse {
        topics: topics.collect(),
        ..Default::default()
    })
}

fn config(broker: &FakeBroker, properties: &[(&str, &str)]) -> ClientConfig {
    let builder =
        ClientConfig::builder(ClientKind::Consumer).flag("bootstrap.servers", broker.servers());
    let builder = builder
        .property("retry.backoff.ms", "1")
        .property("retry.backoff.max.ms", "2");
    properties
        .iter()
        .fold(builder, |builder, (key, value)| {
            builder.property(*key, *value)
        })
        .build()
        .expect("valid")
}

pub(super) async fn consumer(broker: &FakeBroker, properties: &[(&str, &str)]) -> Consumer {
    Consumer::new(&config(broker, properties))
        .await
        .expect("connects")
}

fn values(records: &[ConsumerRecord]) -> Vec<(i64, String)> {
    let text = |record: &ConsumerRecord| {
        String::from_utf8(record.value.clone().expect("a value").to_vec()).expect("text")
    };
    records
        .iter()
        .map(|record| (record.offset, text(record)))
        .collect()
}

pub(super) async fn read(consumer: &Consumer, count: usize) -> Vec<(i64, String)> {
    let mut all = Vec::new();
    while all.len() < count {
        all.extend(values(&consumer.poll(LONG_TIMEOUT).await.expect("records")));
    }
    all
}

/// A broker that leads partition 0 of `t` with a log of two batches.
pub(super) async fn broker_with_log() -> FakeBrokerBuilder {
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let log = [
        (0, 3, batch(0, &["a", "b", "c"])),
        (3, 5, batch(3, &["d", "e"])),
    ];
    let bound = bound.on::<MetadataRequest>(move |request, _| {
        metadata_for(&request, metadata(&[(1, port)], &[("t", &[1])], 0))
    });
    let bound = bound.on::<ListOffsetsRequest>(|request, _| {
        list_offsets_response(&request, |timestamp| if timestamp == -2 { 0 } else { 5 })
    });

    bound.on::<FetchRequest>(
        move |request, _| match request.topics[0].partitions[0].fetch_offset {
            // No new records: simulate a long poll.
            5 => Action::Silence,
            offset if !(0..=5).contains(&offset) => fetch_response(&request, |_| PartitionData {
                error_code: ErrorCode::OffsetOutOfRange.code(),
                ..Default::default()
            }),
            _ => fetch_response(&request, |offset| from_log(&log, offset)),
        },
    )
}

pub(super) fn partition() -> TopicPartition {
    TopicPartition::new("t", 0)
}

#[tokio::test]
async fn records_arrive_in_order_and_advance_the_position() {
    let broker = broker_with_log().await.start();
    let consumer = consumer(
        &broker,
        &[("auto.offset.reset", "earliest"), ("max.poll.records", "2")],
    )
    .await;
    consumer.assign([partition()]);
    assert_eq!(
        values(&consumer.poll(LONG_TIMEOUT).await.expect("records")),
        [(0, "a".to_owned()), (1, "b".to_owned())]
    );
    assert_eq!(consumer.position(&partition()).await, Ok(2));
    assert_eq!(
        read(&consumer, 3).await,
        [
            (2, "c".to_owned()),
            (3, "d".to_owned()),
            (4, "e".to_owned())
        ]
    );
}

#[tokio::test]
async fn a_batch_that_starts_before_the_position_is_trimmed() {
    let broker = broker_with_log().await.start();
    let consumer = consumer(&broker, &[]).await;
    consumer.assign([partition()]);
    consumer.seek(&partition(), 1).expect("assigned");
    assert_eq!(
        values(&consumer.poll(LONG_TIMEOUT).await.expect("records"))[0],
        (1, "b".to_owned())
    );
}

#[tokio::test]
async fn a_position_out_of_range_is_reset_as_the_policy_says() {
    let broker = broker_with_log().await.start();
    let earliest = consumer(&broker, &[("auto.offset.reset", "earliest")]).await;
    earliest.assign([partition()]);
    earliest.seek(&partition(), 99).expect("assigned");
    assert_eq!(read(&earliest, 5).await[0].0, 0);

    let none = consumer(&broker, &[("auto.offset.reset", "none")]).await;
    none.assign([partition()]);
    assert_eq!(
        none.poll(LONG_TIMEOUT).await,
        Err(ConsumerError::NoOffsetForPartition(vec![partition()]))
    );
    none.seek(&partition(), 99).expect("assigned");
    assert_eq!(
        none.poll(LONG_TIMEOUT).await,
        Err(ConsumerError::OffsetOutOfRange {
            partition: partition(),
            offset: 99
        })
    );
}

#[tokio::test]
async fn a_seek_clears_a_pending_no_offset_error() {
    let broker = broker_with_log().await.start();
    let consumer = consumer(&broker, &[("auto.offset.reset", "none")]).await;
    consumer.assign([partition()]);
    // Give the consumer's background task time to process the partition.
    tokio::time::sleep(Duration::from_millis(50)).await;
    consumer.seek(&partition(), 1).expect("assigned");
    assert_eq!(
        values(&consumer.poll(LONG_TIMEOUT).await.expect("records"))[0],
        (1, "b".to_owned())
    );
}

#[tokio::test]
async fn a_fetch_goes_to_the_new_leader() {
    let first = FakeBrokerBuilder::new().await;
    let second = FakeBrokerBuilder::new().await;
    let brokers = [(1, first.port()), (2, second.port())];
    let mut asked = 0;
    let first = first.on::<MetadataRequest>(move |request, _| {
        let about_t = request
            .topics
            .as_ref()
            .is_some_and(|topics| !topics.is_empty());
        asked += usize::from(about_t);
        let (leader, epoch) = if asked <= 1 { (1, 0) } else { (2, 1) };
        metadata_for(&request, metadata(&brokers, &[("t", &[leader])], epoch))
    });

    let first = first.on::<FetchRequest>(|request, _| {
        fetch_response(&request, |_| PartitionData {
            error_code: ErrorCode::NotLeaderOrFollower.code(),
            ..Default::default()
        })
    });
    let log = [(0, 1, batch(0, &["a"]))];
    let second = second.on::<MetadataRequest>(move |request, _| {
        metadata_for(&request, metadata(&brokers, &[("t", &[2])], 1))
    });
    let second = second.on::<FetchRequest>(move |request, _| {
        match request.topics[0].partitions[0].fetch_offset {
            0 => fetch_response(&request, |offset| from_log(&log, offset)),
            _ => Action::Silence,
        }
    });

    let first = first.start();
    let _second = second.start();
    let consumer = consumer(&first, &[]).await;
    consumer.assign([partition()]);
    consumer.seek(&partition(), 0).expect("assigned");
    assert_eq!(read(&consumer, 1).await, [(0, "a".to_owned())]);
}

#[tokio::test]
async fn aborted_transactions_and_markers_are_left_out_of_what_is_read_committed() {
    let parts = [
        transactional(0, 7, &["x"]),
        transactional(1, 8, &["a"]),
        marker(2, 7, false),
        transactional(3, 7, &["b"]),
        marker(4, 8, true),
        marker(5, 7, true),
        batch(6, &["c"]),
    ];

    let all: Bytes = parts.concat().into();
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let bound = bound.on::<MetadataRequest>(move |request, _| {
        metadata_for(&request, metadata(&[(1, port)], &[("t", &[1])], 0))
    });

    let bound = bound.on::<FetchRequest>(move |request, _| {
        if request.topics[0].partitions[0].fetch_offset > 0 {
            return Action::Silence;
        }

        let aborted = (request.isolation_level == 1).then(|| {
            vec![AbortedTransaction {
                producer_id: 7,
                first_offset: 0,
                ..Default::default()
            }]
        });

        fetch_response(&request, |_| PartitionData {
            high_watermark: 7,
            last_stable_offset: 7,
            aborted_transactions: aborted.clone(),
            records: Some(all.clone().into()),
            ..Default::default()
        })
    });

    let broker = bound.start();
    for (level, expected) in [("read_committed", "abc"), ("read_uncommitted", "xabc")] {
        let consumer = consumer(&broker, &[("isolation.level", level)]).await;
        consumer.assign([partition()]);
        consumer.seek(&partition(), 0).expect("assigned");
        let text: String = read(&consumer, expected.len())
            .await
            .into_iter()
            .map(|(_, value)| value)
            .collect();
        assert_eq!(text, expected);
    }
}

pub(super) fn assignment(partitions: &[i32]) -> Bytes {
    let mut writer = Writer::new();
    writer.i16(0);
    let topic = AssignedTopic {
        topic: "t".to_owned(),
        partitions: partitions.to_vec(),
        ..Default::default()
    };
    ConsumerProtocolAssignment {
        assigned_partitions: vec![topic],
        ..Default::default()
    }
    .encode(&mut writer, 0)
    .expect("encodes");
    writer.into_bytes()
}

async fn broker_with_group(
    assignments: Vec<Vec<i32>>,
    heartbeat: impl FnMut(&HeartbeatRequest) -> ErrorCode + Send + 'static,
) -> FakeBroker {
    coordinator(assignments, heartbeat).await.start()
}

/// Starts a fake coordinator. Each join starts a generation with the next of `assignments`.
pub(super) async fn coordinator(
    assignments: Vec<Vec<i32>>,
    mut heartbeat: impl FnMut(&HeartbeatRequest) -> ErrorCode + Send + 'static,
) -> FakeBrokerBuilder {
    let bound = broker_with_log().await;
    let port = bound.port();
    let bound = bound.on::<MetadataRequest>(move |request, _| {
        metadata_for(&request, metadata(&[(1, port)], &[("t", &[1, 1, 1])], 0))
    });

    let bound = bound.on::<FindCoordinatorRequest>(move |request, _| {
        let coordinator = |key: &String| Coordinator {
            key: key.clone(),
            node_id: 1,
            host: "127.0.0.1".to_owned(),
            port,
            ..Default::default()
        };
        let coordinators = request.coordinator_keys.iter().map(coordinator).collect();
        Action::Answer(FindCoordinatorResponse {
            coordinators,
            ..Default::default()
        })
    });

    let mut generation = 0;
    let bound = bound.on::<JoinGroupRequest>(move |request, _| {
        if request.member_id.is_empty() {
            let error_code = ErrorCode::MemberIdRequired.code();
            return Action::Answer(JoinGroupResponse {
                error_code,
                member_id: "m-1".to_owned(),
                ..Default::default()
            });
        }

        generation += 1;
        Action::Answer(JoinGroupResponse {
            generation_id: generation,
            protocol_type: Some("consumer".to_owned()),
            protocol_name: Some(request.protocols[0].name.clone()),
            leader: "another".to_owned(),
            member_id: request.member_id,
            ..Default::default()
        })
    });

    let bound = bound.on::<SyncGroupRequest>(move |request, _| {
        let index = usize::try_from(request.generation_id - 1).expect("from 1");
        let partitions = assignments
            .get(index)
            .or(assignments.last())
            .expect("an assignment");
        Action::Answer(SyncGroupResponse {
            assignment: assignment(partitions),
            ..Default::default()
        })
    });

    let bound = bound.on::<HeartbeatRequest>(move |request, _| {
        Action::Answer(HeartbeatResponse {
            error_code: heartbeat(&request).code(),
            ..Default::default()
        })
    });
    let bound = bound.on::<LeaveGroupRequest>(|_, _| Action::Answer(LeaveGroupResponse::default()));

    let bound = bound.on::<OffsetFetchRequest>(|request, _| {
        let groups = request.groups.iter().map(|group| OffsetFetchResponseGroup {
            group_id: group.group_id.clone(),
            ..Default::default()
        });
        Action::Answer(OffsetFetchResponse {
            groups: groups.collect(),
            ..Default::default()
        })
    });
    bound.on::<OffsetCommitRequest>(|request, _| commit_response(&request, ErrorCode::None))
}

pub(super) fn commit_response(
    request: &OffsetCommitRequest,
    code: ErrorCode,
) -> Action<OffsetCommitResponse> {
    let partition = |partition_index: i32| OffsetCommitResponsePartition {
        partition_index,
        error_code: code.code(),
        ..Default::default()
    };

    let topics = request
        .topics
        .iter()
        .map(|topic| OffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: topic
                .partitions
                .iter()
                .map(|wanted| partition(wanted.partition_index))
                .collect(),
            ..Default::default()
        });

    Action::Answer(OffsetCommitResponse {
        topics: topics.collect(),
        ..Default::default()
    })
}

pub(super) type Events = Arc<Mutex<Vec<RebalanceEvent>>>;

pub(super) async fn member(broker: &FakeBroker, assignor: &str) -> (Consumer, Events) {
    let properties = [
        ("group.id", "g"),
        ("auto.offset.reset", "earliest"),
        ("heartbeat.interval.ms", "5"),
        ("partition.assignment.strategy", assignor),
    ];
    let consumer = consumer(broker, &properties).await;
    let events = Events::default();
    let heard = Arc::clone(&events);
    consumer.set_rebalance_listener(Box::new(move |event| {
        heard.lock().expect("no panic").push(event.clone())
    }));
    consumer.subscribe(["t"]).expect("a group");
    (consumer, events)
}

pub(super) fn partitions(numbers: &[i32]) -> Vec<TopicPartition> {
    numbers
        .iter()
        .map(|number| TopicPartition::new("t", *number))
        .collect()
}

pub(super) async fn await_events(
    consumer: &Consumer,
    events: &Events,
    count: usize,
) -> Vec<RebalanceEvent> {
    let polling = async {
        while events.lock().expect("no panic").len() < count {
            consumer
                .poll(Duration::from_millis(5))
                .await
                .expect("no error");
        }
    };
    tokio::time::timeout(Duration::from_secs(120), polling)
        .await
        .expect("the events");
    events.lock().expect("no panic").clone()
}

/// Returns REBALANCE_IN_PROGRESS once for each of the first `generations` generations.
pub(super) fn rebalancing_heartbeats(
    generations: i32,
) -> impl FnMut(&HeartbeatRequest) -> ErrorCode + Send + 'static {
    let mut told = 0;
    move |request| {
        if request.generation_id > told && request.generation_id <= generations {
            told = request.generation_id;
            return ErrorCode::RebalanceInProgress;
        }
        ErrorCode::None
    }
}

/// Starts a member whose group rebalances only after its first event, so the event is not lost.
async fn rebalancing_member(
    assignments: Vec<Vec<i32>>,
    assignor: &str,
) -> (FakeBroker, Consumer, Events) {
    let is_due = Arc::new(AtomicBool::new(false));
    let has_heard = Arc::clone(&is_due);
    let mut told = rebalancing_heartbeats(1);
    let heartbeat = move |request: &HeartbeatRequest| {
        if has_heard.load(Ordering::SeqCst) {
            told(request)
        } else {
            ErrorCode::None
        }
    };
    let broker = broker_with_group(assignments, heartbeat).await;
    let (consumer, events) = member(&broker, assignor).await;
    await_events(&consumer, &events, 1).await;
    is_due.store(true, Ordering::SeqCst);
    (broker, consumer, events)
}

#[tokio::test]
async fn an_eager_member_commits_and_revokes_all_before_rejoining() {
    let (broker, consumer, events) =
        rebalancing_member(vec![vec![0, 1], vec![1, 2]], "range").await;
    let expected = [
        RebalanceEvent::Assigned(partitions(&[0, 1])),
        RebalanceEvent::Revoked(partitions(&[0, 1])),
        RebalanceEvent::Assigned(partitions(&[1, 2])),
    ];
    assert_eq!(await_events(&consumer, &events, 3).await, expected);
    assert_eq!(consumer.group_member(), Some(("m-1".to_owned(), 2)));
    let before = consumer.assignment();
    consumer.close(LONG_TIMEOUT).await.expect("commits");
    assert_eq!(before, partitions(&[1, 2]));
    assert_eq!(broker.requests::<LeaveGroupRequest>().len(), 1);
}

#[tokio::test]
async fn a_cooperative_member_revokes_only_moved_partitions_and_rejoins() {
    let (_broker, consumer, events) =
        rebalancing_member(vec![vec![0, 1], vec![1], vec![1, 2]], "cooperative-sticky").await;
    let expected = [
        RebalanceEvent::Assigned(partitions(&[0, 1])),
        RebalanceEvent::Revoked(partitions(&[0])),
        RebalanceEvent::Assigned(Vec::new()),
        RebalanceEvent::Assigned(partitions(&[2])),
    ];
    assert_eq!(await_events(&consumer, &events, 4).await, expected);
    assert_eq!(consumer.assignment(), partitions(&[1, 2]));
}

/// Fails one heartbeat with `error`. Returns the member's first three events and the number of
/// joins without a member id. The error waits for the first event, which it would otherwise cancel.
async fn after_heartbeat_error(error: ErrorCode) -> (Vec<RebalanceEvent>, usize) {
    let is_due = Arc::new(AtomicBool::new(false));
    let takes_turn = Arc::clone(&is_due);
    let broker = broker_with_group(vec![vec![0]], move |_| {
        if takes_turn.swap(false, Ordering::SeqCst) {
            error
        } else {
            ErrorCode::None
        }
    })
    .await;

    let (consumer, events) = member(&broker, "range").await;
    await_events(&consumer, &events, 1).await;
    is_due.store(true, Ordering::SeqCst);

    let heard = await_events(&consumer, &events, 3).await;
    (
        heard,
        broker
            .requests::<JoinGroupRequest>()
            .iter()
            .filter(|(_, request)| request.member_id.is_empty())
            .count(),
    )
}

#[tokio::test]
async fn a_member_that_the_coordinator_forgot_has_lost_its_partitions_and_joins_as_a_new_one() {
    let expected = [
        RebalanceEvent::Assigned(partitions(&[0])),
        RebalanceEvent::Lost(partitions(&[0])),
        RebalanceEvent::Assigned(partitions(&[0])),
    ];
    assert_eq!(
        after_heartbeat_error(ErrorCode::UnknownMemberId).await,
        (expected.to_vec(), 2)
    );
}

#[tokio::test]
async fn a_member_of_an_old_generation_joins_again_under_its_id() {
    let (_, without_id) = after_heartbeat_error(ErrorCode::IllegalGeneration).await;
    assert_eq!(without_id, 1, "the group would wait for the old id");
}

async fn wait_for_assignment(consumer: &Consumer) {
    let polling = async {
        while consumer.assignment().is_empty() {
            consumer
                .poll(Duration::from_millis(5))
                .await
                .expect("no error");
        }
    };
    tokio::time::timeout(LONG_TIMEOUT, polling)
        .await
        .expect("an assignment");
}

#[tokio::test]
async fn heartbeats_go_on_while_a_sync_is_under_way() {
    let gate = Gate::new();
    let closed = gate.clone();
    let bound = coordinator(vec![vec![0]], |_| ErrorCode::None)
        .await
        .on::<SyncGroupRequest>(move |_, _| {
            Action::AnswerAfter(
                closed.clone(),
                SyncGroupResponse {
                    assignment: assignment(&[0]),
                    ..Default::default()
                },
            )
        });

    let broker = bound.start();
    let consumer = consumer(
        &broker,
        &[("group.id", "g"), ("heartbeat.interval.ms", "5")],
    )
    .await;
    consumer.subscribe(["t"]).expect("a group");

    let opening = async {
        broker.wait_for::<HeartbeatRequest>(3).await;
        gate.open();
    };
    tokio::join!(wait_for_assignment(&consumer), opening);
}

#[tokio::test]
async fn heartbeats_go_on_while_the_commit_before_a_rebalance_is_under_way() {
    let gate = Gate::new();
    let closed = gate.clone();
    let has_read = Arc::new(AtomicBool::new(false));
    let may_rebalance = Arc::clone(&has_read);
    let mut told = rebalancing_heartbeats(1);
    let bound = coordinator(vec![vec![0]], move |request| {
        match may_rebalance.load(Ordering::SeqCst) {
            true => told(request),
            false => ErrorCode::None,
        }
    });
    let bound = bound.await.on::<OffsetCommitRequest>(move |request, _| {
        let Action::Answer(answer) = commit_response(&request, ErrorCode::None) else {
            unreachable!("it answers")
        };
        Action::AnswerAfter(closed.clone(), answer)
    });
    let broker = bound.start();
    let (consumer, events) = member(&broker, "range").await;
    read(&consumer, 5).await;

    has_read.store(true, Ordering::SeqCst);
    let opening = async {
        broker.wait_for::<OffsetCommitRequest>(1).await;
        let before = broker.requests::<HeartbeatRequest>().len();
        broker.wait_for::<HeartbeatRequest>(before + 3).await;
        gate.open();
    };
    let (events, ()) = tokio::join!(await_events(&consumer, &events, 3), opening);
    assert_eq!(events[1], RebalanceEvent::Revoked(partitions(&[0])));
}

#[tokio::test]
async fn a_fetch_that_a_broker_fails_to_serve_is_asked_for_again() {
    let mut refused = false;
    let log = [(0, 3, batch(0, &["a", "b", "c"]))];
    let bound =
        broker_with_log()
            .await
            .on::<FetchRequest>(
                move |request, _| match std::mem::replace(&mut refused, true) {
                    false => Action::Answer(FetchResponse {
                        error_code: ErrorCode::UnknownServerError.code(),
                        ..Default::default()
                    }),
                    true => fetch_response(&request, |offset| from_log(&log, offset)),
                },
            );
    let broker = bound.start();
    let consumer = consumer(&broker, &[]).await;
    consumer.assign([partition()]);
    consumer.seek(&partition(), 0).expect("assigned");
    assert_eq!(read(&consumer, 3).await.len(), 3);
}

#[tokio::test]
async fn sync_group_is_retried_after_a_lost_response() {
    let mut lost = false;
    let bound = coordinator(vec![vec![0]], |_| ErrorCode::None).await;
    let bound =
        bound.on::<SyncGroupRequest>(move |_, _| match std::mem::replace(&mut lost, true) {
            false => Action::Silence,
            true => Action::Answer(SyncGroupResponse {
                assignment: assignment(&[0]),
                ..Default::default()
            }),
        });

    let broker = bound.start();
    let consumer = consumer(
        &broker,
        &[
            ("group.id", "g"),
            ("request.timeout.ms", "4000"),
            ("heartbeat.interval.ms", "10000"),
        ],
    )
    .await;
    consumer.subscribe(["t"]).expect("a group");
    wait_for_assignment(&consumer).await;
}

#[tokio::test]
async fn positions_are_committed_when_the_consumer_closes() {
    let broker = broker_with_group(vec![vec![0]], |_| ErrorCode::None).await;
    let (consumer, _events) = member(&broker, "range").await;
    assert_eq!(read(&consumer, 5).await.len(), 5);
    consumer.close(LONG_TIMEOUT).await.expect("commits");
    let commits = broker.requests::<OffsetCommitRequest>();
    let (_, last) = commits.last().expect("a commit");
    assert_eq!(
        (last.member_id.as_str(), last.generation_id_or_member_epoch),
        ("m-1", 1)
    );
    assert_eq!(last.topics[0].partitions[0].committed_offset, 5);
}
