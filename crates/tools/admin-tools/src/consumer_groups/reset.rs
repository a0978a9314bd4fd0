//! Runs `--reset-offsets`, which changes a group's committed offsets.
//!
//! Invariant: without `--execute` the tool sends no request that changes anything. Source:
//! `ConsumerGroupService.resetOffsets`, `OffsetsUtils`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::java_exception;
use ottla_cli::session::Session;
use ottla_client::admin::{Admin, GroupState, OffsetAndMetadata};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::internal::Collect;
use ottla_wire::protocol::error_code::ErrorCode;

use crate::group_status::reset_warnings;
use crate::group_tools::partitions::{check_partitions, named_partitions};
use crate::group_tools::reset_report::{OldOffsets, should_print_summary};
use crate::group_tools::resets::{self, NewOffsets};
use crate::group_tools::target::{
    CommittedOffsets, ResetTarget, check_all_or_none, fetch_committed, new_offsets,
};
use crate::group_tools::{Kind, explain_error, group_ids, other_group, stop_members_hint};

pub(super) async fn run(
    session: &mut Session,
    options: &Options,
    admin: &Admin,
    target: Option<ResetTarget>,
) -> anyhow::Result<Exit> {
    let mut ids = group_ids(session, options, admin, Kind::Consumer).await?;
    if let Some(target) = &target {
        ids = target.groups(session, options, admin, ids).await?;
    }
    let execute = options.has("execute") && !options.has("dry-run");
    if execute && options.has("all-groups") && !ids.is_empty() && !session.compat() {
        session.announce("The offsets of these groups will be set", &ids)?;
        if !session.confirm(&format!("Reset the offsets of {} groups?", ids.len()), true)? {
            return Ok(Exit::FAILURE);
        }
    }
    let mut exit = Exit::SUCCESS;
    let mut new_offsets: BTreeMap<String, NewOffsets> = BTreeMap::new();
    let (is_explained, mut old_offsets, mut existing) = (
        should_print_summary(session, options),
        OldOffsets::default(),
        Vec::new(),
    );
    // A missing group has no topics, so its reset would succeed and do nothing.
    let must_exist = options.is_short()
        && options.has("all-topics")
        && !options.has("from-group")
        && !options.has("from-file");
    let described = session
        .with_progress("Describing groups", admin.describe_consumer_groups(&ids))
        .await;
    for (id, description) in described {
        let group = match description {
            Ok(group) if !matches!(group.state, GroupState::Empty | GroupState::Dead) => {
                let state = group.state;
                let text = format!(
                    "Assignments can only be reset if the group '{id}' is inactive, but the \
                     current state is {state}."
                );
                if session.compat() {
                    writeln!(session.out, "\nError: {text}")?;
                    new_offsets.insert(id, NewOffsets::new());
                } else {
                    let advice = stop_members_hint(group.members.len());
                    exit = session.report(
                        &Failure::new(text.trim_end_matches('.'))
                            .advise(advice)
                            .into(),
                    );
                }
                continue;
            }
            Err(error) if must_exist || !error.is(ErrorCode::GroupIdNotFound) => {
                if session.compat() {
                    return Err(java_exception::wrap_rethrown(error));
                }
                exit = session.report(&explain_error(admin, Kind::Consumer, &id, error).await);
                continue;
            }
            description => description
                .ok()
                .filter(|group| group.state != GroupState::Dead),
        };
        let offsets = compute_new_offsets(session, options, admin, &id, target.as_ref()).await?;
        match group {
            _ if !is_explained || offsets.is_empty() => {}
            Some(group) => {
                old_offsets.record(&id, fetch_committed(admin, &id).await?, &offsets);
                existing.push(group);
            }
            None if session.quiet() => {}
            None => {
                let missing = explain_error(
                    admin,
                    Kind::Consumer,
                    &id,
                    ErrorCode::GroupIdNotFound.into(),
                )
                .await;
                session.warn(format_args!(
                    "this reset creates a new group, because {missing}"
                ));
            }
        }
        // Kafka's tool commits each group's offsets before it processes the next group.
        if execute && session.compat() {
            commit(admin, &id, &offsets).await?;
        }
        new_offsets.insert(id, offsets);
    }
    // Check first, so that the reset's own commit is not mistaken for the application's.
    let warnings = if execute || !options.has("export") {
        reset_warnings(admin, existing).await
    } else {
        Vec::new()
    };
    if execute && !session.compat() {
        check_all_or_none(options, exit, new_offsets.len())?;
        for (done, (id, offsets)) in new_offsets.iter().enumerate() {
            if let Err(error) = commit(admin, id, offsets).await {
                // Report the groups that were already reset before this failure.
                old_offsets.explain(
                    session,
                    options,
                    &new_offsets.clone().into_iter().take(done).collect_map(),
                    true,
                );
                return Err(error);
            }
        }
    }
    let printed = old_offsets.print(session, options, &new_offsets, resets::reset_plain);
    warnings.iter().for_each(|warning| session.warn(warning));
    old_offsets.explain(session, options, &new_offsets, execute);
    if !execute
        && !options.has("dry-run")
        && !new_offsets.is_empty()
        && !session.prints_kafkas_notices()
    {
        session.warn("this is a dry run; add --execute to change the offsets");
    }
    printed.map(|()| exit)
}

async fn commit(admin: &Admin, group: &str, offsets: &NewOffsets) -> anyhow::Result<()> {
    let offsets: BTreeMap<TopicPartition, OffsetAndMetadata> = offsets
        .iter()
        .map(|(partition, &offset)| {
            (
                partition.clone(),
                OffsetAndMetadata {
                    offset,
                    ..Default::default()
                },
            )
        })
        .collect_map();
    java_exception::check_offsets_altered(admin.alter_group_offsets(group, &offsets).await)
}

async fn compute_new_offsets(
    session: &mut Session,
    options: &Options,
    admin: &Admin,
    group: &str,
    target: Option<&ResetTarget>,
) -> anyhow::Result<NewOffsets> {
    if let Some(other) = options.value("from-group")? {
        let offsets =
            other_group::offsets(session, options, admin, other, &options.values("topic")).await?;
        return Ok(offsets
            .into_iter()
            .map(|(partition, committed)| (partition, committed.offset))
            .collect_map());
    }
    let partitions = partitions_to_reset(session, options, admin, group).await?;
    check_partitions(session, admin, &partitions).await?;
    let Some(target) = target else {
        return Err(Usage::new(
            "Option '[reset-offsets]' requires one of the following scenarios: [to-offset], \
             [shift-by], [to-datetime], [by-duration], [to-earliest], [to-latest], [to-current], \
             [from-file]",
        )
        .into());
    };
    if options.has("topic") {
        target.check_file_partitions(session, group, &partitions)?;
    }
    let committed = if target.needs_committed() {
        fetch_committed(admin, group).await?
    } else {
        CommittedOffsets::new()
    };
    new_offsets(session, admin, group, &partitions, target, &committed).await
}

/// Returns the partitions of `--all-topics` or `--topic`, or none for `--from-file`.
async fn partitions_to_reset(
    session: &Session,
    options: &Options,
    admin: &Admin,
    group: &str,
) -> anyhow::Result<BTreeSet<TopicPartition>> {
    if options.has("all-topics") {
        return Ok(fetch_committed(admin, group).await?.into_keys().collect());
    }
    if !options.has("topic") {
        if options.has("from-file") {
            return Ok(BTreeSet::new());
        }
        return Err(Usage::new(
            "One of the reset scopes should be defined: --all-topics, --topic.",
        )
        .into());
    }
    named_partitions(session, options, admin, &options.values("topic")).await
}
