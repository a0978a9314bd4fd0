//! The Kafka Connect server: the REST API, the herder, and the integration with Java workers.
//!
//! `server` starts a worker: `rest` serves requests, and `herder` decides which jobs the crate
//! `ottla-connect-worker` runs here. `flows` starts several workers for MirrorMaker. `java` manages
//! Apache's workers for jar connectors, and `checker` finds the connectors that need them.
//!
//! Invariant: this crate contacts no external system. The caller supplies the connectors.
//! Invariant: responses mask secrets, unless the worker config disables masking.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod checker;
mod flows;
mod herder;
mod java;
mod rest;
mod server;
mod worker_topics;

pub use checker::check_configs;
pub use flows::{FlowSettings, Flows};
#[doc(hidden)]
pub use herder::fuzz;
#[doc(hidden)]
pub use ottla_connect_core::config::samples_of_original_keys;
pub use ottla_connect_core::config::{drop_reporting_classes, is_source_key, renamed_keys};
pub use ottla_connect_core::storage::InternalTopic;
pub use rest::is_rest_key;
pub use server::{Server, Settings};
pub use worker_topics::WorkerTopics;

/// Fuzzes the parsers for offsets files, connector files and config values.
#[doc(hidden)]
pub fn fuzz_worker(bytes: &[u8]) {
    ottla_connect_worker::fuzz(bytes);
    let _ = ottla_connect_rest::bodies::NewConnector::from_file(bytes);
    ottla_connect_core::config::fuzz(&String::from_utf8_lossy(bytes));
}
