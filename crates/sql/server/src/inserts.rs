//! Handles `INSERT … VALUES` and the `/inserts-stream` route.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use hyper::{Request, Response};
use ottla_client_core::ProducerRecord;
use ottla_resource_limits::run_blocking;
use ottla_service::caller::{AclOperation, Caller};
use ottla_service::streamed::{Upload, continue_body};
use ottla_sql::{Inserter, NewRecord};
use ottla_sql_language::ast::{Identifier, InsertValues};
use ottla_sql_language::{Column, Namespace, ROWTIME, SqlType, Value};
use serde_json::json;
use tokio::sync::mpsc;

use crate::api_error::{
    ApiError, BAD_REQUEST, BAD_STATEMENT, Result, SERVER_ERROR, SHUTTING_DOWN, blocking, response,
};
use crate::json::{ValueOrigin, read_object, read_value, sql_name};
use crate::node::{CatalogView, Node};
use crate::permissions;
use crate::query_response::{DELIMITED, MediaType};
use crate::session::{Arguments, Session, read_body};

const MAX_LINE_BYTES: usize = 16 << 20;
const MAX_ACKS_PER_BATCH: u64 = 4_096;

pub(crate) async fn insert_values(
    node: &Arc<Node>,
    insert: InsertValues,
    session: &Session,
) -> Result<()> {
    let view = node.view();
    let properties = session.properties.clone();
    let now = node.kafka.clock.now_ms();
    let target = insert.target.name.clone();
    let failed = |refusal: ApiError| {
        ApiError::new(
            refusal.code,
            format!("Failed to insert values into '{target}'. {refusal}"),
        )
    };
    let engine = node.engine_of(&session.caller, &view.engine)?;

    if let Some(source) = engine.source(&target) {
        permissions::authorize_topic(&session.caller, AclOperation::Write, &source.topic)?;
        check_topic(node, &source.topic).await.map_err(failed)?;
    }

    let record = blocking(move || Ok(engine.insert_values(&insert, &properties, now)?)).await?;
    let (_, outcome) = write(node, &[record]).await;
    outcome.map_err(failed)?;
    session
        .caller
        .changed(&format!("INSERT INTO {target} VALUES"));
    Ok(())
}

/// Fails fast for a missing topic, for which the producer would wait until it times out.
async fn check_topic(node: &Node, topic: &str) -> Result<()> {
    match node
        .kafka
        .describe(topic)
        .await
        .map_err(|error| ApiError::new(SERVER_ERROR, error))?
    {
        Some(_) => Ok(()),
        None => Err(ApiError::new(
            BAD_STATEMENT,
            format!("The topic {topic} does not exist any more. Create it again."),
        )),
    }
}

/// Produces the records. Returns the count written before the first error, and that error.
async fn write(node: &Node, records: &[NewRecord]) -> (u64, Result<()>) {
    let mut deliveries = Vec::new();
    let mut written = 0;

    let mut outcome = Ok(());
    for NewRecord {
        topic,
        key,
        value,
        timestamp,
    } in records
    {
        let record = ProducerRecord {
            topic,
            timestamp: Some(*timestamp),
            key: key.as_deref(),
            value: value.as_deref(),
            ..Default::default()
        };
        if let Err(error) = node.producer.check_size(&record) {
            outcome = Err(ApiError::new(BAD_STATEMENT, error));
            break;
        }

        match node.producer.send(record).await {
            Ok(delivery) => deliveries.push(delivery),
            Err(error) => {
                outcome = Err(ApiError::new(SERVER_ERROR, error));
                break;
            }
        }
    }

    for delivery in deliveries {
        if let Err(error) = delivery.wait().await {
            outcome = Err(ApiError::new(SERVER_ERROR, error));
            break;
        }
        written += 1;
    }

    node.counts
        .inserted_rows
        .fetch_add(written, Ordering::Relaxed);
    (written, outcome)
}

/// Reads a request body line by line.
struct Lines {
    upload: Option<Upload>,
    rest: Vec<u8>,
}

impl Lines {
    /// Returns one or more whole lines, or `None` at the end. Cancel-safe.
    async fn next(&mut self) -> Result<Option<Vec<u8>>> {
        while let Some(upload) = &mut self.upload {
            let Some(piece) = upload
                .next()
                .await
                .map_err(|error| ApiError::new(BAD_REQUEST, error))?
            else {
                self.upload = None;
                break;
            };

            self.rest.extend_from_slice(&piece);
            if let Some(after) = piece.iter().rev().position(|byte| *byte == b'\n') {
                let rest = self.rest.split_off(self.rest.len() - after);
                return Ok(Some(std::mem::replace(&mut self.rest, rest)));
            }

            if self.rest.len() > MAX_LINE_BYTES {
                return Err(ApiError::new(
                    BAD_REQUEST,
                    format!("A line must not exceed {MAX_LINE_BYTES} bytes."),
                ));
            }
        }

        Ok(Some(std::mem::take(&mut self.rest)).filter(|rest| !rest.is_empty()))
    }
}

