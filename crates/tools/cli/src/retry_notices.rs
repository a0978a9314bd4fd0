//! Prints the cause of an error that a tool's clients keep retrying, once per cause.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{self, Write};
use std::time::{Duration, Instant};

pub use ottla_wire::internal::retries::RetryKind;
use ottla_wire::internal::retries::observe_retries;
use ottla_wire::internal::sync::Mutex;

use crate::terminal::printable;

/// How long to wait before notifying the user of a retried error or a missing topic.
pub const NOTICE_DELAY: Duration = Duration::from_secs(4);
/// A cause is printed again if it returns after this long.
const FORGET_AFTER: Duration = Duration::from_secs(60);
/// Limits the notices, because a broker's message may differ at each attempt.
const MAX_CAUSES: usize = 5;
/// An interrupted tool names an error that had lasted this long, and was last seen this recently.
const MIN_INTERRUPTED_RETRY: Duration = Duration::from_millis(500);
const MAX_INTERRUPTED_AGE: Duration = Duration::from_secs(3);

#[derive(Default)]
struct Notices {
    prefix: String,
    ignored: Vec<RetryKind>,
    /// When each printed cause last occurred.
    printed: BTreeMap<String, Instant>,
    last: Option<(String, Instant)>,
}

static NOTICES: Mutex<Option<Notices>> = Mutex::new(None);

impl Notices {
    /// Records a retry, and returns the line to print, if any.
    fn record(
        &mut self,
        kind: RetryKind,
        cause: &dyn Display,
        failing_for: Duration,
        now: Instant,
    ) -> Option<String> {
        if failing_for < MIN_INTERRUPTED_RETRY {
            return None;
        }
        let cause = printable(cause.to_string().trim_end_matches('.'));
        self.last = Some((cause.clone(), now));
        self.printed
            .retain(|_, seen| now.duration_since(*seen) < FORGET_AFTER);
        let has_room = self.printed.len() < MAX_CAUSES || self.printed.contains_key(&cause);
        let is_due = failing_for >= NOTICE_DELAY && has_room && !self.ignored.contains(&kind);
        (is_due && self.printed.insert(cause.clone(), now).is_none())
            .then(|| format!("{}{cause}; trying again\n", self.prefix))
    }
}

pub(crate) fn start(prefix: String) {
    *NOTICES.lock() = Some(Notices {
        prefix,
        ..Notices::default()
    });
    observe_retries(|kind, cause, failing_for| {
        let line = NOTICES
            .lock()
            .as_mut()
            .and_then(|notices| notices.record(kind, cause, failing_for, Instant::now()));
        if let Some(line) = line {
            // Ignore write errors: stderr may be closed.
            let _ = io::stderr().write_all(line.as_bytes());
        }
    });
}

/// Stops the notices, which would corrupt a full-screen display.
pub fn stop() {
    *NOTICES.lock() = None;
}

/// Stops the notices for a kind of error that the tool reports itself.
pub fn ignore(kind: RetryKind) {
    if let Some(notices) = NOTICES
        .lock()
        .as_mut()
        .filter(|notices| !notices.ignored.contains(&kind))
    {
        notices.ignored.push(kind);
    }
}

/// Returns the error that is being retried, if any.
pub(crate) fn current_cause() -> Option<String> {
    let (cause, seen) = NOTICES.lock().as_mut()?.last.take()?;
    (seen.elapsed() < MAX_INTERRUPTED_AGE).then_some(cause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_error_is_printed_and_only_once() {
        let (mut notices, start) = (Notices::default(), Instant::now());
        let mut is_printed = |(second, failing_for)| {
            notices
                .record(
                    RetryKind::Other,
                    &"No.",
                    Duration::from_secs(failing_for),
                    start + Duration::from_secs(second),
                )
                .is_some()
        };
        assert!(!(0..100).any(|second| is_printed((second, 1))));
        assert_eq!(
            [(104, 4), (150, 50), (200, 100), (300, 4)].map(is_printed),
            [true, false, false, true]
        );
    }
}
