//! A consumer's subscription, assignment and positions, shared with its tasks under one lock.
//!
//! Invariants: all functions here are synchronous and do no I/O. An assignment, a seek and a reset
//! give a partition a new `serial`, and a response to a request with an older one is dropped. A
//! position only moves when records are returned to the caller ([`State::take`]).
//!
//! Source: `SubscriptionState`, `FetchBuffer`, `FetchCollector`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_wire::common::pattern::Pattern;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::BatchError;
use tokio::time::Instant;

use super::fetched::{CompletedFetch, RecordVisitor};
use super::new_partitions::NewPartitions;
use super::seek_target::SeekTarget;
use super::seen_epochs::SeenEpochs;
use super::{ConsumerError, ConsumerRecord, OffsetAndMetadata, RebalanceEvent};
use crate::metadata::Metadata;
use crate::retry::RetryTimer;

/// The maximum number of buffered responses per partition: the one being read, and the next.
pub(super) const MAX_BUFFERED_FETCHES: u32 = 2;

/// An offset and the id of the topic that it belongs to, which is zero if it is unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) offset: OffsetAndMetadata,
    pub(super) topic_id: Uuid,
}

pub(super) type Positions = BTreeMap<TopicPartition, Position>;

/// How the partitions to read are chosen.
#[derive(Clone, Debug, Default)]
pub(super) enum Subscription {
    #[default]
    None,
    Topics(BTreeSet<String>),
    Pattern(Pattern),
    /// The coordinator evaluates this pattern (KIP-848).
    ServerPattern(String),
    Manual,
}

impl Subscription {
    pub(super) fn is_group_managed(&self) -> bool {
        matches!(
            self,
            Subscription::Topics(_) | Subscription::Pattern(_) | Subscription::ServerPattern(_)
        )
    }

    /// Returns whether a group may assign partitions of this topic.
    pub(super) fn covers(&self, topic: &str) -> bool {
        match self {
            Subscription::Topics(topics) => topics.contains(topic),
            // Ignore a regex backtracking error here: it was already reported on join.
            Subscription::Pattern(pattern) => pattern.is_match(topic).unwrap_or(true),
            Subscription::ServerPattern(_) => true,
            Subscription::None | Subscription::Manual => false,
        }
    }
}

/// What a partition needs before it can be fetched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum FetchPrerequisite {
    /// The group's committed offset, or the result of `auto.offset.reset` if there is none.
    Committed,
    /// The offset that `auto.offset.reset` gives.
    Policy,
    /// As [`FetchPrerequisite::Policy`], in a partition that has appeared since reading began.
    PolicyForNew,
    /// The offset of this seek target.
    Find(SeekTarget),
    /// A log truncation check after a leader change (KIP-320).
    Validation,
    Nothing,
}

/// The rebalance hook's progress for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HookState {
    /// The hook has not been notified of the assignment, or has handled the revocation.
    NotNotified,
    /// The hook was called for the assignment and has not succeeded yet.
    Begun,
    /// The partition may be read. This is the initial state if there is no hook.
    Done,
}

#[derive(Debug)]
pub(super) struct PartitionState {
    /// Changes at each assignment, seek and reset, so that responses to older requests are dropped.
    pub(super) serial: u64,
    pub(super) need: FetchPrerequisite,
    /// The offset of the next record for the caller, and the leader epoch of the record before it.
    pub(super) offset: i64,
    pub(super) offset_epoch: Option<i32>,
    /// The next offset to fetch. It is ahead of `offset` by the buffered records.
    pub(super) fetch_offset: i64,
    /// Whether the caller chose the position, and no fetch has confirmed it yet.
    pub(super) is_sought: bool,
    /// Whether the position was discarded with its cluster, which makes the partition a new one.
    pub(super) is_recreated: bool,
    /// The leader epoch in which the position was last validated.
    pub(super) checked_epoch: Option<i32>,
    /// The last leader and its epoch under `topic_id`, until a request to it fails.
    pub(super) leader: Option<(i32, i32)>,
    /// The number of the partition's responses in the fetch buffer.
    pub(super) buffered: u32,
    pub(super) paused: bool,
    /// Set during revocation, when the partition is neither fetched nor returned by polls.
    pub(super) revoking: bool,
    pub(super) hook_state: HookState,
    /// Whether a caller requested the position, which is otherwise resolved only for fetching.
    pub(super) position_wanted: bool,
    /// Whether an offset lookup or validation is in flight. Also set for a missing offset without
    /// a reset policy, which only a seek can resolve.
    pub(super) lookup_in_flight: bool,
    /// Why the partition cannot be read. A missing offset has an empty list of partitions here.
    pub(super) error: Option<ConsumerError>,
    /// Whether no call has returned `error` since it last occurred.
    pub(super) is_error_new: bool,
    /// The offset to commit with `enable.auto.offset.store=false`.
    pub(super) stored: Option<OffsetAndMetadata>,
    /// The stored or committed offset. Storing a lower one would move the group back.
    pub(super) min_stored_offset: i64,
    /// The topic name that all records share until the position is discarded. Its address tells
    /// them from the records of an earlier assignment, topic or cluster, with the same offsets.
    pub(super) record_topic: Option<Arc<str>>,
    pub(super) retry_at: Option<Instant>,
    pub(super) failures: u32,
    pub(super) retry_timer: RetryTimer,
    pub(super) high_watermark: Option<i64>,
    /// When a fetch last confirmed or moved `high_watermark`; `None` if one has failed since.
    pub(super) answered_at: Option<Instant>,
    pub(super) log_start_offset: Option<i64>,
    /// The id of the position's topic, to detect a recreated topic. Zero if unknown.
    pub(super) topic_id: Uuid,
    /// The preferred read replica (KIP-392), and when that preference expires.
    pub(super) read_replica: Option<(i32, Instant)>,
}

