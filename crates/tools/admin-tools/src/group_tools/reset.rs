//! Runs a reset of offsets: plans it, asks for consent, commits the offsets and prints them.
//!
//! Invariant: a dry run sends no request that changes anything.

use std::slice;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::java_exception::check_offsets_altered;
use ottla_cli::session::Session;
use ottla_operations::groups::offsets::{OffsetsByGroup, commit};
use ottla_operations::groups::reset::ResetPlan;
use ottla_operations::groups::{Kind, streams};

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

    let (mut plan, mut exit) = plan(session, tool, request, &ids).await?;
    if tool.kind == Kind::Share && !plan.skipped.is_empty() {
        return Ok(exit);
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
    if is_implicit && !plan.new.is_empty() {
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
        let (plan, _) = plan(session, tool, request, slice::from_ref(id)).await?;
        if request.mode == Mode::Execute {
            apply(session, tool, request, &plan).await?;
        }
        all.new.extend(plan.new);
        all.skipped.extend(plan.skipped);
    }

    print_offsets(session, tool, request, &mut all)?;
    Ok(Exit::SUCCESS)
}

/// Computes the plan, and prints its notices, which decide the exit code.
async fn plan(
    session: &mut Session,
    tool: Connected<'_>,
    request: &ResetOffsets,
    ids: &[String],
) -> anyhow::Result<(ResetPlan, Exit)> {
    let mut notices = Vec::new();
    let planning = request.reset.plan(tool.admin, ids, &mut notices);
    let plan = session.with_progress("Describing groups", planning).await;

    let exit = print_notices(session, tool, notices)?;
    Ok((plan?, exit))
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
