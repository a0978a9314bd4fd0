//! `ottla connect status`: the state, the tasks, the lag, the last error and the ledger of
//! connectors.

use std::collections::BTreeMap;
use std::io::Write;

use ottla_cli::args::join_names;
use ottla_cli::connect::Connection;
use ottla_cli::exit::{Exit, one_line};
use ottla_cli::output::{
    self, Elide, Format, MISSING, Table, TableCell, Tone, or_dash, print_json,
};
use ottla_cli::session::Session;
use ottla_cli::time::local_text;
use ottla_connect_rest::next_attempt;
use ottla_wire::common::escape;
use serde_json::{Value, json};

use crate::client::{Client, connector_path, json_array, json_str};
use crate::detail_table::DetailTable;
use crate::lag::SinkLag;
use crate::{lag, ledger, snapshots};

/// Most urgent first. A connector is shown with the first state that it or a task is in.
const STATES_BY_URGENCY: [(&str, Tone); 6] = [
    ("FAILED", Tone::Bad),
    ("UNASSIGNED", Tone::Warning),
    ("RESTARTING", Tone::Warning),
    ("RUNNING", Tone::Good),
    ("PAUSED", Tone::Quiet),
    ("STOPPED", Tone::Quiet),
];

const MAX_LISTED_ENTRIES: usize = 5;

struct Connector {
    info: Value,
    /// Null until a worker has started the connector.
    status: Value,
    /// Progress counters by task id. Only ottla's workers report them.
    progress: Value,
}

impl Connector {
    fn name(&self) -> &str {
        json_str(&self.info["name"])
    }

    fn tasks(&self) -> &[Value] {
        json_array(&self.status["tasks"])
    }

    /// Returns the statuses of the connector itself and of its tasks.
    fn parts(&self) -> impl Iterator<Item = &Value> {
        std::iter::once(&self.status["connector"]).chain(self.tasks())
    }

    fn state(&self) -> &'static str {
        state_of(&self.status)
    }

    fn next_attempt(&self) -> Option<&str> {
        self.parts()
            .filter_map(|part| next_attempt(part["trace"].as_str()?))
            .min()
    }

    /// Returns the error of an ongoing failure, or else the most recent error.
    fn last_error(&self) -> Option<String> {
        self.parts()
            .max_by_key(|part| {
                (
                    part["trace"].is_string(),
                    part["last_error"]["timestamp"].as_i64(),
                )
            })
            .and_then(last_error)
    }
}

/// Returns the most urgent state in a response to `GET /connectors/NAME/status`.
pub fn state_of(status: &Value) -> &'static str {
    let has = |state: &&str| {
        std::iter::once(&status["connector"])
            .chain(json_array(&status["tasks"]))
            .any(|part| part["state"] == *state)
    };
    STATES_BY_URGENCY
        .iter()
        .map(|(state, _)| *state)
        .find(has)
        .unwrap_or("UNASSIGNED")
}

fn last_error(part: &Value) -> Option<String> {
    let earlier = || {
        let when = local_text(part["last_error"]["timestamp"].as_i64()?);
        Some(format!(
            "{when}: {}",
            json_str(&part["last_error"]["message"]).lines().next()?
        ))
    };
    part["trace"].as_str().map(root_cause).or_else(earlier)
}

/// Returns a trace's innermost exception message. The outer ones only say that a task failed.
pub fn root_cause(trace: &str) -> String {
    let line = trace
        .lines()
        .rev()
        .find_map(|line| line.strip_prefix("Caused by: "))
        .or(trace.lines().next())
        .unwrap_or_default();
    let is_class = |word: &str| word.starts_with("org.apache.kafka.") && !word.contains(' ');
    line.split_once(": ")
        .filter(|(class, _)| is_class(class))
        .map_or(line, |(_, message)| message)
        .to_owned()
}

fn state_cell(state: &str) -> TableCell {
    TableCell::with_tone(
        state,
        STATES_BY_URGENCY
            .iter()
            .find(|(known, _)| *known == state)
            .map_or(Tone::Normal, |(_, tone)| *tone),
    )
}

