//! Runs a reset of offsets: plans it, asks for consent, commits the offsets and prints them.
//!
//! Invariant: a dry run sends no request that changes anything.

use std::slice;
use std::time::Duration;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::java_exception::check_offsets_altered;
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_operations::groups::describe::wait_until_empty;
use ottla_operations::groups::offsets::{OffsetsByGroup, commit};
use ottla_operations::groups::reset::{Destination, Notice, ResetPlan};
use ottla_operations::groups::{GroupError, Kind, streams};
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::time::{Instant, timeout};

use super::connection::Connected;
use super::request::{Mode, ResetOffsets};
use super::reset_report::{print_effects, print_notices, print_offsets, print_undeleted_topics};

const ANNOUNCEMENT: &str = "The offsets of these groups will be set";

pub(crate) async fn run(
    session: &mut Session,
    tool: Connected<'_>,
    request: &ResetOffsets,
) -> anyhow::Result<Exit> {
    let reset = &request.reset;
    let executes = request.mode == Mode::Execute;

    let mut notices = Vec::new();
    let selecting = reset.select(tool.admin, &mut notices);
    let ids = session.with_progress("Listing groups", selecting).await?;
    print_notices(session, tool, notices)?;

    if let (Some(limit), [group]) = (request.wait, &ids[..]) {
        return run_when_empty(session, tool, request, group, limit).await;
    }
    if tool.kind == Kind::Consumer && tool.behavior.resets_groups_one_by_one {
        return run_one_by_one(session, tool, request, &ids).await;
    }

    // For consumer groups, ask first, so that the offsets cannot get old while the prompt waits.
    if executes && tool.kind == Kind::Consumer && reset.groups.is_all() && !ids.is_empty() {
        session.announce(ANNOUNCEMENT, &ids)?;
        let question = format!("Reset the offsets of {} groups?", ids.len());
        if !session.confirm(&question, true)? {
            return Ok(Exit::FAILURE);
        }
    }

    let (plan, notices) = plan(session, tool, request, &ids).await?;
    finish(session, tool, request, plan, notices).await
}

/// Applies the reset as soon as the group has no members, relative to its offsets at that time.
async fn run_when_empty(
    session: &mut Session,
    tool: Connected<'_>,
    request: &ResetOffsets,
    group: &String,
    limit: Duration,
) -> anyhow::Result<Exit> {
    let started = Instant::now();
    let mut is_announced = false;

    loop {
        // The first plan finds mistakes while the application still runs.
        let (plan, notices) = plan(session, tool, request, slice::from_ref(group)).await?;
        if !notices.iter().any(is_running) {
            match finish(session, tool, request, plan, notices).await {
                Err(error) if has_met_member(&error) => {}
                result => return result,
            }
        }

        if !is_announced && !session.quiet() {
            session.warn(format_args!(
                "waiting until group '{group}' has no members; stop them now"
            ));
        }
        is_announced = true;

        let left = limit.saturating_sub(started.elapsed());
        let waiting = timeout(left, wait_until_empty(tool.admin, tool.kind, group));
        let Ok(result) = session.with_progress("Waiting", waiting).await else {
            let message = format!("group '{group}' still has members, so nothing was changed");
            return Err(Failure::new(message)
                .advise("stop them, or give --wait more time")
                .into());
        };
        result.map_err(GroupError::Describe)?;
    }
}

fn is_running(notice: &Notice) -> bool {
    matches!(notice, Notice::Running { .. })
}

/// Returns whether a commit was rejected because a member joined after the plan was made.
fn has_met_member(error: &anyhow::Error) -> bool {
    let mut causes = error
        .chain()
        .filter_map(|it| it.downcast_ref::<ClientError>());
    causes.any(|it| it.is(ErrorCode::UnknownMemberId) || it.is(ErrorCode::RebalanceInProgress))
}

/// Applies a plan unless this is a dry run, and prints it.
async fn finish(
    session: &mut Session,
    tool: Connected<'_>,
    request: &ResetOffsets,
    mut plan: ResetPlan,
    notices: Vec<Notice>,
) -> anyhow::Result<Exit> {
    let reset = &request.reset;
    let executes = request.mode == Mode::Execute;

    let question = notices.iter().find_map(|it| similar_name(request, it));
    let has_advice = notices.iter().any(is_running);
    let mut exit = print_notices(session, tool, notices)?;
    if tool.kind == Kind::Share && !plan.skipped.is_empty() {
        return Ok(exit);
    }
    if let Some(question) = question
        && executes
        && !session.confirm(&question, true)?
    {
        return Ok(Exit::FAILURE);
    }

    let warnings = if executes || !request.exports {
        plan.warnings(tool.admin).await
    } else {
        Vec::new()
    };

    if executes {
        // A file is applied as a whole or not at all.
        if reset.file().is_some() && exit != Exit::SUCCESS && !plan.new.is_empty() {
            let failure = Failure::new("no offsets were changed")
                .advise("to reset only some groups of the file, name them with --group");
            return Err(failure.into());
        }
        if tool.kind == Kind::Streams && !confirm_streams(session, tool, request, &plan)? {
            return Ok(Exit::FAILURE);
        }
        if !apply(session, tool, request, &plan).await? {
            exit = Exit::FAILURE;
        }
    }

    // The warnings and the undo command are printed even if standard output fails.
    let printed = print_offsets(session, tool, request, &mut plan);
    for warning in warnings {
        session.warn(warning);
    }
    print_effects(session, request, &plan, &plan.new);

    let is_implicit = request.mode == Mode::DefaultDryRun && !session.prints_kafkas_notices();
    if is_implicit && !has_advice && !plan.new.is_empty() {
        session.warn("this is a dry run; add --execute to change the offsets");
    }
    printed.map(|()| exit)
}

