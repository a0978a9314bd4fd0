//! Resolves `${provider:path:key}` references in a client's properties; see
//! [`ottla_wire::common::config_providers`].

use std::collections::BTreeMap;

use ottla_security::command::take_commands;
use ottla_wire::common::config_providers::{self, ProviderError};

use super::{ConfigError, Source};

/// Resolves provider references in all values, and returns the references needed to reload
/// certificates. An unresolved reference is an error if `matters` is true for its key.
pub(super) fn resolve(
    values: &mut BTreeMap<String, (String, Source)>,
    matters: fn(&str) -> bool,
) -> Result<BTreeMap<String, String>, ConfigError> {
    if !values.contains_key("config.providers") {
        return Ok(BTreeMap::new());
    }

    let mut texts = values
        .iter()
        .map(|(key, (value, _))| (key.clone(), value.clone()))
        .collect();
    let commands = take_commands(&mut texts)
        .map_err(|error| ConfigError::rule("config.providers", error.0))?;
    let references = config_providers::reloadable_ssl_values(&texts);
    config_providers::resolve_strictly(&mut texts, matters).map_err(|error| match error {
        ProviderError::NoClass { key } => ConfigError::Missing { key },
        ProviderError::Invalid { key, value, reason } => {
            ConfigError::Invalid { key, value, reason }
        }
        ProviderError::Failed { ref key, .. } => ConfigError::rule(key, error.to_string()),
    })?;

    texts.extend(commands);
    for (key, (value, _)) in values.iter_mut() {
        *value = texts.remove(key).unwrap_or_default();
    }

    Ok(references)
}

#[cfg(test)]
mod tests {
    use super::super::{ClientConfig, ClientKind};

    #[test]
    fn file_provider_resolves_references() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = directory.path().join("secrets.properties");
        std::fs::write(&file, "id=alice\n").expect("written");
        let config = ClientConfig::builder(ClientKind::Admin)
            .flag("bootstrap.servers", "a:1")
            .property("config.providers", "f")
            .property(
                "config.providers.f.class",
                "org.apache.kafka.common.config.provider.FileConfigProvider",
            )
            .property("client.id", format!("x-${{f:{}:id}}", file.display()))
            .build()
            .expect("valid");
        assert_eq!(config.string("client.id"), Some("x-alice"));
        assert!(config.warnings().is_empty());
    }

    #[test]
    fn a_provider_without_a_class_names_the_missing_key() {
        let builder = ClientConfig::builder(ClientKind::Admin).flag("bootstrap.servers", "a:1");
        let error = builder
            .property("config.providers", "x")
            .build()
            .expect_err("no class");
        assert_eq!(error.key(), "config.providers.x.class");
    }
}