impl PartitionState {
    fn new(serial: u64) -> PartitionState {
        PartitionState {
            serial,
            need: FetchPrerequisite::Committed,
            offset: -1,
            offset_epoch: None,
            fetch_offset: -1,
            is_sought: false,
            is_recreated: false,
            checked_epoch: None,
            leader: None,
            buffered: 0,
            paused: false,
            revoking: false,
            hook_state: HookState::Done,
            position_wanted: false,
            lookup_in_flight: false,
            error: None,
            is_error_new: false,
            stored: None,
            min_stored_offset: 0,
            record_topic: None,
            retry_at: None,
            failures: 0,
            retry_timer: RetryTimer::default(),
            high_watermark: None,
            answered_at: None,
            log_start_offset: None,
            topic_id: Uuid::ZERO,
            read_replica: None,
        }
    }

    /// Returns the position, unless it has yet to be looked up.
    pub(super) fn position(&self) -> Option<OffsetAndMetadata> {
        let known = matches!(
            self.need,
            FetchPrerequisite::Nothing | FetchPrerequisite::Validation
        );
        known.then(|| OffsetAndMetadata {
            offset: self.offset,
            leader_epoch: self.offset_epoch,
            metadata: String::new(),
        })
    }

    /// Returns what the partition needs if its group has no offset for it.
    pub(super) fn need_without_commit(&self, is_new: bool) -> FetchPrerequisite {
        if is_new || self.is_recreated {
            FetchPrerequisite::PolicyForNew
        } else {
            FetchPrerequisite::Policy
        }
    }

    /// Returns what the partition needs if its position is out of range.
    pub(super) fn need_out_of_range(&self, avoids_skipping: bool) -> FetchPrerequisite {
        // A negative offset never existed, so no records were deleted after it.
        if avoids_skipping && self.offset >= 0 {
            FetchPrerequisite::Find(SeekTarget::AfterOutOfRange {
                position: self.offset,
                is_sought: self.is_sought,
            })
        } else {
            FetchPrerequisite::Policy
        }
    }

    /// Returns the replica to read from instead of the leader.
    pub(super) fn read_replica(&mut self, now: Instant) -> Option<i32> {
        self.read_replica = self.read_replica.filter(|(_, until)| now < *until);
        self.read_replica.map(|(replica, _)| replica)
    }

    /// Sets the preferred read replica until `until`. An unchanged replica keeps its expiry.
    pub(super) fn read_from(&mut self, replica: i32, until: Instant) {
        if self.read_replica.is_none_or(|(known, _)| known != replica) {
            self.read_replica = Some((replica, until));
        }
    }

    /// Returns false while a rebalance blocks fetching from the partition.
    pub(super) fn is_readable(&self) -> bool {
        !self.revoking && self.hook_state == HookState::Done
    }

