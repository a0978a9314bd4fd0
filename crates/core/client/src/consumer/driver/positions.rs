//! Initializes positions from committed offsets or by a reset, and detects log truncation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_wire::common::topic_partition::{TopicPartition, by_topic};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use ottla_wire::protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use super::{Driver, PartitionRequest};
use crate::consumer::offsets::GroupOffsets;
use crate::consumer::seek_target::{self, SeekTarget};
use crate::consumer::settings::OffsetReset;
use crate::consumer::state::FetchPrerequisite;
use crate::consumer::{ConsumerError, Shared};
use crate::error::ClientError;
use crate::pool::Use;
use crate::retry::{Recovery, recovery};

/// The first version of OffsetForLeaderEpoch that consumers may use.
const FIRST_EPOCH_VERSION: i16 = 3;

impl Driver {
    /// Starts partitions at their committed offsets. Those without one get `auto.offset.reset`.
    pub(super) fn finish_committed(
        &mut self,
        asked: Vec<PartitionRequest>,
        result: Result<GroupOffsets, ClientError>,
    ) {
        if let Err(error) = &result {
            self.recover(error, None);
        }

        let shared = Arc::clone(&self.shared);
        let mut state = shared.state();
        for asked in asked {
            let Some(assigned) = state.current(&asked.partition, asked.serial) else {
                continue;
            };
            assigned.lookup_in_flight = false;
            if asked.is_superseded(assigned) {
                continue;
            }

            match &result {
                Ok(found) => {
                    assigned.succeeded();
                    if let Some(offset) = found.offsets.get(&asked.partition) {
                        assigned.need = FetchPrerequisite::Nothing;
                        assigned.offset = offset.offset;
                        assigned.fetch_offset = offset.offset;
                        assigned.offset_epoch = offset.leader_epoch;
                        assigned.min_stored_offset = offset.offset;
                        continue;
                    }

                    let topic_id = assigned.topic_id;
                    let is_new = found.topics.as_ref().is_some_and(|topics| {
                        let has_offsets = topics.contains(&asked.partition.topic);
                        state
                            .new_partitions
                            .is_new(&asked.partition, topic_id, has_offsets)
                    });
                    if let Some(assigned) = state.partition_mut(&asked.partition) {
                        assigned.need = assigned.need_without_commit(is_new);
                    }
                }
                Err(error) => {
                    let pause = shared.cluster.backoff().pause(assigned.failures);
                    assigned.back_off(pause);
                    if !error.recovery().is_retriable() {
                        assigned.fail(error.clone().into());
                    }
                }
            }
        }
        drop(state);

        shared.ready.notify_waiters();
    }

    /// Starts partitions at the offsets that their seek targets were resolved to.
    pub(super) fn finish_reset(
        &mut self,
        asked: Vec<PartitionRequest>,
        result: Result<seek_target::ResolvedOffsets, ClientError>,
    ) {
        let shared = Arc::clone(&self.shared);
        let mut stale_topics = BTreeSet::new();
        let mut state = shared.state();
        for asked in asked {
            let Some(assigned) = state.current(&asked.partition, asked.serial) else {
                continue;
            };
            assigned.lookup_in_flight = false;
            if asked.is_superseded(assigned) {
                continue;
            }

            let found = match &result {
                Ok(found) => found
                    .get(&asked.partition)
                    .copied()
                    .unwrap_or(Err(ErrorCode::UnknownServerError))
                    .map_err(ClientError::from),
                Err(error) => Err(error.clone()),
            };
            let error = match found {
                Ok(offset) => {
                    log_reset(&asked.partition, &assigned.need, offset);
                    assigned.succeeded();
                    assigned.need = FetchPrerequisite::Nothing;
                    assigned.offset = offset;
                    assigned.fetch_offset = offset;
                    assigned.offset_epoch = None;
                    continue;
                }
                Err(error) => error,
            };

            assigned.retry_timer.failed(&error);
            assigned.back_off(shared.cluster.backoff().pause(assigned.failures));
            match error.recovery() {
                Recovery::RefreshMetadata => {
                    stale_topics.insert(asked.partition.topic.clone());
                }
                Recovery::Fatal if !error.is(ErrorCode::UnknownServerError) => {
                    assigned.fail(error.into())
                }
                Recovery::Fatal | Recovery::Retry | Recovery::FindCoordinator => {}
            }
        }
        drop(state);

        for topic in stale_topics {
            shared.cluster.expire_topic(&topic);
        }
        shared.ready.notify_waiters();
    }

