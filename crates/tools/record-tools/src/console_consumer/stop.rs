//! Detects when reading must stop: on a signal, or when standard output is closed.

use std::time::Duration;

use anyhow::Context;
use ottla_cli::signals;
use tokio::sync::watch;
use tokio::time::Instant;

/// A second signal within this time counts as part of the first, because `timeout` signals first
/// its child and then the whole process group.
const ONE_STOP: Duration = Duration::from_millis(500);

/// Whether reading must stop, and why.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Ending {
    #[default]
    No,
    /// The reader of standard output is gone.
    HangUp,
    /// A signal arrived. The number is the exit code that Kafka's tool has for it.
    Signal(u8),
    /// A second signal arrived, so the tool must exit without cleaning up.
    Again,
}

/// Tells the tool when it must stop.
#[derive(Clone, Debug)]
pub(crate) struct Stop {
    ending: watch::Receiver<Ending>,
}

impl Stop {
    /// Starts to listen. Callers must be within the runtime.
    pub(crate) fn listen() -> anyhow::Result<Stop> {
        let (sender, ending) = watch::channel(Ending::No);
        listen_for_signals(sender.clone())?;
        watch_output(sender);
        Ok(Stop { ending })
    }

    pub(crate) fn now(&self) -> Ending {
        *self.ending.borrow()
    }

    /// Waits until reading must stop, and returns the reason.
    pub(crate) async fn wait(&self) -> Ending {
        self.until(|ending| *ending != Ending::No).await
    }

    pub(crate) async fn wait_for_second_signal(&self) {
        self.until(|ending| *ending == Ending::Again).await;
    }

    async fn until(&self, reached: impl FnMut(&Ending) -> bool) -> Ending {
        let mut ending = self.ending.clone();
        let reason = ending.wait_for(reached).await.map(|ending| *ending);
        match reason {
            Ok(ending) => ending,
            // The senders are gone, so there will never be a reason to stop.
            Err(_) => std::future::pending().await,
        }
    }
}

/// Turns signals into values of [`Ending`].
struct Signals {
    sender: watch::Sender<Ending>,
    first: Option<Instant>,
}

impl Signals {
    fn new(sender: watch::Sender<Ending>) -> Signals {
        Signals { sender, first: None }
    }

    fn heard(&mut self, exit: u8) {
        match self.first {
            None => {
                self.first = Some(Instant::now());
                self.sender.send_replace(Ending::Signal(exit));
            }
            // SIGHUP never forces an exit, because both the terminal and its shell send it.
            Some(first) if first.elapsed() < ONE_STOP || exit == signals::HUNG_UP.0 => {}
            Some(_) => drop(self.sender.send_replace(Ending::Again)),
        }
    }
}

fn listen_for_signals(sender: watch::Sender<Ending>) -> anyhow::Result<()> {
    let mut arriving = signals::Signals::listen().context("cannot listen for signals")?;
    let mut signals = Signals::new(sender);
    tokio::spawn(async move {
        loop {
            signals.heard(arriving.next().await.0);
        }
    });
    Ok(())
}

/// Starts a detached thread that waits until the reader closes standard output.
#[cfg(unix)]
fn watch_output(sender: watch::Sender<Ending>) {
    use rustix::event::{PollFd, PollFlags, poll};
    use rustix::fs::FileType;
    std::thread::spawn(move || {
        let output = std::io::stdout();
        // On macOS `poll` is unreliable for devices and sockets, so the next write detects a close.
        let is_pipe = || rustix::fs::fstat(&output).is_ok_and(|found| FileType::from_raw_mode(found.st_mode) == FileType::Fifo);
        let gone = match cfg!(target_os = "linux") {
            true => PollFlags::ERR | PollFlags::HUP | PollFlags::NVAL,
            false if is_pipe() => PollFlags::ERR | PollFlags::HUP,
            false => return,
        };
        loop {
            // Linux always reports errors and hang-ups, but macOS only on request.
            let mut watched = [PollFd::new(&output, PollFlags::HUP)];
            match poll(&mut watched, None) {
                Ok(_) if watched[0].revents().intersects(gone) => break,
                Err(rustix::io::Errno::INTR) => {}
                Ok(_) | Err(_) => return,
            }
        }
        sender.send_if_modified(|ending| {
            let first = *ending == Ending::No;
            if first {
                *ending = Ending::HangUp;
            }
            first
        });
    });
}

#[cfg(not(unix))]
fn watch_output(_sender: watch::Sender<Ending>) {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_signal_is_a_second_one() {
        let (sender, ending) = watch::channel(Ending::No);
        let mut signals = Signals::new(sender);
        signals.heard(143);
        signals.heard(143);
        assert_eq!(*ending.borrow(), Ending::Signal(143));
        signals.first = signals.first.and_then(|first| first.checked_sub(ONE_STOP));
        signals.heard(143);
        assert_eq!(*ending.borrow(), Ending::Again);
    }
}
