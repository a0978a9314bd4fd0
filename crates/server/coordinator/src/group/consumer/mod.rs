//! Consumer groups (KIP-848). Their members use the consumer protocol, or the classic protocol
//! while a group migrates. Source: `modern.consumer.ConsumerGroup`.
//!
//! - `heartbeat` handles ConsumerGroupHeartbeat: joining, leaving, and moving to the target
//!   assignment.
//! - `current_assignment` computes one step of a member towards its target.
//! - `regex` handles subscriptions by regular expression, which are resolved outside the shard.
//! - `classic_members` handles JoinGroup, SyncGroup, Heartbeat and LeaveGroup of classic members.
//! - `migration` converts classic groups to consumer groups and back.
//! - `describe` handles ConsumerGroupDescribe.
//!
//! Invariant: `static_members`, `server_assignors`, `partition_epochs`, `subscribed_regexes` and
//! the counts of classic members are derived from the members.
//! Invariant: a partition belongs to one member at a time. Its next owner waits until
//! `partition_epochs` no longer contains it.

mod classic_members;
mod current_assignment;
mod describe;
mod heartbeat;
mod member;
mod migration;
mod offsets;
pub(super) mod records;
mod regex;
mod replay;

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

pub use heartbeat::validate_consumer_group_heartbeat;
pub use member::{ConsumerGroupMember, PartitionEpochs};
pub use offsets::CommitPermission;
pub use regex::{RegexResolution, ResolvedRegex, resolve_regexes};

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;

use super::modern::{
    LEAVE_GROUP_MEMBER_EPOCH, MemberState, ModernGroup, ModernMember, SubscribedTopics,
    SubscriptionType, subscription_type,
};
use super::{CONSUMER_PROTOCOL_TYPE, GroupError};

/// The state of a consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ConsumerGroupState {
    /// The group has no members, but may have offsets.
    Empty,
    /// The target assignment belongs to an older epoch than the group's.
    Assigning,
    /// Some members have not reached the target assignment yet.
    Reconciling,
    Stable,
}

impl ConsumerGroupState {
    pub fn name(self) -> &'static str {
        match self {
            ConsumerGroupState::Empty => "Empty",
            ConsumerGroupState::Assigning => "Assigning",
            ConsumerGroupState::Reconciling => "Reconciling",
            ConsumerGroupState::Stable => "Stable",
        }
    }
}

/// One consumer group.
#[derive(Clone, Debug, PartialEq)]
pub struct ConsumerGroup {
    pub(super) common: ModernGroup<ConsumerGroupMember>,
    /// Member ids by instance id.
    static_members: BTreeMap<String, String>,
    /// The number of members that request each assignor.
    server_assignors: BTreeMap<String, usize>,
    /// The member epoch of each partition's owner, including partitions pending revocation.
    partition_epochs: BTreeMap<Uuid, BTreeMap<i32, i32>>,
    classic_members: usize,
    /// The number of classic members that support each protocol.
    classic_protocols: BTreeMap<String, usize>,
    /// The number of members that subscribe with each regular expression.
    subscribed_regexes: BTreeMap<String, usize>,
    resolved_regexes: BTreeMap<String, ResolvedRegex>,
    /// The log has a subscription metadata record from Kafka 4.0 or earlier, which must be removed.
    has_subscription_metadata_record: bool,
    /// When the last member left, unless there is a newer target assignment.
    pub(super) empty_since_ms: Option<i64>,
}

impl ConsumerGroup {
    pub(super) fn new(group_id: &str) -> ConsumerGroup {
        ConsumerGroup {
            common: ModernGroup::new(group_id),
            static_members: BTreeMap::new(),
            server_assignors: BTreeMap::new(),
            partition_epochs: BTreeMap::new(),
            classic_members: 0,
            classic_protocols: BTreeMap::new(),
            subscribed_regexes: BTreeMap::new(),
            resolved_regexes: BTreeMap::new(),
            has_subscription_metadata_record: false,
            empty_since_ms: None,
        }
    }

