//! Security-sensitive properties, and their overrides from outside a service's config file.
//!
//! Invariant: such a key is never silently ignored, and an empty value never disables security.

use std::collections::BTreeMap;

use anyhow::bail;
use ottla_wire::common::java_options::JavaOptions;

use crate::variables;

type Properties = BTreeMap<String, String>;

const SECURITY_PREFIXES: [&str; 18] = [
    "access.control.",
    "admin.listeners",
    "allow.connectors",
    "authentication.",
    "connector.client.config.override.policy",
    "ksql.access.validator.",
    "ksql.authentication.",
    "ksql.authorization.",
    "ksql.properties.overrides.denylist",
    "ksql.readonly.topics",
    "ksql.security.",
    "listener.",
    "listeners",
    "login",
    "origins",
    "read.only",
    "resource.extension.class",
    "rest.extension.classes",
];
/// Substrings that mark a security key after a client prefix.
const SECURITY_KEY_SUBSTRINGS: [&str; 4] = ["basic.auth.", "sasl.", "security.protocol", "ssl."];
/// Keys whose empty value is restrictive, or has its own meaning in Kafka.
const MAY_BE_EMPTY: [&str; 7] = [
    "access.control.allow.headers",
    "access.control.allow.methods",
    "access.control.allow.origin",
    "admin.listeners",
    "authentication.skip.paths",
    "origins",
    "ssl.endpoint.identification.algorithm",
];

pub fn is_security_key(key: &str) -> bool {
    let mut tails = std::iter::successors(Some(key), |key| Some(key.split_once('.')?.1));
    SECURITY_PREFIXES.iter().any(|start| key.starts_with(start))
        || tails.any(|tail| {
            SECURITY_KEY_SUBSTRINGS
                .iter()
                .any(|part| tail.starts_with(part))
        })
}

/// Fails if an empty value in `above` would erase a security setting in `below`.
pub fn check_overlay<'a>(
    below: &Properties,
    above: impl IntoIterator<Item = (&'a String, &'a String)>,
) -> anyhow::Result<()> {
    for (key, _) in above
        .into_iter()
        .filter(|(key, value)| value.trim().is_empty() && is_security_key(key))
    {
        if below.get(key).is_some_and(|value| !value.trim().is_empty())
            && !MAY_BE_EMPTY.iter().any(|end| key.ends_with(end))
        {
            bail!(
                "an empty variable or option would remove the value of {key}, which secures the \
                 server; give it a value, or unset it"
            );
        }
    }
    Ok(())
}

/// Overrides `below` with `above`, if [`check_overlay`] allows it.
pub fn overlay(below: &mut Properties, above: Properties) -> anyhow::Result<()> {
    check_overlay(below, &above)?;
    below.extend(above);
    Ok(())
}

/// Returns the JVM system properties for REST API access, and those that `is_own` accepts.
pub fn java_option_properties(is_own: fn(&str) -> bool) -> anyhow::Result<Properties> {
    let is_access = |name: &str| {
        ["authentication.", "access.control.", "rest.extension."]
            .iter()
            .any(|start| name.starts_with(start))
    };
    let options = JavaOptions::from_env().map_err(anyhow::Error::msg)?.iter();
    Ok(options
        .filter(|option| is_access(&option.name) || is_own(&option.name))
        .map(|option| (option.name.clone(), option.value.clone()))
        .collect())
}

/// Fails if an environment variable with `prefix` enables authentication, but the server would
/// ignore it and start without. `advice` says how else to set the key.
pub fn check_unread_variables(
    prefix: &str,
    properties: &Properties,
    advice: &str,
) -> anyhow::Result<()> {
    let enables_login = |key: &str, value: &str| {
        matches!(
            key,
            "authentication.method" | "authentication.password.file" | "rest.extension.classes"
        ) && !matches!(value.trim().to_ascii_uppercase().as_str(), "" | "NONE")
    };
    let is_login_configured = properties
        .iter()
        .any(|(key, value)| enables_login(key, value) || key == "authentication.method");

    match variables::properties(prefix)
        .into_iter()
        .find(|(key, value)| enables_login(key, value))
    {
        Some((key, _)) if !is_login_configured => {
            let variable = key.to_ascii_uppercase().replace('.', "_");
            bail!(
                "{prefix}{variable} asks for a login, but is not read here; {advice}, or unset it"
            )
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_override_cannot_erase_a_security_setting() {
        let is_refused = |key: &str| {
            let with = |value: &str| Properties::from([(key.to_owned(), value.to_owned())]);
            assert!(
                overlay(&mut with("a"), with("b")).is_ok()
                    && overlay(&mut Properties::new(), with("")).is_ok()
            );
            overlay(&mut with("a"), with(" ")).is_err()
        };

        for key in [
            "authentication.roles",
            "listeners",
            "ssl.client.auth",
            "kafkastore.security.protocol",
            "listeners.https.ssl.client.auth",
        ] {
            assert!(is_refused(key), "{key}");
        }

        for key in [
            "ksql.connect.url",
            "admin.listeners",
            "consumer.ssl.endpoint.identification.algorithm",
            "access.control.allow.origin",
        ] {
            assert!(!is_refused(key), "{key}");
        }
    }
}
