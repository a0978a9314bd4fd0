//! Finds out what a broker's logs have lost since it last ran, which its registration reports.
//!
//! Differs: Kafka checks only that the directories in `log.dirs` were closed cleanly, so it may
//! elect a replica whose log was recreated empty or has missing records.

use std::sync::Arc;

use ottla_controller::replica_reports::EMPTY_BROKER_EPOCH;
use ottla_log::metadata::image::{MetadataImage, PartitionRegistration, directory};
use ottla_log::storage::log::Log;
use ottla_log::storage::log_dirs::LogDirs;
use ottla_replication::tier::is_tiered;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use tracing::warn;

pub(super) struct LastStop {
    /// The broker epoch of the last clean shutdown, or a negative one if records may be lost.
    pub(super) broker_epoch: i64,
    /// The topic id and index of each log that has lost at most unsynced records. `None` after a
    /// clean shutdown.
    pub(super) intact_logs: Option<Vec<(Uuid, i32)>>,
    pub(super) incomplete_logs: Vec<Arc<Log>>,
}

impl LastStop {
    /// Examines the loaded logs. `image` is the local metadata from before this startup.
    pub(super) fn assess(log_dirs: &LogDirs, image: &MetadataImage, broker_id: i32) -> LastStop {
        log_dirs.judge_blank_directories(|| may_lack_logs(log_dirs, image, broker_id));

        let stored_epoch = log_dirs.previous_broker_epoch();
        let was_clean = stored_epoch >= 0;
        let mut is_clean = was_clean;

        if was_clean
            && let Some(id) = find_missing_directory(log_dirs, image, broker_id, stored_epoch)
        {
            warn!(
                "the log directory {id} had replicas and is not in log.dirs, so the last stop does \
                 not count as clean"
            );
            is_clean = false;
        }

        let mut intact_logs = Vec::new();
        let mut incomplete_logs = Vec::new();
        let logs = log_dirs.logs();
        for log in &logs {
            let name = log.topic_partition();
            let topic = image.topics.topic(&name.topic);
            let electable = topic
                .and_then(|topic| topic.partition(name.partition))
                .filter(|partition| partition.replicas.len() > 1)
                .filter(|partition| {
                    is_eligible(partition, broker_id) || partition.last_known_elr == [broker_id]
                });

            // The search for gaps reads the end of every segment, which would slow each recovery.
            let may_lead_alone =
                electable.is_some_and(|partition| was_clean || partition.isr.len() < 2);
            if log.has_lost_records() || (may_lead_alone && has_gap(log)) {
                if electable.is_some() {
                    warn!("{name} may lack records, so it leads only if no other replica has more");
                    is_clean = false;
                }
                incomplete_logs.push(Arc::clone(log));
                continue;
            }

            // A power failure can keep a new log's records, and lose the file with its topic id.
            let known_id = topic
                .map(|topic| topic.id)
                .filter(|_| log.log_end_offset() > 0);
            intact_logs.extend(log.topic_id().or(known_id).map(|id| (id, name.partition)));
        }

        let broker_epoch = if is_clean {
            stored_epoch
        } else if logs.is_empty() && !log_dirs.has_offline_directory() {
            EMPTY_BROKER_EPOCH
        } else {
            -1
        };
        LastStop {
            broker_epoch,
            intact_logs: (!is_clean).then_some(intact_logs),
            incomplete_logs,
        }
    }
}

