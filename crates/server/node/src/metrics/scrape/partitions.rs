//! Metrics about partitions, their logs, the directories of the logs, and compaction. Sources:
//! `ReplicaManager`, `Partition`, `UnifiedLog`, `LogManager`, `LogCleaner`.

use std::sync::Arc;

use ottla_data_plane::context::Broker;
use ottla_data_plane::metrics::recent::CounterSnapshot;
use ottla_log::metadata::image::{MetadataImage, PartitionRegistration};
use ottla_log::storage::log::{ActiveProducer, Log};
use ottla_service::exposition::{Distribution, Exposition, Labels};
use ottla_wire::common::topic_partition::TopicPartition;

use super::bool_to_gauge;

/// How much longer than `transaction.max.timeout.ms` a transaction may be open before it counts as
/// late. Source: `ProducerStateManager.LATE_TRANSACTION_BUFFER_MS`.
const LATE_TRANSACTION_BUFFER_MS: i64 = 5 * 60 * 1000;

struct Replica {
    /// Empty if per-partition series are disabled.
    labels: Labels,
    registration: Arc<PartitionRegistration>,
    /// The replica's log, or `None` while its directory is offline.
    log: Option<Arc<Log>>,
    /// The effective `min.insync.replicas`, or `None` if this broker is not the leader.
    min_isr: Option<i64>,
    /// The number of producer ids in the log, or 0 while its disk is stalled.
    producer_id_count: usize,
    /// Empty unless a transaction is open.
    active_producers: Vec<ActiveProducer>,
}

impl Replica {
    fn isr(&self) -> i64 {
        self.registration.isr.len() as i64
    }

    fn is_led(&self) -> bool {
        self.min_isr.is_some()
    }

    fn is_under_min_isr(&self) -> bool {
        self.min_isr.is_some_and(|min| self.isr() < min)
    }

    fn is_at_min_isr(&self) -> bool {
        self.min_isr.is_some_and(|min| self.isr() == min)
    }

    fn has_late_transaction(&self, now_ms: i64, max_timeout_ms: i64) -> bool {
        let producers = &self.active_producers;
        let oldest = producers
            .iter()
            .filter(|producer| producer.current_txn_start_offset >= 0)
            .min_by_key(|producer| producer.current_txn_start_offset);
        oldest.is_some_and(|oldest| {
            now_ms - oldest.last_timestamp > max_timeout_ms + LATE_TRANSACTION_BUFFER_MS
        })
    }
}

/// Returns whether the ISR is smaller than the replication factor, excluding replicas being added
/// by a reassignment. Source: `OngoingReassignmentState.replicationFactor`.
fn is_under_replicated(registration: &PartitionRegistration) -> bool {
    registration.isr.len() + registration.adding_replicas.len() < registration.replicas.len()
}

fn labels(topic: &str, partition: i32) -> Labels {
    Labels::new([("topic", topic), ("partition", &partition.to_string())])
}

fn replicas(broker: &Broker, per_partition: bool) -> Vec<Replica> {
    let mut partitions = broker.replicas.partitions();
    if per_partition {
        partitions.sort_by(|a, b| a.topic_partition().cmp(b.topic_partition()));
    }

    let replica = |partition: &Arc<ottla_replication::partition::Partition>| {
        let TopicPartition {
            topic,
            partition: index,
        } = partition.topic_partition();
        let log = partition.log().ok();

        // Few partitions have an open transaction, and only their producers need to be examined.
        let producers = log.as_ref().and_then(|log| {
            log.producers_unless_stalled(log.last_stable_offset() < log.high_watermark())
        });
        let (producer_id_count, active_producers) = producers.unwrap_or_default();

        Replica {
            labels: if per_partition {
                labels(topic, *index)
            } else {
                Labels::none()
            },
            registration: partition.registration(),
            producer_id_count,
            active_producers,
            log,
            min_isr: partition.min_insync_replicas(),
        }
    };

    partitions.iter().map(replica).collect()
}

