//! The standard streams on Windows. `unix.rs` documents each item.

use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::os::windows::io::{AsHandle, AsRawHandle};

use windows_sys::Win32::Storage::FileSystem::{FILE_TYPE_DISK, GetFileType};

/// Unlike a `File`, `Stdin` reads a console as Unicode, whatever its code page is.
pub fn open_stdin() -> io::Result<Box<dyn Read + Send>> {
    Ok(Box::new(io::stdin()))
}

pub fn metadata(stream: impl AsHandle) -> Option<Metadata> {
    let file = File::from(stream.as_handle().try_clone_to_owned().ok()?);

    // The metadata of a pipe would describe an empty file.
    // SAFETY: the call takes no pointers, and `file` keeps the handle open.
    let is_on_disk = unsafe { GetFileType(file.as_raw_handle()) } == FILE_TYPE_DISK;
    file.metadata().ok().filter(|_| is_on_disk)
}

/// Windows cannot wait for the reader of a pipe.
pub fn wait_until_stdout_closes() -> bool {
    false
}
