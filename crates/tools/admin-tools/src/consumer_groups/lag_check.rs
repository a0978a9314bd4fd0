//! Runs `--status`, and checks lag against `--max` and `--max-age`. `--wait` repeats the check, and
//! so does `--catch-up`, which adds the end offsets of the first sample as a limit.
//!
//! Invariant: the exit code is 0 only if the upper bound of the lag is within the limits, and 1
//! only if the lower bound is not. Otherwise it is 3.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Usage, is_broken_pipe, one_line};
use ottla_cli::output::printable;
use ottla_cli::session::Session;
use ottla_cli::time;
use ottla_client_core::admin::Admin;
use ottla_client_core::lag::Position;
use ottla_client_core::with_latency_allowance;
use ottla_wire::common::topic_partition::TopicPartition;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::report::print_lag;
use super::selection::GroupSelection;
use crate::counts::pluralize;
use crate::group_status::counting::count_offsets;
use crate::group_status::{GroupStatus, PartitionStatus, duration_text};
use crate::group_tools::behavior::Behavior;

/// The exit code if the lag cannot be determined, as in `ottla health`.
pub(super) const EXIT_UNKNOWN: Exit = Exit(3);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const MAX_FAILURES_SHOWN: usize = 10;

pub(super) struct LagLimits {
    records: Option<u64>,
    age_ms: Option<i64>,
    wait: Duration,
    /// With `--catch-up`, the end offset of each partition in the first sample that had it.
    targets: Option<BTreeMap<TopicPartition, i64>>,
}

/// Why a group fails the check, and the exit code for that reason.
struct Violation {
    exit: Exit,
    reason: String,
}

impl LagLimits {
    /// Parses the flags of a check. Returns `None` if none of them was given.
    pub(super) fn read(options: &Options) -> Result<Option<LagLimits>, Usage> {
        let age_ms = parse_duration_ms(options, "max-age")?;
        let wait_ms = parse_duration_ms(options, "wait")?;
        let catch_up_ms = parse_duration_ms(options, "catch-up")?;
        let mut records = options.parsed("max")?;

        if records.is_none() && age_ms.is_none() && catch_up_ms.is_none() {
            if wait_ms.is_none() {
                return Ok(None);
            }
            // `--wait` alone waits until there is no lag.
            records = Some(0);
        }

        let wait = Duration::from_millis(wait_ms.or(catch_up_ms).unwrap_or(0).unsigned_abs());
        Ok(Some(LagLimits {
            records,
            age_ms,
            wait,
            targets: catch_up_ms.map(|_| BTreeMap::new()),
        }))
    }

    /// Samples the groups, with the details that only a check needs.
    async fn sample(
        &mut self,
        admin: &Admin,
        selection: &mut GroupSelection<'_>,
    ) -> anyhow::Result<Vec<GroupStatus>> {
        let mut groups = selection.sample().await?;
        selection
            .sampler
            .lookups
            .first_records(admin, &mut groups)
            .await;

        let mut failures = 0;
        for group in &mut groups {
            // Further failures change neither the exit code nor the messages, so need no fetch.
            let is_thorough = failures < MAX_FAILURES_SHOWN
                && self.exceeded_max(group.offset_lag().min()).is_some();
            count_offsets(admin, group, is_thorough).await;
            failures += usize::from(self.excess_records(group).is_some());

            let listed = group
                .partitions
                .iter()
                .map(|(partition, status)| (partition, status.position.log.end));
            let uncommitted = group
                .uncommitted
                .iter()
                .map(|(partition, position)| (partition, position.log.end));
            for (partition, end) in listed.chain(uncommitted) {
                if let (Some(targets), Some(end)) = (&mut self.targets, end) {
                    targets.entry(partition.clone()).or_insert(end);
                }
            }
        }
        Ok(groups)
    }

    /// Returns a violation if the group's lag exceeds a limit or may do so.
    fn violation(&self, group: &GroupStatus) -> Option<Violation> {
        let exceeded = self
            .excess_records(group)
            .or_else(|| self.excess_age(group))
            .or_else(|| self.missed_target(group, |status| !status.may_have_transactions()));
        let (exit, reason) = match exceeded {
            Some(reason) => (Exit::FAILURE, reason),
            None => (EXIT_UNKNOWN, self.possible_excess(group)?),
        };

        let mut reason = format!("group '{}' {reason}", group.name);
        if exit == EXIT_UNKNOWN && !group.uncommitted.is_empty() {
            let partitions = pluralize(group.uncommitted.len(), "partition");
            reason += &format!("; it has never committed in {partitions} with records");
        }
        if let Some(text) = group.unassigned_topic_text() {
            reason += &format!("; {text}, and 'ottla lag' can check the others with -t");
        }
        Some(Violation { exit, reason })
    }

