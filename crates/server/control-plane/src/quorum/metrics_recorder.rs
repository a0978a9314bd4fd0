//! Samples the Raft engine for metrics and health probes. Readers never block on the quorum thread,
//! whose disk may hang. Source: `KafkaRaftMetrics`.

use std::collections::VecDeque;
use std::time::Instant;

use ottla_log::raft::engine::Engine;
use ottla_log::raft::state::EpochState;
use ottla_wire::common::histogram::{Histogram, Observations};
use parking_lot::{Mutex, MutexGuard};

/// The quorum metrics since the node started.
#[derive(Clone, Debug, Default)]
pub struct QuorumMetrics {
    /// The candidate that this node voted for in the current epoch.
    pub vote: Option<i32>,
    /// The records that this node has appended as the leader.
    pub appended: i64,
    /// The number of records fetched from leaders, including through snapshots.
    pub fetched: i64,
    /// The commit latencies.
    pub commits: Observations,
    /// The election latencies, from this node's first vote request until a leader was known.
    pub elections: Observations,
}

/// The quorum metrics, written by the quorum thread and read by others.
#[derive(Debug, Default)]
pub(super) struct MetricsRecorder(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    vote: Option<i32>,
    appended: i64,
    fetched: i64,
    commits: Histogram,
    elections: Histogram,
    /// The log end offset at the last sample.
    end_offset: Option<i64>,
    /// The end offset and time of each uncommitted append.
    uncommitted: VecDeque<(i64, Instant)>,
    election_began: Option<Instant>,
    /// The high watermark in the leader's last response.
    leader_high_watermark: i64,
    /// The monotonic time (ms) until which this node counts as caught up.
    caught_up_until_ms: u64,
}

impl MetricsRecorder {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Records the high watermark from the leader's Fetch response.
    pub(super) fn on_leader_response(&self, high_watermark: Option<i64>) {
        // A new leader has no high watermark until a majority has replicated its epoch.
        self.state().leader_high_watermark = high_watermark.unwrap_or(i64::MAX);
    }

    /// Updates the record counts, the commit and election latencies, the vote, and until when this
    /// node counts as caught up.
    pub(super) fn sample_engine(&self, engine: &Engine) {
        let mut state = self.state();
        let end_offset = engine.log_end().end_offset;
        let high_watermark = engine.high_watermark();
        let grown = state
            .end_offset
            .replace(end_offset)
            .map_or(0, |before| (end_offset - before).max(0));

        if engine.is_leader() {
            state.appended += grown;
            if grown > 0 {
                state.uncommitted.push_back((end_offset, Instant::now()));
            }
            while let Some(&(_, at)) = state
                .uncommitted
                .front()
                .filter(|&&(end, _)| Some(end) <= high_watermark)
            {
                state.commits.observe(at.elapsed());
                state.uncommitted.pop_front();
            }
        } else {
            state.fetched += grown;
            state.uncommitted.clear();
        }

        state.vote = match engine.state() {
            EpochState::Unattached { voted, .. }
            | EpochState::Follower { voted, .. }
            | EpochState::Prospective { voted, .. } => voted.map(|key| key.id),
            EpochState::Candidate { .. } | EpochState::Leader(_) | EpochState::Resigned { .. } => {
                Some(engine.local().id)
            }
        };

        match engine.state() {
            EpochState::Prospective { .. } | EpochState::Candidate { .. } => {
                state.election_began.get_or_insert_with(Instant::now);
            }
            EpochState::Leader(_)
            | EpochState::Follower {
                has_fetched: true, ..
            } => {
                if let Some(began) = state.election_began.take() {
                    state.elections.observe(began.elapsed());
                }
            }
            _ => {}
        }

        state.caught_up_until_ms = match engine.state() {
            // A leader always counts as caught up, because it resigns if it loses its majority.
            EpochState::Leader(_) if high_watermark.is_some() => u64::MAX,
            EpochState::Follower {
                has_fetched: true,
                fetch_deadline_ms,
                ..
            } if end_offset >= state.leader_high_watermark => *fetch_deadline_ms,
            _ => 0,
        };
    }

    /// Returns whether this node leads a majority or recently reached the high watermark.
    pub(super) fn is_caught_up(&self, monotonic_ms: u64) -> bool {
        monotonic_ms < self.state().caught_up_until_ms
    }

    pub(super) fn read(&self) -> QuorumMetrics {
        let state = self.state();
        let State {
            vote,
            appended,
            fetched,
            ..
        } = *state;
        QuorumMetrics {
            vote,
            appended,
            fetched,
            commits: state.commits.read(),
            elections: state.elections.read(),
        }
    }
}
