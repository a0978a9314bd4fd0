//! A task's committed state: recent writes in memory, backed by a lazily created file.
//!
//! Only the task's thread writes. Queries read from any thread, and wait only while writes are
//! added to memory, never for the disk.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard};
use redb::ReadableTable;

use super::directory::TaskFileLock;
use super::sorter::Sorter;
use super::state_file::{Checkpoint, Checkpoints, FileResult, StateFile, Table};
use crate::byte_store::{Blob, ByteStore, ScanVisitor, StoreWrites, bounds};
use crate::description::Description;
use crate::error::StreamsError;

/// The sync interval, which bounds how much must be restored after a crash.
pub(super) const SYNC_INTERVAL: Duration = Duration::from_secs(30);
/// State below both limits stays in memory only, because restoring it is fast.
const MEMORY_ONLY_MAX_BYTES: usize = 1 << 20;
const MEMORY_ONLY_MAX_WRITES: usize = 20_000;
/// The per-entry memory overhead.
const ENTRY_BYTES: usize = 96;

#[derive(Default)]
struct Rows {
    /// Recent writes. `None` is a tombstone for a row in the file.
    recent: BTreeMap<Blob, Option<Blob>>,
    table: Option<Table>,
}

struct Disk {
    file: Option<StateFile>,
    checkpoints: Checkpoints,
    memory_bytes: usize,
    recent_bytes: usize,
    /// The number of writes since the last sync.
    unsynced: usize,
    synced_at: Instant,
    /// Whether to persist the state even if it is small.
    needs_file: bool,
}

pub(super) struct TaskState {
    description: Arc<Description>,
    /// The rows of each store, by store index.
    rows: RwLock<Vec<Rows>>,
    disk: Mutex<Disk>,
    /// Incremented whenever the task stops being active here, which invalidates leases.
    terms: AtomicU64,
    /// Whether the file is kept for reuse after a restart.
    is_kept: bool,
    path: PathBuf,
    _claim: TaskFileLock,
}

impl TaskState {
    /// Opens the task's state, loading its file if present and readable.
    pub(super) fn open(
        description: Arc<Description>,
        claim: TaskFileLock,
        memory_bytes: usize,
        is_kept: bool,
    ) -> Result<TaskState, StreamsError> {
        let disk = Disk {
            file: None,
            checkpoints: Checkpoints::new(),
            memory_bytes,
            recent_bytes: 0,
            unsynced: 0,
            synced_at: Instant::now(),
            needs_file: false,
        };

        let rows = RwLock::new(description.stores.iter().map(|_| Rows::default()).collect());
        let state = TaskState {
            description,
            rows,
            disk: Mutex::new(disk),
            terms: AtomicU64::new(0),
            is_kept,
            path: claim.path(),
            _claim: claim,
        };
        if !state.path.is_file() {
            return Ok(state);
        }

        let opened = state.catch_corruption(|| {
            let (file, checkpoints) = StateFile::open(&state.path, memory_bytes / 4)?;
            state.read_from(&file)?;
            let mut disk = state.disk();
            disk.file = Some(file);
            disk.checkpoints = checkpoints;
            Ok(())
        });

        if let Err(error) = &opened {
            tracing::warn!("{error}; restoring the state from the changelog");
        }

        if opened.is_err() || !is_kept {
            state.clear()?;
        }

        Ok(state)
    }

