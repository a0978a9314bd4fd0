//! The container health check. It contacts only the container's own ports, without credentials.
//!
//! Invariant: the check depends on no other node or advertised host name. Docker Swarm adds a
//! container to DNS only once it is healthy, so controllers would otherwise deadlock.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use ottla_control_plane::config::{BrokerConfig, Endpoint, SecurityProtocol};
use ottla_service::ports::is_wildcard;
use ottla_wire::common::address::{BracketMode, split_host_port};
use ottla_wire::common::config_providers;

/// The properties that determine a node's listener addresses.
const ADDRESS_PROPERTIES: [&str; 11] = [
    "advertised.listeners",
    "broker.id",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    "node.id",
    "process.roles",
    "security.inter.broker.protocol",
];

/// How long the check waits for the broker once its controller is up. Nodes started together
/// usually form a quorum by then, so dependent containers find them ready.
const QUORUM_TIMEOUT: Duration = Duration::from_millis(2500);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A length-prefixed ApiVersions v0 request with correlation id 0 and a null client id.
const API_VERSIONS: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 0, 0xff, 0xff];

/// The most that is read of a service's response.
const MAX_RESPONSE_BYTES: u64 = 64 * 1024;

/// Writes the resolved listener addresses to the first writable file. The health check cannot
/// resolve them, because it lacks the environment variables set by startup scripts.
pub(super) fn write_addresses_file(
    [first, second]: &[PathBuf; 2],
    config: &BrokerConfig,
) -> io::Result<()> {
    let is_address = |name: &str| {
        ADDRESS_PROPERTIES.contains(&name) && (name != "process.roles" || config.roles_are_given())
    };
    let addresses = config
        .originals()
        .iter()
        .filter(|(name, _)| is_address(name));
    let lines: Vec<String> = addresses
        .map(|(name, value)| format!("{name}={}\n", value.replace(['\r', '\n'], " ")))
        .collect();
    let text = lines.concat();
    std::fs::write(first, &text).or_else(|_| std::fs::write(second, &text))
}

/// Succeeds if the service at `HOST:PORT` is serving. Its probes need neither TLS nor a login.
pub(super) fn check_service(address: &str) -> anyhow::Result<()> {
    let ask = || -> anyhow::Result<()> {
        let (host, port) = split_host_port(address, BracketMode::Any).unwrap_or_default();
        let mut stream = connect(host, port.parse()?)?;
        stream.write_all(b"GET /serving HTTP/1.0\r\n\r\n")?;

        let mut status_line = [0; "HTTP/1.0 200".len()];
        stream.read_exact(&mut status_line)?;
        // Read the rest, so that closing the socket does not cause a TCP reset.
        let _ = io::copy(&mut stream.take(MAX_RESPONSE_BYTES), &mut io::sink());

        let status_line = String::from_utf8_lossy(&status_line);
        ensure!(status_line.ends_with(" 200"), "it answers {status_line:?}");
        Ok(())
    };
    ask().with_context(|| format!("the service at {address} is not serving"))
}

/// Succeeds if the node is serving clients, or is a controller waiting for a quorum.
pub(super) fn check(mut properties: BTreeMap<String, String>) -> anyhow::Result<()> {
    properties.retain(|name, _| {
        ADDRESS_PROPERTIES.contains(&name.as_str()) || name.starts_with("config.providers")
    });
    config_providers::resolve(&mut properties)?;
    let config = BrokerConfig::from_properties(&properties)?;
    let failure = |endpoint: &Endpoint| {
        format!(
            "listener {} does not answer on port {}",
            endpoint.listener, endpoint.port
        )
    };
    let controller = config.controller_listeners().next();
    let is_plain = |endpoint: &&Endpoint| endpoint.security_protocol == SecurityProtocol::Plaintext;

    // Prefer a PLAINTEXT listener, on which the probe can send a request.
    let plain = config.broker_listeners().find(is_plain);
    let Some(client_listener) = plain.or_else(|| config.broker_listeners().next()) else {
        return controller.map_or(Ok(()), |controller| {
            probe_listener(controller).with_context(|| failure(controller))
        });
    };

    let is_sole_voter = !config.roles_are_given()
        || config
            .quorum_voters()
            .map(|(id, _)| id)
            .eq([config.node_id]);
    let began = Instant::now();

    loop {
        let answer = probe_listener(client_listener);
        let is_closed = answer
            .as_ref()
            .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused);
        let Some(controller) = controller.filter(|_| is_closed && !is_sole_voter) else {
            return answer.with_context(|| failure(client_listener));
        };

        // The broker's port opens only once there is a quorum, which needs the other containers.
        if began.elapsed() >= QUORUM_TIMEOUT {
            return probe_listener(controller).with_context(|| failure(controller));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Connects to a listener. On PLAINTEXT listeners, also waits for an ApiVersions response.
fn probe_listener(endpoint: &Endpoint) -> io::Result<()> {
    let mut stream = connect(endpoint.host.as_deref().unwrap_or_default(), endpoint.port)?;
    if endpoint.security_protocol != SecurityProtocol::Plaintext {
        return Ok(());
    }
    stream.write_all(&API_VERSIONS)?;

    // Read the whole response, so that closing the socket does not cause a TCP reset.
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut response = stream.take(u32::from_be_bytes(length).into());
    io::copy(&mut response, &mut io::sink()).map(drop)
}

/// Connects to a port that this container has bound on `host`.
fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let host = if is_wildcard(host) { "127.0.0.1" } else { host };
    let mut failure = io::Error::from(ErrorKind::AddrNotAvailable);
    for address in (host, port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, RESPONSE_TIMEOUT) {
            Ok(stream) => {
                stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
                return Ok(stream);
            }
            // Keep "connection refused" over later errors, which may only mean that IPv6 is off.
            Err(_) if failure.kind() == ErrorKind::ConnectionRefused => {}
            Err(error) => failure = error,
        }
    }
    Err(failure)
}
