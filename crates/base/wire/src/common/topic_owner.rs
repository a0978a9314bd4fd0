//! Identifies the internal topics and groups of the brokers, the registry, Connect and SQL.
//!
//! A topic is identified by a setting or by its name, never by its records: a user's records can
//! look like anything.

use std::collections::BTreeMap;
use std::sync::{LazyLock, OnceLock};

/// The service that stores its state in an internal topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicOwner {
    Brokers,
    Registry,
    ConnectConfigs,
    ConnectOffsets,
    ConnectStates,
    MirrorMaker,
    SqlCommands,
    SqlQueries,
}

/// For each topic with a configurable name: the service's own key, and the environment variable
/// that lists such topics for other programs.
const SETTINGS: [(TopicOwner, &str, &str); 4] = [
    (
        TopicOwner::Registry,
        "kafkastore.topic",
        "OTTLA_REGISTRY_TOPICS",
    ),
    (
        TopicOwner::ConnectOffsets,
        "offset.storage.topic",
        "OTTLA_CONNECT_OFFSET_TOPICS",
    ),
    (
        TopicOwner::ConnectStates,
        "status.storage.topic",
        "OTTLA_CONNECT_STATUS_TOPICS",
    ),
    (
        TopicOwner::ConnectConfigs,
        "config.storage.topic",
        "OTTLA_CONNECT_CONFIG_TOPICS",
    ),
];
/// The environment variable that lists topics whose names only look like a service's.
const USER_TOPICS_ENV: &str = "OTTLA_USER_TOPICS";

/// The name suffixes of Connect's three internal topics. The first of each is the default.
const CONNECT_SUFFIXES: [(TopicOwner, [&str; 2]); 3] = [
    (TopicOwner::ConnectConfigs, ["configs", "config"]),
    (TopicOwner::ConnectOffsets, ["offsets", "offset"]),
    (TopicOwner::ConnectStates, ["status", "statuses"]),
];

static COLOCATED: OnceLock<BTreeMap<String, String>> = OnceLock::new();
static FROM_ENV: LazyLock<BTreeMap<String, Option<TopicOwner>>> = LazyLock::new(|| {
    let mut owners = BTreeMap::new();
    for (variable, owner) in [(USER_TOPICS_ENV, None)]
        .into_iter()
        .chain(SETTINGS.map(|(owner, _, variable)| (variable, Some(owner))))
    {
        let topics = std::env::var(variable)
            .unwrap_or_default()
            .replace(',', " ");
        owners.extend(
            topics
                .split_whitespace()
                .map(|topic| (topic.to_owned(), owner)),
        );
    }
    owners
});

/// Registers the topics of the node's other services, each with the key that names it. Only the
/// first call has an effect.
pub fn set_colocated_topics(topics: &BTreeMap<String, String>) {
    COLOCATED.get_or_init(|| topics.clone());
}

/// Splits a name into a stem and the Connect topic that its suffix stands for.
fn split_connect_suffix(topic: &str) -> Option<(&str, TopicOwner)> {
    // A worker's child JVM appends this to the worker's topics.
    let topic = topic.strip_suffix("-java").unwrap_or(topic);
    CONNECT_SUFFIXES.into_iter().find_map(|(owner, words)| {
        Some((
            words.iter().find_map(|word| topic.strip_suffix(word))?,
            owner,
        ))
    })
}

fn has_all_connect_topics(stem: &str, exists: &dyn Fn(&str) -> bool) -> bool {
    CONNECT_SUFFIXES
        .iter()
        .all(|(_, words)| words.iter().any(|word| exists(&format!("{stem}{word}"))))
}

/// Returns whether a topic may be Connect's config topic. It accepts more names than
/// [`TopicOwner::from_name`], for callers that would otherwise store secrets unencrypted.
pub fn may_be_connect_configs(topic: &str, exists: &dyn Fn(&str) -> bool) -> bool {
    TopicOwner::from_name(topic, exists) == Some(TopicOwner::ConnectConfigs)
        || matches!(
            split_connect_suffix(topic),
            Some((stem, TopicOwner::ConnectConfigs)) if has_all_connect_topics(stem, exists)
        )
}

/// Returns whether groups with this protocol type exist only for a service's leader election.
pub fn is_service_group(protocol: &str) -> bool {
    matches!(protocol, "connect" | "sr")
}

impl TopicOwner {
    /// Returns the owner of an internal topic. `exists` checks whether the cluster has a topic.
    pub fn from_name(topic: &str, exists: &dyn Fn(&str) -> bool) -> Option<TopicOwner> {
        if let Some(key) = COLOCATED.get().and_then(|topics| topics.get(topic)) {
            return SETTINGS
                .into_iter()
                .find(|(_, known, _)| *known == key.as_str())
                .map(|(owner, ..)| owner);
        }

        if let Some(owner) = FROM_ENV.get(topic) {
            return *owner;
        }

        match topic {
            "__consumer_offsets"
            | "__transaction_state"
            | "__share_group_state"
            | "__remote_log_metadata"
            | "__remote_log_owner" => Some(TopicOwner::Brokers),
            "_schemas" => Some(TopicOwner::Registry),
            _ if topic.starts_with("_confluent-ksql-") && topic.ends_with("_command_topic") => {
                Some(TopicOwner::SqlCommands)
            }
            _ if topic.starts_with("_confluent-ksql-") => Some(TopicOwner::SqlQueries),
            _ if topic.ends_with(".checkpoints.internal") => Some(TopicOwner::MirrorMaker),
            _ if topic.starts_with("mm2-") && topic.ends_with(".internal") => {
                match topic.split('.').next()? {
                    "mm2-offset-syncs" => Some(TopicOwner::MirrorMaker),
                    first => split_connect_suffix(first)
                        .filter(|(stem, _)| *stem == "mm2-")
                        .map(|(_, owner)| owner),
                }
            }
            _ if topic.starts_with("__amazon_msk_connect_configs_") => {
                Some(TopicOwner::ConnectConfigs)
            }
            _ => TopicOwner::from_connect_name(topic, exists),
        }
    }

