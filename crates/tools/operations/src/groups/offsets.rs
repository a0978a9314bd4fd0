//! Reads, sets and deletes the offsets of a group.

use std::collections::BTreeMap;

use anyhow::Context;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{
    Admin, IsolationLevel, OffsetAndMetadata, OffsetSpec, Results, SharePartitionOffset,
};
use ottla_wire::common::errors::Failure;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::describe::{describe_existing, diagnose};
use super::error::GroupError;
use super::kind::Kind;
use super::partitions::Topics;

pub type Offsets = BTreeMap<TopicPartition, OffsetAndMetadata>;
/// `None` stands for a partition that the group knows, but that has no valid offset.
pub type CommittedOffsets = BTreeMap<TopicPartition, Option<OffsetAndMetadata>>;
pub type NewOffsets = BTreeMap<TopicPartition, i64>;
pub type OffsetsByGroup = BTreeMap<String, NewOffsets>;

/// Returns a group's committed offsets. Partitions whose offset cannot be read are left out.
pub async fn fetch_committed(admin: &Admin, group: &str) -> Result<CommittedOffsets, GroupError> {
    let results = admin.list_group_offsets(group, None, false).await?;
    let readable = results
        .into_iter()
        .filter_map(|(partition, result)| Some((partition, result.ok()?)));
    Ok(readable.collect())
}

/// Returns the offset that `spec` names in each partition, or the first partition that fails.
pub async fn log_offsets(
    admin: &Admin,
    partitions: impl IntoIterator<Item = &TopicPartition>,
    spec: OffsetSpec,
) -> Result<NewOffsets, (TopicPartition, ClientError)> {
    let specs: BTreeMap<TopicPartition, OffsetSpec> = partitions
        .into_iter()
        .map(|partition| (partition.clone(), spec))
        .collect();
    let listed = admin
        .list_offsets(&specs, IsolationLevel::ReadUncommitted)
        .await;

    listed
        .into_iter()
        .map(|(partition, listed)| match listed {
            Ok(listed) => Ok((partition, listed.offset)),
            Err(error) => Err((partition, error)),
        })
        .collect()
}

/// Returns the start offset of a share group in each partition that it knows.
pub async fn share_offsets(
    admin: &Admin,
    group: &str,
) -> Result<Results<TopicPartition, Option<SharePartitionOffset>>, ClientError> {
    // `None` asks for all partitions of the group.
    let wanted = [(group.to_owned(), None)].into();
    let listed = admin.list_share_group_offsets(&wanted).await;
    Ok(listed.into_values().next().transpose()?.unwrap_or_default())
}

/// Returns all committed offsets of a group. A missing group has none.
pub async fn all_offsets(admin: &Admin, group: &str) -> anyhow::Result<Offsets> {
    require_all_offsets(group, admin.list_group_offsets(group, None, false).await)
}

/// Fails if any of the group's offsets could not be read, to avoid a silently incomplete copy.
pub fn require_all_offsets(
    group: &str,
    listed: Result<Results<TopicPartition, Option<OffsetAndMetadata>>, ClientError>,
) -> anyhow::Result<Offsets> {
    let unreadable = || format!("cannot read the offsets of group '{group}'");
    let listed = match listed {
        Err(error) if error.is(ErrorCode::GroupIdNotFound) => BTreeMap::new(),
        listed => listed.with_context(unreadable)?,
    };

    let mut offsets = Offsets::new();
    for (partition, committed) in listed {
        if let Some(committed) = committed.with_context(unreadable)? {
            offsets.insert(partition, committed);
        }
    }
    Ok(offsets)
}

/// Returns a group's offsets in order to copy them to another group: those for `topics`, or all if
/// that is empty. Fails if the group or one of the topics has no committed offsets.
pub async fn offsets_to_copy(
    admin: &Admin,
    group: &str,
    topics: &Topics,
) -> Result<Offsets, GroupError> {
    let mut offsets = all_offsets(admin, group).await?;
    if offsets.is_empty() {
        let mut described = describe_existing(admin, &[group.to_owned()]).await;
        return Err(match described.remove(group) {
            Some(Err(error)) => diagnose(admin, Kind::Consumer, group, error).await,
            _ => Failure::new(format!("group '{group}' has no offsets")).into(),
        });
    }

    if !topics.is_empty() {
        let named = topics.resolve(admin).await?;
        offsets.retain(|partition, _| named.contains(partition));

        let has_topic = |topic: &str| offsets.keys().any(|partition| partition.topic == topic);
        if let Some(missing) = named.iter().find(|partition| !has_topic(&partition.topic)) {
            let topic = &missing.topic;
            let message = format!("group '{group}' has no offsets for topic '{topic}'");
            return Err(Failure::new(message).into());
        }
    }
    Ok(offsets)
}

/// Sets the offsets of a group without members, and returns the result for each partition.
pub async fn commit(
    admin: &Admin,
    kind: Kind,
    group: &str,
    offsets: &NewOffsets,
) -> Results<TopicPartition, ()> {
    if kind == Kind::Share {
        return admin.alter_share_group_offsets(group, offsets).await;
    }

    let offsets = offsets
        .iter()
        .map(|(partition, &offset)| (partition.clone(), offset.into()))
        .collect::<BTreeMap<_, _>>();
    admin.alter_group_offsets(group, &offsets).await
}

/// Deletes offsets of a consumer or streams group, and returns the result for each partition. The
/// second value is the first error, which Kafka's client treats as the error of the whole call.
pub async fn delete(
    admin: &Admin,
    group: &str,
    partitions: Vec<TopicPartition>,
) -> (Results<TopicPartition, ()>, Option<ClientError>) {
    match admin.delete_group_offsets(group, &partitions).await {
        Ok(results) => {
            let first_error = results.values().find_map(|result| result.clone().err());
            (results, first_error)
        }
        Err(error) => {
            let failed = |partition| (partition, Err(error.clone()));
            (partitions.into_iter().map(failed).collect(), Some(error))
        }
    }
}