    /// Returns whether the driver may start the partition's next request.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        !self.lookup_in_flight
            && (self.is_readable() || self.position_wanted)
            && self.retry_at.is_none_or(|at| at <= now)
    }

    /// Delays the next request after a failure, and forgets the leader.
    pub(super) fn back_off(&mut self, pause: Duration) {
        self.leader = None;
        self.retry_at = Some(Instant::now() + pause);
        self.failures = self.failures.saturating_add(1);
    }

    pub(super) fn store(&mut self, next: OffsetAndMetadata) {
        self.min_stored_offset = next.offset;
        self.stored = Some(next);
    }

    /// Records an error for the caller, who must be woken afterwards.
    pub(super) fn fail(&mut self, error: ConsumerError) {
        self.error = Some(error);
        self.is_error_new = true;
    }

    pub(super) fn succeeded(&mut self) {
        self.error = None;
        self.retry_at = None;
        self.failures = 0;
        self.retry_timer.reset();
    }
}

/// The group task's permission to revoke partitions. It is granted only during a poll, when the
/// caller has processed all earlier records.
#[derive(Debug, Default)]
pub(super) enum RevokePermission {
    #[default]
    NotNeeded,
    /// The task waits for permission to revoke these partitions.
    Requested(BTreeSet<TopicPartition>),
    /// The caller's hook was called for these partitions and has not succeeded yet.
    Announced(BTreeSet<TopicPartition>),
    /// A poll has given permission. These are all positions at that moment.
    Granted(Positions),
}

impl RevokePermission {
    /// Uses up the permission if it is granted, and returns the positions that came with it.
    pub(super) fn take_granted(&mut self) -> Option<Positions> {
        match std::mem::take(self) {
            RevokePermission::Granted(positions) => Some(positions),
            other => {
                *self = other;
                None
            }
        }
    }
}

/// This consumer's identity in its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Member {
    /// Empty until the coordinator has assigned one.
    pub(super) id: String,
    /// -1 outside a generation.
    pub(super) generation: i32,
}

impl Default for Member {
    fn default() -> Member {
        Member {
            id: String::new(),
            generation: -1,
        }
    }
}

#[derive(Default)]
pub(super) struct State {
    pub(super) subscription: Subscription,
    assigned: BTreeMap<TopicPartition, PartitionState>,
    next_serial: u64,
    /// The fetched responses that the caller has not finished reading.
    buffer: VecDeque<CompletedFetch>,
    /// The error for the next poll, if it concerns no single partition.
    pub(super) error: Option<ConsumerError>,
    /// The error of all further calls.
    pub(super) fatal_error: Option<ConsumerError>,
    /// The earliest time at which a waiting poll returns a lasting error again.
    pub(super) repeat_error_at: Option<Instant>,
    /// Whether commits send the stored offsets instead of the positions.
    commits_stored_offsets: bool,
    /// Whether a commit has to warn that it only sends stored offsets, and none was ever stored.
    pub(super) should_explain_store: bool,
    /// The number of polls in progress.
    pub(super) polls: u32,
    pub(super) last_poll: Option<Instant>,
    /// Whether the last poll had a rebalance hook.
    pub(super) has_hook: bool,
    /// When the first of the hook calls that have not returned began, and how many there are.
    pub(super) unfinished_hooks: Option<(Instant, u32)>,
    /// The event that the last poll returned. The next poll marks it as handled.
    pub(super) returned_event: Option<RebalanceEvent>,
    /// The partitions whose loss the hook has yet to handle.
    pub(super) lost: Vec<TopicPartition>,
    /// The hook's progress on the last rebalance's `Assigned` event; `None` if none is pending.
    pub(super) rebalance_end: Option<HookState>,
    /// Whether a poll has run since the member lost its partitions or failed to join.
    pub(super) has_polled: bool,
    /// Whether partitions were lost since the last poll, which makes commits of positions fail.
    pub(super) has_lost: bool,
    /// Whether the caller has ended a subscription, and the group's task has yet to leave.
    pub(super) must_leave: bool,
    pub(super) permission: RevokePermission,
    pub(super) member: Member,
    /// The identity in the last completed generation. It is kept after fencing, so that the
    /// coordinator rejects the member's commits; it would accept those without a generation.
    pub(super) last_member: Member,
    pub(super) next_auto_commit: Option<Instant>,
    pub(super) auto_committing: bool,
    /// Counts partition removals, after which another member may own the partitions.
    pub(super) losses: u64,
    pub(super) seen_epochs: SeenEpochs,
    /// The incarnation of the cluster to which the positions belong.
    pub(super) incarnation: u64,
    /// Only in the leader of a classic group: the topics of all members.
    pub(super) group_topics: BTreeSet<String>,
    pub(super) new_partitions: NewPartitions,
    /// If commits send stored offsets: each [`PartitionState::record_topic`] that is still in use.
    record_topics: BTreeMap<TopicPartition, Vec<Weak<str>>>,
}

