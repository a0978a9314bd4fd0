//! How long a sink may work without returning to its worker.
//!
//! A consumer that does not poll within `max.poll.interval.ms` drops out of its group, and cannot
//! commit. A task whose every `put` took that long would write the same records without end.

use std::time::Duration;

use ottla_connect_api::Config;

const DEFAULT_POLL_INTERVAL_MS: u64 = 300_000;

/// Returns the time after which a `put` must begin no further request. The other half of the
/// interval is left for the request that is under way. A worker that has an interval of its own
/// passes it to its tasks under the same key.
pub fn of(config: &Config) -> Duration {
    let own = config.originals().get("consumer.override.max.poll.interval.ms").and_then(|ms| ms.trim().parse().ok());
    Duration::from_millis(own.unwrap_or(DEFAULT_POLL_INTERVAL_MS) / 2)
}
