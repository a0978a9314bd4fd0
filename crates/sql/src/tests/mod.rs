//! Tests of the engine, from statements to records.

mod pulls;
mod queries;
mod reports;
mod rig;
mod statements;
