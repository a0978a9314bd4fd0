//! Runs the self-healing and rebalancing of the active controller. `ottla-balance` makes the plans;
//! this module supplies the cluster state and executes them.
//!
//! [`rounds`] is the main loop, `survey` builds its cluster model, `throttles` computes replication
//! throttles, and `journal` reports to operators. [`reporter`] is the broker side. The long-poll
//! registry and the status are in `ottla-control-plane`.
//!
//! Invariant: healing needs only the metadata. Invariant: no plan is made on the quorum's thread.
//! Invariant: persistent state uses only Kafka's own records, so mixed clusters work.

mod journal;
pub(crate) mod reporter;
pub(crate) mod rounds;
mod survey;
mod throttles;
