//! Binds a node's listeners and determines their advertised addresses.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::sync::Arc;

use ottla_client_core::host_and_port;
use ottla_control_plane::authentication::{Authentication, ListenerSecurity};
use ottla_control_plane::config::{
    BrokerConfig, DynamicConfig, Endpoint, METRICS_LISTENER, split_scheme,
};
use ottla_log::metadata::image;
use ottla_log::raft::voters::VoterEndpoint;
use ottla_server_common::request_context::ListenerKind;
use ottla_service::ports::{self, ReservedSocket, is_wildcard};
use ottla_wire::common::address::{BracketMode, split_host_port};
use tokio::net::TcpListener;
use tracing::{info, warn};

use super::host_name;
use super::ports::socket_options;
use crate::node::start_error::StartError;

/// A listener bound to its port, with sockets that are listening or still [`ReservedSocket`]s.
pub(crate) struct BoundListener<Socket = TcpListener> {
    pub(crate) name: Arc<str>,
    pub(crate) kind: ListenerKind,
    /// `None` if the listener is PLAINTEXT.
    pub(crate) security: Option<Arc<ListenerSecurity>>,
    pub(crate) sockets: Vec<Socket>,
    pub(crate) port: u16,
}

impl BoundListener<ReservedSocket> {
    pub(crate) fn listen(self) -> Result<BoundListener, StartError> {
        let BoundListener {
            name,
            kind,
            security,
            sockets,
            port,
        } = self;
        Ok(BoundListener {
            name,
            kind,
            security,
            sockets: listen(sockets)?,
            port,
        })
    }
}

fn listen(sockets: Vec<ReservedSocket>) -> Result<Vec<TcpListener>, StartError> {
    let listen_on = |socket: ReservedSocket| {
        let address = socket
            .local_addr()
            .map(|address| address.to_string())
            .unwrap_or_default();
        socket
            .listen()
            .map_err(|source| StartError::Listen { address, source })
    };
    sockets.into_iter().map(listen_on).collect()
}

/// The bound port of each listener, by listener name.
pub(crate) type Ports = BTreeMap<Arc<str>, u16>;

/// Reserves the port of every listener, so that the ports are known before they are advertised.
/// `is_alone` says that the node is a broker and the only controller.
pub(crate) async fn open(
    configs: &DynamicConfig,
    authentication: &Authentication,
    is_alone: bool,
) -> Result<(Vec<BoundListener<ReservedSocket>>, Ports), StartError> {
    let config = configs.static_config();
    let mut bound = Vec::new();
    let mut ports = Ports::new();
    for endpoint in &config.listeners {
        let security = match authentication
            .secure_listener(endpoint, &configs.current())
            .await
        {
            Ok(security) => security,
            // Not fatal on a single combined node, whose broker calls its controller in-process.
            Err(error) if is_alone && kind(endpoint, config) == ListenerKind::Controller => {
                warn!("listener {} stays closed: {error}", endpoint.listener);
                continue;
            }
            Err(error) => {
                let is_dynamic = configs
                    .current()
                    .differences(config)
                    .any(|name| error.0.contains(name));
                let origin = if is_dynamic {
                    " (kafka-configs has set this, which overrides the properties file)"
                } else {
                    ""
                };
                return Err(StartError::Config(format!(
                    "listener {}: {error}{origin}",
                    endpoint.listener
                )));
            }
        };

        if let Some(opened) = open_one(endpoint, security, config, &ports).await? {
            ports.insert(Arc::clone(&opened.name), opened.port);
            bound.push(opened);
        }
    }

    Ok((bound, ports))
}

/// Reserves the port of one listener. `others` are the ports already reserved.
pub(crate) async fn open_one(
    endpoint: &Endpoint,
    security: Option<Arc<ListenerSecurity>>,
    config: &BrokerConfig,
    others: &Ports,
) -> Result<Option<BoundListener<ReservedSocket>>, StartError> {
    let kind = kind(endpoint, config);
    let host = endpoint.host.as_deref().unwrap_or_default();
    let (sockets, port) = match reserve(host, endpoint.port, config, others).await {
        Err(error) if kind == ListenerKind::Controller => {
            // Several nodes on one machine may share a properties file and differ only in --listen
            // and --data. Then they have the same controller port, and only one of them can open
            // it.
            warn!(
                "listener {} stays closed: {error}; tools cannot use --bootstrap-controller with \
                 this node",
                endpoint.listener
            );
            return Ok(None);
        }
        listening => listening?,
    };

    if security.is_some() {
        info!(
            "listener {} speaks {} on port {port}",
            endpoint.listener, endpoint.security_protocol
        );
    }

    Ok(Some(BoundListener {
        name: endpoint.listener.as_str().into(),
        kind,
        security,
        sockets,
        port,
    }))
}

