//! Tests with frozen brokers, which keep connections open but never respond.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_client_core::cluster::{AutoCreate, Cluster, Topics};
use ottla_client_core::config::{ClientConfig, ClientKind};
use ottla_client_core::conn::RequestError;
use ottla_client_core::error::ClientError;
use ottla_client_core::pool::Use;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::find_coordinator_response::Coordinator;
use ottla_wire::protocol::messages::{
    FetchRequest, FindCoordinatorRequest, FindCoordinatorResponse, HeartbeatRequest,
    HeartbeatResponse, JoinGroupRequest, MetadataRequest, OffsetCommitRequest,
};

use super::consumer::{consumer, coordinator, read};
use super::fake_broker::{Action, FakeBrokerBuilder, metadata, metadata_for};

#[tokio::test]
async fn a_broker_that_left_a_fetch_unanswered_is_not_asked_for_metadata() {
    let frozen = FakeBrokerBuilder::new().await;
    let healthy = FakeBrokerBuilder::new().await;
    let brokers = [(1, frozen.port()), (2, healthy.port())];
    let about =
        move |request: MetadataRequest, _| metadata_for(&request, metadata(&brokers, &[], 0));
    let frozen = frozen
        .on::<MetadataRequest>(about)
        .on::<FetchRequest>(|_, _| Action::Silence)
        .start();
    let _healthy = healthy.on::<MetadataRequest>(about).start();
    let config =
        ClientConfig::with_servers(ClientKind::Consumer, &frozen.servers()).expect("valid");
    let cluster = Cluster::connect(&config, "test").await.expect("connects");
    let fetches = cluster.connection(1, Use::Fetch).await.expect("connects");
    fetches
        .send_within(&FetchRequest::default(), Duration::from_millis(20))
        .await
        .expect_err("no answer");

    cluster
        .refresh(Topics::None, AutoCreate::Never)
        .await
        .expect("answered");
    let asked: Vec<usize> = frozen
        .seen()
        .iter()
        .map(|seen| seen.connection)
        .filter(|connection| *connection == 0)
        .collect();
    assert_eq!(
        asked.len(),
        2,
        "the first connection has only carried the versions and the first metadata"
    );
}

#[tokio::test]
async fn a_fetch_that_times_out_ends_the_other_requests_to_its_broker() {
    let bound = FakeBrokerBuilder::new().await;
    let brokers = [(1, bound.port())];
    let bound = bound.on::<MetadataRequest>(move |request, _| match request.topics {
        Some(_) => metadata_for(&request, metadata(&brokers, &[], 0)),
        None => Action::Silence,
    });
    let frozen = bound.on::<FetchRequest>(|_, _| Action::Silence).start();
    let config =
        ClientConfig::with_servers(ClientKind::Consumer, &frozen.servers()).expect("valid");
    let cluster = Cluster::connect(&config, "test").await.expect("connects");
    let fetches = cluster.connection(1, Use::Fetch).await.expect("connects");
    let fetch = FetchRequest::default();
    let (refreshed, _) = tokio::join!(
        cluster.refresh(Topics::All, AutoCreate::Never),
        fetches.send_within(&fetch, Duration::from_millis(50))
    );
    assert!(
        matches!(
            refreshed,
            Err(ClientError::Request(RequestError::Disconnected { .. }))
        ),
        "{refreshed:?}"
    );
}

#[tokio::test]
async fn an_unresponsive_coordinator_and_its_commits_are_abandoned_after_the_session_timeout() {
    let old = coordinator(vec![vec![0]], |_| ErrorCode::None).await;
    let new = coordinator(vec![vec![0]], |_| ErrorCode::None).await;
    let brokers = [(1, old.port()), (2, new.port())];
    let frozen = Arc::new(AtomicBool::new(false));
    let script = |bound: FakeBrokerBuilder| {
        let frozen = Arc::clone(&frozen);
        let bound = bound.on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&brokers, &[("t", &[2])], 0))
        });
        bound.on::<FindCoordinatorRequest>(move |_, _| {
            let (node_id, port) = brokers[usize::from(frozen.load(Ordering::SeqCst))];
            let found = Coordinator {
                key: "g".to_owned(),
                node_id,
                host: "127.0.0.1".to_owned(),
                port,
                ..Default::default()
            };
            Action::Answer(FindCoordinatorResponse {
                coordinators: vec![found],
                ..Default::default()
            })
        })
    };

    let freezes = Arc::clone(&frozen);
    let is_frozen = Arc::clone(&frozen);
    let old = script(old).on::<OffsetCommitRequest>(move |_, _| {
        freezes.store(true, Ordering::SeqCst);
        Action::Silence
    });
    let old = old.on::<HeartbeatRequest>(move |_, _| match is_frozen.load(Ordering::SeqCst) {
        true => Action::Silence,
        false => Action::Answer(HeartbeatResponse::default()),
    });
    let old = old.start();
    let new = script(new).start();

    let properties = [
        ("group.id", "g"),
        ("enable.auto.commit", "false"),
        ("auto.offset.reset", "earliest"),
        ("session.timeout.ms", "1000"),
        ("heartbeat.interval.ms", "20"),
        ("request.timeout.ms", "600000"),
    ];

    let consumer = consumer(&old, &properties).await;
    consumer.subscribe(["t"]).expect("a group");
    read(&consumer, 5).await;
    consumer
        .commit_sync()
        .await
        .expect("the new coordinator takes it");
    new.wait_for::<HeartbeatRequest>(1).await;
    assert!(
        new.requests::<JoinGroupRequest>().is_empty(),
        "the member stays in its generation"
    );
}
