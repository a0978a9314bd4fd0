//! Handles bad blocks in a segment's files; see [`crate::storage::bad_blocks`]. In the `.log` file
//! they count as corruption. Offset and time indexes skip them until they are rebuilt. Reads of
//! a transaction index fail until it is rebuilt.

use std::fs::File;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::Ordering;

use super::walk::{find_next_valid_boundary, find_trailing_batches};
use super::{Boundary, Inner, Segment};
use crate::storage::bad_blocks::ranges_overlap;
use crate::storage::damage::{self, Damage, TaintedState};
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::scan::ReadWindow;
use crate::storage::txn_index::{AbortedTxn, TxnIndex};
use crate::storage::txn_index_list::PARTLY_REPLAYED;

impl Inner {
    pub(super) fn has_unreadable_entries(&self) -> bool {
        self.offset_index.file.has_bad_blocks() || self.time_index.file.has_bad_blocks()
    }
}

impl Segment {
    pub(in crate::storage) fn has_bad_blocks(&self) -> bool {
        !self.bad_blocks.is_empty()
    }

    /// Checks the partial batch between `from` and byte `until` for bad blocks. A response may end
    /// with a partial batch, which is not CRC-checked and would otherwise fail during the send.
    pub(in crate::storage) fn verify_readable(
        &self,
        from: Boundary,
        until: u64,
    ) -> Result<(), StorageError> {
        if from.position >= until {
            return Ok(());
        }
        let read = self
            .window(&*self.file()?, until, until - from.position)
            .visit(from.position..until, |_, _| Ok(()));
        match read {
            Err(error) if error.is_unreadable() => self.survey(from.offset, from.position + 1),
            read => read,
        }
    }

    /// Returns where recovery resumes after the batch `at` has failed with `error`. Fails if the
    /// log has no later batch: if it were truncated and then elected, intact replicas would
    /// truncate too.
    pub(super) fn boundary_after_bad_block(
        &self,
        at: Boundary,
        end: Boundary,
        error: &StorageError,
    ) -> Result<Boundary, StorageError> {
        self.bad_blocks
            .add(error.bad_block().unwrap_or(at.position));
        let file = self.file()?;
        let mut window = self.window(&file, end.position, u64::MAX);
        let mut ahead = self.window(&file, end.position, 0);

        let next = find_next_valid_boundary(&mut window, at, end, |_, _| Ok(false))?;
        let is_last_segment = end.offset == i64::MAX;
        if next != end || !is_last_segment {
            return Ok(next);
        }

        // The search above misses batches that are followed by padding or a torn write.
        match find_trailing_batches(&mut window, &mut ahead, at, end)? {
            Some((batches, _)) if batches.start != at => Ok(batches.start),
            _ => Err(error.clone()),
        }
    }

    pub(in crate::storage) fn has_unreadable_txn_index(&self) -> bool {
        self.is_txn_index_unreadable.load(Ordering::Acquire)
    }

    /// Reports a bad block in the transaction index, and makes its error non-fatal.
    pub(super) fn note_txn_index_error(&self, error: StorageError) -> StorageError {
        if error.is_unreadable() && !self.is_txn_index_unreadable.swap(true, Ordering::AcqRel) {
            damage::report_damage(
                &error.path,
                0,
                format_args!("or later ({}): rebuilding this index", error.reason),
            );
        }
        error.into_damage_if_unreadable()
    }

    pub(in crate::storage) fn verify_txn_index_readable(&self) -> Result<(), StorageError> {
        fs::with_retry(|| self.inner().txn_index.file.bytes())
            .map(drop)
            .map_err(|error| self.note_txn_index_error(error))
    }

    /// Atomically replaces the first `count` entries of the transaction index.
    pub(in crate::storage) fn replace_aborted(
        &self,
        count: usize,
        mut txns: Vec<AbortedTxn>,
    ) -> Result<(), StorageError> {
        let index = &mut self.inner().txn_index;
        for later in count..index.file.len() {
            let txn = index
                .entry(later)
                .map_err(StorageError::into_damage_if_unreadable)?;
            txns.push(txn);
        }

        let path = index.file.path().to_owned();
        let content: Vec<u8> = txns.into_iter().flat_map(AbortedTxn::to_bytes).collect();
        fs::write_atomically(&path, &content)?;

        *index = TxnIndex::new(path, self.base_offset)?;
        self.is_txn_index_unreadable.store(false, Ordering::Release);
        tracing::warn!("rebuilt the transaction index of {}", self.path().display());
        Ok(())
    }

