//! Metrics for operators: counters and histograms that the broker updates while it works, and an
//! endpoint that shows them.
//!
//! The names are those that existing dashboards use for Kafka's metrics: the JMX name in lower
//! case, joined by underscores, as the usual rules of Prometheus' JMX exporter write it.
//! `kafka.server:type=BrokerTopicMetrics,name=BytesInPerSec`, for example, is
//! `kafka_server_brokertopicmetrics_bytesin_total`. There are no rates, because the reader can
//! compute them from the counters. Where the exporter's own rules and Strimzi's differ, both names
//! are served. Topics, partitions and groups also have the names that kafka_exporter gives them
//! (`kafka_topic_partition_current_offset`, `kafka_consumergroup_lag`).
//!
//! - [`requests`] has the number of requests, the errors, the sizes and the latency histograms of
//!   each API. It always counts, with a few relaxed atomic additions for each request.
//! - [`topics`] has the records and bytes that pass through each topic. It always counts.
//! - [`elections`] counts the elections and the changes of ISRs that the metadata shows.
//! - [`scrape`] looks up everything else when a client asks for it: partitions, logs, groups, the
//!   quorum and the process.
//! - [`recent`] keeps the counters of earlier scrapes, to compute quantiles and rates of the last
//!   minutes.
//! - [`telemetry`] receives the metrics that clients push (KIP-714).
//! - [`endpoint`] answers `/metrics` and the probes if `metrics.listener` is set, and [`readiness`]
//!   decides about `/ready`. The HTTP server and the text formats are in [`ottla_service`].
//!
//! Invariant: a metric is true or absent. None is a constant.
//! Invariant: a scrape never waits for replication, and for another node or the quorum's thread
//! only briefly.
//! Invariant: nothing here takes a lock that a request holds while it waits. Sources:
//! `RequestMetrics`, `BrokerTopicMetrics`, and the gauges of `ReplicaManager` and
//! `KafkaController`.

mod elections;
pub mod recent;
pub mod requests;
pub mod telemetry;
pub mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use ottla_wire::internal::sync::Mutex;

pub use elections::Elections;
use ottla_client::TopicPartition;
use ottla_client::internal::lag::Position;

use recent::Recent;
pub(crate) use requests::RequestMetrics;
pub(crate) use topics::TopicMetrics;

/// Everything that is counted while the broker works.
#[derive(Debug, Default)]
pub struct Metrics {
    pub requests: RequestMetrics,
    pub topics: TopicMetrics,
    pub elections: Arc<Elections>,
    pub recent: Mutex<Recent>,
    pub next_records: tokio::sync::Mutex<NextRecordCache>,
    connections: Mutex<BTreeMap<Arc<str>, Arc<ListenerMetrics>>>,
}

/// What the last scrape has found out about the unread records of groups.
#[derive(Debug, Default)]
pub struct NextRecordCache {
    /// By partition and committed offset.
    pub positions: BTreeMap<(TopicPartition, Option<i64>), Position>,
    /// The topics that other leaders do not let this broker read.
    pub denied: BTreeSet<String>,
    pub denied_since: Option<tokio::time::Instant>,
}

/// Counts the connections of one listener.
#[derive(Debug, Default)]
pub(crate) struct ListenerMetrics {
    open: AtomicI64,
    created: AtomicU64,
}

impl ListenerMetrics {
    /// Counts a connection as open until the returned value is dropped.
    pub(crate) fn opened(self: &Arc<Self>) -> OpenConnection {
        self.open.fetch_add(1, Ordering::Relaxed);
        self.created.fetch_add(1, Ordering::Relaxed);
        OpenConnection(Arc::clone(self))
    }
}

/// Counts one connection as open until it is dropped.
#[derive(Debug)]
pub(crate) struct OpenConnection(Arc<ListenerMetrics>);

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Metrics {
    /// Returns counters that begin at zero. `elections` follows the metadata.
    pub fn new(elections: Arc<Elections>) -> Metrics {
        Metrics { elections, ..Metrics::default() }
    }

    /// Returns the counters of a listener. The first call for a listener creates them.
    pub(crate) fn listener(&self, name: &Arc<str>) -> Arc<ListenerMetrics> {
        let mut connections = self.connections.lock();
        Arc::clone(connections.entry(Arc::clone(name)).or_default())
    }

    /// Returns each listener with the number of its open connections and the number of all
    /// connections that it has ever had.
    pub fn connections(&self) -> Vec<(Arc<str>, i64, u64)> {
        let connections = self.connections.lock();
        let read = |metrics: &ListenerMetrics| (metrics.open.load(Ordering::Relaxed), metrics.created.load(Ordering::Relaxed));
        connections
            .iter()
            .map(|(name, metrics)| {
                let (open, created) = read(metrics);
                (Arc::clone(name), open, created)
            })
            .collect()
    }
}
