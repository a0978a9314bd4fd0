//! Tests with a broker that stops responding, and that the other brokers may then drop from their
//! metadata. No request times out here, so only that can end a wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_client_core::cluster::{AutoCreate, Cluster};
use ottla_client_core::config::{ClientConfig, ClientKind};
use ottla_client_core::conn::{ConnectError, Disconnect, RequestError};
use ottla_client_core::error::ClientError;
use ottla_client_core::pool::Use;
use ottla_client_core::producer::{Producer, ProducerRecord};
use ottla_wire::common::clock::SystemClock;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::messages::produce_response::{
    PartitionProduceResponse, TopicProduceResponse,
};
use ottla_wire::protocol::messages::{
    ApiVersionsRequest, FetchRequest, HeartbeatRequest, HeartbeatResponse, InitProducerIdRequest,
    InitProducerIdResponse, MetadataRequest, ProduceRequest, ProduceResponse,
};
use tokio::time::sleep;

use super::consumer::{broker_with_log, consumer, partition, read};
use super::fake_broker::{Action, FakeBroker, FakeBrokerBuilder, Gate, metadata, metadata_for};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Broker 1, which is under test, and the others.
struct Brokers {
    tested: FakeBroker,
    others: Vec<FakeBroker>,
    /// Whether each of the others lists broker 1, and names it as the leader of `t`.
    lists_tested: Vec<Arc<AtomicBool>>,
}

impl Brokers {
    async fn start(tested: FakeBrokerBuilder, other_count: usize) -> Brokers {
        let mut builders = Vec::new();
        let mut all = vec![(1, tested.port())];
        for id in (2..).take(other_count) {
            let builder = FakeBrokerBuilder::new().await;
            all.push((id, builder.port()));
            builders.push(builder);
        }

        let serve = |builder: FakeBrokerBuilder, lists: Arc<AtomicBool>| {
            let all = all.clone();
            builder
                .on::<MetadataRequest>(move |request, _| {
                    let response = match lists.load(Ordering::SeqCst) {
                        true => metadata(&all, &[("t", &[1])], 0),
                        false => metadata(&all[1..], &[("t", &[2])], 1),
                    };
                    metadata_for(&request, response)
                })
                .on::<InitProducerIdRequest>(|_, _| {
                    Action::Answer(InitProducerIdResponse {
                        producer_id: 7,
                        ..Default::default()
                    })
                })
                .versions(ApiKey::Produce, 3, 12)
                .start()
        };

        let listed = || Arc::new(AtomicBool::new(true));
        let lists_tested: Vec<_> = builders.iter().map(|_| listed()).collect();
        let others = builders
            .into_iter()
            .zip(&lists_tested)
            .map(|(builder, lists)| {
                let builder = builder.on::<ProduceRequest>(|_, _| Action::Answer(stored()));
                serve(builder, Arc::clone(lists))
            })
            .collect();
        Brokers {
            tested: serve(tested, listed()),
            others,
            lists_tested,
        }
    }

    fn set_listed(&self, is_listed: bool) {
        for lists in &self.lists_tested {
            lists.store(is_listed, Ordering::SeqCst);
        }
    }

    fn metadata_requests(&self) -> usize {
        let count = |other: &FakeBroker| other.requests::<MetadataRequest>().len();
        self.others.iter().map(count).sum()
    }

