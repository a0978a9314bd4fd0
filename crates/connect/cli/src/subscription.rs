//! Extracts a sink's topics and consumer group from its config.

use ottla_wire::common::pattern::Pattern;
use serde_json::Value;

use crate::client::json_str;

pub struct Subscription {
    pub(crate) group: String,
    /// Whether the sink overrides the bootstrap servers, and so may use a different cluster.
    pub(crate) has_own_brokers: bool,
    /// Whether the topics or group use a `${…}` reference, which only the worker can resolve.
    pub(crate) has_references: bool,
    names: Vec<String>,
    pattern: Option<Pattern>,
}

impl Subscription {
    /// `info` is the response to `GET /connectors/NAME`.
    pub fn from_info(info: &Value) -> Subscription {
        let config = |key: &str| {
            Some(json_str(&info["config"][key]).trim()).filter(|value| !value.is_empty())
        };
        Subscription {
            group: config("consumer.override.group.id").map_or_else(
                || format!("connect-{}", json_str(&info["name"])),
                str::to_owned,
            ),
            has_own_brokers: config("consumer.override.bootstrap.servers").is_some(),
            has_references: ["topics", "topics.regex", "consumer.override.group.id"]
                .into_iter()
                .filter_map(config)
                .any(|value| value.contains("${")),
            names: config("topics")
                .into_iter()
                .flat_map(|names| names.split(','))
                .map(|name| name.trim().to_owned())
                .collect(),
            pattern: config("topics.regex").and_then(|pattern| Pattern::whole(pattern).ok()),
        }
    }

    pub fn has(&self, topic: &str) -> bool {
        self.names.iter().any(|name| name == topic)
            || self
                .pattern
                .as_ref()
                .is_some_and(|pattern| pattern.is_match(topic).unwrap_or(false))
    }
}

/// Returns a sink's consumer group, given the response to `GET /connectors/NAME`.
pub fn sink_group_id(info: &Value) -> String {
    Subscription::from_info(info).group
}

/// Returns whether a sink subscribes to `topic`, by name or by pattern.
pub fn subscribes_to(info: &Value, topic: &str) -> bool {
    Subscription::from_info(info).has(topic)
}
