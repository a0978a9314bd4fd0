//! Reads a group's committed offsets in order to copy them to another group.

use std::collections::BTreeMap;

use anyhow::Context;
use ottla_cli::args::Options;
use ottla_cli::exit::Failure;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, OffsetAndMetadata, Results};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::behavior::Behavior;
use super::partitions::named_partitions;
use super::{Kind, describe_existing, explain_error};

pub type Offsets = BTreeMap<TopicPartition, OffsetAndMetadata>;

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

/// Returns a group's offsets for `topics`, or for all topics if empty. Fails if the group or any
/// requested topic has no committed offsets.
pub async fn offsets(
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
    group: &str,
    topics: &[&str],
) -> anyhow::Result<Offsets> {
    let mut offsets = all_offsets(admin, group).await?;
    if offsets.is_empty() {
        let mut described = describe_existing(admin, &[group.to_owned()]).await;
        return Err(match described.remove(group) {
            Some(Err(error)) => explain_error(admin, Kind::Consumer, group, error).await,
            _ => Failure::new(format!("group '{group}' has no offsets")).into(),
        });
    }

    if !topics.is_empty() {
        let named = named_partitions(behavior, options, admin, topics).await?;
        offsets.retain(|partition, _| named.contains(partition));

        let has_topic = |topic: &str| offsets.keys().any(|partition| partition.topic == topic);
        if let Some(missing) = named.iter().find(|partition| !has_topic(&partition.topic)) {
            let message = format!(
                "group '{group}' has no offsets for topic '{}'",
                missing.topic
            );
            return Err(Failure::new(message).into());
        }
    }
    Ok(offsets)
}
