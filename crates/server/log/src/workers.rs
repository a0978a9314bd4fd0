//! Keeps a node's tasks running while file calls block the threads of its runtime.
//!
//! Tasks do file I/O inline, because a thread handoff costs more than most calls. A hung disk
//! therefore blocks the worker and every worker that waits for its locks, and Tokio does not
//! replace them. So the runtime keeps one spare worker parked until [`Workers::alarm`]. After that,
//! each [`Task`] hands its worker to another thread before every poll, and cannot block other
//! tasks.
//!
//! A blocked worker also strands the task in its LIFO slot, which other workers cannot steal. So
//! after an alarm, a fallback poller runs each task that does not respond to a wake-up.
//!
//! Invariant: the spare worker is held back only while tasks run on the workers themselves.
//! Invariant: a task that can call a disk, or take a lock of a log or a partition, is a [`Task`] or
//! is [`with_stall_protection`]. Otherwise it could block the spare worker too.

use std::io;
use std::num::NonZero;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, TryLockError, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};

use crate::storage::dir_health::stall::is_any_stalled;
use crate::storage::fs::calls;

/// How long a woken task may go unpolled before a fallback poller takes over.
const WAKE_UP_TIMEOUT: Duration = Duration::from_millis(50);
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Each request blocked on a disk holds a thread, which could exhaust Tokio's default of 512.
const MAX_THREADS: usize = 1 << 16;

static WORKERS: OnceLock<Workers> = OnceLock::new();
static IS_IN_STALL_MODE: AtomicBool = AtomicBool::new(false);
static IS_STOPPED: AtomicBool = AtomicBool::new(false);
/// The number of running polls that have handed their worker to another thread.
static POLLS_WITHOUT_WORKER: AtomicUsize = AtomicUsize::new(0);

/// Manages a runtime's workers and its spare worker. There is at most one per process.
pub struct Workers {
    runtime: Handle,
    state: Mutex<State>,
    released: Condvar,
    tasks: Mutex<Vec<Weak<dyn FallbackPollable>>>,
}

#[derive(Default)]
struct State {
    /// Whether the spare worker is parked, or about to be.
    is_spare_parked: bool,
    alarms: u64,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Workers {
    /// Starts a runtime with the default worker count plus a spare. Stop it with [`Workers::stop`].
    pub fn start() -> io::Result<Runtime> {
        let chosen = std::env::var("TOKIO_WORKER_THREADS").ok().map(|count| count.parse::<NonZero<usize>>()).transpose();
        let chosen = chosen.map_err(|_| io::Error::other("TOKIO_WORKER_THREADS must be a number above 0"))?;
        let count = chosen.or_else(|| std::thread::available_parallelism().ok()).map_or(1, NonZero::get);
        let runtime = Builder::new_multi_thread().worker_threads(count + 1).max_blocking_threads(MAX_THREADS).enable_all().build()?;
        let new =
            || Workers { runtime: runtime.handle().clone(), state: Mutex::default(), released: Condvar::new(), tasks: Mutex::default() };
        WORKERS.get_or_init(new).calm();
        Ok(runtime)
    }

    /// Shuts the runtime down, with a timeout because a disk or DNS call may never return.
    ///
    /// Tokio shuts down its timers with the last worker, so a poll that has handed off its worker
    /// could panic on a timer. The runtime is left running if such a poll may be in progress.
    pub fn stop(runtime: Runtime, timeout: Duration) {
        const STEPS: u32 = 100;
        IS_STOPPED.store(true, Ordering::SeqCst);
        if let Some(workers) = WORKERS.get().filter(|workers| workers.runtime.id() == runtime.handle().id()) {
            workers.release();
        }
        for _ in 0..STEPS {
            if POLLS_WITHOUT_WORKER.load(Ordering::SeqCst) == 0 && !is_any_stalled() {
                return runtime.shutdown_timeout(timeout);
            }
            std::thread::sleep(timeout / STEPS);
        }
        std::mem::forget(runtime);
    }

    /// Returns the workers of the caller's runtime, if [`Workers::start`] has made it.
    pub fn current() -> Option<&'static Workers> {
        WORKERS.get().filter(|workers| Handle::try_current().is_ok_and(|current| current.id() == workers.runtime.id()))
    }

    /// Returns the number of workers, excluding the spare.
    pub fn count(&self) -> usize {
        self.runtime.metrics().num_workers() - 1
    }

    /// Releases the spare worker, and moves polls off the workers so that no more get blocked.
    pub fn alarm(&self) {
        if self.release() {
            for task in lock(&self.tasks).iter() {
                self.runtime.spawn(run_fallback_poller(Weak::clone(task)));
            }
        }
    }

