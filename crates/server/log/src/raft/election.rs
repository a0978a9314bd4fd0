//! Elections: votes, and how a replica moves from state to state (KIP-595, KIP-996).
//!
//! Sources: Kafka's `QuorumState` for the transitions; `KafkaRaftClient` for the handling of Vote,
//! BeginQuorumEpoch, EndQuorumEpoch and their responses.

use std::collections::BTreeSet;

use ottla_wire::protocol::error_code::ErrorCode;

use super::control::RaftRecord;
use super::engine::{Command, Engine, LogEnd, NO_DEADLINE};
use super::leadership::Leadership;
use super::quorum_state::QuorumState;
use super::state::{Ballot, EpochState};
use super::voters::{ReplicaKey, Voter};

/// The delay between the voters' staggered candidacies after the leader is gone.
const SUCCESSOR_BACKOFF_STEP_MS: u64 = 50;

/// A Vote request from another replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VoteAsked {
    pub epoch: i32,
    pub candidate: ReplicaKey,
    /// The key of the addressed voter, if the request contains it.
    pub voter: Option<ReplicaKey>,
    pub log_end: LogEnd,
    pub pre_vote: bool,
}

/// The response to a Vote request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VoteAnswer {
    pub error: ErrorCode,
    pub epoch: i32,
    pub leader_id: Option<i32>,
    pub granted: bool,
}

impl Engine {
    /// Handles a Vote request. The commands must be executed before the response is sent.
    pub fn vote(&mut self, asked: VoteAsked, now_ms: u64) -> (VoteAnswer, Vec<Command>) {
        let mut commands = Vec::new();
        let VoteAsked {
            epoch,
            candidate,
            voter,
            log_end,
            pre_vote,
        } = asked;

        if self.is_from_other_quorum(voter) {
            // The request is from a different quorum, so do not exchange epochs or leaders.
            return (
                VoteAnswer {
                    error: ErrorCode::InvalidVoterKey,
                    epoch: 0,
                    leader_id: None,
                    granted: false,
                },
                commands,
            );
        }

        // A vote's epoch must exceed the log's last epoch. A pre-vote's epoch may equal it.
        let is_illegal = if pre_vote {
            log_end.last_epoch > epoch
        } else {
            log_end.last_epoch >= epoch
        };
        if is_illegal || log_end.end_offset < 0 || log_end.last_epoch < 0 {
            return (self.vote_answer(ErrorCode::InvalidRequest, false), commands);
        }

        if epoch < self.epoch {
            return (
                self.vote_answer(ErrorCode::FencedLeaderEpoch, false),
                commands,
            );
        }

        if candidate.id < 0 || candidate.id == self.options.local.id {
            return (self.vote_answer(ErrorCode::InvalidRequest, false), commands);
        }

        if epoch > self.epoch {
            self.become_unattached(epoch, now_ms, &mut commands);
        }

        if voter.is_some_and(|voter| !voter.matches(self.options.local)) {
            return (
                self.vote_answer(ErrorCode::InvalidVoterKey, false),
                commands,
            );
        }

        let is_up_to_date = log_end >= self.log_end;
        let granted = if pre_vote {
            is_up_to_date && self.grants_pre_votes(now_ms)
        } else {
            self.may_vote_for(candidate, is_up_to_date)
        };
        if granted && !pre_vote {
            self.record_vote(candidate, now_ms, &mut commands);
        }

        (self.vote_answer(ErrorCode::None, granted), commands)
    }

    fn vote_answer(&self, error: ErrorCode, granted: bool) -> VoteAnswer {
        VoteAnswer {
            error,
            epoch: self.epoch,
            leader_id: self.leader_id(),
            granted,
        }
    }

    /// Returns whether this replica may grant pre-votes, which it denies while its leader responds.
    ///
    /// Differs: Kafka's observers never time out a leader that has responded once. If it dies right
    /// after making one a voter, an election that needs that vote would wait forever.
    fn grants_pre_votes(&self, now_ms: u64) -> bool {
        match &self.state {
            EpochState::Leader(_) => false,
            EpochState::Follower {
                has_fetched,
                fetch_deadline_ms,
                ..
            } => !has_fetched || now_ms >= *fetch_deadline_ms,
            _ => true,
        }
    }

