//! The client for a SQL server's ksqlDB REST API.

use std::collections::VecDeque;

use hyper::Method;
use ottla_connect_cli::internal::mask_url_passwords;
use ottla_sql_topics::{ServerCatalog, is_ad_hoc};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::time::{MissedTickBehavior, interval};

use super::rows::{ResultBuffer, MAX_ROWS, Origin, EVENT_INTERVAL, cell};
use crate::call::{Call, Events};
use crate::fields::{Fields, items_in, text_in};
use crate::problem::{Cause, Result};
use crate::records::secrets::redact;
use crate::rest::{Lines, Rest};

/// The maximum rows per push query event. The first events, with the backlog, may have more.
const LIVE_ROWS: usize = 50;

pub(super) fn properties(call: &Call) -> Result<Value> {
    Ok(if call.flag("fromStart")? { json!({"auto.offset.reset": "earliest"}) } else { json!({}) })
}

/// Runs a read-only statement and returns its result.
async fn describe(rest: &Rest, text: &str) -> Result<Value> {
    let answer = rest.ask(Method::POST, "/ksql", &json!({"ksql": text})).await?;
    Ok(items_in(&answer).first().cloned().unwrap_or_default())
}

pub(crate) async fn catalog(call: &Call) -> Result<Value> {
    let rest = call.clients().sql().await?;
    let (streams, tables, queries) =
        tokio::try_join!(describe(rest, "SHOW STREAMS;"), describe(rest, "SHOW TABLES;"), describe(rest, "SHOW QUERIES;"))?;
    let source =
        |it: &Value, kind: &str| json!({"name": it["name"], "type": kind, "topic": it["topic"], "format": text_in(&it["valueFormat"])});
    let (streams, tables) = (items_in(&streams["streams"]).iter(), items_in(&tables["tables"]).iter());
    let sources: Value = streams.map(|it| source(it, "STREAM")).chain(tables.map(|it| source(it, "TABLE"))).collect();
    let query = |it: &Value| json!({"id": it["id"], "state": text_in(&it["state"]), "text": mask_url_passwords(text_in(&it["queryString"])), "sinks": items_in(&it["sinks"])});
    Ok(json!({"sources": sources, "queries": items_in(&queries["queries"]).iter().map(query).collect::<Value>()}))
}

/// Fetches the server's catalog, which determines where a query runs.
pub(super) async fn sources(rest: &Rest) -> Result<ServerCatalog> {
    let request = json!({"ksql": ServerCatalog::STATEMENTS});
    let (info, described) = tokio::try_join!(rest.get("/info"), rest.ask(Method::POST, "/ksql", &request))?;
    Ok(ServerCatalog::new(&info, &described))
}

/// Answers SHOW, DESCRIBE or EXPLAIN.
pub(super) async fn send_description(rest: &Rest, text: &str, events: &Events) -> Result<()> {
    let (mut entity, mut answer) = (describe(rest, text).await?, ResultBuffer::new(Origin::Server));
    // ksqlDB describes a query with the settings of the session that has started it.
    redact(&mut entity, "");
    answer.add_entity(&entity);
    answer.send(events, true).await
}

pub(super) async fn start(call: &Call, rest: &Rest, text: &str) -> Result<Lines> {
    let request = json!({"sql": text, "properties": properties(call)?});
    rest.stream("/query-stream", "application/vnd.ksqlapi.delimited.v1", &request).await
}

/// Returns a row's cells with the digits that the server has sent.
fn cells(line: &[u8]) -> Vec<Value> {
    let text = |raw: &RawValue| match raw.get() {
        "null" => Value::Null,
        json => cell(serde_json::from_str::<String>(json).as_deref().unwrap_or(json)),
    };
    serde_json::from_slice::<Vec<&RawValue>>(line).unwrap_or_default().into_iter().map(text).collect()
}

pub(super) async fn send_rows(mut lines: Lines, text: &str, events: &Events) -> Result<()> {
    let (mut answer, has_end) = (ResultBuffer::new(Origin::Server), is_ad_hoc(text));
    let (mut newest, mut has_changes, mut ticks) = (VecDeque::new(), false, interval(EVENT_INTERVAL));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let arrived = tokio::select! {
            biased;
            _ = ticks.tick() => None,
            arrived = lines.next() => Some(arrived?),
        };
        let mut failure = None;
        for line in arrived.iter().flatten().flat_map(|text| text.split(|byte| *byte == b'\n')) {
            has_changes |= !line.is_empty();
            if line.starts_with(b"[") && has_end {
                answer.add(|| cells(line));
            } else if line.starts_with(b"[") {
                newest.push_back(line.to_vec());
                if newest.len() > MAX_ROWS.saturating_sub(answer.row_count()).max(LIVE_ROWS) {
                    newest.pop_front();
                    answer.skipped += 1;
                }
            } else if let Ok(object) = serde_json::from_slice::<Value>(line) {
                failure = failure.or(object["message"].as_str().map(|message| Cause::Failed.because(message)));
                if let Some(names) = object["columnNames"].as_array() {
                    let types = items_in(&object["columnTypes"]);
                    answer.columns =
                        names.iter().zip(types).map(|(name, kind)| json!({"name": cell(text_in(name)), "type": kind})).collect();
                }
            }
        }
        let is_last = (arrived == Some(None) || answer.is_cut) && failure.is_none();
        if is_last || ((arrived.is_none() || failure.is_some()) && std::mem::take(&mut has_changes)) {
            newest.drain(..).for_each(|line| answer.add_live(cells(&line)));
            answer.send(events, is_last).await?;
        }
        if is_last || failure.is_some() {
            return failure.map_or(Ok(()), Err);
        }
    }
}
