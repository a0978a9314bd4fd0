//! The standard streams on Linux and macOS.

use std::fs::{File, Metadata};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{ioctl_fionread, retry_on_intr};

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

/// Standard output, if it holds what was written until its reader takes it.
pub struct OutputPipe {
    is_socket: bool,
}

impl OutputPipe {
    /// Returns `None` for a file or a terminal, and for a socket whose queue cannot be measured.
    pub fn of_stdout() -> Option<OutputPipe> {
        let kind = metadata(io::stdout())?.file_type();
        let is_socket = kind.is_socket() && cfg!(target_os = "linux");
        let pipe = (kind.is_fifo() || is_socket).then_some(OutputPipe { is_socket })?;
        pipe.queued_bytes().map(|_| pipe)
    }

    /// Returns the number of bytes that the reader has not taken, or `None` if that is unknown. For
    /// a socket it is an upper bound, which is 0 when all were taken.
    pub fn unread_bytes(&self) -> Option<u64> {
        let queued = self.queued_bytes()?;

        // Only a pipe on Linux keeps its content after the reader has closed it.
        let keeps_content = cfg!(target_os = "linux") && !self.is_socket;
        (keeps_content || self.wait_for_room(Duration::ZERO).is_ok()).then_some(queued)
    }

    /// Returns whether a small write would not block. Fails if the reader has closed the pipe.
    pub fn wait_for_room(&self, timeout: Duration) -> io::Result<bool> {
        let output = io::stdout();
        let timeout = Timespec::try_from(timeout).map_err(io::Error::other)?;
        let mut watched = [PollFd::new(&output, PollFlags::OUT | PollFlags::HUP)];
        retry_on_intr(|| poll(&mut watched, Some(&timeout)))?;

        let events = watched[0].revents();
        if events.intersects(PollFlags::ERR | PollFlags::HUP | PollFlags::NVAL) {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        Ok(events.contains(PollFlags::OUT))
    }

    fn queued_bytes(&self) -> Option<u64> {
        if self.is_socket {
            let mut queued: libc::c_int = 0;
            // SAFETY: the request writes one integer, and `queued` outlives the call.
            let result =
                unsafe { libc::ioctl(libc::STDOUT_FILENO, libc::TIOCOUTQ, &raw mut queued) };
            u64::try_from(queued).ok().filter(|_| result == 0)
        } else if cfg!(target_os = "linux") {
            ioctl_fionread(io::stdout()).ok()
        } else {
            // On macOS, FIONREAD gives 0 at the writing end, but the size is that of the content.
            metadata(io::stdout()).map(|found| found.len())
        }
    }
}
