//! The replica manager, which creates, updates and deletes this broker's partitions as the metadata
//! changes. Sources: `ReplicaManager`, `BrokerMetadataPublisher`.
//!
//! Invariants:
//! - No log is modified until an image contains this process's broker registration. Earlier images
//!   may be stale, and the registration may be rejected.
//! - After that, a partition exists here exactly if the latest image assigns it to this broker, and
//!   it accepts writes when [`Replicas::publish`] returns. Partitions on a stalled disk are the
//!   exception; see `changes`.
//! - An I/O error takes only its log directory offline. Its partitions return KAFKA_STORAGE_ERROR.
//! - A log that may exist in an offline directory is never recreated empty.

mod changes;
mod disk_reserve;
pub mod peers;
mod strays;
mod switch_off;
mod tiers;

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use ottla_wire::common::lookup_map::LookupMap;
use parking_lot::{Mutex, RwLock};
use tracing::{debug, error, info, warn};

use self::changes::{Backlog, PartitionAction};
pub use self::switch_off::Drain;
pub use self::tiers::TierConfigs;
use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::{
    ConfigResource, MetadataImage, PartitionRegistration, TopicImage, directory,
};
use ottla_log::metadata::publisher::Publisher;
use ottla_log::storage::config::LogConfig;
use ottla_log::storage::log::Log;
use ottla_log::storage::log_dirs::{LogDirs, LogDirsError};
use ottla_wire::common::clock::SystemClock;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;

use self::tiers::Tiers;
use super::fencing;
use super::fetcher::Fetchers;
use super::group_commit::GroupCommit;
use super::host::Host;
use super::leader_session::PartitionKey;
use super::partition::Partition;

/// The default value of `replica.lag.time.max.ms`.
const MAX_LAG_MS: u64 = 30_000;

/// Returns the effective log configs of a topic in an image.
pub type LogConfigs = Box<dyn Fn(&MetadataImage, &str) -> Arc<LogConfig> + Send + Sync>;

/// Every partition with a replica on this broker.
pub struct Replicas {
    host: Arc<Host>,
    log_dirs: Arc<LogDirs>,
    log_configs: LogConfigs,
    /// The configs of a topic without overrides, as of the last image.
    log_defaults: Mutex<Arc<LogConfig>>,
    topics: RwLock<LookupMap<String, HostedTopic>>,
    /// The last image that was applied to the partitions.
    image: RwLock<Arc<MetadataImage>>,
    /// Whether an image containing this process's broker registration has been applied.
    loaded: AtomicBool,
    /// Serializes opening and removing partition logs. Source: `replicaStateChangeLock`.
    changing: Mutex<()>,
    /// Partitions kept offline because their log may be in an offline directory, despite the
    /// metadata.
    lost: Mutex<BTreeSet<PartitionKey>>,
    fetchers: OnceLock<Fetchers>,
    group_commit: GroupCommit,
    backlog: Mutex<Backlog>,
    tiers: Tiers,
    unclean_elections: Mutex<strays::UncleanElections>,
    /// The deleted topics whose entries in the quarantine are not marked yet.
    deleted_topics: Mutex<BTreeSet<Uuid>>,
    /// A weak self-reference for helper threads, set by [`Replicas::shared`].
    this: Weak<Replicas>,
}

struct HostedTopic {
    id: Uuid,
    partitions: LookupMap<i32, Arc<Partition>>,
}

impl Replicas {
    /// Creates the replica manager. It has no partitions until the first image is published.
    pub fn new(broker_id: i32, log_dirs: Arc<LogDirs>, log_configs: LogConfigs) -> Replicas {
        Replicas::on(
            Arc::new(Host::new(broker_id, SystemClock::shared(), MAX_LAG_MS)),
            log_dirs,
            log_configs,
        )
    }

    /// Creates the replica manager with the given `host`, which supplies the clock and limits.
    pub fn on(host: Arc<Host>, log_dirs: Arc<LogDirs>, log_configs: LogConfigs) -> Replicas {
        Replicas {
            group_commit: GroupCommit::new(Arc::clone(&host.clock)),
            host,
            log_dirs,
            log_configs,
            log_defaults: Mutex::default(),
            topics: RwLock::default(),
            image: RwLock::default(),
            loaded: AtomicBool::new(false),
            changing: Mutex::default(),
            lost: Mutex::default(),
            fetchers: OnceLock::new(),
            backlog: Mutex::default(),
            tiers: Tiers::default(),
            unclean_elections: Mutex::default(),
            deleted_topics: Mutex::default(),
            this: Weak::new(),
        }
    }

