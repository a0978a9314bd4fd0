//! Default worker properties, so that a worker can run without a properties file.

use ottla_connect_api::Properties;

pub(crate) const DEFAULT_CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";
/// Deliberately not Kafka's sample `connect-cluster`: a trial worker must not join a Java cluster
/// and be assigned tasks that it has no plugins for.
const DEFAULT_GROUP_ID: &str = "ottla-connect";
/// Each internal topic's key, and the suffix appended to the group id for its default.
const TOPICS: [(&str, &str); 3] = [
    ("config.storage.topic", "configs"),
    ("offset.storage.topic", "offsets"),
    ("status.storage.topic", "status"),
];

pub(crate) fn is_standalone(properties: &Properties) -> bool {
    properties.contains_key("offset.storage.file.filename") && !has_topic_keys(properties)
}

fn has_topic_keys(properties: &Properties) -> bool {
    TOPICS.iter().any(|(key, _)| properties.contains_key(*key))
}

/// Fills in the properties that Java requires. If any internal topic is set, all of them and the
/// group must be set. Otherwise a misspelled key could run another cluster's connectors twice.
pub(crate) fn apply_defaults(properties: &mut Properties, is_standalone: bool) {
    let needs_default_topics = !is_standalone && !has_topic_keys(properties);
    let mut default = |key: &str, value: &str| {
        properties
            .entry(key.to_owned())
            .or_insert_with(|| value.to_owned())
            .clone()
    };
    default("bootstrap.servers", "localhost:9092");
    default("key.converter", DEFAULT_CONVERTER);
    default("value.converter", DEFAULT_CONVERTER);
    if needs_default_topics {
        let group = default("group.id", DEFAULT_GROUP_ID);
        for (key, name) in TOPICS {
            default(key, &format!("{}-{name}", group.trim()));
        }
        // One partition is enough, because each task writes only one record every few seconds.
        default("offset.storage.partitions", "1");
        default("status.storage.partitions", "1");
        // The value from Kafka's sample file. It also keeps the reported lag up to date.
        default("offset.flush.interval.ms", "10000");
    }
}

/// Returns worker properties that apply a client config to the worker and to its tasks' clients.
pub(crate) fn apply_to_all_clients(client: &Properties) -> Properties {
    let mut all = Properties::new();
    // A CLI config file may set these, but here they would change the worker's identity.
    for (key, value) in client
        .iter()
        .filter(|(key, _)| !["group.id", "client.id"].contains(&key.as_str()))
    {
        let is_shared = key == "bootstrap.servers" || key.starts_with("config.providers");
        let prefixes: &[&str] = if is_shared {
            &[""]
        } else {
            &["", "producer.", "consumer.", "admin."]
        };
        all.extend(
            prefixes
                .iter()
                .map(|prefix| (format!("{prefix}{key}"), value.clone())),
        );
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_defaults(key: &str, value: &str) -> Properties {
        let mut properties = Properties::from([(key.to_owned(), value.to_owned())]);
        apply_defaults(&mut properties, false);
        properties
    }

    #[test]
    fn each_group_has_its_own_topics() {
        assert_eq!(
            with_defaults("group.id", "a")["offset.storage.topic"],
            "a-offsets"
        );
        assert_eq!(
            with_defaults("x", "")["config.storage.topic"],
            "ottla-connect-configs"
        );
    }

    #[test]
    fn setting_one_topic_disables_group_and_topic_defaults() {
        let properties = with_defaults("config.storage.topic", "theirs");
        assert!(
            !properties.contains_key("group.id")
                && !properties.contains_key("offset.storage.topic")
        );
    }
}
