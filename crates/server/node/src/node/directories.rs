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
use ottla_controller::replica_reports::{EMPTY_BROKER_EPOCH, LogEnd};
use ottla_data_plane::context::Broker;
use ottla_log::metadata::features::MetadataVersion;
use ottla_log::metadata::image::{MetadataImage, PartitionRegistration, directory};
use ottla_log::storage::log_dirs::{LogDir, LogDirs};
use ottla_replication::tier::is_tiered;
use ottla_server_common::tasks::{is_stopping, spawn_blocking};
use ottla_wire::common::topic_partition::TopicPartition;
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

/// Returns the broker epoch of the last clean shutdown, or a negative one if records may have been
/// lost since. `image` is the local metadata from before this startup.
///
/// Differs: Kafka checks only the directories still in `log.dirs`, so it may elect a replica whose
/// log was recreated empty or has missing records.
pub(super) fn previous_broker_epoch(
    log_dirs: &LogDirs,
    image: &MetadataImage,
    broker_id: i32,
) -> i64 {
    let epoch = log_dirs.previous_broker_epoch();
    if epoch < 0 {
        let is_empty = !log_dirs.has_offline_directory() && log_dirs.logs().is_empty();
        return if is_empty { EMPTY_BROKER_EPOCH } else { epoch };
    }

    if let Some(id) = find_missing_directory(log_dirs, image, broker_id, epoch) {
        warn!(
            "the log directory {id} had replicas and is not in log.dirs, so the last stop does not \
             count as clean"
        );
        return -1;
    }
    if has_eligible_replica_with_gap(log_dirs, image, broker_id) {
        return -1;
    }
    epoch
}

/// Returns a directory that is absent although the metadata assigns it a replica of this broker.
/// `epoch` is that of the broker's last clean shutdown.
fn find_missing_directory(
    log_dirs: &LogDirs,
    image: &MetadataImage,
    broker_id: i32,
    epoch: i64,
) -> Option<Uuid> {
    let present = log_dirs.directories();
    let last_registration = image
        .cluster
        .broker(broker_id)
        .filter(|own| own.epoch == epoch);

    for topic in image.topics.iter() {
        for (&index, partition) in &topic.partitions {
            let Some(id) = partition.directory(broker_id) else {
                continue;
            };
            let has_log = || {
                log_dirs
                    .log(&TopicPartition::new(topic.name.clone(), index))
                    .is_some()
            };

            // A replica that the last process recreated keeps its old directory while it has no
            // leader.
            let was_recreated = last_registration.is_some_and(|own| !own.has_online_directory(id))
                && has_log()
                && !is_eligible(partition, broker_id);
            if was_recreated {
                continue;
            }

            let is_missing = if id == directory::LOST {
                // A replica that was handed over, or a tiered one that this broker cannot serve, is
                // also marked LOST, but still has its log.
                !has_log() && (!is_tiered(image, &topic.name) || is_eligible(partition, broker_id))
            } else {
                !directory::is_reserved(id) && present.iter().all(|dir| dir.id != id)
            };
            if is_missing {
                return Some(id);
            }
        }
    }

    None
}

/// Returns whether the controller may elect this broker's replica.
fn is_eligible(partition: &PartitionRegistration, broker_id: i32) -> bool {
    partition.isr.contains(&broker_id) || partition.elr.contains(&broker_id)
}

