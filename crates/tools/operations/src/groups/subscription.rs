//! Checks the regular expression of a subscription (KIP-848) with the parser that ottla's brokers
//! use. Differs from Kafka, which uses RE2/J: the syntax is that of Rust's `regex`.

use regex::RegexBuilder;
use regex_syntax::ast::ErrorKind;
use regex_syntax::{Error, Parser};

/// The limit of ottla's brokers for a compiled pattern.
const SIZE_LIMIT_BYTES: usize = 1 << 20;

/// Returns why the pattern is invalid. The most common mistakes have RE2/J's words.
pub fn check(pattern: &str) -> Result<(), String> {
    let reason = match Parser::new().parse(pattern) {
        Ok(_) => match RegexBuilder::new(pattern)
            .size_limit(SIZE_LIMIT_BYTES)
            .build()
        {
            Ok(_) => return Ok(()),
            Err(_) => "it is too large; use smaller repeat counts".to_owned(),
        },
        Err(Error::Parse(error)) => match error.kind() {
            ErrorKind::ClassUnclosed => "missing closing ]".to_owned(),
            ErrorKind::GroupUnclosed => "missing closing )".to_owned(),
            ErrorKind::RepetitionMissing => "missing argument to repetition operator".to_owned(),
            ErrorKind::UnsupportedLookAround => "invalid or unsupported Perl syntax".to_owned(),
            other => other.to_string(),
        },
        Err(Error::Translate(error)) => error.kind().to_string(),
        Err(other) => other.to_string(),
    };
    Err(reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are the output of Kafka 4.3's tool.
    #[test]
    fn common_patterns_get_kafkas_answer() {
        for valid in [
            "orders-.*",
            "",
            "a||b",
            "a+?",
            "(?i)a|(?:b)",
            "(?<n>a)",
            r"[\d\-x]",
        ] {
            assert_eq!(check(valid), Ok(()), "{valid}");
        }

        for (invalid, reason) in [
            ("[a", "missing closing ]"),
            ("(a", "missing closing )"),
            ("*a", "missing argument to repetition operator"),
            ("(?=a)b", "invalid or unsupported Perl syntax"),
            ("(?!a)", "invalid or unsupported Perl syntax"),
        ] {
            assert_eq!(check(invalid), Err(reason.to_owned()), "{invalid}");
        }
    }

    #[test]
    fn a_pattern_that_is_too_large_for_the_broker_is_invalid() {
        assert!(check(r"\pL{1000}{1000}").unwrap_err().contains("too large"));
    }

    #[test]
    fn other_mistakes_get_a_reason_on_one_line() {
        // RE2/J accepts the first two, but ottla's brokers do not.
        for invalid in [
            r"\Qa.b\E", "a{", "a)", "a{2,1}", "[b-a]", r"\1", r"\p{Foo}", r"\",
        ] {
            let reason = check(invalid).unwrap_err();
            assert!(
                !reason.is_empty() && !reason.contains('\n'),
                "{invalid}: {reason}"
            );
        }
    }
}
