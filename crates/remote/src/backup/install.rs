//! Writes restored logs, and the directories of a restored node.
//!
//! Invariant: each directory has the file [`UNFINISHED`] from before its first change until all are
//! durable. A node does not start on such a directory, and a restore clears no other.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::FutureExt;
use ottla_log::internal::tier::RemoteEnd;
use ottla_log::metadata::format::{Formatting, NewDirectory, bootstrap_records};
use ottla_log::metadata::record::VersionedRecord;
use ottla_log::raft::snapshot::Snapshot;
use ottla_log::raft::voters::VoterSet;
use ottla_log::storage::config::LogConfig;
use ottla_log::storage::fs;
use ottla_log::storage::log::Log;
use ottla_log::storage::log_dirs::{CLUSTER_METADATA_DIR, LogDirs, LogDirsOptions};
use ottla_log::storage::meta_properties::MetaProperties;
use ottla_wire::common::clock::SystemClock;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::Batches;

use super::cluster::values;
use super::partition::RestoredPartition;
use super::plan::{BROKER_EPOCH, Plan, SNAPSHOT};
use super::store::{Result, Store, blocking, failed, side_by_side};
use crate::OpenTxn;

/// The file that marks a directory while it is being restored. It holds the new cluster's id.
pub const UNFINISHED: &str = "restore-unfinished";

/// Creates the log of a partition. `time_ms` is that of the markers, which must be equal on all
/// replicas. The caller makes the log durable.
pub async fn create_log(store: &Store, dirs: &Arc<LogDirs>, partition: &RestoredPartition, time_ms: i64) -> Result<Arc<Log>> {
    let (dirs, restored) = (Arc::clone(dirs), Arc::new(partition.clone()));
    let filled = async {
        let planned = Arc::clone(&restored);
        let log = blocking(move || begin(&dirs, &planned)).await?;
        if let Some(index) = &partition.index {
            for number in 0..index.part_count() {
                let (part, log) = (index.part(store, number).await?, Arc::clone(&log));
                blocking(move || append(&log, &part)).await?;
            }
        }
        blocking(move || end(&log, &restored, time_ms).map(|()| log)).await
    };
    filled.await.map_err(|error| failed(format!("cannot restore {}: {error}", partition.name())))
}

fn begin(dirs: &LogDirs, partition: &RestoredPartition) -> Result<Arc<Log>> {
    // The log gets its topic's configs when the broker begins to serve it.
    let config = Arc::new(LogConfig { retention_ms: -1, retention_bytes: -1, ..LogConfig::default() });
    let log = dirs.create(&partition.name(), partition.topic_id, None, config).map_err(failed)?;
    if let Some((leader_epoch_checkpoint, producer_snapshot)) = partition.tiered.clone() {
        let end = RemoteEnd { next_offset: partition.end_offset, leader_epoch_checkpoint, producer_snapshot };
        log.continue_after(partition.log_start_offset, &end).map_err(failed)?;
    } else if partition.log_start_offset > 0 {
        log.truncate_fully_and_start_at(partition.log_start_offset).map_err(failed)?;
    }
    Ok(log)
}

/// Appends batch by batch, because those of a compacted log may lie too far apart for one segment.
fn append(log: &Log, batches: &[u8]) -> Result<()> {
    for batch in Batches::new(batches) {
        let batch = batch.map_err(failed)?;
        if batch.header().last_offset() >= log.log_start_offset() {
            log.append_as_follower(batch.bytes()).map_err(failed)?;
        }
    }
    log.update_high_watermark(log.log_end_offset());
    Ok(())
}

/// Ends the open transactions, of which no coordinator knows, and commits the log.
fn end(log: &Log, partition: &RestoredPartition, time_ms: i64) -> Result<()> {
    if log.log_end_offset() != partition.end_offset {
        return Err(failed(format!("it ends at {} instead of {}", log.log_end_offset(), partition.end_offset)));
    }
    let active = log.active_producers();
    for producer in &partition.producers {
        let Some(first_offset) = producer.open_since else { continue };
        let coordinator_epoch = active.iter().find(|it| it.producer_id == producer.id).map_or(0, |it| it.coordinator_epoch.max(0));
        let (producer_id, producer_epoch, is_aborted) = (producer.id, producer.epoch, producer.is_aborted);
        let open = OpenTxn { producer_id, producer_epoch, coordinator_epoch, first_offset, is_aborted };
        log.append_as_follower(&open.marker(log.log_end_offset(), partition.leader_epoch, time_ms).map_err(failed)?).map_err(failed)?;
    }
    log.update_high_watermark(log.log_end_offset());
    // The first batch may begin before the log does.
    log.maybe_increment_log_start_offset(partition.log_start_offset).map_err(failed)?;
    if log.last_stable_offset() < log.log_end_offset() {
        return Err(failed(format!("the transaction at offset {} has no end", log.last_stable_offset())));
    }
    Ok(())
}

