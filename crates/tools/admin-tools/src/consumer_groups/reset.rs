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
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, ConsumerGroupDescription, GroupState, Results};
use ottla_operations::groups::status::reset_warnings;
use ottla_wire::protocol::error_code::ErrorCode;

use crate::group_tools::behavior::Behavior;
use crate::group_tools::partitions::{check_partitions, named_partitions};
use crate::group_tools::reset_report::{OldOffsets, should_print_summary};
use crate::group_tools::resets::{self, NewOffsets};
use crate::group_tools::target::{
    CommittedOffsets, ResetTarget, check_all_or_none, commit, fetch_committed, new_offsets,
};
use crate::group_tools::{
    Kind, describe_existing, explain_error, group_ids, other_group, stop_members_hint,
};

pub(super) async fn run(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
    target: Option<&ResetTarget>,
) -> anyhow::Result<Exit> {
    let mut ids = group_ids(session, options, admin, Kind::Consumer).await?;
    if let Some(target) = target {
        ids = target
            .groups(session, behavior, options, admin, ids)
            .await?;
    }

    let reset = Reset {
        behavior,
        options,
        admin,
        ids,
        target,
        execute: options.has("execute") && !options.has("dry-run"),
    };
    if behavior.resets_groups_one_by_one {
        reset.run_like_kafka(session).await
    } else {
        reset.run(session).await
    }
}

/// The reset that the command line asks for.
struct Reset<'a> {
    behavior: Behavior,
    options: &'a Options,
    admin: &'a Admin,
    ids: Vec<String>,
    target: Option<&'a ResetTarget>,
    execute: bool,
}

/// The offsets that a reset will commit, and what is needed to report its effect.
#[derive(Default)]
struct Changes {
    new_offsets: BTreeMap<String, NewOffsets>,
    old_offsets: OldOffsets,
    /// The groups whose old offsets were recorded.
    existing: Vec<ConsumerGroupDescription>,
}

