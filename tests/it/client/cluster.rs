//! Tests of client bootstrapping, and of leader and coordinator discovery.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_client_core::cluster::{AutoCreate, Cluster, CoordinatorKind, Topics};
use ottla_client_core::config::{ClientConfig, ClientKind};
use ottla_client_core::error::ClientError;
use ottla_client_core::pool::Use;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_cluster_response::DescribeClusterBroker;
use ottla_wire::protocol::messages::find_coordinator_response::Coordinator;
use ottla_wire::protocol::messages::{
    DescribeClusterRequest, DescribeClusterResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, MetadataRequest, MetadataResponse,
};

use super::fake_broker::{
    Action, FakeBroker, FakeBrokerBuilder, closed_port, metadata, metadata_for, non_kafka_server,
};
use super::proxy::{Proxy, ProxyMode};

async fn connect(servers: &str) -> Result<Cluster, ClientError> {
    let config = ClientConfig::builder(ClientKind::Admin)
        .flag("bootstrap.servers", servers)
        .property("retry.backoff.ms", "1")
        .property("retry.backoff.max.ms", "1");
    Cluster::connect(&config.build().expect("valid"), "test").await
}

#[tokio::test]
async fn every_address_is_reported_with_its_reason() {
    let closed = closed_port().await;
    let http = non_kafka_server(b"HTTP/1.0 400 No\r\n", false).await;
    let error = connect(&format!(
        "127.0.0.1:{closed},{http},no-such-host.invalid:9092"
    ))
    .await
    .err()
    .expect("nobody is there")
    .to_string();
    assert!(
        error.starts_with(&format!(
            "could not connect to 127.0.0.1:{closed}: connection refused; {http}: answers HTTP, \
             not Kafka; "
        )),
        "{error}"
    );
    assert!(
        error.contains("no-such-host.invalid:9092: the name cannot be resolved"),
        "{error}"
    );
}

#[tokio::test]
async fn one_live_server_among_dead_ones_is_enough() {
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let broker = bound
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&[(1, port)], &[("t", &[1])], 3))
        })
        .start();
    let cluster = connect(&format!(
        "127.0.0.1:{},{}",
        closed_port().await,
        broker.servers()
    ))
    .await
    .expect("one is alive");
    assert_eq!(
        cluster.leader(&TopicPartition::new("t", 0)).await,
        Ok((1, 3))
    );
    assert_eq!(
        cluster.leader(&TopicPartition::new("t", 0)).await,
        Ok((1, 3))
    );
    assert_eq!(
        broker.requests::<MetadataRequest>().len(),
        2,
        "one for the brokers, one for the topic, then the cache"
    );

    let connections: Vec<usize> = broker.seen().iter().map(|seen| seen.connection).collect();
    assert!(
        connections.iter().all(|connection| *connection == 0),
        "the bootstrap connection is the broker's: {connections:?}"
    );
}

#[tokio::test]
async fn a_missing_topic_is_an_error_at_once_and_is_not_created() {
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let broker = bound
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&[(1, port)], &[], 0))
        })
        .start();
    let cluster = connect(&broker.servers()).await.expect("connects");
    let error = cluster
        .topic("missing", AutoCreate::Never)
        .await
        .expect_err("it is not there");
    assert!(error.is(ErrorCode::UnknownTopicOrPartition), "{error}");
    assert!(
        broker
            .requests::<MetadataRequest>()
            .iter()
            .all(|(_, request)| !request.allow_auto_topic_creation)
    );
}

#[tokio::test]
async fn a_topic_under_creation_is_waited_for() {
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let asked = Arc::new(Mutex::new(0));
    let count = Arc::clone(&asked);
    let broker = bound
        .on::<MetadataRequest>(move |request, _| {
            let named = request
                .topics
                .as_ref()
                .is_some_and(|topics| !topics.is_empty());
            let mut asked = count.lock().expect("no panic");
            *asked += u32::from(named);
            let topics: &[(&str, &[i32])] = if *asked >= 3 { &[("t", &[1])] } else { &[] };
            metadata_for(&request, metadata(&[(1, port)], topics, 0))
        })
        .start();

    let cluster = connect(&broker.servers()).await.expect("connects");
    let topic = cluster
        .topic("t", AutoCreate::Allowed)
        .await
        .expect("it appears");
    assert_eq!(
        (topic.partitions.len(), *asked.lock().expect("no panic")),
        (1, 3)
    );
}