/// Handles `/inserts-stream`. The first line of the body holds the arguments, and each later line a
/// row. A spawned task inserts the rows and streams the acknowledgements.
pub(crate) async fn stream(
    node: &Arc<Node>,
    request: &mut Request<Bytes>,
) -> Result<Response<Bytes>> {
    let mut lines = Lines {
        upload: Upload::from_request(request),
        rest: Vec::new(),
    };
    let late = |_| {
        ApiError::from_status(
            hyper::StatusCode::REQUEST_TIMEOUT,
            "The first line of the request did not arrive in time",
        )
    };
    let mut first = tokio::time::timeout(node.config.command_timeout, lines.next())
        .await
        .map_err(late)??
        .unwrap_or_default();
    let rows = first.split_off(
        first
            .iter()
            .position(|byte| *byte == b'\n')
            .unwrap_or(first.len()),
    );

    let arguments: Arguments = run_blocking(|| read_body(&first))?;
    let session = run_blocking(|| {
        Session::from_request(&arguments, &node.config, Caller::from_request(request))
    })?;
    let target = sql_name(&arguments.target.ok_or_else(|| {
        ApiError::new(
            BAD_REQUEST,
            "The first line must name the stream as \"target\".",
        )
    })?);
    let view = node.view_with_source(&target).await;
    let inserter = inserter_for(node, &view, &target, &session).await?;
    check_topic(node, &inserter.source().topic).await?;
    session
        .caller
        .changed(&format!("began to insert rows into {target}"));

    let is_array = MediaType::negotiate(request.headers(), false) == MediaType::Array;
    let mut response = if is_array {
        response("application/json", "[")
    } else {
        response(DELIMITED, "")
    };
    let mut acks = Acks {
        body: continue_body(&mut response),
        is_array,
        sent: 0,
        written: 0,
    };
    let node = Arc::clone(node);

    tokio::spawn(async move {
        let outcome =
            insert_streamed_rows(&node, inserter, &session, rows, &mut lines, &mut acks).await;
        // Drain the body: an HTTP/1.1 client may send all rows before reading the response.
        let skip_the_rest = async { while let Ok(Some(_)) = lines.next().await {} };
        tokio::join!(
            acks.finish(outcome),
            tokio::time::timeout(node.config.command_timeout, skip_the_rest)
        )
        .0
    });

    Ok(response)
}

/// Pending acks are kept as a count, so that a slow reader does not block its inserts.
struct Acks {
    body: mpsc::Sender<Bytes>,
    is_array: bool,
    sent: u64,
    written: u64,
}

impl Acks {
    fn element(&self, number: u64, text: &str) -> String {
        match self.is_array {
            true => format!("{}{text}", if number == 0 { "" } else { "," }),
            false => format!("{text}\n"),
        }
    }

