//! Reads and writes the states of share partitions at their coordinator, on this broker or another
//! one (KIP-932). Sources: `DefaultStatePersister`, `PersisterStateManager`.
//!
//! Each method retries while the coordinator is unavailable, as it may be moving to another broker.

use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::share::{
    ReadState, SharePartitionKey, ShareStateError, StateSummary, WriteState, log_epoch,
};
use ottla_wire::common::backoff::Backoff;
use ottla_wire::common::topic_name;
use ottla_wire::protocol::codec::Request;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, ShareGroupDescribeRequest, WriteShareGroupStateRequest,
    delete_share_group_state_request as delete, initialize_share_group_state_request as initialize,
    read_share_group_state_request as read, read_share_group_state_summary_request as summary,
    write_share_group_state_request as write,
};

use super::group::GroupCoordinator;
use super::share::ShareCoordinator;
use crate::inter_broker::{InterBrokerClient, LeaderLocation};

const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::MAX);
/// All attempts take about 13 seconds, which is longer than a broker's default session.
const MAX_ATTEMPTS: u32 = 9;

pub struct SharePersister {
    coordinator: Arc<ShareCoordinator>,
    groups: Arc<GroupCoordinator>,
    brokers: Arc<InterBrokerClient>,
}

/// Extracts the result from a single-partition response.
macro_rules! result_of {
    ($response:expr) => {
        $response
            .results
            .into_iter()
            .flat_map(|topic| topic.partitions)
            .next()
            .ok_or(ShareStateError::from(ErrorCode::UnknownServerError))
    };
}

impl SharePersister {
    pub fn new(
        coordinator: Arc<ShareCoordinator>,
        groups: Arc<GroupCoordinator>,
        brokers: Arc<InterBrokerClient>,
    ) -> Arc<SharePersister> {
        Arc::new(SharePersister {
            coordinator,
            groups,
            brokers,
        })
    }

    /// Creates a share partition's state, or resets it with a higher state epoch.
    pub(crate) async fn initialize(
        &self,
        key: &SharePartitionKey,
        state_epoch: i32,
        start_offset: i64,
    ) -> Result<(), ShareStateError> {
        with_retries(|| self.try_initialize(key, state_epoch, start_offset)).await
    }

    /// Makes one attempt to initialize the state at its coordinator.
    async fn try_initialize(
        &self,
        key: &SharePartitionKey,
        state_epoch: i32,
        start_offset: i64,
    ) -> Result<(), ShareStateError> {
        let LeaderLocation::Other(broker) = self.coordinator_of(key)? else {
            return self
                .coordinator
                .initialize(key.clone(), state_epoch, start_offset)
                .await;
        };

        let partition = initialize::PartitionData {
            partition: key.partition,
            state_epoch,
            start_offset,
            ..Default::default()
        };
        let topic = initialize::InitializeStateData {
            topic_id: key.topic_id,
            partitions: vec![partition],
            ..Default::default()
        };
        let request = InitializeShareGroupStateRequest {
            group_id: key.group_id.clone(),
            topics: vec![topic],
            ..Default::default()
        };
        let result = result_of!(self.call(broker, &request).await?)?;
        self.check(key, result.error_code, result.error_message)
    }

    /// Reads a state and its log epoch, and fences leaders with an epoch below `leader_epoch`.
    pub(crate) async fn read(
        &self,
        key: &SharePartitionKey,
        leader_epoch: i32,
    ) -> Result<(ReadState, Option<i32>), ShareStateError> {
        with_retries(|| self.try_read(key, leader_epoch)).await
    }

