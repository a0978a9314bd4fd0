//! Plans the placement of a cluster's replicas and leaders. Not public API.
//!
//! [`plan`] finds the problems of a whole [`Cluster`] and the moves that fix them. [`spread`] runs
//! the same steps on chosen partitions and brokers, as for a drain. A [`Balancer`] executes plans
//! in rounds: it takes the time and the cluster state, and returns the requests to send.
//!
//! `ottla cluster rebalance` and the active controller each run a `Balancer`. It tracks the moves
//! in progress, and has `planner.rs` make a plan when one is due. `ottla health` runs the same
//! planner, and warns about the moves that it proposes. `add-broker`, `drain` and
//! `kafka-reassign-partitions` use `spread`.
//!
//! Invariant: nothing here reads a clock, a file or a socket, so a tool and a node can share it,
//! and the tests can run a thousand simulated clusters.

mod balancer;
mod band;
mod cluster;
mod converged;
mod directories;
pub mod json;
mod layout;
mod leaders;
mod moving;
mod pending_deletes;
mod planner;
mod reasons;
mod repair;
mod replica_balance;
mod rules;
pub mod spread;
#[cfg(test)]
mod tests;
pub mod throttle_markers;
mod traffic;
mod volume;

pub use balancer::{Balancer, Event, RoundOutput};
pub use cluster::{Broker, Cluster, Directory, Partition, PartitionName, StoredReplica};
pub use layout::PlanScope;
pub use planner::{BrokerLoad, Destination, Move, Plan, plan};
pub use reasons::{Cause, LoadMetric, PlanProblem, ProblemKind, Reason};
pub use rules::{ActionDelays, Mode, Rules, excluded_topics};
pub use traffic::ProduceRateMeter;
pub use volume::{DiskLimit, Volume};
