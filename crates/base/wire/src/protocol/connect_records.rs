//! Distinguishes Connect's internal config and status records from user records.
//!
//! Internal topics can have any name and may be mirrored, so a record's shape decides. A false
//! positive would hide or change a user's record, so the whole shape must match, or the record must
//! name a connector class. The key is checked first, which is fast for most records.
//!
//! Source: `KafkaConfigBackingStore`, `KafkaStatusBackingStore`.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

const STATES: [&str; 7] = ["UNASSIGNED", "RUNNING", "PAUSED", "FAILED", "DESTROYED", "RESTARTING", "STOPPED"];
/// The suffixes of Connect's plugin class names and of most aliases.
const PLUGIN_ENDINGS: [&str; 4] = ["Connector", "Task", "Source", "Sink"];
const COMMON_SETTINGS: [&str; 5] = ["name", "tasks.max", "topic", "topics", "topics.regex"];

type JsonFields<'a> = BTreeMap<String, &'a RawValue>;

fn parse_json_fields(json: &[u8]) -> Option<JsonFields<'_>> {
    serde_json::from_slice(json).ok()
}

fn text(raw: &RawValue) -> Option<String> {
    serde_json::from_str(raw.get()).ok()
}

/// Old workers wrap a value in an envelope with its schema.
fn is_envelope(outer: &JsonFields<'_>) -> bool {
    outer.keys().eq(["payload", "schema"])
}

/// Returns the JSON objects in which a worker may look for a value's fields.
fn candidate_objects<'a>(outer: &JsonFields<'a>) -> impl Iterator<Item = JsonFields<'a>> {
    outer.get("payload").and_then(|&it| parse_json_fields(it.get().as_bytes())).into_iter().chain([outer.clone()])
}

fn payload(value: &[u8]) -> Option<JsonFields<'_>> {
    let outer = parse_json_fields(value)?;
    if is_envelope(&outer) { parse_json_fields(outer["payload"].get().as_bytes()) } else { Some(outer) }
}

fn is_config_key(key: &[u8]) -> bool {
    key.starts_with(b"connector-") || key.starts_with(b"task-")
}

/// Returns a connector's or task's config. Non-string values are `None`.
///
/// Workers also accept manually restored records with extra fields or numeric values, so a class
/// name plus two other config indicators is enough to match.
pub fn config(key: &[u8], value: &[u8]) -> Option<BTreeMap<String, Option<String>>> {
    let connector = key.strip_prefix(b"connector-");
    let outer = (connector.is_some() || is_task_key(key)).then(|| parse_json_fields(value))??;
    candidate_objects(&outer).find_map(|level| {
        let properties = parse_json_fields(level.get("properties")?.get().as_bytes())?;
        let classes: Vec<String> = ["connector.class", "task.class"].iter().filter_map(|name| text(properties.get(*name)?)).collect();
        let has_nothing_else = level.len() == 1 && (outer.len() == 1 || is_envelope(&outer));
        let name = properties.get("name").map(|it| text(it).unwrap_or_else(|| it.get().to_owned()));
        let signs = [
            has_nothing_else,
            has_nothing_else && properties.values().all(|it| it.get() == "null" || it.get().starts_with('"')),
            classes.iter().any(|class| PLUGIN_ENDINGS.iter().any(|end| class.ends_with(end))),
            classes.len() == 2 || COMMON_SETTINGS.iter().any(|name| properties.contains_key(*name)),
            name.is_some_and(|name| connector == Some(name.as_bytes())),
        ];
        let is_config = !classes.is_empty() && signs.into_iter().filter(|sign| *sign).count() >= 2;
        is_config.then(|| properties.into_iter().map(|(name, value)| (name, text(value))).collect())
    })
}

/// Returns whether a key is `task-CONNECTOR-NUMBER`.
fn is_task_key(key: &[u8]) -> bool {
    let parts = key.strip_prefix(b"task-").and_then(|rest| str::from_utf8(rest).ok()?.rsplit_once('-'));
    parts.is_some_and(|(_, number)| number.parse::<u32>().is_ok())
}

/// Returns the algorithm of the key with which workers sign their requests.
pub fn session_key_algorithm(key: &[u8], value: &[u8]) -> Option<String> {
    let members = (key == b"session-key").then(|| payload(value))??;
    ["algorithm", "creation-timestamp", "key"].iter().all(|name| members.contains_key(*name)).then(|| text(members["algorithm"]))?
}

/// Returns whether a record has the state of a connector or a task.
pub fn is_status_record(key: &[u8], value: &[u8]) -> bool {
    let has_state = |members: JsonFields<'_>| {
        members.contains_key("worker_id") && members.get("state").and_then(|it| text(it)).is_some_and(|it| STATES.contains(&it.as_str()))
    };
    (key.starts_with(b"status-connector-") || key.starts_with(b"status-task-")) && payload(value).is_some_and(has_state)
}

