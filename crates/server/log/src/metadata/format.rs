//! Formats the directories of a new node as `kafka-storage format` of Kafka 4.3 does. Used by that
//! tool, and by a broker that starts with new directories.
//!
//! Invariant: `meta.properties` is written last, so a directory that has it is completely
//! formatted.
//! Source: Kafka's `Formatter`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_wire::common::clock::Clock;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::messages::{FeatureLevelRecord, ProducerIdsRecord};

use super::features;
use super::record::VersionedRecord;
use crate::raft::snapshot::{Snapshot, SnapshotId};
use crate::raft::voters::{KRAFT_VERSIONS, ReplicaKey, Voter, VoterEndpoint, VoterSet};
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::log_dirs::{CLUSTER_METADATA_DIR, java_date};
use crate::storage::meta_properties::{META_PROPERTIES, MetaProperties};

/// The name of the file with a new cluster's bootstrap metadata records.
pub const BOOTSTRAP: &str = "bootstrap.checkpoint";

/// The properties of a new node.
#[derive(Clone)]
pub struct FormatOptions {
    /// `log.dirs`, and `metadata.log.dir` if it is not one of them.
    pub log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`, which is one of `log_dirs`.
    pub metadata_log_dir: PathBuf,
    pub node_id: i32,
    /// The cluster id, or `None` to generate a random id.
    pub cluster_id: Option<String>,
    /// The controller endpoint recorded for the single voter. Required even if it is never bound.
    pub controller_endpoint: VoterEndpoint,
    pub clock: Arc<dyn Clock>,
}

/// Why directories cannot be formatted or used.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(
        "{path} is not formatted, but other log directories are; is a disk not mounted?",
        path = path.display()
    )]
    PartlyFormatted { path: PathBuf },
    #[error(
        "{path} holds logs but no {META_PROPERTIES}; refusing to format it",
        path = path.display()
    )]
    HoldsLogs { path: PathBuf },
    #[error("cannot write {what}: {reason}")]
    Unwritable { what: &'static str, reason: String },
}

/// The file with which a package allows its node to format once. It is not data.
pub const FORMAT_PERMIT: &str = ".may-format";

/// Returns whether all directories are unformatted and safe to format. Changes nothing.
pub fn needs_formatting(options: &FormatOptions) -> Result<bool, FormatError> {
    let is_formatted = |dir: &PathBuf| fs::exists(&dir.join(META_PROPERTIES));
    let missing: Vec<&PathBuf> = options
        .log_dirs
        .iter()
        .filter(|dir| !is_formatted(dir))
        .collect();

    if missing.is_empty() {
        return Ok(false);
    }
    if missing.len() < options.log_dirs.len() {
        for dir in missing {
            // An unreadable directory might already be formatted. It goes offline when it is
            // opened.
            let is_readable = fs::size(&dir.join(META_PROPERTIES)).is_ok();
            if is_readable {
                return Err(FormatError::PartlyFormatted { path: dir.clone() });
            }
        }
        return Ok(false);
    }

    for dir in &options.log_dirs {
        if fs::is_dir(dir) && holds_logs(dir)? {
            return Err(FormatError::HoldsLogs { path: dir.clone() });
        }
    }

    Ok(true)
}

/// Formats the directories if none of them is formatted yet. Returns whether it did.
pub fn format_if_new(options: &FormatOptions, random: &mut Random) -> Result<bool, FormatError> {
    format_if_new_with(options, bootstrap_records(), random)
}

/// Like [`format_if_new`], with the given bootstrap records.
pub fn format_if_new_with(
    options: &FormatOptions,
    bootstrap: Vec<VersionedRecord>,
    random: &mut Random,
) -> Result<bool, FormatError> {
    if !needs_formatting(options)? {
        return Ok(false);
    }

    let directories: Vec<NewDirectory> = options
        .log_dirs
        .iter()
        .map(|dir| NewDirectory {
            path: dir.clone(),
            id: Uuid::random(random),
            is_metadata: *dir == options.metadata_log_dir,
        })
        .collect();

    let voter = directories
        .iter()
        .find(|directory| directory.is_metadata)
        .map(|directory| Voter {
            key: ReplicaKey {
                id: options.node_id,
                directory_id: directory.id,
            },
            endpoints: vec![options.controller_endpoint.clone()],
            kraft_versions: KRAFT_VERSIONS,
        });

    let formatting = Formatting {
        cluster_id: options
            .cluster_id
            .clone()
            .unwrap_or_else(|| Uuid::random(random).to_string()),
        node_id: options.node_id,
        bootstrap,
        kraft_version: 1,
        voters: Some(VoterSet::new(voter)),
        now_ms: options.clock.now_ms(),
    };
    formatting.write(&directories)?;
    Ok(true)
}

/// The content of a node's new directories.
pub struct Formatting {
    pub cluster_id: String,
    pub node_id: i32,
    /// The bootstrap metadata records.
    pub bootstrap: Vec<VersionedRecord>,
    pub kraft_version: i16,
    /// The initial voters, or `None` for a static quorum or a node that joins later.
    pub voters: Option<VoterSet>,
    /// Milliseconds since 1970.
    pub now_ms: i64,
}

/// A directory to format, which may exist already.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewDirectory {
    pub path: PathBuf,
    pub id: Uuid,
    /// The directory holds the metadata log.
    pub is_metadata: bool,
}

impl Formatting {
    /// Formats the directories crash-safely: all files are written to every directory before any
    /// directory is atomically marked as formatted.
    pub fn write(&self, directories: &[NewDirectory]) -> Result<(), FormatError> {
        let bootstrap = self.bootstrap_bytes()?;

        // All new files become durable together. Then one rename per directory marks it as
        // formatted.
        let mut unsynced: Vec<PathBuf> = Vec::new();
        let mut renames: Vec<(PathBuf, PathBuf)> = Vec::new();
        let date = java_date(self.now_ms);

        for directory in directories {
            let dir = &directory.path;
            fs::create_dir_all(dir)?;
            fs::write(&dir.join(BOOTSTRAP), &bootstrap)?;

            let meta = MetaProperties {
                cluster_id: self.cluster_id.clone(),
                node_id: self.node_id,
                directory_id: Some(directory.id),
            };
            let path = dir.join(META_PROPERTIES);
            let tmp = fs::with_suffix(&path, ".tmp");
            fs::write(&tmp, meta.to_text(&date).as_bytes())?;
            unsynced.extend([dir.join(BOOTSTRAP), tmp.clone()]);
            renames.push((tmp, path));

            if directory.is_metadata
                && let Some(voters) = &self.voters
            {
                let metadata_dir = dir.join(CLUSTER_METADATA_DIR);
                let snapshot_path = self.write_first_snapshot(&metadata_dir, voters)?;
                unsynced.extend([snapshot_path, metadata_dir]);
            }
        }

        // Also sync the parents, so that all directories exist before any is marked as formatted.
        let dirs: Vec<&Path> = directories
            .iter()
            .map(|directory| directory.path.as_path())
            .collect();
        let mut dirs_and_parents: Vec<&Path> = dirs
            .iter()
            .filter_map(|dir| dir.parent())
            .filter(|parent| !parent.as_os_str().is_empty())
            .collect();
        dirs_and_parents.extend(&dirs);
        dirs_and_parents.sort_unstable();
        dirs_and_parents.dedup();
        unsynced.extend(dirs_and_parents.iter().map(|dir| dir.to_path_buf()));
        fs::sync_together(&unsynced)?;

        for (tmp, path) in &renames {
            fs::rename_unsynced(tmp, path)?;
        }
        fs::sync_together(&dirs)?;
        Ok(())
    }

    /// Returns the content of [`BOOTSTRAP`].
    fn bootstrap_bytes(&self) -> Result<Vec<u8>, FormatError> {
        let values = self
            .bootstrap
            .iter()
            .map(VersionedRecord::to_value)
            .collect::<Result<_, _>>()
            .map_err(|error| unwritable(BOOTSTRAP, error))?;
        let snapshot = Snapshot {
            values,
            ..Snapshot::default()
        };
        snapshot
            .to_bytes(0, self.now_ms)
            .map_err(|error| unwritable(BOOTSTRAP, error))
    }

    /// Writes the snapshot with the initial voters, without a sync, and returns its path.
    fn write_first_snapshot(
        &self,
        metadata_dir: &Path,
        voters: &VoterSet,
    ) -> Result<PathBuf, FormatError> {
        fs::create_dir_all(metadata_dir)?;
        let snapshot = Snapshot {
            last_contained_log_timestamp_ms: self.now_ms,
            kraft_version: self.kraft_version,
            voters: Some(voters.clone()),
            values: Vec::new(),
        };
        let content = snapshot
            .to_bytes(0, self.now_ms)
            .map_err(|error| unwritable("the first snapshot", error))?;
        let id = SnapshotId {
            end_offset: 0,
            epoch: 0,
        };
        let path = metadata_dir.join(id.file_name());

        // An earlier attempt may have left this file, which is read-only.
        fs::remove_file(&path)?;
        fs::write(&path, &content)?;
        fs::make_read_only(&path)?;
        Ok(path)
    }
}

/// Returns whether an unformatted directory contains logs, in which case the node is not new.
fn holds_logs(dir: &Path) -> Result<bool, StorageError> {
    for path in fs::list(dir)?.iter().filter(|path| fs::is_dir(path)) {
        let is_log = crate::storage::log::parse_topic_partition_name(path).is_some();
        // A metadata directory may have lost its segments and still record an epoch in which this
        // node has voted.
        let is_of_log = |file: &PathBuf| {
            file.extension().is_some_and(|extension| extension == "log")
                || file.ends_with("quorum-state")
        };
        if is_log && fs::list(path)?.iter().any(is_of_log) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the feature levels of a new cluster.
pub fn bootstrap_records() -> Vec<VersionedRecord> {
    let levels = features::NEW_CLUSTER.iter();
    let record = |&(name, feature_level): &(&str, i16)| FeatureLevelRecord {
        name: name.to_owned(),
        feature_level,
        ..Default::default()
    };
    levels
        .map(|level| VersionedRecord::new(record(level), 0))
        .collect()
}

/// Returns the bootstrap records of a cluster that `ottla serve` creates.
///
/// An ephemeral cluster's producer ids start at a random block. A producer that outlives the
/// previous cluster at this address keeps its id, and if another producer got the same one, the
/// brokers would drop batches as duplicates. Other clusters start at 0, because backups compare
/// the next id to detect a reset.
pub fn serve_bootstrap_records(is_ephemeral: bool, random: &mut Random) -> Vec<VersionedRecord> {
    /// With 1,000 ids in a block, an id has at most ten digits, so the tools' tables keep their
    /// widths. It must stay below 2^40, which marks a restored cluster.
    const BLOCKS: u64 = 9_000_000;

    let mut records = bootstrap_records();
    if is_ephemeral {
        let first_block = ProducerIdsRecord {
            broker_id: -1,
            broker_epoch: -1,
            next_producer_id: random.below(BLOCKS) as i64 * 1000,
            ..Default::default()
        };
        records.push(VersionedRecord::new(first_block, 0));
    }
    records
}

fn unwritable(what: &'static str, error: impl ToString) -> FormatError {
    FormatError::Unwritable {
        what,
        reason: error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::common::clock::ManualClock;

    fn options(dir: &Path) -> FormatOptions {
        FormatOptions {
            log_dirs: vec![dir.join("a"), dir.join("b")],
            metadata_log_dir: dir.join("a"),
            node_id: 1,
            cluster_id: None,
            controller_endpoint: VoterEndpoint {
                name: "CONTROLLER".to_owned(),
                host: "localhost".to_owned(),
                port: 9093,
            },
            clock: Arc::new(ManualClock::new(1_795_429_724_112)),
        }
    }

    #[test]
    fn directories_are_formatted_once() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let options = options(dir.path());
        assert!(format_if_new(&options, &mut Random::new(1)).expect("formatted"));
        let a = MetaProperties::read(&dir.path().join("a"))
            .expect("read")
            .expect("formatted");
        let b = MetaProperties::read(&dir.path().join("b"))
            .expect("read")
            .expect("formatted");
        assert_eq!((a.node_id, &a.cluster_id), (1, &b.cluster_id));
        assert_ne!(a.directory_id, b.directory_id);
        assert!(!format_if_new(&options, &mut Random::new(2)).expect("left alone"));
        assert_eq!(
            MetaProperties::read(&dir.path().join("a")).expect("read"),
            Some(a)
        );
        assert_eq!(java_date(1_795_429_724_112), "Mon Nov 23 10:28:44 UTC 2026");
    }

    #[test]
    fn a_missing_disk_is_not_formatted() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let options = options(dir.path());
        format_if_new(&options, &mut Random::new(1)).expect("formatted");
        std::fs::remove_dir_all(dir.path().join("b")).expect("removed");
        let error = format_if_new(&options, &mut Random::new(1)).expect_err("refused");
        assert!(matches!(error, FormatError::PartlyFormatted { .. }));
    }

    #[test]
    fn logs_without_meta_properties_are_left_alone() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let partition = dir.path().join("a/orders-0");
        std::fs::create_dir_all(&partition).expect("created");
        std::fs::write(partition.join("00000000000000000000.log"), b"").expect("written");
        let error = format_if_new(&options(dir.path()), &mut Random::new(1)).expect_err("refused");
        assert!(matches!(error, FormatError::HoldsLogs { .. }));
    }
}
