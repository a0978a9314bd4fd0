//! Builds KRaft requests and parses their responses. Source: Kafka's `RaftUtil`.
//!
//! A response without the metadata partition is treated as no response.

use ottla_log::raft::election::{VoteAnswer, VoteAsked};
use ottla_log::raft::engine::LogEnd;
use ottla_log::raft::fetching::{FetchAnswer, FetchAsked, FetchedContent};
use ottla_log::raft::snapshot::SnapshotId;
use ottla_log::raft::voters::{KRAFT_VERSIONS, ReplicaKey, VoterEndpoint};
use ottla_wire::common::topic_name::CLUSTER_METADATA;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::*;
use ottla_wire::protocol::records::Records;

use super::PeerOptions;
use crate::quorum::messages::{Address, LeaderResponse, SnapshotChunk};
use crate::quorum::metadata_log::METADATA_TOPIC_ID;

/// The `max_wait_ms` of a metadata fetch.
const FETCH_MAX_WAIT_MS: i32 = 500;

/// The leader id and address from a response.
type Leader = Option<(i32, Address)>;

/// Maps a negative node id to `None`.
fn optional_node_id(id: i32) -> Option<i32> {
    (id >= 0).then_some(id)
}

/// Returns the leader's address from the endpoints in a response.
macro_rules! leader {
    ($id:expr, $endpoints:expr) => {
        optional_node_id($id).and_then(|id| {
            let endpoint = $endpoints.iter().find(|endpoint| endpoint.node_id == id)?;
            Some((
                id,
                (endpoint.host.clone(), u16::try_from(endpoint.port).ok()?),
            ))
        })
    };
}

/// Extracts a response's only partition. Returns `None` early if absent or on a top-level error.
macro_rules! partition {
    ($response:expr, $topics:ident) => {{
        let error = ErrorCode::from_code($response.error_code);
        if error.is_error() {
            tracing::debug!(error = error.name(), "a quorum peer rejected a request");
            return None;
        }
        $response
            .$topics
            .into_iter()
            .next()?
            .partitions
            .into_iter()
            .next()?
    }};
}

/// Parses a BeginQuorumEpoch or EndQuorumEpoch response.
macro_rules! leader_answer {
    ($response:expr) => {{
        let endpoints = $response.node_endpoints;
        let partition = partition!($response, topics);
        let (error, epoch) = (
            ErrorCode::from_code(partition.error_code),
            partition.leader_epoch,
        );
        let answer = LeaderResponse {
            error,
            epoch,
            leader_id: optional_node_id(partition.leader_id),
        };
        Some((leader!(partition.leader_id, endpoints), answer))
    }};
}

/// Returns the address at which other nodes reach this one.
macro_rules! own_endpoint {
    ($request:ident::$endpoint:ident, $options:expr) => {{
        let VoterEndpoint { name, host, port } = $options.endpoint.clone();
        $request::$endpoint {
            name,
            host,
            port,
            ..Default::default()
        }
    }};
}

pub(super) fn vote_request(
    options: &PeerOptions,
    to: ReplicaKey,
    asked: &VoteAsked,
) -> VoteRequest {
    let partition = vote_request::PartitionData {
        replica_epoch: asked.epoch,
        replica_id: asked.candidate.id,
        replica_directory_id: asked.candidate.directory_id,
        voter_directory_id: to.directory_id,
        last_offset_epoch: asked.log_end.last_epoch,
        last_offset: asked.log_end.end_offset,
        pre_vote: asked.pre_vote,
        ..Default::default()
    };

    let topic = vote_request::TopicData {
        topic_name: CLUSTER_METADATA.to_owned(),
        partitions: vec![partition],
        ..Default::default()
    };
    VoteRequest {
        cluster_id: Some(options.cluster_id.clone()),
        voter_id: to.id,
        topics: vec![topic],
        unknown_tagged_fields: options.history.fields(),
    }
}

pub(super) fn parse_vote_response(response: VoteResponse) -> Option<(Leader, VoteAnswer)> {
    let endpoints = response.node_endpoints;
    let partition = partition!(response, topics);
    let answer = VoteAnswer {
        error: ErrorCode::from_code(partition.error_code),
        epoch: partition.leader_epoch,
        leader_id: optional_node_id(partition.leader_id),
        granted: partition.vote_granted,
    };
    Some((leader!(partition.leader_id, endpoints), answer))
}