    fn may_vote_for(&self, candidate: ReplicaKey, is_up_to_date: bool) -> bool {
        match &self.state {
            EpochState::Unattached {
                leader_id, voted, ..
            }
            | EpochState::Prospective {
                leader_id, voted, ..
            } => match voted {
                Some(voted) => voted.matches(candidate),
                None => leader_id.is_none() && is_up_to_date,
            },
            _ => false,
        }
    }

    fn record_vote(&mut self, candidate: ReplicaKey, now_ms: u64, commands: &mut Vec<Command>) {
        // Give the candidate a full election timeout.
        let deadline_ms = self.election_deadline(now_ms);
        if let EpochState::Unattached {
            voted,
            election_deadline_ms,
            ..
        }
        | EpochState::Prospective {
            voted,
            election_deadline_ms,
            ..
        } = &mut self.state
            && voted.is_none()
        {
            *voted = Some(candidate);
            *election_deadline_ms = deadline_ms;
            self.persist(commands);
        }
    }

    /// Counts the response of voter `from`. `epoch` and `pre_vote` are those of the request.
    pub(super) fn handle_vote_response(
        &mut self,
        from: i32,
        epoch: i32,
        pre_vote: bool,
        answer: VoteAnswer,
        now_ms: u64,
        commands: &mut Vec<Command>,
    ) {
        if answer.error == ErrorCode::UnsupportedVersion
            && pre_vote
            && epoch == self.epoch
            && matches!(self.state, EpochState::Prospective { .. })
        {
            // The voter does not support pre-votes (KIP-996), so start the real election.
            self.become_candidate(now_ms, commands);
            return;
        }

        let must_ignore = self.handle_common_response(
            answer.error,
            answer.leader_id,
            answer.epoch,
            now_ms,
            commands,
        );
        // Also ignore responses to requests of an earlier epoch.
        if must_ignore || epoch != self.epoch {
            return;
        }

        let voters = self.voter_set();
        let ballot = match &mut self.state {
            EpochState::Prospective { ballot, .. } if pre_vote => ballot,
            EpochState::Candidate { ballot, .. } if !pre_vote => ballot,
            _ => return,
        };
        if voters.get(from).is_none() {
            return;
        }

        ballot.record(from, answer.granted);
        if ballot.is_won(voters.len()) {
            if pre_vote {
                self.become_candidate(now_ms, commands)
            } else {
                self.become_leader(now_ms, commands)
            }
        } else if ballot.is_lost(voters.len()) && pre_vote {
            self.abandon_pre_vote(now_ms, commands);
        }
        // A losing candidate waits for its timeout, so that another can be elected.
    }

    /// Adopts the epoch and leader from a response. Returns true if the rest of it must be ignored,
    /// because it is an error or because it or its request is stale.
    pub(super) fn handle_common_response(
        &mut self,
        error: ErrorCode,
        leader_id: Option<i32>,
        epoch: i32,
        now_ms: u64,
        commands: &mut Vec<Command>,
    ) -> bool {
        // Differs: Kafka also trusts a node with the wrong voter key, which may lead another
        // quorum.
        if epoch < self.epoch
            || matches!(
                error,
                ErrorCode::UnknownLeaderEpoch | ErrorCode::InvalidVoterKey
            )
        {
            return true;
        }

        let was_out_of_date = epoch > self.epoch
            || matches!(
                error,
                ErrorCode::FencedLeaderEpoch | ErrorCode::NotLeaderOrFollower
            );
        self.learn_epoch(leader_id, epoch, now_ms, commands);
        was_out_of_date || error.is_error()
    }

