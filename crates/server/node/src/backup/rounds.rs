//! The periodic backup loop, which stores changes every `remote.backup.interval.ms`. The metadata,
//! the checkpoint and each large change of a log are stored independently, so none delays the
//! others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_control_plane::backup_state::{BackupState, BackupUnit};
use ottla_controller::schema_validation::SCHEMAS_TOPIC;
use ottla_controller::validation_backup;
use ottla_data_plane::context::Broker;
use ottla_log::metadata::image::{ConfigResource, ConfigResourceType, MetadataImage};
use ottla_log::settings;
use ottla_log::storage::log::Log;
use ottla_replication::partition::Partition;
use ottla_replication::tier::is_tiered;
use ottla_server_common::tasks::{boxed, spawn_blocking};
use ottla_tiered_storage::backup::cluster::{
    Checkpoint, MetadataBackup, ReplicaOffsets, WITHHELD_RECORDS, is_tiering_metadata_topic,
};
use ottla_tiered_storage::backup::logs::LogTail;
use ottla_tiered_storage::backup::tails::Key;
use ottla_tiered_storage::backup::{Store, retention};
use ottla_tiering::Tiering;
use ottla_wire::common::topic_name;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::messages::ConfigRecord;
use ottla_wire::protocol::notices::{Notice, USERS_NOT_BACKED_UP};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The minimum interval between metadata backups while topics are created or deleted.
const MIN_METADATA_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum delay before a failed backup is retried.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);
/// The maximum number of concurrent log backups, for user and coordinator topics each.
const MAX_CONCURRENT_LOGS: usize = 32;
/// A backup counts once more for each MiB of its log, up to this many times.
const MAX_LOG_WEIGHT: u64 = 8;
const MAX_TAIL_READERS: usize = 8;
/// How long a checkpoint waits for the backups of logs. Slower ones continue in the background.
const MAX_CHECKPOINT_DELAY: Duration = Duration::from_secs(2);

pub(crate) struct BackupLoop {
    pub(super) broker: Arc<Broker>,
    pub(super) backups: Arc<BackupState>,
    pub(super) tiering: Arc<Tiering>,
    pub(super) store: Store,
    user_log_permits: Semaphore,
    coordinator_log_permits: Semaphore,
    tail_readers: Semaphore,
}

/// The backups of this broker's compacted logs.
#[derive(Default)]
struct LogBackups {
    /// The logs whose index and tail are current.
    stored: BTreeMap<Key, LogFingerprint>,
    running: BTreeSet<Key>,
    tasks: JoinSet<(Key, Option<LogFingerprint>)>,
}

impl LogBackups {
    fn finish(&mut self, (key, fingerprint): (Key, Option<LogFingerprint>)) {
        self.running.remove(&key);
        if let Some(fingerprint) = fingerprint {
            self.stored.insert(key, fingerprint);
        }
    }
}

/// A log's state for change detection. The size reveals a compaction.
#[derive(Clone, Copy, PartialEq, Eq)]
struct LogFingerprint {
    topic_id: Uuid,
    leader_epoch: i32,
    last_stable_offset: i64,
    high_watermark: i64,
    size_bytes: u64,
}

/// Runs periodic backups until the future is dropped.
pub(crate) async fn run(broker: Arc<Broker>) {
    let Some(backup_loop) = BackupLoop::from_broker(&broker) else {
        return;
    };
    tokio::join!(
        backup_loop.run_metadata_backups(),
        backup_loop.run_checkpoints()
    );
}

fn is_secret(config: &ConfigRecord) -> bool {
    let resource = || ConfigResource {
        type_: ConfigResourceType::Broker,
        name: config.resource_name.clone(),
    };

    // A restored path to a certificate or a key is useless without the key or its password.
    let is_pem_path = settings::find(&config.name)
        .is_some_and(|setting| setting.is_own && setting.definition.name.starts_with("ssl."));

    config.resource_type == ConfigResourceType::Broker.code()
        && (settings::may_be_secret(&config.name) || is_pem_path)
        && !validation_backup::is_backup(&resource())
}

/// Returns a fingerprint of the set of topics and partitions, and of which are tiered.
fn topics_fingerprint(image: &MetadataImage) -> i64 {
    image.topics.iter().fold(0, |sum: i64, topic| {
        let (high, low) = topic.id.halves();
        let half = if is_tiered(image, &topic.name) {
            high
        } else {
            low
        };
        sum.wrapping_add(half)
            .wrapping_add(topic.partition_count() as i64)
    })
}

