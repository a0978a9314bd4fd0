//! The group coordinator's state machine for one partition of `__consumer_offsets`.
//!
//! Source: `GroupMetadataManager`, `OffsetMetadataManager`, `GroupCoordinatorShard`.
//!
//! A [`GroupShard`] handles requests and deadlines, and returns [`Effects`]: records to append,
//! responses to parked requests, and a step to run once the records are committed. Each group has
//! one of several types at a time ([`Group`]):
//! - classic groups (in this directory): the state of a rebalance, such as its joining and waiting
//!   members, is lost with its coordinator, and the clients start again. The result becomes durable
//!   as a group metadata record when the leader's assignment arrives.
//! - consumer groups ([`consumer`], KIP-848), share groups ([`share`], KIP-932) and streams groups
//!   ([`streams`], KIP-1071), which share [`modern`]: all state is durable, and only replay changes
//!   it.
//!
//! A request for a group of the wrong type treats the group as nonexistent, unless a migration
//! between the two types applies.
//!
//! The cluster's topics arrive as metadata images, which the shard's owner passes in
//! ([`GroupShard::on_new_metadata_image`]).
//!
//! Invariant: a response that depends on a record is sent only after the record is committed
//! ([`AfterCommit`], or the runtime's wait).
//! Invariant: every parked request gets exactly one response, in [`Effects::completed`].

mod admin;
mod classic_group;
pub(crate) mod committed;
pub mod config;
pub mod consumer;
mod empty_since;
pub(crate) mod expiry;
mod group_type;
mod join;
mod leave;
pub mod modern;
mod offsets;
mod rebalance;
pub mod records;
pub mod share;
pub mod streams;
mod subscription;
mod sync;
mod transactions;

#[cfg(test)]
mod sim;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;

pub use classic_group::{
    CONSUMER_PROTOCOL_TYPE, ClassicGroup, ClassicGroupMember, ClassicGroupState, MemberProtocol,
};
use config::{Bounded, GroupCoordinatorConfig};
pub use consumer::validate_consumer_group_heartbeat;
use consumer::{ConsumerGroup, RegexResolution};
pub use group_type::{Group, GroupError, GroupType};
pub use join::validate_join_group;
use modern::topics::{Topics, TopicsDelta};
pub use offsets::{OffsetAndMetadata, Offsets};
use ottla_log::metadata::image::{ConfigResource, MetadataImage};
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::codec::EncodeError;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{JoinGroupResponse, SyncGroupResponse};
use records::GroupRecord;
pub use share::{ShareGroup, validate_share_group_heartbeat};

use super::runtime::{self, LogEntry, Shard, WaiterId, operation_error};
use super::timers::{Now, Timers};
use streams::settings::StreamsSettings;

/// The sender of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientContext {
    /// The client id in the request's header, or an empty string.
    pub client_id: String,
    /// The client's address in Java's format: `/127.0.0.1`.
    pub client_host: String,
    pub api_version: i16,
}

/// The response to a JoinGroup or SyncGroup that was parked during a rebalance.
#[derive(Clone, Debug, PartialEq)]
pub enum ParkedResponse {
    Join(JoinGroupResponse),
    Sync(SyncGroupResponse),
}

/// The response to a parked request.
pub type Completed = runtime::Completed<ParkedResponse>;

/// The effects of an operation on a [`GroupShard`] besides its own result. The records of a live
/// classic group are not replayed, because the group already has that state.
pub type Effects = runtime::Effects<GroupRecord, AfterCommit, ParkedResponse>;

