//! Keeps an empty voter from starting a new cluster before all other voters have said that they are
//! empty too. A node that formats itself cannot tell a first start from a lost disk. Not in Kafka.
//!
//! The voter asks with pre-votes, which change no state, and which Kafka and ottla grant to an
//! empty log only if their own is empty. Meanwhile it follows any leader. It votes only for the
//! most complete log of all voters, because its lost disk may have been part of the last majority.
//! Nothing is stored, so the wait begins again after a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use ottla_log::raft::election::VoteAsked;
use ottla_log::raft::engine::LogEnd;

use super::QuorumThread;
use crate::config::BOOTSTRAP_TIMEOUT;
use crate::quorum::peers::ElectionRequest;
use crate::quorum::sole_node::format_nodes;

/// When the wait is first logged. The nodes of a cluster never start simultaneously.
const FIRST_NOTICE_MS: u64 = 5000;
const NOTICE_INTERVAL_MS: u64 = 60_000;
/// The delay between the voters' candidacies. Their waits end together, which would split the vote.
const CANDIDACY_STEP_MS: u64 = 100;

/// The state of a voter that waits for the others.
pub(super) struct BootstrapWait {
    /// Whether each node's log was empty when this one last heard from it.
    is_empty: BTreeMap<i32, bool>,
    /// The log of each node that has asked for a vote, as every voter without a leader does.
    log_ends: BTreeMap<i32, LogEnd>,
    /// When voters that have not answered are no longer waited for, in monotonic milliseconds.
    deadline_ms: u64,
    next_request_ms: u64,
    next_notice_ms: u64,
    /// Whether the node has warned that it votes without knowing all logs.
    has_reported_timeout: bool,
}

impl QuorumThread {
    /// Begins the wait if this node is an empty voter among several.
    pub(in crate::quorum) fn begin_bootstrap_wait(&mut self, timeout_ms: u64) {
        if timeout_ms == 0
            || self.engine.log_end().end_offset > 0
            || !self.engine.is_voter()
            || self.engine.is_only_voter()
        {
            return;
        }
        let now = self.clock.monotonic_ms();
        self.bootstrap_wait = Some(BootstrapWait {
            is_empty: BTreeMap::new(),
            log_ends: BTreeMap::new(),
            deadline_ms: now.saturating_add(timeout_ms),
            next_request_ms: now,
            next_notice_ms: now + FIRST_NOTICE_MS,
            has_reported_timeout: false,
        });
        self.awaits_voters.store(true, Ordering::Relaxed);
    }

    /// Records what a request or response of another node says about its log.
    pub(super) fn note_peer_log(&mut self, node_id: i32, is_empty: bool) {
        if let Some(wait) = &mut self.bootstrap_wait {
            wait.is_empty.insert(node_id, is_empty);
            self.advance_bootstrap_wait();
        }
    }

    /// Records a candidate's log, and returns whether this node must not answer its request yet.
    pub(super) fn withholds_vote(&mut self, asked: &VoteAsked) -> bool {
        let is_empty = asked.log_end.end_offset == 0;
        self.note_peer_log(asked.candidate.id, is_empty);
        let Some(wait) = &mut self.bootstrap_wait else {
            return false;
        };
        wait.log_ends.insert(asked.candidate.id, asked.log_end);
        if is_empty {
            // The pre-vote of an empty node is its question whether this one is empty too.
            return !asked.pre_vote;
        }

        let may_have_more = |id: &i32| {
            wait.is_empty.get(id) != Some(&true)
                && wait.log_ends.get(id).is_none_or(|end| *end > asked.log_end)
        };
        let voters = self.engine.other_voters();
        let rivals: BTreeSet<i32> = voters
            .iter()
            .map(|voter| voter.id)
            .filter(may_have_more)
            .collect();
        if rivals.is_empty() {
            return false;
        }
        if self.clock.monotonic_ms() < wait.deadline_ms {
            return true;
        }

        if !std::mem::replace(&mut wait.has_reported_timeout, true) {
            tracing::warn!(
                "this empty node may now vote for node {}, although {} may have newer metadata, \
                 which the cluster would then lack; set {BOOTSTRAP_TIMEOUT}=-1 to wait for all \
                 voters",
                asked.candidate.id,
                format_nodes(&rivals)
            );
        }
        false
    }

