//! A file of fixed-size entries that grows or is truncated; the offset and time indexes use it.
//! Source: `AbstractIndex`.
//!
//! New entries are kept in memory and written in batches. The newest stay in memory after that,
//! because most lookups are near the end of the log. If a crash loses an index's last entries, the
//! index is rebuilt with its segment, so nothing is synced before [`EntryFile::flush`].
//!
//! Invariant: entries are durable once `flush` has returned, even if the file was closed in
//! between.
//!
//! Differs: Kafka maps a preallocated file into memory; here the file is as long as its entries.
//! Each program reads both forms.

use std::fs::File;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::bad_blocks::{BLOCK_BYTES, BadBlocks};
use super::errors::{StorageError, ignore_disk_full};
use super::open_files::LazyFile;
use super::{damage, fs};

/// The number of entries that stay in memory after they were written.
const CACHED_ENTRIES: usize = 256;
const WRITE_THRESHOLD_ENTRIES: usize = 512;
/// A binary search ends with one read of this many entries.
const SEARCH_READ_ENTRIES: usize = 128;

pub(super) type UnsyncedFile = (Arc<File>, PathBuf);

pub(super) struct EntryFile<const SIZE: usize> {
    file: LazyFile,
    /// The file has unsynced content. Tracked here because it may be closed before the sync.
    is_dirty: bool,
    /// Entries `[0, written)` are in the file.
    written: usize,
    /// Entries `[cached_from, len)` are in `cache`; `cached_from <= written`.
    cached_from: usize,
    cache: Vec<[u8; SIZE]>,
    /// The unreadable blocks detected by [`EntryFile::readable_entry`].
    bad_blocks: BadBlocks,
}

impl<const SIZE: usize> EntryFile<SIZE> {
    /// Returns the file of an existing segment, which is opened when it is first used.
    pub(super) fn from_existing(path: PathBuf) -> Result<EntryFile<SIZE>, StorageError> {
        let len = fs::size(&path)?.unwrap_or(0) as usize / SIZE;
        Ok(EntryFile {
            written: len,
            cached_from: len,
            ..EntryFile::new_uncreated(path)
        })
    }

    /// Returns a file that does not exist yet. [`EntryFile::ensure`] or the first write creates it.
    pub(super) fn new_uncreated(path: PathBuf) -> EntryFile<SIZE> {
        EntryFile {
            file: LazyFile::new(path),
            is_dirty: false,
            written: 0,
            cached_from: 0,
            cache: Vec::new(),
            bad_blocks: BadBlocks::default(),
        }
    }

    /// Creates the file if it is missing.
    pub(super) fn ensure(&mut self) -> Result<(), StorageError> {
        self.writable().map(|_| ())
    }

    /// Opens the file for writing, creates it if it is missing, and marks it as unsynced.
    fn writable(&mut self) -> Result<Arc<File>, StorageError> {
        self.is_dirty = true;
        self.file.open_or_create()
    }

    /// Creates an empty file, or empties an existing one.
    pub(super) fn create(path: PathBuf) -> Result<EntryFile<SIZE>, StorageError> {
        let mut created = EntryFile::new_uncreated(path);
        fs::make_empty(&*created.writable()?, created.path())?;
        Ok(created)
    }

    pub(super) fn path(&self) -> &Path {
        self.file.path()
    }

    pub(super) fn len(&self) -> usize {
        self.cached_from + self.cache.len()
    }

    pub(super) fn size_bytes(&self) -> u64 {
        (self.len() * SIZE) as u64
    }

    pub(super) fn lazy_file(&self) -> &LazyFile {
        &self.file
    }

    /// Closes the file and drops the cached entries, unless some are still unwritten.
    pub(super) fn release(&mut self) {
        if self.written == self.len() {
            self.cached_from = self.written;
            self.cache = Vec::new();
            self.file.close();
        }
    }

    /// Returns entry `n`, which must exist.
    pub(super) fn entry(&mut self, n: usize) -> Result<[u8; SIZE], StorageError> {
        debug_assert!(n < self.len());
        if n >= self.cached_from {
            return Ok(self.cache[n - self.cached_from]);
        }

        let mut entry = [0; SIZE];
        // A short read means that the file was truncated meanwhile. The zeroes then read as an
        // entry before all others, and the scan that follows every lookup starts at the beginning
        // of the segment.
        fs::read_at(
            &*self.file.open()?,
            self.path(),
            &mut entry,
            (n * SIZE) as u64,
        )?;
        Ok(entry)
    }

