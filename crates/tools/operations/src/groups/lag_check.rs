//! Checks the lag of groups against limits, and against the end offsets of the first sample.
//!
//! Invariant: a group passes only if the upper bound of its lag is within the limits, and a
//! violation is certain only if the lower bound is not.

use std::collections::BTreeMap;

use ottla_client_core::lag::Position;
use ottla_wire::common::topic_partition::TopicPartition;

use super::error::GroupError;
use super::lag::LagSampler;
use super::status::counting::count_offsets;
use super::status::{GroupStatus, PartitionStatus};

/// The number of failing groups whose records are counted exactly, and so are worth showing.
pub const MAX_FAILURES_SHOWN: usize = 10;

#[derive(Clone, Copy)]
pub struct LagLimits {
    pub records: Option<u64>,
    pub age_ms: Option<i64>,
    /// Whether the groups must reach the end offsets of the first sample.
    pub catches_up: bool,
}

/// Why a group fails the check.
pub struct Violation<'a> {
    pub group: &'a GroupStatus,
    pub reason: Reason,
    /// Whether a limit is known to be exceeded. Otherwise it only may be.
    pub is_certain: bool,
}

pub enum Reason {
    Records {
        max: u64,
    },
    Age {
        age_ms: i64,
        max_ms: i64,
    },
    /// The group has not caught up. `reached` is `None` if it has never committed there.
    Behind {
        partition: TopicPartition,
        reached: Option<i64>,
        target: i64,
    },
    UnknownLag,
    DeletedOfUnknownAge,
    CompactedOfUnknownAge,
    UnreadOfUnknownAge,
    /// A partition without a committed offset has records that may be too old.
    UncommittedMayBeOld,
}

pub struct LagCheck<'a> {
    pub sampler: LagSampler<'a>,
    limits: LagLimits,
    /// The end offset of each partition in the first sample that had it, if groups must catch up.
    targets: BTreeMap<TopicPartition, i64>,
}

impl<'a> LagCheck<'a> {
    pub fn new(mut sampler: LagSampler<'a>, limits: LagLimits) -> LagCheck<'a> {
        // Raise the lookup limits, so that the result does not depend on lookup speed.
        sampler.sampler.lookups.timeout = sampler.admin.cluster().call_timeout();
        sampler.sampler.lookups.max_bytes = usize::MAX;

        LagCheck {
            sampler,
            limits,
            targets: BTreeMap::new(),
        }
    }

    /// Samples the groups, with the details that only a check needs.
    pub async fn sample(&mut self) -> Result<Vec<GroupStatus>, GroupError> {
        let admin = self.sampler.admin;
        let mut groups = self.sampler.sample().await?;
        let lookups = &mut self.sampler.sampler.lookups;
        lookups.first_records(admin, &mut groups).await;

        let mut failures = 0;
        for group in &mut groups {
            // Further failures change neither the result nor the messages, so need no fetch.
            let is_thorough = failures < MAX_FAILURES_SHOWN
                && self.excess_records(group.offset_lag().min()).is_some();
            count_offsets(admin, group, is_thorough).await;
            failures += usize::from(self.excess_records(group.unread_records().min()).is_some());

            let listed = group
                .partitions
                .iter()
                .map(|(partition, status)| (partition, status.position.log.end));
            let uncommitted = group
                .uncommitted
                .iter()
                .map(|(partition, position)| (partition, position.log.end));
            for (partition, end) in listed.chain(uncommitted) {
                if let Some(end) = end.filter(|_| self.limits.catches_up) {
                    self.targets.entry(partition.clone()).or_insert(end);
                }
            }
        }
        Ok(groups)
    }

    /// Returns the violations, the certain ones first, or `None` if there is no group to check.
    /// Groups without offsets and assignments are checked only if they were named.
    pub fn violations<'g>(&self, groups: &'g [GroupStatus]) -> Option<Vec<Violation<'g>>> {
        let are_named = !self.sampler.groups.is_all();
        let is_used = |(_, status): &(_, PartitionStatus)| {
            status.member.is_some() || status.position.committed.is_some()
        };
        let mut checked = groups
            .iter()
            .filter(|group| are_named || group.partitions.iter().any(is_used))
            .peekable();
        checked.peek()?;

