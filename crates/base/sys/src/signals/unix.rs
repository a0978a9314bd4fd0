//! The signals that ask a process to stop.

use std::io;

use tokio::signal::unix::{SignalKind, signal};

use super::{Source, Stop};

pub(super) fn listen(stop: Stop) -> io::Result<Vec<Source>> {
    let mut signal = signal(match stop {
        Stop::Interrupt => SignalKind::interrupt(),
        Stop::Terminate => SignalKind::terminate(),
        // A handler would undo what `nohup` has done.
        Stop::HangUp if ignores_hang_up() => return Ok(Vec::new()),
        Stop::HangUp => SignalKind::hangup(),
    })?;
    Ok(vec![Box::new(move |context| signal.poll_recv(context))])
}

fn ignores_hang_up() -> bool {
    // SAFETY: zeros are a valid `sigaction`, and without a new action the call only fills it in.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut action);
        action.sa_sigaction == libc::SIG_IGN
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    const IN_CHILD: &str = "OTTLA_TEST_IGNORES_HANG_UP";

    #[test]
    fn an_ignored_hang_up_gets_no_handler() {
        if std::env::var_os(IN_CHILD).is_some() {
            return assert!(listen(Stop::HangUp).unwrap().is_empty());
        }

        let mut shell = Command::new("/bin/sh");
        shell
            .args(["-c", r#"trap '' HUP; exec "$0" --exact "$1""#])
            .arg(std::env::current_exe().unwrap())
            .arg(std::thread::current().name().unwrap());
        let printed = String::from_utf8(shell.env(IN_CHILD, "1").output().unwrap().stdout).unwrap();
        assert!(printed.contains(" 1 passed"), "{printed}");
    }
}
