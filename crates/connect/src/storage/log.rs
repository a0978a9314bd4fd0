//! A compacted topic that a worker follows from its first record, and appends to.
//!
//! Source: `KafkaBasedLog`.

use ottla_client::ConsumerRecord;
use ottla_connect_api::{Properties, Result};

use super::topic::InternalTopic;

/// The properties of a log's clients. The log adds what it depends on, such as `acks=all` and
/// `isolation.level=read_committed`.
#[derive(Clone)]
pub(crate) struct LogClients {
    pub(crate) admin: Properties,
    pub(crate) consumer: Properties,
    /// `None` if the log is only read, or written by another producer.
    pub(crate) producer: Option<Properties>,
}

/// Dropping a log stops its reader and closes its connections. Errors have the kind `Retriable` if
/// the brokers are away.
pub(crate) struct TopicLog {}

impl TopicLog {
    /// Creates or checks the topic, and starts to hand its committed records to `apply`, which must
    /// be quick. It does not wait for them: [`TopicLog::read_to_end`] does.
    pub(crate) async fn open(
        topic: &InternalTopic,
        clients: &LogClients,
        apply: Box<dyn FnMut(&[ConsumerRecord]) + Send>,
    ) -> Result<TopicLog> {
        todo!()
    }

    /// Waits until `apply` has all that was written before this call. It also waits for the end of
    /// transactions that are open now, so callers limit its time.
    pub(crate) async fn read_to_end(&self) -> Result<()> {
        todo!()
    }

    /// Writes keys and values in this order, and waits until the brokers have them all. `None`
    /// removes a key.
    pub(crate) async fn write(&self, records: &[(Vec<u8>, Option<Vec<u8>>)]) -> Result<()> {
        todo!()
    }
}
