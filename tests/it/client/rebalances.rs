//! Tests of when a classic group member must and must not rejoin.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_client_core::consumer::{ConsumerError, OffsetAndMetadata};
use ottla_wire::protocol::codec::{Message, Writer};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::join_group_response::JoinGroupResponseMember;
use ottla_wire::protocol::messages::{
    ConsumerProtocolSubscription, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    MetadataRequest,
};
use tokio::time::{sleep, timeout};

use super::consumer::{
    LONG_TIMEOUT, await_events, consumer, coordinator, member, partition, partitions, read,
};
use super::fake_broker::{Action, metadata, metadata_for};

#[tokio::test]
async fn a_member_that_was_thrown_out_keeps_its_old_generation_and_stays_out_until_it_polls() {
    for code in [ErrorCode::UnknownMemberId, ErrorCode::IllegalGeneration] {
        let throws_out = Arc::new(AtomicBool::new(false));
        let is_out = Arc::clone(&throws_out);
        let bound = coordinator(vec![vec![0]], move |_| {
            if is_out.swap(false, Ordering::SeqCst) {
                code
            } else {
                ErrorCode::None
            }
        });

        let broker = bound.await.start();
        let (consumer, events) = member(&broker, "range").await;
        read(&consumer, 5).await;
        let before = consumer.group_metadata().expect("a group");
        let joins = broker.requests::<JoinGroupRequest>().len();
        throws_out.store(true, Ordering::SeqCst);
        while events.lock().expect("no panic").len() < 2 {
            sleep(Duration::from_millis(5)).await;
        }

        // Wait, so that an incorrect early rejoin would be detected.
        sleep(Duration::from_millis(200)).await;
        assert_eq!(broker.requests::<JoinGroupRequest>().len(), joins);
        assert_eq!(
            consumer.group_metadata(),
            Ok(before),
            "a coordinator does not check a commit without a generation"
        );

        let offsets = BTreeMap::from([(partition(), OffsetAndMetadata::from(5))]);
        assert_eq!(
            consumer.commit_sync_offsets(&offsets).await,
            Err(ConsumerError::CommitFailed)
        );
        assert_eq!(
            consumer.commit_sync().await,
            Err(ConsumerError::CommitFailed)
        );

        await_events(&consumer, &events, 3).await;
        assert_eq!(
            consumer.group_metadata().map(|group| group.generation_id),
            Ok(2)
        );
    }
}

#[tokio::test]
async fn a_member_backs_off_while_the_coordinator_forgets_the_ids_that_it_gives_out() {
    const HOUR_MS: &str = "3600000";

    for backoff_ms in [HOUR_MS, "1"] {
        let mut rejections = 0..3;
        let bound = coordinator(vec![vec![0]], |_| ErrorCode::None).await;
        let bound = bound.on::<JoinGroupRequest>(move |request, _| {
            let code = if request.member_id.is_empty() {
                ErrorCode::MemberIdRequired
            } else if rejections.next().is_some() {
                ErrorCode::UnknownMemberId
            } else {
                ErrorCode::None
            };
            Action::Answer(JoinGroupResponse {
                error_code: code.code(),
                generation_id: 1,
                protocol_name: Some("range".to_owned()),
                leader: "another".to_owned(),
                member_id: "m-1".to_owned(),
                ..Default::default()
            })
        });

        let broker = bound.start();
        let settings = [
            ("group.id", "g"),
            ("auto.offset.reset", "earliest"),
            ("retry.backoff.ms", backoff_ms),
            ("retry.backoff.max.ms", backoff_ms),
        ];
        let consumer = consumer(&broker, &settings).await;
        consumer.subscribe(["t"]).expect("a group");
        if backoff_ms != HOUR_MS {
            read(&consumer, 5).await;
            assert_eq!(broker.requests::<JoinGroupRequest>().len(), 8);
            continue;
        }

        tokio::select! {
            () = broker.wait_for::<JoinGroupRequest>(2) => {}
            outcome = consumer.poll(LONG_TIMEOUT) => panic!("no join, but {outcome:?}"),
        }
        // Poll for a while, so that an early third request would be detected.
        let polled = consumer.poll(Duration::from_millis(200)).await;
        assert!(polled.expect("no error").is_empty());
        assert_eq!(broker.requests::<JoinGroupRequest>().len(), 2);
    }
}