    fn disk(&self) -> MutexGuard<'_, Disk> {
        self.disk.lock()
    }

    fn rows(&self) -> RwLockReadGuard<'_, Vec<Rows>> {
        self.rows.read()
    }

    /// Catches redb's panics on corrupt pages, which a task would blame on the current record.
    fn catch_corruption<T>(&self, work: impl FnOnce() -> FileResult<T>) -> Result<T, StreamsError> {
        let outcome = catch_unwind(AssertUnwindSafe(work)).map_err(|_| "it is damaged".to_owned());
        let outcome = outcome.and_then(|outcome| outcome.map_err(|error| error.to_string()));
        outcome.map_err(|cause| {
            StreamsError::State(format!(
                "the state in {} cannot be used: {cause}",
                self.path.display()
            ))
        })
    }

    /// Discards all rows and checkpoints, and deletes the file.
    pub(super) fn clear(&self) -> Result<(), StreamsError> {
        let mut disk = self.disk();
        self.rows.write().fill_with(Rows::default);
        disk.checkpoints = Checkpoints::new();
        disk.recent_bytes = 0;
        disk.unsynced = 0;
        let file = disk.file.take();
        drop(catch_unwind(AssertUnwindSafe(|| drop(file))));
        self.catch_corruption(|| {
            if self.path.is_file() {
                Ok(std::fs::remove_file(&self.path)?)
            } else {
                Ok(())
            }
        })
    }

    /// Flushes and closes the file, even if other references to the state remain.
    pub(super) fn close(&self) -> Result<(), StreamsError> {
        self.revoke_leases();
        let synced = self.sync(Duration::ZERO);
        self.rows.write().fill_with(Rows::default);
        self.disk().file = None;
        synced
    }

    pub(super) fn checkpoints(&self) -> Checkpoints {
        self.disk().checkpoints.clone()
    }

    /// Returns the task's share of the memory: a quarter caches the file, half holds recent writes
    /// or those of a restore, and a quarter is for the open transaction.
    pub(super) fn memory_bytes(&self) -> usize {
        self.disk().memory_bytes
    }

    /// Sets the task's memory budget. An open file's cache is not resized.
    pub(super) fn set_memory_bytes(&self, bytes: usize) {
        self.disk().memory_bytes = bytes;
    }

    /// Applies committed writes together with their new checkpoints.
    pub(super) fn apply(
        &self,
        all: Vec<StoreWrites>,
        checkpoints: impl IntoIterator<Item = (String, Checkpoint)>,
    ) -> Result<(), StreamsError> {
        let mut disk = self.disk();
        let mut rows = self.rows.write();
        for StoreWrites { store, writes } in all {
            let rows = &mut rows[store];
            disk.unsynced += writes.len();

            for (key, value) in writes {
                let key_bytes = key.len() + ENTRY_BYTES;
                let size = |value: &Option<Blob>| {
                    key_bytes + value.as_ref().map_or(0, |value| value.len())
                };
                // Without a table on disk, a deletion needs no tombstone.
                let replaced = if value.is_none() && rows.table.is_none() {
                    rows.recent.remove(&key)
                } else {
                    disk.recent_bytes += size(&value);
                    rows.recent.insert(key, value)
                };
                disk.recent_bytes -= replaced.as_ref().map_or(0, size);
            }
        }

        drop(rows);
        disk.checkpoints.extend(checkpoints);

        if disk.recent_bytes > disk.memory_bytes / 2 {
            self.write_out(&mut disk, None, false)
        } else {
            Ok(())
        }
    }

    /// Like [`TaskState::apply`], but bulk-loads one store from a sorter.
    pub(super) fn load(
        &self,
        store: usize,
        sorter: Sorter,
        checkpoint: (String, Checkpoint),
    ) -> Result<(), StreamsError> {
        if sorter.runs() == 0 && sorter.memory_bytes() < MEMORY_ONLY_MAX_BYTES {
            let mut writes = Vec::new();
            let mut collect = |key: &[u8], value: Option<&[u8]>| {
                writes.push((key.into(), value.map(Blob::from)));
                Ok(())
            };
            self.catch_corruption(|| Ok(sorter.finish(&self.runs_path(), &mut collect)?))?;
            return self.apply(vec![StoreWrites { store, writes }], [checkpoint]);
        }
        let mut disk = self.disk();
        disk.checkpoints.extend([checkpoint]);
        disk.unsynced += 1;
        self.write_out(&mut disk, Some((store, sorter)), false)
    }

    /// Spills a sorter's buffer to disk.
    pub(super) fn spill(&self, sorter: &mut Sorter) -> Result<(), StreamsError> {
        self.catch_corruption(|| Ok(sorter.spill(&self.runs_path())?))
    }

    fn runs_path(&self) -> PathBuf {
        self.path.with_extension("sorting")
    }

    /// Persists the state regardless of size, for changelogs that may lose rows.
    pub(super) fn force_persistence(&self) {
        self.disk().needs_file = true;
    }

    /// Syncs the state to disk, unless it is small or was synced within `interval`.
    pub(super) fn sync(&self, interval: Duration) -> Result<(), StreamsError> {
        let mut disk = self.disk();
        let is_small = !disk.needs_file
            && disk.file.is_none()
            && disk.recent_bytes < MEMORY_ONLY_MAX_BYTES
            && disk.unsynced < MEMORY_ONLY_MAX_WRITES;
        if !self.is_kept || is_small || disk.unsynced == 0 || disk.synced_at.elapsed() < interval {
            return Ok(());
        }
        self.write_out(&mut disk, None, true)
    }

    /// Flushes the recent writes to the file, followed by the `sorted` writes, if any.
    fn write_out(
        &self,
        disk: &mut Disk,
        sorted: Option<(usize, Sorter)>,
        must_sync: bool,
    ) -> Result<(), StreamsError> {
        // A new file is synced at once, or after a crash it would look damaged.
        let syncs = (self.is_kept && disk.file.is_none())
            || must_sync
            || disk.synced_at.elapsed() >= SYNC_INTERVAL;
        let name = |store: usize| &self.description.stores[store].name;

        let outcome = self.catch_corruption(|| {
            let file = match &mut disk.file {
                Some(file) => file,
                none => {
                    let file = none.insert(StateFile::create(&self.path, disk.memory_bytes / 4)?);
                    if !self.is_kept {
                        std::fs::remove_file(&self.path)?;
                    }
                    file
                }
            };

            let change = file.change()?;
            for (store, rows) in self
                .rows()
                .iter()
                .enumerate()
                .filter(|(_, rows)| !rows.recent.is_empty())
            {
                change.write(name(store), |write| {
                    rows.recent
                        .iter()
                        .try_for_each(|(key, value)| write(key, value.as_deref()))
                })?;
            }

            if let Some((store, sorter)) = sorted {
                change.write(name(store), |write| sorter.finish(&self.runs_path(), write))?;
            }

            change.commit(&disk.checkpoints, syncs)?;
            self.read_from(file)
        });

        // After a failure the checkpoints may be ahead of the rows, so they must never be written.
        if syncs || outcome.is_err() {
            disk.unsynced = 0;
        }
        outcome?;
        disk.recent_bytes = 0;
        if syncs {
            disk.synced_at = Instant::now();
        }
        Ok(())
    }

    /// Reloads all stores from the file.
    fn read_from(&self, file: &StateFile) -> FileResult<()> {
        let fresh = self.description.stores.iter().map(|store| {
            Ok(Rows {
                recent: BTreeMap::new(),
                table: file.rows(&store.name)?,
            })
        });
        let fresh = fresh.collect::<FileResult<_>>()?;
        // Free the old rows after releasing the lock.
        let _old = std::mem::replace(&mut *self.rows.write(), fresh);
        Ok(())
    }

    /// Returns the state for queries, which fail after [`TaskState::revoke_leases`].
    pub(super) fn lease(self: &Arc<TaskState>) -> Arc<dyn ByteStore> {
        Arc::new(Lease {
            state: Arc::downgrade(self),
            term: self.terms.load(Ordering::SeqCst),
        })
    }

    pub(super) fn revoke_leases(&self) {
        self.terms.fetch_add(1, Ordering::SeqCst);
    }
}

