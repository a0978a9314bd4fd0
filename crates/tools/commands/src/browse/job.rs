//! Runs network calls and record scans as background jobs, one thread per job.
//!
//! Invariant: the UI only reads what a job has already reported, so key handling never blocks.
//! Dropping a job cancels it, and discards its undelivered reports.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ottla_client_core::admin::{Admin, IsolationLevel};
use ottla_record_tools::formats::PartFormat;
use ottla_serdes_core::Registry;
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot, watch};

/// The refresh interval, which is also the retry delay after an error.
pub(super) const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// How long a call may take before it is reported as slow.
const SLOW_CALL_TIME: Duration = Duration::from_secs(3);
const SLOW_MESSAGE: &str = "no answer for 3 s; still trying";

type Work = Pin<Box<dyn Future<Output = ()>>>;

#[derive(Clone)]
pub(super) struct Context {
    pub(super) admin: Admin,
    pub(super) registry: Option<Registry>,
    pub(super) formats: [PartFormat; 2],
    pub(super) isolation: IsolationLevel,
    /// The runtime that owns the connections. The UI thread drives it.
    pub(super) runtime: Handle,
    /// Notified when a job has reported something.
    pub(super) updates: Arc<Notify>,
}

impl Context {
    /// Runs `work` on a new thread. Dropping the returned job cancels it.
    pub(super) fn start<T: Send + 'static>(
        &self,
        work: impl FnOnce(Context, Reporter<T>) -> Work + Send + 'static,
    ) -> Job<T> {
        let (sender, reports) = mpsc::channel();
        let context = self.clone();
        let reporter = Reporter {
            sender,
            updates: Arc::clone(&self.updates),
        };
        let (cancel, cancelled) = oneshot::channel();
        let problem = self
            .spawn(Box::new(move || work(context, reporter)), cancelled)
            .err();
        Job {
            reports,
            _cancel: cancel,
            problem: problem.map(|error| format!("cannot start a thread: {error}")),
        }
    }

    fn spawn(
        &self,
        work: Box<dyn FnOnce() -> Work + Send>,
        cancelled: oneshot::Receiver<()>,
    ) -> std::io::Result<()> {
        let runtime = self.runtime.clone();
        let until_cancelled = move || {
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    _ = cancelled => {}
                    () = work() => {}
                }
            });
        };
        std::thread::Builder::new()
            .name("browse".to_owned())
            .spawn(until_cancelled)
            .map(drop)
    }
}

/// The UI's handle to a background job.
pub(super) struct Job<T> {
    reports: mpsc::Receiver<Result<T, String>>,
    _cancel: oneshot::Sender<()>,
    /// The job's current error or slowness warning, cleared by its next result.
    pub(super) problem: Option<String>,
}

impl<T> Job<T> {
    /// Returns the next report, without waiting.
    pub(super) fn take(&mut self) -> Option<T> {
        loop {
            match self.reports.try_recv().ok()? {
                Ok(report) => {
                    self.problem = None;
                    return Some(report);
                }
                // Keep the more specific error of an earlier attempt.
                Err(problem) if problem == SLOW_MESSAGE && self.problem.is_some() => {}
                Err(problem) => self.problem = Some(problem),
            }
        }
    }
}

/// The sender with which a job reports results and errors to the UI.
pub(super) struct Reporter<T> {
    sender: mpsc::Sender<Result<T, String>>,
    updates: Arc<Notify>,
}

impl<T> Reporter<T> {
    pub(super) fn report(&self, report: T) {
        self.send(Ok(report));
    }

    pub(super) fn report_error(&self, problem: &str) {
        self.send(Err(format!("{problem}; trying again")));
    }

    /// Reports a fatal error for this job.
    pub(super) fn give_up(&self, why: &str) {
        self.send(Err(why.to_owned()));
    }

    /// Reports an error and sleeps for the retry delay.
    pub(super) async fn report_and_wait(&self, problem: String) {
        self.report_error(&problem);
        tokio::time::sleep(REFRESH_INTERVAL).await;
    }

    /// Awaits a call, and reports if it is slow, so that stale values do not look current.
    pub(super) async fn await_response<A>(&self, call: impl Future<Output = A>) -> A {
        let mut call = Box::pin(call);
        if let Ok(answer) = tokio::time::timeout(SLOW_CALL_TIME, &mut call).await {
            return answer;
        }
        self.send(Err(SLOW_MESSAGE.to_owned()));
        call.await
    }

    fn send(&self, report: Result<T, String>) {
        // A closed channel means that the job was cancelled; it ends at its next await.
        let _ = self.sender.send(report);
        self.updates.notify_one();
    }
}

/// The names whose statistics a list needs, or `None` while the list is hidden.
pub(super) type NeededNames = Option<Vec<String>>;

/// Sends the job the names to load statistics for. Wakes it only if they changed.
pub(super) fn set_needed_names(sender: &watch::Sender<NeededNames>, wanted: NeededNames) {
    if *sender.borrow() != wanted {
        sender.send_replace(wanted);
    }
}

/// Waits until the list needs other names or `pause` elapses. Blocks while the list is hidden.
pub(super) async fn wait_for_needed_names(
    wanted: &mut watch::Receiver<NeededNames>,
    pause: Duration,
) -> Vec<String> {
    /// Debounces scrolling, so that a held key does not send requests for every row.
    const DEBOUNCE: Duration = Duration::from_millis(30);
    if !pause.is_zero() && tokio::time::timeout(pause, wanted.changed()).await.is_ok() {
        tokio::time::sleep(DEBOUNCE).await;
    }
    let names = wanted
        .wait_for(Option::is_some)
        .await
        .ok()
        .and_then(|names| names.clone());
    names.unwrap_or_default()
}
