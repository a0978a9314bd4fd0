//! Builds the tiered storage report for `ottla health` and the metrics, without any I/O.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_data_plane::context::Broker;
use ottla_log::metadata::image::ConfigResource;
use ottla_replication::partition::Partition;
use ottla_tiered_storage::records::is_tiering_topic;
use ottla_tiered_storage::report::{PartitionReport, TierReport, TierSizes, Unrestorable};
use ottla_tiering::PartitionStatus;
use ottla_wire::common::topic_partition::TopicPartition;

use crate::backup::rounds::{BackupLoop, is_compacted};

/// Returns `None` if tiered storage is neither configured nor needed on this broker.
pub(crate) fn broker_report(
    broker: &Arc<Broker>,
    is_wanted: impl Fn(&TopicPartition) -> bool,
) -> Option<TierReport> {
    let refused = broker.replicas.refused_partitions() as u64;
    let Some(tiering) = &broker.tiering else {
        return (refused > 0).then(|| TierReport {
            refused,
            ..TierReport::default()
        });
    };

    let status = tiering.status();
    let mut partitions = Vec::new();
    for partition in &status.partitions {
        if is_wanted(&partition.topic_partition) {
            let report = partition_report(broker, partition);
            if report != PartitionReport::default() {
                partitions.push((partition.topic_partition.clone(), report));
            }
        }
    }
    partitions.sort_by(|(a, _), (b, _)| a.cmp(b));

    let mut unrestorable = BTreeMap::new();
    if let Some(backups) = BackupLoop::from_broker(broker) {
        for partition in &broker.replicas.partitions() {
            let name = partition.topic_partition();
            if !partition.is_stalled()
                && is_wanted(name)
                && let Some(reason) = why_unrestorable(broker, &backups, partition)
            {
                unrestorable.insert(name.topic.clone(), reason);
            }
        }
    }

    Some(TierReport {
        refused,
        problem: status.problem,
        backup: broker.backup_status(),
        partitions,
        unrestorable,
    })
}

/// Returns why a partition that this broker leads has records that will not reach the bucket.
fn why_unrestorable(
    broker: &Broker,
    backups: &BackupLoop,
    partition: &Partition,
) -> Option<Unrestorable> {
    let name = partition.topic_partition();
    let log = partition.leader_log(-1).ok()?;
    let topic = name.topic.as_str();
    let drains = broker.replicas.is_draining(name);
    if is_tiering_topic(topic) || log.log_start_offset() >= log.high_watermark() {
        return None;
    }

    if let Some(config) = log.tier_config().filter(|_| !drains) {
        return (config.copy_disable && log.highest_remote_offset()? + 1 < log.high_watermark())
            .then_some(Unrestorable::Excluded);
    }

    if is_compacted(topic, &log) {
        return if backups.is_withheld(topic) {
            Some(Unrestorable::Secret)
        } else {
            drains.then_some(Unrestorable::Draining)
        };
    }

    let is_deliberate = broker
        .image()
        .configs
        .value(&ConfigResource::topic(topic), "remote.storage.enable")
        .is_some();
    Some(if is_deliberate {
        Unrestorable::Excluded
    } else {
        Unrestorable::NotTiered
    })
}

pub(crate) fn partition_report(broker: &Broker, status: &PartitionStatus) -> PartitionReport {
    let name = &status.topic_partition;
    let Ok(partition) = broker.replicas.partition(&name.topic, name.partition) else {
        return PartitionReport::default();
    };
    let Ok(log) = partition.log() else {
        return PartitionReport::default();
    };

    let uploaded = log
        .highest_remote_offset()
        .filter(|_| status.is_leader && status.is_ready);
    PartitionReport {
        sizes: uploaded.map(|offset| TierSizes {
            remote_bytes: status.remote_bytes,
            pending_bytes: log.size_bytes_from(offset + 1),
        }),
        stalled_ms: status.copy_due_since_ms.map_or(0, |since_ms| {
            (broker.clock.now_ms() - since_ms).max(0).unsigned_abs()
        }),
        problem: broker
            .replicas
            .drain(name)
            .filter(|_| status.is_leader)
            .and_then(|drain| drain.problem)
            .or_else(|| status.problem.clone()),
        unreadable: broker.remote_reads.as_ref().and_then(|reads| {
            reads
                .account
                .recent_failure(&partition, log.log_start_offset())
        }),
    }
}