pub(super) fn write_partitions(
    out: &mut Exposition,
    broker: &Broker,
    image: &MetadataImage,
    per_partition: bool,
) {
    let replicas = replicas(broker, per_partition);
    write_replica_counts(out, broker, &replicas);
    if per_partition {
        write_log_metrics(out, &replicas);
        // Only the leader reports partition metrics, so cluster-wide sums do not double count.
        let led: Vec<&Replica> = replicas.iter().filter(|replica| replica.is_led()).collect();
        write_partition_states(out, &led);
        write_kafka_exporter_metrics(out, &led, &leaderless(image, broker));
    }
    let topics = image.topics.iter().map(|topic| {
        (
            Labels::one("topic", &topic.name),
            topic.partition_count() as f64,
        )
    });
    out.gauge("kafka_topic_partitions", "Partitions of a topic.", topics);
}

/// Returns the leaderless partitions if this is the unfenced broker with the lowest id. That broker
/// reports them, because all their replicas may be down.
fn leaderless<'a>(
    image: &'a MetadataImage,
    broker: &Broker,
) -> Vec<(Labels, &'a PartitionRegistration)> {
    // Local replicas see an election before the image does, so avoid duplicate series.
    let is_led = |topic: &str, index: i32| {
        broker
            .replicas
            .partition(topic, index)
            .is_ok_and(|partition| partition.is_leader())
    };

    let unfenced = image.cluster.brokers.values().filter(|other| !other.fenced);
    if unfenced.map(|other| other.id).min() != Some(broker.node_id()) {
        return Vec::new();
    }

    let mut found = Vec::new();
    for topic in image.topics.iter() {
        for (&index, registration) in &topic.partitions {
            if !registration.has_leader() && !is_led(&topic.name, index) {
                found.push((labels(&topic.name, index), &**registration));
            }
        }
    }
    found
}

fn write_replica_counts(out: &mut Exposition, broker: &Broker, replicas: &[Replica]) {
    let now_ms = broker.clock.now_ms();
    let max_timeout_ms = i64::from(broker.config().transaction_max_timeout_ms);

    let mut count = |name: &str, help: &str, counts: &dyn Fn(&Replica) -> bool| {
        let count = replicas.iter().filter(|replica| counts(replica)).count();
        out.value(
            &format!("kafka_server_replicamanager_{name}"),
            help,
            count as f64,
        );
    };
    count("partitioncount", "Replicas on this broker.", &|_| true);
    count(
        "leadercount",
        "Partitions that this broker leads.",
        &|replica| replica.registration.leader == broker.node_id(),
    );
    count(
        "underreplicatedpartitions",
        "Led partitions with fewer in-sync replicas than replicas.",
        &|replica| replica.is_led() && is_under_replicated(&replica.registration),
    );

    let help = "Led partitions with fewer in-sync replicas than min.insync.replicas asks for.";
    count(
        "underminisrpartitioncount",
        help,
        &Replica::is_under_min_isr,
    );

    let help = "Led partitions with just as many in-sync replicas as min.insync.replicas asks for.";
    count("atminisrpartitioncount", help, &Replica::is_at_min_isr);
    count(
        "offlinereplicacount",
        "Replicas whose log directory has failed.",
        &|replica| replica.log.is_none(),
    );
    count(
        "reassigningpartitions",
        "Led partitions whose replicas are being changed.",
        &|replica| replica.is_led() && replica.registration.is_reassigning(),
    );
    count(
        "partitionswithlatetransactionscount",
        "Led partitions with a transaction that is open for too long.",
        &|replica| replica.is_led() && replica.has_late_transaction(now_ms, max_timeout_ms),
    );

    let producers: usize = replicas
        .iter()
        .map(|replica| replica.producer_id_count)
        .sum();
    let help = "Producers whose sequences are remembered, in each partition.";
    out.value(
        "kafka_server_replicamanager_produceridcount",
        help,
        producers as f64,
    );

    let bytes: f64 = replicas
        .iter()
        .filter_map(|replica| replica.log.as_ref())
        .fold(0.0, |sum, log| sum + log.size_bytes() as f64);
    out.value(
        "kafka_log_logmanager_size_bytes",
        "Bytes of all partitions' logs on this broker.",
        bytes,
    );
}

