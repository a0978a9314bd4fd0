//! A failing disk for tests: operations that return an error, a disk that fills up during a write,
//! short reads, flipped bits, bad sectors, and a power cut that loses unsynced data.
//!
//! The files are real. For each file with unsynced changes [`SimulatedDisk`] remembers its content
//! at the last sync, and for each directory the names that were created, renamed and removed since
//! its last sync. [`SimulatedDisk::cut_power`] keeps a random part of both. Of a file's changes it
//! keeps all, none, the part before some position, or some sectors. It may keep names out of order,
//! but never one that depends on a lost one.
//!
//! Invariant: content that was synced in a file whose name was synced survives a power cut.
//! Invariant: the result depends only on the thread's operations and the seed.
//!
//! Not simulated: if a directory's own entry was not synced, the directory and the synced files in
//! it still survive. POSIX would allow their loss, but journaling file systems write the entry no
//! later than the first file in it.

use std::cell::Cell;
use std::collections::{BTreeSet, HashSet};
use std::fs::{self, File, OpenOptions};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_wire::common::random::Random;
use parking_lot::{Mutex, MutexGuard};

use super::StorageError;
use crate::storage::bad_blocks::{block_at, ranges_overlap};

/// The unit of atomic disk writes.
const SECTOR_BYTES: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    /// An operation failed, as from a bad sector.
    IoError,
    /// The disk was full; a write may have been cut short.
    NoSpace,
    ShortRead,
    /// A power cut lost all unsynced changes of a file.
    LostWrite,
    /// A power cut lost some of a file's unsynced changes.
    TornWrite,
    /// A power cut lost a directory entry but kept a later entry.
    Reordered,
    FlippedBit,
}

impl Fault {
    pub(crate) const ALL: [Fault; 7] = [
        Fault::IoError,
        Fault::NoSpace,
        Fault::ShortRead,
        Fault::LostWrite,
        Fault::TornWrite,
        Fault::Reordered,
        Fault::FlippedBit,
    ];
}

thread_local! {
    /// The number of operations that still succeed, and the error of all later ones.
    static FAILURE_COUNTDOWN: Cell<Option<(u64, ErrorKind)>> = const { Cell::new(None) };
    static MAX_READ_BYTES: Cell<usize> = const { Cell::new(usize::MAX) };
    static FREE_BYTES: Cell<u64> = const { Cell::new(u64::MAX) };
    static TOTAL_BYTES: Cell<Option<u64>> = const { Cell::new(None) };
    static IS_RENAME_DENIED: Cell<fn(&Path) -> bool> = const { Cell::new(|_| false) };
    static INJECTED_COUNTS: Cell<[u64; Fault::ALL.len()]> =
        const { Cell::new([0; Fault::ALL.len()]) };
}

pub(crate) fn injection_count(fault: Fault) -> u64 {
    INJECTED_COUNTS.get()[fault as usize]
}

fn inject(fault: Fault) {
    let mut injected = INJECTED_COUNTS.get();
    injected[fault as usize] += 1;
    INJECTED_COUNTS.set(injected);
}

/// Simulates a full disk after this thread has written `bytes` more bytes.
pub(crate) fn set_free_space(bytes: u64) {
    FREE_BYTES.set(bytes);
}

/// Like [`set_free_space`], and also makes [`super::space`] report both sizes.
pub(crate) fn set_disk(total_bytes: u64, free_bytes: u64) {
    TOTAL_BYTES.set(Some(total_bytes));
    FREE_BYTES.set(free_bytes);
}

pub(super) fn space() -> Option<(u64, u64)> {
    Some((TOTAL_BYTES.get()?, FREE_BYTES.get()))
}

/// Returns how many of these bytes still fit on the disk.
pub(super) fn grant(bytes: usize) -> usize {
    let space = FREE_BYTES.get();
    let granted = usize::try_from(space).map_or(bytes, |space| space.min(bytes));
    if space != u64::MAX {
        FREE_BYTES.set(space - granted as u64);
    }
    if granted < bytes {
        inject(Fault::NoSpace);
    }
    granted
}