pub(super) fn kind(endpoint: &Endpoint, config: &BrokerConfig) -> ListenerKind {
    if config
        .controller_listener_names
        .contains(&endpoint.listener)
    {
        ListenerKind::Controller
    } else {
        ListenerKind::Broker
    }
}

/// Opens the endpoint for metrics if one is configured, and logs its address.
pub(crate) async fn open_metrics(config: &BrokerConfig) -> Result<Vec<TcpListener>, StartError> {
    let Some(address) = config
        .originals()
        .get(METRICS_LISTENER)
        .filter(|address| !address.is_empty())
    else {
        return Ok(Vec::new());
    };

    let invalid =
        || StartError::Config(format!("{METRICS_LISTENER}={address}: expected HOST:PORT"));
    let (scheme, rest) = split_scheme(address);
    let (host, port) = split_host_port(rest, BracketMode::Any)
        .filter(|(host, _)| !host.contains('/'))
        .ok_or_else(invalid)?;
    let port: u16 = port.parse().map_err(|_| invalid())?;

    // The metrics port is bound first, so check that it does not conflict with a Kafka listener.
    let address_of = |host: &str| {
        host.parse::<IpAddr>()
            .ok()
            .filter(|address| !address.is_unspecified())
    };
    let has_other_address = |other: &Endpoint| {
        address_of(host)
            .zip(other.host.as_deref().and_then(address_of))
            .is_some_and(|(a, b)| a != b)
    };

    if let Some(other) = config
        .listeners
        .iter()
        .find(|other| port != 0 && other.port == port && !has_other_address(other))
    {
        let source = io::Error::new(
            ErrorKind::AddrInUse,
            format!(
                "this node's listener {} has the port already",
                other.listener
            ),
        );
        return Err(StartError::Listen {
            address: address.clone(),
            source,
        });
    }

    let (sockets, port) = reserve(host, port, config, &Ports::new()).await?;
    let listeners = listen(sockets)?;
    info!(
        "metrics on {scheme}://{}/metrics",
        host_and_port(if is_wildcard(host) { "localhost" } else { host }, port)
    );
    Ok(listeners)
}

/// Reserves `port` at every address of `host`. The error names a conflicting listener.
async fn reserve(
    host: &str,
    port: u16,
    config: &BrokerConfig,
    others: &Ports,
) -> Result<(Vec<ReservedSocket>, u16), StartError> {
    let failed = |source: io::Error| {
        let own = others
            .iter()
            .find(|&(_, &taken)| taken == port)
            .filter(|_| source.kind() == ErrorKind::AddrInUse);
        let source = match own {
            Some((name, _)) => io::Error::new(
                source.kind(),
                format!("this node's listener {name} has the port already"),
            ),
            None => source,
        };

        StartError::Listen {
            address: host_and_port(if host.is_empty() { "0.0.0.0" } else { host }, port),
            source,
        }
    };

    let listeners = ports::open(host, port, socket_options(config))
        .await
        .map_err(failed)?;
    let port = listeners[0].local_addr().map_err(failed)?.port();
    Ok((listeners, port))
}

pub(crate) struct AdvertisedAddresses {
    pub(crate) brokers: Vec<image::Endpoint>,
    /// The first listener of `controller.listener.names`, if its port is open.
    pub(crate) controller: Option<VoterEndpoint>,
}

