//! Kafka's two example connectors: one follows a file line by line, the other appends to a file.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod lines;
mod pipe;
mod sink;
mod source;

use ottla_connect_api::{ConnectError, Plugin, Result};

pub fn plugins() -> Vec<Plugin> {
    vec![
        Plugin::sink("org.apache.kafka.connect.file.FileStreamSinkConnector", sink::config_def, || Box::new(sink::FileSink)),
        Plugin::source("org.apache.kafka.connect.file.FileStreamSourceConnector", source::config_def, || Box::new(source::FileSource)),
    ]
}

/// Runs disk or pipe I/O on a blocking thread.
async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(ConnectError::failed)
}