    /// Unparks the spare worker. Returns whether it was parked.
    fn release(&self) -> bool {
        let mut state = lock(&self.state);
        IS_IN_STALL_MODE.store(true, Ordering::SeqCst);
        state.alarms += 1;
        self.released.notify_all();
        std::mem::take(&mut state.is_spare_parked)
    }

    /// Ends an alarm. Call it only when no worker is blocked.
    pub fn calm(&'static self) {
        let mut state = lock(&self.state);
        if !std::mem::replace(&mut state.is_spare_parked, true) {
            self.runtime.spawn(self.park_spare_worker(state.alarms));
        }
    }

    /// Parks a worker as the spare until the next alarm.
    async fn park_spare_worker(&'static self, alarms: u64) {
        // Yielding empties this worker's LIFO slot, which other workers cannot steal from.
        tokio::task::yield_now().await;
        // This worker may have been driving I/O and timers. An external spawn wakes another.
        let woken = std::thread::Builder::new().spawn(|| drop(self.runtime.spawn(async {})));
        let mut state = lock(&self.state);
        if woken.is_err() {
            state.is_spare_parked = false;
        } else if state.alarms == alarms {
            IS_IN_STALL_MODE.store(false, Ordering::SeqCst);
            drop(self.released.wait_while(state, |state| state.alarms == alarms));
        }
    }

    fn add(&self, task: Weak<dyn FallbackPollable>) {
        let mut tasks = lock(&self.tasks);
        if tasks.len() == tasks.capacity() {
            tasks.retain(|known| known.strong_count() > 0);
            let left = tasks.len();
            tasks.reserve(left);
        }
        tasks.push(task);
    }
}

/// Runs one poll. During an alarm, it first hands the worker to another thread.
#[inline]
fn run_poll<T>(poll: impl FnOnce() -> T) -> T {
    let is_alarmed = IS_IN_STALL_MODE.load(Ordering::Relaxed) && Workers::current().is_some();
    if is_alarmed { run_poll_off_worker(poll) } else { calls::step(poll) }
}

#[cold]
fn run_poll_off_worker<T>(poll: impl FnOnce() -> T) -> T {
    struct PollCountGuard;
    impl Drop for PollCountGuard {
        fn drop(&mut self) {
            POLLS_WITHOUT_WORKER.fetch_sub(1, Ordering::SeqCst);
        }
    }
    POLLS_WITHOUT_WORKER.fetch_add(1, Ordering::SeqCst);
    let _counted = PollCountGuard;
    if IS_STOPPED.load(Ordering::SeqCst) { calls::step(poll) } else { tokio::task::block_in_place(|| calls::step(poll)) }
}

/// Keeps `work` from blocking a worker during a disk stall. For short futures outside a [`Task`].
pub async fn with_stall_protection<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    std::future::poll_fn(|context| run_poll(|| work.as_mut().poll(context))).await
}

/// Awaits `work`, or returns `None` once `is_stalled` reports a stalled disk.
pub async fn run_unless_stalled<T>(is_stalled: impl Fn() -> bool, work: impl Future<Output = T>) -> Option<T> {
    let mut work = pin!(work);
    loop {
        match tokio::time::timeout(STALL_CHECK_INTERVAL, &mut work).await {
            Ok(output) => return Some(output),
            Err(_) if is_stalled() => return None,
            Err(_) => {}
        }
    }
}

/// Wraps a future so that it neither starves nor blocks other tasks when a disk hangs.
pub struct Task<T>(Arc<Shared<T>>);

struct Shared<T> {
    /// Locked during each poll.
    work: Mutex<TaskState<T>>,
    /// The number of polls by the spawned task.
    polls: AtomicU64,
    /// The waker of the spawned task.
    waker: OnceLock<Waker>,
}

enum TaskState<T> {
    Running(Pin<Box<dyn Future<Output = T> + Send>>),
    /// A fallback poller has completed the future.
    Ended(Option<T>),
}

impl<T: Send + 'static> Task<T> {
    pub fn new(work: impl Future<Output = T> + Send + 'static) -> Task<T> {
        Task::from_boxed(Box::pin(work))
    }

    fn from_boxed(work: Pin<Box<dyn Future<Output = T> + Send>>) -> Task<T> {
        let shared = Arc::new(Shared { work: Mutex::new(TaskState::Running(work)), polls: AtomicU64::new(0), waker: OnceLock::new() });
        if let Some(workers) = WORKERS.get() {
            workers.add(Arc::<Shared<T>>::downgrade(&shared));
        }
        Task(shared)
    }
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let shared = &*self.0;
        let polls = shared.polls.load(Ordering::Relaxed);
        if polls == 0 {
            shared.waker.get_or_init(|| context.waker().clone());
        }
        shared.polls.store(polls + 1, Ordering::Release);
        match shared.work.try_lock().as_deref_mut() {
            Ok(TaskState::Running(work)) => run_poll(|| work.as_mut().poll(context)),
            Ok(TaskState::Ended(output)) => output.take().map_or(Poll::Pending, Poll::Ready),
            // The fallback poller holds the lock, and wakes this task when it stops.
            Err(TryLockError::WouldBlock) => Poll::Pending,
            Err(TryLockError::Poisoned(_)) => panic!("the task has panicked in its fallback poller"),
        }
    }
}

