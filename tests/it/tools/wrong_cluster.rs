//! Tests a cluster that advertises another cluster's address, as with a wrong port mapping.

use std::net::SocketAddr;
use std::path::Path;

use ottla_wire::protocol::messages::MetadataRequest;
use test_support::broker::{Broker, command};
use test_support::call::{Call, call};
use test_support::connection::Connection;
use test_support::ports::free_address;
use test_support::records::batch;

use super::{assert_fails, call_at, run_ok};
use crate::client::proxy::Proxy;

/// Starts a broker that advertises `address`, and also returns its real listening address.
pub(super) fn start_advertising(address: SocketAddr) -> (Broker, SocketAddr) {
    let own = free_address();
    let advertised = format!("advertised.listeners=PLAINTEXT://{address}");
    (
        Broker::start_command(&mut command(&[
            "--ephemeral",
            "--listen",
            &own.to_string(),
            "--override",
            &advertised,
        ])),
        own,
    )
}

fn cluster_id(address: SocketAddr) -> String {
    Connection::open(address)
        .call(&MetadataRequest::default(), 12)
        .cluster_id
        .expect("an id")
}

pub(super) fn with_profiles(home: &Path, line: &str) -> Call {
    call(line).variable("XDG_CONFIG_HOME", &home.to_string_lossy())
}

#[tokio::test]
async fn a_tool_stops_and_names_both_clusters() {
    let other = Broker::start();
    other.connect().create_topic("orders", 1);
    other.connect().produce("orders", 0, batch(&["kept"]), -1);

    let (_broker, address) = start_advertising(other.address);
    let ids = [cluster_id(address), cluster_id(other.address)];
    for line in [
        "kafka-topics --delete --topic orders",
        "kafka-topics --create --topic new",
        "kafka-topics --list",
        "kafka-configs --alter --topic orders --add-config retention.ms=1",
        "kafka-consumer-groups --delete --group billing",
        "kafka-transactions describe --transactional-id payments",
        "kafka-get-offsets --topic orders",
        "kafka-console-producer --topic orders",
        "kafka-console-consumer --topic orders --from-beginning",
        "kafka-console-consumer --topic orders --partition 0 --offset earliest",
        "kafka-console-share-consumer --topic orders",
        "ottla consume orders",
    ] {
        let (program, arguments) = line.split_at(line.find(" --").unwrap_or(line.len()));
        let output = call(&format!(
            "{program} --bootstrap-server {address}{arguments}"
        ))
        .input(b"new\n")
        .output()
        .await;
        let printed =
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let is_the_error = |line: &str| {
            ids.iter().all(|id| line.contains(id)) && line.contains("set advertised.listeners")
        };
        assert!(
            !output.status.success()
                && printed.lines().filter(|line| is_the_error(line)).count() == 1,
            "{line}: {printed}"
        );
        assert!(!printed.contains("kept"), "{line}: {printed}");
    }

    let health = call(&format!("ottla health --bootstrap-server {address}"))
        .output()
        .await;
    let printed = String::from_utf8_lossy(&[health.stdout, health.stderr].concat()).into_owned();
    assert!(
        !health.status.success() && printed.contains(&format!("belongs to cluster {}", ids[1])),
        "{printed}"
    );

    assert_eq!(
        run_ok(call_at(&other, "kafka-topics|--list")).await,
        "orders\n"
    );
    assert_eq!(
        other.connect().everything("orders"),
        [(0, "kept".to_owned())]
    );
}

