//! Runs `--status`, and checks lag against `--max` and `--max-age`. `--wait` repeats the check.
//!
//! Invariant: the exit code is 0 only if the lag is known to be within the limits.

use std::io::Write;
use std::time::Duration;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Usage, is_broken_pipe};
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_cli::time;
use ottla_client::admin::Admin;
use ottla_client::internal::with_latency_allowance;
use ottla_wire::internal::SharedSort;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::describe::print_offsets;
use super::rows;
use super::selection::{GroupSelection, STATUS_FLAGS};
use crate::group_status::{GroupStatus, duration_text};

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

impl LagLimits {
    pub(super) fn read(options: &Options) -> Result<Option<LagLimits>, Usage> {
        let duration = |flag: &str| {
            options
                .value(flag)?
                .map(|text| {
                    time::duration_ms(text).map_err(|reason| Usage(format!("--{flag}: {reason}")))
                })
                .transpose()
        };
        let (age_ms, wait_ms) = (duration("max-age")?, duration("wait")?);
        let records = options
            .parsed("max")?
            .or((wait_ms.is_some() && age_ms.is_none()).then_some(0));
        let wait = Duration::from_millis(wait_ms.unwrap_or(0).unsigned_abs());
        Ok(
            (records.is_some() || age_ms.is_some()).then_some(LagLimits {
                records,
                age_ms,
                wait,
            }),
        )
    }

    /// Returns an exit code and reason if the group's lag exceeds a limit or is unknown.
    fn violation(self, group: &GroupStatus) -> Option<(Exit, String)> {
        // Count deleted records as lag, so that retention cannot make a failing check pass.
        let records = group
            .unread()
            .unwrap_or(0)
            .saturating_add(group.deleted())
            .unsigned_abs();
        let is_age_known = group.deleted() == 0
            && group
                .positions()
                .all(|it| it.lag_ms(group.sampled_ms).is_some());
        let (exit, reason) = if let Some(max) = self.records.filter(|max| records > *max) {
            let deleted = if group.deleted() > 0 {
                " including deleted records"
            } else {
                ""
            };
            (
                Exit::FAILURE,
                format!("has a lag of {records}{deleted}, more than --max {max}"),
            )
        } else if let Some((age, max)) = group
            .lag_ms()
            .zip(self.age_ms)
            .filter(|(age, max)| age > max)
        {
            (
                Exit::FAILURE,
                format!(
                    "is {} behind, more than --max-age {}",
                    duration_text(age),
                    duration_text(max)
                ),
            )
        } else if group.unread().is_none() && group.lag().is_partial {
            (EXIT_UNKNOWN, "has an unknown lag".to_owned())
        } else if group.lag().is_partial {
            (
                EXIT_UNKNOWN,
                "has partitions with an unknown lag".to_owned(),
            )
        } else if self.age_ms.is_some() && !is_age_known {
            (
                EXIT_UNKNOWN,
                format!(
                    "has {} records of unknown age",
                    if group.deleted() > 0 {
                        "missed deleted"
                    } else {
                        "unread"
                    }
                ),
            )
        } else {
            return None;
        };
        Some((exit, format!("group '{}' {reason}", group.name)))
    }

    /// Returns violations, exceeded limits first. Skips groups without partitions unless
    /// `are_named`.
    fn violations(self, groups: &[GroupStatus], are_named: bool) -> Vec<(Exit, String)> {
        let mut checked = groups
            .iter()
            .filter(|group| are_named || !group.partitions.is_empty())
            .peekable();
        if checked.peek().is_none() {
            return vec![(
                EXIT_UNKNOWN,
                "there is no group with committed offsets to check".to_owned(),
            )];
        }
        let mut violations: Vec<_> = checked.filter_map(|group| self.violation(group)).collect();
        violations.shared_sort_by_key(|(exit, _)| exit.0);
        violations
    }
}

pub(super) async fn run(
    session: &mut Session,
    options: &Options,
    admin: &Admin,
    limits: Option<LagLimits>,
) -> anyhow::Result<Exit> {
    let mut selection = GroupSelection::new(session, options, admin);
    let deadline = Instant::now() + limits.map_or(Duration::ZERO, |limits| limits.wait);
    if limits.is_some() {
        // Raise the lookup limits, so that the exit code does not depend on lookup speed.
        (
            selection.tracker.lookups.timeout,
            selection.tracker.lookups.max_bytes,
        ) = (admin.cluster().call_timeout(), usize::MAX);
    }
    let violations = |groups: &[GroupStatus]| {
        limits
            .map(|limits| limits.violations(groups, options.has("group")))
            .unwrap_or_default()
    };
    let mut sample = session
        .with_progress("Reading offsets", selection.sample())
        .await;
    while Instant::now() < deadline {
        // After a deployment, the group may not exist yet, and a broker may be restarting.
        let reason = match &sample {
            Ok(groups) => violations(groups)
                .into_iter()
                .next()
                .map(|(_, reason)| reason),
            Err(error) => Some(ottla_cli::exit::one_line(error)),
        };
        let Some(reason) = reason else { break };
        let next = async {
            sleep_until(deadline.min(Instant::now() + POLL_INTERVAL)).await;
            timeout_at(
                deadline + with_latency_allowance(admin.cluster(), POLL_INTERVAL),
                selection.sample(),
            )
            .await
        };
        sample = session
            .with_progress(
                &ottla_cli::output::printable(&format!("Waiting: {reason}")),
                next,
            )
            .await
            .unwrap_or(sample);
    }
    let groups = sample?;
    if let Err(error) = print(session, options, &groups) {
        if !is_broken_pipe(&error) {
            return Err(error);
        }
        // A closed pipe, as with `head`, must not turn a failed check into exit code 0.
        session.out = Box::new(std::io::sink());
    }
    let violations = violations(&groups);
    violations
        .iter()
        .take(MAX_FAILURES_SHOWN)
        .for_each(|(_, reason)| session.warn(reason));
    if violations.len() > MAX_FAILURES_SHOWN {
        session.warn(format_args!(
            "{} groups failed the lag check in total",
            violations.len()
        ));
    }
    if groups.is_empty() && limits.is_none() && !session.quiet() {
        session.warn(if options.has("topic") {
            "no group reads this topic"
        } else {
            "there are no groups"
        });
    }
    Ok(violations.first().map_or(Exit::SUCCESS, |(exit, _)| *exit))
}

fn print(session: &mut Session, options: &Options, groups: &[GroupStatus]) -> anyhow::Result<()> {
    if session.format() == Format::Plain && STATUS_FLAGS.iter().any(|flag| options.has(flag)) {
        groups.iter().try_for_each(|group| {
            session
                .out
                .write_all(rows::status_text(group, None, false).as_bytes())
        })?;
    } else {
        print_offsets(session, groups, options.has("verbose"))?;
    }
    Ok(session.out.flush()?)
}
