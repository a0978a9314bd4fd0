//! The `/ksql` route, which handles all non-query statements.
//!
//! Invariant: the whole request gets a dry run first, so an invalid one changes nothing.

use std::sync::Arc;
use std::time::Duration;

use ottla_resource_limits::poll_blocking;
use ottla_service::caller::Caller;
use ottla_sql::{AppliedCommand, DryRunTopics, Engine, PersistentQuery, Plan, QueryStartParams};
use ottla_sql_language::ast::{Listing, Statement};
use ottla_sql_language::mask_secrets;
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use crate::api_error::{
    ApiError, BAD_REQUEST, BAD_STATEMENT, CATCH_UP_TIMEOUT, NOT_READY, Result, WRONG_ROUTE,
    blocking,
};
use crate::budgets::FilePermits;
use crate::connectors::warning;
use crate::ledger::{Action, EntryOutcome};
use crate::node::Node;
use crate::persistent::declared_topics;
use crate::session::{Arguments, Session, read_body, split_statements};
use crate::{assertions, describe, first_offsets, inserts, owners, peer_status, permissions};

/// How long a statement waits for its query to start consuming.
const START_WAIT: Duration = Duration::from_secs(5);
/// The retry delay that lets a topic created by another server propagate to the brokers.
const RACE_BACKOFF: Duration = Duration::from_millis(20);
/// Once the response reaches this size, the request's remaining statements are not run.
const MAX_ANSWER_BYTES: usize = 16 << 20;

pub(crate) async fn handle_request(node: &Arc<Node>, body: &[u8], caller: Caller) -> Result<Value> {
    poll_blocking(read_and_run(node, body, caller)).await
}

async fn read_and_run(node: &Arc<Node>, body: &[u8], caller: Caller) -> Result<Value> {
    let arguments: Arguments = read_body(body)?;
    let script = arguments.sql.as_deref().ok_or_else(|| {
        ApiError::new(
            BAD_REQUEST,
            "The request must contain statements in the \"ksql\" field.",
        )
    })?;
    if let Some(offset) = arguments.command_sequence_number {
        node.commands.await_offset(offset).await?;
    }
    run(
        node,
        script,
        Session::from_request(&arguments, &node.config, caller)?,
    )
    .await
    .map(Value::from)
}

pub(crate) async fn run(
    node: &Arc<Node>,
    script: &str,
    mut session: Session,
) -> Result<Vec<Value>> {
    let texts: Vec<_> = split_statements(script)?
        .into_iter()
        .map(|piece| piece.text.to_owned())
        .collect();

    // Best effort: reads may be stale. A change catches up again, and is rejected if that fails.
    let _ = timeout(Duration::from_secs(1), node.commands.catch_up()).await;

    if texts.len() > 1 {
        let node = Arc::clone(node);
        let texts = texts.clone();
        let session = session.clone();
        blocking(move || dry_run(&node, &texts, session)).await?;
    }

    let mut entities = Vec::new();
    let mut bytes = 0;
    for text in &texts {
        let outcome = if bytes < MAX_ANSWER_BYTES {
            execute(node, text, &mut session).await
        } else {
            let message = format!(
                "The answer has reached {MAX_ANSWER_BYTES} bytes. This statement and the later \
                 ones have not run: send them again."
            );
            Err(ApiError::new(BAD_REQUEST, message).about(text))
        };

        match outcome {
            Ok(entity) => {
                bytes += entity.as_ref().map_or(0, |entity| entity.to_string().len());
                entities.extend(entity);
            }
            Err(mut refusal) => {
                refusal.entities = entities;
                return Err(refusal);
            }
        }
    }

    Ok(entities)
}

/// Whether the statement goes into the command topic.
pub(crate) fn is_command(statement: &Statement) -> bool {
    use Statement::*;
    matches!(
        statement,
        CreateSource(_)
            | CreateAsSelect(_)
            | InsertInto(_)
            | DropSource { .. }
            | AlterSource { .. }
            | CreateType { .. }
            | DropType { .. }
            | Terminate(_)
            | Pause(_)
            | Resume(_)
    )
}

/// Rejects the statements that this route does not run.
fn check_kind(statement: &Statement) -> Result<()> {
    match statement {
        Statement::Query(_) | Statement::Print(_) => Err(ApiError::new(
            WRONG_ROUTE,
            "The following statement types should be issued to the websocket endpoint \
             '/query':\n\t* PRINT\n\t* SELECT",
        )),
        Statement::AlterSystem { .. } => Err(ApiError::new(
            BAD_STATEMENT,
            "Cannot alter system properties while the server runs. Change its file, or use SET for \
             a session.",
        )),
        _ => Ok(()),
    }
}

