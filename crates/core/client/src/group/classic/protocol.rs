//! The protocol-specific part of a classic group member: join metadata and assignment handling.
//!
//! Source: the abstract methods of `AbstractCoordinator`.

use std::pin::Pin;

use bytes::Bytes;
use ottla_wire::protocol::messages::JoinGroupResponse;
use tokio::sync::Notify;

use super::Group;
use crate::error::ClientError;

/// A boxed future, which trait objects can return and callers need not recompile.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What a member does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NextStep {
    Join,
    /// Send nothing until [`GroupProtocol::wait_to_join`] returns.
    Wait,
    /// Leave for this reason, forget the member id, and then wait.
    Leave(&'static str),
    /// Stop, because another process has taken over this member's instance id.
    End,
}

/// Why a join ends without an assignment.
#[derive(Debug)]
#[non_exhaustive]
pub enum JoinInterruption {
    /// The join was interrupted, and the member must take this step instead.
    Next(NextStep),
    /// The member backs off. Then it joins again, or waits if the error is not retriable.
    Failed(ClientError),
}

impl From<NextStep> for JoinInterruption {
    fn from(next: NextStep) -> JoinInterruption {
        JoinInterruption::Next(next)
    }
}

impl From<ClientError> for JoinInterruption {
    fn from(error: ClientError) -> JoinInterruption {
        JoinInterruption::Failed(error)
    }
}

/// The protocol-specific callbacks of a classic group member, such as a consumer. The methods up to
/// [`GroupProtocol::check`] are listed in call order.
///
/// Heartbeats pause while a method runs, so wrap slow work in [`Group::heartbeat_until`].
/// Cancelling [`Group::work`] cancels the running method.
pub trait GroupProtocol: Send {
    /// Returns the group's protocol type, such as `consumer` or `connect`.
    fn protocol_type(&self) -> &'static str;

    /// Waits until the member may join, or has to leave. By default it joins at once.
    fn wait_to_join(&mut self) -> BoxFuture<'_, NextStep> {
        Box::pin(async { NextStep::Join })
    }

    /// Revokes resources before a rebalance. Called before every JoinGroup, including retries.
    fn on_join_prepare<'a>(
        &'a mut self,
        _group: &'a mut Group,
    ) -> BoxFuture<'a, Result<(), NextStep>> {
        Box::pin(async { Ok(()) })
    }

    /// Returns the name of each protocol that the member supports, with its metadata for the
    /// leader. The preferred protocol comes first.
    fn metadata(&self, group: &Group) -> Result<Vec<(String, Bytes)>, ClientError>;

    /// Called when the member is in a new generation, before there are assignments.
    fn on_joined(&mut self) {}

    /// Leader only: returns each member's assignment, or nothing if the response says to skip it.
    fn on_leader_elected<'a>(
        &'a mut self,
        group: &'a mut Group,
        response: &'a JoinGroupResponse,
    ) -> BoxFuture<'a, Result<Vec<(String, Bytes)>, JoinInterruption>>;

    /// Applies this member's assignment, which is in the format of the protocol `protocol_name`.
    fn on_join_complete<'a>(
        &'a mut self,
        group: &'a mut Group,
        protocol_name: &'a str,
        assignment: Bytes,
    ) -> BoxFuture<'a, Result<(), JoinInterruption>>;

    /// Returns a stable member's next step, or `None` to stay in the group. Called after the join,
    /// after each heartbeat, and when [`GroupProtocol::wake`] is notified.
    fn check(&mut self, _group: &mut Group) -> Option<NextStep> {
        None
    }

    /// Returns the notifier that triggers another [`GroupProtocol::check`].
    fn wake(&self) -> &Notify;

    /// Drops the assignment, which may have been reassigned. The member has no generation now.
    fn on_lost(&mut self);

    /// Called when the member gets or forgets an id, and when it enters a generation.
    fn on_member_changed(&mut self, _member_id: &str, _generation: i32) {}

    /// Reports an error that is not retriable.
    fn on_error(&mut self, error: ClientError);

    /// As [`GroupProtocol::on_error`], for an error after which the member waits before rejoining.
    fn on_join_failed(&mut self, error: ClientError) {
        self.on_error(error);
    }
}