/// Fetches the config, status and progress of the connectors in `names`, or of all if it is empty.
async fn fetch(client: &Client, names: &[String]) -> anyhow::Result<Vec<Connector>> {
    let mut names = names.to_vec();
    let mut expanded = Value::Null;
    if names.is_empty() {
        // The expanded list lacks a connector that has no status.
        names = json_array(&client.get("/connectors").await?)
            .iter()
            .map(|name| json_str(name).to_owned())
            .collect();
        names.sort();
        expanded = client
            .get("/connectors?expand=info&expand=status&optional=info")
            .await?;
    }

    let all_progress = client.get("/progress").await.unwrap_or_default();
    let mut connectors = Vec::new();
    for name in &names {
        let progress = all_progress[name].clone();
        connectors.push(match expanded.get(name) {
            Some(entry) => Connector {
                info: entry.get("info").unwrap_or(&entry["status"]).clone(),
                status: entry["status"].clone(),
                progress,
            },
            None => {
                let info = client.connector_summary(name).await?;
                Connector {
                    info,
                    status: client
                        .find(&connector_path(name, "/status"))
                        .await?
                        .unwrap_or_default(),
                    progress,
                }
            }
        });
    }

    Ok(connectors)
}

pub(crate) async fn run(
    session: &mut Session,
    connection: &Connection,
    client: &Client,
    names: &[String],
) -> anyhow::Result<Exit> {
    let connectors = fetch(client, names).await?;
    let sinks: Vec<&Value> = connectors
        .iter()
        .map(|connector| &connector.info)
        .filter(|info| info["type"] == "sink" && info["config"].is_object())
        .collect();
    let mut lags = BTreeMap::new();

    if !sinks.is_empty()
        && let Err(error) =
            lag::measure_sink_lags(session, connection, client, &sinks, &mut lags).await
        && !session.quiet()
    {
        session.warn(format_args!("the lag is unknown: {}", one_line(&error)));
    }

    if session.format() == Format::Json {
        let row = |connector: &Connector| {
            json!({
                "name": connector.name(),
                "type": connector.info["type"],
                "state": connector.state(),
                "lag": lags.get(connector.name()).map(|lag| lag.max),
                "min_lag": lags.get(connector.name()).map(|lag| lag.min),
                "last_error": connector.last_error(),
                "connector": connector.status["connector"],
                "tasks": connector.tasks(),
                "snapshots": snapshots::snapshots_of(&connector.status),
                "progress": connector.progress,
                "next_attempt": connector.next_attempt(),
            })
        };
        print_json(session, &connectors.iter().map(row).collect::<Value>())?;
    } else if connectors.is_empty() {
        session.warn(format_args!(
            "{} has no connectors; 'ottla connect create FILE' adds one",
            client.url()
        ));
    } else {
        overview_table(session, &connectors, &lags).print(session)?;
        if !names.is_empty() {
            writeln!(session.out)?;
            details_table(session, &connectors).print(session)?;
        }

        if !names.is_empty()
            && session.format() == Format::Table
            && connectors
                .iter()
                .any(|connector| connector.progress.is_object())
        {
            writeln!(session.out)?;
            progress_table(&connectors).print(session)?;
        }

        show_ledgers(session, &connectors, !names.is_empty())?;
        for connector in &connectors {
            if let Some(time) = connector.next_attempt() {
                let name = connector.name();
                session.warn(format_args!("'{name}' restarts by itself at {time}"));
            }
        }
    }

    Ok(Exit::SUCCESS)
}

/// In the plain format, prints a notice instead of extra tables, which would break scripts.
fn show_ledgers(
    session: &mut Session,
    connectors: &[Connector],
    are_named: bool,
) -> std::io::Result<()> {
    let of_all_connectors = |part: fn(&Value) -> &[Value]| {
        connectors.iter().flat_map(move |connector| {
            part(&connector.status)
                .iter()
                .map(|item| (connector.name(), item))
        })
    };

    if are_named && session.format() == Format::Table {
        if of_all_connectors(ledger::ledger_entries).next().is_some() {
            writeln!(session.out)?;
            ledger::table(session, of_all_connectors(ledger::ledger_entries)).print(session)?;
        }
        if of_all_connectors(snapshots::snapshots_of).next().is_some() {
            writeln!(session.out)?;
            snapshots::table(session, of_all_connectors(snapshots::snapshots_of)).print(session)?;
        }
        return Ok(());
    }

    for connector in connectors
        .iter()
        .filter(|connector| !ledger::ledger_entries(&connector.status).is_empty())
    {
        let name = connector.name();
        let entries = ledger::ledger_entries(&connector.status);
        let place = |entry: &Value| {
            [&entry["table"], &entry["column"]]
                .into_iter()
                .filter_map(Value::as_str)
                .collect::<Vec<_>>()
                .join(".")
        };

        let mut places: Vec<String> = entries.iter().take(MAX_LISTED_ENTRIES).map(place).collect();
        places.extend(
            (entries.len() > MAX_LISTED_ENTRIES)
                .then(|| format!("{} more", entries.len() - MAX_LISTED_ENTRIES)),
        );

        let places = join_names(&places, "and");
        let word = escape::shell_word(name);
        session.warn(format_args!(
            "'{name}' has changed or missed data in {places}; see 'ottla connect ledger {word}'"
        ));
    }

    for (name, snapshot) in of_all_connectors(snapshots::snapshots_of)
        .filter(|(_, snapshot)| are_named || snapshot["state"] == "RUNNING")
    {
        let table = json_str(&snapshot["table"]);
        let state = json_str(&snapshot["state"]);
        session.warn(format_args!(
            "the snapshot of {table} by '{name}' is {state}; rows so far: {}",
            snapshot["rows"]
        ));
    }

    Ok(())
}

