//! Tells a crash of the process, which loses no write, from a power failure. Kafka cannot.
//!
//! Each log directory has a file that identifies the page cache to which the broker has written. If
//! a start finds the same one, the logs have every record that was appended to them.
//!
//! Invariant: the file keeps its old content until the broker has acted on a power failure, so a
//! second crash does not hide the first.

use std::sync::atomic::Ordering;

use super::{Dir, LogDirs};
use crate::storage::fs;

const PAGE_CACHE_FILE: &str = ".ottla_page_cache";

/// How the broker's last run has ended, from the most harmless to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum LastStop {
    #[default]
    Clean,
    /// The process has crashed, and the logs are complete.
    Crash,
    /// The logs may lack records that were not synced.
    PowerFailure,
    /// The logs may lack any record: files are missing, or another program has written them.
    Unknown,
}

impl Dir {
    /// Returns the content for the file. It is empty if this system cannot identify its cache.
    fn page_cache_id(&self) -> Vec<u8> {
        let id = ottla_sys::files::page_cache_id(&self.path);
        id.unwrap_or_default().into_bytes()
    }

    fn stored_page_cache_id(&self) -> Option<Vec<u8>> {
        fs::read_if_exists(&self.path.join(PAGE_CACHE_FILE)).ok()?
    }

    /// Returns how the last run has ended, if it was not with a clean stop.
    pub(super) fn unclean_stop(&self) -> LastStop {
        match self.stored_page_cache_id() {
            Some(id) if !id.is_empty() && id == self.page_cache_id() => LastStop::Crash,
            Some(_) => LastStop::PowerFailure,
            None => LastStop::Unknown,
        }
    }
}

impl LogDirs {
    /// Returns how the last run has ended. Call it after the logs are loaded.
    pub fn last_stop(&self) -> LastStop {
        *self.last_stop.lock()
    }

    pub(super) fn note_last_stop(&self, found: LastStop) {
        let mut last_stop = self.last_stop.lock();
        *last_stop = found.max(*last_stop);
    }

    /// Returns whether a directory shows no earlier run. It is new, or has lost everything.
    pub(super) fn is_blank(&self, index: usize) -> bool {
        self.logs_in(index).is_empty() && self.dirs[index].stored_page_cache_id().is_none()
    }

    /// Takes a directory that shows no earlier run for a lost one, if `may_lack_logs`. Only the
    /// metadata can tell it from one that was added. Call it after the logs are loaded.
    pub fn judge_blank_directories(&self, may_lack_logs: impl FnOnce() -> bool) {
        let is_loaded = |index: &usize| self.dirs[*index].health.is_online();
        let mut loaded = (0..self.dirs.len()).filter(is_loaded);
        if loaded.any(|index| self.is_blank(index)) && may_lack_logs() {
            self.note_last_stop(LastStop::Unknown);
        }
    }

    /// Makes the coming stop count as unclean if the last one still needs action, so that the next
    /// start finds it again.
    pub fn carry_last_stop_over(&self) {
        let is_recorded = self.has_recorded_page_cache.load(Ordering::Acquire);
        self.withholds_broker_epoch
            .store(!is_recorded, Ordering::Release);
    }

    /// Records this run's page cache, once `is_recovered` says that the last stop needs no further
    /// action. Call it periodically.
    pub fn record_page_cache(&self, is_recovered: impl FnOnce() -> bool) {
        if self.has_recorded_page_cache.load(Ordering::Acquire)
            || (self.last_stop() > LastStop::Crash && !is_recovered())
        {
            return;
        }

        let mut is_recorded = true;
        for (index, dir) in self.dirs.iter().enumerate() {
            let id = dir.page_cache_id();
            if dir.health.is_online() && dir.stored_page_cache_id().as_ref() != Some(&id) {
                // After a crash, a high watermark from before the power failure would show a loss.
                let written = self.checkpoint_dir_high_watermarks(index).and_then(|()| {
                    let written = fs::write_atomically(&dir.path.join(PAGE_CACHE_FILE), &id);
                    dir.health.note_unless_full(written)
                });
                is_recorded &= written.is_ok();
            }
        }
        self.has_recorded_page_cache
            .store(is_recorded, Ordering::Release);
    }
}
