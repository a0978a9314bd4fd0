//! The Raft state machine of one replica. See [`super::election`] for elections,
//! [`super::leadership`] for the leader's state and [`super::fetching`] for replication.
//!
//! The caller executes all commands in order before it passes in the next event. A persist command
//! precedes the commands that depend on it. Voter changes are in [`super::reconfiguration`], and
//! the kraft.version upgrade is in `upgrade.rs`.
//!
//! A record is committed once it, or a later record, is of the leader's epoch and synced to disk on
//! a majority of the voters. The high watermark is the first uncommitted offset.
//!
//! Invariant: a replica votes at most once per epoch, and persists the vote before sending it.
//! Invariant: the high watermark never decreases, and covers only committed records.
//! Invariant: a replica never discards a record that it knows to be committed.
//! Source: Kafka's `KafkaRaftClient` and `QuorumState`.

use std::collections::BTreeSet;

use ottla_wire::common::random::Random;
use ottla_wire::protocol::error_code::ErrorCode;

use super::control::RaftRecord;
use super::election::VoteAnswer;
use super::fetching::SnapshotRange;
use super::leadership::Leadership;
use super::quorum_state::QuorumState;
use super::snapshot::SnapshotId;
use super::state::{Ballot, EpochState};
use super::voters::{ReplicaKey, VoterEndpoint, VoterHistory, VoterSet};

/// The engine's fixed parameters.
#[derive(Debug, Clone, Copy)]
pub struct RaftOptions {
    pub local: ReplicaKey,
    /// `controller.quorum.election.timeout.ms`. Random jitter can double it.
    pub election_timeout_ms: u64,
    /// `controller.quorum.fetch.timeout.ms`.
    pub fetch_timeout_ms: u64,
    /// `controller.quorum.election.backoff.max.ms`.
    pub election_backoff_max_ms: u64,
}

impl RaftOptions {
    /// Creates options with Kafka's default timeouts.
    pub fn new(local: ReplicaKey) -> RaftOptions {
        RaftOptions {
            local,
            election_timeout_ms: 1000,
            fetch_timeout_ms: 2000,
            election_backoff_max_ms: 1000,
        }
    }
}

/// The end of a log, by which logs are compared: the later epoch wins, then the longer log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    pub last_epoch: i32,
    pub end_offset: i64,
}

/// An input to the engine.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// A timer tick.
    Tick,
    /// The log has this new end after an append as leader or follower.
    Appended(LogEnd),
    /// The log was truncated to this end.
    Truncated(LogEnd),
    /// The log is durable up to this offset.
    Flushed { end_offset: i64 },
    /// A voter responded to a vote or pre-vote request for this epoch.
    VoteAnswered {
        from: i32,
        epoch: i32,
        pre_vote: bool,
        answer: VoteAnswer,
    },
    /// Another node sent BeginQuorumEpoch.
    LeaderAnnounced { leader_id: i32, epoch: i32 },
    /// The leader sent EndQuorumEpoch, with its successors in order of preference.
    LeaderResigned {
        leader_id: i32,
        epoch: i32,
        successors: Vec<ReplicaKey>,
    },
    /// The leader of this epoch reports that it no longer leads, or refuses connections.
    LeaderEnded { leader_id: i32, epoch: i32 },
    /// Another voter reported that it has no leader in this epoch.
    NoLeaderKnownTo { voter_id: i32, epoch: i32 },
    /// The leader of this epoch sent a part of a snapshot.
    SnapshotPartFetched { epoch: i32 },
    /// Another node responded to BeginQuorumEpoch or EndQuorumEpoch.
    AnnouncementAnswered {
        error: ErrorCode,
        epoch: i32,
        leader_id: Option<i32>,
    },
    /// Resign the leadership gracefully.
    Resign,
}

