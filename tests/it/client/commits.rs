//! Tests of offset commits: their order, generation and retries.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_client_core::consumer::{Consumer, ConsumerError};
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, MetadataRequest, OffsetCommitRequest, OffsetCommitResponse,
};

use super::consumer::{
    LONG_TIMEOUT, commit_response, consumer, coordinator, partition, read, rebalancing_heartbeats,
};
use super::fake_broker::{Action, FakeBroker, Gate, metadata, metadata_for};

const MANUAL_COMMIT_CONFIG: [(&str, &str); 2] =
    [("group.id", "g"), ("enable.auto.commit", "false")];

async fn start_coordinator(
    script: impl FnMut(OffsetCommitRequest, i16) -> Action<OffsetCommitResponse> + Send + 'static,
) -> FakeBroker {
    coordinator(vec![vec![0]], |_| ErrorCode::None)
        .await
        .on::<OffsetCommitRequest>(script)
        .start()
}

async fn reader(broker: &FakeBroker, offset: i64) -> Consumer {
    let consumer = consumer(broker, &MANUAL_COMMIT_CONFIG).await;
    consumer.assign([partition()]);
    consumer.seek(&partition(), offset).expect("assigned");
    consumer
}

fn offsets(broker: &FakeBroker) -> Vec<i64> {
    let commits = broker.requests::<OffsetCommitRequest>();
    commits
        .iter()
        .map(|(_, request)| request.topics[0].partitions[0].committed_offset)
        .collect()
}

#[tokio::test]
async fn an_asynchronous_commit_is_not_retried_after_a_newer_one() {
    let mut loading = true;
    let broker = start_coordinator(move |request, _| match std::mem::take(&mut loading) {
        true => commit_response(&request, ErrorCode::CoordinatorLoadInProgress),
        false => commit_response(&request, ErrorCode::None),
    });
    let broker = broker.await;
    let consumer = reader(&broker, 5).await;
    let older = consumer.commit_async();
    consumer.seek(&partition(), 10).expect("assigned");
    consumer.commit_sync().await.expect("commits");

    let outcome = older.await.expect("no panic");
    assert_eq!(
        outcome.map_err(|error| error.code()),
        Err(Some(ErrorCode::CoordinatorLoadInProgress))
    );

    consumer
        .close(LONG_TIMEOUT)
        .await
        .expect("nothing is left to do");
    assert_eq!(offsets(&broker), [5, 10]);
}

#[tokio::test]
async fn a_synchronous_commit_is_retried_before_later_ones() {
    let mut refusals = 2;
    let broker = start_coordinator(move |request, _| {
        refusals -= i32::from(refusals > 0);
        commit_response(
            &request,
            if refusals > 0 {
                ErrorCode::CoordinatorLoadInProgress
            } else {
                ErrorCode::None
            },
        )
    });

    let broker = broker.await;
    let consumer = reader(&broker, 5).await;
    let later = async {
        broker.wait_for::<OffsetCommitRequest>(1).await;
        consumer.seek(&partition(), 6).expect("assigned");
        consumer.commit_async().await.expect("no panic")
    };
    let (first, second) = tokio::join!(consumer.commit_sync(), later);
    assert_eq!((first, second), (Ok(()), Ok(())));
    assert_eq!(offsets(&broker), [5, 5, 6]);
}

#[tokio::test]
async fn closing_waits_for_the_commits_under_way() {
    let gate = Gate::new();
    let closed = gate.clone();
    let broker =
        start_coordinator(
            move |request, _| match commit_response(&request, ErrorCode::None) {
                Action::Answer(response) => Action::AnswerAfter(closed.clone(), response),
                other => other,
            },
        );
    let broker = broker.await;
    let consumer = reader(&broker, 5).await;
    let commit = consumer.commit_async();
    let opening = async {
        broker.wait_for::<OffsetCommitRequest>(1).await;
        gate.open();
    };
    let (outcome, ()) = tokio::join!(consumer.close(LONG_TIMEOUT), opening);
    assert_eq!(outcome, Ok(()));
    assert_eq!(commit.await.expect("no panic"), Ok(()));
}

