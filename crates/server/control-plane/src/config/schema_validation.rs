//! Selects the ottla-only schema validation configs, which the validator reads at startup.

use ottla_log::internal::settings::is_known;

use super::Properties;

pub const REGISTRY_URL: &str = "confluent.schema.registry.url";

/// Extracts the schema validation properties. Empty values are kept only for TLS settings.
pub fn settings(properties: &Properties) -> Properties {
    let mut settings = properties.clone();
    settings.retain(|name, value| {
        let has_prefix = name.starts_with("confluent.") || name.starts_with("schema.validation.");
        let has_value = !value.trim().is_empty() || name.starts_with("confluent.ssl.");
        has_prefix && has_value && is_known(name)
    });
    settings
}
