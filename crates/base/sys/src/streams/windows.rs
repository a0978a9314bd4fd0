//! The standard streams on Windows. `unix.rs` documents each item.

use std::fs::{File, Metadata};
use std::io;
use std::os::windows::io::{AsHandle, AsRawHandle};
use std::time::Duration;

use windows_sys::Win32::Storage::FileSystem::{FILE_TYPE_DISK, FILE_TYPE_PIPE, GetFileType};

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

pub struct OutputPipe(File);

impl OutputPipe {
    pub fn of_stdout() -> Option<OutputPipe> {
        let file = duplicate(io::stdout()).ok()?;

        // SAFETY: the call takes no pointers, and `file` keeps the handle open.
        let is_pipe = unsafe { GetFileType(file.as_raw_handle()) } == FILE_TYPE_PIPE;
        // A socket has the same type, but cannot be flushed.
        (is_pipe && file.sync_all().is_ok()).then_some(OutputPipe(file))
    }

    /// Windows does not tell a writer what a pipe holds, so this blocks until it is empty.
    pub fn unread_bytes(&self) -> Option<u64> {
        self.0.sync_all().ok().map(|()| 0)
    }

    pub fn wait_for_room(&self, _timeout: Duration) -> io::Result<bool> {
        self.0.sync_all().map(|()| true)
    }
}
