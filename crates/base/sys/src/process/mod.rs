//! This process and its children: running, naming and stopping programs.
//!
//! Processes are identified by the number that `Child::id` returns. Signalling a process that has
//! already exited is no error.

use std::io;
use std::path::PathBuf;
use std::process::Command;

#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod os;

pub use os::*;

/// The signals that `kafka-server-stop` can send with [`send_signal`], and their numbers.
pub const SIGNALS: [(&str, i32); 5] = [
    ("TERM", 15),
    ("INT", 2),
    ("HUP", 1),
    ("QUIT", 3),
    ("KILL", 9),
];

/// Returns this executable's real path. macOS may report a symlink such as `kafka-server-start`,
/// which would select that tool if executed.
#[inline]
pub fn executable_path() -> io::Result<PathBuf> {
    let path = std::env::current_exe()?;
    if cfg!(target_os = "linux") {
        Ok(path)
    } else {
        path.canonicalize()
    }
}

/// Returns a command that runs this executable as `ottla`, whatever name it was called by.
pub fn ottla_command() -> io::Result<Command> {
    let mut command = Command::new(executable_path()?);
    set_called_name(&mut command, "ottla");
    Ok(command)
}

/// Makes this thread's sleeps end on time, where the system delays them to save power.
pub fn use_precise_timers() {
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::set_current_timer_slack(std::num::NonZeroU64::new(1));
}