/// Lets `operations` more operations of this thread succeed. Every later one fails with "no space
/// left on device" until [`clear`].
pub(crate) fn fail_after(operations: u64) {
    fail_with(operations, ErrorKind::StorageFull);
}

/// Like [`fail_after`], but fails with `error`.
pub(crate) fn fail_with(operations: u64, error: ErrorKind) {
    FAILURE_COUNTDOWN.set(Some((operations, error)));
}

/// Limits each read system call of this thread to `bytes`.
pub(crate) fn read_at_most(bytes: usize) {
    MAX_READ_BYTES.set(bytes);
}

/// Makes this thread's renames of the paths that `is_denied` accepts fail, as on NTFS.
pub(crate) fn deny_renames(is_denied: fn(&Path) -> bool) {
    IS_RENAME_DENIED.set(is_denied);
}

pub(super) fn check_rename(from: &Path) -> Result<(), StorageError> {
    if IS_RENAME_DENIED.get()(from) {
        Err(StorageError::new(from, rustix::io::Errno::ACCESS.into()))
    } else {
        Ok(())
    }
}

pub(crate) fn clear() {
    IS_RENAME_DENIED.set(|_| false);
    FAILURE_COUNTDOWN.set(None);
    MAX_READ_BYTES.set(usize::MAX);
    FREE_BYTES.set(u64::MAX);
    TOTAL_BYTES.set(None);
}

pub(crate) fn flip_bit(path: &Path, byte: usize, bit: u32) {
    let mut content = fs::read(path).expect("read");
    content[byte] ^= 1 << bit;
    fs::write(path, content).expect("written");
    inject(Fault::FlippedBit);
}

pub(super) fn check(path: &Path) -> Result<(), StorageError> {
    match FAILURE_COUNTDOWN.get() {
        Some((0, error)) => {
            inject(if error == ErrorKind::StorageFull {
                Fault::NoSpace
            } else {
                Fault::IoError
            });
            Err(StorageError::new(path, error.into()))
        }
        Some((left, error)) => {
            FAILURE_COUNTDOWN.set(Some((left - 1, error)));
            Ok(())
        }
        None => Ok(()),
    }
}

/// A sector of a file whose reads fail with EIO on every thread, until this is dropped. It follows
/// the file through renames. Writing to it does not help, but truncating the file before it does.
pub(crate) struct BadSector(Arc<Sector>);

struct Sector {
    /// Held so that no other file gets its inode.
    file: File,
    position: u64,
    failures_left: AtomicUsize,
}

static BAD_SECTORS: Mutex<Vec<Arc<Sector>>> = Mutex::new(Vec::new());

fn bad_sectors() -> MutexGuard<'static, Vec<Arc<Sector>>> {
    BAD_SECTORS.lock()
}

fn bad_sectors_of(path: &Path) -> Vec<Arc<Sector>> {
    let id = |metadata: std::io::Result<fs::Metadata>| {
        metadata.ok().map(|found| (found.dev(), found.ino()))
    };
    let mut sectors = bad_sectors().clone();
    sectors.retain(|sector| id(sector.file.metadata()) == id(fs::metadata(path)));
    sectors
}

impl BadSector {
    pub(crate) fn new(path: &Path, position: u64) -> BadSector {
        BadSector::failing(path, position, usize::MAX)
    }

    /// Returns a sector that fails only the first `reads` reads.
    pub(crate) fn failing(path: &Path, position: u64, reads: usize) -> BadSector {
        let sector = Arc::new(Sector {
            file: File::open(path).expect("opened"),
            position,
            failures_left: reads.into(),
        });
        bad_sectors().push(Arc::clone(&sector));
        BadSector(sector)
    }
}

impl Drop for BadSector {
    fn drop(&mut self) {
        bad_sectors().retain(|sector| !Arc::ptr_eq(sector, &self.0));
    }
}

