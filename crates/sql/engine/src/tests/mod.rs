//! Tests of the engine, from statements to records.

mod internals;
mod large_states;
mod pulls;
mod queries;
mod reports;
mod rig;
mod schema_changes;
mod shortcuts;
mod statements;
