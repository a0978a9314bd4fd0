//! Share group operations that span the group and share coordinators. Share state is initialized
//! before partitions are assigned, reset when offsets are altered, and deleted with the offsets or
//! the group. Source: `GroupCoordinatorService`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_coordinator::group::modern::TopicPartitions;
use ottla_coordinator::group::share::{OffsetDeletion, StateDeletion, StateInitialization};
use ottla_coordinator::group::{GroupError, validate_share_group_heartbeat};
use ottla_coordinator::runtime::Effects;
use ottla_coordinator::share::{SharePartitionKey, ShareStateError, UNINITIALIZED_START_OFFSET};
use ottla_server_common::concurrent::run_concurrently;
use ottla_server_common::request_context::RequestContext;
use ottla_server_common::tasks::boxed;
use ottla_wire::common::topic_name;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::alter_share_group_offsets_response::AlterShareGroupOffsetsResponseTopic;
use ottla_wire::protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use ottla_wire::protocol::messages::share_group_describe_response::DescribedGroup;
use ottla_wire::protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
};

use crate::context::Broker;
use crate::coordinators::auto_topic_creation;
use crate::coordinators::group::{GroupCoordinator, client_context};
use crate::coordinators::share_persister::SharePersister;

type StateErrors = BTreeMap<(Uuid, i32), ShareStateError>;

/// The states that a heartbeat wants to exist.
pub struct WantedStates {
    initialization: StateInitialization,
    /// The topics whose old states may be left from an unfinished deletion.
    deleting: BTreeSet<Uuid>,
}

fn group_error(error: ErrorCode) -> GroupError {
    GroupError::new(error, error.message())
}

impl GroupCoordinator {
    /// Returns the response, and the states to pass to [`initialize_in_background`].
    pub async fn share_group_heartbeat(
        &self,
        ctx: &RequestContext,
        request: ShareGroupHeartbeatRequest,
    ) -> (ShareGroupHeartbeatResponse, Option<WantedStates>) {
        let failed = |error: GroupError| ShareGroupHeartbeatResponse {
            error_code: error.error.code(),
            error_message: Some(error.message),
            ..ShareGroupHeartbeatResponse::default()
        };
        if let Err(error) = validate_share_group_heartbeat(&request) {
            return (failed(error), None);
        }
        let client = client_context(ctx);
        let partition = self.partition_for(&request.group_id);
        let beat = self
            .runtime
            .write(partition, move |shard, now| {
                let group = shard.share_group(&request.group_id).ok();
                let states = group.and_then(|group| group.state_partitions());
                let deleting = states.map(|states| states.deleting.clone());

                let ((response, initialization), effects) =
                    shard.share_group_heartbeat(now, &client, request);
                let wanted = initialization.map(|initialization| WantedStates {
                    initialization,
                    deleting: deleting.unwrap_or_default(),
                });
                Ok(((response, wanted), effects))
            })
            .await;
        beat.unwrap_or_else(|error| (failed(group_error(error)), None))
    }

    pub async fn describe_share_groups(&self, group_ids: Vec<String>) -> Vec<DescribedGroup> {
        let described = run_concurrently(group_ids, |group_id| async move {
            let failed = |group_id: String, error: ErrorCode| DescribedGroup {
                group_id,
                error_code: error.code(),
                error_message: Some(error.message().to_owned()),
                ..DescribedGroup::default()
            };
            if group_id.is_empty() {
                return failed(group_id, ErrorCode::InvalidGroupId);
            }

            let partition = self.partition_for(&group_id);
            let id = group_id.clone();
            let group = self
                .runtime
                .read_committed(partition, move |view| {
                    Some(view.committed.describe_share_group(&id))
                })
                .await;
            group.unwrap_or_else(|error| failed(group_id, error))
        });

        described.await
    }

    /// Returns the partitions with initialized share state. Empty for an unknown group.
    pub async fn initialized_share_partitions(
        &self,
        group_id: &str,
    ) -> Result<TopicPartitions, ErrorCode> {
        let partition = self.partition_for(group_id);
        let id = group_id.to_owned();
        let initialized = self.runtime.read_committed(partition, move |view| {
            let state = view
                .committed
                .share_group(&id)
                .ok()
                .and_then(|group| group.state_partitions());
            Some(
                state
                    .map(|state| state.initialized_partitions())
                    .unwrap_or_default(),
            )
        });
        initialized.await
    }

