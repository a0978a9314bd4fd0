//! Copies the planned records, with a progress bar and Ctrl-C handling.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use indicatif::{HumanBytes, HumanCount, ProgressBar, ProgressStyle};
use ottla_cli::exit::Exit;
use ottla_cli::session::Session;
use ottla_cli::signals::Signals;
use ottla_record_tools::relay::{CopyProgress, RetryBackoff, Sink, Source, run_copy};

use super::plan::Plan;

/// How long to wait after a signal for in-flight writes to be acknowledged.
pub(super) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) enum Outcome {
    /// The records are copied. The exit code shows whether the group offsets were copied too.
    Copied(CopyProgress, Exit),
    Interrupted(Exit),
}

/// A signal listener, started on first use and shared by all topics so that no signal is lost.
#[derive(Default)]
pub(super) struct LazySignals(Option<Signals>);

impl LazySignals {
    pub(super) fn listen(&mut self) -> std::io::Result<&mut Signals> {
        let signals = match self.0.take() {
            Some(signals) => signals,
            None => Signals::listen()?,
        };
        Ok(self.0.insert(signals))
    }
}

/// Runs the copy. Returns its totals, or the signal's exit code if interrupted.
pub(super) async fn run(
    session: &mut Session,
    plan: &mut Plan,
    source: &mut Source,
    sink: Sink<'_>,
    backoff: RetryBackoff,
    signals: &mut Signals,
) -> anyhow::Result<Result<CopyProgress, Exit>> {
    let total = plan.offsets;
    let bar = if session.terminals.stderr && !session.quiet() {
        ProgressBar::new(total)
    } else {
        ProgressBar::hidden()
    };
    bar.set_style(ProgressStyle::with_template(
        "{wide_bar} {percent:>3}% {msg}, {eta} left",
    )?);

    let tally = Cell::new(CopyProgress::default());
    let should_stop = Cell::new(false);
    let show = |now: CopyProgress| {
        tally.set(now);
        let rate = HumanBytes((now.bytes as f64 / bar.elapsed().as_secs_f64().max(0.001)) as u64);
        bar.set_message(format!("{} records, {rate}/s", HumanCount(now.records)));
        bar.set_position(total.saturating_sub(now.left));
    };

    let outcome = {
        let mut pumping = pin!(run_copy(source, sink, backoff, &should_stop, &show));
        tokio::select! {
            biased;
            exit = signals.next() => {
                should_stop.set(true);
                // A timeout is safe to ignore: the next run detects which records were written.
                let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, pumping).await;
                Ok(Err(exit))
            }
            pumped = &mut pumping => pumped.map(|()| Ok(tally.get())),
        }
    };

    bar.finish_and_clear();
    // Report the gaps that the plan did not predict.
    for (partition, lost) in std::mem::take(&mut source.gaps) {
        if !plan.gaps.contains(&(partition, lost.clone())) {
            plan.gaps.retain(|(other, _)| *other != partition);
            plan.gaps.push((partition, lost.clone()));
            session.warn(format_args!(
                "the source has deleted offsets {} to {} of partition {partition}",
                lost.start,
                lost.end - 1
            ));
        }
    }

    if let Ok(Err(_)) = outcome {
        session.warn(format_args!(
            "stopped after {} records; run the same command to resume",
            HumanCount(tally.get().records)
        ));
    }

    outcome
}
