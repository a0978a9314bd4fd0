//! Prints the plan of a deletion, its problems and its results.

use std::io::{self, Write};

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::java_exception::CausedBy;
use ottla_cli::output::{Elide, Format, TableCell, Tone, number, text};
use ottla_cli::report::Report;
use ottla_cli::session::Session;
use ottla_cli::{java_exception, select};
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, Results};
use ottla_client_core::conn::RequestError;
use ottla_operations::topics::delete_records::{Plan, PlannedDeletion, Problem};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use crate::topics::candidates;

pub(super) const HEADING: &str = "Executing records delete operation";

/// Reports every problem of the plan. Explaining an unlisted topic takes requests.
pub(super) async fn problems(
    session: &mut Session,
    admin: &Admin,
    plan: &Plan,
) -> anyhow::Result<Exit> {
    let is_unlisted = |problem| matches!(problem, &Problem::UnlistedTopic(_));
    let mut all = Vec::new();
    if plan.problems.iter().any(is_unlisted) {
        all = candidates(session, admin).await?;
    }

    for problem in &plan.problems {
        let failure = match problem {
            Problem::UnlistedTopic(name) => {
                select::unlisted_topic_error(admin, name, &all, false).await
            }
            Problem::UnreadableOffsets(_, error) => {
                Failure::new(problem.to_string()).caused_by(error)
            }
            Problem::Invalid(failure) => failure.clone(),
        };
        session.report(&failure.into());
    }

    if !plan.deletions.is_empty() {
        session.warn("nothing was deleted");
    }
    Ok(Exit::FAILURE)
}

fn plan_report(rows: &[PlannedDeletion]) -> Report<'_, PlannedDeletion> {
    Report::new(rows)
        .column("topic", text("TOPIC").cut(Elide::Middle), |row| {
            &row.partition.topic
        })
        .column("partition", number("PARTITION").or("PART"), |row| {
            row.partition.partition
        })
        .table_only(number("FIRST-OFFSET").or("FIRST"), |row| row.start)
        .column(
            "lowWatermark",
            number("NEW-FIRST-OFFSET").or("NEW-FIRST"),
            |row| row.before.max(row.start),
        )
        .column(
            "records",
            number("DELETED-RECORDS").or("DELETED"),
            PlannedDeletion::records,
        )
        .json_only("dryRun", |_| true)
}

/// Shows the plan on standard error before the prompt, on a terminal or if consent is required.
pub(super) fn announce(
    session: &mut Session,
    rows: &[PlannedDeletion],
    requires_consent: bool,
) -> io::Result<()> {
    if session.quiet() || !(session.terminals.stderr || requires_consent) {
        return Ok(());
    }
    let table = plan_report(rows).table().render(session.width(), false);
    session.err.write_all(table.as_bytes())
}

pub(super) fn dry_run(session: &mut Session, rows: &[PlannedDeletion]) -> anyhow::Result<()> {
    if session.format() != Format::Plain {
        return plan_report(rows).print(session);
    }

    for row in rows {
        writeln!(
            session.out,
            "{} records of {} before offset {} would be deleted.",
            row.records(),
            row.partition,
            row.before
        )?;
    }
    Ok(())
}

pub(super) fn begin(session: &mut Session) -> io::Result<()> {
    if session.format() == Format::Plain {
        writeln!(session.out, "{HEADING}")?;
    }
    Ok(())
}

/// Prints the results as Kafka's tool does.
pub(super) fn print_lines(
    session: &mut Session,
    results: &Results<TopicPartition, i64>,
) -> anyhow::Result<()> {
    writeln!(session.out, "Records delete operation completed:")?;
    for (partition, result) in results {
        match result {
            Ok(low_watermark) => writeln!(
                session.out,
                "partition: {partition}\tlow_watermark: {low_watermark}"
            )?,
            Err(error) => writeln!(
                session.out,
                "partition: {partition}\terror: {}",
                java_exception::exception(error)
            )?,
        }
    }
    Ok(())
}

/// Prints each partition's result, and reports an error if any has failed.
pub(super) fn results(
    session: &mut Session,
    results: &Results<TopicPartition, i64>,
) -> anyhow::Result<Exit> {
    if session.format() == Format::Plain {
        print_lines(session, results)?;
    } else {
        Report::new(&Vec::from_iter(results))
            .column(
                "topic",
                text("TOPIC").cut(Elide::Middle),
                |(partition, _)| &partition.topic,
            )
            .column(
                "partition",
                number("PARTITION").or("PART"),
                |(partition, _)| partition.partition,
            )
            .column("lowWatermark", number("FIRST-OFFSET"), |(_, result)| {
                result.as_ref().ok()
            })
            .column("error", text("STATE"), |(_, result)| {
                result.as_ref().err().map(ToString::to_string)
            })
            .shown_as(|(_, result)| match result {
                Ok(_) => TableCell::with_tone("ok", Tone::Good),
                Err(error) => TableCell::with_tone(error, Tone::Bad),
            })
            .print(session)?;
    }

    let failed = results.values().filter(|result| result.is_err()).count();
    if failed == 0 {
        return Ok(Exit::SUCCESS);
    }

    // Retrying would not help if the profile is read-only.
    if let Some(Err(error @ ClientError::Request(RequestError::Guarded { .. }))) =
        results.values().next()
    {
        return Err(error.clone().into());
    }

    let failure = Failure::new(format!("{failed} of {} partitions failed", results.len()));
    let advice = results
        .values()
        .find_map(|result| permanent_cause(result.as_ref().err()?))
        .unwrap_or_else(|| "run the command again to retry them".to_owned());
    Ok(session.report(&failure.advise(advice).into()))
}

/// Explains an error that a retry cannot resolve.
fn permanent_cause(error: &ClientError) -> Option<String> {
    if error.is_unsupported_version() {
        let cause = "this cluster lacks the DeleteRecords API, so only retention deletes records";
        return Some(cause.to_owned());
    }

    let cause = match error.code()? {
        ErrorCode::TopicAuthorizationFailed => {
            "this user lacks Delete on the topic; ask an administrator to grant it"
        }
        ErrorCode::PolicyViolation => {
            "the topic matches topic.policy.protected.pattern, or is compacted; see 'ottla topics \
             purge --help'"
        }
        ErrorCode::InvalidTopicException => "brokers do not purge their internal topics",
        code if code.is_retriable() => return None,
        _ => return Some(error.to_string()),
    };
    Some(cause.to_owned())
}
