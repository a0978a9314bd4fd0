//! The records of the config topic, with Java's keys and JSON.
//!
//! Source: `KafkaConfigBackingStore`.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_connect_api::Properties;
use ottla_connect_rest::bodies::TargetState;
use serde_json::{Value, json};

use super::job::Job;
use super::log::KeyValue;

/// The key with which workers sign their requests to the leader.
#[derive(Clone, PartialEq, Eq)]
pub struct SessionKey {
    pub bytes: Vec<u8>,
    pub algorithm: String,
    /// Milliseconds since the epoch.
    pub created: i64,
}

#[derive(Clone, PartialEq, Eq)]
pub struct RestartRequest {
    pub connector: String,
    pub include_tasks: bool,
    pub only_failed: bool,
}

/// Has no `Debug`, because it may hold secrets.
#[derive(Clone, PartialEq, Eq)]
pub enum ConfigRecord {
    /// `None` deletes the connector.
    Connector(String, Option<Properties>),
    TargetState(String, Option<TargetState>),
    /// A task config. It takes effect only when a commit record follows.
    Task(String, u32, Properties),
    /// Commits the preceding task configs. Holds the task count.
    Commit(String, u32),
    /// The number of tasks whose producers may exist. Those of earlier tasks have been fenced.
    TaskCount(String, u32),
    Restart(RestartRequest),
    SessionKey(SessionKey),
    LogLevel {
        logger: String,
        level: String,
    },
}

const TARGET_STATES: [(TargetState, &str); 3] = [
    (TargetState::Started, "STARTED"),
    (TargetState::Paused, "PAUSED"),
    (TargetState::Stopped, "STOPPED"),
];

impl ConfigRecord {
    pub(crate) fn encode(&self) -> KeyValue {
        let state_name = |state: TargetState| {
            TARGET_STATES
                .iter()
                .find(|(known, _)| *known == state)
                .map(|(_, name)| *name)
        };

        let (key, value) = match self {
            ConfigRecord::Connector(name, config) => (
                format!("connector-{name}"),
                config
                    .as_ref()
                    .map(|properties| json!({"properties": properties})),
            ),
            ConfigRecord::TargetState(name, state) => {
                // Workers before Kafka 3.5 know only `state`, and cannot stop a connector.
                let older = |state| {
                    if state == TargetState::Stopped {
                        TargetState::Paused
                    } else {
                        state
                    }
                };
                (
                    format!("target-state-{name}"),
                    state.map(|state| {
                        json!({
                            "state": state_name(older(state)),
                            "state.v2": state_name(state),
                        })
                    }),
                )
            }
            ConfigRecord::Task(name, task, config) => (
                format!("task-{name}-{task}"),
                Some(json!({"properties": config})),
            ),
            ConfigRecord::Commit(name, tasks) => {
                (format!("commit-{name}"), Some(json!({"tasks": tasks})))
            }
            ConfigRecord::TaskCount(name, tasks) => (
                format!("tasks-fencing-{name}"),
                Some(json!({"task-count": tasks})),
            ),
            ConfigRecord::Restart(RestartRequest {
                connector,
                include_tasks,
                only_failed,
            }) => (
                format!("restart-connector-{connector}"),
                Some(json!({"include-tasks": include_tasks, "only-failed": only_failed})),
            ),
            ConfigRecord::SessionKey(SessionKey {
                bytes,
                algorithm,
                created,
            }) => (
                "session-key".to_owned(),
                Some(json!({
                    "key": STANDARD.encode(bytes),
                    "algorithm": algorithm,
                    "creation-timestamp": created,
                })),
            ),
            ConfigRecord::LogLevel { logger, level } => (
                format!("logger-cluster-{logger}"),
                Some(json!({"level": level})),
            ),
        };

        (
            key.into_bytes(),
            value.map(|value| value.to_string().into_bytes()),
        )
    }

