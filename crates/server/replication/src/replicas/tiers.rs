//! Applies tiering configs to logs, or keeps them offline on a broker without remote storage. Also
//! rolls segments early for upload, and recovers missing leader epochs.
//!
//! Invariant: a tiered partition that this broker cannot serve stays offline, with its files
//! untouched. Its directory is reported to the controller as lost, so that another replica leads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_log::metadata::image::{MetadataImage, PartitionRegistration, TopicImage};
use ottla_log::storage::log::Log;
use ottla_log::storage::log::tier::TierConfig;
use ottla_wire::common::topic_partition::TopicPartition;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::timeout;
use tracing::{error, info, warn};

use super::switch_off::{DRAINING, Drain, Retry, retry_backoff_ms};
use super::{Replicas, partition_key};
use crate::leader_session::PartitionKey;
use crate::partition::Partition;
use crate::tier::{RemoteTier, is_tiered};

/// The minimum interval between rolls for followers, so a failing one cannot cause tiny segments.
const FOLLOWER_ROLL_INTERVAL_MS: u64 = 20_000;
/// How many of the newest and of the oldest epochs are probed for the record before the first known
/// epoch. A restore leaves a gap of a million epochs between them.
const MAX_EPOCH_PROBES: i32 = 1000;
const EPOCHS_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the configs of a tiered topic in an image.
pub type TierConfigs = Box<dyn Fn(&MetadataImage, &str) -> TierConfig + Send + Sync>;

#[derive(Default)]
pub(super) struct Tiers {
    configs: Option<TierConfigs>,
    pub(super) remote: OnceLock<Arc<dyn RemoteTier>>,
    /// Whether any partition is rejecting appends to reserve disk space for uploads.
    pub(super) reserves_disk: AtomicBool,
    /// No other lock is taken while this one is held.
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    refused: BTreeSet<PartitionKey>,
    refusal_changes: u64,
    /// The time of each partition's next segment roll under `remote.upload.interval.ms`.
    rolls: BTreeMap<TopicPartition, u64>,
    /// The earliest time at which a follower may trigger another segment roll, per partition.
    rolled_for_followers: BTreeMap<TopicPartition, u64>,
    /// The logs with missing leader epochs.
    missing_epochs: BTreeMap<TopicPartition, Retry>,
    /// The logs that may need backfill after tiering was disabled.
    pub(super) switched_off: BTreeMap<TopicPartition, Retry>,
    /// The logs still draining after tiering was disabled.
    pub(super) draining: BTreeMap<TopicPartition, Drain>,
}

impl Tiers {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn is_refused(&self, key: PartitionKey) -> bool {
        self.state().refused.contains(&key)
    }

    /// Sets whether a partition is offline for lack of tiering. Returns whether that changed.
    pub(super) fn set_refused(&self, key: PartitionKey, is_refused: bool) -> bool {
        let mut state = self.state();
        let has_changed = if is_refused {
            state.refused.insert(key)
        } else {
            state.refused.remove(&key)
        };
        if has_changed {
            state.refusal_changes += 1;
        }
        has_changed
    }
}

impl Replicas {
    pub fn with_tier_configs(mut self, configs: TierConfigs) -> Replicas {
        self.tiers.configs = Some(configs);
        self
    }

    /// Enables tiered storage. Call after [`Replicas::fetch_with`] and before the first image.
    pub fn tier_with(&self, remote: Arc<dyn RemoteTier>) {
        if let Some(fetchers) = self.fetchers() {
            fetchers.tier_with(Arc::clone(&remote));
        }
        let _ = self.tiers.remote.set(remote);
    }

    /// Returns the number of tiered partitions that are offline because this broker cannot tier.
    pub fn refused_partitions(&self) -> usize {
        self.tiers.state().refused.len()
    }

    /// Returns how often a partition entered or left the set of rejected tiered partitions.
    pub fn refusal_changes(&self) -> u64 {
        self.tiers.state().refusal_changes
    }

    pub(super) fn tier_config(&self, image: &MetadataImage, topic: &str) -> Option<TierConfig> {
        is_tiered(image, topic).then(|| {
            self.tiers
                .configs
                .as_ref()
                .map_or_else(TierConfig::default, |configs| configs(image, topic))
        })
    }

    /// Sets a log's tiering config, and schedules its early rolls and the recovery of its epochs.
    pub(super) fn set_tier_config(&self, log: &Log, config: Option<TierConfig>) {
        let config = config.or_else(|| self.is_draining(log.topic_partition()).then_some(DRAINING));

        // Ignore errors, which take the log directory offline by themselves.
        let (Ok(()), Some(config)) = (log.set_tier_config(config), config) else {
            return;
        };
        if self.tiers.remote.get().is_none() {
            return log.freeze();
        }

        if let Ok(interval_ms) = u64::try_from(config.upload_interval_ms) {
            let due_ms = self.host.clock.monotonic_ms().saturating_add(interval_ms);
            self.tiers
                .state()
                .rolls
                .entry(log.topic_partition().clone())
                .and_modify(|known| *known = due_ms.min(*known))
                .or_insert(due_ms);
        }

        if !log.history().is_complete() {
            self.tiers
                .state()
                .missing_epochs
                .entry(log.topic_partition().clone())
                .or_default();
        }
    }

