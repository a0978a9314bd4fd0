//! Checks the metadata log's own files and records, and whether the other logs match the metadata.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use ottla_log::metadata::image::{ConfigResource, MetadataImage, Provenance};
use ottla_log::metadata::loader::{CommittedBatch, MetadataLoader};
use ottla_log::metadata::record::MetadataRecord;
use ottla_log::raft::quorum_state::QuorumState;
use ottla_log::raft::snapshot::{Snapshot, SnapshotId};
use ottla_log::storage::check::{CheckedLog, Finding, Repair};
use ottla_log::storage::errors::StorageError;
use ottla_log::storage::inspect::LogFile;
use ottla_log::storage::log_dirs::CLUSTER_METADATA_DIR;
use ottla_log::storage::{fs, partition_metadata};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::BatchView;

/// Checks the metadata log, and cross-checks it against `logs` and `missing` (partitions without a
/// log). Also records which logs are compacted, tiered or replicated.
pub(super) fn check(
    dir: &Path,
    logs: &mut [CheckedLog],
    missing: &[(PathBuf, TopicPartition)],
    findings: &mut Vec<Finding>,
    tiered: &mut Vec<PathBuf>,
    replicated: &mut Vec<PathBuf>,
) -> Result<(), StorageError> {
    let mut metadata = MetadataChecker {
        findings,
        loader: MetadataLoader::new(Arc::default()),
        is_whole: true,
        loaded_to: 0,
    };
    let paths = fs::list(dir)?;
    metadata.read_snapshots(&paths)?;

    for path in &paths {
        match path
            .file_name()
            .and_then(|name| name.to_str())
            .unwrap_or_default()
        {
            "quorum-state" => {
                if let Err(error) = QuorumState::parse(&String::from_utf8_lossy(&fs::read(path)?)) {
                    metadata.found(path, None, error.to_string());
                }
            }
            name if name.ends_with(".log") => metadata.read_segment(path)?,
            _ => {}
        }
    }

    for log in logs.iter() {
        let image = metadata.loader.next();
        let name = &log.topic_partition;
        if is_tiered(image, log) {
            tiered.push(log.dir.clone());
        }
        if image
            .topics
            .partition(&name.topic, name.partition)
            .is_some_and(|partition| partition.replicas.len() > 1)
        {
            replicated.push(log.dir.clone());
        }
    }

    // An incomplete or empty image would make valid logs look wrong.
    if metadata.is_whole && metadata.loader.next().features.metadata_version.is_some() {
        let image = metadata.loader.next().clone();
        logs.iter()
            .filter(|log| !log.dir.ends_with(CLUSTER_METADATA_DIR))
            .for_each(|log| metadata.check_log(&image, log));
        let exists = |partition: &TopicPartition| {
            image
                .topics
                .partition(&partition.topic, partition.partition)
                .is_some()
        };
        let missing = missing.iter().filter(|(_, partition)| exists(partition));
        metadata.findings.extend(
            missing.map(|(checkpoint, partition)| Finding::without_log(checkpoint, partition)),
        );
        logs.iter_mut()
            .for_each(|log| log.was_compacted = may_lack_offsets(&image, log));
        logs.iter()
            .filter(|log| !log.was_compacted)
            .for_each(|log| metadata.report_gap(log));
    }

    Ok(())
}

fn is_tiered(image: &MetadataImage, log: &CheckedLog) -> bool {
    let enable = image.configs.value(
        &ConfigResource::topic(log.topic_partition.topic.clone()),
        "remote.storage.enable",
    );
    enable.is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
}

/// Returns whether the log is compacted, or may have been compacted earlier.
fn may_lack_offsets(image: &MetadataImage, log: &CheckedLog) -> bool {
    let compacts = |resource, name| {
        image
            .configs
            .value(&resource, name)
            .is_some_and(|value| value.contains("compact"))
    };
    let topic = &log.topic_partition.topic;
    let is_known = log.dir.ends_with(CLUSTER_METADATA_DIR) || image.topics.topic(topic).is_some();
    log.was_compacted
        || !is_known
        || compacts(ConfigResource::topic(topic.clone()), "cleanup.policy")
        || compacts(ConfigResource::broker_default(), "log.cleanup.policy")
}

struct MetadataChecker<'a> {
    findings: &'a mut Vec<Finding>,
    loader: MetadataLoader,
    /// Whether all records were read. Otherwise the image may lack entries that exist.
    is_whole: bool,
    /// The end offset of the newest snapshot.
    loaded_to: i64,
}

