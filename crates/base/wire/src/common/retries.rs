//! Logs the errors that a process's clients keep retrying, once per cause.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The `tracing` target of the events that a tool shows to its user.
pub const NOTICES: &str = "ottla_client_core::notices";

/// How long to wait before notifying the user of a retried error or a missing topic.
pub const NOTICE_DELAY: Duration = Duration::from_secs(4);
/// A cause is logged again if it returns after this long.
const FORGET_AFTER: Duration = Duration::from_secs(60);
/// Limits the notices of each kind, because a broker's message may differ at each attempt.
const MAX_CAUSES: usize = 5;
/// An error counts as current if it has lasted this long, and was last seen this recently.
const MIN_CURRENT_RETRY: Duration = Duration::from_millis(500);
const MAX_CURRENT_AGE: Duration = Duration::from_secs(3);

/// Classifies a retried error, because some tools have their own notice for a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RetryKind {
    UnreachableBroker,
    MissingTopic,
    Other,
}

struct Causes {
    /// When each logged cause last occurred.
    logged: BTreeMap<(RetryKind, String), Instant>,
    last: Option<(String, Instant)>,
}

static CAUSES: Mutex<Causes> = Mutex::new(Causes {
    logged: BTreeMap::new(),
    last: None,
});

impl Causes {
    /// Records a retry, and returns whether to log it.
    fn record(
        &mut self,
        kind: RetryKind,
        cause: &str,
        failing_for: Duration,
        now: Instant,
    ) -> bool {
        self.last = Some((cause.to_owned(), now));
        self.logged
            .retain(|_, seen| now.duration_since(*seen) < FORGET_AFTER);

        let key = (kind, cause.to_owned());
        let of_kind = self.logged.keys().filter(|(other, _)| *other == kind);
        let has_room = of_kind.count() < MAX_CAUSES || self.logged.contains_key(&key);
        failing_for >= NOTICE_DELAY && has_room && self.logged.insert(key, now).is_none()
    }
}

/// Reports that an operation, which has been failing for this long, is about to be retried.
pub fn report_retry(kind: RetryKind, cause: &dyn Display, failing_for: Duration) {
    if failing_for < MIN_CURRENT_RETRY {
        return;
    }

    let cause = cause.to_string();
    let cause = cause.trim_end_matches('.');
    if !CAUSES
        .lock()
        .record(kind, cause, failing_for, Instant::now())
    {
        return;
    }

    if kind == RetryKind::UnreachableBroker {
        // The client's outage log has already warned of each address.
        tracing::debug!(target: NOTICES, ?kind, "{cause}; trying again");
    } else {
        tracing::warn!(target: NOTICES, ?kind, "{cause}; trying again");
    }
}

/// Returns the error that is being retried, if any.
pub fn current_cause() -> Option<String> {
    let (cause, seen) = CAUSES.lock().last.take()?;
    (seen.elapsed() < MAX_CURRENT_AGE).then_some(cause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_error_is_logged_and_only_once() {
        let start = Instant::now();
        let mut causes = Causes {
            logged: BTreeMap::new(),
            last: None,
        };
        let mut is_logged = |(second, failing_for)| {
            causes.record(
                RetryKind::Other,
                "No",
                Duration::from_secs(failing_for),
                start + Duration::from_secs(second),
            )
        };

        assert!(!(0..100).any(|second| is_logged((second, 1))));
        assert_eq!(
            [(104, 4), (150, 50), (200, 100), (300, 4)].map(is_logged),
            [true, false, false, true]
        );
    }
}
