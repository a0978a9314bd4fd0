//! How long a sink may work without returning to its worker.
//!
//! A task cannot take part in a rebalance during a `put`, and its group waits for it no longer than
//! `max.poll.interval.ms`. After that it cannot commit, and its records are written again.

use std::time::Duration;

use ottla_connect_api::Config;

const DEFAULT_POLL_INTERVAL_MS: u64 = 300_000;

/// Returns half of `max.poll.interval.ms`, after which a `put` must start no new request. A
/// worker-level setting reaches the task under the same key.
pub fn max_put_duration(config: &Config) -> Duration {
    let own = config.originals().get("consumer.override.max.poll.interval.ms").and_then(|ms| ms.trim().parse().ok());
    Duration::from_millis(own.unwrap_or(DEFAULT_POLL_INTERVAL_MS) / 2)
}
