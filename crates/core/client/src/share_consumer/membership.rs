//! The task that keeps a share consumer a member of its group.
//!
//! A heartbeat carries the subscription, and the response carries the assignment. A new assignment
//! takes effect at once: members may read the same partitions, so no member has to give up a
//! partition first. [`Heartbeats`] decides when to send one.
//!
//! Source: `ShareMembershipManager`, `ShareHeartbeatRequestManager`; KIP-932.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use tokio::time::Instant;

use super::state::Assignment;
use super::{ClosePhase, Shared};
use crate::error::{ApiError, ClientError};
use crate::group::WakeReason;
use crate::group::heartbeat::{
    HeartbeatOutcome, HeartbeatProtocol, Heartbeats, MemberAction, classify_heartbeat_error,
};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// The faster heartbeat interval used for up to `ASSIGNMENT_WAIT` after joining, so that the first
/// assignment is not delayed by the regular interval of several seconds.
const UNASSIGNED_INTERVAL: Duration = Duration::from_millis(250);
const ASSIGNMENT_WAIT: Duration = Duration::from_secs(5);

const NOT_SUPPORTED: &str = "The cluster does not support the share group protocol. To use share \
                             groups, the cluster must have the share group protocol enabled.";

struct Membership {
    shared: Arc<Shared>,
    epoch: i32,
    /// The subscription in the last heartbeat; `None` if the coordinator may not know it.
    sent_topics: Option<BTreeSet<String>>,
    /// `None` until the coordinator has sent an assignment.
    assigned: Option<Assignment>,
    joined_at: Instant,
    /// The last poll before the member dropped out.
    seen_poll: Option<Instant>,
    /// When `max.poll.interval.ms` expires, as of the last loop iteration.
    idle_at: Option<Instant>,
}

/// Runs until the consumer closes, then leaves the group.
pub(super) async fn run(shared: Arc<Shared>) {
    let membership = Membership {
        shared: Arc::clone(&shared),
        epoch: JOIN_EPOCH,
        sent_topics: None,
        assigned: None,
        joined_at: Instant::now(),
        seen_poll: None,
        idle_at: None,
    };

    let mut heartbeats = Heartbeats::new(
        shared.cluster.clone(),
        shared.settings.group_id.clone(),
        membership,
    );
    tokio::select! {
        biased;
        () = shared.reached(ClosePhase::Leaving) => {}
        () = heartbeats.work() => shared.reached(ClosePhase::Leaving).await,
    }
    heartbeats.leave().await;
}

impl HeartbeatProtocol for Membership {
    type Request = ShareGroupHeartbeatRequest;
    type Response = ShareGroupHeartbeatResponse;
    type Subscription = BTreeSet<String>;

    const WORKS_DURING_HEARTBEAT: bool = false;
    const REJOINS_AT_ONCE: bool = true;

    /// Waits until the consumer has a subscription and polls, or has polled since it dropped out.
    async fn wait_to_join(&mut self) -> WakeReason {
        loop {
            {
                let state = self.shared.state();
                if !state.subscription.is_empty()
                    && (state.polls > 0 || state.last_poll > self.seen_poll)
                {
                    return WakeReason::Join;
                }
            }
            self.shared.group_wake.notified().await;
        }
    }

    /// Keeps the member in the group until the caller unsubscribes or stops polling.
    fn turn(&mut self) -> MemberAction<BTreeSet<String>> {
        let subscription = {
            let state = self.shared.state();
            // The poll interval cannot run out during a poll.
            self.idle_at = state
                .last_poll
                .filter(|_| state.polls == 0)
                .map(|at| at + self.shared.settings.max_poll_interval);
            state.subscription.clone()
        };
        if subscription.is_empty() {
            return MemberAction::Leave;
        }

        if self.idle_at.is_some_and(|at| at <= Instant::now()) {
            tracing::warn!(
                "the time between polls was longer than max.poll.interval.ms, which often means \
                 that too much time is spent on the records: leaving the group until the next poll"
            );
            return MemberAction::Leave;
        }

        MemberAction::Stay {
            has_changes: self.sent_topics.as_ref() != Some(&subscription),
            subscription,
        }
    }

