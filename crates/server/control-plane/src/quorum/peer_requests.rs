//! Passes peer requests from the controller listener to the quorum thread. Every method returns
//! `None` once that thread has exited.

use std::fs::File;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_client_core::conn::api_versions_request;
use ottla_client_core::nodes::Purpose;
use ottla_log::metadata::features;
use ottla_log::raft::election::{VoteAnswer, VoteAsked};
use ottla_log::raft::fetching::{FetchAnswer, FetchAsked};
use ottla_log::raft::reconfiguration::VoterChange;
use ottla_log::raft::snapshot::SnapshotId;
use ottla_log::raft::voters::ReplicaKey;
use ottla_log::storage::errors::StorageError;
use ottla_wire::protocol::codec::TaggedFields;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::sync::oneshot;

use super::handle::{ControllerHandle, Message};
use super::messages::{
    LeaderResponse, PeerRequest, QuorumEpochRequest, RaftMessage, Reply, ResponseWithLeader,
};

const VOTER_CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// How often [`ControllerHandle::wait_for_majority_loss`] probes the voters.
const MAJORITY_CHECK_INTERVAL: Duration = Duration::from_millis(200);

impl ControllerHandle {
    async fn call_quorum_thread<T>(
        &self,
        request: impl FnOnce(Reply<T>) -> PeerRequest,
    ) -> Option<ResponseWithLeader<T>> {
        let (reply, answer) = oneshot::channel();
        self.sender
            .send(Message::Raft(RaftMessage::Request(request(reply))))
            .ok()?;
        answer.await.ok()
    }

    /// Returns the finalized kraft.version, as far as this node has read the log.
    pub fn kraft_version(&self) -> i16 {
        self.kraft_version.load(Ordering::Relaxed)
    }

    /// Returns the tagged fields of the rejection if a request is from another metadata history.
    pub fn reject_other_history(
        &self,
        node_id: i32,
        request: &TaggedFields,
    ) -> Option<TaggedFields> {
        self.history
            .upgrade()?
            .reject(node_id, request, self.clock.monotonic_ms())
    }

    /// Returns the tagged fields that name this node's metadata history in a response.
    pub fn history_fields(&self, request: &TaggedFields) -> TaggedFields {
        self.history
            .upgrade()
            .map(|history| history.response_fields(request))
            .unwrap_or_default()
    }

    /// Handles a Vote request. The vote is on disk when this returns.
    pub async fn vote(&self, asked: VoteAsked) -> Option<ResponseWithLeader<VoteAnswer>> {
        self.call_quorum_thread(|reply| PeerRequest::Vote { asked, reply })
            .await
    }

    /// Handles a replica's Fetch request. If there is no new data, waits up to `max_wait_ms` for
    /// records or for a high watermark above `high_watermark`.
    pub async fn fetch_metadata_log(
        &self,
        asked: FetchAsked,
        high_watermark: i64,
        max_wait_ms: u64,
    ) -> Option<ResponseWithLeader<FetchAnswer>> {
        self.call_quorum_thread(|reply| PeerRequest::Fetch {
            asked,
            high_watermark,
            max_wait_ms,
            reply,
        })
        .await
    }

    /// Validates another replica's FetchSnapshot request.
    pub async fn fetch_snapshot(
        &self,
        from: ReplicaKey,
        epoch: i32,
    ) -> Option<ResponseWithLeader<LeaderResponse>> {
        self.call_quorum_thread(|reply| PeerRequest::FetchSnapshot { from, epoch, reply })
            .await
    }

    /// Opens a snapshot's file, and returns it with its size; `None` if there is none.
    pub fn open_snapshot(&self, id: SnapshotId) -> Result<Option<(File, u64)>, StorageError> {
        self.snapshots.open(id)
    }