    /// Sends a batch of pending acks. Cancel-safe.
    async fn send(&mut self) -> Option<()> {
        let until = self.written.min(self.sent + MAX_ACKS_PER_BATCH);
        let permit = self.body.reserve().await.ok()?;
        permit.send(
            (self.sent..until)
                .map(|seq| self.element(seq, &format!(r#"{{"status":"ok","seq":{seq}}}"#)))
                .collect::<String>()
                .into(),
        );
        self.sent = until;
        Some(())
    }

    /// Sends the remaining acknowledgements, any error and the end of the response.
    async fn finish(mut self, outcome: Result<()>) -> Option<()> {
        while self.sent < self.written {
            self.send().await?;
        }
        let error = outcome.err().map(|error| {
            json!({
                "status": "error",
                "seq": self.sent,
                "error_code": error.code,
                "message": error.message,
            })
        });
        let last = error
            .map(|error| self.element(self.sent, &error.to_string()))
            .unwrap_or_default()
            + if self.is_array { "]" } else { "" };
        self.body
            .send(Some(last).filter(|last| !last.is_empty())?.into())
            .await
            .ok()
    }
}

async fn inserter_for(
    node: &Node,
    view: &CatalogView,
    target: &str,
    session: &Session,
) -> Result<Arc<Inserter>> {
    let engine = node.engine_of(&session.caller, &view.engine)?;
    if let Some(source) = engine.source(target) {
        permissions::authorize_topic(&session.caller, AclOperation::Write, &source.topic)?;
    }
    let target = Identifier::new(target);
    let properties = session.properties.clone();
    blocking(move || Ok(Arc::new(engine.inserter(&target, &properties)?))).await
}

async fn insert_streamed_rows(
    node: &Node,
    mut inserter: Arc<Inserter>,
    session: &Session,
    mut rows: Vec<u8>,
    lines: &mut Lines,
    acks: &mut Acks,
) -> Result<()> {
    let mut stopping = node.stopping.subscribe();
    let topics = [inserter.source().topic.clone()];
    let mut access_revoked = pin!(
        session
            .caller
            .wait_until_revoked(AclOperation::Write, &topics)
    );

    loop {
        let view = node.view();
        let known = Arc::clone(inserter.source());
        let Some(source) = view
            .engine
            .source(&known.name)
            .filter(|source| source.topic == known.topic)
        else {
            return Err(ApiError::new(
                BAD_STATEMENT,
                format!("{} was dropped.", known.name),
            ));
        };

        // Detect a changed source: a stale schema would drop columns or write unreadable rows.
        if !Arc::ptr_eq(source, &known) {
            inserter = inserter_for(node, &view, &known.name, session).await?;
        }

        let inserter = Arc::clone(&inserter);
        let now = node.kafka.clock.now_ms();
        let (records, parse_outcome) = blocking(move || {
            let mut records = Vec::new();
            let mut lines = rows
                .split(|byte| *byte == b'\n')
                .map(<[u8]>::trim_ascii)
                .filter(|line| !line.is_empty());
            let parse_outcome = lines.try_for_each(|line| {
                record(&inserter, line, now).map(|record| records.push(record))
            });
            Ok((records, parse_outcome))
        })
        .await?;

        let (written, outcome) = write(node, &records).await;
        acks.written += written;
        outcome.and(parse_outcome)?;

        // Send acknowledgements while waiting for more rows.
        rows = loop {
            tokio::select! {
                biased;
                _ = stopping.wait_for(|stopping| *stopping) => {
                    return Err(ApiError::new(SHUTTING_DOWN, "The server is shutting down."))
                }
                denied = &mut access_revoked => return Err(denied.into()),
                sent = acks.send(), if acks.sent < acks.written => if sent.is_none() {
                    return Ok(());
                },
                next = lines.next() => match next? {
                    Some(rows) => break rows,
                    None => return Ok(()),
                },
            }
        };
    }
}

/// Converts one JSON line to a record. Its timestamp is the ROWTIME member, or else `now`.
fn record(inserter: &Inserter, line: &[u8], now: i64) -> Result<NewRecord> {
    let refuse = |message: String| ApiError::new(BAD_REQUEST, message);
    let schema = &inserter.source().schema;
    let is_column = |name: &str| schema.columns.iter().any(|column| &*column.name == name);
    let given = str::from_utf8(line)
        .ok()
        .and_then(|line| read_object(line, sql_name, &is_column));
    let mut given = given.ok_or_else(|| refuse("Invalid JSON in inserts stream".to_owned()))?;

    // The outer `None` is an absent member, and the inner one a value of the wrong type.
    let mut take = |column: &Column| {
        let Column {
            name,
            sql_type,
            namespace,
        } = column;
        match given
            .remove(&**name)
            .map(|json| read_value(json, sql_type, ValueOrigin::Client))
        {
            None | Some(Some(Value::Null)) if *namespace == Namespace::Key => {
                Err(refuse(format!("Key field must be specified: {name}")))
            }
            None => Ok(Value::Null),
            Some(value) => value.ok_or_else(|| {
                refuse(format!("Can't coerce a field into type {sql_type}: {name}"))
            }),
        }
    };

    let key: Vec<_> = schema.key().map(&mut take).collect::<Result<_>>()?;
    let value: Vec<_> = schema.value().map(&mut take).collect::<Result<_>>()?;
    let timestamp = take(&Column::value(ROWTIME, SqlType::BigInt))?
        .as_i64()
        .unwrap_or(now);

    if let Some(header) = schema
        .headers()
        .find(|column| given.contains_key(&*column.name))
    {
        return Err(refuse(format!(
            "Cannot insert into HEADER columns: {}",
            header.name
        )));
    }

    inserter
        .record(&key, &value, timestamp)
        .map_err(|error| refuse(error.message))
}
