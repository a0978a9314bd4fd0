//! Reads that fail instead of waiting for the disk (`RWF_NOWAIT`), and loading of the missing
//! pages.
//!
//! The mode is per thread, so that the same lookup code runs on request threads and in the read
//! pool. Other systems than Linux, and ZFS, NFS and tmpfs, cannot tell what is cached.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_sys::files::{CacheError, FileId, PositionalIo, read_cached};
use parking_lot::Mutex;

use super::calls::Call;
use crate::storage::errors::StorageError;
use crate::storage::io_pool::ReadPool;

/// The size and alignment of the reads that fill the cache.
const LOAD_BYTES: u64 = 64 << 10;
/// The distance between the pages that [`check_cached`] samples.
const PROBE_INTERVAL_BYTES: usize = 1 << 20;

/// What the reads of a thread may wait for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::storage) enum MayWait {
    Always,
    ToOpenFiles,
    Never,
}

/// Why a read would have had to wait.
#[derive(PartialEq, Eq)]
pub(in crate::storage) enum CacheMiss {
    Bytes(PathBuf, Range<u64>),
    ClosedFile,
    Unsupported,
    /// A read that is only planned would have to load and verify this many bytes.
    Unverified(usize),
}

thread_local! {
    static MODE: Cell<MayWait> = const { Cell::new(MayWait::Always) };
    static LAST_MISS: Cell<Option<CacheMiss>> = const { Cell::new(None) };
}

#[inline]
pub(in crate::storage) fn mode() -> MayWait {
    MODE.get()
}

#[inline]
pub(in crate::storage) fn with_mode<T>(mode: MayWait, read: impl FnOnce() -> T) -> T {
    struct Restore(MayWait);
    impl Drop for Restore {
        fn drop(&mut self) {
            MODE.set(self.0);
        }
    }
    let _restore = Restore(MODE.replace(mode));
    read()
}

/// Returns the result of `read`, or the cache miss that made it fail.
#[inline]
pub(in crate::storage) fn attempt<T, E>(
    mode: MayWait,
    read: impl FnOnce() -> Result<T, E>,
) -> Result<Result<T, E>, CacheMiss> {
    match with_mode(mode, read) {
        Err(error) => match LAST_MISS.take() {
            Some(miss) => Err(miss),
            None => Ok(Err(error)),
        },
        found => Ok(found),
    }
}

/// Returns whether `error` is a cache miss of the current [`attempt`], rather than a disk failure.
pub(in crate::storage) fn is_miss(error: &StorageError) -> bool {
    mode() != MayWait::Always && error.reason.kind() == ErrorKind::WouldBlock
}

#[cold]
pub(in crate::storage) fn fail_with(miss: CacheMiss) -> StorageError {
    LAST_MISS.set(Some(miss));
    StorageError::new("", ErrorKind::WouldBlock.into())
}

#[cold]
pub(super) fn to_miss(error: CacheError, path: &Path, bytes: Range<u64>) -> StorageError {
    fail_with(if error == CacheError::Missing {
        CacheMiss::Bytes(path.to_owned(), bytes)
    } else {
        CacheMiss::Unsupported
    })
}

/// Fails with a cache miss unless `bytes` seem to be cached. It samples the last page, and one per
/// MiB before it, because the kernel loads and evicts the pages of a log in order.
pub(in crate::storage) fn check_cached(
    file: &File,
    path: &Path,
    bytes: Range<u64>,
) -> Result<(), StorageError> {
    let mut samples = bytes.clone().rev().step_by(PROBE_INTERVAL_BYTES);
    samples
        .try_for_each(|position| read_cached(file, &mut [0], position))
        .map_err(|error| to_miss(error, path, bytes))
}

/// Reads `bytes` into the page cache. An error is left for the read that needs them.
pub(in crate::storage) fn load(file: &File, bytes: Range<u64>) {
    let mut buffer = vec![0; LOAD_BYTES as usize];
    let aligned_start = bytes.start - bytes.start % LOAD_BYTES;
    for position in (aligned_start..bytes.end).step_by(buffer.len()) {
        let _call = Call::begin_read(file);
        if file.read_exact_at(&mut buffer, position).is_err() {
            return;
        }
    }
}

/// Loads pages that were evicted after a response was built. The response does not know its log
/// directory, so this uses a pool for each device.
pub async fn reload_evicted(file: Arc<File>, bytes: Range<u64>) {
    static POOLS: Mutex<BTreeMap<u64, ReadPool>> = Mutex::new(BTreeMap::new());
    let device = {
        let _call = Call::begin_read(&file);
        FileId::of(&file).map_or(0, |id| id.device)
    };
    let pool = POOLS.lock().entry(device).or_default().clone();
    pool.run(move || load(&file, bytes)).await;
}
