//! `ottla topics apply` previews, checks or executes the changes that make a cluster match a file.
//!
//! Invariant: nothing is changed unless the cluster has validated the whole plan.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, flag};
use ottla_cli::connect;
use ottla_cli::exit::{Exit, Failure, excerpt, is_broken_pipe};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_cli::tool::Tool;
use ottla_client_core::ClientError;
use ottla_client_core::admin::Admin;
use ottla_operations::configs::inherited;
use ottla_operations::risks::{self, Risk, TopicAlteration};
use serde_json::json;

use super::file::{self, TopicSpec};
use super::plan::{self, Action, TopicChange};
use super::{cluster, requests};
use crate::topics::report::similar_config;
use ottla_wire::common::errors::pluralize;

pub const TOOL: Tool = Tool {
    command,
    run,
    ..crate::topics::TOOL
};

/// The exit code when `--check` cannot complete the comparison, as in `ottla health`.
const EXIT_UNKNOWN: Exit = Exit(3);

fn command() -> Command {
    let command = args::command("apply", "Apply a topics file").args([
        args::file(
            "file",
            "Topics file or directory, instead of the FILE argument",
        ),
        args::encoding("the files"),
        flag("execute", "Apply the changes").long_help(
            "Apply the changes. Those that may delete records, move keys or alter a service's \
             own topic also need --yes or a confirmation",
        ),
        flag("check", "Exit with 1 if the cluster differs from the file").long_help(
            "Report drift: exit with 0 if the cluster matches the file, 1 if it differs, and 3 if \
             the comparison fails",
        ),
        flag("dry-run", "Preview the changes (the default)"),
    ]);
    args::with_general_args(command.args(connection_args()))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Goal {
    Preview,
    /// Only finds out whether the cluster differs from the file.
    Check,
    Execute,
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    options.conflict("execute", &["check", "dry-run"])?;
    let goal = match (options.has("execute"), options.has("check")) {
        (true, _) => Goal::Execute,
        (_, true) => Goal::Check,
        _ => Goal::Preview,
    };

    let paths: Vec<Option<&Path>> = options
        .values("file")
        .into_iter()
        .map(|path| (path != "-").then(|| Path::new(path)))
        .collect();
    let specs = file::read(&paths, session.encoding());

    let result = specs.map_err(anyhow::Error::from).and_then(|specs| {
        connect::with_admin(
            session,
            options.connection(),
            "describeTopics",
            async |session, admin| apply(session, goal, admin, &specs).await,
        )
    });

    match result {
        // With `--check`, exit code 1 means drift, so a failure needs a code of its own.
        Err(error) if goal == Goal::Check => {
            session.report(&error);
            Ok(EXIT_UNKNOWN)
        }
        result => result,
    }
}

async fn apply(
    session: &mut Session,
    goal: Goal,
    admin: &Admin,
    specs: &[TopicSpec],
) -> anyhow::Result<Exit> {
    let names: Vec<String> = specs.iter().map(|spec| spec.name.clone()).collect();
    let states = session
        .with_progress("Describing topics", cluster::topics(admin, &names))
        .await?;

    // The defaults are needed only to show which value a removed override returns to.
    let removes_override = |spec: &TopicSpec| {
        states
            .get(&spec.name)
            .is_some_and(|state| plan::unlisted_overrides(spec, state).next().is_some())
    };
    let defaults = if specs.iter().any(removes_override) {
        inherited::defaults(admin).await
    } else {
        BTreeMap::new()
    };

    let mut plan: Vec<TopicChange> = specs
        .iter()
        .filter_map(|spec| TopicChange::new(spec, states.get(&spec.name), &defaults))
        .collect();
    let unchanged = specs.len() - plan.len();
    let created = plan
        .iter()
        .filter(|change| change.action == Action::Create)
        .count();
    let altered = plan.len() - created;

    let alterations: Vec<TopicAlteration> = plan
        .iter()
        .filter(|change| change.action == Action::Alter)
        .map(|change| TopicAlteration {
            topic: change.topic,
            configs: requests::config_ops(change),
            partitions: change.partitions.map(|count| count.to),
        })
        .collect();
    let risks = session
        .with_progress("Checking", risks::of_topics(admin, &alterations))
        .await?;
    for change in &mut plan {
        change.mark_risks(&risks);
    }

    let diff: String = plan
        .iter()
        .map(|change| change.diff(session.color()) + "\n")
        .collect();
    let summary = format!("{created} to create, {altered} to alter, {unchanged} unchanged.");
    print_text(session, &format!("{diff}{summary}"))?;

    // The JSON document is printed even if a step fails, so the error is kept until then.
    let mut executed = false;
    let succeeded = async {
        if goal == Goal::Check || plan.is_empty() {
            // `--check` succeeds only if the cluster already matches the file.
            record_errors(session, &mut plan, &BTreeMap::new());
            return anyhow::Ok(plan.is_empty());
        }

        let errors = session
            .with_progress("Validating", requests::send(admin, &plan, true))
            .await?;
        if record_errors(session, &mut plan, &errors) > 0 {
            return Err(Failure::new("nothing was changed")
                .advise("fix the errors above and run it again")
                .into());
        }

        if !confirm(session, goal, &risks)? {
            // A preview is a success, but a declined prompt is not.
            return Ok(goal == Goal::Preview);
        }

        let errors = session
            .with_progress("Applying", requests::send(admin, &plan, false))
            .await?;
        let failed = record_errors(session, &mut plan, &errors);
        requests::committed_changes(&plan)
            .wait_for_brokers(session, admin)
            .await;

        if failed > 0 {
            let failure = Failure::new(format!(
                "{failed} of {} failed",
                pluralize(plan.len(), "topic")
            ));
            return Err(failure
                .advise("the other changes were applied; run it again to retry")
                .into());
        }

        executed = true;
        let created = pluralize(created, "topic");
        print_text(
            session,
            &format!("Created {created} and altered {altered}."),
        )?;
        Ok(true)
    }
    .await;

    if session.format() == Format::Json {
        let document = json!({"changes": plan, "unchanged": unchanged, "executed": executed});
        let printed = print_json(session, &document);
        flush(session, printed)?;
    }

    Ok(if succeeded? {
        Exit::SUCCESS
    } else {
        Exit::FAILURE
    })
}

/// Prints the risks of a valid plan, and returns whether to execute it.
fn confirm(session: &mut Session, goal: Goal, risks: &[Risk]) -> anyhow::Result<bool> {
    if goal == Goal::Execute && (risks.is_empty() || session.has_yes_flag()) {
        return Ok(true);
    }

    for risk in risks {
        session.warn(&risk.warning);
    }
    if goal == Goal::Execute {
        return session.confirm("Apply the changes?", true);
    }

    if !session.quiet() {
        let yes = if risks.is_empty() { "" } else { " --yes" };
        session.warn(format_args!(
            "this is a preview; add --execute{yes} to apply it"
        ));
    }
    Ok(false)
}

/// Reports broker errors and unsupported changes. Returns the number of affected topics.
fn record_errors(
    session: &mut Session,
    plan: &mut [TopicChange],
    errors: &BTreeMap<String, ClientError>,
) -> usize {
    for change in plan.iter_mut() {
        let spec = change.spec;
        let unsupported = change
            .unsupported()
            .into_iter()
            .map(|failure| (spec.line, failure));

        // A broker's error is shown at the line of the config that it names, if any.
        let rejected = errors.get(change.topic).map(|error| {
            let message = error.to_string();

            // Pick the longest matching name: `delete.retention.ms` also contains `retention.ms`.
            let config = spec
                .configs()
                .filter(|(name, _)| message.contains(*name))
                .max_by_key(|(name, _)| name.len());
            let advice = config.and_then(|(name, _)| similar_config(name));
            let line = config.map_or(spec.line, |(_, config)| config.line);

            // Truncate the message, because the broker echoes the invalid value in full.
            let message = if message.len() > 1000 {
                excerpt(message)
            } else {
                message
            };
            let failure = Failure {
                advice,
                ..Failure::new(message)
            };
            (line, failure)
        });

        for (line, failure) in unsupported.chain(rejected) {
            let with_topic = Failure::new(format!("topic '{}': {failure}", spec.name));
            session.warn(file::with_location(&spec.path, line, with_topic));
            change.errors.push(failure.to_string());
        }
    }

    plan.iter()
        .filter(|change| !change.errors.is_empty())
        .count()
}

fn print_text(session: &mut Session, text: &str) -> anyhow::Result<()> {
    let printed = if session.format() == Format::Json {
        Ok(())
    } else {
        writeln!(session.out, "{text}")
    };
    flush(session, printed.map_err(Into::into))
}

/// Flushes stdout. After a broken pipe it discards further output and lets the command continue.
/// Exiting with success at once, as other tools do, would hide drift or unapplied changes.
fn flush(session: &mut Session, printed: anyhow::Result<()>) -> anyhow::Result<()> {
    match printed.and_then(|()| Ok(session.out.flush()?)) {
        Err(error) if is_broken_pipe(&error) => session.out = Box::new(io::sink()),
        result => result?,
    }
    Ok(())
}
