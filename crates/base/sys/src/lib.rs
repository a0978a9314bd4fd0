//! A safe wrapper of Linux's `sync_file_range`, which rustix lacks. This is the only unsafe code in
//! the workspace.

/// Writes the dirty pages in `bytes` to the device, and waits for them. This makes nothing durable,
/// because it neither commits the file system's journal nor flushes the device's cache.
#[cfg(target_os = "linux")]
pub fn sync_file_range(file: &std::fs::File, bytes: std::ops::Range<u64>) -> std::io::Result<()> {
    use std::os::fd::AsRawFd;

    let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE
        | libc::SYNC_FILE_RANGE_WRITE
        | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    let offset = bytes.start.cast_signed();
    let len = (bytes.end - bytes.start).cast_signed();
    // SAFETY: the call takes no pointers, and the borrow keeps the descriptor open.
    match unsafe { libc::sync_file_range(file.as_raw_fd(), offset, len, flags) } {
        0 => Ok(()),
        _ => Err(std::io::Error::last_os_error()),
    }
}
