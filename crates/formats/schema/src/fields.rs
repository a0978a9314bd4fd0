//! Reads JSON fields in Schema Registry requests, responses and records. Clients rely on
//! Confluent's leniency: `"1"` is a valid number, `1` a valid string, and `null` means absent.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

/// Builds an object, omitting nulls, empty strings and empty lists.
pub fn object_without_empty(fields: Vec<(&str, Value)>) -> Value {
    let is_empty = |value: &Value| {
        value.is_null() || value.as_str() == Some("") || value.as_array().is_some_and(Vec::is_empty)
    };
    Value::Object(
        fields
            .into_iter()
            .filter(|(_, value)| !is_empty(value))
            .map(|(name, value)| (name.to_owned(), value))
            .collect(),
    )
}

/// Typed access to a JSON object's fields. Errors include the field name and expected type.
#[derive(Clone, Copy, Debug)]
pub struct Fields<'a>(&'a Map<String, Value>);

impl<'a> Fields<'a> {
    /// Wraps a JSON object. `what` describes the value in the error if it is not an object.
    pub fn from_value(value: &'a Value, what: &str) -> Result<Fields<'a>, String> {
        value
            .as_object()
            .map(Fields)
            .ok_or_else(|| format!("{what} must be a JSON object"))
    }

    /// Returns whether the field is present, even if it is null.
    pub fn has(self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Returns the field unless it is absent or null.
    pub fn get(self, name: &str) -> Option<&'a Value> {
        self.0.get(name).filter(|value| !value.is_null())
    }

    pub fn text(self, name: &str) -> Result<Option<String>, String> {
        self.get(name)
            .map(|value| expect_string(value, name))
            .transpose()
    }

    pub fn int(self, name: &str) -> Result<Option<i32>, String> {
        let Some(value) = self.get(name) else {
            return Ok(None);
        };
        let number = value
            .as_i64()
            .and_then(|number| i32::try_from(number).ok())
            .or_else(|| value.as_str()?.trim().parse().ok());
        number
            .map(Some)
            .ok_or_else(|| format!("'{name}' must be an integer of 32 bits"))
    }

    pub fn flag(self, name: &str) -> Result<Option<bool>, String> {
        let Some(value) = self.get(name) else {
            return Ok(None);
        };
        let flag = value
            .as_bool()
            .or_else(|| Some(value.as_i64()? != 0))
            .or_else(|| value.as_str()?.to_ascii_lowercase().parse().ok());
        flag.map(Some)
            .ok_or_else(|| format!("'{name}' must be true or false"))
    }

    /// Reads a string field whose value must be one of `choices`.
    pub fn choice(
        self,
        name: &str,
        choices: &[&'static str],
    ) -> Result<Option<&'static str>, String> {
        let Some(value) = self.get(name) else {
            return Ok(None);
        };
        let choice = choices.iter().copied().find(|choice| value == choice);
        choice
            .map(Some)
            .ok_or_else(|| format!("'{name}' must be one of {}", choices.join(", ")))
    }

    pub fn list(self, name: &str) -> Result<&'a [Value], String> {
        self.get(name).map_or(Ok(&[]), |value| {
            value
                .as_array()
                .map(Vec::as_slice)
                .ok_or_else(|| format!("'{name}' must be a list"))
        })
    }

    pub(crate) fn text_list(self, name: &str) -> Result<Vec<String>, String> {
        self.list(name)?
            .iter()
            .map(|value| expect_string(value, name))
            .collect()
    }

    pub fn text_set(self, name: &str) -> Result<BTreeSet<String>, String> {
        self.list(name)?
            .iter()
            .map(|value| expect_string(value, name))
            .collect()
    }

    pub(crate) fn text_map(self, name: &str) -> Result<BTreeMap<String, String>, String> {
        let Some(value) = self.get(name) else {
            return Ok(BTreeMap::new());
        };
        Fields::from_value(value, name)?
            .0
            .iter()
            .map(|(key, value)| Ok((key.clone(), expect_string(value, key)?)))
            .collect()
    }

    pub(crate) fn text_set_map(
        self,
        name: &str,
    ) -> Result<BTreeMap<String, BTreeSet<String>>, String> {
        let Some(value) = self.get(name) else {
            return Ok(BTreeMap::new());
        };
        let sets = Fields::from_value(value, name)?;
        sets.0
            .keys()
            .map(|key| Ok((key.clone(), sets.text_set(key)?)))
            .collect()
    }
}

fn expect_string(value: &Value, name: &str) -> Result<String, String> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        _ => Err(format!("'{name}' must be a string")),
    }
}
