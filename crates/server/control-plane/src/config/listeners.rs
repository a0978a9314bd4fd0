//! Parses the listeners of a node with their security protocols, and checks that clients and other
//! nodes can reach them.
//!
//! Sources: `AbstractKafkaConfig` (listeners), `KafkaConfig.validateValues`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::time::Duration;

use ottla_log::metadata::config::{ConfigError, ConfigValues};
use ottla_log::settings::TypedValues;

use super::endpoint::split;
use super::{BrokerConfig, Endpoint, Properties, SecurityProtocol};

/// The security protocol of each listener, by the listener's name in upper case.
pub(super) type Protocols = BTreeMap<String, SecurityProtocol>;

/// Parses `listener.security.protocol.map`. If it is not set, the controllers' listeners are
/// plaintext, unless the properties configure a security protocol.
pub(super) fn security_protocols(
    originals: &Properties,
    values: &ConfigValues,
) -> Result<Protocols, ConfigError> {
    const NAME: &str = "listener.security.protocol.map";

    let text = values.value(NAME).as_str().unwrap_or_default();
    let mut protocols = Protocols::new();

    for pair in text
        .split(',')
        .map(str::trim)
        .filter(|pair| !pair.is_empty())
    {
        let (listener, protocol) = pair.rsplit_once(':').ok_or_else(|| {
            ConfigError::Config(format!(
                "Error parsing configuration property '{NAME}': '{pair}' is not a pair of a name \
                 and a protocol"
            ))
        })?;
        let listener = listener.trim();
        let protocol = protocol.trim();
        let protocol = SecurityProtocol::from_name(protocol).ok_or_else(|| {
            ConfigError::Config(format!(
                "Invalid security protocol `{protocol}` defined in {NAME}"
            ))
        })?;
        protocols.insert(listener.to_uppercase(), protocol);
    }

    if originals.contains_key(NAME) {
        return Ok(protocols);
    }

    let is_secured = |name: &str| matches!(name, "SSL" | "SASL_SSL" | "SASL_PLAINTEXT");
    let controllers = values.list("controller.listener.names");
    let listener_is_secured = |listener: &String| {
        listener
            .split_once(':')
            .is_some_and(|(name, _)| is_secured(&name.to_uppercase()))
    };

    if !controllers.iter().any(|name| is_secured(name))
        && !values.list("listeners").iter().any(listener_is_secured)
    {
        protocols.extend(
            controllers
                .iter()
                .map(|name| (name.clone(), SecurityProtocol::Plaintext)),
        );
    }

    Ok(protocols)
}

/// Parses `listeners` or `advertised.listeners`.
pub(super) fn parse_endpoints(
    texts: &[String],
    protocols: &Protocols,
    distinct_ports: bool,
) -> Result<Vec<Endpoint>, ConfigError> {
    let error = |reason: String| {
        ConfigError::Config(format!(
            "Error creating broker listeners from '[{}]': {reason}",
            texts.join(", ")
        ))
    };

    let endpoint = |text: &String| {
        let (name, host, port) = split(text)
            .ok_or_else(|| error(format!("Unable to parse {text} to a broker endpoint")))?;
        let listener = name.to_uppercase();
        let security_protocol = *protocols.get(&listener).ok_or_else(|| {
            error(format!(
                "No security protocol defined for listener {listener}"
            ))
        })?;

        // Differs: Kafka accepts an invalid port here and fails later, when it opens the listener.
        let port = port.parse().map_err(|_| {
            error(format!(
                "Unable to parse {text} to a broker endpoint: port out of range: {port}"
            ))
        })?;
        Ok(Endpoint {
            listener,
            security_protocol,
            host: (!host.is_empty()).then(|| host.to_owned()),
            port,
        })
    };

    let endpoints: Vec<Endpoint> = texts
        .iter()
        .map(endpoint)
        .collect::<Result<_, ConfigError>>()?;
    let names: BTreeSet<_> = endpoints
        .iter()
        .map(|endpoint| &endpoint.listener)
        .collect();
    let all = texts.join(", ");

    if names.len() != endpoints.len() {
        return Err(error(format!(
            "Each listener must have a different name, listeners: [{all}]"
        )));
    }

    if distinct_ports {
        check_ports(&endpoints, &all).map_err(error)?;
    }

    Ok(endpoints)
}

/// Rejects duplicate ports, except for one IPv4 and one IPv6 listener.
fn check_ports(endpoints: &[Endpoint], all: &str) -> Result<(), String> {
    let mut by_port: HashMap<u16, Vec<&Endpoint>> = HashMap::new();
    for endpoint in endpoints.iter().filter(|endpoint| endpoint.port != 0) {
        by_port.entry(endpoint.port).or_default().push(endpoint);
    }

    for (port, sharing) in by_port.into_iter().filter(|(_, sharing)| sharing.len() > 1) {
        let addresses: Vec<IpAddr> = sharing
            .iter()
            .filter_map(|endpoint| endpoint.host.as_deref())
            .filter_map(|host| host.parse().ok())
            .collect();
        let names = sharing.len() - addresses.len();

        if names > 1 {
            return Err(format!(
                "Each listener must have a different port, listeners: [{all}]"
            ));
        }

        match addresses[..] {
            [] => {}
            [first, second] if names == 0 && first.is_ipv4() != second.is_ipv4() => {}
            [_, _] => {
                return Err(format!(
                    "If you have two listeners on the same port then one needs to be IPv4 and the \
                     other IPv6, listeners: [{all}], port: {port}"
                ));
            }
            _ => {
                return Err(format!(
                    "Each listener must have a different port unless exactly one listener has an \
                     IPv4 address and the other IPv6 address, listeners: [{all}], port: {port}"
                ));
            }
        }
    }

    Ok(())
}

