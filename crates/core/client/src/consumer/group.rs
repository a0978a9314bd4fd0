//! The consumer's membership task for the classic group protocol, built on [`Group`].
//!
//! The task joins on the first poll after subscribing, computes the assignment if it is the leader,
//! and rejoins on a rebalance or a topic change.
//!
//! Invariants: revoking partitions requires a [`RevokePermission`] from a poll, and heartbeats
//! continue while waiting for it. If the coordinator evicts the member, its partitions are lost
//! instead, and rejoining waits for a poll.
//!
//! Source: `ConsumerCoordinator`; KIP-62, KIP-345, KIP-429.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::JoinGroupResponse;
use tokio::sync::Notify;

use super::assignors::{Assignor, Member, TopicRacks};
use super::state::{self, Positions, RevokePermission};
use super::{RebalanceEvent, Shared, protocol};
use crate::cluster::Topics;
use crate::error::{ApiError, ClientError};
use crate::group::WakeReason;
use crate::group::classic::{
    BoxFuture, Group, GroupProtocol, GroupSettings, JoinInterruption, NextStep,
};
use crate::metadata::Metadata;

struct ConsumerProtocol {
    shared: Arc<Shared>,
    cooperative: bool,
    /// The topics subscribed to in the last join attempt.
    topics: BTreeSet<String>,
    /// Leader only: each group topic's partition count at the last assignment, or 0 if missing.
    partition_counts: BTreeMap<String, usize>,
    /// The previous assignment and its generation, for the sticky assignor.
    last_assigned: Option<(Vec<TopicPartition>, i32)>,
}

/// Runs until the consumer is closed, then leaves the group.
pub(super) async fn run(shared: Arc<Shared>) {
    let settings = &shared.settings;
    let group_settings = GroupSettings {
        group_id: settings.group_id.clone().unwrap_or_default(),
        group_instance_id: settings.group_instance_id.clone(),
        heartbeat_interval: settings.heartbeat_interval,
        session_timeout: settings.session_timeout,
        rebalance_timeout: settings.max_poll_interval,
    };
    let mut group = Group::new(shared.cluster.clone(), group_settings);

    let mut consumer = ConsumerProtocol {
        cooperative: settings
            .assignors
            .iter()
            .all(|assignor| assignor.is_cooperative()),
        topics: BTreeSet::new(),
        partition_counts: BTreeMap::new(),
        last_assigned: None,
        shared: Arc::clone(&shared),
    };

    tokio::select! {
        biased;
        () = shared.closed() => {}
        () = group.work(&mut consumer) => {}
    }
    group.leave("the consumer is being closed").await;
}

impl GroupProtocol for ConsumerProtocol {
    fn protocol_type(&self) -> &'static str {
        "consumer"
    }

    fn wait_to_join(&mut self) -> BoxFuture<'_, NextStep> {
        Box::pin(async {
            match self.shared.wait_to_join().await {
                WakeReason::Join => NextStep::Join,
                WakeReason::Leave => NextStep::Leave("the consumer unsubscribed from all topics"),
            }
        })
    }

    fn on_join_prepare<'a>(
        &'a mut self,
        group: &'a mut Group,
    ) -> BoxFuture<'a, Result<(), NextStep>> {
        Box::pin(async move {
            self.topics = self.shared.subscribed_topics().ok_or(NextStep::Wait)?;
            self.revoke_before_join(group).await
        })
    }

    fn metadata(&self, group: &Group) -> Result<Vec<(String, Bytes)>, ClientError> {
        let settings = &self.shared.settings;
        let assigned: Vec<TopicPartition> =
            self.shared.state().assigned().keys().cloned().collect();
        let (last, generation) = match &self.last_assigned {
            Some((partitions, generation)) => (Some(partitions.as_slice()), *generation),
            None => (None, -1),
        };

        let mut protocols = Vec::new();
        for assignor in &settings.assignors {
            let subscription = Member {
                topics: self.topics.iter().cloned().collect(),
                user_data: assignor.user_data(last, generation),
                owned_partitions: assigned.clone(),
                generation: (group.generation() >= 0).then_some(group.generation()),
                rack: Some(settings.client_rack.clone()).filter(|rack| !rack.is_empty()),
                ..Member::default()
            };
            // This only fails if a topic's name is longer than any valid one.
            let metadata = protocol::write_subscription(&subscription)
                .map_err(|_| ClientError::from(ErrorCode::InvalidTopicException))?;
            protocols.push((assignor.name().to_owned(), metadata));
        }
        Ok(protocols)
    }

    fn on_joined(&mut self) {
        self.watch(BTreeMap::new());
    }

    fn on_leader_elected<'a>(
        &'a mut self,
        group: &'a mut Group,
        response: &'a JoinGroupResponse,
    ) -> BoxFuture<'a, Result<Vec<(String, Bytes)>, JoinInterruption>> {
        Box::pin(self.assign(group, response))
    }

    fn on_join_complete<'a>(
        &'a mut self,
        group: &'a mut Group,
        _: &'a str,
        assignment: Bytes,
    ) -> BoxFuture<'a, Result<(), JoinInterruption>> {
        Box::pin(self.apply_assignment(group, assignment))
    }

    fn check(&mut self, group: &mut Group) -> Option<NextStep> {
        let Some(topics) = self.shared.subscribed_topics() else {
            return Some(NextStep::Wait);
        };
        if topics != self.topics {
            group.set_reason("the subscription has changed");
            return Some(NextStep::Join);
        }

        let metadata = self.shared.cluster.metadata();
        let partitions_changed = self
            .partition_counts
            .iter()
            .any(|(name, count)| partition_count(&metadata, name) != *count);
        if partitions_changed {
            group.set_reason("the topics' partitions have changed");
            return Some(NextStep::Join);
        }

        self.shared.poll_timed_out().then(leave_on_poll_timeout)
    }

    #[allow(
        clippy::misnamed_getters,
        reason = "`shared.wake` wakes the task that fetches"
    )]
    fn wake(&self) -> &Notify {
        &self.shared.group_wake
    }

    fn on_lost(&mut self) {
        self.watch(BTreeMap::new());
        self.shared.lose_partitions();
    }

    fn on_member_changed(&mut self, member_id: &str, generation: i32) {
        self.shared.state().member = state::Member {
            id: member_id.to_owned(),
            generation,
        };
    }

    fn on_error(&mut self, error: ClientError) {
        // The member stops after this error, because a join would fence its replacement.
        if error.is(ErrorCode::FencedInstanceId) {
            tracing::error!(%error, "this consumer cannot be a member of the group");
            self.shared.fail_for_good(error.into());
        } else {
            self.shared.fail(error.into());
        }
    }

    fn on_join_failed(&mut self, error: ClientError) {
        self.shared.state().require_poll();
        self.shared.fail(error.into());
    }
}

