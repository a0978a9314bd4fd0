//! Resolves `${provider:…}` in the configs that are set while a node runs. As in Kafka, these
//! configs may name their own providers. Source: `DynamicBrokerConfig.resolveVariableConfigs`.
//!
//! Invariant: AlterConfigs permission must not expose the node's files or environment. Errors never
//! include resolved values, and DescribeConfigs never shows resolved free-form strings.
//!
//! Differs: static providers are available too, and their allowlists also limit dynamic providers.

use std::collections::BTreeMap;
use std::path::Path;

use ottla_log::metadata::config::{ConfigError, ConfigType};
use ottla_log::settings::{is_secret, kafka_definition};
use ottla_log::unapplied::PROVIDERS;
use ottla_wire::common::config_providers;

use super::{BrokerConfig, Properties, with_prefix};

/// The settings of each provider, such as `class`, by its name.
type Providers = BTreeMap<String, Properties>;

const ALLOWED_VARIABLES: &str = "param.allowlist.pattern";
const ALLOWED_PATHS: &str = "param.allowed.paths";

/// Resolves all references, and drops the provider definitions from the result.
pub(super) fn resolve_all(
    configs: &Properties,
    node: &BrokerConfig,
) -> Result<Properties, ConfigError> {
    let values = configs
        .iter()
        .filter(|(name, _)| !name.starts_with(PROVIDERS));
    values
        .map(|(name, text)| Ok((name.clone(), resolve(name, text, configs, node)?)))
        .collect()
}

/// Resolves the provider references in one config value.
pub(super) fn resolve(
    name: &str,
    text: &str,
    configs: &Properties,
    node: &BrokerConfig,
) -> Result<String, ConfigError> {
    let mut providers = providers_of(&node.originals);
    providers.extend(providers_of(configs));
    if !has_reference(name, text, &providers) {
        return Ok(text.to_owned());
    }

    let value = look_up(name, text, &providers)?
        .ok_or_else(|| reference_error(name, "has a reference that its provider cannot resolve"))?;
    if is_secret(name) || name.ends_with(".pem") || may_be_shown(name, &value) {
        return Ok(value);
    }

    Err(reference_error(
        name,
        "needs a valid value: only a secret, a number, one of a few fixed words or a file's path \
         can come from a provider",
    ))
}

/// Validates only the references that a request adds. Already `stored` references stay in effect,
/// or a retention time or password would silently change.
pub(super) fn check_request(
    configs: &Properties,
    stored: &Properties,
    node: &BrokerConfig,
) -> Result<(), ConfigError> {
    let own = providers_of(&node.originals);
    let named = providers_of(configs);
    if named != providers_of(stored) {
        // Resolving nothing validates the providers themselves.
        look_up("", "", &named)?;
    }

    let mut confined = own.clone();
    confined.extend(
        named
            .into_iter()
            .map(|(name, provider)| (name, apply_allowlists(provider, &own))),
    );

    for (name, text) in configs {
        if stored.get(name) == Some(text) || !has_reference(name, text, &confined) {
            continue;
        }

        check_numeric_reference(name, text, node)?;
        if look_up(name, text, &confined)?.is_none() {
            return Err(reference_error(
                name,
                "has a reference that its provider cannot resolve within the limits in the node's \
                 properties",
            ));
        }
    }

    Ok(())
}

/// Allows a numeric reference only with an allowlisted provider, since it could expose a PIN.
pub fn check_numeric_reference(
    name: &str,
    text: &str,
    node: &BrokerConfig,
) -> Result<(), ConfigError> {
    use ConfigType::{Double, Int, Long, Short};

    let is_number = kafka_definition(name)
        .is_some_and(|definition| matches!(definition.config_type, Double | Int | Long | Short));
    if !is_number || !has_reference(name, text, &Providers::new()) {
        return Ok(());
    }

    let mut limited = providers_of(&node.originals);
    limited.retain(|_, provider| provider_allowlist(provider).is_some());
    match look_up(name, text, &limited)? {
        Some(_) => Ok(()),
        None => Err(reference_error(
            name,
            "needs a valid value from a provider in the node's properties that has allowed.paths \
             or allowlist.pattern",
        )),
    }
}

