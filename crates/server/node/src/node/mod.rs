//! The node lifecycle: [`serve`] is the command line, [`server`] starts and stops a node, and
//! [`temporary`] runs one inside a test. The other modules are background tasks and checks.

pub(crate) mod bootstrap_check;
mod broker_role;
pub mod container;
mod directories;
mod full_disks;
mod hand_over;
mod housekeeping;
mod hung_disks;
mod last_stop;
mod load_bar;
mod memory_file;
mod missing_disk;
mod parts;
mod pauses;
mod repairs;
pub(crate) mod replica_moves;
mod replication;
mod scrubs;
mod self_format;
pub mod serve;
pub mod server;
pub(crate) mod start_error;
mod startup_topics;
pub(crate) mod temporary;
mod troubled_disks;

#[cfg(test)]
mod quorum_tests;
#[cfg(test)]
mod runtime_tests;
