//! The follower's fetch loop, which falls back to a snapshot if it is behind the leader's log
//! start. Source: `pollFollower` and `pollUnattached` in Kafka's `KafkaRaftClient`.

use std::time::Duration;

use ottla_log::raft::engine::{Event, FetchTarget};
use ottla_log::raft::fetching::{FetchAnswer, FetchAsked, FetchError, FetchedContent};
use ottla_log::raft::log::RaftLogError;
use ottla_log::raft::snapshot::SnapshotId;
use ottla_log::raft::voters::{ReplicaKey, VoterEndpoint, VoterHistory, VoterSet};
use ottla_log::storage::errors::StorageError;
use ottla_log::storage::meta_properties::META_PROPERTIES;
use ottla_wire::common::backoff::Backoff;
use ottla_wire::protocol::error_code::ErrorCode;

use super::QuorumThread;
use super::search::LeaderDiscovery;
use crate::quorum::QuorumError;
use crate::quorum::messages::{
    LeaderResponse, NoResponseReason, PeerResponse, ResponseBody, SnapshotChunk,
};
use crate::quorum::snapshot_files::PartialSnapshot;

/// The maximum backoff between failed fetches.
const MAX_BACKOFF_MS: u64 = 200;
/// How often a follower checks its own entry in the voter set.
const VOTE_CHECK_INTERVAL_MS: u64 = 2000;

/// The fetch state for one target (a leader, or leader discovery) in one epoch.
#[derive(Default)]
pub(super) struct FetchState {
    /// The fetch target and its epoch.
    target: Option<(FetchTarget, i32)>,
    /// The sequence number of the last fetch. Responses to earlier fetches are ignored.
    number: u64,
    search: LeaderDiscovery,
    is_under_way: bool,
    /// The voter that received the last fetch, or `None` for a bootstrap server.
    asked: Option<i32>,
    /// The number of consecutive failed fetches.
    failures: u32,
    /// When the next fetch may be sent, in monotonic milliseconds.
    next_ms: u64,
    snapshot: Option<PartialSnapshot>,
    /// Whether the current leader has acknowledged this voter's UpdateRaftVoter.
    has_updated_leader: bool,
}

impl QuorumThread {
    /// Sends the next fetch, unless one is under way or its backoff has not ended. It goes to the
    /// leader, or to another server in order to find the leader.
    pub(super) fn fetch_if_due(&mut self) {
        let target = self
            .engine
            .fetch_target()
            .map(|target| (target, self.engine.epoch()));
        if target != self.fetching.target {
            // Reset the fetch state, because any in-flight response is from the old target.
            let FetchState { number, search, .. } = self.fetching;
            self.fetching = FetchState {
                target,
                number: number + 1,
                search: search.restart_search(),
                ..FetchState::default()
            };
            self.next_vote_check_ms = 0;
        }

        let Some((target, epoch)) = target else {
            return;
        };

        let now = self.clock.monotonic_ms();
        if self.fetching.is_under_way || now < self.fetching.next_ms {
            return;
        }

        let leader = match target {
            FetchTarget::Leader(id) => self.address_of(id).map(|address| (Some(id), address)),
            FetchTarget::AnyBootstrapServer => None,
        };
        let voters = self
            .engine
            .voters()
            .latest()
            .into_iter()
            .flat_map(VoterSet::iter)
            .filter(|voter| voter.key.id != self.node_id);

        let voters = voters.filter_map(|voter| {
            let endpoint = voter.endpoints.first()?;
            Some((Some(voter.key.id), (endpoint.host.clone(), endpoint.port)))
        });

        // After an upgrade of kraft.version the configured voters still help to find the leader.
        let endpoint_in_log = |id: i32| self.engine.voters().latest()?.get(id)?.endpoints.first();
        let configured = self
            .static_voters
            .iter()
            .flat_map(VoterSet::iter)
            .filter(|voter| voter.key.id != self.node_id);
        let configured =
            configured.filter(|voter| endpoint_in_log(voter.key.id) != voter.endpoints.first());
        let configured = configured
            .filter_map(|voter| voter.endpoints.first())
            .map(|endpoint| (endpoint.host.clone(), endpoint.port));
        let servers = voters.chain(
            self.bootstrap_servers
                .iter()
                .cloned()
                .chain(configured)
                .map(|address| (None, address)),
        );

        let (Some(((asked, address), is_leader)), Some(peers)) =
            (self.fetching.search.next(leader, servers), &self.peers)
        else {
            self.fetching.next_ms = now + MAX_BACKOFF_MS;
            return;
        };

        self.fetching.number += 1;
        self.fetching.is_under_way = true;
        self.fetching.asked = asked;

        match &self.fetching.snapshot {
            Some(part) if is_leader => peers.fetch_snapshot(
                address,
                self.fetching.number,
                epoch,
                part.id,
                part.size_bytes,
            ),
            _ => peers.fetch(
                address,
                self.fetching.number,
                self.engine.fetch(0),
                self.engine.high_watermark(),
            ),
        }
    }