impl State {
    pub(super) fn new(commits_stored_offsets: bool) -> State {
        State {
            commits_stored_offsets,
            should_explain_store: commits_stored_offsets,
            ..State::default()
        }
    }

    pub(super) fn assigned(&self) -> &BTreeMap<TopicPartition, PartitionState> {
        &self.assigned
    }

    pub(super) fn assigned_with_epochs(
        &mut self,
    ) -> (
        impl Iterator<Item = (&TopicPartition, &mut PartitionState)>,
        &mut SeenEpochs,
    ) {
        (self.assigned.iter_mut(), &mut self.seen_epochs)
    }

    pub(super) fn partition_mut(
        &mut self,
        partition: &TopicPartition,
    ) -> Option<&mut PartitionState> {
        self.assigned.get_mut(partition)
    }

    /// Returns the partition, if a request with this `serial` still applies to it.
    pub(super) fn current(
        &mut self,
        partition: &TopicPartition,
        serial: u64,
    ) -> Option<&mut PartitionState> {
        self.assigned
            .get_mut(partition)
            .filter(|assigned| assigned.serial == serial)
    }

    /// Returns whether the consumer has subscribed, but is not in a generation of its group.
    pub(super) fn is_waiting_to_join(&self) -> bool {
        self.subscription.is_group_managed() && self.member.generation < 0
    }

    /// Returns the subscription whose metadata the consumer has to keep up to date.
    pub(super) fn watched(&self) -> Subscription {
        match &self.subscription {
            Subscription::Topics(topics) => Subscription::Topics(topics | &self.group_topics),
            other => other.clone(),
        }
    }

    fn new_serial(&mut self) -> u64 {
        self.next_serial += 1;
        self.next_serial
    }

    /// Replaces the assignment. Partitions that stay keep their positions.
    pub(super) fn assign(&mut self, partitions: impl IntoIterator<Item = TopicPartition>) {
        let mut next = BTreeMap::new();
        let hook_state = if self.has_hook && self.subscription.is_group_managed() {
            HookState::NotNotified
        } else {
            HookState::Done
        };

        for partition in partitions {
            let assigned = match self.assigned.remove(&partition) {
                Some(assigned) if !assigned.revoking => assigned,
                _ => PartitionState {
                    hook_state,
                    ..PartitionState::new(self.new_serial())
                },
            };
            next.insert(partition, assigned);
        }

        // Partitions still in the old map were removed from the assignment.
        self.losses += u64::from(!self.assigned.is_empty());
        for partition in std::mem::replace(&mut self.assigned, next).keys() {
            self.seen_epochs.forget(partition);
        }
        self.drop_stale();
        self.record_topics
            .retain(|_, topics| topics.iter().any(|topic| topic.strong_count() > 0));
    }

    /// Adds one partition to the assignment, discarding any previous state.
    pub(super) fn add(&mut self, partition: TopicPartition) {
        self.seen_epochs.forget(&partition);
        let assigned = PartitionState::new(self.new_serial());
        self.assigned.insert(partition, assigned);
    }

    pub(super) fn remove(&mut self, partition: &TopicPartition) {
        self.assigned.remove(partition);
        self.seen_epochs.forget(partition);
        self.drop_stale();
    }

    /// Returns a partition's oldest response, and moves the position past it.
    pub(super) fn take_oldest_fetch(
        &mut self,
        partition: &TopicPartition,
    ) -> Option<CompletedFetch> {
        let assigned = self
            .assigned
            .get_mut(partition)
            .filter(|assigned| assigned.buffered > 0)?;
        let at = self
            .buffer
            .iter()
            .position(|fetched| fetched.serial == assigned.serial)?;
        let fetched = self.buffer.remove(at)?;

        assigned.buffered -= 1;
        assigned.offset = fetched
            .end()
            .map_or(assigned.offset, |end| end.max(assigned.offset));
        assigned.offset_epoch = fetched.end_epoch().or(assigned.offset_epoch);
        Some(fetched)
    }

