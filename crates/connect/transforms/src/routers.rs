//! The transforms that decide where a record goes: `RegexRouter`, `TimestampRouter` and `Filter`.

use std::sync::Arc;

use ottla_connect_api::{
    Config, ConfigKey, ConfigType, ConnectError, Importance, Origin, Record, Result, Transformation,
};
use ottla_java::time::SimpleDateFormat;

use crate::regex::{self, Pattern, Replacement};

pub(crate) const REGEX_KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        "regex",
        ConfigType::String,
        "The expression that the whole topic must match.",
    )
    .required()
    .check(regex::check),
    ConfigKey::new(
        "replacement",
        ConfigType::String,
        "The new topic, in which $1 and ${name} stand for groups.",
    )
    .required(),
];

pub(crate) struct RegexRouter {
    pattern: Pattern,
    replacement: Replacement,
    /// Caches the last topic and its replacement, as records arrive in runs of one topic.
    last: Option<(Arc<str>, Arc<str>)>,
}

impl RegexRouter {
    /// Differs: Java accepts an invalid replacement, and fails on the first matching record.
    pub(crate) fn new(config: &Config) -> Result<RegexRouter> {
        let pattern = Pattern::new(config.string("regex")).map_err(ConnectError::config)?;
        let text = config.string("replacement");
        let rule = "A $ must name a group of the regex, and a \\ must escape a character";
        let invalid = || {
            ConnectError::config(format!(
                "Invalid value {text} for configuration replacement: {rule}"
            ))
        };
        Ok(RegexRouter {
            replacement: pattern.replacement(text).ok_or_else(invalid)?,
            pattern,
            last: None,
        })
    }
}

impl Transformation for RegexRouter {
    fn apply(&mut self, mut record: Record, _: Option<&Origin>) -> Result<Option<Record>> {
        let topic = &record.topic;
        let routed = match &self.last {
            Some((last, routed)) if last == topic => routed.clone(),
            _ => {
                let routed = if self.pattern.matches(topic)? {
                    self.pattern.replace_first(topic, &self.replacement)?.into()
                } else {
                    topic.clone()
                };
                let (_, cached) = self.last.insert((topic.clone(), routed));
                cached.clone()
            }
        };
        record.topic = routed;
        Ok(Some(record))
    }
}

pub(crate) const TIMESTAMP_KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        "topic.format",
        ConfigType::String,
        "The new topic, which may hold ${topic} and ${timestamp}.",
    )
    .default("${topic}-${timestamp}")
    .importance(Importance::High),
    ConfigKey::new(
        "timestamp.format",
        ConfigType::String,
        "The SimpleDateFormat pattern of ${timestamp}, in UTC.",
    )
    .default("yyyyMMdd")
    .check(|pattern| SimpleDateFormat::new(pattern).map(drop))
    .importance(Importance::High),
];

pub(crate) struct TimestampRouter {
    topic: String,
    format: SimpleDateFormat,
}

impl TimestampRouter {
    pub(crate) fn new(config: &Config) -> Result<TimestampRouter> {
        let format = SimpleDateFormat::new(config.string("timestamp.format"))
            .map_err(ConnectError::config)?;
        Ok(TimestampRouter {
            topic: config.string("topic.format").to_owned(),
            format,
        })
    }
}

impl Transformation for TimestampRouter {
    fn apply(&mut self, mut record: Record, _: Option<&Origin>) -> Result<Option<Record>> {
        let ms = record.timestamp.ok_or_else(|| {
            ConnectError::data(format!(
                "Timestamp missing on record of the topic {}",
                record.topic
            ))
        })?;
        let mut topic = self.topic.clone();
        for (variable, text) in [
            ("${topic}", &*record.topic),
            ("${timestamp}", &self.format.format(ms)),
        ] {
            regex::check_topic_bytes(topic.len() + topic.matches(variable).count() * text.len())?;
            topic = topic.replace(variable, text);
        }
        record.topic = topic.into();
        Ok(Some(record))
    }
}

/// Drops every record. Use it with a predicate to drop only some.
pub(crate) struct Filter;

impl Transformation for Filter {
    fn apply(&mut self, _: Record, _: Option<&Origin>) -> Result<Option<Record>> {
        Ok(None)
    }
}