    /// Returns this segment's value in the list of transaction indexes.
    pub(in crate::storage) fn aborted_count_to_list(&self) -> usize {
        let is_partial = self.has_bad_blocks()
            && self
                .damage()
                .iter()
                .any(|damage| damage.taints != TaintedState::Nothing);
        if is_partial {
            PARTLY_REPLAYED
        } else {
            self.aborted_count()
        }
    }

    /// Rereads the bad blocks and unmarks any that have recovered. Returns true if any did.
    pub(in crate::storage) fn retry_bad_blocks(&self) -> Result<bool, StorageError> {
        let file = self.file()?;
        let size = self.size_bytes();
        let mut readable = self.bad_blocks.all();
        readable.retain(|bad| {
            ReadWindow::with_read_size(&file, self.path(), size, 0)
                .visit(bad.start..bad.end.min(size), |_, _| Ok(()))
                .is_ok()
        });

        let is_removed = |damage: &Damage| {
            damage.taints == TaintedState::Nothing
                && readable
                    .iter()
                    .any(|block| ranges_overlap(block, &damage.bytes))
        };
        let mut known = self.damage.list();
        let removed: Vec<Damage> = known
            .iter()
            .filter(|damage| is_removed(damage))
            .cloned()
            .collect();
        self.bad_blocks.forget(|bad| readable.contains(bad));
        self.damage.forget(&mut known, is_removed);
        drop(known);

        for Range { start, .. } in &readable {
            tracing::warn!(
                "{} can be read again at byte {start}",
                self.path().display()
            );
        }

        // The now readable bytes may still be corrupt.
        removed
            .iter()
            .try_for_each(|damage| self.survey(damage.offsets.start, damage.bytes.end))?;
        Ok(!readable.is_empty())
    }

    /// Copies `bytes` of the `.log` file to the same positions in `target`, whose name is `path`.
    pub(in crate::storage) fn copy_to(
        &self,
        bytes: Range<u64>,
        target: &File,
        path: &Path,
    ) -> Result<(), StorageError> {
        self.window(&*self.file()?, bytes.end, u64::MAX)
            .visit(bytes, |piece, position| {
                fs::write_at(target, path, piece, position)
            })
    }

    /// Replaces the `.log` file by the one at `path`, which has all its batches at the same
    /// positions, is synced, and has no padding. The caller holds the writer lock, and syncs the
    /// directory.
    pub(in crate::storage) fn replace_file(&self, path: &Path) -> Result<(), StorageError> {
        let mut known = self.damage.list();
        // Some file systems cannot replace an open file. A reader may open it again meanwhile.
        self.file.close();
        fs::rename_unsynced(path, self.path())?;
        self.file.close();
        self.padding.mark_removed();
        self.bad_blocks.forget(|_| true);
        self.damage.forget(&mut known, |_| true);
        Ok(())
    }

    /// Rebuilds the offset and time indexes if either has a bad block, provided that the batches
    /// are intact. Fails if the transaction index is unreadable.
    pub(in crate::storage) fn scrub_indexes(&self) -> Result<(), StorageError> {
        let mut inner = self.inner();
        inner.offset_index.file.find_bad_blocks()?;
        inner.time_index.file.find_bad_blocks()?;
        if inner.has_unreadable_entries() && !self.is_damaged() {
            let known_max = inner.max_timestamp.take();
            self.rebuild_indexes(&mut inner)
                .inspect_err(|_| inner.max_timestamp = known_max)?;
            tracing::warn!(
                "rebuilt the offset and time indexes of {}",
                self.path().display()
            );
        }
        drop(inner);
        self.verify_txn_index_readable()
    }

    fn rebuild_indexes(&self, inner: &mut Inner) -> Result<(), StorageError> {
        inner.offset_index.file.reset()?;
        inner.time_index.reset()?;
        inner.bytes_since_last_index_entry = 0;
        self.visit_located_headers((self.base_offset, 0), |batch| {
            inner.index_batch(&batch.header, batch.position, self.index_interval_bytes)
        })?;
        let max_timestamp = inner.max_timestamp()?;
        inner.time_index.maybe_append(max_timestamp)?;
        inner.offset_index.file.flush()?;
        inner.time_index.file.flush()
    }
}
