//! Tests for status and trend, on samples with a simulated clock.

use ottla_client_core::lag::{LogOffsets, NextRecord, UnreadRecord};

use super::samples::{finish_sample, group, record, sample_every_second};
use super::{GroupStatus, Member, Status, duration_text};

/// Returns each status with the second at which it begins.
fn status_changes(samples: &[GroupStatus]) -> Vec<(usize, Status)> {
    let mut statuses: Vec<_> = samples
        .iter()
        .map(GroupStatus::status)
        .enumerate()
        .collect();
    statuses.dedup_by_key(|(_, status)| *status);
    statuses
}

#[test]
fn a_member_is_stalled_only_by_a_record_that_it_could_process() {
    let at = |next| status_changes(&sample_every_second(true, 200, |_| (10, 12, next)));
    assert_eq!(
        at(record(10, 0)),
        [(0, Status::Active), (60, Status::Stalled)]
    );
    assert_eq!(at(NextRecord::Nothing), [(0, Status::CaughtUp)]);
    assert_eq!(at(NextRecord::Unknown), [(0, Status::Active)]);
    let retry = NextRecord::Readable(UnreadRecord {
        offset: 10,
        retry_at_ms: Some(90_000),
        ..UnreadRecord::default()
    });
    assert_eq!(at(retry), [(0, Status::Active), (150, Status::Stalled)]);
    let growing = sample_every_second(true, 200, |second| (10, 12 + second, NextRecord::Unknown));
    assert_eq!(
        status_changes(&growing),
        [(0, Status::Active), (60, Status::Stalled)]
    );
}

#[test]
fn a_job_without_members_has_stopped_after_three_missed_checkpoints_and_at_least_a_minute() {
    let job = |interval: i64| {
        status_changes(&sample_every_second(false, 3000, |second| {
            let committed = second.min(1500) / interval * interval;
            (committed, second + 1, record(committed, committed))
        }))
    };
    assert_eq!(
        job(2),
        [
            (0, Status::Unknown),
            (8, Status::Active),
            (1516, Status::Unknown),
            (1560, Status::Stopped)
        ]
    );
    assert_eq!(
        job(300),
        [
            (0, Status::Unknown),
            (1200, Status::Active),
            (2400, Status::Stopped)
        ]
    );
}

#[test]
fn tolerates_uneven_and_bursty_flink_commits() {
    for (period_ms, within) in [(6000, &[0, 2000][..]), (10_000, &[0, 5, 9, 14])] {
        let mut commits = super::commits::CommitTimes::default();
        (0..5)
            .flat_map(|period| within.iter().map(move |ms| period * period_ms + ms))
            .for_each(|at_ms| commits.add(at_ms));
        assert!(
            commits.are_on_time(5 * period_ms) && commits.have_stopped(5 * period_ms + 60_000),
            "{commits:?}"
        );
    }
}

#[test]
fn reset_offsets_and_idle_topics_are_not_reported() {
    assert_eq!(
        status_changes(&sample_every_second(false, 200, |_| (0, 5, record(0, 0)))),
        [(0, Status::Unknown)]
    );
    let idle = sample_every_second(false, 520, |second| {
        (
            second.min(10),
            second.min(10) + i64::from(second >= 500),
            record(10, 500),
        )
    });
    assert_eq!(
        status_changes(&idle),
        [(0, Status::CaughtUp), (500, Status::Unknown)]
    );
}

#[test]
fn resets_neither_hide_a_stopped_job_nor_count_as_a_job() {
    for (reset_to, meanwhile) in [(0, Status::Stopped), (50, Status::Unknown)] {
        let samples = sample_every_second(false, 260, |second| {
            (
                if second < 200 {
                    second.min(10)
                } else {
                    reset_to
                },
                100,
                record(50, 0),
            )
        });
        assert_eq!(
            [199, 230, 260].map(|second| samples[second].status()),
            [Status::Stopped, meanwhile, Status::Stopped]
        );
    }

    let resets = sample_every_second(false, 400, |second| {
        (
            [5, 15, 55].partition_point(|at| *at <= second) as i64,
            100,
            record(50, 0),
        )
    });
    assert_eq!(status_changes(&resets), [(0, Status::Unknown)]);
}

#[test]
fn a_reader_behind_a_transaction_is_blocked_and_never_stalled() {
    let mut blocked = sample_every_second(true, 0, |_| (10, 30, NextRecord::Unknown)).remove(0);
    blocked.partitions[0].1.position.log.stable = Some(10);
    let mut first = finish_sample(blocked.clone(), None, 0);
    first.partitions[0].1.position.next = NextRecord::Blocked(Some(UnreadRecord {
        timestamp: Some(0),
        ..UnreadRecord::default()
    }));

    let later = [5, 30, 100]
        .map(|second| finish_sample(blocked.clone(), Some(&first), second))
        .map(|group| (group.status(), group.is_blocked_for_long()));
    assert_eq!(
        later,
        [
            (Status::Active, false),
            (Status::Blocked, false),
            (Status::Blocked, true)
        ]
    );

    // A job that commits on a timer does so even while blocked, so no commits means it died.
    blocked.members = Some(Vec::new());
    first.commits.repeat_offsets = true;
    [1000, 2000, 3000, 4000]
        .into_iter()
        .for_each(|at_ms| first.commits.add(at_ms));
    assert_eq!(
        finish_sample(blocked, Some(&first), 100).status(),
        Status::Stopped
    );
}

