//! Identifies the internal topics and groups of the brokers, the registry, Connect and SQL.
//!
//! Connect's and the registry's topic names are configurable. Listings rely on the usual names;
//! checks before changes and for secrets also inspect the record format.

use ottla_client::admin::{Admin, IsolationLevel, OffsetSpec};
use ottla_client::cluster::AutoCreate;
use ottla_client::internal::{PeekRequest, peek};
use ottla_client::{ClientError, TopicPartition};
use ottla_wire::internal::connect_records;
use serde_json::value::RawValue;

/// The number of partitions to sample. Connect's topics have at most 25 by default.
pub const SAMPLED_PARTITIONS: usize = 25;
pub const SAMPLED_RECORDS: usize = 200;
pub const SAMPLED_BYTES: usize = 64 << 10;

/// The service that stores its state in an internal topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicOwner {
    Brokers,
    Registry,
    ConnectConfigs,
    ConnectOffsets,
    ConnectStates,
    SqlCommands,
    SqlQueries,
}

/// The name suffixes of Connect's three internal topics.
pub const CONNECT_SUFFIXES: [(TopicOwner, [&str; 2]); 3] = [
    (TopicOwner::ConnectConfigs, ["configs", "config"]),
    (TopicOwner::ConnectOffsets, ["offsets", "offset"]),
    (TopicOwner::ConnectStates, ["statuses", "status"]),
];

pub fn is_sql_command_topic(topic: &str) -> bool {
    topic.starts_with("_confluent-ksql-") && topic.ends_with("_command_topic")
}

/// Returns whether groups with this protocol type exist only for a service's leader election.
pub fn is_service_group(protocol: &str) -> bool {
    matches!(protocol, "connect" | "sr")
}

impl TopicOwner {
    /// Returns the owner of an internal topic, detected by name or else by its first records.
    pub async fn detect(admin: &Admin, topic: &str) -> Result<Option<TopicOwner>, ClientError> {
        // A name identifies a Connect topic only if all three Connect internal topics exist.
        let needs_others = TopicOwner::from_name(topic, &|_| true) != TopicOwner::from_name(topic, &|_| false);
        let others = if needs_others { admin.list_topics().await? } else { Vec::new() };
        Ok(match TopicOwner::from_name(topic, &|name| others.iter().any(|other| other.name == name)) {
            None => TopicOwner::from_content(admin, topic).await,
            named => named,
        })
    }

    /// Detects the owner from the topic's first records, if the user may read them.
    async fn from_content(admin: &Admin, name: &str) -> Option<TopicOwner> {
        admin.cluster().expire_topic(name);
        let topic = admin.cluster().topic(name, AutoCreate::Never).await.ok()?;
        let list = async |spec| {
            let led = topic.partitions.iter().filter(|it| it.leader.is_some()).map(|it| (TopicPartition::new(name, it.partition), spec));
            admin.list_offsets(&led.collect(), IsolationLevel::ReadUncommitted).await
        };
        let (starts, ends) = (list(OffsetSpec::Earliest).await, list(OffsetSpec::Latest).await);
        let filled = starts.iter().filter_map(|(partition, start)| {
            let (offset, end) = (start.as_ref().ok()?.offset, ends.get(partition)?.as_ref().ok()?.offset);
            (offset < end).then_some(PeekRequest { partition: partition.partition, offset, max_bytes: SAMPLED_BYTES })
        });
        let mut wanted: Vec<PeekRequest> = filled.take(SAMPLED_PARTITIONS).collect();
        while let Some(first) = wanted.first().map(|it| it.partition) {
            let peeked = peek(admin.cluster(), name, &wanted, SAMPLED_PARTITIONS * SAMPLED_BYTES, IsolationLevel::ReadUncommitted).await;
            for mut peeked in peeked.ok()? {
                wanted.retain(|it| it.partition != peeked.partition());
                let mut records = std::iter::from_fn(|| peeked.next_record().ok()?).take(SAMPLED_RECORDS);
                let found = records.find_map(|it| TopicOwner::from_record(it.key.as_deref()?, it.value.as_deref().unwrap_or_default()));
                if found.is_some() {
                    return found;
                }
            }
            wanted.retain(|it| it.partition != first);
        }
        None
    }

