//! Writes a sink's responses to the result and error topics of Confluent's reporter.
//!
//! Invariant: a response that cannot be written does not fail the task, which would repeat its
//! request. The ledger counts it.

use std::time::Duration;

use ottla_client_core::admin::NewTopic;
use ottla_client_core::{ClientError, ClientKind, Producer, ProducerRecord, discard_on_drop};
use ottla_connect_api::{Config, Discrepancy, Origin, RecordHeader, Result, SinkResponse};
use ottla_connect_core::config::ConnectorConfig;
use ottla_connect_core::storage::client_failure;
use tokio::time::{Instant, timeout_at};

use super::run::JobContext;
use super::topics::{connect_admin, create, is_missing};

const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct ResponseTopics {
    producer: Producer,
    /// The names of the result topic and the error topic, and whether their values are JSON.
    topics: [Option<(String, bool)>; 2],
}

impl ResponseTopics {
    /// Creates the topics that the task's config names.
    pub(super) async fn open(
        run: &JobContext,
        config: &ConnectorConfig,
        own: &Config,
    ) -> Result<ResponseTopics> {
        let mut topics = [None, None];
        for (kind, topic) in ["result", "error"].into_iter().zip(&mut topics) {
            let key = |name: &str| format!("reporter.{kind}.topic.{name}");
            let Some(name) = own.optional(&key("name")) else {
                continue;
            };

            let name = name.replace("${connector}", run.reporter.subject.connector());
            let admin = connect_admin(config, &run.client_id("reporter-adminclient")).await?;
            if is_missing(&admin, &name).await? {
                let num_partitions = own.integer(&key("partitions")).try_into().ok();
                let replication_factor = own.string(&key("replication.factor")).parse().ok();
                create(
                    &admin,
                    NewTopic {
                        name: name.clone(),
                        num_partitions,
                        replication_factor,
                        ..NewTopic::default()
                    },
                )
                .await?;
            }

            admin.close();
            let is_json = own.string(&key("value.format")) == "json";
            *topic = Some((name, is_json));
        }

        let properties = config
            .clients()
            .properties(ClientKind::Producer, &run.client_id("reporter-producer"))?;
        if let Some(servers) = properties
            .get("bootstrap.servers")
            .filter(|servers| !servers.contains(own.string("reporter.bootstrap.servers")))
        {
            run.reporter.warn(&format!(
                "responses are written to the cluster at {servers}; remove \
                 reporter.bootstrap.servers"
            ));
        }

        let client = config
            .clients()
            .config_with(ClientKind::Producer, &properties)?;
        let producer = Producer::connect(&client)
            .await
            .map(discard_on_drop)
            .map_err(|error| client_failure("cannot connect to the brokers", &error))?;
        Ok(ResponseTopics { producer, topics })
    }

    /// Writes responses, and waits for their acknowledgements.
    pub(super) async fn write(&self, responses: Vec<SinkResponse>, run: &JobContext) {
        let deadline = Instant::now() + WRITE_TIMEOUT;
        let mut deliveries = Vec::new();

        // An `error` of `None` means that the deadline has passed.
        let record_loss = |topic: &str, origin: &Origin, error: Option<ClientError>| {
            let problem = format!(
                "a response was not written: {}",
                error.map_or("timed out".to_owned(), |error| error.to_string())
            );
            run.ledger.record(
                &Discrepancy::new(
                    "lost-response",
                    topic,
                    problem,
                    "check the topic, its ACLs and its size limit",
                ),
                Some(origin),
            );
        };

        for SinkResponse {
            origin,
            timestamp,
            result,
        } in responses
        {
            let [result_topic, error_topic] = &self.topics;
            let destination = if result.is_ok() {
                result_topic
            } else {
                error_topic
            };
            let Some((topic, is_json)) = destination else {
                continue;
            };

            let body = result.unwrap_or_else(|error| run.reporter.shown(&error.to_string()).into());
            let value = if *is_json {
                serde_json::Value::from(String::from_utf8_lossy(&body))
                    .to_string()
                    .into()
            } else {
                body
            };

            let headers = [
                ("input_record_offset", Some(origin.offset.to_string())),
                ("input_record_timestamp", timestamp.map(|ms| ms.to_string())),
                (
                    "input_record_partition",
                    Some(origin.partition.partition.to_string()),
                ),
                ("input_record_topic", Some(origin.partition.topic.clone())),
            ]
            .map(|(key, value)| RecordHeader {
                key: key.into(),
                value: value.map(Into::into),
            });

            let record = ProducerRecord {
                topic,
                value: Some(&value[..]),
                headers: &headers,
                ..ProducerRecord::default()
            };

            match timeout_at(deadline, self.producer.send(record)).await {
                Ok(Ok(delivery)) => deliveries.push((topic, origin, delivery)),
                failed => record_loss(topic, &origin, failed.ok().and_then(Result::err)),
            }
        }

        for (topic, origin, delivery) in deliveries {
            match timeout_at(deadline, delivery.wait()).await {
                Ok(Ok(_)) => {}
                failed => record_loss(topic, &origin, failed.ok().and_then(Result::err)),
            }
        }
    }
}