    /// Installs the replica fetchers. Call before the first image is published.
    pub fn fetch_with(&self, fetchers: Fetchers) {
        let _ = self.fetchers.set(fetchers);
    }

    pub fn fetchers(&self) -> Option<&Fetchers> {
        self.fetchers.get()
    }

    /// Stops the replica fetchers, and waits until they can no longer change a log.
    pub async fn stop_fetching(&self) {
        if let Some(fetchers) = self.fetchers.get() {
            fetchers.stop().await;
        }
    }

    /// Stores until when each compacted replica has kept up, so that a restart is not taken for an
    /// absence. Unless `is_final`, the times are rounded down, so that the file rarely changes.
    pub fn checkpoint_fetch_times(&self, is_final: bool) {
        let image = self.image();
        let mut times = BTreeMap::new();
        for (name, topic) in self.topics.read().iter() {
            let config = (self.log_configs)(&image, name);
            if !config.cleanup_policy.compact {
                continue;
            }

            let step_ms = if is_final {
                1
            } else {
                (config.delete_retention_ms / 16).max(1)
            };
            for (&index, partition) in &topic.partitions {
                let registration = image.topics.partition(name, index);
                if registration.is_some_and(|registration| registration.replicas.len() > 1) {
                    partition.note_if_in_sync(&image);
                    let at_ms = partition.present_ms();
                    times.insert(partition.topic_partition().clone(), at_ms - at_ms % step_ms);
                }
            }
        }

        if !times.is_empty() {
            self.log_dirs.checkpoint_fetch_times(&times);
        }
    }

