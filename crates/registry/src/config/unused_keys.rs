//! Warns about or rejects unused configuration properties.

use anyhow::bail;
use ottla_service::rest_config::keys::Keys;

/// The prefixes of Confluent's security-related keys.
const SECURITY_PREFIXES: [&str; 22] = [
    "authentication.",
    "confluent.metadata.",
    "confluent.schema.registry.",
    "confluent.security.",
    "csrf.",
    "dos.filter.enabled",
    "enable.fips",
    "expected.sni.",
    "init.resource.extension.class",
    "kafkastore.update.handlers",
    "listener.name.",
    "metadata.encoder.old.secret",
    "metadata.encoder.secret",
    "oauthbearer.",
    "proxy.protocol.enabled",
    "public.key.path",
    "resource.extension.class",
    "response.http.headers.config",
    "rest.servlet.initializor.classes",
    "schema.registry.resource.extension.class",
    "sni.",
    "ssl.",
];

/// Values of security keys that enable nothing. The last three are in Confluent's sample config.
const HARMLESS_VALUES: [&str; 4] = [
    "false",
    "REPLACE_ME_WITH_HIGH_ENTROPY_STRING",
    "io.confluent.dekregistry.DekRegistryResourceExtension",
    "io.confluent.kafka.schemaregistry.rulehandler.RuleSetResourceExtension",
];

/// Returns a warning about unused keys. Fails if one of them is security-related.
pub(super) fn check_unused(mut keys: Keys) -> anyhow::Result<Option<String>> {
    keys.0.retain(|_, value| !value.trim().is_empty());
    for (key, value) in &keys.0 {
        let is_harmless = |item: &str| {
            HARMLESS_VALUES
                .iter()
                .any(|harmless| harmless.eq_ignore_ascii_case(item.trim()))
        };
        if SECURITY_PREFIXES.iter().any(|start| key.starts_with(start))
            && !value.split(',').all(is_harmless)
        {
            bail!(
                "{key} is not supported, and ignoring it could weaken the registry's security; \
                 remove it"
            );
        }
    }
    let keys: Vec<&str> = keys.0.keys().map(String::as_str).collect();
    Ok((!keys.is_empty()).then(|| format!("these properties have no effect: {}", keys.join(", "))))
}