/// Returns the advertised hosts with the bound ports. Wildcard listeners use the machine's name.
pub(crate) async fn advertised(config: &BrokerConfig, ports: &Ports) -> AdvertisedAddresses {
    let is_open = |endpoint: &&Endpoint| ports.contains_key(endpoint.listener.as_str());
    let first = config.controller_listener_names.first();
    let controller = config
        .controller_listeners()
        .filter(is_open)
        .find(|endpoint| Some(&endpoint.listener) == first);
    let controller = controller.map(|endpoint| advertised_controller(config, endpoint));

    // The machine's name takes a DNS lookup, so get it only if it is needed.
    let are_all_named = config
        .advertised_listeners
        .iter()
        .chain(&controller)
        .all(|endpoint| named_host(endpoint).is_some());
    let machine = if are_all_named {
        String::new()
    } else {
        host_name::fully_qualified_name(listener_without_address(config, controller.as_ref())).await
    };

    let host = |endpoint: &Endpoint| named_host(endpoint).unwrap_or(&machine).to_owned();
    let port = |endpoint: &Endpoint| match endpoint.port {
        0 => ports.get(endpoint.listener.as_str()).copied().unwrap_or(0),
        port => port,
    };

    let brokers = config
        .advertised_listeners
        .iter()
        .map(|endpoint| image::Endpoint {
            name: endpoint.listener.clone(),
            host: host(endpoint),
            port: port(endpoint),
            security_protocol: endpoint.security_protocol.code(),
        });

    AdvertisedAddresses {
        brokers: brokers.collect(),
        controller: controller.map(|endpoint| VoterEndpoint {
            host: host(&endpoint),
            port: port(&endpoint),
            name: endpoint.listener,
        }),
    }
}

fn named_host(endpoint: &Endpoint) -> Option<&str> {
    endpoint.host.as_deref().filter(|host| !is_wildcard(host))
}

/// Returns the first listener that clients or nodes can find only by the machine's name. Nodes find
/// a controller that is in `controller.quorum.voters` at the address that is given there.
fn listener_without_address<'a>(
    config: &'a BrokerConfig,
    controller: Option<&'a Endpoint>,
) -> Option<&'a str> {
    let is_listed = config.quorum_voters().any(|(id, _)| id == config.node_id);
    config
        .advertised_listeners
        .iter()
        .chain(controller.filter(|_| !is_listed))
        .find(|endpoint| named_host(endpoint).is_none())
        .map(|endpoint| endpoint.listener.as_str())
}

/// Returns the controller's listener, with the address from `advertised.listeners` if there is one.
fn advertised_controller(config: &BrokerConfig, listener: &Endpoint) -> Endpoint {
    let advertised = config
        .advertised_controller_listeners
        .iter()
        .find(|advertised| advertised.listener == listener.listener);
    advertised.unwrap_or(listener).clone()
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOTERS: (&str, &str) = ("controller.quorum.voters", "1@kafka:9093");
    const BOOTSTRAP: (&str, &str) = ("controller.quorum.bootstrap.servers", "kafka:9093");
    const ADVERTISED: (&str, &str) = ("advertised.listeners", "PLAINTEXT://kafka:9092");

    /// Returns the listener that a node warns about if its machine's name does not resolve.
    fn reported(overrides: &[(&str, &str)]) -> Option<String> {
        let common = [
            ("node.id", "1"),
            ("process.roles", "broker,controller"),
            ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
            ("controller.listener.names", "CONTROLLER"),
        ];
        let properties = common
            .iter()
            .chain(overrides)
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        let config = BrokerConfig::from_properties(&properties).expect("valid");

        let listener = config.controller_listeners().next().expect("a listener");
        let controller = advertised_controller(&config, listener);
        listener_without_address(&config, Some(&controller)).map(str::to_owned)
    }

    #[test]
    fn an_unresolvable_name_is_not_reported_if_all_addresses_are_configured() {
        let both = (
            "advertised.listeners",
            "PLAINTEXT://kafka:9092,CONTROLLER://kafka:9093",
        );

        assert_eq!(reported(&[VOTERS, ADVERTISED]), None);
        assert_eq!(reported(&[BOOTSTRAP, both]), None);
    }

    #[test]
    fn an_unresolvable_name_is_reported_with_the_listener_that_needs_it() {
        assert_eq!(reported(&[VOTERS]).as_deref(), Some("PLAINTEXT"));
        assert_eq!(
            reported(&[BOOTSTRAP, ADVERTISED]).as_deref(),
            Some("CONTROLLER")
        );
    }
}