    fn from_connect_name(topic: &str, exists: &dyn Fn(&str) -> bool) -> Option<TopicOwner> {
        let (stem, owner) = split_connect_suffix(topic)?;
        // The names in Kafka's, Debezium's and Strimzi's examples count alone, also as mirrored
        // copies. Others need all three topics, so that a user's "vpn-connect-status" does not
        // match.
        let usual = [
            "connect-configs",
            "connect-configs-java",
            "connect_configs",
            "connect-cluster-configs",
        ];
        let belongs_to_worker = usual.iter().any(|name| topic.ends_with(name))
            || if stem.contains("connect") || stem.contains("mirrormaker") {
                has_all_connect_topics(stem, exists)
            } else {
                CONNECT_SUFFIXES
                    .iter()
                    .all(|(_, [default, _])| exists(&format!("{stem}{default}")))
            };
        belongs_to_worker.then_some(owner)
    }

    /// Returns whether the topic's records can contain passwords.
    pub fn has_secrets(self) -> bool {
        matches!(
            self,
            TopicOwner::ConnectConfigs
                | TopicOwner::ConnectOffsets
                | TopicOwner::ConnectStates
                | TopicOwner::SqlCommands
        )
    }

    /// Returns the error message for a query on the topic.
    pub fn query_error(self, topic: &str) -> String {
        format!(
            "A query cannot read '{topic}', which may contain passwords: {}. Read it with 'ottla \
             consume'. If it is your own topic, start the server with {USER_TOPICS_ENV}={topic}",
            self.purpose()
        )
    }

    /// Returns a phrase describing the topic's purpose.
    pub fn purpose(self) -> &'static str {
        match self {
            TopicOwner::Brokers => "the brokers keep their own state in this topic",
            TopicOwner::Registry => "the schema registry keeps its schemas in this topic",
            TopicOwner::ConnectConfigs => {
                "Kafka Connect keeps the configs of its connectors in this topic"
            }
            TopicOwner::ConnectOffsets => {
                "Kafka Connect keeps the offsets of its source connectors in this topic"
            }
            TopicOwner::ConnectStates => {
                "Kafka Connect keeps the states of its connectors in this topic"
            }
            TopicOwner::MirrorMaker => "MirrorMaker keeps its offset translations in this topic",
            TopicOwner::SqlCommands => {
                "the SQL server keeps its streams, tables and queries in this topic"
            }
            TopicOwner::SqlQueries => "an SQL query keeps its state in this topic",
        }
    }

    /// Returns the warning phrase to show before the topic is changed.
    pub fn warning(self, topic: &str) -> String {
        format!(
            "{}. If the records of '{topic}' are lost or wrong, {}",
            self.purpose(),
            self.risk()
        )
    }

    /// Describes the consequence of losing or corrupting the topic's records.
    fn risk(self) -> &'static str {
        match self {
            TopicOwner::Brokers => "groups lose their offsets, or transactions their outcome",
            TopicOwner::Registry => "records that name a schema can no longer be decoded",
            TopicOwner::ConnectConfigs => "connectors vanish or change",
            TopicOwner::ConnectOffsets => "source connectors skip or repeat records",
            TopicOwner::ConnectStates => "the workers report wrong states",
            TopicOwner::MirrorMaker => "groups skip or repeat records after a failover",
            TopicOwner::SqlCommands => "streams, tables and queries vanish at its next start",
            TopicOwner::SqlQueries => "the query gives wrong results",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::TopicOwner::{self, ConnectConfigs, ConnectStates, MirrorMaker};

    #[test]
    fn the_first_topic_is_identified_by_the_names_in_its_cluster() {
        for (topics, owner) in [
            ("connect-configs", Some(ConnectConfigs)),
            ("A.ottla-connect-configs-java", Some(ConnectConfigs)),
            ("my_connect_configs", Some(ConnectConfigs)),
            ("mm2-configs.A.internal", Some(ConnectConfigs)),
            ("etl-configs etl-offsets etl-status", Some(ConnectConfigs)),
            (
                "connect-statuses connect-config connect-offset",
                Some(ConnectStates),
            ),
            ("mm2-offset-syncs.B.internal", Some(MirrorMaker)),
            ("A.checkpoints.internal", Some(MirrorMaker)),
            ("job-configs job-status", None),
            ("vpn-connect-status", None),
            ("sensor-config sensor-offset sensor-status", None),
        ] {
            let names: Vec<&str> = topics.split(' ').collect();
            assert_eq!(
                TopicOwner::from_name(names[0], &|name| names.contains(&name)),
                owner,
                "{topics}"
            );
        }
    }
}
