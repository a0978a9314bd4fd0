//! Selects the ottla-only schema validation configs, which the validator reads at startup.

use ottla_log::settings;
use ottla_log::settings::is_known;

use super::Properties;

pub const REGISTRY_URL: &str = "confluent.schema.registry.url";

/// Extracts the schema validation properties. Empty values are kept only for TLS settings.
pub fn settings(properties: &Properties) -> Properties {
    let mut settings = properties.clone();
    settings.retain(|name, value| {
        let has_value = !value.trim().is_empty() || name.starts_with("confluent.ssl.");
        is_for_validator(name) && has_value && is_known(name)
    });
    settings
}

/// Adds the defaults of the schema validation settings that are not `given`.
pub(crate) fn with_defaults(given: &Properties) -> Properties {
    let mut all = Properties::new();
    for definition in settings::all().map(|setting| &setting.definition) {
        if is_for_validator(definition.name)
            && let Some(default) = definition.default_text()
        {
            all.insert(definition.name.to_owned(), default.to_owned());
        }
    }

    all.extend(given.clone());
    all
}

fn is_for_validator(name: &str) -> bool {
    name.starts_with("confluent.") || name.starts_with("schema.validation.")
}
