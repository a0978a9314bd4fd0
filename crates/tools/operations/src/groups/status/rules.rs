//! The rules that decide a group's status.

use ottla_client_core::admin::GroupType;
use ottla_client_core::lag::NextRecord;
use ottla_wire::common::topic_partition::TopicPartition;

use super::commits::MIN_TIMEOUT_MS;
use super::group::{GroupStatus, PartitionStatus};

/// How long a transaction must be open to count as blocking. Short waits are normal.
const BLOCKED_AFTER_MS: i64 = 10_000;
/// A group that has not committed for this long is no longer reported as stopped.
const ABANDONED_AFTER_MS: i64 = 86_400_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    CaughtUp,
    /// The group has unread records, and has members or commits regularly.
    Active,
    /// The group is blocked by an open transaction.
    Blocked,
    /// The group is running, but a committed offset is not advancing despite unread records.
    Stalled,
    /// The group has unread records and no members, and has stopped committing.
    Stopped,
    /// The group has unread records and no members.
    Inactive,
    /// Part of the lag is unknown, or it is unclear whether the application is running.
    Unknown,
}

impl Status {
    pub fn name(self) -> &'static str {
        match self {
            Status::CaughtUp => "caught-up",
            Status::Active => "active",
            Status::Blocked => "blocked",
            Status::Stalled => "stalled",
            Status::Stopped => "stopped",
            Status::Inactive => "inactive",
            Status::Unknown => "unknown",
        }
    }
}

impl PartitionStatus {
    /// Returns how long the partition has had unread records without progress. Unfetchable offsets
    /// may be transaction markers, so they count only after more offsets are appended.
    pub(super) fn stall_duration_ms(&self, now_ms: i64) -> Option<i64> {
        let stall = self.stall?;
        let has_records = self.position.next != NextRecord::Unknown
            || self.position.readable_end() > stall.first_end;
        has_records.then_some(now_ms - stall.since_ms)
    }

    /// Returns the age of the transaction blocking this partition.
    pub(super) fn transaction_age_ms(&self, now_ms: i64) -> Option<i64> {
        match self
            .transaction
            .as_ref()
            .and_then(|transaction| transaction.start_ms)
        {
            Some(start_ms) => Some((now_ms - start_ms).max(0)),
            None => self.position.lag_ms(now_ms),
        }
    }
}

impl GroupStatus {
    /// Returns whether the application commits offsets without joining the group.
    pub fn commits_without_members(&self) -> bool {
        let was_never_joined = self.kind == GroupType::Classic && self.protocol.is_empty();
        self.members().is_empty() && (was_never_joined || self.commits.are_without_members)
    }

    /// Returns whether an application that commits without joining is known to be running.
    pub(super) fn runs_without_members(&self) -> bool {
        self.commits_without_members() && self.commits.are_on_time(self.sampled_ms)
    }

    /// Returns the time since the last commit of a group without members.
    pub fn last_commit_age_ms(&self) -> Option<i64> {
        Some((self.sampled_ms - self.commits.last_ms()?).max(0))
    }

    /// Returns the partition blocked by the oldest open transaction.
    pub(super) fn blocked_partition(&self) -> Option<&(TopicPartition, PartitionStatus)> {
        self.partitions
            .iter()
            .filter(|(_, state)| state.position.is_blocked())
            .max_by_key(|(_, state)| state.transaction_age_ms(self.sampled_ms))
    }

    /// Returns the longest stall and its partition, if it exceeds the stall timeout.
    pub(super) fn stalled_partition(&self) -> Option<(i64, &TopicPartition)> {
        let stalls = self.partitions.iter().filter_map(|(partition, state)| {
            Some((state.stall_duration_ms(self.sampled_ms)?, partition))
        });
        stalls
            .max()
            .filter(|(ms, _)| *ms >= self.commits.timeout_ms())
    }

    /// Returns for how long records have been arriving in a partition where no member has ever
    /// committed, and that partition.
    pub fn uncommitted_partition(&self) -> Option<(i64, &TopicPartition)> {
        self.partitions
            .iter()
            .filter_map(|(partition, state)| {
                Some((self.sampled_ms - state.uncommitted_since_ms?, partition))
            })
            .max()
    }

    /// Returns whether a transaction has blocked the group for at least the stall timeout.
    pub fn is_blocked_for_long(&self) -> bool {
        let age_ms = self
            .blocked_partition()
            .and_then(|(_, state)| state.transaction_age_ms(self.sampled_ms));
        self.status() == Status::Blocked && age_ms >= Some(MIN_TIMEOUT_MS)
    }

    /// Returns whether the group has been observed too briefly to rule out a stall.
    pub fn may_be_stalled(&self) -> bool {
        let is_undecided = |state: &PartitionStatus| {
            state.stall.is_some_and(|stall| {
                stall.began_earlier && self.sampled_ms - stall.since_ms < MIN_TIMEOUT_MS
            })
        };
        let awaits_first_commit = self
            .uncommitted_partition()
            .is_some_and(|(ms, _)| ms < MIN_TIMEOUT_MS);
        awaits_first_commit
            || self
                .partitions
                .iter()
                .any(|(_, state)| state.member.is_some() && is_undecided(state))
    }

    /// Returns whether retention deleted records that a running group had not read. A single offset
    /// may be a transaction marker.
    pub fn is_losing_records(&self) -> bool {
        self.partitions
            .iter()
            .filter(|(_, state)| state.member.is_some() || self.runs_without_members())
            .any(|(_, state)| state.position.deleted() > 1 && state.position.unread() > Some(0))
    }

    fn has_stopped(&self) -> bool {
        // Many clients commit only after consuming, so recent unread records do not imply a stopped
        // client.
        let mut readable = self.positions().filter(|position| !position.is_blocked());
        let has_old_records = readable
            .any(|position| position.lag_ms(self.sampled_ms) >= Some(self.commits.timeout_ms()));

        self.commits.have_stopped(self.sampled_ms)
            && (self.commits.repeat_offsets
                || has_old_records
                || self.stalled_partition().is_some())
    }

    /// Classifies the group. The first rule that applies decides.
    pub fn status(&self) -> Status {
        let lag = self.lag();
        if lag.min() == 0 {
            return if lag.is_partial() {
                Status::Unknown
            } else {
                Status::CaughtUp
            };
        }

        let is_running = !self.members().is_empty() || self.runs_without_members();
        let is_blocked = self.blocked_partition().is_some_and(|(_, state)| {
            state
                .transaction_age_ms(self.sampled_ms)
                .is_none_or(|ms| ms >= BLOCKED_AFTER_MS)
        });

        if !is_running && self.last_commit_age_ms() > Some(ABANDONED_AFTER_MS) {
            Status::Inactive
        } else if self.has_stopped() {
            Status::Stopped
        } else if !is_running && !self.commits_without_members() {
            Status::Inactive
        } else if (is_running || self.commits.interval_ms().is_some())
            && self.stalled_partition().is_some()
        {
            Status::Stalled
        } else if is_blocked {
            Status::Blocked
        } else if is_running {
            Status::Active
        } else {
            Status::Unknown
        }
    }
}
