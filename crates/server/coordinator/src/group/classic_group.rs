//! The data of one classic group: its state, its members, their protocols and their waiting
//! requests. Source: `ClassicGroup`, `ClassicGroupMember`.
//!
//! Requests and deadlines are handled in [`super::join`], [`super::rebalance`], [`super::sync`] and
//! [`super::leave`].
//!
//! Invariant: the leader, if there is one, is a member; `static_members` agrees with the members'
//! instance ids; `awaiting_join` is the number of members that wait in JoinGroup;
//! `supported_protocols` counts the protocols of all members.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;

use bytes::Bytes;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::join_group_response::JoinGroupResponseMember;
use ottla_wire::protocol::messages::{JoinGroupResponse, SyncGroupResponse};

use super::{Completed, Effects, ParkedResponse, WaiterId};
use crate::java_hash;
use crate::timers::Now;

/// The protocol type of Kafka's consumers. The coordinator cannot parse other types' subscriptions.
pub const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

/// The state of a group. Its name is the one in DescribeGroups and ListGroups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ClassicGroupState {
    /// The group has no members, but may have offsets.
    Empty,
    /// The group waits for members to join the next generation.
    PreparingRebalance,
    /// The generation is complete and waits for the leader's assignment.
    CompletingRebalance,
    /// Every member of the generation can fetch its assignment.
    Stable,
    /// The group was removed, or moved to another coordinator.
    Dead,
}

impl ClassicGroupState {
    pub fn name(self) -> &'static str {
        match self {
            ClassicGroupState::Empty => "Empty",
            ClassicGroupState::PreparingRebalance => "PreparingRebalance",
            ClassicGroupState::CompletingRebalance => "CompletingRebalance",
            ClassicGroupState::Stable => "Stable",
            ClassicGroupState::Dead => "Dead",
        }
    }

    fn may_follow(self, previous: ClassicGroupState) -> bool {
        use ClassicGroupState::{CompletingRebalance, Dead, Empty, PreparingRebalance, Stable};
        match self {
            Empty => previous == PreparingRebalance,
            PreparingRebalance => matches!(previous, Stable | CompletingRebalance | Empty),
            CompletingRebalance => previous == PreparingRebalance,
            Stable => previous == CompletingRebalance,
            Dead => true,
        }
    }
}

impl fmt::Display for ClassicGroupState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A protocol (assignor) that a member supports, with its metadata (a consumer's subscription).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberProtocol {
    pub name: String,
    pub metadata: Bytes,
}

/// One member of a classic group.
#[derive(Clone, Debug)]
pub struct ClassicGroupMember {
    pub member_id: String,
    pub group_instance_id: Option<String>,
    pub client_id: String,
    /// The client's IP address in Java's format: `/127.0.0.1`.
    pub client_host: String,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    pub protocol_type: String,
    /// The supported protocols, most preferred first.
    pub protocols: Vec<MemberProtocol>,
    pub assignment: Bytes,
    /// Whether the member is still awaiting its first JoinGroup response, and so has no session.
    pub is_new: bool,
    pub(super) awaiting_join: Option<WaiterId>,
    pub(super) awaiting_sync: Option<WaiterId>,
}

impl ClassicGroupMember {
    pub fn is_awaiting_join(&self) -> bool {
        self.awaiting_join.is_some()
    }

    pub fn is_awaiting_sync(&self) -> bool {
        self.awaiting_sync.is_some()
    }

    pub fn is_static(&self) -> bool {
        self.group_instance_id.is_some()
    }

    /// Returns the member's metadata for a protocol, or `None` if the member does not support it.
    pub fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        let supported = self
            .protocols
            .iter()
            .find(|supported| supported.name == protocol)?;
        Some(&supported.metadata)
    }

    /// Returns whether the member is exempt from heartbeats because it is waiting for a coordinator
    /// response. New members are never exempt, since the client may have disconnected.
    pub fn has_satisfied_heartbeat(&self) -> bool {
        !self.is_new && (self.is_awaiting_join() || self.is_awaiting_sync())
    }
}

