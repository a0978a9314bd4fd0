//! The names of the ottla-only schema validation configs, which the validator reads at startup.

use std::collections::BTreeMap;

pub const REGISTRY_URL: &str = "confluent.schema.registry.url";
const CACHE_TTL: &str = "schema.validation.cache.ttl.ms";
/// The prefixes of Confluent's config names.
const CONFIG_PREFIXES: [&str; 5] = [
    "confluent.schema.registry.",
    "confluent.basic.auth.",
    "confluent.bearer.auth.",
    "confluent.ssl.",
    "confluent.missing.",
];

pub(super) fn is_known(name: &str) -> bool {
    name == CACHE_TTL || CONFIG_PREFIXES.iter().any(|group| name.starts_with(group))
}

pub(super) fn is_secret(name: &str) -> bool {
    is_known(name)
        && [
            ".user.info",
            ".token",
            ".password",
            ".secret",
            ".keystore.key",
            ".key.pem",
        ]
        .iter()
        .any(|end| name.ends_with(end))
}

/// Extracts the schema validation properties. Empty values are kept only for TLS settings.
pub fn settings(properties: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let mut settings = properties.clone();
    settings.retain(|name, value| {
        is_known(name) && (!value.trim().is_empty() || name.starts_with("confluent.ssl."))
    });
    settings
}
