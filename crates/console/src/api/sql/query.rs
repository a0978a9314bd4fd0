//! Routes a read-only statement to the SQL server or to the topics, like `ottla sql`.

use ottla_sql_language::ast::{Listing, Statement};
use ottla_sql_language::parse_statement;
use ottla_sql_topics::{AnyType, Route, ServerCatalog, is_ad_hoc};
use serde_json::{Value, json};

use super::rows::{QueryBackend, ResultBuffer};
use super::server;
use super::statements::{Effect, ScriptStatement, shorten_error, split_script};
use super::topics::Reader;
use crate::call::{ApiCall, EventStream};
use crate::fields::{Fields, invalid_field};
use crate::problem::Result;

/// Splits a read-only script into its query and the preceding declarations. Returns `None` if it
/// makes changes. Without a SQL server, declarations apply only to this query.
fn as_query<'a>(
    call: &ApiCall,
    steps: &'a [ScriptStatement],
) -> Option<(&'a ScriptStatement, &'a [ScriptStatement])> {
    let (last, before) = steps.split_last()?;
    let only_declares = || {
        call.clients().settings.sql.is_none() && before.iter().all(ScriptStatement::is_declaration)
    };
    (matches!(last.does, Effect::Select | Effect::Describe)
        && (before.is_empty() || only_declares()))
    .then_some((last, before))
}

pub(crate) async fn script_kind(call: &ApiCall) -> Result<Value> {
    let steps = split_script(call.text("sql")?)?;
    let query = as_query(call, &steps).map(|(query, _)| query);
    let can_export = query.is_some_and(|query| is_ad_hoc(&query.text));
    Ok(json!({
        "isChange": query.is_none(),
        "isEndless": query.is_some_and(ScriptStatement::is_endless),
        "canExport": can_export,
    }))
}

pub(crate) async fn query(call: &ApiCall, events: &EventStream) -> Result<()> {
    let steps = split_script(call.text("sql")?)?;
    let (query, declarations) = as_query(call, &steps)
        .ok_or_else(|| invalid_field("sql", "one statement that only reads"))?;
    route_query(call, query, declarations, events)
        .await
        .map_err(shorten_error)
}

/// Runs a read-only statement directly on the topics if possible, and otherwise on the SQL server.
async fn route_query(
    call: &ApiCall,
    query: &ScriptStatement,
    declarations: &[ScriptStatement],
    events: &EventStream,
) -> Result<()> {
    let text = &query.text;
    let has_server = call.clients().settings.sql.is_some();
    if !has_server
        && let Ok(Statement::List(Listing::Topics { all, .. })) = parse_statement(text, &AnyType)
    {
        return Reader::connect(call, false)
            .await?
            .send_topic_list(all, events)
            .await;
    }

    let mut answer = ResultBuffer::new(QueryBackend::Server);
    if call.flag("asCsv")? {
        if !is_ad_hoc(text) {
            return Err(invalid_field("sql", "a query without EMIT in an export"));
        }
        answer.csv = Some(String::new());
    }

    if !ServerCatalog::may_bypass_server(text) {
        return run_on_server(call, query, answer, events).await;
    }

    let mut reader = Reader::connect(call, query.is_endless()).await;
    let route = match server::fetch_catalog(call).await {
        Ok(catalog) => {
            let route = catalog
                .route(reader.as_mut().ok().map(Reader::topics_mut), text)
                .await;
            if let (Route::DeclaredTopics, Ok(reader)) = (&route, &mut reader) {
                catalog
                    .pull_tables(reader.topics_mut(), text, |query| server::pull(call, query))
                    .await
                    .iter()
                    .for_each(|warning| answer.warn(warning));
            }
            route
        }
        Err(problem) => {
            if has_server {
                answer.warn(&format!(
                    "{} Names therefore refer to topics, not to that server's streams or tables.",
                    problem.message
                ));
            }
            Route::Topics
        }
    };

    answer.origin = match route {
        Route::Topics => QueryBackend::Topics,
        Route::DeclaredTopics => QueryBackend::DeclaredTopics,
        Route::Server(notice) => {
            drop(reader);
            notice.iter().for_each(|notice| answer.notice(notice));
            return run_on_server(call, query, answer, events).await;
        }
    };

    let mut reader = reader?;
    reader.declare(declarations).await?;
    reader.send(query, answer, events).await
}

async fn run_on_server(
    call: &ApiCall,
    query: &ScriptStatement,
    answer: ResultBuffer,
    events: &EventStream,
) -> Result<()> {
    let rest = call.clients().sql().await?;
    match query.does {
        Effect::Describe => server::send_description(rest, &query.text, answer, events).await,
        _ => {
            server::send_rows(
                server::start_query(call, rest, &query.text).await?,
                &query.text,
                answer,
                events,
            )
            .await
        }
    }
}
