//! Tests of adding and removing listeners at runtime.

use std::net::TcpStream;

use ottla_wire::protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_wire::protocol::messages::{IncrementalAlterConfigsRequest, MetadataRequest};
use test_support::broker::Broker;
use test_support::connection::Connection;
use test_support::files::data_dir;
use test_support::ports::free_address;
use test_support::wait::wait_until;

use super::*;

const SET: i8 = 0;
const DELETE: i8 = 1;
const BROKER: i8 = 4;

/// Alters broker 1's configs, and returns the error code and message.
fn alter(
    connection: &mut Connection,
    changes: &[(&str, i8, Option<&str>)],
) -> (ErrorCode, Option<String>) {
    let configs = changes
        .iter()
        .map(|&(name, config_operation, value)| AlterableConfig {
            name: name.to_owned(),
            config_operation,
            value: value.map(str::to_owned),
            ..Default::default()
        });

    let resource = AlterConfigsResource {
        resource_type: BROKER,
        resource_name: "1".to_owned(),
        configs: configs.collect(),
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest {
        resources: vec![resource],
        ..Default::default()
    };
    let answer = connection.call(&request, 1).responses.remove(0);
    (
        ErrorCode::from_code(answer.error_code),
        answer.error_message,
    )
}

fn advertised_ports(connection: &mut Connection) -> Vec<i32> {
    connection
        .call(&MetadataRequest::default(), 12)
        .brokers
        .iter()
        .map(|broker| broker.port)
        .collect()
}

#[test]
fn a_new_listener_serves_clients_at_once_and_after_a_restart() {
    let (_keep, dir) = data_dir();
    let external = free_address();
    let listeners = format!("PLAINTEXT://127.0.0.1:0,EXT://{external}");
    let broker = Broker::start_in(&dir);
    let mut connection = broker.connect();
    let changes = [
        (
            "listener.security.protocol.map",
            SET,
            Some("PLAINTEXT:PLAINTEXT,EXT:PLAINTEXT"),
        ),
        ("listeners", SET, Some(&*listeners)),
    ];
    assert_eq!(alter(&mut connection, &changes).0, ErrorCode::None);
    let is_open = || TcpStream::connect(external).is_ok();
    let serves_clients = || {
        is_open()
            && advertised_ports(&mut Connection::open(external)) == [i32::from(external.port())]
    };
    wait_until("the new listener serves clients", serves_clients);
    assert_eq!(
        advertised_ports(&mut connection),
        [i32::from(broker.address.port())]
    );
    assert_eq!(broker.terminate(), Some(0));

    let broker = Broker::start_in(&dir);
    wait_until(
        "the new listener serves clients after a restart",
        serves_clients,
    );
    assert_eq!(
        alter(&mut broker.connect(), &[("listeners", DELETE, None)]).0,
        ErrorCode::None
    );
    wait_until("the listener is closed", || !is_open());
    assert_eq!(
        advertised_ports(&mut broker.connect()),
        [i32::from(broker.address.port())]
    );
}

#[test]
fn ineffective_listener_changes_are_rejected() {
    let broker = Broker::start();
    for (listeners, reason) in [
        (
            "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:1",
            "ssl.keystore.location",
        ),
        (
            "PLAINTEXT://127.0.0.1:1",
            "listener PLAINTEXT has its address in the node's properties",
        ),
    ] {
        let (code, text) = alter(
            &mut broker.connect(),
            &[("listeners", SET, Some(listeners))],
        );
        assert_eq!(code, ErrorCode::InvalidRequest);
        assert!(
            text.as_deref().is_some_and(|text| text.contains(reason)),
            "{text:?}"
        );
    }
}
