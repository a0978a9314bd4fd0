//! Handles file descriptor exhaustion, so that it is not mistaken for a disk failure.
//!
//! The system always hands out the lowest free number. So the highest numbers stay free for files if
//! nothing that lasts, such as a connection, may keep one. When they run out too, the logs close the
//! files that they are not using.

use std::io;
use std::os::fd::AsRawFd;
use std::sync::{LazyLock, OnceLock};

use rustix::io::Errno;

/// Closes unused files, and returns whether there were any.
static CLOSE_IDLE_FILES_HOOK: OnceLock<fn() -> bool> = OnceLock::new();

pub(in crate::storage) fn limit() -> u64 {
    static LIMIT: LazyLock<u64> =
        LazyLock::new(|| rustix::process::getrlimit(rustix::process::Resource::Nofile).current.unwrap_or(u64::MAX));
    *LIMIT
}

/// Returns whether the descriptor is in the top range, reserved for brief use by logs.
#[doc(hidden)]
pub fn is_reserved(descriptor: &impl AsRawFd) -> bool {
    let limit = limit();
    u64::from(descriptor.as_raw_fd().unsigned_abs()) >= limit.saturating_sub((limit / 8).clamp(16, 256))
}

pub(in crate::storage) fn set_close_idle(close_idle: fn() -> bool) {
    CLOSE_IDLE_FILES_HOOK.get_or_init(|| close_idle);
}

/// Closes the files of logs that are not in use. Returns whether there were any.
#[doc(hidden)]
pub fn close_idle_files() -> bool {
    CLOSE_IDLE_FILES_HOOK.get().is_some_and(|close_idle| close_idle())
}

/// Runs an operation that opens a file, and retries it while descriptors are exhausted.
pub(super) fn retry_on_fd_exhaustion<T>(mut operation: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    /// Other threads may hold the last descriptors for the length of a sync.
    const MAX_RETRY_PAUSES: u32 = 100;
    let mut pauses = 0;
    loop {
        match operation() {
            Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE)) && pauses < MAX_RETRY_PAUSES => {
                if !close_idle_files() {
                    pauses += 1;
                    std::thread::sleep(std::time::Duration::from_millis(50));
                }
            }
            result => return result,
        }
    }
}
