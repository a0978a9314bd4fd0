//! Processes on Linux and macOS.
//!
//! What the launchers call is `#[inline]`, so that they link none of this crate's dependencies.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Command, ExitStatus};

use rustix::io::Errno;
use rustix::process::{Pid, Signal};

/// Gives a service about a quarter of a CPU when it competes with a busy broker.
const NICENESS: i32 = 5;

/// Returns the name that this program was called by, followed by its arguments.
pub fn arguments() -> Vec<OsString> {
    std::env::args_os().collect()
}

/// Returns a command for a program that the user has named, by its path or as one on the `PATH`.
pub fn command(program: &str) -> Command {
    Command::new(program)
}

/// Sets the name that the child finds first in its [`arguments`].
#[inline]
pub fn set_called_name(command: &mut Command, name: impl AsRef<OsStr>) {
    command.arg0(name);
}

/// Runs the command in place of this process. Returns only if it cannot be started.
#[inline]
pub fn run_in_place(command: &mut Command) -> io::Error {
    command.exec()
}

/// Keeps Ctrl-C at the terminal from reaching the child, which then leads a process group.
pub fn shield_from_ctrl_c(command: &mut Command) {
    command.process_group(0);
}

/// Starts the child in the process group of `leader`. See [`shield_from_ctrl_c`].
pub fn join_group(command: &mut Command, leader: u32) {
    command.process_group(leader.cast_signed());
}

/// Returns a command that keeps running after Ctrl-C, and after its terminal is closed.
pub fn background_command(program: &Path) -> io::Result<Command> {
    let mut command = if cfg!(target_os = "macos") {
        emulated_nohup()
    } else {
        Command::new("nohup")
    };
    shield_from_ctrl_c(command.arg(program));
    Ok(command)
}

/// Emulates `nohup`, because the macOS version fails without a login session to detach from.
fn emulated_nohup() -> Command {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", r#"trap '' HUP; exec "$0" "$@""#]);
    shell
}

/// Sends one of [`SIGNALS`](super::SIGNALS) to a process.
pub fn send_signal(id: u32, number: i32) -> io::Result<()> {
    let process = i32::try_from(id).ok().and_then(Pid::from_raw);
    let (process, signal) = process
        .zip(Signal::from_named_raw(number))
        .ok_or(io::ErrorKind::InvalidInput)?;

    match rustix::process::kill_process(process, signal) {
        Ok(()) | Err(Errno::SRCH) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Asks a process to stop cleanly. It sees [`Stop::Terminate`](crate::signals::Stop::Terminate).
pub fn request_stop(id: u32) -> io::Result<()> {
    send_signal(id, libc::SIGTERM)
}

/// Ends a process at once.
pub fn kill(id: u32) -> io::Result<()> {
    send_signal(id, libc::SIGKILL)
}

/// Lets a suspended process continue.
pub fn resume(id: u32) {
    let _ = send_signal(id, libc::SIGCONT);
}

/// Returns whether a process was ended in the way in which the system frees memory.
pub fn was_killed(status: ExitStatus) -> bool {
    status.signal() == Some(libc::SIGKILL)
}

/// Lowers the CPU priority and raises the OOM score, in favour of the broker. Call it before
/// starting threads, which inherit the priority. Steps that the system forbids are skipped.
pub fn lower_priority() {
    const OOM_SCORE: &str = "/proc/self/oom_score_adj";

    let _ = rustix::process::nice(NICENESS);

    let score = std::fs::read_to_string(OOM_SCORE)
        .ok()
        .and_then(|score| score.trim().parse::<i32>().ok())
        .unwrap_or(0);
    let _ = std::fs::write(OOM_SCORE, (score.max(0) + 900).min(1000).to_string());
}

/// Returns the user whose permissions this process has. `None` where users have no numbers.
pub fn user_id() -> Option<u32> {
    Some(rustix::process::geteuid().as_raw())
}

/// Returns the user who started this process. `None` where users have no numbers.
pub fn real_user_id() -> Option<u32> {
    Some(rustix::process::getuid().as_raw())
}

/// Returns the machine's own name, such as `kafka1`.
pub fn host_name() -> String {
    let machine = rustix::system::uname();
    machine.nodename().to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shell_nohup_ignores_sighup_and_forwards_arguments() {
        let script = r#"kill -HUP $$; printf '<%s>' "$@""#;
        let output = emulated_nohup()
            .args(["sh", "-c", script, "sh", "a b", "$c"])
            .output()
            .unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), "<a b><$c>");
    }

    #[test]
    fn a_number_that_means_a_group_of_processes_is_rejected() {
        for id in [0, u32::MAX] {
            let error = send_signal(id, libc::SIGCONT).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidInput);
        }
    }
}