/// An action that the engine's caller must execute.
#[derive(Debug, Clone, PartialEq)]
pub enum Command {
    /// Write the file quorum-state, durably.
    Persist(QuorumState),
    /// Append a control batch of this epoch at the end of the log.
    AppendControl {
        epoch: i32,
        records: Vec<RaftRecord>,
    },
    /// This node is leader. It may append after replaying up to `epoch_start_offset`.
    BecameLeader { epoch: i32, epoch_start_offset: i64 },
    /// This node is no longer leader. The state machine must discard uncommitted state.
    LostLeadership { epoch: i32 },
    /// The high watermark advanced to this offset.
    HighWatermark(i64),
    /// Fetch this snapshot from the leader, then call [`Engine::install_snapshot`].
    FetchSnapshot(SnapshotId),
    /// Ask all other voters for their (pre-)vote.
    RequestVotes {
        epoch: i32,
        pre_vote: bool,
        log_end: LogEnd,
    },
    /// Send BeginQuorumEpoch to these voters.
    AnnounceLeader { epoch: i32, to: Vec<ReplicaKey> },
    /// Send EndQuorumEpoch to the other voters, with the successors in order of preference.
    AnnounceResignation {
        epoch: i32,
        successors: Vec<ReplicaKey>,
    },
}

/// The node that a replica should fetch from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FetchTarget {
    /// The leader, or any bootstrap server while the leader is unreachable.
    Leader(i32),
    /// Any voter or `controller.quorum.bootstrap.servers` entry, to discover the leader.
    AnyBootstrapServer,
}

pub(super) const NO_DEADLINE: u64 = u64::MAX;

/// One replica of the metadata log.
#[derive(Debug)]
pub struct Engine {
    pub(super) options: RaftOptions,
    pub(super) voters: VoterHistory,
    /// The endpoints that the voter set should list for this node.
    pub(super) local_endpoints: Option<Vec<VoterEndpoint>>,
    pub(super) snapshots: SnapshotRange,
    pub(super) epoch: i32,
    pub(super) state: EpochState,
    pub(super) log_end: LogEnd,
    /// The offset up to which the local log is synced to disk.
    pub(super) flushed: i64,
    /// `None` after startup or an election, until a record is known to be committed.
    pub(super) high_watermark: Option<i64>,
    /// The highest high watermark seen, across restarts. Truncation never goes below it.
    pub(super) committed: i64,
    /// The leader that lacks committed records, and its epoch. This replica does not follow it.
    pub(super) refused_leader: Option<(i32, i32)>,
    /// The last epoch with an early election, which is scheduled at most once per epoch.
    pub(super) early_election_epoch: i32,
    /// The voters that reported knowing no leader in `leaderless_epoch`.
    pub(super) leaderless_voters: BTreeSet<i32>,
    pub(super) leaderless_epoch: i32,
    /// True until the first [`Event::Tick`].
    is_starting: bool,
    random: Random,
}

impl Engine {
    /// Creates the engine from the state persisted on disk.
    pub fn new(
        options: RaftOptions,
        stored: Option<QuorumState>,
        log_end: LogEnd,
        voters: VoterHistory,
        mut random: Random,
        now_ms: u64,
    ) -> Engine {
        let stored = stored.unwrap_or(QuorumState {
            epoch: 0,
            leader_id: None,
            voted: None,
        });
        let is_voter = voters
            .latest()
            .is_some_and(|voters| voters.contains(options.local));
        let deadline_ms =
            now_ms + options.election_timeout_ms + random.below(options.election_timeout_ms.max(1));
        let election_deadline_ms = if is_voter { deadline_ms } else { NO_DEADLINE };

        let epoch = stored.epoch.max(log_end.last_epoch);
        let QuorumState {
            leader_id, voted, ..
        } = stored;
        let state = if epoch > stored.epoch {
            // The stored leader and vote belong to an earlier epoch.
            EpochState::Unattached {
                leader_id: None,
                voted: None,
                election_deadline_ms,
            }
        } else if leader_id == Some(options.local.id) {
            // A restarted leader may have lost records that it sent, so it needs a new epoch.
            EpochState::Resigned {
                election_deadline_ms: deadline_ms,
            }
        } else if is_voter && voted == Some(options.local) {
            EpochState::Candidate {
                ballot: Ballot::of(options.local.id),
                election_deadline_ms,
            }
        } else if let Some(leader_id) = leader_id
            && voters
                .latest()
                .is_some_and(|voters| voters.get(leader_id).is_some())
        {
            EpochState::Follower {
                leader_id,
                voted,
                fetch_deadline_ms: now_ms + options.fetch_timeout_ms,
                has_fetched: false,
            }
        } else {
            // The address of a leader outside the voter set is unknown.
            EpochState::Unattached {
                leader_id,
                voted,
                election_deadline_ms,
            }
        };

        Engine {
            options,
            voters,
            local_endpoints: None,
            snapshots: SnapshotRange::default(),
            epoch,
            state,
            log_end,
            flushed: log_end.end_offset,
            high_watermark: None,
            committed: 0,
            refused_leader: None,
            early_election_epoch: -1,
            leaderless_voters: BTreeSet::new(),
            leaderless_epoch: epoch,
            is_starting: true,
            random,
        }
    }

