//! What the tools, `browse` and the console do with a cluster, so that the same question has the
//! same answer in each.
//!
//! An operation takes a client and typed input, and returns data. A change that needs consent has
//! two operations: one plans it, and the other applies the plan.
//!
//! Invariant: nothing here knows of flags, terminals, output formats or `KAFKA_CLI_COMPAT`.

pub mod acls;
pub mod brokers;
pub mod configs;
pub mod election;
pub mod groups;
pub mod health;
pub mod placement;
pub mod produce;
pub mod reassignment;
pub mod risks;
pub mod routing;
pub mod scan;
pub mod schemas;
pub mod topics;
pub mod transactions;
