//! The worker of Kafka Connect.
//!
//! `server` starts one: `rest` takes requests, `herder` decides what runs where and keeps that in
//! `storage`, and `worker` runs the connectors and tasks, which it makes from `plugins` and their
//! `config`. `flows` starts several workers for MirrorMaker. `java` has Apache's workers, which run
//! the connectors of jars, and `checker` says which connectors need them.
//!
//! Invariant: it talks to no foreign system. Connectors come from the caller.
//! Invariant: no response shows a secret, unless the worker's properties ask for that.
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

/// Reads any bytes as a file of offsets, as a connector's file, and as a value in its config.
#[doc(hidden)]
pub fn fuzz_worker(bytes: &[u8]) {
    ottla_connect_worker::fuzz(bytes);
    let _ = ottla_connect_rest::bodies::NewConnector::of_file(bytes);
    ottla_connect_core::config::fuzz(&String::from_utf8_lossy(bytes));
}
