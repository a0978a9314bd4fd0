//! Kafka Connect on real processes, with the connectors that need no other server.

mod commands;
mod distributed;
mod fixture;
mod rest;
mod scripted;
mod sink_tasks;
mod source_tasks;
