//! Tracks the disk space of moved replicas whose files are not deleted yet.
//!
//! Brokers delete a moved replica's files after a minute. Relying on reported disk usage alone
//! would keep moving replicas off the volume until the broker is empty.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::band::TINY_BYTES;
use crate::cluster::Cluster;
use crate::planner::Move;
use crate::reasons::{LoadMetric, Reason};
use crate::volume::{self, DiskLimit, Volume};

/// How long after a broker's last outgoing move its old files may remain.
const DELETION_TIMEOUT: Duration = Duration::from_secs(120);

/// Identifies a volume by broker id and first log directory.
pub(crate) type VolumeKey = (i32, String);

#[derive(Debug)]
struct MovedBytes {
    /// The volume's non-replica disk usage before the first move.
    other: u64,
    /// The total size of finished and running moves off the volume.
    moved: u64,
    until: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct PendingDeletes(BTreeMap<VolumeKey, MovedBytes>);

fn non_replica_bytes(volume: &Volume) -> u64 {
    volume
        .total
        .saturating_sub(volume.usable)
        .saturating_sub(volume.held)
}

impl PendingDeletes {
    /// Records the start of a move, for the volumes whose free space may affect the next plan.
    pub(crate) fn note(
        &mut self,
        now: Duration,
        cluster: &Cluster,
        at: usize,
        one: &Move,
        limit: DiskLimit,
    ) {
        for &id in one
            .from
            .iter()
            .filter(|id| !one.to.contains(id) || one.copies.iter().any(|copy| copy.broker == **id))
        {
            let volumes = volume::group_into_volumes(cluster.directories(id));
            for (volume, directories) in volumes.iter().filter(|(volume, _)| {
                volumes.len() > 1 || volume.free_bytes_up_to(limit.target_percent()) < 0
            }) {
                let matters = volume.free_bytes_up_to(limit.target_percent()) < 0
                    || matches!(
                        one.reason,
                        Reason::Skew(LoadMetric::Directories) | Reason::Resumed
                    );
                let stored = directories
                    .iter()
                    .flat_map(|directory| &directory.replicas)
                    .find(|replica| replica.partition == at && !replica.is_future);

                if let Some(stored) = stored.filter(|_| matters) {
                    let fresh = MovedBytes {
                        other: non_replica_bytes(volume),
                        moved: 0,
                        until: now + DELETION_TIMEOUT,
                    };
                    let account = self
                        .0
                        .entry((id, directories[0].path.clone()))
                        .or_insert(fresh);
                    account.moved = account.moved.saturating_add(stored.size);
                }
            }
        }
    }

    /// Returns the bytes that each volume has yet to free. `is_source` says whether a broker has a
    /// replica of a partition that is still moving.
    pub(crate) fn update(
        &mut self,
        now: Duration,
        cluster: &Cluster,
        is_source: impl Fn(i32) -> bool,
    ) -> BTreeMap<VolumeKey, u64> {
        let mut left = BTreeMap::new();
        self.0.retain(|place @ (id, path), account| {
            if is_source(*id) {
                account.until = now + DELETION_TIMEOUT;
            }

            let volumes = volume::group_into_volumes(cluster.directories(*id));
            let volume = volumes
                .iter()
                .find(|(_, directories)| directories[0].path == *path)
                .filter(|_| account.until > now);

            // Newly produced data counts as replica bytes, so it does not affect this estimate.
            let bytes = volume.map_or(0, |(volume, _)| {
                non_replica_bytes(volume)
                    .saturating_sub(account.other)
                    .min(account.moved)
            });
            if bytes > (account.moved / 50).max(TINY_BYTES.unsigned_abs()) {
                left.insert(place.clone(), bytes);
            }

            account.until > now
        });

        left
    }
}
