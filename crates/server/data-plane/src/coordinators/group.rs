//! The group coordinator on this broker. It checks each request and passes it to the shard that
//! owns the group; each shard keeps its state in one partition of `__consumer_offsets`. Source:
//! `GroupCoordinatorService`.
//!
//! As a metadata [`Publisher`], the coordinator loads a shard for each partition that this broker
//! leads. It returns COORDINATOR_LOAD_IN_PROGRESS while loading, and NOT_COORDINATOR for other
//! partitions. It must be registered after [`Replicas`], whose partitions it reads.

use std::sync::Arc;
use std::time::Duration;

use ottla_control_plane::config::{BrokerConfig, DynamicConfig};
use ottla_coordinator::group::config::{Bounded, GroupCoordinatorConfig, MigrationPolicy};
use ottla_coordinator::group::consumer::{RegexResolution, resolve_regexes};
use ottla_coordinator::group::modern::assignor;
use ottla_coordinator::group::modern::topics::TopicsDelta;
use ottla_coordinator::group::streams::{
    StreamsError, StreamsHeartbeatAnswer, validate_streams_group_heartbeat,
};
use ottla_coordinator::group::{
    ClientContext, GroupShard, GroupType, ParkedResponse, validate_consumer_group_heartbeat,
    validate_join_group,
};
use ottla_coordinator::runtime::{Effects, Runtime, TransactionMarker, TransactionalProducer};
use ottla_coordinator::{
    StreamsSettings, TopicRetention, describe_group, describe_streams_group, java_hash,
    list_groups, update_topology_description,
};
use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::features;
use ottla_log::metadata::image::{ConfigResource, ConfigResourceType, MetadataImage};
use ottla_log::metadata::publisher::Publisher;
use ottla_replication::replicas::Replicas;
use ottla_server_common::concurrent::run_concurrently;
use ottla_server_common::request_context::RequestContext;
use ottla_server_common::tasks::boxed;
use ottla_wire::common::clock::Clock;
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_name;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::consumer_group_describe_response::DescribedGroup as ConsumerDescribedGroup;
use ottla_wire::protocol::messages::delete_groups_response::DeletableGroupResult;
use ottla_wire::protocol::messages::describe_groups_response::DescribedGroup;
use ottla_wire::protocol::messages::list_groups_response::ListedGroup;
use ottla_wire::protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_wire::protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use ottla_wire::protocol::messages::streams_group_describe_response::DescribedGroup as StreamsDescribedGroup;
use ottla_wire::protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest,
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    StreamsGroupHeartbeatRequest, StreamsGroupTopologyDescriptionUpdateRequest, SyncGroupRequest,
    SyncGroupResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use parking_lot::Mutex;

use super::log::CoordinatorLog;
use crate::access::TopicFilter;

/// The delay of a heartbeat response that changes the assignment after a subscription change.
///
/// Works around a bug in librdkafka (2.16, KIP-848): if a response that revokes partitions arrives
/// between back-to-back `subscribe()` and `unsubscribe()` calls, the client leaves the group and
/// never rejoins. Kafka's coordinator is usually too slow to trigger this. The delay is cheap,
/// because the next assignment takes far longer.
const RESUBSCRIPTION_LINGER: Duration = Duration::from_millis(50);

pub struct GroupCoordinator {
    pub(crate) runtime: Arc<Runtime<GroupShard, CoordinatorLog>>,
    config: GroupCoordinatorConfig,
    /// Whether `group.coordinator.rebalance.protocols` includes the consumer protocol.
    consumer_protocol_enabled: bool,
    /// Whether `group.coordinator.rebalance.protocols` includes the streams protocol.
    streams_protocol_enabled: bool,
    keeps_topology_descriptions: bool,
    newest: Arc<Mutex<ShardInputs>>,
    dynamic_config: Arc<DynamicConfig>,
    replicas: Arc<Replicas>,
    tasks: tokio::runtime::Handle,
}

/// The metadata and configs used to initialize a new shard.
struct ShardInputs {
    image: Arc<MetadataImage>,
    config: GroupCoordinatorConfig,
}

