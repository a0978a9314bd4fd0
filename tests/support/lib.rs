//! Integration test fixtures: brokers, clusters, CLI tools and wait helpers.
//!
//! Many tests run at the same time on few cores, so any step can be slow. These rules keep them
//! deterministic:
//!
//! - A fixture returns only when its result is usable: a started broker serves clients, and every
//!   broker of a cluster knows the other brokers and a created topic.
//! - A test waits for a condition with [`wait`], and never for a fixed time.
//! - A test listens on port 0 or on a port from [`ports`], and keeps its files in a temporary
//!   directory.
//! - A program started through [`programs`] sees neither the user's profiles nor their variables.

pub mod broker;
pub mod call;
pub mod cluster;
pub mod connection;
pub mod files;
pub mod http;
pub mod ports;
pub mod process;
pub mod programs;
pub mod proxy;
pub mod records;
pub mod wait;
pub mod watchdog;