/// Fails a read that touches the block of a bad sector.
pub(super) fn check_read(path: &Path, position: u64, len: usize) -> Result<(), StorageError> {
    let fails = |sector: &Arc<Sector>| {
        ranges_overlap(
            &block_at(sector.position),
            &(position..position.saturating_add(len as u64)),
        ) && sector
            .failures_left
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
                left.checked_sub(1)
            })
            .is_ok()
    };
    if bad_sectors_of(path).iter().any(fails) {
        Err(StorageError::new(path, rustix::io::Errno::IO.into()))
    } else {
        Ok(())
    }
}

pub(super) fn will_truncate(path: &Path, len: u64) {
    for sector in bad_sectors_of(path)
        .iter()
        .filter(|sector| len <= block_at(sector.position).start)
    {
        sector.failures_left.store(0, Ordering::Relaxed);
    }
}

pub(super) fn at_most(wanted: usize) -> usize {
    let most = MAX_READ_BYTES.get();
    if wanted > most {
        inject(Fault::ShortRead);
    }
    wanted.min(most)
}

pub(super) fn will_create(path: &Path) {
    if let Some(disk) = disk_of(path)
        && !path.exists()
    {
        disk.lock().record_create(path);
    }
}

pub(super) fn will_write(path: &Path) {
    if let Some(disk) = disk_of(path) {
        disk.lock().record_write(path);
    }
}

pub(super) fn will_rename(from: &Path, to: &Path) {
    if let Some(disk) = disk_of(to) {
        disk.lock().record_rename(from, to);
    }
}

pub(super) fn will_remove(path: &Path) {
    if let Some(disk) = disk_of(path) {
        disk.lock().record_remove(path);
    }
}

pub(super) fn has_synced(path: &Path) {
    if let Some(disk) = disk_of(path) {
        disk.lock().synced(path);
    }
}

/// All simulated disks, by directory. Global, because logs may use background threads.
static DISKS: Mutex<Vec<(PathBuf, Arc<Mutex<UnsyncedChanges>>)>> = Mutex::new(Vec::new());
static DISK_COUNT: AtomicUsize = AtomicUsize::new(0);

fn disks() -> MutexGuard<'static, Vec<(PathBuf, Arc<Mutex<UnsyncedChanges>>)>> {
    DISKS.lock()
}

struct DiskHandle(Arc<Mutex<UnsyncedChanges>>);

impl DiskHandle {
    fn lock(&self) -> MutexGuard<'_, UnsyncedChanges> {
        self.0.lock()
    }
}

fn disk_of(path: &Path) -> Option<DiskHandle> {
    if DISK_COUNT.load(Ordering::Acquire) == 0 {
        return None;
    }
    disks()
        .iter()
        .find(|(root, _)| path.starts_with(root))
        .map(|(_, disk)| DiskHandle(Arc::clone(disk)))
}

/// Returns a temporary directory, in memory if the system supports it.
pub(crate) fn dir_in_memory() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm")
        .or_else(|_| tempfile::tempdir())
        .expect("temporary directory")
}

/// A directory in which power failures can be simulated.
pub(crate) struct SimulatedDisk {
    root: tempfile::TempDir,
    unsynced: Arc<Mutex<UnsyncedChanges>>,
}

impl SimulatedDisk {
    /// Creates a simulated disk, backed by memory if possible so that syncs are fast.
    pub(crate) fn new() -> SimulatedDisk {
        let root = dir_in_memory();
        let unsynced = UnsyncedChanges {
            aside: root.path().join("aside"),
            ..UnsyncedChanges::default()
        };
        fs::create_dir(&unsynced.aside).expect("created");
        let unsynced = Arc::new(Mutex::new(unsynced));
        let disk = SimulatedDisk { root, unsynced };
        fs::create_dir(disk.dir()).expect("created");
        disks().push((disk.dir(), Arc::clone(&disk.unsynced)));
        DISK_COUNT.fetch_add(1, Ordering::Release);
        disk
    }

    pub(crate) fn dir(&self) -> PathBuf {
        self.root.path().join("disk")
    }

