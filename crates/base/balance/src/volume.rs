//! How full a broker's volumes are.

use crate::cluster::Directory;

/// How full a volume may be, in percent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskLimit(pub u8);

impl Default for DiskLimit {
    fn default() -> DiskLimit {
        DiskLimit(80)
    }
}

impl DiskLimit {
    /// Replicas leave a volume that is fuller than this.
    pub(crate) fn full(self) -> i64 {
        i64::from(self.0)
    }

    /// They leave until it is this full, and arrive only where it stays so.
    pub(crate) fn relieved(self) -> i64 {
        self.full() - 5
    }
}

/// A replica that is needed may fill a volume this far. The rest is for the records that arrive
/// meanwhile.
pub(crate) const BRIM: i64 = 95;

/// Other programs' files make a volume count as smaller, but not below this.
const LEAST_SHARED: u64 = 20 << 30;

/// No volume counts as larger, so that a percentage cannot overflow whatever a broker says.
const LARGEST: u64 = 1 << 55;

#[derive(Clone, Copy, Debug)]
pub struct Volume {
    pub total: u64,
    pub usable: u64,
    /// The bytes of this broker's replicas.
    pub held: u64,
}

impl Volume {
    /// Returns the space that the broker has or can get. To count the whole volume would bar a
    /// laptop with 40 GB free on a disk of 1 TB.
    pub(crate) fn capacity(&self) -> i64 {
        self.held.saturating_add(self.usable).max(LEAST_SHARED).min(self.total).min(LARGEST) as i64
    }

    pub(crate) fn free(&self) -> i64 {
        self.usable.min(LARGEST) as i64
    }

    /// Returns the bytes that it can take for replicas that must go somewhere.
    pub fn room(&self) -> u64 {
        self.room_up_to(BRIM).max(0).unsigned_abs()
    }

    /// Returns the bytes that would make it this full. They are negative if it is fuller.
    pub(crate) fn room_up_to(&self, percent: i64) -> i64 {
        room(self.capacity(), self.free(), percent)
    }
}

pub(crate) fn room(capacity: i64, free: i64, percent: i64) -> i64 {
    free - capacity * (100 - percent) / 100
}

/// Groups the directories that are online and tell their space. Those on one volume report the same
/// numbers. So do two empty disks of one size, which only makes a plan more careful.
pub(crate) fn volumes(directories: &[Directory]) -> Vec<(Volume, Vec<&Directory>)> {
    let mut volumes: Vec<(Volume, Vec<&Directory>)> = Vec::new();
    for directory in directories.iter().filter(|it| !it.is_offline) {
        let Some((total, usable)) = directory.space.filter(|(total, _)| *total > 0) else { continue };
        let held = directory.replicas.iter().fold(0, |sum: u64, it| sum.saturating_add(it.size));
        match volumes.iter_mut().find(|(it, _)| (it.total, it.usable) == (total, usable)) {
            Some((volume, members)) => {
                volume.held = volume.held.saturating_add(held);
                members.push(directory);
            }
            None => volumes.push((Volume { total, usable, held }, vec![directory])),
        }
    }
    volumes
}
