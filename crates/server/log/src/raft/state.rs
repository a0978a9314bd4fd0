//! The states of a replica within an epoch. Source: Kafka's `EpochState`.

use std::collections::BTreeSet;

use super::leadership::Leadership;
use super::voters::ReplicaKey;

/// A replica's state in its epoch.
#[derive(Debug, Clone, PartialEq)]
pub enum EpochState {
    /// Has no leader. A voter starts an election if it discovers no leader before the timeout.
    Unattached {
        /// The leader persisted before a restart, with which there has been no contact since.
        leader_id: Option<i32>,
        voted: Option<ReplicaKey>,
        election_deadline_ms: u64,
    },
    /// Fetches from a leader.
    Follower {
        leader_id: i32,
        voted: Option<ReplicaKey>,
        fetch_deadline_ms: u64,
        /// Whether a fetch succeeded in this epoch. If so, this replica rejects pre-votes.
        has_fetched: bool,
    },
    /// Requests pre-votes (KIP-996) without bumping the epoch.
    Prospective {
        leader_id: Option<i32>,
        voted: Option<ReplicaKey>,
        ballot: Ballot,
        election_deadline_ms: u64,
    },
    /// Asks for votes in a new epoch; has voted for itself.
    Candidate {
        ballot: Ballot,
        election_deadline_ms: u64,
    },
    Leader(Leadership),
    /// Has resigned as this epoch's leader. The next state must have a new epoch.
    Resigned {
        election_deadline_ms: u64,
    },
}

impl EpochState {
    pub fn name(&self) -> &'static str {
        match self {
            EpochState::Unattached { .. } => "Unattached",
            EpochState::Follower { .. } => "Follower",
            EpochState::Prospective { .. } => "Prospective",
            EpochState::Candidate { .. } => "Candidate",
            EpochState::Leader(_) => "Leader",
            EpochState::Resigned { .. } => "Resigned",
        }
    }
}

/// The votes in an election, by node. Source: Kafka's `EpochElection`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ballot {
    pub granted: BTreeSet<i32>,
    pub rejected: BTreeSet<i32>,
}

impl Ballot {
    /// Returns a ballot with only the replica's own vote.
    pub fn of(local_id: i32) -> Ballot {
        Ballot {
            granted: BTreeSet::from([local_id]),
            rejected: BTreeSet::new(),
        }
    }

    /// Records a vote, replacing any earlier one of the same voter.
    pub fn record(&mut self, voter_id: i32, granted: bool) {
        let (into, from) = if granted {
            (&mut self.granted, &mut self.rejected)
        } else {
            (&mut self.rejected, &mut self.granted)
        };
        from.remove(&voter_id);
        into.insert(voter_id);
    }

    /// Returns whether a majority of `voters` granted the vote.
    pub fn is_won(&self, voters: usize) -> bool {
        self.granted.len() > voters / 2
    }

    /// Returns whether the rejections make a majority of `voters` impossible.
    pub fn is_lost(&self, voters: usize) -> bool {
        voters - self.rejected.len().min(voters) <= voters / 2
    }
}
