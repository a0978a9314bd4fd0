//! Runs `--status`, and checks lag against `--max` and `--max-age`. `--wait` repeats the check.
//!
//! Invariant: the exit code is 0 only if the lag is known to be within the limits.

use std::io::Write;
use std::time::Duration;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Usage, is_broken_pipe, one_line};
use ottla_cli::output::{Format, printable};
use ottla_cli::session::Session;
use ottla_cli::time;
use ottla_client::admin::Admin;
use ottla_client::internal::with_latency_allowance;
use ottla_wire::internal::SharedSort;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::report::print_offsets;
use super::rows;
use super::selection::{GroupSelection, STATUS_FLAGS};
use crate::group_status::{GroupStatus, duration_text};
use crate::group_tools::behavior::Behavior;

/// The exit code if the lag cannot be determined, as in `ottla health`.
pub(super) const EXIT_UNKNOWN: Exit = Exit(3);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const MAX_FAILURES_SHOWN: usize = 10;

#[derive(Clone, Copy)]
pub(super) struct LagLimits {
    records: Option<u64>,
    age_ms: Option<i64>,
    wait: Duration,
}

/// Why a group fails the check, and the exit code for that reason.
struct Violation {
    exit: Exit,
    reason: String,
}

impl LagLimits {
    /// Parses `--max`, `--max-age` and `--wait`. Returns `None` if none of them was given.
    pub(super) fn read(options: &Options) -> Result<Option<LagLimits>, Usage> {
        let age_ms = parse_duration_ms(options, "max-age")?;
        let wait_ms = parse_duration_ms(options, "wait")?;
        let mut records = options.parsed("max")?;

        if records.is_none() && age_ms.is_none() {
            if wait_ms.is_none() {
                return Ok(None);
            }
            // `--wait` alone waits until there is no lag.
            records = Some(0);
        }

        let wait = Duration::from_millis(wait_ms.unwrap_or(0).unsigned_abs());
        Ok(Some(LagLimits {
            records,
            age_ms,
            wait,
        }))
    }

    /// Returns a violation if the group's lag exceeds a limit or is unknown.
    fn violation(self, group: &GroupStatus) -> Option<Violation> {
        let (exit, reason) = match self.exceeded_limit(group) {
            Some(reason) => (Exit::FAILURE, reason),
            None => (EXIT_UNKNOWN, self.unknown_lag(group)?.to_owned()),
        };
        let reason = format!("group '{}' {reason}", group.name);
        Some(Violation { exit, reason })
    }

    fn exceeded_limit(self, group: &GroupStatus) -> Option<String> {
        // Count deleted records as lag, so that retention cannot make a failing check pass.
        let unread = group.unread().unwrap_or(0);
        let records = unread.saturating_add(group.deleted()).unsigned_abs();
        if let Some(max) = self.records
            && records > max
        {
            let deleted = if group.deleted() > 0 {
                " including deleted records"
            } else {
                ""
            };
            return Some(format!(
                "has a lag of {records}{deleted}, more than --max {max}"
            ));
        }

        let age_ms = group.lag_ms()?;
        let max_ms = self.age_ms.filter(|max_ms| age_ms > *max_ms)?;
        Some(format!(
            "is {} behind, more than --max-age {}",
            duration_text(age_ms),
            duration_text(max_ms)
        ))
    }

    /// Returns why the group cannot be shown to be within the limits.
    fn unknown_lag(self, group: &GroupStatus) -> Option<&'static str> {
        if group.lag().is_partial {
            return Some(match group.unread() {
                None => "has an unknown lag",
                Some(_) => "has partitions with an unknown lag",
            });
        }

        let has_unknown_age = group
            .positions()
            .any(|it| it.lag_ms(group.sampled_ms).is_none());
        match self.age_ms {
            Some(_) if group.deleted() > 0 => Some("has missed deleted records of unknown age"),
            Some(_) if has_unknown_age => Some("has unread records of unknown age"),
            _ => None,
        }
    }

    /// Returns violations, exceeded limits first. Skips groups without partitions unless
    /// `are_named`.
    fn violations(self, groups: &[GroupStatus], are_named: bool) -> Vec<Violation> {
        let mut checked = groups
            .iter()
            .filter(|group| are_named || !group.partitions.is_empty())
            .peekable();
        if checked.peek().is_none() {
            return vec![Violation {
                exit: EXIT_UNKNOWN,
                reason: "there is no group with committed offsets to check".to_owned(),
            }];
        }

        let mut violations: Vec<_> = checked.filter_map(|group| self.violation(group)).collect();
        violations.shared_sort_by_key(|violation| violation.exit.0);
        violations
    }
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
    limits: Option<LagLimits>,
) -> anyhow::Result<Exit> {
    let mut selection = GroupSelection::new(session, behavior, options, admin);
    let are_named = options.has("group");
    let groups = match limits {
        Some(limits) => wait_for_limits(session, admin, &mut selection, limits, are_named).await?,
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

    let violations = limits.violations(&groups, are_named);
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

/// Samples the groups until they are within the limits or `--wait` ends. Returns the last sample.
async fn wait_for_limits(
    session: &Session,
    admin: &Admin,
    selection: &mut GroupSelection<'_>,
    limits: LagLimits,
    are_named: bool,
) -> anyhow::Result<Vec<GroupStatus>> {
    let deadline = Instant::now() + limits.wait;

    // Raise the lookup limits, so that the exit code does not depend on lookup speed.
    selection.sampler.lookups.timeout = admin.cluster().call_timeout();
    selection.sampler.lookups.max_bytes = usize::MAX;

    let mut sample = session
        .with_progress("Reading offsets", selection.sample())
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
            let allowance = with_latency_allowance(admin.cluster(), POLL_INTERVAL);
            timeout_at(deadline + allowance, selection.sample()).await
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