    /// Sets a new log's tiering config. Unless the partition is new too, it may replace a lost log.
    pub(super) fn tier_new_log(
        &self,
        log: &Log,
        config: Option<TierConfig>,
        registration: &PartitionRegistration,
    ) {
        let is_new_partition = registration.partition_epoch == 0 && registration.leader_epoch == 0;
        if config.is_some() && !is_new_partition {
            // Ignore errors, which take the log directory offline by themselves.
            let _ = log.set_lost_end(true);
        }
        self.set_tier_config(log, config);
    }

    /// Applies `config` to the partition's log, even if unused. Returns whether the partition must
    /// stay offline. `led_in_epoch` is set if this broker leads both before and after the change.
    pub(super) fn apply_tier_config_or_reject(
        &self,
        topic: &TopicImage,
        name: &TopicPartition,
        config: Option<TierConfig>,
        led_in_epoch: Option<i32>,
    ) -> bool {
        if let Some(log) = self
            .log_dirs
            .log(name)
            .filter(|log| log.topic_id().is_none_or(|id| id == topic.id))
        {
            let has_followers = topic
                .partition(name.partition)
                .is_some_and(|partition| partition.replicas.len() > 1);
            self.switch_tiering(&log, config, has_followers, led_in_epoch);
        }

        if config.is_none() || self.tiers.remote.get().is_some() {
            return false;
        }

        // Log only once for each topic.
        let is_first = self
            .tiers
            .state()
            .refused
            .range((topic.id, 0)..=(topic.id, i32::MAX))
            .next()
            .is_none();
        let is_newly_refused = self.tiers.set_refused((topic.id, name.partition), true);
        if is_newly_refused && is_first {
            error!(
                "topic '{}' has remote.storage.enable=true and this broker has no remote storage, \
                 so its replicas here are offline; start the broker with \
                 remote.log.storage.system.enable=true and the cluster's store, or reassign them",
                topic.name
            );
        }

        true
    }

    /// Applies a tiering config change. Returns whether the partition gained or lost its log.
    pub(super) fn configure_tier(&self, partition: &Partition, image: &MetadataImage) -> bool {
        // Skip deleted topics, whose missing configs must not be treated as disabling tiering.
        let Some(topic) = image.topics.topic_by_id(partition.topic_id()) else {
            return false;
        };

        let name = partition.topic_partition();
        let config = self.tier_config(image, &topic.name);
        let leader_epoch = topic
            .partition(name.partition)
            .map(|registration| registration.leader_epoch);
        let led_in_epoch = leader_epoch
            .filter(|&epoch| partition.is_leader() && epoch == partition.leader_epoch());

        let is_refused = partition
            .with_same_log(|| self.apply_tier_config_or_reject(topic, name, config, led_in_epoch));
        if is_refused {
            partition.set_offline();
            return true;
        }

        // Without tiering, a new leader has no remote state to wait for.
        if config.is_none() && partition.awaits_remote_state() {
            partition.update(&partition.registration());
        }

        let was_refused = self.tiers.set_refused(partition_key(partition), false);
        if was_refused {
            match self.open_log(name, topic, &partition.registration(), image) {
                Some(log) => partition.set_online(log),
                None => self.host.note_missing_log(),
            }
        }

        was_refused
    }

    /// Notifies the tiering service of the logs that need attention.
    pub fn wake_tier(&self, partitions: &BTreeSet<TopicPartition>) {
        let Some(remote) = self.tiers.remote.get() else {
            return;
        };
        for log in partitions
            .iter()
            .filter_map(|name| self.log_dirs.log(name))
            .filter(|log| log.is_tiered())
        {
            remote.wake(log.topic_partition());
            // A move or rebuild may have lost epochs. Checking now could block on disk.
            self.tiers
                .state()
                .missing_epochs
                .entry(log.topic_partition().clone())
                .or_default();
        }
    }

    /// Rolls the active segments whose `remote.upload.interval.ms` has passed, and those that a new
    /// follower would otherwise have to copy. Called about once a second.
    pub fn roll_for_uploads(&self) {
        let now_ms = self.host.clock.monotonic_ms();
        self.roll_after_upload_interval(now_ms);
        self.roll_for_followers(now_ms);
    }