    /// Adopts a newer epoch, or the leader of the current epoch if none was known.
    pub(super) fn learn_epoch(
        &mut self,
        leader_id: Option<i32>,
        epoch: i32,
        now_ms: u64,
        commands: &mut Vec<Command>,
    ) {
        if epoch < self.epoch
            || leader_id.is_some_and(|id| self.refused_leader == Some((id, epoch)))
        {
            return;
        }

        if leader_id == Some(self.options.local.id) {
            // Differs: Kafka stops the node if a peer wrongly names it as an epoch's leader.
            if epoch > self.epoch {
                tracing::warn!(
                    epoch,
                    "a peer reports this node as the leader of an unknown epoch"
                );
            }
            return;
        }

        match leader_id {
            Some(leader_id) if epoch > self.epoch || self.leader_id().is_none() => {
                self.become_follower(leader_id, epoch, now_ms, commands)
            }
            Some(leader_id) => {
                // An unattached replica may know the leader's ID only from before a restart.
                if let EpochState::Unattached {
                    leader_id: known, ..
                } = self.state
                    && known == Some(leader_id)
                {
                    self.become_follower(leader_id, epoch, now_ms, commands);
                }
            }
            None if epoch > self.epoch => self.become_unattached(epoch, now_ms, commands),
            None => {}
        }
    }

    /// Handles EndQuorumEpoch. The preferred successor starts an election now; others back off.
    pub(super) fn leader_resigned(
        &mut self,
        leader_id: i32,
        epoch: i32,
        successors: &[ReplicaKey],
        now_ms: u64,
        commands: &mut Vec<Command>,
    ) {
        if epoch < self.epoch {
            return;
        }

        self.learn_epoch(Some(leader_id), epoch, now_ms, commands);
        let position = successors
            .iter()
            .position(|successor| successor.matches(self.options.local));
        let backoff_ms = succession_backoff_ms(
            position,
            successors.len(),
            self.options.election_backoff_max_ms,
        );

        if let EpochState::Follower {
            leader_id: known,
            fetch_deadline_ms,
            ..
        } = &mut self.state
            && *known == leader_id
        {
            *fetch_deadline_ms = now_ms + backoff_ms;
        }
    }

    /// Handles the loss of the leader: allows pre-votes and schedules an early election.
    ///
    /// Differs: Kafka waits for the fetch timeout. Starting early is safe, because the other voters
    /// reject a pre-vote while the leader responds to them.
    pub(super) fn handle_leader_loss(&mut self, ended_id: i32, ended_epoch: i32, now_ms: u64) {
        let is_own_leader =
            matches!(&self.state, EpochState::Follower { leader_id, .. } if *leader_id == ended_id);
        if !is_own_leader || ended_epoch != self.epoch || self.early_election_epoch == self.epoch {
            return;
        }

        self.early_election_epoch = self.epoch;
        let early_election_ms = self.early_election_ms(Some(ended_id), now_ms);
        if let EpochState::Follower {
            fetch_deadline_ms,
            has_fetched,
            ..
        } = &mut self.state
        {
            *fetch_deadline_ms = (*fetch_deadline_ms).min(early_election_ms);
            *has_fetched = false;
        }
    }

    /// Stops following a leader that lacks committed records. A permanent observer also abandons
    /// that leader's epoch, because the legitimate leader's epoch may be lower.
    pub fn refuse_leader(&mut self, may_vote: bool, now_ms: u64) -> Vec<Command> {
        let mut commands = Vec::new();
        let EpochState::Follower {
            leader_id, voted, ..
        } = self.state
        else {
            return commands;
        };

        self.refused_leader = Some((leader_id, self.epoch));
        if !may_vote {
            self.epoch = self.log_end.last_epoch;
        }

        let election_deadline_ms = if self.is_voter() {
            self.election_deadline(now_ms)
        } else {
            NO_DEADLINE
        };
        self.state = EpochState::Unattached {
            leader_id: None,
            voted,
            election_deadline_ms,
        };
        self.persist(&mut commands);
        commands
    }

    /// Records that a voter has no leader. Once a majority has none, an early election starts.
    pub(super) fn handle_leaderless_voter(&mut self, voter_id: i32, epoch: i32, now_ms: u64) {
        let voters = self.voter_set();
        if epoch != self.epoch
            || voters.get(voter_id).is_none()
            || !self.is_voter()
            || self.early_election_epoch == self.epoch
        {
            return;
        }

        if self.leaderless_epoch != epoch {
            self.leaderless_epoch = epoch;
            self.leaderless_voters.clear();
        }
        self.leaderless_voters.insert(voter_id);
        // This voter counts too.
        if self.leaderless_voters.len() + 1 < voters.majority() {
            return;
        }

        let early_election_ms = self.early_election_ms(None, now_ms);
        if let EpochState::Unattached {
            leader_id: None,
            voted: None,
            election_deadline_ms,
        } = &mut self.state
        {
            *election_deadline_ms = (*election_deadline_ms).min(early_election_ms);
            self.early_election_epoch = epoch;
        }
    }

