//! Java-compatible regular expressions, as Kafka users expect: look-around such as `(?!__).*`,
//! back-references, atomic groups, `\Q…\E`, and an ASCII-only `\w`.
//!
//! Most patterns match in linear time. Unlike in Java, excessive backtracking returns an error.

use std::ops::Range;

use super::java::regex::{Regex, TooSlow};

/// An invalid expression, or a match that takes too long.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct PatternError(String);

/// A compiled expression.
#[derive(Clone, Debug)]
pub struct Pattern {
    regex: Regex,
    is_whole: bool,
}

impl Pattern {
    /// Compiles a pattern that may match anywhere in the input, which need not be UTF-8.
    pub fn new(expression: &str) -> Result<Pattern, PatternError> {
        Regex::new(expression)
            .map(|regex| Pattern {
                regex,
                is_whole: false,
            })
            .map_err(|error| PatternError(error.to_string()))
    }

    /// Compiles a pattern that must match the whole input, like Java's `Matcher.matches`.
    pub fn whole(expression: &str) -> Result<Pattern, PatternError> {
        Ok(Pattern {
            is_whole: true,
            ..Pattern::new(expression)?
        })
    }

    pub fn is_match(&self, text: &str) -> Result<bool, PatternError> {
        self.is_match_in(text.as_bytes())
            .map_err(|error| PatternError(format!("{error} '{text}'")))
    }

    /// Like [`Pattern::is_match`], but for bytes that need not be UTF-8.
    pub fn is_match_in(&self, text: &[u8]) -> Result<bool, PatternError> {
        if self.is_whole {
            self.regex.matches(text)
        } else {
            self.regex.is_found_in(text)
        }
        .map_err(to_pattern_error)
    }

    /// Returns the byte ranges of all matches in order, skipping empty matches directly after a
    /// match. Look-around may miss a match after invalid UTF-8.
    pub fn find_all(&self, text: &[u8]) -> Result<Vec<Range<usize>>, PatternError> {
        if self.is_whole {
            return Ok(self
                .is_match_in(text)?
                .then_some(0..text.len())
                .into_iter()
                .collect());
        }
        let mut places = self
            .regex
            .places(text)
            .collect::<Result<Vec<_>, _>>()
            .map_err(to_pattern_error)?;
        places.dedup_by(|place, before| place.end == before.end);
        Ok(places)
    }
}

fn to_pattern_error(error: TooSlow) -> PatternError {
    PatternError(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_expression_says_why() {
        assert_eq!(
            Pattern::whole("[a").unwrap_err().to_string(),
            "unclosed character class"
        );
        assert!(Pattern::whole("a)|(b").is_err());
        assert!(Pattern::new("(?!a").is_err());
    }

    #[test]
    fn a_match_that_would_take_for_ever_is_an_error() {
        let pattern = Pattern::whole(r"(?=a)(a|aa)+\1b").unwrap();
        assert!(pattern.is_match(&"a".repeat(200)).is_err());
    }

    #[test]
    fn find_all_accepts_non_utf8_input() {
        let pattern = Pattern::new(", ?").unwrap();
        assert_eq!(pattern.find_all(b"a\xff, b,c"), Ok(vec![2..4, 5..6]));
        assert_eq!(
            Pattern::new("(?<=a),").unwrap().find_all(b"x,a,b,a,"),
            Ok(vec![3..4, 7..8])
        );
        assert_eq!(pattern.is_match_in(b"a\xff, b"), Ok(true));
        assert_eq!(
            Pattern::new("(?!b)ü$")
                .unwrap()
                .is_match_in("\0aü".as_bytes()),
            Ok(true)
        );
    }

    #[test]
    fn empty_match_right_after_a_match_is_skipped() {
        assert_eq!(
            Pattern::new(",*").unwrap().find_all(b"a,b"),
            Ok(vec![0..0, 1..2, 3..3])
        );
    }

    #[test]
    fn whole_pattern_matches_at_most_once() {
        let pattern = Pattern::whole("a|ab").unwrap();
        assert_eq!(pattern.find_all(b"ab").unwrap().pop(), Some(0..2));
        assert_eq!(pattern.find_all(b"aba"), Ok(Vec::new()));
    }
}
