//! Masks secrets in config topic records when the topic is read directly.

use serde_json::{Map, Value, json};

use crate::secrets::{HIDDEN, is_reference};

/// Returns whether a key is known not to be secret. Without the plugin, all others must be masked.
pub fn is_non_secret_key(key: &str) -> bool {
    [
        "name",
        "tasks.max",
        "topic",
        "topics",
        "topics.regex",
        "transforms",
        "predicates",
    ]
    .contains(&key)
        || [
            "connector.class",
            "task.class",
            "key.converter",
            "value.converter",
            "header.converter",
        ]
        .contains(&key)
}

/// Masks the secrets in a record of a config topic. Returns `None` if there is nothing to mask.
pub fn without_stored_secrets(key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
    let may_hold_secrets =
        key == b"session-key" || key.starts_with(b"connector-") || key.starts_with(b"task-");
    if value.is_empty() || !may_hold_secrets {
        return None;
    }

    let outer: Value = serde_json::from_slice(value).unwrap_or_default();

    // Old workers wrap a value in an envelope with its schema.
    let stored = outer.get("payload").unwrap_or(&outer);
    if key == b"session-key" {
        return Some(
            json!({"key": HIDDEN, "algorithm": stored["algorithm"]})
                .to_string()
                .into(),
        );
    }

    let Some(properties) = stored["properties"].as_object() else {
        return Some(HIDDEN.into());
    };

    let mut config = Map::new();
    for (name, stored) in properties {
        let shown = stored
            .as_str()
            .filter(|text| is_non_secret_key(name) || is_reference(text));
        config.insert(name.clone(), shown.unwrap_or(HIDDEN).into());
    }

    (config != *properties).then(|| json!({"properties": config}).to_string().into())
}
