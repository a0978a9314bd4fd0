//! The client for a SQL server's ksqlDB REST API.

use std::collections::VecDeque;

use hyper::Method;
use ottla_connect_cli::mask_url_passwords;
use ottla_sql_topics::{Cell, ServerCatalog, is_ad_hoc};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::time::{MissedTickBehavior, interval};

use super::rows::{EVENT_INTERVAL, ResultBuffer};
use crate::call::{ApiCall, EventStream};
use crate::fields::{Fields, array_or_empty, str_or_empty};
use crate::problem::{Cause, Result};
use crate::records::secrets::redact;
use crate::rest::{LineStream, RestClient};

const MAX_PULLED_BYTES: usize = 16 << 20;

pub(super) fn properties(call: &ApiCall) -> Result<Value> {
    Ok(if call.flag("fromStart")? {
        json!({"auto.offset.reset": "earliest"})
    } else {
        json!({})
    })
}

async fn describe(rest: &RestClient, text: &str) -> Result<Value> {
    let answer = rest
        .ask(Method::POST, "/ksql", &json!({"ksql": text}))
        .await?;
    Ok(array_or_empty(&answer).first().cloned().unwrap_or_default())
}

/// Whether a query of SHOW QUERIES has dropped or skipped records in the last minute.
pub(crate) fn drops_records(query: &Value) -> bool {
    let counts = query["recentlyDropped"].as_object();
    counts.is_some_and(|counts| !counts.is_empty())
}

pub(crate) async fn catalog(call: &ApiCall) -> Result<Value> {
    let rest = call.clients().sql().await?;
    let (streams, tables, queries) = tokio::try_join!(
        describe(rest, "SHOW STREAMS;"),
        describe(rest, "SHOW TABLES;"),
        describe(rest, "SHOW QUERIES;")
    )?;
    let source = |entry: &Value, kind: &str| {
        json!({
            "name": entry["name"],
            "type": kind,
            "topic": entry["topic"],
            "format": str_or_empty(&entry["valueFormat"]),
        })
    };
    let streams = array_or_empty(&streams["streams"]).iter();
    let tables = array_or_empty(&tables["tables"]).iter();
    let sources: Value = streams
        .map(|entry| source(entry, "STREAM"))
        .chain(tables.map(|entry| source(entry, "TABLE")))
        .collect();
    let query = |query: &Value| {
        json!({
            "id": query["id"],
            "state": str_or_empty(&query["state"]),
            "dropsRecords": drops_records(query),
            "text": mask_url_passwords(str_or_empty(&query["queryString"])),
            "sinks": array_or_empty(&query["sinks"]),
        })
    };
    Ok(json!({
        "sources": sources,
        "queries": array_or_empty(&queries["queries"]).iter().map(query).collect::<Value>(),
    }))
}

/// Fetches the server's catalog, which determines where a query runs.
pub(super) async fn fetch_catalog(call: &ApiCall) -> Result<ServerCatalog> {
    let rest = call.clients().sql().await?;
    let request = json!({"ksql": ServerCatalog::STATEMENTS});
    let (info, described) =
        tokio::try_join!(rest.get("/info"), rest.ask(Method::POST, "/ksql", &request))?;
    Ok(ServerCatalog::new(&info, &described))
}

pub(super) async fn send_description(
    rest: &RestClient,
    text: &str,
    mut answer: ResultBuffer,
    events: &EventStream,
) -> Result<()> {
    let mut entity = describe(rest, text).await?;
    // Redact, because ksqlDB's query descriptions include the session's settings.
    redact(&mut entity, "");
    answer.add_entity(&entity);
    answer.send(events, true).await
}

pub(super) async fn start_query(
    call: &ApiCall,
    rest: &RestClient,
    text: &str,
) -> Result<LineStream> {
    let request = json!({"sql": text, "properties": properties(call)?});
    rest.stream(
        "/query-stream",
        "application/vnd.ksqlapi.delimited.v1",
        &request,
    )
    .await
}

/// Returns the response to a pull query, as [`ServerCatalog::pull_tables`] needs it.
pub(super) async fn pull(call: &ApiCall, query: String) -> Option<Vec<u8>> {
    let rest = call.clients().sql().await.ok()?;
    let mut lines = start_query(call, rest, &query).await.ok()?;
    let mut response = Vec::new();
    while response.len() <= MAX_PULLED_BYTES {
        match lines.next().await.ok()? {
            Some(more) => response.extend(more),
            None => return Some(response),
        }
    }
    None
}

/// Parses a result row, preserving the exact digits of numbers.
fn parse_row(line: &[u8]) -> Vec<Cell> {
    let to_cell = |raw: &RawValue| match raw.get() {
        "null" => Cell::Null,
        json if json.starts_with(|first: char| first == '-' || first.is_ascii_digit()) => {
            Cell::Number(json.to_owned().into())
        }
        json => Cell::String(
            serde_json::from_str::<String>(json)
                .unwrap_or_else(|_| json.to_owned())
                .into(),
        ),
    };
    serde_json::from_slice::<Vec<&RawValue>>(line)
        .unwrap_or_default()
        .into_iter()
        .map(to_cell)
        .collect()
}

/// Forwards a query's response to the browser. A query without an end keeps only its newest rows
/// between two events.
pub(super) async fn send_rows(
    mut lines: LineStream,
    text: &str,
    mut answer: ResultBuffer,
    events: &EventStream,
) -> Result<()> {
    let has_end = is_ad_hoc(text);
    let mut newest = VecDeque::new();
    let mut has_changes = false;
    let mut ticks = interval(EVENT_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    loop {
        // `None` is a tick, and `Some(None)` is the end of the response.
        let arrived = tokio::select! {
            biased;
            _ = ticks.tick() => None,
            arrived = lines.next() => Some(arrived?),
        };
        let mut failure = None;

        for line in arrived
            .iter()
            .flatten()
            .flat_map(|text| text.split(|byte| *byte == b'\n'))
        {
            has_changes |= !line.is_empty();
            // A row is a JSON array. An object is the header or an error.
            if line.starts_with(b"[") && has_end {
                answer.add(|| parse_row(line));
            } else if line.starts_with(b"[") {
                newest.push_back(line.to_vec());
                if newest.len() > answer.push_capacity() {
                    newest.pop_front();
                    answer.skipped += 1;
                }
            } else if let Ok(object) = serde_json::from_slice::<Value>(line) {
                failure = failure.or(object["message"]
                    .as_str()
                    .map(|message| Cause::Failed.because(message)));
                if let Some(names) = object["columnNames"].as_array() {
                    let types = array_or_empty(&object["columnTypes"]);
                    answer.set_columns(
                        names
                            .iter()
                            .map(str_or_empty)
                            .zip(types.iter().map(str_or_empty))
                            .collect(),
                    );
                }
            }
        }

        let is_last = (arrived == Some(None) || answer.is_cut) && failure.is_none();
        let is_flush_due = arrived.is_none() || failure.is_some();
        if is_last || (is_flush_due && std::mem::take(&mut has_changes)) {
            newest
                .drain(..)
                .for_each(|line| answer.add_push_row(&parse_row(&line)));
            answer.send(events, is_last).await?;
        }

        if is_last || failure.is_some() {
            return failure.map_or(Ok(()), Err);
        }
    }
}