/// An action to run once an operation's records are committed or fail to be written.
#[derive(Clone, Debug)]
pub enum AfterCommit {
    /// A new group's first record. If it could not be written, the group is removed.
    GroupCreated { group_id: String },
    /// The group became empty. A failed write is harmless: the log keeps the previous generation.
    GroupEmptied { group_id: String },
    /// Sends the leader's assignment to the members once it is stored.
    AssignmentStored {
        group_id: String,
        generation_id: i32,
        assignment: HashMap<String, Bytes>,
    },
    /// Completes the JoinGroup of a static member that got a new id in a stable group.
    StaticMemberReplaced(Box<StaticMemberReplaced>),
    /// Completes the JoinGroup of a classic member of a consumer group.
    ClassicMemberJoined(Box<ClassicMemberJoined>),
    /// Completes the downgrade of a consumer group to a classic group.
    ConvertedToClassic(Box<ConversionToClassic>),
    /// Logs the removal of a member that has missed a deadline.
    MemberFenced {
        group_id: String,
        member_id: String,
        reason: &'static str,
    },
}

/// The data for the response to a classic member that joined a consumer group.
#[derive(Clone, Debug)]
pub struct ClassicMemberJoined {
    group_id: String,
    response: JoinGroupResponse,
    waiter: WaiterId,
    session_timeout_ms: i32,
    rebalance_timeout_ms: i32,
    /// Set if the member replaced the last consumer-protocol one, which downgrades the group.
    conversion: Option<Box<ConversionToClassic>>,
}

/// The state of a downgraded group that its classic group record does not store.
#[derive(Clone, Debug)]
pub struct ConversionToClassic {
    group_id: String,
    /// All protocols of each member.
    protocols: Vec<(String, Vec<MemberProtocol>)>,
    rebalance: bool,
}

/// The data for the response to a replaced static member, and for undoing the replacement.
#[derive(Clone, Debug)]
pub struct StaticMemberReplaced {
    group_id: String,
    group_instance_id: String,
    old_member_id: String,
    new_member_id: String,
    old_leader: Option<String>,
    old_protocols: Vec<MemberProtocol>,
    old_rebalance_timeout_ms: i32,
    old_session_timeout_ms: i32,
    waiter: WaiterId,
    supports_skipping_assignment: bool,
}

/// Identifies a timer of the group coordinator.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum TimerKey {
    /// The session timeout of a member or pending member, or a new member's join timeout.
    Heartbeat { group_id: String, member_id: String },
    /// The end of a rebalance's join phase.
    Join { group_id: String },
    /// The timeout for all members of a generation to send SyncGroup.
    Sync { group_id: String },
    /// The next check for expired offsets.
    Expiration,
    /// The session timeout of a consumer, share or streams group member.
    Session { group_id: String, member_id: String },
    /// The timeout for a member of a non-classic group to revoke its partitions.
    Rebalance { group_id: String, member_id: String },
    /// The initial rebalance delay of a streams group.
    InitialRebalance { group_id: String },
    /// The timeout for a classic member of a consumer group to rejoin.
    ClassicJoin { group_id: String, member_id: String },
    /// The timeout for a classic member of a consumer group to request its assignment.
    ClassicSync { group_id: String, member_id: String },
}

#[derive(Clone, Debug)]
enum TimerAction {
    ExpireMember,
    InitialJoin {
        delay_ms: i32,
        remaining_ms: i32,
    },
    CompleteJoin,
    ExpireSync {
        generation_id: i32,
    },
    ExpireOffsets,
    /// Assigns tasks to the members that have arrived so far.
    InitialRebalance,
    /// Removes the member.
    Fence,
    /// Removes the member if it still has this epoch.
    FenceIfInEpoch {
        member_epoch: i32,
    },
}

/// The delay before fencing a member again, in case the first attempt's write failed.
const FENCE_RETRY_MS: i64 = 500;

type GroupTimers = Timers<TimerKey, TimerAction>;

/// The parts of the shard that a group needs during an operation.
struct OpContext<'a> {
    now: Now,
    config: &'a GroupCoordinatorConfig,
    timers: &'a mut GroupTimers,
    random: &'a mut Random,
    effects: Effects,
}

