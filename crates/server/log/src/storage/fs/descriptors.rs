//! Handles file descriptor exhaustion, so that it is not mistaken for a disk failure.
//!
//! The OS always allocates the lowest free descriptor, so the highest numbers can be reserved for
//! files by denying them to long-lived users such as connections. If the reserve runs out too, logs
//! close their idle files.

use std::io;
use std::sync::{LazyLock, OnceLock};

use ottla_sys::files::{Descriptor, descriptor_number, is_out_of_descriptors};

/// Closes unused files, and returns whether there were any.
static CLOSE_IDLE_FILES_HOOK: OnceLock<fn() -> bool> = OnceLock::new();

pub(in crate::storage) fn limit() -> usize {
    static LIMIT: LazyLock<usize> = LazyLock::new(ottla_sys::limits::open_files);
    *LIMIT
}

/// Returns whether the descriptor is in the top range, reserved for brief use by logs.
pub fn is_reserved(descriptor: &impl Descriptor) -> bool {
    let limit = limit() as u64;
    let reserved_count = (limit / 8).clamp(16, 256);
    descriptor_number(descriptor) >= Some(limit.saturating_sub(reserved_count))
}

pub(in crate::storage) fn set_close_idle(close_idle: fn() -> bool) {
    CLOSE_IDLE_FILES_HOOK.get_or_init(|| close_idle);
}

/// Closes the files of logs that are not in use. Returns whether there were any.
pub fn close_idle_files() -> bool {
    CLOSE_IDLE_FILES_HOOK
        .get()
        .is_some_and(|close_idle| close_idle())
}

pub(super) fn retry_on_fd_exhaustion<T>(
    mut operation: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    /// Retries must outlast an fsync, during which other threads may hold the last descriptors.
    const MAX_RETRY_PAUSES: u32 = 100;

    let mut pauses = 0;
    loop {
        match operation() {
            Err(error) if is_out_of_descriptors(&error) && pauses < MAX_RETRY_PAUSES => {
                if !close_idle_files() {
                    pauses += 1;
                    std::thread::sleep(std::time::Duration::from_millis(50));
                }
            }
            result => return result,
        }
    }
}
