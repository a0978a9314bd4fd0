//! Decides which series each group gets, so that a scrape stays within `metrics.max.group.series`.
//!
//! Invariant: if all series fit, every group gets all of them.

use std::cmp::Reverse;

use ottla_data_plane::coordinators::group::GroupSummary;

/// A group without members is active for this long after a commit. The alerts look back as far.
const ACTIVE_MS: i64 = 24 * 3600 * 1000;
const SERIES_PER_TOPIC: usize = 6;
const SERIES_PER_PARTITION: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Detail {
    /// The group only counts towards the sums of all such groups.
    Summed,
    Topics,
    Partitions,
}

pub(super) fn offset_count(group: &GroupSummary) -> usize {
    group.offsets.iter().map(|(_, offsets)| offsets.len()).sum()
}

/// Returns the groups with their detail, the most recently used first. Active groups are served
/// before the others, and the series by topic, which alerts need, before those by partition.
pub(super) fn choose(
    groups: &[GroupSummary],
    per_partition: bool,
    mut series_left: usize,
    now_ms: i64,
) -> Vec<(&GroupSummary, Detail)> {
    let last_used_ms = |group: &GroupSummary| match group.members {
        0 => group.last_commit_ms,
        _ => i64::MAX,
    };
    let mut try_reserve = |series: usize| {
        let fits = series <= series_left;
        if fits {
            series_left -= series;
        }
        fits
    };

    // The id keeps the choice among groups with members the same from scrape to scrape.
    let mut chosen: Vec<_> = groups.iter().map(|group| (group, Detail::Summed)).collect();
    chosen.sort_by_key(|&(group, _)| (Reverse(last_used_ms(group)), &group.group_id));
    let active = chosen.partition_point(|(group, _)| last_used_ms(group) > now_ms - ACTIVE_MS);

    let (active, idle) = chosen.split_at_mut(active);
    for class in [active, idle] {
        for (group, detail) in class.iter_mut() {
            if try_reserve(1 + SERIES_PER_TOPIC * group.offsets.len()) {
                *detail = Detail::Topics;
            }
        }
        for (group, detail) in class {
            if per_partition
                && *detail == Detail::Topics
                && try_reserve(SERIES_PER_PARTITION * offset_count(group))
            {
                *detail = Detail::Partitions;
            }
        }
    }
    chosen
}

#[cfg(test)]
mod tests {
    use ottla_coordinator::group::GroupType;

    use super::Detail::{Partitions, Summed, Topics};
    use super::*;

    #[test]
    fn active_groups_keep_their_series_longest() {
        let now_ms = 10 * ACTIVE_MS;
        // Each has 7 series without its partitions, and 10 for them.
        let groups = [("old", 0, 0), ("stopped", 0, now_ms), ("running", 1, 0)].map(
            |(id, members, last_commit_ms)| GroupSummary {
                group_id: id.to_owned(),
                group_type: GroupType::Classic,
                state: "Stable",
                members,
                last_commit_ms,
                offsets: vec![("t".to_owned(), (0..5).map(|index| (index, 0)).collect())],
            },
        );
        let details = |per_partition, max_series| {
            let chosen = choose(&groups, per_partition, max_series, now_ms);
            let (groups, details): (Vec<_>, Vec<_>) = chosen.into_iter().unzip();
            let ids = groups.iter().map(|group| &group.group_id);
            assert!(ids.eq(["running", "stopped", "old"]));
            details
        };

        assert_eq!(details(true, 51), [Partitions; 3]);
        assert_eq!(details(true, 50), [Partitions, Partitions, Topics]);
        assert_eq!(details(true, 34), [Partitions, Partitions, Summed]);
        assert_eq!(details(true, 17), [Topics, Topics, Summed]);
        assert_eq!(details(true, 0), [Summed; 3]);
        assert_eq!(details(false, 51), [Topics; 3]);
    }
}
