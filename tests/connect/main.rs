//! Kafka Connect on real processes, with the connectors that need no other server.

#[cfg(feature = "aws")]
mod directory;
mod commands;
mod distributed;
mod fixture;
#[cfg(feature = "sqlite")]
mod jdbc;
mod rest;
mod mirror;
mod scripted;
mod sink_tasks;
mod source_tasks;
