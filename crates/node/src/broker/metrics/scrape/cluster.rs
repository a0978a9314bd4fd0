//! Metrics about the cluster and its metadata quorum, as this node sees them. Sources:
//! `ControllerMetadataMetrics`, `QuorumControllerMetrics`, `KafkaRaftMetrics`,
//! `BrokerServerMetrics`.

use ottla_service::exposition::{Exposition, Labels};

use super::flag;
use crate::broker::context::Broker;
use crate::broker::metrics::recent::Readings;
use crate::broker::quorum::QuorumDescription;
use crate::metadata::image::MetadataImage;

/// Kafka's numbers for a broker that serves clients (`BrokerState.RUNNING`) and for one in a
/// controlled shutdown.
const RUNNING: f64 = 3.0;
const SHUTTING_DOWN: f64 = 7.0;

pub(super) fn cluster(out: &mut Exposition, broker: &Broker, image: &MetadataImage) {
    let partitions = || image.topics.iter().flat_map(|topic| topic.partitions.values());
    let (active, fenced): (Vec<_>, Vec<_>) = image.cluster.brokers.values().partition(|broker| !broker.fenced);
    let mut gauge =
        |name: &str, help: &str, value: usize| out.value(&format!("kafka_controller_kafkacontroller_{name}"), help, value as f64);
    gauge("globaltopiccount", "Topics of the cluster.", image.topics.len());
    gauge("globalpartitioncount", "Partitions of the cluster.", partitions().count());
    gauge("offlinepartitionscount", "Partitions without a leader.", partitions().filter(|partition| !partition.has_leader()).count());
    gauge(
        "preferredreplicaimbalancecount",
        "Partitions that another than their first replica leads.",
        partitions().filter(|partition| partition.has_leader() && partition.leader != partition.preferred_replica()).count(),
    );
    gauge("activebrokercount", "Brokers that are not fenced.", active.len());
    gauge("fencedbrokercount", "Brokers that are fenced.", fenced.len());
    let refused_leaders = broker.controller.refused_leaders();
    let errors = usize::from(broker.controller.has_failed()) + refused_leaders as usize;
    gauge("metadataerrorcount", "Failures of the controller, and leaders of the quorum that this node has refused.", errors);
    out.count(
        "kafka_server_raftmetrics_refused_leaders",
        "Leaders of the metadata quorum that this node has refused because they lack committed metadata.",
        refused_leaders as f64,
    );

    out.value("kafka_brokers", "Brokers of the cluster.", active.len() as f64);
    let info = image.cluster.brokers.values().map(|broker| {
        let address = broker.listeners.first().map_or_else(String::new, |listener| format!("{}:{}", listener.host, listener.port));
        (Labels::new([("id", broker.id.to_string().as_str()), ("address", &address)]), 1.0)
    });
    out.gauge("kafka_broker_info", "1 for each broker, with the address of its first listener.", info);
    let state = if broker.is_stopping() { SHUTTING_DOWN } else { RUNNING };
    out.value("kafka_server_kafkaserver_brokerstate", "The broker's state: 3 running, 7 shutting down.", state);

    let elections = &broker.metrics.elections;
    out.count(
        "kafka_controller_controllerstats_uncleanleaderelections",
        "Elections of a replica that was not in sync, which loses records.",
        elections.unclean() as f64,
    );
    out.count(
        "kafka_controller_controllerstats_electionfromeligibleleaderreplicas",
        "Elections of an eligible leader replica, when no replica was in sync.",
        elections.of_eligible() as f64,
    );
}

