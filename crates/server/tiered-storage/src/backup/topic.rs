//! Restores a deleted topic into a running cluster.
//!
//! First each future leader builds its logs ([`PrepareLogsRequest`]). Then the controller creates
//! the topic under its old id, with only those replicas in sync ([`CommitRestoreRequest`]). So
//! clients never see it empty, and a restore that is interrupted has changed nothing for them.

use std::collections::BTreeMap;

use ottla_wire::common::topic_name::{self, CONSUMER_OFFSETS};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::codec::{TaggedField, TaggedFields};

use super::cluster::{Backup, Configs, DeletedTopic, metadata_folder};
use super::completeness::Completeness;
use super::ends::TxnCutoff;
use super::format::{self, BackupCodec, stored};
use super::partial_txns::{self, PartialTxn};
use super::partition::{self, PartitionSpec, RestoredPartition};
use super::store::{Result, Store, backup_error, retry_if_replaced};
use super::{groups, plan, retention, unknown};
use crate::marker;

/// The tagged field of AlterReplicaLogDirs that carries [`PrepareLogsRequest`] and
/// [`PrepareLogsResponse`].
const RESTORE_TAG: u32 = 10_010;

/// Group offsets deleted this shortly before the backup saw a topic's deletion count as part of it.
const OFFSET_DELETION_WINDOW_MS: i64 = 5 * 60_000;

/// The restore plan for a deleted topic, built from the bucket.
pub struct TopicPlan {
    pub partitions: Vec<RestoredPartition>,
    pub torn: Vec<PartialTxn>,
    /// The committed offsets, by group and partition.
    pub offsets: BTreeMap<String, BTreeMap<TopicPartition, GroupOffset>>,
    pub warnings: Vec<String>,
}

pub struct GroupOffset {
    pub offset: i64,
    pub metadata: String,
    pub has_moved: bool,
}

/// Returns a deleted topic's partition count, including any added after the metadata backup.
pub async fn partition_count(store: &Store, backup: &Backup, topic: &DeletedTopic) -> Result<i32> {
    let traces = unknown::find_unknown_topics(store, backup, &|id, partition, _| {
        id != topic.id || partition < topic.partitions
    })
    .await?;
    Ok(traces
        .get(&topic.id)
        .map_or(topic.partitions, |trace| trace.partitions))
}

/// Determines the start and end offsets of these partitions of a deleted topic.
pub async fn plan_deleted_partitions(
    store: &Store,
    backup: &Backup,
    topic: &DeletedTopic,
    indexes: &[i32],
) -> Result<Vec<RestoredPartition>> {
    topic_name::validate(&topic.name).map_err(backup_error)?;
    plan::plan_partitions(
        store,
        backup,
        indexes
            .iter()
            .map(|&index| deleted_partition(topic, index))
            .collect(),
    )
    .await
}

fn deleted_partition(topic: &DeletedTopic, index: i32) -> PartitionSpec {
    let name = TopicPartition::new(topic.name.clone(), index);
    let is_tiered = partition::is_tiered(&topic.name, &topic.configs);
    PartitionSpec {
        name,
        topic_id: topic.id,
        leader_epoch: topic.leader_epoch,
        is_tiered,
        is_final: false,
    }
}

