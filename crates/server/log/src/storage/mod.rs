//! Partition logs on disk in Apache Kafka's own format, so each program can open the other's
//! directories.
//!
//! [`log::Log`] is one partition (Kafka's UnifiedLog). [`log_dirs::LogDirs`] owns all log
//! directories of a node (Kafka's LogManager). File access is synchronous.
//!
//! Invariant: every access to the file system goes through [`fs`].
//! Invariant: a batch is opaque bytes. Only validation, compaction and lookup by timestamp read its
//! records.

mod bad_blocks;
pub mod check;
pub mod checkpoint;
pub mod chores;
pub mod cleaner;
pub mod config;
pub mod damage;
mod dir_checkpoints;
pub mod dir_health;
mod dir_names;
pub mod empty_batches;
mod entry_file;
mod epochs;
pub mod errors;
pub mod fs;
pub(crate) mod hangs;
mod index;
pub mod inflate;
pub mod inspect;
mod io_pool;
pub mod letter_case;
pub mod load_progress;
mod loader;
pub mod log;
pub mod log_dirs;
pub mod meta_properties;
#[cfg(test)]
mod model;
mod open_files;
mod padding;
pub mod partition_metadata;
pub mod privacy;
mod producer_state;
pub mod quarantine;
mod scan;
mod segment;
mod tier_markers;
mod time_index;
mod truncated_records;
pub mod txn_index;
mod txn_index_list;
mod unsynced_tail;
pub mod validator;
mod verification;

pub use self::check::accept_loss::accept_loss;
pub use self::dir_health::space::{has_room, reserved_bytes};
pub use self::dir_health::stall::{is_any_stalled, stall_ended};
pub use self::fs::calls::{Call, step};
pub use self::fs::sync_rule::block_for_sync;
pub use self::hangs::{HangLimits, HangReport, HangWatchdog};
pub use self::log::orphans::ORPHAN_MARKER_VERSION;
pub use self::log::repair::{RepairError, Source};
pub use self::log_dirs::rebuild::LogRebuild;
pub use self::log_dirs::scrub::Scrub;
