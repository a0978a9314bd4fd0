//! `--filter-key`, `--filter-value` and `--filter-header` select the records to print.
//!
//! Invariant: regexes match the deserialized text, so a numeric key is matched by its digits. JSON
//! matches with or without the escapes in its strings.

use ottla_cli::args::value;
use ottla_cli::exit::Usage;
use ottla_wire::common::pattern::Pattern;

use super::deserializer::Deserializer;
use super::format_error::FormatError;
use crate::json_tokens::unescaped;
use crate::to_print::PrintableRecord;

pub(crate) fn args() -> [clap::Arg; 3] {
    [
        value(
            "filter-key",
            "REGEX",
            "Print only records whose key matches",
        )
        .long_help(
            "Print only records whose key matches. Prefix the expression with ! to invert it. Can \
             be repeated; a record must pass all filters. A null key never matches, so '!' alone \
             selects records without a key",
        ),
        value(
            "filter-value",
            "REGEX",
            "Print only records whose value matches",
        )
        .long_help("Print only records whose value matches. Works like --filter-key"),
        value(
            "filter-header",
            "NAME:REGEX",
            "Print only records with a matching header",
        )
        .long_help(
            "Print only records with a matching header. NAME alone matches any value. Prefix it \
             with ! to invert the match",
        ),
    ]
}

/// The flags of both console consumers that can leave records out.
pub(crate) const FLAGS: [&str; 6] = [
    "filter-key",
    "filter-value",
    "filter-header",
    "where",
    "select",
    "raw-output",
];

/// A regular expression that must, or must not, match somewhere in a string.
#[derive(Clone, Debug)]
struct Condition {
    pattern: Pattern,
    is_negated: bool,
}

fn strip_negation(text: &str) -> (bool, &str) {
    text.strip_prefix('!')
        .map_or((false, text), |rest| (true, rest))
}

fn pattern(option: &str, expression: &str) -> Result<Pattern, Usage> {
    Pattern::new(expression).map_err(|error| {
        Usage(format!(
            "--{option}: '{expression}' is not a valid regular expression: {error}"
        ))
    })
}

fn is_found_in(pattern: &Pattern, text: &[u8]) -> Result<bool, FormatError> {
    let matches = |text: &[u8]| {
        pattern
            .is_match_in(text)
            .map_err(|error| FormatError::new(error.to_string()))
    };
    Ok(matches(text)? || unescaped(text).map_or(Ok(false), |text| matches(text.as_bytes()))?)
}

impl Condition {
    fn parse(option: &str, text: &str) -> Result<Condition, Usage> {
        let (is_negated, expression) = strip_negation(text);
        Ok(Condition {
            pattern: pattern(option, expression)?,
            is_negated,
        })
    }

    /// Evaluates the condition. A regex never matches null.
    fn is_satisfied_by(&self, text: Option<&[u8]>) -> Result<bool, FormatError> {
        let is_match = match text {
            Some(text) => is_found_in(&self.pattern, text)?,
            None => false,
        };
        Ok(is_match != self.is_negated)
    }
}

/// Requires a header with this name and a matching value, or requires that there is none.
#[derive(Clone, Debug)]
struct HeaderCondition {
    name: String,
    /// `None` accepts any value.
    value: Option<Pattern>,
    is_negated: bool,
}

impl HeaderCondition {
    fn parse(text: &str) -> Result<HeaderCondition, Usage> {
        let (is_negated, rest) = strip_negation(text);
        let (name, value) = rest
            .split_once(':')
            .map_or((rest, None), |(name, value)| (name, Some(value)));

        if name.is_empty() {
            return Err(Usage(format!(
                "--filter-header takes NAME or NAME:REGEX, not '{text}'"
            )));
        }
        if name.contains('=') && value != Some("") {
            let meant = text.replacen('=', ":", 1);
            return Err(Usage(format!(
                "--filter-header takes NAME:REGEX; did you mean '{meant}'? A header called {name} \
                 is '{name}:'"
            )));
        }

        let value = value
            .map(|expression| pattern("filter-header", expression))
            .transpose()?;
        Ok(HeaderCondition {
            name: name.to_owned(),
            value,
            is_negated,
        })
    }
}

/// A set of filter conditions, all of which must match for a record to be printed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Filter {
    keys: Vec<Condition>,
    values: Vec<Condition>,
    headers: Vec<HeaderCondition>,
    key_deserializer: Option<Deserializer>,
    value_deserializer: Option<Deserializer>,
    headers_deserializer: Option<Deserializer>,
}

impl Filter {
    /// Parses the conditions on keys, values and headers, whose `deserializers` are in that order.
    pub(crate) fn new(
        keys: &[&str],
        values: &[&str],
        headers: &[&str],
        deserializers: [Option<Deserializer>; 3],
    ) -> Result<Filter, Usage> {
        let conditions = |option: &str, texts: &[&str]| {
            texts
                .iter()
                .map(|text| Condition::parse(option, text))
                .collect::<Result<_, _>>()
        };

        let [key_deserializer, value_deserializer, headers_deserializer] = deserializers;
        Ok(Filter {
            keys: conditions("filter-key", keys)?,
            values: conditions("filter-value", values)?,
            headers: headers
                .iter()
                .copied()
                .map(HeaderCondition::parse)
                .collect::<Result<_, _>>()?,
            key_deserializer,
            value_deserializer,
            headers_deserializer,
        })
    }

    pub(crate) fn reads_key_or_value(&self) -> bool {
        !self.keys.is_empty() || !self.values.is_empty()
    }

