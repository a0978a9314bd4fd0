//! Reads the fields of a request. A field that is null counts as missing.

use std::collections::BTreeMap;

use ottla_cli::exit::excerpt;
use serde_json::Value;

use crate::problem::{Cause, Problem, Result};

/// The longest string that the Kafka protocol allows.
const MAX_NAME_BYTES: usize = i16::MAX as usize;

pub(crate) fn invalid_field(field: &str, expected: &str) -> Problem {
    Cause::Invalid.because(format!("'{}' must be {expected}", excerpt(field)))
}

pub(crate) trait Fields {
    fn value(&self, field: &str) -> &Value;

    fn maybe_text(&self, field: &str) -> Result<Option<&str>> {
        match self.value(field) {
            Value::Null => Ok(None),
            value => value
                .as_str()
                .map(Some)
                .ok_or_else(|| invalid_field(field, "text")),
        }
    }

    fn text(&self, field: &str) -> Result<&str> {
        self.maybe_text(field)?
            .ok_or_else(|| invalid_field(field, "given"))
    }

    fn maybe_name(&self, field: &str) -> Result<Option<&str>> {
        match self.maybe_text(field)? {
            Some(name) if name.is_empty() || name.len() > MAX_NAME_BYTES => {
                Err(invalid_field(field, "a name of 1 to 32,767 bytes"))
            }
            name => Ok(name),
        }
    }

    fn name(&self, field: &str) -> Result<&str> {
        self.maybe_name(field)?
            .ok_or_else(|| invalid_field(field, "given"))
    }

    /// Reads an optional integer, given as a JSON number or string.
    fn maybe_long(&self, field: &str) -> Result<Option<i64>> {
        match self.value(field) {
            Value::Null => Ok(None),
            value => value
                .as_i64()
                .or_else(|| value.as_str()?.trim().parse().ok())
                .map(Some)
                .ok_or_else(|| invalid_field(field, "a whole number")),
        }
    }

    /// Reads an offset or a time.
    fn offset(&self, field: &str) -> Result<i64> {
        self.maybe_long(field)?
            .filter(|offset| *offset >= 0)
            .ok_or_else(|| invalid_field(field, "a number from 0 on"))
    }

    fn maybe_int(&self, field: &str) -> Result<Option<i32>> {
        let int = |long| {
            i32::try_from(long)
                .ok()
                .filter(|int| *int >= 0)
                .ok_or_else(|| invalid_field(field, "a number from 0 to 2,147,483,647"))
        };
        self.maybe_long(field)?.map(int).transpose()
    }

    fn int(&self, field: &str) -> Result<i32> {
        self.maybe_int(field)?
            .ok_or_else(|| invalid_field(field, "given"))
    }

    fn count(&self, field: &str, default: usize, most: usize) -> Result<usize> {
        match self
            .maybe_int(field)?
            .map_or(default, |count| count as usize)
        {
            count if count > most => Err(invalid_field(field, &format!("at most {most}"))),
            count => Ok(count),
        }
    }

    fn flag(&self, field: &str) -> Result<bool> {
        match self.value(field) {
            Value::Null => Ok(false),
            value => value
                .as_bool()
                .ok_or_else(|| invalid_field(field, "true or false")),
        }
    }

    /// Reads a field that must be one of `words`. The first is the default.
    fn choice(&self, field: &str, words: &[&'static str]) -> Result<&'static str> {
        let given = self.maybe_text(field)?;
        let found = words
            .iter()
            .find(|word| given.is_none_or(|given| given == **word));
        found
            .copied()
            .ok_or_else(|| invalid_field(field, &format!("one of {}", words.join(", "))))
    }

    /// Like `choice`, but the field is required.
    fn word(&self, field: &str, words: &[&'static str]) -> Result<&'static str> {
        self.text(field)?;
        self.choice(field, words)
    }

    fn items(&self, field: &str) -> Result<&[Value]> {
        match self.value(field) {
            Value::Null => Ok(&[]),
            value => value
                .as_array()
                .map(Vec::as_slice)
                .ok_or_else(|| invalid_field(field, "a list")),
        }
    }

    fn ints(&self, field: &str) -> Result<Vec<i32>> {
        let int = |item: &Value| {
            item.as_u64()
                .and_then(|number| i32::try_from(number).ok())
                .ok_or_else(|| invalid_field(field, "a list of numbers"))
        };
        self.items(field)?.iter().map(int).collect()
    }

    /// Reads an object whose values are text or null.
    fn pairs(&self, field: &str) -> Result<BTreeMap<String, Option<String>>> {
        let mut pairs = BTreeMap::new();
        match self.value(field) {
            Value::Null => {}
            object @ Value::Object(members) => {
                for name in members.keys() {
                    pairs.insert(name.clone(), object.maybe_text(name)?.map(str::to_owned));
                }
            }
            _ => return Err(invalid_field(field, "an object")),
        }
        Ok(pairs)
    }
}

impl Fields for Value {
    fn value(&self, field: &str) -> &Value {
        &self[field]
    }
}

pub(crate) fn str_or_empty(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(crate) fn array_or_empty(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Encodes a 64-bit integer as a string, because JavaScript would round it.
pub(crate) fn long_as_string(number: impl Into<Option<i64>>) -> Value {
    number.into().map(|number| number.to_string()).into()
}
