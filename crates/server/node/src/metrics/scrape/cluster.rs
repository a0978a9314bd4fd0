//! Metrics about the cluster and its metadata quorum, as this node sees them. Sources:
//! `ControllerMetadataMetrics`, `QuorumControllerMetrics`, `KafkaRaftMetrics`,
//! `BrokerServerMetrics`.

use std::collections::BTreeSet;

use ottla_control_plane::quorum::QuorumDescription;
use ottla_data_plane::context::Node;
use ottla_data_plane::metrics::recent::CounterSnapshot;
use ottla_log::metadata::image::MetadataImage;
use ottla_service::exposition::{Exposition, Labels};

use super::bool_to_gauge;

/// Kafka's numeric `BrokerState` values.
const STARTING: f64 = 1.0;
const RUNNING: f64 = 3.0;
const PENDING_CONTROLLED_SHUTDOWN: f64 = 6.0;
const SHUTTING_DOWN: f64 = 7.0;

/// The JMX exporter's rules and Strimzi's spell these groups of metrics differently.
const METADATA_GROUPS: [&str; 2] = ["broker_metadata_metrics", "brokermetadatametrics"];
const RAFT_GROUPS: [&str; 2] = ["raft_metrics", "raftmetrics"];

/// Writes the broker state metric. `is_serving` is false while the broker is starting.
pub(super) fn write_broker_state(
    out: &mut Exposition,
    node: &Node,
    image: &MetadataImage,
    is_serving: bool,
) {
    let state = if node.is_stopping() {
        SHUTTING_DOWN
    } else if !is_serving {
        STARTING
    } else if image
        .cluster
        .broker(node.node_id())
        .is_some_and(|own| own.in_controlled_shutdown)
    {
        PENDING_CONTROLLED_SHUTDOWN
    } else {
        RUNNING
    };
    let help = "The broker's state: 1 starting, 3 running, 6 handing its partitions over, 7 \
                shutting down.";
    out.value("kafka_server_kafkaserver_brokerstate", help, state);
}

pub(super) fn write_error_counts(out: &mut Exposition, node: &Node) {
    let refused_leaders = node.controller.refused_leaders() as f64;
    out.value(
        "kafka_controller_kafkacontroller_metadataerrorcount",
        "Failures of the controller, and leaders of the quorum that this node has refused.",
        bool_to_gauge(node.controller.has_failed()) + refused_leaders,
    );
    out.count(
        "kafka_server_raftmetrics_refused_leaders",
        "Leaders of the metadata quorum that this node has refused because they lack committed \
         metadata.",
        refused_leaders,
    );
}

/// Writes the cluster metrics from the image, which must not be empty.
pub(super) fn write_cluster(out: &mut Exposition, node: &Node, image: &MetadataImage) {
    let partitions = || {
        image
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.values())
    };
    let (active, fenced): (Vec<_>, Vec<_>) = image
        .cluster
        .brokers
        .values()
        .partition(|broker| !broker.fenced);
    let mut gauge = |name: &str, help: &str, value: usize| {
        out.value(
            &format!("kafka_controller_kafkacontroller_{name}"),
            help,
            value as f64,
        )
    };

    gauge(
        "globaltopiccount",
        "Topics of the cluster.",
        image.topics.len(),
    );
    gauge(
        "globalpartitioncount",
        "Partitions of the cluster.",
        partitions().count(),
    );
    gauge(
        "offlinepartitionscount",
        "Partitions without a leader.",
        partitions()
            .filter(|partition| !partition.has_leader())
            .count(),
    );
    gauge(
        "preferredreplicaimbalancecount",
        "Partitions that are not led by their preferred replica.",
        partitions()
            .filter(|partition| {
                partition.has_leader() && partition.leader != partition.preferred_replica()
            })
            .count(),
    );
    gauge(
        "activebrokercount",
        "Brokers that are not fenced.",
        active.len(),
    );
    gauge(
        "fencedbrokercount",
        "Brokers that are fenced.",
        fenced.len(),
    );

    out.value(
        "kafka_brokers",
        "Brokers of the cluster.",
        active.len() as f64,
    );

    let info = image.cluster.brokers.values().map(|broker| {
        let address = broker
            .listeners
            .first()
            .map_or_else(String::new, |listener| {
                format!("{}:{}", listener.host, listener.port)
            });
        let id = broker.id.to_string();
        (
            Labels::new([("id", id.as_str()), ("address", &address)]),
            1.0,
        )
    });

    out.gauge(
        "kafka_broker_info",
        "1 for each broker, with the address of its first listener.",
        info,
    );

    let elections = &node.metrics.elections;
    out.meter(
        "kafka_controller_controllerstats_uncleanleaderelections",
        "Elections of a replica that was not in sync, which loses records.",
        [(Labels::none(), elections.unclean() as f64)],
    );
    out.count(
        "kafka_controller_controllerstats_electionfromeligibleleaderreplicas",
        "Elections of an eligible leader replica, when no replica was in sync.",
        elections.elr_elections() as f64,
    );
}

