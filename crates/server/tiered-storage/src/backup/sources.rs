//! Rewinds source connector offsets, so that connectors resend the records that a restore lost. The
//! offsets topic's backup is usually newer than the last upload of the output topics.
//!
//! A worker stores an offset only after the records before it are acknowledged. So an offset is
//! safe if it is older than the time up to which the connector's topics are complete, and the
//! restore repeats the last such offset. If compaction has removed it, a placeholder string takes
//! the offset's place, on which the connector fails until the user has chosen one.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::FutureExt;
use serde_json::Value;

use super::completeness::MAX_CLOCK_SKEW_MS;
use super::format::stored;
use super::partition::{RestoredPartition, TxnOutcome};
use super::store::{Result, Store, run_concurrently};
use super::unknown::UnknownTopic;

/// The prefix of the placeholder that replaces an unsafe source offset.
const PLACEHOLDER_PREFIX: &str =
    "ottla restore has held this offset back, because records from before it may be lost: ";

/// A source connector whose offsets were ahead of its output, or may have been.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AffectedConnector {
    pub name: String,
    pub offsets_topic: String,
    /// The connector's output topics that may be missing records.
    pub topics: Vec<String>,
    pub offsets: Vec<SourceOffset>,
}
stored!(AffectedConnector: name, offsets_topic, topics, offsets);

/// A source partition with its last and restored offsets, all as JSON.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SourceOffset {
    pub partition: String,
    pub last: String,
    /// The restored offset, or `None` if it was replaced with a placeholder.
    pub restored: Option<String>,
}
stored!(SourceOffset: partition, last, restored);

/// Parses an offset key into (connector, source partition). Accepts old workers' wrapped keys.
fn parse_key(key: &[u8]) -> Option<(String, Value)> {
    let key: Value = serde_json::from_slice(key).ok()?;
    match key.get("payload").unwrap_or(&key).as_array()?.as_slice() {
        [
            Value::String(connector),
            partition @ (Value::Object(_) | Value::Null),
        ] => Some((connector.clone(), partition.clone())),
        _ => None,
    }
}

fn has_only_fields(partition: &Value, fields: &[&str]) -> bool {
    partition.as_object().is_some_and(|all| {
        all.len() == fields.len() && fields.iter().all(|field| all.contains_key(*field))
    })
}

/// Extracts the original offset from an earlier restore's placeholder.
fn parse_placeholder(value: &[u8]) -> Option<String> {
    serde_json::from_slice::<String>(value)
        .ok()?
        .strip_prefix(PLACEHOLDER_PREFIX)
        .map(str::to_owned)
}

/// The connectors' output topics, and how complete their restored data is.
#[derive(Default)]
struct OutputTopics {
    /// For each topic and partition, the time up to which its restored data is complete.
    complete_until_ms: BTreeMap<String, Vec<i64>>,
    /// Each connector's active topics (from the status topic), and until when the list is complete.
    tracked: BTreeMap<String, (BTreeSet<String>, i64)>,
    /// Whether the restore omits a topic whose name is unknown.
    lacks_a_name: bool,
}

impl OutputTopics {
    /// Reads each connector's active topics from the partitions of a Connect status topic.
    async fn read_status(&mut self, store: &Store, topic: &[RestoredPartition]) -> Result<()> {
        let until_ms = topic
            .iter()
            .map(|partition| partition.complete_until_ms)
            .min()
            .unwrap_or(0);

        for index in topic
            .iter()
            .filter_map(|partition| partition.index.as_ref())
        {
            index
                .for_each_record(store, &mut |record| {
                    let key = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
                    let topic_and_connector = key
                        .strip_prefix("status-topic-")
                        .and_then(|names| names.split_once(":connector-"));
                    if let Some(connector) = topic_and_connector
                        .map(|(_, connector)| connector)
                        .or(key.strip_prefix("status-connector-"))
                    {
                        let (topics, known_ms) = self
                            .tracked
                            .entry(connector.to_owned())
                            .or_insert((BTreeSet::new(), until_ms));
                        topics.extend(topic_and_connector.map(|(topic, _)| topic.to_owned()));
                        *known_ms = until_ms.min(*known_ms);
                    }

                    Ok(())
                })
                .await?;
        }

        Ok(())
    }