impl BackupLoop {
    /// Returns `None` if backups are disabled.
    pub(crate) fn from_broker(broker: &Arc<Broker>) -> Option<Arc<BackupLoop>> {
        let backups = broker.backups.clone()?;
        let tiering = broker.tiering.clone()?;
        let user_log_permits = Semaphore::new(MAX_CONCURRENT_LOGS);
        let coordinator_log_permits = Semaphore::new(MAX_CONCURRENT_LOGS);
        let store = Store::new(tiering.storage().clone())
            .with_version_retention(Some(backups.config.version_retention_ms));
        Some(Arc::new(BackupLoop {
            broker: Arc::clone(broker),
            backups,
            tiering,
            store,
            user_log_permits,
            coordinator_log_permits,
            tail_readers: Semaphore::new(MAX_TAIL_READERS),
        }))
    }

    fn grace_ms(&self) -> i64 {
        self.broker
            .config()
            .long("remote.log.deleted.topic.retention.ms")
    }

    fn next_delay(&self, has_succeeded: bool) -> Duration {
        if has_succeeded {
            self.backups.config.interval
        } else {
            self.backups.config.interval.min(MAX_RETRY_DELAY)
        }
    }

    /// Returns whether it is time to check that an unchanged backup still exists. A bucket
    /// lifecycle rule or an operator may have deleted it.
    fn is_check_due(&self, checked_at: &mut Instant) -> bool {
        let interval_ms = self.broker.config().long("remote.log.sweep.interval.ms");
        let is_due = checked_at.elapsed() >= Duration::from_millis(interval_ms.unsigned_abs());
        if is_due {
            *checked_at = Instant::now();
        }
        is_due
    }

    pub(crate) fn is_withheld(&self, topic: &str) -> bool {
        !self.store.is_encrypted()
            && self.backups.config.is_secret(topic, &|name| {
                self.broker.image().topics.topic(name).is_some()
            })
    }

    async fn run_metadata_backups(self: &Arc<Self>) {
        // The image in the bucket, and when the next deleted topic's backup expires.
        let mut stored: Option<(Arc<MetadataImage>, i64)> = None;
        let mut checked_at = Instant::now();
        loop {
            if self.is_check_due(&mut checked_at) {
                stored = None;
            }

            let image = self.broker.image();
            let is_current = stored.as_ref().is_some_and(|(old, due_ms)| {
                self.broker.clock.now_ms() < *due_ms && old.same_state(&image)
            });
            if !is_current {
                stored = self
                    .backups
                    .attempt(BackupUnit::Metadata, self.save_metadata())
                    .await;
            }

            let wait = self.next_delay(stored.is_some());
            let topics = topics_fingerprint(&image);
            sleep(wait.min(MIN_METADATA_INTERVAL)).await;

            // Wake early when topics change: a new topic's segments cannot be restored without its
            // metadata.
            let topics_changed = self
                .broker
                .metadata
                .wait_for(|new| topics_fingerprint(new) != topics);
            let _ = timeout(wait.saturating_sub(MIN_METADATA_INTERVAL), topics_changed).await;
        }
    }

    async fn save_metadata(self: &Arc<Self>) -> Result<(Arc<MetadataImage>, i64), String> {
        self.tiering.owns_bucket().await?;
        // Retry, because another broker may have uploaded slightly newer metadata.
        for _ in 0..3 {
            match self.try_upload_metadata().await? {
                Some(stored) => return Ok(stored),
                None => sleep(MIN_METADATA_INTERVAL).await,
            }
        }
        Err(
            "the bucket has later metadata than this broker; if an earlier cluster had the same \
             id, use another prefix"
                .to_owned(),
        )
    }

    /// Uploads the metadata. Returns `None` if the bucket has newer metadata.
    pub(super) async fn try_upload_metadata(
        self: &Arc<Self>,
    ) -> Result<Option<(Arc<MetadataImage>, i64)>, String> {
        let this = Arc::clone(self);
        let image = self.broker.image();
        let copy = Arc::clone(&image);
        let metadata = spawn_blocking(move || this.metadata_of(&copy))
            .await
            .map_err(|error| error.to_string())??;
        let due_ms = metadata
            .save(
                &self.store,
                &self.broker.cluster_id,
                &image,
                self.grace_ms(),
            )
            .await
            .map_err(|error| error.to_string())?;
        Ok(due_ms.map(|due_ms| (image, due_ms)))
    }

