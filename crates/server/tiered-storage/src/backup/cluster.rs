//! The backup of a cluster's metadata, and its brokers' checkpoints.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::{ConfigResource, MetadataImage, PartitionRegistration};
use ottla_log::metadata::record::{MetadataRecord, VersionedRecord};
use ottla_log::metadata::snapshot;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::messages::ConfigRecord;
use ottla_wire::protocol::user_store::{is_marker, marker_name};

use super::format::stored;
use super::logs::{self, LogTail, TailsByIndex};
use super::store::{
    BackupError, Result, Store, backup_error, last_version_number, next_version_number,
    retry_if_replaced,
};
use super::superseded::expired_versions;
use crate::RemoteError;
use crate::records::{METADATA_TOPIC, OWNER_TOPIC};

/// Broker config (name, value) pairs. An absent config has an unknown value.
pub type Configs = Vec<(String, String)>;

/// Precedes the name of a secret topic in [`MetadataBackup::withheld`].
pub const WITHHELD_RECORDS: &str = "the records of ";
/// The placeholder broker id for the replica offsets that a restore writes.
pub(super) const NO_BROKER: i32 = -1;
/// How many earlier checkpoints are searched for tails, in case the bucket lacks the newest
/// indexes.
const EARLIER_CHECKPOINTS: usize = 4;

/// Returns whether a topic is tiering metadata, which a restored cluster recreates.
pub fn is_tiering_metadata_topic(topic: &str) -> bool {
    [METADATA_TOPIC, OWNER_TOPIC].contains(&topic)
}

#[derive(Clone, Default, PartialEq)]
pub struct MetadataBackup {
    pub time_ms: i64,
    /// The serialized metadata records, as in a snapshot.
    pub(super) records: Vec<Bytes>,
    /// The names of the secrets that were omitted because there is no encryption key.
    pub withheld: Vec<String>,
    pub deleted: Vec<DeletedTopic>,
}
stored!(MetadataBackup: time_ms, records, withheld, deleted);

#[derive(Clone, Debug, Default, PartialEq)]
pub struct DeletedTopic {
    pub name: String,
    pub id: Uuid,
    pub deleted_ms: i64,
    /// The end of the grace period, after which the deleted topic's objects are removed.
    pub kept_until_ms: i64,
    pub configs: Vec<(String, String)>,
    pub partitions: i32,
    pub replication_factor: i16,
    /// The highest leader epoch among the topic's partitions.
    pub leader_epoch: i32,
    /// When a restore of the cluster began the grace period again, or 0.
    pub(super) restored_ms: i64,
}
stored!(
    DeletedTopic: name, id, deleted_ms, kept_until_ms, configs, partitions, replication_factor,
    leader_epoch; 0 => restored_ms
);

impl DeletedTopic {
    pub(super) fn grace_start_ms(&self) -> i64 {
        self.deleted_ms.max(self.restored_ms)
    }

    pub(super) fn grace_ms(&self) -> i64 {
        self.kept_until_ms.saturating_sub(self.grace_start_ms())
    }
}

/// Returns whether a credential is a generated password that nobody has changed.
fn is_imported(image: &MetadataImage, mechanism: i8, salt: &[u8]) -> bool {
    let marker = (mechanism, marker_name(salt));
    image.scram.credentials.contains_key(&marker)
}

impl MetadataBackup {
    /// Returns whether a backup of `image` leaves out a password that a restore cannot import.
    pub fn withholds_users(store: &Store, image: &MetadataImage) -> bool {
        let mut credentials = image.scram.credentials.iter();
        !store.is_encrypted()
            && credentials.any(|((mechanism, name), credential)| {
                !is_marker(name) && !is_imported(image, *mechanism, &credential.salt)
            })
    }