    /// Returns when the next fetch is due, in monotonic milliseconds.
    pub(super) fn next_fetch_deadline_ms(&self) -> u64 {
        if self.fetching.target.is_none() || self.fetching.is_under_way {
            u64::MAX
        } else {
            self.fetching.next_ms
        }
    }

    pub(super) fn handle_peer_response(&mut self, answer: PeerResponse) -> Result<(), QuorumError> {
        let PeerResponse { leader, content } = answer;
        if let Some(leader) = leader {
            self.named_leader = Some(leader);
        }

        match content {
            ResponseBody::Vote {
                from,
                epoch,
                pre_vote,
                answer,
            } => {
                self.check_leader_with_own_id(from, &answer)?;

                // A voter grants the pre-vote of an empty node only if its own log is empty too.
                if pre_vote && answer.error == ErrorCode::None {
                    self.note_peer_log(from, answer.granted);
                }
                self.handle(Event::VoteAnswered {
                    from,
                    epoch,
                    pre_vote,
                    answer,
                })
            }
            ResponseBody::OtherHistory(address) => self.handle_other_history(&address),
            ResponseBody::Announcement(answer) => self.handle_leader_response(answer),
            ResponseBody::Resignation(answer) => {
                if let Some(closing) = &mut self.closing {
                    closing.unanswered = closing
                        .unanswered
                        .map(|unanswered| unanswered.saturating_sub(1));
                }
                answer.map_or(Ok(()), |answer| self.handle_leader_response(answer))
            }
            ResponseBody::VoterUpdate { epoch } => {
                self.fetching.has_updated_leader |= epoch == self.engine.epoch();
                Ok(())
            }
            // Ignore the response to an earlier fetch.
            ResponseBody::Fetch { number, .. } | ResponseBody::SnapshotPart { number, .. }
                if number != self.fetching.number =>
            {
                Ok(())
            }
            ResponseBody::Fetch {
                asked,
                answer,
                history_id,
                ..
            } => self.take_fetched(&asked, answer, history_id),
            ResponseBody::SnapshotPart { part, .. } => self.handle_snapshot_chunk(part),
        }
    }

    fn handle_leader_response(
        &mut self,
        LeaderResponse {
            error,
            epoch,
            leader_id,
        }: LeaderResponse,
    ) -> Result<(), QuorumError> {
        self.handle(Event::AnnouncementAnswered {
            error,
            epoch,
            leader_id,
        })
    }

    /// Records a failed fetch, so that the next one backs off.
    fn fetch_failed(&mut self) {
        let [first, longest] = [self.retry_backoff_ms, MAX_BACKOFF_MS].map(Duration::from_millis);
        let backoff_ms = Backoff::new(first, longest)
            .exact(self.fetching.failures)
            .as_millis() as u64;
        self.fetching.failures += 1;
        self.fetching.next_ms = self.clock.monotonic_ms() + backoff_ms;
    }

