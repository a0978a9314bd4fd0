//! Kafka Connect on real processes, with the connectors that need no other server.

mod distributed;
mod fixture;
mod mirror;
mod scripted;
mod sink_tasks;
mod source_tasks;
