//! The restore plan: a restored cluster's initial state. The first node stores it in the bucket for
//! the others, so all replicas are identical even if the bucket changes in between.
//!
//! The plan marks all brokers as cleanly shut down, which lets the controller detect a broker that
//! was formatted instead of restored; see [`awaits_restore`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::FutureExt;
use ottla_log::metadata::features::{LATEST_METADATA_VERSION, MetadataVersion};
use ottla_log::metadata::image::{
    BrokerRegistration, ConfigResource, ConfigResourceType, LeaderRecoveryState, MetadataImage,
    NO_LEADER, PartitionRegistration, directory,
};
use ottla_log::metadata::record::{MetadataRecord, VersionedRecord};
use ottla_log::metadata::snapshot;
use ottla_log::raft::snapshot::SnapshotId;
use ottla_wire::common::placement::{UsableBroker, place};
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_name::{self, TRANSACTION_STATE};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;

use super::cluster::{
    self, Backup, Checkpoint, Configs, MetadataBackup, NO_BROKER, ReplicaOffsets, brokers_of,
    config_record, is_tiering_metadata_topic, target_replicas, topic_configs,
};
use super::completeness::Completeness;
use super::ends::{RestoredEnd, RestoredEnds};
use super::format::stored;
use super::groups::{self, RewoundOffset};
use super::logs::{BackupIndex, TailsByIndex};
use super::partial_txns::{self, PartialTxn};
use super::partition::{self, PartitionSpec, RestoredPartition};
use super::retention::{self, RequiredRetention};
use super::sources::{self, AffectedConnector};
use super::store::{
    Result, Store, backup_error, last_version_number, retry_if_replaced, run_concurrently,
};
use super::unknown::{self, AddedTopic, UnknownTopic};
use crate::marker;

/// The restored metadata log's first snapshot. It is ahead of an empty log, so restored controllers
/// never vote for a freshly formatted controller.
pub(super) const INITIAL_SNAPSHOT_ID: SnapshotId = SnapshotId {
    end_offset: 2,
    epoch: 1,
};
/// The broker epoch of the simulated clean shutdown of all restored brokers.
pub(super) const BROKER_EPOCH: i64 = 1;
/// The producer id bump of a restore. It exceeds any allocations since the last backup.
const PRODUCER_ID_BUMP: i64 = 1 << 40;
const PLAINTEXT: i16 = 0;
/// One of a plan's warnings, which does not apply to a node that has secured properties.
pub const WAS_SECURED_WARNING: &str = "the old cluster had TLS or logins; without --secure or the \
                                       old properties, the new one lets everybody in";

#[derive(Clone, Default, PartialEq)]
pub struct RestorePlan {
    pub cluster_id: String,
    pub old_cluster_id: String,
    /// The cluster that owned the bucket before the restore.
    pub old_owner: Option<String>,
    pub brokers: Vec<i32>,
    pub keeps_expired: bool,
    /// The new cluster's metadata, with the timestamp of the old cluster's last backup.
    pub metadata: MetadataBackup,
    pub partitions: Vec<RestoredPartition>,
    /// The groups, each with the partitions whose committed offset was adjusted.
    pub groups: Vec<(String, Vec<String>)>,
    pub torn: Vec<PartialTxn>,
    pub warnings: Vec<String>,
    pub(super) positions: Checkpoint,
    /// Whether the last backup was taken at a clean shutdown of all the old brokers.
    pub has_stopped: bool,
    /// Topics in the bucket that the metadata lacks. They are not restored.
    pub unknown_topics: Vec<UnknownTopic>,
    pub added_topics: Vec<AddedTopic>,
    pub connectors: Vec<AffectedConnector>,
    /// The retention that the new brokers need. `None` in plans from earlier releases.
    pub retention: Option<RequiredRetention>,
    pub rewound: Vec<RewoundOffset>,
}
stored!(
    RestorePlan: cluster_id, old_cluster_id, old_owner, brokers, keeps_expired, metadata,
    partitions, groups, torn, warnings, positions;
    0 => has_stopped, 1 => unknown_topics, 2 => added_topics, 3 => connectors, 4 => retention,
    5 => rewound
);