/// Returns whether a worker might apply this record. Workers ignore extra fields, so this matches
/// more records than they write.
pub fn may_be_config_record(key: &[u8], value: &[u8]) -> bool {
    let is_obeyed = |inner: JsonFields<'_>| {
        let config = inner.get("properties").and_then(|it| parse_json_fields(it.get().as_bytes())).unwrap_or_default();
        if is_config_key(key) {
            config.keys().any(|name| name.ends_with(".class"))
        } else {
            inner.contains_key("key") && inner.contains_key("algorithm")
        }
    };
    let Some(outer) = (is_config_key(key) || key == b"session-key").then(|| parse_json_fields(value)).flatten() else { return false };
    candidate_objects(&outer).any(is_obeyed)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn is_worker_record(key: &str, value: &Value) -> bool {
        let (key, value) = (key.as_bytes(), value.to_string().into_bytes());
        config(key, &value).is_some() || session_key_algorithm(key, &value).is_some() || is_status_record(key, &value)
    }

    #[test]
    fn worker_records_are_detected_with_or_without_envelope() {
        for (key, value) in [
            ("connector-a", json!({"properties": {"connector.class": "Sink", "unset": null}})),
            ("task-a-0", json!({"properties": {"task.class": "SinkTask"}})),
            ("session-key", json!({"key": "AA==", "algorithm": "HmacSHA256", "creation-timestamp": 1})),
            ("status-task-a-0", json!({"state": "FAILED", "trace": "", "worker_id": "w", "generation": 1})),
        ] {
            assert!(is_worker_record(key, &value) && is_worker_record(key, &json!({"schema": {}, "payload": value})), "{key}");
            assert_eq!(may_be_config_record(key.as_bytes(), value.to_string().as_bytes()), !key.starts_with("status"), "{key}");
        }
    }

    #[test]
    fn similar_user_record_is_not_a_worker_record() {
        for (key, value) in [
            ("task-17", json!({"properties": {"css.class": "urgent"}})),
            ("task-17", json!({"title": "rent", "properties": {"task.class": "urgent"}})),
            ("task-18", json!({"user": "ann", "payload": {"properties": {"task.class": "urgent"}}})),
            ("task-19", json!({"properties": {"task.class": "urgent", "amount": 900}})),
            ("task-1", json!({"owner": "ann", "properties": {"task.class": "com.acme.EmailTask", "retries": 3}})),
            ("task-rent-2", json!({"title": "rent", "properties": {"task.class": "billing.Invoice", "due": 5}})),
            ("connector-7", json!({"part": "M12", "properties": {"connector.class": "IP67", "pins": 4}})),
            ("connector-pg", json!({"event": "made", "properties": {"connector.class": "io.debezium.PostgresConnector", "seats": 4}})),
            ("connector-1", json!({"properties": {"connector.class": "CCS2", "maxKw": 150}})),
            ("connector-3", json!({"type": "Feature", "properties": {"connector.class": "CCS2", "name": "Bay 3"}})),
            ("task-email-42", json!({"owner": "ann", "properties": {"task.class": "com.acme.EmailTask", "to": "bob"}})),
            ("task-43", json!({"properties": {"task.class": "urgent", "to": "bob"}})),
            ("session-key", json!({"key": "C", "algorithm": "swing"})),
            ("status-task-7", json!({"state": "done", "worker_id": "ann"})),
        ] {
            assert!(!is_worker_record(key, &value), "{value}");
        }
    }

    #[test]
    fn may_configure_allows_extra_fields() {
        let config = json!({"properties": {"connector.class": "Sink"}, "more": 1});
        for value in [json!({"payload": config, "more": 1}), config] {
            assert!(may_be_config_record(b"connector-a", value.to_string().as_bytes()), "{value}");
        }
    }

    #[test]
    fn config_is_detected_despite_extra_fields_or_numbers() {
        let config = json!({"properties": {"connector.class": "Sink", "name": "a"}, "more": 1});
        let task = json!({"properties": {"connector.class": "Sink", "task.class": "com.example.SinkTask"}, "more": 1});
        let copied = json!({"properties": {"connector.class": "Sink", "name": "b", "tasks.max": 1}});
        let renamed = json!({"properties": {"connector.class": "FileStreamSource", "name": "b"}, "comment": ""});
        let numbered = json!({"properties": {"connector.class": "Postgres", "name": 12}, "comment": ""});
        assert!(is_worker_record("connector-12", &numbered));
        for value in [json!({"payload": config, "properties": {}}), config, task, copied, renamed] {
            assert!(
                may_be_config_record(b"connector-a", value.to_string().as_bytes()) && is_worker_record("connector-a", &value),
                "{value}"
            );
        }
    }
}