/// Returns false if the metadata proves that each replica of this broker has its log.
fn may_lack_logs(log_dirs: &LogDirs, image: &MetadataImage, broker_id: i32) -> bool {
    let lacks_log = |topic: &str, index| log_dirs.log(&TopicPartition::new(topic, index)).is_none();

    image.cluster.broker(broker_id).is_none()
        || image.topics.iter().any(|topic| {
            topic.partitions.iter().any(|(&index, partition)| {
                partition.replicas.contains(&broker_id) && lacks_log(&topic.name, index)
            })
        })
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

/// Returns whether readers would skip offsets between two segments. Known corruption is no gap,
/// because they cannot skip it. An I/O error counts as one, because the directory goes offline.
fn has_gap(log: &Log) -> bool {
    !log.unexplained_gaps().is_ok_and(|gaps| gaps.is_empty())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use ottla_log::metadata::delta::MetadataDelta;
    use ottla_log::metadata::image::{BrokerRegistration, Provenance};
    use ottla_log::storage::config::LogConfig;
    use ottla_log::storage::log::AppendOrigin;
    use ottla_log::storage::log_dirs::LogDirsOptions;
    use ottla_log::storage::meta_properties::MetaProperties;
    use ottla_wire::common::clock::SystemClock;
    use ottla_wire::protocol::batch::BatchBuilder;
    use ottla_wire::protocol::compression::Compression;
    use ottla_wire::protocol::messages::{PartitionRecord, TopicRecord};

    const TOPIC_ID: Uuid = Uuid::from_u128(7);
    const DIRECTORY_ID: Uuid = Uuid::from_u128(1_000);

    fn load(dir: &Path) -> LogDirs {
        let options = LogDirsOptions {
            dirs: vec![dir.to_owned()],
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
    }

    /// Returns a directory that was closed in broker epoch 42. `t-0` has three segments.
    fn directory_with_log() -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("a directory");
        let meta = MetaProperties {
            cluster_id: "cluster".to_owned(),
            node_id: 1,
            directory_id: Some(DIRECTORY_ID),
        };
        meta.write(dir.path(), "now").expect("written");

        let mut batch = BatchBuilder::new(Compression::None);
        batch
            .append(1, None, Some(b"value"), &[])
            .expect("a small record");
        let batch = batch.finish().expect("a batch");
        let config = LogConfig {
            segment_bytes: 100,
            ..Default::default()
        };

        let log_dirs = load(dir.path());
        let log = log_dirs
            .create(
                &TopicPartition::new("t", 0),
                TOPIC_ID,
                None,
                Arc::new(config),
            )
            .expect("created");
        for _ in 0..3 {
            log.append_as_leader(&batch, 0, AppendOrigin::Client)
                .expect("appended");
        }
        log.update_high_watermark(3);

        log_dirs.checkpoint_high_watermarks();
        log_dirs.shutdown(42);
        dir
    }

    #[test]
    fn a_stop_is_not_clean_if_a_disk_a_segment_or_a_log_has_gone_since() {
        let dir = directory_with_log();
        let (topic_id, present, removed) = (TOPIC_ID, DIRECTORY_ID, Uuid::from_u128(2_000));
        let start = || load(dir.path());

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
                LastStop::assess(&start(), &image, 1).broker_epoch,
                expected,
                "a replaced disk counts only once"
            );
        }

        let epoch_with = |directory, eligible: &[i32]| {
            LastStop::assess(&start(), &image_with(directory, eligible), 1).broker_epoch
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

    #[test]
    fn only_logs_that_have_kept_their_synced_records_are_intact() {
        let remove_all = |dir: &Path, part: &str| {
            let paths = std::fs::read_dir(dir).expect("listed").flatten();
            for entry in paths.filter(|it| it.file_name().to_string_lossy().contains(part)) {
                std::fs::remove_file(entry.path()).expect("removed");
            }
        };
        let cut = |dir: &Path| {
            let segment = dir.join("t-0/00000000000000000002.log");
            std::fs::write(segment, []).expect("written");
        };
        let remove_log = |dir: &Path| std::fs::remove_dir_all(dir.join("t-0")).expect("removed");
        let remove_segments = |dir: &Path| remove_all(&dir.join("t-0"), "000");
        let remove_files = |dir: &Path| remove_all(&dir.join("t-0"), "");

        // Each loss, and whether it shows after a crash that came before the first recovery point.
        let losses = [
            (&remove_log as &dyn Fn(&Path), true),
            (&remove_segments, true),
            (&remove_files, true),
            (&cut, false),
        ];
        for (number, (lose, shows_after_crash)) in losses.into_iter().enumerate() {
            for (has_crashed, has_recovery_point) in
                [(false, true), (false, false), (true, true), (true, false)]
            {
                let dir = directory_with_log();
                lose(dir.path());
                if has_crashed {
                    remove_all(dir.path(), "cleanshutdown");
                }
                if !has_recovery_point {
                    remove_all(dir.path(), "recovery-point");
                }

                // A start that ends before the registration must not hide the loss.
                let is_intact = has_crashed && !has_recovery_point && !shows_after_crash;
                let expected = Vec::from_iter(is_intact.then_some((TOPIC_ID, 0)));
                for _ in 0..2 {
                    let log_dirs = load(dir.path());
                    let stop = LastStop::assess(&log_dirs, &MetadataImage::default(), 1);
                    let case = (number, has_crashed, has_recovery_point);
                    assert_eq!(stop.intact_logs.as_ref(), Some(&expected), "{case:?}");
                    log_dirs.shutdown(log_dirs.previous_broker_epoch());
                }
            }
        }

        // Only a power failure explains a cut above the recovery point.
        if cfg!(target_os = "linux") {
            let dir = directory_with_log();
            let log_dirs = load(dir.path());
            log_dirs.record_page_cache(|| true);
            log_dirs.shutdown(42);
            drop(log_dirs);
            cut(dir.path());
            remove_all(dir.path(), "cleanshutdown");
            remove_all(dir.path(), "recovery-point");

            let stop = LastStop::assess(&load(dir.path()), &MetadataImage::default(), 1);
            assert_eq!(stop.intact_logs, Some(Vec::new()));
        }

        let dir = directory_with_log();
        let assess = || LastStop::assess(&load(dir.path()), &MetadataImage::default(), 1);
        assert_eq!(assess().intact_logs, None);
        remove_all(dir.path(), "cleanshutdown");
        assert_eq!(assess().intact_logs, Some(vec![(TOPIC_ID, 0)]));
    }
}