/// Returns the compacted partitions that the bucket's owner has backed up, of the topics whose name
/// and id are wanted. Of several topics with one name, that is the newest.
pub async fn find_compacted(
    store: &Store,
    is_wanted: &dyn Fn(&str, Uuid) -> bool,
) -> Result<Vec<RestoredPartition>> {
    let Some(owner) = marker::owner(&store.storage).await? else {
        return Ok(Vec::new());
    };
    if store.list(&metadata_folder(&owner)).await?.is_empty() {
        return Ok(Vec::new());
    }
    let backup = Backup::load(store, &owner).await?;
    let mut wanted = plan::partitions_in(&backup.metadata.image()?, false, |_| true);
    wanted.retain(|partition| is_wanted(&partition.name.topic, partition.topic_id));
    for topic in backup.metadata.deleted.iter().rev() {
        if is_wanted(&topic.name, topic.id)
            && wanted
                .iter()
                .all(|partition| partition.name.topic != topic.name)
        {
            wanted.extend((0..topic.partitions).map(|index| deleted_partition(topic, index)));
        }
    }
    wanted.retain(|partition| !partition.is_tiered);
    let mut found = plan::plan_partitions(store, &backup, wanted).await?;
    found.retain(|partition| partition.index.is_some() || partition.has_missing_objects);
    Ok(found)
}

/// Returns the configs that keep retention from deleting a restored topic's records, if it was
/// deleted long enough ago, and a warning about them.
pub fn suspend_retention(
    backup: &Backup,
    topic: &DeletedTopic,
    now_ms: i64,
) -> Result<Option<(Configs, String)>> {
    let image = backup.metadata.image()?;
    let age_ms = now_ms.saturating_sub(topic.deleted_ms);
    let changes = retention::suspend_retention(backup, &image, &topic.name, &topic.configs, age_ms);
    Ok(changes)
}

impl TopicPlan {
    pub async fn build(store: &Store, backup: &Backup, topic: &DeletedTopic) -> Result<TopicPlan> {
        retry_if_replaced(|| TopicPlan::read(store, backup, topic)).await
    }

    /// Plans a deleted topic's partitions, and finds the offsets that groups had committed for them
    /// when it was deleted.
    async fn read(store: &Store, backup: &Backup, topic: &DeletedTopic) -> Result<TopicPlan> {
        let indexes = Vec::from_iter(0..partition_count(store, backup, topic).await?);
        let partitions = plan_deleted_partitions(store, backup, topic, &indexes).await?;
        let image = backup.metadata.image()?;
        let internal = plan::partitions_in(&image, false, |name| {
            [CONSUMER_OFFSETS, topic_name::TRANSACTION_STATE].contains(&name)
        });
        let mut states = plan::plan_partitions(store, backup, internal).await?;
        let of_groups: Vec<_> = states
            .extract_if(.., |partition| partition.topic == CONSUMER_OFFSETS)
            .collect();
        let mut plan = TopicPlan {
            partitions,
            torn: Vec::new(),
            offsets: BTreeMap::new(),
            warnings: Vec::new(),
        };

        // The transactions stay committed in all other topics, so abort none without need.
        if plan.partitions.iter().any(|partition| {
            let mut producers = partition.producers.iter();
            partition.lost_offsets > 0 || producers.any(|producer| producer.open_since.is_some())
        }) {
            let all = plan.partitions.iter().chain(&states).collect();
            let completeness =
                Completeness::read(store, backup, &image, all, topic.deleted_ms).await?;
            plan.torn = partial_txns::abort_partial_txns(
                store,
                plan.partitions.iter_mut().collect(),
                &states,
                &completeness,
            )
            .await?;
            plan.warnings
                .extend(completeness.warning.filter(|_| !states.is_empty()));
        }

        let limits = groups::ReadLimits {
            until_ms: topic.deleted_ms,
            tombstones_until_ms: topic.deleted_ms.saturating_sub(OFFSET_DELETION_WINDOW_MS),
            outputs: Vec::new(),
        };
        let entries = groups::read_entries(store, &of_groups, &limits).await?;
        for entry in entries.iter().flatten() {
            if let Some((key, value)) = entry.offset_commit()?
                && key.topic == topic.name
                && (value.topic_id.is_zero() || value.topic_id == topic.id)
                && let Some(partition) = usize::try_from(key.partition)
                    .ok()
                    .and_then(|index| plan.partitions.get(index))
            {
                let offset = partition.translate_offset(value.offset);
                let fitted = GroupOffset {
                    offset,
                    metadata: value.metadata,
                    has_moved: offset != value.offset,
                };
                plan.offsets
                    .entry(key.group)
                    .or_default()
                    .insert(partition.name(), fitted);
            }
        }

        Ok(plan)
    }
}

