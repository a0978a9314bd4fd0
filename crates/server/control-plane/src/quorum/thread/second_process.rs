//! Stops a voter whose id belongs to the running leader, as when two machines run one node's
//! configuration. A duplicate of a follower can read the metadata, and sees the other process
//! there (`node/controller_registration.rs`). Not in Kafka.
//!
//! After a restart or a replacement, the others name this id as their leader too, but only until
//! their fetches time out. So the proof is a majority that keeps a leader which it could replace.

use ottla_log::raft::election::VoteAnswer;

use super::QuorumThread;
use crate::quorum::{QuorumError, sole_node};

/// How many of this node's election rounds the others get to elect a leader, after two fetch
/// timeouts. Rounds are counted instead of time, so that a pause of any node proves nothing.
const SPARE_ROUNDS: u64 = 10;

impl QuorumThread {
    /// Records whom voter `from` has named as its leader, and fails if that is another process with
    /// this node's id.
    pub(super) fn check_leader_with_own_id(
        &mut self,
        from: i32,
        answer: &VoteAnswer,
    ) -> Result<(), QuorumError> {
        let followers = &mut self.followers_of_own_id;
        if answer.leader_id != Some(self.node_id) || self.engine.is_leader() {
            followers.remove(&from);
            return Ok(());
        }
        followers.retain(|_, (epoch, _)| *epoch == answer.epoch);
        followers.entry(from).or_insert((answer.epoch, 0)).1 += 1;

        let round_ms = (self.election_timeout.as_millis() as u64).max(1);
        let needed_rounds = 2 * self.fetch_timeout_ms / round_ms + SPARE_ROUNDS;
        let steady = followers
            .values()
            .filter(|(_, rounds)| *rounds >= needed_rounds);
        let voters = self.engine.voters().latest();
        if voters.is_some_and(|voters| steady.count() >= voters.majority()) {
            return Err(sole_node::write_second_process_marker(&self.dir).into());
        }
        Ok(())
    }
}