/// The groups and offsets of one partition of `__consumer_offsets`.
#[derive(Debug)]
pub struct GroupShard {
    config: GroupCoordinatorConfig,
    streams_settings: StreamsSettings,
    /// Absent if `offsets.retention.minutes` is set.
    topic_retention: Option<expiry::TopicRetention>,
    groups: BTreeMap<String, Group>,
    /// The empty group that the last new classic group has replaced, in case its append fails.
    replaced_group: Option<Group>,
    offsets: Offsets,
    topics: Topics,
    timers: GroupTimers,
    random: Random,
    /// Groups whose regular expressions are being resolved.
    resolving: HashSet<String>,
    requested_resolutions: Vec<RegexResolution>,
    /// The monotonic start time (ms) of each pending share state initialization, by group and
    /// topic.
    share_initializing: HashMap<String, BTreeMap<Uuid, u64>>,
}

impl GroupShard {
    /// Returns an empty shard with this metadata. `random` is only used for member ids.
    pub fn new(
        config: GroupCoordinatorConfig,
        image: Arc<MetadataImage>,
        random: Random,
    ) -> GroupShard {
        GroupShard {
            config,
            streams_settings: StreamsSettings::default(),
            topic_retention: None,
            groups: BTreeMap::new(),
            replaced_group: None,
            offsets: Offsets::default(),
            topics: Topics::new(image),
            timers: GroupTimers::default(),
            random,
            resolving: HashSet::new(),
            requested_resolutions: Vec::new(),
            share_initializing: HashMap::new(),
        }
    }

    pub fn config(&self) -> &GroupCoordinatorConfig {
        &self.config
    }

    /// Returns the group with this id, of any type.
    pub fn group(&self, group_id: &str) -> Option<&Group> {
        self.groups.get(group_id)
    }

    pub fn groups(&self) -> impl Iterator<Item = &Group> {
        self.groups.values()
    }

    pub fn classic_group(&self, group_id: &str) -> Option<&ClassicGroup> {
        match self.groups.get(group_id) {
            Some(Group::Classic(group)) => Some(group),
            _ => None,
        }
    }

    /// Returns the consumer group with this id, or GROUP_ID_NOT_FOUND.
    pub fn consumer_group(&self, group_id: &str) -> Result<&ConsumerGroup, GroupError> {
        match self.groups.get(group_id) {
            Some(Group::Consumer(group)) => Ok(group),
            Some(_) => Err(GroupError::not_found(format!(
                "Group {group_id} is not a consumer group."
            ))),
            None => Err(GroupError::not_found(format!(
                "Group {group_id} not found."
            ))),
        }
    }

    pub fn offsets(&self) -> &Offsets {
        &self.offsets
    }

    /// Returns the newest metadata that the shard has received.
    pub fn topics(&self) -> &Topics {
        &self.topics
    }

    /// Replaces the config. Timers that are already scheduled are unaffected.
    pub fn set_config(&mut self, config: GroupCoordinatorConfig) {
        self.config = config;
    }

    /// Applies new cluster metadata.
    pub fn on_new_metadata_image(&mut self, image: Arc<MetadataImage>, delta: &TopicsDelta) {
        for group_id in self.topics.update(image, delta) {
            if let Some(group) = self.groups.get_mut(&group_id) {
                group.request_metadata_refresh();
            }
        }
    }

    /// Returns the group's override of `config`, clamped to the bounds, or the broker default.
    fn group_setting(&self, group_id: &str, config: &str, setting: Bounded) -> i32 {
        setting.for_group(
            self.topics
                .image()
                .configs
                .value(&ConfigResource::group(group_id), config),
        )
    }

    fn consumer_session_timeout_ms(&self, group_id: &str) -> i32 {
        self.group_setting(
            group_id,
            "consumer.session.timeout.ms",
            self.config.consumer_session_timeout_ms,
        )
    }

    fn consumer_heartbeat_interval_ms(&self, group_id: &str) -> i32 {
        self.group_setting(
            group_id,
            "consumer.heartbeat.interval.ms",
            self.config.consumer_heartbeat_interval_ms,
        )
    }

