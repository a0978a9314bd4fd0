//! How long a sink may work without returning to its worker.
//!
//! A task cannot join a rebalance during `put`, and is evicted after `max.poll.interval.ms`. It
//! then cannot commit, so its records are written twice.

use std::time::Duration;

use ottla_connect_api::Config;

const DEFAULT_POLL_INTERVAL_MS: u64 = 300_000;

/// Returns half of `max.poll.interval.ms`, after which a `put` must start no new request. The rest
/// is for the request in flight. A worker-level setting reaches the task under the same key.
pub fn max_put_duration(config: &Config) -> Duration {
    let own = config
        .originals()
        .get("consumer.override.max.poll.interval.ms")
        .and_then(|ms| ms.trim().parse().ok());
    Duration::from_millis(own.unwrap_or(DEFAULT_POLL_INTERVAL_MS) / 2)
}
