//! Repeats a check of the lag until it passes or the wait ends, and words the result.
//!
//! Invariant: the exit code is 0 only if the upper bound of the lag is within the limits, and 1
//! only if the lower bound is not. Otherwise it is 3.

use std::time::Duration;

use ottla_cli::exit::{Exit, one_line};
use ottla_cli::output::printable;
use ottla_cli::session::Session;
use ottla_client_core::with_latency_allowance;
use ottla_operations::groups::lag::LagSampler;
use ottla_operations::groups::lag_check::{
    LagCheck, LagLimits, MAX_FAILURES_SHOWN, Reason, Violation, has_compacted, has_deleted,
};
use ottla_operations::groups::status::{GroupStatus, duration_text};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::group_tools::connection::Connected;
use crate::group_tools::errors::worded;
use ottla_wire::common::errors::pluralize;

/// The exit code if the lag cannot be determined, as in `ottla health`.
pub(super) const EXIT_UNKNOWN: Exit = Exit(3);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The result of a check.
pub(super) struct Verdict {
    exit: Exit,
    /// Why groups fail the check, the certain reasons first.
    reasons: Vec<String>,
}

/// Samples the groups until they are within the limits or the wait ends. Returns the last sample.
pub(super) async fn run(
    session: &Session,
    tool: Connected<'_>,
    sampler: LagSampler<'_>,
    limits: LagLimits,
    wait: Duration,
) -> anyhow::Result<(Vec<GroupStatus>, Verdict)> {
    let deadline = Instant::now() + wait;
    let mut check = LagCheck::new(sampler, limits);
    check.sampler.suggests_names = wait <= POLL_INTERVAL;

    let mut sample = session
        .with_progress("Reading offsets", check.sample())
        .await;
    loop {
        let judged = sample
            .map(|groups| (Verdict::new(check.violations(&groups)), groups))
            .map_err(|error| worded(tool.behavior, error));
        let reason = match &judged {
            Ok((verdict, _)) => verdict.reasons.first().cloned(),
            // After a deployment, the group may not exist yet, and a broker may be restarting.
            Err(error) => Some(one_line(error)),
        };
        let last = judged.map(|(verdict, groups)| (groups, verdict));
        let Some(reason) = reason.filter(|_| Instant::now() < deadline) else {
            return last;
        };

        let next_sample = async {
            sleep_until(deadline.min(Instant::now() + POLL_INTERVAL)).await;
            check.sampler.suggests_names = Instant::now() + POLL_INTERVAL >= deadline;
            let allowance = with_latency_allowance(tool.admin.cluster(), POLL_INTERVAL);
            timeout_at(deadline + allowance, check.sample()).await
        };
        let message = printable(&format!("Waiting: {reason}"));
        match session.with_progress(&message, next_sample).await {
            Ok(next) => sample = next,
            Err(_) => return last,
        }
    }
}

impl Verdict {
    fn new(violations: Option<Vec<Violation<'_>>>) -> Verdict {
        let Some(violations) = violations else {
            return Verdict {
                exit: EXIT_UNKNOWN,
                reasons: vec!["there is no group with committed offsets to check".to_owned()],
            };
        };

        Verdict {
            exit: match violations.first() {
                None => Exit::SUCCESS,
                Some(first) if first.is_certain => Exit::FAILURE,
                Some(_) => EXIT_UNKNOWN,
            },
            reasons: violations.iter().map(violation_text).collect(),
        }
    }

    pub(super) fn print(self, session: &mut Session) -> Exit {
        for reason in self.reasons.iter().take(MAX_FAILURES_SHOWN) {
            session.warn(reason);
        }
        if self.reasons.len() > MAX_FAILURES_SHOWN {
            let count = self.reasons.len();
            session.warn(format_args!("{count} groups failed the lag check in total"));
        }
        self.exit
    }
}

fn violation_text(violation: &Violation<'_>) -> String {
    let group = violation.group;
    let reason = match &violation.reason {
        Reason::Records { max } if violation.is_certain => {
            &format!("{}, more than --max {max}", records_text(group))
        }
        Reason::Records { max } => &format!(
            "{}, which may be more than --max {max}",
            records_text(group)
        ),
        Reason::Age { age_ms, max_ms } => {
            let newest = group.behind_newest_text().map(|text| format!(" ({text})"));
            &format!(
                "is {} behind{}, more than --max-age {}",
                duration_text(*age_ms),
                newest.unwrap_or_default(),
                duration_text(*max_ms)
            )
        }
        Reason::Behind {
            partition,
            reached,
            target,
        } => &match reached {
            Some(at) => format!("is at offset {at} of {partition}, and has to reach {target}"),
            None => format!("may not have reached offset {target} of {partition}"),
        },
        Reason::UnknownLag if group.unread().is_some() => "has partitions with an unknown lag",
        Reason::UnknownLag => "has an unknown lag",
        Reason::DeletedOfUnknownAge => "has missed deleted records of unknown age",
        Reason::CompactedOfUnknownAge => "has missed compacted records of unknown age",
        Reason::UnreadOfUnknownAge => "has unread records of unknown age",
        Reason::UncommittedMayBeOld => "may have unread records older than --max-age",
    };

    let mut text = format!("group '{}' {reason}", group.name);
    if !violation.is_certain && !group.uncommitted.is_empty() {
        let partitions = pluralize(group.uncommitted.len(), "partition");
        text += &format!("; it has never committed in {partitions} with records");
    }
    if let Some(unassigned) = group.unassigned_topic_text() {
        text += &format!("; {unassigned}, and 'ottla lag' can check the others with -t");
    }
    text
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
