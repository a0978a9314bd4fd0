//! Kafka Connect on real processes, with the connectors that need no other server.

mod budgets;
mod commands;
#[cfg(feature = "aws")]
mod directory;
mod distributed;
mod fixture;
#[cfg(feature = "sqlite")]
mod jdbc;
mod keys;
mod ledger;
mod mirror;
mod missed_records;
mod progress;
mod refusals;
mod rest;
mod scripted;
mod sink_tasks;
mod source_tasks;
mod test_plugins;
