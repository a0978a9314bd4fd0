//! The environment variables with which container images of Kafka set a node's properties. For
//! example, `log.dirs` is `KAFKA_LOG_DIRS` in `apache/kafka` and `confluentinc/cp-kafka`, and
//! `KAFKA_CFG_LOG_DIRS` in `bitnami/kafka`.
//!
//! Source: Kafka's `KafkaDockerWrapper`.

use ottla_wire::common::properties::EXTRA_SECURITY_PROPERTIES;

use super::{broker, dynamic_broker, synonyms};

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

/// The SASL mechanisms, as they are written in the name of a property.
const MECHANISMS: [&str; 5] = [
    "gssapi",
    "oauthbearer",
    "plain",
    "scram-sha-256",
    "scram-sha-512",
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
    let is_setting = |name: &str| is_known(name) || is_metrics_security_config(name);
    (is_setting(name) && !is_setting(&whole)).then(|| name.to_owned())
}

/// Returns whether a property configures authentication or TLS for the metrics endpoint.
fn is_metrics_security_config(property: &str) -> bool {
    let Some(name) = property.strip_prefix("metrics.") else {
        return false;
    };
    matches!(name, "username" | "password") || (name.starts_with("ssl.") && is_known(name))
}

/// Returns whether this is a property of a node or of one of its listeners.
pub fn is_known(property: &str) -> bool {
    let name = strip_prefixes(property);
    broker()
        .get(name)
        .or_else(|| dynamic_broker().get(name))
        .is_some()
        || EXTRA_SECURITY_PROPERTIES
            .iter()
            .any(|(known, _)| *known == name)
}

/// Returns `sasl.jaas.config` for `listener.name.client.scram-sha-256.sasl.jaas.config`.
#[doc(hidden)]
pub fn strip_prefixes(property: &str) -> &str {
    let Some(name) = synonyms::without_listener_prefix(property) else {
        return property;
    };
    let is_of_mechanism =
        |rest: &str| rest.starts_with("sasl.") || rest == "connections.max.reauth.ms";
    name.split_once('.')
        .filter(|(mechanism, rest)| MECHANISMS.contains(mechanism) && is_of_mechanism(rest))
        .map_or(name, |(_, rest)| rest)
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
