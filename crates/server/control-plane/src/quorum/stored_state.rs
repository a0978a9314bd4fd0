//! Reads and checks the whole metadata directory before anything in it changes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::format;
use ottla_log::metadata::image::{MetadataImage, ScramImage};
use ottla_log::metadata::record::{MetadataRecord, VersionedRecord};
use ottla_log::raft::log::RaftLogError;
use ottla_log::raft::quorum_state::QuorumState;
use ottla_log::raft::snapshot::SnapshotId;
use ottla_log::raft::voters::{KRAFT_VERSIONS, ReplicaKey, Voter, VoterSet};
use ottla_log::storage::fs;
use ottla_log::storage::meta_properties::MetaProperties;
use ottla_wire::common::uuid::Uuid;

use super::committed_offset::{COMMITTED_OFFSET, CommittedOffset};
use super::metadata_log::METADATA_DIR;
use super::recovery::RecoveredMetadata;
use super::segments::LogAfterSnapshot;
use super::snapshot_files::{SnapshotFiles, read_snapshot};
use super::{QuorumError, QuorumOptions, refusal, sole_node};

/// The file with the epoch, its leader and this node's vote.
pub(super) const QUORUM_STATE: &str = "quorum-state";

/// The validated content of a metadata directory.
pub(super) struct StoredQuorum {
    pub(super) meta: MetaProperties,
    pub(super) metadata_dir: PathBuf,
    pub(super) local: ReplicaKey,
    pub(super) snapshots: SnapshotFiles,
    /// The snapshots on disk, oldest first.
    pub(super) snapshot_ids: Vec<SnapshotId>,
    /// The state at the end of the log.
    pub(super) whole: RecoveredMetadata,
    /// The latest state known to be committed. With several voters this is the latest snapshot,
    /// because later records may still be truncated.
    pub(super) committed: RecoveredMetadata,
    pub(super) committed_offset: CommittedOffset,
    pub(super) read: LogAfterSnapshot,
    pub(super) bootstrap: Vec<VersionedRecord>,
    pub(super) quorum_state: Option<QuorumState>,
}

/// The metadata available to the rest of the node before the quorum starts.
pub struct StoredMetadata {
    pub image: MetadataImage,
    pub users: ScramImage,
    /// Whether this node is the only voter.
    pub is_alone: bool,
}

/// Returns the SCRAM users in the log or, in a new cluster, those of `kafka-storage format`.
pub(super) fn scram_users(image: &MetadataImage, bootstrap: &[VersionedRecord]) -> ScramImage {
    if image.features.metadata_version.is_some() {
        return image.scram.clone();
    }
    let mut formatted = MetadataDelta::new(Arc::default());
    for versioned in bootstrap {
        // Ignore errors: SCRAM records cannot fail, and the controller reports other failures.
        let _ = formatted.replay(&versioned.record);
    }
    formatted.next().scram.clone()
}

