//! Tracks the commit times of a group without members. Flink, for example, never joins its group,
//! so its commits are the only sign that it is running.

/// The shortest time without progress after which a group counts as stalled or stopped.
pub(super) const MIN_TIMEOUT_MS: i64 = 60_000;
/// How long a result from the offsets topic is reused, unless the group has stopped.
const RECHECK_MS: i64 = 10_000;
/// The minimum number of commits to infer an interval. Fewer may be resets by an operator.
pub(super) const MIN_COMMITS_FOR_INTERVAL: usize = 4;
const MAX_COMMITS_KEPT: usize = 8;
/// Commits within this window count as one.
const MERGE_WINDOW_MS: i64 = 1000;
/// The minimum delay before a commit counts as late. Flink commits only when a poll returns, which
/// takes 10 seconds when idle.
const MIN_LATE_MS: i64 = 15_000;

#[derive(Clone, Debug, Default)]
pub(super) struct CommitTimes {
    /// The times of the last commits, the oldest first.
    times: Vec<i64>,
    /// Whether the group commits even when it has read nothing.
    pub(super) repeat_offsets: bool,
    /// Whether the last commits were all made while the group had no members.
    pub(super) are_without_members: bool,
    /// When the offsets topic was last read for this group.
    checked_ms: Option<i64>,
}

impl CommitTimes {
    /// Records a commit. Callers skip commits that rewind an offset, because those are resets.
    pub(super) fn add(&mut self, at_ms: i64) {
        let is_separate = self
            .last_ms()
            .is_none_or(|last| at_ms - last >= MERGE_WINDOW_MS);
        if is_separate {
            self.times.push(at_ms);
        }
        if self.times.len() > MAX_COMMITS_KEPT {
            self.times.remove(0);
        }
    }

    /// Merges commits read from the offsets topic, which may cover less history than the samples.
    pub(super) fn merge(&mut self, found: CommitTimes, now_ms: i64) {
        if found.times.len() >= self.times.len().min(MIN_COMMITS_FOR_INTERVAL) {
            *self = found;
        } else if let Some(last) = found.last_ms() {
            self.add(last);
        }
        self.checked_ms = Some(now_ms);
    }

    /// Returns whether to read the offsets topic again, which is not done for an abandoned group.
    pub(super) fn needs_check(&self, now_ms: i64) -> bool {
        let Some(checked_ms) = self.checked_ms else {
            return true;
        };

        let pause_ms = if self.have_stopped(checked_ms) {
            MIN_TIMEOUT_MS
        } else {
            RECHECK_MS
        };
        let was_recent = self
            .last_ms()
            .is_some_and(|last| checked_ms - last < 60 * self.timeout_ms());
        now_ms - checked_ms >= pause_ms && was_recent
    }

    pub(super) fn last_ms(&self) -> Option<i64> {
        self.times.last().copied()
    }

    /// Estimates the commit interval from the second longest gap; the longest may be a restart.
    pub(super) fn interval_ms(&self) -> Option<i64> {
        if self.times.len() < MIN_COMMITS_FOR_INTERVAL {
            return None;
        }

        let mut gaps: Vec<i64> = self
            .times
            .windows(2)
            .map(|pair| pair[1] - pair[0])
            .collect();
        gaps.sort_unstable();
        gaps.into_iter().nth_back(1)
    }

    /// Returns how long the group may go without a commit. Checkpoints can be many minutes apart.
    pub(super) fn timeout_ms(&self) -> i64 {
        MIN_TIMEOUT_MS.max(3 * self.interval_ms().unwrap_or(0))
    }

    /// Returns whether the group committed regularly and then stopped.
    pub(super) fn have_stopped(&self, now_ms: i64) -> bool {
        self.interval_ms().is_some()
            && self
                .last_ms()
                .is_some_and(|last| now_ms - last >= self.timeout_ms())
    }

    /// Returns whether commits were arriving at their usual interval when last checked.
    pub(super) fn are_on_time(&self, now_ms: i64) -> bool {
        let Some((last, interval)) = self.last_ms().zip(self.interval_ms()) else {
            return false;
        };

        let known_until = self
            .checked_ms
            .filter(|checked| now_ms - checked < RECHECK_MS)
            .unwrap_or(now_ms);
        known_until - last <= MIN_LATE_MS.max(3 * interval) && !self.have_stopped(now_ms)
    }
}
