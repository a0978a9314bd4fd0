//! `ottla sql test`.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_sql_cases::{CaseStatus, Outcome};
use ottla_wire::common::escape;

pub(crate) enum Tests<'a> {
    /// One SQL file, with the files of its records.
    WithRecords {
        statements: &'a str,
        inputs: Option<&'a str>,
        outputs: &'a str,
    },
    Cases {
        paths: &'a [String],
        filter: Option<&'a str>,
    },
}

pub(crate) fn run(session: &mut Session, tests: Tests<'_>, is_ksql: bool) -> anyhow::Result<Exit> {
    // The first error in writing to stdout. Nothing more is printed after it.
    let mut written = Ok(());
    let has_failed = match tests {
        Tests::WithRecords {
            statements,
            inputs,
            outputs,
        } => ottla_sql_cases::run_files(
            Path::new(statements),
            inputs.map(Path::new),
            Path::new(outputs),
        )
        .map(|outcome| {
            written = print(session, &outcome, is_ksql, true);
            matches!(outcome.verdict, CaseStatus::Failed(_))
        }),
        Tests::Cases { paths, filter } => {
            let paths: Vec<PathBuf> = paths.iter().map(PathBuf::from).collect();
            let filter = filter.map(str::to_owned);
            let settings = ottla_sql_cases::Options {
                filter,
                program: ottla_sys::process::executable_path().ok(),
                only_sql: is_ksql,
            };
            let mut report = |outcome: &Outcome| {
                written = std::mem::replace(&mut written, Ok(()))
                    .and_then(|()| print(session, outcome, is_ksql, false))
            };

            ottla_sql_cases::run(&paths, &settings, &mut report).map(|summary| {
                let line = if session.format() == Format::Json {
                    summary.to_json().to_string()
                } else {
                    summary.to_string()
                };
                written = std::mem::replace(&mut written, Ok(()))
                    .and_then(|()| writeln!(session.out, "{line}"));
                summary.failed > 0
            })
        }
    };

    match has_failed {
        // A broken stdout pipe must not turn a test failure into a success.
        Ok(true) => Ok(Exit::FAILURE),
        Ok(false) => Ok(written.map(|()| Exit::SUCCESS)?),
        Err(message) => {
            session.report(&Failure::new(message).into());
            Ok(if is_ksql { Exit::FAILURE } else { Exit(2) })
        }
    }
}

/// Prints a case's outcome. `is_ksql` selects the wording of ksqlDB's test runner. `is_alone` means
/// that it is the only case of the run.
fn print(
    session: &mut Session,
    outcome: &Outcome,
    is_ksql: bool,
    is_alone: bool,
) -> io::Result<()> {
    let is_json = session.format() == Format::Json;
    let out = &mut session.out;
    match &outcome.verdict {
        _ if is_json => writeln!(out, "{}", outcome.to_json())?,
        CaseStatus::Passed if is_ksql => writeln!(out, "\t >>> Test passed!")?,
        CaseStatus::Failed(reason) if is_ksql && is_alone => {
            writeln!(out, "\t>>>>> Test failed: {}", escape::line(reason))?
        }
        CaseStatus::Failed(reason) if is_ksql => writeln!(
            out,
            "\t>>>>> Test failed: {}: {}",
            escape::line(&outcome.name),
            escape::line(reason)
        )?,
        CaseStatus::Passed if !is_alone => {}
        _ => writeln!(out, "{outcome}")?,
    }
    out.flush()
}
