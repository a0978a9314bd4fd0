//! Writes the directories of restored nodes.
//!
//! Invariant: each directory has [`IN_PROGRESS_MARKER`] from before its first change until all are
//! durable. No node starts on a marked directory, and a restore clears only marked directories.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::FutureExt;
use ottla_log::metadata::format::{FORMAT_PERMIT, Formatting, NewDirectory, bootstrap_records};
use ottla_log::metadata::record::VersionedRecord;
use ottla_log::raft::snapshot::Snapshot;
use ottla_log::raft::voters::VoterSet;
use ottla_log::storage::fs;
use ottla_log::storage::log_dirs::{CLUSTER_METADATA_DIR, LogDirs, LogDirsOptions};
use ottla_log::storage::meta_properties::MetaProperties;
use ottla_wire::common::clock::SystemClock;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;

use super::cluster::{Backup, encode_records};
use super::plan::{BROKER_EPOCH, INITIAL_SNAPSHOT_ID, RestorePlan, has_cluster_run};
use super::replicas::{self, LiveCluster};
use super::store::{Result, Store, backup_error, run_concurrently};

/// The file that marks a directory while it is being restored. It holds the new cluster's id.
pub const IN_PROGRESS_MARKER: &str = "restore-unfinished";

/// A restored node's role in the metadata quorum.
pub enum QuorumRole {
    /// The node does not vote, and fetches the metadata from the voters.
    Observer,
    /// The node is a static voter in `controller.quorum.voters`.
    Static,
    Dynamic(VoterSet),
}

/// A node of the restored cluster.
pub struct Node {
    pub id: i32,
    pub is_broker: bool,
    pub log_dirs: Vec<PathBuf>,
    pub metadata_log_dir: PathBuf,
    pub quorum: QuorumRole,
}

impl Node {
    fn metadata_only_dir(&self) -> Option<&PathBuf> {
        Some(&self.metadata_log_dir).filter(|dir| !self.log_dirs.contains(dir))
    }

    pub fn dirs(&self) -> impl Iterator<Item = &PathBuf> {
        self.log_dirs.iter().chain(self.metadata_only_dir())
    }

    fn open(&self) -> Result<LogDirs> {
        let options = LogDirsOptions {
            dirs: self.log_dirs.clone(),
            metadata_only_dir: self.metadata_only_dir().cloned(),
            node_id: self.id,
            clock: SystemClock::shared(),
            recovery_threads_per_data_dir: 1,
            producer_id_expiration_ms: i64::from(i32::MAX),
            progress: Arc::default(),
        };
        LogDirs::open(options).map_err(backup_error)
    }

    fn close(&self, dirs: &LogDirs) -> Result<()> {
        dirs.checkpoint_high_watermarks();
        dirs.shutdown(BROKER_EPOCH);
        // Shutdown returns no errors, so check the broker epoch, which it writes only on success.
        if dirs.has_offline_directory() || self.open()?.previous_broker_epoch() != BROKER_EPOCH {
            return Err(backup_error(format!(
                "the logs of node {} could not be synced; check its disks and run the restore \
                 again",
                self.id
            )));
        }
        Ok(())
    }