    fn next_turn(&self, _: Instant) -> Option<Instant> {
        self.idle_at
    }

    async fn changed(&mut self) {
        self.shared.group_wake.notified().await;
    }

    fn heartbeat(&mut self, subscription: BTreeSet<String>) -> ShareGroupHeartbeatRequest {
        let has_changes =
            self.epoch == JOIN_EPOCH || self.sent_topics.as_ref() != Some(&subscription);
        let request = ShareGroupHeartbeatRequest {
            rack_id: self
                .shared
                .settings
                .client_rack
                .clone()
                .filter(|_| self.sent_topics.is_none()),
            subscribed_topic_names: has_changes.then(|| subscription.iter().cloned().collect()),
            ..self.request(self.epoch)
        };
        self.sent_topics = Some(subscription);
        request
    }

    fn final_request(&self) -> ShareGroupHeartbeatRequest {
        self.request(LEAVE_EPOCH)
    }

    fn answered(&mut self, response: ShareGroupHeartbeatResponse) -> HeartbeatOutcome {
        if response.error_code != 0 {
            self.sent_topics = None;
            let code = ErrorCode::from_code(response.error_code);
            return classify_heartbeat_error(
                code,
                response.error_message,
                &self.shared.settings.group_id,
                NOT_SUPPORTED,
            );
        }

        let now = Instant::now();
        if self.epoch == JOIN_EPOCH {
            self.joined_at = now;
        }

        self.epoch = response.member_epoch.max(JOIN_EPOCH);
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            self.assign(
                topics
                    .map(|topic| (topic.topic_id, topic.partitions.into_iter().collect()))
                    .collect(),
            );
        }

        let interval =
            Duration::from_millis(u64::try_from(response.heartbeat_interval_ms).unwrap_or(0));
        let is_settling = self.assigned.as_ref().is_none_or(Assignment::is_empty)
            && now - self.joined_at < ASSIGNMENT_WAIT;
        let interval = if is_settling {
            interval.min(UNASSIGNED_INTERVAL)
        } else {
            interval
        };

        // A broker may answer with an interval of 0; that must not cause a busy loop.
        HeartbeatOutcome::Fine(interval.max(self.shared.cluster.backoff().pause(0)))
    }

    fn unanswered(&mut self, error: ClientError) -> ClientError {
        // The coordinator may not have the subscription, so resend it.
        self.sent_topics = None;
        match error.is_unsupported_version() {
            true => ApiError::new(
                ErrorCode::UnsupportedVersion,
                Some(NOT_SUPPORTED.to_owned()),
            )
            .into(),
            false => error,
        }
    }

    fn on_lost(&mut self) {
        self.epoch = JOIN_EPOCH;
        self.sent_topics = None;
        self.assigned = None;
        let mut state = self.shared.state();
        state.assignment.clear();
        self.seen_poll = state.last_poll;
    }

    fn on_fenced(&mut self) {
        tracing::info!("this member was fenced; rejoining the group");
        self.on_lost();
    }

    fn on_error(&mut self, error: ClientError) {
        self.shared.fail(error.into());
    }

    fn on_fatal(&mut self, error: ClientError) {
        tracing::error!(%error, "this consumer cannot be a member of the group");
        self.on_lost();
        self.on_error(error);
    }

    fn debug(message: &str, error: Option<&ClientError>) {
        tracing::debug!(error = error.map(tracing::field::display), "{message}");
    }
}

impl Membership {
    fn assign(&mut self, assignment: Assignment) {
        if self.assigned.as_ref() == Some(&assignment) {
            return;
        }
        tracing::info!(?assignment, "assigned");
        self.assigned = Some(assignment.clone());
        self.shared.state().assignment = assignment;
        self.shared.wake.notify_one();
    }

    fn request(&self, member_epoch: i32) -> ShareGroupHeartbeatRequest {
        ShareGroupHeartbeatRequest {
            group_id: self.shared.settings.group_id.clone(),
            member_id: self.shared.member_id.clone(),
            member_epoch,
            ..Default::default()
        }
    }
}