/// A node's part in the quorum.
pub enum Quorum {
    /// It fetches the metadata from the voters.
    Observer,
    /// It is in `controller.quorum.voters`.
    Static,
    Dynamic(VoterSet),
}

/// A node of the restored cluster.
pub struct Node {
    pub id: i32,
    pub is_broker: bool,
    pub log_dirs: Vec<PathBuf>,
    pub metadata_log_dir: PathBuf,
    pub quorum: Quorum,
}

impl Node {
    fn metadata_only_dir(&self) -> Option<&PathBuf> {
        Some(&self.metadata_log_dir).filter(|dir| !self.log_dirs.contains(dir))
    }

    pub fn dirs(&self) -> impl Iterator<Item = &PathBuf> {
        self.log_dirs.iter().chain(self.metadata_only_dir())
    }

    /// Writes the node's directories, which the caller has claimed. `users` are added to the metadata.
    pub async fn restore(&self, store: &Store, plan: &Plan, users: &[VersionedRecord]) -> Result<()> {
        self.format(plan, users)?;
        if !self.is_broker {
            return Ok(());
        }
        let options = || LogDirsOptions {
            dirs: self.log_dirs.clone(),
            metadata_only_dir: self.metadata_only_dir().cloned(),
            node_id: self.id,
            clock: SystemClock::shared(),
            recovery_threads_per_data_dir: 1,
            producer_id_expiration_ms: i64::from(i32::MAX),
            progress: Arc::default(),
        };
        let (dirs, image) = (Arc::new(LogDirs::open(options()).map_err(failed)?), plan.metadata.image()?);
        dirs.load(&|_| Arc::default());
        let is_own =
            |it: &&RestoredPartition| image.topics.partition(&it.topic, it.partition).is_some_and(|it| it.replicas.contains(&self.id));
        let parts = plan.partitions.iter().filter(is_own).map(|it| create_log(store, &dirs, it, plan.metadata.time_ms).boxed()).collect();
        side_by_side(32, parts).await?;
        dirs.checkpoint_high_watermarks();
        dirs.shutdown(BROKER_EPOCH);
        // A shutdown reports no failure, but it leaves the epoch only if all is durable.
        if dirs.has_offline_directory() || LogDirs::open(options()).map_err(failed)?.previous_broker_epoch() != BROKER_EPOCH {
            return Err(failed(format!("the logs of node {} could not be synced; check its disks and run the restore again", self.id)));
        }
        Ok(())
    }

    fn format(&self, plan: &Plan, users: &[VersionedRecord]) -> Result<()> {
        let voters = if let Quorum::Dynamic(voters) = &self.quorum { Some(voters.clone()) } else { None };
        let (mut random, kraft_version, time_ms) = (Random::from_entropy(), i16::from(voters.is_some()), plan.metadata.time_ms);
        let new = self.dirs().map(|path| {
            let is_metadata = *path == self.metadata_log_dir;
            let voter = voters.as_ref().filter(|_| is_metadata).and_then(|voters| voters.get(self.id));
            NewDirectory {
                path: path.clone(),
                id: voter.map_or_else(|| Uuid::random(&mut random), |voter| voter.key.directory_id),
                is_metadata,
            }
        });
        let (cluster_id, now_ms) = (plan.cluster_id.clone(), SystemClock::shared().now_ms());
        let formatting = Formatting { cluster_id, node_id: self.id, bootstrap: bootstrap_records(), kraft_version, voters: None, now_ms };
        formatting.write(&new.collect::<Vec<_>>()).map_err(failed)?;
        if matches!(self.quorum, Quorum::Observer) {
            return Ok(());
        }
        let values = [plan.metadata.records.clone(), values(users)?].concat();
        let snapshot = Snapshot { last_contained_log_timestamp_ms: time_ms, kraft_version, voters, values };
        let (bytes, dir) = (snapshot.to_bytes(SNAPSHOT.epoch, time_ms).map_err(failed)?, self.metadata_log_dir.join(CLUSTER_METADATA_DIR));
        fs::create_dir_all(&dir).and_then(|()| fs::write_atomically(&dir.join(SNAPSHOT.file_name()), &bytes)).map_err(failed)?;
        fs::sync_dir(&self.metadata_log_dir).map_err(failed)
    }
}

