//! Voter set changes (KIP-853). A change takes effect when appended, and the next must wait for its
//! commit. Successive voter sets thus differ by one voter, so their majorities overlap.
//!
//! Sources: Kafka's `AddVoterHandler`, `RemoveVoterHandler`, `UpdateVoterHandler`.

use ottla_wire::protocol::error_code::ErrorCode;

use super::control::RaftRecord;
use super::engine::{Command, Engine};
use super::state::EpochState;
use super::voters::{ReplicaKey, Voter};

/// A new voter must have fetched within this time, or the high watermark would wait for it.
const MAX_LAST_FETCH_AGE_MS: u64 = 3_600_000;

/// One change of the voters.
#[derive(Debug, Clone, PartialEq)]
pub enum VoterChange {
    Add(Voter),
    Remove(ReplicaKey),
    /// The voter's endpoints or supported versions changed.
    Update(Voter),
}

/// Why a voter change was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VoterChangeRefusal {
    NotLeader,
    /// The leader has not yet committed a record of its epoch, or the previous voter change.
    NotReady,
    /// The quorum is static (kraft.version 0), so the voters come from the configuration.
    Static,
    /// A voter has this ID already.
    Duplicate,
    /// The voter does not exist, or is the only one.
    NotFound,
    /// The new voter is not replicating the log.
    Lagging,
}

impl VoterChangeRefusal {
    /// Returns Kafka's error code and message.
    pub fn to_error(self) -> (ErrorCode, &'static str) {
        let not_ready = "Request timed out waiting for leader to establish HWM and fence previous \
                         voter changes";
        match self {
            VoterChangeRefusal::NotLeader => (
                ErrorCode::NotLeaderOrFollower,
                ErrorCode::NotLeaderOrFollower.message(),
            ),
            VoterChangeRefusal::NotReady => (ErrorCode::RequestTimedOut, not_ready),
            VoterChangeRefusal::Static => (
                ErrorCode::UnsupportedVersion,
                "Voters cannot change because the kraft.version feature is 0",
            ),
            VoterChangeRefusal::Duplicate => (
                ErrorCode::DuplicateVoter,
                "The voter id is already part of the set of voters",
            ),
            VoterChangeRefusal::NotFound => (
                ErrorCode::VoterNotFound,
                "The voter is not part of the set of voters, or the only one",
            ),
            VoterChangeRefusal::Lagging => (
                ErrorCode::RequestTimedOut,
                "Aborted add voter operation since the voter is lagging behind",
            ),
        }
    }
}

impl Engine {
    /// Changes the voters. Returns the record's offset; the change is final once that commits.
    pub fn change_voters(
        &mut self,
        change: VoterChange,
        now_ms: u64,
    ) -> Result<(i64, Vec<Command>), VoterChangeRefusal> {
        let EpochState::Leader(leadership) = &self.state else {
            return Err(VoterChangeRefusal::NotLeader);
        };
        if self.voters.kraft_version() < 1 {
            return Err(VoterChangeRefusal::Static);
        }

        let high_watermark = self.high_watermark.ok_or(VoterChangeRefusal::NotReady)?;
        let mut voters = match self.voters.latest_entry() {
            Some((offset, committed)) if offset < high_watermark => committed.clone(),
            _ => return Err(VoterChangeRefusal::NotReady),
        };

        match change {
            VoterChange::Add(voter) => {
                if voters.get(voter.key.id).is_some() {
                    return Err(VoterChangeRefusal::Duplicate);
                }
                let progress = leadership.progress(voter.key);
                let is_following = progress.last_fetch_ms.is_some_and(|fetch_ms| {
                    now_ms.saturating_sub(fetch_ms) < MAX_LAST_FETCH_AGE_MS
                });
                if !is_following || progress.last_caught_up_ms.is_none() {
                    return Err(VoterChangeRefusal::Lagging);
                }
                voters.insert(voter);
            }
            VoterChange::Remove(key) => {
                if !voters.contains(key) || voters.len() == 1 {
                    return Err(VoterChangeRefusal::NotFound);
                }
                voters.remove(key.id);
            }
            VoterChange::Update(voter) => {
                if !voters.contains(voter.key) {
                    return Err(VoterChangeRefusal::NotFound);
                }
                voters.insert(voter);
            }
        }

        let offset = self.log_end.end_offset;
        self.voters.add_voters(offset, voters.clone());
        Ok((
            offset,
            vec![Command::AppendControl {
                epoch: self.epoch,
                records: vec![RaftRecord::Voters(voters)],
            }],
        ))
    }

    /// Returns whether this leader's own removal from the voter set is committed. It must keep
    /// leading until then, because no other node can commit in its epoch.
    pub(super) fn was_removed(&self) -> bool {
        let latest = self.voters.latest_entry();
        latest.is_some_and(|(offset, voters)| {
            !voters.contains(self.options.local)
                && self.high_watermark.is_some_and(|end| end > offset)
        })
    }
}