    /// Makes all changes durable, simulating OS writeback.
    pub(crate) fn sync(&self) {
        let mut unsynced = self.unsynced.lock();
        unsynced.files.clear();
        unsynced.known.clear();
        unsynced.changes.clear();
    }

    /// Loses a random part of the unsynced changes. No file here may stay open across this call.
    pub(crate) fn cut_power(&self, random: &mut Random) {
        DiskHandle(Arc::clone(&self.unsynced))
            .lock()
            .apply_power_cut(random);
    }
}

impl Drop for SimulatedDisk {
    fn drop(&mut self) {
        disks().retain(|(root, _)| *root != self.dir());
        DISK_COUNT.fetch_sub(1, Ordering::Release);
    }
}

/// An unsynced change of a directory.
enum DirChange {
    Created(PathBuf),
    /// A rename. Any overwritten file is preserved, so that the rename can be undone.
    Renamed {
        from: PathBuf,
        to: PathBuf,
        replaced: Option<PathBuf>,
    },
    Removed {
        path: PathBuf,
        aside: PathBuf,
    },
}

impl DirChange {
    fn is_inside(&self, dir: &Path) -> bool {
        self.names().iter().all(|name| name.parent() == Some(dir))
    }

    fn names_mut(&mut self) -> Vec<&mut PathBuf> {
        match self {
            DirChange::Created(path) | DirChange::Removed { path, .. } => vec![path],
            DirChange::Renamed { from, to, .. } => vec![from, to],
        }
    }

    fn names(&self) -> Vec<&Path> {
        match self {
            DirChange::Created(path) | DirChange::Removed { path, .. } => vec![path],
            DirChange::Renamed { from, to, .. } => vec![from, to],
        }
    }
}

#[derive(Default)]
struct UnsyncedChanges {
    /// The inode, the file, and its content at the last sync. The order follows from the
    /// operations, so that a seed reproduces a run.
    files: Vec<(u64, File, Vec<u8>)>,
    /// The paths already tracked in `files`, as a fast path for repeated writes.
    known: HashSet<PathBuf>,
    changes: Vec<DirChange>,
    /// Holds removed files that a power cut may restore.
    aside: PathBuf,
    numbers: u64,
}

impl UnsyncedChanges {
    fn record_create(&mut self, path: &Path) {
        if let Ok(file) = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
        {
            self.changes.push(DirChange::Created(path.to_owned()));
            self.save_synced_content(file, Vec::new());
            self.known.insert(path.to_owned());
        }
    }

    fn record_write(&mut self, path: &Path) {
        if self.known.contains(path) {
            return;
        }
        let Ok(file) = OpenOptions::new().read(true).write(true).open(path) else {
            return self.record_create(path);
        };
        if self.files.iter().all(|(known, ..)| *known != inode(&file)) {
            self.save_synced_content(file, fs::read(path).expect("read"));
        }
        self.known.insert(path.to_owned());
    }

    fn save_synced_content(&mut self, file: File, synced: Vec<u8>) {
        self.files.push((inode(&file), file, synced));
    }

    fn next_stash_path(&mut self) -> PathBuf {
        self.numbers += 1;
        self.aside.join(self.numbers.to_string())
    }

    fn record_rename(&mut self, from: &Path, to: &Path) {
        if !from.exists() {
            return;
        }

        let is_dirty = self.known.remove(from);
        if is_dirty {
            self.known.insert(to.to_owned());
        } else {
            // The files of a directory move with it.
            self.known
                .retain(|known| !known.starts_with(from) && known != to);
        }

        let replaced = to.is_file().then(|| self.next_stash_path());
        if let Some(aside) = &replaced {
            fs::hard_link(to, aside).expect("linked");
        }

        // Unsynced changes inside a directory move with it.
        let mut inside: Vec<DirChange> = self
            .changes
            .extract_if(.., |change| change.is_inside(from))
            .collect();
        for name in inside.iter_mut().flat_map(DirChange::names_mut) {
            *name = to.join(name.strip_prefix(from).expect("inside"));
        }

        self.changes.push(DirChange::Renamed {
            from: from.to_owned(),
            to: to.to_owned(),
            replaced,
        });
        self.changes.append(&mut inside);
    }

