//! The task that keeps this consumer a member of its group with the classic protocol.
//!
//! It joins when there is a subscription and a poll. It assigns the partitions if the coordinator
//! makes it the group's leader, keeps the membership alive with heartbeats, and joins again when
//! the coordinator asks for it or the topics change.
//!
//! Invariants: partitions are only revoked with the [`Permission`] of a poll. Without it they are
//! lost, when the coordinator no longer knows the member, and the next join waits for a poll.
//! Heartbeats continue while the task waits for permission.
//!
//! Source: `AbstractCoordinator`, `ConsumerCoordinator`; KIP-62, KIP-345, KIP-394, KIP-429.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_wire::internal::Collect;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::assignors::{Assignor, Member, TopicRacks};
use super::commits::Positions;
use super::rebalance::Woken;
use super::state::{self, Permission};
use super::{RebalanceEvent, Shared, protocol};
use crate::cluster::{Cluster, CoordinatorKind, Topics};
use crate::common::topic_partition::TopicPartition;
use crate::conn::Connection;
use crate::error::{ApiError, ClientError};
use crate::metadata::Metadata;
use crate::pool::Use;
use crate::protocol::error_code::ErrorCode;
use crate::protocol::messages::join_group_request::JoinGroupRequestProtocol;
use crate::protocol::messages::leave_group_request::MemberIdentity;
use crate::protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use crate::protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest, SyncGroupResponse,
};
use crate::retry::Recovery;

const PROTOCOL_TYPE: &str = "consumer";
/// A join takes as long as the slowest member needs. This is the additional time for the
/// coordinator's response.
const JOIN_GRACE: Duration = Duration::from_secs(5);
/// The first version of LeaveGroup that contains a list of members.
const LEAVE_BY_MEMBER: i16 = 3;

/// What the task does next.
enum Next {
    Join,
    /// Wait for a poll or a subscription.
    Wait,
    /// Stop, because another process has taken over this member's instance id.
    End,
}

/// The result of a heartbeat.
enum Beat {
    Fine,
    Rebalancing,
    Lost,
    Fenced,
}

struct Group {
    shared: Arc<Shared>,
    id: String,
    cooperative: bool,
    /// The topics of the last join.
    joined: BTreeSet<String>,
    /// Only in a leader: the topics of all members, each with its number of partitions at the last
    /// assignment, which is 0 if it did not exist.
    counted: BTreeMap<String, usize>,
    /// The last assignment, which the sticky assignor gets.
    last_assigned: Option<(Vec<TopicPartition>, i32)>,
    last_beat: Instant,
    reason: &'static str,
}

/// Runs until the consumer is closed, then leaves the group.
pub(super) async fn run(shared: Arc<Shared>) {
    let id = shared.settings.group_id.clone().unwrap_or_default();
    let cooperative = shared.settings.assignors.iter().all(|assignor| assignor.is_cooperative());
    let mut group = Group {
        id,
        cooperative,
        joined: BTreeSet::new(),
        counted: BTreeMap::new(),
        last_assigned: None,
        last_beat: Instant::now(),
        reason: "",
        shared: Arc::clone(&shared),
    };
    tokio::select! {
        biased;
        () = shared.closed() => {}
        () = group.work() => {}
    }
    group.leave("the consumer is being closed").await;
}

impl Group {
    async fn work(&mut self) {
        let mut failures = 0;
        let mut next = Next::Wait;
        loop {
            match next {
                Next::End => return,
                Next::Wait => {
                    while self.shared.wait_outside().await == Woken::Leave {
                        self.leave("the consumer unsubscribed from all topics").await;
                        self.forget_member();
                    }
                }
                Next::Join => {}
            }
            next = match self.join().await {
                Ok(next) => {
                    failures = 0;
                    match next {
                        Some(next) => next,
                        None => self.stay().await,
                    }
                }
                Err(error) => {
                    let fenced = error.is(ErrorCode::FencedInstanceId);
                    self.recover(&error);
                    if fenced {
                        self.lose();
                        self.shared.fail(error.into());
                        Next::End
                    } else {
                        let fatal = !error.recovery().is_retriable();
                        tracing::debug!(%error, "joining the group failed");
                        if fatal {
                            self.shared.state().require_poll();
                            self.shared.fail(error.into());
                        }
                        sleep(self.shared.cluster.backoff().pause(failures)).await;
                        failures = failures.saturating_add(1);
                        if fatal { Next::Wait } else { Next::Join }
                    }
                }
            };
        }
    }