impl Reset<'_> {
    /// Computes the new offsets of all groups before it commits any, and then prints them.
    async fn run(&self, session: &mut Session) -> anyhow::Result<Exit> {
        let options = self.options;
        if self.execute && options.has("all-groups") && !self.ids.is_empty() {
            session.announce("The offsets of these groups will be set", &self.ids)?;
            let question = format!("Reset the offsets of {} groups?", self.ids.len());
            if !session.confirm(&question, true)? {
                return Ok(Exit::FAILURE);
            }
        }

        let (changes, exit) = self.prepare(session).await?;
        let Changes {
            new_offsets,
            old_offsets,
            existing,
        } = changes;

        // Check first, so that the reset's own commit is not mistaken for the application's.
        let warnings = if self.execute || !options.has("export") {
            reset_warnings(self.admin, existing).await
        } else {
            Vec::new()
        };

        if self.execute {
            check_all_or_none(options, exit, new_offsets.len())?;
            for (done, (id, offsets)) in new_offsets.iter().enumerate() {
                if let Err(error) = commit(self.admin, id, offsets).await {
                    // Report the groups that were already reset before this failure.
                    let committed = new_offsets
                        .clone()
                        .into_iter()
                        .take(done)
                        .collect::<BTreeMap<_, _>>();
                    old_offsets.explain(session, options, &committed, true);
                    return Err(error);
                }
            }
        }

        // The warnings and the undo command are printed even if standard output fails.
        let printed = old_offsets.print(
            session,
            self.behavior,
            options,
            &new_offsets,
            resets::reset_plain,
        );
        for warning in warnings {
            session.warn(warning);
        }
        old_offsets.explain(session, options, &new_offsets, self.execute);

        let is_implicit_dry_run = !self.execute && !options.has("dry-run");
        if is_implicit_dry_run && !new_offsets.is_empty() && !session.prints_kafkas_notices() {
            session.warn("this is a dry run; add --execute to change the offsets");
        }
        printed.map(|()| exit)
    }

    /// Commits each group's offsets before it processes the next group, as Kafka's tool does. An
    /// active group is reported on standard output, and does not change the exit code.
    async fn run_like_kafka(&self, session: &mut Session) -> anyhow::Result<Exit> {
        let mut new_offsets = BTreeMap::new();
        for (id, description) in self.describe(session).await {
            match description {
                Ok(group) if is_active(&group) => {
                    writeln!(
                        session.out,
                        "\nError: {}.",
                        active_group_message(&id, group.state)
                    )?;
                    new_offsets.insert(id, NewOffsets::new());
                }
                Err(error) if self.is_prevented_by(&error) => {
                    return Err(java_exception::wrap_rethrown(error));
                }
                _ => {
                    let offsets = self.compute_new_offsets(session, &id).await?;
                    if self.execute {
                        commit(self.admin, &id, &offsets).await?;
                    }
                    new_offsets.insert(id, offsets);
                }
            }
        }

        OldOffsets::default().print(
            session,
            self.behavior,
            self.options,
            &new_offsets,
            resets::reset_plain,
        )?;
        Ok(Exit::SUCCESS)
    }

    /// Computes the changes. A group that cannot be reset is reported and skipped.
    async fn prepare(&self, session: &mut Session) -> anyhow::Result<(Changes, Exit)> {
        let admin = self.admin;
        let prints_summary = should_print_summary(session, self.behavior, self.options);
        let mut changes = Changes::default();
        let mut exit = Exit::SUCCESS;

        for (id, description) in self.describe(session).await {
            let existing = match description {
                Ok(group) if is_active(&group) => {
                    let failure = Failure::new(active_group_message(&id, group.state))
                        .advise(stop_members_hint(group.members.len()));
                    exit = session.report(&failure.into());
                    continue;
                }
                Err(error) if self.is_prevented_by(&error) => {
                    exit = session.report(&explain_error(admin, Kind::Consumer, &id, error).await);
                    continue;
                }
                description => description.ok(),
            };
            let offsets = self.compute_new_offsets(session, &id).await?;

            if prints_summary && !offsets.is_empty() {
                if let Some(group) = existing {
                    let committed = fetch_committed(admin, &id).await?;
                    changes.old_offsets.record(&id, committed, &offsets);
                    changes.existing.push(group);
                } else if !session.quiet() && !self.options.has("all-groups") {
                    let error = ErrorCode::GroupIdNotFound.into();
                    let reason = explain_error(admin, Kind::Consumer, &id, error).await;
                    session.warn(format_args!(
                        "this reset creates a new group, because {reason}"
                    ));
                }
            }
            changes.new_offsets.insert(id, offsets);
        }

        Ok((changes, exit))
    }

    async fn describe(&self, session: &Session) -> Results<String, ConsumerGroupDescription> {
        let described = describe_existing(self.admin, &self.ids);
        session.with_progress("Describing groups", described).await
    }

    /// Returns whether an error from describing a group prevents its reset. A group that does not
    /// exist is usually created by the reset.
    fn is_prevented_by(&self, error: &ClientError) -> bool {
        // A missing group has no topics, so a reset of all its topics would succeed and do nothing.
        let options = self.options;
        let must_exist = options.is_short()
            && options.has("all-topics")
            && !options.has("from-group")
            && !options.has("from-file");
        must_exist || !error.is(ErrorCode::GroupIdNotFound)
    }

    async fn compute_new_offsets(
        &self,
        session: &mut Session,
        group: &str,
    ) -> anyhow::Result<NewOffsets> {
        let Reset {
            behavior,
            options,
            admin,
            target,
            ..
        } = *self;
        if let Some(other) = options.value("from-group")? {
            let offsets =
                other_group::offsets(behavior, options, admin, other, &options.values("topic"))
                    .await?;
            return Ok(offsets
                .into_iter()
                .map(|(partition, committed)| (partition, committed.offset))
                .collect::<BTreeMap<_, _>>());
        }

        let partitions = if options.has("all-topics") {
            fetch_committed(admin, group).await?.into_keys().collect()
        } else if options.has("topic") {
            named_partitions(behavior, options, admin, &options.values("topic")).await?
        } else if options.has("from-file") {
            // The file names the partitions.
            BTreeSet::new()
        } else {
            let message = "One of the reset scopes should be defined: --all-topics, --topic.";
            return Err(Usage::new(message).into());
        };
        check_partitions(behavior, admin, &partitions).await?;

        let Some(target) = target else {
            return Err(Usage::new(
                "Option '[reset-offsets]' requires one of the following scenarios: [to-offset], \
                 [shift-by], [to-datetime], [by-duration], [to-earliest], [to-latest], \
                 [to-current], [from-file]",
            )
            .into());
        };
        if options.has("topic") {
            target.check_file_partitions(behavior, group, &partitions)?;
        }

        let committed = if target.needs_committed() {
            fetch_committed(admin, group).await?
        } else {
            CommittedOffsets::new()
        };

        // A negative offset may stand for the start of the log, so it must not become the end.
        if let ResetTarget::Current = target
            && let Some(partition) = partitions
                .iter()
                .find(|partition| committed.get(partition) == Some(&None))
        {
            let mut failure = Failure::new(format!(
                "Expected a valid current offset for topic partition: {partition}"
            ));
            if behavior.explains_problems {
                failure = failure.advise("set one with --to-earliest, --to-latest or --to-offset");
            }
            return Err(failure.into());
        }
        new_offsets(
            session,
            behavior,
            admin,
            group,
            &partitions,
            target,
            &committed,
        )
        .await
    }
}

fn is_active(group: &ConsumerGroupDescription) -> bool {
    group.state != GroupState::Empty
}

fn active_group_message(id: &str, state: GroupState) -> String {
    format!(
        "Assignments can only be reset if the group '{id}' is inactive, but the current state is \
         {state}"
    )
}
