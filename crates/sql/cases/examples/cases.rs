//! Runs test cases as `ottla sql test` does, with a much shorter build: `cases [--filter REGEX]
//! [--program OTTLA] PATH…`.

use std::io::Write;
use std::process::ExitCode;

use ottla_sql_cases::{CaseStatus, Options, run};

fn main() -> std::io::Result<ExitCode> {
    let mut arguments = std::env::args().skip(1);
    let mut options = Options::default();
    let mut paths = Vec::new();
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--filter" => options.filter = arguments.next(),
            "--program" => options.program = arguments.next().map(Into::into),
            _ => paths.push(argument.into()),
        }
    }

    let mut out = std::io::stdout();
    let result = run(&paths, &options, &mut |outcome| {
        if outcome.verdict != CaseStatus::Passed {
            drop(writeln!(out, "{outcome}"));
        }
    });

    match result {
        Ok(summary) => writeln!(out, "{summary}").map(|()| u8::from(summary.failed > 0).into()),
        Err(reason) => writeln!(std::io::stderr(), "{reason}").map(|()| 2.into()),
    }
}
