//! The properties of an instance while they are being read. Each is taken out by the code that obeys
//! it, so what remains has no effect, and is warned of or refused.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{anyhow, bail};

/// The beginnings of the keys that secure something in Confluent's registry.
const SECURING: [&str; 22] = [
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

/// Values of such keys that secure nothing. Confluent's sample file has the last three.
const SECURING_NOTHING: [&str; 4] = [
    "false",
    "REPLACE_ME_WITH_HIGH_ENTROPY_STRING",
    "io.confluent.dekregistry.DekRegistryResourceExtension",
    "io.confluent.kafka.schemaregistry.rulehandler.RuleSetResourceExtension",
];

pub(super) struct Keys(pub(super) BTreeMap<String, String>);

impl Keys {
    /// Takes a value. An empty one counts as missing.
    pub(super) fn text(&mut self, key: &str) -> Option<String> {
        self.0.remove(key).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    /// Takes the value of a key that has had two names.
    pub(super) fn renamed(&mut self, key: &str, old: &str) -> Option<String> {
        let old = self.text(old);
        self.text(key).or(old)
    }

    pub(super) fn list(&mut self, key: &str) -> Option<Vec<String>> {
        Some(self.text(key)?.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect())
    }

    pub(super) fn boolean(&mut self, key: &str) -> anyhow::Result<Option<bool>> {
        self.text(key)
            .map(|text| text.to_ascii_lowercase().parse().map_err(|_| anyhow!("{key} is {text:?}; it takes true or false")))
            .transpose()
    }

    /// Takes a number above 0.
    pub(super) fn number<T: TryFrom<u32>>(&mut self, key: &str) -> anyhow::Result<Option<T>> {
        let Some(text) = self.text(key) else { return Ok(None) };
        let number = u32::from_str(&text).ok().filter(|number| *number > 0).and_then(|number| T::try_from(number).ok());
        number.map(Some).ok_or_else(|| anyhow!("{key} is {text:?}, which is not a whole number above 0, or is too large"))
    }

    pub(super) fn millis(&mut self, key: &str, default: u64) -> anyhow::Result<Duration> {
        Ok(Duration::from_millis(self.number(key)?.unwrap_or(default)))
    }

    /// Takes all properties for which `rename` returns a name, under that name.
    pub(super) fn take(&mut self, rename: &dyn Fn(&str) -> Option<&str>) -> BTreeMap<String, String> {
        let mut taken = BTreeMap::new();
        self.0.retain(|key, value| rename(key).map(|name| taken.insert(name.to_owned(), value.clone())).is_none());
        taken
    }

    /// Returns the warning about the remaining keys, or refuses one that would secure something.
    pub(super) fn finish(mut self) -> anyhow::Result<Option<String>> {
        self.0.retain(|_, value| !value.trim().is_empty());
        for (key, value) in &self.0 {
            let is_harmless = |item: &str| SECURING_NOTHING.iter().any(|harmless| harmless.eq_ignore_ascii_case(item.trim()));
            if SECURING.iter().any(|start| key.starts_with(start)) && !value.split(',').all(is_harmless) {
                bail!("{key} is not supported, and to ignore it could leave the registry less protected than you meant; remove it");
            }
        }
        let keys: Vec<&str> = self.0.keys().map(String::as_str).collect();
        Ok((!keys.is_empty()).then(|| format!("these properties have no effect: {}", keys.join(", "))))
    }
}