impl ByteStore for TaskState {
    fn get(&self, store: usize, key: &[u8]) -> Result<Option<Blob>, StreamsError> {
        let rows = &self.rows()[store];
        match (rows.recent.get(key), &rows.table) {
            (None, Some(table)) => {
                self.catch_corruption(|| Ok(table.get(key)?.map(|value| value.value().into())))
            }
            (value, _) => Ok(value.cloned().flatten()),
        }
    }

    fn scan(
        &self,
        store: usize,
        from: &[u8],
        to: Option<&[u8]>,
        reverse: bool,
        visit: &mut ScanVisitor<'_>,
    ) -> Result<(), StreamsError> {
        let rows = &self.rows()[store];
        let mut range = rows.recent.range::<[u8], _>(bounds(from, to));
        let mut recent = std::iter::from_fn(|| {
            if reverse {
                range.next_back()
            } else {
                range.next()
            }
        })
        .peekable();

        self.catch_corruption(|| {
            // Merge the file's rows with the recent writes, which hide a row with the same key. A
            // recent write without a value is a deletion.
            let mut stored = rows
                .table
                .as_ref()
                .map(|table| table.range(bounds(from, to)))
                .transpose()?;

            while let Some(entry) = stored.as_mut().and_then(|range| {
                if reverse {
                    range.next_back()
                } else {
                    range.next()
                }
            }) {
                let (key, value) = entry?;
                let key = key.value();
                let mut is_hidden = false;
                while let Some((newer, value)) = recent.next_if(|(newer, _)| {
                    if reverse {
                        ***newer >= *key
                    } else {
                        ***newer <= *key
                    }
                }) {
                    is_hidden = **newer == *key;
                    if value.as_ref().is_some_and(|value| !visit(newer, value)) {
                        return Ok(());
                    }
                }

                if !is_hidden && !visit(key, value.value()) {
                    return Ok(());
                }
            }

            // Visit the remaining recent writes until `visit` returns false.
            recent.all(|(key, value)| value.as_ref().is_none_or(|value| visit(key, value)));
            Ok(())
        })
    }
}

