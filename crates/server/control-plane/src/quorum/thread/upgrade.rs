//! Upgrades kraft.version when a client asks for it: the controller checks the request, and the
//! Raft engine checks the voters and writes the level. Source: Kafka's `KRaftVersionAccessor`.
//!
//! Invariant: the control batch precedes the other records of the request, whose response waits
//! until all of them are committed.

use ottla_controller::operation::Operation;
use ottla_log::raft::log::RaftLogError;

use super::QuorumThread;
use crate::quorum::QuorumError;
use crate::quorum::active::ControllerState;

impl QuorumThread {
    /// Upgrades kraft.version if `operation` requests it and all its other updates are valid.
    pub(super) fn maybe_upgrade_kraft_version(
        &mut self,
        operation: &Operation,
    ) -> Result<(), QuorumError> {
        let (Operation::UpdateFeatures(request), ControllerState::Active(active), None) =
            (operation, &mut self.controlling, &self.closing)
        else {
            return Ok(());
        };

        if !active
            .controller
            .prepare_kraft_upgrade(request, self.engine.upgraded_voters().map(drop))
        {
            return Ok(());
        }

        let commands = self
            .engine
            .upgrade_kraft_version()
            .map_err(RaftLogError::Failed)?;
        tracing::info!(
            "upgrading kraft.version to 1: from now on the metadata log names the voters, not \
             controller.quorum.voters"
        );
        self.execute_commands(commands)?;

        // Publish before responding, so that the client sees the new level in ApiVersions.
        self.publish_leader();
        Ok(())
    }
}
