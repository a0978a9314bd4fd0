//! Writes a sink's bad records to its dead letter queue.
//!
//! Source: `DeadLetterQueueReporter`.
//!
//! Differs: if Java cannot write a dead letter, it logs that and loses the record. Here the task
//! fails. Java also fails if the cluster has fewer brokers than the topic should have replicas.

use std::sync::Arc;

use ottla_client::admin::NewTopic;
use ottla_client::producer::Delivery;
use ottla_client::{ClientError, ClientKind, ConsumerRecord, Producer, ProducerRecord};
use ottla_connect_api::{ConnectError, RecordHeader, Result};

use super::counts::Count;
use super::errors::StageError;
use super::reporter::Reporter;
use super::run::Run;
use super::status::TaskId;
use super::topics::{connect_admin, create, is_missing};
use crate::config::ConnectorConfig;
use crate::storage::failure;

const MAX_UNCONFIRMED: usize = 1000;

pub(super) struct DeadLetters {
    topic: String,
    producer: Producer,
    /// `None` if records get no headers about their error.
    task: Option<TaskId>,
    reporter: Arc<Reporter>,
    unconfirmed: Vec<Delivery>,
}

impl DeadLetters {
    /// Creates the topic, if the connector has a dead letter queue.
    pub(super) async fn open(run: &Run, id: &TaskId, config: &ConnectorConfig) -> Result<Option<DeadLetters>> {
        let Some(topic) = config.values.optional("errors.deadletterqueue.topic.name") else { return Ok(None) };
        let admin = connect_admin(config, &run.client_id("dlq-adminclient")).await?;
        if is_missing(&admin, topic).await? {
            let wanted = config.values.count("errors.deadletterqueue.topic.replication.factor");
            let replicas = wanted.min(admin.cluster().metadata().brokers.len().max(1));
            if replicas < wanted {
                tracing::warn!("the topic {topic} gets the replication factor {replicas}, not {wanted}, because there are no more brokers");
            }
            let replication_factor = Some(replicas as i16).filter(|replicas| *replicas > 0);
            create(&admin, NewTopic { name: topic.to_owned(), num_partitions: Some(1), replication_factor, ..NewTopic::default() }).await?;
        }
        admin.close();
        let client = config.clients().config(ClientKind::Producer, &run.client_id("dlq-producer"))?;
        Ok(Some(DeadLetters {
            topic: topic.to_owned(),
            producer: Producer::connect(&client).await.map_err(|error| failure("cannot connect to the brokers", &error))?,
            task: config.values.boolean("errors.deadletterqueue.context.headers.enable").then(|| id.clone()),
            reporter: run.reporter.clone(),
            unconfirmed: Vec::new(),
        }))
    }

    pub(super) async fn send(&mut self, raw: &ConsumerRecord, failure: &StageError) -> Result<()> {
        if self.unconfirmed.len() >= MAX_UNCONFIRMED {
            self.confirm().await?;
        }
        let mut headers = raw.headers.clone();
        if let Some(task) = &self.task {
            let (exception, message) = (failure.error.class(), self.reporter.shown(&failure.error.to_string()));
            let facts = [
                ("topic", raw.topic.to_string()),
                ("partition", raw.partition.to_string()),
                ("offset", raw.offset.to_string()),
                ("connector.name", task.connector.clone()),
                ("task.id", task.task.to_string()),
                ("stage", failure.stage.to_owned()),
                ("class.name", failure.class.to_owned()),
                ("exception.class.name", exception.to_owned()),
                ("exception.message", message.clone()),
                ("exception.stacktrace", format!("{exception}: {message}\n")),
            ];
            headers.extend(
                facts.map(|(key, value)| RecordHeader { key: format!("__connect.errors.{key}").into(), value: Some(value.into()) }),
            );
        }
        let (key, value, timestamp) = (raw.key.as_deref(), raw.value.as_deref(), Some(raw.timestamp).filter(|timestamp| *timestamp >= 0));
        let record = ProducerRecord { topic: &self.topic, partition: None, timestamp, key, value, headers: &headers };
        let delivery = self.producer.send(record).await.map_err(|error| self.unwritten(&error))?;
        self.reporter.counts.add(Count::DeadLetters, 1);
        self.unconfirmed.push(delivery);
        Ok(())
    }

    /// Waits until the brokers have all dead letters. After an error, nothing may be committed.
    pub(super) async fn confirm(&mut self) -> Result<()> {
        for delivery in std::mem::take(&mut self.unconfirmed) {
            delivery.wait().await.map_err(|error| self.unwritten(&error))?;
        }
        Ok(())
    }

    fn unwritten(&self, error: &ClientError) -> ConnectError {
        ConnectError::failed(format!("cannot write a bad record to the dead letter queue {}, so it stays unread: {error}", self.topic))
    }
}
