//! The counters and histograms that the broker updates as it serves requests.
//!
//! The names are those that existing dashboards use for Kafka's metrics: the JMX name in lower
//! case, joined by underscores, as the usual rules of Prometheus' JMX exporter write it.
//! `kafka.server:type=BrokerTopicMetrics,name=BytesInPerSec`, for example, is
//! `kafka_server_brokertopicmetrics_bytesin_total`. There are no rates, because the reader can
//! compute them from the counters. Where the exporter's own rules, Strimzi's and Confluent's
//! differ, each name is served.
//!
//! Topics, partitions and groups also have the names that kafka_exporter gives them
//! (`kafka_topic_partition_current_offset`, `kafka_consumergroup_lag`).
//!
//! - [`requests`]: counts, errors, sizes and latencies per API, at a few relaxed atomic adds each.
//! - [`topics`]: records and bytes per topic. Like `requests`, it is always on.
//! - [`elections`]: elections and ISR changes.
//! - [`recent`]: earlier scrapes, for quantiles and rates over the last minutes.
//! - [`telemetry`]: the metrics that clients push (KIP-714).
//!
//! The HTTP endpoint and the gauges computed at scrape time are in `ottla-node`.
//!
//! Invariant: a metric is measured or omitted, never a placeholder constant.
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

pub use elections::ElectionCounters;
use ottla_client_core::TopicPartition;
use ottla_client_core::lag::Position;
use parking_lot::Mutex;

use recent::ScrapeHistory;
pub(crate) use requests::RequestMetrics;
pub(crate) use topics::TopicMetrics;

#[derive(Debug, Default)]
pub struct Metrics {
    pub requests: RequestMetrics,
    pub topics: TopicMetrics,
    pub elections: Arc<ElectionCounters>,
    pub recent: Mutex<ScrapeHistory>,
    /// Held while a scrape reads the groups, so that simultaneous scrapes do not each copy them.
    pub group_scrape: tokio::sync::Mutex<()>,
    pub next_records: tokio::sync::Mutex<NextRecordCache>,
    connections: Mutex<BTreeMap<Arc<str>, Arc<ListenerMetrics>>>,
}

/// Caches the last scrape's lookups of each group's next unread record.
#[derive(Debug, Default)]
pub struct NextRecordCache {
    /// The cached lookups, keyed by partition and committed offset.
    pub positions: BTreeMap<(TopicPartition, Option<i64>), Position>,
    /// The topics for which remote leaders denied this broker read access.
    pub denied: BTreeSet<String>,
    pub denied_since: Option<tokio::time::Instant>,
}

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

#[derive(Debug)]
pub(crate) struct OpenConnection(Arc<ListenerMetrics>);

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Metrics {
    pub fn new(elections: Arc<ElectionCounters>) -> Metrics {
        Metrics {
            elections,
            ..Metrics::default()
        }
    }

    /// Returns the counters of a listener. The first call for a listener creates them.
    pub(crate) fn listener(&self, name: &Arc<str>) -> Arc<ListenerMetrics> {
        let mut connections = self.connections.lock();
        Arc::clone(connections.entry(Arc::clone(name)).or_default())
    }

    /// Returns (listener, open connections, connections created) for each listener.
    pub fn connections(&self) -> Vec<(Arc<str>, i64, u64)> {
        let connections = self.connections.lock();
        let read = |metrics: &ListenerMetrics| {
            (
                metrics.open.load(Ordering::Relaxed),
                metrics.created.load(Ordering::Relaxed),
            )
        };
        connections
            .iter()
            .map(|(name, metrics)| {
                let (open, created) = read(metrics);
                (Arc::clone(name), open, created)
            })
            .collect()
    }
}
