//! Infers from a container's settings whether it is part of a multi-node cluster.

use anyhow::bail;
use ottla_cli::session::Session;
use ottla_log::metadata::config;
use ottla_log::metadata::config::container::{
    ContainerEnv, INITIAL_CONTROLLERS_ENV, requested_broker_count,
};

use super::Properties;

/// Returns whether this config is a replica count, and so implies a minimum number of brokers.
fn is_replica_count_config(name: &str) -> bool {
    config::broker().get(name).is_some()
        && [".replication.factor", ".min.isr", "min.insync.replicas"]
            .iter()
            .any(|end| name.ends_with(end))
}

/// Returns whether a default of the image is valid only for a single-node cluster.
pub(super) fn is_for_sole_node(name: &str) -> bool {
    is_replica_count_config(name) || name == "group.initial.rebalance.delay.ms"
}

/// Returns whether the settings may refer to other nodes. Only `ottla container` can determine
/// whether a bootstrap server is this node itself.
pub(super) fn has_other_nodes(
    given: &Properties,
    variables: ContainerEnv<'_>,
) -> Result<bool, String> {
    let count = |list: Option<&String>| {
        list.map_or(0, |list| {
            list.split(',')
                .filter(|item| !item.trim().is_empty())
                .count()
        })
    };
    let voters = count(given.get("controller.quorum.voters"));
    // A node with only one role needs another node for the other role.
    Ok(voters > 1
        || (voters == 1 && requested_broker_count(given) > Some(1))
        || count(given.get("process.roles")) == 1
        || count(given.get("controller.quorum.bootstrap.servers")) > voters
        || count(variables.get(INITIAL_CONTROLLERS_ENV)?.as_ref()) > 1)
}

/// Returns whether the advertised address suggests a single broker: a host name without a number,
/// or the default port on this machine.
fn has_address_of_sole_broker(advertised: &str) -> bool {
    let addresses: Vec<(&str, &str)> = advertised
        .split(',')
        .filter_map(|listener| listener.trim().split_once("://")?.1.rsplit_once(':'))
        .collect();
    let is_local = |host: &str| ["localhost", "127.0.0.1"].contains(&host);
    let is_only = |host: &str| ["kafka", "broker"].contains(&host);
    addresses
        .iter()
        .all(|&(host, _)| is_local(host) || is_only(host))
        && addresses
            .iter()
            .any(|&(host, port)| is_only(host) || port == "9092")
}

/// Rejects a ZooKeeper-era config of a multi-broker cluster. Its brokers found each other through
/// ZooKeeper, so each would now form its own cluster.
pub(super) fn check_zookeeper(
    session: &mut Session,
    given: &Properties,
    is_formatted: bool,
) -> anyhow::Result<()> {
    let text = |name: &str| given.get(name).map_or("", |value| value.trim());
    if text("zookeeper.metadata.migration.enable").eq_ignore_ascii_case("true") {
        bail!("zookeeper.metadata.migration.enable=true: migrate to KRaft with Kafka 3.9 first");
    }

    let has_zookeeper = !text("zookeeper.connect").is_empty();
    if text("process.roles").is_empty() {
        let number = |name: &str| text(name).parse::<i64>().unwrap_or(0);

        // Without a ZooKeeper setting, only a replica count that would break groups implies other
        // brokers.
        let implies_brokers = |name: &str| {
            if has_zookeeper {
                is_replica_count_config(name)
            } else {
                name == "offsets.topic.replication.factor" && !is_formatted
            }
        };

        // Single-broker configs often lower the internal replication factors but not the minimum
        // ISR.
        let is_leftover_min_isr = |name: &str| {
            name.ends_with(".min.isr") && number("offsets.topic.replication.factor") == 1
        };
        let replicas = given
            .keys()
            .find(|name| implies_brokers(name) && number(name) > 1 && !is_leftover_min_isr(name))
            .map(|name| format!("{name}={}", text(name)));

        // A cluster's first broker typically has an id such as 0, 1, 101 or 1001.
        let is_later_broker = number("node.id") % 100 > 1
            && !has_address_of_sole_broker(text("advertised.listeners"));
        let id = (has_zookeeper && !is_formatted && is_later_broker)
            .then(|| format!("the id {}", text("node.id")));

        if let Some(sign) = replicas.or(id) {
            let (cause, remedy) = match has_zookeeper {
                true => (
                    "Kafka 4 has no ZooKeeper through which to find them",
                    "KAFKA_ZOOKEEPER_CONNECT, and ask for one replica",
                ),
                false => ("their addresses are not configured", "that setting"),
            };
            bail!(
                "{sign} shows that this broker is one of several, and {cause}; set \
                 KAFKA_PROCESS_ROLES and KAFKA_CONTROLLER_QUORUM_VOTERS on each. For a single \
                 broker, remove {remedy}"
            );
        }
    }

    if given.keys().any(|name| name.starts_with("zookeeper.")) {
        session.warn("Kafka 4 does not use ZooKeeper: KAFKA_ZOOKEEPER_CONNECT is ignored");
    }

    Ok(())
}
