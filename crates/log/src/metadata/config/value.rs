//! Config values: parses texts as `ConfigDef.parseType` does, and formats values as
//! `ConfigDef.convertToString` does.

use std::fmt;

pub use ottla_wire::internal::java::number::double as double_text;
use ottla_wire::internal::java::number::parse_double;

use super::{ConfigError, ConfigType};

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
    pub fn parse(name: &str, config_type: ConfigType, text: &str) -> Result<ConfigValue, ConfigError> {
        // Java's `trim` removes all control characters too.
        let trimmed = text.trim_matches(|c| c <= ' ');
        let not_a_number = || ConfigError::invalid_value(name, text, &format!("Not a number of type {}", config_type.name()));
        Ok(match config_type {
            ConfigType::Boolean if trimmed.eq_ignore_ascii_case("true") => ConfigValue::Boolean(true),
            ConfigType::Boolean if trimmed.eq_ignore_ascii_case("false") => ConfigValue::Boolean(false),
            ConfigType::Boolean => return Err(ConfigError::invalid_value(name, text, "Expected value to be either true or false")),
            ConfigType::String => ConfigValue::String(trimmed.to_owned()),
            ConfigType::Short => ConfigValue::Short(trimmed.parse().map_err(|_| not_a_number())?),
            ConfigType::Int => ConfigValue::Int(trimmed.parse().map_err(|_| not_a_number())?),
            ConfigType::Long => ConfigValue::Long(trimmed.parse().map_err(|_| not_a_number())?),
            ConfigType::Double => ConfigValue::Double(parse_double(trimmed).ok_or_else(not_a_number)?),
            ConfigType::List => ConfigValue::List(parse_list(trimmed)),
            ConfigType::Class => ConfigValue::Class(trimmed.to_owned()),
            ConfigType::Password => ConfigValue::Password(trimmed.to_owned()),
        })
    }

    /// Returns the value's text as DescribeConfigs shows it, with secrets in clear, or None for
    /// null.
    pub fn to_text(&self) -> Option<String> {
        Some(match self {
            ConfigValue::Null => return None,
            ConfigValue::Boolean(value) => value.to_string(),
            ConfigValue::Short(value) => value.to_string(),
            ConfigValue::Int(value) => value.to_string(),
            ConfigValue::Long(value) => value.to_string(),
            ConfigValue::Double(value) => double_text(*value),
            ConfigValue::String(value) | ConfigValue::Class(value) | ConfigValue::Password(value) => value.clone(),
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

    pub fn as_f64(&self) -> Option<f64> {
        match self {
            ConfigValue::Double(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns the text of a string, class or password.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            ConfigValue::String(value) | ConfigValue::Class(value) | ConfigValue::Password(value) => Some(value),
            _ => None,
        }
    }

    pub fn as_list(&self) -> Option<&[String]> {
        match self {
            ConfigValue::List(values) => Some(values),
            _ => None,
        }
    }

    /// Removes repeated values from a list and keeps the first of each.
    pub(super) fn remove_duplicates(&mut self) {
        if let ConfigValue::List(values) = self {
            let mut seen = std::collections::HashSet::new();
            values.retain(|value| seen.insert(value.clone()));
        }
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

/// Splits a list at its commas and trims the elements. An empty text is an empty list, but an empty
/// element between commas counts.
fn parse_list(trimmed: &str) -> Vec<String> {
    if trimmed.is_empty() {
        return Vec::new();
    }
    let last = trimmed.split(',').count() - 1;
    let blank = [' ', '\t', '\n', '\x0b', '\x0c', '\r'];
    let element = |(index, element): (usize, &str)| {
        let element = if index > 0 { element.trim_start_matches(blank) } else { element };
        let element = if index < last { element.trim_end_matches(blank) } else { element };
        element.to_owned()
    };
    trimmed.split(',').enumerate().map(element).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(config_type: ConfigType, text: &str) -> Result<ConfigValue, String> {
        ConfigValue::parse("x.y", config_type, text).map_err(|error| error.to_string())
    }

    #[test]
    fn texts_parse_as_their_type() {
        assert_eq!(parse(ConfigType::Boolean, " True "), Ok(ConfigValue::Boolean(true)));
        assert_eq!(parse(ConfigType::Int, "+7"), Ok(ConfigValue::Int(7)));
        assert_eq!(parse(ConfigType::Long, "-1 "), Ok(ConfigValue::Long(-1)));
        assert_eq!(parse(ConfigType::Double, "5e-1"), Ok(ConfigValue::Double(0.5)));
        assert_eq!(parse(ConfigType::Double, "1d"), Ok(ConfigValue::Double(1.0)));
        assert_eq!(parse(ConfigType::Short, "300"), Ok(ConfigValue::Short(300)));
        assert_eq!(parse(ConfigType::String, " a b "), Ok(ConfigValue::String("a b".into())));
    }

    #[test]
    fn a_text_that_does_not_parse_has_kafkas_error() {
        let error = |config_type, text| parse(config_type, text).expect_err(text);
        assert_eq!(error(ConfigType::Int, "ten"), "Invalid value ten for configuration x.y: Not a number of type INT");
        assert_eq!(error(ConfigType::Long, ""), "Invalid value  for configuration x.y: Not a number of type LONG");
        assert_eq!(error(ConfigType::Int, "2147483648"), "Invalid value 2147483648 for configuration x.y: Not a number of type INT");
        assert_eq!(error(ConfigType::Double, "inf"), "Invalid value inf for configuration x.y: Not a number of type DOUBLE");
        assert_eq!(error(ConfigType::Boolean, "yes"), "Invalid value yes for configuration x.y: Expected value to be either true or false");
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
