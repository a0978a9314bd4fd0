//! Group membership for any protocol type.
//!
//! In a [`classic`] group the members join and sync, and one of them computes the assignments. In
//! the newer kinds of group the coordinator does that, and a member only sends a [`heartbeat`].
//! Each of the two has one loop, and a trait for what differs between kinds of members.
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
async fn connection(cluster: &Cluster, group_id: &str, use_: Use) -> Result<Connection, ClientError> {
    let coordinator = cluster.coordinator(CoordinatorKind::Group, group_id).await?;
    cluster.connection(coordinator, use_).await
}
