//! Handles a leader that lacks committed metadata, which only happens after controllers were
//! reformatted or lost synced data. Apache Kafka exits, and follows it after a restart.
//! Also stops a node whose quorum has another history (see `history.rs`).
//!
//! Invariant: rejecting a leader never modifies the local log or snapshots.

use std::sync::atomic::Ordering;

use ottla_log::metadata::record::MetadataRecord;
use ottla_log::raft::snapshot::Snapshot;

use super::QuorumThread;
use crate::quorum::messages::Address;
use crate::quorum::recovery::RecoveredMetadata;
use crate::quorum::{QuorumError, sole_node};

impl QuorumThread {
    /// Stops following the leader, and logs an error.
    pub(super) fn refuse_leader(&mut self) -> Result<(), QuorumError> {
        let leader = self.engine.leader_id().unwrap_or(-1);
        let epoch = self.engine.epoch();
        let offset = self.engine.committed_offset();
        tracing::error!(
            "node {leader} leads the quorum in epoch {epoch} without the metadata that is \
             committed up to offset {offset}, so this node keeps its log and does not follow it; \
             stop the controllers that were formatted again or restored from a copy, and if node \
             {leader} was only behind, stop it too and move their metadata logs away; or, to give \
             up this node's metadata, stop this node and move {} away",
            self.dir.display()
        );

        if self.published_high_watermark == 0 {
            // Discard the rejected leader's high watermark, which a valid leader may never reach.
            self.first_image_offset = None;
        }

        let commands = self
            .engine
            .refuse_leader(self.is_controller, self.clock.monotonic_ms());
        self.execute_commands(commands)?;
        self.refused_leaders.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Notes that the node at `address` has another history. Fails once most voters have one,
    /// because this node can then get no leader. A minority never stops the other nodes.
    pub(super) fn handle_other_history(&mut self, address: &Address) -> Result<(), QuorumError> {
        let Some(voters) = self
            .engine
            .voters()
            .latest()
            .filter(|_| !self.engine.is_leader())
        else {
            return Ok(());
        };
        let sender = voters.iter().find(|voter| {
            let is_listed = voter
                .endpoints
                .iter()
                .any(|endpoint| endpoint.host == address.0 && endpoint.port == address.1);
            is_listed || self.address_of(voter.key.id).as_ref() == Some(address)
        });
        self.voters_of_other_history
            .extend(sender.map(|voter| voter.key.id));

        if self.voters_of_other_history.len() < voters.majority() {
            return Ok(());
        }
        Err(
            sole_node::other_history_error(&self.voters_of_other_history, self.engine.is_voter())
                .into(),
        )
    }

    /// Returns whether a snapshot comes from a cluster that was bootstrapped again: it has none of
    /// the voters that this node knows, and none of its topics. The voters alone prove nothing,
    /// because all of them may have been replaced while this node was away.
    pub(super) fn is_from_reformatted_cluster(
        &self,
        snapshot: &Snapshot,
    ) -> Result<bool, QuorumError> {
        let (kraft_version, known) = self.engine.voters().at(self.engine.committed_offset() - 1);
        let Some(known) = known.filter(|_| kraft_version > 0) else {
            return Ok(false);
        };

        if snapshot
            .voters
            .as_ref()
            .is_some_and(|voters| voters.iter().any(|voter| known.contains(voter.key)))
        {
            return Ok(false);
        }

        let mut own = RecoveredMetadata::new();
        let newest = self.snapshots.range()?.latest;
        if let Some(id) = newest {
            own.load_snapshot(&self.snapshots, id)?;
        }

        own.load_log(&self.dir, newest)?;
        let topics = &own.loader.next().topics;
        let mut records = snapshot
            .values
            .iter()
            .filter_map(|value| MetadataRecord::from_value(value.clone()).ok());
        let has_own_topic = records.any(|(record, _)| {
            matches!(
                record,
                MetadataRecord::Topic(topic) if topics.topic_by_id(topic.topic_id).is_some()
            )
        });
        Ok(!topics.is_empty() && !has_own_topic)
    }
}
