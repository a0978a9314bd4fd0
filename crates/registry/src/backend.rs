//! The interface between the REST API and the registry instance.

use ottla_service::endpoint::Pending;
use parking_lot::RwLock;

/// A record of the topic `_schemas`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) key: Vec<u8>,
    /// `None` for a tombstone.
    pub(crate) value: Option<Vec<u8>>,
}

/// Why a write failed or has an unknown outcome.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum WriteError {
    /// The leader is another instance, at this URL. Nothing was written.
    #[error("the leader is {0}")]
    NotLeader(String),
    /// No leader is known. Nothing was written.
    #[error("the leader is not known")]
    UnknownLeader,
    /// The write timed out, but the records may still be appended.
    #[error("the write timed out")]
    Timeout,
    /// The broker rejected the records as too large.
    #[error("{0}")]
    TooLarge(String),
    #[error("{0}")]
    Failed(String),
}

/// The exclusive write lock. Once held, the store has all earlier writes and none can arrive late.
pub(crate) trait WriteLock: Send {
    /// Appends the records in order, and completes once they are applied to the store.
    fn write(&mut self, records: Vec<Record>) -> Pending<'_, Result<(), WriteError>>;
}

/// A registry instance. `S` is the state materialized from the `_schemas` topic.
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
