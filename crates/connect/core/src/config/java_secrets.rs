//! Masks the secrets of connectors that run in Java, whose plugins cannot be queried directly.

use std::collections::BTreeSet;

use ottla_connect_api::{Properties, Result};
use ottla_connect_rest::secrets::{HIDDEN, is_reference};
use ottla_connect_rest::stored_secrets::is_non_secret_key;

use super::references::{MIN_SUBSTRING_MATCH_LEN, Redactor, ResolvedConfig};
use super::secrets::{hide_secrets, restore_hidden};
use super::worker::WorkerConfig;
use crate::plugins::Plugins;

/// Limits the number of secret lines that messages are searched for.
const MAX_LINES: usize = 512;

pub struct JavaSecrets<'a> {
    pub plugins: &'a Plugins,
    /// The keys that Java's plugins declare as passwords. If unknown, nearly all values are masked.
    pub passwords: Option<BTreeSet<String>>,
}

impl JavaSecrets<'_> {
    pub fn hide(&self, config: &Properties) -> Properties {
        let mut shown = hide_secrets(self.plugins, config);
        for (key, value) in &mut shown {
            let is_password = self.passwords.as_ref().map_or_else(
                || !is_non_secret_key(key),
                |passwords| passwords.contains(key),
            );
            if is_password && !value.trim().is_empty() && !is_reference(value.trim()) {
                HIDDEN.clone_into(value);
            }
        }
        shown
    }

    /// Restores masked secrets from `stored`, using the same rules as for native connectors.
    pub fn restore(&self, config: &mut Properties, stored: &Properties) {
        restore_hidden(config, stored, &self.hide(stored));
    }

    /// Returns a redactor that removes the config's secrets from Java's messages.
    pub async fn redactor(&self, worker: &WorkerConfig, config: &Properties) -> Result<Redactor> {
        let resolved = ResolvedConfig::new(worker, config).await?;
        let shown = self.hide(&resolved.properties);
        let ResolvedConfig {
            properties,
            mut redactor,
            ..
        } = resolved.redact_masked_values(&shown);

        // Java's log is redacted line by line, so split multi-line secrets such as private keys.
        let lines = properties
            .values()
            .zip(shown.values())
            .filter(|(_, shown)| *shown == HIDDEN)
            .flat_map(|(value, _)| value.lines());
        let is_distinct = |line: &&str| {
            line.len() >= MIN_SUBSTRING_MATCH_LEN
                && !shown.values().any(|value| value.contains(line))
        };
        lines
            .map(str::trim)
            .filter(is_distinct)
            .take(MAX_LINES)
            .for_each(|line| redactor.add(line, HIDDEN));
        Ok(redactor)
    }
}
