//! Opens files lazily and caps the open ones, since segments may outnumber descriptors.
//!
//! Files are closed by second-chance eviction, which approximates least recently used.
//!
//! Invariant: a file in use, which its user holds as `Arc<File>`, stays in its slot, so the queue
//! lists all open files except the pinned ones. Users that hold a file for long, such as a response
//! that is being sent, check [`LazyFile::is_over_limit`] first.
//! Invariant: a file is never opened by a name that it no longer has. A renamed file is opened by
//! its new name, and one that is about to lose its name is pinned: it stays open as long as its
//! [`LazyFile`] lives.
//!
//! Lock order: a file's slot, then the queue. While the queue is locked, use only `try_lock`.

use std::collections::VecDeque;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};

use super::errors::StorageError;
use super::fs;

/// Returns the open files of all logs in the process. They may use half of its descriptors.
#[cfg(not(test))]
fn open_files() -> &'static OpenFiles {
    const MIN_LIMIT: usize = 32;
    static OPEN_FILES: std::sync::LazyLock<OpenFiles> = std::sync::LazyLock::new(|| {
        fs::descriptors::set_close_idle(|| open_files().close_idle());
        let half = fs::descriptors::limit() / 2;
        OpenFiles::new(half.max(MIN_LIMIT))
    });
    &OPEN_FILES
}

/// In tests the limit is tiny, to exercise reopening, and per thread, to isolate tests.
#[cfg(test)]
fn open_files() -> &'static OpenFiles {
    thread_local! {
        static OPEN_FILES: &'static OpenFiles = Box::leak(Box::new(OpenFiles::new(8)));
    }
    fs::descriptors::set_close_idle(|| open_files().close_idle());
    OPEN_FILES.with(|files| *files)
}

/// Returns the bytes that are allocated beyond the ends of the open files on `device`.
pub(super) fn preallocated_bytes(device: u64) -> u64 {
    let slots = open_files().queue.lock().clone();
    let of_slot = |slot: &Weak<FileSlot>| {
        // A locked slot may be waiting for a hung disk.
        let file = slot.upgrade()?.state.try_lock()?.file.clone()?;
        ottla_sys::files::preallocated_bytes(&file, device)
    };

    slots.iter().filter_map(of_slot).sum()
}

/// The open files, oldest first, and their maximum number.
struct OpenFiles {
    limit: usize,
    queue: Mutex<VecDeque<Weak<FileSlot>>>,
    /// The queue's length, which every fetch reads without a lock.
    open: AtomicUsize,
}

/// A file that may be open.
#[derive(Default)]
struct FileSlot {
    state: Mutex<FileState>,
    /// The file was used since the slot was last checked.
    used: AtomicBool,
}

#[derive(Default)]
struct FileState {
    file: Option<Arc<File>>,
    /// The slot is in the queue.
    queued: bool,
    pinned: bool,
    /// The file's path, if it or its directory was renamed.
    renamed: Option<Box<Path>>,
}

impl OpenFiles {
    fn new(limit: usize) -> OpenFiles {
        OpenFiles {
            limit,
            queue: Mutex::default(),
            open: AtomicUsize::new(0),
        }
    }

    /// Adds a file that was opened, and closes another one if there are too many.
    fn add(&self, slot: &Arc<FileSlot>) {
        let mut queue = self.queue.lock();
        // Below the limit, which may be millions, nothing else removes the slots of deleted files.
        if queue.len() == queue.capacity() {
            queue.retain(|slot| slot.strong_count() > 0);
            let left = queue.len();
            queue.reserve(left);
        }

        queue.push_back(Arc::downgrade(slot));
        OpenFiles::shrink(&mut queue, self.limit);
        self.open.store(queue.len(), Ordering::Release);
    }

    /// Closes up to half of the files when descriptors run out. Returns whether the queue shrank.
    fn close_idle(&self) -> bool {
        let mut queue = self.queue.lock();
        let before = queue.len();
        OpenFiles::shrink(&mut queue, before / 2);
        self.open.store(queue.len(), Ordering::Release);
        queue.len() < before
    }

