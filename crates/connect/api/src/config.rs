//! A plugin's config definition, and a config validated against it.
//!
//! Source: `ConfigDef`, `AbstractConfig`.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_wire::common::java::trim;
use ottla_wire::protocol::config_def::{Validator, Value};
use ottla_wire::protocol::config_type::ConfigType;

use crate::near_miss::find_near_miss;
use crate::{ConnectError, Result};

/// Begins every validation error about a key that is not defined.
pub const UNKNOWN_KEY: &str = "Unknown configuration";

pub type Properties = BTreeMap<String, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Importance {
    High,
    Medium,
    Low,
}

/// The definition of a config key, as the worker reads it.
#[derive(Clone, Debug)]
pub struct KeySpec {
    pub name: &'static str,
    pub ty: ConfigType,
    pub doc: &'static str,
    pub default: Option<&'static str>,
    pub required: bool,
    pub importance: Importance,
    pub validator: Validator,
    /// If set, only the default value is accepted, for this reason.
    pub fixed: Option<&'static str>,
}

/// A config key. It is optional unless it has a default or is [`ConfigKey::required`]. Values of
/// type `Password` are always masked.
#[derive(Clone, Debug)]
pub struct ConfigKey(KeySpec);

impl ConfigKey {
    pub const fn new(name: &'static str, ty: ConfigType, doc: &'static str) -> ConfigKey {
        let importance = Importance::Medium;
        let validator = Validator::Any;
        ConfigKey(KeySpec {
            name,
            ty,
            doc,
            default: None,
            required: false,
            importance,
            validator,
            fixed: None,
        })
    }

    pub const fn default(mut self, text: &'static str) -> ConfigKey {
        self.0.default = Some(text);
        self
    }

    pub const fn required(mut self) -> ConfigKey {
        self.0.required = true;
        self.importance(Importance::High)
    }

    pub const fn importance(mut self, importance: Importance) -> ConfigKey {
        self.0.importance = importance;
        self
    }

    pub const fn at_least(self, min: i64) -> ConfigKey {
        self.validator(Validator::AtLeast(min))
    }

    pub const fn between(self, min: i64, max: i64) -> ConfigKey {
        self.validator(Validator::Between(min, max))
    }

    /// Accepts these values, ignoring case. [`Config::string`] returns them as spelled here.
    pub const fn one_of(self, words: &'static [&'static str]) -> ConfigKey {
        self.validator(Validator::OneOf(words))
    }

    /// Accepts the strings for which `check` returns `Ok`.
    pub const fn check(self, check: fn(&str) -> Result<(), String>) -> ConfigKey {
        self.validator(Validator::Custom(check))
    }

    /// Accepts only the default, and rejects other values with `reason`. Use it for a key of the
    /// Java plugin whose other values are not supported.
    pub const fn fixed(mut self, reason: &'static str) -> ConfigKey {
        self.0.fixed = Some(reason);
        self.importance(Importance::Low)
    }

    const fn validator(mut self, validator: Validator) -> ConfigKey {
        self.0.validator = validator;
        self
    }

    pub fn facts(&self) -> &KeySpec {
        &self.0
    }

    /// Parses and validates the given value of this key, or else its default.
    fn parse(&self, given: Option<&str>) -> Result<Value, String> {
        let key = &self.0;
        let Some(text) = given.or(key.default) else {
            let missing = || {
                format!(
                    "Missing required configuration \"{}\" which has no default value.",
                    key.name
                )
            };
            return if key.required {
                Err(missing())
            } else {
                Ok(Value::Null)
            };
        };

        let shown = if key.ty == ConfigType::Password {
            "[hidden]"
        } else {
            text
        };
        let invalid = |reason: &str| {
            format!(
                "Invalid value {shown} for configuration {}: {reason}",
                key.name
            )
        };
        let mut value = Value::parse(key.ty, trim(text)).map_err(|reason| invalid(&reason))?;

        if let (Validator::OneOf(words), Value::Text(text)) = (key.validator, &mut value)
            && let Some(word) = words.iter().find(|word| word.eq_ignore_ascii_case(text))
        {
            *text = (*word).to_owned();
        }

        key.validator
            .check(value.as_scalar())
            .map_err(|reason| invalid(&reason))?;

        // A fixed key accepts only its default.
        match key.fixed {
            Some(reason)
                if given.is_some()
                    && !value
                        .to_string()
                        .eq_ignore_ascii_case(key.default.unwrap_or("")) =>
            {
                Err(invalid(reason))
            }
            _ => Ok(value),
        }
    }
}

/// A validation error for one config key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigProblem {
    pub key: String,
    pub message: String,
}

impl ConfigProblem {
    pub fn new(key: impl Into<String>, message: impl Into<String>) -> ConfigProblem {
        ConfigProblem {
            key: key.into(),
            message: message.into(),
        }
    }
}

/// The keys of a plugin.
#[derive(Clone, Debug, Default)]
pub struct ConfigDef {
    keys: Vec<ConfigKey>,
    prefixes: Vec<&'static str>,
}

impl ConfigDef {
    pub fn new(keys: &[ConfigKey]) -> ConfigDef {
        ConfigDef::default().with_keys(keys)
    }

