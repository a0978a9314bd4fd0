//! A source of sequence numbers. It prints each when sent, and again when acknowledged.
//!
//! Source: `VerifiableSourceConnector`, `VerifiableSourceTask`.
//!
//! Differs: with `complete.record.data`, Java cannot write the second line and prints an error.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, ConfigType, ConnectError, Connector, Context, Data, Field,
    JsonMap, Offsets, Properties, Record, Result, Schema, SchemaRef, SourceBatch, SourceConnector,
    SourceTask, Struct, Type, Written, async_trait,
};
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};

use super::events;

const TOPIC: &str = "topic";
const THROUGHPUT: &str = "throughput";
const COMPLETE_RECORD_KEY: &str = "complete.record.data";
const SEQNO: &str = "seqno";

/// How long a poll waits for more records to become due.
const POLL_WAIT: Duration = Duration::from_millis(100);
const BATCH_RECORDS: i64 = 500;

pub(super) fn config_def() -> ConfigDef {
    ConfigDef::new(&[
        ConfigKey::new(
            TOPIC,
            ConfigType::String,
            "The topic that gets the records.",
        )
        .required(),
        ConfigKey::new(
            THROUGHPUT,
            ConfigType::Long,
            "The records of each task in a second. Below 0 there is no limit.",
        )
        .required(),
        ConfigKey::new(
            COMPLETE_RECORD_KEY,
            ConfigType::Boolean,
            "Whether a value has all that is printed, or only the number.",
        )
        .default("false"),
    ])
}

pub(super) struct Source;

#[async_trait]
impl Connector for Source {
    async fn task_configs(
        &mut self,
        _config: &Config,
        _context: &Context,
        max_tasks: usize,
    ) -> Result<Vec<Properties>> {
        Ok(vec![Properties::new(); max_tasks])
    }
}

#[async_trait]
impl SourceConnector for Source {
    async fn start_task(
        &self,
        config: &Config,
        context: Context,
        offsets: Offsets,
    ) -> Result<Box<dyn SourceTask>> {
        let id = context.task.unwrap_or(0).cast_signed();
        let first = offsets.get(&partition(id)).map_or(Ok(0), next_seqno)?;
        Ok(Box::new(Task {
            name: context.connector,
            id,
            topic: config.string(TOPIC).into(),
            throughput: u128::try_from(config.integer(THROUGHPUT)).ok(),
            complete_schema: config.boolean(COMPLETE_RECORD_KEY).then(complete_schema),
            started: Instant::now(),
            first,
            next: first,
            in_flight: VecDeque::new(),
        }))
    }
}

struct Task {
    name: String,
    id: i32,
    topic: Arc<str>,
    throughput: Option<u128>,
    complete_schema: Option<SchemaRef>,
    started: Instant,
    first: i64,
    next: i64,
    /// The events of records that are not acknowledged yet.
    in_flight: VecDeque<Json>,
}

impl Task {
    /// Returns how many records the next batch may have.
    fn due(&self) -> i64 {
        let allowed = self
            .throughput
            .and_then(|rate| i64::try_from(rate * self.started.elapsed().as_millis() / 1000).ok());
        allowed.map_or(BATCH_RECORDS, |allowed| {
            (allowed - (self.next - self.first)).min(BATCH_RECORDS)
        })
    }

    fn record(&self, seqno: i64, time_ms: i64) -> Record {
        let value = match &self.complete_schema {
            Some(schema) => {
                let values = vec![
                    self.name.as_str().into(),
                    self.id.into(),
                    (&*self.topic).into(),
                    time_ms.into(),
                    seqno.into(),
                ];
                Data::new(Arc::clone(schema), Struct::new(Arc::clone(schema), values))
            }
            None => Data::new(Schema::shared(Type::Int64, false), seqno),
        };
        Record::new(
            Arc::clone(&self.topic),
            Data::new(Schema::shared(Type::Int32, false), self.id),
            value,
        )
    }
}

#[async_trait]
impl SourceTask for Task {
    async fn poll(&mut self) -> Result<SourceBatch> {
        if self.due() < BATCH_RECORDS {
            sleep(POLL_WAIT).await;
        }

        let mut batch = SourceBatch::default();
        let mut sent = Vec::new();
        let time_ms = events::now_ms();
        let end = self.next.saturating_add(self.due());
        for seqno in self.next..end {
            batch.records.push(self.record(seqno, time_ms));
            sent.push(json!({
                "name": self.name,
                "task": self.id,
                "topic": &*self.topic,
                "time_ms": time_ms,
                SEQNO: seqno,
            }));
        }

        if end > self.next {
            batch.offsets.insert(
                partition(self.id),
                JsonMap::from_iter([(SEQNO.to_owned(), (end - 1).into())]),
            );
            self.next = end;
        }

        events::print(&sent).await?;
        self.in_flight.extend(sent);
        Ok(batch)
    }

    async fn written(&mut self, records: &[Option<Written>]) -> Result<()> {
        let written = records
            .iter()
            .filter_map(|_| self.in_flight.pop_front())
            .collect();
        events::print_again(written, "committed").await
    }
}

fn partition(id: i32) -> JsonMap {
    JsonMap::from_iter([("id".to_owned(), id.into())])
}

fn next_seqno(offset: &JsonMap) -> Result<i64> {
    let next = offset
        .get(SEQNO)
        .and_then(|last| last.as_i64()?.checked_add(1));
    next.ok_or_else(|| ConnectError::failed(format!("an offset needs the number {SEQNO}")))
}

fn complete_schema() -> SchemaRef {
    let fields = [
        ("name", Type::String),
        ("task", Type::Int32),
        ("topic", Type::String),
        ("time_ms", Type::Int64),
        (SEQNO, Type::Int64),
    ];
    Schema::structure(
        fields
            .map(|(name, ty)| Field::new(name, Schema::shared(ty, false)))
            .into(),
    )
    .into()
}
