//! A snapshot of one group's members, offsets and lag, with totals.

use std::collections::BTreeSet;

use ottla_client_core::admin::{ConsumerGroupDescription, GroupState, GroupType};
use ottla_client_core::lag::{LogOffsets, Position};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::topic_partition::TopicPartition;

use super::commits::CommitTimes;
use super::lag::Lag;
use super::trend::{Rates, Trend};

#[derive(Clone, Debug, Default)]
pub struct Member {
    pub id: String,
    pub client_id: String,
    pub host: String,
    pub instance_id: Option<String>,
    pub assignment: BTreeSet<TopicPartition>,
}

#[derive(Clone, Debug)]
pub(super) struct OpenTransaction {
    pub(super) transactional_id: String,
    pub(super) start_ms: Option<i64>,
}

/// A period in which a partition had unread offsets and its committed offset did not move.
#[derive(Clone, Copy, Debug)]
pub(super) struct StallPeriod {
    pub(super) since_ms: i64,
    /// Whether the stall began before the first sample, at an unknown time.
    pub(super) began_earlier: bool,
    /// The end of the readable offsets at `since_ms`.
    pub(super) first_end: Option<i64>,
}

/// What the batch headers show about a partition's unread offsets. Only lag checks look it up.
#[derive(Clone, Copy, Debug, Default)]
pub struct OffsetCounts {
    /// The offsets before the next record, if compaction has removed some of them.
    pub compacted: i64,
    /// The offsets before the next record, if their batches could not be fetched.
    pub(super) unexplained: i64,
    /// The offsets after the next record that compaction has removed.
    pub(super) missing: i64,
    /// The markers and aborted records after the next record.
    pub(super) non_records: i64,
    pub(super) has_transactions: bool,
}

#[derive(Clone, Debug, Default)]
pub struct PartitionStatus {
    pub position: Position,
    pub leader_epoch: Option<i32>,
    /// An index into the group's members.
    pub member: Option<usize>,
    /// The transaction that blocks the group on this partition, if its coordinator identified it.
    pub(super) transaction: Option<OpenTransaction>,
    pub(super) stall: Option<StallPeriod>,
    /// When records first arrived while the partition had a member but no committed offset.
    pub(super) uncommitted_since_ms: Option<i64>,
    pub counts: OffsetCounts,
}

#[derive(Clone, Debug)]
pub struct GroupStatus {
    pub name: String,
    pub kind: GroupType,
    /// Empty if no member has ever joined.
    pub protocol: String,
    pub state: GroupState,
    /// `None` until the group has been described.
    pub members: Option<Vec<Member>>,
    /// The partitions that have a member or a stored offset, even a negative one, in order.
    pub partitions: Vec<(TopicPartition, PartitionStatus)>,
    /// The partitions of its topics that may have records but have no committed offset, in order.
    /// Each has the position of a consumer that starts at the beginning, which is the worst case.
    pub uncommitted: Vec<(TopicPartition, Position)>,
    /// Whether the first unread records were fetched. If false, only offsets are known.
    pub is_inspected: bool,
    pub sampled_ms: i64,
    /// When the last member left, if that is known.
    pub(super) empty_since_ms: Option<i64>,
    /// The largest difference in time between a partition's next record and its newest one. It is
    /// looked up only if the next record is old.
    pub(super) behind_newest_ms: Option<i64>,
    pub(super) commits: CommitTimes,
    pub(super) trend: Trend,
}

impl From<ConsumerGroupDescription> for GroupStatus {
    fn from(group: ConsumerGroupDescription) -> GroupStatus {
        let members = group.members.into_iter().map(|member| Member {
            id: member.member_id,
            client_id: member.client_id,
            host: member.host,
            instance_id: member.group_instance_id,
            assignment: member.assignment,
        });
        let protocol = if group.is_simple_consumer_group {
            ""
        } else {
            "consumer"
        };

        GroupStatus {
            members: Some(members.collect()),
            ..GroupStatus::new(
                group.group_id,
                group.type_,
                protocol.to_owned(),
                group.state,
            )
        }
    }
}

impl GroupStatus {
    pub(super) fn new(
        name: String,
        kind: GroupType,
        protocol: String,
        state: GroupState,
    ) -> GroupStatus {
        GroupStatus {
            name,
            kind,
            protocol,
            state,
            members: None,
            partitions: Vec::new(),
            uncommitted: Vec::new(),
            is_inspected: false,
            sampled_ms: SystemClock::new().now_ms(),
            empty_since_ms: None,
            behind_newest_ms: None,
            commits: CommitTimes::default(),
            trend: Trend::default(),
        }
    }

    pub fn members(&self) -> &[Member] {
        self.members.as_deref().unwrap_or_default()
    }

    pub fn member_of(&self, partition: &PartitionStatus) -> Option<&Member> {
        self.members().get(partition.member?)
    }

    pub(super) fn partition(&self, partition: &TopicPartition) -> Option<&PartitionStatus> {
        let index = self
            .partitions
            .binary_search_by(|(other, _)| other.cmp(partition))
            .ok()?;
        Some(&self.partitions[index].1)
    }

