//! A worker's view of its group. A standalone worker is always the leader.

use std::collections::BTreeMap;

use ottla_connect_core::storage::Job;
use tokio::time::Instant;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Leader {
    /// This worker is not a group member. Holds the reason.
    Unknown(String),
    /// This worker is the leader. The term changes with each election.
    This {
        term: u64,
    },
    Other {
        url: String,
    },
}

pub(super) struct Membership {
    /// The last known leader. Not updated until a rebalance completes.
    pub(super) leader: Leader,
    pub(super) is_rebalancing: bool,
    /// The member id and generation at the coordinator, which are newer during a rebalance.
    pub(super) member: (String, i32),
    /// The generation of the last assignment.
    pub(super) generation: i32,
    /// The lease expiry, before which jobs cannot be reassigned. Updated without notification.
    pub(super) lease: Option<Instant>,
    /// For the leader, the URL of the worker that runs each job, or is still stopping it.
    pub(super) owners: BTreeMap<Job, String>,
}

impl Membership {
    pub(super) fn new(leader: Leader) -> Membership {
        let member = (String::new(), -1);
        let owners = BTreeMap::new();
        Membership {
            leader,
            is_rebalancing: false,
            member,
            generation: 0,
            lease: None,
            owners,
        }
    }

    /// Checks the lease too, so a suspended process notices its eviction immediately.
    pub(super) fn is_member(&self) -> bool {
        !matches!(self.leader, Leader::Unknown(_))
            && self.lease.is_none_or(|lease| Instant::now() < lease)
    }

    pub(super) fn term(&self) -> Option<u64> {
        match self.leader {
            Leader::This { term } if self.is_member() => Some(term),
            _ => None,
        }
    }
}