impl StoredQuorum {
    /// Reads and validates the metadata directory. `log_dirs` are the data directories.
    pub(super) fn read(
        options: &QuorumOptions,
        log_dirs: &[PathBuf],
    ) -> Result<StoredQuorum, QuorumError> {
        let dir = &options.metadata_log_dir;
        let node_id = options.node_id;
        let meta =
            MetaProperties::read(dir)?.ok_or_else(|| QuorumError::NotFormatted(dir.clone()))?;
        let directory_id = meta.directory_id.unwrap_or(Uuid::ZERO);
        let metadata_dir = dir.join(METADATA_DIR);
        let local = ReplicaKey {
            id: node_id,
            directory_id,
        };

        sole_node::check_no_marker(&metadata_dir)?;

        let quorum_state_path = metadata_dir.join(QUORUM_STATE);

        // A node that never joined also has a `quorum-state` file, but with no leader, vote or
        // voters.
        let mut was_voter = false;
        let quorum_state = match fs::read_if_exists(&quorum_state_path)? {
            Some(content) => {
                let text = String::from_utf8_lossy(&content);
                let state = QuorumState::parse(&text);
                let state = state.map_err(|source| QuorumError::QuorumState {
                    path: quorum_state_path.clone(),
                    source,
                })?;
                let voters = QuorumState::voters(&text);
                if !options.joins_others {
                    sole_node::check_quorum_state(&quorum_state_path, &state, &voters, node_id)?;
                }
                was_voter =
                    state.leader_id.is_some() || state.voted.is_some() || !voters.is_empty();
                Some(state)
            }
            None => None,
        };

        // Read this before the log, because a running node keeps committing during a check.
        let committed_offset = CommittedOffset::read(&metadata_dir)?;
        let mut whole = RecoveredMetadata::new();
        let snapshots = SnapshotFiles::new(metadata_dir.clone());
        let snapshot_ids: Vec<SnapshotId> =
            snapshots.list()?.into_iter().map(|(id, _)| id).collect();
        let newest = snapshot_ids.last().copied();
        let start_offset = newest.map_or(0, |id| id.end_offset);
        if let Some(id) = newest {
            whole.load_snapshot(&snapshots, id)?;
        }

        // Only the snapshot is known to be committed, while `whole` goes on to the end of the log.
        let mut committed = whole.clone();
        let read = whole.load_log(&metadata_dir, newest)?;
        if read.end_offset < committed_offset.get() {
            return Err(missing_committed_error(
                &metadata_dir,
                read.end_offset,
                committed_offset.get(),
            ));
        }

        if read.end_offset == 0 && !has_other_controllers(options, local, &whole) {
            sole_node::check_no_partitions(&metadata_dir, log_dirs)?;
        }

        if whole.voters.latest().is_none() {
            let voters = configured_voters(options, &whole, was_voter)?;
            whole.voters.load_snapshot(start_offset, 0, voters);
        } else if whole.voters.at(start_offset - 1).1.is_none() && !options.static_voters.is_empty()
        {
            // If the log's kraft.version upgrade is truncated, the static voters apply again.
            whole
                .voters
                .add_voters(start_offset - 1, options.static_voters.clone());
        }

        check_voters(options, local, &whole)?;
        // A single voter's log is never truncated by another leader.
        if whole
            .voters
            .latest()
            .is_some_and(|voters| voters.is_only(local))
        {
            committed = whole.clone();
        }

        refusal::check(whole.loader.next())?;
        if !options.joins_others {
            sole_node::check_brokers(dir, whole.loader.next(), node_id)?;
        }

        let bootstrap = match whole.loader.next().features.metadata_version {
            None => bootstrap_records(dir)?,
            Some(_) => format::bootstrap_records(),
        };
        refusal::check_bootstrap(&bootstrap)?;

        Ok(StoredQuorum {
            meta,
            metadata_dir,
            local,
            snapshots,
            snapshot_ids,
            whole,
            committed,
            committed_offset,
            read,
            bootstrap,
            quorum_state,
        })
    }
}

/// Returns the error for a log that lost committed records. A crash cannot cause that, so the log
/// is corrupt, and recovery would truncate everything after the corruption.
fn missing_committed_error(dir: &Path, end_offset: i64, committed_offset: i64) -> QuorumError {
    QuorumError::Log(RaftLogError::Failed(format!(
        "the metadata log in {} is damaged or incomplete at offset {end_offset}, but was committed \
         up to {committed_offset}; restore the directory, or delete its file {COMMITTED_OFFSET} to \
         cut the log there (a node of a cluster then fetches the rest again, a single node loses \
         it)",
        dir.display()
    )))
}

/// Returns whether a node with an empty log can get the metadata from others.
fn has_other_controllers(
    options: &QuorumOptions,
    local: ReplicaKey,
    metadata: &RecoveredMetadata,
) -> bool {
    match metadata
        .voters
        .latest()
        .or(Some(&options.static_voters).filter(|voters| !voters.is_empty()))
    {
        Some(voters) => !voters.is_only(local),
        None => options.joins_others && !options.bootstrap_servers.is_empty(),
    }
}