/// The user's options for a restore.
pub struct RestoreRequest {
    /// The id of the new cluster.
    pub cluster_id: String,
    /// The id of the cluster to restore, or `None` for the bucket's owner.
    pub of_cluster: Option<String>,
    /// The new cluster's brokers, or `None` to keep those of the old cluster.
    pub brokers: Option<BTreeSet<i32>>,
    /// Whether the topics with restored records get `retention.ms=-1`.
    pub keeps_expired: bool,
    /// Whether the user has given the properties with which the node will start.
    pub has_properties: bool,
    pub added_topics: Vec<AddedTopic>,
    pub now_ms: i64,
}

fn plan_object_name(cluster_id: &str) -> String {
    format!("clusters/{cluster_id}/plan")
}

/// Returns the final plan's object name, which sorts after [`plan_object_name`] and so supersedes
/// it.
fn final_plan_object_name(cluster_id: &str) -> String {
    format!("{}-settled", plan_object_name(cluster_id))
}

/// Returns the object name for a restored cluster's initial replica offsets.
fn offsets_object_name(cluster_id: &str, version: i64) -> String {
    format!(
        "{}{version}",
        cluster::positions_folder(cluster_id, NO_BROKER)
    )
}

/// Returns whether the cluster has run, as shown by a metadata backup of its own.
pub(super) async fn has_cluster_run(store: &Store, cluster_id: &str) -> Result<bool> {
    Ok(
        last_version_number(&store.list(&cluster::metadata_folder(cluster_id)).await?)
            >= INITIAL_SNAPSHOT_ID.end_offset,
    )
}

/// Returns the partitions of the topics whose name `is_wanted`. `is_final` says whether their
/// backed-up offsets are known to be final.
pub(super) fn partitions_in(
    image: &MetadataImage,
    is_final: bool,
    is_wanted: fn(&str) -> bool,
) -> Vec<PartitionSpec> {
    let mut wanted = Vec::new();
    for topic in image.topics.iter().filter(|topic| is_wanted(&topic.name)) {
        let is_tiered = partition::is_tiered(&topic.name, &topic_configs(image, &topic.name));
        wanted.extend(
            topic
                .partitions
                .iter()
                .map(|(&index, partition)| PartitionSpec {
                    name: TopicPartition::new(topic.name.clone(), index),
                    topic_id: topic.id,
                    leader_epoch: partition.leader_epoch,
                    is_tiered,
                    is_final,
                }),
        );
    }
    wanted
}

/// Plans the restore of these partitions, without what an earlier restore has left out.
pub(super) async fn plan_partitions(
    store: &Store,
    backup: &Backup,
    wanted: Vec<PartitionSpec>,
) -> Result<Vec<RestoredPartition>> {
    let ends = RestorePlan::load_ends(store, &backup.cluster_id).await?;
    partition::plan_partitions(store, backup, wanted, &ends).await
}

impl RestorePlan {
    /// Reads the ends in the cluster's plan, if any. Fails only if the bucket is unavailable: a
    /// plan is never rewritten, so a damaged one or its retired key would otherwise block every
    /// later restore.
    pub async fn load_ends(store: &Store, cluster_id: &str) -> Result<RestoredEnds> {
        let plan = match RestorePlan::load(store, cluster_id).await {
            Err(error) if error.is_unavailable() => return Err(error),
            loaded => loaded.ok().flatten().unwrap_or_default(),
        };

        let mut ends = RestoredEnds::default();
        for partition in plan.partitions {
            let end = RestoredEnd {
                leader_epoch: partition.leader_epoch,
                end_offset: partition.end_offset,
            };
            ends.0.insert(partition.key(), (end, partition.cutoffs));
        }
        Ok(ends)
    }

    /// Loads the plan of an already started restore, if any.
    pub async fn load(store: &Store, cluster_id: &str) -> Result<Option<RestorePlan>> {
        store
            .newest(&store.list(&plan_object_name(cluster_id)).await?)
            .await?
            .into_result(&mut Vec::new())
    }

    /// Returns whether the old cluster had a listener with TLS or authentication.
    pub fn was_secured(&self) -> bool {
        self.warnings
            .iter()
            .any(|warning| warning == WAS_SECURED_WARNING)
    }