impl ConsumerProtocol {
    /// Waits until a poll allows revocation, and returns all positions at that time. If
    /// interrupted, returns the task's next step as `Err`.
    async fn wait_for_permission(
        &mut self,
        group: &mut Group,
        revoked: BTreeSet<TopicPartition>,
    ) -> Result<Positions, NextStep> {
        self.shared.request_permission(revoked);
        loop {
            {
                let mut state = self.shared.state();
                if let Some(positions) = state.permission.take_granted() {
                    return Ok(positions);
                }
                if !state.is_subscribed() {
                    state.permission = RevokePermission::NotNeeded;
                    return Err(NextStep::Wait);
                }
            }

            if self.shared.poll_timed_out() {
                return Err(leave_on_poll_timeout());
            }
            group.wait_or_heartbeat(self).await?;
        }
    }

    /// Auto-commits `positions`, if enabled, while heartbeating. Returns `Err` if interrupted.
    async fn commit(&mut self, group: &mut Group, positions: Positions) -> Result<(), NextStep> {
        if self.shared.settings.auto_commit_interval.is_none() {
            return Ok(());
        }

        let shared = Arc::clone(&self.shared);
        let committing = async move {
            // Retry for up to the rebalance timeout, after which the coordinator evicts the member.
            let limit = shared.settings.max_poll_interval;
            if let Err(error) = shared.commit(|_| positions, limit).await {
                tracing::warn!(%error, "the commit before a rebalance failed");
            }
        };
        group.heartbeat_until(self, committing).await
    }

    /// Revokes partitions before a join: all of them, or in a cooperative group those of topics
    /// that are no longer subscribed.
    async fn revoke_before_join(&mut self, group: &mut Group) -> Result<(), NextStep> {
        let revoked: BTreeSet<TopicPartition> = {
            let state = self.shared.state();
            if state.assigned().is_empty() {
                return Ok(());
            }
            let assigned = state.assigned().keys();
            assigned
                .filter(|partition| !self.cooperative || !self.topics.contains(&partition.topic))
                .cloned()
                .collect()
        };

        let positions = self.wait_for_permission(group, revoked.clone()).await?;
        self.commit(group, positions).await?;

        {
            let mut state = self.shared.state();
            let kept: Vec<_> = state
                .assigned()
                .keys()
                .filter(|partition| !revoked.contains(partition))
                .cloned()
                .collect();
            state.assign(kept);
        }
        self.shared
            .notify_listener(RebalanceEvent::Revoked(revoked.into_iter().collect()));
        Ok(())
    }

