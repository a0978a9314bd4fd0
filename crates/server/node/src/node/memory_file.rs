//! Passes text, such as properties or a password, to a program that reads it from a file. On Linux
//! the file is only in memory, so it needs no writable directory.

use std::io::{self, Write};
use std::path::PathBuf;

/// Returns a file with this text, and its path. While the file is open, the path is valid in this
/// process and in the programs that it runs.
#[cfg(target_os = "linux")]
pub(super) fn create(text: &[u8]) -> io::Result<(std::fs::File, PathBuf)> {
    use std::os::fd::AsRawFd;

    // Without the flag CLOEXEC, other programs inherit the descriptor.
    let descriptor = rustix::fs::memfd_create("ottla", rustix::fs::MemfdFlags::empty())?;
    let path = PathBuf::from(format!("/dev/fd/{}", descriptor.as_raw_fd()));

    let mut file = std::fs::File::from(descriptor);
    file.write_all(text)?;
    Ok((file, path))
}

/// Returns a temporary file with this text, and its path.
#[cfg(not(target_os = "linux"))]
pub(super) fn create(text: &[u8]) -> io::Result<(tempfile::NamedTempFile, PathBuf)> {
    let mut file = tempfile::NamedTempFile::new()?;
    file.write_all(text)?;

    let path = file.path().to_owned();
    Ok((file, path))
}