    /// Sets this node's endpoints. On becoming leader, it updates the voter set if they differ.
    pub fn set_local_endpoints(&mut self, endpoints: Vec<VoterEndpoint>) {
        self.local_endpoints = Some(endpoints);
    }

    /// Sets the available snapshots. Replicas behind the log start are sent the latest.
    pub fn set_snapshots(&mut self, snapshots: SnapshotRange) {
        self.snapshots = snapshots;
        self.set_committed_offset(snapshots.latest.map_or(0, |latest| latest.end_offset));
    }

    /// Restores the committed offset that was known before the restart.
    pub fn set_committed_offset(&mut self, offset: i64) {
        self.committed = self.committed.max(offset);
    }

    /// Returns the offset below which everything is committed and on this replica's disk. Unlike
    /// the high watermark, it survives an election.
    pub fn committed_offset(&self) -> i64 {
        self.committed.min(self.flushed)
    }

    /// Returns this replica's own key.
    pub fn local(&self) -> ReplicaKey {
        self.options.local
    }

    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    pub fn state(&self) -> &EpochState {
        &self.state
    }

    pub fn log_end(&self) -> LogEnd {
        self.log_end
    }

    /// Returns whether the whole log is on disk.
    pub fn is_flushed(&self) -> bool {
        self.flushed >= self.log_end.end_offset
    }

    pub fn is_leader(&self) -> bool {
        matches!(self.state, EpochState::Leader(_))
    }

    /// Returns the leader of the current epoch if known, even if it has resigned.
    pub fn leader_id(&self) -> Option<i32> {
        match &self.state {
            EpochState::Leader(_) | EpochState::Resigned { .. } => Some(self.options.local.id),
            EpochState::Follower { leader_id, .. } => Some(*leader_id),
            EpochState::Prospective { leader_id, .. }
            | EpochState::Unattached { leader_id, .. } => *leader_id,
            EpochState::Candidate { .. } => None,
        }
    }

    /// Returns the high watermark known to this replica.
    pub fn high_watermark(&self) -> Option<i64> {
        self.high_watermark
    }

    pub fn voters(&self) -> &VoterHistory {
        &self.voters
    }

    pub fn other_voters(&self) -> Vec<ReplicaKey> {
        let voters = self.voters.latest().into_iter().flat_map(VoterSet::iter);
        voters
            .map(|voter| voter.key)
            .filter(|voter| voter.id != self.options.local.id)
            .collect()
    }

    /// Returns the node to fetch from, or `None` while leading or running an election.
    pub fn fetch_target(&self) -> Option<FetchTarget> {
        match &self.state {
            EpochState::Follower { leader_id, .. } => Some(FetchTarget::Leader(*leader_id)),
            EpochState::Unattached { .. } => Some(FetchTarget::AnyBootstrapServer),
            _ => None,
        }
    }

