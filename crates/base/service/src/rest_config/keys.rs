//! A server's properties during parsing. Reading a key removes it, so the remaining ones have no
//! effect and cause a warning or an error.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use anyhow::anyhow;

pub struct Keys(pub BTreeMap<String, String>);

impl Keys {
    /// Removes and returns a value, treating an empty value as missing.
    pub fn text(&mut self, key: &str) -> Option<String> {
        self.0
            .remove(key)
            .map(|value| value.trim().to_owned())
            .filter(|value| !value.is_empty())
    }

    /// Returns whether the key is present with an empty value.
    pub fn is_empty(&self, key: &str) -> bool {
        self.0.get(key).is_some_and(|value| value.trim().is_empty())
    }

    /// Removes and returns the value of a key or its former name.
    pub fn renamed(&mut self, key: &str, old: &str) -> Option<String> {
        let old = self.text(old);
        self.text(key).or(old)
    }

    pub fn list(&mut self, key: &str) -> Option<Vec<String>> {
        Some(
            self.text(key)?
                .split(',')
                .map(str::trim)
                .filter(|item| !item.is_empty())
                .map(str::to_owned)
                .collect(),
        )
    }

    pub fn boolean(&mut self, key: &str) -> anyhow::Result<Option<bool>> {
        self.text(key)
            .map(|text| {
                text.to_ascii_lowercase()
                    .parse()
                    .map_err(|_| anyhow!("{key} is {text:?}; expected true or false"))
            })
            .transpose()
    }

    /// Removes and parses a positive integer.
    pub fn number<T: TryFrom<u32>>(&mut self, key: &str) -> anyhow::Result<Option<T>> {
        let Some(text) = self.text(key) else {
            return Ok(None);
        };
        let number = u32::from_str(&text)
            .ok()
            .filter(|number| *number > 0)
            .and_then(|number| T::try_from(number).ok());
        number.map(Some).ok_or_else(|| {
            anyhow!("{key} is {text:?}, which is not a whole number above 0, or is too large")
        })
    }

    pub fn millis(&mut self, key: &str, default: u64) -> anyhow::Result<Duration> {
        Ok(Duration::from_millis(self.number(key)?.unwrap_or(default)))
    }

    /// Takes all properties for which `rename` returns a name, under that name.
    pub fn take(&mut self, rename: &dyn Fn(&str) -> Option<&str>) -> BTreeMap<String, String> {
        let mut taken = BTreeMap::new();
        self.0.retain(|key, value| {
            rename(key)
                .map(|name| taken.insert(name.to_owned(), value.clone()))
                .is_none()
        });
        taken
    }
}