    /// Builds a backup of `image`, without secrets unless `store` is encrypted.
    pub fn from_image(
        store: &Store,
        image: &MetadataImage,
        is_secret: fn(&ConfigRecord) -> bool,
        time_ms: i64,
    ) -> Result<MetadataBackup> {
        let mut records = Vec::new();
        let mut withheld = BTreeSet::new();
        let markers_in_use: BTreeSet<String> = image
            .scram
            .credentials
            .values()
            .map(|credential| marker_name(&credential.salt))
            .collect();

        for record in snapshot::records(image) {
            // Describes the record if it is a secret that must be left out.
            let secret = match &record.record {
                _ if store.is_encrypted() => None,
                // A restored cluster imports unchanged generated passwords again. The other markers
                // are kept, so that changed passwords stay invalid.
                MetadataRecord::UserScramCredential(user)
                    if markers_in_use.contains(&user.name)
                        || is_imported(image, user.mechanism, &user.salt) =>
                {
                    continue;
                }
                MetadataRecord::UserScramCredential(user) if is_marker(&user.name) => None,
                MetadataRecord::UserScramCredential(user) => {
                    Some(format!("the password of the user {}", user.name))
                }
                MetadataRecord::DelegationToken(token) => {
                    Some(format!("the delegation tokens of {}", token.owner))
                }
                MetadataRecord::Config(config) if is_secret(config) => {
                    Some(format!("the dynamic config {}", config.name))
                }
                _ => None,
            };

            if secret.is_none() {
                records.push(record);
            }
            withheld.extend(secret);
        }

        Ok(MetadataBackup {
            time_ms,
            records: encode_records(&records)?,
            withheld: withheld.into_iter().collect(),
            deleted: Vec::new(),
        })
    }

    /// Replays the backed-up metadata records into an image.
    pub fn image(&self) -> Result<MetadataImage> {
        let unreadable = |reason: String| {
            backup_error(format!(
                "cannot read the metadata in the backup: {reason}; use the ottla that wrote it"
            ))
        };
        let mut delta = MetadataDelta::new(Arc::default());
        for value in &self.records {
            let (record, _) = MetadataRecord::from_value(value.clone())
                .map_err(|error| unreadable(error.to_string()))?;
            delta
                .replay(&record)
                .map_err(|error| unreadable(error.to_string()))?;
        }
        Ok(delta.next().clone())
    }

    /// Returns the topics that are in this backup but not in `image`. Fails if `image` comes from
    /// an empty cluster with the same id, which would make every topic look deleted.
    pub(super) fn find_deleted_topics(
        &self,
        image: &MetadataImage,
        now_ms: i64,
        grace_ms: i64,
    ) -> Result<Vec<DeletedTopic>> {
        let old = self.image()?;
        let mut deleted = self.deleted.clone();

        // A lower next producer id indicates a reset cluster, because the ids only increase.
        if old.producer_ids.next_producer_id > image.producer_ids.next_producer_id {
            return Err(backup_error(
                "this cluster has the id of the one in the bucket, but not its past; stop it, and \
                 restore it with a new id",
            ));
        }

        deleted.retain(|topic| image.topics.topic_by_id(topic.id).is_none());
        deleted.extend(
            old.topics
                .iter()
                .filter(|topic| image.topics.topic_by_id(topic.id).is_none())
                .map(|topic| DeletedTopic {
                    name: topic.name.clone(),
                    id: topic.id,
                    deleted_ms: now_ms,
                    kept_until_ms: now_ms,
                    configs: topic_configs(&old, &topic.name),
                    partitions: topic.partition_count() as i32,
                    replication_factor: topic
                        .partition(0)
                        .map_or(1, |partition| target_replicas(partition).len() as i16),
                    leader_epoch: topic
                        .partitions
                        .values()
                        .map(|partition| partition.leader_epoch)
                        .max()
                        .unwrap_or(0),
                    restored_ms: 0,
                }),
        );

        deleted.iter_mut().for_each(|topic| {
            topic.kept_until_ms = topic.grace_start_ms().saturating_add(grace_ms)
        });
        Ok(deleted)
    }

