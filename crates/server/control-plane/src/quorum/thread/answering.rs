//! Handles requests from other quorum nodes. Source: Kafka's `KafkaRaftClient`.

use ottla_log::raft::engine::Event;
use ottla_log::raft::fetching::{FetchAnswer, FetchAsked, FetchedContent};
use ottla_log::raft::log::RaftLog;
use ottla_log::raft::reconfiguration::{VoterChange, VoterChangeRefusal};
use ottla_wire::protocol::error_code::ErrorCode;

use super::QuorumThread;
use crate::quorum::messages::{
    Address, LeaderResponse, PeerRequest, QuorumEpochRequest, Reply, ResponseWithLeader,
};
use crate::quorum::{QuorumError, sole_node};

/// The upper limit for a fetch's requested wait time.
const MAX_FETCH_WAIT_MS: u64 = 30_000;

/// A fetch that waits for new records or a higher high watermark.
pub(super) struct WaitingFetch {
    asked: FetchAsked,
    /// The fetching replica's high watermark.
    high_watermark: i64,
    pub(super) deadline_ms: u64,
    /// The response to send at the deadline.
    answer: FetchAnswer,
    reply: Reply<FetchAnswer>,
}

impl QuorumThread {
    /// Replies to a request. The reply to a fetch without updates, or to a voter change that waits
    /// for its commit, is sent later.
    pub(super) fn answer(&mut self, request: PeerRequest) -> Result<(), QuorumError> {
        match request {
            PeerRequest::Vote { asked, reply } => {
                if self.withholds_vote(&asked) {
                    // Without a reply the candidate gets BROKER_NOT_AVAILABLE and asks again. A
                    // denial would cost it an election timeout, although the wait may end at once.
                    return Ok(());
                }

                let (answer, commands) = self.engine.vote(asked, self.clock.monotonic_ms());
                self.execute_commands(commands)?;
                if let Some(state) = self.unwritten_state.take() {
                    self.persist(state)?;
                }
                self.reply(reply, answer.leader_id, answer);
            }
            PeerRequest::Fetch {
                asked,
                high_watermark,
                max_wait_ms,
                reply,
            } => {
                let is_log_empty = asked.fetch_offset == 0;
                self.note_peer_log(asked.from.id, is_log_empty);
                let answer = self.read_for_fetch(asked)?;
                if has_updates(&answer, high_watermark) || max_wait_ms == 0 {
                    self.reply(reply, answer.leader_id, answer);
                } else {
                    let deadline_ms =
                        self.clock.monotonic_ms() + max_wait_ms.min(MAX_FETCH_WAIT_MS);
                    self.waiting_fetches.push(WaitingFetch {
                        asked,
                        high_watermark,
                        deadline_ms,
                        answer,
                        reply,
                    });
                }
            }
            PeerRequest::FetchSnapshot { from, epoch, reply } => {
                let error =
                    self.engine
                        .answer_snapshot_fetch(epoch, from, self.clock.monotonic_ms());
                self.reply_with_leader(reply, error);
            }
            PeerRequest::LeaderAnnounced {
                announcement,
                reply,
            } => {
                if self.engine.is_from_other_quorum(announcement.voter) {
                    return self.handle_foreign_quorum(&announcement, reply);
                }
                let event = Event::LeaderAnnounced {
                    leader_id: announcement.leader_id,
                    epoch: announcement.epoch,
                };
                let error = self.on_leader_announced(&announcement, event)?;
                self.reply_with_leader(reply, error);
            }
            PeerRequest::LeaderResigned {
                announcement,
                successors,
                reply,
            } => {
                let local_voter = successors
                    .iter()
                    .copied()
                    .find(|voter| voter.id == self.node_id);
                if self.engine.is_from_other_quorum(local_voter) {
                    return self.handle_foreign_quorum(&announcement, reply);
                }

                let event = Event::LeaderResigned {
                    leader_id: announcement.leader_id,
                    epoch: announcement.epoch,
                    successors,
                };
                let error = self.on_leader_announced(&announcement, event)?;
                self.reply_with_leader(reply, error);
            }
            PeerRequest::ChangeVoters {
                change: VoterChange::Update(voter),
                reply,
                ..
            } if self.engine.voters().kraft_version() == 0 => {
                let _ = reply.send(self.engine.note_reported_voter(voter));
            }
            PeerRequest::ChangeVoters {
                change,
                waits_for_commit,
                reply,
            } => match self.engine.change_voters(change, self.clock.monotonic_ms()) {
                Ok((offset, commands)) => {
                    if waits_for_commit {
                        self.voter_change = Some((offset, reply));
                    } else {
                        let _ = reply.send(Ok(()));
                    }
                    self.execute_commands(commands)?;
                }
                Err(refusal) => drop(reply.send(Err(refusal))),
            },
        }

        Ok(())
    }

    /// Responds to a voter change once it is committed or the leadership is lost.
    pub(super) fn answer_voter_change(&mut self) {
        let is_committed =
            |offset: i64| self.engine.high_watermark().is_some_and(|end| end > offset);
        let result = match &self.voter_change {
            Some((offset, _)) if is_committed(*offset) => Ok(()),
            Some(_) if !self.engine.is_leader() => Err(VoterChangeRefusal::NotLeader),
            _ => return,
        };
        if let Some((_, reply)) = self.voter_change.take() {
            let _ = reply.send(result);
        }
    }

