//! A Schema Registry inside a test.

use std::io;
use std::sync::mpsc;

use ottla_service::colocated::ServiceContext;
use tokio::runtime::{Builder, Runtime};

/// A Schema Registry on a free port, which stops when it is dropped. It has its own thread, so it
/// works in a `#[test]` and in a `#[tokio::test]`.
#[derive(Debug)]
pub struct TemporaryRegistry {
    url: String,
    runtime: Option<Runtime>,
}

impl TemporaryRegistry {
    /// Starts a registry that keeps its schemas in the topic `_schemas` of these brokers, such as a
    /// [`TemporaryBroker`](crate::broker::TemporaryBroker). Returns when it is ready for clients.
    pub fn start(bootstrap_servers: &str) -> io::Result<TemporaryRegistry> {
        let starting = (ottla_registry::SERVICE.start)(ServiceContext {
            bootstrap_servers: bootstrap_servers.to_owned(),
            listen: "127.0.0.1:0".to_owned(),
            ..ServiceContext::default()
        });

        let (sender, receiver) = mpsc::channel();
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        runtime.spawn(async move {
            let running = starting.await;
            let url = running.as_ref().map(|running| running.ready.url.clone());
            let _ = sender.send(url.map_err(String::clone));
            drop(sender);

            // Never finish: dropping the registry would stop it.
            std::future::pending::<()>().await;
        });

        // The registry takes the runtime first, so that its `Drop` also stops it after a failure.
        let mut registry = TemporaryRegistry {
            url: String::new(),
            runtime: Some(runtime),
        };
        registry.url = receiver
            .recv()
            .map_err(io::Error::other)?
            .map_err(io::Error::other)?;
        Ok(registry)
    }

    /// Returns the value for `schema.registry.url`.
    pub fn url(&self) -> &str {
        &self.url
    }
}

impl Drop for TemporaryRegistry {
    fn drop(&mut self) {
        // Shut down in the background, because blocking inside another runtime panics.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