/// Returns the static voters (kraft.version 0), or `None` to use the bootstrap servers.
fn configured_voters(
    options: &QuorumOptions,
    metadata: &RecoveredMetadata,
    was_voter: bool,
) -> Result<Option<VoterSet>, QuorumError> {
    let dir = &options.metadata_log_dir;
    let node_id = options.node_id;
    if options.joins_others && !options.static_voters.is_empty() {
        if options.static_voters.is_only(ReplicaKey {
            id: node_id,
            directory_id: Uuid::ZERO,
        }) && let Some(election) = &metadata.last_election
        {
            sole_node::check_last_election(dir, election, node_id)?;
        }
        return Ok(Some(options.static_voters.clone()));
    }

    let was_alone = match &metadata.last_election {
        Some(election) => sole_node::check_last_election(dir, election, node_id),
        None if was_voter || !options.static_voters.is_empty() => Ok(()),
        None => Err(sole_node::no_voters_error(dir, node_id)),
    };

    match was_alone {
        Ok(()) if options.is_controller => {
            let key = ReplicaKey {
                id: node_id,
                directory_id: Uuid::ZERO,
            };
            Ok(Some(VoterSet::new([Voter {
                key,
                endpoints: vec![options.controller_endpoint.clone()],
                kraft_versions: KRAFT_VERSIONS,
            }])))
        }
        _ if options.joins_others && !options.bootstrap_servers.is_empty() => Ok(None),
        Ok(()) => Err(sole_node::no_voters_error(dir, node_id).into()),
        Err(error) => Err(error.into()),
    }
}

/// Checks that this node can be a part of the quorum that the log describes.
fn check_voters(
    options: &QuorumOptions,
    local: ReplicaKey,
    metadata: &RecoveredMetadata,
) -> Result<(), QuorumError> {
    let ids: BTreeSet<i32> = metadata
        .voters
        .latest()
        .into_iter()
        .flat_map(VoterSet::iter)
        .map(|voter| voter.key.id)
        .collect();

    if !options.joins_others {
        sole_node::check_voters(&options.metadata_log_dir, &ids, local.id)?;
    }

    let is_voter = metadata
        .voters
        .latest()
        .is_some_and(|voters| voters.contains(local));
    // The only voter has this node's id, but another directory id.
    match ids.len() == 1 && ids.contains(&local.id) && !is_voter {
        true => Err(QuorumError::OtherDirectory {
            node_id: local.id,
            directory_id: local.directory_id,
        }),
        false => Ok(()),
    }
}

/// Reads a new cluster's bootstrap records. Kafka 4.4 stores them in the snapshot at offset 0
/// (KIP-1170). Earlier releases and ottla use a separate file, which every release reads.
fn bootstrap_records(dir: &Path) -> Result<Vec<VersionedRecord>, QuorumError> {
    let first_snapshot = dir.join(METADATA_DIR).join(
        SnapshotId {
            end_offset: 0,
            epoch: 0,
        }
        .file_name(),
    );

    let records = if fs::exists(&first_snapshot) {
        read_records(&first_snapshot)?
    } else {
        Vec::new()
    };
    if !records.is_empty() {
        return Ok(records);
    }

    let own_file = dir.join(format::BOOTSTRAP);
    if fs::exists(&own_file) {
        read_records(&own_file)
    } else {
        Ok(format::bootstrap_records())
    }
}

fn read_records(path: &Path) -> Result<Vec<VersionedRecord>, QuorumError> {
    let file = || {
        path.file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned()
    };
    let values = read_snapshot(path)?.values.into_iter();
    let records = values.map(|value| match MetadataRecord::from_value(value) {
        Ok((record, version)) => Ok(VersionedRecord { record, version }),
        Err(source) => Err(QuorumError::SnapshotRecord {
            file: file(),
            source,
        }),
    });
    records.collect()
}