fn push_query_to_terminate(
    node: &Node,
    statement: &Statement,
) -> Option<Arc<crate::transients::Transient>> {
    if let Statement::Terminate(Some(id)) = statement {
        node.transients.find(&id.name)
    } else {
        None
    }
}

fn dry_run(node: &Node, texts: &[String], mut session: Session) -> Result<()> {
    let mut engine = node.engine_of(&session.caller, &node.view().engine)?;
    let topics = node.kafka.topics();
    let sandbox = DryRunTopics::new(&topics);
    let mut ended = Vec::new();
    for text in texts {
        let (text, statement) = session.prepare(text, &engine, &node.config)?;
        let mut step = || {
            check_kind(&statement)?;
            permissions::check_statement(&session.caller, &engine, &statement)?;

            match &statement {
                _ if session.apply_local(&statement, &node.config)?
                    || push_query_to_terminate(node, &statement).is_some() => {}
                _ if is_command(&statement) => {
                    if !session.caller.is_unrestricted() {
                        permissions::check_plan(
                            &session.caller,
                            &engine,
                            &engine.plan(&statement, &text, &session.properties, &sandbox)?,
                        )?;
                    }

                    let applied =
                        engine.dry_run(&statement, &text, &session.properties, &sandbox)?;
                    check_id(node, &applied, &ended)?;
                    ended.extend(
                        applied
                            .terminated
                            .iter()
                            .map(|query| query.application_id.clone()),
                    );
                }
                Statement::InsertValues(insert) => {
                    _ = engine.insert_values(
                        insert,
                        &session.properties,
                        node.kafka.clock.now_ms(),
                    )?
                }
                Statement::Describe { name, .. } => _ = describe::find_source(&engine, name)?,
                Statement::DescribeFunction(name) => _ = describe::describe_function(name)?,
                Statement::Explain { statement, text } => {
                    _ = engine.explain(statement, text, &session.properties, &sandbox)?
                }
                _ => {}
            }

            Ok(())
        };
        step().map_err(|refusal: ApiError| refusal.about(&text))?;
    }

    Ok(())
}

/// Rejects reuse of a terminated query's id, whose group and state may still exist.
fn check_id(node: &Node, applied: &AppliedCommand, also_ended: &[String]) -> Result<()> {
    match &applied.started {
        Some(query)
            if node
                .commands
                .ledger()
                .retired
                .contains(&query.application_id)
                || also_ended.contains(&query.application_id) =>
        {
            Err(ApiError::new(
                BAD_STATEMENT,
                format!(
                    "Query ID '{}' belonged to a query that was terminated. Choose another \
                     QUERY_ID.",
                    query.id
                ),
            ))
        }
        _ => Ok(()),
    }
}

async fn execute(node: &Arc<Node>, text: &str, session: &mut Session) -> Result<Option<Value>> {
    let (text, statement) = session.prepare(text, &node.view().engine, &node.config)?;
    let entity = execute_parsed(node, statement, &text, session)
        .await
        .map_err(|refusal| refusal.about(&text))?;
    Ok(entity.and_then(|mut entity| {
        let fields = entity.as_object_mut()?;
        fields
            .entry("statementText")
            .or_insert_with(|| mask_secrets(&text).into());
        fields.entry("warnings").or_insert_with(|| json!([]));
        Some(entity)
    }))
}

