//! The share coordinator on this broker. It passes each request to a shard that keeps its state in
//! one partition of `__share_group_state`, and deletes the parts of these logs that are no longer
//! needed. Source: `ShareCoordinatorService`.
//!
//! As a metadata [`Publisher`], the coordinator tracks which partitions this broker leads. It must
//! be registered after [`Replicas`], whose partitions it reads.
//!
//! Redundant records are pruned every `share.coordinator.state.topic.prune.interval.ms`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_control_plane::config::BrokerConfig;
use ottla_coordinator::runtime::{Effects, EffectsOf, Runtime};
use ottla_coordinator::share::log_epoch::{LogEpochShard, with_log_epochs};
use ottla_coordinator::share::{
    ReadState, ShareCoordinatorConfig, SharePartitionKey, ShareShard, ShareStateError,
    StateSummary, WriteState,
};
use ottla_coordinator::timers::Now;
use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::MetadataImage;
use ottla_log::metadata::publisher::Publisher;
use ottla_replication::replicas::Replicas;
use ottla_server_common::tasks::{boxed, spawn_blocking};
use ottla_wire::common::clock::Clock;
use ottla_wire::common::topic_name;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use parking_lot::Mutex;

use super::log::CoordinatorLog;

type ShareStateResult<T> = Result<(T, EffectsOf<LogEpochShard>), ShareStateError>;

pub struct ShareCoordinator {
    runtime: Arc<Runtime<LogEpochShard, CoordinatorLog>>,
    replicas: Arc<Replicas>,
    num_partitions: i32,
    writes: AtomicU64,
    /// The log start offset of each partition after it was last pruned.
    pruned: Mutex<BTreeMap<i32, i64>>,
    tasks: tokio::runtime::Handle,
}

impl ShareCoordinator {
    /// Creates a coordinator; the first metadata update adds its shards. Requires a tokio runtime.
    pub fn new(
        config: &BrokerConfig,
        clock: Arc<dyn Clock>,
        replicas: Arc<Replicas>,
    ) -> Arc<ShareCoordinator> {
        let log = Arc::new(CoordinatorLog {
            topic: topic_name::SHARE_GROUP_STATE,
            replicas: Arc::clone(&replicas),
            clock: Arc::clone(&clock),
            compression: u8::try_from(
                config.long("share.coordinator.state.topic.compression.codec"),
            )
            .ok()
            .and_then(Compression::from_id)
            .unwrap_or(Compression::None),
            load_buffer_bytes: usize::try_from(config.long("share.coordinator.load.buffer.size"))
                .unwrap_or(1)
                .max(1),
        });

        let shard_config = ShareCoordinatorConfig {
            update_records_per_snapshot: i32::try_from(
                config.long("share.coordinator.snapshot.update.records.per.snapshot"),
            )
            .unwrap_or(i32::MAX),
            cold_partition_snapshot_interval_ms: config
                .long("share.coordinator.cold.partition.snapshot.interval.ms"),
        };

        let write_timeout_ms =
            u64::try_from(config.long("share.coordinator.write.timeout.ms")).unwrap_or(0);
        let new_shard = move |_| LogEpochShard::new(ShareShard::new(shard_config.clone()));
        let coordinator = Arc::new(ShareCoordinator {
            runtime: Arc::new(Runtime::new(log, clock, write_timeout_ms, new_shard)),
            replicas,
            num_partitions: i32::try_from(
                config.long("share.coordinator.state.topic.num.partitions"),
            )
            .unwrap_or(i32::MAX),
            writes: AtomicU64::new(0),
            pruned: Mutex::default(),
            tasks: tokio::runtime::Handle::current(),
        });

        let interval_ms =
            u64::try_from(config.long("share.coordinator.state.topic.prune.interval.ms"))
                .unwrap_or(u64::MAX);
        coordinator.tasks.spawn(boxed(prune_regularly(
            Arc::downgrade(&coordinator),
            Duration::from_millis(interval_ms),
        )));
        coordinator
    }

    pub fn topic_exists(&self) -> bool {
        self.replicas
            .image()
            .topics
            .topic(topic_name::SHARE_GROUP_STATE)
            .is_some()
    }

