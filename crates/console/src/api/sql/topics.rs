//! Runs ad-hoc queries directly on topics, inside the console process.
//!
//! Invariant: a query uses the user's credentials, and cannot read the secrets of services.
//! Invariant: all resources that a query shares with the console or a broker are limited.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::Admin;
use ottla_sql_formats::{HttpRegistry, SchemaRegistry};
use ottla_sql_language::{Column, LogicalSchema, Namespace, SqlError, SqlType};
use ottla_sql_topics::{
    Confinement, DiskLimitExceeded, Progress, Request, Sink, Topics, cell_of, memory_limit_cause,
    standard_function_help,
};
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::rows::{EVENT_INTERVAL, QueryBackend, ResultBuffer};
use super::statements::{ScriptStatement, described_topic, to_problem};
use crate::call::{ApiCall, EventStream};
use crate::fields::Fields;
use crate::problem::{Cause, Problem, Result};

const MAX_MEMORY_BYTES: usize = 128 << 20;
/// Push queries take no query slot. The larger limit on live views applies to them.
const MAX_PUSH_MEMORY_BYTES: usize = 32 << 20;
const MAX_WRITTEN_BYTES: u64 = 2 << 30;
const QUERY_TIMEOUT: Duration = Duration::from_secs(120);
const LIMIT_HINT: &str = "choose fewer records with WHERE, or run the query with 'ottla sql'";

/// Limits concurrent queries globally. Each principal has a smaller limit in its `Clients`.
static QUERY_SLOTS: Semaphore = Semaphore::const_new(4);

type QueryPermit = (OwnedSemaphorePermit, SemaphorePermit<'static>);

/// Reads topics for one statement, on fresh connections so that it sees new partitions.
pub(super) struct Reader<'a> {
    call: &'a ApiCall,
    /// `None` only during `drop`.
    topics: Option<Topics>,
    permit: Option<QueryPermit>,
}

impl<'a> Reader<'a> {
    pub(super) async fn connect(call: &'a ApiCall, is_endless: bool) -> Result<Reader<'a>> {
        let consumer = call.clients().consumer().await?;
        let registry = call
            .clients()
            .registry()
            .ok()
            .map(|registry| HttpRegistry::on_runtime(registry.clone(), Handle::current()));
        let registry = registry.map(|registry| Arc::new(registry) as Arc<dyn SchemaRegistry>);
        let confinement = Confinement {
            protects_secrets: true,
            max_written_bytes: Some(MAX_WRITTEN_BYTES),
            holds_rows: !is_endless,
        };
        let max_bytes = if is_endless {
            MAX_PUSH_MEMORY_BYTES
        } else {
            MAX_MEMORY_BYTES
        };
        let topics = Topics::with_confinement(
            Admin::new(consumer.cluster().clone()),
            consumer,
            registry,
            max_bytes,
            confinement,
        );

        Ok(Reader {
            call,
            topics: Some(topics.map_err(|error| to_problem(&error, ""))?),
            permit: None,
        })
    }

    pub(super) fn topics(&self) -> &Topics {
        self.topics.as_ref().expect("only drop takes them")
    }

    pub(super) fn topics_mut(&mut self) -> &mut Topics {
        self.topics.as_mut().expect("only drop takes them")
    }

    pub(super) async fn declare(&mut self, declarations: &[ScriptStatement]) -> Result<()> {
        let script = self.call.text("sql")?;
        for text in declarations.iter().map(|step| step.in_place(script)) {
            let statement = self
                .topics()
                .engine()
                .parse(&text)
                .map_err(|error| to_problem(&error, script))?;
            self.topics_mut()
                .declare(&statement, &text, &BTreeMap::new())
                .await
                .map_err(|error| query_problem(error, script))?;
        }
        Ok(())
    }

    pub(super) async fn send_topic_list(self, shows_all: bool, events: &EventStream) -> Result<()> {
        let names = self.topics().names().await?;
        let mut answer = ResultBuffer::new(QueryBackend::Topics);
        let listed: Value = names
            .iter()
            .filter(|name| shows_all || !name.starts_with('_'))
            .map(|name| json!({"name": name}))
            .collect();
        answer.add_entity(&json!({"topics": listed}));
        answer.send(events, true).await
    }

    /// Runs a query or DESCRIBE and streams the result. Dropping the future cancels it.
    pub(super) async fn send(
        mut self,
        query: &ScriptStatement,
        mut answer: ResultBuffer,
        events: &EventStream,
    ) -> Result<()> {
        let has_end = !query.is_endless();
        if has_end {
            self.permit = Some(self.acquire_permit(&mut answer, events).await?);
        }

        let answer = RefCell::new(answer);
        let outcome = {
            let mut work = pin!(self.run(query, &answer));
            let mut deadline = pin!(sleep(QUERY_TIMEOUT));
            let mut ticks = interval(EVENT_INTERVAL);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

            loop {
                tokio::select! {
                    biased;
                    () = &mut deadline, if has_end => {
                        let problem = Cause::Limit.because("the query was stopped after 2 minutes");
                        break Err(problem.advise(LIMIT_HINT));
                    }
                    outcome = &mut work => break outcome,
                    // Skip the event if the browser is slow, because waiting would delay the limit
                    // checks.
                    _ = ticks.tick() => if events.has_capacity() {
                        let event = answer.borrow_mut().take_event(false);
                        events.send(event).await?;
                    },
                }
            }
        };

        let mut answer = answer.into_inner();
        drop(self);
        answer.send(events, outcome.is_ok()).await?;
        outcome
    }

    /// Waits for a query slot in FIFO order. The wait is short, because queries have a time limit.
    async fn acquire_permit(
        &self,
        answer: &mut ResultBuffer,
        events: &EventStream,
    ) -> Result<QueryPermit> {
        let user_slots = Arc::clone(&self.call.clients().queries);
        let mut permit = pin!(async {
            Ok::<QueryPermit, AcquireError>((
                user_slots.acquire_owned().await?,
                QUERY_SLOTS.acquire().await?,
            ))
        });

        // Progress events also act as keep-alives for proxies.
        let mut ticks = interval(25 * EVENT_INTERVAL);
        loop {
            tokio::select! {
                biased;
                permit = &mut permit => {
                    answer.progress = None;
                    return permit.map_err(|_| {
                        Cause::Failed.because("the console is no longer accepting queries")
                    });
                }
                _ = ticks.tick() => {
                    answer.progress = Some("waiting for other queries to end".to_owned());
                    answer.send(events, false).await?;
                }
            }
        }
    }

    async fn run(&self, query: &ScriptStatement, answer: &RefCell<ResultBuffer>) -> Result<()> {
        let script = self.call.text("sql")?;
        if let Some((name, text)) = described_topic(&query.text) {
            let described = self
                .topics()
                .describe(&name, &text)
                .await
                .map_err(|error| {
                    // The error's position refers to a differently quoted text.
                    let mut problem = query_problem(error, script);
                    problem.place = None;
                    problem
                })?;

            let mut answer = answer.borrow_mut();
            let fields: Value = described
                .source
                .schema
                .columns
                .iter()
                .map(column_json)
                .collect();
            answer.add_entity(&json!({"sourceDescription": {"fields": fields}}));
            described.hint.iter().for_each(|hint| answer.notice(hint));
            return Ok(());
        }

        if let Some((name, description)) = standard_function_help(&query.text) {
            answer
                .borrow_mut()
                .add_entity(&json!({"name": &*name, "description": description}));
            return Ok(());
        }

        // By default a topic is read from its beginning, and a server's stream from its end.
        let is_default_start = self.call.value("fromStart").is_null()
            && answer.borrow().origin == QueryBackend::Topics;
        let request = Request {
            text: query.in_place(script),
            // One extra row detects truncation.
            row_limit: (!query.is_endless()).then(|| answer.borrow().max_rows() as u64 + 1),
            starts_at_end: !self.call.flag("fromStart")? && !is_default_start,
            ..Request::default()
        };

        let mut sink = BrowserSink {
            answer,
            types: Vec::new(),
            is_endless: query.is_endless(),
        };
        self.topics()
            .answer(request, &mut sink)
            .await
            .map(drop)
            .map_err(|error| query_problem(error, script))
    }
}

/// A cancelled query keeps its permit until its thread has exited.
impl Drop for Reader<'_> {
    fn drop(&mut self) {
        if let Some(topics) = self.topics.take() {
            let permit = self.permit.take();
            tokio::spawn(async move {
                topics.close().await;
                drop(permit);
            });
        }
    }
}