pub(super) fn quorum(
    out: &mut Exposition,
    broker: &Broker,
    image: &MetadataImage,
    quorum: &QuorumDescription,
    now: &Readings,
    earlier: &Readings,
) {
    let leads = quorum.leader_id == broker.node_id();
    let applied = image.provenance;
    // If the cluster has nothing to write, the last record becomes old, but the broker does not
    // lag.
    let lag_ms = if applied.offset + 1 >= quorum.high_watermark { 0 } else { (quorum.now_ms - applied.timestamp_ms).max(0) };

    let mut gauge = |name: &str, help: &str, value: f64| out.value(&format!("kafka_controller_kafkacontroller_{name}"), help, value);
    gauge("activecontrollercount", "1 on the node that is the active controller.", flag(leads));
    gauge("lastcommittedrecordoffset", "The offset of the last committed metadata record.", (quorum.high_watermark - 1) as f64);
    gauge("lastappliedrecordoffset", "The offset of the last applied metadata record.", applied.offset as f64);
    gauge("lastappliedrecordtimestamp", "The time of the last applied metadata record, in milliseconds.", applied.timestamp_ms as f64);
    gauge("lastappliedrecordlagms", "The age of the last applied metadata record while others wait; else 0.", lag_ms as f64);

    // The JMX exporter's rules and Strimzi's spell these groups of metrics differently.
    for group in ["broker_metadata_metrics", "brokermetadatametrics"] {
        let mut gauge = |name: &str, help: &str, value: f64| out.value(&format!("kafka_server_{group}_{name}"), help, value);
        gauge("last_applied_record_offset", "The offset of the last metadata record that the broker has applied.", applied.offset as f64);
        gauge("last_applied_record_timestamp", "The time of that record, in milliseconds.", applied.timestamp_ms as f64);
        gauge("last_applied_record_lag_ms", "The age of that record while others wait; else 0.", lag_ms as f64);
        let errors = flag(broker.controller.has_failed());
        gauge("metadata_load_error_count", "1 once metadata could not be read.", errors);
        gauge("metadata_apply_error_count", "1 once metadata could not be applied.", errors);
    }
    let seconds = now.seconds_since(earlier);
    let appended = (now.metadata_end_offset - earlier.metadata_end_offset).max(0) as f64;
    let commits = now.metadata_commits.since(&earlier.metadata_commits);
    for group in ["raft_metrics", "raftmetrics"] {
        let mut gauge = |name: &str, help: &str, value: f64| out.value(&format!("kafka_server_{group}_{name}"), help, value);
        gauge("current_leader", "The metadata quorum's leader.", f64::from(quorum.leader_id));
        gauge("current_vote", "The node that this one voted for in the quorum's epoch.", f64::from(quorum.leader_id));
        gauge("current_epoch", "The metadata quorum's epoch.", f64::from(quorum.leader_epoch));
        gauge("high_watermark", "The metadata log's high watermark.", quorum.high_watermark as f64);
        gauge("log_end_offset", "The metadata log's end.", quorum.log_end_offset as f64);
        gauge("number_of_voters", "Voters of the metadata quorum.", quorum.voters.len() as f64);
        gauge("append_records_rate", "Metadata records appended in a second.", if seconds > 0.0 { appended / seconds } else { 0.0 });
        gauge("commit_latency_avg", "Milliseconds that a commit of metadata took on average.", commits.mean());
        gauge("commit_latency_max", "Milliseconds that the longest commit of metadata took at most.", commits.quantile(1.0));
    }
    for (name, label) in [("raftmetrics_current_state", "current_state"), ("raft_metrics_current_state_info", "state")] {
        let state = [(Labels::one(label, quorum.state), 1.0)];
        out.gauge(&format!("kafka_server_{name}"), "1, with this node's part in the metadata quorum.", state);
    }
}

/// Writes the metrics about the traffic with other brokers. A single broker has no such traffic,
/// but without the metrics, alerts on missing metrics would fire.
pub(super) fn other_nodes(out: &mut Exposition) {
    for (name, help) in [
        ("replicamanager_isrshrinks", "Replicas of other brokers that fell out of sync."),
        ("replicamanager_isrexpands", "Replicas of other brokers that got in sync again."),
        ("replicamanager_failedisrupdates", "Changes of in-sync replicas that the controller refused."),
        ("brokertopicmetrics_replicationbytesin", "Bytes fetched from other brokers."),
        ("brokertopicmetrics_replicationbytesout", "Bytes that other brokers fetched."),
        ("brokertopicmetrics_reassignmentbytesin", "Bytes fetched from other brokers for new replicas."),
        ("brokertopicmetrics_reassignmentbytesout", "Bytes that other brokers fetched for new replicas."),
        ("raftchannelmetrics_incoming_byte", "Bytes received from other voters."),
        ("raftchannelmetrics_outgoing_byte", "Bytes sent to other voters."),
        ("raftchannelmetrics_request", "Requests sent to other voters."),
        ("raftchannelmetrics_response", "Responses received from other voters."),
    ] {
        out.count(&format!("kafka_server_{name}"), help, 0.0);
    }
    for (name, help) in [
        ("maxlag", "Records that the slowest replica here lacks of its leader's."),
        ("minfetchrate", "Requests a second of the slowest fetcher from other brokers."),
        ("failedpartitionscount", "Partitions that cannot be fetched from other brokers."),
        ("deadthreadcount", "Fetchers from other brokers that have ended."),
    ] {
        out.gauge(&format!("kafka_server_replicafetchermanager_{name}"), help, [(Labels::one("clientId", "Replica"), 0.0)]);
    }
    for group in ["raft_metrics", "raftmetrics"] {
        for (name, help) in [
            ("fetch_records_rate", "Metadata records fetched from the leader in a second."),
            ("election_latency_avg", "Milliseconds that an election among the voters took on average."),
            ("election_latency_max", "Milliseconds that the longest election among the voters took."),
            ("number_of_observers", "Nodes that follow the metadata without a vote."),
        ] {
            out.value(&format!("kafka_server_{group}_{name}"), help, 0.0);
        }
    }
}