    /// Plans a restore without modifying the bucket.
    pub async fn build(store: &Store, request: &RestoreRequest) -> Result<RestorePlan> {
        retry_if_replaced(|| RestorePlan::read(store, request)).await
    }

    async fn read(store: &Store, request: &RestoreRequest) -> Result<RestorePlan> {
        let old_owner = marker::owner(&store.storage).await?;
        let mut backup = Backup::load(
            store,
            &source_cluster_id(store, request, old_owner.as_ref()).await?,
        )
        .await?;
        let image = backup.metadata.image()?;

        if let Some(reason) = image
            .topics
            .iter()
            .find_map(|topic| topic_name::validate(&topic.name).err())
        {
            return Err(backup_error(format!(
                "the backup has an invalid topic: {reason}"
            )));
        }

        let (image, unknown_topics) =
            unknown::complete_image(store, &mut backup, image, &request.added_topics).await?;

        // Plan coordinator topics last: their backups change often and are read right afterwards.
        let of_users = partitions_in(&image, backup.is_final, |topic| {
            !is_tiering_metadata_topic(topic) && !topic_name::is_internal(topic)
        });
        let mut partitions = plan_partitions(store, &backup, of_users).await?;
        let of_coordinators = partitions_in(&image, backup.is_final, |topic| {
            !is_tiering_metadata_topic(topic) && topic_name::is_internal(topic)
        });
        let mut internal = plan_partitions(store, &backup, of_coordinators).await?;
        let states: Vec<_> = internal
            .extract_if(.., |partition| partition.topic == TRANSACTION_STATE)
            .collect();

        let all = partitions.iter().chain(&internal).chain(&states).collect();
        let completeness =
            Completeness::read(store, &backup, &image, all, backup.time_ms()).await?;
        let torn = partial_txns::abort_partial_txns(
            store,
            partitions.iter_mut().chain(&mut internal).collect(),
            &states,
            &completeness,
        )
        .await?;

        let (groups, rewound) = groups::adjust_group_state(
            store,
            &mut internal,
            &partitions,
            &completeness,
            request.now_ms,
            &mut backup.warnings,
        )
        .await?;
        let connectors =
            sources::rewind_source_offsets(store, &mut partitions, &unknown_topics).await?;

        // The warning is about transactions and groups, so it needs one of them.
        let is_affected = !states.is_empty() || !groups.is_empty();
        backup
            .warnings
            .extend(completeness.warning.filter(|_| is_affected));

        // Restore `__transaction_state` empty, so old producers are rejected and transactional ids
        // get new producer ids. If the topic were missing, old producers would hang.
        internal.extend(states.into_iter().map(|old| {
            let RestoredPartition {
                topic,
                topic_id,
                partition,
                leader_epoch,
                ..
            } = old;

            RestoredPartition {
                topic,
                topic_id,
                partition,
                leader_epoch,
                complete_until_ms: i64::MAX,
                ..RestoredPartition::default()
            }
        }));

        // Give the rewritten topics new ids, so that their backups stay separate from the old ones.
        let mut random = Random::from_entropy();
        let mut new_ids = BTreeMap::new();
        for partition in &mut internal {
            partition.topic_id = *new_ids
                .entry(partition.topic_id)
                .or_insert_with(|| Uuid::random(&mut random));
        }

        partitions.extend(internal);
        let brokers = Vec::from_iter(
            request
                .brokers
                .clone()
                .unwrap_or_else(|| brokers_of(&image)),
        );
        let kept = retention::restore_configs(
            &backup,
            &image,
            &partitions,
            &brokers,
            request.has_properties,
        );
        backup.warnings.extend(kept.warnings);
        let retention_records = keep_old_records(&mut backup, &image, &partitions, request);

        let mut plan = RestorePlan {
            cluster_id: request.cluster_id.clone(),
            keeps_expired: request.keeps_expired,
            positions: initial_offsets(&backup, &partitions, kept.retention.required.clone()),
            retention: Some(kept.retention),
            metadata: MetadataBackup {
                time_ms: backup.time_ms(),
                ..backup.metadata
            },
            old_cluster_id: backup.cluster_id,
            warnings: backup.warnings,
            has_stopped: backup.is_final,
            added_topics: request.added_topics.clone(),
            brokers,
            unknown_topics,
            connectors,
            old_owner,
            partitions,
            groups,
            torn,
            rewound,
        };

        let mut records = plan.records(image, &mut random)?;
        records.extend(kept.records);
        records.extend(retention_records);
        plan.metadata.records = cluster::encode_records(&records)?;
        Ok(plan)
    }