#[test]
fn periodic_commits_do_not_distort_the_time_to_catch_up() {
    let estimates = |backlog: i64, read_per_second: i64| -> Vec<Option<f64>> {
        let samples = sample_every_second(true, 60, |second| {
            (
                second / 5 * 5 * read_per_second,
                backlog + second * 300,
                NextRecord::Unknown,
            )
        });
        samples[10..]
            .iter()
            .map(|sample| sample.rates().seconds_to_catch_up)
            .collect()
    };
    assert!(
        estimates(7, 300)
            .iter()
            .all(|seconds| *seconds == Some(0.0))
    );
    assert!(
        estimates(100_000, 300)
            .iter()
            .chain(&estimates(7, 0))
            .all(Option::is_none)
    );
    assert_eq!(estimates(100_000, 1300).last(), Some(&Some(40.0)));
}

#[test]
fn a_first_commit_and_an_offline_partition_are_not_progress() {
    let first = finish_sample(group("g", &[(Some(0), 100), (None, 5000)]), None, 0);
    let second = finish_sample(
        group("g", &[(Some(0), 100), (Some(4000), 5000)]),
        Some(&first),
        1,
    );
    let mut offline = group("g", &[(Some(1), 100), (Some(4000), 5000)]);
    offline.partitions[1].1.position.log = LogOffsets::default();
    for rates in [
        second.rates(),
        finish_sample(offline, Some(&second), 2).rates(),
    ] {
        assert_eq!(
            (rates.consumed_per_second, rates.seconds_to_catch_up),
            (None, None)
        );
    }
}

#[test]
fn a_range_has_no_estimate_until_every_partition_has_a_commit() {
    let last_sample = |other: Option<i64>| {
        let mut previous = None;
        for second in 0..60 {
            let mut group = group("g", &[(Some(second * 3), 500), (other, 20_000)]);
            group.is_inspected = true;
            previous = Some(finish_sample(group, previous.as_ref(), second));
        }
        previous.unwrap()
    };

    let partial = last_sample(None);
    assert_eq!(
        partial.lag().range_text(|lag| lag.to_string()),
        "323..20323"
    );
    assert_eq!(partial.rates().consumed_per_second, Some(3.0));
    assert_eq!(
        (&*partial.eta_text(), partial.lag_graph().trim()),
        ("-", "")
    );
    assert_eq!(last_sample(Some(20_000)).eta_text(), "1m 48s");
}

#[test]
fn durations_have_two_units() {
    assert_eq!(
        [200, 40_000, 65_000, 7_500_000, 180_000_000].map(duration_text),
        ["1s", "40s", "1m 5s", "2h 5m", "2d 2h"]
    );
}

#[test]
fn a_lack_of_progress_is_stated_as_a_fact() {
    let member = sample_every_second(true, 240, |_| (10, 12, record(10, 0)));
    let job = sample_every_second(false, 250, |second| (second.min(10), 100, record(50, 0)));
    assert_eq!((member[59].idle_text(), job[30].idle_text()), (None, None));

    let mut left = GroupStatus {
        is_inspected: true,
        ..group("g", &[(Some(10), 12)])
    };
    let never_seen_with_members = finish_sample(left.clone(), None, 0);
    assert_eq!(never_seen_with_members.idle_text(), None);
    for (previous, second) in [(Some(&member[0]), 1), (None, 121), (None, 241)] {
        left = finish_sample(left.clone(), previous.or(Some(&left)), second);
    }

    for (group, status, fact) in [
        (&member[240], Status::Stalled, "offset unchanged for 4m 0s"),
        (&job[250], Status::Stopped, "no commit for 4m 0s"),
        (&left, Status::Inactive, "no members for 4m 0s"),
    ] {
        assert_eq!(group.status(), status);
        assert!(group.summary().ends_with(fact), "{}", group.summary());

        let text = format!("{} {:?}", group.summary(), group.notes()).to_lowercase();
        for word in ["stalled", "stopped", "restart", "delete", "problem"] {
            assert!(!text.contains(word), "{text}");
        }
    }
}

#[test]
fn a_missing_first_commit_counts_from_the_arrival_of_a_record() {
    let mut previous = None;
    let mut observe = |second, committed, end| {
        let mut group = group("g", &[(committed, end)]);
        group.is_inspected = true;
        group.members = Some(vec![Member::default()]);
        group.partitions[0].1.member = Some(0);

        let group = finish_sample(group, previous.as_ref(), second);
        let group = previous.insert(group);
        (group.may_be_stalled(), group.idle_text())
    };

    assert_eq!(observe(0, None, 5), (false, None));
    assert_eq!(observe(100, None, 5), (false, None));
    assert_eq!(observe(101, None, 6), (true, None));
    assert_eq!(
        observe(161, None, 6),
        (false, Some("no first commit for 1m 0s".to_owned()))
    );
    assert_eq!(observe(162, Some(6), 6), (false, None));
}