impl MetadataChecker<'_> {
    fn found(&mut self, path: &Path, position: Option<u64>, problem: String) {
        self.is_whole = false;
        self.findings.push(Finding {
            path: path.to_owned(),
            position,
            problem,
            repair: Repair::None,
        });
    }

    /// Reports unreadable snapshots, and loads the newest readable one.
    fn read_snapshots(&mut self, paths: &[PathBuf]) -> Result<(), StorageError> {
        let id_of = |path: &PathBuf| SnapshotId::from_file_name(path.file_name()?.to_str()?);
        let mut newest: Option<(SnapshotId, Vec<MetadataRecord>)> = None;
        for path in paths {
            let Some(id) = id_of(path) else { continue };
            let snapshot = match Snapshot::parse(&Bytes::from(fs::read(path)?)) {
                Ok(snapshot) => snapshot,
                Err(error) => {
                    self.found(path, None, error.to_string());
                    continue;
                }
            };

            let records: Result<Vec<_>, _> = snapshot
                .values
                .into_iter()
                .map(|value| MetadataRecord::from_value(value).map(|(record, _)| record))
                .collect();

            match records {
                Ok(records) => {
                    newest = newest
                        .filter(|(newest, _)| *newest > id)
                        .or(Some((id, records)))
                }
                Err(error) => self.found(path, None, error.to_string()),
            }
        }

        // The snapshot at offset 0 holds only bootstrap records, not state.
        if let Some((id, records)) = newest.filter(|(id, _)| id.end_offset > 0) {
            self.loaded_to = id.end_offset;
            let provenance = Provenance {
                offset: id.end_offset - 1,
                epoch: id.epoch,
                timestamp_ms: 0,
            };
            self.is_whole &= self.loader.load_snapshot(&records, provenance).is_ok();
        }

        Ok(())
    }

    /// Reports unreadable records, and loads the batches after the newest snapshot into the image.
    fn read_segment(&mut self, path: &Path) -> Result<(), StorageError> {
        let log = LogFile::open(path)?;
        let mut batches = log.batches(0, u64::MAX);

        // Stop silently at a torn or invalid batch, which the log check has already reported.
        while let Ok(Some(batch)) = batches.next_batch() {
            if !batches.is_valid(&batch)? {
                self.is_whole = false;
                break;
            }
            if batch.header.is_control() {
                continue;
            }
            let Ok(bytes) = batches.bytes(&batch) else {
                break;
            };

            let Ok(view) = BatchView::parse(&bytes) else {
                break;
            };

            let mut records = Vec::new();
            for record in view.records().map_while(Result::ok) {
                match record.value.map(MetadataRecord::from_value) {
                    Some(Ok((record, _))) => records.push(record),
                    Some(Err(error)) => {
                        let problem = format!(
                            "the record at offset {} cannot be read: {error}",
                            record.offset
                        );
                        self.found(path, Some(batch.position), problem);
                    }
                    None => {}
                }
            }

            if batch.header.base_offset >= self.loaded_to && self.is_whole {
                let base_offset = batch.header.base_offset;
                let epoch = batch.header.partition_leader_epoch;
                let committed = CommittedBatch {
                    base_offset,
                    epoch,
                    timestamp_ms: batch.header.max_timestamp,
                    records: &records,
                };

                if let Err(error) = self.loader.load(&committed) {
                    self.found(
                        path,
                        Some(batch.position),
                        format!("the records from offset {base_offset} on do not fit: {error}"),
                    );
                }
            }
        }

        Ok(())
    }

    /// Reports an offset gap in a log whose offsets must be contiguous.
    fn report_gap(&mut self, log: &CheckedLog) {
        let Some((gap, count)) = &log.gap else { return };
        let more = if *count > 1 {
            format!(" (and {} more such places)", count - 1)
        } else {
            String::new()
        };
        let problem = format!(
            "offsets {} to {} are missing before it{more}, in a log that is not compacted",
            gap.first_offset, gap.last_offset
        );
        self.findings.push(Finding {
            path: gap.path.clone(),
            position: Some(gap.position),
            problem,
            repair: Repair::None,
        });
    }

    /// Checks that the log belongs to a partition that exists.
    fn check_log(&mut self, image: &MetadataImage, log: &CheckedLog) {
        let topic = &log.topic_partition.topic;
        let partition = log.topic_partition.partition;
        let id = partition_metadata::read(&log.dir).ok().flatten();
        let problem = match image.topics.topic(topic) {
            None => "the metadata knows no topic of this name".to_owned(),
            Some(known) if id.is_some_and(|id| id != known.id) => {
                format!(
                    "it belongs to a topic of the same name that is gone: the metadata's has the \
                     id {}",
                    known.id
                )
            }
            Some(known) if known.partition(partition).is_none() => {
                format!(
                    "the metadata's topic has {} partitions only",
                    known.partition_count()
                )
            }
            Some(_) => return,
        };

        self.findings.push(Finding {
            path: log.dir.clone(),
            position: None,
            problem,
            repair: Repair::SetAside,
        });
    }
}
