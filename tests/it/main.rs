//! All integration tests, in one binary to save link time.

mod authorization;
mod batch;
mod broker;
mod client;
mod cluster;
mod container;
mod exactly_once;
mod fuzz;
mod groups;
mod hangs;
mod protocol;
mod registry;
#[path = "../released/mod.rs"]
mod released;
mod security;
mod services;
mod share_groups;
mod streams;
mod tidy;
mod tiered;
mod tools;
