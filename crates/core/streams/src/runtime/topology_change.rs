//! Replaces the streams group when the topology's topics have changed.
//!
//! A streams group rejects a different topology even when empty, so it must be deleted, which also
//! deletes its offsets. The offsets are therefore first copied to a backup group.
//!
//! Invariant: every offset is always in the main group or the backup group. Tasks fall back to the
//! backup, which is deleted only once the main group has all its offsets. So a crash at any step is
//! safe, and several processes may make the change concurrently.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client_core::consumer::OffsetAndMetadata;
use ottla_client_core::{Admin, ClientError, ErrorCode, TopicPartition};
use ottla_wire::protocol::messages::StreamsGroupHeartbeatRequest;

use super::application::Application;
use super::{fault, leftovers, patterns};
use crate::error::StreamsError;

/// How often to check whether the other members have left the group.
const LEAVE_POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) type Offsets = BTreeMap<TopicPartition, OffsetAndMetadata>;

fn backup_group_id(app: &Application) -> String {
    format!("{}-topology-change", app.id)
}

fn is_input_topic(app: &Application, topic: &str) -> bool {
    app.topics(false).any(|read| read == topic) || app.description().is_matched(topic)
}

async fn offsets_of(admin: &Admin, group: &str) -> Result<Offsets, ClientError> {
    let listed = admin
        .list_group_offsets(group, None, true)
        .await?
        .into_iter();
    listed
        .filter_map(|(partition, offset)| {
            offset.map(|offset| Some((partition, offset?))).transpose()
        })
        .collect()
}

async fn commit(admin: &Admin, group: &str, offsets: &Offsets) -> Result<(), ClientError> {
    if offsets.is_empty() {
        return Ok(());
    }
    let results = admin
        .alter_group_offsets(group, offsets)
        .await
        .into_values();
    // Ignore offsets of topics that were deleted in the meantime.
    results
        .filter(|result| {
            !result
                .as_ref()
                .is_err_and(|error| error.is(ErrorCode::UnknownTopicOrPartition))
        })
        .collect()
}

async fn delete(admin: &Admin, group: &str) -> Result<(), ClientError> {
    let results = admin.delete_groups(&[group.to_owned()]).await.into_values();
    results
        .filter(|result| {
            !result
                .as_ref()
                .is_err_and(|error| error.is(ErrorCode::GroupIdNotFound))
        })
        .collect()
}

/// Recreates the empty group with its offsets but no topology, so that the caller can rejoin.
/// `is_sure` means that the join was rejected twice. With `others_will_leave`, the group's members
/// are making the same change.
pub(super) async fn replace_group(
    app: &Application,
    is_sure: bool,
    others_will_leave: bool,
) -> Result<(), StreamsError> {
    let Ok(_one_thread_at_a_time) = app.changing_topology.try_lock() else {
        // Another thread is replacing the group, so only wait for it.
        drop(app.changing_topology.lock().await);
        return Ok(());
    };

    let admin = &app.admin;
    let group = &app.id;
    let backup_group = backup_group_id(app);

    let failed = |error| {
        fault::client_error(
            format!("the topology has changed, and the group {group} cannot be replaced"),
            &error,
        )
    };
    let described = match admin
        .describe_streams_groups(std::slice::from_ref(group))
        .await
        .remove(group)
    {
        Some(Ok(described)) => described,
        Some(Err(error)) if !error.is(ErrorCode::GroupIdNotFound) => return Err(failed(error)),
        // Another thread or process has already replaced the group.
        _ => return Ok(()),
    };

    let (own, others): (Vec<_>, Vec<_>) = described
        .members
        .iter()
        .partition(|member| member.process_id == app.directory.process_id.to_string());
    if (!is_sure || others_will_leave) && !described.members.is_empty() {
        // Other members may have replaced the group since the rejection.
        if others_will_leave {
            tokio::time::sleep(LEAVE_POLL_INTERVAL).await;
        }
        return Ok(());
    }

    let subtopologies = described
        .topology
        .iter()
        .flat_map(|topology| topology.subtopologies.iter().flatten());
    if let Some(other) = others.first() {
        let their_topics = subtopologies
            .flat_map(|subtopology| subtopology.source_topics.clone())
            .collect();
        if patterns::back_off_if_matches_differ(app, their_topics).await {
            return Ok(());
        }
        return Err(StreamsError::Cluster(format!(
            "The group {group} has a member with another topology ({} at {}). If that is another \
             program, choose another application id. If it is an older version, stop all its \
             instances first; a killed one leaves when its session ends.",
            other.client_id, other.host
        )));
    }

    let mut inputs: Vec<String> = subtopologies
        .clone()
        .flat_map(|subtopology| subtopology.source_topics.clone())
        .collect();
    inputs.retain(|topic| is_input_topic(app, topic));
    leftovers::await_pending_offsets(app, &inputs).await?;

    leftovers::check_no_stranded_records(
        app,
        &Vec::from_iter(
            subtopologies
                .flat_map(|subtopology| &subtopology.repartition_source_topics)
                .map(|topic| topic.name.as_str()),
        ),
    )
    .await?;

    for member in own {
        // We hold the state directory lock, so this member is left over from a crashed run.
        let member_id = member.member_id.clone();
        let leave = StreamsGroupHeartbeatRequest {
            group_id: group.clone(),
            member_id,
            member_epoch: -1,
            ..Default::default()
        };
        app.cluster
            .send_to(described.coordinator.id, &leave)
            .await
            .map_err(failed)?;
    }

    tracing::warn!(
        application = group,
        "the topology's topics have changed: replacing the group and keeping its offsets"
    );
    commit(
        admin,
        &backup_group,
        &offsets_of(admin, group).await.map_err(failed)?,
    )
    .await
    .map_err(failed)?;

    match delete(admin, group).await {
        Err(error) if error.is(ErrorCode::NonEmptyGroup) => return Ok(()),
        outcome => outcome.map_err(failed)?,
    }

    // Fails if a member has joined meanwhile. Its tasks then use the backup group.
    if let Err(error) = commit(
        admin,
        group,
        &offsets_of(admin, &backup_group).await.map_err(failed)?,
    )
    .await
    {
        tracing::debug!(%error, "keeping the offsets in the backup group for now");
    }

    Ok(())
}

/// Returns the offsets left in the backup group by an unfinished topology change.
pub(super) async fn backup_offsets(app: &Application) -> Result<Offsets, ClientError> {
    match offsets_of(&app.admin, &backup_group_id(app)).await {
        // Without access to the backup group, no topology change can have started.
        Err(error)
            if error.is(ErrorCode::GroupAuthorizationFailed)
                || error.is(ErrorCode::GroupIdNotFound) =>
        {
            Ok(Offsets::new())
        }
        offsets => offsets,
    }
}

/// Deletes the backup group if it is no longer needed, and returns whether it is gone. The caller
/// must be a member, which prevents the main group from being deleted concurrently.
pub(super) async fn delete_backup_group(app: &Application) -> Result<bool, ClientError> {
    let backed_up = backup_offsets(app).await?;
    if backed_up.is_empty() {
        return Ok(true);
    }
    let own = offsets_of(&app.admin, &app.id).await?;
    if backed_up
        .keys()
        .any(|partition| !own.contains_key(partition) && is_input_topic(app, &partition.topic))
    {
        return Ok(false);
    }
    delete(&app.admin, &backup_group_id(app))
        .await
        .map(|()| true)
}
