//! Disk usage calculations for a broker's volumes.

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
    /// The usage in percent above which replicas are moved off a volume.
    pub(crate) fn full(self) -> i64 {
        i64::from(self.0)
    }

    /// The target usage in percent when freeing space, and the limit for incoming replicas.
    pub(crate) fn target_percent(self) -> i64 {
        self.full() - 5
    }

    /// The usage in percent that a volume may reach while it swaps replicas with another.
    pub(crate) fn swap_percent(self) -> i64 {
        (self.full() + 10).min(MAX_USAGE_PERCENT)
    }
}

/// The usage limit in percent for replicas that must be placed. The rest is for new records.
pub(crate) const MAX_USAGE_PERCENT: i64 = 95;

/// Files of other programs reduce a volume's effective capacity, but not below this many bytes.
const MIN_SHARED_CAPACITY: u64 = 20 << 30;

/// The cap on reported volume sizes, so that percentages cannot overflow.
const MAX_BYTES: u64 = 1 << 55;

#[derive(Clone, Copy, Debug)]
pub struct Volume {
    pub total: u64,
    pub usable: u64,
    /// The bytes of this broker's replicas.
    pub held: u64,
}

impl Volume {
    /// Returns the space that the broker uses or can use. Counting the whole volume would treat a
    /// laptop with 40 GB free of 1 TB as full.
    pub(crate) fn capacity(&self) -> i64 {
        self.held
            .saturating_add(self.usable)
            .max(MIN_SHARED_CAPACITY)
            .min(self.total)
            .min(MAX_BYTES) as i64
    }

    pub(crate) fn free(&self) -> i64 {
        self.usable.min(MAX_BYTES) as i64
    }

    /// Returns the bytes available for replicas that must be placed.
    pub fn room(&self) -> u64 {
        self.free_bytes_up_to(MAX_USAGE_PERCENT)
            .max(0)
            .unsigned_abs()
    }

    /// Returns the bytes left until the volume is `percent` full; negative if it is fuller.
    pub(crate) fn free_bytes_up_to(&self, percent: i64) -> i64 {
        bytes_below_limit(self.capacity(), self.free(), percent)
    }
}

pub(crate) fn bytes_below_limit(capacity: i64, free: i64, percent: i64) -> i64 {
    free - capacity * (100 - percent) / 100
}

/// Groups online log directories into volumes by equal reported space. Two empty disks of one size
/// are grouped too, which only makes a plan more conservative.
pub(crate) fn group_into_volumes(directories: &[Directory]) -> Vec<(Volume, Vec<&Directory>)> {
    let mut volumes: Vec<(Volume, Vec<&Directory>)> = Vec::new();
    for directory in directories.iter().filter(|directory| !directory.is_offline) {
        let Some((total, usable)) = directory.space.filter(|(total, _)| *total > 0) else {
            continue;
        };

        let held = directory
            .replicas
            .iter()
            .fold(0, |sum: u64, replica| sum.saturating_add(replica.size));
        match volumes
            .iter_mut()
            .find(|(volume, _)| (volume.total, volume.usable) == (total, usable))
        {
            Some((volume, members)) => {
                volume.held = volume.held.saturating_add(held);
                members.push(directory);
            }
            None => volumes.push((
                Volume {
                    total,
                    usable,
                    held,
                },
                vec![directory],
            )),
        }
    }

    volumes
}
