//! The query routes `/query`, `/query-stream` and `/ws/query`, which differ only in their output.

use std::sync::Arc;

use bytes::Bytes;
use hyper::{Request, Response};
use ottla_resource_limits::poll_blocking;
use ottla_service::caller::Caller;
use ottla_sql::Select;
use ottla_sql_language::ast::{ExprKind, Query, SelectItem, SourceKind, Statement};
use percent_encoding::percent_decode_str;

use crate::api_error::{ApiError, BAD_REQUEST, BAD_STATEMENT, Result, blocking};
use crate::node::Node;
use crate::plans::PullPlan;
use crate::pull::ForwardedPart;
use crate::query_response::{MediaType, QueryResponse, close_with_error};
use crate::session::{Arguments, Session, read_body, split_statements};
use crate::{permissions, print, pull, push, websocket};

/// Requests below this size are parsed inline without delaying others.
const MAX_INLINE_REQUEST_BYTES: usize = 4_096;

pub(crate) async fn handle_http(
    node: &Arc<Node>,
    request: &Request<Bytes>,
    is_older_route: bool,
) -> Result<Response<Bytes>> {
    let (answer, ends_with_message) =
        start(node, request.body(), &Caller::from_request(request)).await?;
    answer.into_response(
        MediaType::negotiate(request.headers(), is_older_route),
        ends_with_message,
    )
}

pub(crate) fn handle_websocket(
    node: &Arc<Node>,
    request: &mut Request<Bytes>,
) -> Result<Response<Bytes>> {
    let parameter = request
        .uri()
        .query()
        .unwrap_or_default()
        .split('&')
        .find_map(|pair| pair.strip_prefix("request="));
    let parameter =
        parameter.ok_or_else(|| ApiError::new(BAD_REQUEST, "missing request parameter"))?;
    let body: Vec<u8> = percent_decode_str(&parameter.replace('+', " ")).collect();
    let (response, socket) = websocket::accept(request).ok_or_else(|| {
        ApiError::new(
            BAD_REQUEST,
            "This route needs a WebSocket; without one, use /query.",
        )
    })?;

    let node = Arc::clone(node);
    let caller = Caller::from_request(request);
    tokio::spawn(async move {
        match start(&node, &body, &caller).await {
            Ok((answer, _)) => answer.send_to(socket).await,
            Err(refusal) => close_with_error(&socket, refusal).await,
        }
    });
    Ok(response)
}

/// Starts a query. Returns the response, and whether it will end with a final message.
async fn start(node: &Arc<Node>, body: &[u8], caller: &Caller) -> Result<(QueryResponse, bool)> {
    if let Some(pull) = node.view().plans.of_request(body) {
        return pull::run(node, &pull, None, caller)
            .await
            .map(|answer| (answer, false))
            .map_err(|refusal| refusal.about(&pull.text));
    }
    // Boxed, to keep the outer future small when the plan is cached.
    let started = Box::pin(plan_and_start(node, body, caller));
    // Variables can make a short request long, and JSON may escape their dollar signs.
    let is_short = body.len() < MAX_INLINE_REQUEST_BYTES
        && !body.contains(&b'$')
        && !body.windows(2).any(|pair| pair == b"\\u");
    if is_short {
        started.await
    } else {
        poll_blocking(started).await
    }
}

/// Plans and starts a query. Returns the response, and whether it will end with a final message.
async fn plan_and_start(
    node: &Arc<Node>,
    body: &[u8],
    caller: &Caller,
) -> Result<(QueryResponse, bool)> {
    let arguments: Arguments = read_body(body)?;
    let session = Session::from_request(&arguments, &node.config, caller.clone())?;
    let script = arguments.sql.as_deref().unwrap_or_default();
    let forwarded = ForwardedPart::from_arguments(&arguments)?;
    if let Some(offset) = arguments.command_sequence_number {
        node.commands.await_offset(offset).await?;
    }

    if let Some(pull) = node
        .view()
        .plans
        .find_by_statement(script.trim_ascii(), &session.properties)
    {
        return pull::run(node, &pull, forwarded, caller)
            .await
            .map(|answer| (answer, false))
            .map_err(|refusal| refusal.about(&pull.text));
    }

    let text = match &split_statements(script)?[..] {
        [only] => only.text,
        all => {
            return Err(ApiError::new(
                BAD_STATEMENT,
                format!(
                    "Expected exactly one KSQL statement; found {} instead",
                    all.len()
                ),
            )
            .about(script));
        }
    };

    let (text, statement) = session.prepare(text, &node.view().engine, &node.config)?;
    permissions::check_statement(caller, &node.view().engine, &statement)?;

    let started = match statement {
        Statement::Query(query) => {
            select(node, body, forwarded, session, query.into(), &text).await
        }
        Statement::Print(print) => print::start(node, &session, print, &text)
            .await
            .map(|answer| (answer, false)),
        _ => {
            return Err(ApiError::new(
                BAD_STATEMENT,
                "Statement type not supported for this resource: send it to /ksql.",
            )
            .about(&text));
        }
    };

    started.map_err(|mut refusal| {
        if refusal.code == BAD_STATEMENT && !refusal.message.contains("\nStatement: ") {
            refusal.message += &format!("\nStatement: {text}");
        }
        refusal.about(&text)
    })
}

fn has_calls(query: &Query) -> bool {
    let selected = query.select.iter().filter_map(|item| match item {
        SelectItem::All { .. } => None,
        SelectItem::StructAll { base } => Some(base),
        SelectItem::Single { expression, .. } => Some(expression),
    });
    selected
        .chain(&query.filter)
        .flat_map(|expression| expression.walk())
        .any(|part| matches!(part.kind, ExprKind::Call { .. }))
}

/// Starts a SELECT. Returns the response, and whether it will end with a final message.
async fn select(
    node: &Arc<Node>,
    body: &[u8],
    forwarded: Option<ForwardedPart>,
    session: Session,
    statement: Arc<Query>,
    text: &str,
) -> Result<(QueryResponse, bool)> {
    let query = Arc::clone(&statement);
    for join in &query.joins {
        node.view_with_source(&join.relation.source.name).await;
    }

    let view = node.view_with_source(&query.from.source.name).await;
    let topics = node.kafka.topics();
    let properties = session.properties;
    let caller = &session.caller;
    let is_lookup = query.is_pull()
        && view
            .engine
            .source(&query.from.source.name)
            .is_some_and(|source| source.kind == SourceKind::Table);

    // Planning a short lookup is fast unless it needs the registry or evaluates calls.
    let is_quick = is_lookup
        && text.len() < MAX_INLINE_REQUEST_BYTES
        && !has_calls(&query)
        && view
            .engine
            .source(&query.from.source.name)
            .is_some_and(|source| !source.key_format.format.uses_registry());

    let engine = node.engine_of(caller, &view.engine)?;
    let overrides = properties.clone();
    let plan = move || Ok(engine.select(&query, &overrides, &topics)?);
    let query = match if is_quick {
        plan()?
    } else {
        blocking(plan).await?
    } {
        Select::Transient(query) => {
            return poll_blocking(push::start(node, caller, query, text))
                .await
                .map(|answer| (answer, true));
        }
        Select::Pull(query) => query,
    };

    let pull = Arc::new(PullPlan {
        query,
        text: text.to_owned(),
        properties,
    });
    view.plans
        .keep(forwarded.is_none().then_some(body), &statement, &pull);
    pull::run(node, &pull, forwarded, caller)
        .await
        .map(|answer| (answer, false))
}