/// A classic group.
#[derive(Clone, Debug)]
pub struct ClassicGroup {
    pub(super) group_id: String,
    pub(super) state: ClassicGroupState,
    pub(super) previous_state: ClassicGroupState,
    /// When the group entered its current state, in wall-clock milliseconds. `None` if loaded from
    /// an old record version without it.
    pub(super) current_state_timestamp: Option<i64>,
    pub(super) protocol_type: Option<String>,
    pub(super) protocol_name: Option<String>,
    pub(super) generation_id: i32,
    pub(super) leader_id: Option<String>,
    pub(super) members: BTreeMap<String, ClassicGroupMember>,
    /// Member ids by instance id.
    pub(super) static_members: HashMap<String, String>,
    /// Member ids that were assigned (KIP-394) but not used yet.
    pub(super) pending_join_members: BTreeSet<String>,
    /// Members of this generation that have not sent a SyncGroup yet.
    pub(super) pending_sync_members: BTreeSet<String>,
    pub(super) awaiting_join: usize,
    pub(super) supported_protocols: HashMap<String, usize>,
    /// `None` if the subscriptions are unknown, in which case any topic may be subscribed.
    pub(super) subscribed_topics: Option<BTreeSet<String>>,
    pub(super) new_member_added: bool,
}

impl ClassicGroup {
    /// Returns a group without members or protocol, as created by the first JoinGroup or by the
    /// commit of a simple consumer.
    pub fn empty(group_id: &str, current_state_timestamp: Option<i64>) -> ClassicGroup {
        ClassicGroup {
            group_id: group_id.to_owned(),
            state: ClassicGroupState::Empty,
            previous_state: ClassicGroupState::Dead,
            current_state_timestamp,
            protocol_type: None,
            protocol_name: None,
            generation_id: 0,
            leader_id: None,
            members: BTreeMap::new(),
            static_members: HashMap::new(),
            pending_join_members: BTreeSet::new(),
            pending_sync_members: BTreeSet::new(),
            awaiting_join: 0,
            supported_protocols: HashMap::new(),
            subscribed_topics: None,
            new_member_added: false,
        }
    }

    pub fn group_id(&self) -> &str {
        &self.group_id
    }

    pub fn state(&self) -> ClassicGroupState {
        self.state
    }

    pub fn is_in(&self, state: ClassicGroupState) -> bool {
        self.state == state
    }

    pub fn generation_id(&self) -> i32 {
        self.generation_id
    }

    pub fn protocol_type(&self) -> Option<&str> {
        self.protocol_type.as_deref()
    }

    pub fn protocol_name(&self) -> Option<&str> {
        self.protocol_name.as_deref()
    }

    pub fn leader_id(&self) -> Option<&str> {
        self.leader_id.as_deref()
    }

    pub fn is_leader(&self, member_id: &str) -> bool {
        self.leader_id.as_deref() == Some(member_id)
    }

    pub fn members(&self) -> impl Iterator<Item = &ClassicGroupMember> {
        self.members.values()
    }

    pub fn member(&self, member_id: &str) -> Option<&ClassicGroupMember> {
        self.members.get(member_id)
    }

    pub fn has_member(&self, member_id: &str) -> bool {
        self.members.contains_key(member_id)
    }

    pub fn member_ids(&self) -> Vec<String> {
        self.members.keys().cloned().collect()
    }

    /// Returns whether the group only holds offsets that were committed without membership.
    pub fn is_simple(&self) -> bool {
        self.is_in(ClassicGroupState::Empty)
            && self.protocol_type.is_none()
            && self.pending_join_members.is_empty()
    }

