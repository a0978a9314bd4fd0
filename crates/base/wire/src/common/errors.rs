//! Formats human-readable error messages.

use std::borrow::Cow;
use std::fmt;

/// Formats an error and its non-redundant causes on one line, with control characters escaped.
pub fn one_line(error: &anyhow::Error) -> String {
    let mut line = String::new();
    for cause in error.chain() {
        let text = cause.to_string().replace('\n', " ");
        if line.is_empty() {
            line = text;
        } else if !line.contains(&text) {
            line = format!("{line}: {text}");
        }
    }
    super::escape::line(&line).into_owned()
}

/// An error of a tool or an operation: a message with optional advice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub message: String,
    /// A short suggestion for how to fix the problem.
    pub advice: Option<String>,
    /// The equivalent Java exception in Kafka's tool, as `class: message`.
    pub exception: Option<String>,
}

impl Failure {
    pub fn new(message: impl Into<String>) -> Failure {
        Failure {
            message: message.into(),
            advice: None,
            exception: None,
        }
    }

    pub fn with_java_exception(mut self, exception: impl Into<Option<String>>) -> Failure {
        self.exception = exception.into();
        self
    }

    /// Attaches `IllegalArgumentException`, which Kafka's tools throw from their own checks.
    pub fn illegal_argument(self) -> Failure {
        self.with_java_exception("java.lang.IllegalArgumentException".to_owned())
    }

    pub fn advise(mut self, advice: impl Into<String>) -> Failure {
        self.advice = Some(advice.into());
        self
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.advice {
            // Many of Kafka's messages end with a period, which must not precede the semicolon.
            Some(advice) => write!(f, "{}; {advice}", self.message.trim_end_matches('.')),
            None => f.write_str(&self.message),
        }
    }
}

impl std::error::Error for Failure {}

/// Truncates input text for use in an error message.
pub fn excerpt(text: impl AsRef<[u8]>) -> String {
    const CHARACTERS: usize = 200;
    let bytes = text.as_ref();
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(4 * (CHARACTERS + 1))]);
    truncate(&text, CHARACTERS).into_owned()
}

/// Truncates untrusted text, such as a server's error, to one line that is safe for a terminal.
pub fn escaped_excerpt(text: &str) -> String {
    super::escape::line(&truncate(text, 400)).into_owned()
}

/// Replaces what follows the first `characters` with an ellipsis.
pub fn truncate(text: &str, characters: usize) -> Cow<'_, str> {
    match text.char_indices().nth(characters) {
        Some((end, _)) => format!("{}…", &text[..end]).into(),
        None => text.into(),
    }
}

/// Returns `1 replica` or `2 replicas`.
pub fn pluralize(count: impl fmt::Display, noun: &str) -> String {
    let count = count.to_string();
    match noun {
        _ if count == "1" => format!("1 {noun}"),
        "query" => format!("{count} queries"),
        _ => format!("{count} {noun}s"),
    }
}

/// Returns `1 record` or `1,200 records`.
pub fn pluralize_with_commas(count: u64, noun: &str) -> String {
    let digits: Vec<char> = count.to_string().chars().collect();
    let thousands: Vec<String> = digits.rchunks(3).rev().map(String::from_iter).collect();
    pluralize(thousands.join(","), noun)
}

#[cfg(test)]
mod tests {
    use std::io;

    use anyhow::Context;

    use super::*;

    #[test]
    fn excerpts_end_between_characters() {
        assert_eq!(truncate("äöü", 3), "äöü");
        assert_eq!(excerpt("😀".repeat(201)), "😀".repeat(200) + "…");
        assert_eq!(escaped_excerpt("a\n\x1b"), "a\\n\\u001b");
    }

    #[test]
    fn only_one_is_singular() {
        let counted = [0, 1, 11].map(|count| pluralize(count, "query"));
        assert_eq!(counted, ["0 queries", "1 query", "11 queries"]);
    }

    #[test]
    fn thousands_are_separated() {
        assert_eq!(
            [0, 1, 999, 1_234_567].map(|count| pluralize_with_commas(count, "record")),
            ["0 records", "1 record", "999 records", "1,234,567 records"]
        );
    }

    #[test]
    fn causes_are_joined_once() {
        let error = Err::<(), _>(io::Error::other("disk on fire"))
            .context("cannot read x")
            .unwrap_err();
        assert_eq!(one_line(&error), "cannot read x: disk on fire");
        let said = Err::<(), _>(io::Error::other("disk on fire"))
            .context("x: disk on fire")
            .unwrap_err();
        assert_eq!(one_line(&said), "x: disk on fire");
    }
}
