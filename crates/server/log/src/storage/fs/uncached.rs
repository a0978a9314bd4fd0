//! Direct reads that bypass the page cache, to detect disk corruption without evictions.

use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;

use ottla_sys::files::{PositionalIo, open_uncached};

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
