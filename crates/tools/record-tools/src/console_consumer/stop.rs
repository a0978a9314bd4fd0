//! Detects when reading must stop: on a signal, or when standard output is closed.

use std::time::Duration;

use anyhow::Context;
use ottla_cli::signals;
use tokio::sync::watch;
use tokio::time::Instant;

/// A second signal within this time counts as part of the first, because `timeout` signals first
/// its child and then the whole process group.
const SIGNAL_DEBOUNCE: Duration = Duration::from_millis(500);

/// Whether reading must stop, and why.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum StopReason {
    #[default]
    No,
    /// Standard output was closed by its reader.
    HangUp,
    /// A signal was received. Carries the exit code that Kafka's tool would use.
    Signal(u8),
    /// A second signal arrived, so the tool must exit without cleaning up.
    SecondSignal,
}

#[derive(Clone, Debug)]
pub(crate) struct StopSignal {
    reason: watch::Receiver<StopReason>,
}

impl StopSignal {
    /// Starts listening for stop conditions. Must be called inside a tokio runtime.
    pub(crate) fn listen() -> anyhow::Result<StopSignal> {
        let (sender, reason) = watch::channel(StopReason::No);
        listen_for_signals(sender.clone())?;
        watch_output(sender);
        Ok(StopSignal { reason })
    }

    pub(crate) fn now(&self) -> StopReason {
        *self.reason.borrow()
    }

    /// Waits until reading must stop, and returns the reason.
    pub(crate) async fn wait(&self) -> StopReason {
        self.until(|reason| *reason != StopReason::No).await
    }

    pub(crate) async fn wait_for_second_signal(&self) {
        self.until(|reason| *reason == StopReason::SecondSignal)
            .await;
    }

    async fn until(&self, reached: impl FnMut(&StopReason) -> bool) -> StopReason {
        let mut receiver = self.reason.clone();
        let changed = receiver.wait_for(reached).await.map(|reason| *reason);
        match changed {
            Ok(reason) => reason,
            // All senders were dropped, so wait forever.
            Err(_) => std::future::pending().await,
        }
    }
}

/// Turns signals into values of [`StopReason`].
struct Signals {
    sender: watch::Sender<StopReason>,
    /// When the first signal arrived.
    first: Option<Instant>,
}

impl Signals {
    fn new(sender: watch::Sender<StopReason>) -> Signals {
        Signals {
            sender,
            first: None,
        }
    }

    fn on_signal(&mut self, exit: u8) {
        match self.first {
            None => {
                self.first = Some(Instant::now());
                self.sender.send_replace(StopReason::Signal(exit));
            }
            // SIGHUP never forces an exit, because both the terminal and its shell send it.
            Some(first) if first.elapsed() < SIGNAL_DEBOUNCE || exit == signals::EXIT_SIGHUP.0 => {}
            Some(_) => drop(self.sender.send_replace(StopReason::SecondSignal)),
        }
    }
}

fn listen_for_signals(sender: watch::Sender<StopReason>) -> anyhow::Result<()> {
    let mut arriving = signals::Signals::listen().context("cannot listen for signals")?;
    let mut signals = Signals::new(sender);

    tokio::spawn(async move {
        loop {
            signals.on_signal(arriving.next().await.0);
        }
    });
    Ok(())
}

/// Starts a detached thread that waits until the reader closes standard output.
fn watch_output(sender: watch::Sender<StopReason>) {
    std::thread::spawn(move || {
        if !ottla_sys::streams::wait_until_stdout_closes() {
            return;
        }

        // An earlier signal remains the reason to stop.
        sender.send_if_modified(|reason| {
            let is_first = *reason == StopReason::No;
            if is_first {
                *reason = StopReason::HangUp;
            }
            is_first
        });
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_in_quick_succession_count_as_one() {
        let (sender, ending) = watch::channel(StopReason::No);
        let mut signals = Signals::new(sender);
        signals.on_signal(143);
        signals.on_signal(143);
        assert_eq!(*ending.borrow(), StopReason::Signal(143));
        signals.first = signals
            .first
            .and_then(|first| first.checked_sub(SIGNAL_DEBOUNCE));
        signals.on_signal(143);
        assert_eq!(*ending.borrow(), StopReason::SecondSignal);
    }
}
