//! DescribeLogDirs, versions 1-5: returns the log directories, and the partitions in them with
//! their sizes (KIP-113, KIP-827). Source: `ReplicaManager.describeLogDirs`.
//!
//! Differs: a client can also request the log corruption [`report`], the [`tier_report`] and the
//! entries of the [`quarantine`].

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_control_plane::config::overrides::overridden_settings;
use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_log::storage::damage::report;
use ottla_log::storage::fs;
use ottla_log::storage::log::Log;
use ottla_log::storage::log_dirs::{FutureReplica, LogDir, LogDirs};
use ottla_log::storage::quarantine::report as quarantine;
use ottla_log::storage::quarantine::report::Value;
use ottla_server_common::concurrent::run_concurrently;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::acls::AclOperation::ClusterAction;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use ottla_wire::protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use ottla_wire::protocol::{notices, service_report};

use crate::backup::before_deletion;
use crate::backup::rounds::BackupLoop;
use crate::{can_stop, service_states, tier_report};

/// With this tagged field, a broker asks for a test write in each directory. The size of those
/// that fail it is reported as unknown. Apache Kafka ignores the field.
pub(crate) const WRITE_TEST_TAG: u32 = 10_030;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    if before_deletion::requested_timeout(&request).is_some()
        && broker.access(ctx).may(ClusterAction, Resource::CLUSTER)
    {
        before_deletion::upload_if_requested(broker, &request).await;
    }

    let wanted: Option<HashSet<(&str, i32)>> = request.topics.as_ref().map(|topics| {
        topics
            .iter()
            .flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(|&partition| (topic.topic.as_str(), partition))
            })
            .collect()
    });
    let is_wanted = |name: &TopicPartition| {
        wanted
            .as_ref()
            .is_none_or(|wanted| wanted.contains(&(name.topic.as_str(), name.partition)))
    };

    let log_dirs = broker.replicas.log_dirs();
    let logs = log_dirs.logs();
    let wanted_logs: Vec<&Arc<Log>> = logs
        .iter()
        .filter(|log| is_wanted(log.topic_partition()))
        .collect();
    let futures = log_dirs.future_replicas();
    let wanted_futures: Vec<&FutureReplica> = futures
        .iter()
        .filter(|future| is_wanted(&future.topic_partition))
        .collect();

    let fields = &request.unknown_tagged_fields;
    let wants_write_test = fields
        .as_slice()
        .iter()
        .any(|field| field.tag == WRITE_TEST_TAG);
    let mut unwritable = Vec::new();
    if wants_write_test && broker.access(ctx).may(ClusterAction, Resource::CLUSTER) {
        unwritable = unwritable_dirs(log_dirs).await;
    }

    let stores_metadata = !unwritable.contains(&broker.config().metadata_log_dir);
    let is_responsive = |dir: &LogDir| {
        stores_metadata
            && !unwritable.contains(&dir.path)
            && log_dirs
                .health(&dir.path)
                .is_some_and(|health| !health.may_block())
    };

    let results = log_dirs
        .directories()
        .iter()
        .map(|dir| describe(dir, is_responsive(dir), &wanted_logs, &wanted_futures))
        .collect();
    let mut response = DescribeLogDirsResponse {
        results,
        ..Default::default()
    };

    if report::is_requested(fields) {
        response.unknown_tagged_fields = broker.damage_report().await.to_fields();
        service_report::add_to(&mut response.unknown_tagged_fields, &service_states::all());
        notices::add_to(&mut response.unknown_tagged_fields, &health_notices(broker));
    }

    if ottla_tiered_storage::report::is_requested(fields)
        && let Some(report) = tier_report::broker_report(broker, is_wanted)
    {
        report.add_to(&mut response.unknown_tagged_fields);
    }

    if quarantine::field(fields).is_some() {
        let entries = list_quarantine(broker).await;
        quarantine::add_field(&mut response.unknown_tagged_fields, &entries);
    }

    response
}

/// Returns the directories in which a test write fails.
async fn unwritable_dirs(log_dirs: &LogDirs) -> Vec<PathBuf> {
    let test = |(path, _): (PathBuf, _)| async move {
        (!log_dirs.is_writable(&path).await).then_some(path)
    };
    let failed = run_concurrently(log_dirs.health_by_dir(), test).await;
    failed.into_iter().flatten().collect()
}