async fn execute_parsed(
    node: &Arc<Node>,
    statement: Statement,
    text: &str,
    session: &mut Session,
) -> Result<Option<Value>> {
    check_kind(&statement)?;
    let caller = &session.caller.clone();
    permissions::check_statement(caller, &node.view().engine, &statement)?;
    if session.apply_local(&statement, &node.config)? {
        return Ok(None);
    }

    if let Some(transient) = push_query_to_terminate(node, &statement) {
        permissions::check_owner(caller, &transient)?;
        transient.end(Ok(()));
        caller.changed(text);
        return Ok(Some(
            json!({ "@type": "terminate_query", "queryId": transient.id, "wasTerminated": true }),
        ));
    }

    Ok(Some(match statement {
        _ if is_command(&statement) => command(node, text, session).await?,
        Statement::InsertValues(insert) => {
            return inserts::insert_values(node, insert, session)
                .await
                .map(|()| None);
        }
        Statement::List(listing @ Listing::Queries { .. }) => {
            let own = describe::list(node, listing, session).await?;
            peer_status::add_to(own, node, session).await
        }
        Statement::List(listing) => describe::list(node, listing, session).await?,
        Statement::Describe { name, extended } => {
            describe::describe_source(node, caller, &name, extended).await?
        }
        Statement::DescribeAll { kind, extended } => {
            describe::all_sources(node, caller, kind, extended).await
        }
        Statement::DescribeFunction(name) => describe::describe_function(&name)?,
        Statement::DescribeConnector(name) => describe::connector(node, caller, &name.name).await?,
        Statement::ExplainQuery(id) => {
            peer_status::add_to(describe::query(node, caller, &id)?, node, session).await
        }
        Statement::Explain { statement, text } => {
            let engine = node.engine_of(caller, &node.view().engine)?;
            let topics = node.kafka.topics();
            let properties = session.properties.clone();
            let kind = match &*statement {
                Statement::Query(query) if query.is_pull() => "PULL",
                Statement::Query(_) => "PUSH",
                _ => "PERSISTENT",
            };

            let explain = move || {
                Ok(describe::explanation(
                    "",
                    &text,
                    engine.explain(&statement, &text, &properties, &topics)?,
                    &properties,
                    kind,
                ))
            };
            json!({ "@type": "queryDescription", "queryDescription": blocking(explain).await? })
        }
        Statement::CreateConnector {
            kind,
            name,
            config,
            if_not_exists,
        } => {
            let entity = node
                .connectors
                .of(caller)
                .create(kind, &name.name, &config, if_not_exists)
                .await?;
            caller.changed(&format!("CREATE CONNECTOR {}", name.name));
            entity
        }
        Statement::DropConnector { name, if_exists } => node
            .connectors
            .of(caller)
            .drop(&name.name, if_exists)
            .await
            .inspect(|_| caller.changed(text))?,
        Statement::AssertTopic {
            topic,
            exists,
            properties,
            timeout,
        } => assertions::assert_topic(node, &topic, exists, &properties, timeout).await?,
        Statement::AssertSchema {
            subject,
            id,
            exists,
            timeout,
        } => assertions::assert_schema(node, caller, subject, id, exists, timeout).await?,
        _ => {
            return Err(ApiError::new(
                BAD_STATEMENT,
                "This statement is only allowed in the shell or in a test file.",
            ));
        }
    }))
}

/// A plan whose topic and subjects exist.
struct ProvisionedPlan {
    plan: Arc<Plan>,
    created: Vec<String>,
}

/// Reparses (a type may have changed) and plans a statement, then creates its topic and subjects.
/// Returns `None` if the topic was created concurrently.
fn plan_and_provision(
    node: &Node,
    mut engine: Engine,
    text: &str,
    Session {
        caller, properties, ..
    }: &Session,
) -> Result<Option<ProvisionedPlan>> {
    let topics = node.kafka.topics();
    let statement = engine.parse(text)?;

    // Authorize again: the catalog may have changed since the first check.
    permissions::check_statement(caller, &engine, &statement)?;
    let mut plan = node
        .engine_of(caller, &engine)?
        .plan(&statement, text, properties, &topics)?;
    permissions::check_plan(caller, &engine, &plan)?;

    if !plan.is_empty() {
        // Test that the command applies, because every server will have to apply it.
        let before = engine.clone();
        let applied = engine.apply(&plan.command)?;
        check_id(node, &applied, &[])?;

        // A query stored without enough resources could displace an older one at the next start.
        if let Some(query) = applied
            .started
            .as_ref()
            .filter(|query| before.query(&query.id).is_none())
        {
            Handle::current().block_on(
                node.persistent
                    .query_env
                    .reserve_files(&mut FilePermits::default(), query),
            )?;
        }

        if let Some(query) = &applied.started {
            Handle::current().block_on(permissions::check_sources(&node.kafka, &query.sources))?;
            Handle::current().block_on(record_start(
                node,
                caller,
                &mut plan,
                query,
                before.query(&query.id).map(|old| &**old),
            ))?;
        }

        match plan.perform(&topics) {
            Err(_) if topics.lost_create_race() => return Ok(None),
            performed => performed?,
        }
    }

    Ok(Some(ProvisionedPlan {
        plan: Arc::new(plan),
        created: topics.created(),
    }))
}

/// Stores the query's owner, processing guarantee and starting offsets in its command.
async fn record_start(
    node: &Node,
    caller: &Caller,
    plan: &mut Plan,
    query: &PersistentQuery,
    replaced: Option<&PersistentQuery>,
) -> Result<()> {
    let owner = owners::identify(node.persistent.query_env.users.as_deref(), caller)
        .await
        .map_err(|error| ApiError::new(NOT_READY, error))?;

    let decision = node.guarantees.decide(&node.kafka, query, replaced).await;
    if let Some(warning) = decision.warning {
        warn!("{warning}");
        plan.warnings.push(warning);
    }
    let ends = match replaced {
        Some(old) => first_offsets::stored_offsets(old).cloned(),
        // If the fetch fails, the query uses the end offsets at the time it starts.
        None => first_offsets::fetch_current(&node.kafka, query, decision.is_exactly_once)
            .await
            .ok(),
    };
    plan.command.start = Some(QueryStartParams {
        is_exactly_once: decision.is_exactly_once,
        ends,
        owner,
    });
    Ok(())
}