    /// Returns a source partition's possible output topics, each with the time up to which it is
    /// complete. Returns all topics if the connector's active topics are not tracked.
    fn possible_outputs(&self, connector: &str, partition: &Value) -> Vec<(&str, i64)> {
        let (mut topics, listed_ms): (Vec<&String>, i64) = match self.tracked.get(connector) {
            Some((topics, listed_ms)) if !topics.is_empty() => {
                (topics.iter().collect(), *listed_ms)
            }
            _ => (self.complete_until_ms.keys().collect(), i64::MAX),
        };

        // MirrorMaker preserves partition numbers, and at most adds a prefix to topic names.
        let mut mirrored_partition = None;
        if has_only_fields(partition, &["cluster", "topic", "partition"])
            && let Some(source) = partition["topic"].as_str()
            && topics.iter().any(|topic| topic.ends_with(source))
        {
            topics.retain(|topic| topic.ends_with(source));
            mirrored_partition = partition["partition"]
                .as_u64()
                .and_then(|index| usize::try_from(index).ok());
        }

        let until_ms = |topic: &String| match self.complete_until_ms.get(topic) {
            Some(all) => mirrored_partition
                .and_then(|index| all.get(index))
                .or_else(|| all.iter().min())
                .copied()
                .unwrap_or(0),
            None if self.lacks_a_name => 0,
            // The topic was deleted, or is in another cluster.
            None => i64::MAX,
        };

        topics
            .into_iter()
            .map(|topic| (topic.as_str(), until_ms(topic).min(listed_ms)))
            .collect()
    }
}

fn is_covered(timestamp: i64, until_ms: i64) -> bool {
    until_ms == i64::MAX || (0..=until_ms.saturating_sub(MAX_CLOCK_SKEW_MS)).contains(&timestamp)
}

/// The records of one key in one partition.
struct KeyVersions {
    connector: String,
    partition: Value,
    until_ms: i64,
    last_ms: i64,
    last: Option<Bytes>,
    /// The latest source offset whose records were all restored, unless it was later reset.
    covered: Option<(i64, Bytes)>,
}

/// For each key, its versions in every partition that contains it.
type VersionsByKey = BTreeMap<Bytes, Vec<(usize, KeyVersions)>>;

/// Reads a Connect offsets topic by key. Returns `None` if it is some other topic.
async fn read_offsets(
    store: &Store,
    topic: &[RestoredPartition],
    outputs: &OutputTopics,
) -> Result<Option<VersionsByKey>> {
    let mut keys = VersionsByKey::new();
    let mut has_other_keys = false;
    for (at, restored) in topic.iter().enumerate() {
        restored
            .for_each_record(store, &mut |record, outcome| {
                if outcome == TxnOutcome::Aborted {
                    return Ok(());
                }

                let key = record.key.unwrap_or_default();
                let is_first_in_partition = keys
                    .get(&key)
                    .and_then(|places| places.last())
                    .is_none_or(|(place, _)| *place != at);
                if is_first_in_partition {
                    let Some((connector, partition)) = parse_key(&key) else {
                        has_other_keys = true;
                        return Ok(());
                    };

                    let until_ms = outputs
                        .possible_outputs(&connector, &partition)
                        .iter()
                        .map(|(_, until_ms)| *until_ms)
                        .min()
                        .unwrap_or(i64::MAX);

                    let versions = KeyVersions {
                        connector,
                        partition,
                        until_ms,
                        last_ms: 0,
                        last: None,
                        covered: None,
                    };
                    keys.entry(key.clone()).or_default().push((at, versions));
                }

                let Some((_, versions)) = keys.get_mut(&key).and_then(|places| places.last_mut())
                else {
                    return Ok(());
                };

                if record.value.is_none() || is_covered(record.timestamp, versions.until_ms) {
                    versions.covered = record.value.clone().map(|value| (record.timestamp, value));
                }

                versions.last_ms = record.timestamp;
                versions.last = record.value;
                Ok(())
            })
            .await?;
    }

    let has_status = keys
        .values()
        .flatten()
        .any(|(_, versions)| outputs.tracked.contains_key(&versions.connector));
    Ok((has_status || (has_offsets_topic_name(topic) && !has_other_keys)).then_some(keys))
}

fn has_offsets_topic_name(topic: &[RestoredPartition]) -> bool {
    topic[0].topic.to_ascii_lowercase().contains("offset")
}

