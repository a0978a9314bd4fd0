//! The heartbeat loop for groups with server-side assignment: consumer, share and streams groups.
//!
//! A single request type is used to join, subscribe, get the assignment and leave. This module
//! schedules it and handles errors; a [`HeartbeatProtocol`] builds it and applies the response.
//!
//! Invariants: at most one heartbeat is in flight, apart from the leave request. After a failure
//! the next one waits for the backoff, even if the member has changes to report.
//!
//! Source: `AbstractHeartbeatRequestManager`, `HeartbeatRequestState`; KIP-848, KIP-932.

use std::time::Duration;

use ottla_wire::protocol::codec::Request;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::{WakeReason, connection};
use crate::cluster::{Cluster, CoordinatorKind};
use crate::error::{ApiError, ClientError};
use crate::pool::Use;
use crate::retry::{Recovery, RetryTimer};

const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The part of the heartbeat loop that is specific to a group type.
#[allow(async_fn_in_trait, reason = "each member is spawned as its own type")]
pub trait HeartbeatProtocol {
    type Request: Request<Response = Self::Response> + Send + Sync + 'static;
    type Response: Send + 'static;
    type Subscription;

    /// Whether [`HeartbeatProtocol::turn`] is called while a heartbeat is in flight.
    const WORKS_DURING_HEARTBEAT: bool;
    /// Whether a fenced member rejoins without calling [`HeartbeatProtocol::wait_to_join`].
    const REJOINS_AT_ONCE: bool;

    /// Waits until the member may join, or has to leave.
    async fn wait_to_join(&mut self) -> WakeReason;

    /// Runs one iteration of the member's own work, and returns whether it stays in the group.
    fn turn(&mut self) -> MemberAction<Self::Subscription>;

    /// Returns when the next iteration is due, if the member needs a timer.
    fn next_turn(&self, now: Instant) -> Option<Instant>;

    /// Waits for an event that needs another iteration. Cancel safe.
    async fn changed(&mut self);

    /// Returns the next heartbeat, and counts it as sent.
    fn heartbeat(&mut self, subscription: Self::Subscription) -> Self::Request;

    fn final_request(&self) -> Self::Request;

    /// Handles the response to a heartbeat. [`classify_heartbeat_error`] knows the common error
    /// codes.
    fn answered(&mut self, response: Self::Response) -> HeartbeatOutcome;

    /// Notes that a heartbeat got no response, and returns the error as the user should see it.
    fn unanswered(&mut self, error: ClientError) -> ClientError;

    /// Drops the assignment at once. The next heartbeat joins.
    fn on_lost(&mut self);

    /// Called when the member is fenced. Drops the assignment like [`HeartbeatProtocol::on_lost`].
    fn on_fenced(&mut self);

    /// Reports a non-fatal error.
    fn on_error(&mut self, error: ClientError);

    /// Drops the assignment and reports a fatal error, which stops the heartbeats.
    fn on_fatal(&mut self, error: ClientError);

    /// Logs at debug level. Implemented per member type, because `tracing` targets are static.
    fn debug(message: &str, error: Option<&ClientError>);
}

