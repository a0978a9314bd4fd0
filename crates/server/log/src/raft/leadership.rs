//! The leader's view of the other replicas, used for the high watermark and the quorum check.
//!
//! Invariant: only the voters' own replicas count. A node that came back with an empty disk has a
//! voter's ID and another directory, so it is an observer until it is added as a voter. Source:
//! Kafka's `LeaderState`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::uuid::Uuid;

use super::voters::{ReplicaKey, Voter, VoterSet};

/// An observer that has not fetched for this long is forgotten.
const OBSERVER_SESSION_TIMEOUT_MS: u64 = 300_000;

/// A replica's replication progress, as seen by the leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// The replica's durable log end offset, or `None` before its first fetch.
    pub end_offset: Option<i64>,
    /// The monotonic time of the last fetch, or `None` before the first fetch.
    pub last_fetch_ms: Option<u64>,
    /// The monotonic time at which the replica was last caught up.
    pub last_caught_up_ms: Option<u64>,
}

/// The state of a leader.
#[derive(Debug, Clone, PartialEq)]
pub struct Leadership {
    /// The offset of the LeaderChange record.
    pub epoch_start_offset: i64,
    /// The voters that elected this leader.
    pub granting: BTreeSet<i32>,
    /// The voters (by their key in the voter set) and observers that have fetched.
    progress: BTreeMap<ReplicaKey, Progress>,
    /// The UpdateRaftVoter reports received under kraft.version 0, by node id.
    reports: BTreeMap<i32, Voter>,
    /// The directory id in each voter's last fetch, for voter sets without directory ids.
    directories: BTreeMap<i32, Uuid>,
    /// The monotonic time at which this node became leader.
    since_ms: u64,
    /// The monotonic time at which BeginQuorumEpoch is resent to silent voters.
    pub announce_deadline_ms: u64,
}

impl Leadership {
    pub fn new(epoch_start_offset: i64, granting: BTreeSet<i32>, now_ms: u64) -> Leadership {
        Leadership {
            epoch_start_offset,
            granting,
            progress: BTreeMap::new(),
            reports: BTreeMap::new(),
            directories: BTreeMap::new(),
            since_ms: now_ms,
            announce_deadline_ms: now_ms,
        }
    }

    /// Returns a replica's progress, which is empty for an unknown replica.
    pub fn progress(&self, key: ReplicaKey) -> Progress {
        self.progress.get(&key).copied().unwrap_or_default()
    }

    /// Records that `from` is durable up to `fetch_offset`. `end_offset` is the leader's log end.
    pub fn fetched(
        &mut self,
        voters: &VoterSet,
        from: ReplicaKey,
        fetch_offset: i64,
        end_offset: i64,
        now_ms: u64,
    ) {
        // A voter is tracked under its key in the voter set, which may lack a directory id.
        let key = match voters.get(from.id) {
            Some(voter) if voter.key.matches(from) => voter.key,
            _ => from,
        };
        if key != from {
            self.directories.insert(from.id, from.directory_id);
        }

        let progress = self.progress.entry(key).or_default();
        progress.end_offset = Some(fetch_offset);
        progress.last_fetch_ms = Some(now_ms);
        if fetch_offset >= end_offset {
            progress.last_caught_up_ms = Some(now_ms);
        }
    }

    /// Records contact with a voter without updating its log end offset.
    pub fn heard_from(&mut self, voters: &VoterSet, from: ReplicaKey, now_ms: u64) {
        if let Some(voter) = voters.get(from.id).filter(|voter| voter.key.matches(from)) {
            self.progress.entry(voter.key).or_default().last_fetch_ms = Some(now_ms);
        }
    }

    pub(super) fn record_voter_update(&mut self, voter: Voter) {
        self.reports.insert(voter.key.id, voter);
    }

    /// Returns a voter's UpdateRaftVoter report, unless it now fetches with another directory.
    ///
    /// Differs: Kafka keeps using a replaced disk's directory id until the voter reports again.
    pub(super) fn reported_voter(&self, id: i32) -> Option<&Voter> {
        self.reports.get(&id).filter(|voter| {
            self.directories
                .get(&id)
                .is_none_or(|&directory| directory == voter.key.directory_id)
        })
    }

    /// Re-keys the voters' progress when they gain directory ids, so the quorum check still passes.
    pub(super) fn rekey_voter_progress(&mut self, before: &VoterSet, after: &VoterSet) {
        for (old, new) in before.iter().zip(after.iter()) {
            if let Some(progress) = self.progress.remove(&old.key) {
                self.progress.insert(new.key, progress);
            }
        }
    }

