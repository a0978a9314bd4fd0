//! The environment variables with which container images of Kafka set a node's properties. For
//! example, `log.dirs` is `KAFKA_LOG_DIRS` in `apache/kafka` and `confluentinc/cp-kafka`, and
//! `KAFKA_CFG_LOG_DIRS` in `bitnami/kafka`.
//!
//! Source: Kafka's `KafkaDockerWrapper`.

use super::settings;
pub use super::synonyms::strip_prefixes;

/// `KAFKA_` variables that are not properties. They belong to Apache's scripts or to ottla.
const NON_PROPERTY_VARIABLES: [&str; 25] = [
    "KAFKA_VERSION",
    "KAFKA_HEAP_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_JMX_PORT",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_LOG4J_ROOT_LOGLEVEL",
    "KAFKA_LOG4J_LOGGERS",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_CLUSTER_ID",
    "KAFKA_KRAFT_CLUSTER_ID",
    "KAFKA_DEBUG",
    "KAFKA_MODE",
    "KAFKA_HOME",
    "KAFKA_BOOTSTRAP_SERVERS",
    "KAFKA_CLI_COMPAT",
    "KAFKA_CONFIG_DIR",
    "KAFKA_LOG",
    "KAFKA_OUTPUT",
    "KAFKA_PROFILE",
    "KAFKA_SCHEMA_REGISTRY_URL",
    "KAFKA_ORACLE",
];

/// The environment variables that set the cluster id, in order of precedence.
pub const CLUSTER_ID: [&str; 3] = ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

/// Maps an environment variable to a property name, without checking that the property exists.
pub fn property(variable: &str) -> Option<String> {
    if NON_PROPERTY_VARIABLES.contains(&variable) {
        return None;
    }
    let name = variable
        .strip_prefix("KAFKA_CFG_")
        .or_else(|| variable.strip_prefix("KAFKA_"))?;
    // Three underscores are a dash, two are an underscore, one is a dot.
    let name = name
        .to_lowercase()
        .replace("___", "-")
        .replace("__", "\0")
        .replace('_', ".")
        .replace('\0', "_");
    (!name.is_empty()).then_some(name)
}

/// Returns the property whose value is in the file that this variable names, such as
/// `ssl.key.password` for `KAFKA_SSL_KEY_PASSWORD_FILE`.
pub fn property_from_file(variable: &str) -> Option<String> {
    let whole = property(variable)?;
    let name = whole.strip_suffix(".file")?;
    let is_setting =
        |name: &str| is_known(name) || (name.starts_with("metrics.") && settings::is_known(name));
    (is_setting(name) && !is_setting(&whole)).then(|| name.to_owned())
}

/// Returns whether this is one of Kafka's properties of a node, or a property of a listener.
pub fn is_known(property: &str) -> bool {
    settings::get(strip_prefixes(property)).is_some_and(|setting| setting.is_per_listener)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variable_names_map_to_property_names() {
        let names = [
            ("KAFKA_LOG_DIRS", Some("log.dirs")),
            ("KAFKA_CFG_NODE_ID", Some("node.id")),
            ("KAFKA_A__B___C", Some("a_b-c")),
            ("KAFKA_HEAP_OPTS", None),
            ("KAFKA_", None),
            ("PATH", None),
        ];
        for (variable, name) in names {
            assert_eq!(property(variable).as_deref(), name, "{variable}");
        }
    }

    #[test]
    fn a_secret_can_be_read_from_a_file() {
        assert_eq!(
            property_from_file("KAFKA_SSL_KEY_PASSWORD_FILE").as_deref(),
            Some("ssl.key.password")
        );

        let of_a_listener = "KAFKA_LISTENER_NAME_CLIENT_SSL_KEY_PASSWORD_FILE";
        assert_eq!(
            property_from_file(of_a_listener).as_deref(),
            Some("listener.name.client.ssl.key.password")
        );
        assert_eq!(
            property_from_file("KAFKA_METRICS_PASSWORD_FILE").as_deref(),
            Some("metrics.password")
        );
        assert_eq!(
            property_from_file("KAFKA_METRICS_SSL_KEY_PASSWORD_FILE").as_deref(),
            Some("metrics.ssl.key.password")
        );

        for other in ["KAFKA_LOG_DIRS", "KAFKA_NO_SUCH_FILE"] {
            assert_eq!(property_from_file(other), None, "{other}");
        }
    }
}
