//! Push queries, and pull queries on streams: each is an application without a group, which lives
//! as long as its client listens.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_sql::{OutputRow, Source, TransientQuery};
use ottla_streams::{Streams, StreamsError};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};

use crate::answer::{Answer, COMPLETED, Event, LIMIT_REACHED, WAITING};
use crate::kafka::Kafka;
use crate::node::Node;
use crate::refusal::{BAD_STATEMENT, NOT_READY, Refusal, Result, SERVER_ERROR};

const TOPIC_CHECK: Duration = Duration::from_secs(2);

fn refusal(error: StreamsError) -> Refusal {
    let code = match error {
        StreamsError::Config(_) | StreamsError::Topology(_) => BAD_STATEMENT,
        StreamsError::Unavailable(_) => NOT_READY,
        _ => SERVER_ERROR,
    };
    Refusal::new(code, error)
}

/// Where a query's rows go.
struct Outlet {
    events: mpsc::Sender<Event>,
    /// How many more may go.
    left: AtomicU64,
    is_full: OnceLock<()>,
    filled: Notify,
}

impl Outlet {
    fn take(&self, row: OutputRow) {
        let Ok(left) = self.left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)) else { return };
        let event = if row.tombstone { Event::Tombstone(row.columns) } else { Event::Row(row.columns) };
        if let Err(TrySendError::Full(event)) = self.events.try_send(event) {
            // The pool gives its other work to another thread meanwhile, so only this query waits
            // for its reader.
            let _ = tokio::task::block_in_place(|| self.events.blocking_send(event));
        }
        if left == 1 {
            self.fill();
        }
    }

    fn fill(&self) {
        // The waiter reads `is_full` as soon as it wakes.
        let _ = self.is_full.set(());
        self.filled.notify_one();
    }
}

async fn check_topics(kafka: &Kafka, sources: &[Arc<Source>]) -> Result<()> {
    for source in sources {
        if kafka.describe(&source.topic).await.map_err(|error| Refusal::new(NOT_READY, error))?.is_none() {
            return Err(Refusal::new(BAD_STATEMENT, format!("The topic {} of {} does not exist any more.", source.topic, source.name)));
        }
    }
    Ok(())
}

/// Returns when a topic has been deleted. To the client, the query would only seem quiet.
async fn topic_deleted(kafka: &Kafka, sources: &[Arc<Source>]) -> Refusal {
    loop {
        sleep(TOPIC_CHECK).await;
        // One broker that is behind, as after its start, must not end the query.
        if check_topics(kafka, sources).await.is_err() {
            sleep(TOPIC_CHECK).await;
            if let Err(gone @ Refusal { code: BAD_STATEMENT, .. }) = check_topics(kafka, sources).await {
                return gone;
            }
        }
    }
}

pub(crate) async fn start(node: &Arc<Node>, query: TransientQuery, text: &str) -> Result<Answer> {
    let name = query.sources.first().map(|source| source.name.to_string()).unwrap_or_default();
    let kind = if query.is_scalable { "SCALABLE_PUSH_QUERY".to_owned() } else { format!("transient_{name:.64}") };
    let seat = node.transients.admit(&kind, text, Some(query.clone()), node.config.push_limit)?;
    check_topics(&node.kafka, &query.sources).await?;
    let (events, more) = mpsc::channel(WAITING);
    let left = AtomicU64::new(query.limit.map_or(u64::MAX, u64::from));
    let outlet = Arc::new(Outlet { events, left, is_full: OnceLock::new(), filled: Notify::new() });
    if query.limit == Some(0) {
        outlet.fill();
    }
    let (workshop, rows) = (&node.persistent.workshop, Arc::clone(&outlet));
    let id = format!("_confluent-ksql-{}{}", node.config.service_id, seat.transient.id);
    let streams = Streams::new(id, |app| query.build(app, &workshop.log, Arc::new(move |row| rows.take(row))));
    let streams = workshop.equip(streams, query.streams_properties(), &query.sources, |topic| query.from_beginning(topic));
    // A question leaves nothing in the cluster, so it keeps no copy of a record that it cannot read.
    let streams = streams.property("errors.dead.letter.queue.topic.name", "");
    let streams = if query.ends { streams.until_end() } else { streams.without_group() }.start().await.map_err(refusal)?;
    // The header tells the client that the query sees every record from now on.
    if !query.ends {
        let late = |_| Refusal::new(NOT_READY, "The query could not begin to read its topics in time.");
        timeout(node.config.command_timeout, streams.running()).await.map_err(late)?.map_err(refusal)?;
    }
    seat.transient.set_running();
    let head = Some((seat.transient.id.clone(), Arc::new(query.schema)));
    let (kafka, sources) = (node.kafka.clone(), query.sources);
    tokio::spawn(async move {
        let ended = tokio::select! {
            () = outlet.events.closed() => return,
            () = outlet.filled.notified() => Ok(()),
            ended = streams.ended() => ended.map_err(refusal),
            ended = seat.transient.must_end() => ended,
            gone = topic_deleted(&kafka, &sources) => Err(gone),
        };
        outlet.left.store(0, Ordering::Relaxed);
        drop(streams);
        // A query that still waits for its reader counts towards the limit.
        let Ok(room) = outlet.events.reserve().await else { return };
        drop(seat);
        let last = if outlet.is_full.get().is_some() { Ok(LIMIT_REACHED) } else { ended.map(|()| COMPLETED) };
        room.send(last.map_or_else(Event::Failed, |message| Event::End(Some(message))));
    });
    Ok(Answer { head, ready: Vec::new(), more: Some(more) })
}
