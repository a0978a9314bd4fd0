//! Tests of the controller listener on a combined broker and controller.

use std::net::SocketAddr;

use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::messages::{
    ApiVersionsRequest, ControllerRegistrationRequest, DescribeClusterRequest,
};
use test_support::broker::{Broker, command};
use test_support::connection::{Connection, produce_request};
use test_support::ports::free_address;
use test_support::records::batch;
use test_support::wait::wait_until;

/// Starts a node with Kafka's example listeners on free ports. Returns its controller address.
pub(crate) fn node() -> (tempfile::TempDir, Broker, SocketAddr) {
    let controller = free_address();
    let dir = tempfile::tempdir().expect("a temporary directory");
    let file = dir.path().join("server.properties");
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.bootstrap.servers={controller}\n\
         listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://{controller}\ncontroller.listener.names=CONTROLLER\n\
         inter.broker.listener.name=PLAINTEXT\n"
    );
    std::fs::write(&file, text).expect("written");
    let broker = Broker::start_command(&mut command(&[
        "--ephemeral",
        "--config",
        &file.display().to_string(),
    ]));
    (dir, broker, controller)
}

#[test]
fn the_controller_advertises_itself_and_serves_admin_requests() {
    let (_dir, broker, address) = node();
    let mut controller = Connection::open(address);
    let described = controller.call(
        &DescribeClusterRequest {
            endpoint_type: 2,
            ..Default::default()
        },
        1,
    );

    let [node] = &described.brokers[..] else {
        panic!("{described:?}")
    };
    assert_eq!(
        (node.broker_id, node.host.as_str(), node.port),
        (1, "127.0.0.1", i32::from(address.port()))
    );
    assert_eq!((described.endpoint_type, described.controller_id), (2, 1));

    controller.create_topic("made-by-the-controller", 1);
    let written = broker
        .connect()
        .produce("made-by-the-controller", 0, batch(&["x"]), -1);
    assert_eq!(written.base_offset, 0);
}

#[test]
fn a_second_node_starts_with_the_same_properties_file() {
    let (dir, _first, address) = node();
    let second = Broker::start_command(&mut command(&[
        "--ephemeral",
        "--config",
        &dir.path().join("server.properties").display().to_string(),
    ]));
    second.connect().create_topic("of-the-second", 1);

    let mut controller = Connection::open(address);
    let described = controller.call(
        &DescribeClusterRequest {
            endpoint_type: 2,
            ..Default::default()
        },
        1,
    );
    assert_eq!(
        described.brokers[0].port,
        i32::from(address.port()),
        "the first still has it"
    );
}

#[test]
fn a_controller_warns_when_another_process_registers_with_its_id() {
    let dir = tempfile::tempdir().expect("a directory");
    let address = free_address();
    let log = dir.path().join("log");
    let listeners = format!("--override=listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://{address}");
    let _broker = Broker::start_command(
        command(&[
            "--data",
            &dir.path().join("data").display().to_string(),
            &listeners,
        ])
        .env("KAFKA_LOG", "info")
        .stderr(std::fs::File::create(&log).expect("a file")),
    );
    let has_warned = || {
        let text = std::fs::read_to_string(&log).expect("readable");
        text.contains("another process has registered as controller 1")
    };
    assert!(!has_warned());

    let other = ControllerRegistrationRequest {
        controller_id: 1,
        ..Default::default()
    };
    let mut controller = Connection::open(address);
    wait_until("the warning", || {
        assert_eq!(controller.call(&other, 0).error_code, 0);
        has_warned()
    });
}

#[test]
fn each_listener_lists_and_serves_its_own_apis() {
    let (_dir, broker, address) = node();
    let request = ApiVersionsRequest {
        client_software_name: "test".to_owned(),
        client_software_version: "1".to_owned(),
        ..Default::default()
    };
    let lists = |connection: &mut Connection, key: ApiKey| {
        connection
            .call(&request, 4)
            .api_keys
            .iter()
            .any(|api| api.api_key == key.code())
    };

    let mut controller = Connection::open(address);
    let mut clients = broker.connect();
    for (key, is_controllers) in [
        (ApiKey::DescribeQuorum, true),
        (ApiKey::UpdateFeatures, true),
        (ApiKey::Metadata, false),
    ] {
        assert!(lists(&mut clients, key), "{key:?}");
        assert_eq!(lists(&mut controller, key), is_controllers, "{key:?}");
    }

    controller.send(&produce_request("t", 0, batch(&["x"]), -1), 9);
    assert!(controller.is_closed());
}
