//! The standard streams on Windows. `unix.rs` documents each item.

use std::fs::{File, Metadata};
use std::io;
use std::os::windows::io::{AsHandle, AsRawHandle};

use windows_sys::Win32::Storage::FileSystem::{FILE_TYPE_DISK, GetFileType};

pub fn duplicate(stream: impl AsHandle) -> io::Result<File> {
    stream.as_handle().try_clone_to_owned().map(File::from)
}

pub fn metadata(stream: impl AsHandle) -> Option<Metadata> {
    let file = duplicate(stream).ok()?;

    // The metadata of a pipe would describe an empty file.
    // SAFETY: the call takes no pointers, and `file` keeps the handle open.
    let is_on_disk = unsafe { GetFileType(file.as_raw_handle()) } == FILE_TYPE_DISK;
    file.metadata().ok().filter(|_| is_on_disk)
}

/// Windows cannot wait for the reader of a pipe.
pub fn wait_until_stdout_closes() -> bool {
    false
}