    /// Returns the observers: the non-voting replicas that fetch from this leader.
    pub fn observers<'a>(
        &'a self,
        voters: &'a VoterSet,
        now_ms: u64,
    ) -> impl Iterator<Item = (ReplicaKey, Progress)> + 'a {
        let is_observer = move |(key, progress): &(&ReplicaKey, &Progress)| {
            !voters.contains(**key) && !is_expired(progress, now_ms)
        };
        self.progress
            .iter()
            .filter(is_observer)
            .map(|(&key, &progress)| (key, progress))
    }

    /// Returns the offset that is durable on a majority, counting the leader up to `flushed`.
    ///
    /// Returns `None` until that majority has reached the current epoch (Raft §5.4.2).
    pub fn majority_offset(
        &self,
        voters: &VoterSet,
        local: ReplicaKey,
        flushed: i64,
    ) -> Option<i64> {
        let mut offsets: Vec<Option<i64>> = voters
            .iter()
            .map(|voter| {
                if is_same_replica(voter, local) {
                    Some(flushed)
                } else {
                    self.progress(voter.key).end_offset
                }
            })
            .collect();

        // In descending order, a majority is at or beyond the last of its entries.
        offsets.sort_unstable_by(|a, b| b.cmp(a));
        let offset = offsets
            .get(voters.majority().saturating_sub(1))
            .copied()
            .flatten()?;
        (offset > self.epoch_start_offset).then_some(offset)
    }

    /// Returns the monotonic time of the last contact with a majority of the voters.
    pub fn majority_contact_ms(&self, voters: &VoterSet, local: ReplicaKey, now_ms: u64) -> u64 {
        let mut contacts: Vec<u64> = voters
            .iter()
            .map(|voter| {
                if is_same_replica(voter, local) {
                    now_ms
                } else {
                    self.progress(voter.key)
                        .last_fetch_ms
                        .unwrap_or(self.since_ms)
                }
            })
            .collect();

        contacts.sort_unstable_by(|a, b| b.cmp(a));
        contacts
            .get(voters.majority().saturating_sub(1))
            .copied()
            .unwrap_or(now_ms)
    }

    /// Returns the other voters that have not fetched within `timeout_ms`.
    pub fn silent_voters(
        &self,
        voters: &VoterSet,
        local: ReplicaKey,
        timeout_ms: u64,
        now_ms: u64,
    ) -> Vec<ReplicaKey> {
        let others = voters
            .iter()
            .map(|voter| voter.key)
            .filter(|key| key.id != local.id);
        let is_silent = |key: &ReplicaKey| {
            self.progress(*key)
                .last_fetch_ms
                .is_none_or(|fetch_ms| now_ms.saturating_sub(fetch_ms) >= timeout_ms)
        };
        others.filter(is_silent).collect()
    }

    /// Returns the other voters, sorted by log end offset in descending order.
    pub fn successors(&self, voters: &VoterSet, local: ReplicaKey) -> Vec<ReplicaKey> {
        let mut others: Vec<ReplicaKey> = voters
            .iter()
            .map(|voter| voter.key)
            .filter(|key| key.id != local.id)
            .collect();
        others.sort_by_key(|&key| std::cmp::Reverse(self.progress(key).end_offset));
        others
    }

    /// Removes the observers whose session has timed out.
    pub fn forget_observers(&mut self, voters: &VoterSet, now_ms: u64) {
        self.progress
            .retain(|&key, progress| voters.contains(key) || !is_expired(progress, now_ms));
    }
}

fn is_expired(progress: &Progress, now_ms: u64) -> bool {
    progress
        .last_fetch_ms
        .is_none_or(|fetch_ms| now_ms.saturating_sub(fetch_ms) >= OBSERVER_SESSION_TIMEOUT_MS)
}

fn is_same_replica(voter: &Voter, replica: ReplicaKey) -> bool {
    voter.key.matches(replica)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(id: i32, directory: u128) -> ReplicaKey {
        ReplicaKey {
            id,
            directory_id: Uuid::from_u128(directory),
        }
    }

    fn voters() -> VoterSet {
        VoterSet::new([1, 2, 3].map(|id| Voter {
            key: key(id, 10),
            endpoints: Vec::new(),
            kraft_versions: (0, 1),
        }))
    }

    #[test]
    fn a_voters_id_with_another_directory_does_not_count() {
        let voters = voters();
        let local = key(1, 10);
        let mut leadership = Leadership::new(0, BTreeSet::new(), 0);
        leadership.fetched(&voters, key(2, 99), 8, 8, 5);
        assert_eq!(
            leadership.majority_offset(&voters, local, 8),
            None,
            "node 2 lost its disk and is an observer now"
        );
        leadership.fetched(&voters, key(2, 10), 3, 8, 6);
        leadership.fetched(&voters, key(2, 99), 8, 8, 7);
        assert_eq!(leadership.majority_offset(&voters, local, 8), Some(3));
        assert_eq!(leadership.majority_contact_ms(&voters, local, 9), 6);
    }

    #[test]
    fn observers_are_forgotten_and_voters_are_not() {
        let voters = voters();
        let mut leadership = Leadership::new(0, BTreeSet::new(), 0);
        leadership.fetched(&voters, key(2, 10), 3, 8, 5);
        leadership.fetched(&voters, key(7, 10), 3, 8, 5);
        assert_eq!(
            leadership
                .observers(&voters, 5)
                .map(|(key, _)| key)
                .collect::<Vec<_>>(),
            [key(7, 10)]
        );
        leadership.forget_observers(&voters, OBSERVER_SESSION_TIMEOUT_MS + 4);
        assert_eq!(leadership.progress(key(7, 10)).end_offset, Some(3));
        leadership.forget_observers(&voters, OBSERVER_SESSION_TIMEOUT_MS + 5);
        assert_eq!(leadership.progress(key(7, 10)), Progress::default());
        assert_eq!(leadership.progress(key(2, 10)).end_offset, Some(3));
    }

    #[test]
    fn successors_are_sorted_by_log_end_offset() {
        let voters = voters();
        let mut leadership = Leadership::new(0, BTreeSet::new(), 0);
        leadership.fetched(&voters, key(3, 10), 3, 8, 5);
        assert_eq!(
            leadership.successors(&voters, key(1, 10)),
            [key(3, 10), key(2, 10)]
        );
        assert_eq!(
            leadership.silent_voters(&voters, key(1, 10), 10, 14),
            [key(2, 10)]
        );
        assert_eq!(
            leadership.silent_voters(&voters, key(1, 10), 10, 15).len(),
            2
        );
    }
}
