//! The entry points that start Kafka Connect workers and MirrorMaker.
//!
//! `worker` runs one, alone or embedded in a broker, and `images` and `defaults` complete its
//! properties. [`mirror_maker`] runs one for each flow of a file. [`internal_topics`] prepares
//! their topics.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod defaults;
mod images;
pub mod internal_topics;
pub mod mirror_maker;
mod worker;

use std::ffi::OsString;
use std::process::ExitCode;

use ottla_connect_api::Plugin;
use ottla_connect_cli::{CompatCheck, RunWorkerFn};

pub use self::worker::start_colocated;

/// Runs `ottla connect` with the arguments after its name. `program` is what messages call it, and
/// `plugins` are the connectors of a worker.
pub fn main(program: &str, words: Vec<OsString>, plugins: Vec<Plugin>) -> ExitCode {
    let known = plugins.clone();
    let judge: CompatCheck = Box::new(|configs| ottla_connect::check_configs(known, configs));
    let worker: RunWorkerFn = Box::new(|session, options, like_kafka| worker::run(session, options, plugins, like_kafka));
    ottla_connect_cli::main(program, words, worker, judge)
}