    /// Makes one attempt to read the state. Also returns the log epoch stored with it.
    async fn try_read(
        &self,
        key: &SharePartitionKey,
        leader_epoch: i32,
    ) -> Result<(ReadState, Option<i32>), ShareStateError> {
        let LeaderLocation::Other(broker) = self.coordinator_of(key)? else {
            return self.coordinator.read(key.clone(), leader_epoch).await;
        };

        let partition = read::PartitionData {
            partition: key.partition,
            leader_epoch,
            unknown_tagged_fields: log_epoch::to_fields(Some(leader_epoch)),
        };
        let topic = read::ReadStateData {
            topic_id: key.topic_id,
            partitions: vec![partition],
            ..Default::default()
        };
        let request = ReadShareGroupStateRequest {
            group_id: key.group_id.clone(),
            topics: vec![topic],
            ..Default::default()
        };
        let result = result_of!(self.call(broker, &request).await?)?;
        self.check(key, result.error_code, result.error_message)?;

        let state = ReadState {
            state_epoch: result.state_epoch,
            start_offset: result.start_offset,
            state_batches: result.state_batches.iter().map(Into::into).collect(),
        };
        Ok((state, log_epoch::from_fields(&result.unknown_tagged_fields)))
    }

    pub(crate) async fn write(
        &self,
        key: &SharePartitionKey,
        state: &WriteState,
        log_epoch: Option<i32>,
    ) -> Result<(), ShareStateError> {
        with_retries(|| self.try_write(key, state, log_epoch)).await
    }

    /// Makes one attempt to write the state at its coordinator.
    async fn try_write(
        &self,
        key: &SharePartitionKey,
        state: &WriteState,
        log_epoch: Option<i32>,
    ) -> Result<(), ShareStateError> {
        let LeaderLocation::Other(broker) = self.coordinator_of(key)? else {
            return self
                .coordinator
                .write_state(key.clone(), state.clone(), log_epoch)
                .await;
        };

        let partition = write::PartitionData {
            partition: key.partition,
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch,
            start_offset: state.start_offset,
            delivery_complete_count: state.delivery_complete_count,
            state_batches: state.state_batches.iter().map(Into::into).collect(),
            unknown_tagged_fields: log_epoch::to_fields(log_epoch),
        };

        let topic = write::WriteStateData {
            topic_id: key.topic_id,
            partitions: vec![partition],
            ..Default::default()
        };
        let request = WriteShareGroupStateRequest {
            group_id: key.group_id.clone(),
            topics: vec![topic],
            ..Default::default()
        };
        let result = result_of!(self.call(broker, &request).await?)?;
        self.check(key, result.error_code, result.error_message)
    }

    /// Deletes a share partition's state, if it exists.
    pub(crate) async fn delete(&self, key: &SharePartitionKey) -> Result<(), ShareStateError> {
        with_retries(|| self.try_delete(key)).await
    }

    async fn try_delete(&self, key: &SharePartitionKey) -> Result<(), ShareStateError> {
        let LeaderLocation::Other(broker) = self.coordinator_of(key)? else {
            return self.coordinator.delete(key.clone()).await;
        };
        let partition = delete::PartitionData {
            partition: key.partition,
            ..Default::default()
        };
        let topic = delete::DeleteStateData {
            topic_id: key.topic_id,
            partitions: vec![partition],
            ..Default::default()
        };
        let request = DeleteShareGroupStateRequest {
            group_id: key.group_id.clone(),
            topics: vec![topic],
            ..Default::default()
        };
        let result = result_of!(self.call(broker, &request).await?)?;
        self.check(key, result.error_code, result.error_message)
    }

    /// Reads the summary of a group's progress in a share partition.
    pub async fn read_summary(
        &self,
        key: &SharePartitionKey,
    ) -> Result<StateSummary, ShareStateError> {
        with_retries(|| self.try_read_summary(key)).await
    }