    /// Passes the response to the last fetch to the engine, and backs off if the fetch failed.
    fn take_fetched(
        &mut self,
        asked: &FetchAsked,
        answer: Result<FetchAnswer, NoResponseReason>,
        history_id: Option<i64>,
    ) -> Result<(), QuorumError> {
        self.fetching.is_under_way = false;
        let answer = match answer {
            Ok(answer) => answer,
            Err(reason) => {
                self.fetching.search.unanswered();
                self.fetch_failed();
                return match self.fetching.asked {
                    Some(leader_id) if reason == NoResponseReason::Refused => {
                        self.handle(Event::LeaderEnded {
                            leader_id,
                            epoch: asked.epoch,
                        })
                    }
                    _ => Ok(()),
                };
            }
        };

        let update = leader_event(self.fetching.asked, asked.epoch, &answer);
        let has_failed = answer.error.is_error();
        let high_watermark = answer.high_watermark;
        self.fetching.search.record_response(has_failed);

        if has_failed {
            // Let the broker try too, so that it fails with the same cause.
            self.has_reached_leader |= matches!(
                answer.error,
                ErrorCode::InconsistentClusterId | ErrorCode::ClusterAuthorizationFailed
            );
            if answer.epoch < 0 && self.fetching.failures == 0 {
                log_refusal(answer.error);
            }
            self.fetch_failed();
        }

        let has_records = matches!(answer.content, FetchedContent::Records(_));
        match self
            .engine
            .take_fetched(asked, answer, &mut self.log, self.clock.monotonic_ms())
        {
            Ok(commands) => {
                if !has_failed && self.engine.leader_id().is_none() {
                    // Back off, because a rejected leader keeps responding.
                    self.fetch_failed();
                } else if !has_failed {
                    self.fetching.failures = 0;
                    self.note_working_leader();

                    // A node with committed records may still reject the leader's snapshot.
                    if let Some(id) = history_id.filter(|_| has_records || !self.history.is_known())
                    {
                        self.history.adopt(id)?;
                    }

                    self.measuring.on_leader_response(high_watermark);
                    self.first_image_offset = self.first_image_offset.or(high_watermark);

                    if has_records {
                        self.check_voter_entry();
                    } else if commands.is_empty() {
                        // Back off if the leader keeps offering a snapshot that this node already
                        // has.
                        self.fetching.next_ms = self.clock.monotonic_ms() + self.retry_backoff_ms;
                    }
                }

                self.execute_commands(commands)?;
                update.map_or(Ok(()), |event| self.handle(event))
            }
            Err(FetchError::TruncationBelowHighWatermark { .. }) => self.refuse_leader(),
            Err(FetchError::Log(RaftLogError::Full(error))) => {
                tracing::error!(%error, "no space for new metadata, trying again");
                self.fetch_failed();
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Requests a voter set change (KIP-853) if this node's endpoint is stale or it should
    /// auto-join. Under kraft.version 0, a voter sends its details to every new leader, to enable
    /// an upgrade.
    fn check_voter_entry(&mut self) {
        let now = self.clock.monotonic_ms();
        if now < self.next_vote_check_ms {
            return;
        }

        let correction = match self.engine.voters().kraft_version() {
            0 => {
                (self.is_controller && self.engine.is_voter() && !self.fetching.has_updated_leader)
                    .then_some(VoterCorrection::Update)
            }
            _ => needed_voter_correction(
                self.engine.voters(),
                self.engine.local(),
                &self.endpoint,
                self.auto_join,
            ),
        };

        let leader = self.engine.leader_id().and_then(|id| self.address_of(id));
        let (Some(peers), Some(leader)) = (&self.peers, leader) else {
            return;
        };

        match correction {
            Some(VoterCorrection::Update) => peers.update_voter(leader, self.engine.epoch()),
            Some(VoterCorrection::Remove(older)) => peers.remove_voter(leader, older),
            Some(VoterCorrection::Add) => peers.add_voter(leader),
            None => {}
        }
        self.next_vote_check_ms = now + VOTE_CHECK_INTERVAL_MS;
    }

    /// Starts fetching a snapshot, unless that fetch is already in progress.
    pub(super) fn begin_snapshot(&mut self, id: SnapshotId) -> Result<(), QuorumError> {
        if self
            .fetching
            .snapshot
            .as_ref()
            .is_none_or(|snapshot| snapshot.id != id)
        {
            tracing::info!(
                end_offset = id.end_offset,
                epoch = id.epoch,
                "fetching a metadata snapshot from the leader"
            );
            match self.snapshots.begin(id) {
                Ok(snapshot) => self.fetching.snapshot = Some(snapshot),
                Err(error) => return self.abort_snapshot_fetch(error),
            }
        }
        Ok(())
    }

    /// Aborts the snapshot fetch for a later retry if the disk is full. Other errors are fatal.
    fn abort_snapshot_fetch(&mut self, error: StorageError) -> Result<(), QuorumError> {
        if !error.is_full() {
            return Err(error.into());
        }
        tracing::error!(%error, "no space for a metadata snapshot, trying again");
        self.log.record_disk_full();
        self.fetching.snapshot = None;
        self.fetch_failed();
        Ok(())
    }

    /// Appends a fetched chunk to the snapshot, and installs it once complete. `None` means that
    /// there was no usable response.
    fn handle_snapshot_chunk(&mut self, part: Option<SnapshotChunk>) -> Result<(), QuorumError> {
        self.fetching.is_under_way = false;
        let Some(part) = part else {
            self.fetching.search.unanswered();
            self.fetch_failed();
            return Ok(());
        };

        let is_next = |snapshot: &PartialSnapshot| {
            snapshot.id == part.id && snapshot.size_bytes == part.position
        };
        if part.leader.error.is_error()
            || part.content.is_empty()
            || !self.fetching.snapshot.as_ref().is_some_and(is_next)
        {
            // The leader may have deleted the snapshot. The next Fetch returns a newer snapshot id.
            self.fetching.snapshot = None;
            self.fetch_failed();
            return self.handle_leader_response(part.leader);
        }

        self.fetching.failures = 0;
        self.handle(Event::SnapshotPartFetched {
            epoch: part.leader.epoch,
        })?;
        let Some(snapshot) = &mut self.fetching.snapshot else {
            return Ok(());
        };
        if let Err(error) = snapshot.append(&part.content) {
            return self.abort_snapshot_fetch(error);
        }

        if snapshot.size_bytes >= part.size_bytes {
            self.install_snapshot()
        } else {
            Ok(())
        }
    }

    /// Installs the downloaded snapshot. The feed detects the new log start by itself.
    fn install_snapshot(&mut self) -> Result<(), QuorumError> {
        let Some(snapshot) = self.fetching.snapshot.take() else {
            return Ok(());
        };
        let id = snapshot.id;

        // Validate before the final rename, because startup trusts the latest snapshot.
        let content = match snapshot.read() {
            Ok(content) => content,
            Err(error) => {
                tracing::error!(%error, "the leader's metadata snapshot is damaged, fetching it \
                                         again");
                self.fetch_failed();
                return Ok(());
            }
        };
        if self.is_from_reformatted_cluster(&content)? {
            return self.refuse_leader();
        }

        if let Err(error) = snapshot.finish() {
            return self.abort_snapshot_fetch(error);
        }

        let voters = (
            content.kraft_version,
            content.voters.or_else(|| self.static_voters.clone()),
        );
        let commands =
            self.engine
                .install_snapshot(id, voters, &mut self.log, self.clock.monotonic_ms())?;
        self.refresh_snapshot_range()?;
        self.execute_commands(commands)
    }
}

fn log_refusal(error: ErrorCode) {
    match error {
        ErrorCode::InconsistentClusterId => tracing::error!(
            "the log directory of this node belongs to another cluster than the quorum; compare \
             cluster.id in {META_PROPERTIES} of both nodes"
        ),
        ErrorCode::ClusterAuthorizationFailed => {
            tracing::error!(
                "the controllers deny this node CLUSTER_ACTION; add its principal, which their log \
                 names, to super.users"
            );
        }
        // The peer is shutting down.
        ErrorCode::BrokerNotAvailable => {}
        error => tracing::error!(
            error = error.name(),
            "a quorum peer rejected this node's request"
        ),
    }
}

/// Derives a leader event from the fetch response of the non-leader voter `asked`.
fn leader_event(asked: Option<i32>, epoch: i32, answer: &FetchAnswer) -> Option<Event> {
    match (asked, answer.leader_id) {
        _ if answer.error != ErrorCode::NotLeaderOrFollower || answer.epoch != epoch => None,
        (Some(voter_id), None) => Some(Event::NoLeaderKnownTo { voter_id, epoch }),
        (Some(voter_id), Some(leader_id)) if voter_id == leader_id => {
            Some(Event::LeaderEnded { leader_id, epoch })
        }
        _ => None,
    }
}

/// A change that this node needs in the voter set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum VoterCorrection {
    /// This voter's endpoint has changed, or the leader does not know its directory id.
    Update,
    /// Remove this node's stale entry, which has the directory id of a previous disk.
    Remove(ReplicaKey),
    /// Add this node to the voter set (auto-join).
    Add,
}

/// Returns the voter set change, if any, that node `local` at `endpoint` needs.
fn needed_voter_correction(
    voters: &VoterHistory,
    local: ReplicaKey,
    endpoint: &VoterEndpoint,
    auto_join: bool,
) -> Option<VoterCorrection> {
    let set = voters.latest()?;
    match set.get(local.id) {
        Some(voter) if voter.key == local => {
            (!voter.endpoints.contains(endpoint)).then_some(VoterCorrection::Update)
        }
        _ if !auto_join => None,
        Some(voter) => Some(VoterCorrection::Remove(voter.key)),
        None => Some(VoterCorrection::Add),
    }
}
