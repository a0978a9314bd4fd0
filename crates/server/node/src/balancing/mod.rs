//! Runs the self-healing and rebalancing of the active controller. `ottla-balance` makes the plans;
//! this module supplies the cluster state and executes them.
//!
//! [`rounds`] is the main loop, `survey` builds its cluster model, `throttles` computes replication
//! throttles, and `journal` reports to operators. [`reporter`] is the broker side. The long-poll
//! registry and the status are in `ottla-control-plane`.
//!
//! Invariants: self-healing needs only the metadata, and planning never runs on the Raft thread.
//! Persistent state uses only standard Kafka records, so mixed clusters work.

mod journal;
pub(crate) mod reporter;
pub(crate) mod rounds;
mod survey;
mod throttles;