    /// Returns entry `n`, falling back to the previous readable entry or to zeroes on a bad block.
    /// Use it only for indexes whose entries are just starting points for a scan.
    pub(super) fn readable_entry(&mut self, mut n: usize) -> Result<[u8; SIZE], StorageError> {
        loop {
            let bad = match self.bad_blocks_at(n) {
                Some(bad) => bad,
                None => match fs::with_retry(|| self.entry(n)) {
                    Err(error) if error.is_unreadable() => self.add_bad_block(n, &error),
                    entry => return entry,
                },
            };
            let Some(before) = (bad.start as usize / SIZE).checked_sub(1) else {
                return Ok([0; SIZE]);
            };
            n = before;
        }
    }

    /// Records that entry `n` is unreadable, and returns the bad range. Only the first is reported.
    fn add_bad_block(&self, n: usize, error: &StorageError) -> Range<u64> {
        let position = (n * SIZE) as u64;
        if !self.has_bad_blocks() {
            damage::report_damage(
                self.path(),
                position,
                format_args!("({}): the scrub rebuilds this index", error.reason),
            );
        }
        self.bad_blocks.add(position)
    }

    /// Returns the bad range that holds entry `n`, unless the entry is in memory.
    fn bad_blocks_at(&self, n: usize) -> Option<Range<u64>> {
        self.bad_blocks
            .first_overlapping((n * SIZE) as u64..((n + 1) * SIZE) as u64)
            .filter(|_| n < self.cached_from)
    }

    pub(super) fn has_bad_blocks(&self) -> bool {
        !self.bad_blocks.is_empty()
    }

    /// Probes for bad blocks by reading one entry from each block.
    pub(super) fn find_bad_blocks(&mut self) -> Result<(), StorageError> {
        let mut entries = (0..self.cached_from)
            .step_by(BLOCK_BYTES / SIZE)
            .chain(self.cached_from.checked_sub(1));
        entries.try_for_each(|n| self.readable_entry(n).map(drop))
    }

    /// Returns all entries in their on-disk format, including unwritten entries.
    pub(super) fn bytes(&self) -> Result<Vec<u8>, StorageError> {
        let mut bytes = vec![0; self.cached_from * SIZE];
        if !bytes.is_empty() {
            let read = fs::read_at(&*self.file.open()?, self.path(), &mut bytes, 0)?;
            if read < bytes.len() {
                return Err(StorageError::new(
                    self.path(),
                    std::io::ErrorKind::UnexpectedEof.into(),
                ));
            }
        }

        bytes.extend_from_slice(self.cache.as_flattened());
        Ok(bytes)
    }

    /// Like [`slice::partition_point`], over the entries.
    pub(super) fn partition_point(
        &mut self,
        pred: impl Fn(&[u8; SIZE]) -> bool,
    ) -> Result<usize, StorageError> {
        if let Some(first) = self.cache.first()
            && pred(first)
        {
            return Ok(self.cached_from + self.cache.partition_point(pred));
        }

        let mut low = 0;
        let mut high = self.cached_from;
        while low < high {
            if high - low <= SEARCH_READ_ENTRIES && !self.has_bad_blocks() {
                let entries = &mut [[0; SIZE]; SEARCH_READ_ENTRIES][..high - low];
                let file = self.file.open()?;
                let position = (low * SIZE) as u64;
                match fs::read_at(&file, self.path(), entries.as_flattened_mut(), position) {
                    // The search goes on with single entries, which can skip a bad block.
                    Err(error) if error.is_unreadable() => {}
                    read => return read.map(|_| low + entries.partition_point(&pred)),
                }
            }

            let middle = low + (high - low) / 2;
            if pred(&self.readable_entry(middle)?) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }

        Ok(low)
    }

    pub(super) fn push(&mut self, entry: [u8; SIZE]) -> Result<(), StorageError> {
        self.cache.push(entry);
        if self.len() - self.written < WRITE_THRESHOLD_ENTRIES {
            return Ok(());
        }
        self.write_out_if_there_is_space()
    }