/// Returns the references that may yield renewed certificates, after applying `layers`.
pub(super) fn certificate_references(layers: &[&Properties], node: &BrokerConfig) -> Properties {
    let mut all = node.references.clone();
    let mut providers = providers_of(&node.references);

    for (index, layer) in layers.iter().enumerate() {
        let named = providers_of(layer);
        for (key, text) in layer
            .iter()
            .filter(|(key, _)| !key.starts_with(PROVIDERS) && key.contains("ssl."))
        {
            let mut text = text.clone();
            for (name, provider) in &named {
                // Use an alias, because different layers may give different providers the same
                // name.
                let start = format!("${{{name}:");
                let alias = format!("dynamic{index}-{name}");
                if text.contains(&start) {
                    text = text.replace(&start, &format!("${{{alias}:"));
                    providers.insert(alias, provider.clone());
                }
            }
            all.insert(key.clone(), text);
        }
    }

    all.extend(as_properties(&providers));
    config_providers::reloadable_ssl_values(&all)
}

fn reference_error(name: &str, problem: &str) -> ConfigError {
    ConfigError::Config(format!("{name} {problem}"))
}

/// A `${…}` inside a password is a reference only if it names one of the `providers`.
fn has_reference(name: &str, text: &str, providers: &Providers) -> bool {
    let names_provider = || {
        providers
            .keys()
            .any(|provider| text.contains(&format!("${{{provider}:")))
    };
    !name.starts_with(PROVIDERS)
        && text.contains("${")
        && (names_provider() || matches!(look_up(name, text, &Providers::new()), Ok(None)))
}

/// Resolves the references in `text`. Returns `None` if any cannot be resolved.
fn look_up(name: &str, text: &str, providers: &Providers) -> Result<Option<String>, ConfigError> {
    let mut values = as_properties(providers);
    values.insert(name.to_owned(), text.to_owned());
    let unresolved = config_providers::resolve(&mut values)
        .map_err(|error| ConfigError::Config(error.to_string()))?;
    Ok(values.remove(name).filter(|_| unresolved.is_empty()))
}

/// Returns whether a resolved value is safe to show: it is valid and not a free-form string.
fn may_be_shown(name: &str, value: &str) -> bool {
    if name.ends_with(".location") {
        Path::new(value.trim()).exists()
    } else if name.ends_with("store.type") {
        ["JKS", "PKCS12", "PEM"]
            .iter()
            .any(|known| known.eq_ignore_ascii_case(value.trim()))
    } else {
        kafka_definition(name).is_some_and(|definition| {
            definition.parse("anything").is_err() && definition.parse(value).is_ok()
        })
    }
}

/// Returns the providers that are declared in `configs` and have a class.
fn providers_of(configs: &Properties) -> Providers {
    let settings = |name: &str| -> Properties {
        let prefix = format!("{PROVIDERS}.{name}.");
        with_prefix(configs, &prefix)
    };
    let names = configs
        .get(PROVIDERS)
        .into_iter()
        .flat_map(|names| names.split(','))
        .map(str::trim);
    names
        .map(|name| (name.to_owned(), settings(name)))
        .filter(|(_, provider)| provider.contains_key("class"))
        .collect()
}

fn as_properties(providers: &Providers) -> Properties {
    let mut properties = Properties::from([(
        PROVIDERS.to_owned(),
        providers.keys().cloned().collect::<Vec<_>>().join(","),
    )]);
    for (name, provider) in providers {
        properties.extend(
            provider
                .iter()
                .map(|(key, value)| (format!("{PROVIDERS}.{name}.{key}"), value.clone())),
        );
    }
    properties
}

fn allowlist_key(provider: &Properties) -> &'static str {
    if provider
        .get("class")
        .is_some_and(|class| class.trim().ends_with("EnvVarConfigProvider"))
    {
        ALLOWED_VARIABLES
    } else {
        ALLOWED_PATHS
    }
}

fn provider_allowlist(provider: &Properties) -> Option<&str> {
    provider
        .get(allowlist_key(provider))
        .map(|limit| limit.trim())
        .filter(|limit| !["", ".*"].contains(limit))
}

/// Applies the allowlists of the node's `own` providers of the same kind, if all have one.
fn apply_allowlists(mut provider: Properties, own: &Providers) -> Properties {
    let key = allowlist_key(&provider);
    let limits: Option<Vec<&str>> = own
        .values()
        .filter(|own| allowlist_key(own) == key)
        .map(provider_allowlist)
        .collect();
    if let Some(limits) = limits.filter(|limits| !limits.is_empty()) {
        provider.insert(
            key.to_owned(),
            limits.join(if key == ALLOWED_PATHS { "," } else { "|" }),
        );
    }
    provider
}
