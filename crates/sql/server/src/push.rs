//! Push queries and stream pull queries: groupless Streams applications that end with their client.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_service::caller::{AclOperation, Caller};
use ottla_sql::{Incident, OutputRow, ProcessingLog, Properties, Source, TransientQuery};
use ottla_streams_core::{Streams, StreamsError, hosted};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::api_error::{ApiError, BAD_STATEMENT, NOT_READY, Result, SERVER_ERROR};
use crate::budgets::FileDemand;
use crate::confinement::QueryGuard;
use crate::kafka::Kafka;
use crate::node::Node;
use crate::outbox::Outbox;
use crate::permissions;
use crate::query_response::{COMPLETED, Event, LIMIT_REACHED, QueryResponse};

const TOPIC_CHECK_INTERVAL: Duration = Duration::from_secs(2);

fn to_api_error(error: StreamsError) -> ApiError {
    let code = match error {
        StreamsError::Config(_) | StreamsError::Topology(_) => BAD_STATEMENT,
        StreamsError::Unavailable(_) => NOT_READY,
        _ => SERVER_ERROR,
    };
    ApiError::new(code, error)
}

struct RowSink {
    outbox: Outbox,
    /// The rows remaining under LIMIT.
    left: AtomicU64,
    /// Set when the output is closed: `Ok` if LIMIT is reached.
    end: OnceLock<Result<()>>,
    ended: Notify,
}

impl RowSink {
    /// Sends a row to the client unless the limit is reached. Closes after the last row or an
    /// error.
    fn take(&self, row: OutputRow) {
        let Ok(left) = self
            .left
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
                left.checked_sub(1)
            })
        else {
            return;
        };
        let sent = self.outbox.blocking_send(if row.tombstone {
            Event::Tombstone(row.columns)
        } else {
            Event::Row(row.columns)
        });
        if left == 1 || sent.is_err() {
            self.close(sent);
        }
    }

    fn close(&self, why: Result<()>) {
        self.left.store(0, Ordering::Relaxed);
        // Set `end` before notifying, because the waiter reads it on wakeup.
        let _ = self.end.set(why);
        self.ended.notify_one();
    }
}

/// Fails with `BAD_STATEMENT` if a source topic is gone, or `NOT_READY` if that is unknown.
async fn check_topics(kafka: &Kafka, sources: &[Arc<Source>]) -> Result<()> {
    for source in sources {
        if kafka
            .describe(&source.topic)
            .await
            .map_err(|error| ApiError::new(NOT_READY, error))?
            .is_none()
        {
            return Err(ApiError::new(
                BAD_STATEMENT,
                format!(
                    "The topic {} of {} does not exist any more.",
                    source.topic, source.name
                ),
            ));
        }
    }
    Ok(())
}

/// Resolves when a source topic is deleted. Otherwise the query would just look idle.
async fn await_topic_deletion(kafka: &Kafka, sources: &[Arc<Source>]) -> ApiError {
    loop {
        sleep(TOPIC_CHECK_INTERVAL).await;
        // Stale metadata from one broker must not end the query.
        if check_topics(kafka, sources).await.is_err() {
            sleep(TOPIC_CHECK_INTERVAL).await;
            if let Err(
                gone @ ApiError {
                    code: BAD_STATEMENT,
                    ..
                },
            ) = check_topics(kafka, sources).await
            {
                return gone;
            }
        }
    }
}

/// Wraps the log to replace the engine's generic `transient` name with the query id.
fn log_with_query_id(log: &ProcessingLog, id: String) -> ProcessingLog {
    let log = Arc::clone(log);
    Arc::new(move |incident: Incident| {
        log(Incident {
            logger: incident.logger.replacen("transient", &id, 1),
            ..incident
        })
    })
}

/// Returns the Streams properties. By default, aborted records are not read.
fn properties_of(query: &TransientQuery) -> Properties {
    let mut properties = query.streams_properties();
    properties
        .entry("isolation.level".to_owned())
        .or_insert_with(|| "read_committed".to_owned());
    properties
}