    fn consumer_assignment_interval_ms(&self, group_id: &str) -> i64 {
        i64::from(self.group_setting(
            group_id,
            "consumer.assignment.interval.ms",
            self.config.consumer_assignment_interval_ms,
        ))
    }

    fn streams_session_timeout_ms(&self, group_id: &str) -> i32 {
        self.group_setting(
            group_id,
            "streams.session.timeout.ms",
            self.config.streams_session_timeout_ms,
        )
    }

    pub fn streams_heartbeat_interval_ms(&self, group_id: &str) -> i32 {
        self.group_setting(
            group_id,
            "streams.heartbeat.interval.ms",
            self.config.streams_heartbeat_interval_ms,
        )
    }

    fn streams_assignment_interval_ms(&self, group_id: &str) -> i32 {
        self.group_setting(
            group_id,
            "streams.assignment.interval.ms",
            self.config.streams_assignment_interval_ms,
        )
    }

    fn streams_initial_rebalance_delay_ms(&self, group_id: &str) -> i32 {
        self.group_setting(
            group_id,
            "streams.initial.rebalance.delay.ms",
            self.config.streams_initial_rebalance_delay_ms,
        )
    }

    fn streams_num_standby_replicas(&self, group_id: &str) -> i32 {
        self.group_setting(
            group_id,
            "streams.num.standby.replicas",
            self.config.streams_num_standby_replicas,
        )
    }

    /// Runs `operation` on a classic group, if it still exists.
    fn with_group(
        &mut self,
        now: Now,
        group_id: &str,
        operation: impl FnOnce(&mut ClassicGroup, &mut OpContext<'_>),
    ) -> Effects {
        let Some(Group::Classic(group)) = self.groups.get_mut(group_id) else {
            return Effects::default();
        };
        let mut context = OpContext {
            now,
            config: &self.config,
            timers: &mut self.timers,
            random: &mut self.random,
            effects: Effects::default(),
        };
        operation(group, &mut context);
        context.effects
    }

    /// Starts or renews the session of a consumer, share or streams group member.
    fn schedule_session(&mut self, now: Now, group_id: &str, member_id: &str, timeout_ms: i32) {
        let key = TimerKey::Session {
            group_id: group_id.to_owned(),
            member_id: member_id.to_owned(),
        };
        self.timers
            .schedule(now, key, i64::from(timeout_ms), TimerAction::Fence);
    }

    /// Cancels all timers of a member whose group was converted to a classic group.
    ///
    /// Removing a member must not cancel them: if that write fails, only its session timeout
    /// releases its partitions.
    fn cancel_member_timers(&mut self, group_id: &str, member_id: &str) {
        self.timers.cancel(&TimerKey::Session {
            group_id: group_id.to_owned(),
            member_id: member_id.to_owned(),
        });
        self.timers.cancel(&TimerKey::Rebalance {
            group_id: group_id.to_owned(),
            member_id: member_id.to_owned(),
        });
        self.timers.cancel(&TimerKey::ClassicJoin {
            group_id: group_id.to_owned(),
            member_id: member_id.to_owned(),
        });
        self.timers.cancel(&TimerKey::ClassicSync {
            group_id: group_id.to_owned(),
            member_id: member_id.to_owned(),
        });
    }

    /// Handles an expired timer of a consumer, share or streams group member.
    fn on_member_timer(&mut self, now: Now, key: TimerKey, action: TimerAction) -> Effects {
        let (group_id, member_id, reason) = match &key {
            TimerKey::Session {
                group_id,
                member_id,
            } => (group_id, member_id, "the member session expired"),
            TimerKey::Rebalance {
                group_id,
                member_id,
            } => {
                let reason = "it did not revoke its assignment within the rebalance timeout";
                (group_id, member_id, reason)
            }
            TimerKey::ClassicJoin {
                group_id,
                member_id,
            } => {
                let reason = "the classic member failed to join within the rebalance timeout";
                (group_id, member_id, reason)
            }
            TimerKey::ClassicSync {
                group_id,
                member_id,
            } => (
                group_id,
                member_id,
                "the member failed to sync within timeout",
            ),
            _ => return Effects::default(),
        };

        let mut effects = match action {
            TimerAction::FenceIfInEpoch { member_epoch } => {
                self.on_rebalance_timeout(now, group_id, member_id, member_epoch)
            }
            _ => self.fence_on_timeout(now, group_id, member_id),
        };

        if !effects.records.is_empty() {
            effects
                .after_commit
                .get_or_insert_with(|| AfterCommit::MemberFenced {
                    group_id: group_id.clone(),
                    member_id: member_id.clone(),
                    reason,
                });
            // Schedule a retry in case the write fails. It is a no-op once the member is removed.
            self.timers.schedule(now, key, FENCE_RETRY_MS, action);
        }

        effects
    }

    fn fence_on_timeout(&mut self, now: Now, group_id: &str, member_id: &str) -> Effects {
        match self.groups.get(group_id) {
            Some(Group::Consumer(_)) => self.fence_consumer_member(now, group_id, member_id),
            Some(Group::Share(_)) => self.fence_share_member(group_id, member_id),
            Some(Group::Streams(_)) => self.fence_streams_member(now, group_id, member_id),
            Some(Group::Classic(_)) | None => Effects::default(),
        }
    }

    /// Fences a member that is still in this epoch when its rebalance timeout expires.
    fn on_rebalance_timeout(
        &mut self,
        now: Now,
        group_id: &str,
        member_id: &str,
        member_epoch: i32,
    ) -> Effects {
        match self.groups.get(group_id) {
            Some(Group::Consumer(_)) => {
                self.end_consumer_rebalance(now, group_id, member_id, member_epoch)
            }
            // Share group members never have to revoke partitions.
            Some(Group::Classic(_) | Group::Share(_)) | None => Effects::default(),
            Some(Group::Streams(_)) => {
                self.end_streams_rebalance(now, group_id, member_id, member_epoch)
            }
        }
    }

    /// Updates the index of subscribed topics after a group's subscriptions have changed.
    fn subscriptions_changed(
        &mut self,
        group_id: &str,
        old: &BTreeSet<String>,
        new: &BTreeSet<String>,
    ) {
        self.topics.subscriptions_changed(group_id, old, new);
    }
}

impl Shard for GroupShard {
    type Record = GroupRecord;
    type AfterCommit = AfterCommit;
    type Parked = ParkedResponse;