    /// Returns whether the engine may get ticks, which start its elections.
    pub(super) fn may_tick_engine(&self) -> bool {
        self.bootstrap_wait.is_none() && self.clock.monotonic_ms() >= self.first_candidacy_ms
    }

    /// Returns when the wait or, after it, the engine needs the next tick.
    pub(super) fn next_election_deadline_ms(&self) -> u64 {
        match &self.bootstrap_wait {
            Some(wait) => wait.next_request_ms,
            None => self
                .engine
                .next_deadline_ms()
                .unwrap_or(u64::MAX)
                .max(self.first_candidacy_ms),
        }
    }

    /// Ends the wait if it may end, and otherwise asks the voters again when that is due.
    pub(super) fn advance_bootstrap_wait(&mut self) {
        let Some(wait) = &mut self.bootstrap_wait else {
            return;
        };
        let now = self.clock.monotonic_ms();
        let voters = self.engine.other_voters();
        let log_end = self.engine.log_end();

        let awaited: BTreeSet<i32> = voters
            .iter()
            .map(|voter| voter.id)
            .filter(|id| wait.is_empty.get(id) != Some(&true))
            .collect();
        if log_end.end_offset > 0 || awaited.is_empty() {
            return self.end_bootstrap_wait();
        }

        // A voter that has answered and is still awaited has said that it has metadata. No time
        // limit lets this node start a new cluster after that.
        let mut silent = awaited.clone();
        silent.retain(|id| !wait.is_empty.contains_key(id));
        let cluster_exists = silent.len() < awaited.len();
        if now >= wait.deadline_ms && !cluster_exists {
            tracing::warn!(
                "no answer from {}, so this empty node may now start a new cluster, which a node \
                 with earlier data cannot join; set {BOOTSTRAP_TIMEOUT}=-1 to wait for all voters",
                format_nodes(&silent)
            );
            return self.end_bootstrap_wait();
        }

        if now >= wait.next_notice_ms && !silent.is_empty() && !wait.has_reported_timeout {
            wait.next_notice_ms = now + NOTICE_INTERVAL_MS;
            let (data, risk) = if cluster_exists {
                (
                    "newer metadata than the running voters",
                    "can lose the latest changes",
                )
            } else {
                ("the cluster's metadata", "starts a new, empty cluster")
            };
            tracing::warn!(
                "this node is empty and waits for {}, which may have {data}; start all voters, or \
                 set {BOOTSTRAP_TIMEOUT}=0 to go ahead, which {risk}",
                format_nodes(&silent)
            );
        }

        if now >= wait.next_request_ms {
            wait.next_request_ms =
                now + (self.election_timeout.as_millis() as u64).max(self.retry_backoff_ms);
            let epoch = self.engine.epoch();
            let candidate = self.engine.local();
            for voter in voters {
                self.notify(
                    voter,
                    ElectionRequest::Vote(VoteAsked {
                        epoch,
                        candidate,
                        voter: Some(voter),
                        log_end,
                        pre_vote: true,
                    }),
                );
            }
        }
    }

    fn end_bootstrap_wait(&mut self) {
        let earlier_voters = self
            .engine
            .other_voters()
            .iter()
            .filter(|voter| voter.id < self.node_id)
            .count();
        self.first_candidacy_ms =
            self.clock.monotonic_ms() + earlier_voters as u64 * CANDIDACY_STEP_MS;
        self.bootstrap_wait = None;
        self.awaits_voters.store(false, Ordering::Relaxed);
    }
}
