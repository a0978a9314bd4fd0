//! Checks topics and partitions for other tools, with the messages of the group tools.

use std::collections::BTreeSet;

use ottla_client_core::ClientError;
use ottla_client_core::admin::Admin;
use ottla_operations::groups::{GroupError, partitions};
use ottla_wire::common::topic_partition::TopicPartition;

use super::behavior::Behavior;
use super::errors::worded;

/// Explains a topic error. For a missing topic, suggests the most similar name.
pub async fn no_such_topic(
    behavior: Behavior,
    admin: &Admin,
    topic: &str,
    error: ClientError,
) -> anyhow::Error {
    let error = partitions::diagnose(admin, topic, error).await;
    worded(behavior, GroupError::Topic(error))
}

/// Returns an error if one of the partitions is known not to exist.
pub(crate) async fn check_existence(
    behavior: Behavior,
    admin: &Admin,
    named: &BTreeSet<TopicPartition>,
) -> anyhow::Result<()> {
    let checked = partitions::check_existence(admin, named).await;
    checked.map_err(|error| worded(behavior, error))
}
