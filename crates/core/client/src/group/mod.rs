//! Group membership for any protocol type.
//!
//! In a [`classic`] group, members join and sync, and the leader computes the assignment. In newer
//! group types the coordinator assigns, and members only [`heartbeat`]. Each module has a generic
//! loop and a trait for the member-specific parts.
//!
//! Invariant: nothing here knows about topics, partitions or offsets.

pub(crate) mod classic;
pub(crate) mod heartbeat;

use crate::cluster::{Cluster, CoordinatorKind};
use crate::conn::Connection;
use crate::error::ClientError;
use crate::pool::Use;

/// What a member must do after waiting to join.
#[derive(PartialEq, Eq)]
pub enum WakeReason {
    Join,
    Leave,
}

/// Returns a connection to the group's coordinator, which is looked up if it is not cached.
async fn connection(
    cluster: &Cluster,
    group_id: &str,
    use_: Use,
) -> Result<Connection, ClientError> {
    let coordinator = cluster
        .coordinator(CoordinatorKind::Group, group_id)
        .await?;
    cluster.connection(coordinator, use_).await
}
