//! Push queries and stream pull queries: groupless Streams applications that end with their client.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_service::caller::{AclOperation, Caller};
use ottla_sql::{Incident, OutputRow, ProcessingLog, Properties, Source, TransientQuery};
use ottla_streams::internal::hosted;
use ottla_streams::{Streams, StreamsError};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::answer::{Answer, COMPLETED, Event, LIMIT_REACHED};
use crate::budgets::Demand;
use crate::confinement::Confinement;
use crate::kafka::Kafka;
use crate::node::Node;
use crate::outbox::Outbox;
use crate::refusal::{BAD_STATEMENT, NOT_READY, Refusal, Result, SERVER_ERROR};
use crate::rights;

const TOPIC_CHECK: Duration = Duration::from_secs(2);

fn refusal(error: StreamsError) -> Refusal {
    let code = match error {
        StreamsError::Config(_) | StreamsError::Topology(_) => BAD_STATEMENT,
        StreamsError::Unavailable(_) => NOT_READY,
        _ => SERVER_ERROR,
    };
    Refusal::new(code, error)
}

struct Outlet {
    outbox: Outbox,
    /// The rows remaining under LIMIT.
    left: AtomicU64,
    /// Set when the output is closed: `Ok` if LIMIT is reached.
    end: OnceLock<Result<()>>,
    ended: Notify,
}

impl Outlet {
    fn take(&self, row: OutputRow) {
        let Ok(left) = self.left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)) else { return };
        let sent = self.outbox.blocking_send(if row.tombstone { Event::Tombstone(row.columns) } else { Event::Row(row.columns) });
        if left == 1 || sent.is_err() {
            self.close(sent);
        }
    }

    fn close(&self, why: Result<()>) {
        self.left.store(0, Ordering::Relaxed);
        // The waiter reads `end` as soon as it wakes.
        let _ = self.end.set(why);
        self.ended.notify_one();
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

/// Resolves when a source topic is deleted. Otherwise the query would just look idle.
async fn topic_deleted(kafka: &Kafka, sources: &[Arc<Source>]) -> Refusal {
    loop {
        sleep(TOPIC_CHECK).await;
        // Stale metadata from one broker must not end the query.
        if check_topics(kafka, sources).await.is_err() {
            sleep(TOPIC_CHECK).await;
            if let Err(gone @ Refusal { code: BAD_STATEMENT, .. }) = check_topics(kafka, sources).await {
                return gone;
            }
        }
    }
}

/// Returns a log whose entries name the query. The engine calls every push query `transient`.
fn naming(log: &ProcessingLog, id: String) -> ProcessingLog {
    let log = Arc::clone(log);
    Arc::new(move |incident: Incident| log(Incident { logger: incident.logger.replacen("transient", &id, 1), ..incident }))
}

/// Returns the Streams properties. By default, aborted records are not read.
fn properties_of(query: &TransientQuery) -> Properties {
    let mut properties = query.streams_properties();
    properties.entry("isolation.level".to_owned()).or_insert_with(|| "read_committed".to_owned());
    properties
}

pub(crate) async fn start(node: &Arc<Node>, caller: &Caller, query: TransientQuery, text: &str) -> Result<Answer> {
    let name = query.sources.first().map(|source| source.name.to_string()).unwrap_or_default();
    let kind = if query.is_scalable { "SCALABLE_PUSH_QUERY".to_owned() } else { format!("transient_{name:.64}") };
    let topics: Vec<String> = query.sources.iter().map(|source| source.topic.clone()).collect();
    topics.iter().try_for_each(|topic| rights::on_topic(caller, AclOperation::Read, topic))?;
    let seat = node.transients.admit(caller.holder(), &kind, text, Some(query.clone()), node.config.push_limit)?;
    check_topics(&node.kafka, &query.sources).await?;
    let workshop = &node.persistent.workshop;
    let stateful_tasks = workshop.stateful_tasks(query.stateful_parts(), &query.sources).await;
    let files =
        node.config.budgets.files_of_client(&caller.holder(), &Demand { clients: 1, brokers: node.kafka.brokers(), stateful_tasks })?;
    let schema = Arc::new(query.schema.clone());
    let (outbox, more) = Outbox::new(&node.config, caller.holder(), Some(Arc::clone(&schema)));
    let left = AtomicU64::new(query.limit.map_or(u64::MAX, u64::from));
    let outlet = Arc::new(Outlet { outbox, left, end: OnceLock::new(), ended: Notify::new() });
    if query.limit == Some(0) {
        outlet.close(Ok(()));
    }
    let (rows, confinement) = (Arc::clone(&outlet), Confinement::new(&node.config, text, None));
    let id = format!("_confluent-ksql-{}{}", node.config.service_id, seat.transient.id);
    let log = naming(&workshop.log, seat.transient.id.clone());
    let streams = Streams::new(id, |app| query.build(app, &log, Arc::new(move |row| rows.take(row))));
    let streams =
        workshop.equip(hosted(streams, confinement.clone()), properties_of(&query), &query.sources, |topic| query.from_beginning(topic));
    // Transient queries leave nothing in the cluster, so disable the dead letter queue.
    let streams = streams.property("errors.dead.letter.queue.topic.name", "");
    let streams = if query.ends { streams.until_end() } else { streams.without_group() }.start().await.map_err(refusal)?;
    // The header tells the client that the query sees every record from now on.
    if !query.ends {
        let late = |_| Refusal::new(NOT_READY, "The query could not begin to read its topics in time.");
        timeout(node.config.command_timeout, streams.running()).await.map_err(late)?.map_err(refusal)?;
    }
    seat.transient.set_running();
    let head = Some((seat.transient.id.clone(), schema));
    let (kafka, sources, caller) = (node.kafka.clone(), query.sources, caller.clone());
    tokio::spawn(async move {
        let ended = tokio::select! {
            () = outlet.outbox.events.closed() => Ok(()),
            () = outlet.ended.notified() => Ok(()),
            ended = streams.ended() => ended.map_err(refusal),
            ended = seat.transient.must_end() => ended,
            denied = caller.loses(AclOperation::Read, &topics) => Err(denied.into()),
            gone = topic_deleted(&kafka, &sources) => Err(gone),
        };
        outlet.left.store(0, Ordering::Relaxed);
        confinement.give_up();
        drop((streams, files));
        // A query that is blocked on its client still counts towards the push query limit.
        let Ok(room) = outlet.outbox.events.reserve().await else { return };
        drop(seat);
        let last = outlet.end.get().map_or_else(|| ended.map(|()| COMPLETED), |end| end.clone().map(|()| LIMIT_REACHED));
        room.send(last.map_or_else(Event::Failed, |message| Event::End(Some(message))));
    });
    Ok(Answer { head, ready: Vec::new(), more: Some(more) })
}