        let mut violations: Vec<_> = checked.filter_map(|group| self.violation(group)).collect();
        violations.sort_by_key(|violation| !violation.is_certain);
        Some(violations)
    }

    fn violation<'g>(&self, group: &'g GroupStatus) -> Option<Violation<'g>> {
        let certain = self
            .excess_records(group.unread_records().min())
            .or_else(|| self.excess_age(group))
            .or_else(|| self.missed_target(group, |status| !status.may_have_transactions()));

        Some(Violation {
            group,
            is_certain: certain.is_some(),
            reason: certain.or_else(|| self.possible_excess(group))?,
        })
    }

    fn excess_records(&self, records: i64) -> Option<Reason> {
        let max = self.limits.records?;
        (records.unsigned_abs() > max).then_some(Reason::Records { max })
    }

    fn excess_age(&self, group: &GroupStatus) -> Option<Reason> {
        let (age_ms, max_ms) = (group.lag_ms()?, self.limits.age_ms?);
        (age_ms > max_ms).then_some(Reason::Age { age_ms, max_ms })
    }

    /// Finds a partition in which the group has not caught up. Removed records count as unread in
    /// the partitions that `counts_removed` selects.
    fn missed_target(
        &self,
        group: &GroupStatus,
        counts_removed: fn(&PartitionStatus) -> bool,
    ) -> Option<Reason> {
        group.partitions.iter().find_map(|(partition, status)| {
            let target = *self.targets.get(partition)?;
            let mut reached = status.position.committed?;
            if status.removed_records() == 0 || !counts_removed(status) {
                reached = reached_offset(&status.position)?;
            }
            (reached < target).then(|| Reason::Behind {
                partition: partition.clone(),
                reached: Some(reached),
                target,
            })
        })
    }

    /// Finds an upper bound that is unknown or not within the limits.
    fn possible_excess(&self, group: &GroupStatus) -> Option<Reason> {
        let Some(records) = group.unread_records().max else {
            return Some(Reason::UnknownLag);
        };
        if let Some(reason) = self.excess_records(records) {
            return Some(reason);
        }

        for (partition, position) in &group.uncommitted {
            if let Some(&target) = self.targets.get(partition)
                && reached_offset(position) < Some(target)
            {
                return Some(Reason::Behind {
                    partition: partition.clone(),
                    reached: None,
                    target,
                });
            }
        }
        self.missed_target(group, |_| true)
            .or_else(|| self.possible_excess_age(group))
    }

    fn possible_excess_age(&self, group: &GroupStatus) -> Option<Reason> {
        let max_ms = self.limits.age_ms?;
        let may_be_older = |position: &Position| {
            position
                .lag_ms(group.sampled_ms)
                .is_none_or(|ms| ms > max_ms)
        };
        let mut committed = group.positions().filter(|it| it.committed.is_some());

        // Compaction also overtakes a running consumer between two commits.
        let is_running = !group.members().is_empty()
            || group.last_commit_age_ms().is_some_and(|ms| ms <= max_ms);

        if has_deleted(group) {
            Some(Reason::DeletedOfUnknownAge)
        } else if has_compacted(group) && !is_running {
            Some(Reason::CompactedOfUnknownAge)
        } else if committed.any(may_be_older) {
            Some(Reason::UnreadOfUnknownAge)
        } else if group.uncommitted.iter().any(|(_, it)| may_be_older(it)) {
            Some(Reason::UncommittedMayBeOld)
        } else {
            None
        }
    }
}

/// Returns the offset up to which everything has been read. A consumer need not commit past markers
/// and aborted records, so those count as read.
fn reached_offset(position: &Position) -> Option<i64> {
    Some(position.log.end? - position.unread()?)
}

/// Returns whether retention has deleted records that the group had not read.
pub fn has_deleted(group: &GroupStatus) -> bool {
    group
        .partitions
        .iter()
        .any(|(_, it)| it.deleted_records() > 0)
}

/// Returns whether compaction has removed records that the group had not read.
pub fn has_compacted(group: &GroupStatus) -> bool {
    group
        .partitions
        .iter()
        .any(|(_, it)| it.counts.compacted > 0)
}