/// Formats a column like a SQL server's DESCRIBE response.
fn column_json(column: &Column) -> Value {
    let role = match column.namespace {
        Namespace::Key => Some("KEY"),
        Namespace::Headers(_) => Some("HEADER"),
        Namespace::Value => None,
    };
    json!({"name": &*column.name, "schema": {"type": column.sql_type.base_name()}, "type": role})
}

fn query_problem(error: anyhow::Error, script: &str) -> Problem {
    let message = error.to_string();
    // Strip the hint about `--max-memory`, because the console has no such flag.
    let needs_memory = memory_limit_cause(&message);
    match (
        needs_memory.or(error.is::<DiskLimitExceeded>().then_some(message.as_str())),
        error.downcast_ref::<SqlError>(),
    ) {
        (Some(cause), _) => Cause::Limit.because(cause).advise(LIMIT_HINT),
        (None, Some(refusal)) => to_problem(refusal, script),
        (None, None) => error.into(),
    }
}

struct BrowserSink<'a> {
    answer: &'a RefCell<ResultBuffer>,
    types: Vec<SqlType>,
    is_endless: bool,
}

impl Sink for BrowserSink<'_> {
    fn begin(&mut self, schema: &LogicalSchema) -> anyhow::Result<()> {
        self.types = schema
            .columns
            .iter()
            .map(|column| column.sql_type.clone())
            .collect();
        self.answer.borrow_mut().set_columns(
            schema
                .columns
                .iter()
                .map(|column| (&*column.name, column.sql_type.base_name()))
                .collect(),
        );
        Ok(())
    }

    fn row(&mut self, values: &[ottla_sql_language::Value], _: bool) -> anyhow::Result<()> {
        let cells = || {
            values
                .iter()
                .zip(&self.types)
                .map(|(value, sql_type)| cell_of(value, sql_type))
                .collect::<Vec<_>>()
        };
        match self.is_endless {
            true => self.answer.borrow_mut().add_push_row(&cells()),
            false => self.answer.borrow_mut().add(cells),
        }
        Ok(())
    }

    fn warn(&mut self, text: &str) -> anyhow::Result<()> {
        self.answer.borrow_mut().warn(text);
        Ok(())
    }

    fn notice(&mut self, text: &str) -> anyhow::Result<()> {
        self.answer.borrow_mut().notice(text);
        Ok(())
    }

    fn progress(&mut self, progress: Option<&Progress>) {
        let told = |Progress { topic, read, total }: &Progress| {
            format!(
                "reading {topic}: {} %",
                u128::from(*read) * 100 / u128::from(*total).max(1)
            )
        };
        self.answer.borrow_mut().progress = progress.map(told);
    }
}
