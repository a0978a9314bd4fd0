//! Replication metrics. Sources: `ReplicaManager`, `BrokerTopicStats`, `AbstractFetcherManager`.

use std::sync::atomic::{AtomicU64, Ordering};

use ottla_data_plane::context::Broker;
use ottla_service::exposition::{Exposition, Labels};

pub(super) fn write_replication(out: &mut Exposition, broker: &Broker) {
    let counters = &broker.replicas.host().counters;
    let (shrinks, expands) = broker.metrics.elections.isr_changes();
    let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    for (name, help, count) in [
        (
            "replicamanager_isrshrinks",
            "Replicas that left the ISR of a led partition.",
            shrinks,
        ),
        (
            "replicamanager_isrexpands",
            "Replicas that joined the ISR of a led partition.",
            expands,
        ),
        (
            "replicamanager_failedisrupdates",
            "Changes of an ISR that the controller did not make.",
            read(&counters.failed_isr_updates),
        ),
        (
            "brokertopicmetrics_replicationbytesin",
            "Bytes fetched from other brokers.",
            read(&counters.incoming.all),
        ),
        (
            "brokertopicmetrics_replicationbytesout",
            "Bytes that other brokers fetched.",
            read(&counters.outgoing.all),
        ),
        (
            "brokertopicmetrics_reassignmentbytesin",
            "Bytes fetched for new replicas.",
            read(&counters.incoming.reassigned),
        ),
        (
            "brokertopicmetrics_reassignmentbytesout",
            "Bytes that others fetched for new replicas.",
            read(&counters.outgoing.reassigned),
        ),
    ] {
        out.meter(
            &format!("kafka_server_{name}"),
            help,
            [(Labels::none(), count as f64)],
        );
    }

    let mut max_lag = 0_i64;
    let mut failed = 0_i64;
    for partition in broker
        .replicas
        .partitions()
        .iter()
        .filter(|partition| partition.leader_to_follow().is_some())
    {
        let lag = partition
            .log()
            .map_or(0, |log| partition.copy_state.lag(log.log_end_offset()));
        max_lag = max_lag.max(lag);
        if partition.copy_state.has_failed() {
            failed += 1;
        }
    }

    for (name, help, value) in [
        (
            "maxlag",
            "Committed records that the slowest replica here lacks, as far as its leader has told.",
            max_lag,
        ),
        (
            "failedpartitionscount",
            "Partitions whose log refuses what the leader sends.",
            failed,
        ),
    ] {
        out.gauge(
            &format!("kafka_server_replicafetchermanager_{name}"),
            help,
            [(Labels::one("clientId", "Replica"), value as f64)],
        );
    }
}