/// Commits each group's offsets before it looks at the next, as Kafka's consumer groups tool does.
async fn run_one_by_one(
    session: &mut Session,
    tool: Connected<'_>,
    request: &ResetOffsets,
    ids: &[String],
) -> anyhow::Result<Exit> {
    let mut all = ResetPlan::default();
    for id in ids {
        let (plan, notices) = plan(session, tool, request, slice::from_ref(id)).await?;
        print_notices(session, tool, notices)?;
        if request.mode == Mode::Execute {
            apply(session, tool, request, &plan).await?;
        }
        all.new.extend(plan.new);
        all.skipped.extend(plan.skipped);
    }

    print_offsets(session, tool, request, &mut all)?;
    Ok(Exit::SUCCESS)
}

/// Computes the plan and its notices. If that fails, it prints the notices up to then.
async fn plan(
    session: &mut Session,
    tool: Connected<'_>,
    request: &ResetOffsets,
    ids: &[String],
) -> anyhow::Result<(ResetPlan, Vec<Notice>)> {
    let mut notices = Vec::new();
    let planning = request.reset.plan(tool.admin, ids, &mut notices);
    let planned = session.with_progress("Describing groups", planning).await;

    match planned {
        Ok(plan) => Ok((plan, notices)),
        Err(error) => {
            print_notices(session, tool, notices)?;
            Err(error.into())
        }
    }
}

/// Returns the question to ask if the notice is about a new group whose name may be a typo.
fn similar_name(request: &ResetOffsets, notice: &Notice) -> Option<String> {
    let Notice::NewGroup(GroupError::NoSuchGroup { group, closest, .. }) = notice else {
        return None;
    };
    let closest = closest.as_ref()?;

    // A copy is often named after its original.
    let is_copy = matches!(&request.reset.destination, Destination::Group(it) if it == closest);
    (request.confirms_similar_name && !is_copy)
        .then(|| format!("Create the group '{group}', although '{closest}' exists?"))
}

/// Prompts before resetting all streams groups or deleting internal topics.
fn confirm_streams(
    session: &mut Session,
    tool: Connected<'_>,
    request: &ResetOffsets,
    plan: &ResetPlan,
) -> anyhow::Result<bool> {
    let is_for_all = request.reset.groups.is_all();
    let topics: Vec<&String> = plan.internal_topics.values().flatten().collect();
    if !tool.behavior.confirms_changes || (topics.is_empty() && !is_for_all) || plan.new.is_empty()
    {
        return Ok(true);
    }

    session.announce(ANNOUNCEMENT, plan.new.keys())?;
    if !topics.is_empty() {
        session.announce("These topics will be deleted", topics)?;
    }
    session.confirm("Continue?", is_for_all)
}

/// Commits each group's offsets and deletes its internal topics. Returns false if a topic that
/// remains must fail the command.
async fn apply(
    session: &mut Session,
    tool: Connected<'_>,
    request: &ResetOffsets,
    plan: &ResetPlan,
) -> anyhow::Result<bool> {
    let mut is_complete = true;

    for (done, (group, offsets)) in plan.new.iter().enumerate() {
        let outcomes = commit(tool.admin, tool.kind, group, offsets).await;
        if let Err(error) = check_offsets_altered(outcomes) {
            // Report the groups that were already reset before this failure.
            let committed: OffsetsByGroup = plan.new.clone().into_iter().take(done).collect();
            print_effects(session, request, plan, &committed);
            return Err(error);
        }

        if let Some(topics) = plan.internal_topics.get(group).filter(|it| !it.is_empty()) {
            let failed = streams::delete_topics(tool.admin, topics).await;
            print_undeleted_topics(session, tool.behavior, group, &failed)?;
            is_complete &= failed.is_empty();
        }
    }
    Ok(is_complete || !tool.behavior.reports_failure_in_exit_code)
}
