//! Runs a query on its own thread, and forwards its output to a sink on the caller's task.
//!
//! The engine blocks and recurses. Its thread polls the clients' futures itself, so that no record
//! changes threads, while the caller's runtime drives their sockets and timers.
//!
//! Invariant: after the caller drops its future the thread stops polling, so the runtime may end.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Poll, Waker};
use std::time::Duration;

use anyhow::{Context, anyhow};
use ottla_sql::OutputRow;
use ottla_sql_language::{LogicalSchema, Value};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use crate::confinement::{DiskLimitExceeded, Writes};

const STACK_BYTES: usize = 64 << 20;
/// The delay before progress is shown, which avoids flicker for short queries.
const PROGRESS_DELAY: Duration = Duration::from_millis(400);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// Receives a query's results. Returning an error ends the query.
pub trait Sink {
    /// Called before the first row, and again if the columns of a continuous query are widened.
    fn begin(&mut self, schema: &LogicalSchema) -> anyhow::Result<()>;

    /// Receives a row. Tombstones occur only with `EMIT CHANGES`.
    fn row(&mut self, values: &[Value], is_tombstone: bool) -> anyhow::Result<()>;

    /// Flushes buffered rows. Called when the next row may be slow to arrive.
    fn flush(&mut self) -> anyhow::Result<()> {
        Ok(())
    }

    /// Called after the last row of a successful query. Only warning totals follow.
    fn end(&mut self) -> anyhow::Result<()> {
        Ok(())
    }

    /// Reports why the result may be wrong or incomplete.
    fn warn(&mut self, text: &str) -> anyhow::Result<()>;

    /// Reports an informational message, which the user may suppress.
    fn notice(&mut self, text: &str) -> anyhow::Result<()>;

    /// Called several times a second during a long query. `None` while no topic is read.
    fn progress(&mut self, _progress: Option<&Progress>) {}
}

/// The progress of a scan, in offsets. A query may scan a topic more than once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    pub topic: Arc<str>,
    pub read: u64,
    pub total: u64,
}

pub(crate) enum Event {
    Begin(LogicalSchema),
    Rows(Vec<OutputRow>),
    End,
    Warning(String),
    Notice(String),
}

#[derive(Default)]
struct Shared {
    is_cancelled: Arc<AtomicBool>,
    /// The thread holds this lock while it polls.
    waker: Mutex<Option<Waker>>,
    progress: Mutex<Option<Progress>>,
    writes: OnceLock<Writes>,
}

fn cancelled() -> anyhow::Error {
    anyhow!("the query was cancelled")
}

/// The query thread's handle to the caller and its runtime.
pub(crate) struct Worker {
    runtime: Handle,
    shared: Arc<Shared>,
    events: mpsc::Sender<Event>,
}

impl Worker {
    /// Blocks until the work is done or the query is cancelled.
    pub(crate) fn wait<T>(
        &self,
        work: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        let mut work = pin!(work);
        self.runtime.block_on(poll_fn(|context| {
            let mut waker = self.shared.waker.lock();
            if self.shared.is_cancelled.load(Ordering::Relaxed) {
                return Poll::Ready(Err(cancelled()));
            }
            *waker = Some(context.waker().clone());
            work.as_mut().poll(context)
        }))
    }

    /// Sends an event to the sink, blocking under backpressure.
    pub(crate) fn send(&self, event: Event) -> anyhow::Result<()> {
        self.events.blocking_send(event).map_err(|_| cancelled())
    }

    pub(crate) fn set_progress(&self, progress: Option<Progress>) {
        *self.shared.progress.lock() = progress;
    }

    pub(crate) fn is_cancelled(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.shared.is_cancelled)
    }
}

struct CancelGuard(Arc<Shared>);

impl Drop for CancelGuard {
    fn drop(&mut self) {
        self.0.is_cancelled.store(true, Ordering::Relaxed);
        if let Some(waker) = self.0.waker.lock().take() {
            waker.wake();
        }
    }
}

pub(crate) type Job<T> = Box<dyn FnOnce(&Worker) -> anyhow::Result<T> + Send>;

pub(crate) async fn run<T: Send + 'static>(
    job: Job<T>,
    max_written_bytes: Option<u64>,
    sink: &mut impl Sink,
) -> anyhow::Result<T> {
    let (events, mut received) = mpsc::channel(2);
    let (finished, outcome) = oneshot::channel();
    let cancel_guard = CancelGuard(Arc::default());
    let worker = Worker {
        runtime: Handle::current(),
        shared: Arc::clone(&cancel_guard.0),
        events,
    };
    let thread = std::thread::Builder::new()
        .name("sql-query".to_owned())
        .stack_size(STACK_BYTES);
    let work = move || {
        if let Some(writes) = max_written_bytes.and_then(|_| Writes::for_current_thread()) {
            worker.shared.writes.get_or_init(|| writes);
        }
        drop(finished.send(job(&worker)));
    };
    thread
        .spawn(work)
        .context("cannot start a thread for the query")?;

    let mut ticks = interval_at(Instant::now() + PROGRESS_DELAY, PROGRESS_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => {
                let written = cancel_guard.0.writes.get().and_then(Writes::bytes).unwrap_or(0);
                if let Some(most) = max_written_bytes.filter(|most| written > *most) {
                    return Err(DiskLimitExceeded(most).into());
                }
                let progress = cancel_guard.0.progress.lock().clone();
                sink.progress(progress.as_ref());
            }
            event = received.recv() => match event {
                Some(event) => deliver(event, sink)?,
                None => return outcome.await.context("the query has ended without a result")?,
            },
        }

        // Yield, so that a backlog of rows does not starve Ctrl-C handling or fetches.
        tokio::task::yield_now().await;
    }
}

fn deliver(event: Event, sink: &mut dyn Sink) -> anyhow::Result<()> {
    match event {
        Event::Begin(schema) => sink.begin(&schema),
        Event::Rows(rows) => rows
            .iter()
            .try_for_each(|row| sink.row(&row.columns, row.tombstone))
            .and_then(|()| sink.flush()),
        Event::End => sink.end(),
        Event::Warning(text) => sink.warn(&text),
        Event::Notice(text) => sink.notice(&text),
    }
}