fn write_log_metrics(out: &mut Exposition, replicas: &[Replica]) {
    let mut gauge = |name: &str, help: &str, value: fn(&Log) -> f64| {
        out.gauge(
            name,
            help,
            replicas
                .iter()
                .filter_map(|replica| Some((&replica.labels, value(replica.log.as_deref()?)))),
        );
    };

    gauge("kafka_log_log_size", "Bytes of a partition's log.", |log| {
        log.size_bytes() as f64
    });
    gauge(
        "kafka_log_log_logstartoffset",
        "The first offset of a partition.",
        |log| log.log_start_offset() as f64,
    );
    gauge(
        "kafka_log_log_logendoffset",
        "The offset that a partition's next record gets.",
        |log| log.log_end_offset() as f64,
    );
    gauge(
        "kafka_log_log_numlogsegments",
        "Segments of a partition's log.",
        |log| log.segment_count() as f64,
    );
    gauge(
        "kafka_cluster_partition_laststableoffsetlag",
        "Records above the last stable offset.",
        |log| (log.high_watermark() - log.last_stable_offset()).max(0) as f64,
    );
}

/// Writes per-partition state metrics for the partitions this broker leads, with Kafka's names.
fn write_partition_states(out: &mut Exposition, led: &[&Replica]) {
    let mut gauge = |name: &str, help: &str, value: fn(&Replica) -> f64| {
        out.gauge(
            &format!("kafka_cluster_partition_{name}"),
            help,
            led.iter().map(|&replica| (&replica.labels, value(replica))),
        );
    };

    gauge("replicascount", "Replicas of a partition.", |replica| {
        replica.registration.replicas.len() as f64
    });
    gauge(
        "insyncreplicascount",
        "Replicas of a partition that are in sync.",
        |replica| replica.isr() as f64,
    );
    gauge(
        "underreplicated",
        "1 for a partition with fewer in-sync replicas than replicas.",
        |replica| bool_to_gauge(is_under_replicated(&replica.registration)),
    );
    gauge(
        "underminisr",
        "1 for a partition with fewer in-sync replicas than min.insync.replicas asks for.",
        |replica| bool_to_gauge(replica.is_under_min_isr()),
    );
    gauge(
        "atminisr",
        "1 for a partition with just as many in-sync replicas as min.insync.replicas asks for.",
        |replica| bool_to_gauge(replica.is_at_min_isr()),
    );
}

fn write_kafka_exporter_metrics(
    out: &mut Exposition,
    led: &[&Replica],
    leaderless: &[(Labels, &PartitionRegistration)],
) {
    let mut offset = |name: &str, help: &str, value: fn(&Log) -> i64| {
        out.gauge(
            name,
            help,
            led.iter().filter_map(|replica| {
                Some((&replica.labels, value(replica.log.as_deref()?) as f64))
            }),
        );
    };

    offset(
        "kafka_topic_partition_current_offset",
        "The offset after a partition's last readable record.",
        |log| log.high_watermark(),
    );
    offset(
        "kafka_topic_partition_oldest_offset",
        "The first offset of a partition.",
        |log| log.log_start_offset(),
    );

    let mut gauge = |name: &str, help: &str, value: fn(&PartitionRegistration) -> f64| {
        let led = led
            .iter()
            .map(|replica| (&replica.labels, value(&replica.registration)));
        let leaderless = leaderless
            .iter()
            .map(|(labels, registration)| (labels, value(registration)));
        out.gauge(
            &format!("kafka_topic_partition_{name}"),
            help,
            led.chain(leaderless),
        );
    };

    gauge("replicas", "Replicas of a partition.", |partition| {
        partition.replicas.len() as f64
    });
    gauge(
        "in_sync_replica",
        "Replicas of a partition that are in sync.",
        |partition| partition.isr.len() as f64,
    );
    gauge(
        "under_replicated_partition",
        "1 for a partition with fewer in-sync replicas than replicas.",
        |partition| bool_to_gauge(is_under_replicated(partition)),
    );
    gauge(
        "leader",
        "The broker that leads a partition; -1 without a leader.",
        |partition| f64::from(partition.leader),
    );
    gauge(
        "leader_is_preferred",
        "1 for a partition that its first replica leads.",
        |partition| bool_to_gauge(partition.leader == partition.preferred_replica()),
    );
}

