//! Tests with brokers that are cut off from the controller and return stale metadata.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use ottla_client_core::cluster::{AutoCreate, Cluster, Topics};
use ottla_client_core::config::{ClientConfig, ClientKind};
use ottla_client_core::pool::Use;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::fetch_response::PartitionData;
use ottla_wire::protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use ottla_wire::protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use ottla_wire::protocol::messages::{
    FetchRequest, MetadataRequest, OffsetFetchRequest, OffsetFetchResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};

use super::consumer::{
    batch, broker_with_log, consumer, coordinator, fetch_response, from_log, partition, read,
};
use super::fake_broker::{Action, FakeBroker, FakeBrokerBuilder, Gate, metadata, metadata_for};

async fn connect(broker: &FakeBroker) -> Cluster {
    let config =
        ClientConfig::with_servers(ClientKind::Consumer, &broker.servers()).expect("valid");
    Cluster::connect(&config, "test").await.expect("connects")
}

async fn refresh(cluster: &Cluster) {
    cluster
        .refresh(Topics::Named(&["t".to_owned()]), AutoCreate::Never)
        .await
        .expect("answered");
}

#[tokio::test]
async fn every_broker_in_use_is_asked_for_metadata_until_the_cluster_drops_it() {
    let stale = FakeBrokerBuilder::new().await;
    let healthy = FakeBrokerBuilder::new().await;
    let brokers = [(1, stale.port()), (2, healthy.port())];
    let stale = stale
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&brokers, &[("t", &[1])], 0))
        })
        .start();
    let _healthy = healthy
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&brokers[1..], &[("t", &[2])], 1))
        })
        .start();
    let cluster = connect(&stale).await;
    cluster.connection(2, Use::Fetch).await.expect("connects");

    // Repeat, because each request has only a 50% chance of reaching the healthy broker.
    for _ in 0..64 {
        refresh(&cluster).await;
    }

    assert_eq!(cluster.metadata().leader(&partition()), Some((2, 1)));
    let asked = stale.requests::<MetadataRequest>().len();
    for _ in 0..20 {
        refresh(&cluster).await;
    }
    assert_eq!(stale.requests::<MetadataRequest>().len(), asked);
}

#[tokio::test]
async fn connections_follow_a_broker_to_its_new_address() {
    let old = FakeBrokerBuilder::new().await;
    let new = FakeBrokerBuilder::new().await;
    let old_port = old.port();
    let new_port = new.port();
    let has_moved = Arc::new(AtomicBool::new(false));

    let answer = |has_moved: Arc<AtomicBool>| {
        move |request: MetadataRequest, _: i16| {
            let port = if has_moved.load(Ordering::SeqCst) {
                new_port
            } else {
                old_port
            };
            metadata_for(&request, metadata(&[(1, port)], &[("t", &[1])], 0))
        }
    };

    let old = old.on(answer(Arc::clone(&has_moved))).start();
    let new = new.on(answer(Arc::clone(&has_moved))).start();
    let cluster = connect(&old).await;
    let config = ClientConfig::with_servers(ClientKind::Consumer, &old.servers()).expect("valid");
    let apart = cluster.with_own_connections(Use::Fetch, &config, "test");
    let uses = [
        (&cluster, Use::General),
        (&cluster, Use::Coordinator),
        (&cluster, Use::Fetch),
        (&apart, Use::Fetch),
    ];
    let mut held = Vec::new();
    for (handle, use_) in uses {
        held.push(handle.connection(1, use_).await.expect("connects"));
    }

    refresh(&cluster).await;
    assert!(held.iter().all(|connection| !connection.is_closed()));

    has_moved.store(true, Ordering::SeqCst);
    refresh(&cluster).await;
    assert!(held[0].is_closed(), "a producer would go on with it");

    for (handle, use_) in uses {
        assert_eq!(
            i32::from(
                handle
                    .connection(1, use_)
                    .await
                    .expect("connects")
                    .peer()
                    .port()
            ),
            new_port,
            "{use_:?}"
        );
    }

    refresh(&cluster).await;
    assert_eq!(new.requests::<MetadataRequest>().len(), 1);
}