    /// Simulates a removal with a reversible rename. The caller's own unlink is then a no-op.
    fn record_remove(&mut self, path: &Path) {
        if path.exists() {
            self.known.retain(|known| !known.starts_with(path));
            self.changes.retain(|change| !change.is_inside(path));
            let aside = self.next_stash_path();
            fs::rename(path, &aside).expect("renamed");
            self.changes.push(DirChange::Removed {
                path: path.to_owned(),
                aside,
            });
        }
    }

    fn synced(&mut self, path: &Path) {
        let Ok(metadata) = fs::metadata(path) else {
            return;
        };
        if metadata.is_dir() {
            self.changes.retain(|change| {
                change
                    .names()
                    .iter()
                    .all(|name| name.parent() != Some(path))
            });
        } else {
            self.known.remove(path);
            self.files.retain(|(known, ..)| *known != metadata.ino());
        }
    }

    fn apply_power_cut(&mut self, random: &mut Random) {
        let nothing_survives_unsynced = random.one_in(4);
        let mut kept: BTreeSet<PathBuf> = BTreeSet::new();
        for change in std::mem::take(&mut self.changes).into_iter().rev() {
            let names: Vec<PathBuf> = change.names().into_iter().map(Path::to_owned).collect();
            let is_needed_by_kept = names.iter().any(|name| {
                kept.iter()
                    .any(|kept| kept.starts_with(name) || name.starts_with(kept))
            });
            if is_needed_by_kept || (!nothing_survives_unsynced && random.one_in(2)) {
                kept.extend(names);
            } else {
                if !kept.is_empty() {
                    inject(Fault::Reordered);
                }
                undo(change);
            }
        }

        self.known.clear();
        for (_, file, synced) in self.files.drain(..) {
            let outcome = if nothing_survives_unsynced {
                0
            } else {
                random.below(4)
            };
            simulate_torn_write(&file, &synced, outcome, random);
        }

        fs::remove_dir_all(&self.aside)
            .and_then(|()| fs::create_dir(&self.aside))
            .expect("emptied");
    }
}

fn inode(file: &File) -> u64 {
    file.metadata().expect("an open file").ino()
}

fn undo(change: DirChange) {
    match change {
        DirChange::Created(path) => fs::remove_file(path),
        DirChange::Renamed { from, to, replaced } => fs::rename(&to, from)
            .and_then(|()| replaced.map_or(Ok(()), |aside| fs::rename(aside, to))),
        DirChange::Removed { path, aside } => fs::rename(aside, path),
    }
    .expect("undone");
}

/// Rewrites a file as a random mix of its current content and its last synced content.
fn simulate_torn_write(file: &File, synced: &[u8], outcome: u64, random: &mut Random) {
    use std::os::unix::fs::FileExt;

    let mut now = vec![0; file.metadata().expect("an open file").len() as usize];
    file.read_exact_at(&mut now, 0).expect("read");
    let left = match outcome {
        // Lose all changes.
        0 => synced.to_vec(),
        // Keep all changes.
        1 => return,
        // Keep the changes up to some byte.
        2 => {
            let end = random.below(now.len() as u64 + 1) as usize;
            let mut left = now[..end].to_vec();
            left.extend(synced.iter().skip(end));
            left
        }
        // Keep some of the sectors, with the new length. Lost sectors beyond the old length are
        // zero.
        _ => {
            let mut left = synced.to_vec();
            left.resize(now.len(), 0);
            for (sector, new) in left.chunks_mut(SECTOR_BYTES).zip(now.chunks(SECTOR_BYTES)) {
                if random.one_in(2) {
                    sector.copy_from_slice(new);
                }
            }
            left
        }
    };
    if left != now {
        inject(if left == synced {
            Fault::LostWrite
        } else {
            Fault::TornWrite
        });
    }
    file.set_len(left.len() as u64)
        .and_then(|()| file.write_all_at(&left, 0))
        .expect("written");
}

