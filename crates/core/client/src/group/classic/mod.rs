//! A member of a classic group of any protocol type. It finds the coordinator, joins, syncs, sends
//! heartbeats and leaves. A [`GroupProtocol`] supplies the metadata and the assignments as bytes.
//!
//! Invariant: the protocol is notified of a lost assignment before the next request is sent.
//!
//! Source: `AbstractCoordinator`; KIP-62, KIP-345, KIP-394.

mod protocol;

use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep, sleep_until, timeout};

pub use self::protocol::{BoxFuture, GroupProtocol, JoinInterruption, NextStep};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_wire::protocol::messages::leave_group_request::MemberIdentity;
use ottla_wire::protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_wire::protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
};

use super::connection;
use crate::cluster::{Cluster, CoordinatorKind};
use crate::conn::Connection;
use crate::error::ClientError;
use crate::pool::Use;
use crate::retry::{Recovery, RetryTimer};

/// All member types log under the consumer's target, as in Kafka, so one log level covers them.
const LOGGER: &str = "ottla_client_core::consumer::group";
/// Extra time for the JoinGroup response, on top of the rebalance timeout.
const JOIN_TIMEOUT_MARGIN: Duration = Duration::from_secs(5);
/// The first version of LeaveGroup that contains a list of members.
const MIN_BATCHED_LEAVE_VERSION: i16 = 3;

/// A member's group id and timeouts.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GroupSettings {
    pub group_id: String,
    /// Enables static membership: the member never leaves, and keeps its assignment on restart.
    pub group_instance_id: Option<String>,
    pub heartbeat_interval: Duration,
    pub session_timeout: Duration,
    /// How long the coordinator waits for this member to join again.
    pub rebalance_timeout: Duration,
}

impl GroupSettings {
    /// Returns the settings of a member that is not static.
    pub fn new(
        group_id: String,
        heartbeat_interval: Duration,
        session_timeout: Duration,
        rebalance_timeout: Duration,
    ) -> GroupSettings {
        GroupSettings {
            group_id,
            group_instance_id: None,
            heartbeat_interval,
            session_timeout,
            rebalance_timeout,
        }
    }
}

/// The group's state according to a heartbeat that did not fence the member.
pub(crate) enum HeartbeatStatus {
    Fine,
    Rebalancing,
}

/// A classic group member. Run [`Group::work`] until shutdown, then call [`Group::leave`].
pub struct Group {
    cluster: Cluster,
    settings: GroupSettings,
    /// Empty until the coordinator has assigned one.
    member_id: String,
    generation: i32,
    last_beat: Instant,
    join_timer: RetryTimer,
    reason: &'static str,
}

impl Group {
    /// Returns a member that has not joined yet.
    pub fn new(cluster: Cluster, settings: GroupSettings) -> Group {
        Group {
            cluster,
            settings,
            member_id: String::new(),
            generation: -1,
            last_beat: Instant::now(),
            join_timer: RetryTimer::default(),
            reason: "",
        }
    }

    /// Returns the member's generation; -1 outside a generation.
    pub fn generation(&self) -> i32 {
        self.generation
    }

    /// Sets the reason sent in subsequent JoinGroup requests, which the coordinator logs.
    pub fn set_reason(&mut self, reason: &'static str) {
        self.reason = reason;
    }

