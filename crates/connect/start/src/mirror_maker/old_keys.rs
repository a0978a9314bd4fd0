//! The keys of `mm2.properties` that Kafka 3 had, and Kafka 4 has renamed or removed.
//!
//! Source: KAFKA-17529, KAFKA-17435, KAFKA-16769.

use ottla_connect::renamed_keys;
use ottla_connect_api::Properties;
use ottla_connector_mirror::keys::SOURCE_CLASS;

/// Removed keys, each with the reason why it has no effect.
pub(super) const REMOVED: [(&str, &str); 3] = [
    (
        "use.incremental.alter.configs",
        "configs are always altered incrementally, as since Kafka 4.0",
    ),
    (
        "add.source.alias.to.metrics",
        "the metrics always have the label source, as since Kafka 4.0",
    ),
    (
        "auto.include.jmx.reporter",
        "ottla has no JMX; metrics.listener=HOST:PORT serves metrics",
    ),
];

/// Returns each old key with its new name. They are the same for all three connectors.
pub(super) fn renamed_key_pairs() -> Vec<(&'static str, &'static str)> {
    renamed_keys(SOURCE_CLASS)
}

pub(super) fn replacement_key(key: &str) -> Option<&'static str> {
    renamed_key_pairs()
        .into_iter()
        .find(|(old, _)| *old == key)
        .map(|(_, new)| new)
}

pub(super) fn removal_reason(key: &str) -> Option<&'static str> {
    REMOVED
        .into_iter()
        .find(|(old, _)| *old == key)
        .map(|(_, why)| why)
}

/// Renames deprecated keys. As in Kafka 3, a new key wins over its old one.
pub(super) fn rename(config: &mut Properties) {
    for (old, new) in renamed_key_pairs() {
        if let Some(value) = config.remove(old) {
            config.entry(new.to_owned()).or_insert(value);
        }
    }
}
