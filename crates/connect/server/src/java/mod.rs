//! Apache's workers beside this one, which run the connectors of jars in a group of their own.
//!
//! `settings` say whether they exist already or the leader starts one. `supervisor` keeps that one
//! running: `process` is one run of it, with its `properties`, its `keystore` and its `log`,
//! from which `secrets` are taken out.
//! `workers` is what the REST API asks, through a `port`. `zombies` are waited for before a move.
//!
//! One group of both kinds would not do, because Java's leader assigns a task to any worker.

mod keystore;
mod log;
mod port;
mod process;
mod properties;
mod secrets;
mod settings;
mod supervisor;
mod workers;
mod zombies;

pub(crate) use self::port::{FROM_OTTLA, Unavailable, is_addressable};
pub(crate) use self::settings::{JavaSettings, is_java_key, topics_of_child, without_keys_of_child};
pub(crate) use self::supervisor::{supervise, warn_of_left_connectors};
pub(crate) use self::workers::{JavaConnector, JavaWorkers};
pub(crate) use self::zombies::exclude_old_tasks;