/// Lists the nodes that the cluster needs, so that an alert can tell a failure from a scale-down.
pub(super) fn write_required_nodes(
    out: &mut Exposition,
    image: &MetadataImage,
    quorum: &QuorumDescription,
) {
    let mut ids: BTreeSet<i32> = quorum.voters.iter().map(|voter| voter.key.id).collect();
    for partition in image
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.values())
    {
        ids.extend(&partition.replicas);
    }
    out.gauge(
        "ottla_required_node",
        "1 for each node that is a voter or has replicas.",
        ids.iter()
            .map(|id| (Labels::one("id", &id.to_string()), 1.0)),
    );
}

/// Writes the metadata offset and lag metrics. The image must not be empty.
pub(super) fn write_metadata_lag(
    out: &mut Exposition,
    node: &Node,
    image: &MetadataImage,
    quorum: Option<&QuorumDescription>,
) {
    let applied = image.provenance;

    // The quorum leader writes a no-op record twice a second, but only while it has followers. So
    // the last record's age reveals a disconnected follower, but is meaningless on the leader.
    let is_caught_up_leader = quorum.is_some_and(|quorum| {
        quorum.state == "leader" && applied.offset + 1 >= quorum.high_watermark
    });

    let lag_ms = if is_caught_up_leader {
        0.0
    } else {
        node.clock
            .now_ms()
            .saturating_sub(applied.timestamp_ms)
            .max(0) as f64
    };

    let lag_help =
        "The age of the last applied metadata record; 0 on a leader that has applied all.";

    let mut gauge = |name: &str, help: &str, value: f64| {
        out.value(
            &format!("kafka_controller_kafkacontroller_{name}"),
            help,
            value,
        )
    };

    gauge(
        "lastappliedrecordoffset",
        "The offset of the last applied metadata record.",
        applied.offset as f64,
    );
    gauge(
        "lastappliedrecordtimestamp",
        "The time of the last applied metadata record, in milliseconds.",
        applied.timestamp_ms as f64,
    );
    gauge("lastappliedrecordlagms", lag_help, lag_ms);
    if !node.config().is_broker() {
        return;
    }

    for group in METADATA_GROUPS {
        let mut gauge = |name: &str, help: &str, value: f64| {
            out.value(&format!("kafka_server_{group}_{name}"), help, value)
        };
        gauge(
            "last_applied_record_offset",
            "The offset of the last metadata record that the broker has applied.",
            applied.offset as f64,
        );
        gauge(
            "last_applied_record_timestamp",
            "The time of the broker's last applied metadata record, in milliseconds.",
            applied.timestamp_ms as f64,
        );
        gauge("last_applied_record_lag_ms", lag_help, lag_ms);

        let errors = bool_to_gauge(node.controller.has_failed());
        gauge(
            "metadata_load_error_count",
            "1 once metadata could not be read.",
            errors,
        );
        gauge(
            "metadata_apply_error_count",
            "1 once metadata could not be applied.",
            errors,
        );
    }
}

