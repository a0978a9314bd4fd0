//! `ottla connect snapshot`: makes a CDC connector re-read tables while it keeps streaming.

use std::time::Duration;

use hyper::Method;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{self, Elide, Format, or_dash, print_json};
use ottla_cli::session::Session;
use ottla_wire::common::escape;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::changes::{check_profiles, print_message};
use crate::client::{Client, connector_path, json_array, json_str, tables_path};
use crate::detail_table::DetailTable;

/// How long the command waits for the task to take up a request, which stays stored regardless.
const START_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub fn snapshots_of(status: &Value) -> &[Value] {
    json_array(&status["snapshots"])
}

pub(crate) fn table<'a>(
    session: &Session,
    snapshots: impl Iterator<Item = (&'a str, &'a Value)>,
) -> DetailTable {
    let [connector, name] =
        ["CONNECTOR", "SNAPSHOT"].map(|heading| output::text(heading).cut(Elide::Middle));
    let mut table = DetailTable::new(
        session,
        &[
            connector,
            name,
            output::text("STATE"),
            output::number("ROWS"),
        ],
        "ERROR",
    );

    for (connector, snapshot) in snapshots {
        let cells = vec![
            connector.into(),
            json_str(&snapshot["table"]).into(),
            json_str(&snapshot["state"]).into(),
            or_dash(&snapshot["rows"].as_u64()).into(),
        ];
        table.row(cells, snapshot["error"].as_str().map(str::to_owned));
    }

    table
}

/// Fails if the worker does not support snapshot requests, and suggests `signal` instead.
async fn require_snapshot_support(
    session: &mut Session,
    client: &Client,
    name: &str,
    signal: &str,
) -> anyhow::Result<()> {
    client.connector_summary(name).await?;
    if !client.supports_ledgers(name).await? {
        let failure = Failure::new(format!(
            "{} does not support snapshot requests",
            client.url()
        ));
        return Err(failure
            .advise(format!("send the connector a signal {signal}"))
            .into());
    }
    check_profiles(session, client).await?;
    Ok(())
}

pub(crate) async fn cancel(
    session: &mut Session,
    client: &Client,
    name: &str,
    tables: &[String],
) -> anyhow::Result<Exit> {
    require_snapshot_support(session, client, name, "stop-snapshot").await?;

    let answer = client
        .ask(
            Method::DELETE,
            &tables_path(name, "snapshots", tables),
            None,
        )
        .await?;

    let cancelled = snapshots_of(&answer);
    if session.format() == Format::Json {
        print_json(session, &cancelled)?;
    } else if cancelled.is_empty() {
        session.warn(format_args!("'{name}' has no pending or running snapshot"));
    }

    for snapshot in cancelled {
        print_message(
            session,
            &format!(
                "Cancelled the snapshot of {} by {name}.",
                json_str(&snapshot["table"])
            ),
        )?;
    }

    Ok(Exit::SUCCESS)
}

/// Requests snapshots of `tables`, waits briefly for the connector to take them up, and reports
/// their states.
pub(crate) async fn run(
    session: &mut Session,
    client: &Client,
    name: &str,
    tables: &[String],
) -> anyhow::Result<Exit> {
    require_snapshot_support(session, client, name, "execute-snapshot").await?;
    let answer = client
        .ask(
            Method::POST,
            &connector_path(name, "/snapshots"),
            Some(&json!({"tables": tables})),
        )
        .await?;

    let mut requests = snapshots_of(&answer).to_vec();
    let began = Instant::now();
    let is_running = loop {
        let status = client.get(&connector_path(name, "/status")).await?;
        let all = snapshots_of(&status);
        for request in &mut requests {
            if let Some(latest) = all.iter().find(|snapshot| snapshot["id"] == request["id"]) {
                request.clone_from(latest);
            }
        }

        let is_running = json_array(&status["tasks"])
            .iter()
            .any(|task| task["state"] == "RUNNING");
        let is_taken = requests.iter().all(|request| request["state"] != "WAITING")
            || all.iter().any(|snapshot| snapshot["state"] == "RUNNING");
        if is_taken || !is_running || began.elapsed() >= START_TIMEOUT {
            break is_running;
        }
        sleep(POLL_INTERVAL).await;
    };

    report(session, name, &requests, is_running)
}

/// Prints the state of each snapshot request, and fails if one has failed or was cancelled.
/// `is_running` is whether the connector has a running task.
fn report(
    session: &mut Session,
    name: &str,
    requests: &[Value],
    is_running: bool,
) -> anyhow::Result<Exit> {
    if session.format() == Format::Json {
        print_json(session, &requests)?;
    }

    let mut failures = Vec::new();
    for request in requests {
        let table = json_str(&request["table"]);
        match json_str(&request["state"]) {
            "FAILED" => failures.push(format!(
                "cannot read {table} again: {}",
                json_str(&request["error"])
            )),
            "CANCELLED" => failures.push(format!("the snapshot of {table} has been cancelled")),
            "DONE" => print_message(
                session,
                &format!("Connector {name} has read {table} again."),
            )?,
            "RUNNING" => print_message(
                session,
                &format!("Connector {name} is reading {table} again."),
            )?,
            _ if is_running => print_message(
                session,
                &format!("Connector {name} will read {table} again."),
            )?,
            _ => print_message(
                session,
                &format!("Connector {name} will read {table} again when its task runs."),
            )?,
        }
    }

    if !failures.is_empty() {
        return Err(Failure::new(failures.join("; ")).into());
    }

    if !session.quiet() && requests.iter().any(|request| request["state"] != "DONE") {
        session.warn(format_args!(
            "to follow it: 'ottla connect status {}'",
            escape::shell_word(name)
        ));
    }

    Ok(Exit::SUCCESS)
}
