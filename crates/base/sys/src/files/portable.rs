//! What macOS and Windows do in place of the calls in `linux`, which documents each function.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::CacheError;

pub struct OpenFileName(PathBuf);

impl OpenFileName {
    /// Resolves the path now, because without `/proc` another thread cannot do so safely.
    #[cfg(target_os = "macos")]
    pub fn of(file: &File) -> OpenFileName {
        let path = rustix::fs::getpath(file).unwrap_or_default();
        OpenFileName(path.to_string_lossy().into_owned().into())
    }

    #[cfg(windows)]
    pub fn of(_: &File) -> OpenFileName {
        OpenFileName(PathBuf::new())
    }

    pub fn path(&self) -> PathBuf {
        self.0.clone()
    }
}

pub fn page_cache_id(_: &Path) -> Option<String> {
    None
}

pub fn read_cached(_: &File, _: &mut [u8], _: u64) -> Result<(), CacheError> {
    Err(CacheError::Unsupported)
}

/// The reads do not fill the page cache, but may still be served from it.
#[cfg(target_os = "macos")]
pub fn open_uncached(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    rustix::fs::fcntl_nocache(&file, true)?;
    Ok(file)
}

/// Hands the whole file to the drive, because these systems cannot write back a part of it.
pub fn write_back(file: &File, _: Range<u64>) -> io::Result<()> {
    // On macOS, the syncs of the standard library also flush the drive's cache (`F_FULLFSYNC`).
    #[cfg(unix)]
    return Ok(rustix::io::retry_on_intr(|| rustix::fs::fsync(file))?);

    #[cfg(windows)]
    file.sync_data()
}

pub fn sync_file_system(_: &File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub fn list_dir(dir: &Path, only_dirs: bool) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in dir.read_dir()? {
        let path = entry?.path();
        if !only_dirs || path.is_dir() {
            paths.push(path);
        }
    }
    Ok(paths)
}

pub fn xfs_device(_: &Path) -> Option<u64> {
    None
}

pub fn preallocated_bytes(_: &File, _: u64) -> Option<u64> {
    None
}

pub fn memory_file(_: &[u8]) -> io::Result<Option<(File, PathBuf)>> {
    Ok(None)
}
