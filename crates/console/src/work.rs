//! Runs each request and each snapshot refresh on its own thread.
//!
//! Scans are CPU-bound and must not stall a co-located broker. In addition, the CLI tools' futures
//! and the filters are not `Send`.

use std::pin::Pin;
use std::time::Duration;

use ottla_wire::common::clock::{Clock, SystemClock};
use tokio::runtime::Handle;
use tokio::sync::watch;

pub(crate) type LocalFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

type MakeFuture = Box<dyn FnOnce() -> LocalFuture<'static, ()> + Send>;

#[derive(Clone, Default)]
pub(crate) struct ThreadSpawner(watch::Sender<bool>);

impl ThreadSpawner {
    /// Spawns a task that is cancelled when the console stops.
    pub(crate) fn start(&self, make: MakeFuture) {
        let mut stopping = self.0.subscribe();
        self.start_uncancellable(Box::new(move || {
            Box::pin(async move {
                tokio::select! {
                    biased;
                    _ = stopping.wait_for(|is_stopping| *is_stopping) => {}
                    () = make() => {}
                }
            })
        }));
    }

    /// Starts work that shutdown waits for.
    pub(crate) fn start_uncancellable(&self, make: MakeFuture) {
        let running = self.0.subscribe();
        tokio::task::spawn_blocking(move || {
            Handle::current().block_on(make());
            drop(running);
        });
    }

    pub(crate) async fn stop(&self) {
        self.0.send_replace(true);
        let _ = tokio::time::timeout(Duration::from_secs(30), self.0.closed()).await;
    }
}

pub(crate) fn now_ms() -> i64 {
    SystemClock::new().now_ms()
}
