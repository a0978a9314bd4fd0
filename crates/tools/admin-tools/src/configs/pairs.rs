//! Parses `--add-config`: `k1=v1,k2=[v1,v2],k3=`. A bracketed value may contain commas.

use std::collections::BTreeMap;

use ottla_cli::exit::Failure;
use ottla_cli::secret_text::secrets;

/// Parses the pairs as Kafka's tool does, which removes every bracket from a value, wherever it is.
pub(super) fn parse_as_kafka(text: &str) -> Result<BTreeMap<String, String>, Failure> {
    let mut configs = split_outside_brackets(text, ',');
    // Java's `split` drops empty parts at the end, unless there is only one part.
    while configs.len() > 1 && configs.last().is_some_and(|last| last.is_empty()) {
        configs.pop();
    }
    if configs == [""] && text.contains(',') {
        configs.clear();
    }
    let pair = |config: &str| match split_outside_brackets(config, '=')[..] {
        [name, value] => Ok((
            name.trim().to_owned(),
            value.replace(['[', ']'], "").trim().to_owned(),
        )),
        _ => Err(Failure::new(
            "requirement failed: Invalid entity config: all configs to be added must be in the \
             format \"key=val\" or  \"key=[val1,val2]\" to group values which contain commas.",
        )),
    };
    configs.into_iter().map(pair).collect()
}

/// Splits the text at each separator outside brackets. A separator is outside if the next bracket
/// after it is an opening one, or if there is none.
fn split_outside_brackets(text: &str, separator: char) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut start = 0;
    for (at, _) in text.match_indices(separator) {
        let rest = &text[at + separator.len_utf8()..];
        if rest
            .find(['[', ']'])
            .is_none_or(|bracket| rest[bracket..].starts_with('['))
        {
            parts.push(&text[start..at]);
            start = at + separator.len_utf8();
        }
    }
    parts.push(&text[start..]);
    parts
}

/// Parses the pairs without losing any part of a value. Only the brackets around a whole value are
/// removed; brackets inside it (`[PLAINTEXT://[::1]:9092]`) and further `=` stay.
pub(super) fn parse(text: &str) -> Result<Vec<(String, String)>, Failure> {
    let mut pairs: Vec<(String, String)> = Vec::new();
    for part in split_at_depth_zero(text)
        .into_iter()
        .filter(|part| !part.trim().is_empty())
    {
        match part.split_once('=') {
            Some((name, value)) => {
                pairs.push((name.trim().to_owned(), without_brackets(value).to_owned()))
            }
            // Do not print the fragment: it may be the end of a password.
            None if secrets(text).next().is_some() => {
                return Err(Failure::new("a config is not NAME=VALUE")
                    .advise("a value with commas needs brackets, as in NAME=[a,b]"));
            }
            None => {
                let failure = Failure::new(format!("'{}' is not NAME=VALUE", part.trim()));
                return Err(match pairs.last() {
                    Some((name, value)) if !value.contains(',') => failure.advise(format!(
                        "a value with commas needs brackets, as in {name}=[{value},{}]",
                        part.trim()
                    )),
                    _ => failure,
                });
            }
        }
    }

    Ok(pairs)
}

/// Splits the text at the commas outside brackets, which may nest.
fn split_at_depth_zero(text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut depth = 0usize;
    for (at, character) in text.char_indices() {
        match character {
            '[' => depth += 1,
            ']' => depth = depth.saturating_sub(1),
            ',' if depth == 0 => {
                parts.push(&text[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.push(&text[start..]);
    parts
}

pub(super) fn without_brackets(value: &str) -> &str {
    let value = value.trim();
    value
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
        .unwrap_or(value)
        .trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String)> {
        parse(text).expect(text)
    }

    fn kafka_pairs(text: &str) -> Vec<(String, String)> {
        parse_as_kafka(text).expect(text).into_iter().collect()
    }

    fn to_owned_pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect()
    }

    #[test]
    fn both_parsers_agree_on_simple_input() {
        for (text, expected) in [
            ("a=1", &[("a", "1")][..]),
            ("a=1,b=[x,y],c=", &[("a", "1"), ("b", "x,y"), ("c", "")]),
            (" a = 1 , b = [x, y] ", &[("a", "1"), ("b", "x, y")]),
            (
                "SCRAM-SHA-256=[iterations=8192,password=p]",
                &[("SCRAM-SHA-256", "iterations=8192,password=p")],
            ),
            ("a=1,", &[("a", "1")]),
            (",", &[]),
        ] {
            assert_eq!(
                (pairs(text), kafka_pairs(text)),
                (to_owned_pairs(expected), to_owned_pairs(expected)),
                "{text}"
            );
        }
    }

    #[test]
    fn values_keep_inner_brackets_and_equals_signs() {
        assert_eq!(
            pairs("listeners=[A://[::1]:1,B://[::1]:2],x=1"),
            to_owned_pairs(&[("listeners", "A://[::1]:1,B://[::1]:2"), ("x", "1")])
        );
        assert_eq!(
            pairs("listeners=A://[::1]:1"),
            to_owned_pairs(&[("listeners", "A://[::1]:1")])
        );
        assert_eq!(
            kafka_pairs("listeners=A://[::1]:1"),
            to_owned_pairs(&[("listeners", "A://::1:1")])
        );
        assert_eq!(
            pairs("match=client_id=a"),
            to_owned_pairs(&[("match", "client_id=a")])
        );
        assert_eq!(
            pairs("SCRAM-SHA-256=[password=a]b]"),
            to_owned_pairs(&[("SCRAM-SHA-256", "password=a]b")])
        );
    }

    #[test]
    fn a_comma_without_brackets_is_explained() {
        let message = parse("cleanup.policy=compact,delete")
            .unwrap_err()
            .to_string();
        assert_eq!(
            message,
            "'delete' is not NAME=VALUE; a value with commas needs brackets, as in \
             cleanup.policy=[compact,delete]"
        );
        assert_eq!(
            parse("retention.ms").unwrap_err().to_string(),
            "'retention.ms' is not NAME=VALUE"
        );

        for bad in [
            "retention.ms",
            "a=1=2",
            "a=1,,b=2",
            "",
            "cleanup.policy=compact,delete",
        ] {
            assert!(
                parse_as_kafka(bad)
                    .unwrap_err()
                    .message
                    .starts_with("requirement failed: Invalid entity config"),
                "{bad}"
            );
        }
    }
}