pub(super) fn write_log_dirs(
    out: &mut Exposition,
    broker: &Broker,
    now: &CounterSnapshot,
    earlier: &CounterSnapshot,
) {
    let directories = broker.replicas.log_dirs().directories();
    let offline = directories.iter().filter(|dir| !dir.online).count();
    out.value(
        "kafka_log_logmanager_offlinelogdirectorycount",
        "Log directories that have failed.",
        offline as f64,
    );

    out.gauge(
        "kafka_log_logmanager_logdirectoryoffline",
        "1 for a log directory that has failed.",
        directories.iter().map(|dir| {
            (
                Labels::one("logDirectory", &dir.path.display().to_string()),
                bool_to_gauge(!dir.online),
            )
        }),
    );

    let health_by_dir = broker.replicas.log_dirs().health_by_dir();
    out.gauge(
        "kafka_log_logmanager_logdirectorystalled",
        "1 for a log directory whose disk has held up a request for a second or more.",
        health_by_dir.iter().map(|(path, health)| {
            (
                Labels::one("logDirectory", &path.display().to_string()),
                bool_to_gauge(health.is_stalled()),
            )
        }),
    );

    let help = "Directories with committed records that a follower truncated because the leader \
                lacks them; see ottla check.";
    out.value(
        "kafka_log_logmanager_cutcommittedrecordsdirectorycount",
        help,
        broker.replicas.log_dirs().truncated_record_dir_count() as f64,
    );

    let repairs = &broker.replicas.host().repairs;
    out.value(
        "kafka_log_logmanager_damagedlogcount",
        "Logs with damage that is not repaired; see ottla health.",
        repairs.damaged_logs() as f64,
    );

    for (name, help, count) in [
        (
            "kafka_log_logmanager_repairedranges",
            "Damaged ranges that were repaired from another replica.",
            &repairs.repaired,
        ),
        (
            "kafka_log_logmanager_scrubbedbytes",
            "Bytes that scrubs have verified.",
            &repairs.scrubbed_bytes,
        ),
    ] {
        out.count(
            name,
            help,
            count.load(std::sync::atomic::Ordering::Relaxed) as f64,
        );
    }

    let flushes = Distribution {
        recent: now.flushes.since(&earlier.flushes),
        total: now.flushes.clone(),
    };
    out.summary(
        "kafka_log_logflushstats_logflushrateandtimems",
        "Milliseconds that flushing a segment to disk took.",
        &[(Labels::none(), flushes)],
    );
}

pub(super) fn write_cleaner(out: &mut Exposition, broker: &Broker) {
    let metrics = broker.replicas.log_dirs().cleaner_metrics();
    let since_ms = if metrics.last_run_ms == 0 {
        -1
    } else {
        broker.clock.now_ms() - metrics.last_run_ms
    };
    let mut gauge =
        |name: &str, help: &str, value: f64| out.value(&format!("kafka_log_{name}"), help, value);
    gauge(
        "logcleaner_cleaner_recopy_percent",
        "The share of its input that the last compaction kept.",
        metrics.recopy_percent,
    );
    gauge(
        "logcleaner_max_clean_time_secs",
        "Seconds that the last compaction took.",
        metrics.clean_time_ms as f64 / 1000.0,
    );
    gauge(
        "logcleaner_max_buffer_utilization_percent",
        "How full the offset map of the last compaction was.",
        metrics.buffer_utilization_percent,
    );
    gauge(
        "logcleaner_max_compaction_delay_secs",
        "How far the latest log is behind max.compaction.lag.ms.",
        metrics.max_compaction_delay_ms as f64 / 1000.0,
    );
    gauge(
        "logcleanermanager_max_dirty_percent",
        "How much of the dirtiest log is not compacted.",
        metrics.max_dirty_percent,
    );
    gauge(
        "logcleanermanager_time_since_last_run_ms",
        "Milliseconds since the cleaner last looked for a log to compact; -1 before.",
        since_ms as f64,
    );

    out.gauge(
        "kafka_log_logcleanermanager_uncleanable_partitions_count",
        "Partitions that cannot be compacted, by directory.",
        metrics.uncleanable.iter().map(|(dir, partitions)| {
            (
                Labels::one("logDirectory", &dir.display().to_string()),
                partitions.len() as f64,
            )
        }),
    );
}
