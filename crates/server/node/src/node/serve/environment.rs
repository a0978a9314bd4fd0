//! Warns about the environment variables with which Kafka's container images set properties. `ottla
//! serve` ignores them, which would otherwise be hard to diagnose.
//!
//! Covers the `apache/kafka` and `cp-kafka` (`KAFKA_LOG_DIRS`) and Bitnami (`KAFKA_CFG_LOG_DIRS`)
//! forms.

use ottla_log::metadata::config::container::IN_CONTAINER_ENV;
use ottla_log::metadata::config::variables;

/// Returns a warning for ignored `KAFKA_*` variables, except in ottla's image, which applies them.
pub(super) fn warning(names: impl IntoIterator<Item = String>) -> Option<String> {
    let names: Vec<String> = names.into_iter().collect();
    if names.iter().any(|name| name == IN_CONTAINER_ENV) {
        return None;
    }

    let mut unread: Vec<(String, Option<String>)> = names
        .into_iter()
        .filter_map(|name| match name.as_str() {
            known if variables::CLUSTER_ID.contains(&known) => Some((name, None)),
            _ => property(&name).map(|property| (name, Some(property))),
        })
        .collect();
    unread.sort();

    let names: Vec<&str> = unread.iter().map(|(name, _)| name.as_str()).collect();
    let instead = match unread.iter().find_map(|(_, property)| property.as_ref()) {
        Some(property) => format!("--override {property}=VALUE or --config FILE"),
        None if unread.is_empty() => return None,
        None => "kafka-storage format --cluster-id ID".to_owned(),
    };
    Some(format!(
        "ottla serve does not read the environment for {}; use {instead}",
        names.join(", ")
    ))
}

/// Maps a container environment variable to its Kafka property name.
fn property(variable: &str) -> Option<String> {
    variables::property(variable).filter(|name| variables::is_known(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warning_for(names: &[&str]) -> Option<String> {
        warning(names.iter().map(|name| (*name).to_owned()))
    }

    #[test]
    fn container_variables_cause_a_warning_with_the_alternative() {
        assert_eq!(
            warning_for(&["PATH", "KAFKA_LISTENERS", "KAFKA_CFG_NODE_ID", "CLUSTER_ID"]).as_deref(),
            Some(
                "ottla serve does not read the environment for CLUSTER_ID, KAFKA_CFG_NODE_ID, \
                 KAFKA_LISTENERS; use --override node.id=VALUE or --config FILE"
            )
        );
        assert!(
            warning_for(&["CLUSTER_ID"])
                .is_some_and(|text| text.ends_with("use kafka-storage format --cluster-id ID"))
        );
    }

    #[test]
    fn unrelated_variables_are_ignored() {
        assert_eq!(
            warning_for(&[
                "HOME",
                "KAFKA_LOG",
                "KAFKA_HEAP_OPTS",
                "KAFKA_BOOTSTRAP_SERVERS",
                "KAFKA_CLI_COMPAT",
                "LISTENERS"
            ]),
            None
        );
    }
}
