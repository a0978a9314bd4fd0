//! Finds topics and partitions that are in the bucket but not in the metadata backup.
//!
//! Extra partitions of a known topic are always restored. An unknown topic is restored only on
//! request, because its configs and ACLs are unknown and it may have been deleted long ago.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::{ConfigResourceType, MetadataImage, NO_LEADER};
use ottla_log::metadata::record::MetadataRecord;
use ottla_wire::common::topic_name;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::messages::{
    ConfigRecord, PartitionRecord, RemoveTopicRecord, TopicRecord,
};

use super::cluster::{
    self, Backup, brokers_of, is_tiering_metadata_topic, target_replicas, topic_configs,
};
use super::format::stored;
use super::store::{Result, Store, backup_error};
use super::{logs, partition};

/// A folder with a higher partition number cannot have been written by a broker.
const MAX_PARTITIONS: i32 = 1_000_000;
/// The replication factor of an added topic, capped at the number of brokers.
const REPLICATION_FACTOR: usize = 3;
/// The configs of an added tiered topic. Nothing expires until the user changes them.
const TIERED_TOPIC_CONFIGS: [(&str, &str); 4] = [
    ("remote.storage.enable", "true"),
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
];
const COMPACTED_TOPIC_CONFIGS: [(&str, &str); 2] = [
    ("remote.storage.enable", "false"),
    ("cleanup.policy", "compact"),
];

/// A topic in the bucket that is missing from the metadata, or has unexpected segments.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UnknownTopic {
    pub id: Uuid,
    /// The name is known only from the object keys of segments.
    pub name: Option<String>,
    /// A lower bound of the partition count.
    pub partitions: i32,
    has_segments: bool,
    has_backup: bool,
}
stored!(UnknownTopic: id, name, partitions, has_segments, has_backup);

impl UnknownTopic {
    /// Returns `tiered`, `backup` or `none`.
    pub fn source(&self) -> &'static str {
        match (self.has_segments, self.has_backup) {
            (true, _) => "tiered",
            (false, true) => "backup",
            (false, false) => "none",
        }
    }
}

/// An unknown topic that the user asked to restore.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AddedTopic {
    pub id: Uuid,
    pub name: Option<String>,
}
stored!(AddedTopic: id, name);

/// Returns the topic's entry in `traces`, with its partition count raised to include `partition`.
fn record_unknown_partition(
    traces: &mut BTreeMap<Uuid, UnknownTopic>,
    id: Uuid,
    partition: i32,
) -> Result<&mut UnknownTopic> {
    if !(0..MAX_PARTITIONS).contains(&partition) {
        return Err(backup_error(format!(
            "the bucket has an invalid partition number {partition} for topic id {id}; remove its \
             folder"
        )));
    }
    let trace = traces.entry(id).or_insert_with(|| UnknownTopic {
        id,
        ..UnknownTopic::default()
    });
    trace.partitions = trace.partitions.max(partition + 1);
    Ok(trace)
}

/// Finds the partitions in the bucket for which `is_known` returns false. The predicate's last
/// argument is true if the partition was found through a tiered segment.
pub(super) async fn find_unknown_topics(
    store: &Store,
    backup: &Backup,
    is_known: &(dyn Fn(Uuid, i32, bool) -> bool + Sync),
) -> Result<BTreeMap<Uuid, UnknownTopic>> {
    let mut traces = BTreeMap::new();
    for (name, id, partition) in store.storage.list_folders().await? {
        if !is_known(id, partition, true)
            && store
                .storage
                .list_partition(&name, id, partition)
                .await?
                .iter()
                .any(|segment| segment.is_whole)
        {
            let trace = record_unknown_partition(&mut traces, id, partition)?;
            trace.name = Some(name);
            trace.has_segments = true;
        }
    }

    for (id, partition) in logs::backed_up_partitions(store).await? {
        if !is_known(id, partition, false) {
            record_unknown_partition(&mut traces, id, partition)?.has_backup = true;
        }
    }

    for &(id, partition) in backup.positions.keys() {
        if !is_known(id, partition, false) {
            record_unknown_partition(&mut traces, id, partition)?;
        }
    }

    Ok(traces)
}