/// What the metrics need of a group. It takes a small part of the group's own memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSummary {
    pub group_id: String,
    pub group_type: GroupType,
    pub state: &'static str,
    pub members: usize,
    pub last_commit_ms: i64,
    /// Each topic, with its partitions and their committed offsets.
    pub offsets: Vec<(String, Vec<(i32, i64)>)>,
}

impl GroupCoordinator {
    /// Creates a coordinator; the first metadata update adds its shards. Requires a tokio runtime.
    pub fn new(
        dynamic_config: Arc<DynamicConfig>,
        clock: Arc<dyn Clock>,
        replicas: Arc<Replicas>,
    ) -> GroupCoordinator {
        let config = dynamic_config.static_config();
        let group_config = group_config(config);

        let log = Arc::new(CoordinatorLog {
            topic: topic_name::CONSUMER_OFFSETS,
            replicas: Arc::clone(&replicas),
            clock: Arc::clone(&clock),
            compression: u8::try_from(config.offsets_topic_compression_codec)
                .ok()
                .and_then(Compression::from_id)
                .unwrap_or(Compression::None),
            load_buffer_bytes: usize::try_from(config.offsets_load_buffer_size)
                .unwrap_or(1)
                .max(1),
        });

        let commit_timeout_ms = group_config.offsets_commit_timeout_ms;
        let newest = Arc::new(Mutex::new(ShardInputs {
            image: Arc::default(),
            config: group_config.clone(),
        }));
        let of_new_shards = Arc::clone(&newest);
        let streams = streams_settings(config);
        let keeps_topology_descriptions = streams.keeps_descriptions;

        let configs = Arc::clone(&dynamic_config);
        let topic_retention =
            (!config.originals().contains_key("offsets.retention.minutes")).then(|| {
                TopicRetention(Arc::new(move |image, topic| {
                    configs.log_config(image, topic)
                }))
            });

        let new_shard = move |_| {
            let newest = of_new_shards.lock();
            let mut shard = GroupShard::new(
                newest.config.clone(),
                Arc::clone(&newest.image),
                Random::from_entropy(),
            );
            streams.apply_to(&mut shard);
            if let Some(retention) = &topic_retention {
                retention.apply_to(&mut shard);
            }
            shard
        };

        GroupCoordinator {
            runtime: Arc::new(Runtime::new(log, clock, commit_timeout_ms, new_shard)),
            config: group_config,
            consumer_protocol_enabled: is_protocol_enabled(config, "consumer"),
            streams_protocol_enabled: is_protocol_enabled(config, "streams"),
            keeps_topology_descriptions,
            newest,
            dynamic_config,
            replicas,
            tasks: tokio::runtime::Handle::current(),
        }
    }

    /// Returns a group's `__consumer_offsets` partition. Uses the configured partition count until
    /// the topic exists.
    pub(crate) fn partition_for(&self, group_id: &str) -> i32 {
        let image = self.replicas.image();
        let count = image
            .topics
            .topic(topic_name::CONSUMER_OFFSETS)
            .map(|topic| topic.partition_count());
        let count = count
            .and_then(|count| i32::try_from(count).ok())
            .unwrap_or(self.config.offsets_topic_num_partitions);
        java_hash::partition_for(group_id, count)
    }

