//! The threads and connections that applications share.
//!
//! Tasks and I/O run on separate threads, so a slow closure cannot block heartbeats.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use ottla_client_core::{ClientKind, Cluster};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

use super::config::{self, ClientConfigs, Properties};
use super::fault::client_error;
use crate::error::StreamsError;
use crate::host::Host;
use crate::settings::Settings;

/// Threads and connections for many applications in one process; see
/// [`Streams::pool`](crate::Streams::pool).
///
/// Applications share metadata and coordinator connections. Each has its own fetch and produce
/// connections, because brokers process a connection's requests serially. Clones share the pool,
/// which shuts down once all clones and applications are gone.
#[derive(Clone)]
pub struct StreamsPool(pub(super) Arc<Pool>);

pub(super) struct Pool {
    pub(super) properties: Properties,
    pub(super) clients: ClientConfigs,
    pub(super) cluster: Cluster,
    work: Threads,
    io: Threads,
}

/// A runtime that may be dropped on any thread, even one of its own.
struct Threads {
    handle: Handle,
    runtime: Option<Runtime>,
}

impl Threads {
    fn start(builder: &mut Builder, name: &str, count: usize) -> Result<Threads, StreamsError> {
        let runtime = builder.thread_name(name).worker_threads(count).build();
        let runtime = runtime.map_err(|error| {
            StreamsError::Unavailable(format!("cannot start a thread: {error}"))
        })?;
        Ok(Threads {
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        })
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl StreamsPool {
    /// Connects to the cluster and starts `threads` task threads. The properties configure the
    /// connection, and serve as defaults for each application in the pool.
    pub async fn connect<K: Into<String>, V: Into<String>>(
        properties: impl IntoIterator<Item = (K, V)>,
        threads: usize,
    ) -> Result<StreamsPool, StreamsError> {
        let properties = properties
            .into_iter()
            .map(|(key, value)| (key.into(), value.into()))
            .collect();
        Pool::connect(properties, ClientConfigs::default(), "streams", threads)
            .await
            .map(StreamsPool)
    }

    /// Rejects the properties that [`StreamsPool::connect`] would reject, without connecting.
    pub fn check(properties: &Properties) -> Result<(), StreamsError> {
        config::check_names(properties, &mut Settings::default())?;
        ClientConfigs::default()
            .build(ClientKind::Admin, properties, &["admin."], &[], &[])
            .map(drop)
    }
}

impl Pool {
    pub(super) async fn connect(
        properties: Properties,
        clients: ClientConfigs,
        name: &str,
        threads: usize,
    ) -> Result<Arc<Pool>, StreamsError> {
        config::check_names(&properties, &mut Settings::default())?;
        let admin = clients.build(ClientKind::Admin, &properties, &["admin."], &[], &[])?;
        let name = name.to_owned();
        let threads = threads.max(1);

        // Give user closures the same stack size as a main thread.
        let work = Threads::start(
            Builder::new_multi_thread().thread_stack_size(8 << 20),
            "streams-tasks",
            threads,
        )?;
        let io = Threads::start(
            Builder::new_multi_thread().enable_all(),
            "streams-io",
            threads.div_ceil(2),
        )?;
        let connected = io
            .handle
            .spawn(async move { Cluster::connect(&admin, &name).await })
            .await;
        let connected = connected.map_err(|error| StreamsError::Unavailable(error.to_string()))?;
        let cluster =
            connected.map_err(|error| client_error("cannot connect to the cluster", &error))?;
        Ok(Arc::new(Pool {
            properties,
            clients,
            cluster,
            work,
            io,
        }))
    }

    pub(super) fn io(&self) -> &Handle {
        &self.io.handle
    }

    /// Runs a blocking future on the task threads. Its spawns and I/O use the I/O threads.
    pub(super) fn spawn_work(
        &self,
        host: Option<Arc<dyn Host>>,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        let io = self.io.handle.clone();
        let mut work = Box::pin(work);
        self.work.handle.spawn(poll_fn(move |context| {
            let mut polled = Poll::Pending;
            let mut poll = || {
                let _entered = io.enter();
                polled = work.as_mut().poll(context);
            };
            match &host {
                Some(host) => host.run(&mut poll),
                None => poll(),
            }
            polled
        }))
    }
}
