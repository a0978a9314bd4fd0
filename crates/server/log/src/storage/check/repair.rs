//! Repairs the problems found by `ottla check`, in the same way as log recovery.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_wire::common::clock::SystemClock;

use super::CheckedLog;
use crate::storage::config::LogConfig;
use crate::storage::dir_checkpoints::{CHECKPOINT_FILES, DirCheckpoints};
use crate::storage::dir_names::stray_dir_name;
use crate::storage::errors::StorageError;
use crate::storage::log::{Log, LogOptions};
use crate::storage::log_dirs::CLUSTER_METADATA_DIR;
use crate::storage::partition_metadata;
use crate::storage::quarantine::start_retention;
use crate::storage::{checkpoint, fs};

/// Runs crash recovery on the whole log, ignoring its checkpoints.
pub fn repair(log: &CheckedLog) -> Result<(), StorageError> {
    // Recovery rebuilds bad leader epochs from the batches, except those of remote segments.
    let epoch_file = log.dir.join(checkpoint::LEADER_EPOCH_CHECKPOINT);
    if !log.remote_epochs.is_empty() {
        fs::write_atomically(
            &epoch_file,
            checkpoint::epochs_text(&log.remote_epochs).as_bytes(),
        )?;
    } else if log.bad_epochs {
        let may_be_tiered = log.checkpointed_start < log.log_start_offset
            && !log.dir.ends_with(CLUSTER_METADATA_DIR);
        if may_be_tiered && let Some(dir) = log.dir.parent() {
            // The rebuilt epochs begin at the first segment, which is not a tiered log's start.
            let checkpoints = DirCheckpoints::default();
            checkpoints.attach(dir);
            checkpoints.ensure(
                checkpoint::LOG_START_OFFSET_CHECKPOINT,
                &log.topic_partition,
                log.checkpointed_start,
            )?;
        }
        fs::remove_file(&epoch_file)?;
    }

    let options = LogOptions {
        log_start_offset: log.checkpointed_start,
        // Suppress gap warnings, which the check has already reported.
        was_compacted: true,
        ..LogOptions::new(
            &log.dir,
            log.topic_partition.clone(),
            Arc::new(LogConfig::default()),
            Arc::new(SystemClock::new()),
        )
    };
    let log = Log::open(options)?;
    log.flush()?;
    log.close()
}

/// Renames a stray replica's directory, as broker startup does. Returns the new path.
pub fn set_aside(log: &CheckedLog) -> Result<PathBuf, StorageError> {
    let aside = log.dir.with_file_name(stray_dir_name(&log.topic_partition));
    fs::dir_renames::rename_dir(&log.dir, &aside, || ())?;
    fs::sync_parent(&aside)?;
    start_retention(&aside, partition_metadata::read(&aside).ok().flatten());
    Ok(aside)
}

/// Replaces unreadable checkpoints of a log directory by new ones.
pub fn repair_checkpoints(dir: &Path) -> Result<(), StorageError> {
    for path in CHECKPOINT_FILES.map(|name| dir.join(name)) {
        if checkpoint::read_offsets(&path).is_err() {
            fs::write_atomically(&path, checkpoint::offsets_text([]).as_bytes())?;
        }
    }
    Ok(())
}
