//! Safe fallback values for stored configs that a node cannot apply.
//!
//! Differs: Kafka falls back to the next default, whose retention may be shorter than intended.

use ottla_log::metadata::config::{self, ConfigValue, Definition};

pub(super) fn topic_config_fallback(name: &str) -> Option<&'static str> {
    match name {
        "retention.ms" | "retention.bytes" => Some("-1"),
        "cleanup.policy" => Some(""),
        "min.compaction.lag.ms" => Some("9223372036854775807"),
        // One year, not unlimited: the cleaner writes the delete horizon into batches permanently.
        "delete.retention.ms" => Some("31536000000"),
        // This requires all replicas, because the value is capped at the replication factor.
        "min.insync.replicas" => Some("2147483647"),
        "unclean.leader.election.enable" => Some("false"),
        _ => None,
    }
}

pub(super) fn broker_config_fallback(name: &str) -> Option<&'static str> {
    match name {
        // A year.
        "remote.log.deleted.topic.retention.ms" | "remote.log.delete.delay.ms" => {
            Some("31536000000")
        }
        _ => {
            let of_topic = config::topic()
                .iter()
                .find(|definition| definition.synonym == Some(name))?;
            topic_config_fallback(of_topic.name)
        }
    }
}

/// Parses a topic's config value, or returns its fallback if `text` is invalid.
pub(super) fn parse_or_fallback(definition: &Definition, text: &str) -> Option<ConfigValue> {
    definition.parse(text).ok().or_else(|| {
        definition
            .parse(topic_config_fallback(definition.name)?)
            .ok()
    })
}

/// Returns the suffix of the warning about an ignored config.
pub(super) fn warning_suffix(fallback: Option<&str>) -> String {
    fallback
        .map(|value| format!("; to protect records, '{value}' applies until it is corrected"))
        .unwrap_or_default()
}
