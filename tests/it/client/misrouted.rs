//! Tests of connections that reach the wrong node or the wrong cluster (KIP-1242).

use std::sync::{Arc, Mutex};

use ottla_client_core::cluster::{AutoCreate, Cluster, CoordinatorKind, Topics};
use ottla_client_core::config::{ClientConfig, ClientKind};
use ottla_client_core::error::ClientError;
use ottla_client_core::pool::Use;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_cluster_response::DescribeClusterBroker;
use ottla_wire::protocol::messages::find_coordinator_response::Coordinator;
use ottla_wire::protocol::messages::{
    DescribeClusterRequest, DescribeClusterResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, MetadataRequest, MetadataResponse,
};
use test_support::broker::Broker;

use super::fake_broker::{Action, FakeBroker, FakeBrokerBuilder, closed_port, metadata};
use super::proxy::{Proxy, ProxyMode};

/// The Metadata response of fake brokers, which a test can change.
#[derive(Clone)]
struct SharedMetadata(Arc<Mutex<MetadataResponse>>);

impl SharedMetadata {
    fn new(id: Option<&str>, brokers: &[(i32, i32)]) -> SharedMetadata {
        SharedMetadata(Arc::new(Mutex::new(MetadataResponse {
            cluster_id: id.map(str::to_owned),
            ..metadata(brokers, &[], 0)
        })))
    }

    fn move_brokers(&self, brokers: &[(i32, i32)]) {
        self.0.lock().expect("no panic").brokers = metadata(brokers, &[], 0).brokers;
    }

    /// Serves this metadata from a fake broker, which panics on any unscripted request.
    fn on(&self, bound: FakeBrokerBuilder) -> FakeBrokerBuilder {
        let view = self.clone();
        bound.on::<MetadataRequest>(move |_, _| {
            Action::Answer(view.0.lock().expect("no panic").clone())
        })
    }

    async fn start(&self) -> FakeBroker {
        self.on(FakeBrokerBuilder::new().await).start()
    }
}

fn port(address: std::net::SocketAddr) -> i32 {
    address.port().into()
}

async fn connect(servers: &str, properties: &[(&str, &str)]) -> Cluster {
    let config = ClientConfig::builder(ClientKind::Admin)
        .flag("bootstrap.servers", servers)
        .file(properties.iter().copied());
    Cluster::connect(&config.build().expect("valid"), "test")
        .await
        .expect("connects")
}

/// Connects to a bootstrap server of cluster `id` that advertises these brokers.
async fn connect_with_advertised(
    id: Option<&str>,
    brokers: &[(i32, i32)],
    properties: &[(&str, &str)],
) -> (SharedMetadata, FakeBroker, Cluster) {
    let view = SharedMetadata::new(id, brokers);
    let bootstrap = view.start().await;
    let cluster = connect(&bootstrap.servers(), properties).await;
    (view, bootstrap, cluster)
}

fn cluster_id_of(broker: &Broker) -> String {
    broker
        .connect()
        .call(&MetadataRequest::default(), 12)
        .cluster_id
        .expect("an id")
}

async fn refreshed_id(cluster: &Cluster) -> Result<String, ClientError> {
    Ok(cluster
        .refresh(Topics::None, AutoCreate::Never)
        .await?
        .cluster_id
        .expect("an id"))
}