#[tokio::test]
async fn an_error_does_not_make_the_client_believe_older_metadata() {
    let bound = FakeBrokerBuilder::new().await;
    let brokers = [(1, bound.port())];
    let mut asked = 0;
    let bound = bound.on::<MetadataRequest>(move |request, _| {
        asked += 1;
        let (leaders, epoch): (&[i32], i32) = if asked == 2 { (&[1, 1], 5) } else { (&[1], 4) };
        metadata_for(&request, metadata(&brokers, &[("t", leaders)], epoch))
    });
    let broker = bound.start();
    let cluster = connect(&broker).await;
    assert_eq!(cluster.leader(&partition()).await, Ok((1, 5)));
    cluster
        .recover(&ErrorCode::NotLeaderOrFollower.into(), Some("t"), None)
        .await;
    assert_eq!(cluster.leader(&partition()).await, Ok((1, 5)));
    assert_eq!(broker.requests::<MetadataRequest>().len(), 3);
}

/// The group has committed offset 3 in leader epoch 1. The broker reports epoch 0, whose log ends
/// earlier, until five metadata requests after the offset fetch.
async fn broker_with_stale_epoch() -> FakeBroker {
    let bound = coordinator(vec![vec![0]], |_| ErrorCode::None).await;
    let port = bound.port();

    let since_told = Arc::new(AtomicUsize::new(0));
    let told = Arc::clone(&since_told);
    let bound = bound.on::<OffsetFetchRequest>(move |_, _| {
        told.fetch_max(1, Ordering::SeqCst);
        let partitions = vec![OffsetFetchResponsePartitions {
            committed_offset: 3,
            committed_leader_epoch: 1,
            ..Default::default()
        }];
        let topics = vec![OffsetFetchResponseTopics {
            name: "t".to_owned(),
            partitions,
            ..Default::default()
        }];
        let groups = vec![OffsetFetchResponseGroup {
            group_id: "g".to_owned(),
            topics,
            ..Default::default()
        }];
        Action::Answer(OffsetFetchResponse {
            groups,
            ..Default::default()
        })
    });

    let bound = bound.on::<MetadataRequest>(move |request, _| {
        let asked = since_told.load(Ordering::SeqCst);
        since_told.store(asked + usize::from(asked > 0), Ordering::SeqCst);
        metadata_for(
            &request,
            metadata(&[(1, port)], &[("t", &[1])], i32::from(asked > 5)),
        )
    });

    let bound = bound.on::<OffsetForLeaderEpochRequest>(|request, _| {
        let (leader_epoch, end_offset) =
            if request.topics[0].partitions[0].current_leader_epoch == 0 {
                (-1, -1)
            } else {
                (1, 5)
            };
        let partitions = vec![EpochEndOffset {
            leader_epoch,
            end_offset,
            ..Default::default()
        }];
        let topics = vec![OffsetForLeaderTopicResult {
            topic: "t".to_owned(),
            partitions,
            ..Default::default()
        }];
        Action::Answer(OffsetForLeaderEpochResponse {
            topics,
            ..Default::default()
        })
    });

    let log = [
        (0, 2, batch(0, &["a", "b"])),
        (2, 5, batch(2, &["c", "d", "e"])),
    ];
    let bound = bound.on::<FetchRequest>(move |request, _| {
        let asked = &request.topics[0].partitions[0];
        match (asked.current_leader_epoch, asked.fetch_offset) {
            (0, 3..) => fetch_response(&request, |_| PartitionData {
                error_code: ErrorCode::OffsetOutOfRange.code(),
                ..Default::default()
            }),
            (0, 2) | (_, 5) => Action::Silence,
            _ => fetch_response(&request, |offset| from_log(&log, offset)),
        }
    });
    bound.start()
}

#[tokio::test]
async fn a_committed_offset_waits_for_metadata_that_is_as_new_as_its_epoch() {
    for policy in ["earliest", "none"] {
        let broker = broker_with_stale_epoch().await;
        let consumer = consumer(&broker, &[("group.id", "g"), ("auto.offset.reset", policy)]).await;
        consumer.subscribe(["t"]).expect("a group");
        assert_eq!(read(&consumer, 1).await[0].0, 3, "{policy}");
    }
}