    /// Runs the join and heartbeat loop until the future is dropped or the member must stop. In
    /// a recreated cluster, the member loses its assignment and joins as a new one.
    pub fn work<'a>(&'a mut self, protocol: &'a mut dyn GroupProtocol) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            loop {
                let replaced = self.cluster.replaced(self.cluster.incarnation());
                tokio::select! {
                    biased;
                    () = replaced => self.forget_member(protocol),
                    () = self.work_in_cluster(protocol) => return,
                }
            }
        })
    }

    async fn work_in_cluster(&mut self, protocol: &mut dyn GroupProtocol) {
        let mut failures = 0;
        let mut next = NextStep::Wait;
        loop {
            next = match next {
                NextStep::End => return,
                NextStep::Wait => protocol.wait_to_join().await,
                NextStep::Leave(reason) => {
                    self.leave(reason).await;
                    self.forget_member(protocol);
                    NextStep::Wait
                }
                NextStep::Join => match self.join(protocol).await {
                    Ok(()) => {
                        failures = 0;
                        self.stay(protocol).await
                    }
                    Err(JoinInterruption::Next(next)) => {
                        // A new member id alone is no success.
                        if self.generation >= 0 {
                            failures = 0;
                        }
                        next
                    }
                    Err(JoinInterruption::Failed(error)) => {
                        let next = self.join_failed(protocol, error, failures).await;
                        failures = failures.saturating_add(1);
                        next
                    }
                },
            };
        }
    }

    /// Awaits `work` while heartbeating. Cancels it and returns `Err` if the member is evicted.
    /// `work` must not use the [`Use::Coordinator`] connection.
    pub async fn heartbeat_until<T>(
        &mut self,
        protocol: &mut dyn GroupProtocol,
        work: impl Future<Output = T>,
    ) -> Result<T, NextStep> {
        self.heartbeat_on(protocol, Use::Coordinator, work).await
    }

    /// Leaves the group, unless this is a static member.
    pub fn leave<'a>(&'a self, reason: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if self.member_id.is_empty() || self.settings.group_instance_id.is_some() {
                return;
            }

            let group = &self.settings.group_id;
            match timeout(JOIN_TIMEOUT_MARGIN, self.send_leave(reason)).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => {
                    tracing::warn!(
                        target: LOGGER,
                        %error,
                        group,
                        "failed to leave the group; the coordinator will wait for the session \
                         timeout"
                    );
                }
                Err(_) => {
                    tracing::warn!(
                        target: LOGGER,
                        group,
                        "timed out leaving the group; the coordinator may wait for the session \
                         timeout"
                    );
                }
            }
        })
    }

    /// Waits for a wake-up, or sends the next heartbeat when due. Fails if the member is evicted.
    pub(crate) async fn wait_or_heartbeat(
        &mut self,
        protocol: &mut dyn GroupProtocol,
    ) -> Result<HeartbeatStatus, NextStep> {
        tokio::select! {
            () = protocol.wake().notified() => Ok(HeartbeatStatus::Fine),
            () = sleep_until(self.last_beat + self.settings.heartbeat_interval) => {
                self.beat(protocol, Use::Coordinator).await
            }
        }
    }

    async fn connection(&self, use_: Use) -> Result<Connection, ClientError> {
        connection(&self.cluster, &self.settings.group_id, use_).await
    }

    fn recover(&self, error: &ClientError) {
        if matches!(
            error.recovery(),
            Recovery::RefreshMetadata | Recovery::FindCoordinator
        ) {
            self.cluster
                .forget_coordinator(CoordinatorKind::Group, &self.settings.group_id);
        }
    }

    fn set_member(&mut self, protocol: &mut dyn GroupProtocol, member_id: String, generation: i32) {
        self.member_id = member_id;
        self.generation = generation;
        protocol.on_member_changed(&self.member_id, generation);
    }

    /// Drops the lost assignment and resets the generation. Keeps the member id, so that the next
    /// rebalance does not wait for an abandoned id to rejoin.
    fn lose(&mut self, protocol: &mut dyn GroupProtocol) {
        self.generation = -1;
        protocol.on_lost();
    }

    /// Like [`Group::lose`], but also clears the member id.
    fn forget_member(&mut self, protocol: &mut dyn GroupProtocol) {
        self.lose(protocol);
        self.set_member(protocol, String::new(), -1);
    }

    /// Joins and syncs once. Returns `Ok` if this is now a member with an assignment.
    async fn join(&mut self, protocol: &mut dyn GroupProtocol) -> Result<(), JoinInterruption> {
        protocol.on_join_prepare(self).await?;
        let response = self.send_join(protocol).await?;
        self.set_member(protocol, response.member_id.clone(), response.generation_id);
        protocol.on_joined();

        let name = response.protocol_name.clone().unwrap_or_default();
        let assignments = if response.leader == response.member_id {
            protocol.on_leader_elected(self, &response).await?
        } else {
            Vec::new()
        };

        let assignment = self.sync(protocol, &name, assignments).await?;
        protocol.on_join_complete(self, &name, assignment).await
    }

    /// Sends one JoinGroup request. An error says how to go on, such as by joining again.
    async fn send_join(
        &mut self,
        protocol: &mut dyn GroupProtocol,
    ) -> Result<JoinGroupResponse, JoinInterruption> {
        let supported = |(name, metadata)| JoinGroupRequestProtocol {
            name,
            metadata,
            ..Default::default()
        };
        let millis = |duration: Duration| i32::try_from(duration.as_millis()).unwrap_or(i32::MAX);
        let request = JoinGroupRequest {
            group_id: self.settings.group_id.clone(),
            session_timeout_ms: millis(self.settings.session_timeout),
            rebalance_timeout_ms: millis(self.settings.rebalance_timeout),
            member_id: self.member_id.clone(),
            group_instance_id: self.settings.group_instance_id.clone(),
            protocol_type: protocol.protocol_type().to_owned(),
            protocols: protocol
                .metadata(self)?
                .into_iter()
                .map(supported)
                .collect(),
            reason: Some(self.reason.to_owned()),
            ..Default::default()
        };

        // The coordinator holds the response until all members have joined.
        let limit = (self.settings.rebalance_timeout + JOIN_TIMEOUT_MARGIN)
            .max(self.cluster.request_timeout());
        let response = self
            .connection(Use::Coordinator)
            .await?
            .send_within(&request, limit)
            .await
            .map_err(ClientError::from)?;

        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => Ok(response),
            ErrorCode::MemberIdRequired => {
                self.set_member(protocol, response.member_id, self.generation);
                self.reason = "need to re-join with the given member-id";
                Err(NextStep::Join.into())
            }
            ErrorCode::RebalanceInProgress => {
                sleep(self.cluster.backoff().pause(0)).await;
                Err(NextStep::Join.into())
            }
            // While Apache Kafka cannot store a new group, it forgets each id that it gives out.
            // Differs: Java's member asks for the next one at once.
            ErrorCode::UnknownMemberId if self.generation < 0 => {
                self.forget_member(protocol);
                let error = ErrorCode::CoordinatorNotAvailable.into();
                Err(JoinInterruption::Failed(error))
            }
            code => Err(self.refused(protocol, code)),
        }
    }

    /// Sends the leader's assignments, and returns the one for this member.
    async fn sync(
        &mut self,
        protocol: &mut dyn GroupProtocol,
        name: &str,
        assignments: Vec<(String, Bytes)>,
    ) -> Result<Bytes, JoinInterruption> {
        let assigned = |(member_id, assignment)| SyncGroupRequestAssignment {
            member_id,
            assignment,
            ..Default::default()
        };
        let request = SyncGroupRequest {
            group_id: self.settings.group_id.clone(),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
            group_instance_id: self.settings.group_instance_id.clone(),
            protocol_type: Some(protocol.protocol_type().to_owned()),
            protocol_name: Some(name.to_owned()),
            assignments: assignments.into_iter().map(assigned).collect(),
            ..Default::default()
        };

        let answer = self
            .connection(Use::Coordinator)
            .await?
            .start(&request)
            .map_err(ClientError::from)?
            .answer();
        // The response waits for the leader's assignment, so heartbeats use another connection.
        let synced = self
            .heartbeat_on(protocol, Use::General, answer)
            .await?
            .map_err(ClientError::from)?;

        match ErrorCode::from_code(synced.error_code) {
            ErrorCode::None => Ok(synced.assignment),
            ErrorCode::RebalanceInProgress => Err(NextStep::Join.into()),
            code => Err(self.refused(protocol, code)),
        }
    }

    /// Handles the error codes that mean the same for JoinGroup and SyncGroup.
    fn refused(&mut self, protocol: &mut dyn GroupProtocol, code: ErrorCode) -> JoinInterruption {
        match code {
            ErrorCode::UnknownMemberId => self.forget_member(protocol),
            ErrorCode::IllegalGeneration => self.lose(protocol),
            code => return JoinInterruption::Failed(code.into()),
        }
        NextStep::Wait.into()
    }

    /// Backs off after `failures` earlier consecutive failures, unless the member must stop.
    async fn join_failed(
        &mut self,
        protocol: &mut dyn GroupProtocol,
        error: ClientError,
        failures: u32,
    ) -> NextStep {
        self.recover(&error);
        if error.is(ErrorCode::FencedInstanceId) {
            self.lose(protocol);
            protocol.on_error(error);
            return NextStep::End;
        }

        let fatal = !error.recovery().is_retriable();
        tracing::debug!(target: LOGGER, %error, "joining the group failed");
        if failures == 0 {
            self.join_timer.reset();
        }
        if fatal {
            protocol.on_join_failed(error);
        } else {
            self.join_timer.failed(&error);
        }

        sleep(self.cluster.backoff().pause(failures)).await;
        if fatal {
            NextStep::Wait
        } else {
            NextStep::Join
        }
    }

    /// Heartbeats until the member must rejoin or leave.
    async fn stay(&mut self, protocol: &mut dyn GroupProtocol) -> NextStep {
        loop {
            if let Some(next) = protocol.check(self) {
                return next;
            }
            match self.wait_or_heartbeat(protocol).await {
                Ok(HeartbeatStatus::Fine) => {}
                Ok(HeartbeatStatus::Rebalancing) => {
                    self.reason = "group is already rebalancing";
                    return NextStep::Join;
                }
                Err(next) => return next,
            }
        }
    }

    /// Like [`Group::heartbeat_until`], but heartbeats on the `beats` connection. `work` must use a
    /// different one, because a broker processes each connection's requests sequentially.
    async fn heartbeat_on<T>(
        &mut self,
        protocol: &mut dyn GroupProtocol,
        beats: Use,
        work: impl Future<Output = T>,
    ) -> Result<T, NextStep> {
        let mut work = std::pin::pin!(work);
        self.last_beat = Instant::now();
        loop {
            tokio::select! {
                biased;
                done = &mut work => {
                    self.last_beat = Instant::now();
                    return Ok(done);
                }
                // Ignore a rebalance here: a later response reports it again.
                () = sleep_until(self.last_beat + self.settings.heartbeat_interval) => {
                    self.beat(protocol, beats).await?
                }
            };
        }
    }

    /// Sends one heartbeat, leaving request failures to the next attempt. Returns `Err` if the
    /// member is evicted. Boxed, because generic code calls it.
    fn beat<'a>(
        &'a mut self,
        protocol: &'a mut dyn GroupProtocol,
        use_: Use,
    ) -> BoxFuture<'a, Result<HeartbeatStatus, NextStep>> {
        Box::pin(async move {
            self.last_beat = Instant::now();
            if self.generation < 0 {
                return Err(NextStep::Wait);
            }

            let error = match self.send_heartbeat(use_).await {
                Ok(ErrorCode::None) => return Ok(HeartbeatStatus::Fine),
                Ok(ErrorCode::RebalanceInProgress) => return Ok(HeartbeatStatus::Rebalancing),
                Ok(ErrorCode::UnknownMemberId) => {
                    self.forget_member(protocol);
                    return Err(NextStep::Wait);
                }
                Ok(ErrorCode::IllegalGeneration) => {
                    self.lose(protocol);
                    return Err(NextStep::Wait);
                }
                Ok(ErrorCode::FencedInstanceId) => {
                    self.lose(protocol);
                    protocol.on_error(ErrorCode::FencedInstanceId.into());
                    return Err(NextStep::End);
                }
                Ok(code) => ClientError::from(code),
                Err(ClientError::TimedOut { .. }) => ErrorCode::CoordinatorNotAvailable.into(),
                Err(error) => error,
            };

            tracing::debug!(target: LOGGER, %error, "a heartbeat failed");
            self.recover(&error);
            if !error.recovery().is_retriable() {
                protocol.on_error(error);
                return Ok(HeartbeatStatus::Fine);
            }

            // Retry before the regular interval: a new coordinator times the session from the
            // member's first request.
            let pause = self.cluster.backoff().pause(0);
            self.last_beat = (Instant::now() + pause)
                .checked_sub(self.settings.heartbeat_interval)
                .unwrap_or(self.last_beat);
            Ok(HeartbeatStatus::Fine)
        })
    }

    async fn send_heartbeat(&self, use_: Use) -> Result<ErrorCode, ClientError> {
        let request = HeartbeatRequest {
            group_id: self.settings.group_id.clone(),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
            group_instance_id: self.settings.group_instance_id.clone(),
            ..Default::default()
        };

        // Give up on an unresponsive coordinator when the session expires. Its successor has
        // restarted the session timer, and the member must find it before that expires too.
        let session = self.settings.session_timeout;
        let rest_of_session = session
            .saturating_sub(self.settings.heartbeat_interval)
            .max(session / 2);
        let cluster = self.cluster.until(self.last_beat + rest_of_session);
        let response = connection(&cluster, &self.settings.group_id, use_)
            .await?
            .send(&request)
            .await?;
        Ok(ErrorCode::from_code(response.error_code))
    }

    async fn send_leave(&self, reason: &str) -> Result<(), ClientError> {
        let connection = self.connection(Use::General).await?;
        let version = connection.version_of::<LeaveGroupRequest>()?;
        let mut request = LeaveGroupRequest {
            group_id: self.settings.group_id.clone(),
            ..Default::default()
        };
        if version >= MIN_BATCHED_LEAVE_VERSION {
            let reason = Some(reason.to_owned());
            request.members = vec![MemberIdentity {
                member_id: self.member_id.clone(),
                reason,
                ..Default::default()
            }];
        } else {
            request.member_id = self.member_id.clone();
        }

        connection.send_at(&request, version).await?;
        Ok(())
    }
}