    fn shrink(queue: &mut VecDeque<Weak<FileSlot>>, limit: usize) {
        // Second-chance eviction visits each slot at most twice.
        for _ in 0..2 * queue.len() {
            if queue.len() <= limit {
                return;
            }
            let Some(oldest) = queue.pop_front() else {
                return;
            };
            let Some(slot) = oldest.upgrade() else {
                continue;
            };

            if slot.used.swap(false, Ordering::AcqRel) {
                queue.push_back(oldest);
                continue;
            }
            let Some(mut state) = slot.state.try_lock() else {
                queue.push_back(oldest);
                continue;
            };

            let is_in_use = state
                .file
                .as_ref()
                .is_some_and(|file| Arc::strong_count(file) > 1);
            if is_in_use && !state.pinned {
                queue.push_back(oldest);
                continue;
            }

            state.queued = false;
            if !state.pinned {
                state.file = None;
            }
        }
    }

    fn is_over_limit(&self) -> bool {
        self.open.load(Ordering::Acquire) > self.limit
    }
}

pub(super) struct LazyFile {
    path: PathBuf,
    slot: Arc<FileSlot>,
    all: &'static OpenFiles,
}

impl LazyFile {
    pub(super) fn new(path: PathBuf) -> LazyFile {
        LazyFile {
            path,
            slot: Arc::default(),
            all: open_files(),
        }
    }