    /// Reports to the group's shard whether the share coordinator has initialized `partitions`.
    async fn share_state_initialized(
        &self,
        group_id: String,
        partitions: TopicPartitions,
        succeeded: bool,
    ) -> Result<(), ErrorCode> {
        let partition = self.partition_for(&group_id);
        let written = self.runtime.write(partition, move |shard, _| {
            let effects = match succeeded {
                true => shard.share_state_initialized(&group_id, &partitions),
                false => shard.share_state_not_initialized(&group_id, &partitions),
            };
            Ok(((), effects))
        });
        written.await
    }

    async fn alter_share_group_offsets(
        &self,
        request: AlterShareGroupOffsetsRequest,
    ) -> Result<
        (
            Vec<AlterShareGroupOffsetsResponseTopic>,
            StateInitialization,
        ),
        GroupError,
    > {
        let partition = self.partition_for(&request.group_id);
        let altered = self.runtime.write(partition, move |shard, now| {
            Ok(match shard.alter_share_group_offsets(now, &request) {
                Ok((answer, effects)) => (Ok(answer), effects),
                Err(error) => (Err(error), Effects::default()),
            })
        });
        altered
            .await
            .unwrap_or_else(|error| Err(group_error(error)))
    }

    async fn begin_share_offset_deletion(
        &self,
        request: DeleteShareGroupOffsetsRequest,
    ) -> Result<OffsetDeletion, GroupError> {
        let partition = self.partition_for(&request.group_id);
        let begun = self.runtime.write(partition, move |shard, _| {
            Ok(match shard.begin_share_offset_deletion(&request) {
                Ok((deletion, effects)) => (Ok(deletion), effects),
                Err(error) => (Err(error), Effects::default()),
            })
        });
        begun.await.unwrap_or_else(|error| Err(group_error(error)))
    }

    async fn complete_share_offset_deletion(
        &self,
        group_id: String,
        topics: BTreeSet<Uuid>,
    ) -> Result<(), ErrorCode> {
        let partition = self.partition_for(&group_id);
        self.runtime
            .write(partition, move |shard, _| {
                Ok(((), shard.complete_share_offset_deletion(&group_id, &topics)))
            })
            .await
    }

    async fn begin_share_group_deletion(
        &self,
        group_id: String,
    ) -> Result<Option<StateDeletion>, ErrorCode> {
        let partition = self.partition_for(&group_id);
        self.runtime
            .write(partition, move |shard, _| {
                shard.begin_share_group_deletion(&group_id)
            })
            .await
    }
}

/// Initializes share partition states, creating the state topic if necessary. Returns the errors.
/// `replaces` tells whether a topic's existing states are overwritten.
async fn initialize(
    broker: &Arc<Broker>,
    initialization: &StateInitialization,
    replaces: &(dyn Fn(Uuid) -> bool + Sync),
) -> StateErrors {
    if !initialization.partitions.is_empty() && !broker.share_coordinator.topic_exists() {
        auto_topic_creation::create_topics(broker, None, &[topic_name::SHARE_GROUP_STATE]).await;
    }

    let errors = run_concurrently(
        initialization.partitions.clone(),
        |(topic_id, partition, start_offset)| async move {
            let key = SharePartitionKey {
                group_id: initialization.group_id.clone(),
                topic_id,
                partition,
            };
            let initialized = initialize_state(
                &broker.share_persister,
                &key,
                initialization.state_epoch,
                start_offset,
                replaces(topic_id),
            );
            let error = initialized.await.err()?;
            tracing::warn!("the share group state of {key} could not be initialized: {error}");
            Some(((topic_id, partition), error))
        },
    );

    errors.await.into_iter().flatten().collect()
}

/// Initializes one state, which may be newer than the group if `__consumer_offsets` has lost its
/// tail.
///
/// Differs: Kafka then discards the progress, or is fenced until the group epoch has caught up.
async fn initialize_state(
    persister: &SharePersister,
    key: &SharePartitionKey,
    group_epoch: i32,
    start_offset: i64,
    replaces: bool,
) -> Result<(), ShareStateError> {
    let stored = persister.read_summary(key).await?;
    let exists = stored.state_epoch > 0 || stored.start_offset != UNINITIALIZED_START_OFFSET;
    if exists && !replaces {
        return Ok(());
    }

    let state_epoch = group_epoch.max(stored.state_epoch);
    persister.initialize(key, state_epoch, start_offset).await
}

/// Deletes share partition states. Returns an error for each topic that was not fully deleted.
async fn delete_states(
    broker: &Arc<Broker>,
    deletion: &StateDeletion,
) -> BTreeMap<Uuid, ShareStateError> {
    let mut keys = Vec::new();
    for (&topic_id, partitions) in &deletion.partitions {
        keys.extend(partitions.iter().map(|&partition| SharePartitionKey {
            group_id: deletion.group_id.clone(),
            topic_id,
            partition,
        }));
    }
    let failures = run_concurrently(keys, |key| async move {
        let error = broker.share_persister.delete(&key).await.err()?;
        tracing::warn!("the share group state of {key} could not be deleted: {error}");
        Some((key.topic_id, error))
    });
    let mut errors = BTreeMap::new();
    for (topic_id, error) in failures.await.into_iter().flatten() {
        errors.entry(topic_id).or_insert(error);
    }
    errors
}

