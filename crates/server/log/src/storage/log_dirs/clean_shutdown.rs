//! The clean-shutdown file. Source: `CleanShutdownFileHandler`.
//!
//! The file guarantees that (1) the logs need no recovery, and (2) the broker has lost no data
//! since the stored broker epoch, so its replicas are electable (KIP-966). Loading may repair files
//! and invalidates (1), whereas only using the logs invalidates (2). The file is therefore renamed
//! during loading, and a startup that never joins the cluster leaves it unchanged.

use std::path::Path;
use std::sync::atomic::Ordering;

use ottla_wire::common::topic_partition::TopicPartition;

use super::{Dir, LogDirs};
use crate::storage::errors::StorageError;
use crate::storage::fs;

pub(super) const CLEAN_SHUTDOWN_FILE: &str = ".kafka_cleanshutdown";
const LOADING_MARKER_FILE: &str = ".kafka_cleanshutdown.loading";

/// What a log directory says about the last shutdown.
pub(super) struct LastShutdown {
    pub(super) is_clean: bool,
    /// -1 if unknown.
    pub(super) broker_epoch: i64,
}

pub(super) fn read(dir: &Path) -> Result<LastShutdown, StorageError> {
    let read = |name: &str| fs::empty_if_unreadable(|| fs::read_if_exists(&dir.join(name)));
    let (is_clean, content) = match read(CLEAN_SHUTDOWN_FILE)? {
        Some(content) => (true, Some(content)),
        None => (false, read(LOADING_MARKER_FILE)?),
    };

    // Older releases leave an empty file, which means a clean stop with an unknown epoch.
    let json: Option<serde_json::Value> =
        content.and_then(|content| serde_json::from_slice(&content).ok());
    let field = |name: &str| json.as_ref()?.get(name)?.as_i64();
    Ok(LastShutdown {
        is_clean,
        broker_epoch: field("brokerEpoch").unwrap_or(-1),
    })
}

pub(super) fn write(dir: &Path, broker_epoch: i64) -> Result<(), StorageError> {
    let content = serde_json::json!({"version": 0, "brokerEpoch": broker_epoch}).to_string();
    fs::write_atomically(&dir.join(CLEAN_SHUTDOWN_FILE), content.as_bytes())
}

/// Durably removes the clean-shutdown file and the loading marker.
pub(in crate::storage) fn remove(dir: &Path) -> Result<(), StorageError> {
    let paths = [CLEAN_SHUTDOWN_FILE, LOADING_MARKER_FILE].map(|name| dir.join(name));
    if paths.iter().all(|path| matches!(fs::size(path), Ok(None))) {
        return Ok(());
    }
    paths.iter().try_for_each(|path| fs::remove_file(path))?;
    fs::sync_dir(dir)
}

/// Renames the clean-shutdown file, so that a crash during loading forces recovery (KAFKA-10471).
pub(super) fn begin_loading(dir: &Dir) -> Result<(), StorageError> {
    if dir.had_clean_shutdown {
        fs::rename(
            &dir.path.join(CLEAN_SHUTDOWN_FILE),
            &dir.path.join(LOADING_MARKER_FILE),
        )
    } else {
        Ok(())
    }
}

impl LogDirs {
    /// Restores the clean-shutdown files, unless loading made repairs that may be unsynced.
    pub(super) fn end_loading(&self) {
        if self.options.progress.now().segments_recovered > 0 {
            return;
        }
        for dir in self
            .dirs
            .iter()
            .filter(|dir| dir.had_clean_shutdown && dir.health.is_online())
        {
            // Either name is safe if the rename fails or is lost in a power failure.
            let _ = fs::rename_unsynced(
                &dir.path.join(LOADING_MARKER_FILE),
                &dir.path.join(CLEAN_SHUTDOWN_FILE),
            );
        }
    }

    /// Treats the last shutdown as unclean if a log is missing or lacks synced records.
    pub(super) fn check_recovery_point(
        &self,
        topic_partition: &TopicPartition,
        recovery_point: i64,
    ) {
        let end_offset = self
            .log(topic_partition)
            .map_or(0, |log| log.log_end_offset());
        if end_offset < recovery_point {
            self.distrust_clean_shutdown(format_args!(
                "{topic_partition} ends at offset {end_offset} but its recovery point is \
                 {recovery_point}"
            ));
        }
    }

    pub(super) fn distrust_clean_shutdown(&self, reason: std::fmt::Arguments<'_>) {
        if self.has_offline_directory() {
            return;
        }

        let was_clean = self.previous_broker_epoch.swap(-1, Ordering::AcqRel) >= 0;
        if was_clean {
            tracing::warn!("{reason}, so the last stop does not count as clean");
            // Persist this now: loading lowered the recovery point, which hides the loss.
            self.forget_clean_shutdown();
        }
    }

    /// Deletes the clean-shutdown files before any log is modified. A directory goes offline on
    /// error.
    pub(super) fn forget_clean_shutdown(&self) {
        for dir in self.dirs.iter().filter(|dir| dir.health.is_online()) {
            let _ = dir.health.note(remove(&dir.path));
        }
    }
}
