//! The states that a replica can be in during an epoch, each with just what it needs. Source:
//! Kafka's `EpochState` and its kinds.

use std::collections::BTreeSet;

use super::leadership::Leadership;
use super::voters::ReplicaKey;

/// A replica's state in its epoch.
#[derive(Debug, Clone, PartialEq)]
pub enum EpochState {
    /// Looks for the leader; a voter stands for election if it finds none in time.
    Unattached {
        /// Known from before a restart, but not heard from since.
        leader_id: Option<i32>,
        voted: Option<ReplicaKey>,
        election_deadline_ms: u64,
    },
    /// Fetches from a leader.
    Follower {
        leader_id: i32,
        voted: Option<ReplicaKey>,
        fetch_deadline_ms: u64,
        /// Has the leader answered a fetch in this epoch? Then this replica supports no one else.
        has_fetched: bool,
    },
    /// Asks whether it would be elected (KIP-996), without disturbing anyone: the epoch stays.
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
    /// Led this epoch and does so no more. Only a new epoch may follow.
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
    /// The ballot of a replica that has its own vote.
    pub fn of(local_id: i32) -> Ballot {
        Ballot { granted: BTreeSet::from([local_id]), rejected: BTreeSet::new() }
    }

    /// Notes a vote. A voter that is asked again may change its mind.
    pub fn record(&mut self, voter_id: i32, granted: bool) {
        let (into, from) = if granted { (&mut self.granted, &mut self.rejected) } else { (&mut self.rejected, &mut self.granted) };
        from.remove(&voter_id);
        into.insert(voter_id);
    }

    /// Has a majority of `voters` voters said yes?
    pub fn is_won(&self, voters: usize) -> bool {
        self.granted.len() > voters / 2
    }

    /// Have so many of `voters` voters said no that the rest are no majority?
    pub fn is_lost(&self, voters: usize) -> bool {
        voters - self.rejected.len().min(voters) <= voters / 2
    }
}