    /// Returns the file's original path, ignoring renames.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    fn state(&self) -> MutexGuard<'_, FileState> {
        self.slot.state.lock()
    }

    pub(super) fn current_path(&self) -> PathBuf {
        self.state()
            .renamed
            .as_deref()
            .unwrap_or(&self.path)
            .to_owned()
    }

    /// Appends `suffix` to the file's name, without a sync. Returns the new path if there is a
    /// file.
    pub(super) fn add_suffix(&self, suffix: &str) -> Result<Option<PathBuf>, StorageError> {
        // The lock keeps others from opening the file by its old name meanwhile.
        let mut state = self.state();
        let to = fs::with_suffix(&self.path, suffix);
        let exists = fs::exists(&self.path);
        if exists {
            fs::rename_unsynced(&self.path, &to)?;
        }
        state.renamed = Some(to.as_path().into());
        Ok(exists.then_some(to))
    }

    /// Notes that the file's directory is now called `dir`.
    pub(super) fn on_dir_renamed(&self, dir: &Path) {
        let mut state = self.state();
        let current = state.renamed.as_deref().unwrap_or(&self.path);
        state.renamed = current.file_name().map(|name| dir.join(name).into());
    }

    /// Returns the file, which must exist.
    pub(super) fn open(&self) -> Result<Arc<File>, StorageError> {
        self.file(fs::open_for_writing)
    }

    pub(super) fn open_or_create(&self) -> Result<Arc<File>, StorageError> {
        self.file(fs::open_or_create)
    }

    fn file(
        &self,
        open: impl FnOnce(&Path) -> Result<File, StorageError>,
    ) -> Result<Arc<File>, StorageError> {
        let mut state = self.state();
        self.slot.used.store(true, Ordering::Release);
        if let Some(file) = &state.file {
            return Ok(file.clone());
        }

        let file = Arc::new(open(state.renamed.as_deref().unwrap_or(&self.path))?);
        state.file = Some(file.clone());
        if !state.pinned && !state.queued {
            state.queued = true;
            drop(state);
            self.all.add(&self.slot);
        }
        Ok(file)
    }

    /// Returns whether more files are open than allowed, because they are in use.
    pub(super) fn is_over_limit(&self) -> bool {
        self.all.is_over_limit()
    }

    /// Keeps the file open, so that it stays usable after being unlinked or replaced.
    pub(super) fn pin(&self) -> Result<(), StorageError> {
        self.state().pinned = true;
        self.open_or_create().map(|_| ())
    }

    /// Closes the file until it is needed again.
    pub(super) fn close(&self) {
        let mut state = self.state();
        if !state.pinned {
            state.file = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Fixture {
        _dir: tempfile::TempDir,
        all: &'static OpenFiles,
        files: Vec<LazyFile>,
    }

    fn files(count: usize, limit: usize) -> Fixture {
        let dir = tempfile::tempdir().expect("temporary directory");
        let all: &'static OpenFiles = Box::leak(Box::new(OpenFiles::new(limit)));
        let file = |n: usize| {
            let path = dir.path().join(n.to_string());
            fs::write(&path, b"content").expect("written");
            LazyFile {
                path,
                slot: Arc::default(),
                all,
            }
        };
        Fixture {
            files: (0..count).map(file).collect(),
            _dir: dir,
            all,
        }
    }

    impl Fixture {
        fn open_file_indexes(&self) -> Vec<usize> {
            let is_open = |file: &LazyFile| file.slot.state.lock().file.is_some();
            (0..self.files.len())
                .filter(|&n| is_open(&self.files[n]))
                .collect()
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn only_blocks_beyond_the_end_of_a_file_count_as_preallocated() {
        use std::os::unix::fs::MetadataExt;

        let dir = fs::faults::dir_in_memory();
        let lazy = LazyFile::new(dir.path().join("log"));
        let file = lazy.open_or_create().expect("created");
        let device = file.metadata().expect("read").dev();
        fs::write_at(&file, lazy.path(), &[1; 100_000], 0).expect("written");
        assert_eq!(preallocated_bytes(device), 0);

        rustix::fs::fallocate(&*file, rustix::fs::FallocateFlags::KEEP_SIZE, 0, 8 << 20)
            .expect("allocated");
        assert_eq!(preallocated_bytes(device), (8 << 20) - (128 << 10));
        assert_eq!(preallocated_bytes(device + 1), 0);
    }

    #[test]
    fn the_limit_closes_unused_files_first() {
        let fixture = files(6, 3);
        for n in [0, 1, 2, 3] {
            fixture.files[n].open().expect("opened");
        }
        assert_eq!(fixture.open_file_indexes().len(), 3);
        fixture.files[3].open().expect("open");
        for n in [4, 5, 0, 1] {
            fixture.files[n].open().expect("opened");
            fixture.files[3].open().expect("opened");
            assert_eq!(fixture.open_file_indexes().len(), 3);
        }
        assert!(fixture.open_file_indexes().contains(&3));
        assert!(fixture.all.queue.lock().len() <= 3);
    }

    #[test]
    fn dropped_files_leave_the_queue_below_the_limit() {
        let fixture = files(2, 1_000_000);
        fixture.files[0].open().expect("opened");
        for _ in 0..1000 {
            let dropped = LazyFile {
                path: fixture.files[1].path().to_owned(),
                slot: Arc::default(),
                all: fixture.all,
            };
            dropped.open().expect("opened");
        }

        assert!(fixture.all.queue.lock().len() <= 8);
        assert_eq!(fixture.open_file_indexes(), [0]);
    }

    #[test]
    fn files_in_use_are_counted_and_not_closed() {
        let fixture = files(5, 2);
        let held: Vec<_> = fixture.files[..3]
            .iter()
            .map(|file| file.open().expect("opened"))
            .collect();
        assert_eq!(fixture.open_file_indexes(), [0, 1, 2]);
        assert!(fixture.files[0].is_over_limit());
        drop(held);
        fixture.files[3].open().expect("opened");
        assert_eq!(fixture.open_file_indexes().len(), 2);
        assert!(!fixture.files[0].is_over_limit());
    }

    #[test]
    fn a_pinned_file_is_readable_under_another_name() {
        let fixture = files(5, 2);
        fixture.files[0].pin().expect("opened");
        fs::rename_unsynced(
            fixture.files[0].path(),
            &fs::with_suffix(fixture.files[0].path(), ".deleted"),
        )
        .expect("renamed");
        for other in &fixture.files[1..5] {
            other.open().expect("opened");
        }
        let file = fixture.files[0].open().expect("still open");
        let mut found = [0; 7];
        fs::read_at(&file, fixture.files[0].path(), &mut found, 0).expect("read");
        assert_eq!(&found, b"content");
        fixture.files[0].close();
        assert!(fixture.open_file_indexes().contains(&0) && fixture.open_file_indexes().len() <= 3);
        assert!(fixture.files[1].open().is_ok());
    }

    #[test]
    fn a_missing_file_is_created_only_on_demand() {
        let fixture = files(1, 2);
        fs::remove_file(fixture.files[0].path()).expect("removed");
        assert!(fixture.files[0].open().is_err());
        fixture.files[0].open_or_create().expect("created");
        fixture.files[0].close();
        assert!(fixture.open_file_indexes().is_empty());
        fixture.files[0].open().expect("there now");
    }
}
