//! Plans the placement of a cluster's replicas and leaders. Not public API.
//!
//! [`spread`] reassigns given partitions, as for a drain. [`plan`] finds the problems of a whole
//! [`Cluster`] and the moves that fix them. A [`Balancer`] executes such plans in rounds: it takes
//! the time and the cluster state, and returns the requests to send.
//!
//! Invariant: nothing here reads a clock, a file or a socket, so a tool and a node can share it.

mod balancer;
mod band;
mod pending_deletes;
mod cluster;
mod directories;
mod replica_balance;
pub mod json;
mod layout;
mod leaders;
pub mod throttle_markers;
mod moving;
mod planner;
mod reasons;
mod repair;
mod converged;
mod rules;
pub mod spread;
#[cfg(test)]
mod tests;
mod traffic;
mod volume;

pub use balancer::{Balancer, Event, RoundOutput};
pub use cluster::{Broker, Cluster, Directory, PartitionName, Partition, StoredReplica};
pub use layout::PlanScope;
pub use planner::{Destination, Move, Plan, BrokerLoad, plan};
pub use reasons::{Cause, PlanProblem, LoadMetric, Reason, ProblemKind};
pub use rules::{Mode, Rules, ActionDelays, excluded_topics};
pub use traffic::ProduceRateMeter;
pub use volume::{DiskLimit, Volume};
