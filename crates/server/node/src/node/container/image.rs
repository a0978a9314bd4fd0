//! The files of the image, which `packaging/image/rootfs` creates.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, bail};

/// The directory of the scripts in `apache/kafka`.
pub(super) const SCRIPTS: &str = "/etc/kafka/docker";
/// The scripts as they were shipped.
const ORIGINAL_SCRIPTS: &str = "/usr/share/ottla/scripts";
const DEFAULTS: &str = "/etc/kafka/docker/server.properties";
const MOUNTED: &str = "/mnt/shared/config/server.properties";
const GENERATED: &str = "/opt/kafka/config/server.properties";
/// Container runtimes keep this directory writable under a read-only root.
const ADDRESSES_IN_MEMORY: &str = "/dev/shm/ottla.addresses";

/// The image's root directory.
pub(super) struct Image<'a>(pub(super) &'a Path);

impl Image<'_> {
    pub(super) fn path(&self, path: &str) -> PathBuf {
        self.0.join(path.trim_start_matches('/'))
    }

    /// Returns where users and their scripts find the node's properties.
    pub(super) fn properties_file(&self) -> PathBuf {
        self.path(GENERATED)
    }

    /// Returns the two places for the addresses of the node with this properties file.
    pub(super) fn addresses_files(&self, file: &Path) -> [PathBuf; 2] {
        [
            file.with_extension("addresses"),
            self.path(ADDRESSES_IN_MEMORY),
        ]
    }

    pub(super) fn has_mounted_properties(&self) -> bool {
        self.path(MOUNTED).exists()
    }

    /// Returns whether `configure` or `launch` in this directory was changed. Testcontainers, for
    /// example, appends a command that formats the directories with SCRAM users.
    pub(super) fn has_edited_scripts(&self, scripts: &str) -> bool {
        let read = |dir: &str, name: &str| std::fs::read(self.path(dir).join(name)).ok();
        ["configure", "launch"]
            .into_iter()
            .any(|name| read(scripts, name) != read(ORIGINAL_SCRIPTS, name))
    }

    /// Returns the node's properties. The tools generate them, and a node does not link the tools.
    pub(super) fn generate_properties(&self, mut ottla: Command) -> anyhow::Result<Vec<u8>> {
        let output = ottla
            .arg("environment")
            .args([self.path(DEFAULTS), self.path(MOUNTED)])
            .stderr(Stdio::inherit())
            .output()
            .context("cannot run 'ottla environment'")?;
        if !output.status.success() {
            bail!("the node could not be configured, for the reason above");
        }
        Ok(output.stdout)
    }

    /// Replaces the properties file. A file that is mounted in its place is never overwritten.
    pub(super) fn write_properties(&self, text: &[u8]) -> anyhow::Result<()> {
        let file = self.properties_file();
        let new = file.with_extension("properties.new");

        if let Err(error) = std::fs::write(&new, text).and_then(|()| std::fs::rename(&new, &file)) {
            bail!(
                "cannot write {}: {error}; its directory must be writable, and your own \
                 properties belong in {MOUNTED}",
                file.display()
            );
        }
        Ok(())
    }
}