    pub fn group_id(&self) -> &str {
        self.common.group_id()
    }

    pub fn common(&self) -> &ModernGroup<ConsumerGroupMember> {
        &self.common
    }

    pub fn protocol_type(&self) -> &'static str {
        CONSUMER_PROTOCOL_TYPE
    }

    pub fn members(&self) -> impl Iterator<Item = &ConsumerGroupMember> {
        self.common.members().values()
    }

    pub fn member(&self, member_id: &str) -> Option<&ConsumerGroupMember> {
        self.common.member(member_id)
    }

    pub(super) fn known_member(&self, member_id: &str) -> Result<&ConsumerGroupMember, GroupError> {
        self.member(member_id).ok_or_else(|| {
            GroupError::new(
                ErrorCode::UnknownMemberId,
                format!(
                    "Member {member_id} is not a member of group {}.",
                    self.group_id()
                ),
            )
        })
    }

    fn member_or_new(&self, member_id: &str) -> ConsumerGroupMember {
        self.member(member_id)
            .cloned()
            .unwrap_or_else(|| ConsumerGroupMember::new(member_id))
    }

    /// Returns the static member with this instance id, or UNKNOWN_MEMBER_ID.
    fn known_instance(&self, instance_id: &str) -> Result<&ConsumerGroupMember, GroupError> {
        self.static_member(instance_id).ok_or_else(|| {
            let message = format!("Instance id {instance_id} is unknown.");
            GroupError::new(ErrorCode::UnknownMemberId, message)
        })
    }

    pub(super) fn static_member(&self, instance_id: &str) -> Option<&ConsumerGroupMember> {
        self.member(self.static_members.get(instance_id)?)
    }

    pub fn is_empty(&self) -> bool {
        self.common.members().is_empty()
    }

    pub fn state(&self) -> ConsumerGroupState {
        let assignment_epoch = self.common.assignment_epoch();
        if self.is_empty() {
            ConsumerGroupState::Empty
        } else if self.common.group_epoch() > assignment_epoch {
            ConsumerGroupState::Assigning
        } else if self
            .members()
            .all(|member| member.is_reconciled_to(assignment_epoch))
        {
            ConsumerGroupState::Stable
        } else {
            ConsumerGroupState::Reconciling
        }
    }

    /// Returns the member epoch of the partition's owner, or `None` if it is unowned.
    fn partition_epoch(&self, topic: Uuid, partition: i32) -> Option<i32> {
        self.partition_epochs.get(&topic)?.get(&partition).copied()
    }

    fn put_member(&mut self, member: ConsumerGroupMember) {
        let old = self.common.put_member(member.clone());
        if let Some(old) = &old {
            self.remove_from_counts(old);
        }
        self.add_to_counts(&member);
    }

    fn remove_member(&mut self, member_id: &str) {
        if let Some(old) = self.common.remove_member(member_id) {
            self.remove_from_counts(&old);
        }
    }

    /// Adds a member to the counts and indexes that are derived from the members.
    fn add_to_counts(&mut self, member: &ConsumerGroupMember) {
        if let Some(instance) = &member.instance_id {
            self.static_members
                .insert(instance.clone(), member.member_id.clone());
        }

        if let Some(assignor) = &member.server_assignor {
            increment(&mut self.server_assignors, assignor);
        }
        if let Some(regex) = member.regex() {
            increment(&mut self.subscribed_regexes, regex);
        }

        for (&topic, partitions) in member.owned_partitions() {
            let epochs = self.partition_epochs.entry(topic).or_default();
            for &partition in partitions.keys() {
                let epoch = epochs.entry(partition).or_insert(member.member_epoch);
                *epoch = member.member_epoch.max(*epoch);
            }
        }

        if let Some(classic) = &member.classic {
            self.classic_members += 1;
            for protocol in &classic.supported_protocols {
                increment(&mut self.classic_protocols, &protocol.name);
            }
        }
    }

    fn remove_from_counts(&mut self, member: &ConsumerGroupMember) {
        if let Some(instance) = &member.instance_id
            && self.static_members.get(instance) == Some(&member.member_id)
        {
            self.static_members.remove(instance);
        }

        if let Some(assignor) = &member.server_assignor {
            decrement(&mut self.server_assignors, assignor);
        }
        if let Some(regex) = member.regex() {
            decrement(&mut self.subscribed_regexes, regex);
        }

        for (topic, partitions) in member.owned_partitions() {
            let Some(epochs) = self.partition_epochs.get_mut(topic) else {
                continue;
            };
            for partition in partitions.keys() {
                // Another member may already own the partition, because compaction can reorder the
                // records of different members.
                if epochs.get(partition) == Some(&member.member_epoch) {
                    epochs.remove(partition);
                }
            }
            if epochs.is_empty() {
                self.partition_epochs.remove(topic);
            }
        }

        if let Some(classic) = &member.classic {
            self.classic_members -= 1;
            for protocol in &classic.supported_protocols {
                decrement(&mut self.classic_protocols, &protocol.name);
            }
        }
    }

    fn put_resolved_regex(&mut self, regex: &str, resolved: ResolvedRegex) {
        self.remove_resolved_regex(regex);
        self.common
            .subscribed_topics_mut()
            .add_regex(&resolved.topics);
        self.resolved_regexes.insert(regex.to_owned(), resolved);
    }

    fn remove_resolved_regex(&mut self, regex: &str) {
        if let Some(old) = self.resolved_regexes.remove(regex) {
            self.common
                .subscribed_topics_mut()
                .remove_regex(&old.topics);
        }
    }

    fn regex_subscribers(&self, regex: &str) -> usize {
        self.subscribed_regexes.get(regex).copied().unwrap_or(0)
    }

    /// Returns the member's subscribed topics, both by name and by resolved regex.
    pub(super) fn topics_of<'a>(
        &'a self,
        member: &'a ConsumerGroupMember,
    ) -> Cow<'a, BTreeSet<String>> {
        let resolved = member
            .regex()
            .and_then(|regex| self.resolved_regexes.get(regex))
            .map(|resolved| &resolved.topics);
        match resolved {
            Some(topics) if member.subscribed_topic_names.is_empty() => Cow::Borrowed(topics),
            Some(topics) if !topics.is_empty() => Cow::Owned(
                member
                    .subscribed_topic_names
                    .union(topics)
                    .cloned()
                    .collect(),
            ),
            _ => Cow::Borrowed(&member.subscribed_topic_names),
        }
    }

    /// Returns the subscriptions after `new` replaces `old`, which is empty for a new member.
    fn subscribed_topics_after(
        &self,
        old: &ConsumerGroupMember,
        new: &ConsumerGroupMember,
    ) -> SubscribedTopics {
        let mut topics = self.common.subscribed_topics_after(Some(old), Some(new));
        if let Some(regex) = old.regex()
            && new.regex() != Some(regex)
            && self.regex_subscribers(regex) == 1
            && let Some(resolved) = self.resolved_regexes.get(regex)
        {
            topics.remove_regex(&resolved.topics);
        }
        topics
    }

    /// Returns the subscribed topics that remain after removing the given members and regexes.
    fn subscribed_topics_without(
        &self,
        members: &[&ConsumerGroupMember],
        regexes: &BTreeSet<String>,
    ) -> SubscribedTopics {
        let mut topics = self.common.subscribed_topics().clone();
        for member in members {
            topics.remove_names(&member.subscribed_topic_names);
        }
        for regex in regexes {
            if let Some(resolved) = self.resolved_regexes.get(regex) {
                topics.remove_regex(&resolved.topics);
            }
        }
        topics
    }

    /// Returns each regex's subscriber count after updating a member from `old` to `new`.
    fn subscribed_regexes_after(
        &self,
        old: &ConsumerGroupMember,
        new: &ConsumerGroupMember,
    ) -> BTreeMap<String, usize> {
        let mut regexes = self.subscribed_regexes.clone();
        if let Some(regex) = old.regex() {
            decrement(&mut regexes, regex);
        }
        if let Some(regex) = new.regex() {
            increment(&mut regexes, regex);
        }
        regexes
    }

    /// Returns the most requested assignor after updating a member from `old` to `new`.
    fn preferred_assignor_after(
        &self,
        old: &ConsumerGroupMember,
        new: &ConsumerGroupMember,
    ) -> Option<String> {
        let mut assignors = self.server_assignors.clone();
        if let Some(assignor) = &old.server_assignor {
            decrement(&mut assignors, assignor);
        }
        if let Some(assignor) = &new.server_assignor {
            increment(&mut assignors, assignor);
        }
        most_requested_assignor(&assignors)
    }

    pub fn preferred_assignor(&self) -> Option<String> {
        most_requested_assignor(&self.server_assignors)
    }

    fn are_all_classic_except(&self, members: &[&ConsumerGroupMember]) -> bool {
        let classic = members
            .iter()
            .filter(|member| member.uses_classic_protocol())
            .count();
        self.classic_members - classic == self.common.members().len() - members.len()
    }

    /// Returns whether a classic member with these protocols may join.
    fn supports_classic_protocols<'a>(
        &self,
        protocol_type: &str,
        protocols: impl IntoIterator<Item = &'a str>,
    ) -> bool {
        if protocol_type != CONSUMER_PROTOCOL_TYPE {
            return false;
        }
        let mut protocols = protocols.into_iter();
        if self.is_empty() {
            return protocols.next().is_some();
        }
        // One of the protocols must be supported by all classic members.
        protocols.any(|name| {
            self.classic_protocols.get(name).copied().unwrap_or(0) == self.classic_members
        })
    }

    /// Returns whether another member still owns one of the member's target partitions.
    fn waits_for_unreleased_partition(&self, member: &ConsumerGroupMember) -> bool {
        let is_assigned = |topic: &Uuid, partition: &i32| {
            member
                .assigned_partitions
                .get(topic)
                .is_some_and(|epochs| epochs.contains_key(partition))
        };
        let target = self.common.target().get(&member.member_id);
        member.state == MemberState::UnreleasedPartitions
            && target.into_iter().flatten().any(|(topic, partitions)| {
                partitions.iter().any(|partition| {
                    !is_assigned(topic, partition)
                        && self.partition_epoch(*topic, *partition).is_some()
                })
            })
    }
}

fn most_requested_assignor(assignors: &BTreeMap<String, usize>) -> Option<String> {
    let most = assignors.values().max()?;
    assignors
        .iter()
        .find(|&(_, count)| count == most)
        .map(|(name, _)| name.clone())
}

fn increment(counts: &mut BTreeMap<String, usize>, key: &str) {
    *counts.entry(key.to_owned()).or_default() += 1;
}

fn decrement(counts: &mut BTreeMap<String, usize>, key: &str) {
    if let Some(count) = counts.get_mut(key) {
        *count -= 1;
        if *count == 0 {
            counts.remove(key);
        }
    }
}

/// Returns whether the members' subscriptions are homogeneous or heterogeneous.
fn consumer_subscription_type(
    regexes: &BTreeMap<String, usize>,
    topics: &SubscribedTopics,
    members: usize,
) -> SubscriptionType {
    let Some(&subscribers) = regexes.values().next() else {
        return subscription_type(topics, members);
    };
    let all_use_one_regex = subscribers == members
        && topics
            .counts()
            .all(|count| count.by_regex == 1 && count.by_name == 0);
    if all_use_one_regex {
        SubscriptionType::Homogeneous
    } else {
        SubscriptionType::Heterogeneous
    }
}
