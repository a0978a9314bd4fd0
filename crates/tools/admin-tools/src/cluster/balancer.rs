//! `kafka-cluster balancer` shows, pauses and resumes the balancer of the active controller.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use indicatif::{HumanBytes, HumanDuration};
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::output::{Elide, Format, Table, TableCell, number, print_json, printable, text};
use ottla_cli::session::Session;
use ottla_client_core::admin::{
    Admin, AlterConfigOp, AlterConfigOpType, ConfigResource, ConfigResourceType,
};
use ottla_operations::reassignment::balancer_status::balancer_status;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::moves::start::{PROPAGATION_TIMEOUT, RETRY_DELAY};

const PAUSED_CONFIG: &str = "balancer.paused";

/// The maximum number of planned and finished moves in the table. JSON output lists more.
const MAX_MOVES_SHOWN: usize = 10;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Status,
    Pause,
    Resume,
}

impl Action {
    pub(super) fn parse(word: Option<&str>) -> Result<Action, Usage> {
        match word {
            None | Some("status") => Ok(Action::Status),
            Some("pause") => Ok(Action::Pause),
            Some("resume") => Ok(Action::Resume),
            Some(other) => Err(Usage(format!(
                "invalid choice: '{other}'; balancer takes status, pause or resume"
            ))),
        }
    }
}

pub(super) async fn run(
    session: &mut Session,
    admin: &Admin,
    verb: Action,
) -> anyhow::Result<Exit> {
    let status = if verb == Action::Status {
        balancer_status(admin).await?
    } else {
        set_paused(session, admin, verb == Action::Pause).await?
    };
    if session.format() == Format::Json {
        print_json(session, &status)?;
    } else {
        let summary = session.complete_commands(&format_with_advice(&status));
        writeln!(session.out, "{summary}")?;
        if verb == Action::Status {
            print_details(session, &status)?;
        }
    }
    Ok(Exit::SUCCESS)
}

/// Pauses or resumes the balancer, waits for the change to take effect, and returns the status.
async fn set_paused(
    session: &mut Session,
    admin: &Admin,
    is_paused: bool,
) -> anyhow::Result<Value> {
    let change = AlterConfigOp {
        name: PAUSED_CONFIG.to_owned(),
        type_: AlterConfigOpType::Set,
        value: Some(is_paused.to_string()),
    };
    let changes = BTreeMap::from([(
        ConfigResource::new(ConfigResourceType::Broker, String::new()),
        vec![change],
    )]);
    admin
        .incremental_alter_configs(&changes, false)
        .await
        .into_values()
        .collect::<Result<Vec<_>, _>>()?;

    let end = Instant::now() + PROPAGATION_TIMEOUT;
    loop {
        let status = balancer_status(admin).await?;
        match status["paused"].as_bool() {
            None => session.warn(format_args!(
                "{PAUSED_CONFIG}={is_paused} is stored, and takes effect when a balancer runs"
            )),
            Some(shown) if shown == is_paused => {}
            Some(_) if Instant::now() < end => {
                sleep(RETRY_DELAY).await;
                continue;
            }
            Some(_) => {
                return Err(Failure::new(format!(
                    "the controller does not report {PAUSED_CONFIG}={is_paused}"
                ))
                .advise("see 'ottla health'")
                .into());
            }
        }

        return Ok(status);
    }
}

fn json_text(value: &Value) -> String {
    printable(value.as_str().unwrap_or_default()).to_string()
}

fn json_array<'a>(status: &'a Value, name: &str) -> &'a [Value] {
    status[name].as_array().map_or(&[], Vec::as_slice)
}

fn format_with_advice(problem: &Value) -> String {
    let message = json_text(&problem["message"]);
    if problem["advice"].is_string() {
        format!(
            "{}; {}.",
            message.trim_end_matches('.'),
            json_text(&problem["advice"])
        )
    } else {
        message
    }
}

/// Prints the last ended, the running and the next planned moves, then problems and notes.
fn print_details(session: &mut Session, status: &Value) -> anyhow::Result<()> {
    let ended = json_array(status, "ended");
    let planned = json_array(status, "planned");
    let moves = [
        &ended[ended.len().saturating_sub(MAX_MOVES_SHOWN)..],
        json_array(status, "moving"),
        &planned[..planned.len().min(MAX_MOVES_SHOWN)],
    ];

    if moves.iter().any(|list| !list.is_empty()) {
        writeln!(session.out)?;
        moves_table(moves.into_iter().flatten()).print(session)?;
    }

    let more = status["plannedMoves"]
        .as_u64()
        .unwrap_or(0)
        .saturating_sub(MAX_MOVES_SHOWN as u64);
    if more > 0 {
        writeln!(session.out, "and {more} more that are planned")?;
    }

    let mut lines = Vec::new();
    for entry in moves
        .into_iter()
        .flatten()
        .filter(|entry| entry["problem"].is_string())
    {
        lines.push(format!(
            "{}-{}: {}.",
            json_text(&entry["topic"]),
            entry["partition"],
            json_text(&entry["problem"])
        ));
    }

    lines.extend(json_array(status, "unmended").iter().map(|problem| {
        format!(
            "Not mended: {}.",
            format_with_advice(problem).trim_end_matches('.')
        )
    }));
    lines.extend(
        json_array(status, "notes")
            .iter()
            .map(|note| format!("Note: {}.", json_text(note))),
    );

    if !lines.is_empty() {
        let details = session.complete_commands(&lines.join("\n"));
        writeln!(session.out, "\n{details}")?;
    }

    Ok(())
}

fn moves_table<'a>(moves: impl Iterator<Item = &'a Value>) -> Table {
    let mut table = Table::new([
        text("TOPIC").cut(Elide::Middle),
        number("PARTITION").or("PART"),
        text("REPLICAS"),
        text("NEW-REPLICAS").cut(Elide::Middle),
        text("STATE"),
        number("COPIED"),
        number("TO-COPY"),
        number("TIME").optional(),
        text("REASON"),
    ]);

    for entry in moves {
        let with_directory = |id: &Value| match json_array(entry, "logDirs")
            .iter()
            .find(|directory| directory["nodeId"] == *id)
        {
            Some(directory) => format!("{id}:{}", json_text(&directory["logDir"])),
            None => id.to_string(),
        };

        let bytes = |name: &str| {
            entry[name]
                .as_u64()
                .map_or_else(|| "-".to_owned(), |bytes| HumanBytes(bytes).to_string())
        };

        let cells = [
            json_text(&entry["topic"]),
            entry["partition"].to_string(),
            json_array(entry, "replicas")
                .iter()
                .map(Value::to_string)
                .collect::<Vec<_>>()
                .join(","),
            json_array(entry, "newReplicas")
                .iter()
                .map(with_directory)
                .collect::<Vec<_>>()
                .join(","),
            json_text(&entry["state"]),
            bytes("copiedBytes"),
            bytes("bytes"),
            entry["elapsedMs"].as_u64().map_or_else(
                || "-".to_owned(),
                |ms| format!("{:#}", HumanDuration(Duration::from_millis(ms))),
            ),
            json_text(&entry["message"]),
        ];
        table.row(cells.map(TableCell::from));
    }

    table
}
