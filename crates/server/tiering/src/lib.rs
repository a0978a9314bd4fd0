//! Tiered storage (KIP-405): uploads closed segments to an object store, releases them for local
//! deletion, and applies remote retention. Source: `RemoteLogManager`.
//! `docs/internals/steps/tiering.md` has the order of the steps.
//!
//! Invariant: each tiered replica has one task, and only that task changes its remote segments.
//! Invariant: no partition, log or segment list lock is held during an object store request.
//!
//! Lock order: the map of tiered replicas, then the status of one replica.
//!
//! # A segment, from the disk to the bucket
//! 1. A roll wakes the replica's task in `replica.rs`. `tiered-storage/list/view.rs` decides which
//!    work is due, from the segment list and the log's leader epochs.
//! 2. `ownership.rs` checks that the store belongs to this cluster. The crate `tiered-storage`
//!    writes the objects through the crate `object-storage`.
//! 3. `lists.rs` announces the segment in `__remote_log_metadata`, which every broker reads.
//! 4. When local retention is due, each replica verifies that the objects exist in its configured
//!    store, and deletes its local files.

mod deleted_topics;
mod error;
mod internal_topics;
mod limits;
mod lists;
mod log_starts;
mod marker_searches;
mod metadata_retention;
mod ownership;
mod replica;
mod status;
mod switch_off;
mod tier;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_log::storage::log::tier::ReplicaHistory;
use ottla_tiered_storage::backup::ends::RestoredEnds;
use ottla_tiered_storage::list::{ReplicaView, SegmentList, SegmentSpan};
use ottla_tiered_storage::records::{Event, SegmentState};
use ottla_tiered_storage::{ListedSegment, RemoteError, RemoteStorage, SegmentMetadata};
use ottla_wire::common::backoff::Backoff;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

pub use self::error::TieringError;
use self::internal_topics::InternalTopics;
use self::limits::Limits;
pub use self::ownership::clone_detection::incarnation_at;
use self::ownership::{Ownership, clone_detection};
use self::replica::Replica;
use self::status::Warnings;
pub use self::status::{PartitionStatus, Status, TopicCounters};
pub use self::tier::Tier;
use ottla_client_core::nodes::NodeCredentials;
use ottla_control_plane::config::DynamicConfig;
use ottla_control_plane::quorum::ControllerHandle;
use ottla_log::metadata::cache::MetadataCache;
use ottla_replication::partition::Partition;
use ottla_replication::replicas::Replicas;
use ottla_replication::tier::is_tiered;
use ottla_server_common::concurrent::run_concurrently;
use ottla_server_common::tasks::boxed;
use ottla_wire::common::clock::Clock;
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;

/// The maximum number of a partition's segments that are deleted, described or checked at once.
const MAX_SEGMENTS_PER_BATCH: usize = 32;

type Key = (Uuid, i32);

/// A broker's tiered storage manager.
pub struct Tiering {
    tier: Arc<Tier>,
    config: Arc<DynamicConfig>,
    clock: Arc<dyn Clock>,
    controller: ControllerHandle,
    metadata: Arc<MetadataCache>,
    replicas: Arc<Replicas>,
    metadata_topic: InternalTopics,
    ownership: Ownership,
    restored_ends: OnceCell<RestoredEnds>,
    start_queue: log_starts::StartQueue,
    limits: Limits,
    warnings: Warnings,
    tiered: Mutex<BTreeMap<TopicPartition, (Arc<Replica>, AbortHandle)>>,
}

/// The broker components that tiered storage depends on.
pub struct TieringParts {
    pub cluster_id: String,
    pub config: Arc<DynamicConfig>,
    pub controller: ControllerHandle,
    pub metadata: Arc<MetadataCache>,
    pub replicas: Arc<Replicas>,
    pub credentials: NodeCredentials,
}

impl Tier {
    pub fn storage(&self) -> &RemoteStorage {
        &self.settings.storage
    }

    /// Returns the remote segment span that contains `offset`, or else the next span. Fails with
    /// REPLICA_NOT_AVAILABLE until the segment list is loaded.
    pub fn span(
        &self,
        partition: &Partition,
        offset: i64,
    ) -> Result<Option<SegmentSpan>, ErrorCode> {
        self.look(partition, |view| view.span(offset))
    }

    /// Searches a partition's remote segment spans. The inner error is the first offset of a gap.
    pub fn find_span(
        &self,
        partition: &Partition,
        offset: i64,
        wanted: &mut dyn FnMut(i64, bool) -> bool,
    ) -> Result<Result<Option<SegmentSpan>, i64>, ErrorCode> {
        self.look(partition, |view| view.find_span(offset, wanted))
    }