    pub(crate) fn passes(&self, record: &PrintableRecord<'_>) -> Result<bool, FormatError> {
        Ok(matches_all(&self.keys, self.key_deserializer, record.key)?
            && matches_all(&self.values, self.value_deserializer, record.value)?
            && self.headers_pass(record)?)
    }

    fn headers_pass(&self, record: &PrintableRecord<'_>) -> Result<bool, FormatError> {
        for condition in &self.headers {
            let name = condition.name.as_bytes();
            let mut has_match = false;
            for header in record.headers.iter().filter(|header| header.key == name) {
                has_match |= match (&condition.value, &header.value) {
                    (None, _) => true,
                    (Some(_), None) => false,
                    (Some(pattern), Some(value)) => {
                        let text = deserialize_text(self.headers_deserializer, value)?;
                        is_found_in(pattern, &text)?
                    }
                };
            }

            // A plain condition fails without a match, and a negated one with a match.
            if has_match == condition.is_negated {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn deserialize_text(
    deserializer: Option<Deserializer>,
    bytes: &[u8],
) -> Result<std::borrow::Cow<'_, [u8]>, FormatError> {
    let Some(deserializer) = deserializer else {
        return Ok(bytes.into());
    };

    let mut text = Vec::new();
    deserializer.write(bytes, &mut text)?;
    Ok(text.into())
}

fn matches_all(
    conditions: &[Condition],
    deserializer: Option<Deserializer>,
    bytes: Option<&[u8]>,
) -> Result<bool, FormatError> {
    if conditions.is_empty() {
        return Ok(true);
    }

    let text = bytes
        .map(|bytes| deserialize_text(deserializer, bytes))
        .transpose()?;
    for condition in conditions {
        if !condition.is_satisfied_by(text.as_deref())? {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client_core::consumer::{RecordHeader, TimestampType};

    fn passes(
        flags: &[&str],
        deserializers: [Option<Deserializer>; 3],
        key: Option<&[u8]>,
    ) -> bool {
        let texts = |flag: &str| -> Vec<&str> {
            let pairs = flags.chunks(2).filter(|pair| pair[0] == flag);
            pairs.map(|pair| pair[1]).collect()
        };
        let [keys, values, headers] =
            ["--filter-key", "--filter-value", "--filter-header"].map(texts);

        let header = |key: &'static str, value: Option<&'static str>| RecordHeader {
            key: key.into(),
            value: value.map(Into::into),
        };
        let record = PrintableRecord {
            topic: "t",
            partition: 0,
            offset: 0,
            leader_epoch: None,
            timestamp: 0,
            timestamp_type: TimestampType::CreateTime,
            key,
            value: Some(b"{\"id\":17,\"state\":\"paid\"}"),
            delivery_count: None,
            shown: crate::to_print::AS_BYTES,
            headers: &[
                header("trace", Some("ab12")),
                header("trace", Some("cd34")),
                header("retry", None),
            ],
        };

        Filter::new(&keys, &values, &headers, deserializers)
            .unwrap()
            .passes(&record)
            .unwrap()
    }

    #[test]
    fn all_conditions_have_to_hold() {
        let text = |flags: &[&str]| passes(flags, [None; 3], Some(b"order-17"));
        assert!(text(&[]));
        assert!(text(&["--filter-key", "17$"]));
        assert!(text(&[
            "--filter-key",
            "^order",
            "--filter-key",
            "!-18",
            "--filter-value",
            "\"state\":\"(paid|sent)\""
        ]));
        assert!(!text(&[
            "--filter-key",
            "^order",
            "--filter-value",
            "!paid"
        ]));
        assert!(text(&["--filter-key", "!^17"]));
    }

    #[test]
    fn json_matches_with_and_without_its_escapes() {
        for (key, pattern, is_match) in [
            (r#"{"n": "M\u00fcller"}"#, r#""n": "Müller""#, true),
            (r#"{"n": "M\u00fcller"}"#, "u00fc", true),
            (r#"{"n": "M\u00fcller"}"#, "!Müller", false),
            (r#"{"body":"{\"n\":\"M\\u00fcller\"}"}"#, "Müller", true),
            ("\u{feff}[\"a\\/b\", \"\\ud800\"]", "a/b", true),
            (r#"["M\\u00fcller"]"#, "Müller", false),
            (r"M\u00fcller", "Müller", false),
        ] {
            let flags = ["--filter-key", pattern];
            let found = passes(&flags, [None; 3], Some(key.as_bytes()));
            assert_eq!(found, is_match, "{pattern} in {key}");
        }
    }

    #[test]
    fn null_key_matches_no_pattern() {
        assert!(!passes(&["--filter-key", ""], [None; 3], None));
        assert!(passes(&["--filter-key", "!"], [None; 3], None));
        assert!(!passes(&["--filter-key", "!"], [None; 3], Some(b"")));
    }

    #[test]
    fn a_header_matches_by_name_and_value() {
        let header = |condition: &str| passes(&["--filter-header", condition], [None; 3], None);
        for is_satisfied_by in [
            "trace",
            "trace:^cd",
            "retry",
            "!none",
            "!trace:x",
            "!retry:.",
        ] {
            assert!(header(is_satisfied_by), "{is_satisfied_by}");
        }
        for fails in ["none", "!trace", "trace:^12", "retry:", "!trace:ab"] {
            assert!(!header(fails), "{fails}");
        }
    }

    #[test]
    fn filter_matches_the_deserialized_text() {
        let numbers = [Some(Deserializer::Integer), None, None];
        assert!(passes(
            &["--filter-key", "^258$"],
            numbers,
            Some(&[0, 0, 1, 2])
        ));
    }
}