    /// Returns `--max` if this lag is higher.
    fn exceeded_max(&self, records: i64) -> Option<u64> {
        self.records.filter(|max| records.unsigned_abs() > *max)
    }

    /// Describes a lag whose lower bound is above `--max`, if there is one.
    fn excess_records(&self, group: &GroupStatus) -> Option<String> {
        let max = self.exceeded_max(group.unread_records().min())?;
        Some(format!("{}, more than --max {max}", records_text(group)))
    }

    fn excess_age(&self, group: &GroupStatus) -> Option<String> {
        let age_ms = group.lag_ms()?;
        let max_ms = self.age_ms.filter(|max_ms| age_ms > *max_ms)?;
        let newest = group
            .behind_newest_text()
            .map_or(String::new(), |text| format!(" ({text})"));
        Some(format!(
            "is {} behind{newest}, more than --max-age {}",
            duration_text(age_ms),
            duration_text(max_ms)
        ))
    }

    /// Returns the end offset that `--catch-up` waits for.
    fn target(&self, partition: &TopicPartition) -> Option<i64> {
        self.targets.as_ref()?.get(partition).copied()
    }

    /// Names a partition in which the group has not reached the target of `--catch-up`. Removed
    /// records count as unread in the partitions that `counts_removed` selects.
    fn missed_target(
        &self,
        group: &GroupStatus,
        counts_removed: fn(&PartitionStatus) -> bool,
    ) -> Option<String> {
        group.partitions.iter().find_map(|(partition, status)| {
            let target = self.target(partition)?;
            let mut reached = status.position.committed?;
            if status.removed_records() == 0 || !counts_removed(status) {
                reached = reached_offset(&status.position)?;
            }
            (reached < target).then(|| {
                format!("is at offset {reached} of {partition}, and has to reach {target}")
            })
        })
    }

    /// Describes an upper bound that is unknown or not within the limits, if there is one.
    fn possible_excess(&self, group: &GroupStatus) -> Option<String> {
        let Some(records) = group.unread_records().max else {
            let reason = match group.unread() {
                Some(_) => "has partitions with an unknown lag",
                None => "has an unknown lag",
            };
            return Some(reason.to_owned());
        };

        if let Some(max) = self.exceeded_max(records) {
            return Some(format!(
                "{}, which may be more than --max {max}",
                records_text(group)
            ));
        }
        for (partition, position) in &group.uncommitted {
            if let Some(target) = self.target(partition)
                && reached_offset(position) < Some(target)
            {
                return Some(format!(
                    "may not have reached offset {target} of {partition}"
                ));
            }
        }
        self.missed_target(group, |_| true)
            .or_else(|| self.possible_excess_age(group).map(str::to_owned))
    }

    fn possible_excess_age(&self, group: &GroupStatus) -> Option<&'static str> {
        let max_ms = self.age_ms?;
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
            Some("has missed deleted records of unknown age")
        } else if has_compacted(group) && !is_running {
            Some("has missed compacted records of unknown age")
        } else if committed.any(may_be_older) {
            Some("has unread records of unknown age")
        } else if group.uncommitted.iter().any(|(_, it)| may_be_older(it)) {
            Some("may have unread records older than --max-age")
        } else {
            None
        }
    }

    /// Returns violations, exceeded limits first. Skips groups without offsets and assignments
    /// unless `are_named`.
    fn violations(&self, groups: &[GroupStatus], are_named: bool) -> Vec<Violation> {
        let is_used = |(_, status): &(_, PartitionStatus)| {
            status.member.is_some() || status.position.committed.is_some()
        };
        let mut checked = groups
            .iter()
            .filter(|group| are_named || group.partitions.iter().any(is_used))
            .peekable();
        if checked.peek().is_none() {
            return vec![Violation {
                exit: EXIT_UNKNOWN,
                reason: "there is no group with committed offsets to check".to_owned(),
            }];
        }

        let mut violations: Vec<_> = checked.filter_map(|group| self.violation(group)).collect();
        violations.sort_by_key(|violation| violation.exit.0);
        violations
    }
}

