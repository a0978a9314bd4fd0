//! Lists consumer groups, and loads members and lag for the visible groups.

use std::time::Duration;

use ottla_client_core::admin::Admin;
use ottla_operations::groups::Kind;
use ottla_operations::groups::status::{DetailLevel, GroupSampler, GroupStatus, load};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::browse::job::{Context, NeededNames, REFRESH_INTERVAL, Reporter, wait_for_needed_names};

pub(in crate::browse) enum Report {
    Names(Vec<String>),
    Groups(Vec<GroupStatus>),
}

/// Keeps reporting the names of all groups, and the details of those in `wanted`.
pub(in crate::browse) async fn watch(
    context: Context,
    mut wanted: watch::Receiver<NeededNames>,
    reporter: Reporter<Report>,
) {
    let mut next_list_at = Instant::now();
    let mut pause = Duration::ZERO;
    let mut list_problem = None;
    let mut tracker = GroupSampler::new(DetailLevel::Status);
    loop {
        let names = wait_for_needed_names(&mut wanted, pause).await;
        let round_start = Instant::now();
        if round_start >= next_list_at {
            match reporter
                .await_response(context.admin.list_groups(&Kind::Consumer.filter()))
                .await
            {
                Ok(listed) => {
                    // Poll a larger cluster less often.
                    next_list_at = round_start
                        + REFRESH_INTERVAL
                        + Duration::from_millis(2 * listed.groups.len() as u64);
                    list_problem = listed.errors.first().map(|(broker, error)| {
                        format!("the groups of broker {broker} are missing: {error}")
                    });
                    reporter.report(Report::Names(
                        listed
                            .groups
                            .into_iter()
                            .map(|group| group.group_id)
                            .collect(),
                    ));
                }
                Err(error) => {
                    reporter.report_and_wait(error.to_string()).await;
                    continue;
                }
            }
        }

        let problem = if names.is_empty() {
            None
        } else {
            reporter
                .await_response(describe(&context.admin, &mut tracker, &names, &reporter))
                .await
        };

        if let Some(problem) = problem.as_ref().or(list_problem.as_ref()) {
            reporter.report_error(problem);
        }

        pause = round_start
            .elapsed()
            .saturating_mul(4)
            .clamp(REFRESH_INTERVAL, 5 * REFRESH_INTERVAL);
    }
}

/// Sends the described groups to the UI, and returns an error message if any failed.
async fn describe(
    admin: &Admin,
    tracker: &mut GroupSampler,
    names: &[String],
    reporter: &Reporter<Report>,
) -> Option<String> {
    let mut groups = Vec::new();
    let mut problem = None;
    for (name, described) in admin.describe_consumer_groups(names).await {
        match described {
            Ok(group) => groups.push(GroupStatus::from(group)),
            Err(error) => problem = Some(format!("group '{name}': {error}")),
        }
    }
    if let Err(error) = load::offsets(admin, &mut groups).await {
        return Some(error.to_string());
    }
    tracker.sample(admin, &mut groups).await;
    reporter.report(Report::Groups(groups));
    problem
}
