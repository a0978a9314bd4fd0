//! Tests of a node whose only request thread is blocked.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use ottla_control_plane::config::BrokerConfig;
use ottla_service::ports::ChildPorts;
use ottla_wire::protocol::frame::encode_request;
use ottla_wire::protocol::messages::ApiVersionsRequest;

use super::server::Server;

const TIMEOUT: Duration = Duration::from_secs(60);

fn wait_until(what: &str, is_true: impl Fn() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !is_true() {
        assert!(Instant::now() < deadline, "waited in vain until {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn send(port: u16, request: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("connected");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a socket");
    stream.write_all(request).expect("sent");
    stream
}

#[test]
fn a_stuck_broker_is_fenced_while_its_controller_and_probes_answer() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .expect("a runtime");
    let dir = tempfile::tempdir().expect("a directory");
    let reserved = runtime.block_on(ChildPorts::reserve("127.0.0.1", 2));
    let reserved = reserved.expect("free ports");
    let controller_port = reserved.ports[0];
    let metrics_port = reserved.ports[1];
    let listeners = format!("PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{controller_port}");
    let properties = [
        ("process.roles", "broker,controller"),
        ("node.id", "1"),
        ("listeners", &listeners),
        ("controller.listener.names", "CONTROLLER"),
        (
            "controller.quorum.voters",
            &format!("1@127.0.0.1:{controller_port}"),
        ),
        ("metrics.listener", &format!("127.0.0.1:{metrics_port}")),
        ("log.dirs", &dir.path().display().to_string()),
        ("broker.heartbeat.interval.ms", "100"),
        ("broker.session.timeout.ms", "1500"),
    ]
    .map(|(name, value)| (name.to_owned(), value.to_owned()));
    let config = BrokerConfig::from_properties(&properties.into()).expect("valid");
    let starting = Server::start_with_config(Arc::new(config));
    let server = runtime.block_on(starting).expect("started");

    let is_active = || server.broker().image().cluster.is_active(1);
    let health = || {
        let mut response = String::new();
        send(
            metrics_port,
            b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n",
        )
        .read_to_string(&mut response)
        .expect("a response");
        response
    };

    let (release, released) = mpsc::channel::<()>();
    runtime.spawn(async move { released.recv() });
    wait_until("the broker is fenced", || !is_active());
    wait_until("it is unhealthy", || health().ends_with("are stuck\n"));
    let request = encode_request(1, None, &ApiVersionsRequest::default(), 0).expect("encodes");
    send(controller_port, &request.to_bytes())
        .read_exact(&mut [0; 8])
        .expect("the controller responds");

    drop(release);
    wait_until("the broker is unfenced", is_active);
    wait_until("it is healthy", || health().ends_with("ok\n"));

    runtime.block_on(server.shutdown());
    assert!(TcpStream::connect(("127.0.0.1", metrics_port)).is_err());
}
