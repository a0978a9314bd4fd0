//! A machine that runs a node: its disks, and the state of its process.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use ottla_log::metadata::image::MetadataImage;

use crate::checker::Node;
use crate::damage::{Damage, FileKind};
use crate::kernel::network::Host;
use crate::kernel::{BOOT_ID, DiskId, FSTAB, MOUNTINFO, ProcessId};

/// The state of one node process, from its start to its exit.
#[derive(Default)]
pub(crate) struct Incarnation {
    pub(crate) process: ProcessId,
    /// The last committed offset of the metadata log when the process started.
    pub(crate) started_after_offset: i64,
    pub(crate) is_ready: bool,
    /// Whether the process was sent SIGTERM.
    pub(crate) is_stopping: bool,
    /// The node is shutting down after a disk failure. A hung disk can block its exit.
    pub(crate) is_ending: bool,
    /// When to resume the process, if a fault trigger has paused it.
    pub(crate) wakes_at_ns: Option<u64>,
    /// The indexes of the disks that are hung or full now, or are in `failed_disks`.
    pub(crate) bad_disks: BTreeSet<usize>,
    /// The indexes of the disks that are hung now.
    pub(crate) hung_disks: BTreeSet<usize>,
    /// The disks that failed or were missing while this process ran. Only they justify a restart.
    pub(crate) failed_disks: BTreeSet<usize>,
    /// The disks that had no space, not even the reserve, at some time while this process ran.
    pub(crate) filled_disks: BTreeSet<usize>,
    /// Whether a disk of any machine was full while this process ran.
    pub(crate) saw_full_disk: bool,
    /// The file corruptions that existed at some time while this process ran.
    pub(crate) damage: Vec<Rc<Damage>>,
    /// A segment was restored while the process was running.
    pub(crate) needs_restart: bool,
    /// The metadata when the cluster last converged, if this process was running then.
    pub(crate) converged_image: Option<Arc<MetadataImage>>,
    /// When the process was last unable to report to the active controller.
    pub(crate) unreachable_at_ns: u64,
    pub(crate) last_error: String,
}

impl Incarnation {
    /// Returns the names of the metadata log files that were corrupt while this process ran.
    pub(crate) fn damaged_metadata(&self) -> impl Iterator<Item = &str> {
        self.damage
            .iter()
            .filter(|damage| damage.part == FileKind::Metadata)
            .filter_map(|damage| damage.path.file_name()?.to_str())
    }

    pub(crate) fn had_damaged_metadata(&self) -> bool {
        self.damaged_metadata().next().is_some()
    }
}

#[derive(Default)]
pub(crate) struct Machine {
    pub(crate) host: Host,
    /// The `node.id`. Equal to `host`, unless this machine replaces or duplicates another.
    pub(crate) node_id: Host,
    pub(crate) directory: PathBuf,
    /// The machine's disks. The first holds the metadata log.
    pub(crate) disks: Vec<DiskId>,
    /// The indexes in `disks` of the disks listed in `log.dirs`.
    pub(crate) data_disks: Vec<usize>,
    pub(crate) life: Option<Incarnation>,
    /// How often the machine has lost its power. Each time gives it a new boot ID.
    pub(crate) power_cuts: u64,
    /// When to restart the node if it is down. `None` leaves it down.
    pub(crate) starts_at_ns: Option<u64>,
    /// The indexes of the disks that are not mounted.
    pub(crate) missing_disks: BTreeSet<usize>,
    /// The corruptions injected since the cluster last converged. Some may be repaired by now.
    pub(crate) damage: Vec<Rc<Damage>>,
    /// The node was formatted as a separate cluster, so its responses are not checked.
    pub(crate) is_misformatted: bool,
    /// Whether the machine was permanently removed from the cluster.
    pub(crate) is_retired: bool,
}

impl Machine {
    /// Returns a disk's log directory, relative to the machine's directory.
    pub(crate) fn log_dir(place: usize) -> String {
        format!("disk{place}/data")
    }

    pub(crate) fn id(&self) -> i32 {
        i32::from(self.node_id)
    }

    pub(crate) fn process(&self) -> Option<ProcessId> {
        self.life.as_ref().map(|life| life.process)
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.life
            .as_ref()
            .is_some_and(|life| life.is_ready && !life.is_stopping)
    }

    pub(crate) fn is_starting(&self) -> bool {
        self.life.as_ref().is_some_and(|life| !life.is_ready)
    }

    pub(crate) fn log_dirs(&self) -> Vec<PathBuf> {
        self.data_disks
            .iter()
            .map(|&place| self.directory.join(Machine::log_dir(place)))
            .collect()
    }

    /// Writes the machine's simulated `fstab`, `mountinfo` and `boot_id` files.
    pub(crate) fn write_system_files(&self, has_fstab: bool) -> std::io::Result<()> {
        let point = |place: usize| {
            self.directory
                .join(format!("disk{place}"))
                .display()
                .to_string()
        };
        let fstab_lines = (0..self.disks.len())
            .filter(|_| has_fstab)
            .map(|place| format!("/dev/disk{place} {} xfs nofail 0 0\n", point(place)));
        let mounted = (0..self.disks.len())
            .filter(|place| !self.missing_disks.contains(place))
            .map(point);
        let mountinfo_lines = (1..)
            .zip(["/".to_owned()].into_iter().chain(mounted))
            .map(|(id, point)| format!("{id} 1 8:{id} / {point} rw - xfs disk rw\n"));
        let boot_id = format!(
            "{:08x}-0000-4000-8000-{:012x}\n",
            self.host, self.power_cuts
        );

        for (name, content) in [
            (FSTAB, fstab_lines.collect::<String>()),
            (MOUNTINFO, mountinfo_lines.collect()),
            (BOOT_ID, boot_id),
        ] {
            let path = self.directory.join(name.trim_start_matches('/'));
            path.parent()
                .into_iter()
                .try_for_each(std::fs::create_dir_all)?;
            std::fs::write(path, content)?;
        }

        Ok(())
    }

    pub(crate) fn metadata_log(&self) -> PathBuf {
        self.directory
            .join(Machine::log_dir(0))
            .join("__cluster_metadata-0")
    }

    /// Returns the running node, unless it belongs to another cluster.
    pub(crate) fn node(&self) -> Option<Node> {
        (self.life.is_some() && !self.is_misformatted).then(|| self.files())
    }

    /// Like `node`, also if the node is down. No process has the ID 0.
    pub(crate) fn files(&self) -> Node {
        Node {
            id: self.id(),
            process: self.process().unwrap_or_default(),
            log_dirs: self.log_dirs(),
            hung_log_dirs: self
                .life
                .iter()
                .flat_map(|life| &life.hung_disks)
                .map(|&place| self.directory.join(Machine::log_dir(place)))
                .collect(),
            metadata_log: self.metadata_log(),
            damage: self.damage.clone(),
        }
    }
}
