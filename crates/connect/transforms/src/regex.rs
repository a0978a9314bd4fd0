//! Matches and rewrites topic names with Java-style regular expressions.

use ottla_connect_api::{ConnectError, Result};
pub use ottla_wire::common::java::regex::Replacement;
use ottla_wire::common::java::regex::{MissingGroup, Regex};

pub struct Pattern(Regex);

pub fn check(expression: &str) -> Result<(), String> {
    Pattern::new(expression).map(drop)
}

impl Pattern {
    pub fn new(expression: &str) -> Result<Pattern, String> {
        Regex::new(expression)
            .map(Pattern)
            .map_err(|error| format!("Invalid regex: {error}"))
    }

    pub fn matches(&self, topic: &str) -> Result<bool> {
        self.0
            .matches(topic)
            .map_err(|_| backtrack_limit_error(topic))
    }

    /// Returns `None` if `text` refers to an unknown capture group or ends in a lone backslash.
    pub fn replacement(&self, text: &str) -> Option<Replacement> {
        self.0.replacement(text, MissingGroup::Refused).ok()
    }

    /// The first match may be shorter than the topic, even if the whole topic matches too.
    pub fn replace_first(&self, topic: &str, replacement: &Replacement) -> Result<String> {
        let Some(found) = self
            .0
            .find_all(topic)
            .next()
            .transpose()
            .map_err(|_| backtrack_limit_error(topic))?
        else {
            return Ok(topic.to_owned());
        };
        let mut replaced = topic[..found.place.start].to_owned();
        for part in replacement.parts(&found) {
            replaced.push_str(part);
            check_topic_bytes(replaced.len())?;
        }
        Ok(replaced + &topic[found.place.end..])
    }
}

/// Limits the length of a routed topic name, which each router in a chain can double.
pub(crate) fn check_topic_bytes(bytes: usize) -> Result<()> {
    const MAX_TOPIC_BYTES: usize = 64 << 10;
    if bytes > MAX_TOPIC_BYTES {
        return Err(ConnectError::config(format!(
            "The new topic would pass the limit of {MAX_TOPIC_BYTES} bytes. Repeat less of the old \
             one."
        )));
    }
    Ok(())
}

/// Not a data error, because it would affect every record of the topic.
fn backtrack_limit_error(topic: &str) -> ConnectError {
    ConnectError::config(format!(
        "The regular expression takes too long to match the topic {topic}. Simplify it."
    ))
}