/// A type-erased [`Task`].
trait FallbackPollable: Send + Sync {
    fn polls(&self) -> u64;
    fn wake(&self);
    /// Polls the future on behalf of the spawned task. Returns `Ready` once the fallback can stop.
    fn poll_as_fallback(&self, context: &mut Context<'_>) -> Poll<()>;
}

impl<T: Send> FallbackPollable for Shared<T> {
    fn polls(&self) -> u64 {
        self.polls.load(Ordering::Acquire)
    }

    fn wake(&self) {
        self.waker.get().into_iter().for_each(Waker::wake_by_ref);
    }

    fn poll_as_fallback(&self, context: &mut Context<'_>) -> Poll<()> {
        // A held lock means that the task itself is blocked, so a fallback cannot help.
        let Ok(mut work) = self.work.try_lock() else { return Poll::Ready(()) };
        let TaskState::Running(running) = &mut *work else { return Poll::Ready(()) };
        run_poll(|| running.as_mut().poll(context)).map(|output| *work = TaskState::Ended(Some(output)))
    }
}

/// Polls a stranded task until its own worker resumes.
async fn run_fallback_poller(task: Weak<dyn FallbackPollable>) {
    /// Wakes the original task when its fallback poller ends or panics.
    struct WakeOnDrop(Weak<dyn FallbackPollable>);

    impl Drop for WakeOnDrop {
        fn drop(&mut self) {
            self.0.upgrade().inspect(|task| task.wake());
        }
    }

    // A poll that began before the alarm may be about to block.
    tokio::time::sleep(WAKE_UP_TIMEOUT).await;
    let Some(polls) = task.upgrade().map(|task| task.polls()) else { return };
    drop(WakeOnDrop(Weak::clone(&task)));
    tokio::time::sleep(WAKE_UP_TIMEOUT).await;
    let task = WakeOnDrop(task);
    let is_kept_back = |task: &Arc<dyn FallbackPollable>| task.polls() == polls;
    std::future::poll_fn(|context| {
        let Some(task) = task.0.upgrade().filter(is_kept_back) else { return Poll::Ready(()) };
        if task.poll_as_fallback(context).is_pending() && is_kept_back(&task) { Poll::Pending } else { Poll::Ready(()) }
    })
    .await;
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn tasks_run_although_every_worker_is_blocked_and_none_panics_at_the_stop() {
        let runtime = Workers::start().expect("a runtime");
        let (workers, count) = (WORKERS.get().expect("started"), runtime.metrics().num_workers() - 1);
        let (events, seen) = mpsc::channel();
        let disk = Arc::new(Mutex::new(()));
        let hang = lock(&disk);
        // Each task wakes another into its worker's LIFO slot before it blocks.
        let block = || {
            let ((wake, woken), disk) = (oneshot::channel(), Arc::clone(&disk));
            let (waiting, blocking) = (events.clone(), events.clone());
            runtime.spawn(Task::new(async move {
                waiting.send("waits").expect("received");
                woken.await.expect("sent");
                tokio::time::sleep(Duration::from_millis(1)).await;
                waiting.send("ran").expect("received");
            }));
            assert_eq!(seen.recv(), Ok("waits"));
            runtime.spawn(Task::new(async move {
                blocking.send("blocks").expect("received");
                wake.send(()).expect("received");
                drop(lock(&disk));
            }))
        };
        let await_events = |count: usize| (0..count).for_each(|_| assert!(seen.recv_timeout(Duration::from_secs(60)).is_ok()));
        let mut blocked = vec![block()];
        await_events(1);
        workers.alarm();
        await_events(1);
        for _ in 0..=count {
            blocked.push(block());
            await_events(2);
        }
        drop(hang);
        blocked.into_iter().for_each(|task| runtime.block_on(task).expect("ended"));

        let (hang, late_disk) = (lock(&disk), Arc::clone(&disk));
        runtime.spawn(Task::new(async move {
            events.send("blocks").expect("received");
            drop(lock(&late_disk));
            tokio::time::sleep(Duration::from_millis(1)).await;
            events.send("ran").expect("received");
        }));
        await_events(1);
        Workers::stop(runtime, Duration::from_millis(500));
        drop(hang);
        await_events(1);
    }
}