    /// Converts the old cluster's image into the new cluster's metadata records.
    fn records(
        &mut self,
        mut image: MetadataImage,
        random: &mut Random,
    ) -> Result<Vec<VersionedRecord>> {
        let keeps_replicas = brokers_of(&image).iter().eq(&self.brokers);
        let old = std::mem::take(&mut image.cluster);
        if old
            .brokers
            .values()
            .flat_map(|broker| &broker.listeners)
            .any(|listener| listener.security_protocol != PLAINTEXT)
        {
            self.warnings.push(WAS_SECURED_WARNING.to_owned());
        }

        let rack = |id: i32| old.broker(id).and_then(|broker| broker.rack.clone());
        for &id in &self.brokers {
            let template = old.broker(id).or(old.brokers.values().next());
            let supported_features = template
                .map(|broker| broker.supported_features.clone())
                .unwrap_or_default();
            let broker = BrokerRegistration {
                id,
                epoch: BROKER_EPOCH,
                fenced: true,
                rack: rack(id),
                supported_features,
                ..Default::default()
            };
            image.cluster.brokers.insert(id, Arc::new(broker));
        }

        image.producer_ids.next_producer_id = Some(
            image
                .producer_ids
                .next_producer_id
                .unwrap_or(0)
                .saturating_add(PRODUCER_ID_BUMP),
        );

        let ids: BTreeMap<&str, Uuid> = self
            .partitions
            .iter()
            .map(|partition| (partition.topic.as_str(), partition.topic_id))
            .collect();
        let mut records = snapshot::records(&image);

        // Keep only the restored topics, under their planned ids. Their partitions are added below.
        records.retain_mut(|record| match &mut record.record {
            MetadataRecord::Topic(topic) => ids
                .get(topic.name.as_str())
                .map(|id| topic.topic_id = *id)
                .is_some(),
            MetadataRecord::Partition(_) => false,
            MetadataRecord::Config(config)
                if config.resource_type == ConfigResourceType::Topic.code() =>
            {
                ids.contains_key(config.resource_name.as_str())
            }
            MetadataRecord::Config(config) => config.name != "remote.log.storage.takeover",
            _ => true,
        });

        let version = image
            .features
            .metadata_version
            .map_or(LATEST_METADATA_VERSION, MetadataVersion);
        let mut has_fewer_replicas = false;

        for partitions in self.partitions.chunk_by(|a, b| a.topic_id == b.topic_id) {
            let known = partitions.iter().filter_map(|partition| {
                image
                    .topics
                    .partition(&partition.topic, partition.partition)
            });
            let mut placed: Vec<Vec<i32>> =
                known.map(|partition| target_replicas(partition)).collect();

            if !keeps_replicas {
                let factor = placed.iter().map(Vec::len).max().unwrap_or(1);
                has_fewer_replicas |= factor > self.brokers.len();
                let brokers = self.brokers.iter().map(|&id| UsableBroker {
                    id,
                    rack: rack(id),
                    fenced: false,
                });
                placed = place(
                    brokers,
                    partitions.len(),
                    factor.min(self.brokers.len()) as i16,
                    random,
                )
                .map_err(backup_error)?;
            }

            for (partition, replicas) in partitions.iter().zip(placed) {
                let stopped = stopped_partition(
                    replicas,
                    partition.leader_epoch,
                    image.features.elr_enabled(),
                );
                records.push(snapshot::partition_record(
                    partition.topic_id,
                    partition.partition,
                    &stopped,
                    version,
                ));
            }
        }

        if has_fewer_replicas {
            self.warnings.push(format!(
                "replication factors are lowered to {}, the number of brokers",
                self.brokers.len()
            ));
        }

        Ok(records)
    }

