//! Parses and validates config values. An error holds only the reason, which callers append to
//! Kafka's "Invalid value V for configuration NAME: ".
//!
//! Source: `ConfigDef`.

use std::fmt::{self, Display};

use super::config_type::ConfigType;
use crate::common::java::number::{double, parse_double};

/// A parsed value.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Null,
    Boolean(bool),
    /// A short, an int or a long, within the bounds of its type.
    Integer(i64),
    Real(f64),
    /// A string, a password or the name of a class.
    Text(String),
    List(Vec<String>),
}

impl Value {
    /// Parses a string that the caller has already trimmed, as Kafka does with Java's `trim`.
    pub fn parse(config_type: ConfigType, trimmed: &str) -> Result<Value, String> {
        let not_a_number = || format!("Not a number of type {}", config_type.name());

        // Both parsers accept a leading plus, but only Java's accepts non-ASCII digits.
        let integer = |min: i64, max: i64| match trimmed.parse() {
            Ok(number) if (min..=max).contains(&number) => Ok(Value::Integer(number)),
            _ => Err(not_a_number()),
        };

        match config_type {
            ConfigType::Boolean if trimmed.eq_ignore_ascii_case("true") => Ok(Value::Boolean(true)),
            ConfigType::Boolean if trimmed.eq_ignore_ascii_case("false") => {
                Ok(Value::Boolean(false))
            }
            ConfigType::Boolean => Err("Expected value to be either true or false".to_owned()),
            ConfigType::String | ConfigType::Password | ConfigType::Class => {
                Ok(Value::Text(trimmed.to_owned()))
            }
            ConfigType::Short => integer(i16::MIN.into(), i16::MAX.into()),
            ConfigType::Int => integer(i32::MIN.into(), i32::MAX.into()),
            ConfigType::Long => integer(i64::MIN, i64::MAX),
            ConfigType::Double => parse_double(trimmed)
                .map(Value::Real)
                .ok_or_else(not_a_number),
            ConfigType::List => Ok(Value::List(parse_list(trimmed))),
        }
    }

    pub fn as_scalar(&self) -> Scalar<'_> {
        match self {
            Value::Null => Scalar::Null,
            Value::Integer(number) => Scalar::Number(*number as f64),
            Value::Real(number) => Scalar::Number(*number),
            Value::Text(text) => Scalar::Text(text),
            Value::Boolean(_) | Value::List(_) => Scalar::Other,
        }
    }
}

/// Writes the value as in a properties file.
impl Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Null => Ok(()),
            Value::Boolean(value) => write!(f, "{value}"),
            Value::Integer(value) => write!(f, "{value}"),
            Value::Real(value) => write!(f, "{value}"),
            Value::Text(value) => f.write_str(value),
            Value::List(items) => f.write_str(&items.join(",")),
        }
    }
}

/// Splits at commas and trims. An empty string is an empty list, but empty elements are kept.
fn parse_list(trimmed: &str) -> Vec<String> {
    if trimmed.is_empty() {
        return Vec::new();
    }
    let last = trimmed.split(',').count() - 1;
    let blank = [' ', '\t', '\n', '\x0b', '\x0c', '\r'];
    let element = |(index, element): (usize, &str)| {
        let element = if index > 0 {
            element.trim_start_matches(blank)
        } else {
            element
        };
        let element = if index < last {
            element.trim_end_matches(blank)
        } else {
            element
        };
        element.to_owned()
    };
    trimmed.split(',').enumerate().map(element).collect()
}

/// A borrowed view of a value, for a [`Validator`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Scalar<'a> {
    Null,
    /// Any number, because Kafka compares all numbers as doubles.
    Number(f64),
    Text(&'a str),
    Other,
}

