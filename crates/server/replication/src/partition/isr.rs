//! Proposes ISR changes and applies the controller's responses. Sources:
//! `Partition.maybeShrinkIsr`, `Partition.submitAlterPartition`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_log::metadata::image::{LeaderRecoveryState, PartitionRegistration};
use ottla_wire::protocol::error_code::ErrorCode;

use super::Partition;
use crate::leader::IsrChange;
use crate::replica_log::ReplicaLog;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcceptedIsr {
    pub isr: Vec<i32>,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    pub leader_recovery_state: LeaderRecoveryState,
}

impl<L: ReplicaLog> Partition<L> {
    /// Clears and returns the lag flag. If set, the caller must call
    /// [`Partition::maybe_shrink_isr`].
    pub(crate) fn take_lag_flag(&self) -> bool {
        self.may_lag.load(Ordering::Acquire) && self.may_lag.swap(false, Ordering::AcqRel)
    }

    /// Proposes removing followers that exceed `replica.lag.time.max.ms` from the ISR. Also
    /// advances the high watermark past a follower that stalled just before joining.
    pub fn maybe_shrink_isr(&self) {
        let image = self.host.image();
        let (wants_change, advanced) = {
            let state = self.state();
            let Ok(log) = state.leader_log(self.host.broker_id) else {
                return;
            };
            let Some(mut followers) = state.followers() else {
                return;
            };

            followers.record_idle_fetches(&state.registration.isr);
            let moment = state.moment(&self.host, log, &image.cluster);
            let wants_change = followers.maybe_shrink(self.host.broker_id, &moment);

            if moment.high_watermark < moment.log_end_offset
                || !followers.all_end_at(moment.log_end_offset)
            {
                self.mark_for_isr_check();
            }

            drop(followers);
            (wants_change, state.advance_high_watermark(&self.host))
        };

        if wants_change {
            self.host.request_isr_change(&self.topic_partition);
        }

        if advanced {
            self.waiters.wake_all();
        }
    }

    /// Returns whether `acks=all` waits for this follower: it is in the ISR or about to join.
    pub fn waits_for(&self, replica_id: i32) -> bool {
        let image = self.host.image();
        let state = self.state();
        let Ok(log) = state.leader_log(self.host.broker_id) else {
            return false;
        };
        let Some(followers) = state.followers() else {
            return false;
        };
        followers.waits_for(replica_id, &state.moment(&self.host, log, &image.cluster))
    }

    pub fn pending_isr_change(&self) -> Option<IsrChange> {
        self.state().followers()?.pending().cloned()
    }

    /// Applies the controller's response to an ISR change. Returns whether to retry.
    ///
    /// A change rejected for stale metadata stays pending until newer metadata arrives, because an
    /// earlier request whose response was lost may have applied it.
    pub fn end_isr_change(
        &self,
        change: &IsrChange,
        response: Result<AcceptedIsr, ErrorCode>,
    ) -> bool {
        {
            let mut state = self.state_mut();
            let known = Arc::clone(&state.registration);
            let Some(followers) = state.followers_mut() else {
                return false;
            };
            if followers.pending() != Some(change) {
                // Newer metadata has superseded the change.
                return false;
            }

            match response {
                Ok(accepted) => {
                    if accepted.leader_epoch != known.leader_epoch
                        || accepted.partition_epoch < known.partition_epoch
                    {
                        return false;
                    }

                    followers.end_change();
                    tracing::debug!("{}: the ISR is {:?}", self.topic_partition, accepted.isr);
                    state.registration = Arc::new(PartitionRegistration {
                        isr: accepted.isr,
                        partition_epoch: accepted.partition_epoch,
                        leader_recovery_state: accepted.leader_recovery_state,
                        ..PartitionRegistration::clone(&known)
                    });
                }
                // Same partition epoch, so the controller definitely did not apply the change.
                Err(ErrorCode::OperationNotAttempted | ErrorCode::IneligibleReplica) => {
                    followers.end_change()
                }
                // The metadata is stale, so the change stays pending.
                Err(
                    ErrorCode::UnknownTopicOrPartition
                    | ErrorCode::UnknownTopicId
                    | ErrorCode::FencedLeaderEpoch
                    | ErrorCode::InvalidUpdateVersion
                    | ErrorCode::InvalidRequest
                    | ErrorCode::NewLeaderElected,
                ) => return false,
                Err(_) => return true,
            }

            state.note_isr(&self.host);
            state.advance_high_watermark(&self.host);
        }

        self.waiters.wake_all();
        false
    }
}
