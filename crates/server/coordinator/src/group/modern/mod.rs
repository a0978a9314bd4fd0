//! The common parts of groups with the newer protocols: consumer groups (KIP-848), share groups
//! (KIP-932) and streams groups (KIP-1071).
//!
//! Members send their subscriptions in heartbeats, and any change bumps the *group epoch*. An
//! assignor computes a *target assignment* for that epoch. Each member reconciles with the target
//! through its heartbeats, and its *member epoch* tracks its progress.
//!
//! To add a group type `X`:
//! 1. Its state is a struct that contains a [`ModernGroup`] of its members ([`ModernMember`]) and
//!    its own data. It needs a variant in [`super::Group`] and in [`super::GroupType`].
//! 2. Its records are lines of the table in [`super::records`]. `GroupShard::replay_record` passes
//!    them to the type's `replay`, which alone changes the group.
//!    `super::GroupShard::subscriptions_changed` updates the index of subscribed topics.
//! 3. A request is a method of [`super::GroupShard`] that reads `self`, may set timers, and returns
//!    the response and `Effects { records, replay: true, .. }`. The runtime appends the records,
//!    replays them, and sends the response when they are committed. A request does not see the
//!    effects of its own earlier records, so it works on clones of members, as the consumer group
//!    does.
//! 4. Timers are keys of `super::TimerKey`. `Session` and `Rebalance` work for every type
//!    (`GroupShard::fence_on_timeout` dispatches).
//! 5. [`topics::Topics`], which the shard owns, has the newest metadata image and the hashes of
//!    topics. If a group's topics change, the shard requests a metadata refresh, and the group's
//!    next heartbeat compares the metadata hash.
//!
//! Sources: `ModernGroup`, `ModernGroupMember`, `MemberState`, `SubscriptionCount`, `Assignment` of
//! `coordinator.group.modern`.
//!
//! Invariant: `subscribed_topics` counts the members' subscriptions, and `inverted` is the inverse
//! of `target`.

pub mod assignor;
pub mod target_assignment;
pub mod topics;

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::uuid::Uuid;

use crate::timers::Now;

/// Partitions by topic. It never contains an empty set.
pub type TopicPartitions = BTreeMap<Uuid, BTreeSet<i32>>;

/// The member epoch of a member that leaves or has left.
pub const LEAVE_GROUP_MEMBER_EPOCH: i32 = -1;
/// The member epoch of a static member that leaves temporarily.
pub const LEAVE_GROUP_STATIC_MEMBER_EPOCH: i32 = -2;

/// The reconciliation state of a consumer or share group member, with its record codes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MemberState {
    /// The member is fully reconciled for its current epoch.
    #[default]
    Stable,
    /// The member must revoke partitions before it can advance to the next epoch.
    UnrevokedPartitions,
    /// The member waits for partitions that others have not released.
    UnreleasedPartitions,
    /// An unrecognized state, written by a newer broker version.
    Unknown,
}

impl MemberState {
    pub fn code(self) -> i8 {
        match self {
            MemberState::Stable => 0,
            MemberState::UnrevokedPartitions => 1,
            MemberState::UnreleasedPartitions => 2,
            MemberState::Unknown => 127,
        }
    }

    pub fn from_code(code: i8) -> MemberState {
        match code {
            0 => MemberState::Stable,
            1 => MemberState::UnrevokedPartitions,
            2 => MemberState::UnreleasedPartitions,
            _ => MemberState::Unknown,
        }
    }
}

/// The data of a member that [`ModernGroup`] needs.
pub trait ModernMember: Clone + std::fmt::Debug + PartialEq {
    fn member_id(&self) -> &str;
    fn instance_id(&self) -> Option<&str>;
    fn rack_id(&self) -> Option<&str>;
    /// Returns the topics subscribed to by name. The group tracks regex subscriptions.
    fn subscribed_topic_names(&self) -> &BTreeSet<String>;
    /// Returns whether the member has reached the target assignment of this epoch.
    fn is_reconciled_to(&self, assignment_epoch: i32) -> bool;
}

/// The subscriptions to a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SubscriptionCount {
    /// The number of members that subscribe to the topic by name.
    pub by_name: usize,
    /// The number of subscribed regexes that match the topic.
    pub by_regex: usize,
}

/// A group's subscribed topics with their subscription counts, which are never all zero.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubscribedTopics(BTreeMap<String, SubscriptionCount>);

