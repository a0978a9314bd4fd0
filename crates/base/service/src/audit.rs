//! A service's audit log of changes and denied requests.
//!
//! Invariant: every change is logged. Denials are rate-limited, because anyone can cause them, and
//! the next line reports how many were suppressed.

use std::fmt::Display;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::{info, warn};

const DENIAL_BURST: u32 = 1000;
const DENIAL_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of client-supplied characters in a log line.
const MAX_QUOTED_CHARS: usize = 300;

/// The denial rate limiter: its virtual clock, and the number of suppressed lines.
static DENIAL_LIMITER: Mutex<(Option<Instant>, u64)> = Mutex::new((None, 0));

pub(crate) fn truncated(text: &str) -> String {
    text.char_indices().nth(MAX_QUOTED_CHARS).map_or_else(
        || text.to_owned(),
        |(end, _)| format!("{}...", &text[..end]),
    )
}

pub(crate) fn log_change(service: &str, who: &dyn Display, what: &str) {
    info!("{service}: {who}: {}", truncated(what));
}

/// Logs a denied request, unless the rate limit is exceeded. The next line counts those left out.
pub(crate) fn log_denial(service: &str, who: &dyn Display, what: &str, why: &str) {
    let left_out = {
        let ((paid_at, left_out), now) = (&mut *DENIAL_LIMITER.lock(), Instant::now());
        // Each logged denial moves this time one interval ahead, up to a burst beyond now.
        let paid = paid_at.map_or(now, |at| at.max(now));
        if paid > now + DENIAL_INTERVAL * DENIAL_BURST {
            *left_out += 1;
            return;
        }
        *paid_at = Some(paid + DENIAL_INTERVAL);
        std::mem::take(left_out)
    };

    let more = if left_out > 0 {
        format!(" ({left_out} earlier denials were not logged)")
    } else {
        String::new()
    };
    warn!(
        "{service}: refused {who}: {}: {}{more}",
        truncated(what),
        truncated(why)
    );
}
