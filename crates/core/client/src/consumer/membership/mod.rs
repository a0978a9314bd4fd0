//! The consumer's membership task for the KIP-848 group protocol (server-side assignment).
//!
//! Heartbeats carry all information: the subscription and the current partitions in the request,
//! and the assignment in the response. [`member`] fills the requests and interprets the responses;
//! [`Heartbeats`] decides when to send them, and this file applies an assignment.
//!
//! Invariants: revoking partitions requires a [`state::RevokePermission`] from a poll, and happens
//! after any auto-commit and before the acknowledgement. An evicted member loses its partitions
//! without these steps, and rejoins on a poll. Heartbeats continue as long as the consumer is a
//! member.
//!
//! Source: `ConsumerMembershipManager`; KIP-848, KIP-345.

mod member;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::member::{Assignment, Member, MemberConfig, Partitions, SubscribedTopics};
use super::state::{self, Positions, Subscription};
use super::{RebalanceEvent, Shared};
use crate::cluster::{AutoCreate, Topics};
use crate::error::ClientError;
use crate::group::WakeReason;
use crate::group::heartbeat::{HeartbeatOutcome, HeartbeatProtocol, Heartbeats, MemberAction};

/// An assignment from the coordinator that is being applied.
struct Reconciliation {
    target: Assignment,
    /// The part of `target` whose topic names are known. `assigned` is the same by name.
    resolved: Partitions,
    assigned: BTreeSet<TopicPartition>,
    revoked: BTreeSet<TopicPartition>,
    stage: ReconciliationStage,
}

#[derive(PartialEq, Eq)]
enum ReconciliationStage {
    /// Waiting for a poll.
    Waiting,
    Committing,
    Done,
}

struct Membership {
    shared: Arc<Shared>,
    member: Member,
    commits: JoinSet<()>,
    lookups: JoinSet<()>,
    /// The assigned topics' names, in case they are evicted from the metadata cache.
    names: BTreeMap<Uuid, String>,
    next_lookup: Instant,
    reconciliation: Option<Reconciliation>,
}

/// Runs until the consumer is closed, then leaves the group.
pub(super) async fn run(shared: Arc<Shared>) {
    let settings = &shared.settings;
    let config = MemberConfig {
        group_id: settings.group_id.clone().unwrap_or_default(),
        instance_id: settings.group_instance_id.clone(),
        rack_id: Some(settings.client_rack.clone()).filter(|rack| !rack.is_empty()),
        rebalance_timeout_ms: i32::try_from(settings.max_poll_interval.as_millis())
            .unwrap_or(i32::MAX),
        server_assignor: settings.group_remote_assignor.clone(),
    };
    let group_id = config.group_id.clone();
    let member_id = Uuid::random(&mut Random::from_entropy()).to_string();
    let membership = Membership {
        member: Member::new(config, member_id),
        commits: JoinSet::new(),
        lookups: JoinSet::new(),
        names: BTreeMap::new(),
        next_lookup: Instant::now(),
        reconciliation: None,
        shared: Arc::clone(&shared),
    };

    let mut heartbeats = Heartbeats::new(shared.cluster.clone(), group_id, membership);
    tokio::select! {
        biased;
        () = shared.closed() => {}
        () = heartbeats.work() => {}
    }
    heartbeats.leave().await;
}

impl HeartbeatProtocol for Membership {
    type Request = ConsumerGroupHeartbeatRequest;
    type Response = ConsumerGroupHeartbeatResponse;
    type Subscription = SubscribedTopics;

    const WORKS_DURING_HEARTBEAT: bool = true;
    const REJOINS_AT_ONCE: bool = false;

    async fn wait_to_join(&mut self) -> WakeReason {
        let woken = self.shared.wait_to_join().await;
        if woken == WakeReason::Join {
            self.member.join();
            self.publish();
        }
        woken
    }

    fn turn(&mut self) -> MemberAction<SubscribedTopics> {
        let Some(wanted) = self.wanted() else {
            return MemberAction::Wait;
        };
        if self.shared.poll_timed_out() {
            tracing::warn!(
                "the time between polls was longer than max.poll.interval.ms, which often means \
                 that too much time is spent on the records: leaving the group until the next poll"
            );
            return MemberAction::Leave;
        }

        self.reconcile();
        // Differs: Kafka's consumer waits for the heartbeat interval to report a new subscription.
        let resubscribed = self.member.epoch().is_some() && self.member.has_changes(&wanted);
        MemberAction::Stay {
            subscription: wanted,
            has_changes: self.member.needs_heartbeat_now() || resubscribed,
        }
    }

