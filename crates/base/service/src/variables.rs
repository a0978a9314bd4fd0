//! The environment variables with which Confluent's images configure a service.

use std::collections::BTreeMap;

/// Returns the properties that the variables with this prefix set, such as `CONNECT_GROUP_ID`.
pub fn properties(prefix: &str) -> BTreeMap<String, String> {
    properties_from_vars(
        prefix,
        std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        }),
    )
}

/// Converts the variables with `prefix` to properties: `_` becomes `.`, `__` becomes `_`, and `___`
/// becomes `-`.
fn properties_from_vars(
    prefix: &str,
    variables: impl Iterator<Item = (String, String)>,
) -> BTreeMap<String, String> {
    // Skip JVM settings, and the variables that Kubernetes sets for each Service whose name begins
    // like the prefix, such as `KSQL_SERVER_SERVICE_HOST` and `KSQL_SERVER_PORT_8088_TCP_ADDR`.
    let is_foreign = |name: &str, value: &str| {
        name.ends_with("OPTS")
            || ["LOG4J_", "JMX_", "SERVICE_", "PORT_"]
                .iter()
                .any(|prefix| name.starts_with(prefix))
            || name.ends_with("_SERVICE_HOST")
            || name.contains("_SERVICE_PORT")
            || name
                .split("_PORT_")
                .skip(1)
                .any(|rest| rest.starts_with(char::is_numeric))
            || ["tcp://", "udp://"]
                .iter()
                .any(|scheme| value.starts_with(scheme))
    };

    let property = |(name, value): (String, String)| {
        let name = name
            .strip_prefix(prefix)
            .filter(|name| !is_foreign(name, &value))?
            .to_ascii_lowercase();
        let parts: Vec<String> = name
            .replace("___", "-")
            .split("__")
            .map(|part| part.replace('_', "."))
            .collect();
        Some((parts.join("_"), value))
    };
    variables.filter_map(property).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_become_properties() {
        let variables = [
            ("SCHEMA_REGISTRY_SCHEMA_REGISTRY_GROUP_ID", "g"),
            ("SCHEMA_REGISTRY_A__B___C", "x"),
            ("SCHEMA_REGISTRY_PORT", "tcp://10.0.0.1:8081"),
            ("SCHEMA_REGISTRY_HEAP_OPTS", "-Xmx1g"),
            ("SCHEMA_REGISTRY_SSL_SERVICE_HOST", "10.0.0.1"),
            ("SCHEMA_REGISTRY_SSL_SERVICE_PORT_HTTPS", "8081"),
            ("SCHEMA_REGISTRY_SSL_PORT", "udp://10.0.0.1:8081"),
            ("SCHEMA_REGISTRY_SSL_PORT_8081_TCP_ADDR", "10.0.0.1"),
            ("PATH", "/bin"),
        ];
        let properties = properties_from_vars(
            "SCHEMA_REGISTRY_",
            variables
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value.to_owned())),
        );
        assert_eq!(
            properties.keys().collect::<Vec<_>>(),
            ["a_b-c", "schema.registry.group.id"]
        );
    }
}