    /// Returns a function that resolves a shard's pending regex subscriptions in the background,
    /// matching only the topics `visible` to the member that triggered it.
    fn regex_resolver(
        &self,
        partition: i32,
        visible: Option<TopicFilter>,
    ) -> impl FnOnce(&mut GroupShard) + Send + 'static {
        let runtime = Arc::clone(&self.runtime);
        let tasks = self.tasks.clone();
        move |shard| {
            while let Some(resolution) = shard.take_regex_resolution() {
                tasks.spawn(boxed(resolve(
                    Arc::clone(&runtime),
                    partition,
                    resolution,
                    visible.clone(),
                )));
            }
        }
    }

    /// Handles JoinGroup. If `visible` is set, regex subscriptions match only the topics that pass
    /// it.
    pub async fn join_group(
        &self,
        ctx: &RequestContext,
        request: JoinGroupRequest,
        visible: Option<TopicFilter>,
    ) -> JoinGroupResponse {
        let failed = |member_id: String, error: ErrorCode| JoinGroupResponse {
            member_id,
            error_code: error.code(),
            ..JoinGroupResponse::default()
        };
        if let Err(error) = validate_join_group(&self.config, &request) {
            return failed(request.member_id, error);
        }

        let client = client_context(ctx);
        let partition = self.partition_for(&request.group_id);
        let resolve_regexes = self.regex_resolver(partition, visible);
        let parked = self.runtime.park(partition, move |shard, now, waiter| {
            let effects = shard.join_group(now, &client, request, waiter);
            resolve_regexes(shard);
            effects
        });

        match parked.await {
            Ok(ParkedResponse::Join(response)) => response,
            Ok(ParkedResponse::Sync(_)) => failed(String::new(), ErrorCode::UnknownServerError),
            Err(error) => failed(String::new(), error),
        }
    }

    pub async fn sync_group(&self, request: SyncGroupRequest) -> SyncGroupResponse {
        let failed = |error: ErrorCode| SyncGroupResponse {
            error_code: error.code(),
            ..SyncGroupResponse::default()
        };
        if request.group_id.is_empty() {
            return failed(ErrorCode::InvalidGroupId);
        }
        let partition = self.partition_for(&request.group_id);
        match self
            .runtime
            .park(partition, move |shard, now, waiter| {
                shard.sync_group(now, request, waiter)
            })
            .await
        {
            Ok(ParkedResponse::Sync(response)) => response,
            Ok(ParkedResponse::Join(_)) => failed(ErrorCode::UnknownServerError),
            Err(error) => failed(error),
        }
    }

    pub(crate) async fn heartbeat(&self, request: HeartbeatRequest) -> Result<(), ErrorCode> {
        if request.group_id.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        let partition = self.partition_for(&request.group_id);
        // Skips the wait for replication, so that a slow replica cannot expire a member.
        match self
            .runtime
            .run_now(partition, move |shard, now| shard.heartbeat(now, &request))
            .await
        {
            Ok(answer) => answer,
            // Accept the heartbeat: a loading shard cannot check the member, but it most likely
            // exists.
            Err(ErrorCode::CoordinatorLoadInProgress) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns whether configs and cluster features enable the consumer protocol (KIP-848).
    pub fn is_consumer_protocol_enabled(&self) -> bool {
        self.consumer_protocol_enabled
            && self
                .replicas
                .image()
                .features
                .level(features::GROUP_VERSION)
                >= 1
    }

    /// Handles ConsumerGroupHeartbeat. If `visible` is set, regex subscriptions match only the
    /// topics that pass it.
    pub(crate) async fn consumer_group_heartbeat(
        &self,
        ctx: &RequestContext,
        request: ConsumerGroupHeartbeatRequest,
        visible: Option<TopicFilter>,
    ) -> ConsumerGroupHeartbeatResponse {
        let failed =
            |error: ErrorCode, error_message: Option<String>| ConsumerGroupHeartbeatResponse {
                error_code: error.code(),
                error_message,
                ..ConsumerGroupHeartbeatResponse::default()
            };

        if let Err(error) =
            validate_consumer_group_heartbeat(&self.config, &request, ctx.api_version)
        {
            return failed(error.error, Some(error.message));
        }

        let client = client_context(ctx);
        let partition = self.partition_for(&request.group_id);
        let resolve_regexes = self.regex_resolver(partition, visible);
        let changes_subscription = request.member_epoch > 0
            && (request.subscribed_topic_names.is_some()
                || request.subscribed_topic_regex.is_some());
        let beat = self.runtime.write(partition, move |shard, now| {
            let answer = shard.consumer_group_heartbeat(now, &client, request);
            resolve_regexes(shard);
            Ok(answer)
        });
        let response = beat
            .await
            .unwrap_or_else(|error| failed(error, Some(error.message().to_owned())));

        // Works around a race in librdkafka; see `RESUBSCRIPTION_LINGER`.
        if changes_subscription && response.assignment.is_some() {
            tokio::time::sleep(RESUBSCRIPTION_LINGER).await;
            ctx.waited.add(RESUBSCRIPTION_LINGER);
        }

        response
    }

    pub async fn describe_consumer_groups(
        &self,
        group_ids: Vec<String>,
    ) -> Vec<ConsumerDescribedGroup> {
        let described = run_concurrently(group_ids, |group_id| async move {
            let failed = |group_id: String, error: ErrorCode| ConsumerDescribedGroup {
                group_id,
                error_code: error.code(),
                ..ConsumerDescribedGroup::default()
            };
            if group_id.is_empty() {
                return failed(group_id, ErrorCode::InvalidGroupId);
            }

            let partition = self.partition_for(&group_id);
            let id = group_id.clone();
            let group = self
                .runtime
                .read_committed(partition, move |view| {
                    Some(view.committed.describe_consumer_group(&id))
                })
                .await;
            group.unwrap_or_else(|error| failed(group_id, error))
        });

        described.await
    }

    /// Returns whether configs and cluster features enable the streams protocol (KIP-1071).
    pub fn is_streams_protocol_enabled(&self) -> bool {
        self.streams_protocol_enabled
            && self
                .replicas
                .image()
                .features
                .level(features::STREAMS_VERSION)
                >= 1
    }

    pub async fn streams_group_heartbeat(
        &self,
        ctx: &RequestContext,
        request: StreamsGroupHeartbeatRequest,
    ) -> StreamsHeartbeatAnswer {
        if let Err(error) = validate_streams_group_heartbeat(&request) {
            return error.into();
        }
        let client = client_context(ctx);
        let partition = self.partition_for(&request.group_id);
        let beat = self.runtime.write(partition, move |shard, now| {
            Ok(shard.streams_group_heartbeat(now, &client, request))
        });
        beat.await.unwrap_or_else(StreamsHeartbeatAnswer::from)
    }

    pub fn streams_heartbeat_interval_ms(&self, group_id: &str) -> i32 {
        let image = self.replicas.image();
        let own = image.configs.value(
            &ConfigResource::group(group_id),
            "streams.heartbeat.interval.ms",
        );
        self.config.streams_heartbeat_interval_ms.for_group(own)
    }

    pub async fn update_topology_description(
        &self,
        request: StreamsGroupTopologyDescriptionUpdateRequest,
    ) -> Result<(), StreamsError> {
        let refuse = |code, message: &str| {
            Err(StreamsError {
                code,
                message: Some(message.to_owned()),
            })
        };

        if !self.keeps_topology_descriptions {
            return refuse(
                ErrorCode::UnsupportedVersion,
                "The broker has no streams group topology description plugin configured.",
            );
        }

        if request.member_id.trim().is_empty() {
            return refuse(ErrorCode::InvalidRequest, "MemberId can't be empty.");
        }
        if request.group_id.trim().is_empty() {
            return refuse(ErrorCode::InvalidRequest, "GroupId can't be empty.");
        }

        let partition = self.partition_for(&request.group_id);
        let stored = self.runtime.run_now(partition, move |shard, _| {
            update_topology_description(shard, request)
        });
        stored.await.map_err(|code| StreamsError {
            code,
            message: None,
        })?
    }

    pub async fn describe_streams_groups(
        &self,
        group_ids: Vec<String>,
        with_description: bool,
    ) -> Vec<StreamsDescribedGroup> {
        let described = run_concurrently(group_ids, |group_id| async move {
            let failed = |group_id: String, error: ErrorCode| StreamsDescribedGroup {
                group_id,
                error_code: error.code(),
                ..StreamsDescribedGroup::default()
            };
            if group_id.is_empty() {
                return failed(group_id, ErrorCode::InvalidGroupId);
            }

            let partition = self.partition_for(&group_id);
            let id = group_id.clone();
            let group = self
                .runtime
                .read_committed(partition, move |view| {
                    Some(describe_streams_group(view, &id, with_description))
                })
                .await;
            group.unwrap_or_else(|error| failed(group_id, error))
        });

        described.await
    }

    /// Removes members from their group. `request` has the form of version 3 and later.
    pub async fn leave_group(&self, request: LeaveGroupRequest) -> LeaveGroupResponse {
        let failed = |error: ErrorCode| LeaveGroupResponse {
            error_code: error.code(),
            ..LeaveGroupResponse::default()
        };
        if request.group_id.is_empty() {
            return failed(ErrorCode::InvalidGroupId);
        }
        let partition = self.partition_for(&request.group_id);
        match self
            .runtime
            .write(partition, move |shard, now| {
                Ok(shard.leave_group(now, &request))
            })
            .await
        {
            Ok(response) => response,
            Err(error) => failed(error),
        }
    }

    /// Stores a group's offsets. The topics must exist, and have both name and id set.
    pub(crate) async fn commit_offsets(
        &self,
        ctx: &RequestContext,
        request: OffsetCommitRequest,
    ) -> Result<OffsetCommitResponse, ErrorCode> {
        let client = client_context(ctx);
        let partition = self.partition_for(&request.group_id);
        self.runtime
            .submit_batchable(partition, move |shard, now| {
                shard.commit_offsets(now, &client, &request)
            })
            .await
    }

    /// Stores a group's offsets within the producer's transaction. The topics must exist.
    pub(crate) async fn commit_transactional_offsets(
        &self,
        ctx: &RequestContext,
        producer: TransactionalProducer,
        request: TxnOffsetCommitRequest,
    ) -> Result<TxnOffsetCommitResponse, ErrorCode> {
        let partition = self.partition_for(&request.group_id);
        let api_version = ctx.api_version;
        let commit = move |shard: &mut GroupShard, now| {
            shard.commit_transactional_offsets(now, api_version, &request)
        };
        self.runtime
            .write_in_transaction(partition, producer, commit)
            .await
    }

    /// Writes a transaction marker to a `__consumer_offsets` partition. The write starts
    /// immediately, and the future resolves when the marker is committed.
    pub(crate) fn end_transaction(
        &self,
        partition: i32,
        marker: TransactionMarker,
    ) -> impl Future<Output = Result<(), ErrorCode>> + use<> {
        let ended = self.runtime.end_transaction(partition, marker);
        async move {
            ended.await.map_err(|error| match error {
                // The marker's sender expects partition errors, not coordinator errors.
                ErrorCode::CoordinatorNotAvailable
                | ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::NotCoordinator => ErrorCode::NotLeaderOrFollower,
                error => error,
            })
        }
    }

    /// Returns a group's committed offsets. `request` must identify topics by name. The caller must
    /// add any group-level error to the response.
    pub async fn fetch_offsets(
        &self,
        request: OffsetFetchRequestGroup,
        require_stable: bool,
    ) -> Result<OffsetFetchResponseGroup, ErrorCode> {
        let partition = self.partition_for(&request.group_id);
        let fetched = self.runtime.read_committed(partition, move |view| {
            let fetch = |shard: &GroupShard| shard.fetch_offsets(&request, require_stable);
            if require_stable {
                view.stable(fetch)
            } else {
                view.acknowledged(fetch)
            }
        });
        // Consumers before 3.9 retry NOT_COORDINATOR here, but not COORDINATOR_NOT_AVAILABLE.
        fetched.await.map_err(|error| {
            if error == ErrorCode::CoordinatorNotAvailable {
                ErrorCode::NotCoordinator
            } else {
                error
            }
        })
    }

    /// Deletes a group's offsets of topics. The topics in `request` must exist.
    pub async fn delete_offsets(&self, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
        let failed = |error: ErrorCode| OffsetDeleteResponse {
            error_code: error.code(),
            ..OffsetDeleteResponse::default()
        };
        if request.group_id.is_empty() {
            return failed(ErrorCode::InvalidGroupId);
        }
        let partition = self.partition_for(&request.group_id);
        match self
            .runtime
            .write(partition, move |shard, _| shard.delete_offsets(&request))
            .await
        {
            Ok(response) => response,
            Err(error) => failed(error),
        }
    }

    pub async fn describe_groups(
        &self,
        group_ids: Vec<String>,
        api_version: i16,
    ) -> Vec<DescribedGroup> {
        let described = run_concurrently(group_ids, |group_id| async move {
            let partition = self.partition_for(&group_id);
            let id = group_id.clone();
            let group = self
                .runtime
                .read_committed(partition, move |view| {
                    Some(describe_group(view, &id, api_version))
                })
                .await;
            group.unwrap_or_else(|error| DescribedGroup {
                group_id,
                error_code: error.code(),
                ..DescribedGroup::default()
            })
        });
        described.await
    }

    pub async fn list_groups(
        &self,
        states_filter: Vec<String>,
        types_filter: Vec<String>,
    ) -> Result<Vec<ListedGroup>, ErrorCode> {
        let states = Arc::new(states_filter);
        let types = Arc::new(types_filter);
        let of_partitions = run_concurrently(self.runtime.partitions(), |partition| {
            let states = Arc::clone(&states);
            let types = Arc::clone(&types);
            self.runtime.read_committed(partition, move |view| {
                Some(list_groups(view, &states, &types))
            })
        });
        let mut groups = Vec::new();
        for listed in of_partitions.await {
            match listed {
                Ok(listed) => groups.extend(listed),
                // Another broker leads this partition now, and lists its groups.
                Err(ErrorCode::NotCoordinator) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(groups)
    }

    /// Returns every group in the loaded shards. May reflect unreplicated state.
    pub async fn summaries(&self) -> Vec<GroupSummary> {
        let mut all = Vec::new();
        for partition in self.runtime.partitions() {
            let read = self.runtime.run_now(partition, |shard, _| {
                let groups = shard.groups().map(|group| {
                    let mut summary = GroupSummary {
                        group_id: group.group_id().to_owned(),
                        group_type: group.group_type(),
                        state: group.state_name(),
                        members: group.member_count(),
                        last_commit_ms: 0,
                        offsets: Vec::new(),
                    };

                    for (topic, index, committed) in shard.offsets().of_group(group.group_id()) {
                        let offset = (index, committed.committed_offset);
                        match summary.offsets.last_mut() {
                            Some((last, offsets)) if last == topic => offsets.push(offset),
                            _ => summary.offsets.push((topic.to_owned(), vec![offset])),
                        }
                        summary.last_commit_ms =
                            summary.last_commit_ms.max(committed.commit_timestamp_ms);
                    }

                    summary
                });

                groups.collect::<Vec<_>>()
            });
            all.extend(self.read_unless_stalled(partition, read).await);
        }

        all
    }

    /// Returns the result of `read`, or an empty list if it fails or the shard's disk has stalled.
    async fn read_unless_stalled<T>(
        &self,
        partition: i32,
        read: impl Future<Output = Result<Vec<T>, ErrorCode>>,
    ) -> Vec<T> {
        let hosted = self
            .replicas
            .partition(topic_name::CONSUMER_OFFSETS, partition);
        let is_stalled = || {
            hosted
                .as_ref()
                .is_ok_and(|partition| partition.is_stalled() || partition.disk().is_none())
        };
        if is_stalled() {
            Vec::new()
        } else {
            ottla_log::workers::run_unless_stalled(is_stalled, read)
                .await
                .and_then(Result::ok)
                .unwrap_or_default()
        }
    }

    pub async fn delete_groups(&self, group_ids: Vec<String>) -> Vec<DeletableGroupResult> {
        let results = run_concurrently(group_ids, |group_id| async move {
            let partition = self.partition_for(&group_id);
            let ids = vec![group_id.clone()];
            let deleted = self
                .runtime
                .write(partition, move |shard, _| Ok(shard.delete_groups(&ids)))
                .await;
            deleted.unwrap_or_else(|error| {
                vec![DeletableGroupResult {
                    group_id,
                    error_code: error.code(),
                    ..Default::default()
                }]
            })
        });
        results.await.into_iter().flatten().collect()
    }

    /// Removes the offsets of deleted topics, in the background.
    fn forget_topics(&self, deleted: Vec<(String, Uuid)>) {
        let deleted = Arc::new(deleted);
        for partition in self.runtime.partitions() {
            let runtime = Arc::clone(&self.runtime);
            let deleted = Arc::clone(&deleted);
            self.tasks.spawn(boxed(async move {
                let forgotten = runtime
                    .write(partition, move |shard, _| {
                        Ok(((), shard.on_topics_deleted(&deleted)))
                    })
                    .await;
                if let Err(error) = forgotten {
                    tracing::warn!(
                        partition,
                        %error,
                        "could not delete the offsets of deleted topics"
                    );
                }
            }));
        }
    }
}

impl Publisher for GroupCoordinator {
    fn name(&self) -> &str {
        "GroupCoordinator"
    }

    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        // Set before any shard is loaded, so that new shards start with the latest image.
        self.newest.lock().image = Arc::clone(image);

        if delta
            .changed_configs()
            .iter()
            .any(|resource| resource.type_ == ConfigResourceType::Broker)
        {
            let config = group_config(&self.dynamic_config.current());
            self.newest.lock().config = config.clone();
            self.runtime.tell_all(move |shard, _| {
                shard.set_config(config.clone());
                Effects::default()
            });
        }

        let mut deleted = Vec::new();
        for topic in delta.deleted_topics() {
            if topic.name == topic_name::CONSUMER_OFFSETS {
                topic
                    .partitions
                    .keys()
                    .for_each(|&partition| self.runtime.unload(partition));
            } else {
                deleted.push((topic.name.clone(), topic.id));
            }
        }

        for (topic, changes) in delta
            .changed_topics()
            .filter(|(topic, _)| topic.name == topic_name::CONSUMER_OFFSETS)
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

        let mut topics = TopicsDelta::default();
        for (topic, changes) in delta.changed_topics() {
            topics.created |= changes.created;
            topics.changed.insert(topic.name.clone());
        }

        topics
            .changed
            .extend(delta.deleted_topics().map(|topic| topic.name.clone()));
        let image = Arc::clone(image);
        self.runtime.tell_all(move |shard, _| {
            shard.on_new_metadata_image(Arc::clone(&image), &topics);
            Effects::default()
        });
        if !deleted.is_empty() {
            self.forget_topics(deleted);
        }
    }
}

/// Resolves a group's regex subscriptions outside its shard, and passes the shard the result.
async fn resolve(
    runtime: Arc<Runtime<GroupShard, CoordinatorLog>>,
    partition: i32,
    resolution: RegexResolution,
    visible: Option<TopicFilter>,
) {
    let group_id = resolution.group_id.clone();
    let resolving = tokio::task::spawn_blocking(move || {
        let mut resolved = resolve_regexes(&resolution);
        if let Some(is_visible) = visible {
            resolved
                .values_mut()
                .for_each(|regex| regex.topics.retain(|topic| is_visible(topic)));
        }
        resolved
    });
    let resolved = resolving.await.ok();
    let stored = runtime
        .write(partition, move |shard, now| {
            Ok(((), shard.regexes_resolved(now, &group_id, resolved)))
        })
        .await;
    if let Err(error) = stored {
        tracing::debug!(partition, %error, "resolved regular expressions could not be stored");
    }
}

pub(crate) fn client_context(ctx: &RequestContext) -> ClientContext {
    ClientContext {
        client_id: ctx.client_id.clone().unwrap_or_default(),
        client_host: ctx.client_host(),
        api_version: ctx.api_version,
    }
}

/// Returns the config `group.KIND.SETTING` with its limits `group.KIND.min.SETTING` and
/// `group.KIND.max.SETTING`.
fn bounded_config(config: &BrokerConfig, kind: &str, setting: &str) -> Bounded {
    Bounded {
        default: int_config(config, &format!("group.{kind}.{setting}")),
        min: int_config(config, &format!("group.{kind}.min.{setting}")),
        max: int_config(config, &format!("group.{kind}.max.{setting}")),
    }
}

fn int_config(config: &BrokerConfig, name: &str) -> i32 {
    i32::try_from(config.long(name)).unwrap_or(i32::MAX)
}

fn is_protocol_enabled(config: &BrokerConfig, protocol: &str) -> bool {
    config
        .value("group.coordinator.rebalance.protocols")
        .as_list()
        .is_some_and(|names| names.iter().any(|name| name == protocol))
}

/// Returns the names of the configured assignors, which may be given as Java classes.
fn consumer_assignors(config: &BrokerConfig) -> Vec<String> {
    let named = config
        .value("group.consumer.assignors")
        .as_list()
        .unwrap_or_default();
    let mut names = Vec::with_capacity(named.len());
    for name in named {
        match assignor::consumer_assignor(name) {
            Some(assignor) => names.push(assignor.name().to_owned()),
            None => tracing::error!(
                assignor = name,
                "group.consumer.assignors names an assignor that is not built in"
            ),
        }
    }
    names
}

fn streams_settings(config: &BrokerConfig) -> StreamsSettings {
    let plugin = config
        .value("group.streams.topology.description.plugin.class")
        .to_text();
    StreamsSettings {
        task_offset_interval_ms: Bounded {
            default: int_config(config, "group.streams.task.offset.interval.ms"),
            min: int_config(config, "group.streams.min.task.offset.interval.ms"),
            max: i32::MAX,
        },
        acceptable_recovery_lag: config.long("group.streams.acceptable.recovery.lag"),
        rack_tags: config
            .value("group.streams.rack.aware.assignment.tags")
            .as_list()
            .unwrap_or_default()
            .to_vec(),
        // Startup rejects every plugin class except the built-in one.
        keeps_descriptions: plugin.is_some_and(|class| !class.is_empty()),
    }
}

fn group_config(config: &BrokerConfig) -> GroupCoordinatorConfig {
    GroupCoordinatorConfig {
        min_session_timeout_ms: config.group_min_session_timeout_ms,
        max_session_timeout_ms: config.group_max_session_timeout_ms,
        initial_rebalance_delay_ms: config.group_initial_rebalance_delay_ms,
        max_size: usize::try_from(config.group_max_size).unwrap_or(0),
        offset_metadata_max_size: usize::try_from(config.long("offset.metadata.max.bytes"))
            .unwrap_or(0),
        offsets_retention_ms: i64::from(config.offsets_retention_minutes) * 60_000,
        offsets_retention_check_interval_ms: config.offsets_retention_check_interval_ms,
        offsets_topic_num_partitions: config.offsets_topic_num_partitions,
        offsets_topic_replication_factor: config.offsets_topic_replication_factor,
        offsets_topic_segment_bytes: config.offsets_topic_segment_bytes,
        offsets_commit_timeout_ms: u64::try_from(config.offsets_commit_timeout_ms).unwrap_or(0),
        consumer_session_timeout_ms: bounded_config(config, "consumer", "session.timeout.ms"),
        consumer_heartbeat_interval_ms: bounded_config(config, "consumer", "heartbeat.interval.ms"),
        consumer_assignment_interval_ms: bounded_config(
            config,
            "consumer",
            "assignment.interval.ms",
        ),
        streams_session_timeout_ms: bounded_config(config, "streams", "session.timeout.ms"),
        streams_heartbeat_interval_ms: bounded_config(config, "streams", "heartbeat.interval.ms"),
        streams_assignment_interval_ms: bounded_config(config, "streams", "assignment.interval.ms"),
        streams_initial_rebalance_delay_ms: Bounded {
            default: int_config(config, "group.streams.initial.rebalance.delay.ms"),
            min: 0,
            max: i32::MAX,
        },
        streams_num_standby_replicas: Bounded {
            default: int_config(config, "group.streams.num.standby.replicas"),
            min: 0,
            max: int_config(config, "group.streams.max.standby.replicas"),
        },
        streams_max_size: usize::try_from(config.long("group.streams.max.size")).unwrap_or(0),
        consumer_max_size: usize::try_from(config.long("group.consumer.max.size")).unwrap_or(0),
        consumer_assignors: consumer_assignors(config),
        consumer_migration_policy: MigrationPolicy::parse(
            config
                .value("group.consumer.migration.policy")
                .as_str()
                .unwrap_or_default(),
        ),
        consumer_regex_refresh_interval_ms: config.long("group.consumer.regex.refresh.interval.ms"),
        share_session_timeout_ms: bounded_config(config, "share", "session.timeout.ms"),
        share_heartbeat_interval_ms: bounded_config(config, "share", "heartbeat.interval.ms"),
        share_assignment_interval_ms: bounded_config(config, "share", "assignment.interval.ms"),
        share_max_size: usize::try_from(config.long("group.share.max.size")).unwrap_or(0),
        share_initialize_retry_interval_ms: config.long("group.share.initialize.retry.interval.ms"),
        ..GroupCoordinatorConfig::default()
    }
}
