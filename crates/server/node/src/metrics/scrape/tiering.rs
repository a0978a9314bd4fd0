//! Metrics about tiered storage and the backup. Source: `RemoteStorageMetrics`.

use std::collections::BTreeMap;

use ottla_data_plane::context::Broker;
use ottla_data_plane::remote_reads::{RemoteReads, TopicFetchCounts};
use ottla_log::metadata::image::MetadataImage;
use ottla_service::exposition::{Exposition, Labels};
use ottla_tiered_storage::report::PartitionReport;
use ottla_tiering::{PartitionStatus, Status, TopicCounters};

use super::bool_to_gauge;
use crate::tier_report;

const TOPIC_METRIC_PREFIX: &str = "kafka_server_brokertopicmetrics_";
const MANAGER_METRIC_PREFIX: &str = "kafka_log_remote_remotelogmanager_";

pub(super) fn write_tiering(
    out: &mut Exposition,
    broker: &Broker,
    image: &MetadataImage,
    per_partition: bool,
) {
    let refused = broker.replicas.refused_partitions() as f64;
    out.value(
        "ottla_remote_refused_partitions",
        "Tiered partitions that the broker refuses, because it has no store.",
        refused,
    );

    let (Some(tiering), Some(reads)) = (&broker.tiering, &broker.remote_reads) else {
        return;
    };
    let status = tiering.status();
    let reports: Vec<PartitionReport> = status
        .partitions
        .iter()
        .map(|partition| tier_report::partition_report(broker, partition))
        .collect();
    write_upload_counters(out, &status);
    write_sizes(out, &status);
    write_fetch_counters(out, reads, &status, image);
    if per_partition {
        write_retention(out, broker, &status, &reports);
    }

    let count =
        |counts: fn(&&PartitionReport) -> bool| reports.iter().filter(counts).count() as f64;
    let stalled_ms = reports
        .iter()
        .map(|report| report.stalled_ms)
        .max()
        .unwrap_or(0);
    let cache = tiering.storage().stats();
    for (name, help, value) in [
        (
            "unusable",
            "1 while the broker cannot use its bucket or the list of segments.",
            bool_to_gauge(status.problem.is_some()),
        ),
        (
            "failing_partitions",
            "Partitions whose uploads or deletions fail.",
            count(|report| report.problem.is_some()),
        ),
        (
            "unreadable_partitions",
            "Partitions of which a recent remote read has failed.",
            count(|report| report.unreadable.is_some()),
        ),
        (
            "upload_stalled_seconds",
            "The longest time that a partition's uploads have stood still.",
            stalled_ms as f64 / 1000.0,
        ),
        (
            "fetch_throttle_ms",
            "How long the quota holds remote reads back now.",
            reads.account.throttle_ms(&broker.config()) as f64,
        ),
        (
            "fetch_memory_bytes",
            "Remote records on their way to consumers.",
            reads.used_bytes() as f64,
        ),
        (
            "cache_bytes",
            "Chunks and indexes in memory.",
            cache.size_bytes as f64,
        ),
    ] {
        out.value(&format!("ottla_remote_{name}"), help, value);
    }

    out.count(
        "ottla_remote_cache_hits",
        "Chunks and indexes that were found in memory.",
        cache.hits as f64,
    );
    out.count(
        "ottla_remote_cache_misses",
        "Chunks and indexes that were downloaded.",
        cache.misses as f64,
    );

    write_backup(out, broker);
}

fn write_backup(out: &mut Exposition, broker: &Broker) {
    if let Some(backup) = broker.backup_status() {
        out.value(
            "ottla_backup_age_seconds",
            "The time since this broker's part of the backup was current.",
            backup.behind_ms as f64 / 1000.0,
        );
        out.value(
            "ottla_backup_interval_seconds",
            "The time between two rounds of the backup.",
            backup.interval_ms as f64 / 1000.0,
        );
    }
}

fn write_upload_counters(out: &mut Exposition, status: &Status) {
    let mut counter = |prefix: &str, name: &str, help: &str, count: fn(&TopicCounters) -> u64| {
        out.counter(
            &format!("{prefix}{name}"),
            help,
            status
                .topics
                .iter()
                .map(|(topic, counters)| (Labels::one("topic", topic), count(counters) as f64)),
        );
    };

    counter(
        TOPIC_METRIC_PREFIX,
        "remotecopyrequests",
        "Uploads of segments.",
        |counters| counters.copy_requests,
    );
    counter(
        TOPIC_METRIC_PREFIX,
        "remotecopybytes",
        "Bytes of uploaded segments.",
        |counters| counters.copy_bytes,
    );
    counter(
        TOPIC_METRIC_PREFIX,
        "remotecopyerrors",
        "Uploads that failed.",
        |counters| counters.copy_errors,
    );
    counter(
        TOPIC_METRIC_PREFIX,
        "remotedeleterequests",
        "Deletions of remote segments.",
        |counters| counters.delete_requests,
    );
    counter(
        TOPIC_METRIC_PREFIX,
        "remotedeleteerrors",
        "Deletions of remote segments that failed.",
        |counters| counters.delete_errors,
    );
    counter(
        TOPIC_METRIC_PREFIX,
        "buildremotelogauxstaterequests",
        "Rebuilds of a replica from the bucket.",
        |counters| counters.rebuild_requests,
    );
    counter(
        TOPIC_METRIC_PREFIX,
        "buildremotelogauxstateerrors",
        "Rebuilds that failed.",
        |counters| counters.rebuild_errors,
    );
    counter(
        "ottla_remote_",
        "copy_throttle_ms",
        "The time that uploads have waited for the quota.",
        |counters| counters.copy_throttle_ms,
    );
}

