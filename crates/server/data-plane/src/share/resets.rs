//! Finds the share partitions whose group was reset or deleted after they were loaded.
//!
//! Leaders are not notified of an offset reset. The group is empty then, so normally nothing is
//! cached, but a session can outlive its member. The coordinator fences writes from a stale cache,
//! but a fully delivered partition never writes, and would hide records from new members.

use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::share::batches::delivery_state::is_terminal;
use ottla_coordinator::share::{ReadState, ShareStateError, WriteState};
use ottla_server_common::tasks::boxed;
use ottla_wire::protocol::error_code::ErrorCode;

use super::{LoadedShare, LoadedShareState, SharePartitions, State, TopicIdPartition};

/// How long a fetch waits for the staleness checks, which then continue in the background.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The state last persisted from a loaded share partition. The in-memory start offset is often
/// ahead of it, because it advances only after a write.
#[derive(Clone, Copy, Default)]
pub(super) struct PersistedState {
    /// The start offset that the coordinator has last confirmed.
    start_offset: i64,
    /// Whether the persisted state has delivery-complete records. An offset reset clears them.
    has_completed: bool,
    /// The start offset in the last write sent, which may be persisted even if unacknowledged.
    sent_start_offset: i64,
}

impl PersistedState {
    pub(super) fn read(read: &ReadState) -> PersistedState {
        let has_completed = read
            .state_batches
            .iter()
            .any(|batch| is_terminal(batch.delivery_state));
        PersistedState {
            start_offset: read.start_offset,
            has_completed,
            sent_start_offset: read.start_offset,
        }
    }
}

impl SharePartitions {
    /// Writes a state to the coordinator, and records it for [`SharePartitions::is_outdated`].
    pub(super) async fn persist(
        &self,
        loaded: &LoadedShare,
        state: &WriteState,
    ) -> Result<(), ShareStateError> {
        // The epoch may have risen since the load, without a change of leader.
        let log = loaded.partition.leader_log(-1);
        let log_epoch = log
            .map_err(|_| ErrorCode::FencedLeaderEpoch)?
            .latest_epoch();

        let start_offset = state.start_offset;
        loaded.lock().persisted.sent_start_offset = start_offset;
        match self.persister.write(&loaded.key, state, log_epoch).await {
            // The state was deleted or lost. The next load finds out which.
            Err(error) if error.code == ErrorCode::InvalidRequest => {
                return Err(ErrorCode::FencedStateEpoch.into());
            }
            written => written?,
        }

        loaded.lock().persisted = PersistedState {
            start_offset,
            has_completed: state.delivery_complete_count > 0,
            sent_start_offset: start_offset,
        };
        Ok(())
    }

    /// Drops stale cached state for the partitions that are new to a session.
    pub(crate) async fn drop_outdated(
        self: &Arc<Self>,
        group_id: &str,
        partitions: &[TopicIdPartition],
    ) {
        let check = |loaded: Arc<LoadedShare>| {
            let shares = Arc::clone(self);
            self.tasks.spawn(boxed(async move {
                if shares.is_outdated(&loaded).await == Ok(true) {
                    shares.drop_loaded(&loaded, ErrorCode::NotLeaderOrFollower.into());
                }
            }))
        };
        let checks: Vec<_> = partitions
            .iter()
            .filter_map(|&partition| self.find(group_id, partition))
            .map(check)
            .collect();
        let deadline = tokio::time::Instant::now() + CHECK_TIMEOUT;
        for check in checks {
            let _ = tokio::time::timeout_at(deadline, check).await;
        }
    }

    /// Returns whether the coordinator's state was changed by another writer. Comparing state
    /// epochs is not enough, because a recreated group reuses epochs.
    pub(super) async fn is_outdated(&self, loaded: &LoadedShare) -> Result<bool, ShareStateError> {
        let before = match &*loaded.lock() {
            LoadedShareState {
                state: State::Active(_),
                persisted,
                ..
            } => *persisted,
            _ => return Ok(false),
        };

        let summary = self.persister.read_summary(&loaded.key).await?;
        let inner = loaded.lock();
        let State::Active(partition) = &inner.state else {
            return Ok(false);
        };

        let own = partition.write_state(Vec::new());
        // A start offset between the last confirmed and the last sent one is this broker's own.
        let has_moved = !(before.start_offset..=inner.persisted.sent_start_offset)
            .contains(&summary.start_offset);
        let was_emptied = before.has_completed
            && summary.start_offset == before.start_offset
            && summary.delivery_complete_count == 0;
        Ok(summary.state_epoch != own.state_epoch || has_moved || was_emptied)
    }
}
