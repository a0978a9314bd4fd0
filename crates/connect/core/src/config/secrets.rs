//! Masks secrets in connector configs returned by the REST API.
//!
//! Differs: Java shows a config as it was stored, with its passwords.

use std::collections::BTreeMap;

use ottla_connect_api::{ConfigType, Properties};
use ottla_connect_rest::secrets::{
    HIDDEN, has_only_references, is_connection_key, is_named_as_secret, mask_url_passwords,
    password_ranges,
};

use super::layout::sub_plugins;
use super::worker::WorkerConfig;
use crate::plugins::Plugins;

pub fn config_for_display(
    worker: &WorkerConfig,
    plugins: &Plugins,
    config: &Properties,
) -> Properties {
    if worker.hides_passwords() {
        hide_secrets(plugins, config)
    } else {
        config.clone()
    }
}

/// Returns a connector or task config with secrets masked. References are not masked.
pub(super) fn hide_secrets(plugins: &Plugins, config: &Properties) -> Properties {
    let connector = config
        .get("connector.class")
        .and_then(|class| plugins.connector(class).ok());
    let parts = sub_plugins(plugins, config);
    let named = parts
        .iter()
        .filter_map(|part| Some((part.prefix.as_str(), *part.plugin.as_ref().ok()?)));
    let mut types = BTreeMap::new();

    for (prefix, plugin) in connector
        .map(|plugin| ("", plugin))
        .into_iter()
        .chain(named)
    {
        types.extend(
            (plugin.config_def)()
                .keys()
                .iter()
                .map(|key| (format!("{prefix}{}", key.facts().name), key.facts().ty)),
        );
    }

    let shown = |key: &str, value: &str| match types
        .get(key)
        .map_or_else(|| is_named_as_secret(key), |ty| *ty == ConfigType::Password)
    {
        true if !value.trim().is_empty() && !has_only_references(key, value) => HIDDEN.to_owned(),
        _ => mask_url_passwords(value),
    };

    config
        .iter()
        .map(|(key, value)| (key.clone(), shown(key, value)))
        .collect()
}

/// Returns a config's literal secrets: its passwords, including those in URLs.
pub(super) fn secrets_in<'a>(config: &'a Properties, shown: &Properties) -> Vec<&'a str> {
    let of_value = |(value, shown): (&'a String, &String)| match shown.as_str() {
        HIDDEN => vec![value.trim()],
        _ => password_ranges(value)
            .into_iter()
            .map(|range| &value[range])
            .collect(),
    };
    config
        .values()
        .zip(shown.values())
        .flat_map(of_value)
        .collect()
}

/// Replaces masked values in `config` with the secrets from `stored`, so that users can edit and
/// resubmit a config. Validation rejects values that remain masked.
///
/// Nothing is restored if the connection settings changed. Otherwise a typo or an unauthorized user
/// could send the password to another server.
pub fn restore_secrets(plugins: &Plugins, config: &mut Properties, stored: &Properties) {
    restore_hidden(config, stored, &hide_secrets(plugins, stored));
}

/// Restores masked values. `hidden` is the masked form of `stored`. Restores nothing if a
/// connection key has changed, because the secrets could then go to another server.
pub(super) fn restore_hidden(config: &mut Properties, stored: &Properties, hidden: &Properties) {
    let is_changed =
        |key: &String| config.get(key) != hidden.get(key) && config.get(key) != stored.get(key);
    if config
        .iter()
        .chain(stored)
        .any(|(key, value)| is_connection_key(key, value) && is_changed(key))
    {
        return;
    }
    for ((key, shown), secret) in hidden.iter().zip(stored.values()) {
        if let Some(value) = config.get_mut(key).filter(|value| *value == shown) {
            value.clone_from(secret);
        }
    }
}