    async fn try_read_summary(
        &self,
        key: &SharePartitionKey,
    ) -> Result<StateSummary, ShareStateError> {
        let LeaderLocation::Other(broker) = self.coordinator_of(key)? else {
            return self.coordinator.read_summary(key.clone()).await;
        };

        let partition = summary::PartitionData {
            partition: key.partition,
            leader_epoch: -1,
            ..Default::default()
        };
        let topic = summary::ReadStateSummaryData {
            topic_id: key.topic_id,
            partitions: vec![partition],
            ..Default::default()
        };
        let request = ReadShareGroupStateSummaryRequest {
            group_id: key.group_id.clone(),
            topics: vec![topic],
            ..Default::default()
        };
        let result = result_of!(self.call(broker, &request).await?)?;
        self.check(key, result.error_code, result.error_message)?;

        Ok(StateSummary {
            state_epoch: result.state_epoch,
            leader_epoch: result.leader_epoch,
            start_offset: result.start_offset,
            delivery_complete_count: result.delivery_complete_count,
        })
    }

    /// Returns whether the group coordinator confirms that a member is assigned the partition.
    pub(crate) async fn is_assigned(&self, key: &SharePartitionKey) -> bool {
        let group_ids = vec![key.group_id.clone()];
        let partition = self.groups.partition_for(&key.group_id);
        let groups = match self.brokers.leader(topic_name::CONSUMER_OFFSETS, partition) {
            Some(LeaderLocation::ThisBroker) => self.groups.describe_share_groups(group_ids).await,
            Some(LeaderLocation::Other(broker)) => {
                let request = ShareGroupDescribeRequest {
                    group_ids,
                    ..Default::default()
                };
                self.call(broker, &request).await.unwrap_or_default().groups
            }
            None => return false,
        };

        groups
            .iter()
            .flat_map(|group| &group.members)
            .flat_map(|member| &member.assignment.topic_partitions)
            .any(|topic| {
                topic.topic_id == key.topic_id && topic.partitions.contains(&key.partition)
            })
    }

    fn coordinator_of(&self, key: &SharePartitionKey) -> Result<LeaderLocation, ShareStateError> {
        let leader = self.brokers.leader(
            topic_name::SHARE_GROUP_STATE,
            self.coordinator.partition_for(key),
        );
        leader.ok_or_else(|| ErrorCode::CoordinatorNotAvailable.into())
    }

    async fn call<R: Request>(
        &self,
        broker: i32,
        request: &R,
    ) -> Result<R::Response, ShareStateError> {
        self.brokers
            .call(broker, request)
            .await
            .map_err(ShareStateError::from)
    }

    /// Converts a remote coordinator's error code into a result.
    fn check(
        &self,
        key: &SharePartitionKey,
        error_code: i16,
        message: Option<String>,
    ) -> Result<(), ShareStateError> {
        let code = match ErrorCode::from_code(error_code) {
            ErrorCode::None => return Ok(()),
            // The partition exists, so the coordinator's metadata is stale. Retry.
            ErrorCode::UnknownTopicOrPartition if self.coordinator.has_topic_partition(key) => {
                ErrorCode::CoordinatorNotAvailable
            }
            code => code,
        };
        Err(ShareStateError {
            code,
            message: message
                .filter(|text| !text.is_empty())
                .unwrap_or_else(|| code.message().to_owned()),
        })
    }
}

/// Retries a request while the coordinator is unavailable.
async fn with_retries<T, F: Future<Output = Result<T, ShareStateError>>>(
    mut request: impl FnMut() -> F,
) -> Result<T, ShareStateError> {
    let is_retriable = |code| {
        use ErrorCode::{
            CoordinatorLoadInProgress, CoordinatorNotAvailable, NetworkException, NotCoordinator,
        };
        matches!(
            code,
            CoordinatorLoadInProgress | CoordinatorNotAvailable | NotCoordinator | NetworkException
        )
    };
    for failures in 0..MAX_ATTEMPTS - 1 {
        match request().await {
            Err(error) if is_retriable(error.code) => {
                tokio::time::sleep(RETRY_BACKOFF.exact(failures)).await
            }
            other => return other,
        }
    }
    request().await
}