    /// Leader only: computes the assignment, and starts watching all members' topics.
    async fn assign(
        &mut self,
        group: &mut Group,
        response: &JoinGroupResponse,
    ) -> Result<Vec<(String, Bytes)>, JoinInterruption> {
        let name = response.protocol_name.as_deref().unwrap_or_default();
        let assignor = Assignor::parse(name).ok_or_else(|| {
            protocol_error(format!("the coordinator chose the unknown protocol {name}"))
        })?;

        let mut members = Vec::new();
        for member in &response.members {
            let subscription = protocol::read_subscription(
                member.member_id.clone(),
                member.group_instance_id.clone(),
                member.metadata.clone(),
            )
            .map_err(|error| {
                protocol_error(format!(
                    "the subscription of {} cannot be read: {error}",
                    member.member_id
                ))
            })?;
            members.push(subscription);
        }

        // The assignment needs current metadata for the topics of all members.
        let mut wanted: Vec<String> = members
            .iter()
            .flat_map(|member| member.topics.iter().cloned())
            .collect();
        wanted.sort();
        wanted.dedup();
        if !wanted.is_empty() {
            let cluster = self.shared.cluster.clone();
            let refreshing = cluster.refresh(Topics::Named(&wanted), self.shared.auto_create());
            group.heartbeat_until(self, refreshing).await??;
        }

        let metadata = self.shared.cluster.metadata();
        let topics = topic_racks(&metadata, &wanted);
        let partition_counts = wanted
            .iter()
            .map(|name| (name.clone(), partition_count(&metadata, name)))
            .collect();
        self.watch(partition_counts);

        // A static leader that rejoins keeps the group's assignment (KIP-814).
        if response.skip_assignment {
            return Ok(Vec::new());
        }
        let assignment = assignor.assign(&topics, &members);
        let written = assignment.into_iter().map(|(member_id, partitions)| {
            let assignment = protocol::write_assignment(&partitions)
                .map_err(|error| protocol_error(error.to_string()))?;
            Ok((member_id, assignment))
        });
        written.collect()
    }

    /// Makes the driver keep the metadata of these topics up to date.
    fn watch(&mut self, partition_counts: BTreeMap<String, usize>) {
        self.shared.state().group_topics = partition_counts.keys().cloned().collect();
        self.shared.wake.notify_one();
        self.partition_counts = partition_counts;
    }

    /// Applies the leader's assignment. A cooperative member rejoins after revoking partitions.
    async fn apply_assignment(
        &mut self,
        group: &mut Group,
        assignment: Bytes,
    ) -> Result<(), JoinInterruption> {
        let partitions = protocol::read_assignment(assignment)
            .map_err(|error| protocol_error(format!("the assignment cannot be read: {error}")))?;
        self.last_assigned = Some((partitions.clone(), group.generation()));
        let assigned: BTreeSet<TopicPartition> = partitions.into_iter().collect();

        {
            let mut state = self.shared.state();
            state.last_member = state.member.clone();
            if state.subscription.is_group_managed()
                && !assigned
                    .iter()
                    .all(|partition| state.subscription.covers(&partition.topic))
            {
                group.set_reason("the subscription has changed since the member joined");
                return Err(NextStep::Join.into());
            }
        }

        let owned: BTreeSet<TopicPartition> = self
            .shared
            .state()
            .assigned()
            .keys()
            .cloned()
            .collect::<BTreeSet<_>>();
        let revoked: BTreeSet<TopicPartition> = owned.difference(&assigned).cloned().collect();
        if !revoked.is_empty() {
            let mut positions = self.wait_for_permission(group, revoked.clone()).await?;
            positions.retain(|partition, _| revoked.contains(partition));
            self.commit(group, positions).await?;
        }

        {
            let mut state = self.shared.state();
            if !state.is_subscribed() {
                return Err(NextStep::Wait.into());
            }
            state.end_rebalance(assigned.clone());
        }
        self.shared.wake.notify_one();
        self.shared.ready.notify_waiters();

        let rejoin = !revoked.is_empty();
        self.shared
            .notify_listener(RebalanceEvent::Revoked(revoked.into_iter().collect()));
        let added = assigned.difference(&owned).cloned().collect();
        self.shared.notify_listener(RebalanceEvent::Assigned(added));

        group.set_reason("need to revoke partitions and re-join");
        if rejoin {
            Err(NextStep::Join.into())
        } else {
            Ok(())
        }
    }
}

fn leave_on_poll_timeout() -> NextStep {
    tracing::warn!(
        "the time between polls was longer than max.poll.interval.ms, which often means that too \
         much time is spent on the records: leaving the group until the next poll"
    );
    NextStep::Leave("consumer poll timeout has expired.")
}

fn protocol_error(message: String) -> ClientError {
    ClientError::Api(ApiError::new(
        ErrorCode::InconsistentGroupProtocol,
        Some(message),
    ))
}

/// Returns the racks of each partition's replicas, for those of the topics that exist.
fn topic_racks(metadata: &Metadata, names: &[String]) -> TopicRacks {
    let rack_of = |id: &i32| metadata.brokers.get(id)?.rack.clone();

    let mut topics = TopicRacks::new();
    for topic in names.iter().filter_map(|name| metadata.topic(name)) {
        let racks = topic
            .partitions
            .iter()
            .map(|partition| partition.replicas.iter().filter_map(rack_of).collect());
        topics.insert(topic.name.clone(), racks.collect());
    }
    topics
}

fn partition_count(metadata: &Metadata, topic: &str) -> usize {
    metadata
        .topic(topic)
        .map_or(0, |topic| topic.partitions.len())
}