/// Returns the ids of other clusters' coordinator topics, left in the bucket by earlier restores.
async fn other_clusters_internal_topics(store: &Store, cluster_id: &str) -> Result<BTreeSet<Uuid>> {
    let mut ids = BTreeSet::new();
    for other in cluster::cluster_ids(store)
        .await?
        .iter()
        .filter(|other| *other != cluster_id)
    {
        // The backup's key may be retired. Its topics are then just reported as unknown.
        if let Ok(image) = Backup::load(store, other)
            .await
            .and_then(|backup| backup.metadata.image())
        {
            ids.extend(
                image
                    .topics
                    .iter()
                    .filter(|topic| topic_name::is_internal(&topic.name))
                    .map(|topic| topic.id),
            );
        }
    }

    Ok(ids)
}

/// Adds the missing partitions and the `added` topics to `image`, with a warning for each. Returns
/// the new image and the remaining unknown topics.
pub(super) async fn complete_image(
    store: &Store,
    backup: &mut Backup,
    image: MetadataImage,
    added: &[AddedTopic],
) -> Result<(MetadataImage, Vec<UnknownTopic>)> {
    let mut skipped = other_clusters_internal_topics(store, &backup.cluster_id).await?;
    skipped.extend(backup.metadata.deleted.iter().map(|topic| topic.id));
    let is_tiered = |name: &str| partition::is_tiered(name, &topic_configs(&image, name));
    let is_known = |id: Uuid, partition: i32, is_segment: bool| match image.topics.topic_by_id(id) {
        Some(topic) => {
            topic.partition(partition).is_some() && (!is_segment || is_tiered(&topic.name))
        }
        None => skipped.contains(&id),
    };
    let traces = find_unknown_topics(store, backup, &is_known).await?;

    // Ignore offsets from long-removed brokers, which may list topics that were deleted since.
    let recent = backup
        .positions
        .values()
        .filter(|(time_ms, _)| *time_ms >= backup.metadata.time_ms);
    let recent: BTreeSet<Uuid> = recent.map(|(_, position)| position.topic_id).collect();
    let mut records = Vec::new();
    let mut unknown = Vec::new();

    for trace in traces.into_values() {
        let Some(topic) = image.topics.topic_by_id(trace.id) else {
            if trace.source() != "none" || recent.contains(&trace.id) {
                unknown.push(trace);
            }
            continue;
        };

        let count = topic.partition_count() as i32;
        let replicas = topic
            .partitions
            .values()
            .map(|partition| target_replicas(partition))
            .cycle();
        records.extend(
            (count..trace.partitions)
                .zip(replicas)
                .map(|(index, replicas)| partition_record(topic.id, index, replicas)),
        );

        if trace.partitions > count {
            backup.warnings.push(format!(
                "{} has got more than its {count} partitions after the last backup of the \
                 metadata; it comes back with the {} that the bucket shows, so add any that are \
                 missing before clients write",
                topic.name, trace.partitions
            ));
        }

        if trace.has_segments && !is_tiered(&topic.name) {
            unknown.push(UnknownTopic {
                partitions: trace.partitions.max(count),
                ..trace
            });
        }
    }

    let brokers = Vec::from_iter(brokers_of(&image));
    let mut delta = MetadataDelta::new(Arc::new(image));
    replay(&mut delta, &records)?;

    for wanted in added {
        match unknown.iter().position(|topic| topic.id == wanted.id) {
            Some(at) => {
                let records = records_to_add_topic(
                    delta.next(),
                    &unknown.remove(at),
                    wanted,
                    &brokers,
                    &mut backup.warnings,
                )?;
                replay(&mut delta, &records)?;
            }
            // A running cluster has since added the topic to its metadata backup.
            None if delta.next().topics.topic_by_id(wanted.id).is_some() => {}
            None => {
                return Err(backup_error(format!(
                    "the bucket has no unknown topic with the id {}; a dry run lists them",
                    wanted.id
                )));
            }
        }
    }

    Ok((delta.next().clone(), unknown))
}

