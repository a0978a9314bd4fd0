//! A broker's address at which a broker of another cluster answers (KIP-1242).

use ottla::client::cluster::Cluster;
use ottla::client::config::{ClientConfig, ClientKind};
use ottla::client::pool::Use;
use ottla::protocol::messages::{ApiVersionsRequest, MetadataRequest, MetadataResponse};

use super::fake_broker::{Action, Bound, FakeBroker, metadata};
use crate::broker::Broker;

/// Connects to a bootstrap server that names the stranger's address for broker 1. If the broker
/// `moves`, all later answers name the server's own address.
async fn misled(stranger: &Broker, moves: bool, properties: &[(&str, &str)]) -> (FakeBroker, Cluster) {
    let bound = Bound::new().await;
    let mut port = i32::from(stranger.address.port());
    let later = if moves { bound.port() } else { port };
    let bootstrap = bound.on::<MetadataRequest>(move |_, _| {
        let brokers = [(1, std::mem::replace(&mut port, later))];
        Action::Answer(MetadataResponse { cluster_id: Some("ours".to_owned()), ..metadata(&brokers, &[], 0) })
    });
    let bootstrap = bootstrap.start();
    let config = ClientConfig::builder(ClientKind::Admin).flag("bootstrap.servers", bootstrap.servers()).file(properties.iter().copied());
    let cluster = Cluster::connect(&config.build().expect("valid"), "test").await.expect("connects");
    (bootstrap, cluster)
}

#[tokio::test]
async fn the_client_starts_over_and_finds_the_broker() {
    let stranger = Broker::start();
    let (bootstrap, cluster) = misled(&stranger, true, &[]).await;
    let error = cluster.connection(1, Use::Fetch).await.expect_err("a stranger");
    assert!(error.to_string().ends_with("is not broker 1 of cluster ours"), "{error}");
    assert_eq!(cluster.connection(1, Use::Fetch).await.expect("found").peer(), bootstrap.address);
    assert!(bootstrap.requests::<ApiVersionsRequest>().iter().all(|(version, _)| *version == 4), "an older broker is not checked");
}

#[tokio::test]
async fn a_confirmed_address_counts_as_a_proxy_unless_the_check_was_asked_for() {
    let stranger = Broker::start();
    let (_bootstrap, cluster) = misled(&stranger, false, &[]).await;
    cluster.connection(1, Use::General).await.expect("accepted");
    let (_bootstrap, cluster) = misled(&stranger, false, &[("metadata.cluster.check.enable", "true")]).await;
    cluster.connection(1, Use::General).await.expect_err("refused");
}

#[tokio::test]
async fn the_check_can_be_turned_off() {
    let stranger = Broker::start();
    for property in [("metadata.cluster.check.enable", "false"), ("metadata.recovery.strategy", "none")] {
        let (_bootstrap, cluster) = misled(&stranger, true, &[property]).await;
        cluster.connection(1, Use::General).await.expect("not checked");
    }
}