async fn command(node: &Arc<Node>, text: &str, session: &Session) -> Result<Value> {
    let write_lock = node.commands.writing.lock().await;
    let mut performed = Vec::new();
    let (plan, offset, applied) = match append_command(node, text, session, &mut performed).await {
        Ok(StoreOutcome::NoOp(plan)) => return Ok(warning(plan.warnings.join(" "))),
        Ok(StoreOutcome::Accepted {
            plan,
            offset,
            applied,
        }) => (plan, offset, applied),
        Err(refusal) => {
            // After a timeout the statement may still take effect, so keep what it created.
            if refusal.code != CATCH_UP_TIMEOUT {
                roll_back(node, performed).await;
            }
            return Err(refusal);
        }
    };
    info!("{}: {}", plan.command.id, applied.message);

    session.caller.changed(&mask_secrets(text));
    for query in &applied.terminated {
        node.persistent.await_end(&query.id).await;
    }

    let cleaning = Arc::clone(&plan);
    let topics = node.kafka.topics();
    blocking(move || {
        Ok(cleaning
            .clean_up(&topics)
            .map_err(|error| error.prefixed("The source was dropped. "))?)
    })
    .await?;
    drop(write_lock);

    for (queries, is_paused) in [(&applied.paused, true), (&applied.resumed, false)] {
        for query in queries {
            let _ = timeout(
                START_WAIT,
                node.persistent.await_pause(&query.id, is_paused),
            )
            .await;
        }
    }

    let mut warnings = plan.warnings.clone();
    let mut message = applied.message.as_str();
    for query in &applied.resumed {
        if let Some(denial) = node.persistent.seen(&query.id).denial {
            message = "A query stays paused until its owner has access again.";
            warnings.push(denial);
        }
    }

    if let Some(query) = &applied.started {
        warnings.extend(
            node.persistent
                .await_start(query, START_WAIT)
                .await
                .err()
                .map(|error| format!("The query does not run yet: {error}")),
        );
    }

    Ok(json!({
        "@type": "currentStatus",
        "statementText": plan.command.statement,
        "commandId": plan.command.id,
        "commandStatus": {
            "status": "SUCCESS",
            "message": message,
            "queryId": applied.started.as_ref().map(|query| &query.id),
        },
        "commandSequenceNumber": offset,
        "warnings": warnings.iter().map(|message| json!({ "message": message })).collect::<Value>(),
    }))
}

enum StoreOutcome {
    NoOp(Arc<Plan>),
    Accepted {
        plan: Arc<Plan>,
        offset: i64,
        applied: AppliedCommand,
    },
}

/// Plans and appends until the entry is accepted. `performed` collects plans with side effects.
async fn append_command(
    node: &Arc<Node>,
    text: &str,
    session: &Session,
    performed: &mut Vec<ProvisionedPlan>,
) -> Result<StoreOutcome> {
    let deadline = Instant::now() + node.config.command_timeout;
    while Instant::now() < deadline {
        node.commands.catch_up().await?;
        let (engine, follows) = {
            let ledger = node.commands.ledger();
            (ledger.engine.clone(), ledger.counted)
        };
        let own = Arc::clone(node);
        let text = text.to_owned();
        let session = session.clone();

        let Some(attempt) =
            blocking(move || plan_and_provision(&own, engine, &text, &session)).await?
        else {
            sleep(RACE_BACKOFF).await;
            continue;
        };

        let plan = Arc::clone(&attempt.plan);
        if plan.is_empty() {
            return Ok(StoreOutcome::NoOp(plan));
        }

        performed.push(attempt);
        if let EntryOutcome::Accepted { offset, applied } = node
            .commands
            .write(
                &plan.command.id,
                follows,
                Action::Command(Box::new(plan.command.clone())),
            )
            .await?
        {
            return Ok(StoreOutcome::Accepted {
                plan,
                offset,
                applied,
            });
        }
    }

    Err(ApiError::from_status(
        hyper::StatusCode::SERVICE_UNAVAILABLE,
        "The statement repeatedly conflicted with writes from other servers. Try again.",
    ))
}

/// Deletes the topics created for a rejected statement, unless the winning statement uses them.
async fn roll_back(node: &Node, mut performed: Vec<ProvisionedPlan>) {
    let declared = declared_topics(&node.view().engine);
    performed.retain(|statement| {
        !statement.created.is_empty()
            && !statement
                .created
                .iter()
                .any(|topic| declared.contains(topic))
    });
    let topics = node.kafka.topics();
    let _ = tokio::task::spawn_blocking(move || {
        performed
            .iter()
            .for_each(|statement| statement.plan.roll_back(&topics))
    })
    .await;
}
