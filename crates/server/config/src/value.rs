//! Config values: parses texts as `ConfigDef.parseType` does, and formats values as
//! `ConfigDef.convertToString` does.

use std::fmt;

use ottla_wire::common::java;
pub use ottla_wire::common::java::number::double as double_text;
use ottla_wire::protocol::config_def::{Scalar, Value};

use super::{ConfigError, ConfigType, ConfigValues};

/// A parsed value.
#[derive(Clone, Debug, PartialEq)]
pub enum ConfigValue {
    Null,
    Boolean(bool),
    Short(i16),
    Int(i32),
    Long(i64),
    Double(f64),
    String(String),
    List(Vec<String>),
    Class(String),
    Password(String),
}

impl ConfigValue {
    /// Parses `text` as a value of `config_type`. Errors have Kafka's text and name the config.
    pub fn parse(
        name: &str,
        config_type: ConfigType,
        text: &str,
    ) -> Result<ConfigValue, ConfigError> {
        let value = Value::parse(config_type, java::trim(text))
            .map_err(|reason| ConfigError::invalid_value(name, text, &reason))?;
        // The casts lose nothing, because the parser has checked the bounds of the type.
        Ok(match (value, config_type) {
            (Value::Null, _) => ConfigValue::Null,
            (Value::Boolean(value), _) => ConfigValue::Boolean(value),
            (Value::Integer(value), ConfigType::Short) => ConfigValue::Short(value as i16),
            (Value::Integer(value), ConfigType::Int) => ConfigValue::Int(value as i32),
            (Value::Integer(value), _) => ConfigValue::Long(value),
            (Value::Real(value), _) => ConfigValue::Double(value),
            (Value::Text(value), ConfigType::Class) => ConfigValue::Class(value),
            (Value::Text(value), ConfigType::Password) => ConfigValue::Password(value),
            (Value::Text(value), _) => ConfigValue::String(value),
            (Value::List(values), _) => ConfigValue::List(values),
        })
    }

    /// Formats the value for DescribeConfigs without redacting secrets. Returns None for null.
    pub fn to_text(&self) -> Option<String> {
        Some(match self {
            ConfigValue::Null => return None,
            ConfigValue::Boolean(value) => value.to_string(),
            ConfigValue::Short(value) => value.to_string(),
            ConfigValue::Int(value) => value.to_string(),
            ConfigValue::Long(value) => value.to_string(),
            ConfigValue::Double(value) => double_text(*value),
            ConfigValue::String(value)
            | ConfigValue::Class(value)
            | ConfigValue::Password(value) => value.clone(),
            ConfigValue::List(values) => values.join(","),
        })
    }

    pub fn is_null(&self) -> bool {
        *self == ConfigValue::Null
    }

    pub fn as_bool(&self) -> Option<bool> {
        match self {
            ConfigValue::Boolean(value) => Some(*value),
            _ => None,
        }
    }

    pub fn as_i16(&self) -> Option<i16> {
        match self {
            ConfigValue::Short(value) => Some(*value),
            _ => None,
        }
    }