#[tokio::test]
async fn a_read_only_profile_is_not_changed_through_another_profile() {
    let home = tempfile::tempdir().expect("a directory");
    let run = |line: &str| with_profiles(home.path(), line);
    let prod = Broker::start();
    prod.connect().create_topic("orders", 1);
    let (_dev, dev) = start_advertising(prod.address);
    run_ok(run(&format!(
        "ottla profile create prod --bootstrap-server {} --read-only",
        prod.address
    )))
    .await;
    run_ok(run(&format!(
        "ottla profile create dev --bootstrap-server {dev}"
    )))
    .await;
    let unchecked = "--command-property metadata.cluster.check.enable=false";
    run_ok(run(&format!(
        "ottla profile create unchecked --bootstrap-server {dev} {unchecked}"
    )))
    .await;

    // Run twice: the first time, the tools do not know the cluster id of `prod` yet.
    for _ in 0..2 {
        assert_fails(
            run("ottla topics delete orders --profile dev"),
            "set advertised.listeners",
        )
        .await;
        assert_fails(
            run("ottla topics delete orders --profile unchecked"),
            "profile 'prod' is read-only",
        )
        .await;
        assert_eq!(run_ok(run("ottla topics --profile prod")).await, "orders\n");
    }

    // A second profile for the same cluster may make changes, even through a tunnel.
    let tunnel = Proxy::start().await;
    tunnel.forward_to(prod.address);
    run_ok(run(&format!(
        "ottla profile create admin --bootstrap-server {}",
        tunnel.address
    )))
    .await;
    run_ok(run("ottla topics delete orders --profile admin")).await;
}

#[tokio::test]
async fn the_guard_holds_if_both_clusters_have_the_default_id_of_the_image() {
    let home = tempfile::tempdir().expect("a directory");
    let run = |line: &str| with_profiles(home.path(), line);
    let prod = free_address();
    let dev = free_address();
    let mut brokers = Vec::new();

    for (name, address) in [("prod", prod), ("dev", dev)] {
        let file = home.path().join(format!("{name}.properties"));
        let controller = free_address();
        let properties = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.bootstrap.servers={controller}\n\
             listeners=PLAINTEXT://{address},CONTROLLER://{controller}\nadvertised.listeners=PLAINTEXT://{prod}\n\
             controller.listener.names=CONTROLLER\nlog.dirs={}\n",
            home.path().join(name).display()
        );
        std::fs::write(&file, properties).expect("written");
        run_ok(call(&format!(
            "kafka-storage format --standalone --cluster-id 5L6g3nShT-eMCtK--X86sw --config {}",
            file.display()
        )))
        .await;
        brokers.push(Broker::start_command(&mut command(&[
            "--config",
            &file.display().to_string(),
        ])));
    }

    Connection::open(prod).create_topic("orders", 1);
    run_ok(run(&format!(
        "ottla profile create prod --bootstrap-server {prod} --read-only"
    )))
    .await;
    run_ok(run(&format!(
        "ottla profile create dev --bootstrap-server {dev}"
    )))
    .await;
    run_ok(run(&format!(
        "ottla profile create admin --bootstrap-server {prod}"
    )))
    .await;
    assert_fails(
        run("ottla topics delete orders --profile dev"),
        "profile 'prod' is read-only",
    )
    .await;
    assert_eq!(run_ok(run("ottla topics --profile prod")).await, "orders\n");
    run_ok(run("ottla topics delete orders --profile admin")).await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_guard_holds_if_a_tunnel_is_redirected_under_a_running_producer() {
    let home = tempfile::tempdir().expect("a directory");
    let run = |line: &str| with_profiles(home.path(), line);
    let tunnel = Proxy::start().await;
    let prod = Broker::start();
    let (_dev, dev) = start_advertising(tunnel.address);
    Connection::open(dev).create_topic("orders", 1);
    prod.connect().create_topic("orders", 1);
    run_ok(run(&format!(
        "ottla profile create prod --bootstrap-server {} --read-only",
        prod.address
    )))
    .await;
    run_ok(run(&format!(
        "ottla profile create dev --bootstrap-server {}",
        tunnel.address
    )))
    .await;

    run_ok(run("ottla topics --profile prod")).await;
    for target in [
        "--profile dev".to_owned(),
        format!("--bootstrap-server {}", tunnel.address),
    ] {
        tunnel.forward_to(dev);
        let mut screen = super::screen::Screen::start(run(&format!(
            "kafka-console-producer --topic orders --sync {target}"
        )));
        screen.shows(&[">"]).await;
        tunnel.forward_to(prod.address);
        screen.keys("new\r");
        assert_eq!(screen.ends().await, Some(1));
        assert!(
            String::from_utf8_lossy(&screen.bytes()).contains("profile 'prod' is read-only"),
            "{target}"
        );
    }

    assert_eq!(prod.connect().everything("orders"), []);
}
