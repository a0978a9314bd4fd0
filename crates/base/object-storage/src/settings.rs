//! Reads the `storage.*` settings, and tracks unused ones for a warning.
//!
//! Errors name a setting and never repeat its value, which may be a secret in the wrong place.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use url::Url;

use crate::error::{Error, Result, invalid};

/// The hint in error messages on how to enable role credentials.
pub(crate) const ROLE_HINT: &str = "for the role of this instance or pod, add ?credentials=role to \
                                    the URL, or set rsm.config.storage.credentials=role";

#[derive(Default)]
pub(crate) struct Settings {
    unread: BTreeMap<String, String>,
    /// The display names of settings that came from a URL or an environment variable.
    names: BTreeMap<String, String>,
    warnings: Vec<String>,
}

impl Settings {
    pub(crate) fn new(all: &BTreeMap<String, String>) -> Settings {
        let ours = all.iter().filter_map(|(key, value)| {
            Some((
                key.strip_prefix("storage.")?.to_owned(),
                value.trim().to_owned(),
            ))
        });
        Settings {
            unread: ours.filter(|(_, value)| !value.is_empty()).collect(),
            ..Settings::default()
        }
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        self.unread.contains_key(key)
    }

    /// Sets a value from a URL or environment variable, which error messages call `name`.
    pub(crate) fn set(&mut self, key: &str, name: &str, value: &str) -> Result<()> {
        if self
            .unread
            .insert(key.to_owned(), value.to_owned())
            .is_some_and(|before| before != value)
        {
            return Err(self.wrong(key, &format!("it differs from {name}; remove one of them")));
        }
        self.names.insert(key.to_owned(), name.to_owned());
        Ok(())
    }

    pub(crate) fn set_if_absent(
        &mut self,
        key: &str,
        name: &str,
        value: Option<String>,
    ) -> Result<()> {
        value
            .filter(|_| !self.has(key))
            .map_or(Ok(()), |value| self.set(key, name, &value))
    }

    pub(crate) fn name(&self, key: &str) -> String {
        self.names
            .get(key)
            .cloned()
            .unwrap_or_else(|| format!("rsm.config.storage.{key}"))
    }

    pub(crate) fn wrong(&self, key: &str, problem: &str) -> Error {
        invalid(format!("{}: {problem}", self.name(key)))
    }

    pub(crate) fn warn(&mut self, key: &str, problem: &str) {
        self.warnings.push(format!("{} {problem}", self.name(key)));
    }

    pub(crate) fn check_at_most_one(&self, keys: &[&str]) -> Result<()> {
        match keys.iter().filter(|key| self.has(key)).collect::<Vec<_>>()[..] {
            [first, second, ..] => Err(self.wrong(
                first,
                &format!(
                    "it conflicts with {}; remove one of them",
                    self.name(second)
                ),
            )),
            _ => Ok(()),
        }
    }

    pub(crate) fn text(&mut self, key: &str) -> Option<String> {
        self.unread.remove(key)
    }

    pub(crate) fn required(&mut self, key: &str) -> Result<String> {
        self.text(key)
            .ok_or_else(|| self.wrong(key, "a value is required"))
    }

    /// Reads two settings that belong together.
    pub(crate) fn pair(&mut self, first: &str, second: &str) -> Result<Option<(String, String)>> {
        if self.has(first) != self.has(second) {
            return Err(self.wrong(
                first,
                &format!("set it together with {}", self.name(second)),
            ));
        }
        Ok(self.text(first).zip(self.text(second)))
    }

    /// Reads a value that must be safe to embed in a host name or path.
    pub(crate) fn word(&mut self, key: &str) -> Result<String> {
        let word = self.required(key)?;
        let is_plain =
            |character: char| character.is_ascii_alphanumeric() || "-._".contains(character);
        match word.len() <= 255
            && word.starts_with(|first: char| first.is_ascii_alphanumeric())
            && word.chars().all(is_plain)
        {
            true => Ok(word),
            false => Err(self.wrong(
                key,
                "expected a name of letters, digits, dots, hyphens and underscores",
            )),
        }
    }

    pub(crate) fn flag(&mut self, key: &str) -> Result<Option<bool>> {
        self.text(key)
            .map(|text| {
                text.to_ascii_lowercase()
                    .parse()
                    .map_err(|_| self.wrong(key, "expected true or false"))
            })
            .transpose()
    }

    pub(crate) fn number(&mut self, key: &str, range: RangeInclusive<u64>) -> Result<Option<u64>> {
        let Some(text) = self.text(key) else {
            return Ok(None);
        };
        let number = text
            .parse::<u64>()
            .ok()
            .filter(|number| range.contains(number));
        number.map(Some).ok_or_else(|| {
            self.wrong(
                key,
                &format!(
                    "expected a number from {} to {}",
                    range.start(),
                    range.end()
                ),
            )
        })
    }

    pub(crate) fn endpoint(&mut self, key: &str) -> Result<Option<String>> {
        self.text(key)
            .map(|text| endpoint(&text).map_err(|problem| self.wrong(key, problem)))
            .transpose()
    }

    /// Returns whether instance or pod role credentials are enabled.
    pub(crate) fn uses_role_credentials(&mut self) -> Result<bool> {
        match self.text("credentials").as_deref() {
            Some("role") => Ok(true),
            Some(_) => Err(self.wrong("credentials", "expected role")),
            None => Ok(false),
        }
    }

    pub(crate) fn into_warnings(mut self) -> Vec<String> {
        for key in std::mem::take(&mut self.unread).keys() {
            self.warn(
                key,
                "has no effect on this store; check its spelling, or remove it",
            );
        }
        self.warnings
    }
}

/// Normalizes an endpoint URL for signing, without a trailing slash. Rejects URLs that would make
/// `object_store` panic.
pub(crate) fn endpoint(text: &str) -> Result<String, &'static str> {
    let is_plain = |url: &Url| {
        !url.authority().contains('@') && url.query().is_none() && url.fragment().is_none()
    };
    let url = Url::parse(text)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https") && is_plain(url));
    let url = url
        .map(|url| url.as_str().trim_end_matches('/').to_owned())
        .filter(|url| url.parse::<hyper::Uri>().is_ok());
    url.ok_or("expected http://HOST[:PORT][/PATH] or https://HOST[:PORT][/PATH]")
}