    pub fn as_i32(&self) -> Option<i32> {
        match self {
            ConfigValue::Int(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns the value of any integer type.
    pub fn as_i64(&self) -> Option<i64> {
        match self {
            ConfigValue::Short(value) => Some(i64::from(*value)),
            ConfigValue::Int(value) => Some(i64::from(*value)),
            ConfigValue::Long(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns the value of any integer type, unless it is negative.
    pub fn as_u64(&self) -> Option<u64> {
        self.as_i64()?.try_into().ok()
    }

    pub fn as_f64(&self) -> Option<f64> {
        match self {
            ConfigValue::Double(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns the text of a string, class or password.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            ConfigValue::String(value)
            | ConfigValue::Class(value)
            | ConfigValue::Password(value) => Some(value),
            _ => None,
        }
    }

    pub fn as_list(&self) -> Option<&[String]> {
        match self {
            ConfigValue::List(values) => Some(values),
            _ => None,
        }
    }

    /// Returns the value as input for the number and string validators.
    pub(crate) fn as_scalar(&self) -> Scalar<'_> {
        match self {
            ConfigValue::Null => Scalar::Null,
            ConfigValue::Short(value) => Scalar::Number(f64::from(*value)),
            ConfigValue::Int(value) => Scalar::Number(f64::from(*value)),
            ConfigValue::Long(value) => Scalar::Number(*value as f64),
            ConfigValue::Double(value) => Scalar::Number(*value),
            ConfigValue::String(value)
            | ConfigValue::Class(value)
            | ConfigValue::Password(value) => Scalar::Text(value),
            ConfigValue::Boolean(_) | ConfigValue::List(_) => Scalar::Other,
        }
    }

    pub(crate) fn remove_duplicates(&mut self) {
        if let ConfigValue::List(values) = self {
            let mut seen = std::collections::HashSet::new();
            values.retain(|value| seen.insert(value.clone()));
        }
    }
}

/// Looks up parsed values by name. A null value is 0, false or empty.
pub trait TypedValues {
    fn value(&self, name: &str) -> &ConfigValue;

    fn long(&self, name: &str) -> i64 {
        self.value(name).as_i64().unwrap_or_default()
    }

    fn int(&self, name: &str) -> i32 {
        self.value(name).as_i32().unwrap_or_default()
    }

    fn boolean(&self, name: &str) -> bool {
        self.value(name).as_bool().unwrap_or_default()
    }

    fn list(&self, name: &str) -> &[String] {
        self.value(name).as_list().unwrap_or_default()
    }
}

impl TypedValues for ConfigValues {
    fn value(&self, name: &str) -> &ConfigValue {
        self.get(name).unwrap_or(&ConfigValue::Null)
    }
}

/// Formats the value as Java does in error texts.
impl fmt::Display for ConfigValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConfigValue::Null => f.write_str("null"),
            ConfigValue::List(values) => write!(f, "[{}]", values.join(", ")),
            ConfigValue::Password(_) => f.write_str("[hidden]"),
            other => f.write_str(&other.to_text().unwrap_or_default()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(config_type: ConfigType, text: &str) -> Result<ConfigValue, String> {
        ConfigValue::parse("x.y", config_type, text).map_err(|error| error.to_string())
    }

    #[test]
    fn texts_parse_as_their_type() {
        assert_eq!(
            parse(ConfigType::Boolean, " True "),
            Ok(ConfigValue::Boolean(true))
        );
        assert_eq!(parse(ConfigType::Int, "+7"), Ok(ConfigValue::Int(7)));
        assert_eq!(parse(ConfigType::Long, "-1 "), Ok(ConfigValue::Long(-1)));
        assert_eq!(
            parse(ConfigType::Double, "5e-1"),
            Ok(ConfigValue::Double(0.5))
        );
        assert_eq!(
            parse(ConfigType::Double, "1d"),
            Ok(ConfigValue::Double(1.0))
        );
        assert_eq!(parse(ConfigType::Short, "300"), Ok(ConfigValue::Short(300)));
        assert_eq!(
            parse(ConfigType::String, " a b "),
            Ok(ConfigValue::String("a b".into()))
        );
    }

    #[test]
    fn a_text_that_does_not_parse_has_kafkas_error() {
        let error = |config_type, text| parse(config_type, text).expect_err(text);
        assert_eq!(
            error(ConfigType::Int, "ten"),
            "Invalid value ten for configuration x.y: Not a number of type INT"
        );
        assert_eq!(
            error(ConfigType::Long, ""),
            "Invalid value  for configuration x.y: Not a number of type LONG"
        );
        assert_eq!(
            error(ConfigType::Int, "2147483648"),
            "Invalid value 2147483648 for configuration x.y: Not a number of type INT"
        );
        assert_eq!(
            error(ConfigType::Double, "inf"),
            "Invalid value inf for configuration x.y: Not a number of type DOUBLE"
        );
        assert_eq!(
            error(ConfigType::Boolean, "yes"),
            "Invalid value yes for configuration x.y: Expected value to be either true or false"
        );
    }

    #[test]
    fn lists_split_at_commas() {
        let list = |text| match parse(ConfigType::List, text) {
            Ok(ConfigValue::List(values)) => values,
            other => panic!("{other:?}"),
        };
        assert_eq!(list(" a , b,c "), ["a", "b", "c"]);
        assert_eq!(list("a,,b"), ["a", "", "b"]);
        assert_eq!(list("a,"), ["a", ""]);
        assert!(list("  ").is_empty());
    }
}