    pub(crate) fn users_notice(&self) -> Option<Notice> {
        let notice = [
            USERS_NOT_BACKED_UP,
            "a restore would lack the users that were added or changed, because the backup is not \
             encrypted",
            "encrypt the bucket (rsm.config.encryption.*), or add them again after a restore",
        ];
        MetadataBackup::withholds_users(&self.store, &self.broker.image())
            .then(|| notice.map(str::to_owned))
    }

    fn metadata_of(&self, image: &MetadataImage) -> Result<MetadataBackup, String> {
        let mut metadata =
            MetadataBackup::from_image(&self.store, image, is_secret, self.broker.clock.now_ms())
                .map_err(|error| error.to_string())?;
        let is_compacted = |topic: &str| {
            self.broker
                .dynamic_config
                .log_config(image, topic)
                .cleanup_policy
                .compact
        };
        let withheld = image
            .topics
            .iter()
            .filter(|topic| self.is_withheld(&topic.name) && is_compacted(&topic.name));
        metadata
            .withheld
            .extend(withheld.map(|topic| format!("{WITHHELD_RECORDS}{}", topic.name)));
        Ok(metadata)
    }

    /// Applies `select` to each replica whose disk is not stalled, and collects the results.
    pub(super) async fn map_logs<T: Send + 'static>(
        self: &Arc<Self>,
        select: fn(&BackupLoop, &Arc<Partition>, &Log) -> Option<T>,
    ) -> Vec<T> {
        let this = Arc::clone(self);
        let seen = spawn_blocking(move || {
            let partitions = this.broker.replicas.partitions();
            let partitions = partitions.iter().filter(|partition| {
                !partition.is_stalled()
                    && !is_tiering_metadata_topic(&partition.topic_partition().topic)
            });
            partitions
                .filter_map(|partition| select(&this, partition, &*partition.log().ok()?))
                .collect::<Vec<T>>()
        });
        seen.await.unwrap_or_default()
    }

    /// Backs up the changed logs, and then stores a checkpoint if it has changed, in each round.
    async fn run_checkpoints(self: &Arc<Self>) {
        // The content of the last stored checkpoint, or `None` if it must be stored again.
        let mut stored = None;
        let mut requests = self.backups.positions_requested.subscribe();
        let tails = &self.backups.tails;
        let mut logs = LogBackups::default();
        let mut checked_at = Instant::now();
        let mut failures = 0_u32;

        loop {
            let requested = *requests.borrow_and_update();
            let now_ms = self.broker.clock.now_ms();
            let schemas_end = self.schemas_end();

            // After repeated failures, another cluster may have used the bucket.
            if self.is_check_due(&mut checked_at) || failures == 2 {
                stored = None;
                self.request_indexes(&mut logs, tails.keys());
            }

            let mut present = self
                .map_logs(|_, partition, log| Some(position(partition, log)))
                .await;
            present.sort_unstable_by_key(|position| (position.topic_id, position.partition));

            let load = async {
                self.tiering.owns_bucket().await?;
                self.load_tails().await
            };
            let is_loaded = tails.is_loaded()
                || self
                    .backups
                    .attempt(BackupUnit::Checkpoint, load)
                    .await
                    .is_some();

            let mut has_schemas = true;
            if is_loaded {
                has_schemas = self.back_up_logs(&mut logs).await;
                let content = (present, tails.unflushed());
                if stored.as_ref() != Some(&content) {
                    let save = async {
                        self.tiering.owns_bucket().await?;
                        let (present, tails) = content.clone();
                        self.save_checkpoint(present, tails, now_ms).await
                    };
                    stored = self
                        .backups
                        .attempt(BackupUnit::Checkpoint, save)
                        .await
                        .map(|()| content);
                    self.request_indexes(&mut logs, tails.count_upload());
                }
            }

            failures = if stored.is_some() {
                0
            } else {
                failures.saturating_add(1)
            };
            self.backups
                .positions_answered
                .send_replace((requested, stored.is_some()));

            tokio::select! {
                biased;
                _ = timeout(self.next_delay(stored.is_some()), requests.changed()) => {}
                () = self.wait_for_new_schema(schemas_end.filter(|_| has_schemas)) => {}
            }
        }
    }

    /// Makes the next round check these partitions' objects, and move their tails to indexes.
    fn request_indexes(&self, logs: &mut LogBackups, keys: Vec<Key>) {
        for key in keys {
            self.backups.tails.close(key);
            logs.stored.remove(&key);
        }
    }

    pub(super) async fn load_tails(&self) -> Result<(), String> {
        self.backups
            .tails
            .load(&self.store, &self.broker.cluster_id, self.broker.node_id())
            .await
            .map_err(|error| error.to_string())
    }

    pub(super) async fn save_checkpoint(
        &self,
        present: Vec<ReplicaOffsets>,
        tails: Vec<LogTail>,
        now_ms: i64,
    ) -> Result<(), String> {
        let configs =
            retention::configs_to_back_up(self.broker.dynamic_config.static_config().originals());
        let checkpoint = Checkpoint::new(present, tails, configs, now_ms);
        checkpoint
            .save(
                &self.store,
                &self.broker.cluster_id,
                self.broker.node_id(),
                self.grace_ms(),
            )
            .await
            .map_err(|error| error.to_string())
    }

    /// Returns whether a log's records belong in the backup. One that is still draining after
    /// tiering was disabled has to get its oldest records first.
    pub(super) fn is_backed_up(&self, log: &Log) -> bool {
        let topic = &log.topic_partition().topic;
        is_compacted(topic, log)
            && log.log_end_offset() > 0
            && !log.relies_on_store()
            && !self.is_withheld(topic)
    }

    /// Returns a log's fingerprint if this broker backs it up.
    fn fingerprint(&self, partition: &Partition, log: &Log) -> Option<LogFingerprint> {
        (partition.is_leader() && self.is_backed_up(log)).then(|| LogFingerprint {
            topic_id: partition.topic_id(),
            leader_epoch: partition.leader_epoch(),
            high_watermark: log.high_watermark(),
            last_stable_offset: log.last_stable_offset(),
            size_bytes: log.size_bytes(),
        })
    }

    /// Starts the backups of changed logs, and waits briefly for them. Returns false if the next
    /// checkpoint may lack the newest schemas.
    async fn back_up_logs(self: &Arc<Self>, logs: &mut LogBackups) -> bool {
        while let Some(Ok(done)) = logs.tasks.try_join_next() {
            logs.finish(done);
        }

        let led = self
            .map_logs(|this, partition, log| {
                this.fingerprint(partition, log)
                    .map(|fingerprint| (Arc::clone(partition), fingerprint))
            })
            .await;
        let led: BTreeMap<_, _> = led
            .into_iter()
            .map(|(partition, fingerprint)| {
                (
                    partition.topic_partition().clone(),
                    (partition, fingerprint),
                )
            })
            .collect();
        let fingerprints: BTreeMap<Key, _> = led
            .iter()
            .map(|(name, (_, fingerprint))| ((fingerprint.topic_id, name.partition), *fingerprint))
            .collect();
        let schemas_key = led
            .get(&TopicPartition::new(SCHEMAS_TOPIC, 0))
            .map(|(_, fingerprint)| (fingerprint.topic_id, 0));
        let was_running = schemas_key.is_some_and(|key| logs.running.contains(&key));

        logs.stored
            .retain(|key, old| fingerprints.get(key) == Some(&*old));
        self.backups
            .due()
            .retain(|part, _| !matches!(part, BackupUnit::Log(name) if !led.contains_key(name)));
        let unstable = led.iter().filter_map(|(name, (_, fingerprint))| {
            let offset = fingerprint.last_stable_offset;
            (offset < fingerprint.high_watermark)
                .then(|| BackupUnit::Unstable(name.clone(), offset))
        });
        self.backups.set_waiting_for_txn(unstable.collect());

        for (name, (partition, fingerprint)) in led {
            let this = Arc::clone(self);
            let key = (fingerprint.topic_id, name.partition);
            if !logs.stored.contains_key(&key) && logs.running.insert(key) {
                logs.tasks.spawn(boxed(async move {
                    let save = this.save_log(&partition, fingerprint);
                    let saved = this.backups.attempt(BackupUnit::Log(name), save).await;
                    (key, saved.map(|()| fingerprint))
                }));
            }
        }
        self.release_tails(logs, &fingerprints);

        let deadline = Instant::now() + MAX_CHECKPOINT_DELAY.min(self.backups.config.interval);
        while let Ok(Some(Ok(done))) = timeout_at(deadline, logs.tasks.join_next()).await {
            logs.finish(done);
        }

        *self.backups.stored_logs() = logs
            .stored
            .iter()
            .map(|(key, stored)| (*key, (stored.leader_epoch, stored.last_stable_offset)))
            .collect();
        !was_running && schemas_key.is_none_or(|key| !logs.running.contains(&key))
    }

    /// Starts to release the tails of the logs that this broker no longer backs up.
    fn release_tails(self: &Arc<Self>, logs: &mut LogBackups, led: &BTreeMap<Key, LogFingerprint>) {
        for key in self.backups.tails.keys() {
            if !led.contains_key(&key) && logs.running.insert(key) {
                let this = Arc::clone(self);
                logs.tasks.spawn(boxed(async move {
                    let _permit = this.user_log_permits.acquire().await;
                    // After a failure the tail stays in the checkpoint, and the next round retries.
                    if this.tiering.owns_bucket().await.is_ok() {
                        let _ = this.backups.tails.release(&this.store, key).await;
                    }
                    (key, None)
                }));
            }
        }
    }

    fn schemas_end(&self) -> Option<i64> {
        let partition = self
            .broker
            .replicas
            .partition(SCHEMAS_TOPIC, 0)
            .ok()
            .filter(|partition| partition.is_leader() && !partition.is_stalled())?;
        partition.log().ok().map(|log| log.high_watermark())
    }

    /// Waits for a new schema, so that it is backed up immediately. Restored records cannot be
    /// decoded without it.
    async fn wait_for_new_schema(&self, known_end: Option<i64>) {
        sleep(MIN_METADATA_INTERVAL).await;
        while self.schemas_end() == known_end {
            sleep(MIN_METADATA_INTERVAL).await;
        }
    }

    /// Adds a small change to the log's tail in the checkpoint, or else uploads the log's changes.
    async fn save_log(
        &self,
        partition: &Partition,
        fingerprint: LogFingerprint,
    ) -> Result<(), String> {
        let LogFingerprint {
            topic_id,
            leader_epoch,
            size_bytes,
            ..
        } = fingerprint;
        let topic = &partition.topic_partition().topic;
        let tails = &self.backups.tails;
        let reader = self.tail_readers.acquire().await;
        let Ok(log) = partition.leader_log(leader_epoch) else {
            return Ok(());
        };
        let now_ms = self.broker.clock.now_ms();
        if tails.extend(&log, topic_id, leader_epoch, now_ms).await {
            return Ok(());
        }
        drop(reader);

        let permits = if topic_name::is_internal(topic) {
            &self.coordinator_log_permits
        } else {
            &self.user_log_permits
        };
        // Schemas need no permit, because restored records cannot be decoded without them.
        let weight = (1 + (size_bytes >> 20)).min(MAX_LOG_WEIGHT) as u32;
        let _permit = if topic == SCHEMAS_TOPIC {
            None
        } else {
            Some(permits.acquire_many(weight).await)
        };
        self.tiering.owns_bucket().await?;

        let Ok(log) = partition.leader_log(leader_epoch) else {
            return Ok(());
        };

        let is_leader = || partition.leader_log(leader_epoch).is_ok();
        let now_ms = self.broker.clock.now_ms();
        let stored = tails.back_up(
            &self.store,
            &log,
            topic_id,
            leader_epoch,
            now_ms,
            &is_leader,
        );
        match stored.await {
            Err(error) if is_leader() => Err(error.to_string()),
            _ => Ok(()),
        }
    }
}

/// Returns whether a log is compacted, including the share state topic, which compacts itself.
pub(crate) fn is_compacted(topic: &str, log: &Log) -> bool {
    log.config().cleanup_policy.compact || topic_name::is_internal(topic)
}

pub(super) fn position(partition: &Partition, log: &Log) -> ReplicaOffsets {
    let name = partition.topic_partition();
    ReplicaOffsets {
        topic_id: partition.topic_id(),
        partition: name.partition,
        // Use the log's own epoch, so that a lagging follower cannot supersede a leader's position.
        leader_epoch: log.latest_epoch().unwrap_or(0),
        log_start_offset: log.log_start_offset(),
        high_watermark: log.high_watermark(),
        is_compacted: is_compacted(&name.topic, log),
    }
}
