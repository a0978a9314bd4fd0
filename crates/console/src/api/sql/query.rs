//! Routes a read-only statement to the SQL server or to the topics, like `ottla sql`.

use ottla_sql_language::ast::{Listing, Statement};
use ottla_sql_language::parse_statement;
use ottla_sql_topics::{AnyType, ServerCatalog, is_ad_hoc};
use serde_json::{Value, json};

use super::rows::{QueryBackend, ResultBuffer};
use super::server;
use super::statements::{Effect, ScriptStatement, described_topic, shorten_error, split_script};
use super::topics::Reader;
use crate::call::{ApiCall, EventStream};
use crate::fields::{Fields, invalid_field};
use crate::problem::{Cause, Result};
use crate::rest::RestClient;

/// Splits a read-only script into its query and the preceding declarations. Returns `None` if it
/// makes changes. Without a SQL server, declarations apply only to this query.
fn as_query<'a>(call: &ApiCall, steps: &'a [ScriptStatement]) -> Option<(&'a ScriptStatement, &'a [ScriptStatement])> {
    let (last, before) = steps.split_last()?;
    let only_declares = || call.clients().settings.sql.is_none() && before.iter().all(ScriptStatement::is_declaration);
    (matches!(last.does, Effect::Select | Effect::Describe) && (before.is_empty() || only_declares())).then_some((last, before))
}

pub(crate) async fn script_kind(call: &ApiCall) -> Result<Value> {
    let steps = split_script(call.text("sql")?)?;
    let query = as_query(call, &steps).map(|(query, _)| query);
    Ok(json!({"isChange": query.is_none(), "isEndless": query.is_some_and(|it| it.does == Effect::Select && !is_ad_hoc(&it.text))}))
}

pub(crate) async fn query(call: &ApiCall, events: &EventStream) -> Result<()> {
    let steps = split_script(call.text("sql")?)?;
    let (query, declarations) = as_query(call, &steps).ok_or_else(|| invalid_field("sql", "one statement that only reads"))?;
    route_query(call, query, declarations, events).await.map_err(shorten_error)
}

async fn route_query(call: &ApiCall, query: &ScriptStatement, declarations: &[ScriptStatement], events: &EventStream) -> Result<()> {
    let (text, has_server) = (&query.text, call.clients().settings.sql.is_some());
    if !has_server && let Ok(Statement::List(Listing::Topics { all, .. })) = parse_statement(text, &AnyType) {
        return Reader::connect(call).await?.send_topic_list(all, events).await;
    }
    if !is_ad_hoc(text) && described_topic(text).is_none() {
        return run_on_server(call, call.clients().sql().await?, query, events).await;
    }
    let mut answer = ResultBuffer::new(QueryBackend::Topics);
    let (rest, catalog) = match server_with_catalog(call).await {
        Ok(known) => known,
        Err(problem) => {
            if has_server {
                answer.warn(&format!("{} Names therefore refer to topics, not to that server's streams or tables.", problem.message));
            }
            let mut reader = Reader::connect(call).await?;
            reader.declare(declarations).await?;
            return reader.send(query, answer, events).await;
        }
    };
    if catalog.knows_no_source_of(text) {
        let reader = Reader::connect(call).await?;
        if catalog.should_run_directly(reader.topics(), text).await {
            return reader.send(query, answer, events).await;
        }
    }
    if query.does == Effect::Describe {
        return server::send_description(rest, text, events).await;
    }
    match server::start_query(call, rest, text).await {
        Ok(lines) => server::send_rows(lines, text, events).await,
        Err(refusal) if matches!(refusal.cause, Cause::Invalid | Cause::NotFound | Cause::Failed) => {
            let mut reader = Reader::connect(call).await?;
            match catalog.stand_in(reader.topics_mut(), text).await {
                true => reader.send(query, ResultBuffer::new(QueryBackend::Fallback), events).await,
                false => Err(refusal),
            }
        }
        Err(problem) => Err(problem),
    }
}

async fn run_on_server(call: &ApiCall, rest: &RestClient, query: &ScriptStatement, events: &EventStream) -> Result<()> {
    match query.does {
        Effect::Describe => server::send_description(rest, &query.text, events).await,
        _ => server::send_rows(server::start_query(call, rest, &query.text).await?, &query.text, events).await,
    }
}

async fn server_with_catalog(call: &ApiCall) -> Result<(&RestClient, ServerCatalog)> {
    let rest = call.clients().sql().await?;
    Ok((rest, server::fetch_catalog(rest).await?))
}
