//! The standard streams on Linux and macOS.

use std::fs::{File, Metadata};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;

/// Returns the metadata of what `stream` is connected to. On Windows only a file has any.
pub fn metadata(stream: impl AsFd) -> Option<Metadata> {
    duplicate(stream).ok()?.metadata().ok()
}

/// Blocks until the reader closes standard output. Returns false if that cannot be watched, in
/// which case the next write detects it.
pub fn wait_until_stdout_closes() -> bool {
    let output = io::stdout();

    // On macOS `poll` is unreliable for devices and sockets.
    let closed_flags = if cfg!(target_os = "linux") {
        PollFlags::ERR | PollFlags::HUP | PollFlags::NVAL
    } else if metadata(&output).is_some_and(|found| found.file_type().is_fifo()) {
        PollFlags::ERR | PollFlags::HUP
    } else {
        return false;
    };

    // Linux always reports errors and hang-ups, but macOS only on request.
    let mut watched = [PollFd::new(&output, PollFlags::HUP)];
    let _ = retry_on_intr(|| poll(&mut watched, None));
    watched[0].revents().intersects(closed_flags)
}

/// Opens what `stream` is connected to. The file shares the position of the stream.
pub fn duplicate(stream: impl AsFd) -> io::Result<File> {
    stream.as_fd().try_clone_to_owned().map(File::from)
}