/// Returns whether an electable replica has an unexplained offset gap, so electing it could lose
/// records. Known corruption is excluded: readers cannot skip it, and reporting an unclean shutdown
/// would make the broker's healthy replicas ineligible too.
fn has_eligible_replica_with_gap(
    log_dirs: &LogDirs,
    image: &MetadataImage,
    broker_id: i32,
) -> bool {
    for topic in image.topics.iter() {
        for (&index, partition) in topic.partitions.iter() {
            if partition.replicas.len() < 2 || !is_eligible(partition, broker_id) {
                continue;
            }

            let topic_partition = TopicPartition::new(topic.name.clone(), index);
            let Some(log) = log_dirs.log(&topic_partition) else {
                continue;
            };

            // Treat an I/O error like a gap, because it takes the log directory offline.
            if !log.unexplained_gaps().is_ok_and(|gaps| gaps.is_empty()) {
                warn!(
                    "{topic_partition} may lack records between its segments, so the last stop \
                     does not count as clean"
                );
                return true;
            }
        }
    }

    false
}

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
    use ottla_log::storage::config::LogConfig;
    use ottla_log::storage::log::AppendOrigin;
    use ottla_log::storage::log_dirs::LogDirsOptions;
    use ottla_log::storage::meta_properties::MetaProperties;
    use ottla_wire::common::clock::SystemClock;
    use ottla_wire::protocol::batch::BatchBuilder;
    use ottla_wire::protocol::compression::Compression;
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

    #[test]
    fn a_stop_is_not_clean_if_a_disk_a_segment_or_a_log_has_gone_since() {
        let dir = tempfile::tempdir().expect("a directory");
        let [topic_id, present, removed] = [7, 1_000, 2_000].map(Uuid::from_u128);
        let meta = MetaProperties {
            cluster_id: "cluster".to_owned(),
            node_id: 1,
            directory_id: Some(present),
        };
        meta.write(dir.path(), "now").expect("written");

        let start = || {
            let options = LogDirsOptions {
                dirs: vec![dir.path().to_owned()],
                metadata_only_dir: None,
                node_id: 1,
                clock: SystemClock::shared(),
                recovery_threads_per_data_dir: 1,
                producer_id_expiration_ms: 1000,
                progress: Arc::default(),
            };
            let log_dirs = LogDirs::open(options).expect("opened");
            log_dirs.load_before_metadata(&|_| Arc::default());
            log_dirs
        };

        let log_dirs = start();
        let mut batch = BatchBuilder::new(Compression::None);
        batch
            .append(1, None, Some(b"value"), &[])
            .expect("a small record");

        let batch = batch.finish().expect("a batch");
        let config = LogConfig {
            segment_bytes: 100,
            ..Default::default()
        };

        let log = log_dirs
            .create(
                &TopicPartition::new("t", 0),
                topic_id,
                None,
                Arc::new(config),
            )
            .expect("created");

        for _ in 0..3 {
            log.append_as_leader(&batch, 0, AppendOrigin::Client)
                .expect("appended");
        }

        log_dirs.shutdown(42);
        let image_with = |directory, eligible: &[i32]| {
            let mut delta = MetadataDelta::new(Arc::default());
            delta
                .replay(
                    &TopicRecord {
                        name: "t".to_owned(),
                        topic_id,
                        ..Default::default()
                    }
                    .into(),
                )
                .expect("a topic");

            let partition = PartitionRecord {
                topic_id,
                partition_id: 0,
                replicas: vec![1, 2],
                directories: vec![directory, directory::UNASSIGNED],
                eligible_leader_replicas: Some(eligible.to_vec()),
                ..Default::default()
            };
            delta.replay(&partition.into()).expect("a partition");
            delta.apply(Provenance::default())
        };

        for (registered, eligible, expected) in
            [(present, 2, 42), (present, 1, -1), (removed, 2, -1)]
        {
            let mut image = image_with(removed, &[eligible]);
            let own = BrokerRegistration {
                id: 1,
                epoch: 42,
                directories: vec![registered],
                ..Default::default()
            };
            image.cluster.brokers.insert(1, Arc::new(own));
            assert_eq!(
                previous_broker_epoch(&start(), &image, 1),
                expected,
                "a replaced disk counts only once"
            );
        }

        let epoch_with = |directory, eligible: &[i32]| {
            previous_broker_epoch(&start(), &image_with(directory, eligible), 1)
        };
        let epoch = |directory| epoch_with(directory, &[]);
        assert_eq!(
            [present, directory::UNASSIGNED, directory::LOST, removed].map(epoch),
            [42, 42, 42, -1]
        );
        assert_eq!(epoch_with(present, &[1]), 42);

        std::fs::remove_file(dir.path().join("t-0/00000000000000000001.log")).expect("removed");
        assert_eq!(
            epoch_with(present, &[1]),
            42,
            "its index makes it damage, which is repaired"
        );

        for suffix in ["log", "index", "timeindex"] {
            std::fs::remove_file(
                dir.path()
                    .join(format!("t-0/00000000000000000001.{suffix}")),
            )
            .expect("removed");
        }

        assert_eq!(
            (epoch_with(present, &[2]), epoch_with(present, &[1])),
            (42, -1)
        );

        std::fs::remove_dir_all(dir.path().join("t-0")).expect("removed");
        assert_eq!(epoch(present), EMPTY_BROKER_EPOCH);
    }
}
