//! Notices an election that may have lost committed records, so that no transaction with records
//! from before it commits. Kafka has no equivalent.
//!
//! The controller takes every crash for a possible loss. Only the broker knows whether it has lost
//! its power, and whether its records were synced.
//!
//! | This replica | Suspects a loss if |
//! |---|---|
//! | has lost its power | a replica without a clean stop is elected, even another one |
//! | has only crashed | it is elected while a better replica may be down |
//! | has been running, or stopped cleanly | it is elected from outside the ISR and the ELR |

use std::sync::Arc;

use ottla_log::metadata::image::{LeaderRecoveryState, NO_LEADER, PartitionRegistration};
use ottla_log::storage::log_dirs::LastStop;

use super::Partition;
use crate::host::Host;
use crate::replica_log::ReplicaLog;

/// An election that may have lost committed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loss {
    pub leader_epoch: i32,
    /// When this broker learned of it, in monotonic milliseconds.
    pub at_ms: u64,
}

#[derive(Debug, Default)]
pub(super) struct LossTracker {
    /// How the broker had stopped, until this replica is in sync again.
    last_stop: LastStop,
    loss: Option<Loss>,
}

impl LossTracker {
    pub(super) fn note_change(
        &mut self,
        host: &Host,
        before: &PartitionRegistration,
        after: &PartitionRegistration,
    ) {
        if !after.has_leader() {
            return;
        }

        if after.leader != before.leader && self.may_lose_records(host, before, after) {
            self.loss = Some(Loss {
                leader_epoch: after.leader_epoch,
                at_ms: host.clock.monotonic_ms(),
            });
        }
        if after.isr.contains(&host.broker_id) {
            self.last_stop = LastStop::Clean;
        }
    }

    fn may_lose_records(
        &self,
        host: &Host,
        before: &PartitionRegistration,
        after: &PartitionRegistration,
    ) -> bool {
        // A partition stays in this state until its ISR grows, even through a clean election.
        let is_recovering = |registration: &PartitionRegistration| {
            registration.leader_recovery_state == LeaderRecoveryState::Recovering
        };
        let was_eligible = before.isr.contains(&after.leader) || before.elr.contains(&after.leader);
        let is_unclean = is_recovering(after) && !(is_recovering(before) && was_eligible);
        let is_elected = after.leader == host.broker_id;

        match self.last_stop {
            LastStop::Clean => is_elected && is_unclean,
            LastStop::Crash => {
                let image = host.image();
                let is_down = |id: &i32| image.cluster.broker(*id).is_none_or(|it| it.fenced);
                let has_better_replica = !before.isr.is_empty()
                    || !before.elr.is_empty()
                    || before.last_known_elr.iter().any(is_down);
                is_elected && is_unclean && has_better_replica
            }
            // Without eligible leader replicas, the last member stays in the ISR after a crash.
            LastStop::PowerFailure | LastStop::Unknown => {
                is_unclean || (is_elected && before.isr == [host.broker_id])
            }
        }
    }
}

impl<L: ReplicaLog> Partition<L> {
    /// Tells a partition that was loaded at the start how the broker had stopped.
    pub(crate) fn note_last_stop(&self, last_stop: LastStop) {
        let mut state = self.state_mut();
        let is_synced = state.log.as_ref().is_some_and(|log| {
            log.config()
                .syncs_before_ack(state.registration.replicas.len())
        });
        state.losses.last_stop = match last_stop {
            LastStop::Clean => return,
            LastStop::PowerFailure if is_synced => LastStop::Crash,
            other => other,
        };

        // A node that is the only controller can win its elections before it has seen any metadata.
        let after = Arc::clone(&state.registration);
        let mut before = PartitionRegistration {
            leader: NO_LEADER,
            leader_recovery_state: LeaderRecoveryState::Recovered,
            ..PartitionRegistration::clone(&after)
        };
        if after.leader_recovery_state == LeaderRecoveryState::Recovering {
            before.isr.clear();
            before.last_known_elr.clone_from(&after.replicas);
        }
        if after.leader == self.host.broker_id {
            state.losses.note_change(&self.host, &before, &after);
        }
    }

    /// Returns whether this replica may have lost records, and has not been in sync since.
    pub fn may_lack_records(&self) -> bool {
        self.state().losses.last_stop > LastStop::Crash
    }

    /// Returns the last election that this replica suspects of a loss.
    pub fn last_loss(&self) -> Option<Loss> {
        self.state().losses.loss
    }
}