    /// Verifies snapshot `id` (default: the latest). A corrupt snapshot is scheduled for
    /// replacement.
    pub async fn is_snapshot_damaged(&self, id: Option<SnapshotId>) -> bool {
        let snapshots = self.snapshots.clone();
        let verify = move || {
            id.or_else(|| snapshots.range().ok()?.latest)
                .is_some_and(|id| snapshots.is_damaged(id))
        };
        ottla_server_common::tasks::spawn_blocking(verify)
            .await
            .unwrap_or(false)
    }

    /// Handles a BeginQuorumEpoch request.
    pub async fn handle_begin_quorum_epoch(
        &self,
        announcement: QuorumEpochRequest,
    ) -> Option<ResponseWithLeader<LeaderResponse>> {
        self.call_quorum_thread(|reply| PeerRequest::LeaderAnnounced {
            announcement,
            reply,
        })
        .await
    }

    /// Handles an EndQuorumEpoch request, whose successors are in order of preference.
    pub async fn leader_resigned(
        &self,
        announcement: QuorumEpochRequest,
        successors: Vec<ReplicaKey>,
    ) -> Option<ResponseWithLeader<LeaderResponse>> {
        self.call_quorum_thread(|reply| PeerRequest::LeaderResigned {
            announcement,
            successors,
            reply,
        })
        .await
    }

    /// Adds, removes or updates a voter. Returns when the change is committed, or, unless
    /// `waits_for_commit` is set, when it is in the log. An error has Kafka's code and message.
    pub async fn change_voters(
        &self,
        change: VoterChange,
        waits_for_commit: bool,
    ) -> Result<(), (ErrorCode, String)> {
        let (reply, answer) = oneshot::channel();
        let request = PeerRequest::ChangeVoters {
            change,
            waits_for_commit,
            reply,
        };

        // If the thread has exited, the dropped reply channel reports the failure.
        let _ = self
            .sender
            .send(Message::Raft(RaftMessage::Request(request)));

        let error = |(code, text): (ErrorCode, &str)| (code, text.to_owned());
        match tokio::time::timeout(VOTER_CHANGE_TIMEOUT, answer).await {
            Ok(Ok(result)) => result.map_err(|refusal| error(refusal.to_error())),
            Ok(Err(_)) => Err(error((
                ErrorCode::BrokerNotAvailable,
                ErrorCode::BrokerNotAvailable.message(),
            ))),
            Err(_) => Err(error((
                ErrorCode::RequestTimedOut,
                "The voters have not committed the change in time",
            ))),
        }
    }

    /// Queries a prospective voter's supported kraft.version range. Returns `None` if it does not
    /// respond, and level 0 if it does not know the feature.
    pub async fn supported_kraft_versions(&self, (host, port): (&str, u16)) -> Option<(i16, i16)> {
        let answered = self
            .link
            .connections
            .call(
                Purpose::Changes,
                (host, port),
                &api_versions_request(),
                VOTER_CHANGE_TIMEOUT,
            )
            .await;
        let answered = answered
            .inspect_err(|error| tracing::info!(%error, host, port, "a new voter does not answer"))
            .ok()?;
        let feature = answered
            .supported_features
            .iter()
            .find(|feature| feature.name == features::KRAFT_VERSION);
        Some(feature.map_or((0, 0), |feature| (feature.min_version, feature.max_version)))
    }

    /// Waits until too many voters are down (refuse connections) for anything to commit.
    pub(crate) async fn wait_for_majority_loss(&self) {
        loop {
            tokio::time::sleep(MAJORITY_CHECK_INTERVAL).await;
            let Some(quorum) = self.describe_quorum().await else {
                return;
            };

            let mut down = 0;
            for voter in quorum
                .voters
                .iter()
                .filter(|voter| voter.key.id != self.node_id())
            {
                let Some(endpoint) = voter.endpoints.first() else {
                    continue;
                };
                let connection = self
                    .link
                    .connections
                    .connection(Purpose::Votes, &endpoint.host, endpoint.port)
                    .await;
                down += usize::from(connection.is_err_and(|failures| failures.is_refused()));
            }

            if quorum.voters.len() - down < quorum.voters.majority() {
                return;
            }
        }
    }
}