/// Points the proxy at another broker, and waits until the client's old connection is closed.
async fn redirect(proxy: &Proxy, cluster: &Cluster, target: Option<&FakeBroker>) {
    let connection = cluster.connection(1, Use::General).await.expect("connects");
    proxy.turn(ProxyMode::Close);
    while !connection.is_closed() {
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    if let Some(target) = target {
        proxy.forward_to(target.address);
    }
}

#[track_caller]
fn assert_fatal(error: &ClientError, other_id: &str) {
    let text = error.to_string();
    assert!(
        error.is(ErrorCode::InconsistentClusterId) && !error.recovery().is_retriable(),
        "{error:?}"
    );
    assert!(
        text.contains("cluster ours")
            && text.contains(other_id)
            && text.contains("advertised.listeners"),
        "{text}"
    );
}

#[tokio::test]
async fn no_connection_leads_to_another_cluster() {
    let (new, old) = (
        Broker::start(),
        SharedMetadata::new(Some("theirs"), &[(1, 1)]).start().await,
    );
    for (address, other_id) in [
        (new.address, cluster_id_of(&new)),
        (old.address, "theirs".to_owned()),
    ] {
        for properties in [
            &[][..],
            &[("metadata.cluster.check.enable", "true")],
            &[("metadata.recovery.strategy", "none")],
        ] {
            let (_, _bootstrap, cluster) = connect_with_advertised(
                Some("ours"),
                &[(1, port(address)), (2, closed_port().await)],
                properties,
            )
            .await;
            assert_fatal(
                &cluster.any_connection().await.expect_err("rejected"),
                &other_id,
            );
            assert_fatal(
                &cluster.controller().await.expect_err("rejected"),
                &other_id,
            );

            for use_ in [Use::General, Use::Coordinator, Use::Fetch] {
                assert_fatal(
                    &cluster.connection(1, use_).await.expect_err("rejected"),
                    &other_id,
                );
            }
        }
    }
}

#[tokio::test]
async fn controller_connections_check_the_cluster_id() {
    let (_dir, other, other_controller) = crate::broker::controller_listener::node();
    for address in [other_controller, other.address] {
        let controller =
            FakeBrokerBuilder::new()
                .await
                .on::<DescribeClusterRequest>(move |request, _| {
                    let node = DescribeClusterBroker {
                        broker_id: 1,
                        host: "127.0.0.1".to_owned(),
                        port: port(address),
                        ..Default::default()
                    };
                    let cluster_id = "ours".to_owned();
                    let endpoint_type = request.endpoint_type;
                    Action::Answer(DescribeClusterResponse {
                        cluster_id,
                        brokers: vec![node],
                        controller_id: 1,
                        endpoint_type,
                        ..Default::default()
                    })
                });

        let controller = controller.start();
        let config = ClientConfig::builder(ClientKind::Admin)
            .property("bootstrap.controllers", controller.servers());
        let cluster = Cluster::connect(&config.build().expect("valid"), "test")
            .await
            .expect("connects");
        assert_fatal(
            &cluster.controller().await.expect_err("rejected"),
            &cluster_id_of(&other),
        );
    }

    // A controller accepts any ids in ApiVersions, and would serve DeleteTopics.
    let (_, _bootstrap, cluster) =
        connect_with_advertised(Some("ours"), &[(1, port(other_controller))], &[]).await;
    assert_fatal(
        &cluster.controller().await.expect_err("rejected"),
        &cluster_id_of(&other),
    );

    let proxy = Proxy::start().await;
    proxy.forward_to(other_controller);
    let config = ClientConfig::builder(ClientKind::Admin)
        .property("bootstrap.controllers", proxy.address.to_string());
    let own = Cluster::connect(&config.build().expect("valid"), "test")
        .await
        .expect("connects");
    assert_eq!(
        own.controller().await.expect("its own controller").peer(),
        other_controller
    );
}

#[tokio::test]
async fn the_address_of_a_coordinator_is_checked() {
    let bound = FakeBrokerBuilder::new().await;
    let other = SharedMetadata::new(Some("theirs"), &[(1, 1)]).start().await;
    let port = port(other.address);
    let broker = SharedMetadata::new(Some("ours"), &[(1, bound.port())])
        .on(bound)
        .on::<FindCoordinatorRequest>(move |request, _| {
            let found = Coordinator {
                key: request.coordinator_keys[0].clone(),
                node_id: 2,
                host: "127.0.0.1".into(),
                port,
                ..Default::default()
            };
            Action::Answer(FindCoordinatorResponse {
                coordinators: vec![found],
                ..Default::default()
            })
        });

    let broker = broker.start();
    let cluster = connect(&broker.servers(), &[]).await;
    for kind in [CoordinatorKind::Group, CoordinatorKind::Transaction] {
        let coordinator = cluster.coordinator(kind, "key").await.expect("found");
        let error = cluster
            .connection(coordinator, Use::Coordinator)
            .await
            .expect_err("rejected");
        assert!(
            error
                .to_string()
                .contains("belongs to cluster theirs, not to cluster ours"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn a_broker_whose_address_is_stale_counts_as_down() {
    let other = SharedMetadata::new(Some("theirs"), &[(1, 1)]).start().await;
    let healthy = FakeBrokerBuilder::new().await;
    let healthy_port = healthy.port();
    let (view, bootstrap, cluster) = connect_with_advertised(
        Some("ours"),
        &[(1, port(other.address)), (2, healthy_port)],
        &[],
    )
    .await;
    let _healthy = view.on(healthy).start();
    let error = cluster
        .connection(1, Use::General)
        .await
        .expect_err("rejected");
    assert!(
        error.recovery().is_retriable() && error.to_string().contains("belongs to cluster theirs"),
        "{error}"
    );
    assert_eq!(
        port(cluster.any_connection().await.expect("broker 2").peer()),
        healthy_port
    );

    view.move_brokers(&[(1, port(bootstrap.address)), (2, healthy_port)]);
    cluster.recover(&error, None, None).await;
    assert_eq!(
        cluster
            .connection(1, Use::General)
            .await
            .expect("it has moved")
            .peer(),
        bootstrap.address
    );
}

#[tokio::test]
async fn the_client_finds_its_only_broker_at_a_new_address() {
    let other = SharedMetadata::new(Some("theirs"), &[(1, 1)]).start().await;
    let (view, bootstrap, cluster) =
        connect_with_advertised(Some("ours"), &[(1, port(other.address))], &[]).await;
    view.move_brokers(&[(1, port(bootstrap.address))]);
    let error = cluster
        .connection(1, Use::Fetch)
        .await
        .expect_err("rejected");
    cluster.recover(&error, None, None).await;
    assert_eq!(
        cluster
            .connection(1, Use::Fetch)
            .await
            .expect("found")
            .peer(),
        bootstrap.address
    );
}

#[tokio::test]
async fn a_client_that_has_worked_waits_until_the_address_is_right_again() {
    let proxy = Proxy::start().await;
    let other = SharedMetadata::new(Some("theirs"), &[(1, 1)]).start().await;
    let (_, bootstrap, cluster) =
        connect_with_advertised(Some("ours"), &[(1, port(proxy.address))], &[]).await;
    proxy.forward_to(bootstrap.address);
    redirect(&proxy, &cluster, Some(&other)).await;
    assert!(
        cluster
            .connection(1, Use::General)
            .await
            .expect_err("rejected")
            .recovery()
            .is_retriable()
    );
    assert_eq!(refreshed_id(&cluster).await.as_deref(), Ok("ours"));
    proxy.forward_to(bootstrap.address);
    cluster.connection(1, Use::General).await.expect("accepted");
}

#[tokio::test]
async fn the_client_follows_a_cluster_that_is_recreated_at_its_bootstrap_address() {
    for strategy in ["rebootstrap", "none"] {
        let proxy = Proxy::start().await;
        let brokers = [(1, port(proxy.address))];
        let old = SharedMetadata::new(Some("old"), &brokers).start().await;
        let new = SharedMetadata::new(Some("new"), &brokers).start().await;
        proxy.forward_to(old.address);
        let servers = proxy.address.to_string();
        let cluster = connect(&servers, &[("metadata.recovery.strategy", strategy)]).await;
        redirect(&proxy, &cluster, Some(&new)).await;
        assert_eq!(
            refreshed_id(&cluster).await.as_deref(),
            Ok("new"),
            "{strategy}"
        );
        cluster.connection(1, Use::Fetch).await.expect("accepted");
        assert!(cluster.lost_brokers().borrow().is_empty());
    }
}

#[tokio::test]
async fn the_client_stays_with_its_cluster_if_another_takes_the_bootstrap_address() {
    // The healthy node is either a broker that the client knows, or a second bootstrap server.
    for is_advertised in [true, false] {
        let proxy = Proxy::start().await;
        let healthy = Proxy::start().await;
        let brokers = [(1, port(proxy.address)), (2, port(healthy.address))];
        let ours = SharedMetadata::new(Some("ours"), &brokers[..1 + usize::from(is_advertised)])
            .start()
            .await;
        let other = SharedMetadata::new(Some("theirs"), &brokers[..1])
            .start()
            .await;
        proxy.forward_to(ours.address);

        let servers = if is_advertised {
            proxy.address.to_string()
        } else {
            format!("{},{}", proxy.address, healthy.address)
        };
        let cluster = connect(&servers, &[]).await;
        healthy.forward_to(ours.address);
        redirect(&proxy, &cluster, Some(&other)).await;
        assert_eq!(
            refreshed_id(&cluster).await.as_deref(),
            Ok("ours"),
            "{is_advertised}"
        );
    }
}

#[tokio::test]
async fn a_client_with_several_bootstrap_servers_never_changes_its_cluster() {
    let proxy = Proxy::start().await;
    let other_proxy = Proxy::start().await;
    let old = SharedMetadata::new(Some("old"), &[(1, port(proxy.address))])
        .start()
        .await;
    let new = SharedMetadata::new(Some("new"), &[(1, port(other_proxy.address))])
        .start()
        .await;
    proxy.forward_to(old.address);
    let cluster = connect(&format!("{},{}", other_proxy.address, proxy.address), &[]).await;

    other_proxy.forward_to(new.address);
    redirect(&proxy, &cluster, Some(&old)).await;
    assert_eq!(refreshed_id(&cluster).await.as_deref(), Ok("old"));

    redirect(&proxy, &cluster, None).await;
    let error = refreshed_id(&cluster).await.expect_err("refused");
    assert!(
        error.is(ErrorCode::InconsistentClusterId) && !error.recovery().is_retriable(),
        "{error}"
    );

    proxy.forward_to(old.address);
    assert_eq!(refreshed_id(&cluster).await.as_deref(), Ok("old"));
}

#[tokio::test]
async fn a_node_without_a_cluster_id_is_accepted() {
    for (own_id, other_id, max_version, requests) in [
        (Some("ours"), None, 12, 1),
        (Some("ours"), None, 1, 0),
        (None, Some("theirs"), 12, 0),
    ] {
        let node = SharedMetadata::new(other_id, &[(1, 1)])
            .on(FakeBrokerBuilder::new().await)
            .versions(ApiKey::Metadata, 0, max_version)
            .start();
        let (_, _bootstrap, cluster) =
            connect_with_advertised(own_id, &[(1, port(node.address))], &[]).await;
        cluster.connection(1, Use::General).await.expect("accepted");
        assert_eq!(node.requests::<MetadataRequest>().len(), requests);
    }
}

#[tokio::test]
async fn the_cluster_id_check_costs_one_request_per_connection() {
    for (max_version, check) in [(5, ApiKey::ApiVersions), (4, ApiKey::Metadata)] {
        let bound = FakeBrokerBuilder::new()
            .await
            .versions(ApiKey::ApiVersions, 0, max_version)
            .api_versions_up_to(max_version);
        let broker = SharedMetadata::new(Some("ours"), &[(1, bound.port())])
            .on(bound)
            .start();
        let cluster = connect(&broker.servers(), &[]).await;
        for use_ in [Use::General, Use::Fetch, Use::Fetch] {
            cluster.connection(1, use_).await.expect("connects");
        }

        let seen: Vec<_> = broker
            .seen()
            .iter()
            .map(|seen| (seen.connection, seen.key))
            .collect();
        assert_eq!(
            seen,
            [
                (0, ApiKey::ApiVersions),
                (0, ApiKey::Metadata),
                (1, ApiKey::ApiVersions),
                (1, check)
            ]
        );
    }
}

#[tokio::test]
async fn another_node_id_counts_as_a_proxy_unless_the_broker_has_moved_or_the_check_was_asked_for()
{
    let node = Broker::start();
    let id = cluster_id_of(&node);
    let brokers = [(77, port(node.address))];
    let (_, _bootstrap, cluster) = connect_with_advertised(Some(&id), &brokers, &[]).await;
    for use_ in [Use::General, Use::Fetch] {
        cluster.connection(77, use_).await.expect("accepted");
    }
    let (_, _bootstrap, cluster) = connect_with_advertised(
        Some(&id),
        &brokers,
        &[("metadata.cluster.check.enable", "true")],
    )
    .await;
    cluster
        .connection(77, Use::General)
        .await
        .expect_err("rejected");

    let (view, bootstrap, cluster) = connect_with_advertised(Some(&id), &brokers, &[]).await;
    view.move_brokers(&[(77, port(bootstrap.address))]);
    let error = cluster
        .connection(77, Use::Fetch)
        .await
        .expect_err("rejected");
    assert!(
        error
            .to_string()
            .ends_with(&format!("is not broker 77 of cluster {id}")),
        "{error}"
    );
    assert_eq!(
        cluster
            .connection(77, Use::Fetch)
            .await
            .expect("found")
            .peer(),
        bootstrap.address
    );
}

#[tokio::test]
async fn the_cluster_id_check_can_be_disabled() {
    let other = Broker::start();
    let (_, _bootstrap, cluster) = connect_with_advertised(
        Some("ours"),
        &[(1, port(other.address))],
        &[("metadata.cluster.check.enable", "false")],
    )
    .await;
    cluster
        .connection(1, Use::General)
        .await
        .expect("not checked");
}