impl SubscribedTopics {
    pub fn contains(&self, topic: &str) -> bool {
        self.0.contains_key(topic)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub fn counts(&self) -> impl Iterator<Item = SubscriptionCount> {
        self.0.values().copied()
    }

    pub fn add_names<'a>(&mut self, topics: impl IntoIterator<Item = &'a String>) {
        self.change(topics, |count| count.by_name += 1);
    }

    pub fn remove_names<'a>(&mut self, topics: impl IntoIterator<Item = &'a String>) {
        self.change(topics, |count| {
            count.by_name = count.by_name.saturating_sub(1)
        });
    }

    pub fn add_regex<'a>(&mut self, topics: impl IntoIterator<Item = &'a String>) {
        self.change(topics, |count| count.by_regex += 1);
    }

    pub fn remove_regex<'a>(&mut self, topics: impl IntoIterator<Item = &'a String>) {
        self.change(topics, |count| {
            count.by_regex = count.by_regex.saturating_sub(1)
        });
    }

    fn change<'a>(
        &mut self,
        topics: impl IntoIterator<Item = &'a String>,
        change: impl Fn(&mut SubscriptionCount),
    ) {
        for topic in topics {
            let count = self.0.entry(topic.clone()).or_default();
            change(count);
            if *count == SubscriptionCount::default() {
                self.0.remove(topic);
            }
        }
    }
}

/// Whether all members subscribe to the same topics, which lets assignors use a fast path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubscriptionType {
    Homogeneous,
    Heterogeneous,
}

/// Returns the subscription type of members that subscribe by name only.
pub fn subscription_type(topics: &SubscribedTopics, members: usize) -> SubscriptionType {
    if topics.counts().all(|count| count.by_name == members) {
        SubscriptionType::Homogeneous
    } else {
        SubscriptionType::Heterogeneous
    }
}

/// The deadline for the group's next topic metadata refresh. Not persisted: a loaded group
/// refreshes on its first heartbeat. The deadline is tied to a group epoch, so it is ignored if the
/// write for that epoch failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MetadataRefresh {
    pub deadline_ms: i64,
    pub group_epoch: i32,
}

/// The metadata refresh interval. As in Kafka, changes trigger a refresh, so it is very long.
pub const METADATA_REFRESH_INTERVAL_MS: i64 = i32::MAX as i64;

/// The epoch of a new group and of its empty first assignment.
pub(in crate::group) const INITIAL_EPOCH: i32 = 1;

/// The state that consumer and share groups have in common.
#[derive(Clone, Debug, PartialEq)]
pub struct ModernGroup<M> {
    group_id: String,
    /// Increases with every change of subscriptions, members or topics.
    pub(super) group_epoch: i32,
    /// The last computed [`topics::Topics::group_hash`] of the subscribed topics.
    pub(super) metadata_hash: i64,
    members: BTreeMap<String, M>,
    subscribed_topics: SubscribedTopics,
    /// The group epoch of the target assignment, or -1 after it was removed.
    pub(super) assignment_epoch: i32,
    /// When the target assignment was computed, or 0 if it never was.
    pub(super) assignment_timestamp_ms: i64,
    target: BTreeMap<String, TopicPartitions>,
    inverted: BTreeMap<Uuid, BTreeMap<i32, String>>,
    pub(super) metadata_refresh: MetadataRefresh,
}

impl<M: ModernMember> ModernGroup<M> {
    /// Returns a group without members, with Kafka's initial epoch.
    pub fn new(group_id: &str) -> ModernGroup<M> {
        ModernGroup {
            group_id: group_id.to_owned(),
            group_epoch: INITIAL_EPOCH,
            metadata_hash: 0,
            members: BTreeMap::new(),
            subscribed_topics: SubscribedTopics::default(),
            assignment_epoch: INITIAL_EPOCH,
            assignment_timestamp_ms: 0,
            target: BTreeMap::new(),
            inverted: BTreeMap::new(),
            metadata_refresh: MetadataRefresh::default(),
        }
    }

    pub fn group_id(&self) -> &str {
        &self.group_id
    }

    pub fn group_epoch(&self) -> i32 {
        self.group_epoch
    }

    pub fn assignment_epoch(&self) -> i32 {
        self.assignment_epoch
    }

    pub fn metadata_hash(&self) -> i64 {
        self.metadata_hash
    }

    pub fn members(&self) -> &BTreeMap<String, M> {
        &self.members
    }

    pub fn member(&self, member_id: &str) -> Option<&M> {
        self.members.get(member_id)
    }