pub(super) fn inter_broker_listener_name(
    originals: &Properties,
    values: &ConfigValues,
    protocols: &Protocols,
) -> Result<String, ConfigError> {
    let text = |name: &str| values.value(name).as_str();
    let Some(name) = text("inter.broker.listener.name") else {
        return Ok(text("security.inter.broker.protocol")
            .unwrap_or("PLAINTEXT")
            .to_owned());
    };

    if originals.contains_key("security.inter.broker.protocol") {
        return Err(ConfigError::Config(
            "Only one of inter.broker.listener.name and security.inter.broker.protocol should be \
             set."
                .to_owned(),
        ));
    }

    let name = name.to_uppercase();
    if !protocols.contains_key(&name) {
        return Err(ConfigError::Config(format!(
            "Listener with name {name} defined in inter.broker.listener.name not found in \
             listener.security.protocol.map."
        )));
    }

    Ok(name)
}

/// Returns `connections.max.idle.ms`. A negative value is effectively unlimited.
pub fn connections_max_idle(config: &BrokerConfig) -> Duration {
    Duration::from_millis(
        u64::try_from(config.connections_max_idle_ms).unwrap_or(u64::MAX / 1_000_000),
    )
}

/// Checks that a node's listeners are consistent with its roles.
///
/// Differs: without `process.roles`, the node is a standalone quorum, and needs neither a
/// controller listener nor `controller.quorum.*`.
pub(super) fn validate(config: &BrokerConfig) -> Result<(), ConfigError> {
    if config.roles_are_given {
        validate_quorum(config)?;
    }
    if config.is_broker() {
        validate_advertised_listeners(config)?;
    }

    let is_routable = |endpoint: &Endpoint| endpoint.host.as_deref() != Some("0.0.0.0");
    require(
        config.advertised_listeners.iter().all(is_routable),
        "advertised.listeners cannot use the nonroutable meta-address 0.0.0.0. Use a routable IP \
         address.",
    )
}

/// Checks that the node is a voter and has controller listeners exactly if it is a controller.
fn validate_quorum(config: &BrokerConfig) -> Result<(), ConfigError> {
    let voter_ids: BTreeSet<i32> = config.quorum_voters().map(|(id, _)| id).collect();
    if voter_ids.is_empty()
        && config
            .values
            .list("controller.quorum.bootstrap.servers")
            .is_empty()
    {
        return Err(ConfigError::Config(
            "If using process.roles, either controller.quorum.bootstrap.servers must contain the \
             set of bootstrap controllers or controller.quorum.voters must contain a parseable set \
             of controllers."
                .to_owned(),
        ));
    }

    let node_id = config.node_id;
    let voters = Vec::from_iter(voter_ids.iter().map(i32::to_string)).join(", ");
    let has_controller_listener = config.controller_listeners().next().is_some();

    if !config.is_controller() {
        require(
            !voter_ids.contains(&node_id),
            &format!(
                "If process.roles contains just the 'broker' role, the node id {node_id} must not \
                 be included in the set of voters controller.quorum.voters=Set({voters})"
            ),
        )?;
        require(
            !has_controller_listener,
            "controller.listener.names must not contain a value appearing in the 'listeners' \
             configuration when running KRaft with just the broker role",
        )?;
        return require(
            !config.values.boolean("controller.quorum.auto.join.enable"),
            "controller.quorum.auto.join.enable is only supported when process.roles contains the \
             'controller' role.",
        );
    }

    require(
        config.is_broker() || config.broker_listeners().next().is_none(),
        "The listeners config must only contain KRaft controller listeners from \
         controller.listener.names when process.roles=controller",
    )?;
    require(
        voter_ids.is_empty() || voter_ids.contains(&node_id),
        &format!(
            "If process.roles contains the 'controller' role, the node id {node_id} must be \
             included in the set of voters controller.quorum.voters=Set({voters})"
        ),
    )?;
    require(
        has_controller_listener,
        "controller.listener.names must contain at least one value appearing in the 'listeners' \
         configuration when running the KRaft controller role",
    )?;

    let listeners = names(&config.listeners);
    require(
        config
            .controller_listener_names
            .iter()
            .all(|name| listeners.contains(name)),
        "controller.listener.names must only contain values appearing in the 'listeners' \
         configuration when running the KRaft controller role",
    )
}

fn validate_advertised_listeners(config: &BrokerConfig) -> Result<(), ConfigError> {
    let advertised = names(&config.advertised_listeners);
    let listeners = names(&config.listeners);

    require(
        !advertised.is_empty(),
        "There must be at least one broker advertised listener. Perhaps all listeners appear in \
         controller.listener.names?",
    )?;
    require(
        advertised.contains(&config.inter_broker_listener_name),
        &format!(
            "inter.broker.listener.name must be a listener name defined in advertised.listeners. \
             The valid options based on currently configured listeners are {}",
            advertised.join(",")
        ),
    )?;
    require(
        advertised.iter().all(|name| listeners.contains(name)),
        &format!(
            "advertised.listeners listener names must be equal to or a subset of the ones defined \
             in listeners. Found {}. The valid options based on the current configuration are {}",
            advertised.join(","),
            listeners.join(",")
        ),
    )
}

pub(super) fn names(endpoints: &[Endpoint]) -> Vec<String> {
    endpoints
        .iter()
        .map(|endpoint| endpoint.listener.clone())
        .collect()
}

/// Fails as Scala's `require` does in Kafka.
pub(super) fn require(holds: bool, message: &str) -> Result<(), ConfigError> {
    if holds {
        Ok(())
    } else {
        Err(ConfigError::Requirement(message.to_owned()))
    }
}