#[tokio::test]
async fn a_seek_without_an_epoch_waits_for_the_epoch_of_an_offset_that_the_caller_has_read() {
    let broker = broker_with_stale_epoch().await;
    let consumer = consumer(
        &broker,
        &[("group.id", "g"), ("auto.offset.reset", "earliest")],
    )
    .await;
    let committed = consumer.committed(&[partition()]).await.expect("answered");
    consumer.assign([partition()]);
    consumer
        .seek(&partition(), committed[&partition()].offset)
        .expect("assigned");
    assert_eq!(read(&consumer, 1).await[0].0, 3);
}

#[tokio::test]
async fn another_id_of_the_topic_resets_nothing_while_the_leader_serves_the_known_one() {
    let present = Uuid::from_u128(8);
    let former = Uuid::from_u128(7);
    let bound = broker_with_log().await;
    let port = bound.port();
    let stale_answers = Arc::new(AtomicUsize::new(0));
    let is_stale = Arc::new(AtomicBool::new(false));
    let counted = Arc::clone(&stale_answers);
    let stale = Arc::clone(&is_stale);
    let bound = bound.on::<MetadataRequest>(move |request, _| {
        let mut all = metadata(&[(1, port)], &[("t", &[1])], 0);
        let is_stale = stale.load(Ordering::SeqCst) && counted.fetch_add(1, Ordering::SeqCst) < 3;
        all.topics[0].topic_id = if is_stale { former } else { present };
        metadata_for(&request, all)
    });
    let log = [
        (0, 3, batch(0, &["a", "b", "c"])),
        (3, 5, batch(3, &["d", "e"])),
    ];

    let bound = bound.on::<FetchRequest>(move |request, _| {
        let end = if stale_answers.load(Ordering::SeqCst) > 3 {
            2
        } else {
            1
        };
        fetch_response(&request, |offset| from_log(&log[..end], offset))
    });

    let broker = bound.start();
    let consumer = consumer(
        &broker,
        &[
            ("auto.offset.reset", "earliest"),
            ("metadata.max.age.ms", "20"),
        ],
    )
    .await;
    consumer.assign([partition()]);
    read(&consumer, 3).await;
    is_stale.store(true, Ordering::SeqCst);
    assert_eq!(read(&consumer, 1).await[0].0, 3);
}

#[tokio::test]
async fn the_late_answer_of_a_former_leader_resets_nothing() {
    let old = broker_with_log().await;
    let new = broker_with_log().await;
    let brokers = [(1, old.port()), (2, new.port())];
    let moved = Arc::new(AtomicBool::new(false));
    let script = |bound: FakeBrokerBuilder| {
        let moved = Arc::clone(&moved);
        bound.on::<MetadataRequest>(move |request, _| {
            let epoch = i32::from(moved.load(Ordering::SeqCst));
            metadata_for(&request, metadata(&brokers, &[("t", &[1 + epoch])], epoch))
        })
    };

    let after = |gate: &Gate, data: PartitionData| {
        let gate = gate.clone();
        move |request: FetchRequest, _| match fetch_response(&request, |_| data.clone()) {
            Action::Answer(response) => Action::AnswerAfter(gate.clone(), response),
            other => other,
        }
    };

    let late = Gate::new();
    let later = Gate::new();
    let out_of_range = PartitionData {
        error_code: ErrorCode::OffsetOutOfRange.code(),
        ..Default::default()
    };
    let old = script(old)
        .on::<FetchRequest>(after(&late, out_of_range))
        .start();
    let new = script(new)
        .on::<FetchRequest>(after(
            &later,
            from_log(&[(0, 4, batch(0, &["a", "b", "c", "d"]))], 0),
        ))
        .start();

    let consumer = consumer(
        &old,
        &[
            ("auto.offset.reset", "earliest"),
            ("metadata.max.age.ms", "20"),
        ],
    )
    .await;
    consumer.assign([partition()]);
    consumer.seek(&partition(), 3).expect("assigned");
    old.wait_for::<FetchRequest>(1).await;
    moved.store(true, Ordering::SeqCst);
    new.wait_for::<FetchRequest>(1).await;
    late.open();

    // Let the former leader's response arrive first.
    tokio::time::sleep(Duration::from_millis(200)).await;
    later.open();
    assert_eq!(read(&consumer, 1).await[0].0, 3);
}

