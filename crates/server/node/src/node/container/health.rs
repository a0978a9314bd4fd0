//! The container health check. It contacts only the node's own ports, without credentials.
//!
//! Invariant: the check depends on no other node or advertised host name. Docker Swarm adds a
//! container to DNS only once it is healthy, so controllers would otherwise deadlock.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;
use ottla_control_plane::config::endpoint::is_wildcard;
use ottla_control_plane::config::{BrokerConfig, Endpoint, SecurityProtocol};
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

fn addresses_file(file: &Path) -> PathBuf {
    file.with_extension("addresses")
}

/// Writes the resolved listener addresses next to the properties file. The health check cannot
/// resolve them, because it lacks the environment variables set by startup scripts.
pub(super) fn write_addresses_file(file: &Path, config: &BrokerConfig) -> io::Result<()> {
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
    std::fs::write(addresses_file(file), lines.concat())
}

/// Returns the file from which to read listener addresses, given the node's properties `file`.
pub(super) fn properties_file(file: &Path) -> PathBuf {
    Some(addresses_file(file))
        .filter(|noted| noted.exists())
        .unwrap_or_else(|| file.to_owned())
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
    let Some(clients) = config
        .broker_listeners()
        .find(is_plain)
        .or_else(|| config.broker_listeners().next())
    else {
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
        match (
            probe_listener(clients),
            controller.filter(|_| !is_sole_voter),
        ) {
            (Err(error), Some(controller)) if error.kind() == ErrorKind::ConnectionRefused => {
                if began.elapsed() >= QUORUM_TIMEOUT {
                    return probe_listener(controller).with_context(|| failure(controller));
                }
                std::thread::sleep(POLL_INTERVAL);
            }
            (answer, _) => return answer.with_context(|| failure(clients)),
        }
    }
}

/// Connects to a listener. On PLAINTEXT listeners, also waits for an ApiVersions response.
fn probe_listener(endpoint: &Endpoint) -> io::Result<()> {
    let host = endpoint
        .host
        .as_deref()
        .filter(|host| !is_wildcard(host))
        .unwrap_or("127.0.0.1");
    let mut failure = io::Error::from(ErrorKind::AddrNotAvailable);
    for address in (host, endpoint.port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, RESPONSE_TIMEOUT) {
            Ok(_) if endpoint.security_protocol != SecurityProtocol::Plaintext => return Ok(()),
            Ok(mut stream) => {
                stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
                stream.write_all(&API_VERSIONS)?;
                // Read the whole response, so that closing the socket does not cause a TCP reset.
                let mut length = [0; 4];
                stream.read_exact(&mut length)?;
                return io::copy(
                    &mut stream.take(u32::from_be_bytes(length).into()),
                    &mut io::sink(),
                )
                .map(drop);
            }
            // Keep "connection refused" over later errors, which may only mean that IPv6 is off.
            Err(_) if failure.kind() == ErrorKind::ConnectionRefused => {}
            Err(error) => failure = error,
        }
    }
    Err(failure)
}
