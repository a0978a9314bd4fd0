//! The child Java worker's properties: this worker's, but with a separate group.

use std::fmt::Write;

use anyhow::bail;
use ottla_connect_api::Properties;
use ottla_connect_core::config::{WorkerConfig, is_security_key};

/// The prefix of the properties that only Java's worker gets.
pub(super) const CHILD_PREFIX: &str = "java.worker.";

/// Prefixes of keys that cannot be overridden: security, listing and moves depend on them.
const RESERVED_KEY_PREFIXES: [&str; 11] = [
    "admin.listeners",
    "bootstrap.servers",
    "config.storage.",
    "consumer.group.id",
    "exactly.once.source.support",
    "group.id",
    "listeners",
    "offset.storage.",
    "rest.",
    "ssl.client.auth",
    "status.storage.",
];

/// Secret references in `given` stay unresolved, for the Java worker to resolve.
pub(super) fn child_properties(
    worker: &WorkerConfig,
    given: &Properties,
    is_rest_key: fn(&str) -> bool,
    config_topic: &str,
    status_topic: &str,
) -> anyhow::Result<Properties> {
    let values = worker.values();
    let mut child = given.clone();
    child.retain(|key, _| {
        !is_rest_key(key)
            && !["java.", "rest.", "listeners."]
                .iter()
                .any(|prefix| key.starts_with(prefix))
    });
    if !worker.like_kafka() {
        share_credentials(&mut child);
    }

    let mut set = |key: &str, value: &str| child.insert(key.to_owned(), value.to_owned());
    set("group.id", &format!("{}-java", values.string("group.id")));
    set("config.storage.topic", config_topic);
    set("status.storage.topic", status_topic);
    set(
        "offset.flush.interval.ms",
        &values.integer("offset.flush.interval.ms").to_string(),
    );

    // The group has only one worker, so delaying reassignment is pointless.
    set("scheduled.rebalance.max.delay.ms", "0");

    for store in ["config", "offset", "status"] {
        // The topics exist already, and Java's default would need three brokers.
        set(&format!("{store}.storage.replication.factor"), "-1");
    }

    for (key, value) in given
        .iter()
        .filter_map(|(key, value)| Some((key.strip_prefix(CHILD_PREFIX)?, value)))
    {
        if RESERVED_KEY_PREFIXES
            .iter()
            .any(|fixed| key.starts_with(fixed))
        {
            bail!(
                "{CHILD_PREFIX}{key} cannot be set, because ottla chooses it; for a Java worker of \
                 your own, use java.url"
            );
        }
        set(key, value);
    }

    Ok(child)
}

/// Passes the worker's TLS and credentials to Java task clients, as for native tasks.
fn share_credentials(child: &mut Properties) {
    let login: Vec<(String, String)> = child
        .clone()
        .into_iter()
        .filter(|(key, _)| is_security_key(key))
        .collect();
    for prefix in ["producer.", "consumer."] {
        let has_own = child
            .keys()
            .filter_map(|key| key.strip_prefix(prefix))
            .any(|key| key == "bootstrap.servers" || is_security_key(key));
        if !has_own {
            child.extend(
                login
                    .iter()
                    .map(|(key, value)| (format!("{prefix}{key}"), value.clone())),
            );
        }
    }
}

/// Serializes a properties file, which Java reads as Latin-1.
pub(super) fn to_properties_text(properties: &Properties) -> String {
    properties
        .iter()
        .map(|(key, value)| escape_property(key) + "=" + &escape_property(value) + "\n")
        .collect()
}

fn escape_property(text: &str) -> String {
    let mut escaped = String::new();
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(plain) if plain.is_ascii_graphic() && !br"\=:#!".contains(&plain) => {
                escaped.push(char::from(plain))
            }
            _ => _ = write!(escaped, "\\u{unit:04x}"),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use ottla_connect_core::config::Mode;
    use proptest::prelude::*;

    use super::*;

    fn properties(text: &str) -> Properties {
        text.split(' ')
            .filter_map(|pair| pair.split_once('='))
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    #[test]
    fn the_child_inherits_offsets_and_credentials_but_not_group_or_port() {
        let given = properties(
            "bootstrap.servers=b:1 key.converter=Json value.converter=Json group.id=g \
             config.storage.topic=c offset.storage.topic=o status.storage.topic=s \
             listeners=http://:1 rest.port=1 security.protocol=SSL \
             consumer.security.protocol=PLAINTEXT java.password=p java.worker.value.converter=Avro",
        );
        let worker = WorkerConfig::new(Mode::Distributed, given.clone(), &|_| false, false)
            .expect("a worker");

        let child = child_properties(
            &worker,
            &given,
            |key| key == "listeners",
            "c-java",
            "s-java",
        )
        .expect("properties");

        let expected = "group.id=g-java config.storage.topic=c-java offset.storage.topic=o \
                        producer.security.protocol=SSL consumer.security.protocol=PLAINTEXT \
                        value.converter=Avro offset.flush.interval.ms=5000";
        properties(expected)
            .iter()
            .for_each(|(key, value)| assert_eq!(child.get(key), Some(value), "{key}"));
        assert!(
            ["listeners", "rest.port", "java.password"]
                .iter()
                .all(|key| !child.contains_key(*key))
        );
    }

    proptest! {
        #[test]
        fn properties_round_trip(all in prop::collection::btree_map("[ #!=:a\\\\]{1,4}|.{1,4}", "[ \n\\\\u=]{0,4}|.{0,4}", 0..4)) {
            let text = to_properties_text(&all);
            prop_assert!(text.is_ascii());
            prop_assert_eq!(ottla_wire::common::properties::parse(&text).ok(), Some(all));
        }
    }
}