pub(super) fn begin_quorum_epoch_request(
    options: &PeerOptions,
    to: ReplicaKey,
    epoch: i32,
) -> BeginQuorumEpochRequest {
    let partition = begin_quorum_epoch_request::PartitionData {
        voter_directory_id: to.directory_id,
        leader_id: options.local.id,
        leader_epoch: epoch,
        ..Default::default()
    };
    let topic = begin_quorum_epoch_request::TopicData {
        topic_name: CLUSTER_METADATA.to_owned(),
        partitions: vec![partition],
        ..Default::default()
    };
    let endpoint = own_endpoint!(begin_quorum_epoch_request::LeaderEndpoint, options);
    BeginQuorumEpochRequest {
        cluster_id: Some(options.cluster_id.clone()),
        voter_id: to.id,
        topics: vec![topic],
        leader_endpoints: vec![endpoint],
        unknown_tagged_fields: options.history.fields(),
    }
}

pub(super) fn parse_begin_epoch_response(
    response: BeginQuorumEpochResponse,
) -> Option<(Leader, LeaderResponse)> {
    leader_answer!(response)
}

pub(super) fn end_quorum_epoch_request(
    options: &PeerOptions,
    epoch: i32,
    successors: &[ReplicaKey],
) -> EndQuorumEpochRequest {
    let candidates = successors
        .iter()
        .map(|successor| end_quorum_epoch_request::ReplicaInfo {
            candidate_id: successor.id,
            candidate_directory_id: successor.directory_id,
            ..Default::default()
        });

    let partition = end_quorum_epoch_request::PartitionData {
        leader_id: options.local.id,
        leader_epoch: epoch,
        preferred_successors: successors.iter().map(|successor| successor.id).collect(),
        preferred_candidates: candidates.collect(),
        ..Default::default()
    };

    let topic = end_quorum_epoch_request::TopicData {
        topic_name: CLUSTER_METADATA.to_owned(),
        partitions: vec![partition],
        ..Default::default()
    };
    let endpoint = own_endpoint!(end_quorum_epoch_request::LeaderEndpoint, options);
    EndQuorumEpochRequest {
        cluster_id: Some(options.cluster_id.clone()),
        topics: vec![topic],
        leader_endpoints: vec![endpoint],
        unknown_tagged_fields: options.history.fields(),
    }
}

pub(super) fn parse_end_epoch_response(
    response: EndQuorumEpochResponse,
) -> Option<(Leader, LeaderResponse)> {
    leader_answer!(response)
}

pub(super) fn fetch_request(
    options: &PeerOptions,
    asked: &FetchAsked,
    high_watermark: Option<i64>,
) -> FetchRequest {
    let partition = fetch_request::FetchPartition {
        current_leader_epoch: asked.epoch,
        fetch_offset: asked.fetch_offset,
        last_fetched_epoch: asked.last_fetched_epoch,
        replica_directory_id: asked.from.directory_id,
        high_watermark: high_watermark.unwrap_or(-1),
        ..Default::default()
    };

    let topic = fetch_request::FetchTopic {
        topic: CLUSTER_METADATA.to_owned(),
        topic_id: METADATA_TOPIC_ID,
        partitions: vec![partition],
        ..Default::default()
    };

    FetchRequest {
        cluster_id: Some(options.cluster_id.clone()),
        replica_state: fetch_request::ReplicaState {
            replica_id: asked.from.id,
            ..Default::default()
        },
        max_wait_ms: FETCH_MAX_WAIT_MS,
        max_bytes: options.fetch_max_bytes,
        topics: vec![topic],
        unknown_tagged_fields: options.history.fields(),
        ..Default::default()
    }
}

pub(super) fn parse_fetch_response(response: FetchResponse) -> Option<(Leader, FetchAnswer)> {
    let endpoints = response.node_endpoints;
    let error = ErrorCode::from_code(response.error_code);
    if error.is_error() {
        let content = FetchedContent::Records(Default::default());
        return Some((
            None,
            FetchAnswer {
                error,
                epoch: -1,
                leader_id: None,
                high_watermark: None,
                content,
            },
        ));
    }

    let partition = partition!(response, responses);
    let diverging = &partition.diverging_epoch;
    let snapshot = &partition.snapshot_id;
    let content = if snapshot.epoch >= 0 && snapshot.end_offset >= 0 {
        FetchedContent::Snapshot(SnapshotId {
            end_offset: snapshot.end_offset,
            epoch: snapshot.epoch,
        })
    } else if diverging.epoch >= 0 && diverging.end_offset >= 0 {
        FetchedContent::Diverging(LogEnd {
            last_epoch: diverging.epoch,
            end_offset: diverging.end_offset,
        })
    } else {
        let records = partition
            .records
            .as_ref()
            .and_then(Records::as_bytes)
            .cloned();
        FetchedContent::Records(records.unwrap_or_default())
    };

    let current = &partition.current_leader;
    let answer = FetchAnswer {
        error: ErrorCode::from_code(partition.error_code),
        epoch: current.leader_epoch,
        leader_id: optional_node_id(current.leader_id),
        high_watermark: (partition.high_watermark >= 0).then_some(partition.high_watermark),
        content,
    };
    Some((leader!(current.leader_id, endpoints), answer))
}

