//! The names of the topic configs with which a broker checks records against their schemas.

/// The configs for record keys: whether to validate, the subject name strategy and the mode.
pub const KEY_CONFIGS: [&str; 3] = [
    "confluent.key.schema.validation",
    "confluent.key.subject.name.strategy",
    "key.schema.validation.mode",
];

/// The configs for record values, in the same order as for keys.
pub const VALUE_CONFIGS: [&str; 3] = [
    "confluent.value.schema.validation",
    "confluent.value.subject.name.strategy",
    "value.schema.validation.mode",
];

pub fn all() -> impl Iterator<Item = &'static str> {
    KEY_CONFIGS.into_iter().chain(VALUE_CONFIGS)
}

pub fn contains(config: &str) -> bool {
    all().any(|name| name == config)
}
