//! The Kafka Connect server: the REST API, the herder, and the integration with Java workers.
//!
//! `server` starts a worker: `rest` serves requests, and `herder` decides which jobs the crate
//! `ottla-connect-worker` runs here. `flows` starts several workers for MirrorMaker. `java` manages
//! Apache's workers for jar connectors, and `checker` finds the connectors that need them.
//!
//! A worker is a client of its brokers, also when `ottla serve --with` runs it as a child process.
//! A connector goes from its config to its records as follows:
//! 1. `rest` receives the config, and `connect/core/config/` validates it against the keys of its
//!    plugins.
//! 2. `herder` stores it, in memory or through `connect/core/storage/` in a topic, and decides
//!    which worker runs which task.
//! 3. `connect/worker/` runs each task, and commits its offsets.
//!
//! For a connector in a jar, `rest/java/` forwards the request to an Apache Kafka Connect worker,
//! which `java` starts and supervises.
//!
//! A connector implements the traits of `connect/api`, and does not depend on the worker. The root
//! package's `src/connect.rs` lists the connectors of the enabled features.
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
pub use herder::fuzz;
pub use ottla_connect_core::config::samples_of_original_keys;
pub use ottla_connect_core::config::{drop_reporting_classes, is_source_key, renamed_keys};
pub use ottla_connect_core::storage::InternalTopic;
pub use rest::is_rest_key;
pub use server::{Server, Settings};
pub use worker_topics::WorkerTopics;

/// Fuzzes the parsers for offsets files, connector files and config values.
pub fn fuzz_worker(bytes: &[u8]) {
    ottla_connect_worker::fuzz(bytes);
    let _ = ottla_connect_rest::bodies::NewConnector::from_file(bytes, Default::default());
    ottla_connect_core::config::fuzz(&String::from_utf8_lossy(bytes));
}