    /// Saves this backup of `image`, and purges deleted topics after their grace period. Returns
    /// when the next grace period ends, or `None` if the bucket already has newer metadata.
    pub async fn save(
        mut self,
        store: &Store,
        cluster_id: &str,
        image: &MetadataImage,
        grace_ms: i64,
    ) -> Result<Option<i64>> {
        let name = metadata_object_name(cluster_id, image.provenance.offset);
        let now_ms = self.time_ms;
        let (versions, mut times) = store.list_with_times(&metadata_folder(cluster_id)).await?;
        if last_version_number(&versions) > image.provenance.offset {
            return Ok(None);
        }
        let (previous_name, previous) = store
            .newest::<MetadataBackup>(&versions)
            .await?
            .sound
            .unwrap_or_default();
        for topic in previous.find_deleted_topics(image, now_ms, grace_ms)? {
            if topic.kept_until_ms > now_ms {
                self.deleted.push(topic);
            } else {
                logs::delete_topic(store, topic.id).await?;
            }
        }
        // Skip the write if another broker has already saved this change. A restored cluster always
        // saves its first change, a broker registration.
        let is_known = (&previous.records, &previous.withheld, &previous.deleted)
            == (&self.records, &self.withheld, &self.deleted);
        if !is_known && previous_name != name {
            store.put(&name, &self).await?;
            times.insert(name, now_ms);
        }
        store
            .delete(&expired_versions(
                &times,
                &previous_name,
                store.version_retention_ms,
                now_ms,
            ))
            .await?;

        Ok(Some(
            self.deleted
                .iter()
                .map(|topic| topic.kept_until_ms)
                .min()
                .unwrap_or(i64::MAX),
        ))
    }
}

pub(super) fn encode_records(records: &[VersionedRecord]) -> Result<Vec<Bytes>> {
    records
        .iter()
        .map(|record| record.to_value().map_err(backup_error))
        .collect()
}

pub(super) fn config_record(resource: &ConfigResource, name: &str, value: &str) -> VersionedRecord {
    let resource_type = resource.type_.code();
    let resource_name = resource.name.clone();
    let name = name.to_owned();
    let value = Some(value.to_owned());
    VersionedRecord::new(
        ConfigRecord {
            resource_type,
            resource_name,
            name,
            value,
            ..Default::default()
        },
        0,
    )
}

pub(super) fn topic_configs(image: &MetadataImage, topic: &str) -> Vec<(String, String)> {
    image
        .configs
        .resource(&ConfigResource::topic(topic))
        .map(|configs| BTreeMap::clone(configs).into_iter().collect())
        .unwrap_or_default()
}

/// Returns the replicas that a partition has after its reassignment.
pub(super) fn target_replicas(partition: &PartitionRegistration) -> Vec<i32> {
    partition
        .replicas
        .iter()
        .copied()
        .filter(|id| !partition.removing_replicas.contains(id))
        .collect()
}

/// Returns the brokers that were running or had replicas.
pub(super) fn brokers_of(image: &MetadataImage) -> BTreeSet<i32> {
    let replicas = image
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.values())
        .flat_map(|partition| target_replicas(partition));
    replicas
        .chain(
            image
                .cluster
                .brokers
                .values()
                .filter(|broker| !broker.fenced)
                .map(|broker| broker.id),
        )
        .collect()
}

pub(super) fn metadata_folder(cluster_id: &str) -> String {
    format!("clusters/{cluster_id}/metadata/")
}

pub(super) fn metadata_object_name(cluster_id: &str, offset: i64) -> String {
    format!("{}{offset:020}", metadata_folder(cluster_id))
}

pub(super) fn positions_folder(cluster_id: &str, broker_id: i32) -> String {
    format!("clusters/{cluster_id}/positions/{broker_id}/")
}

fn shutdown_marker_name(cluster_id: &str, broker: impl std::fmt::Display) -> String {
    format!("clusters/{cluster_id}/stopped/{broker}")
}

/// Records a clean shutdown: the broker's offsets at `positions_ms` are final, and metadata is
/// saved.
pub async fn write_shutdown_marker(
    store: &Store,
    cluster_id: &str,
    broker_id: i32,
    positions_ms: i64,
) -> Result<()> {
    store
        .put(&shutdown_marker_name(cluster_id, broker_id), &positions_ms)
        .await
}

/// Deletes the clean shutdown marker. The broker's next offsets backup also invalidates it.
pub async fn delete_shutdown_marker(store: &Store, cluster_id: &str, broker_id: i32) -> Result<()> {
    store
        .delete(&[shutdown_marker_name(cluster_id, broker_id)])
        .await
}

