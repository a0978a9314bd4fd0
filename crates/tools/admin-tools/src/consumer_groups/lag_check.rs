//! Runs `--status`, and checks lag against `--max` and `--max-age`. `--wait` repeats the check, and
//! so does `--catch-up`, which adds the end offsets of the first sample as a limit.
//!
//! Invariant: the exit code is 0 only if the lag is known to be within the limits. The exception is
//! a partition that has a member but no committed offset, because librdkafka never commits in a
//! partition that has given it no record.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Usage, is_broken_pipe, one_line};
use ottla_cli::output::{Format, printable};
use ottla_cli::session::Session;
use ottla_cli::time;
use ottla_client::admin::Admin;
use ottla_client::internal::with_latency_allowance;
use ottla_wire::common::topic_partition::TopicPartition;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::report::print_offsets;
use super::rows;
use super::selection::{GroupSelection, STATUS_FLAGS};
use crate::group_status::compaction::count_compacted;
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
        for group in &mut groups {
            count_compacted(admin, group).await;

            for (partition, status) in &group.partitions {
                if let (Some(targets), Some(end)) = (&mut self.targets, status.position.log.end) {
                    targets.entry(partition.clone()).or_insert(end);
                }
            }
        }
        Ok(groups)
    }

    /// Returns a violation if the group's lag exceeds a limit or is unknown.
    fn violation(&self, group: &GroupStatus, is_final: bool) -> Option<Violation> {
        let exceeded = self
            .excess_records(group)
            .or_else(|| self.excess_age(group))
            .or_else(|| self.missed_target(group));
        let (exit, reason) = match exceeded {
            Some(reason) => (Exit::FAILURE, reason),
            None => (EXIT_UNKNOWN, self.unknown_lag(group, is_final)?.to_owned()),
        };

        let mut reason = format!("group '{}' {reason}", group.name);
        if let Some(text) = group.unassigned_topic_text() {
            reason += &format!("; {text}, and 'ottla lag' can check the others with -t");
        }
        Some(Violation { exit, reason })
    }

    /// Describes a lag above `--max`, if there is one.
    fn excess_records(&self, group: &GroupStatus) -> Option<String> {
        // Count removed records as lag, so that neither retention nor compaction can make a failing
        // check pass.
        let compacted = compacted(group);
        let removed = group.deleted().saturating_add(compacted);
        let records = removed.saturating_add(group.unread().unwrap_or(0));
        let max = self.records.filter(|max| records.unsigned_abs() > *max)?;

        let including = match (removed, compacted) {
            (0, _) => "",
            (_, 0) => " including deleted records",
            _ => " including compacted records",
        };
        Some(format!(
            "has a lag of {records}{including}, more than --max {max}"
        ))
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

    /// Names a partition in which the group has not reached the target of `--catch-up`.
    fn missed_target(&self, group: &GroupStatus) -> Option<String> {
        group.partitions.iter().find_map(|(partition, status)| {
            let target = *self.targets.as_ref()?.get(partition)?;
            let position = &status.position;

            // A consumer need not commit past markers and aborted records, so those count as read.
            let mut reached = position.committed?;
            if status.compacted == 0 && position.deleted() == 0 {
                reached = position.log.end? - position.unread()?;
            }
            (reached < target).then(|| {
                format!("is at offset {reached} of {partition}, and has to reach {target}")
            })
        })
    }

    /// Returns why the group cannot be shown to be within the limits.
    fn unknown_lag(&self, group: &GroupStatus, is_final: bool) -> Option<&'static str> {
        if group.lag().is_partial {
            if group.unread().is_none() {
                return Some("has an unknown lag");
            }
            if !lacks_only_quiet_partitions(group) {
                return Some("has partitions with an unknown lag");
            }
            // A new group may not have come to these partitions yet, so it gets the whole wait.
            if !is_final {
                return Some("has partitions without a committed offset");
            }
        }

        let max_ms = self.age_ms?;
        let has_unknown_age = group.positions().any(|position| {
            position.committed.is_some() && position.lag_ms(group.sampled_ms).is_none()
        });
        // Compaction also overtakes a running consumer between two commits.
        let is_running = !group.members().is_empty()
            || group.last_commit_age_ms().is_some_and(|ms| ms <= max_ms);

        if group.deleted() > 0 {
            Some("has missed deleted records of unknown age")
        } else if compacted(group) > 0 && !is_running {
            Some("has missed compacted records of unknown age")
        } else {
            has_unknown_age.then_some("has unread records of unknown age")
        }
    }

    /// Returns violations, exceeded limits first. Skips groups without offsets and assignments
    /// unless `are_named`. `is_final` is false while there is time for another sample.
    fn violations(
        &self,
        groups: &[GroupStatus],
        are_named: bool,
        is_final: bool,
    ) -> Vec<Violation> {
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

        let mut violations: Vec<_> = checked
            .filter_map(|group| self.violation(group, is_final))
            .collect();
        violations.sort_by_key(|violation| violation.exit.0);
        violations
    }
}

fn compacted(group: &GroupStatus) -> i64 {
    group
        .partitions
        .iter()
        .map(|(_, status)| status.compacted)
        .sum()
}

/// Returns whether the lag is unknown only where a member has never committed, and no record has
/// been seen to arrive.
fn lacks_only_quiet_partitions(group: &GroupStatus) -> bool {
    let mut quiet = 0;
    for (_, status) in &group.partitions {
        match (status.position.offset_lag(), status.position.log.end) {
            (Some(..0), _) | (_, None) => return false,
            (None, _) if status.member.is_some() && !status.position.log.is_empty() => quiet += 1,
            _ => {}
        }
    }
    group.uncommitted.values().sum::<usize>() == quiet && group.uncommitted_partition().is_none()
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

    if let Err(error) = print(session, behavior, options, &groups) {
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

    let violations = limits.violations(&groups, has_named_groups, true);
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
            Ok(groups) => match limits
                .violations(groups, are_named, false)
                .into_iter()
                .next()
            {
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

fn print(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    groups: &[GroupStatus],
) -> anyhow::Result<()> {
    if session.format() == Format::Plain && STATUS_FLAGS.iter().any(|flag| options.has(flag)) {
        for group in groups {
            let text = rows::status_text(group, None, false);
            session.out.write_all(text.as_bytes())?;
        }
    } else {
        print_offsets(session, behavior, groups, options.has("verbose"))?;
    }
    Ok(session.out.flush()?)
}
