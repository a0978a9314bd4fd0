//! The synonyms of a broker config. The first one that is set takes effect.
//!
//! Sources: `DynamicBrokerConfig.brokerConfigSynonyms`, `ServerTopicConfigSynonyms`.

/// Broker configs with the same meaning in different units, the smallest unit first.
const TIME_UNIT_SYNONYMS: [&[&str]; 3] = [
    &["log.roll.ms", "log.roll.hours"],
    &["log.roll.jitter.ms", "log.roll.jitter.hours"],
    &[
        "log.retention.ms",
        "log.retention.minutes",
        "log.retention.hours",
    ],
];

/// Configs of a SASL mechanism. Their full name contains the mechanism after the listener's prefix.
const PER_MECHANISM_CONFIGS: [&str; 5] = [
    "sasl.jaas.config",
    "sasl.login.callback.handler.class",
    "sasl.login.class",
    "sasl.server.callback.handler.class",
    "connections.max.reauth.ms",
];

/// The SASL mechanisms, as they are written in the name of a property.
const MECHANISMS: [&str; 5] = [
    "gssapi",
    "oauthbearer",
    "plain",
    "scram-sha-256",
    "scram-sha-512",
];

/// Returns the synonyms of the broker config `name`, in order of precedence.
pub fn of_broker_config(name: &str) -> Vec<&str> {
    if name == "log.flush.interval.ms" {
        return vec![name, "log.flush.scheduler.interval.ms"];
    }
    if let Some(unit) = TIME_UNIT_SYNONYMS.iter().find(|unit| unit.contains(&name)) {
        return unit.to_vec();
    }
    match without_listener_prefix(name) {
        Some(base) => {
            let mechanism = PER_MECHANISM_CONFIGS
                .iter()
                .find(|mechanism| base.ends_with(**mechanism));
            vec![name, mechanism.copied().unwrap_or(base)]
        }
        None => vec![name],
    }
}

/// Returns `ssl.keystore.location` for `listener.name.external.ssl.keystore.location`, or None
/// without such a prefix.
pub fn without_listener_prefix(name: &str) -> Option<&str> {
    name.strip_prefix("listener.name.")?
        .split_once('.')
        .map(|(_, base)| base)
}

/// Returns `sasl.jaas.config` for `listener.name.client.scram-sha-256.sasl.jaas.config`.
pub fn strip_prefixes(property: &str) -> &str {
    let Some(name) = without_listener_prefix(property) else {
        return property;
    };
    let is_of_mechanism =
        |rest: &str| rest.starts_with("sasl.") || rest == "connections.max.reauth.ms";
    name.split_once('.')
        .filter(|(mechanism, rest)| MECHANISMS.contains(mechanism) && is_of_mechanism(rest))
        .map_or(name, |(_, rest)| rest)
}

/// A broker config that supplies the default of a topic config, and the factor that converts its
/// unit to milliseconds (1 if it is not a time).
pub type TopicSynonym = (&'static str, i64);

/// Returns the broker-level synonyms of the topic config `name`, in order of precedence.
pub fn of_topic_config(name: &str) -> Vec<TopicSynonym> {
    match name {
        "segment.ms" => vec![("log.roll.ms", 1), ("log.roll.hours", 3_600_000)],
        "segment.jitter.ms" => vec![
            ("log.roll.jitter.ms", 1),
            ("log.roll.jitter.hours", 3_600_000),
        ],
        "flush.ms" => vec![
            ("log.flush.interval.ms", 1),
            ("log.flush.scheduler.interval.ms", 1),
        ],
        "retention.ms" => vec![
            ("log.retention.ms", 1),
            ("log.retention.minutes", 60_000),
            ("log.retention.hours", 3_600_000),
        ],
        _ => super::topic()
            .get(name)
            .and_then(|definition| definition.synonym)
            .map(|synonym| (synonym, 1))
            .into_iter()
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_and_listener_overrides_are_synonyms() {
        assert_eq!(
            of_broker_config("log.retention.ms"),
            [
                "log.retention.ms",
                "log.retention.minutes",
                "log.retention.hours"
            ]
        );
        assert_eq!(
            of_broker_config("log.flush.scheduler.interval.ms"),
            ["log.flush.scheduler.interval.ms"]
        );
        assert_eq!(
            of_broker_config("listener.name.ext.ssl.keystore.type"),
            ["listener.name.ext.ssl.keystore.type", "ssl.keystore.type"]
        );
        assert_eq!(
            of_broker_config("listener.name.ext.plain.sasl.jaas.config"),
            [
                "listener.name.ext.plain.sasl.jaas.config",
                "sasl.jaas.config"
            ]
        );
        assert_eq!(of_broker_config("num.partitions"), ["num.partitions"]);
    }

    #[test]
    fn the_first_synonym_of_a_topic_config_is_the_defined_one() {
        for definition in super::super::topic().iter() {
            assert_eq!(
                of_topic_config(definition.name)
                    .first()
                    .map(|synonym| synonym.0),
                definition.synonym
            );
        }
    }
}
