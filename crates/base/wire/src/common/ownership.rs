//! Gives the files that root creates in another user's directory to that user, so that a service
//! still starts after its operator has run one of its commands with sudo.
//!
//! The process keeps its privileges, because a container may run as root to read its secrets.
//!
//! Differs: Kafka leaves such files to root.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::{DirBuilderExt, lchown};
use std::path::Path;

/// Gives a file of root's to the owner and group of its directory, if this process is root.
/// Failures are ignored, because some file systems and containers allow no change of owner.
pub fn inherit_owner(path: &Path) {
    if !rustix::process::geteuid().is_root() {
        return;
    }

    let parent = path.with_file_name(".");
    if let Ok(directory) = rustix::fs::stat(&parent)
        && directory.st_uid != 0
        && rustix::fs::lstat(path).is_ok_and(|file| file.st_uid == 0)
        && may_use_foreign_files()
    {
        // The directory's owner could have put a link here, so none is followed.
        let _ = lchown(path, Some(directory.st_uid), Some(directory.st_gid));
    }
}

/// Returns whether root can still change a file that it has given away. A container may have
/// dropped those capabilities.
#[cfg(target_os = "linux")]
fn may_use_foreign_files() -> bool {
    use rustix::thread::{CapabilitySet, capabilities};

    let needed = CapabilitySet::DAC_OVERRIDE | CapabilitySet::FOWNER;
    capabilities(None).is_ok_and(|sets| sets.effective.contains(needed))
}

#[cfg(not(target_os = "linux"))]
fn may_use_foreign_files() -> bool {
    true
}

/// Creates a directory and its missing parents with `mode`. Each new one inherits its owner.
pub fn create_dirs(dir: &Path, mode: u32) -> io::Result<()> {
    let is_missing = |path: &&Path| rustix::fs::lstat(*path).is_err();
    let missing: Vec<&Path> = dir.ancestors().take_while(is_missing).collect();

    DirBuilder::new().recursive(true).mode(mode).create(dir)?;

    missing.into_iter().rev().for_each(inherit_owner);
    Ok(())
}
