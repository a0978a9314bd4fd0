//! What the REST API needs of the instance that it runs in.

use ottla_service::endpoint::Pending;
use ottla_wire::internal::sync::RwLock;

/// A record of the topic `_schemas`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) key: Vec<u8>,
    /// `None` for a tombstone.
    pub(crate) value: Option<Vec<u8>>,
}

/// Why a change was not made, or may not have been made.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum WriteError {
    /// Another instance is the writer, at this URL. Nothing was written.
    #[error("the leader is {0}")]
    NotLeader(String),
    /// Nothing was written.
    #[error("the leader is not known")]
    UnknownLeader,
    /// The records may still arrive.
    #[error("the write timed out")]
    Timeout,
    /// The broker refused the records for their size.
    #[error("{0}")]
    TooLarge(String),
    #[error("{0}")]
    Failed(String),
}

/// The right to write. One turn exists at a time, and at its start the store has all records that
/// any writer ever wrote or still can write.
pub(crate) trait Turn: Send {
    /// Writes the records in their order, and returns when the store has them.
    fn write(&mut self, records: Vec<Record>) -> Pending<'_, Result<(), WriteError>>;
}

/// An instance of the registry. `S` is the state that the topic's records build.
pub(crate) trait Backend<S>: Send + Sync {
    fn store(&self) -> &RwLock<S>;

    /// Waits for the right to write.
    fn turn(&self) -> Pending<'_, Result<Box<dyn Turn + '_>, WriteError>>;

    /// Reads the topic up to its present end, so that what another instance has answered is known
    /// here. It gives up after a short time, and callers at the same time share the work.
    fn catch_up(&self) -> Pending<'_, ()>;

    /// Sends a request to the leader at `url`, and returns its response.
    fn forward<'a>(
        &'a self,
        url: &'a str,
        request: hyper::Request<bytes::Bytes>,
    ) -> Pending<'a, Result<hyper::Response<bytes::Bytes>, String>>;

    /// Returns the ID of the Kafka cluster that holds the topic.
    fn kafka_cluster_id(&self) -> &str;
}