    /// Compares each position with the end of its leader epoch in the leader's log. If the log was
    /// truncated, moves the position back, or reports an error with `auto.offset.reset=none`.
    pub(super) fn finish_validation(
        &mut self,
        asked: Vec<PartitionRequest>,
        result: Result<Option<OffsetForLeaderEpochResponse>, ClientError>,
    ) {
        let shared = Arc::clone(&self.shared);
        let mut ends = BTreeMap::new();
        let error = match result {
            // The leader does not support this request, so skip validation.
            Ok(None) => None,
            Ok(Some(response)) => {
                for topic in response.topics {
                    for end in topic.partitions {
                        ends.insert(TopicPartition::new(topic.topic.clone(), end.partition), end);
                    }
                }
                None
            }
            Err(error) => Some(error),
        };
        let has_epoch_ends = !ends.is_empty();

        let mut stale_topics = BTreeSet::new();
        let mut state = shared.state();
        for asked in asked {
            let Some(assigned) = state.current(&asked.partition, asked.serial) else {
                continue;
            };
            assigned.lookup_in_flight = false;
            if asked.is_superseded(assigned) {
                continue;
            }

            if let Some(error) = &error {
                assigned.retry_timer.failed(error);
                if error.recovery() == Recovery::RefreshMetadata {
                    stale_topics.insert(asked.partition.topic.clone());
                }
                assigned.back_off(shared.cluster.backoff().pause(assigned.failures));
                continue;
            }
            if !has_epoch_ends {
                assigned.checked_epoch = Some(asked.leader_epoch);
                assigned.need = FetchPrerequisite::Nothing;
                continue;
            }

            let Some(end) = ends.get(&asked.partition) else {
                assigned.back_off(shared.cluster.backoff().pause(assigned.failures));
                continue;
            };
            let code = ErrorCode::from_code(end.error_code);
            if code.is_error() {
                assigned.retry_timer.failed(&code.into());
                if recovery(code) == Recovery::RefreshMetadata {
                    stale_topics.insert(asked.partition.topic.clone());
                }
                if !recovery(code).is_retriable() && code != ErrorCode::UnknownServerError {
                    assigned.fail(ConsumerError::Client(code.into()));
                }
                assigned.back_off(shared.cluster.backoff().pause(assigned.failures));
                continue;
            }

            let is_end_unknown = end.end_offset < 0 || end.leader_epoch < 0;
            if !is_end_unknown && end.end_offset >= asked.offset {
                assigned.succeeded();
                assigned.checked_epoch = Some(asked.leader_epoch);
                assigned.need = FetchPrerequisite::Nothing;
                continue;
            }

            tracing::warn!(
                partition = %asked.partition,
                offset = asked.offset,
                end_offset = end.end_offset,
                "the log was truncated"
            );
            let end_offset = (!is_end_unknown).then_some(end.end_offset);
            if shared.settings.auto_offset_reset == OffsetReset::None {
                assigned.fail(ConsumerError::LogTruncation {
                    partition: asked.partition.clone(),
                    offset: asked.offset,
                    end_offset,
                });
                assigned.back_off(shared.cluster.backoff().pause(assigned.failures));
            } else if is_end_unknown {
                let need = assigned.need_out_of_range(shared.settings.avoids_skipping);
                state.clear_position(&asked.partition, need);
            } else {
                state.seek(&asked.partition, end.end_offset, Some(end.leader_epoch));
            }
        }
        drop(state);

        for topic in stale_topics {
            shared.cluster.expire_topic(&topic);
        }
        shared.ready.notify_waiters();
    }
}

/// Logs that `need` was resolved to `offset`, as a warning if records are lost or read again.
fn log_reset(partition: &TopicPartition, need: &FetchPrerequisite, offset: i64) {
    match *need {
        FetchPrerequisite::Find(SeekTarget::AfterOutOfRange { position, .. })
            if position < offset =>
        {
            tracing::warn!(
                %partition,
                position,
                offset,
                "records were deleted before they were read; continuing at the start of the log"
            );
        }
        FetchPrerequisite::Find(SeekTarget::AfterOutOfRange {
            position,
            is_sought: false,
        }) => tracing::warn!(
            %partition,
            position,
            offset,
            "the log no longer has the position; reading it again from its start"
        ),
        _ => tracing::info!(%partition, offset, "the position was reset"),
    }
}

/// Sends OffsetForLeaderEpoch. Returns `None` if the broker is too old to serve it to consumers.
pub(super) async fn fetch_epoch_ends(
    shared: &Shared,
    leader: i32,
    asked: &[PartitionRequest],
) -> Result<Option<OffsetForLeaderEpochResponse>, ClientError> {
    let connection = shared.cluster.connection(leader, Use::General).await?;
    let version = match connection.version_of::<OffsetForLeaderEpochRequest>() {
        Ok(version) if version >= FIRST_EPOCH_VERSION => version,
        _ => return Ok(None),
    };

    let topics = by_topic(asked.iter().map(|asked| {
        let partition = OffsetForLeaderPartition {
            partition: asked.partition.partition,
            current_leader_epoch: asked.leader_epoch,
            leader_epoch: asked.offset_epoch.unwrap_or(-1),
            ..Default::default()
        };
        (&asked.partition.topic, partition)
    }));
    let topics = topics
        .into_iter()
        .map(|(topic, partitions)| OffsetForLeaderTopic {
            topic: topic.clone(),
            partitions,
            ..Default::default()
        });
    let request = OffsetForLeaderEpochRequest {
        replica_id: -1,
        topics: topics.collect(),
        ..Default::default()
    };

    Ok(Some(connection.send_at(&request, version).await?))
}
