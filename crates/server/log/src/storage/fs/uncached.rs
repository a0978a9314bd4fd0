//! Direct reads that bypass the page cache, to detect disk corruption without evictions.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::{Call, StorageError, faults, retry_on_fd_exhaustion, to_storage_error};
use crate::storage::bad_blocks::BLOCK_BYTES;

/// Opens a file for direct reads. Returns `None` if the file system does not support them.
pub(in crate::storage) fn open(path: &Path) -> Result<Option<File>, StorageError> {
    faults::check(path)?;
    let _call = Call::begin_fast(path)?;
    match retry_on_fd_exhaustion(|| open_uncached(path)) {
        Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(None),
        opened => opened.map(Some).map_err(to_storage_error(path)),
    }
}

#[cfg(not(target_os = "macos"))]
fn open_uncached(path: &Path) -> io::Result<File> {
    use std::os::unix::fs::OpenOptionsExt;
    File::options()
        .read(true)
        .custom_flags(rustix::fs::OFlags::DIRECT.bits().cast_signed())
        .open(path)
}

/// On macOS, uncached reads do not fill the page cache but may still be served from it.
#[cfg(target_os = "macos")]
fn open_uncached(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    rustix::fs::fcntl_nocache(&file, true)?;
    Ok(file)
}

/// As [`super::read_at`]. The memory, the position and the length must be multiples of the disk's
/// block, or it fails with `InvalidInput`.
pub(in crate::storage) fn read_at(
    file: &File,
    path: &Path,
    buffer: &mut [u8],
    position: u64,
) -> Result<usize, StorageError> {
    faults::check(path)?;
    faults::check_read(path, position, buffer.len())?;
    let _call = Call::begin_fast(path)?;
    let mut done = 0;
    // A partial block means end of file.
    while done < buffer.len() && done % BLOCK_BYTES == 0 {
        match file.read_at(&mut buffer[done..], position + done as u64) {
            Ok(0) => break,
            Ok(n) => done += n,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(StorageError::new(path, error)),
        }
    }
    Ok(done)
}
