//! Runs the self-healing and rebalancing of the active controller. `ottla-balance` makes the plans;
//! this module supplies the cluster state and executes them.
//!
//! [`rounds`] is the main loop, `survey` builds its cluster model, `throttles` computes replication
//! throttles, and `journal` reports to operators. [`reporter`] is the broker side. The long-poll
//! registry and the status are in `ottla-control-plane`.
//!
//! A round has four steps:
//! 1. `rounds` collects the brokers' log directory reports, through the long polls of
//!    `control-plane/balancing/poll.rs`.
//! 2. `survey` builds the `Cluster` from the image and those reports. The same `Balancer` as in
//!    `ottla cluster rebalance` decides, on a thread for blocking work.
//! 3. `throttles` compares the throttles in the image with those that the moves need.
//!    `balance/throttle_markers.rs` identifies the owner of each throttle.
//! 4. `controller/balancer.rs` checks each change against the newest image on the quorum's thread,
//!    and writes Kafka's own records.
//!
//! Invariants: self-healing needs only the metadata, and planning never runs on the Raft thread.
//! Persistent state uses only standard Kafka records, so mixed clusters work.

mod journal;
pub(crate) mod reporter;
pub(crate) mod rounds;
mod survey;
mod throttles;
