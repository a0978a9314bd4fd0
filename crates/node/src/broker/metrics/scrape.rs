//! Answers one scrape: reads the counters and looks up everything else.

mod access;
mod authentication;
mod cluster;
mod ends;
mod groups;
mod node;
mod partitions;
mod requests;

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use ottla_service::exposition::{Exposition, Format};

use super::recent::Readings;
use crate::broker::context::Broker;

/// Returns the text of all metrics with their current values.
pub(super) async fn scrape(broker: &Arc<Broker>, format: Format) -> String {
    let mut out = Exposition::new(format);
    let image = broker.image();
    let quorum = broker.controller.describe_quorum().await;
    let now = Arc::new(Readings {
        at_ms: broker.clock.monotonic_ms(),
        requests: broker.metrics.requests.read(),
        flushes: broker.replicas.log_dirs().flushes(),
        busy: busy(),
        metadata_end_offset: quorum.as_ref().map_or(0, |quorum| quorum.log_end_offset),
        metadata_commits: quorum.as_ref().map(|quorum| quorum.commit_times.clone()).unwrap_or_default(),
    });
    let earlier = broker.metrics.recent.lock().unwrap_or_else(PoisonError::into_inner).compare(&now);
    // The first scrape covers the whole time since the start, when every value except the
    // metadata's offset was 0.
    let earlier = earlier.unwrap_or_else(|| Arc::new(Readings { metadata_end_offset: now.metadata_end_offset, ..Readings::default() }));
    requests::requests(&mut out, broker, &now, &earlier);
    requests::topics(&mut out, broker, &image);
    partitions::partitions(&mut out, broker, &image);
    partitions::directories(&mut out, broker, &now, &earlier);
    partitions::cleaner(&mut out, broker);
    cluster::cluster(&mut out, broker, &image);
    if let Some(quorum) = &quorum {
        cluster::quorum(&mut out, broker, &image, quorum, &now, &earlier);
    }
    cluster::other_nodes(&mut out);
    access::authorizer(&mut out, broker, &image);
    groups::groups(&mut out, broker).await;
    groups::share_coordinator(&mut out, broker);
    node::telemetry(&mut out, broker);
    node::connections(&mut out, broker);
    authentication::logins(&mut out, broker);
    authentication::certificates(&mut out, broker);
    node::idleness(&mut out, &now, &earlier);
    node::process(&mut out);
    out.into_text()
}

/// Returns the metrics of a node on which no broker serves.
pub(super) fn of_process(format: Format) -> String {
    let mut out = Exposition::new(format);
    node::process(&mut out);
    out.into_text()
}

/// Returns how long the runtime's threads, which serve all requests, have worked so far.
fn busy() -> Duration {
    let runtime = tokio::runtime::Handle::current().metrics();
    (0..runtime.num_workers()).map(|worker| runtime.worker_total_busy_duration(worker)).sum()
}

/// Returns the value of a gauge that means yes or no.
fn flag(is: bool) -> f64 {
    f64::from(u8::from(is))
}
