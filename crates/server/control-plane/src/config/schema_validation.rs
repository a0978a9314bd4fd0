//! The names of the settings for schema validation, which Kafka does not have. They are read at the
//! start, by the validator that the executable brings.

use std::collections::BTreeMap;

pub const REGISTRY_URL: &str = "confluent.schema.registry.url";
const CACHE_TTL: &str = "schema.validation.cache.ttl.ms";
/// The prefixes of Confluent's config names.
const CONFIG_PREFIXES: [&str; 5] =
    ["confluent.schema.registry.", "confluent.basic.auth.", "confluent.bearer.auth.", "confluent.ssl.", "confluent.missing."];

pub(super) fn is_known(name: &str) -> bool {
    name == CACHE_TTL || CONFIG_PREFIXES.iter().any(|group| name.starts_with(group))
}

pub(super) fn is_secret(name: &str) -> bool {
    is_known(name) && [".user.info", ".token", ".password", ".secret", ".keystore.key", ".key.pem"].iter().any(|end| name.ends_with(end))
}

/// Returns these settings among a node's properties. An empty one counts only for TLS.
pub fn settings(properties: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut settings = properties.clone();
    settings.retain(|name, value| is_known(name) && (!value.trim().is_empty() || name.starts_with("confluent.ssl.")));
    settings
}
