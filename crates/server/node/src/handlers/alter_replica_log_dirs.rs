//! AlterReplicaLogDirs, versions 1-2: moves replicas of this broker between its log directories
//! (KIP-113). Source: `ReplicaManager.alterReplicaLogDirs`.
//!
//! The response does not wait for the move, which [`crate::node::replica_moves`] performs. If the
//! replica does not exist yet, the broker returns an error but later creates it in that directory.
//!
//! Differs: a request with no directories can instead start a log scrub ([`report`]), purge the
//! [`quarantine`] or restore a deleted topic's logs ([`PrepareLogsRequest`]).

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use ottla_data_plane::context::Broker;
use ottla_log::storage::damage::report;
use ottla_log::storage::log_dirs::MoveError;
use ottla_log::storage::quarantine::report as quarantine;
use ottla_log::storage::quarantine::report::Value;
use ottla_server_common::request_context::RequestContext;
use ottla_tiered_storage::backup::topic::PrepareLogsRequest;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use ottla_wire::protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use tracing::warn;

use super::describe_log_dirs::absolute;
use crate::backup::deleted_topic;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    _ctx: &RequestContext,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    if request.dirs.is_empty() && report::is_requested(&request.unknown_tagged_fields) {
        let unknown_tagged_fields = broker.damage_report().await.to_fields();
        broker
            .replicas
            .host()
            .repairs
            .scrubs_requested
            .send_modify(|requests| *requests += 1);
        return AlterReplicaLogDirsResponse {
            unknown_tagged_fields,
            ..Default::default()
        };
    }

    if request.dirs.is_empty()
        && let Some(prepare) = PrepareLogsRequest::from_fields(&request.unknown_tagged_fields)
    {
        let unknown_tagged_fields = deleted_topic::start_log_rebuild(broker, prepare).to_fields();
        return AlterReplicaLogDirsResponse {
            unknown_tagged_fields,
            ..Default::default()
        };
    }

    let broker = Arc::clone(broker);
    if request.dirs.is_empty()
        && let Some(Value::Array(paths)) = quarantine::field(&request.unknown_tagged_fields)
    {
        let errors = tokio::task::spawn_blocking(move || purge(&broker, &paths))
            .await
            .unwrap_or_default();
        let mut response = AlterReplicaLogDirsResponse::default();
        quarantine::add_field(&mut response.unknown_tagged_fields, &errors);
        return response;
    }

    let results = tokio::task::spawn_blocking(move || start_moves(&broker, request));
    let results = results.await.unwrap_or_default().into_iter();
    let results = results.map(|(topic_name, partitions)| AlterReplicaLogDirTopicResult {
        topic_name,
        partitions,
        ..Default::default()
    });
    AlterReplicaLogDirsResponse {
        results: results.collect(),
        ..Default::default()
    }
}

/// Starts the requested moves, and returns the results by topic. Blocks.
fn start_moves(
    broker: &Broker,
    request: AlterReplicaLogDirsRequest,
) -> BTreeMap<String, Vec<AlterReplicaLogDirPartitionResult>> {
    let mut results: BTreeMap<String, Vec<AlterReplicaLogDirPartitionResult>> = BTreeMap::new();
    for dir in request.dirs {
        for topic in dir.topics {
            let partitions = results.entry(topic.name.clone()).or_default();
            for partition_index in topic.partitions {
                let name = TopicPartition::new(topic.name.clone(), partition_index);
                let error_code = start_replica_move(broker, name, Path::new(&dir.path)).code();
                partitions.push(AlterReplicaLogDirPartitionResult {
                    partition_index,
                    error_code,
                    ..Default::default()
                });
            }
        }
    }

    broker.replica_moves.notify_one();
    results
}

/// Deletes entries of the quarantine, and returns the errors. Only listed entries can be deleted.
fn purge(broker: &Broker, paths: &[Value]) -> Value {
    let log_dirs = broker.replicas.log_dirs();
    let entries: BTreeMap<_, _> = log_dirs
        .quarantine_entries()
        .into_iter()
        .map(|entry| (absolute(&entry.path), entry))
        .collect();
    let delete = |path: &str| match entries.get(path) {
        Some(entry) => log_dirs
            .delete_quarantined(entry, "a client purged it")
            .map_err(|error| error.to_string()),
        None => Err(format!("{path} is not in the quarantine")),
    };
    paths
        .iter()
        .filter_map(|path| delete(path.as_str()?).err())
        .collect()
}

/// Starts moving a replica to another log directory. Blocks until the cleaner releases the log.
pub(crate) fn start_replica_move(
    broker: &Broker,
    topic_partition: TopicPartition,
    path: &Path,
) -> ErrorCode {
    let known = broker
        .replicas
        .partition(&topic_partition.topic, topic_partition.partition);
    let begun = broker
        .replicas
        .log_dirs()
        .begin_move(&topic_partition, path);

    match (begun, known) {
        (Ok(_), Ok(_)) => ErrorCode::None,
        (Ok(_) | Err(MoveError::NoReplica), Err(ErrorCode::NotLeaderOrFollower)) => {
            ErrorCode::ReplicaNotAvailable
        }
        (Ok(_) | Err(MoveError::NoReplica), Err(error_code)) => error_code,
        (Err(error), _) => {
            warn!(%topic_partition, path = %path.display(), "a replica cannot be moved: {error}");
            match error {
                MoveError::UnknownDirectory(_) => ErrorCode::LogDirNotFound,
                MoveError::Cordoned => ErrorCode::InvalidReplicaAssignment,
                MoveError::NameTooLong => ErrorCode::InvalidTopicException,
                MoveError::NoReplica => ErrorCode::ReplicaNotAvailable,
                MoveError::Offline | MoveError::LogDirs(_) => ErrorCode::KafkaStorageError,
                MoveError::Copy(_) => ErrorCode::UnknownServerError,
            }
        }
    }
}