pub(super) fn fetch_snapshot_request(
    options: &PeerOptions,
    epoch: i32,
    id: SnapshotId,
    position: u64,
) -> FetchSnapshotRequest {
    let partition = fetch_snapshot_request::PartitionSnapshot {
        current_leader_epoch: epoch,
        snapshot_id: fetch_snapshot_request::SnapshotId {
            end_offset: id.end_offset,
            epoch: id.epoch,
            ..Default::default()
        },
        position: i64::try_from(position).unwrap_or(i64::MAX),
        replica_directory_id: options.local.directory_id,
        ..Default::default()
    };

    let topic = fetch_snapshot_request::TopicSnapshot {
        name: CLUSTER_METADATA.to_owned(),
        partitions: vec![partition],
        ..Default::default()
    };
    FetchSnapshotRequest {
        cluster_id: Some(options.cluster_id.clone()),
        replica_id: options.local.id,
        max_bytes: options.fetch_snapshot_max_bytes,
        topics: vec![topic],
        ..Default::default()
    }
}

pub(super) fn parse_snapshot_response(
    response: FetchSnapshotResponse,
) -> Option<(Leader, SnapshotChunk)> {
    let endpoints = response.node_endpoints;
    let partition = partition!(response, topics);
    let current = &partition.current_leader;
    let part = SnapshotChunk {
        leader: LeaderResponse {
            error: ErrorCode::from_code(partition.error_code),
            epoch: current.leader_epoch,
            leader_id: optional_node_id(current.leader_id),
        },
        id: SnapshotId {
            end_offset: partition.snapshot_id.end_offset,
            epoch: partition.snapshot_id.epoch,
        },
        size_bytes: u64::try_from(partition.size).ok()?,
        position: u64::try_from(partition.position).ok()?,
        content: partition
            .unaligned_records
            .as_bytes()
            .cloned()
            .unwrap_or_default(),
    };

    Some((leader!(current.leader_id, endpoints), part))
}

pub(super) fn update_voter_request(options: &PeerOptions, epoch: i32) -> UpdateRaftVoterRequest {
    let listener = own_endpoint!(update_raft_voter_request::Listener, options);
    let (min_supported_version, max_supported_version) = KRAFT_VERSIONS;
    UpdateRaftVoterRequest {
        cluster_id: Some(options.cluster_id.clone()),
        current_leader_epoch: epoch,
        voter_id: options.local.id,
        voter_directory_id: options.local.directory_id,
        listeners: vec![listener],
        kraft_version_feature: update_raft_voter_request::KRaftVersionFeature {
            min_supported_version,
            max_supported_version,
            ..Default::default()
        },
        ..Default::default()
    }
}

pub(super) fn add_voter_request(options: &PeerOptions) -> AddRaftVoterRequest {
    let listener = own_endpoint!(add_raft_voter_request::Listener, options);
    AddRaftVoterRequest {
        cluster_id: Some(options.cluster_id.clone()),
        timeout_ms: i32::try_from(options.request_timeout.as_millis()).unwrap_or(i32::MAX),
        voter_id: options.local.id,
        voter_directory_id: options.local.directory_id,
        listeners: vec![listener],
        // Do not wait for the commit, which may need this new voter's own fetches.
        ack_when_committed: false,
        ..Default::default()
    }
}

pub(super) fn remove_voter_request(
    options: &PeerOptions,
    voter: ReplicaKey,
) -> RemoveRaftVoterRequest {
    let voter_id = voter.id;
    let voter_directory_id = voter.directory_id;
    RemoveRaftVoterRequest {
        cluster_id: Some(options.cluster_id.clone()),
        voter_id,
        voter_directory_id,
        ..Default::default()
    }
}