#[tokio::test]
async fn a_late_response_from_an_abandoned_follower_resets_no_offset() {
    let leader = broker_with_log().await;
    let follower = broker_with_log().await;
    let brokers = [(1, leader.port()), (2, follower.port())];
    let alive = Arc::new(AtomicUsize::new(2));
    let script = |bound: FakeBrokerBuilder| {
        let alive = Arc::clone(&alive);
        bound.on::<MetadataRequest>(move |request, _| {
            metadata_for(
                &request,
                metadata(&brokers[..alive.load(Ordering::SeqCst)], &[("t", &[1])], 0),
            )
        })
    };

    let after = |gate: &Gate, action| match action {
        Action::Answer(response) => Action::AnswerAfter(gate.clone(), response),
        other => other,
    };
    let late = Gate::new();
    let later = Gate::new();
    let gate = later.clone();
    let is_alive = Arc::clone(&alive);
    let log = [(0, 4, batch(0, &["a", "b", "c", "d"]))];

    let leader = script(leader).on::<FetchRequest>(move |request, _| {
        match is_alive.load(Ordering::SeqCst) {
            2 => fetch_response(&request, |_| PartitionData {
                high_watermark: 4,
                preferred_read_replica: 2,
                ..Default::default()
            }),
            _ => after(
                &gate,
                fetch_response(&request, |offset| from_log(&log, offset)),
            ),
        }
    });

    let gate = late.clone();
    let follower = script(follower).on::<FetchRequest>(move |request, _| {
        after(
            &gate,
            fetch_response(&request, |_| PartitionData {
                error_code: ErrorCode::OffsetOutOfRange.code(),
                ..Default::default()
            }),
        )
    });

    let leader = leader.start();
    let follower = follower.start();
    let consumer = consumer(
        &leader,
        &[("client.rack", "b"), ("auto.offset.reset", "earliest")],
    )
    .await;
    consumer.assign([partition()]);
    consumer.seek(&partition(), 3).expect("assigned");
    follower.wait_for::<FetchRequest>(1).await;
    alive.store(1, Ordering::SeqCst);
    refresh(consumer.cluster()).await;
    assert!(
        consumer
            .poll(Duration::ZERO)
            .await
            .expect("no error")
            .is_empty()
    );

    leader.wait_for::<FetchRequest>(2).await;
    late.open();

    // Let the follower's response arrive first.
    tokio::time::sleep(Duration::from_millis(200)).await;
    later.open();
    assert_eq!(read(&consumer, 1).await[0].0, 3);
}

#[tokio::test]
async fn a_deleted_topics_offset_is_not_used_after_recreation() {
    let successor = Uuid::from_u128(8);
    let bound = coordinator(Vec::new(), |_| ErrorCode::None).await;
    let port = bound.port();
    let bound = bound.on::<MetadataRequest>(move |request, _| {
        let mut all = metadata(&[(1, port)], &[("t", &[1])], 0);
        all.topics[0].topic_id = successor;
        metadata_for(&request, all)
    });

    let bound = bound.on::<OffsetFetchRequest>(move |request, _| {
        let asked = request.groups[0].topics.clone().expect("topics").remove(0);
        let committed_offset = if asked.topic_id == successor { 2 } else { 500 };
        let partitions = vec![OffsetFetchResponsePartitions {
            committed_offset,
            ..Default::default()
        }];
        let topics = vec![OffsetFetchResponseTopics {
            name: asked.name,
            topic_id: asked.topic_id,
            partitions,
            ..Default::default()
        }];
        let groups = vec![OffsetFetchResponseGroup {
            group_id: "g".to_owned(),
            topics,
            ..Default::default()
        }];
        Action::Answer(OffsetFetchResponse {
            groups,
            ..Default::default()
        })
    });

    let broker = bound.start();
    let consumer = consumer(
        &broker,
        &[("group.id", "g"), ("group.protocol", "consumer")],
    )
    .await;
    consumer.partitions_for("t").await.expect("known");
    assert_eq!(
        consumer.committed(&[partition()]).await.expect("answered")[&partition()].offset,
        2
    );
}
