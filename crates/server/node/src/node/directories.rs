//! Reports log directory failures and replica assignments to the controller. Sources:
//! `BrokerLifecycleManager`, `ReplicaManager.handleLogDirFailure`, `AssignmentsManager`.
//!
//! Each report is the diff between the directories and the metadata, so a lost one is resent.
//! Replicas of leaderless partitions are always reported, so the controller can compare their logs.

use std::sync::Arc;
use std::time::Duration;

use ottla_control_plane::controller_link::heartbeat_trigger::{
    directories_request, unreported_directories,
};
use ottla_controller::replica_reports::LogEnd;
use ottla_data_plane::context::Broker;
use ottla_log::metadata::features::MetadataVersion;
use ottla_log::metadata::image::{MetadataImage, directory};
use ottla_log::storage::log_dirs::LogDir;
use ottla_server_common::tasks::{is_stopping, spawn_blocking};
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::AssignReplicasToDirsRequest;
use tokio::time::timeout;
use tracing::{debug, warn};

/// Kafka's limit on the number of replicas in one AssignReplicasToDirs request.
pub(super) const MAX_PER_REQUEST: usize = 2250;
/// How often the directories are compared with the metadata.
const INTERVAL: Duration = Duration::from_secs(1);
/// How many of its last leader epochs a log reports, to show whether it has diverged from another.
const REPORTED_EPOCHS: usize = 8;

/// Reports failed log directories to the controller, so that it moves leadership away.
pub(super) async fn report_failures(broker: Arc<Broker>) {
    let mut shutdown = broker.shutdown_signal();
    while timeout(INTERVAL, shutdown.wait_for(is_stopping))
        .await
        .is_err()
    {
        let failed = unreported_failures(
            broker.node_id(),
            broker.controller.broker_epoch(),
            &broker.image(),
            &broker.replicas.log_dirs().directories(),
        );
        if failed.is_empty() {
            continue;
        }

        // Stop fetching first, or leaders would try to add these replicas back to the ISR.
        let replicas = Arc::clone(&broker.replicas);
        let _ = timeout(
            INTERVAL,
            spawn_blocking(move || replicas.take_failed_logs_offline()),
        )
        .await;

        let response = broker.controller.report_offline_directories(failed).await;
        let code = ErrorCode::from_code(response.error_code);
        if code != ErrorCode::None {
            warn!(
                "could not report the failed log directory to the controller, retrying: {}",
                code.name()
            );
        }
    }
}

/// Returns the offline directories that are still in the broker's registration. Empty while the
/// broker is fenced: it leads nothing, and the reporting heartbeat would unfence it.
fn unreported_failures(
    broker_id: i32,
    epoch: i64,
    image: &MetadataImage,
    directories: &[LogDir],
) -> Vec<Uuid> {
    let Some(own) = image
        .cluster
        .broker(broker_id)
        .filter(|own| own.epoch == epoch && !own.fenced)
    else {
        return Vec::new();
    };
    directories
        .iter()
        .filter(|dir| !dir.online && own.directories.contains(&dir.id))
        .map(|dir| dir.id)
        .collect()
}

/// Reports each replica's log directory to the controller, which cannot infer it with multiple or
/// replaced directories. Without this, partitions in a failed directory would keep their leader,
/// and replicas in a new directory could never lead. Source: `AssignmentsManager`.
pub(super) async fn report_assignments(broker: Arc<Broker>) {
    // The last metadata and directory state for which all assignments were up to date.
    let mut settled: Option<(Arc<MetadataImage>, Vec<LogDir>)> = None;
    let mut known_refusal_changes = 0;
    let mut newest_broker_epoch = None;
    loop {
        // An election after a crash waits for the reports when a broker has registered again.
        let has_new_broker =
            |image: &MetadataImage| latest_broker_epoch(image) != newest_broker_epoch;
        let _ = timeout(INTERVAL, broker.metadata.wait_for(has_new_broker)).await;

        let image = broker.image();
        let directories = broker.replicas.log_dirs().directories();
        newest_broker_epoch = latest_broker_epoch(&image);
        let refusal_changes = broker.replicas.refusal_changes();
        let is_unchanged = settled.take().is_some_and(|(known, known_directories)| {
            refusal_changes == known_refusal_changes
                && same_assignments(&known, &image)
                && known_directories == directories
        });
        known_refusal_changes = refusal_changes;
        if is_unchanged {
            settled = Some((image, directories));
            continue;
        }

        let for_task = Arc::clone(&broker);
        let (requests, is_final) = spawn_blocking(move || due_requests(&for_task))
            .await
            .unwrap_or_default();
        if requests.is_empty() && is_final {
            settled = Some((image, directories));
        }

        for request in requests {
            let response = broker
                .controller
                .assign_replicas_to_directories(request)
                .await;
            if response.error_code != ErrorCode::None.code() {
                debug!(
                    "the controller rejected the directory assignments: {}",
                    ErrorCode::from_code(response.error_code)
                );
            }
        }
    }
}

fn latest_broker_epoch(image: &MetadataImage) -> Option<i64> {
    image
        .cluster
        .brokers
        .values()
        .map(|broker| broker.epoch)
        .max()
}

/// Cheaply checks whether two images have the same replica directory assignments. In an idle
/// cluster, successive images usually share all their topic data.
fn same_assignments(a: &MetadataImage, b: &MetadataImage) -> bool {
    a.features.metadata_version == b.features.metadata_version
        && a.topics.len() == b.topics.len()
        && a.topics
            .iter()
            .zip(b.topics.iter())
            .all(|(a, b)| Arc::ptr_eq(a, b))
}