async fn start_with_coordinator(versions: (i16, i16)) -> (Cluster, FakeBroker) {
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let broker = bound
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&[(1, port)], &[], 0))
        })
        .on::<FindCoordinatorRequest>(move |request, version| {
            let host = "127.0.0.1".to_owned();
            Action::Answer(if version >= 4 {
                let key = request.coordinator_keys[0].clone();
                let found = Coordinator {
                    key,
                    node_id: 5,
                    host,
                    port,
                    ..Default::default()
                };
                FindCoordinatorResponse {
                    coordinators: vec![found],
                    ..Default::default()
                }
            } else {
                FindCoordinatorResponse {
                    node_id: 5,
                    host,
                    port,
                    ..Default::default()
                }
            })
        })
        .versions(ApiKey::FindCoordinator, versions.0, versions.1)
        .start();

    (connect(&broker.servers()).await.expect("connects"), broker)
}

#[tokio::test]
async fn a_coordinator_is_found_once_until_it_moves() {
    for versions in [(0, 6), (0, 2)] {
        let (cluster, broker) = start_with_coordinator(versions).await;
        for _ in 0..2 {
            assert_eq!(
                cluster.coordinator(CoordinatorKind::Group, "g").await,
                Ok(5)
            );
        }
        assert_eq!(broker.requests::<FindCoordinatorRequest>().len(), 1);
        let moved = ClientError::from(ErrorCode::NotCoordinator);
        cluster
            .recover(&moved, None, Some((CoordinatorKind::Group, "g")))
            .await;
        assert_eq!(
            cluster.coordinator(CoordinatorKind::Group, "g").await,
            Ok(5)
        );
        assert_eq!(broker.requests::<FindCoordinatorRequest>().len(), 2);
    }
}

/// Starts a broker whose first metadata lists only broker 2 at `port`, and later only itself.
fn start_redirecting_broker(broker: FakeBrokerBuilder, port: i32) -> FakeBroker {
    let own_port = broker.port();
    let mut asked = 0;
    let broker = broker.on::<MetadataRequest>(move |request, _| {
        asked += 1;
        let broker = if asked == 1 { (2, port) } else { (1, own_port) };
        metadata_for(&request, metadata(&[broker], &[("t", &[broker.0])], 0))
    });
    broker.start()
}

#[tokio::test]
async fn a_broker_can_require_a_rebootstrap() {
    let first = FakeBrokerBuilder::new().await;
    let second = FakeBrokerBuilder::new().await;
    let first = start_redirecting_broker(first, second.port());

    let second = second
        .on::<MetadataRequest>(|_, _| {
            Action::Answer(MetadataResponse {
                error_code: ErrorCode::RebootstrapRequired.code(),
                ..Default::default()
            })
        })
        .start();

    let cluster = connect(&first.servers()).await.expect("connects");
    let _other = cluster.connection(2, Use::General).await.expect("connects");
    let topic = cluster
        .topic("t", AutoCreate::Never)
        .await
        .expect("the first broker knows it");
    assert_eq!(topic.partitions[0].leader, Some(1));
    assert!(
        second.requests::<MetadataRequest>().len() <= 1,
        "it is not asked again"
    );
}

#[tokio::test]
async fn a_broker_that_knows_no_cluster_yet_is_waited_for() {
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let mut asked = 0;
    let broker = bound
        .on::<MetadataRequest>(move |request, _| {
            asked += 1;
            let brokers = [(1, port)];
            metadata_for(
                &request,
                metadata(if asked < 3 { &[] } else { &brokers }, &[], 0),
            )
        })
        .start();
    let cluster = connect(&broker.servers())
        .await
        .expect("it starts in the end");
    assert_eq!(cluster.metadata().brokers.len(), 1);
}

#[tokio::test]
async fn controllers_describe_each_other() {
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let controller = bound
        .on::<DescribeClusterRequest>(move |request, _| {
            let node = DescribeClusterBroker {
                broker_id: 3000,
                host: "127.0.0.1".to_owned(),
                port,
                ..Default::default()
            };
            let controller_id = 3000;
            let endpoint_type = request.endpoint_type;
            Action::Answer(DescribeClusterResponse {
                brokers: vec![node],
                controller_id,
                endpoint_type,
                ..Default::default()
            })
        })
        .start();

    let config = ClientConfig::builder(ClientKind::Admin)
        .property("bootstrap.controllers", controller.servers());
    let cluster = Cluster::connect(&config.build().expect("valid"), "test")
        .await
        .expect("connects");
    assert_eq!(cluster.metadata().controller_id, Some(3000));

    let error = cluster
        .topic("t", AutoCreate::Never)
        .await
        .expect_err("controllers know no topics");
    assert!(error.is(ErrorCode::UnsupportedEndpointType), "{error}");
}