    fn recover(&self, error: &ClientError) {
        if matches!(error.recovery(), Recovery::RefreshMetadata | Recovery::FindCoordinator) {
            self.shared.cluster.forget_coordinator(CoordinatorKind::Group, &self.id);
        }
    }

    async fn connection(&self, use_: Use) -> Result<Connection, ClientError> {
        self.connection_in(&self.shared.cluster, use_).await
    }

    async fn connection_in(&self, cluster: &Cluster, use_: Use) -> Result<Connection, ClientError> {
        let coordinator = cluster.coordinator(CoordinatorKind::Group, &self.id).await?;
        cluster.connection(coordinator, use_).await
    }

    fn member(&self) -> state::Member {
        self.shared.state().member.clone()
    }

    /// Drops all partitions at once, because the group has given them away, and leaves the
    /// generation. The member id stays valid, so the next generation does not have to wait for a
    /// member that never returns.
    fn lose(&mut self) {
        self.watch(BTreeMap::new());
        self.shared.lose_partitions();
    }

    /// As [`Group::lose`], but the next join is that of a new member.
    fn forget_member(&mut self) {
        self.lose();
        self.shared.state().member.id.clear();
    }

    async fn leave_as_idle(&mut self) -> Next {
        tracing::warn!(
            "the time between polls was longer than max.poll.interval.ms, which often means that too much time is spent on the records: \
             leaving the group until the next poll"
        );
        self.leave("consumer poll timeout has expired.").await;
        self.forget_member();
        Next::Wait
    }

    /// Waits until a poll permits to revoke partitions, and returns all positions at that moment.
    /// Returns `Err` if the task has to do something else instead.
    async fn permission(&mut self, taken: BTreeSet<TopicPartition>) -> Result<Positions, Next> {
        self.shared.request_permission(taken);
        loop {
            {
                let mut state = self.shared.state();
                if let Permission::Granted(_) = state.permission
                    && let Permission::Granted(positions) = std::mem::take(&mut state.permission)
                {
                    return Ok(positions);
                }
                if !state.is_subscribed() {
                    state.permission = Permission::NotNeeded;
                    return Err(Next::Wait);
                }
            }
            if self.shared.is_idle() {
                return Err(self.leave_as_idle().await);
            }
            tokio::select! {
                () = self.shared.group_wake.notified() => {}
                () = sleep_until(self.last_beat + self.shared.settings.heartbeat_interval) => match self.beat(Use::Coordinator).await {
                    Beat::Fine | Beat::Rebalancing => {}
                    Beat::Lost => return Err(Next::Wait),
                    Beat::Fenced => return Err(Next::End),
                },
            }
        }
    }

    /// Commits `positions` if commits are automatic, and sends heartbeats meanwhile. Returns `Err`
    /// as [`Group::permission`].
    async fn commit(&mut self, positions: Positions) -> Result<(), Next> {
        if self.shared.settings.auto_commit_interval.is_none() {
            return Ok(());
        }
        let shared = Arc::clone(&self.shared);
        let committing = async move {
            // After this time the coordinator stops waiting for the member.
            if let Err(error) = shared.commit(|_| positions, shared.settings.max_poll_interval).await {
                tracing::warn!(%error, "the commit before a rebalance failed");
            }
        };
        self.beating_until(Use::Coordinator, committing).await
    }

