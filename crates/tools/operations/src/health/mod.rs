//! Finds a cluster's problems and their fixes, or whether a node can be stopped. It uses only
//! Kafka's protocol, so it also works with Apache Kafka.
//!
//! `gather`, `hanging`, `incomplete` and `uploads` collect a snapshot ([`facts`]). [`checks`],
//! `bucket`, `balance`, [`redundancy`], `services` and [`can_stop`] turn it into a [`report`]
//! without any I/O. [`before_stop`] is the same check for a node's `/can-stop`.
//!
//! Invariant: anything the cluster does not report is shown as not checked, never as healthy.
//!
//! Invariant: advice has each command in single quotes, without placeholders.

mod balance;
pub mod before_stop;
mod bucket;
pub mod can_stop;
pub mod checks;
pub mod facts;
mod gather;
mod hanging;
mod incomplete;
pub mod redundancy;
pub mod report;
mod request;
mod services;
mod uploads;

use std::time::Duration;

use ottla_client_core::ClientConfig;
use serde_json::Value;
use tokio::time::Instant;

use self::checks::ExplainListeners;
pub use self::hanging::MIN_HANGING_AGE_MS;
use self::report::Report;

/// The default request timeout per node.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to wait before trusting that a node can stop, because a voter that has just stopped
/// still looks alive for `VOTER_TIMEOUT_MS`.
pub const VOTER_SETTLE_TIME: Duration = Duration::from_secs(3);

/// Returns the pause after a snapshot that began at `look`. A large cluster responds more slowly,
/// so it is polled less often.
pub fn poll_interval(look: Instant) -> Duration {
    look.elapsed()
        .clamp(Duration::from_millis(500), Duration::from_secs(5))
}

/// Checks the cluster once: all of it, or only whether the node `stopping` can be stopped. Each
/// node has `timeout` to answer.
pub async fn check(
    config: &ClientConfig,
    timeout: Duration,
    stopping: Option<i32>,
    explain: ExplainListeners,
) -> anyhow::Result<Report> {
    let config = config.clone().with_call_timeout(timeout);
    let snapshot = gather::collect_snapshot(&config, timeout, stopping.is_none()).await?;

    Ok(match (snapshot, stopping) {
        (Ok(facts), None) => checks::check_cluster(&facts),
        (Ok(facts), Some(node)) => can_stop::evaluate(&facts, node),
        (Err(unreachable), node) => checks::unreachable(&unreachable, node, explain),
    })
}

/// Returns whether the JSON of a report contains an authorization failure.
pub fn was_denied(report: &Value) -> bool {
    let mut checks = report["checks"].as_array().into_iter().flatten();
    checks.any(|check| {
        check["notChecked"]
            .to_string()
            .contains(request::DENIED_PREFIX)
    })
}
