//! Reads the rules of a version for people. It takes whatever a registry sends, also newer fields.

use std::fmt;

use serde_json::{Map, Value};

pub(super) struct Rule<'a> {
    json: &'a Value,
    pub(super) tags: Vec<&'a str>,
    pub(super) is_enabled: bool,
}

/// Shows the name and the type, as in `hide (ENCRYPT)`.
impl fmt::Display for Rule<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [name, rule_type] = ["name", "type"].map(|field| self.json[field].as_str().unwrap_or_default());
        write!(f, "{name} ({rule_type}{})", if self.is_enabled { "" } else { ", disabled" })
    }
}

/// Returns the rules of all phases. `others` are the fields of a version besides its schema.
pub(super) fn of(others: &Map<String, Value>) -> impl Iterator<Item = Rule<'_>> {
    let phases = others.get("ruleSet").and_then(Value::as_object).into_iter().flat_map(Map::values);
    phases.filter_map(Value::as_array).flatten().map(|json| Rule {
        json,
        tags: json["tags"].as_array().into_iter().flatten().filter_map(Value::as_str).collect(),
        is_enabled: json["disabled"] != true,
    })
}

pub(super) fn has_metadata(others: &Map<String, Value>) -> bool {
    others.get("metadata").and_then(Value::as_object).is_some_and(|metadata| !metadata.is_empty())
}