    /// Revokes partitions before a join: all of them, or in a cooperative group those of topics
    /// that are no longer subscribed.
    async fn revoke_before(&mut self, topics: &BTreeSet<String>) -> Result<(), Next> {
        let taken: BTreeSet<TopicPartition> = {
            let state = self.shared.state();
            if state.assigned().is_empty() {
                return Ok(());
            }
            let assigned = state.assigned().keys();
            assigned.filter(|partition| !self.cooperative || !topics.contains(&partition.topic)).cloned().collect()
        };
        let positions = self.permission(taken.clone()).await?;
        self.commit(positions).await?;
        {
            let mut state = self.shared.state();
            let kept: Vec<_> = state.assigned().keys().filter(|partition| !taken.contains(partition)).cloned().collect();
            state.assign(kept);
        }
        self.shared.tell(RebalanceEvent::Revoked(taken.into_iter().collect()));
        Ok(())
    }

    /// Joins and syncs once. Returns `Ok(None)` if this consumer is now a member with an
    /// assignment.
    async fn join(&mut self) -> Result<Option<Next>, ClientError> {
        let Some(topics) = self.shared.subscribed_topics() else { return Ok(Some(Next::Wait)) };
        if let Err(next) = self.revoke_before(&topics).await {
            return Ok(Some(next));
        }
        let response = match self.send_join(&topics).await? {
            Ok(response) => response,
            Err(next) => return Ok(Some(next)),
        };
        {
            let mut state = self.shared.state();
            state.member = state::Member { id: response.member_id.clone(), generation: response.generation_id };
        }
        self.joined = topics;
        self.watch(BTreeMap::new());
        let name = response.protocol_name.clone().unwrap_or_default();
        let assignments = match response.leader == response.member_id {
            true => match self.assign(&name, &response).await? {
                Ok(assignments) => assignments,
                Err(next) => return Ok(Some(next)),
            },
            false => Vec::new(),
        };
        let request = SyncGroupRequest {
            group_id: self.id.clone(),
            generation_id: response.generation_id,
            member_id: response.member_id.clone(),
            group_instance_id: self.shared.settings.group_instance_id.clone(),
            protocol_type: Some(PROTOCOL_TYPE.to_owned()),
            protocol_name: Some(name),
            assignments,
            ..Default::default()
        };
        let answer = self.connection(Use::Coordinator).await?.start(&request)?.answer();
        let synced = match self.beating_until(Use::General, answer).await {
            Ok(answer) => answer?,
            Err(next) => return Ok(Some(next)),
        };
        match ErrorCode::from_code(synced.error_code) {
            ErrorCode::None => Ok(self.take_assignment(synced, response.generation_id).await?),
            ErrorCode::RebalanceInProgress => Ok(Some(Next::Join)),
            ErrorCode::UnknownMemberId => {
                self.forget_member();
                Ok(Some(Next::Wait))
            }
            ErrorCode::IllegalGeneration => {
                self.lose();
                Ok(Some(Next::Wait))
            }
            code => Err(code.into()),
        }
    }

    /// Waits for a response and sends heartbeats meanwhile. They have to use another connection
    /// than the response, because a broker handles the requests of one connection one after
    /// another. Returns `Err` as [`Group::permission`].
    async fn beating_until<T>(&mut self, beats: Use, answer: impl Future<Output = T>) -> Result<T, Next> {
        let mut answer = std::pin::pin!(answer);
        self.last_beat = Instant::now();
        loop {
            tokio::select! {
                biased;
                answer = &mut answer => {
                    self.last_beat = Instant::now();
                    return Ok(answer);
                }
                () = sleep_until(self.last_beat + self.shared.settings.heartbeat_interval) => match self.beat(beats).await {
                    // The response also tells this, if it is still true.
                    Beat::Fine | Beat::Rebalancing => {}
                    Beat::Lost => return Err(Next::Wait),
                    Beat::Fenced => return Err(Next::End),
                },
            }
        }
    }

