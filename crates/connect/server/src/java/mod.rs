//! Integration with Apache's Java workers, which run jar connectors in a separate group.
//!
//! `settings` selects existing workers or a child JVM on the leader. `supervisor` restarts the
//! child `process`, which has `properties`, a `keystore` and a `log` with `secrets` redacted.
//! `workers` queries them over REST, and `zombies` fences old tasks before a move.
//!
//! A mixed group would not work, because a Java leader assigns any task to any worker.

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

pub(crate) use self::port::{FORWARDED_HEADER, Unavailable, is_addressable};
pub(crate) use self::settings::{
    JavaSettings, is_java_key, topics_of_child, without_keys_of_child,
};
pub(crate) use self::supervisor::{supervise, warn_of_orphaned_connectors};
pub(crate) use self::workers::{JavaConnector, JavaWorkers};
pub(crate) use self::zombies::exclude_old_tasks;