    /// Returns `None` for an unrecognized record. A tombstone's value is null.
    pub fn decode(key: &str, value: &Value) -> Option<ConfigRecord> {
        let named = |prefix: &str| key.strip_prefix(prefix).map(str::to_owned);
        let count = |field: &str| u32::try_from(value[field].as_u64()?).ok();
        let text = |field: &str| value[field].as_str().map(str::to_owned);
        Some(if let Some(name) = named("connector-") {
            ConfigRecord::Connector(
                name,
                if value.is_null() {
                    None
                } else {
                    Some(properties(&value["properties"])?)
                },
            )
        } else if let Some(name) = named("target-state-") {
            let state = value["state.v2"].as_str().or(value["state"].as_str());
            let state = TARGET_STATES
                .iter()
                .find(|(_, name)| Some(*name) == state)
                .map(|(state, _)| *state);
            ConfigRecord::TargetState(name, if value.is_null() { None } else { Some(state?) })
        } else if let Some(task) = key.strip_prefix("task-") {
            let job = Job::parse_task(task)?;
            ConfigRecord::Task(job.connector, job.task?, properties(&value["properties"])?)
        } else if let Some(name) = named("commit-") {
            ConfigRecord::Commit(name, count("tasks")?)
        } else if let Some(name) = named("tasks-fencing-") {
            ConfigRecord::TaskCount(name, count("task-count")?)
        } else if let Some(connector) = named("restart-connector-").filter(|_| value.is_object()) {
            ConfigRecord::Restart(RestartRequest {
                connector,
                include_tasks: value["include-tasks"] == true,
                only_failed: value["only-failed"] == true,
            })
        } else if key == "session-key" {
            let bytes = STANDARD.decode(text("key")?).ok()?;
            ConfigRecord::SessionKey(SessionKey {
                bytes,
                algorithm: text("algorithm")?,
                created: value["creation-timestamp"].as_i64()?,
            })
        } else {
            ConfigRecord::LogLevel {
                logger: named("logger-cluster-")?,
                level: text("level")?,
            }
        })
    }
}

/// Returns the properties in a JSON object. Java lets a value be null, which counts as absent.
pub fn properties(object: &Value) -> Option<Properties> {
    let given = object
        .as_object()?
        .iter()
        .filter(|(_, value)| !value.is_null());
    Some(
        given
            .map(|(key, value)| {
                (
                    key.clone(),
                    value
                        .as_str()
                        .map_or_else(|| value.to_string(), str::to_owned),
                )
            })
            .collect::<BTreeMap<_, _>>(),
    )
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn decode(key: &[u8], value: Option<&[u8]>) -> Option<ConfigRecord> {
        ConfigRecord::decode(
            str::from_utf8(key).unwrap(),
            &value.map_or(Value::Null, |value| serde_json::from_slice(value).unwrap()),
        )
    }

    #[test]
    fn records_have_the_bytes_that_java_writes() {
        for (key, value) in [
            ("connector-a-1", Some(r#"{"properties":{"name":"a-1"}}"#)),
            ("connector-a", None),
            (
                "target-state-a",
                Some(r#"{"state":"PAUSED","state.v2":"STOPPED"}"#),
            ),
            ("target-state-a", None),
            ("task-a-1-0", Some(r#"{"properties":{"file":"ä\n"}}"#)),
            ("commit-a", Some(r#"{"tasks":2}"#)),
            ("tasks-fencing-a", Some(r#"{"task-count":2}"#)),
            (
                "restart-connector-a",
                Some(r#"{"include-tasks":true,"only-failed":false}"#),
            ),
            (
                "session-key",
                Some(
                    r#"{"key":"AQI=","algorithm":"HmacSHA256","creation-timestamp":1700000000000}"#,
                ),
            ),
            ("logger-cluster-root", Some(r#"{"level":"DEBUG"}"#)),
        ] {
            let bytes = (
                key.as_bytes().to_vec(),
                value.map(|value| value.as_bytes().to_vec()),
            );
            assert_eq!(
                decode(&bytes.0, bytes.1.as_deref()).expect(key).encode(),
                bytes
            );
        }
    }

    #[test]
    fn older_and_damaged_records_are_read_as_java_reads_them() {
        let paused = decode(b"target-state-a", Some(br#"{"state":"PAUSED"}"#));
        assert!(
            paused
                == Some(ConfigRecord::TargetState(
                    "a".to_owned(),
                    Some(TargetState::Paused)
                ))
        );

        let with_null = decode(b"connector-a", Some(br#"{"properties":{"x":null}}"#));
        assert!(
            with_null
                == Some(ConfigRecord::Connector(
                    "a".to_owned(),
                    Some(Properties::new())
                ))
        );

        for (key, value) in [
            ("connector-a", "{}"),
            ("target-state-a", r#"{"state":"X"}"#),
            ("task-a", r#"{"properties":{}}"#),
            ("commit-a", "[]"),
        ] {
            assert!(
                decode(key.as_bytes(), Some(value.as_bytes())).is_none(),
                "{key}"
            );
        }
    }

    proptest! {
        #[test]
        fn any_name_and_config_round_trip(
            name in "[a-c0-9: -]{0,8}|.{0,8}",
            config in prop::collection::btree_map(".{0,6}", ".{0,6}", 0..4),
            number in 0..=i32::MAX.unsigned_abs(),
        ) {
            for record in [
                ConfigRecord::Connector(name.clone(), Some(config.clone())),
                ConfigRecord::Task(name.clone(), number, config),
                ConfigRecord::Commit(name.clone(), number),
                ConfigRecord::TaskCount(name, number),
            ] {
                let (key, value) = record.encode();
                prop_assert!(decode(&key, value.as_deref()) == Some(record));
            }
        }
    }
}