    fn encode(record: &GroupRecord) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        record.encode()
    }

    fn replay(&mut self, offset: i64, record: GroupRecord) {
        self.replay_record(offset, None, record);
    }

    fn replay_transactional(&mut self, offset: i64, producer_id: i64, record: GroupRecord) {
        self.replay_record(offset, Some(producer_id), record);
    }

    fn replay_end_transaction(&mut self, producer_id: i64, commit: bool) {
        self.offsets.end_transaction(producer_id, commit);
    }

    fn load(&mut self, entry: LogEntry) {
        match entry {
            LogEntry::Record {
                offset,
                producer_id,
                key,
                value,
            } => match GroupRecord::decode(key, value) {
                Ok(Some(record)) => self.replay_record(offset, producer_id, record),
                Ok(None) => tracing::debug!(offset, "skipping a record of an unknown type"),
                Err(error) => {
                    tracing::warn!(offset, %error, "skipping a record that cannot be read")
                }
            },
            LogEntry::EndTransaction {
                producer_id,
                commit,
            } => self.replay_end_transaction(producer_id, commit),
        }
    }

    fn copy_context(&mut self, latest: &GroupShard) {
        self.config.clone_from(&latest.config);
        self.topics = Topics::new(Arc::clone(latest.topics.image()));
    }

    fn next_deadline(&self) -> Option<u64> {
        self.timers.next_deadline()
    }