    /// Truncates to `len` entries, and also drops trailing unreadable entries.
    pub(super) fn truncate(&mut self, mut len: usize) -> Result<(), StorageError> {
        while len > 0 && self.bad_blocks_at(len - 1).is_some() {
            len -= 1;
        }
        if len >= self.len() {
            return Ok(());
        }

        if len <= self.cached_from {
            self.cached_from = len;
            self.cache.clear();
        } else {
            self.cache.truncate(len - self.cached_from);
        }

        if len < self.written {
            fs::set_len(&*self.writable()?, self.path(), (len * SIZE) as u64)?;
            self.written = len;
            self.bad_blocks
                .forget(|bad| bad.start >= (len * SIZE) as u64);
        }
        Ok(())
    }

    /// Empties the file, whatever its length (it may be preallocated, or not a multiple of the
    /// entry size).
    pub(super) fn reset(&mut self) -> Result<(), StorageError> {
        fs::set_len(&*self.writable()?, self.path(), 0)?;
        self.written = 0;
        self.cached_from = 0;
        self.cache.clear();
        self.bad_blocks.forget(|_| true);
        Ok(())
    }

    /// As [`EntryFile::write_out`], but if the disk is full the entries stay in memory.
    pub(super) fn write_out_if_there_is_space(&mut self) -> Result<(), StorageError> {
        ignore_disk_full(self.write_out())
    }

    /// Writes the entries that are only in memory, without syncing.
    pub(super) fn write_out(&mut self) -> Result<(), StorageError> {
        if self.written < self.len() {
            let from = self.written - self.cached_from;
            let position = (self.written * SIZE) as u64;
            let bytes = self.cache[from..].concat();
            fs::write_at(&*self.writable()?, self.path(), &bytes, position)?;
            self.written = self.len();
        }

        if self.cache.len() > CACHED_ENTRIES + WRITE_THRESHOLD_ENTRIES {
            let dropped = self.cache.len() - CACHED_ENTRIES;
            self.cache.drain(..dropped);
            self.cached_from += dropped;
        }
        Ok(())
    }

    /// Writes all entries and syncs the file.
    pub(super) fn flush(&mut self) -> Result<(), StorageError> {
        self.begin_flush()?
            .map_or(Ok(()), |(file, path)| fs::sync(&file, &path))
    }

    /// Writes all entries, and returns the file if the caller must sync it.
    pub(super) fn begin_flush(&mut self) -> Result<Option<UnsyncedFile>, StorageError> {
        self.write_out()?;
        let unsynced = if self.is_dirty {
            Some((self.file.open()?, self.path().to_owned()))
        } else {
            None
        };
        self.is_dirty = false;
        Ok(unsynced)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbered_entry(n: usize) -> [u8; 4] {
        (n as u32).to_be_bytes()
    }

    #[test]
    fn entries_are_found_in_memory_and_in_the_file() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("index");
        let mut file = EntryFile::<4>::create(path.clone()).expect("created");
        for n in 0..3000 {
            file.push(numbered_entry(n)).expect("pushed");
        }

        assert_eq!(file.len(), 3000);
        for target in [0, 1, 700, 1500, 2990, 2999, 4000] {
            let found = file
                .partition_point(|entry| *entry <= numbered_entry(target))
                .expect("searched");
            assert_eq!(found, (target + 1).min(3000));
        }

        assert_eq!(file.entry(5).expect("read"), numbered_entry(5));
        file.flush().expect("flushed");
        file.release();
        assert_eq!(
            file.partition_point(|entry| *entry < numbered_entry(2999))
                .expect("searched"),
            2999
        );

        let mut again = EntryFile::<4>::from_existing(path).expect("opened");
        assert_eq!(
            (again.len(), again.entry(2999).expect("read")),
            (3000, numbered_entry(2999))
        );
    }

    #[test]
    fn truncation_reaches_the_file_and_the_memory() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("index");
        let mut file = EntryFile::<4>::create(path.clone()).expect("created");
        for n in 0..1000 {
            file.push(numbered_entry(n)).expect("pushed");
        }
        for len in [900, 600, 100] {
            file.truncate(len).expect("truncated");
            assert_eq!(file.len(), len);
        }
        file.push(numbered_entry(100)).expect("pushed");
        file.flush().expect("flushed");
        assert_eq!(fs::size(&path).expect("size"), Some(101 * 4));
    }
}