    fn roll_after_upload_interval(&self, now_ms: u64) {
        let due: Vec<_> = self
            .tiers
            .state()
            .rolls
            .extract_if(.., |_, due_ms| *due_ms <= now_ms)
            .collect();

        for (name, _) in due {
            let config = self.log_dirs.log(&name).and_then(|log| log.tier_config());
            let Some(interval_ms) =
                config.and_then(|config| u64::try_from(config.upload_interval_ms).ok())
            else {
                continue;
            };

            let is_done = self
                .partition(&name.topic, name.partition)
                .is_ok_and(|partition| partition.roll_for_upload());
            let next_ms = if is_done {
                now_ms.saturating_add(interval_ms)
            } else {
                now_ms
            };
            self.tiers.state().rolls.entry(name).or_insert(next_ms);
        }
    }

    fn roll_for_followers(&self, now_ms: u64) {
        self.tiers
            .state()
            .rolled_for_followers
            .retain(|_, until_ms| *until_ms > now_ms);

        for name in self.host.take_upload_requests() {
            let Ok(partition) = self.partition(&name.topic, name.partition) else {
                continue;
            };

            let skips = self
                .log_dirs
                .log(&name)
                .and_then(|log| log.tier_config())
                .is_some_and(|config| config.skips_uploaded);
            let is_wanted = skips && !self.tiers.state().rolled_for_followers.contains_key(&name);
            if is_wanted && partition.roll_for_upload() {
                self.tiers
                    .state()
                    .rolled_for_followers
                    .insert(name, now_ms + FOLLOWER_ROLL_INTERVAL_MS);
            }
        }
    }

    /// Recovers missing leader epochs from remote storage. Called about once a second.
    pub async fn recover_leader_epochs(&self) {
        let Some(remote) = self.tiers.remote.get() else {
            return;
        };

        let now_ms = self.host.clock.monotonic_ms();
        let due: Vec<_> = self
            .tiers
            .state()
            .missing_epochs
            .extract_if(.., |_, retry| retry.due_ms <= now_ms)
            .collect();

        for (name, retry) in due {
            let Ok(partition) = self.partition(&name.topic, name.partition) else {
                continue;
            };
            let recovered = timeout(EPOCHS_TIMEOUT, recover_epoch_history(&**remote, &partition))
                .await
                .unwrap_or_else(|_| Err("the store does not answer".to_owned()));
            let Err(problem) = recovered else { continue };

            let failures = retry.failures + 1;
            if failures == 3 {
                warn!(
                    "{name} lacks the leader epochs of its oldest remote records, so this replica \
                     cannot serve them yet: {problem}"
                );
            }

            let due_ms = now_ms + retry_backoff_ms(retry.failures, 10);
            self.tiers
                .state()
                .missing_epochs
                .insert(name, Retry { due_ms, failures });
        }
    }
}

/// Extends a log's leader epoch history backwards from remote segments, until it is complete.
async fn recover_epoch_history(
    remote: &dyn RemoteTier,
    partition: &Partition,
) -> Result<(), String> {
    partition
        .check_disk()
        .map_err(|_| "the replica's disk is not responding")?;
    let Ok(log) = partition.log() else {
        return Ok(());
    };

    let mut tried = None;
    loop {
        let history = log.history();
        if history.is_complete() {
            return Ok(());
        }

        // Give up if the last pass has found no earlier epoch.
        let first = history.epochs.first().copied();
        let (epoch, offset) = first
            .filter(|_| first != tried)
            .ok_or("the log has no leader epoch to start recovery from")?;
        tried = first;

        let log = Arc::clone(&log);
        let earlier = epochs_before(remote, partition, epoch, offset).await?;
        let completed = tokio::task::spawn_blocking(move || log.complete_epochs(&earlier)).await;
        completed
            .map_err(|panic| panic.to_string())?
            .map_err(|error| error.to_string())?;

        info!(
            "{}: recovered the leader epochs before offset {offset} from the remote store",
            partition.topic_partition()
        );
        remote.wake(partition.topic_partition());
    }
}

/// Returns a leader epoch history that starts before `offset` of `epoch`. It comes from the segment
/// with that record, or else from the latest epoch that uploaded the preceding record.
async fn epochs_before(
    remote: &dyn RemoteTier,
    partition: &Partition,
    epoch: i32,
    offset: i64,
) -> Result<Vec<(i32, i64)>, String> {
    let first_recent = (epoch - MAX_EPOCH_PROBES).max(0);
    let oldest_epochs = 0..first_recent.min(MAX_EPOCH_PROBES);
    let newest_first = oldest_epochs.chain(first_recent..=epoch).rev();
    let mut probes = vec![(epoch, offset)];
    probes.extend(newest_first.map(|epoch| (epoch, offset - 1)));

    for (epoch, probed_offset) in probes {
        let Some(end) = remote.segment_end(partition, epoch, probed_offset).await? else {
            continue;
        };
        let epochs = end.epochs()?;
        if epochs.first().is_some_and(|&(_, start)| start < offset) {
            return Ok(epochs);
        }
    }

    Err(format!(
        "no remote segment with offset {} is listed",
        offset - 1
    ))
}