    /// Returns the partitions whose topic was recreated since their position was set. Positions
    /// without a topic id adopt the id in `metadata`.
    ///
    /// A different topic id is not proof, because a broker with stale metadata may report an old
    /// id. The position is therefore kept while its leader still serves it.
    pub(super) fn recreated_partitions(&mut self, metadata: &Metadata) -> Vec<TopicPartition> {
        let mut recreated = Vec::new();
        for (partition, assigned) in &mut self.assigned {
            let id = metadata
                .topic(&partition.topic)
                .map(|topic| topic.id)
                .filter(|id| !id.is_zero() && *id != assigned.topic_id);
            let Some(id) = id else { continue };

            let leader_is_gone = |(leader, _)| !metadata.brokers.contains_key(&leader);
            if assigned.topic_id.is_zero() || assigned.position().is_none() {
                assigned.topic_id = id;
                assigned.leader = None;
            } else if assigned.buffered == 0 && assigned.leader.is_none_or(leader_is_gone) {
                // The position is only reset after the buffered records are delivered.
                recreated.push(partition.clone());
            }
        }
        recreated
    }

    /// Discards all positions, because a recreated cluster has replaced theirs. A seek to the
    /// beginning, the end or a time that is not resolved yet still applies.
    pub(super) fn move_to_cluster(&mut self, incarnation: u64) {
        self.incarnation = incarnation;
        self.seen_epochs = SeenEpochs::default();

        let partitions: Vec<TopicPartition> = self.assigned.keys().cloned().collect();
        for partition in partitions {
            let need = match self.assigned[&partition].need {
                FetchPrerequisite::Find(SeekTarget::AfterOutOfRange { .. }) => {
                    FetchPrerequisite::Committed
                }
                FetchPrerequisite::Find(target) => FetchPrerequisite::Find(target),
                _ => FetchPrerequisite::Committed,
            };
            self.clear_position(&partition, need);
            if let Some(assigned) = self.assigned.get_mut(&partition) {
                assigned.is_recreated = true;
            }
        }
    }

    /// Drops the buffered responses that were requested before a seek or an assignment change.
    fn drop_stale(&mut self) {
        let assigned = &self.assigned;
        self.buffer.retain(|fetched| {
            assigned
                .get(&fetched.partition)
                .is_some_and(|state| state.serial == fetched.serial)
        });
    }

    /// Sets a partition's position. Returns false if the partition is not assigned.
    pub(super) fn seek(
        &mut self,
        partition: &TopicPartition,
        offset: i64,
        epoch: Option<i32>,
    ) -> bool {
        let is_assigned = self.restart(partition, FetchPrerequisite::Nothing, offset, epoch);
        self.seen_epochs
            .note(partition, Uuid::ZERO, epoch.filter(|_| is_assigned));
        is_assigned
    }

    /// Clears a partition's position until `need` is met. Returns false if it is not assigned.
    pub(super) fn clear_position(
        &mut self,
        partition: &TopicPartition,
        need: FetchPrerequisite,
    ) -> bool {
        self.restart(partition, need, -1, None)
    }

    /// Gives a partition a new position and serial, and drops its buffered records and its error.
    /// Returns false if the partition is not assigned.
    fn restart(
        &mut self,
        partition: &TopicPartition,
        need: FetchPrerequisite,
        offset: i64,
        epoch: Option<i32>,
    ) -> bool {
        let serial = self.new_serial();
        let Some(assigned) = self.assigned.get_mut(partition) else {
            return false;
        };

        *assigned = PartitionState {
            need,
            offset,
            offset_epoch: epoch,
            fetch_offset: offset,
            // After a seek back, the records from the new position on have to be processed again.
            stored: assigned
                .stored
                .take()
                .filter(|stored| stored.offset <= offset),
            min_stored_offset: assigned.min_stored_offset.min(offset).max(0),
            record_topic: assigned.record_topic.take().filter(|_| offset >= 0),
            paused: assigned.paused,
            revoking: assigned.revoking,
            hook_state: assigned.hook_state,
            position_wanted: assigned.position_wanted,
            high_watermark: assigned.high_watermark,
            log_start_offset: assigned.log_start_offset,
            ..PartitionState::new(serial)
        };

        self.drop_stale();
        true
    }

    /// Adds a response to the buffer, and moves the partition's fetch offset past it.
    pub(super) fn push(&mut self, mut fetched: CompletedFetch) {
        let Some(end) = fetched.end() else { return };
        if let Some(assigned) = self.current(&fetched.partition, fetched.serial) {
            assigned.fetch_offset = end.max(assigned.fetch_offset);
            assigned.buffered += 1;
            let is_first = assigned.record_topic.is_none();
            fetched.topic = Arc::clone(assigned.record_topic.get_or_insert(fetched.topic));

            if is_first && self.commits_stored_offsets {
                let topics = self.record_topics.entry(fetched.partition.clone());
                let topics = topics.or_default();
                topics.retain(|topic| topic.strong_count() > 0);
                topics.push(Arc::downgrade(&fetched.topic));
            }
            self.buffer.push_back(fetched);
        }
    }