    /// Formats the node's directories. Unless it is an observer, also writes the restored metadata
    /// and `users` as its first snapshot.
    fn format(&self, plan: &RestorePlan, users: &[VersionedRecord]) -> Result<()> {
        let voters = if let QuorumRole::Dynamic(voters) = &self.quorum {
            Some(voters.clone())
        } else {
            None
        };
        let mut random = Random::from_entropy();
        let kraft_version = i16::from(voters.is_some());
        let time_ms = plan.metadata.time_ms;

        let new = self.dirs().map(|path| {
            let is_metadata = *path == self.metadata_log_dir;
            let voter = voters
                .as_ref()
                .filter(|_| is_metadata)
                .and_then(|voters| voters.get(self.id));
            NewDirectory {
                path: path.clone(),
                id: voter.map_or_else(|| Uuid::random(&mut random), |voter| voter.key.directory_id),
                is_metadata,
            }
        });

        let cluster_id = plan.cluster_id.clone();
        let now_ms = SystemClock::shared().now_ms();
        let formatting = Formatting {
            cluster_id,
            node_id: self.id,
            bootstrap: bootstrap_records(),
            kraft_version,
            voters: None,
            now_ms,
        };

        formatting
            .write(&new.collect::<Vec<_>>())
            .map_err(backup_error)?;
        if matches!(self.quorum, QuorumRole::Observer) {
            return Ok(());
        }

        let values = [plan.metadata.records.clone(), encode_records(users)?].concat();
        let snapshot = Snapshot {
            last_contained_log_timestamp_ms: time_ms,
            kraft_version,
            voters,
            values,
        };
        let bytes = snapshot
            .to_bytes(INITIAL_SNAPSHOT_ID.epoch, time_ms)
            .map_err(backup_error)?;
        let dir = self.metadata_log_dir.join(CLUSTER_METADATA_DIR);
        fs::create_dir_all(&dir)
            .and_then(|()| fs::write_atomically(&dir.join(INITIAL_SNAPSHOT_ID.file_name()), &bytes))
            .map_err(backup_error)?;
        fs::sync_dir(&self.metadata_log_dir).map_err(backup_error)
    }
}

/// Restores the nodes' directories, which the caller has locked. Adds `users` to the metadata.
///
/// A read-only copy does not own the bucket, so it may find newer backups, and updates `plan`.
pub async fn restore(
    store: &Store,
    nodes: &[Node],
    plan: &mut RestorePlan,
    users: &[VersionedRecord],
    is_copy: bool,
) -> Result<()> {
    let mut brokers = Vec::new();
    for node in nodes {
        node.format(plan, users)?;
        if node.is_broker {
            let dirs = Arc::new(node.open()?);
            dirs.load(&|_| Arc::default());
            brokers.push((node, dirs));
        }
    }

    let (running, live_image) = match is_copy {
        true => (Some(LiveCluster::OldCluster), None),
        false if has_cluster_run(store, &plan.cluster_id).await? => (
            Some(LiveCluster::NewCluster),
            Some(
                Backup::load(store, &plan.cluster_id)
                    .await?
                    .metadata
                    .image()?,
            ),
        ),
        false => (None, None),
    };

    let image = plan.metadata.image()?;
    let time_ms = plan.metadata.time_ms;
    let mut parts = Vec::new();
    let mut partitions: Vec<_> = plan.partitions.iter_mut().collect();

    // Skip topics deleted since, whose backups are removed after the grace period.
    partitions.retain(|partition| {
        live_image
            .as_ref()
            .is_none_or(|live_image| live_image.topics.topic_by_id(partition.topic_id).is_some())
    });

    // Read source offsets first, because a newer backup of them would be unusable.
    partitions.sort_by_key(|partition| !partition.has_source_offsets);

    for partition in partitions {
        let Some(placed) = image
            .topics
            .partition(&partition.topic, partition.partition)
        else {
            continue;
        };

        let dirs: Vec<_> = brokers
            .iter()
            .filter(|(node, _)| placed.replicas.contains(&node.id))
            .map(|(_, dirs)| Arc::clone(dirs))
            .collect();

        if !dirs.is_empty() {
            parts.push(
                async move {
                    replicas::create_logs(store, dirs, partition, time_ms, running)
                        .await
                        .map(drop)
                }
                .boxed(),
            );
        }
    }

    run_concurrently(32, parts).await?;
    brokers.iter().try_for_each(|(node, dirs)| node.close(dirs))
}

/// Appended to the cluster id in [`IN_PROGRESS_MARKER`] when only the markers remain to be removed.
const COMPLETE_SUFFIX: &str = " whole";

/// The state of any earlier restore in the target directories.
#[derive(Debug, PartialEq, Eq)]
pub enum RestoreState {
    Nothing,
    /// A restore with this new cluster id was interrupted.
    Unfinished(String),
    /// The restore was complete, but interrupted while removing its marker files.
    Whole(String),
}

/// Lists a directory, ignoring the marker file and entries such as `lost+found`.
fn list_data_entries(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut entries = if fs::exists(dir) {
        fs::list(dir).map_err(backup_error)?
    } else {
        Vec::new()
    };
    let ignored = ["lost+found", IN_PROGRESS_MARKER, FORMAT_PERMIT];
    entries.retain(|entry| !ignored.iter().any(|name| entry.ends_with(name)));
    Ok(entries)
}

