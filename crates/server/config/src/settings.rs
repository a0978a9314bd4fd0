//! Answers questions about broker settings from their table in `broker.rs`.

use std::collections::HashMap;
use std::sync::LazyLock;

use ottla_wire::common::suggest;

use super::broker::{BROKER_SETTINGS, REPLICATION_QUOTAS};
use super::rules::Properties;
pub use super::setting::Setting;
use super::setting::{IfDynamic, Parsing};
pub use super::value::TypedValues;
use super::{ConfigError, ConfigValue, Definition, synonyms, topic};

/// The endings of the names of passwords and keys, among the settings that share a prefix's row.
const SECRET_SUFFIXES: [&str; 13] = [
    ".account.key",
    ".certificate.chain",
    ".connection.string",
    ".jaas.config",
    ".json",
    ".key.pem",
    ".keystore.key",
    ".password",
    ".secret",
    ".secret.access.key",
    ".token",
    ".truststore.certificates",
    ".user.info",
];

/// Returns all rows of the table.
pub fn all() -> impl Iterator<Item = &'static Setting> {
    BROKER_SETTINGS.iter().chain(REPLICATION_QUOTAS)
}

/// Returns the settings that a node parses at startup besides those in [`super::broker()`].
pub fn own() -> impl Iterator<Item = &'static Setting> {
    all().filter(|setting| setting.parsing == Parsing::AtStartup)
}

/// Returns the row with this name, or else that of its longest prefix other than a listener's.
pub fn get(name: &str) -> Option<&'static Setting> {
    static BY_NAME: LazyLock<HashMap<&str, &Setting>> = LazyLock::new(|| {
        all()
            .map(|setting| (setting.definition.name, setting))
            .collect()
    });

    if name.starts_with("listener.name.") {
        return None;
    }
    if name.starts_with("metrics.ssl.") {
        // The metrics listener has only the TLS settings that other listeners have.
        get(name.strip_prefix("metrics.")?)?;
    }

    let matches = |setting: &&Setting| {
        let prefix = setting.definition.name.strip_suffix('*');
        prefix.is_some_and(|prefix| name.starts_with(prefix))
    };
    BY_NAME.get(name).copied().or_else(|| {
        all()
            .filter(matches)
            .max_by_key(|setting| setting.definition.name.len())
    })
}

/// Like [`get`], but the name may have the prefixes of a listener and a SASL mechanism.
pub fn find(name: &str) -> Option<&'static Setting> {
    get(name).or_else(|| {
        let base = get(synonyms::of_broker_config(name).last()?)
            .or_else(|| get(synonyms::strip_prefixes(name)))?;
        base.is_per_listener.then_some(base)
    })
}

pub fn is_known(name: &str) -> bool {
    find(name).is_some()
}

/// Like [`find`], but only for the configs that are parsed by Kafka's rules.
pub fn kafka_definition(name: &str) -> Option<&'static Definition> {
    let setting = find(name)?;
    (setting.parsing == Parsing::ConfigDef).then_some(&setting.definition)
}

/// Returns the row of a setting that the code names. It panics if the row is missing.
pub fn named(name: &str) -> &'static Setting {
    get(name).unwrap_or_else(|| panic!("{name} is not in the table of broker settings"))
}

/// Returns the value of one of ottla's settings in `properties`, or else its default.
pub fn read(name: &str, properties: &Properties) -> Result<ConfigValue, ConfigError> {
    named(name).read(properties)
}

/// Like [`read`], for a number that has a default and cannot be negative.
pub fn read_number(name: &str, properties: &Properties) -> Result<u64, ConfigError> {
    Ok(read(name, properties)?.as_u64().unwrap_or_default())
}

/// Returns whether a dynamic change of the setting is rejected.
pub fn needs_restart(name: &str) -> bool {
    get(name)
        .is_some_and(|setting| !setting.is_dynamic() && setting.if_dynamic == IfDynamic::Reject)
}

/// Returns whether the value of a setting is a password or a key.
pub fn is_secret(name: &str) -> bool {
    find(name).is_some_and(|setting| {
        setting.definition.is_sensitive()
            || (setting.is_hidden && SECRET_SUFFIXES.iter().any(|end| name.ends_with(end)))
    })
}

/// Like [`is_secret`], but also true for hidden and unknown settings, which may contain a secret.
pub fn may_be_secret(name: &str) -> bool {
    !find(name).is_some_and(Setting::may_be_shown)
}

/// Returns the setting that an unknown name probably means: the broker's counterpart of a topic
/// config, or the one with the most similar name.
pub fn similar(name: &str) -> Option<&'static str> {
    // Kafka's internal configs are not meant for users.
    let candidates = all()
        .filter(|setting| !setting.definition.internal || setting.is_own || setting.is_hidden)
        .map(|setting| setting.definition.name)
        .filter(|name| !name.ends_with('*'));

    topic()
        .get(name)
        .and_then(|definition| definition.synonym)
        .or_else(|| suggest::closest(name, candidates))
}

