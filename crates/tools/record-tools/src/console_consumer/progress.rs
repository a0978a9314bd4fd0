//! A progress line on stderr, shown when redirecting, searching or importing records.
//!
//! Invariant: if the records go to the terminal too, the line is removed before they are written,
//! and is drawn only while the cursor is at the start of a line.

use std::time::Duration;

use indicatif::{HumanBytes, HumanCount, ProgressBar, ProgressDrawTarget, ProgressStyle};
use ottla_cli::session::Session;
use ottla_cli::terminal;
use ottla_wire::common::errors::pluralize_with_commas;
use tokio::time::Instant;

use super::mode::Mode;

const REDRAW_INTERVAL: Duration = Duration::from_millis(100);
/// The delay before showing progress, so early output from a piped program does not garble it.
const DISPLAY_DELAY: Duration = Duration::from_millis(1500);
/// The minimum input size for showing progress. Smaller input may be typed interactively.
const LARGE_INPUT_BYTES: u64 = 64 << 10;

/// Returns "1 record" or "1,200 records".
pub(crate) fn record_count(count: u64) -> String {
    pluralize_with_commas(count, "record")
}

pub(crate) struct Progress {
    is_visible: bool,
    is_search: bool,
    /// Whether the producer reads its input without sending it.
    is_validating: bool,
    shares_terminal: bool,
    /// Whether the last record printed to the terminal did not end with a newline.
    is_within_line: bool,
    /// The progress bar, or `None` while hidden.
    bar: Option<ProgressBar>,
    started: Instant,
    drawn_at: Instant,
    /// The number of offsets or input bytes to read, or 0 if it is not known.
    expected: u64,
    scanned: u64,
    records: u64,
    bytes: u64,
}

impl Progress {
    /// Visible only if stderr is a terminal, and either stdout is redirected or this is a search.
    pub(crate) fn new(session: &Session, is_search: bool) -> Progress {
        let is_visible = session.terminals.stderr
            && (is_search || !session.terminals.stdout)
            && !session.quiet()
            && Mode::of(session).prints_hints;

        Progress {
            is_search,
            shares_terminal: is_visible && session.terminals.stdout,
            ..Progress::from_input_size(is_visible, 0)
        }
    }

    /// Creates the producer's progress line. `expected` is the size of its input, or 0 for a pipe.
    pub(crate) fn from_input_size(is_visible: bool, expected: u64) -> Progress {
        let now = Instant::now();
        Progress {
            is_visible,
            is_search: false,
            is_validating: false,
            shares_terminal: false,
            is_within_line: false,
            bar: None,
            started: now,
            drawn_at: now,
            expected,
            scanned: 0,
            records: 0,
            bytes: 0,
        }
    }

    /// Starts a pass over the producer's input.
    pub(crate) fn restart(&mut self, is_validating: bool) {
        self.hide();
        *self = Progress::from_input_size(self.is_visible, self.expected);
        self.is_validating = is_validating;
    }

    pub(crate) fn is_visible(&self) -> bool {
        self.is_visible
    }

    pub(crate) fn add_to_total(&mut self, offsets: u64) {
        self.expected += offsets;
    }

    /// Counts a record that was read, whether it is printed or not.
    pub(crate) fn scan(&mut self) {
        self.scanned += 1;
    }

    /// Updates the progress line with the amount of input that the producer has read.
    pub(crate) fn set_input(&mut self, records: u64, bytes: u64) {
        if bytes >= LARGE_INPUT_BYTES {
            self.scanned = bytes;
            self.add(records - self.records, bytes - self.bytes);
        }
    }

    /// Adds the number of records and bytes that were printed, and updates the line.
    pub(crate) fn add(&mut self, records: u64, bytes: u64) {
        if !self.is_visible {
            return;
        }

        self.records += records;
        self.bytes += bytes;

        if self.drawn_at.elapsed() < REDRAW_INTERVAL
            || self.started.elapsed() < DISPLAY_DELAY
            || self.is_within_line
        {
            return;
        }
        self.drawn_at = Instant::now();

        let per_second = |count: u64| (count as f64 / self.started.elapsed().as_secs_f64()) as u64;
        let message = if self.is_search {
            format!(
                "{} searched, {} found, {}/s",
                HumanCount(self.scanned),
                HumanCount(self.records),
                HumanCount(per_second(self.scanned))
            )
        } else if self.is_validating {
            format!("{} validated", HumanBytes(self.bytes))
        } else {
            format!(
                "{} records, {}, {}/s",
                HumanCount(self.records),
                HumanBytes(self.bytes),
                HumanBytes(per_second(self.bytes))
            )
        };

        let template = if self.scanned < self.expected {
            "{spinner} {wide_bar} {percent}% {msg}"
        } else {
            "{spinner} {wide_msg}"
        };
        let Ok(style) = ProgressStyle::with_template(template) else {
            return;
        };

        let bar = self.bar.get_or_insert_with(|| {
            ProgressBar::with_draw_target(Some(self.expected), ProgressDrawTarget::stderr())
        });
        // The clone shares the bar's state. Unlike the setters, `with_*` draws no partial update.
        bar.clone()
            .with_style(style)
            .with_position(self.scanned)
            .with_message(message)
            .set_length(self.expected);
        bar.tick();
    }

    /// Clears the progress line if `records` go to the same terminal. If this returns true, the
    /// caller must wait until they are written.
    pub(crate) fn clear_for_output(&mut self, records: &[u8]) -> bool {
        let is_needed = self.shares_terminal && !records.is_empty();
        if is_needed {
            self.hide();
            self.is_within_line = !terminal::ends_line(records);
        }
        is_needed
    }

    /// Hides the progress line until the next update.
    pub(crate) fn hide(&mut self) {
        if let Some(bar) = self.bar.take() {
            bar.finish_and_clear();
        }
    }
}