/// Writes the tiered storage size metrics. Only leaders report, so that sums do not double count.
fn write_sizes(out: &mut Exposition, status: &Status) {
    let mut gauge = |name: &str, help: &str, value: fn(&PartitionStatus) -> u64| {
        let mut sums = BTreeMap::<&str, u64>::new();
        for partition in status
            .partitions
            .iter()
            .filter(|partition| partition.is_leader && partition.is_ready)
        {
            *sums.entry(&partition.topic_partition.topic).or_default() += value(partition);
        }

        out.gauge(
            &format!("{TOPIC_METRIC_PREFIX}{name}"),
            help,
            sums.into_iter()
                .map(|(topic, sum)| (Labels::one("topic", topic), sum as f64)),
        );
    };

    gauge("remotelogsizebytes", "Bytes in the bucket.", |partition| {
        partition.remote_bytes
    });
    gauge(
        "remotelogmetadatacount",
        "Segments in the bucket.",
        |partition| partition.remote_segments,
    );
    gauge(
        "remotecopylagbytes",
        "Bytes of closed segments that are not uploaded.",
        |partition| partition.copy_lag_bytes,
    );
    gauge(
        "remotecopylagsegments",
        "Closed segments that are not uploaded.",
        |partition| partition.copy_lag_segments,
    );
    gauge(
        "remotedeletelagbytes",
        "Bytes of expired segments that the bucket still has.",
        |partition| partition.delete_lag_bytes,
    );
    gauge(
        "remotedeletelagsegments",
        "Expired segments that the bucket still has.",
        |partition| partition.delete_lag_segments,
    );
}

fn write_fetch_counters(
    out: &mut Exposition,
    reads: &RemoteReads,
    status: &Status,
    image: &MetadataImage,
) {
    let mut topics = reads.account.topics(image);

    // Emit a zero for each series, or PromQL's `increase` misses the first error.
    for partition in &status.partitions {
        topics
            .entry(partition.topic_partition.topic.clone())
            .or_default();
    }

    let mut counter =
        |prefix: &str, name: &str, help: &str, count: fn(&TopicFetchCounts) -> f64| {
            out.counter(
                &format!("{prefix}{name}"),
                help,
                topics
                    .iter()
                    .map(|(topic, counts)| (Labels::one("topic", topic), count(counts))),
            );
        };

    counter(
        TOPIC_METRIC_PREFIX,
        "remotefetchrequests",
        "Remote reads.",
        |counts| counts.requests as f64,
    );
    counter(
        TOPIC_METRIC_PREFIX,
        "remotefetchbytes",
        "Bytes of remote reads.",
        |counts| counts.bytes as f64,
    );
    counter(
        TOPIC_METRIC_PREFIX,
        "remotefetcherrors",
        "Remote reads that failed.",
        |counts| counts.errors as f64,
    );
    counter(
        "ottla_remote_",
        "fetch_seconds",
        "The time that successful remote reads have taken.",
        |counts| counts.time.as_secs_f64(),
    );

    let name = "kafka_log_remote_remotestoragethreadpool_remotelogreadertaskqueuesize";
    out.value(
        name,
        "Remote reads that run or wait.",
        reads.pending() as f64,
    );
}

fn write_retention(
    out: &mut Exposition,
    broker: &Broker,
    status: &Status,
    reports: &[PartitionReport],
) {
    let percent = |bytes: u64, limit: i64| {
        if limit > 0 {
            (bytes as f64 * 100.0 / limit as f64).floor()
        } else {
            0.0
        }
    };

    let mut rows = Vec::new();
    for (partition, report) in status.partitions.iter().zip(reports) {
        let name = &partition.topic_partition;
        if let Some(sizes) = report.sizes
            && let Ok(log) = broker
                .replicas
                .partition(&name.topic, name.partition)
                .and_then(|partition| partition.log())
            && let Some(tier) = log.tier_config()
        {
            let labels = Labels::new([
                ("topic", name.topic.as_str()),
                ("partition", &name.partition.to_string()),
            ]);
            rows.push((
                labels,
                percent(sizes.total(), log.config().retention_bytes),
                percent(log.size_bytes(), tier.local_retention_bytes),
            ));
        }
    }

    let whole = rows.iter().map(|(labels, whole, _)| (labels, *whole));
    let local = rows.iter().map(|(labels, _, local)| (labels, *local));
    out.gauge(
        &format!("{MANAGER_METRIC_PREFIX}retentionsizeinpercent"),
        "The size of both tiers against retention.bytes.",
        whole,
    );
    out.gauge(
        &format!("{MANAGER_METRIC_PREFIX}localretentionsizeinpercent"),
        "The size on disk against local.retention.bytes.",
        local,
    );
}