    /// Detects the owner from the topic's name. `exists` checks whether the cluster has a topic.
    pub fn from_name(topic: &str, exists: &dyn Fn(&str) -> bool) -> Option<TopicOwner> {
        match topic {
            "__consumer_offsets" | "__transaction_state" | "__share_group_state" | "__remote_log_metadata" | "__remote_log_owner" => {
                Some(TopicOwner::Brokers)
            }
            "_schemas" => Some(TopicOwner::Registry),
            _ if is_sql_command_topic(topic) => Some(TopicOwner::SqlCommands),
            _ if topic.starts_with("_confluent-ksql-") => Some(TopicOwner::SqlQueries),
            _ if topic.ends_with("connect-configs") => Some(TopicOwner::ConnectConfigs),
            _ => {
                let mirrors = topic.strip_prefix("mm2-").filter(|rest| rest.ends_with(".internal")).and_then(|rest| rest.split('.').next());
                CONNECT_SUFFIXES.into_iter().find_map(|(keeper, words)| {
                    // Require all three Connect topics, so that a user's "vpn-connect-status" does
                    // not match.
                    let is_whole =
                        |stem: &str| CONNECT_SUFFIXES.iter().all(|(_, words)| words.iter().any(|word| exists(&format!("{stem}{word}"))));
                    let stem = words.iter().find_map(|word| topic.strip_suffix(word));
                    let is_workers = stem.is_some_and(|stem| (stem.contains("connect") || stem.contains("mirrormaker")) && is_whole(stem));
                    (is_workers || mirrors.is_some_and(|word| words.contains(&word))).then_some(keeper)
                })
            }
        }
    }

    /// Detects the owner from one record. Searches call this per record, so the key is tested
    /// first.
    pub fn from_record(key: &[u8], value: &[u8]) -> Option<TopicOwner> {
        if connect_records::config(key, value).is_some() || connect_records::session_key_algorithm(key, value).is_some() {
            Some(TopicOwner::ConnectConfigs)
        } else if connect_records::is_status_record(key, value) {
            Some(TopicOwner::ConnectStates)
        } else if key.starts_with(b"[\"") && key.ends_with(b"}]") {
            serde_json::from_slice::<(String, &RawValue)>(key).is_ok().then_some(TopicOwner::ConnectOffsets)
        } else {
            key.starts_with(b"{\"keytype\":").then_some(TopicOwner::Registry)
        }
    }

    /// Returns a phrase describing the topic's purpose.
    pub fn purpose(self) -> &'static str {
        match self {
            TopicOwner::Brokers => "the brokers keep their own state in this topic",
            TopicOwner::Registry => "the schema registry keeps its schemas in this topic",
            TopicOwner::ConnectConfigs => "Kafka Connect keeps the configs of its connectors in this topic",
            TopicOwner::ConnectOffsets => "Kafka Connect keeps the offsets of its source connectors in this topic",
            TopicOwner::ConnectStates => "Kafka Connect keeps the states of its connectors in this topic",
            TopicOwner::SqlCommands => "the SQL server keeps its streams, tables and queries in this topic",
            TopicOwner::SqlQueries => "an SQL query keeps its state in this topic",
        }
    }

    /// Returns the warning phrase to show before the topic is changed.
    pub fn warning(self, topic: &str) -> String {
        format!("{}. If the records of '{topic}' are lost or wrong, {}", self.purpose(), self.risk())
    }

    /// Describes the consequence of losing or corrupting the topic's records.
    fn risk(self) -> &'static str {
        match self {
            TopicOwner::Brokers => "groups lose their offsets, or transactions their outcome",
            TopicOwner::Registry => "records that name a schema can no longer be decoded",
            TopicOwner::ConnectConfigs => "connectors vanish or change",
            TopicOwner::ConnectOffsets => "source connectors skip or repeat records",
            TopicOwner::ConnectStates => "the workers report wrong states",
            TopicOwner::SqlCommands => "streams, tables and queries vanish at its next start",
            TopicOwner::SqlQueries => "the query gives wrong results",
        }
    }
}