/// The result of one iteration of a member's work.
pub enum MemberAction<S> {
    /// Stay in the group. With `has_changes`, send the next heartbeat immediately.
    Stay { subscription: S, has_changes: bool },
    /// Send nothing until [`HeartbeatProtocol::wait_to_join`] returns.
    Wait,
    /// Leave the group, and then wait.
    Leave,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HeartbeatOutcome {
    /// The next heartbeat is due after this time.
    Fine(Duration),
    /// The group has given this member's assignment to others; it may join again.
    Fenced,
    FindCoordinator,
    Retry,
    /// A non-fatal error to report to the user.
    Nonfatal(ClientError),
    Fatal(ClientError),
}

/// What the loop does after the member has dropped out.
enum NextStep {
    Wait,
    /// Stop, because the group has rejected this member permanently.
    End,
}

/// The heartbeats of one member. Their owner runs [`Heartbeats::work`] until it shuts down, and
/// then calls [`Heartbeats::leave`].
pub struct Heartbeats<P: HeartbeatProtocol> {
    cluster: Cluster,
    group_id: String,
    protocol: P,
    /// Whether a heartbeat was sent since the member last left.
    may_have_joined: bool,
    in_flight: JoinSet<Result<P::Response, ClientError>>,
    next_beat: Instant,
    failures: u32,
    retry_timer: RetryTimer,
}

impl<P: HeartbeatProtocol> Heartbeats<P> {
    pub fn new(cluster: Cluster, group_id: String, protocol: P) -> Heartbeats<P> {
        Heartbeats {
            cluster,
            group_id,
            protocol,
            may_have_joined: false,
            in_flight: JoinSet::new(),
            next_beat: Instant::now(),
            failures: 0,
            retry_timer: RetryTimer::default(),
        }
    }

    /// Joins, heartbeats and rejoins. Returns after a fatal error.
    pub async fn work(&mut self) {
        loop {
            while self.protocol.wait_to_join().await == WakeReason::Leave {
                self.leave_and_drop_assignment().await;
            }

            self.next_beat = Instant::now();
            let replaced = self.cluster.replaced(self.cluster.incarnation());
            tokio::select! {
                biased;
                () = replaced => {
                    // The recreated cluster does not know the member, so it need not leave.
                    self.may_have_joined = false;
                    self.leave_and_drop_assignment().await;
                }
                next = self.stay() => match next {
                    NextStep::Wait => {}
                    NextStep::End => return,
                },
            }
        }
    }

    /// Leaves the group if the member may have joined. Idempotent.
    pub async fn leave(&mut self) {
        if !std::mem::take(&mut self.may_have_joined) {
            return;
        }

        let sent = send(
            self.cluster.clone(),
            self.group_id.clone(),
            self.protocol.final_request(),
        );
        match timeout(LEAVE_TIMEOUT, sent).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => P::debug("leaving the group failed", Some(&error)),
            Err(_) => P::debug("leaving the group took too long", None),
        }
    }

    async fn leave_and_drop_assignment(&mut self) {
        self.leave().await;
        // Abort any in-flight heartbeat, because its response would be stale.
        self.in_flight = JoinSet::new();
        self.protocol.on_lost();
    }

    /// Joins, then heartbeats until the member must leave.
    async fn stay(&mut self) -> NextStep {
        loop {
            let (subscription, has_changes) = match self.protocol.turn() {
                MemberAction::Stay {
                    subscription,
                    has_changes,
                } => (subscription, has_changes),
                MemberAction::Wait => return NextStep::Wait,
                MemberAction::Leave => {
                    self.leave_and_drop_assignment().await;
                    return NextStep::Wait;
                }
            };

            let now = Instant::now();
            let is_due = self.next_beat <= now || (self.failures == 0 && has_changes);
            if self.in_flight.is_empty() && is_due {
                let request = self.protocol.heartbeat(subscription);
                self.may_have_joined = true;
                let sent = send(self.cluster.clone(), self.group_id.clone(), request);
                if !P::WORKS_DURING_HEARTBEAT {
                    let answer = sent.await;
                    match self.on_heartbeat_result(answer) {
                        Some(next) => return next,
                        None => continue,
                    }
                }
                self.in_flight.spawn(sent);
            }

            let next_beat = if self.in_flight.is_empty() {
                self.next_beat
            } else {
                now + self.cluster.request_timeout()
            };
            let next_turn = self
                .protocol
                .next_turn(now)
                .map_or(next_beat, |at| at.min(next_beat));
            tokio::select! {
                biased;
                Some(answer) = self.in_flight.join_next() => {
                    let Ok(answer) = answer else { continue };
                    if let Some(next) = self.on_heartbeat_result(answer) {
                        return next;
                    }
                }
                () = self.protocol.changed() => {}
                () = sleep_until(next_turn) => {}
            }
        }
    }