/// Returns the offset up to which everything has been read. A consumer need not commit past markers
/// and aborted records, so those count as read.
fn reached_offset(position: &Position) -> Option<i64> {
    Some(position.log.end? - position.unread()?)
}

fn has_deleted(group: &GroupStatus) -> bool {
    group
        .partitions
        .iter()
        .any(|(_, it)| it.deleted_records() > 0)
}

fn has_compacted(group: &GroupStatus) -> bool {
    group
        .partitions
        .iter()
        .any(|(_, it)| it.counts.compacted > 0)
}

/// Returns a string such as `has a lag of 3 to 8 including deleted records`.
fn records_text(group: &GroupStatus) -> String {
    let lag = group.unread_records();
    let range = match lag.max {
        Some(max) if lag.is_partial() => format!("{} to {max}", lag.min()),
        _ => lag.text(),
    };

    let including = if has_compacted(group) {
        " including compacted records"
    } else if has_deleted(group) {
        " including deleted records"
    } else {
        ""
    };
    format!("has a lag of {range}{including}")
}

fn parse_duration_ms(options: &Options, flag: &str) -> Result<Option<i64>, Usage> {
    let parse =
        |text| time::duration_ms(text).map_err(|reason| Usage(format!("--{flag}: {reason}")));
    options.value(flag)?.map(parse).transpose()
}

pub(super) async fn run(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
    mut limits: Option<LagLimits>,
) -> anyhow::Result<Exit> {
    let mut selection = GroupSelection::new(session, behavior, options, admin);
    let has_named_groups = options.has("group");
    let groups = match &mut limits {
        Some(limits) => {
            wait_for_limits(session, admin, &mut selection, limits, has_named_groups).await?
        }
        None => {
            session
                .with_progress("Reading offsets", selection.sample())
                .await?
        }
    };

    let printed = print_lag(session, behavior, options, &groups);
    if let Err(error) = printed.and_then(|()| Ok(session.out.flush()?)) {
        if !is_broken_pipe(&error) {
            return Err(error);
        }
        // A closed pipe, as with `head`, must not turn a failed check into exit code 0.
        session.out = Box::new(std::io::sink());
    }

    let Some(limits) = limits else {
        if groups.is_empty() && !session.quiet() {
            session.warn(if options.has("topic") {
                "no group reads this topic"
            } else {
                "there are no groups"
            });
        }
        return Ok(Exit::SUCCESS);
    };

    let violations = limits.violations(&groups, has_named_groups);
    for violation in violations.iter().take(MAX_FAILURES_SHOWN) {
        session.warn(&violation.reason);
    }
    if violations.len() > MAX_FAILURES_SHOWN {
        session.warn(format_args!(
            "{} groups failed the lag check in total",
            violations.len()
        ));
    }

    Ok(violations.first().map_or(Exit::SUCCESS, |first| first.exit))
}

/// Samples the groups until they are within the limits or the wait ends. Returns the last sample.
async fn wait_for_limits(
    session: &Session,
    admin: &Admin,
    selection: &mut GroupSelection<'_>,
    limits: &mut LagLimits,
    are_named: bool,
) -> anyhow::Result<Vec<GroupStatus>> {
    let deadline = Instant::now() + limits.wait;

    // Raise the lookup limits, so that the exit code does not depend on lookup speed.
    selection.sampler.lookups.timeout = admin.cluster().call_timeout();
    selection.sampler.lookups.max_bytes = usize::MAX;
    selection.suggests_names = limits.wait <= POLL_INTERVAL;

    let mut sample = session
        .with_progress("Reading offsets", limits.sample(admin, selection))
        .await;
    while Instant::now() < deadline {
        let reason = match &sample {
            Ok(groups) => match limits.violations(groups, are_named).into_iter().next() {
                Some(violation) => violation.reason,
                None => break,
            },
            // After a deployment, the group may not exist yet, and a broker may be restarting.
            Err(error) => one_line(error),
        };

        let next_sample = async {
            sleep_until(deadline.min(Instant::now() + POLL_INTERVAL)).await;
            selection.suggests_names = Instant::now() + POLL_INTERVAL >= deadline;
            let allowance = with_latency_allowance(admin.cluster(), POLL_INTERVAL);
            timeout_at(deadline + allowance, limits.sample(admin, selection)).await
        };
        let message = printable(&format!("Waiting: {reason}"));
        if let Ok(next) = session.with_progress(&message, next_sample).await {
            sample = next;
        }
    }
    sample
}
