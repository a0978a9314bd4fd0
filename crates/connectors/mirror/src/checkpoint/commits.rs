//! Commits translated offsets to a consumer group in the target cluster.
//!
//! Source: `MirrorCheckpointTask.syncGroupOffset`.

use std::collections::BTreeMap;

use ottla_client_core::admin::OffsetAndMetadata;
use ottla_client_core::{Admin, ClientError, ErrorCode};

use crate::formats::Checkpoint;

/// Advances a group's offsets to its checkpoints, unless the group has active members.
pub(super) async fn commit(
    target: &Admin,
    group: &str,
    checkpoints: &[Checkpoint],
) -> Result<(), ClientError> {
    // A member that leaves between the two requests below could have committed a later offset.
    match target
        .describe_consumer_groups(&[group.to_owned()])
        .await
        .remove(group)
    {
        Some(Ok(described)) if !described.members.is_empty() => return Ok(()),
        Some(Err(error)) if !error.is(ErrorCode::GroupIdNotFound) => return Err(error),
        _ => {}
    }

    let mut committed = match target.list_group_offsets(group, None, true).await {
        Err(error) if error.is(ErrorCode::GroupIdNotFound) => BTreeMap::new(),
        result => result?,
    };
    let mut offsets = BTreeMap::new();

    for Checkpoint {
        partition,
        offsets: pair,
        metadata,
        ..
    } in checkpoints
    {
        let current = committed.remove(partition).transpose()?.flatten();
        if current.is_none_or(|current| current.offset < pair.downstream) {
            offsets.insert(
                partition.clone(),
                OffsetAndMetadata {
                    offset: pair.downstream,
                    leader_epoch: None,
                    metadata: metadata.clone(),
                },
            );
        }
    }

    if offsets.is_empty() {
        return Ok(());
    }

    // The coordinator rejects the commit if a member has joined meanwhile.
    let mut errors = target
        .alter_group_offsets(group, &offsets)
        .await
        .into_values()
        .filter_map(Result::err);
    errors
        .find(|error| !error.is(ErrorCode::UnknownMemberId))
        .map_or(Ok(()), Err)
}