/// The condition that a number or a string must meet, besides its type.
#[derive(Clone, Copy, Debug)]
pub enum Validator {
    Any,
    AtLeast(i64),
    Between(i64, i64),
    /// A number within these bounds. Error messages format an integral bound as `1.0`.
    BetweenReal(f64, f64),
    /// A number within these bounds. Error messages format an integral bound as `1`.
    Ratio(f64, f64),
    /// A gzip level: 1 to 9, or -1 for the library's default.
    GzipLevel,
    OneOf(&'static [&'static str]),
    /// One of these upper-case strings, in any letter case.
    OneOfIgnoreCase(&'static [&'static str]),
    /// A string that is not empty, or null.
    NonEmpty,
    /// A string that this function accepts, or null.
    Custom(fn(&str) -> Result<(), String>),
}

impl Validator {
    /// Validates the value, returning the reason on failure.
    pub fn check(self, value: Scalar<'_>) -> Result<(), String> {
        use Scalar::{Null, Number, Text};
        use Validator::*;

        let too_small = |min: &dyn Display| Err(format!("Value must be at least {min}"));
        let too_large = |max: &dyn Display| Err(format!("Value must be no more than {max}"));
        match (self, value) {
            (AtLeast(_) | Between(..) | BetweenReal(..) | Ratio(..) | GzipLevel, Null) => {
                Err("Value must be non-null".to_owned())
            }
            (AtLeast(min) | Between(min, _), Number(number)) if number < min as f64 => {
                too_small(&min)
            }
            (Between(_, max), Number(number)) if number > max as f64 => too_large(&max),
            (BetweenReal(min, _), Number(number)) if number < min => too_small(&double(min)),
            (BetweenReal(_, max), Number(number)) if number > max => too_large(&double(max)),
            (Ratio(min, _), Number(number)) if number < min => too_small(&min),
            (Ratio(_, max), Number(number)) if number > max => too_large(&max),
            (GzipLevel, Number(level)) if level == -1.0 || (1.0..=9.0).contains(&level) => Ok(()),
            (GzipLevel, _) => Err("Value must be between 1 and 9 or equal to -1".to_owned()),
            (OneOf(allowed), Text(text)) if allowed.contains(&text) => Ok(()),
            (OneOf(allowed), _) => Err(format!("String must be one of: {}", allowed.join(", "))),
            (OneOfIgnoreCase(allowed), Text(text))
                if allowed.contains(&text.to_uppercase().as_str()) =>
            {
                Ok(())
            }
            (OneOfIgnoreCase(allowed), _) => Err(format!(
                "String must be one of (case insensitive): {}",
                allowed.join(", ")
            )),
            (NonEmpty, Text("")) => Err("String must be non-empty".to_owned()),
            (Custom(check), Text(text)) => check(text),
            (
                Any | AtLeast(_) | Between(..) | BetweenReal(..) | Ratio(..) | NonEmpty | Custom(_),
                _,
            ) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_integer_must_fit_its_type() {
        assert_eq!(
            Value::parse(ConfigType::Short, "-32768"),
            Ok(Value::Integer(-32768))
        );
        assert_eq!(
            Value::parse(ConfigType::Short, "32768"),
            Err("Not a number of type SHORT".to_owned())
        );
        assert_eq!(
            Value::parse(ConfigType::Int, "+32768"),
            Ok(Value::Integer(32768))
        );
    }

    #[test]
    fn bounds_are_written_as_their_validator_says() {
        let reason =
            |validator: Validator, value| validator.check(value).expect_err("out of bounds");
        assert_eq!(
            reason(Validator::BetweenReal(0.5, 1.0), Scalar::Number(1.5)),
            "Value must be no more than 1.0"
        );
        assert_eq!(
            reason(Validator::Ratio(0.0, 1.0), Scalar::Number(1.5)),
            "Value must be no more than 1"
        );
        assert_eq!(
            reason(Validator::Between(1, 17), Scalar::Number(0.0)),
            "Value must be at least 1"
        );
        assert_eq!(
            reason(Validator::AtLeast(0), Scalar::Null),
            "Value must be non-null"
        );
        assert_eq!(
            Validator::Between(1, 17).check(Scalar::Number(17.0)),
            Ok(())
        );
    }
}
