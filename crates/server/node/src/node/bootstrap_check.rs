//! Checks whether an unformatted node may bootstrap a new cluster. It may not if its config refers
//! to other nodes, which would cause a split brain. Kafka always requires `kafka-storage format`.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs, UdpSocket};

use ottla_control_plane::config::{BrokerConfig, Endpoint};
use ottla_log::storage::errors::StorageError;
use ottla_log::storage::fs;

use super::parts::server_address;
use crate::net::host_name;

/// The default controller port, as in Kafka's examples.
const DEFAULT_CONTROLLER_PORT: u16 = 9093;

/// The file in `metadata.log.dir` that says that no operator formatted it. Apache Kafka ignores it.
const SELF_FORMATTED_FILE: &str = "self-formatted";

/// The error for a node that cannot run standalone because its config refers to other nodes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum OtherNodes {
    #[error(
        "{dir} is not formatted, and {found}. Format it first: kafka-storage format --cluster-id \
         ID --config FILE{options}, with the same ID on each node"
    )]
    NotFormatted {
        dir: String,
        found: String,
        options: &'static str,
    },
    #[error("{0}, and process.roles is not set; set process.roles=broker,controller")]
    NoRoles(String),
}

/// Checks that the config describes a single-node cluster. Formatted nodes get a looser check.
pub(super) fn check(config: &BrokerConfig, is_formatted: bool) -> Result<(), OtherNodes> {
    if is_formatted && config.roles_are_given() {
        return Ok(());
    }
    let Some((found, options)) = find_multi_node_setting(config) else {
        return Ok(());
    };

    if !is_formatted {
        let dir = config.metadata_log_dir.display().to_string();
        return Err(OtherNodes::NotFormatted {
            dir,
            found,
            options,
        });
    }

    // A single entry may be this node under an old host name. Several voters or bootstrap servers
    // imply a multi-node cluster, which requires `process.roles`.
    let is_list = |name: &str| {
        config
            .value(name)
            .as_list()
            .is_some_and(|list| list.len() > 1)
    };
    if is_list("controller.quorum.voters") || is_list("controller.quorum.bootstrap.servers") {
        return Err(OtherNodes::NoRoles(found));
    }

    Ok(())
}

/// Records that the node formats itself. Call it first, so that a crash cannot leave a formatted
/// directory without the record.
pub(super) fn mark_self_formatted(config: &BrokerConfig) -> Result<(), StorageError> {
    fs::create_dir_all(&config.metadata_log_dir)?;
    fs::write_atomically(&config.metadata_log_dir.join(SELF_FORMATTED_FILE), b"")
}

/// Returns how long this node, if it is an empty voter, waits for the other voters. One that an
/// operator formatted does not wait, because its peers may be Apache Kafka's.
pub(super) fn bootstrap_timeout_ms(config: &BrokerConfig) -> u64 {
    let is_self_formatted = fs::exists(&config.metadata_log_dir.join(SELF_FORMATTED_FILE));
    let default_ms = if is_self_formatted { u64::MAX } else { 0 };
    config.bootstrap_timeout_ms().unwrap_or(default_ms)
}

/// Returns the config that refers to other nodes, and the matching `kafka-storage format` options.
pub(super) fn find_multi_node_setting(config: &BrokerConfig) -> Option<(String, &'static str)> {
    if let Some(found) = other_voters(config) {
        return Some((found, ""));
    }
    if !config.is_controller() {
        return Some((
            "process.roles=broker leaves the controller to other nodes".to_owned(),
            " --no-initial-controllers",
        ));
    }
    if !config.is_broker() && config.quorum_voters().next().is_none() {
        return Some((
            "process.roles=controller leaves the topics to other nodes".to_owned(),
            " --standalone",
        ));
    }
    Some((
        other_bootstrap_server(config)?,
        " --initial-controllers LIST (or --no-initial-controllers to join a cluster)",
    ))
}

/// Returns the config that refers to another controller, if any.
pub(super) fn other_controllers(config: &BrokerConfig) -> Option<String> {
    other_voters(config).or_else(|| other_bootstrap_server(config))
}