    /// Returns the partition of `__share_group_state` that keeps the state of a share partition.
    pub(super) fn partition_for(&self, key: &SharePartitionKey) -> i32 {
        let image = self.replicas.image();
        let count = image
            .topics
            .topic(topic_name::SHARE_GROUP_STATE)
            .map(|topic| topic.partition_count());
        key.coordinator_partition(
            count
                .and_then(|count| i32::try_from(count).ok())
                .unwrap_or(self.num_partitions),
        )
    }

    pub(super) fn has_topic_partition(&self, key: &SharePartitionKey) -> bool {
        self.leader_epoch_of(key).is_some()
    }

    fn leader_epoch_of(&self, key: &SharePartitionKey) -> Option<i32> {
        let image = self.replicas.image();
        let topic = image.topics.topic_by_id(key.topic_id)?;
        Some(topic.partition(key.partition)?.leader_epoch)
    }

    /// Runs a write operation on a shard. `what` names it in error messages.
    /// `operation`'s last argument tells whether the key's topic partition exists.
    async fn write<T: Send + 'static>(
        &self,
        key: SharePartitionKey,
        what: &str,
        operation: impl FnOnce(&mut LogEpochShard, Now, SharePartitionKey, bool) -> ShareStateResult<T>
        + Send
        + 'static,
    ) -> Result<T, ShareStateError> {
        let partition = self.partition_for(&key);
        let topic_exists = self.has_topic_partition(&key);
        let answer = self.runtime.write(partition, move |shard, now| {
            match operation(shard, now, key, topic_exists) {
                Ok((answer, effects)) => Ok((Ok(answer), effects)),
                Err(refused) => Ok((Err(refused), Effects::default())),
            }
        });
        answer
            .await
            .unwrap_or_else(|code| Err(operation_error(what, code)))
    }

    /// See [`ShareShard::initialize_state`].
    pub async fn initialize(
        &self,
        key: SharePartitionKey,
        state_epoch: i32,
        start_offset: i64,
    ) -> Result<(), ShareStateError> {
        let log_epoch = self.leader_epoch_of(&key);
        let operation = move |shard: &mut LogEpochShard, now, key, exists| {
            shard
                .states
                .initialize_and_fence(now, key, state_epoch, start_offset, exists)
                .map(|effects| ((), with_log_epochs(effects, |_| log_epoch)))
        };
        self.write(key, "initialize", operation).await
    }

    /// See [`ShareShard::read_state`]. Also returns the log epoch.
    pub async fn read(
        &self,
        key: SharePartitionKey,
        leader_epoch: i32,
    ) -> Result<(ReadState, Option<i32>), ShareStateError> {
        self.write(key, "read", move |shard, now, key, exists| {
            let log_epoch = shard.log_epoch(&key);
            let (state, effects) = shard.states.read_state(now, key, leader_epoch, exists)?;
            Ok(((state, log_epoch), shard.keep_log_epochs(effects)))
        })
        .await
    }

    /// See [`LogEpochShard::write_state`].
    pub async fn write_state(
        &self,
        key: SharePartitionKey,
        write: WriteState,
        log_epoch: Option<i32>,
    ) -> Result<(), ShareStateError> {
        self.writes.fetch_add(1, Ordering::Relaxed);
        let operation = move |shard: &mut LogEpochShard, now, key, exists| {
            shard
                .write_state(now, key, write, log_epoch, exists)
                .map(|effects| ((), effects))
        };
        self.write(key, "write", operation).await
    }

    /// See [`ShareShard::delete_state`].
    pub async fn delete(&self, key: SharePartitionKey) -> Result<(), ShareStateError> {
        let operation = move |shard: &mut LogEpochShard, _, key, exists| {
            let effects = shard.states.delete_state(key, exists)?;
            Ok(((), shard.keep_log_epochs(effects)))
        };
        self.write(key, "delete", operation).await
    }

    /// See [`ShareShard::read_state_summary`].
    pub async fn read_summary(
        &self,
        key: SharePartitionKey,
    ) -> Result<StateSummary, ShareStateError> {
        let partition = self.partition_for(&key);
        let topic_exists = self.has_topic_partition(&key);
        let summary = self.runtime.read_committed(partition, move |view| {
            Some(view.committed.states.read_state_summary(&key, topic_exists))
        });
        summary
            .await
            .unwrap_or_else(|code| Err(operation_error("read", code)))
    }

    /// Removes the states of deleted topics, in the background.
    fn forget_topics(&self, topic_ids: Vec<Uuid>) {
        let topic_ids = Arc::new(topic_ids);
        for partition in self.runtime.partitions() {
            let runtime = Arc::clone(&self.runtime);
            let topic_ids = Arc::clone(&topic_ids);
            self.tasks.spawn(boxed(async move {
                let forgotten = runtime.write(partition, move |shard, _| {
                    let effects = shard.states.on_topics_deleted(&topic_ids);
                    Ok(((), shard.keep_log_epochs(effects)))
                });
                if let Err(error) = forgotten.await {
                    tracing::warn!(
                        partition,
                        %error,
                        "could not delete the share group states of deleted topics"
                    );
                }
            }));
        }
    }

    /// Returns the number of state writes requested since startup.
    pub fn writes(&self) -> u64 {
        self.writes.load(Ordering::Relaxed)
    }

    /// Returns the log start offset of each pruned partition.
    pub fn pruned(&self) -> BTreeMap<i32, i64> {
        self.pruned.lock().clone()
    }

    /// Deletes the redundant records at the beginning of each partition's log.
    async fn prune(&self) {
        let pruned = self.pruned();
        for partition in self.runtime.partitions() {
            let Ok(Some(offset)) = self
                .runtime
                .read(partition, |shard| shard.states.last_redundant_offset())
                .await
            else {
                continue;
            };

            if pruned.get(&partition) == Some(&offset) {
                continue;
            }

            match self.delete_before(partition, offset).await {
                Ok(_) => {
                    self.pruned.lock().insert(partition, offset);
                }
                Err(error) => {
                    tracing::warn!(
                        partition,
                        offset,
                        %error,
                        "the share group state could not be pruned"
                    )
                }
            }
        }
    }

    /// Syncs the log first. The new log start offset is durable within a second, so a power cut
    /// could otherwise take the snapshots after it, and leave no state at all.
    async fn delete_before(&self, partition: i32, offset: i64) -> Result<i64, ErrorCode> {
        let partition = self
            .replicas
            .partition(topic_name::SHARE_GROUP_STATE, partition)?;
        let log = partition.leader_log(-1)?;

        match spawn_blocking(move || log.flush()).await {
            Ok(Ok(())) => partition.delete_records(offset),
            _ => Err(ErrorCode::KafkaStorageError),
        }
    }
}