    /// Adds keys, replacing existing keys of the same name.
    pub fn with_keys(mut self, keys: &[ConfigKey]) -> ConfigDef {
        for key in keys {
            match self
                .keys
                .iter_mut()
                .find(|known| known.0.name == key.0.name)
            {
                Some(known) => *known = key.clone(),
                None => self.keys.push(key.clone()),
            }
        }
        self
    }

    /// Accepts every key with this prefix. The plugin reads them with [`Config::with_prefix`], and
    /// must reject unknown ones itself.
    pub fn with_prefix(mut self, prefix: &'static str) -> ConfigDef {
        self.prefixes.push(prefix);
        self
    }

    /// Adds the keys and prefixes of another definition.
    pub fn with_all(mut self, other: &ConfigDef) -> ConfigDef {
        self.prefixes.extend(&other.prefixes);
        self.with_keys(&other.keys)
    }

    pub fn keys(&self) -> &[ConfigKey] {
        &self.keys
    }

    pub fn has(&self, name: &str) -> bool {
        self.keys.iter().any(|key| key.0.name == name)
            || self.prefixes.iter().any(|prefix| name.starts_with(prefix))
    }

    /// Returns the values that are missing or invalid.
    pub fn problems(&self, properties: &Properties) -> Vec<ConfigProblem> {
        let problem = |key: &ConfigKey| {
            key.parse(properties.get(key.0.name).map(String::as_str))
                .err()
        };
        self.keys
            .iter()
            .filter_map(|key| Some(ConfigProblem::new(key.0.name, problem(key)?)))
            .collect()
    }

    /// Returns the validation error for an unknown key.
    pub fn unknown(&self, name: &str) -> ConfigProblem {
        let similar = find_near_miss(name, self.keys.iter().map(|key| key.0.name));
        let advice = similar.map_or_else(
            || "Remove it.".to_owned(),
            |similar| format!("Did you mean {similar}?"),
        );
        ConfigProblem::new(name, format!("{UNKNOWN_KEY} {name}. {advice}"))
    }

    /// Parses the defined keys. Other keys are kept as they are, because a connector's config also
    /// holds those of the worker.
    pub fn parse(&self, properties: &Properties) -> Result<Config> {
        let mut values = BTreeMap::new();
        for key in &self.keys {
            values.insert(
                key.0.name,
                key.parse(properties.get(key.0.name).map(String::as_str))
                    .map_err(ConnectError::config)?,
            );
        }
        Ok(Config {
            originals: properties.clone(),
            values,
        })
    }
}

/// A validated config, with secret references resolved.
///
/// The typed methods panic if the definition lacks the key or gives it another type.
#[derive(Clone)]
pub struct Config {
    originals: Properties,
    values: BTreeMap<&'static str, Value>,
}

impl Config {
    /// Returns all properties as given, including undefined keys.
    pub fn originals(&self) -> &Properties {
        &self.originals
    }

    pub fn is_set(&self, key: &str) -> bool {
        self.originals.contains_key(key)
    }

    /// Returns the properties whose keys start with `prefix`, with the prefix removed.
    pub fn with_prefix(&self, prefix: &str) -> Properties {
        self.originals
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix(prefix)?.to_owned(), value.clone())))
            .collect()
    }

    fn value(&self, key: &str) -> &Value {
        self.values
            .get(key)
            .unwrap_or_else(|| panic!("the config does not define {key}"))
    }

    /// Returns a string, a password or a class. It is empty if the key is absent.
    pub fn string(&self, key: &str) -> &str {
        match self.value(key) {
            Value::Text(text) => text,
            Value::Null => "",
            _ => panic!("{key} is not a string"),
        }
    }

    /// Returns a string, a password or a class, unless it is absent or empty.
    pub fn optional(&self, key: &str) -> Option<&str> {
        Some(self.string(key)).filter(|text| !text.is_empty())
    }

    /// Returns a short, an int or a long, unless it is absent.
    pub fn optional_integer(&self, key: &str) -> Option<i64> {
        match self.value(key) {
            Value::Integer(number) => Some(*number),
            Value::Null => None,
            _ => panic!("{key} is not an integer"),
        }
    }

    /// Returns a short, an int or a long that is required or has a default.
    pub fn integer(&self, key: &str) -> i64 {
        self.optional_integer(key)
            .unwrap_or_else(|| panic!("{key} has no default"))
    }

    /// Returns an integer setting as a count. Negative values become zero.
    pub fn count(&self, key: &str) -> usize {
        usize::try_from(self.integer(key)).unwrap_or(0)
    }

    /// Returns a setting in milliseconds as a duration. Negative values become zero.
    pub fn millis(&self, key: &str) -> Duration {
        Duration::from_millis(u64::try_from(self.integer(key)).unwrap_or(0))
    }

    /// Returns a boolean. It is false if the key is absent.
    pub fn boolean(&self, key: &str) -> bool {
        match self.value(key) {
            Value::Boolean(value) => *value,
            Value::Null => false,
            _ => panic!("{key} is not a boolean"),
        }
    }

    /// Returns a list. It is empty if the key is absent.
    pub fn list(&self, key: &str) -> &[String] {
        match self.value(key) {
            Value::List(items) => items,
            Value::Null => &[],
            _ => panic!("{key} is not a list"),
        }
    }
}
