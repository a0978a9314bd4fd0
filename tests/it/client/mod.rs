//! Client tests against scripted brokers, and against real ones where a mock would prove nothing.

mod admin;
mod cluster;
mod commits;
mod conn;
mod consumer;
mod consumer_positions;
mod consumer_protocol;
mod consumer_state;
mod default_reset;
mod departed_brokers;
pub(crate) mod fake_broker;
mod fetch_sessions;
mod group_protocol;
mod misrouted;
mod producer;
pub(crate) mod proxy;
mod racks;
mod rebalance_hook;
mod rebalances;
mod recreated;
mod restarts;
pub(crate) mod share_consumer;
mod sharing;
mod silent_brokers;
mod stale_brokers;
mod transactions;
