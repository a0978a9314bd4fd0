//! A machine that runs a node: its disks, and the state of its process.

use std::path::PathBuf;

use crate::kernel::network::Host;
use crate::kernel::{DiskId, ProcessId};
use crate::witness::Node;

/// The process of a node.
pub(crate) struct Life {
    pub(crate) process: ProcessId,
    pub(crate) is_ready: bool,
    /// It was sent SIGTERM.
    pub(crate) is_stopping: bool,
    /// One of the machine's disks had a fault during this life.
    pub(crate) had_disk_fault: bool,
    pub(crate) last_error: String,
}

pub(crate) struct Machine {
    pub(crate) host: Host,
    /// It differs from the host on a machine that replaces or duplicates another one.
    pub(crate) node_id: Host,
    pub(crate) directory: PathBuf,
    /// The first holds the metadata log.
    pub(crate) disks: Vec<DiskId>,
    /// The places in `disks` of those that `log.dirs` names.
    pub(crate) data_disks: Vec<usize>,
    pub(crate) life: Option<Life>,
    /// When the node is started if it does not run then. `None` leaves it down.
    pub(crate) starts_at_ns: Option<u64>,
    /// A disk is not mounted.
    pub(crate) lacks_disk: bool,
    /// It was formatted as a cluster of its own, so what it claims is not the cluster's.
    pub(crate) is_misformatted: bool,
    /// It has been taken out of the cluster for good.
    pub(crate) is_retired: bool,
}

impl Machine {
    /// Returns the directory on a disk, relative to the machine's.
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
        self.life.as_ref().is_some_and(|life| life.is_ready && !life.is_stopping)
    }

    pub(crate) fn is_starting(&self) -> bool {
        self.life.as_ref().is_some_and(|life| !life.is_ready)
    }

    pub(crate) fn log_dirs(&self) -> Vec<PathBuf> {
        self.data_disks.iter().map(|&place| self.directory.join(Machine::log_dir(place))).collect()
    }

    pub(crate) fn node(&self) -> Option<Node> {
        let metadata_log = self.directory.join(Machine::log_dir(0)).join("__cluster_metadata-0");
        Some(Node { id: self.id(), process: self.process().filter(|_| !self.is_misformatted)?, log_dirs: self.log_dirs(), metadata_log })
    }
}