fn overview_table(
    session: &Session,
    connectors: &[Connector],
    lags: &BTreeMap<String, SinkLag>,
) -> DetailTable {
    let name = output::text("CONNECTOR").cut(Elide::Middle);
    let columns = [
        name,
        output::text("TYPE").optional(),
        output::text("STATE"),
        output::number("TASKS"),
        output::number("LAG"),
    ];

    let mut table = DetailTable::new(session, &columns, "LAST ERROR");
    for connector in connectors {
        let running = connector
            .tasks()
            .iter()
            .filter(|task| task["state"] == "RUNNING")
            .count();
        let tasks = format!(
            "{running}/{}",
            connector
                .tasks()
                .len()
                .max(json_array(&connector.info["tasks"]).len())
        );

        let lag = match lags.get(connector.name()) {
            // Scripts read the plain column as a number.
            Some(SinkLag { min, max }) if min < max && session.format() == Format::Table => {
                format!("{min}..{max}")
            }
            Some(lag) => lag.max.to_string(),
            None if connector.info["type"] == "sink" => "?".to_owned(),
            None => MISSING.to_owned(),
        };

        table.row(
            vec![
                connector.name().into(),
                json_str(&connector.info["type"]).into(),
                state_cell(connector.state()),
                tasks.into(),
                lag.into(),
            ],
            connector.last_error(),
        );
    }

    table
}

fn details_table(session: &Session, connectors: &[Connector]) -> DetailTable {
    let columns = [
        output::text("CONNECTOR").cut(Elide::Middle),
        output::number("TASK"),
        output::text("STATE"),
        output::text("WORKER"),
    ];
    let mut table = DetailTable::new(session, &columns, "LAST ERROR");

    for connector in connectors {
        for part in connector.parts().filter(|part| !part.is_null()) {
            let task = or_dash(&part["id"].as_i64());
            let state = state_cell(json_str(&part["state"]));
            let runtime = if connector.status["connector"]["runtime"] == "java" {
                "/java"
            } else {
                ""
            };

            table.row(
                vec![
                    connector.name().into(),
                    task.into(),
                    state,
                    format!("{}{runtime}", json_str(&part["worker_id"])).into(),
                ],
                last_error(part),
            );
        }
    }

    table
}

fn progress_table(connectors: &[Connector]) -> Table {
    let name = output::text("CONNECTOR").cut(Elide::Middle);
    let mut table = Table::new([
        name,
        output::number("TASK"),
        output::number("LAG"),
        output::text("LAST RECORD"),
        output::text("LAST COMMIT"),
    ]);

    for connector in connectors {
        for task in connector.tasks().iter().map(|task| task["id"].to_string()) {
            let number = |name: &str| connector.progress[&task][name].as_i64();
            let behind = || {
                number("staleness_ms")
                    .or_else(|| number("milliseconds_behind_source"))
                    .map(|ms| format!("{ms} ms"))
            };
            let lag = or_dash(&number("lag").map(|lag| lag.to_string()).or_else(behind));
            let [record, commit] = ["last_record_timestamp", "last_commit_timestamp"]
                .map(|name| or_dash(&number(name).map(local_text)));
            table.row(Vec::from(
                [connector.name().to_owned(), task, lag, record, commit].map(TableCell::from),
            ));
        }
    }

    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_of_a_trace_is_its_innermost_message() {
        let javas = "org.apache.kafka.connect.errors.ConnectException: Tolerance exceeded\n\tat \
                     a.B.c(B.java:1)\n\
                     Caused by: org.apache.kafka.connect.errors.DataException: outer\nCaused by: \
                     java.io.IOException: full\n\t... 9 more";
        assert_eq!(root_cause(javas), "java.io.IOException: full");
        assert_eq!(
            root_cause("org.apache.kafka.connect.errors.DataException: a: b"),
            "a: b"
        );
        assert_eq!(root_cause("cannot open a: b"), "cannot open a: b");
    }
}
