//! Internals of this crate that the node and the tools use. Any release may change them.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::OnceLock;

use crate::metadata::delta::MetadataDelta;
use crate::metadata::format::{self, FormatError, FormatOptions};
use crate::metadata::image::MetadataImage;
pub use crate::storage::check::accept_loss::accept_loss;
pub use crate::storage::dir_health::space::{has_room, reserved_bytes};
pub use crate::storage::dir_health::stall::{is_any_stalled, stall_ended};
use crate::storage::errors::StorageError;
pub use crate::storage::fs::calls::{Call, step};
pub use crate::storage::fs::sync_rule::block_for_sync;
pub use crate::storage::hangs::{HangLimits, HangReport, HangWatchdog};
pub use crate::storage::log::orphans::ORPHAN_MARKER_VERSION;
pub use crate::storage::log::repair::{RepairError, Source};
use crate::storage::log_dirs;
pub use crate::storage::log_dirs::rebuild::LogRebuild;
pub use crate::storage::log_dirs::scrub::Scrub;
pub use crate::workers::{Task, Workers, run_unless_stalled, with_stall_protection};
pub use ottla_config::{settings, unapplied};
use ottla_wire::common::uuid::Uuid;

/// Reads that do not wait for the disk on the calling thread.
pub mod cold_reads {
    pub use crate::storage::fs::page_cache::reload_evicted;
    pub use crate::storage::log::cold_reads::{ColdRead, Load, ReadScope, defer_cold_read};
}

/// Removal of empty batches from a consumer's fetch response.
pub mod empty_batches {
    #[doc(hidden)]
    pub use crate::storage::empty_batches::{offset_after_empty_batches, remove_empty_batches};
}

/// Detection and reporting of corrupt log data.
pub mod damage {
    pub use crate::storage::damage::{
        Damage, DamageStats, report, report_damage, start_verifying_recent_writes,
        subscribe_to_damage, tick_verification_window,
    };
}

/// The modes of a secured node's files.
pub mod privacy {
    pub use crate::storage::privacy::{protect_existing_files, protect_new_files};
}

/// Stray logs, damaged data and truncated records that a broker keeps.
pub mod quarantine {
    pub use crate::storage::log_dirs::quarantined::QuarantineEntry;
    pub use crate::storage::quarantine::{Marker, ReplacedReplica, report};
}

/// The interface between tiered storage and a log.
pub mod tier {
    pub use crate::storage::log::continuation::{
        RemoteEndState, epochs_ascend, parse_remote_epochs,
    };
    pub use crate::storage::log::tier::{ReplicaHistory, TierConfig};
    pub use crate::storage::log::upload::{LocalSegment, SegmentUpload};
    pub use crate::storage::txn_index::AbortedTxn as Aborted;
}

/// The parts of the leader's batch validation that other checks of produced records reuse.
pub mod validation {
    use crate::storage::config::LogConfig;
    use crate::storage::errors::{AppendError, RecordError};
    use crate::storage::inflate::{BatchInspection, InflaterPool};
    use crate::storage::validator;
    use ottla_wire::protocol::batch::{BatchView, DecompressionLimits};

    /// The maximum number of invalid records that a response lists.
    pub const MAX_RECORD_ERRORS: usize = validator::MAX_RECORD_ERRORS;

    /// Returns the decompression limits for a client's batch.
    pub fn decompression_limits(config: &LogConfig) -> DecompressionLimits {
        validator::decompression_limits(config, None)
    }

    /// Returns Kafka's error for a batch with `count` invalid records. `errors` lists the first
    /// few.
    pub fn invalid_records(count: usize, errors: Vec<RecordError>) -> AppendError {
        validator::invalid_records(count, errors)
    }

    /// Like [`InflaterPool::inspect`], and passes the batch to `read` if it was decompressed.
    pub fn inspect_and_read(
        inflaters: &InflaterPool,
        batch: &BatchView<'_>,
        read: &mut dyn FnMut(&BatchView<'_>),
    ) -> BatchInspection {
        inflaters.inspect_and_read(batch, Some(read))
    }
}

/// Returns whether startup would format the directories, or the error that it would fail with.
pub fn needs_formatting(options: &FormatOptions) -> Result<bool, FormatError> {
    format::needs_formatting(options)
}

/// Returns whether another process has locked a log directory. It fails if a node could not open
/// the directory, and neither locks nor writes anything.
pub fn is_in_use(dir: &Path) -> Result<bool, StorageError> {
    log_dirs::is_in_use(dir)
}

/// Returns whether the file system of a formatted log directory ignores case.
pub fn ignores_case(dir: &Path) -> bool {
    crate::storage::letter_case::is_case_insensitive(dir)
}

/// Parses a node's properties, and returns its warnings.
pub type ConfigCheck = fn(&BTreeMap<String, String>) -> Result<Vec<String>, String>;

/// The tools do not depend on the node, so an executable that has both sets this.
pub static CONFIG_CHECK: OnceLock<ConfigCheck> = OnceLock::new();

/// The result of a dry run of a node's startup, which `ottla check` prints.
#[derive(Debug, Default)]
pub struct StartCheck {
    /// `None` if the properties are invalid.
    pub node_id: Option<i32>,
    /// Whether a process has locked the node's directories.
    pub is_running: bool,
    pub findings: Vec<StartFinding>,
}

#[derive(Debug)]
pub struct StartFinding {
    /// `settings`, `directories`, `metadata` or `listeners`.
    pub area: &'static str,
    /// True for an error that prevents startup, false for a warning.
    pub is_problem: bool,
    /// One line with the cause and the suggested fix.
    pub message: String,
}

/// Returns the snapshot that a delta begins with, if any.
pub fn loaded_snapshot(delta: &MetadataDelta) -> Option<&MetadataImage> {
    delta.snapshot.as_deref()
}

/// Returns the topics whose deletion record is in the delta. A topic that a snapshot merely lacks
/// may have been lost with the quorum.
pub fn replayed_deletions(delta: &MetadataDelta) -> impl Iterator<Item = Uuid> {
    let has = |image: &MetadataImage, id: Uuid| image.topics.topic_by_id(id).is_some();
    delta.deleted_topics.iter().copied().filter(move |&id| {
        !has(delta.image(), id) || loaded_snapshot(delta).is_none_or(|snapshot| has(snapshot, id))
    })
}

/// Returns the leader epoch of the last possibly unclean election, by topic id and partition.
/// Elections that a snapshot skips count as possibly unclean.
pub fn maybe_unclean_elections(delta: &MetadataDelta) -> &BTreeMap<(Uuid, i32), i32> {
    &delta.possibly_unclean_elections
}