#[tokio::test]
async fn close_reports_the_failed_commit() {
    let broker = start_coordinator(|_, _| Action::Silence).await;
    let consumer = reader(&broker, 5).await;
    drop(consumer.commit_async());
    let error = consumer
        .close(Duration::from_millis(200))
        .await
        .expect_err("the commit was not answered");
    assert!(
        error
            .to_string()
            .starts_with("commit did not finish within"),
        "{error}"
    );
}

#[tokio::test]
async fn a_commit_keeps_the_generation_in_which_it_was_issued() {
    let joined = Arc::new(AtomicBool::new(false));
    let has_joined = Arc::clone(&joined);
    let rebalance = Arc::new(AtomicBool::new(false));
    let is_rebalancing = Arc::clone(&rebalance);
    let mut told = rebalancing_heartbeats(1);
    let bound = coordinator(
        vec![vec![0]],
        move |request: &HeartbeatRequest| match is_rebalancing.load(Ordering::SeqCst) {
            true => told(request),
            false => ErrorCode::None,
        },
    );

    let bound = bound.await.on::<OffsetCommitRequest>(move |request, _| {
        rebalance.store(true, Ordering::SeqCst);
        let joined = has_joined.load(Ordering::SeqCst);
        commit_response(
            &request,
            if joined {
                ErrorCode::IllegalGeneration
            } else {
                ErrorCode::CoordinatorLoadInProgress
            },
        )
    });

    let broker = bound.start();
    let properties = [
        MANUAL_COMMIT_CONFIG[0],
        MANUAL_COMMIT_CONFIG[1],
        ("auto.offset.reset", "earliest"),
        ("heartbeat.interval.ms", "5"),
    ];
    let consumer = consumer(&broker, &properties).await;
    consumer.subscribe(["t"]).expect("a group");
    read(&consumer, 5).await;

    let rebalanced = async {
        // The first JoinGroup only assigns the member id, and the second starts the first
        // generation.
        broker.wait_for::<JoinGroupRequest>(3).await;
        joined.store(true, Ordering::SeqCst);
    };
    let polling = async {
        loop {
            let _ = consumer.poll(Duration::from_millis(5)).await;
        }
    };
    let committing = async { tokio::join!(consumer.commit_sync(), rebalanced).0 };
    let outcome = tokio::select! {
        outcome = committing => outcome,
        () = polling => unreachable!("it goes on"),
    };
    assert_eq!(outcome, Err(ConsumerError::CommitFailed));

    let generations = broker.requests::<OffsetCommitRequest>();
    assert!(
        generations
            .iter()
            .all(|(_, request)| request.generation_id_or_member_epoch == 1)
    );
}

#[tokio::test]
async fn a_commit_for_a_topic_that_was_created_again_fails() {
    let old = Uuid::from_u128(7);
    let new = Uuid::from_u128(8);
    let replaced = Arc::new(AtomicBool::new(false));
    let is_replaced = Arc::clone(&replaced);
    let bound = coordinator(vec![vec![0]], |_| ErrorCode::None).await;
    let port = bound.port();

    let bound = bound.on::<MetadataRequest>(move |request, _| {
        let mut all = metadata(&[(1, port)], &[("t", &[1])], 0);
        all.topics[0].topic_id = if is_replaced.load(Ordering::SeqCst) {
            new
        } else {
            old
        };
        metadata_for(&request, all)
    });

    let bound = bound.on::<OffsetCommitRequest>(move |request, _| {
        replaced.store(true, Ordering::SeqCst);
        let code = if request.topics[0].topic_id == old {
            ErrorCode::UnknownTopicId
        } else {
            ErrorCode::None
        };
        commit_response(&request, code)
    });

    let broker = bound.start();
    let consumer = reader(&broker, 5).await;

    // Wait for a fetch, which proves that the client has the topic's metadata.
    broker
        .wait_for::<ottla_wire::protocol::messages::FetchRequest>(1)
        .await;
    let outcome = consumer.commit_sync().await;
    assert_eq!(
        outcome.map_err(|error| error.code()),
        Err(Some(ErrorCode::UnknownTopicId))
    );
    assert_eq!(broker.requests::<OffsetCommitRequest>().len(), 1);
}