#[cfg(test)]
mod tests {
    use ottla_wire::common::properties::EXTRA_SECURITY_PROPERTIES;

    use super::*;

    fn value_of(name: &str, text: &str) -> Result<ConfigValue, String> {
        let properties = Properties::from([(name.to_owned(), text.to_owned())]);
        read(name, &properties).map_err(|error| error.to_string())
    }

    #[test]
    fn every_row_has_its_own_name_and_a_valid_default() {
        let mut names = std::collections::BTreeSet::new();
        for setting in all() {
            let name = setting.definition.name;
            assert!(names.insert(name), "{name} has two rows");

            if setting.parsing != Parsing::ConfigDef {
                setting.read(&Properties::new()).expect(name);
            }
        }
    }

    #[test]
    fn every_security_property_of_the_client_has_a_row() {
        for (name, is_secret_for_client) in EXTRA_SECURITY_PROPERTIES {
            assert!(named(name).is_per_listener, "{name}");
            assert!(is_secret(name) || !is_secret_for_client, "{name}");
        }
    }

    #[test]
    fn the_values_that_releases_accepted_stay_valid() {
        use ConfigValue::{Boolean, Long, Null};

        for (name, text, value) in [
            ("remote.backup.enable", " TRUE\u{a0}", Boolean(true)),
            ("remote.backup.interval.ms", "4294967295", Long(4294967295)),
            ("log.scrub.interval.ms", "-1", Long(-1)),
            ("log.scrub.interval.ms", "+5", Long(5)),
            (
                "log.dir.hang.timeout.ms",
                "18446744073709551615",
                Long(i64::MAX),
            ),
            (
                "topic.policy.protected.pattern",
                "12345678901234567890",
                ConfigValue::String("12345678901234567890".to_owned()),
            ),
            ("topic.policy.max.partitions", " ", Null),
            ("metrics.per.partition.enable", "", Boolean(true)),
        ] {
            assert_eq!(value_of(name, text), Ok(value), "{name}={text}");
        }
    }

    #[test]
    fn an_error_says_what_is_expected() {
        for (name, text, expected) in [
            ("remote.backup.enable", "", "true or false"),
            ("balancer.mode", "on", "off, advise, heal or balance"),
            ("balancer.max.moves", "0", "a whole number from 1 to 100"),
            (
                "log.dir.hang.timeout.ms",
                "-1",
                "milliseconds, at least 1000",
            ),
            (
                "log.scrub.interval.ms",
                "0",
                "milliseconds, at least 1, or -1 for never",
            ),
        ] {
            let message = format!("{name}={text}: expected {expected}");
            assert_eq!(value_of(name, text), Err(message));
        }
    }

    #[test]
    fn a_name_may_have_a_prefix_only_if_its_row_allows_it() {
        for (name, row) in [
            ("listener.name.a.ssl.ca.location", Some("ssl.ca.location")),
            (
                "listener.name.a.plain.sasl.jaas.config",
                Some("sasl.jaas.config"),
            ),
            ("listener.name.a.remote.backup.enable", None),
            ("listener.name.a", None),
            ("metrics.ssl.key.password", Some("metrics.ssl.*")),
            ("metrics.ssl.key.pasword", None),
            ("rsm.config.storage.s3.region", Some("rsm.config.storage.*")),
        ] {
            let found = find(name).map(|setting| setting.definition.name);
            assert_eq!(found, row, "{name}");
        }
    }

    #[test]
    fn secrets_and_values_that_may_contain_one_are_not_shown() {
        for name in [
            "metrics.password",
            "metrics.ssl.keystore.password",
            "format.scram.credentials",
            "confluent.basic.auth.user.info",
            "confluent.ssl.key.pem",
            "listener.name.a.ssl.ca.pem",
            "rsm.config.storage.aws.secret.access.key",
        ] {
            assert!(is_secret(name) && may_be_secret(name), "{name}");
        }

        for name in [
            "confluent.schema.registry.url",
            "rsm.config.storage.url",
            "my.plugin.key",
        ] {
            assert!(!is_secret(name) && may_be_secret(name), "{name}");
        }
    }

    #[test]
    fn the_most_similar_name_is_suggested() {
        for (typo, meant) in [
            ("remote.backup.enabled", Some("remote.backup.enable")),
            ("metrics.listeners", Some("metrics.listener")),
            ("super.user", Some("super.users")),
            ("log.retention.hour", Some("log.retention.hours")),
            ("retention.ms", Some("log.retention.ms")),
            ("server.max.startup.time", None),
        ] {
            assert_eq!(similar(typo), meant, "{typo}");
        }
    }
}