    fn next_turn(&self, now: Instant) -> Option<Instant> {
        self.needs_lookup().then(|| self.next_lookup.max(now))
    }

    async fn changed(&mut self) {
        tokio::select! {
            biased;
            Some(_) = self.commits.join_next() => {
                if let Some(reconciliation) = &mut self.reconciliation {
                    reconciliation.stage = ReconciliationStage::Done;
                }
            }
            Some(_) = self.lookups.join_next() => {}
            () = self.shared.group_wake.notified() => {}
        }
    }

    fn heartbeat(&mut self, wanted: SubscribedTopics) -> ConsumerGroupHeartbeatRequest {
        self.member.heartbeat(&wanted)
    }

    fn final_request(&self) -> ConsumerGroupHeartbeatRequest {
        self.member.final_request()
    }

    fn answered(&mut self, response: ConsumerGroupHeartbeatResponse) -> HeartbeatOutcome {
        let outcome = self.member.answered(response);
        if matches!(outcome, HeartbeatOutcome::Fine(_)) {
            self.publish();
        }
        outcome
    }

    fn unanswered(&mut self, error: ClientError) -> ClientError {
        let error = self.member.unsupported(error);
        self.member.unanswered();
        error
    }

    fn on_lost(&mut self) {
        self.commits = JoinSet::new();
        self.reconciliation = None;
        self.names.clear();
        self.member.join();
        self.shared.lose_partitions();
    }

    fn on_fenced(&mut self) {
        tracing::info!("this member was fenced; rejoining the group at the next poll");
        self.on_lost();
    }

    fn on_error(&mut self, error: ClientError) {
        self.shared.fail(error.into());
    }

    fn on_fatal(&mut self, error: ClientError) {
        tracing::error!(%error, "this consumer cannot be a member of the group");
        self.on_lost();
        self.shared.fail_for_good(error.into());
    }

    fn debug(message: &str, error: Option<&ClientError>) {
        tracing::debug!(error = error.map(tracing::field::display), "{message}");
    }
}

impl Membership {
    /// Copies the member's id and epoch to the shared state, for commits and callers.
    fn publish(&self) {
        let member = state::Member {
            id: self.member.id().to_owned(),
            generation: self.member.epoch().unwrap_or(-1),
        };
        let mut state = self.shared.state();
        if member.generation >= 0 {
            state.last_member = member.clone();
        }
        state.member = member;
    }

    /// Returns the subscription to send to the coordinator, or `None` if there is none.
    fn wanted(&self) -> Option<SubscribedTopics> {
        {
            let state = self.shared.state();
            if let Subscription::ServerPattern(pattern) = &state.subscription {
                return state.is_subscribed().then(|| SubscribedTopics {
                    topics: BTreeSet::new(),
                    regex: Some(pattern.clone()),
                });
            }
        }

        Some(SubscribedTopics {
            topics: self.shared.subscribed_topics()?,
            regex: None,
        })
    }

    /// Resolves an assignment's topic ids to names. The flag is true if all were resolved.
    fn resolve(&mut self, target: &Assignment) -> (Partitions, BTreeSet<TopicPartition>, bool) {
        let metadata = self.shared.cluster.metadata();
        let mut resolved = Partitions::new();
        let mut named = BTreeSet::new();
        let mut is_complete = true;

        for (id, partitions) in &target.partitions {
            if let Some(topic) = metadata.topic_by_id(*id) {
                self.names.insert(*id, topic.name.clone());
            }
            match self.names.get(id) {
                Some(name) => {
                    named.extend(
                        partitions
                            .iter()
                            .map(|partition| TopicPartition::new(name.clone(), *partition)),
                    );
                    resolved.insert(*id, partitions.clone());
                }
                None => is_complete = false,
            }
        }
        (resolved, named, is_complete)
    }

    /// Returns whether the pending assignment has topic ids whose names are yet to be requested.
    fn needs_lookup(&self) -> bool {
        let unknown = |target: &Assignment| {
            target
                .partitions
                .keys()
                .any(|id| !self.names.contains_key(id))
        };
        self.reconciliation.is_none()
            && self.lookups.is_empty()
            && self.member.pending_assignment().is_some_and(unknown)
    }