/// Follows the cluster's id in [`UNFINISHED`] once nothing is left but to remove these files.
const WHOLE: &str = " whole";

/// What a restore finds in its directories.
#[derive(Debug, PartialEq, Eq)]
pub enum Found {
    Nothing,
    /// A restore as this cluster was interrupted.
    Unfinished(String),
    /// It was interrupted while it removed its marks.
    Whole(String),
}

/// Returns the entries of a directory but for the mark and for what a new file system has.
fn content(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut entries = if fs::exists(dir) { fs::list(dir).map_err(failed)? } else { Vec::new() };
    entries.retain(|entry| !entry.ends_with("lost+found") && !entry.ends_with(UNFINISHED));
    Ok(entries)
}

/// Fails if a directory has anything that an unfinished restore has not put there.
pub fn inspect(dirs: &[&PathBuf]) -> Result<Found> {
    let (mut found, mut used) = (Found::Nothing, Vec::<&PathBuf>::new());
    for dir in dirs {
        let mark = fs::read_if_exists(&dir.join(UNFINISHED)).map_err(failed)?.unwrap_or_default();
        let mark = String::from_utf8_lossy(&mark);
        match mark.strip_suffix(WHOLE) {
            _ if mark.is_empty() => used.extend((!content(dir)?.is_empty()).then_some(*dir)),
            Some(_) if matches!(found, Found::Unfinished(_)) => {}
            Some(id) => found = Found::Whole(id.to_owned()),
            None => found = Found::Unfinished(mark.to_string()),
        }
    }
    if let Found::Whole(id) = &found {
        if dirs.iter().all(|dir| MetaProperties::read(dir).ok().flatten().is_some_and(|meta| meta.cluster_id == *id)) {
            return Ok(found);
        }
        found = Found::Unfinished(id.clone());
    }
    match used.first() {
        Some(dir) => Err(failed(format!(
            "{} is not empty, and a restore overwrites nothing; move it away, or name another directory",
            dir.display()
        ))),
        None => Ok(found),
    }
}

/// The marks in the directories of a restore. Each is locked, so that a second restore stays out.
pub struct Claim(Vec<(PathBuf, File)>);

impl Claim {
    /// Marks the directories, and clears what an interrupted restore has left in them.
    pub fn new(dirs: &[&PathBuf], cluster_id: &str) -> Result<Claim> {
        inspect(dirs)?;
        let mut claim = Claim(Vec::new());
        for dir in dirs {
            let path = dir.join(UNFINISHED);
            let file = fs::create_dir_all(dir).and_then(|()| fs::open_or_create(&path)).map_err(failed)?;
            if !fs::try_lock(&file, &path).map_err(failed)? {
                return Err(failed(format!("another restore is writing to {}; wait for it", dir.display())));
            }
            claim.0.push((path, file));
        }
        claim.write(cluster_id)?;
        for dir in dirs {
            fs::sync_dir(dir).map_err(failed)?;
            // One directory of a node may lie in another.
            for entry in content(dir)?.iter().filter(|entry| !dirs.iter().any(|dir| dir.starts_with(entry))) {
                if fs::is_dir(entry) { fs::remove_dir_all(entry) } else { fs::remove_file(entry) }.map_err(failed)?;
            }
        }
        Ok(claim)
    }

    fn write(&self, text: &str) -> Result<()> {
        for (path, file) in &self.0 {
            fs::write_at(file, path, text.as_bytes(), 0).map_err(failed)?;
            fs::set_len(file, path, text.len() as u64).and_then(|()| fs::sync(file, path)).map_err(failed)?;
        }
        Ok(())
    }

    pub fn finish(self, dirs: &[&PathBuf], cluster_id: &str) -> Result<()> {
        self.write(&format!("{cluster_id}{WHOLE}"))?;
        remove_marks(dirs)
    }
}

/// Lets nodes start on directories that are whole.
pub fn remove_marks(dirs: &[&PathBuf]) -> Result<()> {
    dirs.iter().try_for_each(|dir| fs::remove_file(&dir.join(UNFINISHED)).and_then(|()| fs::sync_dir(dir))).map_err(failed)
}