/// Initializes states without blocking the heartbeat. Later heartbeats carry the result.
pub fn initialize_in_background(broker: &Arc<Broker>, wanted: WantedStates) {
    let broker = Arc::clone(broker);
    tokio::spawn(boxed(async move {
        let initialization = wanted.initialization;
        // A state whose deletion has begun is overwritten rather than resumed.
        let replaces = |topic_id| wanted.deleting.contains(&topic_id);
        let errors = initialize(&broker, &initialization, &replaces).await;
        let partitions = initialization.topic_partitions();
        let group_id = initialization.group_id;
        if let Err(error) = broker
            .groups
            .share_state_initialized(group_id.clone(), partitions, errors.is_empty())
            .await
        {
            tracing::warn!(
                group = group_id,
                %error,
                "could not store the initialization of share partitions"
            );
        }
    }));
}

/// Sets the offsets of a group that has no members.
pub async fn alter_offsets(
    broker: &Arc<Broker>,
    request: AlterShareGroupOffsetsRequest,
) -> Result<Vec<AlterShareGroupOffsetsResponseTopic>, GroupError> {
    if request.group_id.is_empty() {
        return Err(group_error(ErrorCode::InvalidGroupId));
    }

    let (mut topics, initialization) = broker.groups.alter_share_group_offsets(request).await?;
    let errors = initialize(broker, &initialization, &|_| true).await;
    if errors.is_empty() {
        let partitions = initialization.topic_partitions();
        broker
            .groups
            .share_state_initialized(initialization.group_id, partitions, true)
            .await
            .map_err(group_error)?;
        return Ok(topics);
    }

    for topic in &mut topics {
        for partition in topic
            .partitions
            .iter_mut()
            .filter(|partition| partition.error_code == 0)
        {
            if let Some(error) = errors.get(&(topic.topic_id, partition.partition_index)) {
                partition.error_code = error.code.code();
                partition.error_message = Some(error.message.clone());
            }
        }
    }

    Ok(topics)
}

/// Deletes the offsets of topics from a group that has no members.
pub async fn delete_offsets(
    broker: &Arc<Broker>,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<DeleteShareGroupOffsetsResponseTopic>, GroupError> {
    if request.group_id.is_empty() {
        return Err(group_error(ErrorCode::InvalidGroupId));
    }

    let OffsetDeletion { deletion, errors } =
        broker.groups.begin_share_offset_deletion(request).await?;
    let Some(deletion) = deletion else {
        return Ok(errors);
    };

    let failed = delete_states(broker, &deletion).await;
    let image = broker.image();
    let answer = |topic_id: Uuid, error: Option<ErrorCode>| DeleteShareGroupOffsetsResponseTopic {
        topic_name: image
            .topics
            .topic_by_id(topic_id)
            .map(|topic| topic.name.clone())
            .unwrap_or_default(),
        topic_id,
        error_code: error.unwrap_or(ErrorCode::None).code(),
        error_message: error.map(|error| error.message().to_owned()),
        ..Default::default()
    };

    let (failed_ids, deleted_ids): (Vec<Uuid>, Vec<Uuid>) = deletion
        .partitions
        .keys()
        .partition(|id| failed.contains_key(id));
    if !deleted_ids.is_empty() {
        let completed = broker
            .groups
            .complete_share_offset_deletion(
                deletion.group_id,
                deleted_ids.iter().copied().collect(),
            )
            .await;
        completed.map_err(group_error)?;
    }

    let successes = deleted_ids.into_iter().map(|id| answer(id, None));
    let failures = failed_ids
        .into_iter()
        .map(|id| answer(id, failed.get(&id).map(|error| error.code)));
    Ok(successes.chain(errors).chain(failures).collect())
}

/// Deletes a share group's state from the share coordinator. Call before deleting any group.
pub async fn prepare_deletion(broker: &Arc<Broker>, group_id: &str) -> Result<(), ErrorCode> {
    let Some(deletion) = broker
        .groups
        .begin_share_group_deletion(group_id.to_owned())
        .await?
    else {
        return Ok(());
    };
    match delete_states(broker, &deletion).await.into_values().next() {
        Some(error) => Err(error.code),
        None => Ok(()),
    }
}