    /// Returns when this voter may start an early election, staggered to avoid split votes.
    fn early_election_ms(&self, ended_id: Option<i32>, now_ms: u64) -> u64 {
        let voters = self.voter_set();
        let voters_ahead = voters
            .iter()
            .filter(|voter| Some(voter.key.id) != ended_id && voter.key.id < self.options.local.id)
            .count();
        now_ms + voters_ahead as u64 * SUCCESSOR_BACKOFF_STEP_MS
    }

    pub(super) fn become_prospective(&mut self, now_ms: u64, commands: &mut Vec<Command>) {
        if !self.is_voter() {
            // This replica was removed from the voters after it requested votes.
            self.state = EpochState::Unattached {
                leader_id: self.leader_id(),
                voted: self.voted(),
                election_deadline_ms: NO_DEADLINE,
            };
            return;
        }

        if self.is_only_voter() {
            self.become_candidate(now_ms, commands);
            return;
        }

        let leader_id = self.leader_id();
        let voted = self.voted();
        let election_deadline_ms = self.election_deadline(now_ms);
        let ballot = Ballot::of(self.options.local.id);
        self.state = EpochState::Prospective {
            leader_id,
            voted,
            ballot,
            election_deadline_ms,
        };
        commands.push(Command::RequestVotes {
            epoch: self.epoch,
            pre_vote: true,
            log_end: self.log_end,
        });
    }

    /// After a lost or timed-out pre-vote, returns to the known leader or becomes unattached.
    pub(super) fn abandon_pre_vote(&mut self, now_ms: u64, commands: &mut Vec<Command>) {
        let voter_count = self.voter_set().len();
        let EpochState::Prospective {
            leader_id,
            voted,
            ballot,
            election_deadline_ms,
        } = &self.state
        else {
            return;
        };

        let leader_id = *leader_id;
        let voted = *voted;
        let is_lost = ballot.is_lost(voter_count);
        let deadline_ms = *election_deadline_ms;
        if let Some(leader_id) = leader_id {
            self.become_follower(leader_id, self.epoch, now_ms, commands);
            return;
        }

        let election_deadline_ms = if is_lost {
            self.election_deadline(now_ms)
        } else {
            deadline_ms
        };
        self.state = EpochState::Unattached {
            leader_id: None,
            voted,
            election_deadline_ms,
        };
    }

    pub(super) fn become_candidate(&mut self, now_ms: u64, commands: &mut Vec<Command>) {
        self.epoch += 1;
        let election_deadline_ms = self.election_deadline(now_ms);
        self.state = EpochState::Candidate {
            ballot: Ballot::of(self.options.local.id),
            election_deadline_ms,
        };
        if self.is_only_voter() {
            // The only voter wins at once, so the quorum state is persisted only once.
            self.become_leader(now_ms, commands);
            return;
        }

        self.persist(commands);
        commands.push(Command::RequestVotes {
            epoch: self.epoch,
            pre_vote: false,
            log_end: self.log_end,
        });
    }