    /// Stores the plan unless another node already has. Returns the stored plan.
    pub async fn save(self, store: &Store) -> Result<RestorePlan> {
        if let Some(first) = RestorePlan::load(store, &self.cluster_id).await? {
            return Ok(first);
        }
        self.save_logs(store).await?;
        store
            .put_if_absent(&plan_object_name(&self.cluster_id), &self)
            .await
    }

    /// Stores the backup indexes of the internal topics' partitions.
    async fn save_logs(&self, store: &Store) -> Result<()> {
        let internal = self
            .partitions
            .iter()
            .filter(|partition| topic_name::is_internal(&partition.topic));
        let parts = internal
            .filter_map(|partition| {
                Some(
                    partition
                        .index
                        .as_ref()?
                        .save(store, partition.topic_id, partition.partition)
                        .boxed(),
                )
            })
            .collect();
        run_concurrently(16, parts).await.map(drop)
    }

    /// Fails if applying the plan would roll back what this node has done since.
    pub async fn check_is_current(&self, store: &Store, node_id: i32) -> Result<()> {
        let id = &self.cluster_id;
        let is_late_broker = self.brokers.contains(&node_id)
            && store
                .list(&cluster::positions_folder(id, node_id))
                .await?
                .is_empty();
        if !is_late_broker && has_cluster_run(store, id).await? {
            return Err(backup_error(format!(
                "the cluster {id} has run since its restore; format the node with kafka-storage to \
                 let it join, or restore all nodes with a new --cluster-id"
            )));
        }
        Ok(())
    }

    /// Transfers the bucket to the new cluster, which stops the old cluster's uploads and deletes.
    /// Returns the final plan, because the old cluster may have written since planning.
    pub async fn claim_bucket(self, store: &Store, now_ms: i64) -> Result<RestorePlan> {
        self.hand_over(store).await?;
        let id = self.cluster_id.clone();
        let final_plan = store
            .newest(&store.list(&final_plan_object_name(&id)).await?)
            .await?
            .into_result(&mut Vec::new())?;
        if has_cluster_run(store, &id).await? {
            return Ok(final_plan.unwrap_or(self));
        }

        let plan = match final_plan {
            Some(plan) => plan,
            None if self.is_outdated(store).await? => {
                store
                    .put_if_absent(
                        &final_plan_object_name(&id),
                        &self.rebuild_plan(store, now_ms).await?,
                    )
                    .await?
            }
            None => {
                store
                    .put_if_absent(&final_plan_object_name(&id), &self)
                    .await?
            }
        };

        plan.back_up(store, INITIAL_SNAPSHOT_ID.end_offset - 1)
            .await?;
        Ok(plan)
    }

    /// Returns whether a planned backup was replaced. A leader deletes only objects that its
    /// latest index omits, so an in-flight backup cannot delete the objects found here.
    async fn is_outdated(&self, store: &Store) -> Result<bool> {
        let mut keeps_pieces_checks = Vec::new();
        for partition in &self.partitions {
            let Some(planned) = partition
                .index
                .as_ref()
                .filter(|index| index.part_count() > 1)
            else {
                continue;
            };
            keeps_pieces_checks.push(
                retry_if_replaced(move || async move {
                    let newest = BackupIndex::load(
                        store,
                        &TailsByIndex::new(),
                        partition.topic_id,
                        partition.partition,
                        &mut Vec::new(),
                    )
                    .await?;
                    Ok(newest.is_some_and(|newest| newest.keeps_pieces_of(planned)))
                })
                .boxed(),
            );
        }

        let has_other_metadata_backup =
            Backup::load(store, &self.old_cluster_id).await?.time_ms() != self.metadata.time_ms;
        Ok(has_other_metadata_backup
            || run_concurrently(32, keeps_pieces_checks)
                .await?
                .contains(&false))
    }

