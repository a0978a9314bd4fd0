//! The state of the quorum, as DescribeQuorum and the metrics show it.

use ottla_log::raft::engine::Engine;
use ottla_log::raft::leadership::Progress;
use ottla_log::raft::state::EpochState;
use ottla_log::raft::voters::{ReplicaKey, VoterSet};
use ottla_wire::common::clock::Clock;
use ottla_wire::common::histogram::Observations;

/// The state of the quorum, as this node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumDescription {
    /// -1 if no leader is known.
    pub leader_id: i32,
    pub leader_epoch: i32,
    /// This node's Raft state, as in Kafka's metric `current-state`.
    pub state: &'static str,
    /// -1 if it is not known yet.
    pub high_watermark: i64,
    pub log_end_offset: i64,
    pub kraft_version: i16,
    pub voters: VoterSet,
    /// The voters' progress, sorted by id. Only the leader knows the other voters' progress.
    pub voter_states: Vec<ReplicaDescription>,
    /// The observers' progress, known only on the leader.
    pub observer_states: Vec<ReplicaDescription>,
    /// The wall-clock time of the description, in milliseconds.
    pub now_ms: i64,
    /// The commit latencies since startup.
    pub commit_times: Observations,
}

/// A replica's progress in the metadata log. Unknown values are -1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaDescription {
    pub key: ReplicaKey,
    pub log_end_offset: i64,
    /// When the replica last fetched, in wall-clock milliseconds.
    pub last_fetch_ms: i64,
    /// When the replica was last caught up, in wall-clock milliseconds.
    pub last_caught_up_ms: i64,
}

impl QuorumDescription {
    pub(super) fn new(
        engine: &Engine,
        clock: &dyn Clock,
        commit_times: Observations,
    ) -> QuorumDescription {
        let now_ms = clock.now_ms();
        let monotonic_ms = clock.monotonic_ms();
        let log_end_offset = engine.log_end().end_offset;
        let describe = |key: ReplicaKey, progress: Progress| {
            // The leader never lags behind itself.
            if engine.is_leader() && key.matches(engine.local()) {
                return ReplicaDescription {
                    key,
                    log_end_offset,
                    last_fetch_ms: now_ms,
                    last_caught_up_ms: now_ms,
                };
            }

            // Converts a monotonic time to wall-clock time, with -1 for never.
            let time = |at: Option<u64>| {
                at.map_or(-1, |at| now_ms - monotonic_ms.saturating_sub(at) as i64)
            };
            ReplicaDescription {
                key,
                log_end_offset: progress.end_offset.unwrap_or(-1),
                last_fetch_ms: time(progress.last_fetch_ms),
                last_caught_up_ms: time(progress.last_caught_up_ms),
            }
        };

        let voters = engine.voters().latest().cloned().unwrap_or_default();
        let leadership = if let EpochState::Leader(leadership) = engine.state() {
            Some(leadership)
        } else {
            None
        };
        let voter_progress = |key: ReplicaKey| {
            leadership
                .map(|leadership| leadership.progress(key))
                .unwrap_or_default()
        };
        let observers = leadership
            .into_iter()
            .flat_map(|leadership| leadership.observers(&voters, monotonic_ms));

        QuorumDescription {
            leader_id: engine.leader_id().unwrap_or(-1),
            leader_epoch: engine.epoch(),
            state: match engine.state() {
                EpochState::Leader(_) => "leader",
                EpochState::Resigned { .. } => "resigned",
                _ if !engine.is_voter() => "observer",
                EpochState::Follower { .. } => "follower",
                EpochState::Candidate { .. } => "candidate",
                EpochState::Prospective { .. } => "prospective",
                EpochState::Unattached { .. } => "unattached",
            },
            high_watermark: engine.high_watermark().unwrap_or(-1),
            log_end_offset,
            kraft_version: engine.voters().kraft_version(),
            voter_states: voters
                .iter()
                .map(|voter| describe(voter.key, voter_progress(voter.key)))
                .collect(),
            observer_states: observers
                .map(|(key, progress)| describe(key, progress))
                .collect(),
            now_ms,
            commit_times,
            voters,
        }
    }
}
