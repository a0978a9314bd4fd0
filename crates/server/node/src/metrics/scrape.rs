//! Builds the response to a metrics scrape from the counters and the node's current state.

mod access;
mod authentication;
mod cluster;
mod group_detail;
mod groups;
mod log_offsets;
mod next_records;
mod node;
mod partitions;
mod replication;
mod requests;
mod tiering;

use std::sync::Arc;
use std::time::Duration;

use ottla_data_plane::context::{Broker, Node};
use ottla_data_plane::metrics::recent::CounterSnapshot;
use ottla_security::tls::ServerTls;
use ottla_service::exposition::{Exposition, Format};

/// How long a scrape waits for the Raft thread, whose disk may hang.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct ScrapeTarget {
    /// `None` while the logs are loading.
    pub(super) node: Option<Arc<Node>>,
    /// `None` until the broker has started, and on controller-only nodes.
    pub(super) broker: Option<Arc<Broker>>,
    pub(super) tls: Option<Arc<ServerTls>>,
    pub(super) per_partition: bool,
    pub(super) max_group_series: usize,
}

/// Renders all metrics in the given exposition format.
pub(super) async fn scrape(target: ScrapeTarget, format: Format) -> String {
    let mut out = Exposition::new(format);
    if let Some(node) = &target.node {
        let (now, earlier) = counter_snapshots(node, target.broker.as_deref());
        write_node_metrics(&mut out, node, target.broker.is_some(), &now, &earlier).await;
        authentication::write_certificate_expiry(&mut out, node, target.tls.as_deref());
        if let Some(broker) = &target.broker {
            write_broker_metrics(&mut out, broker, target.per_partition, &now, &earlier);
            groups::write_groups(
                &mut out,
                broker,
                target.per_partition,
                target.max_group_series,
            )
            .await;
        }
    }
    node::write_process_stats(&mut out);
    crate::service_states::metrics(&mut out);
    out.into_text()
}

/// Returns the current counter snapshot and a baseline from a few minutes ago.
fn counter_snapshots(
    node: &Node,
    broker: Option<&Broker>,
) -> (Arc<CounterSnapshot>, Arc<CounterSnapshot>) {
    let now = Arc::new(CounterSnapshot {
        at_ms: node.clock.monotonic_ms(),
        requests: node.metrics.requests.read(),
        flushes: broker
            .map(|broker| broker.replicas.log_dirs().flushes())
            .unwrap_or_default(),
        busy: total_busy_time(),
        quorum: node.controller.measures(),
    });
    let earlier = node.metrics.recent.lock().compare(&now);
    (now, earlier)
}

async fn write_node_metrics(
    out: &mut Exposition,
    node: &Node,
    is_serving: bool,
    now: &CounterSnapshot,
    earlier: &CounterSnapshot,
) {
    let quorum = tokio::time::timeout(QUORUM_TIMEOUT, node.controller.describe_quorum())
        .await
        .ok()
        .flatten();
    let image = node.image();
    requests::write_requests(out, now, earlier);
    if node.config().is_broker() {
        cluster::write_broker_state(out, node, &image, is_serving);
    }

    cluster::write_error_counts(out, node);
    if let Some(quorum) = &quorum {
        cluster::write_quorum(out, quorum, now, earlier);
    }

    // The image is empty until the quorum has a leader, so its counts would be misleading.
    if image.features.metadata_version.is_some() {
        cluster::write_cluster(out, node, &image);
        cluster::write_metadata_lag(out, node, &image, quorum.as_ref());
        if let Some(quorum) = &quorum {
            cluster::write_required_nodes(out, &image, quorum);
        }
        access::write_authorizer(out, node, &image);
        node.balancer_status.metrics(
            out,
            node.dynamic_config.static_config(),
            &image,
            node.clock.monotonic_ms(),
        );
    }

    node::write_identity(out, node);
    node::write_connections(out, node);
    node::write_memory_pool(out, node);
    node::write_corruption_count(out);
    authentication::write_logins(out, node);
    node::write_idle_ratio(out, now, earlier);
}

fn write_broker_metrics(
    out: &mut Exposition,
    broker: &Broker,
    per_partition: bool,
    now: &CounterSnapshot,
    earlier: &CounterSnapshot,
) {
    let image = broker.image();
    requests::write_waiting_requests(out, broker);
    requests::write_topics(out, broker, &image);
    partitions::write_partitions(out, broker, &image, per_partition);
    partitions::write_log_dirs(out, broker, now, earlier);
    partitions::write_cleaner(out, broker);
    replication::write_replication(out, broker);
    tiering::write_tiering(out, broker, &image, per_partition);
    groups::write_share_coordinator(out, broker, per_partition);
    broker.shares.metrics(out);
    node::write_telemetry(out, broker);
    node::write_fetch_sessions(out, broker);
    broker.schema_validation.metrics(out, &image);
}

/// Returns the total busy time of the runtime's worker threads.
fn total_busy_time() -> Duration {
    let runtime = tokio::runtime::Handle::current().metrics();
    (0..runtime.num_workers())
        .map(|worker| runtime.worker_total_busy_duration(worker))
        .sum()
}

fn bool_to_gauge(is: bool) -> f64 {
    f64::from(u8::from(is))
}