/// Returns whether the cluster's `metadata.version` records the directory of each replica.
pub(super) fn has_directory_assignments(image: &MetadataImage) -> bool {
    let level = image.features.metadata_version;
    level.is_some_and(|level| MetadataVersion(level).has_directories())
}

/// Returns the requests for the replicas that have no leader or another directory in the metadata.
/// Also returns whether the result is stable, meaning no replica is moving or missing its log.
fn due_requests(broker: &Broker) -> (Vec<AssignReplicasToDirsRequest>, bool) {
    let image = broker.image();
    if !has_directory_assignments(&image) {
        return (Vec::new(), true);
    }

    let mut is_final = broker.replicas.log_dirs().future_replicas().is_empty();
    let mut due = Vec::new();
    let mut others = Vec::new();
    for partition in broker.replicas.partitions() {
        let Some(directory) = broker.replicas.directory_to_report(&partition) else {
            is_final = false;
            continue;
        };

        let topic_id = partition.topic_id();
        let index = partition.topic_partition().partition;
        let topic = image.topics.topic_by_id(topic_id);
        let awaits_election = topic
            .and_then(|topic| topic.partition(index))
            .is_some_and(|state| !state.has_leader() && state.replicas.len() > 1);
        if awaits_election && !directory::is_reserved(directory) {
            due.push((topic_id, index, directory));
        } else {
            others.push((topic_id, index, directory));
        }
    }
    let others = others.into_iter();
    due.extend(unreported_directories(broker.node_id(), &image, others));

    // Each request carries the ends of its logs, which the controller compares in an election.
    let request = |replicas| {
        let mut request = directories_request(
            (broker.node_id(), broker.controller.broker_epoch()),
            replicas,
        );
        for topic in request
            .directories
            .iter_mut()
            .flat_map(|directory| &mut directory.topics)
        {
            for partition in &mut topic.partitions {
                if let Some(end) =
                    log_end(broker, &image, topic.topic_id, partition.partition_index)
                {
                    end.add_to(&mut partition.unknown_tagged_fields);
                }
            }
        }

        request
    };

    (due.chunks(MAX_PER_REQUEST).map(request).collect(), is_final)
}

/// Returns the end of a replica's log, unless its disk is offline or stalled.
fn log_end(broker: &Broker, image: &MetadataImage, topic_id: Uuid, index: i32) -> Option<LogEnd> {
    let topic = image.topics.topic_by_id(topic_id)?;
    let partition = broker
        .replicas
        .partition(&topic.name, index)
        .ok()
        .filter(|partition| partition.topic_id() == topic_id && !partition.is_stalled())?;

    // Read the epoch first: once it has no leader, nothing is appended to the log.
    let current_leader_epoch = partition.registration().leader_epoch;
    let log = partition.log().ok()?;
    let offset = log.log_end_offset();
    // Retention may have deleted the last record.
    let last_epoch = log
        .epoch_of(offset - 1)
        .or_else(|| log.latest_epoch())
        .unwrap_or(-1);
    Some(LogEnd {
        current_leader_epoch,
        last_epoch,
        offset,
        epoch_starts: log.last_epoch_starts(REPORTED_EPOCHS),
    })
}

/// Keeps new replicas out of the directories in `cordoned.log.dirs`, which can change at any time.
pub(super) async fn follow_cordoned(broker: Arc<Broker>) {
    let mut shutdown = broker.shutdown_signal();
    let mut config = broker.config();
    loop {
        broker
            .replicas
            .log_dirs()
            .set_cordoned(|path| config.is_cordoned(path));
        tokio::select! {
            biased;
            _ = shutdown.wait_for(is_stopping) => return,
            new = broker.dynamic_config.changed(&config) => config = new,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_log::metadata::delta::MetadataDelta;
    use ottla_log::metadata::image::{BrokerRegistration, Provenance};
    use ottla_log::metadata::record::MetadataRecord;
    use ottla_wire::protocol::messages::{NoOpRecord, PartitionRecord, TopicRecord};

    #[test]
    fn a_failure_is_reported_until_the_metadata_shows_it() {
        let [sound, failed] = [1_000, 2_000].map(Uuid::from_u128);
        let directories = [sound, failed].map(|id| LogDir {
            path: "dir".into(),
            id,
            online: id == sound,
            cordoned: false,
        });

        let untold = |registered: &[Uuid]| {
            let mut image = MetadataImage::default();
            let own = BrokerRegistration {
                id: 1,
                epoch: 20,
                directories: registered.to_vec(),
                ..Default::default()
            };
            image.cluster.brokers.insert(1, Arc::new(own));
            unreported_failures(1, 20, &image, &directories)
        };
        assert_eq!(
            (untold(&[sound, failed]), untold(&[sound])),
            (vec![failed], vec![])
        );
    }

    #[test]
    fn only_a_change_of_topics_makes_the_broker_look_at_its_replicas_again() {
        let topic_id = Uuid::from_u128(7);
        let after = |image: &Arc<MetadataImage>, record: MetadataRecord| {
            let mut delta = MetadataDelta::new(Arc::clone(image));
            delta.replay(&record).expect("a valid record");
            Arc::new(delta.apply(Provenance {
                offset: image.provenance.offset + 1,
                ..Default::default()
            }))
        };

        let first = after(
            &Arc::default(),
            TopicRecord {
                name: "t".to_owned(),
                topic_id,
                ..Default::default()
            }
            .into(),
        );
        assert!(same_assignments(
            &first,
            &after(&first, NoOpRecord::default().into())
        ));

        let replicas = vec![1];
        let directories = vec![directory::UNASSIGNED];
        let partition = PartitionRecord {
            topic_id,
            partition_id: 0,
            replicas,
            directories,
            ..Default::default()
        };
        assert!(!same_assignments(&first, &after(&first, partition.into())));
    }
}