#[cfg(test)]
mod tests {
    use super::super::*;
    use super::*;

    /// Returns the different results of `run` followed by a power cut, over many seeds. `look`
    /// describes a result.
    fn power_cut_outcomes(run: impl Fn(&Path), look: impl Fn(&Path) -> String) -> BTreeSet<String> {
        (0..60)
            .map(|seed| {
                let disk = SimulatedDisk::new();
                run(&disk.dir());
                disk.cut_power(&mut Random::new(seed));
                look(&disk.dir())
            })
            .collect()
    }

    fn content(dir: &Path) -> String {
        read_if_exists(&dir.join("file"))
            .expect("read")
            .map_or("none".to_owned(), |bytes| {
                String::from_utf8_lossy(&bytes).into_owned()
            })
    }

    #[test]
    fn a_synced_file_in_a_synced_directory_survives_a_power_cut() {
        let run = |dir: &Path| {
            write_synced(&dir.join("file"), b"synced").expect("written");
            sync_dir(dir).expect("synced");
        };
        assert_eq!(
            power_cut_outcomes(run, content),
            ["synced".to_owned()].into()
        );
    }

    #[test]
    fn what_is_not_synced_may_be_lost_in_part_or_whole() {
        let run = |dir: &Path| {
            write_synced(&dir.join("file"), b"ab").expect("written");
            sync_dir(dir).expect("synced");
            let file = open_or_create(&dir.join("file")).expect("opened");
            write_at(&file, &dir.join("file"), b"cd", 2).expect("written");
        };
        let found = power_cut_outcomes(run, content);
        assert!(
            ["ab", "abc", "abcd", "ab\0\0"]
                .iter()
                .all(|text| found.contains(*text)),
            "{found:?}"
        );
    }

    #[test]
    fn an_atomic_write_leaves_the_old_or_the_new_content() {
        let run = |dir: &Path| {
            write_atomically(&dir.join("file"), b"old").expect("written");
            write_synced(&dir.join("file.tmp"), b"new").expect("written");
            rename_unsynced(&dir.join("file.tmp"), &dir.join("file")).expect("renamed");
        };
        assert_eq!(
            power_cut_outcomes(run, content),
            ["old".to_owned(), "new".to_owned()].into()
        );
    }

    #[test]
    fn a_removed_file_may_come_back_and_a_new_one_vanish() {
        let run = |dir: &Path| {
            write_atomically(&dir.join("old"), b"").expect("written");
            remove_file(&dir.join("old")).expect("removed");
            write_synced(&dir.join("new"), b"").expect("written");
        };
        let look =
            |dir: &Path| format!("{} {}", exists(&dir.join("old")), exists(&dir.join("new")));
        assert_eq!(power_cut_outcomes(run, look).len(), 4);
    }

    #[test]
    fn a_full_disk_writes_partially_and_stays_readable() {
        let disk = SimulatedDisk::new();
        let path = disk.dir().join("file");
        write(&path, b"old").expect("written");
        let file = open_or_create(&path).expect("opened");
        set_free_space(4);
        write_at(&file, &path, b"one", 3).expect("there is space");
        write_at(&file, &path, b"two", 6).expect_err("full");
        write_at(&file, &path, b"three", 7).expect_err("full");
        open_or_create(&disk.dir().join("new")).expect_err("full");
        assert_eq!(read(&path).expect("read"), b"oldonet");
        clear();
        assert_eq!(
            (
                injection_count(Fault::NoSpace),
                injection_count(Fault::IoError)
            ),
            (3, 0)
        );
    }

    #[test]
    fn short_reads_are_reassembled() {
        let disk = SimulatedDisk::new();
        let path = disk.dir().join("file");
        write(&path, b"0123456789").expect("written");
        let file = open(&path).expect("opened");
        read_at_most(3);
        let mut buffer = [0; 12];
        let read = read_at(&file, &path, &mut buffer, 1).expect("read");
        clear();
        assert_eq!(&buffer[..read], b"123456789");
    }
}