#[tokio::test]
async fn a_lost_broker_is_reported_until_it_returns() {
    let proxy = Proxy::start().await;
    let port = i32::from(proxy.address.port());
    let broker = FakeBrokerBuilder::new()
        .await
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&[(1, port)], &[], 0))
        })
        .start();
    proxy.forward_to(broker.address);

    let cluster = connect(&proxy.address.to_string()).await.expect("connects");
    let mut lost = cluster.lost_brokers();
    assert!(lost.borrow().is_empty());
    proxy.turn(ProxyMode::Close);
    let named = lost
        .wait_for(|lost| !lost.is_empty())
        .await
        .expect("the client lives")
        .clone();
    assert_eq!(
        named,
        BTreeMap::from([(
            proxy.address.to_string(),
            "closes every connection at once".to_owned()
        )])
    );

    proxy.turn(ProxyMode::Forward);
    lost.wait_for(|lost| lost.is_empty())
        .await
        .expect("the client lives");
}

#[tokio::test]
async fn a_lost_broker_is_found_when_it_returns_to_the_metadata() {
    let bound = FakeBrokerBuilder::new().await;
    let proxy = Proxy::start().await;
    let brokers = [(1, bound.port()), (2, i32::from(proxy.address.port()))];
    let listed = Arc::new(Mutex::new(2));
    let count = Arc::clone(&listed);
    let broker = bound
        .on::<MetadataRequest>(move |request, _| {
            let count: usize = *count.lock().expect("no panic");
            metadata_for(&request, metadata(&brokers[..count], &[], 0))
        })
        .start();
    let cluster = connect(&broker.servers()).await.expect("connects");
    cluster
        .connection(2, Use::General)
        .await
        .expect_err("it is down");

    *listed.lock().expect("no panic") = 1;
    let mut lost = cluster.lost_brokers();
    cluster
        .refresh(Topics::None, AutoCreate::Never)
        .await
        .expect("refreshed");
    assert_eq!(lost.borrow().len(), 1);

    // The client has no other reason to connect to the broker.
    proxy.forward_to(broker.address);
    *listed.lock().expect("no panic") = 2;
    lost.wait_for(|lost| lost.is_empty())
        .await
        .expect("the client lives");
}

#[tokio::test]
async fn a_connection_that_nobody_uses_is_closed_and_made_again() {
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let broker = bound
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&[(1, port)], &[], 0))
        })
        .start();
    let config = ClientConfig::builder(ClientKind::Admin)
        .flag("bootstrap.servers", broker.servers())
        .property("connections.max.idle.ms", "50");
    let cluster = Cluster::connect(&config.build().expect("valid"), "test")
        .await
        .expect("connects");
    let first = cluster.connection(1, Use::General).await.expect("open");
    while !first.is_closed() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    cluster
        .refresh(Topics::None, AutoCreate::Never)
        .await
        .expect("over a new connection");
    let connections: BTreeSet<usize> = broker.seen().iter().map(|seen| seen.connection).collect();
    assert_eq!(connections.len(), 2);
    assert!(
        cluster.lost_brokers().borrow().is_empty(),
        "this side closed it"
    );
}

#[tokio::test]
async fn a_metadata_timeout_triggers_a_rebootstrap_unless_disabled() {
    for (strategy, starts_over) in [("rebootstrap", true), ("none", false)] {
        let first = FakeBrokerBuilder::new().await;
        let second = FakeBrokerBuilder::new().await;
        let first = start_redirecting_broker(first, second.port());
        // The second broker accepts connections but never responds.
        let _second = second.on::<MetadataRequest>(|_, _| Action::Silence).start();
        let config = ClientConfig::builder(ClientKind::Admin)
            .flag("bootstrap.servers", first.servers())
            .property("request.timeout.ms", "500")
            .property("metadata.recovery.strategy", strategy)
            .property("metadata.recovery.rebootstrap.trigger.ms", "600");
        let config = config
            .build()
            .expect("valid")
            .with_call_timeout(Duration::from_secs(if starts_over { 60 } else { 2 }));
        let cluster = Cluster::connect(&config, "test").await.expect("connects");
        let found = cluster.topic("t", AutoCreate::Never).await;
        assert_eq!(found.is_ok(), starts_over, "{strategy}: {found:?}");
    }
}

#[tokio::test]
async fn dns_failures_are_retried_until_the_resolve_timeout() {
    let config = |servers: String| {
        let builder = ClientConfig::builder(ClientKind::Admin).flag("bootstrap.servers", servers);
        builder
            .property("bootstrap.resolve.timeout.ms", "300")
            .build()
            .expect("valid")
    };

    // A host name with an empty label fails to resolve without any DNS query.
    let start = std::time::Instant::now();
    let error = Cluster::connect(&config("a..b:1".to_owned()), "test")
        .await
        .map(drop)
        .expect_err("no address");
    assert!(
        start.elapsed() >= Duration::from_millis(300)
            && error.to_string().contains("cannot be resolved"),
        "{error}"
    );

    let broker = test_support::broker::Broker::start();
    Cluster::connect(&config(format!("a..b:1,{}", broker.address)), "test")
        .await
        .expect("one address is enough");
}
