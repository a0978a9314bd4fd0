//! Parses the broker's Schema Registry properties: the client properties prefixed with
//! `confluent.`, except that `confluent.ssl.*` maps to `schema.registry.ssl.*`. The broker
//! supplies the defaults from its table of settings.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::config::RegistryConfig;

const MAX_CACHE_SIZE: &str = "confluent.schema.registry.max.cache.size";
const CACHE_TTL: &str = "schema.validation.cache.ttl.ms";
/// The prefix of Confluent's negative cache settings.
const NEGATIVE_CACHE_PREFIX: &str = "confluent.missing.";

const CALL_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Settings {
    pub(super) registry: RegistryConfig,
    pub(super) max_cache_size: usize,
    /// How long an accepted id is cached.
    pub(super) cache_ttl: Duration,
    pub(super) warnings: Vec<String>,
}

impl Settings {
    pub(super) fn read(properties: &BTreeMap<String, String>) -> Result<Settings, String> {
        let client: BTreeMap<String, String> = properties
            .iter()
            .filter_map(|(name, value)| Some((to_client_property(name)?, value.clone())))
            .collect();
        let mut registry = RegistryConfig::new(&client)
            .map_err(|error| use_broker_property_names(&error.to_string()))?;
        registry.call_limit = Some(CALL_TIMEOUT);

        let mut warnings: Vec<String> = registry
            .warnings
            .iter()
            .map(|warning| use_broker_property_names(warning))
            .collect();
        let ineffective = properties
            .keys()
            .filter(|name| name.starts_with(NEGATIVE_CACHE_PREFIX));
        warnings.extend(ineffective.map(|name| {
            format!(
                "{name} has no effect: the registry is queried before each rejection, at a limited \
                 rate"
            )
        }));

        let positive = |name: &str| {
            let text = properties.get(name).map_or("", String::as_str);
            text.trim()
                .parse::<u32>()
                .ok()
                .filter(|&number| number > 0)
                .ok_or_else(|| format!("{name}={text}: expected a whole number above 0"))
        };
        Ok(Settings {
            registry,
            max_cache_size: positive(MAX_CACHE_SIZE)? as usize,
            cache_ttl: Duration::from_millis(positive(CACHE_TTL)?.into()),
            warnings,
        })
    }
}

fn to_client_property(name: &str) -> Option<String> {
    let bare = name
        .strip_prefix("confluent.")
        .filter(|_| name != MAX_CACHE_SIZE && !name.starts_with(NEGATIVE_CACHE_PREFIX))?;
    Some(if bare.starts_with("ssl.") {
        format!("schema.registry.{bare}")
    } else {
        bare.to_owned()
    })
}

/// Replaces the client property names in a message with the broker's `confluent.` names.
pub(super) fn use_broker_property_names(message: &str) -> String {
    let renamed = |word: &str| {
        let name = word.trim_start_matches('(');
        let before = &word[..word.len() - name.len()];
        if let Some(rest) = name.strip_prefix("schema.registry.ssl.") {
            format!("{before}confluent.ssl.{rest}")
        } else if ["schema.registry.", "basic.auth.", "bearer.auth."]
            .iter()
            .any(|group| name.starts_with(group))
        {
            format!("{before}confluent.{name}")
        } else {
            word.to_owned()
        }
    };
    message
        .split(' ')
        .map(renamed)
        .collect::<Vec<_>>()
        .join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(lines: &str) -> Result<Settings, String> {
        Settings::read(
            &ottla_wire::common::properties::parse(&format!(
                "confluent.schema.registry.url=http://a\n{MAX_CACHE_SIZE}=1\n{CACHE_TTL}=1\n{lines}"
            ))
            .unwrap(),
        )
    }

    #[test]
    fn confluent_properties_are_passed_to_the_client() {
        let lines = "confluent.basic.auth.user.info=a:b\nconfluent.schema.registry.max.retries=7\nconfluent.missing.id.query.range=1";
        let settings = read(&format!("{lines}\n{MAX_CACHE_SIZE}=3")).unwrap();
        assert_eq!(
            (
                settings.registry.instances[0].1.len(),
                settings.registry.max_retries,
                settings.max_cache_size
            ),
            (1, 7, 3)
        );
        assert!(
            matches!(&settings.warnings[..], [only] if only.starts_with("confluent.missing.id.query.range has no effect"))
        );
    }

    #[test]
    fn an_error_has_the_brokers_name_of_the_property() {
        for (lines, name) in [
            (
                "confluent.schema.registry.url=a",
                "confluent.schema.registry.url",
            ),
            (
                "confluent.basic.auth.user.info=a",
                "confluent.basic.auth.user.info",
            ),
            (
                "confluent.schema.registry.url=https://a\nconfluent.ssl.truststore.location=/none",
                "confluent.ssl.truststore.location",
            ),
            ("schema.validation.cache.ttl.ms=0", CACHE_TTL),
        ] {
            let message = read(lines).err().unwrap();
            assert!(message.contains(name), "{message}");
        }
    }
}
