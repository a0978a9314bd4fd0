//! The request context of a route, and its event stream and download responses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client_core::cluster::AutoCreate;
use ottla_client_core::metadata::TopicMetadata;
use ottla_client_core::{Admin, TopicPartition};
use ottla_wire::common::escape::shell_word;
use ottla_wire::common::topic_name;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::mpsc;

use crate::clients::Clients;
use crate::fields::Fields;
use crate::problem::{Cause, Problem, Result};
use crate::snapshot::Sampler;

/// An event stream is closed if the browser reads nothing for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct ApiCall {
    pub(crate) body: Value,
    pub(crate) sampler: Arc<Sampler>,
    /// The id of each topic at its first lookup during this request.
    first_ids: Mutex<BTreeMap<String, String>>,
}

impl Fields for ApiCall {
    fn value(&self, field: &str) -> &Value {
        &self.body[field]
    }
}

impl ApiCall {
    pub(crate) fn new(body: Value, sampler: Arc<Sampler>) -> ApiCall {
        ApiCall {
            body,
            sampler,
            first_ids: Mutex::default(),
        }
    }

    pub(crate) fn clients(&self) -> &Clients {
        &self.sampler.clients
    }

    pub(crate) async fn admin(&self) -> Result<&Admin> {
        self.clients().admin().await
    }

    /// Fetches a topic's current metadata.
    /// The first id seen for each topic is remembered, so that a preview can pin it.
    pub(crate) async fn topic(&self, name: &str) -> Result<Arc<TopicMetadata>> {
        topic_name::validate(name).map_err(|reason| Cause::Invalid.because(reason))?;
        let cluster = self.admin().await?.cluster();
        cluster.expire_topic(name);
        let topic = cluster
            .topic(name, AutoCreate::Never)
            .await
            .map_err(|error| match Problem::from(error) {
                Problem {
                    cause: Cause::NotFound,
                    ..
                } => Cause::NotFound.because(format!("there is no topic '{name}'")),
                other => other,
            })?;
        self.first_ids
            .lock()
            .entry(name.to_owned())
            .or_insert_with(|| topic.id.to_string());
        Ok(topic)
    }

    pub(crate) fn first_id(&self, topic: &str) -> Option<String> {
        self.first_ids.lock().get(topic).cloned()
    }

    /// Caps an offset at its previewed value, to exclude newer records. `None` if not previewed.
    pub(crate) fn pinned(&self, partition: &TopicPartition, offset: i64) -> Result<Option<i64>> {
        let pinned = self.value("pinned");
        if pinned.is_null() {
            return Ok(Some(offset));
        }
        let name = partition.to_string();
        pinned
            .get(&name)
            .map(|_| Ok(pinned.offset(&name)?.min(offset)))
            .transpose()
    }

    /// Returns the start of a Kafka CLI command with this cluster's connection flags.
    pub(crate) fn tool(&self, name: &str) -> String {
        format!("{name}{}", self.clients().cli_flags())
    }

    /// Returns a short-form CLI command, such as `topics create`, with the connection flags.
    pub(crate) fn short(&self, command: &str, operands: &[&str], flags: &str) -> String {
        let words = operands
            .iter()
            .map(|operand| shell_word(operand))
            .collect::<Vec<_>>()
            .join(" ");
        let connection = self.clients().cli_flags();
        if operands.iter().any(|operand| operand.starts_with('-')) {
            return format!("ottla {command}{flags}{connection} -- {words}");
        }
        format!("ottla {command} {words}{flags}{connection}")
    }
}

/// The sending side of a server-sent event stream.
pub(crate) struct EventStream(pub(crate) mpsc::Sender<Bytes>);

impl EventStream {
    pub(crate) fn has_capacity(&self) -> bool {
        self.0.capacity() > 0
    }

    pub(crate) async fn send(&self, event: Value) -> Result<()> {
        let sent = self
            .0
            .send_timeout(format!("data: {event}\n\n").into(), STALL_TIMEOUT)
            .await;
        sent.map_err(|_| Cause::Limit.because("the browser has stopped reading"))
    }
}

pub(crate) struct Download {
    pub(crate) name: String,
    pub(crate) content: Vec<u8>,
    pub(crate) records: usize,
    /// The number of records that could not be decoded and were exported as raw bytes.
    pub(crate) undecoded: usize,
    pub(crate) is_cut: bool,
}