#[tokio::test]
async fn subscribing_right_after_unsubscribing_joins_again() {
    let broker = coordinator(vec![vec![0]], |_| ErrorCode::None)
        .await
        .start();
    let (consumer, events) = member(&broker, "range").await;
    await_events(&consumer, &events, 1).await;
    consumer.unsubscribe();
    consumer.subscribe(["t"]).expect("a group");
    timeout(LONG_TIMEOUT, await_events(&consumer, &events, 2))
        .await
        .expect("another assignment");
    assert_eq!(
        (
            consumer.assignment(),
            broker.requests::<LeaveGroupRequest>().len()
        ),
        (partitions(&[0]), 1)
    );
}

fn member_with_subscription(member_id: &str, topic: &str) -> JoinGroupResponseMember {
    let mut writer = Writer::new();
    writer.i16(0);
    ConsumerProtocolSubscription {
        topics: vec![topic.to_owned()],
        ..Default::default()
    }
    .encode(&mut writer, 0)
    .expect("encodes");
    JoinGroupResponseMember {
        member_id: member_id.to_owned(),
        metadata: writer.into_bytes(),
        ..Default::default()
    }
}

#[tokio::test]
async fn the_leader_joins_again_when_the_topic_of_another_member_grows_or_appears() {
    // A returning static leader skips the assignment, but must still watch the metadata.
    for (existed, skip_assignment) in [(true, false), (false, false), (true, true)] {
        let changes = Arc::new(AtomicBool::new(false));
        let has_changed = Arc::clone(&changes);
        let bound = coordinator(vec![vec![0]], |_| ErrorCode::None).await;
        let port = bound.port();
        let bound = bound.on::<MetadataRequest>(move |request, _| {
            let topics: &[(&str, &[i32])] = match has_changed.load(Ordering::SeqCst) {
                true => &[("t", &[1]), ("other", &[1, 1])],
                false if existed => &[("t", &[1]), ("other", &[1])],
                false => &[("t", &[1])],
            };
            metadata_for(&request, metadata(&[(1, port)], topics, 0))
        });

        let bound = bound.on::<JoinGroupRequest>(move |_, _| {
            Action::Answer(JoinGroupResponse {
                generation_id: 1,
                protocol_name: Some("range".to_owned()),
                leader: "m-1".to_owned(),
                member_id: "m-1".to_owned(),
                members: vec![
                    member_with_subscription("m-1", "t"),
                    member_with_subscription("m-2", "other"),
                ],
                skip_assignment,
                ..Default::default()
            })
        });

        let broker = bound.start();
        let consumer = consumer(
            &broker,
            &[
                ("group.id", "g"),
                ("auto.offset.reset", "earliest"),
                ("metadata.max.age.ms", "20"),
            ],
        )
        .await;
        consumer.subscribe(["t"]).expect("a group");
        read(&consumer, 5).await;
        assert_eq!(broker.requests::<JoinGroupRequest>().len(), 1);

        changes.store(true, Ordering::SeqCst);
        tokio::select! {
            () = broker.wait_for::<JoinGroupRequest>(2) => {}
            outcome = consumer.poll(LONG_TIMEOUT) => panic!("no rebalance, but {outcome:?}"),
        }
    }
}

#[tokio::test]
async fn a_member_that_reads_by_a_pattern_never_has_a_topic_created() {
    let bound = coordinator(vec![vec![0]], |_| ErrorCode::None)
        .await
        .on::<JoinGroupRequest>(|request, _| {
            Action::Answer(JoinGroupResponse {
                generation_id: 1,
                protocol_name: Some(request.protocols[0].name.clone()),
                leader: "m-1".to_owned(),
                member_id: "m-1".to_owned(),
                members: vec![member_with_subscription("m-1", "t")],
                ..Default::default()
            })
        });

    let broker = bound.start();
    let consumer = consumer(
        &broker,
        &[("group.id", "g"), ("auto.offset.reset", "earliest")],
    )
    .await;
    consumer.subscribe_pattern("t.*").expect("a group");
    read(&consumer, 5).await;

    // A fetch from a deleted topic has the same effect.
    let asked = broker.requests::<MetadataRequest>().len();
    consumer.cluster().expire_topic("t");
    consumer.poll(Duration::ZERO).await.expect("no error");
    broker.wait_for::<MetadataRequest>(asked + 1).await;
    assert!(
        broker
            .requests::<MetadataRequest>()
            .iter()
            .all(|(_, request)| !request.allow_auto_topic_creation)
    );
}
