//! Tells a disk that is missing from one that is new.
//!
//! Apache Kafka never formats a directory by itself, so it does not start without its disk. A node
//! that is its whole cluster does, because that is how it begins, and begins again after a wipe. An
//! empty directory looks the same in all three cases, so the evidence must come from outside it:
//! from `/etc/fstab` ([`mounts`]), or from what an earlier start has noted elsewhere ([`notes`]).
//!
//! Invariant: without evidence the node starts. So a file that cannot be read or written here never
//! stops it.

mod mounts;
mod notes;

use std::path::{Path, PathBuf};

use anyhow::bail;
use ottla_control_plane::config::BrokerConfig;
use ottla_log::storage::meta_properties::{META_PROPERTIES, MetaProperties};
use tracing::{info, warn};

use self::mounts::Mounts;
use self::notes::Notes;
use super::founding;

/// How the user of `ottla serve` says that the empty directory is meant.
pub(super) const ON_PURPOSE: &str = "run 'ottla serve' once with --new-cluster to found a new, empty cluster";

/// Refuses to start a node on unformatted directories if there is evidence that a disk is missing.
/// It changes no file.
pub(super) fn check_node(config: &BrokerConfig) -> anyhow::Result<()> {
    let advice =
        if founding::other_nodes(config).is_some() { "format it with kafka-storage if it is meant to be empty" } else { ON_PURPOSE };
    check(&directories(config), advice)
}

/// As [`check_node`], for all directories of a node. `on_purpose` is the way to an empty node.
pub(super) fn check(dirs: &[PathBuf], on_purpose: &str) -> anyhow::Result<()> {
    // The node refuses by itself where only some are formatted, or one cannot be read.
    if dirs.iter().any(|dir| dir.join(META_PROPERTIES).try_exists().unwrap_or(true)) {
        return Ok(());
    }
    let (mounts, notes) = (Mounts::read(), Notes::of_user(dirs));
    for dir in dirs {
        let noted = || notes.as_ref()?.read(dir)?.evidence(dir, &mounts);
        if let Some(evidence) = unmounted(dir, &mounts).or_else(noted) {
            bail!("{} is not formatted, and {evidence}; mount its disk or put the data back, or {on_purpose}", dir.display());
        }
    }
    Ok(())
}

/// Returns the evidence that `path`, which need not exist, belongs on a disk that is not mounted.
pub(super) fn lacks_mount(path: &Path) -> Option<String> {
    unmounted(path, &Mounts::read())
}

fn unmounted(path: &Path, mounts: &Mounts) -> Option<String> {
    Some(format!("{} of {} is not mounted", mounts.missing_above(path)?.display(), mounts::FSTAB))
}

/// Notes where the directories of a starting node lie. They are formatted by now, perhaps by a
/// script that does so before each start, so evidence can only be a warning.
pub(super) fn note(config: &BrokerConfig) {
    let dirs = directories(config);
    let (mounts, notes) = (Mounts::read(), Notes::of_user(&dirs));
    for dir in &dirs {
        // The note of a directory that has failed stays as it is.
        let Ok(Some(MetaProperties { cluster_id, .. })) = MetaProperties::read(dir) else { continue };
        if let Some(evidence) = unmounted(dir, &mounts) {
            warn!("{evidence}, and mounting it will hide what is written to {}", dir.display());
        }
        let Some(notes) = &notes else { continue };
        if let Some(old) = notes.read(dir).filter(|old| old.cluster_id != cluster_id)
            && let Some(evidence) = old.evidence(dir, &mounts)
        {
            warn!("{} holds cluster {cluster_id} and no longer {}, and {evidence}", dir.display(), old.cluster_id);
        }
        if let Err(error) = notes.write(dir, &cluster_id, &mounts) {
            info!("cannot note where {} lies, so only {} can show that its disk is missing: {error}", dir.display(), mounts::FSTAB);
        }
    }
}

pub(super) fn directories(config: &BrokerConfig) -> Vec<PathBuf> {
    config.log_dirs.iter().chain(super::parts::metadata_only_dir(config)).cloned().collect()
}