    pub fn subscribed_topics(&self) -> &SubscribedTopics {
        &self.subscribed_topics
    }

    /// Used to count the topics that regex subscriptions match.
    pub(super) fn subscribed_topics_mut(&mut self) -> &mut SubscribedTopics {
        &mut self.subscribed_topics
    }

    /// Adds a member, or replaces the one with the same id. Returns the replaced one.
    pub(super) fn put_member(&mut self, member: M) -> Option<M> {
        self.subscribed_topics
            .add_names(member.subscribed_topic_names());
        let old = self.members.insert(member.member_id().to_owned(), member);
        if let Some(old) = &old {
            self.subscribed_topics
                .remove_names(old.subscribed_topic_names());
        }
        old
    }

    pub(super) fn remove_member(&mut self, member_id: &str) -> Option<M> {
        let old = self.members.remove(member_id)?;
        self.subscribed_topics
            .remove_names(old.subscribed_topic_names());
        Some(old)
    }

    /// Returns the member's part of the target assignment, which is empty for an unknown member.
    pub fn target_assignment(&self, member_id: &str) -> TopicPartitions {
        self.target.get(member_id).cloned().unwrap_or_default()
    }

    /// Returns the target assignment by member.
    pub fn target(&self) -> &BTreeMap<String, TopicPartitions> {
        &self.target
    }

    /// Returns the owner of each partition in the target assignment.
    pub fn inverted_target(&self) -> &BTreeMap<Uuid, BTreeMap<i32, String>> {
        &self.inverted
    }

    pub(super) fn put_target_assignment(&mut self, member_id: &str, assignment: TopicPartitions) {
        self.clear_inverted(member_id);
        for (&topic, partitions) in &assignment {
            let owners = self.inverted.entry(topic).or_default();
            for &partition in partitions {
                owners.insert(partition, member_id.to_owned());
            }
        }
        self.target.insert(member_id.to_owned(), assignment);
    }

    pub(super) fn remove_target_assignment(&mut self, member_id: &str) {
        self.clear_inverted(member_id);
        self.target.remove(member_id);
    }

    /// Removes the member's partitions from `inverted`, unless they were already reassigned.
    fn clear_inverted(&mut self, member_id: &str) {
        for (topic, partitions) in self.target.get(member_id).into_iter().flatten() {
            let Some(owners) = self.inverted.get_mut(topic) else {
                continue;
            };
            for partition in partitions {
                if owners
                    .get(partition)
                    .is_some_and(|owner| owner == member_id)
                {
                    owners.remove(partition);
                }
            }
            if owners.is_empty() {
                self.inverted.remove(topic);
            }
        }
    }

    /// Forces a topic metadata refresh on the next heartbeat.
    pub(super) fn request_metadata_refresh(&mut self) {
        self.metadata_refresh = MetadataRefresh::default();
    }

    /// Records a topic metadata refresh at `group_epoch`.
    pub(super) fn metadata_refreshed(&mut self, now_ms: i64, group_epoch: i32) {
        self.metadata_refresh = MetadataRefresh {
            deadline_ms: now_ms.saturating_add(METADATA_REFRESH_INTERVAL_MS),
            group_epoch,
        };
    }

    pub(super) fn has_metadata_expired(&self, now_ms: i64) -> bool {
        now_ms >= self.metadata_refresh.deadline_ms
            || self.group_epoch < self.metadata_refresh.group_epoch
    }

    /// Returns whether the target assignment is for an older epoch and at least `interval_ms` old.
    ///
    /// Differs: if the wall clock jumps back, Kafka delays assignments until the clock catches up.
    pub(super) fn is_target_assignment_due(
        &self,
        group_epoch: i32,
        interval_ms: i64,
        now: Now,
    ) -> bool {
        let may_compute = self.assignment_timestamp_ms == 0
            || now.is_past(self.assignment_timestamp_ms, interval_ms);
        self.assignment_epoch < group_epoch && may_compute
    }

    /// Returns the subscribed topics after updating a member from `old` to `new`.
    pub(super) fn subscribed_topics_after(
        &self,
        old: Option<&M>,
        new: Option<&M>,
    ) -> SubscribedTopics {
        let mut topics = self.subscribed_topics.clone();
        if let Some(new) = new {
            topics.add_names(new.subscribed_topic_names());
        }
        if let Some(old) = old {
            topics.remove_names(old.subscribed_topic_names());
        }
        topics
    }
}