/// A replica's start and end offsets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaOffsets {
    pub topic_id: Uuid,
    pub partition: i32,
    pub leader_epoch: i32,
    pub log_start_offset: i64,
    pub high_watermark: i64,
    pub is_compacted: bool,
}
stored!(
    ReplicaOffsets: topic_id, partition, leader_epoch, log_start_offset, high_watermark,
    is_compacted
);

/// The one object that a broker writes in each backup interval in which something has changed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Checkpoint {
    pub(super) time_ms: i64,
    pub(super) present: Vec<ReplicaOffsets>,
    /// Removed replicas with their removal times, needed to restore a deleted topic.
    pub(super) gone: Vec<(i64, ReplicaOffsets)>,
    /// The broker's static retention configs. Empty in backups from earlier releases.
    pub(super) configs: Configs,
    pub(super) tails: Vec<LogTail>,
}
stored!(Checkpoint: time_ms, present, gone; 0 => configs, 1 => tails);

impl Checkpoint {
    pub fn new(
        present: Vec<ReplicaOffsets>,
        tails: Vec<LogTail>,
        configs: Configs,
        time_ms: i64,
    ) -> Checkpoint {
        Checkpoint {
            time_ms,
            present,
            gone: Vec::new(),
            configs,
            tails,
        }
    }

    /// Saves this checkpoint and deletes expired ones. Replicas that were in the previous
    /// checkpoint but are not in this one stay listed as gone for `grace_ms`.
    pub async fn save(
        mut self,
        store: &Store,
        cluster_id: &str,
        broker_id: i32,
        grace_ms: i64,
    ) -> Result<()> {
        let folder = positions_folder(cluster_id, broker_id);
        let (versions, mut times) = store.list_with_times(&folder).await?;
        let (previous_name, previous) = store
            .newest::<Checkpoint>(&versions)
            .await?
            .sound
            .unwrap_or_default();
        let present: BTreeSet<_> = self
            .present
            .iter()
            .map(|position| (position.topic_id, position.partition))
            .collect();
        let now_ms = self.time_ms;
        self.gone.extend(
            previous.gone.into_iter().chain(
                previous
                    .present
                    .into_iter()
                    .map(|position| (now_ms, position)),
            ),
        );
        self.gone.retain(|(since_ms, position)| {
            now_ms.saturating_sub(*since_ms) <= grace_ms
                && !present.contains(&(position.topic_id, position.partition))
        });

        let name = format!("{folder}{:020}", next_version_number(&versions, now_ms));
        store.put(&name, &self).await?;
        times.insert(name, now_ms);
        store
            .delete(&expired_versions(
                &times,
                &previous_name,
                store.version_retention_ms,
                now_ms,
            ))
            .await
    }
}

/// A cluster's metadata and checkpoints.
#[derive(Default)]
pub struct Backup {
    pub cluster_id: String,
    pub metadata: MetadataBackup,
    /// The backup time and replica offsets, by (topic id, partition).
    pub(super) positions: BTreeMap<(Uuid, i32), (i64, ReplicaOffsets)>,
    /// Each broker's static retention configs.
    pub(super) configs: BTreeMap<i32, Configs>,
    pub(super) tails: TailsByIndex,
    /// Whether all brokers shut down cleanly, so that the offsets of existing topics are final.
    pub(super) is_final: bool,
    pub warnings: Vec<String>,
}

impl Backup {
    pub async fn load(store: &Store, cluster_id: &str) -> Result<Backup> {
        retry_if_replaced(|| Backup::read(store, cluster_id)).await
    }