    /// Plans the same restore again from the bucket's current content.
    async fn rebuild_plan(&self, store: &Store, now_ms: i64) -> Result<RestorePlan> {
        let request = RestoreRequest {
            cluster_id: self.cluster_id.clone(),
            of_cluster: Some(self.old_cluster_id.clone()),
            brokers: Some(self.brokers.iter().copied().collect()),
            keeps_expired: self.keeps_expired,
            has_properties: self
                .retention
                .as_ref()
                .is_some_and(|retention| retention.has_properties),
            added_topics: self.added_topics.clone(),
            now_ms,
        };
        let plan = RestorePlan {
            old_owner: self.old_owner.clone(),
            ..RestorePlan::build(store, &request).await?
        };
        plan.save_logs(store).await?;
        Ok(plan)
    }

    /// Stores an initial backup of the new cluster, which its own later backups supersede.
    async fn back_up(&self, store: &Store, version: i64) -> Result<()> {
        store
            .put_if_absent(
                &offsets_object_name(&self.cluster_id, version),
                &self.positions,
            )
            .await?;
        store
            .put_if_absent(
                &cluster::metadata_object_name(&self.cluster_id, version),
                &self.metadata,
            )
            .await
            .map(drop)
    }

    /// Makes the new cluster the bucket's owner. Fails if the owner has changed since planning.
    async fn hand_over(&self, store: &Store) -> Result<()> {
        let id = &self.cluster_id;
        let owner = marker::owner(&store.storage).await?;
        if owner.as_ref() == Some(id) {
            return Ok(());
        }
        if owner != self.old_owner {
            let owner = owner.unwrap_or_else(|| "nobody".to_owned());
            return Err(backup_error(format!(
                "cluster {owner} took ownership of the bucket after the restore as {id} began; \
                 retry with another --cluster-id"
            )));
        }
        // Back up first, so that the new cluster is restorable even if it is lost before it starts.
        self.back_up(store, 0).await?;
        Ok(marker::transfer_ownership(&store.storage, id).await?)
    }
}

/// Keeps the time since the backup from deleting restored records: begins the grace period of
/// deleted topics again, and returns the configs that suspend the retention of other topics.
pub(super) fn keep_old_records(
    backup: &mut Backup,
    image: &MetadataImage,
    partitions: &[RestoredPartition],
    request: &RestoreRequest,
) -> Vec<VersionedRecord> {
    for topic in &mut backup.metadata.deleted {
        let grace_ms = topic.grace_ms();
        topic.restored_ms = request.now_ms;
        topic.kept_until_ms = topic.grace_start_ms().saturating_add(grace_ms);
    }

    let age_ms = request.now_ms.saturating_sub(backup.time_ms());
    let topics: BTreeSet<&str> = partitions
        .iter()
        .filter(|partition| partition.has_records() && !topic_name::is_internal(&partition.topic))
        .map(|partition| partition.topic.as_str())
        .collect();

    let mut records = Vec::new();
    for topic in topics {
        let resource = ConfigResource::topic(topic);
        let configs = topic_configs(image, topic);
        if request.keeps_expired {
            records.push(config_record(&resource, "retention.ms", "-1"));
        } else if let Some((changes, warning)) =
            retention::suspend_retention(backup, image, topic, &configs, age_ms)
        {
            let changes = changes.iter();
            records.extend(changes.map(|(name, value)| config_record(&resource, name, value)));
            backup.warnings.push(warning);
        }
    }
    records
}

/// Returns the id of the cluster to restore: the requested one, or else the bucket's `owner`. Fails
/// if the new id was used before, or if the owner is itself an unfinished restore and no cluster
/// was requested.
async fn source_cluster_id(
    store: &Store,
    request: &RestoreRequest,
    owner: Option<&String>,
) -> Result<String> {
    let Some(old) = request.of_cluster.as_ref().or(owner) else {
        return Err(backup_error(format!(
            "no cluster owns {}; {}",
            store.storage.bucket(),
            cluster::missing_backup_advice(store).await?
        )));
    };

    let new = &request.cluster_id;

    // Another node may have just stored a plan for `new`, which then takes precedence.
    let has_plan = !store.list(&plan_object_name(new)).await?.is_empty();
    if !has_plan && (owner == Some(new) || has_cluster_run(store, new).await?) {
        return Err(backup_error(format!(
            "the id {new} was used before; make a new --cluster-id with 'ottla storage random-uuid'"
        )));
    }

    if !has_plan
        && request.of_cluster.is_none()
        && !store.list(&plan_object_name(old)).await?.is_empty()
        && !has_cluster_run(store, old).await?
    {
        return Err(backup_error(format!(
            "a restore as the cluster {old} has begun; go on with --cluster-id {old}, or give it \
             up and begin again with --of-cluster {}",
            store
                .get::<RestorePlan>(&plan_object_name(old))
                .await?
                .old_cluster_id
        )));
    }

    Ok(old.clone())
}