    /// Responds to the leader of another quorum with the same cluster id, revealing nothing. If it
    /// lists this node as a voter, this node was bootstrapped by mistake, and stops.
    fn handle_foreign_quorum(
        &self,
        announcement: &QuorumEpochRequest,
        reply: Reply<LeaderResponse>,
    ) -> Result<(), QuorumError> {
        self.reply(
            reply,
            None,
            LeaderResponse {
                error: ErrorCode::InvalidVoterKey,
                epoch: 0,
                leader_id: None,
            },
        );
        let is_for_this_node = announcement
            .voter
            .is_some_and(|voter| voter.id == self.node_id);
        match is_for_this_node
            && announcement.leader_id >= 0
            && announcement.leader_id != self.node_id
        {
            true => {
                Err(sole_node::write_other_quorum_marker(&self.dir, announcement.leader_id).into())
            }
            false => Ok(()),
        }
    }

    /// Validates a leader's announcement and passes `event` to the engine. Returns the response's
    /// error code.
    fn on_leader_announced(
        &mut self,
        announcement: &QuorumEpochRequest,
        event: Event,
    ) -> Result<ErrorCode, QuorumError> {
        if announcement.leader_id < 0 {
            return Ok(ErrorCode::InvalidRequest);
        }
        if announcement.epoch < self.engine.epoch() {
            return Ok(ErrorCode::FencedLeaderEpoch);
        }
        if let Some(address) = &announcement.address {
            self.named_leader = Some((announcement.leader_id, address.clone()));
        }
        self.handle(event)?;
        let is_for_this_voter = announcement
            .voter
            .is_none_or(|voter| voter.matches(self.engine.local()));
        Ok(if is_for_this_voter {
            ErrorCode::None
        } else {
            ErrorCode::InvalidVoterKey
        })
    }

    /// Builds the response to a replica's Fetch. An unreadable log becomes an error response.
    fn read_for_fetch(&mut self, asked: FetchAsked) -> Result<FetchAnswer, QuorumError> {
        match self
            .engine
            .answer_fetch(asked, &self.log, self.clock.monotonic_ms())
        {
            Ok((answer, commands)) => {
                self.execute_commands(commands)?;
                Ok(answer)
            }
            Err(error) => {
                tracing::error!(
                    %error,
                    ?asked,
                    "the metadata log cannot be read for another replica"
                );
                let epoch = self.engine.epoch();
                let leader_id = self.engine.leader_id();
                let content = FetchedContent::Records(Default::default());
                Ok(FetchAnswer {
                    error: ErrorCode::UnknownServerError,
                    epoch,
                    leader_id,
                    high_watermark: None,
                    content,
                })
            }
        }
    }

    /// Completes the waiting fetches that have updates or have timed out.
    pub(super) fn answer_waiting_fetches(&mut self) -> Result<(), QuorumError> {
        if self.waiting_fetches.is_empty() {
            return Ok(());
        }

        for waiting in std::mem::take(&mut self.waiting_fetches) {
            let has_changes = !self.engine.is_leader()
                || self.engine.epoch() != waiting.asked.epoch
                || self.log.end_offset() > waiting.asked.fetch_offset
                || self
                    .engine
                    .high_watermark()
                    .is_some_and(|offset| offset > waiting.high_watermark);

            if has_changes {
                let answer = self.read_for_fetch(waiting.asked)?;
                self.reply(waiting.reply, answer.leader_id, answer);
            } else if self.clock.monotonic_ms() >= waiting.deadline_ms {
                self.reply(waiting.reply, waiting.answer.leader_id, waiting.answer);
            } else if !waiting.reply.is_closed() {
                self.waiting_fetches.push(waiting);
            }
        }

        Ok(())
    }

    fn reply_with_leader(&self, reply: Reply<LeaderResponse>, error: ErrorCode) {
        let answer = LeaderResponse {
            error,
            epoch: self.engine.epoch(),
            leader_id: self.engine.leader_id(),
        };
        self.reply(reply, answer.leader_id, answer);
    }

    fn reply<T>(&self, reply: Reply<T>, leader_id: Option<i32>, answer: T) {
        let leader_address = leader_id.and_then(|id| self.advertised_address_of(id));
        // The send fails harmlessly if the peer has disconnected.
        let _ = reply.send(ResponseWithLeader {
            answer,
            leader_address,
        });
    }

    fn advertised_address_of(&self, id: i32) -> Option<Address> {
        if id == self.node_id {
            Some((self.endpoint.host.clone(), self.endpoint.port))
        } else {
            self.address_of(id)
        }
    }
}

/// Returns whether a fetch response should be sent immediately.
fn has_updates(answer: &FetchAnswer, high_watermark: i64) -> bool {
    let is_empty =
        matches!(&answer.content, FetchedContent::Records(records) if records.is_empty());
    answer.error.is_error()
        || !is_empty
        || answer
            .high_watermark
            .is_some_and(|offset| offset > high_watermark)
}
