//! Prints a rebalance plan: the moves and their reasons, broker load, and unresolved problems.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::Write;

use indicatif::HumanBytes;
use ottla_balance::json::{move_to_json, problem_to_json};
use ottla_balance::{BrokerLoad, Cause, Cluster, LoadMetric, Move, Plan, PlanProblem};
use ottla_cli::output::{Elide, Format, Table, TableCell, number, print_json, printable, text};
use ottla_cli::session::Session;
use ottla_operations::reassignment::format_ids;
use serde_json::{Value, json};

use crate::moves::summary::Cost;

const MAX_MOVES_LISTED: usize = 20;

pub(super) fn estimate_cost(plan: &Plan, cluster: &Cluster, throttle: u64) -> Cost {
    // Bytes to transfer, keyed by (broker, is sender).
    let mut sums: BTreeMap<(i32, bool), u64> = BTreeMap::new();
    for planned in &plan.moves {
        let leader = cluster
            .position(&planned.name.topic, planned.name.partition)
            .and_then(|at| cluster.partitions()[at].leader);
        for copy in &planned.copies {
            let sender = leader
                .filter(|_| !planned.from.contains(&copy.broker))
                .map(|id| (id, true));
            sender
                .into_iter()
                .chain([(copy.broker, false)])
                .for_each(|side| *sums.entry(side).or_default() += planned.size);
        }
    }

    let bytes = plan.moves.iter().map(Move::bytes).sum();
    let busiest = sums.into_values().max().unwrap_or(0);
    Cost {
        partitions: plan.moves.len(),
        bytes,
        busiest,
        throttle: Some(throttle),
    }
}

pub(super) fn with_advice(message: &dyn Display, cause: Cause) -> String {
    cause.advice().map_or_else(
        || message.to_string(),
        |advice| format!("{message}; {advice}"),
    )
}

pub(super) fn describe_move(one: &Move) -> String {
    format!(
        "from {} to {}, {} to copy ({})",
        format_ids(&one.from),
        one.destinations(),
        HumanBytes(one.bytes()),
        one.reason
    )
}

fn moves_table(moves: &[Move]) -> Table {
    let mut table = Table::new([
        text("TOPIC").cut(Elide::Middle),
        number("PARTITION").or("PART"),
        text("REPLICAS"),
        text("NEW-REPLICAS").cut(Elide::Middle),
        number("TO-COPY"),
        text("REASON"),
    ]);

    for planned in moves {
        let topic = TableCell::from(&planned.name.topic);
        let bytes = HumanBytes(planned.bytes());
        table.row([
            topic,
            planned.name.partition.into(),
            format_ids(&planned.from).into(),
            planned.destinations().into(),
            bytes.into(),
            planned.reason.into(),
        ]);
    }

    table
}

fn brokers_table(shares: &[BrokerLoad]) -> Table {
    let has_traffic = shares
        .iter()
        .any(|share| share.load(LoadMetric::Traffic) != [0, 0]);
    let mut columns = vec![
        number("BROKER"),
        number("SIZE"),
        number("REPLICAS"),
        number("LEADERS"),
    ];
    columns.extend(has_traffic.then(|| number("WRITES/S").optional()));

    let mut table = Table::new(columns);
    for share in shares {
        let before_and_after = |measure: LoadMetric| {
            let is_count = matches!(measure, LoadMetric::Replicas | LoadMetric::Leaders);
            TableCell::from(
                share
                    .load(measure)
                    .map(|load| {
                        if is_count {
                            load.to_string()
                        } else {
                            HumanBytes(load).to_string()
                        }
                    })
                    .join(" -> "),
            )
        };

        let mut row = vec![
            TableCell::from(share.broker),
            before_and_after(LoadMetric::Bytes),
            before_and_after(LoadMetric::Replicas),
            before_and_after(LoadMetric::Leaders),
        ];
        row.extend(has_traffic.then(|| before_and_after(LoadMetric::Traffic)));
        table.row(row);
    }

    table
}

/// Prints the dry-run result. `resumes` is true if an earlier run left throttles behind.
pub(super) fn preview(
    session: &mut Session,
    plan: &Plan,
    cost: &Cost,
    resumes: bool,
) -> anyhow::Result<()> {
    if session.format() == Format::Json {
        return print_json(session, &json(plan, cost, true));
    }

    if plan.moves.is_empty() {
        writeln!(
            session.out,
            "{}",
            if resumes {
                "Would remove the throttles of an earlier run."
            } else {
                "Nothing would change."
            }
        )?;
    } else {
        for table in [moves_table(&plan.moves), brokers_table(&plan.shares)] {
            table.print(session)?;
            writeln!(session.out)?;
        }
        writeln!(session.out, "{}", cost.line())?;
    }

    Ok(plan.problems.iter().try_for_each(|problem| {
        writeln!(
            session.out,
            "Not mended: {}.",
            printable(&with_advice(problem, problem.cause))
        )
    })?)
}

/// Prints the plan on standard error before the confirmation prompt.
pub(super) fn print_plan(session: &mut Session, plan: &Plan, cost: &Cost) -> anyhow::Result<()> {
    if !plan.moves.is_empty() && !session.quiet() {
        let (shown, others) = plan.moves.split_at(plan.moves.len().min(MAX_MOVES_LISTED));
        let [moves, brokers] = [moves_table(shown), brokers_table(&plan.shares)]
            .map(|table| table.render(session.width(), false));
        let more = if others.is_empty() {
            String::new()
        } else {
            format!("and {} more, which --dry-run lists\n", others.len())
        };
        writeln!(session.err, "{moves}{more}\n{brokers}{}", cost.line())?;
    }
    plan.problems
        .iter()
        .for_each(|problem| session.warn(with_advice(problem, problem.cause)));
    Ok(())
}

pub(super) fn blocker_json(problem: &PlanProblem) -> Value {
    problem_to_json(problem, problem.cause.advice().as_deref())
}

/// Returns the result as JSON. Its `plan` object extends the one that `add-broker` prints.
pub(super) fn json(plan: &Plan, cost: &Cost, is_dry_run: bool) -> Value {
    let broker = |share: &BrokerLoad| {
        let [before, after] = [0, 1].map(|at| {
            let load = |measure: LoadMetric| share.load(measure)[at];
            json!({
                "bytes": load(LoadMetric::Bytes),
                "replicas": load(LoadMetric::Replicas),
                "leaders": load(LoadMetric::Leaders),
                "bytesPerSecond": load(LoadMetric::Traffic),
                "leaderBytesPerSecond": load(LoadMetric::LeaderTraffic),
            })
        });
        json!({"nodeId": share.broker, "before": before, "after": after})
    };

    json!({
        "dryRun": is_dry_run,
        "plan": {
            "bytes": cost.bytes,
            "estimatedSeconds": cost.estimated_seconds(),
            "brokers": plan.shares.iter().map(broker).collect::<Vec<Value>>(),
            "moves": plan.moves.iter().map(move_to_json).collect::<Vec<Value>>(),
        },
        "unmended": plan.problems.iter().map(blocker_json).collect::<Vec<Value>>(),
    })
}