/// Returns whether a cluster was restored, judging by its very high producer ids.
pub fn is_restored(image: &MetadataImage) -> bool {
    image.producer_ids.next_producer_id >= Some(PRODUCER_ID_BUMP)
}

/// Returns whether a registering broker lacks its restored data while one of its partitions is
/// still leaderless. If it were elected, the other replicas would truncate their restored records.
pub fn awaits_restore(image: &MetadataImage, broker_id: i32, previous_broker_epoch: i64) -> bool {
    // A restore simulates a clean shutdown in `BROKER_EPOCH`, so a broker that has its restored
    // data reports that as its previous epoch.
    let is_first_registration = image
        .cluster
        .broker(broker_id)
        .is_some_and(|broker| broker.epoch == BROKER_EPOCH && broker.incarnation_id.is_zero());
    let mut partitions = image
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.values());
    is_first_registration
        && previous_broker_epoch != BROKER_EPOCH
        && is_restored(image)
        && partitions
            .any(|partition| !partition.has_leader() && partition.replicas.contains(&broker_id))
}

/// Fails if this cluster was restored with encryption keys but `store` has none, because the broker
/// would then upload plaintext. An explicit `encryption.enabled=false` allows that.
pub async fn check_encryption_keys(store: &Store, cluster_id: &str) -> Result<()> {
    if !store.storage.has_encryption_setting()
        && store.is_sealed(&offsets_object_name(cluster_id, 0)).await?
    {
        return Err(backup_error(
            "this cluster was restored from an encrypted bucket, and this broker has no keys; \
             restart it with the cluster's rsm.config.encryption.*",
        ));
    }
    Ok(())
}

/// Returns a partition's state after a clean shutdown of all its brokers.
fn stopped_partition(
    replicas: Vec<i32>,
    leader_epoch: i32,
    has_elr: bool,
) -> PartitionRegistration {
    let (isr, elr) = if has_elr {
        (Vec::new(), replicas.clone())
    } else {
        (replicas.iter().copied().take(1).collect(), Vec::new())
    };
    PartitionRegistration {
        directories: vec![directory::UNASSIGNED; replicas.len()],
        replicas,
        isr,
        removing_replicas: Vec::new(),
        adding_replicas: Vec::new(),
        elr,
        last_known_elr: Vec::new(),
        leader: NO_LEADER,
        leader_recovery_state: LeaderRecoveryState::Recovered,
        leader_epoch,
        partition_epoch: leader_epoch,
    }
}

/// Returns the new cluster's initial replica offsets. They are stored as removed replicas, because
/// only those entries have a timestamp for how far each log is complete.
fn initial_offsets(
    backup: &Backup,
    partitions: &[RestoredPartition],
    configs: Configs,
) -> Checkpoint {
    let time_ms = backup.time_ms();
    let restored = partitions.iter().map(|restored| {
        let position = ReplicaOffsets {
            topic_id: restored.topic_id,
            partition: restored.partition,
            leader_epoch: restored.leader_epoch,
            log_start_offset: restored.log_start_offset,
            high_watermark: restored.end_offset,
            is_compacted: !restored.is_only_local && restored.tiered.is_none(),
        };
        (restored.complete_until_ms.min(time_ms), position)
    });

    let deleted: BTreeSet<Uuid> = backup
        .metadata
        .deleted
        .iter()
        .map(|topic| topic.id)
        .collect();
    let gone = backup
        .positions
        .values()
        .filter(|(_, position)| deleted.contains(&position.topic_id))
        .copied();
    Checkpoint {
        time_ms,
        present: Vec::new(),
        gone: restored.chain(gone).collect(),
        configs,
        tails: backup.tails.values().cloned().collect(),
    }
}
