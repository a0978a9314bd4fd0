//! Lets the node of a package format its directories only once.
//!
//! The installation puts a symbolic link beside the properties, and creates the file that it points
//! to on the data disk. The first start deletes that file. From then on, unformatted directories
//! mean a missing disk, whatever has become of `/etc/fstab` and the location notes.

use std::path::{Path, PathBuf};

use anyhow::bail;
use ottla_log::metadata::format::FORMAT_PERMIT;
use ottla_log::storage::fs;
use tracing::warn;

/// The path of the file that allows a node to create a cluster.
pub(in crate::node) struct FormatPermit(PathBuf);

impl FormatPermit {
    /// Returns the permit that a node with this properties file needs, if any.
    pub(in crate::node) fn beside(properties: &Path) -> Option<FormatPermit> {
        let target = std::fs::read_link(properties.with_file_name(FORMAT_PERMIT)).ok()?;
        Some(FormatPermit(properties.parent()?.join(target)))
    }

    /// Fails if the permit is gone. `dir` is an unformatted directory of the node.
    pub(super) fn check(&self, dir: &Path) -> anyhow::Result<()> {
        if !self.0.exists() {
            bail!(
                "{} is not formatted, and the package's node formats only once; mount its disk or \
                 put the data back, or run 'touch {}' to create a new, empty cluster",
                dir.display(),
                self.0.display()
            );
        }
        Ok(())
    }

    pub(in crate::node) fn consume(&self) {
        if self.0.exists()
            && let Some(dir) = self.0.parent()
            && let Err(error) = fs::remove_file(&self.0).and_then(|()| fs::sync_dir(dir))
        {
            warn!(
                "{error}; delete that file, or a start without the disk may create a new cluster"
            );
        }
    }
}
