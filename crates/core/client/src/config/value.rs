//! Parses and validates a property's value, with the same rules as the broker.
//!
//! Differs: parsing is more lenient than Kafka's `ConfigDef`. It trims Unicode whitespace, such as
//! a no-break space pasted from a web page, and accepts `inf` and `nan` as numbers.

use std::collections::BTreeSet;

use ottla_wire::protocol::config_def::Validator;
pub(super) use ottla_wire::protocol::config_def::Value;

use super::ConfigError;
use super::definitions::{Definition, Type};

pub(super) fn parse(definition: &Definition, text: &str) -> Result<Value, ConfigError> {
    let value = parse_type(definition.name, definition.ty, text)?;
    definition
        .validator
        .check(value.as_scalar())
        .map_err(|reason| ConfigError::invalid(definition.name, value.to_string(), reason))?;
    Ok(match (definition.validator, value) {
        // Normalize non-ASCII input: like Kafka, the validator accepts `ſsl` for `SSL`, but later
        // comparisons ignore only ASCII case.
        (Validator::OneOfIgnoreCase(_), Value::Text(text)) if !text.is_ascii() => {
            Value::Text(text.to_uppercase())
        }
        (_, value) => value,
    })
}

/// Parses `text` as a value of type `ty`, without running the validator.
pub(super) fn parse_type(key: &str, ty: Type, text: &str) -> Result<Value, ConfigError> {
    let read = |trimmed: &str| match Value::parse(ty, trimmed) {
        Ok(Value::List(items)) => Ok(Value::List(
            items.iter().map(|item| item.trim().to_owned()).collect(),
        )),
        Err(reason) if ty == Type::Double => trimmed.parse().map(Value::Real).map_err(|_| reason),
        other => other,
    };
    // Trim control characters like Kafka, unless trimming makes the value invalid.
    let value = match read(text.trim_matches(|c: char| c <= ' ' || c.is_whitespace())) {
        Ok(Value::Text(rest)) if rest.is_empty() => read(text.trim()),
        Ok(Value::List(items)) if find_list_violation(&items).is_some() => read(text.trim()),
        other => other,
    };
    value.map_err(|reason| ConfigError::invalid(key, text, reason))
}

/// Returns the violation if a list has duplicate or empty items.
pub(super) fn find_list_violation(items: &[String]) -> Option<&'static str> {
    if items.iter().collect::<BTreeSet<_>>().len() != items.len() {
        return Some("duplicated");
    }
    items.iter().any(String::is_empty).then_some("empty")
}

#[cfg(test)]
mod tests {
    use super::super::definitions::{ALL, find};
    use super::*;

    fn parsed(key: &str, text: &str) -> Result<String, String> {
        parse(find(key, ALL).expect("a property"), text)
            .map(|value| value.to_string())
            .map_err(|error| error.to_string())
    }

    #[test]
    fn what_kafka_accepts_is_accepted() {
        for (key, text, value) in [
            ("sasl.kerberos.ticket.renew.jitter", "1.5d", "1.5"),
            ("linger.ms", "\u{1}5\0", "5"),
            ("client.id", "a\u{1a}", "a"),
            ("security.protocol", "ſsl", "SSL"),
        ] {
            assert_eq!(parsed(key, text).as_deref(), Ok(value), "{key}");
        }
    }

    #[test]
    fn parsing_is_more_lenient_than_kafkas() {
        for (key, text, value) in [
            ("sasl.kerberos.ticket.renew.jitter", "inf", "inf"),
            ("linger.ms", "5\u{a0}", "5"),
            ("bootstrap.servers", "a:1,\u{a0}b:1", "a:1,b:1"),
            ("transactional.id", "\u{1}", "\u{1}"),
            ("metric.reporters", "a,\u{1}", "a,\u{1}"),
        ] {
            assert_eq!(parsed(key, text).as_deref(), Ok(value), "{key}");
        }
    }

    #[test]
    fn error_has_value_key_and_reason() {
        let key = "sasl.login.refresh.window.factor";
        assert_eq!(
            parsed(key, "1.5"),
            Err(format!(
                "Invalid value 1.5 for configuration {key}: Value must be no more than 1.0"
            ))
        );
        assert_eq!(
            parsed(key, "half"),
            Err(format!(
                "Invalid value half for configuration {key}: Not a number of type DOUBLE"
            ))
        );
        let reset = "Invalid value first for configuration auto.offset.reset: Invalid value \
                     `first` for configuration auto.offset.reset. The value must be either \
                     'earliest', 'latest', 'none' or of the format 'by_duration:<PnDTnHnMn.nS.>'.";
        assert_eq!(parsed("auto.offset.reset", "first"), Err(reset.to_owned()));
    }
}
