//! Kafka's FileStream connectors: a source that tails a file, and a sink that appends to a file.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod lines;
mod pipe;
mod sink;
mod source;

use ottla_connect_api::{ConnectError, Plugin, Result};

pub fn plugins() -> Vec<Plugin> {
    vec![
        Plugin::sink(
            "org.apache.kafka.connect.file.FileStreamSinkConnector",
            sink::config_def,
            || Box::new(sink::FileSink),
        ),
        Plugin::source(
            "org.apache.kafka.connect.file.FileStreamSourceConnector",
            source::config_def,
            || Box::new(source::FileSource),
        ),
    ]
}

async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(ConnectError::failed)
}