/// Returns the notices that `ottla health` shows for this broker.
fn health_notices(broker: &Arc<Broker>) -> Vec<notices::Notice> {
    let mut found = overridden_settings(&broker.image(), broker.dynamic_config.static_config());
    found.extend(BackupLoop::from_broker(broker).and_then(|backups| backups.users_notice()));
    found.extend(can_stop::notice(broker.node_id()));
    let elections = &broker.metrics.elections;
    found.extend(elections.unclean_notice(broker.clock.now_ms()));
    found.extend(blocked_copy_notice(broker));

    let notice = |kind: &str, message: String| [kind.to_owned(), message, String::new()];
    if let Some((listener, problem)) = broker.authentication.expired_certificate() {
        let message = format!(
            "on listener {listener} of broker {} ({problem})",
            broker.node_id()
        );
        found.push(notice(notices::LISTENER_EXPIRED, message));
    }
    if let Some(names) = broker
        .config()
        .originals()
        .get(service_states::EXPECTED_KEY)
    {
        found.push(notice(notices::EXPECTED_SERVICES, names.clone()));
    }
    found
}

async fn list_quarantine(broker: &Broker) -> Value {
    let replicas = Arc::clone(&broker.replicas);
    let grace_ms = broker
        .config()
        .long("remote.log.deleted.topic.retention.ms");
    let list = move || {
        let entries = replicas.log_dirs().quarantine_entries();
        entries
            .iter()
            .map(|entry| replicas.describe_quarantined(entry, grace_ms).to_json())
            .collect()
    };
    tokio::task::spawn_blocking(list).await.unwrap_or_default()
}

/// Describes a log directory. The size of a stalled disk is reported as unknown.
fn describe(
    dir: &LogDir,
    is_responsive: bool,
    logs: &[&Arc<Log>],
    futures: &[&FutureReplica],
) -> DescribeLogDirsResult {
    let log_dir = absolute(&dir.path);
    if !dir.online {
        return DescribeLogDirsResult {
            log_dir,
            error_code: ErrorCode::KafkaStorageError.code(),
            ..Default::default()
        };
    }

    let mut topics: BTreeMap<&str, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for log in logs
        .iter()
        .filter(|log| log.dir().parent() == Some(&dir.path))
    {
        let name = log.topic_partition();
        topics
            .entry(&name.topic)
            .or_default()
            .push(DescribeLogDirsPartition {
                partition_index: name.partition,
                partition_size: i64::try_from(log.size_bytes()).unwrap_or(i64::MAX),
                offset_lag: (log.high_watermark() - log.log_end_offset()).max(0),
                ..Default::default()
            });
    }

    for future in futures
        .iter()
        .filter(|future| future.log.dir().parent() == Some(&dir.path))
    {
        topics
            .entry(&future.topic_partition.topic)
            .or_default()
            .push(DescribeLogDirsPartition {
                partition_index: future.topic_partition.partition,
                partition_size: i64::try_from(future.log.size_bytes()).unwrap_or(i64::MAX),
                offset_lag: future.offset_lag,
                is_future_key: true,
                ..Default::default()
            });
    }

    let (total_bytes, usable_bytes) = is_responsive
        .then(|| volume_capacity(&dir.path))
        .flatten()
        .unwrap_or((-1, -1));
    DescribeLogDirsResult {
        log_dir,
        topics: topics
            .into_iter()
            .map(|(name, partitions)| DescribeLogDirsTopic {
                name: name.to_owned(),
                partitions,
                ..Default::default()
            })
            .collect(),
        total_bytes,
        usable_bytes,
        is_cordoned: dir.cordoned,
        ..Default::default()
    }
}

pub(crate) fn absolute(path: &Path) -> String {
    std::path::absolute(path)
        .unwrap_or_else(|_| path.to_owned())
        .display()
        .to_string()
}

fn volume_capacity(path: &Path) -> Option<(i64, i64)> {
    let (total, usable) = fs::space(path).ok()?;
    let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    Some((signed(total), signed(usable)))
}

/// Tells `ottla health` why a partition cannot be copied, if there is such a partition.
fn blocked_copy_notice(broker: &Broker) -> Option<notices::Notice> {
    let image = broker.image();
    let is_down = |id: &i32| image.cluster.broker(*id).is_some_and(|peer| peer.fenced);
    broker.replicas.partitions().iter().find_map(|partition| {
        let name = partition.topic_partition();
        let awaited = partition.awaited_replicas().into_iter().find(is_down)?;
        let registration = image.topics.partition(&name.topic, name.partition)?;
        if registration.leader != broker.node_id() || !partition.may_have_hole_in(0..i64::MAX) {
            return None;
        }

        let message = format!(
            "broker {} lacks some offsets of {name}, so copies of it wait for broker {awaited}, \
             which may have them",
            broker.node_id()
        );
        let advice = format!(
            "start broker {awaited}. If it is gone for good, accept the loss with: ottla cluster \
             unregister --id {awaited}"
        );
        Some([notices::COPY_FAILED.to_owned(), message, advice])
    })
}
