//! End-to-end tests of Kafka Connect, for connectors that need no external server.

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