    /// Reads a cluster's newest metadata backup, and merges the checkpoints of its brokers.
    async fn read(store: &Store, cluster_id: &str) -> Result<Backup> {
        let mut warnings = Vec::new();
        let versions = store.list(&metadata_folder(cluster_id)).await?;
        let Some(metadata) = store.newest(&versions).await?.into_result(&mut warnings)? else {
            return Err(backup_error(format!(
                "{} has no backup of the cluster {cluster_id}; {}",
                store.storage.bucket(),
                missing_backup_advice(store).await?
            )));
        };

        let mut backup = Backup {
            cluster_id: cluster_id.to_owned(),
            metadata,
            warnings,
            ..Backup::default()
        };

        let mut by_broker: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for name in store
            .list(&format!("clusters/{cluster_id}/positions/"))
            .await?
        {
            // The object's folder is named after the broker id.
            by_broker
                .entry(name.rsplit('/').nth(1).unwrap_or_default().to_owned())
                .or_default()
                .push(name);
        }

        let mut stopped = BTreeSet::new();
        for (broker, versions) in by_broker {
            let positions: Checkpoint = store
                .newest(&versions)
                .await?
                .into_result(&mut backup.warnings)?
                .unwrap_or_default();

            // A broker stopped cleanly if its shutdown marker has the time of its last checkpoint.
            match store
                .get::<i64>(&shutdown_marker_name(cluster_id, &broker))
                .await
            {
                Ok(time_ms) if time_ms == positions.time_ms => {
                    stopped.extend(broker.parse::<i32>().ok())
                }
                Ok(_)
                | Err(BackupError::Remote(
                    RemoteError::Missing { .. } | RemoteError::Damaged { .. },
                )) => {}
                Err(error) => return Err(error),
            }

            backup.configs.extend(
                broker
                    .parse()
                    .ok()
                    .map(|id| (id, positions.configs.clone())),
            );
            backup.merge(positions);

            for name in versions.iter().rev().skip(1).take(EARLIER_CHECKPOINTS) {
                match store.get::<Checkpoint>(name).await {
                    Err(error) if error.is_unavailable() => return Err(error),
                    earlier => {
                        logs::add_tails(&mut backup.tails, earlier.unwrap_or_default().tails)
                    }
                }
            }
        }

        backup.is_final = !stopped.is_empty()
            && backup.warnings.is_empty()
            && brokers_of(&backup.metadata.image()?).is_subset(&stopped);
        Ok(backup)
    }

    /// Merges a broker's offsets, keeping the most advanced replica's end and the highest start.
    fn merge(&mut self, positions: Checkpoint) {
        let rank = |(time_ms, position): (i64, ReplicaOffsets)| {
            (position.leader_epoch, position.high_watermark, time_ms)
        };
        let time_ms = positions.time_ms;
        logs::add_tails(&mut self.tails, positions.tails);

        // `new` and `known` are pairs of a time and a replica's offsets. A removed replica has its
        // removal time, and a present one the checkpoint's.
        for new in positions.gone.into_iter().chain(
            positions
                .present
                .into_iter()
                .map(|position| (time_ms, position)),
        ) {
            let known = self
                .positions
                .entry((new.1.topic_id, new.1.partition))
                .or_insert(new);
            let log_start_offset = known.1.log_start_offset.max(new.1.log_start_offset);
            if rank(new) > rank(*known) {
                *known = new;
            }
            known.1.log_start_offset = log_start_offset;
        }
    }

    /// Returns the time of the most recent backup.
    pub fn time_ms(&self) -> i64 {
        self.positions
            .values()
            .map(|(time_ms, _)| *time_ms)
            .fold(self.metadata.time_ms, i64::max)
    }
}

/// Returns the clusters that have a backup.
pub(super) async fn cluster_ids(store: &Store) -> Result<BTreeSet<String>> {
    let names = store.list("clusters/").await?;
    Ok(names
        .iter()
        .filter(|name| name.contains("/metadata/"))
        .filter_map(|name| name.split('/').nth(1))
        .map(str::to_owned)
        .collect())
}

/// Returns the tails of every cluster that has used the bucket.
pub async fn tails_of_all_clusters(store: &Store) -> Result<TailsByIndex> {
    let mut tails = TailsByIndex::new();
    for id in cluster_ids(store).await? {
        match Backup::load(store, &id).await {
            Ok(backup) => logs::add_tails(&mut tails, backup.tails.into_values()),
            Err(error) if error.is_unavailable() => return Err(error),
            // The key of an earlier cluster may be retired.
            Err(_) => {}
        }
    }
    Ok(tails)
}

/// Returns advice for the user when the expected backup is missing.
pub(super) async fn missing_backup_advice(store: &Store) -> Result<String> {
    let ids = cluster_ids(store).await?;
    Ok(match ids.is_empty() {
        true => "check the URL, and whether the brokers had remote.backup.enable=true".to_owned(),
        false => format!(
            "the bucket has backups of {}, which --of-cluster ID restores as a whole",
            Vec::from_iter(ids).join(", ")
        ),
    })
}