fn other_voters(config: &BrokerConfig) -> Option<String> {
    let ids: BTreeSet<i32> = config.quorum_voters().map(|(id, _)| id).collect();
    let names: Vec<String> = ids.iter().map(i32::to_string).collect();
    let nodes = if ids.len() == 1 { "node" } else { "nodes" };
    ids.iter().any(|&id| id != config.node_id).then(|| {
        format!(
            "controller.quorum.voters names {nodes} {}",
            names.join(", ")
        )
    })
}

fn other_bootstrap_server(config: &BrokerConfig) -> Option<String> {
    let servers = config
        .value("controller.quorum.bootstrap.servers")
        .as_list()
        .unwrap_or_default();
    let ports = controller_ports(config);

    let is_own = |server: &&String| {
        // Callers have already ruled out other voters.
        let mut voters = config.quorum_voters();
        if voters.any(|(_, own)| own.eq_ignore_ascii_case(server)) {
            return true;
        }
        let Some((host, port)) = server_address(server) else {
            return false;
        };
        let is_other_local_node = servers.len() > 1 && listens_elsewhere(&host, config);
        let has_own_port = ports.contains(&port) || ports.contains(&0);
        has_own_port && is_this_machine(&host, config) && !is_other_local_node
    };

    let other = servers.iter().find(|server| !is_own(server))?;
    Some(format!(
        "controller.quorum.bootstrap.servers names {other}, which is not this node's controller"
    ))
}

/// Returns whether `host` is an IP address that this controller does not listen on. Nodes on one
/// machine may differ only by IP address.
fn listens_elsewhere(host: &str, config: &BrokerConfig) -> bool {
    let Ok(address) = host.parse::<IpAddr>() else {
        return false;
    };
    let is_other = |own: IpAddr| own != address && !own.is_unspecified();
    let mut listeners = config.controller_listeners().peekable();
    listeners.peek().is_some()
        && listeners.all(|endpoint| {
            endpoint
                .host
                .as_deref()
                .and_then(|own| own.parse().ok())
                .is_some_and(is_other)
        })
}

/// Returns the ports on which this node's controller is reachable. Never empty.
fn controller_ports(config: &BrokerConfig) -> Vec<u16> {
    let listeners = config
        .controller_listeners()
        .chain(&config.advertised_controller_listeners);
    let ports: Vec<u16> = listeners.map(|endpoint| endpoint.port).collect();
    if ports.is_empty() {
        vec![DEFAULT_CONTROLLER_PORT]
    } else {
        ports
    }
}

/// Returns whether `host` refers to the local machine. The node's own configured host names match
/// without a DNS lookup, because they may not resolve inside a container.
fn is_this_machine(host: &str, config: &BrokerConfig) -> bool {
    let machine = host_name::local_host_name();
    let listeners = config
        .listeners
        .iter()
        .chain(&config.advertised_listeners)
        .chain(&config.advertised_controller_listeners);
    let mut names = listeners
        .filter_map(|endpoint: &Endpoint| endpoint.host.as_deref())
        .chain(["localhost", &machine]);
    if names.any(|name| name.eq_ignore_ascii_case(host)) {
        return true;
    }

    let addresses: Vec<IpAddr> = (host, 0)
        .to_socket_addrs()
        .map(|all| all.map(|address| address.ip()).collect())
        .unwrap_or_default();
    // Check IPv4 and IPv6 separately: a host name may resolve to IPv6 even with IPv6 disabled.
    let (v4, v6): (Vec<IpAddr>, Vec<IpAddr>) = addresses.into_iter().partition(IpAddr::is_ipv4);
    let addresses = if v4.is_empty() { v6 } else { v4 };
    !addresses.is_empty() && addresses.iter().copied().all(is_local)
}

