//! The names of the topic configs with which a broker checks records against their schemas.

/// The configs for record keys: whether to validate, the subject name strategy and the mode.
pub const OF_KEYS: [&str; 3] = ["confluent.key.schema.validation", "confluent.key.subject.name.strategy", "key.schema.validation.mode"];

/// The configs for record values, in the same order as for keys.
pub const OF_VALUES: [&str; 3] =
    ["confluent.value.schema.validation", "confluent.value.subject.name.strategy", "value.schema.validation.mode"];

pub fn all() -> impl Iterator<Item = &'static str> {
    OF_KEYS.into_iter().chain(OF_VALUES)
}

pub fn contains(config: &str) -> bool {
    all().any(|name| name == config)
}