    /// Returns the monotonic time of the next [`Event::Tick`], or `None` if no timer is set.
    pub fn next_deadline_ms(&self) -> Option<u64> {
        let deadline_ms = match &self.state {
            EpochState::Unattached {
                election_deadline_ms,
                ..
            }
            | EpochState::Prospective {
                election_deadline_ms,
                ..
            }
            | EpochState::Candidate {
                election_deadline_ms,
                ..
            }
            | EpochState::Resigned {
                election_deadline_ms,
            } => *election_deadline_ms,
            // An observer never starts an election; it keeps fetching.
            EpochState::Follower {
                fetch_deadline_ms, ..
            } if self.is_voter() => *fetch_deadline_ms,
            EpochState::Follower { .. } => NO_DEADLINE,
            EpochState::Leader(_) if self.was_removed() => 0,
            EpochState::Leader(_) if self.is_only_voter() => NO_DEADLINE,
            EpochState::Leader(leadership) => leadership
                .announce_deadline_ms
                .min(self.check_quorum_deadline_ms(leadership)),
        };

        (deadline_ms != NO_DEADLINE).then_some(deadline_ms)
    }

    /// Returns when the leader must resign: 1.5 fetch timeouts after a majority last fetched.
    fn check_quorum_deadline_ms(&self, leadership: &Leadership) -> u64 {
        let contact_ms =
            leadership.majority_contact_ms(&self.voter_set(), self.options.local, NO_DEADLINE);
        contact_ms.saturating_add(self.options.fetch_timeout_ms * 3 / 2)
    }

    pub(super) fn voter_set(&self) -> VoterSet {
        self.voters.latest().cloned().unwrap_or_default()
    }

    /// Returns whether this replica is in the voter set.
    pub fn is_voter(&self) -> bool {
        self.voters
            .latest()
            .is_some_and(|voters| voters.contains(self.options.local))
    }

    /// Returns whether this replica is the only voter.
    pub fn is_only_voter(&self) -> bool {
        self.voters
            .latest()
            .is_some_and(|voters| voters.is_only(self.options.local))
    }

    /// Returns whether a request comes from a different quorum: this replica is the only voter, and
    /// `voter` does not have its directory id.
    pub fn is_from_other_quorum(&self, voter: Option<ReplicaKey>) -> bool {
        self.is_only_voter() && voter != Some(self.options.local)
    }

    pub(super) fn election_deadline(&mut self, now_ms: u64) -> u64 {
        now_ms
            + self.options.election_timeout_ms
            + self.random.below(self.options.election_timeout_ms.max(1))
    }

    /// Handles an event at the monotonic time `now_ms`.
    pub fn handle(&mut self, event: Event, now_ms: u64) -> Vec<Command> {
        let mut commands = Vec::new();
        match event {
            Event::Tick => self.tick(now_ms, &mut commands),
            Event::Appended(log_end) => self.log_end = log_end,
            Event::Truncated(log_end) => self.truncated(log_end),
            Event::Flushed { end_offset } => {
                self.flushed = self.flushed.max(end_offset.min(self.log_end.end_offset));
                self.advance_high_watermark(&mut commands);
            }
            Event::VoteAnswered {
                from,
                epoch,
                pre_vote,
                answer,
            } => self.handle_vote_response(from, epoch, pre_vote, answer, now_ms, &mut commands),
            Event::LeaderAnnounced { leader_id, epoch } => {
                self.learn_epoch(Some(leader_id), epoch, now_ms, &mut commands)
            }
            Event::LeaderResigned {
                leader_id,
                epoch,
                successors,
            } => self.leader_resigned(leader_id, epoch, &successors, now_ms, &mut commands),
            Event::LeaderEnded { leader_id, epoch } => {
                self.handle_leader_loss(leader_id, epoch, now_ms)
            }
            Event::NoLeaderKnownTo { voter_id, epoch } => {
                self.handle_leaderless_voter(voter_id, epoch, now_ms)
            }
            Event::SnapshotPartFetched { epoch } => {
                if epoch == self.epoch {
                    self.leader_answered(now_ms);
                }
            }
            Event::AnnouncementAnswered {
                error,
                epoch,
                leader_id,
            } => {
                self.handle_common_response(error, leader_id, epoch, now_ms, &mut commands);
            }
            Event::Resign => {
                if self.is_leader() {
                    self.resign(now_ms, &mut commands);
                }
            }
        }

        commands
    }