pub(super) fn write_quorum(
    out: &mut Exposition,
    quorum: &QuorumDescription,
    now: &CounterSnapshot,
    earlier: &CounterSnapshot,
) {
    // Check the state, not the leader id, which still points to a leader that has resigned.
    let leads = quorum.state == "leader";
    out.value(
        "kafka_controller_kafkacontroller_activecontrollercount",
        "1 on the node that is the active controller.",
        bool_to_gauge(leads),
    );

    if quorum.high_watermark >= 0 {
        let help = "The offset of the last committed metadata record.";
        out.value(
            "kafka_controller_kafkacontroller_lastcommittedrecordoffset",
            help,
            (quorum.high_watermark - 1) as f64,
        );
    }

    write_raft_gauges(out, quorum, leads, now, earlier);

    for (name, label) in [
        ("raftmetrics_current_state", "current_state"),
        ("raft_metrics_current_state_info", "state"),
    ] {
        let state = [(Labels::one(label, quorum.state), 1.0)];
        out.gauge(
            &format!("kafka_server_{name}"),
            "Always 1; the label has this node's role in the metadata quorum.",
            state,
        );
    }

    if leads {
        // A voter that has not fetched in this epoch has no known end offset, so its lag is the
        // whole log.
        let lags = quorum.voter_states.iter().map(|voter| {
            let lag = quorum.log_end_offset - voter.log_end_offset.max(0);
            (
                Labels::one("voter", &voter.key.id.to_string()),
                lag.max(0) as f64,
            )
        });

        out.gauge(
            "kafka_server_raftmetrics_voter_lag",
            "Metadata records that a voter is not known to have.",
            lags,
        );
    }
}

fn write_raft_gauges(
    out: &mut Exposition,
    quorum: &QuorumDescription,
    leads: bool,
    now: &CounterSnapshot,
    earlier: &CounterSnapshot,
) {
    let seconds = now.seconds_since(earlier);
    let measures = &now.quorum;
    let before = &earlier.quorum;
    let rate = |records: i64| {
        if seconds > 0.0 {
            records as f64 / seconds
        } else {
            0.0
        }
    };

    let latencies = [
        ("commit", measures.commits.since(&before.commits)),
        ("election", measures.elections.since(&before.elections)),
    ];
    for group in RAFT_GROUPS {
        let mut gauge = |name: &str, help: &str, value: f64| {
            out.value(&format!("kafka_server_{group}_{name}"), help, value)
        };
        gauge(
            "current_leader",
            "The metadata quorum's leader; -1 if none is known.",
            f64::from(quorum.leader_id),
        );
        gauge(
            "current_vote",
            "The node that this one voted for in the quorum's epoch; -1 for none.",
            measures.vote.map_or(-1.0, f64::from),
        );
        gauge(
            "current_epoch",
            "The metadata quorum's epoch.",
            f64::from(quorum.leader_epoch),
        );
        gauge(
            "high_watermark",
            "The metadata log's high watermark; -1 if it is not known.",
            quorum.high_watermark as f64,
        );
        gauge(
            "log_end_offset",
            "The metadata log's end.",
            quorum.log_end_offset as f64,
        );
        gauge(
            "number_of_voters",
            "Voters of the metadata quorum.",
            quorum.voters.len() as f64,
        );
        gauge(
            "append_records_rate",
            "Metadata records appended as the leader in a second.",
            rate(measures.appended - before.appended),
        );
        gauge(
            "fetch_records_rate",
            "Metadata records fetched from the leader in a second.",
            rate(measures.fetched - before.fetched),
        );

        if leads {
            gauge(
                "number_of_observers",
                "Nodes that follow the metadata without a vote.",
                quorum.observer_states.len() as f64,
            );
        }

        for (name, recent) in latencies.iter().filter(|(_, recent)| recent.count() > 0) {
            gauge(
                &format!("{name}_latency_avg"),
                &format!("Milliseconds that a recent {name} took on average."),
                recent.mean(),
            );
            // The top histogram bucket is unbounded, so the mean can exceed the estimated maximum.
            let longest = recent.quantile(1.0).max(recent.mean());
            gauge(
                &format!("{name}_latency_max"),
                &format!("Milliseconds that the longest recent {name} took, rounded up."),
                longest,
            );
        }
    }
}
