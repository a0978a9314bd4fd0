//! Warns before a change of `min.insync.replicas` makes the controller forget the eligible leader
//! replicas (KIP-966) of a partition that has no leader.

use ottla_cli::session::Session;
use ottla_client_core::admin::Admin;

use super::changes::Changes;

/// Warns if the changes affect such a partition of `topics`, or of any topic if that is `None`.
/// Returns whether it has warned.
pub(super) async fn warn_if_leaderless(
    session: &mut Session,
    admin: &Admin,
    topics: Option<Vec<String>>,
    changes: &Changes,
) -> bool {
    if !changes.names().any(|name| name == "min.insync.replicas") {
        return false;
    }

    // Ignore errors, because the change does not need permission to describe topics.
    let topics = match topics {
        Some(topics) => topics,
        None => Vec::from_iter(
            admin
                .list_topics()
                .await
                .into_iter()
                .flatten()
                .map(|listing| listing.name),
        ),
    };
    for topic in admin.describe_topics(&topics).await.into_values().flatten() {
        if let Some(found) = topic.partitions.iter().find(|partition| {
            partition.leader.is_none() && partition.elr.iter().any(|elr| !elr.is_empty())
        }) {
            session.warn(format_args!(
                "{}-{} has no leader, and a change of min.insync.replicas clears its eligible \
                 leader replicas, so it can need an unclean election after its brokers return; \
                 bring them back first",
                topic.name, found.partition
            ));
            return true;
        }
    }
    false
}
