//! What a worker knows about its group. A standalone worker leads a group of one for ever.

use std::collections::BTreeMap;

use ottla_connect_core::storage::Job;
use tokio::time::Instant;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Leader {
    /// This worker is outside its group, for this reason.
    Unknown(String),
    /// The term differs each time that this worker becomes the leader.
    This {
        term: u64,
    },
    Other {
        url: String,
    },
}

pub(super) struct Membership {
    /// A leader stays one during a rebalance.
    pub(super) leader: Leader,
    pub(super) is_rebalancing: bool,
    /// The id and the generation that the coordinator knows, which are ahead during a rebalance.
    pub(super) member: (String, i32),
    /// Of the last assignment.
    pub(super) generation: i32,
    /// Until then the coordinator cannot have given this worker's jobs away. It changes without a
    /// notification.
    pub(super) lease: Option<Instant>,
    /// For the leader, the URL of the worker that runs each job, or is still stopping it.
    pub(super) owners: BTreeMap<Job, String>,
}

impl Membership {
    pub(super) fn new(leader: Leader) -> Membership {
        let (member, owners) = ((String::new(), -1), BTreeMap::new());
        Membership { leader, is_rebalancing: false, member, generation: 0, lease: None, owners }
    }

    /// A process that was paused knows by this that it is out, before anything else tells it.
    pub(super) fn is_member(&self) -> bool {
        !matches!(self.leader, Leader::Unknown(_)) && self.lease.is_none_or(|lease| Instant::now() < lease)
    }

    /// Returns the term, if this worker leads.
    pub(super) fn term(&self) -> Option<u64> {
        match self.leader {
            Leader::This { term } if self.is_member() => Some(term),
            _ => None,
        }
    }
}
