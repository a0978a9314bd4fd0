//! Distinguishes a missing disk from a new, empty one.
//!
//! Kafka never formats a directory itself, so it cannot start without its disk. A single ottla node
//! formats empty directories, which could also be unmounted disks. These are detected from
//! `/etc/fstab` ([`mounts`]) or from the location recorded by an earlier startup ([`notes`]). The
//! deb's node needs no such evidence, because it formats only once ([`permit`]).
//!
//! Invariant: only positive evidence of a missing disk prevents startup, never an I/O error here.

mod mounts;
mod notes;
mod permit;

use std::path::{Path, PathBuf};

use anyhow::bail;
use ottla_control_plane::config::BrokerConfig;
use ottla_log::storage::fs;
use ottla_log::storage::meta_properties::{META_PROPERTIES, MetaProperties};
use tracing::{info, warn};

use self::mounts::Mounts;
use self::notes::LocationNotes;
pub(super) use self::permit::FormatPermit;
use super::{bootstrap_check, self_format};

/// The hint that tells the user how to start with an empty directory on purpose.
pub(super) const NEW_CLUSTER_HINT: &str =
    "run 'ottla serve' once with --new-cluster to create a new, empty cluster";

/// Fails if the directories are unformatted and a disk appears to be missing. Changes no files.
pub(super) fn check_node(
    config: &BrokerConfig,
    permit: Option<&FormatPermit>,
) -> anyhow::Result<()> {
    let (advice, permit) = if self_format::cluster_id(config).is_some() {
        let advice = "delete ottla/disks in XDG_STATE_HOME (/var/lib/ottla-state under systemd) if \
                      the disk is new";
        (advice, None)
    } else if bootstrap_check::find_multi_node_setting(config).is_some() {
        (
            "format it with kafka-storage if it is meant to be empty",
            None,
        )
    } else {
        (NEW_CLUSTER_HINT, permit)
    };

    let dirs = directories(config);
    check(&dirs, advice)?;
    match permit {
        Some(permit) if is_unformatted(&dirs) => permit.check(&config.metadata_log_dir),
        _ => Ok(()),
    }
}

/// Normal startup already fails if only some are formatted, or one is unreadable.
fn is_unformatted(dirs: &[PathBuf]) -> bool {
    dirs.iter()
        .all(|dir| !dir.join(META_PROPERTIES).try_exists().unwrap_or(true))
}

/// Fails if `dirs` appear to be on a missing disk. `advice` explains how to start empty anyway.
pub(super) fn check(dirs: &[PathBuf], advice: &str) -> anyhow::Result<()> {
    if !is_unformatted(dirs) {
        return Ok(());
    }

    let mounts = Mounts::read();
    let notes = LocationNotes::in_user_state_dir(dirs);
    for dir in dirs {
        // This happens if a node of a cluster gets a single node's properties.
        let mut inside = fs::list_dirs(dir).unwrap_or_default().into_iter();
        if let Some(other) = inside.find(|other| other.join(META_PROPERTIES).exists()) {
            bail!(
                "{} is not formatted, but {} has a node's data; start that node with its own \
                 properties, or move its files up one level if it is this node",
                dir.display(),
                other.display()
            );
        }

        let noted = || notes.as_ref()?.read(dir)?.evidence(dir, &mounts);
        if let Some(evidence) = unmounted(dir, &mounts).or_else(noted) {
            bail!(
                "{} is not formatted, and {evidence}; mount its disk or put the data back, or \
                 {advice}",
                dir.display()
            );
        }
    }
    Ok(())
}

/// Returns the evidence that `path`, which need not exist, belongs on a disk that is not mounted.
pub(super) fn missing_mount_evidence(path: &Path) -> Option<String> {
    unmounted(path, &Mounts::read())
}

fn unmounted(path: &Path, mounts: &Mounts) -> Option<String> {
    Some(format!(
        "{} of {} is not mounted",
        mounts.find_unmounted_ancestor(path)?.display(),
        mounts::FSTAB
    ))
}

/// Records the file system location of a node's directories. They are already formatted, perhaps by
/// a script before each start, so signs of a missing disk only cause a warning.
pub(super) fn record_locations(config: &BrokerConfig) {
    let dirs = directories(config);
    let mounts = Mounts::read();
    let notes = LocationNotes::in_user_state_dir(&dirs);
    for dir in &dirs {
        // Keep the recorded location of a failed directory.
        let Ok(Some(MetaProperties { cluster_id, .. })) = MetaProperties::read(dir) else {
            continue;
        };

        if let Some(evidence) = unmounted(dir, &mounts) {
            warn!(
                "{evidence}, and mounting it will hide what is written to {}",
                dir.display()
            );
        }

        let Some(notes) = &notes else { continue };
        if let Some(old) = notes.read(dir).filter(|old| old.cluster_id != cluster_id)
            && let Some(evidence) = old.evidence(dir, &mounts)
        {
            warn!(
                "{} holds cluster {cluster_id} and no longer {}, and {evidence}",
                dir.display(),
                old.cluster_id
            );
        }

        if let Err(error) = notes.write(dir, &cluster_id, &mounts) {
            info!(
                "cannot record the location of {}, so only {} can show that its disk is missing: \
                 {error}",
                dir.display(),
                mounts::FSTAB
            );
        }
    }
}

pub(super) fn directories(config: &BrokerConfig) -> Vec<PathBuf> {
    config
        .log_dirs
        .iter()
        .chain(super::parts::metadata_only_dir(config))
        .cloned()
        .collect()
}
