//! Information about the current process, on both Linux and macOS.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::LazyLock;

const SIGHUP: i32 = 1;

/// Returns this executable's real path. macOS may report a symlink such as `kafka-server-start`,
/// which would select that tool if executed.
pub fn executable_path() -> io::Result<PathBuf> {
    let path = std::env::current_exe()?;
    if cfg!(target_os = "linux") {
        Ok(path)
    } else {
        path.canonicalize()
    }
}

/// Returns whether a SIGHUP handler may be installed. False if the signal is or may be ignored
/// (`nohup`), because a handler would override that.
pub fn may_handle_sighup() -> bool {
    static IS_IGNORED: LazyLock<Option<bool>> =
        LazyLock::new(|| is_ignored_by_status().or_else(is_ignored_by_child));
    *IS_IGNORED == Some(false)
}

fn is_ignored_by_status() -> Option<bool> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let ignored = status
        .lines()
        .find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok())?;
    Some(ignored & (1 << (SIGHUP - 1)) != 0)
}

/// Detects an ignored SIGHUP by testing whether a child process survives it. Querying the kernel
/// would need unsafe code, and macOS `ps` does not report it.
fn is_ignored_by_child() -> Option<bool> {
    let mut shell = Command::new("/bin/sh");
    shell
        .args(["-c", "kill -HUP $$"])
        .env_clear()
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    let status = shell.status().ok()?;
    if status.signal() == Some(SIGHUP) {
        Some(false)
    } else {
        status.success().then_some(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IN_CHILD: &str = "OTTLA_TEST_IGNORES_HANG_UP";

    #[test]
    fn child_process_detects_ignored_sighup() {
        if std::env::var_os(IN_CHILD).is_some() {
            return assert_eq!(
                (is_ignored_by_child(), may_handle_sighup()),
                (Some(true), false)
            );
        }
        // The tests themselves may run under `nohup`.
        #[cfg(target_os = "linux")]
        assert_eq!(is_ignored_by_child(), Some(is_ignored_by_status().unwrap()));
        let mut shell = Command::new("/bin/sh");
        shell
            .args(["-c", r#"trap '' HUP; exec "$0" --exact "$1""#])
            .arg(executable_path().unwrap())
            .arg(std::thread::current().name().unwrap());
        let printed = String::from_utf8(shell.env(IN_CHILD, "1").output().unwrap().stdout).unwrap();
        assert!(printed.contains(" 1 passed"), "{printed}");
    }
}
