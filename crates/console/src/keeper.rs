//! Tells the topics and groups that the brokers or a service keep for themselves from the user's.
//!
//! Connect and the registry take any names for their topics. So lists go by the usual names, and
//! changes and secrets also go by the form of the records.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

/// Who keeps state in a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keeper {
    Brokers,
    Registry,
    ConnectConfigs,
    ConnectOffsets,
    ConnectStates,
    SqlCommands,
    SqlQueries,
}

/// The last words in the names of Connect's three topics.
const CONNECT: [(Keeper, [&str; 2]); 3] = [
    (Keeper::ConnectConfigs, ["configs", "config"]),
    (Keeper::ConnectOffsets, ["offsets", "offset"]),
    (Keeper::ConnectStates, ["statuses", "status"]),
];

/// Returns the members of an object without parsing them, or none for anything else.
pub(crate) fn members(json: &[u8]) -> BTreeMap<String, &RawValue> {
    serde_json::from_slice(json).unwrap_or_default()
}

/// Returns the members of a value of Connect's. Old workers wrap it in an envelope with its schema.
pub(crate) fn payload(json: &[u8]) -> BTreeMap<String, &RawValue> {
    let outer = members(json);
    outer.get("payload").map(|inner| members(inner.get().as_bytes())).unwrap_or(outer)
}

pub(crate) fn is_sql_commands(topic: &str) -> bool {
    topic.starts_with("_confluent-ksql-") && topic.ends_with("_command_topic")
}

/// Returns whether a group with this protocol only elects the leader of a service.
pub(crate) fn is_of_service(protocol: &str) -> bool {
    matches!(protocol, "connect" | "sr")
}

impl Keeper {
    /// `exists` tells whether the cluster has a topic.
    pub(crate) fn by_name(topic: &str, exists: &dyn Fn(&str) -> bool) -> Option<Keeper> {
        match topic {
            "__consumer_offsets" | "__transaction_state" | "__share_group_state" | "__remote_log_metadata" => Some(Keeper::Brokers),
            "_schemas" => Some(Keeper::Registry),
            _ if is_sql_commands(topic) => Some(Keeper::SqlCommands),
            _ if topic.starts_with("_confluent-ksql-") => Some(Keeper::SqlQueries),
            _ if topic.ends_with("connect-configs") => Some(Keeper::ConnectConfigs),
            _ => {
                let mirrors = topic.strip_prefix("mm2-").filter(|rest| rest.ends_with(".internal")).and_then(|rest| rest.split('.').next());
                CONNECT.into_iter().find_map(|(keeper, words)| {
                    // A user's topic may be called "vpn-connect-status", so all three must exist.
                    let is_whole = |stem: &str| CONNECT.iter().all(|(_, words)| words.iter().any(|word| exists(&format!("{stem}{word}"))));
                    let stem = words.iter().find_map(|word| topic.strip_suffix(word));
                    let is_workers = stem.is_some_and(|stem| (stem.contains("connect") || stem.contains("mirrormaker")) && is_whole(stem));
                    (is_workers || mirrors.is_some_and(|word| words.contains(&word))).then_some(keeper)
                })
            }
        }
    }

    /// Returns the service that writes such records. A search calls this for each, so the key decides first.
    pub(crate) fn by_record(key: &[u8], value: &[u8]) -> Option<Keeper> {
        let has = |names: &[&str]| {
            let members = payload(value);
            names.iter().all(|name| members.contains_key(*name))
        };
        if key.starts_with(b"connector-") || key.starts_with(b"task-") {
            let config = members(payload(value).get("properties")?.get().as_bytes());
            config.keys().any(|name| name.ends_with(".class")).then_some(Keeper::ConnectConfigs)
        } else if key == b"session-key" {
            has(&["key", "algorithm"]).then_some(Keeper::ConnectConfigs)
        } else if key.starts_with(b"status-connector-") || key.starts_with(b"status-task-") {
            has(&["state", "worker_id"]).then_some(Keeper::ConnectStates)
        } else if key.starts_with(b"[\"") && key.ends_with(b"}]") {
            serde_json::from_slice::<(String, &RawValue)>(key).is_ok().then_some(Keeper::ConnectOffsets)
        } else {
            key.starts_with(b"{\"keytype\":").then_some(Keeper::Registry)
        }
    }

    /// Returns what the topic is for, as a clause.
    pub(crate) fn purpose(self) -> &'static str {
        match self {
            Keeper::Brokers => "the brokers keep their own state in this topic",
            Keeper::Registry => "the schema registry keeps its schemas in this topic",
            Keeper::ConnectConfigs => "Kafka Connect keeps the configs of its connectors in this topic",
            Keeper::ConnectOffsets => "Kafka Connect keeps the offsets of its source connectors in this topic",
            Keeper::ConnectStates => "Kafka Connect keeps the states of its connectors in this topic",
            Keeper::SqlCommands => "the SQL server keeps its streams, tables and queries in this topic",
            Keeper::SqlQueries => "an SQL query keeps its state in this topic",
        }
    }

    /// Returns what happens when its records are lost or wrong.
    pub(crate) fn risk(self) -> &'static str {
        match self {
            Keeper::Brokers => "groups lose their offsets, or transactions their outcome",
            Keeper::Registry => "records that name a schema can no longer be decoded",
            Keeper::ConnectConfigs => "connectors vanish or change",
            Keeper::ConnectOffsets => "source connectors skip or repeat records",
            Keeper::ConnectStates => "the workers report wrong states",
            Keeper::SqlCommands => "streams, tables and queries vanish at its next start",
            Keeper::SqlQueries => "the query gives wrong results",
        }
    }
}
