//! The messages that the quorum thread receives from peers and from the metadata publisher thread.

use std::sync::Arc;

use ottla_log::metadata::image::MetadataImage;
use ottla_log::raft::election::{VoteAnswer, VoteAsked};
use ottla_log::raft::fetching::{FetchAnswer, FetchAsked};
use ottla_log::raft::reconfiguration::{VoterChange, VoterChangeRefusal};
use ottla_log::raft::snapshot::SnapshotId;
use ottla_log::raft::voters::ReplicaKey;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::sync::oneshot;

/// The host and port of a controller's listener.
pub type Address = (String, u16);

/// A Raft-level message, as opposed to a controller operation.
pub(super) enum RaftMessage {
    Request(PeerRequest),
    Answer(PeerResponse),
    /// All records before `epoch` are published, so its controller can start from this image.
    ImagePublished {
        epoch: i32,
        image: Arc<MetadataImage>,
        /// Whether a metadata transaction is open. The image excludes its records.
        in_transaction: bool,
    },
    SnapshotWritten,
}

/// The channel for the response to a peer's request.
pub(super) type Reply<T> = oneshot::Sender<ResponseWithLeader<T>>;

/// A response to a peer, with the leader's address for discovery.
#[derive(Debug)]
pub struct ResponseWithLeader<T> {
    pub answer: T,
    /// The address of the leader in the response, if known.
    pub leader_address: Option<Address>,
}

/// A Raft request from another node.
pub(super) enum PeerRequest {
    Vote {
        asked: VoteAsked,
        reply: Reply<VoteAnswer>,
    },
    Fetch {
        asked: FetchAsked,
        /// The sender's high watermark, or `i64::MAX` if the request omits it.
        high_watermark: i64,
        /// How long the request may wait for new records or a higher high watermark.
        max_wait_ms: u64,
        reply: Reply<FetchAnswer>,
    },
    /// Checks whether this node may serve a FetchSnapshot request.
    FetchSnapshot {
        from: ReplicaKey,
        epoch: i32,
        reply: Reply<LeaderResponse>,
    },
    LeaderAnnounced {
        announcement: QuorumEpochRequest,
        reply: Reply<LeaderResponse>,
    },
    LeaderResigned {
        announcement: QuorumEpochRequest,
        successors: Vec<ReplicaKey>,
        reply: Reply<LeaderResponse>,
    },
    ChangeVoters {
        change: VoterChange,
        /// Whether to respond after the commit instead of after the append.
        waits_for_commit: bool,
        reply: oneshot::Sender<Result<(), VoterChangeRefusal>>,
    },
}

/// The content of a BeginQuorumEpoch or EndQuorumEpoch request.
#[derive(Debug)]
pub struct QuorumEpochRequest {
    pub leader_id: i32,
    pub epoch: i32,
    pub address: Option<Address>,
    /// The key of the addressed voter, if the request contains it.
    pub voter: Option<ReplicaKey>,
}

/// A response with only an error code and the current leader.
#[derive(Debug, Clone, Copy)]
pub struct LeaderResponse {
    pub error: ErrorCode,
    pub epoch: i32,
    pub leader_id: Option<i32>,
}

pub(super) struct PeerResponse {
    /// The id and address of the leader in the response.
    pub(super) leader: Option<(i32, Address)>,
    pub(super) content: ResponseBody,
}

pub(super) enum ResponseBody {
    Vote {
        from: i32,
        epoch: i32,
        pre_vote: bool,
        answer: VoteAnswer,
    },
    /// The response to BeginQuorumEpoch.
    Announcement(LeaderResponse),
    /// The response to EndQuorumEpoch, or `None` if the node was unreachable.
    Resignation(Option<LeaderResponse>),
    /// This epoch's leader accepted UpdateRaftVoter, or does not support it.
    VoterUpdate { epoch: i32 },
    /// A Fetch response, tagged with the request's sequence number.
    Fetch {
        number: u64,
        asked: FetchAsked,
        answer: Result<FetchAnswer, NoResponseReason>,
        history_id: Option<i64>,
    },
    /// The node at this address has another metadata history. Its response counts as lost.
    OtherHistory(Address),
    /// A FetchSnapshot response (`None` if unreachable), tagged with the request's sequence number.
    SnapshotPart {
        number: u64,
        part: Option<SnapshotChunk>,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NoResponseReason {
    /// The connection was refused.
    Refused,
    Lost,
}

#[derive(Debug)]
pub(super) struct SnapshotChunk {
    pub(super) leader: LeaderResponse,
    pub(super) id: SnapshotId,
    /// The size of the whole snapshot.
    pub(super) size_bytes: u64,
    /// The chunk's byte position in the snapshot.
    pub(super) position: u64,
    pub(super) content: bytes::Bytes,
}
