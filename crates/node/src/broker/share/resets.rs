//! Finds the share partitions whose group was reset or deleted after they were loaded.
//!
//! Nobody tells a leader of a reset. It normally has no copy then, because the group is empty, but a
//! session can outlive its member. The coordinator fences that copy's next write. A copy that has
//! delivered everything writes nothing, however, and would keep the records from new members.

use std::sync::Arc;
use std::time::Duration;

use super::{Loaded, SharePartitions, State, TopicIdPartition};
use crate::broker::tasks::boxed;
use crate::coordinator::share::ShareStateError;
use crate::protocol::error_code::ErrorCode;

/// How long a new session waits for the coordinators. The checks go on after that.
const PATIENCE: Duration = Duration::from_secs(5);

impl SharePartitions {
    /// Drops the outdated copies among the partitions of a new session.
    pub(crate) async fn drop_outdated(self: &Arc<Self>, group_id: &str, partitions: &[TopicIdPartition]) {
        let check = |loaded: Arc<Loaded>| {
            let shares = Arc::clone(self);
            self.tasks.spawn(boxed(async move {
                if shares.is_outdated(&loaded).await == Ok(true) {
                    shares.drop_loaded(&loaded, ErrorCode::NotLeaderOrFollower.into());
                }
            }))
        };
        let checks: Vec<_> = partitions.iter().filter_map(|&partition| self.find(group_id, partition)).map(check).collect();
        let deadline = tokio::time::Instant::now() + PATIENCE;
        for check in checks {
            let _ = tokio::time::timeout_at(deadline, check).await;
        }
    }

    /// Returns whether the coordinator has a state that this copy has neither read nor written. The
    /// epoch alone does not tell, because a group that is created again repeats its epochs.
    pub(super) async fn is_outdated(&self, loaded: &Loaded) -> Result<bool, ShareStateError> {
        let Some(lowest) = loaded.lock().persisted_start_offset else { return Ok(false) };
        let summary = self.persister.read_summary(&loaded.key).await?;
        let inner = loaded.lock();
        let State::Active(partition) = &inner.state else { return Ok(false) };
        let own = partition.write_state(Vec::new());
        Ok(summary.state_epoch != own.state_epoch || !(lowest..=own.start_offset).contains(&summary.start_offset))
    }
}