/// Read access to a task's state, valid while the task is active in this process.
struct Lease {
    state: std::sync::Weak<TaskState>,
    term: u64,
}

impl Lease {
    fn read<T>(
        &self,
        read: impl FnOnce(&TaskState) -> Result<T, StreamsError>,
    ) -> Result<T, StreamsError> {
        // Validate the lease after reading, because revocation may clear rows mid-read.
        let outcome = self
            .state
            .upgrade()
            .map(|state| (read(&state), state.terms.load(Ordering::SeqCst)));
        match outcome {
            Some((outcome, term)) if term == self.term => outcome,
            _ => Err(StreamsError::Unavailable(
                "a partition of the store has left this process; ask for the store again"
                    .to_owned(),
            )),
        }
    }
}

impl ByteStore for Lease {
    fn get(&self, store: usize, key: &[u8]) -> Result<Option<Blob>, StreamsError> {
        self.read(|state| state.get(store, key))
    }

    fn scan(
        &self,
        store: usize,
        from: &[u8],
        to: Option<&[u8]>,
        reverse: bool,
        visit: &mut ScanVisitor<'_>,
    ) -> Result<(), StreamsError> {
        self.read(|state| state.scan(store, from, to, reverse, visit))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;
    use crate::byte_store::MemoryStore;
    use crate::description::{Changelog, Register, StoreDescription, StoreKind};
    use crate::runtime::directory::Directory;

    fn description() -> Arc<Description> {
        let store = StoreDescription {
            name: "rows".to_owned(),
            kind: StoreKind::KeyValue,
            changelog: Changelog::None,
            format_topic: String::new(),
            cached: false,
            retention_ms: 0,
            slack_ms: 0,
            time: Register(0),
            expiry_time: Register(0),
            oldest: Register(0),
        };
        Arc::new(Description {
            stores: vec![store],
            ..Description::default()
        })
    }

    fn rows(
        store: &dyn ByteStore,
        from: u8,
        reverse: bool,
        limit: usize,
    ) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut rows = Vec::new();
        let scanned = store.scan(0, &[from], Some(&[from + 5]), reverse, &mut |key, value| {
            rows.push((key.to_vec(), value.to_vec()));
            rows.len() < limit
        });
        scanned.map(|()| rows).expect("readable")
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]
        #[test]
        fn memory_over_a_file_reads_as_one_map(steps in vec((btree_map(0..8_u8, proptest::option::of(any::<u8>()), 0..5), 0..4, 0..4_u8, 1..6_usize), 0..10)) {
            let root = tempfile::tempdir()?;
            let claim = Directory::lock(root.path(), "app")?.claim("0_0").expect("free");
            let (state, model) = (TaskState::open(description(), claim, 1 << 20, false)?, MemoryStore::default());
            for (changes, chance, from, limit) in steps {
                let writes = || vec![StoreWrites { store: 0, writes: changes.iter().map(|(key, value)| ([*key].into(), value.map(|byte| [byte].into()))).collect() }];
                state.set_memory_bytes(if chance == 0 { 0 } else { 1 << 20 });
                state.apply(writes(), [])?;
                model.apply(writes());
                prop_assert_eq!(state.get(0, &[from])?, model.get(0, &[from])?);
                for reverse in [false, true] {
                    prop_assert_eq!(rows(&state, from, reverse, limit), rows(&model, from, reverse, limit));
                }
            }
        }
    }
}
