//! The client against scripted brokers, and against real ones where a script would only repeat the client's own ideas.

mod admin;
mod cluster;
mod commits;
mod conn;
mod consumer;
mod consumer_positions;
mod consumer_protocol;
pub(crate) mod fake_broker;
mod fetch_sessions;
mod group_protocol;
mod misrouted;
mod producer;
pub(crate) mod proxy;
mod racks;
mod rebalance_hook;
mod rebalances;
mod restarts;
pub(crate) mod share_consumer;
mod silent_brokers;
mod stale_brokers;
mod transactions;
