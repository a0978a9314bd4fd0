//! Masks secrets in config topic records when the topic is read directly.

use ottla_wire::internal::connect_records;
use serde_json::{Map, json};

use crate::secrets::{HIDDEN, is_reference};

/// Returns whether a key is known not to be secret. Without the plugin, all others must be masked.
pub fn is_non_secret_key(key: &str) -> bool {
    ["name", "tasks.max", "topic", "topics", "topics.regex", "transforms", "predicates"].contains(&key)
        || ["connector.class", "task.class", "key.converter", "value.converter", "header.converter"].contains(&key)
}

/// Returns a config record's value with secrets masked, or `None` if there is nothing to mask.
pub fn without_stored_secrets(key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
    if let Some(algorithm) = connect_records::session_key_algorithm(key, value) {
        return Some(json!({"key": HIDDEN, "algorithm": algorithm}).to_string().into());
    }
    // Hot path: every record of a query passes here, and nearly all return on this line.
    let properties = connect_records::config(key, value)?;
    let (mut config, mut hides) = (Map::new(), false);
    for (name, stored) in properties {
        let shown = stored.filter(|text| is_non_secret_key(&name) || is_reference(text));
        hides |= shown.is_none();
        config.insert(name, shown.unwrap_or_else(|| HIDDEN.to_owned()).into());
    }
    hides.then(|| json!({"properties": config}).to_string().into())
}