    pub fn uses_consumer_group_protocol(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER_PROTOCOL_TYPE)
    }

    /// Returns a new member id: the client id (or instance id) and a random UUID in Java's format.
    pub(super) fn generate_member_id(
        random: &mut Random,
        client_id: &str,
        group_instance_id: Option<&str>,
    ) -> String {
        let uuid = Uuid::random(random).0;
        let hex: String = uuid.iter().map(|byte| format!("{byte:02x}")).collect();
        let prefix = group_instance_id.unwrap_or(client_id);
        format!(
            "{prefix}-{}-{}-{}-{}-{}",
            &hex[..8],
            &hex[8..12],
            &hex[12..16],
            &hex[16..20],
            &hex[20..]
        )
    }

    /// Changes the state. An invalid transition is a coordinator bug; no request can cause one.
    pub(super) fn transition_to(&mut self, now: Now, state: ClassicGroupState) {
        debug_assert!(
            state.may_follow(self.state),
            "invalid group state transition to {} from {}",
            state,
            self.state
        );
        self.previous_state = self.state;
        self.state = state;
        self.current_state_timestamp = Some(now.wall_ms);
    }

    pub(super) fn can_rebalance(&self) -> bool {
        ClassicGroupState::PreparingRebalance.may_follow(self.state)
    }

    /// Adds a member whose protocols were validated. It becomes the leader if there is none.
    pub(super) fn add(&mut self, member: ClassicGroupMember) {
        if let Some(instance) = &member.group_instance_id {
            self.static_members
                .insert(instance.clone(), member.member_id.clone());
        }
        if self.members.is_empty() {
            self.protocol_type = Some(member.protocol_type.clone());
        }
        if self.leader_id.is_none() {
            self.leader_id = Some(member.member_id.clone());
        }

        self.add_to_counts(&member);
        self.pending_join_members.remove(&member.member_id);
        self.members.insert(member.member_id.clone(), member);
    }

    /// Removes a member, pending or not. If it was the leader, another member takes over. Its
    /// parked request must already have a response.
    pub(super) fn remove(&mut self, member_id: &str) {
        if let Some(member) = self.members.remove(member_id) {
            self.remove_from_counts(&member);
            if let Some(instance) = &member.group_instance_id {
                self.static_members.remove(instance);
            }
        }
        if self.is_leader(member_id) {
            self.leader_id = self.members.keys().next().cloned();
        }
        self.pending_join_members.remove(member_id);
        self.pending_sync_members.remove(member_id);
    }

    fn add_to_counts(&mut self, member: &ClassicGroupMember) {
        for protocol in &member.protocols {
            let count = self.supported_protocols.entry(protocol.name.clone());
            *count.or_default() += 1;
        }
        if member.is_awaiting_join() {
            self.awaiting_join += 1;
        }
    }

    fn remove_from_counts(&mut self, member: &ClassicGroupMember) {
        for protocol in &member.protocols {
            if let Some(count) = self.supported_protocols.get_mut(&protocol.name) {
                *count -= 1;
                if *count == 0 {
                    self.supported_protocols.remove(&protocol.name);
                }
            }
        }
        if member.is_awaiting_join() {
            self.awaiting_join -= 1;
        }
    }

    /// Sets a member's protocols, timeouts and parked join. Returns `None` if it is unknown.
    pub(super) fn update_member(
        &mut self,
        member_id: &str,
        protocols: Vec<MemberProtocol>,
        rebalance_timeout_ms: i32,
        session_timeout_ms: i32,
        awaiting_join: Option<WaiterId>,
    ) -> Option<()> {
        let mut member = self.members.remove(member_id)?;
        self.remove_from_counts(&member);

        member.protocols = protocols;
        member.rebalance_timeout_ms = rebalance_timeout_ms;
        member.session_timeout_ms = session_timeout_ms;
        member.awaiting_join = awaiting_join;

        self.add_to_counts(&member);
        self.members.insert(member_id.to_owned(), member);
        Some(())
    }

    /// Gives a static member a new member id, keeping its assignment, and fences requests parked
    /// under the old id. Returns `None` if the old member is unknown.
    pub(super) fn replace_static_member(
        &mut self,
        instance: &str,
        old_id: &str,
        new_id: &str,
        effects: &mut Effects,
    ) -> Option<()> {
        let mut member = self.members.remove(old_id)?;
        if let Some(waiter) = member.awaiting_join.take() {
            self.awaiting_join -= 1;
            effects.completed.push(Completed {
                waiter,
                response: ParkedResponse::Join(JoinGroupResponse {
                    member_id: old_id.to_owned(),
                    protocol_name: None,
                    error_code: ErrorCode::FencedInstanceId.code(),
                    ..JoinGroupResponse::default()
                }),
            });
        }

        if let Some(waiter) = member.awaiting_sync.take() {
            effects.completed.push(Completed {
                waiter,
                response: ParkedResponse::Sync(sync_error(ErrorCode::FencedInstanceId)),
            });
        }

        // Drop the old id's pending SyncGroup, or the sync timeout would evict it.
        if self.pending_sync_members.remove(old_id) {
            self.pending_sync_members.insert(new_id.to_owned());
        }

        member.member_id = new_id.to_owned();
        member.is_new = false;
        self.members.insert(new_id.to_owned(), member);
        if self.is_leader(old_id) {
            self.leader_id = Some(new_id.to_owned());
        }

        self.static_members
            .insert(instance.to_owned(), new_id.to_owned());
        Some(())
    }

    /// Responds to the member's parked JoinGroup, if it has one.
    pub(super) fn complete_join(
        &mut self,
        member_id: &str,
        response: JoinGroupResponse,
        effects: &mut Effects,
    ) {
        let member = self.members.get_mut(member_id);
        let Some(waiter) = member.and_then(|member| member.awaiting_join.take()) else {
            return;
        };

        self.awaiting_join -= 1;
        effects.completed.push(Completed {
            waiter,
            response: ParkedResponse::Join(response),
        });
    }

    /// Responds to the member's parked SyncGroup. Returns whether there was one.
    pub(super) fn complete_sync(
        &mut self,
        member_id: &str,
        response: SyncGroupResponse,
        effects: &mut Effects,
    ) -> bool {
        let member = self.members.get_mut(member_id);
        let Some(waiter) = member.and_then(|member| member.awaiting_sync.take()) else {
            return false;
        };

        effects.completed.push(Completed {
            waiter,
            response: ParkedResponse::Sync(response),
        });
        true
    }

    /// Fails all parked JoinGroup and SyncGroup requests, so that their members rejoin.
    pub(super) fn fail_parked_requests(&mut self, error: ErrorCode, effects: &mut Effects) {
        for member_id in self.member_ids() {
            self.complete_join(&member_id, join_error(&member_id, error), effects);
            self.complete_sync(&member_id, sync_error(error), effects);
        }
    }

    /// Keeps the leader if it has joined the next generation, and otherwise elects a member that
    /// has. Returns false if no member has joined.
    pub(super) fn maybe_elect_new_joined_leader(&mut self) -> bool {
        let Some(leader) = self.leader_id().and_then(|id| self.members.get(id)) else {
            return false;
        };
        if leader.is_awaiting_join() {
            return true;
        }

        let Some(joined) = self.members().find(|member| member.is_awaiting_join()) else {
            return false;
        };
        tracing::info!(
            group = self.group_id,
            old = leader.member_id,
            new = joined.member_id,
            "leader did not rejoin in time"
        );
        self.leader_id = Some(joined.member_id.clone());
        true
    }

    pub(super) fn has_all_members_joined(&self) -> bool {
        self.members.len() == self.awaiting_join && self.pending_join_members.is_empty()
    }

    pub(super) fn rebalance_timeout_ms(&self) -> i32 {
        self.members
            .values()
            .map(|member| member.rebalance_timeout_ms)
            .max()
            .unwrap_or(0)
            .max(0)
    }

    /// Validates the member id and instance id, in the same order as Kafka.
    pub(super) fn validate_member(
        &self,
        member_id: &str,
        group_instance_id: Option<&str>,
    ) -> Result<(), ErrorCode> {
        if let Some(instance) = group_instance_id {
            match self.static_members.get(instance) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(existing) if existing != member_id => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.has_member(member_id) {
            Ok(())
        } else {
            Err(ErrorCode::UnknownMemberId)
        }
    }

    /// Returns whether a member with these protocols is compatible with the group.
    pub(super) fn supports_protocols(
        &self,
        protocol_type: &str,
        protocols: &[MemberProtocol],
    ) -> bool {
        if self.is_in(ClassicGroupState::Empty) {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }

        let is_supported_by_all = |protocol: &MemberProtocol| {
            let supporters = self.supported_protocols.get(&protocol.name);
            supporters.copied().unwrap_or(0) == self.members.len()
        };
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(is_supported_by_all)
    }

    /// Returns the protocol that most members prefer among those that all support, or `None` if
    /// they have none in common.
    pub(super) fn select_protocol(&self) -> Option<String> {
        let member_count = self.members.len();
        let mut votes: HashMap<&str, usize> = HashMap::new();
        for member in self.members.values() {
            let vote = member.protocols.iter().find(|protocol| {
                self.supported_protocols.get(&protocol.name) == Some(&member_count)
            })?;
            *votes.entry(&vote.name).or_default() += 1;
        }

        // Break ties by Java's `HashMap` order, to make the same choice as Kafka.
        votes
            .into_iter()
            .min_by_key(|&(name, count)| (std::cmp::Reverse(count), java_hash::bucket(name), name))
            .map(|(name, _)| name.to_owned())
    }

    /// Starts the next generation with the members that have joined.
    pub(super) fn init_next_generation(&mut self, now: Now) {
        self.generation_id = self.generation_id.wrapping_add(1).max(0);
        if self.members.is_empty() {
            self.protocol_name = None;
            self.compute_subscribed_topics();
            self.transition_to(now, ClassicGroupState::Empty);
        } else {
            self.protocol_name = self.select_protocol();
            self.compute_subscribed_topics();
            self.transition_to(now, ClassicGroupState::CompletingRebalance);
        }
        self.pending_sync_members.clear();
    }

    /// Updates the subscribed topics from the members' subscriptions. They are unknown if the
    /// members are not consumers, or if a subscription is unreadable.
    pub(super) fn compute_subscribed_topics(&mut self) {
        self.subscribed_topics = if !self.uses_consumer_group_protocol() {
            None
        } else if self.members.is_empty() {
            Some(BTreeSet::new())
        } else {
            self.decode_subscriptions()
        };
    }

    fn decode_subscriptions(&self) -> Option<BTreeSet<String>> {
        let protocol = self.protocol_name.as_deref()?;
        let mut all_topics = BTreeSet::new();
        for member in self.members.values() {
            let Some(topics) = super::subscription::decode_topics(member.metadata(protocol)?)
            else {
                tracing::warn!(
                    group = self.group_id,
                    member = member.member_id,
                    "cannot read the member's subscription"
                );
                return None;
            };
            all_topics.extend(topics);
        }
        Some(all_topics)
    }

    /// Returns whether the group subscribes to `topic`. Assumes so for a group of consumers whose
    /// subscriptions are unknown.
    pub fn is_subscribed_to_topic(&self, topic: &str) -> bool {
        match &self.subscribed_topics {
            Some(topics) => topics.contains(topic),
            None => self.uses_consumer_group_protocol(),
        }
    }

    /// Returns the member list of a JoinGroup response, which is empty except for the leader.
    pub(super) fn members_for(&self, member_id: &str) -> Vec<JoinGroupResponseMember> {
        if !self.is_leader(member_id) {
            return Vec::new();
        }

        let protocol = self.protocol_name.as_deref().unwrap_or("");
        self.members
            .values()
            .map(|member| JoinGroupResponseMember {
                member_id: member.member_id.clone(),
                group_instance_id: member.group_instance_id.clone(),
                metadata: member.metadata(protocol).cloned().unwrap_or_default(),
                ..JoinGroupResponseMember::default()
            })
            .collect()
    }

    pub(super) fn join_response(
        &self,
        member_id: &str,
        members: Vec<JoinGroupResponseMember>,
    ) -> JoinGroupResponse {
        JoinGroupResponse {
            member_id: member_id.to_owned(),
            generation_id: self.generation_id,
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol_name.clone(),
            leader: self.leader_id.clone().unwrap_or_default(),
            members,
            ..JoinGroupResponse::default()
        }
    }
}

pub(super) fn join_error(member_id: &str, error: ErrorCode) -> JoinGroupResponse {
    JoinGroupResponse {
        member_id: member_id.to_owned(),
        error_code: error.code(),
        ..JoinGroupResponse::default()
    }
}

/// Returns effects that only respond to a JoinGroup.
pub(super) fn join_effects(waiter: WaiterId, response: JoinGroupResponse) -> Effects {
    let response = ParkedResponse::Join(response);
    Effects {
        completed: vec![Completed { waiter, response }],
        ..Effects::default()
    }
}

pub(super) fn sync_error(error: ErrorCode) -> SyncGroupResponse {
    SyncGroupResponse {
        error_code: error.code(),
        ..SyncGroupResponse::default()
    }
}
