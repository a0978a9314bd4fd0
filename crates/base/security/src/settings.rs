//! Access to the TLS and SASL properties of a client or listener.
//!
//! A listener's properties may have prefixes: `listener.name.x.plain.KEY` overrides
//! `listener.name.x.KEY`, which overrides `KEY`. Sources: `ChannelBuilders`,
//! `AbstractConfig.valuesWithPrefixOverride`.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use ottla_wire::common::config_providers;

use crate::secret::Secret;

/// An invalid setting: a one-line message that names the property and the fix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SettingError(pub String);

/// Explicitly configured properties. Defaults are supplied by the caller.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Settings {
    values: Arc<BTreeMap<String, String>>,
    /// The listener and mechanism prefixes to try, longest first.
    prefixes: Vec<String>,
    /// The unresolved config provider references of the values that came from files.
    references: Arc<BTreeMap<String, String>>,
}

impl<K: Into<String>, V: Into<String>> FromIterator<(K, V)> for Settings {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(values: I) -> Settings {
        Settings {
            values: Arc::new(
                values
                    .into_iter()
                    .map(|(key, value)| (key.into(), value.into()))
                    .collect(),
            ),
            ..Settings::default()
        }
    }
}

impl Settings {
    /// Enables reloading values from files; see `config_providers::reloadable_ssl_values`.
    pub fn with_references(self, references: BTreeMap<String, String>) -> Settings {
        Settings {
            references: Arc::new(references),
            ..self
        }
    }

    /// Returns the settings with `keys` re-resolved through their config providers.
    pub(crate) fn reload_provider_values(&self, keys: &[&str]) -> Result<Settings, SettingError> {
        let names: Vec<String> = keys
            .iter()
            .map(|key| self.name(key))
            .filter(|name| self.references.contains_key(name))
            .collect();
        let mut settings = self.clone();
        if !names.is_empty() {
            let mut values = BTreeMap::clone(&self.references);
            values.retain(|key, _| key.starts_with("config.providers") || names.contains(key));
            let unresolved = config_providers::resolve(&mut values)
                .map_err(|error| SettingError(error.to_string()))?;
            if !unresolved.is_empty() {
                return Err(SettingError(unresolved.join("; ")));
            }
            Arc::make_mut(&mut settings.values).extend(values);
        }
        Ok(settings)
    }

    /// Sets `key`, overriding its values under all prefixes.
    pub(crate) fn set(&mut self, key: &str, value: impl Into<String>) {
        let name = self.prefixed(key);
        Arc::make_mut(&mut self.values).insert(name, value.into());
    }

    /// Returns these settings scoped to the listener `name`.
    pub fn of_listener(&self, name: &str) -> Settings {
        self.below(&format!("listener.name.{name}."))
    }

    /// Returns a listener's settings scoped to the SASL mechanism `name`.
    pub fn of_mechanism(&self, name: &str) -> Settings {
        self.below(&format!("{name}."))
    }

    fn below(&self, prefix: &str) -> Settings {
        let mut settings = self.clone();
        settings
            .prefixes
            .insert(0, self.prefixed(&prefix.to_lowercase()));
        settings
    }

    /// Returns `key` with the most specific listener or mechanism prefix prepended.
    pub fn prefixed(&self, key: &str) -> String {
        format!("{}{key}", self.prefixes.first().map_or("", String::as_str))
    }

    /// Returns the full name under which `key` is set (or `key` if unset), for error messages.
    pub fn name(&self, key: &str) -> String {
        let mut names = self.prefixes.iter().map(|prefix| format!("{prefix}{key}"));
        names
            .find(|name| self.values.contains_key(name))
            .unwrap_or_else(|| key.to_owned())
    }

    /// Returns the trimmed value of `key`, even if it is empty.
    pub fn raw(&self, key: &str) -> Option<&str> {
        self.values.get(&self.name(key)).map(|value| value.trim())
    }

    /// Returns the value unless it is empty.
    pub fn text(&self, key: &str) -> Option<&str> {
        self.raw(key).filter(|value| !value.is_empty())
    }

    /// Like [`Settings::text`], but only looks under the most specific prefix.
    pub fn prefixed_text(&self, key: &str) -> Option<&str> {
        self.text(key)
            .filter(|_| self.name(key) == self.prefixed(key))
    }

    pub fn secret(&self, key: &str) -> Option<Secret> {
        self.raw(key).map(Secret::new)
    }

    /// Parses the value of `key` as a comma-separated list.
    pub fn list(&self, key: &str) -> Vec<&str> {
        self.raw(key)
            .unwrap_or_default()
            .split(',')
            .map(str::trim)
            .filter(|item| !item.is_empty())
            .collect()
    }

    pub fn number<T: FromStr>(&self, key: &str, default: T) -> Result<T, SettingError> {
        self.text(key).map_or(Ok(default), |text| {
            text.parse()
                .map_err(|_| self.error(key, format!("{text} is not a valid number")))
        })
    }

    pub fn boolean(&self, key: &str, default: bool) -> Result<bool, SettingError> {
        let parse = |text: &str| {
            text.to_lowercase()
                .parse()
                .map_err(|_| self.error(key, format!("{text} is neither true nor false")))
        };
        self.text(key).map_or(Ok(default), parse)
    }

    /// Returns an error that begins with the name under which `key` is set.
    pub fn error(&self, key: &str, problem: impl fmt::Display) -> SettingError {
        SettingError(format!("{}: {problem}", self.name(key)))
    }
}

/// Omits values, because some are passwords.
impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings")
            .field("prefixes", &self.prefixes)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_prefix_takes_precedence() {
        let node = Settings::from_iter([
            ("a", "1"),
            ("b", "1"),
            ("listener.name.x.a", "2"),
            ("listener.name.x.plain.a", " 3 "),
        ]);
        let plain = node.of_listener("X").of_mechanism("PLAIN");
        assert_eq!(
            [
                node.of_listener("Y").text("a"),
                node.of_listener("X").text("a"),
                plain.text("a")
            ],
            [Some("1"), Some("2"), Some("3")]
        );
        assert_eq!(
            (plain.text("b"), plain.prefixed_text("b")),
            (Some("1"), None)
        );
        assert_eq!(
            plain.boolean("a", true).unwrap_err().0,
            "listener.name.x.plain.a: 3 is neither true nor false"
        );
    }
}