/// Adds correction records to a Connect offsets topic, and returns the affected connectors.
async fn add_offset_corrections(
    store: &Store,
    topic: &mut [RestoredPartition],
    outputs: &OutputTopics,
) -> Result<Vec<AffectedConnector>> {
    let Some(keys) = read_offsets(store, topic, outputs).await? else {
        return Ok(Vec::new());
    };

    topic
        .iter_mut()
        .for_each(|partition| partition.has_source_offsets = true);

    let mut connectors: BTreeMap<&String, (BTreeSet<&str>, Vec<SourceOffset>)> = BTreeMap::new();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    for (key, places) in &keys {
        // Use the newest version, because adding partitions moves a key to another partition.
        let Some((_, versions)) = places.iter().max_by_key(|(_, versions)| versions.last_ms) else {
            continue;
        };

        let KeyVersions {
            connector,
            partition,
            last: Some(last),
            ..
        } = versions
        else {
            continue;
        };

        // MirrorMaker's heartbeats and checkpoints never read their offsets.
        if has_only_fields(partition, &["sourceClusterAlias", "targetClusterAlias"])
            || has_only_fields(partition, &["group", "topic", "partition"])
        {
            continue;
        }

        // A correction keeps the original offset's timestamp, so a second restore selects it again.
        let (last, restored, correction) = match (parse_placeholder(last), &versions.covered) {
            (Some(held), _) => (held, None, None),
            (None, Some((_, covered))) if covered == last => continue,
            (None, Some((time_ms, covered))) => (
                text(last),
                parse_placeholder(covered).is_none().then(|| text(covered)),
                Some(((*time_ms).max(0), covered.clone())),
            ),
            (None, None) => (
                text(last),
                None,
                Some((
                    0,
                    Bytes::from(
                        Value::from(format!("{PLACEHOLDER_PREFIX}{}", text(last))).to_string(),
                    ),
                )),
            ),
        };

        for (at, _) in places {
            topic[*at].corrections.extend(
                correction
                    .clone()
                    .map(|(time_ms, value)| (time_ms, (key.clone(), value))),
            );
        }

        let (topics, offsets) = connectors.entry(connector).or_default();
        let behind = outputs
            .possible_outputs(connector, partition)
            .into_iter()
            .filter(|(_, until_ms)| !is_covered(versions.last_ms, *until_ms));
        topics.extend(behind.map(|(topic, _)| topic));
        offsets.push(SourceOffset {
            partition: partition.to_string(),
            last,
            restored,
        });
    }

    let described = connectors
        .into_iter()
        .map(|(name, (topics, offsets))| AffectedConnector {
            name: name.clone(),
            offsets_topic: topic[0].topic.clone(),
            topics: topics.into_iter().map(str::to_owned).collect(),
            offsets,
        });
    Ok(described.collect())
}

/// Returns a sample record key, used to identify Connect's internal topics.
async fn sample_key(store: &Store, topic: &[RestoredPartition]) -> Result<Bytes> {
    for index in topic
        .iter()
        .filter_map(|partition| partition.index.as_ref())
    {
        if let Some(key) = index.sample_key(store).await? {
            return Ok(key);
        }
    }
    Ok(Bytes::new())
}

/// Rewinds the source connector offsets in `partitions`, which must be sorted by topic.
pub(super) async fn rewind_source_offsets(
    store: &Store,
    partitions: &mut [RestoredPartition],
    unknown: &[UnknownTopic],
) -> Result<Vec<AffectedConnector>> {
    let mut topics: Vec<&mut [RestoredPartition]> = partitions
        .chunk_by_mut(|a, b| a.topic_id == b.topic_id)
        .collect();
    let keys = run_concurrently(
        16,
        topics
            .iter()
            .map(|topic| sample_key(store, topic).boxed())
            .collect(),
    )
    .await?;

    let mut outputs = OutputTopics {
        lacks_a_name: unknown.iter().any(|topic| topic.name.is_none()),
        ..OutputTopics::default()
    };
    let mut offsets_topics = Vec::new();

    for (topic, key) in topics.iter_mut().zip(&keys) {
        outputs.complete_until_ms.insert(
            topic[0].topic.clone(),
            topic
                .iter()
                .map(|partition| partition.complete_until_ms)
                .collect(),
        );
        // These keys identify a topic with Connect's status records.
        if ["status-", "ledger-[", "snapshot-["]
            .iter()
            .any(|start| key.starts_with(start.as_bytes()))
        {
            outputs.read_status(store, topic).await?;
        } else if parse_key(key).is_some() {
            offsets_topics.push(topic);
        }
    }

    outputs.complete_until_ms.extend(
        unknown
            .iter()
            .filter_map(|topic| Some((topic.name.clone()?, vec![0]))),
    );

    let mut connectors = Vec::new();

    // Without Connect status records, an offsets topic is recognized only by its name.
    for topic in offsets_topics
        .into_iter()
        .filter(|topic| !outputs.tracked.is_empty() || has_offsets_topic_name(topic))
    {
        connectors.extend(add_offset_corrections(store, topic, &outputs).await?);
    }

    Ok(connectors)
}