    fn look<T>(
        &self,
        partition: &Partition,
        look: impl FnOnce(ReplicaView<'_>) -> T,
    ) -> Result<T, ErrorCode> {
        let history = partition.log()?.history();
        self.lists
            .with(partition_key(partition), |list| look(view(list, &history)))
            .map_err(|_| ErrorCode::ReplicaNotAvailable)
    }
}

impl Tiering {
    pub fn new(tier: Arc<Tier>, parts: TieringParts) -> Arc<Tiering> {
        let tiering = Arc::new(Tiering {
            metadata_topic: InternalTopics::new(&parts, tier.settings.client.clone()),
            ownership: Ownership::new(InternalTopics::new(&parts, None), parts.cluster_id),
            clock: Arc::clone(&parts.replicas.host().clock),
            config: parts.config,
            controller: parts.controller,
            metadata: parts.metadata,
            replicas: parts.replicas,
            restored_ends: OnceCell::new(),
            start_queue: Default::default(),
            limits: Limits::default(),
            warnings: Warnings::default(),
            tiered: Mutex::default(),
            tier,
        });

        tiering
            .tier
            .running
            .get_or_init(|| Arc::downgrade(&tiering));
        tiering
    }

    pub fn storage(&self) -> &RemoteStorage {
        &self.tier.settings.storage
    }

    pub fn status(&self) -> Status {
        let partitions = self
            .tiered
            .lock()
            .values()
            .map(|(replica, _)| replica.status())
            .collect();
        let problem = self
            .ownership
            .problem(self.interval())
            .or_else(|| self.tier.lists.problem());
        Status {
            problem,
            partitions,
            topics: self.tier.counters(),
        }
    }

    /// Runs all tiering tasks until the future is dropped.
    pub async fn run(self: Arc<Self>) {
        let mut tasks = JoinSet::new();
        tasks.spawn(boxed(lists::follow_metadata_topic(Arc::clone(&self))));
        tasks.spawn(boxed(metadata_retention::run(Arc::clone(&self))));
        tasks.spawn(boxed(deleted_topics::run(Arc::clone(&self))));
        tasks.spawn(boxed(clone_detection::track_broker_locations(Arc::clone(
            &self,
        ))));
        tasks.spawn(boxed(ownership::renew_while_idle(Arc::clone(&self))));

        let mut next_round = Instant::now() + self.interval();
        // The partitions whose replica lags behind the metadata. The next round tries them again.
        let mut unsettled = BTreeSet::new();
        self.tier.updates.wake_all();

        loop {
            let (mut names, wakes_all) = self.tier.updates.take();
            if wakes_all {
                self.storage().limit_index_cache(
                    self.setting("remote.log.index.file.cache.total.size.bytes"),
                );
                names.extend(
                    self.replicas
                        .partitions()
                        .iter()
                        .map(|partition| partition.topic_partition().clone()),
                );
            }

            if Instant::now() >= next_round {
                self.tiered
                    .lock()
                    .values()
                    .for_each(|(replica, _)| replica.wake_if_changed());
                names.append(&mut unsettled);
                next_round = Instant::now() + self.interval();
            }

            unsettled.extend(
                names
                    .into_iter()
                    .filter(|name| !self.reconcile_task(name, &mut tasks)),
            );
            while tasks.try_join_next().is_some() {}
            let _ = tokio::time::timeout_at(next_round, self.tier.updates.arrived()).await;
        }
    }

    /// Starts, wakes or stops a replica's tiering task. Returns false if a stalled disk has delayed
    /// the replica's metadata update.
    fn reconcile_task(self: &Arc<Self>, name: &TopicPartition, tasks: &mut JoinSet<()>) -> bool {
        let image = self.replicas.image();
        let hosted = self.replicas.partition(&name.topic, name.partition).ok();
        let assigned = image
            .topics
            .partition(&name.topic, name.partition)
            .filter(|registration| registration.replicas.contains(&self.broker_id()));
        let is_settled = assigned
            .and(image.topics.topic(&name.topic))
            .map(|topic| topic.id)
            == hosted.as_ref().map(|partition| partition.topic_id());
        let is_clean = |list: &SegmentList| list.is_empty() && list.abandoned_uploads() == 0;
        let has_segments = |partition: &Partition| {
            matches!(
                self.tier.lists.with(partition_key(partition), is_clean),
                Ok(false)
            )
        };
        let wanted = hosted.filter(|partition| {
            is_tiered(&image, &name.topic)
                || self.replicas.is_draining(name)
                || has_segments(partition)
        });

        let mut tiered = self.tiered.lock();
        match (tiered.get(name), wanted) {
            (Some((replica, task)), Some(partition))
                if Arc::ptr_eq(&replica.partition, &partition) && !task.is_finished() =>
            {
                replica.wake()
            }
            (_, wanted) => {
                if let Some((_, task)) = tiered.remove(name) {
                    task.abort();
                }
                if let Some(replica) = wanted.map(Replica::new) {
                    let task =
                        tasks.spawn(boxed(replica::run(Arc::clone(self), Arc::clone(&replica))));
                    tiered.insert(name.clone(), (replica, task));
                    self.tier.lists.want();
                }
            }
        }

        is_settled
    }

    fn broker_id(&self) -> i32 {
        self.replicas.broker_id()
    }