    /// Assigns follower partitions to the fetchers for their current leaders.
    fn assign_fetchers<'a>(&self, partitions: impl IntoIterator<Item = &'a Arc<Partition>>) {
        let (stalled, others): (Vec<_>, Vec<_>) = partitions
            .into_iter()
            .partition(|partition| partition.is_stalled());
        if let Some(fetchers) = self.fetchers.get() {
            fetchers.assign(others);
        }
        for partition in stalled {
            self.host.defer_partition(partition.topic_partition());
        }
    }

    /// Registers a partition for group commit. Called whenever it gets a new log.
    pub fn register_group_commit(&self, partition: &Arc<Partition>) {
        self.group_commit.serve(partition);
    }

    pub fn host(&self) -> &Arc<Host> {
        &self.host
    }

    pub fn broker_id(&self) -> i32 {
        self.host.broker_id
    }

    pub fn log_dirs(&self) -> &Arc<LogDirs> {
        &self.log_dirs
    }

    /// Returns the partition, no matter which broker leads it. Fails with
    /// UNKNOWN_TOPIC_OR_PARTITION if the cluster has no such partition, and with
    /// NOT_LEADER_OR_FOLLOWER if it has no replica here.
    pub fn partition(&self, topic: &str, partition: i32) -> Result<Arc<Partition>, ErrorCode> {
        let topics = self.topics.read();
        if let Some(found) = topics
            .get(topic)
            .and_then(|hosted| hosted.partitions.get(&partition))
        {
            return Ok(Arc::clone(found));
        }
        drop(topics);

        match self.image().topics.partition(topic, partition) {
            Some(_) => Err(ErrorCode::NotLeaderOrFollower),
            None => Err(ErrorCode::UnknownTopicOrPartition),
        }
    }

    /// Returns all partitions on this broker in any order.
    pub fn partitions(&self) -> Vec<Arc<Partition>> {
        let topics = self.topics.read();
        topics
            .values()
            .flat_map(|hosted| hosted.partitions.values().cloned())
            .collect()
    }

    /// Returns the partitions whose ISR must be checked; see [`Partition::take_lag_flag`].
    pub(super) fn take_lagging(&self) -> Vec<Arc<Partition>> {
        let topics = self.topics.read();
        topics
            .values()
            .flat_map(|hosted| hosted.partitions.values())
            .filter(|partition| partition.take_lag_flag())
            .cloned()
            .collect()
    }

    /// Returns the last image that was applied to the partitions. Coordinators use this one,
    /// because `broker::image()` is updated later, after all publishers.
    pub fn image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.image.read())
    }

    /// Returns the replica's log directory id to report to the controller, if any.
    pub fn directory_to_report(&self, partition: &Partition) -> Option<Uuid> {
        let key = partition_key(partition);
        if self.lost.lock().contains(&key) || self.tiers.is_refused(key) {
            return Some(directory::LOST);
        }

        // If the partition does not use its online log, that log may be a stale copy of an offline
        // one.
        let name = partition.topic_partition();
        let is_unused = !partition.is_stalled()
            && partition.log().is_err()
            && self.log_dirs.log(name).is_some();

        // A withdrawn replica stays assigned to LOST, unless it moves to another directory.
        let withdrawn_from = self
            .log_dirs
            .directory_of(name)
            .filter(|_| partition.is_withdrawn.load(Ordering::Acquire));

        self.log_dirs
            .announced_directory_of(name)
            .filter(|&id| !is_unused && Some(id) != withdrawn_from)
    }

    /// Marks partitions in newly failed log directories offline, and stops fetching them. Called
    /// about once a second.
    pub fn take_failed_logs_offline(&self) {
        if !self.log_dirs.has_offline_directory() {
            return;
        }

        let mut partitions = 0_usize;
        for partition in self.partitions() {
            let name = partition.topic_partition();
            if partition.leave_failed_disk() {
                debug!("{name} is offline with its log directory");
                self.assign_fetchers([&partition]);
                // A concurrently applied image may have updated the abandoned state, so reapply it.
                self.host.defer_partition(name);
                partitions += 1;
            }
        }

        if partitions > 0 {
            warn!(
                partitions,
                "replicas have gone offline with their log directory; kafka-log-dirs shows which \
                 directory has failed"
            );
        }
    }

    /// Retries log creations that failed because the disk was full. Called about once a second.
    pub fn open_missing_logs(&self) {
        if !self.host.take_missing_log() {
            return;
        }

        let is_missing = |partition: &Arc<Partition>| {
            partition.is_stalled()
                || (partition.log().is_err() && !self.tiers.is_refused(partition_key(partition)))
        };
        let missing: Vec<_> = self.partitions().into_iter().filter(is_missing).collect();
        if !missing.is_empty() {
            self.host.note_missing_log();
        }

        self.assign_fetchers(&missing);

        // Do not block behind a slow metadata update; the next call retries.
        let Some(_changing) = self.changing.try_lock() else {
            return;
        };

        let image = self.image();
        let changes = missing
            .iter()
            .filter(|partition| !partition.is_stalled() && self.can_open_log(partition))
            .map(|partition| partition.topic_partition().clone())
            .map(|name| (PartitionAction::OpenLog, name));
        self.change_all(&image, changes.collect());
    }

    fn can_open_log(&self, partition: &Partition) -> bool {
        let assigned = assigned_directory(&partition.registration(), self.host.broker_id);
        self.log_dirs
            .can_create(partition.topic_partition(), assigned)
            && !self.lost.lock().contains(&partition_key(partition))
    }

    /// Tries to create a partition's missing log. Returns whether it succeeded.
    fn open_missing_log(&self, partition: &Arc<Partition>, image: &MetadataImage) -> bool {
        let topic_partition = partition.topic_partition();
        if partition.log().is_ok()
            || self.tiers.is_refused(partition_key(partition))
            || !self.can_open_log(partition)
        {
            return false;
        }

        let assigned = assigned_directory(&partition.registration(), self.host.broker_id);
        let config = (self.log_configs)(image, &topic_partition.topic);
        let Ok(log) = self
            .log_dirs
            .create(topic_partition, partition.topic_id(), assigned, config)
        else {
            return false;
        };

        self.tier_new_log(
            &log,
            self.tier_config(image, &topic_partition.topic),
            &partition.registration(),
        );
        info!("created the log of {topic_partition}");
        partition.set_online(log);
        self.register_group_commit(partition);
        true
    }

    /// Wakes idle fetch sessions after retention moved a log start. Called about once a second.
    pub fn wake_after_retention(&self) {
        for shortened in self.log_dirs.take_shortened() {
            if let Ok(partition) = self.partition(&shortened.topic, shortened.partition) {
                partition.wake_all();
            }
        }
    }

    /// Refreshes the default log config, and returns whether it changed. It can change without a
    /// metadata record, when a file referenced by a config value appears.
    fn renew_log_defaults(&self, image: &MetadataImage) -> bool {
        let new = (self.log_configs)(image, "");
        let mut known = self.log_defaults.lock();
        let has_changed = *known != new;
        *known = new;
        has_changed
    }

    /// Creates all partitions of this broker, with the logs that are on its disks.
    fn apply_first_image(&self, image: &MetadataImage) {
        self.renew_log_defaults(image);
        self.quarantine_strays(image);

        let mut partitions = Vec::new();
        for topic in image.topics.iter() {
            for (&index, registration) in topic.partitions.iter() {
                partitions.extend(self.apply(topic, index, registration, image));
            }
        }

        self.loaded.store(true, Ordering::SeqCst);
        self.assign_fetchers(&partitions);
        info!("serving {} partitions", partitions.len());

        let offline = partitions
            .iter()
            .filter(|partition| partition.log().is_err())
            .count()
            .saturating_sub(self.refused_partitions());
        if offline > 0 {
            warn!(
                partitions = offline,
                "replicas are offline without their logs; kafka-log-dirs shows whether a directory \
                 has failed"
            );
        }
    }

    fn apply_delta(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        // This comes first, because it decides whether a replica that is removed keeps its log.
        for (&(topic_id, index), &leader_epoch) in delta.maybe_unclean_elections() {
            if let Some(topic) = image.topics.topic_by_id(topic_id)
                && let Ok(partition) = self.partition(&topic.name, index)
            {
                partition
                    .last_copy
                    .note_maybe_unclean_election(leader_epoch);
            }
        }

        self.apply_topic_changes(delta, image);
        self.apply_config_changes(delta, image);
    }

    /// Creates, updates and removes the partitions that `delta` changes.
    fn apply_topic_changes(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        let mut changes = Vec::new();
        for topic in delta.deleted_topics() {
            for &index in topic.partitions.keys() {
                let name = TopicPartition::new(topic.name.clone(), index);
                if self.is_hosted(&name) {
                    changes.push((PartitionAction::Remove, name));
                }
            }
        }

        for (topic, changed) in delta.changed_topics() {
            for &index in &changed.partitions {
                // This may be the change that removes the replica from the ISR.
                if let Ok(partition) = self.partition(&topic.name, index) {
                    partition.note_if_in_sync(delta.image());
                }

                let name = TopicPartition::new(topic.name.clone(), index);
                let is_assigned = topic
                    .partition(index)
                    .is_some_and(|partition| partition.replicas.contains(&self.host.broker_id));
                if is_assigned || self.is_hosted(&name) {
                    changes.push((PartitionAction::Apply, name));
                }
            }
        }

        self.change_all(image, changes);
    }

    /// Reconfigures the partitions whose topic configs or broker defaults have changed.
    fn apply_config_changes(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        let changed = delta.changed_configs();
        let has_new_defaults = self.renew_log_defaults(image);
        if !has_new_defaults && changed.is_empty() {
            return;
        }

        let concerns_all = has_new_defaults
            || changed.contains(&ConfigResource::broker_default())
            || changed.contains(&ConfigResource::broker(self.host.broker_id));
        let concerns =
            |topic: &str| concerns_all || changed.contains(&ConfigResource::topic(topic));
        self.update_hosted_partitions(image, PartitionAction::Configure, concerns);
    }

    fn is_hosted(&self, name: &TopicPartition) -> bool {
        self.partition(&name.topic, name.partition).is_ok()
    }

    /// Applies `change` to the local partitions of every topic selected by `concerns`.
    fn update_hosted_partitions(
        &self,
        image: &Arc<MetadataImage>,
        change: PartitionAction,
        concerns: impl Fn(&str) -> bool,
    ) {
        let partitions = self.partitions();
        let names = partitions
            .iter()
            .map(|partition| partition.topic_partition())
            .filter(|name| concerns(&name.topic));
        self.change_all(image, names.map(|name| (change, name.clone())).collect());
    }

    /// Reapplies every partition's role after this process gained or lost the broker registration.
    fn reapply_roles(&self, image: &Arc<MetadataImage>) {
        if !self.host.is_registered() {
            let id = self.host.broker_id;
            error!(
                "broker {id} was unregistered or is another process now, so this one neither leads \
                 nor follows; stop it"
            );
        }
        self.update_hosted_partitions(image, PartitionAction::ReapplyRole, |_| true);
    }

    /// Creates or updates one partition, and returns it unless it has no replica here.
    fn apply(
        &self,
        topic: &TopicImage,
        index: i32,
        registration: &Arc<PartitionRegistration>,
        image: &MetadataImage,
    ) -> Option<Arc<Partition>> {
        if !registration.replicas.contains(&self.host.broker_id) {
            self.remove(&topic.name, index, Some(topic.id));
            return None;
        }

        let existing = {
            let topics = self.topics.read();
            topics
                .get(&topic.name)
                .filter(|hosted| hosted.id == topic.id)
                .and_then(|hosted| hosted.partitions.get(&index).cloned())
        };
        if let Some(partition) = existing {
            // If this broker is elected in the same update that disables tiering, disable it before
            // leading.
            if partition.log().is_ok_and(|log| log.is_tiered())
                && self.tier_config(image, &topic.name).is_none()
            {
                self.configure_tier(&partition, image);
            }
            partition.update(registration);
            return Some(partition);
        }

        self.create_partition(topic, index, registration, image)
    }

    /// Returns whether a sole replica of this topic syncs what it acknowledges with `acks=all`, if
    /// its broker has the configs of this one.
    pub fn syncs_sole_replicas(&self, image: &MetadataImage, topic: &str) -> bool {
        (self.log_configs)(image, topic).syncs_before_ack(1)
    }

    /// Opens a new partition's log and starts serving it. Returns `None` if, during a disk stall,
    /// its topic was deleted or another thread has created it.
    fn create_partition(
        &self,
        topic: &TopicImage,
        index: i32,
        registration: &Arc<PartitionRegistration>,
        image: &MetadataImage,
    ) -> Option<Arc<Partition>> {
        let topic_partition = TopicPartition::new(topic.name.clone(), index);
        let log = self.open_log(&topic_partition, topic, registration, image);
        let partition = Arc::new(Partition::new(
            &self.host,
            topic_partition,
            topic.id,
            Arc::clone(registration),
            log,
        ));
        if !self.loaded.load(Ordering::SeqCst) {
            partition.note_last_stop(self.log_dirs.last_stop());
        }
        if let Some(at_ms) = self.log_dirs.take_fetch_time(partition.topic_partition()) {
            partition.note_present(at_ms);
        }
        self.register_group_commit(&partition);

        let replaced = {
            let mut topics = self.topics.write();

            // Check that the topic still exists: newer images may have been applied during a disk
            // stall.
            self.host.image().topics.topic_by_id(topic.id)?;

            let empty_topic = || HostedTopic {
                id: topic.id,
                partitions: LookupMap::default(),
            };
            let hosted = topics.entry(topic.name.clone()).or_insert_with(empty_topic);
            let replaced =
                (hosted.id != topic.id).then(|| std::mem::replace(hosted, empty_topic()));

            let Entry::Vacant(entry) = hosted.partitions.entry(index) else {
                return None;
            };
            entry.insert(Arc::clone(&partition));
            replaced
        };

        // The topic was recreated. Fail the requests that wait on the old partitions.
        for old in replaced
            .iter()
            .flat_map(|hosted| hosted.partitions.values())
        {
            old.set_gone();
            self.assign_fetchers([old]);
        }

        if partition.log().is_err() {
            self.host.note_missing_log();
        }

        Some(partition)
    }

    /// Returns the partition's log, or logs why it is not available and returns None.
    fn open_log(
        &self,
        topic_partition: &TopicPartition,
        topic: &TopicImage,
        registration: &PartitionRegistration,
        image: &MetadataImage,
    ) -> Option<Arc<Log>> {
        let tier_config = self.tier_config(image, &topic.name);
        // A tiered partition is rejected if this broker has no remote storage.
        if self.apply_tier_config_or_reject(topic, topic_partition, tier_config, None) {
            return None;
        }

        let assigned = assigned_directory(registration, self.host.broker_id);
        if self.log_dirs.may_be_offline(assigned) {
            // At startup, one warning covers all offline partitions.
            if self.loaded.load(Ordering::SeqCst) {
                warn!("{topic_partition} is offline with its log directory");
            }
            return None;
        }

        // The controller learns of new or moved logs with a delay, so the log may be in a directory
        // that is now offline. An empty replacement could then become leader.
        let is_missing = || {
            self.log_dirs.has_offline_directory()
                && self.log_dirs.directory_of(topic_partition).is_none()
        };
        if !self.loaded.load(Ordering::SeqCst)
            && may_lead(registration, self.host.broker_id)
            && is_missing()
        {
            warn!(
                "{topic_partition} is offline, because its log may be in an offline directory; \
                 repair that, or remove it from log.dirs"
            );
            self.lost
                .lock()
                .insert((topic.id, topic_partition.partition));
            return None;
        }

        let config = (self.log_configs)(image, &topic.name);
        let already_exists = self
            .log_dirs
            .log(topic_partition)
            .is_some_and(|log| log.topic_id().is_none_or(|id| id == topic.id));

        match self.create_log(topic_partition, topic.id, assigned, config) {
            Ok(log) if already_exists => {
                self.set_tier_config(&log, tier_config);
                Some(log)
            }
            Ok(log) => {
                self.tier_new_log(&log, tier_config, registration);
                Some(log)
            }
            Err(failure) => {
                error!("could not create the log of {topic_partition}: {failure}");
                None
            }
        }
    }

    /// Opens or creates a log. A log of an older topic with the same name is quarantined first.
    fn create_log(
        &self,
        topic_partition: &TopicPartition,
        topic_id: Uuid,
        directory: Option<Uuid>,
        config: Arc<LogConfig>,
    ) -> Result<Arc<Log>, LogDirsError> {
        let create = |config| {
            self.log_dirs
                .create(topic_partition, topic_id, directory, config)
        };
        match create(Arc::clone(&config)) {
            Err(LogDirsError::InconsistentTopicId { found, wanted, .. }) => {
                warn!(
                    "the log of {topic_partition} belongs to an older topic of that name ({found}, \
                     not {wanted}); quarantining it"
                );
                self.log_dirs.mark_stray(topic_partition)?;
                create(config)
            }
            result => result,
        }
    }

    /// Removes a partition and deletes its log, unless the log may hold the last copy of some
    /// records. `topic_id` is `None` if the topic was deleted.
    fn remove(&self, topic: &str, index: i32, topic_id: Option<Uuid>) {
        let removed = {
            let mut topics = self.topics.write();
            let Some(hosted) = topics.get_mut(topic) else {
                return;
            };
            let removed = hosted.partitions.remove(&index);
            if hosted.partitions.is_empty() {
                topics.remove(topic);
            }
            removed
        };
        let Some(partition) = removed else { return };

        // Look the log up in `log_dirs`: a partition that is offline for lack of tiering does not
        // hold it.
        let log = self
            .log_dirs
            .log(partition.topic_partition())
            .filter(|_| topic_id == Some(partition.topic_id()));
        let to_quarantine = log.filter(|log| partition.last_copy.may_have_last_copy(log));

        partition.set_gone();
        self.lost.lock().remove(&partition_key(&partition));
        self.tiers.set_refused(partition_key(&partition), false);
        self.assign_fetchers([&partition]);

        if let Some(log) = to_quarantine {
            self.quarantine_replaced(&log);
        } else if let Err(failure) = self.log_dirs.delete(partition.topic_partition()) {
            error!(
                "the log of {} could not be deleted: {failure}",
                partition.topic_partition()
            );
        }
    }
}

