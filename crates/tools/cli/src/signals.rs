//! Shutdown signal handling for long-running tools.
//!
//! Invariant: a signal interrupts idle waiting, but not work in progress. Tools select on
//! [`Signals::next`] while waiting, and run work with [`Signals::run_deferring_signal`].

use std::io::{self, Write};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Context;
use ottla_sys::signals::{Listener, Stop};
use tokio::runtime::Runtime;

use super::exit::Exit;

/// The exit code after SIGHUP, which a tool gets when its terminal is closed.
pub const EXIT_SIGHUP: Exit = Exit(129);

/// How long a tool may run without yielding after a signal before it counts as stuck.
const GRACE_PERIOD: Duration = Duration::from_secs(5);
/// The number of watchdog checks in the grace period. Time spent suspended counts as one check.
const STUCK_CHECKS: u32 = 50;

/// Handles Ctrl-C and other shutdown signals. Until it is created, default handling applies.
pub struct Signals {
    requests: Listener,
    /// A signal that came during [`Signals::run_deferring_signal`].
    deferred: Option<Exit>,
}

impl Signals {
    pub fn listen() -> io::Result<Signals> {
        Ok(Signals {
            requests: Listener::new(Stop::ALL)?,
            deferred: None,
        })
    }

    /// Waits for the next signal. Returns its exit code, which is 128 plus the signal's number.
    pub async fn next(&mut self) -> Exit {
        if let Some(exit) = self.deferred.take() {
            return exit;
        }
        Exit(self.requests.recv().await as u8)
    }

    /// Runs `work` to completion, deferring a signal to [`Signals::next`]. Fails with the exit code
    /// on a second signal, or when the timeout after the first expires.
    pub async fn run_deferring_signal<T>(
        &mut self,
        max_wait: Duration,
        work: impl Future<Output = T>,
    ) -> Result<T, Exit> {
        let mut work = pin!(work);
        let exit = tokio::select! {
            biased;
            done = &mut work => return Ok(done),
            exit = self.next() => exit,
        };
        let done = tokio::select! {
            biased;
            done = tokio::time::timeout(max_wait, work) => done.map_err(|_| exit)?,
            _ = self.next() => return Err(exit),
        };
        self.deferred = Some(exit);
        Ok(done)
    }
}

/// Runs `work` under a watchdog that exits the process if `work` does not yield for `GRACE_PERIOD`
/// after a signal, for example while decoding a record. A clean shutdown that waits for brokers
/// does yield, so it may take longer.
///
/// The watchdog runs on `runtime`, which needs a worker thread. `work` must register its signal
/// handlers immediately.
pub async fn exit_if_stuck<T>(
    runtime: &Runtime,
    program: String,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let turns = Arc::new(PollCounter::default());
    let watching = async {
        let signals = Signals::listen().context("cannot listen for signals")?;
        runtime.spawn(watch(program, signals, Arc::clone(&turns)));
        std::future::pending().await
    };
    // Poll the work first to register its handlers, or a signal could reach only the watchdog.
    tokio::select! {
        biased;
        result = turns.count(work) => result,
        failure = watching => failure,
    }
}

async fn watch(program: String, mut signals: Signals, turns: Arc<PollCounter>) {
    let exit = signals.next().await;
    turns.wait_until_stuck(GRACE_PERIOD / STUCK_CHECKS).await;
    let notice = format!(
        "{program}: still busy {} s after the signal; exiting without committing or flushing",
        GRACE_PERIOD.as_secs()
    );
    // Print from another thread, because stderr itself may be blocked.
    let printing = tokio::task::spawn_blocking(move || writeln!(io::stderr(), "{notice}"));
    let _ = tokio::time::timeout(Duration::from_secs(1), printing).await;
    std::process::exit(exit.0.into());
}

/// Counts the starts and ends of a future's polls. The count is odd during a poll.
#[derive(Default)]
struct PollCounter(AtomicUsize);

impl PollCounter {
    async fn count<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        std::future::poll_fn(|context| {
            self.0.fetch_add(1, Ordering::Relaxed);
            let progress = work.as_mut().poll(context);
            self.0.fetch_add(1, Ordering::Relaxed);
            progress
        })
        .await
    }

    /// Waits until a single poll has lasted through all [`STUCK_CHECKS`].
    async fn wait_until_stuck(&self, interval: Duration) {
        let mut turn = 0;
        let mut looks = 0;
        while looks < STUCK_CHECKS {
            tokio::time::sleep(interval).await;
            let now = self.0.load(Ordering::Relaxed);
            looks = if now == turn && now % 2 == 1 {
                looks + 1
            } else {
                0
            };
            turn = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_millis(1);

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn future_that_never_yields_is_stuck() {
        let turns = Arc::new(PollCounter::default());
        let watched = Arc::clone(&turns);
        let (sender, stuck) = std::sync::mpsc::channel();
        tokio::spawn(async move {
            watched.wait_until_stuck(INTERVAL).await;
            sender.send(())
        });
        turns
            .count(async { stuck.recv_timeout(Duration::from_secs(600)) })
            .await
            .unwrap();
    }

    /// The watchdog and the future share a thread, so checks always fall between polls.
    #[tokio::test]
    async fn future_that_yields_is_not_stuck() {
        let turns = PollCounter::default();
        tokio::select! {
            biased;
            () = turns.wait_until_stuck(INTERVAL) => panic!("the work was only waiting"),
            () = turns.count(tokio::time::sleep(INTERVAL * STUCK_CHECKS * 10)) => {}
        }
    }
}