fn operation_error(what: &str, code: ErrorCode) -> ShareStateError {
    ShareStateError {
        code,
        message: format!("Unable to {what} share group state: {}", code.message()),
    }
}

async fn prune_regularly(coordinator: Weak<ShareCoordinator>, interval: Duration) {
    loop {
        tokio::time::sleep(interval).await;
        let Some(coordinator) = coordinator.upgrade() else {
            return;
        };
        coordinator.prune().await;
    }
}

impl Publisher for ShareCoordinator {
    fn name(&self) -> &str {
        "ShareCoordinator"
    }

    fn publish(&self, delta: &MetadataDelta, _image: &Arc<MetadataImage>) {
        let mut deleted = Vec::new();
        for topic in delta.deleted_topics() {
            if topic.name == topic_name::SHARE_GROUP_STATE {
                topic
                    .partitions
                    .keys()
                    .for_each(|&partition| self.runtime.unload(partition));
            } else {
                deleted.push(topic.id);
            }
        }

        for (topic, changes) in delta
            .changed_topics()
            .filter(|(topic, _)| topic.name == topic_name::SHARE_GROUP_STATE)
        {
            for &partition in &changes.partitions {
                match topic.partition(partition) {
                    Some(registration) if registration.leader == self.replicas.broker_id() => {
                        self.runtime.load(partition, registration.leader_epoch);
                    }
                    _ => self.runtime.unload(partition),
                }
            }
        }

        if !deleted.is_empty() {
            self.forget_topics(deleted);
        }
    }
}
