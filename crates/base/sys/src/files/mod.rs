//! What programs need from files beyond the standard library.
//!
//! Windows has no modes: a file there has the access rules of its directory. It cannot sync a
//! directory either, so nothing is promised about a power failure on Windows.

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions};
use std::io;
use std::path::Path;

#[cfg(target_os = "linux")]
mod linux;
#[cfg(not(target_os = "linux"))]
mod portable;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(target_os = "linux")]
pub use linux::*;
#[cfg(not(target_os = "linux"))]
pub use portable::*;
#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;

/// Whether [`sync_file_system`] works here.
pub const CAN_SYNC_FILE_SYSTEM: bool = cfg!(target_os = "linux");

/// Identifies a file, whatever its names are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileId {
    pub device: u64,
    pub number: u64,
}

/// Why [`read_cached`] did not fill its buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CacheError {
    /// Some of the bytes are not in the page cache.
    Missing,
    /// The system or the file system cannot tell what is cached.
    Unsupported,
}

/// Returns whether `path` is a name of the open `file`.
pub fn is_at(file: &File, path: &Path) -> io::Result<bool> {
    Ok(FileId::at(path).ok() == Some(FileId::of(file)?))
}

/// Returns whether Windows takes a file of this name for a device, as it does `aux` and `aux.log`.
pub fn is_windows_device_name(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or(name).to_ascii_lowercase();
    matches!(
        stem.as_bytes(),
        b"aux"
            | b"con"
            | b"nul"
            | b"prn"
            | [b'c', b'o', b'm', b'1'..=b'9']
            | [b'l', b'p', b't', b'1'..=b'9']
    )
}

/// Syncs the directory that holds `path`, which makes the name durable.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    sync_path(parent.unwrap_or(Path::new(".")))
}

/// Syncs a file or a directory by name.
pub fn sync_path(path: &Path) -> io::Result<()> {
    open_to_sync(path)?.map_or(Ok(()), |file| file.sync_all())
}

/// Returns options with which a new file is only for its owner.
pub fn private_options() -> OpenOptions {
    options_with_mode(0o600)
}

/// Returns a builder whose directories are only for their owner.
pub fn private_dir_builder() -> DirBuilder {
    dir_builder(0o700)
}

/// Sets the permission bits, where files have them.
pub fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    permissions(mode).map_or(Ok(()), |new| fs::set_permissions(path, new))
}

/// Returns whether the mode lets every user read the file.
pub fn others_may_read(file: &Metadata) -> bool {
    mode(file).is_some_and(|mode| mode & 0o004 != 0)
}

/// Returns whether the mode lets every user enter the directory.
pub fn others_may_enter(dir: &Metadata) -> bool {
    mode(dir).is_some_and(|mode| mode & 0o001 != 0)
}

/// Creates a directory and its missing parents with `mode`. Each new one inherits its owner.
pub fn create_dirs(dir: &Path, mode: u32) -> io::Result<()> {
    let is_missing = |path: &&Path| path.symlink_metadata().is_err();
    let missing: Vec<&Path> = dir.ancestors().take_while(is_missing).collect();

    dir_builder(mode).recursive(true).create(dir)?;

    missing.into_iter().rev().for_each(inherit_owner);
    Ok(())
}
