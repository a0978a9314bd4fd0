//! Lists and deletes the entries of the [`quarantine`].

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ottla_wire::common::topic_partition::TopicPartition;

use super::{DELETE_DIR_SUFFIX, LogDirs};
use crate::storage::dir_names::{parse_stray_name, unique_dir_name};
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::quarantine::{self, DAMAGED_DIR, Marker};
use crate::storage::truncated_records::TruncatedRecords;

#[derive(Clone, Debug)]
pub struct QuarantineEntry {
    pub path: PathBuf,
    /// The partition in the directory's name, where a long topic name is shortened.
    pub name: TopicPartition,
    pub kind: &'static str,
    pub bytes: u64,
    pub marker: Option<Marker>,
    /// The marker's time on the monotonic clock, so that a jump of the wall clock expires nothing.
    pub since_monotonic_ms: i64,
}

impl QuarantineEntry {
    pub const STRAY: &str = "stray";
    const DAMAGED: &str = "damaged";
    pub const TRUNCATED: &str = "truncated";
}

impl LogDirs {
    /// Lists the quarantine, except in offline and stalled directories. Blocks on disk I/O.
    pub fn quarantine_entries(&self) -> Vec<QuarantineEntry> {
        let mut all = Vec::new();
        for dir in self
            .dirs
            .iter()
            .filter(|dir| dir.health.is_online() && !dir.health.is_stalled())
        {
            let Ok(paths) = fs::list_dirs(&dir.path) else {
                continue;
            };
            let found: BTreeMap<_, _> = paths
                .into_iter()
                .filter_map(|path| self.read_entry(&path).map(|entry| (path, entry)))
                .collect();
            all.extend(found.values().cloned());
            self.quarantined.lock().insert(dir.path.clone(), found);
        }
        all
    }

    fn read_entry(&self, path: &Path) -> Option<QuarantineEntry> {
        let name = parse_stray_name(path)?;
        let marker = Marker::read(path);
        let known = self
            .quarantined
            .lock()
            .get(path.parent()?)
            .and_then(|entries| entries.get(path))
            .cloned();
        let known = known.filter(|known| known.marker == marker);

        let kind = if fs::is_dir(&path.join(DAMAGED_DIR)) {
            QuarantineEntry::DAMAGED
        } else if fs::is_dir(&TruncatedRecords::segments_dir(path)) {
            QuarantineEntry::TRUNCATED
        } else {
            QuarantineEntry::STRAY
        };

        // A stray can have thousands of files, and does not grow.
        let bytes = match &known {
            Some(known) if kind == QuarantineEntry::STRAY => known.bytes,
            _ => quarantine::size_bytes(path, 2),
        };

        let clock = &self.options.clock;
        let age_ms = marker.map_or(0, |marker| {
            clock.now_ms().saturating_sub(marker.since_ms).max(0)
        });
        let since_monotonic_ms = match known {
            Some(known) => known.since_monotonic_ms,
            None => clock.monotonic_ms().cast_signed() - age_ms,
        };

        Some(QuarantineEntry {
            path: path.to_owned(),
            name,
            kind,
            bytes,
            marker,
            since_monotonic_ms,
        })
    }

    /// Returns how long ago data was last added to an entry.
    pub fn quarantine_age_ms(&self, entry: &QuarantineEntry) -> i64 {
        self.options
            .clock
            .monotonic_ms()
            .cast_signed()
            .saturating_sub(entry.since_monotonic_ms)
    }

    /// Renames an entry like a deleted partition, so that a crash cannot leave a part of it.
    /// [`LogDirs::remove_deleted`] then removes the files.
    pub fn delete_quarantined(
        &self,
        entry: &QuarantineEntry,
        reason: &str,
    ) -> Result<(), StorageError> {
        // Wait for a rebuild or truncation that writes to the entry, or it would fail the
        // directory.
        let _turn = (entry.kind == QuarantineEntry::DAMAGED).then(|| self.moves.turn());

        if let Some(log) = self
            .log(&entry.name)
            .filter(|log| log.dir().parent() == entry.path.parent())
        {
            log.wait_for_quarantine();
        }

        if !fs::exists(&entry.path) {
            return Ok(());
        }

        if Marker::read(&entry.path) != entry.marker {
            return Err(StorageError::new(
                &entry.path,
                std::io::Error::other("the entry has just changed"),
            ));
        }

        let deleted = entry
            .path
            .with_file_name(unique_dir_name(&entry.name, DELETE_DIR_SUFFIX));
        let renamed = fs::dir_renames::rename_dir(&entry.path, &deleted, || ());
        match renamed.and_then(|()| fs::sync_parent(&deleted)) {
            // A full disk may have no space for the new name.
            Err(error) if error.is_full() => fs::remove_dir_all(&entry.path)?,
            renamed => renamed?,
        }

        self.deleted().push((0, deleted));
        tracing::info!(
            "deleted {} from the quarantine, because {reason}",
            entry.path.display()
        );
        Ok(())
    }
}
