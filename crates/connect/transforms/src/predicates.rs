//! The predicates: `TopicNameMatches`, `HasHeaderKey` and `RecordIsTombstone`.

use ottla_connect_api::{
    Config, ConfigKey, ConfigType, ConnectError, Importance, Predicate, Record, Result,
};

use crate::common::non_empty;
use crate::regex::{self, Pattern};

pub(crate) const TOPIC_KEYS: &[ConfigKey] = &[ConfigKey::new(
    "pattern",
    ConfigType::String,
    "The expression that the whole topic must match.",
)
.required()
.check(|pattern| non_empty(pattern).and_then(|()| regex::check(pattern)))
.importance(Importance::Medium)];

pub(crate) struct TopicNameMatches(Pattern);

impl TopicNameMatches {
    pub(crate) fn new(config: &Config) -> Result<TopicNameMatches> {
        Pattern::new(config.string("pattern"))
            .map(TopicNameMatches)
            .map_err(ConnectError::config)
    }
}

impl Predicate for TopicNameMatches {
    fn test(&mut self, record: &Record) -> Result<bool> {
        self.0.matches(&record.topic)
    }
}

pub(crate) const HEADER_KEYS: &[ConfigKey] =
    &[
        ConfigKey::new("name", ConfigType::String, "The name of the header.")
            .required()
            .check(non_empty)
            .importance(Importance::Medium),
    ];

pub(crate) struct HasHeaderKey(pub(crate) String);

impl Predicate for HasHeaderKey {
    fn test(&mut self, record: &Record) -> Result<bool> {
        Ok(record.headers.iter().any(|header| header.key == self.0))
    }
}

pub(crate) struct RecordIsTombstone;

impl Predicate for RecordIsTombstone {
    fn test(&mut self, record: &Record) -> Result<bool> {
        Ok(record.value.value.is_null())
    }
}