    fn poll(&mut self, now: Now) -> Option<Effects> {
        let (key, action) = self.timers.pop_due(now)?;
        let effects = match key {
            TimerKey::Heartbeat {
                group_id,
                member_id,
            } => self.with_group(now, &group_id, |group, context| {
                group.expire_member(&member_id, context)
            }),
            TimerKey::Join { group_id } => self.with_group(now, &group_id, |group, context| {
                if let TimerAction::InitialJoin {
                    delay_ms,
                    remaining_ms,
                } = action
                {
                    group.try_complete_initial_join(delay_ms, remaining_ms, context);
                } else {
                    group.complete_join_phase(context);
                }
            }),
            TimerKey::Sync { group_id } => self.with_group(now, &group_id, |group, context| {
                if let TimerAction::ExpireSync { generation_id } = action {
                    group.expire_pending_sync(generation_id, context);
                }
            }),
            TimerKey::Expiration => self.expire_offsets(now),
            TimerKey::InitialRebalance { group_id } => {
                self.initial_streams_rebalance(now, &group_id)
            }
            key => self.on_member_timer(now, key, action),
        };
        Some(effects)
    }

    fn committed(
        &mut self,
        after: AfterCommit,
        result: Result<(), ErrorCode>,
        now: Now,
    ) -> Effects {
        match after {
            AfterCommit::GroupCreated { group_id } => match result {
                Ok(()) => Effects::default(),
                Err(error) => self.revert_group_creation(now, &group_id, error),
            },
            AfterCommit::GroupEmptied { group_id } => {
                if let Err(error) = result {
                    tracing::warn!(
                        group = group_id,
                        %error,
                        "could not write the metadata record of the empty group"
                    );
                }
                Effects::default()
            }
            AfterCommit::AssignmentStored {
                group_id,
                generation_id,
                assignment,
            } => self.with_group(now, &group_id, |group, context| {
                group.assignment_stored(
                    generation_id,
                    assignment,
                    result.map_err(operation_error),
                    context,
                )
            }),
            AfterCommit::StaticMemberReplaced(replaced) => {
                let group_id = replaced.group_id.clone();
                self.with_group(now, &group_id, |group, context| {
                    group.static_member_replaced(
                        *replaced,
                        result.map_err(operation_error),
                        context,
                    )
                })
            }
            AfterCommit::ClassicMemberJoined(joined) => {
                self.classic_member_joined(now, *joined, result.map_err(operation_error))
            }
            AfterCommit::ConvertedToClassic(conversion) => {
                self.converted_to_classic(now, *conversion)
            }
            AfterCommit::MemberFenced {
                group_id,
                member_id,
                reason,
            } => {
                if result.is_ok() {
                    tracing::info!(
                        group = group_id,
                        member = member_id,
                        reason,
                        "member is fenced"
                    );
                }
                Effects::default()
            }
        }
    }

    /// Starts the sessions of the members that were loaded from the log.
    fn on_loaded(&mut self, now: Now) -> Effects {
        let mut all_effects = Effects::default();
        let ids: Vec<(String, GroupType)> = self
            .groups
            .iter()
            .map(|(id, group)| (id.clone(), group.group_type()))
            .collect();

        for (group_id, group_type) in ids {
            match group_type {
                GroupType::Classic => {
                    let effects = self.with_group(now, &group_id, ClassicGroup::on_loaded);
                    all_effects.completed.extend(effects.completed);
                }
                GroupType::Consumer => self.on_consumer_group_loaded(now, &group_id),
                GroupType::Share => self.on_share_group_loaded(now, &group_id),
                GroupType::Streams => self.on_streams_group_loaded(now, &group_id),
            }
        }

        self.schedule_expiration(now);
        all_effects
    }

    fn on_unloaded(&mut self, now: Now) -> Effects {
        let mut effects = Effects::default();
        for group in self.groups.values_mut() {
            if let Group::Classic(group) = group {
                group.transition_to(now, ClassicGroupState::Dead);
                group.fail_parked_requests(ErrorCode::NotCoordinator, &mut effects);
            }
        }

        self.timers.clear();
        effects
    }
}