    /// Rolls the voter history and the flushed offset back to the new log end.
    pub(super) fn truncated(&mut self, log_end: LogEnd) {
        self.log_end = log_end;
        self.flushed = self.flushed.min(log_end.end_offset);
        self.voters.truncate_to(log_end.end_offset);
    }

    fn tick(&mut self, now_ms: u64, commands: &mut Vec<Command>) {
        // A single voter elects itself immediately, but only at startup. If it loses leadership
        // later, another leader exists and must not be disrupted.
        let is_first_tick = std::mem::take(&mut self.is_starting);
        if is_first_tick && self.is_only_voter() && !self.is_leader() {
            self.become_candidate(now_ms, commands);
            return;
        }

        let is_due = self
            .next_deadline_ms()
            .is_some_and(|deadline_ms| now_ms >= deadline_ms);
        if !is_due {
            return;
        }

        match &self.state {
            EpochState::Leader(_) if self.was_removed() => self.resign(now_ms, commands),
            EpochState::Leader(_) => self.tick_as_leader(now_ms, commands),
            EpochState::Prospective { .. } => self.abandon_pre_vote(now_ms, commands),
            // Bump the epoch, so that others stop treating this node as the leader.
            EpochState::Resigned { .. } => self.become_unattached(self.epoch + 1, now_ms, commands),
            EpochState::Unattached { .. }
            | EpochState::Follower { .. }
            | EpochState::Candidate { .. } => self.become_prospective(now_ms, commands),
        }
    }

    /// Resigns unless a majority fetches, and resends BeginQuorumEpoch to silent voters.
    pub(super) fn tick_as_leader(&mut self, now_ms: u64, commands: &mut Vec<Command>) {
        let voters = self.voter_set();
        let local = self.options.local;
        let EpochState::Leader(leadership) = &self.state else {
            return;
        };

        if now_ms >= self.check_quorum_deadline_ms(leadership) {
            tracing::warn!(
                epoch = self.epoch,
                "resigning: a majority of the voters has not fetched in time"
            );
            self.resign(now_ms, commands);
            return;
        }

        let EpochState::Leader(leadership) = &mut self.state else {
            return;
        };
        leadership.forget_observers(&voters, now_ms);
        let announce_interval_ms = self.options.fetch_timeout_ms / 2;
        leadership.announce_deadline_ms = now_ms + announce_interval_ms.max(1);

        let to = leadership.silent_voters(&voters, local, announce_interval_ms, now_ms);
        if !to.is_empty() {
            commands.push(Command::AnnounceLeader {
                epoch: self.epoch,
                to,
            });
        }
    }

    fn resign(&mut self, now_ms: u64, commands: &mut Vec<Command>) {
        let voters = self.voter_set();
        let EpochState::Leader(leadership) = &self.state else {
            return;
        };

        let successors = leadership.successors(&voters, self.options.local);
        commands.push(Command::LostLeadership { epoch: self.epoch });
        if !successors.is_empty() {
            commands.push(Command::AnnounceResignation {
                epoch: self.epoch,
                successors,
            });
        }

        let election_deadline_ms = self.election_deadline(now_ms);
        self.state = EpochState::Resigned {
            election_deadline_ms,
        };
    }

    pub(super) fn advance_high_watermark(&mut self, commands: &mut Vec<Command>) {
        let EpochState::Leader(leadership) = &self.state else {
            return;
        };
        let Some(voters) = self.voters.latest() else {
            return;
        };
        if let Some(offset) = leadership.majority_offset(voters, self.options.local, self.flushed) {
            self.raise_high_watermark(offset, commands);
        }
    }

    pub(super) fn raise_high_watermark(&mut self, offset: i64, commands: &mut Vec<Command>) {
        if self.high_watermark.is_none_or(|known| offset > known) {
            self.high_watermark = Some(offset);
            self.set_committed_offset(offset);
            commands.push(Command::HighWatermark(offset));
        }
    }
}

#[cfg(test)]
mod tests;