    /// Returns whether `topic` is an allocation that this consumer gave to the partition's records.
    pub(super) fn is_record_topic(&self, partition: &TopicPartition, topic: &Arc<str>) -> bool {
        let mut known = self.record_topics.get(partition).into_iter().flatten();
        known.any(|known| std::ptr::addr_eq(known.as_ptr(), Arc::as_ptr(topic)))
    }

    /// Returns up to `max` records and moves the positions past them. Returns a stored error
    /// first, and an error in the data only if there are no records before it.
    pub(super) fn take(&mut self, max: usize) -> Result<Vec<ConsumerRecord>, ConsumerError> {
        let mut records = Vec::new();
        self.take_each(max, |fetched| {
            let record = fetched.next()?;
            Ok(record.map(|record| {
                records.push(record);
                1
            }))
        })?;
        Ok(records)
    }

    /// As [`State::take`], but passes borrowed records to `visit`, in whole batches, until there
    /// are at least `enough`. Returns their number.
    pub(super) fn visit(
        &mut self,
        enough: usize,
        visit: &mut RecordVisitor<'_>,
    ) -> Result<usize, ConsumerError> {
        self.take_each(enough, |fetched| fetched.visit_batch(visit))
    }

    /// Calls `step` on buffered responses until the record counts it returns reach `enough`.
    fn take_each(
        &mut self,
        enough: usize,
        mut step: impl FnMut(&mut CompletedFetch) -> Result<Option<usize>, BatchError>,
    ) -> Result<usize, ConsumerError> {
        // The poll returns the fatal error, as a lasting one.
        if self.fatal_error.is_some() {
            return Ok(0);
        }
        if let Some(error) = self.take_new_error() {
            return Err(error);
        }

        let mut count = 0;
        // Responses that stay in the buffer, and return to its front in the same order.
        let mut put_aside: VecDeque<CompletedFetch> = VecDeque::new();
        let mut failure = None;

        while count < enough
            && let Some(mut fetched) = self.buffer.pop_front()
        {
            let Some(assigned) = self
                .assigned
                .get_mut(&fetched.partition)
                .filter(|state| state.serial == fetched.serial)
            else {
                continue;
            };

            // A partition's records stay in order, so no response overtakes one that is put aside.
            let is_behind_another = || {
                put_aside
                    .iter()
                    .any(|other| other.partition == fetched.partition)
            };
            if assigned.paused || assigned.revoking || is_behind_another() {
                put_aside.push_back(fetched);
                continue;
            }

            let used_up = loop {
                if count >= enough {
                    break false;
                }
                match step(&mut fetched) {
                    Ok(Some(taken)) => count += taken,
                    Ok(None) => break true,
                    Err(error) => {
                        let (offset, _) = fetched.position();
                        failure = Some(ConsumerError::Corrupt {
                            partition: fetched.partition.clone(),
                            offset,
                            error,
                        });
                        break true;
                    }
                }
            };

            let (offset, epoch) = fetched.position();
            assigned.offset = offset;
            assigned.offset_epoch = epoch.or(assigned.offset_epoch);
            if let Some(error) = failure.take() {
                let partition = fetched.partition.clone();
                let epoch = assigned.offset_epoch;
                // Every poll refetches the corrupt batch until the caller seeks past it.
                self.seek(&partition, offset, epoch);
                if let Some(assigned) = self.assigned.get_mut(&partition) {
                    assigned.fail(error);
                }
                break;
            }

            if used_up {
                assigned.buffered -= 1;
            } else {
                put_aside.push_front(fetched);
                break;
            }
        }

        while let Some(fetched) = put_aside.pop_back() {
            self.buffer.push_front(fetched);
        }

        match count {
            0 => self.take_new_error().map_or(Ok(0), Err),
            count => Ok(count),
        }
    }

    /// Returns the offsets to commit: the known positions, or the stored offsets.
    pub(super) fn positions(&self) -> Positions {
        let known = self.assigned.iter().filter_map(|(partition, assigned)| {
            let offset = if self.commits_stored_offsets {
                assigned.stored.clone()
            } else {
                assigned.position()
            };
            let position = Position {
                offset: offset?,
                topic_id: assigned.topic_id,
            };
            Some((partition.clone(), position))
        });
        known.collect()
    }
}
