//! Checks the services that the nodes run, and their connectors and queries.
//!
//! A user's connector or query is never more than a warning. As a problem, it would stop a rolling
//! restart that waits for health.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::errors::excerpt;
use ottla_wire::protocol::notices::EXPECTED_SERVICES;
use ottla_wire::protocol::service_report::{DROPPING, NEXT_ATTEMPT, ServiceReport, State};

use super::facts::{DAY_MS, DataGap, Snapshot};
use super::report::utc_text;
use super::report::{AffectedItems, Check, Status};
use ottla_wire::common::errors::pluralize;

/// For each state of a query that needs attention: the finding's kind, its text and its advice.
const QUERY_FINDINGS: [[&str; 4]; 4] = [
    [
        "ERROR",
        "queryFailed",
        "failed",
        "in SQL, EXPLAIN with the ID of each shows its errors",
    ],
    [
        "UNRESPONSIVE",
        "queryStalled",
        "making no progress",
        "in SQL, EXPLAIN with the ID of each shows the cause",
    ],
    [
        DROPPING,
        "queryDropsRecords",
        "dropping or skipping records",
        "in SQL, SHOW QUERIES has the counts by reason, and the log of the node has the records",
    ],
    [
        "PAUSED",
        "queryPaused",
        "paused",
        "in SQL, RESUME each; EXPLAIN shows whether its owner lacks a permission",
    ],
];

/// Returns `None` unless the nodes run services, or should.
pub(super) fn check_services(facts: &Snapshot) -> Option<Check> {
    let absent = absent_services(facts);
    if facts.services.is_empty() && absent.count == 0 {
        return None;
    }

    let mut check = Check::new("services");
    let advice = "they run only as long as the command with --nodes does; stop the nodes, \
                  and run that command again";
    check.list(
        Status::Problem,
        "serviceAbsent",
        absent,
        "not running",
        advice,
    );

    let mut starting = Vec::new();
    for ServiceReport {
        name,
        state,
        ends,
        last_end,
        ..
    } in &facts.services
    {
        let (ended_ms, cause) = last_end
            .as_ref()
            .map_or((0, String::new()), |(at_ms, cause)| {
                (*at_ms, excerpt(cause))
            });
        let history = format!(
            "has stopped {}, last at {}: {cause}",
            pluralize(*ends as usize, "time"),
            utc_text(ended_ms)
        );

        match state {
            State::Restarting if *ends == 0 => {
                let colon = if cause.is_empty() { "" } else { ": " };
                check.fail(
                    "serviceDown",
                    format!("{name} has not started yet{colon}{cause}"),
                    "read the node's log; the node keeps starting it",
                );
            }
            State::Restarting => {
                check.fail(
                    "serviceDown",
                    format!("{name} is down; it {history}"),
                    "read the node's log; the node keeps starting it",
                );
            }
            State::Silent => {
                check.fail(
                    "serviceSilent",
                    format!("{name} does not answer"),
                    "wait: the node replaces its process within a minute",
                );
            }
            State::Running if *ends > 0 && facts.now_ms - ended_ms < DAY_MS => {
                check.warn(
                    "serviceRestarted",
                    format!("{name} runs again, but {history}"),
                    "read the node's log around that time",
                );
            }
            State::Running => {}
            State::Starting => starting.push(name.as_str()),
        }
    }

    if !starting.is_empty() {
        let verb = if starting.len() == 1 { "is" } else { "are" };
        let reason = format!("{} {verb} still starting", starting.join(", "));
        check.skip(Some(&DataGap::transient(reason)));
    }

    let mut names: Vec<&str> = facts
        .services
        .iter()
        .map(|service| &*service.name)
        .collect();
    names.dedup();
    check.summary = format!("{} running", names.join(", "));
    Some(check)
}

/// Returns the services that the nodes were started with, and that no node reports any more.
fn absent_services(facts: &Snapshot) -> AffectedItems {
    // A broker that does not answer may be the last one that hears from the services.
    let is_complete = facts.brokers.keys().all(|id| facts.is_responding(*id));
    let expected = facts
        .notices
        .iter()
        .filter(|[kind, ..]| is_complete && kind == EXPECTED_SERVICES)
        .flat_map(|[_, names, _]| names.split(','));

    let mut absent = AffectedItems::new("service");
    for name in expected {
        if !facts.services.iter().any(|service| service.name == name) {
            absent.add(format_args!("{name}"));
        }
    }
    absent
}

/// Returns `None` unless a connector in a node's own worker has failed.
pub(super) fn check_connectors(facts: &Snapshot) -> Option<Check> {
    let mut check = Check::new("connectors");
    let mut failed = AffectedItems::new("connector");
    let running = facts
        .services
        .iter()
        .filter(|service| service.state == State::Running);
    // The nodes can briefly disagree about a connector's next attempt.
    let by_name = running
        .flat_map(|service| &service.failed)
        .map(|text| (text.split(NEXT_ATTEMPT).next(), text))
        .collect::<BTreeMap<_, _>>();
    for text in by_name.values() {
        failed.add(format_args!("{text}"));
    }

    let advice = "'ottla connect status' shows the error of each connector and task";
    check.list(Status::Warning, "connectorFailed", failed, "failed", advice);
    (!check.findings.is_empty()).then_some(check)
}

/// Returns `None` unless a persistent query in a node's own SQL server needs attention.
pub(super) fn check_queries(facts: &Snapshot) -> Option<Check> {
    let reported: BTreeSet<&[String; 2]> = facts
        .services
        .iter()
        .filter(|service| service.state == State::Running)
        .flat_map(|service| &service.queries)
        .collect();

    let mut check = Check::new("queries");
    for [state, kind, text, advice] in QUERY_FINDINGS {
        let mut queries = AffectedItems::new("query");
        for [_, id] in reported.iter().filter(|query| query[0] == state) {
            queries.add(format_args!("{id}"));
        }
        check.list(Status::Warning, kind, queries, text, advice);
    }
    (!check.findings.is_empty()).then_some(check)
}