    /// Handles the outcome of a heartbeat. Returns `None` if the member goes on with the next one.
    fn on_heartbeat_result(
        &mut self,
        answer: Result<P::Response, ClientError>,
    ) -> Option<NextStep> {
        let cause = answer.as_ref().err().cloned();
        if self.failures == 0 {
            self.retry_timer.reset();
        }

        let outcome = match answer {
            Ok(response) => self.protocol.answered(response),
            Err(error) => {
                let error = self.protocol.unanswered(error);
                match error.recovery() {
                    Recovery::Fatal => HeartbeatOutcome::Fatal(error),
                    Recovery::Retry => HeartbeatOutcome::Retry,
                    Recovery::RefreshMetadata | Recovery::FindCoordinator => {
                        P::debug("a heartbeat failed", Some(&error));
                        HeartbeatOutcome::FindCoordinator
                    }
                }
            }
        };

        match outcome {
            HeartbeatOutcome::Fine(interval) => {
                self.failures = 0;
                self.next_beat = Instant::now() + interval;
                return None;
            }
            HeartbeatOutcome::Fenced => {
                self.protocol.on_fenced();
                self.failures = 0;
                self.next_beat = Instant::now();
                return if P::REJOINS_AT_ONCE {
                    None
                } else {
                    Some(NextStep::Wait)
                };
            }
            HeartbeatOutcome::Fatal(error) => {
                self.may_have_joined = false;
                self.protocol.on_fatal(error);
                return Some(NextStep::End);
            }
            HeartbeatOutcome::FindCoordinator => {
                let cause = cause.unwrap_or_else(|| ErrorCode::CoordinatorNotAvailable.into());
                self.retry_timer.failed(&cause);
                self.cluster
                    .forget_coordinator(CoordinatorKind::Group, &self.group_id);
            }
            HeartbeatOutcome::Nonfatal(error) => self.protocol.on_error(error),
            HeartbeatOutcome::Retry => {
                let cause = cause.unwrap_or_else(|| ErrorCode::CoordinatorLoadInProgress.into());
                self.retry_timer.failed(&cause);
            }
        }

        self.next_beat = Instant::now() + self.cluster.backoff().pause(self.failures);
        self.failures = self.failures.saturating_add(1);
        None
    }
}

async fn send<R: Request>(
    cluster: Cluster,
    group_id: String,
    request: R,
) -> Result<R::Response, ClientError> {
    let connection = connection(&cluster, &group_id, Use::Coordinator).await?;
    Ok(connection.send(&request).await?)
}

/// Classifies a heartbeat error code. `not_supported` is the message for an unsupported protocol.
pub fn classify_heartbeat_error(
    code: ErrorCode,
    message: Option<String>,
    group_id: &str,
    not_supported: &str,
) -> HeartbeatOutcome {
    match code {
        ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => {
            HeartbeatOutcome::FindCoordinator
        }
        ErrorCode::CoordinatorLoadInProgress => HeartbeatOutcome::Retry,
        ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId => HeartbeatOutcome::Fenced,
        // Not fatal, because access may be granted at any time.
        ErrorCode::TopicAuthorizationFailed => {
            HeartbeatOutcome::Nonfatal(ApiError::new(code, message).into())
        }
        ErrorCode::UnsupportedVersion => {
            HeartbeatOutcome::Fatal(ApiError::new(code, Some(not_supported.to_owned())).into())
        }
        ErrorCode::GroupAuthorizationFailed => {
            let message = format!("Not authorized to access group: {group_id}");
            HeartbeatOutcome::Fatal(ApiError::new(code, Some(message)).into())
        }
        code => HeartbeatOutcome::Fatal(ApiError::new(code, message).into()),
    }
}
