//! A sink that prints each record when it arrives, and again before its offset is committed.
//!
//! Source: `VerifiableSinkConnector`, `VerifiableSinkTask`.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_connect_api::{
    Config, ConnectError, Connector, Context, Data, Properties, Rejection, Result, SinkConnector,
    SinkOffsets, SinkRecord, SinkTask, TopicPartition, async_trait,
};
use ottla_data::json::{Style, write_plain};
use serde_json::{Value as Json, json};

use super::events;

pub(super) struct Sink;

#[async_trait]
impl Connector for Sink {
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
impl SinkConnector for Sink {
    async fn start_task(&self, _config: &Config, context: Context) -> Result<Box<dyn SinkTask>> {
        Ok(Box::new(Task {
            context,
            unflushed: BTreeMap::new(),
        }))
    }
}

struct Task {
    context: Context,
    unflushed: BTreeMap<Arc<TopicPartition>, Vec<Json>>,
}

impl Task {
    /// The verifiable source uses its task id as the key, and a sequence number as the value.
    fn event(&self, SinkRecord { record, origin }: &SinkRecord) -> Result<Json> {
        Ok(json!({
            "name": self.context.connector,
            "task": to_plain_json(&record.key)?,
            "sinkTask": self.context.task,
            "topic": &*record.topic,
            "time_ms": events::now_ms(),
            "seqno": to_plain_json(&record.value)?,
            "offset": origin.offset,
        }))
    }
}

#[async_trait]
impl SinkTask for Task {
    async fn put(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejection>> {
        let arrived = records
            .iter()
            .map(|record| self.event(record))
            .collect::<Result<Vec<Json>>>()?;
        events::print(&arrived).await?;
        for (record, event) in records.iter().zip(arrived) {
            self.unflushed
                .entry(Arc::clone(&record.origin.partition))
                .or_default()
                .push(event);
        }
        Ok(Vec::new())
    }

    async fn pre_commit(&mut self, current: SinkOffsets) -> Result<SinkOffsets> {
        let flushed = current
            .keys()
            .filter_map(|partition| self.unflushed.remove(partition))
            .flatten()
            .collect();
        events::print_again(flushed, "flushed").await?;
        Ok(current)
    }

    async fn close(&mut self, partitions: &[TopicPartition]) -> Result<()> {
        self.unflushed
            .retain(|partition, _| !partitions.contains(partition));
        Ok(())
    }
}

fn to_plain_json(data: &Data) -> Result<Json> {
    let mut text = Vec::new();
    write_plain(&mut text, data, Style::default())?;
    serde_json::from_slice(&text).map_err(ConnectError::failed)
}