fn replay(delta: &mut MetadataDelta, records: &[MetadataRecord]) -> Result<()> {
    records
        .iter()
        .try_for_each(|record| delta.replay(record).map_err(backup_error))
}

/// Builds a partition record with only its replicas. The restore plan sets the other fields.
fn partition_record(topic_id: Uuid, partition_id: i32, replicas: Vec<i32>) -> MetadataRecord {
    let record = PartitionRecord {
        topic_id,
        partition_id,
        replicas,
        leader: NO_LEADER,
        leader_epoch: 0,
        partition_epoch: 0,
        ..Default::default()
    };
    record.into()
}

/// Returns the metadata records that add an unknown topic to `image`, in place of any other topic
/// with its name.
fn records_to_add_topic(
    image: &MetadataImage,
    topic: &UnknownTopic,
    wanted: &AddedTopic,
    brokers: &[i32],
    warnings: &mut Vec<String>,
) -> Result<Vec<MetadataRecord>> {
    let id = topic.id;
    let name = match (&topic.name, &wanted.name) {
        _ if topic.source() == "none" => {
            return Err(backup_error(format!(
                "the bucket has no records of the topic with the id {id}"
            )));
        }
        (Some(name), Some(other)) if name != other => {
            return Err(backup_error(format!(
                "topic id {id} must keep its name {name}, because its segments are stored under \
                 that name"
            )));
        }
        (Some(name), _) | (None, Some(name)) => name,
        (None, None) => {
            return Err(backup_error(format!(
                "the bucket lacks the name of the topic {id}; give it as --add-topic {id}=NAME"
            )));
        }
    };
    topic_name::validate(name).map_err(backup_error)?;

    if topic_name::is_internal(name) || is_tiering_metadata_topic(name) {
        return Err(backup_error(format!(
            "{name} is the name of an internal topic; choose another"
        )));
    }

    let mut records = Vec::new();
    if image.topics.topic_by_id(id).is_none() {
        if let Some(other) = image.topics.topic(name) {
            warnings.push(format!(
                "the topic {name} with the id {} gives way to the added one, and stays in the \
                 bucket",
                other.id
            ));
            records.push(
                RemoveTopicRecord {
                    topic_id: other.id,
                    ..Default::default()
                }
                .into(),
            );
        }

        records.push(
            TopicRecord {
                name: name.clone(),
                topic_id: id,
                ..Default::default()
            }
            .into(),
        );

        for index in 0..topic.partitions {
            let replicas = brokers
                .iter()
                .cycle()
                .skip(index as usize % brokers.len().max(1))
                .take(brokers.len().min(REPLICATION_FACTOR));
            records.push(partition_record(id, index, replicas.copied().collect()));
        }
    }

    let configs: &[(&str, &str)] = if topic.has_segments {
        &TIERED_TOPIC_CONFIGS
    } else {
        &COMPACTED_TOPIC_CONFIGS
    };

    for (config, value) in configs {
        let resource_type = ConfigResourceType::Topic.code();
        let resource_name = name.clone();
        let record = ConfigRecord {
            resource_type,
            resource_name,
            name: (*config).to_owned(),
            value: Some((*value).to_owned()),
            ..Default::default()
        };
        records.push(record.into());
    }

    let set: Vec<String> = configs
        .iter()
        .map(|(config, value)| format!("{config}={value}"))
        .collect();
    warnings.push(format!(
        "{name} is added with {}; check its configs, ACLs and number of partitions before clients \
         use it",
        set.join(", ")
    ));
    Ok(records)
}
