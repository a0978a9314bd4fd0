//! The entry points that start Kafka Connect workers and MirrorMaker.
//!
//! `worker` runs a worker, alone or inside a broker, with properties from `images` and `defaults`.
//! [`mirror_maker`] runs one worker per flow. [`internal_topics`] creates worker topics.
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

/// Runs `ottla connect`. `words` excludes the command name, `program` is the name used in messages,
/// and `plugins` are the available connectors.
pub fn main(program: &str, words: Vec<OsString>, plugins: Vec<Plugin>) -> ExitCode {
    let known = plugins.clone();
    let judge: CompatCheck = Box::new(|configs| ottla_connect::check_configs(known, configs));
    let worker: RunWorkerFn =
        Box::new(|session, options, like_kafka| worker::run(session, options, plugins, like_kafka));
    ottla_connect_cli::main(program, words, worker, judge)
}
