//! Shows the plans for all topics of a copy, confirms once, and copies the topics sequentially.

use std::io::Write;

use anyhow::Context;
use indicatif::HumanBytes;
use ottla_cli::exit::{Exit, one_line};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_record_tools::relay::{CopyProgress, FileSink};
use ottla_wire::common::errors::{pluralize, pluralize_with_commas};
use serde_json::{Value, json};

use super::origin::CopySource;
use super::plan::Plan;
use super::request::CopyRequest;
use super::running::{LazySignals, Outcome};
use super::{to_file, to_topic};

/// A planned copy of one topic that has not started yet.
pub(super) struct Job {
    pub(super) origin: CopySource,
    pub(super) plan: Plan,
    pub(super) destination: Destination,
}

pub(super) enum Destination {
    File(Box<FileSink>),
    Topic(Box<to_topic::ValidatedTarget>),
}

pub(super) fn add_topic_context<T>(topic: &str, result: anyhow::Result<T>) -> anyhow::Result<T> {
    let name = format!("topic '{topic}'");
    match result {
        Err(error) if !one_line(&error).contains(&name) => Err(error).context(name),
        result => result,
    }
}

/// Runs the jobs. `is_list` selects the multi-topic output format, even for one topic.
pub(super) async fn run(
    session: &mut Session,
    request: &CopyRequest,
    jobs: Vec<Job>,
    is_list: bool,
) -> anyhow::Result<Exit> {
    let is_json = session.format() == Format::Json;
    for job in &jobs {
        job.plan.present(session, is_list);
    }

    if request.is_dry_run {
        match is_json {
            true => print_json(
                session,
                &results_json(
                    jobs.iter().map(|job| job.plan.json(None)).collect(),
                    is_list,
                    true,
                ),
            )?,
            false => writeln!(session.out, "This was a dry run, and nothing was changed.")?,
        }
        return Ok(Exit::SUCCESS);
    }

    let topics = pluralize(jobs.len(), "topic");
    if !session.confirm(
        &if is_list {
            format!("Copy {topics}?")
        } else {
            "Copy?".to_owned()
        },
        false,
    )? {
        return Ok(Exit::FAILURE);
    }

    let mut signals = LazySignals::default();
    let mut results = Vec::new();
    let mut total = CopyProgress::default();
    let mut exit = Exit::SUCCESS;
    for Job {
        mut origin,
        mut plan,
        destination,
    } in jobs
    {
        let outcome = match destination {
            Destination::File(sink) => {
                to_file::copy(session, &mut origin, &mut plan, *sink, &mut signals).await
            }
            Destination::Topic(prepared) => {
                to_topic::copy(
                    session,
                    request,
                    &mut origin,
                    &mut plan,
                    *prepared,
                    &mut signals,
                )
                .await
            }
        };

        let topic = &origin.description.topic;
        let outcome = if is_list {
            add_topic_context(topic, outcome)
        } else {
            outcome
        };
        let tally = match outcome? {
            Outcome::Interrupted(exit) => return Ok(exit),
            Outcome::Copied(tally, job_exit) => {
                if job_exit != Exit::SUCCESS {
                    exit = job_exit;
                }
                tally
            }
        };
        total.records += tally.records;
        total.bytes += tally.bytes;

        match (is_json, is_list) {
            (true, _) => results.push(plan.json(Some(tally))),
            (false, true) => {
                print_line(session, &format!("{topic}: copied {}.", plan.result(tally)))
            }
            (false, false) => print_line(session, &format!("Copied {}.", plan.result(tally))),
        }
    }

    if is_json {
        let printed = print_json(session, &results_json(results, is_list, false));
        ignore_closed_stdout(session, printed.is_ok());
    } else if is_list {
        print_line(
            session,
            &format!(
                "Copied {} ({}) of {topics}.",
                pluralize_with_commas(total.records, "record"),
                HumanBytes(total.bytes)
            ),
        );
    }

    Ok(exit)
}

fn results_json(mut topics: Vec<Value>, is_list: bool, is_dry: bool) -> Value {
    if is_list {
        json!({"dryRun": is_dry, "topics": topics})
    } else {
        topics.pop().unwrap_or_default()
    }
}

fn print_line(session: &mut Session, line: &str) {
    let printed = writeln!(session.out, "{line}");
    ignore_closed_stdout(session, printed.is_ok());
}

/// Ignores a closed stdout, which must affect neither the copy nor the exit code.
fn ignore_closed_stdout(session: &mut Session, was_printed: bool) {
    if !was_printed || session.out.flush().is_err() {
        session.out = Box::new(std::io::sink());
    }
}