    /// Returns the current value of a config that cannot be negative.
    fn setting(&self, name: &str) -> u64 {
        self.config.current().long(name).unsigned_abs()
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(
            self.setting("remote.log.manager.task.interval.ms")
                .min(u32::MAX.into()),
        )
    }

    fn retry_backoff(&self, failures: u32) -> Duration {
        Backoff::new(Duration::from_millis(250), self.interval()).exact(failures)
    }

    /// Waits for the active controller's current metadata, so that a paused or partitioned broker
    /// does not delete based on stale state.
    async fn catch_up_with_controller(&self) -> Result<(), TieringError> {
        if self.controller.wait_until_caught_up().await {
            Ok(())
        } else {
            Err("the active controller does not answer".into())
        }
    }

    /// Returns how many leading `spans` exist in the object store, and the error for the next one.
    async fn confirm(&self, spans: &[SegmentSpan]) -> (usize, Result<(), RemoteError>) {
        let mut found = 0;
        for batch in spans.chunks(MAX_SEGMENTS_PER_BATCH) {
            for result in run_concurrently((0..batch.len()).collect(), |at: usize| {
                self.storage().confirm(&batch[at].segment)
            })
            .await
            {
                if result.is_err() {
                    return (found, result);
                }
                found += 1;
            }
        }
        (found, Ok(()))
    }

    /// Writes a state change of one partition's segments to `__remote_log_metadata`.
    async fn announce(
        &self,
        segments: &[SegmentMetadata],
        state: SegmentState,
    ) -> Result<(), TieringError> {
        self.write(
            segments
                .iter()
                .map(|segment| Event::new(segment, state))
                .collect(),
        )
        .await
    }

    /// Deletes segments of one partition. Checks `may_go_on` against fresh metadata before and
    /// after recording the deletion, because nothing fences a former leader's write.
    async fn delete(
        &self,
        segments: &[SegmentMetadata],
        may_go_on: &(dyn Fn() -> bool + Sync),
    ) -> Result<(), TieringError> {
        let Some(first) = segments.first() else {
            return Ok(());
        };

        let _turn = self
            .limits
            .deletions
            .permit(self.setting("remote.log.manager.expiration.thread.pool.size"))
            .await;
        if !self.may_delete(may_go_on).await? {
            return Ok(());
        }

        let unannounced: Vec<SegmentMetadata> =
            self.tier
                .lists
                .with((first.topic_id, first.partition), |list| {
                    segments
                        .iter()
                        .filter(|segment| {
                            list.state(segment.id)
                                .is_some_and(|state| state != SegmentState::DeleteStarted)
                        })
                        .cloned()
                        .collect()
                })?;

        self.announce(&unannounced, SegmentState::DeleteStarted)
            .await?;
        if !self.may_delete(may_go_on).await? {
            return Ok(());
        }

        let results = run_concurrently((0..segments.len()).collect(), |at: usize| {
            self.storage().delete(&segments[at])
        })
        .await;
        let deleted: Vec<SegmentMetadata> = segments
            .iter()
            .zip(&results)
            .filter(|(_, result)| result.is_ok())
            .map(|(segment, _)| segment.clone())
            .collect();
        self.tier.count(&first.topic, |counters| {
            counters.delete_requests += segments.len() as u64;
            counters.delete_errors += (segments.len() - deleted.len()) as u64;
        });
        self.announce(&deleted, SegmentState::DeleteFinished)
            .await?;
        results
            .into_iter()
            .try_for_each(|result| result.map_err(TieringError::from))
    }

    /// Deletes segments that are in the store but not in the remote segment list.
    async fn delete_unlisted(
        &self,
        segments: &[ListedSegment],
        may_go_on: &(dyn Fn() -> bool + Sync),
    ) -> Result<(), TieringError> {
        for batch in segments.chunks(MAX_SEGMENTS_PER_BATCH) {
            if !self.may_delete(may_go_on).await? {
                break;
            }
            let results = run_concurrently((0..batch.len()).collect(), |at: usize| {
                self.storage().delete_listed(&batch[at])
            })
            .await;
            results
                .into_iter()
                .try_for_each(|result| result.map_err(TieringError::from))?;
        }
        Ok(())
    }

    async fn may_delete(
        &self,
        may_go_on: &(dyn Fn() -> bool + Sync),
    ) -> Result<bool, TieringError> {
        self.owns_bucket().await?;
        self.catch_up_with_controller().await?;
        Ok(may_go_on())
    }
}

fn partition_key(partition: &Partition) -> Key {
    (partition.topic_id(), partition.topic_partition().partition)
}

fn view<'a>(list: &'a SegmentList, history: &'a ReplicaHistory) -> ReplicaView<'a> {
    ReplicaView {
        list,
        epochs: &history.epochs,
        log_start_offset: history.log_start_offset,
        local_log_start_offset: history.local_log_start_offset,
        log_end_offset: history.log_end_offset,
        without: &[],
    }
}

/// Returns an id from fresh entropy, because a cloned VM would repeat a seeded generator.
fn new_id() -> Uuid {
    Uuid::random(&mut Random::from_entropy())
}
