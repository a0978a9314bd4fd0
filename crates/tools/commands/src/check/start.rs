//! `ottla check --config FILE` checks whether a node can migrate from Apache Kafka to ottla.
//!
//! These are the node's own startup checks. The tools do not depend on the node crate, so the
//! executable passes the function in.

use std::io::Write;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_log::start_check::{StartCheck, StartFinding};
use ottla_wire::common::errors::pluralize;
use ottla_wire::common::escape;
use serde_json::{Value, json};

/// Runs a node's startup checks, given its properties file and `--override` values.
pub(crate) type CheckStart = fn(&str, &[&str]) -> StartCheck;

pub(super) fn run(
    session: &mut Session,
    file: &str,
    overrides: &[&str],
    check_start: Option<CheckStart>,
) -> anyhow::Result<Exit> {
    let check_start = check_start.ok_or_else(|| {
        Failure::new("--config is not available, because this program does not include a broker")
            .advise("use ottla")
    })?;
    let StartCheck {
        node_id,
        is_running,
        findings,
    } = check_start(file, overrides);
    let problems = findings.iter().filter(|finding| finding.is_problem).count();

    if session.format() == Format::Json {
        let findings: Vec<Value> = findings
            .iter()
            .map(|finding| {
                json!({
                    "severity": severity(finding),
                    "area": finding.area,
                    "message": finding.message,
                })
            })
            .collect();
        print_json(
            session,
            &json!({
                "nodeId": node_id,
                "running": is_running,
                "canChange": problems == 0,
                "findings": findings,
            }),
        )?;
    } else {
        for finding in &findings {
            writeln!(
                session.out,
                "{}: {}: {}",
                severity(finding),
                finding.area,
                escape::line(&finding.message)
            )?;
        }

        let node = node_id.map_or_else(|| "the node".to_owned(), |id| format!("node {id}"));
        let can = if problems == 0 { "can" } else { "cannot" };
        let warnings = findings.len() - problems;
        writeln!(
            session.out,
            "{node} {can} change to ottla: {}, {}",
            pluralize(problems, "problem"),
            pluralize(warnings, "warning")
        )?;
    }

    Ok(if problems == 0 {
        Exit::SUCCESS
    } else {
        Exit::FAILURE
    })
}

fn severity(finding: &StartFinding) -> &'static str {
    if finding.is_problem {
        "problem"
    } else {
        "warning"
    }
}