    async fn send_join(&mut self, topics: &BTreeSet<String>) -> Result<Result<JoinGroupResponse, Next>, ClientError> {
        let member = self.member();
        let settings = &self.shared.settings;
        let assigned: Vec<TopicPartition> = self.shared.state().assigned().keys().cloned().collect();
        let (last, generation) = match &self.last_assigned {
            Some((partitions, generation)) => (Some(partitions.as_slice()), *generation),
            None => (None, -1),
        };
        let mut protocols = Vec::new();
        for assignor in &settings.assignors {
            let subscription = Member {
                topics: topics.iter().cloned().collect(),
                user_data: assignor.user_data(last, generation),
                owned_partitions: assigned.clone(),
                generation: (member.generation >= 0).then_some(member.generation),
                rack: Some(settings.client_rack.clone()).filter(|rack| !rack.is_empty()),
                ..Member::default()
            };
            // This only fails if a topic's name is longer than any valid one.
            let metadata = protocol::write_subscription(&subscription).map_err(|_| ClientError::from(ErrorCode::InvalidTopicException))?;
            protocols.push(JoinGroupRequestProtocol { name: assignor.name().to_owned(), metadata, ..Default::default() });
        }
        let millis = |duration: Duration| i32::try_from(duration.as_millis()).unwrap_or(i32::MAX);
        let request = JoinGroupRequest {
            group_id: self.id.clone(),
            session_timeout_ms: millis(settings.session_timeout),
            rebalance_timeout_ms: millis(settings.max_poll_interval),
            member_id: member.id,
            group_instance_id: settings.group_instance_id.clone(),
            protocol_type: PROTOCOL_TYPE.to_owned(),
            protocols,
            reason: Some(self.reason.to_owned()),
            ..Default::default()
        };
        let limit = (settings.max_poll_interval + JOIN_GRACE).max(self.shared.cluster.request_timeout());
        let response = self.connection(Use::Coordinator).await?.send_within(&request, limit).await?;
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => Ok(Ok(response)),
            ErrorCode::MemberIdRequired => {
                self.shared.state().member.id = response.member_id;
                self.reason = "need to re-join with the given member-id";
                Ok(Err(Next::Join))
            }
            ErrorCode::UnknownMemberId => {
                self.forget_member();
                Ok(Err(Next::Wait))
            }
            ErrorCode::IllegalGeneration => {
                self.lose();
                Ok(Err(Next::Wait))
            }
            ErrorCode::RebalanceInProgress => {
                sleep(self.shared.cluster.backoff().pause(0)).await;
                Ok(Err(Next::Join))
            }
            code => Err(code.into()),
        }
    }

    /// Assigns the partitions to the members, and watches their topics from now on. Only the leader
    /// does this.
    async fn assign(
        &mut self,
        name: &str,
        response: &JoinGroupResponse,
    ) -> Result<Result<Vec<SyncGroupRequestAssignment>, Next>, ClientError> {
        let refuse = |what: String| ClientError::Api(ApiError::new(ErrorCode::InconsistentGroupProtocol, Some(what)));
        let assignor = Assignor::parse(name).ok_or_else(|| refuse(format!("the coordinator chose the unknown protocol {name}")))?;
        let mut members = Vec::new();
        for member in &response.members {
            let read = protocol::read_subscription(member.member_id.clone(), member.group_instance_id.clone(), member.metadata.clone());
            members.push(read.map_err(|error| refuse(format!("the subscription of {} cannot be read: {error}", member.member_id)))?);
        }
        let mut wanted: Vec<String> = members.iter().flat_map(|member| member.topics.iter().cloned()).collect();
        wanted.sort();
        wanted.dedup();
        if !wanted.is_empty() {
            let cluster = self.shared.cluster.clone();
            let refreshing = cluster.refresh(Topics::Named(&wanted), self.shared.auto_create());
            match self.beating_until(Use::Coordinator, refreshing).await {
                Ok(refreshed) => drop(refreshed?),
                Err(next) => return Ok(Err(next)),
            }
        }
        let metadata = self.shared.cluster.metadata();
        let mut topics = TopicRacks::new();
        for topic in wanted.iter().filter_map(|name| metadata.topic(name)) {
            let rack = |id: &i32| metadata.brokers.get(id).and_then(|broker| broker.rack.clone());
            let racks = topic.partitions.iter().map(|partition| partition.replicas.iter().filter_map(rack).collect());
            topics.insert(topic.name.clone(), racks.collect());
        }
        self.watch(wanted.iter().map(|name| (name.clone(), partition_count(&metadata, name))).collect());
        if response.skip_assignment {
            return Ok(Ok(Vec::new()));
        }
        let assignment = assignor.assign(&topics, &members);
        let written = assignment.into_iter().map(|(member_id, partitions)| {
            let assignment = protocol::write_assignment(&partitions).map_err(|error| refuse(error.to_string()))?;
            Ok(SyncGroupRequestAssignment { member_id, assignment, ..Default::default() })
        });
        written.collect::<Result<_, _>>().map(Ok)
    }

    /// Makes the driver keep the metadata of these topics up to date.
    fn watch(&mut self, counted: BTreeMap<String, usize>) {
        self.shared.state().group_topics = counted.keys().cloned().collect();
        self.shared.wake.notify_one();
        self.counted = counted;
    }

    /// Applies the assignment from the leader. Returns `Ok(Some)` if a cooperative member has given
    /// up partitions and has to join again to report it.
    async fn take_assignment(&mut self, synced: SyncGroupResponse, generation: i32) -> Result<Option<Next>, ClientError> {
        let partitions = protocol::read_assignment(synced.assignment).map_err(|error| {
            let message = format!("the assignment cannot be read: {error}");
            ClientError::Api(ApiError::new(ErrorCode::InconsistentGroupProtocol, Some(message)))
        })?;
        self.last_assigned = Some((partitions.clone(), generation));
        let assigned: BTreeSet<TopicPartition> = partitions.into_iter().collect_set();
        {
            let mut state = self.shared.state();
            state.last_member = state.member.clone();
            if state.subscription.is_by_group() && !assigned.iter().all(|partition| state.subscription.covers(&partition.topic)) {
                self.reason = "the subscription has changed since the member joined";
                return Ok(Some(Next::Join));
            }
        }
        let owned: BTreeSet<TopicPartition> = self.shared.state().assigned().keys().cloned().collect_set();
        let taken: BTreeSet<TopicPartition> = owned.difference(&assigned).cloned().collect_set();
        if !taken.is_empty() {
            let mut positions = match self.permission(taken.clone()).await {
                Ok(positions) => positions,
                Err(next) => return Ok(Some(next)),
            };
            positions.retain(|partition, _| taken.contains(partition));
            if let Err(next) = self.commit(positions).await {
                return Ok(Some(next));
            }
        }
        {
            let mut state = self.shared.state();
            if !state.is_subscribed() {
                return Ok(Some(Next::Wait));
            }
            state.assign(assigned.iter().cloned());
        }
        self.shared.wake.notify_one();
        self.shared.ready.notify_waiters();
        let rejoin = !taken.is_empty();
        self.shared.tell(RebalanceEvent::Revoked(taken.into_iter().collect()));
        self.shared.tell(RebalanceEvent::Assigned(assigned.difference(&owned).cloned().collect()));
        self.reason = "need to revoke partitions and re-join";
        Ok(rejoin.then_some(Next::Join))
    }

    /// Stays a member until there is a reason to join again.
    async fn stay(&mut self) -> Next {
        loop {
            let Some(topics) = self.shared.subscribed_topics() else { return Next::Wait };
            if topics != self.joined {
                self.reason = "the subscription has changed";
                return Next::Join;
            }
            let metadata = self.shared.cluster.metadata();
            if self.counted.iter().any(|(name, count)| partition_count(&metadata, name) != *count) {
                self.reason = "the topics' partitions have changed";
                return Next::Join;
            }
            if self.shared.is_idle() {
                return self.leave_as_idle().await;
            }
            tokio::select! {
                () = self.shared.group_wake.notified() => {}
                () = sleep_until(self.last_beat + self.shared.settings.heartbeat_interval) => match self.beat(Use::Coordinator).await {
                    Beat::Fine => {}
                    Beat::Rebalancing => {
                        self.reason = "group is already rebalancing";
                        return Next::Join;
                    }
                    Beat::Lost => return Next::Wait,
                    Beat::Fenced => return Next::End,
                },
            }
        }
    }

    /// Sends one heartbeat. If it fails, the next one will show why.
    async fn beat(&mut self, use_: Use) -> Beat {
        let member = self.member();
        self.last_beat = Instant::now();
        if member.generation < 0 {
            return Beat::Lost;
        }
        let request = HeartbeatRequest {
            group_id: self.id.clone(),
            generation_id: member.generation,
            member_id: member.id,
            group_instance_id: self.shared.settings.group_instance_id.clone(),
            ..Default::default()
        };
        // A coordinator that is silent until the session ends is given up. Its successor began a new
        // session when it took over, and the member has to find it within that one.
        let session = self.shared.settings.session_timeout;
        let rest_of_session = session.saturating_sub(self.shared.settings.heartbeat_interval).max(session / 2);
        let cluster = self.shared.cluster.until(self.last_beat + rest_of_session);
        let sent = async { Ok::<_, ClientError>(self.connection_in(&cluster, use_).await?.send(&request).await?) };
        let error = match sent.await {
            Ok(response) => match ErrorCode::from_code(response.error_code) {
                ErrorCode::None => return Beat::Fine,
                ErrorCode::RebalanceInProgress => return Beat::Rebalancing,
                ErrorCode::UnknownMemberId => {
                    self.forget_member();
                    return Beat::Lost;
                }
                ErrorCode::IllegalGeneration => {
                    self.lose();
                    return Beat::Lost;
                }
                ErrorCode::FencedInstanceId => {
                    self.lose();
                    self.shared.fail(ClientError::from(ErrorCode::FencedInstanceId).into());
                    return Beat::Fenced;
                }
                code => ClientError::from(code),
            },
            Err(ClientError::TimedOut { .. }) => ErrorCode::CoordinatorNotAvailable.into(),
            Err(error) => error,
        };
        tracing::debug!(%error, "a heartbeat failed");
        self.recover(&error);
        if !error.recovery().is_retriable() {
            self.shared.fail(error.into());
            return Beat::Fine;
        }
        // This is earlier than the interval, because a new coordinator measures the session from
        // the first request of the member.
        let pause = self.shared.cluster.backoff().pause(0);
        self.last_beat = (Instant::now() + pause).checked_sub(self.shared.settings.heartbeat_interval).unwrap_or(self.last_beat);
        Beat::Fine
    }

    /// Leaves the group, unless this is a static member, whose place is kept for its return.
    async fn leave(&self, reason: &str) {
        let member = self.member();
        if member.id.is_empty() || self.shared.settings.group_instance_id.is_some() {
            return;
        }
        let sent = async {
            let connection = self.connection(Use::General).await?;
            let version = connection.version_of::<LeaveGroupRequest>()?;
            let mut request = LeaveGroupRequest { group_id: self.id.clone(), ..Default::default() };
            if version >= LEAVE_BY_MEMBER {
                let reason = Some(reason.to_owned());
                request.members = vec![MemberIdentity { member_id: member.id.clone(), reason, ..Default::default() }];
            } else {
                request.member_id = member.id.clone();
            }
            Ok::<_, ClientError>(connection.send_at(&request, version).await?)
        };
        match timeout(JOIN_GRACE, sent).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => tracing::warn!(%error, group = self.id, "leaving the group failed: it waits until the session times out"),
            Err(_) => tracing::warn!(group = self.id, "leaving the group took too long: it may wait until the session times out"),
        }
    }
}

fn partition_count(metadata: &Metadata, topic: &str) -> usize {
    metadata.topic(topic).map_or(0, |topic| topic.partitions.len())
}