    /// Starts leading the current epoch, which begins with a LeaderChange record.
    fn become_leader(&mut self, now_ms: u64, commands: &mut Vec<Command>) {
        let granting = match &self.state {
            EpochState::Candidate { ballot, .. } => ballot.granted.clone(),
            _ => BTreeSet::from([self.options.local.id]),
        };
        let voters = self.voter_set();
        let epoch_start_offset = self.log_end.end_offset;
        self.state = EpochState::Leader(Leadership::new(
            epoch_start_offset,
            granting.clone(),
            now_ms,
        ));

        // The high watermark is unknown until a record of the new epoch is committed.
        self.high_watermark = None;
        self.persist(commands);

        let granting = voters
            .iter()
            .filter(|voter| granting.contains(&voter.key.id))
            .map(|voter| voter.key);
        let mut records = vec![RaftRecord::leader_change(
            self.options.local.id,
            &voters,
            granting,
        )];

        // The voter set may list outdated endpoints for this node.
        let mut current = voters.clone();
        if let (Some(endpoints), Some(voter)) =
            (&self.local_endpoints, voters.get(self.options.local.id))
        {
            current.insert(Voter {
                endpoints: endpoints.clone(),
                ..voter.clone()
            });
        }

        // Copy the voter set into the log, so that the bootstrap snapshot is not needed.
        let kraft_version = self.voters.kraft_version();
        if kraft_version > 0 && (!self.voters.is_in_log() || current != voters) {
            records.push(RaftRecord::KRaftVersion(kraft_version));
            records.push(RaftRecord::Voters(current.clone()));
            // These two records follow the LeaderChange record.
            self.voters
                .add_kraft_version(epoch_start_offset + 1, kraft_version);
            self.voters.add_voters(epoch_start_offset + 2, current);
        }

        commands.push(Command::AppendControl {
            epoch: self.epoch,
            records,
        });
        commands.push(Command::BecameLeader {
            epoch: self.epoch,
            epoch_start_offset,
        });
        if !self.is_only_voter() {
            self.tick_as_leader(now_ms, commands);
        }
    }

    pub(super) fn become_unattached(
        &mut self,
        epoch: i32,
        now_ms: u64,
        commands: &mut Vec<Command>,
    ) {
        self.lose_leadership(commands);

        // Do not postpone an election that is already scheduled.
        let election_deadline_ms = match &self.state {
            _ if !self.is_voter() => NO_DEADLINE,
            EpochState::Unattached {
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
            EpochState::Prospective {
                ballot,
                election_deadline_ms,
                ..
            } if !ballot.is_lost(self.voter_set().len()) => *election_deadline_ms,
            _ => self.election_deadline(now_ms),
        };

        self.epoch = epoch;
        self.state = EpochState::Unattached {
            leader_id: None,
            voted: None,
            election_deadline_ms,
        };
        self.persist(commands);
    }

    fn become_follower(
        &mut self,
        leader_id: i32,
        epoch: i32,
        now_ms: u64,
        commands: &mut Vec<Command>,
    ) {
        self.lose_leadership(commands);
        // Keep the vote within the same epoch, or this replica could vote twice.
        let voted = self.voted().filter(|_| epoch == self.epoch);
        self.epoch = epoch;
        let fetch_deadline_ms = now_ms + self.options.fetch_timeout_ms;
        self.state = EpochState::Follower {
            leader_id,
            voted,
            fetch_deadline_ms,
            has_fetched: false,
        };
        self.persist(commands);
    }

    fn lose_leadership(&self, commands: &mut Vec<Command>) {
        if self.is_leader() {
            commands.push(Command::LostLeadership { epoch: self.epoch });
        }
    }

    fn voted(&self) -> Option<ReplicaKey> {
        match &self.state {
            EpochState::Unattached { voted, .. }
            | EpochState::Follower { voted, .. }
            | EpochState::Prospective { voted, .. } => *voted,
            EpochState::Candidate { .. } => Some(self.options.local),
            EpochState::Leader(_) | EpochState::Resigned { .. } => None,
        }
    }

    fn persist(&self, commands: &mut Vec<Command>) {
        commands.push(Command::Persist(QuorumState {
            epoch: self.epoch,
            leader_id: self.leader_id(),
            voted: self.voted(),
        }));
    }
}

/// Returns a successor's election backoff: zero for the first, then doubling with each position.
/// Source: `KafkaRaftClient.strictExponentialElectionBackoffMs`.
fn succession_backoff_ms(position: Option<usize>, successors: usize, max_ms: u64) -> u64 {
    match position {
        Some(0) => 0,
        Some(position) => {
            let base_ms = max_ms.checked_shr(successors as u32 - 1).unwrap_or(0);
            base_ms
                .checked_shl(position as u32 - 1)
                .unwrap_or(max_ms)
                .min(max_ms)
        }
        None => max_ms,
    }
}