/// Returns whether `address` is local, by trying to bind to it. Detects `ip_nonlocal_bind`, which
/// makes every bind succeed, by also trying a reserved address. Sends no packets.
fn is_local(address: IpAddr) -> bool {
    let reserved: IpAddr = match address {
        IpAddr::V4(_) => Ipv4Addr::new(192, 0, 2, 1).into(),
        IpAddr::V6(_) => Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1).into(),
    };
    let can_bind = |address: IpAddr| UdpSocket::bind((address, 0)).is_ok();
    address.is_loopback() || (can_bind(address) && !can_bind(reserved))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the check on the relevant properties of Apache's example file, plus `more`.
    fn run_check(more: &[(&str, &str)]) -> Result<(), String> {
        let common = [
            ("process.roles", "broker,controller"),
            ("node.id", "1"),
            ("log.dirs", "/new"),
            ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
            ("controller.listener.names", "CONTROLLER"),
        ];
        let properties = common
            .iter()
            .chain(more)
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        check(
            &BrokerConfig::from_properties(&properties).expect("valid"),
            false,
        )
        .map_err(|error| error.to_string())
    }

    #[test]
    fn only_a_voter_that_formatted_itself_waits_for_the_others_and_without_a_limit() {
        let dir = tempfile::tempdir().expect("a directory");
        let properties = [("log.dirs".to_owned(), dir.path().display().to_string())];
        let config = BrokerConfig::from_properties(&properties.into()).expect("valid");
        assert_eq!(bootstrap_timeout_ms(&config), 0);

        mark_self_formatted(&config).expect("written");
        assert_eq!(bootstrap_timeout_ms(&config), u64::MAX);
    }

    #[test]
    fn a_single_node_recognizes_itself_under_any_host_name() {
        let machine = host_name::local_host_name();
        let advertised = (
            "advertised.listeners",
            "PLAINTEXT://kafka.example.org:9092,CONTROLLER://kafka.example.org:19093",
        );

        for (name, value) in [
            ("controller.quorum.voters", "1@localhost:9093"),
            ("controller.quorum.voters", "1@127.0.0.1:9093"),
            ("controller.quorum.voters", "1@broker:29093"),
            ("controller.quorum.bootstrap.servers", "localhost:9093"),
            ("controller.quorum.bootstrap.servers", "127.0.0.1:9093"),
            ("controller.quorum.bootstrap.servers", "[::1]:9093"),
            (
                "controller.quorum.bootstrap.servers",
                "KAFKA.example.org:9093",
            ),
            (
                "controller.quorum.bootstrap.servers",
                "kafka.example.org:19093",
            ),
            (
                "controller.quorum.bootstrap.servers",
                &format!("{machine}:9093"),
            ),
        ] {
            assert_eq!(
                run_check(&[advertised, (name, value)]),
                Ok(()),
                "{name}={value}"
            );
        }
    }

    #[test]
    fn a_multi_node_cluster_must_be_formatted_first() {
        for (name, value, found) in [
            (
                "controller.quorum.voters",
                "1@10.0.0.1:9093,2@10.0.0.2:9093,3@10.0.0.3:9093",
                "controller.quorum.voters names nodes 1, 2, 3",
            ),
            (
                "controller.quorum.bootstrap.servers",
                "localhost:9093,localhost:9193",
                "controller.quorum.bootstrap.servers names localhost:9193, which is not this \
                 node's controller",
            ),
            (
                "controller.quorum.bootstrap.servers",
                "192.0.2.1:9093",
                "controller.quorum.bootstrap.servers names 192.0.2.1:9093, which is not this \
                 node's controller",
            ),
        ] {
            let said = run_check(&[(name, value)]).expect_err("refused");
            assert!(
                said.starts_with(&format!(
                    "/new is not formatted, and {found}. Format it first: kafka-storage format"
                )),
                "{said}"
            );
        }

        let neighbours = [
            ("listeners", "PLAINTEXT://:9092,CONTROLLER://127.0.0.1:9093"),
            (
                "controller.quorum.bootstrap.servers",
                "127.0.0.1:9093,127.0.0.2:9093",
            ),
        ];
        assert!(
            run_check(&neighbours)
                .expect_err("refused")
                .contains("names 127.0.0.2:9093")
        );

        let broker = [
            ("process.roles", "broker"),
            ("listeners", "PLAINTEXT://:9092"),
            ("controller.quorum.bootstrap.servers", "localhost:9093"),
        ];
        assert!(
            run_check(&broker)
                .expect_err("refused")
                .contains("process.roles=broker")
        );
    }
}