    /// Requests the names of an assignment's unknown topics, unless that was just done.
    fn look_up(&mut self, target: &Assignment) {
        let now = Instant::now();
        if !self.lookups.is_empty() || self.next_lookup > now {
            return;
        }

        self.next_lookup = now + self.shared.cluster.backoff().pause(0);
        let ids: Vec<Uuid> = target
            .partitions
            .keys()
            .filter(|id| !self.names.contains_key(id))
            .copied()
            .collect();
        let cluster = self.shared.cluster.clone();
        self.lookups.spawn(async move {
            if let Err(error) = cluster.refresh(Topics::Ids(&ids), AutoCreate::Never).await {
                tracing::debug!(%error, "failed to resolve the names of the assigned topics");
            }
        });
    }

    /// Takes the next step in applying the coordinator's assignment.
    fn reconcile(&mut self) {
        let Some(target) = self.member.pending_assignment().cloned() else {
            return;
        };

        // If the old assignment still waits for a poll, the newer one replaces it.
        let is_outdated = self.reconciliation.as_ref().is_some_and(|reconciliation| {
            reconciliation.stage == ReconciliationStage::Waiting && reconciliation.target != target
        });
        if is_outdated && self.shared.state().cancel_rebalance() {
            self.shared.wake.notify_one();
            self.shared.ready.notify_waiters();
            self.reconciliation = None;
        }

        if self.reconciliation.is_none() {
            let (resolved, assigned, complete) = self.resolve(&target);
            if !complete {
                self.look_up(&target);
                // Wait for topic names, to avoid reporting an empty first assignment.
                if resolved.is_empty() && self.member.current().is_none() {
                    return;
                }
            }

            if let Some(current) = self.member.current()
                && current.partitions == resolved
            {
                // Apply a partial assignment only once; the other names may resolve slowly.
                if !current.is_part_of(&target) {
                    self.member.reconciled(&target, resolved);
                }
                return;
            }

            let owned: BTreeSet<TopicPartition> = self
                .shared
                .state()
                .assigned()
                .keys()
                .cloned()
                .collect::<BTreeSet<_>>();
            let revoked: BTreeSet<TopicPartition> = owned
                .difference(&assigned)
                .cloned()
                .collect::<BTreeSet<_>>();
            // A poll is only needed to revoke partitions or to commit positions.
            let stage = if revoked.is_empty() && self.shared.settings.auto_commit_interval.is_none()
            {
                ReconciliationStage::Done
            } else {
                self.shared.request_permission(revoked.clone());
                ReconciliationStage::Waiting
            };
            self.reconciliation = Some(Reconciliation {
                target,
                resolved,
                assigned,
                revoked,
                stage,
            });
        }

        let granted = self.shared.state().permission.take_granted();

        let Some(reconciliation) = &mut self.reconciliation else {
            return;
        };
        if let Some(positions) = granted
            && reconciliation.stage == ReconciliationStage::Waiting
        {
            reconciliation.stage = ReconciliationStage::Done;
            if self.shared.settings.auto_commit_interval.is_some() && !positions.is_empty() {
                reconciliation.stage = ReconciliationStage::Committing;
                self.commit(positions);
            }
        }

        if let Some(reconciliation) = self
            .reconciliation
            .take_if(|reconciliation| reconciliation.stage == ReconciliationStage::Done)
        {
            self.complete_reconciliation(reconciliation);
        }
    }

    fn commit(&mut self, positions: Positions) {
        let shared = Arc::clone(&self.shared);
        self.commits.spawn(async move {
            // Retry for up to the rebalance timeout, after which the coordinator evicts the member.
            let limit = shared.settings.max_poll_interval;
            if let Err(error) = shared.commit(|_| positions, limit).await {
                tracing::warn!(%error, "the commit before a rebalance failed");
            }
        });
    }

    /// Switches to the new assignment, which the next heartbeat acknowledges.
    fn complete_reconciliation(&mut self, reconciliation: Reconciliation) {
        let Reconciliation {
            target,
            resolved,
            assigned,
            revoked,
            ..
        } = reconciliation;
        let added: Vec<TopicPartition> = {
            let mut state = self.shared.state();
            if !state.is_subscribed() {
                return;
            }
            let added = assigned
                .iter()
                .filter(|partition| !state.assigned().contains_key(partition))
                .cloned()
                .collect();
            state.end_rebalance(assigned);
            state.next_auto_commit = None;
            added
        };

        self.names.retain(|id, _| resolved.contains_key(id));
        self.member.reconciled(&target, resolved);

        self.shared.wake.notify_one();
        self.shared.ready.notify_waiters();
        self.shared
            .notify_listener(RebalanceEvent::Revoked(revoked.into_iter().collect()));
        self.shared.notify_listener(RebalanceEvent::Assigned(added));
    }
}
