//! Reads and commits the group's offsets as a member.

use ottla_client::cluster::CoordinatorKind;
use ottla_client::internal::{fetch_committed, offset_commit_topics_by_id};
use ottla_client::pool::Use;
use ottla_client::protocol::messages::OffsetCommitRequest;
use ottla_client::{ApiError, ClientError, ErrorCode, TopicPartition};
use ottla_wire::common::uuid::Uuid;

use super::application::Application;
use super::fault::failed;
use super::membership::Seat;
use super::topology_change::Offsets;
use crate::error::StreamsError;

/// The version of OffsetCommit that has member epochs and names topics.
const COMMIT_VERSION: i16 = 9;

/// Repeats a request to the group's coordinator until it succeeds or its time is over.
async fn retried<T, F: Future<Output = Result<T, ClientError>>>(app: &Application, attempt: impl Fn() -> F) -> Result<T, ClientError> {
    let mut attempts = app.cluster.attempts("the request");
    loop {
        let error = match attempt().await {
            Ok(outcome) => return Ok(outcome),
            Err(error) => error,
        };
        attempts.pause(error.clone()).await?;
        app.cluster.recover(&error, None, Some((CoordinatorKind::Group, &app.id))).await;
    }
}

/// Returns the committed offsets, once no open transaction can change them.
pub(super) async fn committed(app: &Application, seat: &Seat, partitions: &[TopicPartition]) -> Result<Offsets, StreamsError> {
    if partitions.is_empty() {
        return Ok(Offsets::new());
    }
    let member = || Some(seat.member()).map(|member| (member.member_id, member.generation_id));
    let found = retried(app, || fetch_committed(&app.cluster, &app.id, true, &member, partitions)).await;
    found.map_err(|error| failed(format_args!("cannot read the offsets of the group {}", app.id), &error))
}

/// Commits outside a transaction.
pub(super) async fn commit(app: &Application, seat: &Seat, offsets: &Offsets) -> Result<(), ClientError> {
    let attempt = || async {
        let member = seat.member();
        let request = OffsetCommitRequest {
            group_id: member.group_id,
            generation_id_or_member_epoch: member.generation_id,
            member_id: member.member_id,
            topics: offset_commit_topics_by_id(offsets.iter().map(|(partition, offset)| (partition, Uuid::ZERO, offset))),
            ..Default::default()
        };
        let coordinator = app.cluster.coordinator(CoordinatorKind::Group, &app.id).await?;
        let response = app.cluster.connection(coordinator, Use::General).await?.send_at(&request, COMMIT_VERSION).await?;
        response.topics.iter().flat_map(|topic| &topic.partitions).try_for_each(|partition| {
            match ErrorCode::from_code(partition.error_code) {
                // The response to the next heartbeat has the new epoch, or tells that the member is out.
                code @ ErrorCode::StaleMemberEpoch if seat.state().lost.is_none() => {
                    Err(ApiError::new(ErrorCode::CoordinatorLoadInProgress, Some(code.message().to_owned())).into())
                }
                _ => ApiError::check(partition.error_code, None),
            }
        })
    };
    retried(app, attempt).await
}
