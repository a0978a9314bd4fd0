//! Shows on standard error how much was read, for users who redirect the records and wait.

use std::time::Duration;

use indicatif::{HumanBytes, HumanCount, ProgressBar, ProgressDrawTarget, ProgressStyle};
use tokio::time::Instant;

use crate::session::Session;

/// The shortest time between two updates, because more frequent ones only cost time.
const EVERY: Duration = Duration::from_millis(100);
/// The progress line appears only after this time. Before that, the program that reads the records
/// may print something, which would scroll an old copy of the line up.
const SHOWN_AFTER: Duration = Duration::from_millis(1500);

pub(crate) struct Progress {
    bar: Option<ProgressBar>,
    is_visible: bool,
    started: Instant,
    shown: Instant,
    records: u64,
    bytes: u64,
}

impl Progress {
    /// Creates a progress line, which is shown only if standard error is a terminal and standard
    /// output is not.
    pub(crate) fn new(session: &Session) -> Progress {
        let wanted = session.terminals.stderr && !session.terminals.stdout && !session.quiet() && !session.compat();
        let now = Instant::now();
        let hidden = || ProgressBar::with_draw_target(None, ProgressDrawTarget::hidden());
        Progress { bar: wanted.then(hidden), is_visible: false, started: now, shown: now, records: 0, bytes: 0 }
    }

    /// Returns whether a user can see the progress.
    pub(crate) fn is_wanted(&self) -> bool {
        self.bar.is_some()
    }

    /// Increases the number of offsets to read.
    pub(crate) fn expect_more(&self, offsets: u64) {
        if let Some(bar) = self.bar.as_ref().filter(|_| offsets > 0)
            && let Ok(style) = ProgressStyle::with_template("{spinner} {wide_bar} {percent}% {msg}")
        {
            bar.set_length(bar.length().unwrap_or_default() + offsets);
            bar.set_style(style);
        }
    }

    /// Adds the number of records and bytes that were read.
    pub(crate) fn add(&mut self, records: u64, bytes: u64) {
        let Some(bar) = &self.bar else { return };
        self.records += records;
        self.bytes += bytes;
        if self.shown.elapsed() >= EVERY {
            self.shown = Instant::now();
            if !self.is_visible {
                if self.started.elapsed() < SHOWN_AFTER {
                    return;
                }
                self.is_visible = true;
                bar.set_draw_target(ProgressDrawTarget::stderr());
            }
            let per_second = self.bytes as f64 / self.started.elapsed().as_secs_f64().max(0.001);
            bar.set_position(self.records);
            bar.set_message(format!(
                "{} records, {}, {}/s",
                HumanCount(self.records),
                HumanBytes(self.bytes),
                HumanBytes(per_second as u64)
            ));
            bar.tick();
        }
    }

    /// Removes the line.
    pub(crate) fn finish(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}