pub(crate) async fn start(
    node: &Arc<Node>,
    caller: &Caller,
    query: TransientQuery,
    text: &str,
) -> Result<QueryResponse> {
    let name = query
        .sources
        .first()
        .map(|source| source.name.to_string())
        .unwrap_or_default();
    let kind = if query.is_scalable {
        "SCALABLE_PUSH_QUERY".to_owned()
    } else {
        format!("transient_{name:.64}")
    };
    let topics: Vec<String> = query
        .sources
        .iter()
        .map(|source| source.topic.clone())
        .collect();
    topics
        .iter()
        .try_for_each(|topic| permissions::authorize_topic(caller, AclOperation::Read, topic))?;

    permissions::check_sources(&node.kafka, &query.sources).await?;
    let slot = node.transients.admit(
        caller.holder(),
        &kind,
        text,
        Some(query.clone()),
        node.config.push_limit,
    )?;

    check_topics(&node.kafka, &query.sources).await?;
    let query_env = &node.persistent.query_env;
    let stateful_tasks = query_env
        .stateful_tasks(query.max_stateful_tasks(), &query.sources)
        .await;

    let files = node.config.budgets.reserve_client_files(
        &caller.holder(),
        &FileDemand {
            clients: 1,
            brokers: node.kafka.brokers(),
            stateful_tasks,
        },
    )?;

    let schema = Arc::new(query.schema.clone());
    let (outbox, more) = Outbox::new(&node.config, caller.holder(), Some(Arc::clone(&schema)));
    let left = AtomicU64::new(query.limit.map_or(u64::MAX, u64::from));
    let sink = Arc::new(RowSink {
        outbox,
        left,
        end: OnceLock::new(),
        ended: Notify::new(),
    });
    if query.limit == Some(0) {
        sink.close(Ok(()));
    }

    let rows = Arc::clone(&sink);
    let confinement = QueryGuard::new(&node.config, text, None);
    let id = format!(
        "_confluent-ksql-{}{}",
        node.config.service_id, slot.transient.id
    );
    let log = log_with_query_id(&query_env.log, slot.transient.id.clone());
    let streams = Streams::new(id, |app| {
        query.build(app, &log, Arc::new(move |row| rows.take(row)))
    });
    let streams = query_env.configure_app(
        hosted(streams, confinement.clone()),
        properties_of(&query),
        &query.sources,
        |topic| query.from_beginning(topic),
    );

    // Transient queries leave nothing in the cluster, so disable the dead letter queue.
    let streams = streams.property("errors.dead.letter.queue.topic.name", "");
    let streams = if query.ends {
        streams.until_end()
    } else {
        streams.without_group()
    }
    .start()
    .await
    .map_err(to_api_error)?;

    // Wait before sending the header, which promises that no later record is missed.
    if !query.ends {
        let late = |_| {
            ApiError::new(
                NOT_READY,
                "Timed out waiting for the query to start reading its topics.",
            )
        };
        timeout(node.config.command_timeout, streams.running())
            .await
            .map_err(late)?
            .map_err(to_api_error)?;
    }

    slot.transient.set_running();
    let head = Some((slot.transient.id.clone(), schema));
    let kafka = node.kafka.clone();
    let sources = query.sources;
    let caller = caller.clone();

    tokio::spawn(async move {
        let ended = tokio::select! {
            () = sink.outbox.events.closed() => Ok(()),
            () = sink.ended.notified() => Ok(()),
            ended = streams.ended() => ended.map_err(to_api_error),
            ended = slot.transient.await_end_request() => ended,
            denied = caller.wait_until_revoked(AclOperation::Read, &topics) => Err(denied.into()),
            gone = await_topic_deletion(&kafka, &sources) => Err(gone),
        };

        sink.left.store(0, Ordering::Relaxed);
        confinement.give_up();
        drop((streams, files));

        // A query that is blocked on its client still counts towards the push query limit.
        let Ok(room) = sink.outbox.events.reserve().await else {
            return;
        };

        drop(slot);
        let last = sink.end.get().map_or_else(
            || ended.map(|()| COMPLETED),
            |end| end.clone().map(|()| LIMIT_REACHED),
        );
        room.send(last.map_or_else(Event::Failed, |message| Event::End(Some(message))));
    });

    Ok(QueryResponse {
        head,
        ready: Vec::new(),
        more: Some(more),
    })
}
