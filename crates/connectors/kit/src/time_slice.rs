//! How long a sink may work without returning to its worker.
//!
//! A task cannot take part in a rebalance during a `put`, and its group waits for it no longer than
//! `max.poll.interval.ms`. After that it cannot commit, and its records are written again.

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
