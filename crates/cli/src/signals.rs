//! The signals that end a tool which runs until it is stopped.

use std::io;
use std::sync::LazyLock;

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::exit::Exit;

/// The exit code after SIGHUP, which a tool gets when its terminal is closed.
pub const HUNG_UP: Exit = Exit(129);

/// Whether `nohup` started this process. It is read once, because a process that listens for a
/// signal no longer ignores it.
static IGNORES_HANGUP: LazyLock<bool> = LazyLock::new(|| {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    ignored.is_some_and(|mask| mask & 1 != 0)
});

/// Listens for Ctrl-C and similar signals. Before it is created, they end the process as usual.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
    /// `None` if the tool must continue after its terminal is closed.
    hangup: Option<Signal>,
}

impl Signals {
    pub fn listen() -> io::Result<Signals> {
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: if *IGNORES_HANGUP { None } else { Some(signal(SignalKind::hangup())?) },
        })
    }

    /// Waits for the next signal. Returns its exit code, which is 128 plus the signal's number.
    pub async fn next(&mut self) -> Exit {
        let hangup = async { self.hangup.as_mut()?.recv().await };
        tokio::select! {
            _ = self.interrupt.recv() => Exit::INTERRUPTED,
            _ = self.terminate.recv() => Exit(143),
            Some(()) = hangup => HUNG_UP,
        }
    }
}