/// Asks a broker to build logs of a deleted topic. The tool repeats it until they are ready.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrepareLogsRequest {
    pub topic_id: Uuid,
    pub leader_epoch: i32,
    /// The partitions, each with the end offset that was shown to the user.
    pub partitions: Vec<(i32, i64)>,
    /// The transactions to abort, in the order of `partitions`.
    pub cutoffs: Vec<Vec<TxnCutoff>>,
}
stored!(PrepareLogsRequest: topic_id, leader_epoch, partitions; 0 => cutoffs);

/// The response to [`PrepareLogsRequest`]. It is empty while the logs are being built.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrepareLogsResponse {
    /// The broker's epoch, once its logs are ready.
    pub ready_in_epoch: Option<i64>,
    pub failure: Option<String>,
    /// Whether the finished logs have the requested aborts, which earlier releases ignore.
    pub has_aborted: bool,
}
stored!(PrepareLogsResponse: ready_in_epoch, failure; 0 => has_aborted);

fn to_fields(value: &impl BackupCodec) -> TaggedFields {
    let mut fields = TaggedFields::default();
    fields.push(TaggedField {
        tag: RESTORE_TAG,
        data: format::encode(value).unwrap_or_default(),
    });
    fields
}

fn from_fields<T: BackupCodec>(fields: &TaggedFields) -> Option<T> {
    format::decode(
        fields
            .as_slice()
            .iter()
            .find(|field| field.tag == RESTORE_TAG)?
            .data
            .clone(),
    )
    .ok()
}

impl PrepareLogsRequest {
    pub fn to_fields(&self) -> TaggedFields {
        to_fields(self)
    }

    pub fn from_fields(fields: &TaggedFields) -> Option<PrepareLogsRequest> {
        from_fields(fields)
    }
}

impl PrepareLogsResponse {
    pub fn to_fields(&self) -> TaggedFields {
        to_fields(self)
    }

    pub fn from_fields(fields: &TaggedFields) -> Option<PrepareLogsResponse> {
        from_fields(fields)
    }
}

/// Asks the controller to recreate a topic after its leaders have restored the logs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitRestoreRequest {
    pub topic_id: Uuid,
    pub leader_epoch: i32,
    /// The broker epochs in which the logs were built. A restart marks such logs as stray.
    pub broker_epochs: BTreeMap<i32, i64>,
}

impl CommitRestoreRequest {
    /// The CreateTopics config that carries this request. A controller without restore support
    /// rejects the config, whereas it would ignore a tagged field and create an empty topic.
    pub const CONFIG: &'static str = "ottla.restore";

    pub fn to_text(&self) -> String {
        let brokers = self
            .broker_epochs
            .iter()
            .map(|(id, epoch)| format!("{id}:{epoch}"));
        [self.topic_id.to_string(), self.leader_epoch.to_string()]
            .into_iter()
            .chain(brokers)
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// Parses `TOPIC_ID LEADER_EPOCH BROKER_ID:BROKER_EPOCH ...`.
    pub fn parse(text: &str) -> Option<CommitRestoreRequest> {
        let mut words = text.split(' ');
        let topic_id = words.next()?.parse().ok()?;
        let leader_epoch = words.next()?.parse().ok()?;
        let brokers = words.map(|word| {
            word.split_once(':')
                .and_then(|(id, epoch)| Some((id.parse().ok()?, epoch.parse().ok()?)))
        });
        partition::VALID_LEADER_EPOCHS
            .contains(&leader_epoch)
            .then_some(CommitRestoreRequest {
                topic_id,
                leader_epoch,
                broker_epochs: brokers.collect::<Option<_>>()?,
            })
    }
}
