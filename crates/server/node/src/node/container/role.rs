//! Infers from a container's variables whether it runs a node or only a service, and where its
//! services listen.

use ottla_service::variables;

/// A service that can replace another project's image.
pub(super) struct Service {
    /// The words after `ottla` that run the service.
    pub(super) command: &'static str,
    /// The variables by which that image's containers are recognized.
    required_variables: &'static [&'static str],
    /// The prefix of the variables that set the service's properties.
    prefix: &'static str,
    default_port: &'static str,
}

const REGISTRY: Service = Service {
    command: "schema-registry",
    required_variables: &["SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS"],
    prefix: "SCHEMA_REGISTRY_",
    default_port: "8081",
};

const CONNECT: Service = Service {
    command: "connect",
    required_variables: &[
        "CONNECT_BOOTSTRAP_SERVERS",
        "CONFIG_STORAGE_TOPIC",
        "KAFKA_CONNECT_CONFIGURATION",
    ],
    prefix: "CONNECT_",
    default_port: "8083",
};

const SQL: Service = Service {
    command: "sql server",
    required_variables: &["KSQL_BOOTSTRAP_SERVERS"],
    prefix: "KSQL_",
    default_port: "8088",
};

/// With one of these, a broker that shares a file of variables with a service stays a broker.
const NODE_VARIABLES: [&str; 7] = [
    "OTTLA_WITH",
    "KAFKA_PROCESS_ROLES",
    "KAFKA_CFG_PROCESS_ROLES",
    "KAFKA_LISTENERS",
    "KAFKA_CFG_LISTENERS",
    "KAFKA_ADVERTISED_LISTENERS",
    "KAFKA_CFG_ADVERTISED_LISTENERS",
];

/// Returns whether one of these variables is set, and none that only a node has.
fn is_only_service(names: &[&str]) -> bool {
    let is_set = |name: &&str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    names.iter().any(is_set) && !NODE_VARIABLES.iter().any(is_set)
}

/// Returns the service that the container runs instead of a node. `has_node_file` says whether a
/// node's properties are mounted: such a container was a node before the image could run SQL.
pub(super) fn sole_service(has_node_file: bool) -> Option<Service> {
    [REGISTRY, CONNECT]
        .into_iter()
        .chain((!has_node_file).then_some(SQL))
        .find(|service| is_only_service(service.required_variables))
}

/// Returns the `HOST:PORT` of each service in `OTTLA_WITH` that the health check waits for.
pub(super) fn colocated_addresses() -> Vec<String> {
    let with = std::env::var("OTTLA_WITH").unwrap_or_default();
    let address_of = |name: &str| {
        with.rsplit(',')
            .map(|word| word.split_once('=').unwrap_or((word, "")))
            .find_map(|(listed, place)| (listed == name).then_some(place))
    };

    // Under `all`, Connect is optional.
    let registry = address_of(REGISTRY.command).or(address_of("all"));
    [(REGISTRY, registry), (CONNECT, address_of(CONNECT.command))]
        .into_iter()
        .filter_map(|(service, place)| Some(service.address(place?)))
        .collect()
}

impl Service {
    /// Returns the `HOST:PORT` of a service that runs alone. A headless SQL server has none.
    pub(super) fn sole_address(&self) -> Option<String> {
        let properties = variables::properties(self.prefix);
        let port = properties
            .get("port")
            .filter(|_| self.command == REGISTRY.command);

        let is_headless = properties.contains_key("ksql.queries.file");
        (!is_headless).then(|| self.address(port.map_or("", String::as_str)))
    }

    /// Returns the address of the first listener, or else `place`: `HOST:PORT`, `PORT` or empty.
    fn address(&self, place: &str) -> String {
        let properties = variables::properties(self.prefix);
        let listener = properties
            .get("listeners")
            .and_then(|urls| urls.split(',').next()?.split_once("://"));

        match listener.map_or(place, |(_, address)| address.trim().trim_end_matches('/')) {
            "" => format!(":{}", self.default_port),
            port if !port.contains(':') => format!(":{port}"),
            address => address.to_owned(),
        }
    }
}