/// Detects an interrupted restore. Fails if a directory contains any other data.
pub fn detect_restore_state(dirs: &[&PathBuf]) -> Result<RestoreState> {
    let mut found = RestoreState::Nothing;
    let mut non_empty_dirs = Vec::<&PathBuf>::new();
    for dir in dirs {
        let mark = fs::read_if_exists(&dir.join(IN_PROGRESS_MARKER))
            .map_err(backup_error)?
            .unwrap_or_default();
        let mark = String::from_utf8_lossy(&mark);
        // A marker has the new cluster id, followed by the suffix once the restore is complete. One
        // unfinished directory makes the whole restore unfinished.
        match mark.strip_suffix(COMPLETE_SUFFIX) {
            _ if mark.is_empty() => {
                non_empty_dirs.extend((!list_data_entries(dir)?.is_empty()).then_some(*dir))
            }
            Some(_) if matches!(found, RestoreState::Unfinished(_)) => {}
            Some(id) => found = RestoreState::Whole(id.to_owned()),
            None => found = RestoreState::Unfinished(mark.to_string()),
        }
    }

    if let RestoreState::Whole(id) = &found {
        if dirs.iter().all(|dir| {
            MetaProperties::read(dir)
                .ok()
                .flatten()
                .is_some_and(|meta| meta.cluster_id == *id)
        }) {
            return Ok(found);
        }
        found = RestoreState::Unfinished(id.clone());
    }

    match non_empty_dirs.first() {
        Some(dir) => Err(backup_error(format!(
            "{} is not empty, and a restore overwrites nothing; move it away, or name another \
             directory",
            dir.display()
        ))),
        None => Ok(found),
    }
}

/// The marker files of a restore's directories, locked to exclude a second restore.
pub struct RestoreLock(Vec<(PathBuf, File)>);

impl RestoreLock {
    /// Marks the directories, and clears what an interrupted restore has left in them.
    pub fn new(dirs: &[&PathBuf], cluster_id: &str) -> Result<RestoreLock> {
        detect_restore_state(dirs)?;
        let mut claim = RestoreLock(Vec::new());
        for dir in dirs {
            let path = dir.join(IN_PROGRESS_MARKER);
            let file = fs::create_dir_all(dir)
                .and_then(|()| fs::open_or_create(&path))
                .map_err(backup_error)?;
            if !fs::try_lock(&file, &path).map_err(backup_error)? {
                return Err(backup_error(format!(
                    "another restore is writing to {}; wait for it",
                    dir.display()
                )));
            }
            claim.0.push((path, file));
        }

        claim.write(cluster_id)?;
        for dir in dirs {
            fs::sync_dir(dir).map_err(backup_error)?;
            // Do not delete a configured directory that is nested in this directory.
            for entry in list_data_entries(dir)?
                .iter()
                .filter(|entry| !dirs.iter().any(|dir| dir.starts_with(entry)))
            {
                if fs::is_dir(entry) {
                    fs::remove_dir_all(entry)
                } else {
                    fs::remove_file(entry)
                }
                .map_err(backup_error)?;
            }
        }

        Ok(claim)
    }

    fn write(&self, text: &str) -> Result<()> {
        for (path, file) in &self.0 {
            fs::write_at(file, path, text.as_bytes(), 0).map_err(backup_error)?;
            fs::set_len(file, path, text.len() as u64)
                .and_then(|()| fs::sync(file, path))
                .map_err(backup_error)?;
        }
        Ok(())
    }

    pub fn finish(self, dirs: &[&PathBuf], cluster_id: &str) -> Result<()> {
        self.write(&format!("{cluster_id}{COMPLETE_SUFFIX}"))?;
        remove_marker_files(dirs)
    }
}

/// Removes the marker files from fully restored directories, so that nodes can start.
pub fn remove_marker_files(dirs: &[&PathBuf]) -> Result<()> {
    dirs.iter()
        .try_for_each(|dir| {
            fs::remove_file(&dir.join(IN_PROGRESS_MARKER)).and_then(|()| fs::sync_dir(dir))
        })
        .map_err(backup_error)
}