    /// Waits until the other brokers have got `more` further Metadata requests.
    async fn wait_for_checks(&self, more: usize) {
        let wanted = self.metadata_requests() + more;
        while self.metadata_requests() < wanted {
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn stored() -> ProduceResponse {
    let topic = TopicProduceResponse {
        name: "t".to_owned(),
        partition_responses: vec![PartitionProduceResponse::default()],
        ..Default::default()
    };
    ProduceResponse {
        responses: vec![topic],
        ..Default::default()
    }
}

fn config(kind: ClientKind, bootstrap: &FakeBroker) -> ClientConfig {
    ClientConfig::builder(kind)
        .flag("bootstrap.servers", bootstrap.servers())
        .property("request.timeout.ms", "3600000")
        .build()
        .expect("valid")
}

async fn connect(bootstrap: &FakeBroker) -> Cluster {
    let config = config(ClientKind::Consumer, bootstrap);
    Cluster::connect(&config, "test").await.expect("connects")
}

async fn heartbeat(cluster: Cluster, use_: Use) -> Result<HeartbeatResponse, ClientError> {
    let connection = cluster.connection(1, use_).await?;
    Ok(connection.send(&HeartbeatRequest::default()).await?)
}

/// Returns a broker that holds its heartbeat responses until `gate` opens.
async fn holding_broker(gate: &Gate) -> FakeBrokerBuilder {
    let gate = gate.clone();
    FakeBrokerBuilder::new()
        .await
        .on::<HeartbeatRequest>(move |_, _| {
            Action::AnswerAfter(gate.clone(), HeartbeatResponse::default())
        })
}

fn has_left(outcome: &Result<HeartbeatResponse, ClientError>) -> bool {
    matches!(
        outcome,
        Err(ClientError::Request(RequestError::Disconnected {
            reason: Disconnect::LeftCluster,
            ..
        }))
    )
}

#[tokio::test]
async fn the_requests_of_all_pools_fail_when_their_broker_leaves_and_work_when_it_returns() {
    let gate = Gate::new();
    let brokers = Brokers::start(holding_broker(&gate).await, 2).await;
    let cluster = connect(&brokers.tested).await;
    let config = config(ClientKind::Consumer, &brokers.tested);
    let own = cluster.with_own_connections(Use::Fetch, &config, "own");
    let requests = [
        tokio::spawn(heartbeat(cluster.clone(), Use::General)),
        tokio::spawn(heartbeat(cluster.clone(), Use::Coordinator)),
        tokio::spawn(heartbeat(own, Use::Fetch)),
    ];

    brokers.wait_for_checks(2).await;
    assert!(!requests.iter().any(|request| request.is_finished()));

    brokers.set_listed(false);
    for request in requests {
        let outcome = request.await.expect("no panic");
        assert!(has_left(&outcome), "{outcome:?}");
    }
    assert!(!cluster.metadata().brokers.contains_key(&1));

    brokers.set_listed(true);
    gate.open();
    heartbeat(cluster, Use::General).await.expect("answered");
}

#[tokio::test]
async fn an_attempt_to_connect_ends_when_its_broker_leaves() {
    let frozen = FakeBrokerBuilder::new().await;
    let frozen = frozen.on::<ApiVersionsRequest>(|_, _| Action::Silence);
    let brokers = Brokers::start(frozen, 2).await;
    let config = ClientConfig::builder(ClientKind::Consumer)
        .flag("bootstrap.servers", brokers.others[0].servers())
        .property("socket.connection.setup.timeout.ms", "3600000")
        .property("socket.connection.setup.timeout.max.ms", "3600000")
        .build()
        .expect("valid");
    let cluster = Cluster::connect(&config, "test").await.expect("connects");

    brokers.set_listed(false);
    // The second call waits behind the first one's attempt.
    let outcomes = tokio::join!(
        heartbeat(cluster.clone(), Use::General),
        heartbeat(cluster.clone(), Use::General)
    );
    for outcome in [outcomes.0, outcomes.1] {
        let Err(ClientError::Connect(error)) = outcome else {
            panic!("{outcome:?}");
        };
        let left = ConnectError::from(Disconnect::LeftCluster);
        assert_eq!(error.failures[0].error, left);
    }
}

#[tokio::test]
async fn one_stale_broker_does_not_end_the_requests_to_a_slow_one() {
    let survives = async |other_count| {
        let gate = Gate::new();
        let brokers = Brokers::start(holding_broker(&gate).await, other_count).await;
        let cluster = connect(&brokers.tested).await;
        // With a connection, the stale broker is the first to be asked.
        cluster.connection(2, Use::General).await.expect("connects");
        brokers.lists_tested[0].store(false, Ordering::SeqCst);

        let request = tokio::spawn(heartbeat(cluster, Use::Coordinator));
        tokio::select! {
            () = brokers.wait_for_checks(3) => gate.open(),
            () = async {
                while !request.is_finished() {
                    sleep(POLL_INTERVAL).await;
                }
            } => {}
        }
        request.await.expect("no panic").expect("answered");
    };

    tokio::join!(survives(1), survives(2));
}

#[tokio::test]
async fn the_only_other_broker_suffices_if_the_overdue_one_accepts_no_connection() {
    let frozen = FakeBrokerBuilder::new().await;
    let frozen = frozen.on::<HeartbeatRequest>(|_, _| Action::Silence);
    let brokers = Brokers::start(frozen, 1).await;
    let cluster = connect(&brokers.tested).await;
    let request = tokio::spawn(heartbeat(cluster, Use::General));
    brokers.tested.wait_for::<HeartbeatRequest>(1).await;

    brokers.tested.refuse_connections();
    brokers.set_listed(false);
    let outcome = request.await.expect("no panic");
    assert!(has_left(&outcome), "{outcome:?}");
}

#[tokio::test]
async fn a_coordinator_that_responds_but_is_never_listed_is_given_up_only_once() {
    let gate = Gate::new();
    let brokers = Brokers::start(holding_broker(&gate).await, 2).await;
    let cluster = connect(&brokers.tested).await;
    let coordinator = cluster.metadata().brokers[&1].clone();
    brokers.set_listed(false);
    let first = heartbeat(cluster.clone(), Use::Coordinator).await;
    assert!(has_left(&first), "{first:?}");

    cluster.update_broker(coordinator);
    let second = tokio::spawn(heartbeat(cluster, Use::Coordinator));
    brokers.wait_for_checks(3).await;
    gate.open();
    second.await.expect("no panic").expect("answered");
}

#[tokio::test]
async fn an_idempotent_producer_sends_the_same_batch_to_the_new_leader() {
    let frozen = FakeBrokerBuilder::new().await;
    let frozen = frozen.on::<ProduceRequest>(|_, _| Action::Silence);
    let brokers = Brokers::start(frozen, 2).await;
    let config = config(ClientKind::Producer, &brokers.tested);
    let cluster = Cluster::connect(&config, "test").await.expect("connects");
    let producer = Producer::start(&config, cluster, AutoCreate::Never, SystemClock::shared());
    let producer = producer.expect("starts");
    let record = ProducerRecord {
        topic: "t",
        value: Some(b"once"),
        ..Default::default()
    };
    let delivery = producer.send(record).await.expect("accepted");
    brokers.tested.wait_for::<ProduceRequest>(1).await;

    brokers.set_listed(false);
    delivery.wait().await.expect("delivered");
    let batches = |broker: &FakeBroker| -> Vec<_> {
        let requests = broker.requests::<ProduceRequest>().into_iter();
        requests.map(|(_, request)| request.topic_data).collect()
    };
    assert_eq!(batches(&brokers.others[0]), batches(&brokers.tested));
}

#[tokio::test]
async fn a_long_poll_and_a_single_broker_cause_no_checks() {
    let polled = Brokers::start(broker_with_log().await, 2).await;
    let properties = [
        ("auto.offset.reset", "earliest"),
        ("fetch.max.wait.ms", "3600000"),
    ];
    let consumer = consumer(&polled.tested, &properties).await;
    consumer.assign([partition()]);
    read(&consumer, 5).await;
    let polling = async {
        loop {
            let records = consumer.poll(POLL_INTERVAL).await.expect("no error");
            assert!(records.is_empty());
        }
    };

    let gate = Gate::new();
    let single = Brokers::start(holding_broker(&gate).await, 0).await;
    let held = tokio::spawn(heartbeat(connect(&single.tested).await, Use::Coordinator));
    single.tested.wait_for::<HeartbeatRequest>(1).await;
    let seen_by_single = single.tested.seen().len();

    // A later request, to another cluster, shows when the ones above would have been overdue.
    let control = Brokers::start(holding_broker(&gate).await, 1).await;
    tokio::spawn(heartbeat(connect(&control.tested).await, Use::General));
    tokio::select! {
        () = control.wait_for_checks(2) => {}
        () = polling => {}
    }

    let fetches = polled.tested.requests::<FetchRequest>();
    let (_, last_fetch) = fetches.last().expect("a fetch");
    assert_eq!(last_fetch.max_wait_ms, 3_600_000);
    assert_eq!(polled.metadata_requests(), 0);
    assert_eq!(single.tested.seen().len(), seen_by_single);
    gate.open();
    held.await.expect("no panic").expect("answered");
}
