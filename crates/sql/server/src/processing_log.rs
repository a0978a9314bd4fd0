//! The processing log: writes per-record query errors to the server log and to a topic.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_client_core::admin::NewTopic;
use ottla_client_core::{ErrorCode, Producer, ProducerRecord, service_replicas};
use ottla_sql::{Incident, IncidentKind, ProcessingLog};
use ottla_wire::common::escape;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tracing::warn;

use crate::config::ProcessingLogConfig;
use crate::kafka::Kafka;

/// The queue capacity. A query never blocks on its log.
const QUEUE_SIZE: usize = 4_096;
const MAX_LINES_PER_SECOND: u32 = 10;
const MAX_RECORD_BYTES: usize = 16 << 10;

#[derive(Default)]
pub(crate) struct Counts {
    pub(crate) incidents: AtomicU64,
    /// Entries that did not reach the topic.
    pub(crate) dropped: AtomicU64,
}

pub(crate) fn create_stream_sql(stream: &str, topic: &str) -> String {
    let cause = "cause ARRAY<STRING>";
    format!(
        "CREATE STREAM IF NOT EXISTS {stream} (logger STRING, level STRING, time BIGINT, message \
         STRUCT<type INT, deserializationError STRUCT<target STRING, errorMessage STRING, \
         recordB64 STRING, {cause}, `topic` STRING>, recordProcessingError STRUCT<errorMessage \
         STRING, record STRING, {cause}>, productionError STRUCT<errorMessage STRING>, \
         serializationError STRUCT<target STRING, errorMessage STRING, record STRING, {cause}, \
         `topic` STRING>, kafkaStreamsThreadError STRUCT<errorMessage STRING, threadName STRING, \
         {cause}>>) WITH (KAFKA_TOPIC='{topic}', KEY_FORMAT='KAFKA', VALUE_FORMAT='JSON');"
    )
}

/// Starts the log, which runs until its last clone is dropped.
pub(crate) async fn start(
    kafka: &Kafka,
    config: &ProcessingLogConfig,
    counts: &Arc<Counts>,
) -> anyhow::Result<ProcessingLog> {
    if let (Some(name), Some((partitions, replicas))) = (&config.topic, config.creation)
        && !matches!(kafka.describe(name).await, Ok(Some(_)))
    {
        let replicas = service_replicas(&kafka.admin, name, replicas).await?;
        let topic = NewTopic {
            name: name.clone(),
            num_partitions: Some(partitions),
            replication_factor: Some(replicas),
            ..Default::default()
        };
        match kafka.create(topic).await {
            Err(error) if !error.is(ErrorCode::TopicAlreadyExists) => {
                anyhow::bail!("cannot create the processing log's topic {name}: {error}")
            }
            _ => {}
        }
    }

    let topic = config
        .topic
        .clone()
        .map(|topic| {
            kafka
                .producer(Duration::from_secs(10))
                .map(|producer| (topic, producer))
        })
        .transpose()?;

    let (sender, incidents) = mpsc::channel(QUEUE_SIZE);
    tokio::spawn(write(incidents, topic, Arc::clone(counts)));

    let counts = Arc::clone(counts);
    let clock = Arc::clone(&kafka.clock);
    let includes_rows = config.includes_rows;
    Ok(Arc::new(move |mut incident: Incident| {
        counts.incidents.fetch_add(1, Ordering::Relaxed);
        incident.record = incident.record.filter(|_| includes_rows);
        for text in incident
            .record
            .iter_mut()
            .chain([&mut incident.message])
            .filter(|text| text.len() > MAX_RECORD_BYTES)
        {
            *text = text[..text.floor_char_boundary(MAX_RECORD_BYTES)].to_owned();
        }
        if sender.try_send((clock.now_ms(), incident)).is_err() {
            counts.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }))
}

async fn write(
    mut incidents: mpsc::Receiver<(i64, Incident)>,
    topic: Option<(String, Producer)>,
    counts: Arc<Counts>,
) {
    let mut second = 0;
    let mut lines_this_second = 0;
    while let Some((time, incident)) = incidents.recv().await {
        if time / 1000 != second {
            second = time / 1000;
            lines_this_second = 0;
        }
        lines_this_second += 1;

        if lines_this_second <= MAX_LINES_PER_SECOND {
            let record = incident
                .record
                .as_ref()
                .map(|record| format!("; the record: {record}"))
                .unwrap_or_default();
            warn!(
                "{}",
                escape::line(&format!(
                    "{}: {}{record}",
                    incident.logger, incident.message
                ))
            );
        }

        let Some((topic, producer)) = &topic else {
            continue;
        };

        let value = entry(time, incident).to_string();
        let delivery_counts = Arc::clone(&counts);
        let record = ProducerRecord {
            topic,
            timestamp: Some(time),
            value: Some(value.as_bytes()),
            ..Default::default()
        };

        match producer.send(record).await {
            Ok(delivery) => drop(tokio::spawn(async move {
                delivery_counts
                    .dropped
                    .fetch_add(delivery.wait().await.is_err().into(), Ordering::Relaxed)
            })),
            Err(_) => drop(counts.dropped.fetch_add(1, Ordering::Relaxed)),
        }
    }
}

fn entry(
    time: i64,
    Incident {
        logger,
        kind,
        message,
        record,
    }: Incident,
) -> Value {
    let target = |is_key| if is_key { "key" } else { "value" };
    let message = match kind {
        IncidentKind::Deserialization { topic, is_key } => json!({
            "type": 0,
            "deserializationError": {
                "target": target(is_key),
                "errorMessage": message,
                "recordB64": record,
                "cause": [],
                "topic": topic,
            },
        }),
        IncidentKind::Processing => {
            json!({
                "type": 1,
                "recordProcessingError": { "errorMessage": message, "record": record, "cause": [] },
            })
        }
        IncidentKind::Serialization { topic, is_key } => json!({
            "type": 3,
            "serializationError": {
                "target": target(is_key),
                "errorMessage": message,
                "record": record,
                "cause": [],
                "topic": topic,
            },
        }),
    };
    json!({
        "level": "ERROR",
        "logger": format!("processing.{logger}"),
        "time": time,
        "message": message,
    })
}
