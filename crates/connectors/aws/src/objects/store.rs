//! The storage backend of the object sink.

use std::io::{self, Read};
use std::path::PathBuf;

use async_trait::async_trait;
use bytes::Bytes;
use ottla_connect_api::{ConnectError, Result};

/// The bytes of an object. Reading them blocks.
pub(crate) type Content = Box<dyn Read + Send>;

/// An object store. Names are slash-separated paths with no empty, `.` or `..` segments.
#[async_trait]
pub(crate) trait Store: Send + Sync {
    fn describe(&self, name: &str) -> String;

    /// Returns the directory to which buffered records spill.
    fn scratch(&self) -> PathBuf {
        std::env::temp_dir()
    }

    /// Verifies the address and credentials, without writing anything.
    async fn check(&mut self) -> Result<()>;

    /// Returns the first bytes of an object, or none if it does not exist.
    async fn beginning(&mut self, name: &str, bytes: usize) -> Result<Bytes>;

    /// Creates or replaces an object, atomically and durably.
    async fn write(&mut self, name: &str, content: Content) -> Result<()>;
}

pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(ConnectError::failed)?
        .map_err(ConnectError::failed)
}