/// Returns the replica's directory in the metadata, unless that is a placeholder other than LOST.
fn assigned_directory(registration: &PartitionRegistration, broker_id: i32) -> Option<Uuid> {
    registration
        .directory(broker_id)
        .filter(|&id| id == directory::LOST || !directory::is_reserved(id))
}

/// Returns whether this broker's replica can be elected leader without catching up first.
fn may_lead(registration: &PartitionRegistration, broker_id: i32) -> bool {
    registration.isr.contains(&broker_id)
        || registration.elr.contains(&broker_id)
        || registration.last_known_elr.contains(&broker_id)
}

fn partition_key(partition: &Partition) -> PartitionKey {
    (partition.topic_id(), partition.topic_partition().partition)
}

impl Publisher for Replicas {
    fn name(&self) -> &str {
        "Replicas"
    }

    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        let _changing = self.changing.lock();
        self.unclean_elections
            .lock()
            .update(delta, self.host.broker_id);
        let registration_changed = self.host.set_image(image);
        self.deleted_topics
            .lock()
            .extend(delta.replayed_deletions());

        if self.loaded.load(Ordering::SeqCst) {
            if self.host.is_registered() {
                fencing::report(self.host.broker_id, delta, image);
            }
            self.apply_delta(delta, image);
            if registration_changed {
                self.reapply_roles(image);
            }
        } else if self.host.is_registered() {
            self.apply_first_image(image);
        }

        *self.image.write() = Arc::clone(image);
    }
}

#[cfg(test)]
mod tests;