    pub fn positions(&self) -> impl Iterator<Item = &Position> + Clone {
        self.partitions
            .iter()
            .map(|(_, partition)| &partition.position)
    }

    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.partitions
            .chunk_by(|(one, _), (other, _)| one.topic == other.topic)
            .map(|same| same[0].0.topic.as_str())
    }

    pub fn reads(&self, topic: &str) -> bool {
        self.partitions
            .binary_search_by(|(partition, _)| partition.topic.as_str().cmp(topic))
            .is_ok()
    }

    /// Drops all other partitions. Returns whether any partition is left.
    pub fn retain(&mut self, is_kept: &dyn Fn(&TopicPartition) -> bool) -> bool {
        self.partitions.retain(|(partition, _)| is_kept(partition));
        self.uncommitted.retain(|(partition, _)| is_kept(partition));
        !self.partitions.is_empty()
    }

    /// Returns this status restricted to one topic, or `None` if the group does not consume it.
    pub fn for_topic(&self, topic: &str) -> Option<GroupStatus> {
        let mut group = self.reads(topic).then(|| self.clone())?;
        group.retain(&|partition| partition.topic == topic);
        Some(group)
    }

    /// Returns this status restricted to each of its topics, without the members' assignments.
    pub fn split_by_topic(&self) -> Vec<GroupStatus> {
        // Copying all partitions for each topic would take quadratic time.
        let mut shared = self.clone();
        shared.retain(&|_| false);
        for member in shared.members.iter_mut().flatten() {
            member.assignment.clear();
        }

        let part = |topic| GroupStatus {
            partitions: of_topic(&self.partitions, topic),
            uncommitted: of_topic(&self.uncommitted, topic),
            ..shared.clone()
        };
        self.topics().map(part).collect()
    }

    /// Returns the total lag as Kafka's tool computes it.
    pub fn offset_lag(&self) -> Lag {
        // A partition that never had a record has no lag, even without a committed offset.
        let lag = |position: &Position| {
            position
                .offset_lag()
                .or(position.log.end.filter(|end| *end == 0))
        };
        Lag::sum(self.positions().map(lag))
    }

    /// Returns the bounds of the group's lag. A partition without a committed offset adds between
    /// nothing and its size, because only the consumer knows where it starts.
    pub fn lag(&self) -> Lag {
        if !self.is_inspected {
            return self.offset_lag();
        }

        let is_unbounded = |position: &Position| {
            position.log.end.is_none() || position.offset_lag().is_some_and(i64::is_negative)
        };
        let known = self.unread();
        let mut max = None;
        if !self.partitions.is_empty() && !self.positions().any(is_unbounded) {
            let mut sizes = self.uncommitted.iter().map(|(_, worst)| worst.unread());
            max = sizes.try_fold(known.unwrap_or(0), |sum, size| {
                Some(sum.saturating_add(size?))
            });
        }

        Lag {
            total: known.or(max.filter(|max| *max == 0)),
            max,
        }
    }

    /// Returns the lag to display: the unread offsets if they were looked up, otherwise Kafka's
    /// lag.
    pub fn lag_in(&self, position: &Position) -> Lag {
        match position.offset_lag() {
            Some(0..) if self.is_inspected => position.unread().into(),
            None => Lag {
                total: None,
                max: from_start(position.log).unread(),
            },
            lag => lag.into(),
        }
    }

    /// Returns the sum of the known unread offset counts, or `None` if none is known.
    pub fn unread(&self) -> Option<i64> {
        self.positions()
            .filter(|position| position.committed.is_some())
            .filter_map(Position::unread)
            .reduce(i64::saturating_add)
    }

    /// Returns the number of offsets that were deleted before the group read them.
    pub fn deleted(&self) -> i64 {
        self.positions()
            .map(Position::deleted)
            .fold(0, i64::saturating_add)
    }

    /// Returns the age of the oldest unread record that is known.
    pub fn lag_ms(&self) -> Option<i64> {
        let committed = self
            .positions()
            .filter(|position| position.committed.is_some());
        Position::max_lag_ms(committed, self.sampled_ms)
    }

    pub fn rates(&self) -> Rates {
        let mut rates = self.trend.rates(self.commits.interval_ms());

        // Progress on other partitions must not hide a stuck one.
        let is_stuck = self.partitions.iter().any(|(_, partition)| {
            partition
                .stall
                .is_some_and(|stall| self.sampled_ms - stall.since_ms >= self.commits.timeout_ms())
        });
        if is_stuck {
            rates.seconds_to_catch_up = rates.seconds_to_catch_up.filter(|seconds| *seconds > 0.0);
        }
        rates
    }

    pub fn lag_graph(&self) -> String {
        self.trend.graph()
    }
}

/// Returns the position of a consumer that starts at the beginning of the log.
pub(super) fn from_start(log: LogOffsets) -> Position {
    Position {
        committed: Some(log.start.unwrap_or(0)),
        log,
        ..Position::default()
    }
}

fn of_topic<T: Clone>(sorted: &[(TopicPartition, T)], topic: &str) -> Vec<(TopicPartition, T)> {
    let start = sorted.partition_point(|(partition, _)| *partition.topic < *topic);
    let end = sorted.partition_point(|(partition, _)| *partition.topic <= *topic);
    sorted[start..end].to_vec()
}
