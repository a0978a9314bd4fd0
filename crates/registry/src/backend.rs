//! The interface between the REST API and the registry instance.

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

/// The exclusive write lock. Once it is held, the store has all records of all earlier writers.
pub(crate) trait WriteLock: Send {
    /// Writes the records in their order, and returns when the store has them.
    fn write(&mut self, records: Vec<Record>) -> Pending<'_, Result<(), WriteError>>;
}

/// An instance of the registry. `S` is the state that the topic's records build.
pub(crate) trait Backend<S>: Send + Sync {
    fn store(&self) -> &RwLock<S>;

    /// Acquires the write lock.
    fn turn(&self) -> Pending<'_, Result<Box<dyn WriteLock + '_>, WriteError>>;

    /// Reads the topic to its current end, to see writes that other instances have acknowledged. It
    /// has a short timeout, and concurrent callers share the work.
    fn catch_up(&self) -> Pending<'_, ()>;

    /// Sends a request to the leader at `url`, and returns its response.
    fn forward<'a>(
        &'a self,
        url: &'a str,
        request: hyper::Request<bytes::Bytes>,
    ) -> Pending<'a, Result<hyper::Response<bytes::Bytes>, String>>;

    fn kafka_cluster_id(&self) -> &str;
}
